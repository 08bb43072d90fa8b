//! The topic in which a job's committed rows wait for the table.
//!
//! The value of a record holds many rows. Its key lists their columns as JSON, so that rows from
//! before an upgrade of the job keep their meaning.

use std::sync::Arc;

use flow_connector_api::Result;
use flow_kafka::client::{
    Partitions, ReaderOptions, Start, TopicReader, TopicWriter, WriterOptions,
};
use flow_model::{Field, Kind, Row, Value, codec};
use thalweg_client::{Client, NewTopic, Topic};
use thalweg_model::compression::Compression;
use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

/// One partition keeps all changes in order.
pub(super) const PARTITION: i32 = 0;
/// The header of a record that must be in the same snapshot as the next one.
pub(super) const CONTINUED: &[u8] = b"continued";
const CONFIGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];
const FETCH_BYTES: i32 = 1 << 20;
const DAMAGED: &str = "the job's outbox topic has a record that the job has not written";

pub(super) fn encode_fields(fields: &[Field]) -> Vec<u8> {
    let pairs = fields.iter().map(|it| [it.name.clone(), it.type_sql()]);
    flow_state::to_json(&Vec::from_iter(pairs))
}

pub(super) fn decode_fields(key: &[u8]) -> Result<Vec<Field>> {
    let damaged = |cause: String| flow_connector_api::Error::from(format!("{DAMAGED}: {cause}"));
    let pairs: Vec<[String; 2]> =
        serde_json::from_slice(key).map_err(|it| damaged(it.to_string()))?;
    let fields = pairs
        .iter()
        .map(|[name, data_type]| flow_sql::field(name, data_type));
    fields
        .map(|field| field.map_err(|it| damaged(it.message)))
        .collect()
}

pub(super) fn put_row(value: &mut Vec<u8>, row: &Row) {
    codec::put(value, &Value::Bool(row.kind.adds()));
    codec::put_all(value, &row.values);
}

/// Removes a row of `width` columns from the front of a record's value.
pub(super) fn take_row(value: &mut &[u8], width: usize) -> Result<Row> {
    let kind = match codec::take(value) {
        Some(Value::Bool(true)) => Kind::Insert,
        Some(Value::Bool(false)) => Kind::Delete,
        _ => return Err(DAMAGED.into()),
    };
    let mut values = Vec::with_capacity(width);
    for _ in 0..width {
        values.push(codec::take(value).ok_or(DAMAGED)?);
    }
    Ok(Row { kind, values })
}

/// The outbox topic of one sink.
#[derive(Clone)]
pub(super) struct Outbox {
    client: Arc<Client>,
    topic: Arc<Topic>,
}

impl Outbox {
    /// `id` is that of the topic which earlier runs of the job have written.
    pub(super) async fn open(client: &Arc<Client>, name: &str, id: Option<&str>) -> Result<Self> {
        let wanted = NewTopic {
            name,
            partitions: Some(1),
            replication_factor: flow_kafka::client::durable_replicas(client).await?,
            configs: &CONFIGS,
        };
        let outbox = Self {
            client: Arc::clone(client),
            topic: client.ensure_topic(&wanted).await?,
        };
        if id.is_some_and(|id| id != outbox.id()) {
            return Err(format!(
                "topic '{name}' was deleted, and the table may lack its rows; --reset starts over"
            )
            .into());
        }
        Ok(outbox)
    }

    pub(super) fn id(&self) -> String {
        self.topic.id.to_string()
    }

    pub(super) async fn writer(&self) -> Result<TopicWriter> {
        let options = WriterOptions {
            partition: Some(PARTITION),
            compression: Some(Compression::Lz4),
            batch_bytes: None,
        };
        TopicWriter::for_topic(&self.client, &self.topic, options).await
    }

    /// Reads the committed records from an offset on.
    pub(super) async fn reader(&self, offset: i64) -> Result<TopicReader> {
        let options = ReaderOptions {
            partitions: Partitions::default(),
            start: Start::Absolute(offset),
            fetch_bytes: FETCH_BYTES,
        };
        let mut reader = TopicReader::open(
            &self.client,
            &self.topic.name,
            &options,
            &Default::default(),
            Default::default(),
        )
        .await?;
        if reader.id != self.id() {
            return Err(format!("topic '{}' was deleted", self.topic.name).into());
        }
        reader.seek(PARTITION, offset);
        Ok(reader)
    }

    /// The offset behind all acknowledged records.
    pub(super) async fn end(&self) -> Result<i64> {
        let bounds = self.client.bounds(&self.topic.name, &[PARTITION]).await?;
        Ok(bounds
            .get(&PARTITION)
            .ok_or("the job's outbox topic has no partition")?
            .end)
    }

    /// Deletes the records before an offset.
    pub(super) async fn trim(&self, offset: i64) -> Result<()> {
        let (client, name) = (&self.client, self.topic.name.as_str());
        let partitions = vec![DeleteRecordsPartition {
            partition_index: PARTITION,
            offset,
        }];
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: name.into(),
                partitions,
            }],
            timeout_ms: client.timeout_ms(),
        };

        for (leader, _) in client.by_leader(name, &[PARTITION]).await? {
            let response = client.broker(leader).await?.send(&request).await?;
            for result in response.topics.iter().flat_map(|it| &it.partitions) {
                thalweg_client::check(result.error_code, &format!("topic '{name}'"))?;
            }
        }
        Ok(())
    }
}
