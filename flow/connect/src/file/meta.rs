//! The `meta` section, which all connector types share.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use flow_connector_api::values::{Size, Span};
use flow_connector_api::{RECORD_BYTES_MAX, Result};
use flow_kafka::client::{
    self as kafka, Partitions, ReaderOptions, Start, WriterOptions, parse_compression,
};
use serde::de::value::MapAccessDeserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use thalweg_client::{Client, ClientError, NewTopic};
use thalweg_model::compression::Compression;

/// The name, topic and secrets of a connector, and how it uses the topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Meta {
    /// The job's default name.
    pub name: String,
    #[serde(rename = "type")]
    _type: Option<IgnoredAny>,
    #[serde(rename = "direction")]
    _direction: Option<String>,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
    #[serde(rename = "create-topic", alias = "create_topic")]
    _create_topic: Option<bool>,
    #[serde(rename = "logLevel", alias = "log-level", alias = "rust_log")]
    _log_level: Option<String>,
    #[serde(deserialize_with = "name_or_config")]
    topic: Topic,
    secrets: Option<Vec<Named>>,
    #[serde(default)]
    producer: Producer,
    #[serde(default)]
    consumer: Consumer,
    on_error: Option<OnError>,
    on_gap: Option<OnGap>,
    dead_letter_topic: Option<String>,
}

/// The value of `meta.on-gap`.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OnGap {
    Stop,
    Continue,
}

/// What happens to a bad record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ErrorPolicy<'a> {
    /// The connector fails.
    Stop,
    /// The record is logged and left out.
    Skip,
    /// The record is written to this topic.
    DeadLetter(&'a str),
}

/// The value of `meta.on-error`.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OnError {
    Stop,
    Skip,
}

/// A mapping that has only a name, as for a secret or a topic.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
}

/// The value of `meta.topic`, with the settings for creating the topic.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Topic {
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
    meta: Named,
    #[serde(default)]
    partition: TopicPartitions,
    #[serde(default)]
    retention: Retention,
    compression: Option<TopicCompression>,
}

/// The value of `meta.topic.partition`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct TopicPartitions {
    count: Option<u16>,
    max_size: Option<Size>,
    replication: Option<u8>,
    #[serde(rename = "ignore-rack-assignment")]
    _ignore_racks: Option<bool>,
}

/// The value of `meta.topic.retention`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Retention {
    time: Option<Span>,
    segment_size: Option<Size>,
}

/// The value of `meta.topic.compression`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TopicCompression {
    r#type: Codec,
}

/// A compression codec, parsed from its name.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
struct Codec(Compression);

impl TryFrom<String> for Codec {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        parse_compression(&name).map(Self)
    }
}

/// The value of `meta.producer`, which says how a source writes its topic.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Producer {
    linger: Option<Span>,
    compression: Option<Codec>,
    #[serde(alias = "batch_size")]
    batch_size: Option<Size>,
    #[serde(rename = "max-request-size", alias = "max_request_size")]
    _max_request_size: Option<Size>,
}

/// The value of `meta.consumer`, which says how a sink reads its topic.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Consumer {
    id: Option<String>,
    #[serde(default)]
    partition: Partitions,
    #[serde(alias = "max_bytes")]
    max_bytes: Option<Size>,
    #[serde(default)]
    offset: Offset,
}

/// The value of `meta.consumer.offset`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Offset {
    strategy: Option<Strategy>,
    start: Option<Start>,
    #[serde(rename = "flush-period", alias = "flush_period")]
    _flush_period: Option<Span>,
}

/// Whether a sink keeps its offsets; `manual` and `auto` both do.
#[derive(PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Strategy {
    None,
    Manual,
    Auto,
}

fn name_or_config<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Topic, D::Error> {
    struct Either;
    impl<'de> Visitor<'de> for Either {
        type Value = Topic;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a topic's name or configuration")
        }

        fn visit_str<E>(self, name: &str) -> Result<Topic, E> {
            let mut topic = Topic::default();
            topic.meta.name = name.to_owned();
            Ok(topic)
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Topic, A::Error> {
            Topic::deserialize(MapAccessDeserializer::new(map))
        }
    }
    deserializer.deserialize_any(Either)
}

