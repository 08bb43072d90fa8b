//! Operators, functions and casts with PostgreSQL's results, where Flink's differ or are wrong
//! without saying so.
//!
//! Queries of topics have PostgreSQL's semantics, and a job that is made from one must give the
//! same results. Each function here returns `None` for what is not known to agree.

use std::cmp::Ordering;

use flow_model::decimal::PRECISION_MAX;
use flow_model::{DataType as T, Value, infinity};

use super::conditional::best;
use super::string::unary;
use crate::call::Call;
use crate::call::Param::{Any, Int, Number, Text};
use crate::{Expr, Result, common_type};

/// The type of an integer that is a `numeric` in PostgreSQL, such as a sum of BIGINTs. Its
/// quotients have fractions.
pub const WHOLE_NUMBER: T = T::Decimal(31, 0);

/// Binds a function or operator, named as for [`super::call()`].
pub fn call(name: &str, args: Vec<Expr>) -> Result<Option<Expr>> {
    let types = Vec::from_iter(args.iter().map(|arg| arg.data_type.clone()));
    let is_from = |index: usize, least: i64| {
        let constant = args.get(index).map(Expr::as_literal);
        constant.is_none_or(|it| matches!(it, Some(Value::Int(value)) if *value >= least))
    };
    let text_at = |index: usize| args.get(index)?.as_literal().map(Value::as_str);
    let same = |args| super::call(name, args);

    match (name, &types[..]) {
        ("+" | "-" | "*" | "/" | "%" | "MOD", [a, b]) if a.is_numeric() && b.is_numeric() => {
            return arithmetic(name, without_mixed_floats(args)?);
        }
        ("+" | "-", [T::Date, b]) if b.is_interval() => {
            same(vec![convert(&args[0], &T::Timestamp(3))?, args[1].clone()])
        }
        ("+" | "-", [a, b]) if a.is_timestamp() && b.is_interval() => same(args),
        ("NEGATE" | "ABS", [a]) if a.is_integer() => {
            let negates = name == "NEGATE";
            let to = a.clone();
            marked(if negates { "NEGATE" } else { "ABS" }, args).fallible(a.clone(), move |a, _| {
                let value = i128::from(a[0].as_int());
                fitting(if negates { -value } else { value.abs() }, &to)
            })
        }
        ("<" | "<=" | ">" | ">=" | "GREATEST" | "LEAST", _)
            if !types.iter().all(has_same_order) =>
        {
            return Ok(None);
        }
        ("=" | "<>" | "<" | "<=" | ">" | ">=" | "IS DISTINCT FROM", _) => {
            let Some(args) = comparable(without_mixed_floats(args)?)? else {
                return Ok(None);
            };
            let has_doubles = args.iter().any(|it| it.data_type.is_approximate());
            match has_doubles && name != "IS DISTINCT FROM" {
                true => compare_doubles(name, args),
                false => same(args),
            }
        }
        ("NULLIF", [a, b]) if a.is_approximate() && (b == a || *b == T::String) => {
            let Some(args) = comparable(args)? else {
                return Ok(None);
            };
            marked("NULLIF", args).nullable(a.clone(), 1, |a| {
                Ok((a[1].is_null() || order(&a[0], &a[1]).is_ne()).then(|| a[0].clone()))
            })
        }
        ("IN" | "NULLIF", _) if have_exact_union(&types) => {
            return comparable(args)?.map(same).transpose();
        }
        ("COALESCE" | "IFNULL" | "ARRAY", _) if have_exact_union(&types) => same(args),
        ("CASE", [branches @ .., otherwise])
            if have_exact_union(&Vec::from_iter(
                branches
                    .iter()
                    .skip(1)
                    .step_by(2)
                    .chain([otherwise])
                    .cloned(),
            )) =>
        {
            same(args)
        }
        ("GREATEST" | "LEAST", _) if have_exact_union(&types) => {
            let (name, better): (_, fn(&Value, &Value) -> bool) = match name {
                "GREATEST" => ("GREATEST", |a, b| order(a, b).is_gt()),
                _ => ("LEAST", |a, b| order(a, b).is_lt()),
            };
            let mut call = marked(name, args).takes_repeated(&[Any], Any)?;
            let result = call.unify(|_| true)?;
            call.nullable(result, 0, move |a| Ok(best(a, better)))
        }
        ("CARDINALITY", [T::Array(element)]) if !matches!(**element, T::Array(_)) => same(args),
        (
            "AND" | "OR" | "NOT" | "IS NULL" | "IS TRUE" | "IS FALSE" | "ITEM" | "ROW" | "NEGATE"
            | "ABS" | "PI" | "MD5",
            _,
        ) => same(args),

        ("||" | "CONCAT" | "CONCAT_WS", _) if types.iter().all(has_same_text) => {
            let texts = args.iter().map(|arg| convert(arg, &T::String));
            let mut texts = texts.collect::<Result<Vec<_>>>()?;
            if name == "CONCAT" {
                // This one skips NULL.
                texts.insert(0, text(""));
                super::call("CONCAT_WS", texts)
            } else {
                same(texts)
            }
        }
        ("UPPER", _) => unary(marked("UPPER", args), T::String, |it| recased(it, upper)),
        ("LOWER", _) => unary(marked("LOWER", args), T::String, |it| recased(it, lower)),
        ("LENGTH", [T::String]) => super::call("CHAR_LENGTH", args),
        ("STRPOS", [_, _]) => super::call("POSITION", args.into_iter().rev().collect()),
        ("STARTS_WITH", [T::String, T::String]) => super::call("STARTSWITH", args),
        ("SPLIT_PART", _) if is_from(2, 1) => split_part(args),
        ("LIKE", [_, _]) => same([args, vec![text("\\")]].concat()),
        ("REPLACE", _) if text_at(1).is_some_and(|it| !it.is_empty()) => same(args),
        ("SUBSTRING" | "SUBSTR", _) if is_from(1, 1) && is_from(2, 0) => same(args),
        ("LEFT" | "RIGHT", _) if is_from(1, 0) => same(args),
        ("POSITION", [_, _])
        | (
            "CHAR_LENGTH" | "CHARACTER_LENGTH" | "REVERSE" | "TRIM" | "LTRIM" | "RTRIM" | "BTRIM",
            _,
        ) => same(args),

        ("FLOOR" | "CEIL" | "CEILING" | "ROUND" | "SIGN", [a]) if a.is_integer() => {
            same(vec![convert(&args[0], &T::Double)?])
        }
        ("ROUND", [T::Float | T::Double]) => {
            let call = marked("ROUND", vec![convert(&args[0], &T::Double)?]);
            call.strict(T::Double, |a| a[0].as_double().round_ties_even())
        }
        ("ROUND", [a, _]) if a.is_integer() => {
            same(vec![convert(&args[0], &WHOLE_NUMBER)?, args[1].clone()])
        }
        ("FLOOR" | "CEIL" | "CEILING" | "SIGN", [_])
        | ("ROUND", [T::Decimal(..)] | [T::Double, _]) => same(args),
        ("ROUND", [T::Decimal(..), _]) if is_from(1, i64::MIN) => same(args),
        ("LOG", [_]) => finite("LOG10", args),
        (
            "SQRT" | "EXP" | "LN" | "LOG" | "LOG10" | "POWER" | "POW" | "SIN" | "COS" | "TAN"
            | "ASIN" | "ACOS" | "ATAN" | "ATAN2" | "DEGREES" | "RADIANS",
            _,
        ) => finite(name, args),

        ("EXTRACT", [_, time]) if time.is_timestamp() || *time == T::Date => {
            let field = match text_at(0).unwrap_or_default() {
                "DOW" => super::call("-", vec![same(args)?, Expr::literal(Value::Int(1), T::Int)])?,
                "YEAR" | "QUARTER" | "MONTH" | "WEEK" | "DAY" | "DOY" | "ISODOW" | "HOUR"
                | "MINUTE" => same(args)?,
                _ => return Ok(None),
            };
            convert(&field, &WHOLE_NUMBER)
        }
        ("DATE_TRUNC", [_, time]) if time.is_timestamp() => {
            let unit = text_at(0).unwrap_or_default().to_uppercase();
            let units = [
                "SECOND", "MINUTE", "HOUR", "DAY", "MONTH", "QUARTER", "YEAR",
            ];
            if !units.contains(&unit.as_str()) {
                return Ok(None);
            }
            super::call("FLOOR", vec![args[1].clone(), text(&unit)])
        }
        _ => return Ok(None),
    }
    .map(Some)
}

