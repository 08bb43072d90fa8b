//! Resolves operators and calls while a query is planned, when the types of operands are known.

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::logical_expr::expr::{Cast, Placeholder, ScalarFunction};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
    RawWindowExpr,
};
use datafusion::logical_expr::{
    Expr, ExprSchemable, GetFieldAccess, WindowFrame, WindowFrameBound, lit,
};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::allowed::is_allowed;
use super::analysis::{has_distance, moves_values};
use super::arrays::QUANTIFIED;
use super::call::{Call, no_overload, resolve};
use super::candidates::unify_candidates;
use super::cast::Target;
use super::dimensions::check_subscript;
use super::fences::fix_direction;
use super::numeric::Numeric;
use super::strings::AS_TEXT;
use super::text_types::TextType;
use super::type_rules::{
    Class, UNCONSTRAINED, WHOLE_MAX, common_integer, common_numeric, decimal, digits, element_type,
    has_own_order, has_variable_scale, has_zone, is_encoded, is_jsonb, portable_type, timestamp,
    variable,
};
use super::{distinct_values, unsupported};
use crate::columns::ZONE;

/// Casts its first argument to the type that its second names.
pub(super) const CAST: &str = "dialect_cast";
/// Gives the operands or branches of its argument one type.
pub(super) const UNIFY: &str = "dialect_unify";
/// Gives its first argument the type that it has in common with the others.
pub(super) const LIKE_OTHERS: &str = "dialect_like_others";
/// The input's column that its first argument names, or else its second argument. A third has a
/// letter for each join that may share the column, which tells the side that has the value.
pub(super) const INPUT_COLUMN: &str = "dialect_input_column";
pub(super) const SPECIAL_FORMS: [&str; 4] = [CAST, UNIFY, LIKE_OTHERS, INPUT_COLUMN];
/// DataFusion's functions whose first two arguments are arrays, or an array and an element.
const OF_ELEMENTS: &str = "
    array_append array_prepend array_position array_positions array_has array_has_all array_has_any
    array_except array_intersect array_union array_remove_all array_remove_n";

/// Plans operators and calls by PostgreSQL's rules.
#[derive(Debug)]
pub(super) struct Planner;

pub(super) fn literal_text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str().flatten()
}

/// Whether it takes its type from where it is used, as quoted literals and parameters do.
pub(super) fn is_untyped(expr: &Expr) -> bool {
    literal_text(expr).is_some()
        || matches!(expr, Expr::Placeholder(Placeholder { field: None, .. }))
}

/// An integer literal is an `integer` if it fits.
pub(super) fn narrow(expr: &mut Expr) {
    if let Some(ScalarValue::Int64(Some(value))) = expr.as_literal()
        && let Ok(value) = i32::try_from(*value)
    {
        *expr = lit(value);
    }
}

pub(super) fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let literals = arguments
        .iter()
        .map(|it| it.as_literal().cloned())
        .collect();
    Expr::ScalarFunction(ScalarFunction::new_udf(
        Call::function(name, literals, None),
        arguments,
    ))
}

pub(super) fn wrap(name: &str, expr: &mut Expr) {
    *expr = call(name, vec![std::mem::take(expr)]);
}

fn cast_call(expr: Expr, target: Target) -> Expr {
    let function = Call::function(&target.call_name(), Vec::new(), Some(target));
    Expr::ScalarFunction(ScalarFunction::new_udf(function, vec![expr]))
}

/// A cast between numbers, or another that is known to exist.
pub(super) fn convert(expr: Expr, to: DataType) -> Expr {
    cast_call(expr, to.into())
}

/// Converts like [`convert`], but a `char(n)` keeps its blanks.
pub(crate) fn as_shown(expr: Expr, to: DataType) -> Expr {
    cast_call(expr, Target::shown_as(to))
}

/// The text of a `jsonb` has quotes around its strings, so it must not pass for them.
fn check_not_jsonb(data_type: &DataType) -> Result<()> {
    let message = "this operation does not take jsonb; cast the value, as in x::numeric, or take its text with x #>> '{}'";
    match is_jsonb(data_type) {
        true => Err(super::invalid(message).into()),
        false => Ok(()),
    }
}

/// Converts a `char(n)` or `json` to text.
fn make_text(expr: &mut Expr, how: fn(Expr, DataType) -> Expr, schema: &DFSchema) -> Result<()> {
    let own = expr.get_type(schema)?;
    check_not_jsonb(&own)?;
    if TextType::of(&own).is_some() {
        *expr = how(std::mem::take(expr), DataType::Utf8);
    }
    Ok(())
}

