//! Threads that sync several files at once. The file system commits concurrent syncs together, and
//! the block layer merges their cache flushes.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::limits::{SYNC_THREAD_IDLE, SYNC_THREAD_STACK_BYTES, SYNC_THREADS_MAX};

type Task = Box<dyn FnOnce() + Send>;

/// Each call has its own threads, so a bulk write never waits behind a checkpoint. They are kept
/// for the next call, because starting one costs about as much CPU time as a sync.
#[derive(Debug, Default)]
pub(super) struct SyncPool {
    /// The threads that no call is using. Some may have ended.
    idle: Mutex<Vec<Sender<Task>>>,
}

/// The items of one call, which its threads take in order.
struct Work<T> {
    items: Vec<T>,
    action: fn(&T) -> io::Result<()>,
    next: AtomicUsize,
    results: Mutex<Vec<io::Result<()>>>,
}

impl<T> Work<T> {
    fn perform(&self) {
        while let Some(item) = self.items.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            let result = (self.action)(item);
            lock(&self.results).push(result);
        }
    }
}

impl SyncPool {
    /// Runs `action` on all items, and returns the first error once all have ended. The caller
    /// works too, so this succeeds even if no thread can be started.
    pub(super) fn for_each<T: Clone + Send + Sync + 'static>(
        &self,
        items: &[T],
        action: fn(&T) -> io::Result<()>,
    ) -> io::Result<()> {
        if items.len() < 2 {
            return items.iter().try_for_each(action);
        }
        let work = Arc::new(Work {
            items: items.to_vec(),
            action,
            next: AtomicUsize::new(0),
            results: Mutex::new(Vec::with_capacity(items.len())),
        });

        // Nothing is sent: the channel closes with the last task, which wakes the caller once.
        let (running, ended) = channel::<()>();
        let threads: Vec<_> = (1..items.len().min(SYNC_THREADS_MAX))
            .map_while(|_| {
                let (work, running) = (Arc::clone(&work), running.clone());
                self.start(Box::new(move || {
                    work.perform();
                    drop((work, running));
                }))
            })
            .collect();
        drop(running);
        work.perform();
        let _closed = ended.recv();
        lock(&self.idle).extend(threads);

        let results = std::mem::take(&mut *lock(&work.results));
        assert_eq!(results.len(), items.len(), "every sync has returned");
        results.into_iter().collect()
    }

    /// Gives the task to an idle thread or a new one. A thread that is just ending drops it.
    fn start(&self, mut task: Task) -> Option<Sender<Task>> {
        let next_idle = || lock(&self.idle).pop();
        while let Some(thread) = next_idle() {
            match thread.send(task) {
                Ok(()) => return Some(thread),
                Err(unsent) => task = unsent.0,
            }
        }

        let (thread, tasks) = channel::<Task>();
        let started = thread::Builder::new()
            .name("sync".to_owned())
            .stack_size(SYNC_THREAD_STACK_BYTES)
            .spawn(move || {
                task();
                while let Ok(task) = tasks.recv_timeout(SYNC_THREAD_IDLE) {
                    task();
                }
            });
        started.is_ok().then_some(thread)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn syncs_are_in_flight_together_and_ended_threads_are_replaced() {
        let pool = SyncPool::default();
        lock(&pool.idle).push(channel().0);
        let all_in_flight = Arc::new(Barrier::new(SYNC_THREADS_MAX));
        let items = vec![all_in_flight; 2 * SYNC_THREADS_MAX];
        for _ in 0..3 {
            let result = pool.for_each(&items, |barrier| {
                barrier.wait();
                Ok(())
            });
            result.unwrap();
            assert_eq!(lock(&pool.idle).len(), SYNC_THREADS_MAX - 1);
        }
    }

    #[test]
    fn failure_of_any_sync_is_returned_after_all_have_ended() {
        let pool = SyncPool::default();
        for failing in 0..20 {
            let calls = Arc::new(AtomicUsize::new(0));
            let items = Vec::from_iter((0..20).map(|at| (at == failing, Arc::clone(&calls))));
            let result = pool.for_each(&items, |(fails, calls)| {
                calls.fetch_add(1, Ordering::Relaxed);
                if *fails {
                    return Err(io::Error::other("lost"));
                }
                Ok(())
            });
            assert_eq!(result.unwrap_err().to_string(), "lost");
            assert_eq!(calls.load(Ordering::Relaxed), 20);
        }
    }
}
