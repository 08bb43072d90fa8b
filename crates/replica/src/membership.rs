//! Reassignment: the leader changes its Raft group's membership step by step toward the target
//! replicas.

use thalweg_consensus::MembershipChange;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, ReplicaId, Tick, TopicPartition};

use crate::Shard;
use crate::catch_up_limit::CatchUpLimiter;
use crate::liveness::Links;
use crate::partition::{Replica, Role};
use crate::recovery::term_runs;

/// The permission to change the members of groups. See [`Shard::allow_changes`].
#[derive(Debug)]
pub(crate) struct ChangeLease {
    until: Tick,
    /// A membership change is waiting for the lease to be renewed.
    is_awaited: bool,
}

impl Default for ChangeLease {
    fn default() -> Self {
        Self {
            until: Tick(u64::MAX),
            is_awaited: false,
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Sets a partition's target replicas. `locations` must also cover the replicas that are
    /// leaving, because an election may need their votes.
    ///
    /// The leader adds the new replicas as learners. Once they have caught up, it promotes them and
    /// removes the rest in one change. A replica that lost its disk returns with a new id, since
    /// with its old id it could vote twice in a term.
    pub fn reassign(
        &mut self,
        group: GroupId,
        wanted: &[ReplicaId],
        locations: &[(ReplicaId, BrokerId)],
    ) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        let all = !defect::is_on(Defect::LeavingReplicasUnknown);
        let known = locations
            .iter()
            .filter(|(id, _)| all || wanted.contains(id));
        replica.peers.extend(known.copied());

        // Once replicas are removed, an unnoticed failure of a remaining one could cost the quorum
        // permanently.
        if wanted != replica.target_replicas
            && wanted.len() < replica.group.members().voters.len()
            && let Role::Leader(leader) = &mut replica.role
        {
            leader.in_sync.poll();
        }

        replica.target_replicas = wanted.to_vec();
        let alone = [replica.spec.replica];
        // A future sole replica may still have other members to remove.
        if wanted != alone || self.members(group) != alone {
            self.mark_replicated(group);
        }
    }

    /// Adds the nodes of a partition's replicas to those already known.
    pub fn add_peers(&mut self, group: GroupId, locations: &[(ReplicaId, BrokerId)]) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.peers.extend(locations.iter().copied());
            if self.schedule.is_replicated(group) {
                self.mark_replicated(group);
            }
        }
    }

    /// The voters and learners of a partition's group, as far as this replica knows.
    #[must_use]
    pub fn members(&self, group: GroupId) -> Vec<ReplicaId> {
        let Some(replica) = self.replicas.get(&group) else {
            return Vec::new();
        };
        let membership = replica.group.members();
        let mut members = [
            &membership.voters[..],
            &membership.learners,
            &membership.voters_outgoing,
            &membership.learners_next,
        ]
        .concat();
        members.sort_unstable();
        members.dedup();
        members
    }

    /// The partition of a Raft group on this shard.
    #[must_use]
    pub fn partition_of(&self, group: GroupId) -> Option<TopicPartition> {
        let replica = self.replicas.get(&group)?;
        Some(replica.spec.topic_partition())
    }

    /// The group and replica id of a partition on this shard.
    #[must_use]
    pub fn local_replica(&self, partition: TopicPartition) -> Option<(GroupId, ReplicaId)> {
        let group = *self.by_partition.get(&partition)?;
        let replica = self.replicas.get(&group)?;
        Some((group, replica.spec.replica))
    }

    /// Allows membership changes until `until`. The target from [`Self::reassign`] may be stale,
    /// and a leader that moves its group to replicas that were since deleted loses the group. So
    /// the caller must keep confirming that the target is current. If this is never called, changes
    /// are always allowed.
    pub fn allow_changes(&mut self, until: Tick) {
        self.change_lease = ChangeLease {
            until,
            is_awaited: false,
        };
    }

    /// Whether a change of members waits for [`Self::allow_changes`].
    #[must_use]
    pub fn waits_to_change(&self) -> bool {
        self.change_lease.is_awaited
    }

    /// Whether a replica of the partition is here.
    #[must_use]
    pub fn has_replica(&self, partition: TopicPartition) -> bool {
        self.by_partition.get(&partition).is_some()
    }

    /// Sets the replicas that follow the partition permanently without a vote.
    pub fn set_observers(&mut self, group: GroupId, observers: &[ReplicaId]) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.observers = observers.to_vec();
            if !observers.is_empty() {
                self.mark_replicated(group);
            }
        }
    }

    /// Starts an election now instead of after the election timeout. Meant for a new partition,
    /// which has no leader yet.
    pub fn campaign(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.group.campaign();
            self.wake_group(group);
            self.process_ready(group);
        }
    }

    /// The voters of a partition that this replica leads, unless they are being changed. Replicas
    /// that are not among them are needed no more.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> Option<Vec<ReplicaId>> {
        let replica = self.replicas.get(&group)?;
        replica.serving()?;
        if replica.awaits_reset().is_some() {
            return None; // The election would count as over before its term has begun.
        }
        replica.group.settled_voters(&replica.observers)
    }

    /// Whether a member has stored the last membership change, as far as the local leader knows.
    #[must_use]
    pub fn knows_members(&self, group: GroupId, member: ReplicaId) -> bool {
        let replica = self.replicas.get(&group);
        replica.is_some_and(|replica| replica.group.knows_membership(member))
    }

    /// Takes the next step toward the target replicas.
    pub(crate) fn change_members(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let is_allowed = self.latest.tick <= self.change_lease.until;
        let (limiter, links) = (&mut self.catch_up_limiter, &self.links);
        match replica.change_members(is_allowed, limiter, links) {
            Ok(Step::Taken) => {}
            Ok(Step::NotAllowed) => self.change_lease.is_awaited = true,
            Ok(Step::TransferLeadership) => {
                self.transfer_leadership(group, None, self.latest);
            }
            Err(error) => {
                let notice = format!("the membership change of {} failed: {error}", replica.dir);
                self.effects.push(crate::Effect::Notice(notice));
            }
        }
    }
}

