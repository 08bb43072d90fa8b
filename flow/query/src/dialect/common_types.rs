//! Gives the columns of set operations, of `VALUES` and of subqueries PostgreSQL's common types,
//! before DataFusion chooses its own.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef, NullEquality};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, LogicalPlan, Operator, Projection, Values, lit,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::scalar::ScalarValue;

use super::duplicates::match_copies;
use super::planner::{Purpose, cast, common_type, convert, literal_text, unify, unify_operands};
use super::type_rules::Class;

/// The rule that applies PostgreSQL's common types.
#[derive(Debug)]
pub(super) struct CommonTypes;

impl AnalyzerRule for CommonTypes {
    fn name(&self) -> &'static str {
        "postgres_common_types"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut has_changed = false;
        let rewrite = |plan: LogicalPlan| {
            let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
            let mut plan = plan
                .map_expressions(|expr| {
                    let name = names.save(&expr);
                    let expr = expr.transform_up(|it| match has_changed {
                        true => unify_with_subquery(unify_again(it, &schema)?, &schema),
                        false => unify_with_subquery(it, &schema),
                    })?;
                    Ok(expr.update_data(|it| name.restore(it)))
                })?
                .data;
            let mut keeps_copies = false;
            has_changed |= match &mut plan {
                LogicalPlan::Union(union) => {
                    let changed = unify_inputs(union.inputs.iter_mut().collect())?;
                    let fields = union.inputs[0].schema().fields().iter();
                    if changed || has_changed {
                        union.schema = retyped(&union.schema, fields.map(|it| it.data_type()))?;
                    }
                    changed
                }
                // Until it is optimized, only `INTERSECT` and `EXCEPT` are such a join.
                LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => {
                    keeps_copies = !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)));
                    unify_inputs(vec![&mut join.left, &mut join.right])?
                }
                LogicalPlan::Join(join) => {
                    for (left, right) in &mut join.on {
                        unify(vec![left, right], Purpose::Comparison, &schema)?;
                    }
                    false
                }
                LogicalPlan::Values(values) => unify_cells(values)?,
                _ => false,
            };
            if has_changed {
                plan = plan.recompute_schema()?;
            }
            match plan {
                LogicalPlan::Join(join) if keeps_copies => match_copies(join),
                other => Ok(other),
            }
            .map(Transformed::yes)
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }
}

/// The planner has seen only the types of the first query of a set operation.
fn unify_again(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let comparisons = [
        Eq,
        NotEq,
        Lt,
        LtEq,
        Gt,
        GtEq,
        IsDistinctFrom,
        IsNotDistinctFrom,
    ];
    match &mut expr {
        Expr::BinaryExpr(it) if comparisons.contains(&it.op) => unify_operands(expr, schema),
        Expr::Case(_) | Expr::InList(_) | Expr::Between(_) => unify_operands(expr, schema),
        Expr::ScalarFunction(it)
            if ["coalesce", "greatest", "least", "make_array"].contains(&it.name()) =>
        {
            unify(it.args.iter_mut().collect(), Purpose::Choice, schema).map(|()| expr)
        }
        _ => Ok(expr),
    }
}

/// Gives a value and the rows with which it is compared one type.
fn unify_with_subquery(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let (value, rows) = match &mut expr {
        Expr::InSubquery(it) => (&mut *it.expr, &mut it.subquery.subquery),
        Expr::SetComparison(it) => (&mut *it.expr, &mut it.subquery.subquery),
        _ => return Ok(Transformed::no(expr)),
    };
    let columns = rows.schema().columns();
    let [column] = &columns[..] else {
        return Ok(Transformed::no(expr));
    };
    let own = rows.schema().field(0).data_type().clone();
    let mut like_rows = lit(ScalarValue::try_from(&own)?);
    unify(vec![value, &mut like_rows], Purpose::Comparison, schema)?;
    let common = like_rows.get_type(schema)?;
    if common != own {
        let converted = convert(column.clone().into(), common);
        let projection = Projection::try_new(vec![converted], Arc::clone(rows))?;
        *rows = Arc::new(LogicalPlan::Projection(projection));
    }
    Ok(Transformed::yes(expr))
}

