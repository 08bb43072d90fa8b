//! Which columns a record's key, value and metadata hold.

use flow_connector_api::table::{metadata_columns, physical_columns};
use flow_format::Format;
use flow_model::{Changelog, DataType, Field, Options};
use flow_plan::Table;
use flow_sql::{DERIVED_KEY, HIDDEN_KEY, ROW_PER_RECORD, WIDE_KEY};

use super::registry;

/// A metadata column of a Kafka table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Metadata {
    Topic,
    Partition,
    Offset,
    LeaderEpoch,
    Timestamp,
    TimestampType,
    Headers,
    /// The value and the headers as text, as queries show them.
    ValueText,
    HeadersText,
    /// A key of the value's format.
    Format,
}

/// Precedes the metadata keys of the value's format.
const FORMAT_PREFIX: &str = "value.";

impl Metadata {
    const KEYS: [(&str, Self); 9] = [
        ("topic", Self::Topic),
        ("partition", Self::Partition),
        ("offset", Self::Offset),
        ("leader-epoch", Self::LeaderEpoch),
        ("timestamp", Self::Timestamp),
        ("timestamp-type", Self::TimestampType),
        ("headers", Self::Headers),
        ("value-text", Self::ValueText),
        ("headers-text", Self::HeadersText),
    ];

    fn parse(key: &str) -> Result<Self, String> {
        if key.starts_with(FORMAT_PREFIX) {
            return Ok(Self::Format);
        }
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
}

pub(crate) fn metadata_type(options: &Options, key: &str, write: bool) -> Result<DataType, String> {
    Ok(match Metadata::parse(key)? {
        Metadata::Topic => DataType::String,
        Metadata::Timestamp => DataType::TimestampLtz(3),
        Metadata::Headers => DataType::map(DataType::String, DataType::Bytes),
        _ if write => {
            return Err("only 'topic', 'timestamp' and 'headers' can be written; declare the column VIRTUAL".to_owned());
        }
        Metadata::Partition | Metadata::LeaderEpoch => DataType::Int,
        Metadata::Offset => DataType::BigInt,
        Metadata::TimestampType | Metadata::ValueText => DataType::String,
        Metadata::HeadersText => DataType::map(DataType::String, DataType::String),
        Metadata::Format => {
            Format::metadata_type(value_format(options)?.0, &key[FORMAT_PREFIX.len()..])?
        }
    })
}

/// Its name, and the prefix of its options.
fn value_format(options: &Options) -> Result<(&str, &'static str), String> {
    match (options.get("format"), options.get("value.format")) {
        // With both, Flink takes the first.
        (Some(name), _) => Ok((name, "")),
        (None, Some(name)) => Ok((name, "value.")),
        (None, None) => {
            Err("one of the options 'format' and 'value.format' is required".to_owned())
        }
    }
}

/// The key or the value.
pub(super) struct Part {
    pub(super) format: Format,
    /// The column of each of the format's fields.
    pub(super) columns: Vec<usize>,
    /// Whether, instead, one ROW column holds all its fields.
    pub(super) is_row: bool,
}

/// Assigns the columns of a table to the key, the value and the metadata of its records.
pub(super) struct Layout {
    pub(super) key: Option<Part>,
    pub(super) value: Part,
    pub(super) metadata: Vec<(usize, Metadata)>,
    pub(super) width: usize,
    pub(super) primary_key: Vec<usize>,
    pub(super) is_upsert: bool,
    /// Whether a record without a value is a row too, and parts that no column needs are not read.
    pub(super) has_row_per_record: bool,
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
        let (name, scope) = value_format(options)?;
        let columns: Vec<usize> = physical_columns(table)
            .filter(|index| includes_key || key.iter().all(|key| !key.columns.contains(index)))
            .collect();
        let has_row_per_record = options.flag(ROW_PER_RECORD, false)?;
        let fields = columns.iter().map(|index| {
            let mut field = table.columns[*index].field();
            if has_row_per_record {
                field.name = flow_sql::field_of_column(&field.name).to_owned();
            }
            field
        });
        let mut format = Format::with_registry(name, scope, options, fields.collect(), |prefix| {
            registry::bind(options, prefix, "value")
        })?
        .with_primary_key(
            table
                .primary_key
                .iter()
                .map(|at| table.columns[*at].name.clone()),
        );
        for key in table
            .columns
            .iter()
            .filter_map(|column| column.metadata.as_ref()?.strip_prefix(FORMAT_PREFIX))
        {
            format.append_metadata(key)?;
        }
        if is_upsert && format.changelog() != Changelog::Append {
            return Err(format!(
                "'upsert-kafka' needs an insert-only value format, which '{name}' is not"
            ));
        }
        if has_row_per_record && format.changelog() != Changelog::Append {
            return Err(format!("'{ROW_PER_RECORD}' needs a format without updates"));
        }
        Ok(Self {
            key,
            has_row_per_record,
            value: Part {
                format,
                columns,
                is_row: false,
            },
            metadata: metadata_columns(table, Metadata::parse)?,
            width: table.columns.len(),
            primary_key: table.primary_key.clone(),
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
    let is_one_row = is_upsert && options.flag(DERIVED_KEY, false)?;
    if columns.is_empty() && !is_one_row {
        return match options.get("key.format") {
            _ if is_upsert => Err("an 'upsert-kafka' table needs a PRIMARY KEY".to_owned()),
            Some(_) => Err("option 'key.format' requires 'key.fields'".to_owned()),
            None => Ok(None),
        };
    }
    if options.get(HIDDEN_KEY).is_some() {
        options.choice(HIDDEN_KEY, &["hash", "constant"])?;
        if !is_upsert || columns.len() != 1 {
            return Err(format!(
                "option '{HIDDEN_KEY}' needs 'upsert-kafka' and a PRIMARY KEY of one column"
            ));
        }
    }
    let is_wide = is_upsert && options.flag(WIDE_KEY, false)?;
    let fields = columns.iter().map(|index| {
        let mut field = table.columns[*index].field();
        field.data_type = match field.data_type {
            DataType::Decimal(_, scale) if is_wide => DataType::Decimal(38, scale),
            integer if is_wide && integer.is_integer() => DataType::BigInt,
            other => other,
        };
        let name = field
            .name
            .strip_prefix(prefix)
            .ok_or_else(|| format!("key column `{}` lacks the prefix '{prefix}'", field.name))?;
        field.name = name.to_owned();
        Ok(field)
    });
    let mut fields = fields.collect::<Result<Vec<_>, String>>()?;
    let is_row = options.flag("key.as-row", false)?;
    if is_row {
        let [
            Field {
                data_type: DataType::Row(members),
                ..
            },
        ] = &fields[..]
        else {
            return Err("option 'key.as-row' needs one key column, of a ROW type".to_owned());
        };
        fields = members.to_vec();
    }

    let name = options.required("key.format")?;
    let format = Format::with_registry(name, "key.", options, fields, |prefix| {
        registry::bind(options, prefix, "key")
    })?;
    if format.changelog() != Changelog::Append {
        return Err(format!("'{name}' cannot be a key format"));
    }
    Ok(Some(Part {
        format,
        columns,
        is_row,
    }))
}
