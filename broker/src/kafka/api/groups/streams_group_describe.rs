//! StreamsGroupDescribe: groups of Kafka Streams with their topology and their members (KIP-1071).
//!
//! Versions: 0-1
//! Behaviour: groups without members are described as well; their own topics are found there.
//! - 1: who assigns, and the description of the topology (KIP-1331), of which nothing is kept.
//!
//! Not done: descriptions of topologies, for which Kafka needs a plugin.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_coordinator::messages::GroupState;
use thalweg_coordinator::streams::{
    ASSIGNOR, InternalTopic, Progress, Streamer, StreamsGroup, Task, TaskOffsets, Tasks, Topology,
};
use thalweg_coordinator::{GroupId, GroupShard, MemberId, TopicName};
use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::streams_group_describe_response::DescribedGroup;
use thalweg_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    streams_group_describe_response as told,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::GROUP_OPERATIONS;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::StreamsGroupDescribe, 0, 1, handle);

/// Kafka's number for a description that is not there.
const NOT_STORED: i8 = 1;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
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
    let Some(group) = shard.streams(id) else {
        let is_there =
            shard.describe(id).state != GroupState::Dead || shard.consumers(id).is_some();
        let why = if is_there {
            format!("Group {id} is not a streams group.")
        } else {
            format!("Group {id} not found.")
        };
        return DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: Some(why.into()),
            ..DescribedGroup::default()
        };
    };
    let members = group.members.iter();
    DescribedGroup {
        group_state: Str::from(group.state().name()),
        group_epoch: group.epoch.epoch,
        assignment_epoch: group.target_epoch,
        topology: group.topology.as_ref().map(|of| topology(group, of, image)),
        members: members
            .map(|(member, of)| describe_member(member, of, shard.progress(id, member)))
            .collect(),
        assignor_name: Some(Str::from(ASSIGNOR)),
        ..DescribedGroup::default()
    }
}

/// The topology, with the partitions of its own topics if they are there.
fn topology(group: &StreamsGroup, topology: &Topology, image: &MetadataImage) -> told::Topology {
    let is_ready = group.epoch.validated_topology == topology.epoch;
    let internal = |topics: &[InternalTopic]| {
        let mut infos: Vec<told::TopicInfo> = Vec::with_capacity(topics.len());
        for topic in topics {
            let found = image.topic(topic.name.as_str()).filter(|_| is_ready);
            let count = found.and_then(|found| i32::try_from(found.indexed().count()).ok());
            let configs = topic.configs.iter().map(|(key, value)| told::KeyValue {
                key: Str::from(&**key),
                value: Str::from(&**value),
            });
            infos.push(told::TopicInfo {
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
    let subtopologies = topology.subtopologies.iter().map(|of| told::Subtopology {
        subtopology_id: Str::from(&*of.id),
        source_topics: names(&of.source_topics),
        repartition_sink_topics: names(&of.repartition_sinks),
        state_changelog_topics: internal(&of.changelogs),
        repartition_source_topics: internal(&of.repartition_sources),
    });
    told::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    }
}

fn describe_member(id: &MemberId, member: &Streamer, progress: Option<&Progress>) -> told::Member {
    let about = &member.about;
    let text = |text: &Option<Arc<str>>| text.as_deref().map(Str::from);
    let tags = about.tags.iter().map(|(key, value)| told::KeyValue {
        key: Str::from(&**key),
        value: Str::from(&**value),
    });
    let task_offsets = |offsets: Option<&TaskOffsets>| -> Vec<told::TaskOffset> {
        let offsets = offsets.into_iter().flatten();
        offsets
            .map(|((subtopology, partition), offset)| told::TaskOffset {
                subtopology_id: Str::from(&**subtopology),
                partition: *partition,
                offset: *offset,
            })
            .collect()
    };
    told::Member {
        member_id: Str::from(id.as_str()),
        member_epoch: member.current.epoch,
        instance_id: about.instance.as_ref().map(|id| Str::from(id.as_str())),
        rack_id: text(&about.rack),
        client_id: Str::from(&*about.client_id),
        client_host: Str::from(&*about.client_host),
        topology_epoch: about.topology_epoch,
        process_id: Str::from(&*about.process),
        user_endpoint: about.endpoint.as_ref().map(|(host, port)| told::Endpoint {
            host: Str::from(&**host),
            port: *port,
        }),
        client_tags: tags.collect(),
        task_offsets: task_offsets(progress.map(|of| &of.offsets)),
        task_end_offsets: task_offsets(progress.map(|of| &of.ends)),
        assignment: assignment(&member.current.assigned),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn assignment(tasks: &Tasks) -> told::Assignment {
    told::Assignment {
        active_tasks: groups(&tasks.active),
        standby_tasks: groups(&tasks.standby),
        warmup_tasks: groups(&tasks.warmup),
    }
}

fn groups(tasks: &BTreeSet<Task>) -> Vec<told::TaskIds> {
    let mut groups: Vec<told::TaskIds> = Vec::new();
    for (subtopology, partition) in tasks {
        match groups.last_mut() {
            Some(group) if *group.subtopology_id == **subtopology => {
                group.partitions.push(*partition);
            }
            Some(_) | None => groups.push(told::TaskIds {
                subtopology_id: Str::from(&**subtopology),
                partitions: vec![*partition],
            }),
        }
    }
    groups
}
