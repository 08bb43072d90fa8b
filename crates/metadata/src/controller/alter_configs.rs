//! `AlterConfigs` (all settings of a resource at once) and `IncrementalAlterConfigs` (one by one).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{BrokerId, ErrorCode, check_topic_name};

use super::audit::check_not_audit;
use super::config_changes::{self, ConfigOp, KeySchema, not_a_list_error};
use super::{Controller, Outcome, Refusal};
use crate::config::{
    ConfigLayers, ConfigResource, ConfigTable, ConfigType, StaticConfigs, broker_keys,
    check_broker, check_client_metrics, check_group, check_security_changes, check_tiering_change,
    check_topic, client_metrics_keys, group_keys, needs_own_settings, topic_keys,
};
use crate::image::{ConfigMap, TopicImage};
use crate::record::MetadataRecord;

/// A change of one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The key.
    pub key: String,
    /// The operation.
    pub op: ConfigOp,
    /// The value, or the elements of a list.
    pub value: Option<String>,
}

/// Changes of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigUpdates {
    /// These keys change, the others stay.
    Incremental(Vec<ConfigChange>),
    /// Replaces all settings: keys that are not listed are removed.
    ReplaceAll(Vec<(String, Option<String>)>),
}

/// A resource and its changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceUpdate {
    /// The resource type's wire code, which the response echoes.
    pub kind: i8,
    /// The resource's name; the empty name of a broker means all brokers.
    pub name: String,
    /// The changes to apply.
    pub updates: ConfigUpdates,
}

/// A request to alter resources, each independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The resources.
    pub resources: Vec<ResourceUpdate>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// The result for one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredResource {
    /// As in the command.
    pub kind: i8,
    /// As in the command.
    pub name: String,
    /// Success, or why the change was refused.
    pub result: Result<(), Refusal>,
}

const MIN_ISR: &str = "min.insync.replicas";

impl Controller<'_> {
    /// Changes settings. `others` has the static settings of the other brokers that the command names.
    #[must_use]
    pub fn alter_configs(
        &self,
        command: &AlterConfigs,
        others: &BTreeMap<BrokerId, StaticConfigs>,
    ) -> Outcome<Vec<AlteredResource>> {
        let mut seen = BTreeSet::new();
        let mut duplicates = BTreeSet::new();
        for resource in &command.resources {
            let key = (resource.kind, resource.name.as_str());
            if !seen.insert(key) {
                duplicates.insert(key);
            }
        }

        let mut records = Vec::new();
        let mut reply = Vec::new();
        for resource in &command.resources {
            let result = if duplicates.contains(&(resource.kind, resource.name.as_str())) {
                let message = "Each resource must appear at most once.";
                Err(Refusal::invalid_request(message))
            } else {
                self.alter(resource, others)
                    .map(|new_records| records.extend(new_records))
            };
            reply.push(AlteredResource {
                kind: resource.kind,
                name: resource.name.clone(),
                result,
            });
        }

        if command.validate_only {
            records.clear();
        }
        Outcome { records, reply }
    }

    fn alter(
        &self,
        update: &ResourceUpdate,
        others: &BTreeMap<BrokerId, StaticConfigs>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        config_changes::check_well_formed(&update.updates)?;
        let resource = ConfigResource::from_wire(update.kind, &update.name)
            .map_err(|error| Refusal::invalid_request(error.to_string()))?;

        let before = self.image.configs(&resource);
        let schema = ResourceSchema {
            controller: self,
            resource: &resource,
        };

        let updated = || config_changes::apply_updates(before, &update.updates, &schema);
        let mut transforms = None;
        let after = match &resource {
            ConfigResource::Topic(name) => {
                check_not_audit(name)?;
                let after = updated()?;
                check_tiering_change(before, &after, &self.layers)?;
                let topic = self.check_topic_settings(name, &after)?;
                transforms = self.changed_transforms(topic, before, &after)?;
                after
            }
            ConfigResource::Broker(id) => {
                self.check_broker_id(*id)?;
                let after = updated()?;
                self.check_one_broker(*id, others.get(id), before, &after)?;
                after
            }
            ConfigResource::AllBrokers => {
                let after = updated()?;
                self.check_broker_settings(&self.layers, before, &after, true)?;
                after
            }
            ConfigResource::ClientMetrics(name) => {
                let after = updated()?;
                require_name(name, "Subscription name can't be empty")?;
                check_client_metrics(&after)?;
                after
            }
            ConfigResource::Group(name) => {
                let after = updated()?;
                require_name(name, "Default group resources are not allowed.")?;
                check_group(&after, &self.layers)?;
                after
            }
        };

        let mut records = config_changes::diff_records(&resource, before, &after);
        records.extend(transforms);
        Ok(records)
    }

    fn check_topic_settings(
        &self,
        name: &str,
        after: &ConfigMap,
    ) -> Result<&Arc<TopicImage>, Refusal> {
        require_name(name, "Default topic resources are not allowed.")?;
        check_topic_name(name)?;
        check_topic(after, &self.layers)?;
        self.image.topic(name).ok_or_else(|| {
            Refusal::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("The topic '{name}' does not exist."),
            )
        })
    }

    /// The id must be this node's or that of a registered broker, which may have forwarded the
    /// request.
    fn check_broker_id(&self, id: BrokerId) -> Result<(), Refusal> {
        let expected = self.layers.broker();
        if id != expected && self.image.broker(id).is_none() {
            return Err(Refusal::invalid_request(format!(
                "Unexpected broker id, expected {expected}, but received {id}"
            )));
        }
        Ok(())
    }

    /// Validates against the broker's own static settings. If it has not reported them, the
    /// controller's stand in, and changes that usually differ between brokers are refused.
    fn check_one_broker(
        &self,
        id: BrokerId,
        reported: Option<&StaticConfigs>,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Refusal> {
        let settings = reported.unwrap_or_else(|| self.layers.static_configs());
        let layers = ConfigLayers::new(self.image, id, settings);
        if reported.is_some() || id == self.layers.broker() {
            return self.check_broker_settings(&layers, before, after, false);
        }

        let mut checkable = ConfigMap::new();
        for (key, value) in after {
            if !needs_own_settings(key, value) {
                checkable.insert(key.clone(), value.clone());
            } else if before.get(key) != Some(value) {
                let reason = format!("{key} cannot be validated while broker {id} is unreachable.");
                return Err(Refusal::new(ErrorCode::BrokerNotAvailable, reason));
            }
        }
        self.check_broker_settings(&layers, before, &checkable, false)
    }

    fn check_broker_settings(
        &self,
        layers: &ConfigLayers<'_>,
        before: &ConfigMap,
        after: &ConfigMap,
        all_brokers: bool,
    ) -> Result<(), Refusal> {
        check_broker(after, all_brokers, layers)
            .and_then(|()| check_security_changes(before, after, layers.static_configs()))
            .map_err(|error| Refusal::invalid_request(error.to_string()))?;

        const ELR: &str = "eligible.leader.replicas.version";
        // KIP-966: with eligible leader replicas there is one minimum for the whole cluster.
        let eligible_leaders =
            self.image.feature_level(ELR) > 0 && self.image.finalized_level(ELR) > 0;
        let refuse = |text: &str| Err(Refusal::new(ErrorCode::InvalidConfig, text));
        if eligible_leaders && before.get(MIN_ISR) != after.get(MIN_ISR) {
            if !all_brokers {
                return refuse(
                    "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
                );
            }
            if !after.contains_key(MIN_ISR) {
                return refuse(
                    "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
                );
            }
        }

        Ok(())
    }
}

