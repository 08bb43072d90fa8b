//! Writes and reads the files of producer snapshots, and derives a damaged one from the batches.

use std::io;

use thalweg_model::Offset;
use thalweg_model::defect::{self, Defect};

use super::{ObsoleteFile, OpenError, PartitionLog, ProducerBase};
use crate::disk::{Disk, DiskFile};
use crate::producers::{CompletedTxn, ProducerStates};
use crate::segment::{FileKind, SegmentId, Snapshot};

impl<D: Disk> PartitionLog<D> {
    /// Writes the current producer states as the snapshot of a segment, as Kafka does.
    pub(super) fn snapshot_at(&mut self, base: Offset) -> io::Result<Snapshot> {
        if self.producers.is_empty() {
            return Ok(Snapshot::Empty);
        }
        self.write_snapshot(base)?;
        self.rebase_producers(ProducerBase {
            at: base,
            inline: None,
        });
        Ok(Snapshot::File)
    }

    /// Writes the producers to the file named for `at`.
    pub(super) fn write_snapshot(&mut self, at: Offset) -> io::Result<()> {
        let bytes = self.producers.to_snapshot();
        self.write_snapshot_bytes(at, &bytes)
    }

    /// The manifest may refer to an existing file of this name, so that file is either left alone
    /// or replaced atomically.
    pub(super) fn write_snapshot_bytes(&mut self, at: Offset, bytes: &[u8]) -> io::Result<()> {
        self.create_deferred_files()?;
        let id = SegmentId::plain(at);
        let file = self.files.file_to_write(id, FileKind::Snapshot)?;
        if defect::is_on(Defect::SnapshotRewrittenInPlace) {
            file.set_len(0)?;
        }
        if file.len()? == 0 {
            file.write_all_at(bytes, 0)?;
        } else if self.files.read_all(id, FileKind::Snapshot)? != bytes {
            self.files.replace(id, FileKind::Snapshot, bytes)?;
        }

        self.obsolete
            .retain(|&other| other != ObsoleteFile::Snapshot(at));
        // An equal file needs the sync too, because a killed process may have written it.
        self.unsynced_snapshots.push(at);
        self.mark_dir_dirty();
        Ok(())
    }

    /// Replaces the producer base. The old snapshot file becomes obsolete unless a segment needs
    /// it.
    pub(super) fn rebase_producers(&mut self, base: ProducerBase) {
        let old = std::mem::replace(&mut self.producer_base, base);
        if old.inline.is_none() && old.at != self.producer_base.at && !self.needs_snapshot(old.at) {
            self.obsolete.push(ObsoleteFile::Snapshot(old.at));
        }
    }

    /// Whether the producer base or a segment refers to the snapshot file named for `at`.
    pub(super) fn needs_snapshot(&self, at: Offset) -> bool {
        let mut segments = self.segments.iter();
        self.producer_base.at == at && self.producer_base.inline.is_none()
            || segments.any(|segment| segment.base == at && segment.snapshot == Snapshot::File)
    }

    /// Reads the snapshot named for `at`; `None` if its file is missing or damaged.
    pub(super) fn read_snapshot(&self, at: Offset) -> io::Result<Option<ProducerStates>> {
        let bytes = (self.files).read_all(SegmentId::plain(at), FileKind::Snapshot)?;
        Ok(ProducerStates::from_snapshot(&bytes).ok())
    }

    /// The producer states before offset `at`, from their snapshot file or else from the batches.
    pub(super) fn producers_before(&self, at: Offset) -> io::Result<ProducerStates> {
        match self.read_snapshot(at)? {
            Some(states) => Ok(states),
            None => {
                self.files
                    .report_damage(SegmentId::plain(at), FileKind::Snapshot);
                self.derive_producers(at, |_| {})
            }
        }
    }

    /// Derives the producer states before offset `end` from the newest intact snapshot of an
    /// earlier segment and the batches after it. Without such a snapshot, producers whose batches
    /// were all removed are forgotten, as in Kafka.
    pub(super) fn derive_producers(
        &self,
        end: Offset,
        mut on_completed: impl FnMut(CompletedTxn),
    ) -> io::Result<ProducerStates> {
        let earlier = self.segments.partition_point(|segment| segment.base < end);
        let (first, mut states) = self.newest_intact_snapshot(earlier)?;

        for segment in self.segments[first..earlier].iter().filter(|s| s.bytes > 0) {
            let mut scan = segment.scan(&self.files, 0)?;
            let mut next = segment.base;
            while next < end
                && let Some(scanned) = scan.next()?
            {
                let header = scanned.header;
                if header.first_offset() >= end {
                    break;
                }
                if self.promoted_at() == Some(next) {
                    states.forget_all();
                }
                if segment.compacted.is_some() && header.first_offset() > next {
                    states.forget_sequences();
                }

                let marker = self.read_marker(segment, &scanned).map_err(into_io)?;
                if let Some(completed) = states.append(&header, marker) {
                    on_completed(completed);
                }
                states.limit_rebuild(self.files.disk().thresholds());
                next = header.next_offset();
            }
            if next < segment.next_offset.min(end) {
                states.forget_sequences();
            }
            // A snapshot does not hold completed transactions either.
            states.on_high_watermark(end);
        }
        Ok(states)
    }

    /// The last of the first `count` segments whose producer states are known, and those states.
    fn newest_intact_snapshot(&self, count: usize) -> io::Result<(usize, ProducerStates)> {
        for (at, segment) in self.segments[..count].iter().enumerate().rev() {
            let states = match segment.snapshot {
                Snapshot::Empty => Some(ProducerStates::default()),
                Snapshot::File => self.read_snapshot(segment.base)?,
                Snapshot::Unknown => None,
            };
            if let Some(states) = states {
                return Ok((at, states));
            }
        }
        Ok((0, ProducerStates::default()))
    }
}

pub(super) fn into_io(error: OpenError) -> io::Error {
    if let OpenError::Io(cause) = error {
        return cause;
    }
    io::Error::new(io::ErrorKind::InvalidData, error)
}
