//! Imports those of Kafka's dynamic configs that Thalweg supports.

use std::collections::BTreeMap;

use thalweg_metadata::config::{
    ConfigLayers, ConfigResource, StaticConfigs, check_broker, check_client_metrics, check_group,
    check_topic, is_security_setting,
};
use thalweg_metadata::image::{ConfigMap, MetadataImage};
use thalweg_metadata::record::{ConfigSet, MetadataRecord};
use thalweg_model::BrokerId;

/// Converts a resource's valid configs into records, and returns a note for each of the others.
pub(super) fn convert(
    resource: &ConfigResource,
    configs: &BTreeMap<String, String>,
    node: BrokerId,
) -> (Vec<MetadataRecord>, Vec<String>) {
    let (image, static_configs) = (MetadataImage::default(), StaticConfigs::default());
    let layers = ConfigLayers::new(&image, node, &static_configs);
    let check = |accepted: &ConfigMap| match resource {
        ConfigResource::Topic(_) => check_topic(accepted, &layers),
        ConfigResource::Broker(_) => check_broker(accepted, false, &layers),
        ConfigResource::AllBrokers => check_broker(accepted, true, &layers),
        ConfigResource::ClientMetrics(_) => check_client_metrics(accepted),
        ConfigResource::Group(_) => check_group(accepted, &layers),
    };

    let (mut accepted, mut skipped) = (ConfigMap::new(), Vec::new());
    for (key, value) in configs {
        if is_security_setting(key) {
            skipped.push(format!(
                "setting {key} is not imported: TLS and SASL settings apply only in the static configuration, so add it there"
            ));
            continue;
        }
        accepted.insert(key.as_str().into(), value.as_str().into());
        // One by one, so that each has its own reason.
        if let Err(error) = check(&accepted) {
            accepted.remove(key.as_str());
            skipped.push(format!("setting {key} is not imported: {error}"));
        }
    }

    let records = accepted.into_iter().map(|(key, value)| {
        MetadataRecord::ConfigSet(ConfigSet {
            resource: resource.clone(),
            key,
            value,
        })
    });
    (records.collect(), skipped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_configs_are_reported_and_the_rest_imported() {
        let configs = [
            ("retention.ms", "5"),
            ("from.tomorrow", "1"),
            ("cleanup.policy", "shred"),
            ("segment.bytes", "1048576"),
        ];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let topic = ConfigResource::Topic("t".into());
        let (records, skipped) = convert(&topic, &configs.into(), BrokerId(1));
        assert_eq!(records.len(), 2);
        assert_eq!(skipped.len(), 2);
        assert!(
            skipped[0].starts_with("setting cleanup.policy is not imported: Invalid value shred")
        );
        assert!(skipped[1].starts_with("setting from.tomorrow is not imported: "));
    }
}
