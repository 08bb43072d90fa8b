//! Sequence numbers of idempotent producers, as they were sent.
//!
//! What a chain leaves of a batch is stored without gaps, and its last record keeps its number, so that the log knows how far a
//! producer is. It does not know of batches of which nothing was left. Those are remembered here as long as this node leads the
//! partition. After that, a batch behind a gap may follow such a one, or may have overtaken one that is still under way: the first time
//! it is sent back with an error that the client repeats by itself, and whatever belongs before it comes first.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::producers::{ProducerError, ProducerState, RecentBatch};
use thalweg_model::batch::BatchHeader;
use thalweg_model::{ProducerEpoch, ProducerId, Tick};

/// Producers that are remembered for one partition: 50 bytes each.
const PRODUCERS_MAX: usize = 10_000;

/// How long an earlier batch may still come: what a connection had under way has arrived by then.
const AWAITED: Duration = Duration::from_secs(5);

/// What is known of the producers of one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sequences {
    reached: BTreeMap<ProducerId, Reached>,
    sent_back: BTreeMap<ProducerId, SentBack>,
}

#[derive(Clone, Copy, Debug)]
struct Reached {
    epoch: ProducerEpoch,
    /// The last sequence number that was dealt with.
    last: i32,
    /// The last one that the log had then.
    in_log: Option<i32>,
    /// Numbers that were passed over, the first and the last: batches that were dropped before, or one that was overtaken.
    skipped: Option<(i32, i32)>,
}

/// The first batch of a producer that may have overtaken another.
#[derive(Clone, Copy, Debug)]
struct SentBack {
    epoch: ProducerEpoch,
    first: i32,
    /// The number that was expected in its place.
    expected: i32,
    at: Tick,
}

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// It is the next one.
    Next,
    /// It was dealt with before; where it is, if the log has something of it and knows.
    Repeated(Option<RecentBatch>),
    /// The client is to send it again: an earlier one may still come.
    Early,
    /// It does not fit.
    Refused(ProducerError),
}

/// Whether `one` comes before `other`; sequence numbers begin again after the largest.
pub(crate) fn is_before(one: i32, other: i32) -> bool {
    let ahead = (i64::from(other) - i64::from(one)).rem_euclid(1 << 31);
    (1..1 << 30).contains(&ahead)
}

