//! Keeps the longest recent steps of the shard thread's tasks. Nothing else runs during a step.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// Shorter steps are not recorded.
const STALL_MIN: Duration = Duration::from_millis(1);

/// A stall is reported for one to two such periods, so that every scraper sees it.
const PERIOD: Duration = Duration::from_secs(60);

/// Reading the CPU clock is a system call, so steps share a reading for this long. The CPU time of a
/// stall may be too high by as much.
const CPU_READING_AGE_MAX: Duration = Duration::from_millis(1);

/// The longest steps of one cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stall {
    /// The elapsed time, which includes waiting for a core or a disk.
    pub(crate) elapsed: Duration,
    pub(crate) cpu: Duration,
}

impl Stall {
    fn include(&mut self, other: Self) {
        self.elapsed = self.elapsed.max(other.elapsed);
        self.cpu = self.cpu.max(other.cpu);
    }
}

#[derive(Debug)]
pub(super) struct Stalls {
    period_end: Instant,
    current: BTreeMap<&'static str, Stall>,
    previous: BTreeMap<&'static str, Stall>,
    cpu: Duration,
    cpu_expires: Instant,
}

impl Stalls {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            period_end: now + PERIOD,
            current: BTreeMap::new(),
            previous: BTreeMap::new(),
            cpu: Duration::ZERO,
            cpu_expires: now,
        }
    }

    pub(super) fn begin_step(&mut self, now: Instant) {
        if now >= self.cpu_expires {
            (self.cpu, self.cpu_expires) = (own_thread_cpu(), now + CPU_READING_AGE_MAX);
        }
    }

    /// Returns the step's cost, without the time for which a long one had no core.
    pub(super) fn end_step(
        &mut self,
        cause: &'static str,
        start: Instant,
        elapsed: Duration,
    ) -> Duration {
        if elapsed < STALL_MIN {
            return elapsed;
        }
        let cpu = own_thread_cpu().saturating_sub(self.cpu).min(elapsed);
        self.advance(start + elapsed);
        self.current
            .entry(cause)
            .or_default()
            .include(Stall { elapsed, cpu });
        cpu
    }

    pub(super) fn longest(&mut self, now: Instant) -> Vec<(&'static str, Stall)> {
        self.advance(now);
        let mut longest = BTreeMap::<_, Stall>::new();
        for (cause, &stall) in self.previous.iter().chain(&self.current) {
            longest.entry(label(cause)).or_default().include(stall);
        }
        if longest.is_empty() {
            longest.insert("none", Stall::default());
        }
        longest.into_iter().collect()
    }

    fn advance(&mut self, now: Instant) {
        while now >= self.period_end {
            self.previous = std::mem::take(&mut self.current);
            self.period_end += PERIOD;
        }
    }
}

/// Shortens the type name of a future to the path of its function. The name of an API stays.
fn label(cause: &str) -> &str {
    let path = cause.split(['<', '{']).next().unwrap_or(cause);
    path.trim_start_matches("thalweg::").trim_end_matches(':')
}

/// CPU time of the calling thread.
#[expect(
    unsafe_code,
    reason = "rustix's wrapper of this call crashes under Valgrind"
)]
pub(crate) fn own_thread_cpu() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: The call only writes to `time`, which outlives it. After a failure, that stays zero.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(
        time.tv_sec.try_into().unwrap_or(0),
        time.tv_nsec.try_into().unwrap_or(0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_step_of_each_cause_is_reported_for_at_least_a_period() {
        let start = Instant::now();
        let mut stalls = Stalls::new(start);
        let task = "thalweg::partition::worker::timer_loop::{{closure}}";
        for (cause, millis) in [("Fetch", 70), ("Fetch", 20), (task, 9), ("Produce", 0)] {
            stalls.end_step(cause, start, Duration::from_millis(millis));
        }
        let longest = stalls.longest(start + PERIOD).into_iter();
        assert_eq!(
            Vec::from_iter(longest.map(|(cause, stall)| (cause, stall.elapsed.as_millis()))),
            [("Fetch", 70), ("partition::worker::timer_loop", 9)]
        );
        assert_eq!(
            stalls.longest(start + 2 * PERIOD),
            [("none", Stall::default())]
        );
    }
}
