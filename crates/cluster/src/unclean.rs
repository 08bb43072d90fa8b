//! Chooses the replica that continues a partition without a quorum (ADR 0036).

use std::collections::BTreeMap;

use thalweg_log::disk::Disk;
use thalweg_metadata::controller::UncleanChoice;
use thalweg_metadata::image::PartitionImage;
use thalweg_model::{BrokerId, LogIndex, ReplicaId, Term, TopicPartition};
use thalweg_replica::{LogEnd, Shard};

/// Most partitions in one request: about 120 kB, and a response of up to 400 kB.
pub const PARTITIONS_MAX: usize = 5_000;

/// The response to [`crate::message::Partitions`]: an item for each, in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogEnds {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Item>,
    /// Always true. Without it, a node of release 0.6.0 does not ask the sender for its remains.
    #[prost(bool, tag = "15")]
    salvages: bool,
}

/// A [`LogEnd`]; replica 0 stands for none.
#[derive(Clone, PartialEq, prost::Message)]
struct Item {
    #[prost(uint64, tag = "1")]
    replica: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    last_term: u64,
    #[prost(uint64, tag = "4")]
    last_index: u64,
    #[prost(uint64, repeated, tag = "5")]
    voters: Vec<u64>,
    #[prost(bool, tag = "6")]
    is_learner: bool,
    #[prost(bool, tag = "7")]
    leads: bool,
    #[prost(bool, tag = "8")]
    is_restrained: bool,
    #[prost(bool, tag = "9")]
    is_corrupt: bool,
    /// Without an open replica, the one that the node could not open.
    #[prost(uint64, tag = "10")]
    damaged: u64,
    /// It is a learner whose log adds a voter.
    #[prost(bool, tag = "11")]
    may_be_promoted: bool,
}

impl LogEnds {
    /// The log ends of a shard's replicas of these partitions.
    #[must_use]
    pub fn of<D: Disk>(shard: &Shard<D>, partitions: &[TopicPartition]) -> Self {
        let item = |&partition| {
            let (group, _) = shard.local_replica(partition)?;
            let end = shard.log_end(group)?;
            Some(Item {
                replica: end.replica.0,
                term: end.term.0,
                last_term: end.last.0.0,
                last_index: end.last.1.0,
                voters: end.voters.iter().map(|voter| voter.0).collect(),
                is_learner: end.is_learner,
                leads: end.leads,
                is_restrained: end.is_restrained,
                is_corrupt: end.is_corrupt,
                damaged: 0,
                may_be_promoted: end.is_learner && shard.gains_voters(group),
            })
        };
        let damaged = shard.damaged().map(|it| (it.partition, it.replica.0));
        let damaged = BTreeMap::from_iter(damaged);
        let unopened = |partition| Item {
            damaged: damaged.get(partition).copied().unwrap_or_default(),
            ..Item::default()
        };
        let items = partitions
            .iter()
            .map(|id| item(id).unwrap_or_else(|| unopened(id)));
        Self {
            items: items.collect(),
            salvages: true,
        }
    }

    /// Whether the responder has no shard to report on.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// The replica of the partition at this position in the request, if the node has one.
    #[must_use]
    pub fn get(&self, position: usize) -> Option<LogEnd> {
        let item = self.items.get(position).filter(|item| item.replica != 0)?;
        Some(LogEnd {
            replica: ReplicaId(item.replica),
            term: Term(item.term),
            last: (Term(item.last_term), LogIndex(item.last_index)),
            voters: item.voters.iter().copied().map(ReplicaId).collect(),
            is_learner: item.is_learner,
            leads: item.leads,
            is_restrained: item.is_restrained,
            is_corrupt: item.is_corrupt,
        })
    }

    /// Whether the learner at this position may be a voter without knowing it.
    pub(crate) fn may_be_promoted(&self, position: usize) -> bool {
        (self.items.get(position)).is_some_and(|item| item.may_be_promoted)
    }

    /// The replica of the partition at this position that the node could not open.
    pub(crate) fn damaged(&self, position: usize) -> Option<ReplicaId> {
        let item = self.items.get(position).filter(|item| item.damaged != 0)?;
        Some(ReplicaId(item.damaged))
    }
}

/// How much of a partition has survived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survival {
    /// A quorum: they elect a leader by themselves.
    Quorum,
    /// Too few for that. The best may lack acknowledged records.
    Minority,
    /// No records.
    Nothing,
}

/// The most complete replica on the brokers that responded; none if no broker of the partition did.
/// Without any replica, the first of those brokers gets an empty one.
#[must_use]
pub fn choose(
    (id, partition): (TopicPartition, &PartitionImage),
    responses: &[(BrokerId, Option<LogEnd>)],
) -> Option<(UncleanChoice, Survival)> {
    // In the order of preference, and without replicas that the partition has given up.
    let candidates = partition.replicas.iter().filter_map(|replica| {
        let (_, end) = responses
            .iter()
            .find(|(broker, _)| *broker == replica.broker)?;
        Some((
            replica.broker,
            end.as_ref().filter(|end| end.replica == replica.id),
        ))
    });
    let candidates: Vec<_> = candidates.collect();
    let &(broker, best) = candidates
        .iter()
        .rev()
        .max_by_key(|(_, end)| end.map(|end| (end.last, !end.is_corrupt)))?;

    let ends = || candidates.iter().filter_map(|&(_, end)| end);
    let survival = match best
        .filter(|best| best.last.1 > LogIndex(0) || best.voters.contains(&best.replica))
    {
        Some(best)
            if 2 * ends()
                .filter(|end| !end.is_restrained && best.voters.contains(&end.replica))
                .count()
                > best.voters.len() =>
        {
            Survival::Quorum
        }
        Some(_) => Survival::Minority,
        None => Survival::Nothing,
    };

    let choice = UncleanChoice {
        partition: id,
        next_replica: partition.next_replica(),
        broker,
        replica: best.map(|end| end.replica),
        term: ends().map(|end| end.term).max().unwrap_or_default(),
    };
    Some((choice, survival))
}
