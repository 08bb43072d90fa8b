//! The records of `__transaction_state`, in Kafka's format, which other tools read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::codec::EncodeError;
use thalweg_wire::messages::transaction_log_value::PartitionsSchema;
use thalweg_wire::messages::{TransactionLogKey, TransactionLogValue};
use thalweg_wire::record::{RecordError, decode_value, encode_key, encode_value, key_type};
use thalweg_wire::{Message, RecordKey};

use super::{ProducerIdAndEpoch, TransactionResult};
use crate::runtime::{self, BatchError};
use crate::{TopicName, TransactionalId};

/// The only value version with fields for the previous and next producer id.
const VALUE_VERSION: i16 = 1;
/// First level of `transaction.version` whose clients raise the epoch with every transaction.
const SECOND_VERSION: i16 = 2;

/// One change of a coordinator's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    /// The transactional id.
    pub id: TransactionalId,
    /// Its whole state. `None` deletes it.
    pub value: Option<Arc<Transaction>>,
}

/// A partition identified by topic name and index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPartition {
    /// Its topic.
    pub topic: TopicName,
    /// Its number.
    pub partition: PartitionIndex,
}

/// The state of a transactional id and its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction's state.
    pub state: TransactionState,
    /// The producer id and epoch. In a prepare state, the markers carry these.
    pub identity: ProducerIdAndEpoch,
    /// The producer id before this one, if there was one.
    pub previous_producer: Option<ProducerId>,
    /// The producer id to use after this transaction, if the current one's epochs are exhausted.
    pub next_producer: Option<ProducerId>,
    /// The epoch in the InitProducerId request that led to the current epoch. A retry of that
    /// request gets the same response, even after a restart.
    pub continues: Option<ProducerEpoch>,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The partitions that it has or may have records in.
    pub partitions: BTreeSet<NamedPartition>,
    /// When it began.
    pub started_at: Option<Timestamp>,
    /// When this was written.
    pub updated_at: Timestamp,
    /// The producer's transaction protocol version.
    pub version: ClientVersion,
}

/// The state of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// The producer is initialized and has no transaction.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The decision to commit is final; markers are being written.
    PrepareCommit,
    /// The decision to abort is final; markers are being written.
    PrepareAbort,
    /// Committed, and all markers are written.
    CompleteCommit,
    /// Aborted, and all markers are written.
    CompleteAbort,
}

/// The protocol between a producer and its coordinator (KIP-890).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientVersion {
    /// The client adds partitions explicitly, and keeps its epoch between transactions.
    #[default]
    First,
    /// The first produce adds a partition implicitly, and every transaction ends with an epoch
    /// bump.
    Second,
}

impl TransactionState {
    /// Every state, in the order of their numbers in the log.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name for the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    fn code(self) -> i8 {
        match self {
            Self::Empty => 0,
            Self::Ongoing => 1,
            Self::PrepareCommit => 2,
            Self::PrepareAbort => 3,
            Self::CompleteCommit => 4,
            Self::CompleteAbort => 5,
        }
    }

    /// The decided result in a prepare state, whose markers may still be missing.
    #[must_use]
    pub fn txn_result(self) -> Option<TransactionResult> {
        match self {
            Self::PrepareCommit => Some(TransactionResult::Commit),
            Self::PrepareAbort => Some(TransactionResult::Abort),
            Self::Empty | Self::Ongoing | Self::CompleteCommit | Self::CompleteAbort => None,
        }
    }

    pub(super) fn prepare(txn_result: TransactionResult) -> Self {
        match txn_result {
            TransactionResult::Commit => Self::PrepareCommit,
            TransactionResult::Abort => Self::PrepareAbort,
        }
    }

    pub(super) fn complete(txn_result: TransactionResult) -> Self {
        match txn_result {
            TransactionResult::Commit => Self::CompleteCommit,
            TransactionResult::Abort => Self::CompleteAbort,
        }
    }
}

impl fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The error for a record with an unknown state code.
fn unknown_state(code: i8) -> RecordError {
    RecordError::Type {
        wanted: i16::from(TransactionState::CompleteAbort.code()),
        found: i16::from(code),
    }
}

