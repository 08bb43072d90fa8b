//! Comparisons and three-valued logic.

use std::cmp::Ordering;

use flow_model::{DataType as T, Value, decimal};

use super::Engines::Both;
use super::Family;
use super::collection::sorted_map;
use crate::call::Call;
use crate::call::Param::{Any, Bool};
use crate::shortcut::{Form, equals};
use crate::{Expr, ExprKind, Result, common_type};

pub(super) const FUNCTIONS: Family = &[
    (&["="], Both, |c| match pairs_of_fields(&c.args) {
        Some(pairs) => joined("AND", "=", pairs),
        None => compare(c, |order| order == Some(Ordering::Equal)),
    }),
    (&["<>"], Both, |c| match pairs_of_fields(&c.args) {
        Some(pairs) => joined("OR", "<>", pairs),
        None => compare(c, |order| order != Some(Ordering::Equal)),
    }),
    (&["<"], Both, |c| {
        compare(c, |order| order.is_some_and(Ordering::is_lt))
    }),
    (&["<="], Both, |c| {
        compare(c, |order| order.is_some_and(Ordering::is_le))
    }),
    (&[">"], Both, |c| {
        compare(c, |order| order.is_some_and(Ordering::is_gt))
    }),
    (&[">="], Both, |c| {
        compare(c, |order| order.is_some_and(Ordering::is_ge))
    }),
    (&["IS DISTINCT FROM"], Both, |c| {
        comparable(c.takes(&[Any, Any])?)?.nullable(T::Boolean, 0, |a| Ok(a[0] != a[1]))
    }),
    (&["IN"], Both, in_list),
    (&["OVERLAPS"], Both, overlaps),
    (&["AND"], Both, |c| connective(c, false)),
    (&["OR"], Both, |c| connective(c, true)),
    (&["NOT"], Both, |c| {
        c.takes(&[Bool])?.strict(T::Boolean, |a| !a[0].is_true())
    }),
    (&["IS NULL"], Both, |c| is(c.takes(&[Any])?, Value::Null)),
    (&["IS TRUE"], Both, |c| is(c.takes(&[Bool])?, true.into())),
    (&["IS FALSE"], Both, |c| is(c.takes(&[Bool])?, false.into())),
];

fn constructed_fields(expr: &Expr) -> Option<&[Expr]> {
    match &expr.kind {
        ExprKind::Call(function, fields) if function.name == "ROW" => Some(fields),
        _ => None,
    }
}

/// Two ROW constructors are compared field by field, so that a NULL field gives an unknown result.
fn pairs_of_fields(args: &[Expr]) -> Option<Vec<Vec<Expr>>> {
    let [a, b] = args else { return None };
    let (a, b) = (constructed_fields(a)?, constructed_fields(b)?);
    (a.len() == b.len()).then(|| {
        a.iter()
            .zip(b)
            .map(|(a, b)| vec![a.clone(), b.clone()])
            .collect()
    })
}

fn joined(connective: &str, operator: &str, pairs: Vec<Vec<Expr>>) -> Result<Expr> {
    let comparisons = pairs.into_iter().map(|pair| super::call(operator, pair));
    super::call(connective, comparisons.collect::<Result<_>>()?)
}

/// Converts the arguments whose values cannot be compared as they are.
fn comparable(mut call: Call) -> Result<Call> {
    let common =
        call.args
            .iter()
            .try_fold(T::Null, |common, arg| match (&common, &arg.data_type) {
                (T::String, other) | (other, T::String)
                    if other.is_temporal() || *other == T::Boolean =>
                {
                    Some(other.clone())
                }
                (a, b) => common_type(a, b),
            });
    let common = common.ok_or_else(|| call.mismatch())?;
    for index in 0..call.args.len() {
        match (call.type_of(index), &common) {
            (T::Timestamp(_), T::Timestamp(_)) | (T::TimestampLtz(_), T::TimestampLtz(_)) => {}
            (T::Decimal(_, own), T::Decimal(_, scale)) if own == *scale => {}
            _ if common.is_integer() => {}
            _ => call.convert(index, &common)?,
        }
    }
    if common.entry().is_some() {
        call.args = call
            .args
            .into_iter()
            .map(sorted_map)
            .collect::<Result<_>>()?;
    }
    Ok(call)
}

