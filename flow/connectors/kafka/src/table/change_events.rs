//! The parts of a Debezium topic that no single value shows: tombstones, which are all that
//! compaction leaves of a deletion, and the events of a second table.

use std::collections::BTreeMap;

use flow_format::change_event::{SourceTable, SourceTables, TOMBSTONE_SOURCE};
use flow_format::{Decoder, Fault, Format, Outcome, RecordError};
use flow_model::{Kind, Need, Row, Value};
use flow_plan::Table;
use flow_state::Result;
use serde::{Deserialize, Serialize};
use thalweg_client::{Fetched, TopicPartition, murmur2};
use thalweg_model::batch::Record;

use super::decoder::{Decoded, Entry, RecordDecoder, metadata_value};
use super::former_keys::FormerKeys;
use super::layout::{Layout, Metadata};
use super::rows::for_each_batch;
use crate::reconcile::is_same_table;

const UNUSABLE_TOMBSTONE: &str = "a tombstone follows no deletion, so compaction may have removed \
    one; to apply it, the topic must have one table, whose PRIMARY KEY is in the record's key";

/// What the checkpoint of a partition keeps of its events.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct EventNotes {
    /// The table of the first event, unless the job expects several.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_table: Option<String>,
    /// The hash of the last record's key, if that record was a deletion or gave no row.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_key: Option<u32>,
}

/// Completes and checks the decoded events of a table.
pub(super) struct ChangeEvents {
    keys: Decoder,
    value_columns: Vec<usize>,
    metadata: Vec<(usize, Metadata)>,
    primary_key: Vec<usize>,
    width: usize,
    /// The columns that get a tombstone's timestamp, because a deletion needs an event time.
    pub(super) time_columns: Vec<usize>,
    /// Whether the reader takes the topic as it is now, and has no rows from an earlier time.
    reads_all: bool,
    format: Format,
    tables: SourceTables,
    notes: BTreeMap<TopicPartition, EventNotes>,
}

/// Returns the table that one of our sources has named in a tombstone.
fn table_of_tombstone(record: &Record<'_>) -> Option<SourceTable> {
    let mut headers = record.value.is_none().then_some(record.headers)?;
    SourceTable::of_header(
        headers
            .find(|it| it.key == TOMBSTONE_SOURCE.as_bytes())?
            .value?,
    )
}

impl ChangeEvents {
    /// Returns `None` unless the values are Debezium's.
    pub(super) fn new(layout: &Layout) -> Option<Self> {
        let format = &layout.value.format;
        let mut metadata = layout.metadata.clone();
        metadata.retain(|(_, it)| *it != Metadata::Format);
        Some(Self {
            keys: format.decoder_of_change_keys()?,
            value_columns: layout.value.columns.clone(),
            metadata,
            primary_key: layout.primary_key.clone(),
            width: layout.width,
            time_columns: Vec::new(),
            reads_all: false,
            format: format.clone(),
            tables: SourceTables::default(),
            notes: BTreeMap::new(),
        })
    }

    pub(super) fn notes(&mut self, partition: &TopicPartition) -> &mut EventNotes {
        self.notes.entry(partition.clone()).or_default()
    }

