//! Rebuilds damaged derived files from the batches of their segment.
//!
//! Each file is replaced atomically. If the power fails before the next checkpoint, the manifest may
//! count more entries than the new file has, which is found as damage again.

use std::io;

use thalweg_model::batch::StoredBatch;
use thalweg_model::{Term, Timestamp};

use super::snapshots::into_io;
use super::{DerivedFileCheck, PartitionLog, TermsAt};
use crate::damage_reports::DamagedFiles;
use crate::disk::{Disk, OpenMode};
use crate::index::{EntryFile, FixedEntry, encode_all, write_checksums};
use crate::segment::{FileKind, RangeChecksums, Segment, VerifiedRanges};

impl<D: Disk> PartitionLog<D> {
    /// Whether any of these files is one of this log.
    #[must_use]
    pub fn has_any_of(&self, damaged: &DamagedFiles) -> bool {
        !self.files.own(damaged).is_empty()
    }

    /// Rebuilds this log's files among `damaged`, and returns whether any is usable again. Waits
    /// for the disk.
    ///
    /// The batches do not show where Raft entries begin. So a `.raft` index with entries is rebuilt
    /// only if no other replica has them, in which case the caller passes `terms`.
    pub fn rebuild(&mut self, damaged: &DamagedFiles, terms: Option<TermsAt<'_>>) -> bool {
        let mut is_any_rebuilt = false;
        for (id, kind) in self.files.own(damaged) {
            if let Some(at) = self.segments.iter().position(|segment| segment.id() == id) {
                is_any_rebuilt |= self.rebuild_and_report(at, kind, terms);
            }
        }
        is_any_rebuilt
    }

    /// Rebuilds the `.raft` indexes without which a partition's only replica cannot start: those of
    /// its last entry and of its notes.
    pub fn rebuild_entries_read_at_start(&mut self) {
        let indexes: Vec<_> = self
            .internal
            .keys()
            .copied()
            .chain([self.last.index])
            .collect();
        let last = self.last;
        let terms = |index| {
            if index == last.index {
                last.term..=last.term
            } else {
                Term(0)..=last.term
            }
        };
        for index in indexes.into_iter().rev() {
            if self.entry_at(index).is_err()
                && let Some(at) = self.segment_of_entry(index)
                && self
                    .files
                    .take_report(self.segments[at].id(), FileKind::Entries)
            {
                self.rebuild_and_report(at, FileKind::Entries, Some(&terms));
            }
        }
    }

    /// Rebuilds the indexes of aborted transactions that a truncation or a replay could not update,
    /// before a checkpoint stores their lengths.
    pub(super) fn rebuild_reported_aborted(&mut self) {
        for at in 0..self.segments.len() {
            if self
                .files
                .take_report(self.segments[at].id(), FileKind::Aborted)
            {
                self.rebuild_and_report(at, FileKind::Aborted, None);
            }
        }
    }

    fn rebuild_and_report(
        &mut self,
        at: usize,
        kind: FileKind,
        terms: Option<TermsAt<'_>>,
    ) -> bool {
        let (id, is_compacted) = (
            self.segments[at].id(),
            self.segments[at].compacted.is_some(),
        );
        let rebuilt = match (kind, terms) {
            (FileKind::Log, _) => return false,
            (FileKind::Snapshot | FileKind::Entries, _) if self.is_intact(at, kind) => {
                return false;
            }
            (FileKind::Snapshot, _) => self.rebuild_snapshot(at),
            (FileKind::Offsets | FileKind::Times, _) => self.rebuild_sparse_index(at, kind),
            (FileKind::Aborted, _) => self.rebuild_aborted(at),
            (FileKind::Entries, _) if is_compacted => self.rebuild_range_checksums(at),
            (FileKind::Entries, Some(terms)) => self.regroup_entries(at, terms),
            (FileKind::Entries, None) => {
                Err(io::Error::other("it has to be copied from another replica"))
            }
        };

        let is_usable = rebuilt.is_ok();
        if !matches!(rebuilt, Ok(Rebuilt::WasIntact)) {
            self.files.report_rebuild(id, kind, rebuilt.map(drop));
        }
        is_usable
    }

    fn is_intact(&self, at: usize, kind: FileKind) -> bool {
        let check = DerivedFileCheck::new(&self.files, self.segments[at].state());
        check.is_intact(kind).unwrap_or(false)
    }

    fn rebuild_snapshot(&mut self, at: usize) -> io::Result<Rebuilt> {
        let states = self.derive_producers(self.segments[at].base, |_| {})?;
        self.replace_file(at, FileKind::Snapshot, &states.to_snapshot())
    }

