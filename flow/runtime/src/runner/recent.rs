//! A job's rates and shares of time, averaged over the last seconds so that input in batches does
//! not make them jump.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::job::{JobStatus, Phase};

const WINDOW: Duration = Duration::from_secs(10);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The figures of a job at one time.
struct Sample {
    at: Instant,
    /// The job's, then each operator's.
    figures: Vec<Figures>,
}

/// A row count and two shares of time, of a job or an operator.
#[derive(Clone, Copy)]
struct Figures {
    rows: u64,
    busy: f64,
    back_pressure: f64,
}

/// The samples of a job since it last began to run, oldest first.
#[derive(Default)]
pub(super) struct Recent(VecDeque<Sample>);

impl Recent {
    /// Sets the rates of `status`, and replaces its shares of time with their averages.
    pub(super) fn average(&mut self, now: Instant, status: &mut JobStatus) {
        let job = Figures {
            rows: status.rows_in,
            busy: 0.0,
            back_pressure: status.back_pressure,
        };
        let operators = status.operators.iter().map(|operator| Figures {
            rows: operator.rows_out,
            busy: operator.busy,
            back_pressure: operator.back_pressure,
        });
        let figures = Vec::from_iter([job].into_iter().chain(operators));
        let has_restarted =
            |last: &Sample| last.figures.len() != figures.len() || last.figures[0].rows > job.rows;
        if status.phase != Phase::Running || self.0.back().is_some_and(has_restarted) {
            self.0.clear();
        }
        if status.phase != Phase::Running {
            return;
        }
        if (self.0.back()).is_none_or(|last| now - last.at >= SAMPLE_INTERVAL) {
            let figures = figures.clone();
            self.0.push_back(Sample { at: now, figures });
        }
        while self.0.get(1).is_some_and(|next| now - next.at >= WINDOW) {
            self.0.pop_front();
        }

        let first = &self.0[0];
        let seconds = (now - first.at).as_secs_f64().max(1.0);
        let rate = |at: usize| figures[at].rows.saturating_sub(first.figures[at].rows) as f64;
        let mean = |at: usize, share: fn(Figures) -> f64| {
            let shares = self.0.iter().map(|sample| share(sample.figures[at]));
            shares.sum::<f64>() / self.0.len() as f64
        };
        status.rows_per_second = rate(0) / seconds;
        status.back_pressure = mean(0, |it| it.back_pressure);
        for (at, operator) in (1..).zip(&mut status.operators) {
            operator.rows_per_second = rate(at) / seconds;
            operator.busy = mean(at, |it| it.busy);
            operator.back_pressure = mean(at, |it| it.back_pressure);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::OperatorStatus;
    use flow_state::clock;

    #[test]
    fn batches_give_a_steady_rate_that_ends_with_the_input_and_starts_over_with_the_job() {
        let (start, mut recent) = (clock::now(), Recent::default());
        let mut rates = |ms, rows_in| {
            let mut status = JobStatus {
                phase: Phase::Running,
                rows_in,
                operators: vec![OperatorStatus {
                    rows_out: rows_in / 2,
                    ..OperatorStatus::default()
                }],
                ..JobStatus::default()
            };
            recent.average(start + Duration::from_millis(ms), &mut status);
            (status.rows_per_second, status.operators[0].rows_per_second)
        };
        for ms in (0..=30_000).step_by(100) {
            let (job, operator) = rates(ms, ms / 1000 * 20);
            assert!(ms < 10_000 || (18.0..22.0).contains(&job), "{job} at {ms}");
            assert_eq!(operator, job / 2.0);
        }
        let idle = (30_100..41_000).step_by(100).map(|ms| rates(ms, 600));
        assert_eq!(idle.last(), Some((0.0, 0.0)));
        rates(41_000, 0);
        assert_eq!(rates(43_000, 100), (50.0, 25.0));
    }
}
