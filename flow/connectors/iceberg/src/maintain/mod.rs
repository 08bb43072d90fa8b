//! Keeps a table small between a writer's commits: its files, its snapshots, and what they leave
//! behind. Manifests are merged as part of each commit.

mod compaction;
mod expiry;
mod garbage;
mod lost_references;

use flow_connector_api::Result;

use crate::commit::Committer;
use crate::files::now_ms;
use garbage::Collector;

const ORPHAN_INTERVAL_MS: i64 = 86_400_000;

/// The state that the maintenance of a table keeps between commits.
#[derive(Default)]
pub(crate) struct Maintenance {
    collector: Collector,
    orphans_due_ms: i64,
}

impl Maintenance {
    pub(crate) async fn run(&mut self, committer: &mut Committer) -> Result<()> {
        if !committer.properties()?.is_maintained {
            return Ok(());
        } else if committer.catalog.maintains_tables() {
            return crate::old_data::hand_over(committer).await;
        }
        // A file that cannot be compacted must not keep snapshots from expiring.
        let compacted = compaction::run(committer).await;
        if !committer.properties()?.owns_files {
            return compacted;
        }

        let expired = expiry::run(committer).await?;
        if !expired.is_empty() {
            self.collector
                .remove_files_of(&committer.table, &expired)
                .await?;
        }
        if now_ms() >= self.orphans_due_ms {
            self.orphans_due_ms = now_ms() + ORPHAN_INTERVAL_MS;
            self.collector.remove_orphans(committer).await?;
        }
        compacted
    }
}
