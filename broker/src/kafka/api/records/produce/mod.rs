//! Produce: appends record batches and returns their offsets.
//!
//! Versions: 3-13
//! Behaviour: versions 0-2 are advertised but rejected, because librdkafka stops compressing when
//! they are missing (KAFKA-18659). Each partition must have exactly one batch. The order of a
//! partition's records is fixed before this handler first waits, so the connection's next request
//! may start meanwhile. `acks=all` responds once the batch is committed, which includes this node's
//! own `fdatasync`; `acks=1` once it is durable on this node; `acks=0` never, and an error then
//! closes the connection. Highly compressed batches are first validated on another thread.
//! - 7: zstd is accepted.
//! - 8: per-record errors.
//! - 10: current leader hints (KIP-951).
//! - 12: a partition joins the producer's transaction with its first record (KIP-890).
//! - 13: topic ids.
//!
//! Not done: nothing known.

mod permission;

use std::rc::Rc;

use thalweg_model::{ErrorCode, Offset, Timestamp};
use thalweg_replica::Acks;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::ProduceResponse;
use thalweg_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use thalweg_wire::produce::{Produce, TopicRef};
use thalweg_wire::{ApiKey, Str};

use super::new_leader::{NewLeaders, await_leaders, moved_partition};
use crate::cluster::TopicRoute;
use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Client, Outcome, Reply};
use crate::records::write::{
    InFlight, Ordered, PartitionResult, Rejection, Submitted, WriteRequest,
};
use crate::security::QuotaType;
use crate::task::pause;

pub(in crate::kafka::api) const API: Api = Api {
    announced_min: 0,
    ..Api::new(ApiKey::Produce, 3, 13, handle)
};

fn handle(call: Call) -> Reply {
    let Call {
        kafka,
        peer,
        header,
        received_at,
        body,
        inspection,
    } = call;
    let bytes = body.len();
    let mut request = match Produce::decode(body, header.version) {
        Ok(request) => request,
        Err(error) => {
            return Reply::Now(Outcome::Close(format!(
                "malformed Produce request: {error}"
            )));
        }
    };

    let permitted = permission::authorize(&kafka, &peer, &mut request, &header);
    if let Some(inspector) = peer.inspector.get() {
        let is_allowed = |at| {
            permitted
                .as_ref()
                .is_ok_and(|it| it.binary_search(&at).is_err())
        };
        inspector.update_rules(&kafka, &request, is_allowed);
    }
    let forbidden = match permitted {
        Ok(forbidden) => forbidden,
        Err(code) => return refuse_all(&kafka, request, &header, code),
    };

    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => return refuse_all(&kafka, request, &header, ErrorCode::InvalidRequiredAcks),
    };

    let client_id = header.client_id.as_deref().unwrap_or_default();
    let throttle_ms = peer.charge(&kafka, client_id, QuotaType::Produce, bytes);
    let submitted = kafka.writer.write(WriteRequest {
        produce: request,
        forbidden,
        summaries: inspection.map(|it| it.summaries).unwrap_or_default(),
        version: header.version,
        acks,
        buffer_bytes: bytes,
        arrived: received_at,
    });

    match submitted {
        Submitted::Ordered(Ordered::Unacknowledged(result)) => Reply::Now(unacknowledged(result)),
        Submitted::Ordered(Ordered::InFlight(batches)) => {
            Reply::later(respond(kafka, peer, header, batches, throttle_ms))
        }
        Submitted::Deferred(order, placed) => {
            let response = async move {
                match placed.await {
                    Ok(Ordered::Unacknowledged(result)) => unacknowledged(result),
                    Ok(Ordered::InFlight(batches)) => {
                        respond(kafka, peer, header, batches, throttle_ms).await
                    }
                    Err(_) => Outcome::Close("the node is stopping".to_owned()),
                }
            };
            Reply::Ordering(order, Box::pin(response))
        }
    }
}

/// With `acks=0`, closing the connection is the only way to report an error.
fn unacknowledged(result: Result<(), String>) -> Outcome {
    match result {
        Ok(()) => Outcome::NoResponse,
        Err(reason) => Outcome::Close(format!("a Produce request with acks=0 failed: {reason}")),
    }
}

