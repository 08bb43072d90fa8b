//! A job's thread: claims the job, restores its state, runs it, and restarts it after an outage.

mod allocators;
mod announcer;
mod boundaries;
mod cache_limit;
mod cache_shares;
mod claimant;
mod collectors;
mod committer;
mod draft;
mod dropped;
mod frontier;
mod holdback;
mod inputs;
mod intake;
mod leading_records;
mod load;
mod lookups;
mod outputs;
mod pipeline;
mod predecessor;
mod recent;
mod recorder;
mod spill;
mod staging;
mod stored_keys;
mod sweeper;
mod switch;
mod takeover;
mod upgrade;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use flow_connect::tables::catalog_tables;
use flow_connector_api::table::Context;
use flow_model::exact::{DIGITS_LOST, DIGITS_REMEDY};
use flow_state::allowed_paths::Exemption;
use flow_state::cluster::Cluster;
use flow_state::names::topic_name;
use flow_state::{Error, LocalStore, MemoryBudget, Result, clock, quoting};
use thalweg_model::backoff::Backoff;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::catalog::stored::Caveats;
use crate::change::{Change, Reset, UpgradeStatus, beginning};
use crate::connector_file::Claim;
use crate::handover::replay::Replay;
use crate::job::{BadRecord, Control, Environment, Job, JobStatus, Phase};
use crate::result_topics;
use crate::retention::{Warnings, watch_tables};
use crate::state::changelog::Changelog;
use crate::state::manifest::Manifest;
use crate::state::pending_reset::PendingReset;
use crate::state::tables::{self, PublishedTables};
use allocators::return_memory_promptly;
use announcer::{Announcer, Results};
use claimant::Claimant;
use committer::Committer;
use draft::{Draft, Setting};
use frontier::lower_watermarks;
use outputs::open_sinks;
use pipeline::Pipeline;
use predecessor::{Predecessor, SharedStore};
use recent::Recent;
use sweeper::Sweeper;
use takeover::Takeover;
use upgrade::Upgrade;

pub use draft::remove_drafts;

/// Also gives a successor, which has just fenced this runner, the time to record its claim.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Each claim adds to the changelog, so the pause doubles up to this while a job cannot open its
/// tables.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often a runner looks at the previous version of its job.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Expressions are evaluated recursively.
pub const STACK_BYTES: usize = 32 << 20;

/// A job on a thread of its own.
pub struct RunningJob {
    /// Setting it makes the job commit and end.
    pub stop: Arc<AtomicBool>,
    status: watch::Receiver<JobStatus>,
    upgrade: watch::Receiver<Option<UpgradeStatus>>,
    warnings: Warnings,
    incomplete: watch::Receiver<Option<crate::job::Incomplete>>,
    suspected_losses: watch::Receiver<Vec<String>>,
    caveats: watch::Receiver<Caveats>,
    bad_record: watch::Receiver<Option<BadRecord>>,
    announcer: Announcer,
    recent: Mutex<Recent>,
    thread: JoinHandle<()>,
}

