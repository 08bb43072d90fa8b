//! The loop that moves rows from sources through the engine to sinks, and cuts them into epochs.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use flow_connect::tables as connectors;
use flow_connector_api::table::{Context, Cut, RepairStep, Sink};
use flow_engine::{Engine, InputState};
use flow_kafka::table::is_kafka;
use flow_plan::Plan;
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, MemoryBudget, Result, clock};

use super::allocators::{self, KeptPages};
use super::boundaries::{Boundaries, Ending, Facts};
use super::cache_limit::CacheLimit;
use super::committer::Committer;
use super::dropped::DroppedRows;
use super::frontier::Frontier;
use super::holdback::{self, Holdback};
use super::inputs::{Inputs, Next, has_only_views};
use super::load::Load;
use super::lookups::Pauses;
use super::outputs::Outputs;
use super::recorder::Recorder;
use super::spill::{EpochMemory, free_in_background};
use super::stored_keys::Holders;
use super::sweeper::Sweeper;
use crate::guesses;
use crate::handover::replay::Replay;
use crate::handover::stored;
use crate::job::{Control, Job, JobStatus, Phase};
use crate::state::marks::Mark;
use crate::state::owner::Owner;
use crate::state::version::Destination;

/// The shortest epoch of a job that is caught up. It bounds the transactions per second.
const EPOCH_MIN: Duration = Duration::from_millis(10);
/// How often timers fire without input, and the first epoch of a job that falls behind. Each
/// further one is twice as long.
const TICK: Duration = Duration::from_millis(40);
/// A job over topics is woken by its input, so its tick grows to this share of its idle time.
const IDLE_TICK_SHARE: u32 = 20;
const IDLE_TICK_MAX: Duration = Duration::from_millis(500);
/// The limit of the tick if no result depends on the wall clock.
const TIMELESS_TICK_MAX: Duration = Duration::from_secs(5);
/// A stop waits for the end of a source transaction until that has taken this long.
const STOP_DELAY_MAX: Duration = Duration::from_secs(5);
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// A job that has read so many rows without catching up is working off a backlog.
const BACKLOG_ROWS_MIN: u64 = 16_384;

/// Where the replay for a new version ends.
pub(super) struct Goal<'a> {
    /// The end of each source. One that has none is read until it has caught up.
    pub(super) ends: Vec<Option<Frontier>>,
    /// Gets the rows read and the offsets left, in place of the job's status.
    pub(super) report: &'a dyn Fn(u64, u64),
    /// If it is set, the store also gets each changed key behind this prefix.
    pub(super) changed_prefix: Option<&'a [u8]>,
}

/// One run of a job: its sources, engine, sinks and current epoch.
pub(super) struct Pipeline<'a> {
    plan: Arc<Plan>,
    engine: Engine,
    _functions: flow_dataflow::FunctionProcesses,
    pauses: Arc<Pauses>,
    inputs: Inputs,
    outputs: Outputs,
    load: Load,
    dropped: DroppedRows,
    committer: Committer,
    store: Arc<LocalStore>,
    memory: MemoryBudget,
    epoch_max: Duration,
    epoch_started: Instant,
    cache: CacheLimit,
    rows_in: u64,
    reported: Instant,
    /// The value of [`stored::RELEASING`].
    was_releasing: bool,
    /// The marks that the state has.
    marks: Vec<Mark>,
    /// See [`guesses::watch`].
    has_numbers_as_text: Arc<AtomicBool>,
    goal: Option<Goal<'a>>,
    /// Whether the states may have rows of a source that the script no longer reads.
    has_retired_rows: bool,
    /// Receives the source for whose sinks the run has stopped, so that a replay corrects them.
    outdated: Option<&'a mut Option<usize>>,
    sweeper: Sweeper,
    boundaries: Boundaries,
    runtime: tokio::runtime::Handle,
    has_only_views: bool,
    /// Whether one row can have many results, and the size of a chunk matters to no operator.
    may_fan_out: bool,
    /// When the job last had anything to commit, if only records and timers give it work.
    active_at: Option<Instant>,
}

