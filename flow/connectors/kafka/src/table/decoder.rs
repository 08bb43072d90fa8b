//! From Kafka records to rows.

use std::borrow::Cow;

use flow_connector_api::table::spread;
use flow_format::{Decoder, Fault, HeaderIds, Outcome, RecordError, TextDecoder, text_or_hex};
use flow_model::{Changelog, Kind, Need, Row, Value};
use thalweg_client::TopicPartition;
use thalweg_model::batch::{BatchHeader, Record, TimestampType};

use super::layout::{Layout, Metadata, Part};
use super::prefetch;
use crate::client::CommitStamp;

/// A record and the header of its batch.
pub(super) type Entry<'a> = (Record<'a>, &'a BatchHeader);

/// The rows of some records with their offsets, and the records that could not be decoded.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) rows: Vec<Row>,
    /// The offset that each row came from.
    pub(super) offsets: Vec<i64>,
    /// The offsets of the records that could not be decoded, with the cause.
    pub(super) rejected: Vec<(i64, String)>,
    /// The offsets of the records that were skipped, or read with NULL in place of a value.
    pub(super) tolerated: Vec<(i64, Outcome)>,
    /// The offsets of the `TRUNCATE` events, if the decoder [reports them](RecordDecoder::of_events).
    pub(super) truncations: Vec<i64>,
}

impl Decoded {
    pub(super) fn append(mut self, other: Self) -> Self {
        self.rows.extend(other.rows);
        self.offsets.extend(other.offsets);
        self.rejected.extend(other.rejected);
        self.tolerated.extend(other.tolerated);
        self.truncations.extend(other.truncations);
        self
    }

    /// Removes the rows before the last `TRUNCATE`, and returns whether there is one.
    pub(super) fn drop_truncated_rows(&mut self) -> bool {
        let count = self
            .offsets
            .partition_point(|it| Some(it) < self.truncations.last());
        self.rows.drain(..count);
        self.offsets.drain(..count);
        !self.truncations.is_empty()
    }

    /// Turns the updates before `end` into insertions. An old row with another `key` is deleted.
    fn drop_old_rows(&mut self, key: &[usize], end: i64) {
        let rows = std::mem::take(&mut self.rows).into_iter();
        let mut rows = rows.zip(std::mem::take(&mut self.offsets)).peekable();
        while let Some((mut row, offset)) = rows.next() {
            match row.kind {
                _ if offset >= end => {}
                Kind::Insert | Kind::UpdateAfter => row.kind = Kind::Insert,
                Kind::Delete if !key.is_empty() => {}
                Kind::UpdateBefore if rows.peek().is_some_and(|new| is_move(key, &row, &new.0)) => {
                    row.kind = Kind::Delete
                }
                Kind::Delete | Kind::UpdateBefore => continue,
            }
            self.rows.push(row);
            self.offsets.push(offset);
        }
    }

    /// Adds the rows of the record at `offset` in their place.
    pub(super) fn insert(&mut self, offset: i64, rows: Vec<Row>) {
        let at = self.offsets.partition_point(|it| *it < offset);
        self.offsets
            .splice(at..at, std::iter::repeat_n(offset, rows.len()));
        self.rows.splice(at..at, rows);
    }
}

/// Builds rows from the keys, values and metadata of records.
pub(super) struct RecordDecoder {
    key: Option<Decoder>,
    /// The column of each key field, and whether the value holds it too.
    key_columns: Vec<(usize, bool)>,
    has_key_row: bool,
    keys: Vec<Row>,
    /// The decoder of values; `None` if each record is a row, and no column needs the value.
    value: Option<Decoder>,
    /// Takes its place before `old_rows_from`, and reads only the key of an old row.
    of_new_rows: Option<Decoder>,
    /// The offset from which changes keep their old rows, if the format has any.
    old_rows_from: Option<i64>,
    primary_key: Vec<usize>,
    has_row_per_record: bool,
    text: Option<TextDecoder>,
    /// For the key and for the value, if its format has schema ids.
    header_ids: [Option<HeaderIds>; 2],
    value_columns: Vec<usize>,
    /// The columns of the metadata that the format appends to the value's fields.
    appended_columns: Vec<usize>,
    metadata: Vec<(usize, Metadata)>,
    width: usize,
    is_upsert: bool,
    reports_truncations: bool,
    /// Whether a change that must not be skipped is only rejected, as one that lacks a renamed column.
    awaits_corrections: bool,
}

