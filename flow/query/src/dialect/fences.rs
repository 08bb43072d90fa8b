//! Keeps filters and sorts above a chain of `CASE` columns. One that moves below a column gets a copy
//! of its expression wherever it names it, and so would grow exponentially. DataFusion copies no
//! volatile function, so those columns and the sort keys get one that does nothing.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    SortExpr, Volatility,
};
use datafusion::optimizer::AnalyzerRule;

/// How much the `CASE` columns without a fence may enlarge a filter.
const GROWTH_MAX: usize = 100;

/// The function that returns its argument.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Fence(Signature, &'static str);

/// Hides a sort key from the sorts of the other direction. DataFusion would reuse one of those, and
/// pass the rows of a frame backwards.
pub(super) fn fix_direction(key: &mut SortExpr) {
    let name = if key.asc {
        "dialect_ascending"
    } else {
        "dialect_descending"
    };
    let fence = ScalarUDF::new_from_impl(Fence(Signature::any(1, Volatility::Immutable), name));
    key.expr = fence.call(vec![std::mem::take(&mut key.expr)]);
}

impl ScalarUDFImpl for Fence {
    fn name(&self) -> &'static str {
        self.1
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args.remove(0))
    }
}

/// Returns how often an expression with a `CASE` names columns, and 1 for any other.
fn growth_by(expr: &Expr) -> usize {
    match expr.exists(|it| Ok(matches!(it, Expr::Case(_)))) {
        Ok(true) => expr.column_refs_counts().values().sum(),
        _ => 1,
    }
}

/// The rule that adds the fences.
#[derive(Debug)]
pub(super) struct Fences;

impl AnalyzerRule for Fences {
    fn name(&self) -> &'static str {
        "fences"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut growth = 1_usize;
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::Projection(it) = node {
                growth = growth.saturating_mul(it.expr.iter().map(growth_by).fold(1, usize::max));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        if growth <= GROWTH_MAX {
            return Ok(plan);
        }

        let fence = ScalarUDF::new_from_impl(Fence(
            Signature::any(1, Volatility::Volatile),
            "dialect_fence",
        ));
        let rewrite = |mut plan: LogicalPlan| {
            let names = NamePreserver::new(&plan);
            let wrap = |it: &mut Expr| {
                *it = names
                    .save(it)
                    .restore(fence.call(vec![std::mem::take(it).unalias()]))
            };
            match &mut plan {
                LogicalPlan::Projection(it) => it
                    .expr
                    .iter_mut()
                    .filter(|it| growth_by(it) > 1)
                    .for_each(wrap),
                LogicalPlan::Sort(it) => it
                    .expr
                    .iter_mut()
                    .for_each(|key| key.expr = fence.call(vec![std::mem::take(&mut key.expr)])),
                _ => {}
            }
            Ok(Transformed::yes(plan))
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}
