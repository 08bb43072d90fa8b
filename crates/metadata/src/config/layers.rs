//! Config resolution, by precedence: topic > broker > cluster default > static config > default.

use std::collections::BTreeMap;

use thalweg_model::BrokerId;

use super::definition::ConfigKey;
use super::describe::ConfigSource;
use super::resource::ConfigResource;
use super::table::{broker_keys, topic_keys};
use crate::image::{ConfigMap, MetadataImage};

const FACTOR_KEY: &str = "default.replication.factor";

/// The settings a broker was started with, as they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaticConfigs {
    values: BTreeMap<String, String>,
}

impl StaticConfigs {
    /// Wraps the settings. `broker.id` and `node.id` are synonyms: either defaults to the other.
    #[must_use]
    pub fn new(mut values: BTreeMap<String, String>) -> Self {
        for (given, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let Some(id) = values.get(given).cloned() {
                values.entry(other.to_owned()).or_insert(id);
            }
        }
        Self { values }
    }

    /// The value that was given for a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Keys and values that were given.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

/// All layers, as one broker sees them.
#[derive(Clone, Copy, Debug)]
pub struct ConfigLayers<'a> {
    image: &'a MetadataImage,
    broker: BrokerId,
    static_configs: &'a StaticConfigs,
}

/// A value and the layer and key it was found under.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResolvedValue {
    pub(super) value: String,
    pub(super) source: ConfigSource,
    pub(super) key: &'static str,
}

impl<'a> ConfigLayers<'a> {
    /// The layers of `broker`, given its startup settings.
    #[must_use]
    pub fn new(
        image: &'a MetadataImage,
        broker: BrokerId,
        static_configs: &'a StaticConfigs,
    ) -> Self {
        Self {
            image,
            broker,
            static_configs,
        }
    }

    /// The broker whose layers these are.
    #[must_use]
    pub fn broker(&self) -> BrokerId {
        self.broker
    }

    /// The settings it was started with.
    #[must_use]
    pub fn static_configs(&self) -> &'a StaticConfigs {
        self.static_configs
    }

    /// The image.
    #[must_use]
    pub fn image(&self) -> &'a MetadataImage {
        self.image
    }

    /// The value of a broker key; `None` if it has none.
    #[must_use]
    pub fn broker_value(&self, key: &str) -> Option<&'a str> {
        let given = BROKER_LAYERS
            .iter()
            .find_map(|&layer| self.in_layer(layer, key));
        given.or_else(|| self.default_of(broker_keys().get(key)?))
    }

    /// Tools create topics with the factor that a broker reports, so its default is the one that a
    /// new topic gets today.
    fn default_of(&self, key: &'static ConfigKey) -> Option<&'static str> {
        if key.name != FACTOR_KEY {
            return key.default.text();
        }
        let brokers = self.image.uncordoned_brokers().count();
        Some(["1", "2", "3"][brokers.clamp(1, 3) - 1])
    }

    /// `default.replication.factor`, if it is set.
    pub(crate) fn given_factor(&self) -> Option<i16> {
        self.static_configs.get(FACTOR_KEY)?;
        Some(i16::try_from(self.broker_integer(FACTOR_KEY)).unwrap_or(i16::MAX))
    }

    /// The value of an integer broker key, or its default if the value does not parse.
    ///
    /// # Panics
    /// The key is not one of Kafka's integer keys.
    #[must_use]
    pub fn broker_integer(&self, key: &str) -> i64 {
        let given = self.broker_value(key);
        let parsed = given.and_then(|text| text.trim().parse().ok());
        parsed.unwrap_or_else(|| {
            let known = broker_keys().get(key).and_then(|key| key.default.text());
            known
                .and_then(|text| text.parse().ok())
                .expect("the key is an integer with a default")
        })
    }

    /// The effective retention with `overrides` applied, from `log.retention.ms` or a synonym in
    /// other units. -1 means unlimited.
    pub(super) fn retention_ms(&self, overrides: &ConfigMap) -> i64 {
        let given = overrides
            .get("log.retention.ms")
            .map(|value| value.trim().to_owned());
        let resolved = || {
            let key = topic_keys().get("retention.ms")?;
            let found = self.resolve(key, &ConfigMap::new(), ConfigSource::Topic)?;
            Some(found.value.trim().to_owned())
        };
        let text = given.or_else(resolved);
        text.and_then(|text| text.parse().ok()).unwrap_or(-1)
    }

    /// Whether a boolean broker key is true.
    #[must_use]
    pub fn broker_flag(&self, key: &str) -> bool {
        self.broker_value(key)
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether a flag is true in the static config, which no request can change.
    pub(crate) fn static_flag(&self, key: &str) -> bool {
        let text = self.static_configs.get(key);
        text.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }

    pub(super) fn in_layer(&self, layer: ConfigSource, key: &str) -> Option<&'a str> {
        let dynamic = |resource| self.image.configs(&resource).get(key).map(|value| &**value);
        match layer {
            ConfigSource::DynamicBroker => dynamic(ConfigResource::Broker(self.broker)),
            ConfigSource::DynamicDefaultBroker => dynamic(ConfigResource::AllBrokers),
            ConfigSource::StaticBroker => self.static_configs.get(key),
            // Dynamic-only keys (throttles) have an internal default that is not listed.
            ConfigSource::Default => {
                self.default_of(broker_keys().get(key).filter(|key| !key.dynamic_only)?)
            }
            ConfigSource::Topic | ConfigSource::ClientMetrics | ConfigSource::Group => None,
        }
    }

    /// The value of a topic or group key: its own setting, else the first broker synonym that is
    /// set, else its default.
    pub(super) fn resolve(
        &self,
        key: &ConfigKey,
        overrides: &ConfigMap,
        override_source: ConfigSource,
    ) -> Option<ResolvedValue> {
        if let Some(value) = overrides.get(key.name) {
            return Some(ResolvedValue {
                value: (**value).to_owned(),
                source: override_source,
                key: key.name,
            });
        }

        for &layer in BROKER_LAYERS {
            for synonym in &key.synonyms {
                if let Some(value) = self.in_layer(layer, synonym.name) {
                    return Some(ResolvedValue {
                        value: synonym.convert(value),
                        source: layer,
                        key: synonym.name,
                    });
                }
            }
        }

        key.default.text().map(|value| ResolvedValue {
            value: value.to_owned(),
            source: ConfigSource::Default,
            key: key.name,
        })
    }
}

/// The layers in which a broker setting can be set, in order of precedence.
pub(super) const BROKER_LAYERS: &[ConfigSource] = &[
    ConfigSource::DynamicBroker,
    ConfigSource::DynamicDefaultBroker,
    ConfigSource::StaticBroker,
];
