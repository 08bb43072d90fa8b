//! CAST and TRY_CAST.

use flow_model::time::DAY_MS;
use flow_model::{DataType as T, Timestamp, Value, Zone, decimal, infinity};

use crate::call::Call;
use crate::{Expr, Result, text_form};

/// Converts `expr` to another type, or returns it if nothing changes.
///
/// `length` is the declared length of text or bytes, and whether shorter values are padded to it.
/// With `or_null`, a value that cannot be converted gives NULL instead of an error.
pub fn cast(expr: Expr, to: &T, length: Option<(usize, bool)>, or_null: bool) -> Result<Expr> {
    let (from, to) = (expr.data_type.clone(), to.clone());
    if from == to && length.is_none() {
        return Ok(expr);
    }
    if !castable(&from, &to) {
        return Err(format!("cannot cast {from} to {to}"));
    }
    let needs_zone = from != T::Null
        && [&from, &to].iter().any(|side| {
            matches!(
                side,
                T::TimestampLtz(_) | T::Array(_) | T::Map(..) | T::Row(_)
            )
        });
    let mut call = Call::new("CAST", vec![expr]);
    let limit =
        length.map(|(length, fixed)| format!("({length}{})", if fixed { " FIXED" } else { "" }));
    call.parameters = format!(
        " AS {to}{}{}",
        limit.unwrap_or_default(),
        if or_null { " OR NULL" } else { "" }
    );
    let expr = call.lazy(to.clone(), move |args, row, context| {
        args[0].with(row, context, |value, context| {
            match (convert(value, &from, &to, context.zone), length) {
                (Ok(value), Some((length, fixed))) => Ok(resize(value, length, fixed)),
                (Err(_), _) if or_null => Ok(Value::Null),
                (result, _) => result,
            }
        })
    })?;
    Ok(if needs_zone { expr } else { expr.folded() })
}

/// A cast as `table.exec.legacy-cast-behaviour` wants it: it never fails, ignores lengths, and
/// writes booleans, NULL and rows as Flink did before 1.15.
pub fn legacy_cast(expr: Expr, to: &T) -> Result<Expr> {
    let from = expr.data_type.clone();
    let has_other_text =
        matches!(from, T::Boolean | T::Array(_) | T::Row(_)) || from.entry().is_some();
    if *to != T::String || !has_other_text {
        return cast(expr, to, None, true);
    }

    let mut call = Call::new("CAST", vec![expr]);
    call.parameters = " AS LEGACY STRING".to_owned();
    call.fallible(T::String, move |args, context| {
        Ok(text_form::to_legacy_text(&args[0], &from, context.zone))
    })
}

/// The implicit cast of text in an equality with a date or time, which gives NULL for other text.
///
/// It is described as a plain cast, since the text of expressions is part of the state format.
pub(crate) fn cast_for_equality(text: Expr, to: &T) -> Result<Expr> {
    let mut expr = cast(text, to, None, true)?;
    if let crate::ExprKind::Call(function, _) = &mut expr.kind {
        function.parameters = format!(" AS {to}");
    }
    Ok(expr)
}

fn castable(from: &T, to: &T) -> bool {
    match (from, to) {
        (T::Null, _) | (_, T::String) | (T::String, T::Bytes | T::Boolean) => true,
        (T::String, _) => to.is_numeric() || to.is_temporal(),
        (T::Date, T::Time(_)) | (T::Time(_), T::Date) => false,
        (T::IntervalMillis, T::BigInt)
        | (T::Int | T::BigInt, T::IntervalMillis | T::IntervalMonths)
        | (T::IntervalMonths, T::Int | T::BigInt) => true,
        (T::Array(from), T::Array(to)) | (T::Multiset(from), T::Multiset(to)) => castable(from, to),
        (T::Map(k1, v1), T::Map(k2, v2)) => castable(k1, k2) && castable(v1, v2),
        (T::Row(from), T::Row(to)) => {
            from.len() == to.len()
                && from
                    .iter()
                    .zip(to.iter())
                    .all(|(from, to)| castable(&from.data_type, &to.data_type))
        }
        _ => {
            from == to
                || (from.is_temporal() && to.is_temporal())
                || [from, to]
                    .iter()
                    .all(|side| side.is_numeric() || **side == T::Boolean)
        }
    }
}

/// Cuts text or bytes to `length`, and if that is `fixed`, also pads them to it.
pub fn resize(value: Value, length: usize, fixed: bool) -> Value {
    let padding = if fixed { length } else { 0 };
    match &value {
        _ if !fixed && value.as_bytes().len() <= length => value,
        Value::String(text) => Value::String(
            text.chars()
                .chain(std::iter::repeat_n(' ', padding))
                .take(length)
                .collect(),
        ),
        Value::Bytes(bytes) => Value::Bytes(
            bytes
                .iter()
                .copied()
                .chain(std::iter::repeat_n(0, padding))
                .take(length)
                .collect(),
        ),
        _ => value,
    }
}

