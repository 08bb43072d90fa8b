//! Rewrites plans that count or remove duplicate rows, where DataFusion's results would differ from
//! PostgreSQL's.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::{bool_and, first_value};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprFunctionExt, GroupingSet, Join, LogicalPlan, LogicalPlanBuilder,
    Projection, when,
};

use super::planner::call;

pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column))
}

/// `INTERSECT ALL` or `EXCEPT ALL`. DataFusion lets one right row match any number of left rows, so
/// the copies of a row get numbers, which must match too.
pub(super) fn match_copies(mut join: Join) -> Result<LogicalPlan> {
    let results = columns(&join.left);
    let number = |side: &mut Arc<LogicalPlan>, name: &str| -> Result<Expr> {
        let number = row_number().partition_by(columns(side)).build()?;
        let numbered = LogicalPlanBuilder::from(Arc::clone(side)).window([number.alias(name)])?;
        *side = Arc::new(numbered.build()?);
        Ok(Column::from_name(name).into())
    };
    let left = number(&mut join.left, "dialect_left_copy")?;
    let right = number(&mut join.right, "dialect_right_copy")?;
    join.on.push((left, right));
    let join = LogicalPlan::Join(join).recompute_schema()?;
    Projection::try_new(results, Arc::new(join)).map(LogicalPlan::Projection)
}

/// Lets each group show a key as one of its rows has it. `comparable` gives the form in which a key
/// must be compared, if that is another. DataFusion itself turns a floating-point -0 into 0.
pub(super) fn show_original_keys(
    plan: LogicalPlan,
    comparable: impl Fn(&Expr) -> Result<Option<Expr>>,
) -> Result<LogicalPlan> {
    let (input, mut keys, mut aggregates) = match &plan {
        LogicalPlan::Distinct(Distinct::All(input)) => (input, columns(input), Vec::new()),
        LogicalPlan::Aggregate(it) => (&it.input, it.group_expr.clone(), it.aggr_expr.clone()),
        _ => return Ok(plan),
    };
    let has_sets = matches!(keys[..], [Expr::GroupingSet(_)]);
    // The schema has a repeated key only once.
    let distinct = Vec::from_iter(grouping_set_to_exprlist(&keys)?.into_iter().cloned());
    if !has_sets {
        keys.clone_from(&distinct);
    }
    let (mut results, count) = (columns(&plan), aggregates.len());
    for (at, key) in distinct.iter().enumerate() {
        if key.is_volatile() {
            continue;
        }
        let (relation, field) = plan.schema().qualified_field(at);
        let named = |expr: Expr| expr.alias_qualified(relation.cloned(), field.name());
        let (original, name) = (key.clone().unalias(), format!("dialect_key_{at}"));
        let aggregate = Expr::from(Column::from_name(&name));
        if let Some(compared) = comparable(&original)? {
            // Only with an order does DataFusion keep the values of all groups in one column.
            let order = vec![compared.clone().sort(true, false)];
            aggregates.push(first_value(original, order).alias(name));
            for copy in group_keys(&mut keys).into_iter().filter(|it| **it == *key) {
                *copy = named(compared.clone());
            }
            results[at] = named(match has_sets {
                true => when(results[at].clone().is_not_null(), aggregate).end()?,
                false => aggregate,
            });
        } else if field.data_type().is_floating() {
            aggregates.push(bool_and(call("dialect_is_negative", vec![original])).alias(name));
            results[at] = named(call("dialect_signed", vec![results[at].clone(), aggregate]));
        }
    }
    if aggregates.len() == count {
        return Ok(plan);
    }
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input), keys, aggregates)?);
    Projection::try_new(results, Arc::new(groups)).map(LogicalPlan::Projection)
}

/// Returns the keys of `GROUP BY`, or those of all its grouping sets.
pub(super) fn group_keys(keys: &mut [Expr]) -> Vec<&mut Expr> {
    match keys {
        [Expr::GroupingSet(GroupingSet::Rollup(keys) | GroupingSet::Cube(keys))] => {
            keys.iter_mut().collect()
        }
        [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.iter_mut().flatten().collect(),
        plain => plain.iter_mut().collect(),
    }
}

/// Returns the expressions of a node, with the keys of grouping sets in place of the sets.
pub(super) fn expressions(plan: &LogicalPlan) -> Vec<Expr> {
    let flat = |expr| match expr {
        Expr::GroupingSet(sets) => sets.distinct_expr().into_iter().cloned().collect(),
        other => vec![other],
    };
    plan.expressions().into_iter().flat_map(flat).collect()
}
