//! Settings of a group against the bounds that the broker sets.

use super::describe::ConfigSource;
use super::error::ConfigError;
use super::layers::ConfigLayers;
use super::list;
use super::table::group_keys;
use crate::image::ConfigMap;

/// Group keys that a broker key bounds, from below and above, in the order in which Kafka checks them.
const BOUNDS: &[(&str, Option<&str>, Option<&str>)] = &[
    both(
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    both(
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    both(
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
    ),
    both(
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ),
    both(
        "share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ),
    both(
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    both(
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ),
    both(
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ),
    both(
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ),
    both(
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
    ),
    both(
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ),
    (
        "streams.num.standby.replicas",
        None,
        Some("group.streams.max.standby.replicas"),
    ),
    both(
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
    ),
    (
        "streams.task.offset.interval.ms",
        Some("group.streams.min.task.offset.interval.ms"),
        None,
    ),
    (
        "streams.num.warmup.replicas",
        None,
        Some("group.streams.max.warmup.replicas"),
    ),
];

/// A session must outlast the pause between two heartbeats.
const SESSIONS: &[(&str, &str)] = &[
    (
        "consumer.session.timeout.ms",
        "consumer.heartbeat.interval.ms",
    ),
    ("share.session.timeout.ms", "share.heartbeat.interval.ms"),
    (
        "streams.session.timeout.ms",
        "streams.heartbeat.interval.ms",
    ),
];

type Bound = (&'static str, Option<&'static str>, Option<&'static str>);

const fn both(key: &'static str, min: &'static str, max: &'static str) -> Bound {
    (key, Some(min), Some(max))
}

/// Checks all settings of a group together, `own` being those it sets itself.
///
/// # Errors
/// The first key that is unknown, the first value that is refused or out of the broker's bounds.
pub fn check_group(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    if let Some(name) = own.keys().find(|name| group_keys().get(name).is_none()) {
        return Err(ConfigError::UnknownKey {
            resource: "group",
            name: (**name).to_owned(),
        });
    }
    for key in group_keys().iter() {
        if let Some(value) = own.get(key.name) {
            key.parse(value)?;
        }
    }
    for (key, min, max) in BOUNDS {
        check_bounds(key, own, layers, *min, *max)?;
    }
    check_assignor(own, layers)?;
    for (session, heartbeat) in SESSIONS {
        let set = own.contains_key(*session) || own.contains_key(*heartbeat);
        if set && integer(session, own, layers) <= integer(heartbeat, own, layers) {
            return rule(format!("{session} must be greater than {heartbeat}"));
        }
    }
    let dead_letters = own.get(DEAD_LETTERS);
    if dead_letters.is_some_and(|topic| topic.trim().starts_with("__")) {
        return rule(format!(
            "{DEAD_LETTERS}: DLQ topic name must not start with '__'"
        ));
    }
    Ok(())
}

/// The topic that takes what a share group cannot process.
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";

fn rule(text: String) -> Result<(), ConfigError> {
    Err(ConfigError::Rule(text))
}

/// What the group does not set itself is the broker's own, and within its own bounds.
fn check_bounds(
    key: &str,
    own: &ConfigMap,
    layers: &ConfigLayers<'_>,
    min: Option<&str>,
    max: Option<&str>,
) -> Result<(), ConfigError> {
    if !own.contains_key(key) {
        return Ok(());
    }
    let value = integer(key, own, layers);
    let (min, max) = (
        min.map(|min| layers.broker_integer(min)),
        max.map(|max| layers.broker_integer(max)),
    );
    let fits = min.is_none_or(|min| value >= min) && max.is_none_or(|max| value <= max);
    match (min, max) {
        _ if fits => Ok(()),
        (Some(min), Some(max)) => rule(format!(
            "{key} must be in the range {min} to {max} inclusive."
        )),
        (Some(min), None) => rule(format!("{key} must be greater than or equal to {min}")),
        (None, Some(max)) => rule(format!("{key} must be less than or equal to {max}")),
        (None, None) => Ok(()),
    }
}

/// A streams group can only have an assignor that the brokers know.
fn check_assignor(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let Some(wanted) = own.get("streams.assignor.name") else {
        return Ok(());
    };
    let known = list::split(
        layers
            .broker_value("group.streams.assignors")
            .unwrap_or_default(),
    );
    if known.iter().any(|name| *name == wanted.trim()) {
        return Ok(());
    }
    rule(format!(
        "streams.assignor.name '{}' is not a registered task assignor. Registered assignors are: [{}].",
        wanted.trim(),
        known.join(", ")
    ))
}

fn integer(name: &str, own: &ConfigMap, layers: &ConfigLayers<'_>) -> i64 {
    let key = group_keys()
        .get(name)
        .expect("the names here are group keys");
    let found = layers.resolve(key, own, ConfigSource::Group);
    let parsed = found.and_then(|found| found.value.trim().parse().ok());
    let default = || key.default.text().and_then(|text| text.parse().ok());
    parsed
        .or_else(default)
        .expect("the keys here are integers with defaults")
}
