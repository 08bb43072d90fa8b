//! Tiered storage on three nodes.

use std::fs;

use tempfile::TempDir;
use thalweg_model::ErrorCode;
use thalweg_model::batch::StoredBatch;

use super::{
    EARLIEST, EARLIEST_LOCAL, SMALL, create, eventually, offset_in, settings, start_joinable,
};
use crate::bucket::{Behavior, Bucket};
use crate::commands::run_ok;
use crate::harness::{Client, batch, fetch_request};
use crate::moves::{TrackedProducer, await_replicas, connect_any, create_on, reassign};
use crate::trio::TestCluster;

const OTHER_PREFIX: &str = "thalweg.tiered.s3.prefix=other/";

fn prepare(bucket: &Bucket) -> TestCluster {
    let mut cluster = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    for (_, _, overrides) in &mut cluster.settings {
        overrides.extend(settings(bucket));
    }
    cluster
}

fn set(cluster: &TestCluster, name: &str, value: &str) -> i16 {
    connect_any(cluster).set_config(2, "t", name, value)
}

fn enable(cluster: &TestCluster) {
    assert_eq!(set(cluster, "internal.segment.bytes", "1024"), 0);
    assert_eq!(set(cluster, "local.retention.bytes", "1"), 0);
    assert!(eventually(
        || set(cluster, "remote.storage.enable", "true") == 0
    ));
}

fn start(bucket: &Bucket, replicas: &[i32]) -> (TestCluster, TrackedProducer) {
    let mut cluster = prepare(bucket);
    cluster.start_missing();
    create_on(&cluster, "t", replicas);
    enable(&cluster);
    let written = TrackedProducer::new(&cluster);
    (cluster, written)
}

fn client(cluster: &TestCluster, node: usize) -> Client {
    cluster.running[node].as_ref().unwrap().connect()
}

fn offset(cluster: &TestCluster, timestamp: i64) -> Option<i64> {
    offset_in(&mut client(cluster, cluster.leader()?), "t", timestamp)
}

/// Writes two segments, and waits until the leader has the first of them only in the bucket.
fn upload(cluster: &TestCluster, written: &mut TrackedProducer) {
    let end = i64::try_from(written.values.len()).unwrap();
    written.write(cluster, 32);
    assert!(eventually(|| offset(cluster, EARLIEST_LOCAL) > Some(end)));
}

#[test]
fn tiered_records_survive_failover_wipe_and_reassignment() {
    let bucket = Bucket::start();
    let (mut cluster, mut written) = start(&bucket, &[1, 2]);
    upload(&cluster, &mut written);

    let leader = cluster.await_leader();
    cluster.kill(leader);
    upload(&cluster, &mut written);
    assert_eq!(cluster.records(), written.values);

    fs::remove_dir_all(&cluster.settings[leader].0).unwrap();
    cluster.start_missing();
    await_replicas(&cluster, &[1, 2]);
    // A follower serves the clients that name their rack.
    let mut request = fetch_request("t", 0, 0);
    request.rack_id = "rack".into();
    let first_batch = |node| {
        let response = client(&cluster, node).call(&request, 11).unwrap();
        let mut bytes = response.responses[0].partitions[0].records.clone()?;
        Some(StoredBatch::split_first(&mut bytes).ok()?.bytes().clone())
    };
    let reads = bucket.reads();
    assert!(eventually(|| first_batch(leader).is_some()));
    assert!(bucket.reads() > reads);
    assert!(eventually(|| first_batch(1 - leader) == first_batch(leader)));

    assert!(eventually(|| reassign(&cluster, Some(&[3])) == Some(0)));
    await_replicas(&cluster, &[3]);
    assert!(eventually(|| offset(&cluster, EARLIEST_LOCAL) > Some(32)));
    upload(&cluster, &mut written);
    assert_eq!(cluster.records(), written.values);
    assert!(
        eventually(|| bucket.matches_manifest()),
        "{:?}",
        bucket.all()
    );
}

