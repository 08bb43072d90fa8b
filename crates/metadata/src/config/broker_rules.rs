//! What may be set on a broker while it runs.

use super::definition::UpdateMode;
use super::describe::base_key;
use super::error::ConfigError;
use super::layers::ConfigLayers;
use super::list;
use super::requirements::{Unmet, unmet};
use super::table::broker_keys;
use crate::image::ConfigMap;
use crate::start::own_default;

/// Checks all dynamic settings of one broker, or of all brokers, together.
///
/// # Errors
/// Keys that only a restart can change, that need a listener's prefix or a broker, the first value that is refused, or
/// values that do not fit what the broker runs with.
pub fn check_broker(
    own: &ConfigMap,
    all_brokers: bool,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    refuse(own, "Cannot update these configs dynamically", |name| {
        mode(name) == Some(UpdateMode::ReadOnly)
    })?;
    refuse(
        own,
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        |name| PER_LISTENER.contains(&name),
    )?;
    for key in broker_keys().iter() {
        if let Some(value) = own.get(key.name) {
            key.parse(value)?;
        }
    }
    let prefixed = own
        .iter()
        .filter(|(name, _)| broker_keys().get(name).is_none());
    for (name, value) in prefixed {
        if let Some(key) = base_key(name) {
            key.parse(value)?;
        }
    }
    if all_brokers {
        refuse(
            own,
            "Cannot update these configs at default cluster level, broker id must be specified",
            |name| match of_listener(name) {
                Some(base) => !CLUSTER_WIDE_PER_LISTENER.contains(&base),
                None => mode(name) == Some(UpdateMode::PerBroker),
            },
        )?;
    }
    check_fixed(own, layers)?;
    check_threads(own, layers)?;
    check_local_retention(own, layers)?;
    check_copy_lag(own, layers)?;
    check_assignment_intervals(own, layers)?;
    check_cordoned(own, layers)?;
    check_classes(own)?;
    check_connections(own)?;
    check_reporters(own)?;
    check_requirements(own, layers)
}

/// Keys of certificates: a running listener takes new ones, the broker as a whole does not.
const PER_LISTENER: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The only keys that can be set for a listener of all brokers.
const CLUSTER_WIDE_PER_LISTENER: &[&str] = &[
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
];

/// Thread counts, which a running broker changes by at most a factor of two at a time.
const THREADS: &[&str] = &[
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "remote.log.reader.threads",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
];

fn mode(name: &str) -> Option<UpdateMode> {
    broker_keys().get(name).map(|key| key.mode)
}

/// The key behind a listener's prefix.
fn of_listener(name: &str) -> Option<&str> {
    Some(name.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// The entries for these keys, with or without a listener's prefix, under the plain key.
fn entries<'a>(own: &'a ConfigMap, keys: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a str)> {
    let all = own.iter();
    all.map(|(name, value)| (of_listener(name).unwrap_or(name), value.trim()))
        .filter(|(name, _)| keys.contains(name))
}

fn refuse(own: &ConfigMap, why: &str, refused: impl Fn(&str) -> bool) -> Result<(), ConfigError> {
    let names: Vec<&str> = own
        .keys()
        .map(|name| &**name)
        .filter(|name| refused(name))
        .collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Rule(format!("{why}: [{}]", names.join(", "))))
}

fn number(own: &ConfigMap, layers: &ConfigLayers<'_>, name: &str) -> i64 {
    let own = own.get(name).and_then(|value| value.trim().parse().ok());
    own.unwrap_or_else(|| layers.broker_integer(name))
}

/// Kafka opens and closes listeners while it runs; here that would be said and not done. The same holds for Thalweg's own settings.
fn check_fixed(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let names = own.keys().map(|name| &**name);
    let at_start = names.filter(|name| own_default(name).is_some());
    for name in ["listeners", "listener.security.protocol.map"]
        .into_iter()
        .chain(at_start)
    {
        let wanted = own.get(name).map(|value| value.trim());
        if wanted.is_some_and(|wanted| layers.broker_value(name).map(str::trim) != Some(wanted)) {
            return Err(ConfigError::Rule(format!(
                "{name} cannot be changed while the broker runs: change the static configuration and restart"
            )));
        }
    }
    Ok(())
}

/// What is kept locally is part of what is kept.
fn check_local_retention(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    for (local, all) in [
        ("log.local.retention.ms", "log.retention.ms"),
        ("log.local.retention.bytes", "log.retention.bytes"),
    ] {
        let Some(wanted) = own
            .get(local)
            .and_then(|value| value.trim().parse::<i64>().ok())
        else {
            continue;
        };
        let limit = match all {
            "log.retention.ms" => layers.retention_ms(own),
            _ => number(own, layers, all),
        };
        if wanted != -2 && limit != -1 && (wanted == -1 || wanted > limit) {
            return Err(dynamic(&format!(
                "Invalid value {wanted} for configuration {local}: Value must not be more than {all} property value: {limit}"
            )));
        }
    }
    Ok(())
}

