//! A thread that keeps a copy of the state of a job that runs on another worker.

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use flow_runtime::job::{Environment, Job};
use flow_runtime::runner::STACK_BYTES;
use flow_runtime::script::Script;
use flow_runtime::state::follower::{Follower, ROUND_MAX};
use flow_state::{Error, LocalStore, Result, clock};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;

use super::assignor::{Role, Warmth};
use super::pace::Pace;
use super::registry::{Deployment, StandbyReport, StandbyStatus, standby_key};
use super::reporter::Update;

/// A restore of so many offsets takes a few milliseconds.
const WARM_LAG_MAX: u64 = 10_000;
/// Each large commit leaves a copy behind for a moment, and an idle one reports once in a round.
const WARM_AGE_MAX: Duration = ROUND_MAX.saturating_mul(2);
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// What a standby's thread shares with its worker.
#[derive(Default)]
struct Progress {
    status: StandbyStatus,
    warm_at: Option<Instant>,
}

/// Follows one revision of a job.
pub(super) struct Standby {
    pub(super) revision: i64,
    progress: watch::Receiver<Progress>,
    /// A message makes the thread return its store. Without a sender, the thread closes it.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Option<LocalStore>>>,
    reported: Option<Role>,
    pace: Pace,
}

impl Standby {
    pub(super) fn start(name: &str, deployment: &Deployment, environment: &Environment) -> Self {
        let (sender, progress) = watch::channel(Progress::default());
        let (stop, stopped) = oneshot::channel();
        let copier = Copier {
            name: name.to_owned(),
            script: deployment.script.clone(),
            environment: environment.clone(),
            progress: sender.clone(),
            follower: None,
        };
        let thread = thread::Builder::new()
            .name("standby".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(|| copier.run(stopped))
            .inspect_err(|cause| {
                note_failure(&sender, name, format!("cannot start a thread: {cause}"))
            });
        Self {
            revision: deployment.revision,
            progress,
            stop: Some(stop),
            thread: thread.ok(),
            reported: None,
            pace: Pace::default(),
        }
    }

    pub(super) fn status(&self) -> StandbyStatus {
        self.progress.borrow().status.clone()
    }

    pub(super) fn warmth(&self) -> Warmth {
        match self.progress.borrow().warm_at {
            Some(at) if at.elapsed() < WARM_AGE_MAX => Warmth::Warm,
            _ => Warmth::Behind,
        }
    }

    /// Asks it to end and to close its store.
    pub(super) fn close(&mut self) {
        self.stop = None;
    }

    /// Asks it to end and to leave its store open for [`Self::into_store`].
    pub(super) fn promote(&mut self) {
        if let Some(stop) = self.stop.take() {
            // A thread that has ended has no store.
            let _ = stop.send(());
        }
    }

    /// Whether it was asked to end, and has.
    pub(super) fn has_ended(&self) -> bool {
        self.stop.is_none() && self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    pub(super) fn into_store(self) -> Option<LocalStore> {
        self.thread?.join().ok()?
    }

    /// Reports it in its role, and withdraws the report of a role that it has lost.
    pub(super) fn report(
        &mut self,
        name: &str,
        role: Option<Role>,
        worker: &str,
        reports: &mpsc::Sender<Update>,
    ) {
        if let Some(lost) = self.reported.take_if(|it| Some(*it) != role) {
            // If the queue is full, the report expires instead.
            let _ = reports.try_send(Update::Standby(standby_key(name, lost), None));
        }

        if let Some(role) = role
            && let Ok(slot) = reports.try_reserve()
            && self.pace.is_due(self.reported.is_none(), || {
                flow_state::to_json(&self.progress.borrow().status)
            })
        {
            let report = StandbyReport {
                worker: worker.to_owned(),
                role,
                revision: self.revision,
                reported_at_ms: clock::now_ms(),
                status: self.status(),
            };
            slot.send(Update::Standby(standby_key(name, role), Some(report)));
            self.reported = Some(role);
        }
    }
}

/// What the thread owns.
struct Copier {
    name: String,
    script: Script,
    environment: Environment,
    progress: watch::Sender<Progress>,
    follower: Option<Follower>,
}

impl Copier {
    fn run(mut self, stopped: oneshot::Receiver<()>) -> Option<LocalStore> {
        let job = self.script.plan(Some(&self.name));
        let job = job
            .inspect_err(|error| note_failure(&self.progress, &self.name, error.to_string()))
            .ok()?;

        let is_promoted = self.environment.runtime.clone().block_on(async {
            tokio::select! {
                biased;
                message = stopped => message.is_ok(),
                () = self.follow_with_retries(&job) => false,
            }
        });
        self.follower.filter(|_| is_promoted)?.into_store()
    }

    async fn follow_with_retries(&mut self, job: &Job) {
        loop {
            if let Err(error) = self.follow(job).await {
                note_failure(&self.progress, &self.name, error.to_string());
                let is_outage = matches!(error, Error::Interrupted(_));
                sleep(if is_outage {
                    OUTAGE_PAUSE
                } else {
                    FAILURE_PAUSE
                })
                .await;
            }
        }
    }

    async fn follow(&mut self, job: &Job) -> Result<()> {
        let environment = &self.environment;
        let follower = match &mut self.follower {
            Some(follower) => follower,
            None => {
                let home = job.home(&environment.cluster);
                let home = home.as_ref().unwrap_or(&environment.cluster);
                self.follower.insert(Follower::new(
                    home.connect().await?.client,
                    &job.name,
                    environment.state_directory.join(&job.name),
                    job.memory.unwrap_or(environment.memory),
                ))
            }
        };

        let note = |lag, state_bytes| {
            self.progress.send_modify(|progress| {
                progress.status = StandbyStatus {
                    lag: Some(lag),
                    state_bytes,
                    error: None,
                };
                if lag <= WARM_LAG_MAX {
                    progress.warm_at = Some(clock::now());
                }
            });
        };
        follower.follow(note).await
    }
}

fn note_failure(progress: &watch::Sender<Progress>, job: &str, error: String) {
    progress.send_modify(|progress| {
        if progress.status.error.as_ref() != Some(&error) {
            tracing::warn!("the standby of job '{job}' cannot follow its changelog: {error}");
        }
        progress.status.error = Some(error);
        (progress.status.lag, progress.warm_at) = (None, None);
    });
}
