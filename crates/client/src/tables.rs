//! The entries that describe the table in a topic. Brokers store them for `thalweg-flow`, as the
//! configs of a resource type of their own.

use std::collections::BTreeMap;

use thalweg_wire::ApiKey;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use crate::{Client, ClientError, check_text};

/// Kafka's own resource types are powers of two.
pub const RESOURCE_TYPE: i8 = 84;
/// The entry with the table's key, kind and types.
pub const DEFINITION: &str = "definition";
/// The entry that says how current the table is.
pub const STATE: &str = "state";
/// The entry with the topics from which the table is computed, separated by commas.
pub const INPUTS: &str = "inputs";
/// The entry that the brokers add for a single topic if it is compacted. Its readers need that to
/// know its rows, and may lack the right to describe its configs.
pub const COMPACTED: &str = "compacted";
/// In CreateTopics, the config with the [`STATE`] that the topic has from its beginning.
pub const FIRST_STATE: &str = "table.state";
/// In CreateTopics, the config with the id of a topic of the same name, which is deleted in the same step.
pub const REPLACES: &str = "table.replaces";
/// Every version of the protocol can encode a string of this length.
pub const VALUE_BYTES_MAX: usize = 32_000;

/// The values of entries, by topic and key.
pub type Entries = BTreeMap<String, BTreeMap<String, String>>;

impl Client {
    /// Whether the brokers store entries. Apache Kafka does not, and would log each request for an
    /// unknown resource type as an error.
    pub async fn stores_tables(&self) -> Result<bool, ClientError> {
        let broker = self.destination(ApiKey::DescribeConfigs, false).await?;
        Ok(broker.version_of(ApiKey::DescribeCompaction).is_ok())
    }

    /// Returns the entries of a topic with the states of all its direct and indirect inputs, or else
    /// the entries of all topics that the user may read or write.
    pub async fn table_entries(&self, topic: Option<&str>) -> Result<Entries, ClientError> {
        let mut entries = Entries::new();
        if !self.stores_tables().await? {
            return Ok(entries);
        }
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: RESOURCE_TYPE,
                resource_name: topic.unwrap_or_default().into(),
                configuration_keys: None,
            }],
            ..DescribeConfigsRequest::default()
        };
        let results = self.send(&request).await?.results;
        for config in results.into_iter().flat_map(|it| it.configs) {
            if let Some(((topic, key), value)) = config.name.split_once('/').zip(config.value) {
                entries
                    .entry(topic.to_owned())
                    .or_default()
                    .insert(key.to_owned(), value.into());
            }
        }
        Ok(entries)
    }

    /// Sets entries, and removes those whose values are empty. Returns the topics for which the
    /// brokers have done so.
    pub async fn set_table_entries(&self, entries: &Entries) -> Result<Vec<String>, ClientError> {
        if entries.is_empty() || !self.stores_tables().await? {
            return Ok(Vec::new());
        }
        let resources = entries.iter().map(|(topic, values)| AlterConfigsResource {
            resource_type: RESOURCE_TYPE,
            resource_name: topic.as_str().into(),
            configs: Vec::from_iter(values.iter().map(|(key, value)| AlterableConfig {
                name: key.as_str().into(),
                // An earlier value must not stand in for one that is too large.
                value: (value.len() <= VALUE_BYTES_MAX).then(|| value.as_str().into()),
                ..AlterableConfig::default()
            })),
        });
        let request = IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            validate_only: false,
        };
        let mut stored = Vec::new();
        for it in self.send(&request).await?.responses {
            let mut values = entries.get(it.resource_name.as_str()).into_iter().flatten();
            match check_text(
                it.error_code,
                it.error_message.as_ref(),
                "cannot describe a table",
            ) {
                Err(error) if error.is_transient() => return Err(error),
                Ok(()) if values.all(|it| it.1.len() <= VALUE_BYTES_MAX) => {
                    stored.push(it.resource_name.into());
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(stored)
    }
}
