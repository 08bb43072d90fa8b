//! Transactions whose broker is killed between any two steps.

use thalweg_model::ErrorCode;

use super::producer::{FIRST, Producer, SECOND};
use super::reader::{all, committed, position};
use super::{PARTITIONS, step};
use crate::harness::{Broker, becomes};

/// A position that a transaction brings counts with it, whatever dies in between; who asks for stable ones is told to wait.
#[test]
fn positions_count_with_their_transaction_also_after_kill_nine() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    for version in [FIRST, SECOND] {
        for killed_after in 0..3 {
            let name = format!("v{}-{killed_after}", version.end);
            let mut producer = Producer::new(broker.connect(), &name, version);
            producer.create(&name);
            assert_eq!(producer.init().unwrap(), 0);
            for (offset, committed) in [(5, true), (9, false)] {
                for step in 0..3 {
                    match step {
                        0 => assert_eq!(producer.join_group(&name), 0),
                        1 => assert_eq!(producer.commit_offset(&name, &name, offset), 0),
                        _ => assert_eq!(producer.end(committed).unwrap(), 0),
                    }
                    if step == 1 {
                        let read = position(&mut broker.connect(), &name, &name, true);
                        assert_eq!(read, (unstable, -1), "{name}");
                    }
                    if step == killed_after {
                        let (data, _) = broker.kill();
                        broker = Broker::start(&data);
                        producer.connect(broker.connect());
                    }
                }
                let mut client = broker.connect();
                let stable = || position(&mut client, &name, &name, true) == (0, 5);
                assert!(becomes(stable), "{name}");
            }
        }
    }
}

#[test]
fn a_transaction_goes_on_after_kill_nine_between_any_two_steps() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    for version in [FIRST, SECOND] {
        for killed_after in 0..5 {
            let topic = format!("v{}-{killed_after}", version.end);
            let mut producer = Producer::new(broker.connect(), &topic, version);
            producer.create(&topic);
            for at in 0..5 {
                step(&mut producer, &topic, at);
                if at == killed_after {
                    let (data, _) = broker.kill();
                    broker = Broker::start(&data);
                    producer.connect(broker.connect());
                }
            }
            // The markers may still be on their way; the next transaction waits for them.
            assert_eq!(producer.join(&topic, &PARTITIONS).unwrap(), 0);
            assert_eq!(producer.write(&topic, 0, "c").unwrap().0, 0);
            let mut client = broker.connect();
            assert_eq!(committed(&mut client, &topic, 0), ["a"], "{topic}");
            assert_eq!(committed(&mut client, &topic, 1), ["b"], "{topic}");
            assert_eq!(all(&mut client, &topic, 0), ["a", "c"], "{topic}");
            assert_eq!(producer.end(false).unwrap(), 0);
        }
    }
}

#[test]
fn what_a_dead_producer_left_is_seen_by_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    for version in [FIRST, SECOND] {
        for died_after in 0..5 {
            let topic = format!("v{}-{died_after}", version.end);
            let mut old = Producer::new(broker.connect(), &topic, version);
            old.create(&topic);
            for at in 0..=died_after {
                step(&mut old, &topic, at);
            }
            let (data, _) = broker.kill();
            broker = Broker::start(&data);
            let mut new = Producer::new(broker.connect(), &topic, version);
            assert_eq!(new.init().unwrap(), 0);
            old.connect(broker.connect());
            assert_ne!(old.write(&topic, 0, "zombie").unwrap().0, 0);
            let fenced = ErrorCode::ProducerFenced.code();
            assert_eq!(old.end(true).unwrap(), fenced, "{topic}");
            assert_eq!(new.join(&topic, &PARTITIONS).unwrap(), 0);
            assert_eq!(new.write(&topic, 0, "new").unwrap().0, 0);
            assert_eq!(new.end(true).unwrap(), 0);
            // The next transaction waits for the markers of this one.
            assert_eq!(new.join(&topic, &PARTITIONS).unwrap(), 0);
            assert_eq!(new.write(&topic, 0, "next").unwrap().0, 0);
            let seen = if died_after == 4 {
                &["a", "new"][..]
            } else {
                &["new"]
            };
            let mut client = broker.connect();
            assert_eq!(committed(&mut client, &topic, 0), seen, "{topic}");
        }
    }
}
