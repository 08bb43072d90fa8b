//! Numeric functions.

use std::f64::consts;

use flow_model::decimal::{self, PRECISION_MAX};
use flow_model::{DataType as T, Value};

use super::Engines::{Both, Streams};
use super::{Family, calendar};
use crate::call::Call;
use crate::call::Param::{Double, Int, Number};
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["SQRT"], Both, |c| unary(c, f64::sqrt)),
    (&["EXP"], Both, |c| unary(c, f64::exp)),
    (&["LN"], Both, |c| unary(c, f64::ln)),
    (&["LOG10"], Both, |c| unary(c, f64::log10)),
    (&["LOG2"], Both, |c| unary(c, |x| x.ln() / consts::LN_2)),
    (&["COT"], Both, |c| unary(c, |x| 1.0 / x.tan())),
    (&["DEGREES"], Both, |c| unary(c, f64::to_degrees)),
    (&["RADIANS"], Both, |c| unary(c, f64::to_radians)),
    (&["SIN"], Both, |c| unary(c, f64::sin)),
    (&["COS"], Both, |c| unary(c, f64::cos)),
    (&["TAN"], Both, |c| unary(c, f64::tan)),
    (&["ASIN"], Both, |c| unary(c, f64::asin)),
    (&["ACOS"], Both, |c| unary(c, f64::acos)),
    (&["ATAN"], Both, |c| unary(c, f64::atan)),
    (&["SINH"], Both, |c| unary(c, f64::sinh)),
    (&["COSH"], Both, |c| unary(c, f64::cosh)),
    (&["TANH"], Both, |c| unary(c, f64::tanh)),
    (&["POWER", "POW"], Both, |c| binary(c, f64::powf)),
    (&["ATAN2"], Both, |c| binary(c, f64::atan2)),
    (&["LOG"], Both, |c| {
        if c.args.len() == 1 {
            unary(c, f64::ln)
        } else {
            binary(c, |base, x| x.ln() / base.ln())
        }
    }),
    (&["PI"], Both, |c| {
        c.takes(&[])?.strict(T::Double, |_| consts::PI)
    }),
    (&["E"], Both, |c| {
        c.takes(&[])?.strict(T::Double, |_| consts::E)
    }),
    (&["SIGN"], Both, sign),
    (&["FLOOR", "CEIL", "CEILING"], Both, floor),
    (&["ROUND"], Both, round),
    (&["TRUNCATE"], Streams, round),
];

fn unary(call: Call, apply: fn(f64) -> f64) -> Result<Expr> {
    call.takes(&[Double])?
        .strict(T::Double, move |a| apply(a[0].as_double()))
}

fn binary(call: Call, apply: fn(f64, f64) -> f64) -> Result<Expr> {
    call.takes(&[Double, Double])?.strict(T::Double, move |a| {
        apply(a[0].as_double(), a[1].as_double())
    })
}

fn sign(call: Call) -> Result<Expr> {
    let result = call.type_of(0);
    let shape = result.digits().unwrap_or_default();
    call.takes(&[Number])?.strict(result, move |a| match a[0] {
        Value::Int(value) => value.signum().into(),
        Value::Decimal(digits) => decimal::rescale((digits.signum(), 0), shape).into(),
        Value::Double(value) if value != 0.0 => value.signum().into(),
        _ => a[0].clone(),
    })
}

fn floor(call: Call) -> Result<Expr> {
    let (input, up) = (call.type_of(0), call.name != "FLOOR");
    if call.args.len() == 2 {
        return calendar::round(call, up);
    }
    let one = decimal::power(input.scale());
    let result = if let T::Decimal(precision, _) = input {
        T::Decimal(precision, 0)
    } else {
        input
    };
    call.takes(&[Number])?.strict(result, move |a| match a[0] {
        Value::Decimal(digits) => {
            (digits.div_euclid(one) + i128::from(up && digits % one != 0)).into()
        }
        Value::Double(value) => Value::Double(if up { value.ceil() } else { value.floor() }),
        _ => a[0].clone(),
    })
}

fn round(call: Call) -> Result<Expr> {
    let call = call.takes_optional(&[Number], &[Int])?;
    let (input, half_up) = (call.type_of(0), call.name == "ROUND");
    let places = if call.args.len() == 1 {
        Some(0)
    } else {
        call.literal(1).map(Value::as_int)
    };
    let scale = input.scale();
    let result = match (&input, places) {
        (T::Decimal(precision, _), Some(places)) if places < scale.into() => {
            let kept = places.max(0) as u8;
            T::Decimal(
                (precision.saturating_sub(scale) + 1 + kept).min(PRECISION_MAX),
                kept,
            )
        }
        _ => input,
    };
    call.strict(result.clone(), move |a| -> Option<Value> {
        let places = a.get(1).map_or(0, Value::as_int).clamp(-1_000, 1_000);
        let digits = || round_digits(a[0].as_digits(), i64::from(scale) - places, half_up);
        Some(match a[0] {
            Value::Double(value) => result
                .narrow(round_double(value, places, half_up).unwrap_or(value))
                .into(),
            Value::Decimal(_) => decimal::rescale((digits(), scale), result.digits()?).into(),
            _ => result.wrap(digits() as i64).into(),
        })
    })
}

/// Makes the last `count` digits zero.
fn round_digits(digits: i128, count: i64, half_up: bool) -> i128 {
    if count > PRECISION_MAX.into() {
        return 0;
    }
    let unit = decimal::power(count.max(0) as u8);
    (digits
        + if half_up {
            unit / 2 * digits.signum()
        } else {
            0
        })
        / unit
        * unit
}

/// Rounds the shortest decimal form, so 1.005 becomes 1.01. `None` if the value is not finite.
fn round_double(value: f64, places: i64, half_up: bool) -> Option<f64> {
    const SCALE: u8 = 17;
    let text = format!("{value:e}");
    let (mantissa, exponent) = text.split_once('e')?;
    let exponent = exponent.parse::<i64>().ok()? - i64::from(SCALE);
    let digits = round_digits(
        decimal::parse(mantissa, (PRECISION_MAX, SCALE))??,
        -exponent - places,
        half_up,
    );
    format!("{digits}e{exponent}").parse().ok()
}
