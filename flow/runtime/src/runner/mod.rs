//! A job's thread: claims the job, restores its state, runs it, and restarts it after an outage.

mod allocators;
mod committer;
mod dropped;
mod inputs;
mod load;
mod pipeline;
mod recent;
mod takeover;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use flow_connect::tables::catalog_tables;
use flow_connector_api::table::Context;
use flow_kafka::table as kafka;
use flow_state::cluster::Cluster;
use flow_state::epoch::Epoch;
use flow_state::names::topic_name;
use flow_state::{Error, LocalStore, MemoryBudget, Result, clock};
use thalweg_model::backoff::Backoff;
use tokio::sync::watch;

use crate::connector_file::Claim;
use crate::handover::replay::Replay;
use crate::job::{Control, Environment, Job, JobStatus, Phase};
use crate::result_topics;
use crate::state::changelog::{self, Changelog};
use crate::state::groups::ForeignGroups;
use crate::state::manifest::Manifest;
use crate::state::owner::Owner;
use crate::state::tables;
use allocators::return_memory_promptly;
use committer::Committer;
use pipeline::Pipeline;
use recent::Recent;
use takeover::Takeover;

/// Also gives a successor, which has just fenced this runner, the time to record its claim.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Each claim adds to the changelog, so the pause doubles up to this while a job cannot open its
/// tables.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Tombstones per transaction when an upgrade drops a state.
const DROPPED_KEYS_MAX: usize = 50_000;
/// Expressions are evaluated recursively.
pub const STACK_BYTES: usize = 32 << 20;

/// A job on a thread of its own.
pub struct RunningJob {
    #[doc(hidden)]
    pub stop: Arc<AtomicBool>,
    status: watch::Receiver<JobStatus>,
    recent: Mutex<Recent>,
    thread: JoinHandle<()>,
}

impl RunningJob {
    /// Starts or resumes a job.
    pub fn start(job: Job, environment: Environment) -> Result<Self> {
        Self::start_from(None, job, environment)
    }

    /// Starts or resumes a job with the store of its standby, if this process has one.
    #[doc(hidden)]
    pub fn start_from(
        standby: Option<LocalStore>,
        job: Job,
        environment: Environment,
    ) -> Result<Self> {
        // A program that embeds the worker may have no subscriber.
        crate::log::start()?;

        let stop = Arc::new(AtomicBool::new(false));
        let (sender, status) = watch::channel(JobStatus::default());
        let control = Control {
            stop: Arc::clone(&stop),
            status: sender,
        };
        let runner = Runner {
            job: job.in_cluster(&environment.cluster),
            environment,
            standby,
            control,
            token: fastrand::u64(..),
            has_connected: false,
            has_claimed: false,
            groups: ForeignGroups::default(),
        };
        let thread = thread::Builder::new()
            .name("job".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(|| runner.run());
        Ok(Self {
            stop,
            status,
            recent: Mutex::default(),
            thread: thread.map_err(|cause| format!("cannot start a thread: {cause}"))?,
        })
    }

    /// The latest snapshot. Its rates are averages over the recent calls.
    pub fn status(&self) -> JobStatus {
        let mut status = self.status.borrow().clone();
        if let Ok(mut recent) = self.recent.lock() {
            recent.average(clock::now(), &mut status);
        }
        status
    }

    /// Asks the job to commit what it has read and end.
    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
        self.thread.thread().unpark();
    }

    /// Whether the status is final and the local store is closed.
    pub fn has_ended(&self) -> bool {
        self.status.has_changed().is_err()
    }

    /// Waits until the job [has ended](Self::has_ended). Cancel safe.
    pub async fn ended(&self) {
        let mut status = self.status.clone();
        while status.changed().await.is_ok() {}
    }
}

/// The state that a job's thread keeps across restarts.
struct Runner {
    job: Job,
    environment: Environment,
    /// The store of the job's standby, until the first restore. It is closed before `control` shows
    /// that the job has ended.
    standby: Option<LocalStore>,
    control: Control,
    token: u64,
    has_connected: bool,
    has_claimed: bool,
    groups: ForeignGroups,
}

impl Runner {
    fn run(mut self) {
        let result = catch_unwind(AssertUnwindSafe(|| self.run_with_restarts()));
        let (phase, error) = match result {
            Ok(Ok(phase)) => (phase, None),
            Ok(Err(Error::Stopped)) => (Phase::Stopped, None),
            Ok(Err(error)) => (Phase::Failed, Some(error.to_string())),
            Err(_) => (
                Phase::Failed,
                Some("internal error: the job panicked; the log has the details".to_owned()),
            ),
        };
        self.control
            .status
            .send_modify(|status| (status.phase, status.error) = (phase, error));
    }

    fn run_with_restarts(&mut self) -> Result<Phase> {
        let mut pause = Duration::ZERO;
        while !self.control.should_stop() {
            match self.attempt() {
                // A cluster that has never responded is more likely a wrong address than an outage.
                Err(Error::Interrupted(cause)) if self.has_connected => {
                    if self.control.status.borrow().error.as_ref() != Some(&cause) {
                        tracing::error!(
                            "job '{}' was interrupted and restarts from its last commit: {cause}",
                            self.job.name
                        );
                    }
                    pause = match self.control.status.borrow().phase {
                        Phase::Restoring => {
                            Backoff::new(RESTART_PAUSE, RESTART_PAUSE_MAX).after(pause)
                        }
                        _ => RESTART_PAUSE,
                    };
                    self.control.status.send_modify(|status| {
                        *status = JobStatus {
                            error: Some(cause),
                            restarts: status.restarts + 1,
                            ..JobStatus::default()
                        };
                    });
                    self.control.sleep(pause);
                }
                result => return result,
            }
        }
        Ok(Phase::Stopped)
    }

