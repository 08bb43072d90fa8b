//! Threads that run chains, so that neither the shard nor readers of cold data wait for a module.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use thalweg_platform::platform;
use tokio::sync::oneshot;

/// The threads' nice value, which gives the broker's other threads priority.
const NICENESS: i32 = 10;

/// The delay before a chain's next job, per penalty point of its modules: 250 ms after one call
/// that hit a limit, and a second after four. A module that loops forever thus takes a fortieth of
/// a core, even if one topic after another uses it.
const DELAY_PER_PENALTY: Duration = Duration::from_millis(50);

/// The pause after no thread could be started.
const START_RETRY: Duration = Duration::from_millis(500);

type Work = Box<dyn FnOnce() + Send>;

/// The threads; they start with the first work and live as long as the process.
#[derive(Debug, Default)]
pub(crate) struct Threads {
    queue: Arc<Queue>,
    started: Cell<bool>,
    has_warned: Cell<bool>,
}

/// Identifies a user of the threads, such as a chain. Users are served round-robin, one job each,
/// however many they have queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareId(pub(crate) u64);

#[derive(Default)]
struct Queue {
    jobs: Mutex<Jobs>,
    arrived: Condvar,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Queue")
    }
}

#[derive(Default)]
struct Jobs {
    /// The users with queued jobs, in round-robin order.
    turns: VecDeque<ShareId>,
    by_share: BTreeMap<ShareId, VecDeque<Work>>,
}

impl Threads {
    /// Runs `work` on one of the threads, and returns `None` if it panicked. It waits while no
    /// thread can be started. The job of a chain with penalty points is delayed first.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        share: ShareId,
        penalties: u32,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if penalties > 0 {
            tokio::time::sleep(DELAY_PER_PENALTY * penalties).await;
        }
        while !self.started.get() {
            match start(&self.queue) {
                Ok(()) => self.started.set(true),
                Err(error) => {
                    if !self.has_warned.replace(true) {
                        tracing::warn!(%error, "cannot start a thread for SmartModules; retrying");
                    }
                    tokio::time::sleep(START_RETRY).await;
                }
            }
        }

        let (done, result) = oneshot::channel();
        let work: Work = Box::new(move || {
            // The receiver is dropped when its connection closes.
            let _closed = done.send(work());
        });
        self.queue.put(share, work);
        result.await.ok()
    }
}

/// Starts one thread fewer than there are cores, because the shard thread needs one. Fails only if
/// none can be started.
fn start(queue: &Arc<Queue>) -> std::io::Result<()> {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    for index in 0..processors.saturating_sub(1).max(1) {
        let queue = Arc::clone(queue);
        let builder = thread::Builder::new().name("transform".to_owned());
        let started = builder.spawn(move || {
            if let Err(error) = platform().lower_thread_priority(NICENESS) {
                tracing::debug!(%error, "cannot lower the priority of the SmartModule threads");
            }
            loop {
                let work = queue.take();
                if catch_unwind(AssertUnwindSafe(work)).is_err() {
                    tracing::error!("a transform panicked; its records were not served");
                }
            }
        });
        if index == 0 {
            started?;
        }
    }
    Ok(())
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Jobs> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn put(&self, share: ShareId, work: Work) {
        let mut jobs = self.lock();
        let pending = jobs.by_share.entry(share).or_default();
        pending.push_back(work);
        if pending.len() == 1 {
            jobs.turns.push_back(share);
        }
        drop(jobs);
        self.arrived.notify_one();
    }

    fn take(&self) -> Work {
        let mut jobs = self.lock();
        loop {
            if let Some(share) = jobs.turns.pop_front() {
                let pending = jobs
                    .by_share
                    .get_mut(&share)
                    .expect("a scheduled share has a job");
                let work = pending.pop_front().expect("a scheduled share has a job");
                if pending.is_empty() {
                    jobs.by_share.remove(&share);
                } else {
                    jobs.turns.push_back(share);
                }
                return work;
            }
            jobs = self
                .arrived
                .wait(jobs)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}
