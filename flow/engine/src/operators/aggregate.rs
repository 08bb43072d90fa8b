//! `GROUP BY`, with or without a window in the key. The cell holds the accumulators.

use flow_model::{Row, Value};
use flow_plan::Time;

use super::{Accumulators, Logic, Result, Scope, windows};
use crate::state::decode;

pub(super) struct GroupBy {
    pub(super) accumulators: Accumulators,
    pub(super) window: Option<Time>,
    /// Under a time to live, an unchanged result is emitted again to keep it alive downstream.
    pub(super) repeats: bool,
}

impl GroupBy {
    fn result(&self, scope: &mut Scope, state: &[Value]) -> Result<Option<Vec<Value>>> {
        (state[0].as_int() > 0)
            .then(|| self.accumulators.results(scope, state, decode(&scope.key)))
            .transpose()
    }
}

impl Logic for GroupBy {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        let mut state = match scope.cell()? {
            Some(state) => state,
            // The retracted row has expired.
            None if !row.kind.adds() => return Ok(()),
            None => {
                if let Some(window) = self.window {
                    let deadline = windows::deadline(window, &row.values, scope.zone);
                    if scope.drops_late(window.clock, deadline) {
                        return Ok(());
                    }
                    scope.set_timer(window.clock, deadline);
                }
                self.accumulators.empty()
            }
        };
        let visible = |scope: &mut Scope, state: &[Value]| {
            if self.window.is_some() {
                Ok(None)
            } else {
                self.result(scope, state)
            }
        };
        let old = visible(scope, &state)?;
        self.accumulators
            .apply(scope, &mut state, &row.values, row.kind.weight())?;
        let new = visible(scope, &state)?;
        if self.repeats || old != new {
            scope.replace(old, new);
        }
        if state[0].as_int() > 0 {
            scope.set_cell(&state)
        } else {
            scope.clear()
        }
    }

    fn on_timer(&self, scope: &mut Scope, _: i64) -> Result {
        if let Some(state) = scope.cell()? {
            let result = self.result(scope, &state)?;
            scope.replace(None, result);
        }
        scope.clear()
    }
}
