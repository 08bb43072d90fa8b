//! The broker's clocks: the only place that reads the time from the operating system.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use thalweg_cluster::majority_time::Verdict;
use thalweg_model::{Now, Tick, Timestamp};

/// The clock counts as confirmed if the time of expiry is this close to it.
const CONFIRMED_MS_MAX: u64 = 600_000;

/// Monotonic time since the process began, and wall-clock time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
    /// The cluster's verdict on the system's clock. All copies share it until the process ends.
    verdict: &'static Mutex<Verdict>,
}

impl Clock {
    #[expect(clippy::disallowed_methods, reason = "this is the shell's clock")]
    pub(crate) fn start() -> Self {
        Self {
            start: Instant::now(),
            verdict: Box::leak(Box::new(Mutex::new(Verdict::Alone))),
        }
    }

    /// The current time, which is that of the majority of nodes if the system's clock is wrong.
    pub(crate) fn now(&self) -> Now {
        let system = self.system();
        self.verdict().correct(system)
    }

    /// The time by which stored data expires. It is never ahead of the majority's.
    pub(crate) fn for_expiry(&self) -> Now {
        let system = self.system();
        self.verdict().for_expiry(system)
    }

    /// The time for work that both expires data and records when it did, unless it is in doubt.
    pub(crate) fn confirmed(&self) -> Option<Now> {
        let expiry = self.for_expiry();
        (expiry.wall.0.abs_diff(self.now().wall.0) <= CONFIRMED_MS_MAX).then_some(expiry)
    }

    pub(crate) fn set_verdict(&self, verdict: Verdict) {
        *self.verdict() = verdict;
    }

    fn verdict(&self) -> MutexGuard<'_, Verdict> {
        self.verdict.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The uncorrected time of the operating system.
    pub(crate) fn system(&self) -> Now {
        Now {
            tick: self.tick(),
            wall: Self::wall(),
        }
    }

    pub(crate) fn tick(&self) -> Tick {
        Tick(u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Converts a tick to a Tokio instant.
    pub(crate) fn instant(&self, tick: Tick) -> tokio::time::Instant {
        tokio::time::Instant::from_std(self.start + Duration::from_micros(tick.0))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the shell's clock")]
    fn wall() -> Timestamp {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}
