//! A planned job, what its process gives it, and what it reports.

pub(crate) mod change;
mod connector;
mod context;
mod control;
mod credentials;
mod environment;
mod name;
mod operator_log;
pub(crate) mod operators;
mod status;
pub(crate) mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::Context;
use flow_kafka::table as kafka;
use flow_model::Row;
use flow_plan::{Plan, digest};
use flow_state::cluster::ClusterConfig;
use flow_state::{MemoryBudget, Result};

use crate::state::manifest::{Definitions, Manifest};
use crate::state::version::Version;
use change::ChangeFlags;
use operators::Operators;
use takeover::Request;

pub use crate::catalog::sample::BadRecord;
pub(crate) use connector::ConnectorJob;
pub(crate) use context::reading_context;
pub(crate) use control::{Control, Incomplete};
pub(crate) use credentials::bind_secrets;
pub use environment::{ConnectorOptions, Environment, cache_directory, java_program, local_policy};
pub use name::{check_name, legal_name};
pub use operator_log::{LogLine, OperatorLog};
pub use operators::Bundle;
pub use status::{JobStatus, OperatorStatus, Phase, SourceStatus};

/// A planned script.
#[derive(Clone)]
pub struct Job {
    /// Identifies the job's state in its cluster.
    pub name: String,
    /// What it computes.
    pub plan: Arc<Plan>,
    /// The script's own limit of memory.
    pub memory: Option<MemoryBudget>,
    pub(crate) epoch_max: Duration,
    /// The user's code, and what it needs to run.
    pub operators: Operators,
    /// Whether and how it takes over from Flink.
    pub takeover: Request,
    /// What its first start may and should change of the stored job.
    pub change: ChangeFlags,
    /// Whether that start resets the job, because its table cannot be corrected in its topic.
    pub starts_over: bool,
    /// The version that runs until this one is ready.
    pub previous: Option<Arc<Job>>,
    /// Identifies the text and the time zone of its script.
    pub(crate) text_digest: u64,
    /// How many jobs Flink makes of the script.
    pub(crate) flink_jobs: usize,
    /// Runs in place of the plan, which is then empty.
    pub connector: Option<Arc<ConnectorJob>>,
    /// Receives the rows in place of the sinks.
    pub results: Option<tokio::sync::mpsc::Sender<Vec<Row>>>,
    /// Is set when a decimal has lost digits, before the rows that this concerns leave the job.
    pub has_lost_digits: Option<Arc<std::sync::atomic::AtomicBool>>,
    /// Is set when the job takes a number in an untyped field for text, before any operator gets it.
    pub has_numbers_as_text: Arc<std::sync::atomic::AtomicBool>,
}

impl Job {
    /// Describes the sources, sinks and states that the job would store.
    pub fn manifest(&self) -> Manifest {
        let ends = self.connector.as_ref().map(|connector| connector.ends());
        let declared = self.operators.functions.digests();
        let mut code =
            BTreeMap::from_iter(declared.map(|(name, code)| (name.to_lowercase(), code)));
        code.insert(
            String::new(),
            self.operators.flink_functions.pinned.digest(),
        );
        let version = Version {
            plan: Arc::clone(&self.plan),
            script: Some(digest(&(self.text_digest, self.definitions(), &code))),
            code,
        };
        Manifest::of_job(version, self.definitions(), ends)
    }

    /// Whether it is neither a dataflow nor a connector.
    pub fn is_sql(&self) -> bool {
        !self.plan.is_dataflow() && self.connector.is_none()
    }

    pub(crate) fn reading_context(&self, defaults: &ClusterConfig) -> Context {
        reading_context(&self.name, self.plan.settings.zone, defaults)
    }

    /// Fails if workers cannot run the job, or its script must not be stored.
    pub fn check_deployable(&self, file: &str) -> Result<(), String> {
        if self.plan.sinks.iter().any(|sink| sink.is_query) {
            return Err(format!(
                "{file}: a deployed job has no terminal for a SELECT beside other outputs; use CREATE TABLE … AS or INSERT INTO, or `run`"
            ));
        }
        let sources = self.plan.sources.iter().map(|source| &source.table);
        for table in sources.chain(self.plan.sinks.iter().map(|sink| &sink.table)) {
            if let Some(key) = kafka::registry::secret_option(&table.options) {
                return Err(format!(
                    "{file}: table `{}`: option '{key}' holds a secret, and deployed scripts are stored in a topic; write \
                     ${{{{ secrets.NAME }}}} there, or give the workers schema.registry.url and the registry's credentials with --command-config instead",
                    table.name
                ));
            }
        }
        Ok(())
    }

