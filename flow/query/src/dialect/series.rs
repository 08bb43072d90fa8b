//! `generate_series`, as a table and as a column. DataFusion's has only `bigint` and UTC.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TableType};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::sql::sqlparser::ast::{FunctionArg, FunctionArgExpr, TableFactor};

use super::call::{Overload, Returns, overload};
use super::datum::Datum;
use super::planner::resolved;
use super::type_rules::Class::{Int, Interval, Numeric, Timestamp};
use super::type_rules::{UNCONSTRAINED, common_integer, has_zone, timestamp};
use super::zone::{column_in_zone, zone_of};
use super::{invalid, unsupported};
use crate::Error;
use crate::erased::scan_without_waiting;
use crate::error::code;

pub(super) const SERIES: &str = "generate_series";
/// DataFusion's name for the column of the table.
pub(super) const COLUMN: &str = "value";
const BATCH_ROWS: usize = 8192;
/// A series that is not a table with constant bounds is an array, outside the memory limit.
const ELEMENTS_MAX: usize = 1 << 21;

const INTEGERS: Returns = |it| DataType::new_list(common_integer(it.types), true);
const NUMERICS: Returns = |_| DataType::new_list(UNCONSTRAINED, true);
const TIMESTAMPS: Returns = |it| DataType::new_list(timestamp(it.types.iter().any(has_zone)), true);

/// The overloads, which are also called with NULL, for which they give no rows.
#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload(SERIES, &[Int], INTEGERS, |a| array(a, DataType::Int64)).variadic(),
    overload(SERIES, &[Numeric, Numeric], NUMERICS, |a| array(a, UNCONSTRAINED)).variadic(),
    overload(SERIES, &[Timestamp, Timestamp, Interval], TIMESTAMPS, |a| array(a, timestamp(false))).variadic(),
];

/// The values that remain of a series.
#[derive(Clone, Debug)]
struct Series {
    /// The error is due only if a value is asked for.
    next: Option<crate::Result<Datum>>,
    stop: Datum,
    step: Datum,
    /// How a value beyond the end compares with it.
    beyond: Ordering,
}

impl Series {
    fn new(arguments: &[Datum]) -> crate::Result<Self> {
        let (start, stop, step) = match arguments {
            // PostgreSQL lacks this form.
            [stop] => (Datum::Int(0), stop.clone(), Datum::Int(1)),
            [start, stop] => (start.clone(), stop.clone(), Datum::Int(1)),
            [start, stop, step] => (start.clone(), stop.clone(), step.clone()),
            _ => return Err(invalid("generate_series takes at most three arguments")),
        };
        let is_empty = arguments.iter().any(Datum::is_null);
        let beyond = match &step {
            Datum::Interval(interval) => interval.length().cmp(&0),
            number => number.compare(&Datum::Int(0))?,
        };
        if beyond.is_eq() && !is_empty {
            return Err(invalid("step size cannot equal zero"));
        }
        Ok(Self {
            next: (!is_empty).then_some(Ok(start)),
            stop,
            step,
            beyond,
        })
    }

    fn after(&self, value: &Datum) -> crate::Result<Datum> {
        Ok(match (value, &self.step) {
            (Datum::Int(value), Datum::Int(step)) => (value + step).into(),
            (Datum::Timestamp(_, zone), Datum::Interval(step)) => {
                Datum::Timestamp(step.add_to(value)?.micros()?, *zone)
            }
            (_, Datum::Interval(step)) => step.add_to(value)?,
            (_, step) => value.numeric()?.add(&step.numeric()?).into(),
        })
    }

    fn take(&mut self, count: usize) -> crate::Result<Vec<Datum>> {
        let mut values = Vec::new();
        while let Some(next) = self.next.take_if(|_| values.len() < count) {
            let value = next?;
            if value.compare(&self.stop)? != self.beyond {
                self.next = Some(self.after(&value));
                values.push(value);
            }
        }
        Ok(values)
    }
}

fn array(arguments: &[Datum], element: DataType) -> crate::Result<Datum> {
    let values = Series::new(arguments)?.take(ELEMENTS_MAX + 1)?;
    if values.len() > ELEMENTS_MAX {
        let message =
            format!("a series of more than {ELEMENTS_MAX} values needs constants in FROM");
        return Err(Error::new(code::LIMIT, message));
    }
    Datum::list(values, &DataType::new_list(element, true))
}

