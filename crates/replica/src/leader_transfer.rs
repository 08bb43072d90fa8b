//! Leadership transfer: the leader stops proposing, waits until its entries are committed, and has
//! another replica campaign. Appends that arrive meanwhile wait, and are rejected once the other
//! replica leads.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{Now, ReplicaId, Tick};

use crate::Shard;
use crate::limits::LEADER_TRANSFER_MS_MAX;
use crate::partition::{Replica, Role};

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderTransfer {
    pub(crate) to: ReplicaId,
    /// Batches accepted before the transfer began, which are still proposed.
    pub(crate) batches_left: usize,
    /// When the leader resumes if the target has not taken over.
    pub(crate) deadline: Tick,
}

impl<D: Disk> Shard<D> {
    /// Transfers leadership to `to`, or to the first caught-up voter if `to` is `None`. Returns
    /// false if no replica is eligible.
    pub fn transfer_leadership(&mut self, group: GroupId, to: Option<ReplicaId>, now: Now) -> bool {
        let links = &self.links;
        let Some(replica) = self.replicas.get_mut(&group) else {
            return false;
        };

        // An unhealthy node gets leadership only from one that is also unhealthy or is shutting
        // down.
        let allows_unhealthy = to.is_none() || links.own_disk_problem.is_some();
        let healthy = replica.successor(to, |id| replica.is_healthy(links, id));
        let any =
            || replica.successor(to, |id| allows_unhealthy && replica.is_reachable(links, id));
        let Some(to) = healthy.or_else(any) else {
            return false;
        };

        let Role::Leader(leader) = &mut replica.role else {
            return false;
        };
        if leader.transfer.is_some() {
            return true;
        }

        let deadline = now.tick.after_ms(LEADER_TRANSFER_MS_MAX);
        let batches_left = leader.pending.len();
        leader.transfer = Some(LeaderTransfer {
            to,
            batches_left,
            deadline,
        });
        self.wake_group(group);
        self.advance_leader_transfer(group, now.tick);
        true
    }

    /// Transfers leadership of all replicated partitions led here. Returns how many have a
    /// successor.
    pub fn transfer_all_leaderships(&mut self, now: Now) -> usize {
        let shared: Vec<_> = self.schedule.replicated().collect();
        let started = shared
            .into_iter()
            .filter(|&group| self.transfer_leadership(group, None, now));
        started.count()
    }

    /// How many leadership transfers are in progress.
    #[must_use]
    pub fn leader_transfer_count(&self) -> usize {
        let shared = self.schedule.replicated();
        let replicas = shared.filter_map(|group| self.replicas.get(&group));
        replicas
            .filter(|replica| matches!(&replica.role, Role::Leader(leader) if leader.transfer.is_some()))
            .count()
    }

    /// Starts Raft's transfer once all entries are committed, or cancels it after the deadline.
    pub(crate) fn advance_leader_transfer(&mut self, group: GroupId, now: Tick) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        let Some(LeaderTransfer {
            to,
            batches_left,
            deadline,
        }) = leader.transfer
        else {
            return;
        };

        if now > deadline {
            if !replica.group.is_transferring_leadership() {
                leader.transfer = None;
                leader.has_failed_transfer = true;
                self.queue(group);
            }
            return;
        }

        let last = replica.group.last_index();
        let is_all_committed = batches_left == 0 && replica.group.committed() == last;
        if is_all_committed && !replica.group.is_transferring_leadership() {
            replica.group.transfer_leadership(to);
            self.process_ready(group);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Chooses the next leader.
    fn successor(
        &self,
        target: Option<ReplicaId>,
        is_available: impl Fn(ReplicaId) -> bool,
    ) -> Option<ReplicaId> {
        self.serving()?;
        let voters = self.group.members().voters.clone();
        let is_eligible = |id: &ReplicaId| {
            *id != self.spec.replica
                && voters.contains(id)
                && is_available(*id)
                && self.group.is_caught_up(*id)
        };
        match target {
            Some(target) => Some(target).filter(is_eligible),
            None => self
                .preference_order()
                .chain(voters.iter().copied())
                .find(is_eligible),
        }
    }
}
