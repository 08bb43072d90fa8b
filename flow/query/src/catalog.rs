//! The interfaces of catalogs and tables, and the resolution of table names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use flow_model::{Field, SourceType, Value};
use futures::stream::BoxStream;

use crate::error::code;
use crate::system::SystemTable;
use crate::{Chunk, Error, Predicate, Result, RowFilter, View, ViewText};

pub(crate) const DATABASE: &str = "thalweg";
/// A name in this schema is looked up in all schemas.
pub(crate) const DEFAULT_SCHEMA: &str = "public";
/// The schema of the [typed](Table::typed) tables of topics. It is not listed.
pub(crate) const TYPED_SCHEMA: &str = "typed";

/// Rows that start with one value for each field of their table.
pub type Rows = Vec<Vec<Value>>;

/// An entry of a catalog.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableName {
    /// Topics yield to other tables of the same name.
    pub is_topic: bool,
    /// Its schema.
    pub schema: String,
    /// Its name in the schema.
    pub name: String,
}

impl TableName {
    /// Whether a statement that names this schema can mean it.
    pub fn is_in(&self, schema: &str) -> bool {
        schema == DEFAULT_SCHEMA
            || self.schema == schema
            || (self.is_topic && schema == TYPED_SCHEMA)
    }
}

/// A changing set of tables.
#[async_trait]
pub trait Catalog: Send + Sync {
    /// All tables, in order. With `may_be_stale`, a recent list will do.
    async fn list(&self, may_be_stale: bool) -> Result<Vec<TableName>>;
    /// Opens a listed table.
    async fn open(&self, name: &TableName) -> Result<Arc<dyn Table>>;
    /// Returns the catalog for one attempt at a query, unless this one serves them all.
    fn for_query(self: Arc<Self>) -> Option<Arc<dyn Catalog>> {
        None
    }
    /// Returns the tables that a name in a statement can mean, in order. It will read the first.
    async fn find(&self, schema: &str, name: &str, may_be_stale: bool) -> Result<Vec<TableName>> {
        let mut tables = self.list(may_be_stale).await?;
        tables.retain(|it| it.name == name && it.is_in(schema));
        Ok(tables)
    }
    /// Returns what a planned query should know of the tables that it has found, such as that a job has
    /// failed. A scan that would need a further notice fails as [outdated](Error::outdated).
    async fn notices(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }
    /// Returns the [retyped fields](Table::retyped_fields) of the tables that a query has opened.
    fn retyped_fields(&self) -> Vec<String> {
        Vec::new()
    }
    /// Returns the listed tables that a query defines.
    async fn views(&self) -> BTreeMap<TableName, ViewText> {
        BTreeMap::new()
    }
    /// Returns the result of `SHOW JOBS`.
    async fn jobs(&self) -> Result<crate::RecordBatch> {
        Err(Error::new(code::UNSUPPORTED, "this catalog has no jobs"))
    }
}

/// A table with a fixed schema and changing rows.
pub trait Table: Send + Sync {
    /// Its columns.
    fn fields(&self) -> &[Field];
    /// Indexes of the columns of its primary key.
    fn primary_key(&self) -> &[usize] {
        &[]
    }
    /// Returns the fields of text, such as `geo.alt`, in which scans have found numbers. Their rows are still valid.
    fn retyped_fields(&self) -> Vec<String> {
        Vec::new()
    }
    /// Why it may be used only with the name of its schema.
    fn ambiguity(&self) -> Option<&str> {
        None
    }
    /// Returns the table of the rows inside the records, if this is a topic of Debezium or Kafka
    /// Connect.
    fn typed(&self) -> Option<Arc<dyn Table>> {
        None
    }
    /// Returns the table that a topic's name means without a schema, unless that is its records.
    fn current_rows(&self) -> Option<Arc<dyn Table>> {
        None
    }
    /// Returns the table with the metadata of its records as further columns, unless it has none or
    /// shows them anyway.
    fn with_record_columns(&self) -> Option<Arc<dyn Table>> {
        None
    }
    /// Returns the table as some statements read it, if its types depend on their text.
    fn as_read_by(&self, _statements: &str) -> Result<Option<Arc<dyn Table>>> {
        Ok(None)
    }
    /// Returns the view that it is.
    fn view(&self) -> Option<&View> {
        None
    }
    /// Returns the type that a column has in its database or its query, if that says more than its own.
    fn source_type(&self, _column: usize) -> Option<SourceType> {
        None
    }
    /// Whether SQL has declared its types, so that `DECIMAL(38, 18)` may stand for a plain `numeric`.
    fn has_sql_types(&self) -> bool {
        false
    }
    /// Its current rows, read no faster than they are consumed.
    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, Result<Chunk>>;
}

