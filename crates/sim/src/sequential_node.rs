//! A single node that runs operations one at a time, each to completion. Background work runs at
//! once or is deferred.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use thalweg_log::disk::{Disk, DiskFile, SimDisk};
use thalweg_log::journal::JournalOptions;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{LeaderEpoch, Now, Offset, Tick, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{
    AccessError, Acks, AppendError, Appended, Effect, Isolation, Marks, OffsetTarget, Origin,
    PartitionSpec, Piece, ReadRequest, Shard, ShardConfig, Ticket,
};

use crate::request::validate_batch;
use crate::violation::Violation;

/// The fixed time of all operations.
pub(crate) const NOW: Now = Now {
    tick: Tick(1_000),
    wall: Timestamp(1_700_000_000_000),
};

/// A shard whose effects are applied in order and at once, except for deferred background work.
#[derive(Debug)]
pub(crate) struct SequentialNode {
    disk: SimDisk,
    shard: Shard<SimDisk>,
    groups: BTreeMap<TopicPartition, GroupId>,
    appended: Option<Appended>,
    /// Whether background work waits for [`Self::run_background_job`].
    defers_background: bool,
    /// Deferred work, oldest first.
    background_jobs: VecDeque<Effect<SimDisk>>,
}

impl SequentialNode {
    pub(crate) fn open(
        disk: &SimDisk,
        journal: JournalOptions,
        specs: &[PartitionSpec],
    ) -> Result<Self, Violation> {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: Uuid::from_bytes([9; 16]),
            seed: 7,
            journal,
            manifest_bytes_min: 60_000,
        };

        let shard = Shard::open(disk.clone(), config, NOW)
            .map_err(|error| Violation::new("a node starts after any crash", error.to_string()))?;
        let mut node = Self {
            disk: disk.clone(),
            shard,
            groups: BTreeMap::new(),
            appended: None,
            defers_background: false,
            background_jobs: VecDeque::new(),
        };

        for spec in specs {
            let group = node.shard.add(spec.clone(), NOW);
            node.groups.insert(spec.topic_partition(), group);
        }

        node.settle()?;
        Ok(node)
    }

    /// Bytes that were synced in their segments in place of the journal.
    pub(crate) fn bulk_bytes(&self) -> u64 {
        self.shard.gauges().bulk_bytes
    }

    pub(crate) fn is_checkpointing(&self) -> bool {
        self.shard.is_checkpointing()
    }

    pub(crate) fn defer_background(&mut self) {
        self.defers_background = true;
    }

    /// Runs the oldest deferred job. Returns whether there was one.
    pub(crate) fn run_background_job(&mut self) -> Result<bool, Violation> {
        let Some(oldest) = self.background_jobs.pop_front() else {
            return Ok(false);
        };
        self.apply_effect(oldest)?;
        self.settle()?;
        Ok(true)
    }

    fn drain_background(&mut self) -> Result<(), Violation> {
        while self.run_background_job()? {}
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Violation> {
        loop {
            if self.disk.is_off() {
                // The shard would retry for ever.
                let detail = "the power is off".to_owned();
                return Err(Violation::new("a node has power", detail));
            }
            self.shard.flush(NOW);
            let effects = self.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return Ok(());
            }
            for effect in effects {
                if self.defers_background && is_background(&effect) {
                    self.background_jobs.push_back(effect);
                } else {
                    self.apply_effect(effect)?;
                }
            }
        }
    }

    fn apply_effect(&mut self, effect: Effect<SimDisk>) -> Result<(), Violation> {
        match effect {
            Effect::WriteBlock(job) => self.shard.block_written(job.perform()),
            Effect::Checkpoint(job) => self.shard.checkpointed(job.perform()),
            Effect::Grow(job) => self.shard.journal_grown(job.perform()),
            Effect::Copy(job) => self.shard.copied(job.perform()),
            Effect::Compact(job) => self.shard.compacted(job.perform(&mut |_| ()), NOW),
            Effect::Remove(paths) => {
                for path in paths {
                    // The file may already be deleted.
                    let _gone = self.disk.remove_file(&path);
                }
            }
            Effect::WriteBulk(job) => self.shard.bulk_written(job.perform()),
            Effect::WriteStretches(job) => self.shard.ranges_written(job.perform(), NOW),
            Effect::RemoveLog(removal) => self.shard.log_removed(removal.perform()),
            Effect::Complete { result, .. } => match result {
                Ok(appended) => self.appended = Some(appended),
                Err(error) => {
                    let detail = error.to_string();
                    return Err(Violation::new("a healthy node takes a batch", detail));
                }
            },
            Effect::Failed(reason) => {
                return Err(Violation::new(
                    "a healthy disk does not fail a node",
                    reason,
                ));
            }
            Effect::Warning(warning) => crate::corruption::check_warning(&warning)?,
            Effect::Wake(_) | Effect::LeaderChanged(_) | Effect::Notice(_) => {}
            Effect::Send { .. } | Effect::Beat { .. } | Effect::InSyncChanged(_) => {}
        }

        Ok(())
    }

    fn group(&self, partition: TopicPartition) -> GroupId {
        *self
            .groups
            .get(&partition)
            .expect("the partition was added")
    }

    /// Appends a batch and waits for completion. Returns its base offset, or why it was rejected.
    pub(crate) fn try_append(
        &mut self,
        partition: TopicPartition,
        batch: CheckedBatch,
        origin: Origin,
    ) -> Result<Result<Offset, AppendError>, Violation> {
        let group = self.group(partition);
        let ticket = Ticket {
            request: 0,
            part: 0,
        };
        if let Err(error) = self.shard.append(group, batch, origin, Acks::All, ticket) {
            return Ok(Err(error));
        }
        self.settle()?;
        // The journal may be full until a checkpoint has ended.
        while self.appended.is_none() && self.run_background_job()? {}
        let result = self.appended.take().map(|appended| Ok(appended.base));
        result
            .ok_or_else(|| Violation::new("a healthy node takes a batch", "no response".to_owned()))
    }

    /// Appends a batch that must be accepted, and returns its base offset.
    pub(crate) fn append(
        &mut self,
        partition: TopicPartition,
        bytes: &Bytes,
    ) -> Result<Offset, Violation> {
        let result = self.try_append(partition, validate_batch(bytes), Origin::CLIENT)?;
        result.map_err(|error| Violation::new("a healthy node takes a batch", error.to_string()))
    }

    /// Checks the derived files of a partition, as the scrub does.
    pub(crate) fn check_derived_files(
        &mut self,
        partition: TopicPartition,
    ) -> Result<(), Violation> {
        let mut from = Offset::ZERO;
        while let Some(check) = self.shard.check_derived_files(self.group(partition), from) {
            let _bytes = check.perform();
            from = check.next();
        }
        self.settle()
    }

    /// Compacts the logs and deletes the replaced segments.
    pub(crate) fn compact(&mut self) -> Result<(), Violation> {
        self.checkpoint()?;
        self.shard.compact(NOW, 1 << 20);
        self.settle()?;
        self.checkpoint()
    }

    pub(crate) fn leader_epoch(&self, partition: TopicPartition) -> Option<LeaderEpoch> {
        self.shard.leader_epoch(self.group(partition))
    }

    pub(crate) fn marks(&self, partition: TopicPartition) -> Result<Marks, Violation> {
        let marks = self.shard.marks(self.group(partition), None);
        marks.map_err(|error| unreadable(&error))
    }

    /// The offset of the first record at or after a timestamp that is visible at this isolation
    /// level.
    pub(crate) fn find_by_timestamp(
        &mut self,
        partition: TopicPartition,
        at: Timestamp,
        isolation: Isolation,
    ) -> Result<Option<Offset>, Violation> {
        let group = self.group(partition);
        let found = self
            .shard
            .find_offset(group, OffsetTarget::Timestamp(at), isolation, None);
        let found = found.map_err(|error| unreadable(&error))?;
        Ok(found.map(|found| found.offset))
    }

    pub(crate) fn delete_records(
        &mut self,
        partition: TopicPartition,
        up_to: Offset,
    ) -> Result<(), Violation> {
        let group = self.group(partition);
        let unused_ticket = Ticket {
            request: 0,
            part: 0,
        };
        let deleted = self.shard.delete_records(group, Some(up_to), unused_ticket);
        deleted.map_err(|error| unreadable(&error))?;
        self.settle()
    }

    /// Has the next checkpoints erase the journal.
    pub(crate) fn schedule_erasure(&mut self) {
        self.shard.schedule_erasure();
    }

    /// Runs a checkpoint to completion.
    pub(crate) fn checkpoint(&mut self) -> Result<(), Violation> {
        self.drain_background()?;
        self.shard.start_checkpoint();
        self.settle()?;
        self.drain_background()
    }

    /// Removes a partition and adds another.
    pub(crate) fn replace(
        &mut self,
        old: TopicPartition,
        new: &PartitionSpec,
    ) -> Result<(), Violation> {
        if let Some(group) = self.groups.remove(&old) {
            self.shard.remove(group);
        }
        let group = self.shard.add(new.clone(), NOW);
        self.groups.insert(new.topic_partition(), group);
        self.settle()?;
        // The new replica leads only once the journal has room to record that.
        while self.shard.leader_epoch(group).is_none() && self.run_background_job()? {}
        Ok(())
    }

    /// Returns the log start offset, and all batches from there or from `from`, whichever is
    /// higher.
    pub(crate) fn read_all(
        &mut self,
        partition: TopicPartition,
        from: i64,
    ) -> Result<(i64, Vec<StoredBatch>), Violation> {
        let start = self.marks(partition)?.log_start;
        let from = Offset::new(from).max(start);
        let (batches, _) = self.scan(partition, from, Isolation::Uncommitted)?;
        Ok((start.value(), batches))
    }

    /// Returns all batches visible at this isolation level, and the aborted transactions to skip.
    pub(crate) fn scan(
        &mut self,
        partition: TopicPartition,
        from: Offset,
        isolation: Isolation,
    ) -> Result<(Vec<StoredBatch>, Vec<AbortedTxn>), Violation> {
        let group = self.group(partition);
        let marks = self.marks(partition)?;
        let up_to = match isolation {
            Isolation::Uncommitted => marks.high_watermark,
            Isolation::Committed => marks.last_stable,
        };

        let mut next = from;
        let (mut batches, mut aborted) = (Vec::new(), Vec::new());
        while next < up_to {
            let request = ReadRequest {
                group,
                from: next,
                bytes_max: 1 << 20,
                at_least_one: true,
                isolation,
                epoch: None,
                from_files: false,
            };
            let read = self
                .shard
                .read(&request)
                .map_err(|error| unreadable(&error))?;
            aborted.extend(read.aborted);
            let before = batches.len();
            for piece in &read.pieces {
                split_batches(piece, &mut batches)?;
            }
            let last = batches
                .get(before..)
                .and_then(|new: &[StoredBatch]| new.last());
            let Some(last) = last else {
                let detail = format!("nothing at {next}, {marks:?}");
                return Err(Violation::new("what is committed can be read", detail));
            };
            next = last.header().next_offset();
        }

        Ok((batches, aborted))
    }
}

