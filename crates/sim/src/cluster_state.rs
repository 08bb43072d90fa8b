//! Queries on a cluster with a metadata log: which faults it can survive now, and whether its nodes
//! agree on the metadata.

use std::collections::BTreeSet;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::PartitionImage;
use thalweg_model::{BrokerId, LeaderEpoch, ReplicaId, TopicPartition};

use crate::node::{OFFSETS_TOPIC, SimNode};
use crate::violation::Violation;
use crate::world::World;

impl World {
    pub(crate) fn has_metadata_log(&self) -> bool {
        self.swarm.operators > 0
    }

    /// Whether all nodes have ever been members of the cluster at the same time.
    pub(crate) fn has_formed(&mut self) -> bool {
        let mut nodes = self.nodes.iter();
        self.has_formed |= nodes.all(|node| node.applied().is_some());
        self.has_formed
    }

    /// Called when a node has applied more of the metadata log.
    pub(crate) fn on_image_changed(&mut self, id: BrokerId) -> Result<(), Violation> {
        let Some(node) = self.nodes.iter().find(|node| node.id == id) else {
            return Ok(());
        };
        let (Some(image), Some(applied)) = (node.image(), node.applied()) else {
            return Ok(());
        };
        let config = &self.swarm.log;
        let is_newest = applied > self.catalog.applied;
        let settled = self.catalog.update_from_image(image, applied, config);
        if is_newest {
            self.catalog.applied_epoch = self.epoch_at_applied(id);
        }
        self.note_elections();
        if settled.is_empty() {
            return Ok(());
        }
        let now = self.schedule.now();
        self.trace.note(now, || {
            format!("{settled:?} have the replicas that they were to have")
        });
        self.maybe_crash_after_reassignment(id)
    }

    /// Whether a node can lose its disk without losing acknowledged records: each partition has
    /// three voters, or two replicas in its ISR, and none of them was on another lost disk.
    pub(crate) fn may_lose_disk(&self, id: BrokerId) -> bool {
        if !self.has_metadata_log() {
            return self.catalog.may_lose_disk(id);
        }

        if !self.has_intact_disks() {
            return false;
        }

        let Some(image) = self.newest_image() else {
            return false;
        };

        let mut topics = image.topics().flat_map(|topic| {
            let indexed = topic.indexed();
            indexed.map(|(partition, assigned)| (topic.id, partition, assigned))
        });
        let all_tolerate_loss = topics.all(|(topic, index, partition)| {
            let key = TopicPartition {
                topic,
                partition: index,
            };
            let is_unaffected = partition.brokers().all(|broker| broker != id);
            if self.swarm.production && (is_unaffected || self.catalog.lost.contains(&key)) {
                return true;
            }
            let is_expendable = self.swarm.production && partition.replicas.len() == 1;
            is_expendable
                && partition.active_reassignment().is_none()
                && self.is_on_original_disks(partition)
                || self.tolerates_replica_loss(key, partition)
        });

        // The offsets topic gets as many replicas as there are nodes when it is created, which may
        // be only two.
        let has_future_risk = self.swarm.groups > 0 && image.topic(OFFSETS_TOPIC).is_none();
        let voters = image.quorum().voters();
        let is_spare = self.swarm.production && !voters.contains(&id);

        // A topic that is created next would get replicas on two disks that are gone.
        let is_registered = |node: &SimNode| {
            let registered = image.node(node.id).zip(node.directory());
            node.id == id
                || registered
                    .is_none_or(|(registration, own)| registration.directories.contains(&own))
        };
        let has_future_risk =
            has_future_risk || self.swarm.production && !self.nodes.iter().all(is_registered);
        all_tolerate_loss
            && !has_future_risk
            && (voters.len() >= 3 || is_spare)
            && self.has_complete_quorum()
    }

    /// Whether the other replicas of a partition have all that the one on this node has
    /// acknowledged.
    pub(crate) fn may_lose_replica(&self, id: TopicPartition, node: BrokerId) -> bool {
        let assignment = self.catalog.image.partition(id);
        self.has_intact_disks()
            && assignment.is_some_and(|assigned| {
                assigned.brokers().any(|at| at == node) && self.tolerates_replica_loss(id, assigned)
            })
    }

    /// Whether all replicas are on the disks that they were created on, so that a restore would be
    /// the only disk fault.
    pub(crate) fn may_restore_disk(&self) -> bool {
        let partitions = self.catalog.user_partitions().into_iter();
        let mut assignment =
            partitions.filter_map(|partition| self.catalog.image.partition(partition));
        self.has_intact_disks()
            && !self.is_quorum_incomplete
            && assignment.all(|assigned| self.is_on_original_disks(assigned))
    }

