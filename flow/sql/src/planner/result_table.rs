//! `CREATE TABLE … AS` without a connector: the result is stored in a topic of the table's name.

use flow_model::{DataType, Options};

use super::Planner;
use super::cluster::Rules;
use super::hidden_key::{CONSTANT, HASH};
use crate::ast::{Name, Object, Statement, TableDefinition};
use crate::catalog::METADATA_COLUMNS;
use crate::{At, DERIVED_KEY, HIDDEN_KEY, KEY_COLUMN, OWNS_TOPIC, Result, WIDE_KEY};

pub(super) const AVRO: &str = "avro-confluent";

/// What `*` leaves out in the outermost query of a statement that writes a table. The metadata of a
/// topic's records describes them, and not the records that are made from them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Star {
    #[default]
    Everything,
    WithoutMetadata,
    WithoutMetadataAndKey,
}

impl Star {
    pub(super) fn omits(self, column: &str) -> bool {
        match self {
            Self::Everything => false,
            Self::WithoutMetadata => METADATA_COLUMNS.contains(&column),
            Self::WithoutMetadataAndKey => {
                column == KEY_COLUMN || METADATA_COLUMNS.contains(&column)
            }
        }
    }
}

/// Whether the records of a format are changes.
pub(super) fn has_changes(format: &str) -> bool {
    ["debezium-", "canal-", "maxwell-"]
        .iter()
        .any(|it| format.starts_with(it))
}

/// Whether an Avro schema can have this field.
pub(super) fn fits_avro(name: &str, data_type: &DataType) -> bool {
    let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name
        && match data_type {
            DataType::Timestamp(digits) | DataType::TimestampLtz(digits) => *digits <= 6,
            DataType::Array(inner) | DataType::Map(_, inner) => fits_avro(name, inner),
            DataType::Row(fields) => fields.iter().all(|it| fits_avro(&it.name, &it.data_type)),
            _ => true,
        }
}

impl Planner<'_> {
    /// Whether the cluster stores a table that is made from a query with these options.
    pub(crate) fn is_result_table(&self, definition: &TableDefinition) -> bool {
        self.cluster.catalog.is_some() && definition.options.get("connector").is_none()
    }

    /// Whether a statement creates such a table.
    pub(super) fn stores_result(&self, statement: &Statement) -> bool {
        let Statement::Create {
            name,
            object:
                Object::Table {
                    definition,
                    like: None,
                    query: Some(_),
                },
            ..
        } = statement
        else {
            return false;
        };
        self.is_result_table(definition) && !self.is_in_iceberg(name) && !self.is_in_hive(name)
    }

    /// Returns the secret for a hidden key, if the rows need one and the statement has not chosen another form.
    fn secret_for(&self, table: &TableDefinition, rows: usize) -> Option<String> {
        let node = self.node(rows);
        let has_key = !node.unique_keys.is_empty() && self.key_within(rows, &[]).is_none();
        let has_own_form = table.options.iter().any(|(key, value)| {
            key == "key.fields" || (key.ends_with("format") && has_changes(value))
        });
        let needs_key = node.updates && !has_key && table.primary_key.is_empty() && !has_own_form;
        let catalog = self.cluster.catalog.as_ref();
        catalog
            .filter(|_| needs_key && self.cluster.is_exact())?
            .key_secret()
    }

    /// Gives the table a key and the options for storing `rows`. Those that the statement has
    /// written win. Returns the rows with that key.
    pub(super) fn store_result(
        &mut self,
        name: &Name,
        table: &mut TableDefinition,
        mut rows: usize,
    ) -> Result<usize> {
        let mut options = Options::default();
        if let Some(secret) = self.secret_for(table, rows) {
            let is_one_row = self.key_within(rows, &[]).is_some();
            rows = self.with_hidden_key(rows, &secret).at(name.position)?;
            table.primary_key.push(Name {
                text: self.node(rows).columns[self.width(rows) - 1].name.clone(),
                qualifiers: Vec::new(),
                position: name.position,
            });
            options.set(HIDDEN_KEY, if is_one_row { CONSTANT } else { HASH });
            options.set("value.fields-include", "EXCEPT_KEY");
        }
        let node = self.node(rows);
        let derived_key = node.unique_keys.iter().min_by_key(|key| key.len());
        let derived_key = derived_key.filter(|_| node.updates && table.primary_key.is_empty());
        let is_upsert = derived_key.is_some() || !table.primary_key.is_empty();
        if let Some(key) = derived_key {
            let column = |at: &usize| Name {
                text: node.columns[*at].name.clone(),
                qualifiers: Vec::new(),
                position: name.position,
            };
            table.primary_key = key.iter().map(column).collect();
            options.set(DERIVED_KEY, "true");
        }
        options.set(
            "connector",
            if is_upsert { "upsert-kafka" } else { "kafka" },
        );
        options.set("topic", &name.text);
        options.set(OWNS_TOPIC, "true");

        let written = ["format", "value.format"].map(|key| table.options.get(key));
        let written = written.into_iter().flatten().next();
        let url = match (&self.cluster.catalog, written) {
            (_, None)
                if !node
                    .columns
                    .iter()
                    .all(|it| fits_avro(&it.name, &it.data_type)) =>
            {
                None
            }
            (Some(catalog), None | Some(AVRO)) => catalog.registry().at(name.position)?,
            _ => None,
        };
        let plain = if url.is_some() { AVRO } else { "json" };
        let mut formats = Vec::new();
        if is_upsert && table.options.get("key.format").is_none() {
            formats.push(("key.", plain.to_owned()));
            let has_number = node.columns.iter().any(|column| {
                column.data_type.digits().is_some()
                    && table.primary_key.iter().any(|it| it.text == column.name)
            });
            if has_number
                && url.is_some()
                && self.cluster.catalog.iter().any(|it| it.has_wide_keys())
            {
                options.set(WIDE_KEY, "true");
            }
        }
        match written {
            Some(_) => {}
            None if node.updates && !is_upsert => {
                formats.push(("value.", format!("debezium-{plain}")))
            }
            None => formats.push(("value.", plain.to_owned())),
        }
        for (scope, format) in formats {
            if let Some(url) = &url {
                options.set(format!("{scope}{format}.url"), url);
                options.set(format!("{scope}{format}.timestamp_mapping.legacy"), "false");
            }
            options.set(format!("{scope}format"), format);
        }

        let mut columns = node.columns.iter();
        let has_key = columns.any(|it| it.name == KEY_COLUMN && it.data_type == DataType::String);
        if has_key
            && !node.updates
            && !is_upsert
            && node.columns.len() > 1
            && table.options.get("key.format").is_none()
        {
            options.set("key.format", "raw");
            options.set("key.raw.escape-binary", "true");
            options.set("key.fields", KEY_COLUMN);
            options.set("value.fields-include", "EXCEPT_KEY");
        }
        table.options = options.iter().chain(table.options.iter()).collect();
        table.rules = match self.cluster.rules {
            Rules::Flink => Rules::Flink,
            Rules::Query | Rules::Stream => Rules::Query,
        };
        Ok(rows)
    }
}
