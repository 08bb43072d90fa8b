//! Gives a sink the rows of a table in the form that it takes, so that its destination equals the table.

use std::borrow::Cow;
use std::collections::BTreeMap;

use flow_connector_api::sink::{ByKey, Deletions, Effect, TableRows};
use flow_connector_api::{Error, Record, Result};
use flow_format::{Encoder, Format};
use flow_kafka::table::{RowReader, TableFormat};
use flow_model::{Changelog, DataType, Field, Kind, Options, Row, Value, print_value};
use flow_plan::{Column, Table};
use serde_json::json;
use serde_json::value::RawValue;

use crate::catalog::contents::Contents;

/// The `op` of a TRUNCATE, as JSON.
const TRUNCATE: &str = r#""t""#;

/// Returns the column that is the key of a view whose query selects none.
pub(super) fn hidden_key(table: &Table) -> Option<&str> {
    Some(&table.columns[flow_sql::hidden_key(table)?].name)
}

/// Returns whether the rows of a table replace each other. Fails if they change, and no key tells which.
pub(super) fn has_key(table: &Table) -> Result<bool> {
    match TableFormat::parse(table)?.changelog() {
        Changelog::Append => Ok(false),
        _ if !table.primary_key.is_empty() => Ok(true),
        _ => Err(format!(
            "the rows of table `{}` change, but no column is their key, so its copy could not follow; \
             CREATE OR REPLACE MATERIALIZED VIEW gives it one, and a declared table needs a PRIMARY KEY",
            table.name
        )
        .into()),
    }
}

/// Converts the records of a table's topic.
pub(super) enum Conversion {
    Rows(Box<Rows>),
    /// The events of a captured table become the documents of its rows.
    Captured,
}

/// The formats of a table with a stored definition, and of its converted records.
pub(super) struct Rows {
    reader: RowReader,
    form: TableRows,
    source: String,
    value: Object,
    key: Option<Object>,
}

/// Writes some columns as a JSON object.
struct Object {
    encoder: Encoder,
    /// The index of each column, with its type if it is written as PostgreSQL's text.
    columns: Vec<(usize, Option<DataType>)>,
}

/// Returns a value as PostgreSQL writes them.
fn postgres_text(value: &Value, data_type: &DataType) -> String {
    match (value, data_type) {
        (Value::Bytes(bytes), _) => {
            let digits = bytes.iter().map(|it| format!("{it:02x}"));
            format!("\\x{}", String::from_iter(digits))
        }
        (Value::List(items), DataType::Array(element)) => {
            let item = |it: &Value| match (it, &**element) {
                (Value::Null, _) => "NULL".to_owned(),
                (_, DataType::Array(_)) => postgres_text(it, element),
                _ => format!(
                    "\"{}\"",
                    postgres_text(it, element)
                        .replace('\\', "\\\\")
                        .replace('"', "\\\"")
                ),
            };
            format!("{{{}}}", Vec::from_iter(items.iter().map(item)).join(","))
        }
        _ => {
            let mut text = Vec::new();
            print_value(&mut text, value, data_type);
            String::from_utf8_lossy(&text).into_owned()
        }
    }
}

/// Whether a database sink needs PostgreSQL's text for a type, and not its form in JSON.
fn has_own_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => !matches!(**element, DataType::Row(_) | DataType::Map(..)),
        // The sink takes a number for a float, which a database may round.
        other => matches!(other, DataType::Bytes | DataType::Decimal(..)),
    }
}

impl Object {
    fn new(table: &Table, indexes: impl Iterator<Item = usize>, form: TableRows) -> Result<Self> {
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for at in indexes {
            let Field {
                name,
                mut data_type,
                ..
            } = table.columns[at].field();
            let is_text = form == TableRows::Events && has_own_text(&data_type);
            columns.push((
                at,
                is_text.then(|| std::mem::replace(&mut data_type, DataType::String)),
            ));
            fields.push(Field::new(name, data_type));
        }
        let timestamps = match form {
            TableRows::Events => "SQL",
            TableRows::Documents => "ISO-8601",
        };
        let options = Options::from_iter([
            ("json.encode.decimal-as-plain-number", "true"),
            ("json.timestamp-format.standard", timestamps),
        ]);
        let encoder = Format::new("json", "", &options, fields)?.encoder();
        Ok(Self { encoder, columns })
    }

    fn encode(&self, row: &Row) -> Result<Vec<u8>, String> {
        let values = self
            .columns
            .iter()
            .map(|(at, as_text)| match (&row.values[*at], as_text) {
                (value, Some(data_type)) if !value.is_null() => {
                    Value::string(postgres_text(value, data_type))
                }
                (value, _) => value.clone(),
            });
        let mut text = Vec::new();
        let encoded = self
            .encoder
            .encode(Kind::Insert, &Vec::from_iter(values), &mut text);
        encoded.map(|_| text).map_err(|error| error.to_string())
    }
}

