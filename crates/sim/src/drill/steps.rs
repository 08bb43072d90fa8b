//! The steps of which a drill consists. The ledger is audited whenever time has passed.

use std::collections::BTreeSet;
use std::fmt;

use thalweg_cluster::rollback::term_of_clock;
use thalweg_cluster::survivors::StoppedNode;
use thalweg_log::disk::Disk;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, LeaderEpoch, TopicPartition};

use super::Drill;
use crate::node::Crash;
use crate::violation::Violation;
use crate::world::Event;

/// After a start, every running witness has reported within this time.
const START_MS: u64 = 1_000;

/// Statuses may be this late after a start, which is less than a node waits for connections.
const STATUS_DELAY_MS_MAX: u64 = 400;

impl Drill {
    pub(super) fn note(&mut self, text: fmt::Arguments<'_>) {
        let now = self.world.schedule.now();
        self.world.trace.note(now, || format!("drill: {text}"));
    }

    pub(super) fn all(&self) -> BTreeSet<BrokerId> {
        self.world.nodes.iter().map(|node| node.id).collect()
    }

    pub(super) fn running(&self) -> BTreeSet<BrokerId> {
        &self.all() - &self.stopped
    }

    /// The nodes that accept clients, because their metadata is current.
    pub(super) fn serving(&self) -> BTreeSet<BrokerId> {
        let serving = self.world.nodes.iter().filter(|it| it.applied().is_some());
        serving.map(|node| node.id).collect()
    }

    pub(super) fn leaderless(&self) -> Vec<TopicPartition> {
        let (serving, mut partitions) = (self.serving(), self.partitions.clone());
        partitions.retain(|&id| self.world.leader_among(&serving, id).is_none());
        partitions
    }

    /// Whether one of these nodes can be the controller. A drill changes no node's role.
    pub(super) fn has_candidate(&self, nodes: &BTreeSet<BrokerId>) -> bool {
        nodes
            .iter()
            .any(|&id| self.world.swarm.role(id) != Role::Broker)
    }

    /// Lets time pass, and then waits for the nodes that restart themselves.
    pub(super) fn pass(&mut self, millis: u64) -> Result<(), Violation> {
        if self.ledger.may_lose_metadata() {
            self.forget_granted_epochs();
            let records = self.ledger.without_grant().into_iter();
            let partitions = records.map(|(partition, _)| partition);
            self.world.grants.at_risk.extend(partitions);
        }
        let world = &mut self.world;
        world.run_until(world.schedule.now().after_ms(millis).0)?;
        while world
            .nodes
            .iter()
            .any(|it| !it.is_up() && !self.stopped.contains(&it.id))
        {
            world.step()?;
        }
        self.audit()
    }

    /// If one of two replicas has led alone, only its disk and the grant in the metadata show that
    /// epoch. With both lost, the partner may use it again (ADR 0047).
    fn forget_granted_epochs(&mut self) {
        let pair = self.partitions[1];
        self.world.leaders.retain(|&(id, _), &mut (node, led_in)| {
            id != pair || self.rolled_back.get(&node).is_none_or(|&at| at < led_in)
        });
    }

    /// The survivors of a recovery have only their own terms and the clock to exceed the epochs of
    /// the other nodes, so they may repeat one that is ahead of both.
    pub(super) fn forget_epochs_ahead_of<D: Disk>(&mut self, survivors: &[StoppedNode<D>]) {
        let now = self.world.nodes[0].clock(self.world.schedule.now());
        self.world.leaders.retain(|&(id, epoch), (leader, _)| {
            let terms = survivors.iter().filter_map(|node| {
                let (group, _) = node.shard.local_replica(id)?;
                Some(node.shard.log_end(group)?.term)
            });
            epoch <= LeaderEpoch::from(terms.fold(term_of_clock(now.wall), Ord::max))
                || survivors.iter().any(|node| node.survivor.node == *leader)
        });
    }

    /// Waits for up to a minute.
    pub(super) fn await_state(
        &mut self,
        rule: &'static str,
        is_reached: impl Fn(&mut Self) -> bool,
    ) -> Result<(), Violation> {
        for _ in 0..300 {
            if is_reached(self) {
                return Ok(());
            }
            self.pass(200)?;
        }
        Err(self.stuck(rule))
    }

    pub(super) fn stuck(&self, rule: &'static str) -> Violation {
        let replicas = self.partitions.iter().flat_map(|&id| {
            let nodes = self.world.nodes.iter();
            nodes.filter_map(move |it| {
                Some(format!("\n  {id} at {}: {:?}", it.id, it.replica_end(id)?))
            })
        });
        let replicas = String::from_iter(replicas);
        Violation::new(rule, format!("{:?} serve{replicas}", self.serving()))
    }

