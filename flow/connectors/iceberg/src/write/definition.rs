//! What a table looks like when a writer creates it.

use std::collections::HashMap;
use std::sync::Arc;

use flow_connector_api::Result;
use flow_model::Field;
use iceberg::spec::{FormatVersion, PartitionSpec, Schema};
use iceberg::{TableCreation, TableIdent};

use super::Partitioning;
use super::partitioning::Partitioner;
use crate::catalog::{Catalog, Table};
use crate::commit::{Properties, check_spec};
use crate::files::Metrics;
use crate::schema::{columns_of, new_schema};

/// A table that is created unless it exists.
#[derive(Clone, Debug, Default)]
pub struct Definition {
    /// Its columns.
    pub fields: Vec<Field>,
    /// The comments of columns, by their names.
    pub comments: HashMap<String, String>,
    /// The columns that identify a row.
    pub key: Vec<String>,
    /// Its partition fields.
    pub partitioning: Vec<Partitioning>,
    /// Table properties, which override the writer's own.
    pub properties: HashMap<String, String>,
}

impl Definition {
    /// Finds the mistakes that take no catalog to find.
    pub fn check(&self) -> Result<(), String> {
        self.creation("", false).map(drop)
    }

    /// Creates the table, or loads it if it exists.
    pub async fn create(&self, catalog: &Catalog, ident: &TableIdent) -> Result<Table> {
        catalog
            .create(
                ident,
                self.creation(ident.name(), catalog.maintains_tables())?,
            )
            .await
    }

    fn creation(&self, name: &str, is_managed: bool) -> Result<TableCreation, String> {
        let mut columns = columns_of(&self.fields)?;
        for column in columns.iter_mut().map(Arc::make_mut) {
            column.doc = self.comments.get(&column.name).cloned();
        }
        let schema = new_schema(&columns, &self.key)?;
        creation(
            name,
            schema,
            &self.partitioning,
            self.properties.clone(),
            is_managed,
        )
    }
}

/// Describes a new table. It `is_managed` if its catalog maintains it.
pub(crate) fn creation(
    name: &str,
    schema: Schema,
    partitioning: &[Partitioning],
    mut properties: HashMap<String, String>,
    is_managed: bool,
) -> Result<TableCreation, String> {
    let mut spec = PartitionSpec::builder(schema.clone());
    for field in partitioning {
        let refusal = |cause: &str| format!("cannot partition by `{}`: {cause}", field.column);
        if schema.field_by_name(&field.column).is_none() {
            return Err(refusal("there is no such column"));
        }
        let longer =
            spec.add_partition_field(&field.column, field.field_name(&schema), field.transform);
        spec = longer.map_err(|error| refusal(error.message()))?;
    }
    let spec = spec.build().map_err(|error| error.message().to_owned())?;
    check_spec(&spec, &schema)?;
    Partitioner::new(&spec, &schema)?;

    if let Some(version) = properties.remove("format-version").filter(|it| it != "2") {
        return Err(format!(
            "'format-version' is {version}; only version 2 can be written"
        ));
    }
    let defaults: &[_] = match is_managed {
        true => &Properties::OF_MANAGED_TABLES,
        false => &Properties::OF_NEW_TABLES,
    };
    for &(key, value) in defaults {
        properties.entry(key.to_owned()).or_insert(value.to_owned());
    }
    Properties::read(&properties)?;
    Metrics::new(&properties, &schema)?;

    Ok(TableCreation {
        name: name.to_owned(),
        location: properties.remove("location"),
        schema,
        partition_spec: Some(spec.into_unbound()),
        sort_order: None,
        properties,
        format_version: FormatVersion::V2,
    })
}
