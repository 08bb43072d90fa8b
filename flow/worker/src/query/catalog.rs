//! The tables of a cluster, as the engine for queries opens them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use flow_kafka::table::{lacks_servers, registry};
use flow_plan::Plan;
use flow_query::{Catalog, Moment, RecordBatch, Table, TableName, View, ViewKind, ViewText};
use flow_runtime::catalog::records::Records;
use flow_runtime::catalog::stored::TableStates;
use flow_runtime::catalog::{self, JobTableEntry, Rights, TOPICS_SCHEMA, is_internal, lock};
use flow_runtime::retention::{Losses, expired_inputs};
use flow_sql::TYPED_SCHEMA;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, status_topic};
use flow_state::{Error, Result, clock};
use thalweg_client::OffsetAt;
use thalweg_model::acl::Operation;
use tokio::sync::OnceCell;

use super::checked_table::{CheckedTable, SeenStates};
use super::definitions;
use super::job_states::JobStates;
use super::job_table::JobTable;
use super::notices::{Chain, NOTICE_TIMEOUT, RecentReports, states_after_backfill};
use super::permissions::{allows, require_read};
use super::row_store::LazyStore;
use super::topic_table::{Learned, TopicTable};
use super::turns::Turns;

/// How long queries may miss that a job has changed its tables.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);

/// A topic or a job's table, with what queries have cached of it.
#[derive(Clone)]
enum Entry {
    Topic(Arc<Learned>),
    Job(Box<JobTableEntry>, Arc<OnceCell<Arc<JobTable>>>),
}

/// The cached list of a cluster's tables.
#[derive(Default)]
struct Listing {
    entries: BTreeMap<TableName, Entry>,
    read_at: Option<Instant>,
    /// A list that was requested before this time may lack a change.
    expired_at: Option<Instant>,
}

/// Connects at its first use.
pub(super) struct ClusterCatalog {
    cluster: ClusterConfig,
    cache_bytes: usize,
    /// Whether each query asks the brokers for the right to read its tables.
    checks_rights: bool,
    records: OnceCell<Arc<Records>>,
    store: Arc<LazyStore>,
    listing: Mutex<Listing>,
    seen: Arc<SeenStates>,
    reports: RecentReports,
    /// The worker's own catalog, whose reports tell a user without a right on them of a lost worker.
    of_worker: Option<Arc<Self>>,
    pub(super) turns: Arc<Turns>,
    losses: Losses,
    /// The recent results of `losses`, by topic, so that a burst of lookups asks the brokers once.
    loss_notices: Mutex<BTreeMap<String, (Instant, Option<String>)>>,
}

impl ClusterCatalog {
    pub(super) fn new(cluster: ClusterConfig, cache_bytes: usize, store_bytes: usize) -> Self {
        Self {
            cluster,
            cache_bytes,
            checks_rights: false,
            records: OnceCell::new(),
            store: LazyStore::new(store_bytes),
            listing: Mutex::default(),
            seen: Arc::default(),
            reports: RecentReports::default(),
            of_worker: None,
            turns: Arc::default(),
            losses: Losses::default(),
            loss_notices: Mutex::default(),
        }
    }

    /// Returns a catalog that reads with other credentials. It shares only the memory of the store,
    /// and caches no records.
    pub(super) fn for_user(self: &Arc<Self>, cluster: ClusterConfig) -> Self {
        Self {
            checks_rights: true,
            of_worker: Some(Arc::clone(self)),
            store: Arc::clone(&self.store),
            turns: Arc::clone(&self.turns),
            ..Self::new(cluster, 0, 0)
        }
    }

    /// Makes the next query see what a statement has changed.
    pub(super) fn expire(&self) {
        let mut listing = lock(&self.listing);
        (listing.read_at, listing.expired_at) = (None, Some(clock::now()));
        self.reports.expire();
    }

    /// A table with a new state may have a new definition, without which its records would be misread.
    fn expire_at_new_state(&self) {
        if self.seen.take_change() {
            self.expire();
        }
    }

    async fn was_never_written(&self, topic: &str) -> bool {
        let extent = async {
            self.records()
                .await?
                .extent(topic, OffsetAt::Earliest)
                .await
        };
        extent
            .await
            .is_ok_and(|it| it.ranges.values().all(|it| it.end == 0))
    }

