//! Lets an unclean election consider the records that nodes have outside their open replicas (ADR
//! 0036).

use std::io;

use thalweg_log::adopted::salvage::Readable;
use thalweg_log::disk::Disk;
use thalweg_metadata::controller::UncleanChoice;
use thalweg_metadata::image::{MetadataImage, PartitionImage};
use thalweg_metadata::record::Replica;
use thalweg_model::{BrokerId, LogIndex, Term, TopicPartition};
use thalweg_replica::{Lender, LogEnd, Remains, Shard};

use crate::unclean::{self, Survival};

/// The response to [`crate::message::Partitions`]: a report for each, in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reports {
    /// The reports.
    #[prost(message, repeated, tag = "1")]
    pub reports: Vec<Report>,
}

/// What a node has of one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// Why the node cannot tell yet; empty if it can.
    #[prost(string, tag = "1")]
    pub obstacle: String,
    /// The end offset of its open replica.
    #[prost(int64, tag = "2")]
    open_end: i64,
    /// [`Readable::kept`] of its remains; 0 if it has none.
    #[prost(int64, tag = "3")]
    kept: i64,
    /// The term of their last batch.
    #[prost(uint64, tag = "4")]
    term: u64,
    /// The offset after that batch.
    #[prost(int64, tag = "5")]
    end: i64,
    /// The replica of the last unclean election is damaged, or its disk is lost.
    #[prost(bool, tag = "6")]
    is_elected_lost: bool,
}

impl Report {
    /// The report of a node that cannot tell yet.
    #[must_use]
    pub fn delayed(obstacle: String) -> Self {
        Self {
            obstacle,
            ..Self::default()
        }
    }
}

/// Makes a [`Report`], on a thread that may block for long.
#[derive(Debug)]
pub struct Inspection<D: Disk> {
    open_end: i64,
    is_elected_lost: bool,
    remains: Remains<D>,
}

impl<D: Disk> Inspection<D> {
    /// Prepares the inspection of a partition, if it exists.
    #[must_use]
    pub fn of(shard: &Shard<D>, image: &MetadataImage, id: TopicPartition) -> Option<Self> {
        let (topic, partition) = (image.topic_by_id(id.topic)?, image.partition(id)?);
        let open = shard.local_replica(id).and_then(|(group, own)| {
            partition
                .replicas
                .iter()
                .any(|replica| replica.id == own)
                .then_some(group)
        });
        let gauges = open.and_then(|group| shard.replica_gauges(group));
        Some(Self {
            is_elected_lost: pending_new_leader(partition)
                .is_some_and(|elected| image.is_lost(elected) || shard.is_damaged(id, elected.id)),
            open_end: gauges.map_or(0, |gauges| gauges.log_end.cast_signed()),
            remains: shard.remains(id, &topic.name, open),
        })
    }

    /// Reads the remains.
    ///
    /// # Errors
    /// A file cannot be read for another reason than damage.
    pub fn perform(&self) -> io::Result<Report> {
        let readable = self.remains.scan()?.map(|salvage| salvage.readable);
        Ok(Report {
            obstacle: String::new(),
            open_end: self.open_end,
            kept: readable.map_or(0, Readable::kept),
            term: readable.map_or(0, |readable| readable.term().0),
            end: readable.map_or(0, |readable| readable.end.value()),
            is_elected_lost: self.is_elected_lost,
        })
    }

    /// Reads the remains, for replicas that lack some of them.
    ///
    /// # Errors
    /// As [`Self::perform`].
    pub fn into_lender(self) -> io::Result<Lender<D>> {
        self.remains.into_lender()
    }
}

/// The replica that a pending election has created to lead the partition.
fn pending_new_leader(partition: &PartitionImage) -> Option<&Replica> {
    let last = partition
        .unclean
        .filter(|last| last.is_pending && last.replica >= last.first_new)?;
    partition
        .replicas
        .iter()
        .find(|replica| replica.id == last.replica)
}

/// Whether the last election's replica is about to salvage, or to lead with the result. Another
/// election would discard it, and elections that repeat faster than a salvage would never end.
fn is_salvage_due(
    partition: &PartitionImage,
    ends: &[(BrokerId, Option<LogEnd>)],
    reports: &[(BrokerId, Report)],
) -> bool {
    pending_new_leader(partition).is_some_and(|elected| {
        let mut open = ends.iter().filter_map(|(_, end)| end.as_ref());
        let end = open.find(|end| end.replica == elected.id);
        let term = partition.unclean.map(|last| last.term);
        end.is_none_or(|end| Some(end.last.0) < term && !end.is_restrained)
            && reports.iter().any(|(node, report)| {
                *node == elected.broker && report.kept > 0 && !report.is_elected_lost
            })
    })
}

/// As [`unclean::choose`], but elects a new replica where it can salvage more than the best open
/// one has. A partition that is about to get a leader from an earlier election counts as having a
/// quorum.
#[must_use]
pub fn choose(
    (id, partition): (TopicPartition, &PartitionImage),
    ends: &[(BrokerId, Option<LogEnd>)],
    reports: &[(BrokerId, Report)],
) -> Option<(UncleanChoice, Survival)> {
    let (mut choice, mut survival) = unclean::choose((id, partition), ends)?;
    if survival == Survival::Quorum || is_salvage_due(partition, ends, reports) {
        return Some((choice, Survival::Quorum));
    }

    let report_of = |node| Some(&reports.iter().find(|(broker, _)| *broker == node)?.1);
    let mut open = ends.iter().filter_map(|(_, end)| end.as_ref());
    let best = open.find(|end| Some(end.replica) == choice.replica && end.last.1 > LogIndex(0));
    let open_end = report_of(choice.broker).map_or(i64::MAX, |report| report.open_end);
    // An open log with a later term has all that was committed in the terms before.
    let is_better = |report: &Report| {
        best.map_or(report.kept > 0, |best| {
            report.kept > open_end && Term(report.term) >= best.last.0
        })
    };
    let last_election = partition.unclean.map_or(0, |election| election.term.0);
    let brokers = partition
        .replicas
        .iter()
        .rev()
        .map(|replica| replica.broker);
    let salvageable = brokers
        .filter_map(|broker| Some((broker, report_of(broker)?)))
        .filter(|(_, report)| is_better(report))
        .max_by_key(|(_, report)| (report.term >= last_election, report.kept));

    // A salvage of the best open replica drops or fills its damaged parts, and adds later records.
    let is_incomplete = best.is_some_and(|best| {
        let extends = |report: &Report| report.end > open_end && Term(report.term) >= best.last.0;
        best.is_corrupt || reports.iter().any(|(_, report)| extends(report))
    });
    let completable =
        (is_incomplete && report_of(choice.broker).is_some()).then_some(choice.broker);

    if let Some(broker) = salvageable.map(|(broker, _)| broker).or(completable) {
        (choice.broker, choice.replica, survival) = (broker, None, Survival::Minority);
    } else if survival == Survival::Nothing && partition.unclean.is_none_or(|last| !last.is_pending)
    {
        // The other replicas keep their files if a new one is elected. A repeated election takes an
        // existing one, or it could discard each new replica before that has begun to lead.
        choice.replica = None;
    }
    let terms = reports.iter().map(|(_, report)| Term(report.term));
    choice.term = terms.fold(choice.term, Term::max);
    Some((choice, survival))
}