pub(super) fn cast(mut expr: Expr, mut target: Target, schema: &DFSchema) -> Result<Expr> {
    narrow(&mut expr);
    if let Expr::Placeholder(Placeholder {
        field: field @ None,
        ..
    }) = &mut expr
    {
        // A `numeric` parameter has its own scale, and the cast rounds it.
        let data_type = match Class::of(&target.data_type) {
            Class::Numeric => UNCONSTRAINED,
            Class::Padded | Class::Json => DataType::Utf8,
            _ => target.data_type.clone(),
        };
        *field = Some(Field::new("", data_type, true).into());
    }
    let is_plain_numeric = target.data_type == UNCONSTRAINED && target.limit.is_none();
    if let Some(text) = literal_text(&expr).filter(|_| is_plain_numeric) {
        let number = Numeric::parse(text)?;
        if let narrow @ DataType::Decimal128(..) = decimal(number.magnitude(), number.scale) {
            target = narrow.into();
        }
    }

    let from = expr.get_type(schema)?;
    // The type of a column can still change with that of a set operation.
    // A `numeric` parameter arrives as a decimal.
    let may_change = expr.any_column_refs()
        || (matches!(expr, Expr::Placeholder(_)) && has_variable_scale(element_type(&from)));
    if target == from.clone().into() && !is_untyped(&expr) && !may_change {
        return Ok(expr);
    }
    target.result_type(&from)?;
    Ok(cast_call(expr, target))
}

/// A cast that the query names. Some that PostgreSQL lacks are left to DataFusion.
fn explicit_cast(expr: Expr, target: Target, schema: &DFSchema) -> Result<Expr> {
    use Class::{Bool, Date, Float, Int, Numeric, Timestamp};
    let arrow_cast = |expr, to| Expr::Cast(Cast::new(Box::new(expr), to));
    let (from, to) = (expr.get_type(schema)?, target.data_type.clone());
    match (Class::of(&from), Class::of(&to)) {
        (_, Int) if is_jsonb(&from) => {
            let text = call(super::json::SCALAR, vec![expr]);
            cast(convert(text, UNCONSTRAINED), target, schema)
        }
        (_, Bool | Numeric | Float | Date | Timestamp | Class::Time | Class::Interval)
            if is_jsonb(&from) =>
        {
            cast(call(super::json::SCALAR, vec![expr]), target, schema)
        }
        (Int, Timestamp) => {
            let unit = match target.limit {
                Some(3) => TimeUnit::Millisecond,
                Some(6) => TimeUnit::Microsecond,
                _ => TimeUnit::Second,
            };
            let zone = has_zone(&to).then(|| ZONE.into());
            let count = arrow_cast(expr, DataType::Int64);
            Ok(convert(
                arrow_cast(count, DataType::Timestamp(unit, zone)),
                to,
            ))
        }
        // The number depends on the unit, which only a column is sure to have kept.
        (Timestamp, Int) if expr.try_as_col().is_some() => Ok(arrow_cast(expr, to)),
        (Date, Int) | (Int, Date) | (Bool, Float) => Ok(arrow_cast(expr, to)),
        (Numeric | Float, Bool) => Ok(arrow_cast(convert(expr, DataType::Float64), to)),
        _ => cast(expr, target, schema),
    }
}

/// See [`INPUT_COLUMN`].
fn input_column(name: &str, otherwise: Expr, join: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let sides = join.first().and_then(literal_text).unwrap_or_default();
    let mut columns = schema.columns_with_unqualified_name(name);
    // A result that hides them has no table.
    if columns.iter().any(|it| it.relation.is_some()) {
        columns.retain(|it| it.relation.is_some());
    }
    if columns.is_empty() || columns.len() > sides.len() + 1 {
        return Ok(otherwise);
    }
    let mut columns = Vec::from_iter(columns.into_iter().map(Expr::Column));
    unify(columns.iter_mut().collect(), Purpose::Choice, schema)?;
    Ok(match (sides.chars().last(), &columns[..]) {
        (Some('f'), [first, .., last]) => coalesce(vec![first.clone(), last.clone()]),
        (Some('r'), [.., last]) => last.clone(),
        _ => columns.swap_remove(0),
    })
}

/// How expressions get a common type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Comparison,
    /// One of them becomes the result.
    Choice,
}

