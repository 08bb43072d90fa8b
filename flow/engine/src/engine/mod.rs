//! Moves batches of events through the graph.

mod prepared;
mod settling;
mod slicing;
mod threads;

use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_expr::{Context, Expr};
use flow_model::{Changelog, Kind, Row};
use flow_plan::{Keyed, Node, Operator, Plan, Ties, UnknownRows};

pub use self::prepared::Prepared;
pub use self::settling::InputState;
use self::settling::Settling;
use self::slicing::Slicing;
use crate::crew::Crew;
use crate::event::{Body, Event, Failure, events_bytes, shared_events_bytes, watermarks};
use crate::keyed::KeyedOperator;
use crate::operators::lookup::{self, LookupTable};
use crate::operators::view::HeldResult;
use crate::operators::{Projection, sink, stateless, temporal_join, upsert};
use crate::segment::{Encoded, Lane, Segment};
use crate::services::Attached;
use crate::state::{Census, Eviction, Garbage, KeyFilter, Purpose};
use crate::watermarks::{self, SourceWatermark, time_and_delay};
use crate::{Activity, Changes, Services, Store, StoreError};

const MISSING_OLD_ROW: &str = "an update has no old row, which the sink needs; give a PostgreSQL table \
    REPLICA IDENTITY FULL, or SET 'table.exec.source.cdc-events-duplicate' = 'true' to keep the old rows in the job";

/// The size of the filter of evicted keys, unless the shell gives one.
const FILTER_BYTES: usize = 256;

/// Why a job cannot go on. The engine must be dropped after it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EngineError {
    /// The index of the pushed row that caused it.
    pub row: Option<usize>,
    /// The cause.
    pub message: String,
}

impl From<StoreError> for EngineError {
    fn from(error: StoreError) -> Self {
        Self {
            row: None,
            message: error.0,
        }
    }
}

/// Counters of one operator since the start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OperatorStats {
    /// The kind of operator.
    pub name: String,
    /// Rows received.
    pub rows_in: u64,
    /// Rows emitted.
    pub rows_out: u64,
    /// Rows dropped behind the watermark.
    pub late_rows: u64,
    /// Rows skipped because `ignore-parse-errors` has left them without an event time.
    pub timeless_rows: u64,
    /// Retractions for keys of which it had no state, under a time to live.
    pub unmatched_retractions: u64,
    /// The watermark of its input.
    pub watermark: Option<i64>,
    /// Memory of its cached state.
    pub cache_bytes: usize,
    /// The size of its keys and values after the last epoch, cached or not, without timers.
    pub state_bytes: u64,
    /// Reads and writes of the sorted entries of its keys, cached or not. They measure work without
    /// a clock.
    pub entry_accesses: u64,
    /// The time spent in it, if the engine [has a clock](Engine::measure_with).
    pub busy: Duration,
}

/// The running state, watermarks and counters of one node of the plan.
struct Stage {
    keyed: Option<KeyedOperator>,
    /// The state of a view's sink.
    result: Option<HeldResult>,
    is_in_view: bool,
    /// Whether this or an earlier operator of a view has postponed work.
    is_pending: bool,
    projection: Option<Projection>,
    lookup: Option<Box<dyn LookupTable>>,
    context: Context,
    input_watermarks: Vec<i64>,
    /// How each input treats ties with its watermark.
    ties: Vec<Ties>,
    /// For each input, the column in which NULL makes a row a bad record.
    skipped_null_times: Vec<Option<usize>>,
    timeless_rows: u64,
    watermark: i64,
    idle: bool,
    /// Whether this or an earlier operator has more rows for its current watermark.
    is_releasing: bool,
    slicing: Slicing,
    /// The node and input that may take the output without a copy.
    last_consumer: (usize, usize),
    output: Vec<Event>,
    /// For each input, the rows of this batch that have come through a [`Segment`].
    arrived: Vec<Vec<Event>>,
    rows_in: u64,
    rows_out: u64,
    busy: Duration,
}

impl Stage {
    /// Lets a source's watermark follow the row at `origin`, if that advances it.
    #[inline]
    fn raise_watermark(&mut self, origin: usize, time: i64) {
        if time > self.watermark {
            self.watermark = time;
            self.output.push(Event::new(origin, Body::Watermark(time)));
        }
    }
}

