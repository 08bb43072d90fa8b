//! Adopts a log written by another broker. Its segment files stay unchanged, and the indexes that
//! this log needs are written next to them. They then resemble compacted segments: they have no
//! Raft entries and may have offset gaps.
//!
//! The caller moves the files into place and syncs them together after all logs are adopted.

mod batches;
pub mod salvage;

use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::{LeaderEpoch, LogIndex, Offset, Term, Timestamp, Uuid};

use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::epochs::LeaderEpochs;
use crate::index::{AbortedTxn, FixedEntry};
use crate::limits::{SEGMENT_BYTES_MAX, SEGMENT_OFFSETS_MAX};
use crate::partition::{EntryId, LogState, ProducerBase, write_metadata};
use crate::producers::{Marker, ProducerStates};
use crate::segment::{
    Compacted, FileKind, RangeChecksums, Segment, SegmentId, SegmentState, folder_path,
};

use batches::{BatchScanner, ScanItem};

/// The folder of the adopted segments in a partition's directory.
const FOLDER: u32 = 1;

/// The Raft entry that covers all adopted records.
const ENTRY: LogIndex = LogIndex(1);

/// Maximum number of empty offsets at the start of the first segment. The offsets of its records
/// must still fit the segment's offset range.
const EMPTY_OFFSETS_MAX: i64 = SEGMENT_OFFSETS_MAX / 2;

/// Why a log cannot be adopted.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// An I/O error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The log has messages in format v0 or v1.
    #[error("it holds messages of the old format {0}")]
    OldFormat(u8),
    /// Data that was already durable is corrupt.
    #[error("it is damaged at byte {position}: {what}")]
    Damaged {
        /// Byte position in the file.
        position: u64,
        /// Description of the corruption.
        what: String,
    },
}

/// Returns the format of the first message in a file if it is v0 or v1.
///
/// # Errors
/// The file cannot be read.
pub fn old_format<D: Disk>(disk: &D, path: &Path) -> io::Result<Option<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut head = [0; batches::HEAD_BYTES];
    match file.read_exact_at(&mut head, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| batches::old_format(&head)),
    }
}

/// A segment of another broker's log.
#[derive(Clone, Debug)]
pub struct ForeignSegment {
    /// The base offset, as in the file names.
    pub base: Offset,
    /// The last modification time.
    pub written: Timestamp,
    /// That broker's index of the aborted transactions in it, if there is one.
    pub aborted: Option<PathBuf>,
}

/// An adoption in progress, built segment by segment.
#[derive(Debug)]
pub struct Adoption<D: Disk> {
    disk: D,
    dir: PathBuf,
    config: LogConfig,
    /// The other broker's leader epoch checkpoint. Dropped if a batch contradicts it.
    checkpointed_epochs: Option<LeaderEpochs>,
    /// Leader epochs derived from the batches.
    epochs: LeaderEpochs,
    producers: ProducerStates,
    /// The producer states already include the batches below this offset.
    snapshot_offset: Offset,
    /// The producers below this offset are those of a mirror's source, and are forgotten.
    promoted_at: Option<Offset>,
    segments: Vec<SegmentState>,
    /// The log's first offset if its leading segments were empty. The next segment takes it as its
    /// base.
    empty_prefix_start: Option<Offset>,
    next_offset: Offset,
}

impl<D: Disk> Adoption<D> {
    /// Starts adopting a partition of `topic` and creates `dir`. `producers` is the other broker's
    /// producer snapshot and its offset, if there is one.
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// Never: the folder number is not 0.
    pub fn begin(
        disk: D,
        (dir, topic): (PathBuf, Uuid),
        checkpointed_epochs: Option<LeaderEpochs>,
        producers: Option<(Offset, ProducerStates)>,
    ) -> io::Result<Self> {
        let folder = folder_path(&dir, FOLDER).expect("its number is above 0");
        disk.create_dir_all(&folder)?;
        write_metadata(&disk, &dir, topic)?;
        let (snapshot_offset, producers) = producers.unwrap_or_default();
        Ok(Self {
            disk,
            dir,
            config: LogConfig::default(),
            checkpointed_epochs,
            epochs: LeaderEpochs::default(),
            producers,
            snapshot_offset,
            promoted_at: None,
            segments: Vec::new(),
            empty_prefix_start: None,
            next_offset: Offset::ZERO,
        })
    }

