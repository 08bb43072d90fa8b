//! Requests about groups and what they have committed.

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

use super::{Authorization, Authorize, Rights, all_or_nothing, completed, take_out, words};
use crate::kafka::api::security::authorized_operations::{GROUP_OPERATIONS, OPERATIONS_NOT_ASKED};

const REFUSED: i16 = ErrorCode::GroupAuthorizationFailed.code();
const TOPIC_REFUSED: i16 = ErrorCode::TopicAuthorizationFailed.code();

/// Requests of members: to read in a group's name.
macro_rules! of_members {
    ($($request:ident => $response:ident),* $(,)?) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, rights: &Rights) -> Authorization<$response> {
                all_or_nothing(rights.group(Operation::Read, &self.group_id), || $response {
                    error_code: REFUSED,
                    ..$response::default()
                })
            }
        }
    )*};
}

of_members! {
    HeartbeatRequest => HeartbeatResponse,
    LeaveGroupRequest => LeaveGroupResponse,
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    SyncGroupRequest => SyncGroupResponse,
}

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<JoinGroupResponse> {
        /// First version in which a protocol may be missing.
        const NO_PROTOCOL_FROM: i16 = 7;
        all_or_nothing(rights.group(Operation::Read, &self.group_id), || {
            JoinGroupResponse {
                error_code: REFUSED,
                protocol_name: (rights.version < NO_PROTOCOL_FROM).then(Str::default),
                ..JoinGroupResponse::default()
            }
        })
    }
}

/// Whether somebody may be a member of a group whose coordinator assigns, and read these topics there.
pub(super) fn may_live<'a>(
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
        let Err(code) = may_live(rights, &self.group_id, names) else {
            return Authorization::Granted;
        };
        Authorization::Denied(ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: words(code),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ConsumerGroupDescribeResponse> {
        let refused = take_out(&mut self.group_ids, |group| {
            rights.group(Operation::Describe, group)
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut ConsumerGroupDescribeResponse| {
                for group in &mut response.groups {
                    if group.authorized_operations != OPERATIONS_NOT_ASKED {
                        let resource = (ResourceType::Group, &*group.group_id);
                        group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                    }
                    // Whoever may not see all that is read sees nobody who reads it.
                    let held = group.members.iter().flat_map(|member| {
                        let held = [&member.assignment, &member.target_assignment];
                        held.into_iter().flat_map(|held| &held.topic_partitions)
                    });
                    let sees_all =
                        { held }.all(|topic| rights.topic(Operation::Describe, &topic.topic_name));
                    if !sees_all {
                        group.error_code = TOPIC_REFUSED;
                        group.error_message = words(ErrorCode::TopicAuthorizationFailed);
                        group.members.clear();
                    }
                }
                let refused = refused.into_iter().map(|group_id| {
                    consumer_group_describe_response::DescribedGroup {
                        error_code: REFUSED,
                        group_id,
                        ..Default::default()
                    }
                });
                response.groups.extend(refused);
            },
        ))
    }
}

