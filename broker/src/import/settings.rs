//! Kafka's settings, as far as this program knows them.

use std::collections::BTreeMap;

use thalweg_metadata::config::{
    ConfigLayers, ConfigResource, StaticConfigs, check_broker, check_client_metrics, check_group,
    check_topic,
};
use thalweg_metadata::image::{ConfigMap, MetadataImage};
use thalweg_metadata::record::{ConfigSet, MetadataRecord};
use thalweg_model::BrokerId;

/// The settings of a resource that are taken, as records; each other one with the reason.
pub(super) fn take(
    resource: &ConfigResource,
    given: &BTreeMap<String, String>,
    node: BrokerId,
) -> (Vec<MetadataRecord>, Vec<String>) {
    let (image, start) = (MetadataImage::default(), StaticConfigs::default());
    let layers = ConfigLayers::new(&image, node, &start);
    let check = |taken: &ConfigMap| match resource {
        ConfigResource::Topic(_) => check_topic(taken, &layers),
        ConfigResource::Broker(_) => check_broker(taken, false, &layers),
        ConfigResource::AllBrokers => check_broker(taken, true, &layers),
        ConfigResource::ClientMetrics(_) => check_client_metrics(taken),
        ConfigResource::Group(_) => check_group(taken, &layers),
    };
    let (mut taken, mut left) = (ConfigMap::new(), Vec::new());
    for (key, value) in given {
        taken.insert(key.as_str().into(), value.as_str().into());
        // One by one, so that each has its own reason.
        if let Err(error) = check(&taken) {
            taken.remove(key.as_str());
            left.push(format!("setting {key} is not imported: {error}"));
        }
    }
    let records = taken.into_iter().map(|(key, value)| {
        MetadataRecord::ConfigSet(ConfigSet {
            resource: resource.clone(),
            key,
            value,
        })
    });
    (records.collect(), left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_are_not_known_are_named_and_all_others_taken() {
        let given = [
            ("retention.ms", "5"),
            ("from.tomorrow", "1"),
            ("cleanup.policy", "shred"),
            ("segment.bytes", "1048576"),
        ];
        let given = given.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let topic = ConfigResource::Topic("t".into());
        let (records, left) = take(&topic, &given.into(), BrokerId(1));
        assert_eq!(records.len(), 2);
        assert_eq!(left.len(), 2);
        assert!(left[0].starts_with("setting cleanup.policy is not imported: Invalid value shred"));
        assert!(left[1].starts_with("setting from.tomorrow is not imported: "));
    }
}
