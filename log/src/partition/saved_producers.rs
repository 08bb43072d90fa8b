//! Decides where a checkpoint saves the producer states: in the manifest, or in a snapshot file.
//!
//! A file costs a creation, two syncs and a deletion. Space in the manifest costs memory, and time
//! at every start.
//!
//! | the log | its states |
//! |---|---|
//! | has few producers | are in the manifest |
//! | is busy | are in the manifest while that has room, and otherwise in a file |
//! | has grown little since its file was written | stay there, and a start scans the later batches |
//! | was busy, and has not changed since the last checkpoint | move to a file |

use std::io;

use bytes::Bytes;

use super::{PartitionLog, ProducerBase};
use crate::disk::Disk;
use crate::producers::ProducerStates;

impl<D: Disk> PartitionLog<D> {
    /// The number of producer states that the log has in the manifest only while it is busy. Unless
    /// that is 0, the next checkpoint should include the log even if it has not changed.
    #[must_use]
    pub fn busy_producers(&self) -> usize {
        let inline = self.producer_base.inline.as_deref();
        let count = inline.map_or(0, ProducerStates::count_in_snapshot);
        if self.are_few(count) { 0 } else { count }
    }

    /// Saves the producer states as of the log end, so that no batch is needed to rebuild them.
    pub(super) fn save_all_producers(&mut self) -> io::Result<()> {
        if !self.take_unsaved_producers() {
            Ok(())
        } else if self.are_few(self.producers.len()) {
            self.save_producers_inline();
            Ok(())
        } else {
            self.save_producers_in_file()
        }
    }

    /// Saves the producer states for a checkpoint. The manifest has `room` for further busy ones.
    pub(super) fn save_producers_if_due(&mut self, room: &mut usize) -> io::Result<()> {
        let (was_busy, count) = (self.busy_producers() > 0, self.producers.len());
        let interval_bytes = self.files.disk().thresholds().snapshot_interval_bytes;
        let available = *room + self.busy_producers();

        if !self.take_unsaved_producers() {
            if was_busy {
                // The manifest has the states, so a full disk need not fail the checkpoint.
                let _stay_in_manifest = self.save_producers_in_file();
            }
        } else if self.are_few(count) {
            self.save_producers_inline();
        } else if was_busy || self.bytes_since_snapshot()? >= interval_bytes {
            if count <= available {
                self.save_producers_inline();
            } else {
                self.save_producers_in_file()?;
            }
        }
        *room = available.saturating_sub(self.busy_producers());
        Ok(())
    }

    fn are_few(&self, producers: usize) -> bool {
        producers <= self.files.disk().thresholds().inline_producers_max
    }

    /// Whether the states at the log end may differ from the saved ones.
    fn take_unsaved_producers(&mut self) -> bool {
        self.producers.take_changed() || self.producer_base.at != self.next_offset
    }

    fn save_producers_inline(&mut self) {
        let snapshot = if self.producers.is_empty() {
            Bytes::new()
        } else {
            self.producers.to_snapshot().into_boxed_slice().into()
        };
        let (at, inline) = (self.next_offset, Some(snapshot));
        self.rebase_producers(ProducerBase { at, inline });
    }

    fn save_producers_in_file(&mut self) -> io::Result<()> {
        let at = self.next_offset;
        self.write_snapshot(at)?;
        self.rebase_producers(ProducerBase { at, inline: None });
        Ok(())
    }

    /// Bytes that the next start would scan to rebuild the producer states.
    fn bytes_since_snapshot(&self) -> io::Result<u64> {
        let Some(at) = self.segment_of(self.producer_base.at) else {
            return Ok(0);
        };
        let from = self.segments[at].find(&self.files, self.producer_base.at)?;
        let later: u64 = self.segments[at + 1..].iter().map(|s| s.bytes).sum();
        Ok(self.segments[at].bytes - from.position + later)
    }
}
