//! Settings of one partition's log, as its topic has them.

use crate::limits::WRITE_BEHIND_BYTES;

/// Settings of one partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment that would grow beyond this is closed and a new one begun.
    pub segment_bytes: u32,
    /// `segment.ms`: most time from a segment's first record to one appended; `None` for no bound.
    pub segment_ms: Option<u64>,
    /// `segment.jitter.ms`: up to this much is taken off `segment_ms`, so that partitions do not
    /// all roll at once.
    pub segment_jitter_ms: u64,
    /// `index.interval.bytes`: batches that many bytes apart get an index entry.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a segment whose index would grow beyond this is closed.
    pub segment_index_bytes: u32,
    /// `retention.ms`: `None` keeps records for ever.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`: `None` keeps any number.
    pub retention_bytes: Option<u64>,
    /// Whether `cleanup.policy` has `delete`: without it retention removes nothing.
    pub delete_enabled: bool,
    /// Newest bytes that stay in memory before they go to the segment's file: it gets them in long
    /// stretches, at a checkpoint or when a reader comes for them. 0 writes each entry at once. The
    /// journal has them all the time.
    pub write_behind_bytes: u32,
    /// `producer.id.expiration.ms`: a producer that was silent this long is forgotten.
    pub producer_expiration_ms: u64,
    /// How the log is compacted, if `cleanup.policy` has `compact`.
    pub compaction: Option<CompactionConfig>,
    /// What stays here of a log whose older records are copied elsewhere, if they are.
    pub tiering: Option<TieringConfig>,
}

/// Settings of a log whose older records are copied elsewhere. `retention.ms` and `retention.bytes` are about all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringConfig {
    /// `local.retention.ms`: copied records that are older go from here; `None` keeps them.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`: of copied records no more than this stay here; `None` for any number.
    pub local_retention_bytes: Option<u64>,
}

/// Settings of a log's compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// `delete.retention.ms`: how long a tombstone stays once nothing older of its key is left.
    pub delete_retention_ms: u64,
    /// `min.compaction.lag.ms`: what is younger is not compacted.
    pub min_lag_ms: u64,
    /// `max.compaction.lag.ms`: what is older is compacted soon, however little it is; `None` for no bound.
    pub max_lag_ms: Option<u64>,
    /// `min.cleanable.dirty.ratio`, in thousandths: the part of the log that no pass looked at has to be larger.
    pub min_dirty_permille: u32,
}

impl Default for CompactionConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            delete_retention_ms: 24 * 3600 * 1000,
            min_lag_ms: 0,
            max_lag_ms: None,
            min_dirty_permille: 500,
        }
    }
}

impl LogConfig {
    /// Settings under which no record and no producer expires: those of a log whose topic is not known yet.
    #[must_use]
    pub fn keep_all() -> Self {
        Self {
            delete_enabled: false,
            producer_expiration_ms: u64::MAX,
            ..Self::default()
        }
    }
}

impl Default for LogConfig {
    /// Kafka's defaults, but without a retention limit: only an explicit setting deletes records.
    fn default() -> Self {
        const DAY_MS: u64 = 24 * 3600 * 1000;
        Self {
            segment_bytes: 1 << 30,
            segment_ms: Some(7 * DAY_MS),
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            retention_ms: None,
            retention_bytes: None,
            delete_enabled: true,
            write_behind_bytes: WRITE_BEHIND_BYTES,
            producer_expiration_ms: DAY_MS,
            compaction: None,
            tiering: None,
        }
    }
}
