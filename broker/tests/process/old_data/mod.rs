//! Upgrades: a data directory of an earlier build opens with every record, committed offset and
//! config.
//!
//! `data/` has directories that earlier releases wrote, after a clean stop and after a kill, each
//! with a dump of what that build served. A broker that was killed while it cached writes has left
//! format 5. To add those of another build:
//! `THALWEG_BIN=<its binary> THALWEG_KEEP_DATA=<name> cargo test -p thalweg-broker --test process old_data`.

mod aging;
mod dump;
mod fill;
mod fixture;
mod formats;
mod growth;
mod objects;
mod opening;
mod records;
mod repair;
pub(crate) mod snapshots;

pub(crate) use self::fixture::*;
