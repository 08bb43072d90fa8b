//! The tables of a script that is tested without a cluster.

use std::collections::BTreeMap;

use flow_format::json::outline;
use flow_model::{DataType, Field};
use flow_plan::{Column, Position, Table};
use flow_sql::{Access, DEFAULT_SCHEMA, KEY_COLUMN, TYPED_SCHEMA};

use super::json_shape::JsonShape;
use super::topic::{metadata_columns, record_options};
use super::{TOPICS_SCHEMA, pinned};

/// Returns the declaration of a topic that has these records of JSON.
pub fn topic(name: &str, records: impl Iterator<Item = String>) -> String {
    let mut shape = JsonShape::default();
    records.for_each(|it| shape.learn(&outline(it.as_bytes())));
    let (guess, mut options) = (shape.guess(), record_options(name));
    guess.set_options(&mut options);
    let key = Field::new(KEY_COLUMN, DataType::String);
    let fields = guess.fields.into_iter().chain([key]);
    options.set("value.format", "json-strict");
    options.set("key.format", "raw");
    let table = Table {
        name: name.to_owned(),
        columns: fields
            .map(|it| Column::new(it, None))
            .chain(metadata_columns())
            .collect(),
        primary_key: Vec::new(),
        partition_keys: Vec::new(),
        options,
        position: Position::default(),
    };
    flow_sql::declaration(&table, None)
}

/// Returns what a new job would store in a cluster that has these declarations, by name.
pub fn definitions(tables: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut definitions = BTreeMap::from([(pinned::RULES.to_owned(), pinned::EXACT.to_owned())]);
    definitions.insert(pinned::ONE_MEANING.to_owned(), String::new());
    for (name, text) in tables {
        for schema in [
            None,
            Some(DEFAULT_SCHEMA),
            Some(TOPICS_SCHEMA),
            Some(TYPED_SCHEMA),
        ] {
            definitions.extend(
                [Access::Read, Access::Write]
                    .map(|it| (pinned::question(schema, name, it), text.clone())),
            );
        }
    }
    definitions
}

/// Returns the catalog of a cluster without tables.
pub fn empty_cluster() -> std::sync::Arc<dyn flow_sql::Catalog> {
    pinned::PinnedCatalog::new(definitions(&BTreeMap::new()))
}