impl RunningJob {
    /// Starts or resumes a job with the store of its standby, if this process has one.
    pub fn start(standby: Option<LocalStore>, job: Job, environment: Environment) -> Result<Self> {
        // A program that embeds the worker may have no subscriber.
        crate::log::start()?;
        environment.connectors.share_secrets();

        let control = Control::default();
        let warnings = control.warnings.clone();
        let bad_record = control.bad_record.subscribe();
        let incomplete = control.incomplete.subscribe();
        let suspected_losses = control.suspected_losses.subscribe();
        let caveats = control.outputs.caveats.subscribe();
        let (stop, status, upgrade) = (
            Arc::clone(&control.stop),
            control.status.subscribe(),
            control.upgrade.subscribe(),
        );
        let announcer = Announcer::new(&control);
        let of_runner = announcer.clone();
        let runner = Runner {
            claimant: Claimant::new(environment.state_directory.join(&job.name), standby),
            to_reset: job.starts_over.then(|| job.clone()),
            job: job.in_cluster(&environment.cluster),
            environment,
            predecessor: None,
            is_predecessor: false,
            store: SharedStore::default(),
            control,
            has_connected: false,
            skips_refused_rows: false,
            outdated: None,
        };
        let thread = thread::Builder::new()
            .name("job".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let _files = Exemption::for_job(runner.environment.keeps_all_files);
                runner.run(&of_runner)
            });
        Ok(Self {
            stop,
            status,
            upgrade,
            warnings,
            incomplete,
            suspected_losses,
            caveats,
            bad_record,
            announcer,
            recent: Mutex::default(),
            thread: thread.map_err(|cause| format!("cannot start a thread: {cause}"))?,
        })
    }

    /// The latest snapshot. Its rates are averages over the recent calls.
    pub fn status(&self) -> JobStatus {
        let mut status = self.status.borrow().clone();
        status.error = status.error.as_deref().map(quoting::plain);
        if let Ok(mut recent) = self.recent.lock() {
            recent.average(clock::now(), &mut status);
        }
        status
    }

    /// Returns the error of its status without the values of records, for users who may not read those.
    pub fn reported_error(&self) -> Option<String> {
        self.status
            .borrow()
            .error
            .as_deref()
            .map(quoting::without_values)
    }

    /// Whether the job has renewed its status or has ended since the last call.
    pub fn take_status_change(&mut self) -> bool {
        let has_changed = self.status.has_changed().unwrap_or(true);
        if has_changed {
            self.status.mark_unchanged();
        }
        has_changed
    }

    /// The progress of a change that the job is preparing.
    pub fn upgrade(&self) -> Option<UpgradeStatus> {
        self.upgrade.borrow().clone()
    }

    /// Returns what needs a person although the job runs, such as rows that will expire.
    pub fn warnings(&self) -> Vec<String> {
        let mut all = [self.warnings.reported(), self.suspected_losses()].concat();
        if self.caveats.borrow().has_lost_digits {
            all.push(format!("the job {DIGITS_LOST}; {DIGITS_REMEDY}"));
        }
        all
    }

    /// Whether the results are incomplete because a column or a key of an input was altered.
    pub fn has_altered_input(&self) -> bool {
        self.incomplete
            .borrow()
            .as_ref()
            .is_some_and(|it| it.has_altered_input)
    }

    /// Returns the losses by compaction that the job could neither repair nor rule out.
    pub fn suspected_losses(&self) -> Vec<String> {
        self.suspected_losses.borrow().clone()
    }

    /// Returns the record at which the job or its replay has last failed.
    pub fn bad_record(&self) -> Option<BadRecord> {
        self.bad_record.borrow().clone()
    }

    /// Returns what the readers of the job's tables are told while it runs.
    pub fn caveats(&self) -> Caveats {
        self.announcer.caveats()
    }

    /// Tells those readers whether an input has changed in a way that the job cannot follow.
    pub fn set_outdated(&self, is_outdated: bool) {
        let flag = &self.announcer.is_outdated;
        flag.send_if_modified(|it| std::mem::replace(it, is_outdated) != is_outdated);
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
    /// The job as it was planned, without the servers of its cluster, until it has started over.
    to_reset: Option<Job>,
    environment: Environment,
    /// It closes its store before `control` shows that the job has ended.
    claimant: Claimant,
    /// The previous version, while this runner prepares the new one.
    predecessor: Option<Predecessor>,
    /// Whether this runner is such a previous version, which never replays.
    is_predecessor: bool,
    /// The store of the version that is running.
    store: SharedStore,
    control: Control,
    has_connected: bool,
    /// Whether this start leaves out the held rows that their sinks refuse.
    skips_refused_rows: bool,
    /// The source whose sinks the next attempt corrects by a replay.
    outdated: Option<usize>,
}

impl Runner {
    fn run(mut self, announcer: &Announcer) {
        let following = self.environment.runtime.spawn(announcer.clone().follow());
        let result = catch_unwind(AssertUnwindSafe(|| self.run_or_fall_back()));
        self.predecessor = None;
        self.control.upgrade.send_replace(None);
        let is_owner = self.has_connected && !matches!(result, Ok(Err(Error::Fenced)));
        let (phase, error) = match result {
            Ok(Ok(phase)) => (phase, None),
            Ok(Err(Error::Stopped)) => (Phase::Stopped, None),
            Ok(Err(Error::Row(_, cause))) => (Phase::Failed, Some(quoting::mark(&cause))),
            Ok(Err(error)) => (Phase::Failed, Some(error.to_string())),
            Err(_) => (
                Phase::Failed,
                Some("internal error: the job panicked; the log has the details".to_owned()),
            ),
        };
        following.abort();
        if is_owner {
            self.environment.runtime.block_on(announcer.close(phase));
        }
        self.control
            .status
            .send_modify(|status| (status.phase, status.error) = (phase, error));
    }

