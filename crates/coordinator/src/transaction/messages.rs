//! What the broker asks of a transaction coordinator and what it gets back, free of wire versions.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};

use super::{ClientVersion, NamedPartition, TransactionState};
use crate::TransactionalId;

/// Who a producer is; a lower epoch of the same id is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    /// The producer id.
    pub producer: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its records are for everybody.
    Commit,
    /// Its records are not for readers of committed data.
    Abort,
}

/// A producer begins, or begins again.
#[derive(Clone, Debug)]
pub struct InitProducer {
    /// The name that it keeps.
    pub id: TransactionalId,
    /// How long its transactions may last.
    pub timeout_ms: i32,
    /// Who it was until now, if it goes on after an error.
    pub identity: Option<Identity>,
}

/// Partitions join a transaction, which begins with the first ones.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    /// The producer's name.
    pub id: TransactionalId,
    /// Who it is.
    pub identity: Identity,
    /// The partitions.
    pub partitions: BTreeSet<NamedPartition>,
    /// The protocol that it speaks.
    pub version: ClientVersion,
}

/// A transaction ends.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The producer's name.
    pub id: TransactionalId,
    /// Who it is.
    pub identity: Identity,
    /// How it ends.
    pub ending: Ending,
    /// The protocol that it speaks.
    pub version: ClientVersion,
}

/// The answer to each question: who the producer is from now on.
pub type TransactionReply = Result<Identity, ErrorCode>;

/// What a coordinator cannot do itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Write markers, however long it takes, then call
    /// [`TransactionShard::marked`](super::TransactionShard::marked).
    WriteMarkers(Markers),
    /// Fetch a producer id that was never given, then call
    /// [`TransactionShard::take_producer_id`](super::TransactionShard::take_producer_id).
    NewProducerId,
}

/// What a marker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnd {
    /// The identity that it carries.
    pub identity: Identity,
    /// How the transaction ends.
    pub ending: Ending,
    /// Epoch of the transaction coordinator; markers of an older one are refused.
    pub coordinator_epoch: i32,
    /// The protocol: the second one demands that the marker's epoch is above that of the records.
    pub version: ClientVersion,
}

/// The markers that end a transaction, one for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// Whose transaction.
    pub id: TransactionalId,
    /// What each of them says.
    pub end: TransactionEnd,
    /// Where to.
    pub partitions: BTreeSet<NamedPartition>,
}

/// Which transactions to list; an empty list stands for all.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// Their states.
    pub states: Vec<TransactionState>,
    /// Their producers.
    pub producers: Vec<ProducerId>,
    /// For how long they have lasted at least.
    pub open_for_ms: Option<i64>,
}
