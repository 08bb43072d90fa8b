//! Keeps the definitions and the states stored for the pool's tables that no running job describes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_runtime::catalog::stored::Activity;
use flow_runtime::catalog::upkeep;
use flow_runtime::job::Phase;
use flow_state::Result;
use flow_state::names::{jobs_topic, status_topic};
use thalweg_client::Client;
use tokio::sync::watch;
use tokio::time::sleep;

use super::registry::{Deployment, Registry, Report, foreground_key};

const INTERVAL: Duration = Duration::from_secs(60);
/// The interval while a job runs without a state, as on a worker of release 0.5.0.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until it is dropped. `runnable` has the deployed jobs that are not paused.
pub(super) async fn keep_tables(
    client: Arc<Client>,
    runnable: watch::Receiver<BTreeMap<String, Deployment>>,
) {
    let registry = Registry::new(client);
    if let Err(error) = registry.limit_reports().await {
        tracing::debug!("cannot limit the age of reports: {error}");
    }
    loop {
        let is_runnable = |job: &str| runnable.borrow().contains_key(job);
        if let Err(error) = upkeep::reconcile(&registry.client, is_runnable).await {
            tracing::debug!("cannot check the definitions of tables: {error}");
        }
        let pause = announce_stopped(&registry, is_runnable)
            .await
            .unwrap_or_else(|error| {
                tracing::debug!("cannot check the states of tables: {error}");
                UPGRADE_INTERVAL
            });
        sleep(pause).await;
    }
}

/// Stores the states of the jobs that have stopped without one, and returns when to look again.
async fn announce_stopped(
    registry: &Registry,
    is_runnable: impl Fn(&str) -> bool,
) -> Result<Duration> {
    let jobs = registry.read(jobs_topic()).await?;
    let deployment = |job: &str| jobs.get::<Deployment>(job).ok().flatten();
    let topics_of_source = |job: &String| {
        let planned = deployment(job)?.script.plan_connector(Some(job)).ok()??;
        Some((job.clone(), planned.connector?.result_topics()))
    };
    let mut sources = BTreeMap::from_iter(jobs.keys().filter_map(topics_of_source));
    sources.retain(|_, topics| !topics.is_empty());
    let unannounced = upkeep::unannounced(&registry.client, sources).await?;
    if unannounced.is_empty() {
        return Ok(INTERVAL);
    }

    let (reports, mut pause) = (registry.read(status_topic()).await?, INTERVAL);
    for (job, topics) in unannounced {
        let both =
            [job.clone(), foreground_key(&job)].map(|it| reports.get::<Report>(&it).ok().flatten());
        let report = both
            .into_iter()
            .flatten()
            .max_by_key(|it| it.reported_at_ms);
        // A job that is about to start stores its own state, which this one must not replace.
        let may_start = is_runnable(&job)
            && report
                .as_ref()
                .is_none_or(|it| it.inputs.is_none() || it.status.phase != Phase::Failed);
        if may_start || report.as_ref().is_some_and(Report::is_active) {
            pause = UPGRADE_INTERVAL;
            continue;
        }
        let activity = match report.map(|it| it.status.phase) {
            Some(Phase::Finished) => Activity::Finished,
            Some(Phase::Failed) => Activity::Failed,
            None if deployment(&job).is_none() => continue,
            Some(Phase::Starting | Phase::Restoring | Phase::Running | Phase::Stopped) | None => {
                Activity::Stopped
            }
        };
        upkeep::stand_in(&registry.client, &job, topics, activity).await?;
    }
    Ok(pause)
}
