//! Fires the timers that a watermark has passed, in slices of bounded memory.
//!
//! The timers that a slice leaves stay in the state, so an epoch may end between two slices. Only
//! the last one passes the watermark on. An earlier watermark, which the input never had, could end
//! a later operator's session too soon.
//!
//! Rows arrive between two slices if watermarks follow each row. Results must not depend on that, so
//! a row that could meet the state of a due timer, or overtake its result, makes the release finish
//! first, whatever memory that takes.

use flow_plan::{Keyed, WindowShape};

use super::KeyedOperator;
use crate::event::{Body, Event, Failure};
use crate::operators::meets_due_timers;

/// What a timer or an emitted row is taken to cost.
pub(super) const ITEM_BYTES: usize = 512;

impl KeyedOperator {
    /// Advances to the watermark `time`, as far as `budget_bytes` allows.
    pub(super) fn release(
        &mut self,
        (origin, time): (usize, i64),
        budget_bytes: &mut usize,
        output: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        let current = self.shards[0].scope.context.watermark;
        if time > current || time == i64::MAX || self.is_releasing {
            for shard in &mut self.shards {
                shard.scope.context.watermark = time.max(current);
            }
            let next = self.fire_slice(origin, budget_bytes, output);
            let next = next.map_err(|cause| (origin, cause))?;
            (self.is_releasing, self.releasing_to) = (next.is_some(), time);
        }
        if !self.is_releasing {
            output.push(Event::new(
                origin,
                Body::Watermark(self.shared.delayed(time)),
            ));
        }
        Ok(())
    }

    /// Returns the lowest watermark, up to `highest`, that may fire more timers than `budget_bytes`
    /// allows.
    pub(super) fn horizon(&self, highest: i64, budget_bytes: usize) -> i64 {
        if self.is_releasing {
            return i64::MIN;
        }
        let count = budget_bytes / ITEM_BYTES / self.shards.len();
        let shards = self.shards.iter();
        let by_count = shards.filter_map(|it| it.scope.event_timers.time_behind(count, highest));
        // The timer of such a window sets the next one, so a leap of the watermark fires many.
        let current = self.shards[0].scope.context.watermark;
        let by_step = match &self.plan {
            Keyed::MergedWindows(merged) => match merged.shape {
                WindowShape::Panes(it) | WindowShape::Growing(it) | WindowShape::Sliding(it) => {
                    Some(current.saturating_add(it.step))
                }
                WindowShape::Sessions(_) => None,
            },
            _ => None,
        };
        by_count.chain(by_step).min().unwrap_or(i64::MAX)
    }

    /// Whether the event is a row whose result could differ if it overtook the timers that are left.
    #[inline]
    pub(super) fn must_follow_release(&self, event: &Event) -> bool {
        self.is_releasing
            && matches!(&event.body, Body::Row(row)
                if meets_due_timers(&self.plan, &self.shards[0].scope, event.side, &row.values))
    }

    /// Fires all timers that are left, and emits the watermark that they have held back.
    pub(super) fn finish_release(
        &mut self,
        origin: usize,
        output: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        let mut unlimited = usize::MAX;
        self.release((origin, self.releasing_to), &mut unlimited, output)
    }

    /// Returns the time of the first due timer that is left.
    fn fire_slice(
        &mut self,
        origin: usize,
        budget_bytes: &mut usize,
        output: &mut Vec<Event>,
    ) -> Result<Option<i64>, String> {
        loop {
            // Timers fire in the order of a single shard, whatever the number of threads.
            let mut first = None;
            for (index, shard) in self.shards.iter_mut().enumerate() {
                let owns = |key: &[u8]| self.shared.owner(key) == index;
                let scope = &mut shard.scope;
                if let Some(timer) = scope.event_timers.peek(scope.context.watermark, owns)?
                    && first.is_none_or(|(other, _)| timer < other)
                {
                    first = Some((timer, index));
                }
            }
            let Some((&(time, _), index)) = first else {
                return Ok(None);
            };
            if *budget_bytes == 0 {
                return Ok(Some(time));
            }

            let shard = &mut self.shards[index];
            let (cached, emitted) = (shard.scope.cache_bytes(), output.len());
            let (fired, key) = shard.scope.event_timers.pop_peeked();
            assert!(
                fired <= shard.scope.context.watermark,
                "a timer fires only when the watermark has reached it"
            );
            key[..].clone_into(&mut shard.scope.key);
            self.shared.logic.on_timer(&mut shard.scope, time)?;
            shard.take_output(origin, output);

            let growth = shard.scope.cache_bytes().saturating_sub(cached);
            let cost = growth + (1 + output.len() - emitted) * ITEM_BYTES;
            *budget_bytes = budget_bytes.saturating_sub(cost);
        }
    }
}
