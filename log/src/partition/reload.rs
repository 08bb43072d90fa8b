//! Rebuilds derived state after truncation or replay: the producer states, from the newest usable
//! snapshot and the batches after it, and each segment's maximum timestamp.

use std::collections::BTreeMap;
use std::io;

use thalweg_model::Offset;
use thalweg_model::batch::{CHECKSUM_FROM, HEADER_BYTES};
use thalweg_model::defect::{self, Defect};

use super::{OpenError, PartitionLog, ProducerBase};
use crate::checksum::{crc32c, differ_by_one_bit};
use crate::disk::{Disk, DiskFile};
use crate::producers::{CompletedTxn, Marker, ProducerStates};
use crate::segment::{FileKind, ScannedBatch, Segment, SegmentId, Snapshot, TruncationPoint};

impl<D: Disk> PartitionLog<D> {
    /// Ends the recovery that [`Self::open`] started, so that the log accepts appends.
    ///
    /// # Errors
    /// The batch headers that the producer states depend on cannot be read.
    ///
    /// # Panics
    /// If called twice.
    pub fn finish_recovery(&mut self) -> Result<(), OpenError> {
        assert!(
            self.recovering,
            "a log is recovered once after it was opened"
        );
        self.remove_truncated_segments()?;
        if self.producers_current {
            self.recompute_max_timestamps()?;
            self.rebuild_reported_aborted();
        } else {
            self.write_out()?; // The rebuild reads from the files.
            self.rebuild_derived_state()?;
            self.producers_current = true;
        }
        if defect::is_on(Defect::ProducersLostOnRestart) {
            self.producers = ProducerStates::default();
        }

        self.write_boundary_snapshot()?;
        self.recovering = false;
        Ok(())
    }

    /// Writes the producer snapshot of the first segment after the compacted ones, if those states
    /// exist only in the inline base.
    fn write_boundary_snapshot(&mut self) -> io::Result<()> {
        let has_entries = |segment: &Segment| segment.compacted.is_none();
        let Some(at) = self.segments.iter().position(has_entries) else {
            return Ok(());
        };

        let base = self.segments[at].base;
        if at == 0
            || self.segments[at].snapshot != Snapshot::Unknown
            || self.producer_base.at != base
        {
            return Ok(());
        }
        let Some(producers) = self.producer_base.inline.clone() else {
            return Ok(());
        };

        self.segments[at].snapshot = if producers.is_empty() {
            Snapshot::Empty
        } else {
            self.write_snapshot_bytes(base, &producers)?;
            Snapshot::File
        };
        self.changed = true;
        Ok(())
    }

    /// Loads the producer snapshot if it is at the log end. Replayed entries then update it
    /// directly, and their headers need no second read.
    pub(super) fn load_current_producers(&mut self) {
        if self.producers_current || self.producer_base.at != self.next_offset {
            return;
        }
        // A later truncation may discard an unreadable snapshot. Otherwise `finish_recovery`
        // rebuilds it.
        if let Ok(Some(producers)) = self.read_base(&self.producer_base) {
            self.producers = producers;
            self.producers_current = true;
        }
    }

    pub(super) fn rebuild_derived_state(&mut self) -> Result<(), OpenError> {
        self.recompute_max_timestamps()?;
        self.reload_producers()?;
        self.rebuild_reported_aborted();
        Ok(())
    }

    fn recompute_max_timestamps(&mut self) -> io::Result<()> {
        if self.segments.iter().any(|segment| segment.latest_unknown) {
            self.write_out()?;
        }
        let mut segments = self.segments.iter_mut();
        segments.try_for_each(|segment| segment.recompute_max_timestamp(&self.files))
    }

    /// Switches to the newest producer snapshot that survives a truncation to `end`.
    pub(super) fn choose_base(&mut self, end: Offset, base_is_gone: bool) {
        if let Some(base) = self.earlier_base(&self.segments, end, base_is_gone) {
            self.rebase_producers(base);
        }
    }

