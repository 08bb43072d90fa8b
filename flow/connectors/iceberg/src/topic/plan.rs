//! Validates the `iceberg` section of a connector file, and converts it to Iceberg's types.

use std::collections::HashMap;

use flow_connector_api::table_sink::TableSink;
use flow_model::{Field, Options};
use iceberg::TableIdent;
use iceberg::spec::NestedFieldRef;

use crate::catalog::Config;
use crate::commit::Properties;
use crate::schema::{new_schema, optional, parse_type};
use crate::write::Partitioning;

/// The validated settings from which the connector creates its table.
pub(super) struct Plan {
    pub(super) ident: TableIdent,
    pub(super) declared: Vec<NestedFieldRef>,
    /// The declared partition fields, or `None` for the default.
    pub(super) partitioning: Option<Vec<Partitioning>>,
    pub(super) properties: HashMap<String, String>,
    /// Whether records are Debezium's changes. The table then has only the source's columns.
    pub(super) has_envelopes: bool,
    /// The columns of the table that the topic holds, if the brokers have its definition.
    pub(super) stored: Option<Vec<Field>>,
    /// Whether the topic holds a table that one of our sources captures.
    pub(super) is_captured: bool,
}

/// Finds the mistakes that take no secret and no connection to find.
pub fn check(section: &TableSink) -> Result<(), String> {
    Plan::new(section)?;
    let options = section.catalog(None)?;
    check_keys(&options)?;
    if options.iter().any(|(_, value)| value.contains("${{")) {
        return Ok(());
    }
    Config::from_options(&options).map(drop)
}

fn check_keys(options: &Options) -> Result<(), String> {
    match options.iter().find(|(key, _)| !Config::has_key(key)) {
        Some((key, _)) => Err(format!("`catalog` has no property '{key}'")),
        None => Ok(()),
    }
}

impl Plan {
    pub(super) fn new(section: &TableSink) -> Result<Self, String> {
        let ident = TableIdent::from_strs(section.table.split('.')).ok();
        let ident = ident.filter(|_| !section.table.split('.').any(str::is_empty));
        let ident = ident.ok_or("`table` needs a namespace and a name, such as shop.orders")?;

        let mut declared = Vec::new();
        for (name, type_name) in &section.columns {
            let parsed =
                parse_type(type_name).map_err(|cause| format!("column `{name}`: {cause}"))?;
            declared.push(optional(name, parsed));
        }
        if !declared.is_empty() {
            new_schema(&declared, &[])?;
        }

        let properties = section.properties();
        Properties::read(&properties)?;
        let partitioning = section
            .partition_by
            .as_ref()
            .map(|all| all.iter().map(|it| it.parse()).collect());
        Ok(Self {
            ident,
            declared,
            partitioning: Option::<Result<_, _>>::transpose(partitioning)?,
            properties,
            has_envelopes: section.format.is_debezium(),
            is_captured: section.is_captured,
            stored: section.stored.as_ref().map(|it| it.columns.clone()),
        })
    }
}
