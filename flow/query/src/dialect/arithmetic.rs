//! Operators on numbers, and the parts of sums and averages.

use std::cmp::Ordering;

use datafusion::arrow::datatypes::DataType;

use super::call::{BOOL, FLOAT, Overload, Returns, overload};
use super::datum::Datum;
use super::type_rules::Class::{self, Bool, Float, Int, Interval, Numeric, Other};
use super::type_rules::{
    INTERVAL, SUMMAND, UNCONSTRAINED, common_integer, common_numeric, computed, decimal, digits,
    has_variable_scale, portable_type, timestamp,
};
use super::{division_by_zero, out_of_range};
use crate::Result;

pub(super) const INTEGER: Returns = |it| common_integer(it.types);
pub(super) const NUMERIC: Returns = |it| common_numeric(it.types);
/// An operation is in single precision only if all its operands are.
pub(super) const REAL_OR_FLOAT: Returns = |it| match it
    .types
    .iter()
    .all(|it| matches!(it, DataType::Float32 | DataType::Null))
{
    true => DataType::Float32,
    false => DataType::Float64,
};
const SUM: Returns = |it| {
    let (whole, scale) = digits(&common_numeric(it.types));
    computed(it.types, whole + 1, scale)
};
const PRODUCT: Returns = |it| {
    let (a, b) = (digits(&it.types[0]), digits(&it.types[1]));
    computed(it.types, a.0 + b.0, a.1 + b.1)
};
/// DataFusion's sums wrap around, so they get room for ten more digits.
const INTEGER_SUMMAND: Returns = |it| match common_integer(it.types) {
    DataType::Int64 => SUMMAND,
    _ => DataType::Int64,
};
const NUMERIC_SUMMAND: Returns = |it| match digits(&it.types[0]) {
    (whole, scale) if whole + scale > 28 && !has_variable_scale(&it.types[0]) => {
        decimal(whole.max(39 - scale), scale)
    }
    _ => it.types[0].clone(),
};

const FIXED_SCALE: Returns = |it| {
    portable_type(&it.types[0])
        .filter(|_| has_variable_scale(&it.types[0]))
        .unwrap_or_else(|| it.types[0].clone())
};
const ONE_SCALE: Returns = |it| match has_variable_scale(&it.types[0]) {
    true => decimal(38, digits(&it.types[0]).1.min(38)),
    false => it.types[0].clone(),
};
const ANY_SCALE: Returns = |it| match Class::of(&it.types[0]) {
    Numeric => UNCONSTRAINED,
    _ => it.types[0].clone(),
};
const WIDENED: Returns = |it| match Class::of(&it.types[0]) {
    Int => DataType::Int64,
    _ => it.types[0].clone(),
};

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("+", &[Int, Int], INTEGER, |a| integers(a, i128::checked_add)),
    overload("-", &[Int, Int], INTEGER, |a| integers(a, i128::checked_sub)),
    overload("*", &[Int, Int], INTEGER, |a| integers(a, i128::checked_mul)),
    overload("/", &[Int, Int], INTEGER, |a| integers(a, i128::checked_div)),
    overload("%", &[Int, Int], INTEGER, |a| integers(a, i128::checked_rem)),
    overload("&", &[Int, Int], INTEGER, |a| integers(a, |a, b| Some(a & b))),
    overload("|", &[Int, Int], INTEGER, |a| integers(a, |a, b| Some(a | b))),
    overload("#", &[Int, Int], INTEGER, |a| integers(a, |a, b| Some(a ^ b))),
    // The third operand is the width of the first.
    overload("<<", &[Int, Int, Int], |it| common_integer(&it.types[..1]), |a| shift(a, |a, b| a << b)),
    overload(">>", &[Int, Int, Int], |it| common_integer(&it.types[..1]), |a| shift(a, |a, b| a >> b)),
    overload("+", &[Numeric, Numeric], SUM, |a| Ok(a[0].numeric()?.add(&a[1].numeric()?).into())),
    overload("-", &[Numeric, Numeric], SUM, |a| Ok(a[0].numeric()?.add(&a[1].numeric()?.negate()).into())),
    overload("*", &[Numeric, Numeric], PRODUCT, |a| Ok(a[0].numeric()?.multiply(&a[1].numeric()?).into())),
    overload("/", &[Numeric, Numeric], |_| UNCONSTRAINED, divide_numerics),
    overload("%", &[Numeric, Numeric], NUMERIC, |a| Ok(a[0].numeric()?.remainder(&a[1].numeric()?)?.into())),
    overload("+", &[Float, Float], REAL_OR_FLOAT, |a| checked(a, a[0].float()? + a[1].float()?)),
    overload("-", &[Float, Float], REAL_OR_FLOAT, |a| checked(a, a[0].float()? - a[1].float()?)),
    overload("*", &[Float, Float], REAL_OR_FLOAT, |a| scaled(a, a[0].float()? * a[1].float()?)),
    overload("/", &[Float, Float], REAL_OR_FLOAT, divide_floats),
    // PostgreSQL lacks it, but a topic's numbers are floating-point as soon as one has a fraction.
    overload("%", &[Float, Float], REAL_OR_FLOAT, |a| Ok((a[0].float()? % divisor(&a[1])?).into())),
    overload("dialect_negate", &[Int], INTEGER, |a| Ok((-a[0].int()?).into())),
    overload("dialect_negate", &[Numeric], NUMERIC, |a| Ok(a[0].numeric()?.negate().into())),
    overload("dialect_negate", &[Float], REAL_OR_FLOAT, |a| Ok((-a[0].float()?).into())),
    overload("dialect_sum", &[Int], INTEGER_SUMMAND, first),
    overload("dialect_sum", &[Numeric], NUMERIC_SUMMAND, first),
    overload("dialect_sum", &[Float], REAL_OR_FLOAT, first),
    overload("dialect_sum", &[Interval], |_| INTERVAL, first),
    overload("dialect_comparable", &[Numeric], NUMERIC, |a| Ok(a[0].numeric()?.trimmed().into())),
    overload("dialect_comparable", &[Float], REAL_OR_FLOAT, |a| Ok((a[0].float()? + 0.0).into())),
    overload("dialect_is_negative", &[Float], BOOL, |a| Ok(a[0].float()?.is_sign_negative().into())),
    // The second argument tells whether it is negative.
    overload("dialect_signed", &[Float, Bool], |it| it.types[0].clone(), |a| Ok(a[0].float()?.copysign(if matches!(a[1], Datum::Bool(true)) { -1.0 } else { 1.0 }).into())),
    overload("dialect_greatest", &[Numeric], NUMERIC, |a| extreme(a, Ordering::Greater)).variadic(),
    overload("dialect_least", &[Numeric], NUMERIC, |a| extreme(a, Ordering::Less)).variadic(),
    overload("dialect_greatest", &[Interval], |_| INTERVAL, |a| extreme(a, Ordering::Greater)).variadic(),
    overload("dialect_least", &[Interval], |_| INTERVAL, |a| extreme(a, Ordering::Less)).variadic(),
    overload("dialect_greatest", &[Other], |it| it.types[0].clone(), |a| extreme(a, Ordering::Greater)).variadic(),
    overload("dialect_least", &[Other], |it| it.types[0].clone(), |a| extreme(a, Ordering::Less)).variadic(),
    // For the distances of a frame, which DataFusion adds to the digits of a column.
    overload("dialect_one_scale", &[Class::Date], |_| timestamp(false), first),
    overload("dialect_one_scale", &[Other], ONE_SCALE, first),
    // For a recursive query, whose first rows decide the types of all.
    overload("dialect_any_scale", &[Other], ANY_SCALE, first),
    // DataFusion's series take only this type of integers.
    overload("dialect_widened", &[Other], WIDENED, first),
    // For DataFusion's own aggregates, which compute with the digits of a column.
    overload("dialect_fixed_scale", &[Other], FIXED_SCALE, first),
    // The arguments are the sum and the count.
    overload("dialect_avg", &[Numeric, Int], |_| UNCONSTRAINED, divide_numerics),
    overload("dialect_avg", &[Float, Int], FLOAT, divide_floats),
];

