//! The state of one partition replica: its Raft group, its log, and the work queued for both.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use thalweg_consensus::{Entry, Group, HardState, Message, ReadyNumber, Snapshot};
use thalweg_log::disk::Disk;
use thalweg_log::{GroupId, LogConfig, PartitionLog};
use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{
    BrokerId, LeaderEpoch, LogIndex, Offset, PartitionIndex, ReplicaId, Term, Tick, TopicPartition,
    Uuid,
};

use crate::bulk::BulkStep;
use crate::busy_partitions::RoundShare;
use crate::corrupt::Corruption;
use crate::in_sync::InSync;
use crate::inherited_log::Inheritance;
use crate::large_entries::LargeEntries;
use crate::leader_transfer::LeaderTransfer;
use crate::log_start::LogStartChange;
use crate::min_isr::MinIsrTracker;
use crate::pacing::Cadence;
use crate::peers::ReadBack;
use crate::salvage::SalvageStep;
use crate::segment_copy::SegmentCopy;
use crate::tail::Tail;
use crate::write_caching::{CacheLimits, CachedProgress, EntryInFile};
use crate::{Ticket, UncleanElection};

/// Describes a partition of which a shard holds a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSpec {
    /// Id of the topic's incarnation.
    pub topic: Uuid,
    /// Name of the topic, for directories and messages.
    pub topic_name: String,
    /// Number of the partition.
    pub partition: PartitionIndex,
    /// This node's replica.
    pub replica: ReplicaId,
    /// The initial voters and their nodes. See [`crate::Shard::reassign`] for later changes.
    pub voters: Vec<(ReplicaId, BrokerId)>,
    /// Settings of its log.
    pub config: LogConfig,
    /// In-sync replicas that an `acks=all` append requires: `min.insync.replicas`, capped at the
    /// number of replicas as in Apache Kafka.
    pub min_insync_replicas: usize,
}

impl PartitionSpec {
    /// The topic id and partition index.
    #[must_use]
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition {
            topic: self.topic,
            partition: self.partition,
        }
    }

    /// Name of its directory, as Kafka names it.
    #[must_use]
    pub fn directory(&self) -> String {
        format!("{}-{}", self.topic_name, self.partition)
    }
}

/// The replica's role, with the state specific to it.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "each append reads the leader's state, whose cold parts are boxed"
)]
pub(crate) enum Role {
    Leader(Leader),
    Follower,
    Candidate,
}

/// State of a leader.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) epoch: LeaderEpoch,
    /// The leader's own first entry: once it is committed, so is all that came before, and the
    /// high watermark is known.
    pub(crate) first_entry: LogIndex,
    /// Whether that entry is committed.
    pub(crate) serving: bool,
    /// Offset of the next record to be accepted, after all pending ones.
    pub(crate) next_offset: Offset,
    /// Accepted, not yet proposed.
    pub(crate) pending: VecDeque<PendingBatch>,
    pub(crate) in_sync: Box<InSync>,
    /// DeleteRecords requests, each with the index of the entry whose commit completes it.
    pub(crate) pending_deletions: VecDeque<(LogIndex, Ticket)>,
    /// The leadership transfer in progress.
    pub(crate) transfer: Option<LeaderTransfer>,
    /// A leadership transfer has timed out.
    pub(crate) has_failed_transfer: bool,
    /// Appends that wait for their commit, in offset order.
    pub(crate) until_committed: VecDeque<AckWaiter>,
    /// Committed entries that must reach more replicas.
    pub(crate) min_isr: Box<MinIsrTracker>,
    /// Appends that wait for the local disk, in offset order.
    pub(crate) until_durable: VecDeque<AckWaiter>,
    pub(crate) cached: Box<CachedProgress>,
}

#[derive(Debug)]
pub(crate) struct PendingBatch {
    pub(crate) batch: StoredBatch,
    pub(crate) waiting: Option<(Ticket, AckCondition)>,
}

/// The condition on which an append is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckCondition {
    /// This replica's own disk has it.
    Durable,
    /// It is committed.
    Committed,
    /// It is committed and on `min.insync.replicas` replicas.
    OnMinIsr,
    /// The same, and write caching does not complete it earlier.
    SyncedOnMinIsr,
}

impl AckCondition {
    pub(crate) fn needs_min_isr(self) -> bool {
        matches!(self, Self::OnMinIsr | Self::SyncedOnMinIsr)
    }
}

#[derive(Debug)]
pub(crate) struct AckWaiter {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) ticket: Ticket,
    /// Whether the batch must reach `min.insync.replicas` replicas.
    pub(crate) needs_min_isr: bool,
    /// Whether write caching may complete it early.
    pub(crate) is_cacheable: bool,
}

/// The end of an entry that is in the log and not yet committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryEnd {
    pub(crate) index: LogIndex,
    pub(crate) end: Offset,
    pub(crate) bytes: usize,
}

