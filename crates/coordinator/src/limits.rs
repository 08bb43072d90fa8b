//! The limits of this crate.

use std::time::Duration;

/// Longest name that the stored formats can hold: their lengths have 15 bits.
pub const NAME_BYTES_MAX: usize = 32_767;

/// Longest client id or static name that a member id can be made of: `-` and a UUID follow.
pub const MEMBER_PREFIX_BYTES_MAX: usize = NAME_BYTES_MAX - 37;

/// Most tombstones in one append. A tombstone is a key of at most 32 KiB group + 249 bytes topic, in
/// practice under 350 bytes: 1000 of them stay far below the 1 MiB limit of a batch.
pub const TOMBSTONES_PER_APPEND_MAX: usize = 1_000;

/// Most member ids of one group that were handed out and not yet used. Each costs about 300 bytes
/// with its timer: 10,000 are 3 MB. A client that asks for more is told that the group is full.
pub const PENDING_MEMBERS_MAX: usize = 10_000;

/// How long a new member that waits for its first generation is kept if it vanished: a client that
/// gave up cannot hold a group for longer than this, as in Kafka.
pub const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Most questions about one transactional id that wait for the end of its transaction. A producer asks one at a time;
/// instances that fence each other may be some more. Each holds up to the partitions it names.
pub const QUESTIONS_WAITING_MAX: usize = 16;

/// How long a question waits for the end of the transaction before. Markers take a few group commits, some
/// milliseconds each; who waits longer is asked to try again, so that no connection stands still.
pub const TRANSACTION_PATIENCE: Duration = Duration::from_secs(1);

/// When a coordinator tries again whose log refused something that has to be there.
pub const TRANSACTION_RETRY: Duration = Duration::from_millis(100);

/// Most updates of a share group's state between two snapshots: with more of them a new coordinator takes longer to read its log.
/// As many as Kafka's default.
pub const SHARE_UPDATES_MAX: u32 = 500;

/// So many records of share groups' states are kept that nobody needs. Each has 100 to 200 bytes: some MB for each partition.
pub const SHARE_RECORDS_KEPT_MAX: i64 = 20_000;
