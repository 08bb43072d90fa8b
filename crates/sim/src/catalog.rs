//! The simulator's view of the cluster metadata: which partitions exist and where their replicas
//! are.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::metadata_log::{METADATA_PARTITION, METADATA_TOPIC};
use thalweg_log::LogConfig;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_model::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ReplicaId, TopicPartition, Uuid,
};
use thalweg_replica::PartitionSpec;

#[derive(Clone, Debug)]
struct Partition {
    topic_name: String,
    initial_voters: Vec<(ReplicaId, BrokerId)>,
    /// The replicas that currently exist.
    replicas: Vec<(ReplicaId, BrokerId)>,
    target_replicas: Vec<(ReplicaId, BrokerId)>,
    /// A leader has reported exactly the target replicas as its voters.
    is_settled: bool,
    config: LogConfig,
    kind: Kind,
}

/// The kind of topic that a partition belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A topic of clients.
    User,
    /// `__consumer_offsets`.
    Groups,
    /// The metadata log.
    Metadata,
}

/// All partitions.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The metadata log offset that this view reflects. Zero in runs without a metadata log.
    pub(crate) applied: Offset,
    /// The leader epoch of the record before `applied`.
    pub(crate) applied_epoch: Option<LeaderEpoch>,
    /// The metadata as of `applied`.
    pub(crate) image: MetadataImage,
    /// Partitions that clients do not use during an unclean election.
    suspended: BTreeSet<TopicPartition>,
    /// Partitions whose only replica was on a wiped or restored disk. They have no guarantees and
    /// are excluded from checks.
    pub(crate) lost: BTreeSet<TopicPartition>,
    /// The ids of wiped data directories.
    pub(crate) wiped: BTreeSet<Uuid>,
    topics_created: u64,
    replicas_created: u64,
    /// Incremented when partitions or their replicas change.
    pub(crate) version: u64,
}

impl Catalog {
    /// Creates a topic of one partition with a replica on each of the nodes. Names of deleted
    /// topics are reused.
    pub(crate) fn create(&mut self, nodes: &[BrokerId], config: LogConfig) -> TopicPartition {
        self.topics_created += 1;
        let mut id = [0; 16];
        id[8..].copy_from_slice(&self.topics_created.to_be_bytes());
        let partition = TopicPartition {
            topic: Uuid::from_bytes(id),
            partition: PartitionIndex(0),
        };
        let name = (0..)
            .map(|number| format!("topic{number}"))
            .find(|name| {
                self.partitions
                    .values()
                    .all(|entry| entry.topic_name != *name)
            })
            .expect("there are more names than partitions");
        self.assign_replicas(partition, name, nodes, config, Kind::User);
        partition
    }

    /// Creates `__consumer_offsets`.
    pub(crate) fn create_offsets_topic(
        &mut self,
        partitions: u8,
        nodes: &[BrokerId],
        config: &LogConfig,
    ) {
        for number in 0..partitions {
            let partition = TopicPartition {
                topic: Uuid::from_bytes([0xff; 16]),
                partition: PartitionIndex(number.into()),
            };
            let name = "__consumer_offsets".to_owned();
            self.assign_replicas(partition, name, nodes, config.clone(), Kind::Groups);
        }
    }

    /// Adopts a node's metadata image if it is the newest so far. Returns the partitions whose
    /// reassignments it completes.
    pub(crate) fn update_from_image(
        &mut self,
        image: &MetadataImage,
        applied: Offset,
        config: &LogConfig,
    ) -> Vec<TopicPartition> {
        if applied <= self.applied {
            return Vec::new();
        }

        self.applied = applied;
        self.image = image.clone();
        let reassigning = self.reassigning();

        self.partitions.clear();
        let quorum_replicas = image.quorum().replica_nodes().collect::<Vec<_>>();
        let founder = image.quorum().founder().unwrap_or_default();
        let quorum_replicas = if quorum_replicas.is_empty() {
            vec![(FOUNDING_REPLICA, founder)]
        } else {
            quorum_replicas
        };
        let name = METADATA_TOPIC.to_owned();
        self.insert(
            METADATA_PARTITION,
            name,
            quorum_replicas,
            config.clone(),
            Kind::Metadata,
        );

        for topic in image.topics() {
            for (index, assignment) in topic.indexed() {
                let partition = TopicPartition {
                    topic: topic.id,
                    partition: index,
                };
                // A new topic may be placed on a disk before the controller knows that it was
                // wiped.
                if matches!(&assignment.replicas[..], [only] if self.wiped.contains(&only.directory))
                    && assignment.initial_voters().len() == 1
                {
                    self.lost.insert(partition);
                }
                if self.lost.contains(&partition) {
                    continue;
                }
                let kind = if topic.is_internal() {
                    Kind::Groups
                } else {
                    Kind::User
                };
                let replicas = assignment
                    .replicas
                    .iter()
                    .map(|replica| (replica.id, replica.broker));
                let name = (*topic.name).to_owned();
                self.insert(partition, name, replicas.collect(), config.clone(), kind);
                if let Some(entry) = self.partitions.get_mut(&partition) {
                    entry.is_settled = assignment.active_reassignment().is_none();
                }
            }
        }

        let is_settled = |entry: &TopicPartition| {
            self.partitions
                .get(entry)
                .is_some_and(|entry| entry.is_settled)
        };
        reassigning.into_iter().filter(is_settled).collect()
    }