    /// The path where the caller must put the next segment's `.log` file.
    #[must_use]
    pub fn log_path(&self, base: Offset) -> PathBuf {
        segment_id(self.file_base(base)).path(&self.dir, FileKind::Log)
    }

    /// The base offset that a segment has after adoption.
    fn file_base(&self, base: Offset) -> Offset {
        let is_near = |from: &Offset| base - *from <= EMPTY_OFFSETS_MAX;
        self.empty_prefix_start.filter(is_near).unwrap_or(base)
    }

    /// Adds the next segment, whose file must be at [`Self::log_path`]. A torn tail that starts at
    /// or after `recovery_point` is truncated, and its size and the reason are returned. No segment
    /// may follow a truncated one.
    ///
    /// # Errors
    /// The segment cannot be adopted.
    pub fn add_segment(
        &mut self,
        segment: &ForeignSegment,
        recovery_point: Option<Offset>,
        throttle: &mut dyn FnMut(u64),
    ) -> Result<Option<(u64, String)>, AdoptError> {
        let base = self.file_base(segment.base);
        let path = self.log_path(segment.base);
        let mut batches = BatchScanner::new(self.disk.open(&path, OpenMode::Read)?)?;
        let bytes = batches.file_bytes();
        if bytes > SEGMENT_BYTES_MAX.into() {
            return Err(damaged(0, "it has more than 2 GiB"));
        }

        self.advance_to(segment.base)?;
        let mut new = Segment::begin(base, ENTRY, segment.written);
        let mut checksums = RangeChecksums::begin(base);
        self.import_aborted(&mut new, segment)?;
        let truncation = loop {
            let position = batches.position();
            let reason = match batches.next(throttle)? {
                ScanItem::End => break None,
                ScanItem::OldFormat(format) => return Err(AdoptError::OldFormat(format)),
                ScanItem::Torn(reason) => reason,
                ScanItem::Batch(batch) => match self.check_offsets(base, batch.header()) {
                    Ok(()) => {
                        self.apply_batch(&mut new, &batch)
                            .map_err(|reason| damaged(position, &reason))?;
                        if checksums.push(&batch) {
                            checksums.close(&mut new, batch.header().next_offset());
                        }
                        continue;
                    }
                    Err(reason) => reason,
                },
            };

            if recovery_point.is_none_or(|from| self.next_offset < from) {
                return Err(damaged(position, &reason));
            }
            self.disk.open(&path, OpenMode::Write)?.set_len(new.bytes)?;
            break Some((bytes - new.bytes, reason));
        };

        if new.bytes == 0 {
            self.disk.remove_file(&path)?;
            if self.segments.is_empty() {
                self.empty_prefix_start = Some(base);
            }
            return Ok(truncation);
        }
        self.empty_prefix_start = None;
        checksums.close(&mut new, self.next_offset);
        new.compacted = Some(Compacted {
            folder: FOLDER,
            digest: checksums.digest(),
        });

        let (disk, dir) = (&self.disk, &self.dir);
        new.write_indexes(|kind| {
            let file = disk.open(&segment_id(base).path(dir, kind), OpenMode::Create)?;
            file.set_len(0)?;
            Ok(file)
        })?;

        self.segments.push(new.state());
        Ok(truncation)
    }

    /// Continues the log at `base`, leaving an offset gap if needed.
    fn advance_to(&mut self, base: Offset) -> Result<(), AdoptError> {
        if base < self.next_offset {
            return Err(damaged(0, "it overlaps the previous segment"));
        }
        if let Some(last) = self.segments.last_mut() {
            if base - last.base > SEGMENT_OFFSETS_MAX {
                return Err(damaged(0, "more than 2^31 offsets are missing before it"));
            }
            last.next_offset = base;
        }
        self.next_offset = base;
        Ok(())
    }

    /// Checks that the batch's offsets can come next in the segment at `base`.
    fn check_offsets(&self, base: Offset, header: &BatchHeader) -> Result<(), String> {
        let (first, last) = (header.first_offset(), header.last_offset());
        if first < self.next_offset || last - base > SEGMENT_OFFSETS_MAX {
            let expected = self.next_offset;
            return Err(format!(
                "found a batch at offset {first}, expected {expected}"
            ));
        }
        Ok(())
    }

