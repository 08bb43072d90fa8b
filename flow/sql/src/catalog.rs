//! The tables that a script may use without declaring them.

use std::collections::BTreeMap;

use flow_model::{DataType, Field, Options};
use flow_plan::{Column, Table};

/// The option of a table whose primary key is that of a query. Such a key may be NULL, and a table
/// of one row has none.
pub const DERIVED_KEY: &str = "key.derived";
/// The option of a result whose query has no key among its columns. Its primary key is a further column,
/// which statements do not see. The value is `hash`, or `constant` for a result of one row.
pub const HIDDEN_KEY: &str = "key.hidden";
/// The option of a table whose keys have the widest type for each exact number, so that they stay the
/// same when a column gets more digits.
pub const WIDE_KEY: &str = "key.wide";
/// The option of a table that `CREATE TABLE … AS` has made without a connector. Its topic belongs
/// to the job.
pub const OWNS_TOPIC: &str = "sink.owns-topic";
/// The option of a sink whose records say that they are changes, as those of an owned topic do.
pub const MARKS_CHANGES: &str = "sink.marks-changes";
/// The schema in which a name is looked up as if it had none.
pub const DEFAULT_SCHEMA: &str = "public";
/// The schema in which a topic of Debezium or Kafka Connect has the rows inside its records.
pub const TYPED_SCHEMA: &str = "typed";
/// Before a column's name, the option of an Iceberg sink with that column's comment.
pub const COLUMN_COMMENT: &str = "sink.comment.";
/// The option of a sink whose Iceberg table the script has dropped and created again.
pub const REPLACES_TABLE: &str = "sink.replaces-table";
/// The option of a table that shows a topic: each record is one row, also a tombstone. With
/// `upsert-kafka`, only the last record of each key is.
pub const ROW_PER_RECORD: &str = "scan.row-per-record";
/// The option with a JSON array of the fields that are text only because they had no value in a topic's sample.
pub const UNTYPED_FIELDS: &str = "scan.untyped-fields";
/// The column for the key of a record.
pub const KEY_COLUMN: &str = "_key";
/// The other columns that every topic has.
pub(crate) const METADATA_COLUMNS: [&str; 5] =
    ["_value", "_timestamp", "_partition", "_offset", "_headers"];

/// Returns the column that is a table's [hidden key](HIDDEN_KEY).
pub fn hidden_key(table: &Table) -> Option<usize> {
    table.options.get(HIDDEN_KEY)?;
    table.primary_key.first().copied()
}

/// Returns the columns that describe the record of a row, in every table of a topic.
pub fn record_columns() -> [Column; 4] {
    [
        ("_timestamp", DataType::TimestampLtz(3), "timestamp"),
        ("_partition", DataType::Int, "partition"),
        ("_offset", DataType::BigInt, "offset"),
        (
            "_headers",
            DataType::map(DataType::String, DataType::String),
            "headers-text",
        ),
    ]
    .map(|(name, data_type, key)| Column::new(Field::new(name, data_type), Some(key.to_owned())))
}

/// Whether a name is that of a column which every topic has, followed by any number of underscores.
fn is_reserved(name: &str) -> bool {
    let stem = name.trim_end_matches('_');
    stem == KEY_COLUMN || METADATA_COLUMNS.contains(&stem)
}

/// The column for a field of a topic's values. One that is named like the key or the metadata gets
/// a trailing underscore.
pub fn column_of_field(field: &str) -> String {
    format!("{field}{}", if is_reserved(field) { "_" } else { "" })
}

/// The inverse of [`column_of_field`].
pub fn field_of_column(column: &str) -> &str {
    let field = column.strip_suffix('_').filter(|it| is_reserved(it));
    field.unwrap_or(column)
}

/// What a statement does with a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// The statement reads the table.
    Read,
    /// The statement inserts into the table.
    Write,
}

/// Why a table cannot be used, whatever the statement does with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// Nothing has its name.
    Missing,
    /// Its catalog does not respond.
    Unreachable,
    /// A right is missing.
    Denied,
}

/// Why a [`Catalog`] has no answer, with the message.
#[derive(Debug)]
pub struct LookupError(pub Option<Obstacle>, pub String);

impl From<String> for LookupError {
    fn from(message: String) -> Self {
        Self(None, message)
    }
}