    fn assign_replicas(
        &mut self,
        partition: TopicPartition,
        topic_name: String,
        nodes: &[BrokerId],
        config: LogConfig,
        kind: Kind,
    ) {
        let mut replicas = Vec::new();
        for &node in nodes {
            self.replicas_created += 1;
            replicas.push((ReplicaId(self.replicas_created), node));
        }
        self.insert(partition, topic_name, replicas, config, kind);
    }

    fn insert(
        &mut self,
        partition: TopicPartition,
        topic_name: String,
        replicas: Vec<(ReplicaId, BrokerId)>,
        config: LogConfig,
        kind: Kind,
    ) {
        self.version += 1;
        self.partitions.insert(
            partition,
            Partition {
                topic_name,
                initial_voters: replicas.clone(),
                target_replicas: replicas.clone(),
                is_settled: true,
                replicas,
                config,
                kind,
            },
        );
    }

    /// Reassigns a partition to these nodes, keeping the replicas that they already have. Does
    /// nothing during an earlier reassignment.
    pub(crate) fn reassign(&mut self, partition: TopicPartition, nodes: &[BrokerId]) {
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return;
        };
        if !entry.is_settled {
            return;
        }
        entry.is_settled = false;
        self.version += 1;
        let kept = entry.replicas.iter().copied();
        entry.target_replicas = kept.filter(|(_, at)| nodes.contains(at)).collect();
        for &node in nodes {
            if entry.target_replicas.iter().all(|&(_, at)| at != node) {
                self.replicas_created += 1;
                entry
                    .target_replicas
                    .push((ReplicaId(self.replicas_created), node));
                entry
                    .replicas
                    .push((ReplicaId(self.replicas_created), node));
            }
        }
    }

    /// Whether the node has replicas and losing its disk is safe: all partitions have at least
    /// three replicas and no ongoing reassignment.
    pub(crate) fn may_lose_disk(&self, node: BrokerId) -> bool {
        let mut partitions = self.partitions.values();
        partitions.all(|entry| entry.is_settled && entry.replicas.len() >= 3)
            && self
                .partitions
                .values()
                .any(|entry| entry.replicas.iter().any(|&(_, at)| at == node))
    }

    /// Replaces the replicas on a node's lost disk with new ones.
    pub(crate) fn on_disk_lost(&mut self, node: BrokerId) {
        self.version += 1;
        for entry in self.partitions.values_mut() {
            let index_on_node = |replicas: &[(ReplicaId, BrokerId)]| {
                replicas.iter().position(|&(_, at)| at == node)
            };
            if let Some(at) = index_on_node(&entry.target_replicas) {
                self.replicas_created += 1;
                let new = (ReplicaId(self.replicas_created), node);
                entry.target_replicas[at] = new;
                entry.is_settled = false;
                entry.replicas.retain(|&(_, at)| at != node);
                entry.replicas.push(new);
            }
        }
    }

    /// Marks the partitions whose only replica is on this node as lost.
    pub(crate) fn lose_sole_replicas(&mut self, node: BrokerId) {
        for partition in self.user_partitions() {
            if self.nodes_of(partition) == [node] {
                self.mark_lost(partition);
            }
        }
    }

    /// Marks partitions as lost whose only complete replica is on this node, even if they are being
    /// reassigned.
    pub(crate) fn lose_reassigning_from(&mut self, node: BrokerId) {
        for partition in self.user_partitions() {
            let assignment = self.image.partition(partition);
            if assignment.is_some_and(
                |assigned| matches!(assigned.settled_replicas(), [only] if only.broker == node),
            ) {
                self.mark_lost(partition);
            }
        }
    }

    /// Excludes a user partition from all further checks.
    pub(crate) fn mark_lost(&mut self, partition: TopicPartition) {
        if self.user_partitions().contains(&partition) {
            self.lost.insert(partition);
            self.partitions.remove(&partition);
        }
    }

    /// Completes a reassignment if the voters that a leader reports are its target. Returns whether
    /// it did.
    pub(crate) fn complete_reassignment(
        &mut self,
        partition: TopicPartition,
        voters: &[ReplicaId],
    ) -> bool {
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return false;
        };
        let mut target: Vec<_> = entry.target_replicas.iter().map(|&(id, _)| id).collect();
        let mut voters = voters.to_vec();
        target.sort_unstable();
        voters.sort_unstable();
        if entry.is_settled || target != voters {
            return false;
        }
        entry.is_settled = true;
        entry.replicas.clone_from(&entry.target_replicas);
        self.version += 1;
        true
    }

    pub(crate) fn target_replicas(&self, partition: TopicPartition) -> Vec<ReplicaId> {
        let entry = self.partitions.get(&partition).into_iter();
        entry
            .flat_map(|entry| &entry.target_replicas)
            .map(|&(id, _)| id)
            .collect()
    }

    /// A partition's replicas and their nodes, including those being added or removed.
    pub(crate) fn current_replicas(&self, partition: TopicPartition) -> Vec<(ReplicaId, BrokerId)> {
        let entry = self.partitions.get(&partition);
        entry
            .map(|entry| entry.replicas.clone())
            .unwrap_or_default()
    }

    /// Partitions with an ongoing reassignment.
    pub(crate) fn reassigning(&self) -> Vec<TopicPartition> {
        self.partitions_where(|entry| !entry.is_settled)
    }

    pub(crate) fn delete(&mut self, partition: TopicPartition) {
        self.version += 1;
        self.partitions.remove(&partition);
    }

    /// The partitions that clients write to and read.
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        let mut partitions = self.user_partitions();
        partitions.retain(|partition| !self.suspended.contains(partition));
        partitions
    }

    /// All user partitions, including suspended ones.
    pub(crate) fn user_partitions(&self) -> Vec<TopicPartition> {
        self.partitions_where(|entry| entry.kind == Kind::User)
    }

    /// To clients, the partition does not exist until [`Self::resume`].
    pub(crate) fn suspend(&mut self, partition: TopicPartition) {
        self.suspended.insert(partition);
    }

    pub(crate) fn resume(&mut self, partition: TopicPartition) {
        self.suspended.remove(&partition);
    }

    /// The partitions of `__consumer_offsets`.
    pub(crate) fn offsets_partitions(&self) -> Vec<TopicPartition> {
        self.partitions_where(|entry| entry.kind == Kind::Groups)
    }

    /// The metadata log's partition, if the cluster has one.
    pub(crate) fn metadata_partition(&self) -> Option<TopicPartition> {
        self.partitions_where(|entry| entry.kind == Kind::Metadata)
            .pop()
    }

    fn partitions_where(&self, predicate: impl Fn(&Partition) -> bool) -> Vec<TopicPartition> {
        let matching = self.partitions.iter().filter(|(_, entry)| predicate(entry));
        matching.map(|(&partition, _)| partition).collect()
    }

    pub(crate) fn is_offsets_partition(&self, partition: TopicPartition) -> bool {
        let entry = self.partitions.get(&partition);
        entry.is_some_and(|entry| entry.kind == Kind::Groups)
    }

    pub(crate) fn exists(&self, partition: TopicPartition) -> bool {
        self.partitions.contains_key(&partition) && !self.suspended.contains(&partition)
    }

    /// The nodes that hold a replica.
    pub(crate) fn nodes_of(&self, partition: TopicPartition) -> Vec<BrokerId> {
        let entry = self.partitions.get(&partition);
        entry
            .map(|entry| entry.replicas.iter().map(|&(_, node)| node).collect())
            .unwrap_or_default()
    }

    /// The replicas that a node must host.
    pub(crate) fn specs_of(&self, node: BrokerId) -> Vec<PartitionSpec> {
        let specs = self.partitions.iter().filter_map(|(&partition, entry)| {
            let (replica, _) = *entry.replicas.iter().find(|&&(_, at)| at == node)?;
            Some(PartitionSpec {
                topic: partition.topic,
                topic_name: entry.topic_name.clone(),
                partition: partition.partition,
                replica,
                voters: entry.initial_voters.clone(),
                config: entry.config.clone(),
                min_insync_replicas: 1,
            })
        });
        specs.collect()
    }
}
