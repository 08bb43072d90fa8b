//! A checkpoint keeps the producer states of busy partitions in the manifest, and not in files.

use std::path::Path;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, SimDisk, Thresholds};
use thalweg_model::batch::{CheckedBatch, ProducerStamp};
use thalweg_model::{ProducerEpoch, ProducerId};
use thalweg_replica::{Deletion, Ticket};

use super::node::{Node, produced};

const PRODUCERS: i64 = 20;

/// A node whose manifest has room for the producers of one busy partition.
fn node() -> Node {
    Node::new(SimDisk::new(1).with_thresholds(Thresholds {
        busy_producers_max: 30,
        snapshot_interval_bytes: 1_000,
        ..Thresholds::DEFAULT
    }))
}

fn batch_of(id: i64, base_sequence: i32) -> CheckedBatch {
    let (id, epoch) = (ProducerId(id), ProducerEpoch(0));
    produced(
        &["value"],
        Some(ProducerStamp {
            id,
            epoch,
            base_sequence,
        }),
    )
}

/// Appends a batch of each producer to these partitions, and takes a checkpoint.
fn round(node: &mut Node, groups: &[GroupId], sequence: i32) {
    for &group in groups {
        for id in 0..PRODUCERS {
            node.append(group, batch_of(id, sequence));
        }
    }
    node.settle();
    node.shard.start_checkpoint();
    node.settle();
}

fn has_snapshot(node: &Node, name: &str) -> bool {
    let names = node
        .disk
        .list(&Path::new("/data").join(format!("{name}-0")));
    let mut names = names.unwrap().into_iter();
    names.any(|name| name.extension().is_some_and(|it| it == "snapshot"))
}

/// Asserts that after a power cut, the retries of the first rounds get their original offsets.
fn assert_retries_are_known(node: &Node, name: &str, rounds: i32) {
    let disk = node.disk.fork();
    disk.crash(1);
    let mut node = Node::new(disk);
    let group = node.add(name);
    for sequence in 0..rounds {
        for id in 0..PRODUCERS {
            let ticket = node.append(group, batch_of(id, sequence));
            node.settle();
            assert_eq!(node.base(ticket), i64::from(sequence) * PRODUCERS + id);
        }
    }
}

#[test]
fn only_idle_partitions_and_those_without_room_get_a_file() {
    let mut node = node();
    let (a, b) = (node.add("a"), node.add("b"));
    for sequence in 0..2 {
        round(&mut node, &[a, b], sequence);
        assert!(!has_snapshot(&node, "a") && has_snapshot(&node, "b"));
        assert_retries_are_known(&node, "a", sequence + 1);
    }

    round(&mut node, &[b], 2);
    assert!(has_snapshot(&node, "a"));
    let (manifest, _) = thalweg_log::manifest::inspect(&node.disk, Path::new("/data")).unwrap();
    let is_inline = |group| manifest.groups[&group].log.producers.inline.is_some();
    assert!(!is_inline(a) && is_inline(b), "the room has gone to b");
    assert_retries_are_known(&node, "a", 2);
    assert_retries_are_known(&node, "b", 3);
}

#[test]
fn a_full_disk_loses_no_state_of_a_partition_that_has_become_idle() {
    let mut node = node();
    let a = node.add("a");
    round(&mut node, &[a], 0);
    let node = node.checkpointed_without_room_first();
    assert!(has_snapshot(&node, "a"));
    assert_retries_are_known(&node, "a", 1);
}

#[test]
fn an_only_replica_deletes_records_without_space_for_a_producer_snapshot() {
    let mut node = node();
    let a = node.add_unbuffered("a");
    for id in 0..PRODUCERS {
        node.append(a, batch_of(id, 0));
    }
    node.settle();

    node.disk.set_free_bytes(Some(0));
    let (request, part) = (99, 0);
    let deleted = node.shard.delete_records(a, None, Ticket { request, part });
    let Ok(Deletion::Done(marks)) = deleted else {
        panic!("{deleted:?}");
    };
    assert_eq!(marks.log_start.value(), PRODUCERS);
    node.settle();
    let is_postponed = |notice: &String| notice.starts_with("deleting old records of");
    assert!(node.notices.iter().any(is_postponed), "{:?}", node.notices);
}
