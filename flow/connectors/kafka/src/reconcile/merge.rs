//! Interleaves the records of a topic's partitions by their timestamps.
//!
//! After partitions were added to a topic, a key has its older records in one partition and its
//! newer ones in another. Read in any other order, an old record could replace a new one.
//!
//! Records are merged in rounds, each up to the end offsets of one moment. So a slow partition is
//! waited for, and a timestamp in the future delays its partition for one round at most.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use flow_connector_api::table_job::TICK;
use flow_connector_api::{Record, Result};
use thalweg_client::{Client, OffsetAt};
use tokio::time::Instant;

use crate::client::{Offsets, Polled, TopicReader, list_offsets};

/// Consecutive records of one response.
pub struct Run {
    /// The response.
    pub polled: Arc<Polled>,
    /// The indexes of the records in it.
    pub records: Range<usize>,
}

impl Run {
    /// The offset behind its records.
    pub fn next_offset(&self) -> i64 {
        let next = self.polled.records.get(self.records.end);
        next.and_then(|record| record.offset)
            .unwrap_or(self.polled.next_offset)
    }
}

/// The responses of one partition that still have records to pass on.
#[derive(Default)]
struct Queue {
    responses: VecDeque<Arc<Polled>>,
    /// How many records of the first response were passed on.
    taken: usize,
    /// The offset behind what was passed on.
    offset: i64,
    /// The round lasts until this offset is reached.
    due: i64,
    /// The records before this offset take part in the round.
    known: i64,
}

impl Queue {
    /// The time of its next record. A response without one in this round comes before all others.
    fn head(&self) -> Option<i64> {
        let record = self.responses.front()?.records.get(self.taken);
        let record = record.filter(|it| it.offset < Some(self.known));
        Some(record.map_or(i64::MIN, time_of))
    }
}

fn time_of(record: &Record) -> i64 {
    record.timestamp.unwrap_or(i64::MIN)
}

/// Queues the records of each partition, and releases them in timestamp order.
pub struct Merge {
    queues: BTreeMap<i32, Queue>,
    /// The time of each queue's next record, and its partition.
    heads: BTreeSet<(i64, i32)>,
    /// The partitions whose next record is not known yet. It could be the oldest of all.
    awaited: BTreeSet<i32>,
    /// The partitions that are before their due offset.
    unfinished: BTreeSet<i32>,
    /// The number of records in the queues.
    pub held: u64,
    next_round_at: Instant,
}

impl Merge {
    /// Continues at these offsets.
    pub fn new(offsets: &Offsets) -> Self {
        let queue = |offset| Queue {
            offset,
            ..Queue::default()
        };
        Self {
            queues: offsets.iter().map(|(at, it)| (*at, queue(*it))).collect(),
            heads: BTreeSet::new(),
            awaited: BTreeSet::new(),
            unfinished: BTreeSet::new(),
            held: 0,
            next_round_at: Instant::now(),
        }
    }

    /// Begins a round if records wait for one, and returns whether it has.
    pub async fn begin_round(&mut self, client: &Client, topic: &str) -> Result<bool> {
        if !self.is_round_complete() || self.is_empty() || Instant::now() < self.next_round_at {
            return Ok(false);
        }
        // The last stable offset would leave out the records behind an open transaction.
        let due = list_offsets(client, topic, &self.queues, OffsetAt::Latest).await?;
        let known = list_offsets(client, topic, &self.queues, OffsetAt::Latest).await?;
        self.begin(&due, &known);
        self.next_round_at = Instant::now() + TICK;
        Ok(true)
    }

    /// Queues a response, and pauses its partition until that is passed on.
    pub fn receive(&mut self, polled: Polled, reader: &mut TopicReader) {
        let partition = polled.partition;
        self.push(polled);
        reader.set_paused(partition, self.holds(partition));
    }

    /// Returns the next records of the round, if they are known.
    pub fn take(&mut self, reader: &mut TopicReader) -> Option<Run> {
        let run = self.pop()?;
        reader.set_paused(run.polled.partition, self.holds(run.polled.partition));
        Some(run)
    }

    /// `due` and `known` are both end offsets. Leaders report them at different moments, so `known`
    /// is requested after `due` has arrived, and thus has all that was written before a due record.
    fn begin(&mut self, due: &Offsets, known: &Offsets) {
        self.heads.clear();
        self.awaited.clear();
        for (&partition, &due) in due {
            let queue = self.queues.entry(partition).or_default();
            (queue.due, queue.known) = (due, known[&partition].max(due));
            self.unfinished.insert(partition);
            self.enlist(partition);
        }
    }

    /// Whether all due records were passed on.
    pub fn is_round_complete(&self) -> bool {
        self.unfinished.is_empty()
    }

    /// Whether it holds no response.
    pub fn is_empty(&self) -> bool {
        self.queues.values().all(|it| it.responses.is_empty())
    }

    fn push(&mut self, polled: Polled) {
        let partition = polled.partition;
        let queue = self.queues.entry(partition).or_default();
        if polled.next_offset
            > queue
                .responses
                .back()
                .map_or(queue.offset, |it| it.next_offset)
        {
            self.held += polled.records.len() as u64;
            queue.responses.push_back(Arc::new(polled));
            self.awaited.remove(&partition);
            self.enlist(partition);
        }
    }