fn refuse_all(
    kafka: &KafkaApi,
    request: Produce,
    header: &RequestHeader,
    code: ErrorCode,
) -> Reply {
    if request.acks == 0 {
        return Reply::Now(unacknowledged(Err(code.to_string())));
    }
    let responses = request.topics.into_iter().map(|topic| {
        let results = topic
            .partitions
            .iter()
            .map(|partition| (partition.index, Err(Rejection::code(code))));
        topic_response(topic.topic, results.collect())
    });
    let response = ProduceResponse {
        responses: responses.collect(),
        ..ProduceResponse::default()
    };
    Reply::Now(Outcome::response(kafka, &response, header))
}

async fn respond(
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    header: RequestHeader,
    batches: InFlight,
    throttle_time_ms: i32,
) -> Outcome {
    let (kafka, header) = (&*kafka, &header);
    let responses = batches
        .results(&kafka.writer)
        .await
        .into_iter()
        .map(|(topic, results)| topic_response(topic, results))
        .inspect(|response| count_failed(kafka, response))
        .collect();
    let mut response = ProduceResponse {
        responses,
        throttle_time_ms,
        ..ProduceResponse::default()
    };

    let moved = response.responses.iter().flat_map(|topic| {
        let parts = topic.partition_responses.iter();
        let failed = parts.filter(|part| part.error_code != 0);
        failed.filter_map(|part| {
            let route = route_of(kafka, topic);
            moved_partition(part.error_code, route.as_deref(), part.index)
        })
    });
    let moved: Vec<_> = moved.collect();
    if !moved.is_empty() {
        pause().await;
        if let Some(redirect) = await_leaders(kafka, &moved).await {
            return redirect;
        }
        add_leader_hints(kafka, &peer, &mut response);
    }

    Outcome::response(kafka, &response, header)
}

fn route_of(kafka: &KafkaApi, topic: &TopicProduceResponse) -> Option<Rc<TopicRoute>> {
    if topic.topic_id.is_nil() {
        kafka.cluster.route(&topic.name)
    } else {
        kafka.cluster.route_by_id(topic.topic_id)
    }
}

/// Adds the current leader to each partition that another node leads.
fn add_leader_hints(kafka: &KafkaApi, peer: &Client, response: &mut ProduceResponse) {
    let mut leaders = NewLeaders::new(kafka, peer);
    for topic in &mut response.responses {
        let route = route_of(kafka, topic);
        for partition in &mut topic.partition_responses {
            let leader = leaders.hint(partition.error_code, route.as_deref(), partition.index);
            if let Some((leader_id, leader_epoch)) = leader {
                partition.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        }
    }

    let endpoints = leaders.endpoints().map(|endpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
        rack: endpoint.rack,
    });
    response.node_endpoints = endpoints.collect();
}

/// Counts storage failures in the topic's metrics.
fn count_failed(kafka: &KafkaApi, topic: &TopicProduceResponse) {
    let parts = topic.partition_responses.iter();
    let failed = parts.filter(|part| part.error_code == ErrorCode::KafkaStorageError.code());
    let failed = failed.count();
    if failed > 0 {
        let by_name = kafka.cluster.route(&topic.name);
        let route = by_name.or_else(|| kafka.cluster.route_by_id(topic.topic_id));
        if let Some(route) = route {
            route.traffic.failed_in.add_len(failed);
        }
    }
}

fn topic_response(topic: TopicRef, results: Vec<PartitionResult>) -> TopicProduceResponse {
    let mut response = TopicProduceResponse::default();
    match topic {
        TopicRef::Name(name) => response.name = name,
        TopicRef::Id(id) => response.topic_id = id,
    }

    response.partition_responses = results
        .into_iter()
        .map(|(index, result)| match result {
            Ok(stored) => PartitionProduceResponse {
                index,
                // Clients read -1 as an unknown offset.
                base_offset: stored.base.map_or(-1, Offset::value),
                log_append_time_ms: stored.log_append_time.unwrap_or(Timestamp::NONE).0,
                log_start_offset: stored.log_start.value(),
                ..PartitionProduceResponse::default()
            },
            Err(rejection) => rejected_partition(index, rejection),
        })
        .collect();
    response
}

fn rejected_partition(index: i32, rejection: Rejection) -> PartitionProduceResponse {
    let record_errors = rejection
        .records
        .into_iter()
        .map(|(at, text)| BatchIndexAndErrorMessage {
            batch_index: at,
            batch_index_error_message: text.map(Str::from),
        });
    PartitionProduceResponse {
        index,
        error_code: rejection.error.code(),
        base_offset: -1,
        record_errors: record_errors.collect(),
        error_message: rejection.text.map(Str::from),
        ..PartitionProduceResponse::default()
    }
}
