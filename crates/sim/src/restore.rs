//! Stale disks: a node is restarted from an older copy of its disk (ADR 0047).
//!
//! The copy is taken at any moment, from a stopped or a running node, and restored at any later
//! one. Only restores that would destroy the last copy of records are excluded: that of the
//! metadata log's sole voter, and any while the cluster recovers from another disk fault.

use std::collections::BTreeMap;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_log::disk::SimDisk;
use thalweg_model::{BrokerId, LeaderEpoch, LogIndex, Offset, Term, TopicPartition};
use thalweg_replica::{Conflicts, Shard};

use crate::node::{Crash, ReplicaStates, SimNode};
use crate::violation::Violation;
use crate::world::{Event, World};

/// The maximum time that another node is isolated, so that every commit needs the node that was
/// backed up.
const CUT_OFF_US_MAX: u64 = 3_000_000;

/// The time from the end of the faults until the operator gives up a bypassed node.
const GIVE_UP_AFTER_US: u64 = 20_000_000;

/// How long a node stays stopped when it is given up.
const GIVEN_UP_STOP_US: u64 = 1_000_000;

/// A restored node that has not caught up yet.
#[derive(Debug)]
pub(crate) struct Restore {
    node: BrokerId,
    /// The term that each of its replicas had reached. A leader of an earlier one may not know
    /// what the node has acknowledged.
    terms: BTreeMap<TopicPartition, LeaderEpoch>,
    /// The end offset and last entry of each of its partitions, from the first leader that was
    /// seen. The high watermark would leave out records whose acknowledgements are in flight.
    catch_up_targets: BTreeMap<TopicPartition, (u64, (Term, LogIndex))>,
}

impl World {
    /// Checks a node's warning. A false report of divergence makes operators recover a healthy cluster.
    pub(crate) fn check_divergence(&self, id: BrokerId, warning: &str) -> Result<(), Violation> {
        if self.restores == 0 && warning.contains("has diverged") && !self.has_lost_grants(id) {
            let rule = "only a restored disk makes replicas diverge";
            return Err(Violation::new(rule, format!("node {id}: {warning}")));
        }
        Ok(())
    }

    /// Whether a node has diverged replicas, and has lost the grant of each.
    fn has_lost_grants(&self, id: BrokerId) -> bool {
        self.nodes[Self::index(id)].shard().is_some_and(|shard| {
            let mut diverged = shard.diverged().filter_map(|it| shard.partition_of(it));
            shard.diverged().next().is_some()
                && diverged.all(|partition| self.grants.explain_divergence(partition, id))
        })
    }

    /// Copies a node's disk, or restores the copy.
    pub(crate) fn back_up_or_restore(&mut self, id: BrokerId, all: &[BrokerId]) {
        self.is_quorum_incomplete |= self.nodes.iter().any(SimNode::replaces_own_voter);
        self.is_quorum_incomplete &= !self.has_complete_quorum();
        let is_sole_voter =
            (self.node(id).replica_states().sole_voter_of).contains(&METADATA_PARTITION);
        if !self.node(id).has_backup() || self.random.percent(10) {
            self.back_up(id, all);
        } else if !is_sole_voter && self.may_restore_disk() {
            self.restore(id);
        }
    }

    fn back_up(&mut self, id: BrokerId, all: &[BrokerId]) {
        let now = self.schedule.now();
        if self.random.percent(50) {
            self.crash_and_restart(id, Crash::Kill);
        }
        self.trace.note(now, || format!("{id} is backed up"));
        if self.node(id).is_up() {
            self.note_gaps_of_discarded_logs(id);
        }
        self.node(id).back_up();

        if let Some(&other) = self.random.pick(all).filter(|&&other| other != id) {
            self.trace.note(now, || format!("{other} is cut off"));
            self.network.isolate(other, all);
            let delay = self.random.between(100_000, CUT_OFF_US_MAX);
            self.schedule.after(delay, Event::HealNetwork);
        }
    }

