//! Flips bits on a node's disk, and drives the scrub and the repair.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use thalweg_cluster::remains::{Inspection, Report};
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_log::journal::JournalError;
use thalweg_log::partition::Scrubbed;
use thalweg_log::{EntryRecord, GroupId};
use thalweg_metadata::MetadataImage;
use thalweg_model::{Offset, ReplicaId, Tick, TopicPartition};
use thalweg_replica::{Effect, Lender, OpenError, Salvaged};

use super::SimNode;
use crate::oracle::ReplicaContents;

/// Small enough that a segment takes several steps.
const SCRUB_STEP_BYTES: u64 = 3_000;

/// The replicas with a flipped bit that may not be repaired yet.
pub(super) type Flipped = BTreeMap<(TopicPartition, ReplicaId), Flip>;

/// The file with the flipped bit, and the replica's end offset at that time.
#[derive(Clone, Debug)]
pub(super) struct Flip {
    file: PathBuf,
    log_end: u64,
}

impl Flip {
    /// The first offset of its segment.
    fn base(&self) -> Option<i64> {
        self.file.file_name()?.to_str()?.get(..20)?.parse().ok()
    }
}

/// A replica in which a bit is to flip.
#[derive(Debug)]
pub(crate) struct FlipTarget {
    replica: (TopicPartition, ReplicaId),
    folder: PathBuf,
    log_end: u64,
}

/// Whether the broker would set its files aside, and continue as after a lost disk.
pub(super) fn is_journal_corrupt(error: &OpenError) -> bool {
    matches!(error, OpenError::Journal(JournalError::Corrupt { .. }))
}

impl SimNode {
    pub(crate) fn flip_target(&self, partition: TopicPartition) -> Option<FlipTarget> {
        let shard = &self.running.as_ref()?.shard;
        let (group, replica) = shard.local_replica(partition)?;
        Some(FlipTarget {
            replica: (partition, replica),
            folder: shard.log_dir(group)?,
            log_end: shard.replica_gauges(group)?.log_end,
        })
    }

    /// Flips a random bit of a segment or a sidecar. Returns its location for the trace.
    pub(crate) fn flip_in_replica(&mut self, target: &FlipTarget) -> Option<String> {
        let kind = if self.random.percent(75) {
            "log"
        } else {
            "raft"
        };
        let mut files = self.files_in(&target.folder);
        files.retain(|(path, _)| path.extension().is_some_and(|extension| extension == kind));
        let (path, bytes) = self.random.pick(&files)?;
        let position = self.random.below(u64::try_from(bytes.len()).ok()?);

        let (file, log_end) = (path.clone(), target.log_end);
        self.flipped.insert(target.replica, Flip { file, log_end });
        self.flip(path, usize::try_from(position).ok()?)
    }

    /// What the node can salvage of a partition, unless it cannot tell now.
    pub(crate) fn inspect(
        &self,
        image: &MetadataImage,
        partition: TopicPartition,
    ) -> Option<Report> {
        let shard = &self.running.as_ref()?.shard;
        if shard
            .local_replica(partition)
            .is_some_and(|(group, _)| shard.is_salvaging(group))
        {
            return None;
        }
        Inspection::of(shard, image, partition)?.perform().ok()
    }

    /// The node's records of a partition, for a salvage.
    pub(crate) fn lender(&self, partition: TopicPartition) -> Option<Lender<SimDisk>> {
        let inspection = Inspection::of(self.shard()?, self.image()?, partition)?;
        inspection.into_lender().ok()
    }

    pub(crate) fn on_salvaged(&mut self, salvaged: Salvaged) {
        if let Some(running) = &mut self.running {
            running.shard.salvaged(salvaged);
        }
    }

    /// Checkpoints the node, which is down, and deletes the newest segment of a replica. Returns the
    /// batches of the other segments.
    pub(crate) fn lose_newest_segment(
        &mut self,
        partition: TopicPartition,
    ) -> Option<ReplicaContents> {
        let mut shard = self.open(&self.disk, 0, self.clock(Tick(0))).ok()?;
        shard.start_checkpoint();
        while shard.is_checkpointing() {
            for effect in shard.take_effects(Vec::new()) {
                if let Effect::Checkpoint(job) = effect {
                    shard.checkpointed(job.perform());
                }
            }
        }

        let (group, replica) = shard.local_replica(partition)?;
        let mut contents = self.durable_contents(partition, replica)?;
        let (segments, _) = shard.usage(group, Offset::ZERO).ok()?;
        let (newest, folder) = (segments.last()?.base.value(), shard.log_dir(group)?);
        self.disk
            .remove_file(&folder.join(format!("{newest:020}.log")))
            .ok()?;
        self.disk.sync_dir(&folder).ok()?;
        self.may_start_damaged = true;
        contents.batches.retain(|&base, _| base < newest);
        Some(contents)
    }

    /// Marks an intact replica as corrupt, as a failed read does. Returns its batches.
    pub(crate) fn suspect_damage(&mut self, partition: TopicPartition) -> Option<ReplicaContents> {
        let shard = &mut self.running.as_mut()?.shard;
        let (group, replica) = shard.local_replica(partition)?;
        shard.mark_corrupt(group, "a read has failed");
        self.durable_contents(partition, replica)
    }

