//! Which columns a record's key, value and metadata hold.

use flow_format::Format;
use flow_model::{Changelog, DataType};
use flow_plan::Table;

use crate::connectors::{field, metadata_columns, physical_columns};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metadata {
    Topic,
    Partition,
    Offset,
    LeaderEpoch,
    Timestamp,
    TimestampType,
    Headers,
}

impl Metadata {
    const KEYS: [(&str, Self); 7] = [
        ("topic", Self::Topic),
        ("partition", Self::Partition),
        ("offset", Self::Offset),
        ("leader-epoch", Self::LeaderEpoch),
        ("timestamp", Self::Timestamp),
        ("timestamp-type", Self::TimestampType),
        ("headers", Self::Headers),
    ];

    pub(crate) fn parse(key: &str) -> Result<Self, String> {
        let found = Self::KEYS
            .iter()
            .find(|(name, _)| *name == key)
            .map(|(_, metadata)| *metadata);
        found.ok_or_else(|| {
            format!(
                "metadata key '{key}' is not supported; use one of: {}",
                Self::KEYS.map(|(name, _)| name).join(", ")
            )
        })
    }

    pub(crate) fn data_type(self, write: bool) -> Result<DataType, String> {
        Ok(match self {
            Self::Topic => DataType::String,
            Self::Timestamp => DataType::TimestampLtz(3),
            Self::Headers => DataType::map(DataType::String, DataType::Bytes),
            _ if write => return Err("only 'topic', 'timestamp' and 'headers' can be written; declare the column VIRTUAL".to_owned()),
            Self::Partition | Self::LeaderEpoch => DataType::Int,
            Self::Offset => DataType::BigInt,
            Self::TimestampType => DataType::String,
        })
    }
}

/// The key or the value.
pub(super) struct Part {
    pub(super) format: Format,
    /// The column of each of the format's fields.
    pub(super) columns: Vec<usize>,
}

pub(super) struct Layout {
    pub(super) key: Option<Part>,
    pub(super) value: Part,
    pub(super) metadata: Vec<(usize, Metadata)>,
    pub(super) width: usize,
    pub(super) is_upsert: bool,
}

impl Layout {
    pub(super) fn parse(table: &Table, is_upsert: bool) -> Result<Self, String> {
        let options = &table.options;
        let prefix = options.get("key.fields-prefix").unwrap_or_default();
        let key = key_part(table, is_upsert, prefix)?;
        let includes_key = options.choice("value.fields-include", &["ALL", "EXCEPT_KEY"])? == "ALL";
        if includes_key && !prefix.is_empty() {
            return Err(
                "'key.fields-prefix' requires 'value.fields-include' = 'EXCEPT_KEY'".to_owned(),
            );
        }
        let (name, scope) = match (options.get("format"), options.get("value.format")) {
            (Some(name), None) => (name, ""),
            (None, Some(name)) => (name, "value."),
            _ => {
                return Err(
                    "exactly one of the options 'format' and 'value.format' is required".to_owned(),
                );
            }
        };
        let columns: Vec<usize> = physical_columns(table)
            .filter(|index| includes_key || key.iter().all(|key| !key.columns.contains(index)))
            .collect();
        let format = Format::new(
            name,
            scope,
            options,
            columns
                .iter()
                .map(|index| field(&table.columns[*index]))
                .collect(),
        )?;
        if is_upsert && format.changelog() != Changelog::Append {
            return Err(format!(
                "'upsert-kafka' needs an insert-only value format, which '{name}' is not"
            ));
        }
        Ok(Self {
            key,
            value: Part { format, columns },
            metadata: metadata_columns(table, Metadata::parse)?,
            width: table.columns.len(),
            is_upsert,
        })
    }

    pub(super) fn column_of(&self, wanted: Metadata) -> Option<usize> {
        self.metadata
            .iter()
            .find(|(_, metadata)| *metadata == wanted)
            .map(|(column, _)| *column)
    }
}

fn key_part(table: &Table, is_upsert: bool, prefix: &str) -> Result<Option<Part>, String> {
    let options = &table.options;
    let find = |name| {
        let found = physical_columns(table).find(|index| table.columns[*index].name == name);
        found.ok_or_else(|| {
            format!(
                "option 'key.fields': there is no physical column `{name}`; separate names with ';'"
            )
        })
    };
    let columns: Vec<usize> = match is_upsert {
        true => table.primary_key.clone(),
        false => super::list(options.get("key.fields").unwrap_or_default())
            .map(find)
            .collect::<Result<_, _>>()?,
    };
    if columns.is_empty() {
        return match options.get("key.format") {
            _ if is_upsert => Err("an 'upsert-kafka' table needs a PRIMARY KEY".to_owned()),
            Some(_) => Err("option 'key.format' requires 'key.fields'".to_owned()),
            None => Ok(None),
        };
    }
    let fields = columns.iter().map(|index| {
        let mut field = field(&table.columns[*index]);
        let name = field
            .name
            .strip_prefix(prefix)
            .ok_or_else(|| format!("key column `{}` lacks the prefix '{prefix}'", field.name))?;
        field.name = name.to_owned();
        Ok(field)
    });
    let name = options.required("key.format")?;
    let format = Format::new(
        name,
        "key.",
        options,
        fields.collect::<Result<_, String>>()?,
    )?;
    if format.changelog() != Changelog::Append {
        return Err(format!("'{name}' cannot be a key format"));
    }
    Ok(Some(Part { format, columns }))
}