    /// Performs the reads needed to rebuild derived state after a truncation that keeps these
    /// segments.
    pub(super) fn read_for_truncation(
        &self,
        kept: &[Segment],
        cut: &TruncationPoint,
        base_is_gone: bool,
    ) -> Result<(), OpenError> {
        let end = cut.next_offset;
        let base = self.earlier_base(kept, end, base_is_gone);
        let base = base.as_ref().unwrap_or(&self.producer_base);
        if self.read_base(base)?.is_none() {
            self.derive_producers(base.at, |_| {})?;
        }
        let Some(active) = kept.last() else {
            return Ok(());
        };

        let from = base
            .at
            .min(active.max_timestamp_scan_start(&self.files, end)?);
        let first = self.segment_of(from).unwrap_or(kept.len());
        for segment in kept.iter().skip(first) {
            let is_truncated = segment.id() == active.id();
            let bytes = if is_truncated {
                cut.position
            } else {
                segment.bytes
            };
            let mut position = if is_truncated && from >= end {
                bytes
            } else {
                segment.find(&self.files, from)?.position
            };

            let mut scan = segment.scan(&self.files, position)?;
            while position < bytes
                && let Some(scanned) = scan.next()?
            {
                self.read_marker(segment, &scanned)?;
                position = scanned.end();
            }
            if position > bytes {
                let message = format!("a batch at offset {} or later is too long", segment.base);
                return Err(io::Error::new(io::ErrorKind::InvalidData, message).into());
            }
        }
        Ok(())
    }

    /// The producer base after a truncation to `end`; `None` if the current one remains valid.
    fn earlier_base(
        &self,
        kept: &[Segment],
        end: Offset,
        base_is_gone: bool,
    ) -> Option<ProducerBase> {
        if self.producer_base.at <= end && !base_is_gone {
            return None;
        }

        let known = |segment: &&Segment| segment.snapshot != Snapshot::Unknown;
        let mut before_end = kept.iter().rev().filter(|s| s.base <= end);
        // Skip compacted segments, which may have lost batches that producer states depend on.
        let is_uncompacted = |segment: &&Segment| segment.compacted.is_none();
        let first = || kept.iter().find(is_uncompacted);
        let segment = before_end.find(known).or_else(first);
        let base = match segment {
            Some(segment) => ProducerBase {
                at: segment.base,
                inline: (segment.snapshot != Snapshot::File).then(bytes::Bytes::new),
            },
            None => ProducerBase {
                at: end,
                inline: Some(bytes::Bytes::new()),
            },
        };
        Some(base)
    }

    /// Loads the producer snapshot and applies the batch headers after it.
    fn reload_producers(&mut self) -> Result<(), OpenError> {
        let base = self.producer_base.clone();
        if let Some(producers) = self.read_base(&base)? {
            self.producers = producers;
        } else {
            self.producers = self.derive_producers(base.at, |_| {})?;
            self.write_snapshot(base.at)?;
            self.files
                .report_rebuild(SegmentId::plain(base.at), FileKind::Snapshot, Ok(()));
            self.changed = true;
        }

        let mut promotion = self.promoted_at().filter(|&at| at > base.at);
        let first = self.segment_of(base.at).unwrap_or(self.segments.len());
        // For each producer: the first transactional batch after its last marker, and its segment.
        let mut unfinished = BTreeMap::new();
        for at in first..self.segments.len() {
            self.fill_snapshot(at, base.at)?;
            let start = self.segments[at].find(&self.files, base.at)?;
            let mut scan = self.segments[at].scan(&self.files, start.position)?;
            while let Some(scanned) = scan.next()? {
                let header = scanned.header;
                let marker = self.read_marker(&self.segments[at], &scanned)?;
                let producer = header.producer().map(|stamp| stamp.id);
                if marker.is_some() {
                    unfinished.remove(&producer);
                } else if self.recovering && header.attributes.is_transactional() {
                    unfinished.entry(producer).or_insert((at, scanned));
                }
                if let Some(completed) = self.producers.append(&header, marker) {
                    self.index_aborted(at, &completed)?;
                }
                self.producers.limit_rebuild(self.files.disk().thresholds());
                if promotion
                    .take_if(|at| *at <= header.next_offset())
                    .is_some()
                {
                    self.producers.forget_all();
                }
            }
        }

        for (at, first) in unfinished.into_values() {
            self.check_transaction_start(&self.segments[at], &first)?;
        }
        Ok(())
    }

