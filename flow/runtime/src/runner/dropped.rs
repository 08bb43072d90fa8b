//! Counts the rows that a job leaves out of its results, and warns in the log of those, and of rows
//! that it cannot retract.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_state::epoch::Epoch;
use flow_state::{LocalStore, Result, clock};

use crate::connector_file::DroppedTotal;
use crate::job::JobStatus;

/// The shortest time between two warnings.
const INTERVAL: Duration = Duration::from_secs(60);

/// Remembers how many rows were dropped, and what the log has said about them, to limit its warnings.
pub(super) struct DroppedRows {
    job: String,
    /// Those of earlier runs.
    pub(super) before: u64,
    total: DroppedTotal,
    /// The counts of the last warning, and its time.
    reported: Vec<(u64, &'static str)>,
    reported_at: Option<Instant>,
    has_reported_expiry: bool,
}

impl DroppedRows {
    pub(super) fn new(job: &str, store: &Arc<LocalStore>) -> Result<Self> {
        let total = DroppedTotal::restore(store)?;
        Ok(Self {
            job: job.to_owned(),
            before: total.before,
            total,
            reported: Vec::new(),
            reported_at: None,
            has_reported_expiry: false,
        })
    }

    pub(super) fn checkpoint(&mut self, in_this_run: u64, epoch: &mut Epoch) {
        self.total.checkpoint(in_this_run, epoch);
    }

    /// Warns if the counts have grown. The last report of a run does not wait for the interval.
    pub(super) fn report(
        &mut self,
        status: &JobStatus,
        is_last: bool,
        watermarks: impl FnOnce() -> Vec<String>,
    ) {
        self.report_expiry(status);

        let counts = status.dropped();
        let is_due = is_last
            || self
                .reported_at
                .is_none_or(|time| time.elapsed() >= INTERVAL);
        if counts == self.reported || !is_due {
            return;
        }

        let parts: Vec<_> = counts
            .iter()
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        let mut sentences = vec![parts.join(", ")];
        if status.operators.iter().any(|it| it.late_rows > 0) {
            sentences.extend(watermarks());
        }
        tracing::warn!(
            "job '{}' has left out rows since its start: {}",
            self.job,
            sentences.join(". ")
        );
        (self.reported, self.reported_at) = (counts, Some(clock::now()));
    }

    /// Warns once if a time to live may have changed the results.
    fn report_expiry(&mut self, status: &JobStatus) {
        let mut operators = status.operators.iter();
        if let Some(operator) = operators.find(|operator| operator.unmatched_retractions > 0)
            && !std::mem::replace(&mut self.has_reported_expiry, true)
        {
            tracing::warn!(
                "job '{}' got an update or a deletion for a row that is not in the state of its {}. \
                 If that row has expired, the results may still have it; raise table.exec.state.ttl",
                self.job,
                operator.name
            );
        }
    }
}
