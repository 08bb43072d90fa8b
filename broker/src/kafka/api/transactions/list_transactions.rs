//! ListTransactions: the transactions that this node coordinates.
//!
//! Versions: 0-2
//! Behaviour: lists those that pass all filters. The response names any state filters that Kafka
//! does not know.
//! - 1: a filter by duration.
//! - 2: a pattern, which must match the whole transactional id.
//!
//! Not done: nothing known.

use thalweg_coordinator::transaction::{TransactionFilter, TransactionState as State};
use thalweg_model::{ErrorCode, ProducerId};
use thalweg_wire::messages::list_transactions_response::TransactionState;
use thalweg_wire::messages::{ListTransactionsRequest, ListTransactionsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::{Api, re2};
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ListTransactions, 0, 2, handle);

/// Valid Kafka states that transactions here never have.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.transaction_states.len())
}

async fn serve(request: ListTransactionsRequest, caller: Caller) -> ListTransactionsResponse {
    let error_response = |error: ErrorCode| ListTransactionsResponse {
        error_code: error.code(),
        ..ListTransactionsResponse::default()
    };

    let pattern = request.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(re2::compile).transpose() else {
        return error_response(ErrorCode::InvalidRegularExpression);
    };

    let (mut states, mut unknown_state_filters) = (Vec::new(), Vec::new());
    let has_state_filter = !request.state_filters.is_empty();
    for name in request.state_filters {
        match State::ALL.iter().find(|state| state.name() == &*name) {
            Some(state) => states.push(*state),
            None if UNUSED_STATES.contains(&&*name) => {}
            None => unknown_state_filters.push(name),
        }
    }

    let mut transaction_states = Vec::new();
    if !has_state_filter || !states.is_empty() {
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
            return error_response(error);
        }
    }

    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states,
        ..ListTransactionsResponse::default()
    }
}
