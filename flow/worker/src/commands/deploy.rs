//! `deploy`, `pause`, `resume` and `delete`: the commands that change what workers run.

use std::io::IsTerminal;
#[cfg(feature = "query")]
use std::sync::Arc;
use std::time::Duration;

#[cfg(feature = "query")]
use flow_connector_api::table::wait;
#[cfg(feature = "query")]
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::job::Job;
use flow_runtime::result_topics::EarlierResult;
use flow_runtime::script::{Purpose, Script};
use flow_runtime::state::changelog;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{JOBS_TOPIC, topic_name};
use flow_state::{Error, Result, clock};

use super::arguments::{Connection, ScriptFile};
use super::print;
use crate::fleet::registry::{Deployment, REPORT_INTERVAL, Registry, Report, STATUS_TOPIC};

const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// If no worker reports on a new job within this time, there is probably none.
#[cfg(feature = "query")]
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(10);
#[cfg(feature = "query")]
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn find(registry: &Registry, name: &str) -> Result<Deployment> {
    registry
        .read(JOBS_TOPIC)
        .await?
        .get(name)?
        .ok_or_else(|| not_deployed(name))
}

pub(super) fn not_deployed(name: &str) -> Error {
    format!("job '{name}' is not deployed; `thalweg-flow list` shows those that are").into()
}

pub(super) async fn deploy(
    file: &ScriptFile,
    connection: &Connection,
    dry_run: bool,
    reset: bool,
    variables: Vec<(String, String)>,
) -> Result<()> {
    let mut file = file.clone();
    file.policy.variables.clone_from(&variables);
    let (mut script, job) = file.compile(connection, Purpose::DEPLOY.resetting(reset))?;
    job.operators.check_syntax()?;
    script.bundle.variables = variables;
    job.check_deployable(&script.file)?;
    let (mut registry, cluster) = (
        connection.registry().await?,
        connection.config_or_default()?,
    );
    store(&mut registry, &cluster, script, &job, dry_run, reset).await
}

/// Deploys the job of a table that the shell creates. It never replaces one.
#[cfg(feature = "query")]
pub(super) fn deploy_table(
    catalog: &Arc<LiveCatalog>,
    mut script: Script,
    table: &str,
    if_missing: bool,
) -> Result<()> {
    let name = &flow_runtime::job::legal_name(table);
    let mut registry = Registry::new(Arc::clone(wait(catalog.client())?));
    if wait(registry.read(JOBS_TOPIC))?
        .keys()
        .any(|key| key == name)
    {
        let exists = format!("job '{name}' exists");
        return match if_missing {
            true => print(exists),
            false => {
                Err(format!("{exists}; delete it, or upgrade it with `thalweg-flow deploy`").into())
            }
        };
    }
    let job = script.resolve(Some(name), Purpose::DEPLOY, None, || {
        Ok(Arc::clone(catalog))
    })?;
    job.check_deployable(&script.file)?;
    let cluster = &catalog.cluster;
    wait(store(&mut registry, cluster, script, &job, false, false))?;
    wait(await_tables(&registry, name))
}

/// Waits until a worker has started a new job, so that the shell's next statement finds its table.
#[cfg(feature = "query")]
async fn await_tables(registry: &Registry, name: &str) -> Result<()> {
    let (client, started) = (&registry.client, clock::now());
    let revision = find(registry, name).await?.revision;
    let mut reports = registry.read(STATUS_TOPIC).await?;
    loop {
        if !changelog::read_tables(client, name).await?.is_empty() {
            return Ok(());
        }

        let report = reports.get::<Report>(name)?;
        let timeout = match report.filter(|report| report.revision == revision) {
            Some(report) if report.is_active() => STOP_TIMEOUT,
            Some(_) => Duration::ZERO,
            None => ASSIGNMENT_TIMEOUT,
        };
        if started.elapsed() > timeout {
            return print(format_args!(
                "its table does not exist until a worker has started it; `thalweg-flow describe {name}` shows its state"
            ));
        }
        let next = tokio::time::timeout(POLL_INTERVAL, reports.advance());
        next.await.ok().transpose()?;
    }
}

