//! Writes a compacted segment: its batches, its indexes and a checksum per byte range.

use std::io::{self, IoSlice};
use std::path::Path;

use thalweg_model::Offset;
use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};

use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::index::{AbortedTxn, checksums_path, write_checksums};
use crate::limits::{SEGMENT_BYTES_MAX, SEGMENT_OFFSETS_MAX};
use crate::segment::{Compacted, FileKind, RangeChecksums, Segment, SegmentState, folder_path};

/// A segment that is being written.
pub(super) struct SegmentWriter<'a, D: Disk> {
    disk: &'a D,
    dir: &'a Path,
    config: &'a LogConfig,
    file: D::File,
    segment: Segment,
    folder: u32,
    checksums: RangeChecksums,
}

impl<'a, D: Disk> SegmentWriter<'a, D> {
    /// Starts the segment that replaces `first` and possibly its successors.
    pub(super) fn begin(
        disk: &'a D,
        dir: &'a Path,
        folder: u32,
        config: &'a LogConfig,
        first: &SegmentState,
    ) -> io::Result<Self> {
        let mut segment = Segment::begin(first.base, first.first_index, first.created);
        segment.compacted = Some(Compacted { folder, digest: 0 });
        let path = segment.id().path(dir, FileKind::Log);
        let file = disk.open(&path, OpenMode::Create)?;
        file.set_len(0)?;
        Ok(Self {
            disk,
            dir,
            config,
            file,
            segment,
            folder,
            checksums: RangeChecksums::begin(first.base),
        })
    }

    /// Bytes so far.
    pub(super) fn len(&self) -> u64 {
        self.segment.bytes
    }

    /// Whether the segment `state` can still be merged into this one.
    pub(super) fn has_room_for(&self, state: &SegmentState) -> bool {
        let span = state.next_offset - self.segment.base;
        self.can_index(state) && !self.segment.is_full_for(state.bytes, span, self.config)
    }

    /// Whether the offsets of the segment `state` fit this segment's relative offset range.
    pub(super) fn can_index(&self, state: &SegmentState) -> bool {
        state.next_offset - self.segment.base <= SEGMENT_OFFSETS_MAX
    }

    /// Appends a batch.
    pub(super) fn push(&mut self, batch: &StoredBatch) -> io::Result<()> {
        let length = batch.bytes().len();
        if self.segment.bytes + u64::try_from(length).map_err(io::Error::other)?
            > SEGMENT_BYTES_MAX.into()
        {
            return Err(io::Error::other(
                "a compacted segment would have more than 2 GiB: segment.bytes has to be lower",
            ));
        }
        self.segment.apply_batch(batch.header(), self.config);
        if self.checksums.push(batch) {
            self.write_range(batch.header().next_offset())?;
        }
        Ok(())
    }

    /// Indexes an aborted transaction that still has records.
    pub(super) fn push_aborted(&mut self, aborted: AbortedTxn) {
        self.segment.aborted.push(aborted);
    }

    /// Writes the buffered batches, which end before `next`.
    fn write_range(&mut self, next: Offset) -> io::Result<()> {
        if self.checksums.pieces().is_empty() {
            return Ok(());
        }
        let position = self.segment.bytes - self.checksums.open_bytes();
        let slices: Vec<_> = self
            .checksums
            .pieces()
            .iter()
            .map(|piece| IoSlice::new(piece))
            .collect();
        self.file.write_vectored_at(&slices, position)?;
        self.checksums.close(&mut self.segment, next);
        Ok(())
    }

    /// Ends the segment at `next`, the base of the following one, and syncs it.
    pub(super) fn finish(mut self, next: Offset) -> io::Result<Segment> {
        self.write_range(next)?;
        self.segment.next_offset = next;
        self.segment.compacted = Some(Compacted {
            folder: self.folder,
            digest: self.checksums.digest(),
        });

        let id = self.segment.id();
        let (disk, dir) = (self.disk, self.dir);
        let aborted = self.segment.aborted.unsaved();
        if !aborted.is_empty() {
            write_checksums(
                &disk.open(&checksums_path(dir, id), OpenMode::Create)?,
                0,
                aborted,
            )?;
        }
        let files = self.segment.write_indexes(|kind| {
            let file = disk.open(&id.path(dir, kind), OpenMode::Create)?;
            file.set_len(0)?;
            Ok(file)
        })?;

        if !defect::is_on(Defect::CompactedNotSynced) {
            self.file.sync_data()?;
        }
        for file in files {
            file.sync_data()?;
        }
        // Sync the folder's entries and its entry in the parent.
        let folder = folder_path(dir, self.folder).expect("compacted segments are in one");
        disk.sync_dir(&folder)?;
        disk.sync_dir(dir)?;
        self.segment.unsynced = false;
        self.segment.has_new_files = false;
        Ok(self.segment)
    }
}
