//! InitProducerId: who a producer is.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, ProducerEpoch, Timestamp};

use super::turn::{Hold, Turn};
use super::{ClientVersion, Identity, InitProducer, Transaction, TransactionState};

impl Turn<'_> {
    pub(super) fn init(&mut self, init: &mut InitProducer) -> Result<Identity, Hold> {
        if init.timeout_ms <= 0 || init.timeout_ms > self.shard.config.timeout_ms_max {
            return Err(ErrorCode::InvalidTransactionTimeout.into());
        }
        let Some(current) = self.newest(&init.id) else {
            let identity = Identity {
                producer: self.new_producer_id()?,
                epoch: ProducerEpoch(0),
            };
            return Ok(self.write(&init.id, Transaction::new(identity, init)));
        };
        match current.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                Err(Hold::UntilEnded)
            }
            TransactionState::Ongoing => {
                // Only the transaction's own producer may end it by going on; a fenced one may not.
                if init.identity.is_some_and(|from| from != current.identity) {
                    return Err(ErrorCode::ProducerFenced.into());
                }
                init.identity = None;
                self.abort(&init.id, &current);
                Err(Hold::UntilEnded)
            }
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => self.give_epoch(init, &current),
        }
    }

    fn give_epoch(&mut self, init: &InitProducer, current: &Transaction) -> Result<Identity, Hold> {
        if let Some(from) = init.identity
            && from != current.identity
        {
            // The answer may have been lost: then the same question comes again.
            return if current.was_asked_by(from) {
                Ok(current.identity)
            } else {
                Err(ErrorCode::ProducerFenced.into())
            };
        }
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
            continues: init.identity.map(|from| from.epoch),
            timeout_ms: init.timeout_ms,
            started_at: None,
            ..current.idle(TransactionState::Empty)
        };
        Ok(self.write(&init.id, next))
    }
}

impl Transaction {
    /// A producer of which nothing is known. One that names an identity outlived its id's expiry.
    fn new(identity: Identity, init: &InitProducer) -> Self {
        Self {
            state: TransactionState::Empty,
            identity,
            // Without another one Kafka names the same.
            previous_producer: Some(init.identity.unwrap_or(identity).producer),
            next_producer: None,
            continues: init.identity.map(|from| from.epoch),
            timeout_ms: init.timeout_ms,
            partitions: BTreeSet::new(),
            started_at: None,
            updated_at: Timestamp::NONE,
            version: ClientVersion::First,
        }
    }

    /// Whether the present identity was given to a producer that named this one.
    fn was_asked_by(&self, from: Identity) -> bool {
        self.previous_producer == Some(from.producer) && self.continues == Some(from.epoch)
    }
}
