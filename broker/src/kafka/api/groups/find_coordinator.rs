//! FindCoordinator: finds the coordinator of a group or a transactional id.
//!
//! Versions: 0-6
//! Behaviour: returns the leader of the partition that stores the key's state. The first request
//! creates the internal topic and waits until it is available.
//! - 1: the key type.
//! - 4: several keys.
//! - 6: share partition keys, which brokers use.
//!
//! Not done: nothing known.

use thalweg_model::ErrorCode;
use thalweg_wire::messages::find_coordinator_response::Coordinator;
use thalweg_wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use thalweg_wire::{ApiKey, Str};

use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::coordinators::shares::SHARES_TOPIC;
use crate::coordinators::transactions::TRANSACTIONS_TOPIC;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::collect_in_turns;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::FindCoordinator, 0, 6, handle);

/// First version with several keys per request.
const KEYS_FROM: i16 = 4;
/// First version with share partition keys.
const SHARES_FROM: i16 = 6;
/// Key type of a group id.
const GROUP: i8 = 0;
/// Key type of a transactional id.
const TRANSACTION: i8 = 1;
/// Key type of a share partition: `group:topic-id:partition`.
const SHARE: i8 = 2;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.coordinators.len())
}

async fn serve(request: FindCoordinatorRequest, caller: Caller) -> FindCoordinatorResponse {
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
            coordinators: collect_in_turns(coordinators).await,
            ..FindCoordinatorResponse::default()
        };
    }

    let found = find(request.key_type, &request.key, &caller);
    let error = ErrorCode::from_code(found.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let message = found.error_message.filter(|message| !message.is_empty());
    FindCoordinatorResponse {
        error_code: found.error_code,
        // Only in this response does Kafka send an error message (`NONE`) on success too.
        error_message: message.or_else(|| Some(Str::from(error.name()))),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
}

/// The coordinator of a key is the leader of the partition that stores its state.
fn find(key_type: i8, key: &Str, caller: &Caller) -> Coordinator {
    let kafka = &caller.kafka;
    let leader = match key_type {
        GROUP => kafka.coordinators.group_coordinator(key),
        TRANSACTION => kafka.coordinators.transaction_coordinator(key),
        SHARE if caller.version >= SHARES_FROM => match kafka.coordinators.share_coordinator(key) {
            Ok(leader) => leader,
            Err(error) => return no_coordinator(error),
        },
        _ => return no_coordinator(ErrorCode::InvalidRequest),
    };

    let image = kafka.cluster.image();
    let broker = leader.and_then(|leader| image.broker(leader));
    let found = broker.and_then(|broker| {
        let found = caller.peer.endpoint_of(broker, kafka.cluster.node_id())?;
        Some((broker.id, found))
    });

    match found {
        Some((id, (host, port))) => Coordinator {
            node_id: id.0,
            host,
            port,
            ..Coordinator::default()
        },
        None => no_coordinator(ErrorCode::CoordinatorNotAvailable),
    }
}

fn no_coordinator(error: ErrorCode) -> Coordinator {
    Coordinator {
        node_id: -1,
        port: -1,
        error_code: error.code(),
        error_message: Some(Str::from(error.name())),
        ..Coordinator::default()
    }
}
