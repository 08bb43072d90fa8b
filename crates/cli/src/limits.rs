//! The size limits and intervals of the commands.

use std::time::Duration;

/// Uncompressed bytes in one batch; below Kafka's default `max.message.bytes` (1,048,588), with
/// room for headers.
pub(crate) const BATCH_BYTES_MAX: usize = 900_000;

/// Uncompressed bytes collected for one send: a full batch for each of 16 partitions.
pub(crate) const ROUND_BYTES_MAX: usize = 16 * BATCH_BYTES_MAX;

/// Bytes of keyless records sent to one partition before switching to the next; the Java client's
/// batch size.
pub(crate) const STICKY_BYTES: usize = 16 << 10;

/// Lines that are read ahead of what is being sent.
pub(crate) const LINES_AHEAD_MAX: usize = 4096;

/// The longest input line: far above any default `max.message.bytes`, yet small enough for memory.
pub(crate) const LINE_BYTES_MAX: usize = 64 << 20;

/// The group session timeout; above Kafka's minimum of 6 s.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long members have to join again when a group rebalances.
pub(crate) const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
/// A third of the session timeout, so that one heartbeat may be lost.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The auto-commit interval, as in the Java client.
pub(crate) const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// Between two checks for partitions that were added to the consumed topics.
pub(crate) const METADATA_INTERVAL: Duration = Duration::from_secs(5);

/// Enough to keep the disks of several nodes busy, without starving clients.
pub(crate) const REASSIGNMENTS_PER_REQUEST: usize = 50;

/// The interval between progress notices while waiting for reassignments.
pub(crate) const REASSIGNMENT_NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// As many unclean elections as the controller decides at once.
pub(crate) const UNCLEAN_ELECTIONS_PER_REQUEST: usize = 5_000;
