//! Tests of write caching on a sole voter: its limits, what readers see, and what a crash costs.

use thalweg_log::GroupId;
use thalweg_log::disk::sim::PowerCut;
use thalweg_log::disk::{Disk, SimDisk};
use thalweg_log::limits::BULK_BYTES_MIN;
use thalweg_log::producers::{Outcome, ProducerError};
use thalweg_model::{Now, Offset};
use thalweg_replica::{AppendError, CacheLimits, Deletion, Effect, Isolation, Shard, Ticket};

use super::node::{NOW, Node, batch, config, produced, sequence};
use super::transactions::in_transaction;

/// A node whose syncs hang.
struct Stalled {
    node: Node,
    group: GroupId,
    syncs: Vec<Effect<SimDisk>>,
}

impl Stalled {
    fn new(flush_ms: Option<u64>, flush_messages: Option<u64>) -> Self {
        let mut node = Node::new(SimDisk::new(1));
        let group = node.add("orders");
        let limits = CacheLimits::of(flush_ms, flush_messages);
        node.shard.set_write_caching(group, limits);
        let syncs = Vec::new();
        Self { node, group, syncs }
    }

    /// Whether a ticket is completed after a flush at `ms`.
    fn completes(&mut self, ticket: Ticket, ms: u64) -> bool {
        let tick = NOW.tick.after_ms(ms);
        let now = Now { tick, ..NOW };
        loop {
            self.node.shard.flush(now);
            let effects = self.node.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return self.node.results.contains_key(&ticket);
            }
            for effect in effects {
                if matches!(effect, Effect::WriteBlock(_) | Effect::WriteBulk(_)) {
                    self.syncs.push(effect);
                } else if let Effect::WriteStretches(job) = effect {
                    self.node.shard.ranges_written(job.perform(), now);
                } else {
                    self.node.perform(effect);
                }
            }
        }
    }

    fn is_acknowledged(&mut self, value: &str, ms: u64) -> bool {
        let ticket = self.node.append(self.group, batch(&[value]));
        self.completes(ticket, ms)
    }

    fn sync(&mut self) {
        for effect in self.syncs.drain(..) {
            self.node.perform(effect);
        }
        self.node.settle();
    }

    fn restart(self, cut: PowerCut) -> (Node, GroupId) {
        self.node.disk.restart(cut);
        let mut node = Node::new(self.node.disk);
        let group = node.add("orders");
        (node, group)
    }
}

#[test]
fn cached_records_are_readable_at_once_but_not_with_read_committed() {
    let mut stalled = Stalled::new(None, None);
    let (group, shard) = (stalled.group, &mut stalled.node.shard);
    let deadline = NOW.tick.after_ms(1_000);
    let [any, stable] = [Isolation::Uncommitted, Isolation::Committed]
        .map(|isolation| shard.wait(vec![group], 1, isolation, deadline).unwrap());

    assert!(stalled.is_acknowledged("a", 0) && stalled.is_acknowledged("b", 0));
    assert_eq!(stalled.node.values(group), ["a", "b"]);
    let committed = stalled.node.read(group, 0, Isolation::Committed);
    assert!(committed.pieces.is_empty());
    assert_eq!(stalled.node.woken, [any]);

    stalled.sync();
    assert_eq!(stalled.node.woken, [any, stable]);
    let committed = stalled.node.read(group, 0, Isolation::Committed);
    assert_eq!(committed.marks.last_stable, Offset::new(2));
}

#[test]
fn acknowledgements_stay_within_flush_ms_and_flush_messages() {
    for (flush_ms, flush_messages) in [(Some(100), None), (None, Some(3))] {
        let mut stalled = Stalled::new(flush_ms, flush_messages);
        assert!(stalled.is_acknowledged("a", 0) && stalled.is_acknowledged("b", 99));
        assert!(!stalled.is_acknowledged("c", 100));
        assert_eq!(stalled.node.values(stalled.group), ["a", "b"]);
        stalled.sync();
        assert_eq!(stalled.node.results.len(), 3);
        assert!(stalled.is_acknowledged("d", 500));
    }
    assert!(!Stalled::new(Some(0), None).is_acknowledged("a", 0));
    assert!(!Stalled::new(None, Some(1)).is_acknowledged("a", 0));
}

