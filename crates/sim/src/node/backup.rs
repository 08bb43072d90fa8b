//! Copies of a node's disk, used to restore it later or to inspect what is durable now.

use std::collections::BTreeMap;

use thalweg_cluster::committed;
use thalweg_cluster::rollback::StoredHistory;
use thalweg_log::disk::SimDisk;
use thalweg_log::disk::sim::PowerCut;
use thalweg_model::{LeaderEpoch, Offset, ReplicaId, Tick, TopicPartition};

use super::SimNode;
use super::damage::Flipped;
use crate::oracle::{ReplicaContents, batch_id};

/// An older state of a node's disk.
#[derive(Debug)]
pub(super) struct Backup {
    disk: SimDisk,
    history: Option<StoredHistory>,
    flipped: Flipped,
}

/// The Raft state of a node's replicas.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaStates {
    /// The current term of each replica.
    pub(crate) terms: BTreeMap<TopicPartition, LeaderEpoch>,
    /// The partitions in which this node's replica needs no other one to commit.
    pub(crate) sole_voter_of: Vec<TopicPartition>,
}

impl SimNode {
    pub(crate) fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    /// Copies the disk. The copy of a running node contains an arbitrary part of the unsynced
    /// writes.
    pub(crate) fn back_up(&mut self) {
        // Restoring a damaged journal would amount to losing the disk.
        if self.has_flipped_journal {
            return;
        }

        let disk = self.disk.fork();
        if self.is_up() {
            disk.crash(self.random.roll());
        }
        self.backup = Some(Backup {
            disk,
            history: self
                .profile
                .as_ref()
                .and_then(|profile| profile.history.clone()),
            flipped: self.flipped.clone(),
        });
    }

    /// Restores the stopped node from its backup. The backup is kept, so a later restore goes
    /// further back.
    pub(crate) fn restore(&mut self) {
        let is_copy = self.random.percent(50);
        self.restore_as(is_copy);
    }

    /// Restores by copying files (`is_copy`), which the node can detect, or by reverting the
    /// volume, which it cannot.
    pub(crate) fn restore_as(&mut self, is_copy: bool) {
        if let (Some(backup), Some(profile)) = (&self.backup, &mut self.profile) {
            self.disk = backup.disk.fork();
            self.disk.cancel_power_cut();
            self.disk.set_free_bytes(None);
            self.flipped.clone_from(&backup.flipped);
            let history = backup.history.clone();
            profile.history = history.map(|history| StoredHistory {
                is_copy,
                has_stayed_mounted: false,
                ..history
            });
        }
    }

    /// As [`Self::restore_as`], but the disk that is replaced becomes the backup.
    pub(crate) fn swap_with_backup(&mut self, is_copy: bool) {
        let older = self.backup.take();
        self.back_up();
        let replaced = std::mem::replace(&mut self.backup, older);
        self.restore_as(is_copy);
        self.backup = replaced;
    }

    /// Restores only the stopped node's history file, as if no later one had been saved.
    pub(crate) fn restore_history(&mut self) {
        if let (Some(backup), Some(profile)) = (&self.backup, &mut self.profile) {
            profile.history.clone_from(&backup.history);
        }
    }

    /// From now on, other nodes may prove that this one was rolled back.
    pub(crate) fn expect_rollback(&mut self) {
        self.forget_trusted();
        for profile in self.profiles() {
            (profile.was_restored, profile.has_stored_proof) = (true, false);
        }
    }

    /// The current state of the node's replicas, or their state when it went down.
    pub(crate) fn replica_states(&self) -> ReplicaStates {
        let Some(shard) = self.running.as_ref().map(|running| &running.shard) else {
            return self.last_replica_states.clone();
        };

        let mut states = ReplicaStates::default();
        for (group, spec) in shard.partitions() {
            let partition = spec.topic_partition();
            let term = shard.log_end(group).map(|end| (partition, end.term.into()));
            states.terms.extend(term);
            states
                .sole_voter_of
                .extend(shard.commits_alone(group).then_some(partition));
        }
        states
    }

    /// The batches that a replica would have after a power loss now, committed or not. None if it
    /// is damaged.
    pub(crate) fn durable_contents(
        &self,
        partition: TopicPartition,
        id: ReplicaId,
    ) -> Option<ReplicaContents> {
        let disk = self.disk.fork();
        disk.restart(PowerCut::LosesUnsynced);
        disk.cancel_power_cut();
        disk.set_free_bytes(None);
        let mut shard = self.open(&disk, 0, self.clock(Tick(0))).ok()?;
        if self.flipped.contains_key(&(partition, id)) || shard.is_damaged(partition, id) {
            return None;
        }
        let Some((group, _)) = shard
            .local_replica(partition)
            .filter(|&(_, held)| held == id)
        else {
            return Some(ReplicaContents::default());
        };

        shard.assume_committed(group);
        let mut held = ReplicaContents {
            start: i64::try_from(shard.replica_gauges(group)?.log_start).ok()?,
            batches: BTreeMap::new(),
        };
        let mut from = Offset::new(held.start);
        loop {
            let batches = committed::next(&mut shard, group, from);
            let batches = batches.expect("an intact replica can be read");
            let Some(last) = batches.last() else {
                return Some(held);
            };
            from = last.header().next_offset();
            let ids = (batches.iter())
                .filter_map(|batch| Some((batch.header().base_offset, batch_id(batch)?)));
            held.batches.extend(ids);
        }
    }
}
