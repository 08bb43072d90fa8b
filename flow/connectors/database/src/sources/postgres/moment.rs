//! A point in the server's history, at which the catalog was read.

/// The set of transactions that a reading of the catalog has seen.
#[derive(Clone, Default)]
pub(super) struct Moment {
    /// All transactions before this one had ended.
    pub(super) horizon: i64,
    pub(super) next_transaction: i64,
    pub(super) running: Vec<i64>,
    /// All that it has seen committed before this LSN.
    pub(super) lsn: u64,
    /// The stream can reach this LSN without further writes.
    pub(super) flushed_lsn: u64,
    pub(super) timestamp_ms: i64,
}

impl Moment {
    /// The stream has only the lower half of a transaction's id.
    pub(super) fn has_seen(&self, transaction: u32) -> bool {
        let is_earlier = (transaction.wrapping_sub(self.next_transaction as u32) as i32) < 0;
        let is_running = self.running.iter().any(|id| *id as u32 == transaction);
        self.next_transaction > 0 && is_earlier && !is_running
    }
}
