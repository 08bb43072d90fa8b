//! A plan: the moves with their reasons, and what prevents others.

use std::collections::BTreeMap;

use thalweg_model::BrokerId;

/// The planner's goals, in order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// No replica is on a dead node.
    DeadNode,
    /// No replica is on a draining node.
    DrainingNode,
    /// Partitions have as many replicas as an operator has requested.
    ReplicationFactor,
    /// No disk is too full.
    FullDisk,
    /// The replicas of each partition are spread over the racks.
    Racks,
    /// The replicas of each topic are spread over the nodes.
    TopicReplicas,
    /// The nodes hold about the same number of bytes.
    Bytes,
    /// The nodes hold the same number of replicas.
    NodeReplicas,
    /// The preferred leaders of each topic, and of all topics, are spread over the nodes.
    Leaders,
}

impl Goal {
    /// All goals, the highest first.
    pub const ALL: [Self; 9] = [
        Self::DeadNode,
        Self::DrainingNode,
        Self::ReplicationFactor,
        Self::FullDisk,
        Self::Racks,
        Self::TopicReplicas,
        Self::Bytes,
        Self::NodeReplicas,
        Self::Leaders,
    ];

    /// The reason that operators see for a move.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::DeadNode => "dead node",
            Self::DrainingNode => "draining node",
            Self::ReplicationFactor => "replication factor",
            Self::FullDisk => "full disk",
            Self::Racks => "racks",
            Self::TopicReplicas => "replicas of the topic",
            Self::Bytes => "bytes",
            Self::NodeReplicas => "replicas of the node",
            Self::Leaders => "leaders",
        }
    }
}

/// The result of planning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one move for each partition, those of the highest goal first. They fit on the disks
    /// in any order.
    pub moves: Vec<Move>,
    /// What prevents further moves, with the number of partitions, or 1 for a whole node.
    pub obstacles: BTreeMap<Obstacle, usize>,
}

/// The new assignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The position of the topic in [`Cluster::topics`](crate::Cluster::topics).
    pub topic: usize,
    /// The position of the partition in its topic.
    pub partition: usize,
    /// The new brokers, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// The highest goal that the move serves.
    pub goal: Goal,
}

/// Why a goal cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Replicas cannot leave this node, because no other available node lacks one.
    NoSpareNode(BrokerId),
    /// Replicas cannot leave this node, because their partitions have no leader.
    Offline(BrokerId),
    /// Replicas cannot leave this node, because a user is reassigning their partitions.
    Reassigning(BrokerId),
    /// Partitions cannot get the requested number of replicas.
    TooFewReplicas,
    /// This node's disk stays too full.
    FullDisk(BrokerId),
    /// This node should get replicas, and has no room for them.
    NoRoom(BrokerId),
}

impl Obstacle {
    /// Explains the obstacle to an operator, given its count.
    #[must_use]
    pub fn describe(self, count: usize) -> String {
        match self {
            Self::NoSpareNode(node) => format!(
                "{count} replicas cannot leave node {node}, because no other node can take them: \
                 start or add a node, or free disk space"
            ),
            Self::Offline(node) => format!(
                "{count} replicas cannot leave node {node}, because their partitions have no \
                 leader to copy from: start their nodes, delete their topics, or accept the loss \
                 with `thalweg cluster elect --unclean`"
            ),
            Self::Reassigning(node) => format!(
                "{count} replicas cannot leave node {node} during a reassignment that the balancer \
                 did not start: wait for it, or cancel it with the tool that started it"
            ),
            Self::TooFewReplicas => format!(
                "{count} partitions cannot get the requested number of replicas, because they have \
                 no leader or no node can take one"
            ),
            Self::FullDisk(node) => format!(
                "the disk of node {node} is too full, and no move can relieve it: add a node, free \
                 disk space, or shorten the retention. Replicas that an operator has placed move \
                 only with `thalweg cluster rebalance`"
            ),
            Self::NoRoom(node) => {
                format!("node {node} should get more replicas, but its disk has no room for them")
            }
        }
    }
}
