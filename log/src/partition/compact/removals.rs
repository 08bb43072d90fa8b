//! Remembers where compaction has removed records for which no later one stands in.
//!
//! The offsets are stored as passes that end at offset 0. An earlier release may have compacted the
//! log without updating them, so they hold only beside the segments that they were stored with.

use thalweg_model::{Offset, Timestamp};

use crate::disk::Disk;
use crate::partition::{LogState, PartitionLog, Pass};
use crate::segment::Compacted;

/// What a reader can miss in a log. Each field is the offset after the last record that it is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removals {
    /// The segments that compaction has rewritten.
    pub rewritten_until: Offset,
    /// The records of which the log does not know what was removed, and why.
    pub unknown_until: Offset,
    /// The tombstones that have expired.
    pub tombstones_until: Offset,
    /// The records that compaction has dropped because they had no key.
    pub keyless_until: Offset,
}

fn fingerprint(segments: impl Iterator<Item = Compacted>) -> i64 {
    let sum = segments.fold(0, |sum: u64, it| sum.wrapping_add(it.digest));
    sum.cast_signed()
}

impl Removals {
    pub(super) const NONE: Self = Self {
        rewritten_until: Offset::ZERO,
        unknown_until: Offset::ZERO,
        tombstones_until: Offset::ZERO,
        keyless_until: Offset::ZERO,
    };

    /// Returns the removals of a stored log, and its real passes.
    pub(in crate::partition) fn restore(state: &LogState) -> (Self, Vec<Pass>) {
        let (stored, passes): (Vec<Pass>, _) =
            state.passes.iter().partition(|it| it.end == Offset::ZERO);
        let mut segments = state.segments.iter();
        let expected = fingerprint(segments.clone().filter_map(|it| it.compacted));
        let last = segments.rfind(|it| it.compacted.is_some());
        let rewritten_until = last.map_or(Offset::ZERO, |it| it.next_offset);
        let offset = |pass: Pass| Offset::from_wire(pass.at.0).unwrap_or(rewritten_until);
        let removals = match stored[..] {
            [found, unknown, tombstones, keyless] if found.at.0 == expected => Self {
                rewritten_until,
                unknown_until: offset(unknown),
                tombstones_until: offset(tombstones),
                keyless_until: offset(keyless),
            },
            _ => Self {
                rewritten_until,
                unknown_until: rewritten_until,
                ..Self::NONE
            },
        };
        (removals, passes)
    }

    pub(super) fn add(&mut self, other: Self) {
        self.rewritten_until = self.rewritten_until.max(other.rewritten_until);
        self.unknown_until = self.unknown_until.max(other.unknown_until);
        self.tombstones_until = self.tombstones_until.max(other.tombstones_until);
        self.keyless_until = self.keyless_until.max(other.keyless_until);
    }
}

impl<D: Disk> PartitionLog<D> {
    /// What compaction has removed from this replica. That is unknown of mirrored records, and of
    /// those that are no longer on its disk.
    #[must_use]
    pub fn removals(&self) -> Removals {
        let mirrored_until = self.mirroring.map_or(Offset::ZERO, |mirror| {
            mirror.promotion.map_or(self.next_offset, |it| it.offset)
        });
        let mut removals = Removals {
            unknown_until: mirrored_until.max(self.local_start),
            ..Removals::NONE
        };
        removals.add(self.removals);
        removals
    }

    /// The passes to store, after the removals.
    pub(in crate::partition) fn stored_passes(&self) -> Vec<Pass> {
        let segments = self.segments.iter().filter_map(|it| it.compacted);
        let numbers = [
            fingerprint(segments.clone()),
            self.removals.unknown_until.value(),
            self.removals.tombstones_until.value(),
            self.removals.keyless_until.value(),
        ];
        let stored = numbers.map(|number| Pass {
            end: Offset::ZERO,
            at: Timestamp(number),
        });
        let count = segments.map(|_| stored.len()).next().unwrap_or(0);
        [&stored[..count], &self.passes].concat()
    }
}
