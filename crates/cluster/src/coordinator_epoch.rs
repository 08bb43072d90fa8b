//! Ties a coordinator instance to one leader epoch of its partition.

use thalweg_model::LeaderEpoch;
use thalweg_model::defect::{self, Defect};

/// Whether a coordinator instance is still valid. `led_in` is the epoch in which this node now
/// leads the partition, if it does. In a later epoch, the instance would miss what other leaders
/// stored in between.
#[must_use]
pub fn is_current(loaded_in: LeaderEpoch, led_in: Option<LeaderEpoch>) -> bool {
    led_in == Some(loaded_in) || defect::is_on(Defect::OldCoordinatorKept)
}
