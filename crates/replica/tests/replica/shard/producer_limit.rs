//! The limit on the producer states of all partitions.

use thalweg_log::GroupId;
use thalweg_log::disk::{SimDisk, Thresholds};
use thalweg_model::ProducerId;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_replica::{AppendError, Origin};

use super::node::{NOW, Node, produced, sequence};

fn open(disk: &SimDisk, producers_max: usize) -> (Node, GroupId, GroupId) {
    let mut node = Node::new(disk.with_thresholds(Thresholds {
        producers_max,
        ..Thresholds::DEFAULT
    }));
    let (busy, quiet) = (node.add("busy"), node.add("quiet"));
    node.shard.limit_producers(NOW.tick);
    (node, busy, quiet)
}

fn stamp(id: i64, number: i32) -> Option<ProducerStamp> {
    let id = ProducerId(id);
    sequence(number).map(|stamp| ProducerStamp { id, ..stamp })
}

fn write(node: &mut Node, group: GroupId, id: i64, number: i32) -> Result<i64, AppendError> {
    let ticket = node.append(group, produced(&["v"], stamp(id, number)));
    node.settle();
    node.results[&ticket].clone().map(|it| it.base.value())
}

/// Producer 0 opens a transaction, and the others up to `count` each write once.
fn fill(node: &mut Node, group: GroupId, count: i64) {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: stamp(0, 0),
        transactional: true,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: NOW.wall,
        key: None,
        value: Some(b"open"),
        headers: &[],
    });
    node.append(group, builder.finish().unwrap());
    for id in 1..count {
        assert_eq!(write(node, group, id, 0), Ok(id));
    }
}

fn ids(node: &Node, group: GroupId) -> Vec<i64> {
    let producers = node.shard.producers(group).unwrap();
    producers.active().map(|(id, _)| id.0).collect()
}

#[test]
fn new_producers_wait_until_idle_ones_are_evicted() {
    let (mut node, busy, quiet) = open(&SimDisk::new(1), 40);
    fill(&mut node, busy, 40);
    node.shard.limit_producers(NOW.tick);
    assert_eq!(write(&mut node, quiet, 40, 0), Ok(0));

    node.shard.limit_producers(NOW.tick.after_ms(299_000));
    assert_eq!(write(&mut node, busy, 40, 0), Err(AppendError::Overloaded));
    assert_eq!(write(&mut node, busy, 1, 0), Ok(1), "a retry is recognized");
    assert_eq!(write(&mut node, busy, 2, 1), Ok(40));

    node.shard.limit_producers(NOW.tick.after_ms(300_000));
    assert_eq!(
        (ids(&node, busy), ids(&node, quiet)),
        (vec![0, 2], vec![40])
    );
    assert_eq!(
        write(&mut node, busy, 40, 1),
        Err(AppendError::Overloaded),
        "it would overtake the refused batch"
    );
    assert_eq!(write(&mut node, busy, 40, 0), Ok(41));
    assert_eq!(write(&mut node, busy, 40, 1), Ok(42));
    let totals = node.shard.producer_totals();
    assert_eq!(
        (totals.states, totals.evicted_idle, totals.refused),
        (4, 38, 2)
    );

    assert_eq!(
        write(&mut node, busy, 3, 1),
        Ok(43),
        "an evicted producer continues"
    );
}

#[test]
fn a_start_with_less_memory_keeps_the_newest_producers_and_open_transactions() {
    for has_checkpoint in [false, true] {
        let disk = SimDisk::new(1);
        let (mut node, busy, quiet) = open(&disk, 1_000);
        fill(&mut node, quiet, 3);
        fill(&mut node, busy, 200);
        if has_checkpoint {
            node.shard.start_checkpoint();
            node.settle();
        }
        disk.crash(1);

        let (mut node, busy, quiet) = open(&disk, 40);
        let kept = ids(&node, busy);
        assert!((97..=117).contains(&kept.len()), "{kept:?}");
        assert_eq!(kept, Vec::from_iter([0].into_iter().chain(kept[1]..200)));
        assert_eq!(ids(&node, quiet), [0, 1, 2]);
        assert_eq!(write(&mut node, busy, 199, 0), Ok(199));
    }
}

/// Each producer sends its first batch, and the disk is not awaited.
fn flood(node: &mut Node, group: GroupId, producers: std::ops::Range<i64>) {
    for id in producers {
        node.append(group, produced(&["v"], stamp(id, 0)));
    }
}

#[test]
fn partitions_that_are_created_between_two_checks_share_the_reserve() {
    let (mut node, busy, _) = open(&SimDisk::new(1), 400);
    fill(&mut node, busy, 400);
    let added: Vec<_> = (0..18).map(|at| node.add(&format!("new-{at}"))).collect();
    for group in added {
        let accepted = (0..60).filter(|&id| write(&mut node, group, id, 0).is_ok());
        assert_eq!(accepted.count(), 400 / 4 / 20 + 1);
    }
}

#[test]
fn a_leader_admits_no_producer_that_would_evict_a_recent_one() {
    type Load = fn(&mut Node, GroupId);
    let burst: Load = |node, quiet| flood(node, quiet, 0..99);
    let slow_disk: Load = |node, quiet| {
        for round in 0..9 {
            flood(node, quiet, 11 * round..11 * (round + 1));
            node.shard.limit_producers(NOW.tick);
        }
    };
    let new_topics: Load = |node, _| {
        for at in 0..30 {
            let group = node.add(&format!("new-{at}"));
            node.shard.limit_producers(NOW.tick);
            flood(node, group, 0..5);
            node.settle();
        }
    };
    // The limit is 40, and a partition takes new producers until it is beyond its reserve of 5.
    for (name, before, load, after) in [
        ("a burst in flight", 40, burst, 46),
        ("checks while the disk is slow", 20, slow_disk, 40),
        ("topics that are filled one by one", 40, new_topics, 60),
    ] {
        let (mut node, busy, quiet) = open(&SimDisk::new(1), 40);
        fill(&mut node, busy, before);
        load(&mut node, quiet);
        node.settle();
        node.shard.limit_producers(NOW.tick);
        assert_eq!(node.shard.producer_totals().states, after, "{name}");
        assert_eq!(write(&mut node, busy, 1, 0), Ok(1), "a retry after {name}");
    }
}

#[test]
fn producers_that_are_not_refused_count_at_once_and_are_not_evicted() {
    let (mut node, busy, quiet) = open(&SimDisk::new(1), 40);
    let coordinate = |node: &mut Node, group, producers: std::ops::Range<i64>| {
        for id in producers {
            node.append_from(Origin::Coordinator, group, produced(&["v"], stamp(id, 0)));
        }
    };
    coordinate(&mut node, busy, 0..60);
    node.settle();
    coordinate(&mut node, quiet, 0..5);
    let before = node.shard.producer_totals().states;

    node.shard.limit_producers(NOW.tick);
    node.settle();
    let kept = ids(&node, busy).len() + ids(&node, quiet).len();
    assert_eq!(kept, 65);
    assert_eq!((before, node.shard.producer_totals().states), (65, kept));
}
