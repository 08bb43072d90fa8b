//! Finds the current rows that lack a column of their table's key, as they do after it was renamed.
//! The key cannot tell them apart, so a reader would take them all for one row.

use std::collections::BTreeMap;

use flow_model::Row;
use flow_plan::Table;
use flow_state::Result;
use thalweg_client::{OffsetAt, TopicPartition, murmur2};

use super::decoder::{Decoded, Entry, RecordDecoder};
use super::rows::for_each_batch;
use super::second_reading::SecondReading;
use crate::reconcile::key_columns;

/// A reader follows at most this many former keys. One that is never deleted is proof enough.
const FORMER_KEYS_MAX: usize = 100_000;

/// The timestamp and the partition of a record.
type Place = (i64, i32);

/// The rows of a former key that the records so far have left.
pub(super) struct FormerKeys {
    /// The place and the name of each column of the table's key.
    key: Vec<(usize, String)>,
    /// The places of some of those rows, by the hashes of their record keys.
    hashes: BTreeMap<u32, Place>,
    /// The place of the newest `TRUNCATE`. It also deletes the older rows of other partitions.
    pub(super) truncation: Option<Place>,
}

impl FormerKeys {
    pub(super) fn new(table: &Table) -> Self {
        let key = table.primary_key.iter();
        Self {
            key: Vec::from_iter(key.map(|at| (*at, table.columns[*at].name.clone()))),
            hashes: BTreeMap::new(),
            truncation: None,
        }
    }

    pub(super) fn are_found(&self) -> bool {
        !self.hashes.is_empty()
    }

    /// Looks at the next records of a partition.
    pub(super) fn note(&mut self, partition: i32, entries: &[Entry<'_>], decoded: &Decoded) {
        let Self {
            key,
            hashes,
            truncation,
        } = self;
        let lacks_key =
            |row: &Row| row.kind.adds() && key.iter().any(|it| row.values[it.0].is_null());
        if hashes.is_empty()
            && decoded.truncations.is_empty()
            && !decoded.rows.iter().any(lacks_key)
        {
            return;
        }
        for (record, _) in entries {
            let (offset, time) = (record.offset.value(), record.timestamp.0);
            if decoded.truncations.contains(&offset) {
                hashes.retain(|_, it| it.1 != partition && it.0 >= time);
                *truncation = (*truncation).max(Some((time, partition)));
            } else if let Some(record_key) = record.key
                && truncation.is_none_or(|it| it.1 == partition || it.0 <= time)
            {
                let [start, end] =
                    [offset, offset + 1].map(|it| decoded.offsets.partition_point(|at| *at < it));
                hashes.remove(&murmur2(record_key));
                if decoded.rows[start..end].iter().any(lacks_key)
                    && hashes.len() < FORMER_KEYS_MAX
                    && key_columns(record_key)
                        .is_some_and(|own| key.iter().any(|it| !own.contains(&it.1)))
                {
                    hashes.insert(murmur2(record_key), (time, partition));
                }
            }
        }
    }

    /// Reads the keys of a whole topic, and returns whether such rows are left at its present end.
    pub(super) fn are_current(
        mut self,
        table: &SecondReading,
        partitions: &[&TopicPartition],
    ) -> Result<bool> {
        let starts = table.offsets(partitions.iter().copied(), OffsetAt::Earliest)?;
        let ends = table.offsets(partitions.iter().copied(), OffsetAt::LastStable)?;
        let mut decoder = RecordDecoder::of_primary_keys(&table.layout);
        decoder.go_by_key();
        self.hashes.clear();

        for (index, &partition) in partitions.iter().enumerate() {
            let (mut fetcher, mut next, mut end) = (table.fetcher(), starts[index], ends[index]);
            fetcher.seek(partition.clone(), next);
            while next < end {
                for mut response in table.context.runtime.block_on(fetcher.poll())? {
                    end = end.min(response.end_offset);
                    next = response.next_offset.min(end);
                    response.next_offset = next;
                    for_each_batch(&response, |entries| {
                        let changes = decoder.decode(partition, &entries)?;
                        self.note(partition.partition, &entries, &changes);
                        Ok(())
                    })?;
                }
            }
        }
        Ok(self.are_found())
    }
}