pub(super) fn common_type(types: &[DataType], purpose: Purpose) -> Option<DataType> {
    let class = types.iter().map(Class::of).max()?;
    if class == Class::Json && types.iter().any(is_jsonb) {
        return Some(TextType::Jsonb.data_type());
    } else if matches!(class, Class::Padded | Class::Json) {
        // Each converts to the other, so the first one wins.
        let is_uniform = |it: &DataType| *it == types[0] || class == Class::Padded;
        let keeps_first = purpose == Purpose::Choice && types.iter().all(is_uniform);
        let is_text = types
            .iter()
            .all(|it| Class::of(it).converts_to(Class::Text));
        let first = Class::of(&types[0]).default_type();
        return is_text.then_some(if keeps_first { first } else { DataType::Utf8 });
    } else if types.iter().all(|it| matches!(it, DataType::List(_))) {
        let elements = types.iter().map(element_type).filter(|it| !it.is_null());
        let common = common_type(&Vec::from_iter(elements.cloned()), Purpose::Choice)?;
        return Some(DataType::new_list(common, true));
    } else if types.iter().all(|it| *it == DataType::Binary) {
        return Some(DataType::Binary);
    } else if class == Class::Interval && types.iter().all(|it| Class::of(it) >= Class::Time) {
        return Some(class.default_type());
    } else if !types.iter().all(|it| Class::of(it).converts_to(class)) {
        return None;
    }
    let is_single = |it: &DataType| match purpose {
        Purpose::Comparison => *it == DataType::Float32,
        Purpose::Choice => *it != DataType::Float64,
    };
    Some(match class {
        Class::Null | Class::Text | Class::Other => return None,
        Class::Int => common_integer(types),
        Class::Numeric => match common_numeric(types) {
            common if types.iter().all(|it| digits(it).1 == digits(&common).1) => common,
            _ if types.iter().any(|it| digits(it).0 > WHOLE_MAX) => UNCONSTRAINED,
            common => variable(digits(&common).1),
        },
        Class::Float if types.iter().all(is_single) => DataType::Float32,
        Class::Timestamp => timestamp(types.iter().any(has_zone)),
        _ => class.default_type(),
    })
}

pub(super) fn unify(mut exprs: Vec<&mut Expr>, purpose: Purpose, schema: &DFSchema) -> Result<()> {
    let typed = |exprs: &[&mut Expr]| {
        let types = exprs
            .iter()
            .filter(|it| !is_untyped(it))
            .map(|it| it.get_type(schema));
        types
            .filter(|it| !matches!(it, Ok(DataType::Null)))
            .collect::<Result<Vec<_>>>()
    };
    exprs.iter_mut().for_each(|it| narrow(it));
    // Beside a `char(n)`, a quoted literal or a `varchar` is one too.
    let padded = TextType::Padded.data_type();
    if purpose == Purpose::Comparison && typed(&exprs)?.contains(&padded) {
        for expr in (exprs.iter_mut()).filter(|it| is_untyped(it) || Call::is_cast_to_varchar(it)) {
            **expr = cast(std::mem::take(*expr), padded.clone().into(), schema)?;
        }
    }
    let Some(known) = common_type(&typed(&exprs)?, purpose) else {
        return (exprs.into_iter()).try_for_each(|it| make_text(it, convert, schema));
    };
    for expr in exprs.iter_mut().filter(|it| is_untyped(it)) {
        let to = if Class::of(&known) == Class::Numeric {
            UNCONSTRAINED
        } else {
            known.clone()
        };
        **expr = cast(std::mem::take(*expr), to.into(), schema)?;
    }

    let Some(common) = common_type(&typed(&exprs)?, purpose) else {
        return Ok(());
    };
    let types = typed(&exprs)?;
    let (whole, scale) =
        (types.iter().map(digits)).fold((0, 0), |a, b| (a.0.max(b.0), a.1.max(b.1)));
    let is_widened = whole + scale <= 76 && !types.iter().any(has_variable_scale);
    for expr in exprs {
        let own = expr.get_type(schema)?;
        match (purpose, Class::of(&common)) {
            // DataFusion widens these exactly, and can then pass conditions on to the table.
            (Purpose::Comparison, Class::Int | Class::Numeric) if is_widened => {}
            _ if own == common => {}
            _ => *expr = cast(std::mem::take(expr), common.clone().into(), schema)?,
        }
    }
    Ok(())
}

