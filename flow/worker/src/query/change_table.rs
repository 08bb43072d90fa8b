//! The current rows of a topic of Debezium's events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use flow_kafka::reconcile::KeySigns;
use flow_kafka::table::ChangeReader;
use flow_model::{Field, Need, Row, Scale, SourceType};
use flow_plan::Column;
use flow_query::{Scan, Table};
use flow_runtime::catalog::records::{Extent, Records};
use flow_state::{Error, Result, clock};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use thalweg_client::Fetched;
use tokio::sync::Mutex;

use super::job_table::{ORIGIN, add_record_columns, can_continue, scan_snapshot};
use super::outdated::{check_lost_key, check_outdated_rows};
use super::reading::{ATTEMPTS_MAX, End, Reading};
use super::row_store::{LazyStore, Merge, RowSet, RowStore, Snapshot};
use super::untyped::Untyped;

/// The copy that the queries of one topic share.
pub(super) type SharedCopy = Arc<Mutex<Option<LocalCopy>>>;

/// The timestamp, the partition and the offset of a `TRUNCATE`.
type Truncation = (i64, i32, i64);

/// The rows that the events so far have left.
pub(super) struct LocalCopy {
    table: flow_plan::Table,
    /// The columns that have their values.
    columns: BTreeSet<usize>,
    rows: Arc<RowSet>,
    reader: ChangeReader,
    applied: Extent,
    /// The partitions that have records.
    used: Vec<i32>,
    /// The last `TRUNCATE` among several partitions. The copy has only what follows it.
    truncation: Option<Truncation>,
    /// If this one is later, a second pass has to start there.
    newest_truncation: Option<Truncation>,
    signs: KeySigns,
    /// The timestamp and the offset of the newest record with a key, and of the newest `TRUNCATE`.
    keyed: Option<(i64, i64)>,
    emptied: Option<(i64, i64)>,
    has_keyless: bool,
    /// When it has last read past a hole.
    met_hole_at: Option<Instant>,
    /// The records whose rows are known to be current.
    checked: Option<Extent>,
}

fn used_partitions(extent: &Extent) -> Vec<i32> {
    extent
        .ranges
        .iter()
        .filter(|it| !it.1.is_empty())
        .map(|it| *it.0)
        .collect()
}

impl LocalCopy {
    fn new(
        table: &flow_plan::Table,
        columns: BTreeSet<usize>,
        extent: &Extent,
        truncation: Option<Truncation>,
        store: &Arc<RowStore>,
    ) -> Result<Self> {
        let need = |(at, it): (usize, &Column)| {
            if columns.contains(&at) || it.metadata.is_some() {
                Need::All
            } else {
                Need::Nothing
            }
        };
        let needs = Vec::from_iter(table.columns.iter().enumerate().map(need));
        let ends = extent.ranges.iter().map(|(at, it)| (*at, it.end)).collect();
        let mut applied = extent.clone();
        for (index, range) in &mut applied.ranges {
            range.end = truncation
                .filter(|it| it.1 == *index)
                .map_or(range.start, |it| it.2 + 1);
        }
        Ok(Self {
            table: table.clone(),
            columns,
            rows: Arc::new(store.new_set()),
            reader: ChangeReader::new(table, &needs)?
                .awaiting_corrections()
                .after_truncation(truncation.map(|it| (it.0, it.1))),
            applied,
            used: used_partitions(extent),
            truncation,
            signs: KeySigns::new(extent.ranges.len(), &ends, false),
            newest_truncation: None,
            keyed: None,
            emptied: truncation.map(|it| (it.0, it.2)),
            has_keyless: false,
            met_hole_at: None,
            checked: None,
        })
    }

    /// Applies the next records of a partition. Returns a `TRUNCATE` that concerns other partitions too.
    fn apply(
        &mut self,
        chunk: &Fetched,
        table: &ChangeTable,
        store: &Arc<RowStore>,
    ) -> Result<Option<Truncation>> {
        let (mut changes, index) = (self.reader.read(chunk)?, chunk.partition.partition);
        let rows = changes.rows.iter().map(|it| &it.values[..]);
        table.untyped.learn(chunk, rows, &table.fields)?;
        chunk.for_each(|record| {
            record.key.inspect(|key| self.signs.note(index, key));
            self.keyed = self.keyed.max(
                record
                    .key
                    .map(|_| (record.timestamp.0, record.offset.value())),
            );
            self.has_keyless |= record.key.is_none();
            Ok::<_, Error>(())
        })?;
        self.emptied = self.emptied.max(changes.truncation);
        let is_ordered = self.used.len() <= 1;
        if changes.truncation.take_if(|_| is_ordered).is_some() {
            self.rows = Arc::new(store.new_set());
        }
        if let Some((time, ..)) = self.truncation.filter(|it| it.1 != index) {
            let time_of = |row: &Row| row.values.last().map(|it| it.as_timestamp().millis);
            if changes.rows.iter().any(|it| time_of(it) == Some(time)) {
                return Err(format!(
                    "{} has a change with the timestamp of a TRUNCATE in another partition, so nothing tells which came first",
                    chunk.partition
                ).into());
            }
            changes.rows.retain(|it| time_of(it) > Some(time));
        }
        match &self.table.primary_key[..] {
            [] => self.rows.apply(
                changes.rows,
                &Vec::from_iter(self.columns.clone()),
                Merge::Count,
            ),
            key => self.rows.apply(
                changes.rows,
                key,
                if is_ordered {
                    Merge::Last
                } else {
                    Merge::Newest
                },
            ),
        }?;
        self.applied
            .ranges
            .entry(index)
            .and_modify(|it| it.end = chunk.next_offset);
        Ok(changes
            .truncation
            .map(|(time, offset)| (time, index, offset)))
    }

