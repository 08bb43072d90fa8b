//! Envelopes as changes. Those of `postgres-source` hold PostgreSQL's text, and all others
//! Debezium's encodings. Either way, a change has PostgreSQL's text.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flow_cdc::debezium::{self, DecimalMode, Modes, Schema};
use flow_cdc::envelope::Operation::{self, Create, Delete, Truncate, Update};
use flow_cdc::envelope::{NEW_KEY, OLD_KEY, Source, unwrap_payload};
use flow_cdc::{Type, Value};
use flow_connector_api::Record;
use flow_transforms::json::{self, Members};
use serde_json::value::RawValue;

use super::Dialect;
use super::destination::{Column, find};
use super::draft::{Draft, boolean, utf8};
use crate::change::{Action, Cell};

/// The schemas of the latest records are not parsed again.
const SCHEMAS_MAX: usize = 8;
/// What a double keeps of any decimal.
const DOUBLE_DIGITS: usize = 15;

/// A change event whose values are not converted yet.
pub(super) struct Envelope<'a> {
    pub(super) op: Cow<'a, str>,
    pub(super) origin: Source<'a>,
    /// The name of the table in `origin`, which the sink requires.
    pub(super) source_table: Cow<'a, str>,
    pub(super) after: Option<Members<'a>>,
    /// The schema that it was wrapped with.
    pub(super) schema: Option<&'a RawValue>,
    /// Whether it is in order with the records of other keys.
    pub(super) is_ordered: bool,
    /// Whether the rows of other source tables are written to the same table.
    pub(super) shares_table: bool,
    /// Whether its table left the publication before the source could read its rows.
    pub(super) is_of_unread_table: bool,
}

impl Envelope<'_> {
    /// The name in SQL of the table that it is from.
    pub(super) fn table(&self, dialect: Dialect) -> String {
        dialect.table_name(self.origin.schema.as_deref(), &self.source_table)
    }

    pub(super) fn column_names(&self) -> impl Iterator<Item = &str> {
        let members = self.after.iter().flat_map(|row| &row.0);
        members.map(|(name, _)| &**name)
    }
}

/// The columns of a record's key, which can have a wrapper too.
fn key_members(bytes: &[u8]) -> Result<Members<'_>, String> {
    let members: Members<'_> = json::parse(utf8(bytes)?)?;
    Ok(unwrap_payload(&members.0)?.unwrap_or(members))
}

/// What a connector file says about Debezium's records that lack their schema.
#[derive(Clone, Copy)]
pub(super) struct Hints<'a> {
    pub(super) modes: Modes,
    /// The types that columns have in the source, by `column` or `table.column`.
    pub(super) source_types: &'a BTreeMap<String, String>,
}

impl Hints<'_> {
    fn source_type(&self, table: &str, column: &str) -> Option<Type> {
        let types = Some(self.source_types).filter(|types| !types.is_empty())?;
        let name = types
            .get(&format!("{table}.{column}"))
            .or(types.get(column));
        name.map(|name| Type::parse(name))
    }
}

/// Converts change events to changes, and caches their schemas.
pub(super) struct EnvelopeReader<'a> {
    dialect: Dialect,
    hints: Hints<'a>,
    schemas: Vec<(String, Rc<Schema>)>,
    /// The text columns of each table that have had a value which may be an encoded one.
    doubtful: BTreeMap<String, BTreeSet<String>>,
    /// The warnings that are not logged yet.
    pub(super) warnings: Vec<String>,
}

impl<'a> EnvelopeReader<'a> {
    pub(super) fn new(dialect: Dialect, hints: Hints<'a>) -> Self {
        Self {
            dialect,
            hints,
            schemas: Vec::new(),
            doubtful: BTreeMap::new(),
            warnings: Vec::new(),
        }
    }

