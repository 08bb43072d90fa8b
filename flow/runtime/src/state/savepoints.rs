//! The topics that hold savepoints.
//!
//! Partition 0 has the entries. Partition 1 has the description, which is written last, so a
//! savepoint without one is incomplete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_state::names::{program, savepoint_prefix};
use flow_state::{LocalStore, MemoryBudget, Position, Result, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, Producer, TopicPartition};
use thalweg_model::compression::Compression;

use super::compacted::{self, CompactedMap, SEGMENT_BYTES, delete_topic};
use super::lineage::Positions;
use super::manifest::Manifest;
use super::tail::Tail;

const DESCRIPTION_KEY: &str = "savepoint";
/// With the longest name of a job, the topic's name has Kafka's maximum length.
const NAME_BYTES_MAX: usize = 32;

/// The description of a complete savepoint.
#[derive(Clone, Serialize, Deserialize)]
pub struct Description {
    /// When it was taken, in milliseconds since 1970.
    pub taken_at_ms: i64,
    /// The size of its keys and values.
    pub bytes: u64,
    /// The offset after its entries.
    end_offset: i64,
    pub(crate) manifest: Manifest,
    /// The offsets of its Kafka sources, by their ids.
    pub(crate) offsets: BTreeMap<String, Positions>,
    /// The fingerprint of each updating sink whose rows it has, by the [id](rows_id) of those rows.
    pub(crate) sinks: BTreeMap<u64, u64>,
}

/// Identifies the saved rows of a destination.
pub(crate) fn rows_id(destination: &str, contents: u64) -> u64 {
    flow_plan::digest(&(destination, contents))
}

impl Description {
    /// Returns the id of a destination's own rows, or else of others with the same fingerprint.
    pub(crate) fn rows_for(&self, destination: &str, contents: u64) -> Option<u64> {
        let ids = self
            .sinks
            .iter()
            .filter(|it| *it.1 == contents)
            .map(|it| *it.0);
        ids.max_by_key(|id| *id == rows_id(destination, contents))
    }
}

/// The name of a savepoint, which need not exist.
#[derive(Clone)]
pub struct Savepoint {
    pub(crate) job: String,
    /// Its name among those of its job.
    pub name: String,
}

impl std::fmt::Display for Savepoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "savepoint '{}' of job '{}'", self.name, self.job)
    }
}

impl Savepoint {
    /// Accepts a name that can end the name of a topic.
    pub fn new(job: &str, name: &str) -> Result<Self> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || !name.chars().all(is_legal)
            || name.ends_with("-changelog")
        {
            return Err(format!("savepoint name '{name}' must have 1 to {NAME_BYTES_MAX} letters, digits, '_' or '-', and not end with '-changelog'").into());
        }
        Ok(Self {
            job: job.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Reads `[JOB/]NAME`, in which the default is `job`.
    pub(crate) fn parse(text: &str, job: &str) -> Result<Self> {
        let (owner, name) = text.split_once('/').unwrap_or((job, text));
        Self::new(owner, name)
    }

    /// Returns the savepoints of a job, also after the job was deleted.
    pub async fn all(client: &Client, job: &str) -> Result<Vec<Self>> {
        let (topics, prefix) = (client.all_topics().await?, savepoint_prefix(job));
        let names =
            BTreeSet::from_iter(topics.iter().filter_map(|it| it.name.strip_prefix(&prefix)));
        Ok(names
            .into_iter()
            .flat_map(|name| Self::new(job, name))
            .collect())
    }

    fn topic(&self) -> String {
        savepoint_prefix(&self.job) + &self.name
    }

    /// Reads its description, if it exists and is complete.
    pub async fn describe(&self, client: &Arc<Client>) -> Result<Option<Description>> {
        CompactedMap::read(client, TopicPartition::new(self.topic(), 1))
            .await?
            .get(DESCRIPTION_KEY)
    }

    pub(crate) fn missing(&self) -> String {
        format!(
            "there is no {self}; `{} savepoint list {}` shows those that exist",
            program(),
            self.job
        )
    }

    /// Deletes its topic.
    pub async fn delete(&self, client: &Client) -> Result<()> {
        client
            .find_topic(&self.topic())
            .await?
            .ok_or_else(|| self.missing())?;
        delete_topic(client, &self.topic()).await
    }

    pub(crate) async fn check_new(&self, client: &Client) -> Result<()> {
        match client.find_topic(&self.topic()).await? {
            Some(_) => Err(format!(
                "{self} exists; choose another name, or use `{} savepoint delete {} {}`",
                program(),
                self.job,
                self.name
            )
            .into()),
            None => Ok(()),
        }
    }

    /// Creates its topic.
    pub(crate) async fn writer(&self, client: &Arc<Client>) -> Result<Writer> {
        self.check_new(client).await?;
        compacted::ensure_topic(client, &self.topic(), 2, SEGMENT_BYTES).await?;
        let producer = Producer::idempotent(Arc::clone(client)).await?;
        Ok(Writer {
            producer,
            savepoint: self.clone(),
            bytes: 0,
            end_offset: 0,
        })
    }

    /// Copies its entries to `store`. `progress` gets the entries read and left, and may cancel.
    pub(crate) async fn load(
        &self,
        client: &Arc<Client>,
        description: &Description,
        store: &LocalStore,
        budget: MemoryBudget,
        progress: impl Fn(u64, u64) -> Result<()>,
    ) -> Result<()> {
        let partition = TopicPartition::new(self.topic(), 0);
        let mut tail = Tail::new(Arc::clone(client), partition, Position::new(0, 0), budget);
        let end = description.end_offset;
        while tail.next_offset() < end {
            progress(
                tail.next_offset().unsigned_abs(),
                end.abs_diff(tail.next_offset()),
            )?;
            let fetched = tail.fetch().await?;
            if fetched.end_offset < end {
                return Err(format!("topic '{}' has lost entries of {self}", self.topic()).into());
            }
            if tail
                .apply(&fetched, store, |offset, _| offset >= end)?
                .is_break()
            {
                break;
            }
        }
        Ok(())
    }
}

/// Writes a new savepoint.
pub(crate) struct Writer {
    producer: Producer,
    savepoint: Savepoint,
    bytes: u64,
    end_offset: i64,
}

impl Writer {
    pub(crate) async fn write(&mut self, entries: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let partition = TopicPartition::new(self.savepoint.topic(), 0);
        self.bytes += entries
            .iter()
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .sum::<u64>();
        self.end_offset += entries.len() as i64;
        let entries = entries
            .iter()
            .map(|(key, value)| (&key[..], Some(&value[..])));
        let ends = self
            .producer
            .send(compacted::batches(&partition, entries, Compression::None))
            .await?;
        if ends
            .get(&partition)
            .is_some_and(|end| *end != self.end_offset)
        {
            return Err(format!("another process writes {} too", self.savepoint).into());
        }
        Ok(())
    }

    pub(crate) async fn finish(
        mut self,
        taken_at_ms: i64,
        manifest: Manifest,
        offsets: BTreeMap<String, Positions>,
        sinks: BTreeMap<u64, u64>,
    ) -> Result<Description> {
        let description = Description {
            taken_at_ms,
            bytes: self.bytes,
            end_offset: self.end_offset,
            offsets,
            manifest,
            sinks,
        };
        let (partition, json) = (
            TopicPartition::new(self.savepoint.topic(), 1),
            to_json(&description),
        );
        self.producer
            .send(compacted::batches(
                &partition,
                [(DESCRIPTION_KEY.as_bytes(), Some(&json[..]))],
                Compression::None,
            ))
            .await?;
        Ok(description)
    }
}
