//! Groups in which nothing happens are at rest: no time passes in them and nothing is sent. A leader rests when all that
//! can be reached have everything, and says so; what wakes a group is a batch, a message, a change of its replicas, or
//! a node that comes or goes.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::Shard;
use crate::limits::REST_TICKS;
use crate::message::PeerMessage;
use crate::partition::{Replica, Role};

/// A leader has nothing to say until something happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rest {
    /// Who leads.
    pub from: ReplicaId,
    /// Who follows.
    pub to: ReplicaId,
    /// The leader's term.
    pub term: Term,
    /// The last entry, which all have and know to be committed.
    pub last: LogIndex,
}

impl<D: Disk> Shard<D> {
    /// Something happens in a group: time passes in it again, unless this replica is alone.
    pub(crate) fn awaken(&mut self, group: GroupId) {
        if !self.shared.contains(&group) {
            return;
        }
        if let Some(replica) = self.replicas.get_mut(&group)
            && !std::mem::replace(&mut replica.is_awake, true)
        {
            replica.idle_ticks = 0;
            replica.group.wake();
            self.awake.insert(group);
        }
    }

    /// Lets a group rest that this replica leads, if nothing has happened for a while and nothing is left to do.
    pub(crate) fn rest_if_idle(&mut self, group: GroupId) {
        let links = &self.links;
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        replica.idle_ticks += 1;
        let is_near = |id| replica.is_near(links, id);
        // A node that was never heard from cannot time out, so only Raft's own check would notice a missing quorum.
        if replica.idle_ticks < REST_TICKS
            || !replica.group.has_quorum(is_near)
            || !replica.is_done(|id| !is_near(id))
        {
            return;
        }
        let members = replica.group.membership();
        let (from, term) = (replica.spec.replica, replica.group.term());
        let last = replica.group.last_index();
        let others = members.voters.into_iter().chain(members.learners);
        let others: Vec<_> = others.filter(|&id| id != from).collect();
        for to in others {
            let rest = Rest {
                from,
                to,
                term,
                last,
            };
            self.send(group, PeerMessage::Rest(rest));
        }
        self.put_to_rest(group);
    }

    /// The leader is at rest, and so is this replica if it has all that the leader has.
    pub(crate) fn rest(&mut self, group: GroupId, rest: Rest) {
        let Some(replica) = self.replicas.get(&group) else {
            return;
        };
        let may = replica.group.may_rest(rest.from, rest.term, rest.last);
        if may && replica.unwritten.is_empty() && replica.copying.is_none() {
            self.put_to_rest(group);
        }
    }

    fn put_to_rest(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.is_awake = false;
        }
        self.awake.remove(&group);
    }

    /// Groups in which time passes.
    #[must_use]
    pub fn awake_groups(&self) -> usize {
        self.awake.len()
    }
}

impl<D: Disk> Replica<D> {
    /// Whether this replica leads and nothing is left to do but for members that `is_gone` names.
    fn is_done(&self, is_gone: impl Fn(ReplicaId) -> bool) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        let members = self.group.membership();
        let is_wanted = |id: &ReplicaId| self.wanted.contains(id);
        // A learner that is down cannot be promoted before its node returns, which wakes the group.
        let is_awaited = |id: &&ReplicaId| is_wanted(id) && is_gone(**id);
        let (awaited, observers): (Vec<ReplicaId>, Vec<ReplicaId>) =
            members.learners.iter().partition(is_awaited);
        let is_settled = self.wanted.is_empty()
            || observers.len() == self.observers.len()
                && observers.iter().all(|id| self.observers.contains(id))
                && members.voters.len() + awaited.len() == self.wanted.len()
                && members.voters.iter().all(is_wanted);
        let early = defect::is_on(Defect::RestsBeforeAllHaveAll);
        leader.serving
            && leader.pending.is_empty()
            && self.unwritten.is_empty()
            && is_settled
            && leader.in_sync.unconfirmed().all(&is_gone)
            && self.group.is_at_rest(|id| early || is_gone(id))
    }
}
