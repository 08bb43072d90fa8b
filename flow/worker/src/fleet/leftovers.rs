//! Removes what a job has created in other systems, such as a replication slot, before it is deleted.

use std::time::Duration;

use flow_kafka::reconcile::WholeTopic;
use flow_state::names::{outbox_prefix, status_topic};
use flow_state::{Error, Result};

use super::registry::{Deployment, Registry, Report};
use super::requests::{Work, ask};

/// How long this process tries a server that perhaps only the workers can reach.
const OWN_ATTEMPT_MAX: Duration = Duration::from_secs(10);

async fn is_reported(registry: &Registry, job: &str) -> Result<bool> {
    let report = registry.read(status_topic()).await?.get::<Report>(job);
    Ok(report.is_ok_and(|it| it.is_some_and(|it| it.is_recent())))
}

/// Returns the topics in which the rows of a job wait for their Iceberg tables.
async fn outboxes(registry: &Registry, job: &str) -> Result<Vec<String>> {
    let (topics, prefix) = (registry.client.all_topics().await?, outbox_prefix(job));
    let names = topics.iter().map(|it| it.name.to_string());
    Ok(names
        .filter(|it| it.strip_prefix(&prefix).is_some_and(|id| !id.contains('-')))
        .collect())
}

/// Refuses to delete a stopped job that has committed rows which its Iceberg table lacks.
pub(crate) async fn check_outboxes(registry: &Registry, job: &str) -> Result<()> {
    for topic in outboxes(registry, job).await? {
        let mut rows = WholeTopic::open(&registry.client, &topic, false).await?;
        while let Some(responses) = rows.read().await? {
            if responses.iter().any(|it| !it.records.is_empty()) {
                return Err(format!(
                    "job '{job}' is stopped but was not deleted, because rows that it has committed wait for their Iceberg table; \
                     let it run until the catalog has taken them, or give them up by deleting topic '{topic}'"
                )
                .into());
            }
        }
    }
    Ok(())
}

/// Stops a job, and removes its leftover. If that fails, returns a warning that says how to do it.
pub(crate) async fn remove(
    registry: &mut Registry,
    name: &str,
    deployment: Deployment,
) -> Result<Option<String>> {
    let script = deployment.script.clone();
    let has_outbox = !outboxes(registry, name).await?.is_empty();
    let Some(leftover) = script.leftover(name) else {
        if has_outbox {
            registry.stop(name, deployment).await?;
            check_outboxes(registry, name).await?;
        }
        return Ok(None);
    };
    let had_worker = deployment.is_paused || is_reported(registry, name).await?;
    registry.stop(name, deployment).await?;
    check_outboxes(registry, name).await?;
    // A job can create its slot before its first report, for which `stop` has waited.
    let has_worker = had_worker || is_reported(registry, name).await?;

    let own = tokio::time::timeout(OWN_ATTEMPT_MAX, script.release(name)).await;
    let removed =
        match own.unwrap_or_else(|_| Err(Error::from("the server does not respond".to_owned()))) {
            Err(cause) if has_worker => {
                ask(&registry.client, name, Work::Release { script }, cause).await
            }
            own => own,
        };
    Ok(match removed {
        Ok(is_removed) => (!is_removed).then_some(leftover),
        Err(cause) => Some(format!(
            "cannot remove what job '{name}' has created in its database: {cause}\n{leftover}"
        )),
    })
}
