//! `CREATE [OR REPLACE] TABLE … AS` and `CREATE MATERIALIZED VIEW`, which deploy a job.

use std::sync::Arc;
use std::time::Duration;

use flow_model::Changelog;
use flow_runtime::change::{ChangeFlags, keeps_appended_rows};
use flow_runtime::job::{Job, Phase, legal_name};
use flow_runtime::script::{Purpose, Trouble};
use flow_runtime::state::compacted::CompactedMap;
use flow_sql::NewJob;
use flow_state::names::{jobs_topic, program, status_topic};
use flow_state::{Error, Result, clock};
use thalweg_model::acl::Operation;

use super::needs::DEPLOY_JOB;
use super::own_topics::resources;
use super::usage::Deployed;
use super::{Change, Needs, Origin, confine};
use crate::fleet::proposal::Proposal;
use crate::fleet::registry::{Deployment, Registry, Report};

/// If no worker reports on a job within this time, there is probably none.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a job may take to start, apart from its replay.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Fails unless a job still has this script. Deployments are written without a transaction.
fn check_script(jobs: &CompactedMap, job: &str, script: Option<&str>) -> Result<()> {
    if jobs
        .get::<Deployment>(job)?
        .map(|it| it.script.text)
        .as_deref()
        == script
    {
        return Ok(());
    }
    Err(format!("another statement or command has changed job '{job}' meanwhile, so this statement does not apply; repeat it with OR REPLACE if it should").into())
}

impl Change {
    pub(super) async fn deploy(&self, mut new: NewJob) -> Result<&'static str> {
        let tag = if new.is_view {
            "CREATE MATERIALIZED VIEW"
        } else {
            "CREATE TABLE AS"
        };
        let (table, cluster) = (&new.table, &self.shared.catalog.cluster);
        self.authorize(Needs::of(DEPLOY_JOB, table).deployment())
            .await?;
        let turn = self.lock(table, super::Scope::Name).await?;
        let mut registry = self.registry().await?;
        let deployed = Deployed::read(&registry).await?;
        let owner = deployed.owner(table);
        let name = &owner
            .as_ref()
            .map_or_else(|| legal_name(table), |it| it.job.clone());
        match &owner {
            _ if !deployed.has(name) => {}
            _ if new.if_missing => {
                self.notice(format!("job '{name}' exists"));
                return Ok(tag);
            }
            Some(owner) if new.replaces => owner.check_is_only_output()?,
            Some(_) => return Err(format!("job '{name}' exists; CREATE OR REPLACE changes its table, and DROP TABLE deletes both").into()),
            None => return Err(format!("job '{name}' exists, and has not created a table `{table}`; choose another name").into()),
        }

        // State of this name without a deployment may belong to any job of `run`.
        new.replaces &= owner.is_some();
        let (job, mut proposal) = self.propose(&registry, &new, name).await?;
        let has_outdated_rows = owner.as_ref().is_some_and(|it| {
            job.plan.sinks[0].changelog == Changelog::Append
                && !keeps_appended_rows(&it.plan, &job.plan)
        });
        let needs_new_table = owner.is_some() && proposal.plan.needs_new_table;
        let starts_over = needs_new_table || has_outdated_rows;
        if starts_over && (new.is_view || !needs_new_table) {
            let topic = job.plan.sinks[0].table.options.required("topic")?;
            self.authorize(Needs::of(DEPLOY_JOB, name).topic(&[Operation::Delete], topic))
                .await?;
            proposal.start_over(&registry, cluster).await?;
        } else if starts_over {
            let cause = proposal
                .plan
                .conflict
                .as_deref()
                .unwrap_or("the kind of its rows");
            return Err(format!("{cause} would change, so the new rows cannot replace those in its topic; CREATE OR REPLACE MATERIALIZED VIEW \
                computes `{table}` and the views on top of it again. Otherwise create the new query under another name, or use DROP TABLE first").into());
        }
        match proposal.plan.refusal.take() {
            Some(refusal) if proposal.plan.has_other_flag || !proposal.plan.consents.is_empty() => {
                return Err(format!("{refusal}\nTo pass a flag, save the statement as {name}.sql, and run `{} deploy {name}.sql`", program()).into());
            }
            Some(refusal) => return Err(refusal.into()),
            None => {}
        }
        proposal
            .plan
            .steps
            .iter()
            .for_each(|step| self.notice(step.to_string()));
        proposal
            .plan
            .warnings
            .iter()
            .for_each(|it| self.notice(format!("warning: {it}")));

