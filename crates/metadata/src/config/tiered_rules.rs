//! `remote.storage.enable` and what goes with it, as Apache Kafka refuses it.

use std::sync::Arc;

use super::error::ConfigError;
use super::layers::ConfigLayers;
use super::resource::ConfigResource;
use super::table::topic_keys;
use super::topic::TopicConfig;
use crate::image::{ConfigMap, MetadataImage};
use crate::record::Text;
use crate::start::{TIERED_BUCKET, TIERED_SYSTEM};

const ENABLE: &str = "remote.storage.enable";

/// What of a topic's older records is kept elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// Whether more goes there: `remote.log.copy.disable` is off.
    pub copies: bool,
    /// `local.retention.ms`, or `retention.ms` where it is -2; `None` for ever.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`, or `retention.bytes` where it is -2; `None` for any number.
    pub local_retention_bytes: Option<u64>,
}

fn refuse(why: impl Into<String>) -> Result<(), ConfigError> {
    Err(ConfigError::Rule(why.into()))
}

/// Checks what a topic says of tiered storage; `config` is what its settings `own` come to.
pub(super) fn check(
    own: &ConfigMap,
    config: &TopicConfig,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let Some(tiering) = config.tiering else {
        return Ok(());
    };
    if !layers.broker_flag(TIERED_SYSTEM) {
        return refuse(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
        );
    }
    if layers.start().get(TIERED_BUCKET).is_none_or(str::is_empty) {
        return refuse(format!(
            "Tiered Storage has no bucket. Topic cannot be configured with remote log storage before {TIERED_BUCKET} is set."
        ));
    }
    if config.cleanup.compact {
        return refuse("Remote log storage is unsupported for the compacted topics");
    }
    for (local, all) in [
        ("local.retention.bytes", "retention.bytes"),
        ("local.retention.ms", "retention.ms"),
    ] {
        check_retention(own, layers, tiering.copies, (local, all))?;
    }
    Ok(())
}

/// What is kept locally is part of what is kept.
fn check_retention(
    own: &ConfigMap,
    layers: &ConfigLayers<'_>,
    copies: bool,
    (local, all): (&str, &str),
) -> Result<(), ConfigError> {
    let number = |name| {
        let key = topic_keys()
            .get(name)
            .expect("the names here are topic keys");
        let found = layers.resolve(key, own, super::ConfigSource::Topic);
        found.and_then(|found| found.value.trim().parse::<i64>().ok())
    };
    let (here, most) = (number(local).unwrap_or(-2), number(all).unwrap_or(-1));
    if here == -2 {
        return Ok(());
    }
    let invalid = |why: String| {
        refuse(format!(
            "Invalid value {here} for configuration {local}: {why}"
        ))
    };
    if most != -1 && here == -1 {
        return invalid(format!(
            "Value must not be -1 as {all} value is set as {most}."
        ));
    }
    if most != -1 && here > most {
        return invalid(format!(
            "Value must not be more than {all} property value: {most}"
        ));
    }
    if !copies && here != most {
        return refuse(format!(
            "When `remote.log.copy.disable` is set to true, the `{local}` and `{all}` must be set to the identical value because there will be no more logs copied to the remote storage."
        ));
    }
    Ok(())
}

/// Checks that a topic goes to remote storage where that works, and is not taken back from there by accident.
///
/// # Errors
/// The nodes of a cluster have not agreed on a bucket; or the topic was there before, is not after, and nobody said what is to become of the records.
pub fn check_tiering_change(
    before: &ConfigMap,
    after: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let says = |own: &ConfigMap, name: &str| {
        let value = own.get(name);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let (enable, delete) = (ENABLE, "remote.log.delete.on.disable");
    match (says(before, enable), says(after, enable)) {
        (false, true) if has_several_nodes(layers) && layers.image().bucket().is_none() => refuse(
            "Tiered Storage needs every node to support it and to have the same endpoint, bucket and prefix, which the controller has not confirmed. Topic cannot be configured with remote log storage.",
        ),
        (true, false) if !says(after, delete) => refuse(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        ),
        _ => Ok(()),
    }
}

/// Whether there are other nodes, or settings that name some.
fn has_several_nodes(layers: &ConfigLayers<'_>) -> bool {
    let image = layers.image();
    let named = |key| {
        let value = layers.start().get(key);
        value.is_some_and(|value| value.split(',').filter(|of| !of.trim().is_empty()).count() > 1)
    };
    image.brokers().len() > 1
        || image.quorum().members().count() > 1
        || named("controller.quorum.voters")
        || named("controller.quorum.bootstrap.servers")
}

/// The topics with `remote.storage.enable=true`.
pub(crate) fn tiered_topic_names(image: &MetadataImage) -> impl Iterator<Item = &Text> {
    image.topics().map(|topic| &topic.name).filter(|name| {
        let own = image.configs(&ConfigResource::Topic(Arc::clone(name)));
        let value = own.get(ENABLE);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    })
}

/// One of the topics with `remote.storage.enable=true`.
#[must_use]
pub fn tiered_topic(image: &MetadataImage) -> Option<&str> {
    tiered_topic_names(image).next().map(|name| &**name)
}

/// Checks the bucket location of a node that wants to join; an earlier release reports none. `own` is the controller's.
///
/// # Errors
/// The node could not read the metadata log, or the records of a tiered topic.
pub fn check_joining_bucket(
    image: &MetadataImage,
    own: &str,
    joining: Option<&str>,
) -> Result<(), String> {
    let (topic, location) = (tiered_topic(image), image.bucket().unwrap_or(own));
    match (joining, topic) {
        (None, _) if topic.is_some() || image.bucket().is_some() => Err(
            "the cluster uses tiered storage, which this node's release supports on a single node only; upgrade it".to_owned(),
        ),
        (Some(joining), Some(topic)) if joining != location => Err(format!(
            "topic {topic} uses tiered storage at \"{location}\", but this node is configured with \"{joining}\"; give it the same endpoint, bucket and prefix"
        )),
        _ => Ok(()),
    }
}
