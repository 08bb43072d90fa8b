//! Checks the original sequence numbers of idempotent producers on topics with transforms.
//!
//! A chain's output is stored without gaps, and its last record keeps the batch's last sequence
//! number, so the log knows each producer's progress. The log does not know of batches that were
//! filtered out entirely; those are tracked here while this node leads the partition. After a
//! leader change, a batch after a gap may follow such a batch, or may have overtaken one that is
//! still in flight. Its first attempt therefore gets a retriable error, so that any earlier batch
//! arrives first.
//!
//! An overtaken batch can still arrive later, so an old sequence number does not prove that a batch
//! is a duplicate. Only the log's recent batches and those that this leader processed do.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::producers::{ProducerError, ProducerState, RecentBatch};
use thalweg_model::batch::BatchHeader;
use thalweg_model::{ProducerEpoch, ProducerId, Tick};

/// Producers that are remembered for one partition: 50 bytes each.
const PRODUCERS_MAX: usize = 10_000;

/// How long to wait for an earlier batch. A connection's in-flight batches have arrived by then.
const IN_FLIGHT_TIME_MAX: Duration = Duration::from_secs(5);

/// The sequence state of one partition's producers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sequences {
    progress: BTreeMap<ProducerId, ProducerProgress>,
    postponed: BTreeMap<ProducerId, Postponed>,
}

#[derive(Clone, Copy, Debug)]
struct ProducerProgress {
    epoch: ProducerEpoch,
    /// The last sequence number that was processed.
    last: i32,
    /// The last sequence number in the log at that time.
    in_log: Option<i32>,
    /// How many consecutive sequence numbers, ending with `last`, this leader has processed.
    processed: i64,
}

/// The first batch of a producer that may have overtaken another, or was refused.
#[derive(Clone, Copy, Debug)]
struct Postponed {
    epoch: ProducerEpoch,
    first: i32,
    at: Tick,
}

/// The result of checking a batch's sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceCheck {
    /// It is the next one.
    Next,
    /// It was processed before. Carries the stored batch, if the log still tracks one.
    Duplicate(Option<RecentBatch>),
    /// A later batch was processed. This one was either processed too or overtaken, so it can
    /// neither be stored nor be taken for a duplicate.
    Late,
    /// The client must retry it, because an earlier batch may still arrive.
    RetryLater,
    /// Its sequence, epoch or transaction state is invalid.
    Refused(ProducerError),
}

/// How far `to` is ahead of `from`. Sequence numbers wrap around.
fn distance(from: i32, to: i32) -> i64 {
    (i64::from(to) - i64::from(from)).rem_euclid(1 << 31)
}

/// Whether `one` precedes `other`.
pub(crate) fn is_before(one: i32, other: i32) -> bool {
    (1..1 << 30).contains(&distance(one, other))
}

/// Subtracts `records` from a sequence number, with wraparound.
pub(crate) fn sequence_before(sequence: i32, records: usize) -> i32 {
    let records = i64::try_from(records).expect("a batch has few records");
    let before = (i64::from(sequence) - records).rem_euclid(1 << 31);
    i32::try_from(before).expect("31 bits fit")
}

/// The last number that the log has of a producer in this epoch.
fn last_in_log(state: Option<&ProducerState>, epoch: ProducerEpoch) -> Option<i32> {
    let state = state.filter(|state| state.epoch == epoch)?;
    state.last_sequence()
}

