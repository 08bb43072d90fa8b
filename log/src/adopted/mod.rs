//! A log whose batches another broker wrote. Its segments stay as they are, byte for byte, and get what this log needs
//! beside them: they are then like segments that were compacted, without entries and with gaps between offsets.
//!
//! The caller puts the files in their places and, when all logs are taken, makes them durable at once.

mod batches;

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
use crate::segment::{Compacted, FileKind, Segment, SegmentId, SegmentState, Sums, folder_path};

use batches::{Batches, There};

/// The folder of the adopted segments in a partition's directory.
const FOLDER: u32 = 1;

/// The entry that all adopted records are before or in.
const ENTRY: LogIndex = LogIndex(1);

/// Offsets without records that the first segment may begin with: it has to name those of its records as well.
const EMPTY_OFFSETS_MAX: i64 = SEGMENT_OFFSETS_MAX / 2;

/// Why a log cannot be adopted.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// The disk refused.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// It has messages of a format before 2.
    #[error("it holds messages of the old format {0}")]
    OldFormat(u8),
    /// Something in it that was written for good is damaged.
    #[error("it is damaged at byte {position}: {what}")]
    Damaged {
        /// Where in the file.
        position: u64,
        /// What is wrong.
        what: String,
    },
}

/// The format of the first message in a file, if it is one before 2.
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
    /// The offset that names its files.
    pub base: Offset,
    /// When it was last written to.
    pub written: Timestamp,
    /// That broker's index of the aborted transactions in it, if there is one.
    pub aborted: Option<PathBuf>,
}

/// A log that is being taken, segment by segment.
#[derive(Debug)]
pub struct Adoption<D: Disk> {
    disk: D,
    dir: PathBuf,
    config: LogConfig,
    /// The leader epochs that the other broker noted, as long as the batches agree with them.
    noted: Option<LeaderEpochs>,
    /// Those of the batches.
    epochs: LeaderEpochs,
    producers: ProducerStates,
    /// Batches before are in the producers' states already.
    producers_at: Offset,
    segments: Vec<SegmentState>,
    /// Where the log begins, if what was there first is empty now: the next segment takes its place.
    begins: Option<Offset>,
    next_offset: Offset,
}

impl<D: Disk> Adoption<D> {
    /// Begins the log of a partition of `topic` in `dir`, which is made. `producers` are those as of an offset, where the other
    /// broker kept them.
    ///
    /// # Errors
    /// The disk refused.
    ///
    /// # Panics
    /// Never: the folder has a number.
    pub fn begin(
        disk: D,
        (dir, topic): (PathBuf, Uuid),
        noted: Option<LeaderEpochs>,
        producers: Option<(Offset, ProducerStates)>,
    ) -> io::Result<Self> {
        let folder = folder_path(&dir, FOLDER).expect("its number is above 0");
        disk.create_dir_all(&folder)?;
        write_metadata(&disk, &dir, topic)?;
        let (producers_at, producers) = producers.unwrap_or_default();
        Ok(Self {
            disk,
            dir,
            config: LogConfig::default(),
            noted,
            epochs: LeaderEpochs::default(),
            producers,
            producers_at,
            segments: Vec::new(),
            begins: None,
            next_offset: Offset::ZERO,
        })
    }

    /// Where the file with the batches of the next segment has to be.
    #[must_use]
    pub fn log_path(&self, base: Offset) -> PathBuf {
        id(self.name_of(base)).path(&self.dir, FileKind::Log)
    }

    /// The offset that names a segment here.
    fn name_of(&self, base: Offset) -> Offset {
        let is_near = |from: &Offset| base - *from <= EMPTY_OFFSETS_MAX;
        self.begins.filter(is_near).unwrap_or(base)
    }