impl Authorize for StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<StreamsGroupHeartbeatResponse> {
        let topology = self.topology.iter();
        let names = topology.flat_map(|of| &of.subtopologies).flat_map(|of| {
            let own = of.repartition_source_topics.iter();
            let own = own.chain(&of.state_changelog_topics);
            let named = of.source_topics.iter().chain(&of.repartition_sink_topics);
            named.chain(own.map(|topic| &topic.name))
        });
        let Err(code) = may_live(rights, &self.group_id, names) else {
            return Authorization::Granted;
        };
        Authorization::Denied(StreamsGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: words(code),
            ..StreamsGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for StreamsGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<StreamsGroupDescribeResponse> {
        let refused = take_out(&mut self.group_ids, |group| {
            rights.group(Operation::Describe, group)
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut StreamsGroupDescribeResponse| {
                for group in &mut response.groups {
                    if group.authorized_operations != OPERATIONS_NOT_ASKED {
                        let resource = (ResourceType::Group, &*group.group_id);
                        group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                    }
                    let topology = group.topology.iter();
                    let parts = topology.flat_map(|of| &of.subtopologies).flatten();
                    let mut names = parts.flat_map(|of| {
                        let own = of.repartition_source_topics.iter();
                        let own = own.chain(&of.state_changelog_topics);
                        let named = of.source_topics.iter().chain(&of.repartition_sink_topics);
                        named.chain(own.map(|topic| &topic.name))
                    });
                    // Whoever may not see all topics sees nobody who uses them.
                    if !names.all(|name| rights.topic(Operation::Describe, name)) {
                        let why = "The described group uses topics that the client is not authorized to describe.";
                        group.error_code = TOPIC_REFUSED;
                        group.error_message = Some(Str::from(why));
                        group.members.clear();
                        group.topology = None;
                    }
                }
                let refused = refused.into_iter().map(|group_id| {
                    streams_group_describe_response::DescribedGroup {
                        error_code: REFUSED,
                        group_id,
                        ..Default::default()
                    }
                });
                response.groups.extend(refused);
            },
        ))
    }
}

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetCommitResponse> {
        let refuse = |topic: messages::offset_commit_request::OffsetCommitRequestTopic, code| {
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
                topics: topics.map(|topic| refuse(topic, REFUSED)).collect(),
                ..OffsetCommitResponse::default()
            });
        }
        let refused = take_out(&mut self.topics, |topic| {
            rights.named(Operation::Read, &topic.name, topic.topic_id)
        });
        completed(
            refused,
            move |response: &mut OffsetCommitResponse, refused| {
                let refused = refused.into_iter();
                let refused = refused.map(|topic| refuse(topic, TOPIC_REFUSED));
                response.topics.extend(refused);
            },
        )
    }
}

impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetFetchResponse> {
        if rights.version < 8 {
            one_groups_offsets(self, rights)
        } else {
            offsets_of_groups(self, rights)
        }
    }
}

