//! The limits of this crate.

use std::time::Duration;

/// Journal blocks in flight at once, while syncs are slow. With syncs of 4 ms, an append then waits
/// for a quarter of an earlier block at most.
pub const BLOCKS_IN_FLIGHT_MAX: usize = thalweg_log::limits::BLOCKS_IN_FLIGHT_MAX;

/// Journal blocks in flight otherwise. Two keep the device busy while the next block is filled; more
/// only makes blocks smaller. See also [`SECOND_BLOCK_BYTES_MIN`].
pub(crate) const USUAL_BLOCKS_IN_FLIGHT_MAX: usize = 2;

/// The sync time from which blocks overlap. At 1 ms, overlapping gains nothing.
pub(crate) const SLOW_SYNC: Duration = Duration::from_micros(1_500);

/// A block's time counts as that of its sync only beyond what this rate explains: 125 MB/s, the
/// bandwidth of a small cloud volume.
pub(crate) const TRANSFER_BYTES_PER_MICROSECOND: u64 = 125;

/// The recent blocks from which a property of the device is concluded, so that a few delayed ones
/// change nothing.
pub(crate) const SYNC_SAMPLES: usize = 15;

/// The pause before blocks overlap again on a device that has written them one after the other. An
/// attempt delays the appends of about 60 ms, which is less than a hundredth of them.
pub(crate) const OVERLAP_RETRY_MS: u64 = 10_000;

/// Pending bytes needed to start a block while another is in flight and syncs are fast: one full
/// block. Two small blocks cost a third more CPU time than one of their combined size, and waiting costs only one
/// write.
pub const SECOND_BLOCK_BYTES_MIN: usize = 1 << 20;

/// Batches below this size share an entry with their neighbours. Up to about this size, copying a
/// batch costs less than a separate entry.
pub const COALESCE_BELOW_BYTES: usize = 4 << 10;

/// Largest entry made of several small batches.
pub const COALESCED_ENTRY_BYTES_MAX: usize = 64 << 10;

/// Memory for a shard's tail cache, which serves consumers at the log end without file reads. 32
/// MiB hold 30 ms of a 1 GB/s stream, more than the lag of a consumer that keeps up.
pub const TAIL_BYTES_MAX: usize = 32 << 20;

/// Overhead of a batch in the tail cache: 48 and 24 bytes in two queues with up to double capacity,
/// and 48 for its allocation. It dominates for small batches.
pub const TAIL_BATCH_BYTES: usize = 192;

/// Bytes of all partitions that may be in the journal but not yet in segment files: 512 KiB for
/// each of 32 busy partitions. They are mostly shared with the tail cache. Above the limit, the
/// oldest are written.
pub const WRITE_BEHIND_BYTES_MAX: usize = 16 << 20;

/// That limit for each replica, where it gives more. A partition's files then get about this much with
/// each sync, so their partial blocks and metadata add less than half.
pub(crate) const REPLICA_BUFFER_BYTES: usize = 32 << 10;

/// A partition is busy if it gets this much of each [`WRITE_BEHIND_BYTES_MAX`] of records, which up to
/// 256 can.
pub(crate) const BUSY_REPLICA_BYTES_MIN: usize = 64 << 10;

/// The write-behind budget for each busy partition, where that gives more: its longest range write.
pub(crate) const BUSY_REPLICA_BUFFER_BYTES: usize = 640 << 10;

/// The most that busy partitions get. A checkpoint writes their records after 96 MiB anyway, and a
/// start after a crash reads those that were in memory from the journal.
pub(crate) const BUSY_BUFFER_BYTES_MAX: usize = 64 << 20;

/// No partition is busy after this long without records.
pub(crate) const BUSY_FOR_MS: u64 = 500;

/// Successive checkpoints that may leave out the partitions without bulk writes. A start has to look
/// at the journal's rows for all of them.
pub(crate) const PARTIAL_CHECKPOINTS_MAX: u32 = 16;

/// Additional bytes that may wait for an I/O thread. Above this, appends pause.
pub const WRITE_BEHIND_LATE_BYTES_MAX: usize = 8 << 20;

/// Logs in one write-behind job. Each keeps its file open until the job has ended.
pub(crate) const RANGES_PER_JOB_MAX: usize = 256;