    /// Offset after the last record so far.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Takes the next segment, whose batches are in their place. Bytes that were not whole at a crash are cut off if they
    /// begin at `unsure_from` or after it: how many there were, and what was wrong. No segment may follow then.
    ///
    /// # Errors
    /// It cannot be taken.
    pub fn take(
        &mut self,
        segment: &ForeignSegment,
        unsure_from: Option<Offset>,
        pace: &mut dyn FnMut(u64),
    ) -> Result<Option<(u64, String)>, AdoptError> {
        let base = self.name_of(segment.base);
        let path = self.log_path(segment.base);
        let mut batches = Batches::new(self.disk.open(&path, OpenMode::Read)?)?;
        let bytes = batches.file_bytes();
        if bytes > SEGMENT_BYTES_MAX.into() {
            return Err(damaged(0, "it has more than 2 GiB"));
        }
        self.follow(segment.base)?;
        let mut new = Segment::begin(base, ENTRY, segment.written);
        let mut sums = Sums::begin(base);
        self.take_aborted(&mut new, segment)?;
        let wrong = loop {
            let position = batches.position();
            let what = match batches.next(pace)? {
                There::End => break None,
                There::Old(format) => return Err(AdoptError::OldFormat(format)),
                There::Torn(what) => what,
                There::Batch(batch) => match self.check(base, batch.header()) {
                    Ok(()) => {
                        self.note(&mut new, &batch)
                            .map_err(|what| damaged(position, &what))?;
                        if sums.push(&batch) {
                            sums.close(&mut new, batch.header().next_offset());
                        }
                        continue;
                    }
                    Err(what) => what,
                },
            };
            if unsure_from.is_none_or(|from| self.next_offset < from) {
                return Err(damaged(position, &what));
            }
            self.disk.open(&path, OpenMode::Write)?.set_len(new.bytes)?;
            break Some((bytes - new.bytes, what));
        };
        if new.bytes == 0 {
            self.disk.remove_file(&path)?;
            if self.segments.is_empty() {
                self.begins = Some(base);
            }
            return Ok(wrong);
        }
        self.begins = None;
        sums.close(&mut new, self.next_offset);
        new.compacted = Some(Compacted {
            folder: FOLDER,
            digest: sums.digest(),
        });
        let (disk, dir) = (&self.disk, &self.dir);
        new.write_indexes(|kind| {
            let file = disk.open(&id(base).path(dir, kind), OpenMode::Create)?;
            file.set_len(0)?;
            Ok(file)
        })?;
        self.segments.push(new.state());
        Ok(wrong)
    }

    /// The log goes on at `base`, whatever is missing before it.
    fn follow(&mut self, base: Offset) -> Result<(), AdoptError> {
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

    /// Whether a batch may be the next one of the segment at `base`.
    fn check(&self, base: Offset, header: &BatchHeader) -> Result<(), String> {
        let (first, last) = (header.first_offset(), header.last_offset());
        if first < self.next_offset || last - base > SEGMENT_OFFSETS_MAX {
            let expected = self.next_offset;
            return Err(format!(
                "found a batch at offset {first}, expected {expected}"
            ));
        }
        Ok(())
    }

    fn note(&mut self, segment: &mut Segment, batch: &StoredBatch) -> Result<(), String> {
        let header = batch.header();
        let first = header.first_offset();
        segment.note_batch(header, &self.config);
        self.next_offset = header.next_offset();
        if let Some(epoch) = header.epoch() {
            self.epochs.assign(epoch, first);
            let agrees = |noted: &LeaderEpochs| noted.at(first) == Some(epoch);
            self.noted = self.noted.take().filter(agrees);
        }
        if first < self.producers_at {
            return Ok(());
        }
        let marker = Marker::of(batch).map_err(|error| error.to_string())?;
        let ended = self.producers.append(header, marker);
        if let Some(aborted) = ended.and_then(|ended| ended.aborted()) {
            segment.aborted.push(aborted);
        }
        Ok(())
    }

    /// Takes the aborted transactions that ended before the producers' states begin; later ones are found again.
    fn take_aborted(&self, new: &mut Segment, segment: &ForeignSegment) -> Result<(), AdoptError> {
        let Some(path) = &segment.aborted else {
            return Ok(());
        };
        let mut from = segment.base;
        for txn in read_aborted(&self.disk, path)? {
            if txn.last >= self.producers_at {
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

    /// The log as it is to be opened, beginning with `log_start`. Its next leader comes after `epoch` and all that it has.
    ///
    /// # Errors
    /// The disk refused.
    ///
    /// # Panics
    /// If what was taken is not one log.
    pub fn finish(mut self, log_start: Offset, epoch: LeaderEpoch) -> io::Result<LogState> {
        if log_start > self.next_offset {
            // What was deleted was not all there after a crash: nothing of it comes back.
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
        let mut epochs = self.noted.unwrap_or(self.epochs);
        epochs.cut_start(log_start);
        let latest = epochs.latest().unwrap_or_default().max(epoch);
        let entry = EntryId {
            index: ENTRY,
            term: term_of(latest),
        };
        let starts = epochs.starts().iter().copied();
        let producers = if self.producers.is_empty() {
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

fn id(base: Offset) -> SegmentId {
    SegmentId {
        base,
        folder: FOLDER,
    }
}

fn damaged(position: u64, what: &str) -> AdoptError {
    AdoptError::Damaged {
        position,
        what: what.to_owned(),
    }
}

fn read_aborted<D: Disk>(disk: &D, path: &Path) -> io::Result<Vec<AbortedTxn>> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    let one = usize::try_from(AbortedTxn::BYTES).map_err(io::Error::other)?;
    bytes.chunks_exact(one).map(AbortedTxn::decode).collect()
}