impl TransactionRecord {
    /// Encodes the key and value. A `None` value is a tombstone.
    ///
    /// # Errors
    /// A name is too long for the format.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let key = encode_key(&TransactionLogKey {
            transactional_id: self.id.as_str().into(),
        })?;
        let value = self.value.as_deref().map(encode_transaction).transpose()?;
        Ok((key, value))
    }

    /// Decodes a record. Returns `None` for an unknown key type.
    ///
    /// # Errors
    /// The key is missing, or the key or value is malformed.
    pub fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Option<Self>, RecordError> {
        let key = Bytes::copy_from_slice(key.unwrap_or_default());
        if key_type(&key)? != TransactionLogKey::TYPE {
            return Ok(None);
        }
        let key = TransactionLogKey::from_bytes(&key.slice(2..), 0)?;
        let value = value.map(Bytes::copy_from_slice);
        let value = value.as_ref().map(decode_transaction).transpose()?;
        Ok(Some(Self {
            id: key.transactional_id.as_str().into(),
            value: value.map(Arc::new),
        }))
    }

    /// The batch of records that are committed together.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn to_batch(records: &[Self], at: Timestamp) -> Result<CheckedBatch, EncodeError> {
        runtime::build(records.iter().map(Self::encode), None, at)
    }

    /// Calls `visit` with each record of a batch, and with an error for corrupt data.
    pub fn for_each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        runtime::for_each_record(batch, Self::decode, visit);
    }
}

fn encode_transaction(transaction: &Transaction) -> Result<Bytes, EncodeError> {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for partition in &transaction.partitions {
        let partitions = topics.entry(&partition.topic).or_default();
        partitions.push(partition.partition.0);
    }
    let partitions = topics.into_iter().map(|(topic, ids)| PartitionsSchema {
        topic: topic.as_str().into(),
        partition_ids: ids,
    });

    let value = TransactionLogValue {
        producer_id: transaction.identity.producer.0,
        previous_producer_id: transaction.previous_producer.map_or(-1, |id| id.0),
        next_producer_id: transaction.next_producer.map_or(-1, |id| id.0),
        producer_epoch: transaction.identity.epoch.0,
        next_producer_epoch: transaction.continues.map_or(-1, |epoch| epoch.0),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.code(),
        // As in Kafka, the list is null rather than empty in the `Empty` state.
        transaction_partitions: (transaction.state != TransactionState::Empty)
            .then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_at.0,
        transaction_start_timestamp_ms: transaction.started_at.unwrap_or(Timestamp::NONE).0,
        client_transaction_version: match transaction.version {
            ClientVersion::First => 0,
            ClientVersion::Second => SECOND_VERSION,
        },
    };

    encode_value(&value, VALUE_VERSION)
}

fn decode_transaction(value: &Bytes) -> Result<Transaction, RecordError> {
    let value: TransactionLogValue = decode_value(value)?;
    let states = TransactionState::ALL.into_iter();
    let state = states
        .into_iter()
        .find(|state| state.code() == value.transaction_status)
        .ok_or_else(|| unknown_state(value.transaction_status))?;

    let producer = |id: i64| (id >= 0).then_some(ProducerId(id));
    let topics = value.transaction_partitions.unwrap_or_default();
    let partitions = topics.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        topic.partition_ids.iter().map(move |&id| NamedPartition {
            topic: name.clone(),
            partition: PartitionIndex(id),
        })
    });

    let started_at = Timestamp(value.transaction_start_timestamp_ms);
    Ok(Transaction {
        state,
        identity: ProducerIdAndEpoch {
            producer: ProducerId(value.producer_id),
            epoch: ProducerEpoch(value.producer_epoch),
        },
        previous_producer: producer(value.previous_producer_id),
        next_producer: producer(value.next_producer_id),
        continues: (value.next_producer_epoch >= 0)
            .then_some(ProducerEpoch(value.next_producer_epoch)),
        timeout_ms: value.transaction_timeout_ms,
        partitions: partitions.collect(),
        started_at: Some(started_at).filter(|at| *at != Timestamp::NONE),
        updated_at: Timestamp(value.transaction_last_update_timestamp_ms),
        version: if value.client_transaction_version >= SECOND_VERSION {
            ClientVersion::Second
        } else {
            ClientVersion::First
        },
    })
}