/// Converts a value between two castable types.
pub(crate) fn convert(value: &Value, from: &T, to: &T, zone: Zone) -> Result<Value> {
    Ok(match (value, from, to) {
        (Value::Null, ..) | (_, T::String, T::String) | (_, T::Bytes, T::Bytes) => value.clone(),
        _ if let Some(days) = infinity::of(value, from) => match to {
            T::String => infinity::name(days).map_or(Value::Null, Value::string),
            _ => infinity::to_value(days, to).unwrap_or(Value::Null),
        },
        (_, _, T::String) => text_form::to_text(value, from, zone),
        (Value::String(text), ..) => text_form::parse(text, to, zone).ok_or_else(|| {
            format!("cannot cast '{text:.100}' to {to}; TRY_CAST gives NULL instead")
        })?,
        (Value::Timestamp(instant), T::TimestampLtz(_), T::TimestampLtz(precision)) => {
            instant.truncate(*precision).into()
        }
        _ if from.is_temporal() => from_local(to_local(value, from, zone), to, zone),
        (Value::Bool(flag), ..) => from_exact((i128::from(*flag), 0), to),
        (Value::Int(_) | Value::Decimal(_), ..) => {
            from_exact((value.as_digits(), from.scale()), to)
        }
        (Value::Double(number), ..) => from_double(*number, to)?,
        (Value::List(values), T::Array(from), T::Array(to)) => values
            .iter()
            .map(|value| convert(value, from, to, zone))
            .collect::<Result<_>>()?,
        (Value::List(values), T::Row(from), T::Row(to)) => values
            .iter()
            .zip(from.iter().zip(to.iter()))
            .map(|(value, (from, to))| convert(value, &from.data_type, &to.data_type, zone))
            .collect::<Result<_>>()?,
        _ => {
            let (from, to) = from
                .entry()
                .zip(to.entry())
                .ok_or_else(|| format!("cannot cast {from} to {to}"))?;
            let entries = value.as_map().iter().map(|(key, value)| {
                Ok((
                    convert(key, from.0, to.0, zone)?,
                    convert(value, from.1, to.1, zone)?,
                ))
            });
            Value::map(entries.collect::<Result<_>>()?)
        }
    })
}

fn from_exact(number: decimal::Scaled, to: &T) -> Value {
    match to {
        T::Boolean => (number.0 != 0).into(),
        T::Decimal(precision, scale) => decimal::rescale(number, (*precision, *scale)).into(),
        T::Float | T::Double => to.narrow(decimal::to_double(number)).into(),
        _ if number.1 == 0 => to.wrap(number.0 as i64).into(),
        _ => to.wrap((number.0 / decimal::power(number.1)) as i64).into(),
    }
}

fn from_double(number: f64, to: &T) -> Result<Value> {
    Ok(match to {
        T::Boolean => (number != 0.0).into(),
        T::Decimal(precision, scale) => {
            decimal::parse(&format!("{number:e}"), (*precision, *scale))
                .ok_or_else(|| format!("cannot cast {number} to {to}"))?
                .into()
        }
        T::Float | T::Double => to.narrow(number).into(),
        T::BigInt => (number as i64).into(),
        // Java saturates at 32 bits, and only then wraps.
        _ => to.wrap((number as i32).into()).into(),
    })
}

/// A date, time or timestamp as a local timestamp.
pub(crate) fn to_local(value: &Value, from: &T, zone: Zone) -> Timestamp {
    match from {
        T::Date => Timestamp::from_millis(value.as_int().saturating_mul(DAY_MS)),
        T::Time(_) => Timestamp::from_millis(value.as_int()),
        T::TimestampLtz(_) => zone.to_local(value.as_timestamp()),
        _ => value.as_timestamp(),
    }
}

/// The reverse of [`to_local`].
pub(crate) fn from_local(local: Timestamp, to: &T, zone: Zone) -> Value {
    match to {
        // Flink 2.2 ignores the declared precision of TIME.
        T::Time(_) => local.truncate(0).time_of_day().into(),
        // Flink counts the digits of the fraction without its leading zeros.
        T::Timestamp(precision @ 4..9)
            if local.nano_of_second() < 10_u32.pow((*precision).into()) =>
        {
            local.into()
        }
        T::Timestamp(precision) => local.truncate(*precision).into(),
        T::TimestampLtz(precision) => zone.to_instant(local).truncate(*precision).into(),
        _ => local.days().into(),
    }
}
