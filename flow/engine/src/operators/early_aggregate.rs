//! A group window that also emits its result while it is open:
//! `table.exec.emit.early-fire.enabled`.
//!
//! The cell holds the accumulators, then the last emitted row, and whether a timer is set.

use flow_model::{Row, Value};
use flow_plan::{Clock, Time};

use super::{Accumulators, Logic, Result, Scope, windows};
use crate::state::decode;

/// The operator of a group window that fires early.
pub(super) struct EarlyAggregate {
    pub(super) accumulators: Accumulators,
    pub(super) window: Time,
    pub(super) delay_ms: i64,
}

impl EarlyAggregate {
    /// Emits the difference between the last emitted row and the current result.
    fn publish(&self, scope: &mut Scope, cell: &mut [Value]) -> Result {
        let width = self.accumulators.width();
        let mut new = None;
        if cell[0].as_int() > 0 {
            let key = decode(&scope.key);
            new = Some(self.accumulators.results(scope, &cell[..width], key)?);
        }

        let old = (!cell[width].is_null()).then(|| cell[width].as_list().to_vec());
        if old != new {
            cell[width] = new.clone().map_or(Value::Null, Value::from_iter);
            scope.replace(old, new);
        }
        Ok(())
    }
}

impl Logic for EarlyAggregate {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let deadline = windows::deadline(self.window, &row.values, scope.zone);
        if scope.drops_late(self.window.clock, deadline) {
            return Ok(());
        }

        let width = self.accumulators.width();
        let mut cell = match scope.cell()? {
            Some(cell) => cell,
            None if !row.kind.adds() => return Ok(()),
            None => {
                scope.set_timer(self.window.clock, deadline);
                vec![Value::Null; width + 2]
            }
        };
        let weight = row.kind.weight();
        self.accumulators
            .apply(scope, &mut cell[..width], &row.values, weight)?;

        if self.delay_ms == 0 {
            self.publish(scope, &mut cell)?;
        } else if !std::mem::replace(&mut cell[width + 1], true.into()).is_true() {
            let due_ms = scope.context.now_ms.saturating_add(self.delay_ms);
            scope.set_timer(Clock::Processing, due_ms);
        }
        scope.set_cell(&cell)
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        let Some(mut cell) = scope.cell()? else {
            return Ok(());
        };
        self.publish(scope, &mut cell)?;

        let deadline = windows::deadline(self.window, &decode(&scope.key), scope.zone);
        let is_closed = match self.window.clock {
            Clock::Processing => time >= deadline,
            clock => scope.has_passed(clock, deadline),
        };
        if is_closed {
            return scope.clear();
        }
        cell[self.accumulators.width() + 1] = false.into();
        scope.set_cell(&cell)
    }
}
