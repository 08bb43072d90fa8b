//! A data directory that an earlier build wrote opens whole: every record, offset, position and setting.
//!
//! `data/` has two directories that release 0.1.0 wrote, one that was ended cleanly and one that was killed, and for
//! each what that build itself said of it. To add those of another build:
//! `THALWEG_BIN=<its binary> THALWEG_KEEP_DATA=<name> cargo test -p thalweg-broker --test process old_data`.

mod account;
mod aging;
mod fill;
mod fixture;
mod growth;
mod objects;
mod opening;
mod repair;
mod snapshots;

pub(crate) use self::fixture::*;