    /// Runs the job. If its new version cannot take over, the previous one goes on.
    fn run_or_fall_back(&mut self) -> Result<Phase> {
        let cause = match self.run_with_restarts() {
            Err(Error::Failed(cause) | Error::Denied(cause)) if self.job.previous.is_some() => {
                cause
            }
            Err(Error::Row(_, cause)) if self.job.previous.is_some() => quoting::mark(&cause),
            result => return result,
        };
        let mut status = UpgradeStatus {
            error: Some(cause.clone()),
            ..UpgradeStatus::default()
        };
        tracing::error!("the upgrade of job '{}' has {status}", self.job.name);
        status.error = Some(quoting::without_values(&cause));
        self.control.upgrade.send_replace(Some(status));
        self.start_predecessor()?;
        while self
            .predecessor
            .as_ref()
            .is_some_and(Predecessor::is_running)
        {
            self.control.check_stop()?;
            self.control.sleep(RESTART_PAUSE);
        }
        Err(Error::Failed(cause))
    }

    /// Starts the previous version, if there is one, and waits until it runs or cannot.
    fn start_predecessor(&mut self) -> Result<()> {
        let Some(previous) = self
            .job
            .previous
            .as_deref()
            .filter(|_| self.predecessor.is_none())
        else {
            return Ok(());
        };
        let mut runner = Self {
            job: previous.clone(),
            to_reset: None,
            environment: self.environment.clone(),
            claimant: self.claimant.for_predecessor(),
            predecessor: None,
            is_predecessor: true,
            store: self.store.clone(),
            control: Control {
                status: self.control.status.clone(),
                warnings: self.control.warnings.clone(),
                outputs: self.control.outputs.clone(),
                incomplete: self.control.incomplete.clone(),
                suspected_losses: self.control.suspected_losses.clone(),
                ..Control::default()
            },
            has_connected: true,
            skips_refused_rows: false,
            outdated: None,
        };
        self.control
            .status
            .send_modify(|status| (status.phase, status.error) = (Phase::Starting, None));
        let predecessor =
            Predecessor::start(Arc::clone(&runner.control.stop), STACK_BYTES, move || {
                let result = runner.run_with_restarts();
                runner
                    .control
                    .status
                    .send_modify(|status| status.phase = Phase::Starting);
                if let Err(Error::Failed(cause) | Error::Denied(cause)) = &result {
                    tracing::warn!(
                        "the previous version of job '{}' does not run: {cause}",
                        runner.job.name
                    );
                }
                result
            })?;
        let is_starting =
            |status: &JobStatus| status.phase != Phase::Running && status.error.is_none();
        while predecessor.is_running() && is_starting(&self.control.status.borrow()) {
            self.control.check_stop()?;
            self.control.sleep(POLL_INTERVAL);
        }
        self.predecessor = Some(predecessor);
        Ok(())
    }

