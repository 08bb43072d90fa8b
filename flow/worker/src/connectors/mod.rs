//! Sources and sinks, with Flink's names and options.

mod catalog;
pub(crate) mod cdc;
mod connector;
mod datagen;
pub(crate) mod faker;
pub(crate) mod filesystem;
#[cfg_attr(not(feature = "iceberg"), path = "iceberg/absent.rs")]
pub(crate) mod iceberg;
pub(crate) mod jdbc;
pub(crate) mod job_options;
pub mod kafka;
pub(crate) mod legacy_csv;
mod options;
mod print;
mod registry;
mod schedule;
mod search;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use flow_connect::sink::Ownership;
use flow_model::{Changelog, DataType, Options, Row, Zone};
use flow_plan::{Plan, Table};
use tokio::runtime::Handle;

pub(crate) use catalog::{CATALOG_UNREACHABLE, catalog_location};
pub(crate) use connector::{Capabilities, ConsoleAccess, Output, TableConnector, default_location};

use crate::Result;
use crate::cluster::{Cluster, ClusterConfig};
use crate::epoch::Epoch;
use crate::job::TableStatus;
use crate::state::{Checkpoints, LocalStore};
use options::TypedOptions;
use registry::{DATAFLOW_TABLES, TABLES};

/// What connectors know of their job.
pub struct Context {
    /// Runs the Kafka clients. Connectors themselves are used outside it.
    pub runtime: Handle,
    /// The job's name.
    pub job: String,
    /// The cluster of the job's transactions; none if nothing is committed.
    pub home: Option<Cluster>,
    /// Client properties from the command line.
    pub defaults: ClusterConfig,
    /// The id of the job's state, and a number that grows with each start; none if nothing is
    /// committed.
    pub generation: Option<(String, i64)>,
    /// Threads to decode and encode with.
    pub threads: usize,
    /// How far each source may read ahead.
    pub input_bytes: usize,
    /// The session time zone.
    pub zone: Zone,
}

impl Context {
    /// The memory for the staged rows, keys and deletes of each Iceberg table. Together they take
    /// at most a quarter of the job's budget.
    #[cfg(feature = "iceberg")]
    fn table_bytes(&self) -> usize {
        4 * self.input_bytes
    }

    /// Few enough to stay in the CPU cache, or enough to be worth sharing among threads.
    fn chunk_rows(&self) -> usize {
        if self.threads == 1 { 512 } else { 8192 }
    }
}

/// Whether a partition has rows to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It has.
    Ready,
    /// They exist and are being fetched.
    Loading,
    /// There are none at present.
    CaughtUp,
    /// It may have, but [waits at an offset](Source::hold_at).
    Held,
    /// It has reached its bound.
    Finished,
}

/// An offset for each partition, by its name.
pub type PartitionOffsets = BTreeMap<String, i64>;

/// Receives a chunk of rows.
pub type Emit<'a> = dyn FnMut(Vec<Row>) -> Result<()> + 'a;

