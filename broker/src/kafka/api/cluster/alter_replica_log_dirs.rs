//! AlterReplicaLogDirs: moves replicas to another directory of this node.
//!
//! Versions: 1-2
//! Behaviour: a replica may be sent to where it is. To another directory it is moved while the node is stopped; until then the answer
//! is POLICY_VIOLATION, and the log says how.
//! Not done: moves while the node runs.

use std::path::Path;

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::alter_replica_log_dirs_request::AlterReplicaLogDirTopic;
use thalweg_wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use thalweg_wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::storage::directories::Directories;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::AlterReplicaLogDirs, 1, 2, handle);

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(&request, caller))
}

fn answer(request: &AlterReplicaLogDirsRequest, caller: &Caller) -> AlterReplicaLogDirsResponse {
    let directories = Directories::of(&caller.kafka.config);
    let results = request.dirs.iter().flat_map(|dir| {
        let topics = dir.topics.iter();
        topics.map(|topic| place(topic, Path::new(&*dir.path), &directories, caller))
    });
    AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..AlterReplicaLogDirsResponse::default()
    }
}

fn place(
    topic: &AlterReplicaLogDirTopic,
    to: &Path,
    directories: &Directories,
    caller: &Caller,
) -> AlterReplicaLogDirTopicResult {
    let route = caller.kafka.cluster.route(&topic.name);
    let outcome = |index: i32| {
        if !directories.all().iter().any(|directory| directory == to) {
            return ErrorCode::LogDirNotFound;
        }
        let places = route.as_ref().map(|route| &route.places);
        let place = usize::try_from(index).ok();
        let place = place.and_then(|index| places?.get(index));
        let Some(place) = place else {
            return ErrorCode::UnknownTopicOrPartition;
        };
        // One that is yet to come lies nowhere so far.
        let lies = place
            .here()
            .map(|group| directories.of_partition(caller.kafka.partitions.log_dir(group)));
        match lies {
            Some(lies) if lies != to => {
                tracing::warn!(
                    "{}-{index} stays in {}: to move it to {}, stop this node, move its folder there, and leave a link to it",
                    topic.name,
                    lies.display(),
                    to.display()
                );
                ErrorCode::PolicyViolation
            }
            Some(_) | None => ErrorCode::None,
        }
    };
    let partitions = topic
        .partitions
        .iter()
        .map(|&index| AlterReplicaLogDirPartitionResult {
            partition_index: index,
            error_code: outcome(index).code(),
        });
    AlterReplicaLogDirTopicResult {
        partitions: partitions.collect(),
        topic_name: topic.name.clone(),
    }
}
