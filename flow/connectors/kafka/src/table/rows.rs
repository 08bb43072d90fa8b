//! Decodes a table's records outside a job.

use flow_model::column::Column;
use flow_model::{Changelog, Need, Row};
use flow_plan::Table;
use flow_state::{Error, Result};
use thalweg_client::{Fetched, TopicPartition};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, Record};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};

use super::decoder::{Entry, RecordDecoder};
use super::layout::Layout;
use super::{is_upsert_kafka, prefetch};

/// A compacted topic has far fewer records than offsets.
const RESERVED_ROWS_MAX: i64 = 4096;

/// The key and value formats of a `kafka` or `upsert-kafka` table.
pub struct TableFormat(Layout);

impl TableFormat {
    /// Reads the table's options.
    pub fn parse(table: &Table) -> Result<Self, String> {
        table.options.required("connector")?;
        Layout::parse(table, is_upsert_kafka(&table.options)).map(Self)
    }

    /// The kinds of change that its records carry.
    pub fn changelog(&self) -> Changelog {
        if self.0.is_upsert {
            Changelog::Upsert
        } else {
            self.0.value.format.changelog()
        }
    }

    /// Registers the schemas of the key and the value, if their formats have a registry.
    pub fn register(&self) -> Result<()> {
        let mut parts = self.0.key.iter().chain([&self.0.value]);
        Ok(parts.try_for_each(|part| part.format.register())?)
    }

    /// Returns the number of records, and those of the needed columns that come from their values.
    /// Returns `None` if the format gives only rows, and at a bad record, which [`Self::decode`] reports.
    pub fn decode_columns(
        &self,
        fetched: &Fetched,
        needs: &[Need],
    ) -> Option<(usize, Vec<Option<Column>>)> {
        let value = Some(&self.0.value).filter(|_| self.0.has_row_per_record)?;
        let own = value.columns.iter().map(|at| needs[*at].clone());
        let rows = (fetched.next_offset - fetched.offset).clamp(0, RESERVED_ROWS_MAX);
        let mut decoder = value.format.column_decoder(own.collect(), rows as usize)?;
        for batch in &fetched.batches {
            for record in batch.unpack().ok()?.records() {
                let record = record.ok()?;
                if (fetched.offset..fetched.next_offset).contains(&record.offset.value()) {
                    prefetch::behind(record.value.unwrap_or_default());
                    decoder.push(record.value).ok()?;
                }
            }
        }
        let (count, decoded) = decoder.finish();
        let mut columns = Vec::from_iter(needs.iter().map(|_| None));
        for (at, column) in value.columns.iter().zip(decoded) {
            columns[*at] = column;
        }
        Some((count, columns))
    }

    /// Whether the key of a record is the text of its column.
    pub fn has_raw_key(&self) -> bool {
        self.0.key.as_ref().is_some_and(|key| key.format.is_raw())
    }

    /// The rows between the two positions of `fetched`, of the records that `is_wanted` accepts.
    /// A bad record is an [`Error::Row`], whose index is its distance from the first position.
    pub fn decode(
        &self,
        fetched: &Fetched,
        needs: &[Need],
        mut is_wanted: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<Vec<Row>> {
        let partition = &fetched.partition;
        let (mut decoder, mut rows) = (RecordDecoder::new(&self.0, needs), Vec::new());
        for_each_batch(fetched, |mut entries| {
            entries.retain(|(record, _)| is_wanted(record));
            let decoded = decoder.decode(partition, &entries)?;
            if let Some((offset, cause)) = decoded.rejected.first() {
                let message = format!("{partition}, offset {offset}: {cause}");
                return Err(Error::Row((offset - fetched.offset) as usize, message));
            }
            rows.extend(decoded.rows);
            Ok(())
        })?;
        Ok(rows)
    }
}

/// Decodes single records of a table.
pub struct RowReader(RecordDecoder);

impl RowReader {
    /// Creates a reader of all columns.
    pub fn new(format: &TableFormat) -> Self {
        Self(RecordDecoder::new(
            &format.0,
            &vec![Need::All; format.0.width],
        ))
    }

    /// Returns the changes in a record. The inner error says why it is a bad one.
    pub fn read(
        &mut self,
        record: &flow_connector_api::Record,
    ) -> Result<Result<Vec<Row>, String>> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let headers = record.headers.iter();
        builder.push(&NewRecord {
            timestamp: Timestamp(record.timestamp.unwrap_or_default()),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &Vec::from_iter(headers.map(|(key, value)| (&key[..], value.as_deref()))),
        });
        let batch = builder.finish().expect("it has a record");
        let fetched = Fetched {
            partition: TopicPartition::new("", 0),
            batches: vec![batch.assign(Offset::new(0), LeaderEpoch::ZERO)],
            offset: 0,
            next_offset: 1,
            end_offset: 1,
        };
        let mut rows = Ok(Vec::new());
        for_each_batch(&fetched, |entries| {
            let mut decoded = self.0.decode(&fetched.partition, &entries)?;
            rows = decoded
                .rejected
                .pop()
                .map_or(Ok(decoded.rows), |it| Err(it.1));
            Ok(())
        })?;
        Ok(rows)
    }
}

/// Visits the records between the two positions of `fetched`, batch by batch.
pub(super) fn for_each_batch(
    fetched: &Fetched,
    mut visit: impl FnMut(Vec<Entry<'_>>) -> Result<()>,
) -> Result<()> {
    for batch in &fetched.batches {
        let (partition, header) = (&fetched.partition, batch.header());
        let corrupt = |cause| {
            format!(
                "{partition} is corrupt at offset {}: {cause}",
                header.base_offset
            )
        };
        let unpacked = batch.unpack().map_err(corrupt)?;
        let entries = unpacked
            .records()
            .map(|record| record.map(|record| (record, header)));
        let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(corrupt)?;
        entries.retain(|(record, _)| {
            (fetched.offset..fetched.next_offset).contains(&record.offset.value())
        });
        visit(entries)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;
    use flow_model::{DataType, Kind, Value};

    use super::*;

    #[test]
    fn keys_and_values_become_rows_and_tombstones_deletions() {
        let columns = [("id", DataType::String), ("n", DataType::Int)];
        let mut table = declare(
            &columns,
            &[
                ("connector", "upsert-kafka"),
                ("key.format", "raw"),
                ("value.format", "json"),
                ("value.fields-include", "EXCEPT_KEY"),
            ],
        );
        table.primary_key = vec![0];
        let mut writer = BatchBuilder::new(BatchOptions::default());
        for value in [Some(&br#"{"n":7}"#[..]), None] {
            writer.push(&NewRecord {
                timestamp: Timestamp(0),
                key: Some(b"a"),
                value,
                headers: &[],
            });
        }
        let batch = writer.finish().unwrap();
        let fetched = Fetched {
            partition: TopicPartition::new("t", 0),
            batches: vec![batch.assign(Offset::new(0), LeaderEpoch::ZERO)],
            offset: 0,
            next_offset: 2,
            end_offset: 2,
        };

        let format = TableFormat::parse(&table).unwrap();
        let rows = format
            .decode(&fetched, &[Need::All, Need::All], |_| true)
            .unwrap();
        assert_eq!(rows.len(), 2);
        assert!(rows[0].kind.adds());
        assert_eq!(rows[0].values, ["a".into(), Value::Int(7)]);
        assert_eq!(rows[1].kind, Kind::Delete);
        assert_eq!(rows[1].values, ["a".into(), Value::Null]);
    }
}
