//! DescribeTransactions: reports the state of transactions.
//!
//! Versions: 0
//! Behaviour: each transactional id for itself; one that is not known has
//! `TRANSACTIONAL_ID_NOT_FOUND`.
//! Not done: nothing known.

use std::collections::BTreeMap;

use thalweg_coordinator::TransactionalId;
use thalweg_coordinator::transaction::Transaction;
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_wire::messages::describe_transactions_response::{TopicData, TransactionState};
use thalweg_wire::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::pause;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeTransactions, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.transaction_states.len())
}

async fn serve(
    request: DescribeTransactionsRequest,
    caller: Caller,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for id in request.transactional_ids {
        pause().await;
        let transactional_id = TransactionalId::from(&*id);
        let found = caller
            .kafka
            .coordinators
            .with_transactions(&transactional_id, |shard, _| {
                shard.describe(&transactional_id).cloned()
            });
        let state = match found.await {
            Ok(Some(transaction)) => describe(&transaction),
            Ok(None) => refused(ErrorCode::TransactionalIdNotFound),
            Err(error) => refused(error),
        };
        transaction_states.push(TransactionState {
            transactional_id: id,
            ..state
        });
    }

    DescribeTransactionsResponse {
        transaction_states,
        ..DescribeTransactionsResponse::default()
    }
}

fn refused(error: ErrorCode) -> TransactionState {
    TransactionState {
        error_code: error.code(),
        ..TransactionState::default()
    }
}

fn describe(transaction: &Transaction) -> TransactionState {
    let mut topics: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for partition in &transaction.partitions {
        let partitions = topics.entry(&partition.topic).or_default();
        partitions.push(partition.partition.0);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
        topic: Str::from(topic.as_str()),
        partitions,
    });
    TransactionState {
        transaction_state: Str::from(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_at.unwrap_or(Timestamp::NONE).0,
        producer_id: transaction.identity.producer.0,
        producer_epoch: transaction.identity.epoch.0,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
