//! Gives text the meaning of its [`SourceType`].
//!
//! While a statement is planned, such text has a ROW type that no table has, so no function takes it
//! for plain text by accident. Its values remain strings. Wherever they are compared, they are
//! replaced by keys that compare as they do in their database.

use flow_model::decimal::{self, PRECISION_MAX};
use flow_model::{DataType as T, Field, SourceType, Value};

use super::standard;
use crate::call::Call;
use crate::{Expr, ExprKind, Result};

const MICROS: T = T::Decimal(PRECISION_MAX, 0);
const SECOND: i128 = 1_000_000;
const DAY: i128 = 86_400 * SECOND;
/// PostgreSQL compares intervals as if each month had 30 days.
const MONTH: i128 = 30 * DAY;
/// The functions that ignore the case of a `citext`, besides `LIKE` and those with patterns.
const SEARCHING: [&str; 4] = ["STRPOS", "REPLACE", "SPLIT_PART", "TRANSLATE"];

/// Gives a value another source type, or none.
pub fn retyped(expr: Expr, to: T) -> Result<Expr> {
    if expr.data_type == to {
        return Ok(expr);
    }
    Call::new("SAME_TEXT", vec![expr]).lazy(to, |args, row, context| args[0].eval(row, context))
}

/// Returns a value of a source type as the text that is shown, and any other as it is.
pub fn shown(expr: Expr) -> Result<Expr> {
    let plain = SourceType::untagged(&expr.data_type);
    retyped(expr, plain)
}

/// Returns a literal that was cast to text, so that it does not take a source type.
pub fn as_plain_text(literal: Expr) -> Result<Expr> {
    Call::new("SAME_TEXT", vec![literal]).strict(T::String, |a| a[0].clone())
}

/// Converts like [`shown`], but a `char(n)` loses its blanks, as in a cast.
pub fn text(expr: Expr) -> Result<Expr> {
    match SourceType::of(&expr.data_type) {
        Some(padded @ SourceType::Padded(_)) => key_as(&padded, expr, false),
        _ => shown(expr),
    }
}

/// Returns a value whose encoding is equal, and if `orders` also sorts, as `expr` does in SQL.
pub fn key(expr: Expr, orders: bool) -> Result<Expr> {
    match SourceType::of(&expr.data_type) {
        Some(source) if orders || !source.has_one_spelling() => key_as(&source, expr, orders),
        None if let (T::Array(element), Some(source)) =
            (&expr.data_type, SourceType::within(&expr.data_type))
            && !source.has_one_spelling() =>
        {
            let each = key(Expr::column(0, (**element).clone()), orders)?;
            Call::new("COMPARABLE", vec![expr.clone()]).fallible(
                T::array(each.data_type.clone()),
                move |a, context| {
                    a[0].as_list()
                        .chunks(1)
                        .map(|it| each.eval(it, context))
                        .collect::<Result<Value>>()
                },
            )
        }
        None if expr.data_type.is_approximate() => {
            let data_type = expr.data_type.clone();
            Call::new("UNSIGNED_ZERO", vec![expr]).strict(data_type, |a| a[0].as_double() + 0.0)
        }
        _ => Ok(expr),
    }
}

fn key_as(source: &SourceType, expr: Expr, orders: bool) -> Result<Expr> {
    let (from, is_literal) = (expr.data_type.clone(), expr.as_literal().is_some());
    let mut call = Call::new("COMPARABLE", vec![expr.clone()]);
    call.parameters = format!(" AS {source}");
    let key = match source.clone() {
        SourceType::Padded(_) => call.strict(T::String, |a| {
            Value::string(a[0].as_str().trim_end_matches(' '))
        }),
        SourceType::Caseless => {
            Ok(standard::call("LOWER", vec![shown(expr)?])?.expect("LOWER takes text"))
        }
        SourceType::Interval => call.fallible(MICROS, move |a, _| match from {
            T::IntervalMonths => Ok(a[0].as_digits() * MONTH),
            T::IntervalMillis => Ok(a[0].as_digits() * 1_000),
            _ => interval_micros(a[0].as_str()).ok_or_else(|| {
                format!(
                    "'{:.100}' is not an interval such as '1 day 02:30:00'",
                    a[0].as_str()
                )
            }),
        }),
        SourceType::Enum(labels) if orders => call.fallible(T::Int, move |a, _| {
            let position = labels.iter().position(|it| it == a[0].as_str());
            let unknown = || format!("'{:.100}' is not a known label of its enum", a[0].as_str());
            position.map(|it| it as i64).ok_or_else(unknown)
        }),
        SourceType::Label
        | SourceType::Inet
        | SourceType::Opaque
        | SourceType::Ambiguous
        | SourceType::Jsonb
            if orders =>
        {
            Err(source.refusal("ordering"))
        }
        SourceType::Ambiguous => Err(source.refusal("comparing or grouping")),
        SourceType::Jsonb => call.fallible(T::String, |a, _| flow_model::jsonb::key(a[0].as_str())),
        SourceType::Time
        | SourceType::Enum(_)
        | SourceType::Label
        | SourceType::Inet
        | SourceType::Opaque
        | SourceType::Json
        | SourceType::Uuid
        | SourceType::Varchar
        | SourceType::Numeric(_) => shown(expr),
    }?;
    if !is_literal {
        return Ok(key);
    }
    let value = key.eval(&[], &mut crate::Context::new(flow_model::Zone::UTC, 0))?;
    Ok(Expr::literal(value, key.data_type))
}

