//! Refuses queries that build a multidimensional array and access its elements.
//!
//! PostgreSQL's subscripts, `unnest` and other functions then work on the innermost elements, and
//! DataFusion's on the inner lists. A table's array of arrays is a list of lists, as in its job.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;

use super::distinct_values::SORTED;
use super::unsupported;

const REFUSED: &str = "a subscript, unnest or function of an array with several dimensions";

const BUILD: [&str; 2] = ["make_array", "array_agg"];

/// These give the same for both kinds of array, or are no functions of PostgreSQL.
const HARMLESS: [&str; 8] = [
    SORTED,
    "make_array",
    "array_agg",
    "array_length",
    "array_dims",
    "array_ndims",
    "cardinality",
    "flatten",
];

/// The rule that refuses access to the elements of multidimensional arrays.
#[derive(Debug)]
pub(super) struct Dimensions;

fn is_nested(data_type: &DataType) -> bool {
    matches!(data_type, DataType::List(element) if matches!(element.data_type(), DataType::List(_)))
}

/// The name and the arguments of a function that may take or return an array.
fn as_call(expr: &Expr) -> Option<(&str, &[Expr])> {
    match expr {
        Expr::ScalarFunction(call) => Some((call.name(), &call.args)),
        Expr::AggregateFunction(call) => Some((call.func.name(), &call.params.args)),
        Expr::WindowFunction(call) => Some((call.fun.name(), &call.params.args)),
        _ => None,
    }
}

/// Checks the operand of a subscript. That of an aggregate becomes `nth_value` before the rule
/// runs.
pub(super) fn check_subscript(array: &Expr, schema: &DFSchema) -> Result<()> {
    let is_built = as_call(array).is_some_and(|(name, _)| BUILD.contains(&name));
    if is_built && is_nested(&array.get_type(schema)?) {
        return Err(unsupported(REFUSED).into());
    }
    Ok(())
}

impl AnalyzerRule for Dimensions {
    fn name(&self) -> &'static str {
        "postgres_dimensions"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let (mut builds, mut looks_inside) = (false, false);
        plan.apply_with_subqueries(|node| {
            let schema = merge_schema(&node.inputs());
            let has_nested_type =
                |expr: &Expr| expr.get_type(&schema).is_ok_and(|it| is_nested(&it));
            if let LogicalPlan::Unnest(unnest) = node {
                let mut lists = unnest.list_type_columns.iter();
                looks_inside |= lists.any(|(at, _)| is_nested(schema.field(*at).data_type()));
            }

            node.apply_expressions(|root| {
                root.apply(|expr| {
                    if let Some((name, arguments)) = as_call(expr) {
                        builds |= BUILD.contains(&name) && has_nested_type(expr);
                        looks_inside |=
                            !HARMLESS.contains(&name) && arguments.iter().any(has_nested_type);
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;

        if builds && looks_inside {
            return Err(unsupported(REFUSED).into());
        }
        Ok(plan)
    }
}
