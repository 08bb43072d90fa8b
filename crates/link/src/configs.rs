//! Which of a source topic's configs a mirror gets.

use std::sync::Arc;

use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::{ConfigLayers, StaticConfigs, check_topic};
use thalweg_metadata::controller::FollowedTopic;
use thalweg_metadata::image::ConfigMap;
use thalweg_model::BrokerId;

use crate::survey::{Configs, SourceTopic};

/// Set even where the source has its default, because another default here would lose or reject
/// records.
const ALWAYS: [&str; 10] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// Prefixes of configs that depend on the source's brokers or bucket.
const LOCAL: [&str; 4] = [
    "follower.replication.",
    "leader.replication.",
    "local.retention.",
    "remote.",
];

/// Whether the topic is a view of a Thalweg cluster, and so has no records of its own.
#[must_use]
pub fn is_view(configs: &Configs) -> bool {
    configs
        .get("view.source")
        .is_some_and(|source| !source.value.is_empty())
}

/// Replaces `message.timestamp.difference.max.ms`, which Kafka has before 4.0, by the two limits
/// that succeed it. From 3.6 on it applies only where they are unlimited (KIP-937).
fn with_timestamp_limits(configs: &Configs) -> Configs {
    let mut configs = configs.clone();
    if let Some(difference) = configs.remove("message.timestamp.difference.max.ms") {
        for side in ["after", "before"] {
            let key = format!("message.timestamp.{side}.max.ms");
            let own = configs.get(&key);
            if own.is_none_or(|own| own.value.parse() == Ok(i64::MAX)) {
                configs.insert(key, difference.clone());
            }
        }
    }
    configs
}

/// The mirror's definition, and a warning for each config that is not copied.
#[must_use]
pub fn follow(
    name: &Arc<str>,
    topic: &SourceTopic,
    configs: &Configs,
) -> (FollowedTopic, Vec<String>) {
    let (image, start) = (MetadataImage::default(), StaticConfigs::default());
    let layers = ConfigLayers::new(&image, BrokerId(0), &start);

    let (mut copied, mut defaults, mut skipped) = (ConfigMap::new(), Vec::new(), Vec::new());
    for (key, config) in &with_timestamp_limits(configs) {
        let is_always = ALWAYS.contains(&key.as_str());
        if LOCAL.iter().any(|prefix| key.starts_with(prefix)) {
            if !config.is_default && !["", "false"].contains(&config.value.as_str()) {
                skipped.push(format!("{key} is not copied"));
            }
        } else if config.is_default && !is_always {
            defaults.push(key.as_str().into());
        } else {
            let single = ConfigMap::from([(key.as_str().into(), config.value.as_str().into())]);
            match check_topic(&single, &layers) {
                Err(error) if !is_always => skipped.push(format!("{key} is not copied: {error}")),
                // The controller refuses the topic if it cannot have one of the essential values.
                Ok(()) | Err(_) => copied.extend(single),
            }
        }
    }

    let followed = FollowedTopic {
        name: Arc::clone(name),
        id: topic.id,
        partitions: i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX),
        replicas: topic.replicas,
        configs: copied,
        defaults,
    };
    (followed, skipped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::Config;

    #[test]
    fn the_effective_timestamp_limits_of_every_release_are_set() {
        let max = i64::MAX.to_string();
        #[expect(clippy::type_complexity, reason = "a table of cases")]
        let cases: [(&[(&str, &str)], [&str; 2]); 4] = [
            (&[("difference", &max)], [&max, &max]),
            (&[("difference", "5")], ["5", "5"]),
            (
                &[("difference", "5"), ("after", "7"), ("before", &max)],
                ["7", "5"],
            ),
            (&[("after", "3600000"), ("before", &max)], ["3600000", &max]),
        ];
        for (source, expected) in cases {
            let key = |name: &str| format!("message.timestamp.{name}.max.ms");
            let configs = source.iter().map(|(name, value)| {
                let config = Config {
                    value: (*value).to_owned(),
                    is_default: true,
                };
                (key(name), config)
            });
            let (followed, skipped) =
                follow(&"t".into(), &SourceTopic::default(), &configs.collect());
            let limits = ["after", "before"].map(|name| &*followed.configs[&*key(name)]);
            assert_eq!((limits, skipped.len()), (expected, 0));
        }
    }

    #[test]
    fn effective_retention_is_copied_and_skipped_configs_are_reported() {
        let configs = [
            ("retention.ms", "604800000", true),
            ("segment.ms", "604800000", true),
            ("segment.bytes", "1048576", false),
            ("remote.storage.enable", "true", false),
            ("vendor.feature", "on", false),
        ];
        let configs = configs.map(|(key, value, is_default)| {
            (
                key.to_owned(),
                Config {
                    value: value.to_owned(),
                    is_default,
                },
            )
        });
        let topic = SourceTopic {
            id: thalweg_model::Uuid::NIL,
            leaders: [(0, None)].into(),
            replicas: 1,
        };

        let (followed, skipped) = follow(&"t".into(), &topic, &configs.into());
        assert_eq!(
            Vec::from_iter(followed.configs.keys().map(|key| &**key)),
            ["retention.ms", "segment.bytes"]
        );
        assert_eq!(followed.defaults, ["segment.ms".into()]);
        assert_eq!(skipped[0], "remote.storage.enable is not copied");
        assert!(skipped[1].starts_with("vendor.feature is not copied: "));
    }
}