/// A running job.
pub struct Engine {
    plan: Arc<Plan>,
    /// The nodes of the plan, [as they run](Plan::fused_nodes).
    nodes: Vec<Node>,
    stages: Vec<Stage>,
    /// The services of a dataflow, whose stages only count.
    services: Option<Attached>,
    sources: Vec<SourceWatermark>,
    outputs: Vec<Vec<Row>>,
    /// For each sink, what precedes its `outputs`, with the numbers of rows.
    encoded: Vec<Vec<(usize, Encoded)>>,
    crew: Crew,
    /// One for each thread.
    lanes: Vec<Lane>,
    /// The segment behind each node at which one starts.
    segments: Vec<Option<Segment>>,
    shared_tables: sink::SharedTables,
    now_ms: Option<i64>,
    clock: Option<fn() -> Instant>,
    /// About the memory that each operator may use for one slice of a release.
    slice_bytes: usize,
    /// See [`Self::advance_between_reads`].
    advances_between_reads: bool,
    /// Whether the rows of a source are passing the operators.
    is_pushing: bool,
    /// For each source, the rows that its next [round](Self::push_prepared) takes.
    round_rows: Vec<usize>,
    /// With threads, about the memory of the rows that the current round has made.
    made_bytes: usize,
    /// Made by the first eviction.
    filter: Option<Arc<KeyFilter>>,
    filter_bytes: usize,
    settling: Settling,
    inspect: Box<Inspect>,
}

/// Gets the index of a source and some of its rows.
type Inspect = dyn Fn(usize, &[Row]) + Send + Sync;

/// Returns the node of a source, and the expression of its watermark.
fn source_node(plan: &Plan, source: usize) -> (usize, Option<&Expr>) {
    let mut nodes = plan.nodes.iter().enumerate();
    let found = nodes.find_map(|(at, node)| match &node.operator {
        Operator::Source(index, watermark) if *index == source => Some((at, watermark.as_ref())),
        _ => None,
    });
    found.expect("each source has a node")
}

fn count_rows(events: &[Event]) -> u64 {
    events
        .iter()
        .filter(|event| matches!(event.body, Body::Row(_)))
        .count() as u64
}

impl Engine {
    /// Resumes from what `store` holds. `seed` is for `RAND` and `UUID`.
    pub fn new(
        plan: Arc<Plan>,
        store: Arc<dyn Store>,
        threads: usize,
        seed: u64,
    ) -> Result<Self, EngineError> {
        let nodes = plan.fused_nodes();
        let shared_tables = sink::SharedTables::new(&plan);
        let slicing = Slicing::of_nodes(&plan, &shared_tables);
        let mut stages: Vec<Stage> = Vec::new();
        for (index, (node, ties)) in plan.nodes.iter().zip(plan.ties()).enumerate() {
            node.inputs
                .iter()
                .enumerate()
                .for_each(|(side, input)| stages[*input].last_consumer = (index, side));
            stages.push(Stage {
                keyed: None,
                result: None,
                is_in_view: plan.is_in_view(index),
                is_pending: false,
                projection: stateless::prepare(&nodes, index),
                lookup: None,
                context: Context::new(plan.settings.zone, seed.wrapping_add(index as u64)),
                input_watermarks: vec![i64::MIN; node.inputs.len()],
                ties,
                skipped_null_times: plan.skipped_null_times(index),
                timeless_rows: 0,
                watermark: i64::MIN,
                idle: false,
                is_releasing: false,
                slicing: slicing[index],
                last_consumer: (0, 0),
                output: Vec::new(),
                arrived: vec![Vec::new(); node.inputs.len()],
                rows_in: 0,
                rows_out: 0,
                busy: Duration::ZERO,
            });
        }
        let is_keyed = |node: usize| matches!(plan.nodes[node].operator, Operator::Keyed { .. });
        for state in plan
            .states()
            .into_iter()
            .filter(|state| is_keyed(state.node))
        {
            stages[state.node].keyed = Some(KeyedOperator::new(
                &plan,
                &state,
                &store,
                threads.max(1),
                seed,
                stages[state.node].ties[0],
            )?);
        }
        for state in plan.states() {
            if let Operator::Sink(sink) = plan.nodes[state.node].operator {
                let result = HeldResult::open(&store, state.prefix, plan.result_key(sink))?;
                stages[state.node].result = Some(result);
            }
        }
        let mut sources = Vec::new();
        for (source, key) in plan
            .sources
            .iter()
            .zip(crate::stored_watermarks::source_keys(&plan))
        {
            sources.push(SourceWatermark::restore(
                key,
                source.watermark_interval_ms,
                &*store,
            )?);
        }
        let crew = Crew::start(threads).map_err(StoreError)?;
        Ok(Self {
            outputs: vec![Vec::new(); plan.sinks.len()],
            encoded: plan.sinks.iter().map(|_| Vec::new()).collect(),
            lanes: (0..crew.size()).map(|_| Lane::new(&plan)).collect(),
            segments: threads::segments(&plan, &nodes, &shared_tables, crew.size()),
            round_rows: vec![prepared::FIRST_ROUND_ROWS * crew.size(); plan.sources.len()],
            made_bytes: 0,
            crew,
            shared_tables,
            nodes,
            plan,
            stages,
            services: None,
            inspect: Box::new(|_, _| {}),
            sources,
            now_ms: None,
            clock: None,
            slice_bytes: usize::MAX,
            advances_between_reads: false,
            is_pushing: false,
            filter: None,
            filter_bytes: FILTER_BYTES,
            settling: Settling::default(),
        })
    }

