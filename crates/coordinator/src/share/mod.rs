//! Share groups (KIP-932): members of a group read the same partitions, and each record goes to one
//! of them at a time.
//!
//! [`SharePartition`] is a partition leader's state for one group: acquisition locks and delivery
//! states. A [`ShareStateShard`] persists that state for the next leader, and a [`ShareGroup`]
//! holds the membership.

mod coordinator;
mod group;
mod partition;
mod record;
mod runs;
mod snapshots;
mod state;

pub use coordinator::{
    Prune, ShareStateEffects, ShareStateLoader, ShareStateReply, ShareStateShard, WriterEpochs,
};
pub use group::{
    InitializedTopic, InitializedTopics, ShareAssignment, ShareChange, ShareGroup, ShareMember,
    ShareMemberMetadata,
};
pub use partition::{
    AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, DeadLetter, DeadLetterCause,
    ScannedRange, SharePartition, SharePartitionConfig,
};
pub use record::{ShareRecord, ShareUpdate};
pub use state::{DeliveryRange, DeliveryState, ShareChanges, ShareKey, ShareState, StoredShare};
