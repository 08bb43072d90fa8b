//! A broker with a bucket, and a topic whose segments are uploaded at once.

use std::time::Duration;

use tempfile::TempDir;
use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::{CreateTopicsRequest, ListOffsetsRequest};

use crate::bucket::Bucket;
use crate::harness::{Broker, Client, batch, eventually_within, next_port};

pub(crate) const TOPIC: &str = "events";

/// Polls with a longer timeout, for conditions that take several bucket requests on a busy machine.
pub(crate) fn eventually(condition: impl FnMut() -> bool) -> bool {
    eventually_within(Duration::from_secs(120), condition)
}

/// Configs of a topic whose segments hold a few batches of [`fill`] and are deleted locally right
/// after their upload.
pub(crate) const SMALL: &[(&str, &str)] = &[
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "20000"),
    ("local.retention.bytes", "1"),
];

pub(crate) fn start(dir: &TempDir, bucket: &Bucket) -> Broker {
    let settings = settings(bucket);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    Broker::start_with(dir.path(), &settings)
}

pub(crate) fn settings(bucket: &Bucket) -> Vec<String> {
    let mut settings = bucket.settings();
    // A fetch must wait until the bucket responds, even on a busy machine.
    settings.push("remote.fetch.max.wait.ms=60000".to_owned());
    settings
}

/// Creates the topic, and returns the error code.
pub(crate) fn create(client: &mut Client, configs: &[(&str, &str)]) -> i16 {
    create_named(client, TOPIC, configs)
}

pub(crate) fn create_named(client: &mut Client, topic: &str, configs: &[(&str, &str)]) -> i16 {
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: Str::from(*name),
        value: Some(Str::from(*value)),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(topic),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.collect(),
            ..CreatableTopic::default()
        }],
        timeout_ms: 10_000,
        ..CreateTopicsRequest::default()
    };
    client.call(&request, 5).unwrap().topics[0].error_code
}

/// The value of the record at an offset.
pub(crate) fn value(offset: i64) -> Vec<u8> {
    format!("{offset} {}", "x".repeat(1_000)).into_bytes()
}

/// Appends records up to an offset, four in a batch.
pub(crate) fn fill(client: &mut Client, from: i64, to: i64) {
    for first in (from..to).step_by(4) {
        let values: Vec<_> = (first..first + 4).map(value).collect();
        let produced = client.produce(TOPIC, 0, batch(&values, None));
        assert_eq!(produced.unwrap(), (0, first));
    }
}

/// An offset by one of the special timestamps.
pub(crate) fn offset_at(client: &mut Client, timestamp: i64) -> i64 {
    offset_in(client, TOPIC, timestamp).unwrap()
}

/// None if the broker responds with an error.
pub(crate) fn offset_in(client: &mut Client, topic: &str, timestamp: i64) -> Option<i64> {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: Str::from(topic),
            partitions: vec![ListOffsetsPartition {
                partition_index: 0,
                current_leader_epoch: -1,
                timestamp,
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    let response = client.call(&request, 11).unwrap();
    let found = &response.topics[0].partitions[0];
    (found.error_code == 0).then_some(found.offset)
}

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;
pub(crate) const NEXT_TIERED: i64 = -6;

pub(crate) fn assert_records(client: &mut Client, from: i64, to: i64) {
    let records = client.read_from(TOPIC, 0, from).unwrap();
    let expected: Vec<_> = (from..to).map(|at| (at, value(at))).collect();
    assert!(
        records == expected,
        "{} of {} records",
        records.len(),
        to - from
    );
}

/// Starts a node with a controller listener, and returns that listener's port. If the node exits
/// instead, the error is its log output.
pub(crate) fn start_joinable(
    dir: &TempDir,
    id: i32,
    seed: Option<u16>,
    bucket: &Bucket,
) -> Result<(Broker, u16), String> {
    let (port, controller_port) = (next_port(), next_port());
    let mut settings = settings(bucket);
    settings.extend([
        format!("node.id={id}"),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!(
            "controller.quorum.bootstrap.servers=127.0.0.1:{}",
            seed.unwrap_or(controller_port)
        ),
    ]);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let broker = Broker::start_on(dir.path(), port, &settings)?;
    Ok((broker, controller_port))
}
