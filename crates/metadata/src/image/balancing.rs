//! The operators' requests to the balancer, and the marks on its own reassignments.

use thalweg_model::{BrokerId, TopicPartition};

use super::MetadataImage;
use crate::record::{IntentSet, MetadataRecord};

/// A stored fact about balancing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The cluster was created by a release that has the balancer.
    RepairByDefault,
    /// Reach all goals once.
    Rebalance {
        /// Topics with fewer replicas get this many. It is at least 1.
        replicas_min: i16,
    },
    /// Move all replicas off a cordoned node.
    Drain {
        /// The node.
        node: BrokerId,
        /// Partitions may lose a replica if too few nodes remain.
        may_shrink: bool,
    },
    /// A node keeps its replicas, and hands over its leaderships.
    Maintenance {
        /// The node.
        node: BrokerId,
        /// It ends when the node registers again, or counts as dead.
        until_restart: bool,
    },
    /// The balancer has started a reassignment.
    Move {
        /// The partition.
        partition: TopicPartition,
        /// Tells this reassignment from later ones of the partition.
        stamp: i16,
    },
    /// The cluster itself, and no user, has reassigned a partition that still lacks replicas. It
    /// gets them once there are enough brokers.
    AddReplicas {
        /// The partition.
        partition: TopicPartition,
        /// Tells this reassignment from later ones of the partition.
        stamp: i16,
    },
}

/// What an intent is about. The image has at most one intent for each subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject {
    /// The code of the intent's kind in records.
    pub(crate) kind: i8,
    node: Option<BrokerId>,
    partition: Option<TopicPartition>,
}

fn stamp_of(number: u32) -> i16 {
    i16::try_from(number % 30_000).unwrap_or_default() + 1
}

impl Intent {
    /// Marks the reassignment with this sequence number as the balancer's.
    pub(crate) fn of_move(partition: TopicPartition, number: u32) -> Self {
        let stamp = stamp_of(number);
        Self::Move { partition, stamp }
    }

    /// Lets a partition get more replicas after the reassignment with this sequence number.
    pub(crate) fn of_lacking_replicas(partition: TopicPartition, number: u32) -> Self {
        let stamp = stamp_of(number);
        Self::AddReplicas { partition, stamp }
    }

    /// The record that stores it.
    #[must_use]
    pub fn record(self) -> MetadataRecord {
        MetadataRecord::IntentSet(IntentSet {
            intent: self,
            is_stored: true,
        })
    }

    /// The record that removes it, or any other intent with its subject.
    pub(crate) fn removal(self) -> MetadataRecord {
        MetadataRecord::IntentSet(IntentSet {
            intent: self,
            is_stored: false,
        })
    }

    pub(crate) fn subject(self) -> Subject {
        let (kind, node, partition) = match self {
            Self::Drain { node, .. } => (0, Some(node), None),
            Self::Maintenance { node, .. } => (1, Some(node), None),
            Self::Move { partition, .. } => (2, None, Some(partition)),
            Self::Rebalance { .. } => (3, None, None),
            Self::RepairByDefault => (4, None, None),
            Self::AddReplicas { partition, .. } => (5, None, Some(partition)),
        };
        Subject {
            kind,
            node,
            partition,
        }
    }
}

impl MetadataImage {
    fn is_in_force(&self, intent: Intent) -> bool {
        match intent {
            Intent::RepairByDefault | Intent::Rebalance { .. } => true,
            Intent::Drain { node, .. } => self.is_cordoned(node),
            Intent::Maintenance { node, .. } => self.node(node).is_some(),
            Intent::Move { partition, .. } => self
                .partition(partition)
                .and_then(|current| current.active_reassignment())
                .is_some_and(|number| Intent::of_move(partition, number) == intent),
            Intent::AddReplicas { partition, stamp } => self
                .partition(partition)
                .is_some_and(|current| stamp_of(current.reassignment_number()) == stamp),
        }
    }

    /// The intents that are in force.
    pub fn intents(&self) -> impl Iterator<Item = Intent> {
        self.intents
            .values()
            .copied()
            .filter(|&intent| self.is_in_force(intent))
    }

    /// The intents whose reassignment, cordon or node is gone.
    pub fn obsolete_intents(&self) -> impl Iterator<Item = Intent> {
        self.intents
            .values()
            .copied()
            .filter(|&intent| !self.is_in_force(intent))
    }

    /// Whether exactly this intent is stored.
    #[must_use]
    pub fn has_intent(&self, intent: Intent) -> bool {
        self.intents.get(&intent.subject()) == Some(&intent)
    }

    pub(crate) fn repairs_by_default(&self) -> bool {
        self.has_intent(Intent::RepairByDefault)
    }

    /// The node that is in maintenance. There is at most one.
    #[must_use]
    pub fn node_in_maintenance(&self) -> Option<BrokerId> {
        self.intents.values().find_map(|&intent| {
            let Intent::Maintenance { node, .. } = intent else {
                return None;
            };
            self.is_in_force(intent).then_some(node)
        })
    }

    /// The partitions that the balancer is reassigning.
    pub fn balancer_moves(&self) -> impl Iterator<Item = TopicPartition> {
        self.intents().filter_map(|intent| {
            let Intent::Move { partition, .. } = intent else {
                return None;
            };
            Some(partition)
        })
    }
}
