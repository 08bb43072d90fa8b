//! Decodes a table's records outside a job.

use flow_model::{Changelog, Need, Row};
use flow_plan::Table;
use flow_state::Result;
use thalweg_client::Fetched;
use thalweg_model::batch::Record;

use super::decoder::RecordDecoder;
use super::is_upsert_kafka;
use super::layout::Layout;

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

    /// The rows between the two positions of `fetched`.
    pub fn decode(&self, fetched: &Fetched, needs: &[Need]) -> Result<Vec<Row>> {
        self.decode_where(fetched, needs, |_| true)
    }

    /// Whether the key of a record is the text of its column.
    pub fn has_raw_key(&self) -> bool {
        self.0.key.as_ref().is_some_and(|key| key.format.is_raw())
    }

    /// As [`Self::decode`], for the records that `is_wanted` accepts.
    pub fn decode_where(
        &self,
        fetched: &Fetched,
        needs: &[Need],
        mut is_wanted: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<Vec<Row>> {
        let partition = &fetched.partition;
        let (mut decoder, mut rows) = (RecordDecoder::new(&self.0, needs), Vec::new());
        for batch in &fetched.batches {
            let corrupt = |cause| {
                format!(
                    "{partition} is corrupt at offset {}: {cause}",
                    batch.header().base_offset
                )
            };
            let unpacked = batch.unpack().map_err(corrupt)?;
            let entries = unpacked
                .records()
                .map(|record| record.map(|record| (record, batch.header())));
            let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(corrupt)?;
            entries.retain(|(record, _)| {
                (fetched.offset..fetched.next_offset).contains(&record.offset.value())
                    && is_wanted(record)
            });
            let decoded = decoder.decode(partition, &entries)?;
            if let Some((offset, cause)) = decoded.rejected.first() {
                return Err(format!("{partition}, offset {offset}: {cause}").into());
            }
            rows.extend(decoded.rows);
        }
        Ok(rows)
    }
}
