//! The persistent state of a share partition.

use thalweg_model::{Timestamp, Uuid};

use super::runs::Runs;
use crate::GroupId;

/// Identifies a share partition: one partition as consumed by one share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    /// The group.
    pub group: GroupId,
    /// The topic.
    pub topic: Uuid,
    /// The partition's number.
    pub partition: i32,
}

/// A share partition's state, with the share coordinator's epochs and timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// The state epoch. Resetting the offset bumps it, which makes the leader reload the state.
    pub epoch: i32,
    /// The highest leader epoch seen; -1 if none.
    pub leader_epoch: i32,
    /// The epoch of the latest snapshot.
    pub snapshot: i32,
    /// The number of updates since that snapshot.
    pub updates: u32,
    /// When the state was created.
    pub created_at: Timestamp,
    /// When the last snapshot was written.
    pub written_at: Timestamp,
    /// The start offset and delivery states.
    pub share: StoredShare,
}

impl ShareState {
    /// Whether it holds only the offset that the first fetch chose: nothing was acknowledged, and
    /// no tool has set it.
    #[must_use]
    pub fn is_initial(&self) -> bool {
        self.epoch == 0 && self.leader_epoch >= 0 && self.snapshot == 0 && self.updates == 0
    }
}

/// The stored delivery state of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// A member may acquire the record.
    Available,
    /// A member accepted it.
    Acknowledged,
    /// The record is never delivered again.
    Archived,
}

/// A range of offsets with the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryRange {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// The delivery state.
    pub state: DeliveryState,
    /// The delivery count.
    pub count: i16,
}

/// Changes to apply to the stored state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareChanges {
    /// The start offset: all records below it are complete.
    pub start: i64,
    /// The number of complete records at or above the start offset.
    pub over: u64,
    /// The ranges whose state has changed.
    pub delivered: Vec<DeliveryRange>,
}

impl DeliveryState {
    /// Kafka's code for the state.
    #[must_use]
    pub fn code(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archived => 4,
        }
    }

    /// Decodes Kafka's code. Acquired records become available again.
    #[must_use]
    pub fn from_code(number: i8) -> Self {
        match number {
            2 => Self::Acknowledged,
            3 | 4 => Self::Archived,
            _ => Self::Available,
        }
    }
}

/// The stored delivery progress of a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredShare {
    /// The start offset: all records below it are complete.
    pub start: i64,
    /// The number of complete records at or above the start offset.
    pub over: u64,
    /// The states of the records from the start offset on, in offset order.
    pub delivered: Vec<DeliveryRange>,
}

impl StoredShare {
    /// Returns the state with the changes applied.
    #[must_use]
    pub fn with_changes(&self, changes: &ShareChanges) -> Self {
        let mut runs = Runs::default();
        for range in self.delivered.iter().chain(&changes.delivered) {
            runs.set(range.first, range.last, (range.state, range.count));
        }
        runs.remove_below(changes.start);
        let delivered = runs
            .iter()
            .map(|(first, last, (state, count))| DeliveryRange {
                first,
                last,
                state: *state,
                count: *count,
            });
        Self {
            start: changes.start,
            over: changes.over,
            delivered: delivered.collect(),
        }
    }
}
