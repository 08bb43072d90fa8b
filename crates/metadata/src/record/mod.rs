//! The records of the metadata log.
//!
//! A stored record has a kind, a version and that version's fields, in the protocol's flexible
//! encoding. New fields go into the tagged section, which older releases skip. A change that must
//! not be skipped raises the version, so that older releases reject the record instead of
//! misreading it.

mod acls;
mod balancing;
mod batch;
mod bodies;
mod codec;
mod edges;
mod factors;
mod links;
mod quotas;
mod roles;
mod smartmodules;
mod tables;
mod tiered;
mod tokens;
mod unclean;
mod users;

use std::sync::Arc;

pub use acls::{AclRemoved, AclSet};
pub use balancing::{IntentSet, PinsSet};
pub use batch::BatchError;
pub use bodies::{
    BrokerRegistered, BrokerUnregistered, ClusterFounded, ClusterIdSet, ConfigRemoved, ConfigSet,
    Endpoint, FeatureLevelSet, FormatRaised, NodeGivenUp, NodeJoined, NodeLeft, PartitionLed,
    PartitionPlaced, ProducerIdsAllocated, Replica, ReplicasSettled, ReplicasWanted,
    SoleVoterChosen, TopicCreated, TopicRemoved, VotersChosen,
};
pub use codec::RecordError;
pub use edges::{EdgeBound, EdgeStart};
pub use factors::FactorWanted;
pub use links::{LinkRemoved, LinkSet, MirrorSet, MirrorState};
pub use quotas::QuotaSet;
pub use roles::{Role, RoleSet};
pub use smartmodules::{
    ModuleHash, ModuleUse, SmartModuleRemoved, SmartModuleStored, TopicModulesSet, TopicViews,
    ViewOwnerSet,
};
pub use tables::{TableEntry, TableEntrySet};
pub use tiered::{BucketChosen, TieredTopicAdded, TieredTopicRemoved};
pub use tokens::{DelegationTokenRemoved, DelegationTokenSet};
pub use unclean::UncleanLeaderElected;
pub use users::{ScramRemoved, ScramSet};

/// A fact about the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// The cluster has this id.
    ClusterIdSet(ClusterIdSet),
    /// A feature has this level.
    FeatureLevelSet(FeatureLevelSet),
    /// A broker is part of the cluster; repeated when it comes back with other addresses.
    BrokerRegistered(BrokerRegistered),
    /// A broker is no longer part of the cluster.
    BrokerUnregistered(BrokerUnregistered),
    /// A topic exists; its partitions follow.
    TopicCreated(TopicCreated),
    /// A partition exists, with these replicas.
    PartitionPlaced(PartitionPlaced),
    /// A partition has this leader.
    PartitionLed(PartitionLed),
    /// A topic, its partitions and its settings are gone.
    TopicRemoved(TopicRemoved),
    /// A setting has this value.
    ConfigSet(ConfigSet),
    /// A setting has its default again.
    ConfigRemoved(ConfigRemoved),
    /// A broker was allocated a block of producer ids.
    ProducerIdsAllocated(ProducerIdsAllocated),
    /// Identifies the cluster's first node. It is written when a second node joins.
    ClusterFounded(ClusterFounded),
    /// A node has a replica of this log.
    NodeJoined(NodeJoined),
    /// A node's replica of this log is permanently retired.
    NodeLeft(NodeLeft),
    /// These nodes are the target voters of this log. The other members are observers.
    VotersChosen(VotersChosen),
    /// A reassignment starts.
    ReplicasWanted(ReplicasWanted),
    /// A reassignment is complete: the partition has exactly its target replicas.
    ReplicasSettled(ReplicasSettled),
    /// One of a partition's two voters may become the only one.
    SoleVoterChosen(SoleVoterChosen),
    /// A node has this role; without a record it has both.
    RoleSet(RoleSet),
    /// A replica takes over its partition without a quorum, even if it lacks records.
    UncleanLeaderElected(UncleanLeaderElected),
    /// All nodes are configured with this bucket for tiered storage.
    BucketChosen(BucketChosen),
    /// A topic may have objects in the bucket. The record outlives the topic.
    TieredTopicAdded(TieredTopicAdded),
    /// The objects of a deleted topic are gone.
    TieredTopicRemoved(TieredTopicRemoved),
    /// A SCRAM credential is created or replaced.
    ScramSet(ScramSet),
    /// A SCRAM credential is deleted.
    ScramRemoved(ScramRemoved),
    /// An ACL is created.
    AclSet(AclSet),
    /// An ACL is deleted.
    AclRemoved(AclRemoved),
    /// A client quota is set or removed.
    QuotaSet(QuotaSet),
    /// A delegation token is created, or its expiry time changes.
    DelegationTokenSet(DelegationTokenSet),
    /// A delegation token is deleted.
    DelegationTokenRemoved(DelegationTokenRemoved),
    /// A SmartModule is created or replaced.
    SmartModuleStored(SmartModuleStored),
    /// A SmartModule is gone.
    SmartModuleRemoved(SmartModuleRemoved),
    /// A topic is a view that shares another topic's partitions.
    TopicViews(TopicViews),
    /// A view serves while this principal may read its source. Views of 0.6.0 and earlier have no owner.
    ViewOwnerSet(ViewOwnerSet),
    /// The transforms of a topic use these modules.
    TopicModulesSet(TopicModulesSet),
    /// A link to another cluster exists, with these settings.
    LinkSet(LinkSet),
    /// A link is gone, and so are the records of its mirror topics.
    LinkRemoved(LinkRemoved),
    /// A link has created this topic. The record of a promoted one outlives it, so that it is not
    /// copied again.
    MirrorSet(MirrorSet),
    /// A topic takes records only from this edge node, until it is deleted.
    EdgeBound(EdgeBound),
    /// Every member reads this data format, and a node that does not cannot join.
    FormatRaised(FormatRaised),
    /// An operator has placed these partitions, or they are the balancer's again.
    PinsSet(PinsSet),
    /// An intent of the balancer is stored or removed.
    IntentSet(IntentSet),
    /// A recovery has given up a node, or counts on it again.
    NodeGivenUp(NodeGivenUp),
    /// An entry describes the table in a topic, until the topic is deleted.
    TableEntrySet(TableEntrySet),
    /// A topic was created with fewer replicas than it should have, because there were too few brokers.
    FactorWanted(FactorWanted),
}

/// The newest data format that this release reads. It has the records from
/// [`MetadataRecord::FormatRaised`] on.
pub const FORMAT: i16 = 6;

/// Text that is shared, not copied, between images.
pub type Text = Arc<str>;
