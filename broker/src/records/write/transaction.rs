//! Checks that the partition of a transactional batch is part of its transaction.
//!
//! A partition must be added before it accepts a record, or a crash would leave records that no
//! coordinator knows of. If the producer already has an open transaction in the partition, no
//! request is needed. Otherwise the coordinator verifies the partition (transaction version 1,
//! whose clients add it themselves) or adds it now (version 2). Until it responds, the order of the
//! request's batches is not fixed, and the connection's later Produce requests wait.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, NamedPartition, ProducerIdAndEpoch,
};
use thalweg_coordinator::{TopicName, TransactionalId};
use thalweg_log::GroupId;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{ErrorCode, Offset, PartitionIndex};
use thalweg_replica::Origin;

use super::Writer;
use super::plan::Destination;
use super::plan::{Part, Plan};
use super::rejection::Rejection;

/// The first Produce version in which a partition's first record adds it to the transaction.
const IMPLICIT_ADD_VERSION_MIN: i16 = 12;
/// First version that knows `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION_MIN: i16 = 11;

/// The errors of a coordinator that is temporarily unavailable, or does not know a new topic yet.
const COORDINATOR_UNAVAILABLE: [ErrorCode; 5] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::OperationNotAttempted,
];

/// A transactional producer and its Produce version.
#[derive(Clone, Debug)]
pub(super) struct TxnProducer {
    id: TransactionalId,
    request_version: i16,
}

/// The partitions that the coordinator has to verify or add.
#[derive(Debug)]
pub(super) struct PendingTxnPartitions {
    producer: TxnProducer,
    add: AddPartitions,
    /// Each partition, with the index of its batch in the plan.
    batches: Vec<(usize, NamedPartition)>,
}

/// The append origin for a Produce version, which selects the log's producer checks.
pub(super) fn origin(request_version: i16) -> Origin {
    Origin::Client {
        raises_epoch: request_version >= IMPLICIT_ADD_VERSION_MIN,
    }
}

impl TxnProducer {
    pub(super) fn new(id: &str, request_version: i16) -> Self {
        Self {
            id: TransactionalId::from(id),
            request_version,
        }
    }

    fn version(&self) -> ClientVersion {
        if self.request_version >= IMPLICIT_ADD_VERSION_MIN {
            ClientVersion::Second
        } else {
            ClientVersion::First
        }
    }

    /// Checks whether a batch may be appended, or adds its partition to `pending_txn` for the
    /// coordinator.
    pub(super) fn admit(
        &self,
        writer: &Writer,
        batch: &CheckedBatch,
        destination: Destination<'_>,
        pending_txn: &mut Option<PendingTxnPartitions>,
        index: usize,
    ) -> Result<(), Rejection> {
        let topic: &str = &destination.route.name;
        let (partition, group) = (destination.index, destination.group);
        let Some(producer) = batch.header().producer() else {
            return Err(Rejection::code(ErrorCode::InvalidRecord));
        };
        let identity = ProducerIdAndEpoch {
            producer: producer.id,
            epoch: producer.epoch,
        };
        if is_open(writer, group, identity) {
            return Ok(());
        }

        let partition = NamedPartition {
            topic: TopicName::from(topic),
            partition: PartitionIndex(partition),
        };
        let add = AddPartitions {
            id: self.id.clone(),
            identity,
            partitions: [partition.clone()].into(),
            version: self.version(),
        };

        if self.version() == ClientVersion::First
            && let Some(verified) = writer.coordinators.verify_now(&add, &partition)
        {
            return verified.map_err(|error| self.refusal(error));
        }

        match pending_txn {
            // One request has one producer.
            Some(pending_txn) if pending_txn.add.identity != identity => {
                return Err(Rejection::code(ErrorCode::InvalidProducerIdMapping));
            }
            Some(pending_txn) => {
                pending_txn.add.partitions.extend(add.partitions);
                pending_txn.batches.push((index, partition));
            }
            None => {
                *pending_txn = Some(PendingTxnPartitions {
                    producer: self.clone(),
                    add,
                    batches: vec![(index, partition)],
                });
            }
        }
        Ok(())
    }

    /// Maps a coordinator error for the producer. Transient ones become `NOT_ENOUGH_REPLICAS`,
    /// because older clients do not retry coordinator errors.
    fn refusal(&self, error: ErrorCode) -> Rejection {
        let is_busy = error == ErrorCode::ConcurrentTransactions;
        let is_transient = is_busy || COORDINATOR_UNAVAILABLE.contains(&error);

        if error == ErrorCode::ProducerFenced {
            let text = "the producer was fenced by a newer one with the same transactional id, or the transaction timed out";
            Rejection::text(ErrorCode::InvalidProducerEpoch, text.to_owned())
        } else if error == ErrorCode::TransactionAbortable {
            let text = "the partition was not added to the transaction".to_owned();
            let code = if self.request_version < ABORTABLE_VERSION_MIN {
                ErrorCode::InvalidTxnState
            } else {
                error
            };
            Rejection::text(code, text)
        } else if is_transient && !(is_busy && self.version() == ClientVersion::Second) {
            let text = format!("the transaction coordinator returned {}", error.name());
            Rejection::text(ErrorCode::NotEnoughReplicas, text)
        } else {
            Rejection::code(error)
        }
    }
}

