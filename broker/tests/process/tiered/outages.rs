//! A bucket that fails, stalls or has lost objects.

use std::time::Duration;

use tempfile::TempDir;
use thalweg_model::ErrorCode;

use super::{
    EARLIEST_LOCAL, NEXT_TIERED, SMALL, TOPIC, assert_all_there, becomes, create, create_named,
    fill, offset_at, start, value,
};
use crate::bucket::{Bucket, Mood};
use crate::harness::{Broker, Client, batch, fetch_request};

#[test]
fn a_bucket_that_does_not_do_what_it_should_costs_nothing_but_room() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    let moods = [Mood::Refuses, Mood::Full, Mood::HangsUp, Mood::Nonsense];
    for mood in moods {
        bucket.set(mood);
        let end = offset_at(&mut client, -1);
        let asked = bucket.requests();
        fill(&mut client, end, end + 60);
        // By then nothing is on its way any more that was sent before.
        assert!(becomes(|| bucket.requests() > asked + 4));
        let next = offset_at(&mut client, NEXT_TIERED);
        assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) == next));
        let asked = bucket.requests();
        assert!(becomes(|| bucket.requests() > asked + 4));
        assert_eq!(offset_at(&mut client, EARLIEST_LOCAL), next);
        assert_all_there(&mut client, next, end + 60);
        bucket.set(Mood::Slow(Duration::from_millis(5)));
        assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > end));
        assert_all_there(&mut client, 0, end + 60);
    }
    let said = broker.said();
    let told = "tiered storage upload of events failed, so its segments stay on the local disk";
    assert!(
        said.contains(told) && said.contains("503 Service Unavailable: SlowDown"),
        "{said}"
    );
}

#[test]
fn uploads_go_on_while_deletes_are_denied() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    bucket.set(Mood::DeniesDelete);
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 120);
    assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > 80));
    assert!(becomes(|| broker
        .said()
        .contains("403 Forbidden: AccessDenied")));
    bucket.set(Mood::Well);
    assert!(becomes(|| bucket.is_tidy()), "{:?}", bucket.all());
    assert_all_there(&mut client, 0, 120);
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
    assert!(becomes(|| bucket.names(".segment").len() >= 8));
    broker.kill();
    bucket.edit(std::collections::BTreeMap::clear);
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert!(becomes(|| broker.said().contains("is not in the bucket")));
    fill(&mut client, 0, 80);
    assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    assert_all_there(&mut client, 0, 80);
}

#[test]
fn readers_of_older_records_hold_up_nobody_else() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    // Nothing of it is in memory after a restart.
    broker.kill();
    let broker = start(&dir, &bucket);
    let (mut client, mut patient) = (broker.connect(), broker.connect());
    bucket.set(Mood::Silent);
    let asked = bucket.requests();
    patient.send(&fetch_request(TOPIC, 0, 0), 11).unwrap();
    assert!(becomes(|| bucket.requests() > asked));
    fill(&mut client, 80, 120);
    assert_all_there(&mut client, 80, 120);
    bucket.set(Mood::Well);
    let first = |client: &mut Client| client.read_some(TOPIC, 0, 0).unwrap_or_default();
    assert!(becomes(|| !first(&mut client).is_empty()));
}

#[test]
fn who_reads_records_that_cannot_be_fetched_is_told_so_and_gets_them_later() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let mut settings = bucket.settings();
    settings.push("remote.fetch.max.wait.ms=50".to_owned());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    fill(&mut client, 0, 80);
    assert!(becomes(|| offset_at(&mut client, EARLIEST_LOCAL) > 40));
    broker.kill();
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    bucket.set(Mood::Refuses);
    let code = |client: &mut Client| {
        let response = client.fetch(TOPIC, 0, 0).unwrap();
        response.responses[0].partitions[0].error_code
    };
    let refused = ErrorCode::KafkaStorageError.code();
    assert!(becomes(|| code(&mut client) == refused));
    let told = "tiered storage download failed";
    assert!(becomes(|| broker.said().contains(told)));
    bucket.set(Mood::Well);
    let first = |client: &mut Client| client.read_some(TOPIC, 0, 0).unwrap_or_default();
    assert!(becomes(|| first(&mut client).first().is_some_and(
        |(offset, found)| *offset == 0 && *found == value(0)
    )));
}
