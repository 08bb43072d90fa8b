//! The record of the topics that SQL has created, which are the only ones that it may delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_kafka::table::registry;
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::names::tables_topic;
use flow_state::{Result, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::tables::DEFINITION;
use thalweg_client::{Batch, Client, NewTopic, Producer, Retry, Topic, TopicPartition, check_text};
use thalweg_model::ErrorCode;
use thalweg_model::compression::Compression;
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::stored::{Definition, entry};
use super::views::StoredView;
use crate::state::compacted::{self, CompactedMap};
use crate::state::tables::PublishedTable;

const SEGMENT_BYTES: usize = 1 << 20;

/// A topic that `CREATE TABLE` has created, with or without a query.
#[derive(Serialize, Deserialize)]
pub struct CreatedTopic {
    /// The name of the topic.
    pub name: String,
    /// Tells it from a later topic of the same name.
    pub(crate) id: String,
    /// The subjects of its table that did not exist before.
    pub subjects: Vec<String>,
    /// The definition of a table that has no job to publish one.
    pub table: Option<PublishedTable>,
    /// The `WATERMARK FOR` clause of that table.
    pub(super) watermark: Option<String>,
    /// The view whose name the topic reserves. Such a topic has no records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<StoredView>,
}

fn partition() -> TopicPartition {
    TopicPartition::new(tables_topic(), 0)
}

/// Returns all records by name, also those whose topics were deleted in another way.
pub(super) async fn read_all(client: &Arc<Client>) -> Result<BTreeMap<String, CreatedTopic>> {
    let map = CompactedMap::read(client, partition()).await?;
    let entry = |name: &String| Some((name.clone(), map.get(name).ok()??));
    Ok(map.keys().filter_map(entry).collect())
}

async fn write(client: &Arc<Client>, name: &str, value: Option<&[u8]>) -> Result<()> {
    compacted::ensure_topic(client, tables_topic(), 1, SEGMENT_BYTES).await?;
    if let Ok(configs) = client.topic_configs(tables_topic()).await {
        compacted::check_policy(tables_topic(), &configs)?;
    }
    let batches = compacted::batches(&partition(), [(name.as_bytes(), value)], Compression::None);
    Producer::idempotent(Arc::clone(client))
        .await?
        .send(batches)
        .await?;
    Ok(())
}

/// Returns false if the topic exists, as it may if a producer has just auto-created it.
async fn create_exclusively(client: &Client, topic: &NewTopic<'_>) -> Result<bool> {
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.name.into(),
            num_partitions: topic.partitions.unwrap_or(-1),
            replication_factor: topic.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: topic.configs.iter().map(config).collect(),
        }],
        timeout_ms: client.timeout().as_millis().try_into().unwrap_or(i32::MAX),
        validate_only: false,
    };
    let subject = format!("cannot create topic '{}'", topic.name);
    let mut retry = Retry::within(client.timeout());
    loop {
        let created = client.send(&request).await.and_then(|response| {
            let mut results = response.topics.iter();
            results
                .try_for_each(|it| check_text(it.error_code, it.error_message.as_ref(), &subject))
        });
        match created {
            Ok(()) => return Ok(true),
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return Ok(false),
            Err(error) => retry.after_if(error, false).await?,
        }
    }
}

/// Returns the subjects that the table will add to the process's registry, by their default names.
fn new_subjects(cluster: &ClusterConfig, table: &Table, topic: &str) -> Result<Vec<String>> {
    let mut subjects = Vec::new();
    if PublishedTable::of(table).has_default_subjects() {
        let registry = registry::of_process(cluster, None)?;
        let has_key = table
            .options
            .get("key.format")
            .is_some_and(|it| flow_format::REGISTRY_FORMATS.contains(&it));
        for part in has_key.then_some("key").into_iter().chain(["value"]) {
            let subject = format!("{topic}-{part}");
            if matches!(
                tokio::task::block_in_place(|| registry.latest(&subject)),
                Ok(None)
            ) {
                subjects.push(subject);
            }
        }
    }
    Ok(subjects)
}

