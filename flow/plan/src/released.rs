//! What release 0.4.0 offered to callers that do not describe their connectors.

use crate::{Plan, Table};

impl Plan {
    /// Turns the operators of a script, as the planner made them, into those that run.
    pub fn optimize(&mut self) {
        self.optimize_for(&stores_rows_by_default);
    }
}

/// Whether a sink keeps its rows, if its connector is named as in Flink.
#[doc(hidden)]
pub fn stores_rows_by_default(sink: &Table) -> bool {
    !matches!(sink.options.get("connector"), Some("print" | "blackhole"))
}