    /// Fails if the records do not tell which rows are current.
    async fn check(&mut self, records: &Records) -> Result<()> {
        let (topic, has_key) = (self.table.name.clone(), !self.table.primary_key.is_empty());
        if self
            .checked
            .as_ref()
            .is_some_and(|it| it.ranges == self.applied.ranges)
        {
            return Ok(());
        } else if self.reader.has_rows_of_former_key() {
            return Err(format!(
                "rows in topic '{topic}' lack a column of its table's key, which may have been renamed; start its \
                 `postgres-source` or `mysql-source` with --reset, or capture the table into a new topic"
            ).into());
        } else if has_key && self.signs.are_doubtful() {
            check_outdated_rows(records, &topic).await?;
        } else if !has_key && self.has_keyless && self.keyed > self.emptied {
            check_lost_key(records, &topic).await?;
        }
        if self.rows.has_unmatched() {
            return Err(format!(
                "topic '{topic}' has events without a key that change or delete a row which it lacks, so they do not tell the \
                 current rows; capture the table into a new topic, with a primary key or with whole old rows (REPLICA IDENTITY FULL). \
                 topics.\"{topic}\" has a row for each event"
            ).into());
        }
        self.checked = Some(self.applied.clone());
        Ok(())
    }
}

/// A topic of events as one query reads it. All its scans see the same commit.
pub(super) struct ChangeTable {
    /// The definition, with the stored types and with [`ORIGIN`] after its columns.
    table: flow_plan::Table,
    fields: Vec<Field>,
    stored_fields: Vec<Field>,
    source_types: BTreeMap<String, String>,
    untyped: Arc<Untyped>,
    copy: SharedCopy,
    /// The copy that also has the metadata of the records, and its table.
    extended: (SharedCopy, OnceLock<Arc<Self>>),
    reading: Arc<Reading>,
    store: Arc<LazyStore>,
    /// The rows of its earlier scans, by the columns that have their values.
    snapshots: Mutex<BTreeMap<BTreeSet<usize>, Arc<Snapshot>>>,
}

impl ChangeTable {
    pub(super) fn new(
        mut table: flow_plan::Table,
        source_types: BTreeMap<String, String>,
        untyped: Arc<Untyped>,
        [copy, extended]: [SharedCopy; 2],
        reading: Arc<Reading>,
        store: Arc<LazyStore>,
    ) -> Self {
        let fields = table.columns.iter().map(Column::field).collect();
        for (at, column) in table.columns.iter_mut().enumerate() {
            // The text of a plain `numeric` has its scale. A key must identify and order rows by its value.
            if !table.primary_key.contains(&at)
                && let Some(text) = flow_query::numeric_as_text(&column.data_type)
            {
                column.data_type = text;
            }
        }
        let stored_fields = table.columns.iter().map(Column::field).collect();
        table.columns.extend(
            ORIGIN.map(|(key, data_type)| {
                Column::new(Field::new("", data_type), Some(key.to_owned()))
            }),
        );
        Self {
            table,
            fields,
            stored_fields,
            source_types,
            untyped,
            copy,
            extended: (extended, OnceLock::new()),
            reading,
            store,
            snapshots: Mutex::default(),
        }
    }

