//! Gives each thread the rows of its shard, and merges what they emit into the order of one shard.

use std::vec::IntoIter;

use flow_model::Row;
use smallvec::SmallVec;

use super::{KeyedOperator, Run, Shard, Shared};
use crate::crew::Crew;
use crate::event::{Body, Event, Failure, TOUCHED_ROWS};

/// Fewer events are processed before another thread has woken up.
const PARALLEL_EVENTS_MIN: usize = 256;

/// What an event of a batch was.
enum Step {
    /// A row of this shard.
    Row(usize),
    Watermark(i64),
}

/// What a shard has emitted for a batch and is not merged yet.
struct Emitted {
    rows: IntoIter<Row>,
    counts: IntoIter<usize>,
    runs: IntoIter<Run>,
}

impl Emitted {
    fn take(shard: &mut Shard) -> Self {
        Self {
            rows: std::mem::take(&mut shard.scope.output).into_iter(),
            counts: std::mem::take(&mut shard.counts).into_iter(),
            runs: std::mem::take(&mut shard.runs).into_iter(),
        }
    }

    fn next_count(&mut self) -> usize {
        self.counts.next().expect("each event has a count")
    }

    fn move_rows(&mut self, count: usize, origin: usize, events: &mut Vec<Event>) {
        let rows = self.rows.by_ref().take(count);
        events.extend(rows.map(|row| Event::new(origin, Body::Row(row))));
    }
}

/// Appends the rows of the timers that one event has fired in all shards. A single shard would have
/// fired the earliest timer each time, which is the earliest of the shards' next ones.
fn merge_timers(shards: &mut [Emitted], origin: usize, events: &mut Vec<Event>) {
    let mut left = SmallVec::<[usize; 8]>::from_iter(shards.iter_mut().map(Emitted::next_count));
    while let Some(first) = (0..shards.len())
        .filter(|shard| left[*shard] > 0)
        .min_by_key(|shard| &shards[*shard].runs.as_slice()[0].timer)
    {
        let run = shards[first].runs.next().expect("it was just compared");
        shards[first].move_rows(run.rows, origin, events);
        left[first] -= run.rows;
    }
}

impl Shared {
    /// Does what [`crate::event::touch`] does, for the key columns only. The other values may be for
    /// another thread.
    fn touch_keys(&self, events: &[Event]) {
        let nulls = events.iter().map(|event| match &event.body {
            Body::Row(row) => {
                let columns = self.keys[event.side].iter();
                columns.filter(|at| row.values[**at].is_null()).count()
            }
            Body::Watermark(_) => 0,
        });
        std::hint::black_box(nulls.sum::<usize>());
    }
}

impl KeyedOperator {
    pub(super) fn process_in_parallel(
        &mut self,
        crew: &Crew,
        events: Vec<Event>,
        now_ms: i64,
    ) -> Result<Vec<Event>, Failure> {
        let (shared, count) = (&self.shared, events.len());
        let share = (2 * count / self.shards.len()).min(count);
        let tasks = self.shards.iter_mut();
        let mut tasks = Vec::from_iter(tasks.map(|it| (it, Vec::with_capacity(share), Ok(()))));
        let (mut steps, mut key) = (Vec::with_capacity(count), Vec::new());
        let mut events = events.into_iter();
        for index in 0..count {
            if index % TOUCHED_ROWS == 0 {
                shared.touch_keys(&events.as_slice()[..events.len().min(TOUCHED_ROWS)]);
            }
            let event = events.next().expect("they were counted");
            match &event.body {
                Body::Watermark(time) => {
                    steps.push((event.origin, Step::Watermark(shared.delayed(*time))));
                    for (_, input, _) in &mut tasks {
                        input.push(event.clone());
                    }
                }
                Body::Row(row) => {
                    shared.key(&mut key, event.side, row);
                    let owner = shared.owner(&key);
                    steps.push((event.origin, Step::Row(owner)));
                    tasks[owner].1.push(event);
                }
            }
        }

        let work = |(shard, input, result): &mut (&mut Shard, Vec<Event>, Result<(), Failure>)| {
            *result = shard.process(shared, std::mem::take(input), now_ms);
        };
        if count >= PARALLEL_EVENTS_MIN {
            crew.each(&mut tasks, work);
        } else {
            tasks.iter_mut().for_each(work);
        }
        let failures = tasks.into_iter().filter_map(|(_, _, result)| result.err());
        failures.min().map_or_else(|| Ok(self.merge(&steps)), Err)
    }

    pub(super) fn settle_in_parallel(
        &mut self,
        crew: &Crew,
        output: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        let mut tasks = Vec::from_iter(self.shards.iter_mut().map(|it| (it, Vec::new(), Ok(()))));
        crew.each(&mut tasks, |(shard, events, result)| {
            *result = shard.settle(&self.shared, events);
        });
        for (_, events, result) in tasks {
            result?;
            let first = output.len();
            output.extend(events.into_iter().map(|event| Event {
                origin: first + event.origin,
                ..event
            }));
        }
        Ok(())
    }

    fn merge(&mut self, steps: &[(usize, Step)]) -> Vec<Event> {
        let mut shards = Vec::from_iter(self.shards.iter_mut().map(Emitted::take));
        let mut events = Vec::with_capacity(shards.iter().map(|it| it.rows.len()).sum());
        for (origin, step) in steps {
            match *step {
                Step::Row(shard) => {
                    let count = shards[shard].next_count();
                    shards[shard].move_rows(count, *origin, &mut events);
                }
                Step::Watermark(time) => {
                    merge_timers(&mut shards, *origin, &mut events);
                    events.push(Event::new(*origin, Body::Watermark(time)));
                }
            }
        }
        let last = steps.last().map_or(0, |(origin, _)| *origin);
        merge_timers(&mut shards, last, &mut events);
        assert!(
            shards.iter().all(|shard| shard.rows.len() == 0),
            "each emitted row belongs to an event or a timer"
        );
        events
    }
}
