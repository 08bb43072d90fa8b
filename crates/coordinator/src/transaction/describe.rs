//! DescribeTransactions and ListTransactions: reads that never wait.

use std::sync::Arc;

use thalweg_model::Timestamp;

use super::{Transaction, TransactionFilter, TransactionShard};
use crate::TransactionalId;

impl TransactionShard {
    /// What is known of a transactional id.
    #[must_use]
    pub fn describe(&self, id: &TransactionalId) -> Option<&Arc<Transaction>> {
        self.durable().get(id)
    }

    /// The transactions that pass a filter, by their ids.
    pub fn list<'a>(
        &'a self,
        now: Timestamp,
        filter: &'a TransactionFilter,
    ) -> impl Iterator<Item = (&'a TransactionalId, &'a Arc<Transaction>)> {
        let all = self.durable().iter();
        all.filter(move |(_, transaction)| filter.takes(transaction, now))
    }
}

impl TransactionFilter {
    fn takes(&self, transaction: &Transaction, now: Timestamp) -> bool {
        let has_state = self.states.is_empty() || self.states.contains(&transaction.state);
        let producer = transaction.identity.producer;
        let has_producer = self.producers.is_empty() || self.producers.contains(&producer);
        let started_at = transaction.started_at.unwrap_or(Timestamp::NONE).0;
        let open_for_ms = now.0.saturating_sub(started_at);
        has_state && has_producer && self.open_for_ms.is_none_or(|least| open_for_ms > least)
    }
}
