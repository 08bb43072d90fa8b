//! Holds what a reset must not forget while it replaces the job's changelog, in a topic of its own.

use std::sync::Arc;

use flow_state::names::reset_topic;
use flow_state::{Result, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, Producer, TopicPartition};
use thalweg_model::compression::Compression;

use super::compacted::{self, CompactedMap, SEGMENT_BYTES, delete_topic};
use super::manifest::Manifest;
use super::tables::PublishedTables;

const KEY: &str = "reset";

fn partition(job: &str) -> TopicPartition {
    TopicPartition::new(reset_topic(job), 0)
}

/// Listing the topics needs no right on this one.
async fn exists(client: &Client, job: &str) -> Result<bool> {
    let (topics, own) = (client.all_topics().await?, partition(job));
    Ok(topics.iter().any(|it| *it.name == *own.topic))
}

/// A reset that has begun. Its manifest counts only while the changelog has none, and its tables likewise.
#[derive(Serialize, Deserialize)]
pub(crate) struct PendingReset {
    /// The manifest that the reset leaves.
    pub(crate) manifest: Manifest,
    /// The tables that the job had published.
    pub(crate) tables: PublishedTables,
}

impl PendingReset {
    pub(crate) async fn read(client: &Arc<Client>, job: &str) -> Result<Option<Self>> {
        if !exists(client, job).await? {
            return Ok(None);
        }
        Self::read_topic(client, &reset_topic(job)).await
    }

    /// Reads the record in a topic, which may belong to any pool.
    pub(crate) async fn read_topic(client: &Arc<Client>, topic: &str) -> Result<Option<Self>> {
        let partition = TopicPartition::new(topic, 0);
        CompactedMap::read(client, partition).await?.get(KEY)
    }

    pub(crate) async fn store(&self, client: &Arc<Client>, job: &str) -> Result<()> {
        let partition = partition(job);
        compacted::ensure_topic(client, &partition.topic, 1, SEGMENT_BYTES).await?;
        let batches = compacted::batches(
            &partition,
            [(KEY.as_bytes(), Some(&to_json(self)[..]))],
            Compression::None,
        );
        let mut producer = Producer::idempotent(Arc::clone(client)).await?;
        producer.send(batches).await?;
        Ok(())
    }

    pub(crate) async fn remove(client: &Client, job: &str) -> Result<()> {
        if exists(client, job).await? {
            delete_topic(client, &partition(job).topic).await?;
        }
        Ok(())
    }
}
