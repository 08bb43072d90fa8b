//! Validation of dynamic broker settings.

use super::balancer::{check_balancer_setting, is_balancer_setting};
use super::definition::UpdateMode;
use super::describe::base_key;
use super::error::ConfigError;
use super::layers::ConfigLayers;
use super::list;
use super::requirements::{UnmetRequirement, unmet_requirements};
use super::security_rules::is_security_setting;
use super::table::broker_keys;
use crate::image::ConfigMap;
use crate::start::thalweg_default;

/// Validates all dynamic settings of one broker, or the cluster defaults, together.
///
/// # Errors
/// A key is read-only or needs a listener prefix or a broker id, a value is invalid, or values
/// conflict with the broker's current configuration.
pub fn check_broker(
    overrides: &ConfigMap,
    all_brokers: bool,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    reject_keys(
        overrides,
        "Cannot update these configs dynamically",
        |name| mode(name) == Some(UpdateMode::ReadOnly),
    )?;
    reject_keys(
        overrides,
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        |name| PER_LISTENER.contains(&name),
    )?;

    for key in broker_keys().iter() {
        if let Some(value) = overrides.get(key.name) {
            key.parse(value)?;
        }
    }
    let prefixed = overrides
        .iter()
        .filter(|(name, _)| broker_keys().get(name).is_none());
    for (name, value) in prefixed {
        if let Some(key) = base_key(name) {
            key.parse(value)?;
        }
    }

    if all_brokers {
        reject_keys(
            overrides,
            "Cannot update these configs at default cluster level, broker id must be specified",
            |name| match strip_listener_prefix(name) {
                Some(base) => !CLUSTER_WIDE_PER_LISTENER.contains(&base),
                None => mode(name) == Some(UpdateMode::PerBroker),
            },
        )?;
    }

    check_static_only(overrides, layers)?;
    check_threads(overrides, layers)?;
    check_local_retention(overrides, layers)?;
    check_copy_lag(overrides, layers)?;
    check_assignment_intervals(overrides, layers)?;
    check_cordoned(overrides, layers)?;
    check_classes(overrides)?;
    check_connections(overrides)?;
    check_reporters(overrides)?;
    check_balancer(overrides, all_brokers)?;
    check_requirements(overrides, layers)
}

/// Keystore and truststore keys, which can be updated dynamically only per listener.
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

/// The only listener-prefixed keys that can be set as cluster defaults.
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

/// Whether a value can be validated only against the static settings of its own broker.
pub(crate) fn needs_own_settings(name: &str, value: &str) -> bool {
    match strip_listener_prefix(name).unwrap_or(name) {
        "cordoned.log.dirs" => !matches!(value.trim(), "" | "*"),
        "listeners" | "listener.security.protocol.map" | "log.cleaner.threads" => true,
        base => THREADS.contains(&base) || is_security_setting(name),
    }
}

fn mode(name: &str) -> Option<UpdateMode> {
    broker_keys().get(name).map(|key| key.mode)
}

fn strip_listener_prefix(name: &str) -> Option<&str> {
    Some(name.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// The entries for these keys, with or without a listener's prefix, under the plain key.
fn entries<'a>(
    overrides: &'a ConfigMap,
    keys: &'a [&str],
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let all = overrides.iter();
    all.map(|(name, value)| (strip_listener_prefix(name).unwrap_or(name), value.trim()))
        .filter(|(name, _)| keys.contains(name))
}

fn reject_keys(
    overrides: &ConfigMap,
    reason: &str,
    is_rejected: impl Fn(&str) -> bool,
) -> Result<(), ConfigError> {
    let names: Vec<&str> = overrides
        .keys()
        .map(|name| &**name)
        .filter(|name| is_rejected(name))
        .collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Rule(format!(
        "{reason}: [{}]",
        names.join(", ")
    )))
}

fn number(overrides: &ConfigMap, layers: &ConfigLayers<'_>, name: &str) -> i64 {
    let value = overrides
        .get(name)
        .and_then(|value| value.trim().parse().ok());
    value.unwrap_or_else(|| layers.broker_integer(name))
}

/// Rejects changes to listeners and to Thalweg's own settings. Kafka opens and closes listeners at
/// run time, but here the change would be accepted and have no effect.
fn check_static_only(overrides: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let names = overrides.keys().map(|name| &**name);
    let thalweg_keys =
        names.filter(|name| thalweg_default(name).is_some() && !is_balancer_setting(name));
    for name in ["listeners", "listener.security.protocol.map"]
        .into_iter()
        .chain(thalweg_keys)
    {
        let requested = overrides.get(name).map(|value| value.trim());
        if requested
            .is_some_and(|requested| layers.broker_value(name).map(str::trim) != Some(requested))
        {
            return Err(ConfigError::Rule(format!(
                "{name} cannot be changed while the broker runs: change the static configuration and restart"
            )));
        }
    }
    Ok(())
}

/// Local retention must not exceed total retention.
fn check_local_retention(
    overrides: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    for (local, all) in [
        ("log.local.retention.ms", "log.retention.ms"),
        ("log.local.retention.bytes", "log.retention.bytes"),
    ] {
        let Some(requested) = overrides
            .get(local)
            .and_then(|value| value.trim().parse::<i64>().ok())
        else {
            continue;
        };
        let limit = match all {
            "log.retention.ms" => layers.retention_ms(overrides),
            _ => number(overrides, layers, all),
        };
        if requested != -2 && limit != -1 && (requested == -1 || requested > limit) {
            return Err(dynamic_error(&format!(
                "Invalid value {requested} for configuration {local}: Value must not be more than {all} property value: {limit}"
            )));
        }
    }

    Ok(())
}

