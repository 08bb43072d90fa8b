//! Polling with a timeout.

use std::time::{Duration, Instant};

use crate::Result;

const INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_millis(20);

#[expect(clippy::disallowed_methods, reason = "processes run in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Calls `attempt` until it returns a value or fails; `None` after the timeout.
///
/// The interval is 1% of the time waited so far: benchmarks can time a start of milliseconds, and
/// a long wait costs little CPU.
pub(crate) fn poll<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<Option<T>>,
) -> Result<Option<T>> {
    let started = now();
    loop {
        let value = attempt()?;
        let waited = started.elapsed();
        if value.is_some() || waited >= timeout {
            return Ok(value);
        }
        std::thread::sleep((waited / 100).clamp(INTERVAL_MIN, INTERVAL_MAX));
    }
}
