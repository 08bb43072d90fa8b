//! Who a node is, and whether two may talk.

use std::fmt;

use thalweg_model::{BrokerId, Uuid};

use crate::recovery;

/// A cluster as its nodes tell it from others. The id alone does not: Kafka's container image gives everybody the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterName {
    /// Kafka's cluster id.
    pub id: String,
    /// Drawn when the cluster was founded.
    pub founding: Uuid,
}

/// Who a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its cluster, if it belongs to one.
    pub cluster: Option<ClusterName>,
    /// Its id there.
    pub node: BrokerId,
    /// Drawn when its process began.
    pub incarnation: Uuid,
    /// Id of its data directory.
    pub directory: Uuid,
}

/// Why a node does not talk to another one; a person reads it on both sides.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// They are of different clusters.
    #[error(
        "node {here} belongs to cluster {ours} and node {there} to cluster {theirs}: check the latter's quorum addresses and data directory"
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
    /// Whether `other` may ask this node something: it is of the same cluster, before or after a recovery, or one of them is of none.
    ///
    /// # Errors
    /// It may not, and why.
    pub fn may_talk_to(&self, other: &Self) -> Result<(), Mismatch> {
        self.compare(other, |a, b| a == b || a.succeeds(b) || b.succeeds(a))
    }

    fn compare(
        &self,
        other: &Self,
        fits: fn(&ClusterName, &ClusterName) -> bool,
    ) -> Result<(), Mismatch> {
        if let (Some(ours), Some(theirs)) = (&self.cluster, &other.cluster)
            && !fits(ours, theirs)
        {
            return Err(Mismatch::Cluster {
                here: self.node,
                ours: ours.clone(),
                there: other.node,
                theirs: theirs.clone(),
            });
        }
        // A node may well ask itself: its own address is often among those that it was given.
        if self.node == other.node && self.incarnation != other.incarnation {
            return Err(Mismatch::SameNode(self.node));
        }
        Ok(())
    }

    /// Whether both belong to the same cluster.
    ///
    /// # Errors
    /// They do not, or are no two nodes.
    pub fn is_peer_of(&self, other: &Self) -> Result<(), Mismatch> {
        self.compare(other, ClusterName::eq)?;
        match (&self.cluster, &other.cluster) {
            (Some(_), Some(_)) => Ok(()),
            (None, _) => Err(Mismatch::NotJoined(self.node)),
            (_, None) => Err(Mismatch::NotJoined(other.node)),
        }
    }
}
