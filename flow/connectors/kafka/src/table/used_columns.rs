//! Notices that a captured table has another key, or has lost or retyped a column that a view uses.
//!
//! The view misreads its rows until its worker has followed the change, and its readers must know
//! that. Only the newest row counts, because the rows from before `ADD COLUMN` lack a column too.

use std::collections::{BTreeMap, BTreeSet};

use flow_format::json::parse_record;
use flow_format::wrapped::{TYPES_HEADER, fields_of_header};
use flow_model::{DataType, Field};
use serde::Deserialize;
use serde::de::IgnoredAny;
use thalweg_model::batch::Record;

use super::decoder::{Decoded, Entry};
use crate::reconcile::key_columns;

#[derive(Deserialize)]
struct Envelope {
    after: BTreeMap<String, IgnoredAny>,
}

/// The columns that a job uses, and whether the table still has them.
pub(super) struct UsedColumns {
    fields: Vec<(usize, Field)>,
    key: BTreeSet<String>,
    /// Whether those are from the captured table. A user may declare other ones.
    are_derived: bool,
    /// The last header of types that has fitted those fields.
    fitting_types: Vec<u8>,
    /// The timestamp of the newest row. Those of a database source never fall.
    newest_ms: i64,
    pub(super) are_outdated: bool,
}

/// Whether values of one type keep their meaning in the other. A number that does not fit stops the job.
fn is_same_kind(a: &DataType, b: &DataType) -> bool {
    a == b || (a.digits().and(b.digits()).is_some() && a.is_integer() == b.is_integer())
}

impl UsedColumns {
    pub(super) fn new(source: &flow_plan::Source) -> Self {
        let columns = source.table.columns.iter().enumerate();
        let used = columns.filter(|(at, column)| {
            column.metadata.is_none()
                && (source.needs[*at].any() || source.table.primary_key.contains(at))
        });
        let key = source.table.primary_key.iter();
        Self {
            fields: used.map(|(at, column)| (at, column.field())).collect(),
            key: key
                .map(|at| source.table.columns[*at].name.clone())
                .collect(),
            are_derived: source.table.options.get("debezium-json.lossless").is_some(),
            fitting_types: Vec::new(),
            newest_ms: i64::MIN,
            are_outdated: false,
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

        let mut nulls = self.fields.iter().filter(|it| values[it.0].is_null());
        let value = record.value.filter(|_| nulls.clone().next().is_some());
        let envelope = value.and_then(|it| serde_json::from_slice::<Envelope>(it).ok());
        let is_missing =
            envelope.is_some_and(|row| nulls.any(|it| !row.after.contains_key(&it.1.name)));
        self.newest_ms = record.timestamp.0;
        self.are_outdated = is_missing || (self.are_derived && self.is_redefined(record));
    }

    /// Whether a record that names its types has other ones, or another key.
    fn is_redefined(&mut self, record: &Record<'_>) -> bool {
        let mut headers = record.headers;
        let header = headers.find(|it| it.key == TYPES_HEADER.as_bytes());
        let Some(types) = header.and_then(|it| it.value) else {
            return false;
        };
        if types != self.fitting_types {
            for new in fields_of_header(&parse_record(types)) {
                let old = self.fields.iter().find(|it| it.1.name == new.name);
                if old.is_some_and(|it| !is_same_kind(&it.1.data_type, &new.data_type)) {
                    return true;
                }
            }
            self.fitting_types = types.to_vec();
        }
        let key = record.key.and_then(key_columns).unwrap_or_default();
        !self.key.is_empty() && self.key != BTreeSet::from_iter(key)
    }
}
