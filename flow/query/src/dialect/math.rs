//! Mathematical functions.

use datafusion::scalar::ScalarValue;

use super::arithmetic::{INTEGER, NUMERIC, REAL_OR_FLOAT, checked, scaled};
use super::call::{FLOAT, Overload, Returns, overload};
use super::datum::Datum;
use super::numeric::Rounding::{self, Down, HalfAway, TowardZero, Up};
use super::type_rules::Class::{Float, Int, Numeric};
use super::type_rules::{UNCONSTRAINED, decimal, digits};
use super::{numeric, out_of_range, transcendental};
use crate::Result;

const ROUNDED: Returns = |it| {
    let whole = digits(&it.types[0]).0 + 1;
    match it.literals.get(1) {
        None => decimal(whole, 0),
        Some(Some(ScalarValue::Int32(Some(scale)))) => decimal(whole, (*scale).max(0).into()),
        Some(_) => UNCONSTRAINED,
    }
};
const ANY_SCALE: Returns = |_| UNCONSTRAINED;

/// PostgreSQL computes with an integer in double precision, and with a `numeric` in `numeric`.
macro_rules! with_functions {
    ([$($other:expr,)*] $(each $name:literal $function:expr, $exact:expr,)* $(float $plain_name:literal $plain:expr,)*) => {
        &[
            $($other,)*
            $(
                overload($name, &[Int], FLOAT, |a| apply(a, $function)),
                overload($name, &[Numeric], ANY_SCALE, |a| exactly(a, $exact)),
                overload($name, &[Float], FLOAT, |a| apply(a, $function)),
            )*
            $(overload($plain_name, &[Float], FLOAT, |a| apply(a, $plain)),)*
        ]
    };
}

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = with_functions!(
    [
        overload("abs", &[Int], INTEGER, |a| Ok(a[0].int()?.abs().into())),
        overload("abs", &[Numeric], NUMERIC, |a| Ok(a[0].numeric()?.abs().into())),
        overload("abs", &[Float], REAL_OR_FLOAT, |a| apply(a, f64::abs)),
        overload("sign", &[Int], FLOAT, |a| Ok(a[0].int()?.signum().into())),
        overload("sign", &[Numeric], ROUNDED, |a| Ok(i128::from(a[0].numeric()?.signum()).into())),
        overload("sign", &[Float], FLOAT, |a| apply(a, |it| f64::from(i8::from(it > 0.0) - i8::from(it < 0.0)))),
        overload("ceil", &[Int], FLOAT, |a| apply(a, f64::ceil)),
        overload("ceil", &[Numeric], ROUNDED, |a| round(a, Up)),
        overload("ceil", &[Float], FLOAT, |a| apply(a, f64::ceil)),
        overload("floor", &[Int], FLOAT, |a| apply(a, f64::floor)),
        overload("floor", &[Numeric], ROUNDED, |a| round(a, Down)),
        overload("floor", &[Float], FLOAT, |a| apply(a, f64::floor)),
        overload("round", &[Int], FLOAT, |a| apply(a, f64::round)),
        overload("round", &[Numeric], ROUNDED, |a| round(a, HalfAway)),
        overload("round", &[Float], FLOAT, |a| apply(a, f64::round_ties_even)),
        overload("round", &[Numeric, Int], ROUNDED, |a| round(a, HalfAway)),
        overload("trunc", &[Int], FLOAT, |a| apply(a, f64::trunc)),
        overload("trunc", &[Numeric], ROUNDED, |a| round(a, TowardZero)),
        overload("trunc", &[Float], FLOAT, |a| apply(a, f64::trunc)),
        overload("trunc", &[Numeric, Int], ROUNDED, |a| round(a, TowardZero)),
        // PostgreSQL has these two only after a cast to `numeric`.
        overload("round", &[Float, Int], FLOAT, |a| round(a, HalfAway)),
        overload("trunc", &[Float, Int], FLOAT, |a| round(a, TowardZero)),
        overload("trim_scale", &[Numeric], ANY_SCALE, |a| Ok(a[0].numeric()?.trimmed().into())),
        overload("gcd", &[Int, Int], INTEGER, |a| Ok(gcd(a[0].int()?, a[1].int()?).into())),
        overload("lcm", &[Int, Int], INTEGER, least_common_multiple),
        overload("gcd", &[Numeric, Numeric], NUMERIC, |a| numeric_gcd(a).map(Datum::from)),
        overload("lcm", &[Numeric, Numeric], ANY_SCALE, numeric_lcm),
        overload("div", &[Numeric, Numeric], |_| decimal(76, 0), whole_quotient),
        overload("power", &[Int, Int], FLOAT, power),
        overload("power", &[Numeric, Numeric], ANY_SCALE, |a| Ok(transcendental::power(&a[0].numeric()?, &a[1].numeric()?)?.into())),
        overload("power", &[Float, Float], FLOAT, power),
        overload("log", &[Numeric, Numeric], ANY_SCALE, |a| Ok(transcendental::log(&a[0].numeric()?, &a[1].numeric()?)?.into())),
        overload("log", &[Float, Float], FLOAT, logarithm),
        overload("atan2", &[Float, Float], FLOAT, |a| Ok(a[0].float()?.atan2(a[1].float()?).into())),
    ]
    each "sqrt" f64::sqrt, transcendental::root,
    each "exp" |it| Some(it.exp()).filter(|result| *result != 0.0 || it.is_infinite()).unwrap_or(f64::NAN), transcendental::exp,
    each "ln" f64::ln, transcendental::ln,
    each "log" f64::log10, decimal_logarithm,
    each "log10" f64::log10, decimal_logarithm,
    float "cbrt" f64::cbrt,
    float "degrees" |it| it / (std::f64::consts::PI / 180.0),
    float "radians" f64::to_radians,
    float "sin" f64::sin,
    float "cos" f64::cos,
    float "tan" f64::tan,
    float "asin" f64::asin,
    float "acos" f64::acos,
    float "atan" f64::atan,
    float "sinh" f64::sinh,
    float "cosh" f64::cosh,
    float "tanh" f64::tanh,
    float "asinh" f64::asinh,
    float "acosh" f64::acosh,
    float "atanh" f64::atanh,
);

