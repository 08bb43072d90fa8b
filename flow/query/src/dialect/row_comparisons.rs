//! Compares two rows that are written out member by member, so that a NULL among them has its effect.

use datafusion::sql::sqlparser::ast::BinaryOperator::{
    self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or,
};
use datafusion::sql::sqlparser::ast::Expr;

use super::translate::{arguments, binary, call, is_row, take};
use super::unsupported;
use crate::Result;

/// The comparison of longer rows would nest too deeply.
const MEMBERS_MAX: usize = 100;
/// The comparisons with a longer list take long to plan.
const SHORT_LIST_MAX: usize = 100;

/// Returns the members of `(a, b)` or `ROW(a, b)`. A row among them is a value, whose NULLs are equal.
fn members(row: &Expr) -> Option<Vec<Expr>> {
    let written = match row {
        Expr::Nested(inner) => return members(inner),
        Expr::Tuple(written) => written.clone(),
        Expr::Function(it) if is_row(row) => {
            Vec::from_iter(arguments(&mut it.clone()).into_iter().map(take))
        }
        _ => return None,
    };
    Some(written.into_iter().map(as_value).collect())
}

fn as_value(expr: Expr) -> Expr {
    members(&expr).map_or(expr, |it| call("struct", it))
}

/// Keeps the long lists of rows in a condition from [`expand`] where NULL has the effect of false.
pub(super) fn keep_long_lists(condition: &mut Expr) {
    let mut parts = vec![condition];
    while let Some(part) = parts.pop() {
        if let Expr::InList {
            expr: row,
            list,
            negated: false,
        } = &mut *part
            && list.len() > SHORT_LIST_MAX
            && is_row(row)
        {
            **row = as_value(take(row));
            let is_complete = Expr::IsNotNull(row.clone());
            *part = binary(is_complete, And, take(part));
        } else {
            match part {
                Expr::Nested(inner) => parts.push(inner),
                Expr::BinaryOp {
                    left,
                    op: And | Or,
                    right,
                } => parts.extend([&mut **left, &mut **right]),
                _ => {}
            }
        }
    }
}

fn compare(left: &[Expr], op: &BinaryOperator, right: &[Expr]) -> Option<Expr> {
    let (([a], [b]) | ([a, _, ..], [b, _, ..])) = (left, right) else {
        return None;
    };
    let first = |op| binary(a.clone(), op, b.clone());
    if left.len() == 1 {
        return Some(first(op.clone()));
    }
    let rest = compare(&left[1..], op, &right[1..])?;
    Some(match op {
        Eq => binary(first(Eq), And, rest),
        NotEq => binary(first(NotEq), Or, rest),
        Lt | LtEq => binary(first(Lt), Or, binary(first(Eq), And, rest)),
        _ => binary(first(Gt), Or, binary(first(Eq), And, rest)),
    })
}

/// Joins tests in a balanced tree.
fn joined(mut tests: Vec<Expr>, joint: &BinaryOperator) -> Option<Expr> {
    if tests.len() < 2 {
        return tests.pop();
    }
    let right = joined(tests.split_off(tests.len() / 2), joint)?;
    Some(binary(joined(tests, joint)?, joint.clone(), right))
}

/// Replaces a comparison, `BETWEEN` or `IN` of such rows.
pub(super) fn expand(expr: &mut Expr) -> Result<()> {
    if let Expr::IsNull(row) | Expr::IsNotNull(row) = expr {
        // DataFusion's tuples cannot start with a computed member.
        **row = as_value(take(row));
    }
    let (row, others, joint) = match &*expr {
        Expr::BinaryOp {
            left,
            op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq),
            right,
        } => (left, vec![(op.clone(), &**right)], And),
        Expr::Between {
            expr: row,
            negated,
            low,
            high,
        } => match negated {
            true => (row, vec![(Lt, &**low), (Gt, &**high)], Or),
            false => (row, vec![(GtEq, &**low), (LtEq, &**high)], And),
        },
        Expr::InList {
            expr: row,
            list,
            negated,
        } => match negated {
            true => (row, list.iter().map(|it| (NotEq, it)).collect(), And),
            false => (row, list.iter().map(|it| (Eq, it)).collect(), Or),
        },
        _ => return Ok(()),
    };
    let Some(own) = members(row) else {
        return Ok(());
    };
    if own.len() > MEMBERS_MAX {
        return Err(unsupported(format!(
            "comparing rows of more than {MEMBERS_MAX} members, rather than the members,"
        )));
    }
    let tests = others
        .into_iter()
        .map(|(op, other)| compare(&own, &op, &members(other)?));
    if let Some(expanded) = tests
        .collect::<Option<_>>()
        .and_then(|it| joined(it, &joint))
    {
        *expr = expanded;
    }
    Ok(())
}
