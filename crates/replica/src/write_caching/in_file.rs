//! Entries that are cached in their segment files.
//!
//! A burst can be far ahead of the disk, so such an entry leaves the memory of the process. A bulk
//! write syncs it, and the journal then refers to it. If the log takes no bulk write, as after a
//! restart, the entry is read back for the journal.

use thalweg_consensus::{Entry, EntryKind, Role as RaftRole};
use thalweg_log::disk::Disk;
use thalweg_log::journal::{BlockBuilder, EntryKind as JournalKind, JournalEntry, Payload};
use thalweg_log::partition::EntriesRead;
use thalweg_log::write_cache::CachedEntry;
use thalweg_model::{LogIndex, Offset, Term};

use crate::group_commit::BlockAttachments;
use crate::partition::{Replica, Unwritten};

/// What the journal needs to refer to an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryInFile {
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    /// The offset of its first record.
    pub(crate) base: Offset,
    pub(crate) bytes: u32,
    checksum: u32,
}

impl EntryInFile {
    pub(super) fn of(entry: &CachedEntry) -> Self {
        Self {
            index: entry.id.index,
            term: entry.id.term,
            base: entry.base,
            bytes: entry.bytes,
            checksum: entry.checksum,
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Frees the memory of consecutive entries that the segment file has. A leader's Raft group keeps
    /// them until a majority has them.
    pub(super) fn leave_in_file(&mut self, entries: &[EntryInFile]) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        for item in self.unwritten.iter_mut().rev() {
            let index = match item {
                Unwritten::Entry(entry, _) => entry.index,
                Unwritten::InFile(_) => break,
                Unwritten::Created(_)
                | Unwritten::HardState(_)
                | Unwritten::Replicated(_)
                | Unwritten::Truncate { .. }
                | Unwritten::Snapshot(_)
                | Unwritten::Ready(..) => continue,
            };
            let Some(at) = index.0.checked_sub(first.index.0) else {
                break;
            };
            if let Some(&entry) = usize::try_from(at).ok().and_then(|at| entries.get(at)) {
                self.in_file_bytes += u64::from(entry.bytes);
                *item = Unwritten::InFile(entry);
            }
        }
        if self.group.role() != RaftRole::Leader {
            self.group.forget_entries(last.index);
        }
    }

    /// Puts a reference into the block if the entry is synced, and otherwise queues it again with its
    /// batches.
    pub(crate) fn write_from_file(
        &mut self,
        entry: EntryInFile,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
    ) -> Result<(), String> {
        let (index, term, base_offset) = (entry.index, entry.term, Some(entry.base));
        self.in_file_bytes -= u64::from(entry.bytes);
        if index <= self.synced_to {
            block.push(&JournalEntry {
                group: self.id,
                index,
                term,
                kind: JournalKind::Append { base_offset },
                payload: Payload::InSegment {
                    bytes: entry.bytes,
                    crc: entry.checksum,
                },
            });
            attachments.referenced_bytes += u64::from(entry.bytes);
            return Ok(());
        }

        let read = self.log.entries(index, index.next(), u64::MAX);
        let read = read.and_then(EntriesRead::perform);
        for stored in
            read.map_err(|error| format!("it cannot be read from its segment: {error}"))?
        {
            let entry = Entry {
                index,
                term,
                kind: EntryKind::Data,
                data: stored.payload,
            };
            (self.unwritten).push_front(Unwritten::Entry(entry, base_offset));
        }
        Ok(())
    }
}
