//! The interface that every sink connector implements.

use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;

use crate::{Context, Endpoint, Record, Result};

/// When the runtime writes what it has read.
#[derive(Clone, Copy)]
pub struct Batching {
    /// The most input records in one write. 1 suits a destination that can apply a part of a write.
    pub records_max: usize,
    /// Records are collected for this long,
    pub linger: Duration,
    /// or until they have this size.
    pub bytes: usize,
}

impl Batching {
    /// Writes without waiting for more.
    pub fn at_once(records_max: usize) -> Self {
        Self {
            records_max,
            linger: Duration::ZERO,
            bytes: 0,
        }
    }
}

/// The transformed records of a range of offsets.
pub struct Batch<'a> {
    /// The partition of the records.
    pub partition: i32,
    /// Where the previous batch of the partition ended.
    pub from: i64,
    /// Where the next one starts.
    pub to: i64,
    /// Never empty.
    pub records: &'a [Record],
}

/// The form in which a sink gets the rows of a table, whatever format its topic has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TableRows {
    /// Change events with PostgreSQL's text, as `postgres-source` writes them.
    Events,
    /// A JSON object for each row, and a tombstone for each deletion. The key is a JSON object too.
    Documents,
}

/// The table of which a sink keeps a copy.
#[derive(Clone)]
pub struct HeldTable {
    /// Its name. That of a captured table starts with its schema or database.
    pub name: String,
    /// Identifies the cluster and the name of its topic.
    pub origin: u64,
    /// Whether a source captures it.
    pub is_captured: bool,
    /// Whether its rows replace each other.
    pub has_key: bool,
    /// The column that is the key of a view whose query selects none.
    pub hidden_key: Option<String>,
}

/// What a sink leaves in its destination, so that a later sink of the table knows whose rows it finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Note {
    /// Identifies the topic that the rows are from, with 1 to 62 bits.
    topic: u64,
    /// Whether the destination also has rows from elsewhere.
    pub is_shared: bool,
    /// How many rows the sink had there when it last stopped.
    pub rows: u64,
}

impl Note {
    /// Returns the note about the rows of the topic with this id.
    pub fn new(topic_id: &str, is_shared: bool, rows: u64) -> Self {
        let topic = (flow_plan::digest(&topic_id) >> 2).max(1);
        Self {
            topic,
            is_shared,
            rows,
        }
    }

    /// Whether it is about the topic with this id.
    pub fn is_of(self, topic_id: &str) -> bool {
        self == Self::new(topic_id, self.is_shared, self.rows)
    }

    /// Returns its stored form without the number of rows. That form is positive.
    pub fn encode(self) -> i64 {
        (self.topic << 1 | u64::from(self.is_shared)) as i64
    }

    /// Reads what [`Self::encode`] has returned.
    pub fn decode(stored: i64, rows: u64) -> Option<Self> {
        (stored > 0).then_some(Self {
            topic: stored as u64 >> 1,
            is_shared: stored & 1 == 1,
            rows,
        })
    }
}

/// What the destination of a table has.
#[derive(Default)]
pub struct Holding {
    /// Whether it has rows, or does not tell.
    pub has_rows: bool,
    /// The note of the last sink of this table.
    pub note: Option<Note>,
    /// Whether the sink of another table has left a note too.
    pub has_other_notes: bool,
}

/// Takes records to another system.
#[async_trait(?Send)]
pub trait Sink: Endpoint {
    /// Connects.
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>>;

    /// Returns how it needs the rows of a table, if it can keep a copy of one.
    fn table_rows(&self) -> Option<TableRows> {
        None
    }

    /// Returns the options that say where it writes the copy of a table.
    fn destination(&self) -> String {
        String::new()
    }

    /// When to write.
    fn batching(&self) -> Batching {
        Batching::at_once(10_000)
    }
}

/// A process's right to run its job. A frozen process loses it without noticing.
#[async_trait(?Send)]
pub trait Ownership {
    /// Fails if a successor has claimed the job.
    async fn confirm(&self) -> Result<()>;
}

