//! Reads the ends of a captured topic again, because its newest row tells how the table is defined.

use std::ops::Range;

use flow_state::Result;
use thalweg_client::{OffsetAt, TopicPartition};

use super::rows::for_each_batch;
use super::second_reading::SecondReading;
use super::used_columns::UsedColumns;

/// How far before its end a partition is searched, in turn. Deletions and markers have no row.
const DISTANCES: [i64; 3] = [16, 1024, 65_536];

/// Shows the last row of each partition to `columns`.
pub(super) fn recall(
    table: &SecondReading,
    partitions: &[&TopicPartition],
    columns: &mut UsedColumns,
) -> Result<()> {
    let starts = table.offsets(partitions.iter().copied(), OffsetAt::Earliest)?;
    let ends = table.offsets(partitions.iter().copied(), OffsetAt::LastStable)?;
    for ((partition, start), end) in partitions.iter().zip(starts).zip(ends) {
        let mut until = end;
        for distance in DISTANCES {
            let from = start.max(end - distance);
            if from >= until || recall_among(table, partition, from..until, columns)? {
                break;
            }
            until = from;
        }
    }
    Ok(())
}

/// Returns whether there is a row at these offsets.
fn recall_among(
    table: &SecondReading,
    partition: &TopicPartition,
    mut unread: Range<i64>,
    columns: &mut UsedColumns,
) -> Result<bool> {
    let (mut fetcher, mut has_row) = (table.fetcher(), false);
    fetcher.seek(partition.clone(), unread.start);
    while !unread.is_empty() {
        for mut fetched in table.context.runtime.block_on(fetcher.poll())? {
            unread.end = unread.end.min(fetched.end_offset);
            fetched.next_offset = fetched.next_offset.min(unread.end);
            unread.start = fetched.next_offset;
            for_each_batch(&fetched, |entries| {
                has_row |= entries.iter().rev().any(|it| columns.recall(&it.0));
                Ok(())
            })?;
        }
    }
    Ok(has_row)
}
