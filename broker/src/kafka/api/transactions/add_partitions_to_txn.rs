//! AddPartitionsToTxn: adds partitions to a transaction.
//!
//! Versions: 0-5
//! Behaviour: answered when the coordinator's log knows of them; while the transaction before still
//! ends, the answer waits. If one partition does not exist, none joins.
//! - 2: a fenced producer is told so. - 4: brokers ask for several producers at once, and may only ask
//!   whether partitions have joined.
//!
//! Not done: nothing known.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, Identity, NamedPartition, TransactionShard,
};
use thalweg_coordinator::{TopicName, TransactionalId};
use thalweg_model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use thalweg_wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use thalweg_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::errors;
use crate::kafka::KafkaApi;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::AddPartitionsToTxn, 0, 5, handle);

/// First version that knows `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 2;
/// First version that brokers speak.
const BROKERS_FROM: i16 = 4;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: AddPartitionsToTxnRequest, caller: Caller) -> AddPartitionsToTxnResponse {
    perform(request, &caller.kafka, caller.version).await
}

/// Does what is asked, of a client or another node.
pub(super) async fn perform(
    request: AddPartitionsToTxnRequest,
    kafka: &Rc<KafkaApi>,
    version: i16,
) -> AddPartitionsToTxnResponse {
    if version < BROKERS_FROM {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add(&transaction, kafka, version).await,
            ..AddPartitionsToTxnResponse::default()
        };
    }
    let mut results = Vec::with_capacity(request.transactions.len());
    for transaction in &request.transactions {
        let mut topics = transaction.topics.iter();
        if topics.any(|topic| &*topic.name == OFFSETS_TOPIC) {
            let producer = ProducerId(transaction.producer_id);
            kafka.awaited_commits.remove(producer);
        }
        results.push(AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id.clone(),
            topic_results: if transaction.verify_only {
                verify(transaction, kafka).await
            } else {
                add(transaction, kafka, version).await
            },
        });
    }
    AddPartitionsToTxnResponse {
        results_by_transaction: results,
        ..AddPartitionsToTxnResponse::default()
    }
}

/// Lets the partitions of a request join.
async fn add(
    transaction: &AddPartitionsToTxnTransaction,
    kafka: &Rc<KafkaApi>,
    request_version: i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let all_exist = || {
        let mut partitions = transaction.topics.iter().flat_map(named);
        partitions.all(|named| kafka.coordinators.has_partition(&named))
    };
    // A topic may be so new that only others have heard of it.
    let are_known = all_exist() || (kafka.cluster.catch_up().await.is_ok() && all_exist());
    if !are_known {
        return each(transaction, |named| {
            if kafka.coordinators.has_partition(named) {
                ErrorCode::OperationNotAttempted
            } else {
                ErrorCode::UnknownTopicOrPartition
            }
        });
    }
    let version = if request_version < BROKERS_FROM {
        ClientVersion::First
    } else {
        ClientVersion::Second
    };
    let add = asked(transaction, version);
    let id = add.id.clone();
    let ask = |shard: &mut TransactionShard, now, token| shard.add_partitions(now, token, add);
    let error = match kafka.coordinators.request_transaction(&id, ask).await {
        Ok(_) => ErrorCode::None,
        Err(error) if request_version < FENCED_FROM => errors::before_fencing(error),
        Err(error) => error,
    };
    each(transaction, |_| error)
}

/// Says of each partition whether it has joined.
async fn verify(
    transaction: &AddPartitionsToTxnTransaction,
    kafka: &Rc<KafkaApi>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let add = asked(transaction, ClientVersion::First);
    let verified = kafka.coordinators.with_transactions(&add.id, |shard, _| {
        each(transaction, |named| match shard.verify(&add, named) {
            Ok(()) => ErrorCode::None,
            Err(error) => error,
        })
    });
    match verified.await {
        Ok(results) => results,
        Err(error) => each(transaction, |_| error),
    }
}

fn asked(transaction: &AddPartitionsToTxnTransaction, version: ClientVersion) -> AddPartitions {
    let partitions: BTreeSet<_> = transaction.topics.iter().flat_map(named).collect();
    AddPartitions {
        id: TransactionalId::from(&*transaction.transactional_id),
        identity: Identity {
            producer: ProducerId(transaction.producer_id),
            epoch: ProducerEpoch(transaction.producer_epoch),
        },
        partitions,
        version,
    }
}

fn named(topic: &AddPartitionsToTxnTopic) -> impl Iterator<Item = NamedPartition> {
    let name = TopicName::from(&*topic.name);
    topic
        .partitions
        .iter()
        .map(move |&partition| NamedPartition {
            topic: name.clone(),
            partition: PartitionIndex(partition),
        })
}

/// An outcome for each partition of a request.
fn each(
    transaction: &AddPartitionsToTxnTransaction,
    outcome: impl Fn(&NamedPartition) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = transaction.topics.iter();
    let topics = topics.map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: named(topic)
            .map(|named| AddPartitionsToTxnPartitionResult {
                partition_index: named.partition.0,
                partition_error_code: outcome(&named).code(),
            })
            .collect(),
    });
    topics.collect()
}
