//! Turns a `TRUNCATE` into the deletions of the rows that a job has read. The job may have stored
//! none of them, so they are found in the topic.

use std::collections::BTreeMap;
use std::rc::Rc;

use flow_format::change_event::{SourceTable, SourceTables};
use flow_model::{Kind, Row, Value, codec};
use flow_state::{Error, Result};
use thalweg_client::{OffsetAt, TopicPartition};
use thalweg_model::batch::Record;

use super::change_events::ChangeEvents;
use super::layout::Layout;
use super::rows::for_each_batch;
use super::scan::Bound;
use super::second_reading::SecondReading;
use crate::reconcile::{Removals, has_all_records};

pub(super) const EXPIRED: &str = "the topic no longer has all the rows to delete";

/// Whether a comparison can apply the `TRUNCATE` events of a table.
pub(super) fn can_compare(table: &SecondReading) -> bool {
    !table.layout.primary_key.is_empty()
        && table.scan.topics.single().is_some()
        && !table.layout.value.format.expects_several_tables()
}

/// Returns the error at a `TRUNCATE` whose rows in its own partition cannot be found.
pub(super) fn unfollowed(partition: &TopicPartition, offset: i64, cause: &str) -> Error {
    format!(
        "{partition} offset {offset}: the source table was truncated or read again, and {cause}; set \
         'scan.startup.mode' = 'specific-offsets' and 'scan.startup.specific-offsets' = 'partition:{},offset:{}', \
         and start the job with --reset --allow-inexact",
        partition.partition,
        offset + 1
    ).into()
}

/// Returns the error at a `TRUNCATE` whose rows in other partitions cannot be found.
pub(super) fn unordered(partition: &TopicPartition, cause: &str) -> Error {
    format!(
        "topic '{}' has a TRUNCATE of rows in several partitions, and {cause}; capture the table into a new \
         topic, and start the job on that with --reset --allow-inexact",
        partition.topic
    ).into()
}

/// The rows that changes have left, each with its count, by the columns that identify it.
#[derive(Default)]
struct NetRows {
    rows: BTreeMap<Vec<u8>, (i64, Vec<Value>)>,
    bytes: usize,
}

impl NetRows {
    fn apply(&mut self, row: Row, layout: &Layout) {
        let is_keyed = !layout.primary_key.is_empty();
        let identity = if is_keyed {
            &layout.primary_key
        } else {
            &layout.value.columns
        };
        let mut key = Vec::new();
        identity
            .iter()
            .for_each(|at| codec::put(&mut key, &row.values[*at]));

        let key_bytes = key.len();
        let size =
            |values: &[Value]| key_bytes + size_of_val(values) + codec::to_bytes(values).len();
        let earlier = self.rows.remove(&key);
        self.bytes -= earlier.as_ref().map_or(0, |(_, values)| size(values));
        let count = match is_keyed {
            true => i64::from(row.kind.adds()),
            false => earlier.map_or(0, |(count, _)| count) + row.kind.weight(),
        };
        if count != 0 {
            self.bytes += size(&row.values);
            self.rows.insert(key, (count, row.values));
        }
    }
}

/// Follows the `TRUNCATE` events of one source.
pub(super) struct Truncations {
    pub(super) table: Rc<SecondReading>,
    /// The offset after the latest `TRUNCATE` of each source table that this process has followed.
    pub(super) emptied_at: BTreeMap<(TopicPartition, String), i64>,
    /// The first offset that the job has read in each partition, if it has begun in this process.
    pub(super) origins: BTreeMap<TopicPartition, i64>,
}

impl Truncations {
    /// Returns the deletions for a `TRUNCATE`, or fails unless it can find exactly those. Returns
    /// `None` if a comparison has to find them, because they are in other partitions or have expired.
    pub(super) fn follow(
        &mut self,
        partition: &TopicPartition,
        record: &Record<'_>,
    ) -> Result<Option<Vec<Row>>> {
        let (offset, runtime) = (record.offset.value(), self.table.context.runtime.clone());
        if !runtime.block_on(has_all_records(&self.table.client, partition))? {
            return Ok(None);
        }

        let table = record.value.and_then(SourceTable::of);
        let place = (
            partition.clone(),
            table.map(|it| it.qualified).unwrap_or_default(),
        );
        let rows = match runtime.block_on(self.rows_before(&place, offset))? {
            Err(EXPIRED) if can_compare(&self.table) => return Ok(None),
            rows => rows.map_err(|cause| unfollowed(partition, offset, cause))?,
        };
        self.emptied_at.insert(place, offset + 1);

        let deletions = rows.rows.into_values().flat_map(|(count, values)| {
            std::iter::repeat_n(
                Row {
                    kind: Kind::Delete,
                    values,
                },
                count.max(0) as usize,
            )
        });
        Ok(Some(deletions.collect()))
    }

    /// Reads the rows that a table has at `end`. The inner error says why they are not known.
    async fn rows_before(
        &self,
        place: &(TopicPartition, String),
        end: i64,
    ) -> Result<Result<NetRows, &'static str>> {
        let (partition, table) = place;
        let index = partition.partition;
        let start = match (self.emptied_at.get(place), &self.table.scan.start) {
            (Some(offset), _) if *offset <= end => *offset,
            (_, Bound::At(OffsetAt::Earliest)) => self.origins.get(partition).copied().unwrap_or(0),
            (_, Bound::Specific(offsets)) if offsets.contains_key(&index) => offsets[&index],
            _ => {
                return Ok(Err(
                    "its startup mode does not tell which rows the job has read",
                ));
            }
        };
        let firsts = self
            .table
            .client
            .list_offsets(&partition.topic, &[index], OffsetAt::Earliest)
            .await?;
        let mut next = firsts
            .get(&index)
            .copied()
            .flatten()
            .unwrap_or(0)
            .max(start);
        // Without a key, the old row of a compacted change would cancel an equal row of another.
        let mut is_complete = next == start;
        if self.table.lacks_key() {
            let mut removals = Removals::open(&self.table.client, vec![partition.clone()]).await;
            is_complete &= !removals.look_up(partition).await?.since(start).is_rewritten;
        }
        // An earlier `TRUNCATE` removes either error.
        let mut net = match is_complete {
            true => Ok(NetRows::default()),
            false => Err(EXPIRED),
        };

        let (mut fetcher, mut decoder) = (self.table.fetcher(), self.table.decoder());
        fetcher.seek(partition.clone(), next);
        let mut events =
            ChangeEvents::new(&self.table.layout).expect("only Debezium has a TRUNCATE");
        let mut tables = SourceTables::default();
        while next < end {
            for mut fetched in fetcher.poll().await? {
                next = fetched.next_offset.min(end);
                fetched.next_offset = next;
                for_each_batch(&fetched, |mut entries| {
                    entries.retain(|(record, _)| {
                        record
                            .value
                            .and_then(|it| tables.of(it))
                            .is_none_or(|it| it.qualified == *table)
                    });
                    let mut decoded = decoder.decode(partition, &entries)?;
                    events.complete(partition, &entries, &mut decoded)?;
                    if decoded.drop_truncated_rows() {
                        net = Ok(NetRows::default());
                    }
                    if let Ok(rows) = &mut net {
                        decoded
                            .rows
                            .into_iter()
                            .for_each(|row| rows.apply(row, &self.table.layout));
                        if rows.bytes > self.table.context.table_bytes() {
                            net = Err("the rows to delete need a larger --memory");
                        }
                    }
                    Ok(())
                })?;
            }
        }
        Ok(net)
    }
}
