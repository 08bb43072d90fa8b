//! What is stored of a partition that a share group reads.

use thalweg_model::{Timestamp, Uuid};

use super::runs::Runs;
use crate::GroupId;

/// A partition as one share group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    /// The group.
    pub group: GroupId,
    /// The topic.
    pub topic: Uuid,
    /// The partition's number.
    pub partition: i32,
}

/// A state with what its coordinator goes by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// Grows when the group is moved: whoever goes by the one before has to read again.
    pub epoch: i32,
    /// The newest epoch of the partition's leader that was heard of; -1 for none.
    pub leader_epoch: i32,
    /// Number of the last snapshot.
    pub snapshot: i32,
    /// Updates since then.
    pub updates: u32,
    /// When the state began.
    pub created_at: Timestamp,
    /// When the last snapshot was written.
    pub written_at: Timestamp,
    /// What the group has read.
    pub share: StoredShare,
}

impl ShareState {
    /// Whether it holds only the offset that the first fetch chose: nothing was acknowledged, and no tool has set it.
    #[must_use]
    pub fn is_initial(&self) -> bool {
        self.epoch == 0 && self.leader_epoch >= 0 && self.snapshot == 0 && self.updates == 0
    }
}

/// How far a record has come, as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// Somebody may have it.
    Available,
    /// A member accepted it.
    Acknowledged,
    /// Nobody gets it any more.
    Archived,
}

/// Neighbouring offsets whose records have come equally far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// How far they have come.
    pub state: DeliveryState,
    /// How often they were delivered.
    pub count: i16,
}

/// What the stored state lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareChanges {
    /// All records below are over.
    pub start: i64,
    /// So many from there on are over, too.
    pub over: u64,
    /// Offsets that have come further.
    pub delivered: Vec<Delivered>,
}

impl DeliveryState {
    /// Kafka's number.
    #[must_use]
    pub fn number(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archived => 4,
        }
    }

    /// The state with this number. Records that were with a member are available again.
    #[must_use]
    pub fn numbered(number: i8) -> Self {
        match number {
            2 => Self::Acknowledged,
            3 | 4 => Self::Archived,
            _ => Self::Available,
        }
    }
}

/// What is stored of a partition that a share group reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredShare {
    /// All records below are over.
    pub start: i64,
    /// So many from there on are over, too.
    pub over: u64,
    /// How far others have come, in order.
    pub delivered: Vec<Delivered>,
}

impl StoredShare {
    /// The state with newer changes.
    #[must_use]
    pub fn with(&self, changes: &ShareChanges) -> Self {
        let mut runs = Runs::default();
        for of in self.delivered.iter().chain(&changes.delivered) {
            runs.set(of.first, of.last, (of.state, of.count));
        }
        runs.forget_below(changes.start);
        let delivered = runs.iter().map(|(first, last, (state, count))| Delivered {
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
