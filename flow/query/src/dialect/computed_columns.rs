//! Finds the columns on whose types the result of a query depends.

use std::collections::BTreeSet;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::call::Call;
use super::type_rules::Class;

/// Whether it is a column or a field within one.
fn is_path(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.name() == "get_field" && is_path(&call.args[0]),
        other => matches!(other, Expr::Column(_)),
    }
}

/// Whether it gives the same for a number as for its text, like `a IS NULL` and `CAST(a AS BIGINT)`.
fn ignores_type(expr: &Expr) -> bool {
    let (operand, to) = match expr {
        Expr::IsNull(operand) | Expr::IsNotNull(operand) => return is_path(operand),
        Expr::ScalarFunction(call) if let Some(target) = Call::target_of(expr) => {
            (&call.args[0], &target.data_type)
        }
        _ => return false,
    };
    is_path(operand) && matches!(Class::of(to), Class::Int | Class::Float | Class::Numeric)
}

/// Whether an item of a select list returns a column under its own name.
fn is_passed_on(item: &Expr) -> bool {
    match item {
        Expr::Alias(alias) => matches!(&*alias.expr, Expr::Column(it) if it.name == alias.name),
        other => matches!(other, Expr::Column(_)),
    }
}

/// Returns the names of the columns that a plan does more with than return them. It does not follow a
/// column that gets another name, and counts it instead.
pub(crate) fn computed_columns(plan: &LogicalPlan) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    plan.apply_with_subqueries(|node| {
        match node {
            LogicalPlan::TableScan(scan) if let Some(view) = scan.source.get_logical_plan() => {
                names.extend(computed_columns(&view)?);
            }
            LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                let fields = node
                    .inputs()
                    .into_iter()
                    .flat_map(|it| it.schema().fields());
                names.extend(fields.map(|it| it.name().clone()));
            }
            _ => {}
        }
        node.apply_expressions(|item| {
            if matches!(node, LogicalPlan::Projection(_)) && is_passed_on(item) {
                return Ok(TreeNodeRecursion::Continue);
            }
            item.apply(|expr| {
                if let Expr::Column(it) | Expr::OuterReferenceColumn(_, it) = expr {
                    names.insert(it.name.clone());
                }
                Ok(match ignores_type(expr) {
                    true => TreeNodeRecursion::Jump,
                    false => TreeNodeRecursion::Continue,
                })
            })
        })
    })?;
    Ok(names)
}