/// Binds a `CAST`. `length` is as for [`crate::cast()`].
pub fn cast(expr: Expr, to: &T, length: Option<(usize, bool)>) -> Result<Option<Expr>> {
    let from = expr.data_type.clone();
    let digits_of = |time: &T| match time {
        T::Timestamp(digits) | T::TimestampLtz(digits) => *digits,
        _ => 0,
    };
    let is_number = from.is_numeric() || from == T::String;
    match (&from, to) {
        _ if length.is_some_and(|(_, is_fixed)| is_fixed) => return Ok(None),
        (_, T::String) if has_same_text(&from) => crate::cast(expr, to, length, false),
        _ if from == *to || from == T::Null => crate::cast(expr, to, length, false),
        (T::String, _)
            if let Some(value) = expr
                .as_literal()
                .and_then(|it| infinity::to_value(infinity::parse(it.as_str())?, to)) =>
        {
            Ok(Expr::literal(value, to.clone()))
        }
        (T::String, _) if to.is_integer() => checked(expr, to, |value, to| {
            let text = value.as_str().trim();
            fitting(
                text.parse()
                    .map_err(|_| format!("cannot cast '{text:.100}' to {to}"))?,
                to,
            )
        }),
        _ if from.digits().is_some() && to.is_integer() => {
            let whole = if from.is_integer() {
                expr
            } else {
                convert(&expr, &T::Decimal(PRECISION_MAX, 0))?
            };
            checked(whole, to, |value, to| fitting(value.as_digits(), to))
        }
        (T::Float | T::Double, _) if to.is_integer() => checked(expr, to, |value, to| match value
            .as_double()
            .round_ties_even()
        {
            whole if whole.is_nan() => Err(format!("NaN is out of range for {to}")),
            whole => fitting(whole as i128, to),
        }),
        (_, T::Decimal(..)) if is_number => never_null(vec![expr], |args| convert(&args[0], to)),
        (_, T::Float | T::Double) if is_number => convert(&expr, to),
        (T::Boolean, T::Int) | (T::Int, T::Boolean) | (T::String, T::Date) => convert(&expr, to),
        (T::String, _) if to.is_timestamp() && digits_of(to) >= 6 => convert(&expr, to),
        (_, T::Date) if from.is_timestamp() => convert(&expr, to),
        _ if to.is_timestamp()
            && (from.is_timestamp() || from == T::Date)
            && digits_of(&from) <= digits_of(to) =>
        {
            convert(&expr, to)
        }
        _ => return Ok(None),
    }
    .map(Some)
}