impl Sequences {
    /// Checks a batch's sequence number. `state` is the producer's state in the log.
    pub(crate) fn check(
        &mut self,
        batch: &BatchHeader,
        state: Option<&ProducerState>,
        now: Tick,
    ) -> SequenceCheck {
        let Some(stamp) = batch.producer() else {
            return SequenceCheck::Next;
        };

        let (first, last) = (stamp.base_sequence, batch.last_sequence());
        let known = self.progress.get(&stamp.id).copied();
        let epochs = [
            state.map(|state| state.epoch),
            known.map(|known| known.epoch),
        ];
        if let Some(current) = epochs.into_iter().flatten().max()
            && stamp.epoch < current
        {
            return SequenceCheck::Refused(ProducerError::InvalidEpoch {
                producer: stamp.id,
                epoch: stamp.epoch,
                current,
            });
        }

        let in_log = last_in_log(state, stamp.epoch);
        if let Some(state) = state.filter(|_| in_log.is_some()) {
            let mut recent = state.recent().iter();
            if let Some(same) = recent.find(|recent| recent.last_sequence == last) {
                return SequenceCheck::Duplicate(Some(*same));
            }
        }

        let known = known.filter(|known| known.epoch == stamp.epoch && known.in_log == in_log);
        let reached = known.map(|known| known.last).or(in_log);
        if reached.is_some_and(|reached| !is_before(reached, last)) {
            return if known.is_some_and(|known| distance(first, known.last) < known.processed) {
                SequenceCheck::Duplicate(None)
            } else {
                SequenceCheck::Late
            };
        }

        if state.is_some_and(|state| state.txn_first.is_some())
            && !batch.attributes.is_transactional()
        {
            let producer = stamp.id;
            return SequenceCheck::Refused(ProducerError::InvalidTxnState { producer });
        }

        let expected = reached.map_or(
            0,
            |reached| if reached == i32::MAX { 0 } else { reached + 1 },
        );
        if first == expected {
            return SequenceCheck::Next;
        }
        let overlaps = reached.is_some_and(|reached| !is_before(reached, first));
        if known.is_some() || overlaps {
            return SequenceCheck::Refused(ProducerError::OutOfOrderSequence {
                producer: stamp.id,
                sequence: first,
                last: reached,
            });
        }

        let batch = Postponed {
            epoch: stamp.epoch,
            first,
            at: now,
        };
        self.postpone(stamp.id, batch)
    }

    fn postpone(&mut self, producer: ProducerId, batch: Postponed) -> SequenceCheck {
        if self.postponed.len() >= PRODUCERS_MAX {
            self.postponed.clear();
        }
        let earlier = self.postponed.entry(producer).or_insert(batch);
        if earlier.epoch != batch.epoch || is_before(batch.first, earlier.first) {
            *earlier = batch;
            return SequenceCheck::RetryLater;
        }
        // Accept the retry of the earliest postponed batch, or any batch once an earlier one can no
        // longer be in flight.
        let is_retry = earlier.first == batch.first && earlier.at != batch.at;
        if is_retry || batch.at.since(earlier.at) > IN_FLIGHT_TIME_MAX {
            *earlier = batch;
            SequenceCheck::Next
        } else {
            SequenceCheck::RetryLater
        }
    }

    /// Records that the next batch was refused with a retriable error, so that the producer's later
    /// batches wait for its retry.
    pub(crate) fn record_refusal(&mut self, batch: &BatchHeader, now: Tick) {
        let Some(stamp) = batch.producer() else {
            return;
        };
        if self.postponed.len() >= PRODUCERS_MAX {
            self.postponed.clear();
        }
        let refused = Postponed {
            epoch: stamp.epoch,
            first: stamp.base_sequence,
            at: now,
        };
        self.postponed.insert(stamp.id, refused);
    }

    /// Records that a batch was processed. `state` is the producer's state in the log afterwards.
    pub(crate) fn record(&mut self, batch: &BatchHeader, state: Option<&ProducerState>) {
        let Some(stamp) = batch.producer() else {
            return;
        };
        self.postponed.remove(&stamp.id);
        let adjacent = self.progress.get(&stamp.id).filter(|before| {
            before.epoch == stamp.epoch && distance(before.last, stamp.base_sequence) == 1
        });
        let processed_before = adjacent.map_or(0, |before| before.processed);

        if self.progress.len() >= PRODUCERS_MAX && !self.progress.contains_key(&stamp.id) {
            // The log still has the progress of most producers.
            self.progress.clear();
        }

        let reached = ProducerProgress {
            epoch: stamp.epoch,
            last: batch.last_sequence(),
            in_log: last_in_log(state, stamp.epoch),
            processed: processed_before + i64::from(batch.last_offset_delta) + 1,
        };
        self.progress.insert(stamp.id, reached);
    }

    /// Clears all state after a leader change.
    pub(crate) fn clear(&mut self) {
        self.progress.clear();
        self.postponed.clear();
    }

    /// Whether any producer's progress is ahead of the log.
    pub(crate) fn is_ahead(&self) -> bool {
        let mut reached = self.progress.values();
        reached.any(|reached| reached.in_log != Some(reached.last))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Timestamp;
    use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};

    use super::*;

    /// A batch of ten records.
    fn batch(epoch: i16, first: i32) -> BatchHeader {
        let mut builder = BatchBuilder::new(BatchOptions {
            producer: Some(ProducerStamp {
                id: ProducerId(7),
                epoch: ProducerEpoch(epoch),
                base_sequence: first,
            }),
            ..BatchOptions::default()
        });
        for _ in 0..10 {
            builder.push(&NewRecord {
                timestamp: Timestamp(1),
                key: None,
                value: None,
                headers: &[],
            });
        }
        *builder.finish().unwrap().header()
    }