/// Bytes per shard that are accepted but not yet submitted to the journal: 64 ms of work at 1 GB/s.
/// At the limit, appends are rejected with a retriable error. A single batch may be larger; the
/// topic limits its size.
pub const PENDING_BYTES_MAX: usize = 64 << 20;

/// Waiting fetches of a shard: one for each of 100,000 connections.
pub const WAITERS_MAX: usize = 100_000;

/// Effects for which a reused list keeps room: 400 kB.
pub(crate) const EFFECTS_RESERVED_MAX: usize = 1_024;

/// Partitions in one part of a checkpoint: each has a handful of files open until it is synced.
pub const CHECKPOINT_GROUPS_MAX: usize = 256;

/// A part ends after so many directories to sync. A new partition has two, and the shard thread
/// takes about 0.2 ms to create its files.
pub(crate) const CHECKPOINT_DIRECTORIES_MAX: usize = 128;

/// A part also ends after so many producer states, which take about 10 ms to write.
pub(crate) const CHECKPOINT_PRODUCERS_MAX: usize = 30_000;

/// The removed logs with files that one checkpoint drops. The shard thread renames their directories
/// in one step. Further checkpoints follow at once.
pub(crate) const CHECKPOINT_REMOVALS_MAX: usize = 512;

/// The replicas in one journal block, which take about 15 ms. The others wait for the next block.
pub(crate) const BLOCK_REPLICAS_MAX: usize = 2_048;

/// A replica's first records count as so many replicas, because it may have to create its files.
pub(crate) const FIRST_RECORDS_WEIGHT: usize = 24;

/// Bytes of replaced segments that trigger a checkpoint to delete their files. A pass needs this
/// much space plus one segment.
pub const COMPACTION_CHECKPOINT_BYTES: u64 = 64 << 20;

/// Interval of the checkpoints that release fewer bytes. It matches Kafka's delay for deleting
/// obsolete files.
pub const COMPACTION_CHECKPOINT_MS: u64 = 60 * 1000;

/// Delay before a failed compaction is retried. Rereading does not repair damage, and a full disk
/// needs its space for other work.
pub const COMPACTION_RETRY_MS: u64 = 10 * 60 * 1000;

/// The descriptors up to which files get a larger share of `ulimit -n`.
pub const OPEN_FILES_MAX: usize = thalweg_log::limits::OPEN_FILES_MAX;

/// Concurrent bulk jobs: some copy while the device works for the others. A third or a fourth starts
/// only if all stay within [`WRITE_BEHIND_BYTES_MAX`].
pub const BULK_JOBS_MAX: usize = 4;

/// Bytes that fill a bulk job.
pub const BULK_JOB_BYTES: usize = 6 << 20;

/// Divides the bulk threshold while the device's bandwidth is the limit: 32 KiB by default, which
/// doubles the number of writes of ordinary producers.
pub(crate) const BULK_THRESHOLD_DIVISOR: usize = 6;

/// The period over which the rate with one bulk threshold is measured. It has several checkpoints.
pub(crate) const BULK_PERIOD_MS: u64 = 1_000;

/// The most periods after which the other bulk threshold is tried again.
pub(crate) const BULK_PERIODS_MAX: u32 = 64;

/// A journal that writes faster than this, 500 MB/s, leaves the bulk threshold alone. The CPU time
/// of further syncs would cost more than their bandwidth saves.
pub(crate) const AMPLE_BYTES_PER_MICROSECOND: u64 = 500;

/// How often the journal takes records that would have made a bulk write, had their log been
/// anchored, before a checkpoint begins early: after 6 to 32 MiB with the defaults.
pub(crate) const MISSED_BULK_WRITES_MAX: usize = 32;

/// A fetch of more partitions than this leaves the index of waiting fetches later than it is woken.
pub(crate) const WAITER_GROUPS_INLINE_MAX: usize = 128;

/// The Raft tick interval. An election starts 10 to 20 ticks after the leader's last message.
pub const RAFT_TICK_MS: u64 = 100;

/// Bytes read back at a time for a follower that lags: one message.
pub const READ_BACK_BYTES_MAX: u64 = thalweg_consensus::limits::MESSAGE_BYTES_MAX;

