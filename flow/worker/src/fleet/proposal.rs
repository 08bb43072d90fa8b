//! A script that is about to be deployed, with the plan of the change.

use std::sync::Arc;

use flow_runtime::change::outboxes::check_outboxes;
use flow_runtime::change::{ChangeFlags, ChangePlan, Reset, ResetRecord, plan_change};
use flow_runtime::job::Job;
use flow_runtime::result_topics;
use flow_runtime::retention::expired_inputs;
use flow_runtime::script::Script;
use flow_runtime::state::changelog;
use flow_state::cluster::ClusterConfig;
use flow_state::names::jobs_topic;
use flow_state::{Error, Result, clock};

use super::dependents::{Dependents, check_cycle};
use super::registry::{DeployedPlan, Deployment, Registry};
use super::requests::{Work, ask};

/// The limits of each list of a [`DeployedPlan`], which shares one record with the script.
const PLAN_LINES_MAX: usize = 100;
const PLAN_LINE_BYTES_MAX: usize = 400;

/// What deploying a script would do.
pub(crate) struct Proposal {
    pub(crate) plan: ChangePlan,
    /// The record to store.
    pub(crate) deployment: Deployment,
    /// Whether a job of this name is deployed.
    pub(crate) exists: bool,
    /// Whether there is nothing to store.
    pub(crate) is_unchanged: bool,
    pub(crate) dependents: Dependents,
    name: String,
    result_topics: Vec<String>,
    deployed: Option<Deployment>,
    /// The script whose state is stored.
    running: Option<Script>,
    reset: Option<Reset>,
}

impl Proposal {
    /// Changes nothing, but connects to the servers of the script's tables. The flags are those of
    /// `job`.
    pub(crate) async fn new(
        registry: &Registry,
        cluster: &ClusterConfig,
        mut script: Script,
        job: &Job,
        reset: bool,
    ) -> Result<Self> {
        let (client, name, flags) = (&registry.client, &job.name, &job.change);
        let jobs = registry.read(jobs_topic()).await?;
        check_cycle(&jobs, cluster, job)
            .map_err(|cause| format!("cannot deploy job '{name}': {cause}"))?;
        let deployed: Option<Deployment> = jobs.get(name)?;
        let (mut job, mut previous, mut is_unchanged) = (job.clone(), None, false);
        let mut has_lineage = true;
        if let Some(deployed) = deployed.as_ref().filter(|_| !reset) {
            // Windows and local times must not depend on the machine from which a job is upgraded.
            if script.zone != deployed.script.zone {
                script.zone.clone_from(&deployed.script.zone);
                job = script.plan(Some(name))?;
                job.change = flags.clone();
            }
            let stored = changelog::read_manifest(client, name).await?;
            let pending = deployed.pending_predecessor(stored.as_ref());
            let running = pending.unwrap_or(&deployed.script);
            job.previous = running.plan_again(name).ok().map(Arc::new);
            if stored.is_none()
                && !job.takeover.take_over
                && job
                    .previous
                    .as_ref()
                    .is_some_and(|it| it.takeover.take_over)
            {
                return Err(format!("job '{name}' has not taken over from Flink yet; add --take-over, or --reset to write all results again").into());
            }
            is_unchanged = deployed.script.text == script.text
                && deployed.script.bundle == script.bundle
                && pending.is_none()
                && !flags.acts_without_edit();
            has_lineage = stored.as_ref().is_none_or(|it| it.has_lineage());
            previous = (stored.is_some() && job.is_sql()).then(|| running.clone());
        }

        let (mut plan, reset) = if reset {
            let reset = match Reset::new(&job, client, cluster).await {
                Err(Error::Interrupted(lack)) if job.lacks_secret() => {
                    let work = Work::PlanReset {
                        script: script.clone(),
                        flags: flags.clone(),
                    };
                    let record: ResetRecord = ask(client, name, work, lack).await?;
                    record.into_reset(&job, client).await?
                }
                planned => planned?,
            };
            (reset.plan.clone(), Some(reset))
        } else {
            (plan_change(&job, client, cluster)?, None)
        };
        let dependents = Dependents::of(registry, cluster, &job, false).await?;
        if let Some(cause) = &dependents.obstacle {
            plan.refuse(name, cause);
        }
        if deployed.is_none() || reset.is_some() {
            plan.warnings
                .extend(expired_inputs(&job.plan, client, cluster).await);
        }
        let deployment = Deployment {
            script,
            revision: clock::now_ms(),
            is_paused: deployed.as_ref().is_some_and(|it| it.is_paused),
            changes: deployed
                .as_ref()
                .map(|it| it.changes.clone())
                .unwrap_or_default(),
            change: flags.clone().identified(),
            starts_over: false,
            previous: previous.clone().filter(|_| plan.replays || !has_lineage),
            plan: Some(deployed_plan(&plan, &job)),
            earlier_digest: Some(
                deployed
                    .as_ref()
                    .map(Deployment::earlier_text)
                    .unwrap_or_default(),
            ),
        };
        Ok(Self {
            // A flag may be what a job that has failed is waiting for.
            is_unchanged: is_unchanged && *flags == ChangeFlags::default(),
            exists: deployed.is_some(),
            name: name.clone(),
            result_topics: result_topics::names(&job),
            dependents,
            plan,
            deployment,
            deployed,
            running: previous,
            reset,
        })
    }

