//! The checks of `deploy`, for a script that the broker then stores with the caller's rights.

use std::sync::Arc;

use flow_plan::Position;
use flow_runtime::catalog::{LiveCatalog, Rights};
use flow_runtime::change::{ChangeFlags, Consent, OtherRows};
use flow_runtime::job::{Job, check_name};
use flow_runtime::script::{PlanError, Purpose, Script};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::jobs_topic;
use serde_json::{Value, json};
use thalweg_client::sql::{Event, Options, Problem};

use super::caller::Caller;
use super::problem;
use crate::fleet::proposal::Proposal;
use crate::fleet::registry::{Deployment, Registry};
use crate::query::changes::needs::Needs;
use crate::query::changes::own_topics::resources;
use crate::query::interpreter::Entrance;

/// The flags of `deploy` that the console offers after a refusal.
const FLAGS: [(&str, Consent); 4] = [
    ("allow-drop", Consent::AllowDrop),
    ("no-replay", Consent::NoReplay),
    ("other-rows=delete", Consent::DeleteOtherRows),
    ("other-rows=keep", Consent::KeepOtherRows),
];

pub(super) async fn script(
    cluster: &ClusterConfig,
    sql: String,
    zone: String,
    name: &str,
    rights: Arc<Rights>,
    options: &Options,
    caller: &mut Caller,
) -> Result<Event, Problem> {
    let file = check_name(name).map_err(problem)? + ".sql";
    let script = Script {
        zone,
        ..Script::new(&file, sql)
    };
    let checked = check(
        &LiveCatalog::new(cluster.clone(), Some(rights)),
        script,
        name,
        options,
        caller,
    )
    .await;
    checked.map_err(|failure| without_file(&failure, &file))
}

/// Leaves the file out of the message, and the first position, which has a field of its own.
fn without_file(failure: &PlanError, file: &str) -> Problem {
    let text = failure.error.to_string().replace(&format!("{file}:"), "");
    let Some(Position { line, column }) = failure.position else {
        return problem(text.trim());
    };
    Problem {
        message: text.replacen(&format!("{line}:{column}: "), "", 1),
        position: Some((line, column)),
    }
}

async fn check(
    catalog: &Arc<LiveCatalog>,
    mut script: Script,
    name: &str,
    options: &Options,
    caller: &mut Caller,
) -> Result<Event, PlanError> {
    let registry = Registry::new(Arc::clone(catalog.client().await?));
    let deployed: Option<Deployment> = registry.read(jobs_topic()).await?.get(name)?;
    if let Some(deployed) = &deployed {
        script.zone.clone_from(&deployed.script.zone);
    }
    let mut job: Job = script.resolve(None, Some(name), Purpose::DEPLOY, None, || {
        Ok(Arc::clone(catalog))
    })?;
    job.check_deployable(&script.file)?;
    job.check_passwords(&script.text)?;
    if job.operators.has_code() {
        let message = "a script with functions or operators is compiled where it is written; use `thalweg-flow deploy`";
        return Err(message.to_owned().into());
    }
    job.change = flags(&options.accept)?;
    // The proposal reads the job's tables, so the user's rights come first.
    let used = resources(&job, &catalog.cluster).await?;
    let needs = Needs::of_job(name, &used, &registry.client).await?;
    caller.authorize(needs).await?;
    let verdict = Event::Checked {
        exists: deployed.is_some(),
        is_paused: deployed.is_some_and(|it| it.is_paused),
        zone: script.zone.clone(),
    };

    let proposal = Proposal::new(&registry, &catalog.cluster, script, &job, false).await?;
    if !options.dry_run {
        proposal.plan.check()?;
    }
    let deployment = (!proposal.is_unchanged).then(|| json!(proposal.deployment));
    let change = Event::Change {
        plan: shown(&proposal),
        deployment: deployment.and_then(|it| it.as_object().cloned()),
    };
    caller.send(change).await;
    Ok(verdict)
}

fn flags(accepted: &[String]) -> Result<ChangeFlags, String> {
    if let Some(unknown) = accepted
        .iter()
        .find(|it| FLAGS.iter().all(|(name, _)| name != it))
    {
        return Err(format!(
            "'{unknown}' cannot be accepted; there are {}",
            FLAGS.map(|it| it.0).join(", ")
        ));
    }
    let mut flags = ChangeFlags::default();
    for (_, consent) in FLAGS
        .iter()
        .filter(|(name, _)| accepted.iter().any(|it| it == name))
    {
        match consent {
            Consent::AllowDrop => flags.allow_drop = true,
            Consent::NoReplay => flags.no_replay = true,
            Consent::DeleteOtherRows => flags.other_rows = Some(OtherRows::Delete),
            Consent::KeepOtherRows => flags.other_rows = Some(OtherRows::Keep),
        }
    }
    Ok(flags)
}

/// Returns the plan as the HTTP API shows it.
fn shown(proposal: &Proposal) -> Value {
    let plan = &proposal.plan;
    let outcome = match &plan.refusal {
        Some(refusal) => refusal,
        None if proposal.is_unchanged => "the job is unchanged",
        None if proposal.exists => "the job would be upgraded",
        None => "the job would be deployed",
    };
    let mut steps = Vec::from_iter(plan.steps.iter().map(ToString::to_string));
    steps.extend(plan.warnings.iter().map(|it| format!("warning: {it}")));
    steps.extend(outcome.lines().map(str::to_owned));
    let named = FLAGS
        .iter()
        .filter(|it| plan.consents.contains(&it.1))
        .map(|it| it.0);
    json!({"steps": steps, "requires": Vec::from_iter(named)})
}