/// Reads amounts with units, and a time of the form `-1:30:00.5`.
fn interval_micros(text: &str) -> Option<i128> {
    let millionths = |number: &str| decimal::parse(number, (20, 6)).flatten();
    let (mut words, mut total) = (text.split_ascii_whitespace(), None);
    while let Some(amount) = words.next() {
        let micros = if let Some((hours, rest)) = amount.split_once(':') {
            let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "0"));
            let hours = i128::from(hours.parse::<i64>().ok()?).abs();
            let minutes = hours * 60 + i128::from(minutes.parse::<u8>().ok()?);
            let sign = if amount.starts_with('-') { -1 } else { 1 };
            sign * (minutes * 60 * SECOND + millionths(seconds)?)
        } else {
            let (amount, unit) = (millionths(amount)?, words.next()?.to_lowercase());
            let unit = match unit.strip_suffix('s').unwrap_or(&unit) {
                "year" if amount * 12 % SECOND == 0 => 12 * MONTH,
                "mon" | "month" => MONTH,
                "week" => 7 * DAY,
                "day" => DAY,
                "hour" => 3_600 * SECOND,
                "min" | "minute" => 60 * SECOND,
                "sec" | "second" => SECOND,
                "millisecond" => 1_000,
                _ => return None,
            };
            amount * unit / SECOND
        };
        total = Some(micros.checked_add(total.unwrap_or(0))?);
    }
    total
}

/// Returns the argument of a `MIN` or `MAX` of a source type: its key with itself.
pub fn ranked(expr: Expr) -> Result<Expr> {
    let args = vec![key(expr.clone(), true)?, expr];
    let fields = args.iter().map(|it| Field::new("", it.data_type.clone()));
    let data_type = T::Row(fields.collect());
    Call::new("RANKED", args).strict(data_type, |a| Value::List(a.into()))
}

/// The inverse of [`ranked`]. Any other value stays as it is.
pub fn unranked(expr: Expr) -> Expr {
    match &expr.data_type {
        T::Row(fields) if fields.len() == 2 && SourceType::of(&fields[1].data_type).is_some() => {
            Expr {
                data_type: fields[1].data_type.clone(),
                kind: ExprKind::Field(Box::new(expr), 1),
            }
        }
        _ => expr,
    }
}

/// Whether `expr` is of the source type too, or becomes so beside it.
fn fits(source: &SourceType, expr: &Expr) -> bool {
    match (source, SourceType::of(&expr.data_type)) {
        (SourceType::Padded(_), Some(SourceType::Padded(_))) => true,
        (_, Some(other)) => *source == other,
        _ if !matches!(expr.data_type, T::String | T::Null) => false,
        (SourceType::Padded(_) | SourceType::Caseless, None) => {
            expr.as_literal().is_some() || expr.data_type == T::Null
        }
        (
            SourceType::Time
            | SourceType::Interval
            | SourceType::Enum(_)
            | SourceType::Label
            | SourceType::Inet
            | SourceType::Opaque
            | SourceType::Ambiguous
            | SourceType::Json
            | SourceType::Jsonb,
            None,
        ) => true,
        (SourceType::Numeric(_) | SourceType::Uuid | SourceType::Varchar, None) => false,
    }
}

/// Gives values, one of which becomes a result, the source type that any of them has.
pub fn unify(mut exprs: Vec<&mut Expr>) -> Result<()> {
    let Some(mut source) = exprs.iter().find_map(|it| SourceType::of(&it.data_type)) else {
        return Ok(());
    };
    if !exprs.iter().all(|it| fits(&source, it)) {
        return Err(source.refusal("a choice between it and another type"));
    }
    let own = [source.data_type(), T::Null];
    if matches!(source, SourceType::Padded(_))
        && exprs.iter().any(|it| !own.contains(&it.data_type))
    {
        source = SourceType::Padded(None);
    }
    for expr in &mut exprs {
        **expr = retyped(expr.clone(), source.data_type())?;
    }
    Ok(())
}

