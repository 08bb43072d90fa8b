//! The retries that a `LOOKUP` hint asks for. They are kept among the options of the join's table.

use crate::Lookup;

const DELAY: &str = "thalweg.lookup.retry-delay-ms";
const COUNT: &str = "thalweg.lookup.retries";

/// How a key without rows is looked up again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    /// The pause before each retry.
    pub delay_ms: u64,
    /// The most retries after the first lookup.
    pub count: u32,
}

impl Lookup {
    /// Makes it look missing keys up again.
    pub fn set_retry(&mut self, retry: Retry) {
        self.table.options.set(DELAY, retry.delay_ms.to_string());
        self.table.options.set(COUNT, retry.count.to_string());
    }

    /// Returns how it looks missing keys up again, if it does.
    pub fn retry(&self) -> Option<Retry> {
        Some(Retry {
            delay_ms: self.table.options.get(DELAY)?.parse().ok()?,
            count: self.table.options.get(COUNT)?.parse().ok()?,
        })
    }
}
