//! Authorization of requests about groups and committed offsets.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::messages::delete_groups_response::DeletableGroupResult;
use thalweg_wire::messages::describe_groups_response::DescribedGroup;
use thalweg_wire::messages::find_coordinator_response::Coordinator;
use thalweg_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use thalweg_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use thalweg_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use thalweg_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
    SyncGroupRequest, SyncGroupResponse, consumer_group_describe_response,
    streams_group_describe_response,
};
use thalweg_wire::{Str, messages};

use super::{
    Authorization, Authorize, Rights, all_or_nothing, denial_message, remove_denied, with_denied,
};
use crate::kafka::api::security::authorized_operations::{GROUP_OPERATIONS, OPERATIONS_OMITTED};

const DENIED: i16 = ErrorCode::GroupAuthorizationFailed.code();
const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();

/// Requests of group members, which need READ on the group.
macro_rules! group_read_authorized {
    ($($request:ident => $response:ident),* $(,)?) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, rights: &Rights) -> Authorization<$response> {
                all_or_nothing(rights.group(Operation::Read, &self.group_id), || $response {
                    error_code: DENIED,
                    ..$response::default()
                })
            }
        }
    )*};
}

group_read_authorized! {
    HeartbeatRequest => HeartbeatResponse,
    LeaveGroupRequest => LeaveGroupResponse,
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    SyncGroupRequest => SyncGroupResponse,
}

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<JoinGroupResponse> {
        /// First version in which the protocol name may be null.
        const NO_PROTOCOL_FROM: i16 = 7;
        all_or_nothing(rights.group(Operation::Read, &self.group_id), || {
            JoinGroupResponse {
                error_code: DENIED,
                protocol_name: (rights.version < NO_PROTOCOL_FROM).then(Str::default),
                ..JoinGroupResponse::default()
            }
        })
    }
}

/// Authorizes a member of a group with server-side assignment: READ on the group and DESCRIBE on
/// each topic.
pub(super) fn authorize_member<'a>(
    rights: &Rights,
    group: &str,
    mut topics: impl Iterator<Item = &'a Str>,
) -> Result<(), ErrorCode> {
    if !rights.group(Operation::Read, group) {
        Err(ErrorCode::GroupAuthorizationFailed)
    } else if !topics.all(|name| rights.topic(Operation::Describe, name)) {
        Err(ErrorCode::TopicAuthorizationFailed)
    } else {
        Ok(())
    }
}

impl Authorize for ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ConsumerGroupHeartbeatResponse> {
        let names = self.subscribed_topic_names.iter().flatten();
        let Err(code) = authorize_member(rights, &self.group_id, names) else {
            return Authorization::Granted;
        };
        Authorization::Denied(ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: denial_message(code),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ConsumerGroupDescribeResponse> {
        let denied = remove_denied(&mut self.group_ids, |group| {
            rights.group(Operation::Describe, group)
        });

        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut ConsumerGroupDescribeResponse| {
                for group in &mut response.groups {
                    if group.authorized_operations != OPERATIONS_OMITTED {
                        let resource = (ResourceType::Group, &*group.group_id);
                        group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                    }

                    // Hide the members unless the principal may describe every assigned topic.
                    let assigned = group.members.iter().flat_map(|member| {
                        let assigned = [&member.assignment, &member.target_assignment];
                        assigned
                            .into_iter()
                            .flat_map(|assigned| &assigned.topic_partitions)
                    });
                    let may_describe_all = { assigned }
                        .all(|topic| rights.topic(Operation::Describe, &topic.topic_name));
                    if !may_describe_all {
                        group.error_code = TOPIC_DENIED;
                        group.error_message = denial_message(ErrorCode::TopicAuthorizationFailed);
                        group.members.clear();
                    }
                }
                let denied = denied.into_iter().map(|group_id| {
                    consumer_group_describe_response::DescribedGroup {
                        error_code: DENIED,
                        group_id,
                        ..Default::default()
                    }
                });
                response.groups.extend(denied);
            },
        ))
    }
}

