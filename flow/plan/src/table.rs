//! Tables as connectors see them.

use std::collections::BTreeSet;

use flow_model::{Changelog, DataType, Field, Need, Options};

/// A place in a script.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Counted from 1.
    pub line: usize,
    /// The column in characters, counted from 1.
    pub column: usize,
}

/// A table without its computed columns.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// Its name in the script.
    pub name: String,
    /// Physical and metadata columns in declared order. A sink has no `VIRTUAL` ones.
    pub columns: Vec<Column>,
    /// Indexes into `columns`. That of a source with shards ends with the metadata that names them.
    pub primary_key: Vec<usize>,
    /// Indexes into `columns`.
    pub partition_keys: Vec<usize>,
    /// The `WITH` clause.
    pub options: Options,
    /// Where it is declared.
    pub position: Position,
}

/// A column that a connector reads or writes.
#[derive(Debug, Clone, PartialEq)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The column's type; for metadata it is the connector's, and the plan casts.
    pub data_type: DataType,
    /// Whether the column can be NULL, which `NOT NULL` and the primary key forbid.
    pub nullable: bool,
    /// The value of [`Field::required_elements`] for this column.
    pub required_elements: u32,
    /// The metadata key, unless the column is physical.
    pub metadata: Option<String>,
}

/// The option of a table without a key whose events come from elsewhere. They tell its current rows only
/// if each old row is one that the topic has.
pub const CHECKS_OLD_ROWS: &str = "scan.checks-old-rows";

impl Table {
    /// Whether these columns are its primary key, with or without the names of its shards.
    pub fn is_declared_key(&self, columns: &BTreeSet<usize>) -> bool {
        let is_covered = |at: &usize| columns.contains(at) || self.columns[*at].metadata.is_some();
        !columns.is_empty()
            && columns.iter().all(|at| self.primary_key.contains(at))
            && self.primary_key.iter().all(is_covered)
    }

    /// The columns that choose a row's topic or search index, which a deletion needs beside its
    /// key.
    pub fn routing_columns(&self) -> impl Iterator<Item = usize> {
        let index = self.options.get("index").unwrap_or_default();
        let placeholder = index.split(['{', '|', '}']).nth(1);
        (0..self.columns.len()).filter(move |at| {
            let column = &self.columns[*at];
            column.metadata.as_deref() == Some("topic") || Some(&*column.name) == placeholder
        })
    }

    /// Whether it is a topic of Debezium's events, in which a tombstone deletes a key.
    pub(crate) fn has_tombstones(&self) -> bool {
        let format = self.options.get("value.format");
        let format = format.or(self.options.get("format"));
        self.options.get("connector") == Some("kafka")
            && !self.primary_key.is_empty()
            && format.is_some_and(|it| it.starts_with("debezium"))
    }
}

impl Column {
    /// A column that is declared like this field.
    pub fn new(field: Field, metadata: Option<String>) -> Self {
        Self {
            name: field.name,
            data_type: field.data_type,
            nullable: field.nullable,
            required_elements: field.required_elements,
            metadata,
        }
    }

    /// Whether it is the same in all changes to a row. Metadata is not, unless it names the row's
    /// table.
    pub(crate) fn belongs_to_row(&self) -> bool {
        self.metadata.as_deref().is_none_or(|key| {
            let key = key.strip_prefix("value.").unwrap_or(key);
            matches!(
                key,
                "topic"
                    | "database"
                    | "table"
                    | "source.database"
                    | "source.schema"
                    | "source.table"
                    | "database_name"
                    | "schema_name"
                    | "table_name"
            )
        })
    }

    /// The column as a member of a record.
    pub fn field(&self) -> Field {
        Field {
            name: self.name.clone(),
            data_type: self.data_type.clone(),
            nullable: self.nullable,
            required_elements: self.required_elements,
        }
    }
}

/// A table that is read.
#[derive(Debug, Clone)]
pub struct Source {
    /// The table.
    pub table: Table,
    /// What the job uses of each column.
    pub needs: Vec<Need>,
    /// What the connector produces.
    pub changelog: Changelog,
    /// Whether a sink passes its updates on as they are, so that one without its old row must stop
    /// the job.
    pub needs_old_rows: bool,
    /// Whether the job read rows before it began to store them, so that it relies on their old
    /// rows.
    pub has_untracked_rows: bool,
    /// Whether the table declares a watermark.
    pub has_watermark: bool,
    /// Whether the watermark stays behind the time of the newest row.
    pub watermark_lags: bool,
    /// How long the watermark may wait before it follows the rows; none if it follows each.
    pub watermark_interval_ms: Option<i64>,
}

/// A table that is written.
#[derive(Debug, Clone)]
pub struct Sink {
    /// The table.
    pub table: Table,
    /// What the connector is sent.
    pub changelog: Changelog,
    /// Whether it prints the result of a top-level `SELECT`.
    pub is_query: bool,
}
