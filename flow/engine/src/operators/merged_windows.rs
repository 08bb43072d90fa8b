//! Window aggregates that merge partial results.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{MergedWindows, Time, WindowShape, Windows};

use super::windows::{closing_time, local_time};
use super::{Accumulators, Logic, Result, Scope};
use crate::state::{decode, decode_int, decode_into, ints};

pub(super) fn create(plan: MergedWindows) -> Box<dyn Logic> {
    let grouping = Grouping {
        time: plan.time,
        bounds: plan.bounds,
        accumulators: Accumulators::new(plan.calls, false),
    };
    match plan.shape {
        WindowShape::Panes(windows) => Box::new(Panes { grouping, windows }),
        WindowShape::Sessions(gap) => Box::new(Sessions { grouping, gap }),
    }
}

struct Grouping {
    time: Time,
    bounds: Vec<Option<usize>>,
    accumulators: Accumulators,
}

impl Grouping {
    fn closes(&self, scope: &Scope, end: i64) -> i64 {
        closing_time(self.time.clock, end, scope.zone)
    }

    fn set_timer(&self, scope: &mut Scope, end: i64) {
        scope.set_timer(self.time.clock, self.closes(scope, end));
    }

    fn emit(&self, scope: &mut Scope, start: i64, end: i64, state: &[Value]) -> Result {
        let (times, mut key) = ([start, end, self.closes(scope, end)], &scope.key[..]);
        let mut values = Vec::with_capacity(self.bounds.len() + state.len());
        values.extend(self.bounds.iter().map(|bound| match bound {
            Some(bound) => Value::millis(times[*bound]),
            None => codec::take(&mut key).expect("the key has the other columns"),
        }));
        let values = self.accumulators.results(scope, state, values)?;
        scope.emit(Kind::Insert, values);
        Ok(())
    }
}

/// A pane is one step long. The entry `end` holds its accumulators, and the cell the end of the next window to emit.
struct Panes {
    grouping: Grouping,
    windows: Windows,
}

impl Panes {
    fn floor(&self, time: i64, length: i64) -> i64 {
        time - (time - self.windows.offset).rem_euclid(length)
    }

    fn window_start(&self, end: i64) -> i64 {
        if self.windows.cumulative {
            self.floor(end - 1, self.windows.size)
        } else {
            end - self.windows.size
        }
    }

    fn next_end(scope: &mut Scope) -> Result<Option<i64>> {
        Ok(scope.cells.get(&scope.key)?.map(decode_int))
    }

    fn schedule(&self, scope: &mut Scope, end: i64) -> Result {
        self.grouping.set_timer(scope, end);
        scope.set_cell(&[end.into()])
    }
}

impl Logic for Panes {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let (grouping, step) = (&self.grouping, self.windows.step);
        let at = local_time(grouping.time, &row.values, &scope.context, scope.zone)?;
        let pane = self.floor(at, step) + step;
        let (name, mut state) = (ints(&[pane]), std::mem::take(&mut scope.scratch));
        if let Some(stored) = scope.sorted.get(&scope.key, &name)? {
            decode_into(&mut state, stored);
        } else {
            let mut ends = (0..)
                .map(|steps| pane + steps * step)
                .take_while(|end| self.window_start(*end) <= at);
            let Some(open) = ends
                .find(|end| !scope.has_passed(grouping.time.clock, grouping.closes(scope, *end)))
            else {
                scope.late_rows += 1;
                return Ok(());
            };
            if Self::next_end(scope)?.is_none_or(|next| open < next) {
                self.schedule(scope, open)?;
            }
            state.resize(grouping.accumulators.width(), Value::Null);
        }
        grouping
            .accumulators
            .apply(scope, &mut state, &row.values, 1)?;
        scope.put(&name, &state)?;
        state.clear();
        scope.scratch = state;
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let grouping = &self.grouping;
        let Some(end) = Self::next_end(scope)?.filter(|end| grouping.closes(scope, *end) <= time)
        else {
            return Ok(());
        };
        let following = end + self.windows.step;
        let (outdated, mut has_outdated) = (self.window_start(following), false);
        let (mut state, mut next) = (grouping.accumulators.empty(), None);
        for (name, partial) in scope.range(&[], &[])? {
            let pane = decode_int(name);
            if pane > outdated {
                next.get_or_insert(pane.max(following));
            } else {
                has_outdated = true;
            }
            if pane > end {
                break;
            }
            grouping.accumulators.merge(&mut state, &decode(partial));
        }
        grouping.emit(scope, self.window_start(end), end, &state)?;
        if has_outdated {
            scope.discard(&[], &ints(&[outdated]))?;
        }
        match next {
            Some(next) => self.schedule(scope, next),
            None => scope.clear(),
        }
    }
}

/// The entry `start` holds a session's end and then its accumulators.
struct Sessions {
    grouping: Grouping,
    gap: i64,
}

impl Logic for Sessions {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let grouping = &self.grouping;
        let at = local_time(grouping.time, &row.values, &scope.context, scope.zone)?;
        let (mut start, end) = (at, at + self.gap);
        let mut state = std::mem::take(&mut scope.scratch);
        // The row touches at most one session that starts after it, and one that does not.
        let mut later = None;
        for (name, session) in scope
            .range(&[], &ints(&[end]))?
            .rev()
            .take_while(|(_, session)| decode_int(session) >= at)
        {
            if state.is_empty() {
                decode_into(&mut state, session);
            } else {
                grouping
                    .accumulators
                    .merge(&mut state[1..], &decode(session)[1..]);
            }
            match decode_int(name) {
                other if other > at => later = Some(other),
                other => start = other,
            }
        }
        if let Some(later) = later {
            scope.remove(&ints(&[later]))?;
        }
        if state.is_empty() {
            if scope.drops_late(grouping.time.clock, grouping.closes(scope, end)) {
                return Ok(());
            }
            grouping.set_timer(scope, end);
            state.push(end.into());
            state.extend(grouping.accumulators.empty());
        }
        state[0] = end.max(state[0].as_int()).into();
        grouping
            .accumulators
            .apply(scope, &mut state[1..], &row.values, 1)?;
        scope.put(&ints(&[start]), &state)?;
        state.clear();
        scope.scratch = state;
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        loop {
            let Some((name, session)) = scope.range(&[], &[])?.next() else {
                return Ok(());
            };
            let (start, end, state) = (decode_int(name), decode_int(session), decode(session));
            if self.grouping.closes(scope, end) > time {
                self.grouping.set_timer(scope, end);
                return Ok(());
            }
            scope.remove(&ints(&[start]))?;
            self.grouping.emit(scope, start, end, &state[1..])?;
        }
    }
}
