//! The tables of a cluster: its topics, and those that its jobs publish.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use flow_query::{Catalog, Table, TableName};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::OnceCell;

use super::job_table::JobTable;
use super::lock;
use super::records::Records;
use super::row_store::RowStore;
use super::topic_table::{Inferred, TopicTable};
use crate::cluster::ClusterConfig;
use crate::connectors::kafka::registry;
use crate::state::changelog;
use crate::state::tables::PublishedTable;
use crate::{Error, Result, clock};

const PARALLEL_READS: usize = 16;
const TOPICS_SCHEMA: &str = "topics";
/// How long queries may miss that a job has changed its tables.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);

/// Deployed scripts hold passwords, so neither the workers' topics nor the brokers' can be queried.
pub(super) fn is_internal(topic: &str) -> bool {
    topic.starts_with("_flow-") || topic.starts_with("__")
}

#[derive(Clone)]
enum Entry {
    Topic(Arc<Mutex<Inferred>>),
    Job(PublishedTable, Arc<OnceCell<Arc<JobTable>>>),
}

#[derive(Default)]
struct Listing {
    entries: BTreeMap<TableName, Entry>,
    read_at: Option<Instant>,
}

/// Connects at its first use.
pub(super) struct ClusterCatalog {
    cluster: ClusterConfig,
    cache_bytes: usize,
    store_bytes: usize,
    records: OnceCell<Arc<Records>>,
    store: OnceCell<Arc<RowStore>>,
    listing: Mutex<Listing>,
}

impl ClusterCatalog {
    pub(super) fn new(cluster: ClusterConfig, cache_bytes: usize, store_bytes: usize) -> Self {
        Self {
            cluster,
            cache_bytes,
            store_bytes,
            records: OnceCell::new(),
            store: OnceCell::new(),
            listing: Mutex::default(),
        }
    }

    async fn records(&self) -> Result<Arc<Records>> {
        let connect = || async {
            Ok(Records::new(
                self.cluster.connect().await?.client,
                self.cache_bytes,
            ))
        };
        self.records.get_or_try_init(connect).await.cloned()
    }

    async fn refresh(&self) -> Result<()> {
        let (records, mut entries) = (self.records().await?, BTreeMap::new());
        let mut jobs = Vec::new();
        for topic in records.client.metadata(None, false).await?.topics {
            let name = topic.name.map(String::from).unwrap_or_default();
            if let Some(job) = changelog::job_name(&name) {
                jobs.push(job_entries(&records, job.to_owned()));
            } else if !topic.is_internal && !is_internal(&name) {
                entries.insert(
                    TableName {
                        is_topic: true,
                        schema: TOPICS_SCHEMA.to_owned(),
                        name,
                    },
                    Entry::Topic(Arc::default()),
                );
            }
        }
        entries.extend(
            stream::iter(jobs)
                .buffer_unordered(PARALLEL_READS)
                .try_concat()
                .await?,
        );
        let mut listing = lock(&self.listing);
        for (name, entry) in &mut entries {
            match (listing.entries.remove(name), &*entry) {
                (Some(Entry::Job(old, _)), Entry::Job(new, _)) if old != *new => {}
                (Some(unchanged), _) => *entry = unchanged,
                (None, _) => {}
            }
        }
        *listing = Listing {
            entries,
            read_at: Some(clock::now()),
        };
        Ok(())
    }

    async fn job_table(&self, name: &str, published: &PublishedTable) -> Result<Arc<JobTable>> {
        let store = self
            .store
            .get_or_try_init(|| async { RowStore::create(self.store_bytes) })
            .await?;
        let table = JobTable::new(
            registry::with_own_registry(&published.to_table(name)?, &self.cluster.properties)?,
            self.records().await?,
            Arc::clone(store),
        )?;
        if is_internal(&table.topic) && !flow_dataflow::is_state_topic(&table.topic) {
            return Err(format!("topic '{}' is internal", table.topic).into());
        }
        Ok(Arc::new(table))
    }
}

async fn job_entries(records: &Records, job: String) -> Result<Vec<(TableName, Entry)>> {
    let tables = match changelog::read_tables(&records.client, &job).await {
        // A job that was just deleted, or whose changelog these credentials may not read.
        Err(Error::Failed(_)) => return Ok(Vec::new()),
        tables => tables?,
    };
    let entries = tables.into_iter().map(|(name, table)| {
        (
            TableName {
                is_topic: false,
                schema: job.clone(),
                name,
            },
            Entry::Job(table, Arc::default()),
        )
    });
    Ok(entries.collect())
}

#[async_trait]
impl Catalog for ClusterCatalog {
    async fn list(&self, may_be_stale: bool) -> flow_query::Result<Vec<TableName>> {
        let read_at = lock(&self.listing).read_at;
        if !may_be_stale || read_at.is_none_or(|at| at.elapsed() > LISTING_AGE_MAX) {
            self.refresh().await?;
        }
        Ok(lock(&self.listing).entries.keys().cloned().collect())
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        let entry = lock(&self.listing).entries.get(table).cloned();
        self.open_entry(&table.name, entry).await
    }
}

/// The tables whose topics are all among the given ones.
pub(super) struct Restricted(
    pub(super) Arc<ClusterCatalog>,
    pub(super) Arc<BTreeSet<String>>,
);

impl Restricted {
    fn entry(&self, table: &TableName) -> Option<Entry> {
        let listing = lock(&self.0.listing);
        let is_readable = |entry: &&Entry| match entry {
            Entry::Topic(_) => self.1.contains(&table.name),
            Entry::Job(published, _) => {
                self.1.contains(&changelog::topic_name(&table.schema))
                    && published
                        .topic()
                        .is_some_and(|topic| self.1.contains(topic))
            }
        };
        listing.entries.get(table).filter(is_readable).cloned()
    }
}

#[async_trait]
impl Catalog for Restricted {
    async fn list(&self, may_be_stale: bool) -> flow_query::Result<Vec<TableName>> {
        let mut tables = self.0.list(may_be_stale).await?;
        tables.retain(|table| self.entry(table).is_some());
        Ok(tables)
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        self.0.open_entry(&table.name, self.entry(table)).await
    }
}

impl ClusterCatalog {
    async fn open_entry(
        &self,
        name: &str,
        entry: Option<Entry>,
    ) -> flow_query::Result<Arc<dyn Table>> {
        match entry.ok_or_else(|| Error::from(format!("table `{name}` was deleted")))? {
            Entry::Topic(inferred) => Ok(Arc::new(
                TopicTable::open(self.records().await?, name, inferred).await?,
            )),
            Entry::Job(published, opened) => {
                let table = opened
                    .get_or_try_init(|| self.job_table(name, &published))
                    .await;
                Ok(table.map_err(|error| error.in_table(name))?.clone())
            }
        }
    }
}
