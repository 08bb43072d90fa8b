//! Writes the columns of Parquet files, for the format `parquet`, Iceberg tables and `s3-sink`. Each
//! of them brings its own schema and file properties.

mod column;
pub mod packed;
mod row_group;

pub use column::Column;
pub use row_group::RowGroup;