/// Gives the elements of arrays, and the values among them, one type.
fn unify_elements(mut exprs: Vec<&mut Expr>, schema: &DFSchema) -> Result<()> {
    exprs.iter_mut().for_each(|it| narrow(it));
    exprs.retain(|it| !is_untyped(it));
    let types = exprs.iter().map(|it| it.get_type(schema));
    let types = types.collect::<Result<Vec<_>>>()?;
    let elements = types.iter().map(element_type).filter(|it| !it.is_null());
    let Some(common) = common_type(&Vec::from_iter(elements.cloned()), Purpose::Choice) else {
        return Ok(());
    };
    for (expr, own) in exprs.into_iter().zip(&types) {
        let to = match own {
            _ if own.is_null() || *element_type(own) == common => continue,
            DataType::List(_) => DataType::new_list(common.clone(), true),
            _ => common.clone(),
        };
        *expr = cast(std::mem::take(expr), to.into(), schema)?;
    }
    Ok(())
}

/// A pattern sees the blanks of a `char(n)`, and loses its own.
fn prepare_match(value: &mut Expr, pattern: &mut Expr, schema: &DFSchema) -> Result<()> {
    make_text(value, as_shown, schema).and(make_text(pattern, convert, schema))
}

pub(super) fn unify_operands(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    narrow(&mut expr);
    let compared = match &mut expr {
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|it| &mut *it.1);
            let otherwise = case.else_expr.as_deref_mut().into_iter();
            unify(otherwise.chain(results).collect(), Purpose::Choice, schema)?;
            return unify_candidates(expr, schema);
        }
        Expr::InList(_) | Expr::Between(_) => return unify_candidates(expr, schema),
        Expr::BinaryExpr(it) => vec![&mut *it.left, &mut *it.right],
        // DataFusion plans `trim` and `position` without asking the dialect.
        Expr::ScalarFunction(it) if it.name().ends_with("trim") || it.name() == "strpos" => {
            it.args
                .iter_mut()
                .try_for_each(|it| make_text(it, convert, schema))?;
            Vec::new()
        }
        Expr::Like(it) => {
            prepare_match(&mut it.expr, &mut it.pattern, schema)?;
            Vec::new()
        }
        _ => Vec::new(),
    };
    unify(compared, Purpose::Comparison, schema)?;
    Ok(expr)
}

/// The call of the dialect's function, if it has an overload for the arguments.
fn resolve_call(name: &str, arguments: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let mut arguments = arguments.to_vec();
    arguments.iter_mut().for_each(narrow);
    let types = types_of(&arguments, schema)?;
    let typed = arguments.iter().zip(&types).find(|(it, _)| !is_untyped(it));
    let other = typed.map_or(DataType::Null, |(_, data_type)| data_type.clone());

    // What has no type is text, or else like the other operand, or else whatever fits.
    let guesses = [Class::Text, Class::of(&other), Class::Null];
    let Some(overload) = guesses.into_iter().find_map(|guess| {
        let class = |(it, data_type)| {
            if is_untyped(it) {
                guess
            } else {
                Class::of(data_type)
            }
        };
        resolve(
            name,
            &Vec::from_iter(arguments.iter().zip(&types).map(class)),
        )
    }) else {
        return Ok(None);
    };

    for (index, argument) in arguments.iter_mut().enumerate() {
        let class = overload.parameter(index);
        let is_like_other = class == Class::of(&other) && class != Class::Numeric;
        let to = if is_like_other && class != Class::Other {
            other.clone()
        } else {
            class.default_type()
        };
        if matches!(class, Class::Text | Class::Other) && literal_text(argument).is_some() {
            continue;
        } else if is_untyped(argument) || types[index].is_null() {
            *argument = cast(std::mem::take(argument), to.into(), schema)?;
        } else if class == Class::Text {
            make_text(argument, convert, schema)?;
        } else if class == Class::Timestamp && !has_zone(&types[index]) {
            // A date becomes an instant where a function takes both kinds of timestamps.
            let prefers_zone = name.starts_with(char::is_alphabetic)
                && !types.iter().any(|it| Class::of(it) == Class::Timestamp);
            if prefers_zone || types.iter().any(has_zone) {
                *argument = convert(std::mem::take(argument), timestamp(true));
            }
        }
    }
    Ok(Some(call(name, arguments)))
}

fn types_of(exprs: &[Expr], schema: &DFSchema) -> Result<Vec<DataType>> {
    exprs.iter().map(|it| it.get_type(schema)).collect()
}

