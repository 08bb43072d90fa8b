//! The decisions of tiered storage (ADR 0021), which the broker and the simulator both carry out.
//!
//! An [`Uploader`] runs on each partition's leader, and a [`Removal`] for each deleted topic. Each returns one action at a time, and
//! must be told its result before it is asked again.

mod garbage;
mod list;
pub mod names;
mod removal;
mod uploader;

pub use list::{List, Object, checksum};
pub use removal::{Removal, RemovalAction};
pub use uploader::{Action, BucketAhead, Retention, Uploader, View};
