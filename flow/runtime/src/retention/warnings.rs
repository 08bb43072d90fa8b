//! The warnings in a job's status, which last as long as their causes.

use std::time::{Duration, Instant};

use flow_state::Result;
use tokio::sync::watch;

const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The checks of a job with many topics take about one part in so many of the time.
const CHECK_SHARE: u32 = 20;
/// Each report repeats the warnings. The log has all of them.
const REPORTED_MAX: usize = 20;

/// The current warnings of one job.
#[derive(Clone, Default)]
pub(crate) struct Warnings(watch::Sender<Vec<String>>);

impl Warnings {
    pub(crate) fn reported(&self) -> Vec<String> {
        let all = self.0.borrow();
        let rest = all.len().saturating_sub(REPORTED_MAX);
        let rest = (rest > 0).then(|| format!("the worker's log has {rest} more warnings"));
        all.iter().take(REPORTED_MAX).cloned().chain(rest).collect()
    }

    /// Takes the result of a check, and returns the pause before the next one. The job itself
    /// reports an outage, during which the warnings stay.
    pub(super) fn update(
        &self,
        job: &str,
        found: Result<Vec<String>>,
        started: Instant,
    ) -> Duration {
        if let Ok(mut found) = found {
            found.sort();
            found.dedup();
            let known = self.0.send_replace(found.clone());
            for warning in found.iter().filter(|it| !known.contains(it)) {
                tracing::warn!("job '{job}': {warning}");
            }
        }
        (started.elapsed() * CHECK_SHARE).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}
