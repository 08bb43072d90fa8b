//! Applies records to an image to produce the next one, which shares all unchanged data.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, PartitionIndex, ProducerId, TopicPartition, Uuid};

use super::reassignment::reassigning_partitions;
use super::smartmodules::{TouchedModules, finish_modules};
use super::topology::{
    BrokerImage, ConfigMap, PartitionImage, SoleVoter, TopicImage, UncleanLeader,
};
use super::{MetadataImage, Quorum, old_data};
use crate::config::ConfigResource;
use crate::record::{
    ConfigRemoved, ConfigSet, FeatureLevelSet, MetadataRecord, PartitionLed, PartitionPlaced, Role,
    SoleVoterChosen, Text, TopicCreated,
};

/// A record that contradicts the image it is applied to. Only a damaged log has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A topic is created whose name or id is taken.
    #[error("metadata log: topic {0} is created a second time")]
    TopicExists(Text),
    /// A record is about a topic that does not exist.
    #[error("metadata log: no topic has the id {0}")]
    NoTopic(Uuid),
    /// A partition is placed out of order.
    #[error(
        "metadata log: partition {partition} of topic {topic} is placed after {count} partitions"
    )]
    PartitionOrder {
        /// The topic's name.
        topic: Text,
        /// The partition.
        partition: PartitionIndex,
        /// Partitions the topic has.
        count: usize,
    },
    /// A record is about a partition that does not exist.
    #[error("metadata log: topic {0} has no partition {1}")]
    NoPartition(Text, PartitionIndex),
    /// A record is about a broker that is not registered.
    #[error("metadata log: broker {0} is not registered")]
    NoBroker(BrokerId),
    /// Producer ids are allocated a second time.
    #[error("metadata log: producer ids go back from {from} to {to}")]
    ProducerIds {
        /// The first free id so far.
        from: ProducerId,
        /// The first free id after the record.
        to: ProducerId,
    },
}

/// A summary of a delta, for the components that react to metadata changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataChanges {
    /// Topics that exist now and did not before.
    pub topics_created: Vec<Arc<TopicImage>>,
    /// Existing topics that changed, for example in partitions or leaders.
    pub topics_changed: Vec<Arc<TopicImage>>,
    /// Topics that are gone.
    pub topics_removed: Vec<Arc<TopicImage>>,
    /// Resources whose settings changed, excluding deleted topics.
    pub configs: Vec<ConfigResource>,
    /// Brokers that registered, unregistered or changed their endpoints.
    pub brokers: Vec<BrokerId>,
    /// Whether the members or voters of the metadata quorum changed.
    pub quorum: bool,
}

/// Pending changes to an image.
#[derive(Clone, Debug)]
pub struct MetadataDelta {
    base: MetadataImage,
    cluster_id: Option<Text>,
    features: BTreeMap<Text, i16>,
    brokers: BTreeMap<BrokerId, Option<BrokerImage>>,
    /// Topics touched by this delta. `None` marks a removal.
    topics: BTreeMap<Uuid, Option<TopicImage>>,
    /// Names taken or released by this delta.
    names: BTreeMap<Text, Option<Uuid>>,
    configs: BTreeMap<ConfigResource, ConfigMap>,
    producer_id_next: ProducerId,
    quorum: Option<Quorum>,
    modules: TouchedModules,
    /// Whether pins or entries of tables may be without a topic. An old snapshot has pins before
    /// their topics, and entries of deleted ones.
    may_have_orphans: bool,
}

impl MetadataDelta {
    /// An empty delta on top of `base`.
    #[must_use]
    pub fn new(base: &MetadataImage) -> Self {
        Self {
            base: base.clone(),
            cluster_id: base.cluster_id.clone(),
            features: BTreeMap::new(),
            brokers: BTreeMap::new(),
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            configs: BTreeMap::new(),
            producer_id_next: base.producer_id_next,
            quorum: None,
            modules: TouchedModules::new(),
            may_have_orphans: false,
        }
    }

