//! Keeps a worker out of a pool in which a worker older than 0.6.0 runs jobs.
//!
//! The group does not show a member's release, but its reports do: only since 0.6.0 do they list a
//! job's inputs. An old worker that comes later gets no jobs from the assignor.

use flow_state::names::status_topic;
use flow_state::{Error, Result};
use tokio::time::sleep;

use super::registry::{REPORT_INTERVAL, Registry, Report};

/// Returns a job that an old worker runs, and that worker.
async fn find(registry: &Registry) -> Result<Option<(String, String)>> {
    let reports = match registry.read(status_topic()).await {
        // A worker needs no right to read the reports.
        Err(Error::Denied(_)) => return Ok(None),
        read => read?,
    };
    let mut jobs = reports.keys().filter(|key| !key.contains('/'));
    Ok(jobs.find_map(|job| {
        let report: Report = reports.get(job).ok()??;
        (report.inputs.is_none() && report.is_active()).then(|| (job.clone(), report.worker))
    }))
}

/// Waits until no old worker runs a job.
pub(super) async fn await_none(registry: &Registry) -> Result<()> {
    let mut named = None;
    while let Some((job, worker)) = find(registry).await? {
        if named.as_ref() != Some(&worker) {
            tracing::error!(
                "this worker takes no jobs while worker '{worker}', which is older than 0.6.0, runs job '{job}'; \
                 stop all such workers, and this one continues their jobs"
            );
            named = Some(worker);
        }
        sleep(REPORT_INTERVAL).await;
    }
    Ok(())
}