#[test]
fn transactional_batches_and_markers_wait_for_their_sync() {
    let mut stalled = Stalled::new(None, None);
    let group = stalled.group;
    let records = stalled.node.append(group, in_transaction(7, 0, 0, &["t"]));
    let marker = stalled.node.end_transaction(group, 7, Outcome::Committed);
    assert!(stalled.is_acknowledged("later", 0));
    assert!(!stalled.completes(records, 0) && !stalled.completes(marker, 0));
    stalled.sync();
    assert_eq!([records, marker].map(|it| stalled.node.base(it)), [0, 1]);
}

#[test]
fn cached_records_survive_repeated_kills() {
    let mut stalled = Stalled::new(None, None);
    let ticket = (stalled.node).append(stalled.group, produced(&["a"], sequence(0)));
    assert!(stalled.completes(ticket, 0) && stalled.is_acknowledged("b", 0));

    // The next process ends before it has synced anything, and only exports the log.
    stalled.node.disk.restart(PowerCut::KeepsUnsynced);
    let next = Node::new(stalled.node.disk.clone());
    let (log, _) = next.shard.into_log(stalled.group).unwrap();
    assert_eq!(log.log_end(), Offset::new(2));

    let (mut node, group) = stalled.restart(PowerCut::KeepsUnsynced);
    let retry = node.append(group, produced(&["a"], sequence(0)));
    node.settle();
    assert_eq!(node.base(retry), 0);
    assert_eq!(node.values(group), ["a", "b"]);
}

#[test]
fn power_loss_costs_only_cached_records_and_clients_can_tell() {
    let mut stalled = Stalled::new(None, None);
    let group = stalled.group;
    stalled.node.append(group, produced(&["a"], sequence(0)));
    stalled.sync();
    let ticket = stalled.node.append(group, produced(&["b"], sequence(1)));
    assert!(stalled.completes(ticket, 0));
    let epoch = stalled.node.shard.leader_epoch(group).unwrap();

    let (mut node, group) = stalled.restart(PowerCut::LosesUnsynced);
    assert_eq!(node.values(group), ["a"]);
    assert!(node.shard.leader_epoch(group) > Some(epoch));
    let end = node.shard.end_of_epoch(group, epoch, None).unwrap();
    assert_eq!(end, Some((epoch, Offset::new(1))));
    let next = node.append(group, produced(&["c"], sequence(2)));
    assert!(matches!(
        node.results[&next],
        Err(AppendError::Producer(
            ProducerError::OutOfOrderSequence { .. }
        ))
    ));
}

#[test]
fn deletion_of_cached_records_waits_for_their_sync() {
    let mut stalled = Stalled::new(None, None);
    assert!(stalled.is_acknowledged("a", 0));
    let ticket = Ticket {
        request: 99,
        part: 0,
    };
    let deletion = (stalled.node.shard).delete_records(stalled.group, None, ticket);
    assert_eq!(deletion.unwrap(), Deletion::UnderWay);
    stalled.node.append(stalled.group, batch(&["b"]));
    assert!(!stalled.completes(ticket, 0));
    stalled.sync();
    assert_eq!(stalled.node.base(ticket), 1);
    let marks = stalled.node.shard.marks(stalled.group, None).unwrap();
    assert_eq!((marks.log_start.value(), marks.last_stable.value()), (1, 2));
}

#[test]
fn without_room_for_the_cache_writes_are_synced() {
    let mut stalled = Stalled::new(None, None);
    stalled.node.append(stalled.group, batch(&["a"]));
    stalled.sync();
    stalled.node.disk.set_free_bytes(Some(0));
    assert!(!stalled.is_acknowledged(&"b".repeat(10_000), 0));
    stalled.sync();
    assert_eq!(stalled.node.values(stalled.group).len(), 2);
    assert!(stalled.node.notices[0].starts_with("cannot write to the write cache"));

    stalled.node.disk.set_free_bytes(None);
    assert!(stalled.is_acknowledged("c", 1_000));
}