    fn restore(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        self.trace.note(now, || format!("{id} is restored"));
        self.begin_rollback(id);
        self.crash_and_restart(id, Crash::Kill);
        self.node(id).restore();
        self.restores += 1;

        // Give the replicas that are furthest behind a chance to elect each other.
        if self.random.percent(50)
            && let Some(leader) = self.random_leader()
        {
            self.crash_and_restart(leader, Crash::Kill);
            self.network.reconnect_all();
        }
    }

    /// Prepares the checks for a node that is about to lose its newest data.
    pub(crate) fn begin_rollback(&mut self, id: BrokerId) {
        let ReplicaStates {
            terms,
            sole_voter_of,
        } = self.node(id).replica_states();

        // Records that a sole voter has committed are on no other disk.
        self.catalog.lose_sole_replicas(id);
        for partition in sole_voter_of.into_iter().chain(self.elected_on(id)) {
            self.catalog.mark_lost(partition);
        }

        self.node(id).expect_rollback();
        self.restore = Some(Restore {
            node: id,
            terms,
            catch_up_targets: BTreeMap::new(),
        });
    }

    /// After an unclean election, a partition's log may never be as long again.
    pub(crate) fn forget_catch_up_target(&mut self, partition: TopicPartition) {
        if let Some(restore) = &mut self.restore {
            restore.catch_up_targets.remove(&partition);
        }
    }

    pub(crate) fn is_being_restored(&self, id: BrokerId) -> bool {
        let restore = self.restore.as_ref();
        restore.is_some_and(|restore| restore.node == id)
            || self.swarm.is_drill && self.restores > 0
    }

    /// Called when a node becomes leader. If it lacks committed records under the second condition
    /// of ADR 0047, the partition is marked lost: the restored node voted without any witness, and
    /// had reached no node that has those records. Any other loss violates an invariant.
    pub(crate) fn allow_unwitnessed_loss(&mut self, leader: BrokerId, partition: TopicPartition) {
        let Some(restored) = self.restore.as_ref().map(|restore| restore.node) else {
            return;
        };
        let reached = self.node(restored).trusted_after(partition).cloned();
        let Some(reached) = reached.filter(|_| self.catalog.exists(partition)) else {
            return;
        };

        let committed = if partition == METADATA_PARTITION {
            self.catalog.applied.value()
        } else {
            let watermarks = self.oracle.known_watermarks(partition);
            watermarks.into_values().max().unwrap_or(0)
        };
        let mut witnesses = reached.into_iter().chain([leader]);
        if witnesses.all(|id| {
            let end = self.node(id).log_end(partition);
            end.is_none_or(|(end, _)| end < committed.unsigned_abs())
                || partition == METADATA_PARTITION && self.has_other_metadata(id)
        }) {
            let now = self.schedule.now();
            self.trace.note(now, || {
                format!("{partition} loses records, because {restored} had no witness")
            });
            self.has_unwitnessed_loss = true;
            self.has_lost_metadata |= partition == METADATA_PARTITION;
            self.catalog.mark_lost(partition);
        }
    }

    /// The leader epoch in which a node's log has the last metadata record that any node has applied.
    pub(crate) fn epoch_at_applied(&self, id: BrokerId) -> Option<LeaderEpoch> {
        let shard = self.nodes[Self::index(id)].shard()?;
        let (group, _) = shard.local_replica(METADATA_PARTITION)?;
        shard.epoch_of_record(
            group,
            Offset::new((self.catalog.applied.value() - 1).max(0)),
        )
    }

    /// Whether a node's log is long enough only by the uncommitted records of a deposed leader.
    fn has_other_metadata(&self, id: BrokerId) -> bool {
        let epochs = self.epoch_at_applied(id).zip(self.catalog.applied_epoch);
        epochs.is_some_and(|(own, committed)| own < committed)
    }

    fn is_operator_due(&self) -> bool {
        let healed_us = self.schedule.now().0.saturating_sub(self.swarm.work_us);
        self.ending && healed_us >= GIVE_UP_AFTER_US
    }

