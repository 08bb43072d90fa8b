//! The definition with which the rows in a sink were written.

use std::collections::BTreeMap;

use flow_kafka::table::{is_kafka, is_plain_kafka};
use flow_model::DataType;
use flow_plan::Table;
use serde::{Deserialize, Serialize};

use super::tables::PublishedTable;

/// The columns, the key and the formats of a sink, without addresses and credentials.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Shape(pub(crate) PublishedTable);

impl std::fmt::Debug for Shape {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shape").finish_non_exhaustive()
    }
}

/// The options that decide how rows are encoded.
fn encoding(table: &Table) -> BTreeMap<&str, &str> {
    let options = table.options.iter();
    options
        .filter(|(key, _)| {
            !key.ends_with("ignore-parse-errors") && !key.ends_with("fail-on-missing-field")
        })
        .map(|(key, value)| (key.strip_prefix("value.").unwrap_or(key), value))
        .collect()
}

/// Whether all values of the type `old` are values of `new`, in every format with a schema.
fn widens(old: &DataType, new: &DataType) -> bool {
    match (old.digits(), new.digits()) {
        (Some(from), Some(to)) => {
            old.is_integer() == new.is_integer() && from.0 <= to.0 && from.1 == to.1
        }
        _ => old == new || (old.is_approximate() && *new == DataType::Double),
    }
}

/// Whether a record that Avro or JSON has written with the type `old` can be read as `new`, with the
/// same value. A sum has 38 digits at any scale. Only JSON writes an integer as it does a decimal.
fn is_promoted(old: &DataType, new: &DataType, is_json: bool) -> bool {
    use DataType as T;
    match (old, new) {
        (T::Array(old), T::Array(new)) => widens(old, new) || is_promoted(old, new, is_json),
        (_, T::Decimal(new_digits, new_places)) if is_json || !old.is_integer() => {
            old.digits().is_some_and(|(digits, places)| {
                places <= *new_places
                    && (digits - places <= new_digits - new_places || *new_digits == 38)
            })
        }
        (T::Timestamp(old), T::Timestamp(new)) | (T::TimestampLtz(old), T::TimestampLtz(new)) => {
            old <= new
        }
        _ => old.is_integer() && *new == T::Double,
    }
}

impl Shape {
    pub(crate) fn of(table: &Table) -> Self {
        let mut public = table.clone();
        if !is_kafka(table) {
            public.options = table
                .options
                .iter()
                .filter(|(key, _)| *key == "format")
                .collect();
        }
        Self(PublishedTable::of(&public))
    }

    pub(crate) fn table(&self, name: &str) -> Result<Table, String> {
        self.0.to_table(name)
    }

    /// Returns this definition and that of `table` in the same form.
    fn beside(&self, table: &Table) -> Option<(Table, Table)> {
        self.table("").ok().zip(Self::of(table).table("").ok())
    }

    /// Returns this definition with the addresses and credentials of `current`.
    pub(crate) fn connected_as(&self, current: &Table) -> Result<Table, String> {
        let (mut table, public) = (self.table(&current.name)?, Self::of(current).table("")?);
        for (key, value) in current.options.iter() {
            if public.options.get(key).is_none() {
                table.options.set(key, value);
            }
        }
        Ok(table)
    }

    /// Whether `table` stores the same values in another form.
    pub(crate) fn differs_from(&self, table: &Table) -> bool {
        let columns = |table: &Table| {
            let columns = table.columns.iter().cloned();
            Vec::from_iter(columns.map(|it| (it.name, it.data_type, it.metadata)))
        };
        self.beside(table).is_some_and(|(old, new)| {
            columns(&old) != columns(&new)
                || old.primary_key != new.primary_key
                || encoding(&old) != encoding(&new)
        })
    }

    /// Whether the stored rows are valid rows of `table`, which at most has wider integers.
    pub(crate) fn serves(&self, table: &Table) -> bool {
        let (mut narrowed, Ok(old)) = (table.clone(), self.table("")) else {
            return true;
        };
        let has_fixed_widths = table
            .options
            .iter()
            .any(|(key, value)| key.ends_with("format") && matches!(value, "raw" | "protobuf"));
        for (new, old) in narrowed.columns.iter_mut().zip(old.columns) {
            if old.data_type.is_integer()
                && widens(&old.data_type, &new.data_type)
                && !has_fixed_widths
            {
                new.data_type = old.data_type;
            }
        }
        !self.differs_from(&narrowed)
    }

    /// Names what keeps the rows of `table` from replacing those of this definition. If the
    /// destination `has_schema`, its columns can only be widened.
    pub(crate) fn conflict(&self, table: &Table, has_schema: bool) -> Option<String> {
        let (old, new) = self.beside(table)?;
        let [before, after] = [&old, &new].map(encoding);
        let mut options = before.keys().chain(after.keys());
        let is_fixed = |key: &str| matches!(key, "connector" | "format") || key.starts_with("key.");
        if let Some(key) = options.find(|key| is_fixed(key) && before.get(*key) != after.get(*key))
        {
            return Some(format!("option '{key}'"));
        }

        // Other formats encode a wider number as another key.
        let may_widen = after
            .get("key.format")
            .is_none_or(|it| matches!(*it, "json" | "csv"));
        let is_wide = after.contains_key(flow_sql::WIDE_KEY);
        let mut keys = old.primary_key.iter().zip(&new.primary_key);
        let has_same_key = old.primary_key.len() == new.primary_key.len()
            && keys.all(|(from, to)| {
                let (from, to) = (&old.columns[*from], &new.columns[*to]);
                let is_wider = ((may_widen && from.data_type.is_integer())
                    || (is_wide && from.data_type.digits().is_some()))
                    && widens(&from.data_type, &to.data_type);
                from.name == to.name && (from.data_type == to.data_type || is_wider)
            });
        if !has_same_key && !is_plain_kafka(&new.options) {
            return Some("primary key".to_owned());
        }
        let is_json = matches!(after.get("format"), Some(&("json" | "debezium-json")));
        let retyped = new.columns.iter().find(|to| {
            let mut earlier = old.columns.iter().filter(|from| from.name == to.name);
            earlier.any(|from| {
                let fits = matches!(to.data_type, DataType::Row(_))
                    || widens(&from.data_type, &to.data_type)
                    || (is_kafka(table) && is_promoted(&from.data_type, &to.data_type, is_json));
                !fits
            })
        });
        retyped
            .filter(|_| has_schema)
            .map(|it| format!("type of column `{}`", it.name))
    }
}
