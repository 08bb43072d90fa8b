//! Makes a job of `thalweg-flow run` visible to `list` and the console. The job does not depend on
//! it.

use flow_runtime::catalog::stored::Caveats;
use flow_runtime::job::{Environment, Job, JobStatus, Phase};
use flow_runtime::runner::RunningJob;
use flow_state::cluster::ClusterConfig;
use flow_state::names::status_topic;
use flow_state::{Error, Result, clock, to_json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::pace::Pace;
use super::registry::{REPORT_INTERVAL, Registry, Report, foreground_key, process_name};

/// Reports a job until it is closed. The last report of a process that is killed expires.
pub(crate) struct Announcement {
    status: watch::Sender<JobStatus>,
    warnings: watch::Sender<(Vec<String>, Caveats)>,
    /// None for a job that keeps nothing in a cluster.
    task: Option<JoinHandle<()>>,
}

impl Announcement {
    pub(crate) fn start(job: &Job, environment: &Environment) -> Self {
        let (status, updates) = watch::channel(JobStatus::default());
        let (warnings, warned) = watch::channel(Default::default());
        let name = job.name.clone();
        let home = job.clone().in_cluster(&environment.cluster);
        let task = home.home(&environment.cluster).map(|home| {
            let topics = [job.topics(&home), job.input_topics(&home)].map(Vec::from_iter);
            environment.runtime.spawn(async move {
                if let Err(error) = announce(&home, &name, &topics, updates, warned).await {
                    tracing::error!(
                        "job '{name}' runs, but `list` and the console do not show it: {error}"
                    );
                }
            })
        });
        Self {
            status,
            warnings,
            task,
        }
    }

    pub(crate) fn update(&self, status: &JobStatus, job: &RunningJob) {
        self.warnings.send_replace((job.warnings(), job.caveats()));
        self.status.send_replace(JobStatus {
            error: status.error.as_ref().and(job.reported_error()),
            ..status.clone()
        });
    }

    pub(crate) async fn close(self) {
        drop(self.status);
        if let Some(task) = self.task {
            // An outage does not hold up the exit.
            let _ = timeout(REPORT_INTERVAL, task).await;
        }
    }
}

async fn announce(
    home: &ClusterConfig,
    job: &str,
    [topics, inputs]: &[Vec<String>; 2],
    mut updates: watch::Receiver<JobStatus>,
    warnings: watch::Receiver<(Vec<String>, Caveats)>,
) -> Result<()> {
    // A job that is refused must not replace the report of the process that owns its name.
    let has_claimed =
        |status: &JobStatus| matches!(status.phase, Phase::Restoring | Phase::Running);
    if updates.wait_for(has_claimed).await.is_err() {
        return Ok(());
    }
    let (key, worker, mut registry) = (foreground_key(job), process_name(), None);
    let (mut pace, mut is_urgent) = (Pace::default(), true);
    loop {
        let (warned, caveats) = warnings.borrow().clone();
        let report = Report {
            worker: worker.clone(),
            revision: 0,
            reported_at_ms: clock::now_ms(),
            log: Vec::new(),
            leftover: None,
            upgrade: None,
            warnings: warned,
            topics: topics.clone(),
            inputs: Some(inputs.clone()),
            caveats,
            status: updates.borrow().clone(),
        }
        .rounded();
        let is_due = pace.is_due(is_urgent, || report.clone().contents());
        let written = async {
            if !is_due {
                return Ok(());
            }
            let registry = match &mut registry {
                Some(registry) => registry,
                empty @ None => {
                    let connected = Registry::new(home.connect().await?.client);
                    connected.create_topic(status_topic()).await?;
                    empty.insert(connected)
                }
            };
            registry
                .report(&[(key.clone(), Some(to_json(&report)))])
                .await
        };
        match written.await {
            Ok(()) | Err(Error::Interrupted(_)) => {}
            Err(error) => return Err(error),
        }
        let phase = report.status.phase;
        let change = updates
            .wait_for(|status| status.phase != phase || warnings.borrow().1 != report.caveats);
        is_urgent = match timeout(REPORT_INTERVAL / 4, change).await {
            Ok(Err(_)) => break,
            waited => waited.is_ok(),
        };
    }
    // The report of a failure stays, for the queries of the job's tables.
    let has_failed = updates.borrow().phase == Phase::Failed;
    if let Some(registry) = registry.as_mut().filter(|_| !has_failed) {
        // If this fails, the report expires.
        let _ = registry.write(status_topic(), &key, None).await;
    }
    Ok(())
}