impl<'a> Pipeline<'a> {
    pub(super) fn open(
        job: &Job,
        sinks: Vec<Box<dyn Sink>>,
        context: &Context,
        store: Arc<LocalStore>,
        committer: Committer,
        memory: MemoryBudget,
    ) -> Result<Self> {
        let names = job.plan.sinks.iter().map(|it| it.table.name.clone());
        let sinks = names.zip(sinks).collect();
        let mut engine = Engine::new(
            Arc::clone(&job.plan),
            store.clone(),
            context.threads,
            fastrand::u64(..),
        )?;
        let functions = job.operators.start(&mut engine, &job.plan, store.clone())?;
        let pauses = Arc::<Pauses>::default();
        for (node, lookup) in job.plan.lookups() {
            let table = connectors::open_lookup(lookup, context);
            let table = table.map_err(|error| error.in_table(&lookup.table.name))?;
            engine.attach_lookup(node, pauses.add_to(table, lookup));
        }
        let holdback = Holdback::new(&job.plan, context)?;
        let inputs = Inputs::open(&job.plan, context, &store)?;
        if job.plan.is_dataflow() {
            // By default a new dataflow skips the records from before this moment.
            tracing::info!("job '{}' is reading its topics", job.name);
        }
        let (sources, planned_sinks) = (job.plan.sources.iter(), job.plan.sinks.iter());
        let mut tables = sources
            .map(|it| &it.table)
            .chain(planned_sinks.map(|it| &it.table));
        Ok(Self {
            plan: Arc::clone(&job.plan),
            runtime: context.runtime.clone(),
            boundaries: Boundaries::new(inputs.incomplete()),
            has_only_views: has_only_views(&job.plan),
            may_fan_out: job.plan.has_join() && !job.plan.calls_for_each_batch(),
            active_at: tables.all(is_kafka).then(clock::now),
            outdated: None,
            has_retired_rows: false,
            has_numbers_as_text: guesses::watch(job, &mut engine),
            engine,
            _functions: functions,
            pauses,
            inputs,
            outputs: Outputs {
                sinks,
                rows: 0,
                has_lost_digits: job.has_lost_digits.clone(),
                replay: None,
                recorder: Recorder::start(&job.plan, context, &holdback),
                holdback,
            },
            load: Load::new(&job.plan).with_states_of(job.operators.dataflow.as_deref()),
            dropped: DroppedRows::new(&job.name, &store)?,
            was_releasing: stored::checkpoints(&store).get(stored::RELEASING)? == Some(true),
            marks: Mark::all_in(&store)?,
            committer,
            store,
            memory,
            epoch_max: job.epoch_max.max(EPOCH_MIN),
            epoch_started: clock::now(),
            cache: CacheLimit::new(memory),
            rows_in: 0,
            goal: None,
            sweeper: Sweeper::default(),
            reported: clock::now(),
        })
    }

    /// Keeps the sinks from writing over the results of a successor.
    pub(super) fn owned_by(mut self, owner: Option<Owner>) -> Result<Self> {
        if let Some(owner) = owner.map(Rc::new) {
            for (_, sink) in &mut self.outputs.sinks {
                sink.fence_with(owner.clone())?;
            }
        }
        Ok(self)
    }

    /// Deletes the states of earlier versions along with its epochs.
    pub(super) fn with_sweeper(self, sweeper: Sweeper) -> Self {
        Self { sweeper, ..self }
    }

    /// Makes the run a replay that finishes at `goal`.
    pub(super) fn until(mut self, goal: Goal<'a>) -> Self {
        self.inputs.hold_at(
            goal.ends
                .iter()
                .map(|end| end.as_ref().map(|it| it.offsets.clone())),
        );
        for (source, end) in goal.ends.iter().enumerate() {
            if let Some(watermark) = end.as_ref().and_then(|it| it.watermark) {
                self.engine.limit_watermark(source, watermark);
            }
        }
        self.goal = Some(goal);
        self
    }

    /// Returns what to do next. At its goal, a replay gets the watermarks of the job, and finishes.
    fn next(&mut self) -> Result<Next> {
        let next = self.inputs.next(&mut self.engine)?;
        let Some(goal) = self
            .goal
            .as_ref()
            .filter(|_| self.inputs.have_arrived() && !matches!(next, Next::Release))
        else {
            return Ok(next);
        };
        self.engine.end_watermark_periods();
        for (source, end) in goal.ends.iter().enumerate() {
            match end {
                Some(Frontier {
                    has_ended: true, ..
                }) => self.engine.finish_source(source),
                Some(Frontier {
                    watermark: Some(time),
                    reaches_watermark: true,
                    ..
                }) => self.engine.raise_watermark(source, *time),
                Some(_) | None => {}
            }
        }
        Ok(Next::Finished)
    }

