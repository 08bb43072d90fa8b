//! Arithmetic operators.

use flow_model::decimal::{self, PRECISION_MAX, Scaled, Shape};
use flow_model::{DataType as T, Value, Zone};

use super::Engines::Both;
use super::{Family, calendar};
use crate::call::Call;
use crate::call::Param::{Any, Number};
use crate::cast::convert;
use crate::coercion::operator_type;
use crate::{Expr, Result, common_type};

pub(super) const FUNCTIONS: Family = &[
    (&["+", "-", "*", "/", "%", "MOD"], Both, operator),
    (&["NEGATE", "ABS"], Both, change_sign),
];

pub(super) const DIVISION_BY_ZERO: &str = "division by zero; NULLIF(divisor, 0) gives NULL instead";

fn operator(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Any, Any])?;
    let (left, right) = (call.type_of(0), call.type_of(1));
    match call.name {
        "+" | "-" if left.is_temporal() && right.is_interval() => calendar::add_interval(call),
        "+" | "-" if left.is_interval() && left == right => integers(call, left),
        "*" | "/" if left.is_interval() && right.is_integer() => integers(call, left),
        "*" | "/" if left.is_interval() && right.is_numeric() => {
            let multiply = call.name == "*";
            call.convert(1, &T::Double)?;
            call.strict(left, move |a| {
                let (interval, factor) = (a[0].as_int() as f64, a[1].as_double());
                (if multiply {
                    interval * factor
                } else {
                    interval / factor
                }) as i64
            })
        }
        "+" | "*"
            if right.is_interval() && left.is_numeric()
                || left.is_interval() && right.is_temporal() =>
        {
            call.args.swap(0, 1);
            operator(call)
        }
        _ => {
            let call = call.takes(&[Number, Number])?;
            match common_type(&left, &right).ok_or_else(|| call.mismatch())? {
                T::Float | T::Double => doubles(call),
                T::Decimal(precision, scale) => decimals(
                    call,
                    [left, right].map(|side| side.digits().unwrap_or((precision, scale))),
                ),
                _ if matches!(call.name, "%" | "MOD") => integers(call, right),
                common => integers(call, common),
            }
        }
    }
}

fn integers(call: Call, result: T) -> Result<Expr> {
    fn bind(
        call: Call,
        result: T,
        apply: impl Fn(i64, i64) -> Option<i64> + Send + Sync + 'static,
    ) -> Result<Expr> {
        call.binary(result.clone(), move |a, b| {
            Ok(result
                .wrap(apply(a.as_int(), b.as_int()).ok_or(DIVISION_BY_ZERO)?)
                .into())
        })
        .map(Expr::folded)
    }
    match call.name {
        "+" => bind(call, result, |a, b| Some(a.wrapping_add(b))),
        "-" => bind(call, result, |a, b| Some(a.wrapping_sub(b))),
        "*" => bind(call, result, |a, b| Some(a.wrapping_mul(b))),
        "/" => bind(call, result, |a, b| (b != 0).then(|| a.wrapping_div(b))),
        _ => bind(call, result, |a, b| (b != 0).then(|| a.wrapping_rem(b))),
    }
}

fn doubles(mut call: Call) -> Result<Expr> {
    let result = call.unify_by(operator_type, |_| true)?;
    let apply: fn(f64, f64) -> f64 = match call.name {
        "+" => |a, b| a + b,
        "-" => |a, b| a - b,
        "*" => |a, b| a * b,
        "/" => |a, b| a / b,
        _ => |a, b| a % b,
    };
    call.binary(result.clone(), move |a, b| {
        Ok(result.narrow(apply(a.as_double(), b.as_double())).into())
    })
}

fn decimals(call: Call, [(p1, s1), (p2, s2)]: [Shape; 2]) -> Result<Expr> {
    type Apply = fn(Scaled, Scaled, Shape) -> Option<i128>;
    let (w1, w2) = (p1.saturating_sub(s1), p2.saturating_sub(s2));
    let (whole, scale, apply): (u8, u8, Apply) = match call.name {
        "+" => (w1.max(w2) + 1, s1.max(s2), decimal::add),
        "-" => (w1.max(w2) + 1, s1.max(s2), |a, b, shape| {
            decimal::add(a, (-b.0, b.1), shape)
        }),
        "*" => (w1 + w2 + 1, s1 + s2, decimal::multiply),
        "/" => (w1 + s2, (s1 + p2 + 1).max(6), decimal::divide),
        _ if s1 == 0 && s2 == 0 => (w2, 0, decimal::remainder),
        _ => (w1.min(w2), s1.max(s2), decimal::remainder),
    };
    // Beyond the largest precision the scale shrinks, but not below six digits.
    let shape = (
        (whole + scale).min(PRECISION_MAX),
        scale.min(PRECISION_MAX.saturating_sub(whole).max(6)),
    );
    let divides = matches!(call.name, "/" | "%" | "MOD");
    let exact = T::Decimal(shape.0, shape.1);
    let result = if divides && scale == 0 {
        call.type_of(1)
    } else {
        exact.clone()
    };
    call.binary(result.clone(), move |a, b| {
        if divides && b.as_digits() == 0 {
            return Err(DIVISION_BY_ZERO.to_owned());
        }
        let value = apply((a.as_digits(), s1), (b.as_digits(), s2), shape).into();
        if result.is_integer() {
            convert(&value, &exact, &result, Zone::UTC)
        } else {
            Ok(value)
        }
    })
}

fn change_sign(call: Call) -> Result<Expr> {
    let (result, negate) = (call.type_of(0), call.name == "NEGATE");
    let call = call.takes(&[if result.is_interval() { Any } else { Number }])?;
    call.strict(result.clone(), move |a| match a[0] {
        Value::Int(value) if negate || value < 0 => result.wrap(value.wrapping_neg()).into(),
        Value::Decimal(digits) if negate || digits < 0 => Value::Decimal(-digits),
        Value::Double(value) if negate || value.is_sign_negative() => Value::Double(-value),
        _ => a[0].clone(),
    })
    .map(Expr::folded)
}
