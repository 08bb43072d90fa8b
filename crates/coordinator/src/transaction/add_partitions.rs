//! AddPartitionsToTxn, AddOffsetsToTxn, and the first record in a partition.

use std::sync::Arc;

use thalweg_model::ErrorCode;

use super::turn::{Hold, Turn};
use super::{AddPartitions, Identity, Transaction, TransactionState};

impl Turn<'_> {
    pub(super) fn add_partitions(&mut self, add: &AddPartitions) -> Result<Identity, Hold> {
        let current = self.newest(&add.id);
        let current = current.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        current.check(add.identity)?;
        if add.partitions.is_empty() {
            return Ok(current.identity);
        }
        let started_at = match current.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                return Err(Hold::UntilEnded);
            }
            TransactionState::Ongoing if add.partitions.is_subset(&current.partitions) => {
                return Ok(current.identity);
            }
            TransactionState::Ongoing => current.started_at,
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => Some(self.now.wall),
        };
        let mut next = Transaction {
            state: TransactionState::Ongoing,
            started_at,
            previous_producer: Some(current.identity.producer),
            continues: None,
            version: add.version,
            ..Arc::unwrap_or_clone(current)
        };
        next.partitions.extend(add.partitions.iter().cloned());
        Ok(self.write(&add.id, next))
    }
}
