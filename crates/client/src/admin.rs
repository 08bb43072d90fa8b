//! Creating, describing and deleting topics; deleting groups; describing transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::delete_topics_request::DeleteTopicState;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::describe_transactions_response::TransactionState;
use thalweg_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_wire::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, DescribeAclsRequest,
    DescribeConfigsRequest, DescribeTransactionsRequest, IncrementalAlterConfigsRequest,
};

use crate::error::first_error;
use crate::router::CoordinatorKey;
use crate::{Client, ClientError, Retry, Topic, check_text};

pub(crate) const RESOURCE_TYPE_TOPIC: i8 = 2;

/// A topic to create.
#[derive(Clone, Copy, Debug)]
pub struct NewTopic<'a> {
    /// Its name.
    pub name: &'a str,
    /// The number of partitions; the broker's default if none.
    pub partitions: Option<i32>,
    /// The number of replicas; the broker's default if none.
    pub replication_factor: Option<i16>,
    /// Topic configuration.
    pub configs: &'a [(&'a str, &'a str)],
}

/// The request for every ACL.
#[must_use]
pub fn all_acls() -> DescribeAclsRequest {
    const ANY: i8 = 1;
    DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

impl Client {
    /// The current metadata of a topic, if it exists.
    pub async fn find_topic(&self, name: &str) -> Result<Option<Arc<Topic>>, ClientError> {
        ignore_code(
            ErrorCode::UnknownTopicOrPartition,
            self.refreshed(name, false).await,
        )
    }

    /// Creates a topic unless it exists, and waits until the metadata shows it.
    pub async fn ensure_topic(&self, topic: &NewTopic<'_>) -> Result<Arc<Topic>, ClientError> {
        if let Some(found) = self.find_topic(topic.name).await? {
            return Ok(found);
        }

        let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.into(),
                num_partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replication_factor.unwrap_or(-1),
                assignments: Vec::new(),
                configs: topic.configs.iter().map(config).collect(),
            }],
            timeout_ms: self.timeout_ms(),
            validate_only: false,
        };

        let subject = format!("cannot create topic '{}'", topic.name);
        let mut retry = Retry::promptly_within(self.timeout());
        loop {
            let attempt = async {
                for result in self.send(&request).await?.topics {
                    let created =
                        check_text(result.error_code, result.error_message.as_ref(), &subject);
                    ignore_code(ErrorCode::TopicAlreadyExists, created)?;
                }
                self.refreshed(topic.name, false).await
            };
            match attempt.await {
                Ok(created) => return Ok(created),
                Err(error) => {
                    let is_propagating = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
                    retry.after_if(error, is_propagating).await?;
                }
            }
        }
    }

    /// Deletes a topic if it exists.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: Some(name.into()),
                ..DeleteTopicState::default()
            }],
            topic_names: vec![name.into()],
            timeout_ms: self.timeout_ms(),
        };

        let subject = format!("cannot delete topic '{name}'");
        let mut retry = Retry::within(self.timeout());
        while let Some(result) = self.send(&request).await?.responses.pop() {
            let deleted = check_text(result.error_code, result.error_message.as_ref(), &subject);
            match ignore_code(ErrorCode::UnknownTopicOrPartition, deleted) {
                Ok(_) => break,
                Err(error) => retry.after(error).await?,
            }
        }

        self.forget(name);
        Ok(())
    }

    /// The effective configuration of a topic.
    pub async fn topic_configs(&self, name: &str) -> Result<BTreeMap<String, String>, ClientError> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: RESOURCE_TYPE_TOPIC,
                resource_name: name.into(),
                configuration_keys: None,
            }],
            ..DescribeConfigsRequest::default()
        };
        let subject = format!("cannot read the configuration of topic '{name}'");
        let mut configs = BTreeMap::new();
        for result in self.send(&request).await?.results {
            check_text(result.error_code, result.error_message.as_ref(), &subject)?;
            let entries = result.configs.into_iter();
            configs
                .extend(entries.filter_map(|entry| Some((entry.name.into(), entry.value?.into()))));
        }
        Ok(configs)
    }

    /// Sets one config of a topic.
    pub async fn set_topic_config(
        &self,
        name: &str,
        key: &str,
        value: &str,
    ) -> Result<(), ClientError> {
        let config = AlterableConfig {
            name: key.into(),
            value: Some(value.into()),
            ..AlterableConfig::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: RESOURCE_TYPE_TOPIC,
                resource_name: name.into(),
                configs: vec![config],
            }],
            validate_only: false,
        };
        let subject = format!("cannot change the configuration of topic '{name}'");
        let results = self.send(&request).await?.responses;
        results
            .iter()
            .try_for_each(|it| check_text(it.error_code, it.error_message.as_ref(), &subject))
    }

    /// The state of a transactional id, from its coordinator.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionState, ClientError> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.into()],
        };
        let key = CoordinatorKey::Transaction(id.to_owned());
        let described = self.send_to_coordinator(&key, &request, i16::MAX, |response| {
            first_error(
                response
                    .transaction_states
                    .iter()
                    .map(|state| state.error_code),
            )
        });
        let (mut response, _) = described.await?;
        // Otherwise every id that was described would keep a connection open.
        self.forget_coordinator(&key);
        Ok(response.transaction_states.pop().unwrap_or_default())
    }

    /// Deletes a group and its committed offsets, if it exists.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest {
            groups_names: vec![group.into()],
        };
        let key = CoordinatorKey::Group(group.to_owned());
        let deleted = self.send_to_coordinator(&key, &request, i16::MAX, |response| {
            first_error(response.results.iter().map(|result| result.error_code))
        });
        ignore_code(ErrorCode::GroupIdNotFound, deleted.await).map(drop)
    }
}

/// Turns one expected error code into `None`.
fn ignore_code<T>(
    expected: ErrorCode,
    result: Result<T, ClientError>,
) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.code() == Some(expected) => Ok(None),
        other => other.map(Some),
    }
}
