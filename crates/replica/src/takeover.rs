//! Takeover: lets the local replica of a two-voter partition continue alone (ADR 0033).

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{Now, ReplicaId, Term, TopicPartition};

use crate::Shard;

/// A replica without which its partition has no quorum, and which is not the only voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairedReplica {
    /// Its group on this node.
    pub group: GroupId,
    /// Its partition.
    pub partition: TopicPartition,
    /// Its id.
    pub replica: ReplicaId,
    /// The other voter; two while one replaces the other.
    pub partners: Vec<ReplicaId>,
    /// The node of a partner sends no heartbeats, or cannot write while this one can.
    pub is_partner_down: bool,
    /// It has had all committed entries since the process started, so its log is not from an old
    /// backup.
    pub has_been_current: bool,
    /// It is the leader.
    pub leads: bool,
    /// Its current term.
    pub term: Term,
    /// The term of the last entry that it has durably.
    pub durable_term: Term,
    /// The term in which the two became the voters, if that is complete and in the log.
    pub paired_in: Option<Term>,
}

impl<D: Disk> Shard<D> {
    /// The paired replicas whose groups are not idle.
    pub fn paired_replicas(&self) -> impl Iterator<Item = PairedReplica> {
        self.schedule.awake().filter_map(|group| {
            let replica = self.replicas.get(&group)?;
            let raft = &replica.group;
            if !replica.is_configured || replica.is_stalled() || raft.is_taking_over() {
                return None;
            }
            let partners = raft.partners()?;
            Some(PairedReplica {
                group,
                partition: replica.spec.topic_partition(),
                replica: replica.spec.replica,
                is_partner_down: partners.iter().any(|&id| {
                    !replica.is_reachable(&self.links, id)
                        || self.disk_problem().is_none() && !replica.is_healthy(&self.links, id)
                }),
                partners,
                has_been_current: raft.has_been_current(),
                leads: raft.role() == RaftRole::Leader,
                term: raft.term(),
                durable_term: raft.durable_term(),
                paired_in: raft
                    .membership_term()
                    .filter(|_| raft.stored_membership().1.voters_outgoing.is_empty()),
            })
        })
    }

    /// From now on, a replica that is added belongs to a partition that has just been created or
    /// reassigned. Those that a starting node adds may instead be missing from its disk.
    pub fn expect_new_replicas(&mut self) {
        self.holds.expect_new_replicas();
    }

    /// Makes the replica its partition's only voter, as the controller has granted for `term`.
    /// False if it cannot be now.
    pub fn take_over(&mut self, group: GroupId, term: Term) -> bool {
        let replica = self.replicas.get_mut(&group);
        let has_started = replica.is_some_and(|replica| replica.group.take_over(term));
        self.process_ready(group);
        has_started
    }

    /// Tells a replica, before [`Self::add`], that it must not lead alone with a log that ends in
    /// or before `term`.
    pub fn supersede(&mut self, group: GroupId, term: Option<Term>) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.group.supersede(term);
        }
    }

    /// Whether the replica here needs no other one to commit, or did until the change of the
    /// members that is in progress.
    #[must_use]
    pub fn commits_alone(&self, group: GroupId) -> bool {
        self.replicas.get(&group).is_some_and(|replica| {
            let (members, alone) = (replica.group.members().clone(), [replica.spec.replica]);
            members.voters == alone
                || members.voters_outgoing == alone
                || replica.group.is_taking_over()
        })
    }

    /// Keeps a group from becoming idle for now, so that [`Self::paired_replicas`] still lists it.
    pub fn keep_awake(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.idle_ticks = 0;
        }
    }

    /// The replica stops leading, and the partition elects a leader in a later term.
    pub fn resign(&mut self, group: GroupId, now: Now) {
        self.forget_leader(group, now);
    }
}
