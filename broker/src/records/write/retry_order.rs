//! Keeps a batch from overtaking an earlier one of its producer that failed with a retriable error.
//!
//! A client has several batches in flight. Suppose the first is rejected because the partition is
//! not served here yet, and the second arrives once it is. A partition that does not know the
//! producer would accept the second as its first, and the retry of the first would then always be
//! out of order (KAFKA-15591). So a rejected batch is remembered while others may be in flight, and
//! those after it are rejected too: the client resends all of them in order. A producer without a
//! rejected batch may start at any sequence, as it does when its topic was deleted and recreated.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId, Tick, Uuid};
use thalweg_wire::Str;
use thalweg_wire::produce::TopicRef;

use super::sequences::is_before;

/// How long a rejected batch is remembered: long enough for its connection's in-flight batches to
/// arrive, and short enough not to block a producer that abandoned it.
const RETENTION: Duration = Duration::from_secs(5);

/// Refused batches that are remembered: 100 bytes each.
const REFUSED_MAX: usize = 10_000;

/// The first refused batch of each producer and partition.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    refused: BTreeMap<Key, Refused>,
    newest: Tick,
}

/// A producer, a partition's index, and either the id or the name of its topic.
type Key = (ProducerId, i32, Uuid, Str);

fn key(producer: ProducerId, topic: &TopicRef, index: i32) -> Key {
    match topic {
        TopicRef::Name(name) => (producer, index, Uuid::NIL, name.clone()),
        TopicRef::Id(id) => (producer, index, *id, Str::default()),
    }
}

#[derive(Debug)]
struct Refused {
    epoch: ProducerEpoch,
    sequence: i32,
    at: Tick,
}

impl Refusals {
    /// Whether no batch was rejected recently, which is the usual case.
    pub(super) fn is_empty(&self) -> bool {
        self.refused.is_empty()
    }

    /// Records that a batch failed with a retriable error.
    pub(super) fn record(&mut self, batch: ProducerStamp, topic: &TopicRef, index: i32, now: Tick) {
        self.expire(now);
        if self.refused.len() == REFUSED_MAX {
            return;
        }

        self.newest = now;
        let (producer, index, id, name) = key(batch.id, topic, index);
        let entry = self.refused.entry((producer, index, id, name.detached()));
        let known = entry.or_insert(Refused {
            epoch: batch.epoch,
            sequence: batch.base_sequence,
            at: now,
        });
        if known.epoch != batch.epoch || !is_before(known.sequence, batch.base_sequence) {
            (known.epoch, known.sequence) = (batch.epoch, batch.base_sequence);
        }
        known.at = now;
    }

    /// The sequence number of the refused batch that has to come before this one, if there is one.
    pub(super) fn blocking_sequence(
        &mut self,
        batch: ProducerStamp,
        topic: &TopicRef,
        index: i32,
        now: Tick,
    ) -> Option<i32> {
        self.expire(now);
        let key = key(batch.id, topic, index);
        let first = self.refused.get(&key)?;
        let overtakes = first.epoch == batch.epoch
            && is_before(first.sequence, batch.base_sequence)
            && now.since(first.at) < RETENTION;
        if overtakes {
            return Some(first.sequence);
        }
        self.refused.remove(&key);
        None
    }

    fn expire(&mut self, now: Tick) {
        if now.since(self.newest) >= RETENTION {
            self.refused.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(epoch: i16, sequence: i32) -> ProducerStamp {
        ProducerStamp {
            id: ProducerId(7),
            epoch: ProducerEpoch(epoch),
            base_sequence: sequence,
        }
    }

    fn second(second: u64) -> Tick {
        Tick::default().after(Duration::from_secs(second))
    }

    #[test]
    fn later_batches_wait_for_retry_of_first_rejected() {
        let topic = TopicRef::Name(Str::from("t"));
        let mut refusals = Refusals::default();
        assert_eq!(
            refusals.blocking_sequence(batch(0, 40), &topic, 0, second(1)),
            None
        );

        refusals.record(batch(0, 10), &topic, 0, second(1));
        refusals.record(batch(0, 20), &topic, 0, second(1));
        let mut blocking =
            |stamp, topic, index| refusals.blocking_sequence(stamp, topic, index, second(2));
        assert_eq!(blocking(batch(0, 20), &topic, 0), Some(10));
        assert_eq!(blocking(batch(0, 20), &topic, 1), None, "another partition");
        let other = TopicRef::Name(Str::from("u"));
        assert_eq!(blocking(batch(0, 20), &other, 0), None, "another topic");
        assert_eq!(
            blocking(batch(0, 10), &topic, 0),
            None,
            "this is the first one"
        );
        assert_eq!(
            blocking(batch(0, 20), &topic, 0),
            None,
            "the first one was retried"
        );
    }

    #[test]
    fn new_epoch_or_expiry_unblocks_producer() {
        let topic = TopicRef::Id(Uuid::from_bytes([1; 16]));
        let mut refusals = Refusals::default();
        refusals.record(batch(0, 10), &topic, 0, second(1));
        assert_eq!(
            refusals.blocking_sequence(batch(1, 20), &topic, 0, second(1)),
            None,
            "a new epoch"
        );
        refusals.record(batch(1, i32::MAX), &topic, 0, second(1));
        assert_eq!(
            refusals.blocking_sequence(batch(1, 5), &topic, 0, second(5)),
            Some(i32::MAX)
        );
        assert_eq!(
            refusals.blocking_sequence(batch(1, 5), &topic, 0, second(6)),
            None,
            "too long ago"
        );
    }

    #[test]
    fn remembered_rejections_are_bounded() {
        let mut refusals = Refusals::default();
        for index in 0..20_000 {
            let topic = TopicRef::Name(Str::from("t"));
            refusals.record(batch(0, 10), &topic, index, second(1));
        }
        assert_eq!(refusals.refused.len(), REFUSED_MAX);
    }
}
