//! Transactional batches: whether their partitions are part of the transaction.
//!
//! A partition has to join before it takes a record, or a crash would leave records that no coordinator
//! knows of. Where a transaction of the producer is open already, nobody is asked. Else clients of the first
//! version have announced the partition, and the coordinator only says so; for those of the second one it
//! joins now. Until that is known, the order of the request's batches is not fixed, and no later Produce of
//! the connection is taken.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_coordinator::transaction::{AddPartitions, ClientVersion, Identity, NamedPartition};
use thalweg_coordinator::{TopicName, TransactionalId};
use thalweg_log::GroupId;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{ErrorCode, Offset, PartitionIndex};
use thalweg_replica::Origin;

use super::Writer;
use super::plan::{Part, Plan};
use super::rejection::Rejection;

/// First version whose clients have partitions join by their first record.
const JOINS_FROM: i16 = 12;
/// First version that knows `TRANSACTION_ABORTABLE`.
const ABORTABLE_FROM: i16 = 11;

/// What is said where the coordinator is not to be had at the moment, or has not heard of a topic that is led here.
const COORDINATOR_AWAY: [ErrorCode; 5] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::OperationNotAttempted,
];

/// Who sends transactional batches, and in which version of the protocol.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    id: TransactionalId,
    request_version: i16,
}

/// Partitions that the coordinator is to be asked about.
#[derive(Debug)]
pub(super) struct Joining {
    sender: Sender,
    add: AddPartitions,
    /// Of each partition, the number of its batch in the plan.
    batches: Vec<(usize, NamedPartition)>,
}

/// How the log has to look at batches of a client that speaks this version.
pub(super) fn origin(request_version: i16) -> Origin {
    Origin::Client {
        raises_epoch: request_version >= JOINS_FROM,
    }
}

impl Sender {
    pub(super) fn new(id: &str, request_version: i16) -> Self {
        Self {
            id: TransactionalId::from(id),
            request_version,
        }
    }

    fn version(&self) -> ClientVersion {
        if self.request_version >= JOINS_FROM {
            ClientVersion::Second
        } else {
            ClientVersion::First
        }
    }

