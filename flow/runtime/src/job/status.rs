//! What a job reports: to the terminal, as metrics, and to the status topic.

use flow_connector_api::table::TableStatus;
use serde::{Deserialize, Serialize};

/// Where a job is in its life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Connecting, for the first time or after an outage.
    #[default]
    Starting,
    /// Reading its changelog.
    Restoring,
    /// Processing input.
    Running,
    /// All sources are bounded and have ended.
    Finished,
    /// Ended on request.
    Stopped,
    /// Ended with an error.
    Failed,
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A snapshot of a job. Counts start at zero when the job starts or restarts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobStatus {
    /// Where it is in its life.
    pub phase: Phase,
    /// Why it failed or is restarting.
    pub error: Option<String>,
    /// Restarts after outages.
    pub restarts: u64,
    /// Changelog records left to restore.
    pub restore_remaining: u64,
    /// Whether it is replaying the input of a Flink job, with its sinks muted.
    pub is_replaying: bool,
    /// Rows read from all sources.
    pub rows_in: u64,
    /// Rows written to all sinks.
    pub rows_out: u64,
    /// The input rate of the last ten seconds.
    pub rows_per_second: f64,
    /// Committed epochs.
    pub commits: u64,
    /// The duration of the last commit.
    pub commit_seconds: f64,
    /// The recent share of time spent waiting for commits, from 0 to 1.
    pub back_pressure: f64,
    /// The size of the local store.
    pub state_bytes: u64,
    /// The rows that earlier runs have [dropped](Self::dropped), as far as they have committed.
    pub dropped_before: u64,
    /// The status of each source, in the order of the plan.
    pub sources: Vec<SourceStatus>,
    /// The status of each operator, in the order of the plan.
    pub operators: Vec<OperatorStatus>,
    /// The Iceberg tables that it writes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableStatus>,
}

impl JobStatus {
    /// The rows that are missing from its results, by cause. Causes without any are left out.
    pub fn dropped(&self) -> Vec<(u64, &'static str)> {
        let of_operators =
            |count: fn(&OperatorStatus) -> u64| self.operators.iter().map(count).sum();
        let of_sources = |count: fn(&SourceStatus) -> u64| self.sources.iter().map(count).sum();
        let mut counts = vec![
            (
                of_operators(|operator| operator.late_rows),
                "dropped as late",
            ),
            (
                of_sources(|source| source.dead_letters),
                "to the dead-letter topic",
            ),
            (of_sources(|source| source.skipped), "skipped"),
            (
                of_operators(|operator| operator.timeless_rows),
                "skipped without an event time",
            ),
        ];
        counts.retain(|(count, _)| *count > 0);
        counts
    }

    /// Offsets not yet read, over all Kafka sources, if it is known.
    pub fn known_lag(&self) -> Option<u64> {
        let lags = self.sources.iter().map(|source| self.lag_of(source));
        lags.sum::<Option<u64>>().filter(|_| self.is_reading())
    }

    /// The lag of one of its sources, if it is known.
    pub fn lag_of(&self, source: &SourceStatus) -> Option<u64> {
        (self.is_reading() && !source.is_lag_unknown).then_some(source.lag)
    }

    /// Otherwise it does not see its sources grow, and will read again what it has not committed.
    fn is_reading(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Finished)
    }
}

/// A snapshot of a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceStatus {
    /// Its table.
    pub table: String,
    /// Offsets not yet read. [`JobStatus::lag_of`] says whether the number holds.
    pub lag: u64,
    /// Whether it still waits to learn where its partitions end.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lag_unknown: bool,
    /// Records sent to the dead-letter topic.
    pub dead_letters: u64,
    /// Bad records that were left out.
    pub skipped: u64,
    /// The active partition with the lowest watermark.
    pub slowest_partition: Option<String>,
}

/// A snapshot of an operator.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OperatorStatus {
    /// The operator's name, as `explain` shows it.
    pub name: String,
    /// The table of a source or a sink.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The indexes of the operators that feed it.
    pub inputs: Vec<usize>,
    /// Rows received.
    pub rows_in: u64,
    /// Rows emitted.
    pub rows_out: u64,
    /// The rate at which it has emitted rows in the last ten seconds.
    pub rows_per_second: f64,
    /// Rows dropped because they were behind the watermark.
    pub late_rows: u64,
    /// Rows skipped because `ignore-parse-errors` has left them without an event time.
    pub timeless_rows: u64,
    /// Retractions for keys of which it had no state, under a time to live.
    pub unmatched_retractions: u64,
    /// Records that a step of a connector has refused.
    pub bad_records: u64,
    /// Milliseconds since 1970.
    pub watermark: Option<i64>,
    /// Its state in memory.
    pub cache_bytes: u64,
    /// The keys and values of all its state, without timers and before compression.
    pub state_bytes: u64,
    /// The recent share of time spent in it, from 0 to 1.
    pub busy: f64,
    /// The recent share of time spent downstream of it or waiting for commits, from 0 to 1.
    pub back_pressure: f64,
}