/// Reads a table. It never waits for records; the thread that opened it is unparked when some
/// arrive.
pub trait Source {
    /// Takes in what has arrived, and returns the number of partitions, which never shrinks.
    fn refresh(&mut self) -> Result<usize>;
    /// A name that is the same after a restart.
    fn partition_name(&self, partition: usize) -> &str;
    /// Whether [`Self::read`] would make progress.
    fn availability(&self, partition: usize) -> Availability;
    /// Emits the next rows of a partition that is ready.
    fn read(&mut self, partition: usize, emit: &mut Emit<'_>) -> Result<()>;
    /// Emits the next rows that the job has [read before](flow_plan::Source::has_untracked_rows),
    /// and that precede those of [`Self::read`]. Returns whether the partition has been read for
    /// now.
    fn recall(&mut self, _partition: usize, _emit: &mut Emit<'_>) -> Result<bool> {
        Ok(false)
    }
    /// Reads only up to these offsets, without any effect outside the job; with `None`, goes on.
    fn hold_at(&mut self, _offsets: Option<PartitionOffsets>) {}

    /// Asks it to emit at most so many rows at once.
    fn limit_chunks(&mut self, _rows: usize) {}
    /// Whether all partitions have reached those offsets.
    fn is_held(&self) -> bool {
        false
    }
    /// Adds the positions behind the emitted rows to an epoch.
    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()>;
    /// Whether it ends when its present partitions have finished.
    fn is_bounded(&self) -> bool {
        true
    }
    /// Offsets not yet read.
    fn lag(&self) -> u64 {
        0
    }
    /// Records sent to the dead-letter topic.
    fn dead_letters(&self) -> u64 {
        0
    }
    /// Records that `ignore-parse-errors` has left out.
    fn skipped(&self) -> u64 {
        0
    }
    /// The size of the dead letters that wait for the next checkpoint.
    fn buffered_bytes(&self) -> usize {
        0
    }
}

/// Writes a table.
pub trait Sink {
    /// Comes before the first row if the job can have a successor.
    fn fence_with(&mut self, _ownership: Rc<dyn Ownership>) -> Result<()> {
        Ok(())
    }
    /// Takes rows of the current epoch.
    fn write(&mut self, rows: Vec<Row>) -> Result<()>;
    /// Says up to which event time it has all rows; `i64::MAX` at the end of input.
    fn advance(&mut self, _watermark: i64) {}
    /// Adds what must be committed to an epoch.
    fn flush(&mut self, _epoch: &mut Epoch) -> Result<()> {
        Ok(())
    }
    /// The memory that the next flush releases.
    fn buffered_bytes(&self) -> usize {
        0
    }
    /// Waits until the destination has all rows, once the job's last epoch is committed.
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
    /// How far its Iceberg table is.
    fn table_status(&self) -> Option<TableStatus> {
        None
    }
    /// Cleans up after earlier runs, once all sinks of the job have recovered what those committed.
    fn remove_uncommitted(&self) -> Result<()> {
        Ok(())
    }
}

pub(crate) const EMIT_STRATEGY: &str = "scan.watermark.emit.strategy";

/// Validates tables for the planner, without any I/O.
pub struct BuiltIn;

impl flow_sql::Connectors for BuiltIn {
    fn source(&self, table: &Table) -> Result<Changelog, String> {
        let changelog = connector_of(&table.options)?.check_source(table)?;
        check_remaining_options(&table.options).map(|()| changelog)
    }

    fn sink(&self, table: &Table) -> Result<Changelog, String> {
        let changelog = connector_of(&table.options)?.check_sink(table)?;
        check_remaining_options(&table.options).map(|()| changelog)
    }

    fn advice_for_updates(&self, table: &Table) -> &'static str {
        let connector = connector_of(&table.options).ok();
        let advice = connector.and_then(|it| it.advice_for_updates(table));
        advice.unwrap_or("use 'upsert-kafka' or the format 'debezium-json'")
    }

    fn iceberg_catalog(&self, options: &Options) -> Result<(), String> {
        iceberg::check_catalog(options)
    }

    fn with_settings(&self, mut options: Options, settings: &flow_plan::Settings) -> Options {
        job_options::add_settings(&mut options, settings);
        options
    }

    fn metadata(&self, options: &Options, key: &str, write: bool) -> Result<DataType, String> {
        connector_of(options)?.metadata(options, key, write)
    }

