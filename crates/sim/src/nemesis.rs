//! The nemesis: injects random faults during a run, and heals them at its end.

use std::collections::BTreeMap;

use thalweg_cluster::message::ControllerCommand;
use thalweg_model::{BrokerId, Tick};
use thalweg_replica::LowSpace;

use crate::control_message::ControlMessage;
use crate::node::Crash;
use crate::violation::Violation;
use crate::world::{Event, World};

/// The maximum number of disk operations before a scheduled power cut. One event causes a handful,
/// a recovery dozens.
const CUT_AFTER_MAX: u64 = 60;

/// The maximum free space on a disk that is about to fill up: a few segments or manifest commits.
const FREE_BYTES_MAX: u64 = 60_000;

/// The maximum time that a leader is isolated: a few elections.
const LEADER_ISOLATION_US_MAX: u64 = 800_000;

/// The maximum time that a replica is isolated to make it lag: thousands of records.
const LAG_US_MAX: u64 = 2_000_000;

/// The maximum pause of a process: long enough for others to take over without its knowledge.
const PAUSE_US_MAX: u64 = 2_000_000;

/// Longest time that a rack, or the majority of a partition, is down.
const OUTAGE_US_MAX: u64 = 3_000_000;

/// Longest time that a disk is full.
const FULL_US_MAX: u64 = 1_500_000;

/// Longest time that a disk hangs or is short of space, by the clock of its node.
const DEGRADED_US_MAX: u64 = 10_000_000;

impl World {
    /// Injects one fault and schedules the next.
    pub(crate) fn inject_fault(&mut self) -> Result<(), Violation> {
        if self.healed {
            return Ok(());
        }

        let pause = self.swarm.fault_every_us;
        let next = self.random.between(pause / 4, pause * 2);
        self.schedule.after(next, Event::Fault);

        if self.swarm.forms_first && !self.has_formed()
            || self.schedule.now() < self.caches.calm_until
        {
            return Ok(());
        }
        let ids: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        let Some(&id) = self.random.pick(&ids) else {
            return Ok(());
        };

        if self.swarm.cache_limits.is_some() && self.random.percent(50) {
            self.plan_strike(&ids);
            return Ok(());
        }
        if self.swarm.stale_disks && self.random.percent(40) {
            self.back_up_or_restore(id, &ids);
            return Ok(());
        }
        if self.swarm.flips && self.random.percent(40) && self.flip_bit(&ids).is_some() {
            return Ok(());
        }
        if self.swarm.unclean && self.random.percent(20) {
            self.break_quorum(&ids);
            return Ok(());
        }
        if !self.swarm.racks.is_empty() && self.random.percent(5) {
            self.black_out(&self.rack_of(id));
            return Ok(());
        }

        if self.swarm.pauses && self.random.percent(20) {
            let (leader, now) = (self.random_leader().unwrap_or(id), self.schedule.now());
            let until = Tick(now.0 + self.random.below(PAUSE_US_MAX));
            if self.swarm.busy_nodes && until.0.is_multiple_of(2) {
                self.make_busy(leader, until);
                return Ok(());
            }
            self.trace
                .note(now, || format!("{leader} is paused until {until:?}"));
            self.paused.insert(leader, until);
            return Ok(());
        }
        if self.swarm.disk_losses && self.random.percent(15) && self.may_lose_disk(id) {
            return self.lose_disk(id);
        }
        if self.swarm.pairs
            && !self.swarm.production
            && self.swarm.disk_losses
            && self.random.percent(25)
            && self.may_lose_disk(id)
        {
            self.lose_folders(id);
            return Ok(());
        }
        if self.swarm.degraded_disks && self.random.percent(20) {
            self.degrade_disk(id);
            return Ok(());
        }
        if self.swarm.full_disks && self.random.percent(25) {
            self.fill_disk(id);
            return Ok(());
        }
        if self.swarm.leader_faults && self.random.percent(60) {
            self.inject_leader_fault(&ids);
            return Ok(());
        }
        if self.swarm.lagging_replicas && self.random.percent(60) {
            return self.induce_lag(id, &ids);
        }

        match self.random.below(7) {
            0 if self.swarm.kills => self.crash_and_restart(id, Crash::Kill),
            1 if self.swarm.power_losses => self.crash_and_restart(id, Crash::PowerLoss),
            2 if self.swarm.power_cuts => {
                let after = self.random.below(CUT_AFTER_MAX);
                self.node(id).disk().cut_power_after(after);
            }
            3 if self.swarm.checkpoints => {
                let now = self.schedule.now();
                self.node(id).apply_retention(now);
                let erases = self.swarm.erases;
                self.node(id).checkpoint(erases);
                return self.process_outputs(id);
            }
            4 if self.swarm.net_cuts => self.cut_network(id, &ids),
            6 if self.swarm.blackouts => {
                for id in ids {
                    self.crash_and_restart(id, Crash::PowerLoss);
                }
            }
            5 => self.network.reconnect_all(),
            _ => {}
        }

        Ok(())
    }