impl Authorize for StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<StreamsGroupHeartbeatResponse> {
        let topology = self.topology.iter();
        let names = topology
            .flat_map(|part| &part.subtopologies)
            .flat_map(|part| {
                let internal = part.repartition_source_topics.iter();
                let internal = internal.chain(&part.state_changelog_topics);
                let declared = part
                    .source_topics
                    .iter()
                    .chain(&part.repartition_sink_topics);
                declared.chain(internal.map(|topic| &topic.name))
            });
        let Err(code) = authorize_member(rights, &self.group_id, names) else {
            return Authorization::Granted;
        };
        Authorization::Denied(StreamsGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: denial_message(code),
            ..StreamsGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for StreamsGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<StreamsGroupDescribeResponse> {
        let denied = remove_denied(&mut self.group_ids, |group| {
            rights.group(Operation::Describe, group)
        });

        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut StreamsGroupDescribeResponse| {
                for group in &mut response.groups {
                    if group.authorized_operations != OPERATIONS_OMITTED {
                        let resource = (ResourceType::Group, &*group.group_id);
                        group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                    }

                    let topology = group.topology.iter();
                    let subtopologies = topology.flat_map(|part| &part.subtopologies).flatten();
                    let mut names = subtopologies.flat_map(|part| {
                        let internal = part.repartition_source_topics.iter();
                        let internal = internal.chain(&part.state_changelog_topics);
                        let declared = part
                            .source_topics
                            .iter()
                            .chain(&part.repartition_sink_topics);
                        declared.chain(internal.map(|topic| &topic.name))
                    });
                    // Hide the members and the topology unless the principal may describe every
                    // topic.
                    if !names.all(|name| rights.topic(Operation::Describe, name)) {
                        let message = "The described group uses topics that the client is not authorized to describe.";
                        group.error_code = TOPIC_DENIED;
                        group.error_message = Some(Str::from(message));
                        group.members.clear();
                        group.topology = None;
                    }
                }
                let denied = denied.into_iter().map(|group_id| {
                    streams_group_describe_response::DescribedGroup {
                        error_code: DENIED,
                        group_id,
                        ..Default::default()
                    }
                });
                response.groups.extend(denied);
            },
        ))
    }
}

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetCommitResponse> {
        let deny = |topic: messages::offset_commit_request::OffsetCommitRequestTopic, code| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: code,
            });
            OffsetCommitResponseTopic {
                partitions: partitions.collect(),
                name: topic.name,
                topic_id: topic.topic_id,
            }
        };

        if !rights.group(Operation::Read, &self.group_id) {
            let topics = std::mem::take(&mut self.topics).into_iter();
            return Authorization::Denied(OffsetCommitResponse {
                topics: topics.map(|topic| deny(topic, DENIED)).collect(),
                ..OffsetCommitResponse::default()
            });
        }

        let denied = remove_denied(&mut self.topics, |topic| {
            rights.topic_by_name_or_id(Operation::Read, &topic.name, topic.topic_id)
        });
        with_denied(
            denied,
            move |response: &mut OffsetCommitResponse, denied| {
                let denied = denied.into_iter();
                let denied = denied.map(|topic| deny(topic, TOPIC_DENIED));
                response.topics.extend(denied);
            },
        )
    }
}

impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetFetchResponse> {
        if rights.version < 8 {
            authorize_single_group(self, rights)
        } else {
            authorize_groups(self, rights)
        }
    }
}

/// Authorizes an OffsetFetch below version 8, which names a single group.
fn authorize_single_group(
    request: &mut OffsetFetchRequest,
    rights: &Rights,
) -> Authorization<OffsetFetchResponse> {
    /// First version with a top-level error code.
    const ERROR_FROM: i16 = 2;
    let deny = |topic: messages::offset_fetch_request::OffsetFetchRequestTopic, error_code| {
        let partitions = topic.partition_indexes.iter();
        let partitions = partitions.map(|&partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: -1,
            metadata: Some(Str::default()),
            error_code,
            ..OffsetFetchResponsePartition::default()
        });
        OffsetFetchResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
        }
    };

    if !rights.group(Operation::Describe, &request.group_id) {
        let topics = request.topics.take().unwrap_or_default().into_iter();
        let topics = topics.filter(|_| rights.version < ERROR_FROM);
        return Authorization::Denied(OffsetFetchResponse {
            topics: topics.map(|topic| deny(topic, DENIED)).collect(),
            error_code: DENIED,
            ..OffsetFetchResponse::default()
        });
    }

    let Some(topics) = &mut request.topics else {
        let rights = rights.clone();
        return Authorization::Partial(Box::new(move |response| {
            let found = &mut response.topics;
            found.retain(|topic| rights.topic(Operation::Describe, &topic.name));
        }));
    };

    let denied = remove_denied(topics, |topic| {
        rights.topic(Operation::Describe, &topic.name)
    });
    with_denied(denied, move |response: &mut OffsetFetchResponse, denied| {
        let denied = denied.into_iter();
        let denied = denied.map(|topic| deny(topic, TOPIC_DENIED));
        response.topics.extend(denied);
    })
}

