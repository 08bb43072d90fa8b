//! Builds the response to a Produce request from the results of its batches.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use thalweg_model::{ErrorCode, Offset, Timestamp};
use thalweg_wire::Str;
use thalweg_wire::messages::ProduceResponse;
use thalweg_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use thalweg_wire::produce::TopicRef;

use crate::cluster::TopicRoute;
use crate::kafka::KafkaApi;
use crate::kafka::api::records::new_leader::{NewLeaders, await_leaders, moved_partition};
use crate::kafka::call::{Client, Outcome, Reply, encode};
use crate::net::messages::Payload;
use crate::net::piece::Piece;
use crate::records::write::{InFlight, PartitionResult, Rejection, Results};
use crate::task::pause;

/// A partition or a topic takes about this much of a response without errors.
const ENTRY_BYTES: usize = 40;

/// What a response needs besides the results.
#[derive(Clone)]
pub(super) struct Responder {
    pub(super) kafka: Rc<KafkaApi>,
    pub(super) peer: Rc<Client>,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) throttle_time_ms: i32,
}

/// A request that waits only for its appends.
pub(crate) struct Appending {
    responder: Responder,
    batches: InFlight,
}

impl Appending {
    /// Returns the response, or a future if that has to name new leaders.
    pub(crate) fn poll(&mut self, context: &Context<'_>) -> Poll<Reply> {
        let writer = &self.responder.kafka.writer;
        let results = ready!(self.batches.poll_results(writer, context));
        Poll::Ready(self.responder.respond(results))
    }

    /// Raises the response's throttle time.
    pub(crate) fn throttle(&mut self, millis: i32) {
        self.responder.throttle_time_ms = millis.max(self.responder.throttle_time_ms);
    }
}

impl Responder {
    pub(super) fn after(self, batches: InFlight) -> Reply {
        if batches.has_transforms() {
            return Reply::later(async move {
                let results = batches.results(&self.kafka.writer).await;
                self.respond(results).outcome().await
            });
        }
        Reply::Appending(Box::new(Appending {
            responder: self,
            batches,
        }))
    }

    pub(super) fn respond(&self, results: Results) -> Reply {
        let (version, id, throttle) = (self.version, self.correlation_id, self.throttle_time_ms);
        let mut all = results.iter().flat_map(|(_, results)| results);
        if all.any(|(_, result)| result.is_err()) {
            return self.respond_with_errors(response(results, throttle));
        }
        let entries: usize = results.iter().map(|(_, results)| 1 + results.len()).sum();
        let encode = Box::new(move || {
            let frame = encode(&response(results, throttle), version, id)?;
            Ok(vec![Piece::Bytes(frame)])
        });
        Reply::Now(Outcome::Frame(Payload::Unencoded {
            encode,
            memory: entries * ENTRY_BYTES,
            length: entries * ENTRY_BYTES,
        }))
    }

    /// Counts the errors, and waits for the new leaders of partitions that have moved.
    fn respond_with_errors(&self, mut response: ProduceResponse) -> Reply {
        let kafka = &self.kafka;
        let mut moved = Vec::new();
        for topic in &response.responses {
            count_failed(kafka, topic);
            let route = route_of(kafka, topic);
            let parts = topic.partition_responses.iter();
            moved.extend(
                parts.filter_map(|it| moved_partition(it.error_code, route.as_deref(), it.index)),
            );
        }
        if moved.is_empty() {
            return Reply::Now(self.outcome(&response));
        }
        let responder = self.clone();
        Reply::later(async move {
            pause().await;
            if let Some(redirect) = await_leaders(&responder.kafka, &moved).await {
                return redirect;
            }
            add_leader_hints(&responder.kafka, &responder.peer, &mut response);
            responder.outcome(&response)
        })
    }

    fn outcome(&self, response: &ProduceResponse) -> Outcome {
        Outcome::response_with_version(&self.kafka, response, self.version, self.correlation_id)
    }
}

fn response(results: Results, throttle_time_ms: i32) -> ProduceResponse {
    let topics = results.into_iter();
    ProduceResponse {
        responses: (topics.map(|(topic, results)| topic_response(topic, results))).collect(),
        throttle_time_ms,
        ..ProduceResponse::default()
    }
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
