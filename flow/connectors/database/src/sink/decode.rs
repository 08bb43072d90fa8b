//! Records as changes: Fluvio's `Insert` and `Upsert`, and Debezium's envelopes.

use std::borrow::Cow;
use std::rc::Rc;

use flow_cdc::envelope::Source;
use flow_connector_api::{Error, Record, Result};
use flow_transforms::json::{Members, Str};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::destination::{Destination, find};
use super::draft::{Draft, boolean, utf8};
use super::envelope::{Envelope, EnvelopeReader, Hints};
use super::{Database, Dialect, OFFSETS_TABLE};
use crate::change::{Action, Change, Children, Shape};

const EXPECTED: &str =
    "expected an Insert or Upsert, which the transform json-sql makes, or a Debezium envelope";
pub(super) const WRAPPED_TOMBSTONE: &[u8] = br#"{"schema":null,"payload":null}"#;
/// The shapes of the latest records are shared instead of built again.
const SHAPES_MAX: usize = 8;

/// The top-level members of a record, in any of the accepted formats.
#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow, rename = "Insert")]
    insert: Option<Operation<'a>>,
    #[serde(borrow, rename = "Upsert")]
    upsert: Option<Operation<'a>>,
    #[serde(borrow)]
    op: Option<Str<'a>>,
    #[serde(borrow)]
    after: Option<Members<'a>>,
    #[serde(borrow)]
    source: Option<Source<'a>>,
    #[serde(default)]
    has_other_tables: bool,
    #[serde(default)]
    is_of_unread_table: bool,
    /// Kafka Connect's JSON converter can wrap an envelope in these two.
    #[serde(borrow)]
    schema: Option<&'a RawValue>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
}

/// The body of Fluvio's `Insert` or `Upsert`.
#[derive(Deserialize)]
struct Operation<'a> {
    #[serde(borrow)]
    table: Cow<'a, str>,
    #[serde(borrow)]
    values: Vec<Typed<'a>>,
    #[serde(borrow, default)]
    uniq_idx: Cow<'a, str>,
}

/// One column's value in an operation, with its declared type.
#[derive(Deserialize)]
struct Typed<'a> {
    #[serde(borrow)]
    column: Cow<'a, str>,
    #[serde(borrow)]
    raw_value: Option<Str<'a>>,
    r#type: Type,
}

/// The column types of Fluvio's SQL model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum Type {
    Bool,
    Char,
    SmallInt,
    Int,
    BigInt,
    Float,
    DoublePrecision,
    Text,
    Bytes,
    Numeric,
    Timestamp,
    Date,
    Time,
    Uuid,
    Json,
}

/// Converts the records of a topic to changes of tables.
pub(super) struct Decoder<'a> {
    pub(super) dialect: Dialect,
    /// Replaces the table that a record names.
    pub(super) table: Option<&'a str>,
    /// The key column of a view whose query selects no key.
    pub(super) hidden_key: Option<String>,
    shapes: Vec<Rc<Shape>>,
    pub(super) envelopes: EnvelopeReader<'a>,
    /// How many are read. With several, only the records of one key are in order.
    pub(super) partitions: usize,
}

/// Takes the message out of its wrapper, if it has one. None for a wrapped tombstone.
fn parse(value: &[u8]) -> Result<Option<Message<'_>>, String> {
    let read = |text| {
        serde_json::from_str::<Message<'_>>(text).map_err(|cause| format!("{EXPECTED}: {cause}"))
    };
    let message = read(utf8(value)?)?;
    match (&message.op, message.schema, message.payload) {
        (None, schema, Some(payload)) => Ok(Some(Message {
            schema,
            ..read(payload.get())?
        })),
        _ if value == WRAPPED_TOMBSTONE => Ok(None),
        _ => Ok(Some(message)),
    }
}

/// Returns the `op` of a record that is an envelope.
pub(super) fn operation(record: &Record) -> Option<Cow<'_, str>> {
    Some(parse(record.value.as_deref()?).ok()??.op?.0)
}

/// Returns the `op` and the `source` of a record that is an envelope.
pub(super) fn origin(record: &Record) -> Option<(Cow<'_, str>, Source<'_>)> {
    let message = parse(record.value.as_deref()?).ok()??;
    Some((message.op?.0, message.source?))
}

impl<'a> Decoder<'a> {
    pub(super) fn new(dialect: Dialect, table: Option<&'a str>, hints: Hints<'a>) -> Self {
        Self {
            dialect,
            table,
            hidden_key: None,
            shapes: Vec::new(),
            envelopes: EnvelopeReader::new(dialect, hints),
            partitions: 0,
        }
    }

