//! Keeps a remote client's statement within the cluster. Options and hints could otherwise use the
//! worker's files, its network, or its internal topics.

use std::sync::Arc;

use flow_kafka::table::{self as kafka, registry};
use flow_runtime::catalog::{self, is_internal};
use flow_runtime::job::Job;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use thalweg_client::Client;

use super::own_topics::{Resources, resources, side_effects};

/// The registry's topic can be queried, but other records would make the registry read-only.
const SCHEMAS_TOPIC: &str = "_schemas";

pub(super) fn is_reserved(topic: &str) -> bool {
    is_internal(topic) || topic == SCHEMAS_TOPIC
}

/// Returns the topics that the job uses, unless it reaches further.
pub(super) async fn check(job: &Job, cluster: &ClusterConfig) -> Result<Resources> {
    let refuse =
        |what: String| Err(format!("{what} is not allowed here; use `thalweg-flow deploy`").into());
    if job.plan.lookups().next().is_some() {
        return refuse("a lookup join".to_owned());
    }
    let own_registry = registry::url_of_process(&cluster.properties);
    let sources = job.plan.sources.iter().map(|it| &it.table);
    for table in sources.chain(job.plan.sinks.iter().map(|it| &it.table)) {
        if !kafka::lacks_servers(&table.options) {
            return refuse(format!(
                "table `{}` with its own connector or servers",
                table.name
            ));
        }
        for (key, value) in table.options.iter() {
            let is_own_registry = key.ends_with("-confluent.url")
                && (value == registry::OF_CLUSTER || value == own_registry);
            let only_restricts = key.ends_with("-confluent.properties.thalweg.topics");
            let connects = key.starts_with("properties.") || registry::is_connection_option(key);
            if (connects && !is_own_registry && !only_restricts) || key == "topic-pattern" {
                return refuse(format!("option '{key}'"));
            }
        }
    }

    let used = resources(job, cluster).await?;
    let Resources { reads, writes, .. } = &used;
    let read = reads
        .iter()
        .find(|it| is_internal(it) && !flow_dataflow::is_state_topic(it));
    match read.or(writes.iter().find(|it| is_reserved(it))) {
        Some(topic) => Err(format!("topic '{topic}' is internal").into()),
        None => Ok(used),
    }
}

/// Refuses to send dead letters or schemas to the topic of another table.
pub(super) async fn check_side_effects(job: &Job, client: &Arc<Client>) -> Result<()> {
    for topic in side_effects(job) {
        let (_, tables) = catalog::readable(client).await?;
        let mut others = tables
            .iter()
            .filter(|it| it.job != job.name && it.published.owns_topic());
        if let Some(table) = others.find(|it| it.published.topic() == Some(&topic)) {
            return Err(format!(
                "topic '{topic}' holds table `{}`; choose another topic",
                table.name
            )
            .into());
        }
    }
    Ok(())
}
