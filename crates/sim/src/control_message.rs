//! Messages between nodes other than replication: discovery, controller requests and status.
//!
//! Their `Debug` output is part of a seed's trace.

use thalweg_cluster::discovery::Wish;
use thalweg_cluster::message::{Answer, Question};
use thalweg_cluster::rollback::Status;
use thalweg_cluster::unclean::LogEnds;
use thalweg_metadata::MetadataImage;
use thalweg_model::{TopicPartition, Uuid};

/// Identifies a cluster by its cluster id and its founding id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterName {
    pub(crate) id: String,
    pub(crate) founding: Uuid,
}

impl ClusterName {
    pub(crate) fn of(image: &MetadataImage) -> Option<Self> {
        Some(Self {
            id: image.cluster_id()?.to_owned(),
            founding: image.quorum().founding_id()?,
        })
    }
}

#[derive(Clone, Debug)]
pub(crate) enum ControlMessage {
    /// A discovery request from a node without data.
    WhoIsThere { round: u64 },
    /// The discovery response: the responder's cluster, or the cluster that it wants to join.
    Here {
        round: u64,
        cluster: Option<ClusterName>,
        wish: Wish,
    },
    /// A request to the controller.
    Ask { number: u64, question: Question },
    /// The controller's response.
    Answer { number: u64, answer: Answer },
    /// The sender's status, including what it remembers about the receiver.
    Status(Status),
    /// A process requests the log ends of the receiver's replicas.
    EndsRequest(Uuid, Vec<TopicPartition>),
    /// The response for that process.
    Ends(Uuid, Vec<TopicPartition>, LogEnds),
}