/// Binds a call, whose arguments may have source types. `plain` binds one whose arguments do not.
pub fn call(
    name: &str,
    mut args: Vec<Expr>,
    plain: &dyn Fn(&str, Vec<Expr>) -> Result<Expr>,
) -> Result<Expr> {
    let Some(source) = args.iter().find_map(|it| SourceType::of(&it.data_type)) else {
        return match args.iter().find_map(|it| SourceType::within(&it.data_type)) {
            Some(source) if name != "ITEM" => {
                check_as_text(name, &source)?;
                plain(name, args.into_iter().map(shown).collect::<Result<_>>()?)
            }
            _ => plain(name, args),
        };
    };
    let with = |args: Vec<Expr>, convert: &dyn Fn(Expr) -> Result<Expr>| {
        plain(name, args.into_iter().map(convert).collect::<Result<_>>()?)
    };

    match name {
        "=" | "<>" | "IN" | "IS DISTINCT FROM" | "<" | "<=" | ">" | ">=" => {
            let orders = matches!(name, "<" | "<=" | ">" | ">=");
            for arg in args.iter().filter(|_| !orders) {
                if let Some(Value::String(text)) = arg.as_literal() {
                    source.check_constant(text.as_str())?;
                }
            }
            let is_interval =
                |it: &Expr| source == SourceType::Interval && it.data_type.is_interval();
            match &source {
                _ if args.iter().all(|it| fits(&source, it) || is_interval(it)) => {
                    with(args, &|it| key_as(&source, it, orders))
                }
                // Beside text, these are text.
                SourceType::Padded(_) | SourceType::Caseless => with(args, &text),
                // Two tables can know different labels of one enum.
                SourceType::Enum(_) | SourceType::Label | SourceType::Inet | SourceType::Opaque
                    if !orders =>
                {
                    with(args, &text)
                }
                _ => Err(source.refusal("a comparison with another type")),
            }
        }
        "CASE" | "COALESCE" | "IFNULL" => {
            unify(
                args.iter_mut()
                    .filter(|it| it.data_type != T::Boolean)
                    .collect(),
            )?;
            let result = args
                .iter()
                .find_map(|it| SourceType::of(&it.data_type))
                .unwrap_or(source);
            retyped(with(args, &shown)?, result.data_type())
        }
        "NULLIF" => {
            let (value, null) = (args[0].clone(), Expr::literal(Value::Null, T::Null));
            call("CASE", vec![call("=", args, plain)?, null, value], plain)
        }
        "LIKE" if SourceType::of(&args[0].data_type) == Some(SourceType::Caseless) => {
            with(args, &|it| key_as(&source, it, false))
        }
        "LIKE" => {
            args[0] = shown(args[0].clone())?;
            with(args, &text)
        }
        "CONCAT" | "CONCAT_WS" => with(args, &shown),
        _ => check_as_text(name, &source).and_then(|()| with(args, &text)),
    }
}

/// Fails unless a function gives the right result if it gets values of a source type as text.
pub fn check_as_text(name: &str, source: &SourceType) -> Result<()> {
    let is_right = match name.trim_end_matches(" ANY").trim_end_matches(" ALL") {
        "<" | "<=" | ">" | ">=" | "GREATEST" | "LEAST" | "MIN" | "MAX" | "ARRAY_MIN"
        | "ARRAY_MAX" | "ARRAY_SORT" => false,
        "CASE" | "COALESCE" | "IFNULL" | "NULLIF" | "NVL" | "ROW" | "ARRAY" | "+" | "-" | "*"
        | "/" | "EXTRACT" => false,
        "ARRAY_AGG" | "ARRAY_LENGTH" | "ARRAY_TO_STRING" => true,
        "=" | "<>" | "IN" | "IS DISTINCT FROM" | "@>" | "<@" | "&&" => {
            matches!(source, SourceType::Enum(_) | SourceType::Label)
        }
        other if other.starts_with("ARRAY") => {
            return check_as_text("=", source).map_err(|_| source.refusal(name));
        }
        "||" => *source != SourceType::Jsonb,
        other => {
            let matches = other.starts_with("REGEXP")
                || other.ends_with('~')
                || ["LIKE", "SIMILAR"].contains(&other);
            *source != SourceType::Caseless || !(matches || SEARCHING.contains(&other))
        }
    };
    is_right.then_some(()).ok_or_else(|| source.refusal(name))
}