    /// Adds the deletions of tombstones to the rows of a partition's next records.
    pub(super) fn complete(
        &mut self,
        partition: &TopicPartition,
        entries: &[Entry<'_>],
        decoded: &mut Decoded,
    ) -> Result<()> {
        if !self.format.expects_several_tables() {
            self.check_tables(partition, entries)?;
        }

        for (at, entry) in entries
            .iter()
            .enumerate()
            .filter(|(_, it)| it.0.value.is_none())
        {
            let deleted = match at {
                0 => self.notes(partition).deleted_key,
                _ => deleted_key(&entries[at - 1], decoded),
            };
            let Some(key) = entry.0.key.filter(|it| Some(murmur2(it)) != deleted) else {
                continue;
            };
            let offset = entry.0.offset.value();
            let is_read = table_of_tombstone(&entry.0).and_then(|it| self.format.includes(&it));
            let deletion = match is_read {
                Some(false) => continue,
                None if self.format.expects_several_tables() => None,
                Some(true) | None => self.deletion(partition, entry, key)?,
            };
            match deletion {
                Some(row) => decoded.insert(offset, vec![row]),
                // Our sources have deleted the row under a former key, and nothing else is left of it.
                None if self.reads_all && table_of_tombstone(&entry.0).is_some() => {}
                None => {
                    let cause = RecordError::of(Fault::Tombstone, UNUSABLE_TOMBSTONE);
                    decoded.tolerated.push((offset, Outcome::Skipped(cause)));
                }
            }
        }
        if let Some(last) = entries.last() {
            self.notes(partition).deleted_key = deleted_key(last, decoded);
        }
        Ok(())
    }

    fn check_tables(&mut self, partition: &TopicPartition, entries: &[Entry<'_>]) -> Result<()> {
        let mut of_topic = self
            .notes
            .iter()
            .filter(|(it, _)| it.topic == partition.topic);
        let mut first = of_topic.find_map(|(_, notes)| notes.source_table.clone());
        for (record, _) in entries {
            let named = table_of_tombstone(record);
            let Some(table) = record.value.map_or(named.as_ref(), |it| self.tables.of(it)) else {
                continue;
            };
            let first = first.get_or_insert_with(|| table.qualified.clone());
            if !is_same_table(first, table) {
                return Err(format!(
                    "{partition} offset {}: the topic has changes of {first} and of {}; give each table a topic of its own, \
                     or declare the table with 'debezium-json.table.include', a pattern for the names to read",
                    record.offset.value(),
                    table.qualified
                ).into());
            }
        }
        self.notes(partition).source_table = first;
        Ok(())
    }

    /// Whether `table.include` selects the table of a record, if that option decides it.
    pub(super) fn includes(&mut self, record: &Record<'_>) -> Option<bool> {
        let named = table_of_tombstone(record);
        let table = record.value.map_or(named.as_ref(), |it| self.tables.of(it));
        self.format.includes(table?)
    }

    /// Returns the deletion of the row that a tombstone names, if it names one.
    pub(super) fn deletion(
        &self,
        partition: &TopicPartition,
        entry: &Entry<'_>,
        key: &[u8],
    ) -> Result<Option<Row>> {
        if self.primary_key.is_empty() {
            return Ok(None);
        }
        let (mut keys, mut values) = (Vec::new(), vec![Value::Null; self.width]);
        self.keys.decode(Some(key), &mut keys)?;
        for (column, value) in self
            .value_columns
            .iter()
            .zip(keys.into_iter().flat_map(|it| it.values))
        {
            values[*column] = value;
        }
        for &(column, metadata) in &self.metadata {
            values[column] = metadata_value(metadata, partition, entry);
        }
        let is_named = self.primary_key.iter().all(|at| !values[*at].is_null());
        for column in self
            .time_columns
            .iter()
            .filter(|it| !self.primary_key.contains(it))
        {
            values[*column] = Value::millis(entry.0.timestamp.0);
        }
        Ok(is_named.then_some(Row {
            kind: Kind::Delete,
            values,
        }))
    }
}

/// Returns the hash of a record's key, if a tombstone after it has nothing left to delete.
fn deleted_key((record, _): &Entry<'_>, decoded: &Decoded) -> Option<u32> {
    let offset = record.offset.value();
    let last = decoded
        .offsets
        .partition_point(|it| *it <= offset)
        .checked_sub(1);
    let is_settled = match last.filter(|at| decoded.offsets[*at] == offset) {
        Some(at) => !decoded.rows[at].kind.adds(),
        // The record is of a table that is not read, unless it is a bad one.
        None => {
            decoded.rejected.iter().all(|it| it.0 != offset)
                && decoded.tolerated.iter().all(|it| it.0 != offset)
        }
    };
    record.key.filter(|_| is_settled).map(murmur2)
}

/// What some records do to a table.
#[derive(Default)]
pub struct Changes {
    /// The timestamp and the offset of the last `TRUNCATE`, which deletes all earlier rows.
    pub truncation: Option<(i64, i64)>,
    /// The changes after that.
    pub rows: Vec<Row>,
}

/// A reader fails at once if more rows than this are bad at the same time.
const BAD_ROWS_MAX: usize = 100_000;

/// The way past a bad row that no later record supersedes.
pub(super) const CAPTURE_AGAIN: &str = "If the error outlasts the bad value, as in a table without a key or after a \
    change of the row's key, capture the table into a new topic, and use that in queries and views";

/// The timestamp and the error of each bad row, by partition and record key.
type BadRows = BTreeMap<(i32, Vec<u8>), (i64, String)>;

/// Reads the events of a Debezium topic outside a job.
pub struct ChangeReader {
    decoder: RecordDecoder,
    keys: RecordDecoder,
    events: ChangeEvents,
    former_keys: FormerKeys,
    /// The rows that a later record may still correct.
    bad_rows: Option<BadRows>,
}

impl ChangeReader {
    /// Creates a reader that may leave NULL what `needs` does not ask for.
    pub fn new(table: &Table, needs: &[Need]) -> Result<Self, String> {
        let layout = Layout::parse(table, false)?;
        Ok(Self {
            decoder: RecordDecoder::of_events(&layout, needs),
            keys: RecordDecoder::of_primary_keys(&layout),
            events: ChangeEvents {
                reads_all: true,
                ..ChangeEvents::new(&layout).ok_or("the format is not one of Debezium's")?
            },
            former_keys: FormerKeys::new(table),
            bad_rows: None,
        })
    }

    /// Makes it read past a bad row of a table with a key, and leave out the old rows of updates. The
    /// caller has to [check](Self::check_rows) for bad rows at the end.
    pub fn awaiting_corrections(mut self) -> Self {
        if !self.events.primary_key.is_empty() {
            self.bad_rows = Some(BTreeMap::new());
            self.decoder.go_by_key();
        }
        self
    }

    /// Tells it the timestamp and the partition of a `TRUNCATE` after which it starts to read.
    pub fn after_truncation(mut self, truncation: Option<(i64, i32)>) -> Self {
        self.former_keys.truncation = truncation;
        self
    }

    /// Fails if a bad row has been neither replaced nor deleted. `truncation` has the timestamp and the
    /// partition of a `TRUNCATE` that also deletes the older rows of the other partitions.
    pub fn check_rows(&self, truncation: Option<(i64, i32)>) -> Result<()> {
        let mut rows = self.bad_rows.iter().flatten();
        match rows.find(|((index, _), (time, _))| {
            truncation.is_none_or(|it| it.1 == *index || it.0 <= *time)
        }) {
            Some((_, (_, cause))) => Err(format!("{cause}. {CAPTURE_AGAIN}").into()),
            None => Ok(()),
        }
    }

    /// Takes the rejected records that name their rows, and forgets those that others supersede.
    fn note_bad_rows(
        &mut self,
        partition: &TopicPartition,
        entries: &[Entry<'_>],
        decoded: &mut Decoded,
    ) -> Result<()> {
        let Some(bad_rows) = &mut self.bad_rows else {
            return Ok(());
        };
        if bad_rows.is_empty() && decoded.rejected.is_empty() {
            return Ok(());
        }
        let mut rejected = BTreeMap::from_iter(std::mem::take(&mut decoded.rejected));
        for entry @ (record, _) in entries {
            let (index, offset) = (partition.partition, record.offset.value());
            if let Some(cause) = rejected.remove(&offset) {
                match record.key {
                    Some(key)
                        if bad_rows.len() < BAD_ROWS_MAX
                            && !self.keys.moves_row(partition, entry)? =>
                    {
                        let error = format!("{partition}, offset {offset}: {cause}");
                        bad_rows.insert((index, key.to_vec()), (record.timestamp.0, error));
                    }
                    Some(_) | None => decoded.rejected.push((offset, cause)),
                }
            } else if decoded.truncations.contains(&offset) {
                bad_rows.retain(|place, _| place.0 != index);
            } else if let Some(key) = record.key
                && (record.value.is_none() || decoded.offsets.binary_search(&offset).is_ok())
            {
                bad_rows.remove(&(index, key.to_vec()));
            }
        }
        Ok(())
    }

    /// Whether rows are left that the table's key cannot tell apart, as after its column was renamed.
    pub fn has_rows_of_former_key(&self) -> bool {
        self.former_keys.are_found()
    }

    /// Reads the next records of a partition.
    pub fn read(&mut self, fetched: &Fetched) -> Result<Changes> {
        let (partition, mut changes) = (&fetched.partition, Changes::default());
        for_each_batch(fetched, |entries| {
            let mut decoded = self.decoder.decode(partition, &entries)?;
            self.events.complete(partition, &entries, &mut decoded)?;
            self.note_bad_rows(partition, &entries, &mut decoded)?;
            if let Some((offset, cause)) = decoded.rejected.first() {
                return Err(
                    format!("{partition}, offset {offset}: {cause}. {CAPTURE_AGAIN}").into(),
                );
            }
            for (offset, outcome) in &decoded.tolerated {
                if let Outcome::Skipped(cause) = outcome {
                    return Err(format!("{partition}, offset {offset}: {cause}").into());
                }
            }
            self.former_keys
                .note(partition.partition, &entries, &decoded);
            if decoded.drop_truncated_rows() {
                let mut places = entries
                    .iter()
                    .map(|(it, _)| (it.timestamp.0, it.offset.value()));
                changes.truncation = places.find(|it| Some(&it.1) == decoded.truncations.last());
                changes.rows.clear();
            }
            changes.rows.extend(decoded.rows);
            Ok(())
        })?;
        Ok(changes)
    }
}