    pub(super) fn read<'r>(
        &mut self,
        envelope: &Envelope<'r>,
        record: &'r Record,
        table: &str,
        columns: &[Column],
    ) -> Result<Draft<'r>, String> {
        let key = record.key.as_deref().map(key_members).transpose()?;
        let key = key.unwrap_or_default();
        let header = |wanted: &str| {
            let mut headers = record.headers.iter();
            let (_, value) = headers.find(|(name, _)| name == wanted.as_bytes())?;
            value.as_deref().filter(|_| envelope.is_ordered)
        };

        let table = Cow::Owned(table.to_owned());
        let op = &*envelope.op;
        let operation = Operation::parse(op);
        let (action, row) = match (operation, &envelope.after) {
            (Some(Truncate), _) if envelope.shares_table => {
                return Err(format!(
                    "a TRUNCATE of {} would also delete the rows of the topic's other tables, as `table` is set",
                    envelope.source_table
                ));
            }
            (Some(Truncate), _) => return Ok(Draft::new(Action::Delete, table, 0)),
            (Some(Create), Some(row)) if key.0.is_empty() => (Action::Insert, row),
            (Some(Update | Delete), _) if key.0.is_empty() => {
                return Err("an update or delete needs the row's key as the record's key".into());
            }
            (Some(Create | Update), Some(row)) => (Action::Upsert, row),
            (Some(Delete), _) => (Action::Delete, &key),
            _ => {
                return Err(format!(
                    "the envelope has no `after`, or the unknown op {op:?}"
                ));
            }
        };

        let schema = envelope.schema.map(|json| self.schema(json)).transpose()?;
        let row_schema = schema.as_ref().and_then(|schema| schema.field("after"));
        let mut cell = |name: &str, json: &'r RawValue, column: Option<&Column>| {
            let value = match envelope.origin.has_plain_values() {
                true => debezium::read_plain(json),
                false => {
                    let schema = row_schema.and_then(|row| row.field(name));
                    self.debezium_value(&envelope.source_table, name, json, schema, column)
                }
            };
            let cell = value.and_then(|value| self.cell(value, column));
            cell.map_err(|cause| format!("column {name:?}: {cause}"))
        };

        let mut draft = Draft::new(action, table, row.0.len());
        for (at, (name, json)) in row.0.iter().enumerate() {
            let column = find(columns, name, at);
            if column.is_some_and(|column| column.is_generated) && key.get(name).is_none() {
                continue;
            }
            if !debezium::is_unavailable(json) {
                draft.values.push(cell(name, json, column)?);
                draft.columns.push(name.clone());
            } else if operation == Some(Update) || header(OLD_KEY).is_some() {
                draft.action = if envelope.is_of_unread_table {
                    Action::UpdateIfPresent
                } else {
                    Action::Update
                };
            } else {
                return Err(format!(
                    "the key changed and the WAL lacks the value of column {name:?}; set REPLICA IDENTITY FULL on the source table"
                ));
            }
        }
        draft.set_key(key.0.iter().map(|(name, _)| &**name))?;

        // The row has values that the creation under its new key lacks.
        if let Some(new_key) = header(NEW_KEY).filter(|_| action == Action::Delete) {
            draft.action = Action::Move;
            for (name, json) in key_members(new_key)?.0 {
                draft
                    .values
                    .push(cell(&name, json, find(columns, &name, 0))?);
                draft.columns.push(name);
            }
        }
        Ok(draft)
    }

    fn debezium_value<'r>(
        &mut self,
        table: &str,
        name: &str,
        json: &'r RawValue,
        schema: Option<&Schema>,
        column: Option<&Column>,
    ) -> Result<Value<'r>, String> {
        let modes = self.hints.modes;
        // The database will name a key column that it lacks.
        let Some(column) = column else {
            return debezium::read_plain(json);
        };
        if schema.is_some() {
            return debezium::read(json, schema, &column.base_type, modes);
        } else if let Some(declared) = self.hints.source_type(table, name) {
            return debezium::read(json, None, &declared, modes);
        }

        if column.base_type == Type::Text && modes.decimals != Some(DecimalMode::String) {
            self.note_doubt(table, name, json);
        }
        debezium::check_text(json, &column.base_type, modes)?;
        debezium::read(json, None, &column.base_type, modes)
    }

    /// Many words are valid Base64, so such a value cannot be refused.
    fn note_doubt(&mut self, table: &str, name: &str, json: &RawValue) {
        let is_known = self.doubtful.get(table).is_some_and(|it| it.contains(name));
        if is_known || !debezium::may_be_encoded(json) {
            return;
        }
        let names = self.doubtful.entry(table.to_owned()).or_default();
        names.insert(name.to_owned());
        self.warnings.push(format!(
            "warning: column {name:?} of table {table} is text here, so it gets Debezium's values as they are, which is Base64 for decimals and bytes; `source-types` says what it is in the source"
        ));
    }

    fn schema(&mut self, json: &RawValue) -> Result<Rc<Schema>, String> {
        if let Some((_, schema)) = self.schemas.iter().find(|(text, _)| text == json.get()) {
            return Ok(Rc::clone(schema));
        }
        let schema = Rc::new(json::parse(json.get())?);
        self.schemas.truncate(SCHEMAS_MAX - 1);
        self.schemas
            .insert(0, (json.get().to_owned(), Rc::clone(&schema)));
        Ok(schema)
    }

    /// Refuses what the database would store as another value.
    fn cell<'r>(&self, value: Value<'r>, column: Option<&Column>) -> Result<Cell<'r>, String> {
        let rounds = column.is_some_and(|column| column.rounds_to_integer);
        match (&value, column.map_or(&Type::Text, |it| &it.base_type)) {
            (Value::Boolean(value), _) => return Ok(boolean(self.dialect, *value)),
            // Earlier releases wrote a domain over `boolean` as text.
            (Value::Text(text), Type::Boolean) if text == "t" || text == "f" => {
                return Ok(boolean(self.dialect, text == "t"));
            }
            (Value::Text(text), Type::Bytes) if !text.starts_with("\\x") => {
                return Err("it is binary here, but not in the source table".to_owned());
            }
            (Value::Text(text), Type::Decimal { scale }) => self.check_decimal(text, *scale)?,
            (Value::Text(text) | Value::Number(text), _)
                if rounds && text.parse().is_ok_and(|it: f64| it.fract() != 0.0) =>
            {
                return Err(format!("{text} would be rounded to an integer"));
            }
            _ => {}
        }
        Ok(value.into_postgres())
    }

    fn check_decimal(&self, text: &str, scale: Option<i32>) -> Result<(), String> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let fraction = fraction.trim_end_matches('0');
        if self.dialect == Dialect::Sqlite {
            let digits = format!("{whole}{fraction}");
            let is_exact = digits.trim_matches(['-', '0']).len() <= DOUBLE_DIGITS
                || text.parse::<i64>().is_ok();
            if !is_exact {
                return Err(format!("SQLite would round {text}; make the column TEXT"));
            }
        } else if scale.is_some_and(|scale| fraction.len() > scale.max(0) as usize) {
            return Err(format!(
                "{text} would be rounded; give the column a larger scale"
            ));
        }
        Ok(())
    }
}
