//! Which nodes have a replica of the metadata log, and which of them vote.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::{BrokerId, ReplicaId, Uuid};

use crate::record::{BrokerRegistered, ClusterFounded, NodeJoined, Role, RoleSet, Text};

/// The first metadata log replica of every cluster.
pub const FOUNDING_REPLICA: ReplicaId = ReplicaId(1);

/// A node's replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The replica.
    pub replica: ReplicaId,
    /// The data directory that it is in.
    pub directory: Uuid,
    /// The `HOST:PORT` at which other nodes reach it until it registers. Empty if unknown.
    pub address: Text,
    /// Whether the node was removed. The entry is kept so that its next replica gets a new id.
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
    /// Distinguishes clusters that were given the same cluster id. `None` before the first records.
    #[must_use]
    pub fn founding_id(&self) -> Option<Uuid> {
        Some(self.founded.as_ref()?.id)
    }

    /// The cluster's first node.
    #[must_use]
    pub fn founder(&self) -> Option<BrokerId> {
        Some(self.founded.as_ref()?.founder)
    }

    /// Nodes that have a replica of the metadata log. A node that was always alone is not listed.
    pub fn members(&self) -> impl Iterator<Item = (BrokerId, &Member)> {
        let present = self.members.iter().filter(|(_, member)| !member.has_left);
        present.map(|(&node, member)| (node, member))
    }

    /// A node's metadata log replica, even if the node has been removed.
    #[must_use]
    pub fn member(&self, node: BrokerId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// The target voters. Empty while the founder is the only node.
    #[must_use]
    pub fn voters(&self) -> &[BrokerId] {
        &self.voters
    }

    /// A node's role.
    #[must_use]
    pub fn role(&self, node: BrokerId) -> Role {
        self.roles.get(&node).copied().unwrap_or_default()
    }

    /// The replica ids of the target voters.
    pub fn voting_replicas(&self) -> impl Iterator<Item = ReplicaId> {
        let members = self.voters.iter().filter_map(|node| self.members.get(node));
        members.map(|member| member.replica)
    }

    /// The node that hosts each metadata log replica.
    pub fn replica_nodes(&self) -> impl Iterator<Item = (ReplicaId, BrokerId)> {
        self.members().map(|(node, member)| (member.replica, node))
    }

    /// The first broker to register is the founder, and its incarnation id is the founding id. The
    /// log of a cluster that only ever had one node has no other record of either.
    pub(super) fn register(&mut self, record: &BrokerRegistered) {
        self.founded.get_or_insert(ClusterFounded {
            id: record.incarnation,
            founder: record.id,
        });
    }

    pub(super) fn set_founded(&mut self, record: &ClusterFounded) {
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

    pub(super) fn set_voters(&mut self, voters: &[BrokerId]) {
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

/// Builds the id of a metadata log replica. The id encodes its node, because a node that lacks the
/// log cannot look that up. A node's first replica is generation 1, the next after a disk loss 2,
/// and so on.
#[must_use]
pub fn metadata_replica(node: BrokerId, generation: u32) -> ReplicaId {
    ReplicaId(u64::from(generation) << 32 | u64::from(node.0.cast_unsigned()))
}

/// The node that hosts a metadata log replica, or `None` for [`FOUNDING_REPLICA`].
#[must_use]
pub fn node_of_replica(replica: ReplicaId) -> Option<BrokerId> {
    let node = u32::try_from(replica.0 & u64::from(u32::MAX)).unwrap_or_default();
    (replica.0 >> 32 > 0).then_some(BrokerId(node.cast_signed()))
}

/// How many metadata log replicas the node has had, including this one.
#[must_use]
pub(crate) fn generation_of(replica: ReplicaId) -> u32 {
    u32::try_from(replica.0 >> 32).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_id_encodes_node_and_generation() {
        for node in [0, 1, 7, i32::MAX].map(BrokerId) {
            for generation in [1, 2, u32::MAX] {
                let replica = metadata_replica(node, generation);
                assert_eq!(node_of_replica(replica), Some(node));
                assert_eq!(generation_of(replica), generation);
                assert_ne!(replica, FOUNDING_REPLICA);
            }
        }
        assert_eq!(node_of_replica(FOUNDING_REPLICA), None);
    }
}