    /// Runs the plan of a dataflow with these services. Call it before anything else.
    pub fn attach(&mut self, services: Box<dyn Services>) {
        self.services = Some(Attached::new(&self.plan, services));
    }

    /// Gives the lookup join at `node` its table. Each needs one before the first push.
    pub fn attach_lookup(&mut self, node: usize, table: Box<dyn LookupTable>) {
        self.stages[node].lookup = Some(table);
    }

    fn visit_tables(&self, mut visit: impl FnMut(&mut crate::Table)) {
        if let Some(attached) = &self.services {
            attached.services.tables(&mut visit);
        }
    }

    /// Caches stored states, the smallest first, in about `bytes_max` of memory. An operator whose
    /// state is all cached need not look new keys up in the store.
    ///
    /// # Panics
    /// After the first push or epoch.
    pub fn preload(&mut self, mut bytes_max: usize) -> Result<(), EngineError> {
        assert!(self.now_ms.is_none(), "state is preloaded at the start");
        let mut result = Ok(());
        self.visit_tables(|table| {
            if result.is_ok() && (table.bytes() as usize) < bytes_max {
                result = table.cells.preload(bytes_max, |_| true);
                bytes_max = bytes_max.saturating_sub(table.cache_bytes());
            }
        });
        result.map_err(StoreError)?;
        let mut operators: Vec<_> = self
            .stages
            .iter_mut()
            .flat_map(|stage| &mut stage.keyed)
            .collect();
        operators.sort_by_key(|keyed| keyed.state_bytes);
        for keyed in operators {
            if (keyed.state_bytes as usize) < bytes_max {
                keyed.preload(bytes_max).map_err(StoreError)?;
                bytes_max = bytes_max.saturating_sub(keyed.cache_bytes());
            }
        }
        Ok(())
    }

    /// Measures the time spent in each operator. No result depends on this clock.
    pub fn measure_with(&mut self, clock: fn() -> Instant) {
        self.clock = Some(clock);
    }

    /// Makes a watermark release rows in slices of about this much memory. While the engine [is
    /// releasing](Self::is_releasing), the caller then [resumes](Self::resume) it and may end
    /// epochs. Folded updates are emitted when they reach this size too, and threads take
    /// their input in rounds that make about as much.
    pub fn release_in_slices(&mut self, bytes: usize) {
        self.slice_bytes = bytes.max(1);
    }

    /// Lets the engine use this much memory, from the first eviction on, to know which keys the
    /// store lacks. A key takes about a byte.
    pub fn filter_keys_in(&mut self, bytes: usize) {
        self.filter_bytes = bytes;
    }

    /// Whether watermarks, or the end of a commit, have passed results that are not emitted yet.
    pub fn is_releasing(&self) -> bool {
        self.settling.is_running || self.stages.iter().any(|stage| stage.is_releasing)
    }

    /// Promises that the caller [resumes](Self::resume) the engine between its reads. Pushes then
    /// leave periodic watermarks where they are, so that no row arrives in the middle of a release.
    pub fn advance_between_reads(&mut self) {
        self.advances_between_reads = true;
    }

    /// Follows the watermarks, and emits the next slice of what they have passed.
    pub fn resume(&mut self, now_ms: i64) -> Result<(), EngineError> {
        self.is_pushing = false;
        self.advance(now_ms, self.slice_bytes, self.slice_bytes)
    }

    /// Once a release takes several slices, only [`Self::resume`] continues it.
    fn budget_bytes(&self) -> usize {
        if self.is_releasing() {
            0
        } else {
            self.slice_bytes
        }
    }

    /// Declares a partition or changes its activity. All partitions are declared before the first
    /// push.
    pub fn set_partition(&mut self, source: usize, partition: &str, activity: Activity) {
        self.sources[source].set(partition, activity);
    }