    /// Decodes a record. Returns `None` for a tombstone.
    pub(super) async fn decode<'r>(
        &mut self,
        record: &'r Record,
        destination: &mut Destination,
        database: &mut dyn Database,
    ) -> Result<Option<Change<'r>>> {
        let message = record.value.as_deref().map_or(Ok(None), parse);
        match message.map_err(Error::Rejected)? {
            Some(message) => self
                .change(message, record, destination, database)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    async fn change<'r>(
        &mut self,
        message: Message<'r>,
        record: &'r Record,
        destination: &mut Destination,
        database: &mut dyn Database,
    ) -> Result<Change<'r>> {
        let draft = match message {
            Message {
                insert: Some(operation),
                ..
            } => self.operation(Action::Insert, operation),
            Message {
                upsert: Some(operation),
                ..
            } => self.operation(Action::Upsert, operation),
            Message {
                op: Some(Str(op)),
                source: Some(origin),
                after,
                has_other_tables,
                is_of_unread_table,
                schema,
                ..
            } => {
                let Some(source_table) = origin.table.clone() else {
                    return Err(Error::Rejected(format!(
                        "{EXPECTED}: missing field `table`"
                    )));
                };
                let envelope = Envelope {
                    is_ordered: self.partitions <= 1,
                    op,
                    source_table,
                    origin,
                    after,
                    schema,
                    shares_table: has_other_tables && self.table.is_some(),
                    is_of_unread_table,
                };
                let table = self
                    .table
                    .map_or_else(|| envelope.table(self.dialect), str::to_owned);
                let columns = destination.load(database, &table, envelope.column_names());
                let columns = columns.await?;
                // Every later change has the column too, so skipping would lose them all.
                let missing = envelope
                    .column_names()
                    .enumerate()
                    .find(|(at, name)| find(columns, name, *at).is_none());
                if let Some((_, name)) = missing.filter(|_| !columns.is_empty()) {
                    if self.hidden_key.as_deref() == Some(name) {
                        return Err(Error::Unavailable(format!(
                            "the view selects no key, so table {table} needs its column {name}; the connector continues after \
                             ALTER TABLE {table} ADD COLUMN {name} varchar(32) UNIQUE"
                        )));
                    }
                    return Err(Error::Unavailable(format!(
                        "table {table} has no column {name:?}, which the source table has; the connector continues after ALTER TABLE {table} ADD COLUMN"
                    )));
                }
                let draft = self.envelopes.read(&envelope, record, &table, columns);
                let draft = draft.map_err(|cause| format!("table {table}: {cause}"));

                let children = match (self.table, envelope.origin.has_children) {
                    (None, true) => Children::Excluded,
                    (None, false) | (Some(_), _) => Children::IfRouted,
                };
                draft.map(|draft| Draft { children, ..draft })
            }
            _ => Err(EXPECTED.to_owned()),
        };

        let draft = draft.map_err(Error::Rejected)?;
        Ok(Change {
            shape: self.shape(&draft).map_err(Error::Rejected)?,
            values: draft.values,
        })
    }

    fn shape(&mut self, draft: &Draft<'_>) -> Result<Rc<Shape>, String> {
        let table = self.table.unwrap_or(&draft.table);
        let known = self.shapes.iter().find(|shape| {
            (shape.action, &shape.key, &shape.binary) == (draft.action, &draft.key, &draft.binary)
                && (&*shape.table, shape.children) == (table, draft.children)
                && shape.columns == draft.columns
        });
        if let Some(shape) = known {
            return Ok(Rc::clone(shape));
        } else if table.to_lowercase().contains(OFFSETS_TABLE) {
            return Err(format!("records must not write to {OFFSETS_TABLE}"));
        } else if draft.columns.is_empty() && draft.action != Action::Delete {
            return Err("the record has no columns".to_owned());
        }
        let shape = Rc::new(Shape {
            action: draft.action,
            table: table.to_owned(),
            children: draft.children,
            columns: draft.columns.iter().map(Cow::to_string).collect(),
            key: draft.key.clone(),
            binary: draft.binary.clone(),
        });
        self.shapes.truncate(SHAPES_MAX - 1);
        self.shapes.insert(0, Rc::clone(&shape));
        Ok(shape)
    }

    fn operation<'r>(&self, action: Action, operation: Operation<'r>) -> Result<Draft<'r>, String> {
        let mut draft = Draft::new(action, operation.table, operation.values.len());
        for Typed {
            column,
            raw_value,
            r#type,
        } in operation.values
        {
            let cell = raw_value.map(|text| text.0);
            let invalid = || format!("the value of column {column:?} is not a valid {type:?}");
            let cell = match (cell.as_deref(), r#type) {
                (None, _) | (_, Type::Text | Type::Char | Type::Bytes) => cell,
                // The hub's json-sql has no other way to say NULL.
                (Some("null"), _) => None,
                (Some(text), Type::Bool) => match &*text.to_lowercase() {
                    "true" | "t" | "1" => boolean(self.dialect, true),
                    "false" | "f" | "0" => boolean(self.dialect, false),
                    _ => return Err(invalid()),
                },
                (Some(text), Type::SmallInt | Type::Int | Type::BigInt) => {
                    text.trim().parse::<i64>().map_err(|_| invalid())?;
                    cell
                }
                (Some(text), Type::Float | Type::DoublePrecision | Type::Numeric) => {
                    text.trim().parse::<f64>().map_err(|_| invalid())?;
                    cell
                }
                (_, Type::Timestamp | Type::Date | Type::Time | Type::Uuid | Type::Json) => cell,
            };
            draft
                .binary
                .extend((r#type == Type::Bytes).then_some(draft.columns.len()));
            draft.columns.push(column);
            draft.values.push(cell);
        }
        if action == Action::Upsert {
            draft.set_key(operation.uniq_idx.split(',').map(str::trim))?;
        }
        Ok(draft)
    }
}
