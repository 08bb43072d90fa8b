//! Bulk records are synced in their segment, and the journal only refers to them.

use std::path::Path;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::SimDisk;
use thalweg_log::disk::sim::Fault;
use thalweg_log::limits::BULK_BYTES_MIN;
use thalweg_model::{Now, Offset};
use thalweg_replica::{
    AppendError, BulkJob, DiskProblem, Effect, Isolation, LowSpace, OpenError, Piece, ReadRequest,
    Shard, Ticket,
};

use super::node::{NOW, Node, batch, batches, config, spec};

fn bulk(letter: &str) -> String {
    letter.repeat(BULK_BYTES_MIN)
}

fn checkpoint(node: &mut Node) {
    node.shard.start_checkpoint();
    node.settle();
}

/// A partition that has the record "first", and takes bulk writes.
fn anchored(node: &mut Node, name: &str) -> GroupId {
    let group = node.add(name);
    node.append(group, batch(&["first"]));
    node.settle();
    checkpoint(node);
    group
}

/// Appends, and returns the bulk job that this starts.
fn start_bulk_write(node: &mut Node, group: GroupId, value: &str) -> (Ticket, BulkJob<SimDisk>) {
    let ticket = node.append(group, batch(&[value]));
    node.shard.flush(NOW);
    match <[_; 1]>::try_from(node.shard.take_effects(Vec::new())) {
        Ok([Effect::WriteBulk(job)]) => (ticket, job),
        Ok(_) | Err(_) => panic!("a bulk job and nothing else was expected"),
    }
}

/// Appends, and returns whether the batch bypassed the journal.
fn is_written_once(node: &mut Node, group: GroupId, value: &str) -> bool {
    let before = node.shard.gauges().bulk_bytes;
    let ticket = node.append(group, batch(&[value]));
    node.settle();
    assert!(node.results[&ticket].is_ok());
    node.shard.gauges().bulk_bytes > before
}

/// The records of a partition after a power cut that happens now.
fn records_after_crash(node: &Node, name: &str, seed: u64) -> Vec<String> {
    let disk = node.disk.fork();
    disk.crash(seed);
    let mut node = Node::new(disk);
    let group = node.add(name);
    node.values(group)
}

#[test]
fn bulk_records_are_acknowledged_after_their_sync_and_their_reference() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    let (ticket, job) = start_bulk_write(&mut node, group, &bulk("a"));
    assert!(!node.shard.is_quiet());
    node.shard.bulk_written(job.perform());
    assert!(!node.results.contains_key(&ticket));
    assert_eq!(records_after_crash(&node, "orders", 1), ["first"]);

    node.settle();
    assert_eq!(node.base(ticket), 1);
    assert!(!is_written_once(&mut node, group, "small"));
    assert!(is_written_once(&mut node, group, &bulk("b")));
    for seed in 0..8 {
        let found = records_after_crash(&node, "orders", seed);
        assert!(found == ["first", &bulk("a"), "small", &bulk("b")]);
    }
}

#[test]
fn long_bulk_writes_begin_and_end_anywhere_in_a_block() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    let mut expected = vec!["first".to_owned()];
    for (letter, bytes) in [("a", 300_001), ("b", 512 << 10), ("c", 900_000)] {
        let value = letter.repeat(bytes);
        assert!(is_written_once(&mut node, group, &value));
        expected.push(value);
        for seed in 0..3 {
            assert!(records_after_crash(&node, "orders", seed) == expected);
        }
    }
}

#[test]
fn bulk_write_keeps_partition_order_and_blocks_no_other_partition() {
    let mut node = Node::new(SimDisk::new(1));
    let (orders, other) = (anchored(&mut node, "orders"), node.add("other"));
    let (first, job) = start_bulk_write(&mut node, orders, &bulk("a"));
    let behind = node.append(orders, batch(&["behind"]));
    let beside = node.append(other, batch(&["beside"]));
    node.settle();
    assert_eq!(node.base(beside), 0);
    assert!(!node.results.contains_key(&first) && !node.results.contains_key(&behind));

    node.shard.bulk_written(job.perform());
    node.settle();
    assert_eq!((node.base(first), node.base(behind)), (1, 2));
}

#[test]
fn a_partition_waits_for_a_free_job() {
    let mut node = Node::new(SimDisk::new(1));
    let [busy @ .., last] = ["a", "b", "c", "d", "e"].map(|name| anchored(&mut node, name));
    let jobs = busy.map(|group| start_bulk_write(&mut node, group, &bulk("x")).1);
    let ticket = node.append(last, batch(&[&bulk("x")]));
    node.settle();
    assert!(!node.results.contains_key(&ticket));

    for job in jobs {
        node.shard.bulk_written(job.perform());
    }
    node.settle();
    assert_eq!(node.base(ticket), 1);
    assert!(node.shard.gauges().bulk_bytes > 5 * BULK_BYTES_MIN as u64);
}

