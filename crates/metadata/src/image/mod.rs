//! The metadata image: the cluster state built from the log. It is immutable and cheap to clone.

mod balancing;
mod delta;
mod edges;
mod links;
mod old_data;
mod pinned;
mod quorum;
mod reassignment;
mod smartmodules;
mod snapshot;
mod tiered;
mod topology;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{BrokerId, PartitionIndex, ProducerId, TopicPartition, Uuid};

pub use balancing::Intent;
pub use delta::{MetadataChanges, MetadataDelta, ReplayError};
pub(crate) use quorum::generation_of;
pub use quorum::{FOUNDING_REPLICA, Member, Quorum, metadata_replica, node_of_replica};
pub use reassignment::ReassignmentState;
pub use topology::{BrokerImage, ConfigMap, PartitionImage, SoleVoter, TopicImage, UncleanLeader};

use crate::acl::Acls;
use crate::config::ConfigResource;
use crate::quota::{QuotaEntity, Rate};
use crate::record::{
    DelegationTokenSet, MetadataRecord, ScramSet, SmartModuleStored, TableEntry, Text, ViewOwnerSet,
};

/// The cluster at one moment. A clone copies a few reference counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataImage {
    cluster_id: Option<Text>,
    format: i16,
    features: Arc<BTreeMap<Text, i16>>,
    /// All registered nodes.
    nodes: Arc<BTreeMap<BrokerId, Arc<BrokerImage>>>,
    /// Those that are not controller-only.
    brokers: Arc<BTreeMap<BrokerId, Arc<BrokerImage>>>,
    topics: Arc<BTreeMap<Text, Arc<TopicImage>>>,
    topics_by_id: Arc<BTreeMap<Uuid, Arc<TopicImage>>>,
    configs: Arc<BTreeMap<ConfigResource, Arc<ConfigMap>>>,
    producer_id_next: ProducerId,
    quorum: Arc<Quorum>,
    smart_modules: Arc<BTreeMap<Text, Arc<SmartModuleStored>>>,
    /// Views, each with the topic whose records it shows.
    views: Arc<BTreeMap<Uuid, Uuid>>,
    view_owners: Arc<BTreeMap<Uuid, ViewOwnerSet>>,
    /// Partitions with a reassignment in progress.
    reassigning: Arc<BTreeSet<TopicPartition>>,
    /// SCRAM credentials by user and mechanism.
    scram: Arc<BTreeMap<(Text, i8), Arc<ScramSet>>>,
    tokens: Arc<BTreeMap<Text, Arc<DelegationTokenSet>>>,
    acls: Arc<Acls>,
    quotas: Arc<BTreeMap<QuotaEntity, BTreeMap<Text, Rate>>>,
    /// How many of `quotas` limit request time.
    request_quotas: usize,
    /// Empty for none.
    bucket: Text,
    tiered_topics: Arc<BTreeMap<Uuid, Text>>,
    links: Arc<links::Links>,
    edges: Arc<BTreeMap<Uuid, Arc<crate::record::EdgeBound>>>,
    pinned: Arc<BTreeSet<TopicPartition>>,
    intents: Arc<BTreeMap<balancing::Subject, Intent>>,
    given_up: Arc<BTreeSet<BrokerId>>,
    /// The entries that describe tables, by the ids of their topics.
    tables: Arc<BTreeMap<(Uuid, TableEntry), Text>>,
    wanted_factors: Arc<BTreeMap<Uuid, i16>>,
}

impl MetadataImage {
    /// Whether the name of any topic begins with this.
    pub(crate) fn has_topic_prefix(&self, prefix: &str) -> bool {
        let mut from = self.topics.range(Text::from(prefix)..);
        from.next()
            .is_some_and(|(name, _)| name.starts_with(prefix))
    }

