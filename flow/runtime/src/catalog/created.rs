//! The record of the topics that SQL has created, which are the only ones that it may delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_kafka::table::registry;
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::names::tables_topic;
use flow_state::{Error, Result, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::tables::DEFINITION;
use thalweg_client::{
    Client, NewTopic, OffsetAt, Producer, Retry, Topic, TopicPartition, check_text,
};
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
    /// Tells it from a later topic of the same name. It is empty while the topic is being created.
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

/// Returns the partition with the records.
pub fn partition() -> TopicPartition {
    TopicPartition::new(tables_topic(), 0)
}

/// Returns all records by name, also those whose topics were deleted in another way.
pub(super) async fn read_all(client: &Arc<Client>) -> Result<BTreeMap<String, CreatedTopic>> {
    let map = CompactedMap::read(client, partition()).await?;
    let entry = |name: &String| Some((name.clone(), map.get(name).ok()??));
    Ok(map.keys().filter_map(entry).collect())
}

/// Writes the topic with the records. Keys that are no names of topics are free for other uses.
pub struct RecordWriter(Producer);

impl RecordWriter {
    /// Creates that topic if it is missing.
    pub async fn open(client: &Arc<Client>) -> Result<Self> {
        compacted::ensure_topic(client, tables_topic(), 1, SEGMENT_BYTES).await?;
        if let Ok(configs) = client.topic_configs(tables_topic()).await {
            compacted::check_policy(tables_topic(), &configs)?;
        }
        Ok(Self(Producer::idempotent(Arc::clone(client)).await?))
    }

    /// Sets the values of keys at once, or removes them.
    pub async fn write(&mut self, entries: &[(&str, Option<&[u8]>)]) -> Result<()> {
        let entries = entries.iter().map(|(key, value)| (key.as_bytes(), *value));
        self.0
            .send(compacted::batches(&partition(), entries, Compression::None))
            .await?;
        Ok(())
    }
}

/// Returns the key of the record that precedes the creation of a topic. If its process dies then, that
/// record lets SQL delete or replace the topic while it is empty.
fn key_of_unfinished(name: &str) -> String {
    format!("/new/{name}")
}

async fn write_unfinished(client: &Arc<Client>, name: &str, value: Option<&[u8]>) -> Result<()> {
    let mut writer = RecordWriter::open(client).await?;
    writer.write(&[(&key_of_unfinished(name), value)]).await
}

async fn write(client: &Arc<Client>, name: &str, value: Option<&[u8]>) -> Result<()> {
    let mut writer = RecordWriter::open(client).await?;
    writer
        .write(&[(name, value), (&key_of_unfinished(name), None)])
        .await
}

/// Returns false if the topic exists, as it may if a producer has just auto-created it.
pub(crate) async fn create_exclusively(client: &Client, topic: &NewTopic<'_>) -> Result<bool> {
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
        client: &Arc<Client>,
        cluster: &ClusterConfig,
        table: &Table,
        topic: &NewTopic<'_>,
    ) -> Result<Option<Self>> {
        if let Some(found) = client.find_topic(topic.name).await? {
            match Self::find(client, &found).await {
                Ok(Some(unfinished)) if unfinished.id.is_empty() => {
                    unfinished.delete(client, cluster).await?
                }
                Ok(_) | Err(_) => return Ok(None),
            }
        }
        let mut record = Self {
            name: topic.name.to_owned(),
            id: String::new(),
            subjects: new_subjects(cluster, table, topic.name)?,
            table: None,
            watermark: None,
            view: None,
        };
        // A job runs without the right to record its topic.
        let is_announced = write_unfinished(client, topic.name, Some(&to_json(&record)))
            .await
            .is_ok();
        let created = create_exclusively(client, topic).await;
        if is_announced && !matches!(created, Ok(true) | Err(Error::Interrupted(_))) {
            write_unfinished(client, topic.name, None).await?;
        }
        if !created? {
            return Ok(None);
        }
        record.id = client.ensure_topic(topic).await?.id.to_string();
        Ok(Some(record))
    }

    /// Returns the record of a topic, if SQL has created this very topic. Brokers without topic ids
    /// cannot prove that.
    pub async fn find(client: &Arc<Client>, topic: &Topic) -> Result<Option<Self>> {
        if topic.id == Default::default() {
            return Ok(None);
        }
        let mut all = read_all(client).await?;
        let record = all
            .remove(&topic.name)
            .filter(|it| it.id == topic.id.to_string());
        match all.remove(&key_of_unfinished(&topic.name)) {
            Some(unfinished) if record.is_none() => {
                let partitions = Vec::from_iter(topic.partitions.iter().map(|it| it.index));
                let ends = client
                    .list_offsets(&topic.name, &partitions, OffsetAt::Latest)
                    .await?;
                Ok(ends
                    .values()
                    .all(|end| *end == Some(0))
                    .then_some(unfinished))
            }
            Some(_) | None => Ok(record),
        }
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
