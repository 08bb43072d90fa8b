//! StreamsGroupDescribe: describes streams groups, their topologies and their members (KIP-1071).
//!
//! Versions: 0-1
//! Behaviour: empty groups are described too, so that their internal topics can be found.
//! - 1: the assignor, and the topology description (KIP-1331), which is never stored.
//!
//! Not done: topology descriptions are not returned; Kafka needs a plugin for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_coordinator::messages::GroupState;
use thalweg_coordinator::streams::{
    ASSIGNOR, InternalTopic, Progress, StreamsGroup, StreamsMember, Task, TaskOffsets, Tasks,
    Topology,
};
use thalweg_coordinator::{GroupId, GroupShard, MemberId, TopicName};
use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::streams_group_describe_response::DescribedGroup;
use thalweg_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    streams_group_describe_response as response,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::GROUP_OPERATIONS;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::StreamsGroupDescribe, 0, 1, handle);

/// Kafka's status code for a topology description that is not stored.
const NOT_STORED: i8 = 1;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(
    request: StreamsGroupDescribeRequest,
    caller: Caller,
) -> StreamsGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    for name in &request.group_ids {
        let id = GroupId::from(&**name);
        let image = caller.kafka.cluster.image();
        let described = caller
            .kafka
            .coordinators
            .with_group(&id, |shard, _now| describe(shard, &id, &image));
        let mut described = match described.await {
            Ok((_, described)) => described,
            Err(error) => DescribedGroup {
                error_code: error.code(),
                ..DescribedGroup::default()
            },
        };
        described.group_id = name.clone();
        if described.error_code == 0 {
            if request.include_authorized_operations {
                described.authorized_operations = GROUP_OPERATIONS;
            }
            if request.include_topology_description {
                described.topology_description_status = NOT_STORED;
            }
        }
        groups.push(described);
    }

    StreamsGroupDescribeResponse {
        groups,
        ..StreamsGroupDescribeResponse::default()
    }
}

fn describe(shard: &GroupShard, id: &GroupId, image: &MetadataImage) -> DescribedGroup {
    let Some(group) = shard.streams_group(id) else {
        let exists =
            shard.describe(id).state != GroupState::Dead || shard.consumer_group(id).is_some();
        let message = if exists {
            format!("Group {id} is not a streams group.")
        } else {
            format!("Group {id} not found.")
        };
        return DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: Some(message.into()),
            ..DescribedGroup::default()
        };
    };

    let members = group.members.iter();
    DescribedGroup {
        group_state: Str::from(group.state().name()),
        group_epoch: group.epoch.epoch,
        assignment_epoch: group.target_epoch,
        topology: group
            .topology
            .as_ref()
            .map(|stored| topology(group, stored, image)),
        members: members
            .map(|(member, state)| describe_member(member, state, shard.progress(id, member)))
            .collect(),
        assignor_name: Some(Str::from(ASSIGNOR)),
        ..DescribedGroup::default()
    }
}

/// The topology, with the actual partition counts of its internal topics once they exist.
fn topology(
    group: &StreamsGroup,
    topology: &Topology,
    image: &MetadataImage,
) -> response::Topology {
    let is_ready = group.epoch.validated_topology == topology.epoch;
    let internal = |topics: &[InternalTopic]| {
        let mut infos: Vec<response::TopicInfo> = Vec::with_capacity(topics.len());
        for topic in topics {
            let found = image.topic(topic.name.as_str()).filter(|_| is_ready);
            let count = found.and_then(|found| i32::try_from(found.indexed().count()).ok());
            let configs = topic.configs.iter().map(|(key, value)| response::KeyValue {
                key: Str::from(&**key),
                value: Str::from(&**value),
            });
            infos.push(response::TopicInfo {
                name: Str::from(topic.name.as_str()),
                partitions: count.unwrap_or(topic.partitions),
                replication_factor: topic.replication,
                topic_configs: configs.collect(),
            });
        }
        infos.sort_by(|one, other| one.name.cmp(&other.name));
        infos
    };

    let names = |names: &[TopicName]| {
        let names: BTreeSet<&str> = names.iter().map(TopicName::as_str).collect();
        names.into_iter().map(Str::from).collect()
    };
    let subtopologies = topology
        .subtopologies
        .iter()
        .map(|subtopology| response::Subtopology {
            subtopology_id: Str::from(&*subtopology.id),
            source_topics: names(&subtopology.source_topics),
            repartition_sink_topics: names(&subtopology.repartition_sinks),
            state_changelog_topics: internal(&subtopology.changelogs),
            repartition_source_topics: internal(&subtopology.repartition_sources),
        });

    response::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    }
}

fn describe_member(
    id: &MemberId,
    member: &StreamsMember,
    progress: Option<&Progress>,
) -> response::Member {
    let metadata = &member.about;
    let text = |text: &Option<Arc<str>>| text.as_deref().map(Str::from);
    let tags = metadata.tags.iter().map(|(key, value)| response::KeyValue {
        key: Str::from(&**key),
        value: Str::from(&**value),
    });
    let task_offsets = |offsets: Option<&TaskOffsets>| -> Vec<response::TaskOffset> {
        let offsets = offsets.into_iter().flatten();
        offsets
            .map(|((subtopology, partition), offset)| response::TaskOffset {
                subtopology_id: Str::from(&**subtopology),
                partition: *partition,
                offset: *offset,
            })
            .collect()
    };

    response::Member {
        member_id: Str::from(id.as_str()),
        member_epoch: member.current.epoch,
        instance_id: metadata.instance.as_ref().map(|id| Str::from(id.as_str())),
        rack_id: text(&metadata.rack),
        client_id: Str::from(&*metadata.client_id),
        client_host: Str::from(&*metadata.client_host),
        topology_epoch: metadata.topology_epoch,
        process_id: Str::from(&*metadata.process),
        user_endpoint: metadata
            .endpoint
            .as_ref()
            .map(|(host, port)| response::Endpoint {
                host: Str::from(&**host),
                port: *port,
            }),
        client_tags: tags.collect(),
        task_offsets: task_offsets(progress.map(|reported| &reported.offsets)),
        task_end_offsets: task_offsets(progress.map(|reported| &reported.ends)),
        assignment: assignment(&member.current.assigned),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn assignment(tasks: &Tasks) -> response::Assignment {
    response::Assignment {
        active_tasks: task_ids(&tasks.active),
        standby_tasks: task_ids(&tasks.standby),
        warmup_tasks: task_ids(&tasks.warmup),
    }
}

fn task_ids(tasks: &BTreeSet<Task>) -> Vec<response::TaskIds> {
    let mut groups: Vec<response::TaskIds> = Vec::new();
    for (subtopology, partition) in tasks {
        match groups.last_mut() {
            Some(group) if *group.subtopology_id == **subtopology => {
                group.partitions.push(*partition);
            }
            Some(_) | None => groups.push(response::TaskIds {
                subtopology_id: Str::from(&**subtopology),
                partitions: vec![*partition],
            }),
        }
    }
    groups
}