    /// Applies `records` in order and returns the next image.
    ///
    /// # Errors
    /// A record contradicts the image: the log is damaged, and the node must stop.
    pub fn apply<'r>(
        &self,
        records: impl IntoIterator<Item = &'r MetadataRecord>,
    ) -> Result<(Self, MetadataChanges), ReplayError> {
        let mut delta = MetadataDelta::new(self);
        for record in records {
            delta.replay(record)?;
        }
        Ok(delta.finish())
    }

    /// The cluster's id; none before the first records.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The nodes that keep the metadata log.
    #[must_use]
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// Level of a feature; 0 if it is off.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The data format that every member is known to read; 0 before format 6.
    #[must_use]
    pub fn format(&self) -> i16 {
        self.format
    }

    /// Whether the last recovery of the metadata quorum counted this node as lost.
    #[must_use]
    pub fn was_given_up(&self, node: BrokerId) -> bool {
        self.given_up.contains(&node)
    }

    /// The replication factor to which a topic grows, if it was created with too few brokers for that.
    #[must_use]
    pub fn wanted_factor(&self, topic: Uuid) -> Option<i16> {
        self.wanted_factors.get(&topic).copied()
    }

    /// The name of the topic of each entry that describes a table.
    pub fn described_topics(&self) -> impl Iterator<Item = &str> {
        let ids = self.tables.keys();
        ids.filter_map(|(id, _)| Some(&*self.topic_by_id(*id)?.name))
    }

    /// An entry that describes the table in the topic of this name.
    #[must_use]
    pub fn table_entry(&self, topic: &str, entry: TableEntry) -> Option<&Text> {
        self.tables.get(&(self.topic(topic)?.id, entry))
    }

    /// A registered node, which may be controller-only.
    #[must_use]
    pub fn node(&self, id: BrokerId) -> Option<&BrokerImage> {
        self.nodes.get(&id).map(|node| &**node)
    }

    /// All registered nodes in the order of their ids.
    pub fn nodes(&self) -> impl Iterator<Item = &BrokerImage> {
        self.nodes.values().map(|node| &**node)
    }

    /// A broker of the cluster.
    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerImage> {
        self.brokers.get(&id).map(|broker| &**broker)
    }

    /// Whether a broker gets no new replicas: `cordoned.log.dirs` names its directory.
    #[must_use]
    pub fn is_cordoned(&self, id: BrokerId) -> bool {
        let configs = self.configs(&ConfigResource::Broker(id));
        let directories = configs.get("cordoned.log.dirs");
        directories.is_some_and(|directories| !directories.trim().is_empty())
    }

    /// The brokers that may get new replicas, whether they run or not.
    pub fn uncordoned_brokers(&self) -> impl Iterator<Item = &BrokerImage> {
        self.brokers().filter(|broker| !self.is_cordoned(broker.id))
    }

    /// Brokers of the cluster in the order of their ids.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &BrokerImage> {
        self.brokers.values().map(|broker| &**broker)
    }

    /// The topic of this name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name)
    }

    /// The topic of this id.
    #[must_use]
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.topics_by_id.get(&id)
    }

    /// Topics in the order of their names.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// Topics in name order, starting at `name`, for paginated listings.
    pub fn topics_from<'i>(&'i self, name: &str) -> impl Iterator<Item = &'i Arc<TopicImage>> {
        self.topics
            .range(Text::from(name)..)
            .map(|(_, topic)| topic)
    }

    /// Partitions with a reassignment in progress.
    #[must_use]
    pub fn reassigning(&self) -> &BTreeSet<TopicPartition> {
        &self.reassigning
    }

    /// A partition.
    #[must_use]
    pub fn partition(&self, id: TopicPartition) -> Option<&PartitionImage> {
        self.topic_by_id(id.topic)?.partition(id.partition)
    }

    /// A partition of the topic of this name, with the topic's id.
    #[must_use]
    pub fn topic_partition(&self, name: &str, index: PartitionIndex) -> Option<TopicPartition> {
        let topic = self.topic(name)?;
        topic.partition(index)?;
        Some(TopicPartition {
            topic: topic.id,
            partition: index,
        })
    }

    /// Settings that were given for a resource.
    #[must_use]
    pub fn configs(&self, resource: &ConfigResource) -> &ConfigMap {
        static EMPTY: ConfigMap = ConfigMap::new();
        self.configs
            .get(resource)
            .map_or(&EMPTY, |configs| &**configs)
    }

    /// Resources that have settings of their own.
    pub fn configured(&self) -> impl Iterator<Item = &ConfigResource> {
        self.configs.keys()
    }

    /// The first unallocated producer id.
    #[must_use]
    pub fn producer_id_next(&self) -> ProducerId {
        self.producer_id_next
    }
}