    /// Returns the notices about the jobs on which a topic depends. It `is_table` unless it has events.
    async fn notices_of_topic(
        &self,
        rights: Option<&Rights>,
        topic: &str,
        table: &str,
        is_table: bool,
        moment: Moment,
    ) -> Result<Vec<String>> {
        let client = &self.records().await?.client;
        let seen = self
            .seen
            .get(topic)
            .filter(|it| moment == Moment::After && it.states.contains_key(topic));
        // The scans of a table that has a state check it themselves, and note what they have found.
        let is_plain = |it: &Arc<TableStates>| it.states.values().all(|it| it.caveats.is_empty());
        if seen.as_ref().is_some_and(is_plain)
            || rights.is_some_and(|it| !it.topics.contains(topic))
            || (self.checks_rights && !allows(client, Operation::Read, topic).await?)
        {
            return Ok(Vec::new());
        }
        let writers =
            Vec::from_iter(
                lock(&self.listing)
                    .entries
                    .values()
                    .filter_map(|entry| match entry {
                        Entry::Job(it, _)
                            if !it.is_standalone && it.published.topic() == Some(topic) =>
                        {
                            Some(it.job.clone())
                        }
                        Entry::Job(..) | Entry::Topic(_) => None,
                    }),
            );
        let stored = match (seen, moment) {
            (Some(seen), _) => seen,
            (None, Moment::After) => Arc::new(TableStates::read(client, topic).await?),
            (None, Moment::Before) => {
                let stored = Arc::new(states_after_backfill(client, topic).await?);
                self.seen.set(topic, &stored);
                self.expire_at_new_state();
                stored
            }
        };
        let mut chain = Chain::new(topic, &stored, &writers, rights);
        if let Some(worker) = &self.of_worker {
            chain.identify(&worker.records().await?.client).await?;
        }
        let may_await_job = !chain.has_writer() && self.was_never_written(topic).await;
        if !chain.has_writer() && !is_table && !may_await_job {
            return Ok(Vec::new());
        }
        let mut reports = self.reports.get(client, !chain.is_stored).await;
        let shows_causes =
            reports.is_some() && rights.is_none_or(|it| it.topics.contains(status_topic()));
        if let Some(worker) = self.of_worker.as_ref().filter(|_| reports.is_none()) {
            reports = worker
                .reports
                .get(&worker.records().await?.client, !chain.is_stored)
                .await;
        }
        let pending = reports.as_deref().filter(|_| may_await_job);
        if let Some(job) = pending.and_then(|it| it.creator_of(topic)) {
            chain.expect(job);
        }
        Ok(chain.notices(table, reports.as_deref(), shows_causes))
    }

    /// As [`Self::notices_of_topic`]. A table whose state is unknown must not pass for current.
    async fn notices_or_doubt(
        &self,
        rights: Option<&Rights>,
        topic: &str,
        table: &str,
        is_table: bool,
        moment: Moment,
    ) -> Vec<String> {
        let notices = self
            .notices_of_topic(rights, topic, table, is_table, moment)
            .await;
        notices.unwrap_or_else(|error| {
            vec![format!(
                "cannot find out whether table `{table}` is current: {error}"
            )]
        })
    }

    async fn loss_of_topic(&self, topic: &str) -> Option<String> {
        let is_recent = |it: &(Instant, _)| it.0.elapsed() < LISTING_AGE_MAX;
        let known = lock(&self.loss_notices).get(topic).cloned();
        if let Some((_, notice)) = known.filter(is_recent) {
            return notice;
        }
        let records = self.records().await.ok()?;
        let notice = self.losses.notice(&records.client, topic).await.ok()?;
        let mut known = lock(&self.loss_notices);
        known.retain(|_, it| is_recent(it));
        known.insert(topic.to_owned(), (clock::now(), notice.clone()));
        notice
    }

    /// Returns the entry of a table as a statement names it.
    fn entry(&self, name: &TableName) -> Option<Entry> {
        let mut listed = name.clone();
        if name.is_topic {
            TOPICS_SCHEMA.clone_into(&mut listed.schema);
        }
        lock(&self.listing).entries.get(&listed).cloned()
    }

