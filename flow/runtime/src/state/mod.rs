//! A job's state. The changelog topic is the source of truth, and RocksDB is a local copy of it.

pub mod changelog;
pub mod compacted;
pub mod follower;
pub mod groups;
pub mod manifest;
pub(crate) mod owner;
pub mod tables;
mod tail;
