//! Runs a stateful operator: spreads keys over shards, fires timers and expires state.

mod parallel;
mod postponed;
mod release;
mod shard;

use std::sync::Arc;

use flow_expr::Context;
use flow_model::{Row, codec};
use flow_plan::{Operator, Plan, StateDescription, Ties};

use crate::crew::Crew;
use crate::event::{Body, Event, Failure};
use crate::operators::{self, DecodedRows, Deferred, Held, Logic, Scope};
use crate::state::{
    BACKLOG_TABLE, Backing, Backlog, Cells, Census, ENTRY_TABLE, Eviction, Garbage, INDEX_TABLE,
    Name, Sorted, Timers, decode_int, ints,
};
use crate::{Changes, Store, StoreError};

/// Fewer folded updates are settled before another thread has woken up.
const PARALLEL_HELD_BYTES_MIN: usize = 32 << 10;
/// The table with a value for each key.
pub(crate) const CELL_TABLE: u8 = 0;
/// The tables below this one are those of `Shard` and its `Scope`.
pub(crate) const WATERMARK_TABLE: u8 = 6;
/// The key of the state's size in that table.
const SIZE_KEY: &[u8] = b"size";

/// A stateful operator, with its keys divided among shards.
pub(crate) struct KeyedOperator {
    plan: flow_plan::Keyed,
    shared: Shared,
    shards: Vec<Shard>,
    /// The key and the last written value of the watermark, which is ahead of a source's while that
    /// is idle.
    watermark_key: Vec<u8>,
    stored_watermark: i64,
    /// The size of cells and sorted entries at the end of the last epoch.
    pub(crate) state_bytes: i64,
    /// Whether timers that the watermark has passed may be left.
    pub(crate) is_releasing: bool,
    /// The input's watermark when the last slice fired.
    releasing_to: i64,
    has_user_aggregate: bool,
    /// The [postponed](postponed) tasks of all shards.
    backlog: Option<Backlog>,
}

/// The logic and the settings that all shards of an operator use.
struct Shared {
    logic: Box<dyn Logic>,
    keys: Vec<Vec<usize>>,
    /// Set if keys expire as a whole.
    ttl_ms: Option<i64>,
    shard_count: usize,
}

/// The state and the timers of the keys that one thread processes.
struct Shard {
    index: usize,
    scope: Scope,
    /// When each key was last written, under a time to live.
    written: Cells,
    expiries: Timers,
    /// With several shards, the rows in the output of each of its events in turn, and then of the
    /// wall clock's timers.
    counts: Vec<usize>,
    /// With several shards, the timers that have emitted rows.
    runs: Vec<Run>,
}

/// The rows that one timer has emitted.
struct Run {
    timer: (i64, Name),
    rows: usize,
}

impl Shared {
    fn key(&self, key: &mut Vec<u8>, side: usize, row: &Row) {
        key.clear();
        self.append_key(key, side, row);
    }

    #[inline]
    fn append_key(&self, key: &mut Vec<u8>, side: usize, row: &Row) {
        for column in &self.keys[side] {
            codec::put(key, &row.values[*column]);
        }
    }

    /// The watermark of the output.
    fn delayed(&self, time: i64) -> i64 {
        if time == i64::MAX {
            time
        } else {
            time.saturating_sub(self.logic.delay_ms())
        }
    }

    fn owner(&self, key: &[u8]) -> usize {
        twox_hash::XxHash32::oneshot(0, key) as usize % self.shard_count
    }
}

