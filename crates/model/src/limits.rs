//! The limits of this crate.

/// Longest topic name: a directory name of 255 bytes less `-` and a partition number of 5 digits.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Maximum uncompressed size of a batch: as much as a client's own buffer can hold. A batch is
/// walked as a stream, so this bounds time (a second or two), not memory. The size of one record is
/// limited by the setting `max.decompressed.message.bytes`.
pub const UNCOMPRESSED_BATCH_BYTES_MAX: u64 = 1 << 31;

/// Maximum uncompressed size of a batch whose compressed data declares less than this. Validating
/// that much takes 10 to 20 ms. Data that declares more may expand to its declared size.
pub const UNDECLARED_UNCOMPRESSED_BYTES_MAX: u64 = 16 << 20;

/// Maximum uncompressed size of one raw snappy block, which is also the memory needed to read it.
/// librdkafka sends a whole batch as one block, and accepts at most 100 MB by default.
pub const SNAPPY_BLOCK_BYTES_MAX: usize = 256 << 20;

/// Pooled zstd decoders per thread. Batches are decoded sequentially, but two readers may be open
/// at once.
pub const ZSTD_SPARE_DECODERS: usize = 2;

/// Maximum memory of a pooled zstd decoder; larger ones are dropped. Level 19 uses 8 MiB windows,
/// and the decoder needs twice that.
pub const ZSTD_SPARE_BYTES_MAX: usize = 17 << 20;

/// Largest zstd window accepted: 2^27 = 128 MiB, which level 22 uses and every decoder accepts by
/// default.
pub const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// Longest key that compaction loads and compares: eight times Kafka's default message size limit.
/// Records with a longer key are always kept.
pub const COMPACTED_KEY_BYTES_MAX: usize = 8 << 20;
