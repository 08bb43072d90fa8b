//! Committed epochs that the local store has not written yet.
//!
//! A job that is behind commits many large epochs. Written together, they make one table file with
//! one version of each key, which leaves RocksDB far less to compact. After a crash, the changelog
//! supplies them as it does the memtable.

use std::time::{Duration, Instant};

use crate::epoch::Epoch;
use crate::{Position, clock};

/// The memory that sorting takes for each change.
const CHANGE_BYTES: usize = 64;
/// This bounds what a restart after a crash reads again.
const AGE_MAX: Duration = Duration::from_secs(30);

/// The committed epochs that wait to be written to the local store together.
#[derive(Default)]
pub(crate) struct Backlog {
    epochs: Vec<Epoch>,
    /// The changelog position after the last epoch in the backlog.
    pub(crate) position: Option<Position>,
    /// The size of their keys and values.
    pub(crate) bytes: usize,
    changes: usize,
    since: Option<Instant>,
}

impl Backlog {
    pub(crate) fn push(&mut self, epoch: Epoch, position: Option<Position>) {
        for (key, value) in epoch.state() {
            self.bytes += key.len() + value.map_or(0, <[u8]>::len);
            self.changes += 1;
        }
        self.epochs.push(epoch);
        self.position = position.or(self.position.take());
        self.since.get_or_insert_with(clock::now);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.epochs.is_empty()
    }

    /// Whether it is old, or needs more than this much memory. Bytes count twice, which
    /// leaves room for the epoch that crosses the limit.
    pub(crate) fn is_due(&self, memory_bytes_max: usize) -> bool {
        2 * self.bytes + self.changes * CHANGE_BYTES >= memory_bytes_max
            || self.since.is_some_and(|since| since.elapsed() > AGE_MAX)
    }

    /// Returns the changes of all waiting epochs, in the order in which to apply them.
    pub(crate) fn changes(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        // The position is appended.
        let mut all = Vec::with_capacity(self.changes + 1);
        all.extend(self.epochs.iter().flat_map(Epoch::state));
        all
    }
}
