//! The pauses between the attempts of a connector.

use std::time::Duration;

use crate::values::Span;

/// The first pause after a failure, and the longest to which it doubles.
#[derive(Clone, Copy)]
pub struct Backoff {
    /// The first pause.
    pub min: Duration,
    /// The longest pause.
    pub max: Duration,
}

impl Backoff {
    #[doc(hidden)]
    pub fn new(min: Option<Span>, max: Option<Span>) -> Self {
        let min = Span::or_seconds(min, 1);
        let max = Span::or_seconds(max, 60).max(min);
        Self { min, max }
    }
}
