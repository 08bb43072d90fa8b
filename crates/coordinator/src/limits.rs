//! The limits of this crate.

use std::time::Duration;

/// Longest name that the stored formats can hold: their lengths have 15 bits.
pub const NAME_BYTES_MAX: usize = 32_767;

/// Longest client id or group instance id that can prefix a member id: `-` and a UUID follow.
pub const MEMBER_PREFIX_BYTES_MAX: usize = NAME_BYTES_MAX - 37;

/// Most tombstones in one append. A tombstone is a key of at most 32 KiB group + 249 bytes topic,
/// in practice under 350 bytes: 1000 of them stay far below the 1 MiB limit of a batch.
pub const TOMBSTONES_PER_APPEND_MAX: usize = 1_000;

/// Maximum number of member ids per group that were issued but not yet used. Each costs about 300
/// bytes with its timer, so 10,000 take 3 MB. Further joins fail as if the group were full.
pub const PENDING_MEMBERS_MAX: usize = 10_000;

/// How long a new member may wait for its first generation. As in Kafka, this bounds how long a
/// client that has gone away can block a group.
pub const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Maximum number of requests per transactional id that wait for its transaction to complete. A
/// producer sends one at a time; instances that fence each other may add a few. Each request holds
/// at most its list of partitions.
pub const WAITING_REQUESTS_MAX: usize = 16;

/// How long a request waits for the previous transaction to complete. Markers take a few group
/// commits of some milliseconds each. After this time the client gets a retriable error, so that
/// its connection does not stall.
pub const TRANSACTION_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The backoff before the coordinator retries a required append that failed.
pub const TRANSACTION_RETRY: Duration = Duration::from_millis(100);

/// Maximum number of share state updates between two snapshots (Kafka's default). More would slow
/// down coordinator loading.
pub const SHARE_UPDATES_MAX: u32 = 500;

/// Maximum number of obsolete share state records that are retained. Each takes 100 to 200 bytes,
/// so a few MB per partition.
pub const SHARE_RECORDS_KEPT_MAX: i64 = 20_000;
