//! Implicit conversions.

use flow_model::decimal::PRECISION_MAX;
use flow_model::{DataType as T, Field};

use crate::{Expr, Result, cast};

/// The narrowest type that holds values of both types, as in COALESCE and UNION.
pub fn common_type(a: &T, b: &T) -> Option<T> {
    Some(match (a, b) {
        _ if a == b => a.clone(),
        (T::Null, other) | (other, T::Null) => other.clone(),
        _ if a.is_integer() && b.is_integer() => {
            std::cmp::max_by_key(a, b, |integer| integer.digits()).clone()
        }
        (T::Float, other) | (other, T::Float) if other.is_integer() => T::Float,
        _ if a.is_numeric() && b.is_numeric() => match a.digits().zip(b.digits()) {
            Some(((p1, s1), (p2, s2))) => {
                let whole = p1.saturating_sub(s1).max(p2.saturating_sub(s2));
                let scale = s1.max(s2).min(PRECISION_MAX - whole);
                T::Decimal(whole + scale, scale)
            }
            None => T::Double,
        },
        (T::Time(a), T::Time(b)) => T::Time(*a.max(b)),
        (T::Timestamp(a), T::Timestamp(b)) => T::Timestamp(*a.max(b)),
        (T::Timestamp(a) | T::TimestampLtz(a), T::Timestamp(b) | T::TimestampLtz(b)) => {
            T::TimestampLtz(*a.max(b))
        }
        (T::Date, other) | (other, T::Date) if other.is_timestamp() => other.clone(),
        (T::Array(a), T::Array(b)) => T::array(common_type(a, b)?),
        (T::Map(k1, v1), T::Map(k2, v2)) => T::map(common_type(k1, k2)?, common_type(v1, v2)?),
        (T::Row(a), T::Row(b)) if a.len() == b.len() => {
            let fields = a.iter().zip(b.iter()).map(|(a, b)| {
                Some(Field::new(
                    &a.name,
                    common_type(&a.data_type, &b.data_type)?,
                ))
            });
            T::Row(fields.collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

/// The type of arithmetic and CASE, where Flink ranks FLOAT and DOUBLE equally and keeps the first.
pub(crate) fn operator_type(a: &T, b: &T) -> Option<T> {
    if (a, b) == (&T::Float, &T::Double) {
        Some(T::Float)
    } else {
        common_type(a, b)
    }
}

/// Converts a value for the column that an INSERT writes it to.
pub fn assign(expr: Expr, to: &T) -> Result<Expr> {
    if !assignable(&expr.data_type, to) {
        return Err(format!(
            "cannot assign {} to {to} without a CAST",
            expr.data_type
        ));
    }
    cast(expr, to, None, false)
}

fn assignable(from: &T, to: &T) -> bool {
    match (from, to) {
        (T::Null, _) | (T::Time(_), T::Time(_)) | (T::Timestamp(_), T::Date | T::Time(_)) => true,
        _ if from.is_integer() && to.is_integer() => from.digits() <= to.digits(),
        (_, T::Decimal(..) | T::Double) => from.is_numeric(),
        (_, T::Float) => from.is_numeric() && *from != T::Double,
        (T::Array(from), T::Array(to)) | (T::Multiset(from), T::Multiset(to)) => {
            assignable(from, to)
        }
        (T::Map(k1, v1), T::Map(k2, v2)) => assignable(k1, k2) && assignable(v1, v2),
        (T::Row(from), T::Row(to)) => {
            from.len() == to.len()
                && from
                    .iter()
                    .zip(to.iter())
                    .all(|(from, to)| assignable(&from.data_type, &to.data_type))
        }
        _ => from == to || (from.is_timestamp() && to.is_timestamp()),
    }
}
