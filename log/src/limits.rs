//! The limits of this crate, each with its rationale.

use std::time::Duration;

/// Buffers in one vectored write: Linux's `IOV_MAX`. More need another call.
pub const WRITE_PIECES_MAX: usize = 1024;

/// Threads that sync the files of many partitions: on ext4 eight take a thirteenth of the time of
/// one, and more are no faster.
pub(crate) const SYNC_THREADS_MAX: usize = 8;

/// How long such a thread waits for more work before it ends, so that an idle node has none.
pub(crate) const SYNC_THREAD_IDLE: Duration = Duration::from_secs(5);

/// Its stack. It only makes system calls, and stacks count towards the limit on data size.
pub(crate) const SYNC_THREAD_STACK_BYTES: usize = 128 << 10;

/// Direct-write buffers of at least this size use huge pages, so at least a quarter of a page is
/// used.
pub const HUGE_FROM_BYTES: usize = 512 << 10;

/// The huge page size of processors with 4 KiB pages.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// The descriptors up to which files get a larger share of `ulimit -n`.
pub const OPEN_FILES_MAX: usize = 4096;

/// The most segment files in a shard's cache; a low `ulimit -n` allows fewer. A written file has to be
/// synced before it leaves the cache, so all active segments of a large node should fit.
pub(crate) const CACHED_FILES_MAX: usize = 32_768;

/// The most bytes of a partition, beyond one batch, that a read copies into memory when it cannot
/// keep the file open. The shard waits for the disk about as long as for a batch header.
pub const COPIED_READ_BYTES_MAX: u64 = 64 << 10;

/// Bytes that a partition buffers before writing to its segment. One write of 512 KiB costs a third
/// less than two of 256 KiB. 1 MiB would be slightly cheaper still, but would delay journal blocks at
/// the device.
pub const WRITE_BEHIND_BYTES: u32 = 512 << 10;

/// The places within those 512 KiB at which the range writes of different logs end. They are 32 KiB
/// apart, so that a write still fills a few large folios.
pub(crate) const WRITE_PHASES: u64 = 16;

/// The shortest range write whose write-back starts at once. Shorter ones wait for the checkpoint,
/// because the device would get their last page again and again.
pub(crate) const WRITE_BACK_BYTES_MIN: u64 = 64 << 10;

/// The size from which a segment that gets long writes is preallocated.
pub(crate) const RESERVED_FROM_BYTES: u64 = 1 << 20;

/// The most that is preallocated behind a segment's end. An extent of this size keeps a later read
/// sequential.
pub(crate) const RESERVED_BYTES_MAX: u64 = 16 << 20;

/// The most segments that one bulk write syncs. A log that has rolled more often since its last
/// checkpoint or bulk write uses the journal.
pub(crate) const UNNAMED_SEGMENTS_MAX: usize = 4;

/// The size of a chunk of the write cache. A larger entry is acknowledged only once it is synced.
pub(crate) const CACHE_CHUNK_BYTES: usize = 4 << 20;

/// The chunks of the write cache. Their 24 MiB equal what a shard can hold for its segments before
/// appends pause.
pub(crate) const CACHE_CHUNKS: usize = 6;

/// Largest segment: Kafka's positions are signed 32-bit numbers.
pub const SEGMENT_BYTES_MAX: u32 = i32::MAX.unsigned_abs();

/// Most offsets between a segment's base and its last record: the indexes hold 31 bits.
pub const SEGMENT_OFFSETS_MAX: i64 = 0x7fff_ffff;

/// Bytes read at a time when headers are walked: one page, 67 headers of the smallest batches.
pub const SCAN_BUFFER_BYTES: usize = 4096;

/// A binary search reads its remaining range at once when it is this small: copying a page costs
/// less than a system call.
pub(crate) const SEARCH_WINDOW_BYTES: usize = 4096;

/// Entry records kept in memory and in the manifest before they are written to a segment's `.raft`
/// file: 128 x 44 bytes = 5.6 KiB per busy partition. This saves one sync at most checkpoints.
pub const UNSAVED_ENTRIES_MAX: usize = 128;

/// Index entries buffered before they are written: 512 x (8 + 12) bytes = 10 KiB per active
/// segment. After a crash the range they cover (2 MiB of batches at the default interval) has no
/// index, and lookups scan its batch headers.
pub const UNSAVED_INDEX_ENTRIES_MAX: usize = 512;

