//! The shard goes on working while another thread writes the files of a checkpoint.

use std::path::Path;

use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_model::Offset;
use thalweg_replica::{CheckpointJob, Effect, Ticket};

use super::node::{NOW, Node, batch};

/// Begins a checkpoint, and performs everything but its job.
fn begin_checkpoint(node: &mut Node) -> CheckpointJob<SimDisk> {
    node.shard.start_checkpoint();
    let mut job = None;
    for effect in node.shard.take_effects(Vec::new()) {
        if let Effect::Checkpoint(part) = effect {
            job = Some(part);
        } else {
            node.perform(effect);
        }
    }
    job.unwrap()
}

fn entry_index_bytes(node: &Node) -> u64 {
    let path = Path::new("/data/orders-0/00000000000000000000.raft");
    node.disk.open(path, OpenMode::Read).unwrap().len().unwrap()
}

#[test]
fn first_append_after_a_crash_keeps_the_index_that_a_checkpoint_has_just_written() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    for _ in 0..200 {
        node.append(group, batch(&["a"]));
        node.settle();
    }
    node.disk.crash(1);
    let mut node = Node::new(node.disk);
    let group = node.add("orders");

    let done = begin_checkpoint(&mut node).perform();
    let written = entry_index_bytes(&node);
    assert!(written > 0);
    node.append(group, batch(&["a"]));
    node.settle();
    node.shard.checkpointed(done);
    node.settle();
    assert_eq!(entry_index_bytes(&node), written);

    node.disk.crash(2);
    let mut node = Node::new(node.disk);
    let group = node.add("orders");
    assert_eq!(node.values(group), ["a"; 201]);
}

#[test]
fn deleting_all_records_does_not_fail_a_checkpoint() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    node.append(group, batch(&["a"]));
    node.settle();

    let job = begin_checkpoint(&mut node);
    let (request, part) = (99, 0);
    let ticket = Ticket { request, part };
    node.shard.delete_records(group, None, ticket).unwrap();
    node.settle();
    node.shard.retain(&[group], NOW);
    node.shard.checkpointed(job.perform());
    node.settle();
    let failures = node.notices.iter().filter(|it| it.contains("failed"));
    assert_eq!(failures.count(), 0, "{:?}", node.notices);
    let marks = node.shard.marks(group, None).unwrap();
    assert_eq!(marks.log_start, Offset::new(1));
}