/// Whether the client retries the batch, which later batches then must not overtake.
pub(super) fn is_retriable(rejection: &Rejection) -> bool {
    [
        ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions,
        ErrorCode::NotLeaderOrFollower,
    ]
    .contains(&rejection.error)
}

/// Whether the partition has records of the producer's present transaction.
fn is_open(writer: &Writer, group: GroupId, identity: ProducerIdAndEpoch) -> bool {
    let state = writer
        .partitions
        .producer(group, identity.producer)
        .ok()
        .flatten();
    state.is_some_and(|state| state.epoch == identity.epoch && state.txn_first.is_some())
}

impl PendingTxnPartitions {
    /// Sends the request to the coordinator, and returns the rejections by batch index.
    async fn request_coordinator(&self, writer: &Rc<Writer>) -> BTreeMap<usize, Rejection> {
        let refuse = |error| self.producer.refusal(error);
        let verify_only = self.producer.version() == ClientVersion::First;
        let response = writer
            .coordinators
            .join_transaction(self.add.clone(), verify_only)
            .await;

        let errors: BTreeMap<_, _> = match response {
            Ok(errors) => errors.into_iter().collect(),
            Err(error) => {
                let refused = self
                    .batches
                    .iter()
                    .map(|(index, _)| (*index, refuse(error)));
                return refused.collect();
            }
        };

        let refused = self.batches.iter().filter_map(|(index, partition)| {
            let error = errors.get(partition).copied();
            let error = error.unwrap_or(ErrorCode::CoordinatorNotAvailable);
            (error != ErrorCode::None).then(|| (*index, refuse(error)))
        });
        refused.collect()
    }

    /// The producer's last transaction marker in each partition, which only the leader knows. If
    /// one changes before the coordinator responds, the response is about a transaction that has
    /// ended. In version 2 the epoch reveals that.
    fn last_markers(&self, writer: &Writer, plan: &Plan) -> Vec<Result<Option<Offset>, ErrorCode>> {
        let producer = self.add.identity.producer;
        let groups = self.batches.iter().map(|(index, _)| plan.batches[*index].0);
        let marker = |group| writer.partitions.last_marker(group, producer);
        let not_leader = |_| ErrorCode::NotLeaderOrFollower;
        groups
            .map(|group| marker(group).map_err(not_leader))
            .collect()
    }

    /// Consults the coordinator, and removes the rejected batches from the plan.
    pub(super) async fn resolve(self, writer: &Rc<Writer>, plan: &mut Plan) {
        let is_v1 = self.producer.version() == ClientVersion::First;
        let markers = is_v1.then(|| self.last_markers(writer, plan));
        let mut refused = self.request_coordinator(writer).await;
        if let Some(markers) = markers {
            let markers = markers.into_iter().zip(self.last_markers(writer, plan));
            for ((index, _), markers) in self.batches.iter().zip(markers) {
                let rejection = match markers {
                    // This node may have become the leader meanwhile, and missed markers.
                    (Err(not_leader), _) | (_, Err(not_leader)) => Rejection::code(not_leader),
                    (Ok(before), Ok(after)) if before == after => continue,
                    (Ok(_), Ok(_)) => {
                        let text = "the transaction ended before the records arrived".to_owned();
                        Rejection::text(ErrorCode::InvalidTxnState, text)
                    }
                };
                refused.insert(*index, rejection);
            }
        }

        let retriable = refused
            .iter()
            .filter(|(_, rejection)| is_retriable(rejection));
        let retriable = retriable.map(|(index, _)| u32::try_from(*index).unwrap_or(u32::MAX));
        plan.note_refused(writer, &retriable.collect::<Vec<_>>());
        plan.refuse(refused);
    }
}

impl Plan {
    /// Replaces planned appends with rejections.
    pub(super) fn refuse(&mut self, mut refused: BTreeMap<usize, Rejection>) {
        if refused.is_empty() {
            return;
        }
        let batches = std::mem::take(&mut self.batches).into_iter().enumerate();
        let kept = batches.filter(|(index, _)| !refused.contains_key(index));
        self.batches = kept.map(|(_, batch)| batch).collect();
        let parts = self.topics.iter_mut().flat_map(|(_, parts)| parts);
        let appended = parts.filter(|(_, part)| matches!(part, Part::Appended { .. }));
        for (index, (_, part)) in appended.enumerate() {
            if let Some(rejection) = refused.remove(&index) {
                *part = Part::Refused(rejection);
            }
        }
    }

    /// Rejects the batches that need the coordinator, because with `acks=0` the producer would
    /// never see its errors.
    pub(super) fn refuse_unacknowledged(&mut self, pending_txn: &PendingTxnPartitions) {
        let refused = pending_txn.batches.iter().map(|(index, _)| {
            let text = "transactional records cannot be produced with acks=0".to_owned();
            (*index, Rejection::text(ErrorCode::InvalidTxnState, text))
        });
        self.refuse(refused.collect());
    }
}
