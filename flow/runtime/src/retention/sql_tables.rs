//! The retention that the tables of a SQL job need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flow_connect::tables::capabilities;
use flow_connector_api::table::ConsoleAccess;
use flow_kafka::table as kafka;
use flow_kafka::table::history::History;
use flow_model::Changelog;
use flow_plan::{Operator, Plan, Source, Table};
use flow_state::cluster::{Cluster, ClusterConfig};
use flow_state::{Error, Result, clock};
use thalweg_client::Client;

use super::limits::Limits;
use super::losses::Losses;
use super::settings::{describe, if_allowed};
use super::warnings::Warnings;

/// A job that has run for a while without a warning checks its tables this seldom.
const QUIET_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Returns the topics of `cluster` that a table lists by name.
pub(crate) fn topics_of<'a>(table: &'a Table, cluster: &ClusterConfig) -> Vec<&'a str> {
    let names = kafka::list(table.options.get("topic").unwrap_or_default());
    names
        .filter(|it| kafka::reads(table, cluster, it))
        .collect()
}

/// Returns the sources of a sink, except generators, which keep nothing.
fn inputs(plan: &Plan, sink: usize) -> Vec<&Source> {
    let root = plan.node_of_sink(sink);
    let nodes = plan.nodes.iter().zip(plan.reachable(|it| it == root));
    let sources = nodes.filter_map(|(node, feeds)| match node.operator {
        Operator::Source(source, _) if feeds => Some(&plan.sources[source]),
        _ => None,
    });
    let is_stored = |source: &&Source| {
        capabilities(&source.table).is_none_or(|it| it.console != ConsoleAccess::GeneratedRows)
    };
    sources.filter(is_stored).collect()
}

/// Returns the limits for the new topic of a result, unless compaction or the defaults are right.
/// An input counts as unlimited if it is no topic, or if the job may not describe it.
pub(crate) async fn result_limits(
    plan: &Plan,
    sink: usize,
    home: &Cluster,
    defaults: &ClusterConfig,
) -> Result<Option<Limits>> {
    let table = &plan.sinks[sink].table;
    if kafka::is_upsert_kafka(&table.options) {
        return Ok(None);
    } else if has_changes(table) {
        return Ok(Some(Limits::NONE));
    }
    let mut all = Vec::new();
    for source in inputs(plan, sink) {
        let named = topics_of(&source.table, &home.config);
        let mut topics = BTreeSet::from_iter(named.into_iter().map(Arc::<str>::from));
        let mut client = Arc::clone(&home.client);
        if topics.is_empty() {
            if !kafka::is_kafka(&source.table) {
                return Ok(Some(Limits::NONE));
            }
            let history = match History::open(source, defaults).await {
                Err(Error::Failed(_) | Error::Denied(_)) => return Ok(Some(Limits::NONE)),
                history => history?,
            };
            topics.extend(history.extents.into_iter().map(|it| it.partition.topic));
            client = history.client;
        }
        for topic in topics {
            if let Some(Some(found)) = if_allowed(client.find_topic(&topic).await)?
                && let Some((_, configs)) = describe(&client, &topic).await?
            {
                all.push(Limits::of(&configs).for_partitions(found.partitions.len()));
            } else {
                all.push(Limits::NONE);
            }
        }
    }
    Ok(all.into_iter().reduce(Limits::longest))
}

/// Whether the records of a table's topic update and delete rows.
fn has_changes(sink: &Table) -> bool {
    kafka::is_upsert_kafka(&sink.options) || kafka::configs_for(sink).is_ok_and(|it| !it.is_empty())
}

/// Returns the topics that a job reads as tables. Retention on a topic of events is no deletion.
fn tables_read<'a>(plan: &'a Plan, cluster: &ClusterConfig) -> BTreeSet<&'a str> {
    let tables = plan
        .sources
        .iter()
        .filter(|it| it.changelog != Changelog::Append);
    tables
        .flat_map(|it| topics_of(&it.table, cluster))
        .collect()
}

