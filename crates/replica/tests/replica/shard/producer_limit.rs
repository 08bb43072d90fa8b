//! The limit on the producer states of all partitions.

use thalweg_log::GroupId;
use thalweg_log::disk::{SimDisk, Thresholds};
use thalweg_model::ProducerId;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_replica::AppendError;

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
        assert!((37..=57).contains(&kept.len()), "{kept:?}");
        assert_eq!(kept, Vec::from_iter([0].into_iter().chain(kept[1]..200)));
        assert_eq!(ids(&node, quiet), [0, 1, 2]);
        assert_eq!(write(&mut node, busy, 199, 0), Ok(199));
    }
}