    /// Mutes the results that Flink has written.
    pub(super) fn with_replay(mut self, replay: Option<Replay>) -> Result<Self> {
        if let Some(replay) = replay.as_ref().filter(|replay| replay.is_running()) {
            self.inputs.hold_at(replay.ends()?.into_iter().map(Some));
        }
        self.outputs.replay = replay;
        Ok(self)
    }

    pub(super) fn run(self, context: &Context, control: &Control) -> Result<Phase> {
        Arc::clone(&self.pauses).during(control, || self.run_epochs(context, control))
    }

    fn run_epochs(mut self, context: &Context, control: &Control) -> Result<Phase> {
        self.engine.measure_with(clock::now);
        self.outputs.lend_encoders(&self.plan, &mut self.engine);
        self.engine.release_in_slices(self.memory.output());
        self.engine.advance_between_reads();
        self.engine.filter_keys_in(self.memory.key_filter());
        // The later rounds of a replay are too short to profit from a full cache.
        let preloaded = if self.goal.is_some() {
            self.memory.output()
        } else {
            self.memory.state_cache() / 2
        };
        self.engine.preload(preloaded)?;
        self.cache.bytes_at_start = self.engine.cache_bytes();
        if self.goal.is_none() {
            self.boundaries.learn_from_last_run(control);
            for mark in Mark::ALL {
                let is_set = self.marks.contains(&mark);
                self.runtime.block_on(control.announce_mark(mark, is_set));
            }
        }
        self.publish(control, false);
        self.report(control);
        let (mut epoch_length, mut has_input) = (TICK, false);
        let (kept_pages, mut rows_when_caught_up) = (KeptPages::new(self.memory), 0);
        let phase = loop {
            if self.is_replaying() && self.inputs.are_held() && !self.engine.is_releasing() {
                self.end_replay(context, control)?;
            }

            let next = self.next()?;
            let mut is_in_transaction = self.note_cut(&next);
            if let Some((source, step)) = self.inputs.due_repair() {
                if self.repair(source, step, control)? {
                    continue;
                }
                break Phase::Stopped;
            }
            match next {
                Next::Finished => {
                    self.engine.settle();
                    self.release()?;
                    if !self.engine.is_releasing() {
                        if let Some(error) = self.engine.blocking_error() {
                            return Err(error.into());
                        }
                        break Phase::Finished;
                    }
                }
                // The last epoch could otherwise end within the net change of a view.
                _ if control.should_stop()
                    && self.cut() == Cut::Whole
                    && !self.engine.is_settled() =>
                {
                    self.engine.settle();
                    self.release()?;
                }
                _ if control.should_stop() && !is_in_transaction => break Phase::Stopped,
                _ if control.should_stop()
                    && self
                        .boundaries
                        .entered_at
                        .is_some_and(|it| it.elapsed() > STOP_DELAY_MAX) =>
                {
                    if self.facts(true).ending() == Ending::Commit {
                        break Phase::Stopped;
                    }
                    // The next run repeats the transaction.
                    return self.committer.wait().map(|()| Phase::Stopped);
                }
                Next::Release => {
                    has_input = true;
                    self.release()?;
                }
                Next::Read(..) if self.begins_release()? => has_input = true,
                Next::Read(source, partition) => {
                    if !std::mem::replace(&mut has_input, true) {
                        // Time spent idle does not count as being behind.
                        self.epoch_started = self.epoch_started.max(clock::now() - EPOCH_MIN);
                    }
                    self.read(source, partition).inspect_err(|_| {
                        control
                            .bad_record
                            .send_replace(self.inputs.bad_record(source, partition));
                    })?;
                }
                Next::Behind => {}
                Next::CaughtUp => (epoch_length, rows_when_caught_up) = (TICK, self.rows_in),
            }
            if matches!(next, Next::Read(..) | Next::Release) || self.engine.is_releasing() {
                is_in_transaction = self.note_cut(&next);
            }

            let length = if self.goal.is_some() {
                self.epoch_max
            } else if has_input && matches!(next, Next::CaughtUp) {
                EPOCH_MIN
            } else {
                epoch_length.min(self.epoch_max)
            };
            let remaining = length.saturating_sub(self.epoch_started.elapsed());
            let is_due = self.is_epoch_due(is_in_transaction, remaining)?;
            if is_due {
                self.committer.is_behind = !matches!(next, Next::CaughtUp);
                if self.rows_in - rows_when_caught_up >= BACKLOG_ROWS_MIN {
                    kept_pages.note_backlog();
                }
                self.end_epoch(false, control)?;
                if !self.committer.is_behind && self.committer.is_idle()? {
                    // The epoch was empty, so no commit writes those that wait.
                    self.store.catch_up()?;
                }
                epoch_length = if has_input {
                    length.max(TICK / 2) * 2
                } else {
                    TICK
                };
                has_input = false;
            }
            let is_committed = self.committer.is_idle()? && self.committer.opened_at.is_none();
            if is_due || !matches!(next, Next::Read(..)) {
                self.publish(control, is_committed && !has_input);
            }

            let ends_here = control.should_stop() && !is_in_transaction;
            let has_work = self.engine.is_releasing() || ends_here || self.inputs.begin_round()?;
            if !is_due && !has_work && matches!(next, Next::Behind | Next::CaughtUp) {
                // New records, the end of a commit and a stop all unpark this thread.
                std::thread::park_timeout(self.pause(remaining, has_input || is_in_transaction));
            }
            if self.reported.elapsed() >= STATUS_INTERVAL {
                if self.memory.is_tight() {
                    allocators::trim();
                }
                kept_pages.review();
                self.report(control);
            }
        };
        self.end_epoch(true, control)?;
        // Sinks publish their last files and record that, so that users may move them away.
        self.committer.wait()?;
        self.submit(Epoch {
            is_last: true,
            ..Epoch::default()
        })?;
        self.committer.wait()?;
        self.publish(control, true);
        self.store.catch_up()?;
        for (table, sink) in &mut self.outputs.sinks {
            sink.finish().map_err(|error| error.in_table(table))?;
        }
        self.report(control);
        match self.goal {
            Some(_) => self.report_dropped_in_replay(&context.job),
            None => self.report_dropped(control, true),
        }
        free_in_background(self.engine.into_caches());
        Ok(phase)
    }

