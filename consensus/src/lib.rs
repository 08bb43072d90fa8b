//! Raft groups over the `raft` crate, without I/O. The inputs are proposals, messages and
//! confirmations of writes. The outputs are state to persist, messages to send and the commit
//! index.
//!
//! Types of the `raft` crate never leave this crate.

mod cached;
mod damaged_tail;
mod election;
mod entry;
mod group;
mod leadership;
pub mod limits;
mod members;
mod membership_codec;
mod message;
mod message_codec;
mod pacing;
mod reset;
mod rollback;
mod snapshot;
mod storage;
mod takeover;

pub use entry::{Entry, EntryKind, HardState, Membership};
pub use group::{Group, GroupConfig, GroupState, ProposeError, ReadyNumber, Role, StepError, Work};
pub use members::{ChangeError, MembershipChange};
pub use message::Message;
pub use message_codec::MessageError;
pub use snapshot::Snapshot;
pub use storage::ReadRequest;
