//! Plans and runs read-only statements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use chrono_tz::Tz;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::catalog::{CatalogProviderList, MemoryCatalogProviderList};
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SendableRecordBatchStream, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::prelude::{DataFrame, SQLOptions, SessionConfig, SessionContext};
use datafusion::scalar::ScalarValue;
use datafusion::sql::parser::Statement as Extended;
use datafusion::sql::sqlparser::ast::{ObjectName, SetExpr, Statement};
use flow_model::Value;
use flow_model::Zone;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};

use crate::catalog::{DATABASE, DEFAULT_SCHEMA, resolve};
use crate::dialect::computed_fields::first_computed;
use crate::dialect::scales;
use crate::erased::Erased;
use crate::error::code;
use crate::key_catalogs::{KEY_CATALOGS, reads_keys, replace_functions};
use crate::postgres::settings::Settings;
use crate::provider::Namespace;
use crate::result_names::{ResultNames, number_all};
use crate::rewrite::rewrite;
use crate::top::PushDownTop;
use crate::{
    Catalog, Error, Result, Rows, Table, case_folding, description, dialect, record_columns,
    syntax, system, text_batch, views,
};

/// The stack of every thread that plans or runs queries.
pub const STACK_BYTES: usize = 128 << 20;
const RETRIES_MAX: usize = 8;

/// The types that the columns of a result have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResultTypes {
    /// Those of the dialect, which the PostgreSQL listener encodes.
    Postgres,
    /// Portable ones, but each decimal has its own scale. They are for the shell and the console.
    Printed,
    /// Those that any reader of Arrow takes.
    Portable,
}

/// Fails once a field turns out to hold numbers, if the plan computes with it as text.
fn unless_retyped(
    batches: BoxStream<'static, datafusion::error::Result<RecordBatch>>,
    catalog: Arc<dyn Catalog>,
    plan: LogicalPlan,
) -> BoxStream<'static, datafusion::error::Result<RecordBatch>> {
    let mut checked = 0;
    // A filter may have dropped all rows with numbers, so the end is checked too.
    let with_end = batches.map_ok(Some).chain(stream::iter([Ok(None)]));
    let batches = with_end.try_filter_map(move |batch| {
        let retyped = catalog.retyped_fields();
        let computed = match std::mem::replace(&mut checked, retyped.len()) == retyped.len() {
            true => Ok(None),
            false => first_computed(&plan, retyped),
        };
        std::future::ready(computed.and_then(|name| match name {
            Some(name) => Err(Error::outdated(format!(
                "field `{name}` has numbers, but had only NULLs in the sample, so the query took it for text; cast it to BIGINT \
                or DOUBLE PRECISION, or repeat the query in this session, which now infers its type"
            ))
            .into()),
            None => Ok(batch),
        }))
    });
    batches.boxed()
}

/// Runs the queries of a process, which share its memory limit.
pub struct Engine {
    pub(crate) catalog: Arc<dyn Catalog>,
    /// How many views enclose the statements that it plans.
    pub(crate) depth: usize,
    /// The [known columns](crate::View::known) of the innermost of those views.
    pub(crate) known: BTreeMap<String, Vec<String>>,
    /// The statements that read the tables which it opens: a query, and the views on the way.
    pub(crate) enclosing: String,
    memory_bytes: usize,
    /// Holds the memory pool. Built by the first query.
    runtime: Arc<OnceLock<Arc<RuntimeEnv>>>,
    /// Built by the first query, so that it costs a job nothing until then.
    context: Arc<OnceLock<Erased<SessionContext>>>,
}

impl Engine {
    /// The columns of `SHOW TABLES`.
    pub const TABLES_HEADER: [&str; 2] = ["schema", "name"];

    /// `memory_bytes` limits what sorts, joins and aggregates hold.
    pub fn new(catalog: Arc<dyn Catalog>, memory_bytes: usize) -> Self {
        Self {
            catalog,
            memory_bytes,
            runtime: Arc::default(),
            depth: 0,
            known: BTreeMap::new(),
            enclosing: String::new(),
            context: Arc::default(),
        }
    }