impl Meta {
    /// Validates the section.
    pub fn check(&self) -> Result<(), String> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let dead_letters = self.dead_letter_topic.as_deref();
        for name in [self.topic()].into_iter().chain(dead_letters) {
            if !(1..=249).contains(&name.len()) || !name.chars().all(is_legal) {
                return Err(format!(
                    "topic name '{name}' must have 1 to 249 letters, digits, '.', '_' or '-'"
                ));
            }
        }
        match dead_letters {
            Some(name) if name == self.topic() => {
                Err("`dead-letter-topic` must differ from `topic`".to_owned())
            }
            Some(_) if self.on_error.is_some() => {
                Err("set `on-error` or `dead-letter-topic`, not both".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.topic.meta.name
    }

    /// The secrets that the file may use.
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        self.secrets.iter().flatten().map(|secret| &*secret.name)
    }

    /// What happens to a bad record.
    pub fn error_policy(&self) -> ErrorPolicy<'_> {
        match (&self.dead_letter_topic, self.on_error) {
            (Some(topic), _) => ErrorPolicy::DeadLetter(topic),
            (None, Some(OnError::Skip)) => ErrorPolicy::Skip,
            (None, Some(OnError::Stop) | None) => ErrorPolicy::Stop,
        }
    }

    /// Whether a source goes on when input was lost before it was read.
    pub fn continues_after_gap(&self) -> bool {
        self.on_gap == Some(OnGap::Continue)
    }

    /// How long a source collects records before it commits.
    pub fn linger(&self) -> Duration {
        self.producer.linger.map_or(Duration::ZERO, |span| span.0)
    }

    /// How a source writes the topic.
    pub fn writer_options(&self) -> WriterOptions {
        let of_topic = self.topic.compression.as_ref().map(|codec| codec.r#type);
        WriterOptions {
            partition: None,
            compression: self.producer.compression.or(of_topic).map(|codec| codec.0),
            batch_bytes: self.producer.batch_size.map(|size| size.0),
        }
    }

    /// Returns how a sink reads the topic, with `start` as its default start.
    pub fn reader_options(&self, start: Start) -> ReaderOptions {
        ReaderOptions {
            partitions: self.consumer.partition.clone(),
            start: self.consumer.offset.start.unwrap_or(start),
            fetch_bytes: Size::fetch_bytes(self.consumer.max_bytes),
        }
    }

    /// Whether the file says where a sink starts.
    pub fn names_start(&self) -> bool {
        self.consumer.offset.start.is_some()
    }

    /// The consumer group that shows a sink's lag.
    pub fn group(&self) -> Option<&str> {
        self.consumer.id.as_deref()
    }

    /// Whether a sink continues where it stopped.
    pub fn resumes(&self) -> bool {
        self.consumer.offset.strategy != Some(Strategy::None)
    }

    /// Creates the topic and the dead-letter topic unless they exist. Returns the topic's id.
    pub async fn create_topics(&self, client: &Client) -> Result<String> {
        let id = self.create_topic(client, self.topic(), &[]).await?;
        self.create_dead_letter_topic(client).await?;
        Ok(id)
    }

    /// Whether the file limits how long its topics keep records.
    pub fn limits_retention(&self) -> bool {
        self.topic.retention.time.is_some() || self.topic.partition.max_size.is_some()
    }

    /// Creates the dead-letter topic, if the file names one that is missing.
    pub async fn create_dead_letter_topic(&self, client: &Client) -> Result<()> {
        if let Some(name) = &self.dead_letter_topic {
            self.ensure_topic(client, name, 1, &[]).await?;
        }
        Ok(())
    }

    /// Creates a topic like `meta.topic` unless it exists, and returns its id. The file's settings
    /// override the `defaults`.
    pub async fn create_topic(
        &self,
        client: &Client,
        name: &str,
        defaults: &[(&str, &str)],
    ) -> Result<String, ClientError> {
        let Topic {
            partition,
            retention,
            ..
        } = &self.topic;
        let settings = [
            ("retention.bytes", partition.max_size.map(|size| size.0)),
            ("segment.bytes", retention.segment_size.map(|size| size.0)),
            (
                "retention.ms",
                retention.time.map(|time| time.0.as_millis() as usize),
            ),
        ]
        .map(|(key, value)| Some((key, value?.to_string())));
        let own = settings.iter().flatten().map(|(key, it)| (*key, &**it));
        let configs = BTreeMap::from_iter(defaults.iter().copied().chain(own));
        let partitions = partition.count.map_or(1, i32::from);
        self.ensure_topic(client, name, partitions, &Vec::from_iter(configs))
            .await
    }

    async fn ensure_topic(
        &self,
        client: &Client,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<String, ClientError> {
        // The limit leaves room for the key, the headers and an envelope.
        let message_bytes = (RECORD_BYTES_MAX + (1 << 20)).to_string();
        let configs = [&[("max.message.bytes", &*message_bytes)], configs].concat();
        let replicas = self.topic.partition.replication.map(i16::from);
        let topic = NewTopic {
            name,
            partitions: Some(partitions),
            replication_factor: replicas.or(kafka::durable_replicas(client).await?),
            configs: &configs,
        };
        let created = kafka::ensure_topic(client, &topic, &["max.message.bytes"]).await?;
        Ok(created.id.to_string())
    }
}