fn first(arguments: &[Datum]) -> Result<Datum> {
    Ok(arguments[0].clone())
}

/// The operands have 64 bits, so only a division can fail.
fn integers(operands: &[Datum], operation: fn(i128, i128) -> Option<i128>) -> Result<Datum> {
    let result = operation(operands[0].int()?, operands[1].int()?);
    result.map(Datum::Int).ok_or_else(division_by_zero)
}

/// The first of the greatest or the least values.
pub(super) fn extreme(values: &[Datum], wanted: Ordering) -> Result<Datum> {
    let mut best = &Datum::Null;
    for value in values.iter().filter(|it| !it.is_null()) {
        if best.is_null() || value.compare(best)? == wanted {
            best = value;
        }
    }
    Ok(best.clone())
}

fn shift(operands: &[Datum], operation: fn(i128, i128) -> i128) -> Result<Datum> {
    let (distance, bits) = (operands[1].int()?, operands[2].int()?);
    if !(0..bits).contains(&distance) {
        return Err(out_of_range("the distance of a shift is"));
    }
    // Bits that leave the type are lost.
    Ok((operation(operands[0].int()?, distance) << (128 - bits) >> (128 - bits)).into())
}

fn divide_numerics(operands: &[Datum]) -> Result<Datum> {
    Ok(operands[0]
        .numeric()?
        .divide(&operands[1].numeric()?)?
        .into())
}

pub(super) fn divisor(operand: &Datum) -> Result<f64> {
    Some(operand.float()?)
        .filter(|it| *it != 0.0)
        .ok_or_else(division_by_zero)
}

fn divide_floats(operands: &[Datum]) -> Result<Datum> {
    match operands[0].float()? {
        dividend if dividend.is_nan() => Ok(dividend.into()),
        dividend => scaled(operands, dividend / divisor(&operands[1])?),
    }
}

fn all_floats(operands: &[Datum], test: fn(f64) -> bool) -> bool {
    operands.iter().all(|it| it.float().is_ok_and(test))
}

/// Fails if finite operands gave a result that is not.
pub(super) fn checked(operands: &[Datum], result: f64) -> Result<Datum> {
    match !result.is_finite() && all_floats(operands, f64::is_finite) {
        true => Err(out_of_range("value")),
        false => Ok(result.into()),
    }
}

/// Also fails at an underflow.
pub(super) fn scaled(operands: &[Datum], result: f64) -> Result<Datum> {
    match result == 0.0 && all_floats(operands, |it| it.is_finite() && it != 0.0) {
        true => Err(out_of_range("value")),
        false => checked(operands, result),
    }
}