impl Rows {
    fn convert(&self, record: &Record, row: &Row) -> Result<Record, String> {
        let after = row
            .kind
            .adds()
            .then(|| self.value.encode(row))
            .transpose()?;
        let value = match self.form {
            TableRows::Documents => after,
            TableRows::Events => {
                let op = if after.is_some() { "c" } else { "d" };
                let start = format!(r#"{{"op":"{op}","source":{},"after":"#, self.source);
                Some([start.as_bytes(), after.as_deref().unwrap_or(b"null"), b"}"].concat())
            }
        };
        Ok(Record {
            key: self.key.as_ref().map(|it| it.encode(row)).transpose()?,
            ..record.with_value(value)
        })
    }
}

impl Conversion {
    /// Returns `None` if the sink takes the records as they are.
    pub(super) fn new(contents: &Contents, form: TableRows) -> Result<Option<Self>> {
        let table = match (contents, form) {
            (Contents::Rows(table), _) => table,
            (Contents::Captured { key, .. }, TableRows::Documents) if !key.is_empty() => {
                return Ok(Some(Self::Captured));
            }
            (Contents::Captured { .. } | Contents::Records, _) => return Ok(None),
        };
        // The id of a document has its hidden key.
        let omitted = hidden_key(table).filter(|_| form == TableRows::Documents);
        let is_stored = |it: &Column| it.metadata.is_none() && Some(&*it.name) != omitted;
        let stored = (0..table.columns.len()).filter(|at| is_stored(&table.columns[*at]));
        let key =
            has_key(table)?.then(|| Object::new(table, table.primary_key.iter().copied(), form));
        Ok(Some(Self::Rows(Box::new(Rows {
            reader: RowReader::new(&TableFormat::parse(table)?),
            form,
            source: json!({"table": table.name, "has_plain_values": true}).to_string(),
            value: Object::new(table, stored, form)?,
            key: key.transpose()?,
        }))))
    }

    /// Whether the rows replace each other by their keys.
    pub(super) fn has_key(&self) -> bool {
        match self {
            Self::Rows(rows) => rows.key.is_some(),
            Self::Captured => true,
        }
    }

    /// The inner error is a bad record.
    pub(super) fn apply(&mut self, record: &Record) -> Result<Result<Vec<Record>, String>> {
        let Self::Rows(rows) = self else {
            return Ok(document_of_event(record));
        };
        let changes = rows.reader.read(record).map_err(|error| match error {
            flow_state::Error::Interrupted(cause) => Error::Unavailable(cause),
            other => Error::Failed(other.to_string()),
        })?;
        Ok(changes.and_then(|all| all.iter().map(|it| rows.convert(record, it)).collect()))
    }
}

/// Returns the members of a JSON object.
fn members(json: &[u8]) -> serde_json::Result<BTreeMap<Cow<'_, str>, &RawValue>> {
    serde_json::from_slice(json)
}

/// Whether a record is a row as a JSON object with a key, and not an event or a statement about one.
pub(super) fn is_plain_row(record: &Record) -> bool {
    let key = record.key.as_deref().and_then(|it| str::from_utf8(it).ok());
    let Some(Ok(members)) = record.value.as_deref().map(members) else {
        return false;
    };
    let others: [&[&str]; 4] = [
        &["op", "source"],
        &["schema", "payload"],
        &["Insert"],
        &["Upsert"],
    ];
    key.is_some_and(|it| !it.contains('\0'))
        && !others
            .iter()
            .any(|names| names.iter().all(|it| members.contains_key(*it)))
}

/// The deletions of a captured table whose rows become documents.
pub(super) struct CapturedKeys;

impl Deletions for CapturedKeys {
    fn is_truncation(&self, record: &Record) -> bool {
        // The search spares other records a second parse.
        let value = record.value.as_deref().unwrap_or_default();
        str::from_utf8(value).is_ok_and(|it| it.contains(TRUNCATE))
            && members(value).is_ok_and(|it| it.get("op").is_some_and(|it| it.get() == TRUNCATE))
    }

    fn effect(&self, record: &Record) -> Effect {
        match self.is_truncation(record) {
            true => Effect::Other,
            false => ByKey.effect(record),
        }
    }
}

/// A TRUNCATE gives no record, because the sink deletes its documents by their stored keys.
fn document_of_event(record: &Record) -> Result<Vec<Record>, String> {
    let Some(value) = &record.value else {
        return Ok(vec![record.clone()]);
    };
    let event =
        members(value).map_err(|cause| format!("the record is no change event: {cause}"))?;
    let member = |name: &str| {
        event
            .get(name)
            .map(|it| it.get())
            .filter(|it| *it != "null")
    };
    if member("op") == Some(TRUNCATE) {
        return Ok(Vec::new());
    }
    let after = member("after").map(|it| it.as_bytes().to_vec());
    Ok(vec![record.with_value(after)])
}
