//! One pass over a log, step by step, on a thread that may wait for the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::batch::{Kept, RecordHead, RecordKey, StoredBatch};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Offset, ProducerId, Timestamp};

use super::aborted::{Aborted, AbortedIndex};
use super::keys::{Full, Keys};
use super::output::Output;
use super::source::Source;
use super::windows::Windows;
use crate::config::{CompactionConfig, LogConfig};
use crate::disk::Disk;
use crate::epochs::LeaderEpochs;
use crate::index::AbortedTxn;
use crate::limits::COMPACTION_READ_BYTES;
use crate::partition::Mirroring;
use crate::producers::Marker;
use crate::segment::{Segment, SegmentId, SegmentState, folder_number};

/// Why a pass ended early. The log is whole, and a later pass begins anew.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// A segment is gone, to retention or with its topic.
    #[error("a segment was removed meanwhile")]
    Gone,
    /// The disk is full or failed, or a segment is damaged; nothing is compacted there before that is mended.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for CompactionError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound {
            Self::Gone
        } else {
            Self::Io(error)
        }
    }
}

/// What a pass did so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionCounts {
    /// Bytes of the segments that were written anew.
    pub bytes_before: u64,
    /// Bytes of those that took their places.
    pub bytes_after: u64,
    /// Bytes read to learn the keys.
    pub bytes_looked_at: u64,
    /// Keys that were found there.
    pub keys: u64,
}

/// A pass of compaction.
#[derive(Debug)]
pub struct Compaction<D: Disk> {
    pub(super) disk: D,
    pub(super) dir: PathBuf,
    /// Where the new segments go.
    pub(super) folder: u32,
    /// Those files in folders that the log knows.
    pub(super) known: BTreeSet<SegmentId>,
    pub(super) config: LogConfig,
    pub(super) settings: CompactionConfig,
    pub(super) epochs: LeaderEpochs,
    pub(super) mirroring: Option<Mirroring>,
    /// Wall clock when the pass began.
    pub(super) now: Timestamp,
    /// Segments that are still to be written anew.
    pub(super) sources: VecDeque<SegmentState>,
    /// The first offset that no pass looked at.
    pub(super) dirty_from: Offset,
    /// Tombstones below were there long enough for everybody to see them.
    pub(super) tombstones_to: Offset,
    /// Aborted transactions from the first segment on that has offsets that no pass looked at.
    pub(super) aborted_indexes: Vec<AbortedIndex>,
    pub(super) key_bytes_max: usize,
    /// What was learned of the part that no pass looked at.
    pub(super) learned: Option<Learned>,
    /// Producers with records of a transaction whose marker is still to come.
    pub(super) in_transaction: BTreeSet<ProducerId>,
    pub(super) counts: CompactionCounts,
    /// What segments are read into.
    pub(super) windows: Windows,
}

/// The last offsets of keys, and how far that was found out.
#[derive(Debug)]
pub(super) struct Learned {
    keys: Keys,
    aborted: Aborted,
    /// The keys of all records before it are known.
    pub(super) up_to: Offset,
    /// Where segments begin and end of which nothing stays: they need not be read again.
    superseded: BTreeMap<Offset, Offset>,
}

/// A segment that is ready to take the place of others.
#[derive(Debug)]
pub struct Rewritten {
    pub(super) replaces: Vec<SegmentState>,
    pub(super) segment: Segment,
}

impl Rewritten {
    /// Bytes of the segments that it replaces.
    #[must_use]
    pub fn bytes_replaced(&self) -> u64 {
        self.replaces.iter().map(|segment| segment.bytes).sum()
    }
}

impl<D: Disk> Compaction<D> {
    /// Takes the next step: writes one segment, to be exchanged before the next step; none if all is written anew. That takes as
    /// long as the disk needs. `pace` hears of bytes that were read or written, and may wait.
    ///
    /// # Errors
    /// The pass is over.
    pub fn step(
        &mut self,
        pace: &mut dyn FnMut(u64),
    ) -> Result<Option<Rewritten>, CompactionError> {
        let learned = match self.learned.take() {
            Some(learned) => learned,
            None => {
                self.clear_up()?;
                self.learn(pace)?
            }
        };
        let done = self.rewrite(&learned, pace);
        self.learned = Some(learned);
        Ok(done?)
    }

    /// What was done so far.
    #[must_use]
    pub fn counts(&self) -> CompactionCounts {
        self.counts
    }

    /// Removes what earlier passes left: files of one that did not come to its end, and folders in which nothing is left.
    fn clear_up(&self) -> io::Result<()> {
        for name in self.disk.list(&self.dir)? {
            let Some(folder) = folder_number(&name) else {
                continue;
            };
            let path = self.dir.join(&name);
            let is_known = self.known.iter().any(|id| id.folder == folder);
            if folder != self.folder && !is_known {
                unless_gone(self.disk.remove_dir_all(&path))?;
                continue;
            }
            for name in self.disk.list(&path)? {
                let base = name
                    .file_stem()
                    .and_then(|stem| stem.to_str()?.parse().ok());
                let base = base.and_then(Offset::from_wire);
                if !base.is_some_and(|base| self.known.contains(&SegmentId { base, folder })) {
                    unless_gone(self.disk.remove_file(&path.join(name)))?;
                }
            }
        }
        Ok(())
    }

