//! What a reader of a topic needs to know of a Debezium event, apart from its rows.

use std::collections::BTreeMap;

use fancy_regex::Regex;
use flow_cdc::envelope::Source;
pub use flow_cdc::envelope::{SHARED_KEY, TOMBSTONE_SOURCE};
use memchr::memmem;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::json::parse_record;
use crate::{Fault, RecordError, connect};

/// Returns the error of a decoder at a `TRUNCATE`. It is no bad record, so nothing skips it.
pub(crate) fn truncation() -> RecordError {
    RecordError::of(
        Fault::Truncation,
        "the source table was truncated or read again",
    )
}

/// Returns the JSON of a record without Kafka Connect's wrapper.
pub(crate) fn payload(record: &[u8]) -> &[u8] {
    connect::split(record).map_or(record, |(_, payload)| payload.get().as_bytes())
}

/// The table that an event is from.
#[derive(Debug, Clone)]
pub struct SourceTable {
    /// The table's own name.
    pub name: String,
    /// The name with its schema or database.
    pub qualified: String,
    /// Whether `postgres-source` or `mysql-source` wrote the event.
    pub is_of_own_source: bool,
}

impl SourceTable {
    /// Parses the header [`TOMBSTONE_SOURCE`].
    pub fn of_header(names: &[u8]) -> Option<Self> {
        let source: Source<'_> = serde_json::from_slice(names).ok()?;
        Some(Self {
            name: source.table.as_deref()?.to_owned(),
            qualified: source.qualified_table(),
            is_of_own_source: true,
        })
    }

    pub(crate) fn matches(&self, pattern: &Regex) -> bool {
        [&self.name, &self.qualified]
            .iter()
            .any(|it| pattern.is_match(it.as_str()).unwrap_or(false))
    }

    /// Returns the table of an event in JSON, if it names one.
    pub fn of(record: &[u8]) -> Option<Self> {
        let members: BTreeMap<&str, &RawValue> = serde_json::from_slice(payload(record)).ok()?;
        let source: Source<'_> = serde_json::from_str(members.get("source")?.get()).ok()?;
        Some(Self {
            name: source.table.as_deref()?.to_owned(),
            qualified: source.qualified_table(),
            is_of_own_source: source.has_plain_values(),
        })
    }
}

/// Finds the tables of successive events, and parses only those that differ from the one before.
#[derive(Debug, Default)]
pub struct SourceTables {
    /// The text of the member `table` and of the one before it, which names the schema.
    members: Vec<u8>,
    table: Option<SourceTable>,
}

impl SourceTables {
    /// Returns what [`SourceTable::of`] does.
    pub fn of(&mut self, record: &[u8]) -> Option<&SourceTable> {
        // `source` follows the schema and the rows.
        let at = memmem::rfind(record, br#""table""#)?;
        let start = memchr::memrchr_iter(b',', &record[..at])
            .nth(1)
            .unwrap_or(0);
        let end = memchr::memchr(b',', &record[at..]).map_or(record.len(), |it| at + it);
        if self.table.is_none() || self.members != record[start..end] {
            (self.members, self.table) = (record[start..end].to_vec(), SourceTable::of(record));
        }
        self.table.as_ref()
    }
}

/// Whether the old row of an event in JSON has a value outside its key that Debezium cannot have
/// made up. It fills a column that the WAL lacks with NULL, the default or a zero.
pub fn has_old_values(key: &[u8], record: &[u8]) -> bool {
    let [key, event] = [key, record].map(|it| parse_record(payload(it)));
    let wrapper = parse_record(record);
    let columns = wrapper["schema"]["fields"][0]["fields"].as_array();
    let mut before = event["before"].as_object().into_iter().flatten();
    before.any(|(name, value)| {
        let is_default = |it: &Json| it["field"] == *name && it["default"] == *value;
        key.get(name).is_none() && !is_zero(value) && !columns.into_iter().flatten().any(is_default)
    })
}

fn is_zero(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Bool(flag) => !flag,
        Json::Number(number) => number.as_f64() == Some(0.0),
        Json::String(text) => {
            let rest = text.trim_start_matches("1970-01-01T");
            ["AA==", "{}"].contains(&rest) || rest.chars().all(|it| "0.:-Z".contains(it))
        }
        Json::Array(items) => items.is_empty(),
        Json::Object(members) => members.values().all(is_zero),
    }
}
