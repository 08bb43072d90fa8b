//! Tracks how far one partition has been forwarded. Forwarding resumes at the core's log end; the
//! progress that the edge node stores only decides which records it may delete.

use std::ops::Range;

use thalweg_model::Offset;
use thalweg_model::Timestamp;
use thalweg_model::batch::{StoredBatch, TimestampType};

/// Whether the edge has the core's last batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The edge has the same batch.
    Same,
    /// The edge has other records at that offset, or its log ends earlier.
    Different,
    /// One side has deleted or compacted it.
    Unknown,
}

/// The end of the core's partition, in the edge's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoreEnd {
    /// The offset after the last record.
    pub offset: Offset,
    /// The checksum and arrival time of the last batch, if it is as it arrived.
    pub last: Option<(u32, Timestamp)>,
}

impl CoreEnd {
    /// Compares with the edge's first committed batch from the core's last offset on, which the
    /// edge has not deleted.
    #[must_use]
    pub fn compare(self, own: Option<&StoredBatch>, is_compacted: bool) -> Comparison {
        let own = own.filter(|own| own.header().first_offset() < self.offset);
        match (own, self.last) {
            (Some(own), _) if own.header().next_offset() != self.offset => Comparison::Different,
            (Some(own), Some((crc, arrival))) if !own.header().is_compacted() => {
                let kinds = [TimestampType::CreateTime, TimestampType::LogAppendTime];
                let is_same = |kind| {
                    own.restamped_for_core(Offset::ZERO, arrival, kind)
                        .header()
                        .crc
                        == crc
                };
                if kinds.into_iter().any(is_same) {
                    Comparison::Same
                } else {
                    Comparison::Different
                }
            }
            (None, Some(_)) if !is_compacted => Comparison::Different,
            _ => Comparison::Unknown,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// The core's log end must be requested.
    #[default]
    Unsure,
    /// The core's log ends here.
    Following(Offset),
    /// The core has records that this log never had.
    Diverged,
}

/// The stored progress of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// See [`Progress::next`].
    pub next: Offset,
    /// See [`Progress::dropped`].
    pub dropped: u64,
    /// Records from here on were never sent. It is set from a start until the core's end is
    /// accepted, and its removal must be stored before the next push.
    pub unsent_from: Option<Offset>,
}

/// One partition's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    state: State,
    next: Offset,
    /// The highest `next` so far. Everything below was forwarded or counted as dropped.
    settled: Offset,
    dropped: u64,
    /// This log has sent nothing from here on. If the core has more, that came from another copy of
    /// the log.
    unsent_from: Offset,
    /// Whether the core's end was accepted since the start, or since the logs diverged.
    is_accepted: bool,
}

impl Progress {
    /// Continues after a restart. `log_end` is the end before any new record; in a backup, `saved`
    /// may be ahead of it.
    #[must_use]
    pub fn resumed(saved: Saved, log_end: Offset) -> Self {
        let next = saved.next.min(log_end);
        Self {
            state: State::Unsure,
            next,
            settled: next,
            dropped: saved.dropped,
            unsent_from: saved.unsent_from.unwrap_or(log_end).min(log_end),
            is_accepted: false,
        }
    }

    /// The state to store for the next start.
    #[must_use]
    pub fn saved(&self) -> Saved {
        Saved {
            next: self.next,
            dropped: self.dropped,
            unsent_from: (!self.is_accepted).then_some(self.unsent_from),
        }
    }