    fn shard_metadata(&self, table: &Table) -> Vec<&'static str> {
        connector_of(&table.options).map_or(Vec::new(), |it| it.shard_metadata(table))
    }

    fn skips_snapshot(&self, table: &Table) -> bool {
        connector_of(&table.options).is_ok_and(|it| it.skips_snapshot(table))
    }

    fn has_lookups(&self, table: &Table) -> bool {
        capabilities(table).is_some_and(|it| it.has_lookups)
    }

    fn collates_keys(&self, table: &Table) -> bool {
        connector_of(&table.options).is_ok_and(|it| it.collates_keys(table))
    }

    fn has_periodic_watermark(&self, table: &Table) -> bool {
        capabilities(table).is_some_and(|it| it.has_periodic_watermark)
            && emit_strategy(&table.options) == Ok("on-periodic")
    }

    fn stores_rows(&self, sink: &Table) -> bool {
        capabilities(sink).is_none_or(|it| it.output == Output::Stored)
    }

    fn misses_writes(&self, source: &Table, sink: &Table) -> bool {
        let connectors = [source, sink].map(|table| connector_of(&table.options));
        connectors
            .iter()
            .flatten()
            .any(|connector| connector.misses_writes(source, sink))
    }
}

/// Returns the connector that the options of a table select.
pub(crate) fn connector_of(options: &Options) -> Result<&'static dyn TableConnector, String> {
    if let Some(connector) = TABLES.iter().find(|it| it.serves(options)) {
        return Ok(*connector);
    }
    let name = options.required("connector")?;
    let known = Vec::from_iter(TABLES.iter().flat_map(|it| it.names()).copied());
    Err(format!(
        "connector '{name}' is not supported; use one of: {}",
        known.join(", ")
    ))
}

/// Returns the capabilities of a table, or `None` if scripts have no such connector.
pub(crate) fn capabilities(table: &Table) -> Option<Capabilities> {
    let connector = connector_of(&table.options).ok()?;
    Some(connector.capabilities(&table.options))
}

/// Opens a source at its checkpoints, or where its options say if it has none.
pub fn open_source(
    source: &flow_plan::Source,
    context: &Context,
    checkpoints: Checkpoints,
) -> Result<Box<dyn Source>> {
    let options = &source.table.options;
    let connector = match DATAFLOW_TABLES.iter().find(|it| it.serves(options)) {
        Some(connector) => *connector,
        None => connector_of(options)?,
    };
    connector.open_source(source, context, checkpoints)
}

/// Opens the table of a lookup join.
pub(crate) fn open_lookup(
    lookup: &flow_plan::Lookup,
    context: &Context,
) -> Result<Box<dyn flow_engine::LookupTable>> {
    connector_of(&lookup.table.options)?.open_lookup(lookup, context)
}

/// Opens a sink, and completes what an earlier run committed.
pub fn open_sink(
    sink: &flow_plan::Sink,
    context: &Context,
    checkpoints: &Checkpoints,
) -> Result<Box<dyn Sink>> {
    connector_of(&sink.table.options)?.open_sink(&sink.table, context, checkpoints)
}

/// Returns the delivery guarantee of a sink, as far as the script shows it.
pub(crate) fn guarantee(table: &Table, home: Option<&ClusterConfig>) -> Result<&'static str> {
    let connector = connector_of(&table.options)?;
    Ok(match home {
        Some(home) => connector.guarantee(table, home)?,
        None => connector.guarantee_without_state(),
    })
}

/// Describes where a table's data is, without credentials. The text is part of stored keys.
pub fn location(table: &Table) -> String {
    location_of(&table.options)
}

/// Returns the [`location`] of a table with these options, even if only Flink has its connector.
pub(crate) fn location_of(options: &Options) -> String {
    connector_of(options).map_or_else(|_| default_location(options), |it| it.location(options))
}

/// Counts the sources and sinks that are stored in an Iceberg catalog.
pub(crate) fn catalog_tables(plan: &Plan) -> usize {
    let sources = plan.sources.iter().map(|source| &source.table);
    let tables = sources.chain(plan.sinks.iter().map(|sink| &sink.table));
    tables
        .filter_map(capabilities)
        .filter(|it| it.is_in_catalog)
        .count()
}

