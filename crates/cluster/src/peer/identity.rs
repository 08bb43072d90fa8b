//! Node identities, and the checks for whether two nodes may communicate.

use std::fmt;

use thalweg_model::{BrokerId, Uuid};

use crate::recovery;

/// Identifies a cluster. The cluster id alone does not: Kafka's container image gives every cluster
/// the same one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterName {
    /// Kafka's cluster id.
    pub id: String,
    /// A random id, generated when the cluster was founded.
    pub founding: Uuid,
}

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its cluster, if it belongs to one.
    pub cluster: Option<ClusterName>,
    /// Its node id.
    pub node: BrokerId,
    /// A random id of its current process.
    pub incarnation: Uuid,
    /// Id of its data directory.
    pub directory: Uuid,
}

/// Why a node rejects another one. Both nodes show the message to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// They belong to different clusters.
    #[error(
        "node {here} belongs to cluster {ours} and node {there} to cluster {theirs}: check the quorum addresses and data directories of both. If one has lost its disk and founded a new cluster, empty its directory again, and start it with `--join` and the controller address of the other"
    )]
    Cluster {
        /// This node.
        here: BrokerId,
        /// Its cluster.
        ours: ClusterName,
        /// The other one.
        there: BrokerId,
        /// Its cluster.
        theirs: ClusterName,
    },
    /// They have the same id.
    #[error(
        "two running nodes have node.id {0}: give one of them another, with a data directory of its own"
    )]
    SameNode(BrokerId),
    /// One of them belongs to no cluster yet.
    #[error("node {0} has not joined the cluster yet")]
    NotJoined(BrokerId),
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (founded as {})", self.id, self.founding)
    }
}

impl ClusterName {
    /// Whether this cluster was recovered from the other one.
    #[must_use]
    pub fn succeeds(&self, other: &Self) -> bool {
        self.id == other.id && recovery::succeeds(self.founding, other.founding)
    }
}

impl Identity {
    /// Checks that `other` may send requests to this node: it is in the same cluster, before or
    /// after a recovery, or one of them is in none.
    ///
    /// # Errors
    /// The clusters differ, or two processes have the same node id.
    pub fn check_compatible(&self, other: &Self) -> Result<(), Mismatch> {
        self.compare(other, |a, b| a == b || a.succeeds(b) || b.succeeds(a))
    }

    fn compare(
        &self,
        other: &Self,
        is_compatible: fn(&ClusterName, &ClusterName) -> bool,
    ) -> Result<(), Mismatch> {
        if let (Some(local), Some(remote)) = (&self.cluster, &other.cluster)
            && !is_compatible(local, remote)
        {
            return Err(Mismatch::Cluster {
                here: self.node,
                ours: local.clone(),
                there: other.node,
                theirs: remote.clone(),
            });
        }
        // A node may connect to itself: its own address is often among the configured ones.
        if self.node == other.node && self.incarnation != other.incarnation {
            return Err(Mismatch::SameNode(self.node));
        }
        Ok(())
    }

    /// Checks that both nodes belong to the same cluster.
    ///
    /// # Errors
    /// They do not, or two processes have the same node id.
    pub fn is_peer_of(&self, other: &Self) -> Result<(), Mismatch> {
        self.compare(other, ClusterName::eq)?;
        match (&self.cluster, &other.cluster) {
            (Some(_), Some(_)) => Ok(()),
            (None, _) => Err(Mismatch::NotJoined(self.node)),
            (_, None) => Err(Mismatch::NotJoined(other.node)),
        }
    }
}
