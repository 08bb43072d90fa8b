//! EndTxn.

use std::sync::Arc;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{ErrorCode, ProducerEpoch};

use super::turn::{Hold, LAST_EPOCH, Turn};
use super::{ClientVersion, EndTransaction, Ending, Identity, Transaction, TransactionState};

impl Turn<'_> {
    pub(super) fn end(&mut self, end: &EndTransaction) -> Result<Identity, Hold> {
        let current = self.newest(&end.id);
        let current = current.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        match end.version {
            ClientVersion::First => self.end_first(end, &current),
            ClientVersion::Second => self.end_second(end, &current),
        }
    }

    fn end_first(&mut self, end: &EndTransaction, current: &Transaction) -> Result<Identity, Hold> {
        current.check(end.identity)?;
        match current.state {
            TransactionState::Ongoing => self.prepare(end, current),
            // Decided already: the answer was lost, or is on its way.
            state if ended_as(state) == Some(end.ending) => Ok(current.identity),
            TransactionState::Empty
            | TransactionState::PrepareCommit
            | TransactionState::PrepareAbort
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => Err(ErrorCode::InvalidTxnState.into()),
        }
    }

    /// Every end raises the epoch, so a repetition shows by its epoch, not by the state.
    fn end_second(
        &mut self,
        end: &EndTransaction,
        current: &Transaction,
    ) -> Result<Identity, Hold> {
        if current.was_ended_by(end.identity) {
            let is_so = ended_as(current.state) == Some(end.ending);
            return if is_so || defect::is_on(Defect::DecisionTurnedRound) {
                Ok(current.identity_after_next().unwrap_or(current.identity))
            } else {
                Err(ErrorCode::InvalidTxnState.into())
            };
        }
        current.check(end.identity)?;
        match (current.state, end.ending) {
            (TransactionState::Ongoing, _) => self.prepare(end, current),
            // Whoever is told its next identity is not done with this one before the markers are written.
            (TransactionState::PrepareCommit | TransactionState::PrepareAbort, _) => {
                Err(Hold::UntilEnded)
            }
            // Nothing was sent, but the producer cannot know that for sure.
            (_, Ending::Abort) => self.abort_nothing(end, current),
            (_, Ending::Commit) => Err(ErrorCode::InvalidTxnState.into()),
        }
    }

    /// Decides how a transaction ends. When the record is committed, the markers go out.
    fn prepare(&mut self, end: &EndTransaction, current: &Transaction) -> Result<Identity, Hold> {
        let next_producer = match end.version {
            ClientVersion::Second if current.is_exhausted() => Some(self.new_producer_id()?),
            ClientVersion::First | ClientVersion::Second => None,
        };
        let next = Transaction {
            state: TransactionState::prepare(end.ending),
            identity: current.identity.raised(end.version.epoch_step()),
            previous_producer: Some(current.identity.producer),
            next_producer,
            version: end.version,
            ..current.clone()
        };
        let after = next.identity_after_next();
        let identity = self.write(&end.id, next);
        Ok(after.unwrap_or(identity))
    }

    fn abort_nothing(
        &mut self,
        end: &EndTransaction,
        current: &Transaction,
    ) -> Result<Identity, Hold> {
        let identity = if current.is_exhausted() {
            Identity {
                producer: self.new_producer_id()?,
                epoch: ProducerEpoch(0),
            }
        } else {
            current.identity.raised(1)
        };
        let next = Transaction {
            identity,
            started_at: Some(self.now.wall),
            version: end.version,
            ..current.idle(TransactionState::CompleteAbort)
        };
        Ok(self.write(&end.id, next))
    }

    /// Every marker is written: notes it, and lets the next transaction begin.
    pub(super) fn complete(&mut self, id: &crate::TransactionalId, current: &Arc<Transaction>) {
        let Some(ending) = current.state.ending() else {
            return;
        };
        let identity = current.identity_after_next().unwrap_or(current.identity);
        let next = Transaction {
            identity,
            ..current.idle(TransactionState::complete(ending))
        };
        self.write(id, next);
        self.go_on(id);
    }
}

/// How a transaction in this state ended or is about to.
fn ended_as(state: TransactionState) -> Option<Ending> {
    match state {
        TransactionState::Empty | TransactionState::Ongoing => None,
        TransactionState::PrepareCommit | TransactionState::CompleteCommit => Some(Ending::Commit),
        TransactionState::PrepareAbort | TransactionState::CompleteAbort => Some(Ending::Abort),
    }
}

impl Transaction {
    /// Whether the last transaction was ended by a producer with this identity, which got another one with the answer.
    fn was_ended_by(&self, identity: Identity) -> bool {
        if ended_as(self.state).is_none() || identity.epoch > LAST_EPOCH {
            return false;
        }
        let had_another_id = identity.epoch == LAST_EPOCH
            && match self.next_producer {
                Some(_) => identity.producer == self.identity.producer,
                None => {
                    Some(identity.producer) == self.previous_producer
                        && identity.producer != self.identity.producer
                        && self.identity.epoch == ProducerEpoch(0)
                }
            };
        // The epoch above the last one is nobody's: only a fence leads there.
        let raised = identity.raised(1);
        had_another_id || (raised == self.identity && raised.epoch <= LAST_EPOCH)
    }
}