    /// Finds the last offset of every key in the part that no pass looked at.
    fn learn(&mut self, pace: &mut dyn FnMut(u64)) -> io::Result<Learned> {
        let end = self
            .sources
            .back()
            .map_or(self.dirty_from, |last| last.next_offset);
        // The last batch that the pass before looked at stayed, even if it was an aborted one.
        let from = Offset::new((self.dirty_from.value() - 1).max(0));
        let place = (&self.disk, self.dir.as_path());
        let aborted = Aborted::read(&self.aborted_indexes, place, (from, end))?;
        let mut learned = Learned {
            keys: Keys::new(self.key_bytes_max),
            aborted,
            up_to: end,
            superseded: BTreeMap::new(),
        };
        let mut known = BTreeMap::new();
        let dirty = |segment: &&SegmentState| segment.next_offset > self.dirty_from;
        'all: for segment in self.sources.iter().filter(dirty) {
            let mut source = Source::open(
                place,
                (segment, self.mirroring),
                (&self.epochs, &self.windows),
            )?;
            let mut all_known = segment.base >= self.dirty_from;
            while let Some((batch, _)) = source.next(pace)? {
                self.counts.bytes_looked_at += length(&batch);
                let header = batch.header();
                all_known &= !header.attributes.is_control();
                if header.next_offset() <= self.dirty_from
                    || header.attributes.is_control()
                    || learned.aborted.has(header)
                {
                    continue;
                }
                match learned.keys.note_all(&batch, self.dirty_from) {
                    Ok(noted) => all_known &= noted,
                    Err(at) => {
                        learned.up_to = at;
                        break 'all;
                    }
                }
            }
            if all_known {
                known.insert(segment.base, segment.next_offset);
            }
        }
        for last in learned.keys.last_offsets() {
            if let Some((&base, &next)) = known.range(..=last).next_back()
                && last < next
            {
                known.remove(&base);
            }
        }
        learned.superseded = known;
        self.counts.keys = u64::try_from(learned.keys.len()).expect("a count fits 64 bits");
        Ok(learned)
    }

    /// Writes as many of the oldest segments anew as go into one.
    fn rewrite(
        &mut self,
        learned: &Learned,
        pace: &mut dyn FnMut(u64),
    ) -> io::Result<Option<Rewritten>> {
        let Some(first) = self.sources.front().copied() else {
            return Ok(None);
        };
        if first.base >= learned.up_to {
            return Ok(None); // The next pass goes on from there.
        }
        let (disk, dir, config) = (self.disk.clone(), self.dir.clone(), self.config.clone());
        let place = (&disk, dir.as_path());
        let mut output = Output::begin(place, (self.folder, &config), &first)?;
        let mut count = 0;
        while let Some(&segment) = self.sources.get(count) {
            let is_enough = count > 0 && !output.has_room_for(&segment);
            if is_enough || segment.base >= learned.up_to {
                break;
            }
            count += 1;
            // Without the last batch of a pass no reader's position would come to the end.
            let next = self.sources.get(count);

            let is_last = next.is_none_or(|next| {
                // No segment is left empty either, where the next one is too far away in offsets to share one.
                next.base >= learned.up_to || !output.reaches(next)
            });
            if is_last || !learned.superseded.contains_key(&segment.base) {
                self.rewrite_one((&segment, is_last), learned, &mut output, pace)?;
            }
        }
        let next = self.sources[count - 1].next_offset;
        let bytes_after = output.len();
        let segment = output.finish(next)?;
        let replaces: Vec<_> = self.sources.drain(..count).collect();
        let rewritten = Rewritten { replaces, segment };
        self.counts.bytes_before += rewritten.bytes_replaced();
        self.counts.bytes_after += bytes_after;
        Ok(Some(rewritten))
    }

    fn rewrite_one(
        &mut self,
        (segment, is_last): (&SegmentState, bool),
        learned: &Learned,
        output: &mut Output<'_, D>,
        pace: &mut dyn FnMut(u64),
    ) -> io::Result<()> {
        let (epochs, windows) = (self.epochs.clone(), self.windows.clone());
        let dir = self.dir.clone();
        let disk = self.disk.clone();
        let aborted = read_aborted((&disk, &dir), segment)?;
        let mut source = Source::open(
            (&disk, &dir),
            (segment, self.mirroring),
            (&epochs, &windows),
        )?;
        while let Some((batch, ends_segment)) = source.next(pace)? {
            let kept = match self.filter(&batch, learned) {
                Kept::Nothing if is_last && ends_segment => Kept::All,
                kept @ (Kept::All | Kept::Nothing | Kept::Some(_)) => kept,
            };
            let kept = match kept {
                Kept::Nothing => continue,
                Kept::All => without_window(batch),
                Kept::Some(part) => part,
            };
            let header = kept.header();
            let producer = header.producer().map(|producer| producer.id);
            if let Some(producer) = producer.filter(|_| header.attributes.is_transactional()) {
                if !header.attributes.is_control() {
                    self.in_transaction.insert(producer);
                } else if self.in_transaction.remove(&producer)
                    && let Some(aborted) = find_aborted(&aborted, header.last_offset())
                {
                    output.push_aborted(aborted);
                }
            }
            output.push(&kept)?;
            pace(length(&kept));
        }
        Ok(())
    }

    /// What stays of a batch.
    fn filter(&self, batch: &StoredBatch, learned: &Learned) -> Kept {
        let header = batch.header();
        if header.first_offset() >= learned.up_to {
            return Kept::All;
        }
        if header.attributes.is_control() {
            return self.filter_marker(batch, learned);
        }
        if learned.aborted.has(header) {
            return if header.next_offset() <= learned.up_to {
                Kept::Nothing
            } else {
                Kept::All
            };
        }
        let kept = batch.retain(|head| self.stays(head, learned));
        // What cannot be read may hold the last record of any key.
        kept.unwrap_or(Kept::All)
    }

    fn stays(&self, head: &RecordHead<'_>, learned: &Learned) -> bool {
        if head.offset >= learned.up_to {
            return true;
        }
        match head.key {
            // A topic that is compacted takes none: they are from before it was.
            RecordKey::Absent => false,
            RecordKey::TooLong => true,
            RecordKey::Known(key) => {
                let says_something = head.has_value || head.offset >= self.tombstones_to;
                says_something && !learned.keys.has_later(key, head.offset)
            }
        }
    }

    /// A marker stays as long as anything of its transaction does, and then for as long as a tombstone: somebody who read
    /// the records before still has to learn how it ended.
    fn filter_marker(&self, batch: &StoredBatch, learned: &Learned) -> Kept {
        let Some(producer) = batch.header().producer() else {
            return Kept::All;
        };
        let is_marker = matches!(Marker::of(batch), Ok(Some(_)));
        if !is_marker
            || self.in_transaction.contains(&producer.id)
            || batch.header().next_offset() > learned.up_to
        {
            return Kept::All;
        }
        match batch.delete_horizon() {
            Some(horizon) if horizon <= self.now => Kept::Nothing,
            Some(_) => Kept::All,
            None => {
                let life = i64::try_from(self.settings.delete_retention_ms).unwrap_or(i64::MAX);
                let horizon = Timestamp(self.now.0.saturating_add(life));
                let marked = batch.with_delete_horizon(horizon);
                marked.map_or(Kept::All, Kept::Some)
            }
        }
    }
}

