//! A tiered topic on one node: upload, read, retention and deletion.

use tempfile::TempDir;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_wire::messages::{DeleteRecordsRequest, DeleteTopicsRequest};

use super::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, SMALL, TOPIC, assert_records, create, eventually,
    fill, offset_at, start,
};
use crate::bucket::{Behavior, Bucket};
use crate::harness::{Broker, Client};

#[test]
fn tiered_records_are_readable_before_and_after_a_kill() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 200);
    assert!(
        eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 100),
        "{}",
        broker.log()
    );

    assert_eq!(offset_at(&mut client, EARLIEST), 0);
    // Both offsets are still rising, so the one that must not lead is read first.
    let local = offset_at(&mut client, EARLIEST_LOCAL);
    let tiered = offset_at(&mut client, LATEST_TIERED);
    assert!(tiered >= local - 1, "{tiered} and {local}");
    assert_records(&mut client, 0, 200);
    assert!(bucket.reads() > 0, "some of it came from the bucket");
    for from in [1, 3, 50, 99, 150, 199] {
        assert_records(&mut client, from, 200);
    }

    let (data, _) = broker.kill();
    assert_eq!(data, dir.path());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    fill(&mut client, 200, 240);
    assert_records(&mut client, 0, 240);
    assert!(
        eventually(|| bucket.matches_manifest()),
        "{:?}",
        bucket.all()
    );
}

#[test]
fn deleted_records_and_topics_are_removed_from_the_bucket() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 200);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 160));
    let before = bucket.names(".segment").len();
    let delete = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from(TOPIC),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: 50,
            }],
        }],
        timeout_ms: 10_000,
    };

    let deleted = client.call(&delete, 2).unwrap();
    let deleted = &deleted.topics[0].partitions[0];
    assert_eq!((deleted.error_code, deleted.low_watermark), (0, 50));
    assert_records(&mut client, 50, 200);
    assert!(eventually(|| bucket.names(".segment").len() < before - 1));

    // Size-based retention deletes objects too.
    assert_eq!(client.set_config(2, TOPIC, "retention.bytes", "60000"), 0);
    assert!(
        eventually(|| offset_at(&mut client, EARLIEST) > 100),
        "{}",
        broker.log()
    );
    assert!(eventually(|| bucket.names(".segment").len() < before / 2));
    let start_of_log = offset_at(&mut client, EARLIEST);
    assert_records(&mut client, start_of_log, 200);

    // Pending deletions survive a bucket outage and a kill.
    bucket.set_behavior(Behavior::Unavailable);
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(TOPIC)],
        timeout_ms: 10_000,
        ..DeleteTopicsRequest::default()
    };
    assert_eq!(client.call(&request, 4).unwrap().responses[0].error_code, 0);
    broker.kill();
    let _broker = start(&dir, &bucket);
    assert!(!bucket.all().is_empty());
    bucket.set_behavior(Behavior::Healthy);
    assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());
}

#[test]
fn disabling_tiering_keeps_only_the_local_records() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 100);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 60));
    let invalid = ErrorCode::InvalidConfig.code();
    let set = |client: &mut Client, name, value| client.set_config(2, TOPIC, name, value);

    assert_eq!(set(&mut client, "remote.storage.enable", "false"), invalid);
    assert_eq!(set(&mut client, "remote.log.delete.on.disable", "true"), 0);
    assert_eq!(set(&mut client, "remote.storage.enable", "false"), 0);
    assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());
    let local = offset_at(&mut client, EARLIEST_LOCAL);
    assert_eq!(offset_at(&mut client, EARLIEST), local);
    assert_records(&mut client, local, 100);

    // Enable tiering again.
    assert_eq!(set(&mut client, "remote.storage.enable", "true"), 0);
    fill(&mut client, 100, 160);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 120));
    assert_records(&mut client, local, 160);
    assert!(
        eventually(|| bucket.matches_manifest()),
        "{:?}",
        bucket.all()
    );
}

#[test]
fn a_topic_needs_a_bucket() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let invalid = ErrorCode::InvalidConfig.code();
    assert_eq!(create(&mut broker.connect(), SMALL), invalid);
}