/// What a query needs of a table. The table may return more.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The columns in use. Others may be left NULL.
    pub columns: Vec<usize>,
    /// Tells where the needed rows can be.
    pub predicate: Predicate,
    /// Tells which rows are needed. Its columns are among those in use.
    pub filter: Option<RowFilter>,
    /// Set if only the first of the rows that pass the filter are needed.
    pub top: Option<Top>,
}

/// The first rows in the order of a column, with all that tie with the last of them.
#[derive(Clone, Copy, Debug)]
pub struct Top {
    /// A table can use this only if the column has no NULL, whose place is not given.
    pub column: usize,
    /// Whether the greatest values come first.
    pub is_descending: bool,
    /// How many.
    pub count: usize,
}

impl Scan {
    /// The only values of a column that are needed, if the query lists them.
    pub fn values(&self, column: usize) -> Option<&[Value]> {
        self.predicate.values(column)
    }

    /// Whether rows with this value in a column may be needed.
    pub fn allows(&self, column: usize, value: &Value) -> bool {
        self.values(column)
            .is_none_or(|values| values.contains(value))
    }
}

/// The schema and the name of the listed table that these mean, if need be in another case.
pub(crate) fn spelling<'a>(
    tables: &'a [TableName],
    schema: &str,
    name: &str,
) -> Option<(&'a str, &'a str)> {
    let matching = |is_equal: fn(&str, &str) -> bool| {
        let shared = [DEFAULT_SCHEMA, TYPED_SCHEMA]
            .into_iter()
            .find(|it| is_equal(it, schema));
        let named = tables.iter().filter(|it| is_equal(&it.name, name));
        BTreeSet::from_iter(named.filter_map(|it| {
            let own = Some(it.schema.as_str()).filter(|own| is_equal(own, schema));
            Some((shared.or(own)?, it.name.as_str()))
        }))
    };
    let similar = || {
        let similar = matching(|a, b| a.to_lowercase() == b.to_lowercase());
        similar.first().copied().filter(|_| similar.len() == 1)
    };
    matching(|a, b| a == b).pop_first().or_else(similar)
}

pub(crate) async fn resolve(
    catalog: &Arc<dyn Catalog>,
    schema: &str,
    name: &str,
) -> Result<Arc<dyn Table>> {
    let error = match resolve_exactly(catalog, schema, name).await {
        Err(error) if error.code == code::UNDEFINED_TABLE => error,
        resolved => return resolved,
    };
    if let Some(table) = SystemTable::find(catalog, &schema.to_lowercase(), &name.to_lowercase()) {
        return Ok(Arc::new(table));
    }
    match spelling(&catalog.list(true).await?, schema, name) {
        Some((schema, name)) => resolve_exactly(catalog, schema, name).await,
        None => Err(error),
    }
}

async fn resolve_exactly(
    catalog: &Arc<dyn Catalog>,
    schema: &str,
    name: &str,
) -> Result<Arc<dyn Table>> {
    if let Some(table) = SystemTable::find(catalog, schema, name) {
        return Ok(Arc::new(table));
    }
    for may_be_stale in [true, false] {
        let tables = catalog.find(schema, name, may_be_stale).await?;
        match tables.as_slice() {
            [] => {}
            [first, second, ..] if !second.is_topic => {
                let message = format!(
                    r#"several jobs write a table "{name}"; name one, as in "{}"."{name}" or "{}"."{name}""#,
                    first.schema, second.schema
                );
                return Err(Error::new(code::INVALID, message));
            }
            [topic] if topic.is_topic && schema == TYPED_SCHEMA => {
                let message = format!("topic '{name}' has no records of Debezium or Kafka Connect");
                let typed = catalog.open(topic).await?.typed();
                return typed.ok_or_else(|| Error::new(code::UNDEFINED_TABLE, message));
            }
            [table, ..] => {
                let table = catalog.open(table).await?;
                match table.ambiguity().filter(|_| schema == DEFAULT_SCHEMA) {
                    None if schema != DEFAULT_SCHEMA => return Ok(table),
                    None => return Ok(table.current_rows().unwrap_or(table)),
                    Some(_) if may_be_stale => {}
                    Some(why) => return Err(Error::new(code::INVALID, why)),
                }
            }
        }
    }
    if name.starts_with("__") {
        let message = format!(
            r#"table "{name}" does not exist: the brokers' internal topics are not tables, but `thalweg consume` reads them"#
        );
        return Err(Error::new(code::UNDEFINED_TABLE, message));
    }
    let prefix = if schema == DEFAULT_SCHEMA {
        String::new()
    } else {
        format!(r#""{schema}"."#)
    };
    let message = format!(
        r#"table {prefix}"{name}" does not exist; see SHOW TABLES, and put names with '.' or '-' in double quotes"#
    );
    Err(Error::new(code::UNDEFINED_TABLE, message))
}
