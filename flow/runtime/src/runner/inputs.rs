//! A job's sources: which partition to read next, and which ones are idle or finished.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_connect::tables as connectors;
use flow_connector_api::table::{
    Availability, CommitNumbers, Context, Cut, PartitionOffsets, RepairStep, Source, Transactional,
};
use flow_engine::{Activity, CHUNK_ROWS, Engine};
use flow_model::Changelog;
use flow_plan::{Operator, Plan, Table};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, Result, clock};

use super::frontier::ENDED;
use super::intake::{Downstream, EngineIntake};
use super::leading_records::LeadingRecords;
use crate::job::{BadRecord, SourceStatus};

/// How long the other partitions wait for the records of the one with the lowest watermark.
const ALIGNMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// What the job can do now.
pub(super) enum Next {
    /// Read this partition of this source.
    Read(usize, usize),
    /// Emit more of the results that the watermark has passed.
    Release,
    /// Records are on their way.
    Behind,
    CaughtUp,
    Finished,
}

/// The watermark and the activity of one partition of a source.
struct Partition {
    activity: Activity,
    watermark: Option<i64>,
    last_read: Instant,
    /// The time before which the partition does not become idle.
    active_until: Instant,
    /// Whether it has had nothing to read at some time.
    has_caught_up: bool,
}

impl Partition {
    /// When an idle source `resumes`, all its partitions count again for a moment. Otherwise the
    /// first one fetched would advance the watermark alone, and make the others' records late.
    fn next_activity(
        &mut self,
        availability: Availability,
        resumes: bool,
        idle_timeout: Option<Duration>,
        now: Instant,
    ) -> Activity {
        self.has_caught_up |= matches!(
            availability,
            Availability::CaughtUp | Availability::Finished
        );
        if resumes {
            self.active_until = now + ALIGNMENT_TIMEOUT;
        }
        match availability {
            Availability::Finished => Activity::Finished,
            Availability::Ready | Availability::Held => Activity::Active,
            _ if now < self.active_until => Activity::Active,
            // A partition that is behind does not become idle, however long its broker takes.
            Availability::CaughtUp
                if idle_timeout.is_some_and(|timeout| now - self.last_read >= timeout) =>
            {
                Activity::Idle
            }
            _ => self.activity,
        }
    }
}

/// An open source, with the state of its partitions.
struct Input {
    table: String,
    /// The source types with which its columns were planned.
    read_types: Vec<(String, String)>,
    /// The open source, or `None` if it ended for good in an earlier run.
    source: Option<Box<dyn Source>>,
    partitions: Vec<Partition>,
    has_watermark: bool,
    idle_timeout: Option<Duration>,
    is_finished: bool,
    /// Whether the source waits at offsets.
    is_holding: bool,
    leading_records: LeadingRecords,
    /// Where to record the end, if it closes windows, so that later records cannot be added to the
    /// results.
    end_key: Option<Vec<u8>>,
}

/// Returns the context of a source. A join can multiply the rows of a read, so a source that has
/// no position within a read gets the small chunks of one thread.
fn source_context(plan: &Plan, table: &Table, context: &Context) -> Context {
    let ends_early = connectors::connector_of(&table.options).is_ok_and(|it| it.ends_reads_early());
    let mut context = context.clone();
    if plan.has_join() && !ends_early {
        context.threads = 1;
    }
    context
}

/// Whether the engine gives each sink only the net changes between states of the input.
pub(super) fn has_only_views(plan: &Plan) -> bool {
    !plan.sinks.is_empty() && (0..plan.sinks.len()).all(|it| plan.is_view(it))
}

/// Whether the changes of a source reach a sink of changes without passing any state.
fn shows_old_rows(plan: &Plan, source: usize) -> bool {
    let mut is_reached = Vec::<bool>::new();
    for node in &plan.nodes {
        let is_fed = node.inputs.iter().any(|it| is_reached[*it]);
        is_reached.push(match node.operator {
            Operator::Sink(at) if is_fed && plan.sinks[at].changelog == Changelog::Retract => {
                return true;
            }
            Operator::Source(at, _) => at == source,
            Operator::Keyed { .. } => false,
            _ => is_fed,
        });
    }
    false
}

/// The sources of a job, in the order of its plan.
pub(super) struct Inputs(Vec<Input>);

