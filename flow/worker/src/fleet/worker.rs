//! A worker runs the deployed jobs that the group assigns to it, follows others, and reports on
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_runtime::catalog::stored::Caveats;
use flow_runtime::change::UpgradeStatus;
use flow_runtime::job::{Environment, JobStatus, OperatorLog, Phase, check_name};
use flow_runtime::runner::{RunningJob, remove_drafts};
use flow_runtime::state::compacted::CompactedMap;
use flow_state::names::{jobs_topic, pool};
use flow_state::{Error, LocalStore, Result, clock, directory};
use thalweg_client::{ClientError, GroupConfig, MemberState, Membership};
use thalweg_model::ErrorCode;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::assignor::{Assignment, Assignor, Copies, Role, Runnable, Warmth};
use super::following::{Follower, Following};
use super::history::Event;
use super::metrics::Snapshot;
use super::pace::Pace;
use super::registry::{Deployment, REPORT_INTERVAL, Registry, Report};
use super::reporter::{self, Update};
use super::requests;
use super::standby::Standby;
use super::upkeep::keep_tables;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const TICK: Duration = Duration::from_millis(100);
const IDLE_TICK: Duration = Duration::from_millis(500);
/// The pause before a failed job runs again. By then a worker that was fenced has learned that the
/// job is no longer its own.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Reports that wait for the brokers. When the queue is full, a job is reported later.
const REPORTS_MAX: usize = 256;

type Deployments = BTreeMap<String, Deployment>;

/// The settings of a worker.
pub(crate) struct WorkerConfig {
    pub(crate) id: String,
    pub(crate) session_timeout: Duration,
    pub(crate) keeps_standbys: bool,
    pub(crate) environment: Environment,
    pub(crate) metrics: watch::Sender<Snapshot>,
}

/// One revision of a job on this worker.
struct Task {
    revision: i64,
    /// None once it has ended.
    running: Option<RunningJob>,
    /// Its error quotes no record.
    status: JobStatus,
    /// That error in full, for the worker's own log.
    cause: Option<String>,
    upgrade: Option<UpgradeStatus>,
    log: Arc<OperatorLog>,
    ended: Instant,
    /// What is reported at once when it changes: the phase, the caveats, and whether there is an error.
    reported: Option<(Phase, Caveats, bool)>,
    pace: Pace,
    caveats: Caveats,
    /// Only a view follows its inputs.
    following: Option<Following>,
    inputs: Vec<String>,
    /// The last one in its history.
    event: Option<Event>,
    leftover: Option<String>,
    warnings: Vec<String>,
    topics: Vec<String>,
}

/// The deployments that a worker knows, and the jobs and standbys that it runs.
struct Worker {
    config: WorkerConfig,
    deployments: watch::Receiver<Deployments>,
    assigned: Assignment,
    /// Whether it has a session in the group of workers.
    is_member: bool,
    /// Whether it has asked for a rebalance since it got that assignment.
    has_asked: bool,
    /// A job has a task or a standby, never both: they use the same store.
    tasks: BTreeMap<String, Task>,
    standbys: BTreeMap<String, Standby>,
    copies: watch::Sender<Copies>,
    reports: mpsc::Sender<Update>,
    follower: Arc<Follower>,
    /// The [earlier text](Deployment::earlier_text) of each job when this worker started. A record
    /// that arrives later is a new job, whatever it claims.
    earlier_texts: BTreeMap<String, String>,
}

