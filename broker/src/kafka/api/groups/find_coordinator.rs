//! FindCoordinator: which broker coordinates a group or the transactions of a producer.
//!
//! Versions: 0-6
//! Behaviour: the leader of the partition that keeps the key's state. The topic of the coordinators is created at the
//! first question, and the answer comes when it is served.
//! - 1: the kind of key. - 4: several keys. - 6: keys of share groups, which brokers ask for.
//!
//! Not done: nothing known.

use thalweg_model::ErrorCode;
use thalweg_wire::messages::find_coordinator_response::Coordinator;
use thalweg_wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use thalweg_wire::{ApiKey, Str};

use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::coordinators::shares::SHARES_TOPIC;
use crate::coordinators::transactions::TRANSACTIONS_TOPIC;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::FindCoordinator, 0, 6, handle);

/// First version that asks for several keys.
const KEYS_FROM: i16 = 4;
/// First version that asks for share groups.
const SHARES_FROM: i16 = 6;
/// The kind of key that names a group.
const GROUP: i8 = 0;
/// The kind of key that is a transactional id.
const TRANSACTION: i8 = 1;
/// The kind of key that names a partition as a share group reads it: `group:topic-id:partition`.
const SHARE: i8 = 2;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: FindCoordinatorRequest, caller: Caller) -> FindCoordinatorResponse {
    let topic = match request.key_type {
        GROUP => Some(OFFSETS_TOPIC),
        TRANSACTION => Some(TRANSACTIONS_TOPIC),
        SHARE if caller.version >= SHARES_FROM => Some(SHARES_TOPIC),
        _ => None,
    };
    caller.kafka.cluster.create_missing(topic.into_iter()).await;
    if caller.version >= KEYS_FROM {
        let coordinators = request.coordinator_keys.into_iter().map(|key| Coordinator {
            key: key.clone(),
            ..find(request.key_type, &key, &caller)
        });
        return FindCoordinatorResponse {
            coordinators: coordinators.collect(),
            ..FindCoordinatorResponse::default()
        };
    }
    let found = find(request.key_type, &request.key, &caller);
    let error = ErrorCode::from_code(found.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let words = found.error_message.filter(|words| !words.is_empty());
    FindCoordinatorResponse {
        error_code: found.error_code,
        // Here, and only here, Kafka says that there is none.
        error_message: words.or_else(|| Some(Str::from(error.name()))),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
}

/// The coordinator of a key: whoever leads the partition that keeps its state.
fn find(key_type: i8, key: &Str, caller: &Caller) -> Coordinator {
    let kafka = &caller.kafka;
    let leader = match key_type {
        GROUP => kafka.coordinators.group_coordinator(key),
        TRANSACTION => kafka.coordinators.transaction_coordinator(key),
        SHARE if caller.version >= SHARES_FROM => match kafka.coordinators.share_coordinator(key) {
            Ok(leader) => leader,
            Err(error) => return nobody(error),
        },
        _ => return nobody(ErrorCode::InvalidRequest),
    };
    let image = kafka.cluster.image();
    let broker = leader.and_then(|leader| image.broker(leader));
    let found = broker.and_then(|broker| {
        let found = caller.peer.finds(broker, kafka.cluster.node_id())?;
        Some((broker.id, found))
    });
    match found {
        Some((id, (host, port))) => Coordinator {
            node_id: id.0,
            host,
            port,
            ..Coordinator::default()
        },
        None => nobody(ErrorCode::CoordinatorNotAvailable),
    }
}

fn nobody(error: ErrorCode) -> Coordinator {
    Coordinator {
        node_id: -1,
        port: -1,
        error_code: error.code(),
        error_message: Some(Str::from(error.name())),
        ..Coordinator::default()
    }
}