#[test]
fn a_saturated_journal_lowers_the_threshold_until_the_load_ends() {
    let mut node = Node::new(SimDisk::new(1));
    let groups = ["a", "b", "c", "d"].map(|name| anchored(&mut node, name));
    let value = "x".repeat(BULK_BYTES_MIN / 2);
    let after = |millis| Now {
        tick: NOW.tick.after_ms(millis),
        ..NOW
    };
    node.shard.flush(after(1_000));
    for group in groups {
        node.append(group, batch(&[&value]));
    }
    node.shard.flush(NOW);
    for effect in node.shard.take_effects(Vec::new()) {
        if let Effect::WriteBlock(job) = effect {
            let written = job.perform();
            node.shard.block_took(written.0, Duration::from_secs(1));
            node.shard.block_written(written);
        } else {
            node.perform(effect);
        }
    }
    assert_eq!(node.shard.gauges().bulk_bytes, 0);

    node.shard.flush(after(2_000));
    assert!(is_written_once(&mut node, groups[0], &value));
    node.shard.flush(after(3_000));
    assert!(!is_written_once(&mut node, groups[0], &value));
    assert!(records_after_crash(&node, "a", 1) == ["first", &value, &value, &value]);
}

#[test]
fn new_partitions_and_segments_take_bulk_writes_at_once() {
    let mut node = Node::new(SimDisk::new(1));
    let mut spec = spec("orders");
    spec.config.segment_bytes = u32::try_from(BULK_BYTES_MIN * 5 / 2).unwrap();
    let group = node.shard.add(spec, NOW);
    node.settle();
    let mut expected = Vec::new();
    for letter in ["a", "b", "c", "d", "e"] {
        assert!(is_written_once(&mut node, group, &bulk(letter)));
        assert!(!is_written_once(&mut node, group, letter));
        expected.extend([bulk(letter), letter.to_owned()]);
        for seed in 0..4 {
            assert!(records_after_crash(&node, "orders", seed) == expected);
        }
    }
}

/// A node that has restarted with these partitions.
fn restarted(names: &[&str]) -> Node {
    let mut node = Node::new(SimDisk::new(1));
    for name in names {
        anchored(&mut node, name);
    }
    node.disk.crash(1);
    Node::new(node.disk)
}

#[test]
fn restarted_node_uses_the_journal_until_a_checkpoint() {
    let mut node = restarted(&["orders"]);
    let group = node.add("orders");
    assert!(!is_written_once(&mut node, group, &bulk("a")));
    checkpoint(&mut node);
    assert!(is_written_once(&mut node, group, &bulk("a")));
}

#[test]
fn missed_bulk_writes_bring_a_checkpoint_forward() {
    let mut node = restarted(&["orders"]);
    let (group, value) = (node.add("orders"), bulk("a"));
    let first_bulk_write = (0..34).position(|_| is_written_once(&mut node, group, &value));
    assert_eq!(first_bulk_write, Some(32));
    assert!(records_after_crash(&node, "orders", 1)[1..] == [value.as_str(); 33]);
}

/// For each piece of a read that prefers extents: whether it is one, and its batches' offsets.
fn pieces(node: &mut Node, group: GroupId, from: i64, bytes_max: usize) -> Vec<(bool, Vec<i64>)> {
    let request = ReadRequest {
        group,
        from: Offset::from_wire(from).unwrap(),
        bytes_max,
        at_least_one: true,
        isolation: Isolation::Uncommitted,
        epoch: None,
        from_files: false,
    };
    let changes = node.disk.changes();
    let mut read = node.shard.read(&request).unwrap();
    node.shard.prefer_extents(&request, &mut read, 1_000);
    assert_eq!(node.disk.changes(), changes, "nothing is written");
    let describe = |piece| {
        let is_extent = matches!(piece, Piece::Extent(_));
        let batches = batches(piece).into_iter();
        (
            is_extent,
            batches
                .map(|batch| batch.header().first_offset().value())
                .collect(),
        )
    };
    read.pieces.into_iter().map(describe).collect()
}

#[test]
fn committed_records_in_the_page_cache_are_offered_as_extents() {
    const ALL: usize = 1 << 20;
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    assert!(is_written_once(&mut node, group, &bulk("a")));
    assert_eq!(pieces(&mut node, group, 1, ALL), [(true, vec![1])]);

    assert!(is_written_once(&mut node, group, &bulk("b")));
    assert!(is_written_once(&mut node, group, &bulk("c")));
    assert!(!is_written_once(&mut node, group, "small"));
    assert_eq!(
        pieces(&mut node, group, 2, ALL),
        [(true, vec![2, 3]), (false, vec![4])]
    );
    assert_eq!(pieces(&mut node, group, 2, 1), [(true, vec![2])]);

    // This one is in the file, but not committed.
    let (_, job) = start_bulk_write(&mut node, group, &bulk("d"));
    node.shard.bulk_written(job.perform());
    assert_eq!(pieces(&mut node, group, 3, ALL), [(true, vec![3, 4])]);
    assert_eq!(pieces(&mut node, group, 4, ALL), [(false, vec![4])]);
}

