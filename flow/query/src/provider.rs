//! Adapts a [`Catalog`] and its tables to DataFusion's interfaces.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{CatalogProvider, SchemaProvider, Session, TableProvider};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use flow_model::SourceType;
use futures::StreamExt;

use crate::catalog::{DEFAULT_SCHEMA, resolve};
use crate::dialect::source_columns;
use crate::erased::scan_without_waiting;
use crate::{Catalog, Engine, Predicate, RowFilter, Scan, Table, Top, columns, record_columns};

/// DataFusion looks these up as tables before it calls them.
pub(crate) const TABLE_FUNCTIONS: [&str; 2] = ["generate_series", "range"];

/// A schema of any name. DataFusion's listings cannot wait for brokers, so they are empty and
/// `system` has the real ones.
#[derive(Clone)]
pub(crate) struct Namespace {
    /// The engine that has the tables, and plans the views.
    pub(crate) engine: Arc<Engine>,
    /// Whether tables have the [metadata of their records](Table::with_record_columns).
    pub(crate) has_record_columns: bool,
    pub(crate) schema: String,
}

impl fmt::Debug for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.fmt(f)
    }
}

impl fmt::Debug for dyn Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Catalog")
    }
}

impl fmt::Debug for dyn Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields().fmt(f)
    }
}

impl CatalogProvider for Namespace {
    fn schema_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        Some(Arc::new(Self {
            schema: name.to_owned(),
            ..self.clone()
        }))
    }
}

#[async_trait]
impl SchemaProvider for Namespace {
    fn table_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn table_exist(&self, _name: &str) -> bool {
        false
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        if self.schema == DEFAULT_SCHEMA && TABLE_FUNCTIONS.contains(&name) {
            return Ok(None);
        }
        let table = resolve(&self.engine.catalog, &self.schema, name).await?;
        if let Some(view) = table.view() {
            let rows = self.engine.provider_of_view(name, view).await?;
            return Ok(Some(self.engine.without_later_columns(name, rows)?));
        }
        let table = table.as_read_by(&self.engine.enclosing)?.unwrap_or(table);
        let extended = self
            .has_record_columns
            .then(|| record_columns::extended(&table));
        let table = extended.flatten().map_or(table, |it| it.0);
        let schema = source_columns::schema(&*table)?;
        let rows = Arc::new(Provider {
            table,
            schema,
            top: None,
        });
        Ok(Some(self.engine.without_later_columns(name, rows)?))
    }
}

/// A table as DataFusion plans it.
#[derive(Clone, Debug)]
pub(crate) struct Provider {
    table: Arc<dyn Table>,
    schema: SchemaRef,
    /// The limit that was pushed down, with the filters that rows pass before they are counted.
    top: Option<(Top, Vec<Expr>)>,
}

impl Provider {
    /// Restricts the table to its top rows. Returns `None` if it is restricted already.
    pub(crate) fn with_top(&self, top: Top, filters: Vec<Expr>) -> Option<Self> {
        self.top.is_none().then(|| Self {
            top: Some((top, filters)),
            ..self.clone()
        })
    }

    pub(crate) fn source_type(&self, column: &str) -> Option<SourceType> {
        self.table.source_type(self.schema.index_of(column).ok()?)
    }

    /// Returns the scales with which a decimal column of 38 digits stands for a plain `numeric`.
    pub(crate) fn padded_scales(&self, column: &str) -> &[i8] {
        match (self.source_type(column), self.table.has_sql_types()) {
            (Some(_), _) => &[],
            (None, true) => &[18, 19, 20],
            (None, false) => &[20],
        }
    }

    /// The index of the column, if the expression is one.
    pub(crate) fn column(&self, expr: &Expr) -> Option<usize> {
        self.schema.index_of(&expr.try_as_col()?.name).ok()
    }

    /// What a query with these filters needs of the table.
    fn needs(&self, session: &dyn Session, shown: &[usize], filters: &[Expr]) -> Result<Scan> {
        let schema = columns::batch(&source_columns::stored_fields(&*self.table), &[])?.schema();
        let plain = |filter: &Expr| source_columns::plain_filter(&*self.table, filter);
        let filters = &Vec::from_iter(filters.iter().filter_map(plain));
        let compile = |filters: &[Expr]| RowFilter::new(filters, &schema, session);
        // A table can count the first rows only if it can apply every filter.
        let top = self.top.as_ref().and_then(|(top, filters)| {
            let filter = compile(&filters.iter().map(plain).collect::<Option<Vec<_>>>()?);
            (filter.is_some() || filters.is_empty()).then_some((*top, filter))
        });
        let (top, filter) = match top {
            Some((top, filter)) => (Some(top), filter),
            None => (None, compile(filters)),
        };
        let tested = filter.iter().flat_map(RowFilter::columns);
        let used = BTreeSet::from_iter(shown.iter().chain(tested).copied());
        let implied = |filter| Predicate::implied_by(filter, &schema);
        let predicate = Predicate::All(filters.iter().map(implied).collect());
        Ok(Scan {
            columns: Vec::from_iter(used),

            predicate,
            filter,
            top,
        })
    }
}

impl TableProvider for Provider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    scan_without_waiting!();
}

impl Provider {
    fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns =
            projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[_]>::to_vec);
        let schema = Arc::new(self.schema.project(&columns)?);
        let reader = Reader {
            table: Arc::clone(&self.table),
            schema: Arc::clone(&schema),
            scan: self.needs(session, &columns, filters)?,
            columns,
        };
        Ok(Arc::new(StreamingTableExec::try_new(
            schema,
            vec![Arc::new(reader)],
            None,
            [],
            false,
            limit,
        )?))
    }
}

/// A scan of a table as DataFusion executes it.
#[derive(Debug)]
struct Reader {
    table: Arc<dyn Table>,
    schema: SchemaRef,
    scan: Scan,
    /// The table's columns that the schema has.
    columns: Vec<usize>,
}

impl PartitionStream for Reader {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (table, columns) = (Arc::clone(&self.table), self.columns.clone());
        let chunks = Arc::clone(&table).scan(self.scan.clone());
        let schema = Arc::clone(&self.schema);
        let fields = source_columns::stored_fields(&*table);
        let batches = chunks.map(move |chunk| {
            let batch = chunk?.project(&fields, &columns)?;
            Ok(source_columns::convert(batch, &schema)?)
        });
        Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&self.schema),
            batches,
        ))
    }
}
