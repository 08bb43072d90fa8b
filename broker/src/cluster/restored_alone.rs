//! Keeps the leader epochs of a node without peers from falling when it is restored.
//! Such a node has no rollback guard, and uses the history file only to recognize a copy or a
//! new mount.

use thalweg_cluster::rollback::{StoredHistory, term_after_restore, term_of_clock};
use thalweg_model::{LogIndex, Term};

use super::Cluster;
use crate::partition::housekeeping::checkpoint;
use crate::storage::history;

impl Cluster {
    /// Raises the terms of all replicas if the data directory is a copy, or its volume may have been
    /// reverted. It must be called before any of them leads.
    pub(super) fn raise_terms_if_restored(&self) {
        let found = history::read(self.config.data());
        let Some(found) = found.filter(StoredHistory::may_be_reverted) else {
            return;
        };

        let now = self.clock.now();
        self.partitions.with_shard(|shard| {
            let groups: Vec<_> = shard.partitions().map(|(group, _)| group).collect();
            for group in groups {
                let stored = shard.log_end(group).unwrap_or_default().term;
                let term = if found.is_copy {
                    term_after_restore(stored, now.wall)
                } else {
                    term_of_clock(now.wall)
                };
                shard.hold_replica(group);
                shard.release(group, term, (Term(0), LogIndex(0)), now);
            }
        });
    }

    /// Makes the data directory the original, against which later copies are recognized.
    pub(super) async fn mark_as_original(&self) {
        let has_damage = (self.partitions).with_shard(|shard| shard.damaged().next().is_some());
        let bytes = match history::read(self.config.data()) {
            None => Vec::new(),
            // The terms of damaged replicas have to be raised when their files return.
            Some(stored) if has_damage && stored.may_be_reverted() => return,
            Some(stored) if stored.is_copy => {
                // The raised terms have to be durable first.
                if !checkpoint(&self.partitions).await {
                    return;
                }
                stored.bytes
            }
            // A backup that is copied over the files is recognized only if this one was replaced.
            Some(stored) => stored.bytes,
        };
        self.save_history(bytes).await;
    }
}
