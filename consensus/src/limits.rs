//! The limits of this crate.

/// The minimum election timeout: 1 s at 100 ms per tick. Each replica and term gets a value of up
/// to twice that.
pub const ELECTION_TICKS: usize = 10;

/// Ticks between heartbeats of a leader.
pub const HEARTBEAT_TICKS: usize = 2;

/// Append messages in flight to one follower: 16 of at most 1 MiB fill a 10 Gbit/s link for 13 ms,
/// an order of magnitude above a synced write.
pub const INFLIGHT_MESSAGES_MAX: usize = 16;

/// Bytes of entries in one append message: the largest group commit of one partition.
pub const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Ticks until a leader resends an unacknowledged snapshot: 2 s is ample for a message and the
/// block that makes it durable.
pub const SNAPSHOT_TICKS_MAX: u32 = 20;

/// Entries that a replica may lack when it becomes a voter or the leader. Entries may be large and
/// a link slow, so a learner's lag has to be short in time as well.
pub const CATCH_UP_ENTRIES_MAX: u64 = 64;

/// Bytes of cached entries that a leader keeps in memory for a follower that is behind the majority.
/// Older ones are read from the log.
pub(crate) const UNSENT_BYTES_MAX: usize = 2 << 20;