    /// Lets the run stop for a replay, and tells a source how the previous one has ended.
    pub(super) fn with_repairs(
        mut self,
        outdated: Option<&'a mut Option<usize>>,
        replayed: Option<(usize, Result<(), String>)>,
        has_retired_rows: bool,
    ) -> Result<Self> {
        (self.outdated, self.has_retired_rows) = (outdated, has_retired_rows);
        if let Some((source, outcome)) = replayed {
            self.inputs
                .with_source(source, |it| it.on_replayed(outcome))?;
        }
        Ok(self)
    }

    /// Does the job's part in the repair of a source. Returns whether the run can go on.
    fn repair(&mut self, source: usize, step: RepairStep, control: &Control) -> Result<bool> {
        if step == RepairStep::Compare {
            self.end_epoch(false, control)?;
            self.committer.wait()?;
            let keys = Holders::of(&self.plan, source).keys(&self.store, self.has_retired_rows);
            self.inputs.with_source(source, |it| it.compare(keys))?;
            return Ok(true);
        }

        // Only an updating sink can keep a deleted row, and a replay finds none that it lacks.
        let unguarded = Holders::of(&self.plan, source).unguarded_sinks();
        let mut updating = Destination::all(&self.plan);
        updating.retain(|it| it.is_updating && it.sinks.iter().any(|at| unguarded.contains(at)));
        let is_needless = updating.is_empty() || self.goal.is_some() || self.is_replaying();
        let outcome = match &mut self.outdated {
            _ if is_needless => Ok(()),
            Some(outdated) => {
                **outdated = Some(source);
                return Ok(false);
            }
            None => Err("it stores no state".to_owned()),
        };
        self.inputs
            .with_source(source, |it| it.on_replayed(outcome))?;
        Ok(true)
    }

    /// Advances the watermarks before a read. Returns whether their results take further slices.
    fn begins_release(&mut self) -> Result<bool> {
        self.release()?;
        Ok(self.engine.is_releasing())
    }

    fn release(&mut self) -> Result<()> {
        self.engine.resume(clock::now_ms())?;
        self.outputs.drain(&mut self.engine, &mut self.load)
    }

    fn is_replaying(&self) -> bool {
        self.outputs.replay.as_ref().is_some_and(Replay::is_running)
    }