/// Acknowledges more than the write cache could copy, with small records in between.
fn cache_burst(stalled: &mut Stalled) -> Vec<String> {
    let value = |at: usize| {
        at.to_string()
            .repeat(if at % 5 == 4 { 1 } else { 2 * BULK_BYTES_MIN })
    };
    let values = Vec::from_iter((0..60).map(value));
    assert!(values.iter().map(String::len).sum::<usize>() > 30 << 20);
    assert!(values.iter().all(|value| stalled.is_acknowledged(value, 0)));
    values
}

#[test]
fn burst_is_cached_in_its_segment_and_written_once() {
    let mut stalled = Stalled::new(None, None);
    let values = cache_burst(&mut stalled);
    assert!(stalled.node.values(stalled.group) == values);
    stalled.sync();
    assert!(stalled.node.shard.gauges().bulk_bytes > 30 << 20);
    let (mut node, group) = stalled.restart(PowerCut::LosesUnsynced);
    assert!(node.values(group) == values);
}

#[test]
fn burst_survives_repeated_kills_and_is_then_synced() {
    let mut stalled = Stalled::new(None, None);
    let values = cache_burst(&mut stalled);
    stalled.node.disk.restart(PowerCut::KeepsUnsynced);
    drop(Node::new(stalled.node.disk.clone()));

    let (mut node, group) = stalled.restart(PowerCut::KeepsUnsynced);
    assert!(node.values(group) == values);
    node.disk.restart(PowerCut::LosesUnsynced);
    let mut node = Node::new(node.disk);
    let group = node.add("orders");
    assert!(node.values(group) == values);
}

/// Returns whether the mark is left after the checkpoint of a shutdown.
fn shut_down(node: &mut Node) -> bool {
    node.shard.stop_caching();
    node.shard.start_checkpoint();
    for effect in node.shard.take_effects(Vec::new()) {
        node.perform(effect);
    }
    node.shard.has_cache_mark()
}

#[test]
fn nothing_is_cached_before_the_manifest_has_the_mark() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    node.shard.start_checkpoint();
    node.settle();
    assert!(!node.shard.has_cache_mark());

    let limits = CacheLimits::of(None, None);
    node.shard.set_write_caching(group, limits);
    for _ in 0..3 {
        node.append(group, batch(&["a"]));
        node.shard.flush(NOW);
        for effect in node.shard.take_effects(Vec::new()) {
            if !matches!(effect, Effect::Checkpoint(_)) {
                node.perform(effect);
            }
        }
    }
    assert_eq!(node.shard.cache_counts().0, 0);
    assert_eq!(node.values(group), ["a", "a", "a"]);
}

#[test]
fn the_mark_stays_until_a_shutdown_with_all_entries_synced() {
    let mut stalled = Stalled::new(None, None);
    assert!(stalled.is_acknowledged("a", 0));
    assert!(shut_down(&mut stalled.node));

    // The next process has not seen the topic's config yet.
    let (mut node, group) = stalled.restart(PowerCut::KeepsUnsynced);
    node.shard.start_checkpoint();
    node.settle();
    assert!(node.shard.has_cache_mark());
    assert!(!shut_down(&mut node));
    assert_eq!(node.values(group), ["a"]);
}

#[test]
fn cached_records_of_a_damaged_replica_return_with_its_files() {
    let mut stalled = Stalled::new(None, None);
    let other = stalled.node.add("other");
    assert!(stalled.is_acknowledged("synced", 0));
    stalled.sync();
    stalled.node.shard.start_checkpoint();
    stalled.node.settle();
    assert!(stalled.is_acknowledged("cached", 0));

    let (mut node, disk) = (Node::new(SimDisk::new(2)), stalled.node.disk);
    disk.restart(PowerCut::KeepsUnsynced);
    let [present, away] = ["orders-0", "away"].map(|name| config().dir.join(name));
    disk.rename(&present, &away).unwrap();
    node.shard = Shard::open_around_damage(disk.clone(), config(), NOW, |_, _| true).unwrap();
    assert_eq!(node.shard.damaged().count(), 1);
    assert_eq!(node.add("other"), other);
    (node.shard).set_write_caching(other, CacheLimits::of(None, None));
    for _ in 0..3 {
        node.append(other, batch(&["later"]));
        node.settle();
    }
    assert!(shut_down(&mut node));

    disk.rename(&away, &present).unwrap();
    let mut node = Node::new(disk);
    let orders = node.add("orders");
    assert_eq!(node.values(orders), ["synced", "cached"]);
}
