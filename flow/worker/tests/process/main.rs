//! `thalweg-flow` and a real broker as processes.
//!
//! The broker is `THALWEG_BIN`, or `debug/thalweg` in the target directory. With `KAFKA_CLASSPATH`
//! it is Apache Kafka.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests fail by panicking, and have time limits"
)]

mod aws;
mod binlog_json;
mod broker;
mod cache;
mod changes;
mod client;
mod commands;
mod compacted;
mod connectors;
mod credentials;
#[cfg(feature = "query")]
mod crossings;
mod dataflows;
mod debezium;
#[cfg(feature = "query")]
mod dev;
#[cfg(feature = "query")]
mod dialect;
mod event_time;
mod example;
mod faker;
mod fan_out;
mod files;
mod flink;
mod flink_functions;
#[cfg(all(feature = "query", feature = "iceberg"))]
mod guide;
mod handover;
mod harness;
mod http;
#[cfg(feature = "iceberg")]
mod iceberg;
mod kafka;
mod legacy_csv;
mod mock;
#[path = "../../../../smartmodule-host/tests/host/cache.rs"]
mod module_cache;
mod no_transactions;
mod operators;
mod other_clusters;
mod random_edits;
mod recovery;
mod registry;
mod remedies;
#[cfg(feature = "iceberg")]
mod replicas;
mod sales;
mod secured;
#[cfg(feature = "query")]
mod serving;
#[cfg(feature = "query")]
mod shell;
mod shop;
#[cfg(feature = "query")]
mod sql_tests;
mod sql_tools;
mod standbys;
#[cfg(feature = "query")]
mod statements;
#[cfg(all(feature = "query", feature = "iceberg"))]
mod teams;
mod threads;
mod tools;
#[cfg(feature = "query")]
mod topic_scans;
#[cfg(feature = "query")]
mod topic_tables;
mod totals;
mod transactions;
mod upgrade;
#[cfg(feature = "query")]
mod upgraded_pool;
mod workers;
