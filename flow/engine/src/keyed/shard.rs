//! Processes the rows and timers of one thread's keys.

use flow_model::Row;
use flow_plan::Clock;

use super::{Run, Shard, Shared};
use crate::event::{Body, Event, Failure, TOUCHED_ROWS, touch};
use crate::state::decode_int;

/// What is read ahead for more rows would leave the cache before its use.
const READ_AHEAD_ROWS_MAX: usize = 512;

impl Shard {
    /// Processes its part of a batch, and counts what each event emits.
    pub(super) fn process(&mut self, shared: &Shared, events: Vec<Event>) -> Result<(), Failure> {
        self.counts.reserve(events.len());
        let mut events = events.into_iter();
        while events.len() > 0 {
            let count = events.len().min(READ_AHEAD_ROWS_MAX);
            self.read_ahead(shared, &events.as_slice()[..count]);
            for index in 0..count {
                if index % TOUCHED_ROWS == 0 {
                    touch(&events.as_slice()[..events.len().min(TOUCHED_ROWS)]);
                }
                let event = events.next().expect("they were counted");
                let before = self.scope.output.len();
                self.on_event(shared, event)?;
                self.counts.push(self.scope.output.len() - before);
            }
        }
        Ok(())
    }

    /// Starts a batch.
    pub(super) fn begin(&mut self, shared: &Shared, now_ms: i64) -> Result<(), Failure> {
        self.scope.context.now_ms = now_ms;
        self.expire(shared).map_err(|cause| (0, cause))
    }

    /// Brings the state of the rows' keys from the store into the cache, in the order of the keys,
    /// and from there into the processor's cache, so that those misses overlap.
    pub(super) fn read_ahead(&mut self, shared: &Shared, events: &[Event]) {
        let (cells, sorted) = (&mut self.scope.cells, &mut self.scope.sorted);
        if [cells.start_batch(), sorted.start_batch()] == [false; 2] {
            return;
        }
        let (mut bytes, mut rows) = (Vec::new(), Vec::new());
        for event in events.iter().take(READ_AHEAD_ROWS_MAX) {
            if let Body::Row(row) = &event.body {
                let start = bytes.len();
                shared.append_key(&mut bytes, event.side, row);
                rows.push((start..bytes.len(), event.side));
            }
        }
        let keys = Vec::from_iter(rows.iter().map(|(span, _)| &bytes[span.clone()]));
        cells.read_ahead(&keys);
        sorted.read_ahead(&keys);
        if shared.ttl_ms.is_some() {
            self.written.read_ahead(&keys);
        }
        let lists = rows
            .iter()
            .map(|(_, side)| shared.logic.list_read_by(*side));
        sorted.load_lists((keys.iter().zip(lists)).filter_map(|(key, list)| Some([*key, list?])));
    }

    /// Ends a batch with the timers of the wall clock.
    pub(super) fn end(&mut self, shared: &Shared) -> Result<(), Failure> {
        // More rows may arrive in the current millisecond.
        let passed_ms = self.scope.context.now_ms - 1;
        self.fire(shared, Clock::Processing, passed_ms)
            .map_err(|cause| (0, cause))
    }

    /// Stores and emits the updates that are held back.
    pub(super) fn settle(
        &mut self,
        shared: &Shared,
        output: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        for (key, held) in self.scope.held.take_all() {
            key[..].clone_into(&mut self.scope.key);
            let settled = shared.logic.settle(&mut self.scope, held);
            settled.map_err(|cause| (0, cause))?;
            // With an origin of their own, a sink does not compare the rows with those of other keys.
            self.take_output(output.len(), output);
        }
        Ok(())
    }

    #[inline]
    pub(super) fn take_output(&mut self, origin: usize, output: &mut Vec<Event>) {
        if !self.scope.output.is_empty() {
            let rows = self.scope.output.drain(..);
            output.extend(rows.map(|row| Event::new(origin, Body::Row(row))));
        }
    }

    #[inline]
    fn on_event(&mut self, shared: &Shared, event: Event) -> Result<(), Failure> {
        let done = match event.body {
            Body::Row(row) => self.on_row(shared, event.side, row),
            Body::Watermark(time) if time > self.scope.context.watermark || time == i64::MAX => {
                self.scope.context.watermark = time;
                self.fire(shared, Clock::Event, time)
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

    fn fire(&mut self, shared: &Shared, clock: Clock, now: i64) -> Result<(), String> {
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
            let before = self.scope.output.len();
            shared.logic.on_timer(&mut self.scope, time)?;
            let (timer, rows) = ((time, key), self.scope.output.len() - before);
            if shared.shard_count > 1 && rows > 0 {
                self.runs.push(Run { timer, rows });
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
}