    /// The partitions for which the operator holds an unclean election, because a restored voter waits
    /// for a learner. That has the longest log, which names it as the only voter, or adds a voter.
    pub(crate) fn held_by_learners(&self) -> Vec<TopicPartition> {
        if !self.is_operator_due() {
            return Vec::new();
        }
        let holds = |shard: &Shard<SimDisk>, partition| {
            let (group, _) = shard.local_replica(partition)?;
            let end = shard.log_end(group).filter(|it| it.is_learner)?;
            let voters = end.voters.iter().filter_map(|it| shard.node_of(group, *it));
            let voters = Vec::from_iter(voters.map(|node| &self.nodes[Self::index(node)]));
            let mut ends = voters.iter().filter_map(|it| it.replica_end(partition));
            Some(
                voters.iter().any(|it| it.was_restored())
                    && ends.all(|it| it.last < end.last)
                    && (end.voters.len() == 1 || shard.gains_voters(group)),
            )
        };
        let mut stopped = self.awaiting_election();
        stopped.retain(|&partition| {
            let mut shards = self.nodes.iter().filter_map(SimNode::shard);
            shards.any(|shard| holds(shard, partition) == Some(true))
        });
        stopped
    }

    /// Stops a node, gives it up and starts it again, if it has diverged because a restored node
    /// voted without reaching it. Such a node cannot know whether its conflicting records were
    /// committed, so it waits for an operator. No record is exempted from the checks.
    pub(crate) fn give_up_if_bypassed(&mut self, id: BrokerId) {
        let now = self.schedule.now();
        let is_due = self.is_operator_due();
        let Some(shard) = self.nodes[Self::index(id)].shard().filter(|_| is_due) else {
            return;
        };

        // The restore may be long ago, because another node's backup can prove it again.
        let mut others = self.nodes.iter().filter(|node| node.id != id);
        let is_bypassed = shard.conflicts() == Conflicts::Keep
            && others.any(|it| it.was_restored() && it.has_bypassed(id));
        let has_diverged = shard
            .diverged()
            .filter_map(|group| shard.partition_of(group))
            .any(|partition| !self.catalog.lost.contains(&partition));
        if !is_bypassed || !has_diverged || !self.bypassed_given_up.insert(id) {
            return;
        }

        self.stop(id, Crash::Kill);
        self.trace.note(now, || format!("{id} is given up"));
        for survivor in Vec::from_iter(self.nodes.iter().map(|node| node.id)) {
            self.give_up(survivor, id);
        }
        self.schedule.after(GIVEN_UP_STOP_US, Event::Start(id));
    }

    pub(crate) fn continue_restore(&mut self, id: BrokerId) {
        if let Some(mut restore) = self.restore.take_if(|restore| restore.node == id)
            && !self.has_caught_up(&mut restore)
        {
            self.restore = Some(restore);
        }
    }

    /// Whether all replicas of the restored node's partitions have caught up.
    fn has_caught_up(&mut self, restore: &mut Restore) -> bool {
        let id = restore.node;
        let mut partitions = self.catalog.user_partitions();
        partitions.extend(self.catalog.metadata_partition());

        let mut is_reached = self.node(id).applied().is_some();
        for partition in partitions {
            let nodes = self.catalog.nodes_of(partition);
            if !nodes.contains(&id) || nodes == [id] {
                continue;
            }

            let leaders = self.nodes.iter().filter_map(|node| {
                let (epoch, _) = node.epoch_and_isr_size(partition)?;
                Some((epoch, node.log_end(partition)?))
            });
            let term = restore.terms.get(&partition).copied();
            let Some((_, end)) = leaders.max().filter(|&(epoch, _)| Some(epoch) >= term) else {
                is_reached = false;
                continue;
            };

            let (offset, entry) = *restore.catch_up_targets.entry(partition).or_insert(end);
            let has_all = |node: &SimNode| {
                node.high_watermark(partition) >= Some(offset)
                    && (node.log_end(partition)).is_some_and(|(_, last)| last >= entry)
            };
            is_reached &= !self.catalog.reassigning().contains(&partition)
                && nodes.into_iter().all(|node| has_all(self.node(node)));
        }
        is_reached
    }
}
