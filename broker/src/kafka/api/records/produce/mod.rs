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
mod response;

use thalweg_model::ErrorCode;
use thalweg_replica::Acks;
use thalweg_wire::ApiKey;
use thalweg_wire::produce::Produce;

pub(crate) use self::response::Appending;
use self::response::Responder;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Outcome, Reply};
use crate::kafka::decode::Body;
use crate::records::write::{Ordered, Rejection, Submitted, Summaries, WriteRequest};
use crate::security::QuotaType;

pub(in crate::kafka::api) const API: Api = Api {
    announced_min: 0,
    ..Api::new(ApiKey::Produce, 3, 13, handle)
};

fn handle(call: Call) -> Reply {
    let bytes = call.body_bytes();
    let Call {
        kafka,
        peer,
        header,
        received_at,
        body,
        decoded,
    } = call;
    let (request, summaries) = match decoded.map(|it| it.body) {
        Some(Body::Produce(request, summaries)) => (request, summaries),
        Some(Body::Fetch(_)) | None => (Produce::decode(body, header.version), Summaries::new()),
    };
    let mut request = match request {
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
    let mut responder = Responder {
        kafka,
        peer,
        version: header.version,
        correlation_id: header.correlation_id,
        throttle_time_ms: 0,
    };
    let forbidden = match permitted {
        Ok(forbidden) => forbidden,
        Err(code) => return refuse_all(&responder, request, code),
    };

    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => return refuse_all(&responder, request, ErrorCode::InvalidRequiredAcks),
    };

    let (kafka, client_id) = (
        &responder.kafka,
        header.client_id.as_deref().unwrap_or_default(),
    );
    responder.throttle_time_ms = responder
        .peer
        .charge(kafka, client_id, QuotaType::Produce, bytes);
    let submitted = kafka.writer.write(WriteRequest {
        produce: request,
        forbidden,
        summaries,
        version: header.version,
        acks,
        buffer_bytes: bytes,
        arrived: received_at,
    });

    match submitted {
        Submitted::Ordered(ordered) => reply(responder, ordered),
        Submitted::Deferred(order, placed) => {
            let response = async move {
                match placed.await {
                    Ok(ordered) => reply(responder, ordered).outcome().await,
                    Err(_) => Outcome::Close("the node is stopping".to_owned()),
                }
            };
            Reply::Ordering(order, Box::pin(response))
        }
    }
}

fn reply(responder: Responder, ordered: Ordered) -> Reply {
    match ordered {
        Ordered::Unacknowledged(result) => Reply::Now(unacknowledged(result)),
        Ordered::InFlight(batches) => responder.after(batches),
    }
}

/// With `acks=0`, closing the connection is the only way to report an error.
fn unacknowledged(result: Result<(), String>) -> Outcome {
    match result {
        Ok(()) => Outcome::NoResponse,
        Err(reason) => Outcome::Close(format!("a Produce request with acks=0 failed: {reason}")),
    }
}

fn refuse_all(responder: &Responder, request: Produce, code: ErrorCode) -> Reply {
    if request.acks == 0 {
        return Reply::Now(unacknowledged(Err(code.to_string())));
    }
    let results = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let results = partitions.map(|partition| (partition.index, Err(Rejection::code(code))));
        (topic.topic, results.collect())
    });
    responder.respond(results.collect())
}
