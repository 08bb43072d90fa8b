//! Rewrites the correlated subqueries that DataFusion cannot turn into joins: those with a `LIMIT`,
//! and scalar ones without an aggregate.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::array_agg;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, Limit, LogicalPlan, LogicalPlanBuilder, Operator, lit,
};
use datafusion::optimizer::AnalyzerRule;

use super::call::{Overload, overload};
use super::datum::Datum;
use super::duplicates::columns;
use super::planner::wrap;
use super::type_rules::{Class, element_type};
use super::{invalid, unsupported};

const ONLY: &str = "dialect_only_element";
const NUMBER: &str = "dialect_row_number";

pub(super) const OVERLOADS: &[Overload] = &[overload(
    ONLY,
    &[Class::Other],
    |it| element_type(&it.types[0]).clone(),
    only,
)];

fn only(arguments: &[Datum]) -> crate::Result<Datum> {
    match arguments[0].elements()? {
        rows if rows.len() > 1 => Err(invalid("a scalar subquery has more than one row")),
        mut rows => Ok(rows.pop().unwrap_or(Datum::Null)),
    }
}

fn key(index: usize) -> Column {
    Column::from_name(format!("dialect_partition_{index}"))
}

/// Returns the own and the outer side of an equality with the enclosing query.
fn sides(condition: Expr) -> Option<(Expr, Expr)> {
    let Expr::BinaryExpr(test) = condition else {
        return None;
    };
    let (own, outer) = if test.left.contains_outer() {
        (test.right, test.left)
    } else {
        (test.left, test.right)
    };
    (test.op == Operator::Eq && !own.contains_outer() && !outer.any_column_refs())
        .then_some((*own, *outer))
}

/// Removes such equalities. The result has their own sides as the columns [`key`], and their outer
/// sides are returned with it.
fn uncorrelated(plan: &LogicalPlan) -> Option<(LogicalPlanBuilder, Vec<Expr>)> {
    match plan {
        LogicalPlan::Projection(it) if !plan.contains_outer_reference() => {
            let (rows, outer) = uncorrelated(&it.input)?;
            let keys = (0..outer.len()).map(|at| key(at).into());
            Some((
                rows.project(it.expr.iter().cloned().chain(keys)).ok()?,
                outer,
            ))
        }
        LogicalPlan::Filter(it) if it.predicate.contains_outer() => {
            let (correlated, plain): (Vec<_>, Vec<_>) =
                split_conjunction_owned(it.predicate.clone())
                    .into_iter()
                    .partition(Expr::contains_outer);
            let (own, outer): (Vec<_>, Vec<_>) =
                correlated.into_iter().map(sides).collect::<Option<_>>()?;
            let keys = own
                .into_iter()
                .enumerate()
                .map(|(at, it)| it.alias(key(at).name));
            let rows = LogicalPlanBuilder::from(Arc::clone(&it.input))
                .filter(conjunction(plain).unwrap_or(lit(true)))
                .ok()?;
            Some((
                rows.project(columns(plan).into_iter().chain(keys)).ok()?,
                outer,
            ))
        }
        _ => None,
    }
}

/// Applies a limit to the rows of `plan` for each row of the enclosing query, by numbering them.
fn limited(plan: &LogicalPlan, limit: &Limit) -> Option<LogicalPlanBuilder> {
    let (input, order) = match plan {
        LogicalPlan::Projection(it) => {
            return limited(&it.input, limit)?.project(it.expr.clone()).ok();
        }
        LogicalPlan::Sort(it) => (&*it.input, it.expr.clone()),
        other => (other, Vec::new()),
    };
    let (rows, outer) = uncorrelated(input)?;
    let keys = Vec::from_iter((0..outer.len()).map(|at| Expr::from(key(at))));
    let numbering = row_number().partition_by(keys.clone());
    let numbering = if order.is_empty() {
        numbering
    } else {
        numbering.order_by(order)
    };

    let (number, skipped) = (
        Expr::from(Column::from_name(NUMBER)),
        limit.skip.as_deref().cloned().unwrap_or(lit(0_i64)),
    );
    let last = limit.fetch.as_deref().map(|it| {
        number
            .clone()
            .lt_eq(it.clone() + skipped.clone())
            .is_not_false()
    });
    let equalities = keys
        .into_iter()
        .zip(outer)
        .map(|(own, outer)| own.eq(outer));
    let condition = conjunction(equalities.chain(last).chain([number.gt(skipped)]))?;
    rows.window([numbering.build().ok()?.alias(NUMBER)])
        .ok()?
        .filter(condition)
        .ok()?
        .project(columns(plan))
        .ok()
}

fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(it) => has_one_row(&it.input),
        LogicalPlan::Filter(it) => has_one_row(&it.input),
        other => {
            matches!(other, LogicalPlan::Aggregate(_)) || other.max_rows().is_some_and(|it| it <= 1)
        }
    }
}

fn aggregate_scalar(mut expr: Expr) -> Result<Transformed<Expr>> {
    match &mut expr {
        Expr::ScalarSubquery(it)
            if !it.outer_ref_columns.is_empty() && !has_one_row(&it.subquery) =>
        {
            let values = columns(&it.subquery).into_iter().map(array_agg);
            let rows = LogicalPlanBuilder::from(Arc::clone(&it.subquery))
                .aggregate(Vec::<Expr>::new(), values)?;
            let results = columns(rows.plan());
            it.subquery = Arc::new(rows.project(results)?.build()?);
        }
        _ => return Ok(Transformed::no(expr)),
    }
    wrap(ONLY, &mut expr);
    Ok(Transformed::yes(expr))
}

/// Whether a plan removes duplicates after it has compared with the enclosing query other than by `=`.
/// DataFusion would remove them first, and so keep one for each value that passes.
fn repeats_rows(plan: &LogicalPlan, is_distinct: bool) -> bool {
    let is_unequal = |it: Expr| it.contains_outer() && it.any_column_refs() && sides(it).is_none();
    if is_distinct
        && let LogicalPlan::Filter(filter) = plan
        && split_conjunction_owned(filter.predicate.clone())
            .into_iter()
            .any(is_unequal)
    {
        return true;
    }
    let is_distinct =
        is_distinct || matches!(plan, LogicalPlan::Distinct(_) | LogicalPlan::Aggregate(_));
    // A lateral join further down is checked by itself.
    let mut inputs = plan.inputs().into_iter();
    inputs.any(|it| {
        !(is_distinct && matches!(it, LogicalPlan::Subquery(_))) && repeats_rows(it, is_distinct)
    })
}

/// The rule that does so.
#[derive(Debug)]
pub(super) struct Subqueries;

impl AnalyzerRule for Subqueries {
    fn name(&self) -> &'static str {
        "correlated_subqueries"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |plan: LogicalPlan| {
            if matches!(&plan, LogicalPlan::Join(join) if repeats_rows(&join.right, false)) {
                return Err(unsupported("a LATERAL subquery with DISTINCT or an aggregate that compares with the enclosing query other than by =, rather than a join with DISTINCT or GROUP BY on top,").into());
            }
            if let LogicalPlan::Limit(limit) = &plan
                && let Some(rows) = limited(&limit.input, limit)
            {
                return rows.build().map(Transformed::yes);
            }
            let names = NamePreserver::new(&plan);
            plan.map_expressions(|expr| {
                let name = names.save(&expr);
                Ok(expr
                    .transform_up(aggregate_scalar)?
                    .update_data(|it| name.restore(it)))
            })
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}
