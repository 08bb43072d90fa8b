//! The sink tables that a job publishes in its changelog, so that queries read them without its
//! script.

use std::collections::BTreeMap;

use flow_kafka::table as kafka;
use flow_model::Field;
use flow_plan::{Column, Plan, Position, Table};
use flow_state::Result;
use flow_state::cluster::{Cluster, ClusterConfig};
use serde::{Deserialize, Serialize};

/// A table on one topic of the cluster that holds the job's state. It has no addresses and no
/// credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedTable {
    columns: Vec<PublishedColumn>,
    primary_key: Vec<String>,
    options: BTreeMap<String, String>,
    /// The id of the topic, if that holds nothing but the job's rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own_topic_id: Option<String>,
    /// The database's type of each text column that does not compare as text.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_types: BTreeMap<String, String>,
}

/// The stored form of a published table's column.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct PublishedColumn {
    name: String,
    /// The column's type, in SQL.
    #[serde(rename = "type")]
    data_type: String,
    nullable: bool,
    metadata: Option<String>,
}

/// The published tables of a job, by name.
pub type PublishedTables = BTreeMap<String, PublishedTable>;

/// The sinks of a plan that queries of `home` can read.
pub(crate) async fn of(
    plan: &Plan,
    home: &Cluster,
    defaults: &ClusterConfig,
) -> Result<PublishedTables> {
    let mut tables = BTreeMap::new();
    // A dataflow writes its topics as bytes, so queries read them better as topics. Its states have
    // keys.
    let is_typed = |table: &&Table| !plan.is_dataflow() || !table.primary_key.is_empty();
    // A topic that the job writes by name stays what it is, with its metadata and the fields of its
    // other producers.
    let is_topic = |table: &Table| {
        table.options.get(flow_sql::ROW_PER_RECORD).is_some()
            && table.options.get("topic") == Some(&table.name)
    };
    let sinks = plan.sinks.iter().map(|sink| &sink.table);
    for table in sinks.filter(|table| is_typed(table) && !is_topic(table)) {
        if let Ok(cluster) = kafka::cluster_config(&table.options)
            && table
                .options
                .get("topic")
                .is_some_and(|topic| !topic.contains(';'))
            && home
                .is_named_by(&cluster.with_defaults(defaults))
                .await
                .map_err(|error| error.in_table(&table.name))?
        {
            tables.insert(table.name.clone(), PublishedTable::of_sink(plan, table));
        }
    }
    Ok(tables)
}

impl PublishedTable {
    /// Whether an option says how the records are encoded, and not how a job reaches them.
    pub(crate) fn keeps_option(key: &str, value: &str) -> bool {
        (!kafka::registry::is_connection_option(key) || value == kafka::registry::OF_CLUSTER)
            && !["properties.", "scan.", "sink."]
                .iter()
                .any(|prefix| key.starts_with(prefix))
    }

    pub(crate) fn of_sink(plan: &Plan, table: &Table) -> Self {
        Self {
            source_types: plan.source_types(&table.name).into_iter().collect(),
            ..Self::of(table)
        }
    }

    pub(crate) fn of(table: &Table) -> Self {
        let columns = table.columns.iter().map(|column| PublishedColumn {
            name: column.name.clone(),
            data_type: Field {
                nullable: true,
                ..column.field()
            }
            .type_sql(),
            nullable: column.nullable,
            metadata: column.metadata.clone(),
        });
        let options = table
            .options
            .iter()
            .filter(|(key, value)| Self::keeps_option(key, value));
        Self {
            columns: columns.collect(),
            primary_key: table
                .primary_key
                .iter()
                .map(|index| table.columns[*index].name.clone())
                .collect(),
            options: options
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            own_topic_id: None,
            source_types: BTreeMap::new(),
        }
    }

    /// The topic that holds its rows.
    pub fn topic(&self) -> Option<&str> {
        self.options.get("topic").map(|topic| topic.trim())
    }

    /// Whether its topic holds nothing but its rows.
    pub fn owns_topic(&self) -> bool {
        self.own_topic_id.is_some()
    }

    /// Whether its records update and delete rows.
    pub fn has_changes(&self) -> bool {
        let options = self.options.iter().collect();
        let is_debezium = |key| {
            self.options
                .get(key)
                .is_some_and(|it| it.starts_with("debezium-"))
        };
        kafka::is_upsert_kafka(&options) || is_debezium("format") || is_debezium("value.format")
    }

    /// Whether its schemas are in a registry, under subjects that are named after its topic.
    pub(crate) fn has_default_subjects(&self) -> bool {
        let mut formats = self.options.values();
        formats.any(|value| flow_format::REGISTRY_FORMATS.contains(&value.as_str()))
            && !self.options.keys().any(|key| key.ends_with(".subject"))
    }

    /// The table as the job declared it.
    pub fn to_table(&self, name: &str) -> Result<Table, String> {
        let columns = self.columns.iter().map(|column| {
            let field =
                flow_sql::field(&column.name, &column.data_type).map_err(|error| error.message)?;
            Ok(Column::new(
                Field {
                    nullable: column.nullable,
                    ..field
                },
                column.metadata.clone(),
            ))
        });
        let index = |key: &String| {
            self.columns
                .iter()
                .position(|column| column.name == *key)
                .ok_or_else(|| format!("there is no key column `{key}`"))
        };
        Ok(Table {
            name: name.to_owned(),
            columns: columns.collect::<Result<_, String>>()?,
            primary_key: self
                .primary_key
                .iter()
                .map(index)
                .collect::<Result<_, _>>()?,
            partition_keys: Vec::new(),
            options: self.options.iter().collect(),
            position: Position::default(),
        })
    }
}