/// Largest encoded snapshot. It must fit into one journal entry of at most 1.25 MiB. Each segment
/// takes 89 bytes.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 20;

/// Space for producer states in a snapshot: about 4,000 to 10,000 with their last five batches, or
/// up to 15,000 with only the last one. Beyond that, the least recently active are dropped.
pub const SNAPSHOT_PRODUCERS_BYTES_MAX: usize = 700 << 10;

/// Concurrent incoming segment transfers per shard. Each writes one part while the others' parts
/// are in flight.
pub const COPIES_MAX: usize = 4;

/// The most that one partition counts toward the catch-up limit: the bytes that can be in flight to
/// each new replica.
pub const CATCH_UP_PARTITION_BYTES_MAX: u64 =
    thalweg_consensus::limits::INFLIGHT_MESSAGES_MAX as u64 * READ_BACK_BYTES_MAX;

/// Catch-up bytes above which further partitions wait for their new replicas: one large partition
/// and many small ones. A slow disk needs half a second for them, during which its other writes
/// wait.
pub const CATCH_UP_BYTES_MAX: u64 = CATCH_UP_PARTITION_BYTES_MAX * 3 / 2;

/// Raft ticks after which another partition gets its new replicas regardless: 10 s.
pub const CATCH_UP_WAIT_TICKS_MAX: u32 = 100;

/// Size of one part of a segment transfer. A device writes it in 1 ms, and it occupies memory while
/// its request is served.
pub const COPY_PART_BYTES: u64 = 1 << 20;

/// Parts per second of a throttled reassignment. Each part is sent in one burst, and a transfer
/// that receives nothing for 30 s is aborted.
pub const THROTTLED_PARTS_PER_SECOND: u64 = 8;

/// Raft ticks until a missing part is requested again.
pub const COPY_TICKS_MAX: u32 = 5;

/// Raft ticks until a stalled transfer is aborted: 30 s, in which the leader has sent its snapshot
/// 15 times.
pub const COPY_IDLE_TICKS_MAX: u32 = 300;

/// Raft ticks that a node may be silent before its partitions elect new leaders: half a second. A
/// busy disk stalls a shard for less, and a broken connection is noticed at once.
pub const LINK_SILENT_TICKS_MAX: u32 = 5;

/// After its connection broke, a node counts as live again once it has sent messages in this many
/// ticks, at most one apart. Otherwise a delayed message would revive it for half a second.
pub const LINK_RECOVERY_TICKS: u32 = 2;

/// Delay between the campaigns of successive replicas: a vote takes two messages and a synced
/// write.
pub const CAMPAIGN_STEP_MS: u64 = 50;

/// Delay before a replica campaigns again; doubled each time.
pub const CAMPAIGN_RETRY_MS: u64 = 100;

/// Campaign delay when a leader may already exist. A leader announces itself as soon as it sees a
/// node.
pub const CAMPAIGN_LATE_MS: u64 = 200;

/// Campaign retries before a replica falls back to Raft's election timeout: 1.5 s in all.
pub const CAMPAIGN_TRIES_MAX: u32 = 3;

/// Campaigns that a node runs at a time. Their messages take a node about 20 ms of CPU time, so that
/// one with a tenth of a core still answers well within the election timeout.
pub(crate) const CAMPAIGNS_MAX: usize = 256;

/// Raft ticks after which a campaign no longer counts towards that limit: an election timeout.
pub(crate) const CAMPAIGN_TICKS_MAX: u32 = 10;

/// Idle Raft ticks until a group quiesces, unless it was woken only for appends.
pub const QUIESCE_TICKS: u32 = 15;

/// The ticks after an append or an election, for a group that could not quiesce with its commit. A
/// round of heartbeats costs twice as many messages as quiescing does.
pub(crate) const QUIESCE_SOON_TICKS: u32 = 2;

/// How long a new commit index waits for an append that carries it. Consumers that read from a
/// follower see a record that much later.
pub(crate) const COMMIT_DELAY_MS: u64 = 10;

/// A partition whose last two appends were less than this apart expects the next one as soon. With
/// longer gaps, its ticks would cost more than the notices that it saves.
pub(crate) const APPEND_EXPECTED_MS: u64 = RAFT_TICK_MS;

