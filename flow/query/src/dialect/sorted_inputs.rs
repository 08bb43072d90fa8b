//! Keeps the order of a subquery for the aggregates, window functions and `DISTINCT ON` that have none
//! of their own. DataFusion removes such a sort unless it has a limit, so it gets one that no table reaches.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;

const ALL_ROWS: usize = usize::MAX >> 1;
const ORDER_SENSITIVE: [&str; 5] = [
    "array_agg",
    "string_agg",
    "first_value",
    "last_value",
    "nth_value",
];

fn sees_order(expr: &Expr) -> bool {
    let found = expr.exists(|it| {
        Ok(match it {
            Expr::AggregateFunction(call) => {
                call.params.order_by.is_empty() && ORDER_SENSITIVE.contains(&call.func.name())
            }
            Expr::WindowFunction(call) => call.params.order_by.is_empty(),
            _ => false,
        })
    });
    found.unwrap_or_default()
}

/// Limits the sort, if any, whose order the rows of a plan have.
fn keep_sort(input: &mut Arc<LogicalPlan>) {
    match Arc::make_mut(input) {
        LogicalPlan::Sort(it) => it.fetch = it.fetch.or(Some(ALL_ROWS)),
        LogicalPlan::Projection(it) => keep_sort(&mut it.input),
        LogicalPlan::Filter(it) => keep_sort(&mut it.input),
        LogicalPlan::SubqueryAlias(it) => keep_sort(&mut it.input),
        _ => {}
    }
}

/// The rule that adds those limits.
#[derive(Debug)]
pub(super) struct SortedInputs;

impl AnalyzerRule for SortedInputs {
    fn name(&self) -> &'static str {
        "sorted_inputs"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |mut plan: LogicalPlan| {
            let input = match &mut plan {
                LogicalPlan::Aggregate(it) if it.aggr_expr.iter().any(sees_order) => &mut it.input,
                LogicalPlan::Window(it) if it.window_expr.iter().any(sees_order) => &mut it.input,
                LogicalPlan::Distinct(Distinct::On(it)) if it.sort_expr.is_none() => &mut it.input,
                _ => return Ok(Transformed::no(plan)),
            };
            keep_sort(input);
            Ok(Transformed::yes(plan))
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}