/// A segment must be copied before local retention deletes it.
fn check_copy_lag(overrides: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    for (unit, retention) in [
        ("ms", layers.retention_ms(overrides)),
        ("bytes", number(overrides, layers, "log.retention.bytes")),
    ] {
        let (name, local) = (
            format!("log.remote.copy.lag.{unit}"),
            format!("log.local.retention.{unit}"),
        );
        let lag = number(overrides, layers, &name);
        let limit = match number(overrides, layers, &local) {
            -2 => retention,
            limit => limit,
        };
        if overrides.contains_key(&*name) && limit >= 0 && lag > limit {
            return Err(dynamic_error(&format!(
                "Invalid value {lag} for configuration {name}: Value must not exceed {local} (effective value: {limit})"
            )));
        }
    }

    Ok(())
}

fn check_assignment_intervals(
    overrides: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    for kind in ["consumer", "share", "streams"] {
        let [name, min, max] =
            ["", "min.", "max."].map(|of| format!("group.{kind}.{of}assignment.interval.ms"));
        let requested = number(overrides, layers, &name);
        let reason = if !overrides.contains_key(&*name) {
            continue;
        } else if requested < layers.broker_integer(&min) {
            format!("{name} must be greater than or equal to {min}")
        } else if requested > layers.broker_integer(&max) {
            format!("{name} must be less than or equal to {max}")
        } else {
            continue;
        };
        return Err(ConfigError::Rule(reason));
    }
    Ok(())
}

fn check_cordoned(overrides: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let directories = list::split(layers.broker_value("log.dirs").unwrap_or_default());
    let mut missing = list::split(overrides.get("cordoned.log.dirs").map_or("", |list| list));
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
fn check_classes(overrides: &ConfigMap) -> Result<(), ConfigError> {
    const BUILT_IN: [&str; 2] = [
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
    ];
    let mut classes = entries(
        overrides,
        &["principal.builder.class", "ssl.engine.factory.class"],
    );
    match classes.find(|(_, class)| !BUILT_IN.contains(class)) {
        Some((name, class)) => Err(ConfigError::Rule(format!(
            "Invalid value {class} for configuration {name}: Class {class} could not be found."
        ))),
        None => Ok(()),
    }
}

fn check_threads(overrides: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    for (name, value) in entries(overrides, THREADS) {
        let current = layers.broker_integer(name);
        let requested = value.parse().unwrap_or(current);
        let complaint = if requested > current.saturating_mul(2) {
            "value should not be greater than double"
        } else if requested < current / 2 {
            "value should be at least half"
        } else {
            continue;
        };
        return Err(dynamic_error(&format!(
            "Dynamic thread count update validation failed for {name}={requested}, {complaint} the current value {current}"
        )));
    }

    let cleaners = "log.cleaner.threads";
    let (requested, current) = (
        number(overrides, layers, cleaners),
        layers.broker_integer(cleaners),
    );
    if requested > current.saturating_mul(2) {
        return Err(dynamic_error(&format!(
            "Log cleaner threads cannot be increased to more than double the current value {current}"
        )));
    }
    if requested < current / 2 {
        return Err(dynamic_error(&format!(
            "Log cleaner threads cannot be reduced to less than half the current value {current}"
        )));
    }

    Ok(())
}

/// Wraps the message as Kafka wraps errors from its reconfigurable components.
fn dynamic_error(cause: &str) -> ConfigError {
    ConfigError::Dynamic(format!(
        "org.apache.kafka.common.config.ConfigException: {cause}"
    ))
}

/// Applies the startup requirements to a dynamic change. Requirements that were already unmet are
/// ignored, because this change may be the one that removes the bad value.
fn check_requirements(overrides: &ConfigMap, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let before = unmet_requirements(|key| layers.broker_value(key));
    let after = unmet_requirements(|key| match overrides.get(key) {
        Some(value) => Some(&**value),
        None => layers.broker_value(key),
    });
    match after.into_iter().find(|unmet| !before.contains(unmet)) {
        Some(UnmetRequirement { why: reason, .. }) => {
            Err(ConfigError::Rule(format!("requirement failed: {reason}")))
        }
        None => Ok(()),
    }
}

/// Rejects limits of 0, which would lock out all clients.
fn check_connections(overrides: &ConfigMap) -> Result<(), ConfigError> {
    for (name, value) in entries(
        overrides,
        &["max.connections", "max.connection.creation.rate"],
    ) {
        if value == "0" {
            return Err(dynamic_error(&format!("Invalid {name} 0")));
        }
    }
    Ok(())
}

/// Any node can become the controller, so the balancer's settings are the same for all.
fn check_balancer(overrides: &ConfigMap, all_brokers: bool) -> Result<(), ConfigError> {
    reject_keys(
        overrides,
        "These configs can be updated only at default cluster level, without a broker id",
        |name| !all_brokers && is_balancer_setting(name),
    )?;
    for (name, value) in overrides
        .iter()
        .filter(|(name, _)| is_balancer_setting(name))
    {
        check_balancer_setting(name, value).map_err(|remedy| {
            ConfigError::Rule(format!(
                "Invalid value {value} for configuration {name}: {remedy}"
            ))
        })?;
    }
    Ok(())
}

/// Reporters are Java classes. Only Kafka's `JmxReporter` is accepted, and it has no effect.
fn check_reporters(overrides: &ConfigMap) -> Result<(), ConfigError> {
    let name = "metric.reporters";
    let classes = overrides
        .get(name)
        .map(|list| list.split(',').map(str::trim));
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
