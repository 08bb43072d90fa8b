//! Requests about topics and settings.

use thalweg_model::acl::{Operation, ResourceType};
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::create_partitions_response::CreatePartitionsTopicResult;
use thalweg_wire::messages::create_topics_response::CreatableTopicResult;
use thalweg_wire::messages::delete_topics_response::DeletableTopicResult;
use thalweg_wire::messages::describe_configs_response::DescribeConfigsResult;
use thalweg_wire::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponseTopic,
};
use thalweg_wire::messages::metadata_response::MetadataResponseTopic;
use thalweg_wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeCompactionRequest, DescribeCompactionResponse, DescribeConfigsRequest,
    DescribeConfigsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse, MetadataRequest, MetadataResponse, alter_configs_response,
    incremental_alter_configs_response,
};
use thalweg_wire::{Str, messages};

use super::configs::TOPIC;
use super::{Authorization, Authorize, Rights, all_or_nothing, completed, take_out, words};
use crate::errors;
use crate::kafka::api::security::authorized_operations::{
    CLUSTER_OPERATIONS, OPERATIONS_NOT_ASKED, TOPIC_OPERATIONS,
};
use crate::kafka::api::topics::metadata::choose_name_or_id;

const REFUSED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

impl Rights {
    fn sees(&self, name: &str) -> bool {
        self.topic(Operation::Describe, name)
    }

    /// What may be done to the cluster, for those who may see it.
    pub(super) fn cluster_operations(&self) -> i32 {
        if !self.cluster(Operation::Describe) {
            return 0;
        }
        let cluster = (ResourceType::Cluster, thalweg_metadata::acl::CLUSTER_NAME);
        self.operations(CLUSTER_OPERATIONS, cluster)
    }

    fn topic_operations(&self, name: &str) -> i32 {
        self.operations(TOPIC_OPERATIONS, (ResourceType::Topic, name))
    }

    /// Whether a topic may be made.
    pub(crate) fn makes(&self, name: &str) -> bool {
        self.cluster(Operation::Create) || self.topic(Operation::Create, name)
    }
}

impl Authorize for MetadataRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<MetadataResponse> {
        /// First version that says whether topics are to be made.
        const CREATION_FROM: i16 = 4;
        choose_name_or_id(self, rights.version);
        let makes_missing = (rights.version < CREATION_FROM || self.allow_auto_topic_creation)
            && rights.kafka.config.auto_create_topics_enable();
        let mut refused = Vec::new();
        let is_for_all = rights.version == 0 && self.topics.as_ref().is_some_and(Vec::is_empty);
        let mut has_stand_in = false;
        if let Some(topics) = &mut self.topics {
            let image = rights.kafka.cluster.image();
            refused = take_out(topics, |topic| {
                let given = topic.name.clone().unwrap_or_default();
                let Some(name) = rights.name(&given, topic.topic_id) else {
                    return true;
                };
                let is_made = makes_missing && image.topic(&name).is_none();
                rights.sees(&name) && (!is_made || rights.makes(&name))
            });
            if topics.is_empty() && !refused.is_empty() && rights.version == 0 {
                // Nothing would mean everything.
                has_stand_in = true;
                topics.push(messages::metadata_request::MetadataRequestTopic::default());
            }
        }
        let is_for_all = is_for_all || self.topics.is_none();
        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response: &mut MetadataResponse| {
            if is_for_all {
                let sees = |name: &Str| rights.sees(name);
                let topics = &mut response.topics;
                topics.retain(|topic| topic.name.as_ref().is_some_and(sees));
            } else if has_stand_in {
                response.topics.clear();
            }
            for topic in &mut response.topics {
                if topic.topic_authorized_operations != OPERATIONS_NOT_ASKED {
                    let name = topic.name.as_deref().unwrap_or_default();
                    topic.topic_authorized_operations = rights.topic_operations(name);
                }
            }
            if response.cluster_authorized_operations != OPERATIONS_NOT_ASKED {
                response.cluster_authorized_operations = rights.cluster_operations();
            }
            let mut refused = refused;
            refused.sort_by(|one, other| {
                (&one.name, one.topic_id).cmp(&(&other.name, other.topic_id))
            });
            refused.dedup();
            let refused = refused.into_iter().map(|topic| MetadataResponseTopic {
                error_code: REFUSED.code(),
                name: topic.name,
                topic_id: topic.topic_id,
                topic_authorized_operations: OPERATIONS_NOT_ASKED,
                ..MetadataResponseTopic::default()
            });
            response.topics.extend(refused);
        }))
    }
}

impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeTopicPartitionsResponse> {
        let is_for_all = self.topics.is_empty();
        let refused = take_out(&mut self.topics, |topic| rights.sees(&topic.name));
        // Earlier pages had what comes before.
        let from = self.cursor.as_ref().map(|cursor| cursor.topic_name.clone());
        let refused: Vec<_> = refused
            .into_iter()
            .filter(|topic| from.as_ref().is_none_or(|from| topic.name >= *from))
            .map(|topic| DescribeTopicPartitionsResponseTopic {
                error_code: REFUSED.code(),
                name: Some(topic.name),
                topic_id: Uuid::NIL,
                topic_authorized_operations: OPERATIONS_NOT_ASKED,
                ..DescribeTopicPartitionsResponseTopic::default()
            })
            .collect();
        if self.topics.is_empty() && !is_for_all {
            return Authorization::Denied(DescribeTopicPartitionsResponse {
                topics: refused,
                ..DescribeTopicPartitionsResponse::default()
            });
        }
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut DescribeTopicPartitionsResponse| {
                if is_for_all {
                    response.hide(&rights);
                }
                for topic in &mut response.topics {
                    if topic.topic_authorized_operations != OPERATIONS_NOT_ASKED {
                        let name = topic.name.as_deref().unwrap_or_default();
                        topic.topic_authorized_operations = rights.topic_operations(name);
                    }
                }
                response.topics.extend(refused);
            },
        ))
    }
}

trait Hide {
    /// Leaves out what somebody may not see, the name at which the next page begins as well.
    fn hide(&mut self, rights: &Rights);
}

impl Hide for DescribeTopicPartitionsResponse {
    fn hide(&mut self, rights: &Rights) {
        let sees = |name: &Str| rights.sees(name);
        self.topics
            .retain(|topic| topic.name.as_ref().is_some_and(sees));
        let Some(next) = self.next_cursor.take() else {
            return;
        };
        if rights.sees(&next.topic_name) {
            self.next_cursor = Some(next);
            return;
        }
        let image = rights.kafka.cluster.image();
        let mut later = image.topics_from(&next.topic_name);
        self.next_cursor = later
            .find(|topic| rights.sees(&topic.name))
            .map(|topic| Cursor {
                topic_name: Str::from(&*topic.name),
                partition_index: 0,
            });
    }
}

impl Authorize for CreateTopicsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<CreateTopicsResponse> {
        let refused = take_out(&mut self.topics, |topic| rights.makes(&topic.name));
        let mut refused_configs = Vec::new();
        self.topics.retain(|topic| {
            let authorized = topic.configs.iter().try_for_each(|config| {
                rights.authorize_config(&topic.name, &config.name, config.value.as_deref())
            });
            if let Err(refusal) = &authorized {
                let (error_code, error_message) = errors::refusal(refusal);
                refused_configs.push(CreatableTopicResult {
                    name: topic.name.clone(),
                    error_code,
                    error_message,
                    ..CreatableTopicResult::default()
                });
            }
            authorized.is_ok()
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response: &mut CreateTopicsResponse| {
            for made in &mut response.topics {
                if made.error_code == 0 && !rights.topic(Operation::DescribeConfigs, &made.name) {
                    made.topic_config_error_code = REFUSED.code();
                    made.num_partitions = -1;
                    made.replication_factor = -1;
                    made.configs = Some(Vec::new());
                }
            }
            let refused = refused.into_iter().map(|topic| CreatableTopicResult {
                name: topic.name,
                error_code: REFUSED.code(),
                error_message: Some(Str::from("Authorization failed.")),
                ..CreatableTopicResult::default()
            });
            response.topics.extend(refused.chain(refused_configs));
        }))
    }
}

