//! Notices that the rows of several tables can have the same key in one topic. Compaction then drops
//! the record of one table for that of another, and nothing in the topic brings it back.

use std::collections::{BTreeMap, BTreeSet};

use flow_format::change_event::{SHARED_KEY, SourceTable, SourceTables};
use serde_json::Value as Json;

/// The field with which Debezium keeps the keys of the tables in one topic apart.
const TABLE_IDENTIFIER: &str = "__dbz__physicalTableIdentifier";

/// Whether two tables are one, or shards that Debezium routes to one topic. The names of shards
/// differ only in their numbers and databases.
pub(crate) fn is_same_table(first: &str, table: &SourceTable) -> bool {
    let stem = |name: &str| {
        name.rsplit('.')
            .next()
            .unwrap_or(name)
            .replace(char::is_numeric, "")
    };
    first == table.qualified || (!table.is_of_own_source && stem(first) == stem(&table.qualified))
}

/// Returns the columns of a key in JSON, unless it also names its table.
pub(crate) fn key_columns(key: &[u8]) -> Option<Vec<String>> {
    let json: Json = serde_json::from_slice(key).ok()?;
    let payload = json.get("schema").and(json.get("payload"));
    let columns = Vec::from_iter(payload.unwrap_or(&json).as_object()?.keys().cloned());
    let is_apart = |name: &String| name == TABLE_IDENTIFIER || name == "__truncated";
    (!columns.iter().any(is_apart)).then_some(columns)
}

/// The key columns of the tables in some records.
#[derive(Default)]
struct KeyOwners {
    seen: BTreeSet<String>,
    /// The first table with each list of key columns.
    owners: BTreeMap<Vec<String>, String>,
    /// Whether two tables have the same key columns.
    are_shared: bool,
}

/// What the change events so far show about the keys of their tables.
#[derive(Default)]
pub(crate) struct SharedKeys {
    tables: SourceTables,
    all: KeyOwners,
    /// Those of the records that compaction has passed over. No other one has replaced a record.
    compacted: KeyOwners,
    /// Whether one of our sources marks each record whose key another table can have.
    has_marks: bool,
}

fn is_mark(header: &[u8]) -> bool {
    header == SHARED_KEY.as_bytes()
}

impl SharedKeys {
    /// Notes a record, with the names of its headers. The mark of our sources also reveals a table
    /// that has no record left.
    pub(crate) fn note<'a>(
        &mut self,
        [key, value]: [Option<&[u8]>; 2],
        mut headers: impl Iterator<Item = &'a [u8]>,
        is_compacted: bool,
    ) {
        if headers.any(is_mark) {
            self.has_marks = true;
            self.compacted.are_shared |= is_compacted;
        }
        let Some(table) = value.and_then(|it| self.tables.of(it)) else {
            return;
        };
        for known in [&mut self.all]
            .into_iter()
            .chain(is_compacted.then_some(&mut self.compacted))
        {
            if !known.seen.contains(&table.qualified)
                && let Some(columns) = key.and_then(key_columns)
            {
                known.seen.insert(table.qualified.clone());
                let owner = known.owners.entry(columns);
                known.are_shared |= !is_same_table(owner.or_insert(table.qualified.clone()), table);
            }
        }
    }

    /// Notes that a compacted record of a table that the consumer leaves out has a key of its own.
    pub(crate) fn note_rival(&mut self) {
        self.compacted.are_shared = true;
    }

    /// Whether a record of one table may have replaced that of another. Without marks, a table may
    /// have had any number of records in the compacted part.
    pub(crate) fn are_found(&self) -> bool {
        self.compacted.are_shared || (self.all.are_shared && !self.has_marks)
    }

    /// Whether there are records of other tables, and none of this one.
    pub(super) fn has_only_others(&self, qualified: &str) -> bool {
        !self.all.seen.is_empty() && !self.all.seen.contains(qualified)
    }
}
