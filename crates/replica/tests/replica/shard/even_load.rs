//! The load on the disk is even, and follows the number of busy partitions and the time of a sync.

use std::path::Path;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk, Thresholds};
use thalweg_log::limits::WRITE_BEHIND_BYTES;
use thalweg_model::Now;
use thalweg_replica::{BlockJob, Effect};

use super::node::{NOW, Node, batch};

/// Divides the sizes of write-behind, so that the tests move little data.
const DIVISOR: u32 = 8;

/// Partitions that grow in step.
struct Load {
    node: Node,
    groups: Vec<GroupId>,
}

impl Load {
    fn new(partitions: usize, memory_bytes: usize) -> Self {
        let mut node = Node::new(SimDisk::new(1).with_thresholds(Thresholds {
            write_behind_divisor: DIVISOR as usize,
            ..Thresholds::DEFAULT
        }));
        node.shard.allow_write_behind(memory_bytes);
        let add = |at| node.add_with(&format!("t{at}"), WRITE_BEHIND_BYTES / DIVISOR);
        let groups = (0..partitions).map(add).collect();
        Self { node, groups }
    }

    fn file_bytes(&self) -> Vec<u64> {
        let length = |at| {
            let path = format!("/data/t{at}-0/00000000000000000000.log");
            let file = self.node.disk.open(Path::new(&path), OpenMode::Read);
            file.map_or(0, |file| file.len().unwrap())
        };
        (0..self.groups.len()).map(length).collect()
    }

    /// Appends about 4 KiB to each partition. Returns the sizes of the writes to segments.
    fn round(&mut self) -> Vec<u64> {
        let before = self.file_bytes();
        for &group in &self.groups {
            self.node.append(group, batch(&[&"x".repeat(4_000)]));
        }
        self.node.settle();
        let grown = self.file_bytes().into_iter().zip(before);
        let grown = grown.map(|(after, before)| after - before);
        grown.filter(|&bytes| bytes > 0).collect()
    }

    fn unwritten_bytes(&self) -> u64 {
        let sizes = self
            .groups
            .iter()
            .map(|&group| self.node.shard.replica_gauges(group));
        let total: u64 = sizes.map(|gauges| gauges.unwrap().bytes).sum();
        total - self.file_bytes().iter().sum::<u64>()
    }
}

#[test]
fn partitions_that_grow_in_step_are_written_in_turn_also_after_a_checkpoint() {
    let mut load = Load::new(16, 0);
    for _ in 0..2 {
        let writes = Vec::from_iter((0..40).map(|_| load.round().len()));
        assert_eq!(writes.iter().max(), Some(&1), "{writes:?}");
        assert!(writes.iter().sum::<usize>() >= 32, "{writes:?}");
        load.node.shard.start_checkpoint();
        load.node.settle();
    }
}

#[test]
fn busy_partitions_get_full_writes_if_the_memory_allows_it() {
    let full = u64::from(WRITE_BEHIND_BYTES / DIVISOR);
    for (memory_bytes, are_full) in [(512 << 20, true), (16 << 20, false)] {
        let mut load = Load::new(96, memory_bytes);
        let writes = Vec::from_iter((0..40).map(|_| load.round()));
        let later = writes[22..].concat();
        assert!(later.len() >= 96);
        assert_eq!(later.iter().all(|&bytes| bytes == full), are_full);
    }
}

#[test]
fn an_idle_shard_returns_to_the_usual_budget() {
    let usual = u64::from((16 << 20) / DIVISOR);
    let mut load = Load::new(96, 512 << 20);
    (0..20).for_each(|_| drop(load.round()));
    assert!(load.unwritten_bytes() > usual);
    let extra = load.node.shard.extra_write_behind_bytes() as u64;
    assert!(usual + extra >= load.unwritten_bytes());

    let tick = load.node.shard.next_deadline().unwrap();
    load.node.shard.tick(Now { tick, ..NOW });
    load.node.settle();
    assert!(load.unwritten_bytes() <= usual);
    assert_eq!(load.node.shard.extra_write_behind_bytes(), 0);
    assert_eq!(load.node.shard.next_deadline(), None);
}

#[test]
fn a_shard_whose_appends_wait_for_the_disk_keeps_its_budget() {
    let mut load = Load::new(96, 512 << 20);
    (0..20).for_each(|_| drop(load.round()));
    let extra = load.node.shard.extra_write_behind_bytes();
    assert!(extra > 0);

    load.node.append(load.groups[0], batch(&["waits"]));
    let tick = load.node.shard.next_deadline().unwrap();
    load.node.shard.tick(Now { tick, ..NOW });
    assert_eq!(load.node.shard.extra_write_behind_bytes(), extra);
    assert!(load.node.shard.next_deadline() > Some(tick));
}

/// Appends a record, and returns the block that starts for it, if one does.
fn start_block(node: &mut Node, group: GroupId) -> Option<BlockJob<SimDisk>> {
    node.append(group, batch(&["a"]));
    node.shard.flush(NOW);
    let mut block = None;
    for effect in node.shard.take_effects(Vec::new()) {
        if let Effect::WriteBlock(job) = effect {
            block = Some(job);
        } else {
            node.perform(effect);
        }
    }
    block
}

#[test]
fn four_blocks_overlap_while_syncs_are_slow_and_are_acknowledged_in_order() {
    for (micros, blocks) in [(200, 1), (4_000, 4)] {
        let mut node = Node::new(SimDisk::new(1));
        let group = node.add("orders");
        for _ in 0..15 {
            let written = start_block(&mut node, group).unwrap().perform();
            node.shard
                .block_took(written.0, Duration::from_micros(micros));
            node.shard.block_written(written);
        }
        node.settle();

        let mut jobs = Vec::from_iter((0..5).filter_map(|_| start_block(&mut node, group)));
        assert_eq!(jobs.len(), blocks);
        let first = jobs.remove(0);
        for job in jobs {
            node.shard.block_written(job.perform());
        }
        node.settle();
        assert_eq!(node.results.len(), 15);
        let disk = node.disk.fork();
        disk.crash(1);
        let mut restarted = Node::new(disk);
        let recovered = restarted.add("orders");
        assert_eq!(restarted.values(recovered).len(), 15);

        node.shard.block_written(first.perform());
        node.settle();
        assert_eq!(node.results.values().flatten().count(), 20);
    }
}
