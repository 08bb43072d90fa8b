//! The text log of a run. The same seed gives the same lines.

use std::fmt::Write as _;

use thalweg_model::Tick;

/// The lines of a run. Nothing is formatted unless tracing is enabled.
#[derive(Debug, Default)]
pub struct Trace {
    enabled: bool,
    text: String,
}

impl Trace {
    /// Creates a trace. A disabled one costs nothing.
    #[must_use]
    pub fn new(enabled: bool) -> Self {
        Self {
            enabled,
            text: String::new(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Adds a line.
    pub(crate) fn note(&mut self, at: Tick, line: impl FnOnce() -> String) {
        if self.enabled {
            let (seconds, micros) = (at.0 / 1_000_000, at.0 % 1_000_000);
            writeln!(self.text, "{seconds:>4}.{micros:06} {}", line())
                .expect("writing to a string cannot fail");
        }
    }

    /// All lines.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }
}
