//! The Iceberg connector, which a build can leave out.

#[cfg(feature = "iceberg")]
pub use flow_iceberg::{
    sql_table::{IcebergConnector, check_catalog, declaration},
    topic::check as check_section,
    topic_job::write_topic,
};

#[cfg(not(feature = "iceberg"))]
pub use crate::without_iceberg::{
    IcebergConnector, check_catalog, check_section, declaration, write_topic,
};
