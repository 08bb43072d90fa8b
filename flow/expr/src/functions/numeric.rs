//! PostgreSQL's `numeric` in decimals of 38 digits. A result that has more than 20 digits after the
//! point is rounded there, and one with too many before the point is an error.

use flow_model::decimal::{self, PRECISION_MAX};
use flow_model::{DataType as T, Value, exact};

use super::arithmetic::DIVISION_BY_ZERO;
use super::standard;
use crate::call::Call;
use crate::{Expr, Result, common_type};

/// PostgreSQL's quotients from 0.001 up have at most so many digits after the point.
const SCALE: u8 = 20;

fn out_of_range(data_type: &T) -> String {
    let advice = match data_type {
        T::Double => "divide its terms by a constant",
        _ => "cast an operand to double precision",
    };
    format!("a result is out of range for {data_type}; {advice}")
}

/// Binds a call like [`standard::call`], but decimals stay decimals.
pub fn call(name: &str, mut args: Vec<Expr>) -> Result<Option<Expr>> {
    let types = || args.iter().map(|it| &it.data_type);
    let are_decimals = types().all(|it| it.digits().is_some()) && !types().all(T::is_integer);
    match name {
        "/" if are_decimals && args.len() == 2 => return arithmetic(name, args).map(Some),
        "+" | "-" | "*" if are_decimals && args.len() == 2 => {
            let exact = standard::call(name, args.clone())?;
            return exact.map_or_else(|| arithmetic(name, args), Ok).map(Some);
        }
        // The engine's own `IN` would not find NaN.
        "IN" if types().any(T::is_approximate) => return Ok(None),
        "CASE" | "COALESCE" | "IFNULL" | "NULLIF" | "GREATEST" | "LEAST" | "IN" | "ARRAY"
        | "IS DISTINCT FROM" => keep_fractions(&mut args)?,
        _ => {}
    }
    standard::call(name, args)
}

fn arithmetic(name: &str, args: Vec<Expr>) -> Result<Expr> {
    let [left, right] = [0, 1].map(|side| args[side].data_type.scale());
    let larger = left.max(right);
    let (name, scale) = match name {
        "+" => ("+", larger),
        "-" => ("-", larger),
        "*" => ("*", (left + right).min(larger.max(SCALE))),
        _ => ("/", larger.max(SCALE)),
    };
    let (mut call, result) = (Call::new(name, args), T::Decimal(PRECISION_MAX, scale));
    call.parameters = " NUMERIC".to_owned();
    call.binary(result.clone(), move |a, b| {
        let (a, b, shape) = (
            (a.as_digits(), left),
            (b.as_digits(), right),
            (PRECISION_MAX, scale),
        );
        let digits = match name {
            "+" => decimal::add(a, b, shape),
            "-" => decimal::add(a, (-b.0, b.1), shape),
            "*" => decimal::multiply(a, b, shape),
            _ if b.0 == 0 => return Err(DIVISION_BY_ZERO.to_owned()),
            _ => exact::quotient(a, b, scale),
        };
        digits
            .map(Value::Decimal)
            .ok_or_else(|| out_of_range(&result))
    })
}

/// Returns a type that has the fractions of all numbers, if their common type would round some.
pub fn unrounded_type(exprs: &[Expr]) -> Option<T> {
    let mut numbers = exprs
        .iter()
        .map(|it| &it.data_type)
        .filter(|it| it.is_numeric());
    let scale = numbers.clone().map(T::scale).max()?;
    let common = numbers.try_fold(T::Null, |all, it| common_type(&all, it))?;
    (common.digits()?.1 < scale).then_some(T::Decimal(PRECISION_MAX, scale))
}

/// Converts the numbers among `exprs` to their [`unrounded_type`].
fn keep_fractions(exprs: &mut [Expr]) -> Result<()> {
    if let Some(to) = unrounded_type(exprs) {
        for expr in exprs.iter_mut().filter(|it| it.data_type.is_numeric()) {
            *expr = standard::cast(expr.clone(), &to, None)?.expect("numbers convert to decimals");
        }
    }
    Ok(())
}

/// Prepares values, one of which becomes a result, for the type that PostgreSQL gives them. Decimals keep
/// their fractions, and become a `real` beside one.
pub fn unify(exprs: &mut [Expr]) -> Result<()> {
    for (real, double) in [
        (T::Float, T::Double),
        (T::array(T::Float), T::array(T::Double)),
    ] {
        let has = |wanted: &T| exprs.iter().any(|it| it.data_type == *wanted);
        if has(&real) && !has(&double) {
            for expr in exprs
                .iter_mut()
                .filter(|it| common_type(&it.data_type, &real).is_some())
            {
                *expr = crate::cast(expr.clone(), &real, None, false)?;
            }
        }
    }
    keep_fractions(exprs)
}

/// Returns the type of an average of exact numbers.
pub fn average_type(of: &T) -> T {
    // The average of any BIGINTs fits, such as that of times in nanoseconds.
    let scale = if [T::BigInt, standard::WHOLE_NUMBER].contains(of) {
        SCALE - 1
    } else {
        SCALE
    };
    T::Decimal(PRECISION_MAX, scale.max(of.scale()))
}

/// Makes it an error if the result of a sum or an average is [`exact::OUT_OF_RANGE`].
pub fn in_range(result: Expr) -> Result<Expr> {
    let data_type = result.data_type.clone();
    Call::new("IN_RANGE", vec![result]).fallible(data_type.clone(), move |a, _| match &a[0] {
        Value::Decimal(exact::OUT_OF_RANGE) => Err(out_of_range(&data_type)),
        number => Ok(number.clone()),
    })
}
