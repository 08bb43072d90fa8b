//! The bounds of the windows that hold a time, as plain expressions.

use flow_model::{DataType as T, Value};

use crate::call::Call;
use crate::{Expr, Result};

/// The type of a window's bounds.
pub const BOUND: T = T::Timestamp(3);

/// Returns the last multiple of `length` after `offset` that is not after `millis`.
fn floor(millis: i64, length: i64, offset: i64) -> i64 {
    millis.saturating_sub(millis.saturating_sub(offset).rem_euclid(length))
}

/// Returns the start of the tumbling window that holds a timestamp.
pub fn start(time: Expr, size: i64, offset: i64) -> Result<Expr> {
    let mut call = Call::new("WINDOW_START", vec![time]);
    call.parameters = format!(" EVERY {size} FROM {offset}");
    call.lazy(BOUND, move |args, row, context| {
        args[0].with(row, context, |time, _| {
            Ok(match time {
                Value::Timestamp(time) => Value::millis(floor(time.millis, size, offset)),
                _ => Value::Null,
            })
        })
    })
}

/// Returns an array with the starts of the hopping windows that hold a timestamp.
pub fn hopping_starts(time: Expr, step: i64, size: i64, offset: i64) -> Result<Expr> {
    let mut call = Call::new("WINDOW_STARTS", vec![time]);
    call.parameters = format!(" OF {size} EVERY {step} FROM {offset}");
    call.strict(T::array(BOUND), move |args| {
        let at = args[0].as_timestamp().millis;
        let starts = (at.saturating_sub(size - 1)..=floor(at, step, offset)).rev();
        Value::List(starts.step_by(step as usize).map(Value::millis).collect())
    })
}

/// Returns an array with the ends of the cumulating windows that hold a timestamp.
pub fn cumulating_ends(time: Expr, step: i64, size: i64, offset: i64) -> Result<Expr> {
    let mut call = Call::new("WINDOW_ENDS", vec![time]);
    call.parameters = format!(" OF {size} EVERY {step} FROM {offset}");
    call.strict(T::array(BOUND), move |args| {
        let at = args[0].as_timestamp().millis;
        let [first, last] = [step, size].map(|it| floor(at, it, offset).saturating_add(it));
        let ends = (first..=last).step_by(step as usize);
        Value::List(ends.map(Value::millis).collect())
    })
}

/// Returns a bound that is later by some milliseconds.
pub fn shifted(bound: Expr, millis: i64) -> Result<Expr> {
    let mut call = Call::new("WINDOW_BOUND", vec![bound]);
    call.parameters = format!(" PLUS {millis}");
    call.lazy(BOUND, move |args, row, context| {
        args[0].with(row, context, |bound, _| {
            Ok(match bound {
                Value::Timestamp(bound) => Value::Timestamp(bound.plus(millis)),
                _ => Value::Null,
            })
        })
    })
}