    /// Lets the sources go on, unless the input before the cut still has results to release.
    fn end_replay(&mut self, context: &Context, control: &Control) -> Result<()> {
        self.engine.end_watermark_periods();
        self.end_epoch(false, control)?;
        let Some(replay) = self
            .outputs
            .replay
            .as_mut()
            .filter(|_| !self.engine.is_releasing())
        else {
            return Ok(());
        };

        if replay.comparison.is_some() {
            // This closes all windows, since Flink's watermark may have been ahead.
            self.inputs.close();
        } else {
            replay.finish(context)?;
            self.inputs.hold_at(Vec::new());
            self.end_epoch(false, control)?;
        }
        Ok(())
    }

    /// Returns the parts that hold the epoch's results, beside the engine and the sources.
    fn parts(&mut self) -> (EpochMemory<'_>, &mut Engine, &mut Inputs) {
        let memory = EpochMemory {
            output_max: self.output_max(),
            splits_chunks: self.may_fan_out && self.goal.is_none() && self.outputs.can_spill(),
            outputs: &mut self.outputs,
            load: &mut self.load,
            committer: &mut self.committer,
            store: &self.store,
            budget: self.memory,
            cache: &mut self.cache,
            rows_in: &mut self.rows_in,
        };
        (memory, &mut self.engine, &mut self.inputs)
    }

    /// Reads a partition once. At twice the limits of an epoch, the read ends early or spills.
    fn read(&mut self, source: usize, partition: usize) -> Result<()> {
        let (mut memory, engine, inputs) = self.parts();
        let busy = inputs.read((source, partition), engine, &mut memory)?;
        self.load.sources[source] += busy;
        Ok(())
    }

    /// Tells the engine what its input amounts to. Returns whether the epoch should not end here.
    fn note_cut(&mut self, next: &Next) -> bool {
        let cut = self.cut();
        self.engine.set_input(match (cut, next) {
            (_, Next::Finished) | (Cut::Whole, Next::CaughtUp) => InputState::CaughtUp,
            (Cut::Backfill | Cut::AtomicBackfill, _) => InputState::Backfill,
            (Cut::InTransaction, _) => InputState::InTransaction,
            (Cut::Whole, _) => InputState::Behind,
        });
        let is_in_transaction = match cut {
            Cut::Whole => self.engine.is_partial() && self.engine.is_releasing(),
            Cut::Backfill => false,
            Cut::InTransaction | Cut::AtomicBackfill => true,
        };
        self.boundaries.note(is_in_transaction);
        is_in_transaction
    }

    /// No reader sees the epochs of a replay, so all of it counts as a backfill.
    fn cut(&self) -> Cut {
        if self.goal.is_some() {
            Cut::Backfill
        } else {
            self.inputs.cut()
        }
    }

    fn facts(&self, may_stay_open: bool) -> Facts {
        Facts {
            cut: self.cut(),
            has_only_views: self.has_only_views,
            is_output_partial: self.engine.is_partial(),
            can_spill: may_stay_open && self.outputs.can_spill() && !self.must_commit(),
        }
    }

    /// Whether the transaction is too old, or the sources hold more than a spill could free.
    fn must_commit(&self) -> bool {
        self.boundaries.is_overdue(self.committer.opened_at)
            || self.inputs.buffered_bytes() > self.output_max()
    }

    fn is_epoch_due(&mut self, is_in_transaction: bool, remaining: Duration) -> Result<bool> {
        let is_idle = self.committer.is_idle()?;
        if is_in_transaction {
            let (memory, engine, _) = self.parts();
            return Ok(memory.is_exhausted(engine) || self.must_commit());
        }
        Ok(
            (is_idle && remaining.is_zero())
                || self.committer.opened_at.is_some()
                || self.is_full(),
        )
    }

    /// Returns how long to wait for input, if the epoch has this much time left.
    fn pause(&self, remaining: Duration, has_input: bool) -> Duration {
        let idle_since = self
            .active_at
            .filter(|_| !has_input && self.boundaries.incomplete.is_none());
        match idle_since.map(|it| it.elapsed() / IDLE_TICK_SHARE) {
            Some(tick) if tick > TICK => {
                match self.engine.follows_clock() || self.inputs.follow_clock() {
                    true => tick.min(IDLE_TICK_MAX),
                    false => tick.min(TIMELESS_TICK_MAX),
                }
            }
            _ if remaining.is_zero() => TICK,
            _ => remaining.min(TICK),
        }
    }

