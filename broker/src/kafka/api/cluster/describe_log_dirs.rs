//! DescribeLogDirs: reports the disk usage of replicas.
//!
//! Versions: 1-5
//! Behaviour: lists each directory with the requested partitions that it holds, or with all of
//! them. Sizes count record batches only.
//! - 4: size and free space of the volume.
//! - 5: whether the node is cordoned, so that it gets no new replicas.
//!
//! Not done: nothing known.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use thalweg_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use thalweg_wire::{ApiKey, Str};
use tokio::task::spawn_blocking;

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::storage::directories::Directories;
use crate::task::pause;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeLogDirs, 1, 5, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| {
        response.results.iter().map(|it| it.topics.len()).sum()
    })
}

/// A local replica's topic, size and folder.
type Replica = (Str, DescribeLogDirsPartition, Option<PathBuf>);

async fn serve(request: DescribeLogDirsRequest, caller: Caller) -> DescribeLogDirsResponse {
    let node_id = caller.kafka.cluster.node_id();
    let is_cordoned = caller.kafka.cluster.image().is_cordoned(node_id);
    let directories = Directories::of(&caller.kafka.config);
    let replicas = collect_replicas(request, &caller).await;
    let described = spawn_blocking(move || describe(&directories, replicas, is_cordoned));
    described
        .await
        .unwrap_or_else(|_stopping| DescribeLogDirsResponse {
            error_code: ErrorCode::KafkaStorageError.code(),
            ..DescribeLogDirsResponse::default()
        })
}

/// Groups the replicas by directory. This reads their links, and so may wait for a disk.
fn describe(
    directories: &Directories,
    replicas: Vec<Replica>,
    is_cordoned: bool,
) -> DescribeLogDirsResponse {
    let mut topics_by_dir: BTreeMap<PathBuf, Vec<DescribeLogDirsTopic>> = BTreeMap::new();
    for directory in directories.all() {
        topics_by_dir.insert(directory.clone(), Vec::new());
    }
    for (name, partition, folder) in replicas {
        let topics = topics_by_dir
            .entry(directories.of_partition(folder))
            .or_default();
        match topics.last_mut().filter(|topic| topic.name == name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(DescribeLogDirsTopic {
                name,
                partitions: vec![partition],
            }),
        }
    }

    let results = topics_by_dir.into_iter().map(|(path, topics)| {
        let volume = rustix::fs::statvfs(&path).ok();
        let bytes =
            |blocks: u64, size: u64| i64::try_from(blocks.saturating_mul(size)).unwrap_or(-1);
        DescribeLogDirsResult {
            error_code: ErrorCode::None.code(),
            log_dir: Str::from(&*path.to_string_lossy()),
            topics,
            total_bytes: volume
                .as_ref()
                .map_or(-1, |v| bytes(v.f_blocks, v.f_frsize)),
            usable_bytes: volume
                .as_ref()
                .map_or(-1, |v| bytes(v.f_bavail, v.f_frsize)),
            is_cordoned,
        }
    });

    DescribeLogDirsResponse {
        results: results.collect(),
        ..DescribeLogDirsResponse::default()
    }
}

async fn collect_replicas(request: DescribeLogDirsRequest, caller: &Caller) -> Vec<Replica> {
    let requested: Option<BTreeMap<Str, BTreeSet<i32>>> = request.topics.map(|topics| {
        topics
            .into_iter()
            .map(|topic| (topic.topic, BTreeSet::from_iter(topic.partitions)))
            .collect()
    });

    let (image, mut replicas) = (caller.kafka.cluster.image(), Vec::new());
    for topic in image.topics() {
        let name = Str::from(&*topic.name);
        let only = requested.as_ref().map(|requested| requested.get(&name));
        let Some(route) = caller.kafka.cluster.route(&topic.name) else {
            continue;
        };
        let is_requested =
            |index: &i32| only.is_none_or(|only| only.is_some_and(|p| p.contains(index)));
        let placements = (0..)
            .zip(&route.locations)
            .filter(|(index, _)| is_requested(index));
        for (partition_index, group) in
            placements.filter_map(|(i, placement)| Some((i, placement.local_group()?)))
        {
            let partition = DescribeLogDirsPartition {
                partition_index,
                partition_size: size_of(caller, group),
                offset_lag: 0,
                is_future_key: false,
            };
            replicas.push((
                name.clone(),
                partition,
                caller.kafka.partitions.log_dir(group),
            ));
            pause().await;
        }
    }
    replicas
}

fn size_of(caller: &Caller, group: thalweg_log::GroupId) -> i64 {
    let bytes = caller.kafka.partitions.size_bytes(group);
    bytes.map_or(0, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}
