//! Exponential backoff between the attempts of an operation.

use std::time::Duration;

/// The first pause after a failure, and the longest to which it doubles.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The first pause.
    pub min: Duration,
    /// The longest pause.
    pub max: Duration,
}

impl Backoff {
    /// Creates a backoff with these bounds.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max }
    }

    /// Returns the pause that follows `previous`, which is zero before the first one.
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.min).min(self.max)
    }

    /// Returns the pause after this many failures in a row.
    pub fn after_failures(self, count: usize) -> Duration {
        (1..count.min(64)).fold(self.after(Duration::ZERO), |pause, _| self.after(pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_between_their_bounds() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        let seconds = [0, 1, 2, 3, 4, usize::MAX].map(|it| backoff.after_failures(it).as_secs());
        assert_eq!(seconds, [1, 1, 2, 4, 5, 5]);
        assert_eq!(backoff.after(Duration::MAX), backoff.max);
    }
}
