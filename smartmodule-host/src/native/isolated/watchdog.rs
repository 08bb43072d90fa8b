//! Measures the CPU time and the memory of the child process while it works.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use thalweg_platform::Usage;

use super::frames::Limit;
use crate::limits::{
    ISOLATED_POLL_INTERVAL, ISOLATED_RUN_FACTOR, isolated_memory_bytes_max, isolated_time_max,
};

/// The work in progress, which one thread reports and another watches.
pub(super) struct Watchdog {
    progress: Mutex<Progress>,
    began: Condvar,
    /// The memory of the process before its first request.
    own_bytes: usize,
}

#[derive(Default)]
struct Progress {
    request: Option<Work>,
    record: Option<Work>,
}

/// A request or a record.
struct Work {
    input_bytes: usize,
    /// The CPU time when the watchdog first saw this work. Most work ends before that, and so costs no
    /// system call.
    seen_at: Option<Duration>,
}

impl Work {
    fn new(input_bytes: usize) -> Self {
        Self {
            input_bytes,
            seen_at: None,
        }
    }

    fn is_over(&mut self, now: Duration, factor: u32) -> bool {
        now - *self.seen_at.get_or_insert(now) > isolated_time_max(self.input_bytes) * factor
    }
}

impl Watchdog {
    pub(super) fn new() -> Self {
        Self {
            progress: Mutex::default(),
            began: Condvar::new(),
            own_bytes: anonymous_bytes(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin_request(&self, input_bytes: usize) {
        self.progress().request = Some(Work::new(input_bytes));
        self.began.notify_one();
    }

    pub(super) fn end_request(&self) {
        self.progress().request = None;
    }

    /// Runs the work for one record, or for the parameters.
    pub(super) fn guard<T>(&self, input_bytes: usize, work: impl FnOnce() -> T) -> T {
        self.progress().record = Some(Work::new(input_bytes));
        let result = work();
        self.progress().record = None;
        result
    }

    /// Waits until a record exceeds a limit. That record then never gets its answer.
    pub(super) fn watch(&self, stop: fn(Limit) -> !) -> ! {
        loop {
            std::thread::sleep(ISOLATED_POLL_INTERVAL);
            let progress = self
                .began
                .wait_while(self.progress(), |it| it.request.is_none());
            let mut progress = progress.unwrap_or_else(PoisonError::into_inner);
            let Progress {
                request: Some(request),
                record: Some(record),
            } = &mut *progress
            else {
                continue;
            };
            let now = clock_gettime(ClockId::ProcessCPUTime).try_into();
            let now = now.unwrap_or_default();
            // The records of the request are in memory too.
            let allowed = isolated_memory_bytes_max(record.input_bytes)
                .saturating_add(self.own_bytes + 2 * request.input_bytes);
            if anonymous_bytes() > allowed {
                stop(Limit::Memory);
            } else if record.is_over(now, 1) {
                stop(Limit::Time);
            } else if request.is_over(now, ISOLATED_RUN_FACTOR) {
                stop(Limit::RunTime);
            }
        }
    }
}

/// The resident memory of this process, without the pages of its executable.
fn anonymous_bytes() -> usize {
    usize::try_from(Usage::own().anonymous_bytes).unwrap_or(usize::MAX)
}