/// Whether a function of the dialect is called in a form that only DataFusion has.
fn is_extension(name: &str, arguments: &[Expr], types: &[DataType]) -> bool {
    let has_strftime_format = || {
        let format = arguments.get(1).and_then(literal_text).unwrap_or_default();
        format
            .split('%')
            .skip(1)
            .any(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic()))
    };
    match name {
        "to_char" => has_strftime_format(),
        "to_timestamp" if types.len() == 1 => {
            matches!(
                Class::of(&types[0]),
                Class::Text | Class::Date | Class::Timestamp
            )
        }
        "to_date" | "to_timestamp" => types.len() != 2 || has_strftime_format(),
        _ => false,
    }
}

/// The conversions that DataFusion makes without being asked, and PostgreSQL does not. A topic has
/// its times as text, for one.
fn convert_leniently(name: &str, arguments: &mut [Expr], schema: &DFSchema) -> Result<()> {
    for (at, argument) in arguments.iter_mut().enumerate() {
        let own = Class::of(&argument.get_type(schema)?);
        let steps = match (name, at, own) {
            (.., Class::Other) => Vec::new(),
            ("date_trunc" | "timezone", ..) if is_untyped(argument) => Vec::new(),
            ("date_trunc" | "date_part" | "dialect_extract" | "timezone", 1, Class::Text) => {
                vec![timestamp(true), timestamp(false)]
            }
            ("make_date" | "make_time", _, Class::Text) if !is_untyped(argument) => {
                vec![DataType::Int32]
            }
            ("lpad" | "rpad", 0 | 2, _) | ("overlay", 0 | 1, _) if own != Class::Text => {
                vec![DataType::Utf8]
            }
            ("encode" | "convert_from", 0, _) if is_untyped(argument) => vec![DataType::Binary],
            _ if name.starts_with("regexp_") && at == 0 && own != Class::Text => {
                vec![DataType::Utf8]
            }
            _ => Vec::new(),
        };
        for to in steps {
            *argument = cast(std::mem::take(argument), to.into(), schema)?;
        }
    }
    Ok(())
}

impl ExprPlanner for Planner {
    fn plan_binary_op(
        &self,
        mut raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator as Op;
        let types = [raw.left.get_type(schema)?, raw.right.get_type(schema)?];
        let name = match &raw.op {
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq | Op::Spaceship => {
                unify(
                    vec![&mut raw.left, &mut raw.right],
                    Purpose::Comparison,
                    schema,
                )?;
                return Ok(PlannerResult::Original(raw));
            }
            Op::PGRegexMatch | Op::PGRegexIMatch | Op::PGRegexNotMatch | Op::PGRegexNotIMatch => {
                prepare_match(&mut raw.left, &mut raw.right, schema)?;
                raw.right = resolved("dialect_regex", vec![raw.right], schema)?;
                return Ok(PlannerResult::Original(raw));
            }
            Op::Arrow | Op::LongArrow if is_jsonb(&types[0]) && types[1].is_integer() => {
                format!("dialect_jsonb{}", raw.op)
            }
            Op::AtArrow | Op::ArrowAt if types.iter().any(is_jsonb) => {
                for operand in [&mut raw.left, &mut raw.right] {
                    if is_untyped(operand) {
                        let jsonb = TextType::Jsonb.data_type();
                        *operand = cast(std::mem::take(operand), jsonb.into(), schema)?;
                    }
                }
                format!("dialect_jsonb{}", raw.op)
            }
            Op::StringConcat if types.iter().any(is_jsonb) => {
                return Err(no_overload(&raw.op.to_string(), &types).into());
            }
            Op::StringConcat if types.contains(&DataType::Binary) => {
                for operand in [&mut raw.left, &mut raw.right] {
                    if is_untyped(operand) {
                        *operand = cast(std::mem::take(operand), DataType::Binary.into(), schema)?;
                    }
                }
                return Ok(PlannerResult::Original(raw));
            }
            Op::StringConcat if types.iter().any(|it| matches!(it, DataType::List(_))) => {
                // A plain NULL is an array there, and not an element.
                match &types {
                    [_, DataType::Null] if !is_untyped(&raw.right) => {
                        return Ok(PlannerResult::Planned(raw.left));
                    }
                    [DataType::Null, _] if !is_untyped(&raw.left) => {
                        return Ok(PlannerResult::Planned(raw.right));
                    }
                    _ => unify_elements(vec![&mut raw.left, &mut raw.right], schema)?,
                }
                return Ok(PlannerResult::Original(raw));
            }
            Op::AtArrow | Op::ArrowAt if is_untyped(&raw.right) => {
                raw.right = cast(raw.right, types[0].clone().into(), schema)?;
                raw.op.to_string()
            }
            Op::AtArrow | Op::ArrowAt if is_untyped(&raw.left) => {
                raw.left = cast(raw.left, types[1].clone().into(), schema)?;
                raw.op.to_string()
            }
            Op::HashArrow | Op::HashLongArrow if is_untyped(&raw.right) => {
                let path = DataType::new_list(DataType::Utf8, true);
                raw.right = cast(raw.right, path.into(), schema)?;
                raw.op.to_string()
            }
            Op::And | Op::Or => return Ok(PlannerResult::Original(raw)),
            Op::PGLikeMatch | Op::PGILikeMatch | Op::PGNotLikeMatch | Op::PGNotILikeMatch => {
                prepare_match(&mut raw.left, &mut raw.right, schema)?;
                return Ok(PlannerResult::Original(raw));
            }
            Op::PGExp | Op::BitwiseXor => "power".to_owned(),
            Op::Xor => "#".to_owned(),
            Op::PGBitwiseShiftLeft | Op::PGBitwiseShiftRight => {
                let bits = width(&mut raw.left, schema)?;
                let operands = vec![raw.left, raw.right, bits];
                return resolved(&raw.op.to_string(), operands, schema).map(PlannerResult::Planned);
            }
            other => other.to_string(),
        };
        resolved(&name, vec![raw.left, raw.right], schema).map(PlannerResult::Planned)
    }

