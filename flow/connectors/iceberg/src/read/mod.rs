//! Reads the rows of a snapshot, and those that later snapshots append, from a stored position on.

mod deletes;
mod history;
mod projection;
mod reader;
mod request;
mod scan;
mod selection;
mod sql_types;

pub use reader::{Position, TableReader};
pub use request::Request;
pub use selection::Selection;
pub use sql_types::{Columns, columns};
