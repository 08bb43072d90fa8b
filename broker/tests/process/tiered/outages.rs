//! A bucket that fails, stalls or has lost objects.

use std::time::Duration;

use tempfile::TempDir;
use thalweg_model::ErrorCode;

use super::{
    EARLIEST_LOCAL, NEXT_TIERED, SMALL, TOPIC, assert_records, create, create_named, eventually,
    fill, offset_at, start, value,
};
use crate::bucket::{Behavior, Bucket};
use crate::harness::{Broker, Client, batch, fetch_request};

#[test]
fn failing_bucket_costs_only_local_disk_space() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    let behaviors = [
        Behavior::Unavailable,
        Behavior::Full,
        Behavior::Disconnects,
        Behavior::CaptivePortal,
    ];
    for behavior in behaviors {
        bucket.set_behavior(behavior);
        let end = offset_at(&mut client, -1);
        let requests_before = bucket.requests();
        fill(&mut client, end, end + 60);
        // After these requests, none from before the fault is still in flight.
        assert!(eventually(|| bucket.requests() > requests_before + 4));
        let next = offset_at(&mut client, NEXT_TIERED);
        assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) == next));
        let requests_before = bucket.requests();
        assert!(eventually(|| bucket.requests() > requests_before + 4));
        assert_eq!(offset_at(&mut client, EARLIEST_LOCAL), next);
        assert_records(&mut client, next, end + 60);
        bucket.set_behavior(Behavior::Slow(Duration::from_millis(5)));
        assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > end));
        assert_records(&mut client, 0, end + 60);
    }

    let log = broker.log();
    let warning = "tiered storage upload of events failed, so its segments stay on the local disk";
    assert!(
        log.contains(warning) && log.contains("503 Service Unavailable: SlowDown"),
        "{log}"
    );
}

#[test]
fn uploads_continue_while_deletes_are_denied() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    bucket.set_behavior(Behavior::DeniesDelete);
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 120);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 80));
    assert!(eventually(|| broker
        .log()
        .contains("403 Forbidden: AccessDenied")));
    bucket.set_behavior(Behavior::Healthy);
    assert!(
        eventually(|| bucket.matches_manifest()),
        "{:?}",
        bucket.all()
    );
    assert_records(&mut client, 0, 120);
}

#[test]
fn topics_that_lost_their_objects_do_not_stop_the_uploads_of_others() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    for topic in ["a", "b", TOPIC, "y", "z"] {
        assert_eq!(create_named(&mut client, topic, SMALL), 0);
    }
    for topic in ["a", "b", "y", "z"] {
        for _ in 0..3 {
            let records = batch(&[vec![0; 15_000]], None);
            assert_eq!(client.produce(topic, 0, records).unwrap().0, 0);
        }
    }

    assert!(eventually(|| bucket.names(".segment").len() >= 8));
    broker.kill();
    bucket.edit(std::collections::BTreeMap::clear);
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert!(eventually(|| broker.log().contains("is not in the bucket")));
    fill(&mut client, 0, 80);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    assert_records(&mut client, 0, 80);
}

#[test]
fn stalled_remote_read_blocks_no_other_client() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));

    // A restart empties the caches.
    broker.kill();
    let broker = start(&dir, &bucket);
    let (mut client, mut blocked) = (broker.connect(), broker.connect());
    bucket.set_behavior(Behavior::Hangs);
    let requests_before = bucket.requests();
    blocked.send(&fetch_request(TOPIC, 0, 0), 11).unwrap();
    assert!(eventually(|| bucket.requests() > requests_before));

    fill(&mut client, 80, 120);
    assert_records(&mut client, 80, 120);
    bucket.set_behavior(Behavior::Healthy);
    let first = |client: &mut Client| client.read_some(TOPIC, 0, 0).unwrap_or_default();
    assert!(eventually(|| !first(&mut client).is_empty()));
}

#[test]
fn failed_remote_read_returns_an_error_and_later_succeeds() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let mut settings = bucket.settings();
    settings.push("remote.fetch.max.wait.ms=50".to_owned());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    broker.kill();
    let broker = Broker::start_with(dir.path(), &settings);

    let mut client = broker.connect();
    bucket.set_behavior(Behavior::Unavailable);
    let code = |client: &mut Client| {
        let response = client.fetch(TOPIC, 0, 0).unwrap();
        response.responses[0].partitions[0].error_code
    };
    let refused = ErrorCode::KafkaStorageError.code();
    assert!(eventually(|| code(&mut client) == refused));
    let warning = "tiered storage download failed";
    assert!(eventually(|| broker.log().contains(warning)));
    bucket.set_behavior(Behavior::Healthy);
    let first = |client: &mut Client| client.read_some(TOPIC, 0, 0).unwrap_or_default();
    assert!(eventually(|| first(&mut client).first().is_some_and(
        |(offset, found)| *offset == 0 && *found == value(0)
    )));
}

#[test]
fn records_expire_although_they_were_never_uploaded() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    bucket.set_behavior(Behavior::Full);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert_eq!(client.set_config(2, TOPIC, "retention.ms", "1"), 0);
    assert!(eventually(|| offset_at(&mut client, super::EARLIEST) == 80));

    assert_eq!(client.set_config(2, TOPIC, "retention.ms", "-1"), 0);
    bucket.set_behavior(Behavior::Slow(Duration::ZERO));
    fill(&mut client, 80, 160);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > 120));
    assert_records(&mut client, 80, 160);
}