/// Works until `shutdown`, then commits all jobs and leaves the group.
pub(crate) async fn run(config: WorkerConfig, shutdown: impl Future<Output = ()>) -> Result<()> {
    let client = config.environment.cluster.connect().await?.client;
    let registry = Registry::new(Arc::clone(&client));
    registry.create_topics().await?;
    tokio::pin!(shutdown);
    tokio::select! {
        biased;
        () = &mut shutdown => return Ok(()),
        ended = super::old_workers::await_none(&registry) => ended?,
    }
    let jobs = registry.read(jobs_topic()).await?;
    let (deployments, runnable) = (watch::Sender::default(), watch::Sender::default());
    publish(&jobs, &deployments, &runnable);
    let upkeep = keep_tables(Arc::clone(&client), deployments.subscribe()).await;

    let group = GroupConfig {
        group: pool().workers_group(),
        protocol_type: "thalweg-flow",
        protocol_name: "sticky",
        session_timeout: config.session_timeout,
        heartbeat_interval: HEARTBEAT_INTERVAL.min(config.session_timeout / 4),
    };
    let copies = watch::Sender::default();
    let assignor = Assignor {
        runnable: runnable.subscribe(),
        copies: copies.subscribe(),
        keeps_standbys: config.keeps_standbys,
    };
    let join = || Membership::join(Arc::clone(&client), group.clone(), assignor.clone());
    let mut membership = join();
    let state_directory = config.environment.state_directory.clone();
    let mut changes = runnable.subscribe();
    let (reports, queue) = mpsc::channel(REPORTS_MAX);
    let reporter = config
        .environment
        .runtime
        .spawn(reporter::run(registry, queue));
    tracing::info!("worker '{}' is ready", config.id);
    let cluster = config.environment.cluster.clone();
    let server = requests::Server::new(config.id.clone(), Arc::clone(&client), cluster);
    let mut background = tokio::task::JoinSet::new();
    background.spawn_on(upkeep, &config.environment.runtime);
    let earlier_text = |name: &String| {
        Some((
            name.clone(),
            jobs.get::<Deployment>(name).ok()??.earlier_text(),
        ))
    };
    let mut worker = Worker {
        earlier_texts: jobs.keys().filter_map(earlier_text).collect(),
        follower: Follower::new(Arc::clone(&client), &config.environment, &config.id),
        config,
        deployments: deployments.subscribe(),
        assigned: Assignment::default(),
        is_member: false,
        has_asked: false,
        tasks: BTreeMap::new(),
        standbys: BTreeMap::new(),
        copies,
        reports,
    };

    let snapshots = worker.config.metrics.subscribe();
    let following = follow(
        jobs,
        server,
        &deployments,
        &runnable,
        snapshots,
        &state_directory,
    );
    tokio::pin!(following);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let result = loop {
        tokio::select! {
            () = &mut shutdown => break Ok(()),
            error = &mut following => break Err(error),
            state = membership.changed() => match state {
                MemberState::Assigned(assignment) => {
                    (worker.assigned, worker.has_asked) = (Assignment::decode(&assignment), false);
                    worker.is_member = true;
                }
                // Standbys only read, so they go on, and count in the next rebalance.
                MemberState::Unassigned => worker.lose_session(),
                // An outage of the identity provider passes, as one of the brokers does.
                MemberState::Failed(error) if matches!(*error, ClientError::Token(_)) => {
                    tracing::warn!("cannot join group '{}', retrying: {error}", group.group);
                    worker.lose_session();
                    sleep(HEARTBEAT_INTERVAL).await;
                    membership = join();
                }
                MemberState::Failed(error) if error.code() == Some(ErrorCode::InvalidSessionTimeout) => {
                    break Err(format!("{error}: --session-timeout must be between the brokers' group.min.session.timeout.ms and group.max.session.timeout.ms").into());
                }
                MemberState::Failed(error) => break Err(error.to_string().into()),
            },
            _ = changes.changed() => membership.rejoin(),
            _ = ticks.tick() => {}
        }
        worker.reconcile();
        if worker.is_idle() {
            ticks.reset_after(IDLE_TICK);
        }
        if worker.has_warm_target() && !std::mem::replace(&mut worker.has_asked, true) {
            membership.rejoin();
        }
    };
    (worker.assigned, worker.is_member) = (Assignment::default(), false);
    while !worker.standbys.is_empty() || worker.tasks.values().any(|task| task.running.is_some()) {
        worker.reconcile();
        ticks.tick().await;
    }
    drop(worker);
    // Reports are advisory, so an outage does not hold up the exit.
    let _ = timeout(REPORT_INTERVAL, reporter).await;
    membership.leave().await;
    result
}