/// Refuses a plan whose settings one of its connectors cannot follow. `file` names the script.
pub(crate) fn check_plan(plan: &Plan, file: &str) -> Result<(), String> {
    TABLES.iter().try_for_each(|it| it.check_plan(plan, file))
}

/// Returns the warnings of all connectors about a plan.
pub(crate) fn warnings(plan: &Plan) -> Vec<String> {
    TABLES.iter().flat_map(|it| it.warnings(plan)).collect()
}

/// Describes what the job of a script may leave in other systems.
pub(crate) fn leftover(script: &str, job: &str) -> Option<String> {
    TABLES.iter().find_map(|it| it.leftover(script, job))
}

fn emit_strategy(options: &Options) -> Result<&'static str, String> {
    options.choice(EMIT_STRATEGY, &["on-periodic", "on-event"])
}

fn check_remaining_options(options: &Options) -> Result<(), String> {
    idle_timeout(options)?;
    emit_strategy(options)?;
    // Partitions are always read in event-time order.
    options.accept(&[
        "scan.parallelism",
        "sink.parallelism",
        "scan.watermark.alignment.group",
        "scan.watermark.alignment.max-drift",
        "scan.watermark.alignment.update-interval",
    ]);
    match options.unread().as_slice() {
        [] => Ok(()),
        unknown => Err(format!(
            "unsupported options for connector '{}': '{}'",
            options.required("connector")?,
            unknown.join("', '")
        )),
    }
}

pub(crate) fn idle_timeout(options: &Options) -> Result<Option<Duration>, String> {
    options.duration("scan.watermark.idle-timeout")
}

pub(crate) fn source_ids(plan: &Plan) -> Vec<String> {
    unique_names(plan.sources.iter().map(|source| source.table.name.clone()))
}

/// For each source.
pub(crate) fn source_checkpoints(plan: &Plan, store: &Arc<LocalStore>) -> Vec<Checkpoints> {
    let sources = plan.sources.iter().zip(source_ids(plan));
    let owners = sources.map(|(source, id)| format!("source {id} {}", location(&source.table)));
    owners
        .map(|owner| Checkpoints::new(Arc::clone(store), &owner))
        .collect()
}

pub(crate) fn sink_ids(plan: &Plan) -> Vec<String> {
    unique_names(plan.sinks.iter().map(|sink| location(&sink.table)))
}

/// Numbers the second and further uses of a name.
fn unique_names(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut uses = BTreeMap::new();
    names
        .map(|name| {
            match *uses
                .entry(name.clone())
                .and_modify(|count| *count += 1)
                .or_insert(1)
            {
                1 => name,
                count => format!("{name}#{count}"),
            }
        })
        .collect()
}

/// The indexes of the columns that are not metadata.
fn physical_columns(table: &Table) -> impl Iterator<Item = usize> {
    (0..table.columns.len()).filter(|index| table.columns[*index].metadata.is_none())
}

/// The metadata columns, by index.
fn metadata_columns<T>(
    table: &Table,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Vec<(usize, T)>, String> {
    let columns = table.columns.iter().enumerate();
    columns
        .filter_map(|(index, column)| {
            Some(parse(column.metadata.as_ref()?).map(|metadata| (index, metadata)))
        })
        .collect()
}

/// Moves decoded values to their ascending `columns` in a row of `width`. The other columns are
/// NULL.
fn spread(row: &mut Row, columns: &[usize], width: usize) {
    row.values.resize_with(width, Default::default);
    for (from, &to) in columns
        .iter()
        .enumerate()
        .rev()
        .take_while(|(from, to)| from != *to)
    {
        row.values.swap(from, to);
    }
}

/// The reverse of [`spread`]: keeps only these ascending columns.
fn gather(row: &mut Row, columns: &[usize]) {
    if columns.len() < row.values.len() {
        columns
            .iter()
            .enumerate()
            .for_each(|(to, &from)| row.values.swap(from, to));
        row.values.truncate(columns.len());
    }
}