impl RecordDecoder {
    pub(super) fn new(layout: &Layout, needs: &[Need]) -> Self {
        let decoder = |part: &Part| {
            let own = Vec::from_iter(part.columns.iter().map(|column| needs[*column].clone()));
            let is_read = !layout.has_row_per_record || own.iter().any(Need::any);
            is_read.then(|| match &own[..] {
                [whole] if part.is_row => part.format.decoder_of_row(whole),
                _ => part.format.decoder(own),
            })
        };
        let text_column = layout.column_of(Metadata::ValueText);
        let key_columns = layout.key.iter().flat_map(|key| &key.columns);
        Self {
            key: layout.key.as_ref().and_then(decoder),
            has_key_row: layout.key.as_ref().is_some_and(|key| key.is_row),
            has_row_per_record: layout.has_row_per_record,
            text: text_column.map(|_| TextDecoder::new(&layout.value.format)),
            key_columns: key_columns
                .map(|column| (*column, layout.value.columns.contains(column)))
                .collect(),
            header_ids: [layout.key.as_ref(), Some(&layout.value)]
                .map(|it| it?.format.header_ids()),
            keys: Vec::new(),
            value: decoder(&layout.value),
            of_new_rows: None,
            old_rows_from: (layout.value.format.changelog() == Changelog::Retract).then_some(0),
            primary_key: layout.primary_key.clone(),
            value_columns: layout.value.columns.clone(),
            appended_columns: layout
                .metadata
                .iter()
                .filter(|(_, metadata)| *metadata == Metadata::Format)
                .map(|(column, _)| *column)
                .collect(),
            metadata: layout
                .metadata
                .iter()
                .copied()
                .filter(|(column, metadata)| needs[*column].any() && *metadata != Metadata::Format)
                .collect(),
            width: layout.width,
            is_upsert: layout.is_upsert,
            reports_truncations: false,
            awaits_corrections: false,
        }
    }

    /// Creates a decoder for a caller that follows a `TRUNCATE`. Any other fails at one.
    pub(super) fn of_events(layout: &Layout, needs: &[Need]) -> Self {
        let own = layout.value.columns.iter().map(|at| needs[*at].clone());
        Self {
            reports_truncations: true,
            of_new_rows: layout.value.format.decoder_of_new_rows(own.collect()),
            ..Self::new(layout, needs)
        }
    }

    /// Makes the changes before an offset insertions and deletions by key. Their old rows are not
    /// decoded, because the change that corrects a bad value still has that value in its old row.
    pub(super) fn skip_old_rows_before(&mut self, offset: i64) {
        self.old_rows_from = self.old_rows_from.and(Some(offset));
    }

    /// Prepares it for a caller that needs only the last row of each key. That caller deals with each
    /// rejected record that no later one supersedes.
    pub(super) fn go_by_key(&mut self) {
        self.skip_old_rows_before(i64::MAX);
        // No record corrects the fault of a registry.
        self.awaits_corrections = self.header_ids.iter().all(Option::is_none);
    }

    /// Creates a decoder that reads only the primary key of each row.
    pub(super) fn of_primary_keys(layout: &Layout) -> Self {
        let mut needs = vec![Need::Nothing; layout.width];
        layout
            .primary_key
            .iter()
            .for_each(|at| needs[*at] = Need::All);
        Self::of_events(layout, &needs)
    }

    /// Whether an event gives its row another primary key. No later record of its key supersedes
    /// that. Debezium and our sources write a deletion and an insertion instead.
    pub(super) fn moves_row(
        &mut self,
        partition: &TopicPartition,
        entry: &Entry<'_>,
    ) -> Result<bool, RecordError> {
        if CommitStamp::of_record(&entry.0).is_some() {
            return Ok(false);
        }
        match self.decode(partition, &[*entry]) {
            Ok(decoded) => {
                Ok(matches!(&decoded.rows[..], [old, new] if is_move(&self.primary_key, old, new)))
            }
            Err(error) if error.fault == Fault::Outage => Err(error),
            // The reader of the rows reports it, unless the record is superseded.
            Err(_) => Ok(false),
        }
    }