impl Inputs {
    pub(super) fn open(plan: &Plan, context: &Context, store: &Arc<LocalStore>) -> Result<Self> {
        let has_state = !plan.states().is_empty();
        let mut inputs = Vec::new();
        for ((planned, checkpoints), id) in plan
            .sources
            .iter()
            .zip(connectors::source_checkpoints(plan, store))
            .zip(plan.source_ids())
        {
            let table = &planned.table;
            let is_end_final = has_state && (planned.has_watermark || plan.settings.batch);
            let end_key = is_end_final.then(|| checkpoints.key(ENDED));
            let source = if checkpoints.get(ENDED)? == Some(true) {
                tracing::info!(
                    "table `{}` was read to its end in an earlier run, and its results are final; --reset starts over",
                    table.name
                );
                None
            } else {
                let context = source_context(plan, table, context);
                let mut source = connectors::open_source(planned, &context, checkpoints)
                    .map_err(|error| error.in_table(&table.name))?;
                if context.threads == 1 && !plan.calls_for_each_batch() {
                    source.limit_chunks(CHUNK_ROWS);
                }
                if (0..plan.sinks.len()).all(|it| plan.is_exact(it))
                    && !plan.is_dataflow()
                    && !planned.has_watermark
                {
                    source.start_from_current_rows(shows_old_rows(plan, inputs.len()));
                }
                Some(source)
            };
            let job_timeout = plan
                .settings
                .idle_timeout_ms
                .map(|ms| Duration::from_millis(ms as u64));
            let idle_timeout = connectors::idle_timeout(&table.options)?
                .or(job_timeout)
                .filter(|timeout| !timeout.is_zero());
            inputs.push(Input {
                table: table.name.clone(),
                read_types: plan.read_types(&table.name),
                source,
                partitions: Vec::new(),
                has_watermark: planned.has_watermark,
                idle_timeout,
                is_finished: false,
                is_holding: false,
                leading_records: LeadingRecords::restore(Checkpoints::new(
                    Arc::clone(store),
                    &format!("watermarks {id}"),
                ))?,
                end_key,
            });
        }
        // The last commit can have ended within a round, which the job completes first.
        let (mut inputs, mut commits) = (Self(inputs), CommitNumbers::new());
        for (source, number) in inputs.transactional().flat_map(|it| it.last_commits()) {
            commits
                .entry(source)
                .and_modify(|it| *it = number.max(*it))
                .or_insert(number);
        }
        inputs
            .transactional()
            .try_for_each(|it| it.admit(&commits))?;
        Ok(inputs)
    }

    fn sources(&self) -> impl Iterator<Item = (&str, &dyn Source)> {
        self.0
            .iter()
            .filter_map(|it| Some((&*it.table, &**it.source.as_ref()? as &dyn Source)))
    }

    fn transactional(&mut self) -> impl Iterator<Item = &mut dyn Transactional> {
        self.0
            .iter_mut()
            .filter_map(|it| it.source.as_mut()?.transactional())
    }

    /// Whether records of the current round or of the next one are unread.
    fn has_unread_commits(&mut self) -> bool {
        self.transactional()
            .any(|it| it.is_in_round() || !it.waiting_commits().is_empty())
    }

    /// Admits further commits of database sources, if all earlier ones were read. Returns whether
    /// it has. A round ends with the fetched records of some partition, so a backlog takes many.
    pub(super) fn begin_round(&mut self) -> Result<bool> {
        if self.transactional().any(|it| it.is_in_round()) {
            return Ok(false);
        }
        let mut commits = CommitNumbers::new();
        for (source, number) in self.transactional().flat_map(|it| it.waiting_commits()) {
            commits
                .entry(source)
                .and_modify(|it| *it = number.min(*it))
                .or_insert(number);
        }
        if commits.is_empty() {
            return Ok(false);
        }
        self.transactional().try_for_each(|it| it.admit(&commits))?;
        Ok(true)
    }

    /// Returns what the rows of all sources amount to.
    pub(super) fn cut(&self) -> Cut {
        self.sources()
            .map(|(_, it)| it.cut())
            .max()
            .unwrap_or_default()
    }

