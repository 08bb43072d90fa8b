//! DescribeLogDirs: reports the disk usage of replicas.
//!
//! Versions: 1-5
//! Behaviour: each directory, with every partition asked for that lies there, or all. Sizes are those of the batches.
//! - 4: size and free space of the volume. - 5: whether the node gets no new replicas.
//!
//! Not done: nothing known.

use std::collections::BTreeMap;
use std::path::PathBuf;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use thalweg_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::storage::directories::Directories;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeLogDirs, 1, 5, handle);

fn handle(call: Call) -> Reply {
    call.answer(answer)
}

fn answer(request: DescribeLogDirsRequest, caller: &Caller) -> DescribeLogDirsResponse {
    let own = caller.kafka.cluster.node_id();
    let is_cordoned = caller.kafka.cluster.image().is_cordoned(own);
    let directories = Directories::of(&caller.kafka.config);
    let mut found: BTreeMap<PathBuf, Vec<DescribeLogDirsTopic>> = BTreeMap::new();
    for directory in directories.all() {
        found.insert(directory.clone(), Vec::new());
    }
    topics(request, caller, &directories, &mut found);
    let results = found.into_iter().map(|(path, topics)| {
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

fn topics(
    request: DescribeLogDirsRequest,
    caller: &Caller,
    directories: &Directories,
    found: &mut BTreeMap<PathBuf, Vec<DescribeLogDirsTopic>>,
) {
    let wanted: Option<BTreeMap<Str, Vec<i32>>> = request.topics.map(|topics| {
        topics
            .into_iter()
            .map(|topic| (topic.topic, topic.partitions))
            .collect()
    });
    let image = caller.kafka.cluster.image();
    for topic in image.topics() {
        let name = Str::from(&*topic.name);
        let only = wanted.as_ref().map(|wanted| wanted.get(&name));
        let Some(route) = caller.kafka.cluster.route(&topic.name) else {
            continue;
        };
        let asked = |index: &i32| only.is_none_or(|only| only.is_some_and(|p| p.contains(index)));
        let mut lie: BTreeMap<PathBuf, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
        let places = (0..).zip(&route.places).filter(|(index, _)| asked(index));
        for (partition_index, group) in places.filter_map(|(i, place)| Some((i, place.here()?))) {
            let partition = DescribeLogDirsPartition {
                partition_index,
                partition_size: size_of(caller, group),
                offset_lag: 0,
                is_future_key: false,
            };
            let directory = directories.of_partition(caller.kafka.partitions.log_dir(group));
            lie.entry(directory).or_default().push(partition);
        }
        for (directory, partitions) in lie {
            let name = name.clone();
            let topic = DescribeLogDirsTopic { name, partitions };
            found.entry(directory).or_default().push(topic);
        }
    }
}

fn size_of(caller: &Caller, group: thalweg_log::GroupId) -> i64 {
    let bytes = caller.kafka.partitions.size_bytes(group);
    bytes.map_or(0, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}
