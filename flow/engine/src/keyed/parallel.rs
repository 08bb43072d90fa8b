//! Gives each thread the rows of its shard, and merges what they emit into the order of one shard.

use std::mem::take;
use std::vec::IntoIter;

use flow_model::Row;
use smallvec::SmallVec;

use super::release::ITEM_BYTES;
use super::{KeyedOperator, Run, Shard, Shared};
use crate::crew::Crew;
use crate::event::{Body, Event, Failure, TOUCHED_ROWS, watermarks};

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
            rows: take(&mut shard.scope.output).into_iter(),
            counts: take(&mut shard.counts).into_iter(),
            runs: take(&mut shard.runs).into_iter(),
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
    /// Threads cannot stop at the same timer. So the calling thread takes each watermark whose
    /// release may need slices, and those of the last origin.
    pub(super) fn process_on_threads(
        &mut self,
        crew: &Crew,
        mut events: Vec<Event>,
        now_ms: i64,
        mut budget_bytes: usize,
    ) -> Result<Vec<Event>, Failure> {
        for shard in &mut self.shards {
            shard.begin(&self.shared, now_ms)?;
        }
        let last = events.last().map_or(0, |event| event.origin);
        let highest = watermarks(&events).max().unwrap_or(i64::MIN);
        let is_serial = |operator: &Self, event: &Event, horizon| match event.body {
            Body::Watermark(time) => time >= horizon || event.origin == last,
            Body::Row(_) => operator.must_follow_release(event),
        };

        let mut horizon = self.horizon(highest, budget_bytes);
        let first = events.iter().position(|it| is_serial(self, it, horizon));
        let mut output = Vec::new();
        for event in events.split_off(first.unwrap_or(events.len())) {
            if !is_serial(self, &event, horizon) {
                events.push(event);
                continue;
            }
            let released = self.process_in_parallel(crew, take(&mut events), &mut output)?;
            budget_bytes = budget_bytes.saturating_sub(released * ITEM_BYTES);
            if let Body::Watermark(time) = event.body {
                self.release((event.origin, time), &mut budget_bytes, &mut output)?;
            } else {
                self.finish_release(event.origin, &mut output)?;
                events.push(event);
            }
            horizon = self.horizon(highest, budget_bytes);
        }
        self.process_in_parallel(crew, events, &mut output)?;

        // The wall clock closes a window only after all its rows in the batch.
        for shard in &mut self.shards {
            shard.end(&self.shared)?;
            shard.counts.push(shard.scope.output.len());
        }
        let mut shards = Vec::from_iter(self.shards.iter_mut().map(Emitted::take));
        merge_timers(&mut shards, last, &mut output);
        Ok(output)
    }

    /// Returns the number of rows that the watermarks among the events have released.
    fn process_in_parallel(
        &mut self,
        crew: &Crew,
        events: Vec<Event>,
        output: &mut Vec<Event>,
    ) -> Result<usize, Failure> {
        if events.is_empty() {
            return Ok(0);
        }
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
            *result = shard.process(shared, take(input));
        };
        if count >= PARALLEL_EVENTS_MIN {
            crew.each(&mut tasks, work);
        } else {
            tasks.iter_mut().for_each(work);
        }
        let failures = tasks.into_iter().filter_map(|(_, _, result)| result.err());
        failures
            .min()
            .map_or_else(|| Ok(self.merge(&steps, output)), Err)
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

    /// Returns the number of rows that timers have emitted.
    fn merge(&mut self, steps: &[(usize, Step)], events: &mut Vec<Event>) -> usize {
        let mut shards = Vec::from_iter(self.shards.iter_mut().map(Emitted::take));
        events.reserve(shards.iter().map(|it| it.rows.len()).sum());
        let mut released = 0;
        for (origin, step) in steps {
            match *step {
                Step::Row(shard) => {
                    let count = shards[shard].next_count();
                    shards[shard].move_rows(count, *origin, events);
                }
                Step::Watermark(time) => {
                    let before = events.len();
                    merge_timers(&mut shards, *origin, events);
                    released += events.len() - before;
                    events.push(Event::new(*origin, Body::Watermark(time)));
                }
            }
        }
        assert!(
            shards.iter().all(|shard| shard.rows.len() == 0),
            "each emitted row belongs to an event or a timer"
        );
        released
    }
}
