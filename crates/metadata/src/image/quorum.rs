//! Which nodes have a replica of the metadata log, and which of them vote.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::{BrokerId, ReplicaId, Uuid};

use crate::record::{BrokerRegistered, ClusterFounded, NodeJoined, Role, RoleSet, Text};

/// The replica of the metadata log with which every cluster begins.
pub const FOUNDING_REPLICA: ReplicaId = ReplicaId(1);

/// A node's replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The replica.
    pub replica: ReplicaId,
    /// The data directory that it is in.
    pub directory: Uuid,
    /// Where other nodes reach it until it has registered, as `HOST:PORT`; empty if nobody said.
    pub address: Text,
    /// The node was removed from the cluster. Its entry stays: its next replica must have another id.
    pub has_left: bool,
}

/// The nodes that keep the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    founded: Option<ClusterFounded>,
    members: BTreeMap<BrokerId, Member>,
    voters: Vec<BrokerId>,
    /// Nodes that have only one role.
    roles: BTreeMap<BrokerId, Role>,
}

impl Quorum {
    /// Tells clusters apart that were given the same id; none before the first records.
    #[must_use]
    pub fn founding_id(&self) -> Option<Uuid> {
        Some(self.founded.as_ref()?.id)
    }

    /// The node that began the cluster.
    #[must_use]
    pub fn founder(&self) -> Option<BrokerId> {
        Some(self.founded.as_ref()?.founder)
    }

    /// Nodes that have a replica of the metadata log. A node that was always alone is not listed.
    pub fn members(&self) -> impl Iterator<Item = (BrokerId, &Member)> {
        let present = self.members.iter().filter(|(_, member)| !member.has_left);
        present.map(|(&node, member)| (node, member))
    }

    /// A node's replica of the metadata log, also one that it had before it was removed.
    #[must_use]
    pub fn member(&self, node: BrokerId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// Nodes that are to vote; empty as long as the founder is alone.
    #[must_use]
    pub fn voters(&self) -> &[BrokerId] {
        &self.voters
    }

    /// What a node does.
    #[must_use]
    pub fn role(&self, node: BrokerId) -> Role {
        self.roles.get(&node).copied().unwrap_or_default()
    }

    /// The replicas that are to vote.
    pub fn voting_replicas(&self) -> impl Iterator<Item = ReplicaId> {
        let members = self.voters.iter().filter_map(|node| self.members.get(node));
        members.map(|member| member.replica)
    }

    /// Where replicas of the metadata log live.
    pub fn homes(&self) -> impl Iterator<Item = (ReplicaId, BrokerId)> {
        self.members().map(|(node, member)| (member.replica, node))
    }

    /// The first broker that registers is the one that began the cluster, and what it drew at that start is the
    /// founding id: the log of a node that was always alone has no other record of either.
    pub(super) fn register(&mut self, record: &BrokerRegistered) {
        self.founded.get_or_insert(ClusterFounded {
            id: record.incarnation,
            founder: record.id,
        });
    }

    pub(super) fn found(&mut self, record: &ClusterFounded) {
        self.founded = Some(record.clone());
    }

    pub(super) fn join(&mut self, record: &NodeJoined) {
        let member = Member {
            replica: record.replica,
            directory: record.directory,
            address: Arc::clone(&record.address),
            has_left: false,
        };
        self.members.insert(record.node, member);
    }

    pub(super) fn leave(&mut self, node: BrokerId) {
        if let Some(member) = self.members.get_mut(&node) {
            member.has_left = true;
        }
        self.voters.retain(|&voter| voter != node);
    }

    pub(super) fn choose(&mut self, voters: &[BrokerId]) {
        self.voters = voters.to_vec();
    }

    pub(super) fn set_role(&mut self, &RoleSet { node, role }: &RoleSet) {
        match role {
            Role::Combined => self.roles.remove(&node),
            Role::Broker | Role::Controller => self.roles.insert(node, role),
        };
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = RoleSet> {
        let roles = self.roles.iter();
        roles.map(|(&node, &role)| RoleSet { node, role })
    }

    pub(super) fn founded(&self) -> Option<&ClusterFounded> {
        self.founded.as_ref()
    }

    pub(super) fn all_members(&self) -> impl Iterator<Item = (BrokerId, &Member)> {
        self.members.iter().map(|(&node, member)| (node, member))
    }
}

/// Ids of replicas of the metadata log say where they live: nobody could be told by the log itself who lacks it. A node's
/// first one has the number 1, the next after the loss of its disk 2, and so on.
#[must_use]
pub fn metadata_replica(node: BrokerId, number: u32) -> ReplicaId {
    ReplicaId(u64::from(number) << 32 | u64::from(node.0.cast_unsigned()))
}

/// The node that a replica of the metadata log lives on; none for the one with which the cluster began.
#[must_use]
pub fn home_of(replica: ReplicaId) -> Option<BrokerId> {
    let node = u32::try_from(replica.0 & u64::from(u32::MAX)).unwrap_or_default();
    (replica.0 >> 32 > 0).then_some(BrokerId(node.cast_signed()))
}

/// How many replicas of the metadata log the node of this one had with it.
#[must_use]
pub(crate) fn number_of(replica: ReplicaId) -> u32 {
    u32::try_from(replica.0 >> 32).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_says_where_it_lives_and_none_is_like_another() {
        for node in [0, 1, 7, i32::MAX].map(BrokerId) {
            for number in [1, 2, u32::MAX] {
                let replica = metadata_replica(node, number);
                assert_eq!(home_of(replica), Some(node));
                assert_eq!(number_of(replica), number);
                assert_ne!(replica, FOUNDING_REPLICA);
            }
        }
        assert_eq!(home_of(FOUNDING_REPLICA), None);
    }
}