    /// Reports whether the results are complete. A replay shares `control` with the running version.
    fn publish(&self, control: &Control, is_committed: bool) {
        if self.goal.is_none() {
            // The error comes first, or a view that it has left empty would pass for complete.
            if let Some(error) = self.engine.blocking_error() {
                control.status.send_if_modified(|status| {
                    status.phase == Phase::Running
                        && status
                            .error
                            .replace(flow_state::quoting::mark(&error))
                            .is_none()
                });
            }
            self.boundaries
                .publish(control, self.committer.opened_at, is_committed);
        }
    }

    /// The output at which an epoch ends.
    fn output_max(&self) -> usize {
        if self.goal.is_some() {
            self.memory.collected_rows()
        } else {
            self.memory.output()
        }
    }

    fn is_full(&self) -> bool {
        self.outputs.buffered_bytes() + self.inputs.buffered_bytes() > self.output_max()
            || self.committer.has_enough(self.rows_in + self.outputs.rows)
            || self.engine.cache_bytes() > self.cache.bytes_at_start + self.memory.state_growth()
    }

    /// Returns the marks that the results so far need, and that the state lacks.
    fn new_marks(&self) -> Vec<Mark> {
        let is_due = |mark: &Mark| match mark {
            _ if self.marks.contains(mark) => false,
            Mark::LostDigits => self.engine.has_lost_digits(),
            Mark::NumbersAsText => self.has_numbers_as_text.load(Ordering::Relaxed),
        };
        Mark::ALL.into_iter().filter(is_due).collect()
    }

    fn end_epoch(&mut self, is_last: bool, control: &Control) -> Result<()> {
        let changes = self.engine.finish_epoch(clock::now_ms())?;
        self.outputs.drain(&mut self.engine, &mut self.load)?;
        let facts = self.facts(!is_last);
        if facts.ending() == Ending::Spill {
            let (mut memory, engine, _) = self.parts();
            return memory.send_part(changes, engine);
        }
        self.inputs.check_definitions()?;
        let new_marks = self.new_marks();
        // Readers learn of a loss before the results that it concerns pass for complete.
        if self.goal.is_none() {
            control.set_suspected_losses(self.inputs.suspected_losses());
            if self.inputs.has_set_aside() {
                self.runtime
                    .block_on(control.announce(|it| &mut it.has_set_aside, true));
            }
            for mark in &new_marks {
                self.runtime.block_on(control.announce_mark(*mark, true));
            }
        }
        // A job that is never idle reports the outcome of its previous commit here.
        let is_committed = self.committer.is_idle()? && self.committer.opened_at.is_none();
        self.publish(control, is_committed);
        let is_settled =
            facts.cut == Cut::Whole && !facts.is_output_partial && self.engine.is_settled();
        let was_complete = self.boundaries.incomplete.is_none();
        self.boundaries
            .on_commit(facts.ending(), self.inputs.incomplete(), is_settled);
        self.publish(control, false);
        if facts.ending() == Ending::Split || (was_complete && self.boundaries.incomplete.is_some())
        {
            self.runtime.block_on(control.announce_incomplete());
        }

        for (index, (_, sink)) in self.outputs.sinks.iter_mut().enumerate() {
            let watermark = self.engine.sink_watermark(index);
            sink.advance(watermark);
            if let Some(replay) = &mut self.outputs.replay {
                replay.advance(index, watermark);
            }
        }
        let mut epoch = Epoch {
            changes: Some(changes),
            is_last,
            ..Epoch::default()
        };
        if let Some(prefix) = self.goal.as_ref().and_then(|it| it.changed_prefix) {
            let keys = epoch
                .state()
                .map(|(key, _)| ([prefix, key].concat(), Some(Vec::new())));
            epoch.checkpoints = keys.collect();
        }
        self.inputs.checkpoint(&mut epoch)?;
        if !self.committer.has_late_rows && !epoch.is_empty() {
            self.committer.has_late_rows =
                self.engine.operators().iter().any(|it| it.late_rows > 0);
        }
        if self.goal.is_none() && !epoch.is_empty() {
            let (sources, operators) = (self.inputs.status(), self.engine.operators());
            let of_sources = sources.iter().map(|it| it.dead_letters + it.skipped);
            let of_operators = operators.iter().map(|it| it.late_rows + it.timeless_rows);
            let dropped = of_sources.chain(of_operators).sum();
            self.dropped.checkpoint(dropped, &mut epoch);
        }
        for mark in new_marks {
            self.marks.push(mark);
            mark.set(&mut epoch, true);
        }
        self.checkpoint_handover(&mut epoch);
        self.sweeper.sweep(&self.store, &mut epoch)?;
        if let Some(recorder) = &mut self.outputs.recorder {
            self.committer
                .commit_ahead(recorder.end_epoch(&self.store, &mut epoch)?)?;
        }
        self.submit(epoch)?;
        let (mut memory, engine, _) = self.parts();
        memory.shrink_cache(engine)?;
        self.epoch_started = clock::now();
        Ok(())
    }

