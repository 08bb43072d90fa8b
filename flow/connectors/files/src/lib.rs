//! Local files and S3 as SQL tables, and the connectors s3-source and s3-sink.

pub mod filesystem;
pub mod legacy_csv;
pub mod s3;
pub mod s3_sink;
pub mod s3_source;
