//! Quiescence: idle Raft groups are not ticked and send nothing. A leader quiesces when all
//! reachable members are caught up, and notifies them. A batch, a message, a membership change, or
//! a node going up or down wakes the group.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, ReplicaId, Term};

use crate::Shard;
use crate::limits::{QUIESCE_SOON_TICKS, QUIESCE_TICKS};
use crate::liveness::Links;
use crate::message::PeerMessage;
use crate::partition::{Replica, Role};

/// A leader's notice that it has quiesced the group, and sends nothing until there is new activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rest {
    /// The leader.
    pub from: ReplicaId,
    /// The follower.
    pub to: ReplicaId,
    /// The leader's term.
    pub term: Term,
    /// The last entry, which all have, and which is committed.
    pub last: LogIndex,
}

impl<D: Disk> Shard<D> {
    /// Resumes ticking a group, unless this replica is its only member.
    pub(crate) fn wake_group(&mut self, group: GroupId) {
        if !self.schedule.is_replicated(group) {
            return;
        }
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        if !replica.is_awake || replica.group.is_sparing() {
            replica.idle_ticks = 0;
        }
        if !std::mem::replace(&mut replica.is_awake, true) {
            replica.group.wake();
            self.schedule.wake(group);
        }
    }

    /// Keeps a group awake for an append, but not much longer than that takes.
    pub(crate) fn wake_for_append(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        if !replica.is_awake {
            self.wake_group(group);
            self.quiesce_soon(group);
        } else if replica.group.is_sparing() {
            replica.idle_ticks = replica.idle_ticks.min(QUIESCE_TICKS - QUIESCE_SOON_TICKS);
        } else {
            replica.idle_ticks = 0;
        }
    }

    /// Shortens the time for which a group has to be idle before it quiesces.
    pub(crate) fn quiesce_soon(&mut self, group: GroupId) {
        let replica = self.replicas.get_mut(&group);
        if let Some(replica) = replica.filter(|replica| replica.group.is_sparing()) {
            replica.idle_ticks = QUIESCE_TICKS - QUIESCE_SOON_TICKS;
        }
    }

    /// Quiesces a group that this replica leads, if it has been idle for a while and has no work
    /// left.
    pub(crate) fn quiesce_if_idle(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.idle_ticks += 1;
            if replica.idle_ticks >= QUIESCE_TICKS && replica.may_quiesce(&self.links) {
                self.announce_quiescence(group);
            }
        }
    }

    /// The same without a tick, for a group that only appends or its election have kept awake.
    /// Returns whether it has quiesced.
    pub(crate) fn quiesce_after_commit(&mut self, group: GroupId, now: Now) -> bool {
        let replica = &self.replicas[&group];
        let is_done = replica.idle_ticks >= QUIESCE_TICKS - QUIESCE_SOON_TICKS
            && replica.peers.values().all(|&node| !self.links.is_new(node))
            && replica.corruption.is_none()
            // The cluster looks at each tick whether a pair has to end a takeover.
            && replica.group.partners().is_none()
            && self.disk_problem().is_none()
            && replica.may_quiesce(&self.links);
        if is_done {
            self.update_isr(group, now);
            self.announce_quiescence(group);
        }
        is_done
    }

    fn announce_quiescence(&mut self, group: GroupId) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.group.note_quiescence();
        let members = replica.group.members();
        let (from, term) = (replica.spec.replica, replica.group.term());
        let last = replica.group.last_index();
        let others = members.voters.iter().chain(&members.learners);
        for &to in others.filter(|&&id| id != from) {
            let message = Rest {
                from,
                to,
                term,
                last,
            };
            replica.send(PeerMessage::Rest(message), &mut self.effects);
        }

        self.quiesce(group);
    }

    /// Quiesces a follower on its leader's notice, if it is fully caught up.
    pub(crate) fn on_quiesce(&mut self, group: GroupId, message: Rest) {
        let raft = &self.replicas[&group].group;
        if let Some(heartbeat) = raft.heartbeat_for_notice(message.from, message.term, message.last)
        {
            self.receive_raft(group, heartbeat);
        }
        let Some(replica) = self.replicas.get(&group) else {
            return;
        };
        let may_quiesce =
            replica
                .group
                .follower_may_quiesce(message.from, message.term, message.last);
        // Only the timeout of a live node would wake the group if that node fails.
        let is_watched = replica.is_reachable(&self.links, message.from);
        if may_quiesce
            && is_watched
            && replica.unwritten.is_empty()
            && replica.segment_copy.is_none()
        {
            self.quiesce(group);
        }
    }

    fn quiesce(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.is_awake = false;
        }
        self.schedule.quiesce(group);
    }

    /// The number of groups that receive Raft ticks.
    #[must_use]
    pub fn awake_groups(&self) -> usize {
        self.schedule.awake_count()
    }
}

impl<D: Disk> Replica<D> {
    fn may_quiesce(&self, links: &Links) -> bool {
        let is_reachable = |id| self.is_reachable(links, id);
        // A node that never sent a heartbeat cannot time out, so only Raft's own check would notice
        // a missing quorum.
        self.group.has_quorum(is_reachable) && self.is_idle_leader(|id| !is_reachable(id))
    }

    /// Whether this replica leads and has no work left, except for members that are down.
    fn is_idle_leader(&self, is_down: impl Fn(ReplicaId) -> bool) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };

        let members = self.group.members();
        let is_wanted = |id: &ReplicaId| self.target_replicas.contains(id);
        // A learner that is down cannot be promoted before its node returns, which wakes the group.
        let is_awaited = |id: &&ReplicaId| is_wanted(id) && is_down(**id);
        let (awaited, observers): (Vec<ReplicaId>, Vec<ReplicaId>) =
            members.learners.iter().partition(is_awaited);
        let is_settled = self.target_replicas.is_empty()
            || observers.len() == self.observers.len()
                && observers.iter().all(|id| self.observers.contains(id))
                && members.voters.len() + awaited.len() == self.target_replicas.len()
                && members.voters.iter().all(is_wanted);
        let early = defect::is_on(Defect::RestsBeforeAllHaveAll);

        leader.serving
            && leader.pending.is_empty()
            && self.unwritten.is_empty()
            && is_settled
            && leader.in_sync.unconfirmed().all(&is_down)
            && self.group.leader_may_quiesce(|id| early || is_down(id))
    }
}