fn authorize_groups(
    request: &mut OffsetFetchRequest,
    rights: &Rights,
) -> Authorization<OffsetFetchResponse> {
    let denied_groups = remove_denied(&mut request.groups, |group| {
        rights.group(Operation::Describe, &group.group_id)
    });
    let mut denied = BTreeMap::new();
    for group in &mut request.groups {
        if let Some(topics) = &mut group.topics {
            let topics = remove_denied(topics, |topic| {
                rights.topic_by_name_or_id(Operation::Describe, &topic.name, topic.topic_id)
            });
            if !topics.is_empty() {
                denied.entry(group.group_id.clone()).or_insert(topics);
            }
        }
    }

    let rights = rights.clone();
    Authorization::Partial(Box::new(move |response: &mut OffsetFetchResponse| {
        for group in &mut response.groups {
            // A request may name a group twice, with topics and without.
            let found = &mut group.topics;
            found.retain(|topic| {
                rights.topic_by_name_or_id(Operation::Describe, &topic.name, topic.topic_id)
            });
            let Some(denied) = denied.get_mut(&group.group_id) else {
                continue;
            };
            for topic in std::mem::take(denied) {
                let partitions = topic.partition_indexes.iter();
                let partitions = partitions.map(|&partition_index| OffsetFetchResponsePartitions {
                    partition_index,
                    committed_offset: -1,
                    metadata: Some(Str::default()),
                    error_code: TOPIC_DENIED,
                    ..OffsetFetchResponsePartitions::default()
                });
                group.topics.push(OffsetFetchResponseTopics {
                    partitions: partitions.collect(),
                    name: topic.name,
                    topic_id: topic.topic_id,
                });
            }
        }

        let denied_groups = denied_groups
            .into_iter()
            .map(|group| OffsetFetchResponseGroup {
                group_id: group.group_id,
                error_code: DENIED,
                ..OffsetFetchResponseGroup::default()
            });
        response.groups.extend(denied_groups);
    }))
}

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<FindCoordinatorResponse> {
        /// First version with several keys per request.
        const KEYS_FROM: i16 = 4;
        /// Kafka's key type codes.
        const GROUP: i8 = 0;
        const TRANSACTION: i8 = 1;
        const SHARE: i8 = 2;

        let key_type = self.key_type;
        let code = match key_type {
            GROUP => ErrorCode::GroupAuthorizationFailed,
            TRANSACTION => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        };
        let is_allowed = |key: &str| match key_type {
            GROUP => rights.group(Operation::Describe, key),
            TRANSACTION => rights.transaction(Operation::Describe, key),
            SHARE => rights.cluster(Operation::ClusterAction),
            // The handler rejects an unknown key type.
            _ => true,
        };

        if rights.version < KEYS_FROM {
            return all_or_nothing(is_allowed(&self.key), || FindCoordinatorResponse {
                error_code: code.code(),
                error_message: denial_message(code),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            });
        }

        let denied = remove_denied(&mut self.coordinator_keys, |key| is_allowed(key));
        with_denied(
            denied,
            move |response: &mut FindCoordinatorResponse, denied| {
                let denied = denied.into_iter().map(|key| Coordinator {
                    key,
                    node_id: -1,
                    port: -1,
                    error_code: code.code(),
                    error_message: Some(Str::default()),
                    ..Coordinator::default()
                });
                response.coordinators.extend(denied);
            },
        )
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeGroupsResponse> {
        let denied = remove_denied(&mut self.groups, |group| {
            rights.group(Operation::Describe, group)
        });

        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response: &mut DescribeGroupsResponse| {
            for group in &mut response.groups {
                if group.authorized_operations != OPERATIONS_OMITTED {
                    let resource = (ResourceType::Group, &*group.group_id);
                    group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                }
            }
            let denied = denied.into_iter().map(|group_id| DescribedGroup {
                error_code: DENIED,
                error_message: None,
                group_id,
                ..DescribedGroup::default()
            });
            response.groups.extend(denied);
        }))
    }
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ListGroupsResponse> {
        if rights.cluster(Operation::Describe) {
            return Authorization::Granted;
        }
        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response| {
            let groups = &mut response.groups;
            groups.retain(|group| rights.group(Operation::Describe, &group.group_id));
        }))
    }
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DeleteGroupsResponse> {
        let denied = remove_denied(&mut self.groups_names, |group| {
            rights.group(Operation::Delete, group)
        });
        with_denied(denied, |response: &mut DeleteGroupsResponse, denied| {
            let denied = denied.into_iter().map(|group_id| DeletableGroupResult {
                group_id,
                error_code: DENIED,
                ..DeletableGroupResult::default()
            });
            response.results.extend(denied);
        })
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetDeleteResponse> {
        if !rights.group(Operation::Delete, &self.group_id) {
            return Authorization::Denied(OffsetDeleteResponse {
                error_code: DENIED,
                ..OffsetDeleteResponse::default()
            });
        }

        let denied = remove_denied(&mut self.topics, |topic| {
            rights.topic(Operation::Read, &topic.name)
        });
        with_denied(denied, |response: &mut OffsetDeleteResponse, denied| {
            let denied = denied.into_iter().map(|topic| OffsetDeleteResponseTopic {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| OffsetDeleteResponsePartition {
                        partition_index: partition.partition_index,
                        error_code: TOPIC_DENIED,
                    })
                    .collect(),
            });
            response.topics.extend(denied);
        })
    }
}
