//! The state of a job, from its deployment and its latest reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_runtime::job::Phase;
use flow_runtime::state::compacted::CompactedMap;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::jobs_topic;
use serde::Serialize;
use serde_json::{Value, json};
use thalweg_client::Client;

use super::assignor::Role;
use super::registry::{
    Deployment, FOREGROUND_SUFFIX, Report, StandbyReport, foreground_key, standby_key,
};

/// Deployed, and not running on any worker.
pub(crate) const PENDING: &str = "pending";
/// Paused or pending, for a user who may read only the reports.
pub(crate) const STOPPED: &str = "stopped";

/// A job as `list`, `describe` and `SHOW JOBS` show it.
#[derive(Serialize)]
pub(crate) struct JobView {
    pub(crate) name: String,
    pub(crate) state: String,
    is_deployed: bool,
    /// Whether `run` runs it.
    pub(crate) is_foreground: bool,
    pub(crate) lag: Option<u64>,
    pub(crate) standbys: Vec<StandbyReport>,
    /// The warnings of a paused job, which has no report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(flatten)]
    pub(crate) report: Option<Report>,
}

impl JobView {
    /// Returns the jobs that are deployed or running, by name. Without the topic of `jobs`, these are
    /// the ones that a worker has reported.
    pub(crate) fn all(jobs: Option<&CompactedMap>, reports: &CompactedMap) -> Vec<Self> {
        let deployed = jobs
            .unwrap_or(reports)
            .keys()
            .filter(|key| !key.contains('/'));
        let names: BTreeSet<&str> = reports
            .keys()
            .filter_map(|key| key.strip_suffix(FOREGROUND_SUFFIX))
            .chain(deployed.map(String::as_str))
            .collect();
        let mut views = Vec::new();
        for name in names {
            match Self::find(name, jobs, reports) {
                Ok(view) => views.extend(view),
                Err(error) => tracing::warn!("topic '{}': {error}", jobs_topic()),
            }
        }
        views
    }

    /// Returns `None` for a job that is neither deployed nor running.
    pub(crate) fn find(
        name: &str,
        jobs: Option<&CompactedMap>,
        reports: &CompactedMap,
    ) -> Result<Option<Self>> {
        let read = |key: &str| reports.get::<Report>(key).unwrap_or_default();
        let latest = read(name);
        let (revision, is_paused) = match jobs {
            Some(jobs) => {
                let deployment = jobs.get::<Deployment>(name)?;
                deployment.map_or((None, false), |it| (Some(it.revision), it.is_paused))
            }
            None => (latest.as_ref().map(|it| it.revision), false),
        };
        let foreground = read(&foreground_key(name)).filter(Report::is_active);
        let is_foreground = foreground.is_some();
        if revision.is_none() && !is_foreground {
            return Ok(None);
        }
        let is_current = |report: &Report| {
            let has_ended = matches!(report.status.phase, Phase::Finished | Phase::Failed)
                && (jobs.is_some() || report.is_recent());
            Some(report.revision) == revision && (has_ended || report.is_active())
        };
        let report = foreground.or(latest.filter(is_current));
        let state = match &report {
            _ if is_paused && !is_foreground => "paused".to_owned(),
            Some(report) => report.status.phase.to_string(),
            None if jobs.is_some() => PENDING.to_owned(),
            None => STOPPED.to_owned(),
        };
        let standbys = Role::ALL
            .into_iter()
            .filter_map(|role| {
                reports
                    .get::<StandbyReport>(&standby_key(name, role))
                    .ok()?
            })
            .filter(|standby| !is_paused && revision.is_some_and(|it| standby.follows(it)));
        Ok(Some(Self {
            name: name.to_owned(),
            state,
            is_deployed: revision.is_some(),
            is_foreground,
            lag: report.as_ref().and_then(|report| report.status.known_lag()),
            standbys: standbys.collect(),
            warnings: Vec::new(),
            report,
        }))
    }

    /// Checks the retention of a paused job's tables with the user's rights, since no worker does.
    pub(crate) async fn check_paused(
        &mut self,
        jobs: Option<&CompactedMap>,
        client: &Arc<Client>,
        cluster: &ClusterConfig,
    ) {
        let deployment = jobs.and_then(|it| it.get::<Deployment>(&self.name).ok()?);
        if let Some(paused) = deployment.filter(|it| it.is_paused && self.report.is_none())
            && let Ok(job) = paused.script.plan_again(&self.name)
        {
            self.warnings = job
                .retention_warnings(client, cluster)
                .await
                .unwrap_or_default();
        }
    }

    pub(crate) fn warnings(&self) -> &[String] {
        self.report
            .as_ref()
            .map_or(&self.warnings, |it| &it.warnings)
    }

    pub(crate) fn json(&self) -> Value {
        let mut json = json!(self);
        if let Some(Report { status, .. }) = &self.report {
            for (index, source) in status.sources.iter().enumerate() {
                json["sources"][index]["lag"] = status.lag_of(source).into();
            }
        }
        json
    }
}
