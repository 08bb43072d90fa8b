//! The name, id and log settings of the partition that holds the metadata log.

use std::io;
use std::path::Path;

use thalweg_log::adopted::{AdoptError, Adoption, ForeignSegment};
use thalweg_log::disk::{Disk, DiskFile, OpenMode};
use thalweg_log::partition::LogState;
use thalweg_log::{GroupId, LogConfig};
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::image::{FOUNDING_REPLICA, Quorum, node_of_replica};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{
    BrokerId, LeaderEpoch, Now, Offset, PartitionIndex, ReplicaId, Timestamp, TopicPartition, Uuid,
};
use thalweg_replica::{LogEnd, PartitionSpec, PeerMessage, Shard};

/// Name of the metadata log, as Kafka has it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The metadata log, under Kafka's id for it.
pub const METADATA_PARTITION: TopicPartition = TopicPartition {
    topic: Uuid::from_bytes([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
    partition: PartitionIndex(0),
};

/// Records in each batch of a log that is written at once: about 100 KiB.
const RECORDS_PER_BATCH: usize = 1000;

/// The spec of a node's replica of the metadata log. `founder` is the node of the log's first
/// replica.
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

/// Metadata never expires. Segments are small, because only whole ones are deleted behind a
/// snapshot.
fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 128 << 10,
        ..LogConfig::keep_all()
    }
}

/// The metadata log among the partitions that a node has on its disk.
#[must_use]
pub fn find<D: Disk>(shard: &Shard<D>) -> Option<(GroupId, PartitionSpec)> {
    let (held, _) = shard.local_replica(METADATA_PARTITION)?;
    let (group, stored) = shard.partitions().find(|&(group, _)| group == held)?;
    let mut spec = stored.clone();
    spec.config = config();
    if defect::is_on(Defect::MetadataExpires) {
        spec.config.delete_enabled = true;
        spec.config.retention_ms = Some(7 * 24 * 3_600_000);
    }
    Some((group, spec))
}

/// The end of the node's replica of the metadata log.
pub(crate) fn end<D: Disk>(shard: &Shard<D>) -> Option<LogEnd> {
    shard.log_end(shard.local_replica(METADATA_PARTITION)?.0)
}

/// Writes a metadata log with these records into a new directory. The caller syncs it.
///
/// # Errors
/// A record is too large, or the disk fails.
pub fn write<D: Disk>(
    disk: &D,
    records: &[MetadataRecord],
    dir: &Path,
    now: Timestamp,
) -> Result<LogState, AdoptError> {
    let (mut bytes, mut next) = (Vec::new(), Offset::ZERO);
    for records in records.chunks(RECORDS_PER_BATCH) {
        let batch = MetadataRecord::to_batch(records, now).map_err(io::Error::other)?;
        let batch = batch.assign(next, LeaderEpoch::ZERO);
        next = batch.header().next_offset();
        bytes.extend_from_slice(batch.bytes());
    }

    let place = (dir.to_path_buf(), METADATA_PARTITION.topic);
    let mut log = Adoption::begin(disk.clone(), place, None, None)?;
    let file = disk.open(&log.log_path(Offset::ZERO), OpenMode::Create)?;
    file.set_len(0)?;
    file.write_all_at(&bytes, 0)?;
    let segment = ForeignSegment {
        base: Offset::ZERO,
        written: now,
        aborted: None,
    };
    log.add_segment(&segment, None, &mut |_| ())?;
    Ok(log.finish(Offset::ZERO, LeaderEpoch::ZERO)?)
}

/// Gives a shard the voters and observers of the metadata log, as the log itself records them.
pub fn apply_quorum<D: Disk>(shard: &mut Shard<D>, group: GroupId, quorum: &Quorum) {
    let voters: Vec<_> = quorum.voting_replicas().collect();
    if voters.is_empty() {
        return; // A node that was always alone.
    }
    let locations: Vec<_> = quorum.replica_nodes().collect();
    let others = locations.iter().map(|&(replica, _)| replica);
    let observers: Vec<_> = others.filter(|replica| !voters.contains(replica)).collect();
    shard.set_observers(group, &observers);
    shard.reassign(group, &voters, &locations);
}

/// Gives a shard the nodes of the metadata log's known members. After a start, the records that
/// name them may not yet be known to be committed.
pub fn locate_members<D: Disk>(shard: &mut Shard<D>, group: GroupId, founder: BrokerId) {
    let members = shard.members(group).into_iter();
    let locations: Vec<_> = members
        .map(|replica| (replica, node_of(replica, founder)))
        .collect();
    shard.add_peers(group, &locations);
}

/// Delivers a replica message to the shard. The sender of a message for the metadata log is added
/// as a peer, because the record of its replica may not have arrived yet.
pub fn receive<D: Disk>(
    shard: &mut Shard<D>,
    from: BrokerId,
    partition: TopicPartition,
    message: PeerMessage,
    now: Now,
) {
    if partition == METADATA_PARTITION
        && let Some((group, _)) = shard.local_replica(partition)
    {
        shard.add_peers(group, &[(message.from(), from)]);
    }
    shard.receive(from, partition, message, now);
}

/// Whether the cluster has replaced this node's replica, which then never gets another record: the
/// directory is a backup from before the node last joined, or the controller carried out a delayed
/// join request. The node must set the replica aside and join again.
#[must_use]
pub fn is_replaced<D: Disk>(shard: &Shard<D>) -> bool {
    shard.has_successor(METADATA_PARTITION)
}

/// Removes the replica that the node restarted in order to discard, and earlier ones whose removal
/// a crash has undone. Their files are kept.
pub fn set_aside<D: Disk>(shard: &mut Shard<D>, discarded: Option<ReplicaId>) {
    let kept = shard.local_replica(METADATA_PARTITION);
    let kept = kept.filter(|&(_, replica)| Some(replica) != discarded);
    let logs = shard.partitions().filter_map(|(group, spec)| {
        let is_obsolete = kept.is_none_or(|(kept, _)| kept != group);
        (spec.topic_partition() == METADATA_PARTITION && is_obsolete).then_some(group)
    });
    for group in logs.collect::<Vec<_>>() {
        shard.preserve(group);
        shard.remove(group);
    }
}

/// The node of a metadata replica, derived from its id so that no record is needed.
#[must_use]
pub fn node_of(replica: ReplicaId, founder: BrokerId) -> BrokerId {
    node_of_replica(replica).unwrap_or(founder)
}