impl CreatedTopic {
    /// Creates the topic of a table, unless it exists. The caller [stores](Self::store) the record.
    pub async fn create(
        client: &Client,
        cluster: &ClusterConfig,
        table: &Table,
        topic: &NewTopic<'_>,
    ) -> Result<Option<Self>> {
        if client.find_topic(topic.name).await?.is_some() {
            return Ok(None);
        }
        let subjects = new_subjects(cluster, table, topic.name)?;
        if !create_exclusively(client, topic).await? {
            return Ok(None);
        }
        Ok(Some(Self {
            name: topic.name.to_owned(),
            id: client.ensure_topic(topic).await?.id.to_string(),
            subjects,
            table: None,
            watermark: None,
            view: None,
        }))
    }

    /// Returns the record of a topic, if SQL has created this very topic. Brokers without topic ids
    /// cannot prove that.
    pub async fn find(client: &Arc<Client>, topic: &Topic) -> Result<Option<Self>> {
        let record = read_all(client).await?.remove(&topic.name);
        Ok(record.filter(|it| it.id == topic.id.to_string() && topic.id != Default::default()))
    }

    /// Makes the record the definition of a table.
    pub fn define(&mut self, table: &Table, watermark: Option<String>) {
        self.table.insert(PublishedTable::of(table)).own_topic_id = Some(self.id.clone());
        self.watermark = watermark;
    }

    /// Replaces the columns of its table.
    pub fn redefine(&mut self, table: &Table) {
        let earlier = self.table.take().map(|it| it.source_types);
        self.define(table, self.watermark.clone());
        self.add_source_types(earlier.unwrap_or_default());
    }

    /// Records the lengths and scales of its table's columns.
    pub fn add_source_types(&mut self, types: BTreeMap<String, String>) {
        if let Some(table) = &mut self.table {
            table.source_types.extend(types);
        }
    }

    /// Writes the record, and stores its definition with the topic.
    pub async fn store(&self, client: &Arc<Client>) -> Result<()> {
        write(client, &self.name, Some(&to_json(self))).await?;
        self.publish(client).await
    }

    /// Encodes the record, for a statement that replaces it in a transaction.
    pub fn batches(&self) -> Vec<(TopicPartition, Batch)> {
        compacted::batches(
            &partition(),
            [(self.name.as_bytes(), Some(&to_json(self)[..]))],
            Compression::None,
        )
    }

    /// Stores the definition of a committed record with the topic. That can overwrite the definition of
    /// a later record, which it then stores again.
    pub async fn publish_latest(mut self, client: &Arc<Client>) -> Result<()> {
        // A table only ever gains columns.
        let width = |it: &Self| Some(it.table.as_ref()?.to_table(&it.name).ok()?.columns.len());
        loop {
            self.publish(client).await?;
            match read_all(client).await?.remove(&self.name) {
                Some(latest) if latest.id != self.id || width(&latest) > width(&self) => {
                    self = latest
                }
                _ => return Ok(()),
            }
        }
    }

    async fn publish(&self, client: &Client) -> Result<()> {
        if self.table.is_some() || self.view.is_some() {
            let definition = Definition {
                name: self.name.clone(),
                table: self.table.clone(),
                watermark: self.watermark.clone(),
                is_view: self.view.is_some(),
                ..Definition::default()
            };
            let entries = [entry(DEFINITION, Some(&definition))].into();
            client
                .set_table_entries(&[(self.name.clone(), entries)].into())
                .await?;
        }
        Ok(())
    }

    /// Deletes the subjects, the topic and the record. In this order, a deletion that was
    /// interrupted can be repeated.
    pub async fn delete(&self, client: &Arc<Client>, cluster: &ClusterConfig) -> Result<()> {
        for subject in &self.subjects {
            let registry = registry::of_process(cluster, None)?;
            tokio::task::block_in_place(|| registry.delete(subject))?;
        }
        compacted::delete_topic(client, &self.name).await?;
        write(client, &self.name, None).await
    }
}
