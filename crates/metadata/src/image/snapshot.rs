//! Converts an image to the minimal records that rebuild it, for metadata log snapshots.

use std::sync::Arc;

use super::MetadataImage;
use super::pinned::pin_records;
use crate::record::{
    ClusterIdSet, ConfigSet, FactorWanted, FeatureLevelSet, FormatRaised, MetadataRecord,
    NodeGivenUp, NodeJoined, NodeLeft, PartitionLed, PartitionPlaced, ProducerIdsAllocated,
    SoleVoterChosen, TableEntrySet, TopicCreated, VotersChosen,
};
use thalweg_model::{BrokerId, ProducerId, TopicPartition};

impl MetadataImage {
    /// Records that, applied to an empty image, make this one. Every member can read them.
    #[must_use]
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if let Some(id) = &self.cluster_id {
            let id = Arc::clone(id);
            records.push(MetadataRecord::ClusterIdSet(ClusterIdSet { id }));
        }
        for (name, &level) in self.features.iter() {
            let name = Arc::clone(name);
            let feature = FeatureLevelSet { name, level };
            records.push(MetadataRecord::FeatureLevelSet(feature));
        }

        let brokers = self.nodes.values();
        records.extend(brokers.map(|broker| MetadataRecord::BrokerRegistered(broker.to_record())));
        self.push_quorum(&mut records);
        self.push_topics(&mut records);
        self.push_smart_modules(&mut records);
        self.push_users(&mut records);
        self.push_tiered(&mut records);
        self.push_links(&mut records);
        self.push_edges(&mut records);
        records.extend(pin_records(&self.pinned, true));
        records.extend(self.intents.values().map(|intent| intent.record()));
        records.extend(self.given_up.iter().map(|&node| {
            let is_given_up = true;
            MetadataRecord::NodeGivenUp(NodeGivenUp { node, is_given_up })
        }));
        records.extend(self.tables.iter().map(|(&(topic, entry), value)| {
            MetadataRecord::TableEntrySet(TableEntrySet {
                topic,
                entry,
                value: Arc::clone(value),
            })
        }));

        records.extend(
            self.wanted_factors.iter().map(|(&topic, &factor)| {
                MetadataRecord::FactorWanted(FactorWanted { topic, factor })
            }),
        );

        for (resource, configs) in self.configs.iter() {
            records.extend(configs.iter().map(|(key, value)| {
                MetadataRecord::ConfigSet(ConfigSet {
                    resource: resource.clone(),
                    key: Arc::clone(key),
                    value: Arc::clone(value),
                })
            }));
        }

        if self.producer_id_next > ProducerId(0) {
            let next = self.producer_id_next;
            // The owner of the last block no longer matters.
            let broker = BrokerId(-1);
            let allocated = ProducerIdsAllocated { broker, next };
            records.push(MetadataRecord::ProducerIdsAllocated(allocated));
        }

        if self.format == 0 {
            return self.to_old_form(records);
        }
        let format = self.format;
        records.push(MetadataRecord::FormatRaised(FormatRaised { format }));
        records
    }

    fn push_quorum(&self, records: &mut Vec<MetadataRecord>) {
        let quorum = self.quorum();
        records.extend(
            quorum
                .founded()
                .cloned()
                .map(MetadataRecord::ClusterFounded),
        );

        for (node, member) in quorum.all_members() {
            records.push(MetadataRecord::NodeJoined(NodeJoined {
                node,
                replica: member.replica,
                directory: member.directory,
                address: Arc::clone(&member.address),
            }));
            if member.has_left {
                records.push(MetadataRecord::NodeLeft(NodeLeft { node }));
            }
        }

        records.extend(quorum.roles().map(MetadataRecord::RoleSet));
        if !quorum.voters().is_empty() {
            records.push(MetadataRecord::VotersChosen(VotersChosen {
                nodes: quorum.voters().to_vec(),
            }));
        }
    }

    fn push_topics(&self, records: &mut Vec<MetadataRecord>) {
        for topic in self.topics() {
            records.push(MetadataRecord::TopicCreated(TopicCreated {
                name: Arc::clone(&topic.name),
                id: topic.id,
            }));
            if topic.view_of.is_some() {
                continue; // Its partitions are its source's.
            }
            for (index, partition) in topic.indexed() {
                records.push(MetadataRecord::PartitionPlaced(PartitionPlaced {
                    topic: topic.id,
                    partition: index,
                    replicas: partition.initial_voters().to_vec(),
                }));
                let partition_id = TopicPartition {
                    topic: topic.id,
                    partition: index,
                };
                partition.push_reassignment(partition_id, records);
                records.extend(partition.sole_voter.map(|chosen| {
                    MetadataRecord::SoleVoterChosen(SoleVoterChosen {
                        topic: topic.id,
                        partition: index,
                        replica: chosen.replica,
                        term: chosen.term,
                    })
                }));
                records.push(MetadataRecord::PartitionLed(PartitionLed {
                    topic: topic.id,
                    partition: index,
                    leader: partition.leader,
                    epoch: partition.leader_epoch,
                    in_sync: partition.in_sync.clone(),
                }));
            }
        }
    }
}
