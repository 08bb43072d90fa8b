//! The current rows of a topic of Debezium's events.

use std::sync::Arc;

use flow_kafka::client::KeySigns;
use flow_kafka::table::ChangeReader;
use flow_model::{Field, Need, Row};
use flow_plan::Column;
use flow_query::{Rows, Scan, Table};
use flow_runtime::catalog::records::Records;
use flow_state::{Error, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use thalweg_client::OffsetAt;
use tokio::sync::mpsc;

use super::job_table::{ORIGIN, panicked, stream_of_task};
use super::outdated::{check_lost_key, check_outdated_rows};
use super::row_store::{LazyStore, Merge, RowSet};

/// Each scan applies all events, but decodes only its own columns. So a value that no SQL type
/// holds, or one that an event lacks, fails only the queries that use it.
pub(super) struct ChangeTable {
    /// The definition, with [`ORIGIN`] after its columns.
    table: flow_plan::Table,
    fields: Vec<Field>,
    records: Arc<Records>,
    store: Arc<LazyStore>,
}

impl ChangeTable {
    pub(super) fn new(
        mut table: flow_plan::Table,
        records: Arc<Records>,
        store: Arc<LazyStore>,
    ) -> Self {
        let fields = table.columns.iter().map(Column::field).collect();
        table.columns.extend(
            ORIGIN.map(|(key, data_type)| {
                Column::new(Field::new("", data_type), Some(key.to_owned()))
            }),
        );
        Self {
            table,
            fields,
            records,
            store,
        }
    }

    async fn current_rows(&self, columns: &[usize]) -> Result<RowSet> {
        let (key, store) = (&self.table.primary_key[..], self.store.get().await?);
        let mut needs = vec![Need::Nothing; self.fields.len()];
        columns
            .iter()
            .chain(key)
            .for_each(|at| needs[*at] = Need::All);
        needs.extend(ORIGIN.map(|_| Need::All));
        let mut reader = ChangeReader::new(&self.table, &needs)?;

        let mut extent = self
            .records
            .extent(&self.table.name, OffsetAt::Earliest)
            .await?;
        let is_ordered = extent.ranges.values().filter(|it| !it.is_empty()).count() <= 1;
        let (identity, merge) = match key {
            [] => (columns, Merge::Count),
            _ if is_ordered => (key, Merge::Last),
            _ => (key, Merge::Newest),
        };
        // The timestamp, the partition and the offset of the last TRUNCATE among several partitions.
        // Once it is known, a second pass reads only what follows it.
        let mut last = None;
        let ends = extent.ranges.iter().map(|(at, it)| (*at, it.end)).collect();
        let mut signs = KeySigns::new(extent.ranges.len(), &ends, false);
        // The timestamp and the offset of the newest record with a key, and of the newest TRUNCATE.
        let (mut keyed, mut emptied, mut has_keyless) = (None, None, false);
        loop {
            let (known, mut rows) = (last, store.new_set());
            let mut chunks = self.records.read(extent.clone());
            while let Some(chunk) = chunks.try_next().await? {
                let (mut changes, index) = (reader.read(&chunk)?, chunk.partition.partition);
                chunk.for_each(|record| {
                    record.key.inspect(|key| signs.note(index, key));
                    keyed = keyed.max(
                        record
                            .key
                            .map(|_| (record.timestamp.0, record.offset.value())),
                    );
                    has_keyless |= record.key.is_none();
                    Ok::<_, Error>(())
                })?;
                emptied = emptied.max(changes.truncation);
                match changes.truncation {
                    Some(_) if is_ordered => rows = store.new_set(),
                    found => last = last.max(found.map(|(time, offset)| (time, index, offset))),
                }
                if let Some((time, ..)) = known.filter(|it| it.1 != index) {
                    let time_of = |row: &Row| row.values.last().map(|it| it.as_timestamp().millis);
                    if changes.rows.iter().any(|it| time_of(it) == Some(time)) {
                        return Err(format!(
                            "{} has a change with the timestamp of a TRUNCATE in another partition, so nothing tells which came first",
                            chunk.partition
                        ).into());
                    }
                    changes.rows.retain(|it| time_of(it) > Some(time));
                }
                rows.apply(changes.rows, identity, merge)?;
            }
            let Some((_, partition, offset)) = last.filter(|_| known.is_none()) else {
                if is_ordered && reader.has_rows_of_former_key() {
                    return Err(format!(
                        "rows in topic '{}' lack a column of its table's key, which may have been renamed; start its \
                         `postgres-source` or `mysql-source` with --reset, or capture the table into a new topic",
                        self.table.name
                    ).into());
                } else if signs.are_doubtful() && !key.is_empty() {
                    check_outdated_rows(&self.records, &self.table.name).await?;
                } else if key.is_empty() && has_keyless && keyed > emptied {
                    check_lost_key(&self.records, &self.table.name).await?;
                }
                return Ok(rows);
            };
            extent
                .ranges
                .entry(partition)
                .and_modify(|it| it.start = offset + 1);
        }
    }

    async fn send_rows(self: Arc<Self>, scan: Scan, sender: mpsc::Sender<Rows>) -> Result<()> {
        let rows = tokio::select! {
            rows = self.current_rows(&scan.columns) => rows?,
            () = sender.closed() => return Ok(()),
        };
        let send = move || rows.scan((), &[Vec::new()], |rows| sender.blocking_send(rows).is_ok());
        tokio::task::spawn_blocking(send).await.map_err(panicked)?
    }
}

impl Table for ChangeTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn primary_key(&self) -> &[usize] {
        &self.table.primary_key
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, flow_query::Result<Rows>> {
        stream_of_task(|sender| self.send_rows(scan, sender))
            .err_into()
            .boxed()
    }
}
