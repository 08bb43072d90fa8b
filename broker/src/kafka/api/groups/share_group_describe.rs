//! ShareGroupDescribe: share groups with their members (KIP-932).
//!
//! Versions: 1
//! Behaviour: groups of other types are not found.
//!
//! Not done: nothing known.

use thalweg_coordinator::GroupId;
use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::share::{ShareGroup, ShareMember};
use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use thalweg_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::GROUP_OPERATIONS;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ShareGroupDescribe, 1, 1, handle);

/// The assignor of every share group.
const ASSIGNOR: &str = "simple";

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(request: ShareGroupDescribeRequest, caller: Caller) -> ShareGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    for name in &request.group_ids {
        let id = GroupId::from(&**name);
        let image = caller.kafka.cluster.image();
        let described = caller.kafka.coordinators.with_group(&id, |shard, _now| {
            let group = shard.share_group(&id);
            group.map(|group| describe(group, &image))
        });
        let mut described = match described.await {
            Ok((_, Some(described))) => described,
            Ok((_, None)) => DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(format!("Group {id} not found.").into()),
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

    ShareGroupDescribeResponse {
        groups,
        ..ShareGroupDescribeResponse::default()
    }
}

fn describe(group: &ShareGroup, image: &MetadataImage) -> DescribedGroup {
    let members = group.members.iter();
    DescribedGroup {
        group_state: Str::from(group.state().name()),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: Str::from(ASSIGNOR),
        members: members
            .map(|(id, state)| member(id.as_str(), state, image))
            .collect(),
        ..DescribedGroup::default()
    }
}

fn member(id: &str, member: &ShareMember, image: &MetadataImage) -> Member {
    let metadata = &member.about;
    let topics = metadata.topics.iter();
    Member {
        member_id: Str::from(id),
        rack_id: metadata.rack.as_deref().map(Str::from),
        member_epoch: member.current.epoch,
        client_id: Str::from(&*metadata.client_id),
        client_host: Str::from(&*metadata.client_host),
        subscribed_topic_names: topics.map(|name| Str::from(name.as_str())).collect(),
        assignment: named_assignment(&member.current.assigned, image),
    }
}

/// Adds topic names to an assignment, omitting deleted topics.
fn named_assignment(partitions: &Partitions, image: &MetadataImage) -> Assignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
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