    pub(crate) fn set_leaderless(&mut self, partitions: Vec<TopicPartition>) {
        if let Some(running) = &mut self.running {
            running.leaderless = partitions;
        }
    }

    /// The flips of the open replicas, each with its group.
    pub(super) fn open_flips(&self) -> Vec<(TopicPartition, GroupId, Flip)> {
        let open = self.flipped.iter().filter_map(|(&(partition, id), flip)| {
            let (group, own) = self.running.as_ref()?.shard.local_replica(partition)?;
            (own == id).then(|| (partition, group, flip.clone()))
        });
        open.collect()
    }

    pub(crate) fn has_flip(&self, partition: TopicPartition, replica: ReplicaId) -> bool {
        self.flipped.contains_key(&(partition, replica))
    }

    /// Whether any folder of a partition has a flipped bit, also one that is only kept.
    pub(crate) fn has_flipped_folder(&self, partition: TopicPartition) -> bool {
        self.flipped.keys().any(|&(id, _)| id == partition)
    }

    /// Whether the open replica of a partition has a flipped bit.
    pub(crate) fn has_open_flip(&self, partition: TopicPartition) -> bool {
        self.open_flips().iter().any(|(id, ..)| *id == partition)
    }

    /// A replica that has inherited a log since [`Self::open_flips`] has its flipped bit too.
    pub(super) fn inherit_flips(&mut self, before: Vec<(TopicPartition, GroupId, Flip)>) {
        for (partition, group, flip) in before {
            let own = self
                .running
                .as_ref()
                .and_then(|running| running.shard.local_replica(partition));
            if let Some((_, heir)) = own.filter(|&(own, _)| own == group) {
                self.flipped.insert((partition, heir), flip);
            }
        }
    }

    /// Flips a bit in a journal block, half of the time near the end of a chunk's data.
    pub(crate) fn flip_in_journal(&mut self) -> Option<String> {
        let mut files = self.files_in(Path::new("/data/journal"));
        files.retain(|(_, bytes)| bytes.iter().take(64).any(|&byte| byte != 0));
        let (path, bytes) = self.random.pick(&files)?;
        let used: Vec<_> = (0..bytes.len()).filter(|&at| bytes[at] != 0).collect();
        let first = if self.random.percent(50) {
            used.len().saturating_sub(1_000)
        } else {
            0
        };
        let position = *self.random.pick(&used[first..])?;

        self.has_flipped_journal = true;
        self.flip(path, position)
    }

    fn flip(&mut self, path: &Path, position: usize) -> Option<String> {
        let bit = u8::try_from(self.random.below(8)).ok()?;
        self.disk.flip_bit(path, position, bit).ok()?;
        self.may_start_damaged = true;
        Some(format!("{} at {position}", path.display()))
    }