    /// Fails, without rejecting the record, if the fault lies with the schema registry or its
    /// options.
    pub(super) fn decode(
        &mut self,
        partition: &TopicPartition,
        entries: &[Entry<'_>],
    ) -> Result<Decoded, RecordError> {
        let mut decoded = Decoded {
            rows: Vec::with_capacity(entries.len()),
            offsets: Vec::with_capacity(entries.len()),
            ..Decoded::default()
        };
        let value_is_row =
            self.key.is_none() && !self.is_upsert && self.value_columns.len() == self.width;
        let old_rows_from = self.old_rows_from.unwrap_or(0);
        for entry in entries {
            let offset = entry.0.offset.value();
            prefetch::behind(entry.0.value.unwrap_or_default());
            let of_new_rows = self.of_new_rows.as_ref().filter(|_| offset < old_rows_from);
            let result = match (of_new_rows.or(self.value.as_ref()), entry.0.value) {
                (Some(decoder), Some(value)) if value_is_row => match &mut self.header_ids[1] {
                    None => decoder.read(value, &mut decoded.rows),
                    Some(ids) => (ids.prefixed(id_header(false, &entry.0), value))
                        .and_then(|value| decoder.read(&value, &mut decoded.rows)),
                },
                _ => self.decode_record(partition, entry, &mut decoded.rows),
            };
            match result {
                Ok(Outcome::Read) if decoded.rows.len() == decoded.offsets.len() + 1 => {
                    decoded.offsets.push(offset)
                }
                Ok(outcome) => {
                    decoded.offsets.resize(decoded.rows.len(), offset);
                    if outcome != Outcome::Read {
                        decoded.tolerated.push((offset, outcome));
                    }
                }
                Err(error) if self.reports_truncations && error.fault == Fault::Truncation => {
                    decoded.truncations.push(offset)
                }
                Err(mut error) if error.fault != Fault::Record && !self.awaits_corrections => {
                    error.cause += &format!(" (at {partition} offset {offset})");
                    return Err(error);
                }
                Err(error) => {
                    decoded.rows.truncate(decoded.offsets.len());
                    decoded.rejected.push((offset, error.to_string()));
                }
            }
        }
        if decoded
            .offsets
            .first()
            .is_some_and(|it| *it < old_rows_from)
        {
            decoded.drop_old_rows(&self.primary_key, old_rows_from);
        }
        Ok(decoded)
    }

    fn decode_record(
        &mut self,
        partition: &TopicPartition,
        entry: &Entry<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Outcome, RecordError> {
        let (record, first) = (&entry.0, rows.len());
        let mut outcome = Outcome::Read;
        let [key_ids, value_ids] = &mut self.header_ids;
        let is_value_read = self.value.is_some() || self.text.is_some();
        let value = prefixed(value_ids.as_mut().filter(|_| is_value_read), false, record)?;
        if let Some(decoder) = &mut self.key {
            self.keys.clear();
            outcome = prefixed(key_ids.as_mut(), true, record)
                .and_then(|key| read(decoder, key.as_deref(), &mut self.keys))
                .map_err(|error| RecordError::of(error.fault, format!("key: {error}")))?;
            for key in self.keys.iter_mut().filter(|_| self.has_key_row) {
                key.values = vec![Value::List(std::mem::take(&mut key.values).into())];
            }
        }
        let is_deletion = self.is_upsert && record.value.is_none();
        let skips_old_row = Some(record.offset.value()) < self.old_rows_from;
        let of_new_rows = self.of_new_rows.as_ref().filter(|_| skips_old_row);
        if is_deletion {
            rows.extend(self.keys.first().map(|_| Row {
                kind: Kind::Delete,
                values: Vec::new(),
            }));
        } else if self.has_row_per_record && (self.value.is_none() || record.value.is_none()) {
            rows.push(Row::insert(vec![Value::Null; self.value_columns.len()]));
        } else if let Some(decoder) = of_new_rows.or(self.value.as_ref()) {
            outcome = match (outcome, read(decoder, value.as_deref(), rows)?) {
                // The row of the value remains, without its key.
                (Outcome::Skipped(cause), Outcome::Read) => Outcome::Incomplete(cause),
                (of_key, Outcome::Read) => of_key,
                (_, of_value) => of_value,
            };
        }
        for row in &mut rows[first..] {
            let appended = row
                .values
                .split_off(row.values.len().min(self.value_columns.len()));
            if row.values.len() != self.width {
                spread(row, &self.value_columns, self.width);
            }
            for (column, value) in self.appended_columns.iter().zip(appended) {
                row.values[*column] = value;
            }
            if self.is_upsert && !is_deletion {
                row.kind = Kind::UpdateAfter;
            }
            if let Some(key) = self.keys.first() {
                for (&(column, is_in_value), value) in self.key_columns.iter().zip(&key.values) {
                    if is_deletion || !is_in_value {
                        row.values[column] = value.clone();
                    }
                }
            }
            for &(column, metadata) in &self.metadata {
                row.values[column] = match (metadata, &self.text, value.as_deref()) {
                    (Metadata::ValueText, Some(text), Some(value)) => text.decode(value)?,
                    _ => metadata_value(metadata, partition, entry),
                };
            }
        }
        Ok(outcome)
    }
}

/// Whether the old row of an update has a whole key, and another than the new row.
fn is_move(key: &[usize], old: &Row, new: &Row) -> bool {
    key.iter().all(|at| !old.values[*at].is_null())
        && key.iter().any(|at| old.values[*at] != new.values[*at])
}

/// The header that names the schema of a record's key or value.
fn id_header<'a>(is_key: bool, record: &Record<'a>) -> Option<&'a [u8]> {
    HeaderIds::header(is_key, record.headers.map(|it| (it.key, it.value)))
}

