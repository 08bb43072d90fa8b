//! The goals that protect data: nodes that leave, missing replicas, full disks and racks.

use std::cmp::Reverse;

use crate::input::disk_bytes;
use crate::layout::{Layout, Transfer};
use crate::{Disk, Goal, Mobility, NodeState, Obstacle};

impl Layout<'_> {
    /// Moves all replicas off the dead nodes or the draining ones, as `goal` says.
    pub(crate) fn evacuate(&mut self, goal: Goal) {
        for node in 0..self.nodes.len() {
            let reason = match self.nodes[node].state {
                NodeState::Dead => Goal::DeadNode,
                NodeState::Draining { .. } => Goal::DrainingNode,
                NodeState::Up | NodeState::Cordoned | NodeState::Unavailable => continue,
            };
            if reason != goal {
                continue;
            }

            for partition in self.largest_first(node) {
                if let Err(obstacle) = self.evacuate_replica(partition, node, goal) {
                    self.note(obstacle);
                }
            }
        }
    }

    fn evacuate_replica(
        &mut self,
        partition: usize,
        from: usize,
        goal: Goal,
    ) -> Result<(), Obstacle> {
        let id = self.nodes[from].id;
        match self.partitions[partition].mobility {
            Mobility::Offline => return Err(Obstacle::Offline(id)),
            Mobility::Reassigning => return Err(Obstacle::Reassigning(id)),
            Mobility::Free | Mobility::Moving => {}
        }

        if let Some(to) = self.best_target(partition, Some(from), goal) {
            self.apply(
                Transfer {
                    partition,
                    from,
                    to,
                },
                goal,
            );
        } else if self.may_drop_replica(partition, from) {
            self.change(partition, goal, |nodes| nodes.retain(|&node| node != from));
        } else {
            return Err(Obstacle::NoSpareNode(id));
        }
        Ok(())
    }

    /// A replica is dropped only on request, and only if every remaining node has one. A node that
    /// is merely restarting, or short of space, is no reason.
    fn may_drop_replica(&self, partition: usize, from: usize) -> bool {
        let holders = &self.partitions[partition].nodes;
        let remains = |&node: &usize| {
            matches!(
                self.nodes[node].state,
                NodeState::Up | NodeState::Unavailable
            )
        };
        self.nodes[from].state == NodeState::Draining { may_shrink: true }
            && !self.targets.is_empty()
            && (0..self.nodes.len())
                .filter(remains)
                .all(|node| holders.contains(&node))
    }

    /// Raises replication factors to the minimum that an operator has requested.
    pub(crate) fn add_requested_replicas(&mut self) {
        for partition in 0..self.partitions.len() {
            let wanted = self.cluster.topics[self.partitions[partition].topic].replicas_min;
            while self.partitions[partition].nodes.len() < wanted {
                let target = match self.partitions[partition].mobility {
                    Mobility::Free => self.best_target(partition, None, Goal::ReplicationFactor),
                    Mobility::Offline => None,
                    Mobility::Moving | Mobility::Reassigning => break,
                };
                let Some(to) = target else {
                    self.note(Obstacle::TooFewReplicas);
                    break;
                };
                self.change(partition, Goal::ReplicationFactor, |nodes| nodes.push(to));
            }
        }
    }

    /// Moves the largest replicas off disks that are too full. Racks suffer only if nothing else
    /// helps.
    pub(crate) fn relieve_disks(&mut self) {
        for node in 0..self.nodes.len() {
            if !self.is_running(node) || !self.is_too_full(node) {
                continue;
            }

            self.relieve_disk(node, Self::keeps_racks);
            self.relieve_disk(node, |_, _| true);
            if self.is_too_full(node) {
                self.note(Obstacle::FullDisk(self.nodes[node].id));
            }
        }
    }

    fn relieve_disk(&mut self, from: usize, is_acceptable: fn(&Self, Transfer) -> bool) {
        for partition in self.largest_first(from) {
            let assignment = &self.partitions[partition];
            if !self.is_too_full(from) || disk_bytes(assignment.bytes) == 0 {
                return;
            }

            if assignment.mobility == Mobility::Free
                && let Some(to) = self.best_target(partition, Some(from), Goal::FullDisk)
                && self.has_room(partition, to)
                && let transfer = (Transfer {
                    partition,
                    from,
                    to,
                })
                && is_acceptable(self, transfer)
            {
                self.apply(transfer, Goal::FullDisk);
            }
        }
    }

    fn is_too_full(&self, node: usize) -> bool {
        let load = &self.nodes[node];
        let is_above = |disk: Disk| disk.used > disk.bytes_at(self.cluster.disk_percent_max);
        load.planned_disk().is_some_and(is_above) && !load.is_light()
    }

    /// Spreads each partition over the racks. While racks are being introduced, and some node has
    /// none yet, it is too early to tell where replicas belong.
    pub(crate) fn repair_racks(&mut self) {
        let mut nodes = self.cluster.nodes.iter().enumerate();
        if nodes.any(|(position, node)| node.rack.is_none() && self.is_running(position)) {
            return;
        }

        for partition in 0..self.partitions.len() {
            while let Some(transfer) = self.rack_repair(partition) {
                self.apply(transfer, Goal::Racks);
            }
        }
    }

    fn rack_repair(&self, partition: usize) -> Option<Transfer> {
        let holders = self.partitions[partition].nodes.iter().copied();
        let from = holders
            .filter(|&node| self.is_running(node))
            .max_by_key(|&node| self.crowding(partition, node, Some(node)))?;
        let in_same_rack = self.in_rack(partition, from, Some(from));
        if in_same_rack == 0 {
            return None;
        }

        let targets = self.targets.iter();
        targets
            .filter(|&&to| self.in_rack(partition, to, Some(from)) < in_same_rack)
            .map(|&to| Transfer {
                partition,
                from,
                to,
            })
            .filter(|&transfer| self.allows(transfer))
            .min_by_key(|transfer| self.crowding(partition, transfer.to, Some(from)))
    }

    /// The node on which a new replica serves the lower goals best. Only an operator's request can
    /// give a rack a quorum.
    fn best_target(&self, partition: usize, leaving: Option<usize>, goal: Goal) -> Option<usize> {
        let assignment = &self.partitions[partition];
        let is_requested = matches!(goal, Goal::DrainingNode | Goal::ReplicationFactor);
        let fits = |node| {
            let disk = self.disk_for(partition, node);
            disk.is_none_or(|disk| disk.fits(assignment.bytes)) || self.has_room(partition, node)
        };
        let targets = self.targets.iter().copied();
        targets
            .filter(|node| !assignment.nodes.contains(node) && fits(*node))
            .filter(|&node| is_requested || !self.gives_rack_quorum(partition, node, leaving))
            .min_by_key(|&node| {
                (
                    !self.has_room(partition, node),
                    self.crowding(partition, node, leaving),
                )
            })
    }

    /// Whether a replica on `to` would let one rack commit by itself, which none could before. The
    /// loss of that rack would then cost acknowledged records. One of two replicas commits alone
    /// when its partner is down, so a second replica in its rack is no worse than none.
    fn gives_rack_quorum(&self, partition: usize, to: usize, leaving: Option<usize>) -> bool {
        let holders = &self.partitions[partition].nodes;
        let is_quorum = |replicas: usize| 2 * replicas > holders.len();
        let has_quorum = |&node: &usize| is_quorum(self.in_rack(partition, node, None));
        holders.len() > 2
            && is_quorum(self.in_rack(partition, to, leaving) + 1)
            && !holders.iter().any(has_quorum)
    }

    /// Orders nodes by how badly they suit the partition, goal by goal.
    fn crowding(&self, partition: usize, node: usize, leaving: Option<usize>) -> impl Ord + use<> {
        let (assignment, load) = (&self.partitions[partition], &self.nodes[node]);
        (
            self.in_rack(partition, node, leaving),
            load.replicas.of_topic[assignment.topic],
            if assignment.bytes > 0 { load.bytes } else { 0 },
            load.replicas.all.len(),
        )
    }

    fn is_running(&self, node: usize) -> bool {
        matches!(self.nodes[node].state, NodeState::Up | NodeState::Cordoned)
    }

    fn largest_first(&self, node: usize) -> Vec<usize> {
        let mut partitions = Vec::from_iter(self.nodes[node].replicas.all.iter().copied());
        partitions.sort_by_key(|&partition| Reverse(self.partitions[partition].bytes));
        partitions
    }
}
