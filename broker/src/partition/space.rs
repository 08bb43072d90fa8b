//! Watches the free space of the log directories, and frees space in a full one (ADR 0051).

use std::path::Path;
use std::rc::Rc;

use thalweg_replica::{DiskProblem, LowSpace};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::Partitions;
use super::housekeeping::{checkpoint, retain};
use crate::limits::{RECLAIM_INTERVAL, RESERVE_RELEASE_TIME_MAX, SPACE_CHECK_INTERVAL};
use crate::storage::directories::Directories;
use crate::storage::volume::{Volume, empty_segments};

/// Periodically measures the volumes, and applies retention early while one is low on space.
pub(super) async fn watch(partitions: Rc<Partitions>) {
    let directories = Directories::of(&partitions.config);
    let threshold = partitions.config.resources().free_bytes_min;
    let paths = directories.all().iter().cloned();
    let mut volumes: Vec<_> = paths.map(|path| Volume::new(path, threshold)).collect();
    let mut retained_at = Instant::now();
    loop {
        let extra_bytes = partitions.with_shard(|shard| shard.extra_write_behind_bytes()) as u64;
        volumes = on_each(volumes, move |volume| volume.measure(extra_bytes)).await;
        partitions.report_low_space(&directories, &volumes);

        let is_failing =
            partitions.with_shard(|shard| shard.disk_problem()) == Some(DiskProblem::Failing);
        let is_short = is_failing || volumes.iter().any(Volume::is_low);
        if !is_short || retained_at.elapsed() < RECLAIM_INTERVAL {
            sleep(SPACE_CHECK_INTERVAL).await;
            continue;
        }

        // Other programs may take what is released, so the reserve is kept until it can free more.
        if partitions.try_to_free_space().await {
            volumes = on_each(volumes, Volume::release).await;
            if partitions.try_to_free_space().await && partitions.empty_removed().await {
                partitions.try_to_free_space().await;
            }
        }
        retained_at = Instant::now();
    }
}

async fn on_each(
    mut volumes: Vec<Volume>,
    act: impl Fn(&mut Volume) + Send + 'static,
) -> Vec<Volume> {
    let done = spawn_blocking(move || {
        volumes.iter_mut().for_each(act);
        volumes
    });
    done.await.unwrap_or_default()
}

impl Partitions {
    /// Applies retention and deletes obsolete files. Returns whether that itself needs more space.
    async fn try_to_free_space(&self) -> bool {
        let now = self.clock.for_expiry();
        retain(self, now).await;
        self.flush();

        if self.with_shard(|shard| shard.needs_space()) {
            let _timed_out = timeout(RESERVE_RELEASE_TIME_MAX, checkpoint(self)).await;
            self.flush();
        }
        self.with_shard(|shard| shard.needs_space())
    }

    /// The last resort of a node without a reserve, which has started on a full disk: it empties
    /// the segments of removed replicas before the manifest has forgotten them. After a crash, such
    /// a replica counts as damaged until the node reads of its removal again.
    async fn empty_removed(&self) -> bool {
        let directories: Vec<_> =
            self.with_shard(|shard| shard.removed_directories().map(Path::to_path_buf).collect());
        let has_any = !directories.is_empty();
        let emptied = spawn_blocking(move || {
            directories
                .iter()
                .try_for_each(|directory| empty_segments(directory))
        });
        if let Ok(Err(error)) = emptied.await {
            tracing::debug!(%error, "cannot empty the segments of a removed replica");
        }
        has_any
    }

    fn report_low_space(&self, directories: &Directories, volumes: &[Volume]) {
        let low: Vec<_> = volumes.iter().filter(|volume| volume.is_low()).collect();
        let now = self.clock.now();
        let is_degraded = self.with_shard(|shard| {
            let low_space = if low.is_empty() {
                LowSpace::Nowhere
            } else if volumes.first().is_some_and(Volume::is_low) {
                LowSpace::Everywhere
            } else {
                let groups = shard.partitions().map(|(group, _)| group);
                let affected = groups.filter(|&group| {
                    let directory = directories.of_partition(shard.log_dir(group));
                    low.iter().any(|volume| volume.path() == directory)
                });
                LowSpace::For(affected.collect())
            };

            let before = shard.disk_problem();
            shard.set_low_space(low_space, now);
            before.is_some() || shard.disk_problem().is_some()
        });

        // A node without peers has no other timer that retries the writes that wait for space.
        if is_degraded {
            self.schedule_flush();
        }
    }
}
