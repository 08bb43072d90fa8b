//! Takes a read of a source through the job in rounds, each of which makes about one
//! [slice](Engine::release_in_slices) of rows.
//!
//! Threads need large reads, and an operator may make any amount of rows of them. So the threads
//! stop when they have made a slice, and the remaining rows wait. What a round has made of its rows
//! decides how many the next one takes.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::vec::IntoIter;

use flow_model::{Changelog, Kind, Row};
use flow_plan::Plan;

use super::{Engine, EngineError, source_node};
use crate::Activity;
use crate::event::Failure;
use crate::segment::{CHUNK_ROWS, Lane, Passed, Route};

/// The rows for each thread in a source's first round, when nothing is known of their results.
pub(super) const FIRST_ROUND_ROWS: usize = 8;
/// The most rows of a round in a job with a join. Fewer would not be worth sharing among threads.
const JOINED_ROUND_ROWS_MAX: usize = 4 * CHUNK_ROWS;

/// Consecutive rows of a source, for [`Engine::push_prepared`].
pub struct Prepared(Chunk);

enum Chunk {
    Passed(Passed),
    /// No operator has seen these rows yet. There is at least one.
    Waiting(IntoIter<Row>),
}

impl Prepared {
    /// Makes a chunk of rows that no thread has worked on, unless there are none.
    pub fn waiting(rows: Vec<Row>) -> Option<Self> {
        (!rows.is_empty()).then(|| Self(Chunk::Waiting(rows.into_iter())))
    }
}

/// What the threads share while they take rows through a segment.
struct Round<'a> {
    route: Route<'a>,
    inspect: &'a (dyn Fn(&[Row]) + Sync),
    /// The rows that a thread takes through the segment at once.
    step_rows: usize,
    made_bytes: AtomicUsize,
    bytes_max: usize,
}

impl Round<'_> {
    fn pass(&self, lane: &mut Lane, rows: Vec<Row>) -> Prepared {
        (self.inspect)(&rows);
        let passed = self.route.prepare(lane, rows);
        self.made_bytes.fetch_add(passed.bytes, Relaxed);
        Prepared(Chunk::Passed(passed))
    }

    /// Takes rows through the segment until the round is full, and lets the others wait.
    fn offer(&self, lane: &mut Lane, rows: Vec<Row>, chunks: &mut Vec<Prepared>) {
        let mut rows = rows.into_iter();
        while rows.len() > 0 && self.made_bytes.load(Relaxed) < self.bytes_max {
            let step = match rows.len() <= self.step_rows {
                true => std::mem::take(&mut rows).collect(),
                false => rows.by_ref().take(self.step_rows).collect(),
            };
            chunks.push(self.pass(lane, step));
        }
        chunks.extend((rows.len() > 0).then(|| Prepared(Chunk::Waiting(rows))));
    }
}

/// Takes up to `count` of the rows that wait at the front, and keeps the halves of an update together.
fn take_waiting(chunks: &mut VecDeque<Prepared>, count: usize) -> Option<Vec<Row>> {
    let Prepared(Chunk::Waiting(rows)) = chunks.front_mut()? else {
        return None;
    };
    let mut taken = Vec::from_iter(rows.by_ref().take(count));
    while taken.last().is_some_and(|it| it.kind == Kind::UpdateBefore)
        && let Some(next) = rows.next()
    {
        taken.push(next);
    }
    if rows.len() == 0 {
        chunks.pop_front();
    }
    Some(taken)
}

/// Returns the most rows of a round. With a join, the last round says little about the next: after
/// any number of rows without a match, each may have thousands.
fn round_rows_max(plan: &Plan) -> usize {
    if plan.has_join() {
        JOINED_ROUND_ROWS_MAX
    } else {
        usize::MAX
    }
}

impl Engine {
    /// Returns about the number of rows that the next round of a source takes.
    pub fn round_rows(&self, source: usize) -> usize {
        self.round_rows[source]
    }

    /// Lets the next round of a source end as soon as it can after this many rows.
    pub fn shorten_round(&mut self, source: usize, rows: usize) {
        self.round_rows[source] = rows.clamp(1, self.round_rows[source]);
    }

    /// Whether the rows of a source can be [prepared](Self::prepare).
    pub fn can_prepare(&self, source: usize) -> bool {
        let (node, watermark) = source_node(&self.plan, source);
        self.segments[node].is_some()
            && self.plan.sources[source].changelog == Changelog::Append
            && watermark.is_none_or(|it| it.is_isolated())
    }

    /// Calls `decode` for each task on some thread, with the one of `decoders` that this thread owns.
    /// The rows that it emits pass the operators without state at once, on the same thread, until
    /// the round is full.
    ///
    /// Returns the result of each task, and the chunks for [`Self::push_prepared`]. It must be given
    /// them with the same `now_ms`, before any other input. Chunks that are dropped have no effect.
    pub fn prepare<Decoder: Send, Task: Send, R: Send>(
        &mut self,
        at: (usize, i64),
        decoders: &mut [Decoder],
        tasks: Vec<Task>,
        decode: impl Fn(&mut Decoder, Task, &mut dyn FnMut(Vec<Row>)) -> R + Sync,
    ) -> (Vec<R>, Vec<Prepared>) {
        let done = self.share_round(at, decoders, tasks, |round, lane, decoder, task| {
            let mut chunks = Vec::new();
            let result = decode(decoder, task, &mut |rows| {
                round.offer(lane, rows, &mut chunks)
            });
            (result, chunks)
        });
        let (results, chunks): (_, Vec<_>) = done.into_iter().unzip();
        (results, chunks.into_iter().flatten().collect())
    }

