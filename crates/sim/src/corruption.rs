//! Injects bit flips into segments, sidecars and the journal, and lets nodes repair or replace the
//! damaged replicas (ADR 0051).
//!
//! A bit flips while its node is down, and only where other replicas have the records. A replica
//! may also be marked corrupt without real damage, which simulates damage that cannot be repaired
//! in place.

use thalweg_model::{BrokerId, TopicPartition};

use crate::node::Crash;
use crate::violation::Violation;
use crate::world::World;

/// The cause recorded for replicas that are marked corrupt without real damage.
const INJECTED: &str = "a sector cannot be read";

impl World {
    /// Checks that intact and repaired replicas report no damage. A false alarm would cost a
    /// healthy replica.
    pub(crate) fn scrub(&mut self) -> Result<(), Violation> {
        match self.nodes.iter_mut().find_map(|node| node.scrub(INJECTED)) {
            Some(detail) => Err(Violation::new("intact replicas show no damage", detail)),
            None => Ok(()),
        }
    }

    /// A replica with a flipped bit may have become a sole voter, and so have the only copy of its last
    /// records. If a start cannot open it, the partition needs an unclean election.
    pub(crate) fn lose_flipped_sole_voters(
        &mut self,
        id: BrokerId,
        led_alone: Vec<TopicPartition>,
    ) {
        let node = &self.nodes[Self::index(id)];
        for partition in led_alone.into_iter().filter(|_| !self.swarm.unclean) {
            let mut damaged = node.shard().into_iter().flat_map(|it| it.damaged());
            if damaged.any(|it| it.partition == partition && node.has_flip(partition, it.replica)) {
                let line = || format!("{id} had led {partition} alone, and cannot open it");
                self.trace.note(self.schedule.now(), line);
                self.catalog.mark_lost(partition);
            }
        }
    }

    /// Marks the node's replica of a random replicated partition as corrupt.
    pub(crate) fn damage_replica(&mut self, id: BrokerId) {
        let mut partitions = self.catalog.partitions();
        partitions.retain(|&partition| {
            let nodes = self.catalog.nodes_of(partition);
            // If two replicas of one partition are damaged, neither is replaced.
            let is_intact = self
                .nodes
                .iter()
                .all(|node| !node.damaged().contains(&partition));
            nodes.len() > 1 && nodes.contains(&id) && is_intact
        });

        if let Some(&partition) = self.random.pick(&partitions) {
            let now = self.schedule.now();
            self.trace
                .note(now, || format!("{id} finds damage in {partition}"));
            self.node(id).mark_corrupt(partition, INJECTED);
        }
    }

    /// A node goes down, and a bit flips in its journal or in the files of one replica.
    pub(crate) fn flip_bit(&mut self, all: &[BrokerId]) -> Option<()> {
        let mut running = all.to_vec();
        running.retain(|&id| self.node(id).is_up());
        let (mut disks, mut replicas) = (running.clone(), Vec::new());
        disks.retain(|&id| self.may_lose_disk(id));
        for partition in self.catalog.partitions() {
            let nodes = running
                .iter()
                .filter(|&&id| self.may_lose_replica(partition, id));
            let written = nodes.filter(|&&id| {
                let node = self.nodes.iter().find(|node| node.id == id);
                node.and_then(|node| node.high_watermark(partition)) > Some(0)
            });
            replicas.extend(written.map(|&id| (id, partition)));
        }

        let (id, location) = if self.random.percent(30) {
            let id = *self.random.pick(&disks)?;
            // A damaged last block looks like a torn one, so the node may be rolled back by it.
            self.begin_rollback(id);
            self.crash_and_restart(id, Crash::PowerLoss);
            (id, self.node(id).flip_in_journal()?)
        } else {
            let (id, partition) = *self.random.pick(&replicas)?;
            let target = self.node(id).flip_target(partition)?;
            self.crash_and_restart(id, Crash::Kill);
            (id, self.node(id).flip_in_replica(&target)?)
        };

        self.flips += 1;
        let now = self.schedule.now();
        self.trace
            .note(now, || format!("a bit flips on {id} in {location}"));
        Some(())
    }

    /// Simulates a node's handling of damage: it scrubs occasionally, repairs in place from intact
    /// copies on reachable nodes, and otherwise requests a replacement replica.
    pub(crate) fn handle_damage(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        for partition in self.node(id).damaged() {
            let others = self.catalog.nodes_of(partition);
            if others == [id] && self.node(id).has_flipped(partition) {
                // After a reassignment, the damaged replica is the only one.
                self.catalog.mark_lost(partition);
            }
            if self.node(id).has_flipped(partition) {
                if !self.random.percent(5) {
                    continue;
                }
                self.repair(id, partition);
            }

            if self.node(id).corrupt().contains(&partition) {
                let others = self
                    .nodes
                    .iter()
                    .filter(|peer| peer.id != id && peer.considers_alive(id));
                let ends: Vec<_> = others
                    .filter_map(|other| other.replica_end(partition))
                    .collect();
                self.node(id).request_replacement(partition, &ends, now);
            }
        }
    }

    fn repair(&mut self, id: BrokerId, partition: TopicPartition) {
        let (damage, is_complete) = self.node(id).find_damage(partition);
        let mut sources = self.catalog.nodes_of(partition);
        sources.retain(|&peer| peer != id && self.node(id).considers_alive(peer));

        let (mut bytes, mut is_any_left) = (0, !is_complete);
        for found in damage {
            let mut copies = Vec::new();
            for record in &found.damaged {
                let mut sources = sources.iter();
                let copy =
                    sources.find_map(|&peer| self.node(peer).read_intact_entry(partition, record));
                is_any_left |= copy.is_none();
                copies.extend(copy.map(|batches| (*record, batches)));
            }
            bytes += copies
                .iter()
                .map(|(_, batches)| batches.len())
                .sum::<usize>();
            is_any_left |= !self.node(id).overwrite(partition, &found, copies);
        }
        if !is_any_left {
            self.node(id).note_intact(partition, bytes);
        }
    }
}

/// A node rebuilds damaged derived files, which would hide that a crash has damaged one. So a
/// warning about such a file is a violation, unless the damage was injected.
pub(crate) fn check_warning(warning: &str) -> Result<(), Violation> {
    if warning.contains("damaged or missing") {
        let rule = "a crash damages no file that the manifest refers to";
        return Err(Violation::new(rule, warning.to_owned()));
    }
    Ok(())
}
