//! A job's state. The changelog topic is the source of truth, and RocksDB is a local copy of it.

pub mod changelog;
pub mod compacted;
pub(crate) mod direct;
pub mod follower;
pub mod groups;
pub(crate) mod held_rows;
pub(crate) mod journal;
pub(crate) mod latest;
pub(crate) mod lineage;
pub mod manifest;
pub(crate) mod marks;
pub(crate) mod matching;
pub(crate) mod owner;
pub(crate) mod pages;
pub(crate) mod pending_reset;
pub(crate) mod savepoints;
pub(crate) mod shape;
pub(crate) mod stand_ins;
pub mod tables;
mod tail;
pub(crate) mod version;
pub(crate) mod written_keys;
