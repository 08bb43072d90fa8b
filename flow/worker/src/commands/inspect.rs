//! `check` and `explain`.

use std::time::Duration;

use flow_connect::tables::{guarantee, location};
use flow_kafka::table as kafka;
use flow_runtime::continuation;
use flow_runtime::handover::assessment::Assessment;
use flow_runtime::job::{Job, check_name};
use flow_runtime::script::Purpose;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::topic_name;

use super::arguments::{Connection, ScriptFile};
use super::{deploy, print};

/// For the servers of a table to say which cluster they belong to.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Without a broker, a statement that uses a table of the cluster gets a warning.
pub(super) fn check_script(script: &ScriptFile, connection: &Connection) -> Result<()> {
    let errors = match script.plan(connection, Purpose::RUN) {
        Ok((_, job)) => return check(&job),
        Err(failure) if failure.is_unverified => failure.error.to_string(),
        Err(failure) => return Err(failure.error),
    };
    for line in errors.lines() {
        print(format_args!("warning: {line}"))?;
    }
    print("those statements were only parsed; the others are valid")
}

pub(super) fn check(job: &Job) -> Result<()> {
    job.operators.check_syntax()?;
    for warning in job.operators.dataflow.iter().flat_map(|it| &it.warnings) {
        print(format_args!("warning: {warning}"))?;
    }
    if let Some(connector) = &job.connector {
        for warning in connector.check_transforms()? {
            print(format_args!("warning: {warning}"))?;
        }
    }
    print(format_args!("job '{}' is valid", job.name))
}

pub(super) async fn explain(script: &ScriptFile, connection: &Connection) -> Result<()> {
    let name = script.file.to_string_lossy();
    let is_file = name == "-"
        || name.ends_with(".sql")
        || script.file.is_file()
        || script.file.join("dataflow.yaml").is_file()
        || check_name(&name).is_err();
    let (script, job, cluster) = if is_file {
        let (script, job) = script.plan(connection, Purpose::RUN)?;
        let cluster = connection.config_for(&job)?;
        (script, job, cluster)
    } else {
        let deployment = deploy::find(&connection.registry().await?, &name).await?;
        let job = deployment.script.plan(Some(&name))?;
        (deployment.script, job, connection.config_or_default()?)
    };
    if let Some(connector) = &job.connector {
        return print(format_args!("Job {}\n\n{}", job.name, connector.explain()));
    }
    let job = job.in_cluster(&cluster);
    print(format_args!(
        "Job {}\n\n{}\n",
        job.name,
        job.plan.explain().trim_end()
    ))?;

    let mut home = job.home(&cluster);
    if !is_file && let Some(home) = &mut home {
        add_other_addresses(home, &job, &cluster).await?;
    }
    match &home {
        Some(home) => print(format_args!(
            "State and offsets: topic '{}' at {}",
            topic_name(&job.name),
            home.bootstrap[0]
        ))?,
        None => print("State and offsets: temporary; each run starts over")?,
    }
    for state in job.plan.states() {
        print(format_args!("  {}", state.name))?;
    }
    print("\nDelivery:")?;
    for table in job.plan.sinks.iter().map(|sink| &sink.table) {
        print(format_args!(
            "  {} ({}): {}",
            table.name,
            location(table),
            guarantee(table, home.as_ref())?
        ))?;
    }

    if home.is_some() && !job.plan.is_dataflow() {
        print(format_args!("\n{}", Assessment::explain(&job)))?;
        print(format_args!("\n{}", continuation::explain(&script, &job)))?;
    }
    Ok(())
}

/// Adds the servers by which sinks name the same cluster, such as `localhost` for `127.0.0.1`. The
/// job finds them in the same way.
async fn add_other_addresses(
    home: &mut ClusterConfig,
    job: &Job,
    defaults: &ClusterConfig,
) -> Result<()> {
    let cluster = defaults.connect().await?;
    for sink in &job.plan.sinks {
        let Ok(config) = kafka::cluster_config(&sink.table.options) else {
            continue;
        };
        let config = config.with_defaults(defaults);
        let probe = tokio::time::timeout(PROBE_TIMEOUT, cluster.is_named_by(&config));
        if matches!(probe.await, Ok(Ok(true))) {
            home.bootstrap.extend(config.bootstrap);
        }
    }
    Ok(())
}
