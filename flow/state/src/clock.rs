//! The worker's clocks. The engine gets the time as an argument.

#![expect(clippy::disallowed_methods, reason = "this is the shell's clock")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Returns the time of the monotonic clock.
pub fn now() -> Instant {
    Instant::now()
}

/// Milliseconds since 1970.
pub fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64)
}

/// `2026-11-22T10:30:00.000Z`
pub fn format_ms(millis: i64) -> String {
    format!(
        "{}Z",
        flow_model::Timestamp::from_millis(millis)
            .civil()
            .format("%Y-%m-%dT%H:%M:%S%.3f")
    )
}
