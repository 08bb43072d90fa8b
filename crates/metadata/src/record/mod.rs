//! What the metadata log holds: facts about the cluster, one record each.
//!
//! On disk a record is a kind, a version and the fields of that version, in the flexible encoding of the protocol. A
//! field that a later release adds goes into the tagged suffix, which older releases skip; a change that older
//! releases must not skip raises the version, and they refuse the record rather than misread it.

mod acls;
mod batch;
mod bodies;
mod codec;
mod edges;
mod links;
mod quotas;
mod roles;
mod smartmodules;
mod tiered;
mod tokens;
mod unclean;
mod users;

use std::sync::Arc;

pub use acls::{AclRemoved, AclSet};
pub use batch::BatchError;
pub use bodies::{
    BrokerRegistered, BrokerUnregistered, ClusterFounded, ClusterIdSet, ConfigRemoved, ConfigSet,
    Endpoint, FeatureLevelSet, NodeJoined, NodeLeft, PartitionLed, PartitionPlaced,
    ProducerIdsAllocated, Replica, ReplicasSettled, ReplicasWanted, SoleVoterChosen, TopicCreated,
    TopicRemoved, VotersChosen,
};
pub use codec::RecordError;
pub use edges::{EdgeBound, EdgeStart};
pub use links::{LinkRemoved, LinkSet, MirrorSet, MirrorState};
pub use quotas::QuotaSet;
pub use roles::{Role, RoleSet};
pub use smartmodules::{
    ModuleHash, ModuleUse, SmartModuleRemoved, SmartModuleStored, TopicModulesSet, TopicViews,
};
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
    /// A broker took the producer ids before this one.
    ProducerIdsAllocated(ProducerIdsAllocated),
    /// Who began the cluster; written when a second node joins, so that a release that knows one node only can go on
    /// with the directory of a node that stayed alone.
    ClusterFounded(ClusterFounded),
    /// A node has a replica of this log.
    NodeJoined(NodeJoined),
    /// A node has none any more, and never will have that one again.
    NodeLeft(NodeLeft),
    /// These nodes are to vote on this log; the others that have it follow.
    VotersChosen(VotersChosen),
    /// A partition is to have other replicas than before; written when the first one is moved, so that an older release can
    /// go on with the directory of a node that stayed alone.
    ReplicasWanted(ReplicasWanted),
    /// A partition has the replicas that it was to have, and no others.
    ReplicasSettled(ReplicasSettled),
    /// One of a partition's two voters may become the only one; written only when every node can read it.
    SoleVoterChosen(SoleVoterChosen),
    /// A node has this role; without a record it has both.
    RoleSet(RoleSet),
    /// A replica continues its partition without a quorum, whatever it lacks.
    UncleanLeaderElected(UncleanLeaderElected),
    /// All nodes are configured with this bucket for tiered storage.
    BucketChosen(BucketChosen),
    /// A topic may have objects in the bucket. The record outlives the topic.
    TieredTopicAdded(TieredTopicAdded),
    /// The objects of a deleted topic are gone.
    TieredTopicRemoved(TieredTopicRemoved),
    /// A user can log in with SCRAM, by these keys.
    ScramSet(ScramSet),
    /// A user can no longer log in that way.
    ScramRemoved(ScramRemoved),
    /// This access rule holds.
    AclSet(AclSet),
    /// It no longer does.
    AclRemoved(AclRemoved),
    /// Users or clients may have so much, or as much as they want.
    QuotaSet(QuotaSet),
    /// A delegation token is good until a time, or until another one from now on.
    DelegationTokenSet(DelegationTokenSet),
    /// Nobody logs in with this delegation token any more.
    DelegationTokenRemoved(DelegationTokenRemoved),
    /// A SmartModule exists, or its name means another from now on.
    SmartModuleStored(SmartModuleStored),
    /// A SmartModule is gone.
    SmartModuleRemoved(SmartModuleRemoved),
    /// A topic is a view of another: it has that one's partitions.
    TopicViews(TopicViews),
    /// The transforms of a topic use these modules.
    TopicModulesSet(TopicModulesSet),
    /// A link to another cluster exists, with these settings.
    LinkSet(LinkSet),
    /// A link is gone, and so are the records of its mirror topics.
    LinkRemoved(LinkRemoved),
    /// A link has created this topic. The record of a promoted one outlives it, so that it is not copied again.
    MirrorSet(MirrorSet),
    /// A topic takes records only from this edge node, until it is deleted.
    EdgeBound(EdgeBound),
}

/// Text that is shared, not copied, between images.
pub type Text = Arc<str>;
