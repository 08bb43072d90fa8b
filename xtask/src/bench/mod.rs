//! `cargo xtask bench`: the runner of all benchmarks.
//!
//! A suite starts its systems, measures them in alternating rounds and records one result for each
//! scenario. The report is generated from the recorded results of one build.

mod callgrind;
mod cgroup;
mod command;
mod deployment;
mod device;
mod failover_producer;
mod first_produce;
mod generator;
mod machine;
mod measure;
mod memory;
mod metric;
mod mirror_maker;
mod options;
mod outcome;
mod page_cache;
mod programs;
mod report;
mod results;
mod rounds;
mod scenario;
mod selection;
mod session;
mod slow_syncs;
mod statistics;
mod suites;
mod thread_cpu;
mod workload;

pub(crate) use command::{forwarded_suite, run};
