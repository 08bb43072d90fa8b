//! `CREATE TABLE` for a new topic of the cluster.

use flow_model::{DataType, Field, Options};
use flow_plan::Table;

use super::Planner;
use super::result_table::{AVRO, fits_avro};
use crate::ast::{ColumnDefinition, Name, Object, TableDefinition};
use crate::{At, Result, fail};

const OPTIONS: [&str; 3] = ["format", "value.format", "partitions"];

/// Fails unless the format of such a table can store a column.
pub fn check_column(
    table: &Table,
    Field {
        name, data_type, ..
    }: &Field,
) -> Result<(), String> {
    let cause = match (table.options.get("value.format") == Some(AVRO), data_type) {
        (true, _) if !fits_avro(name, data_type) => {
            "Avro takes names of letters, digits and '_', and timestamps of up to six digits"
        }
        (false, DataType::Time(1..)) => {
            "the format 'json' reads a time in whole seconds; declare it as TIME(0)"
        }
        _ => return Ok(()),
    };
    Err(format!("column `{name}`: {cause}"))
}

impl Planner<'_> {
    /// Returns the table with the options that store it, and the number of partitions if the
    /// statement has one.
    pub(crate) fn new_table(
        &mut self,
        name: Name,
        mut definition: Box<TableDefinition>,
    ) -> Result<(Table, Option<i32>)> {
        let name = self.without_default_schema(name);
        let written = std::mem::take(&mut definition.options);
        if let Some((key, _)) = written.iter().find(|(key, _)| !OPTIONS.contains(key)) {
            return fail(
                name.position,
                format!(
                    "option '{key}' requires a 'connector'; without one, the table is a new topic, which takes 'value.format' and 'partitions'{}",
                    crate::suggest_option(key, OPTIONS.into_iter().chain(["connector"]))
                        .unwrap_or_default()
                ),
            );
        } else if definition.columns.is_empty() || !definition.partition_keys.is_empty() {
            return fail(
                name.position,
                "a table on a new topic needs columns, and cannot be PARTITIONED BY them",
            );
        }
        let partitions = written.get("partitions").map(|text| {
            let count = text.parse().ok().filter(|count: &i32| *count > 0);
            count.ok_or("option 'partitions' must be a positive number")
        });
        let partitions = partitions.transpose().at(name.position)?;

        let mut is_avro = true;
        for (column, kind) in &definition.columns {
            match kind {
                ColumnDefinition::Stored {
                    is_virtual: true, ..
                } => {}
                ColumnDefinition::Stored {
                    declared,
                    metadata: None,
                    ..
                } => is_avro &= fits_avro(&column.text, &declared.data_type),
                _ => {
                    return fail(
                        column.position,
                        "a table on a new topic has no computed columns, and its metadata columns must be VIRTUAL",
                    );
                }
            }
        }
        let format = written.get("format").or(written.get("value.format"));
        let url = match (format, &self.cluster.catalog) {
            (None | Some(AVRO), Some(catalog)) if is_avro => catalog.registry().at(name.position)?,
            _ => None,
        };
        let chosen = if url.is_some() { AVRO } else { "json" };
        if format.is_some_and(|it| it != chosen) {
            return fail(
                name.position,
                format!(
                    "the format of a new topic is 'json', or '{AVRO}' if there is a schema registry and Avro can represent the columns"
                ),
            );
        }

        let (connector, scopes) = match definition.primary_key.is_empty() {
            true => ("kafka", &["value."][..]),
            false => ("upsert-kafka", &["key.", "value."][..]),
        };
        let options = &mut definition.options;
        options.set("connector", connector);
        options.set("topic", &name.text);
        for scope in scopes {
            options.set(format!("{scope}format"), chosen);
            if let Some(url) = &url {
                options.set(format!("{scope}{AVRO}.url"), url);
                options.set(format!("{scope}{AVRO}.timestamp_mapping.legacy"), "false");
            }
        }

        let no_hints = Options::default();
        self.create(
            &name,
            false,
            Object::Table {
                definition,
                like: None,
                query: None,
            },
        )?;
        self.scan(&name, &no_hints, false)?;
        self.connectors
            .sink(&self.stored(&name, &no_hints, true)?.0)
            .at(name.position)?;
        let (table, _) = self.stored(&name, &no_hints, false)?;
        for column in table.columns.iter().filter(|it| it.metadata.is_none()) {
            check_column(&table, &column.field()).at(name.position)?;
        }
        Ok((
            Table {
                name: name.text,
                ..table
            },
            partitions,
        ))
    }
}