    /// Brings the copy up to date, or makes one with these `columns`. Cancel safe.
    async fn catch_up(
        &self,
        slot: &mut Option<LocalCopy>,
        columns: &BTreeSet<usize>,
        extent: &Extent,
    ) -> Result<()> {
        let store = self.store.get().await?;
        let new_copy =
            |truncation| LocalCopy::new(&self.table, columns.clone(), extent, truncation, store);
        'copy: loop {
            let copy = match slot {
                Some(copy) => copy,
                None => slot.insert(new_copy(None)?),
            };
            let (mut unread, has_rows) = (extent.clone(), copy.keyed.is_some() || copy.has_keyless);
            for (index, range) in &mut unread.ranges {
                range.start = copy.applied.ranges[index].end;
            }
            // These records are read once, so they would only push others out of the cache.
            let mut chunks =
                Records::new(Arc::clone(&self.reading.records.client), 0).reader(unread);
            while let Some(chunk) = chunks.next().await? {
                // Compaction has removed unread records, among which may be a tombstone.
                if has_rows && chunks.has_met_holes {
                    *copy = new_copy(None)?;
                    continue 'copy;
                }
                if chunks.has_met_holes {
                    copy.met_hole_at = Some(clock::now());
                }
                let found = copy.apply(&chunk, self, store)?;
                copy.newest_truncation = copy.newest_truncation.max(found);
            }
            if copy.newest_truncation <= copy.truncation {
                return copy
                    .reader
                    .check_rows(copy.truncation.map(|it| (it.0, it.1)));
            }
            *copy = new_copy(copy.newest_truncation)?;
        }
    }

    /// The copy has all columns if they can be decoded, and otherwise those of the scan. So a value that
    /// no SQL type holds, or one that an event lacks, fails only the queries that use it.
    async fn snapshot(self: Arc<Self>, columns: Vec<usize>) -> flow_query::Result<Arc<Snapshot>> {
        let key = &self.table.primary_key;
        let needed = BTreeSet::from_iter(columns.iter().chain(key).copied());
        // Without a key, only all columns together show whether an event has found its row.
        let wanted = BTreeSet::from_iter(0..self.fields.len());
        let suits = |it: &BTreeSet<usize>| needed.is_subset(it) && it.is_subset(&wanted);
        let mut snapshots = self.snapshots.lock().await;
        if let Some((_, earlier)) = snapshots.iter().find(|it| suits(it.0)) {
            return Ok(Arc::clone(earlier));
        }

        // The offsets are fixed under the lock, so that no other query takes the copy beyond them.
        let slot = &mut *self.copy.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let cut = self.reading.propose(End::Commit).await?;
            let extent = &cut.extent;
            slot.take_if(|it| {
                let is_same_table = it.table.columns == self.table.columns
                    && it.table.primary_key == *key
                    && it.table.options.iter().eq(self.table.options.iter());
                let is_same_topic = can_continue(&it.applied, extent)
                    && it.applied.ranges.len() == extent.ranges.len()
                    && it.used == used_partitions(extent);
                !(is_same_table && is_same_topic && suits(&it.columns))
            });
            let is_current = slot
                .as_ref()
                .is_some_and(|it| it.checked.as_ref() == Some(extent));
            let mut result = self.catch_up(slot, &wanted, extent).await;
            if matches!(result, Err(Error::Failed(_) | Error::Denied(_)))
                && slot.take().is_some_and(|it| it.columns != needed)
            {
                result = self.catch_up(slot, &needed, extent).await;
            }
            slot.take_if(|_| result.is_err());
            if !is_current {
                self.reading.confirm(extent).await?;
            }
            result?;
            let copy = slot.as_mut().expect("it has caught up");
            if !self.reading.settle(&cut, copy.met_hole_at).await? {
                continue;
            }
            copy.check(&self.reading.records).await?;
            let rows = copy.rows.snapshot();
            snapshots.insert(copy.columns.clone(), Arc::clone(&rows));
            return Ok(rows);
        }
        Err(self.reading.outdated())
    }
}

impl Table for ChangeTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn primary_key(&self) -> &[usize] {
        &self.table.primary_key
    }

    fn retyped_fields(&self) -> Vec<String> {
        self.untyped.retyped(&self.fields)
    }

    fn with_record_columns(&self) -> Option<Arc<dyn Table>> {
        let mut table = Some(self.table.clone()).filter(|it| !it.primary_key.is_empty())?;
        table.columns.truncate(self.fields.len());
        for (column, field) in table.columns.iter_mut().zip(&self.fields) {
            column.data_type = field.data_type.clone();
        }
        add_record_columns(&mut table);
        let (copy, extended) = &self.extended;
        let extend = || {
            Arc::new(Self::new(
                table,
                self.source_types.clone(),
                Arc::clone(&self.untyped),
                [Arc::clone(copy), Arc::clone(copy)],
                Arc::clone(&self.reading),
                Arc::clone(&self.store),
            ))
        };
        Some(extended.get_or_init(extend).clone())
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        if self.stored_fields[column].data_type != self.fields[column].data_type {
            return Some(SourceType::Numeric(Scale::InText));
        }
        SourceType::parse(self.source_types.get(&self.fields[column].name)?)
    }

    fn scan(
        self: Arc<Self>,
        scan: Scan,
    ) -> BoxStream<'static, flow_query::Result<flow_query::Chunk>> {
        let (key, fields) = (self.table.primary_key.clone(), self.stored_fields.clone());
        scan_snapshot(self.snapshot(scan.columns.clone()), scan, key, fields)
            .map_ok(flow_query::Chunk::Rows)
            .boxed()
    }
}
