//! Share groups (KIP-932): members of a group read the same partitions, and each record goes to one of them at a time.
//!
//! [`SharePartition`] is what the leader of a partition knows of one group: who has which records, until when, and what became of
//! them. A [`ShareStateShard`] keeps that for the next leader, and a [`ShareGroup`] is who is in the group.

mod coordinator;
mod group;
mod partition;
mod record;
mod runs;
mod snapshots;
mod state;

pub use coordinator::{
    Prune, ShareStateEffects, ShareStateLoader, ShareStateReply, ShareStateShard, Writer,
};
pub use group::{
    ReadTopic, ReadTopics, ShareChange, ShareGroup, Sharer, SharerAbout, SharerCurrent,
};
pub use partition::{
    Acknowledgement, Acquire, Acquired, Seen, SharePartition, ShareRules, Verdict,
};
pub use record::{ShareRecord, ShareUpdate};
pub use state::{Delivered, DeliveryState, ShareChanges, ShareKey, ShareState, StoredShare};
