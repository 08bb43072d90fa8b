//! Compiles expressions for jobs. They pass the same steps as those of a query, and so have the
//! same types, results and errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono_tz::Tz;
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType as Arrow, Field, Schema, SchemaRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::find_aggregate_exprs;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Volatility};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::sql::sqlparser::ast::{ExprWithAlias, SelectItem, Statement};
use flow_model::dialect::{Dialect, Evaluator, FunctionKind};
use flow_model::{DataType, Value, Zone};

use super::call::Call;
use super::datum::Datum;
use super::functions::{FUNCTIONS, SESSION};
use super::type_rules::Class;
use super::zone::{column_in_zone, zone_of_job};
use super::{check_units, invalid, job_values, translate, unsupported};
use crate::rewrite::rewrite;
use crate::{Result, syntax};

/// The dialect of queries.
pub struct Postgres;

impl Dialect for Postgres {
    fn functions(&self) -> &BTreeMap<String, FunctionKind> {
        &FUNCTIONS
    }

    fn compile(
        &self,
        sql: &str,
        columns: &[DataType],
        zone: Zone,
    ) -> std::result::Result<(DataType, Evaluator), String> {
        let program = Program::new(sql, columns, zone).map_err(|it| it.message)?;
        Ok((
            program.data_type.clone(),
            Arc::new(move |rows, has_lost_digits| {
                program.run(rows, has_lost_digits).map_err(|it| it.message)
            }),
        ))
    }
}

/// Computes a row without Arrow's columns, unless one of its values needs them.
type Shortcut = Box<dyn Fn(&[Value], &mut bool) -> Option<Result<Value>> + Send + Sync>;

/// An expression that is ready to run.
struct Program {
    columns: Vec<DataType>,
    input: SchemaRef,
    aggregates: Vec<AggregateFunctionExpr>,
    /// The columns that `result` reads: those of the aggregates if there are any, or else the input.
    operands: SchemaRef,
    result: Arc<dyn PhysicalExpr>,
    shortcut: Option<Shortcut>,
    data_type: DataType,
}

fn parse(sql: &str, schema: &DFSchema) -> Result<Expr> {
    let mut statement = syntax::parse_one(&format!("SELECT {sql} AS result"))?;
    check_units(&statement)?;
    rewrite(&mut statement, &[])?;
    translate(&mut statement)?;
    if let Statement::Query(query) = statement
        && let Some([SelectItem::ExprWithAlias { expr, .. }]) =
            query.body.as_select().map(|it| &it.projection[..])
    {
        let item = ExprWithAlias {
            expr: expr.clone(),
            alias: None,
        };
        return Ok(
            match SESSION.create_logical_expr_from_sql_expr(item, schema)? {
                Expr::Unnest(rows) => *rows.expr,
                other => other,
            },
        );
    }
    Err(unsupported(sql))
}

fn check_repeatable(expr: &Expr) -> Result<()> {
    expr.apply(|part| match part {
        Expr::ScalarFunction(it) if it.func.signature().volatility != Volatility::Immutable && it.args.is_empty() => {
            let cause = format!("a view cannot keep the result of {}(), which differs each time; call it in the query that reads the view", it.name());
            Err(invalid(cause).into())
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(())
}

fn simplified(expr: &Expr, schema: &DFSchemaRef, state: &SessionState) -> Result<Expr> {
    let context = SimplifyContext::builder().with_schema(Arc::clone(schema));
    let context = context
        .with_config_options(Arc::clone(state.config_options()))
        .build();
    Ok(ExprSimplifier::new(context).simplify(expr.clone().unalias_nested().data)?)
}

fn aggregate(
    expr: &Expr,
    schema: &DFSchemaRef,
    state: &SessionState,
) -> Result<AggregateFunctionExpr> {
    let Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else {
        return Err(unsupported(expr));
    };
    let physical = |it: &Expr| -> Result<_> {
        Ok(state.create_physical_expr(simplified(it, schema, state)?, schema)?)
    };
    let arguments = call
        .params
        .args
        .iter()
        .map(physical)
        .collect::<Result<_>>()?;
    let mut order = Vec::new();
    for key in &call.params.order_by {
        let sorted = PhysicalSortExpr::new_default(physical(&key.expr)?);
        order.push(if key.asc { sorted } else { sorted.desc() });
    }
    let builder = AggregateExprBuilder::new(call.func, arguments).order_by(order);
    let built = builder
        .schema(Arc::clone(schema.inner()))
        .alias("aggregate")
        .build()?;
    built.create_accumulator()?;
    Ok(built)
}

/// Returns the shortcut of one of the dialect's own functions, if it gets only columns and constants.
fn shortcut(expr: &Expr, input: &Schema, own: Arrow, zone: Tz) -> Option<Shortcut> {
    let Expr::ScalarFunction(call) = expr else {
        return None;
    };
    if own == Arrow::Float32 || Class::of(&own) == Class::Other {
        return None;
    }
    let (mut types, mut operands) = (Vec::new(), Vec::new());
    for argument in &call.args {
        if let Some(literal) = argument.as_literal() {
            let column = column_in_zone(&literal.to_array().ok()?, zone).ok()?;
            types.push(literal.data_type());
            operands.push((None, Datum::column(&column).ok()?.pop()?));
        } else {
            let (at, field) = input.column_with_name(&argument.try_as_col()?.name)?;
            types.push(field.data_type().clone());
            operands.push((Some(at), Datum::Null));
        }
    }
    let function = call.func.inner().downcast_ref::<Call>()?.clone();
    let (overload, to) = (
        function.overload_unless_cast(&types).ok()?,
        job_values::job_type(&own).ok()?,
    );
    Some(Box::new(move |row, has_lost_digits| {
        let arguments = operands
            .iter()
            .zip(&types)
            .map(|((column, constant), own)| match column {
                Some(at) => job_values::datum(&row[*at], own, zone),
                None => Some(constant.clone()),
            });
        let result = function.apply(
            overload,
            &arguments.collect::<Option<Vec<_>>>()?,
            &own,
            zone,
        );
        Some(result.and_then(|it| job_values::value(&it, &own, &to, has_lost_digits)))
    }))
}

fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new()
        .with_row_count(Some(rows))
        .with_match_field_names(false);
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns,
        &options,
    )?)
}