    /// Ends a bounded source. Its windows close with the next push or epoch.
    pub fn finish_source(&mut self, source: usize) {
        self.sources[source].finished = true;
    }

    /// Processes rows of one partition.
    pub fn push(
        &mut self,
        source: usize,
        partition: &str,
        rows: Vec<Row>,
        now_ms: i64,
    ) -> Result<(), EngineError> {
        (self.inspect)(source, &rows);
        self.sources[source].set(partition, Activity::Active);
        self.is_pushing = true;
        self.advance(now_ms, self.budget_bytes(), self.slice_bytes)?;
        if let Some(attached) = &mut self.services {
            let started = self.clock.map(|clock| (clock, clock()));
            let input = (source, partition);
            attached.push(&mut self.sources, input, &rows, &mut self.outputs)?;
            let service = attached.reader_of(source).0;
            for (stage, node) in self.stages.iter_mut().zip(&self.plan.nodes) {
                match &node.operator {
                    Operator::Source(index, _) if *index == source => {
                        stage.rows_in += rows.len() as u64;
                        stage.rows_out = stage.rows_in;
                    }
                    Operator::Service(own) if own.index == service => {
                        stage.busy += started.map_or(Duration::ZERO, |(clock, at)| clock() - at);
                    }
                    _ => {}
                }
            }
            return Ok(());
        }
        self.read(source, partition, rows)
            .and_then(|()| self.run(self.budget_bytes(), usize::MAX))
            .map_err(|(row, message)| EngineError {
                row: Some(row),
                message,
            })
    }

    /// Shows the rows of the sources to `inspect` before any operator gets them, on any of the threads.
    pub fn inspect_with(&mut self, inspect: Box<Inspect>) {
        self.inspect = inspect;
    }

    /// Stores rows that the job processed before it had [`Keyed::OldRows`]. Nothing else sees them.
    pub fn recall(&mut self, source: usize, rows: &[Row], now_ms: i64) -> Result<(), EngineError> {
        let nodes = &self.plan.nodes;
        for (index, node) in nodes.iter().enumerate() {
            let Operator::Keyed {
                logic: Keyed::OldRows(old_rows),
                ..
            } = &node.operator
            else {
                continue;
            };
            // The rewrite has put one projection between the source and this node.
            let projection = &nodes[node.inputs[0]];
            let reads_source = projection.inputs.iter().any(
                |input| matches!(nodes[*input].operator, Operator::Source(read, _) if read == source),
            );
            if old_rows.unknown != UnknownRows::MayBeEarlier
                || !old_rows.follows_source
                || !reads_source
            {
                continue;
            }

            // The history may start with an update.
            let event = |row: &Row| {
                let kind = if row.kind.adds() {
                    Kind::Insert
                } else {
                    row.kind
                };
                Event::new(
                    0,
                    Body::Row(Row {
                        kind,
                        values: row.values.clone(),
                    }),
                )
            };
            let stage = &mut self.stages[index];
            let keyed = stage.keyed.as_mut().expect("it has state");
            let events = rows.iter().map(event).collect();
            stateless::process(
                projection,
                events,
                &mut stage.context,
                self.plan.settings.zone,
            )
            .and_then(|events| keyed.process(&self.crew, events, now_ms, 0))
            .map_err(|(_, message)| EngineError { row: None, message })?;
        }
        Ok(())
    }

    /// Takes the rows for a sink. An upsert sink never gets the old row of an update. If several
    /// statements update one table, the sink of the first has the rows of all.
    pub fn take_output(&mut self, sink: usize) -> Vec<Row> {
        if self.services.is_some() {
            // The sinks of a dataflow are its last nodes.
            let stage = &mut self.stages[self.plan.nodes.len() - self.outputs.len() + sink];
            stage.rows_in += self.outputs[sink].len() as u64;
            stage.rows_out = stage.rows_in;
        }
        std::mem::take(&mut self.outputs[sink])
    }

    /// Fires due timers and returns the state changes since the last call.
    pub fn finish_epoch(&mut self, now_ms: i64) -> Result<Changes, EngineError> {
        self.is_pushing = false;
        let budget_bytes = self.budget_bytes();
        self.settle_if_due();
        self.advance(now_ms, budget_bytes, 0)?;
        let mut changes = Changes::default();
        self.result_tables().for_each(|it| it.drain(&mut changes));
        self.stages
            .iter_mut()
            .flat_map(|stage| &mut stage.keyed)
            .for_each(|keyed| keyed.drain(&mut changes));
        if let Some(attached) = &mut self.services {
            attached.services.drain(&mut changes, &mut self.outputs)?;
        }
        if self.services.is_some() || self.stages.iter().any(|stage| stage.keyed.is_some()) {
            let timed = self
                .sources
                .iter_mut()
                .zip(&self.plan.sources)
                .filter(|(_, source)| source.has_watermark);
            timed.for_each(|(watermark, _)| watermark.save(&mut changes));
        }
        Ok(changes)
    }

