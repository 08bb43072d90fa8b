//! Describes and alters configs and log levels.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::Serialize;
use thalweg_client::transforms::CHAIN_CONFIGS;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use thalweg_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use thalweg_wire::{ApiKey, Str};

use super::{consequences, quantity};
use crate::client::{Client, ClientError, check_text};
use crate::failure::Failure;
use crate::output::{Output, Row};
use crate::session::Session;
use crate::suggest::nearest;

/// The type of a config resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// A topic, by name.
    Topic,
    /// A broker, by id.
    Broker,
    /// The log levels of a broker, by its id.
    BrokerLogger,
    /// A group, by name.
    Group,
}

impl Kind {
    fn resource_type(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::Group => 32,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker | Self::BrokerLogger => "broker",
            Self::Group => "group",
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Setting {
    name: String,
    value: Option<String>,
    source: &'static str,
    read_only: bool,
    sensitive: bool,
    /// The source, the name and the value of each place that sets it, the one that applies first.
    #[serde(skip)]
    synonyms: Vec<(&'static str, String, String)>,
}

impl Setting {
    /// Whether it is a chain of transform steps that the topic has set.
    pub(crate) fn is_transform(&self) -> bool {
        CHAIN_CONFIGS.contains(&self.name.as_str()) && self.source == "topic"
    }

    fn new(described: DescribeConfigsResourceResult) -> Self {
        let synonyms = described.synonyms.into_iter();
        let synonyms = synonyms
            .filter_map(|it| Some((source_name(it.source), it.name.into(), it.value?.into())));
        Self {
            synonyms: synonyms.collect(),
            name: described.name.into(),
            value: described.value.map(String::from),
            source: source_name(described.config_source),
            read_only: described.read_only,
            sensitive: described.is_sensitive,
        }
    }

    /// Whether the config was set explicitly for this resource.
    pub(crate) fn is_explicit(&self) -> bool {
        matches!(
            self.source,
            "topic" | "broker" | "broker-logger" | "group" | "static"
        )
    }

    /// The value, or `None` if it is sensitive or unset.
    pub(crate) fn value(&self) -> Option<&str> {
        self.value.as_deref()
    }

    /// The value in this config's unit, or the one that applies once that of a source is removed.
    pub(super) fn effective(&self, without: Option<&str>) -> Option<String> {
        if let Some(value) = self.value.as_ref().filter(|_| without != Some(self.source)) {
            return Some(value.clone());
        }
        let (_, name, value) = self
            .synonyms
            .iter()
            .find(|(source, ..)| without != Some(*source))?;
        let unit_ms: i64 = match name.rsplit('.').next() {
            Some("hours") => 3_600_000,
            Some("minutes") => 60_000,
            _ => return Some(value.clone()),
        };
        Some(
            value
                .parse::<i64>()
                .ok()?
                .saturating_mul(unit_ms)
                .to_string(),
        )
    }

    pub(crate) fn source(&self) -> &'static str {
        self.source
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    fn shown_value(&self) -> &str {
        match &self.value {
            _ if self.sensitive => "(hidden)",
            Some(value) => value,
            None => "",
        }
    }
}

impl Row for Setting {
    const HEADERS: &'static [&'static str] = &["NAME", "VALUE", "SOURCE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.shown_value().to_owned(),
            self.source.to_owned(),
        ]
    }
}

/// Kafka's ConfigSource.
fn source_name(code: i8) -> &'static str {
    match code {
        1 => "topic",
        2 => "broker",
        3 => "cluster",
        4 => "static",
        5 => "default",
        6 => "broker-logger",
        7 => "client-metrics",
        8 => "group",
        _ => "unknown",
    }
}