/// A snapshot that is about to replace the log.
#[derive(Debug)]
pub(crate) struct PendingSnapshot {
    pub(crate) snapshot: Snapshot,
    /// Directory name of the new log.
    pub(crate) dir: String,
    /// Its journal record is in a block in flight.
    pub(crate) in_flight: bool,
}

/// The progress of a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TruncationStep {
    /// Not yet in a block.
    Planned,
    /// In a block in flight.
    InFlight,
    /// Durable in the journal, so the files may be truncated.
    Durable,
}

/// An item in a replica's queue for the journal.
#[derive(Debug)]
pub(crate) enum Unwritten {
    /// The creation of the replica, with its encoded spec.
    Created(Bytes),
    HardState(HardState),
    /// An entry that is in the log, and the offset of its first record.
    Entry(Entry, Option<Offset>),
    /// An entry that is cached in its segment file, and no longer in memory.
    InFile(EntryInFile),
    /// An entry that is not in the log yet. All earlier items, including truncations, go first.
    Replicated(Entry),
    /// Truncates the log after `last`. The files are truncated only once this is durable, so that a
    /// crash in between loses nothing that this replica has acknowledged.
    Truncate {
        last: LogIndex,
        step: TruncationStep,
    },
    /// Replaces the log with a snapshot. As with a truncation, that happens once this is durable.
    Snapshot(Box<PendingSnapshot>),
    /// When all earlier items are durable, Raft is notified and these messages are sent.
    Ready(ReadyNumber, Vec<Message>),
}

impl Unwritten {
    /// Whether it is an entry that the log has. No item before such an entry changes the log.
    pub(crate) fn is_in_log(&self) -> bool {
        matches!(self, Self::Entry(..) | Self::InFile(_))
    }
}

#[derive(Debug)]
pub(crate) struct Replica<D: Disk> {
    pub(crate) id: GroupId,
    pub(crate) spec: PartitionSpec,
    /// Name of its directory.
    pub(crate) dir: String,
    pub(crate) group: Group,
    pub(crate) log: PartitionLog<D>,
    pub(crate) role: Role,
    /// See [`crate::Shard::has_successor`].
    pub(crate) has_successor: bool,
    /// It has committed entries that a leader lacks, and that was reported.
    pub(crate) has_diverged: bool,
    pub(crate) corruption: Option<Box<Corruption>>,
    pub(crate) high_watermark: Offset,
    /// Log end at the last journal block of this replica that is durable.
    pub(crate) durable_end: Offset,
    pub(crate) uncommitted: VecDeque<EntryEnd>,
    pub(crate) unwritten: VecDeque<Unwritten>,
    pub(crate) large: LargeEntries<D>,
    pub(crate) bulk: BulkStep,
    pub(crate) round_share: RoundShare,
    /// The entries up to this one are durable in their segments, as a bulk write has shown.
    pub(crate) synced_to: LogIndex,
    /// Set if its topic has write caching.
    pub(crate) cache_limits: Option<CacheLimits>,
    /// The last entry that was put into the write cache. All earlier ones are cached or durable.
    pub(crate) last_cached: (Term, LogIndex),
    /// Bytes of the items in `unwritten` that are only in their segment files.
    pub(crate) in_file_bytes: u64,
    pub(crate) tail: Tail,
    /// The last entry that Raft handed out to be persisted, whether or not it is in the log yet.
    pub(crate) last_queued: LogIndex,
    /// Term and index of the last entry that this replica proposed. Up to there, that term's
    /// entries were in the log before Raft handed them out.
    pub(crate) proposed: (Term, LogIndex),
    /// The last entry that it proposed, as the current leader, to open or promote a mirror.
    pub(crate) mirror_note: LogIndex,
    /// Set while an edge node forwards the partition.
    pub(crate) hold: Option<crate::retention_hold::Hold>,
    /// In the shard's queue of replicas with something to flush.
    pub(crate) queued: bool,
    /// Its last append failed on the disk. The flag is per replica, because other replicas' appends
    /// may succeed in between.
    pub(crate) rejects_appends: bool,
    /// The hard state that the manifest has; none if it may not even know the replica.
    pub(crate) saved_hard_state: Option<HardState>,
    /// After a failed pass, compaction is not retried before this time.
    pub(crate) compact_from: Tick,
    /// Bytes that compaction freed since the process started.
    pub(crate) reclaimed_bytes: u64,
    /// How often compaction has replaced segments since the process started.
    pub(crate) swaps: u64,
    /// The incoming segment transfer of a snapshot.
    pub(crate) segment_copy: Option<Box<SegmentCopy<D>>>,
    /// The nodes of the partition's current and former replicas, including this one.
    pub(crate) peers: BTreeMap<ReplicaId, BrokerId>,
    /// The replicas that the partition should have; empty if never set.
    pub(crate) target_replicas: Vec<ReplicaId>,
    /// Replicas that follow permanently without a vote.
    pub(crate) observers: Vec<ReplicaId>,
    /// Log start changes that are in the log but not yet committed.
    pub(crate) pending_starts: VecDeque<LogStartChange>,
    /// The highest log start that was proposed or committed.
    pub(crate) replicated_start: Offset,
    /// Raft's requests for entries that are being read from disk, by first index.
    pub(crate) reads: BTreeMap<LogIndex, ReadBack>,
    /// The group receives Raft ticks.
    pub(crate) is_awake: bool,
    /// Ticks since the group's last activity.
    pub(crate) idle_ticks: u32,
    pub(crate) cadence: Cadence,
    /// Whether its settings were applied, beyond the stored spec. Without them it must not lead.
    pub(crate) is_configured: bool,
    /// The partition's last unclean election.
    pub(crate) unclean: Option<UncleanElection>,
    /// That election was in the metadata that the node read when it started.
    pub(crate) was_elected_before_start: bool,
    pub(crate) inheritance: Inheritance,
    pub(crate) salvage: SalvageStep,
    /// Its files stay when it is removed.
    pub(crate) is_preserved: bool,
    /// Segments have left its log, and their files wait for a checkpoint.
    pub(crate) has_obsolete_files: bool,
    /// Its last retention has failed, as it does without room for a new segment.
    pub(crate) has_failed_retention: bool,
}