    /// Memory of all cached state.
    pub fn cache_bytes(&self) -> usize {
        let operators = self.stages.iter().flat_map(|stage| &stage.keyed);
        let held = self.results().map(HeldResult::cache_bytes);
        let mut bytes = operators.map(KeyedOperator::cache_bytes).chain(held).sum();
        self.visit_tables(|table| bytes += table.cache_bytes());
        bytes
    }

    /// Drops the least used keys, until the caches take at most `target_bytes`. Call it only between
    /// epochs, when the store has all changes. Dropping the result frees their memory.
    pub fn evict(&mut self, target_bytes: usize) -> impl Send + use<> {
        let new = || Arc::new(KeyFilter::new(self.filter_bytes));
        let filter = Arc::clone(self.filter.get_or_insert_with(new));
        let census = self.census(Purpose::Drop);
        let garbage = self.apply(Eviction::new(&census, target_bytes, Some(filter)));
        debug_assert!(self.cache_bytes() <= target_bytes);
        garbage
    }

    /// Packs the least used small keys into about their stored size, until the other small keys take
    /// at most `target_bytes`. Call it only between epochs. The store may lag behind.
    pub fn pack(&mut self, target_bytes: usize) {
        let census = self.census(Purpose::Pack);
        if census.bytes() > target_bytes {
            self.apply(Eviction::new(&census, target_bytes, None));
        }
    }

    /// Returns the memory of the filter of evicted keys.
    pub fn filter_bytes(&self) -> usize {
        self.filter.as_ref().map_or(0, |_| self.filter_bytes)
    }

    /// Whether the passing of time alone may give it work.
    pub fn follows_clock(&self) -> bool {
        let mut operators = self.stages.iter().flat_map(|stage| &stage.keyed);
        self.services.is_some() || operators.any(KeyedOperator::has_clock_timers)
    }

    /// Whether a decimal has [lost digits](flow_model::exact::has_lost_digits) that PostgreSQL keeps,
    /// since the start of this engine.
    pub fn has_lost_digits(&self) -> bool {
        let mut operators = self.stages.iter().flat_map(|stage| &stage.keyed);
        self.stages.iter().any(|it| it.context.has_lost_digits)
            || self.lanes.iter().any(|it| it.context.has_lost_digits)
            || operators.any(KeyedOperator::has_lost_digits)
    }

    fn census(&mut self, purpose: Purpose) -> Census {
        let mut census = Census::new(purpose);
        self.result_tables().for_each(|it| it.count(&mut census));
        self.visit_tables(|table| table.cells.count(&mut census));
        let operators = self.stages.iter().flat_map(|stage| &stage.keyed);
        operators.for_each(|keyed| keyed.count(&mut census));
        census
    }

    fn apply(&mut self, mut eviction: Eviction) -> Vec<Garbage> {
        self.result_tables()
            .for_each(|it| it.evict(&mut eviction, 0));
        self.visit_tables(|table| table.cells.evict(&mut eviction));
        let operators = self.stages.iter_mut().flat_map(|stage| &mut stage.keyed);
        operators.for_each(|keyed| keyed.evict(&mut eviction));
        eviction.garbage
    }

    /// Ends the engine, and lets go of its store. Dropping the result frees its largest caches.
    pub fn into_caches(self) -> impl Send {
        let operators = self.stages.into_iter().flat_map(|stage| stage.keyed);
        Vec::from_iter(operators.flat_map(KeyedOperator::into_caches))
    }

    /// Makes periodic watermarks follow their rows at the next call, as if their timers had fired.
    pub fn end_watermark_periods(&mut self) {
        self.sources
            .iter_mut()
            .for_each(SourceWatermark::end_period);
    }

    /// Keeps the watermark of a source from passing `time`, which an earlier run had reached.
    pub fn limit_watermark(&mut self, source: usize, time: i64) {
        self.sources[source].limit = time;
    }

    /// Advances the watermark of a source to at least `time`, with the next push or epoch.
    pub fn raise_watermark(&mut self, source: usize, time: i64) {
        let source = &mut self.sources[source];
        source.current = source.current.max(time);
    }