    /// Injects a fault at a leader, or at the last isolated leader. Clients still reach an isolated
    /// leader, so its log diverges from its successor's.
    fn inject_leader_fault(&mut self, all: &[BrokerId]) {
        let Some(leader) = self.random_leader() else {
            return;
        };

        let isolated_leader = self.isolated_leader.unwrap_or(leader);
        let now = self.schedule.now();
        match self.random.below(10) {
            0..=3 => {
                self.trace.note(now, || format!("{leader} is cut off"));
                self.isolated_leader = Some(leader);
                self.network.isolate(leader, all);
                let delay = self.random.between(50_000, LEADER_ISOLATION_US_MAX);
                self.schedule.after(delay, Event::HealNetwork);
            }
            4 | 5 => {
                let bridge = self.random.pick(all).copied().unwrap_or(leader);
                self.trace
                    .note(now, || format!("halves of the nodes meet only at {bridge}"));
                self.network.bridge(bridge, all);
                if self.random.percent(50) {
                    self.crash_and_restart(leader, Crash::Kill);
                }
                let delay = self.random.between(50_000, 2 * LEADER_ISOLATION_US_MAX);
                self.schedule.after(delay, Event::HealNetwork);
            }
            6 => self.crash_and_restart(leader, Crash::Kill),
            7 => self.crash_and_restart(isolated_leader, Crash::Kill),
            8 if self.swarm.power_losses => {
                self.crash_and_restart(isolated_leader, Crash::PowerLoss);
            }
            _ => self.network.reconnect_all(),
        }
    }

    /// Either isolates a node for a while, or makes all nodes apply retention and checkpoint.
    fn induce_lag(&mut self, id: BrokerId, all: &[BrokerId]) -> Result<(), Violation> {
        let now = self.schedule.now();
        if self.network.cut_links.is_empty() && self.random.percent(50) {
            self.trace.note(now, || format!("{id} is cut off"));
            self.network.isolate(id, all);
            let delay = self.random.between(LAG_US_MAX / 10, LAG_US_MAX);
            self.schedule.after(delay, Event::HealNetwork);
            return Ok(());
        }
        for &id in all {
            self.node(id).apply_retention(now);
            let erases = self.swarm.erases;
            self.node(id).checkpoint(erases);
            self.process_outputs(id)?;
        }
        Ok(())
    }

    /// The newest leader of a random partition.
    pub(crate) fn random_leader(&mut self) -> Option<BrokerId> {
        let mut leaders = BTreeMap::new();
        for node in &self.nodes {
            for (partition, epoch) in node.led_partitions() {
                let leader = leaders.entry(partition).or_insert((epoch, node.id));
                *leader = (*leader).max((epoch, node.id));
            }
        }
        let leaders: Vec<_> = leaders.into_values().map(|(_, id)| id).collect();
        self.random.pick(&leaders).copied()
    }

    /// Called after `leader` has changed a partition's replicas. Occasionally all nodes then lose
    /// power, and the leader loses its disk.
    pub(crate) fn maybe_crash_after_reassignment(
        &mut self,
        leader: BrokerId,
    ) -> Result<(), Violation> {
        let should_crash =
            self.swarm.crashes_after_reassignment && !self.healed && self.random.percent(40);
        if !should_crash {
            return Ok(());
        }
        // If topics may have two replicas, such a topic could be in the middle of its creation.
        let all_have_three = self.swarm.disk_losses || !self.has_metadata_log();
        if all_have_three && self.may_lose_disk(leader) {
            self.lose_disk(leader)?;
        }
        for at in 0..self.nodes.len() {
            let id = self.nodes[at].id;
            self.crash_and_restart(id, Crash::PowerLoss);
        }
        Ok(())
    }

    /// A node loses its disk with everything on it, and comes back with an empty one.
    pub(crate) fn lose_disk(&mut self, id: BrokerId) -> Result<(), Violation> {
        if self.node(id).is_start_scheduled {
            return Ok(());
        }
        self.crash_and_restart(id, Crash::PowerLoss);
        let now = self.schedule.now();
        self.trace.note(now, || format!("{id} loses its disk"));
        if self.swarm.production {
            let directory = self.node(id).directory();
            self.catalog.wiped.extend(directory);
            self.catalog.lose_sole_replicas(id);
            self.is_quorum_incomplete = true;
        }
        self.node(id).lose_disk();
        if self.has_metadata_log() {
            return Ok(()); // The node rejoins, and the controller detects the lost replicas.
        }
        self.catalog.on_disk_lost(id);
        self.broadcast_metadata()
    }

    /// A node is stopped, and an operator deletes the folders of one topic.
    fn lose_folders(&mut self, id: BrokerId) {
        let topics = self
            .node(id)
            .image()
            .into_iter()
            .flat_map(|image| image.topics());
        let topics: Vec<_> = topics.map(|topic| topic.name.clone()).collect();
        let Some(topic) = self.random.pick(&topics) else {
            return;
        };
        self.crash_and_restart(id, Crash::Kill);
        let result = self.node(id).lose_folders(topic);
        let now = self.schedule.now();
        self.caches.note_loss(id, now);
        self.trace.note(now, || {
            format!("{id} loses the folders of {topic}: {result:?}")
        });
    }