    /// Does tasks on all threads, each with its lane and its one of `owned`.
    fn share_round<T: Send, Task: Send, R: Send>(
        &mut self,
        (source, now_ms): (usize, i64),
        owned: &mut [T],
        tasks: Vec<Task>,
        work: impl Fn(&Round<'_>, &mut Lane, &mut T, Task) -> R + Sync,
    ) -> Vec<R> {
        let segment = &self.segments[source_node(&self.plan, source).0];
        let route = Route {
            segment: segment.as_ref().expect("the source can be prepared"),
            plan: &self.plan,
            nodes: &self.nodes,
        };
        let inspect = &self.inspect;
        let round = Round {
            route,
            inspect: &|rows| inspect(source, rows),
            step_rows: self.step_rows(source),
            made_bytes: AtomicUsize::new(0),
            bytes_max: self.slice_bytes,
        };
        let (now_ms, clock) = (self.now_ms.map_or(now_ms, |it| it.max(now_ms)), self.clock);
        let mut owned = Vec::from_iter(self.lanes.iter_mut().zip(owned));
        self.crew.share(&mut owned, tasks, |(lane, own), task| {
            lane.begin(now_ms, clock);
            work(&round, lane, own, task)
        })
    }

    /// Returns the rows that a thread takes through a source's segment at once.
    fn step_rows(&self, source: usize) -> usize {
        (self.round_rows[source] / self.lanes.len()).clamp(1, CHUNK_ROWS)
    }

    /// Processes the first rows of `chunks`, which are of one partition, and returns their number.
    /// The results are those of [`Self::push`]. The caller takes the output before the next round.
    ///
    /// The row of an error counts from the first row of this round.
    pub fn push_prepared(
        &mut self,
        (source, now_ms): (usize, i64),
        partition: &str,
        chunks: &mut VecDeque<Prepared>,
    ) -> Result<usize, EngineError> {
        self.made_bytes = 0;
        let count = if self.can_prepare(source) {
            self.pass_waiting((source, now_ms), chunks);
            self.push_passed((source, now_ms), partition, chunks)?
        } else {
            let rows = take_waiting(chunks, self.round_rows[source]).unwrap_or_default();
            let count = rows.len();
            self.push(source, partition, rows, now_ms)?;
            count
        };
        let row_bytes = self.made_bytes / count.max(1);
        let rows_max = round_rows_max(&self.plan);
        self.round_rows[source] = (self.slice_bytes / row_bytes.max(1)).clamp(1, rows_max);
        Ok(count)
    }

    /// Takes the rows that wait at the front through their segment, as far as one round goes.
    fn pass_waiting(&mut self, at: (usize, i64), chunks: &mut VecDeque<Prepared>) {
        let (step_rows, mut left) = (self.step_rows(at.0), self.round_rows[at.0]);
        let mut tasks = Vec::new();
        while left > 0
            && let Some(rows) = take_waiting(chunks, step_rows.min(left))
        {
            left = left.saturating_sub(rows.len());
            tasks.push((tasks.is_empty(), rows));
        }
        let owned = &mut vec![(); self.lanes.len()];
        let done = self.share_round(at, owned, tasks, |round, lane, (), (is_first, rows)| {
            let mut chunks = Vec::new();
            // Other threads may have filled the round already, and nothing goes on without these rows.
            match is_first {
                true => chunks.push(round.pass(lane, rows)),
                false => round.offer(lane, rows, &mut chunks),
            }
            chunks
        });
        for chunk in done.into_iter().flatten().rev() {
            chunks.push_front(chunk);
        }
    }

    /// Processes the chunks at the front that have passed their segment, as far as one round goes.
    fn push_passed(
        &mut self,
        (source, now_ms): (usize, i64),
        partition: &str,
        chunks: &mut VecDeque<Prepared>,
    ) -> Result<usize, EngineError> {
        let (mut passed, mut count) = (Vec::new(), 0);
        while count < self.round_rows[source]
            && let Some(Prepared(Chunk::Passed(_))) = chunks.front()
            && let Some(Prepared(Chunk::Passed(chunk))) = chunks.pop_front()
        {
            count += chunk.rows;
            self.made_bytes += chunk.bytes;
            passed.push(chunk);
        }
        self.sources[source].set(partition, Activity::Active);
        self.is_pushing = true;
        self.advance(now_ms, self.budget_bytes(), self.slice_bytes)?;
        self.read_prepared(source, partition, passed)
            .and_then(|()| self.run(self.budget_bytes(), usize::MAX))
            .map(|()| count)
            .map_err(|(row, message)| EngineError {
                row: Some(row),
                message,
            })
    }

    /// Makes the watermarks the output of the source's node, and hands the rows to the nodes behind
    /// its segment.
    fn read_prepared(
        &mut self,
        source: usize,
        partition: &str,
        chunks: Vec<Passed>,
    ) -> Result<(), Failure> {
        let stage = &mut self.stages[source_node(&self.plan, source).0];
        let (source, rows) = (&mut self.sources[source], chunks.iter().map(|it| it.rows));
        let limit = source.begin_rows(partition, rows.sum(), stage.watermark);
        let own = &mut source.set(partition, Activity::Active).watermark;
        let (mut first, mut leading_row) = (0, None);
        for chunk in &chunks {
            for &(index, time) in &chunk.leaders {
                if time > *own {
                    (*own, leading_row) = (time, Some(first + index));
                }
                stage.raise_watermark(first + index, limit.min(*own));
            }
            first += chunk.rows;
        }
        source.end_rows(stage.watermark, leading_row);

        let mut first = 0;
        for chunk in chunks {
            let outlets = chunk.outlets.map_err(|(row, cause)| (first + row, cause))?;
            self.accept(outlets, first);
            self.add_counters(&chunk.counters);
            first += chunk.rows;
        }
        Ok(())
    }
}
