//! The Parquet files of a table: rows with their column bounds, and position deletes.

mod bounds;
mod chunk;
mod column;
mod deletes;
mod metrics;
mod names;
pub(crate) mod packed;
mod parquet_schema;
mod partition;
mod reader;
mod writer;

pub(crate) use deletes::{Positions, read_deletes, write_deletes};
pub(crate) use metrics::Metrics;
pub(crate) use partition::Partition;
pub(crate) use reader::RowReader;
pub(crate) use writer::{Destination, RollingWriter, WrittenFile};

pub(crate) use names::{FileNames, now_ms};