/// Timeout of a leadership transfer. Clients wait as long.
pub const LEADER_TRANSFER_MS_MAX: u64 = 1_500;

/// How long a message for a partition that this node does not know yet is buffered.
pub const EARLY_MS_MAX: u64 = 1_000;

/// Most buffered messages, of about 100 bytes each: the vote requests of as many new partitions.
pub const EARLY_MESSAGES_MAX: usize = 20_000;

/// Names for a partition's directory that are skipped because the disk cannot tell whether they
/// exist.
pub const LOOKUP_ERRORS_MAX: u32 = 64;

/// The default of `replica.lag.time.max.ms`.
pub const LAG_MS_MAX: u64 = 30_000;

/// Offsets from the first to the last record of a mirrored batch, and of small batches that share
/// an entry.
pub const ENTRY_OFFSETS_MAX: i64 = 1 << 29;

/// Offsets that one entry may skip. With [`ENTRY_OFFSETS_MAX`] that fits the 31 bits of a segment's
/// indexes.
pub const MIRROR_GAP_MAX: u32 = 1 << 30;

/// Offsets that a mirror may skip at once: 8,192 empty batches, and a segment for each.
pub const MIRROR_JUMP_MAX: i64 = 1 << 43;

/// How long the journal may make no progress until its disk counts as hung. With an election,
/// writes resume within 10 s.
pub const DISK_HUNG_MS: u64 = 4_000;

/// A journal write is late after this long: a hundred times what a busy disk usually needs.
pub const DISK_LATE_MS: u64 = 400;

/// The rate at which a healthy disk syncs a large bulk job at least: 20 MB/s.
pub(crate) const DISK_BYTES_PER_MS_MIN: u64 = 20_000;

/// A disk counts as slow once it has been late for this much longer than it has been on time.
pub const DISK_STRAIN_MS_MAX: u64 = 8_000;

/// Most time that counts between two disk checks. Any excess is taken as a pause of the process.
pub const DISK_CHECK_GAP_MS_MAX: u64 = 500;

/// How long a disk counts as slow after it was, so that leaders do not move back and forth.
pub const SLOW_FOR_MS: u64 = 15_000;

/// How long a disk counts as failing after a write has failed.
pub const FAILING_FOR_MS: u64 = 3_000;

/// The pause before another attempt to rebuild a derived file, which scans its segment.
pub(crate) const REBUILD_RETRY_MS: u64 = 60_000;

/// How often one read is repeated after a rebuild: once for each of the segments that it may span.
pub(crate) const REBUILDS_PER_READ_MAX: usize = 10_000;

/// The pause after a failed checkpoint.
pub const CHECKPOINT_RETRY_MS: u64 = 500;

/// The first and the longest delay between two leadership transfers of a damaged replica.
pub const CORRUPT_LEADER_MS_MIN: u64 = 2_000;
/// See [`CORRUPT_LEADER_MS_MIN`].
pub const CORRUPT_LEADER_MS_MAX: u64 = 300_000;

/// How long no entry is cached after a failed write to the write cache, as on a full disk.
pub(crate) const CACHE_RETRY_MS: u64 = 1_000;

/// The window of write caching if `flush.ms` is not set. It covers the stalls of a healthy disk.
pub(crate) const CACHE_WINDOW_MS: u64 = 1_000;

/// Bytes that one replica may have cached in its segment before the journal refers to them. One sync
/// has to write them, and the disk's other writes wait behind it.
pub(crate) const CACHED_IN_FILE_BYTES_MAX: u64 = 64 << 20;

/// How long a cached entry may have waited for its sync before replicated partitions stop caching
/// bursts: half an election timeout. A vote is stored only after the entries before it.
pub(crate) const CACHED_LAG_MS_MAX: u64 = 500;

/// Bytes that all replicas together may have cached. A start after `kill -9` reads and syncs them.
pub(crate) const CACHED_BYTES_MAX: u64 = 1 << 30;

/// Cached bytes that the journal may refer to without a checkpoint, as a multiple of its own size. A
/// checkpoint has to sync all that is cached, and the next ones arrive meanwhile.
pub(crate) const CACHED_RINGS_MAX: u64 = 8;