/// Inside an array or a row, NULL is the least value in Flink and the greatest in PostgreSQL.
pub fn has_same_order(data_type: &T) -> bool {
    !matches!(
        data_type,
        T::Array(_) | T::Row(_) | T::Map(..) | T::Multiset(_)
    )
}

/// The argument of `MIN` or `MAX`. Their state cannot order NaN, so that stops the job.
pub fn without_nan(expr: Expr) -> Result<Expr> {
    if !expr.data_type.is_approximate() {
        return Ok(expr);
    }
    let data_type = expr.data_type.clone();
    Call::new("WITHOUT_NAN", vec![expr]).fallible(data_type, |a, _| match a[0].as_double() {
        number if number.is_nan() => Err(
            "MIN and MAX of a job cannot take NaN; leave it out with NULLIF(x, 'NaN')".to_owned(),
        ),
        number => Ok(number),
    })
}

/// The `value` of a scalar subquery that has `count` rows.
pub fn only_value(value: Expr, count: Expr) -> Result<Expr> {
    let data_type = value.data_type.clone();
    Call::new("ONLY_VALUE", vec![value, count]).nullable(data_type, 0, |a| match a[1].as_int() {
        2.. => Err("a scalar subquery has more than one row".to_owned()),
        _ => Ok(a[0].clone()),
    })
}

/// NaN equals itself, and is greater than every number.
fn order(a: &Value, b: &Value) -> Ordering {
    let by_nan = || a.as_double().is_nan().cmp(&b.as_double().is_nan());
    a.partial_cmp(b).unwrap_or_else(by_nan)
}