    /// Has each source find out whether its table is still defined as the job was planned.
    pub(super) fn check_definitions(&mut self) -> Result<()> {
        self.0.iter_mut().try_for_each(|it| match &mut it.source {
            Some(source) => source.check_definition(&it.read_types),
            None => Ok(()),
        })
    }

    /// Says which source has yet to reach the present state of its table.
    pub(super) fn incomplete(&self) -> Option<crate::job::Incomplete> {
        let (table, cause) = self
            .sources()
            .find_map(|(table, it)| Some((table, it.incomplete()?)))?;
        Some(crate::job::Incomplete {
            text: format!("it is {} `{table}`", cause.activity()),
            has_altered_input: cause == flow_connector_api::table::Unfinished::AlteredInput,
        })
    }

    /// Returns the record at which a read has failed, if that could not be decoded.
    pub(super) fn bad_record(&self, source: usize, partition: usize) -> Option<BadRecord> {
        let input = &self.0[source];
        let source = input.source.as_ref()?;
        Some(BadRecord {
            is_in_replay: input.is_holding,
            offset: source.bad_offset()?,
            partition: source.partition_name(partition).to_owned(),
        })
    }

    /// Whether a watermark may advance without a record, because a partition becomes idle.
    pub(super) fn follow_clock(&self) -> bool {
        let timed = self
            .0
            .iter()
            .filter(|it| it.has_watermark && it.idle_timeout.is_some());
        timed
            .flat_map(|it| &it.partitions)
            .any(|it| it.activity == Activity::Active)
    }

    /// Whether this run has left out a bad record.
    pub(super) fn has_set_aside(&self) -> bool {
        self.sources()
            .any(|(_, it)| it.dead_letters() + it.skipped() > 0)
    }

    pub(super) fn suspected_losses(&self) -> Vec<String> {
        self.sources()
            .flat_map(|(_, it)| it.suspected_losses())
            .collect()
    }

    /// Partitions with watermarks are read in event-time order, so that a backfill keeps few
    /// windows open. The rest take turns.
    pub(super) fn next(&mut self, engine: &mut Engine) -> Result<Next> {
        if engine.is_releasing() {
            return Ok(Next::Release);
        }
        let now = clock::now();
        for (index, input) in self.0.iter_mut().enumerate() {
            input
                .refresh(index, engine, now)
                .map_err(|error| error.in_table(&input.table))?;
        }
        let candidates = |has_watermark| {
            let inputs = self
                .0
                .iter()
                .enumerate()
                .filter(move |(_, input)| input.has_watermark == has_watermark);
            inputs.flat_map(move |(source, input)| {
                input
                    .partitions
                    .iter()
                    .enumerate()
                    .filter_map(move |(index, partition)| {
                        let is_loading = match input.source.as_ref()?.availability(index) {
                            Availability::Ready => false,
                            Availability::Loading
                                if now - partition.last_read < ALIGNMENT_TIMEOUT =>
                            {
                                true
                            }
                            _ => return None,
                        };
                        Some((
                            partition.watermark,
                            (is_loading, partition.last_read, source, index),
                        ))
                    })
            })
        };
        let turn = candidates(false)
            .chain(candidates(true).min())
            .map(|(_, turn)| turn)
            .min();
        Ok(match turn {
            Some((false, _, source, partition)) => Next::Read(source, partition),
            Some(_) => Next::Behind,
            None if self.0.iter().all(|input| input.is_finished) => Next::Finished,
            None if self.has_unread_commits() => Next::Behind,
            None => Next::CaughtUp,
        })
    }