    /// Where unsent records begin.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.next
    }

    /// Offsets that were deleted before the core confirmed them.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// The log end that the next push names. Without one, no records may be sent.
    #[must_use]
    pub fn expected_end(&self) -> Option<Offset> {
        match self.state {
            State::Following(end) => Some(end),
            State::Unsure | State::Diverged => None,
        }
    }

    /// Whether only an operator can make it continue.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.state == State::Diverged
    }

    /// A request failed, and may have been carried out.
    pub fn on_request_failed(&mut self) {
        if !self.has_diverged() {
            self.state = State::Unsure;
        }
    }

    /// Handles the core's report of its committed log end.
    pub fn on_core_end(&mut self, end: Offset, comparison: Comparison) {
        let has_diverged = match comparison {
            Comparison::Same => false,
            Comparison::Different => true,
            // Only records that this log may have sent are skipped.
            Comparison::Unknown => {
                end > self.next && (self.has_diverged() || end > self.unsent_from)
            }
        };
        self.is_accepted = !has_diverged;
        if has_diverged {
            self.state = State::Diverged;
        } else {
            self.next = end;
            self.on_push(end);
            self.on_forwarded(end, end);
        }
    }

    /// Records below `next` are about to be sent.
    pub fn on_push(&mut self, next: Offset) {
        self.unsent_from = self.unsent_from.max(next);
    }

    /// The core has committed records up to `end`. Only markers and aborted records lie between
    /// there and `next`.
    pub fn on_forwarded(&mut self, end: Offset, next: Offset) {
        self.state = State::Following(end);
        self.next = self.next.max(next);
        self.settled = self.settled.max(next);
    }

    /// The edge's log begins here. Returns the offsets that are newly lost.
    pub fn on_log_start(&mut self, start: Offset) -> Option<Range<Offset>> {
        self.next = self.next.max(start);
        let lost = self.settled..start;
        self.settled = self.settled.max(start);
        self.dropped += u64::try_from(start - lost.start).unwrap_or(0);
        (!lost.is_empty()).then_some(lost)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// An edge, a core, and a network that loses, delays and repeats requests. Each record is its
    /// offset.
    #[derive(Default)]
    struct World {
        log: Range<i64>,
        progress: Progress,
        saved: Saved,
        core: Vec<i64>,
        delayed: Vec<(i64, Range<i64>)>,
    }

    /// Which messages of an exchange arrive.
    #[derive(Clone, Copy)]
    struct Delivery {
        request: bool,
        response: bool,
    }

    impl World {
        fn core_end(&self) -> i64 {
            self.core.last().map_or(0, |last| last + 1)
        }

        fn deliver(&mut self, (expected, records): (i64, Range<i64>)) -> bool {
            let is_next = expected == self.core_end();
            self.core.extend(records.filter(|_| is_next));
            is_next
        }

        fn exchange(&mut self, delivery: Delivery) {
            self.progress.on_log_start(Offset::new(self.log.start));
            let Some(expected) = self.progress.expected_end() else {
                let end = Offset::new(self.core_end());
                return self.progress.on_core_end(end, Comparison::Unknown);
            };
            if self.saved.unsent_from.is_some() {
                self.saved = self.progress.saved();
            }
            let from = self.progress.next().value();
            let push = (expected.value(), from..self.log.end.min(from + 3));
            self.progress.on_push(Offset::new(push.1.end));
            self.delayed.push(push.clone());
            if delivery.request && self.deliver(push.clone()) && delivery.response {
                let (end, next) = (Offset::new(self.core_end()), Offset::new(push.1.end));
                self.progress.on_forwarded(end, next);
            } else {
                self.progress.on_request_failed();
            }
        }

        fn step(&mut self, action: u8, pick: usize, drops: bool) {
            match action {
                0 | 1 => self.log.end += 2,
                2..=5 => self.exchange(Delivery {
                    request: !pick.is_multiple_of(4),
                    response: !pick.is_multiple_of(3),
                }),
                6 => {
                    let push = self.delayed.iter().rev().nth(pick % 8).cloned();
                    push.map(|push| self.deliver(push));
                }
                7 => self.saved = self.progress.saved(),
                8 => self.progress = Progress::resumed(self.saved, Offset::new(self.log.end)),
                9 if drops => self.log.start = self.log.end.min(self.log.start + 4),
                _ => self.log.start = self.log.start.max(self.saved.next.value()),
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(31), ..ProptestConfig::default() })]

        #[test]
        fn each_record_arrives_once_or_is_counted_as_dropped(
            steps in prop::collection::vec((0..11_u8, 0..1000_usize), 0..200),
            drops: bool,
        ) {
            let mut world = World::default();
            for (action, pick) in steps {
                world.step(action, pick, drops);
            }
            (0..200).for_each(|_| world.exchange(Delivery { request: true, response: true }));
            prop_assert!(world.core.is_sorted_by(|a, b| a < b));
            prop_assert!(world.log.clone().all(|record| world.core.contains(&record)));
            let missing = world.log.end.unsigned_abs() - world.core.len() as u64;
            prop_assert!(missing <= world.progress.dropped());
            prop_assert!(drops || world.progress.dropped() == 0);
        }
    }

    fn resumed(next: i64, log_end: i64) -> Progress {
        let saved = Saved {
            next: Offset::new(next),
            ..Saved::default()
        };
        Progress::resumed(saved, Offset::new(log_end))
    }

    #[test]
    fn a_restored_log_is_noticed_without_a_batch_to_compare() {
        for (core_end, has_diverged) in [(5, false), (6, true)] {
            // It ended at 5, grew while it was offline, and was started again.
            let mut progress = Progress::resumed(resumed(3, 5).saved(), Offset::new(20));
            progress.on_core_end(Offset::new(core_end), Comparison::Unknown);
            assert_eq!(progress.has_diverged(), has_diverged);
            assert_eq!(progress.saved().unsent_from.is_some(), has_diverged);
        }
        assert_eq!(resumed(9, 5).next(), Offset::new(5));
    }

    #[test]
    fn a_diverged_log_continues_only_from_its_own_position() {
        let mut progress = resumed(3, 10);
        progress.on_core_end(Offset::new(8), Comparison::Different);
        progress.on_request_failed();
        progress.on_core_end(Offset::new(8), Comparison::Unknown);
        assert!(progress.has_diverged() && progress.expected_end().is_none());
        progress.on_core_end(Offset::new(3), Comparison::Unknown);
        assert_eq!(progress.expected_end(), Some(Offset::new(3)));
    }
}