fn retyped<'a>(
    schema: &DFSchema,
    types: impl Iterator<Item = &'a DataType>,
) -> Result<DFSchemaRef> {
    let fields = schema.iter().zip(types).map(|((qualifier, field), to)| {
        let field = Field::new(field.name(), to.clone(), true);
        (qualifier.cloned(), Arc::new(field))
    });
    DFSchema::new_with_metadata(fields.collect(), schema.metadata().clone()).map(Arc::new)
}

/// The type of a column, unless it is NULL or a quoted literal.
fn known_type(input: &LogicalPlan, at: usize) -> Option<DataType> {
    let is_quoted = matches!(input, LogicalPlan::Projection(projection)
        if literal_text(&projection.expr[at].clone().unalias()).is_some());
    let own = input.schema().field(at).data_type();
    (!is_quoted && !own.is_null()).then(|| own.clone())
}

/// Casts the quoted literals that become instants in place, where a view [finds](super::instants) them.
fn type_instants(input: &mut Arc<LogicalPlan>, targets: &[Option<DataType>]) -> Result<bool> {
    let LogicalPlan::Projection(projection) = &**input else {
        return Ok(false);
    };
    let mut exprs = projection.expr.clone();
    for (expr, target) in exprs.iter_mut().zip(targets) {
        if let Some(to) = target.as_ref().filter(|it| super::type_rules::has_zone(it))
            && let literal = expr.clone().unalias()
            && literal_text(&literal).is_some()
        {
            let (relation, name) = expr.qualified_name();
            *expr = convert(literal, to.clone()).alias_qualified(relation, name);
        }
    }
    let has_changed = exprs != projection.expr;
    if has_changed {
        *input = Arc::new(LogicalPlan::Projection(Projection::try_new(
            exprs,
            Arc::clone(&projection.input),
        )?));
    }
    Ok(has_changed)
}

fn unify_inputs(inputs: Vec<&mut Arc<LogicalPlan>>) -> Result<bool> {
    let common = |at| {
        let types = Vec::from_iter(inputs.iter().filter_map(|it| known_type(it, at)));
        common_type(&types, Purpose::Choice)
    };
    let targets = Vec::from_iter((0..inputs[0].schema().fields().len()).map(common));

    let mut has_changed = false;
    for input in inputs {
        has_changed |= type_instants(input, &targets)?;
        let (schema, mut columns) = (Arc::clone(input.schema()), Vec::new());
        for (column, target) in schema.columns().into_iter().zip(&targets) {
            let expr = Expr::Column(column.clone());
            columns.push(match target {
                Some(to) if *to != expr.get_type(&*schema)? => {
                    cast(expr, to.clone().into(), &schema)?
                        .alias_qualified(column.relation, column.name)
                }
                _ => expr,
            });
        }
        if columns.iter().any(|it| it.try_as_col().is_none()) {
            let projection = Projection::try_new(columns, Arc::clone(input))?;
            *input = Arc::new(LogicalPlan::Projection(projection));
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Replaces the casts with which DataFusion has given the cells of a column one decimal type.
fn unify_cells(values: &mut Values) -> Result<bool> {
    let (no_columns, mut has_changed) = (DFSchema::empty(), false);
    let mut types = Vec::from_iter(values.schema.iter().map(|(_, it)| it.data_type().clone()));
    for (at, data_type) in types.iter_mut().enumerate() {
        let mut cells = Vec::from_iter(values.values.iter_mut().map(|row| &mut row[at]));
        let has_casts = cells.iter().any(|it| matches!(it, Expr::Cast(_)));
        if Class::of(data_type) != Class::Numeric || !has_casts {
            continue;
        }
        for cell in &mut cells {
            if let Expr::Cast(added) = &mut **cell {
                **cell = std::mem::take(&mut *added.expr);
            }
        }
        unify(cells, Purpose::Choice, &no_columns)?;
        *data_type = values.values[0][at].get_type(&no_columns)?;
        has_changed = true;
    }
    if has_changed {
        values.schema = retyped(&values.schema, types.iter())?;
    }
    Ok(has_changed)
}
