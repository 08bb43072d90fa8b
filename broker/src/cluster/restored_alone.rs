//! Keeps the leader epochs of a node without peers from falling when it is restored from a copy.
//! Such a node has no rollback guard, and uses the history file only to recognize a copy.

use thalweg_cluster::rollback::term_after_restore;
use thalweg_model::{LogIndex, Term};

use super::Cluster;
use crate::partition::housekeeping::checkpoint;
use crate::storage::history;

impl Cluster {
    /// Raises the terms of all replicas if the data directory is a copy. It must be called before
    /// any of them leads.
    pub(super) fn raise_terms_of_copy(&self) {
        if !history::read(self.config.data()).is_some_and(|stored| stored.is_copy) {
            return;
        }

        let now = self.clock.now();
        self.partitions.with_shard(|shard| {
            let groups: Vec<_> = shard.partitions().map(|(group, _)| group).collect();
            for group in groups {
                let stored = shard.log_end(group).unwrap_or_default().term;
                let term = term_after_restore(stored, now.wall);
                shard.hold_replica(group);
                shard.release(group, term, (Term(0), LogIndex(0)), now);
            }
        });
    }

    /// Makes the data directory the original, against which later copies are recognized.
    pub(super) async fn mark_as_original(&self) {
        let bytes = match history::read(self.config.data()) {
            None => Vec::new(),
            Some(stored) if stored.is_copy => {
                // The raised terms have to be durable first.
                if !checkpoint(&self.partitions).await {
                    return;
                }
                stored.bytes
            }
            Some(_) => return,
        };
        self.save_history(bytes).await;
    }
}