    /// An engine for other tables that shares this one's memory limit.
    pub fn with_catalog(&self, catalog: Arc<dyn Catalog>) -> Self {
        Self {
            runtime: Arc::clone(&self.runtime),
            ..Self::new(catalog, self.memory_bytes)
        }
    }

    /// Returns the engine for the views that this one's statements read.
    pub(crate) fn nested(&self) -> Self {
        Self {
            depth: self.depth + 1,
            known: self.known.clone(),
            enclosing: self.enclosing.clone(),
            context: Arc::clone(&self.context),
            ..self.with_catalog(Arc::clone(&self.catalog))
        }
    }

    /// Returns an engine of the same depth for the query of a view.
    pub(crate) fn inside(&self, view: &crate::View) -> Self {
        Self {
            depth: self.depth,
            known: view.known.clone(),
            ..self.nested()
        }
    }

    /// Runs a query whose result gets printed, and returns the catalog's notices about its tables.
    pub async fn query(
        &self,
        sql: &str,
        zone: Zone,
    ) -> (BTreeSet<String>, Result<SendableRecordBatchStream>) {
        self.query_as(sql, zone, ResultTypes::Printed).await
    }

    pub(crate) async fn query_as(
        &self,
        sql: &str,
        zone: Zone,
        types: ResultTypes,
    ) -> (BTreeSet<String>, Result<SendableRecordBatchStream>) {
        let mut notices = BTreeSet::new();
        let batches = match syntax::parse_one(sql) {
            Ok(statement) => {
                self.query_parsed(statement, zone, types, &mut notices)
                    .await
            }
            Err(error) => Err(error),
        };
        (notices, batches)
    }