    fn rebuild_sparse_index(&mut self, at: usize, kind: FileKind) -> io::Result<Rebuilt> {
        self.write_out()?;
        let segment = &self.segments[at];
        let mut derived = Segment::begin(segment.base, segment.first_index, segment.created);
        let mut scan = segment.scan(&self.files, 0)?;
        while let Some(scanned) = scan.next()? {
            derived.apply_batch(&scanned.header, &self.config);
        }
        derived.append_time_entry();

        if kind == FileKind::Offsets {
            return self.replace_index(at, kind, derived.offsets.unsaved(), |segment| {
                &mut segment.offsets
            });
        }
        let times = derived.times.unsaved();
        let rebuilt = self.replace_index(at, kind, times, |segment| &mut segment.times)?;
        self.segments[at].saved_time = times.last().map_or(Timestamp::NONE, |last| last.timestamp);
        Ok(rebuilt)
    }

    fn rebuild_aborted(&mut self, at: usize) -> io::Result<Rebuilt> {
        self.write_out()?;
        let (id, end) = (self.segments[at].id(), self.segments[at].next_offset);
        let mut aborted = Vec::new();
        self.derive_producers(end, |completed| {
            aborted.extend(completed.aborted().filter(|txn| txn.last >= id.base));
        })?;

        let rebuilt = self.replace_index(at, FileKind::Aborted, &aborted, |segment| {
            &mut segment.aborted
        })?;
        self.segments[at].aborted_verified = VerifiedRanges::default();
        write_checksums(&self.files.checksums(id, OpenMode::Create)?, 0, &aborted)?;
        Ok(rebuilt)
    }

    /// The digest in the manifest shows that the batches are intact, so damage gets no new checksum.
    fn rebuild_range_checksums(&mut self, at: usize) -> io::Result<Rebuilt> {
        let segment = &self.segments[at];
        let mut derived = Segment::begin(segment.base, segment.first_index, segment.created);
        let mut checksums = RangeChecksums::begin(segment.base);
        self.for_each_batch(segment, segment.bytes, |batch| {
            derived.apply_batch(batch.header(), &self.config);
            if checksums.push(batch) {
                checksums.close(&mut derived, batch.header().next_offset());
            }
            Ok(())
        })?;
        checksums.close(&mut derived, segment.next_offset);
        if segment.compacted.map(|compacted| compacted.digest) != Some(checksums.digest()) {
            return Err(io::Error::other("the segment's records are damaged too"));
        }

        self.replace_index(
            at,
            FileKind::Entries,
            derived.entries.unsaved(),
            |segment| &mut segment.entries,
        )
    }

    /// Reads and verifies the batches before position `end`.
    pub(super) fn for_each_batch(
        &self,
        segment: &Segment,
        end: u64,
        mut visit: impl FnMut(&StoredBatch) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut scan = segment.scan(&self.files, 0)?;
        while let Some(scanned) = scan.next()?.filter(|scanned| scanned.position < end) {
            let batch = self.read_batch(segment, scanned.position, scanned.header.batch_bytes);
            visit(&batch.map_err(into_io)?)?;
        }
        Ok(())
    }

    /// Replaces all entries of an index, those in memory included.
    fn replace_index<E: FixedEntry + PartialEq>(
        &mut self,
        at: usize,
        kind: FileKind,
        entries: &[E],
        index_of: fn(&mut Segment) -> &mut EntryFile<E>,
    ) -> io::Result<Rebuilt> {
        let path = self.files.path(self.segments[at].id(), kind);
        let open = || self.files.disk().open(&path, OpenMode::Read);
        let old = index_of(&mut self.segments[at]).range(0, u32::MAX, &open);
        if old.is_ok_and(|old| old == entries) {
            return Ok(Rebuilt::WasIntact);
        }

        self.replace_file(at, kind, &encode_all(entries))?;
        let count = u32::try_from(entries.len()).expect("a segment has fewer than 2^32 batches");
        *index_of(&mut self.segments[at]) = EntryFile::saved(count);
        Ok(Rebuilt::WasDamaged)
    }

    pub(super) fn replace_file(
        &mut self,
        at: usize,
        kind: FileKind,
        bytes: &[u8],
    ) -> io::Result<Rebuilt> {
        let id = self.segments[at].id();
        self.files.replace(id, kind, bytes)?;
        // Checkpoints do not sync the folders of compacted segments.
        let path = self.files.path(id, kind);
        self.files
            .disk()
            .sync_dir(path.parent().expect("a segment is in a directory"))?;
        self.changed = true;
        Ok(Rebuilt::WasDamaged)
    }
}

/// What a rebuild has shown about the old file.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rebuilt {
    WasIntact,
    WasDamaged,
}