    /// The cluster that holds the job's state: the one on the command line, else that of its first
    /// Kafka sink or source.
    pub fn home(&self, command_line: &ClusterConfig) -> Option<ClusterConfig> {
        if self.is_sql() && self.plan.sinks.iter().all(|sink| sink.is_query) {
            return None;
        }
        let tables = self
            .plan
            .sinks
            .iter()
            .map(|sink| &sink.table)
            .chain(self.plan.sources.iter().map(|source| &source.table));
        let is_named = !command_line.bootstrap.is_empty();
        let mut clusters = tables.filter_map(|table| kafka::cluster_config(&table.options).ok());
        match clusters.find(|cluster| !is_named || cluster.overlaps(command_line)) {
            Some(cluster) => Some(cluster.with_defaults(command_line)),
            None => is_named.then(|| command_line.clone()),
        }
    }

    /// The definitions of the tables that its script does not declare.
    pub fn definitions(&self) -> &Definitions {
        &self.operators.bundle.tables
    }

    /// Whether it has topics for which it names no servers, as dataflows and connectors never do.
    pub fn lacks_servers(&self) -> bool {
        let sources = self.plan.sources.iter().map(|source| &source.table);
        let mut tables = sources.chain(self.plan.sinks.iter().map(|sink| &sink.table));
        self.plan.is_dataflow()
            || self.connector.is_some()
            || tables.any(|table| kafka::lacks_servers(&table.options))
    }

    /// Returns the topics of `cluster` that it reads or writes by name. A name that ends with `*`
    /// stands for all topics with that prefix.
    pub fn topics(&self, cluster: &ClusterConfig) -> BTreeSet<String> {
        if let Some((read, written)) = self.connector.as_ref().map(|it| it.topics()) {
            return read.into_iter().chain(written).collect();
        }
        let plan = self.clone().in_cluster(cluster).plan;
        let sources = plan.sources.iter().map(|source| &source.table);
        let tables = sources.chain(plan.sinks.iter().map(|sink| &sink.table));
        let names = tables.flat_map(|it| crate::retention::topics_of(it, cluster));
        names.map(str::to_owned).collect()
    }

    /// Returns the topics of `cluster` that its plan reads by name.
    pub fn input_topics(&self, cluster: &ClusterConfig) -> BTreeSet<String> {
        if let Some(connector) = &self.connector {
            let (read, written) = connector.topics();
            return read
                .into_iter()
                .filter(|it| !written.contains(it))
                .collect();
        }
        let plan = self.clone().in_cluster(cluster).plan;
        let names = plan
            .sources
            .iter()
            .flat_map(|it| crate::retention::topics_of(&it.table, cluster));
        names.map(str::to_owned).collect()
    }

    /// Returns the warnings about rows that will expire, which a running job finds by itself.
    pub async fn retention_warnings(
        &self,
        client: &Arc<thalweg_client::Client>,
        cluster: &ClusterConfig,
    ) -> Result<Vec<String>> {
        match &self.connector {
            Some(connector) => crate::retention::check_captured(&connector.file, client).await,
            None if self.is_sql() => {
                crate::retention::check_tables(&self.plan, client, cluster).await
            }
            None => Ok(Vec::new()),
        }
    }

    /// Whether all it does is to compute one table of its own from tables that it does not declare.
    pub fn is_view(&self) -> bool {
        self.is_sql()
            && self.definitions().keys().any(|it| it.starts_with("read "))
            && matches!(&self.plan.sinks[..], [only] if kafka::owns_topic(&only.table))
    }

    /// Gives the topics for which it names no servers those of `cluster`.
    pub fn in_cluster(mut self, cluster: &ClusterConfig) -> Self {
        self.previous = self
            .previous
            .map(|it| Arc::new(Arc::unwrap_or_clone(it).in_cluster(cluster)));
        let is_dataflow = self.operators.dataflow.is_some();
        let mut next = Some(Arc::make_mut(&mut self.plan));
        while let Some(plan) = next {
            let sources = plan.sources.iter_mut().map(|source| &mut source.table);
            for table in sources.chain(plan.sinks.iter_mut().map(|sink| &mut sink.table)) {
                if is_dataflow {
                    kafka::set_servers(&mut table.options, cluster);
                } else {
                    kafka::default_to(&mut table.options, cluster);
                }
            }
            next = plan.earlier.as_deref_mut();
        }
        self
    }
}
