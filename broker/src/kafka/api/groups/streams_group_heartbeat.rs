//! StreamsGroupHeartbeat: membership and task assignment in streams groups (KIP-1071).
//!
//! Versions: 0-1
//! Behaviour: the first member brings the topology. Its own topics that are missing are made in the member's name, with its rights;
//! what is wrong with topics is a status of the answer. The coordinator assigns, `sticky`. A group stays when its last member
//! leaves.
//! - 1: what is missing for copies of a state in other racks is a status, too.
//!
//! Not done: topologies that change, topics by a pattern and tasks that only warm up, which Kafka 4.4 does not have either;
//! `group.streams.rack.aware.assignment.tags` says which tags members need, and nobody assigns by them.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_coordinator::messages::{
    Reply as GroupReply, StreamsHeartbeat, StreamsReply, StreamsStatus,
};
use thalweg_coordinator::streams::{
    Copartition, Endpoint, InternalTopic, NewTopic, Places, Subtopology, Task, Tasks, Texts,
    Topology,
};
use thalweg_coordinator::{GroupId, InstanceId, MemberId, TopicName};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::{
    CreateTopicsRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request as asked, streams_group_heartbeat_response as told,
};
use thalweg_wire::{ApiKey, Str};
use tokio::time::timeout;

use super::consumer_group_heartbeat::Known;
use super::join_group::client_host;
use crate::config::StreamsSettings;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::kafka::forward::ask_for;
use crate::limits::TOPICS_AWAITED;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::StreamsGroupHeartbeat, 0, 1, handle);

/// The version in which topics are made.
const CREATE_VERSION: i16 = 7;

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: StreamsGroupHeartbeatRequest,
    caller: Caller,
) -> StreamsGroupHeartbeatResponse {
    if caller
        .kafka
        .cluster
        .image()
        .finalized_level("streams.version")
        == 0
    {
        return refuse(ErrorCode::UnsupportedVersion, None);
    }
    let image = caller.kafka.cluster.image();
    let settings = caller.kafka.config.streams_group(&image, &request.group_id);
    let heartbeat = match heartbeat(&request, &caller, &settings) {
        Ok(heartbeat) => heartbeat,
        Err((error, why)) => return refuse(error, Some(why)),
    };
    let mut reply = match ask(&heartbeat, &caller).await {
        Ok(reply) => reply,
        Err(error) => return refuse(error, None),
    };
    if !reply.missing.is_empty() {
        match create(&reply.missing, &caller).await {
            // Whoever joins need not wait for its next heartbeat.
            Ok(()) if heartbeat.epoch == 0 => match ask(&heartbeat, &caller).await {
                Ok(again) => reply = again,
                Err(error) => return refuse(error, None),
            },
            Ok(()) => {}
            Err(why) => {
                let missing = |(status, _): &&mut (StreamsStatus, String)| {
                    *status == StreamsStatus::MissingInternalTopics
                };
                if let Some((_, detail)) = reply.statuses.iter_mut().find(missing) {
                    *detail = format!("{detail}; {why}");
                }
            }
        }
    }
    respond(reply, &settings)
}

async fn ask(heartbeat: &StreamsHeartbeat, caller: &Caller) -> Result<StreamsReply, ErrorCode> {
    let image = caller.kafka.cluster.image();
    let asked = caller
        .kafka
        .coordinators
        .request_group(&heartbeat.group, |shard, now, token| {
            shard.streams_heartbeat(now, token, heartbeat, &Known(&image))
        });
    match asked.await {
        Ok(GroupReply::Streams(reply)) => Ok(*reply),
        Ok(_) => Err(ErrorCode::UnknownServerError),
        Err(error) => Err(error),
    }
}

fn refuse(error: ErrorCode, why: Option<String>) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: why.map(Str::from),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

