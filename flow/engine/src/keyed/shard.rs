//! Processes the rows and timers of one thread's keys.

use flow_model::Row;
use flow_plan::Clock;

use super::{Run, Shard, Shared};
use crate::event::{Body, Event, Failure};
use crate::state::{Name, decode_int};

/// What is read ahead for more rows would leave the cache before its use.
const READ_AHEAD_ROWS_MAX: usize = 512;

impl Shard {
    pub(super) fn process(
        &mut self,
        shared: &Shared,
        events: Vec<(usize, Event)>,
        last_step: usize,
        now_ms: i64,
    ) -> Result<(), Failure> {
        self.begin(shared, now_ms)?;
        for (step, event) in events {
            self.on_event(shared, event, step)?;
            self.end_run(step, None);
        }
        self.end(shared, last_step)
    }

    /// Starts a batch.
    pub(super) fn begin(&mut self, shared: &Shared, now_ms: i64) -> Result<(), Failure> {
        self.scope.context.now_ms = now_ms;
        self.expire(shared).map_err(|cause| (0, cause))
    }

    /// Brings the state of the rows' keys into the processor's cache. Its misses then overlap, and
    /// do not stall each row in turn.
    pub(super) fn read_ahead(&self, shared: &Shared, events: &[Event]) {
        let (cells, sorted) = (&self.scope.cells, &self.scope.sorted);
        if !cells.is_large() && !sorted.is_large() {
            return;
        }
        let (mut bytes, mut spans) = (Vec::new(), Vec::new());
        for event in events.iter().take(READ_AHEAD_ROWS_MAX) {
            if let Body::Row(row) = &event.body {
                let start = bytes.len();
                shared.append_key(&mut bytes, event.side, row);
                spans.push(start..bytes.len());
            }
        }
        let keys = Vec::from_iter(spans.into_iter().map(|span| &bytes[span]));
        cells.read_ahead(&keys);
        sorted.read_ahead(&keys);
    }

    /// Ends a batch with the timers of the wall clock.
    pub(super) fn end(&mut self, shared: &Shared, step: usize) -> Result<(), Failure> {
        // More rows may arrive in the current millisecond.
        let passed_ms = self.scope.context.now_ms - 1;
        self.fire(shared, Clock::Processing, passed_ms, step)
            .map_err(|cause| (0, cause))
    }

    #[inline]
    pub(super) fn take_output(&mut self, origin: usize, output: &mut Vec<Event>) {
        if !self.scope.output.is_empty() {
            let rows = self.scope.output.drain(..);
            output.extend(rows.map(|row| Event::new(origin, Body::Row(row))));
        }
    }

    #[inline]
    fn on_event(&mut self, shared: &Shared, event: Event, step: usize) -> Result<(), Failure> {
        let done = match event.body {
            Body::Row(row) => self.on_row(shared, event.side, row),
            Body::Watermark(time) if time > self.scope.context.watermark || time == i64::MAX => {
                self.scope.context.watermark = time;
                self.fire(shared, Clock::Event, time, step)
            }
            Body::Watermark(_) => Ok(()),
        };
        done.map_err(|cause| (event.origin, cause))
    }

    pub(super) fn on_row(&mut self, shared: &Shared, side: usize, row: Row) -> Result<(), String> {
        let scope = &mut self.scope;
        shared.key(&mut scope.key, side, &row);
        if shared.ttl_ms.is_some() && !row.kind.adds() && self.written.get(&scope.key)?.is_none() {
            scope.unmatched_retractions += 1;
        }

        let writes = scope.cells.writes + scope.sorted.writes;
        shared.logic.on_row(scope, side, row)?;
        if let Some(ttl) = shared
            .ttl_ms
            .filter(|_| scope.cells.writes + scope.sorted.writes > writes)
        {
            if self.written.get(&scope.key)?.is_none() {
                self.expiries
                    .set(scope.context.now_ms.saturating_add(ttl), &scope.key);
            }
            self.written
                .set(&scope.key, Some(&[scope.context.now_ms.into()]))?;
        }
        Ok(())
    }

    fn fire(&mut self, shared: &Shared, clock: Clock, now: i64, step: usize) -> Result<(), String> {
        loop {
            let timers = if clock == Clock::Processing {
                &mut self.scope.clock_timers
            } else {
                &mut self.scope.event_timers
            };
            let Some((time, key)) = timers.pop(now, |key| shared.owner(key) == self.index)? else {
                return Ok(());
            };
            key[..].clone_into(&mut self.scope.key);
            shared.logic.on_timer(&mut self.scope, time)?;
            if shared.shard_count > 1 {
                self.end_run(step, Some((time, key)));
            }
        }
    }

    fn expire(&mut self, shared: &Shared) -> Result<(), String> {
        let (Some(ttl), now) = (shared.ttl_ms, self.scope.context.now_ms) else {
            return Ok(());
        };
        while let Some((_, key)) = self
            .expiries
            .pop(now, |key| shared.owner(key) == self.index)?
        {
            let deadline = self
                .written
                .get(&key)?
                .map_or(now, |time| decode_int(time).saturating_add(ttl));
            if deadline > now {
                self.expiries.set(deadline, &key);
            } else {
                key[..].clone_into(&mut self.scope.key);
                self.scope.clear()?;
                self.written.set(&key, None)?;
            }
        }
        Ok(())
    }

    fn end_run(&mut self, step: usize, timer: Option<(i64, Name)>) {
        let end = self.scope.output.len();
        if end > self.runs.last().map_or(0, |run| run.end) {
            self.runs.push(Run {
                step,
                timer,
                shard: self.index,
                end,
            });
        }
    }
}
