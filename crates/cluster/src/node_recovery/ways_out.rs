//! Chooses what an operator is told to do about a wait. The broker words that advice, and the
//! simulator's operator follows it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::PartitionImage;
use thalweg_model::{BrokerId, TopicPartition};
use thalweg_replica::LogEnd;

use super::{ClusterView, QUORUM_LOSS_TIMEOUT, Recovery};
use crate::missing_voters::MissingVoters;
use crate::rollback::HoldCause;

/// A partition that has enough running replicas, and no leader for this long, will not elect one.
const ELECTION_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a node has no controller, unless its links are at fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumWait {
    /// No running node can be the controller: start the absent voters, or use `thalweg recover`.
    NoCandidate,
    /// A majority is not running: start the absent voters, or give them up.
    NoMajority,
    /// The quorum is lost, and this keeps the node from recovering it.
    Obstacle(String),
    /// The quorum is lost: use `thalweg recover` unless a node recovers it soon.
    Lost,
    /// A majority runs, and may wait for the absent voters: start them, or give them up.
    AbsentVoters,
    /// This node's log may be incomplete: use `thalweg recover` if that lasts.
    Restored(HoldCause),
    /// This node knows of no cause.
    Unknown,
}

impl Recovery {
    /// The nodes that replicas wait for, and that an operator has to start or give up.
    #[must_use]
    pub fn awaited_absent(&self, view: &ClusterView) -> BTreeSet<BrokerId> {
        let waiting = self.guard.waiting();
        waiting.map_or_else(BTreeSet::new, |it| self.absent(&it.nodes, view))
    }

    /// The voters of the metadata quorum that neither run nor are given up.
    #[must_use]
    pub fn absent_voters(&self, view: &ClusterView) -> BTreeSet<BrokerId> {
        self.absent(&(&view.voters - &self.guard.given_up()), view)
    }

    fn absent(&self, nodes: &BTreeSet<BrokerId>, view: &ClusterView) -> BTreeSet<BrokerId> {
        &(nodes - &view.live) - &self.quorum.empty
    }

    /// Why this node's data may be an old copy. A crash is no such cause.
    #[must_use]
    pub fn restore_evidence(&self) -> Option<HoldCause> {
        let crashes = [
            HoldCause::Crashed,
            HoldCause::AllCrashed,
            HoldCause::LostCache,
        ];
        Some(self.guard.cause()).filter(|cause| !crashes.contains(cause))
    }

    /// Why there is no controller. `own` is this node's replica of the metadata log.
    #[must_use]
    pub fn quorum_wait(&self, view: &ClusterView, own: &LogEnd) -> QuorumWait {
        let has_absent = !self.absent_voters(view).is_empty();
        let missing = MissingVoters::of(&view.voters, |voter| view.live.contains(&voter));
        if has_absent && !view.has_candidate {
            QuorumWait::NoCandidate
        } else if has_absent && missing.is_some() {
            QuorumWait::NoMajority
        } else if let Some(obstacle) = &self.quorum.obstacle {
            QuorumWait::Obstacle(obstacle.clone())
        } else if missing.is_some() {
            QuorumWait::Lost
        } else if has_absent {
            QuorumWait::AbsentVoters
        } else {
            let cause = self.restore_evidence().filter(|_| own.is_restrained);
            cause.map_or(QuorumWait::Unknown, QuorumWait::Restored)
        }
    }
}

/// What gives an offline partition a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// Start the nodes, or give them up.
    StartNodes,
    /// Hold an unclean election.
    Elect,
    /// An unclean election has to wait, because it would include partitions that can be saved.
    ElectLater,
    /// Delete the topic, or start the nodes with empty directories.
    ReplaceNodes,
}

/// For each remedy: how many partitions need it, and the nodes that it is about. `leaderless` says
/// for how long each partition has had no leader.
pub fn offline_remedies(
    image: &MetadataImage,
    leaderless: impl IntoIterator<Item = (TopicPartition, Duration)>,
    live: &BTreeSet<BrokerId>,
    given_up: &BTreeSet<BrokerId>,
) -> BTreeMap<Remedy, (usize, BTreeSet<BrokerId>)> {
    let mut groups = BTreeMap::<Remedy, (usize, BTreeSet<BrokerId>)>::new();
    let mut awaits_nodes = false;
    for (id, time) in leaderless {
        let Some(partition) = image.partition(id).filter(|_| time >= QUORUM_LOSS_TIMEOUT) else {
            continue;
        };

        let replicas = partition.settled_replicas();
        let kept = replicas.iter().filter(|replica| !image.is_lost(replica));
        let (running, down): (BTreeSet<_>, BTreeSet<_>) = kept
            .map(|replica| replica.broker)
            .partition(|node| live.contains(node));
        let awaited = &down - given_up;
        awaits_nodes |= !awaited.is_empty();
        let is_electing = partition.unclean.is_some_and(|elected| elected.is_pending);
        let may_elect = 2 * running.len() > replicas.len() || is_electing;
        let (remedy, nodes) = if may_elect && time < ELECTION_STALL_TIMEOUT {
            continue;
        } else if !awaited.is_empty() {
            (Remedy::StartNodes, awaited)
        } else if partition.brokers().any(|node| live.contains(&node)) {
            (Remedy::Elect, BTreeSet::new())
        } else {
            (Remedy::ReplaceNodes, partition.brokers().collect())
        };
        let (count, all_nodes) = groups.entry(remedy).or_default();
        *count += 1;
        all_nodes.extend(nodes);
    }

    if awaits_nodes && let Some(elections) = groups.remove(&Remedy::Elect) {
        groups.insert(Remedy::ElectLater, elections);
    }
    groups
}

/// The partitions of all topics except views, which have no replicas of their own.
pub fn stored_partitions(
    image: &MetadataImage,
) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
    let topics = image.topics().filter(|topic| topic.view_of.is_none());
    topics.flat_map(|topic| {
        topic.indexed().map(|(partition, stored)| {
            let topic = topic.id;
            (TopicPartition { topic, partition }, stored)
        })
    })
}

/// Formats nodes as `node 2, node 3`.
#[must_use]
pub fn named(nodes: &BTreeSet<BrokerId>) -> String {
    let names: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
    names.join(", ")
}
