//! Runs the plan of a SQL job without its connectors, and keeps the rows of its sinks.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connect::tables::location;
use flow_dataflow::FunctionProcesses;
use flow_engine::{Activity, Engine, LookupTable, Matches};
use flow_model::{Changelog, DataType, Row, Value, codec};
use flow_plan::{Operator, Plan, Table};
use flow_runtime::job::Job;
use flow_state::{LocalStore, MemoryBudget, Result};

/// How often rows may pass from a sink to a source after one input row.
const ROUNDS_MAX: usize = 1000;

/// The rows of a table that a lookup join reads, and the columns by which it does.
pub(super) struct LookedUp(pub(super) Vec<Vec<Value>>, pub(super) Vec<usize>);

impl LookupTable for LookedUp {
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String> {
        let has_key = |row: &[Value], key: &[Value]| {
            self.1
                .iter()
                .zip(key)
                .all(|(at, it)| !it.is_null() && row[*at] == *it)
        };
        Ok(keys
            .iter()
            .map(|key| {
                self.0
                    .iter()
                    .filter(|row| has_key(row, key))
                    .cloned()
                    .collect()
            })
            .collect())
    }
}

/// Whether a source reads what a sink writes.
pub(super) fn feeds(sink: &Table, source: &Table) -> bool {
    sink.name == source.name
        || (sink.options.get("topic").is_some() && location(sink) == location(source))
}

/// The rows of a table with their counts, by their keys.
type Contents = BTreeMap<Vec<u8>, (Vec<Value>, i64)>;

/// A running job.
pub(super) struct Simulation {
    plan: Arc<Plan>,
    pub(super) engine: Engine,
    store: Arc<LocalStore>,
    now_ms: i64,
    /// The time that the engine is told. Its comparisons with `now()` use the millisecond before that.
    engine_ms: i64,
    /// The number of rows that each source has got.
    offsets: Vec<i64>,
    tables: BTreeMap<String, Contents>,
    _processes: FunctionProcesses,
}

impl Simulation {
    pub(super) fn start(job: &Job, memory: MemoryBudget, now_ms: i64) -> Result<Self> {
        let (plan, store) = (
            Arc::clone(&job.plan),
            Arc::new(LocalStore::temporary(memory)?),
        );
        let mut engine = Engine::new(Arc::clone(&plan), store.clone(), 1, 0)?;
        (0..plan.sources.len()).for_each(|it| engine.set_partition(it, "", Activity::Active));
        let follows_clock = plan.nodes.iter().any(|it| {
            matches!(
                &it.operator,
                Operator::Keyed {
                    logic: flow_plan::Keyed::During(_),
                    ..
                }
            )
        });
        Ok(Self {
            engine_ms: now_ms + i64::from(follows_clock),
            _processes: job.operators.start(&mut engine, &plan, store.clone())?,
            offsets: vec![0; plan.sources.len()],
            tables: BTreeMap::new(),
            plan,
            engine,
            store,
            now_ms,
        })
    }

    /// Gives rows to a source. Metadata that they lack is that of records which arrive now.
    pub(super) fn push(&mut self, source: usize, mut rows: Vec<Row>) -> Result<()> {
        let table = &self.plan.sources[source].table;
        for row in &mut rows {
            for (column, value) in table
                .columns
                .iter()
                .zip(&mut row.values)
                .filter(|it| it.1.is_null())
            {
                *value = match (column.metadata.as_deref(), &column.data_type) {
                    (Some("timestamp"), DataType::TimestampLtz(_)) => Value::millis(self.now_ms),
                    (Some("offset"), DataType::BigInt) => Value::Int(self.offsets[source]),
                    (Some("partition"), DataType::Int) => Value::Int(0),
                    _ => Value::Null,
                };
            }
            self.offsets[source] += 1;
        }
        Ok(self.engine.push(source, "", rows, self.engine_ms)?)
    }

