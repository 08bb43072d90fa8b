//! The committed rows of a job's sink table.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use flow_kafka::table::TableFormat;
use flow_model::{Changelog, DataType, Field, Need, SourceType};
use flow_plan::Column;
use flow_query::{Rows, Scan, Table};
use flow_runtime::catalog::records::{Extent, Records};
use flow_state::{Error, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use thalweg_client::{Fetched, OffsetAt, murmur2};
use tokio::sync::{Mutex, mpsc};

use super::outdated::check_outdated_rows;
use super::row_store::{Merge, RowSet, RowStore};

/// The metadata that follows the columns of a stored upsert.
pub(super) const ORIGIN: [(&str, DataType); 2] = [
    ("partition", DataType::Int),
    ("timestamp", DataType::TimestampLtz(3)),
];

/// The local copy of an updating table.
struct LocalCopy {
    rows: Arc<RowSet>,
    merge: Merge,
    /// The records that it reflects.
    applied: Extent,
}

/// How far a local copy could follow its topic.
enum Applied {
    All,
    /// Compaction has removed unread records, among which may be a tombstone.
    UntilHole,
    /// The order of offsets does not tell the latest row of each key.
    UntilMovedKey,
}

/// Whether a topic still has the records that a copy reflects.
pub(super) fn can_continue(applied: &Extent, now: &Extent) -> bool {
    applied.topic_id == now.topic_id
        && applied.ranges.iter().all(|(index, applied)| {
            now.ranges
                .get(index)
                .is_some_and(|now| now.start == applied.start && now.end >= applied.end)
        })
}

/// A job's sink table as queries read it.
pub(super) struct JobTable {
    records: Arc<Records>,
    store: Arc<RowStore>,
    pub(super) topic: String,
    format: TableFormat,
    fields: Vec<Field>,
    source_types: BTreeMap<String, String>,
    /// Whether a statement with PostgreSQL's types has created it.
    has_sql_types: bool,
    primary_key: Vec<usize>,
    /// The columns by which a change finds its row.
    identity: Vec<usize>,
    copy: Arc<Mutex<Option<LocalCopy>>>,
    definition: flow_plan::Table,
    /// The table with the metadata of its records, which has a copy of its own.
    extended: OnceLock<Option<Arc<Self>>>,
}

/// Adds the metadata columns whose names a table does not use.
pub(super) fn add_record_columns(table: &mut flow_plan::Table) {
    for column in flow_sql::record_columns() {
        if table.columns.iter().all(|it| it.name != column.name) {
            table.columns.push(column);
        }
    }
}

impl JobTable {
    pub(super) fn new(
        mut table: flow_plan::Table,
        source_types: BTreeMap<String, String>,
        has_sql_types: bool,
        records: Arc<Records>,
        store: Arc<RowStore>,
    ) -> Result<Self> {
        let definition = table.clone();
        let (mut format, width) = (TableFormat::parse(&table)?, table.columns.len());
        if format.changelog() == Changelog::Upsert {
            table.columns.extend(ORIGIN.map(|(key, data_type)| Column {
                name: String::new(),
                data_type,
                nullable: true,
                required_elements: 0,
                metadata: Some(key.to_owned()),
            }));
            format = TableFormat::parse(&table)?;
        }
        let mut identity = table.primary_key.clone();
        if format.changelog() == Changelog::Retract {
            identity.extend(
                (0..table.columns.len()).filter(|index| table.columns[*index].metadata.is_none()),
            );
        }
        let fields = table
            .columns
            .iter()
            .take(width)
            .map(|column| column.field());
        Ok(Self {
            records,
            store,
            topic: table.options.required("topic")?.trim().to_owned(),
            format,
            fields: fields.collect(),
            source_types,
            has_sql_types,
            primary_key: table.primary_key,
            identity,
            copy: Arc::default(),
            definition,
            extended: OnceLock::new(),
        })
    }

    async fn read(self: Arc<Self>, scan: Scan) -> Result<BoxStream<'static, Result<Rows>>> {
        if self.format.changelog() == Changelog::Append {
            let mut needs = vec![Need::Nothing; self.fields.len()];
            scan.columns
                .iter()
                .for_each(|column| needs[*column] = Need::All);
            let chunks = self
                .records
                .read(self.records.extent(&self.topic, OffsetAt::Earliest).await?);
            return Ok(chunks
                .map(move |chunk| {
                    let chunk = chunk?;
                    Ok(self
                        .format
                        .decode(&chunk, &needs)
                        .map_err(|error| with_way_around(&chunk, error))?
                        .into_iter()
                        .map(|row| row.values)
                        .collect())
                })
                .boxed());
        }
        // In a task, since a join may stop polling this scan while its other side waits for the
        // same lock.
        Ok(stream_of_task(|sender| self.send_rows(scan, sender)))
    }

    async fn send_rows(self: Arc<Self>, scan: Scan, sender: mpsc::Sender<Rows>) -> Result<()> {
        let mut copy = Arc::clone(&self.copy).lock_owned().await;
        let rows = tokio::select! {
            rows = self.catch_up(&mut copy) => rows?,
            () = sender.closed() => return Ok(()),
        };
        tokio::task::spawn_blocking(move || {
            rows.scan(copy, &scan, &self.primary_key, &self.fields, |rows| {
                sender.blocking_send(rows).is_ok()
            })
        })
        .await
        .map_err(panicked)?
    }

    /// Applies what was committed since the last query. Cancel safe.
    async fn catch_up(&self, copy: &mut Option<LocalCopy>) -> Result<Arc<RowSet>> {
        let extent = self.records.table_extent(&self.topic).await?;
        copy.take_if(|copy| !can_continue(&copy.applied, &extent));
        let mut merge = match self.format.changelog() {
            Changelog::Upsert => Merge::Last,
            _ => Merge::Count,
        };
        loop {
            let current = copy.get_or_insert_with(|| LocalCopy {
                rows: Arc::new(self.store.new_set()),
                merge,
                applied: Extent {
                    ranges: Default::default(),
                    ..extent.clone()
                },
            });
            match self.apply(current, extent.clone()).await? {
                Applied::All => return Ok(Arc::clone(&current.rows)),
                Applied::UntilHole => {}
                Applied::UntilMovedKey => {
                    check_outdated_rows(&self.records, &self.topic).await?;
                    merge = Merge::Newest;
                }
            }
            *copy = None;
        }
    }

    /// Reads on to the end of `extent`, unless the copy has to be built anew.
    async fn apply(&self, copy: &mut LocalCopy, mut extent: Extent) -> Result<Applied> {
        let has_rows = copy.applied.ranges.values().any(|it| !it.is_empty());
        for (index, range) in &mut extent.ranges {
            range.start = copy
                .applied
                .ranges
                .entry(*index)
                .or_insert(range.start..range.start)
                .end;
        }
        let partitions = extent.ranges.len();
        let origin = if copy.merge == Merge::Count {
            0
        } else {
            ORIGIN.len()
        };
        let needs = vec![Need::All; self.fields.len() + origin];
        // These records are read once, so they would only push others out of the cache.
        let mut chunks = Records::new(Arc::clone(&self.records.client), 0).reader(extent);
        while let Some(chunk) = chunks.next().await? {
            if has_rows && chunks.has_met_holes {
                return Ok(Applied::UntilHole);
            }
            if copy.merge == Merge::Last && partitions > 1 && has_moved_key(&chunk, partitions)? {
                return Ok(Applied::UntilMovedKey);
            }
            let rows = self.format.decode(&chunk, &needs)?;
            copy.rows.apply(rows, &self.identity, copy.merge)?;
            copy.applied
                .ranges
                .entry(chunk.partition.partition)
                .and_modify(|range| range.end = chunk.next_offset);
        }
        Ok(Applied::All)
    }
}