    /// Fails unless the header of the batch that opens a transaction is intact. A scan reads headers
    /// without their checksums, and a wrong flag or producer id would open a transaction for ever.
    ///
    /// One checksum covers the header and the records, but it can locate a single flipped bit. If
    /// that is in the records, reads and the scrub find it as they do in any other batch.
    fn check_transaction_start(&self, segment: &Segment, first: &ScannedBatch) -> io::Result<()> {
        let ScannedBatch { position, header } = first;
        let mut bytes = vec![0; header.batch_bytes];
        let file = self.files.file(segment.id(), FileKind::Log)?;
        file.read_exact_at(&mut bytes, *position)?;

        let actual = crc32c(&bytes[CHECKSUM_FROM..]);
        if actual == header.crc || differ_by_one_bit(actual, header.crc, bytes.len() - HEADER_BYTES)
        {
            return Ok(());
        }
        let path = self.files.path(segment.id(), FileKind::Log);
        let message = format!(
            "{} is damaged at {position}, where a transaction seems to begin",
            path.display()
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }

    /// Returns `None` if the base is in a file that is missing or damaged.
    fn read_base(&self, base: &ProducerBase) -> Result<Option<ProducerStates>, OpenError> {
        let states = match &base.inline {
            // A snapshot at that offset may be from just before the promotion.
            _ if self.promoted_at() == Some(base.at) => ProducerStates::default(),
            Some(bytes) if bytes.is_empty() => ProducerStates::default(),
            Some(bytes) => ProducerStates::from_snapshot(bytes)?,
            None => return Ok(self.read_snapshot(base.at)?),
        };
        Ok(Some(states))
    }

    /// Writes the missing producer snapshot of a recovered segment.
    fn fill_snapshot(&mut self, at: usize, base: Offset) -> io::Result<()> {
        let segment = &self.segments[at];
        if segment.snapshot == Snapshot::Unknown && segment.base >= base {
            let offset = segment.base;
            self.segments[at].snapshot = self.snapshot_at(offset)?;
        }
        Ok(())
    }

    /// Adds an aborted transaction to the index unless it is already there.
    fn index_aborted(&mut self, at: usize, completed: &CompletedTxn) -> io::Result<()> {
        let Some(aborted) = completed.aborted() else {
            return Ok(());
        };
        let segment = &self.segments[at];
        let index = || self.files.file(segment.id(), FileKind::Aborted);
        let before = segment
            .aborted
            .partition_point(&index, |known| known.last < aborted.last)?;
        if before == segment.aborted.count() {
            self.segments[at].aborted.push(aborted);
        } else if !(segment.aborted.get(before, &index))
            .is_ok_and(|known| known.last == aborted.last)
        {
            self.files.report_damage(segment.id(), FileKind::Aborted);
        }
        Ok(())
    }

    /// Reads the transaction marker that a batch holds, if it is a control batch.
    pub(super) fn read_marker(
        &self,
        segment: &Segment,
        scanned: &ScannedBatch,
    ) -> Result<Option<Marker>, OpenError> {
        if !scanned.header.attributes.is_control() {
            return Ok(None);
        }
        let batch = self.read_batch(segment, scanned.position, scanned.header.batch_bytes)?;
        Ok(Marker::of(&batch)?)
    }
}
