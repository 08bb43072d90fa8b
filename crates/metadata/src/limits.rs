//! The limits of this crate.

/// Bytes of one record. A setting is the largest: the name of a group, a key and a value of 32 KiB each are 96 KiB.
pub const RECORD_BYTES_MAX: usize = 128 * 1024;

/// Bytes of a setting's value, as in Kafka: what an int16 length can say.
pub const CONFIG_VALUE_BYTES_MAX: usize = 0x7fff;

/// Partitions that one request may add, as in Kafka: one record each, about 60 bytes, so 600 KB in one append.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// Producer ids that a broker takes at once, as in Kafka.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// Nodes that vote on the metadata log: five go on without two, and each more would make every command wait for more.
pub const VOTERS_MAX: usize = 5;

/// Voters that an administrator may choose.
pub const MANUAL_VOTERS_MAX: usize = 9;

/// Bytes of a link's settings, certificates included, so that its record stays below [`RECORD_BYTES_MAX`].
pub const LINK_SETTINGS_BYTES_MAX: usize = 96 * 1024;

/// A source's producer ids from here on are not allocated ones: the schema registry writes with 2^62.
pub const SOURCE_PRODUCER_ID_MAX: i64 = 1 << 61;
