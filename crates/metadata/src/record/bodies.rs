//! The fields of each metadata record.

use thalweg_model::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, ReplicaId, Term, Uuid};

use super::Text;
use crate::config::ConfigResource;

/// See [`super::MetadataRecord::ClusterIdSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdSet {
    /// The cluster id. By convention a UUID, but any text is allowed.
    pub id: Text,
}

/// See [`super::MetadataRecord::FeatureLevelSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureLevelSet {
    /// The feature.
    pub name: Text,
    /// Its level; 0 switches it off.
    pub level: i16,
}

/// An address of a broker under one of its listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: Text,
    /// Host name or address that clients connect to.
    pub host: Text,
    /// Port that clients connect to.
    pub port: u16,
    /// Kafka's number of the security protocol: 0 plaintext, 1 SSL, 2 SASL plaintext, 3 SASL SSL.
    pub security_protocol: i16,
}

/// See [`super::MetadataRecord::BrokerRegistered`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistered {
    /// The broker.
    pub id: BrokerId,
    /// Distinguishes restarts of the same broker.
    pub incarnation: Uuid,
    /// Where clients reach it.
    pub endpoints: Vec<Endpoint>,
    /// Its rack.
    pub rack: Option<Text>,
    /// Ids of its data directories, in the order of `log.dirs`.
    pub directories: Vec<Uuid>,
}

/// See [`super::MetadataRecord::BrokerUnregistered`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerUnregistered {
    /// The broker.
    pub id: BrokerId,
}

/// See [`super::MetadataRecord::ClusterFounded`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFounded {
    /// Distinguishes clusters that were given the same cluster id.
    pub id: Uuid,
    /// The cluster's first node.
    pub founder: BrokerId,
}

/// See [`super::MetadataRecord::NodeJoined`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeJoined {
    /// The node.
    pub node: BrokerId,
    /// Its metadata log replica. A node that lost its disk rejoins and gets a new one.
    pub replica: ReplicaId,
    /// The data directory that the replica is in.
    pub directory: Uuid,
    /// The `HOST:PORT` at which other nodes reach it until it registers. Empty if unknown.
    pub address: Text,
}

/// See [`super::MetadataRecord::NodeLeft`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLeft {
    /// The node.
    pub node: BrokerId,
}

/// See [`super::MetadataRecord::NodeGivenUp`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeGivenUp {
    /// The node.
    pub node: BrokerId,
    /// Whether it counts as given up from now on.
    pub is_given_up: bool,
}

/// See [`super::MetadataRecord::FormatRaised`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormatRaised {
    /// The data format.
    pub format: i16,
}

/// See [`super::MetadataRecord::VotersChosen`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VotersChosen {
    /// The nodes.
    pub nodes: Vec<BrokerId>,
}

/// See [`super::MetadataRecord::TopicCreated`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicCreated {
    /// Its name.
    pub name: Text,
    /// Id of this incarnation; a topic created again under the name has another.
    pub id: Uuid,
}

/// One copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its identity in the partition's Raft group.
    pub id: ReplicaId,
    /// The broker that holds it.
    pub broker: BrokerId,
    /// The data directory that holds it; nil until the broker has chosen one.
    pub directory: Uuid,
}

/// See [`super::MetadataRecord::PartitionPlaced`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionPlaced {
    /// The topic.
    pub topic: Uuid,
    /// The partition; partitions of a topic come in order, without gaps.
    pub partition: PartitionIndex,
    /// Its replicas; the first is the preferred leader.
    pub replicas: Vec<Replica>,
}

/// See [`super::MetadataRecord::ReplicasWanted`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicasWanted {
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The sequence number of this reassignment.
    pub number: u32,
    /// The next unused replica id.
    pub next: ReplicaId,
    /// The target replicas, preferred leader first.
    pub wanted: Vec<Replica>,
    /// The existing replicas to remove.
    pub leaving: Vec<Replica>,
}

/// See [`super::MetadataRecord::ReplicasSettled`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicasSettled {
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The sequence number of the completed reassignment.
    pub number: u32,
    /// The next unused replica id.
    pub next: ReplicaId,
    /// Its replicas; the first is the preferred leader.
    pub replicas: Vec<Replica>,
}

/// See [`super::MetadataRecord::SoleVoterChosen`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SoleVoterChosen {
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The replica.
    pub replica: ReplicaId,
    /// The term that it may begin without an election.
    pub term: Term,
}

/// See [`super::MetadataRecord::PartitionLed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLed {
    /// The topic.
    pub topic: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The leader; none while there is no majority.
    pub leader: Option<BrokerId>,
    /// The leader's epoch; a record of an older epoch changes nothing.
    pub epoch: LeaderEpoch,
    /// Replicas that are caught up.
    pub in_sync: Vec<BrokerId>,
}

/// See [`super::MetadataRecord::TopicRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRemoved {
    /// The topic.
    pub id: Uuid,
}

/// See [`super::MetadataRecord::ConfigSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSet {
    /// The resource that the setting belongs to.
    pub resource: ConfigResource,
    /// The key.
    pub key: Text,
    /// The value, as it was given.
    pub value: Text,
}

/// See [`super::MetadataRecord::ConfigRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRemoved {
    /// The resource that the setting belongs to.
    pub resource: ConfigResource,
    /// The key.
    pub key: Text,
}

/// See [`super::MetadataRecord::ProducerIdsAllocated`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerIdsAllocated {
    /// The requesting broker.
    pub broker: BrokerId,
    /// The first unallocated id.
    pub next: ProducerId,
}
