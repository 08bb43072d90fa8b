//! Recognizes the stored groups that only earlier releases have written.

use crate::classic::{ClassicGroup, Phase};

/// Whether a classic group may have been a consumer group, which earlier releases converted when it
/// became empty.
pub(crate) fn may_be_emptied_consumer_group(group: &ClassicGroup) -> bool {
    *group.phase() == Phase::Empty && group.is_consumer_group()
}
