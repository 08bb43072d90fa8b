//! Refuses comparisons of `varchar` with `char(n)` that cannot be evaluated exactly. PostgreSQL
//! ignores trailing blanks in such a `varchar`, but not in a `text`. Here both have the type
//! `text`, so they can be told apart only by a cast in the comparison itself.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Query, Statement, Visit, Visitor};

use super::cast::Target;
use super::text_types::TextType;
use super::unsupported;
use crate::Result;
use crate::walk::{visit_expressions, walk};

/// Refuses a statement in which a `varchar` from elsewhere may be compared with a `char(n)`.
pub(super) fn check(statement: &Statement) -> Result<()> {
    let is_padded = |it: &Target| TextType::of(&it.data_type) == Some(TextType::Padded);
    if has_cast(statement, is_padded) && walk(statement, &mut Search { depth: 0 }).is_break() {
        return Err(unsupported(
            "char(n) beside a varchar from a subquery or a conditional expression, instead of text,",
        ));
    }
    Ok(())
}

fn is_cast(expr: &Expr, is_wanted: fn(&Target) -> bool) -> bool {
    let data_type = match expr {
        Expr::Cast { data_type, .. } => data_type,
        Expr::TypedString(it) => &it.data_type,
        _ => return false,
    };
    matches!(Target::parse(&data_type.to_string()), Ok(Some(target)) if is_wanted(&target))
}

fn has_cast(node: &impl Visit, is_wanted: fn(&Target) -> bool) -> bool {
    let found = visit_expressions(node, |expr| match is_cast(expr, is_wanted) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether an expression may take the type `varchar` from its operands.
fn passes_on(expr: &Expr) -> bool {
    let keeps_type = match expr {
        Expr::Nested(inner) => return passes_on(inner),
        Expr::Function(function) => matches!(
            function.name.to_string().to_lowercase().as_str(),
            "coalesce"
                | "nullif"
                | "greatest"
                | "least"
                | "lag"
                | "lead"
                | "first_value"
                | "last_value"
                | "nth_value"
        ),
        other => matches!(other, Expr::Case { .. }),
    };
    keeps_type && has_cast(expr, Target::is_varchar)
}

/// The visitor that looks for such comparisons.
struct Search {
    /// The number of queries around the current expression.
    depth: usize,
}

impl Visitor for Search {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let is_found = match expr {
            Expr::BinaryOp {
                left,
                op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
                right,
            }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => passes_on(left) || passes_on(right),
            Expr::Between {
                expr, low, high, ..
            } => passes_on(expr) || passes_on(low) || passes_on(high),
            Expr::InList { expr, list, .. } => passes_on(expr) || list.iter().any(passes_on),
            Expr::InSubquery { expr, .. } => passes_on(expr),
            _ => self.depth > 1 && is_cast(expr, Target::is_varchar),
        };
        match is_found {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}
