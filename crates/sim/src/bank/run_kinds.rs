//! The kinds of simulation run, and which of them are likely to expose each injected defect.

use std::fmt;

use thalweg_model::defect::Defect;

use crate::violation::Violation;
use crate::{Plan, PowerLoss, Progress, Race, Workload, play_anomaly, power_loss, run};

/// A kind of simulation run. The number in a variant is the node count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// A cluster with mixed faults.
    Cluster(u64),
    /// A cluster whose leaders are repeatedly isolated and killed.
    Contest(u64),
    /// Three nodes with partition reassignments.
    Reassignments,
    /// Nodes with full and slow disks.
    Tight(u64),
    /// A sequence of operations on one node, with a power loss at every disk operation.
    PowerLoss,
    /// Some nodes are isolated while old segments are deleted.
    Lag(u64),
    /// Consumer groups whose coordinators fail over with the partition leaders.
    Groups(u64),
    /// Replicas compact their logs, and copy compacted segments from each other.
    Compaction(u64),
    /// Full nodes under operational faults, including restores from old backups.
    Production(u64),
    /// Most records are synced in their segments instead of the journal.
    Bulk(u64),
    /// Three nodes with many entries that are too large for the journal.
    Large,
    /// Anomalies known from other systems, on one node with a power loss at every disk operation.
    /// The seed is the anomaly's number.
    Anomalies,
    /// A throttled reassignment, and disks that are replaced one after the other.
    Replacement,
    /// An assignment that commits during the next rebalance.
    LateAssignment,
    /// Three nodes whose topics have write caching.
    WriteCaching,
    /// A random disaster, and an operator who follows the advice.
    Drill,
    /// A power loss in the window of a storage race.
    Race(Race),
}

impl RunKind {
    const ALL: [Self; 29] = [
        Self::PowerLoss,
        Self::Cluster(1),
        Self::Cluster(3),
        Self::Cluster(5),
        Self::Contest(3),
        Self::Contest(5),
        Self::Reassignments,
        Self::Tight(1),
        Self::Tight(3),
        Self::Lag(3),
        Self::Lag(5),
        Self::Groups(1),
        Self::Groups(3),
        Self::Groups(5),
        Self::Compaction(3),
        Self::Compaction(5),
        Self::Production(5),
        Self::Bulk(1),
        Self::Bulk(3),
        Self::Large,
        Self::Anomalies,
        Self::Replacement,
        Self::LateAssignment,
        Self::WriteCaching,
        Self::Drill,
        Self::Race(Race::FailedCheckpoint),
        Self::Race(Race::Removal),
        Self::Race(Race::Truncation),
        Self::Race(Race::Snapshot),
    ];

    /// Looks up a kind of run by its display name.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.to_string() == name)
    }

    /// Runs one seed.
    pub(super) fn run(self, seed: u64) -> Option<Violation> {
        match self {
            Self::Cluster(nodes) => cluster(seed, nodes, Workload::Mixed),
            Self::Contest(nodes) => cluster(seed, nodes, Workload::Contest),
            Self::Reassignments => cluster(seed, 3, Workload::Moves),
            Self::Tight(nodes) => cluster(seed, nodes, Workload::Tight),
            Self::Lag(nodes) => cluster(seed, nodes, Workload::Lag),
            Self::PowerLoss => single_node(seed),
            Self::Groups(nodes) => cluster(seed, nodes, Workload::Groups),
            Self::Compaction(nodes) => cluster(seed, nodes, Workload::Compaction),
            Self::Production(nodes) => cluster(seed, nodes, Workload::Production),
            Self::Bulk(nodes) => cluster(seed, nodes, Workload::Bulk),
            Self::Large => cluster(seed, 3, Workload::Large),
            Self::Replacement => crate::replace_replicas(seed).err(),
            Self::LateAssignment => crate::commit_assignment_late().err(),
            Self::WriteCaching => {
                let plan = plan(seed, 3, Workload::Groups);
                crate::run_with_write_caching(plan).outcome.violation
            }
            Self::Drill => crate::run_drill(seed, false).outcome.violation,
            Self::Race(race) => crate::run_race(race, seed).violation,
            Self::Anomalies => play_anomaly(seed)?.err(),
        }
    }
}

