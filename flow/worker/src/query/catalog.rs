//! The tables of a cluster, as the engine for queries opens them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use flow_kafka::table::{lacks_servers, registry};
use flow_plan::Plan;
use flow_query::{Catalog, RecordBatch, Table, TableName, View, ViewKind, ViewText};
use flow_runtime::catalog::records::Records;
use flow_runtime::catalog::{self, JobTableEntry, Rights, TOPICS_SCHEMA, is_internal, lock};
use flow_runtime::retention::expired_inputs;
use flow_sql::TYPED_SCHEMA;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, status_topic};
use flow_state::{Error, Result, clock};
use thalweg_client::OffsetAt;
use thalweg_model::acl::Operation;
use tokio::sync::OnceCell;

use super::commits::Committer;
use super::definitions;
use super::findings::Findings;
use super::job_states::JobStates;
use super::job_table::JobTable;
use super::listing::{Entry, Listing};
use super::notices::{Chain, NOTICE_TIMEOUT, RecentReports, Reported, states_after_backfill};
use super::permissions::{allows, require_read};
use super::reading::Reading;
use super::row_store::LazyStore;
use super::swap::{SwapWatch, may_be_unfilled};
use super::topic_table::TopicTable;
use super::turns::Turns;

/// How long queries may miss that a job has changed its tables.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);