/// Returns a notice for each table of a plan whose first records have expired. The job reports a
/// topic that cannot be read.
pub async fn expired_inputs(
    plan: &Plan,
    client: &Arc<Client>,
    cluster: &ClusterConfig,
) -> Vec<String> {
    let (losses, mut notices) = (Losses::default(), Vec::new());
    for topic in tables_read(plan, cluster) {
        notices.extend(losses.notice(client, topic).await.unwrap_or_default());
    }
    notices
}

/// Renews the warnings about the tables that a job has in its own cluster.
pub(crate) async fn watch_tables(job: String, plan: Arc<Plan>, home: Cluster, warnings: Warnings) {
    let mut watch = Watch {
        client: home.client,
        cluster: home.config,
        losses: Losses::default(),
        described: BTreeMap::new(),
    };
    let opened = clock::now();
    loop {
        let started = clock::now();
        let found = watch.check(&plan).await;
        // A warning has to clear soon after the operator has applied its remedy.
        let is_quiet = found.as_ref().is_ok_and(Vec::is_empty);
        let mut pause = warnings.update(&job, found, started);
        if is_quiet {
            pause = pause.max((opened.elapsed() / 4).min(QUIET_PAUSE_MAX));
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns the warnings about the tables of a job that is not running.
pub(crate) async fn check_tables(
    plan: &Plan,
    client: &Arc<Client>,
    cluster: &ClusterConfig,
) -> Result<Vec<String>> {
    let mut watch = Watch {
        client: Arc::clone(client),
        cluster: cluster.clone(),
        losses: Losses::default(),
        described: BTreeMap::new(),
    };
    watch.check(plan).await
}

struct Watch {
    client: Arc<Client>,
    cluster: ClusterConfig,
    losses: Losses,
    /// Where each topic is stored, and its limits. A refusal outlasts its check, because each
    /// repetition would add to the brokers' audit log.
    described: BTreeMap<String, Option<(String, Limits)>>,
}

impl Watch {
    async fn describe(&mut self, topic: &str) -> Result<Option<(String, Limits)>> {
        if !self.described.contains_key(topic) {
            let found = describe(&self.client, topic).await?;
            let found = found.map(|(name, configs)| (name, Limits::of(&configs)));
            self.described.insert(topic.to_owned(), found);
        }
        Ok(self.described[topic].clone())
    }

    /// Returns the longest retention that the inputs of a sink are known to have.
    async fn of_inputs(&mut self, plan: &Plan, sink: usize) -> Result<Option<Limits>> {
        let mut all = Vec::new();
        for Source { table, .. } in inputs(plan, sink) {
            all.extend((!kafka::is_kafka(table)).then_some(Limits::NONE));
            for topic in topics_of(table, &self.cluster) {
                all.extend(self.describe(topic).await?.map(|it| it.1));
            }
        }
        Ok(all.into_iter().reduce(Limits::longest))
    }

    async fn check(&mut self, plan: &Plan) -> Result<Vec<String>> {
        self.described.retain(|_, it| it.is_none());
        let mut needs = Vec::new();
        for topic in tables_read(plan, &self.cluster) {
            needs.push((topic, Limits::NONE));
        }
        for (index, sink) in plan.sinks.iter().enumerate() {
            for topic in topics_of(&sink.table, &self.cluster) {
                if has_changes(&sink.table) {
                    needs.push((topic, Limits::NONE));
                } else if kafka::owns_topic(&sink.table) {
                    needs.extend(self.of_inputs(plan, index).await?.map(|it| (topic, it)));
                }
            }
        }
        let mut warnings = Vec::new();
        for (topic, needed) in needs {
            if let Some((stored_in, limits)) = self.describe(topic).await? {
                warnings.extend(limits.warning(&stored_in, needed));
            }
            if needed == Limits::NONE {
                match self.losses.notice(&self.client, topic).await {
                    // The table may have other credentials than the job.
                    Err(Error::Failed(_) | Error::Denied(_)) => {}
                    notice => warnings.extend(notice?),
                }
            }
        }
        Ok(warnings)
    }
}