fn require_name(name: &str, message: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::invalid_request(message));
    }
    Ok(())
}

/// Key types and inherited values for a resource, from the config tables and the static config.
struct ResourceSchema<'c> {
    controller: &'c Controller<'c>,
    resource: &'c ConfigResource,
}

impl ResourceSchema<'_> {
    fn table(&self) -> &'static ConfigTable {
        match self.resource {
            ConfigResource::Topic(_) => topic_keys(),
            ConfigResource::Broker(_) | ConfigResource::AllBrokers => broker_keys(),
            ConfigResource::ClientMetrics(_) => client_metrics_keys(),
            ConfigResource::Group(_) => group_keys(),
        }
    }
}

impl KeySchema for ResourceSchema<'_> {
    fn kind(&self, key: &str) -> Option<ConfigType> {
        self.table().get(key).map(|key| key.kind)
    }

    fn inherited(&self, key: &str) -> String {
        let Some(key) = self.table().get(key) else {
            return String::new();
        };
        let start = self.controller.layers.static_configs();
        let mut synonyms = key.synonyms.iter();
        let given = synonyms.find_map(|synonym| start.get(synonym.name));
        given
            .or_else(|| key.default.text())
            .unwrap_or_default()
            .to_owned()
    }

    fn not_a_list(&self, key: &str, op: ConfigOp) -> Refusal {
        let is_broker = match self.resource {
            ConfigResource::Broker(_) | ConfigResource::AllBrokers => true,
            ConfigResource::Topic(_)
            | ConfigResource::ClientMetrics(_)
            | ConfigResource::Group(_) => false,
        };
        if !is_broker {
            return not_a_list_error(key, op);
        }

        let message = if self.kind(key).is_none() {
            format!("Unknown config name: {key}")
        } else {
            let verb = if op == ConfigOp::Subtract {
                "subtract"
            } else {
                "append"
            };
            format!("Config value {verb} is not allowed for config key: {key}")
        };
        Refusal::new(ErrorCode::InvalidConfig, message)
    }
}
