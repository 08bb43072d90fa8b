//! The metadata log as a partition.

use thalweg_log::disk::Disk;
use thalweg_log::{GroupId, LogConfig};
use thalweg_metadata::image::{FOUNDING_REPLICA, Quorum, home_of};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, Now, PartitionIndex, ReplicaId, TopicPartition, Uuid};
use thalweg_replica::{PartitionSpec, PeerMessage, Shard};

/// Name of the metadata log, as Kafka has it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The metadata log, under Kafka's id for it.
pub const METADATA_PARTITION: TopicPartition = TopicPartition {
    topic: Uuid::from_bytes([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
    partition: PartitionIndex(0),
};

/// The metadata log on a node: its replica, and the node with whose replica the log began.
#[must_use]
pub fn spec(replica: ReplicaId, founder: BrokerId) -> PartitionSpec {
    PartitionSpec {
        topic: METADATA_PARTITION.topic,
        topic_name: METADATA_TOPIC.to_owned(),
        partition: METADATA_PARTITION.partition,
        replica,
        voters: vec![(FOUNDING_REPLICA, founder)],
        config: config(),
        min_insync_replicas: 1,
    }
}

/// Metadata never expires. Segments are small, because only whole ones are deleted behind a snapshot.
fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 128 << 10,
        ..LogConfig::keep_all()
    }
}

/// The metadata log among the partitions that a node has on its disk.
#[must_use]
pub fn find<D: Disk>(shard: &Shard<D>) -> Option<(GroupId, PartitionSpec)> {
    let (held, _) = shard.held(METADATA_PARTITION)?;
    let (group, stored) = shard.partitions().find(|&(group, _)| group == held)?;
    let mut spec = stored.clone();
    spec.config = config();
    if defect::is_on(Defect::MetadataExpires) {
        spec.config.delete_enabled = true;
        spec.config.retention_ms = Some(7 * 24 * 3_600_000);
    }
    Some((group, spec))
}

/// Tells a shard who keeps the metadata log and who of them votes, as the log itself says.
pub fn match_quorum<D: Disk>(shard: &mut Shard<D>, group: GroupId, quorum: &Quorum) {
    let voters: Vec<_> = quorum.voting_replicas().collect();
    if voters.is_empty() {
        return; // A node that was always alone.
    }
    let homes: Vec<_> = quorum.homes().collect();
    let others = homes.iter().map(|&(replica, _)| replica);
    let observers: Vec<_> = others.filter(|replica| !voters.contains(replica)).collect();
    shard.observe(group, &observers);
    shard.reassign(group, &voters, &homes);
}

/// Tells a shard where the members of the metadata log's group live, as far as they are known here: after a start the log may
/// not be known to be committed up to where it says so.
pub fn know_members<D: Disk>(shard: &mut Shard<D>, group: GroupId, founder: BrokerId) {
    let members = shard.members(group).into_iter();
    let homes: Vec<_> = members.map(|of| (of, home(of, founder))).collect();
    shard.know(group, &homes);
}

/// Gives a shard what a node says to a replica here. Whoever says something about the metadata log is known by that to have it:
/// the record of it may not have come yet.
pub fn receive<D: Disk>(
    shard: &mut Shard<D>,
    from: BrokerId,
    partition: TopicPartition,
    message: PeerMessage,
    now: Now,
) {
    if partition == METADATA_PARTITION
        && let Some((group, _)) = shard.held(partition)
    {
        shard.know(group, &[(message.from(), from)]);
    }
    shard.receive(from, partition, message, now);
}

/// Whether the cluster has replaced this node's replica, which then never gets another record: the directory is a backup from before
/// the node last joined, or the controller carried out a delayed join request. The node must set the replica aside and join again.
#[must_use]
pub fn is_replaced<D: Disk>(shard: &Shard<D>) -> bool {
    shard.has_successor(METADATA_PARTITION)
}

/// Removes the replica that a node has restarted to give up, and earlier ones whose removal a crash has undone. Their files stay.
pub fn set_aside<D: Disk>(shard: &mut Shard<D>, given_up: Option<ReplicaId>) {
    let kept = shard.held(METADATA_PARTITION);
    let kept = kept.filter(|&(_, replica)| Some(replica) != given_up);
    let logs = shard.partitions().filter_map(|(group, spec)| {
        let goes = kept.is_none_or(|(kept, _)| kept != group);
        (spec.topic_partition() == METADATA_PARTITION && goes).then_some(group)
    });
    for group in logs.collect::<Vec<_>>() {
        shard.preserve(group);
        shard.remove(group);
    }
}

/// Where a replica lives that sent a message about the metadata log: known to whoever lacks the record of it.
#[must_use]
pub fn home(replica: ReplicaId, founder: BrokerId) -> BrokerId {
    home_of(replica).unwrap_or(founder)
}
