//! Functions that inspect and build typed expressions.

use flow_expr::{Expr, ExprKind};
use flow_model::{DataType, Value};

/// The name of the function or operator, or nothing, and its arguments.
pub(super) fn parts(expr: &Expr) -> (&str, &[Expr]) {
    if let ExprKind::Call(function, args) = &expr.kind {
        (function.name(), args)
    } else {
        ("", &[])
    }
}

pub(super) fn as_column(expr: &Expr) -> Option<usize> {
    if let ExprKind::Column(index) = expr.kind {
        Some(index)
    } else {
        None
    }
}

pub(super) fn as_int(expr: &Expr) -> Option<i64> {
    if let ExprKind::Literal(Value::Int(value)) = expr.kind {
        Some(value)
    } else {
        None
    }
}

pub(super) fn null(data_type: &DataType) -> Expr {
    Expr::literal(Value::Null, data_type.clone())
}

pub(super) fn truth(value: bool) -> Expr {
    Expr::literal(value.into(), DataType::Boolean)
}

pub(super) fn columns_of(expr: &Expr) -> Vec<usize> {
    as_column(expr)
        .into_iter()
        .chain(expr.children().iter().flat_map(columns_of))
        .collect()
}

pub(super) fn renumber(expr: &Expr, to: impl Fn(usize) -> usize) -> Expr {
    expr.replace(&|expr| Some(Expr::column(to(as_column(expr)?), expr.data_type.clone())))
}

pub(super) fn conjuncts(expr: &Expr) -> Vec<Expr> {
    match parts(expr) {
        ("AND", args) => args.iter().flat_map(conjuncts).collect(),
        _ if expr.kind == ExprKind::Literal(Value::Bool(true)) => Vec::new(),
        _ => vec![expr.clone()],
    }
}

fn disjuncts(expr: &Expr) -> Vec<&Expr> {
    match parts(expr) {
        ("OR", args) => args.iter().flat_map(disjuncts).collect(),
        _ => vec![expr],
    }
}

/// Splits off the conditions that each branch of an `OR` repeats, so that a join can use them.
pub(super) fn factored(condition: &Expr) -> Vec<Expr> {
    let is_same = |a: &Expr, b: &Expr| match (parts(a), parts(b)) {
        (("=", a), ("=", b)) if a.iter().eq(b.iter().rev()) => true,
        _ => a == b,
    };
    let has = |all: &[Expr], part: &Expr| all.iter().any(|it| is_same(it, part));
    let branches = Vec::from_iter(disjuncts(condition).into_iter().map(conjuncts));
    let mut common = branches[0].clone();
    common.retain(|part| branches.iter().all(|branch| has(branch, part)));
    if common.is_empty() {
        return vec![condition.clone()];
    }
    let rests = branches.into_iter().map(|mut branch| {
        branch.retain(|part| !has(&common, part));
        all_of(branch)
    });
    // A branch of which nothing is left makes the others needless.
    let rests: Option<_> = rests.collect();
    common.extend(rests.map(|it| flow_expr::call("OR", it).expect("conditions are boolean")));
    common
}

pub(super) fn all_of(mut conditions: Vec<Expr>) -> Option<Expr> {
    if conditions.len() > 1 {
        Some(flow_expr::call("AND", conditions).expect("conditions are boolean"))
    } else {
        conditions.pop()
    }
}

/// A comparison of integers or times as inclusive bounds on its first operand minus its second.
pub(super) fn difference_bounds(operator: &str) -> Option<[Option<i64>; 2]> {
    Some(match operator {
        "=" => [Some(0), Some(0)],
        "<" => [None, Some(-1)],
        "<=" => [None, Some(0)],
        ">" => [Some(1), None],
        ">=" => [Some(0), None],
        _ => return None,
    })
}

/// Casts to the common type of all.
pub(super) fn unify(exprs: Vec<Expr>) -> Result<Vec<Expr>, String> {
    let widen = |common: DataType, expr: &Expr| {
        flow_expr::common_type(&common, &expr.data_type)
            .ok_or_else(|| format!("{common} and {} have no common type", expr.data_type))
    };
    let common = exprs.iter().try_fold(DataType::Null, widen)?;
    exprs
        .into_iter()
        .map(|expr| flow_expr::cast(expr, &common, None, false))
        .collect()
}
