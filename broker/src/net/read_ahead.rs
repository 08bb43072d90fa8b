//! Read-ahead for consumers that read from the disk.

use std::os::fd::AsFd;
use std::sync::Arc;

use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::Extent;
use thalweg_platform::{Hint, platform};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::limits::{READ_AHEAD_FETCHES, READ_AHEAD_JOBS};

thread_local! {
    /// Limits the jobs that wait for the disk in this runtime's blocking pool, which has other work
    /// too.
    static JOBS: Arc<Semaphore> = Arc::new(Semaphore::new(READ_AHEAD_JOBS));
}

/// The extents of a response.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    pub(super) extents: Vec<Extent<RealFile>>,
    /// Whether the previous response was read ahead, so that only the last fetch's range is new.
    pub(super) is_continued: bool,
}

/// The running read-ahead of a connection.
#[derive(Debug, Default)]
pub(super) struct ReadAheadJobs(Vec<JoinHandle<()>>);

impl ReadAheadJobs {
    /// Waits for the previous read-ahead and starts this one. So a consumer that is faster than the
    /// disk waits here, and not the shard thread, which reads batch headers for the next fetch. If
    /// other consumers hold all permits, the kernel gets only a hint, and nothing waits for that.
    pub(super) async fn start(&mut self, ahead: ReadAhead) {
        while let Some(job) = self.0.pop() {
            let _cancelled = job.await;
        }

        let skipped = u64::from(ahead.is_continued) * (READ_AHEAD_FETCHES - 1);
        let mut ranges = ahead.extents.into_iter().map(move |extent| {
            let bytes = usize::try_from((READ_AHEAD_FETCHES - skipped) * extent.length);
            let position = extent.position + skipped * extent.length;
            (extent.file, position, bytes.unwrap_or(usize::MAX))
        });

        let per_job = ranges.len().div_ceil(READ_AHEAD_JOBS);
        while ranges.len() > 0 {
            let Ok(permit) = JOBS.with(Arc::clone).try_acquire_owned() else {
                let hint = || ranges.for_each(|(file, at, bytes)| file.prefetch(at, bytes));
                return drop(spawn_blocking(hint));
            };
            let share: Vec<_> = ranges.by_ref().take(per_job).collect();
            self.0.push(spawn_blocking(move || {
                for (file, position, bytes) in share {
                    load(&file, position, bytes);
                }
                drop(permit);
            }));
        }
    }
}

/// Brings a range into the page cache, and waits for the disk. Errors are left to the next read.
pub(super) fn load(file: &RealFile, position: u64, bytes: usize) {
    platform().advise(file.as_fd(), Hint::Load, position, bytes as u64);
}
