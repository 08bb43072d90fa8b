//! Presents a connector's input, transforms and output as operators, so that it has the same status
//! and metrics as other jobs.

use std::time::Duration;

use crate::job::OperatorStatus;

/// The counts and the load of each step of a connector.
pub(super) struct Graph {
    /// Each with the time spent in it since the last sample.
    steps: Vec<(OperatorStatus, Duration)>,
}

impl Graph {
    pub(super) fn new(names: impl Iterator<Item = String>) -> Self {
        let step = |(index, name): (usize, _)| {
            let status = OperatorStatus {
                name,
                inputs: index.checked_sub(1).into_iter().collect(),
                ..OperatorStatus::default()
            };
            (status, Duration::ZERO)
        };
        Self {
            steps: names.enumerate().map(step).collect(),
        }
    }

    /// Returns the function that counts each record that a transform takes.
    pub(super) fn counter(&mut self) -> impl FnMut(usize, Option<usize>, Duration) {
        |index, outputs, time| {
            let (status, busy) = &mut self.steps[index + 1];
            status.rows_in += 1;
            status.rows_out += outputs.unwrap_or(0) as u64;
            status.bad_records += u64::from(outputs.is_none());
            *busy += time;
        }
    }

    /// Adds time spent waiting for the destination.
    pub(super) fn wrote(&mut self, time: Duration) {
        if let Some((_, busy)) = self.steps.last_mut() {
            *busy += time;
        }
    }

    /// Turns the times of the last `interval` into shares. Steps take turns, so each waits for all
    /// that follow it.
    pub(super) fn sample(&mut self, interval: Duration) {
        let mut downstream = 0.0;
        for (status, busy) in self.steps.iter_mut().rev() {
            status.busy = std::mem::take(busy).div_duration_f64(interval).min(1.0);
            status.back_pressure = downstream;
            downstream = f64::min(downstream + status.busy, 1.0);
        }
    }

    /// Bad records that no transform has refused count for the other system.
    pub(super) fn operators(
        &self,
        [read, written, bad]: [u64; 3],
        is_source: bool,
    ) -> Vec<OperatorStatus> {
        let mut all: Vec<_> = self.steps.iter().map(|(it, _)| it.clone()).collect();
        let others = bad.saturating_sub(all.iter().map(|it| it.bad_records).sum());
        if let [first, .., last] = &mut all[..] {
            (first.rows_in, first.rows_out) = (read, read);
            (last.rows_in, last.rows_out) = (written, written);
            if is_source { first } else { last }.bad_records = others;
        }
        all
    }
}
