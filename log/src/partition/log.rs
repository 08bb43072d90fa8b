//! [`PartitionLog`] and its accessors.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_model::{LeaderEpoch, LogIndex, Offset, Timestamp};

use super::bulk::Anchor;
use super::write_behind::WriteBehind;
use super::{EntryId, Mirroring, ObsoleteFile, Pass, ProducerBase, Removals, Tier};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::epochs::{EpochEnd, LeaderEpochs};
use crate::index::{EntryFile, EntryRecord};
use crate::partition_files::PartitionFiles;
use crate::producers::ProducerStates;
use crate::segment::{Segment, SegmentId};

/// The log of one partition.
///
/// Invariants: segments are contiguous in indexes and offsets, and only the last one takes appends.
/// The next entry gets the index after `last`, and the next record gets `next_offset`.
#[derive(Debug)]
pub struct PartitionLog<D: Disk> {
    pub(super) files: PartitionFiles<D>,
    pub(super) config: LogConfig,
    pub(super) log_start: Offset,
    /// The local log start offset. Above `log_start` if older records are only in the remote tier.
    pub(super) local_start: Offset,
    pub(super) tier: Option<Tier>,
    pub(super) mirroring: Option<Mirroring>,
    pub(super) next_offset: Offset,
    pub(super) before_first: EntryId,
    pub(super) last: EntryId,
    pub(super) segments: Vec<Segment>,
    /// The unwritten end of the active segment. It must be flushed before the end of the file is
    /// accessed or the file is handed out.
    pub(super) write_behind: WriteBehind<D::File>,
    pub(super) anchor: Anchor,
    /// The newest segment whose name is durable, as are all bytes of the segments before it.
    pub(super) named_segment: Option<Offset>,
    /// Entry records from before any segment exists. The first segment takes them over.
    pub(super) segmentless_entries: EntryFile<EntryRecord>,
    pub(super) internal: BTreeMap<LogIndex, Bytes>,
    pub(super) epochs: LeaderEpochs,
    pub(super) producers: ProducerStates,
    pub(super) producer_base: ProducerBase,
    pub(super) obsolete: Vec<ObsoleteFile>,
    /// How far the log was compacted, and when.
    pub(super) passes: Vec<Pass>,
    pub(super) removals: Removals,
    /// The highest folder of compacted segments that this process has made or deleted from.
    pub(super) last_folder: u32,
    /// Snapshots that were written since the last checkpoint.
    pub(super) unsynced_snapshots: Vec<Offset>,
    pub(super) dir_sync: DirSync,
    /// See [`Self::defer_files`].
    pub(super) defers_files: bool,
    /// See [`Self::allow_preallocation`].
    pub(super) preallocates: bool,
    /// Directory syncs taken by an uncommitted checkpoint. A caller that needs them sooner repeats
    /// them.
    pub(super) checkpoint_dir_sync: DirSync,
    /// Directory syncs taken by journal blocks. A checkpoint repeats them, because it cannot know
    /// whether those blocks were written.
    pub(super) block_dir_sync: DirSync,
    /// The log changed since the last checkpoint.
    pub(super) changed: bool,
    /// The journal is being replayed.
    pub(super) recovering: bool,
    /// Segments that the replay has truncated away, whose files still exist.
    pub(super) truncated_segments: Vec<SegmentId>,
    /// `producers` reflects the log end. Otherwise [`Self::finish_recovery`] rebuilds it.
    pub(super) producers_current: bool,
}

/// The durability of the log's directory entries, ordered from least to most durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DirSync {
    /// The directory does not exist yet.
    NoDirectory,
    /// The directory was created, and its parent is not synced.
    NewDirectory,
    /// Files were created or removed, and the directory is not synced.
    NewFiles,
    Synced,
}

/// A summary of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Its first offset.
    pub base: Offset,
    /// Offset after its last record.
    pub next_offset: Offset,
    /// Bytes of batches.
    pub bytes: u64,
    /// Its highest timestamp; -1 if it has none.
    pub max_timestamp: Timestamp,
}

