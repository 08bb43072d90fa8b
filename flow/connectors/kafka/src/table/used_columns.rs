//! Notices that a captured table has another key, or has lost or retyped a column that a view uses.
//!
//! The view misreads its rows until its worker has followed the change, and its readers must know
//! that. Only the newest row counts, because the rows from before `ADD COLUMN` lack a column too.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::source_host::{CapturedTable, SOURCE_TYPES_HEADER};
use flow_format::json::parse_record;
use flow_format::wrapped::{TYPES_HEADER, fields_of_header};
use flow_model::{DataType, Field, SourceType};
use serde::Deserialize;
use serde::de::IgnoredAny;
use thalweg_model::batch::Record;

use super::decoder::{Decoded, Entry};
use crate::reconcile::key_columns;

#[derive(Deserialize)]
struct Envelope {
    after: BTreeMap<String, IgnoredAny>,
}

/// The part of a stored definition that describes a captured table.
#[derive(Deserialize)]
struct Definition {
    captured: Option<(CapturedTable, IgnoredAny)>,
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
    is_newest_altered: bool,
    /// Whether it has been decided if the topic's newest row is read again.
    has_begun_recall: bool,
    /// The names of the used columns of text.
    texts: Vec<String>,
    /// The newest row's header of source types, which is empty if it has none of them.
    newest_source_types: Option<Vec<u8>>,
    has_other_source_types: bool,
    /// Whether the job may have rows that are newer than the last comparison of source types.
    pub(super) is_check_due: bool,
}

fn header<'a>(record: &Record<'a>, name: &str) -> Option<&'a [u8]> {
    let mut headers = record.headers;
    headers.find(|it| it.key == name.as_bytes())?.value
}

fn captured_table(definition: Option<&str>) -> Option<CapturedTable> {
    let stored: Definition = serde_json::from_str(definition?).ok()?;
    stored.captured.map(|it| it.0)
}

