//! The current time in a view.
//!
//! A view reads the clock only in comparisons whose one side rises or falls with it. For a given
//! row, these divide time into a few periods, within each of which all have one result.

use std::collections::{BTreeMap, BTreeSet};

use flow_model::time::DAY_MS;
use flow_model::{DataType as T, Field, Value, Zone};

use crate::call::Call;
use crate::{Context, Expr, ExprKind, Result};

const CLOCK: &str = "CLOCK";
const TIMED: &str = "TIMED";
const TIMED_BY_CALENDAR: &str = "TIMED_BY_CALENDAR";
const INSTANT: T = T::TimestampLtz(6);
const HOUR_MS: i64 = 3_600_000;
/// Changes are looked for from 1970 to about 2243.
const END_MS: i64 = 100_000 * DAY_MS;
/// The time of the row with which a test is tried while it is planned.
const SAMPLE_MS: i64 = 20_000 * DAY_MS;

/// The minutes after which a [`Course::Calendar`] can repeat a value: a change of the zone's offset,
/// a day, or both.
const REPEAT_MINUTES: [i64; 6] = [30, 60, 120, 23 * 60, 24 * 60, 25 * 60];
/// It bounds the work on one test of one row.  A month causes up to seven changes.
const CHANGES_MAX: usize = 64;

/// How a value follows the current time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Course {
    /// It only rises, or only falls.
    Steady,
    /// It also steps back, as a local time does in autumn, and `now() - interval '1 month'` on 29 March.
    Calendar,
}

fn is_call(expr: &Expr, name: &str) -> bool {
    matches!(&expr.kind, ExprKind::Call(function, _) if function.name == name)
}

/// Returns `now()`, which the planner has to [replace](at).
pub fn now() -> Result<Expr> {
    Call::new(CLOCK, Vec::new()).lazy(INSTANT, |_, _, _| {
        Err("the current time cannot be read here".to_owned())
    })
}

/// Returns the course of a [marked](timed) comparison.
fn course_of(expr: &Expr) -> Option<Course> {
    let steady = is_call(expr, TIMED).then_some(Course::Steady);
    steady.or(is_call(expr, TIMED_BY_CALENDAR).then_some(Course::Calendar))
}

/// Marks a comparison whose result changes only when one of the `tests` does. Each of those is an
/// inequality with a side of this course.
pub fn timed(comparison: Expr, tests: Vec<Expr>, course: Course) -> Result<Expr> {
    let name = match course {
        Course::Steady => TIMED,
        Course::Calendar => TIMED_BY_CALENDAR,
    };
    let call = Call::new(name, [vec![comparison], tests].concat());
    call.lazy(T::Boolean, |args, row, context| args[0].eval(row, context))
}

/// Whether an expression reads the clock.
pub fn is_read(expr: &Expr) -> bool {
    is_call(expr, CLOCK) || expr.children().iter().any(is_read)
}

/// Returns an expression that takes the current time from a column.
pub fn at(expr: &Expr, column: usize) -> Expr {
    expr.replace(&|part| match course_of(part).is_some() {
        true => Some(at(&part.children()[0], column)),
        false => is_call(part, CLOCK).then(|| Expr::column(column, INSTANT)),
    })
}

fn collect_tests(expr: &Expr, found: &mut Vec<(Expr, Course)>) {
    for (at, child) in expr.children().iter().enumerate() {
        if at > 0
            && let Some(course) = course_of(expr)
            && found.iter().all(|it| it.0 != *child)
        {
            found.push((child.clone(), course));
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
    course: Course,
    /// The column of its timestamp, and how long after that it has changed for a sample.
    hint: Option<(usize, i64)>,
}

impl Test {
    fn new((mut condition, course): (Expr, Course), inputs: &mut Vec<Expr>, zone: Zone) -> Self {
        let first = inputs.len();
        extract_inputs(&mut condition, inputs);
        let mut test = Self {
            condition: at(&condition, 0),
            course,
            hint: None,
        };
        if matches!(&inputs[first..], [only] if only.data_type.is_timestamp()) {
            let mut sample = vec![Value::millis(SAMPLE_MS); first + 2];
            let changes = test.changes(&mut sample, &mut Context::new(zone, 0));
            test.hint = changes.first().map(|it| (first + 1, it - SAMPLE_MS));
        }
        test
    }

    /// Returns each millisecond that has another result than the one before. They depend only on the
    /// row, so that a retraction gets the same ones. An error is no result.
    fn changes(&self, row: &mut [Value], context: &mut Context) -> Vec<i64> {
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
        let (first, guess) = (holds(0), guess.clamp(0, END_MS));
        let guesses = [guess, guess - 1, guess + 1, END_MS - 1];
        match (
            bisect(&mut holds, (0, first), (END_MS, None), &guesses),
            self.course,
        ) {
            ((_, None), _) => Vec::new(),
            ((change, _), Course::Steady) => vec![change],
            ((change, next), Course::Calendar) => repeated(&mut holds, change, [first, next]),
        }
    }
}

/// A time, and the result of a test then.
type Probe = (i64, Option<bool>);
type Holds<'a> = &'a mut dyn FnMut(i64) -> Option<bool>;

/// Returns a time up to `high` at which the result stops being `first`.
fn bisect(
    holds: Holds<'_>,
    (mut low, first): Probe,
    (mut high, mut next): Probe,
    guesses: &[i64],
) -> Probe {
    let mut guesses = guesses.iter().copied();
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
    (high, next)
}

/// Returns a change from the `first` result to the `last`, its repetitions, and the steps back between them.
fn repeated(holds: Holds<'_>, change: i64, [first, last]: [Option<bool>; 2]) -> Vec<i64> {
    let mut probes = BTreeMap::from([
        (0, first),
        (change - 1, first),
        (change, last),
        (END_MS, last),
    ]);
    let (mut changes, mut found) = (Vec::new(), Some((change, last)));
    while let Some((change, result)) = found.take().filter(|_| changes.len() < CHANGES_MAX) {
        changes.push(change);
        for minutes in REPEAT_MINUTES.into_iter().filter(|_| result == last) {
            for time in [change - minutes * 60_000, change + minutes * 60_000 - 1] {
                let time = time.clamp(0, END_MS);
                probes.entry(time).or_insert_with(|| holds(time));
            }
        }
        let known = probes.iter().map(|(time, result)| (*time, *result));
        let open = known
            .clone()
            .zip(known.skip(1))
            .find(|(low, high)| low.1 != high.1 && !changes.contains(&high.0));
        if let Some((low, high)) = open {
            let next = bisect(holds, low, high, &[low.0 + 1, high.0 - 1]);
            probes.extend([(next.0 - 1, low.1), next]);
            found = Some(next);
        }
    }
    changes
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
        let changes = tests.iter().flat_map(|it| it.changes(&mut row, context));
        let starts = BTreeSet::from_iter(changes.chain([0]));
        let bounds = Vec::from_iter(starts.into_iter().map(Value::millis).chain([Value::Null]));
        Ok(bounds.windows(2).map(|it| Value::List(it.into())).collect())
    })
}
