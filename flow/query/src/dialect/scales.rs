//! Follows a plain `numeric` that a table has padded to a fixed number of places. Nothing tells which
//! of its trailing zeros PostgreSQL would show, so a result has none, and its text is refused. So is
//! the text of a view's column that mixes scales.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::config::ConfigOptions;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, TableScan};
use datafusion::optimizer::AnalyzerRule;
use flow_model::dialect::LOST_SCALE;
use flow_model::{Scale, SourceType};

use super::call::Call;
use super::datum::Datum;
use super::duplicates::expressions;
use super::type_rules::{Class, digits, element_type, with_own_scales};
use crate::Error;
use crate::provider::Provider;

/// The scale of their result does not depend on that of their argument.
const SCALING: [&str; 3] = ["round", "trunc", "trim_scale"];

/// How a table has lost the scales of a column's values.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Loss {
    /// Its type stands for a plain `numeric`.
    Padded,
    /// See [`Scale::Mixed`].
    Mixed,
}

/// Returns whether each column of a table has this loss.
pub(super) fn of_table(scan: &TableScan, loss: Loss) -> Vec<bool> {
    let source = source_as_provider(&scan.source).ok();
    let provider = source.as_deref().and_then(|it| {
        let any: &dyn std::any::Any = it;
        any.downcast_ref::<Provider>()
    });
    let fields = scan.projected_schema.fields().iter();
    Vec::from_iter(
        fields.map(|it| match (element_type(it.data_type()), provider) {
            (_, table) if loss == Loss::Mixed => {
                table.and_then(|own| own.source_type(it.name()))
                    == Some(SourceType::Numeric(Scale::Mixed))
            }
            (DataType::Decimal128(38, scale), Some(table)) => {
                table.padded_scales(it.name()).contains(scale)
            }
            // The table of a recursive query has only the types of its first rows.
            (DataType::Decimal128(38, 20), None) => true,
            _ => false,
        }),
    )
}

/// Returns whether a value takes its scale from one of the `lost` columns. Fails if it is their text.
fn of_expr(expr: &Expr, lost: &[Column], schema: &DFSchema, loss: Loss) -> Result<bool> {
    let mut operands = Vec::new();
    expr.apply_children(|it| {
        operands.push(of_expr(it, lost, schema, loss)?);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let converts = match expr {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
            return Ok(lost
                .iter()
                .any(|it| it == column || (column.relation.is_none() && it.name == column.name)));
        }
        Expr::ScalarSubquery(it) => return Ok(of_plan(&it.subquery, lost, loss)?.contains(&true)),
        Expr::Exists(it) => return of_plan(&it.subquery.subquery, lost, loss).map(|_| false),
        Expr::InSubquery(it) => return of_plan(&it.subquery.subquery, lost, loss).map(|_| false),
        Expr::SetComparison(it) => {
            return of_plan(&it.subquery.subquery, lost, loss).map(|_| false);
        }
        Expr::ScalarFunction(it) if SCALING.contains(&it.name()) => return Ok(false),
        Expr::ScalarFunction(it) => it.name() != "arrow_typeof",
        other => matches!(other, Expr::Cast(_) | Expr::TryCast(_)),
    };
    if !operands.contains(&true) {
        return Ok(false);
    }
    let result = expr.get_type(schema)?;
    let result = element_type(&result);
    match Class::of(result) {
        Class::Text | Class::Padded | Class::Json if converts => {
            Err(Error::unsupported(LOST_SCALE).into())
        }
        class => Ok(class == Class::Numeric
            && digits(result).1 >= if loss == Loss::Padded { 18 } else { 1 }
            && Call::target_of(expr).is_none_or(|it| it.limit.is_none())),
    }
}

/// Returns whether each column of a plan has lost its scale. `outer` are those of enclosing queries.
fn of_plan(plan: &LogicalPlan, outer: &[Column], loss: Loss) -> Result<Vec<bool>> {
    let (mut lost, mut inputs) = (outer.to_vec(), Vec::new());
    // The right side of a lateral join reads the left one.
    let is_join = matches!(plan, LogicalPlan::Join(_));
    for input in plan.inputs() {
        let flags = of_plan(input, if is_join { &lost } else { outer }, loss)?;
        let columns = input.schema().columns().into_iter().zip(&flags);
        lost.extend(columns.filter(|it| *it.1).map(|it| it.0));
        inputs.push(flags);
    }
    let schema = merge_schema(&plan.inputs());
    let of_all = |exprs: &[Expr]| {
        exprs
            .iter()
            .map(|it| of_expr(it, &lost, &schema, loss))
            .collect::<Result<Vec<_>>>()
    };
    let (exprs, columns) = (expressions(plan), plan.schema().columns());
    let computed = of_all(&exprs)?;
    Ok(match plan {
        LogicalPlan::TableScan(scan) => of_table(scan, loss),
        LogicalPlan::Projection(_) => computed,
        LogicalPlan::Distinct(Distinct::On(it)) => of_all(&it.select_expr)?,
        LogicalPlan::Unnest(it) => it
            .dependency_indices
            .iter()
            .map(|at| inputs[0][*at])
            .collect(),
        LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) | LogicalPlan::SubqueryAlias(_) => {
            (0..columns.len())
                .map(|at| inputs.iter().any(|it| it.get(at) == Some(&true)))
                .collect()
        }
        _ => {
            for (expr, _) in exprs.iter().zip(computed).filter(|it| it.1) {
                let (relation, name) = expr.qualified_name();
                lost.push(Column::new(relation, name));
            }
            columns.iter().map(|it| lost.contains(it)).collect()
        }
    })
}