    /// Changes the plan, so that the worker computes the job's table again beside the running version, and
    /// then puts it into a new topic. That is refused if input has expired.
    pub(crate) async fn start_over(
        &mut self,
        registry: &Registry,
        cluster: &ClusterConfig,
    ) -> Result<()> {
        let (name, deployment) = (&self.name, &mut self.deployment);
        let mut job = deployment.script.plan_again(name)?;
        job.takeover.allow_inexact = false;
        self.plan = Reset::of_view(&job, &registry.client, cluster).await?.plan;
        job.previous = self
            .deployed
            .as_ref()
            .and_then(|it| it.script.plan_again(name).ok())
            .map(Arc::new);
        self.dependents = Dependents::of(registry, cluster, &job, true).await?;
        if let Some(cause) = &self.dependents.obstacle {
            self.plan.refuse(name, cause);
        }
        (deployment.starts_over, deployment.previous) = (true, self.running.clone());
        deployment.plan = Some(deployed_plan(&self.plan, &job));
        self.is_unchanged = false;
        Ok(())
    }

    /// Says what becomes of the job.
    pub(crate) fn outcome(&self) -> &'static str {
        if self.exists { "upgraded" } else { "deployed" }
    }

    /// Hands the script to the workers, unless the plan has a refusal.
    pub(crate) async fn apply(
        self,
        registry: &mut Registry,
        cluster: &ClusterConfig,
    ) -> Result<()> {
        let event = if self.reset.is_some() {
            "reset"
        } else {
            self.outcome()
        };
        if let Some(refusal) = self.plan.refusal {
            return Err(refusal.into());
        }
        registry.create_topics().await?;
        if let Some(reset) = self.reset {
            if let Some(deployed) = self.deployed {
                registry.stop(&self.name, deployed).await?;
            }
            check_outboxes(&registry.client, &self.name, "reset").await?;
            // If a step below fails, nobody must be able to resume the job without its state but
            // with its old rows.
            if reset.clears_topics() || reset.plan.replays {
                registry.write(jobs_topic(), &self.name, None).await?;
            }
            reset.apply(&registry.client, cluster).await?;
        }
        for topic in self.result_topics.iter().filter(|_| !self.exists) {
            // The user who deploys a job needs no right on its topics.
            let _ = result_topics::announce_if_unused(&registry.client, topic, &self.name).await;
        }
        registry.change(&self.name, self.deployment, event).await
    }
}

fn deployed_plan(plan: &ChangePlan, job: &Job) -> DeployedPlan {
    let steps = plan.steps.iter().map(ToString::to_string);
    let warnings = plan.warnings.iter().map(|it| format!("warning: {it}"));
    DeployedPlan {
        steps: abridged(steps.chain(warnings).collect()),
        operators: abridged(job.plan.explain().lines().map(str::to_owned).collect()),
    }
}

fn abridged(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > PLAN_LINES_MAX {
        let omitted = lines.drain(PLAN_LINES_MAX..).count();
        lines.push(format!("and {omitted} more"));
    }
    for line in lines.iter_mut().filter(|it| it.len() > PLAN_LINE_BYTES_MAX) {
        line.replace_range(line.floor_char_boundary(PLAN_LINE_BYTES_MAX).., "…");
    }
    lines
}