impl Keys {
    /// Notes the keys of a batch from `from` on, and says whether those were all; where it ended if there was no room.
    fn note_all(&mut self, batch: &StoredBatch, from: Offset) -> Result<bool, Offset> {
        let mut full = None;
        let mut all = true;
        let walked = batch.heads(|head| {
            let counts = head.has_value || !defect::is_on(Defect::TombstonesNotHeeded);
            all &= counts && !matches!(head.key, RecordKey::TooLong);
            if let RecordKey::Known(key) = head.key
                && counts
                && head.offset >= from
                && full.is_none()
                && self.note(key, head.offset) == Err(Full)
            {
                full = Some(head.offset);
            }
        });
        // What cannot be read stays as it is.
        match full {
            Some(at) => Err(at),
            None => Ok(all && walked.is_ok()),
        }
    }
}

/// A small batch gets bytes of its own: until they are written, each would hold all that was read with it.
fn without_window(batch: StoredBatch) -> StoredBatch {
    if batch.bytes().len() >= COMPACTION_READ_BYTES / 4 {
        return batch;
    }
    let (_, mut copies) = StoredBatch::concat(std::slice::from_ref(&batch));
    copies.pop().unwrap_or(batch)
}

fn length(batch: &StoredBatch) -> u64 {
    u64::try_from(batch.bytes().len()).expect("a length fits 64 bits")
}

/// Another thread may remove the same.
fn unless_gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The aborted transactions whose markers a segment holds.
fn read_aborted<D: Disk>(
    (disk, dir): (&D, &Path),
    segment: &SegmentState,
) -> io::Result<Vec<AbortedTxn>> {
    AbortedIndex::of(&Segment::restore(segment)).read(disk, dir)
}

fn find_aborted(aborted: &[AbortedTxn], marker: Offset) -> Option<AbortedTxn> {
    let at = aborted.partition_point(|txn| txn.last < marker);
    aborted.get(at).copied().filter(|txn| txn.last == marker)
}
