//! The logic of tiered storage (ADR 0021), shared by the broker and the simulator.
//!
//! An [`Uploader`] runs on each partition's leader, and a [`Removal`] for each deleted topic. Each
//! returns one action at a time, and the caller must report its result before requesting the next.

mod garbage;
mod list;
pub mod names;
mod removal;
mod uploader;

pub use list::{List, Object, checksum};
pub use removal::{Removal, RemovalAction};
pub use uploader::{Action, BucketAhead, Retention, Uploader, View};