/// What is said of a group's offsets by the older versions.
fn one_groups_offsets(
    request: &mut OffsetFetchRequest,
    rights: &Rights,
) -> Authorization<OffsetFetchResponse> {
    /// First version with an error of its own.
    const ERROR_FROM: i16 = 2;
    let refuse = |topic: messages::offset_fetch_request::OffsetFetchRequestTopic, error_code| {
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
            topics: topics.map(|topic| refuse(topic, REFUSED)).collect(),
            error_code: REFUSED,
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
    let refused = take_out(topics, |topic| {
        rights.topic(Operation::Describe, &topic.name)
    });
    completed(
        refused,
        move |response: &mut OffsetFetchResponse, refused| {
            let refused = refused.into_iter();
            let refused = refused.map(|topic| refuse(topic, TOPIC_REFUSED));
            response.topics.extend(refused);
        },
    )
}

fn offsets_of_groups(
    request: &mut OffsetFetchRequest,
    rights: &Rights,
) -> Authorization<OffsetFetchResponse> {
    let strange = take_out(&mut request.groups, |group| {
        rights.group(Operation::Describe, &group.group_id)
    });
    let mut refused = Vec::new();
    for group in &mut request.groups {
        if let Some(topics) = &mut group.topics {
            let topics = take_out(topics, |topic| {
                rights.named(Operation::Describe, &topic.name, topic.topic_id)
            });
            refused.push((group.group_id.clone(), topics));
        }
    }
    let rights = rights.clone();
    Authorization::Partial(Box::new(move |response: &mut OffsetFetchResponse| {
        for group in &mut response.groups {
            // A request may name a group twice, with topics and without.
            let found = &mut group.topics;
            found.retain(|topic| rights.named(Operation::Describe, &topic.name, topic.topic_id));
            let asked = refused.iter_mut().find(|(id, _)| *id == group.group_id);
            let Some((_, refused)) = asked else {
                continue;
            };
            for topic in std::mem::take(refused) {
                let partitions = topic.partition_indexes.iter();
                let partitions = partitions.map(|&partition_index| OffsetFetchResponsePartitions {
                    partition_index,
                    committed_offset: -1,
                    metadata: Some(Str::default()),
                    error_code: TOPIC_REFUSED,
                    ..OffsetFetchResponsePartitions::default()
                });
                group.topics.push(OffsetFetchResponseTopics {
                    partitions: partitions.collect(),
                    name: topic.name,
                    topic_id: topic.topic_id,
                });
            }
        }
        let strange = strange.into_iter().map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: REFUSED,
            ..OffsetFetchResponseGroup::default()
        });
        response.groups.extend(strange);
    }))
}

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<FindCoordinatorResponse> {
        /// First version that asks for several.
        const SEVERAL_FROM: i16 = 4;
        /// What a key is.
        const GROUP: i8 = 0;
        const TRANSACTION: i8 = 1;
        const SHARE: i8 = 2;
        let kind = self.key_type;
        let code = match kind {
            GROUP => ErrorCode::GroupAuthorizationFailed,
            TRANSACTION => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        };
        let is_allowed = |key: &str| match kind {
            GROUP => rights.group(Operation::Describe, key),
            TRANSACTION => rights.transaction(Operation::Describe, key),
            SHARE => rights.cluster(Operation::ClusterAction),
            // There is no such kind, which the handler says.
            _ => true,
        };
        if rights.version < SEVERAL_FROM {
            return all_or_nothing(is_allowed(&self.key), || FindCoordinatorResponse {
                error_code: code.code(),
                error_message: words(code),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            });
        }
        let refused = take_out(&mut self.coordinator_keys, |key| is_allowed(key));
        completed(
            refused,
            move |response: &mut FindCoordinatorResponse, refused| {
                let refused = refused.into_iter().map(|key| Coordinator {
                    key,
                    node_id: -1,
                    port: -1,
                    error_code: code.code(),
                    error_message: Some(Str::default()),
                    ..Coordinator::default()
                });
                response.coordinators.extend(refused);
            },
        )
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeGroupsResponse> {
        let refused = take_out(&mut self.groups, |group| {
            rights.group(Operation::Describe, group)
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(move |response: &mut DescribeGroupsResponse| {
            for group in &mut response.groups {
                if group.authorized_operations != OPERATIONS_NOT_ASKED {
                    let resource = (ResourceType::Group, &*group.group_id);
                    group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                }
            }
            let refused = refused.into_iter().map(|group_id| DescribedGroup {
                error_code: REFUSED,
                error_message: None,
                group_id,
                ..DescribedGroup::default()
            });
            response.groups.extend(refused);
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
        let refused = take_out(&mut self.groups_names, |group| {
            rights.group(Operation::Delete, group)
        });
        completed(refused, |response: &mut DeleteGroupsResponse, refused| {
            let refused = refused.into_iter().map(|group_id| DeletableGroupResult {
                group_id,
                error_code: REFUSED,
                ..DeletableGroupResult::default()
            });
            response.results.extend(refused);
        })
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<OffsetDeleteResponse> {
        if !rights.group(Operation::Delete, &self.group_id) {
            return Authorization::Denied(OffsetDeleteResponse {
                error_code: REFUSED,
                ..OffsetDeleteResponse::default()
            });
        }
        let refused = take_out(&mut self.topics, |topic| {
            rights.topic(Operation::Read, &topic.name)
        });
        completed(refused, |response: &mut OffsetDeleteResponse, refused| {
            let refused = refused.into_iter().map(|topic| OffsetDeleteResponseTopic {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| OffsetDeleteResponsePartition {
                        partition_index: partition.partition_index,
                        error_code: TOPIC_REFUSED,
                    })
                    .collect(),
            });
            response.topics.extend(refused);
        })
    }
}