fn compare_doubles(name: &str, args: Vec<Expr>) -> Result<Expr> {
    let (name, holds): (_, fn(Ordering) -> bool) = match name {
        "=" => ("=", Ordering::is_eq),
        "<>" => ("<>", Ordering::is_ne),
        "<" => ("<", Ordering::is_lt),
        "<=" => ("<=", Ordering::is_le),
        ">" => (">", Ordering::is_gt),
        _ => (">=", Ordering::is_ge),
    };
    let mut call = marked(name, args).takes(&[Number, Number])?;
    call.unify(|_| true)?;
    call.binary(T::Boolean, move |a, b| Ok(holds(order(a, b)).into()))
}

/// `IS DISTINCT FROM` of floats, for which NaN is not distinct from itself.
pub fn distinguish_doubles(args: Vec<Expr>) -> Result<Option<Expr>> {
    let Some(args) = comparable(without_mixed_floats(args)?)? else {
        return Ok(None);
    };
    let mut call = marked("IS DISTINCT FROM", args).takes(&[Number, Number])?;
    call.unify(|_| true)?;
    let test = call.nullable(T::Boolean, 0, |a| {
        Ok(match a.iter().any(Value::is_null) {
            true => a[0] != a[1],
            false => order(&a[0], &a[1]).is_ne(),
        })
    });
    test.map(Some)
}

fn convert(expr: &Expr, to: &T) -> Result<Expr> {
    crate::cast(expr.clone(), to, None, false)
}

fn text(text: &str) -> Expr {
    Expr::literal(text.into(), T::String)
}

/// A call that the plan and the state tell from Flink's function of that name.
fn marked(name: &'static str, args: Vec<Expr>) -> Call {
    let mut call = Call::new(name, args);
    call.parameters = " STANDARD".to_owned();
    call
}

fn has_same_text(data_type: &T) -> bool {
    data_type.is_integer() || matches!(data_type, T::String | T::Date | T::Null)
}

fn fitting(value: i128, to: &T) -> Result<Value> {
    let fits = i64::try_from(value).ok().filter(|it| to.wrap(*it) == *it);
    fits.map(Value::Int)
        .ok_or_else(|| format!("{value} is out of range for {to}"))
}

fn checked(expr: Expr, to: &T, convert: fn(&Value, &T) -> Result<Value>) -> Result<Expr> {
    let (mut call, to) = (Call::new("CAST", vec![expr]), to.clone());
    call.parameters = format!(" AS CHECKED {to}");
    call.fallible(to.clone(), move |a, _| convert(&a[0], &to))
}

/// Evaluates what `bind` makes of the arguments, and fails for a result that `is_valid` refuses.
fn verified(
    args: Vec<Expr>,
    bind: impl FnOnce(Vec<Expr>) -> Result<Expr>,
    is_valid: fn(&[Value], &Value) -> bool,
) -> Result<Expr> {
    let columns = args.iter().enumerate();
    let inner = bind(
        columns
            .map(|(at, arg)| Expr::column(at, arg.data_type.clone()))
            .collect(),
    )?;
    let mut call = Call::new("CHECKED", args);
    call.parameters = format!(" {inner}");
    call.fallible(inner.data_type.clone(), move |values, context| {
        let result = inner.eval(values, context)?;
        let valid = is_valid(values, &result).then_some(result);
        valid.ok_or_else(|| {
            format!(
                "the result is undefined, or out of range for {}",
                inner.data_type
            )
        })
    })
}

/// Flink makes NULL of a decimal that overflows.
fn never_null(args: Vec<Expr>, bind: impl FnOnce(Vec<Expr>) -> Result<Expr>) -> Result<Expr> {
    verified(args, bind, |_, result| !result.is_null())
}

/// Flink gives NaN or infinity for a division by zero, and outside a function's domain.
fn finite(name: &str, args: Vec<Expr>) -> Result<Expr> {
    let is_valid = |args: &[Value], result: &Value| {
        let is_finite = |it: &Value| !matches!(it, Value::Double(number) if !number.is_finite());
        is_finite(result) || !args.iter().all(is_finite)
    };
    verified(args, |args| super::call(name, args), is_valid)
}

/// PostgreSQL computes with doubles if a `real` meets another number.
fn without_mixed_floats(args: Vec<Expr>) -> Result<Vec<Expr>> {
    let floats = args.iter().filter(|it| it.data_type == T::Float).count();
    if floats == 0 || floats == args.len() || !args.iter().all(|it| it.data_type.is_numeric()) {
        return Ok(args);
    }
    args.iter().map(|it| convert(it, &T::Double)).collect()
}