    /// Notes what the round still needs of a partition.
    fn enlist(&mut self, partition: i32) {
        let queue = &self.queues[&partition];
        if queue.offset >= queue.due {
            self.unfinished.remove(&partition);
        }
        if queue.offset < queue.known {
            match queue.head() {
                Some(time) => self.heads.insert((time, partition)),
                None => self.awaited.insert(partition),
            };
        }
    }

    /// Whether it has a response of the partition, which then needs no further one yet.
    fn holds(&self, partition: i32) -> bool {
        let queue = self.queues.get(&partition);
        queue.is_some_and(|queue| !queue.responses.is_empty())
    }

    /// The oldest records, unless some partition may have older ones. Of equal times, that of
    /// the lower partition is first, since keys mostly move to the added partitions.
    fn pop(&mut self) -> Option<Run> {
        if self.is_round_complete() || !self.awaited.is_empty() {
            return None;
        }
        let (_, partition) = self.heads.pop_first()?;
        let limit = self.heads.first().copied().unwrap_or((i64::MAX, i32::MAX));
        let queue = self.queues.get_mut(&partition)?;
        let polled = Arc::clone(queue.responses.front()?);

        // A record behind the due offset goes only because a due one elsewhere is newer.
        let end = if queue.offset < queue.due {
            queue.due
        } else {
            queue.known
        };
        let rest = polled.records[queue.taken..].iter();
        let count = rest
            .take_while(|it| it.offset < Some(end) && (time_of(it), partition) < limit)
            .count();
        let records = queue.taken..queue.taken + count;
        self.held -= count as u64;
        queue.taken = records.end;
        if queue.taken == polled.records.len() {
            queue.responses.pop_front();
            queue.taken = 0;
        }

        let run = Run { polled, records };
        queue.offset = run.next_offset();
        self.enlist(partition);
        Some(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(partition: i32, start: usize, times: &[i64]) -> Polled {
        let records = times
            .iter()
            .zip(start as i64..)
            .map(|(time, offset)| Record {
                timestamp: Some(*time),
                offset: Some(offset),
                ..Record::default()
            });
        Polled {
            partition,
            records: records.collect(),
            next_offset: (start + times.len()) as i64,
            leader_epochs: Default::default(),
        }
    }

    fn offsets<const N: usize>(all: [usize; N]) -> Offsets {
        (0..).zip(all.map(|it| it as i64)).collect()
    }

    /// The time and the partition of each record that can be passed on.
    fn drain(merge: &mut Merge) -> Vec<(i64, i32)> {
        let mut found = Vec::new();
        while let Some(run) = merge.pop() {
            for record in &run.polled.records[run.records.clone()] {
                assert!(record.offset < Some(run.next_offset()));
                found.push((time_of(record), run.polled.partition));
            }
        }
        found
    }

    #[test]
    fn records_come_out_once_and_by_time_however_they_are_written_and_fetched() {
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut logs, mut fetched) = ([const { Vec::new() }; 4], [0; 4]);
            let (mut merge, mut times) = (Merge::new(&offsets(fetched)), Vec::new());
            let mut unwritten = 0..200;
            for _ in 0..1000 {
                if merge.is_round_complete() {
                    // Records are written while the leaders are asked.
                    let [due, known] = [(); 2].map(|()| {
                        offsets([0, 1, 2, 3].map(|at: usize| {
                            logs[rng.usize(..3)].extend(unwritten.by_ref().take(rng.usize(..3)));
                            logs[at].len()
                        }))
                    });
                    merge.begin(&due, &known);
                }
                let at = rng.usize(..logs.len());
                let end = logs[at].len().min(fetched[at] + rng.usize(..6));
                merge.push(response(
                    at as i32,
                    fetched[at],
                    &logs[at][fetched[at]..end],
                ));
                fetched[at] = end;
                times.extend(drain(&mut merge).into_iter().map(|(time, _)| time));
            }
            assert_eq!(times, Vec::from_iter(0..200), "seed {seed}");
            assert!(merge.held == 0 && merge.is_empty());
        }
    }

    #[test]
    fn of_equal_times_the_lower_partition_is_first() {
        let mut merge = Merge::new(&offsets([0, 0]));
        merge.begin(&offsets([1, 2]), &offsets([1, 2]));
        merge.push(response(1, 0, &[1, 2]));
        merge.push(response(0, 0, &[2]));
        assert_eq!(drain(&mut merge), [(1, 1), (2, 0), (2, 1)]);
    }

    #[test]
    fn a_time_in_the_future_does_not_wait_for_later_records() {
        let mut merge = Merge::new(&offsets([0, 0]));
        merge.begin(&offsets([1, 1]), &offsets([1, 1]));
        merge.push(response(0, 0, &[99]));
        merge.push(response(1, 0, &[1, 2, 3]));
        assert_eq!(drain(&mut merge), [(1, 1), (99, 0)]);
    }
}