    fn apply_batch(&mut self, segment: &mut Segment, batch: &StoredBatch) -> Result<(), String> {
        let header = batch.header();
        let first = header.first_offset();
        segment.apply_batch(header, &self.config);
        self.next_offset = header.next_offset();
        if let Some(epoch) = header.epoch() {
            self.epochs.assign(epoch, first);
            let agrees =
                |checkpointed_epochs: &LeaderEpochs| checkpointed_epochs.at(first) == Some(epoch);
            self.checkpointed_epochs = self.checkpointed_epochs.take().filter(agrees);
        }
        if first < self.snapshot_offset {
            return Ok(());
        }
        if self.promoted_at.take_if(|at| *at <= first).is_some() {
            self.producers.forget_all();
        }
        let marker = Marker::of(batch).map_err(|error| error.to_string())?;
        let ended = self.producers.append(header, marker);
        self.producers
            .limit_rebuild(&crate::disk::Thresholds::DEFAULT);
        if let Some(aborted) = ended.and_then(|ended| ended.aborted()) {
            segment.aborted.push(aborted);
        }
        Ok(())
    }

    /// Imports the aborted transactions that ended before the producer snapshot. Later ones are
    /// rebuilt from the batches.
    fn import_aborted(
        &self,
        new: &mut Segment,
        segment: &ForeignSegment,
    ) -> Result<(), AdoptError> {
        let Some(path) = &segment.aborted else {
            return Ok(());
        };
        let mut from = segment.base;
        for txn in read_aborted(&self.disk, path)? {
            if txn.last >= self.snapshot_offset {
                break;
            }
            if txn.last < from || txn.first > txn.last {
                return Err(damaged(
                    0,
                    "its index of aborted transactions is out of order",
                ));
            }
            from = txn.last;
            new.aborted.push(txn);
        }
        Ok(())
    }

    /// Returns the state with which to open the log, starting at `log_start`. The next leader's
    /// epoch will be above `epoch` and every epoch in the log.
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// If the segments do not form a consistent log.
    pub fn finish(mut self, log_start: Offset, epoch: LeaderEpoch) -> io::Result<LogState> {
        if log_start > self.next_offset {
            // A crash left the log ending below its start offset. The deleted records must not
            // reappear.
            for segment in std::mem::take(&mut self.segments) {
                self.disk.remove_file(&self.log_path(segment.base))?;
            }
            self.next_offset = log_start;
        }
        if let Some(last) = self.segments.last_mut() {
            last.next_offset = self.next_offset;
        }

        let first = self.segments.first().map(|first| first.base);
        let first = first.unwrap_or(self.next_offset);
        let log_start = log_start.max(first);

        let mut epochs = self.checkpointed_epochs.unwrap_or(self.epochs);
        epochs.truncate_from_start(log_start);
        let latest = epochs.latest().unwrap_or_default().max(epoch);
        let entry = EntryId {
            index: ENTRY,
            term: term_of(latest),
        };
        let starts = epochs.starts().iter().copied();
        let producers = if self.producers.is_empty() || self.promoted_at.is_some() {
            Vec::new()
        } else {
            self.producers.to_snapshot()
        };

        let state = LogState {
            log_start,
            next_offset: self.next_offset,
            before: entry,
            last: entry,
            segments: self.segments,
            epochs: starts
                .filter(|start| start.start <= self.next_offset)
                .collect(),
            producers: ProducerBase {
                at: self.next_offset,
                inline: Some(producers.into()),
            },
            ..LogState::default()
        };
        assert!(state.is_portable(), "an adopted log is whole segments");
        Ok(state)
    }
}

/// The term whose leaders have this epoch.
fn term_of(epoch: LeaderEpoch) -> Term {
    let number = u64::from(epoch.value().unsigned_abs());
    Term(number).max(Term::FIRST)
}

fn segment_id(base: Offset) -> SegmentId {
    SegmentId {
        base,
        folder: FOLDER,
    }
}

fn damaged(position: u64, reason: &str) -> AdoptError {
    AdoptError::Damaged {
        position,
        what: reason.to_owned(),
    }
}

fn read_aborted<D: Disk>(disk: &D, path: &Path) -> io::Result<Vec<AbortedTxn>> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    let entry_bytes = usize::try_from(AbortedTxn::BYTES).map_err(io::Error::other)?;
    bytes
        .chunks_exact(entry_bytes)
        .map(AbortedTxn::decode)
        .collect()
}