fn plan(seed: u64, nodes: u64, workload: Workload) -> Plan {
    Plan {
        seed,
        nodes,
        workload,
        seconds_max: 6,
        traced: false,
    }
}

fn cluster(seed: u64, nodes: u64, workload: Workload) -> Option<Violation> {
    run(plan(seed, nodes, workload)).violation
}

fn single_node(seed: u64) -> Option<Violation> {
    let plan = PowerLoss {
        seed,
        operations: 80,
        images: 5,
        // A defect is enabled only in the thread that switched it on.
        threads: 1,
    };
    power_loss(plan, &Progress::default()).err()
}

impl fmt::Display for RunKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(1) => f.write_str("1 node"),
            Self::Cluster(nodes) => write!(f, "{nodes} nodes"),
            Self::Contest(nodes) => write!(f, "contest of {nodes}"),
            Self::Reassignments => f.write_str("moves"),
            Self::Tight(1) => f.write_str("tight disk"),
            Self::Tight(nodes) => write!(f, "{nodes} tight disks"),
            Self::Lag(nodes) => write!(f, "lag of {nodes}"),
            Self::PowerLoss => f.write_str("power loss"),
            Self::Groups(nodes) => write!(f, "groups on {nodes}"),
            Self::Compaction(nodes) => write!(f, "compaction on {nodes}"),
            Self::Production(nodes) => write!(f, "production on {nodes}"),
            Self::Bulk(nodes) => write!(f, "bulk on {nodes}"),
            Self::Large => f.write_str("large entries"),
            Self::Replacement => f.write_str("replacement"),
            Self::LateAssignment => f.write_str("late assignment"),
            Self::WriteCaching => f.write_str("write caching"),
            Self::Drill => f.write_str("drill"),
            Self::Race(Race::FailedCheckpoint) => f.write_str("checkpoint race"),
            Self::Race(Race::Removal) => f.write_str("removal race"),
            Self::Race(Race::Truncation) => f.write_str("truncation race"),
            Self::Race(Race::Snapshot) => f.write_str("snapshot race"),
            Self::Anomalies => f.write_str("anomalies"),
        }
    }
}