fn compare(
    call: Call,
    holds: impl Fn(Option<Ordering>) -> bool + Send + Sync + 'static,
) -> Result<Expr> {
    let mut call = call.takes(&[Any, Any])?;
    // Flink reads text as a number in an ordering, and refuses it in an equality.
    let is_ordering = !matches!(call.name, "=" | "<>");
    for side in 0..2 {
        if is_ordering && call.type_of(side) == T::String && call.type_of(1 - side).is_numeric() {
            call.convert(side, &call.type_of(1 - side))?;
        }
        let other = call.type_of(1 - side);
        if !is_ordering
            && call.type_of(side) == T::String
            && other.is_temporal()
            && call.literal(side).is_none()
        {
            call.args[side] = crate::cast::cast_for_equality(call.args[side].clone(), &other)?;
        }
    }
    let (left, right) = (call.type_of(0), call.type_of(1));
    let (s1, s2) = (left.scale(), right.scale());
    if matches!(common_type(&left, &right), Some(T::Decimal(_, scale)) if scale < s1.max(s2)) {
        // The common type would round one side.
        return call.binary(T::Boolean, move |a, b| {
            Ok(holds(Some(decimal::compare(
                (a.as_digits(), s1),
                (b.as_digits(), s2),
            )))
            .into())
        });
    }
    let form = Form::comparison(&holds);
    let comparison = comparable(call)?.binary(T::Boolean, move |a, b| {
        Ok(holds(if let (Value::Int(a), Value::Int(b)) = (a, b) {
            Some(a.cmp(b))
        } else {
            a.partial_cmp(b)
        })
        .into())
    })?;
    Ok(form.of(comparison))
}

/// Whether two periods share a moment. Each is a start and an end or a length, in either order.
fn overlaps(call: Call) -> Result<Expr> {
    let apply = |name, a: &Expr, b: &Expr| super::call(name, vec![a.clone(), b.clone()]);
    let period = |index: usize| match call.args.get(index).and_then(constructed_fields) {
        Some([start, end]) if start.data_type.is_temporal() => {
            let end = if end.data_type.is_interval() {
                apply("+", start, end)?
            } else {
                end.clone()
            };
            let is_ordered = apply("<=", start, &end)?;
            let choose = |a: &Expr, b: &Expr| {
                super::call("CASE", vec![is_ordered.clone(), a.clone(), b.clone()])
            };
            Ok([choose(start, &end)?, choose(&end, start)?])
        }
        _ => Err(call.mismatch()),
    };
    let ([start, end], [other_start, other_end]) = (period(0)?, period(1)?);
    apply(
        "AND",
        &apply(">=", &end, &other_start)?,
        &apply(">=", &other_end, &start)?,
    )
}

fn is(call: Call, expected: Value) -> Result<Expr> {
    call.lazy(T::Boolean, move |args, row, context| {
        args[0].with(row, context, |value, _| Ok((*value == expected).into()))
    })
}

fn in_list(call: Call) -> Result<Expr> {
    let mut call = call.takes_repeated(&[Any, Any], Any)?;
    if let [needle, items @ ..] = &call.args[..]
        && constructed_fields(needle).is_some()
    {
        return joined(
            "OR",
            "=",
            items
                .iter()
                .map(|item| vec![needle.clone(), item.clone()])
                .collect(),
        );
    }
    let needle = call.type_of(0);
    for index in 1..call.args.len() {
        let types = [needle.clone(), call.type_of(index)];
        if types.contains(&T::String) && types.iter().any(T::is_numeric) {
            call.convert(index, &needle)?;
        }
    }
    let test = comparable(call)?.lazy(T::Boolean, |args, row, context| {
        args[0].with(row, context, |needle, context| {
            let mut result = Some(false);
            for item in &args[1..] {
                match item.with(row, context, |item, _| Ok(equals(needle, item)))? {
                    Some(true) => return Ok(true.into()),
                    Some(false) => {}
                    None => result = None,
                }
            }
            Ok(result.into())
        })
    })?;
    let form = match test.children() {
        [_, _] => Form::comparison(|order| order == Some(Ordering::Equal)),
        _ => Form::In,
    };
    Ok(form.of(test))
}

/// Stops at the first operand that is `decisive`.
fn connective(call: Call, decisive: bool) -> Result<Expr> {
    let connective =
        call.takes_repeated(&[Bool], Bool)?
            .lazy(T::Boolean, move |args, row, context| {
                let mut result = Some(!decisive);
                for arg in args {
                    let truth = |value: &Value| (!value.is_null()).then(|| value.is_true());
                    match arg.with(row, context, |value, _| Ok(truth(value)))? {
                        Some(value) if value == decisive => return Ok(decisive.into()),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                Ok(result.into())
            })?;
    Ok(Form::Connective(decisive).of(connective))
}