/// Follows the jobs topic through outages.
async fn follow(
    mut jobs: CompactedMap,
    mut server: requests::Server,
    deployments: &watch::Sender<Deployments>,
    runnable: &watch::Sender<Runnable>,
    mut snapshots: watch::Receiver<Snapshot>,
    state_directory: &Path,
) -> Error {
    let mut deleted = BTreeSet::new();
    loop {
        server.update(&jobs);
        deleted.extend(std::mem::take(&mut jobs.removed));
        // `delete` waits neither for a standby nor for a task that has not reported yet.
        let is_closed = |now: &Snapshot, name: &String| {
            now.jobs.iter().all(|it| it.0 != *name) && now.standbys.iter().all(|it| it.0 != *name)
        };
        // A job that was deployed again finds out itself that the store is not its own.
        deleted.retain(|name| !deployments.borrow().contains_key(name));
        let closed =
            Vec::from_iter(deleted.extract_if(.., |it| is_closed(&snapshots.borrow(), it)));
        for name in closed {
            remove_local_state(state_directory, &name).await;
        }
        let advanced = tokio::select! {
            advanced = jobs.advance() => advanced,
            _ = snapshots.wait_for(|now| deleted.iter().any(|it| is_closed(now, it))) => continue,
        };
        match advanced {
            Ok(_) => publish(&jobs, deployments, runnable),
            Err(Error::Interrupted(cause)) => {
                tracing::warn!("cannot read topic '{}', retrying: {cause}", jobs_topic());
                sleep(REPORT_INTERVAL).await;
            }
            Err(error) => return error,
        }
    }
}

async fn remove_local_state(state_directory: &Path, job: &str) {
    let Ok(path) = check_name(job).map(|name| state_directory.join(name)) else {
        return;
    };
    let removal = tokio::task::spawn_blocking(move || {
        directory::remove_stores(&path).and_then(|()| remove_drafts(&path))
    });
    if let Ok(Err(error)) = removal.await {
        tracing::warn!("deleted job '{job}': {error}");
    }
}

fn publish(
    jobs: &CompactedMap,
    deployments: &watch::Sender<Deployments>,
    runnable: &watch::Sender<Runnable>,
) {
    let mut active = Deployments::new();
    for name in jobs.keys().filter(|it| requests::job_of(it).is_none()) {
        match jobs.get::<Deployment>(name) {
            Ok(deployment) => active.extend(
                deployment
                    .filter(|job| !job.is_paused)
                    .map(|job| (name.clone(), job)),
            ),
            Err(error) => tracing::warn!("topic '{}': {error}", jobs_topic()),
        }
    }
    runnable.send_replace(Runnable {
        offset: jobs.next_offset(),
        jobs: active.keys().cloned().collect(),
    });
    deployments.send_replace(active);
}

impl Worker {
    fn lose_session(&mut self) {
        self.assigned.jobs.clear();
        self.is_member = false;
    }

    /// Stops, starts and reports tasks and standbys until they match the assignment. Never waits.
    fn reconcile(&mut self) {
        self.update_tasks();
        let promoted = self.update_standbys();
        self.start_missing(promoted);

        let (tasks, standbys) = (self.tasks.iter(), || self.standbys.iter());
        let copies = standbys().map(|(name, it)| (name.clone(), it.warmth()));
        self.copies.send_replace(copies.collect());
        self.config.metrics.send_replace(Snapshot {
            ready_at: self.is_member.then(clock::now),
            jobs: tasks
                .map(|(name, it)| (name.clone(), it.status.clone()))
                .collect(),
            standbys: standbys()
                .map(|(name, it)| (name.clone(), it.status()))
                .collect(),
        });
    }

    fn update_tasks(&mut self) {
        let deployments = self.deployments.borrow();
        self.tasks.retain(|name, task| {
            let is_wanted = self.assigned.jobs.contains(name)
                && deployments
                    .get(name)
                    .is_some_and(|job| job.revision == task.revision);
            task.update(is_wanted);
            task.report(name, &self.config.id, &self.reports);
            task.running.is_some()
                || (is_wanted && !task.should_restart(self.config.session_timeout))
        });
    }

