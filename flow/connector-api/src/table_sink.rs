//! The section of `iceberg-sink`. The crate `flow-iceberg` does the writing.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use flow_cdc::debezium::{BinaryMode, DecimalMode, Modes};
use flow_model::{Field, Options};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::values::{Span, Text};
use crate::{Backoff, Endpoint, Secrets};

/// A table that takes the records of all partitions in one commit, together with their offsets.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct TableSink {
    catalog: BTreeMap<String, Text>,
    /// Its namespace and name.
    pub table: String,
    /// What the records' values are.
    pub format: RecordFormat,
    /// The types of columns by name.
    #[serde(default)]
    pub columns: Map<String, Value>,
    /// The columns by which rows replace each other, unless the topic is to tell them.
    pub key: Option<Vec<String>>,
    /// The table that the topic holds, if the brokers have its definition.
    #[serde(skip)]
    pub stored: Option<StoredTable>,
    /// Whether the topic holds a table that one of our sources captures.
    #[serde(skip)]
    pub is_captured: bool,
    /// Whether the file says where to start reading.
    #[serde(skip)]
    pub names_start: bool,
    /// Whether the topic has no definition yet, so that a change of a row must wait for one.
    #[serde(skip)]
    pub awaits_key: bool,
    /// The partition fields of a new table.
    pub partition_by: Option<Vec<String>>,
    /// The only table whose changes are taken from the topic.
    pub source_table: Option<String>,
    #[serde(default)]
    properties: BTreeMap<String, Text>,
    commit_interval: Option<Span>,
    decimal_handling_mode: Option<DecimalMode>,
    binary_handling_mode: Option<BinaryMode>,
    backoff_min: Option<Span>,
    backoff_max: Option<Span>,
}

/// A view, or another table with a stored definition.
#[derive(Clone)]
pub struct StoredTable {
    /// Its columns. Those of the key of a view can be NULL.
    pub columns: Vec<Field>,
    /// Its definition, if the sink reads each record by that, and not by the record's own schema.
    pub definition: Option<flow_plan::Table>,
}

/// What the values of a topic are.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecordFormat {
    /// Any bytes.
    Raw,
    /// JSON objects.
    Json,
    /// Avro, after the id of its schema in the registry.
    Avro,
    /// Protobuf, after the id of its schema in the registry.
    Protobuf,
    /// Debezium's envelopes as JSON.
    DebeziumJson,
    /// Debezium's envelopes as registry Avro.
    DebeziumAvro,
}

impl RecordFormat {
    /// Whether records are changes, and not rows.
    pub fn is_debezium(self) -> bool {
        matches!(self, Self::DebeziumJson | Self::DebeziumAvro)
    }
}

impl TableSink {
    /// The columns by which rows replace each other, as far as they are known.
    pub fn key(&self) -> &[String] {
        self.key.as_deref().unwrap_or_default()
    }

    /// The catalog's properties under their names in SQL, with their secrets if there are any.
    pub fn catalog(&self, secrets: Option<&Secrets>) -> Result<Options, String> {
        let properties = self.catalog.iter().map(|(key, Text(text))| {
            let prefix = if key == "type" || key == "name" {
                "catalog-"
            } else {
                ""
            };
            let value = secrets.map_or_else(|| Ok(text.clone()), |it| it.substitute("", text))?;
            Ok((format!("{prefix}{key}"), value))
        });
        properties.collect()
    }

    /// The properties of a new table.
    pub fn properties(&self) -> HashMap<String, String> {
        self.properties
            .iter()
            .map(|(key, value)| (key.clone(), value.0.clone()))
            .collect()
    }

    /// How long records wait for their commit.
    pub fn commit_interval(&self) -> Duration {
        Span::or_seconds(self.commit_interval, 60)
    }

    /// The settings of Debezium that the file states.
    pub fn modes(&self) -> Modes {
        Modes {
            decimals: self.decimal_handling_mode,
            bytes: self.binary_handling_mode,
        }
    }
}

impl Endpoint for TableSink {
    fn guarantee(&self) -> &'static str {
        "exactly once"
    }

    fn subject(&self) -> Option<String> {
        Some(self.table.clone())
    }

    fn check(&self) -> Result<(), String> {
        let mistake = match &self.source_table {
            _ if !self.catalog.contains_key("type") => {
                "`catalog` needs a `type`: rest, hadoop or jdbc"
            }
            Some(_) if !self.format.is_debezium() => {
                "`source-table` needs one of Debezium's formats"
            }
            Some(name) if !name.contains('.') => {
                "`source-table` needs its schema or database, such as public.orders"
            }
            _ if self.format == RecordFormat::Raw
                && !(self.key().is_empty() && self.columns.is_empty()) =>
            {
                "the format `raw` has no `columns` and no `key`"
            }
            _ => return Ok(()),
        };
        Err(mistake.to_owned())
    }

    fn backoff(&self) -> Backoff {
        Span::backoff(self.backoff_min, self.backoff_max)
    }
}
