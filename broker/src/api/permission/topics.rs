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
use super::{Guarded, Leave, May, all_or_nothing, completed, take_out, words};
use crate::api::security::authorized_operations::{
    CLUSTER_OPERATIONS, OPERATIONS_NOT_ASKED, TOPIC_OPERATIONS,
};
use crate::api::topics::metadata::choose_name_or_id;
use crate::errors;

const REFUSED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

impl May {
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

impl Guarded for MetadataRequest {
    fn ask(&mut self, may: &May) -> Leave<MetadataResponse> {
        /// First version that says whether topics are to be made.
        const CREATION_FROM: i16 = 4;
        choose_name_or_id(self, may.version);
        let makes_missing = (may.version < CREATION_FROM || self.allow_auto_topic_creation)
            && may.node.config.auto_create_topics_enable();
        let mut refused = Vec::new();
        let is_for_all = may.version == 0 && self.topics.as_ref().is_some_and(Vec::is_empty);
        let mut has_stand_in = false;
        if let Some(topics) = &mut self.topics {
            let image = may.node.cluster.image();
            refused = take_out(topics, |topic| {
                let given = topic.name.clone().unwrap_or_default();
                let Some(name) = may.name(&given, topic.topic_id) else {
                    return true;
                };
                let is_made = makes_missing && image.topic(&name).is_none();
                may.sees(&name) && (!is_made || may.makes(&name))
            });
            if topics.is_empty() && !refused.is_empty() && may.version == 0 {
                // Nothing would mean everything.
                has_stand_in = true;
                topics.push(messages::metadata_request::MetadataRequestTopic::default());
            }
        }
        let is_for_all = is_for_all || self.topics.is_none();
        let may = may.clone();
        Leave::Partly(Box::new(move |response: &mut MetadataResponse| {
            if is_for_all {
                let sees = |name: &Str| may.sees(name);
                let topics = &mut response.topics;
                topics.retain(|topic| topic.name.as_ref().is_some_and(sees));
            } else if has_stand_in {
                response.topics.clear();
            }
            for topic in &mut response.topics {
                if topic.topic_authorized_operations != OPERATIONS_NOT_ASKED {
                    let name = topic.name.as_deref().unwrap_or_default();
                    topic.topic_authorized_operations = may.topic_operations(name);
                }
            }
            if response.cluster_authorized_operations != OPERATIONS_NOT_ASKED {
                response.cluster_authorized_operations = may.cluster_operations();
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

impl Guarded for DescribeTopicPartitionsRequest {
    fn ask(&mut self, may: &May) -> Leave<DescribeTopicPartitionsResponse> {
        let is_for_all = self.topics.is_empty();
        let refused = take_out(&mut self.topics, |topic| may.sees(&topic.name));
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
            return Leave::Refused(DescribeTopicPartitionsResponse {
                topics: refused,
                ..DescribeTopicPartitionsResponse::default()
            });
        }
        let may = may.clone();
        Leave::Partly(Box::new(
            move |response: &mut DescribeTopicPartitionsResponse| {
                if is_for_all {
                    response.hide(&may);
                }
                for topic in &mut response.topics {
                    if topic.topic_authorized_operations != OPERATIONS_NOT_ASKED {
                        let name = topic.name.as_deref().unwrap_or_default();
                        topic.topic_authorized_operations = may.topic_operations(name);
                    }
                }
                response.topics.extend(refused);
            },
        ))
    }
}

trait Hide {
    /// Leaves out what somebody may not see, the name at which the next page begins as well.
    fn hide(&mut self, may: &May);
}

impl Hide for DescribeTopicPartitionsResponse {
    fn hide(&mut self, may: &May) {
        let sees = |name: &Str| may.sees(name);
        self.topics
            .retain(|topic| topic.name.as_ref().is_some_and(sees));
        let Some(next) = self.next_cursor.take() else {
            return;
        };
        if may.sees(&next.topic_name) {
            self.next_cursor = Some(next);
            return;
        }
        let image = may.node.cluster.image();
        let mut later = image.topics_from(&next.topic_name);
        self.next_cursor = later
            .find(|topic| may.sees(&topic.name))
            .map(|topic| Cursor {
                topic_name: Str::from(&*topic.name),
                partition_index: 0,
            });
    }
}

impl Guarded for CreateTopicsRequest {
    fn ask(&mut self, may: &May) -> Leave<CreateTopicsResponse> {
        let refused = take_out(&mut self.topics, |topic| may.makes(&topic.name));
        let mut refused_configs = Vec::new();
        self.topics.retain(|topic| {
            let authorized = topic.configs.iter().try_for_each(|config| {
                may.authorize_config(&topic.name, &config.name, config.value.as_deref())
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
        let may = may.clone();
        Leave::Partly(Box::new(move |response: &mut CreateTopicsResponse| {
            for made in &mut response.topics {
                if made.error_code == 0 && !may.topic(Operation::DescribeConfigs, &made.name) {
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

impl Guarded for DeleteTopicsRequest {
    fn ask(&mut self, may: &May) -> Leave<DeleteTopicsResponse> {
        if may.cluster(Operation::Delete) {
            return Leave::Whole;
        }
        let image = may.node.cluster.image();
        // Who may see what there is hears of what is not.
        let deletes = |name: &str| {
            may.sees(name) && (image.topic(name).is_none() || may.topic(Operation::Delete, name))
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
            let name = may.name(&given, topic.topic_id);
            name.is_none_or(|name| deletes(&name))
        });
        refused.extend(others.into_iter().map(|topic| {
            let given = topic.name.clone().unwrap_or_default();
            let name = may.name(&given, topic.topic_id);
            let is_known = topic.topic_id.is_nil();
            let name = name.filter(|name| is_known || may.sees(name));
            refuse(name, topic.topic_id)
        }));
        completed(refused, |response: &mut DeleteTopicsResponse, refused| {
            response.responses.extend(refused);
        })
    }
}

impl Guarded for CreatePartitionsRequest {
    fn ask(&mut self, may: &May) -> Leave<CreatePartitionsResponse> {
        let alters = |name: &str| may.topic(Operation::Alter, name);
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

impl May {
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
        impl Guarded for $request {
            fn ask(&mut self, may: &May) -> Leave<$response> {
                let mut refused = Vec::new();
                self.resources.retain(|of| {
                    let code = may.refuses_configs(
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

impl Guarded for ListConfigResourcesRequest {
    fn ask(&mut self, may: &May) -> Leave<ListConfigResourcesResponse> {
        let is_allowed = may.cluster(Operation::DescribeConfigs);
        all_or_nothing(is_allowed, || ListConfigResourcesResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            ..ListConfigResourcesResponse::default()
        })
    }
}

impl Guarded for DescribeCompactionRequest {
    fn ask(&mut self, may: &May) -> Leave<DescribeCompactionResponse> {
        // As of a partition that is not here.
        all_or_nothing(may.sees(&self.topic), DescribeCompactionResponse::default)
    }
}