    /// Pushes a partition's next rows into the engine. Returns the time spent in the connector.
    pub(super) fn read(
        &mut self,
        (index, partition): (usize, usize),
        engine: &mut Engine,
        downstream: &mut dyn Downstream,
    ) -> Result<Duration> {
        let input = &mut self.0[index];
        let Some(source) = &mut input.source else {
            return Ok(Duration::ZERO);
        };
        let name = source.partition_name(partition).to_owned();
        let state = &mut input.partitions[partition];
        let started = clock::now();
        let is_recalling = source.recall(partition, &mut |rows| {
            engine.recall(index, &rows, clock::now_ms())?;
            downstream.on_pushed(engine, rows.len()).map(drop)
        })?;
        if is_recalling {
            state.last_read = clock::now();
            return Ok(state.last_read - started);
        }

        let mut intake = EngineIntake::new(engine, (index, &name), downstream);
        source.read(partition, &mut intake)?;
        let (leading_row, downstream) = (intake.leading_row, intake.downstream);
        if intake.rows > 0 {
            state.activity = Activity::Active;
        }
        state.watermark = engine.partition_watermark(index, &name);
        if let Some((watermark, offset)) = state
            .watermark
            .zip(leading_row.and_then(|row| source.offset_of(row)))
        {
            input.leading_records.note(name, watermark, offset);
        }
        state.last_read = clock::now();
        let busy = (state.last_read - started).saturating_sub(downstream);
        // The rows that the snapshot has yet to send can belong to any table.
        if source
            .transactional()
            .is_some_and(|it| it.has_met_snapshot(partition))
        {
            self.transactional().for_each(|it| it.await_snapshot());
        }
        Ok(busy)
    }

    /// Returns a source that needs its job for a repair, and what it needs.
    pub(super) fn due_repair(&self) -> Option<(usize, RepairStep)> {
        let mut inputs = self.0.iter().enumerate();
        inputs.find_map(|(at, input)| Some((at, input.source.as_ref()?.due_repair()?)))
    }

    /// Calls a source, if it is open.
    pub(super) fn with_source(
        &mut self,
        index: usize,
        call: impl FnOnce(&mut dyn Source) -> Result<()>,
    ) -> Result<()> {
        self.0[index]
            .source
            .as_mut()
            .map_or(Ok(()), |it| call(&mut **it))
    }

    /// Makes each source wait at its offsets. Those for which there are none go on.
    pub(super) fn hold_at(&mut self, offsets: impl IntoIterator<Item = Option<PartitionOffsets>>) {
        let mut offsets = offsets.into_iter();
        for input in &mut self.0 {
            if let (Some(source), own) = (&mut input.source, offsets.next().flatten()) {
                input.is_holding = own.is_some();
                source.hold_at(own);
            }
        }
    }

    /// Whether all open sources have reached those offsets, and the engine knows their partitions.
    pub(super) fn are_held(&self) -> bool {
        let mut sources = self.0.iter().flat_map(|input| &input.source).peekable();
        sources.peek().is_some()
            && sources.all(|source| source.is_held())
            && self.0.iter().any(|input| !input.partitions.is_empty())
    }

    /// Whether each source has reached its offsets, or has caught up if it has none.
    pub(super) fn have_arrived(&self) -> bool {
        self.0.iter().all(|input| match &input.source {
            Some(source) if input.is_holding => source.is_held(),
            _ => input.partitions.iter().all(|it| it.has_caught_up),
        })
    }

    /// Returns a sentence about the watermark of each source that has one.
    pub(super) fn explain_watermarks(&self, engine: &Engine) -> Vec<String> {
        let inputs = self.0.iter().enumerate();
        inputs
            .filter_map(|(at, input)| input.leading_records.explain(engine, at, &input.table))
            .collect()
    }

    /// Ends all sources where they are.
    pub(super) fn close(&mut self) {
        for input in &mut self.0 {
            (input.source, input.partitions) = (None, Vec::new());
        }
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.0
            .iter()
            .flat_map(|input| &input.source)
            .map(|source| source.buffered_bytes())
            .sum()
    }

    pub(super) fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        for input in &mut self.0 {
            if let Some(source) = &mut input.source {
                source.checkpoint(epoch)?;
            }
            input.leading_records.checkpoint(epoch);
            if let Some(key) = input.end_key.take_if(|_| input.is_finished) {
                epoch.checkpoint(key, &true);
            }
        }
        Ok(())
    }

    pub(super) fn status(&self) -> Vec<SourceStatus> {
        let status = |input: &Input| {
            let source = input.source.as_ref()?;
            let active = input
                .partitions
                .iter()
                .enumerate()
                .filter(|(_, partition)| {
                    input.has_watermark && partition.activity == Activity::Active
                });
            let slowest_partition = active
                .min_by_key(|(_, partition)| partition.watermark)
                .map(|(index, _)| source.partition_name(index).to_owned())
                // Time does not advance while all partitions are idle.
                .or_else(|| {
                    (input.has_watermark && !input.is_finished).then(|| "a later record".to_owned())
                });
            let is_loading = |at| matches!(source.availability(at), Availability::Loading);
            let count = input.partitions.len();
            let is_waiting = (count == 0 && !input.is_finished) || (0..count).any(is_loading);
            Some(SourceStatus {
                table: input.table.clone(),
                lag: source.lag(),
                is_lag_unknown: is_waiting && source.lag() == 0,
                dead_letters: source.dead_letters(),
                skipped: source.skipped(),
                slowest_partition,
            })
        };
        self.0.iter().filter_map(status).collect()
    }
}

