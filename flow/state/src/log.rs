//! Passes the log lines of connectors and operators on to `tracing`.

/// The text that marks a line as a warning.
pub const WARNING: &str = "warning: ";

/// Logs a line of a connector or an operator, which marks a warning in its text.
pub fn relay(line: &str) {
    if line.contains(WARNING) {
        tracing::warn!(target: RELAYED, "{line}");
    } else {
        tracing::info!(target: RELAYED, "{line}");
    }
}

/// The target of events whose text is written as it is.
pub const RELAYED: &str = "flow_relayed";
