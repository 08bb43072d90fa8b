//! Decides when a report is written. An idle job is reported only to show that its process is alive.

use std::time::{Duration, Instant};

use flow_state::clock;

use super::registry::REPORT_INTERVAL;

/// Readers of all releases give up on a report after 15 seconds.
const HEARTBEAT_MS: i64 = 10_000;

/// What was last reported under one key.
#[derive(Default)]
pub(super) struct Pace {
    contents: Vec<u8>,
    checked_at: Option<Instant>,
    heartbeat: i64,
    /// Whether the contents were the same at the last two checks.
    pub(super) is_quiet: bool,
}

impl Pace {
    /// Whether a report with these contents is written now. The heartbeats of a process coincide, so
    /// that they are compressed together.
    pub(super) fn is_due(&mut self, is_urgent: bool, contents: impl FnOnce() -> Vec<u8>) -> bool {
        self.is_due_at((clock::now(), clock::now_ms()), is_urgent, contents)
    }

    fn is_due_at(
        &mut self,
        (now, now_ms): (Instant, i64),
        is_urgent: bool,
        contents: impl FnOnce() -> Vec<u8>,
    ) -> bool {
        let is_forced = std::mem::replace(&mut self.heartbeat, now_ms / HEARTBEAT_MS)
            != self.heartbeat
            || is_urgent;
        if !is_forced && self.checked_at.map_or(Duration::MAX, |at| now - at) < REPORT_INTERVAL {
            return false;
        }
        self.checked_at = Some(now);
        self.is_quiet = std::mem::replace(&mut self.contents, contents()) == self.contents;
        !self.is_quiet || is_forced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_and_heartbeats_are_reported() {
        let (mut pace, start) = (Pace::default(), clock::now());
        let due = (0..35_u8).filter(|second| {
            let now = (
                start + Duration::from_secs((*second).into()),
                i64::from(*second) * 1000,
            );
            pace.is_due_at(now, *second == 21, || vec![(*second).min(5)])
        });
        assert_eq!(Vec::from_iter(due), [0, 2, 4, 6, 10, 20, 21, 30]);
    }
}