/// The topics of a cluster, and the tables of its jobs. Calls may block.
pub trait Catalog: Send + Sync {
    /// The `CREATE TABLE` statement of a table, if there is one of this name. `schema` is `topics`
    /// or the name of a job.
    fn table(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
    ) -> Result<Option<String>, LookupError>;

    /// The `CREATE TABLE` statement of the Iceberg table that these options lead to, if it exists.
    fn iceberg_table(&self, _options: &Options) -> Result<Option<String>, LookupError> {
        Ok(None)
    }

    /// Whether release 0.6.0 or earlier has created the job. There, a name means a topic's records or
    /// their rows, whichever fits the statement, each table has a watermark, and `LIKE` gives Flink's rules.
    fn has_earlier_meanings(&self) -> bool {
        false
    }

    /// Returns the job's secret for [hidden keys](HIDDEN_KEY). Without one, a result that lacks a key
    /// is stored as changes, as in release 0.6.0.
    fn key_secret(&self) -> Option<String> {
        None
    }

    /// Whether the job's results have [wide keys](WIDE_KEY), which those of release 0.6.0 lack.
    fn has_wide_keys(&self) -> bool {
        false
    }

    /// Returns what computes the functions of the statements that read only its tables. Without it,
    /// they have only the engine's own.
    fn dialect(&self) -> Option<&'static dyn flow_model::dialect::Dialect> {
        None
    }

    /// The value of the option `avro-confluent.url` for new tables; none if the cluster has no
    /// schema registry.
    fn registry(&self) -> Result<Option<String>, String>;
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The clause that lets the watermark follow a column with a delay.
pub fn watermark_clause(column: &str, seconds: u32) -> String {
    let column = quoted(column);
    format!("WATERMARK FOR {column} AS {column} - INTERVAL '{seconds}' SECOND")
}

/// The statement that declares a table whose metadata columns are all virtual. `watermark` is its
/// `WATERMARK FOR` clause.
pub fn declaration(table: &Table, watermark: Option<String>) -> String {
    let mut elements = Vec::new();
    for column in &table.columns {
        let metadata = column.metadata.as_deref().map(literal);
        let metadata = metadata.map(|key| format!(" METADATA FROM {key} VIRTUAL"));
        let (name, data_type) = (quoted(&column.name), column.field().type_sql());
        elements.push(format!(
            "{name} {data_type}{}",
            metadata.unwrap_or_default()
        ));
    }
    elements.extend(watermark);
    if !table.primary_key.is_empty() {
        let key = table
            .primary_key
            .iter()
            .map(|at| quoted(&table.columns[*at].name));
        elements.push(format!(
            "PRIMARY KEY ({}) NOT ENFORCED",
            Vec::from_iter(key).join(", ")
        ));
    }

    let partition_keys = table.partition_keys.iter();
    let partition_keys = Vec::from_iter(partition_keys.map(|at| quoted(&table.columns[*at].name)));
    let partitioning = match partition_keys.join(", ") {
        names if names.is_empty() => names,
        names => format!(" PARTITIONED BY ({names})"),
    };

    let option = |(key, value)| format!("{} = {}", literal(key), literal(value));
    format!(
        "CREATE TABLE {} (\n  {}\n){partitioning} WITH (\n  {}\n)",
        quoted(&table.name),
        elements.join(",\n  "),
        Vec::from_iter(table.options.iter().map(option)).join(",\n  ")
    )
}

/// Returns the statement with which a catalog describes a view that has the columns of `table`. They
/// are the `picked` ones of the query, or else all of them. The `known` columns of its tables
/// precede it.
pub fn view_declaration(
    table: &Table,
    query: &str,
    picked: &[String],
    known: &BTreeMap<String, Vec<String>>,
) -> String {
    let list = |names: &[String]| Vec::from_iter(names.iter().map(|it| quoted(it))).join(", ");
    let known = String::from_iter(
        known
            .iter()
            .map(|(name, columns)| format!("TABLE {} ({});\n", quoted(name), list(columns))),
    );
    let columns = Vec::from_iter(table.columns.iter().map(|it| quoted(&it.name)));
    let start = format!(
        "{known}CREATE VIEW {} ({}) AS",
        quoted(&table.name),
        columns.join(", ")
    );
    match list(picked) {
        all if all.is_empty() => format!("{start} {query}"),
        picked => format!("{start} SELECT {picked} FROM ({query}\n)"),
    }
}