#[test]
fn checkpoint_takes_over_a_bulk_write_unless_it_is_finished() {
    let changes = [false, true].map(|is_written| {
        let mut node = Node::new(SimDisk::new(1));
        let group = anchored(&mut node, "orders");
        let (ticket, job) = start_bulk_write(&mut node, group, &bulk("a"));
        let mut job = Some(job);
        let done = job.take_if(|_| is_written).map(BulkJob::perform);
        let before = node.disk.changes();
        checkpoint(&mut node);
        let changes = node.disk.changes() - before;

        let done = done.or_else(|| job.map(BulkJob::perform));
        node.shard.bulk_written(done.unwrap());
        node.settle();
        assert_eq!(node.base(ticket), 1);
        assert!(is_written_once(&mut node, group, &bulk("b")));
        assert!(records_after_crash(&node, "orders", 1) == ["first", &bulk("a"), &bulk("b")]);
        changes
    });
    assert_eq!(changes[0], changes[1] + 1);
}

#[test]
fn records_go_to_the_journal_if_their_segment_write_fails() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    node.disk.set_free_bytes(Some(10_000));
    assert!(!is_written_once(&mut node, group, &bulk("a")));
    let rejected = node.append(group, batch(&[&bulk("b")]));
    node.settle();
    assert!(matches!(
        node.results[&rejected],
        Err(AppendError::Write(_))
    ));

    node.disk.set_free_bytes(None);
    assert!(records_after_crash(&node, "orders", 1) == ["first", &bulk("a")]);
    assert!(!is_written_once(&mut node, group, "small"));
    assert!(is_written_once(&mut node, group, &bulk("c")));
    assert!(records_after_crash(&node, "orders", 1) == ["first", &bulk("a"), "small", &bulk("c")]);
}

#[test]
fn a_failed_sync_acknowledges_nothing_and_stops_the_shard() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    let (ticket, job) = start_bulk_write(&mut node, group, &bulk("a"));
    node.disk.inject(Fault::SyncFails, 0);
    node.shard.bulk_written(job.perform());
    node.shard.flush(NOW);
    let effects = node.shard.take_effects(Vec::new());
    let [
        Effect::Complete {
            ticket: completed,
            result,
        },
        Effect::Failed(_),
    ] = &effects[..]
    else {
        panic!("{} other effects", effects.len());
    };
    assert_eq!(
        (*completed, result),
        (ticket, &Err(AppendError::StorageFailed))
    );
    assert_eq!(records_after_crash(&node, "orders", 1), ["first"]);
}

#[test]
fn a_partition_is_removed_during_its_bulk_write() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    let (_, job) = start_bulk_write(&mut node, group, &bulk("a"));
    node.shard.remove(group);
    checkpoint(&mut node);
    let again = anchored(&mut node, "orders");
    node.shard.bulk_written(job.perform());
    assert!(is_written_once(&mut node, again, &bulk("b")));
    assert!(records_after_crash(&node, "orders", 1) == ["first", &bulk("b")]);
}

#[test]
fn hung_bulk_write_marks_the_disk_slow_despite_journal_progress() {
    let mut node = Node::new(SimDisk::new(1));
    let (orders, other) = (anchored(&mut node, "orders"), node.add("other"));
    let _hangs = start_bulk_write(&mut node, orders, &bulk("a"));
    let mut now = NOW;
    for _ in 0..12 {
        assert!(!is_written_once(&mut node, other, "small"));
        now.tick = now.tick.after_ms(500);
        node.shard.set_low_space(LowSpace::Nowhere, now);
    }
    assert_eq!(node.shard.disk_problem(), Some(DiskProblem::Slow));
}

#[test]
fn damage_in_bulk_records_is_not_taken_for_a_torn_write() {
    let mut node = Node::new(SimDisk::new(1));
    let group = anchored(&mut node, "orders");
    assert!(is_written_once(&mut node, group, &bulk("a")));
    node.disk.crash(1);
    let segment = Path::new("/data/orders-0/00000000000000000000.log");
    node.disk.flip_bit(segment, BULK_BYTES_MIN, 0).unwrap();
    let error = Shard::open(node.disk, config(), NOW).err().unwrap();
    assert!(matches!(error, OpenError::Recover { .. }), "{error}");
    assert!(error.to_string().contains("missing or damaged"), "{error}");
}