    /// Returns the last row of a source's latest push that has advanced its partition's watermark.
    pub fn leading_row(&self, source: usize) -> Option<usize> {
        self.sources[source].leading_row
    }

    /// The watermark of a source; `i64::MIN` before the first.
    pub fn source_watermark(&self, source: usize) -> i64 {
        self.sources[source].current
    }

    /// The event time that a partition has reached.
    pub fn partition_watermark(&self, source: usize, partition: &str) -> Option<i64> {
        self.sources[source]
            .partitions
            .get(partition)
            .map(|partition| partition.watermark)
            .filter(|time| *time > i64::MIN)
    }

    /// The event time up to which a sink has its rows; `i64::MAX` at the end of input.
    pub fn sink_watermark(&self, sink: usize) -> i64 {
        let mut stages = self.stages.iter().zip(&self.plan.nodes);
        let found = stages.find(|(_, node)| node.operator == Operator::Sink(sink));
        found.expect("each sink has a node").0.watermark
    }

    /// Counters, by node.
    pub fn operators(&self) -> Vec<OperatorStats> {
        let stats = self
            .stages
            .iter()
            .zip(&self.plan.nodes)
            .map(|(stage, node)| OperatorStats {
                name: node.operator.name().to_owned(),
                rows_in: stage.rows_in,
                rows_out: stage.rows_out,
                late_rows: stage.keyed.as_ref().map_or(0, KeyedOperator::late_rows),
                timeless_rows: stage.timeless_rows,
                unmatched_retractions: stage
                    .keyed
                    .as_ref()
                    .map_or(0, KeyedOperator::unmatched_retractions),
                watermark: Some(stage.watermark).filter(|time| *time > i64::MIN),
                cache_bytes: stage.keyed.as_ref().map_or(0, KeyedOperator::cache_bytes),
                state_bytes: stage
                    .keyed
                    .as_ref()
                    .map_or(0, |keyed| keyed.state_bytes.max(0) as u64),
                entry_accesses: stage
                    .keyed
                    .as_ref()
                    .map_or(0, KeyedOperator::entry_accesses),
                busy: stage.busy,
            });
        let mut stats: Vec<_> = stats.collect();
        for (stats, node) in stats.iter_mut().zip(&self.plan.nodes) {
            if let (Operator::Service(service), Some(attached)) = (&node.operator, &self.services) {
                *stats = OperatorStats {
                    busy: stats.busy,
                    ..attached.services.stats(service.index)
                };
            }
        }
        stats
    }

    /// Announces the wall clock and the sources' watermarks. After a restart this also restores the
    /// operators' watermarks. An operator emits its folded updates if they have reached
    /// `held_bytes_max`.
    fn advance(
        &mut self,
        now_ms: i64,
        budget_bytes: usize,
        held_bytes_max: usize,
    ) -> Result<(), EngineError> {
        // Further rows belong to the next commit.
        self.settling.is_running &= !self.is_pushing;
        let is_start = self.now_ms.is_none();
        self.now_ms = self.now_ms.max(Some(now_ms));
        if let Some(attached) = &mut self.services {
            let now_ms = self.now_ms.unwrap_or(now_ms);
            return attached.advance(&mut self.sources, now_ms, &mut self.outputs);
        }
        for (stage, node) in self.stages.iter_mut().zip(&self.plan.nodes) {
            stage.context.now_ms = self.now_ms.unwrap_or(now_ms);
            stage.watermark = match node.operator {
                Operator::Source(source, _) => {
                    stage.idle = self.sources[source].is_idle();
                    let (source, now_ms) = (&mut self.sources[source], stage.context.now_ms);
                    match self.is_pushing && self.advances_between_reads {
                        true => source.refresh_within_period(now_ms),
                        false => source.refresh(now_ms),
                    }
                }
                Operator::Start if is_start => {
                    stage
                        .output
                        .push(Event::new(0, Body::Row(Row::insert(Vec::new()))));
                    i64::MAX
                }
                _ => continue,
            };
            stage
                .output
                .push(Event::new(0, Body::Watermark(stage.watermark)));
        }
        self.run(budget_bytes, held_bytes_max)
            .map_err(|(_, message)| EngineError { row: None, message })
    }

