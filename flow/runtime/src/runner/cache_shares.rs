//! Divides a container's memory for cached state among the jobs of the process.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use flow_state::MemoryBudget;

use crate::catalog::lock;

/// The cached bytes of each job. The container's limit applies to the whole process.
static SIZES: Mutex<Vec<Arc<AtomicUsize>>> = Mutex::new(Vec::new());

/// The part of one job.
pub(super) struct CacheShare {
    size: Arc<AtomicUsize>,
    own_max: usize,
    /// The limit for all jobs together, in a container.
    total_max: Option<usize>,
}

impl CacheShare {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        let (size, own_max) = (Arc::default(), budget.cached_state());
        lock(&SIZES).push(Arc::clone(&size));
        let half = thalweg_client::cgroup::memory_limit()
            .and_then(|it| (it / 2).to_string().parse::<MemoryBudget>().ok());
        Self {
            size,
            own_max,
            total_max: half.map(|it| it.cached_state().max(own_max)),
        }
    }

    /// Notes what the job has cached, and returns how much it may have.
    pub(super) fn limit(&self, bytes: usize) -> usize {
        let Some(total) = self.total_max else {
            return self.own_max;
        };
        self.size.store(bytes, Relaxed);
        let all = lock(&SIZES);
        let others = all.iter().filter(|it| !Arc::ptr_eq(it, &self.size));
        fair_share(total, others.map(|it| it.load(Relaxed)).collect()).min(self.own_max)
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        lock(&SIZES).retain(|it| !Arc::ptr_eq(it, &self.size));
    }
}

/// Returns an equal part of what the smaller of the other jobs leave.
fn fair_share(total: usize, mut others: Vec<usize>) -> usize {
    others.sort_unstable();
    let jobs_left = (2..others.len() + 2).rev();
    others
        .into_iter()
        .zip(jobs_left)
        .fold(total, |left, (size, jobs)| left - size.min(left / jobs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_jobs_share_equally_what_the_small_ones_leave() {
        for (others, expected) in [
            (&[][..], 90),
            (&[0, 10], 80),
            (&[90], 45),
            (&[90, 40], 30),
            (&[80, 0, 10, 0], 40),
        ] {
            assert_eq!(fair_share(90, others.to_vec()), expected, "{others:?}");
        }
    }
}
