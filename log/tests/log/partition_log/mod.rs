//! The log of one partition, on the real disk and on the simulated one.

mod adopted;
mod append_read;
mod checkpoints;
mod compaction;
mod fixture;
mod full_disk;
mod kafka_files;
mod mirror;
mod power_cuts;
mod producer_rules;
mod range_writes;
mod rebuilds;
mod recovery;
mod retention;
mod salvage;
mod segment_transfer;
mod snapshots;
mod tier;
mod times;
mod transactions;
mod truncation;