impl Program {
    fn new(sql: &str, columns: &[DataType], zone: Zone) -> Result<Self> {
        let mut fields = Vec::new();
        for (at, column) in columns.iter().enumerate() {
            let empty = job_values::column(column, &[])?;
            fields.push(Field::new(
                format!("c{at}"),
                empty.data_type().clone(),
                true,
            ));
        }
        let input = Arc::new(DFSchema::try_from(Schema::new(fields))?);
        let expr = parse(sql, &input)?;
        check_repeatable(&expr)?;

        let rows = EmptyRelation {
            produce_one_row: true,
            schema: Arc::clone(&input),
        };
        let mut builder = LogicalPlanBuilder::from(LogicalPlan::EmptyRelation(rows));
        let calls = find_aggregate_exprs([&expr]);
        if !calls.is_empty() {
            builder = builder.aggregate(Vec::<Expr>::new(), calls)?;
        }
        let zone = if zone == Zone::UTC {
            Tz::UTC
        } else {
            zone_of_job(zone)?
        };
        let mut state = SessionState::clone(&SESSION);
        state.config_mut().options_mut().execution.time_zone = Some(zone.name().parse()?);
        state.mark_start_execution();
        let plan = builder.project([expr])?.build()?;
        let plan = state
            .analyzer()
            .execute_and_check(plan, state.config_options(), |_, _| ())?;

        let below = plan.inputs()[0];
        let calls = below.expressions();
        let expr = simplified(&plan.expressions()[0], below.schema(), &state)?;
        let result = state.create_physical_expr(expr.clone(), below.schema())?;
        let own = result.data_type(below.schema().inner())?;
        Ok(Self {
            columns: columns.to_vec(),
            aggregates: calls
                .iter()
                .map(|it| aggregate(it, &input, &state))
                .collect::<Result<_>>()?,
            operands: Arc::clone(below.schema().inner()),
            data_type: job_values::job_type(&own)?,
            shortcut: shortcut(&expr, input.inner(), own, zone),
            input: Arc::clone(input.inner()),
            result,
        })
    }

    fn run(&self, rows: &[&[Value]], has_lost_digits: &mut bool) -> Result<Value> {
        if let (Some(shortcut), [row]) = (&self.shortcut, rows)
            && let Some(result) = shortcut(row, has_lost_digits)
        {
            return result;
        }
        let columns = self.columns.iter().enumerate();
        let columns = columns.map(|(at, it)| {
            job_values::column(it, &Vec::from_iter(rows.iter().map(|row| &row[at])))
        });
        let mut operands = batch(&self.input, columns.collect::<Result<_>>()?, rows.len())?;
        if !self.aggregates.is_empty() {
            let results = self.aggregates.iter().map(|it| accumulate(it, &operands));
            operands = batch(&self.operands, results.collect::<Result<_>>()?, 1)?;
        }
        let result = self.result.evaluate(&operands)?.into_array(1)?;
        Ok(
            job_values::values(&result, &self.data_type, has_lost_digits)?
                .pop()
                .into(),
        )
    }
}

fn accumulate(call: &AggregateFunctionExpr, rows: &RecordBatch) -> Result<ArrayRef> {
    let (mut accumulator, mut arguments) = (call.create_accumulator()?, Vec::new());
    if rows.num_rows() > 0 {
        for argument in call.expressions() {
            arguments.push(argument.evaluate(rows)?.into_array(rows.num_rows())?);
        }
        accumulator.update_batch(&arguments)?;
    }
    Ok(accumulator.evaluate()?.to_array()?)
}
