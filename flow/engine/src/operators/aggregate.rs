//! `GROUP BY`, with or without a window in the key. The cell holds the accumulators.
//!
//! While updates are folded, a key's accumulators are held, and behind them whether it has a row
//! and that row's results.

use flow_model::{Kind, Row, Value};
use flow_plan::{Clock, Time};

use super::accumulators::Ticket;
use super::{Accumulators, Logic, Result, Scope, windows};
use crate::event::{Body, Event, row_bytes};
use crate::state::{decode, decode_into};

/// The operator of `GROUP BY`.
pub(super) struct GroupBy {
    pub(super) accumulators: Accumulators,
    pub(super) window: Option<Time>,
    /// Under a time to live, an unchanged result is emitted again to keep it alive downstream.
    pub(super) repeats: bool,
    pub(super) folds: bool,
    /// In batch mode, a function that the user wrote gives one result, at the end of the input.
    pub(super) waits_for_end: bool,
}

impl GroupBy {
    /// `values` is empty. It gets the accumulators, and behind them the old and the new results.
    fn update(&self, scope: &mut Scope, row: &Row, values: &mut Vec<Value>) -> Result {
        let width = self.accumulators.width();
        let announces = self.window.is_none() && !self.waits_for_end;
        // A closed window keeps its state until a slice of the release has reached it.
        let closing = |it: Time| (it.clock, windows::deadline(it, &row.values, scope.zone));
        let timer = self.window.map(closing);
        if timer.is_some_and(|(clock, deadline)| scope.has_passed(clock, deadline)) {
            scope.late_rows += u64::from(row.kind.adds());
            return Ok(());
        }
        match scope.cells.get(&scope.key)? {
            Some(state) => decode_into(values, state),
            // The retracted row has expired.
            None if !row.kind.adds() => return Ok(()),
            None => {
                if let Some((clock, deadline)) = timer {
                    scope.set_timer(clock, deadline);
                } else if self.waits_for_end {
                    scope.set_timer(Clock::Event, i64::MAX);
                }
                values.resize(width, Value::Null);
            }
        }
        let existed = values[0].as_int() > 0;
        if existed && announces {
            self.accumulators
                .push_results(scope, values, Ticket::Last)?;
        }
        self.accumulators
            .apply(scope, values, &row.values, row.kind.weight())?;
        assert!(
            values[0].as_int() >= 0,
            "a group never has more retractions than rows"
        );
        let exists = values[0].as_int() > 0;
        if announces {
            let middle = values.len();
            if exists {
                self.accumulators
                    .push_results(scope, values, Ticket::Stored)?;
            }
            let (old, new) = (&values[width..middle], &values[middle..]);
            self.announce(scope, existed.then_some(old), exists.then_some(new));
        }
        if exists {
            scope.set_cell(&values[..width])
        } else {
            scope.clear()
        }
    }

    fn announce(&self, scope: &mut Scope, old: Option<&[Value]>, new: Option<&[Value]>) {
        match (old, new) {
            (None, None) => {}
            (None, Some(new)) => emit(scope, Kind::Insert, new),
            (Some(old), None) => emit(scope, Kind::Delete, old),
            (Some(old), Some(new)) => {
                if self.repeats || !scope.is_same(old, new) {
                    if scope.update_before || self.accumulators.has_tickets() {
                        emit(scope, Kind::UpdateBefore, old);
                    }
                    emit(scope, Kind::UpdateAfter, new);
                }
            }
        }
    }

    /// Applies a row to the held accumulators, unless it ends its group.
    fn fold(&self, scope: &mut Scope, row: &Row) -> Result<bool> {
        let (place, mut values) = scope.held.take(&scope.key);
        if values.is_empty() {
            let width = self.accumulators.width();
            values.reserve_exact(width + 1 + self.accumulators.result_count());
            if let Some(state) = scope.cells.get(&scope.key)? {
                decode_into(&mut values, state);
                values.push(true.into());
                self.accumulators
                    .push_results(scope, &mut values, Ticket::Last)?;
            } else {
                values.resize(width + 1, Value::Null);
            }
            scope.held.bytes += row_bytes(&values);
        }
        if !row.kind.adds() && values[0].as_int() <= 1 {
            return self.settle(scope, values).map(|()| false);
        }
        self.accumulators
            .apply(scope, &mut values, &row.values, row.kind.weight())?;
        assert!(values[0].as_int() > 0, "only a group with rows is held");
        scope.held.put(place, values);
        Ok(true)
    }
}

fn emit(scope: &mut Scope, kind: Kind, results: &[Value]) {
    // Few keys have more than three columns.
    let mut values = Vec::with_capacity(3 + results.len());
    decode_into(&mut values, &scope.key);
    results.iter().for_each(|value| value.push_to(&mut values));
    scope.emit(kind, values);
}

impl Logic for GroupBy {
    fn on_row(&self, scope: &mut Scope, _: usize, mut row: Row) -> Result {
        if !(self.folds && self.fold(scope, &row)?) {
            let mut values = std::mem::take(&mut scope.scratch);
            self.update(scope, &row, &mut values)?;
            Value::clear(&mut values);
            scope.scratch = values;
        }
        Value::clear(&mut row.values);
        Ok(())
    }

    fn settle(&self, scope: &mut Scope, held: Vec<Value>) -> Result {
        let (state, emitted) = held.split_at(self.accumulators.width());
        if state[0].as_int() == 0 {
            return Ok(());
        }
        let new = self.accumulators.results(scope, state, Vec::new())?;
        self.announce(
            scope,
            emitted[0].is_true().then(|| &emitted[1..]),
            Some(&new),
        );
        scope.set_cell(state)
    }

    /// Only now can it tell which updates change nothing.
    fn complete(&self, scope: &mut Scope, output: &mut Vec<Event>) -> Result {
        self.accumulators.redeem_output(scope, output)?;
        let mut events = std::mem::take(output).into_iter();
        while let Some(event) = events.next() {
            let old = match &event.body {
                Body::Row(row) if row.kind == Kind::UpdateBefore => &row.values,
                Body::Row(_) | Body::Watermark(_) => {
                    output.push(event);
                    continue;
                }
            };
            let next = events.next().expect("the new row follows the old one");
            if self.repeats || !matches!(&next.body, Body::Row(new) if new.values == *old) {
                output.extend(scope.update_before.then_some(event));
                output.push(next);
            }
        }
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, _: i64) -> Result {
        if let Some(state) = scope.cell()? {
            let result = self
                .accumulators
                .results_or_tickets(scope, &state, decode(&scope.key))?;
            scope.emit(Kind::Insert, result);
        }
        scope.clear()
    }
}
