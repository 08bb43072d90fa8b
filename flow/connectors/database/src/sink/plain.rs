//! Makes envelopes of the records that cannot be applied as they are.

use std::collections::BTreeMap;

use flow_cdc::envelope::unwrap_payload;
use flow_connector_api::Record;
use flow_transforms::json::{self, Members};
use serde_json::value::{RawValue, to_raw_value};

use super::destination::{Column, find};
use super::draft::utf8;

type Row = BTreeMap<String, Box<RawValue>>;

fn owned(members: Members<'_>) -> Row {
    members
        .0
        .into_iter()
        .map(|(name, value)| (name.into_owned(), value.to_owned()))
        .collect()
}

fn envelope(
    record: &Record,
    table: &str,
    op: &str,
    key: Option<&Row>,
    after: Option<&Row>,
) -> Record {
    let source = serde_json::json!({"table": table, "has_plain_values": true});
    let start = format!(r#"{{"op":"{op}","source":{source},"after":"#);
    Record {
        key: key.map(flow_state::to_json),
        ..record.with_value(Some(
            [start.as_bytes(), &flow_state::to_json(&after), b"}"].concat(),
        ))
    }
}

/// A key is a JSON object with its columns, or else the value of the table's primary key.
fn read_key(key: &str, table: &str, columns: &[Column]) -> Result<Row, String> {
    if let Ok(members) = json::parse::<Members<'_>>(key) {
        return Ok(owned(unwrap_payload(&members.0)?.unwrap_or(members)));
    }
    let [column] = Vec::from_iter(columns.iter().filter(|it| it.is_key))[..] else {
        return Err(format!(
            "the record's key is no JSON object, so table {table} needs a primary key of one column to hold it"
        ));
    };
    let text = json::parse::<String>(key).unwrap_or_else(|_| key.to_owned());
    Ok(Row::from([(
        column.name.clone(),
        to_raw_value(&text).map_err(|cause| cause.to_string())?,
    )]))
}

/// Returns the changes for a record of a compacted topic, whose value is a row as a JSON object. The old row
/// is deleted first, because an upsert would keep the columns that the new one omits.
pub(super) fn of_row(
    record: &Record,
    table: &str,
    columns: &[Column],
) -> Result<Vec<Record>, String> {
    let key = record.key.as_deref().ok_or("the record has no key")?;
    let key = read_key(utf8(key)?, table, columns)?;
    let mut changes = vec![envelope(record, table, "d", Some(&key), None)];
    if let Some(value) = &record.value {
        let mut row = owned(json::parse(utf8(value)?)?);
        for (name, part) in &key {
            let is_same = |other: &String| {
                other == name || find(columns, other, 0).is_some_and(|it| it.name == *name)
            };
            for (_, own) in row.extract_if(.., |other, _| is_same(other)) {
                if json::scalar(&own)? != json::scalar(part)? {
                    return Err(format!(
                        "the record's key differs from its member {name:?}; give table {table} another column as its primary key"
                    ));
                }
            }
            row.insert(name.clone(), part.clone());
        }
        changes.push(envelope(record, table, "c", Some(&key), Some(&row)));
    }
    Ok(changes)
}
