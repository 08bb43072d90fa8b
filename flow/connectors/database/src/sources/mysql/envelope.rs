//! Changes as Debezium's JSON envelopes, with values in the forms that `postgres-source` writes.

use std::io::Write;
use std::sync::Arc;

use flow_cdc::envelope::TYPES;
use flow_connector_api::Record;
use flow_model::decimal::{self, Notation};
use flow_model::time::{self, Fraction};
use flow_model::{DataType, Value, number};
use serde_json::Value as Json;

use super::temporal::time_text;
use crate::capture::{Change, Image, Kind, Layout, Names, Origin, Parent};

/// The start of the member `source`.
fn source(connector: &str, [database, table]: &Names) -> String {
    let [name, database, table] = [connector, database, table].map(Json::from);
    format!(
        r#""source":{{"connector":"mysql","name":{name},"db":{database},"table":{table},"has_plain_values":true"#
    )
}

pub(super) fn truncation(
    connector: &str,
    table: &Names,
    precedes_snapshot: bool,
    has_other_tables: bool,
) -> Record {
    let (source, ms) = (source(connector, table), flow_state::clock::now_ms());
    Record::new(format!(
        r#"{{"before":null,"after":null,{source},"snapshot":"{precedes_snapshot}","ts_ms":{ms}}},"op":"t","ts_ms":{ms},"precedes_snapshot":{precedes_snapshot},"has_other_tables":{has_other_tables}}}"#
    ))
}

/// Returns the envelopes of changes, each with the parents of its new row.
pub(super) fn records(connector: &str, changes: &[Change]) -> Vec<(Record, Vec<Parent>)> {
    let mut encoders: Vec<Encoder<'_>> = Vec::new();
    let mut records = Vec::with_capacity(changes.len());
    for change in changes {
        let known = encoders
            .iter()
            .rposition(|it| Arc::ptr_eq(it.layout, &change.layout));
        let at = known.unwrap_or_else(|| {
            encoders.push(Encoder::new(connector, &change.layout));
            encoders.len() - 1
        });
        encoders[at].change(change, &mut records);
    }
    records
}

/// Writes the changes of one table as JSON envelopes.
struct Encoder<'a> {
    layout: &'a Arc<Layout>,
    /// The name of each column as JSON with a colon, and its kind.
    members: Vec<(String, Kind)>,
    source: String,
}

impl<'a> Encoder<'a> {
    fn new(connector: &str, layout: &'a Arc<Layout>) -> Self {
        let columns = layout.columns.iter().flatten();
        Self {
            layout,
            members: columns
                .map(|it| (format!("{}:", Json::from(&*it.name)), it.kind))
                .collect(),
            source: source(connector, &layout.names),
        }
    }

    /// A change of the key is a delete and an insert.
    fn change(&self, change: &Change, records: &mut Vec<(Record, Vec<Parent>)>) {
        let (mut before, after) = (change.before.as_ref(), change.after.as_ref());
        if after.is_none() || change.updates_any(&self.layout.key) {
            records.push((self.record(before.take(), None, change.origin), Vec::new()));
        }
        if let Some(row) = after {
            records.push((
                self.record(before, after, change.origin),
                row.parents.clone(),
            ));
        }
    }

    fn record(&self, before: Option<&Image>, after: Option<&Image>, origin: Origin) -> Record {
        let mut value = Vec::with_capacity(512);
        for (name, row) in [("{\"before\":", before), (",\"after\":", after)] {
            value.extend_from_slice(name.as_bytes());
            match row {
                Some(row) => self.object(&mut value, row, 0..self.members.len()),
                None => value.extend_from_slice(b"null"),
            }
        }

        let (operation, ms) = match (origin, before, after) {
            (Origin::Snapshot, ..) => ("r", 0),
            (Origin::Log(ms), None, _) => ("c", ms),
            (Origin::Log(ms), _, None) => ("d", ms),
            (Origin::Log(ms), ..) => ("u", ms),
        };
        let (source, is_snapshot) = (&self.source, origin == Origin::Snapshot);
        write!(value, r#",{source},"snapshot":"{is_snapshot}","ts_ms":{ms}}},"op":"{operation}","ts_ms":{ms}}}"#)
            .expect("a vector takes any bytes");

        let mut record = Record::new(value);
        let types = after
            .or(before)
            .and_then(|row| Some(row.definition.as_ref()?.types.as_str()));
        record
            .headers
            .extend(types.map(|it| (TYPES.into(), Some(it.into()))));
        if let Some(row) = after.or(before).filter(|_| !self.layout.key.is_empty()) {
            let key = record.key.insert(Vec::with_capacity(32));
            self.object(key, row, self.layout.key.iter().copied());
        }
        record
    }

    fn object(&self, out: &mut Vec<u8>, row: &Image, columns: impl Iterator<Item = usize>) {
        out.push(b'{');
        for at in columns {
            let (name, kind) = &self.members[at];
            out.extend_from_slice(name.as_bytes());
            write_value(out, &row.values[at], *kind);
            out.push(b',');
        }
        out.pop_if(|byte| *byte == b',');
        out.push(b'}');
    }
}

fn write_value(out: &mut Vec<u8>, value: &Value, kind: Kind) {
    let mut quoted = |write: &dyn Fn(&mut Vec<u8>)| {
        out.push(b'"');
        write(out);
        out.push(b'"');
    };
    match (value, kind) {
        (Value::Int(days), Kind::Date) => quoted(&|out| time::write_date(out, *days)),
        (Value::Int(micros), Kind::Time(_)) => {
            quoted(&|out| out.extend(time_text(*micros).trim_end_matches(".000000").bytes()));
        }
        (Value::Decimal(digits), Kind::Decimal(scale)) => {
            quoted(&|out| decimal::write(out, (*digits, scale), Notation::Plain));
        }
        (Value::Timestamp(value), _) => quoted(&|out| {
            time::write_timestamp(out, *value, b' ', Fraction::AtLeast(0));
            out.extend((kind == Kind::Instant).then_some(b'Z'));
        }),
        (Value::Bytes(bytes), _) => {
            quoted(&|out| out.extend(r"\\x".bytes().chain(hex::encode(bytes).bytes())))
        }
        (Value::String(text), _) => {
            serde_json::to_writer(out, &**text).expect("a vector takes any bytes")
        }
        (Value::Int(value), _) => number::write_int(out, *value),
        (Value::Decimal(digits), _) => decimal::write(out, (*digits, 0), Notation::Plain),
        (Value::Double(value), Kind::Float) => number::write_double(out, *value, &DataType::Float),
        (Value::Double(value), _) => number::write_double(out, *value, &DataType::Double),
        (Value::Bool(true), _) => out.extend_from_slice(b"true"),
        (Value::Bool(false), _) => out.extend_from_slice(b"false"),
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::List(_) | Value::Map(_), _) => unreachable!("MySQL has no collections"),
    }
}
