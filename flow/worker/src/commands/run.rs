//! `run`, `worker` and `serve`: the commands that run until they are stopped.

use std::io::IsTerminal;
use std::pin::pin;
use std::time::Duration;

use flow_connect::tables::capabilities;
use flow_connector_api::table::Output;
use flow_kafka::table::cluster_config;
use flow_model::Changelog;
use flow_runtime::change::Reset;
use flow_runtime::job::{Environment, Job, JobStatus, Phase};
use flow_runtime::result_topics;
use flow_runtime::retention::expired_inputs;
use flow_runtime::runner::RunningJob;
use flow_state::cluster::ClusterConfig;
use flow_state::{Result, clock};
use indicatif::{HumanBytes, HumanCount, ProgressBar};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use super::arguments::Resources;
use super::watch::Watch;
use crate::fleet::foreground::Announcement;
use crate::fleet::metrics;
use crate::fleet::registry::process_name;
use crate::fleet::worker::{self, WorkerConfig};

const LAST_COMMIT: &str = "stopping after a last commit";
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(
    mut job: Job,
    cluster: ClusterConfig,
    resources: &Resources,
    reset: bool,
    mut watch: Option<Watch>,
) -> Result<()> {
    let metrics = metrics::serve(resources.metrics).await?;
    #[cfg(feature = "query")]
    let _queries = resources
        .listeners
        .start(job.home(&cluster).as_ref(), false)?;
    let mut shutdown = pin!(shutdown_signal(LAST_COMMIT)?);
    loop {
        let flags = job.change.for_edits();
        let mut environment = resources.environment(cluster.clone(), resources.policy());
        environment.connectors.allow_programs = true;
        let Some(watch) = &mut watch else {
            return run_until(job, reset, environment, &metrics, shutdown).await;
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let running = async {
            let stopped = async { stopped.await.unwrap_or_default() };
            let result = run_until(job, reset, environment, &metrics, stopped).await;
            result.inspect_err(|error| tracing::error!("{error}\nwaiting for a change"))
        };
        let changed = async {
            let _stops_when_dropped = stop;
            tokio::select! {
                () = &mut shutdown => None,
                next = watch.next() => Some(next),
            }
        };
        match tokio::join!(running, changed) {
            (_, Some(next)) => {
                job = next;
                job.change = flags;
            }
            (result, None) => return result,
        }
    }
}

/// Tells of tables that lack rows, before a job that may end sooner than it checks them itself.
async fn warn_of_expired_inputs(job: &Job, defaults: &ClusterConfig) {
    let plan = job.clone().in_cluster(defaults).plan;
    let is_watched = job.home(defaults).is_some();
    let table = plan.sources.iter().find(|it| {
        let is_bounded = it.table.options.get("scan.bounded.mode").is_some();
        it.changelog != Changelog::Append && (is_bounded || !is_watched)
    });
    if let Some(Ok(config)) = table.map(|it| cluster_config(&it.table.options))
        && let Ok(cluster) = config.with_defaults(defaults).connect().await
    {
        for notice in expired_inputs(&plan, &cluster.client, &config).await {
            tracing::warn!("{notice}");
        }
    }
}

async fn run_until(
    job: Job,
    reset: bool,
    environment: Environment,
    metrics: &tokio::sync::watch::Sender<metrics::Snapshot>,
    shutdown: impl Future<Output = ()>,
) -> Result<()> {
    // A script that needs no definitions of its cluster was planned without that.
    if result_topics::has_any(&job) && job.definitions().is_empty() {
        let client = environment.cluster.connect().await?.client;
        result_topics::check_new(&client, &environment.cluster, &job).await?;
    }
    if reset && let Some(home) = job.home(&environment.cluster) {
        let client = home.connect().await?.client;
        let reset = Reset::new(&job, &client, &environment.cluster).await?;
        reset.plan.check()?;
        flow_runtime::change::outboxes::check_outboxes(&client, &job.name, "reset").await?;
        for step in reset.plan.steps.iter().filter(|it| it.action == "clear") {
            tracing::info!("clearing {}", step.subject);
        }
        reset.apply(&client, &environment.cluster).await?;
    }
    warn_of_expired_inputs(&job, &environment.cluster).await;
    let name = job.name.clone();
    let prints = job
        .plan
        .sinks
        .iter()
        .any(|sink| capabilities(&sink.table).is_some_and(|it| it.output == Output::Printed));
    let progress = if prints && std::io::stdout().is_terminal() {
        ProgressBar::hidden()
    } else {
        ProgressBar::new_spinner()
    };
    let started = clock::now();
    let announcement = Announcement::start(&job, &environment);
    let running = RunningJob::start(None, job, environment)?;
    let stop = async {
        shutdown.await;
        running.stop();
        running.ended().await;
    };
    let show = async {
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let status = running.status();
            let text = running
                .upgrade()
                .map_or_else(|| summary(&status), |it| it.to_string());
            progress.set_message(format!("{name}: {text}"));
            progress.tick();
            announcement.update(&status, &running);
            metrics.send_replace(metrics::Snapshot {
                ready_at: (status.phase == Phase::Running).then(clock::now),
                jobs: vec![(name.clone(), status)],
                standbys: Vec::new(),
            });
        }
    };
    tokio::select! {
        () = running.ended() => {}
        () = stop => {}
        () = show => {}
    }
    progress.finish_and_clear();
    announcement.update(&running.status(), &running);
    announcement.close().await;

    let status = running.status();
    if let Some(error) = status.error {
        return Err(format!("job '{name}' failed: {error}").into());
    }
    tracing::info!(
        "job '{name}' {} after {:.1?}: {}",
        status.phase,
        started.elapsed(),
        counts(&status)
    );
    Ok(())
}

