//! Rows as Debezium's JSON envelopes, keyed by their replica identity, or by the primary key if
//! that is the whole row.

use std::io::Write;

use flow_cdc::envelope::{NEW_KEY, OLD_KEY, TYPES};
use flow_cdc::{Type, UNAVAILABLE_VALUE, Value};
use flow_connector_api::Record;
use flow_connector_api::source_host::CapturedTable;
use serde::Deserialize;
use serde_json::Value as Json;

use super::catalog::Description;
use super::pgoutput::Datum;
use super::session::Session;
use crate::capture::Names;
use crate::change::join;
use crate::sources::topics::{decimal_type, types_header};

/// A key can be large, and a message is cut.
const KEY_BYTES_SHOWN: usize = 200;

/// A column that records have.
pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    /// The name of its type with domains resolved, or nothing unless that is built in.
    pub(super) base_type: String,
    /// The parameters of its type, or -1.
    pub(super) modifier: i32,
    pub(super) is_domain: bool,
    pub(super) is_key: bool,
}

/// Returns the name of the type with this id, or nothing unless it is built in.
pub(super) fn built_in_type(oid: u32) -> String {
    tokio_postgres::types::Type::from_oid(oid).map_or_else(String::new, |it| it.name().to_owned())
}

/// Names the type of a column's values for the header of a record.
fn type_name(base_type: &str, modifier: i32) -> String {
    // An array of boxes has semicolons between its elements.
    if let Some(element) = base_type.strip_prefix('_').filter(|it| *it != "box") {
        return format!("list<{}>", type_name(element, modifier));
    }
    let name = match base_type {
        "numeric" => return decimal_type((modifier - 4) >> 16, (modifier - 4) & 0xffff),
        "bool" => "boolean",
        "int2" | "int4" => "int",
        "int8" | "oid" => "long",
        "float4" => "float",
        "float8" => "double",
        "bytea" => "binary",
        "date" | "time" | "timestamp" | "timestamptz" | "uuid" => base_type,
        _ => "string",
    };
    name.to_owned()
}

/// Returns the definition that is stored with a table's topic.
pub(super) fn definition(table: &Description) -> CapturedTable {
    let types = table.published_columns().map(|it| {
        (
            &*it.name,
            type_name(&built_in_type(it.base_type), it.modifier),
        )
    });
    let source_types = table
        .published_columns()
        .filter_map(|it| Some((it.name.clone(), it.source_type.clone()?)));
    CapturedTable {
        name: table.label(),
        types: types_header(types),
        key: table.key.iter().flat_map(|it| it.columns.clone()).collect(),
        source_types: source_types.collect(),
        has_children: !table.children.is_empty(),
    }
}

/// Names the table and the key of an envelope in a message.
pub(crate) fn describe(record: &Record) -> Option<String> {
    #[derive(Deserialize)]
    struct Envelope {
        source: Source,
    }
    #[derive(Deserialize)]
    struct Source {
        db: String,
        schema: Option<String>,
        table: String,
    }

    let envelope: Envelope = serde_json::from_slice(record.value.as_ref()?).ok()?;
    let Source { db, schema, table } = envelope.source;
    let schema = schema.unwrap_or(db);
    Some(match record.key.as_deref().map(String::from_utf8_lossy) {
        Some(key) => {
            let key = &key[..key.floor_char_boundary(KEY_BYTES_SHOWN)];
            format!("the row {key} of table {schema}.{table}")
        }
        None => format!("a row of table {schema}.{table}"),
    })
}

/// Where in the WAL a change is from.
#[derive(Clone, Copy, Default)]
pub(super) struct Origin {
    pub(super) lsn: u64,
    /// The transaction's id, or `None` in a snapshot.
    pub(super) transaction: Option<u32>,
    pub(super) timestamp_ms: i64,
}

/// Writes the envelopes of one table.
pub(super) struct Encoder {
    /// Each name as JSON.
    names: Vec<String>,
    types: Vec<Type>,
    /// The index of each key column, and the type as which a record's key has it.
    key: Vec<(usize, Type)>,
    /// The replica identities that an old row can have, other than the whole row.
    identities: Vec<Vec<usize>>,
    /// The constant start of the `source` member.
    source: String,
    types_header: String,
}

