//! Reads and writes Apache Iceberg tables.

#[cfg(test)]
mod aws_tests;
pub mod catalog;
mod commit;
mod files;
mod maintain;
pub mod read;
pub mod schema;
#[doc(hidden)]
pub mod sql_table;
pub mod storage;
pub mod topic;
#[doc(hidden)]
pub mod topic_job;
pub mod write;
