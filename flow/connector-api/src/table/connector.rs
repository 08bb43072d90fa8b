//! The trait that each connector of SQL tables implements.

use flow_engine::LookupTable;
use flow_model::{Changelog, DataType, Options};
use flow_plan::{Lookup, Plan, Position, Table};
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Result};

use super::{Context, Sink, Source};

/// What the planner, the runtime, the handover and the console need to know of a connector. It has
/// no default, so a new connector must decide each question.
#[derive(Clone, Copy, Debug)]
pub struct Capabilities {
    /// What becomes of the rows that a job writes.
    pub output: Output,
    /// Whether a lookup join can read the table.
    pub has_lookups: bool,
    /// Whether Flink advances the watermark on a timer by default, and not with each row.
    pub has_periodic_watermark: bool,
    /// Whether a takeover can read what Flink has written, with the options of the sink.
    pub can_be_read_back: bool,
    /// Whether the options also get the machine's time zone, the checkpoint interval and the S3
    /// settings of the script.
    pub takes_job_settings: bool,
    /// Whether the table is stored in an Iceberg catalog. Even as a sink it then gets a share of the
    /// job's input memory, and its job cannot be handed to Flink.
    pub is_in_catalog: bool,
    /// Whether a user of the console may declare the table.
    pub console: ConsoleAccess,
}

/// What becomes of the rows that are written to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Another system stores them.
    Stored,
    /// The process prints them.
    Printed,
    /// The rows are dropped.
    Discarded,
    /// The table cannot be written.
    Refused,
}

/// How the console restricts a table that one of its users declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleAccess {
    /// The table would use the worker's files, network or permissions.
    Refused,
    /// The rows are generated, so only their size is limited.
    GeneratedRows,
    /// The rows come from topics, which the user must be allowed to read.
    Topics,
}

/// A kind of SQL table, which the option `connector` selects.
///
/// Only the `open_` methods do I/O. They are called for tables that the matching `check_` method has
/// accepted. A check must read every option that it knows, because the registry refuses the others.
pub trait TableConnector: Sync {
    /// Returns the values of the option `connector` that select this connector.
    fn names(&self) -> &'static [&'static str];

    /// Returns what the rest of the worker needs to know of a table with these options.
    fn capabilities(&self, options: &Options) -> Capabilities;

    /// Validates a table for reading, and returns the kinds of change that it produces.
    fn check_source(&self, table: &Table) -> Result<Changelog, String>;

    /// Validates a table for writing, and returns the kinds of change that it accepts.
    fn check_sink(&self, table: &Table) -> Result<Changelog, String>;

    /// Whether a table with these options belongs to this connector.
    fn serves(&self, options: &Options) -> bool {
        options
            .get("connector")
            .is_some_and(|name| self.names().contains(&name))
    }

    /// Describes where a table's data is, without credentials. The text is part of stored keys, so
    /// it must never change.
    fn location(&self, options: &Options) -> String {
        default_location(options)
    }

    /// Opens a source at its checkpoints, or where its options say if it has none.
    fn open_source(
        &self,
        _source: &flow_plan::Source,
        _context: &Context,
        _checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        Err("this connector cannot be read".to_owned().into())
    }

    /// Opens a sink, and completes what an earlier run committed.
    fn open_sink(
        &self,
        _table: &Table,
        _context: &Context,
        _checkpoints: &Checkpoints,
    ) -> Result<Box<dyn Sink>> {
        Err("this connector cannot be written".to_owned().into())
    }

    /// Opens the table of a lookup join.
    fn open_lookup(&self, _lookup: &Lookup, _context: &Context) -> Result<Box<dyn LookupTable>> {
        Err("this connector has no lookups".to_owned().into())
    }

    /// Returns the delivery guarantee of a sink whose job commits to the cluster `home`.
    fn guarantee(&self, _table: &Table, _home: &ClusterConfig) -> Result<&'static str, String> {
        Ok("at least once")
    }

    /// Returns the delivery guarantee of a sink whose job commits nothing.
    fn guarantee_without_state(&self) -> &'static str {
        "written again by each run"
    }

    /// Returns the type of a metadata column.
    fn metadata(&self, _options: &Options, _key: &str, _write: bool) -> Result<DataType, String> {
        Err("this connector has no metadata columns".to_owned())
    }

    /// Says what to change so that a sink that accepts only inserts takes updates.
    fn advice_for_updates(&self, _table: &Table) -> Option<&'static str> {
        None
    }

    /// Returns the metadata keys that tell rows with equal primary keys apart, if a source has
    /// shards.
    fn shard_metadata(&self, _table: &Table) -> Vec<&'static str> {
        Vec::new()
    }

    /// Whether a source with shards has only their changes, without the rows from before its start.
    fn skips_snapshot(&self, _table: &Table) -> bool {
        false
    }

    /// Whether a source that starts without checkpoints gives the whole table as it is now, so
    /// that results can be computed from it again.
    fn can_be_read_again(&self, _table: &Table) -> bool {
        false
    }

    /// Whether a source can still start at checkpoints that its job has since passed.
    fn can_go_back(&self) -> bool {
        true
    }

    /// Whether a source ends its read when the job [is full](super::Intake::is_full).
    fn ends_reads_early(&self) -> bool {
        false
    }

    /// Whether lookups match text by a collation, in which different strings can be equal.
    fn collates_keys(&self, _table: &Table) -> bool {
        false
    }

    /// Whether Flink leaves files of this sink unfinished when its job stops.
    fn flink_keeps_files_open(&self, _table: &Table) -> bool {
        false
    }

    /// Whether reading `source` ends with the rows that exist at the start, and `sink` adds to them.
    /// One of the two tables may belong to another connector.
    fn misses_writes(&self, _source: &Table, _sink: &Table) -> bool {
        false
    }

    /// Refuses a plan whose settings this connector's tables cannot follow.
    fn check_plan(&self, _plan: &Plan) -> Result<(), (Position, String)> {
        Ok(())
    }

    /// Returns warnings about this connector's tables in a plan.
    fn warnings(&self, _plan: &Plan) -> Vec<String> {
        Vec::new()
    }

    /// Describes what a job that reads the connector `name` may leave in the other system, and how
    /// to remove it.
    fn leftover(&self, _name: &str, _job: &str) -> Option<String> {
        None
    }

    /// Removes that [leftover](Self::leftover) for a table with these options. Blocks.
    fn release(&self, _options: &Options, _job: &str) -> Result<()> {
        Ok(())
    }
}

/// Describes a table by the first of the usual options that names its data.
pub fn default_location(options: &Options) -> String {
    let mut keys = [
        "topic",
        "topic-pattern",
        "path",
        "connector.path",
        "table-name",
        "index",
        "connector",
    ]
    .into_iter();
    keys.find_map(|key| Some(format!("{key} '{}'", options.get(key)?)))
        .unwrap_or_default()
}
