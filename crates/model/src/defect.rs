//! Bugs that can be switched on, to show that the simulator finds each of them: the bug bank.
//!
//! A switch is one `if defect::is_on(Defect::…)` where the bug would have been written. Without the
//! feature `defects` [`is_on`] is a constant `false` and the compiler removes what it guards; the
//! broker refuses to be built with it.

macro_rules! defects {
    ($($(#[doc = $about:literal])+ $name:ident,)+) => {
        /// One bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Defect {
            $($(#[doc = $about])+ $name,)+
        }

        impl Defect {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Its name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// A description of the bug.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($($about),+).trim_ascii(),)+
                }
            }
        }
    };
}

defects! {
    /// An append counts as durable when its journal block is planned.
    AckBeforeJournal,
    /// A duplicate batch is acknowledged before the original is committed.
    DuplicateAckedBeforeCommit,
    /// A replica sends Raft messages before the state that they depend on is on disk.
    PromisesBeforePersist,
    /// A vote is not stored with its term.
    VoteNotStored,
    /// Term and vote are not stored.
    HardStateNotStored,
    /// A follower does not check that the entry before the new ones matches the leader's.
    LogMatchingSkipped,
    /// A replica treats its whole log as committed when it starts.
    RestartCommitsAll,
    /// A leader serves before its own first entry is committed.
    ServesBeforeFirstCommit,
    /// A leader keeps serving after it has lost its leadership.
    ServesAfterLosingLeadership,
    /// The high watermark follows the leader's own disk instead of the quorum.
    HighWatermarkTooEarly,
    /// Consumers can read beyond the high watermark.
    ReadBeyondHighWatermark,
    /// The in-memory tail is kept when the log is truncated.
    TailKeptAfterCut,
    /// Journal replay truncates a log by one entry too many.
    TruncationTooDeep,
    /// A duplicate batch is appended again.
    DuplicateSequenceAccepted,
    /// A duplicate batch waits for an original that was rejected.
    RefusedFirstCopyAwaited,
    /// A producer's batch is accepted despite a sequence gap.
    SequenceGapAccepted,
    /// Producer state is lost on restart.
    ProducersLostOnRestart,
    /// Producer state is not rolled back when the log is truncated.
    ProducersStaleAfterTruncation,
    /// A deposed leader keeps the producer state of batches that it never appended.
    AssignedProducersKept,
    /// A membership change counts as finished once the leader has committed it.
    ChangeOverWhenCommitted,
    /// A replica does not know the brokers of the replicas that are being removed.
    LeavingReplicasUnknown,
    /// Only the leader knows that records were deleted.
    DeletionNotTold,
    /// Only one surviving replica reacts to the loss of the leader's node.
    TrustEndedOnOne,
    /// A Raft group goes idle although a follower is behind.
    RestsBeforeAllHaveAll,
    /// A restart moves the log start offset back to the first segment.
    LogStartMovedBack,
    /// An offset lookup uses an index entry past the batch.
    IndexLooksTooFar,
    /// A new segment begins before all bytes of the one before are in its file.
    RollLosesWriteBehind,
    /// A checkpoint that did not fit in the manifest counts as complete.
    FailedCheckpointCounts,
    /// Segment files are deleted before they are removed from the manifest.
    FilesRemovedEarly,
    /// A checkpoint frees the journal before the segments are synced.
    SegmentsNotSynced,
    /// A checkpoint does not sync the names of new files.
    NamesNotSynced,
    /// An entry that is not in the journal is not synced in its segment.
    LargeEntryNotSynced,
    /// The journal refers to bulk records that are not synced in their segment.
    BulkNotSynced,
    /// The journal refers to bulk records in a segment that is new or was truncated.
    BulkIntoAnySegment,
    /// Replaying a truncation truncates the segment files again.
    ReplayCutsFiles,
    /// A checkpoint releases the journal entry of a truncation that is not yet applied.
    TruncationReleasedEarly,
    /// A checkpoint drops a removed replica that still has a journal block in flight.
    RemovedBeforeItsBlocks,
    /// The journal is freed when a checkpoint begins, not when it has ended.
    JournalFreedEarly,
    /// A commit of the manifest is not synced.
    ManifestNotSynced,
    /// A new manifest takes the old one's place before it is synced.
    ManifestRenamedUnsynced,
    /// The name of a new journal chunk is not synced.
    ChunkNameNotSynced,
    /// A torn journal block is accepted as complete.
    TornBlockAccepted,
    /// A block of an earlier lap of the journal continues the chain.
    StaleBlockAccepted,
    /// A copy of another replica's segments is not synced before the log begins with it.
    CopyNotSynced,
    /// A log's reset to a snapshot is not written to the journal.
    BeginningNotStored,
    /// A group's next generation reuses the previous generation id.
    GenerationReused,
    /// A member of an earlier generation may commit offsets.
    StaleGenerationCommits,
    /// An offset commit is acknowledged before it is stored.
    PositionAckedBeforeStored,
    /// A new coordinator does not load committed offsets.
    PositionsLostOnLoad,
    /// A new coordinator does not load members and generations.
    MembershipLostOnLoad,
    /// An assignment of an earlier generation is handed out.
    StaleAssignmentHandedOut,
    /// `read_committed` consumers see open transactions.
    OpenTransactionsRead,
    /// Fetch responses omit the list of aborted transactions.
    AbortedNotTold,
    /// A timestamp lookup sees records of open transactions.
    TimeSearchSeesOpen,
    /// A late marker ends the next transaction.
    LateMarkerTaken,
    /// An EndTxn retry with the opposite result succeeds.
    DecisionTurnedRound,
    /// A new coordinator does not write the markers of decided transactions.
    MarkersNotSentAgain,
    /// A new coordinator does not abort transactions that time out.
    TimeoutsLostOnLoad,
    /// A transactional offset takes effect before its transaction has ended.
    PositionCountsTooEarly,
    /// Committing a transaction overwrites an offset that was committed later.
    EarlierPositionWins,
    /// Compaction keeps what a tombstone deletes.
    TombstonesNotHeeded,
    /// A compacted segment is not synced before it takes the place of others.
    CompactedNotSynced,
    /// A coordinator keeps its state when its partition's leadership moves away and back.
    OldCoordinatorKept,
    /// A node that starts removes the replicas that its image does not have yet.
    UnknownReplicaRemoved,
    /// A replica whose disk was lost comes back under its old id, and votes again.
    LostReplicaVotesAgain,
    /// A leader changes its group's members without confirming the reassignment with the
    /// controller.
    OldMoveCarriedOut,
    /// A topic is created although its name is taken.
    TopicMadeTwice,
    /// A topic that was removed stays in the image under its name.
    RemovedTopicStays,
    /// A node that returns with an empty disk is listed in the ISR for what it had before.
    EmptyNodeInSync,
    /// A learner becomes a voter when it lacks few entries, however long they take to copy.
    VotesBeforeCaughtUp,
    /// After a restart the metadata log has a retention of seven days.
    MetadataExpires,
    /// A node that was restored from an old copy votes at once.
    RestoredReplicaVotes,
    /// A producer snapshot that the manifest refers to is truncated and written again.
    SnapshotRewrittenInPlace,
    /// A node that has lost its write cache with its power votes without waiting for absent voters.
    VotesAfterLosingCache,
    /// The entries in the write cache are ignored after a process was killed.
    CacheNotRestored,
    /// A node forgets its restore while the files of a replica are missing.
    RestoreOfDamagedForgotten,
    /// A restored replica takes a damaged replica for an empty one.
    DamagedReplicaNotAwaited,
    /// A restored sole voter leads before the nodes that have more could prove its rollback.
    ProofNotAwaited,
    /// A damaged replica of two is replaced although the other one was restored.
    ReplacedByRestoredPartner,
}

/// Whether this build has the switches.
pub const COMPILED_IN: bool = cfg!(feature = "defects");

/// Whether a bug is on.
#[cfg(not(feature = "defects"))]
#[must_use]
#[inline(always)]
pub const fn is_on(_defect: Defect) -> bool {
    false
}

#[cfg(feature = "defects")]
mod switch {
    use std::cell::Cell;

    use super::Defect;

    thread_local! {
        static ON: Cell<Option<Defect>> = const { Cell::new(None) };
    }

    /// Whether a bug is on, on this thread.
    #[must_use]
    pub fn is_on(defect: Defect) -> bool {
        ON.get() == Some(defect)
    }

    /// A bug is on until this is dropped.
    #[derive(Debug)]
    pub struct Switched(());

    /// Switches one bug on, on this thread.
    #[must_use]
    pub fn switch_on(defect: Defect) -> Switched {
        ON.set(Some(defect));
        Switched(())
    }

    impl Drop for Switched {
        fn drop(&mut self) {
            ON.set(None);
        }
    }
}

#[cfg(feature = "defects")]
pub use switch::{Switched, is_on, switch_on};
