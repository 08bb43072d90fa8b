//! The plain views of a cluster. Each has an empty topic, which reserves its name and has its ACLs.

use std::collections::BTreeMap;

use flow_model::Field;
use flow_plan::{Column, Position, Table};
use flow_state::names::tables_topic;
use serde::{Deserialize, Serialize};

use super::JobTableEntry;
use crate::state::tables::PublishedTable;

/// The definition of a view.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredView {
    /// Its columns when it was created, and its topic.
    pub table: PublishedTable,
    /// The query as it was written, but with an offset in each literal instant.
    pub query: String,
    /// The names that a query with `*` has for those columns.
    pub picked: Vec<String>,
    /// The schema and the name of each table that the query reads.
    pub inputs: Vec<(String, String)>,
    /// The columns that those tables had, by their names in lower case. The query sees no others.
    #[serde(default)]
    pub known: BTreeMap<String, Vec<String>>,
}

/// Returns the table that describes the columns of a view.
pub fn table(name: &str, fields: &[Field]) -> PublishedTable {
    PublishedTable::of(&Table {
        name: name.to_owned(),
        columns: fields
            .iter()
            .map(|it| Column::new(it.clone(), None))
            .collect(),
        primary_key: Vec::new(),
        partition_keys: Vec::new(),
        options: [("topic", name)].into_iter().collect(),
        position: Position::default(),
    })
}

impl JobTableEntry {
    /// Returns the entry of a view, with the id of its topic if its record could be read.
    pub(super) fn of_view(name: String, record: Option<(StoredView, String)>) -> Self {
        let (view, id) = record.unzip();
        let mut published = view
            .as_ref()
            .map_or_else(|| table(&name, &[]), |it| it.table.clone());
        published.own_topic_id = id;
        let unknown = || {
            format!(
                "it is a view, whose query needs the view's pool and READ on topic '{}'",
                tables_topic()
            )
        };
        Self {
            job: flow_sql::DEFAULT_SCHEMA.to_owned(),
            name,
            published,
            is_standalone: true,
            watermark: None,
            view: Some(view.ok_or_else(unknown)),
        }
    }
}