/// The configs of one topic or broker, sorted by name and limited to `keys` unless that is empty.
pub(crate) async fn read(
    client: &Client,
    kind: Kind,
    name: &str,
    keys: &[String],
) -> Result<Vec<Setting>, ClientError> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind.resource_type(),
            resource_name: name.into(),
            configuration_keys: (!keys.is_empty()).then(|| keys.iter().map(Str::from).collect()),
        }],
        include_synonyms: true,
        ..DescribeConfigsRequest::default()
    };
    let response = match (kind, name.parse()) {
        // Only the broker itself knows its static configs.
        (Kind::Broker | Kind::BrokerLogger, Ok(id)) => {
            client.broker(id).await?.send(&request).await?
        }
        (Kind::Broker | Kind::BrokerLogger | Kind::Group | Kind::Topic, _) => {
            client.send(&request).await?
        }
    };

    let mut settings = Vec::new();
    for result in response.results {
        let subject = format!("{} '{name}'", kind.label());
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
        settings.extend(result.configs.into_iter().map(Setting::new));
    }
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(settings)
}

/// One config of many topics. Omits topics where it is empty or cannot be described.
pub(crate) async fn of_topics(
    client: &Client,
    topics: impl IntoIterator<Item = &str>,
    key: &str,
) -> Result<BTreeMap<String, String>, ClientError> {
    const TOPICS_PER_REQUEST: usize = 1_000;
    let mut values = BTreeMap::new();

    for names in Vec::from_iter(topics).chunks(TOPICS_PER_REQUEST) {
        let resources = names.iter().map(|name| DescribeConfigsResource {
            resource_type: Kind::Topic.resource_type(),
            resource_name: Str::from(*name),
            configuration_keys: Some(vec![Str::from(key)]),
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..DescribeConfigsRequest::default()
        };
        let response = match client.send(&request).await {
            Err(ClientError::Unsupported { .. }) => break,
            response => response?,
        };
        for result in response.results {
            let config = result
                .configs
                .into_iter()
                .find(|config| config.name.as_str() == key);
            if let Some(value) = config
                .and_then(|config| config.value)
                .filter(|value| !value.is_empty())
            {
                values.insert(result.resource_name.into(), value.into());
            }
        }
    }
    Ok(values)
}

/// The source topic of each of these topics that is a view.
pub(crate) async fn view_sources(
    client: &Client,
    topics: impl IntoIterator<Item = &str>,
) -> Result<BTreeMap<String, String>, ClientError> {
    of_topics(client, topics, "view.source").await
}

/// Topic config names, for catching typos when there is no topic to describe yet.
const TOPIC_CONFIGS: &[&str] = &[
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "index.interval.bytes",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    // Only Kafka 3 and older have it.
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "record.validation",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
    "write.caching",
];

/// The failure for an unknown config, if there is a similar name to suggest.
pub(crate) fn unknown<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<Failure> {
    let similar = nearest(key, known)?;
    let failure = Failure::new(format!("unknown config '{key}'"));
    Some(failure.fix(format!("did you mean '{similar}'?")))
}

/// Checks a new topic's config names for typos, and converts the values to the broker's units.
pub(crate) fn for_topic(
    out: &mut Output,
    config: &[(String, String)],
) -> Result<Vec<(String, String)>, Failure> {
    let mut values = Vec::new();
    for (key, value) in config {
        if !TOPIC_CONFIGS.contains(&key.as_str())
            && let Some(failure) = unknown(key, TOPIC_CONFIGS.iter().copied())
        {
            return Err(failure);
        }
        values.push((key.clone(), in_unit(out, key, value)));
    }
    Ok(values)
}

/// Converts a value to the broker's unit, and prints a notice if that changed it.
fn in_unit(out: &mut Output, key: &str, value: &str) -> String {
    match quantity::in_unit_of(key, value) {
        Some(converted) => {
            out.notice(format!("{key}={converted} ({value})"));
            converted
        }
        None => value.to_owned(),
    }
}

/// Alters configs. A value of `None` resets a config to its default. A change that can expose or
/// delete records has to be confirmed.
pub(crate) async fn change(
    session: &mut Session,
    kind: Kind,
    name: &str,
    changes: &[(String, Option<String>)],
    yes: bool,
) -> Result<(), Failure> {
    if !yes {
        let harms = Box::pin(consequences::of_changes(
            &session.client,
            kind,
            name,
            changes,
        ))
        .await?;
        if !harms.is_empty() {
            // Nobody should confirm what is then refused.
            Box::pin(alter(session, kind, name, changes, true)).await?;
            session
                .out
                .confirm(false, &format!("{} Continue?", harms.join(" ")))?;
        }
    }
    alter(session, kind, name, changes, false).await
}

/// As [`change`] without a question, or only validates the changes.
pub(super) async fn alter(
    session: &mut Session,
    kind: Kind,
    name: &str,
    changes: &[(String, Option<String>)],
    validate_only: bool,
) -> Result<(), Failure> {
    const SET: i8 = 0;
    const DELETE: i8 = 1;

    let Session { client, out, .. } = session;
    let described = match (kind, name) {
        // The cluster-wide default lists only configs that were set, so get the names from a
        // broker.
        (Kind::Broker, "") => first_broker(client).await?.to_string(),
        (Kind::Broker | Kind::BrokerLogger | Kind::Group | Kind::Topic, name) => name.to_owned(),
    };

    let known = read(client, kind, &described, &[]).await?;
    let mut configs = Vec::new();
    for (key, value) in changes {
        let names = || known.iter().map(Setting::name);
        if !names().any(|known| known == key)
            && let Some(failure) = unknown(key, names())
        {
            return Err(failure);
        }
        let value = value.as_ref().map(|value| in_unit(out, key, value));
        configs.push(AlterableConfig {
            name: key.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.map(Str::from),
        });
    }

    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind.resource_type(),
            resource_name: name.into(),
            configs,
        }],
        validate_only,
    };
    let response = match (kind, name.parse()) {
        (Kind::Broker | Kind::BrokerLogger, Ok(id)) => {
            client.broker(id).await?.send(&request).await?
        }
        (Kind::Broker | Kind::BrokerLogger | Kind::Group | Kind::Topic, _) => {
            client.send(&request).await?
        }
    };
    for result in &response.responses {
        let subject = format!("{} '{name}'", kind.label());
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
    }

    if kind == Kind::Topic && !validate_only {
        let set = changes.iter().filter(|(_, value)| value.is_some());
        warn_of_ignored(session, set.map(|(key, _)| key.as_str()).collect()).await;
    }
    Ok(())
}

