//! What the runtime offers to a source that stores more than positions, or writes several topics.

use async_trait::async_trait;
use flow_state::Checkpoints;

use crate::{Record, Result};

/// The job of a source.
#[async_trait(?Send)]
pub trait Host {
    /// Returns the source's committed state.
    fn checkpoints(&self) -> Checkpoints;

    /// Whether transforms change the records on their way to the topics.
    fn has_transforms(&self) -> bool;

    /// Whether a record of a topic may be from a source of this name that captures tables.
    fn has_written(&self, record: &Record) -> bool;

    /// Prepares a topic for writing, and creates it like `meta.topic` if it is missing. Keys are
    /// hashed over at most `partitions_max` partitions.
    async fn open(&self, topic: &str, partitions_max: Option<usize>) -> Result<TopicLimits>;

    /// Opens the committed records of a topic that is [open](Self::open).
    async fn history(&self, topic: &str) -> Result<Box<dyn History>>;

    /// Makes a topic of captured tables keep these records, and creates it if it is missing.
    async fn keep(&self, _topic: &str, _records: Needed) -> Result<()> {
        Ok(())
    }

    /// Stores the definition of the one table in a topic, or that it has no such table. Returns
    /// whether the brokers have taken it.
    async fn describe(&self, _topic: &str, _table: Option<CapturedTable>) -> bool {
        true
    }

    /// Tells the readers of the source's other topics that those get no further changes.
    async fn retire_all_but(&self, _topics: Vec<String>) {}

    /// Whether the compaction that [`Self::keep`] has set up may have removed records of a topic.
    async fn has_compacted(&self, _topic: &str) -> Result<bool> {
        Ok(false)
    }
}

/// The header with [`CapturedTable::source_types`], where the brokers store no definitions.
pub const SOURCE_TYPES_HEADER: &str = "thalweg.source-types";

/// A table as its database defines it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct CapturedTable {
    /// Its qualified name.
    pub name: String,
    /// The header `thalweg.types` of its records.
    pub types: String,
    /// The names of the columns of its key.
    pub key: Vec<String>,
    /// The database's type of each column that records have as text, but that compares differently.
    pub source_types: std::collections::BTreeMap<String, String>,
    /// Whether other tables inherit from it, whose rows its topic lacks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_children: bool,
}

/// The records that the readers of a captured topic need, from fewer to more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needed {
    /// The table is not known to have a key. A new topic keeps all, and another stays as it is.
    Unknown,
    /// They need the last record of each key of the table with this qualified name.
    LastOfKey(String),
    /// They need all records.
    All,
    /// They need all records, and the next one has no key.
    Keyless,
}

/// The settings of a topic that a source has to respect.
#[derive(Clone, Copy)]
pub struct TopicLimits {
    /// The number of its partitions.
    pub partitions: usize,
    /// The largest [size](Record::bytes) of a record.
    pub record_bytes_max: usize,
}

/// The records that a topic had when it was opened.
#[async_trait(?Send)]
pub trait History {
    /// Whether a partition has lost its first records.
    fn has_expired(&self) -> bool;

    /// Returns the highest number of partitions with which each key so far stays in its partition.
    fn partitions_in_use(&self) -> Option<usize>;

    /// Returns the next record. The partitions are merged by the timestamps of their records.
    async fn next(&mut self) -> Result<Option<Record>>;
}

/// Changes of a connector's bulk entries.
#[derive(Default)]
pub struct Writes {
    /// The state keys with their values; `None` deletes a key.
    pub entries: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// An estimate of their memory.
    pub bytes: usize,
    /// The function to call once the local store has these changes and all earlier ones.
    pub on_stored: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl Writes {
    /// Adds later changes.
    pub fn append(&mut self, mut later: Self) {
        self.entries.append(&mut later.entries);
        self.bytes += later.bytes;
        self.on_stored = later.on_stored.or(self.on_stored.take());
    }
}
