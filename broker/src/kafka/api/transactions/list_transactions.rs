//! ListTransactions: the transactions that this node coordinates.
//!
//! Versions: 0-2
//! Behaviour: those that pass all filters. States that Kafka does not know are named in the answer.
//! - 1: how long they have lasted. - 2: a pattern of their ids, which has to match the whole id.
//!
//! Not done: nothing known.

use thalweg_coordinator::transaction::{TransactionFilter, TransactionState as State};
use thalweg_model::{ErrorCode, ProducerId};
use thalweg_wire::messages::list_transactions_response::TransactionState;
use thalweg_wire::messages::{ListTransactionsRequest, ListTransactionsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::{Api, re2};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ListTransactions, 0, 2, handle);

/// States that Kafka knows and no transaction is ever found in.
const NEVER: [&str; 2] = ["Dead", "PrepareEpochFence"];

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: ListTransactionsRequest, caller: Caller) -> ListTransactionsResponse {
    let refused = |error: ErrorCode| ListTransactionsResponse {
        error_code: error.code(),
        ..ListTransactionsResponse::default()
    };
    let pattern = request.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(re2::compile).transpose() else {
        return refused(ErrorCode::InvalidRegularExpression);
    };
    let (mut states, mut unknown_state_filters) = (Vec::new(), Vec::new());
    let asks_for_states = !request.state_filters.is_empty();
    for name in request.state_filters {
        match State::ALL.iter().find(|state| state.name() == &*name) {
            Some(state) => states.push(*state),
            None if NEVER.contains(&&*name) => {}
            None => unknown_state_filters.push(name),
        }
    }
    let mut transaction_states = Vec::new();
    if !asks_for_states || !states.is_empty() {
        let producers = request.producer_id_filters.iter();
        let filter = TransactionFilter {
            states,
            producers: producers.map(|&id| ProducerId(id)).collect(),
            open_for_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
        };
        let now = caller.kafka.clock.now().wall;
        let listed = caller.kafka.coordinators.each_transaction_shard(|shard| {
            let found = shard.list(now, &filter);
            let found = found.filter(|(id, _)| {
                let pattern = pattern.as_ref();
                pattern.is_none_or(|pattern| pattern.is_match(id.as_str()))
            });
            transaction_states.extend(found.map(|(id, transaction)| TransactionState {
                transactional_id: Str::from(id.as_str()),
                producer_id: transaction.identity.producer.0,
                transaction_state: Str::from(transaction.state.name()),
            }));
        });
        if let Err(error) = listed.await {
            return refused(error);
        }
    }
    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states,
        ..ListTransactionsResponse::default()
    }
}