/// A record's key or value, with the prefix that a header stands for.
fn prefixed<'a>(
    ids: Option<&mut HeaderIds>,
    is_key: bool,
    record: &Record<'a>,
) -> Result<Option<Cow<'a, [u8]>>, RecordError> {
    match (ids, if is_key { record.key } else { record.value }) {
        (Some(ids), Some(data)) => ids.prefixed(id_header(is_key, record), data).map(Some),
        (_, data) => Ok(data.map(Cow::Borrowed)),
    }
}

fn read(
    decoder: &Decoder,
    part: Option<&[u8]>,
    rows: &mut Vec<Row>,
) -> Result<Outcome, RecordError> {
    match part {
        Some(bytes) => decoder.read(bytes, rows),
        None => decoder.decode(None, rows).map(|()| Outcome::Read),
    }
}

pub(super) fn metadata_value(
    metadata: Metadata,
    partition: &TopicPartition,
    (record, batch): &Entry<'_>,
) -> Value {
    match metadata {
        Metadata::Topic => Value::string(&partition.topic),
        Metadata::Partition => i64::from(partition.partition).into(),
        Metadata::Offset => record.offset.value().into(),
        Metadata::LeaderEpoch => (batch.leader_epoch >= 0)
            .then_some(i64::from(batch.leader_epoch))
            .into(),
        Metadata::Timestamp => Value::millis(record.timestamp.0),
        Metadata::TimestampType => match batch.attributes.timestamp_type() {
            TimestampType::CreateTime => "CreateTime".into(),
            TimestampType::LogAppendTime => "LogAppendTime".into(),
        },
        Metadata::Format => unreachable!("the format appends it"),
        Metadata::ValueText => Value::Null,
        Metadata::HeadersText => {
            let entries = record.headers.map(|header| {
                (
                    text_or_hex(header.key),
                    header.value.map_or(Value::Null, text_or_hex),
                )
            });
            Value::Map(Value::unique_entries(entries.collect()).into())
        }
        Metadata::Headers => {
            let entries = record.headers.map(|header| {
                (
                    Value::string(String::from_utf8_lossy(header.key)),
                    header
                        .value
                        .map_or(Value::Null, |value| Value::Bytes(value.into())),
                )
            });
            Value::map(entries.collect())
        }
    }
}