    /// Makes rows the output of their source node, each followed by the watermark if it advances
    /// and is not periodic.
    fn read(&mut self, source: usize, partition: &str, rows: Vec<Row>) -> Result<(), Failure> {
        let (node, expr) = source_node(&self.plan, source);
        let needs_old_rows = self.plan.sources[source].needs_old_rows;
        let (stage, source) = (&mut self.stages[node], &mut self.sources[source]);
        let limit = source.begin_rows(partition, rows.len(), stage.watermark);
        let own = &mut source.set(partition, Activity::Active).watermark;
        stage.rows_in += rows.len() as u64;
        stage.rows_out = stage.rows_in;
        stage.output.reserve(rows.len());
        let (watermark, mut leading_row) = (expr.map(time_and_delay), None);
        let (count, mut rows, mut origin) = (rows.len(), rows.into_iter(), 0);
        while let Some(row) = rows.next() {
            let index = count - rows.len() - 1;
            if let Some(watermark) = watermark {
                let time = watermarks::of_row(watermark, &row, &mut stage.context);
                let time = time.map_err(|cause| (origin, cause))?;
                if time > *own {
                    (*own, leading_row) = (time, Some(index));
                }
            }
            if needs_old_rows && row.kind == Kind::UpdateAfter && origin == index {
                return Err((origin, MISSING_OLD_ROW.to_owned()));
            }
            // The old and the new row of an update are one change.
            let is_half = row.kind == Kind::UpdateBefore
                && rows
                    .as_slice()
                    .first()
                    .is_some_and(|next| next.kind == Kind::UpdateAfter);
            stage.output.push(Event::new(origin, Body::Row(row)));
            if is_half {
                continue;
            }
            stage.raise_watermark(origin, limit.min(*own));
            origin = index + 1;
        }
        source.end_rows(stage.watermark, leading_row);
        Ok(())
    }

    fn run(&mut self, budget_bytes: usize, held_bytes_max: usize) -> Result<(), Failure> {
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            if node.inputs.is_empty() {
                self.finish_on_threads(index)?;
                continue;
            }
            let started = self.clock.map(|clock| (clock, clock()));
            let rows_before = self.stages[index].rows_in;
            let (mut events, is_filtered) = merge_inputs(&mut self.stages, index, node)?;
            let stage = &mut self.stages[index];
            if stage.is_in_view {
                self.run_in_view(index, events, budget_bytes, held_bytes_max)?;
            } else if let Operator::Sink(index) = node.operator {
                let (sink, output) = (&self.plan.sinks[index], &mut self.outputs[index]);
                let queued = output.len();
                let mut origins = self.shared_tables.shares(index).then(Vec::new);
                sink::write(sink, node.updates, events, output, origins.as_mut())?;
                stage.rows_out += (output.len() - queued) as u64;
                assert!(stage.rows_out <= stage.rows_in, "a sink adds no rows");
                debug_assert!(
                    sink.changelog != Changelog::Upsert
                        || output[queued..]
                            .iter()
                            .all(|row| row.kind != Kind::UpdateBefore),
                    "an upsert sink never gets the old row of an update"
                );
                if let Some(origins) = origins {
                    self.shared_tables
                        .hold(index, origins.into_iter().zip(output.drain(queued..)));
                }
            } else if stage.projection.is_some() || matches!(node.operator, Operator::Union) {
                if let Some(projection) = &stage.projection {
                    projection.process(&mut events, &mut stage.context)?;
                }
                stage.output = events;
                stage.rows_out += stage.rows_in - rows_before;
            } else if let Operator::Lookup(join) = &node.operator {
                let table = stage.lookup.as_deref_mut().expect("its table is attached");
                stage.output = lookup::process(join, table, events, &mut stage.context)?;
                stage.rows_out += count_rows(&stage.output);
            } else {
                stage.output = match &mut stage.keyed {
                    None if is_filtered => events,
                    Some(keyed) => {
                        let budget_bytes = match stage.slicing.is_allowed(self.is_pushing) {
                            true => budget_bytes,
                            false => usize::MAX,
                        };
                        let mut output = keyed.process(
                            &self.crew,
                            events,
                            stage.context.now_ms,
                            budget_bytes,
                        )?;
                        keyed.settle(&self.crew, held_bytes_max, &mut output)?;
                        stage.is_releasing |= keyed.is_releasing;
                        output
                    }
                    None => stateless::process(
                        node,
                        events,
                        &mut stage.context,
                        self.plan.settings.zone,
                    )?,
                };
                stage.rows_out += count_rows(&stage.output);
            }
            let (node, stage) = (&self.nodes[index], &mut self.stages[index]);
            debug_assert!(
                watermarks(&stage.output).all(|time| time <= stage.watermark),
                "an operator's output watermark is at most that of its input"
            );
            // Rows that are still to come must hold back the watermark of a later union or join.
            let has_rows = stage
                .output
                .iter()
                .any(|event| matches!(event.body, Body::Row(_)));
            stage.idle &= !stage.is_releasing && !has_rows;
            if self.lanes.len() > 1 {
                let bytes = match node.operator {
                    Operator::Unnest(..) | Operator::Windows(..) | Operator::Filter(_) => {
                        shared_events_bytes(&stage.output)
                    }
                    _ => events_bytes(&stage.output),
                };
                // An operator consumes its input, so the largest output counts.
                self.made_bytes = self.made_bytes.max(bytes);
            }
            stage.busy += started.map_or(Duration::ZERO, |(clock, started)| clock() - started);
            self.finish_on_threads(index)?;
        }
        self.shared_tables.release(&mut self.outputs);
        if self.settling.is_running && self.is_settled() {
            (self.settling.is_running, self.settling.has_output) = (false, false);
        }
        Ok(())
    }
}