    /// Occasionally delivers a timed-out join request after its retry. That costs the node its
    /// replica of the metadata log, so it is done only where the node is not a voter.
    pub(crate) fn maybe_repeat_join(
        &mut self,
        from: BrokerId,
        to: BrokerId,
        message: &ControlMessage,
    ) {
        let is_join = matches!(message, ControlMessage::Ask { question: request, .. } if matches!(request.ask, Some(ControllerCommand::Join(_))));
        let is_observer = self.swarm.production && self.swarm.nodes == 2;
        if is_join && is_observer && !self.healed && self.random.percent(30) {
            let (delay, message) = (self.random.between(500_000, 2_000_000), message.clone());
            self.schedule
                .after(delay, Event::Control { from, to, message });
        }
    }

    /// A disk has little room left for a while.
    fn fill_disk(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        let free = self.random.below(FREE_BYTES_MAX);
        self.trace
            .note(now, || format!("{id} has {free} bytes left on its disk"));
        let free = usize::try_from(free).expect("it is small");
        self.node(id).disk().set_free_bytes(Some(free));
        let delay = self.random.between(1_000, FULL_US_MAX);
        self.schedule.after(delay, Event::FreeDiskSpace(id));
    }

    /// A replica is damaged, or a disk hangs or is short of space for long enough to be noticed.
    fn degrade_disk(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        let delay = self
            .random
            .between(100_000, DEGRADED_US_MAX / self.swarm.clock_speedup);
        if self.random.percent(30) {
            self.damage_replica(id);
        } else if self.random.percent(50) {
            self.trace
                .note(now, || format!("the disk of {id} hangs for {delay} us"));
            self.hung.insert(id, Tick(now.0 + delay));
        } else {
            self.trace
                .note(now, || format!("{id} is short of space for {delay} us"));
            self.node(id).set_low_space(LowSpace::Everywhere, now);
            self.schedule.after(delay, Event::FreeDiskSpace(id));
        }
    }

    fn cut_network(&mut self, id: BrokerId, all: &[BrokerId]) {
        let now = self.schedule.now();
        if self.random.percent(50) {
            self.trace.note(now, || format!("{id} is cut off"));
            self.network.isolate(id, all);
        } else if let Some(&to) = self.random.pick(all) {
            self.trace.note(now, || format!("{id} does not reach {to}"));
            self.network.cut(id, to);
        }
    }

    /// Crashes a node and schedules its restart.
    pub(crate) fn crash_and_restart(&mut self, id: BrokerId, crash: Crash) {
        if self.node(id).is_start_scheduled {
            return;
        }
        self.stop(id, crash);
        let delay_max = if self.random.percent(50) {
            30_000
        } else {
            1_000_000
        };
        let delay = self.random.between(1_000, delay_max);
        self.schedule.after(delay, Event::Start(id));
        // Sometimes the power fails again during recovery.
        if self.swarm.power_cuts && !self.healed && self.random.percent(30) {
            let after = self.random.below(CUT_AFTER_MAX);
            self.node(id).disk().cut_power_after(after);
        }
    }

    /// Cuts the power of several nodes at once, for long enough that they are considered dead.
    pub(crate) fn black_out(&mut self, nodes: &[BrokerId]) {
        for &id in nodes {
            if !self.healed && !self.node(id).is_start_scheduled {
                self.stop(id, Crash::PowerLoss);
                let delay = self.random.between(OUTAGE_US_MAX / 3, OUTAGE_US_MAX);
                self.schedule.after(delay, Event::Start(id));
            }
        }
    }

    /// Crashes a node. The caller schedules its restart.
    pub(crate) fn stop(&mut self, id: BrokerId, crash: Crash) {
        let now = self.schedule.now();
        self.nodes[Self::index(id)].mark_sole_voter(&mut self.trace, now);
        self.trace
            .note(now, || format!("{id} goes down: {crash:?}"));
        self.crashes += 1;
        self.note_caught_up_replicas(id);
        if crash == Crash::PowerLoss || self.node(id).disk().is_off() {
            self.caches.note_loss(id, now);
            self.note_gaps_of_discarded_logs(id);
        }
        self.node(id).crash(crash);
        self.node(id).is_start_scheduled = true;
        // A machine that loses power resets no connections, and a quick restart may go unnoticed.
        if crash == Crash::Kill && self.random.percent(70) {
            for at in 0..self.nodes.len() {
                let at = self.nodes[at].id;
                for delay in self.network.delivery_delays(id, at, &mut self.random) {
                    self.schedule
                        .after(delay, Event::ConnectionReset { at, peer: id });
                }
            }
        }
    }

    /// Stops injecting faults, and repairs the network and the disks.
    pub(crate) fn heal(&mut self) {
        let now = self.schedule.now();
        self.trace.note(now, || "healed".to_owned());
        self.healed = true;
        self.network.heal();
        self.hung.clear();
        let ids: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        for id in ids {
            self.node(id).disk().cancel_power_cut();
            self.node(id).free_disk_space(now);
        }
    }
}
