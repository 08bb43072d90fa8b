//! Notices that a captured table has lost a column that a view uses, as by `RENAME COLUMN`.
//!
//! The view reads NULL in its place until its worker has followed the change, and its readers must
//! know that. Only the newest row counts, because the rows from before `ADD COLUMN` lack one too.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::decoder::{Decoded, Entry};

#[derive(Deserialize)]
struct Envelope {
    after: BTreeMap<String, IgnoredAny>,
}

/// The columns that a job uses, and whether the table still has them.
pub(super) struct UsedColumns {
    names: Vec<(usize, String)>,
    /// The timestamp of the newest row. Those of a database source never fall.
    newest_ms: i64,
    pub(super) is_any_missing: bool,
}

impl UsedColumns {
    pub(super) fn new(source: &flow_plan::Source) -> Self {
        let columns = source.table.columns.iter().enumerate();
        let used = columns.filter(|(at, column)| {
            column.metadata.is_none()
                && (source.needs[*at].any() || source.table.primary_key.contains(at))
        });
        Self {
            names: used.map(|(at, column)| (at, column.name.clone())).collect(),
            newest_ms: i64::MIN,
            is_any_missing: false,
        }
    }

    /// Looks at the last new row among some records of one of our database sources.
    pub(super) fn note(&mut self, entries: &[Entry<'_>], decoded: &Decoded) {
        let Some(last) = decoded.rows.iter().rposition(|it| it.kind.adds()) else {
            return;
        };
        let at = entries.partition_point(|it| it.0.offset.value() < decoded.offsets[last]);
        let (record, values) = (&entries[at].0, &decoded.rows[last].values);
        if record.timestamp.0 < self.newest_ms {
            return;
        }

        let mut nulls = self.names.iter().filter(|it| values[it.0].is_null());
        let value = record.value.filter(|_| nulls.clone().next().is_some());
        let envelope = value.and_then(|it| serde_json::from_slice::<Envelope>(it).ok());
        let is_missing = envelope.is_some_and(|row| nulls.any(|it| !row.after.contains_key(&it.1)));
        (self.newest_ms, self.is_any_missing) = (record.timestamp.0, is_missing);
    }
}
