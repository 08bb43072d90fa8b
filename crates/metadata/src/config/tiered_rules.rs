//! Validation of `remote.storage.enable` and related settings, as in Apache Kafka.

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

/// A topic's tiered storage settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// Whether new segments are uploaded: `remote.log.copy.disable` is false.
    pub copies: bool,
    /// `local.retention.ms`, or `retention.ms` if that is -2. `None` means unlimited.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`, or `retention.bytes` if that is -2. `None` means unlimited.
    pub local_retention_bytes: Option<u64>,
}

fn refuse(reason: impl Into<String>) -> Result<(), ConfigError> {
    Err(ConfigError::Rule(reason.into()))
}

/// Validates a topic's tiered storage settings. `config` is resolved from `overrides`.
pub(super) fn check(
    overrides: &ConfigMap,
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
    if layers
        .static_configs()
        .get(TIERED_BUCKET)
        .is_none_or(str::is_empty)
    {
        return refuse(format!(
            "Tiered Storage has no bucket. Topic cannot be configured with remote log storage before {TIERED_BUCKET} is set."
        ));
    }
    if config.cleanup.compact {
        return refuse("Remote log storage is unsupported for the compacted topics");
    }

    for (local, total) in [
        ("local.retention.bytes", "retention.bytes"),
        ("local.retention.ms", "retention.ms"),
    ] {
        check_retention(overrides, layers, tiering.copies, local, total)?;
    }

    Ok(())
}

/// Local retention must not exceed total retention.
fn check_retention(
    overrides: &ConfigMap,
    layers: &ConfigLayers<'_>,
    copies: bool,
    local: &str,
    total: &str,
) -> Result<(), ConfigError> {
    let number = |name| {
        let key = topic_keys()
            .get(name)
            .expect("the names here are topic keys");
        let found = layers.resolve(key, overrides, super::ConfigSource::Topic);
        found.and_then(|found| found.value.trim().parse::<i64>().ok())
    };

    let (local_limit, total_limit) = (number(local).unwrap_or(-2), number(total).unwrap_or(-1));
    if local_limit == -2 {
        return Ok(());
    }
    let invalid = |reason: String| {
        refuse(format!(
            "Invalid value {local_limit} for configuration {local}: {reason}"
        ))
    };

    if total_limit != -1 && local_limit == -1 {
        return invalid(format!(
            "Value must not be -1 as {total} value is set as {total_limit}."
        ));
    }
    if total_limit != -1 && local_limit > total_limit {
        return invalid(format!(
            "Value must not be more than {total} property value: {total_limit}"
        ));
    }
    if !copies && local_limit != total_limit {
        return refuse(format!(
            "When `remote.log.copy.disable` is set to true, the `{local}` and `{total}` must be set to the identical value because there will be no more logs copied to the remote storage."
        ));
    }

    Ok(())
}

/// Checks that remote storage is enabled only where it works, and not disabled by accident.
///
/// # Errors
/// The nodes have not agreed on a bucket, or remote storage is disabled without
/// `remote.log.delete.on.disable`.
pub fn check_tiering_change(
    before: &ConfigMap,
    after: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let is_true = |overrides: &ConfigMap, name: &str| {
        let value = overrides.get(name);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let (enable, delete) = (ENABLE, "remote.log.delete.on.disable");
    match (is_true(before, enable), is_true(after, enable)) {
        (false, true) if has_several_nodes(layers) && layers.image().bucket().is_none() => refuse(
            "Tiered Storage needs every node to support it and to have the same endpoint, bucket and prefix, which the controller has not confirmed. Topic cannot be configured with remote log storage.",
        ),
        (true, false) if !is_true(after, delete) => refuse(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        ),
        _ => Ok(()),
    }
}

/// Whether other nodes are registered or configured.
fn has_several_nodes(layers: &ConfigLayers<'_>) -> bool {
    let image = layers.image();
    let lists_several = |key| {
        let value = layers.static_configs().get(key);
        value.is_some_and(|value| {
            value
                .split(',')
                .filter(|entry| !entry.trim().is_empty())
                .count()
                > 1
        })
    };
    image.brokers().len() > 1
        || image.quorum().members().count() > 1
        || lists_several("controller.quorum.voters")
        || lists_several("controller.quorum.bootstrap.servers")
}

/// The topics with `remote.storage.enable=true`.
pub(crate) fn tiered_topic_names(image: &MetadataImage) -> impl Iterator<Item = &Text> {
    image.topics().map(|topic| &topic.name).filter(|name| {
        let overrides = image.configs(&ConfigResource::Topic(Arc::clone(name)));
        let value = overrides.get(ENABLE);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    })
}

/// One of the topics with `remote.storage.enable=true`.
#[must_use]
pub fn tiered_topic(image: &MetadataImage) -> Option<&str> {
    tiered_topic_names(image).next().map(|name| &**name)
}

/// Checks the bucket location of a joining node against the cluster's, or else the controller's.
///
/// # Errors
/// The node would be unable to read the records of a tiered topic.
pub fn check_joining_bucket(
    image: &MetadataImage,
    controller_location: &str,
    joining: &str,
) -> Result<(), String> {
    let (topic, location) = (
        tiered_topic(image),
        image.bucket().unwrap_or(controller_location),
    );
    match topic {
        Some(topic) if joining != location => Err(format!(
            "topic {topic} uses tiered storage at \"{location}\", but this node is configured with \"{joining}\"; give it the same endpoint, bucket and prefix"
        )),
        _ => Ok(()),
    }
}
