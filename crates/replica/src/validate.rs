//! Validates a leader's entries before Raft accepts them. Accepted entries must go into the log,
//! and a node that cannot write its log stops. All followers get the same entries, so one bad entry
//! would stop them all.

use thalweg_consensus::{Entry, EntryKind, Message};
use thalweg_log::disk::Disk;
use thalweg_log::limits::SEGMENT_OFFSETS_MAX;
use thalweg_model::batch::{BatchHeader, StoredBatch, StoredBatchError};
use thalweg_model::{LogIndex, Offset, Term};

use crate::mirror::opens_mirror;
use crate::partition::{Replica, Unwritten};

/// Why a leader's entries are rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidEntry {
    /// Not a batch, or a damaged one.
    #[error("entry {0}: {1}")]
    Batch(LogIndex, StoredBatchError),
    /// A batch does not start where the previous one ended.
    #[error("entry {index} has offset {found} where {expected} comes next")]
    Offset {
        index: LogIndex,
        found: Offset,
        expected: Offset,
    },
    /// A batch's leader epoch does not match the entry's term.
    #[error("entry {0} is of term {1} and its batches are not")]
    Epoch(LogIndex, Term),
}

impl<D: Disk> Replica<D> {
    /// Checks that the leader's entries can be appended after the existing ones.
    pub(crate) fn check_entries(&self, message: &Message) -> Result<(), InvalidEntry> {
        let (before, term) = message.prev_entry();
        if !message.is_append() || !self.group.has_entry(before, term) {
            return Ok(()); // Raft rejects entries that do not match the log.
        }
        let mut next = self.end_offset_at(before);
        let mut allows_gaps = self.allows_gaps();
        for entry in message.entries() {
            if entry.index == self.group.committed().next() {
                next = self.end_offset_at(self.group.committed());
            }
            allows_gaps |= opens_mirror(&entry);
            if entry.kind == EntryKind::Data {
                next = Some(check_entry(&entry, next, allows_gaps)?);
            }
        }
        Ok(())
    }

    /// The end offset of the records up to an entry. Returns `None` if it is unknown, as before the
    /// first entry; the log then checks the offset when it appends.
    pub(crate) fn end_offset_at(&self, index: LogIndex) -> Option<Offset> {
        let queued = self.beyond_log().find_map(|unwritten| match unwritten {
            Unwritten::Replicated(entry)
                if entry.index <= index && entry.kind == EntryKind::Data =>
            {
                Some(end_of_batches(entry))
            }
            Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => Some(None),
            Unwritten::Replicated(_)
            | Unwritten::Created(_)
            | Unwritten::HardState(_)
            | Unwritten::Entry(..)
            | Unwritten::InFile(_)
            | Unwritten::Ready(..) => None,
        });
        if let Some(end) = queued {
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

/// Checks that an entry's batches are intact and consecutive from `next`, and returns their end
/// offset. A mirror may have gaps.
fn check_entry(
    entry: &Entry,
    mut next: Option<Offset>,
    allows_gaps: bool,
) -> Result<Offset, InvalidEntry> {
    let index = entry.index;
    let (mut rest, base) = (entry.data.clone(), next);

    loop {
        let batch = StoredBatch::split_first(&mut rest);
        let batch = batch.map_err(|error| InvalidEntry::Batch(index, error))?;
        let header = batch.header();
        let found = header.first_offset();
        let fits_segment =
            base.is_none_or(|base| header.last_offset() - base <= SEGMENT_OFFSETS_MAX);
        if let Some(expected) = next
            && found != expected
            && !(allows_gaps && found > expected && fits_segment)
        {
            return Err(InvalidEntry::Offset {
                index,
                found,
                expected,
            });
        }
        if !entry.term.has_epoch(header.leader_epoch) {
            return Err(InvalidEntry::Epoch(index, entry.term));
        }
        next = Some(header.next_offset());
        if rest.is_empty() {
            return Ok(header.next_offset());
        }
    }
}
