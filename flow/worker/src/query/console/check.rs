//! The checks of `deploy`, for a script that the broker then stores with the caller's rights.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_kafka::table as kafka;
use flow_plan::Table;
use flow_runtime::catalog::{LiveCatalog, Rights};
use flow_runtime::job::{Job, check_name};
use flow_runtime::script::{Purpose, Script};
use flow_runtime::state::changelog;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::JOBS_TOPIC;
use thalweg_client::sql::{CatalogUse, Event, Problem};

use super::problem;
use crate::fleet::registry::{Deployment, Registry};

pub(super) async fn script(
    cluster: &ClusterConfig,
    sql: String,
    zone: String,
    name: &str,
    rights: Arc<Rights>,
) -> Result<(CatalogUse, Event), Problem> {
    let file = check_name(name)
        .map_err(|cause| problem(cause.replace("; set one with --name", "")))?
        + ".sql";
    let script = Script {
        zone,
        ..Script::new(&file, sql)
    };
    let checked = check(
        &LiveCatalog::new(cluster.clone(), Some(rights)),
        script,
        name,
    )
    .await;
    checked.map_err(|error| without_file(&error.to_string(), &file))
}

/// Errors of scripts are lines of `FILE:LINE:COLUMN: MESSAGE`. The first gives the position.
fn without_file(text: &str, file: &str) -> Problem {
    let text = text.replace(&format!("{file}:"), "");
    let positioned = || {
        let (position, message) = text.split_once(": ")?;
        let (line, column) = position.split_once(':')?;
        Some(Problem {
            message: message.to_owned(),
            position: Some((line.parse().ok()?, column.parse().ok()?)),
        })
    };
    positioned().unwrap_or_else(|| problem(text.trim()))
}

async fn check(
    catalog: &Arc<LiveCatalog>,
    mut script: Script,
    name: &str,
) -> Result<(CatalogUse, Event)> {
    let registry = Registry::new(Arc::clone(catalog.client().await?));
    let deployed: Option<Deployment> = registry.read(JOBS_TOPIC).await?.get(name)?;
    if let Some(deployed) = &deployed {
        script.zone.clone_from(&deployed.script.zone);
    }
    let job: Job = script.resolve(Some(name), Purpose::DEPLOY, None, || {
        Ok(Arc::clone(catalog))
    })?;
    job.check_deployable(&script.file)?;
    if job.operators.has_code() {
        let message = "a script with functions or operators is compiled where it is written; use `thalweg-flow deploy`";
        return Err(message.to_owned().into());
    }
    changelog::check_not_lost(&registry.client, name).await?;
    let stored = changelog::read_manifest(&registry.client, name).await?;
    job.manifest().continue_from(stored.as_ref(), name)?;
    let used = CatalogUse {
        tables: job.definitions().clone(),
        reads: own_topics(job.plan.sources.iter().map(|it| &it.table))?,
        writes: &own_topics(job.plan.sinks.iter().map(|it| &it.table))? | &side_effects(&job),
    };
    let verdict = Event::Checked {
        exists: deployed.is_some(),
        is_paused: deployed.is_some_and(|it| it.is_paused),
        zone: script.zone,
    };
    Ok((used, verdict))
}

/// The topics that those tables write beside their own: dead letters, and the topics whose ACLs
/// cover the subjects that they register.
fn side_effects(job: &Job) -> BTreeSet<String> {
    let is_own = |table: &&Table| kafka::lacks_servers(&table.options);
    let sources = job.plan.sources.iter().map(|it| &it.table).filter(is_own);
    let dead_letters = sources.filter_map(|it| it.options.get("scan.dead-letter-topic"));

    let sinks = job.plan.sinks.iter().map(|it| &it.table).filter(is_own);
    let options = sinks.flat_map(|it| it.options.iter());
    let subjects = options.filter(|(key, _)| key.ends_with(".subject"));
    let covering = subjects.map(|(_, subject)| kafka::registry::topic_of(subject).0);
    let topics = dead_letters.chain(covering);
    topics.map(|topic| topic.trim().to_owned()).collect()
}

/// The topics of the tables that name no servers.
fn own_topics<'a>(tables: impl Iterator<Item = &'a Table>) -> Result<BTreeSet<String>> {
    let mut topics = BTreeSet::new();
    for table in tables.filter(|it| kafka::lacks_servers(&it.options)) {
        let names = table.options.get("topic").ok_or_else(|| {
            format!(
                "table `{}`: here, a table with a 'topic-pattern' must name its servers",
                table.name
            )
        })?;
        topics.extend(kafka::list(names).map(str::to_owned));
    }
    Ok(topics)
}
