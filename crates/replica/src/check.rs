//! Entries of a leader are looked at before Raft takes them: once it has them they have to go into the log, and a node
//! ends that cannot write its log. All followers get the same ones.

use thalweg_consensus::{Entry, EntryKind, Message};
use thalweg_log::disk::Disk;
use thalweg_log::limits::SEGMENT_OFFSETS_MAX;
use thalweg_model::batch::{BatchHeader, StoredBatch, StoredBatchError};
use thalweg_model::{LogIndex, Offset, Term};

use crate::mirror::opens_mirror;
use crate::partition::{Replica, Unwritten};

/// Why a leader's entries are not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unfit {
    /// Not a batch, or a damaged one.
    #[error("entry {0}: {1}")]
    Batch(LogIndex, StoredBatchError),
    /// A batch does not go on where the one before it ended.
    #[error("entry {index} has offset {found} where {expected} comes next")]
    Offset {
        index: LogIndex,
        found: Offset,
        expected: Offset,
    },
    /// A batch is not of the leader's epoch.
    #[error("entry {0} is of term {1} and its batches are not")]
    Epoch(LogIndex, Term),
}

impl<D: Disk> Replica<D> {
    /// Whether the log can take a leader's entries behind those that it has.
    pub(crate) fn check_entries(&self, message: &Message) -> Result<(), Unfit> {
        let (before, term) = message.before();
        if !message.is_append() || !self.group.has(before, term) {
            return Ok(()); // Raft says where they have to begin.
        }
        let mut next = self.end_of(before);
        let mut allows_gaps = self.allows_gaps();
        for entry in message.entries() {
            if entry.index == self.group.committed().next() {
                next = self.end_of(self.group.committed());
            }
            allows_gaps |= opens_mirror(&entry);
            if entry.kind == EntryKind::Data {
                next = Some(check_entry(&entry, next, allows_gaps)?);
            }
        }
        Ok(())
    }

    /// The offset after the records up to an entry; none if that is not known, as before the first one. Then the log itself
    /// sees what an entry is put behind.
    pub(crate) fn end_of(&self, index: LogIndex) -> Option<Offset> {
        let mut later = self.unwritten.iter().rev();
        let waiting = later.find_map(|unwritten| match unwritten {
            Unwritten::Follow(entry) if entry.index <= index && entry.kind == EntryKind::Data => {
                Some(end_of_batches(entry))
            }
            Unwritten::Cut { .. } | Unwritten::Begin(_) => Some(None),
            Unwritten::Follow(_)
            | Unwritten::Created(_)
            | Unwritten::HardState(_)
            | Unwritten::Entry(..)
            | Unwritten::Ready(..) => None,
        });
        if let Some(end) = waiting {
            return end;
        }
        if self.log.last_entry().index <= index {
            return Some(self.log.log_end());
        }
        let stored = self.log.entry_at(index).ok().flatten();
        stored.map(|entry| entry.record.next_offset())
    }
}

fn end_of_batches(entry: &Entry) -> Option<Offset> {
    let (mut rest, mut end) = (&entry.data[..], None);
    while let Some(header) = BatchHeader::decode(rest) {
        end = Some(header.next_offset());
        rest = rest.get(header.batch_bytes..)?;
    }
    end
}

/// The offset after an entry's batches, if they are whole and follow each other from `next` on, in a mirror with gaps.
fn check_entry(
    entry: &Entry,
    mut next: Option<Offset>,
    allows_gaps: bool,
) -> Result<Offset, Unfit> {
    let index = entry.index;
    let (mut rest, base) = (entry.data.clone(), next);
    loop {
        let batch = StoredBatch::split_first(&mut rest);
        let batch = batch.map_err(|error| Unfit::Batch(index, error))?;
        let header = batch.header();
        let found = header.first_offset();
        let fits_segment =
            base.is_none_or(|base| header.last_offset() - base <= SEGMENT_OFFSETS_MAX);
        if let Some(expected) = next
            && found != expected
            && !(allows_gaps && found > expected && fits_segment)
        {
            return Err(Unfit::Offset {
                index,
                found,
                expected,
            });
        }
        if !entry.term.has_epoch(header.leader_epoch) {
            return Err(Unfit::Epoch(index, entry.term));
        }
        next = Some(header.next_offset());
        if rest.is_empty() {
            return Ok(header.next_offset());
        }
    }
}
