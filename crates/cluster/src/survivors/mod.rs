//! Plans how a cluster continues from the disks that survived (ADR 0036). `thalweg recover` and the
//! simulator then give each survivor a metadata log with the result.

mod node;

use std::collections::BTreeSet;
use std::io;

use thalweg_log::disk::Disk;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::controller::UncleanChoice;
use thalweg_metadata::image::{PartitionImage, ReplayError};
use thalweg_metadata::{Controller, MetadataImage};
use thalweg_model::{BrokerId, LogIndex, Term, Timestamp, TopicPartition};
use thalweg_replica::LogEnd;

pub use self::node::StoppedNode;
use crate::FollowError;
use crate::metadata_log::METADATA_PARTITION;
use crate::node_recovery::{named, stored_partitions};
use crate::recovery::succeeds;
use crate::remains::{self, Inspection, Report};
use crate::rollback::term_of_election;
use crate::unclean::{self, Survival};

/// Why a cluster cannot continue from the given directories.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// There are none.
    #[error("no data directory is given")]
    NoDirectory,
    /// A directory has no metadata log.
    #[error("it has no usable metadata log: leave it out")]
    NoMetadata,
    /// A metadata log does not say which cluster it belongs to.
    #[error(
        "its metadata log is empty or has lost its beginning: leave it out, or see `thalweg repair`"
    )]
    IncompleteMetadata,
    /// A node is given twice.
    #[error("two directories belong to node {0}")]
    Duplicate(BrokerId),
    /// Their founding ids are unrelated.
    #[error("the directories belong to different clusters")]
    DifferentClusters,
    /// The operator has to choose between two histories.
    #[error(
        "a node was restored from an old copy, and {log} of node {newest} has diverged from that of \
         {names}. To keep the state of {names}, leave out node {newest}. To keep the state of node \
         {newest}, leave out {names}. Do not wipe the data that you leave out",
        names = named(.others)
    )]
    Diverged {
        /// Which log it is, in words.
        log: String,
        /// The node whose log has the latest term.
        newest: BrokerId,
        /// The nodes with committed records that it lacks.
        others: BTreeSet<BrokerId>,
    },
    /// The remains of a replica cannot be read.
    #[error("cannot read the data directory of node {0}")]
    Remains(BrokerId, #[source] io::Error),
    /// A metadata log cannot be replayed.
    #[error(transparent)]
    Follow(#[from] FollowError),
    /// The metadata contradicts the recovery's records.
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

/// How the cluster continues.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The node whose metadata is used.
    pub source: BrokerId,
    /// The new metadata.
    pub image: MetadataImage,
    /// The unclean elections in it.
    pub elections: Vec<(UncleanChoice, Survival)>,
}

/// Makes a cluster of these nodes, and gives up all others.
///
/// # Errors
/// The nodes have no common history, or their files cannot be read.
pub fn plan<D: Disk>(
    nodes: &[StoppedNode<D>],
    now: Timestamp,
) -> Result<RecoveryPlan, RecoverError> {
    let newest = newest(nodes)?;
    ensure_one_history(nodes, newest)?;
    let source = newest.survivor.node;

    let survivors: Vec<_> = nodes.iter().map(|stopped| stopped.survivor).collect();
    let is_lost = |node| survivors.iter().all(|survivor| survivor.node != node);
    let image = newest.recovered_image(&survivors, is_lost, now)?;
    let elections = elections(&image, nodes)?;
    let choices: Vec<_> = elections.iter().map(|&(choice, _)| choice).collect();
    let elected = Controller::new(&image, source, &StaticConfigs::default())
        .elect_unclean(&choices, &|known| term_of_election(known, now));
    let (image, _) = image.apply(&elected.records)?;
    Ok(RecoveryPlan {
        source,
        image,
        elections,
    })
}

/// The node with the newest metadata log. One that an interrupted run has written is newer than any
/// other.
fn newest<D: Disk>(nodes: &[StoppedNode<D>]) -> Result<&StoppedNode<D>, RecoverError> {
    let last = |node: &StoppedNode<D>| node.log_end(METADATA_PARTITION).map(|end| end.last);
    let mut best = nodes.first().ok_or(RecoverError::NoDirectory)?;
    let mut seen = BTreeSet::new();
    for node in nodes {
        let (id, own, other) = (node.survivor.node, node.founding_id(), best.founding_id());
        if !seen.insert(id) {
            return Err(RecoverError::Duplicate(id));
        }
        if own != other && !succeeds(own, other) && !succeeds(other, own) {
            return Err(RecoverError::DifferentClusters);
        }
        if succeeds(own, other) || own == other && last(node) > last(best) {
            best = node;
        }
    }
    Ok(best)
}

/// Refuses to choose between two histories of the metadata. The log of a restored controller that
/// has led again has the latest term, but lacks what was committed after its backup.
fn ensure_one_history<D: Disk>(
    nodes: &[StoppedNode<D>],
    newest: &StoppedNode<D>,
) -> Result<(), RecoverError> {
    let mut nodes = Vec::from_iter(nodes);
    nodes.retain(|node| node.founding_id() == newest.founding_id());
    let diverged = nodes
        .iter()
        .filter(|node| node.has_diverged_from(newest, METADATA_PARTITION, &nodes));
    let others: BTreeSet<_> = diverged.map(|node| node.survivor.node).collect();
    if others.is_empty() {
        return Ok(());
    }
    Err(RecoverError::Diverged {
        log: "the metadata".to_owned(),
        newest: newest.survivor.node,
        others,
    })
}

/// Keeps an election from choosing a restored replica for its later term. If another replica has
/// all its records and more, it counts as empty. If both may have records of their own, the
/// operator has to choose.
fn pass_over_restored<D: Disk>(
    image: &MetadataImage,
    (id, partition): (TopicPartition, &PartitionImage),
    nodes: &[&StoppedNode<D>],
    ends: &mut [(BrokerId, Option<LogEnd>)],
) -> Result<(), RecoverError> {
    let open = nodes
        .iter()
        .zip(ends)
        .filter_map(|(&node, (_, end))| Some((node, end.as_mut()?)));
    let mut candidates: Vec<_> = open.collect();
    candidates.retain(|(node, end)| {
        let mut replicas = partition.replicas.iter();
        replicas.any(|it| it.id == end.replica && it.broker == node.survivor.node)
    });
    candidates.sort_by_key(|(_, end)| end.last);

    while let Some((newest, end)) = candidates.pop() {
        let rest = candidates.iter().map(|&(node, _)| node);
        let diverged: Vec<_> = rest
            .filter(|it| it.has_diverged_from(newest, id, nodes))
            .collect();
        if diverged.is_empty() {
            break;
        }
        if diverged.iter().any(|it| newest.may_exceed(it, id)) {
            let topic = image.topic_by_id(id.topic).map_or("", |topic| &topic.name);
            return Err(RecoverError::Diverged {
                log: format!("the replica {topic}-{}", id.partition),
                newest: newest.survivor.node,
                others: diverged.iter().map(|node| node.survivor.node).collect(),
            });
        }
        // Its vote must not count as part of a quorum either, because it would elect itself.
        (end.last, end.is_restrained) = ((Term(0), LogIndex(0)), true);
    }
    Ok(())
}

/// Keeps the voters from counting as a quorum if one of them is lost, and a learner has more than the
/// others. One of those may have been reverted since it committed these entries with the lost one.
fn prefer_learner(partition: &PartitionImage, ends: &mut [(BrokerId, Option<LogEnd>)]) {
    let is_member = |end: &&mut LogEnd| partition.replicas.iter().any(|it| it.id == end.replica);
    let open = ends.iter_mut().filter_map(|(_, end)| end.as_mut());
    let mut open = Vec::from_iter(open.filter(is_member));
    let Some(best) = open.iter().max_by_key(|end| (end.last, end.votes())) else {
        return;
    };
    let survives = |&voter| open.iter().any(|end| end.replica == voter);
    if !best.votes() && !best.voters.iter().all(survives) {
        for end in &mut open {
            end.is_restrained = true;
        }
    }
}

/// Chooses leaders for the partitions that have no quorum among the survivors.
fn elections<D: Disk>(
    image: &MetadataImage,
    nodes: &[StoppedNode<D>],
) -> Result<Vec<(UncleanChoice, Survival)>, RecoverError> {
    let is_broker = |stopped: &&StoppedNode<D>| image.broker(stopped.survivor.node).is_some();
    let brokers: Vec<_> = nodes.iter().filter(is_broker).collect();
    let mut elections = Vec::new();
    for (id, partition) in stored_partitions(image) {
        let ends = brokers.iter().map(|it| (it.survivor.node, it.log_end(id)));
        let mut ends: Vec<_> = ends.collect();
        prefer_learner(partition, &mut ends);
        if let Some((_, Survival::Quorum)) = unclean::choose((id, partition), &ends) {
            continue;
        }
        pass_over_restored(image, (id, partition), &brokers, &mut ends)?;

        let empty_replica = || {
            let next = brokers.get(elections.len().checked_rem(brokers.len())?)?;
            let choice = UncleanChoice {
                partition: id,
                next_replica: partition.next_replica(),
                broker: next.survivor.node,
                replica: None,
                term: Term(0),
            };
            Some((choice, Survival::Nothing))
        };
        let chosen = remains::choose((id, partition), &ends, &inspect(image, &brokers, id)?);
        let chosen = chosen.or_else(empty_replica);
        elections.extend(chosen.filter(|&(_, survival)| survival != Survival::Quorum));
    }
    Ok(elections)
}

/// Reads what the nodes can salvage of a partition.
fn inspect<D: Disk>(
    image: &MetadataImage,
    nodes: &[&StoppedNode<D>],
    id: TopicPartition,
) -> Result<Vec<(BrokerId, Report)>, RecoverError> {
    let reports = nodes.iter().filter_map(|stopped| {
        let node = stopped.survivor.node;
        let report = Inspection::of(&stopped.shard, image, id)?.perform();
        let report = report.map_err(|error| RecoverError::Remains(node, error));
        Some(report.map(|report| (node, report)))
    });
    reports.collect()
}
