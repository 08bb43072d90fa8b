//! The state of a segment as stored in the manifest.

use thalweg_model::{LogIndex, Offset, Timestamp};

use super::{FileKind, MaxTimestamp, Segment, SegmentId, Snapshot, VerifiedRanges};
use crate::index::{AbortedTxn, EntryFile, EntryRecord, OffsetEntry, TimeEntry};

/// Distinguishes a compacted segment from other compactions of the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// Number of the folder that it is in, never 0.
    pub folder: u32,
    /// A checksum of the whole log file. Two replicas may have removed different records and still
    /// agree in all counts.
    pub digest: u64,
}

/// The metadata needed to use a segment without reading it. The data that it describes is durable
/// once its checkpoint is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentState {
    /// Offset that names the files.
    pub base: Offset,
    /// Bytes of the log file.
    pub bytes: u64,
    /// Offset after the last record.
    pub next_offset: Offset,
    /// Index of the first entry.
    pub first_index: LogIndex,
    /// Records in the `.raft` index: entries, or byte ranges for a compacted segment.
    pub entries: u32,
    /// Entries in the offset index.
    pub offsets: u32,
    /// Entries in the time index.
    pub times: u32,
    /// Entries in the index of aborted transactions.
    pub aborted: u32,
    /// Highest timestamp.
    pub max_timestamp: Timestamp,
    /// Last offset of the batch that has it.
    pub max_timestamp_at: Offset,
    /// Timestamp of the first batch; -1 if it has none.
    pub first_timestamp: Timestamp,
    /// Timestamp of the last entry in the time index.
    pub indexed_timestamp: Timestamp,
    /// Wall clock when the segment was begun.
    pub created: Timestamp,
    /// Whether there is a producer snapshot at the base offset.
    pub has_snapshot: bool,
    /// Set if the segment is compacted.
    pub compacted: Option<Compacted>,
}

impl SegmentState {
    /// The ID of its files.
    #[must_use]
    pub fn id(&self) -> SegmentId {
        SegmentId {
            base: self.base,
            folder: self.compacted.map_or(0, |compacted| compacted.folder),
        }
    }

    /// The size of one of its files; `None` for a snapshot, whose size is not recorded.
    pub(crate) fn file_bytes(&self, kind: FileKind) -> Option<u64> {
        match kind {
            FileKind::Log => Some(self.bytes),
            FileKind::Entries => Some(EntryFile::<EntryRecord>::bytes_of(self.entries)),
            FileKind::Offsets => Some(EntryFile::<OffsetEntry>::bytes_of(self.offsets)),
            FileKind::Times => Some(EntryFile::<TimeEntry>::bytes_of(self.times)),
            FileKind::Aborted => Some(EntryFile::<AbortedTxn>::bytes_of(self.aborted)),
            FileKind::Snapshot => (!self.has_snapshot).then_some(0),
        }
    }
}

impl Segment {
    /// Whether all index entries have been written.
    pub(crate) fn is_saved(&self) -> bool {
        self.entries.unsaved().is_empty()
            && self.offsets.unsaved().is_empty()
            && self.times.unsaved().is_empty()
            && self.aborted.unsaved().is_empty()
    }

    /// The segment as it will be on stable storage after the next sync.
    pub(crate) fn state(&self) -> SegmentState {
        SegmentState {
            base: self.base,
            bytes: self.bytes,
            next_offset: self.next_offset,
            first_index: self.first_index,
            entries: self.entries.saved_count(),
            offsets: self.offsets.saved_count(),
            times: self.times.saved_count(),
            aborted: self.aborted.saved_count(),
            max_timestamp: self.latest.timestamp,
            max_timestamp_at: self.latest.offset,
            first_timestamp: self.first_timestamp.unwrap_or(Timestamp::NONE),
            indexed_timestamp: self.saved_time,
            created: self.created,
            has_snapshot: self.snapshot == Snapshot::File,
            compacted: self.compacted,
        }
    }

    /// The segment that `state` describes.
    pub(crate) fn restore(state: &SegmentState) -> Self {
        Self {
            base: state.base,
            bytes: state.bytes,
            next_offset: state.next_offset,
            first_index: state.first_index,
            offsets: EntryFile::saved(state.offsets),
            times: EntryFile::saved(state.times),
            entries: EntryFile::saved(state.entries),
            checkpointed_entries: state.entries,
            aborted: EntryFile::saved(state.aborted),
            latest: MaxTimestamp {
                timestamp: state.max_timestamp,
                offset: state.max_timestamp_at,
            },
            latest_unknown: false,
            first_timestamp: Some(state.first_timestamp).filter(|&t| t > Timestamp::NONE),
            created: state.created,
            snapshot: match state.compacted {
                // Compacted segments have no snapshot. Producer states come from later offsets.
                Some(_) => Snapshot::Unknown,
                None if state.has_snapshot => Snapshot::File,
                None => Snapshot::Empty,
            },
            saved_time: state.indexed_timestamp,
            since_index: 0,
            unsynced: false,
            has_new_files: false,
            needs_trim: true,
            file_end: None,
            reserved_bytes: 0,
            opened_bytes: state.bytes,
            verified: VerifiedRanges::default(),
            aborted_verified: VerifiedRanges::default(),
            compacted: state.compacted,
            may_have_gaps: false,
        }
    }
}
