//! Connectors against their real counterparts, which `scripts/setup.sh connectors` installs.
//!
//! `FLOW_KILLS=N` sets how many processes each test of a guarantee kills. The default kills each
//! kind once.

mod cdc;
#[cfg(feature = "query")]
pub(crate) mod cdc_copies;
mod cdc_keys;
mod cdc_tables;
mod cdc_unsent;
mod cdc_values;
mod commands;
mod copying;
mod databases;
pub(crate) mod gate;
mod harmless;
#[cfg(feature = "query")]
pub(crate) mod held_tables;
mod histories;
mod hosted;
mod http;
mod jdbc;
mod jdbc_mysql;
mod jdbc_scans;
mod kafka;
#[cfg(all(feature = "query", feature = "iceberg"))]
mod kafka_connect;
mod messaging;
pub(crate) mod mysql;
mod parquet;
mod pooler;
pub(crate) mod postgres;
pub(crate) mod rig;
pub(crate) mod s3;
mod s3_tables;
mod search;
mod series;

pub(crate) use rig::installed;
