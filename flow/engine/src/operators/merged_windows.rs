//! Window aggregates that merge partial results.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{MergedWindows, Time, WindowShape, Windows};

use super::accumulators::UserFunctions;
use super::windows::{closing_time, local_time, window_time};
use super::{Accumulators, Logic, Result, Scope};
use crate::event::Event;
use crate::state::{decode, decode_int, decode_into, ints};

pub(super) fn create(plan: MergedWindows, functions: UserFunctions<'_>) -> Box<dyn Logic> {
    let retracts = matches!(plan.shape, WindowShape::Sliding(_));
    let grouping = Grouping {
        time: plan.time,
        bounds: plan.bounds,
        accumulators: Accumulators::new(plan.calls, retracts, functions),
    };
    match plan.shape {
        WindowShape::Panes(windows) => Box::new(Panes { grouping, windows }),
        WindowShape::Growing(windows) => Box::new(Growing(Panes { grouping, windows })),
        WindowShape::Sliding(windows) => Box::new(Sliding(Growing(Panes { grouping, windows }))),
        WindowShape::Sessions(gap) => Box::new(Sessions { grouping, gap }),
    }
}

/// The time column and the aggregates that all kinds of merged window have.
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
        let (times, mut key) = (
            [start, end, window_time(self.time.clock, end, scope.zone)],
            &scope.key[..],
        );
        let mut values = Vec::with_capacity(self.bounds.len() + state.len());
        values.extend(self.bounds.iter().map(|bound| match bound {
            Some(bound) => Value::millis(times[*bound]),
            None => codec::take(&mut key).expect("the key has the other columns"),
        }));
        let values = self.accumulators.results_or_tickets(scope, state, values)?;
        scope.emit(Kind::Insert, values);
        Ok(())
    }
}

/// A pane is one step long. The entry `end` holds its accumulators, and the cell the end of the
/// next window to emit. The emitted panes of a cumulating window become one.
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

    /// The end of the first window of a row that is still open. A row without one is late.
    fn first_open(&self, scope: &mut Scope, at: i64) -> Option<i64> {
        let (grouping, step) = (&self.grouping, self.windows.step);
        let open = (1..)
            .map(|steps| self.floor(at, step) + steps * step)
            .take_while(|end| self.window_start(*end) <= at)
            .find(|end| !scope.has_passed(grouping.time.clock, grouping.closes(scope, *end)));
        scope.late_rows += u64::from(open.is_none());
        open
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
            let Some(open) = self.first_open(scope, at) else {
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
        Value::clear(&mut state);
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
        let (outdated, last) = (self.window_start(following), ints(&[end]));
        let mut state = grouping.accumulators.empty();
        let accumulators = &grouping.accumulators;
        let merge = |(_, partial)| accumulators.merge(&mut state, &decode(partial));
        // Flink's order, which shows in sums of floating-point numbers.
        if self.windows.cumulative {
            scope.range(&[], &last)?.for_each(merge);
            scope.discard(&[], &last)?;
            scope.put(&last, &state)?;
        } else {
            scope.range(&[], &last)?.rev().for_each(merge);
        }
        grouping.emit(scope, self.window_start(end), end, &state)?;
        scope.discard(&[], &ints(&[outdated]))?;
        let next = scope.sorted.first(&scope.key, &[], &[])?;
        let next = next.map(|(name, _)| decode_int(name).max(following));
        match next {
            Some(next) => self.schedule(scope, next),
            None => scope.clear(),
        }
    }
}

/// The cell holds the end of the next window to emit, and then the accumulators of the last one.
/// Entries `WAITING, end, number` hold the rows that are new in a window.
struct Growing(Panes);

const WAITING: i64 = -1;

impl Growing {
    fn schedule(&self, scope: &mut Scope, end: i64, state: &[Value]) -> Result {
        self.0.grouping.set_timer(scope, end);
        scope.set_cell(&[&[end.into()], state].concat())
    }
}