    /// Applies one record.
    ///
    /// # Errors
    /// The record contradicts the current state.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        if let Some(records) = old_data::read(record) {
            return records.iter().try_for_each(|it| self.replay(it));
        }
        match record {
            MetadataRecord::ClusterIdSet(record) => {
                self.cluster_id = Some(Arc::clone(&record.id));
                Ok(())
            }
            MetadataRecord::FeatureLevelSet(FeatureLevelSet { name, level }) => {
                self.features.insert(Arc::clone(name), *level);
                Ok(())
            }
            MetadataRecord::BrokerRegistered(record) => {
                let broker = BrokerImage::from_record(record);
                self.brokers.insert(record.id, Some(broker));
                if self.quorum().founder().is_none() {
                    self.quorum_mut().register(record);
                }
                Ok(())
            }
            MetadataRecord::BrokerUnregistered(record) => self.unregister(record.id),
            MetadataRecord::TopicCreated(record) => self.create_topic(record),
            MetadataRecord::PartitionPlaced(record) => self.place_partition(record),
            MetadataRecord::PartitionLed(record) => self.set_leader(record),
            MetadataRecord::ReplicasWanted(record) => {
                self.partition_mut(record.topic, record.partition)?
                    .start_reassignment(record);
                Ok(())
            }
            MetadataRecord::ReplicasSettled(record) => {
                self.partition_mut(record.topic, record.partition)?
                    .complete_reassignment(record);
                Ok(())
            }
            MetadataRecord::SoleVoterChosen(record) => self.choose_sole_voter(record),
            MetadataRecord::UncleanLeaderElected(record) => {
                self.partition_mut(record.topic, record.partition)?.unclean = Some(UncleanLeader {
                    replica: record.replica,
                    term: record.term,
                    first_new: record.first_new,
                    is_pending: true,
                });
                Ok(())
            }
            MetadataRecord::RoleSet(record) => {
                self.quorum_mut().set_role(record);
                Ok(())
            }
            MetadataRecord::TopicRemoved(record) => self.remove_topic(record.id),
            MetadataRecord::ConfigSet(ConfigSet {
                resource,
                key,
                value,
            }) => {
                let configs = self.configs_mut(resource);
                configs.insert(Arc::clone(key), Arc::clone(value));
                Ok(())
            }
            MetadataRecord::ConfigRemoved(ConfigRemoved { resource, key }) => {
                self.configs_mut(resource).remove(key);
                Ok(())
            }
            MetadataRecord::ProducerIdsAllocated(record) => self.allocate_producer_ids(record.next),
            MetadataRecord::ClusterFounded(record) => {
                self.quorum_mut().set_founded(record);
                Ok(())
            }
            MetadataRecord::NodeJoined(record) => {
                self.quorum_mut().join(record);
                Ok(())
            }
            MetadataRecord::NodeLeft(record) => {
                self.quorum_mut().leave(record.node);
                Ok(())
            }
            MetadataRecord::VotersChosen(record) => {
                self.quorum_mut().set_voters(&record.nodes);
                Ok(())
            }
            MetadataRecord::BucketChosen(record) => {
                self.base.bucket = Arc::clone(&record.location);
                Ok(())
            }
            MetadataRecord::TieredTopicAdded(record) => {
                let all = Arc::make_mut(&mut self.base.tiered_topics);
                all.insert(record.id, Arc::clone(&record.name));
                Ok(())
            }
            MetadataRecord::TieredTopicRemoved(record) => {
                Arc::make_mut(&mut self.base.tiered_topics).remove(&record.id);
                Ok(())
            }
            MetadataRecord::ScramSet(record) => {
                let key = (Arc::clone(&record.user), record.mechanism);
                Arc::make_mut(&mut self.base.scram).insert(key, Arc::new(record.clone()));
                Ok(())
            }
            MetadataRecord::ScramRemoved(record) => {
                let key = (Arc::clone(&record.user), record.mechanism);
                Arc::make_mut(&mut self.base.scram).remove(&key);
                Ok(())
            }
            MetadataRecord::DelegationTokenSet(record) => {
                let all = Arc::make_mut(&mut self.base.tokens);
                all.insert(Arc::clone(&record.id), Arc::new(record.clone()));
                Ok(())
            }
            MetadataRecord::DelegationTokenRemoved(record) => {
                Arc::make_mut(&mut self.base.tokens).remove(&record.id);
                Ok(())
            }
            MetadataRecord::AclSet(record) => {
                Arc::make_mut(&mut self.base.acls).insert(record.id, record.acl.clone());
                Ok(())
            }
            MetadataRecord::AclRemoved(record) => {
                Arc::make_mut(&mut self.base.acls).remove(record.id);
                Ok(())
            }
            MetadataRecord::QuotaSet(record) => {
                let all = Arc::make_mut(&mut self.base.quotas);
                let quotas = all.entry(record.entity.clone()).or_default();
                let previous = match record.value {
                    Some(value) => quotas.insert(Arc::clone(&record.key), value),
                    None => quotas.remove(&record.key),
                };
                if *record.key == *crate::quota::REQUEST_PERCENTAGE {
                    self.base.request_quotas += usize::from(record.value.is_some());
                    self.base.request_quotas -= usize::from(previous.is_some());
                }
                if quotas.is_empty() {
                    all.remove(&record.entity);
                }
                Ok(())
            }
            MetadataRecord::SmartModuleStored(record) => {
                let stored = Some(Arc::new(record.clone()));
                self.modules.insert(Arc::clone(&record.name), stored);
                Ok(())
            }
            MetadataRecord::SmartModuleRemoved(record) => {
                self.modules.insert(Arc::clone(&record.name), None);
                Ok(())
            }
            MetadataRecord::LinkSet(record) => {
                Arc::make_mut(&mut self.base.links).set(record);
                Ok(())
            }
            MetadataRecord::LinkRemoved(record) => {
                Arc::make_mut(&mut self.base.links).remove(&record.name);
                Ok(())
            }
            MetadataRecord::MirrorSet(record) => {
                Arc::make_mut(&mut self.base.links).set_mirror(record);
                // The topic counts as changed, unless it was promoted and deleted.
                let _deleted = self.topic_mut(record.topic);
                Ok(())
            }
            MetadataRecord::EdgeBound(record) => {
                self.topic_mut(record.topic)?;
                Arc::make_mut(&mut self.base.edges).insert(record.topic, Arc::new(record.clone()));
                Ok(())
            }
            MetadataRecord::TopicViews(record) => {
                self.topic_mut(record.source)?;
                self.topic_mut(record.topic)?.view_of = Some(record.source);
                Ok(())
            }
            MetadataRecord::ViewOwnerSet(record) => {
                Arc::make_mut(&mut self.base.view_owners).insert(record.topic, record.clone());
                self.may_have_orphans = true;
                Ok(())
            }
            MetadataRecord::TopicModulesSet(record) => {
                self.topic_mut(record.topic)?.modules = record.modules.as_slice().into();
                Ok(())
            }
            MetadataRecord::FormatRaised(record) => {
                self.base.format = record.format;
                Ok(())
            }
            MetadataRecord::PinsSet(record) => {
                let (pinned, topic) = (Arc::make_mut(&mut self.base.pinned), record.topic);
                for &partition in &record.partitions {
                    match record.is_pinned {
                        true => pinned.insert(TopicPartition { topic, partition }),
                        false => pinned.remove(&TopicPartition { topic, partition }),
                    };
                }
                self.may_have_orphans = true;
                Ok(())
            }
            MetadataRecord::IntentSet(record) => {
                let intents = Arc::make_mut(&mut self.base.intents);
                match record.is_stored {
                    true => intents.insert(record.intent.subject(), record.intent),
                    false => intents.remove(&record.intent.subject()),
                };
                Ok(())
            }
            MetadataRecord::NodeGivenUp(record) => {
                let given_up = Arc::make_mut(&mut self.base.given_up);
                match record.is_given_up {
                    true => given_up.insert(record.node),
                    false => given_up.remove(&record.node),
                };
                Ok(())
            }
            MetadataRecord::TableEntrySet(record) => {
                let tables = Arc::make_mut(&mut self.base.tables);
                match &*record.value {
                    "" => tables.remove(&(record.topic, record.entry)),
                    _ => tables.insert((record.topic, record.entry), Arc::clone(&record.value)),
                };
                self.may_have_orphans = true;
                Ok(())
            }
            MetadataRecord::FactorWanted(record) => {
                Arc::make_mut(&mut self.base.wanted_factors).insert(record.topic, record.factor);
                self.may_have_orphans = true;
                Ok(())
            }
        }
    }

    /// Returns the new image and a summary of the changes.
    #[must_use]
    pub fn finish(mut self) -> (MetadataImage, MetadataChanges) {
        let views = self.sync_views();
        let mut image = self.base.clone();
        let mut changes = MetadataChanges::default();
        image.cluster_id = self.cluster_id;
        image.producer_id_next = self.producer_id_next;

        if !self.features.is_empty() {
            let features = Arc::make_mut(&mut image.features);
            features.extend(self.features);
            features.retain(|_, level| *level != 0);
        }
        if !self.brokers.is_empty() {
            let brokers = Arc::make_mut(&mut image.nodes);
            for (id, broker) in self.brokers {
                changes.brokers.push(id);
                match broker {
                    Some(broker) => brokers.insert(id, Arc::new(broker)),
                    None => brokers.remove(&id),
                };
            }
        }

        if let Some(quorum) = self.quorum {
            image.quorum = Arc::new(quorum);
            changes.quorum = true;
        }

        if changes.quorum || !changes.brokers.is_empty() {
            let mut brokers = (*image.nodes).clone();
            brokers.retain(|&id, _| image.quorum.role(id) != Role::Controller);
            image.brokers = Arc::new(brokers);
        }
        finish_topics(&mut image, &mut changes, self.topics);
        if self.may_have_orphans {
            let exists = |topic: &Uuid| image.topics_by_id.contains_key(topic);
            if !image.pinned.iter().all(|id| exists(&id.topic)) {
                Arc::make_mut(&mut image.pinned).retain(|id| exists(&id.topic));
            }
            if !image.view_owners.keys().all(exists) {
                Arc::make_mut(&mut image.view_owners).retain(|topic, _| exists(topic));
            }
            if !image.tables.keys().all(|(topic, _)| exists(topic)) {
                Arc::make_mut(&mut image.tables).retain(|(topic, _), _| exists(topic));
            }
            if !image.wanted_factors.keys().all(exists) {
                Arc::make_mut(&mut image.wanted_factors).retain(|topic, _| exists(topic));
            }
        }
        finish_modules(&mut image, self.modules);
        if let Some(views) = views {
            image.views = Arc::new(views);
        }

        if !self.configs.is_empty() {
            let configs = Arc::make_mut(&mut image.configs);
            for (resource, map) in self.configs {
                let removed = matches!(&resource, ConfigResource::Topic(name) if !image.topics.contains_key(name));
                if !removed {
                    changes.configs.push(resource.clone());
                }
                if map.is_empty() {
                    configs.remove(&resource);
                } else {
                    configs.insert(resource, Arc::new(map));
                }
            }
        }

        (image, changes)
    }

    /// Copies each source's partitions to its views. Returns the new view map if it may have
    /// changed.
    fn sync_views(&mut self) -> Option<BTreeMap<Uuid, Uuid>> {
        let touched = self.topics.iter();
        let is_view = |topic: &TopicImage| topic.view_of.is_some();
        let affects_views = !self.base.views.is_empty()
            || touched
                .clone()
                .any(|(_, topic)| topic.as_ref().is_some_and(is_view));
        if !affects_views || self.topics.is_empty() {
            return None;
        }

        let mut views = (*self.base.views).clone();
        for (id, topic) in touched {
            match topic.as_ref().and_then(|topic| topic.view_of) {
                Some(source) => views.insert(*id, source),
                None => views.remove(id),
            };
        }

        for (&view, &source) in &views {
            if !self.topics.contains_key(&source) && !self.topics.contains_key(&view) {
                continue;
            }
            // In an intact log, a source's views are deleted with it.
            let partitions = match self.topic_mut(source) {
                Ok(source) => source.partitions.clone(),
                Err(_gone) => Vec::new(),
            };
            if let Ok(view) = self.topic_mut(view) {
                view.partitions = partitions;
            }
        }

        Some(views)
    }

    fn unregister(&mut self, id: BrokerId) -> Result<(), ReplayError> {
        let known = match self.brokers.get(&id) {
            Some(broker) => broker.is_some(),
            None => self.base.nodes.contains_key(&id),
        };
        if !known {
            return Err(ReplayError::NoBroker(id));
        }
        self.brokers.insert(id, None);
        Ok(())
    }

    fn quorum(&self) -> &Quorum {
        self.quorum.as_ref().unwrap_or(&self.base.quorum)
    }

    fn quorum_mut(&mut self) -> &mut Quorum {
        self.quorum
            .get_or_insert_with(|| (*self.base.quorum).clone())
    }

    fn create_topic(&mut self, record: &TopicCreated) -> Result<(), ReplayError> {
        let name_taken = match self.names.get(&record.name) {
            Some(holder) => holder.is_some(),
            None => self.base.topics.contains_key(&record.name),
        };
        // An id is never used again, not even after its topic is gone.
        let id_taken =
            self.topics.contains_key(&record.id) || self.base.topics_by_id.contains_key(&record.id);
        if name_taken || id_taken {
            return Err(ReplayError::TopicExists(Arc::clone(&record.name)));
        }

        let topic = TopicImage {
            name: Arc::clone(&record.name),
            id: record.id,
            partitions: Vec::new(),
            view_of: None,
            modules: Arc::default(),
        };
        self.names.insert(Arc::clone(&record.name), Some(record.id));
        self.topics.insert(record.id, Some(topic));
        Ok(())
    }

    fn place_partition(&mut self, record: &PartitionPlaced) -> Result<(), ReplayError> {
        let topic = self.topic_mut(record.topic)?;
        let count = topic.partitions.len();
        if usize::try_from(record.partition.0) != Ok(count) {
            return Err(ReplayError::PartitionOrder {
                topic: Arc::clone(&topic.name),
                partition: record.partition,
                count,
            });
        }
        topic.partitions.push(PartitionImage::from_record(record));
        Ok(())
    }

    fn set_leader(&mut self, record: &PartitionLed) -> Result<(), ReplayError> {
        let partition = self.partition_mut(record.topic, record.partition)?;
        // Reports can arrive out of order: an older leader's must not overwrite a newer one's.
        if record.epoch >= partition.leader_epoch {
            partition.leader = record.leader;
            partition.leader_epoch = record.epoch;
            partition.in_sync.clone_from(&record.in_sync);
        }
        Ok(())
    }

    fn choose_sole_voter(&mut self, record: &SoleVoterChosen) -> Result<(), ReplayError> {
        let (replica, term) = (record.replica, record.term);
        let partition = self.partition_mut(record.topic, record.partition)?;
        partition.sole_voter = Some(SoleVoter { replica, term });
        Ok(())
    }

    fn remove_topic(&mut self, id: Uuid) -> Result<(), ReplayError> {
        let name = Arc::clone(&self.topic_mut(id)?.name);
        self.topics.insert(id, None);
        self.may_have_orphans = true;
        if self.base.edges.contains_key(&id) {
            Arc::make_mut(&mut self.base.edges).remove(&id);
        }
        if self.base.mirror(id).is_some() {
            Arc::make_mut(&mut self.base.links).remove_mirror(id);
        }
        self.configs_mut(&ConfigResource::Topic(Arc::clone(&name)))
            .clear();
        self.names.insert(name, None);
        Ok(())
    }

    fn allocate_producer_ids(&mut self, next: ProducerId) -> Result<(), ReplayError> {
        if next < self.producer_id_next {
            return Err(ReplayError::ProducerIds {
                from: self.producer_id_next,
                to: next,
            });
        }
        self.producer_id_next = next;
        Ok(())
    }

    fn partition_mut(
        &mut self,
        topic: Uuid,
        index: PartitionIndex,
    ) -> Result<&mut PartitionImage, ReplayError> {
        let topic = self.topic_mut(topic)?;
        let position = usize::try_from(index.0).ok();
        let position = position.filter(|&position| position < topic.partitions.len());
        match position {
            Some(position) => Ok(&mut topic.partitions[position]),
            None => Err(ReplayError::NoPartition(Arc::clone(&topic.name), index)),
        }
    }

    fn topic_mut(&mut self, id: Uuid) -> Result<&mut TopicImage, ReplayError> {
        let base = &self.base;
        let topic = self
            .topics
            .entry(id)
            .or_insert_with(|| base.topics_by_id.get(&id).map(|topic| (**topic).clone()));
        topic.as_mut().ok_or(ReplayError::NoTopic(id))
    }

    fn configs_mut(&mut self, resource: &ConfigResource) -> &mut ConfigMap {
        let base = &self.base;
        self.configs
            .entry(resource.clone())
            .or_insert_with(|| base.configs(resource).clone())
    }
}

