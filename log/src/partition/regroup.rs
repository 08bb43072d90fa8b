//! Rebuilds the `.raft` index of a partition's only replica, by grouping its batches into entries.
//!
//! The original grouping is lost, but no other log has to match it. The segment keeps its number of
//! entries. Every batch goes into the earliest entry that can take it, and the others stay empty. So
//! no entry gets a lower term than it had, which a replay of the journal would take for a conflict,
//! and no note about an offset comes before that offset's batch.

use std::io;
use std::ops::RangeInclusive;

use thalweg_model::batch::{BatchHeader, StoredBatch};
use thalweg_model::{LogIndex, Offset, Term};

use super::PartitionLog;
use super::rebuild::Rebuilt;
use crate::checksum::{combine, crc32c};
use crate::disk::Disk;
use crate::index::{EntryRecord, encode_all};
use crate::limits::INLINE_ENTRY_BYTES_MAX;
use crate::segment::FileKind;

/// Returns the terms that the entry at an index may have, by what its Raft group knows.
pub type TermsAt<'a> = &'a dyn Fn(LogIndex) -> RangeInclusive<Term>;

/// The size up to which batches share an entry. A leader groups fewer, so the entries suffice.
const ENTRY_BYTES_MAX: usize = INLINE_ENTRY_BYTES_MAX / 4;

impl<D: Disk> PartitionLog<D> {
    pub(super) fn regroup_entries(&mut self, at: usize, terms: TermsAt<'_>) -> io::Result<Rebuilt> {
        self.write_out()?;
        let segment = &self.segments[at];
        let count = segment.entries.saved_count();
        if count != segment.checkpointed_entries {
            // Recovery would combine a part of the new records with those in the manifest.
            return Err(io::Error::other("it has changed since the last checkpoint"));
        }

        let unsaved = segment.entries.unsaved().first();
        let end = unsaved.map_or(segment.bytes, |next| next.position.into());
        let mut groups = self.group_batches(at, end)?.into_iter().peekable();
        let end_index = segment.first_index.0 + u64::from(count);
        let last_term = self.term_from(LogIndex(end_index))?;

        let mut records = Vec::new();
        let mut empty = empty_record(segment.base, 0);
        for index in (segment.first_index.0..end_index).map(LogIndex) {
            let allowed = terms(index);
            let term = groups.peek().map_or(last_term, |next| next.term);
            let term = term.clamp(*allowed.start(), *allowed.end());
            let group =
                groups.next_if(|next| next.term == term && self.may_hold(index, next.base_offset));
            let record = EntryRecord {
                index,
                term,
                ..group.unwrap_or(empty)
            };
            empty = empty_record(record.next_offset(), record.position + record.length);
            records.push(record);
        }
        if groups.next().is_some() || !records.is_sorted_by_key(|record| record.term) {
            return Err(io::Error::other(
                "the segment's batches do not fit its entries",
            ));
        }
        self.replace_file(at, FileKind::Entries, &encode_all(&records))
    }

    /// Groups the batches before position `end` into records that have no index yet.
    fn group_batches(&self, at: usize, end: u64) -> io::Result<Vec<EntryRecord>> {
        let segment = &self.segments[at];
        let mut groups: Vec<EntryRecord> = Vec::new();
        let (mut offset, mut position) = (segment.base, 0);
        self.for_each_batch(segment, end, |batch: &StoredBatch| {
            let (header, bytes) = (batch.header(), batch.bytes());
            // The batch's own checksum does not cover its epoch.
            let epoch = self.epochs.at(header.first_offset());
            if epoch.is_some_and(|epoch| epoch.value() != header.leader_epoch) {
                return Err(io::Error::other("the segment's records are damaged too"));
            }

            let term = term_of(header);
            let has_room = |last: &EntryRecord| {
                last.term == term
                    && last.length as usize + bytes.len() <= ENTRY_BYTES_MAX
                    && self.promoted_at() != Some(offset)
            };
            if !groups.last().is_some_and(has_room) {
                groups.push(EntryRecord {
                    term,
                    ..empty_record(offset, position)
                });
            }

            let group = groups.last_mut().expect("a group was begun");
            group.checksum = combine(group.checksum, crc32c(bytes), bytes.len());
            group.length += u32::try_from(bytes.len()).map_err(io::Error::other)?;
            (offset, position) = (header.next_offset(), group.position + group.length);
            group.offsets = u32::try_from(offset - group.base_offset).map_err(io::Error::other)?;
            Ok(())
        })?;
        Ok(groups)
    }

    /// Whether the entry at `index` may hold batches from `offset` on.
    fn may_hold(&self, index: LogIndex, offset: Offset) -> bool {
        let is_in_order = self.mirroring.is_none_or(|mirror| {
            let promotion = mirror
                .promotion
                .filter(|promotion| promotion.offset <= offset);
            index > promotion.map_or(mirror.opened, |promotion| promotion.index)
        });
        is_in_order && !self.internal.contains_key(&index)
    }

    /// The term of the entry at `index`, or the last term after the end of the log. If that entry's
    /// index is damaged too, this is the term with which it will begin.
    fn term_from(&self, index: LogIndex) -> io::Result<Term> {
        let Some(at) = self
            .segment_of_entry(index)
            .filter(|_| index < self.last.index)
        else {
            return Ok(self.last.term);
        };
        let next = &self.segments[at];
        let number = u32::try_from(index.0 - next.first_index.0).map_err(io::Error::other)?;
        if let Ok(record) = next
            .entries
            .get(number, &|| self.files.file(next.id(), FileKind::Entries))
        {
            return Ok(record.term);
        }

        let batch = next.scan(&self.files, 0)?.next()?;
        let of_batch = batch.map(|batch| term_of(&batch.header));
        let of_unsaved = next.entries.unsaved().first().map(|record| record.term);
        Ok(of_batch
            .into_iter()
            .chain(of_unsaved)
            .min()
            .unwrap_or(self.last.term))
    }
}

/// Epoch 0 is that of the first term, and every other epoch equals its term.
fn term_of(header: &BatchHeader) -> Term {
    Term(u64::try_from(header.leader_epoch).unwrap_or(0).max(1))
}

fn empty_record(base_offset: Offset, position: u32) -> EntryRecord {
    EntryRecord {
        index: LogIndex(0),
        term: Term(0),
        base_offset,
        offsets: 0,
        position,
        length: 0,
        checksum: 0,
    }
}