    /// Gives every leader the next number.
    pub(super) fn write(&mut self) -> Result<(), Violation> {
        self.last_number += 1;
        let (number, now) = (self.last_number, self.world.schedule.now());
        self.note(format_args!("record {number} is written"));
        for id in self.running() {
            self.world.node(id).write_number(number, now);
            self.world.process_outputs(id)?;
        }
        let millis = self.world.random.between(50, 400);
        self.pass(millis)
    }

    /// Deletes the records that a partition has so far.
    pub(super) fn delete_records(&mut self, partition: TopicPartition) -> Result<(), Violation> {
        self.ledger.rely_on(|_, id| id != partition);
        for node in &mut self.world.nodes {
            node.delete_numbers(partition);
        }
        self.pass(500)
    }

    /// Starts those of the nodes that are stopped.
    pub(super) fn start(&mut self, nodes: &BTreeSet<BrokerId>) -> Result<(), Violation> {
        let world = &mut self.world;
        for id in self.stopped.extract_if(.., |id| nodes.contains(id)) {
            world
                .schedule
                .after(world.random.below(50_000), Event::Start(id));
        }
        let delay_ms = world.random.below(STATUS_DELAY_MS_MAX);
        world.network.drops_heartbeats_until = world.schedule.now().after_ms(delay_ms);
        self.pass(START_MS)
    }

    /// Stops a node, if it runs. After a clean shutdown, a power loss is a reboot.
    pub(super) fn stop(&mut self, id: BrokerId, is_clean: bool) -> Result<(), Violation> {
        if self.stopped.contains(&id) {
            return Ok(());
        }
        if is_clean {
            self.note(format_args!("{id} shuts down"));
            self.world.node(id).begin_shutdown();
            self.pass(50)?;
            let now = self.world.schedule.now();
            self.world.node(id).transfer_leaderships(now);
            self.pass(150)?;
            let now = self.world.schedule.now();
            self.world.node(id).finish_shutdown(now);
        }
        let crash = if self.world.random.percent(50) {
            Crash::Kill
        } else {
            Crash::PowerLoss
        };
        let has_lost_cache = !is_clean
            && matches!(crash, Crash::PowerLoss)
            && self.world.swarm.cache_limits.is_some();
        self.crash(id, crash, has_lost_cache.then_some(self.last_number));
        Ok(())
    }

    /// `cached` is the number of a record that the node's write cache may lose.
    pub(super) fn crash(&mut self, id: BrokerId, crash: Crash, cached: Option<u64>) {
        self.world.stop(id, crash);
        self.stopped.insert(id);
        if self.world.swarm.cache_limits.is_some() {
            self.ledger.track_cache(id, crash, self.last_number);
        }
        self.ledger.on_stopped(self.world.node(id), cached);
    }

    pub(super) fn back_up(&mut self, id: BrokerId) {
        self.note(format_args!("{id} is backed up"));
        self.world.node(id).back_up();
    }

    pub(super) fn restore(&mut self, id: BrokerId, is_copy: bool) {
        let medium = if is_copy { "files" } else { "a snapshot" };
        self.note(format_args!("{id} is restored from {medium}"));
        self.world.restores += 1;
        let node = self.world.node(id);
        self.rolled_back.insert(id, node.incarnation);
        node.expect_rollback();
        node.restore_as(is_copy);
        self.ledger.on_restored(node);
    }

    pub(super) fn wipe(&mut self, id: BrokerId) {
        self.note(format_args!("{id} gets an empty disk"));
        self.hiding.remove(&id);
        self.world.node(id).lose_disk();
        self.rolled_back.insert(id, self.world.node(id).incarnation);
        self.ledger.on_wiped(id);
    }

    pub(super) fn hide_folders(&mut self, id: BrokerId, prefix: &str) {
        self.note(format_args!("the folders {prefix}* of {id} vanish"));
        self.hiding.insert(id);
        self.ledger.hidden.insert(id);
        let moved = self.world.node(id).hide_folders(prefix);
        moved.expect("a drill's disks do not fail");
    }

    /// Stops a node, puts its hidden folders back, and starts it.
    pub(super) fn return_folders(&mut self, id: BrokerId) -> Result<(), Violation> {
        let is_clean = self.world.random.percent(70);
        self.stop(id, is_clean)?;
        self.note(format_args!("the folders of {id} return"));
        self.hiding.remove(&id);
        let moved = self.world.node(id).return_folders();
        moved.expect("a drill's disks do not fail");
        self.ledger.on_folders_returned(self.world.node(id));
        self.start(&[id].into())
    }
}