fn is_background(effect: &Effect<SimDisk>) -> bool {
    match effect {
        Effect::Checkpoint(_)
        | Effect::Grow(_)
        | Effect::Copy(_)
        | Effect::Compact(_)
        | Effect::Remove(_)
        | Effect::WriteStretches(_)
        | Effect::RemoveLog(_) => true,
        Effect::WriteBlock(_)
        | Effect::WriteBulk(_)
        | Effect::Complete { .. }
        | Effect::Failed(_)
        | Effect::Wake(_)
        | Effect::LeaderChanged(_)
        | Effect::Notice(_)
        | Effect::Warning(_)
        | Effect::InSyncChanged(_)
        | Effect::Beat { .. }
        | Effect::Send { .. } => false,
    }
}

fn unreadable(error: &AccessError) -> Violation {
    Violation::new("what is committed can be read", error.to_string())
}

fn split_batches(piece: &Piece<SimDisk>, batches: &mut Vec<StoredBatch>) -> Result<(), Violation> {
    let violation = |detail: String| Violation::new("what is committed can be read", detail);
    let mut bytes = match piece {
        Piece::Bytes(bytes) => bytes.clone(),
        Piece::Extent(extent) => {
            let length = usize::try_from(extent.length).expect("an extent fits memory");
            let mut bytes = vec![0; length];
            let read = extent.file.read_exact_at(&mut bytes, extent.position);
            read.map_err(|error| violation(error.to_string()))?;
            bytes.into()
        }
    };
    while !bytes.is_empty() {
        let batch = StoredBatch::split_first(&mut bytes);
        batches.push(batch.map_err(|error| violation(error.to_string()))?);
    }
    Ok(())
}
