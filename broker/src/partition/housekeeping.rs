//! Background work on partitions: retention, checkpoints and the check of the data directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_model::Now;
use thalweg_replica::Shard;

use super::Partitions;
use crate::limits::{DIRECTORY_CHECK, DIRECTORY_CHECK_PARTITIONS};
use crate::storage::data_dir::DataDir;
use crate::task::pause;

/// Erasure can write the whole journal, so frequent retention checks do not repeat it sooner. This
/// is a little below their default interval.
const ERASURE_INTERVAL_MS_MIN: u64 = 270_000;

/// Applies retention at Kafka's interval, `log.retention.check.interval.ms`, and erases the
/// journal's old copies of records.
pub(crate) async fn retention_loop(partitions: Rc<Partitions>) {
    let mut erase_from = partitions.clock.now().tick;
    loop {
        tokio::time::sleep(partitions.config.retention_check_interval()).await;
        let now = partitions.clock.for_expiry();
        retain(&partitions, now).await;
        if now.tick >= erase_from {
            erase_from = now.tick.after_ms(ERASURE_INTERVAL_MS_MIN);
            partitions.with_shard(Shard::schedule_erasure);
        }
        partitions.with_shard(|shard| shard.start_checkpoint());
        partitions.run_effects();
    }
}

/// Applies retention to all replicas, between other work.
pub(super) async fn retain(partitions: &Partitions, now: Now) {
    let all: Vec<_> =
        partitions.with_shard(|shard| shard.partitions().map(|(group, _)| group).collect());
    for group in all {
        partitions.with_shard(|shard| shard.retain(&[group], now));
        partitions.run_effects();
        pause().await;
    }
}

/// Deletes the files of removed partitions promptly, batched by the second, because a topic is
/// often deleted to free its space.
pub(crate) async fn reclaim_space_loop(partitions: Rc<Partitions>) {
    loop {
        partitions.partition_removed.notified().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        checkpoint(&partitions).await;
    }
}

/// Waits for pending writes and takes a checkpoint, so that the next start has nothing to replay.
/// Returns whether all cached entries are synced.
pub(crate) async fn final_checkpoint(partitions: &Rc<Partitions>) -> bool {
    // Poll, because pending work may need no write, and then no I/O completion signals its end.
    while !partitions.with_shard(|shard| shard.is_quiet()) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    partitions.with_shard(Shard::end_preallocation);
    checkpoint_removals(partitions).await;
    !partitions.with_shard(|shard| shard.has_unsynced_cache())
}

/// Takes checkpoints until the removals of logs are durable, since each drops a limited number.
/// Returns false if some are still pending, as on a full disk.
pub(crate) async fn checkpoint_removals(partitions: &Partitions) -> bool {
    let is_pending = || partitions.with_shard(|shard| shard.has_pending_removals());
    while checkpoint(partitions).await && is_pending() {}
    !is_pending()
}

/// Takes a checkpoint, which also persists the state that is not in the journal, such as log start
/// offsets. Returns whether it succeeded.
pub(crate) async fn checkpoint(partitions: &Partitions) -> bool {
    let mut completed_before = None;
    loop {
        let io_completed = partitions.io_completed.notified();
        let (is_running, completed) = partitions
            .with_shard(|shard| (shard.is_checkpointing(), shard.completed_checkpoints()));
        match completed_before {
            Some(before) if completed > before => return true,
            _ if is_running => io_completed.await,
            Some(_) => return false,
            None => {
                completed_before = Some(completed);
                partitions.with_shard(|shard| shard.start_checkpoint());
                partitions.run_effects();
            }
        }
    }
}

/// Stops the node if its data directory or a file that no replica can replace is removed, because
/// records acknowledged afterwards would be lost.
pub(crate) async fn watch_data_dir(partitions: Rc<Partitions>, data: Rc<DataDir>) {
    let vital = data.vital_files(partitions.config.extra_data_dirs());
    // A new node has no manifest before its first checkpoint.
    let mut seen = BTreeSet::new();
    let mut next = GroupId(0);
    let removed = loop {
        seen.extend(vital.iter().filter(|path| path.exists()));
        tokio::time::sleep(DIRECTORY_CHECK).await;
        if data.is_removed() {
            break format!("the data directory {}", data.path.display());
        }

        let segments = next_sole_copies(&partitions, &mut next);
        if let Some(path) = seen
            .iter()
            .copied()
            .chain(&segments)
            .find(|path| is_missing(path))
        {
            break path.display().to_string();
        }
    };
    partitions.on_storage_failed(&format!("{removed} was removed"));
}

/// The active segments of the partitions without another replica, a few at a time.
fn next_sole_copies(partitions: &Partitions, next: &mut GroupId) -> Vec<PathBuf> {
    partitions.with_shard(|shard| {
        let mut replicas = shard.sole_copies(*next);
        let some = replicas.by_ref().take(DIRECTORY_CHECK_PARTITIONS);
        let paths = some.filter_map(|(_, path)| path).collect();
        *next = replicas.next().map_or(GroupId(0), |(group, _)| group);
        paths
    })
}

fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}
