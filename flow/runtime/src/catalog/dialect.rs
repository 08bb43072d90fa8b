//! The dialect with which this process plans jobs. The program provides it, so that this crate need
//! not wait for DataFusion to be compiled.

use std::sync::OnceLock;

use flow_model::dialect::Dialect;

static DIALECT: OnceLock<&'static dyn Dialect> = OnceLock::new();

/// Gives jobs the functions of queries. Call it before any script is planned.
pub fn set_dialect(dialect: &'static dyn Dialect) {
    DIALECT.get_or_init(|| dialect);
}

/// Returns the dialect that was [set](set_dialect).
pub fn dialect() -> Option<&'static dyn Dialect> {
    DIALECT.get().copied()
}