/// Makes topics in the caller's name: all, or none if some may not be made. Says why some are not there.
async fn create(missing: &[NewTopic], caller: &Caller) -> Result<(), String> {
    let names = missing.iter().map(|topic| topic.name.as_str());
    let rights = caller.rights();
    let refused: Vec<&str> = names
        .filter(|name| rights.as_ref().is_some_and(|rights| !rights.makes(name)))
        .collect();
    if !refused.is_empty() {
        let names = refused.join(", ");
        return Err(format!("Unauthorized to CREATE on topics {names}."));
    }
    let topics = missing.iter().map(|topic| CreatableTopic {
        name: Str::from(topic.name.as_str()),
        num_partitions: topic.partitions,
        replication_factor: topic.replication.unwrap_or(-1),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: Str::from(&**name),
                value: Some(Str::from(&**value)),
            })
            .collect(),
        ..CreatableTopic::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        timeout_ms: 30_000,
        ..CreateTopicsRequest::default()
    };
    // Whoever waits longer misses its next heartbeat. What is made all the same, that one finds.
    let asked = timeout(TOPICS_AWAITED, ask_for(caller, &request, CREATE_VERSION)).await;
    let Ok(Some(response)) = asked else {
        return Err("Creation failed: the controller did not respond.".to_owned());
    };
    // Another member may have been faster.
    let is_there = |code: i16| code == 0 || code == ErrorCode::TopicAlreadyExists.code();
    let failed = response
        .topics
        .iter()
        .filter(|topic| !is_there(topic.error_code));
    let failed: Vec<String> = failed
        .map(|topic| {
            let why = topic.error_message.as_deref().unwrap_or("unknown error");
            tracing::warn!(
                topic = &*topic.name,
                why,
                "cannot create an internal topic of a Streams application"
            );
            format!("{} ({why})", topic.name)
        })
        .collect();
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!("Creation failed: {}.", failed.join(", ")))
}

fn heartbeat(
    request: &StreamsGroupHeartbeatRequest,
    caller: &Caller,
    settings: &StreamsSettings,
) -> Result<StreamsHeartbeat, (ErrorCode, String)> {
    let text = |text: &Option<Str>| text.as_deref().map(Arc::from);
    let tags = request.client_tags.as_ref();
    let endpoint = request.user_endpoint.as_ref();
    Ok(StreamsHeartbeat {
        group: GroupId::from(&*request.group_id),
        member: MemberId::from(&*request.member_id),
        epoch: request.member_epoch,
        instance: request.instance_id.as_deref().map(InstanceId::from),
        rack: text(&request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|&ms| ms != -1),
        topology: request.topology.as_ref().map(topology).transpose()?,
        owned: owned(request)?,
        offsets: request.task_offsets.as_deref().map(offsets).transpose()?,
        end_offsets: request
            .task_end_offsets
            .as_deref()
            .map(offsets)
            .transpose()?,
        process: text(&request.process_id),
        endpoint: endpoint.map(|of| (Arc::from(&*of.host), of.port)),
        tags: tags.map(|tags| texts(tags)),
        shuts_down: request.shutdown_application,
        endpoints_epoch: request.endpoint_information_epoch,
        reads_tags_status: caller.version >= 1,
        config: settings.config.clone(),
        client_id: Arc::from(caller.client_id.as_deref().unwrap_or_default()),
        client_host: Arc::from(client_host(caller.peer.address)),
    })
}

fn texts(pairs: &[asked::KeyValue]) -> Texts {
    let pairs = pairs.iter();
    pairs
        .map(|pair| (Arc::from(&*pair.key), Arc::from(&*pair.value)))
        .collect()
}

/// The tasks that a member says it has: of all kinds, or it does not say.
fn owned(request: &StreamsGroupHeartbeatRequest) -> Result<Option<Tasks>, (ErrorCode, String)> {
    match (
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ) {
        (None, None, None) => Ok(None),
        (Some(active), Some(standby), Some(warmup)) => Ok(Some(Tasks {
            active: tasks(active),
            standby: tasks(standby),
            warmup: tasks(warmup),
        })),
        _ => {
            let why = "If one task-type is non-null, all must be non-null.";
            Err((ErrorCode::InvalidRequest, why.to_owned()))
        }
    }
}

fn tasks(groups: &[asked::TaskIds]) -> std::collections::BTreeSet<Task> {
    let tasks = groups.iter().flat_map(|group| {
        let subtopology: Arc<str> = Arc::from(&*group.subtopology_id);
        let partitions = group.partitions.iter();
        partitions.map(move |partition| (Arc::clone(&subtopology), *partition))
    });
    tasks.collect()
}

fn offsets(offsets: &[asked::TaskOffset]) -> Result<BTreeMap<Task, i64>, (ErrorCode, String)> {
    let mut found = BTreeMap::new();
    for offset in offsets {
        let task = (Arc::from(&*offset.subtopology_id), offset.partition);
        if found.insert(task, offset.offset).is_some() {
            let why = format!(
                "Task offsets contain a duplicate entry for subtopology {} and partition {}.",
                offset.subtopology_id, offset.partition
            );
            return Err((ErrorCode::InvalidRequest, why));
        }
    }
    Ok(found)
}

