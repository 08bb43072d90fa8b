//! A replica that is elected with an empty log first takes over the readable records that its node
//! has left of the partition (ADR 0036). After a crash its log is either complete or empty again.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_log::GroupId;
use thalweg_log::adopted::AdoptError;
use thalweg_log::adopted::salvage::Wanted;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{LogRemoval, LogState};
use thalweg_model::batch::StoredBatch;
use thalweg_model::{BrokerId, LeaderEpoch, LogIndex, Term, Tick, Timestamp, TopicPartition};

use crate::partition::Replica;
use crate::segment_copy::staging_name;
use crate::snapshot::trim_producers;
use crate::{Effect, Remains, Shard};

/// The pause after a failure, in which an operator may free space.
const RETRY_MS: u64 = 10_000;

/// Calls [`crate::Lender::lend`] on another node.
type Borrow<'a> = &'a dyn Fn(BrokerId, &Wanted) -> io::Result<Vec<StoredBatch>>;

/// The progress of a replica's salvage.
#[derive(Debug)]
pub(crate) enum SalvageStep {
    /// It starts at this time, if it is needed.
    Due(Tick),
    Running,
    /// The log is in the staging directory of this name, and waits until the replica is idle.
    Staged(String, Box<LogState>),
    /// The node has no readable records.
    Empty,
}

/// Writes a new log from a partition's remains, on a thread that may block for long.
#[derive(Debug)]
pub struct SalvageJob<D: Disk> {
    group: GroupId,
    partition: TopicPartition,
    remains: Remains<D>,
    dir: String,
    staging: PathBuf,
    epoch: LeaderEpoch,
    now: Timestamp,
}

/// The result of a [`SalvageJob`].
#[derive(Debug)]
pub struct Salvaged {
    group: GroupId,
    dir: String,
    /// The new log, with a report for the operator.
    result: Result<Option<(LogState, String)>, AdoptError>,
}

impl<D: Disk> SalvageJob<D> {
    /// The partition.
    #[must_use]
    pub fn partition(&self) -> TopicPartition {
        self.partition
    }

    /// Reads the remains and writes the log. It fills the gaps with what other nodes lend.
    #[must_use]
    pub fn perform(self, nodes: &[BrokerId], borrow: Borrow<'_>) -> Salvaged {
        let mut scratch = self.staging.clone();
        scratch.as_mut_os_string().push(".lent");
        let result = self.write(&scratch, nodes, borrow);
        if self.remains.disk.list(&scratch).is_ok() {
            let _or_at_next_start = self.remains.disk.remove_dir_all(&scratch);
        }
        Salvaged {
            result,
            group: self.group,
            dir: self.dir,
        }
    }

    fn write(
        &self,
        scratch: &Path,
        nodes: &[BrokerId],
        borrow: Borrow<'_>,
    ) -> Result<Option<(LogState, String)>, AdoptError> {
        let (disk, mut logs) = (&self.remains.disk, self.remains.scan_all()?);
        let Some(mut salvage) = logs.pop() else {
            return Ok(None);
        };
        for &node in nodes {
            salvage.fill(disk, scratch, |wanted| {
                // The election may not have heard from this node.
                let mut batches = borrow(node, wanted)?;
                batches.retain(|batch| batch.header().leader_epoch < self.epoch.value());
                Ok(batches)
            })?;
        }
        for older in logs.iter().rev() {
            salvage.fill(disk, scratch, |wanted| older.lend(disk, wanted))?;
        }

        let target = (&*self.staging, self.remains.topic);
        let state = salvage.write(disk, target, self.epoch, self.now)?;
        let report = format!(
            "salvaged the records below offset {} from {}, except for {} that are lost",
            state.next_offset,
            salvage.log.dir.display(),
            salvage.readable.missing
        );
        Ok(Some((trim_producers(state), report)))
    }
}

impl<D: Disk> Replica<D> {
    /// Whether the replica, if it is elected, must look for records before it leads.
    pub(crate) fn awaits_salvage(&self) -> bool {
        self.group.last_index() == LogIndex(0) && !matches!(self.salvage, SalvageStep::Empty)
    }
}

impl<D: Disk> Shard<D> {
    /// Takes the next step for a replica that is to lead in `term`.
    pub(crate) fn advance_salvage(&mut self, group: GroupId, term: Term) {
        let is_idle = self.is_idle(group);
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        match std::mem::replace(&mut replica.salvage, SalvageStep::Running) {
            SalvageStep::Due(at) if at <= self.latest.tick => {
                let spec = replica.spec.clone();
                let dir = self.reserve_directory(&spec);
                self.directories.reserve(staging_name(&dir));
                self.salvage_jobs.push(SalvageJob {
                    group,
                    partition: spec.topic_partition(),
                    remains: self.remains(spec.topic_partition(), &spec.topic_name, Some(group)),
                    staging: self.staging_path(&dir),
                    dir,
                    // No other log has an entry of this term, so none is mistaken for a copy.
                    epoch: Term(term.0 - 1).into(),
                    now: self.latest.wall,
                });
            }
            SalvageStep::Staged(dir, log) if is_idle => {
                replica.salvage = SalvageStep::Due(Tick(0));
                self.restart_with_log(group, dir, &log);
            }
            step @ (SalvageStep::Due(_)
            | SalvageStep::Running
            | SalvageStep::Staged(..)
            | SalvageStep::Empty) => replica.salvage = step,
        }
    }

    /// The next job for the shell, which passes its result to [`Self::salvaged`].
    pub fn take_salvage_job(&mut self) -> Option<SalvageJob<D>> {
        self.salvage_jobs.pop()
    }

    /// Whether a replica is about to lead with what it salvages.
    #[must_use]
    pub fn is_salvaging(&self, group: GroupId) -> bool {
        self.replicas.get(&group).is_some_and(|replica| {
            replica.awaits_reset().is_some()
                && matches!(
                    replica.salvage,
                    SalvageStep::Running | SalvageStep::Staged(..)
                )
        })
    }

    /// Handles a completed [`SalvageJob`].
    pub fn salvaged(&mut self, Salvaged { group, dir, result }: Salvaged) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.salvage = SalvageStep::Due(self.latest.tick.after_ms(RETRY_MS));
            match result {
                _ if replica.awaits_reset().is_none() || !replica.awaits_salvage() => {}
                Ok(Some((log, report))) => {
                    replica.salvage = SalvageStep::Staged(dir, Box::new(log));
                    self.effects.push(Effect::Warning(report));
                    return;
                }
                Ok(None) => replica.salvage = SalvageStep::Empty,
                Err(error) => self.effects.push(Effect::Warning(format!(
                    "salvaging the records of {} failed and will be retried: {error}",
                    replica.spec.directory()
                ))),
            }
        }
        self.directories.release(&dir);
        let staged = LogRemoval::new(self.disk.clone(), self.staging_path(&dir));
        self.effects.push(Effect::RemoveLog(staged));
    }
}