async fn store(
    registry: &mut Registry,
    cluster: &ClusterConfig,
    mut script: Script,
    job: &Job,
    dry_run: bool,
    reset: bool,
) -> Result<()> {
    let name = &job.name;
    let deployed: Option<Deployment> = registry.read(JOBS_TOPIC).await?.get(name)?;
    // Windows and local times must not depend on the machine from which a job is upgraded.
    if !reset && let Some(deployed) = &deployed {
        script.zone.clone_from(&deployed.script.zone);
    }
    let stored = changelog::read_manifest(&registry.client, name).await?;
    let takes_over = |it: &Deployment| {
        it.script
            .plan(Some(name))
            .is_ok_and(|job| job.takeover.take_over)
    };
    if !reset
        && stored.is_none()
        && !job.takeover.take_over
        && deployed.as_ref().is_some_and(takes_over)
    {
        return Err(format!(
            "job '{name}' has not taken over from Flink yet; add --take-over, or --reset to write all results again"
        )
        .into());
    }

    let manifest = job.manifest();
    for (action, state) in manifest.changes(stored.as_ref(), reset) {
        print(format_args!("{action:<8}{state}"))?;
    }
    let mut results = Vec::new();
    if reset {
        results = EarlierResult::find(&registry.client, job).await?;
        for result in &results {
            print(format_args!("clear   topic '{}'", result.topic))?;
        }
    } else {
        changelog::check_not_lost(&registry.client, name).await?;
        manifest.continue_from(stored.as_ref(), name)?;
    }
    if !reset
        && deployed.as_ref().is_some_and(|deployed| {
            deployed.script.text == script.text && deployed.script.bundle == script.bundle
        })
    {
        return print(format_args!("job '{name}' is unchanged"));
    }
    let outcome = if deployed.is_some() {
        "upgraded"
    } else {
        "deployed"
    };
    if dry_run {
        return print(format_args!("job '{name}' would be {outcome}"));
    }

    registry.create_topics().await?;
    let is_paused = deployed.as_ref().is_some_and(|deployed| deployed.is_paused);
    let changes = deployed.as_ref().map(|it| it.changes.clone());
    if reset {
        if let Some(deployed) = deployed {
            stop(registry, name, deployed).await?;
        }
        // If a step below fails, nobody must be able to resume the job without its state but with
        // its old rows.
        if !results.is_empty() {
            registry.write(JOBS_TOPIC, name, None).await?;
        }
        changelog::delete(&registry.client, name).await?;
        for result in &results {
            result.clear(&registry.client, cluster).await?;
        }
    }
    registry
        .put(
            JOBS_TOPIC,
            name,
            &Deployment {
                script,
                revision: clock::now_ms(),
                is_paused,
                changes: changes.unwrap_or_default(),
            }
            .after(if reset { "reset" } else { outcome }),
        )
        .await?;
    print(format_args!(
        "job '{name}' {outcome}{}",
        if is_paused { "; it stays paused" } else { "" }
    ))
}

pub(super) async fn pause(registry: &mut Registry, name: &str) -> Result<()> {
    let deployment = find(registry, name).await?;
    stop(registry, name, deployment).await?;
    print(format_args!("job '{name}' paused"))
}

pub(super) async fn resume(registry: &mut Registry, name: &str) -> Result<()> {
    let deployment = Deployment {
        revision: clock::now_ms(),
        is_paused: false,
        ..find(registry, name).await?
    };
    registry
        .put(JOBS_TOPIC, name, &deployment.after("resumed"))
        .await?;
    print(format_args!("job '{name}' resumed"))
}

/// Also deletes the state of a job that was only ever started with `run`.
pub(super) async fn delete(
    registry: &mut Registry,
    name: &str,
    keep_state: bool,
    is_confirmed: bool,
) -> Result<()> {
    let jobs = registry.read(JOBS_TOPIC).await?;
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
    if !keep_state && !is_confirmed && std::io::stdin().is_terminal() {
        eprint!("Delete job '{name}' and its state? [y/N] ");
        let reply = std::io::stdin()
            .lines()
            .next()
            .and_then(Result::ok)
            .unwrap_or_default();
        if !matches!(reply.trim().to_lowercase().as_str(), "y" | "yes") {
            return Err("nothing was deleted".to_owned().into());
        }
    }
    // No worker runs a record that cannot be decoded.
    if let Ok(Some(deployment)) = jobs.get::<Deployment>(name) {
        if let Some(leftover) = deployment.script.leftover(name) {
            print(format_args!("warning: {leftover}"))?;
        }
        stop(registry, name, deployment).await?;
    }
    if is_deployed {
        registry.remove(name).await?;
    }
    if !keep_state {
        changelog::delete(&registry.client, name).await?;
    }
    print(format_args!("job '{name}' deleted"))
}

/// Pauses a job and waits until no worker reports that it runs.
async fn stop(registry: &mut Registry, name: &str, deployment: Deployment) -> Result<()> {
    if !deployment.is_paused {
        let paused = Deployment {
            is_paused: true,
            ..deployment.after("paused")
        };
        registry.put(JOBS_TOPIC, name, &paused).await?;
    }
    let started = clock::now();
    let mut reports = registry.read(STATUS_TOPIC).await?;
    while let Some(report) = reports.get(name)?.filter(Report::is_active) {
        if started.elapsed() > STOP_TIMEOUT {
            return Err(format!("job '{name}' is marked as paused, but worker '{}' has not stopped it within {STOP_TIMEOUT:?}", report.worker).into());
        }
        tokio::time::timeout(REPORT_INTERVAL, reports.advance())
            .await
            .ok()
            .transpose()?;
    }
    Ok(())
}