fn apply(arguments: &[Datum], function: fn(f64) -> f64) -> Result<Datum> {
    let (argument, result) = (arguments[0].float()?, function(arguments[0].float()?));
    match result.is_nan() && !argument.is_nan() {
        true => Err(out_of_range("input is")),
        false => checked(arguments, result),
    }
}

fn gcd(a: i128, b: i128) -> i128 {
    if b == 0 { a.abs() } else { gcd(b, a % b) }
}

fn least_common_multiple(arguments: &[Datum]) -> Result<Datum> {
    let (a, b) = (arguments[0].int()?, arguments[1].int()?);
    Ok(((a * b).abs() / gcd(a, b).max(1)).into())
}

/// Returns the greatest common divisor, with the larger of the two scales.
fn numeric_gcd(arguments: &[Datum]) -> Result<numeric::Numeric> {
    let (mut a, mut b) = (arguments[0].numeric()?, arguments[1].numeric()?);
    let scale = a.scale.max(b.scale);
    while b.signum() != 0 {
        (b, a) = (a.remainder(&b)?, b);
    }
    Ok(a.abs().round(scale, TowardZero))
}

fn numeric_lcm(arguments: &[Datum]) -> Result<Datum> {
    let product = arguments[0].numeric()?.multiply(&arguments[1].numeric()?);
    match numeric_gcd(arguments)? {
        zero if zero.signum() == 0 => Ok(zero.into()),
        divisor => (product.abs().divide_to(&divisor, divisor.scale, TowardZero)).map(Datum::from),
    }
}

fn exactly(
    arguments: &[Datum],
    function: fn(&numeric::Numeric) -> Result<numeric::Numeric>,
) -> Result<Datum> {
    function(&arguments[0].numeric()?).map(Datum::from)
}

fn decimal_logarithm(value: &numeric::Numeric) -> Result<numeric::Numeric> {
    transcendental::log(&numeric::Numeric::new(10, 0), value)
}

fn round(arguments: &[Datum], rounding: Rounding) -> Result<Datum> {
    if matches!(arguments[0], Datum::Float(value) if !value.is_finite()) {
        return Ok(arguments[0].clone());
    }
    let scale = arguments.get(1).map_or(Ok(0), Datum::int)?;
    let scale = (scale as i64).clamp(-numeric::EXPONENT_MAX, numeric::EXPONENT_MAX);
    Ok(arguments[0].numeric()?.round(scale, rounding).into())
}

fn whole_quotient(arguments: &[Datum]) -> Result<Datum> {
    let quotient = arguments[0]
        .numeric()?
        .divide_to(&arguments[1].numeric()?, 0, TowardZero);
    quotient.map(Datum::from)
}

fn power(arguments: &[Datum]) -> Result<Datum> {
    let (base, exponent) = (arguments[0].float()?, arguments[1].float()?);
    if (base == 0.0 && exponent < 0.0) || (base < 0.0 && exponent.floor() < exponent) {
        return Err(out_of_range("input is"));
    }
    scaled(arguments, base.powf(exponent))
}

fn logarithm(arguments: &[Datum]) -> Result<Datum> {
    match (arguments[0].float()?, arguments[1].float()?) {
        (base, _) if base <= 0.0 => Err(out_of_range("input is")),
        (base, value) => checked(arguments, value.ln() / base.ln()),
    }
}