    fn plan_scalar(
        &self,
        mut raw: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        // The arguments of these two may have no type yet.
        match (raw.func.name(), &mut raw.args[..]) {
            (INPUT_COLUMN, [name, otherwise, join @ ..]) => {
                let name = literal_text(name).unwrap_or_default();
                return input_column(name, std::mem::take(otherwise), join, schema)
                    .map(PlannerResult::Planned);
            }
            (UNIFY, [expr]) => {
                return unify_operands(std::mem::take(expr), schema).map(PlannerResult::Planned);
            }
            _ => {}
        }
        let (name, types) = (raw.func.name().to_owned(), types_of(&raw.args, schema)?);
        let planned = match (name.as_str(), &mut raw.args[..]) {
            (CAST, [value, type_name]) => {
                let target = Target::parse(literal_text(type_name).unwrap_or_default())?;
                explicit_cast(
                    std::mem::take(value),
                    target.ok_or_else(|| unsupported("this type"))?,
                    schema,
                )?
            }
            (LIKE_OTHERS, [value, others @ ..]) => {
                let all = others.iter_mut().chain([&mut *value]);
                unify(all.collect(), Purpose::Choice, schema)?;
                std::mem::take(value)
            }
            (QUANTIFIED, _) if types.iter().map(element_type).any(is_jsonb) => {
                return Err(unsupported("ANY or ALL of an array of jsonb").into());
            }
            (QUANTIFIED, [_, _, value, array]) => {
                unify_with_elements(value, array, schema)?;
                resolved(&name, raw.args, schema)?
            }
            ("greatest" | "least", arguments @ [_, ..]) => {
                unify(arguments.iter_mut().collect(), Purpose::Choice, schema)?;
                let common = arguments[0].get_type(schema)?;
                if is_jsonb(&common) {
                    return Err(no_overload(&name, &types).into());
                } else if !has_own_order(&common) && !is_encoded(&common) {
                    return Ok(PlannerResult::Original(raw));
                }
                call(&format!("dialect_{name}"), raw.args)
            }
            (_, arguments) if is_extension(&name, arguments, &types) => {
                adapt(&name, arguments, schema)?;
                return Ok(PlannerResult::Original(raw));
            }
            ("to_timestamp", [_, _]) => {
                let local = resolved("dialect_to_timestamp", raw.args, schema)?;
                convert(local, timestamp(true))
            }
            ("character_length" | "octet_length" | "bit_length", [_])
                if types[0] == DataType::Binary =>
            {
                raw.args.push(lit(if name == "bit_length" { 8 } else { 1 }));
                call("dialect_size", raw.args)
            }
            // These leave most types as they are, and a literal without one.
            ("dialect_any_scale" | "dialect_fixed_scale", [value])
                if Class::of(&types[0]) != Class::Numeric =>
            {
                std::mem::take(value)
            }
            ("array_remove" | "array_replace", arguments) => {
                unify_elements(arguments.iter_mut().collect(), schema)?;
                resolved(&name, raw.args, schema)?
            }
            ("to_hex", [number]) => {
                let bits = width(number, schema)?;
                resolved("dialect_to_hex", vec![std::mem::take(number), bits], schema)?
            }
            (_, arguments) if !is_allowed(&name) => {
                convert_leniently(&name, arguments, schema)?;
                resolved(&name, raw.args, schema)?
            }
            ("nullif", [value, other]) => {
                let (mut left, mut right) = (value.clone(), other.clone());
                unify(vec![&mut left, &mut right], Purpose::Comparison, schema)?;
                // The result has the type that the comparison gives its left side.
                let [own, compared] = [&types[0], &types[1]].map(Class::of);
                let stays_padded = own == Class::Padded && is_untyped(other);
                if own != compared
                    && own.converts_to(compared)
                    && !stays_padded
                    && compared != Class::Other
                    || is_untyped(value) && !is_untyped(other)
                {
                    let to = if own == Class::Date {
                        types[0].clone()
                    } else if is_untyped(value)
                        && matches!(compared, Class::Float | Class::Timestamp)
                    {
                        types[1].clone()
                    } else {
                        compared.default_type()
                    };
                    *value = cast(std::mem::take(value), to.into(), schema)?;
                }
                narrow(value);
                datafusion::logical_expr::when(
                    left.eq(right),
                    lit(ScalarValue::try_from(value.get_type(schema)?)?),
                )
                .otherwise(std::mem::take(value))?
            }
            ("array_length", _) => call("dialect_dimension", vec![raw.func.call(raw.args)]),
            ("array_ndims", [array]) => {
                let is_empty = call("array_dims", vec![array.clone()]).is_null();
                let count = convert(raw.func.call(raw.args), DataType::Int32);
                datafusion::logical_expr::when(!is_empty, count).end()?
            }
            ("cardinality" | "array_position" | "array_positions", arguments) => {
                adapt(&name, arguments, schema)?;
                let to = match name.as_str() {
                    "array_positions" => DataType::new_list(DataType::Int32, true),
                    _ => DataType::Int32,
                };
                cast(raw.func.call(raw.args), to.into(), schema)?
            }
            (_, arguments) => {
                adapt(&name, arguments, schema)?;
                return Ok(PlannerResult::Original(raw));
            }
        };
        Ok(PlannerResult::Planned(planned))
    }