    /// Returns the notice for a table whose first records have expired. A topic of events has none.
    async fn loss_of_table(&self, rights: Option<&Rights>, name: &TableName) -> Option<String> {
        match self.entry(name)? {
            Entry::Job(table, _) => {
                let published = &table.published;
                let is_table = published.owns_topic() || published.has_changes();
                self.loss_of_topic(published.topic().filter(|_| is_table)?)
                    .await
            }
            Entry::Topic(_) if name.schema == TOPICS_SCHEMA => None,
            Entry::Topic(learned) => {
                let (topic, records) = (&name.name, self.records().await.ok()?);
                let notice = self.loss_of_topic(topic).await?;
                let table = TopicTable::open(
                    records,
                    &self.cluster,
                    topic,
                    Arc::clone(&learned),
                    rights,
                    &self.store,
                );
                let table = table.await.ok()?;
                // A table without any record left has no columns.
                let is_gone = name.schema == TYPED_SCHEMA && table.typed().is_none();
                (learned.has_changes() || is_gone).then_some(notice)
            }
        }
    }

    async fn notices_of_table(
        &self,
        rights: Option<&Rights>,
        name: &TableName,
        moment: Moment,
    ) -> Vec<String> {
        let (topic, has_changes) = match self.entry(name) {
            Some(Entry::Job(table, _)) => (
                table.published.topic().unwrap_or_default().to_owned(),
                false,
            ),
            Some(Entry::Topic(learned)) => (name.name.clone(), learned.has_changes()),
            None => (name.name.clone(), false),
        };
        let is_table = name.schema == TYPED_SCHEMA || (has_changes && name.schema != TOPICS_SCHEMA);
        let mut notices = self
            .notices_or_doubt(rights, &topic, &name.name, is_table, moment)
            .await;
        let loss = tokio::time::timeout(NOTICE_TIMEOUT, self.loss_of_table(rights, name));
        notices.extend(loss.await.ok().flatten());
        notices
    }

    /// Returns the notices for a streaming query.
    pub(super) async fn notices_of_plan(
        &self,
        rights: Option<&Rights>,
        plan: &Plan,
    ) -> Vec<String> {
        let sources = plan.sources.iter().map(|it| &it.table.options);
        let topics = Vec::from_iter(
            sources
                .filter(|it| lacks_servers(it))
                .filter_map(|it| it.get("topic")),
        );
        if topics.is_empty() || self.list(true).await.is_err() {
            return Vec::new();
        }
        let mut notices = Vec::new();
        for topic in std::collections::BTreeSet::from_iter(topics) {
            notices.extend(
                self.notices_or_doubt(rights, topic, topic, false, Moment::Before)
                    .await,
            );
        }
        if let Ok(records) = self.records().await {
            notices.extend(expired_inputs(plan, &records.client, &self.cluster).await);
        }
        notices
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
        let started = clock::now();
        let (topics, tables) = catalog::readable(&self.records().await?.client).await?;
        self.seen.retain(&topics.iter().collect());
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
            (name, Entry::Job(Box::new(table), Arc::default()))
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
        listing.entries = entries;
        listing.read_at = listing
            .expired_at
            .is_none_or(|at| at < started)
            .then(clock::now);
        Ok(())
    }

    /// A user who may not read the scripts learns from the worker only which tables are views.
    async fn views_of_jobs(&self) -> Result<BTreeMap<TableName, ViewText>> {
        let mut views = definitions::of_jobs(&self.records().await?.client).await?;
        if let Some(worker) = self.of_worker.as_ref().filter(|_| views.is_empty()) {
            views = definitions::of_jobs(&worker.records().await?.client).await?;
            views.values_mut().for_each(|it| it.text = None);
        }
        Ok(views)
    }

