//! Transactions over several nodes: a partition's leader asks the coordinator on another node, and that one has
//! markers written by the leaders of others.
//!
//! What they say to each other are Kafka's own requests for it, AddPartitionsToTxn and WriteTxnMarkers. Here they ask;
//! `api/transactions/between_nodes.rs` answers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use thalweg_coordinator::TopicName;
use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, Ending, NamedPartition, TransactionEnd,
};
use thalweg_model::{BrokerId, ErrorCode, PartitionIndex};
use thalweg_wire::codec::Encoder;
use thalweg_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use thalweg_wire::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use thalweg_wire::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use thalweg_wire::{Message, Request, Str};

use super::Coordinators;
use crate::peers::Subject;

/// Partitions join a transaction, or somebody asks whether they did.
pub(crate) const JOIN: Subject = Subject(20);
/// Partitions are told how a transaction ended.
pub(crate) const MARK: Subject = Subject(21);

/// Versions in which nodes of this release ask each other.
pub(crate) const JOIN_VERSION: i16 = 5;
pub(crate) const MARK_VERSION: i16 = 2;

/// How long an answer is awaited: longer than the coordinator keeps a question, and markers come again by themselves.
const PATIENCE: Duration = Duration::from_secs(5);

/// A message as nodes send it to each other.
pub(crate) fn encode<M: Message>(message: &M, version: i16) -> Option<Bytes> {
    let mut encoder = Encoder::new();
    message.encode(&mut encoder, version);
    Some(encoder.finish().ok()?.freeze())
}

impl Coordinators {
    async fn ask_node<R: Request>(
        &self,
        to: BrokerId,
        subject: Subject,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        let payload = encode(request, version)?;
        let answer = self.peers.ask(to, subject, payload, PATIENCE).await.ok()?;
        R::Response::from_bytes(&answer, version).ok()
    }

    /// Asks the coordinator on another node; what it says of each partition.
    pub(super) async fn join_elsewhere(
        &self,
        to: BrokerId,
        add: &AddPartitions,
        verify_only: bool,
    ) -> Result<Vec<(NamedPartition, ErrorCode)>, ErrorCode> {
        let request = join_request(add, verify_only);
        let answer = self.ask_node(to, JOIN, &request, JOIN_VERSION).await;
        let answer = answer.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(join_results(&answer))
    }

    /// Has another node write markers; what became of each.
    pub(super) async fn mark_elsewhere(
        &self,
        to: BrokerId,
        end: &TransactionEnd,
        partitions: Vec<NamedPartition>,
    ) -> Vec<(NamedPartition, ErrorCode)> {
        let request = mark_request(end, &partitions);
        match self.ask_node(to, MARK, &request, MARK_VERSION).await {
            Some(answer) => mark_results(&answer),
            None => partitions
                .into_iter()
                .map(|partition| (partition, ErrorCode::RequestTimedOut))
                .collect(),
        }
    }
}

/// What another node asks the coordinator on behalf of a producer.
fn join_request(add: &AddPartitions, verify_only: bool) -> AddPartitionsToTxnRequest {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for named in &add.partitions {
        let partitions = topics.entry(&named.topic).or_default();
        partitions.push(named.partition.0);
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| AddPartitionsToTxnTopic {
            name: Str::from(name.as_str()),
            partitions,
        });
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: Str::from(add.id.as_str()),
            producer_id: add.identity.producer.0,
            producer_epoch: add.identity.epoch.0,
            verify_only,
            topics: topics.collect(),
        }],
        ..AddPartitionsToTxnRequest::default()
    }
}

/// What the coordinator says of each partition.
fn join_results(answer: &AddPartitionsToTxnResponse) -> Vec<(NamedPartition, ErrorCode)> {
    let transactions = answer.results_by_transaction.iter();
    let topics = transactions.flat_map(|transaction| &transaction.topic_results);
    let results = topics.flat_map(|topic| {
        let name = TopicName::from(&*topic.name);
        topic.results_by_partition.iter().map(move |result| {
            let partition = NamedPartition {
                topic: name.clone(),
                partition: PartitionIndex(result.partition_index),
            };
            let error = ErrorCode::from_code(result.partition_error_code);
            (partition, error.unwrap_or(ErrorCode::UnknownServerError))
        })
    });
    results.collect()
}

/// What the leader of partitions is asked.
fn mark_request(end: &TransactionEnd, partitions: &[NamedPartition]) -> WriteTxnMarkersRequest {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for named in partitions {
        let indexes = topics.entry(&named.topic).or_default();
        indexes.push(named.partition.0);
    }
    let topics = topics
        .into_iter()
        .map(|(name, partition_indexes)| WritableTxnMarkerTopic {
            name: Str::from(name.as_str()),
            partition_indexes,
        });
    WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: end.identity.producer.0,
            producer_epoch: end.identity.epoch.0,
            transaction_result: end.ending == Ending::Commit,
            topics: topics.collect(),
            coordinator_epoch: end.coordinator_epoch,
            transaction_version: match end.version {
                ClientVersion::First => 0,
                ClientVersion::Second => 2,
            },
        }],
    }
}

/// What it says of each partition.
fn mark_results(answer: &WriteTxnMarkersResponse) -> Vec<(NamedPartition, ErrorCode)> {
    let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
    let results = topics.flat_map(|topic| {
        let name = TopicName::from(&*topic.name);
        topic.partitions.iter().map(move |result| {
            let partition = NamedPartition {
                topic: name.clone(),
                partition: PartitionIndex(result.partition_index),
            };
            let error = ErrorCode::from_code(result.error_code);
            (partition, error.unwrap_or(ErrorCode::UnknownServerError))
        })
    });
    results.collect()
}