/// The events of all inputs in order of origin, with each watermark replaced by the lowest of the
/// inputs that are not idle. A filter on a shared input is applied here, so that only the rows that
/// pass are copied. The flag says so.
fn merge_inputs(
    stages: &mut [Stage],
    index: usize,
    node: &Node,
) -> Result<(Vec<Event>, bool), Failure> {
    let (inputs, mut is_filtered) = (&node.inputs, false);
    let (earlier, [stage, ..]) = stages.split_at_mut(index) else {
        unreachable!("each node has a stage")
    };
    let mut events = Vec::new();
    for (side, input) in inputs.iter().enumerate() {
        let input = &mut earlier[*input];
        let arrived = std::mem::take(&mut stage.arrived[side]);
        stage.rows_in += count_rows(&input.output) + arrived.len() as u64;
        let mut part = if input.last_consumer == (index, side) {
            std::mem::take(&mut input.output)
        } else if let Operator::Filter(condition) = &node.operator
            && !condition.is_batched()
            && !stage.is_in_view
            && arrived.is_empty()
        {
            is_filtered = true;
            stateless::select(condition, &input.output, &mut stage.context)?
        } else {
            input.output.clone()
        };
        if !arrived.is_empty() {
            part = threads::with_watermarks(arrived, part);
        }
        if let Some(column) = stage.skipped_null_times[side] {
            let before = part.len();
            // A deletion from a versioned table may have only its key.
            part.retain(|event| {
                !matches!(&event.body, Body::Row(row) if row.values[column].is_null() && (side == 0 || row.kind.adds()))
            });
            stage.timeless_rows += (before - part.len()) as u64;
        }
        if inputs.len() > 1 {
            part.iter_mut().for_each(|event| event.side = side);
        }
        if events.is_empty() {
            events = part
        } else {
            events.append(&mut part)
        }
    }
    if let Operator::Keyed {
        keys,
        logic: Keyed::TemporalJoin(_, times),
        ..
    } = &node.operator
    {
        temporal_join::end_abandoned_versions(&mut events, &keys[1], times[1].column);
    } else if let Operator::Keyed {
        keys,
        logic: Keyed::Normalize,
        ..
    } = &node.operator
    {
        upsert::delete_abandoned_keys(&mut events, &keys[0]);
    }
    // The postponed changes of a view have no origin.
    if inputs.len() > 1 && !stage.is_in_view {
        events.sort_by_key(|event| event.origin);
    }
    stage.is_releasing = inputs.iter().any(|input| earlier[*input].is_releasing);
    // A finished input beside an idle one must not end time for good.
    stage.idle = inputs
        .iter()
        .all(|input| earlier[*input].idle || earlier[*input].watermark == i64::MAX);
    for event in &mut events {
        if let Body::Watermark(time) = &mut event.body {
            let awaits = stage.ties[event.side] == Ties::Awaited && *time < i64::MAX;
            stage.input_watermarks[event.side] = time.saturating_sub(awaits.into());
            let open = || {
                stage
                    .input_watermarks
                    .iter()
                    .zip(inputs)
                    .filter(|(time, _)| **time < i64::MAX)
            };
            let lowest = open()
                .filter(|(_, input)| !earlier[**input].idle)
                .min()
                .or_else(|| open().max());
            stage.watermark = stage
                .watermark
                .max(lowest.map_or(i64::MAX, |(time, _)| *time));
            *time = stage.watermark;
        }
    }
    stage.idle &= stage.watermark < i64::MAX;
    if inputs.len() > 1 && matches!(node.operator, Operator::Union) {
        // It is the only such operator that passes its events on, and does not make new ones.
        events.iter_mut().for_each(|event| event.side = 0);
    }
    Ok((events, is_filtered))
}