/// A segment is copied before local retention deletes it.
fn check_copy_lag(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    for (unit, retention) in [
        ("ms", layers.retention_ms(own)),
        ("bytes", number(own, layers, "log.retention.bytes")),
    ] {
        let (name, local) = (
            format!("log.remote.copy.lag.{unit}"),
            format!("log.local.retention.{unit}"),
        );
        let lag = number(own, layers, &name);
        let limit = match number(own, layers, &local) {
            -2 => retention,
            limit => limit,
        };
        if own.contains_key(&*name) && limit >= 0 && lag > limit {
            return Err(dynamic(&format!(
                "Invalid value {lag} for configuration {name}: Value must not exceed {local} (effective value: {limit})"
            )));
        }
    }
    Ok(())
}

fn check_assignment_intervals(
    own: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    for kind in ["consumer", "share", "streams"] {
        let [name, min, max] =
            ["", "min.", "max."].map(|of| format!("group.{kind}.{of}assignment.interval.ms"));
        let wanted = number(own, layers, &name);
        let why = if !own.contains_key(&*name) {
            continue;
        } else if wanted < layers.broker_integer(&min) {
            format!("{name} must be greater than or equal to {min}")
        } else if wanted > layers.broker_integer(&max) {
            format!("{name} must be less than or equal to {max}")
        } else {
            continue;
        };
        return Err(ConfigError::Rule(why));
    }
    Ok(())
}

fn check_cordoned(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let directories = list::split(layers.broker_value("log.dirs").unwrap_or_default());
    let mut missing = list::split(own.get("cordoned.log.dirs").map_or("", |list| list));
    missing.retain(|directory| *directory != "*" && !directories.contains(directory));
    if missing.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Rule(format!(
        "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {}",
        missing.join(", ")
    )))
}

/// Only the classes whose behaviour is built in exist here.
fn check_classes(own: &ConfigMap) -> Result<(), ConfigError> {
    const BUILT_IN: [&str; 2] = [
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
    ];
    let mut classes = entries(
        own,
        &["principal.builder.class", "ssl.engine.factory.class"],
    );
    match classes.find(|(_, class)| !BUILT_IN.contains(class)) {
        Some((name, class)) => Err(ConfigError::Rule(format!(
            "Invalid value {class} for configuration {name}: Class {class} could not be found."
        ))),
        None => Ok(()),
    }
}

fn check_threads(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    for (name, value) in entries(own, THREADS) {
        let current = layers.broker_integer(name);
        let wanted = value.parse().unwrap_or(current);
        let complaint = if wanted > current.saturating_mul(2) {
            "value should not be greater than double"
        } else if wanted < current / 2 {
            "value should be at least half"
        } else {
            continue;
        };
        return Err(dynamic(&format!(
            "Dynamic thread count update validation failed for {name}={wanted}, {complaint} the current value {current}"
        )));
    }
    let cleaners = "log.cleaner.threads";
    let (wanted, current) = (
        number(own, layers, cleaners),
        layers.broker_integer(cleaners),
    );
    if wanted > current.saturating_mul(2) {
        return Err(dynamic(&format!(
            "Log cleaner threads cannot be increased to more than double the current value {current}"
        )));
    }
    if wanted < current / 2 {
        return Err(dynamic(&format!(
            "Log cleaner threads cannot be reduced to less than half the current value {current}"
        )));
    }
    Ok(())
}

/// Kafka wraps what its components refuse.
fn dynamic(cause: &str) -> ConfigError {
    ConfigError::Dynamic(format!(
        "org.apache.kafka.common.config.ConfigException: {cause}"
    ))
}

/// What a start refuses is refused here as well. What was not met before the change is no matter of the change: it may be
/// what takes it away.
fn check_requirements(own: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let before = unmet(|key| layers.broker_value(key));
    let after = unmet(|key| match own.get(key) {
        Some(value) => Some(&**value),
        None => layers.broker_value(key),
    });
    match after.into_iter().find(|unmet| !before.contains(unmet)) {
        Some(Unmet { why, .. }) => Err(ConfigError::Rule(format!("requirement failed: {why}"))),
        None => Ok(()),
    }
}

/// What would leave a running broker without clients.
fn check_connections(own: &ConfigMap) -> Result<(), ConfigError> {
    for (name, value) in entries(own, &["max.connections", "max.connection.creation.rate"]) {
        if value == "0" {
            return Err(dynamic(&format!("Invalid {name} 0")));
        }
    }
    Ok(())
}

/// Reporters are classes of Java; the one that Kafka brings is taken and does nothing.
fn check_reporters(own: &ConfigMap) -> Result<(), ConfigError> {
    let name = "metric.reporters";
    let classes = own.get(name).map(|list| list.split(',').map(str::trim));
    let other = classes
        .into_iter()
        .flatten()
        .find(|class| !class.is_empty() && *class != "org.apache.kafka.common.metrics.JmxReporter");
    match other {
        Some(class) => Err(ConfigError::Rule(format!(
            "{name}: {class} cannot be loaded; metrics are served for Prometheus at thalweg.metrics.listener"
        ))),
        None => Ok(()),
    }
}
