//! Requests about share groups.

use thalweg_model::ErrorCode;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use thalweg_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareFetchRequest, ShareFetchResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, share_group_describe_response,
};

use super::groups::may_live;
use super::{Authorization, Authorize, Rights, all_or_nothing, completed, take_out, words};
use crate::kafka::api::security::authorized_operations::{GROUP_OPERATIONS, OPERATIONS_NOT_ASKED};

const REFUSED: ErrorCode = ErrorCode::GroupAuthorizationFailed;

/// Requests of readers: in a group's name. Their topics are looked at where they are read: a session names them once.
macro_rules! of_readers {
    ($($request:ident => $response:ident),* $(,)?) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, rights: &Rights) -> Authorization<$response> {
                let group = self.group_id.as_deref().unwrap_or_default();
                all_or_nothing(rights.group(Operation::Read, group), || $response {
                    error_code: REFUSED.code(),
                    ..$response::default()
                })
            }
        }
    )*};
}

of_readers! {
    ShareFetchRequest => ShareFetchResponse,
    ShareAcknowledgeRequest => ShareAcknowledgeResponse,
}

impl Authorize for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ShareGroupHeartbeatResponse> {
        let names = self.subscribed_topic_names.iter().flatten();
        let Err(code) = may_live(rights, &self.group_id, names) else {
            return Authorization::Granted;
        };
        Authorization::Denied(ShareGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: words(code),
            ..ShareGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for ShareGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<ShareGroupDescribeResponse> {
        let refused = take_out(&mut self.group_ids, |group| {
            rights.group(Operation::Describe, group)
        });
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut ShareGroupDescribeResponse| {
                for group in &mut response.groups {
                    if group.authorized_operations != OPERATIONS_NOT_ASKED {
                        let resource = (ResourceType::Group, &*group.group_id);
                        group.authorized_operations = rights.operations(GROUP_OPERATIONS, resource);
                    }
                    // Whoever may not see all that is read sees nobody who reads it.
                    let held = group.members.iter();
                    let mut held = held.flat_map(|member| &member.assignment.topic_partitions);
                    if !held.all(|topic| rights.topic(Operation::Describe, &topic.topic_name)) {
                        let code = ErrorCode::TopicAuthorizationFailed;
                        group.error_code = code.code();
                        group.error_message = words(code);
                        group.members.clear();
                    }
                }
                let refused = refused.into_iter();
                let refused =
                    refused.map(|group_id| share_group_describe_response::DescribedGroup {
                        error_code: REFUSED.code(),
                        group_id,
                        ..Default::default()
                    });
                response.groups.extend(refused);
            },
        ))
    }
}

impl Authorize for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DescribeShareGroupOffsetsResponse> {
        let refused = take_out(&mut self.groups, |group| {
            rights.group(Operation::Describe, &group.group_id)
        });
        // Topics that are named are answered with a refusal, the others are left out.
        let mut hidden = Vec::new();
        for group in &mut self.groups {
            let topics = group.topics.iter_mut();
            let taken = topics.flat_map(|topics| {
                take_out(topics, |topic| {
                    rights.topic(Operation::Describe, &topic.topic_name)
                })
            });
            hidden.push((group.group_id.clone(), taken.collect::<Vec<_>>()));
        }
        let rights = rights.clone();
        Authorization::Partial(Box::new(
            move |response: &mut DescribeShareGroupOffsetsResponse| {
                for (group, (id, hidden)) in response.groups.iter_mut().zip(hidden) {
                    debug_assert!(group.group_id == id, "groups are answered in their order");
                    let topics = &mut group.topics;
                    topics.retain(|topic| rights.topic(Operation::Describe, &topic.topic_name));
                    let hidden = hidden.into_iter().map(|topic| {
                        let partitions = topic.partitions.into_iter();
                        let partitions =
                            partitions.map(|index| DescribeShareGroupOffsetsResponsePartition {
                                partition_index: index,
                                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                                error_message: words(ErrorCode::TopicAuthorizationFailed),
                                ..Default::default()
                            });
                        DescribeShareGroupOffsetsResponseTopic {
                            partitions: partitions.collect(),
                            topic_name: topic.topic_name,
                            ..Default::default()
                        }
                    });
                    topics.extend(hidden);
                }
                let refused = refused.into_iter();
                let refused = refused.map(|group| DescribeShareGroupOffsetsResponseGroup {
                    group_id: group.group_id,
                    error_code: REFUSED.code(),
                    error_message: words(REFUSED),
                    ..Default::default()
                });
                response.groups.extend(refused);
            },
        ))
    }
}

impl Authorize for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<AlterShareGroupOffsetsResponse> {
        if !rights.group(Operation::Read, &self.group_id) {
            return Authorization::Denied(AlterShareGroupOffsetsResponse {
                error_code: REFUSED.code(),
                error_message: words(REFUSED),
                ..Default::default()
            });
        }
        let refused = take_out(&mut self.topics, |topic| {
            rights.topic(Operation::Read, &topic.topic_name)
        });
        completed(
            refused,
            |response: &mut AlterShareGroupOffsetsResponse, refused| {
                let refused = refused.into_iter().map(|topic| {
                    let partitions = topic.partitions.into_iter();
                    let partitions = partitions.map(|of| AlterShareGroupOffsetsResponsePartition {
                        partition_index: of.partition_index,
                        error_code: ErrorCode::TopicAuthorizationFailed.code(),
                        error_message: words(ErrorCode::TopicAuthorizationFailed),
                    });
                    AlterShareGroupOffsetsResponseTopic {
                        partitions: partitions.collect(),
                        topic_name: topic.topic_name,
                        ..Default::default()
                    }
                });
                response.responses.extend(refused);
            },
        )
    }
}

impl Authorize for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights) -> Authorization<DeleteShareGroupOffsetsResponse> {
        if !rights.group(Operation::Delete, &self.group_id) {
            return Authorization::Denied(DeleteShareGroupOffsetsResponse {
                error_code: REFUSED.code(),
                error_message: words(REFUSED),
                ..Default::default()
            });
        }
        let refused = take_out(&mut self.topics, |topic| {
            rights.topic(Operation::Read, &topic.topic_name)
        });
        completed(
            refused,
            |response: &mut DeleteShareGroupOffsetsResponse, refused| {
                let refused = refused.into_iter();
                let refused = refused.map(|topic| DeleteShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name,
                    error_code: ErrorCode::TopicAuthorizationFailed.code(),
                    error_message: words(ErrorCode::TopicAuthorizationFailed),
                    ..Default::default()
                });
                response.responses.extend(refused);
            },
        )
    }
}
