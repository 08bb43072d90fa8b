//! DataFusion turns a correlated aggregate into a join only if the subquery's side of each equality
//! is a column. So the form in which a value is compared is computed before the filter.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Operator, Projection};

use super::duplicates::columns;

/// Whether it is computed from a subquery's own columns.
fn is_inner_key(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(_)) && expr.any_column_refs() && !expr.contains_outer()
}

pub(super) fn with_keys_as_columns(filter: Filter) -> Result<LogicalPlan> {
    let shown = columns(&filter.input);
    let (mut computed, mut parts) = (
        shown.clone(),
        split_conjunction_owned(filter.predicate.clone()),
    );
    for part in parts.iter_mut().filter(|it| it.contains_outer()) {
        if let Expr::BinaryExpr(test) = part
            && test.op == Operator::Eq
            && let Some(key) = [&mut *test.left, &mut *test.right]
                .into_iter()
                .find(|it| is_inner_key(it))
        {
            let name = format!("dialect_correlated_{}", computed.len());
            computed.push(std::mem::replace(key, Column::from_name(&name).into()).alias(name));
        }
    }
    let Some(predicate) = conjunction(parts).filter(|_| computed.len() > shown.len()) else {
        return Ok(LogicalPlan::Filter(filter));
    };
    let input = LogicalPlan::Projection(Projection::try_new(computed, filter.input)?);
    let filtered = LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?);
    Projection::try_new(shown, Arc::new(filtered)).map(LogicalPlan::Projection)
}