    fn attempt(&mut self) -> Result<Phase> {
        let runtime = self.environment.runtime.clone();
        let memory = self.job.memory.unwrap_or(self.environment.memory);
        if memory.is_tight() {
            return_memory_promptly();
        }
        let policy = self.environment.policy.clone();
        self.job.operators.load(&self.job.name, policy, memory)?;
        let home = self
            .job
            .home(&self.environment.cluster)
            .map(|config| runtime.block_on(config.connect()))
            .transpose()?;
        let mut job = self.job.clone();
        let (store, mut changelog) = match &home {
            Some(home) => {
                self.has_connected = true;
                let (store, changelog, manifest) =
                    runtime.block_on(self.take_over(home, memory))?;
                manifest.apply_to(Arc::make_mut(&mut job.plan));
                (store, Some(changelog))
            }
            None => (LocalStore::temporary(memory)?, None),
        };
        let store = Arc::new(store);
        if let (Some(connector), Some(home)) = (&self.job.connector, &home) {
            let claim = Claim {
                client: Arc::clone(&home.client),
                modules: home.extended_client()?,
                changelog: changelog.take().expect("a job with a cluster has one"),
                store,
                token: self.token,
            };
            let (job, environment) = (&self.job, &self.environment);
            return runtime.block_on(crate::connector_file::run(
                job,
                connector,
                environment,
                claim,
                &self.control,
            ));
        }
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let plan = &self.job.plan;
        let context = Context {
            runtime: runtime.clone(),
            job: self.job.name.clone(),
            home,
            defaults: self.environment.cluster.clone(),
            generation: changelog.as_ref().map(Changelog::generation),
            threads: self.environment.threads.unwrap_or_else(|| {
                self.job
                    .plan
                    .settings
                    .parallelism
                    .unwrap_or(1)
                    .clamp(1, cores)
            }),
            input_bytes: memory.input() / plan.sources.len().max(catalog_tables(plan)).max(1),
            zone: self.job.plan.settings.zone,
        };
        if let Some(changelog) = &mut changelog {
            let takeover = Takeover {
                job: &job,
                context: &context,
                control: &self.control,
                memory,
            };
            takeover.prepare(&store, changelog)?;
        }

        let owner = context.home.as_ref().map(|home| Owner {
            client: Arc::clone(&home.client),
            job: job.name.clone(),
            token: self.token,
        });
        let result = thread::scope(|scope| {
            let committer = Committer::start(scope, runtime, &store, changelog)?;
            Pipeline::open(&job, &context, Arc::clone(&store), committer, memory)?
                .owned_by(owner)?
                .with_replay(Replay::restore(&job.plan, &store)?)?
                .run(&context, &self.control)
        });
        result.map_err(|error| match error {
            Error::Failed(cause) if store.is_damaged() => Error::Interrupted(cause),
            other => other,
        })
    }

    async fn take_over(
        &mut self,
        home: &Cluster,
        memory: MemoryBudget,
    ) -> Result<(LocalStore, Changelog, Manifest)> {
        let (client, name) = (&home.client, &self.job.name);
        // These checks come before the claim: neither a zombie nor a different job of this name may
        // fence the rightful runner.
        if self.has_claimed && changelog::read_owner(client, name).await? != Some(self.token) {
            return Err(Error::Fenced);
        }
        changelog::check_not_lost(client, name).await?;
        let manifest = self.job.manifest();
        let stored = changelog::read_manifest(client, name).await?;
        manifest.continue_from(stored.as_ref(), name)?;

        self.job.operators.create_topics(client).await?;
        let mut tables = tables::of(&self.job.plan, home, &self.environment.cluster).await?;
        result_topics::open(client, &self.job, &mut tables, stored.is_some()).await?;
        self.control.check_stop()?;
        let connector = self.job.connector.as_ref();
        let timeout = kafka::transaction_timeout(&self.job.plan, &home.config)?
            .max(connector.and_then(|connector| connector.transaction_timeout()));
        let groups = self.groups.clone();
        let (mut changelog, stored) =
            Changelog::claim(client, name, self.token, &tables, timeout, groups).await?;
        self.has_claimed = true;
        let manifest = manifest.continue_from(stored.as_ref(), name)?;
        let action = if stored.is_some() {
            "resumes from"
        } else {
            "commits to"
        };
        tracing::info!("job '{name}' {action} topic '{}'", topic_name(name));
        let progress = |remaining| {
            self.control.status.send_modify(|status| {
                (status.phase, status.restore_remaining) = (Phase::Restoring, remaining)
            });
            self.control.check_stop()
        };
        let store = changelog
            .restore(
                self.standby.take(),
                &self.environment.state_directory.join(name),
                memory,
                progress,
            )
            .await?;
        changelog.set_manifest(manifest.clone());
        for prefix in &manifest.dropped {
            drop_state(&mut changelog, &store, prefix).await?;
        }
        Ok((store, changelog, manifest))
    }
}

async fn drop_state(changelog: &mut Changelog, store: &LocalStore, prefix: &[u8]) -> Result<()> {
    let mut from = prefix.to_vec();
    loop {
        let keys = store.keys(prefix, &from, DROPPED_KEYS_MAX)?;
        let Some(last) = keys.last() else {
            return Ok(());
        };
        from.clone_from(last);
        let epoch = Epoch {
            checkpoints: keys.into_iter().map(|key| (key, None)).collect(),
            ..Epoch::default()
        };
        changelog.commit_state(&epoch, store).await?;
    }
}