impl<D: Disk> PartitionLog<D> {
    /// The first offset that may be read.
    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Offset after the last record.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.next_offset
    }

    /// The last entry.
    #[must_use]
    pub fn last_entry(&self) -> EntryId {
        self.last
    }

    /// The entry before the first one whose bytes are left.
    #[must_use]
    pub fn before_first_entry(&self) -> EntryId {
        self.before_first
    }

    /// Index of the first entry whose bytes are left.
    #[must_use]
    pub fn first_index(&self) -> LogIndex {
        self.before_first.index.next()
    }

    /// The first offset of the remaining entries. All earlier offsets are committed.
    #[must_use]
    pub fn offset_before_entries(&self) -> Offset {
        let mut segments = self.segments.iter();
        let with_entries = segments.find(|segment| segment.compacted.is_none());
        let first = with_entries.map_or(Offset::ZERO, |segment| segment.base);
        first.max(self.log_start)
    }

    /// Bytes of all batches.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Bytes of the batch that holds an offset, and of all later ones.
    ///
    /// # Errors
    /// The disk failed.
    pub fn bytes_from(&mut self, offset: Offset) -> Result<u64, super::ReadError> {
        let at = self
            .segments
            .partition_point(|segment| segment.next_offset <= offset);
        let bytes: u64 = self.segments[at..]
            .iter()
            .map(|segment| segment.bytes)
            .sum();
        if self
            .segments
            .get(at)
            .is_none_or(|segment| segment.base >= offset)
        {
            return Ok(bytes);
        }
        self.write_out()?;
        Ok(bytes - self.segments[at].find(&self.files, offset)?.position)
    }

    /// The segments in order.
    pub fn segments(&self) -> impl Iterator<Item = SegmentInfo> {
        self.segments.iter().map(|segment| SegmentInfo {
            base: segment.base,
            next_offset: segment.next_offset,
            bytes: segment.bytes,
            max_timestamp: segment.latest.timestamp,
        })
    }

    /// The settings.
    #[must_use]
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings; they hold from the next append on.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// See [`Disk::is_short_of_files`].
    #[must_use]
    pub fn is_short_of_files(&self) -> bool {
        self.files.disk().is_short_of_files()
    }

    /// Producers and transactions.
    #[must_use]
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Mutable producer states, to record assigned offsets and the high watermark.
    pub fn producers_mut(&mut self) -> &mut ProducerStates {
        &mut self.producers
    }

    /// The leader epochs.
    #[must_use]
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Starts a leader epoch at the log end, before the leader has appended anything.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.changed |= self.epochs.assign(epoch, self.next_offset);
    }

    /// Where `epoch` ends; `None` if it is above all that are known.
    #[must_use]
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_of(epoch, self.next_offset)
    }

    /// Whether the log changed since the last checkpoint.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.changed
    }

    /// The segment that holds the first record at `offset` or after it.
    pub(super) fn segment_of(&self, offset: Offset) -> Option<usize> {
        let at = self
            .segments
            .partition_point(|segment| segment.next_offset <= offset);
        (at < self.segments.len()).then_some(at)
    }

    /// Where the records of the newest entries are kept.
    pub(super) fn newest_entries(&self) -> &EntryFile<EntryRecord> {
        match self.segments.last() {
            Some(active) => &active.entries,
            None => &self.segmentless_entries,
        }
    }

    pub(super) fn newest_entries_mut(&mut self) -> &mut EntryFile<EntryRecord> {
        match self.segments.last_mut() {
            Some(active) => &mut active.entries,
            None => &mut self.segmentless_entries,
        }
    }

    pub(super) fn mark_dir_dirty(&mut self) {
        if self.dir_sync == DirSync::Synced {
            self.dir_sync = DirSync::NewFiles;
        }
    }
}
