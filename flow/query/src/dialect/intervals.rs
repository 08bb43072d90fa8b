//! Interval literals whose unit follows the quotes, as in `INTERVAL '1' DAY`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, DateTimeField, Expr, Select, SelectItem, Statement, Visitor,
};

use super::datetime::{HOUR_MICROS, Interval, MINUTE_MICROS};
use super::{input, invalid};
use crate::error::code;
use crate::walk::{visit_expressions, walk};
use crate::{Error, Result};

/// The units that PostgreSQL knows in this place.
fn is_standard(unit: &DateTimeField) -> bool {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    matches!(unit, Year | Month | Day | Hour | Minute | Second)
}

/// At the end of a column, PostgreSQL takes any other unit for the column's name, and so reads
/// `INTERVAL '1' WEEK` as one second. Nobody means that. Anywhere else it refuses such a unit.
pub(crate) fn check_units(statement: &Statement) -> Result<()> {
    struct Columns;

    impl Visitor for Columns {
        type Break = Error;

        fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
            select.projection.iter().try_for_each(|item| match item {
                SelectItem::UnnamedExpr(column) => {
                    visit_expressions(column, |it| check(it, column))
                }
                _ => ControlFlow::Continue(()),
            })
        }
    }

    fn check(expr: &Expr, column: &Expr) -> ControlFlow<Error> {
        if let Expr::Interval(interval) = expr
            && let Some(unit) = (interval.leading_field.as_ref()).filter(|it| !is_standard(it))
            && let Expr::Value(amount) = &*interval.value
            && let Some(amount) = amount.value.clone().into_string()
            && column.to_string().ends_with(&interval.to_string())
        {
            let message = format!(
                "PostgreSQL reads {interval} as seconds in a column named {unit}; write INTERVAL '{amount} {unit}'"
            );
            return ControlFlow::Break(Error::new(code::SYNTAX, message));
        }
        ControlFlow::Continue(())
    }

    let found = walk(statement, &mut Columns).break_value();
    found.map_or(Ok(()), Err)
}

/// The value of a literal. None for the forms that are left to DataFusion.
pub(super) fn value_of(literal: &ast::Interval) -> Result<Option<Interval>> {
    let has_one_unit = literal.last_field.is_none()
        && literal.leading_precision.is_none()
        && literal.fractional_seconds_precision.is_none();
    let (text, is_quoted) = match &*literal.value {
        Expr::Value(it) if has_one_unit => match &it.value {
            ast::Value::Number(digits, _) => (digits.clone(), false),
            other => (other.clone().into_string().unwrap_or_default(), true),
        },
        _ => return Ok(None),
    };
    let value = match &literal.leading_field {
        None => input::interval(&text, "second"),
        Some(DateTimeField::Nanosecond | DateTimeField::Nanoseconds) => return Ok(None),
        Some(unit) if is_quoted && is_standard(unit) => {
            input::interval(&text, &unit.to_string().to_lowercase()).map(|it| truncated(it, unit))
        }
        Some(unit) => input::interval(&format!("{text} {unit}"), "second"),
    };
    let value = value.ok_or_else(|| invalid(format!("invalid input syntax for {literal}")));
    value.map(Some)
}

/// Returns an interval without what is smaller than the unit.
fn truncated(value: Interval, unit: &DateTimeField) -> Interval {
    let (months, days, micros) = (value.months, value.days, value.micros);
    let (months, days, micros) = match unit {
        DateTimeField::Year => (months - months % 12, 0, 0),
        DateTimeField::Month => (months, 0, 0),
        DateTimeField::Day => (months, days, 0),
        DateTimeField::Hour => (months, days, micros - micros % HOUR_MICROS),
        DateTimeField::Minute => (months, days, micros - micros % MINUTE_MICROS),
        _ => (months, days, micros),
    };
    Interval {
        months,
        days,
        micros,
    }
}

/// A text that DataFusion reads as PostgreSQL does.
pub(super) fn plain_text(value: Interval) -> String {
    let (months, days, micros) = (value.months, value.days, value.micros);
    format!("{months} months {days} days {micros} microseconds")
}
