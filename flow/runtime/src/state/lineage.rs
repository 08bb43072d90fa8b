//! The part of a manifest that says how a SQL job's states and sinks were computed from its input.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::table::PartitionOffsets;
use flow_kafka::client::Position;
use serde::{Deserialize, Serialize};

use super::shape::Shape;
use super::stand_ins::StandIns;

/// The start of all keys of one state.
pub(crate) type Prefix = [u8; 4];
/// Whether a producer uses transactions, and its id.
pub(crate) type Author = (bool, i64);
/// A position in each partition of a source, by the partition's name.
pub(crate) type Positions = BTreeMap<String, Position>;

/// What a job has read, stored and written. It holds fingerprints and no script, since a script
/// can have passwords.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Lineage {
    /// The digest of the script, if it is known.
    pub(crate) script: Option<u64>,
    /// The ids of the latest commands whose flags have been applied.
    pub(crate) applied: Vec<u64>,
    /// Whether `--reset` has left this record, and the sinks still have the earlier results.
    pub(crate) is_reset: bool,
    /// Whether that reset has left the job's own topic as it was. The job computes all rows, and only then
    /// creates the topic again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) refills: bool,
    /// Whether the job has ever dropped a row as late.
    pub(crate) has_late_rows: bool,
    /// The sources of this and of earlier versions, by id.
    pub(crate) sources: BTreeMap<String, SourceRecord>,
    /// The states, in the order of the plan.
    pub(crate) states: Vec<StateRecord>,
    /// The tables that this and earlier versions have written, by the id of their destination.
    pub(crate) sinks: BTreeMap<String, SinkRecord>,
}

impl Lineage {
    /// Whether the job may still have rows of a source that its script no longer reads.
    pub(crate) fn has_rows_of_retired_source(&self) -> bool {
        self.sources.values().any(|it| it.index.is_none())
            && self
                .sinks
                .values()
                .any(|it| it.has_earlier_rows && !it.is_retired)
    }
}

/// Where a job began to read a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Origins {
    /// The job has not begun yet.
    #[default]
    Pending,
    /// An earlier release or Flink began.
    Unknown,
    /// A partition that is not listed was added later, and read whole.
    Known(Positions),
}

/// What a job remembers of a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SourceRecord {
    /// The source's index in the plan; none if the script no longer reads it.
    pub(crate) index: Option<usize>,
    pub(crate) table: String,
    pub(crate) location: String,
    /// The digest of the options that say where it starts.
    pub(crate) start: Option<u64>,
    pub(crate) origins: Origins,
    pub(crate) stand_ins: StandIns,
    /// Whether a replay has taken over its replication slot, which makes its checkpoints useless.
    pub(crate) is_stale: bool,
}

impl SourceRecord {
    /// Returns the topics or other names in its location.
    pub(crate) fn names(&self) -> BTreeSet<&str> {
        flow_kafka::table::list(self.location.split('\'').nth(1).unwrap_or_default()).collect()
    }

    pub(crate) fn is_pattern(&self) -> bool {
        self.location.starts_with("topic-pattern")
    }
}

/// What a job remembers of an operator's state. An earlier release has left no fingerprints.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StateRecord {
    pub(crate) name: String,
    pub(crate) schema: String,
    pub(crate) prefix: Prefix,
    pub(crate) contents: Option<u64>,
    pub(crate) timing: Option<BTreeSet<String>>,
    pub(crate) watermarks: BTreeSet<u64>,
    /// The time to live of each input.
    pub(crate) ttl_ms: Vec<Option<i64>>,
    /// Whether a replay would give exactly the stored entries.
    pub(crate) is_exact: bool,
    /// Whether it holds old rows, and was added when the job had already read some.
    pub(crate) is_mid_stream: bool,
    /// The destinations that it feeds.
    pub(crate) sinks: BTreeSet<String>,
}

impl StateRecord {
    /// Splits the name into the sink's table, and the kind and key of the operator.
    pub(crate) fn name_parts(&self) -> (&str, &str) {
        self.name.split_once('/').unwrap_or(("", &self.name))
    }

    /// Whether the planner has added the state to convert changes, so that no user asked for it.
    pub(super) fn is_auxiliary(&self) -> bool {
        let kinds = ["OldRows(", "Normalize(", "Materialize("];
        kinds
            .iter()
            .any(|kind| self.name_parts().1.starts_with(kind))
    }
}

/// When a retraction that differs from its row in volatile columns is known to take the right one
/// of the rows that equal it in all other columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Pairing {
    /// Those columns say nothing about a row, so the rows are interchangeable.
    #[default]
    Always,
    /// When no such row is left.
    IfLast,
    /// Its row may never have been added.
    Never,
}

/// What a job remembers of a table that it writes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SinkRecord {
    pub(crate) is_updating: bool,
    pub(crate) contents: Option<u64>,
    /// The fingerprint of its primary keys, if a replay would give exactly those.
    pub(crate) keys: Option<u64>,
    pub(crate) timing: Option<BTreeSet<String>>,
    pub(crate) shape: Option<Shape>,
    /// The definitions before that one, whose columns a schema may still have.
    pub(crate) earlier_shapes: Vec<Shape>,
    /// The digests of the address of its server, and of the name of its database.
    pub(crate) address: Option<[u64; 2]>,
    /// Whether the script no longer writes it.
    pub(crate) is_retired: bool,
    /// Whether its rows may differ from the results at the job's offsets.
    pub(crate) is_stale: bool,
    /// Whether it had rows before the job first wrote it.
    pub(crate) is_shared: bool,
    /// Whether a reset that has not ended may delete the rows of other writers.
    pub(crate) owns_all_keys: bool,
    /// The offsets before which all records in its topics count as the job's own.
    pub(crate) owned_until: PartitionOffsets,
    /// The producers that the job had before its last reset.
    pub(crate) producers: BTreeSet<Author>,
    /// Whether it has rows of a script that the job has not recorded.
    pub(crate) is_unverified: bool,
    /// Whether the job has results in it that it cannot tell from the rows of other writers.
    pub(crate) has_unrecorded_rows: bool,
    /// Whether an edit without a replay has left it rows that the script may not produce.
    pub(crate) has_earlier_rows: bool,
    /// The ids of the sources that feed it.
    pub(crate) sources: BTreeSet<String>,
    /// Whether the job may have written records to it outside transactions.
    pub(crate) has_plain_records: bool,
    /// The columns in which the retractions of any version may have differed from their rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) volatile_columns: BTreeSet<String>,
    pub(crate) pairing: Pairing,
    /// The unique key of a query that passes change events on, by which alone they can be applied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) copied_key: Vec<usize>,
}

impl SinkRecord {
    /// An earlier release has not recorded whether it wrote outside transactions.
    pub(crate) fn may_have_plain_records(&self) -> bool {
        self.has_plain_records || self.contents.is_none()
    }
}