fn topology(topology: &asked::Topology) -> Result<Topology, (ErrorCode, String)> {
    let names =
        |names: &[Str]| -> Vec<TopicName> { names.iter().map(|name| (&**name).into()).collect() };
    let internal = |topics: &[asked::TopicInfo]| -> Vec<InternalTopic> {
        let topics = topics.iter().map(|topic| InternalTopic {
            name: (&*topic.name).into(),
            partitions: topic.partitions,
            replication: topic.replication_factor,
            configs: texts(&topic.topic_configs),
        });
        topics.collect()
    };
    let subtopologies = topology.subtopologies.iter().map(|of| Subtopology {
        id: Arc::from(&*of.subtopology_id),
        source_topics: names(&of.source_topics),
        source_patterns: of
            .source_topic_regex
            .iter()
            .map(|of| Arc::from(&**of))
            .collect(),
        changelogs: internal(&of.state_changelog_topics),
        repartition_sinks: names(&of.repartition_sink_topics),
        repartition_sources: internal(&of.repartition_source_topics),
        copartitions: of
            .copartition_groups
            .iter()
            .map(|group| Copartition {
                source_topics: group.source_topics.clone(),
                source_patterns: group.source_topic_regex.clone(),
                repartition_sources: group.repartition_source_topics.clone(),
            })
            .collect(),
    });
    let topology = Topology {
        epoch: topology.epoch,
        subtopologies: subtopologies.collect(),
    };
    let names = topology.topics().map(TopicName::as_str);
    let own: Vec<&str> = names.filter(|name| is_kafkas_own(name)).collect();
    if own.is_empty() {
        return Ok(topology);
    }
    let why = format!(
        "Use of Kafka internal topics {} in a Kafka Streams topology is prohibited.",
        own.join(",")
    );
    Err((ErrorCode::StreamsInvalidTopology, why))
}

/// Topics that coordinators keep their state in.
fn is_kafkas_own(name: &str) -> bool {
    matches!(
        name,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state"
    )
}

fn respond(reply: StreamsReply, settings: &StreamsSettings) -> StreamsGroupHeartbeatResponse {
    if let Some(error) = reply.error {
        return refuse(error, reply.why);
    }
    let statuses = reply
        .statuses
        .into_iter()
        .map(|(status, detail)| told::Status {
            status_code: status as i8,
            status_detail: Str::from(detail),
        });
    let response = StreamsGroupHeartbeatResponse {
        member_id: Str::from(reply.member.as_str()),
        member_epoch: reply.epoch,
        status: Some(statuses.collect()),
        endpoint_information_epoch: reply.endpoints_epoch,
        ..StreamsGroupHeartbeatResponse::default()
    };
    if reply.epoch < 0 {
        return response;
    }
    let assigned = reply.assignment.as_ref();
    let endpoints = reply.endpoints;
    StreamsGroupHeartbeatResponse {
        heartbeat_interval_ms: settings.heartbeat_interval_ms,
        task_offset_interval_ms: settings.task_offset_interval_ms,
        acceptable_recovery_lag: settings.acceptable_recovery_lag,
        active_tasks: assigned.map(|assigned| groups(&assigned.active)),
        standby_tasks: assigned.map(|assigned| groups(&assigned.standby)),
        warmup_tasks: assigned.map(|assigned| groups(&assigned.warmup)),
        partitions_by_user_endpoint: endpoints
            .map(|endpoints| endpoints.into_iter().map(endpoint).collect()),
        ..response
    }
}

fn groups(tasks: &std::collections::BTreeSet<Task>) -> Vec<told::TaskIds> {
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

fn endpoint(((host, port), active, standby): Endpoint) -> told::EndpointToPartitions {
    let places = |places: Places| -> Vec<told::TopicPartition> {
        let places = places
            .into_iter()
            .map(|(topic, partitions)| told::TopicPartition {
                topic: Str::from(topic.as_str()),
                partitions: partitions.into_iter().collect(),
            });
        places.collect()
    };
    told::EndpointToPartitions {
        user_endpoint: told::Endpoint {
            host: Str::from(&*host),
            port,
        },
        active_partitions: places(active),
        standby_partitions: places(standby),
    }
}
