//! ConsumerGroupDescribe: describes consumer protocol groups and their members (KIP-848).
//!
//! Versions: 0-1
//! Behaviour: groups of other types are reported as not found; DescribeGroups describes classic
//! groups.
//! - 1: the protocol of each member.
//!
//! Not done: nothing known.

use thalweg_coordinator::GroupId;
use thalweg_coordinator::consumer::{Consumer, ConsumerGroup, Partitions};
use thalweg_coordinator::messages::GroupState;
use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use thalweg_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::GROUP_OPERATIONS;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ConsumerGroupDescribe, 0, 1, handle);

/// Kafka's member type code for the classic protocol.
const CLASSIC: i8 = 0;
/// Kafka's member type code for the consumer protocol.
const CONSUMER: i8 = 1;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(
    request: ConsumerGroupDescribeRequest,
    caller: Caller,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    for name in &request.group_ids {
        let id = GroupId::from(&**name);
        let image = caller.kafka.cluster.image();
        let described = caller.kafka.coordinators.with_group(&id, |shard, _now| {
            let Some((group, assignor)) = shard.consumer_group(&id) else {
                let exists = shard.describe(&id).state != GroupState::Dead
                    || shard.share_group(&id).is_some();
                return Err(if exists {
                    "is not a consumer group"
                } else {
                    "not found"
                });
            };
            Ok(describe(group, assignor, &image))
        });
        let mut described = match described.await {
            Ok((_, Ok(described))) => described,
            Ok((_, Err(message))) => DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(format!("Group {id} {message}.").into()),
                ..DescribedGroup::default()
            },
            Err(error) => DescribedGroup {
                error_code: error.code(),
                ..DescribedGroup::default()
            },
        };
        described.group_id = name.clone();
        if described.error_code == 0 && request.include_authorized_operations {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        groups.push(described);
    }

    ConsumerGroupDescribeResponse {
        groups,
        ..ConsumerGroupDescribeResponse::default()
    }
}

fn describe(group: &ConsumerGroup, assignor: &str, image: &MetadataImage) -> DescribedGroup {
    let members = group.members.iter();
    DescribedGroup {
        group_state: Str::from(group.state().name()),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: Str::from(assignor),
        members: members
            .map(|(id, consumer)| member(id.as_str(), consumer, image))
            .collect(),
        ..DescribedGroup::default()
    }
}

fn member(id: &str, member: &Consumer, image: &MetadataImage) -> Member {
    let text = |text: &Option<std::sync::Arc<str>>| text.as_deref().map(Str::from);
    let metadata = &member.about;
    let topics = metadata.topics.iter();
    Member {
        member_id: Str::from(id),
        instance_id: metadata.instance.as_ref().map(|id| Str::from(id.as_str())),
        rack_id: text(&metadata.rack),
        member_epoch: member.current.epoch,
        client_id: Str::from(&*metadata.client_id),
        client_host: Str::from(&*metadata.client_host),
        subscribed_topic_names: topics.map(|name| Str::from(name.as_str())).collect(),
        subscribed_topic_regex: Some(text(&metadata.pattern).unwrap_or_default()),
        assignment: named_assignment(&member.current.assigned, image),
        target_assignment: named_assignment(&member.target, image),
        member_type: if metadata.classic.is_some() {
            CLASSIC
        } else {
            CONSUMER
        },
    }
}

/// Adds topic names to an assignment, omitting deleted topics.
fn named_assignment(partitions: &Partitions, image: &MetadataImage) -> Assignment {
    let topics = partitions
        .iter()
        .filter(|(_, partitions)| !partitions.is_empty());
    let topics = topics.filter_map(|(id, partitions)| {
        let topic = image.topic_by_id(*id)?;
        Some(TopicPartitions {
            topic_id: *id,
            topic_name: Str::from(&*topic.name),
            partitions: partitions.iter().copied().collect(),
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