/// Batches remembered per producer to detect duplicates. A client has at most five in flight.
pub const RECENT_BATCHES: usize = 5;

/// Producer states that any log may store in the manifest: 8 x 160 bytes. An idle log with more
/// has a snapshot file.
pub const INLINE_PRODUCERS_MAX: usize = 8;

/// The producer states that all busy logs with more than that may store in the manifest together:
/// 8,192 x 146 bytes = 1.2 MB. A start reads up to eight times as much.
pub const BUSY_PRODUCERS_MAX: usize = 8_192;

/// Bytes appended since the last producer snapshot before a checkpoint writes another. The next
/// start scans the batch headers in that range.
pub const SNAPSHOT_INTERVAL_BYTES: u64 = 256 << 10;

/// The default limit of producer states: 100,000 x 350 bytes = 35 MB. A broker derives its own from
/// its memory.
pub const PRODUCERS_MAX: usize = 100_000;

/// Largest journal block, 320 x 4 KiB: the largest inline entry (about 1 MiB of batches), the
/// header and table, page padding and some headroom.
pub const BLOCK_BYTES_MAX: usize = 1280 << 10;

/// Buffer size for small blocks, so that an idle node allocates no large buffer.
pub const SMALL_BLOCK_BYTES: usize = 64 << 10;

/// The buffers of written blocks that a journal keeps. More blocks are in flight only while writes
/// are so slow that an allocation does not matter.
pub(crate) const SPARE_BLOCKS_MAX: usize = 2;

/// The slices in which a new chunk of the journal is filled with zeros: 256 KiB each, behind which a
/// block waits for half a millisecond at 500 MB/s.
pub(crate) const CHUNK_SLICES: u64 = 16;

/// Blocks of the journal in flight: four of 64 KiB saturate a device of 1 GB/s at 230 us each; more
/// only adds latency, and more to check after a crash.
pub const BLOCKS_IN_FLIGHT_MAX: usize = 4;

/// Largest payload of one entry in the journal; larger ones go to their segment only.
pub const ENTRY_BYTES_MAX: usize = BLOCK_BYTES_MAX - 4096;

/// Largest entry stored in the journal. Above about this size a second copy costs more than a
/// second sync.
pub const INLINE_ENTRY_BYTES_MAX: usize = 1 << 20;

/// A partition with at least this many bytes in a group commit writes them only to its segment (ADR
/// 0056). The extra sync costs about 0.15 ms of CPU time, as much as a second copy of 256 to 512
/// KiB. A full batch with `batch.size=200000` reaches this.
pub const BULK_BYTES_MIN: usize = 192 << 10;

/// Manifest size below which it is only appended to: rewriting so much takes a millisecond.
pub const MANIFEST_BYTES_MIN: u64 = 1 << 20;

/// How much larger than its content a manifest grows before it is rewritten: each byte of content
/// is then written 1.33 times on average, and a start reads four times what it needs at most.
pub const MANIFEST_SLACK: u64 = 4;

/// Minimum space for a block that must fit in the rest of a chunk. The first blocks after a start
/// hold a hard state and an entry per partition, and this is enough for about 300 partitions.
pub const CONFINED_BLOCK_BYTES_MIN: usize = 64 << 10;

/// Read size for validating stored batches. Larger reads gain nothing, and the first consumer of
/// the data waits for one.
pub const VERIFY_WINDOW_BYTES: usize = 1 << 20;

/// Size of compaction's direct reads: a third faster than half the size, no slower than twice the
/// size, and still in the CPU cache when processed.
pub const COMPACTION_READ_BYTES: usize = 512 << 10;

/// Size of compaction's writes, each of which gets its own checksum: about a millisecond of device
/// time.
pub const COMPACTION_WINDOW_BYTES: usize = 1 << 20;

/// Passes of compaction that a log remembers: over the life of a tombstone one for each sixteenth
/// of it, and some to spare where `delete.retention.ms` was changed.
pub const COMPACTION_PASSES_MAX: usize = 64;

/// Entries in one step of a scrub: 44 KiB of the `.raft` file.
pub const SCRUB_ENTRIES_MAX: u32 = 1_024;

/// Entries of the index of aborted transactions that one call compares with their batches. Each
/// takes two lookups, which may wait for the disk.
pub const ABORTED_CHECKS_MAX: u32 = 16;
