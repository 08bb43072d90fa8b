//! PostgreSQL's `numeric` in decimals of 38 digits. A result that has more than 20 digits after the
//! point is rounded there, and one with too many before the point is an error. The [`Context`] learns
//! of a result of which the rounding leaves too little.

use std::sync::Arc;

use flow_model::decimal::{self, PRECISION_MAX};
use flow_model::{DataType as T, Value, exact};

use super::arithmetic::DIVISION_BY_ZERO;
use super::standard;
use crate::call::Call;
use crate::{Context, Expr, ExprKind, Result, common_type};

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
    let rounds = name == "/" || (name == "*" && scale < left + right);
    let data_type = result.clone();
    let apply = move |a: &Value, b: &Value, context: &mut Context| -> Result<Value> {
        if a.is_null() || b.is_null() {
            return Ok(Value::Null);
        }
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
        let digits = digits.ok_or_else(|| out_of_range(&result))?;
        let unrounded = || match name {
            "*" => exact::estimate(a) * exact::estimate(b),
            _ => exact::estimate(a) / exact::estimate(b),
        };
        if rounds && exact::has_lost_digits((digits, scale), unrounded) {
            context.has_lost_digits = true;
        }
        Ok(Value::Decimal(digits))
    };
    call.lazy(data_type, move |args, row, context| {
        args[0].with(row, context, |a, context| {
            args[1].with(row, context, |b, context| apply(a, b, context))
        })
    })
}

/// Whether a computed number of this type can have fewer places than in PostgreSQL.
pub fn may_be_rounded(data_type: &T) -> bool {
    matches!(data_type, T::Decimal(PRECISION_MAX, SCALE..))
}

/// Makes a cast to fewer places overlook the loss of digits that it would have dropped anyway.
pub fn rounding(mut cast: Expr) -> Expr {
    if let ExprKind::Call(function, _) = &mut cast.kind {
        let body = Arc::clone(&function.body);
        function.body = Arc::new(move |args, row, context| {
            let had_lost_digits = context.has_lost_digits;
            let result = body(args, row, context);
            if context.has_lost_digits && !had_lost_digits && result.is_ok() {
                context.has_lost_digits = false;
                evaluate_factors(&args[0], row, context)?;
            }
            result
        });
    }
    cast
}

/// Makes a cast to a decimal, or to an array of them, report its own loss of digits, because
/// PostgreSQL would not round there.
pub fn storing(mut cast: Expr) -> Expr {
    fn loses_digits(value: &Value, from: &T, to: &T) -> bool {
        let number = match (value, from, to) {
            (Value::List(all), T::Array(from), T::Array(to)) => {
                return all.iter().any(|it| loses_digits(it, from, to));
            }
            (Value::Decimal(digits), ..) => exact::estimate((*digits, from.scale())),
            (Value::Double(number), ..) => *number,
            _ => 0.0,
        };
        exact::would_lose_digits(number, to.scale())
    }
    let to = cast.data_type.clone();
    if let ExprKind::Call(function, args) = &mut cast.kind {
        let body = Arc::clone(&function.body);
        let evaluated = [Expr::column(0, args[0].data_type.clone())];
        function.body = Arc::new(move |args, row, context| {
            let value = args[0].eval(row, context)?;
            context.has_lost_digits |= loses_digits(&value, &args[0].data_type, &to);
            body(&evaluated, &[value], context)
        });
    }
    cast
}

/// Evaluates the parts of a number whose loss of digits a later step can magnify.
pub fn evaluate_factors(expr: &Expr, row: &[Value], context: &mut Context) -> Result<()> {
    let ExprKind::Call(function, args) = &expr.kind else {
        return Ok(());
    };
    let mut args = args.iter();
    match function.name {
        "CAST" | "+" | "-" | "ARRAY" | "MAP" | "ROW" => {
            args.try_for_each(|it| evaluate_factors(it, row, context))
        }
        "*" | "/" | "POSTGRES" => args.try_for_each(|it| it.eval(row, context).map(drop)),
        _ => expr.eval(row, context).map(drop),
    }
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