    /// Returns the stores of the standbys whose jobs now start here.
    fn update_standbys(&mut self) -> BTreeMap<String, LocalStore> {
        let deployments = self.deployments.borrow();
        let ended = self.standbys.extract_if(.., |name, standby| {
            let is_current = deployments
                .get(name)
                .is_some_and(|job| job.revision == standby.revision);
            let role = self.assigned.followed.get(name).filter(|_| is_current);
            if is_current && self.assigned.jobs.contains(name) {
                standby.promote();
            } else if role.is_none() {
                standby.close();
            }
            standby.report(name, role.copied(), &self.config.id, &self.reports);
            standby.has_ended()
        });
        ended
            .filter_map(|(name, standby)| Some((name, standby.into_store()?)))
            .collect()
    }

    fn start_missing(&mut self, mut promoted: BTreeMap<String, LocalStore>) {
        let environment = &self.config.environment;
        for (name, deployment) in self.deployments.borrow().iter() {
            if self.tasks.contains_key(name) || self.standbys.contains_key(name) {
                continue;
            }

            let store = promoted.remove(name);
            if self.assigned.jobs.contains(name) {
                let environment = &Environment {
                    keeps_all_files: self.earlier_texts.get(name)
                        == Some(&deployment.text_digest()),
                    ..environment.clone()
                };
                let task = Task::start(name, deployment, environment, store, &self.follower);
                self.tasks.insert(name.clone(), task);
                crate::container::check_budget(environment.memory.operator(), self.tasks.len());
            } else if let Some(role) = self.assigned.followed.get(name) {
                // If the promotion was revoked, the new standby opens this store again.
                drop(store);
                tracing::info!("following job '{name}' as its {}", role.name());
                let standby = Standby::start(name, deployment, environment);
                self.standbys.insert(name.clone(), standby);
            }
        }
    }

    /// Whether nothing is starting, stopping or processing rows.
    fn is_idle(&self) -> bool {
        let deployments = self.deployments.borrow();
        let is_current = |name: &str, revision| {
            deployments
                .get(name)
                .is_some_and(|it| it.revision == revision)
        };
        self.tasks.iter().all(|(name, it)| {
            it.pace.is_quiet && self.assigned.jobs.contains(name) && is_current(name, it.revision)
        }) && self.standbys.iter().all(|(name, it)| {
            self.assigned.followed.get(name) == Some(&Role::Standby)
                && is_current(name, it.revision)
        })
    }

    /// Whether the next rebalance can move a job here.
    fn has_warm_target(&self) -> bool {
        self.copies.borrow().iter().any(|(name, warmth)| {
            *warmth == Warmth::Warm && self.assigned.followed.get(name) == Some(&Role::Target)
        })
    }
}

impl Task {
    fn start(
        name: &str,
        deployment: &Deployment,
        environment: &Environment,
        standby: Option<LocalStore>,
        follower: &Arc<Follower>,
    ) -> Self {
        let (mut inputs, mut following) = (Vec::new(), None);
        let (mut log, mut leftover, mut topics) = (Arc::default(), None, Vec::new());
        let plan = || {
            let mut job = deployment.script.plan(Some(name))?;
            job.change = deployment.change.clone();
            job.starts_over = deployment.must_start_over();
            job.previous = deployment
                .previous
                .as_ref()
                .and_then(|it| it.plan_again(name).ok())
                .map(Arc::new);
            Ok::<_, Error>(job)
        };
        // Otherwise one script could end each worker in turn.
        let started = catch_unwind(plan)
            .unwrap_or_else(|_| Err("internal error: the planner panicked".to_owned().into()))
            .inspect(|job| {
                log = Arc::clone(&job.operators.log);
                topics.extend(job.topics(&environment.cluster));
                leftover = deployment.script.leftover(name);
                inputs.extend(job.input_topics(&environment.cluster));
                following = job
                    .is_view()
                    .then(|| follower.start(job, deployment, &inputs));
            })
            .and_then(|job| RunningJob::start(standby, job, environment.clone()));
        let (running, status) = match started {
            Ok(running) => (Some(running), JobStatus::default()),
            Err(error) => (
                None,
                JobStatus {
                    phase: Phase::Failed,
                    error: Some(error.to_string()),
                    ..JobStatus::default()
                },
            ),
        };
        Self {
            revision: deployment.revision,
            running,
            cause: status.error.clone(),
            status,
            log,
            ended: clock::now(),
            reported: None,
            pace: Pace::default(),
            caveats: Caveats::default(),
            following,
            inputs,
            event: None,
            upgrade: None,
            leftover,
            warnings: Vec::new(),
            topics,
        }
    }

