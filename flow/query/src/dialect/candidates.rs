//! Types `IN`, `BETWEEN` and `CASE value WHEN`, which compare one value with several candidates.
//!
//! PostgreSQL chooses a type for each pair, and DataFusion needs one for all. That gives other
//! results where a conversion rounds.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable};

use super::planner::{Purpose, is_untyped, unify, unify_operands};
use super::type_rules::Class;

/// Gives the value and the candidates of one of the three forms types that can be compared.
pub(super) fn unify_candidates(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let is_list = matches!(expr, Expr::InList(_));
    let (value, mut candidates) = match &mut expr {
        Expr::InList(it) => (&mut *it.expr, Vec::from_iter(&mut it.list)),
        Expr::Between(it) => (&mut *it.expr, vec![&mut *it.low, &mut *it.high]),
        Expr::Case(case) => match case.expr.as_deref_mut() {
            Some(value) => {
                let tests = case.when_then_expr.iter_mut().map(|it| &mut *it.0);
                (value, tests.collect())
            }
            None => return Ok(expr),
        },
        _ => return Ok(expr),
    };
    let own = class(value, schema);
    let types_literals = matches!(own, Class::Float | Class::Date | Class::Timestamp);
    let is_float = |it: &Expr| class(it, schema) == Class::Float;

    // Several constants of a list become an array, whose type the value helps to choose.
    let constants = candidates.iter_mut().map(|it| &mut **it);
    let mut like_value = value.clone();
    let mut constants = Vec::from_iter(constants.filter(|it| is_list && !it.any_column_refs()));
    if constants.len() > 1 && (types_literals || constants.iter().any(|it| is_float(it))) {
        constants.push(&mut like_value);
        unify(constants, Purpose::Choice, schema)?;
    }
    for literal in (candidates.iter_mut()).filter(|it| types_literals && is_untyped(it)) {
        unify(
            vec![&mut value.clone(), &mut **literal],
            Purpose::Comparison,
            schema,
        )?;
    }

    let floats = candidates.iter().filter(|it| is_float(it)).count();
    if matches!(own, Class::Int | Class::Numeric) && (1..candidates.len()).contains(&floats) {
        return split(expr, schema);
    }
    candidates.insert(0, value);
    unify(candidates, Purpose::Comparison, schema)?;
    Ok(expr)
}

fn class(expr: &Expr, schema: &DFSchema) -> Class {
    Class::of(&expr.get_type(schema).unwrap_or(DataType::Null))
}

/// Compares an exact number as a double only with those candidates that are floating-point numbers.
fn split(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let typed = |test: Expr| unify_operands(test, schema);
    let (test, is_negated) = match expr {
        Expr::InList(it) => {
            let (floats, others) =
                (it.list.into_iter()).partition(|it| class(it, schema) == Class::Float);
            let among = |list: Vec<Expr>| typed((*it.expr).clone().in_list(list, false));
            (among(floats)?.or(among(others)?), it.negated)
        }
        Expr::Between(it) => {
            let above = typed((*it.expr).clone().gt_eq(*it.low))?;
            (above.and(typed(it.expr.lt_eq(*it.high))?), it.negated)
        }
        Expr::Case(mut case) => {
            let value = *case.expr.take().unwrap_or_default();
            for (test, _) in &mut case.when_then_expr {
                **test = typed(value.clone().eq(std::mem::take(&mut **test)))?;
            }
            (Expr::Case(case), false)
        }
        other => (other, false),
    };
    Ok(if is_negated { !test } else { test })
}