/// The kinds of run that may expose a defect, the likeliest first.
pub(super) const fn run_kinds_for(defect: Defect) -> &'static [RunKind] {
    const DISK: &[RunKind] = &[RunKind::PowerLoss, RunKind::Cluster(1), RunKind::Cluster(3)];
    const NODE: &[RunKind] = &[RunKind::Cluster(1), RunKind::Cluster(3)];
    const CLUSTER: &[RunKind] = &[RunKind::Cluster(3), RunKind::Cluster(5)];
    const CONTEST: &[RunKind] = &[RunKind::Contest(3), RunKind::Contest(5)];
    const REASSIGNMENTS: &[RunKind] = &[RunKind::Reassignments, RunKind::Cluster(3)];
    const TIGHT: &[RunKind] = &[RunKind::Tight(1), RunKind::Tight(3)];
    const SLOW: &[RunKind] = &[RunKind::Tight(3), RunKind::Lag(3), RunKind::Groups(3)];
    const GROUPS: &[RunKind] = &[RunKind::Groups(1), RunKind::Groups(3)];
    const MEMBERS: &[RunKind] = &[RunKind::Groups(3), RunKind::Groups(5)];

    match defect {
        Defect::SegmentsNotSynced
        | Defect::NamesNotSynced
        | Defect::LogStartMovedBack
        | Defect::JournalFreedEarly
        | Defect::ManifestNotSynced
        | Defect::ManifestRenamedUnsynced
        | Defect::ChunkNameNotSynced
        | Defect::TornBlockAccepted
        | Defect::StaleBlockAccepted
        | Defect::FilesRemovedEarly
        | Defect::RollLosesWriteBehind
        | Defect::LargeEntryNotSynced => DISK,
        Defect::BulkNotSynced => &[RunKind::Bulk(1), RunKind::Bulk(3), RunKind::PowerLoss],
        Defect::SnapshotRewrittenInPlace => &[RunKind::PowerLoss],
        Defect::RestoreOfDamagedForgotten
        | Defect::DamagedReplicaNotAwaited
        | Defect::ProofNotAwaited
        | Defect::ReplacedByRestoredPartner => &[RunKind::Drill],
        Defect::VotesAfterLosingCache | Defect::CacheNotRestored => &[RunKind::WriteCaching],
        Defect::BulkIntoAnySegment => &[RunKind::Bulk(3)],
        Defect::ReplayCutsFiles => &[RunKind::Large],
        Defect::TruncationReleasedEarly => &[RunKind::Race(Race::Truncation)],
        Defect::RemovedBeforeItsBlocks => &[RunKind::Race(Race::Removal)],
        Defect::FailedCheckpointCounts => &[RunKind::Race(Race::FailedCheckpoint)],
        Defect::CopyNotSynced | Defect::BeginningNotStored => &[RunKind::Race(Race::Snapshot)],
        Defect::AckBeforeJournal
        | Defect::DuplicateAckedBeforeCommit
        | Defect::ReadBeyondHighWatermark
        | Defect::HardStateNotStored
        | Defect::DuplicateSequenceAccepted
        | Defect::SequenceGapAccepted
        | Defect::ProducersLostOnRestart
        | Defect::IndexLooksTooFar => NODE,
        Defect::RefusedFirstCopyAwaited => TIGHT,
        Defect::LogMatchingSkipped | Defect::RestartCommitsAll | Defect::TrustEndedOnOne => CLUSTER,
        Defect::RestsBeforeAllHaveAll => SLOW,
        Defect::EmptyNodeInSync | Defect::VotesBeforeCaughtUp => &[RunKind::Replacement],
        Defect::StaleAssignmentHandedOut => &[RunKind::LateAssignment],
        Defect::RestoredReplicaVotes => &[RunKind::Production(5)],
        Defect::ChangeOverWhenCommitted | Defect::LeavingReplicasUnknown => REASSIGNMENTS,
        Defect::PromisesBeforePersist
        | Defect::VoteNotStored
        | Defect::ServesBeforeFirstCommit
        | Defect::ServesAfterLosingLeadership
        | Defect::HighWatermarkTooEarly
        | Defect::TailKeptAfterCut
        | Defect::TruncationTooDeep
        | Defect::ProducersStaleAfterTruncation
        | Defect::AssignedProducersKept
        | Defect::DeletionNotTold => CONTEST,
        Defect::GenerationReused
        | Defect::StaleGenerationCommits
        | Defect::PositionAckedBeforeStored
        | Defect::PositionsLostOnLoad
        | Defect::MembershipLostOnLoad
        | Defect::MetadataExpires
        | Defect::TopicMadeTwice
        | Defect::RemovedTopicStays => GROUPS,
        Defect::OpenTransactionsRead
        | Defect::AbortedNotTold
        | Defect::TimeSearchSeesOpen
        | Defect::LateMarkerTaken
        | Defect::DecisionTurnedRound
        | Defect::MarkersNotSentAgain
        | Defect::TimeoutsLostOnLoad
        | Defect::PositionCountsTooEarly
        | Defect::EarlierPositionWins
        | Defect::TombstonesNotHeeded
        | Defect::CompactedNotSynced => &[RunKind::Anomalies],
        Defect::OldCoordinatorKept
        | Defect::UnknownReplicaRemoved
        | Defect::LostReplicaVotesAgain
        | Defect::OldMoveCarriedOut => MEMBERS,
    }
}