impl Input {
    /// Tells the engine about new, idle and finished partitions.
    fn refresh(&mut self, index: usize, engine: &mut Engine, now: Instant) -> Result<()> {
        if self.is_finished {
            return Ok(());
        }
        if let Some(source) = &mut self.source {
            for new in self.partitions.len()..source.refresh()? {
                let name = source.partition_name(new);
                engine.set_partition(index, name, Activity::Active);
                self.partitions.push(Partition {
                    activity: Activity::Active,
                    watermark: engine.partition_watermark(index, name),
                    last_read: now,
                    active_until: now,
                    has_caught_up: false,
                });
            }
            let resumes = self
                .partitions
                .iter()
                .all(|partition| partition.activity != Activity::Active)
                && (0..self.partitions.len())
                    .any(|number| matches!(source.availability(number), Availability::Ready));
            for (number, partition) in self.partitions.iter_mut().enumerate() {
                let activity = partition.next_activity(
                    source.availability(number),
                    resumes,
                    self.idle_timeout,
                    now,
                );
                if std::mem::replace(&mut partition.activity, activity) != activity {
                    engine.set_partition(index, source.partition_name(number), activity);
                }
            }
        }
        self.is_finished = self
            .source
            .as_ref()
            .is_none_or(|source| source.is_bounded())
            && self
                .partitions
                .iter()
                .all(|partition| partition.activity == Activity::Finished);
        if self.is_finished {
            engine.finish_source(index);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sink_of_changes_without_state_before_it_shows_old_rows() {
        let kafka = "'topic' = 't', 'properties.bootstrap.servers' = 'localhost:9092'";
        let columns = "(k INT PRIMARY KEY NOT ENFORCED, v INT)";
        let changes = format!("'kafka', {kafka}, 'format' = 'debezium-json'");
        let upserts =
            format!("'upsert-kafka', {kafka}, 'key.format' = 'json', 'value.format' = 'json'");
        for (sink, query, expected) in [
            (&changes, "SELECT k, v FROM t", true),
            (&changes, "SELECT v, MAX(k) FROM t GROUP BY v", false),
            (&upserts, "SELECT k, v FROM t", false),
        ] {
            let script = format!(
                "CREATE TABLE t {columns} WITH ('connector' = {changes}, 'scan.startup.mode' = 'earliest-offset');
                CREATE TABLE u {columns} WITH ('connector' = {});
                INSERT INTO u {query}",
                sink.replace("'t'", "'u'")
            );
            let plan = flow_sql::plan(
                &script,
                flow_model::Zone::UTC,
                &connectors::BuiltIn,
                None,
                None,
            );
            assert_eq!(shows_old_rows(&plan.unwrap(), 0), expected, "{script}");
        }
    }

    #[test]
    fn an_idle_partition_holds_the_watermark_when_it_has_records_or_its_source_resumes() {
        let start = clock::now();
        let mut partition = Partition {
            activity: Activity::Active,
            watermark: None,
            last_read: start,
            active_until: start,
            has_caught_up: false,
        };
        for (ms, availability, resumes, expected) in [
            (5_000, Availability::CaughtUp, false, Activity::Idle),
            (6_000, Availability::CaughtUp, true, Activity::Active),
            (6_999, Availability::CaughtUp, false, Activity::Active),
            (7_000, Availability::CaughtUp, false, Activity::Idle),
            (8_000, Availability::Ready, false, Activity::Active),
        ] {
            let now = start + Duration::from_millis(ms);
            partition.activity =
                partition.next_activity(availability, resumes, Some(Duration::from_secs(5)), now);
            assert_eq!(partition.activity, expected, "at {ms} ms");
        }
    }
}
