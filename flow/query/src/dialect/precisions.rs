//! Tells which numbers PostgreSQL would type as a `numeric` without a declared precision. Arrow's
//! types do not: `price + 1` has a fixed scale, as `price` does.

use datafusion::common::Column;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan};

use super::call::Call;
use super::scales::{Loss, of_table};
use super::type_rules::{Class, WHOLE, has_variable_scale};

/// Whether a value that is computed from the columns of `input` is such a number.
pub(super) fn is_plain_numeric(value: &Expr, input: &LogicalPlan) -> bool {
    let own = value.get_type(input.schema());
    own.is_ok_and(|it| Class::of(&it) == Class::Numeric)
        && !is_declared(value, &declared_columns(input))
}

fn is_declared(expr: &Expr, columns: &[Column]) -> bool {
    // Choices of different types have casts without a precision.
    match expr {
        Expr::Column(column) => columns.contains(column),
        Expr::Alias(it) => is_declared(&it.expr, columns),
        // Only `nullif` has a NULL without such a cast.
        Expr::Literal(value, _) => value.is_null(),
        Expr::ScalarSubquery(it) => of_plan(&it.subquery).contains(&true),
        Expr::Case(case) => {
            let mut results = case
                .when_then_expr
                .iter()
                .map(|it| &it.1)
                .chain(&case.else_expr);
            case.else_expr.is_some() && results.all(|it| is_declared(it, columns))
        }
        Expr::ScalarFunction(it) if ["coalesce", "greatest", "least"].contains(&it.name()) => {
            it.args.iter().all(|it| is_declared(it, columns))
        }
        other => Call::target_of(other).is_some_and(|it| it.limit.is_some()),
    }
}

fn declared_columns(plan: &LogicalPlan) -> Vec<Column> {
    let columns = plan.schema().columns().into_iter().zip(of_plan(plan));
    columns.filter(|it| it.1).map(|it| it.0).collect()
}

/// Returns whether each column of a plan has a declared precision, if it is a number.
fn of_plan(plan: &LogicalPlan) -> Vec<bool> {
    let fields = plan.schema().fields();
    let exprs = match plan {
        LogicalPlan::TableScan(scan) => {
            let columns = fields.iter().zip(of_table(scan, Loss::Padded));
            return columns
                .map(|(it, is_padded)| {
                    !is_padded && *it.data_type() != WHOLE && !has_variable_scale(it.data_type())
                })
                .collect();
        }
        LogicalPlan::Union(_) | LogicalPlan::SubqueryAlias(_) => {
            let mut all = vec![true; fields.len()];
            for input in plan.inputs() {
                for (at, is_declared) in of_plan(input).into_iter().enumerate() {
                    let own = input.schema().field(at).data_type();
                    all[at] &= is_declared && own == fields[at].data_type();
                }
            }
            return all;
        }
        LogicalPlan::Values(it) => {
            let column = |at: usize| it.values.iter().all(|row| is_declared(&row[at], &[]));
            return (0..fields.len()).map(column).collect();
        }
        LogicalPlan::Projection(it) => it.expr.clone(),
        LogicalPlan::Distinct(Distinct::On(it)) => it.select_expr.clone(),
        LogicalPlan::Aggregate(it) => {
            let keys = grouping_set_to_exprlist(&it.group_expr).unwrap_or_default();
            keys.into_iter().cloned().collect()
        }
        _ => super::duplicates::columns(plan),
    };
    let columns = Vec::from_iter(plan.inputs().into_iter().flat_map(declared_columns));
    let column = |at: usize| exprs.get(at).is_some_and(|it| is_declared(it, &columns));
    (0..fields.len()).map(column).collect()
}