fn finish_topics(
    image: &mut MetadataImage,
    changes: &mut MetadataChanges,
    topics: BTreeMap<Uuid, Option<TopicImage>>,
) {
    if topics.is_empty() {
        return;
    }

    let mut reassigning = (*image.reassigning).clone();
    reassigning.retain(|partition| !topics.contains_key(&partition.topic));
    let touched = topics.values().flatten();
    reassigning.extend(touched.flat_map(reassigning_partitions));
    if reassigning != *image.reassigning {
        image.reassigning = Arc::new(reassigning);
    }

    let by_name = Arc::make_mut(&mut image.topics);
    let by_id = Arc::make_mut(&mut image.topics_by_id);
    // Removals first: a name may be given up and taken again in one step.
    let (present, removed): (Vec<_>, Vec<_>) =
        topics.into_iter().partition(|(_, topic)| topic.is_some());
    for (id, _) in removed {
        if let Some(topic) = by_id.remove(&id) {
            if !defect::is_on(Defect::RemovedTopicStays) {
                by_name.remove(&topic.name);
            }
            changes.topics_removed.push(topic);
        }
    }

    for (id, topic) in present {
        let topic = Arc::new(topic.expect("partitioned by presence"));
        by_name.insert(Arc::clone(&topic.name), Arc::clone(&topic));
        let list = match by_id.insert(id, Arc::clone(&topic)) {
            None => &mut changes.topics_created,
            Some(_) => &mut changes.topics_changed,
        };
        list.push(topic);
    }
}