/// The number that stands so many before this one.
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
    /// Whether it is a batch's turn. `state` is what the log knows of its producer.
    pub(crate) fn look(
        &mut self,
        batch: &BatchHeader,
        state: Option<&ProducerState>,
        now: Tick,
    ) -> Turn {
        let Some(stamp) = batch.producer() else {
            return Turn::Next;
        };
        let (first, last) = (stamp.base_sequence, batch.last_sequence());
        let known = self.reached.get(&stamp.id).copied();
        let epochs = [
            state.map(|state| state.epoch),
            known.map(|known| known.epoch),
        ];
        if let Some(current) = epochs.into_iter().flatten().max()
            && stamp.epoch < current
        {
            return Turn::Refused(ProducerError::InvalidEpoch {
                producer: stamp.id,
                epoch: stamp.epoch,
                current,
            });
        }
        let in_log = last_in_log(state, stamp.epoch);
        if let Some(state) = state.filter(|_| in_log.is_some()) {
            let mut recent = state.recent().iter();
            if let Some(same) = recent.find(|recent| recent.last_sequence == last) {
                return Turn::Repeated(Some(*same));
            }
        }
        let known = known.filter(|known| known.epoch == stamp.epoch && known.in_log == in_log);
        let reached = known.map(|known| known.last).or(in_log);
        let out_of_order = Turn::Refused(ProducerError::OutOfOrderSequence {
            producer: stamp.id,
            sequence: first,
            last: reached,
        });
        if reached.is_some_and(|reached| !is_before(reached, last)) {
            let skipped = known.and_then(|known| known.skipped);
            // Nobody knows that it was dealt with: to say so might lose it.
            return if skipped
                .is_some_and(|(from, to)| !is_before(last, from) && !is_before(to, first))
            {
                out_of_order
            } else {
                Turn::Repeated(None)
            };
        }
        if state.is_some_and(|state| state.txn_first.is_some())
            && !batch.attributes.is_transactional()
        {
            let producer = stamp.id;
            return Turn::Refused(ProducerError::InvalidTxnState { producer });
        }
        let expected = reached.map_or(
            0,
            |reached| if reached == i32::MAX { 0 } else { reached + 1 },
        );
        if first == expected {
            return Turn::Next;
        }
        let overlaps = reached.is_some_and(|reached| !is_before(reached, first));
        if known.is_some() || overlaps {
            return out_of_order;
        }
        let batch = SentBack {
            epoch: stamp.epoch,
            first,
            expected,
            at: now,
        };
        self.send_back(stamp.id, batch)
    }

    fn send_back(&mut self, producer: ProducerId, batch: SentBack) -> Turn {
        if self.sent_back.len() >= PRODUCERS_MAX {
            self.sent_back.clear();
        }
        let earlier = self.sent_back.entry(producer).or_insert(batch);
        if earlier.epoch != batch.epoch || is_before(batch.first, earlier.first) {
            *earlier = batch;
            return Turn::Early;
        }
        // The one that was sent back first comes again, or nothing came before this one for long enough.
        let is_its_turn = earlier.first == batch.first && earlier.at != batch.at;
        if is_its_turn || batch.at.since(earlier.at) > AWAITED {
            *earlier = batch;
            Turn::Next
        } else {
            Turn::Early
        }
    }

    /// Notes that a batch was dealt with. `state` is what the log knows of its producer from now on.
    pub(crate) fn note(&mut self, batch: &BatchHeader, state: Option<&ProducerState>) {
        let Some(stamp) = batch.producer() else {
            return;
        };
        let before = self.reached.get(&stamp.id);
        let before = before.filter(|before| before.epoch == stamp.epoch);
        let behind_gap = self.sent_back.remove(&stamp.id);
        let behind_gap = behind_gap.filter(|batch| batch.first == stamp.base_sequence);
        let skipped = match behind_gap {
            Some(batch) => Some((batch.expected, sequence_before(batch.first, 1))),
            None => before.and_then(|before| before.skipped),
        };
        if self.reached.len() >= PRODUCERS_MAX && !self.reached.contains_key(&stamp.id) {
            // The log knows how far most of them are.
            self.reached.clear();
        }
        let reached = Reached {
            epoch: stamp.epoch,
            last: batch.last_sequence(),
            in_log: last_in_log(state, stamp.epoch),
            skipped,
        };
        self.reached.insert(stamp.id, reached);
    }

    /// Forgets everything: another node led the partition, or nobody knows what became of the last batches.
    pub(crate) fn clear(&mut self) {
        self.reached.clear();
        self.sent_back.clear();
    }

    /// Whether a producer is further than the log says.
    pub(crate) fn is_ahead(&self) -> bool {
        let mut reached = self.reached.values();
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

    fn is_out_of_order(turn: Turn) -> bool {
        matches!(
            turn,
            Turn::Refused(ProducerError::OutOfOrderSequence { .. })
        )
    }

    #[test]
    fn batches_of_which_nothing_is_left_are_followed_by_the_next_and_recognised() {
        let mut sequences = Sequences::default();
        for first in [0, 10, 20] {
            assert_eq!(
                sequences.look(&batch(0, first), None, second(1)),
                Turn::Next
            );
            sequences.note(&batch(0, first), None);
        }
        let mut look = |epoch, first| sequences.look(&batch(epoch, first), None, second(1));
        assert_eq!(look(0, 10), Turn::Repeated(None));
        assert!(is_out_of_order(look(0, 40)));
        assert!(is_out_of_order(look(0, 25)));
        assert_eq!(look(0, 30), Turn::Next);
        assert_eq!(look(1, 0), Turn::Next);
        assert!(sequences.is_ahead());
    }

    #[test]
    fn behind_a_gap_that_nobody_knows_the_first_one_comes_twice() {
        let mut sequences = Sequences::default();
        let mut look = |first, at| sequences.look(&batch(0, first), None, second(at));
        // All that was under way comes again, and again.
        for first in [30, 40, 50] {
            assert_eq!(look(first, 1), Turn::Early);
        }
        assert_eq!(look(20, 2), Turn::Early, "an earlier one");
        assert_eq!(look(30, 2), Turn::Early);
        assert_eq!(look(20, 3), Turn::Next);
        sequences.note(&batch(0, 20), None);
        let next = sequences.look(&batch(0, 30), None, second(3));
        assert_eq!(next, Turn::Next);
    }

    #[test]
    fn a_batch_that_was_given_up_is_not_awaited_for_ever() {
        let mut sequences = Sequences::default();
        let mut look = |first, at| sequences.look(&batch(0, first), None, second(at));
        assert_eq!(look(20, 1), Turn::Early);
        assert_eq!(look(30, 3), Turn::Early);
        assert_eq!(look(30, 7), Turn::Next);
    }

    #[test]
    fn a_batch_that_was_overtaken_is_never_said_to_be_stored() {
        let mut sequences = Sequences::default();
        for at in [1, 2] {
            sequences.look(&batch(0, 50), None, second(at));
        }
        sequences.note(&batch(0, 50), None);
        assert_eq!(sequences.look(&batch(0, 60), None, second(3)), Turn::Next);
        sequences.note(&batch(0, 60), None);
        let mut look = |first| sequences.look(&batch(0, first), None, second(3));
        assert!(is_out_of_order(look(40)));
        assert!(is_out_of_order(look(0)));
        assert_eq!(look(50), Turn::Repeated(None));
        assert_eq!(look(70), Turn::Next);
    }

    #[test]
    fn numbers_begin_again() {
        assert_eq!(sequence_before(3, 5), i32::MAX - 1);
        assert_eq!(sequence_before(9, 9), 0);
        assert!(is_before(i32::MAX, 3));
        assert!(!is_before(3, 3));
    }
}