    fn has_intact_disks(&self) -> bool {
        self.restore.is_none() && !self.nodes.iter().any(SimNode::may_hide_damage)
    }

    fn is_on_original_disks(&self, partition: &PartitionImage) -> bool {
        let mut replicas = partition.replicas.iter();
        replicas.all(|replica| self.directory_of(replica.broker) == Some(replica.directory))
    }

    /// Whether a partition survives the loss of any one replica.
    fn tolerates_replica_loss(&self, id: TopicPartition, partition: &PartitionImage) -> bool {
        (partition.replicas.len() >= 3 || self.swarm.pairs && self.is_pair_in_sync(id, partition))
            && partition.active_reassignment().is_none()
            && self.is_on_original_disks(partition)
    }

    /// Partitions with two replicas that rely on the metadata log to continue with one.
    pub(crate) fn pairs(&self) -> Vec<TopicPartition> {
        let mut pairs = [self.catalog.partitions(), self.catalog.offsets_partitions()].concat();
        pairs.retain(|&partition| {
            self.has_metadata_log() && self.catalog.nodes_of(partition).len() == 2
        });
        pairs
    }

    /// Partitions with two replicas whose leader does not list both in the ISR.
    pub(crate) fn incomplete_pairs(&self) -> Vec<TopicPartition> {
        let mut pairs = self.pairs();
        pairs.retain(|&partition| {
            let mut leaders = self
                .nodes
                .iter()
                .filter_map(|node| node.epoch_and_isr_size(partition));
            !leaders.any(|(_, in_sync)| in_sync == 2)
        });
        pairs
    }

    /// Whether the leader lists both replicas in the ISR, and neither is about to continue alone.
    fn is_pair_in_sync(&self, id: TopicPartition, partition: &PartitionImage) -> bool {
        let granted = partition
            .sole_voter
            .map(|grant| LeaderEpoch::from(grant.term));
        let mut leaders = self
            .nodes
            .iter()
            .filter_map(|node| node.epoch_and_isr_size(id));
        leaders.any(|(epoch, in_sync)| in_sync == 2 && Some(epoch) > granted)
            && !self.nodes.iter().any(SimNode::may_take_over)
    }

    fn newest_image(&self) -> Option<&MetadataImage> {
        let members = self.nodes.iter().filter(|node| node.applied().is_some());
        members.max_by_key(|node| node.applied())?.image()
    }

    /// Whether the metadata log's voters are settled, and all members have their disks.
    pub(crate) fn has_complete_quorum(&self) -> bool {
        let Some(quorum) = self.newest_image().map(MetadataImage::quorum) else {
            return false;
        };
        let mut wanted: Vec<_> = quorum.voting_replicas().collect();
        wanted.sort_unstable();
        let mut members = quorum.members();
        let have_disks =
            members.all(|(node, member)| self.directory_of(node) == Some(member.directory));
        have_disks && self.voters_of(METADATA_PARTITION) == Some(wanted)
    }

    fn directory_of(&self, id: BrokerId) -> Option<thalweg_model::Uuid> {
        let node = self.nodes.iter().find(|node| node.id == id)?;
        node.directory()
    }

    /// A partition's voters according to its newest leader. `None` during a membership change.
    fn voters_of(&self, partition: TopicPartition) -> Option<Vec<ReplicaId>> {
        let leaders = self.nodes.iter().filter_map(|node| {
            let mut led = node.led_partitions().into_iter();
            let (_, epoch) = led.find(|(candidate, _)| *candidate == partition)?;
            Some((epoch, node))
        });
        let (_, leader) = leaders.max_by_key(|(epoch, _)| *epoch)?;
        let mut led = leader.voters_led().into_iter();
        let (_, mut voters) = led.find(|(candidate, _)| *candidate == partition)?;
        voters.sort_unstable();
        Some(voters)
    }

    /// Describes how the nodes' metadata differs between nodes, or from the responses to operators.
    pub(crate) fn metadata_mismatch(&self) -> Option<String> {
        if !self.has_metadata_log() {
            return None;
        }

        let mut images = Vec::new();
        for node in &self.nodes {
            let Some(image) = node.image().filter(|_| node.applied().is_some()) else {
                return Some(format!("{} is no member yet", node.id));
            };
            images.push(image);
        }

        let first = *images.first()?;
        if images.iter().any(|image| *image != first) {
            return Some("nodes have different images".to_owned());
        }

        let named: BTreeSet<_> = first
            .topics()
            .map(|topic| (&*topic.name, topic.id))
            .collect();
        self.oracle.topic_mismatch(&named)
    }
}