/// What a tombstone stands for in a topic of change events.
pub enum Tombstone {
    /// This event, which compaction may have removed.
    Deletion(Record),
    /// The sink must first [learn](Deletions::learn) all records of the topic.
    NeedsTopic,
    /// It fits several tables.
    Ambiguous,
    /// It fits no table.
    Unknown,
}

/// What a record does to the row of its key.
pub enum Effect {
    /// It writes the row, in the table that these bytes name for [`Deletions::deletion`].
    Writes(Vec<u8>),
    /// It deletes the row.
    Deletes,
    /// It is about no single row.
    Other,
}

/// How a sink reads deletions. The defaults suit one that applies each tombstone as it is.
pub trait Deletions {
    /// Whether a record shows that its topic is one whose tombstones delete rows.
    fn is_change(&self, _record: &Record) -> bool {
        true
    }

    /// Whether the sink deletes a row for a record.
    fn is_deletion(&self, record: &Record) -> bool {
        record.value.is_none()
    }

    /// Whether a record is the event of a `TRUNCATE`.
    fn is_truncation(&self, _record: &Record) -> bool {
        false
    }

    /// Returns what a record with a key does.
    fn effect(&self, record: &Record) -> Effect {
        match record.value {
            Some(_) => Effect::Writes(Vec::new()),
            None => Effect::Deletes,
        }
    }

    /// Returns the record that deletes the row of a tombstone's key from a table.
    fn deletion(&self, tombstone: &Record, _table: &[u8]) -> Record {
        tombstone.clone()
    }

    /// Notes which table has keys like that of a record.
    fn learn(&mut self, _record: &Record) {}

    /// Returns what a record stands for, if it is a tombstone that does not just repeat `previous`.
    fn restore(
        &self,
        _record: &Record,
        _previous: Option<&Record>,
        _knows_topic: bool,
    ) -> Option<Tombstone> {
        None
    }
}

/// The deletions of a topic in which a tombstone deletes the row of its key.
pub struct ByKey;

impl Deletions for ByKey {}

/// An open sink. After any error but [`Rejected`](crate::Error::Rejected), it is dropped.
#[async_trait(?Send)]
pub trait Writer {
    /// Comes before the first write, for a destination that cannot tell a process from its
    /// successor.
    fn fence_with(&mut self, _ownership: Rc<dyn Ownership>) {}

    /// Comes first, if the records are [rows](Sink::table_rows) that replace each other by their keys.
    fn replace_by_key(&mut self) {}

    /// Comes first, if each record is a JSON object that replaces the row of its key.
    fn take_plain_rows(&mut self) {
        self.replace_by_key();
    }

    /// Comes before [`Self::resume`], if the topic holds a table with a stored definition.
    async fn hold(&mut self, _table: &HeldTable) -> Result<Holding> {
        Ok(Holding::default())
    }

    /// Stores the note about the [held](Self::hold) table.
    async fn note(&mut self, _note: Note) -> Result<()> {
        Ok(())
    }

    /// Deletes all rows from the destination of the held table, if it has as many as the sink's `own_rows`.
    /// Returns whether it has done so.
    async fn clear(&mut self, _own_rows: u64) -> Result<bool> {
        Ok(false)
    }

    /// Forgets the offset of a partition that the destination has stored.
    async fn rewind(&mut self, _partition: i32) -> Result<()> {
        Ok(())
    }

    /// Returns how the sink reads deletions, if it applies any.
    fn deletions(&self) -> Option<Box<dyn Deletions>> {
        None
    }

    /// Where to continue a partition, given the offset that the runtime has committed.
    /// A sink that stores offsets with its data may be further, which makes it exactly once.
    async fn resume(&mut self, _partition: i32, committed: i64) -> Result<i64> {
        Ok(committed)
    }

    /// Finds a bad record before it is written.
    fn check(&self, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Returns once the destination has the batch. A rejected batch is written again in parts.
    async fn write(&mut self, batch: Batch<'_>) -> Result<()>;
}