/// The outcome of one attempt to change the membership.
enum Step {
    /// A change was proposed, or none is due now.
    Taken,
    /// A change is due but not allowed yet.
    NotAllowed,
    /// Another replica must lead before this one is removed.
    TransferLeadership,
}

impl<D: Disk> Replica<D> {
    fn change_members(
        &mut self,
        is_allowed: bool,
        limiter: &mut CatchUpLimiter,
        links: &Links,
    ) -> std::io::Result<Step> {
        let Some(leader) = self.serving().filter(|_| !self.target_replicas.is_empty()) else {
            return Ok(Step::Taken);
        };

        // A leaving leader transfers leadership first. If the change removed it, the group would
        // have no leader until the others noticed.
        let own = self.spec.replica;
        let is_leaving = !self.target_replicas.contains(&own) && !leader.has_failed_transfer;
        let is_transferring = leader.transfer.is_some();
        let mut wanted = self.target_replicas.clone();
        wanted.extend(is_leaving.then_some(own));
        let mut observers = self.observers.clone();
        if self.unclean.is_some_and(|election| election.is_pending) {
            // Brokers that are still down must not keep those that are back from voting.
            let voters = self.group.members().voters.clone();
            let is_down =
                |id: &mut ReplicaId| !voters.contains(id) && !self.is_reachable(links, *id);
            observers.extend(wanted.extract_if(.., is_down));
        }

        let is_current = |id: &ReplicaId| {
            *id == own
                || leader.in_sync.is_caught_up(*id)
                || defect::is_on(Defect::VotesBeforeCaughtUp)
        };
        let current: Vec<_> = wanted.iter().copied().filter(is_current).collect();

        // A replica that started as the only voter, even while adding others, has not loaded its
        // older entries into Raft. New replicas need them.
        self.expose_older_entries()?;
        let membership = self.group.members().clone();
        let caught_up = |id| current.contains(&id) && self.group.is_caught_up(id);
        let Some(change) = MembershipChange::toward(&wanted, &observers, &membership, caught_up)
        else {
            let mut new = membership
                .learners
                .iter()
                .filter(|id| !self.observers.contains(id));
            let is_ready = new.clone().next().is_none() && membership.voters_outgoing.is_empty();
            if new.any(|&id| self.is_reachable(links, id)) {
                limiter.count_active(self.log.size_bytes());
            }
            return Ok(if is_leaving && is_ready && !is_transferring {
                Step::TransferLeadership
            } else {
                Step::Taken
            });
        };

        if !change.only_adds_learners() && 2 * current.len() <= wanted.len() {
            // Commits would stall until the voters that stay have caught up.
            return Ok(Step::Taken);
        }
        if !is_allowed {
            return Ok(Step::NotAllowed);
        }

        let (adds_learners, bytes) = (change.only_adds_learners(), self.log.size_bytes());
        if adds_learners && self.group.may_be_changing() {
            limiter.count_active(bytes);
        } else if adds_learners && !limiter.try_admit(bytes) {
            return Ok(Step::Taken);
        }

        // A change that cannot be proposed now is retried on the next tick.
        let _later = self.group.change_members(&change);
        Ok(Step::Taken)
    }

    /// Makes the log's older entries known to the Raft group.
    pub(crate) fn expose_older_entries(&mut self) -> std::io::Result<()> {
        let before = self.log.before_first_entry();
        let known_from = self.group.known_from();
        if before.index < known_from {
            let runs = term_runs(&self.log, before.index.next(), known_from)?;
            self.group.prepend_terms((before.index, before.term), &runs);
        }
        Ok(())
    }
}
