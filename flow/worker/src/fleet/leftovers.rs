//! Removes what a job has created in other systems, such as a replication slot, before it is deleted.

use std::time::Duration;

use flow_runtime::change::outboxes::{check_outboxes, outboxes};
use flow_state::names::status_topic;
use flow_state::{Error, Result};

use super::registry::{Deployment, Registry, Report};
use super::requests::{Work, ask};

/// How long this process tries a server that perhaps only the workers can reach.
const OWN_ATTEMPT_MAX: Duration = Duration::from_secs(10);

async fn is_reported(registry: &Registry, job: &str) -> Result<bool> {
    let report = registry.read(status_topic()).await?.get::<Report>(job);
    Ok(report.is_ok_and(|it| it.is_some_and(|it| it.is_recent())))
}

/// Stops a job, and removes its leftover. If that fails, returns a warning that says how to do it.
pub(crate) async fn remove(
    registry: &mut Registry,
    name: &str,
    deployment: Deployment,
) -> Result<Option<String>> {
    let script = deployment.script.clone();
    let has_outbox = !outboxes(&registry.client, name).await?.is_empty();
    let Some(leftover) = script.leftover(name) else {
        if has_outbox {
            registry.stop(name, deployment).await?;
            check_outboxes(&registry.client, name, "deleted").await?;
        }
        return Ok(None);
    };
    let had_worker = deployment.is_paused || is_reported(registry, name).await?;
    registry.stop(name, deployment).await?;
    check_outboxes(&registry.client, name, "deleted").await?;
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
