//! `deploy`, `pause`, `resume` and `delete`: the commands that change what workers run.

use flow_runtime::change::ChangeFlags;
use flow_runtime::job::Job;
use flow_runtime::script::{Purpose, Script};
use flow_runtime::state::changelog;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, program, topic_name};
use flow_state::{Error, Result, clock};

use super::arguments::{Connection, ScriptFile};
use super::confirmation::confirm;
use super::print;
use crate::fleet::leftovers;
use crate::fleet::proposal::Proposal;
use crate::fleet::registry::{Deployment, Registry};

pub(super) async fn find(registry: &Registry, name: &str) -> Result<Deployment> {
    registry
        .read(jobs_topic())
        .await?
        .get(name)?
        .ok_or_else(|| not_deployed(name))
}

pub(super) fn not_deployed(name: &str) -> Error {
    format!(
        "job '{name}' is not deployed; `{} list` shows those that are",
        program()
    )
    .into()
}

/// The flags of `deploy` that are not stored with the job.
pub(super) struct Options {
    pub(super) dry_run: bool,
    pub(super) reset: bool,
    pub(super) allow_password: bool,
    pub(super) is_confirmed: bool,
}

pub(super) async fn deploy(
    file: &ScriptFile,
    connection: &Connection,
    options: Options,
    change: ChangeFlags,
    variables: Vec<(String, String)>,
) -> Result<()> {
    let mut file = file.clone();
    file.restored.clone_from(&change.from_savepoint);
    file.policy.variables.clone_from(&variables);
    let (mut script, mut job) =
        file.compile(connection, Purpose::DEPLOY.resetting(options.reset))?;
    job.change = change;
    job.operators.check_syntax()?;
    script.bundle.variables = variables;
    job.check_deployable(&script.file)?;
    if !options.allow_password {
        job.check_passwords(&script.text)?;
    }
    let (mut registry, cluster) = (
        connection.registry().await?,
        connection.config_or_default()?,
    );
    store(&mut registry, &cluster, script, &job, options).await
}

async fn store(
    registry: &mut Registry,
    cluster: &ClusterConfig,
    script: Script,
    job: &Job,
    Options {
        dry_run,
        reset,
        is_confirmed,
        ..
    }: Options,
) -> Result<()> {
    let proposal = Proposal::new(registry, cluster, script, job, reset).await?;
    let (name, outcome) = (&job.name, proposal.outcome());
    proposal.plan.steps.iter().try_for_each(print)?;
    proposal.plan.check()?;
    if proposal.is_unchanged {
        return print(format_args!("job '{name}' is unchanged"));
    } else if dry_run {
        return print(format_args!("job '{name}' would be {outcome}"));
    }
    if reset
        && (proposal.exists
            || registry
                .client
                .find_topic(&topic_name(name))
                .await?
                .is_some())
    {
        confirm(
            is_confirmed,
            &format!("Discard the state of job '{name}' and start it over?"),
            &format!("job '{name}' was not reset"),
        )?;
    }
    let remark = match (proposal.deployment.is_paused, proposal.plan.replays) {
        (true, _) => "; it stays paused".to_owned(),
        (false, true) => format!(
            "; the new version takes over when it is ready, as `{} describe {name}` shows",
            program()
        ),
        (false, false) => String::new(),
    };
    proposal.apply(registry, cluster).await?;
    print(format_args!("job '{name}' {outcome}{remark}"))
}

/// Deploys the previous script again, unless the new one has taken over.
pub(super) async fn cancel(registry: &mut Registry, name: &str) -> Result<()> {
    let deployed = find(registry, name).await?;
    if !registry.withdraw(name, deployed).await? {
        return Err(format!(
            "job '{name}' is not preparing an upgrade; to undo one, deploy the earlier script"
        )
        .into());
    }
    print(format_args!("job '{name}' keeps its previous version"))
}

pub(super) async fn pause(registry: &mut Registry, name: &str) -> Result<()> {
    let deployment = find(registry, name).await?;
    registry.stop(name, deployment).await?;
    print(format_args!("job '{name}' paused"))
}

pub(super) async fn resume(registry: &mut Registry, name: &str) -> Result<()> {
    let deployment = Deployment {
        revision: clock::now_ms(),
        is_paused: false,
        ..find(registry, name).await?
    };
    registry.change(name, deployment, "resumed").await?;
    print(format_args!("job '{name}' resumed"))
}

/// Also deletes the state of a job that was only ever started with `run`.
pub(super) async fn delete(
    registry: &mut Registry,
    name: &str,
    keep_state: bool,
    is_confirmed: bool,
) -> Result<()> {
    let jobs = registry.read(jobs_topic()).await?;
    let is_deployed = jobs.keys().any(|key| key == name);
    if !is_deployed
        && (keep_state
            || registry
                .client
                .find_topic(&topic_name(name))
                .await?
                .is_none())
    {
        return Err(not_deployed(name));
    }
    confirm(
        keep_state || is_confirmed,
        &format!("Delete job '{name}' and its state?"),
        &format!("job '{name}' and its state were not deleted"),
    )?;
    if !keep_state && !is_deployed {
        flow_runtime::change::outboxes::check_outboxes(&registry.client, name, "deleted").await?;
    }
    let leftover = match jobs.get::<Deployment>(name) {
        Ok(Some(deployment)) if keep_state => deployment.script.leftover(name),
        Ok(Some(deployment)) => leftovers::remove(registry, name, deployment).await?,
        // A manifest that cannot be read must not prevent the deletion.
        _ => match changelog::read_manifest(&registry.client, name).await {
            Ok(Some(manifest)) => manifest.leftover(name),
            _ => None,
        },
    };
    if let Some(leftover) = leftover {
        print(format_args!("warning: {leftover}"))?;
    }
    registry.delete(name, keep_state).await?;
    print(format_args!("job '{name}' deleted"))
}
