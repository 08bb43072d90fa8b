//! Coordinators keep to the epoch that their partition is led in.

use thalweg_model::LeaderEpoch;
use thalweg_model::defect::{self, Defect};

/// Whether a coordinator that began in one epoch is still its partition's, which is led here in that epoch, in another one, or not at
/// all. One that went on in a later epoch would not know what others stored meanwhile.
#[must_use]
pub fn is_kept(since: LeaderEpoch, led_in: Option<LeaderEpoch>) -> bool {
    led_in == Some(since) || defect::is_on(Defect::OldCoordinatorKept)
}
