//! The current time in a view.
//!
//! A view reads the clock only in comparisons whose one side rises or falls with it. For a given
//! row, these divide time into a few periods, within each of which all have one result.

use flow_model::time::DAY_MS;
use flow_model::{DataType as T, Field, Value, Zone};

use crate::call::Call;
use crate::{Context, Expr, ExprKind, Result};

const CLOCK: &str = "CLOCK";
const TIMED: &str = "TIMED";
const INSTANT: T = T::TimestampLtz(6);
const HOUR_MS: i64 = 3_600_000;
/// Changes are looked for from 1970 to about 2243.
const END_MS: i64 = 100_000 * DAY_MS;
/// The time of the row with which a test is tried while it is planned.
const SAMPLE_MS: i64 = 20_000 * DAY_MS;

fn is_call(expr: &Expr, name: &str) -> bool {
    matches!(&expr.kind, ExprKind::Call(function, _) if function.name == name)
}

/// Returns `now()`, which the planner has to [replace](at).
pub fn now() -> Result<Expr> {
    Call::new(CLOCK, Vec::new()).lazy(INSTANT, |_, _, _| {
        Err("the current time cannot be read here".to_owned())
    })
}

/// Marks a comparison whose result changes only when one of the `tests` does. Each of those changes
/// at most once.
pub fn timed(comparison: Expr, tests: Vec<Expr>) -> Result<Expr> {
    let call = Call::new(TIMED, [vec![comparison], tests].concat());
    call.lazy(T::Boolean, |args, row, context| args[0].eval(row, context))
}

/// Whether an expression reads the clock.
pub fn is_read(expr: &Expr) -> bool {
    is_call(expr, CLOCK) || expr.children().iter().any(is_read)
}

/// Returns an expression that takes the current time from a column.
pub fn at(expr: &Expr, column: usize) -> Expr {
    expr.replace(&|part| match is_call(part, TIMED) {
        true => Some(at(&part.children()[0], column)),
        false => is_call(part, CLOCK).then(|| Expr::column(column, INSTANT)),
    })
}

fn collect_tests(expr: &Expr, found: &mut Vec<Expr>) {
    for (at, child) in expr.children().iter().enumerate() {
        if at > 0 && is_call(expr, TIMED) && !found.contains(child) {
            found.push(child.clone());
        }
        collect_tests(child, found);
    }
}

/// Replaces the largest parts that do not read the clock by columns from 1 on.
fn extract_inputs(expr: &mut Expr, inputs: &mut Vec<Expr>) {
    if is_read(expr) {
        expr.children_mut()
            .iter_mut()
            .for_each(|it| extract_inputs(it, inputs));
    } else if expr.as_literal().is_none() {
        let column = Expr::column(inputs.len() + 1, expr.data_type.clone());
        inputs.push(std::mem::replace(expr, column));
    }
}

/// A condition over the clock, in column 0, and the inputs of all tests.
struct Test {
    condition: Expr,
    /// The column of its timestamp, and how long after that it has changed for a sample.
    hint: Option<(usize, i64)>,
}

impl Test {
    fn new(mut condition: Expr, inputs: &mut Vec<Expr>, zone: Zone) -> Self {
        let first = inputs.len();
        extract_inputs(&mut condition, inputs);
        let mut test = Self {
            condition: at(&condition, 0),
            hint: None,
        };
        if matches!(&inputs[first..], [only] if only.data_type.is_timestamp()) {
            let mut sample = vec![Value::millis(SAMPLE_MS); first + 2];
            let change = test.change(&mut sample, &mut Context::new(zone, 0));
            test.hint = change.map(|it| (first + 1, it - SAMPLE_MS));
        }
        test
    }

    /// Returns the first millisecond with another result. It depends only on the row, so that a
    /// retraction gets the same one. A later error, such as an overflow in 2038, is no result.
    fn change(&self, row: &mut [Value], context: &mut Context) -> Option<i64> {
        let guess = self.hint.map_or(0, |(column, delay)| {
            row[column].as_timestamp().millis.saturating_add(delay)
        });
        let mut holds = |time| {
            row[0] = Value::millis(time);
            self.condition
                .eval(row, context)
                .ok()
                .filter(|it| !it.is_null())
                .map(|it| it.is_true())
        };
        let (first, mut low, mut high) = (holds(0), 0, END_MS);
        let guess = guess.clamp(0, END_MS);
        let mut guesses = [guess, guess - 1, guess + 1, END_MS - 1].into_iter();
        let mut next = None;
        while high - low > 1 {
            let middle = low.midpoint(high);
            // A date changes on the hour in most zones.
            let usual = match high % HOUR_MS {
                0 if high - low <= HOUR_MS => high - 1,
                _ => middle - middle % HOUR_MS,
            };
            let time = guesses
                .by_ref()
                .chain([usual])
                .find(|it| low < *it && *it < high)
                .unwrap_or(middle);
            let result = holds(time);
            if result == first {
                low = time;
            } else {
                (high, next) = (time, result);
            }
        }
        next.and(Some(high))
    }
}

/// Returns the array of the periods within which these expressions are constant. Each is a ROW of
/// its start and its exclusive end, which is NULL for the last.
pub fn periods(exprs: &[Expr], zone: Zone) -> Result<Expr> {
    let (mut conditions, mut inputs) = (Vec::new(), Vec::new());
    exprs
        .iter()
        .for_each(|it| collect_tests(it, &mut conditions));
    let tests = Vec::from_iter(
        conditions
            .into_iter()
            .map(|it| Test::new(it, &mut inputs, zone)),
    );

    let mut call = Call::new("PERIODS", inputs);
    call.parameters
        .extend(tests.iter().map(|it| format!(" OF {}", it.condition)));
    let period = T::Row(["from", "until"].map(|it| Field::new(it, INSTANT)).into());
    call.lazy(T::array(period), move |args, row, context| {
        // The expression itself reports an error, unless a `CASE` guards it.
        let inputs = args
            .iter()
            .map(|it| it.eval(row, context).unwrap_or_default());
        let mut row = Vec::from_iter([Value::Null].into_iter().chain(inputs));
        let changes = tests.iter().filter_map(|it| it.change(&mut row, context));
        let starts = std::collections::BTreeSet::from_iter(changes.chain([0]));
        let bounds = Vec::from_iter(starts.into_iter().map(Value::millis).chain([Value::Null]));
        Ok(bounds.windows(2).map(|it| Value::List(it.into())).collect())
    })
}
