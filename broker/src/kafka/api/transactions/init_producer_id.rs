//! InitProducerId: allocates a producer id and epoch.
//!
//! Versions: 0-5
//! Behaviour: a producer without a transactional id gets a new id with epoch 0 each time, as in
//! Kafka; a producer that bumps its own epoch after an error (KIP-360) does so itself. Ids are taken
//! from blocks of 1,000 that the metadata log hands out, so none is ever given twice. With a transactional
//! id the same producer id comes back with a higher epoch, which fences the instance before. Its open
//! transaction is aborted first; the answer comes after that, instead of `CONCURRENT_TRANSACTIONS`.
//! - 4: a fenced producer is told so.
//!
//! Not done: two-phase commit (version 6).

use thalweg_coordinator::TransactionalId;
use thalweg_coordinator::transaction::{Identity, InitProducer, TransactionShard};
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::InitProducerId, 0, 5, handle);

/// First version that knows `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 4;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: InitProducerIdRequest, caller: Caller) -> InitProducerIdResponse {
    match identity(&request, &caller).await {
        Ok(identity) => InitProducerIdResponse {
            producer_id: identity.producer.0,
            producer_epoch: identity.epoch.0,
            ..InitProducerIdResponse::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: if caller.version < FENCED_FROM {
                errors::before_fencing(error).code()
            } else {
                error.code()
            },
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    }
}

async fn identity(request: &InitProducerIdRequest, caller: &Caller) -> Result<Identity, ErrorCode> {
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(id) = &request.transactional_id else {
        return Ok(Identity {
            producer: caller.kafka.coordinators.new_producer_id().await?,
            epoch: ProducerEpoch(0),
        });
    };
    let id = TransactionalId::from(&**id);
    let init = InitProducer {
        id: id.clone(),
        timeout_ms: request.transaction_timeout_ms,
        identity: (request.producer_id != -1).then_some(Identity {
            producer: ProducerId(request.producer_id),
            epoch: ProducerEpoch(request.producer_epoch),
        }),
    };
    let ask = |shard: &mut TransactionShard, now, token| shard.init(now, token, init);
    caller
        .kafka
        .coordinators
        .request_transaction(&id, ask)
        .await
}