/// Plans the calls of `generate_series`.
#[derive(Debug)]
pub(super) struct SeriesPlanner;

impl RelationPlanner for SeriesPlanner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let (arguments, alias) = match &relation {
            TableFactor::Table {
                name,
                args: Some(args),
                alias,
                ..
            } if name.to_string() == SERIES => (&args.args, alias),
            TableFactor::Function {
                name, args, alias, ..
            } if name.to_string() == SERIES => (args, alias),
            _ => return Ok(RelationPlanning::Original(Box::new(relation))),
        };
        let no_columns = DFSchema::empty();
        let arguments = arguments.iter().map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(it)) => {
                context.sql_to_expr(it.clone(), &no_columns)
            }
            other => Err(unsupported(format!("the argument {other}")).into()),
        });
        let call = resolved(SERIES, arguments.collect::<Result<_>>()?, &no_columns)?;
        let planned = PlannedRelation::new(plan(call)?, alias.clone());
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

fn plan(call: Expr) -> Result<LogicalPlan> {
    let varies = call.is_volatile()
        || call.exists(|it| {
            use Expr::{OuterReferenceColumn, Placeholder, ScalarSubquery};
            Ok(matches!(
                it,
                Placeholder(_) | ScalarSubquery(_) | OuterReferenceColumn(..)
            ))
        })?;
    match (call.get_type(&DFSchema::empty())?, call) {
        (DataType::List(element), Expr::ScalarFunction(call)) if !varies => {
            let column = Field::new(COLUMN, element.data_type().clone(), true);
            let table = SeriesTable {
                schema: Arc::new(Schema::new(vec![column])),
                arguments: call.args,
            };
            LogicalPlanBuilder::scan(SERIES, provider_as_source(Arc::new(table)), None)?.build()
        }
        (_, call) => {
            let array = LogicalPlanBuilder::empty(true).project([call.alias(COLUMN)])?;
            array.unnest_column(COLUMN)?.build()
        }
    }
}

/// Its bounds are evaluated when it is read, as they can depend on the session's zone.
#[derive(Debug)]
struct SeriesTable {
    schema: SchemaRef,
    arguments: Vec<Expr>,
}

/// Returns the bounds and the step of a node that is such a table.
pub(super) fn arguments_of(plan: &LogicalPlan) -> Option<Vec<Expr>> {
    let LogicalPlan::TableScan(scan) = plan else {
        return None;
    };
    let table = datafusion::datasource::source_as_provider(&scan.source).ok()?;
    let any: &dyn std::any::Any = &*table;
    Some(any.downcast_ref::<SeriesTable>()?.arguments.clone())
}

impl TableProvider for SeriesTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    scan_without_waiting!();
}

impl SeriesTable {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let options = state.config().options();
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(options))
            .with_query_execution_start_time(state.execution_props().query_execution_start_time);
        let (simplifier, no_columns) = (ExprSimplifier::new(context.build()), DFSchema::empty());
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let one_row = RecordBatch::try_new_with_options(Schema::empty().into(), vec![], &one_row)?;

        let mut arguments = Vec::new();
        for argument in &self.arguments {
            let simple = simplifier.simplify(simplifier.coerce(argument.clone(), &no_columns)?)?;
            let value = (state.create_physical_expr(simple, &no_columns)?).evaluate(&one_row)?;
            let column = column_in_zone(&value.into_array(1)?, zone_of(options))?;
            arguments.extend(Datum::column(&column)?);
        }
        let reader = Reader {
            schema: self.schema(),
            series: Series::new(&arguments)?,
        };
        Ok(Arc::new(StreamingTableExec::try_new(
            self.schema(),
            vec![Arc::new(reader)],
            projection,
            [],
            false,
            limit,
        )?))
    }
}

/// Produces the rows of a series.
#[derive(Debug)]
struct Reader {
    schema: SchemaRef,
    series: Series,
}

impl PartitionStream for Reader {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (schema, mut series) = (Arc::clone(&self.schema), self.series.clone());
        let chunks = std::iter::from_fn(move || {
            let has_more = series.next.is_some();
            has_more.then(|| series.take(BATCH_ROWS))
        });
        let batches = chunks.map(move |values| {
            let column = Datum::collect(values?, schema.field(0).data_type())?;
            Ok(RecordBatch::try_new(Arc::clone(&schema), vec![column])?)
        });
        Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&self.schema),
            futures::stream::iter(batches),
        ))
    }
}
