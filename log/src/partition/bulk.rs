//! Bulk writes: the end of the log is synced in its segment, and the journal only refers to it (ADR
//! 0056).
//!
//! Recovery looks for such an entry after the previous one and identifies it by checksum. For that,
//! the segment's name and all earlier segments must be durable, so the first bulk write to a segment
//! syncs those too. The log must also be anchored: the journal holds no truncation of it, and no
//! crash has left stale bytes in its files.

use std::io;
use std::path::PathBuf;

use thalweg_model::Offset;
use thalweg_model::defect::{self, Defect};

use super::log::DirSync;
use super::{LogState, PartitionLog, RangeWrite};
use crate::disk::{Disk, DiskFile};
use crate::limits::UNNAMED_SEGMENTS_MAX;
use crate::segment::{FileKind, Segment};

/// Whether the journal may refer to bytes in the log's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    /// The log was opened or truncated since the last checkpoint began.
    Unanchored,
    /// A checkpoint has begun since then.
    Pending,
    /// That checkpoint has released the journal, or the log is new.
    Anchored,
}

/// A write of a log's entire write-behind buffer, and the syncs that make the whole log durable.
#[derive(Debug)]
pub struct BulkWrite<D: Disk> {
    disk: D,
    write: RangeWrite<D>,
    /// The base offset of the active segment.
    segment: Offset,
    /// The earlier segments and the directories that may not be durable yet.
    sealed: Vec<D::File>,
    dirs: Vec<PathBuf>,
}

/// The result of a [`BulkWrite`].
#[derive(Debug)]
pub struct BulkWritten {
    /// The base offset of the active segment, if the log is durable.
    durable_segment: Option<Offset>,
}

impl<D: Disk> BulkWrite<D> {
    /// Performs and syncs all writes. A failed write is not durable and does not affect the others.
    ///
    /// # Errors
    /// A sync failed: see [`Disk`].
    pub fn perform_all(writes: &[Self]) -> io::Result<Vec<BulkWritten>> {
        // The device gets all writes before the first sync. The syncs then find little to wait for,
        // so the kernel can merge their commits and cache flushes.
        let results: Vec<_> = writes.iter().map(Self::start).collect();
        let written = writes.iter().zip(&results).filter(|(_, is_ok)| **is_ok);
        if let Some((last, _)) = written.clone().next_back()
            && !defect::is_on(Defect::BulkNotSynced)
        {
            last.write.own.file.await_write_back();
            let files = written.flat_map(|(write, _)| write.files());
            last.disk.sync_all(&Vec::from_iter(files.cloned()), &[])?;
        }

        let finish = |(write, is_written): (&Self, bool)| {
            let is_durable = is_written && write.sync_dirs()?;
            let durable_segment = is_durable.then_some(write.segment);
            Ok(BulkWritten { durable_segment })
        };
        writes.iter().zip(results).map(finish).collect()
    }

    /// Writes, and starts the write-back of the whole file. Returns whether the write succeeded.
    fn start(&self) -> bool {
        let (own, is_written) = (&self.write.own, self.write.complete().is_ok());
        own.file.start_write_back(0, own.position + own.bytes);
        is_written
    }

    fn files(&self) -> impl Iterator<Item = &D::File> {
        self.sealed.iter().chain([&self.write.own.file])
    }

    /// Returns false if the partition was deleted meanwhile.
    fn sync_dirs(&self) -> io::Result<bool> {
        match self.dirs.iter().try_for_each(|dir| self.disk.sync_dir(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            synced => synced.map(|()| true),
        }
    }
}

/// The newest segment of a checkpointed state that certainly has a file.
pub(super) fn named_segment(state: &LogState) -> Option<Offset> {
    let mut newest_first = state.segments.iter().rev();
    Some(newest_first.find(|segment| segment.bytes > 0)?.base)
}

impl<D: Disk> PartitionLog<D> {
    /// Call when a checkpoint of the whole journal begins. Returns whether [`Self::anchor`] should
    /// follow it.
    pub fn prepare_anchor(&mut self) -> bool {
        let is_due = self.anchor != Anchor::Anchored;
        if is_due {
            self.anchor = Anchor::Pending;
        }
        is_due
    }

    /// Call when that checkpoint has released the journal.
    pub fn anchor(&mut self) {
        if self.anchor == Anchor::Pending {
            self.anchor = Anchor::Anchored;
        }
    }

    /// Records what a checkpoint of `state` has made durable.
    pub(super) fn note_named_segment(&mut self, state: &LogState) {
        // A truncation may have removed the segment that was known.
        let known = (self.named_segment).filter(|_| self.anchor == Anchor::Anchored);
        self.named_segment = known.max(named_segment(state));
    }

    /// The segments that a bulk write has to sync. The last one is the active segment.
    fn segments_to_sync(&self) -> &[Segment] {
        let is_durable = |segment: &Segment| Some(segment.base) < self.named_segment;
        &self.segments[self.segments.partition_point(is_durable)..]
    }

    /// Whether the log's end can be made durable by a [`BulkWrite`].
    #[must_use]
    pub fn takes_bulk(&self) -> bool {
        let is_anchored =
            self.anchor == Anchor::Anchored || defect::is_on(Defect::BulkIntoAnySegment);
        is_anchored
            && !self.write_behind.failed
            && self.segments_to_sync().len() <= UNNAMED_SEGMENTS_MAX
    }

    /// Prepares a write that makes all current entries durable; pass its result to
    /// [`Self::bulk_written`]. `None` unless the log [accepts bulk writes](Self::takes_bulk) and its
    /// files can be kept open.
    pub fn bulk_write(&mut self) -> Option<BulkWrite<D>> {
        if !self.takes_bulk() || !self.takes_range_writes() {
            return None;
        }
        let (active, sealed) = self.segments_to_sync().split_last()?;
        let dir_sync = match self.named_segment {
            _ if defect::is_on(Defect::BulkIntoAnySegment) => DirSync::Synced,
            Some(named) if named == active.base => DirSync::Synced,
            Some(_) => DirSync::NewFiles,
            None => DirSync::NewDirectory,
        };
        let with_bytes = sealed.iter().filter(|segment| segment.bytes > 0);
        let sealed = with_bytes.map(|segment| self.files.file(segment.id(), FileKind::Log));
        let (segment, sealed) = (active.base, sealed.collect::<io::Result<_>>().ok()?);
        Some(BulkWrite {
            disk: self.files.disk().clone(),
            write: self.prepare_write(self.active_bytes(), None).ok()?,
            segment,
            sealed,
            dirs: self.dirs_to_sync(dir_sync),
        })
    }

    /// Handles the result of a bulk write. Returns whether the entries that it covered are durable.
    #[expect(clippy::needless_pass_by_value, reason = "a result is handled once")]
    pub fn bulk_written(&mut self, done: BulkWritten) -> bool {
        self.collect_writes();
        if self.anchor == Anchor::Anchored {
            self.named_segment = self.named_segment.max(done.durable_segment);
        }
        done.durable_segment.is_some()
    }
}
