//! A batch does not overtake an earlier one of its producer that was refused for a passing cause.
//!
//! A client has several batches under way. If the first is refused because the partition is not served here yet, and the
//! second comes when it is, a partition that does not know the producer takes the second for its first, and the first
//! never fits again (KAFKA-15591). So a refused batch is remembered for as long as others may be on their way, and those
//! behind it are refused, too: the client sends all of them again, in order. Whoever was refused nothing may begin
//! anywhere, as a producer does whose topic was deleted and made again.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId, Tick};
use thalweg_wire::produce::TopicRef;

use super::sequences::is_before;

/// How long a refused batch is remembered: what its connection had under way has arrived by then, and nobody who gave the
/// batch up is kept waiting.
const REMEMBERED: Duration = Duration::from_secs(5);

/// Refused batches that are remembered: 100 bytes each.
const REFUSED_MAX: usize = 10_000;

/// The first refused batch of each producer and partition.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// By producer and number of the partition; the topics of one producer are few.
    refused: BTreeMap<(ProducerId, i32), Vec<Refused>>,
    count: usize,
    newest: Tick,
}

#[derive(Debug)]
struct Refused {
    topic: TopicRef,
    epoch: ProducerEpoch,
    sequence: i32,
    at: Tick,
}

impl Refusals {
    /// Whether nobody was refused anything of late, as is usual.
    pub(super) fn is_empty(&self) -> bool {
        self.refused.is_empty()
    }

    /// Notes that a batch was refused for a passing cause.
    pub(super) fn note(&mut self, batch: ProducerStamp, topic: &TopicRef, index: i32, now: Tick) {
        self.forget_old(now);
        if self.count == REFUSED_MAX {
            return;
        }
        self.newest = now;
        let refused = self.refused.entry((batch.id, index)).or_default();
        match refused.iter_mut().find(|refused| refused.topic == *topic) {
            Some(known) => {
                if known.epoch != batch.epoch || !is_before(known.sequence, batch.base_sequence) {
                    (known.epoch, known.sequence) = (batch.epoch, batch.base_sequence);
                }
                known.at = now;
            }
            None => {
                self.count += 1;
                refused.push(Refused {
                    topic: match topic {
                        TopicRef::Name(name) => TopicRef::Name(name.detached()),
                        TopicRef::Id(id) => TopicRef::Id(*id),
                    },
                    epoch: batch.epoch,
                    sequence: batch.base_sequence,
                    at: now,
                });
            }
        }
    }

    /// The sequence number of the refused batch that has to come before this one, if there is one.
    pub(super) fn awaited_before(
        &mut self,
        batch: ProducerStamp,
        topic: &TopicRef,
        index: i32,
        now: Tick,
    ) -> Option<i32> {
        self.forget_old(now);
        let refused = self.refused.get_mut(&(batch.id, index))?;
        let at = refused.iter().position(|refused| refused.topic == *topic)?;
        let first = &refused[at];
        let overtakes = first.epoch == batch.epoch
            && is_before(first.sequence, batch.base_sequence)
            && now.since(first.at) < REMEMBERED;
        if overtakes {
            return Some(first.sequence);
        }
        refused.swap_remove(at);
        self.count -= 1;
        if refused.is_empty() {
            self.refused.remove(&(batch.id, index));
        }
        None
    }

    fn forget_old(&mut self, now: Tick) {
        if now.since(self.newest) >= REMEMBERED {
            self.refused.clear();
            self.count = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_wire::Str;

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
    fn later_batches_wait_for_the_first_that_was_refused() {
        let topic = TopicRef::Name(Str::from("t"));
        let mut refusals = Refusals::default();
        assert_eq!(
            refusals.awaited_before(batch(0, 40), &topic, 0, second(1)),
            None
        );
        refusals.note(batch(0, 10), &topic, 0, second(1));
        refusals.note(batch(0, 20), &topic, 0, second(1));
        let mut awaited =
            |stamp, topic, index| refusals.awaited_before(stamp, topic, index, second(2));
        assert_eq!(awaited(batch(0, 20), &topic, 0), Some(10));
        assert_eq!(awaited(batch(0, 20), &topic, 1), None, "another partition");
        let other = TopicRef::Name(Str::from("u"));
        assert_eq!(awaited(batch(0, 20), &other, 0), None, "another topic");
        assert_eq!(
            awaited(batch(0, 10), &topic, 0),
            None,
            "this is the first one"
        );
        assert_eq!(awaited(batch(0, 20), &topic, 0), None, "which has come");
    }

    #[test]
    fn whoever_gave_a_batch_up_goes_on() {
        let topic = TopicRef::Id(thalweg_model::Uuid::from_bytes([1; 16]));
        let mut refusals = Refusals::default();
        refusals.note(batch(0, 10), &topic, 0, second(1));
        assert_eq!(
            refusals.awaited_before(batch(1, 20), &topic, 0, second(1)),
            None,
            "a new epoch"
        );
        refusals.note(batch(1, i32::MAX), &topic, 0, second(1));
        assert_eq!(
            refusals.awaited_before(batch(1, 5), &topic, 0, second(5)),
            Some(i32::MAX)
        );
        assert_eq!(
            refusals.awaited_before(batch(1, 5), &topic, 0, second(6)),
            None,
            "too long ago"
        );
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut refusals = Refusals::default();
        for index in 0..20_000 {
            let topic = TopicRef::Name(Str::from("t"));
            refusals.note(batch(0, 10), &topic, index, second(1));
        }
        assert_eq!(refusals.refused.len(), REFUSED_MAX);
    }
}