/// Whether a plan reads such a column.
pub(crate) fn reads_padded(plan: &LogicalPlan) -> Result<bool> {
    let mut is_found = false;
    plan.apply_with_subqueries(|it| {
        is_found |= matches!(it, LogicalPlan::TableScan(scan) if of_table(scan, Loss::Padded).contains(&true));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(is_found)
}

/// Returns whether each column of an analyzed plan's result takes its places from such a column.
pub(crate) fn padded_results(plan: &LogicalPlan) -> Result<Vec<bool>> {
    of_plan(plan, &[], Loss::Padded)
}

fn trimmed(value: &Datum, to: &DataType) -> crate::Result<Datum> {
    match (value, to) {
        (Datum::Numeric(number), _) => Ok(number.trimmed().into()),
        (Datum::Other(_), DataType::List(element)) => {
            let elements = value.elements()?;
            let elements = elements.iter().map(|it| trimmed(it, element.data_type()));
            Datum::list(elements.collect::<crate::Result<_>>()?, to)
        }
        _ => Ok(value.clone()),
    }
}

/// Drops the trailing zeros of the fractions in each column that `is_padded`.
pub fn without_padding(batch: RecordBatch, is_padded: &[bool]) -> crate::Result<RecordBatch> {
    if !is_padded.contains(&true) {
        return Ok(batch);
    }
    let (schema, mut columns, _) = batch.into_parts();
    let mut fields = Vec::from_iter(schema.fields().iter().map(|it| (**it).clone()));
    for ((column, field), is_padded) in columns.iter_mut().zip(&mut fields).zip(is_padded) {
        if *is_padded && Class::of(element_type(field.data_type())) == Class::Numeric {
            let (values, to) = (Datum::column(column)?, with_own_scales(field.data_type()));
            let values = values.iter().map(|it| trimmed(it, &to));
            *column = Datum::collect(values.collect::<crate::Result<_>>()?, &to)?;
            field.set_data_type(to);
        }
    }
    Ok(RecordBatch::try_new(
        Arc::new(Schema::new(fields)),
        columns,
    )?)
}

/// The rule that refuses the text of such numbers.
#[derive(Debug)]
pub(super) struct Scales;

impl AnalyzerRule for Scales {
    fn name(&self) -> &'static str {
        "scales"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        of_plan(&plan, &[], Loss::Padded)?;
        of_plan(&plan, &[], Loss::Mixed).map(|_| plan)
    }
}