pub(super) async fn worker(
    cluster: ClusterConfig,
    resources: &Resources,
    id: Option<String>,
    session_timeout: Duration,
    keeps_standbys: bool,
    policy: flow_dataflow::Policy,
) -> Result<()> {
    #[cfg(feature = "query")]
    let _queries = resources.listeners.start(Some(&cluster), true)?;
    let id = id.unwrap_or_else(process_name);
    let config = WorkerConfig {
        id,
        session_timeout,
        keeps_standbys,
        environment: resources.environment(cluster, policy),
        metrics: metrics::serve(resources.metrics).await?,
    };
    worker::run(config, shutdown_signal(LAST_COMMIT)?).await
}

#[cfg(feature = "query")]
pub(super) async fn serve(
    cluster: &ClusterConfig,
    listeners: &crate::query::listeners::Listeners,
) -> Result<()> {
    let shutdown = shutdown_signal("stopping")?;
    let _queries = listeners
        .start(Some(cluster), true)?
        .ok_or_else(|| "all listeners are off".to_owned())?;
    cluster.connect().await?;
    shutdown.await;
    Ok(())
}

/// Completes at the first SIGINT or SIGTERM. The second ends the process, which is as safe as any
/// crash.
fn shutdown_signal(notice: &'static str) -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).map_err(|cause| format!("cannot handle signals: {cause}"));
    let (mut interrupt, mut terminate) = (
        listen(SignalKind::interrupt())?,
        listen(SignalKind::terminate())?,
    );
    let (sender, receiver) = oneshot::channel::<()>();
    tokio::runtime::Handle::current().spawn(async move {
        let mut sender = Some(sender);
        loop {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if sender.take().is_none() {
                // `process::exit` would destroy RocksDB's globals while its threads use them.
                signal_hook::low_level::exit(1);
            }
            tracing::info!("{notice}; a second signal exits at once");
        }
    });
    Ok(async { receiver.await.unwrap_or_default() })
}

fn counts(status: &JobStatus) -> String {
    let mut text = format!(
        "{} rows in, {} out",
        HumanCount(status.rows_in),
        HumanCount(status.rows_out)
    );
    for (count, what) in status.dropped() {
        text += &format!(", {} {what}", HumanCount(count));
    }
    text
}

fn summary(status: &JobStatus) -> String {
    match status.phase {
        Phase::Restoring => format!(
            "restoring state, {} records left",
            HumanCount(status.restore_remaining)
        ),
        Phase::Running => {
            let rate = HumanCount(status.rows_per_second as u64);
            let mut text = format!(
                "{}, {rate}/s, lag {}, state {}",
                counts(status),
                status
                    .known_lag()
                    .map_or("unknown".to_owned(), |lag| HumanCount(lag).to_string()),
                HumanBytes(status.state_bytes)
            );
            if status.is_replaying {
                text += ", muted up to Flink's offsets";
            }
            let slowest: Vec<&str> = status
                .sources
                .iter()
                .filter_map(|source| source.slowest_partition.as_deref())
                .collect();
            if !slowest.is_empty() {
                let watermark = status
                    .operators
                    .iter()
                    .filter_map(|operator| operator.watermark)
                    .min();
                text += &format!(
                    ", watermark {} (waits for {})",
                    watermark.map_or("none".to_owned(), clock::format_ms),
                    slowest.join(", ")
                );
            }
            text
        }
        phase => phase.to_string(),
    }
}
