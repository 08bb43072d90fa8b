//! The limits of this crate.

/// Longest topic name: a directory name of 255 bytes less `-` and a partition number of 5 digits.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Most bytes that all records of a compressed batch may have together: what a client's own buffer can hold. A batch
/// is walked as a stream, so this bounds time (a second or two), not memory. How large one record may be is a setting,
/// `max.decompressed.message.bytes`.
pub const PLAIN_BATCH_BYTES_MAX: u64 = 1 << 31;

/// Most bytes that the records of a batch may have in plain form if its compressed data says less: looking at so many takes 10 to
/// 20 ms. Data that says more may have as much as it says.
pub const PLAIN_BYTES_UNSAID_MAX: u64 = 16 << 20;

/// Plain size that one block of raw snappy may announce, and memory that reading it takes: librdkafka sends a whole batch
/// as one block, and takes 100 MB at most unless it is told otherwise.
pub const SNAPPY_BLOCK_BYTES_MAX: usize = 256 << 20;

/// Spare zstd decoders of a thread: batches are decoded one after the other, but a batch may be read
/// while another is.
pub const ZSTD_SPARE_DECODERS: usize = 2;

/// Memory of a spare zstd decoder: those that met a larger window are not kept. Level 19 takes windows of 8 MiB, and the
/// decoder as much twice.
pub const ZSTD_SPARE_BYTES_MAX: usize = 17 << 20;

/// Largest zstd window accepted: 2^27 = 128 MiB, what level 22 asks for and every reader takes without being told.
pub const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// Longest key that compaction compares, and has in memory for that: eight times the largest message that Kafka takes unless
/// it is told otherwise. Records with a longer one all stay.
pub const COMPACTED_KEY_BYTES_MAX: usize = 8 << 20;
