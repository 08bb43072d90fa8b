//! Finds the topics and groups that a job would use with the worker's credentials.

use std::collections::BTreeSet;
use std::time::Duration;

use flow_kafka::table as kafka;
use flow_plan::Table;
use flow_runtime::job::Job;
use flow_state::Result;
use flow_state::cluster::{Cluster, ClusterConfig};
use futures::future::join_all;

/// How long a table's servers have to show that they belong to another cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// What a job uses of the worker's cluster.
pub(in crate::query) struct Resources {
    /// The topics that it reads. A name that ends with `*` stands for all topics with that prefix.
    pub(super) reads: BTreeSet<String>,
    pub(super) writes: BTreeSet<String>,
    /// The groups that the script names, whose offsets the job would overwrite.
    pub(super) groups: BTreeSet<String>,
}

pub(in crate::query) async fn resources(job: &Job, worker: &ClusterConfig) -> Result<Resources> {
    // The servers of the tables are contacted below, with the credentials that they name.
    job.check_credentials(worker)?;
    let home = worker.connect().await?;
    let sources = Vec::from_iter(job.plan.sources.iter().map(|it| &it.table));
    let sinks = Vec::from_iter(job.plan.sinks.iter().map(|it| &it.table));
    let (sources, sinks) = futures::join!(own_tables(sources, &home), own_tables(sinks, &home));
    let named = sources
        .iter()
        .filter_map(|it| it.options.get("properties.group.id"));
    let mut used = Resources {
        reads: topics(&sources, &home).await?,
        writes: &topics(&sinks, &home).await? | &side_effects_of(&sources, &sinks),
        groups: named.map(str::to_owned).collect(),
    };
    if let Some(connector) = &job.connector {
        used.groups.extend(connector.group().map(str::to_owned));
        let (read, written) = connector.topics();
        used.reads.extend(read);
        used.writes.extend(written);
    }
    Ok(used)
}

/// Returns the side effects of the tables without servers.
pub(super) fn side_effects(job: &Job) -> BTreeSet<String> {
    let is_own = |table: &&Table| kafka::lacks_servers(&table.options);
    let sources = job.plan.sources.iter().map(|it| &it.table).filter(is_own);
    let sinks = job.plan.sinks.iter().map(|it| &it.table).filter(is_own);
    side_effects_of(&Vec::from_iter(sources), &Vec::from_iter(sinks))
}

/// Returns the topics that tables write beside their own: dead letters, and the topics whose ACLs
/// cover the subjects that they register.
fn side_effects_of(sources: &[&Table], sinks: &[&Table]) -> BTreeSet<String> {
    let dead_letters = sources
        .iter()
        .filter_map(|it| it.options.get("scan.dead-letter-topic"));
    let options = sinks.iter().flat_map(|it| it.options.iter());
    let subjects = options.filter(|(key, _)| key.ends_with(".subject"));
    let covering = subjects.map(|(_, subject)| kafka::registry::topic_of(subject).0);
    let topics = dead_letters.chain(covering);
    topics.map(|topic| topic.trim().to_owned()).collect()
}

async fn own_tables<'a>(tables: Vec<&'a Table>, home: &Cluster) -> Vec<&'a Table> {
    let verdicts = join_all(tables.iter().map(|table| may_be_own(table, home))).await;
    let judged = tables.into_iter().zip(verdicts);
    judged
        .filter_map(|(table, is_own)| is_own.then_some(table))
        .collect()
}

/// A cluster has many addresses, and the job's transaction writes to it whatever credentials a
/// table has. So a Kafka table is exempt only if its servers respond with another cluster id.
async fn may_be_own(table: &Table, home: &Cluster) -> bool {
    if !kafka::is_kafka(table) {
        return false;
    }
    match kafka::cluster_config(&table.options) {
        Ok(named) if !named.overlaps(&home.config) => {
            let reached = tokio::time::timeout(CONNECT_TIMEOUT, named.connect()).await;
            !matches!(reached, Ok(Ok(other)) if other.id() != home.id())
        }
        _ => true,
    }
}

async fn topics(tables: &[&Table], home: &Cluster) -> Result<BTreeSet<String>> {
    let mut topics = BTreeSet::new();
    for table in tables {
        let named = table.options.get("topic").unwrap_or_default();
        topics.extend(kafka::list(named).map(str::to_owned));
        if let Some(pattern) = table.options.get("topic-pattern") {
            topics.insert(future_topics(pattern));
            let servers = kafka::cluster_config(&table.options).unwrap_or_default();
            let existing = home
                .client
                .all_topics()
                .await?
                .into_iter()
                .map(|it| it.name);
            topics.extend(existing.filter(|name| kafka::reads(table, &servers, name)));
        }
    }
    Ok(topics)
}

/// Returns a name that stands for all topics that a pattern can ever match. No topic has such a
/// name, so only an ACL for their common prefix or for all topics allows it.
fn future_topics(pattern: &str) -> String {
    let mut prefix = String::new();
    let mut characters = pattern.trim_start_matches('^').chars().peekable();
    while let Some(character) = characters.next() {
        let literal = match character {
            '\\' => characters.next_if(|it| ".-".contains(*it)),
            'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' => Some(character),
            _ => None,
        };
        let is_optional =
            pattern.contains('|') || characters.peek().is_some_and(|it| "?*{".contains(*it));
        match literal {
            Some(literal) if !is_optional => prefix.push(literal),
            _ => break,
        }
    }
    prefix + "*"
}

#[cfg(test)]
mod tests {
    use super::future_topics;

    #[test]
    fn a_pattern_needs_the_prefix_of_all_its_matches() {
        for (pattern, name) in [
            ("team-.*", "team-*"),
            (r"^shop\.orders\d+", "shop.orders*"),
            ("teams?-.*", "team*"),
            ("team-.*|payroll", "*"),
            ("(?i)team", "*"),
        ] {
            assert_eq!(future_topics(pattern), name);
        }
    }
}
