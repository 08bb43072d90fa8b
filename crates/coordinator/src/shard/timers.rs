//! What is due when.

use crate::{GroupId, MemberId};

pub(super) type Timers = crate::runtime::Timers<Timer>;

/// Something that happens unless it is cancelled or put off.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A member's session ends.
    Session(GroupId, MemberId),
    /// A member of the consumer protocol has not given up what it was to, or one beside it has not joined or fetched.
    Revocation(GroupId, MemberId),
    /// A group stops waiting for joins.
    Join(GroupId),
    /// A group stops waiting for syncs.
    Sync(GroupId),
    /// Offsets and groups are looked at for their age.
    Expiry,
}