    /// Ends a commit, and takes what the job writes through the statements that read it.
    pub(super) fn commit(&mut self) -> Result<()> {
        let plan = Arc::clone(&self.plan);
        for _ in 0..ROUNDS_MAX {
            self.engine.end_watermark_periods();
            self.store
                .write(self.engine.finish_epoch(self.engine_ms)?.iter(), None)?;
            let mut is_busy = self.engine.is_releasing();
            while self.engine.is_releasing() {
                self.engine.resume(self.engine_ms)?;
            }
            for (index, sink) in plan.sinks.iter().enumerate() {
                let rows = self.engine.take_output(index);
                for (at, source) in plan
                    .sources
                    .iter()
                    .enumerate()
                    .filter(|it| !rows.is_empty() && feeds(&sink.table, &it.1.table))
                {
                    self.push(at, passed_on(&rows, &sink.table, &source.table)?)?;
                    is_busy = true;
                }
                let contents = self.tables.entry(sink.table.name.clone()).or_default();
                rows.into_iter().for_each(|row| apply(contents, sink, row));
            }
            if !is_busy {
                return Ok(());
            }
        }
        Err("the job keeps reading the rows that it writes"
            .to_owned()
            .into())
    }

    /// Ends the input, which closes all windows.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.commit()?;
        for source in closing_order(&self.plan, feeds) {
            self.engine.finish_source(source);
            self.commit()?;
        }
        self.engine
            .blocking_error()
            .map_or(Ok(()), |error| Err(error.into()))
    }

    pub(super) fn rows(&self, table: &str) -> Vec<Vec<Value>> {
        let entries = self
            .tables
            .get(table)
            .into_iter()
            .flat_map(Contents::values);
        entries
            .flat_map(|(row, count)| (0..*count).map(|_| row.clone()))
            .collect()
    }
}

/// Returns the sources, each after those from which its table is written.
pub(super) fn closing_order(plan: &Plan, feeds: fn(&Table, &Table) -> bool) -> Vec<usize> {
    let is_fed_by = |source: usize, other: usize| {
        let table = &plan.sources[source].table;
        let reached = plan.reachable(|node| matches!(plan.nodes[node].operator, Operator::Sink(it) if feeds(&plan.sinks[it].table, table)));
        let mut nodes = plan.nodes.iter().zip(reached);
        nodes.any(|(node, is_reached)| {
            is_reached && matches!(node.operator, Operator::Source(it, _) if it == other)
        })
    };
    let (mut open, mut order) = (Vec::from_iter(0..plan.sources.len()), Vec::new());
    while !open.is_empty() {
        let is_ready = |source: &usize| !open.iter().any(|other| is_fed_by(*source, *other));
        order.push(open.remove(open.iter().position(is_ready).unwrap_or(0)));
    }
    order
}

fn apply(contents: &mut Contents, sink: &flow_plan::Sink, row: Row) {
    if sink.changelog == Changelog::Upsert {
        let key = Vec::from_iter(
            sink.table
                .primary_key
                .iter()
                .map(|at| row.values[*at].clone()),
        );
        contents.insert(codec::to_bytes(&key), (row.values, row.kind.adds().into()));
    } else {
        contents
            .entry(codec::to_bytes(&row.values))
            .or_insert((row.values, 0))
            .1 += row.kind.weight();
    }
}

/// Returns the rows of a sink with the columns of a source.
fn passed_on(rows: &[Row], sink: &Table, source: &Table) -> Result<Vec<Row>, String> {
    let places = source.columns.iter().map(|column| {
        match sink.columns.iter().position(|it| it.name == column.name) {
            Some(at) if sink.columns[at].data_type != column.data_type => Err(format!(
                "`test` needs column `{}` to have one type in `{}` and `{}`",
                column.name, sink.name, source.name
            )),
            place => Ok(place),
        }
    });
    let places = places.collect::<Result<Vec<_>, _>>()?;
    let values = |row: &Row| {
        places
            .iter()
            .map(|at| at.map_or(Value::Null, |at| row.values[at].clone()))
            .collect()
    };
    Ok(rows
        .iter()
        .map(|row| Row {
            kind: row.kind,
            values: values(row),
        })
        .collect())
}
