//! The committed rows of a job's sink table.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use flow_kafka::table::TableFormat;
use flow_model::{Changelog, DataType, Field, Need, SourceType};
use flow_plan::Column;
use flow_query::{Rows, Scan, Table};
use flow_runtime::catalog::records::{Extent, Records};
use flow_state::{Error, Result, clock};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use thalweg_client::{Fetched, murmur2};
use tokio::sync::{Mutex, OnceCell, mpsc};

use super::outdated::check_outdated_rows;
use super::reading::{ATTEMPTS_MAX, End, Reading};
use super::row_store::{Merge, RowSet, RowStore, Snapshot};
use super::untyped::Untyped;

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
    /// When it has last read past a hole.
    met_hole_at: Option<Instant>,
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

/// A job's sink table, with the copy that its queries share.
pub(super) struct JobTable {
    records: Arc<Records>,
    store: Arc<RowStore>,
    pub(super) topic: String,
    format: TableFormat,
    /// Its columns, without a hidden key.
    fields: Vec<Field>,
    /// The number of its columns with that key, which is the last.
    width: usize,
    source_types: BTreeMap<String, String>,
    /// Whether a statement with PostgreSQL's types has created it.
    has_sql_types: bool,
    primary_key: Vec<usize>,
    /// The columns by which a change finds its row.
    identity: Vec<usize>,
    copy: Mutex<Option<LocalCopy>>,
    definition: flow_plan::Table,
    /// The table with the metadata of its records, which has a copy of its own.
    extended: OnceLock<Option<Arc<Self>>>,
    /// Set if the types were inferred from a sample, which then learns from the records.
    pub(super) inferred: Option<Arc<Untyped>>,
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
        let hidden = flow_sql::hidden_key(&table);
        if let Some(at) = hidden {
            table.columns[at..].rotate_left(1);
            table.primary_key = vec![table.columns.len() - 1];
        }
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
            .take(width - usize::from(hidden.is_some()))
            .map(|column| column.field());
        Ok(Self {
            records,
            store,
            topic: table.options.required("topic")?.trim().to_owned(),
            format,
            fields: fields.collect(),
            width,
            source_types,
            has_sql_types,
            primary_key: if hidden.is_some() {
                Vec::new()
            } else {
                table.primary_key
            },
            identity,
            copy: Mutex::default(),
            definition,
            extended: OnceLock::new(),
            inferred: None,
        })
    }

    pub(super) fn has_definition(&self, table: &flow_plan::Table) -> bool {
        self.definition.columns == table.columns
            && self.definition.options.iter().eq(table.options.iter())
    }

    pub(super) fn for_query(self: &Arc<Self>, reading: Arc<Reading>) -> Arc<dyn Table> {
        Arc::new(QueriedTable {
            table: Arc::clone(self),
            reading,
            rows: OnceCell::new(),
            extended: OnceLock::new(),
        })
    }

    fn extended(&self) -> Option<&Arc<Self>> {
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
        self.extended.get_or_init(extend).as_ref()
    }

    async fn snapshot(&self, reading: &Reading) -> flow_query::Result<Arc<Snapshot>> {
        // The offsets are fixed under the lock, so that no other query takes the copy beyond them.
        let mut slot = self.copy.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let cut = reading.propose(End::Commit).await?;
            if slot.as_ref().is_none_or(|it| it.applied != cut.extent) {
                let result = self.catch_up(&mut slot, &cut.extent).await;
                reading.confirm(&cut.extent).await?;
                result?;
            }
            let copy = slot.as_ref().expect("it has caught up");
            if reading.settle(&cut, copy.met_hole_at).await? {
                return Ok(copy.rows.snapshot());
            }
        }
        Err(reading.outdated())
    }

    /// Applies what was committed since the last query. Cancel safe.
    async fn catch_up(&self, copy: &mut Option<LocalCopy>, extent: &Extent) -> Result<()> {
        copy.take_if(|copy| !can_continue(&copy.applied, extent));
        let mut merge = match self.format.changelog() {
            Changelog::Upsert => Merge::Last,
            _ => Merge::Count,
        };
        loop {
            let current = copy.get_or_insert_with(|| LocalCopy {
                rows: Arc::new(self.store.new_set()),
                merge,
                met_hole_at: None,
                applied: Extent {
                    ranges: Default::default(),
                    ..extent.clone()
                },
            });
            match self.apply(current, extent.clone()).await? {
                Applied::All => return Ok(()),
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
        let needs = vec![Need::All; self.width + origin];
        // These records are read once, so they would only push others out of the cache.
        let mut chunks = Records::new(Arc::clone(&self.records.client), 0).reader(extent);
        while let Some(chunk) = chunks.next().await? {
            if chunks.has_met_holes {
                copy.met_hole_at = Some(clock::now());
            }
            if has_rows && chunks.has_met_holes {
                return Ok(Applied::UntilHole);
            }
            if copy.merge == Merge::Last && partitions > 1 && has_moved_key(&chunk, partitions)? {
                return Ok(Applied::UntilMovedKey);
            }
            let rows = self.format.decode(&chunk, &needs, |_| true);
            match (&self.inferred, &rows) {
                (Some(inferred), Ok(rows)) => {
                    inferred.learn(&chunk, rows.iter().map(|it| &it.values[..]), &self.fields)?
                }
                (Some(inferred), Err(_)) => inferred.learn_all(&chunk)?,
                (None, _) => {}
            }
            let rows = rows?;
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
    let Error::Row(index, text) = error else {
        return error;
    };
    let (at, offset) = (&chunk.partition, chunk.offset + index as i64);
    format!(
        r#"{text}. This reads the other records: SELECT * FROM topics."{}" WHERE NOT (_partition = {} AND _offset = {offset})"#,
        at.topic, at.partition
    ).into()
}

/// Returns the rows that a scan needs of a snapshot. A task awaits that snapshot, since a join may stop
/// polling this scan while its other side waits for the same lock.
pub(super) fn scan_snapshot(
    snapshot: impl Future<Output = flow_query::Result<Arc<Snapshot>>> + Send + 'static,
    scan: Scan,
    key: Vec<usize>,
    fields: Vec<Field>,
) -> BoxStream<'static, flow_query::Result<Rows>> {
    let (sender, mut receiver) = mpsc::channel(1);
    let task = tokio::runtime::Handle::current().spawn(async move {
        let rows = tokio::select! {
            rows = snapshot => rows?,
            () = sender.closed() => return Ok(()),
        };
        let send = move || rows.scan(&scan, &key, &fields, |it| sender.blocking_send(it).is_ok());
        let sent = tokio::task::spawn_blocking(send).await.map_err(panicked)?;
        sent.map_err(flow_query::Error::from)
    });
    let outcome = stream::once(task).map(|joined| joined.map_err(panicked)?.map(|()| Rows::new()));
    stream::poll_fn(move |context| receiver.poll_recv(context))
        .map(Ok)
        .chain(outcome)
        .boxed()
}

pub(super) fn panicked(cause: tokio::task::JoinError) -> Error {
    format!("internal error: {cause}").into()
}

/// A job's table as one query reads it. All its scans see the same commit.
struct QueriedTable {
    table: Arc<JobTable>,
    reading: Arc<Reading>,
    rows: OnceCell<Arc<Snapshot>>,
    extended: OnceLock<Option<Arc<dyn Table>>>,
}

impl QueriedTable {
    async fn appended_rows(
        self: Arc<Self>,
        scan: Scan,
    ) -> flow_query::Result<BoxStream<'static, flow_query::Result<Rows>>> {
        let table = Arc::clone(&self.table);
        let mut needs = vec![Need::Nothing; table.fields.len()];
        scan.columns.iter().for_each(|it| needs[*it] = Need::All);
        let is_view = table.has_sql_types && self.reading.has_state();
        let end = if is_view { End::Commit } else { End::Stable };
        let extent = self.reading.extent(end).await?.clone();
        let chunks = table.records.read(extent.clone());
        let decode = move |chunk: Result<Fetched>| -> Result<Rows> {
            let chunk = chunk?;
            let rows = table.format.decode(&chunk, &needs, |_| true);
            let rows = rows.map_err(|error| with_way_around(&chunk, error))?;
            Ok(rows.into_iter().map(|row| row.values).collect())
        };
        // A reset may have replaced the topic meanwhile.
        let end = async move { self.reading.confirm(&extent).await };
        let end = stream::once(end).map_ok(|()| Rows::new());
        Ok(chunks.map(decode).err_into().chain(end).boxed())
    }
}

impl Table for QueriedTable {
    fn fields(&self) -> &[Field] {
        &self.table.fields
    }

    fn primary_key(&self) -> &[usize] {
        &self.table.primary_key
    }

    fn with_record_columns(&self) -> Option<Arc<dyn Table>> {
        let extend = || Some(self.table.extended()?.for_query(Arc::clone(&self.reading)));
        self.extended.get_or_init(extend).clone()
    }

    fn has_sql_types(&self) -> bool {
        self.table.has_sql_types
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        SourceType::parse(
            self.table
                .source_types
                .get(&self.table.fields[column].name)?,
        )
    }

    fn scan(
        self: Arc<Self>,
        scan: Scan,
    ) -> BoxStream<'static, flow_query::Result<flow_query::Chunk>> {
        if self.table.format.changelog() == Changelog::Append {
            return self
                .appended_rows(scan)
                .try_flatten_stream()
                .map_ok(flow_query::Chunk::Rows)
                .boxed();
        }
        let (key, fields) = (self.table.primary_key.clone(), self.table.fields.clone());
        let snapshot = async move {
            let take = || self.table.snapshot(&self.reading);
            self.rows.get_or_try_init(take).await.cloned()
        };
        scan_snapshot(snapshot, scan, key, fields)
            .map_ok(flow_query::Chunk::Rows)
            .boxed()
    }
}
