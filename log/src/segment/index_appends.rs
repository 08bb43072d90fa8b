//! The index entries that a checkpoint moves from memory to their files.

use std::io;

use thalweg_model::Timestamp;

use super::{FileKind, Segment, SegmentId, SegmentState};
use crate::disk::{Disk, DiskFile};
use crate::index::{EntryFile, FixedEntry, encode_all};
use crate::partition_files::PartitionFiles;

/// Appends to a segment's indexes, for an I/O thread. The entries stay in memory until they are
/// written.
#[derive(Debug)]
pub(crate) struct IndexAppends<F> {
    /// Each file, with a position and the bytes for it.
    writes: Vec<(F, u64, Vec<u8>)>,
    /// How many entries the `.raft`, offset and time indexes get.
    counts: [u32; 3],
    /// The timestamp of the last of those in the time index.
    saved_time: Option<Timestamp>,
}

impl<F: DiskFile> IndexAppends<F> {
    /// Adds the unsaved entries of an index, which then needs a sync. Returns their number.
    fn add<D: Disk<File = F>, E: FixedEntry>(
        &mut self,
        index: &mut EntryFile<E>,
        files: &PartitionFiles<D>,
        (id, kind): (SegmentId, FileKind),
    ) -> io::Result<u32> {
        if !index.unsaved().is_empty() {
            let position = EntryFile::<E>::bytes_of(index.saved_count());
            let file = files.file_to_write(id, kind)?;
            (self.writes).push((file, position, encode_all(index.unsaved())));
            index.expect_write();
        }
        Ok(index.count() - index.saved_count())
    }

    pub(crate) fn write(&self) -> io::Result<()> {
        let mut writes = self.writes.iter();
        writes.try_for_each(|(file, position, bytes)| file.write_all_at(bytes, *position))
    }

    /// Counts the entries as saved in a state. Returns the number of those in the `.raft` index.
    pub(crate) fn apply_to(&self, state: &mut SegmentState) -> usize {
        let [entries, offsets, times] = self.counts;
        state.entries += entries;
        state.offsets += offsets;
        state.times += times;
        state.indexed_timestamp = self.saved_time.unwrap_or(state.indexed_timestamp);
        entries as usize
    }
}

impl Segment {
    /// Whether the `.raft` index, and whether the sparse indexes, have too many entries in memory.
    fn due_indexes<D: Disk>(&self, files: &PartitionFiles<D>) -> (bool, bool) {
        let thresholds = files.disk().thresholds();
        (
            self.entries.unsaved().len() > thresholds.unsaved_entries_max,
            self.offsets.unsaved().len() > thresholds.unsaved_index_entries_max,
        )
    }

    /// Writes the indexes that have too many entries in memory.
    pub(crate) fn save_due_indexes<D: Disk>(
        &mut self,
        files: &PartitionFiles<D>,
    ) -> io::Result<()> {
        let (entries_are_due, sparse_are_due) = self.due_indexes(files);
        if entries_are_due {
            self.save_entries(files)?;
        }
        if sparse_are_due {
            self.save_indexes(files)?;
        }
        Ok(())
    }

    /// Prepares the writes of [`Self::save_due_indexes`], if there are any.
    pub(crate) fn index_appends<D: Disk>(
        &mut self,
        files: &PartitionFiles<D>,
    ) -> io::Result<Option<IndexAppends<D::File>>> {
        let ((entries_are_due, sparse_are_due), id) = (self.due_indexes(files), self.id());
        if entries_are_due || sparse_are_due {
            // A later trim would not know of these entries, and cut them off again.
            self.trim(files)?;
        }
        let mut appends = IndexAppends {
            writes: Vec::new(),
            counts: [0; 3],
            saved_time: None,
        };
        if entries_are_due {
            self.has_new_files |= self.entries.saved_count() == 0;
            appends.counts[0] = appends.add(&mut self.entries, files, (id, FileKind::Entries))?;
        }
        if sparse_are_due {
            self.has_new_files |= self.offsets.saved_count() == 0 || self.times.saved_count() == 0;
            appends.counts[1] = appends.add(&mut self.offsets, files, (id, FileKind::Offsets))?;
            appends.counts[2] = appends.add(&mut self.times, files, (id, FileKind::Times))?;
            appends.saved_time = self.times.unsaved().last().map(|entry| entry.timestamp);
        }
        Ok((!appends.writes.is_empty()).then_some(appends))
    }

    /// Drops the entries that an I/O thread has written from memory.
    pub(crate) fn on_indexes_written<F>(&mut self, appends: &IndexAppends<F>) {
        let [entries, offsets, times] = appends.counts;
        self.entries.mark_saved(entries);
        self.offsets.mark_saved(offsets);
        self.times.mark_saved(times);
        self.saved_time = appends.saved_time.unwrap_or(self.saved_time);
    }
}