    fn plan_array_literal(
        &self,
        mut items: Vec<Expr>,
        schema: &DFSchema,
    ) -> Result<PlannerResult<Vec<Expr>>> {
        unify(items.iter_mut().collect(), Purpose::Choice, schema)?;
        Ok(PlannerResult::Original(items))
    }

    fn plan_field_access(
        &self,
        mut raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        check_subscript(&raw.expr, schema)?;
        if matches!(raw.expr.get_type(schema)?, DataType::List(_)) {
            match &mut raw.field_access {
                GetFieldAccess::ListIndex { key } => wrap("dialect_subscript", key),
                GetFieldAccess::ListRange { start, stop, .. } => {
                    wrap("dialect_lower_bound", start);
                    wrap("dialect_subscript", stop);
                }
                GetFieldAccess::NamedStructField { .. } => {}
            }
        }
        Ok(PlannerResult::Original(raw))
    }

    fn plan_aggregate(&self, mut raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        if let Some(sorted) = distinct_values::plan(&raw) {
            return Ok(PlannerResult::Planned(sorted));
        }
        adapt_aggregate(raw.func.name(), &mut raw.args)?;
        Ok(PlannerResult::Original(raw))
    }

    fn plan_window(&self, mut raw: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        let name = raw.func_def.name();
        adapt_aggregate(name, &mut raw.args)?;
        if has_distance(&raw.window_frame) {
            for key in &mut raw.order_by {
                widen_for_distances(&mut key.expr, &raw.window_frame);
            }
        }
        if ["array_agg", "string_agg"].contains(&name) {
            raw.order_by.iter_mut().for_each(fix_direction);
        }
        let has_constants = ["lag", "lead", "nth_value"].contains(&name);
        if has_constants && raw.args.iter().skip(1).any(Expr::any_column_refs) {
            return Err(
                unsupported(format!("{name} with an offset or a default that varies")).into(),
            );
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// DataFusion rounds the distances of a `RANGE` to the type of its key, so that has to hold them.
fn widen_for_distances(key: &mut Expr, frame: &WindowFrame) {
    for bound in [&frame.start_bound, &frame.end_bound] {
        if let WindowFrameBound::Preceding(by) | WindowFrameBound::Following(by) = bound
            && let Ok(Numeric {
                scale: scale @ 1..=37,
                ..
            }) = Numeric::parse(&by.to_string())
        {
            let zero = ScalarValue::Decimal128(Some(0), scale as u8 + 1, scale as i8);
            *key = call("+", vec![std::mem::take(key), lit(zero)]);
        }
    }
    wrap("dialect_one_scale", key);
}

/// The bits of an integer's type.
fn width(expr: &mut Expr, schema: &DFSchema) -> Result<Expr> {
    narrow(expr);
    let bytes = expr.get_type(schema)?.primitive_width().unwrap_or(4);
    Ok(lit(bytes.min(8) as i32 * 8))
}

fn adapt_aggregate(name: &str, arguments: &mut [Expr]) -> Result<()> {
    if !is_allowed(name) && !name.starts_with("dialect_") {
        return Err(unsupported(format!("the function {name}")).into());
    }
    match arguments {
        [value, ..] if name == "median" || name.starts_with("approx_") => {
            wrap("dialect_fixed_scale", value);
        }
        [value, ..] if name == "string_agg" => wrap(AS_TEXT, value),
        [value, ..] if !["count", "ntile"].contains(&name) => narrow(value),
        _ => {}
    }
    Ok(())
}

/// Gives a value and the elements of an array types that can be compared.
fn unify_with_elements(value: &mut Expr, array: &mut Expr, schema: &DFSchema) -> Result<()> {
    narrow(value);
    let own = value.get_type(schema)?;
    let list = |element| Target::from(DataType::new_list(element, true));
    match array.get_type(schema)? {
        DataType::List(element) if is_untyped(value) => {
            *value = cast(
                std::mem::take(value),
                element.data_type().clone().into(),
                schema,
            )?;
        }
        DataType::List(element) if has_zone(element.data_type()) => {
            *value = cast(std::mem::take(value), timestamp(true).into(), schema)?;
        }
        DataType::List(_) if Class::of(&own) == Class::Padded => {}
        // A parameter without a type is an array of text.
        DataType::List(element)
            if Class::of(element.data_type()) != Class::Text && !has_zone(&own) => {}
        _ => {
            let element = match Class::of(&own) {
                Class::Float => own,
                class => class.default_type(),
            };
            *array = cast(std::mem::take(array), list(element), schema)?;
        }
    }
    Ok(())
}

pub(super) fn resolved(name: &str, arguments: Vec<Expr>, schema: &DFSchema) -> Result<Expr> {
    match resolve_call(name, &arguments, schema)? {
        Some(call) => Ok(call),
        None => Err(no_overload(name, &types_of(&arguments, schema)?).into()),
    }
}

/// Prepares the arguments of one of DataFusion's functions.
fn adapt(name: &str, arguments: &mut [Expr], schema: &DFSchema) -> Result<()> {
    match (name, &mut *arguments) {
        ("date_bin", [_, time, ..]) if time.get_type(schema)? == DataType::Date32 => {
            *time = convert(std::mem::take(time), timestamp(true));
        }
        ("coalesce" | "nvl" | "make_array", choices) | ("nvl2", [_, choices @ ..]) => {
            unify(choices.iter_mut().collect(), Purpose::Choice, schema)?;
        }
        ("array_concat", arrays) => unify_elements(arrays.iter_mut().collect(), schema)?,
        ("array_replace_all" | "array_replace_n", [array, old, new, ..]) => {
            unify_elements(vec![array, old, new], schema)?;
        }
        ("array_resize", [array, _, filling]) => unify_elements(vec![array, filling], schema)?,
        ("to_unixtime", [time]) if Class::of(&time.get_type(schema)?) == Class::Numeric => {
            *time = convert(std::mem::take(time), DataType::Float64);
        }
        (_, [first, second, ..]) if OF_ELEMENTS.split_whitespace().any(|it| it == name) => {
            unify_elements(vec![first, second], schema)?;
        }
        ("octet_length", [text]) => make_text(text, as_shown, schema)?,
        _ => {}
    }
    if moves_values(name) {
        return Ok(());
    }
    // It would compute with a form of the dialect, so it gets what other clients get.
    for argument in arguments {
        let own = argument.get_type(schema)?;
        check_not_jsonb(&own)?;
        if let Some(to) = portable_type(&own).filter(|_| is_encoded(element_type(&own))) {
            *argument = convert(std::mem::take(argument), to);
        }
    }
    Ok(())
}
