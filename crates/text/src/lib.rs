//! Reads what people write in files and options. Both programs use this crate, so each notation has
//! one parser.

pub mod csv;
pub mod duration;
pub mod encoding;
pub mod properties;
pub mod size;