/// Whether a job that was planned for one source type is right for the other. It takes a `varchar`
/// for text wherever it does not refuse a comparison, and stops rather than order an unknown label.
fn compares_alike(planned: Option<&SourceType>, now: Option<&SourceType>) -> bool {
    if let (Some(SourceType::Enum(planned)), Some(SourceType::Enum(now))) = (planned, now) {
        return now.iter().filter(|it| planned.contains(it)).eq(planned);
    }
    planned == now || (now.is_none() && planned.is_some_and(SourceType::is_plain_text))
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
        let fields = Vec::from_iter(used.map(|(at, column)| (at, column.field())));
        let are_derived = source.table.options.get("debezium-json.lossless").is_some();
        let texts = fields.iter().filter_map(|(_, field)| {
            let is_text = SourceType::Opaque.tagged(&field.data_type) != field.data_type;
            (are_derived && is_text).then(|| field.name.clone())
        });
        let texts = Vec::from_iter(texts);
        Self {
            fields,
            key: key
                .map(|at| source.table.columns[*at].name.clone())
                .collect(),
            are_derived,
            fitting_types: Vec::new(),
            newest_ms: i64::MIN,
            is_newest_altered: false,
            has_begun_recall: false,
            texts,
            newest_source_types: None,
            has_other_source_types: false,
            // The table may have changed before a restart.
            is_check_due: true,
        }
    }

    pub(super) fn are_outdated(&self) -> bool {
        self.is_newest_altered || self.has_other_source_types
    }

    /// Whether [`Self::compare_source_types`] has to precede the next commit.
    pub(super) fn needs_definition(&self) -> bool {
        !self.texts.is_empty() && (self.is_check_due || self.has_other_source_types)
    }

    /// Compares the planned source types with those of the topic's stored definition. Without one,
    /// the newest row has them, as it has for the planner.
    pub(super) fn compare_source_types(
        &mut self,
        planned: &[(String, String)],
        definition: Option<&str>,
    ) {
        let current = match captured_table(definition) {
            Some(table) => Some(table.source_types),
            None => self
                .newest_source_types
                .as_deref()
                .map(|it| serde_json::from_slice(it).unwrap_or_default()),
        };
        self.is_check_due = false;
        self.has_other_source_types = current.is_some_and(|types| {
            self.texts.iter().any(|name| {
                let planned = planned.iter().find(|it| it.0 == *name);
                let planned = planned.and_then(|it| SourceType::parse(&it.1));
                let now = types.get(name).and_then(|it| SourceType::parse(it));
                !compares_alike(planned.as_ref(), now.as_ref())
            })
        });
    }

    /// Whether the job has seen no row since its start, and has yet to [look for one](Self::begin_recall).
    pub(super) fn lacks_row(&self) -> bool {
        self.are_derived && self.newest_ms == i64::MIN && !self.has_begun_recall
    }

    /// Returns whether the topic's newest row has to be [recalled](Self::recall). That row can be older
    /// than a stored definition, so it does not count if the definition fits.
    pub(super) fn begin_recall(&mut self, definition: Option<&str>) -> bool {
        self.has_begun_recall = true;
        captured_table(definition).is_none_or(|table| {
            let now = fields_of_header(&parse_record(table.types.as_bytes()));
            let is_kept = |old: &Field| {
                now.iter()
                    .any(|it| it.name == old.name && is_same_kind(&old.data_type, &it.data_type))
            };
            !self.fields.iter().all(|it| is_kept(&it.1))
                || (!self.key.is_empty() && self.key != BTreeSet::from_iter(table.key))
        })
    }

    /// Looks at a record that is read out of turn, and returns whether it has a new row.
    pub(super) fn recall(&mut self, record: &Record<'_>) -> bool {
        let Ok(row) = serde_json::from_slice::<Envelope>(record.value.unwrap_or_default()) else {
            return false;
        };
        if record.timestamp.0 >= self.newest_ms {
            let mut names = self.fields.iter().map(|it| &it.1.name);
            let is_missing = names.any(|it| !row.after.contains_key(it));
            self.note_newest(record, is_missing);
        }
        true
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
        self.note_newest(record, is_missing);
    }

    /// `is_missing` says whether the row lacks a used column.
    fn note_newest(&mut self, record: &Record<'_>, is_missing: bool) {
        self.newest_ms = record.timestamp.0;
        self.is_newest_altered = is_missing || (self.are_derived && self.is_redefined(record));
        if !self.texts.is_empty() {
            let source_types = header(record, SOURCE_TYPES_HEADER).unwrap_or_default();
            self.newest_source_types = header(record, TYPES_HEADER).map(|_| source_types.to_vec());
        }
    }

    /// Whether a record that names its types has other ones, or another key.
    fn is_redefined(&mut self, record: &Record<'_>) -> bool {
        let Some(types) = header(record, TYPES_HEADER) else {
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

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;
    use flow_model::{Changelog, Need};
    use serde_json::json;
    use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
    use thalweg_model::{LeaderEpoch, Offset, Timestamp};

    use super::*;

    fn used_as(source_type: &str) -> [(String, String); 1] {
        [("used".to_owned(), source_type.to_owned())]
    }

    fn source() -> flow_plan::Source {
        let columns = [("used", DataType::String), ("other", DataType::String)];
        flow_plan::Source {
            table: declare(&columns, &[("debezium-json.lossless", "true")]),
            needs: vec![Need::All, Need::Nothing],
            changelog: Changelog::Retract,
            needs_old_rows: false,
            has_untracked_rows: false,
            has_watermark: false,
            watermark_lags: false,
            watermark_interval_ms: None,
        }
    }

    #[test]
    fn a_used_column_that_compares_in_another_way_is_outdated() {
        for (planned, now, is_outdated) in [
            ("text", json!({}), false),
            ("text", json!({"other": "citext"}), false),
            ("text", json!({"used": "citext"}), true),
            ("text", json!({"used": "char(3)"}), true),
            ("citext", json!({"used": "citext"}), false),
            ("citext", json!({}), true),
            ("varchar", json!({}), false),
            ("enum('a','b')", json!({"used": "enum('b','a')"}), true),
            ("enum('a','b')", json!({"used": "enum('a','c')"}), true),
            ("enum('a','b')", json!({"used": "enum('a','c','b')"}), false),
        ] {
            let mut columns = UsedColumns::new(&source());
            assert!(columns.needs_definition(), "a restart needs no new record");
            let definition = json!({"name": "t", "captured": [{"source_types": now}, 1]});
            columns.compare_source_types(&used_as(planned), Some(&definition.to_string()));
            assert_eq!(columns.are_outdated(), is_outdated, "{planned} {now}");
            assert_eq!(columns.needs_definition(), is_outdated, "{planned} {now}");
        }
    }

    /// Recalls a record of one of our sources.
    fn recall(columns: &mut UsedColumns, (ms, after): (i64, &str), types: [&str; 2]) -> bool {
        let value = format!(r#"{{"after":{after}}}"#);
        let [types, source_types] = types.map(|it| json!({"used": it}).to_string());
        let mut writer = BatchBuilder::new(BatchOptions::default());
        writer.push(&NewRecord {
            timestamp: Timestamp(ms),
            key: None,
            value: Some(value.as_bytes()),
            headers: &[
                (TYPES_HEADER.as_bytes(), Some(types.as_bytes())),
                (
                    SOURCE_TYPES_HEADER.as_bytes(),
                    Some(source_types.as_bytes()),
                ),
            ],
        });
        let batch = writer.finish().unwrap();
        let batch = batch.assign(Offset::new(0), LeaderEpoch::ZERO);
        let unpacked = batch.unpack().unwrap();
        let record = unpacked.records().next().unwrap().unwrap();
        columns.recall(&record)
    }

    #[test]
    fn without_a_fitting_definition_a_restart_recalls_the_newest_row() {
        const ROW: &str = r#"{"used":"a"}"#;
        const PLANNED: [&str; 2] = ["string", "citext"];
        for (after, types, is_outdated) in [
            (ROW, PLANNED, false),
            (ROW, ["string", "char(3)"], true),
            (ROW, ["int", "citext"], true),
            (r#"{"other":"a"}"#, PLANNED, true),
        ] {
            let mut columns = UsedColumns::new(&source());
            assert!(columns.lacks_row() && columns.begin_recall(None));
            assert!(!columns.lacks_row(), "the topic is searched once");
            assert!(!recall(&mut columns, (3, "null"), PLANNED), "a deletion");
            assert!(recall(&mut columns, (2, after), types));
            assert!(recall(&mut columns, (1, ROW), PLANNED), "an older row");
            columns.compare_source_types(&used_as("citext"), None);
            assert_eq!(columns.are_outdated(), is_outdated, "{after} {types:?}");
        }
        for (types, key, recalls) in [
            (r#"{"used":"string"}"#, "used", false),
            (r#"{"used":"string","other":"int"}"#, "used", false),
            (r#"{"used":"string","other":"int"}"#, "other", true),
            (r#"{"used":"int"}"#, "used", true),
            (r#"{"other":"string"}"#, "used", true),
        ] {
            let mut keyed = source();
            keyed.table.primary_key = vec![0];
            let definition = json!({"captured": [{"types": types, "key": [key]}, 1]}).to_string();
            let found = UsedColumns::new(&keyed).begin_recall(Some(&definition));
            assert_eq!(found, recalls, "{definition}");
        }
    }

    #[test]
    fn without_a_definition_only_a_row_tells_the_source_types() {
        let mut columns = UsedColumns::new(&source());
        for (header, is_outdated) in [
            (None, false),
            (Some(""), true),
            (Some(r#"{"used":"citext"}"#), false),
        ] {
            columns.newest_source_types = header.map(|it| it.as_bytes().to_vec());
            columns.compare_source_types(&used_as("citext"), None);
            assert_eq!(columns.are_outdated(), is_outdated, "{header:?}");
        }
    }
}
