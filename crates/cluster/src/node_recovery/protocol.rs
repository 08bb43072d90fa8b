//! What a driver tells the [`super::Recovery`], and what it does for it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{BrokerId, TopicPartition};
use thalweg_replica::LogEnd;

use crate::message::{Damaged, SoleVotersWanted};
use crate::rollback::Status;
use crate::unclean::LogEnds;

/// What a node's connections and its peers' announcements show of the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// The controller, if it is known and live.
    pub controller: Option<BrokerId>,
    /// This node, and those that are connected and send heartbeats.
    pub live: BTreeSet<BrokerId>,
    /// The voters of the metadata quorum.
    pub voters: BTreeSet<BrokerId>,
    /// One of the live nodes could become the controller.
    pub has_candidate: bool,
}

/// Which voters `controller.quorum.voters` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfiguredVoters {
    /// It lists another node.
    Others,
    /// It lists only this node, as it did in the last run.
    AloneAsBefore,
    /// An operator has removed the other voters from it.
    NewlyAlone,
}

/// The result of [`Action::PollMetadataEnds`].
#[derive(Debug)]
pub struct MetadataEnds {
    /// The connected nodes, whether or not they have responded.
    pub connected: BTreeSet<BrokerId>,
    /// The nodes that have responded, with their replicas of the metadata log if they have any.
    pub ends: BTreeMap<BrokerId, Option<LogEnd>>,
    /// The cluster after the last response.
    pub view: ClusterView,
    /// This node's quorum settings.
    pub configured: ConfiguredVoters,
}

/// An input of the state machine.
#[derive(Debug)]
pub enum Event {
    /// The metadata has changed, or at most [`crate::rollback::STATUS_INTERVAL_MS`] have passed.
    Tick,
    /// It is time to look for partitions that have lost one of two replicas.
    TakeoverCheck,
    /// A second has passed.
    Review {
        /// The cluster now.
        view: ClusterView,
        /// Those of [`super::Recovery::overruled`] that have live leaders.
        led: BTreeSet<TopicPartition>,
    },
    /// Replicas cannot be opened. This is repeated until they are replaced.
    Damaged {
        /// The result of [`crate::damage::report`].
        report: Damaged,
        /// The partitions in it that have live leaders.
        led: BTreeSet<TopicPartition>,
    },
    /// A node has sent its status.
    Status(BrokerId, Box<Status>),
    /// A node has responded to [`Action::RequestLogEnds`].
    LogEnds(BrokerId, Vec<TopicPartition>, LogEnds),
    /// An [`Action::Save`] has ended.
    Saved {
        /// If this is false, the file has either its old or its new content.
        is_durable: bool,
    },
    /// A probed voter has no metadata log.
    FoundEmpty(BrokerId),
    /// A probed voter belongs to a recovered successor of this cluster.
    FoundSuccessor(BrokerId),
    /// An [`Action::ProbeVoters`] has ended.
    Probed,
    /// An [`Action::PollMetadataEnds`] has ended.
    MetadataEnds(MetadataEnds),
    /// An operator has given up these nodes.
    GiveUp(BTreeSet<BrokerId>),
}

/// An output of the state machine. The driver performs the actions in their order.
#[derive(Debug)]
pub enum Action {
    /// Replace the history file durably, and report [`Event::Saved`].
    Save(Vec<u8>),
    /// Request a node's log ends, with one request for each list. A request may be dropped.
    RequestLogEnds(BrokerId, Vec<Vec<TopicPartition>>),
    /// Send [`super::Recovery::statuses`].
    SendStatuses,
    /// Send this request to the controller, unless the last one of its kind is in flight.
    RequestSoleVoters(SoleVotersWanted),
    /// Have the controller replace these replicas, whose last records were given up.
    ReplaceOverruled(Damaged),
    /// Have the controller replace these replicas, which cannot be opened.
    ReplaceDamaged(Damaged),
    /// Send a discovery request to each configured voter, and report [`Event::Probed`] last.
    ProbeVoters,
    /// Request the end of the metadata log from each connected node.
    PollMetadataEnds,
    /// Restart the process, which sets its metadata log aside. The text is the cause.
    Rejoin(String),
    /// Restart the process as the only voter of the metadata log.
    RecoverQuorum {
        /// The nodes that the new metadata marks as given up.
        given_up: BTreeSet<BrokerId>,
        /// Why the quorum is lost.
        cause: String,
    },
    /// Tell the operator.
    Report(Notice),
}

/// A change that an operator should know of.
#[derive(Debug)]
pub enum Notice {
    /// This witness has proven that the node was rolled back.
    RolledBack(BrokerId),
    /// So many replicas continue without their partners.
    TookOver(usize),
    /// See [`super::Recovery::is_stranded`].
    Stranded,
    /// The metadata quorum is lost, and this keeps the node from recovering it.
    QuorumObstacle(String),
}
