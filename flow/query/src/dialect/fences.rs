//! Keeps filters above a chain of `CASE` columns. A filter that moves below a column gets a copy of
//! its expression wherever it names it, and so would grow exponentially. DataFusion moves no filter
//! below a volatile function, so each such column gets one that does nothing.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::optimizer::AnalyzerRule;

/// How much the `CASE` columns without a fence may enlarge a filter.
const GROWTH_MAX: usize = 16;

/// The function that returns its argument.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Fence(Signature);

impl ScalarUDFImpl for Fence {
    fn name(&self) -> &'static str {
        "dialect_fence"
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

/// The rule that adds the fences.
#[derive(Debug)]
pub(super) struct Fences;

impl AnalyzerRule for Fences {
    fn name(&self) -> &'static str {
        "fences"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let (fence, mut growth) = (
            ScalarUDF::new_from_impl(Fence(Signature::any(1, Volatility::Volatile))),
            1_usize,
        );
        let rewrite = |mut plan: LogicalPlan| {
            // The columns of one projection do not multiply each other.
            let (names, below) = (NamePreserver::new(&plan), growth);
            if let LogicalPlan::Projection(projection) = &mut plan {
                for expr in &mut projection.expr {
                    if !expr.exists(|it| Ok(matches!(it, Expr::Case(_))))? {
                        continue;
                    }
                    let references: usize = expr.column_refs_counts().values().sum();
                    match below * references {
                        own @ ..=GROWTH_MAX => growth = growth.max(own),
                        _ => {
                            *expr = names
                                .save(expr)
                                .restore(fence.call(vec![std::mem::take(expr).unalias()]))
                        }
                    }
                }
            }
            Ok(Transformed::yes(plan))
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}
