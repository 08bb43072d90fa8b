//! A shard with many partitions leaves the records of small ones in the journal.

use std::path::Path;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, SimDisk};
use thalweg_log::limits::BULK_BYTES_MIN;
use thalweg_replica::{Effect, Shard, ShardConfig};

use super::node::{NOW, Node, batch, config};

/// A node that counts as having many partitions, and checkpoints after 30 bulk writes.
fn crowded() -> (Node, GroupId, GroupId) {
    let (mut node, mut journal) = (Node::new(SimDisk::new(1)), config().journal);
    journal.checkpoint_bytes = 30 * BULK_BYTES_MIN as u64;
    node.shard = Shard::open(
        node.disk.clone(),
        ShardConfig {
            journal,
            ..config()
        },
        NOW,
    )
    .unwrap();
    node.shard.allow_write_behind(32 << 20);
    node.shard.set_buffer_per_replica(32 << 20);
    let (busy, small) = (node.add("busy"), node.add("small"));
    (node, busy, small)
}

fn has_folder(node: &Node) -> bool {
    node.disk.list(Path::new("/data/small-0")).is_ok()
}

fn checkpointed_end(node: &Node, group: GroupId) -> Option<i64> {
    let (manifest, _) = thalweg_log::manifest::inspect(&node.disk, Path::new("/data")).unwrap();
    let state = manifest.groups.get(&group);
    state.map(|state| state.log.next_offset.value())
}

fn after_power_loss(node: &Node, name: &str) -> Vec<String> {
    let disk = node.disk.fork();
    disk.crash(1);
    let mut node = Node::new(disk);
    let group = node.add(name);
    node.values(group)
}

#[test]
fn small_partition_has_no_files_before_a_checkpoint_of_all() {
    let (mut node, _, small) = crowded();
    node.append(small, batch(&["a"]));
    node.settle();
    assert_eq!(node.values(small), ["a"]);
    assert_eq!(after_power_loss(&node, "small"), ["a"]);
    assert!(!has_folder(&node));
    assert!(
        node.shard
            .sole_copies(small)
            .all(|(_, path)| path.is_none())
    );

    node.shard.start_checkpoint();
    node.settle();
    assert_eq!(node.notices, [""; 0]);
    assert_eq!(checkpointed_end(&node, small), Some(1));
    assert!(has_folder(&node));
    assert_eq!(after_power_loss(&node, "small"), ["a"]);
}

#[test]
fn checkpoints_of_bulk_writes_leave_small_partitions_alone() {
    let (mut node, busy, small) = crowded();
    let value = "b".repeat(BULK_BYTES_MIN);
    for _ in 0..65 {
        node.append(small, batch(&["a"]));
        node.append(busy, batch(&[&value]));
        node.settle();
    }
    assert_eq!(checkpointed_end(&node, busy), Some(60));
    assert!(checkpointed_end(&node, small).is_none() && !has_folder(&node));
    assert_eq!(after_power_loss(&node, "small"), ["a"; 65]);
    assert!(after_power_loss(&node, "busy") == [value.as_str(); 65]);
}

#[test]
fn the_files_of_many_new_partitions_are_created_in_several_steps() {
    let (mut node, ..) = crowded();
    let groups = Vec::from_iter((0..150).map(|number| node.add(&format!("new{number}"))));
    for &group in &groups {
        node.append(group, batch(&["a"]));
    }
    node.shard.flush(NOW);
    assert!(
        node.shard.pending_bytes() > 0,
        "some wait for the next block"
    );
    node.settle();
    assert_eq!(node.results.values().flatten().count(), 150);

    node.shard.start_checkpoint();
    let part = node.shard.take_effects(Vec::new()).remove(0);
    assert!(matches!(part, Effect::Checkpoint(_)));
    node.perform(part);
    assert_eq!(checkpointed_end(&node, groups[0]), Some(1));
    assert_eq!(checkpointed_end(&node, groups[64]), None);
    assert_eq!(after_power_loss(&node, "new149"), ["a"]);
    node.settle();
    assert_eq!(checkpointed_end(&node, groups[149]), Some(1));
}
