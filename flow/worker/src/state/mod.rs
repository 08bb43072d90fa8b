//! A job's state. The changelog topic is the source of truth, and RocksDB is a local copy of it.

mod backlog;
pub mod changelog;
mod claims;
pub(crate) mod compacted;
pub(crate) mod directory;
pub(crate) mod follower;
pub(crate) mod groups;
pub mod manifest;
#[cfg(shared_rocksdb)]
mod older_rocksdb;
pub(crate) mod owner;
mod rocksdb_options;
mod sorting;
mod store;
pub mod tables;
mod tail;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use rocksdb_options::raise_open_files_limit;
pub use store::{Checkpoints, LocalStore};

use crate::Result;

pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("stored types have string keys only")
}

pub(crate) fn from_json<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T> {
    Ok(serde_json::from_slice(bytes).map_err(|cause| format!("cannot decode {what}: {cause}"))?)
}