impl Logic for Growing {
    /// The other kinds of merged window take no function that the user wrote.
    fn complete(&self, scope: &mut Scope, output: &mut Vec<Event>) -> Result {
        self.0.grouping.accumulators.redeem_output(scope, output)
    }

    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let grouping = &self.0.grouping;
        let at = local_time(grouping.time, &row.values, &scope.context, scope.zone)?;
        let Some(open) = self.0.first_open(scope, at) else {
            return Ok(());
        };
        // Once a window was emitted, the next one is scheduled and no earlier one is open.
        if Panes::next_end(scope)?.is_none_or(|next| open < next) {
            self.schedule(scope, open, &grouping.accumulators.empty())?;
        }
        scope.append(ints(&[WAITING, open]), &row.values)
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let (Panes { grouping, windows }, waiting) = (&self.0, ints(&[WAITING]));
        let Some(mut state) = scope
            .cell()?
            .filter(|cell| grouping.closes(scope, cell[0].as_int()) <= time)
        else {
            return Ok(());
        };
        let end = state.remove(0).as_int();
        for (_, values) in scope.take(&waiting, &ints(&[WAITING, end]))? {
            grouping.accumulators.apply(scope, &mut state, &values, 1)?;
        }
        let start = self.0.window_start(end);
        grouping.emit(scope, start, end, &state)?;
        if end < start + windows.size {
            return self.schedule(scope, end + windows.step, &state);
        }
        Accumulators::discard(scope)?;
        let next = scope.sorted.first(&scope.key, &waiting, &waiting)?;
        let next = next.map(|(name, _)| decode_int(&name[waiting.len()..]));
        match next {
            Some(next) => self.schedule(scope, next, &grouping.accumulators.empty()),
            None => scope.clear(),
        }
    }
}

/// As [`Growing`]. Entries `LEAVING, end, number` hold the rows of the last window, by the first
/// that lacks them.
struct Sliding(Growing);

const LEAVING: i64 = -2;

impl Logic for Sliding {
    fn on_row(&self, scope: &mut Scope, side: usize, mut row: Row) -> Result {
        let panes = &self.0.0;
        let at = local_time(panes.grouping.time, &row.values, &scope.context, scope.zone)?;
        let Windows { size, step, .. } = panes.windows;
        row.values
            .push((panes.floor(at, step) + size + step).into());
        self.0.on_row(scope, side, row)
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let (Panes { grouping, windows }, waiting) = (&self.0.0, ints(&[WAITING]));
        let cell = scope.cell()?;
        let Some(mut state) = cell.filter(|cell| grouping.closes(scope, cell[0].as_int()) <= time)
        else {
            return Ok(());
        };
        let end = state.remove(0).as_int();

        for (_, values) in scope.take(&ints(&[LEAVING]), &ints(&[LEAVING, end]))? {
            grouping
                .accumulators
                .apply(scope, &mut state, &values, -1)?;
        }
        for (_, mut values) in scope.take(&waiting, &ints(&[WAITING, end]))? {
            let leaves = values.pop().unwrap_or_default().as_int();
            grouping.accumulators.apply(scope, &mut state, &values, 1)?;
            scope.append(ints(&[LEAVING, leaves]), &values)?;
        }
        if state[0].as_int() > 0 {
            grouping.emit(scope, end - windows.size, end, &state)?;
            return self.0.schedule(scope, end + windows.step, &state);
        }

        let next = scope.sorted.first(&scope.key, &waiting, &waiting)?;
        match next.map(|(name, _)| decode_int(&name[waiting.len()..])) {
            Some(next) => self.0.schedule(scope, next, &grouping.accumulators.empty()),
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
        Value::clear(&mut state);
        scope.scratch = state;
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        loop {
            let Some((name, session)) = scope.sorted.first(&scope.key, &[], &[])? else {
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
