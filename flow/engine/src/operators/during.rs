//! Shows each row while the wall clock is in the period that is its key. The entries `WAITING, row`
//! and `SHOWN, row` count the copies of a row. Nothing is left of a period that has ended.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::Clock;

use super::view::STEP_ROWS;
use super::{Logic, Result, Scope, Turn};
use crate::state::{decode, decode_int, ints};

const WAITING: i64 = 0;
const SHOWN: i64 = 1;

/// The operator of comparisons with `now()`.
pub(super) struct During {
    pub(super) retracts: bool,
}

fn name(list: i64, values: &[Value]) -> Vec<u8> {
    [ints(&[list]), codec::to_bytes(values)].concat()
}

fn period(scope: &Scope) -> (i64, Option<i64>) {
    let key = decode(&scope.key);
    (
        key[0].as_timestamp().millis,
        (!key[1].is_null()).then(|| key[1].as_timestamp().millis),
    )
}

/// Returns the time up to which the timers of this batch fire.
fn passed_ms(scope: &Scope) -> i64 {
    (scope.context.now_ms - 1).max(0)
}

impl During {
    fn add(&self, scope: &mut Scope, values: Vec<Value>, now: i64) -> Result {
        let (from, until) = period(scope);
        if now < from {
            scope.set_timer(Clock::Processing, from);
            scope.count(&name(WAITING, &values), 1)?;
        } else if until.is_none_or(|it| now < it) {
            if let Some(until) = until {
                scope.set_timer(Clock::Processing, until);
            }
            if until.is_some() || self.retracts {
                scope.count(&name(SHOWN, &values), 1)?;
            }
            scope.emit(Kind::Insert, values);
        }
        Ok(())
    }

    /// Moves some of the rows whose period starts or ends at `time`. Returns whether none is left.
    fn step(&self, scope: &mut Scope, time: i64) -> Result<bool> {
        let starts = time == period(scope).0;
        let list = ints(&[if starts { WAITING } else { SHOWN }]);
        for _ in 0..STEP_ROWS {
            let Some((name, _)) = scope.first(&list, &list)? else {
                return Ok(true);
            };
            scope.count(&name, -1)?;
            let values = decode(&name[list.len()..]);
            match starts {
                true => self.add(scope, values, time.max(passed_ms(scope)))?,
                false => scope.emit(Kind::Delete, values),
            }
        }
        Ok(false)
    }
}

impl Logic for During {
    fn on_row(&self, scope: &mut Scope, _: usize, row: Row) -> Result {
        if row.kind.adds() {
            return self.add(scope, row.values, passed_ms(scope));
        }
        // The state decides, because the clock of another worker may be behind.
        if scope.count(&name(WAITING, &row.values), -1)? < 0
            && scope.count(&name(SHOWN, &row.values), -1)? >= 0
        {
            scope.emit(Kind::Delete, row.values);
        }
        Ok(())
    }

    fn on_timer(&self, scope: &mut Scope, time: i64) -> Result {
        match scope.is_in_view {
            true => scope.postpone(Turn::Later, &ints(&[time]), 1),
            false => while !self.step(scope, time)? {},
        }
        Ok(())
    }

    fn resume(&self, scope: &mut Scope, task: &[u8], _: i64) -> Result {
        if !self.step(scope, decode_int(task))? {
            scope.postpone(Turn::Later, task, 1);
        }
        Ok(())
    }
}