impl<D: Disk> Replica<D> {
    /// Whether it belongs to one of the broker's own topics.
    pub(crate) fn is_internal(&self) -> bool {
        self.spec.topic_name.starts_with("__")
    }

    pub(crate) fn new(
        id: GroupId,
        spec: PartitionSpec,
        dir: String,
        group: Group,
        log: PartitionLog<D>,
        inline_bytes_max: usize,
    ) -> Self {
        // Until a leader has committed an entry, nothing above the log start is known to be
        // committed.
        let high_watermark = log.log_start();
        let durable_end = log.log_end();
        let last_queued = log.last_entry().index;

        let mut uncommitted = VecDeque::new();
        if group.committed() < group.last_index() {
            let end = EntryEnd {
                index: group.last_index(),
                end: durable_end,
                bytes: 0,
            };
            uncommitted.push_back(end);
        }
        let high_watermark = if uncommitted.is_empty() {
            durable_end
        } else {
            high_watermark
        };

        let peers = spec.voters.iter().copied().collect();
        Self {
            id,
            spec,
            dir,
            rejects_appends: false,
            saved_hard_state: None,
            compact_from: Tick(0),
            reclaimed_bytes: 0,
            swaps: 0,
            segment_copy: None,
            peers,
            target_replicas: Vec::new(),
            observers: Vec::new(),
            pending_starts: VecDeque::new(),
            replicated_start: Offset::ZERO,
            reads: BTreeMap::new(),
            is_awake: false,
            idle_ticks: 0,
            cadence: Cadence::default(),
            is_configured: false,
            unclean: None,
            was_elected_before_start: false,
            inheritance: Inheritance::default(),
            salvage: SalvageStep::Due(Tick(0)),
            is_preserved: false,
            has_obsolete_files: false,
            has_failed_retention: false,
            has_successor: false,
            has_diverged: false,
            corruption: None,
            group,
            log,
            role: Role::Candidate,
            high_watermark,
            durable_end,
            uncommitted,
            unwritten: VecDeque::new(),
            large: LargeEntries::above(inline_bytes_max),
            bulk: BulkStep::None,
            round_share: RoundShare::default(),
            synced_to: LogIndex(0),
            cache_limits: None,
            last_cached: (Term(0), LogIndex(0)),
            in_file_bytes: 0,
            tail: Tail::default(),
            last_queued,
            proposed: (Term(0), LogIndex(0)),
            mirror_note: LogIndex(0),
            hold: None,
            queued: false,
        }
    }

    /// The leader's state, once it may serve: its own first entry is committed.
    pub(crate) fn serving(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) if leader.serving => Some(leader),
            Role::Leader(_) | Role::Follower | Role::Candidate => None,
        }
    }

    /// The queued items behind the last entry that the log has, newest first.
    pub(crate) fn beyond_log(&self) -> impl Iterator<Item = &Unwritten> {
        let newest_first = self.unwritten.iter().rev();
        newest_first.take_while(|item| !item.is_in_log())
    }

    /// Offset below which nothing belongs to an open transaction.
    pub(crate) fn last_stable_offset(&self) -> Offset {
        let unstable = self.log.producers().first_unstable();
        let unstable = unstable.filter(|_| !defect::is_on(Defect::OpenTransactionsRead));
        unstable.map_or(self.high_watermark, |offset| {
            offset.min(self.high_watermark)
        })
    }
}
