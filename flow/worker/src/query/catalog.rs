//! The tables of a cluster, as the engine for queries opens them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use flow_kafka::table::registry;
use flow_query::{Catalog, Table, TableName};
use flow_runtime::catalog::records::Records;
use flow_runtime::catalog::sample::Sample;
use flow_runtime::catalog::{self, JobTableEntry, Rights, TOPICS_SCHEMA, is_internal, lock};
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result, clock};
use tokio::sync::OnceCell;

use super::job_table::JobTable;
use super::row_store::RowStore;
use super::topic_table::TopicTable;

/// How long queries may miss that a job has changed its tables.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);

/// A topic or a job's table, with what queries have cached of it.
#[derive(Clone)]
enum Entry {
    Topic(Arc<Mutex<Sample>>),
    Job(JobTableEntry, Arc<OnceCell<Arc<JobTable>>>),
}

/// The cached list of a cluster's tables.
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
        let (topics, tables) = catalog::list(&self.records().await?.client).await?;
        let topics = topics.into_iter().map(|name| {
            let schema = TOPICS_SCHEMA.to_owned();
            let name = TableName {
                is_topic: true,
                schema,
                name,
            };
            (name, Entry::Topic(Arc::default()))
        });
        let tables = tables.into_iter().map(|table| {
            let (schema, name) = (table.job.clone(), table.name.clone());
            let name = TableName {
                is_topic: false,
                schema,
                name,
            };
            (name, Entry::Job(table, Arc::default()))
        });
        let mut entries = BTreeMap::from_iter(topics.chain(tables));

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

    async fn job_table(&self, entry: &JobTableEntry) -> Result<Arc<JobTable>> {
        let store = self
            .store
            .get_or_try_init(|| async { RowStore::create(self.store_bytes) })
            .await?;
        let table = JobTable::new(
            registry::with_own_registry(
                &entry.published.to_table(&entry.name)?,
                &self.cluster,
                None,
            ),
            self.records().await?,
            Arc::clone(store),
        )?;
        if is_internal(&table.topic) && !flow_dataflow::is_state_topic(&table.topic) {
            return Err(format!("topic '{}' is internal", table.topic).into());
        }
        Ok(Arc::new(table))
    }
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
        self.open_entry(&table.name, entry, None).await
    }
}

/// The tables that a user of the console may read.
pub(super) struct Restricted(pub(super) Arc<ClusterCatalog>, pub(super) Arc<Rights>);

impl Restricted {
    fn entry(&self, table: &TableName) -> Option<Entry> {
        let listing = lock(&self.0.listing);
        let is_readable = |entry: &&Entry| match entry {
            Entry::Topic(_) => self.1.topics.contains(&table.name),
            Entry::Job(entry, _) => self.1.allow(entry),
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
        let entry = self.entry(table);
        self.0.open_entry(&table.name, entry, Some(&self.1)).await
    }
}

impl ClusterCatalog {
    async fn open_entry(
        &self,
        name: &str,
        entry: Option<Entry>,
        rights: Option<&Rights>,
    ) -> flow_query::Result<Arc<dyn Table>> {
        match entry.ok_or_else(|| Error::from(format!("table `{name}` was deleted")))? {
            Entry::Topic(sample) => {
                let table =
                    TopicTable::open(self.records().await?, &self.cluster, name, sample, rights);
                Ok(Arc::new(table.await.map_err(|error| error.in_table(name))?))
            }
            Entry::Job(entry, opened) => {
                let table = opened.get_or_try_init(|| self.job_table(&entry)).await;
                Ok(table.map_err(|error| error.in_table(name))?.clone())
            }
        }
    }
}
