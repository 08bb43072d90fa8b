//! The ranges of one key's entries that have been read from the store.

use super::Bytes;
use super::packed::{put_part, take_part};

/// Above all names.
pub(super) const END: &[u8] = &[0xff];

/// In a packed coverage, this stands in place of the number of ranges.
const COMPLETE: u8 = u8::MAX;

/// Within a covered range, the cache is authoritative: what it lacks does not exist.
#[derive(Default)]
pub(super) struct Coverage {
    /// Set in place of one range over all names, which most keys have.
    is_complete: bool,
    /// Each from its first name to below its second. They are ascending and do not touch.
    ranges: Vec<(Bytes, Bytes)>,
}

impl Coverage {
    pub(super) fn new(is_complete: bool) -> Self {
        Self {
            is_complete,
            ranges: Vec::new(),
        }
    }

    pub(super) fn pack(&self, out: &mut Vec<u8>) {
        assert!(self.len() < COMPLETE.into(), "only small keys are packed");
        out.push(if self.is_complete {
            COMPLETE
        } else {
            self.len() as u8
        });
        for (from, to) in &self.ranges {
            put_part(out, from);
            put_part(out, to);
        }
    }

    /// Splits off what [`Self::pack`] has appended.
    pub(super) fn unpack(bytes: &mut &[u8]) -> Self {
        let count = *bytes.split_off_first().expect("it was packed");
        let mut coverage = Self::new(count == COMPLETE);
        if !coverage.is_complete {
            coverage
                .ranges
                .extend((0..count).map(|_| (take_part(bytes).into(), take_part(bytes).into())));
        }
        coverage
    }

    /// Returns the length of the names that bound its ranges.
    pub(super) fn name_bytes(&self) -> usize {
        self.ranges
            .iter()
            .map(|(from, to)| from.len() + to.len())
            .sum()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_complete && self.ranges.is_empty()
    }

    /// The number of stored ranges.
    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn contains(&self, name: &[u8]) -> bool {
        self.first_gap(name) != name
    }

    /// The lowest name from `from` on that is not covered, or [`END`].
    pub(super) fn first_gap<'a>(&'a self, from: &'a [u8]) -> &'a [u8] {
        if self.is_complete {
            return END;
        }
        let next = self.ranges.partition_point(|(_, end)| &end[..] <= from);
        match self.ranges.get(next) {
            Some((start, end)) if &start[..] <= from => end,
            _ => from,
        }
    }

    /// The lowest name from which all names below `to` are covered. That is `to` if those just
    /// below it are not.
    pub(super) fn covered_from<'a>(&'a self, to: &'a [u8]) -> &'a [u8] {
        if self.is_complete {
            return &[];
        }
        let next = self.ranges.partition_point(|(_, end)| &end[..] < to);
        match self.ranges.get(next) {
            Some((start, _)) if &start[..] < to => start,
            _ => to,
        }
    }

    /// Covers the names from `from` to below `to`.
    pub(super) fn add(&mut self, from: &[u8], to: &[u8]) {
        let first = self.ranges.partition_point(|(_, end)| &end[..] < from);
        let last = self.ranges.partition_point(|(start, _)| &start[..] <= to);
        let touched = &self.ranges[first..last];
        let from = touched.first().map_or(from, |(start, _)| from.min(start));
        let to = touched.last().map_or(to, |(_, end)| to.max(end));

        if from.is_empty() && to == END {
            (self.is_complete, self.ranges) = (true, Vec::new());
        } else {
            let merged = (Bytes::from_slice(from), Bytes::from_slice(to));
            self.ranges.splice(first..last, [merged]);
        }
    }
}
