//! Reads and writes Apache Iceberg tables.

#[cfg(test)]
mod aws_tests;
pub mod catalog;
mod commit;
mod files;
mod maintain;
mod old_data;
pub mod read;
pub mod schema;
pub mod sql_table;
pub mod storage;
pub mod topic;
pub mod topic_job;
pub mod write;
