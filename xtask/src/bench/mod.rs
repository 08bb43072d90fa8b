//! `cargo xtask bench`: Apache Kafka and Thalweg alternately, under the same unmodified load.
//!
//! Within a scenario all systems stay up, warmed by one run that does not count; then every round
//! gives each of them the same load, and the file system is synced between runs, so that none pays
//! for the one before it. Ratios are taken within a round and reported as medians.

mod cluster;
mod comparison;
mod deployment;
mod device;
mod environment;
mod first_produce;
mod generator;
mod link;
mod measure;
mod memory;
mod mirror_maker;
mod options;
mod page;
mod page_cache;
mod plan;
mod production;
mod replicated;
mod rounds;
mod scale;
mod scenario;
mod statistics;
mod table;
mod thread_cpu;
mod threads;
mod workload;
mod writer;

pub(crate) use cluster::run as run_cluster;
pub(crate) use link::run as run_link;
pub(crate) use plan::run;
pub(crate) use production::run as run_workloads;
pub(crate) use replicated::run as run_replicated;
pub(crate) use scale::run as run_scale;
pub(crate) use threads::run as run_threads;