/// Connects at its first use.
pub(super) struct ClusterCatalog {
    cluster: ClusterConfig,
    cache_bytes: usize,
    /// Whether each query asks the brokers for the right to read its tables.
    checks_rights: bool,
    records: OnceCell<Arc<Records>>,
    store: Arc<LazyStore>,
    listing: Mutex<Listing>,
    reports: Arc<RecentReports>,
    /// The worker's own catalog, whose reports tell a user without a right on them of a lost worker.
    of_worker: Option<Arc<Self>>,
    pub(super) turns: Arc<Turns>,
    findings: Arc<Findings>,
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
            reports: Arc::default(),
            of_worker: None,
            turns: Arc::default(),
            findings: Arc::default(),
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
        lock(&self.listing).expire();
        self.reports.expire();
    }

    /// Reads the states of a topic for one query, which may wait for a backfill.
    async fn begin_reading(&self, topic: &str) -> Result<Arc<Reading>> {
        let records = self.records().await?;
        let told = states_after_backfill(&records.client, topic).await;
        let told = told.map(Arc::new).map_err(|it| it.to_string());
        if told
            .as_ref()
            .is_ok_and(|it| lock(&self.listing).note_states(topic, it))
        {
            self.reports.expire();
        }
        Ok(Reading::new(records, &self.findings, topic, Some(told)))
    }

    async fn may_read(&self, reading: &Reading) -> Result<bool> {
        Ok(!self.checks_rights
            || allows(&reading.records.client, Operation::Read, &reading.topic).await?)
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
        reading: &Reading,
        table: &str,
        is_table: bool,
    ) -> Result<Vec<String>> {
        let topic = reading.topic.as_str();
        let stored = reading.told.clone().transpose()?.unwrap_or_default();
        let mut chain = Chain::new(topic, &stored, lock(&self.listing).writers(topic), rights);
        if let Some(worker) = &self.of_worker {
            chain.identify(&worker.records().await?.client).await?;
        }
        let may_await_job = !chain.has_writer() && self.was_never_written(topic).await;
        if !chain.has_writer() && !is_table && !may_await_job {
            return Ok(Vec::new());
        }
        let (mut recent, mut client) = (&self.reports, Arc::clone(&reading.records.client));
        let mut reports = recent.get(&client, !chain.is_stored).await;
        let shows_causes =
            reports.is_some() && rights.is_none_or(|it| it.topics.contains(status_topic()));
        if let Some(worker) = self.of_worker.as_ref().filter(|_| reports.is_none()) {
            (recent, client) = (&worker.reports, Arc::clone(&worker.records().await?.client));
            reports = recent.get(&client, !chain.is_stored).await;
        }
        let pending = reports.as_deref().filter(|_| may_await_job);
        if let Some(job) = pending.and_then(|it| it.creator_of(topic)) {
            chain.expect(job);
        }
        let mut notices = chain.notices(table, reports.as_deref(), shows_causes);
        match chain.only_writer() {
            Some(job) if self.findings.unsettled.get(topic).is_some() => notices.push(format!(
                "{job} may be in the middle of a commit, so table `{table}` may show a part of it"
            )),
            Some(writer) => {
                let process = self.of_worker.as_deref().unwrap_or(self).records().await?;
                reading.committer.get_or_init(|| Committer {
                    job: writer.is_local().then(|| writer.job.clone()),
                    client: Arc::clone(&process.client),
                });
            }
            None => {}
        }
        if let Some(pool) = reports
            .as_deref()
            .filter(|_| !chain.is_stored && chain.has_writer())
        {
            reading.reported.get_or_init(|| Reported {
                reports: Arc::clone(recent),
                client,
                told: chain.defects(pool),
                chain,
            });
        }
        Ok(notices)
    }

    /// Returns the notices about a table that a statement names in this schema, which tells whether it
    /// reads a topic's records or its rows.
    async fn notices_of_table(
        &self,
        rights: Option<&Rights>,
        schema: &str,
        name: &str,
        found: &Found,
    ) -> Vec<String> {
        let (reading, opened) = (&found.reading, found.opened.get());
        if opened.is_none() && !self.may_read(reading).await.unwrap_or(false) {
            return Vec::new();
        }
        let (is_table, needs_all_records) = match &found.entry {
            Entry::Job(it, _) => (
                false,
                it.published.owns_topic() || it.published.has_changes(),
            ),
            Entry::Topic(_) if schema == TOPICS_SCHEMA => (false, false),
            Entry::Topic(learned) => {
                let (is_typed, has_changes) = (schema == TYPED_SCHEMA, learned.has_changes());
                // A table without any record left has no columns.
                let is_gone = is_typed && opened.is_some_and(|it| it.typed().is_none());
                (is_typed || has_changes, is_gone || has_changes)
            }
        };
        let notices = self.notices_of_topic(rights, reading, name, is_table).await;
        let mut notices = notices.unwrap_or_else(|error| doubt(name, &error));
        if needs_all_records {
            let loss = self
                .findings
                .loss(&reading.records.client, &reading.topic, true);
            match tokio::time::timeout(NOTICE_TIMEOUT, loss).await {
                Ok(Ok(Some(notice))) => notices.push(notice),
                // The scan checks again if it finds that records are gone.
                Ok(_) | Err(_) => _ = reading.expects_no_loss.set(()),
            }
        }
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
        for topic in BTreeSet::from_iter(topics) {
            let of_topic = async {
                let reading = self.begin_reading(topic).await?;
                if rights.is_some_and(|it| !it.topics.contains(topic))
                    || !self.may_read(&reading).await?
                {
                    return Ok(Vec::new());
                }
                self.notices_of_topic(rights, &reading, topic, false).await
            };
            notices.extend(of_topic.await.unwrap_or_else(|error| doubt(topic, &error)));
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

    async fn refresh(&self, age_max: Duration) -> Result<()> {
        if !lock(&self.listing).is_recent(age_max) {
            let requested = clock::now();
            let (topics, tables) = catalog::readable(&self.records().await?.client).await?;
            lock(&self.listing).replace(requested, topics, tables);
        }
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

    /// Opens a table for its columns. Only the tables of a [`QueryCatalog`] can be scanned.
    async fn describe(
        &self,
        table: &TableName,
        rights: Option<&Rights>,
    ) -> flow_query::Result<Arc<dyn Table>> {
        let (entry, name) = (lock(&self.listing).get(table, rights).cloned(), &table.name);
        let entry = entry.ok_or_else(|| Error::from(format!("table `{name}` was deleted")))?;
        let reading = Reading::new(
            self.records().await?,
            &self.findings,
            entry.topic(table),
            None,
        );
        self.open_entry(name, entry, reading, rights).await
    }

    async fn open_entry(
        &self,
        name: &str,
        entry: Entry,
        reading: Arc<Reading>,
        rights: Option<&Rights>,
    ) -> flow_query::Result<Arc<dyn Table>> {
        if self.checks_rights {
            require_read(&reading.records.client, &reading.topic).await?;
        }
        match entry {
            Entry::Topic(learned) => {
                let table = TopicTable::open(reading, &self.cluster, learned, rights, &self.store);
                Ok(Arc::new(table.await.map_err(|error| error.in_table(name))?))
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
                Ok(table.for_query(reading))
            }
        }
    }
}

/// Returns the notice for a table whose state is unknown, which must not pass for current.
fn doubt(table: &str, cause: &Error) -> Vec<String> {
    vec![format!(
        "cannot find out whether table `{table}` is current: {cause}"
    )]
}

#[async_trait]
impl Catalog for ClusterCatalog {
    async fn list(&self, may_be_stale: bool) -> flow_query::Result<Vec<TableName>> {
        let age_max = if may_be_stale {
            LISTING_AGE_MAX
        } else {
            Duration::ZERO
        };
        self.refresh(age_max).await?;
        Ok(lock(&self.listing).entries.keys().cloned().collect())
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        self.describe(table, None).await
    }

    fn for_query(self: Arc<Self>) -> Option<Arc<dyn Catalog>> {
        Some(Arc::new(QueryCatalog::new(self, None)))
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
    fn allows(&self, table: &TableName) -> bool {
        lock(&self.0.listing).get(table, Some(&self.1)).is_some()
    }
}

#[async_trait]
impl Catalog for Restricted {
    async fn list(&self, may_be_stale: bool) -> flow_query::Result<Vec<TableName>> {
        let mut tables = self.0.list(may_be_stale).await?;
        tables.retain(|table| self.allows(table));
        Ok(tables)
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        self.0.describe(table, Some(&self.1)).await
    }

    fn for_query(self: Arc<Self>) -> Option<Arc<dyn Catalog>> {
        let rights = Some(Arc::clone(&self.1));
        Some(Arc::new(QueryCatalog::new(Arc::clone(&self.0), rights)))
    }

    async fn views(&self) -> BTreeMap<TableName, ViewText> {
        let mut views = self.0.views().await;
        let hides_scripts = self.1.has_acls && !self.1.topics.contains(jobs_topic());
        views.retain(|table, view| {
            view.text
                .take_if(|_| hides_scripts && view.kind != ViewKind::Plain);
            self.allows(table)
        });
        views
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

/// A table that a query names.
struct Found {
    entry: Entry,
    reading: Arc<Reading>,
    opened: OnceCell<Arc<dyn Table>>,
}

/// The tables as one attempt at a query sees them. It reads the states of each once, and opens it once.
struct QueryCatalog {
    shared: Arc<ClusterCatalog>,
    /// What a user of the console may read.
    rights: Option<Arc<Rights>>,
    readings: Mutex<BTreeMap<String, Arc<Reading>>>,
    /// Each table has the schemas in which the query has named it.
    found: Mutex<BTreeMap<TableName, Named>>,
}

type Named = (Arc<Found>, BTreeSet<String>);

impl QueryCatalog {
    fn new(shared: Arc<ClusterCatalog>, rights: Option<Arc<Rights>>) -> Self {
        Self {
            shared,
            rights,
            readings: Mutex::default(),
            found: Mutex::default(),
        }
    }

    fn all(&self) -> Arc<dyn Catalog> {
        match &self.rights {
            Some(rights) => Arc::new(Restricted(Arc::clone(&self.shared), Arc::clone(rights))),
            None => self.shared.clone(),
        }
    }
}

#[async_trait]
impl Catalog for QueryCatalog {
    async fn list(&self, may_be_stale: bool) -> flow_query::Result<Vec<TableName>> {
        self.all().list(may_be_stale).await
    }

    /// The list must not be older than the table's states, so the name is looked up again after them.
    async fn find(
        &self,
        schema: &str,
        name: &str,
        may_be_stale: bool,
    ) -> flow_query::Result<Vec<TableName>> {
        let mut age_max = if may_be_stale {
            LISTING_AGE_MAX
        } else {
            Duration::ZERO
        };
        let process = self.shared.of_worker.as_ref().unwrap_or(&self.shared);
        let (client, mut swap) = (
            Arc::clone(&process.records().await?.client),
            SwapWatch::start(),
        );
        loop {
            self.shared.refresh(age_max).await?;
            let tables = lock(&self.shared.listing).find(schema, name, self.rights.as_deref());
            let Some((table, entry)) = tables.first() else {
                if !may_be_stale && swap.must_look_again(&client, name, None).await? {
                    age_max = Duration::ZERO;
                    continue;
                }
                return Ok(Vec::new());
            };
            let topic = entry.topic(table);
            if let Some(reading) = lock(&self.readings).get(topic) {
                let new = Arc::new(Found {
                    entry: entry.clone(),
                    reading: Arc::clone(reading),
                    opened: OnceCell::new(),
                });
                let mut found = lock(&self.found);
                let (_, schemas) = found.entry(table.clone()).or_insert((new, BTreeSet::new()));
                schemas.insert(schema.to_owned());
                return Ok(tables.iter().map(|it| it.0.clone()).collect());
            }

            let reading = self.shared.begin_reading(topic).await?;
            if may_be_unfilled(&reading).await
                && swap.must_look_again(&client, name, Some(&reading)).await?
            {
                age_max = Duration::ZERO;
                continue;
            }
            age_max = LISTING_AGE_MAX;
            lock(&self.readings)
                .entry(topic.to_owned())
                .or_insert(reading);
        }
    }

    async fn open(&self, table: &TableName) -> flow_query::Result<Arc<dyn Table>> {
        let rights = self.rights.as_deref();
        let found = lock(&self.found).get(table).map(|it| Arc::clone(&it.0));
        let Some(Found {
            entry,
            reading,
            opened,
        }) = found.as_deref()
        else {
            return self.shared.describe(table, rights).await;
        };
        let open = || {
            self.shared
                .open_entry(&table.name, entry.clone(), Arc::clone(reading), rights)
        };
        let opened = opened.get_or_try_init(open).await?;
        let is_typed = lock(&self.found)
            .get(table)
            .is_some_and(|it| it.1.contains(TYPED_SCHEMA));
        if is_typed
            && matches!(entry, Entry::Topic(it) if it.has_changes())
            && reading.states().is_some_and(|it| it.is_filtered)
            && let Some(why) = opened.ambiguity()
        {
            return Err(Error::from(why.to_owned()).into());
        }
        Ok(Arc::clone(opened))
    }

    fn retyped_fields(&self) -> Vec<String> {
        let found = lock(&self.found);
        let opened = found.values().filter_map(|it| it.0.opened.get());
        opened.flat_map(|it| it.retyped_fields()).collect()
    }

    async fn notices(&self) -> BTreeSet<String> {
        let (rights, mut notices) = (self.rights.as_deref(), BTreeSet::new());
        let tables = lock(&self.found).clone();
        for (table, (found, schemas)) in &tables {
            for schema in schemas {
                notices.extend(
                    self.shared
                        .notices_of_table(rights, schema, &table.name, found)
                        .await,
                );
            }
        }
        notices
    }

    async fn views(&self) -> BTreeMap<TableName, ViewText> {
        self.all().views().await
    }

    async fn jobs(&self) -> flow_query::Result<RecordBatch> {
        self.all().jobs().await
    }
}
