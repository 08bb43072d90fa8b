//! A job's local state store, its epochs and its errors.

pub mod allowed_paths;
mod backlog;
mod claims;
pub mod clock;
pub mod cluster;
pub mod directory;
pub mod epoch;
mod error;
mod json;
pub mod log;
mod memory;
pub mod names;
#[cfg(shared_rocksdb)]
mod older_rocksdb;
mod position;
mod prefix_filter;
pub mod quoting;
mod rocksdb_options;
pub mod secrets;
pub mod size;
mod sorting;
mod store;

pub use claims::Claims;
pub use error::{Error, Result};
pub use json::{from_json, to_json};
pub use memory::MemoryBudget;
pub use position::Position;
pub use rocksdb_options::raise_open_files_limit;
pub use store::{Checkpoints, LocalStore};