/// Whether a key is not in the partition that it hashes to, as after partitions were added.
fn has_moved_key(chunk: &Fetched, partitions: usize) -> Result<bool> {
    let mut has_moved = false;
    chunk.for_each(|record| {
        let hash = murmur2(record.key.unwrap_or_default()) & 0x7fff_ffff;
        has_moved |= hash as usize % partitions != chunk.partition.partition as usize;
        Ok::<_, Error>(())
    })?;
    Ok(has_moved)
}

/// Adds to the error for a record that cannot be decoded the query that leaves it out.
pub(super) fn with_way_around(chunk: &Fetched, error: Error) -> Error {
    let (text, at) = (error.to_string(), &chunk.partition);
    let rest = text.strip_prefix(&format!("{at}, offset "));
    match rest.and_then(|it| it.split_once(':')) {
        Some((offset, _)) => format!(
            r#"{text}. This reads the other records: SELECT * FROM topics."{}" WHERE NOT (_partition = {} AND _offset = {offset})"#,
            at.topic, at.partition
        ).into(),
        None => error,
    }
}

/// Starts a task, and returns the rows that it sends, followed by its error.
pub(super) fn stream_of_task<F>(
    send: impl FnOnce(mpsc::Sender<Rows>) -> F,
) -> BoxStream<'static, Result<Rows>>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(1);
    let task = tokio::runtime::Handle::current().spawn(send(sender));
    let outcome = stream::once(task).map(|joined| joined.map_err(panicked)?.map(|()| Rows::new()));
    stream::poll_fn(move |context| receiver.poll_recv(context))
        .map(Ok)
        .chain(outcome)
        .boxed()
}

pub(super) fn panicked(cause: tokio::task::JoinError) -> Error {
    format!("internal error: {cause}").into()
}

impl Table for JobTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn primary_key(&self) -> &[usize] {
        &self.primary_key
    }

    fn with_record_columns(&self) -> Option<Arc<dyn Table>> {
        // Without a key, nothing tells which record a change retracts.
        if self.format.changelog() == Changelog::Retract && self.primary_key.is_empty() {
            return None;
        }
        let extend = || {
            let mut table = self.definition.clone();
            add_record_columns(&mut table);
            Self::new(
                table,
                self.source_types.clone(),
                self.has_sql_types,
                Arc::clone(&self.records),
                Arc::clone(&self.store),
            )
            .ok()
            .map(Arc::new)
        };
        Some(self.extended.get_or_init(extend).clone()?)
    }

    fn has_sql_types(&self) -> bool {
        self.has_sql_types
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        match self.source_types.get(&self.fields[column].name)? {
            declared if declared.starts_with("numeric(") => Some(SourceType::Padded(None)),
            other => SourceType::parse(other),
        }
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, flow_query::Result<Rows>> {
        self.read(scan).try_flatten_stream().err_into().boxed()
    }
}
