//! Flink SQL's types and values, their text forms, and their encoding in state.

pub mod aggregation;
pub mod codec;
pub mod column;
mod data_type;
pub mod decimal;
pub mod dialect;
pub mod exact;
pub mod infinity;
pub mod jsonb;
mod need;
pub mod number;
mod options;
mod print;
mod row;
mod source_type;
pub mod text;
pub mod time;
mod value;
mod zone;

pub use data_type::{DataType, Field};
pub use need::Need;
pub use options::{Options, parse_duration_ms};
pub use print::{print_row, print_value};
pub use row::{Changelog, Kind, Row};
pub use source_type::{SOURCE_TYPE, Scale, SourceType};
pub use time::Timestamp;
pub use value::{Value, sort_as_hash_map};
pub use zone::Zone;