impl Authorize for DeleteTopicsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DeleteTopicsResponse> {
        if rights.cluster(Operation::Delete) {
            return Authorization::Granted;
        }
        let image = rights.kafka.cluster.image();
        // Who may see what there is hears of what is not.
        let deletes = |name: &str| {
            rights.sees(name)
                && (image.topic(name).is_none() || rights.topic(Operation::Delete, name))
        };
        let refuse = |name: Option<Str>, topic_id| DeletableTopicResult {
            name,
            topic_id,
            error_code: REFUSED.code(),
            error_message: words(REFUSED),
        };
        let by_name = take_out(&mut self.topic_names, |name| deletes(name));
        let mut refused: Vec<_> = by_name
            .into_iter()
            .map(|name| refuse(Some(name), Uuid::NIL))
            .collect();
        let others = take_out(&mut self.topics, |topic| {
            let given = topic.name.clone().unwrap_or_default();
            let name = rights.name(&given, topic.topic_id);
            name.is_none_or(|name| deletes(&name))
        });
        refused.extend(others.into_iter().map(|topic| {
            let given = topic.name.clone().unwrap_or_default();
            let name = rights.name(&given, topic.topic_id);
            let is_known = topic.topic_id.is_nil();
            let name = name.filter(|name| is_known || rights.sees(name));
            refuse(name, topic.topic_id)
        }));
        completed(refused, |response: &mut DeleteTopicsResponse, refused| {
            response.responses.extend(refused);
        })
    }
}

impl Authorize for CreatePartitionsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<CreatePartitionsResponse> {
        let alters = |name: &str| rights.topic(Operation::Alter, name);
        let refused = take_out(&mut self.topics, |topic| alters(&topic.name));
        completed(
            refused,
            |response: &mut CreatePartitionsResponse, refused| {
                let refused = refused
                    .into_iter()
                    .map(|topic| CreatePartitionsTopicResult {
                        name: topic.name,
                        error_code: REFUSED.code(),
                        ..CreatePartitionsTopicResult::default()
                    });
                response.results.extend(refused);
            },
        )
    }
}

impl Rights {
    /// Why something may not be done to settings, by Kafka's number of what has them.
    fn refuses_configs(&self, operation: Operation, kind: i8, name: &str) -> Option<ErrorCode> {
        const OF_CLUSTER: [i8; 3] = [4, 8, 16];
        const GROUP: i8 = 32;
        let (is_allowed, code) = match kind {
            TOPIC => (self.topic(operation, name), REFUSED),
            GROUP => (
                self.group(operation, name),
                ErrorCode::GroupAuthorizationFailed,
            ),
            kind if OF_CLUSTER.contains(&kind) => (
                self.cluster(operation),
                ErrorCode::ClusterAuthorizationFailed,
            ),
            // It has no settings, which the handler says.
            _ => return None,
        };
        (!is_allowed).then_some(code)
    }
}

/// Requests with a list of resources, each of which is answered.
macro_rules! of_configs {
    ($($operation:ident $request:ident => $response:ident $list:ident $result:ty;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, rights: &Rights) -> Authorization<$response> {
                let mut refused = Vec::new();
                self.resources.retain(|of| {
                    let code = rights.refuses_configs(
                        Operation::$operation,
                        of.resource_type,
                        &of.resource_name,
                    );
                    refused.extend(code.map(|code| {
                        let mut result = <$result>::default();
                        result.error_code = code.code();
                        result.error_message = words(code).filter(|_| {
                            // As Kafka does.
                            code != ErrorCode::ClusterAuthorizationFailed
                                || Operation::$operation == Operation::DescribeConfigs
                        });
                        result.resource_type = of.resource_type;
                        result.resource_name = of.resource_name.clone();
                        result
                    }));
                    code.is_none()
                });
                completed(refused, |response: &mut $response, refused| {
                    response.$list.extend(refused);
                })
            }
        }
    )*};
}

of_configs! {
    DescribeConfigs DescribeConfigsRequest => DescribeConfigsResponse results DescribeConfigsResult;
    AlterConfigs AlterConfigsRequest => AlterConfigsResponse responses
        alter_configs_response::AlterConfigsResourceResponse;
    AlterConfigs IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse responses
        incremental_alter_configs_response::AlterConfigsResourceResponse;
}

impl Authorize for ListConfigResourcesRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ListConfigResourcesResponse> {
        let is_allowed = rights.cluster(Operation::DescribeConfigs);
        all_or_nothing(is_allowed, || ListConfigResourcesResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            ..ListConfigResourcesResponse::default()
        })
    }
}

impl Authorize for DescribeCompactionRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeCompactionResponse> {
        // As of a partition that is not here.
        all_or_nothing(
            rights.sees(&self.topic),
            DescribeCompactionResponse::default,
        )
    }
}
