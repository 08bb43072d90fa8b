//! Aborts that the coordinator begins itself: a transaction took too long, or its producer began anew.

use super::turn::Turn;
use super::{Transaction, TransactionState};
use crate::TransactionalId;

impl Turn<'_> {
    /// Aborts an open transaction and fences its producer. What the cluster has agreed on decides how its markers are taken, not what
    /// the client speaks.
    pub(super) fn abort(&mut self, id: &TransactionalId, current: &Transaction) {
        // One epoch, with the second version too: a producer that was too slow is told by it that its abort was carried out,
        // and goes on. Whoever begins anew takes the epoch above that.
        let next = Transaction {
            state: TransactionState::PrepareAbort,
            identity: current.identity.raised(1),
            continues: None,
            version: self.shard.config.level,
            ..current.clone()
        };
        self.write(id, next);
    }
}