    fn checkpoint_handover(&mut self, epoch: &mut Epoch) {
        if let Some(replay) = &mut self.outputs.replay {
            replay.checkpoint(epoch);
        }

        let is_releasing = self.engine.is_releasing();
        if std::mem::replace(&mut self.was_releasing, is_releasing) != is_releasing {
            epoch.checkpoint(
                stored::checkpoints(&self.store).key(stored::RELEASING),
                &is_releasing,
            );
        }
    }

    fn submit(&mut self, mut epoch: Epoch) -> Result<()> {
        if self.goal.is_some() {
            // The sinks of a replay read what they have stored.
            self.committer.wait()?;
        }
        let rows = self.rows_in + self.outputs.rows;
        self.flush(&mut epoch, false)?;
        let delivery = self.outputs.holdback.end_epoch(&mut epoch);
        if !epoch.is_empty() {
            self.active_at = self.active_at.map(|_| clock::now());
        }
        self.committer.submit(epoch, rows)?;
        if let Some(mut delivery) = delivery {
            self.committer.wait()?;
            self.flush(&mut delivery, true).map_err(holdback::refusal)?;
            self.committer.submit(delivery, rows)?;
        }
        Ok(())
    }

    /// Flushes the sinks whose rows are held until the commit, or the others.
    fn flush(&mut self, epoch: &mut Epoch, are_held: bool) -> Result<()> {
        for (index, (table, sink)) in self.outputs.sinks.iter_mut().enumerate() {
            if self.outputs.holdback.holds(index) == are_held {
                let started = clock::now();
                sink.flush(epoch).map_err(|error| error.in_table(table))?;
                self.load.sinks[index] += started.elapsed();
            }
        }
        Ok(())
    }

    fn report(&mut self, control: &Control) {
        let interval = std::mem::replace(&mut self.reported, clock::now())
            .elapsed()
            .max(EPOCH_MIN);
        if let Some(goal) = &self.goal {
            return (goal.report)(
                self.rows_in,
                self.inputs.status().iter().map(|it| it.lag).sum(),
            );
        }
        self.publish(control, false);
        control.set_suspected_losses(self.inputs.suspected_losses());
        let back_pressure = std::mem::take(&mut self.committer.waited).div_duration_f64(interval);
        let operators = self
            .load
            .report(self.engine.operators(), interval, back_pressure);
        control.status.send_modify(|status| {
            *status = JobStatus {
                phase: Phase::Running,
                error: self.engine.blocking_error(),
                restarts: status.restarts,
                restore_remaining: 0,
                is_replaying: self.is_replaying(),
                rows_in: self.rows_in,
                rows_out: self.outputs.rows,
                rows_per_second: 0.0,
                commits: self.committer.commits,
                commit_seconds: self.committer.last_duration.as_secs_f64(),
                back_pressure,
                state_bytes: self.store.bytes(),
                dropped_before: self.dropped.before,
                sources: self.inputs.status(),
                operators,
                tables: self
                    .outputs
                    .sinks
                    .iter()
                    .filter_map(|(_, sink)| sink.table_status())
                    .collect(),
            };
        });
        self.report_dropped(control, false);
    }

    fn report_dropped_in_replay(&mut self, job: &str) {
        let status = JobStatus {
            sources: self.inputs.status(),
            operators: self.load.report(self.engine.operators(), EPOCH_MIN, 0.0),
            ..JobStatus::default()
        };
        for (count, what) in status.dropped() {
            tracing::warn!("the replay of job '{job}' has left out rows: {count} {what}");
        }
    }

    fn report_dropped(&mut self, control: &Control, is_last: bool) {
        let watermarks = || self.inputs.explain_watermarks(&self.engine);
        self.dropped
            .report(&control.status.borrow(), is_last, watermarks);
    }
}