#[test]
fn pending_deletions_outlive_the_replicas_that_uploaded() {
    let bucket = Bucket::start();
    let (mut cluster, mut written) = start(&bucket, &[1]);
    upload(&cluster, &mut written);

    bucket.set_behavior(Behavior::DeniesDelete);
    assert_eq!(set(&cluster, "remote.log.delete.on.disable", "true"), 0);
    assert_eq!(set(&cluster, "remote.storage.enable", "false"), 0);
    assert!(eventually(|| offset(&cluster, EARLIEST) > Some(0)));
    assert!(eventually(|| reassign(&cluster, Some(&[2])) == Some(0)));
    await_replicas(&cluster, &[2]);
    cluster.kill(0);
    bucket.set_behavior(Behavior::Healthy);
    assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());

    cluster.start_missing();
    enable(&cluster);
    upload(&cluster, &mut written);
    bucket.set_behavior(Behavior::DeniesDelete);
    run_ok(
        cluster.running[0].as_ref().unwrap(),
        &["topic", "delete", "t", "--yes"],
        b"",
    );
    cluster.kill(1);
    fs::remove_dir_all(&cluster.settings[1].0).unwrap();
    assert!(!bucket.all().is_empty());
    bucket.set_behavior(Behavior::Healthy);
    assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());
}

#[test]
fn uploads_continue_after_unclean_election_with_a_deleted_manifest() {
    let bucket = Bucket::start();
    let (mut cluster, mut written) = start(&bucket, &[1, 2]);
    upload(&cluster, &mut written);
    await_replicas(&cluster, &[1, 2]);
    assert!(cluster.running[1].take().unwrap().terminate().success());
    let kept = written.values.clone();
    upload(&cluster, &mut written);
    assert!(eventually(
        || offset(&cluster, EARLIEST_LOCAL) > Some(48) && bucket.matches_manifest()
    ));
    let segments = bucket.names(".segment");

    assert_eq!(set(&cluster, "unclean.leader.election.enable", "true"), 0);
    cluster.kill(0);
    cluster.start_one(1);
    assert!(eventually(|| cluster.leader() == Some(1)));
    let mut client = client(&cluster, 1);
    for value in 100..148 {
        let records = batch(&[value.to_string().into_bytes()], None);
        assert_eq!(client.produce("t", 0, records).unwrap().0, 0);
    }
    assert!(eventually(|| offset(&cluster, EARLIEST_LOCAL) > Some(48)));
    let later = (100..148).map(|value| value.to_string());
    assert_eq!(cluster.records(), [kept, later.collect()].concat());
    assert!(segments.iter().all(|name| bucket.all().contains(name)));
}

#[test]
fn a_node_with_another_prefix_blocks_new_topics_and_uploads_nothing() {
    let bucket = Bucket::start();
    let mut cluster = prepare(&bucket);
    let has_logged = |cluster: &TestCluster, text: &str| {
        eventually(|| (cluster.running.iter().flatten()).any(|node| node.log().contains(text)))
    };
    cluster.settings[2].2.push(OTHER_PREFIX.to_owned());
    cluster.start_missing();
    create_on(&cluster, "t", &[3]);
    assert!(has_logged(&cluster, "the same endpoint, bucket and prefix"));
    let invalid = ErrorCode::InvalidConfig.code();
    assert!(eventually(|| {
        let code = set(&cluster, "remote.storage.enable", "true");
        assert_ne!(code, 0);
        code == invalid
    }));

    cluster.kill(2);
    cluster.settings[2].2.pop();
    cluster.start_missing();
    enable(&cluster);

    cluster.kill(2);
    cluster.settings[2].2.push(OTHER_PREFIX.to_owned());
    cluster.start_missing();
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 32);
    assert!(has_logged(&cluster, "/older/other/, but the cluster uses"));
    assert_eq!(bucket.all(), [""; 0]);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn joining_a_tiered_cluster_requires_the_same_bucket() {
    let [first, second, third] = [(); 3].map(|()| TempDir::new().unwrap());
    let bucket = Bucket::start();
    let (broker, seed) = start_joinable(&first, 1, None, &bucket).unwrap();
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    super::fill(&mut client, 0, 48);
    assert!(eventually(|| !bucket.names(".segment").is_empty()));

    let refused = start_joinable(&second, 2, Some(seed), &Bucket::start()).map(|_| "it joined");
    let reason = "topic events uses tiered storage at";
    assert!(
        refused.as_ref().is_err_and(|log| log.contains(reason)),
        "{refused:?}"
    );

    let _joined = start_joinable(&third, 2, Some(seed), &bucket).unwrap();
    super::fill(&mut client, 48, 96);
    assert!(eventually(
        || super::offset_at(&mut client, EARLIEST_LOCAL) > 48
    ));
    super::assert_records(&mut client, 0, 96);
}
