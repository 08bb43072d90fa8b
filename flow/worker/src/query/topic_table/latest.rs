//! A compacted topic as the table of the last record of each key, which compaction does not change.

use std::sync::Arc;

use flow_model::{Field, SourceType};
use flow_query::{Chunk, Scan, Table};
use flow_runtime::catalog::lock;
use flow_runtime::catalog::topic::TopicDefinition;
use flow_sql::documents::Mentions;
use flow_state::Result;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use super::{ADVICE, Learned, Read, Sampled};
use crate::query::job_table::JobTable;
use crate::query::reading::Reading;
use crate::query::row_store::{LazyStore, RowStore};

/// Statements can read the objects of a topic in different ways, each of which needs a copy.
const COPIES_MAX: usize = 4;

/// Such a table as one query reads it.
pub(super) struct LatestRecords {
    rows: Arc<dyn Table>,
    learned: Arc<Learned>,
    reading: Arc<Reading>,
    store: Arc<RowStore>,
    sampled: Option<Arc<Sampled>>,
}

/// Returns the copy of earlier queries if they had the same definition, and otherwise a new one.
fn shared(
    read: Read,
    is_sampled: bool,
    learned: &Learned,
    reading: &Arc<Reading>,
    store: &Arc<RowStore>,
) -> Result<Arc<dyn Table>> {
    let mut copies = lock(&learned.latest);
    let shared = match copies.iter().position(|it| it.has_definition(&read.table)) {
        Some(at) => copies.remove(at),
        None => {
            let (records, store) = (Arc::clone(&reading.records), Arc::clone(store));
            let mut new = JobTable::new(read.table, read.source_types, false, records, store)?;
            new.inferred = is_sampled.then_some(read.untyped);
            Arc::new(new)
        }
    };
    copies.insert(0, Arc::clone(&shared));
    copies.truncate(if is_sampled { COPIES_MAX } else { 1 });
    Ok(shared.for_query(Arc::clone(reading)))
}

impl LatestRecords {
    pub(super) async fn open(
        table: flow_plan::Table,
        topic: &TopicDefinition,
        learned: &Arc<Learned>,
        reading: &Arc<Reading>,
        store: &Arc<LazyStore>,
    ) -> Result<Self> {
        let store = Arc::clone(store.get().await?);
        let sampled = Sampled::of(&table, topic).filter(|_| topic.typed.is_none());
        // No statement is known yet, so each object is the ROW that `DESCRIBE` shows.
        let read = match &sampled {
            Some(sampled) => sampled.read_by(&Mentions::of_rows(), learned)?,
            None => Read {
                table,
                source_types: topic.source_types.clone(),
                untyped: Arc::default(),
            },
        };
        Ok(Self {
            rows: shared(read, sampled.is_some(), learned, reading, &store)?,
            learned: Arc::clone(learned),
            reading: Arc::clone(reading),
            store,
            sampled,
        })
    }
}

impl Table for LatestRecords {
    fn fields(&self) -> &[Field] {
        self.rows.fields()
    }

    fn primary_key(&self) -> &[usize] {
        self.rows.primary_key()
    }

    fn source_type(&self, column: usize) -> Option<SourceType> {
        self.rows.source_type(column)
    }

    fn as_read_by(&self, statements: &str) -> flow_query::Result<Option<Arc<dyn Table>>> {
        let Some(sampled) = &self.sampled else {
            return Ok(None);
        };
        let read = sampled.read_by(&Mentions::of(statements), &self.learned)?;
        Ok(Some(Arc::new(Self {
            rows: shared(read, true, &self.learned, &self.reading, &self.store)?,
            learned: Arc::clone(&self.learned),
            reading: Arc::clone(&self.reading),
            store: Arc::clone(&self.store),
            sampled: Some(Arc::clone(sampled)),
        })))
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, flow_query::Result<Chunk>> {
        let chunks = Arc::clone(&self.rows).scan(scan);
        let retry_if_widened =
            move |error| match (self.sampled.iter()).any(|it| it.is_outdated(&self.learned)) {
                true => flow_query::Error::outdated(format!("{error}, {ADVICE}")),
                false => error,
            };
        chunks.map_err(retry_if_widened).boxed()
    }
}