    fn second(second: u64) -> Tick {
        Tick::default().after(Duration::from_secs(second))
    }

    fn is_out_of_order(check: SequenceCheck) -> bool {
        matches!(
            check,
            SequenceCheck::Refused(ProducerError::OutOfOrderSequence { .. })
        )
    }

    #[test]
    fn fully_filtered_batches_advance_sequence_and_are_deduplicated() {
        let mut sequences = Sequences::default();
        for first in [0, 10, 20] {
            assert_eq!(
                sequences.check(&batch(0, first), None, second(1)),
                SequenceCheck::Next
            );
            sequences.record(&batch(0, first), None);
        }
        let mut check = |epoch, first| sequences.check(&batch(epoch, first), None, second(1));
        assert_eq!(check(0, 10), SequenceCheck::Duplicate(None));
        assert!(is_out_of_order(check(0, 40)));
        assert!(is_out_of_order(check(0, 25)));
        assert_eq!(check(0, 30), SequenceCheck::Next);
        assert_eq!(check(1, 0), SequenceCheck::Next);
        assert!(sequences.is_ahead());
    }

    #[test]
    fn batch_after_unknown_gap_is_accepted_on_retry() {
        let mut sequences = Sequences::default();
        let mut check = |first, at| sequences.check(&batch(0, first), None, second(at));
        // The client retries all of its in-flight batches each time.
        for first in [30, 40, 50] {
            assert_eq!(check(first, 1), SequenceCheck::RetryLater);
        }
        assert_eq!(check(20, 2), SequenceCheck::RetryLater, "an earlier one");
        assert_eq!(check(30, 2), SequenceCheck::RetryLater);
        assert_eq!(check(20, 3), SequenceCheck::Next);
        sequences.record(&batch(0, 20), None);
        let next = sequences.check(&batch(0, 30), None, second(3));
        assert_eq!(next, SequenceCheck::Next);
    }

    #[test]
    fn later_batch_waits_for_one_that_is_refused_repeatedly() {
        let mut sequences = Sequences::default();
        for at in [1, 4, 7, 10] {
            let first = sequences.check(&batch(0, 0), None, second(at));
            assert_eq!(first, SequenceCheck::Next);
            sequences.record_refusal(&batch(0, 0), second(at));
            let later = sequences.check(&batch(0, 10), None, second(at));
            assert_eq!(later, SequenceCheck::RetryLater);
        }
    }

    #[test]
    fn wait_for_abandoned_batch_expires() {
        let mut sequences = Sequences::default();
        let mut check = |first, at| sequences.check(&batch(0, first), None, second(at));
        assert_eq!(check(20, 1), SequenceCheck::RetryLater);
        assert_eq!(check(30, 3), SequenceCheck::RetryLater);
        assert_eq!(check(30, 7), SequenceCheck::Next);
    }

    #[test]
    fn overtaken_batch_is_never_acknowledged_as_duplicate() {
        let mut sequences = Sequences::default();
        for at in [1, 2] {
            sequences.check(&batch(0, 50), None, second(at));
        }
        sequences.record(&batch(0, 50), None);
        assert_eq!(
            sequences.check(&batch(0, 60), None, second(3)),
            SequenceCheck::Next
        );
        sequences.record(&batch(0, 60), None);
        let mut check = |first| sequences.check(&batch(0, first), None, second(3));
        for first in [0, 40, 49] {
            assert_eq!(check(first), SequenceCheck::Late);
        }
        assert_eq!(check(50), SequenceCheck::Duplicate(None));
        assert_eq!(check(70), SequenceCheck::Next);
    }

    #[test]
    fn processed_range_wraps_around_and_ends_at_a_gap() {
        let mut sequences = Sequences::default();
        for first in [i32::MAX - 29, i32::MAX - 9, 0] {
            sequences.record(&batch(0, first), None);
        }
        let mut check = |first| sequences.check(&batch(0, first), None, second(1));
        assert_eq!(check(i32::MAX - 9), SequenceCheck::Duplicate(None));
        assert_eq!(check(i32::MAX - 19), SequenceCheck::Late);
    }

    #[test]
    fn sequence_numbers_wrap_around() {
        assert_eq!(sequence_before(3, 5), i32::MAX - 1);
        assert_eq!(sequence_before(9, 9), 0);
        assert!(is_before(i32::MAX, 3));
        assert!(!is_before(3, 3));
    }
}