    fn run_with_restarts(&mut self) -> Result<Phase> {
        let mut pause = Duration::ZERO;
        while !self.control.should_stop() {
            self.job.check_credentials(&self.environment.cluster)?;
            let secrets = self.job.secrets()?;
            match self.attempt().map_err(|error| secrets.redact_error(error)) {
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
                // The next version of a job finds the same doubt in the checkpoint.
                Ok(_) if self.outdated.is_some() && !self.is_predecessor => {}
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
        let (mut job, mut context) = (self.job.clone(), self.context(memory));
        let replayed = match self.outdated.take().zip(home.as_ref()) {
            Some((source, home)) => {
                Some((source, self.correct_sinks(source, home, &context, memory)?))
            }
            None => None,
        };
        let mut has_retired_rows = false;
        let (store, mut changelog, sweeper) = match &home {
            Some(home) => {
                self.has_connected = true;
                let (store, changelog, manifest) = self.take_over(home, &context, memory)?;
                manifest.apply_to(Arc::make_mut(&mut job.plan));
                announcer::mark_changes(Arc::make_mut(&mut job.plan), home);
                has_retired_rows = manifest
                    .lineage
                    .as_ref()
                    .is_some_and(crate::state::lineage::Lineage::has_rows_of_retired_source);
                (store, Some(changelog), Sweeper::new(manifest.dropped))
            }
            None if job.change.acts_without_edit() => {
                return Err("it stores no state, so it always starts from the beginning"
                    .to_owned()
                    .into());
            }
            None => (
                Arc::new(LocalStore::temporary(memory)?),
                None,
                Sweeper::default(),
            ),
        };
        self.store.set(&store);
        if let (Some(connector), Some(home)) = (&self.job.connector, &home) {
            let claim = Claim {
                client: Arc::clone(&home.client),
                modules: home.extended_client()?,
                changelog: changelog.take().expect("a job with a cluster has one"),
                store,
                token: self.claimant.token,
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
        (context.home, context.generation) = (home, changelog.as_ref().map(Changelog::generation));
        if let Some(changelog) = &mut changelog {
            let takeover = Takeover {
                job: &job,
                context: &context,
                control: &self.control,
                memory,
            };
            takeover.prepare(&store, changelog)?;
        }

        let owner = context
            .home
            .as_ref()
            .map(|home| self.claimant.owner(home, &job.name));
        let result = thread::scope(|scope| {
            let mut committer = Committer::start(scope, runtime, &store, changelog)?;
            if let Some(owner) = owner.clone() {
                let delivery =
                    holdback::deliver(&job.plan, &context, &store, owner, self.skips_refused_rows)?;
                committer.commit_ahead(delivery)?;
            }
            let sinks = open_sinks(&job, &context, &store)?;
            // The sinks have now created their topics.
            context.runtime.block_on(self.control.outputs.flush());
            let _watch = self.watch_tables(&context);
            Pipeline::open(&job, sinks, &context, Arc::clone(&store), committer, memory)?
                .owned_by(owner)?
                .with_sweeper(sweeper)
                .with_repairs(
                    context.home.is_some().then_some(&mut self.outdated),
                    replayed,
                    has_retired_rows,
                )?
                .with_replay(Replay::restore(&job.plan, &store)?)?
                .run(&context, &self.control)
        });
        result.map_err(|error| match error {
            Error::Failed(cause) | Error::Denied(cause) if store.is_damaged() => {
                Error::Interrupted(cause)
            }
            other => other,
        })
    }

    /// Renews the job's warnings until the result is dropped.
    fn watch_tables(&self, context: &Context) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if let Some(home) = context.home.clone().filter(|_| self.job.is_sql()) {
            let (name, plan) = (self.job.name.clone(), Arc::clone(&self.job.plan));
            let outputs = self.control.outputs.clone();
            let expired = announcer::await_expired_rows(Arc::clone(&plan), home.clone(), outputs);
            task.spawn_on(expired, &context.runtime);
            let watch = watch_tables(name, plan, home, self.control.warnings.clone());
            task.spawn_on(watch, &context.runtime);
        }
        task
    }

    /// Returns the context of the job's tables, without a home.
    fn context(&self, memory: MemoryBudget) -> Context {
        let (cores, plan) = (
            thread::available_parallelism().map_or(1, usize::from),
            &self.job.plan,
        );
        Context {
            runtime: self.environment.runtime.clone(),
            job: self.job.name.clone(),
            home: None,
            defaults: self.environment.cluster.clone(),
            generation: None,
            threads: self
                .environment
                .threads
                .unwrap_or(plan.settings.parallelism.unwrap_or(1).clamp(1, cores)),
            input_bytes: memory.input() / plan.sources.len().max(catalog_tables(plan)).max(1),
            zone: plan.settings.zone,
        }
    }

    /// Plans the start. This comes before the claim, so that a refused job fences no runner.
    fn plan_change(&mut self, home: &Cluster, context: &Context) -> Result<Change> {
        context
            .runtime
            .block_on(self.claimant.check_not_replaced(home, &self.job.name))?;
        let mut change = Change::new(&self.job, &home.client, context)?;
        if change.stored.has_applied(self.job.change.id) {
            self.job.previous = None;
        }
        if change.needs_switch() && change.plan.refusal.is_none() {
            if self.is_predecessor {
                return Err("its results would have to be computed again"
                    .to_owned()
                    .into());
            }
            self.control
                .upgrade
                .send_replace(Some(UpgradeStatus::default()));
            if self.job.previous.is_some() {
                // It may store another manifest.
                self.start_predecessor()?;
                change = Change::new(&self.job, &home.client, context)?;
            }
        }
        change.survey(&self.job, &home.client, context, &self.control)?;
        change.describe();
        if !self.is_predecessor || change.plan.refusal.is_some() {
            change.plan.check()?;
        }
        if change
            .plan
            .steps
            .iter()
            .any(|it| !matches!(it.action, "keep" | "create"))
        {
            for step in &change.plan.steps {
                tracing::info!("job '{}': {step}", self.job.name);
            }
        }
        Ok(change)
    }

    fn upgrade<'a>(
        &'a mut self,
        change: Change,
        home: &'a Cluster,
        context: &'a Context,
        memory: MemoryBudget,
    ) -> Upgrade<'a> {
        Upgrade {
            setting: Setting {
                job: &self.job,
                home,
                context,
                control: &self.control,
                memory,
            },
            change,
            claimant: &mut self.claimant,
            predecessor: &mut self.predecessor,
            old_store: &self.store,
            follower: None,
            staging: None,
        }
    }

    /// Replays a source into the tables that it feeds. The inner error says why that is refused.
    fn correct_sinks(
        &mut self,
        source: usize,
        home: &Cluster,
        context: &Context,
        memory: MemoryBudget,
    ) -> Result<Result<(), String>> {
        context
            .runtime
            .block_on(self.claimant.check_not_replaced(home, &self.job.name))?;
        let mut attempt = || {
            let mut change = Change::new(&self.job, &home.client, context)?;
            let mut plan = (*self.job.plan).clone();
            change.manifest().apply_to(&mut plan);
            let outdated = stored_keys::Holders::of(&plan, source).unguarded_sinks();
            change.outdate(&self.job, &outdated, &home.client, context, &self.control)?;
            if change.plan.refusal.is_some() {
                return Err("it would be inexact, or could delete another writer's rows"
                    .to_owned()
                    .into());
            }
            if !change.needs_switch() || !change.repairs.values().any(|it| it.deletes) {
                return Err("their rows cannot be read back".to_owned().into());
            }
            let tables = context.runtime.block_on(self.open_tables(home, true))?;
            self.upgrade(change, home, context, memory).run(&tables)
        };
        match attempt() {
            Err(Error::Failed(cause) | Error::Denied(cause) | Error::Row(_, cause)) => {
                Ok(Err(cause))
            }
            result => result.map(Ok),
        }
    }

    /// Creates the job's own topics, and returns the tables that it publishes.
    async fn open_tables(&self, home: &Cluster, has_results: bool) -> Result<PublishedTables> {
        let (client, cluster) = (&home.client, &self.environment.cluster);
        self.job.operators.create_topics(client).await?;
        let mut tables = tables::of(&self.job.plan, home, cluster).await?;
        result_topics::open(home, cluster, &self.job, &mut tables, has_results).await?;
        Ok(tables)
    }

    /// Resets a job that starts over, unless this version has already stored its state. So the next
    /// start completes an interrupted reset.
    fn start_over(
        &mut self,
        home: &Cluster,
        context: &Context,
        memory: MemoryBudget,
    ) -> Result<()> {
        let Some(job) = self.to_reset.clone() else {
            return Ok(());
        };
        let (client, defaults, runtime) = (&home.client, &context.defaults, &context.runtime);
        let is_done = || {
            let stored =
                runtime.block_on(crate::state::changelog::read_manifest(client, &job.name))?;
            Ok::<_, Error>(stored.is_some_and(|it| it.has_applied(job.change.id)))
        };
        if !is_done()? {
            let reset = runtime.block_on(Reset::of_view(&job, client, defaults))?;
            reset.plan.check()?;
            tracing::info!("job '{}' computes its table again", job.name);
            if reset.refills() {
                self.compute_first(&reset, home, context, memory)?;
            }
            if !is_done()? {
                (self.claimant.standby, self.job.previous) = (None, None);
                runtime.block_on(reset.apply(client, defaults))?;
            }
        }
        self.to_reset = None;
        Ok(())
    }

    /// Computes the table while the previous version runs, and then stops that. A query that fails has
    /// changed nothing. The start after the reset continues from this draft.
    fn compute_first(
        &mut self,
        reset: &Reset,
        home: &Cluster,
        context: &Context,
        memory: MemoryBudget,
    ) -> Result<()> {
        self.control
            .upgrade
            .send_replace(Some(UpgradeStatus::default()));
        self.start_predecessor()?;
        let (job, control) = (&self.job, &self.control);
        let mut change = Change::after_reset(job, reset.manifest(), &home.client, context)?;
        change.survey(job, &home.client, context, control)?;
        change.plan.check()?;
        let setting = Setting {
            job,
            home,
            context,
            control,
            memory,
        };
        let mut draft = Draft::open(setting, &change, &self.claimant.directory)?;
        draft.replay(&change, Default::default())?;
        draft.try_rows(&change)?;
        match self.predecessor.take().and_then(|mut it| it.stop()) {
            Some(Err(Error::Fenced)) => Err(Error::Fenced),
            _ => Ok(()),
        }
    }

    /// Makes the stored job this version, claims it and restores its state.
    fn take_over(
        &mut self,
        home: &Cluster,
        context: &Context,
        memory: MemoryBudget,
    ) -> Result<(Arc<LocalStore>, Changelog, Manifest)> {
        let runtime = &context.runtime;
        self.start_over(home, context, memory)?;
        let mut change = self.plan_change(home, context)?;
        let results = match (change.has_stored(), change.needs_switch()) {
            (false, _) => Results::None,
            (true, false) => Results::Kept,
            (true, true) => Results::Replayed,
        };
        let mut tables = runtime.block_on(self.open_tables(home, change.has_stored()))?;
        if change.needs_switch() {
            let refills = change.stored_lineage().refills;
            self.upgrade(change, home, context, memory).run(&tables)?;
            if refills {
                tables = runtime.block_on(self.open_tables(home, true))?;
            }
            self.job.previous = None;
            change = self.plan_change(home, context)?;
            assert!(
                !change.needs_switch(),
                "a version continues from its own state"
            );
        }
        (self.predecessor, self.job.previous) = (None, None);
        if !self.is_predecessor {
            self.control.upgrade.send_replace(None);
            remove_drafts(&self.claimant.directory)?;
        }

        let (job, control) = (&self.job, &self.control);
        let setting = Setting {
            job,
            home,
            context,
            control,
            memory,
        };
        let mut changelog =
            runtime.block_on(self.claimant.claim(setting, &change, &tables, None))?;
        let (run, outputs) = (self.claimant.token, &control.outputs);
        runtime.block_on(announcer::open(job, run, home, &tables, results, outputs))?;
        if !self.is_predecessor && change.has_stored() && tables.values().any(|it| it.owns_topic())
        {
            // Queries wait for this, and the new topic now has its rows and its definition.
            runtime.block_on(PendingReset::remove(&home.client, &job.name))?;
        }
        let action = if change.has_stored() {
            "resumes from"
        } else {
            "commits to"
        };
        tracing::info!(
            "job '{}' {action} topic '{}'",
            job.name,
            topic_name(&job.name)
        );
        let store = runtime.block_on(self.claimant.restore(setting, &changelog))?;
        if let Some(matching) = &mut change.matching {
            let first_offsets = beginning::record(matching, job, &store, home, context, control)?;
            if !first_offsets.is_empty() {
                runtime.block_on(changelog.commit_state(&first_offsets, &store))?;
            }
        }

        let manifest = change.manifest();
        if self.is_predecessor {
            // The new version plans its change against this manifest.
            runtime.block_on(changelog.commit_manifest(manifest.clone()))?;
        }
        changelog.set_manifest(manifest.clone());
        self.skips_refused_rows = change.flags.no_replay;
        if let Some(time) = change.flags.set_watermark {
            let mut plan = (*job.plan).clone();
            manifest.apply_to(&mut plan);
            runtime.block_on(
                changelog.commit_state(&lower_watermarks(&store, &plan, time)?, &store),
            )?;
        }
        Ok((store, changelog, manifest))
    }
}
