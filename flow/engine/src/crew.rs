//! The threads of a job: the one that calls the engine, and helpers that last as long as it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rayon::{ThreadPool, ThreadPoolBuilder};

/// Expressions are evaluated recursively, as on the job's own thread.
const STACK_BYTES: usize = 32 << 20;

/// Runs work on all threads of a job. Each call returns when all of them have finished, so nothing
/// is in flight between calls. A panic on any thread continues on the caller's.
pub struct Crew {
    /// All threads but the caller's, which has the number 0.
    helpers: Option<ThreadPool>,
}

/// A panic ends the job, so nothing reads what it has left behind.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Crew {
    pub(crate) fn start(threads: usize) -> Result<Self, String> {
        let helpers = (threads > 1).then(|| {
            ThreadPoolBuilder::new()
                .num_threads(threads - 1)
                .thread_name(|index| format!("job-{}", index + 1))
                .stack_size(STACK_BYTES)
                .build()
        });
        let helpers = helpers.transpose();
        Ok(Self {
            helpers: helpers.map_err(|cause| format!("cannot start a thread: {cause}"))?,
        })
    }

    /// Returns the number of threads, the caller's included.
    pub fn size(&self) -> usize {
        1 + (self.helpers.as_ref()).map_or(0, ThreadPool::current_num_threads)
    }

    /// Calls `work` with each of `owned` on the thread of the same number.
    pub(crate) fn each<T: Send>(&self, owned: &mut [T], work: impl Fn(&mut T) + Sync) {
        assert_eq!(owned.len(), self.size(), "each thread owns one");
        let owned = Vec::from_iter(owned.iter_mut().map(Mutex::new));
        self.on_all(&|thread| work(&mut lock(&owned[thread])));
    }

    fn on_all(&self, work: &(dyn Fn(usize) + Sync)) {
        let Some(helpers) = &self.helpers else {
            return work(0);
        };
        helpers.in_place_scope(|scope| {
            scope.spawn_broadcast(|_, thread| work(thread.index() + 1));
            work(0);
        });
    }

    /// Returns the result of `work` for each task, in their order. A thread takes the next task when
    /// it is free, and does it with the one of `owned` that has its number.
    pub fn share<T: Send, Task: Send, R: Send>(
        &self,
        owned: &mut [T],
        tasks: Vec<Task>,
        work: impl Fn(&mut T, Task) -> R + Sync,
    ) -> Vec<R> {
        let count = tasks.len();
        if count < 2 {
            return Vec::from_iter(tasks.into_iter().map(|task| work(&mut owned[0], task)));
        }
        let mut results = Vec::from_iter(tasks.iter().map(|_| None));
        let queue = Mutex::new(tasks.into_iter().zip(&mut results));
        let next = || lock(&queue).next();
        let mut owned = Vec::from_iter(owned.iter_mut().map(|own| (own, usize::MAX)));
        // The caller waits for a late helper anyway, and has all the work between two calls.
        owned[0].1 = count.div_ceil(self.size());
        self.each(&mut owned, |(own, tasks_max)| {
            for (task, result) in std::iter::from_fn(next).take(*tasks_max) {
                *result = Some(work(own, task));
            }
        });
        results.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::thread;

    use super::*;

    #[test]
    fn each_value_stays_with_its_thread() {
        let (crew, mut seen) = (Crew::start(3).unwrap(), vec![Vec::new(); 3]);
        for _ in 0..20 {
            crew.each(&mut seen, |seen| seen.push(thread::current().id()));
        }
        seen.iter_mut().for_each(Vec::dedup);
        let [first, second, third] = seen.concat()[..] else {
            panic!("{seen:?}");
        };
        assert_eq!(first, thread::current().id());
        assert!(first != second && second != third && first != third);
    }

    #[test]
    fn a_panic_on_any_thread_reaches_the_caller_after_the_others_have_finished() {
        let crew = Crew::start(3).unwrap();
        for failing in 0..3 {
            let mut owned = [0, 1, 2].map(|number| (number, false));
            let work = |(number, is_done): &mut (usize, bool)| {
                assert_ne!(*number, failing);
                *is_done = true;
            };
            assert!(catch_unwind(AssertUnwindSafe(|| crew.each(&mut owned, work))).is_err());
            assert_eq!(owned, [0, 1, 2].map(|number| (number, number != failing)));
        }
    }
}