    /// The files of a folder that are not empty, with their contents.
    fn files_in(&self, folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
        let read = |name| {
            let path = folder.join(name);
            let file = self.disk.open(&path, OpenMode::Read).ok()?;
            let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok()?];
            file.read_exact_at(&mut bytes, 0).ok()?;
            (!bytes.is_empty()).then_some((path, bytes))
        };
        let names = self.disk.list(folder).unwrap_or_default();
        names.into_iter().filter_map(read).collect()
    }

    /// Whether a bit may be wrong in the node's replica of a partition. A running node may have
    /// removed that replica.
    pub(crate) fn has_flipped(&self, partition: TopicPartition) -> bool {
        let mut flipped = self
            .flipped
            .keys()
            .filter(|(candidate, _)| *candidate == partition);
        flipped.any(|&(_, replica)| {
            self.running.as_ref().is_none_or(|running| {
                let held = running.shard.local_replica(partition);
                held.is_some_and(|(_, held)| held == replica)
            })
        })
    }

    /// The partitions whose local replicas are marked corrupt, or have damage that may be
    /// undetected.
    pub(crate) fn damaged(&self) -> Vec<TopicPartition> {
        let flipped = self.flipped.keys().map(|&(partition, _)| partition);
        let mut damaged = self.corrupt();
        damaged.extend(flipped.filter(|&candidate| self.has_flipped(candidate)));
        damaged.sort_unstable();
        damaged.dedup();
        damaged
    }

    /// Whether the node may have a damaged replica that its partition still counts on.
    pub(crate) fn may_hide_damage(&self) -> bool {
        let running = self.running.as_ref();
        self.may_start_damaged
            && running.is_none_or(|process| process.shard.damaged().next().is_some())
            || !self.damaged().is_empty()
    }

    /// Whether files of this node were damaged on purpose.
    pub(crate) fn has_injected_damage(&self) -> bool {
        self.may_start_damaged || !self.flipped.is_empty()
    }

    pub(crate) fn mark_corrupt(&mut self, partition: TopicPartition, cause: &str) {
        if let Some(running) = &mut self.running
            && let Some((group, _)) = running.shard.local_replica(partition)
        {
            running.shard.mark_corrupt(group, cause);
        }
    }

    /// The partitions whose local replicas are marked corrupt.
    pub(crate) fn corrupt(&self) -> Vec<TopicPartition> {
        let shards = self.running.iter().map(|running| &running.shard);
        let marked = shards.flat_map(|shard| {
            shard
                .corrupt()
                .filter_map(|(group, _)| shard.partition_of(group))
        });
        marked.collect()
    }

    /// Scrubs the replicas in which no bit is known to be wrong. Returns damage that the scrub or
    /// any read has found in them, other than `injected`.
    pub(crate) fn scrub(&mut self, injected: &str) -> Option<String> {
        let replicas = self.running.as_ref()?.shard.partitions();
        let replicas =
            replicas.map(|(group, spec)| (group, (spec.topic_partition(), spec.replica)));
        let intact = replicas.filter(|(_, replica)| !self.flipped.contains_key(replica));
        let groups: Vec<_> = intact.map(|(group, _)| group).collect();
        for &group in &groups {
            self.scrub_one(group);
        }

        let mut marked = self.running.as_ref()?.shard.corrupt();
        let found = marked.find(|(group, cause)| groups.contains(group) && *cause != injected);
        found.map(|(_, cause)| cause.to_owned())
    }

    /// Scrubs one replica, which marks it corrupt if it is damaged. Returns the damage, and whether
    /// the scrub completed.
    pub(crate) fn find_damage(&mut self, partition: TopicPartition) -> (Vec<Scrubbed>, bool) {
        let held = self
            .running
            .as_ref()
            .and_then(|process| process.shard.local_replica(partition));
        let Some((group, _)) = held else {
            return (Vec::new(), false);
        };
        let (damage, is_complete) = self.scrub_one(group);
        if let Some(running) = &mut self.running {
            running.mark_deleted_damage(group, &damage);
        }
        (damage, is_complete)
    }

    fn scrub_one(&mut self, group: GroupId) -> (Vec<Scrubbed>, bool) {
        let (mut damage, mut from) = (Vec::new(), Offset::ZERO);
        let Some(shard) = self.running.as_mut().map(|running| &mut running.shard) else {
            return (damage, false);
        };

        let mut segment = Offset::ZERO;
        while let Some(check) = shard.check_derived_files(group, segment) {
            let _bytes = check.perform();
            segment = check.next();
        }
        loop {
            let step = match shard.scrub(group, from, SCRUB_STEP_BYTES) {
                Ok(Some(step)) => step,
                Ok(None) => break,
                Err(_) => return (damage, false),
            };
            from = step.next();
            let Ok(found) = step.perform() else {
                return (damage, false);
            };
            if !found.damaged.is_empty() {
                shard.note_scrubbed(group, &found);
                damage.push(found);
            }
        }

        while matches!(shard.check_aborted(group), Ok(true)) {}
        (damage, true)
    }

    /// The bytes of an entry that another node wants, if they are intact here.
    pub(crate) fn read_intact_entry(
        &mut self,
        partition: TopicPartition,
        entry: &EntryRecord,
    ) -> Option<Bytes> {
        let shard = &mut self.running.as_mut()?.shard;
        let (group, _) = shard.local_replica(partition)?;
        let step = shard.scrub(group, entry.base_offset, 1).ok()??;
        let (_, batches) = step.perform().ok()?.intact.pop()?;
        entry.matches(&batches).then_some(batches)
    }

    /// Overwrites damaged entries with their copies. Returns whether that succeeded.
    pub(crate) fn overwrite(
        &self,
        partition: TopicPartition,
        found: &Scrubbed,
        copies: Vec<(EntryRecord, Bytes)>,
    ) -> bool {
        let repair = self.running.as_ref().and_then(|running| {
            let (group, _) = running.shard.local_replica(partition)?;
            running.shard.repair(group, found, copies).ok()?
        });
        repair.is_some_and(|repair| repair.perform().is_ok())
    }

    /// Records that a repair pass overwrote `bytes` bytes and left no damage.
    pub(crate) fn note_intact(&mut self, partition: TopicPartition, bytes: usize) -> Option<()> {
        let shard = &mut self.running.as_mut()?.shard;
        let (group, replica) = shard.local_replica(partition)?;
        if bytes > 0 {
            shard.mark_repaired(group, bytes);
        }

        // The scrub skips a segment that retention has dropped, but a crash before the next
        // checkpoint brings it back.
        let flip = self.flipped.get(&(partition, replica))?;
        let marks = shard.tier(group)?.marks;
        let is_dropped = flip.base() < Some(marks.local_start.value());
        if is_dropped && shard.needs_space() && self.disk.open(&flip.file, OpenMode::Read).is_ok() {
            shard.start_checkpoint();
            return None;
        }

        // The scrub reads only what the replica knows to be committed.
        let (gauges, end) = (shard.replica_gauges(group)?, flip.log_end);
        let is_marked = shard.corrupt().any(|(corrupt, _)| corrupt == group);
        if !is_marked && gauges.high_watermark >= end.min(gauges.log_end) {
            self.flipped.remove(&(partition, replica));
        }
        Some(())
    }
}