    /// Checks whether a batch may be appended, or notes in `joining` that its partition has to be asked about.
    pub(super) fn admit(
        &self,
        writer: &Writer,
        batch: &CheckedBatch,
        (topic, partition, group): (&str, i32, GroupId),
        (joining, number): (&mut Option<Joining>, usize),
    ) -> Result<(), Rejection> {
        let Some(producer) = batch.header().producer() else {
            return Err(Rejection::code(ErrorCode::InvalidRecord));
        };
        let identity = Identity {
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
        let mut add = AddPartitions {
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
        match joining {
            // One request has one producer.
            Some(joining) if joining.add.identity != identity => {
                return Err(Rejection::code(ErrorCode::InvalidProducerIdMapping));
            }
            Some(joining) => {
                joining.add.partitions.append(&mut add.partitions);
                joining.batches.push((number, partition));
            }
            None => {
                *joining = Some(Joining {
                    sender: self.clone(),
                    add,
                    batches: vec![(number, partition)],
                });
            }
        }
        Ok(())
    }

    /// What a producer is told: older ones do not know that they shall try again, unless it is for too few replicas.
    fn refusal(&self, error: ErrorCode) -> Rejection {
        let is_busy = error == ErrorCode::ConcurrentTransactions;
        let passes = is_busy || COORDINATOR_AWAY.contains(&error);
        if error == ErrorCode::ProducerFenced {
            let text = "the producer was fenced by a newer one with the same transactional id, or the transaction timed out";
            Rejection::text(ErrorCode::InvalidProducerEpoch, text.to_owned())
        } else if error == ErrorCode::TransactionAbortable {
            let text = "the partition was not added to the transaction".to_owned();
            let told = if self.request_version < ABORTABLE_FROM {
                ErrorCode::InvalidTxnState
            } else {
                error
            };
            Rejection::text(told, text)
        } else if passes && !(is_busy && self.version() == ClientVersion::Second) {
            let text = format!("the transaction coordinator returned {}", error.name());
            Rejection::text(ErrorCode::NotEnoughReplicas, text)
        } else {
            Rejection::code(error)
        }
    }
}

/// Whether the client sends the batch again, which then has to come before those behind it.
pub(super) fn passes(rejection: &Rejection) -> bool {
    [
        ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions,
        ErrorCode::NotLeaderOrFollower,
    ]
    .contains(&rejection.error)
}

/// Whether the partition has records of the producer's present transaction.
fn is_open(writer: &Writer, group: GroupId, identity: Identity) -> bool {
    let state = writer
        .partitions
        .producer(group, identity.producer)
        .ok()
        .flatten();
    state.is_some_and(|state| state.epoch == identity.epoch && state.txn_first.is_some())
}

impl Joining {
    /// Asks the coordinator; what is refused, by the number of its batch.
    async fn ask(&self, writer: &Rc<Writer>) -> BTreeMap<usize, Rejection> {
        let refuse = |error| self.sender.refusal(error);
        let verify_only = self.sender.version() == ClientVersion::First;
        let answer = writer
            .coordinators
            .join_transaction(self.add.clone(), verify_only)
            .await;
        let said: BTreeMap<_, _> = match answer {
            Ok(said) => said.into_iter().collect(),
            Err(error) => {
                let refused = self
                    .batches
                    .iter()
                    .map(|(number, _)| (*number, refuse(error)));
                return refused.collect();
            }
        };
        let refused = self.batches.iter().filter_map(|(number, partition)| {
            let error = said.get(partition).copied();
            let error = error.unwrap_or(ErrorCode::CoordinatorNotAvailable);
            (error != ErrorCode::None).then(|| (*number, refuse(error)))
        });
        refused.collect()
    }

    /// Where the producer's transactions ended last in the partitions, which only their leader knows. If that has changed
    /// when the answer is there, the answer is about a transaction that is over; the second version's epochs say so by
    /// themselves.
    fn last_markers(&self, writer: &Writer, plan: &Plan) -> Vec<Result<Option<Offset>, ErrorCode>> {
        let producer = self.add.identity.producer;
        let groups = self
            .batches
            .iter()
            .map(|(number, _)| plan.batches[*number].0);
        let marker = |group| writer.partitions.last_marker(group, producer);
        let elsewhere = |_| ErrorCode::NotLeaderOrFollower;
        groups
            .map(|group| marker(group).map_err(elsewhere))
            .collect()
    }

    /// Takes out of the plan what the coordinator refuses.
    pub(super) async fn settle(self, writer: &Rc<Writer>, plan: &mut Plan) {
        let is_first = self.sender.version() == ClientVersion::First;
        let ended = is_first.then(|| self.last_markers(writer, plan));
        let mut refused = self.ask(writer).await;
        if let Some(ended) = ended {
            let ended = ended.into_iter().zip(self.last_markers(writer, plan));
            for ((number, _), ended) in self.batches.iter().zip(ended) {
                let rejection = match ended {
                    // It may be led here since then, with markers that were not seen coming.
                    (Err(elsewhere), _) | (_, Err(elsewhere)) => Rejection::code(elsewhere),
                    (Ok(before), Ok(since)) if before == since => continue,
                    (Ok(_), Ok(_)) => {
                        let text = "the transaction ended before the records arrived".to_owned();
                        Rejection::text(ErrorCode::InvalidTxnState, text)
                    }
                };
                refused.insert(*number, rejection);
            }
        }
        let passing = refused.iter().filter(|(_, rejection)| passes(rejection));
        let passing = passing.map(|(number, _)| u32::try_from(*number).unwrap_or(u32::MAX));
        plan.note_refused(writer, &passing.collect::<Vec<_>>());
        plan.refuse(refused);
    }
}

impl Plan {
    /// Takes batches out that were to be appended.
    pub(super) fn refuse(&mut self, mut refused: BTreeMap<usize, Rejection>) {
        if refused.is_empty() {
            return;
        }
        let numbers: Vec<usize> = refused.keys().copied().collect();
        let parts = self.topics.iter_mut().flat_map(|(_, parts)| parts);
        let appended = parts.filter(|(_, part)| matches!(part, Part::Appended { .. }));
        for (number, (_, part)) in appended.enumerate() {
            if let Some(rejection) = refused.remove(&number) {
                *part = Part::Refused(rejection);
            }
        }
        for number in numbers.into_iter().rev() {
            self.batches.remove(number);
        }
    }

    /// Refuses what the coordinator would have to be asked about: nobody would hear the answer.
    pub(super) fn refuse_unheard(&mut self, joining: &Joining) {
        let refused = joining.batches.iter().map(|(number, _)| {
            let text = "transactional records cannot be produced with acks=0".to_owned();
            (*number, Rejection::text(ErrorCode::InvalidTxnState, text))
        });
        self.refuse(refused.collect());
    }
}
