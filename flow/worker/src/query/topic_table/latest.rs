//! A compacted topic as the table of the last record of each key, which compaction does not change.

use std::sync::Arc;

use flow_model::{Field, SourceType};
use flow_query::{Chunk, Scan, Table};
use flow_runtime::catalog::lock;
use flow_runtime::catalog::topic::TopicDefinition;
use flow_state::Result;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use super::{ADVICE, Learned, has_other_types};
use crate::query::job_table::JobTable;
use crate::query::reading::Reading;
use crate::query::row_store::LazyStore;
use crate::query::untyped::Untyped;

/// Such a table as one query reads it.
pub(super) struct LatestRecords {
    rows: Arc<dyn Table>,
    learned: Arc<Learned>,
    /// The number of the first fields that were inferred from JSON values.
    sampled_width: usize,
}

impl LatestRecords {
    /// Opens `table`, with the copy of earlier queries if they had the same definition.
    pub(super) async fn open(
        table: flow_plan::Table,
        topic: &TopicDefinition,
        learned: &Arc<Learned>,
        reading: &Arc<Reading>,
        store: &Arc<LazyStore>,
    ) -> Result<Self> {
        let is_sampled = topic.is_sampled && topic.typed.is_none();
        let known = lock(&learned.latest).clone();
        let shared = match known.filter(|it| it.has_definition(&table)) {
            Some(shared) => shared,
            None => {
                let (records, store) = (Arc::clone(&reading.records), store.get().await?);
                let types = topic.source_types.clone();
                let mut new = JobTable::new(table, types, false, records, Arc::clone(store))?;
                new.inferred =
                    is_sampled.then(|| Untyped::new(&learned.sample, topic.untyped.clone(), false));
                Arc::clone(lock(&learned.latest).insert(Arc::new(new)))
            }
        };
        Ok(Self {
            rows: shared.for_query(Arc::clone(reading)),
            learned: Arc::clone(learned),
            sampled_width: if is_sampled { topic.value_width } else { 0 },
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

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, flow_query::Result<Chunk>> {
        let chunks = Arc::clone(&self.rows).scan(scan);
        let retry_if_widened = move |error| {
            let inferred = &self.fields()[..self.sampled_width];
            match has_other_types(&lock(&self.learned.sample), inferred) {
                true => flow_query::Error::outdated(format!("{error}, {ADVICE}")),
                false => error,
            }
        };
        chunks.map_err(retry_if_widened).boxed()
    }
}
