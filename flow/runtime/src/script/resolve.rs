//! Plans a script that uses tables of its cluster, and stores their definitions with it.

use std::sync::Arc;

use flow_connector_api::table::wait;
use flow_dataflow::Inspection;
use flow_state::Result;
use flow_state::names::jobs_topic;
use serde::Deserialize;
use thalweg_client::{Client, TopicPartition};

use super::{PlanError, Script};
use crate::catalog::{LiveCatalog, PinnedCatalog};
use crate::job::Job;
use crate::result_topics;
use crate::state::changelog;
use crate::state::compacted::CompactedMap;
use crate::state::manifest::Definitions;
use crate::state::savepoints::Savepoint;

/// Among the definitions, the table that stores the result of a script's only `SELECT`.
pub(super) const RESULT_TABLE: &str = "result";

/// What is done with a script.
#[derive(Clone, Copy)]
pub struct Purpose {
    /// Whether workers will run it. They have no terminal, so a `SELECT` becomes a table of the
    /// job's name.
    pub is_deployed: bool,
    /// Whether the job starts over, and so takes its tables as they are now.
    pub is_reset: bool,
    /// Whether a statement gives the job a new query, which means what it does in this release.
    pub is_replacement: bool,
    /// Whether the user has named a cluster. An Iceberg table is no reason to guess one.
    pub names_cluster: bool,
}

impl Purpose {
    /// The script runs in the foreground.
    pub const RUN: Self = Self {
        is_deployed: false,
        is_reset: false,
        is_replacement: false,
        names_cluster: true,
    };
    /// The script is stored for workers.
    pub const DEPLOY: Self = Self {
        is_deployed: true,
        is_reset: false,
        is_replacement: false,
        names_cluster: true,
    };

    /// Sets whether the job starts over.
    pub fn resetting(self, is_reset: bool) -> Self {
        Self { is_reset, ..self }
    }
}

impl Script {
    /// Plans the script like [`Self::plan`]. It connects to the cluster only if the script has a
    /// table that it does not declare, or is deployed with a result table.
    ///
    /// A job keeps the definitions that it had, unless they lack their source types or the script has
    /// changed so that it needs the current ones. Without `inspection`, none of the script's code runs.
    /// A job that starts from a savepoint gets the definitions in it.
    pub fn resolve(
        &mut self,
        savepoint: Option<&str>,
        name: Option<&str>,
        purpose: Purpose,
        inspection: Option<&Inspection>,
        cluster: impl FnOnce() -> Result<Arc<LiveCatalog>>,
    ) -> Result<Job, PlanError> {
        let outline = flow_sql::outline(&self.text);
        let job_name = self.job_name(name, outline.pipeline_name.as_deref());
        let result_table =
            (purpose.is_deployed && outline.is_one_query).then_some(job_name.as_str());
        let offline = match purpose.names_cluster || purpose.is_deployed {
            true => PinnedCatalog::new(Definitions::new()),
            false => PinnedCatalog::of_iceberg(&job_name),
        };
        let planned = self.plan_quietly(name, &offline, result_table, inspection);
        let has_topics = purpose.is_deployed && planned.as_ref().is_ok_and(result_topics::has_any);
        // Only the cluster can tell whether such a job is new, which decides about its keys.
        let is_exact = planned.as_ref().is_ok_and(|it| it.plan.has_exact_sink());
        if !offline.lacks_cluster() && !is_exact && !has_topics {
            return planned.map(|job| self.with_warnings(job));
        }

        let live = &cluster()?;
        // The planner says best which name needs the cluster.
        let stored = match wait(live.client()) {
            Ok(client) if let Some(text) = savepoint => {
                let saved = wait(Savepoint::parse(text, &job_name)?.describe(client))?;
                saved.map(|it| it.manifest.tables)
            }
            Ok(client) if !purpose.is_reset => {
                wait(stored_definitions(client, &job_name, purpose))?
            }
            // Consumers depend on the keys of the results.
            Ok(client) => wait(stored_definitions(client, &job_name, purpose))
                .unwrap_or_default()
                .map(|it| PinnedCatalog::without_tables(&it)),
            Err(_) => None,
        };
        let stored = stored.unwrap_or_default();
        let lacks_source_types = PinnedCatalog::lacks_source_types(&stored);
        let stored = match purpose.is_replacement {
            true => PinnedCatalog::for_new_query(stored),
            false => stored,
        };
        let plan_with = |stored| {
            let catalog = PinnedCatalog::in_cluster(&job_name, stored, Arc::clone(live));
            let planned = self.plan_quietly(name, &catalog, result_table, inspection);
            planned.map(|job| (catalog.used(&job.plan), job))
        };
        let kept = PinnedCatalog::without_tables(&stored);
        let (mut definitions, mut job) = match plan_with(stored) {
            Err(_) if !kept.is_empty() => plan_with(kept)?,
            planned => planned?,
        };
        if lacks_source_types && job.plan.has_exact_sink() {
            let mut script = self.clone();
            script.bundle.tables.clone_from(&definitions);
            if let Some(current) = script.with_current_inputs(&job, live, None)? {
                (definitions, job) = plan_with(current.bundle.tables)?;
            }
        }
        definitions.extend(result_table.map(|name| (RESULT_TABLE.to_owned(), name.to_owned())));
        self.bundle.tables = definitions;
        job.operators.bundle = self.bundle.clone();

        job.check_guesses()?;
        job.check_credentials(&live.cluster)?;
        let client = wait(live.client())?;
        wait(result_topics::check_new(client, &live.cluster, &job))?;
        Ok(self.with_warnings(job))
    }
}

/// The part of a record in [`jobs_topic`] that planning needs.
#[derive(Deserialize)]
struct Deployed {
    script: Script,
}

/// Returns `None` for a new job.
async fn stored_definitions(
    client: &Arc<Client>,
    job: &str,
    purpose: Purpose,
) -> Result<Option<Definitions>> {
    if crate::job::check_name(job).is_err() {
        return Ok(None);
    }
    if purpose.is_deployed {
        let jobs = CompactedMap::read(client, TopicPartition::new(jobs_topic(), 0)).await?;
        if let Some(deployed) = jobs.get::<Deployed>(job)? {
            return Ok(Some(deployed.script.bundle.tables));
        }
    }
    let manifest = changelog::read_manifest(client, job).await?;
    Ok(manifest.map(|it| it.tables))
}
