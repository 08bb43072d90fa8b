//! Reads all stored records slowly, to find damage while other replicas are intact (ADR 0051).

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_log::disk::RealFile;
use thalweg_log::partition::{Damage, Extent, ReadError, Scrubbed};
use thalweg_log::{EntryRecord, GroupId};
use thalweg_model::Offset;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::Partitions;
use super::lookups::look_up;
use crate::limits::{
    SCRUB_DELAY, SCRUB_INDEX_PAUSE, SCRUB_PAUSE_FACTOR, SCRUB_PAUSE_MAX, SCRUB_STEP_BYTES,
};

/// Runs as long as the node does, unless the scrub is turned off.
pub(super) async fn scrub(partitions: Rc<Partitions>) {
    let rate = partitions.config.resources().scrub_bytes_per_second;
    if rate == 0 {
        return;
    }

    let mut pause = SCRUB_DELAY;
    loop {
        sleep(pause).await;

        let started = Instant::now();
        let groups: Vec<_> =
            partitions.with_shard(|shard| shard.partitions().map(|(group, _)| group).collect());
        for group in groups {
            check_derived_files(&partitions, group, rate).await;
            let mut pass = Pass::begin(&partitions, group, rate);
            while pass.next_damage().await.is_some() {}
        }
        pause = (started.elapsed() * SCRUB_PAUSE_FACTOR).clamp(SCRUB_DELAY, SCRUB_PAUSE_MAX);
    }
}

/// Checks the indexes and producer snapshots of a replica, and has the damaged ones rebuilt.
async fn check_derived_files(partitions: &Partitions, group: GroupId, bytes_per_second: u64) {
    let mut from = Offset::ZERO;
    while let Some(check) = partitions.with_shard(|shard| shard.check_derived_files(group, from)) {
        from = check.next();
        let bytes = spawn_blocking(move || check.perform()).await.unwrap_or(0);
        let started = Instant::now();
        partitions.run_effects();
        // Clients have waited for any rebuild, so they get most of the shard's time.
        let reading = Duration::from_micros(bytes * 1_000_000 / bytes_per_second);
        sleep(reading + started.elapsed() * SCRUB_PAUSE_FACTOR).await;
    }
}

/// One read of a replica from its start. Damage that it finds marks the replica.
pub(crate) struct Pass<'a> {
    partitions: &'a Partitions,
    group: GroupId,
    bytes_per_second: u64,
    from: Offset,
    /// The high watermark when the pass began. It is fixed because producers may be faster than the
    /// pass.
    end: u64,
    has_failed: bool,
}

impl<'a> Pass<'a> {
    pub(crate) fn begin(partitions: &'a Partitions, group: GroupId, bytes_per_second: u64) -> Self {
        let gauges = partitions.replica_gauges(group);
        Self {
            partitions,
            group,
            bytes_per_second,
            from: Offset::ZERO,
            end: gauges.map_or(0, |gauges| gauges.high_watermark),
            has_failed: false,
        }
    }

    /// Reads on until it finds damaged entries. None at the end, or if it cannot go on.
    pub(crate) async fn next_damage(&mut self) -> Option<Scrubbed> {
        let (partitions, group) = (self.partitions, self.group);
        while self.from.value().unsigned_abs() < self.end {
            let step = partitions
                .scrub_step(group, self.from, SCRUB_STEP_BYTES)
                .await;
            self.has_failed = step.is_err();
            let Some((scrubbed, next)) = step.ok()? else {
                break;
            };

            self.from = next;
            let records = scrubbed
                .intact
                .iter()
                .map(|(entry, _)| entry)
                .chain(&scrubbed.damaged);
            let bytes: u64 = records.map(|entry| u64::from(entry.length)).sum();
            sleep(Duration::from_micros(
                bytes * 1_000_000 / self.bytes_per_second,
            ))
            .await;
            if !scrubbed.damaged.is_empty() {
                return Some(scrubbed);
            }
        }

        let mut checked =
            look_up(|| partitions.with_shard(|shard| shard.check_aborted(group))).await;
        while matches!(checked, Ok(true)) {
            sleep(SCRUB_INDEX_PAUSE).await;
            checked = look_up(|| partitions.with_shard(|shard| shard.check_aborted(group))).await;
        }
        self.has_failed = checked.is_err();
        partitions.run_effects();
        None
    }

    /// Whether a pass that has ended could read everything.
    pub(crate) fn is_complete(&self) -> bool {
        !self.has_failed
    }
}

impl Partitions {
    /// Reads a replica's next committed entries from the disk, and marks the replica if they are
    /// damaged. Returns them with the next offset, or `None` at the end of its files.
    pub(crate) async fn scrub_step(
        &self,
        group: GroupId,
        from: Offset,
        bytes_max: u64,
    ) -> Result<Option<(Scrubbed, Offset)>, ReadError> {
        let step = look_up(|| self.with_shard(|shard| shard.scrub(group, from, bytes_max))).await;
        let Some(step) = step.inspect_err(|_| self.schedule_flush())? else {
            return Ok(None);
        };

        let next = step.next();
        let scrubbed = spawn_blocking(move || step.perform()).await;
        let scrubbed = scrubbed.map_err(io::Error::other)??;
        if !scrubbed.damaged.is_empty() {
            self.with_shard(|shard| shard.note_scrubbed(group, &scrubbed));
            self.schedule_flush();
        }
        Ok(Some((scrubbed, next)))
    }

    /// Overwrites damaged entries with intact copies. Returns whether it could.
    pub(crate) async fn overwrite(
        &self,
        group: GroupId,
        scrubbed: &Scrubbed,
        copies: Vec<(EntryRecord, Bytes)>,
    ) -> bool {
        let written = match self.with_shard(|shard| shard.repair(group, scrubbed, copies)) {
            Ok(Some(repair)) => self.io.repair(repair).await,
            Ok(None) => return false,
            Err(error) => Err(error),
        };
        if let Err(error) = &written {
            tracing::warn!(%error, "cannot overwrite damaged records with their copies");
        }
        written.is_ok()
    }

    /// Verifies extents of a replica on a thread that may wait for the disk, and marks the replica
    /// if they are damaged. Returns whether they may be served.
    pub(crate) async fn verify(
        &self,
        group: Option<GroupId>,
        extents: Vec<Extent<RealFile>>,
    ) -> bool {
        match spawn_blocking(move || extents.iter().try_for_each(Extent::verify)).await {
            Ok(Ok(())) => return true,
            Ok(Err(damage)) => {
                if damage.is_news {
                    tracing::error!(%damage, "corrupt records are not served");
                }
                if let Some(group) = group {
                    self.mark_corrupt(group, &damage);
                }
            }
            Err(error) => tracing::error!(%error, "failed to verify stored records"),
        }
        false
    }

    /// A read of a replica has found damage.
    pub(crate) fn mark_corrupt(&self, group: GroupId, damage: &Damage) {
        self.with_shard(|shard| shard.mark_corrupt(group, &damage.to_string()));
        self.schedule_flush();
    }
}