    pub(crate) fn query_parsed<'a>(
        &'a self,
        mut statement: Statement,
        zone: Zone,
        types: ResultTypes,
        notices: &'a mut BTreeSet<String>,
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
        Box::pin(async move {
            Settings::default().substitute(&mut statement)?;
            let zone = (zone != Zone::UTC).then(|| dialect::zone_of_job(zone));
            self.start(statement, &[], zone.transpose()?, types, notices)
                .await
        })
    }

    /// Runs a statement up to its first rows, and starts over if a table's types or state change before
    /// them. `notices` gets those of the last attempt, even if that fails.
    pub(crate) async fn start(
        &self,
        statement: Statement,
        parameters: &[ScalarValue],
        zone: Option<Tz>,
        types: ResultTypes,
        notices: &mut BTreeSet<String>,
    ) -> Result<SendableRecordBatchStream> {
        let mut retries = 0;
        loop {
            let catalog = Arc::clone(&self.catalog).for_query();
            let attempt = Self {
                catalog: catalog.unwrap_or_else(|| Arc::clone(&self.catalog)),
                depth: self.depth,
                ..self.nested()
            };
            let plan = attempt
                .plan(statement.clone(), types == ResultTypes::Postgres)
                .await;
            *notices = attempt.catalog.notices().await;
            let plan = match parameters {
                [] => plan?,
                values => plan?.with_param_values(values.to_vec())?,
            };
            let written = plan.clone();
            let plan = match types {
                ResultTypes::Postgres => plan,
                ResultTypes::Printed => self.with_types(plan, dialect::printed_type)?,
                ResultTypes::Portable => self.with_types(plan, dialect::portable_type)?,
            };
            let mut batches = self.run(plan, zone, types).await?;
            let schema = batches.schema();
            let all = match batches.try_next().await.map_err(Error::from) {
                first
                    if retries < RETRIES_MAX
                        && (!attempt.catalog.retyped_fields().is_empty()
                            || first.as_ref().is_err_and(|it| it.code == code::RETRY)) =>
                {
                    retries += 1;
                    continue;
                }
                Ok(Some(first)) => stream::iter([Ok(first)]).chain(batches).boxed(),
                Ok(None) => stream::empty().boxed(),
                Err(error) => return Err(error),
            };
            let all = unless_retyped(all, attempt.catalog, written);
            return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, all)));
        }
    }

    /// Converts the columns for whose types `other_type` has another.
    fn with_types(
        &self,
        plan: LogicalPlan,
        other_type: fn(&DataType) -> Option<DataType>,
    ) -> Result<LogicalPlan> {
        let schema = self.schema(plan.clone())?;
        let types = schema.fields().iter().map(|it| other_type(it.data_type()));
        let types = Vec::from_iter(types);
        if types.iter().all(Option::is_none) {
            return Ok(plan);
        }

        let columns = plan.schema().columns().into_iter().zip(types);
        let columns = columns.map(|(column, portable)| match portable {
            Some(portable) => dialect::as_shown(column.clone().into(), portable)
                .alias_qualified(column.relation, column.name),
            None => Expr::Column(column),
        });
        let projection = Projection::try_new(columns.collect(), Arc::new(plan))?;
        Ok(LogicalPlan::Projection(projection))
    }

    /// The rows of `SHOW TABLES`.
    pub async fn tables(&self) -> Result<Rows> {
        let tables = system::tables(&self.catalog).await?;
        Ok(tables
            .map(|table| vec![Value::string(table.schema), Value::string(table.name)])
            .collect())
    }

    pub(crate) async fn open(&self, table: &ObjectName) -> Result<Arc<dyn Table>> {
        let (schema, name) = syntax::table_name(table);
        resolve(&self.catalog, schema, name).await
    }

    pub(crate) fn context(&self) -> &SessionContext {
        self.context.get_or_init(|| {
            // One partition keeps records in order, reads nothing ahead of a LIMIT, and leaves the
            // other cores to jobs.
            let config = SessionConfig::new()
                .with_default_catalog_and_schema(DATABASE, DEFAULT_SCHEMA)
                .with_target_partitions(1);

            let runtime = self.runtime.get_or_init(|| {
                RuntimeEnvBuilder::new()
                    .with_memory_limit(self.memory_bytes, 1.0)
                    .with_disk_manager_builder(
                        DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled),
                    )
                    .build_arc()
                    .expect("no directory is involved")
            });
            let builder = SessionStateBuilder::new()
                .with_config(config)
                .with_runtime_env(Arc::clone(runtime))
                .with_optimizer_rule(Arc::new(PushDownTop));
            let context = SessionContext::new_with_state(dialect::install(builder));
            Erased::new(context)
        })
    }

    pub(crate) async fn plan(
        &self,
        mut statement: Statement,
        is_for_postgres: bool,
    ) -> Result<LogicalPlan> {
        match &statement {
            Statement::Query(query)
                if matches!(
                    *query.body,
                    SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_)
                ) =>
            {
                return Err(Error::unsupported(
                    "WITH is not supported before INSERT, UPDATE and DELETE; use a subquery",
                ));
            }
            Statement::Query(_) => {}
            Statement::Explain { statement, .. } if matches!(**statement, Statement::Query(_)) => {}
            Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => {
                return self.constant(text_batch(&Self::TABLES_HEADER, &self.tables().await?)?);
            }
            Statement::ShowTables { .. } => {
                return Err(Error::new(
                    code::UNSUPPORTED,
                    "SHOW TABLES takes no options; filter information_schema.tables instead",
                ));
            }
            Statement::ExplainTable { table_name, .. } => {
                let table = self.open(table_name).await?;
                return self.constant(description(table.fields(), table.primary_key())?);
            }
            other if syntax::shows_jobs(other) => return self.constant(self.catalog.jobs().await?),
            other => return Err(Error::of_statement(other)),
        }
        views::replace_definitions(&self.catalog, &mut statement).await?;
        dialect::check_units(&statement)?;
        let plan = if reads_keys(&statement) {
            let mut with_keys = statement.clone();
            let has_keys = replace_functions(&self.catalog, &mut with_keys).await?;
            match self.plan_in_any_case(with_keys, is_for_postgres, &[]).await {
                Ok(plan) => plan,
                Err(error) if has_keys => return Err(error),
                // Tools ask for constraints and indexes with much that DataFusion lacks.
                Err(error) => {
                    let planned = self.plan_in_any_case(statement, is_for_postgres, &KEY_CATALOGS);
                    planned.await.map_err(|_| error)?
                }
            }
        } else {
            self.plan_in_any_case(statement, is_for_postgres, &[])
                .await?
        };
        // A query can still write, as in SELECT INTO.
        let read_only = SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false);
        read_only.verify_plan(&plan).map_err(|_| {
            Error::unsupported(
                "SELECT INTO and writes within a query are not supported; use CREATE TABLE … AS",
            )
        })?;
        Ok(plan)
    }

    /// Plans a statement as it is written, or else with its names in another case. `empty` are further
    /// catalogs that count as having no rows.
    async fn plan_in_any_case(
        &self,
        statement: Statement,
        is_for_postgres: bool,
        empty: &[&str],
    ) -> Result<LogicalPlan> {
        const OF_NAMES: [&str; 3] = [code::UNDEFINED_COLUMN, code::UNDEFINED_TABLE, code::INVALID];
        let error = match self
            .plan_named(statement.clone(), is_for_postgres, empty)
            .await
        {
            Err(error) if OF_NAMES.contains(&error.code) => error,
            Ok(written) => {
                let Some(folded) = case_folding::fold_aliases(&statement, &written)? else {
                    return Ok(written);
                };
                return match self
                    .plan_named(folded.clone(), is_for_postgres, empty)
                    .await
                {
                    Err(error) if error.is_repeated_name() => {
                        case_folding::check_unfolded(&statement, &folded).map(|()| written)
                    }
                    // PostgreSQL has no result then.
                    Err(error) if OF_NAMES.contains(&error.code) => Ok(written),
                    planned => case_folding::with_names_of(&written, planned?),
                };
            }
            Err(error) => return Err(error),
        };
        let mut folded = statement.clone();
        case_folding::fold(&self.catalog, &mut folded).await;
        if folded == statement {
            return Err(error);
        }
        let planned = self.plan_named(folded, is_for_postgres, empty).await;
        planned.map_err(|other| {
            match other.message.to_lowercase() == error.message.to_lowercase() {
                true => error,
                false => other,
            }
        })
    }

    /// Plans a statement, even if its result has a name twice.
    async fn plan_named(
        &self,
        mut statement: Statement,
        is_for_postgres: bool,
        empty: &[&str],
    ) -> Result<LogicalPlan> {
        let names = ResultNames::of(&statement, is_for_postgres);
        let plan = match self.plan_query(statement.clone(), empty).await {
            Err(error) if error.is_repeated_name() => {
                number_all(&mut statement);
                self.plan_query(statement, empty).await?
            }
            planned => planned?,
        };
        case_folding::check_sort_keys(&plan)?;
        names.apply(plan)
    }

    /// Plans a query, and if need be again with the metadata columns that it names.
    async fn plan_query(&self, mut statement: Statement, empty: &[&str]) -> Result<LogicalPlan> {
        let planned = self.plan_for_tables(statement.clone(), empty, false).await;
        if planned
            .as_ref()
            .is_err_and(|it| [code::UNDEFINED_COLUMN, code::INVALID].contains(&it.code))
            && record_columns::hide_from_wildcards(self, &mut statement).await?
        {
            return self.plan_for_tables(statement, empty, true).await;
        }
        planned
    }

    /// Returns the schema and the name of each table that a statement reads.
    pub(crate) fn inputs(&self, statement: &Statement) -> Result<Vec<(String, String)>> {
        let statement = Extended::Statement(Box::new(statement.clone()));
        let tables = self
            .context()
            .state()
            .resolve_table_references(&statement)?
            .into_iter();
        Ok(tables
            .map(|it| {
                (
                    it.schema().unwrap_or(DEFAULT_SCHEMA).to_owned(),
                    it.table().to_owned(),
                )
            })
            .collect())
    }

    async fn plan_for_tables(
        &self,
        mut statement: Statement,
        empty: &[&str],
        has_record_columns: bool,
    ) -> Result<LogicalPlan> {
        let enclosing = format!("{}{statement};", self.enclosing);
        rewrite(&mut statement, empty)?;
        dialect::translate(&mut statement)?;
        let statement = Extended::Statement(Box::new(statement));
        let mut state = self.context().state();
        let catalogs = MemoryCatalogProviderList::new();
        let namespace = Namespace {
            engine: Arc::new(Self {
                enclosing,
                ..self.nested()
            }),
            schema: DEFAULT_SCHEMA.to_owned(),
            has_record_columns,
        };
        catalogs.register_catalog(DATABASE.to_owned(), Arc::new(namespace));
        state.register_catalog_list(Arc::new(catalogs));
        Ok(state.statement_to_plan(statement).await?)
    }

    pub(crate) fn constant(&self, batch: RecordBatch) -> Result<LogicalPlan> {
        Ok(self.context().read_batch(batch)?.into_unoptimized_plan())
    }

    /// The columns of a plan's result, which are known only after type coercion.
    pub(crate) fn schema(&self, plan: LogicalPlan) -> Result<SchemaRef> {
        Ok(Arc::clone(self.analyzed(plan)?.schema().inner()))
    }

    pub(crate) fn analyzed(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let state = self.context().state();
        Ok(state
            .analyzer()
            .execute_and_check(plan, state.config_options(), |_, _| ())?)
    }

    /// Runs a plan. Unless its types are portable, a plain `numeric` loses the padding of its column.
    pub(crate) async fn run(
        &self,
        plan: LogicalPlan,
        zone: Option<Tz>,
        types: ResultTypes,
    ) -> Result<SendableRecordBatchStream> {
        let is_padded = match types != ResultTypes::Portable && scales::reads_padded(&plan)? {
            true => scales::padded_results(&self.analyzed(plan.clone())?)?,
            false => Vec::new(),
        };
        let batches = self.run_in(plan, zone).await?;
        if !is_padded.contains(&true) {
            return Ok(batches);
        }
        let empty = RecordBatch::new_empty(batches.schema());
        let schema = scales::without_padding(empty, &is_padded)?.schema();
        let trimmed = batches.map(move |batch| scales::without_padding(batch?, &is_padded));
        Ok(crate::batches(schema, trimmed.boxed()))
    }

    /// Instants are converted and shown in the `zone` of a session.
    async fn run_in(
        &self,
        plan: LogicalPlan,
        zone: Option<Tz>,
    ) -> Result<SendableRecordBatchStream> {
        let Some(zone) = zone else {
            return Ok(DataFrame::new(self.context().state(), plan)
                .execute_stream()
                .await?);
        };
        let mut state = self.context().state();
        state.config_mut().options_mut().execution.time_zone = Some(zone.name().parse()?);
        // Functions see the options as they were at the start.
        state.mark_start_execution();
        let batches = DataFrame::new(state, plan).execute_stream().await?;
        Ok(in_zone(batches, zone))
    }
}

pub(crate) fn in_zone(batches: SendableRecordBatchStream, zone: Tz) -> SendableRecordBatchStream {
    let original = batches.schema();
    let fields = original.fields().iter().map(|field| {
        let data_type = dialect::type_in_zone(field.data_type(), zone);
        (**field).clone().with_data_type(data_type)
    });
    let schema = Arc::new(Schema::new(Vec::from_iter(fields)));
    if schema.fields() == original.fields() {
        return batches;
    }

    let shared = Arc::clone(&schema);
    let zoned = batches.map(move |batch| {
        let batch = batch?;
        let columns = batch
            .columns()
            .iter()
            .map(|it| dialect::column_in_zone(it, zone));
        let columns = columns.collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_match_field_names(false);
        Ok(RecordBatch::try_new_with_options(
            Arc::clone(&shared),
            columns,
            &options,
        )?)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, zoned))
}
