//! A log segment: a file of record batches and its indexes.

mod append;
mod file_name;
mod files;
mod find;
mod id;
mod index_appends;
mod range_checksums;
mod scan;
mod state;
mod verified;

use thalweg_model::{LogIndex, Offset, Timestamp};

pub use file_name::FileKind;
pub(crate) use files::TruncationPoint;
pub(crate) use find::BatchBoundary;
pub use id::SegmentId;
pub(crate) use index_appends::IndexAppends;

pub(crate) use id::{folder_number, folder_path};
pub(crate) use range_checksums::RangeChecksums;
pub(crate) use scan::{HeaderScan, Order, ScannedBatch};
pub use state::{Compacted, SegmentState};
pub(crate) use verified::VerifiedRanges;

use crate::index::{AbortedTxn, EntryFile, EntryRecord, OffsetEntry, TimeEntry};

/// The highest timestamp in a range of batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MaxTimestamp {
    /// The timestamp; -1 if no batch has one.
    pub(crate) timestamp: Timestamp,
    /// Last offset of the first batch that has it.
    pub(crate) offset: Offset,
}

/// The producer snapshot at a segment's base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Snapshot {
    /// There were no producers.
    Empty,
    /// They are in a snapshot named for the base offset.
    File,
    /// Not known, for example because the segment was recovered after a crash.
    Unknown,
}

/// One segment. Its sizes and counts define what belongs to the log. The files may be longer after
/// a failed write or a crash.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    /// Offset that names the files: that of the first record when the segment was begun.
    pub(crate) base: Offset,
    /// Bytes of the log file that belong to the log.
    pub(crate) bytes: u64,
    /// Offset after the last record.
    pub(crate) next_offset: Offset,
    /// Index of the first record of `entries`.
    pub(crate) first_index: LogIndex,
    pub(crate) offsets: EntryFile<OffsetEntry>,
    pub(crate) times: EntryFile<TimeEntry>,
    pub(crate) entries: EntryFile<EntryRecord>,
    /// How many records of `entries` the manifest counts as being in their file.
    pub(crate) checkpointed_entries: u32,
    pub(crate) aborted: EntryFile<AbortedTxn>,
    /// Highest timestamp of the segment.
    pub(crate) latest: MaxTimestamp,
    /// A truncation invalidated `latest`. It is recomputed later, because the file may still hold
    /// other bytes than those kept.
    pub(crate) latest_unknown: bool,
    /// Timestamp of the first batch: `segment.ms` counts from it.
    pub(crate) first_timestamp: Option<Timestamp>,
    /// Wall-clock creation time, used if batches have no timestamps.
    pub(crate) created: Timestamp,
    /// The producer snapshot at the base offset.
    pub(crate) snapshot: Snapshot,
    /// Timestamp of the last entry in the time index's file.
    pub(crate) saved_time: Timestamp,
    /// Bytes since the last index entry.
    since_index: u64,
    /// The log file was written since it was last handed out for a sync.
    pub(crate) unsynced: bool,
    /// Files were made since the directory was last handed out for a sync.
    pub(crate) has_new_files: bool,
    /// The files may be longer than the log: set after a crash.
    pub(crate) needs_trim: bool,
    /// The position and offset after the last fully written batch, if later ones are still
    /// buffered.
    pub(crate) file_end: Option<(u64, Offset)>,
    /// The position up to which this process has preallocated the log file.
    pub(crate) reserved_bytes: u64,
    /// Size of the log file when the log was opened. These bytes must be validated before they are
    /// served.
    pub(crate) opened_bytes: u64,
    /// The byte ranges validated since then.
    pub(crate) verified: VerifiedRanges,
    /// The numbers of the entries in `aborted` that were compared with their batches.
    pub(crate) aborted_verified: VerifiedRanges,
    /// Set for a compacted segment, and distinguishes it from other compactions of the same
    /// segments. Its offsets then have gaps, and `entries` holds checksummed byte ranges.
    pub(crate) compacted: Option<Compacted>,
    /// It has mirrored batches, whose offsets only the entry checksums protect.
    pub(crate) may_have_gaps: bool,
}

impl Segment {
    /// A segment without batches.
    pub(crate) fn begin(base: Offset, first_index: LogIndex, created: Timestamp) -> Self {
        Self {
            base,
            bytes: 0,
            next_offset: base,
            first_index,
            offsets: EntryFile::default(),
            times: EntryFile::default(),
            entries: EntryFile::default(),
            checkpointed_entries: 0,
            aborted: EntryFile::default(),
            latest: MaxTimestamp {
                timestamp: Timestamp::NONE,
                offset: base,
            },
            latest_unknown: false,
            first_timestamp: None,
            created,
            snapshot: Snapshot::Unknown,
            saved_time: Timestamp::NONE,
            since_index: 0,
            unsynced: false,
            has_new_files: true,
            needs_trim: false,
            file_end: None,
            reserved_bytes: 0,
            opened_bytes: 0,
            verified: VerifiedRanges::default(),
            aborted_verified: VerifiedRanges::default(),
            compacted: None,
            may_have_gaps: false,
        }
    }

    pub(crate) fn id(&self) -> SegmentId {
        SegmentId {
            base: self.base,
            folder: self.compacted.map_or(0, |compacted| compacted.folder),
        }
    }

    /// Whether its offsets may have gaps.
    pub(crate) fn order(&self) -> Order {
        if self.compacted.is_some() || self.may_have_gaps {
            Order::WithGaps
        } else {
            Order::Gapless
        }
    }

    /// `offset` as the indexes write it.
    ///
    /// # Panics
    /// If the offset is not of this segment: a roll keeps offsets within 31 bits of the base.
    pub(crate) fn relative(&self, offset: Offset) -> u32 {
        u32::try_from(offset - self.base).expect("a segment spans at most 2^31 offsets")
    }

    /// The offset that an index entry means.
    pub(crate) fn absolute(&self, relative: u32) -> Offset {
        self.base + relative
    }
}
