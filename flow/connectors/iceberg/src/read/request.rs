//! What a reader is asked to read of a table.

use flow_model::Field;
use iceberg::TableIdent;

use super::Selection;

/// What is read.
pub struct Request {
    /// The table.
    pub ident: TableIdent,
    /// Its snapshots.
    pub selection: Selection,
    /// Its columns, with the types that they should have.
    pub fields: Vec<Field>,
    /// The limit for the keys of equality deletes.
    pub memory_bytes: usize,
}