/// Warns of topic configs that Thalweg brokers store but ignore. Apache Kafka uses them all.
pub(crate) async fn warn_of_ignored(session: &mut Session, mut keys: Vec<&str>) {
    keys.retain(|key| (session.ignores_topic_config)(key));
    if !keys.is_empty()
        && let Ok(broker) = session.client.any().await
        && broker.version_of(ApiKey::DescribeProblems).is_ok()
    {
        session.out.notice(format!(
            "warning: Thalweg stores {} for compatibility, without any effect",
            keys.join(", ")
        ));
    }
}

/// The broker with the lowest id.
pub(crate) async fn first_broker(client: &Client) -> Result<i32, Failure> {
    let metadata = client.metadata(Some(&[]), false).await?;
    let first = metadata.brokers.iter().map(|broker| broker.node_id).min();
    first.ok_or_else(|| Failure::new("the cluster metadata lists no brokers"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::BytesMut;
    use thalweg_wire::frame::response_frame;
    use thalweg_wire::header::RequestHeader;
    use thalweg_wire::messages::ApiVersionsResponse;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::{Security, parse_bootstrap};

    #[tokio::test]
    async fn a_broker_without_describe_configs_has_no_views() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let servers = parse_bootstrap(&listener.local_addr().unwrap().to_string()).unwrap();
        let client = Client::new(servers, Duration::from_secs(60), Security::default());
        let advertise_nothing = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut frame = BytesMut::zeroed(stream.read_u32().await.unwrap() as usize);
            stream.read_exact(&mut frame).await.unwrap();
            let header = RequestHeader::split_from(&mut frame).unwrap();
            let response = ApiVersionsResponse::default();
            let frame = response_frame(&response, header.version, header.correlation_id).unwrap();
            stream.write_all(&frame).await.unwrap();
            stream
        };
        let (_open, views) = tokio::join!(advertise_nothing, view_sources(&client, ["t"]));
        assert_eq!(views.unwrap(), BTreeMap::new());
    }

    #[test]
    fn a_kafka_3_config_is_not_taken_for_a_typo() {
        let key = "message.timestamp.difference.max.ms";
        let config = [(key.to_owned(), "1000".to_owned())];
        assert_eq!(for_topic(&mut Output::stdio(), &config).unwrap(), config);
    }
}