/// Whether the common type keeps every digit, and is the one that PostgreSQL chooses.
fn have_exact_union(types: &[T]) -> bool {
    let common = types
        .iter()
        .try_fold(T::Null, |all, it| common_type(&all, it));
    let is_float = |it: &T| matches!(it, T::Float | T::Null);
    let mixes_floats = types.contains(&T::Float) && !types.iter().all(is_float);
    let rounds = |common: T| {
        matches!(common, T::Decimal(..)) && types.iter().any(|it| it.scale() > common.scale())
    };
    !mixes_floats && !common.is_some_and(rounds)
}

/// Only a literal may be text among values of another type.
fn comparable(args: Vec<Expr>) -> Result<Option<Vec<Expr>>> {
    let mut types = args.iter().map(|it| it.data_type.clone());
    let Some(other) = types.find(|it| !matches!(it, T::String | T::Null)) else {
        return Ok(Some(args));
    };
    let adapt = |arg: Expr| match (&arg.data_type, &other) {
        (T::String, _) if arg.as_literal().is_none() => Ok(None),
        (T::String, T::Timestamp(_)) => cast(arg, &T::Timestamp(9), None),
        (T::String, T::TimestampLtz(_)) => cast(arg, &T::TimestampLtz(9), None),
        (T::String, T::Decimal(..)) => Ok(None),
        (T::String, _) => cast(arg, &other, None),
        _ => Ok(Some(arg)),
    };
    args.into_iter().map(adapt).collect()
}

fn arithmetic(name: &str, args: Vec<Expr>) -> Result<Option<Expr>> {
    let [a, b] = [0, 1].map(|side| args[side].data_type.clone());
    let common = common_type(&a, &b).unwrap_or(T::Double);
    let same = |args| super::call(name, args);
    match name {
        _ if common.is_integer() => integers(name, args, common),
        "%" | "MOD" if common.is_approximate() => return Ok(None),
        _ if common.is_approximate() => finite(name, args),
        // A query returns the quotient of decimals as a double too.
        "/" => {
            let doubles = args.iter().map(|it| convert(it, &T::Double));
            finite(name, doubles.collect::<Result<_>>()?)
        }
        _ => {
            let exact_scale = if name == "*" {
                a.scale() + b.scale()
            } else {
                a.scale().max(b.scale())
            };
            let result = same(args.clone())?;
            match result.data_type {
                T::Decimal(PRECISION_MAX, scale) if scale == exact_scale => never_null(args, same),
                T::Decimal(_, scale) if scale == exact_scale => Ok(result),
                _ if result.data_type.is_integer() => convert(&result, &WHOLE_NUMBER),
                _ => return Ok(None),
            }
        }
    }
    .map(Some)
}

fn integers(name: &str, args: Vec<Expr>, result: T) -> Result<Expr> {
    let (name, apply): (_, fn(i128, i128) -> Option<i128>) = match name {
        "+" => ("+", i128::checked_add),
        "-" => ("-", i128::checked_sub),
        "*" => ("*", i128::checked_mul),
        "/" => ("/", i128::checked_div),
        _ => ("%", i128::checked_rem),
    };
    let bound = marked(name, args).binary(result.clone(), move |a, b| {
        let exact = apply(a.as_int().into(), b.as_int().into());
        fitting(exact.ok_or(super::arithmetic::DIVISION_BY_ZERO)?, &result)
    });
    bound.map(Expr::folded)
}

fn split_part(args: Vec<Expr>) -> Result<Expr> {
    let call = Call::new("SPLIT_PART", args).takes(&[Text, Text, Int])?;
    call.strict(T::String, |a| {
        let (text, index) = (a[0].as_str(), a[2].as_int() as usize - 1);
        let part = match a[1].as_str() {
            "" => Some(text).filter(|_| index == 0),
            separator => text.split(separator).nth(index),
        };
        Value::string(part.unwrap_or_default())
    })
}

fn recased(text: &str, case: fn(char) -> char) -> Value {
    Value::String(text.chars().map(case).collect())
}

fn lower(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

/// A character stays one character, so `ß` has no capital.
fn upper(c: char) -> char {
    let mut capitals = c.to_uppercase();
    let first = capitals.next();
    first.filter(|_| capitals.next().is_none()).unwrap_or(c)
}