impl KeyedOperator {
    pub(crate) fn new(
        plan: &Plan,
        state: &StateDescription,
        store: &Arc<dyn Store>,
        threads: usize,
        seed: u64,
        ties: Ties,
    ) -> Result<Self, StoreError> {
        let node = &plan.nodes[state.node];
        let Operator::Keyed {
            logic,
            keys,
            ttl_ms,
        } = &node.operator
        else {
            unreachable!("only keyed operators have state")
        };
        // One process runs the functions of all keys, so more threads would only wait for it.
        let has_user_aggregate = node.operator.has_user_aggregate();
        let threads = if has_user_aggregate { 1 } else { threads };
        let table = |number| Backing::open(store, state.prefix, number);
        let watermark_key = [&state.prefix[..], &[WATERMARK_TABLE]].concat();
        let stored_watermark = store
            .get(&watermark_key)?
            .as_deref()
            .map_or(i64::MIN, decode_int);
        let state_bytes = match store.get(&[&watermark_key, SIZE_KEY].concat())? {
            Some(size) => decode_int(&size),
            None => table(CELL_TABLE)?.measure()? + table(ENTRY_TABLE)?.measure()?,
        };
        let shard = |index| {
            let mut scope = Scope {
                key: Vec::new(),
                cells: Cells::new(table(CELL_TABLE)?),
                sorted: Sorted::new(table(ENTRY_TABLE)?),
                index: Sorted::new(table(INDEX_TABLE)?),
                held: Held::default(),
                deferred: Deferred::default(),
                packers: Default::default(),
                decoded: DecodedRows::default(),
                event_timers: Timers::new(table(2)?),
                clock_timers: Timers::new(table(3)?),
                context: Context::new(plan.settings.zone, seed.wrapping_add(index as u64)),
                zone: plan.settings.zone,
                update_before: node.update_before,
                output: Vec::new(),
                late_rows: 0,
                unmatched_retractions: 0,
                buffer: Vec::new(),
                scratch: Vec::new(),
                name: Vec::new(),
                is_in_view: plan.is_in_view(state.node),
                allowance: 0,
                postponed: Vec::new(),
                errors: Vec::new(),
            };
            scope.context.watermark = stored_watermark;
            Ok(Shard {
                index,
                scope,
                written: Cells::new(table(4)?),
                expiries: Timers::new(table(5)?),
                counts: Vec::new(),
                runs: Vec::new(),
            })
        };
        let created = operators::create(plan, state.node, ties);
        let shared = Shared {
            ttl_ms: ttl_ms.filter(|_| !created.expires_rows()),
            logic: created,
            keys: keys.clone(),
            shard_count: threads,
        };
        let backlog = || Backlog::open(store, state.prefix, BACKLOG_TABLE);
        Ok(Self {
            backlog: plan
                .postpones_changes(state.node)
                .then(backlog)
                .transpose()?,
            watermark_key,
            stored_watermark,
            state_bytes,
            is_releasing: true,
            releasing_to: i64::MIN,
            plan: logic.clone(),
            has_user_aggregate,
            shared,
            shards: (0..threads).map(shard).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn preload(&mut self, mut bytes_max: usize) -> Result<(), String> {
        for Shard {
            index,
            scope,
            written,
            ..
        } in &mut self.shards
        {
            let owns = |key: &[u8]| self.shared.owner(key) == *index;
            for cells in [&mut scope.cells, written] {
                cells.preload(bytes_max, owns)?;
                bytes_max = bytes_max.saturating_sub(cells.bytes);
            }
            for sorted in [&mut scope.sorted, &mut scope.index] {
                sorted.preload(bytes_max, self.shared.keys[0].len(), owns)?;
                bytes_max = bytes_max.saturating_sub(sorted.bytes);
            }
        }
        Ok(())
    }

    /// `budget_bytes` bounds what the watermarks among the events may release.
    pub(crate) fn process(
        &mut self,
        crew: &Crew,
        events: Vec<Event>,
        now_ms: i64,
        budget_bytes: usize,
    ) -> Result<Vec<Event>, Failure> {
        if self.has_user_aggregate {
            let output = self.process_alone(events, now_ms, budget_bytes);
            let scope = &mut self.shards[0].scope;
            let completed = output.map_err(|(_, cause)| cause).and_then(|mut output| {
                self.shared.logic.complete(scope, &mut output)?;
                scope.deferred.flush(&mut scope.sorted).map(|()| output)
            });
            return completed.map_err(|cause| (scope.deferred.origin, cause));
        } else if self.shards.len() == 1 {
            return self.process_alone(events, now_ms, budget_bytes);
        }
        self.process_on_threads(crew, events, now_ms, budget_bytes)
    }

    /// The only shard emits in order, so nothing has to be merged.
    fn process_alone(
        &mut self,
        events: Vec<Event>,
        now_ms: i64,
        mut budget_bytes: usize,
    ) -> Result<Vec<Event>, Failure> {
        self.shards[0].scope.deferred.origin = 0;
        self.shards[0].begin(&self.shared, now_ms)?;
        let (mut output, mut origin) = (Vec::with_capacity(events.len()), 0);
        self.shards[0].read_ahead(&self.shared, &events);
        for event in events {
            origin = event.origin;
            self.shards[0].scope.deferred.origin = origin;
            if self.must_follow_release(&event) {
                self.finish_release(origin, &mut output)?;
            }
            match event.body {
                Body::Watermark(time) => {
                    self.release((origin, time), &mut budget_bytes, &mut output)?
                }
                Body::Row(row) => {
                    let shard = &mut self.shards[0];
                    shard
                        .on_row(&self.shared, event.side, row)
                        .map_err(|cause| (origin, cause))?;
                    shard.take_output(origin, &mut output);
                }
            }
        }

        let shard = &mut self.shards[0];
        shard.end(&self.shared)?;
        shard.take_output(origin, &mut output);
        shard.scope.output = Vec::new();
        Ok(output)
    }

    /// Emits the updates that are held back, if they take at least this much memory.
    pub(crate) fn settle(
        &mut self,
        crew: &Crew,
        bytes_min: usize,
        output: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        let bytes: usize = self.shards.iter().map(|shard| shard.scope.held.bytes).sum();
        if bytes < bytes_min.max(1) {
            return Ok(());
        }
        if self.shards.len() > 1 && bytes >= PARALLEL_HELD_BYTES_MIN {
            return self.settle_in_parallel(crew, output);
        }
        (self.shards.iter_mut()).try_for_each(|shard| shard.settle(&self.shared, output))
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        // The end of input is not stored here: a bounded job without watermarks may be given more.
        let watermark = self.shards[0].scope.context.watermark;
        if watermark > self.stored_watermark && watermark < i64::MAX {
            changes.push(&[&self.watermark_key], Some(&ints(&[watermark])));
            self.stored_watermark = watermark;
        }
        if let Some(backlog) = &mut self.backlog {
            backlog.entries.drain(changes);
        }
        let mut growth = 0;
        for Shard {
            scope,
            written,
            expiries,
            ..
        } in &mut self.shards
        {
            [&mut scope.cells, written]
                .into_iter()
                .for_each(|cells| cells.drain(changes));
            [&mut scope.event_timers, &mut scope.clock_timers, expiries]
                .into_iter()
                .for_each(|timers| timers.drain(changes));
            assert!(
                scope.output.is_empty(),
                "an epoch has the rows of all its state changes"
            );
            assert_eq!(
                scope.held.bytes, 0,
                "folded updates are settled before an epoch ends"
            );
            scope.sorted.drain(changes);
            scope.index.drain(changes);
            growth +=
                std::mem::take(&mut scope.cells.growth) + std::mem::take(&mut scope.sorted.growth);
        }
        if growth != 0 {
            self.state_bytes += growth;
            changes.push(
                &[&self.watermark_key, SIZE_KEY],
                Some(&ints(&[self.state_bytes])),
            );
        }
    }

    pub(crate) fn count(&self, census: &mut Census) {
        if let Some(backlog) = &self.backlog {
            backlog.entries.count(census);
        }
        for shard in &self.shards {
            let scope = &shard.scope;
            for cells in [&scope.cells, &shard.written] {
                cells.count(census);
            }
            for sorted in [&scope.sorted, &scope.index] {
                sorted.count(census);
            }
            for timers in [&scope.event_timers, &scope.clock_timers, &shard.expiries] {
                timers.count(census);
            }
        }
    }

    pub(crate) fn evict(&mut self, eviction: &mut Eviction) {
        if let Some(backlog) = &mut self.backlog {
            backlog.entries.evict(eviction, 0);
        }
        let key_columns = self.shared.keys[0].len();
        for shard in &mut self.shards {
            let (scope, expiries) = (&mut shard.scope, &mut shard.expiries);
            for cells in [&mut scope.cells, &mut shard.written] {
                cells.evict(eviction);
            }
            for sorted in [&mut scope.sorted, &mut scope.index] {
                sorted.evict(eviction, key_columns);
            }
            for timers in [&mut scope.event_timers, &mut scope.clock_timers, expiries] {
                timers.evict(eviction);
            }
        }
    }

    pub(crate) fn into_caches(self) -> impl Iterator<Item = Garbage> {
        let scopes = self.shards.into_iter().map(|shard| shard.scope);
        scopes.flat_map(|scope| [scope.cells.into_cache(), scope.sorted.into_cache()])
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        let bytes = |Shard {
                         scope,
                         written,
                         expiries,
                         ..
                     }: &Shard| {
            scope.cache_bytes()
                + written.bytes
                + scope.event_timers.bytes
                + scope.clock_timers.bytes
                + expiries.bytes
        };
        let postponed = self.backlog.iter().map(|it| it.entries.bytes);
        self.shards.iter().map(bytes).chain(postponed).sum()
    }

    pub(crate) fn has_clock_timers(&self) -> bool {
        let mut shards = self.shards.iter();
        shards.any(|it| !it.scope.clock_timers.is_empty() || !it.expiries.is_empty())
    }

    pub(crate) fn entry_accesses(&self) -> u64 {
        let scopes = self.shards.iter().map(|shard| &shard.scope);
        let tables = scopes.flat_map(|scope| [&scope.sorted, &scope.index]);
        tables.map(|table| table.reads + table.writes).sum()
    }

    pub(crate) fn has_lost_digits(&self) -> bool {
        let mut shards = self.shards.iter();
        shards.any(|shard| shard.scope.context.has_lost_digits)
    }

    pub(crate) fn late_rows(&self) -> u64 {
        self.shards.iter().map(|shard| shard.scope.late_rows).sum()
    }

    pub(crate) fn unmatched_retractions(&self) -> u64 {
        let shards = self.shards.iter();
        shards.map(|shard| shard.scope.unmatched_retractions).sum()
    }
}