        let views = std::mem::take(&mut proposal.dependents.views);
        let script = proposal.deployment.script.text.clone();
        if proposal.is_unchanged {
            self.notice(format!("job '{name}' is unchanged"));
        } else {
            let jobs = registry.read(jobs_topic()).await?;
            check_script(&jobs, name, deployed.script(name))?;
            proposal.apply(&mut registry, cluster).await?;
            self.notice(format!(
                "job '{name}' {}",
                if owner.is_some() {
                    "upgraded"
                } else {
                    "deployed"
                }
            ));
        }
        drop(turn);
        let started = self
            .await_start(&registry, name, Some(&script), owner.is_some())
            .await;
        if let Err(Error::Failed(cause)) = &started
            && self.withdraw(&mut registry, table, name, &script).await?
        {
            return Err(format!("`{table}` keeps its query and its rows, because {cause}").into());
        }
        if started? {
            for (view, revision) in views {
                self.await_rebuild(&registry, &view, revision).await?;
            }
        }
        Ok(tag)
    }

    /// Takes back the failed `script` of a job, which a restart could otherwise apply at any later time.
    /// Returns false if it has taken over, or if the job has another one.
    async fn withdraw(
        &self,
        registry: &mut Registry,
        table: &str,
        job: &str,
        script: &str,
    ) -> Result<bool> {
        let turn = self.lock(table, super::Scope::Name).await?;
        let deployed: Option<Deployment> = registry.read(jobs_topic()).await?.get(job)?;
        let Some(deployed) = deployed.filter(|it| it.script.text == script) else {
            return Ok(false);
        };
        let is_withdrawn = registry.withdraw(job, deployed).await?;
        drop(turn);
        if is_withdrawn {
            self.await_start(registry, job, None, false).await?;
        }
        Ok(is_withdrawn)
    }

    /// Waits until the worker of a view has replaced this revision, and computed the view again.
    async fn await_rebuild(&self, registry: &Registry, view: &str, revision: i64) -> Result<()> {
        let (mut jobs, mut reports) = (
            registry.read(jobs_topic()).await?,
            registry.read(status_topic()).await?,
        );
        let started = clock::now();
        while jobs
            .get::<Deployment>(view)?
            .is_some_and(|it| it.revision == revision)
        {
            let refusal = reports
                .get::<Report>(view)?
                .filter(|it| it.caveats.is_outdated);
            if refusal.is_some() || started.elapsed() > START_TIMEOUT || self.messages.is_closed() {
                let cause = refusal.map_or_else(
                    || "it has not followed the change yet".to_owned(),
                    |it| it.warnings.join("\n"),
                );
                self.notice(format!("warning: job '{view}': {cause}"));
                return Ok(());
            }
            advance([&mut jobs, &mut reports]).await?;
        }
        if self.await_start(registry, view, None, false).await? {
            self.notice(format!("job '{view}' rebuilt"));
        }
        Ok(())
    }

    /// Plans the change. That connects to the job's tables, so the client's rights come first.
    async fn propose(
        &self,
        registry: &Registry,
        new: &NewJob,
        name: &str,
    ) -> Result<(Job, Proposal)> {
        let catalog = &self.shared.catalog;
        let mut script = self
            .shared
            .script(&format!("{name}.sql"), new.script.clone());
        let purpose = Purpose {
            is_replacement: new.replaces,
            ..Purpose::DEPLOY
        };
        let mut job =
            script.resolve(None, Some(name), purpose, None, || Ok(Arc::clone(catalog)))?;
        if new.replaces
            && let Some(current) =
                script.with_current_inputs(&job, catalog, Some(&Trouble::Replacement))?
        {
            (job, script) = (current.plan_again(name)?, current);
        }
        // In a new statement, `*` has the columns of today.
        if new.replaces && new.script.contains('*') {
            let mut current = script.clone();
            let planned = current.resolve(None, Some(name), purpose.resetting(true), None, || {
                Ok(Arc::clone(catalog))
            });
            let width = |job: &Job| {
                let table = &job.plan.sinks[0].table;
                table.columns.len() - usize::from(flow_sql::hidden_key(table).is_some())
            };
            if let Some(wider) = planned.ok().filter(|it| width(it) > width(&job)) {
                (job, script) = (wider, current);
            }
        }
        job.check_deployable(&script.file)?;
        job.check_passwords(&script.text)?;
        // `OR REPLACE` is the consent to give up the state of the previous query.
        job.change = ChangeFlags {
            allow_drop: new.replaces,
            ..ChangeFlags::default()
        };

        let needs = async |used| Needs::of_job(name, &used, &registry.client).await;
        match self.shared.origin {
            Origin::Shell => {}
            Origin::Postgres => drop(confine::check(&job, &catalog.cluster).await?),
            // The brokers will see the worker's credentials when the job runs, and not the user's.
            Origin::ClusterUser => {
                let used = confine::check(&job, &catalog.cluster).await?;
                self.authorize(needs(used).await?).await?;
            }
            Origin::Console => {
                let used = resources(&job, &catalog.cluster).await?;
                self.authorize(needs(used).await?).await?;
            }
        }
        if self.shared.origin != Origin::Shell {
            confine::check_side_effects(&job, &registry.client).await?;
        }
        let proposal = Proposal::new(registry, &catalog.cluster, script, &job, false).await?;
        Ok((job, proposal))
    }

    /// Waits until a worker has computed the table of the deployed version, so that the next statement
    /// finds all its rows. Returns whether that has happened. Fails if the job loses its `own_script`.
    async fn await_start(
        &self,
        registry: &Registry,
        name: &str,
        own_script: Option<&str>,
        is_replaced: bool,
    ) -> Result<bool> {
        let (mut jobs, mut reports) = (
            registry.read(jobs_topic()).await?,
            registry.read(status_topic()).await?,
        );
        let (mut progressed, mut progress, mut is_running) = (clock::now(), 0, false);
        while !self.messages.is_closed() {
            if own_script.is_some() {
                check_script(&jobs, name, own_script)?;
            }
            let Some(deployment) = jobs.get::<Deployment>(name)?.filter(|it| !it.is_paused) else {
                self.notice(format!(
                    "it stays paused; `{} resume {name}` starts it",
                    program()
                ));
                break;
            };
            let report = reports.get::<Report>(name)?;
            let is_active = report.as_ref().is_some_and(Report::is_active);
            let is_due = is_active && progressed.elapsed() > PROGRESS_INTERVAL;
            if let Some(Report {
                status,
                upgrade,
                caveats,
                ..
            }) = report.filter(|it| it.revision == deployment.revision)
            {
                is_running = upgrade.is_none() && status.phase == Phase::Running;
                match (upgrade, status.phase, status.error) {
                    (Some(upgrade), ..) if upgrade.error.is_some() => {
                        let cause = upgrade.error.unwrap_or_default();
                        return Err(format!("the new query of job '{name}' fails: {cause}").into());
                    }
                    (Some(upgrade), ..) if is_due => {
                        progressed = clock::now();
                        self.notice(upgrade.to_string());
                    }
                    (None, Phase::Running | Phase::Failed, Some(error)) => {
                        let state = if is_running {
                            "is stopped by an error"
                        } else {
                            "has failed"
                        };
                        let failure = format!("job '{name}' {state}: {error}");
                        if is_replaced {
                            return Err(failure.into());
                        }
                        self.notice(format!("warning: {failure}"));
                        break;
                    }
                    (None, Phase::Running | Phase::Finished, _)
                        if caveats.incomplete.is_none() || !is_running =>
                    {
                        return Ok(true);
                    }
                    (None, Phase::Running, _)
                        if is_due && status.rows_in + status.commits != progress =>
                    {
                        (progressed, progress) = (clock::now(), status.rows_in + status.commits);
                        self.notice(format!("{} rows read", status.rows_in));
                    }
                    _ => {}
                }
            }
            if progressed.elapsed()
                > if is_active {
                    START_TIMEOUT
                } else {
                    ASSIGNMENT_TIMEOUT
                }
            {
                let state = if is_running {
                    "is incomplete"
                } else {
                    "does not exist in this version until a worker has started it"
                };
                self.notice(format!(
                    "its table {state}; `{} describe {name}` shows its state",
                    program()
                ));
                break;
            }
            advance([&mut jobs, &mut reports]).await?;
        }
        Ok(false)
    }
}

/// Waits a moment for new records in either topic.
async fn advance([jobs, reports]: [&mut CompactedMap; 2]) -> Result<()> {
    tokio::select! {
        read = jobs.advance() => read.map(drop),
        read = reports.advance() => read.map(drop),
        () = tokio::time::sleep(POLL_INTERVAL) => Ok(()),
    }
}