impl Encoder {
    pub(super) fn new<'a>(
        session: &Session<'_>,
        [schema, table]: &Names,
        fields: impl Iterator<Item = Field<'a>>,
        identities: Vec<Vec<usize>>,
    ) -> Self {
        let [connector, database] = &session.names;
        let [connector, database, schema, table] =
            [connector, database, schema, table].map(|name| Json::from(name.as_str()));
        let fields = Vec::from_iter(fields);
        let types = fields
            .iter()
            .map(|it| (it.name, type_name(&it.base_type, it.modifier)));
        let mut encoder = Self {
            types_header: types_header(types),
            names: Vec::new(),
            types: Vec::new(),
            key: Vec::new(),
            identities,
            source: format!(
                r#","source":{{"connector":"postgresql","name":{connector},"db":{database},"schema":{schema},"table":{table}"#
            ),
        };

        for (index, field) in fields.iter().enumerate() {
            // All other types are written as their text, so there is no need to parse them.
            let written_as = match Type::parse(&field.base_type) {
                typed @ (Type::Boolean | Type::Number | Type::Timestamp { .. }) => typed,
                _ => Type::Text,
            };
            if field.is_key && field.is_domain && !session.resolves_domains_in_keys {
                encoder.key.push((index, Type::Text));
            } else if field.is_key {
                encoder.key.push((index, written_as.clone()));
            }
            encoder.names.push(Json::from(field.name).to_string());
            encoder.types.push(written_as);
        }
        encoder
    }

    /// Marks the records of a table that others inherit from, as they are not about those.
    pub(super) fn for_table(mut self, table: Option<&Description>) -> Self {
        if table.is_some_and(|table| !table.children.is_empty()) {
            self.source.push_str(r#","has_children":true"#);
        }
        self
    }

    pub(super) fn width(&self) -> usize {
        self.names.len()
    }

    /// Appends the records of an insert, update or delete.
    pub(super) fn change(
        &self,
        is_insert: bool,
        old: Option<&[Datum<'_>]>,
        new: Option<&[Datum<'_>]>,
        origin: Origin,
        records: &mut Vec<Record>,
    ) {
        let moves = |(old, new): (&[Datum<'_>], &[Datum<'_>])| {
            self.key.iter().any(|(at, _)| old[*at] != new[*at])
        };
        let changes_key = old.zip(new).is_some_and(moves);
        let is_incomplete = changes_key && new.is_some_and(|new| new.contains(&Datum::Unchanged));
        let linked = |mut record: Record, header: &str, other: Option<&[Datum<'_>]>| {
            record
                .headers
                .extend(is_incomplete.then(|| (header.into(), self.key_of(other))));
            record
        };
        if new.is_none() || changes_key {
            records.push(linked(self.record("d", old, None, origin), NEW_KEY, new));
        }
        if is_insert || changes_key {
            records.push(linked(self.record("c", None, new, origin), OLD_KEY, old));
        } else if new.is_some() {
            records.push(self.record("u", old, new, origin));
        }
    }

    fn key_of(&self, row: Option<&[Datum<'_>]>) -> Option<Vec<u8>> {
        row.filter(|_| !self.key.is_empty()).map(|row| {
            let mut key = Vec::with_capacity(32);
            self.object(&mut key, row, self.key.iter().map(|(at, it)| (*at, it)));
            key
        })
    }

    pub(super) fn record(
        &self,
        operation: &str,
        before: Option<&[Datum<'_>]>,
        after: Option<&[Datum<'_>]>,
        origin: Origin,
    ) -> Record {
        let key = self.key_of(after.or(before));
        let mut value = Vec::with_capacity(512);
        for (name, row) in [("{\"before\":", before), (",\"after\":", after)] {
            value.extend_from_slice(name.as_bytes());
            match row {
                Some(row) => self.object(&mut value, row, self.types.iter().enumerate()),
                None => value.extend_from_slice(b"null"),
            }
        }
        let (source, lsn, ms) = (&self.source, origin.lsn, origin.timestamp_ms);
        let (is_snapshot, id) = (origin.transaction.is_none(), Json::from(origin.transaction));
        write!(value, r#"{source},"snapshot":"{is_snapshot}","txId":{id},"lsn":{lsn},"ts_ms":{ms}}},"op":"{operation}","ts_ms":{ms}}}"#)
            .expect("a vector takes any bytes");
        let types = after
            .or(before)
            .map(|_| self.types_header.clone().into_bytes());
        let record = Record {
            key,
            headers: Vec::from_iter(types.map(|it| (TYPES.into(), Some(it)))),
            ..Record::new(value)
        };

        match before.and_then(|row| self.known_columns(row)) {
            Some(known) => with_member(record, "before_columns", &self.list(known)),
            None => record,
        }
    }

    /// A TRUNCATE, or the start of a snapshot that replaces the rows in the topic.
    pub(super) fn truncation(&self, origin: Origin, has_other_tables: bool) -> Record {
        let record = self.record("t", None, None, origin);
        let flags = [
            ("precedes_snapshot", origin.transaction.is_none()),
            ("has_other_tables", has_other_tables),
        ];
        let set = flags.into_iter().filter(|(_, is_set)| *is_set);
        set.fold(record, |record, (name, _)| {
            with_member(record, name, "true")
        })
    }

    /// An update of a row that may have new values in these columns, and has none in the others.
    pub(super) fn refresh(&self, row: &[Datum<'_>], columns: &[usize], origin: Origin) -> Record {
        let record = self.record("u", None, Some(row), origin);
        with_member(record, "refreshed_columns", &self.list(columns.to_vec()))
    }

    /// The columns of an old row that are certain to have their values; none if that is all of
    /// them. The others are NULL. The stream does not say which partition a row is from.
    pub(super) fn known_columns(&self, row: &[Datum<'_>]) -> Option<Vec<usize>> {
        let fits = |identity: &&Vec<usize>| {
            (0..row.len()).all(|at| row[at] == Datum::Null || identity.contains(&at))
        };
        let mut possible = self.identities.iter().filter(fits);
        let mut known = possible.next()?.clone();
        possible.for_each(|identity| known.retain(|at| identity.contains(at)));
        (known.len() < row.len()).then_some(known)
    }

    /// The names of columns as a JSON array.
    fn list(&self, columns: Vec<usize>) -> String {
        let names = join(columns.into_iter(), ",", |at| self.names[at].clone());
        format!("[{names}]")
    }

    fn object<'a>(
        &self,
        out: &mut Vec<u8>,
        row: &[Datum<'_>],
        columns: impl Iterator<Item = (usize, &'a Type)>,
    ) {
        out.push(b'{');
        for (index, column) in columns {
            out.extend_from_slice(self.names[index].as_bytes());
            out.push(b':');
            write_value(out, row[index], column);
            out.push(b',');
        }
        out.pop_if(|byte| *byte == b',');
        out.push(b'}');
    }
}

fn write_value(out: &mut Vec<u8>, datum: Datum<'_>, column: &Type) {
    let value = match (datum, column) {
        (Datum::Null, _) => Value::Null,
        (Datum::Unchanged, _) => Value::Text(UNAVAILABLE_VALUE.into()),
        (Datum::Text(text), Type::Timestamp { has_zone: true, .. }) if text.ends_with("+00") => {
            Value::Text(text.replace("+00", "Z").into())
        }
        (Datum::Text(text), _) => Value::from_postgres(text.into(), column),
    };
    match value {
        Value::Boolean(true) => out.extend_from_slice(b"true"),
        Value::Boolean(false) => out.extend_from_slice(b"false"),
        Value::Number(digits) => out.extend_from_slice(digits.as_bytes()),
        other => {
            serde_json::to_writer(out, &other.into_postgres()).expect("a vector takes any bytes");
        }
    }
}

/// Marks an update that lacks values, of a table that left the publication before it was read. A
/// copy has no more need of its row than of the table's other rows.
pub(super) fn mark_unread(update: Record) -> Record {
    with_member(update, "is_of_unread_table", "true")
}

/// Appends a member to an envelope. Readers of Debezium's format ignore it.
fn with_member(mut record: Record, name: &str, json: &str) -> Record {
    if let Some(envelope) = &mut record.value {
        envelope.pop();
        write!(envelope, r#","{name}":{json}}}"#).expect("a vector takes any bytes");
    }
    record
}