    async fn job_table(&self, entry: &JobTableEntry) -> Result<Arc<JobTable>> {
        let store = self.store.get().await?;
        let table = JobTable::new(
            registry::with_own_registry(
                &entry.published.to_table(&entry.name)?,
                &self.cluster,
                None,
            ),
            entry.published.source_types.clone(),
            entry.published.owns_topic(),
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
        self.expire_at_new_state();
        let read_at = lock(&self.listing).read_at;
        if !may_be_stale || read_at.is_none_or(|at| at.elapsed() > LISTING_AGE_MAX) {
            self.refresh().await?;
        }
        Ok(lock(&self.listing).entries.keys().cloned().collect())
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        let entry = lock(&self.listing).entries.get(table).cloned();
        if self.checks_rights {
            let topic = match &entry {
                Some(Entry::Job(job, _)) => job.published.topic(),
                Some(Entry::Topic(_)) | None => None,
            };
            let records = self.records().await?;
            require_read(&records.client, topic.unwrap_or(&table.name)).await?;
        }
        self.open_entry(&table.name, entry, None).await
    }

    async fn notices(&self, table: &TableName, moment: Moment) -> Vec<String> {
        self.notices_of_table(None, table, moment).await
    }

    async fn views(&self) -> BTreeMap<TableName, ViewText> {
        let (mut views, mut results) = (BTreeMap::new(), Vec::new());
        for (name, entry) in &lock(&self.listing).entries {
            match entry {
                Entry::Job(it, _) if let Some(view) = &it.view => {
                    views.insert(
                        name.clone(),
                        definitions::of_view(&name.name, view.as_ref().ok()),
                    );
                }
                Entry::Job(it, _) if !it.is_standalone && it.published.owns_topic() => {
                    results.push(name.clone())
                }
                Entry::Job(..) | Entry::Topic(_) => {}
            }
        }
        if !results.is_empty() {
            let mut all = self.views_of_jobs().await.unwrap_or_default();
            views.extend(results.iter().filter_map(|it| all.remove_entry(it)));
        }
        views
    }

    fn inputs(&self, table: &TableName) -> Vec<(String, String)> {
        match lock(&self.listing).entries.get(table) {
            Some(Entry::Job(it, _)) if let Some(Ok(view)) = &it.view => view.inputs.clone(),
            Some(Entry::Job(..) | Entry::Topic(_)) | None => Vec::new(),
        }
    }

    async fn jobs(&self) -> flow_query::Result<RecordBatch> {
        let client = &self.records().await?.client;
        JobStates::read(client, None)
            .await?
            .table(client, &self.cluster)
            .await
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

    async fn notices(&self, table: &TableName, moment: Moment) -> Vec<String> {
        self.0.notices_of_table(Some(&self.1), table, moment).await
    }

    async fn views(&self) -> BTreeMap<TableName, ViewText> {
        let mut views = self.0.views().await;
        let hides_scripts = self.1.has_acls && !self.1.topics.contains(jobs_topic());
        views.retain(|table, view| {
            view.text
                .take_if(|_| hides_scripts && view.kind != ViewKind::Plain);
            self.entry(table).is_some()
        });
        views
    }

    fn inputs(&self, table: &TableName) -> Vec<(String, String)> {
        self.0.inputs(table)
    }

    async fn jobs(&self) -> flow_query::Result<RecordBatch> {
        if self.1.has_acls && !self.1.topics.contains(status_topic()) {
            return Err(flow_query::Error::unreadable(format!(
                "cannot list jobs: that needs READ on topic '{}'",
                status_topic()
            )));
        }
        self.0.jobs().await
    }
}

impl ClusterCatalog {
    async fn open_entry(
        &self,
        name: &str,
        entry: Option<Entry>,
        rights: Option<&Rights>,
    ) -> flow_query::Result<Arc<dyn Table>> {
        let client = Arc::clone(&self.records().await?.client);
        match entry.ok_or_else(|| Error::from(format!("table `{name}` was deleted")))? {
            Entry::Topic(learned) => {
                let table = TopicTable::open(
                    self.records().await?,
                    &self.cluster,
                    name,
                    learned,
                    rights,
                    &self.store,
                );
                let table = Arc::new(table.await.map_err(|error| error.in_table(name))?);
                Ok(CheckedTable::of(table, &client, name, &self.seen))
            }
            Entry::Job(entry, _) if let Some(view) = entry.view.clone() => {
                let view = view.map_err(|cause| {
                    flow_query::Error::denied(format!("table `{name}`: {cause}"))
                })?;
                let columns = view.table.to_table(name).map_err(Error::from)?.columns;
                let fields = columns.iter().map(flow_plan::Column::field).collect();
                Ok(Arc::new(View {
                    query: view.query,
                    fields,
                    picked: view.picked,
                    known: view.known,
                }))
            }
            Entry::Job(entry, opened) => {
                let table = opened.get_or_try_init(|| self.job_table(&entry)).await;
                let table = table.map_err(|error| error.in_table(name))?;
                Ok(CheckedTable::of(
                    table.clone(),
                    &client,
                    &table.topic,
                    &self.seen,
                ))
            }
        }
    }
}
