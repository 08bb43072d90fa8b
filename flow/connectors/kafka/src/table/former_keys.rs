//! Finds the current rows that lack a column of their table's key, as they do after it was renamed.
//! The key cannot tell them apart, so a reader would take them all for one row.

use std::collections::BTreeSet;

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

/// The rows of a former key that the records so far have left.
pub(super) struct FormerKeys {
    /// The place and the name of each column of the table's key.
    key: Vec<(usize, String)>,
    /// The hashes of the record keys of some of those rows.
    hashes: BTreeSet<u32>,
}

impl FormerKeys {
    pub(super) fn new(table: &Table) -> Self {
        let key = table.primary_key.iter();
        Self {
            key: Vec::from_iter(key.map(|at| (*at, table.columns[*at].name.clone()))),
            hashes: BTreeSet::new(),
        }
    }

    /// The answer does not hold after a `TRUNCATE` of several partitions.
    pub(super) fn are_found(&self) -> bool {
        !self.hashes.is_empty()
    }

    /// Looks at the next records of a partition.
    pub(super) fn note(&mut self, entries: &[Entry<'_>], decoded: &Decoded) {
        let Self { key, hashes } = self;
        let lacks_key =
            |row: &Row| row.kind.adds() && key.iter().any(|it| row.values[it.0].is_null());
        if hashes.is_empty() && !decoded.rows.iter().any(lacks_key) {
            return;
        }
        for (record, _) in entries {
            let offset = record.offset.value();
            if decoded.truncations.contains(&offset) {
                hashes.clear();
            } else if let Some(record_key) = record.key {
                let [start, end] =
                    [offset, offset + 1].map(|it| decoded.offsets.partition_point(|at| *at < it));
                if !decoded.rows[start..end].iter().any(lacks_key) {
                    hashes.remove(&murmur2(record_key));
                } else if hashes.len() < FORMER_KEYS_MAX
                    && key_columns(record_key)
                        .is_some_and(|own| key.iter().any(|it| !own.contains(&it.1)))
                {
                    hashes.insert(murmur2(record_key));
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
        let is_ordered = starts.iter().zip(&ends).filter(|it| it.0 < it.1).count() <= 1;
        let mut decoder = RecordDecoder::of_primary_keys(&table.layout);
        decoder.go_by_key();
        self.hashes.clear();

        let mut is_truncated = false;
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
                        is_truncated |= !changes.truncations.is_empty();
                        self.note(&entries, &changes);
                        Ok(())
                    })?;
                }
            }
        }
        Ok(self.are_found() && (is_ordered || !is_truncated))
    }
}