    fn update(&mut self, is_wanted: bool) {
        self.following.take_if(|_| !is_wanted);
        let Some(running) = &mut self.running else {
            return;
        };
        running.set_outdated(
            self.following
                .as_ref()
                .is_some_and(|it| it.is_outdated(running.upgrade().is_some())),
        );
        let has_ended = running.has_ended();
        // The status of the previous version must not pass for that of the new one.
        let upgrade = running.upgrade();
        // The rates of a job also change without a new status, until they have fallen to zero.
        if running.take_status_change() || !self.pace.is_quiet {
            let status = running.status();
            // Commands take the report of a job's end to mean that its store is closed.
            if has_ended
                || matches!(
                    status.phase,
                    Phase::Starting | Phase::Restoring | Phase::Running
                )
            {
                self.status = status;
                self.cause = self.status.error.take();
                self.status.error = self.cause.as_ref().and(running.reported_error());
            }
        }
        self.warnings = running.warnings();
        self.caveats = running.caveats();
        self.upgrade = running.upgrade().or(upgrade);
        if let Some(following) = &self.following {
            following.note(
                &self.status,
                self.upgrade.as_ref(),
                running.bad_record(),
                running.has_altered_input(),
            );
        }
        if has_ended {
            (self.running, self.ended) = (None, clock::now());
        } else if !is_wanted {
            running.stop();
        }
    }

    fn should_restart(&self, session_timeout: Duration) -> bool {
        match self.status.phase {
            Phase::Finished => false,
            Phase::Failed if self.following.as_ref().is_some_and(Following::is_checking) => false,
            Phase::Failed => self.ended.elapsed() > RETRY_PAUSE.max(session_timeout * 2),
            _ => true,
        }
    }

    fn to_report(&self, worker: &str) -> Report {
        let obstacle = self.following.as_ref().and_then(Following::obstacle);
        let report = Report {
            worker: worker.to_owned(),
            revision: self.revision,
            reported_at_ms: clock::now_ms(),
            log: self.log.latest(),
            leftover: self.leftover.clone(),
            upgrade: self.upgrade.clone(),
            caveats: Caveats {
                is_outdated: obstacle.is_some(),
                ..self.caveats.clone()
            },
            warnings: obstacle.into_iter().chain(self.warnings.clone()).collect(),
            topics: self.topics.clone(),
            inputs: Some(self.inputs.clone()),
            status: self.status.clone(),
        };
        report.rounded()
    }

    fn report(&mut self, name: &str, worker: &str, reports: &mpsc::Sender<Update>) {
        let Ok(slot) = reports.try_reserve() else {
            return;
        };
        let phase = self.status.phase;
        let has_changed = self.reported.as_ref().is_none_or(|it| it.0 != phase);
        let now = Some((phase, self.caveats.clone(), self.status.error.is_some()));
        let mut pace = std::mem::take(&mut self.pace);
        let is_due = pace.is_due(self.reported != now, || self.to_report(worker).contents());
        (self.pace, self.reported) = (pace, now);
        if is_due {
            let is_new =
                |event: &Event| self.event.as_ref().is_none_or(|last| !last.is_like(event));
            let event = Event::of(&self.status, worker).filter(is_new);
            self.event = event.clone().or(self.event.take());
            slot.send(Update::Job(
                name.to_owned(),
                Box::new(self.to_report(worker)),
                event,
            ));
            if has_changed {
                match &self.cause {
                    Some(error) => tracing::error!("job '{name}' {phase}: {error}"),
                    None => tracing::info!("job '{name}' {phase}"),
                }
            }
        }
    }
}
