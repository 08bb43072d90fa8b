//! Threads that wait for the disk, so that the shard never does.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use thalweg_log::disk::{RealDisk, RealFile};
use thalweg_log::journal::{GrowJob, GrowResult};
use thalweg_log::partition::{LogRemoval, Repair};
use thalweg_replica::limits::{BLOCKS_IN_FLIGHT_MAX, BULK_JOBS_MAX};
use thalweg_replica::{
    BlockJob, BlockWritten, BulkDone, BulkJob, CheckpointJob, Checkpointed, CompactJob, Compacted,
    Copied, CopyJob, RangeWriteJob, RangesWritten,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::compaction::Compactor;
use crate::metrics::BlockTimes;

/// The result of a disk job.
#[derive(Debug)]
pub(crate) enum IoCompletion {
    Block(BlockWritten, BlockTimes),
    Bulk(BulkDone),
    Ranges(RangesWritten),
    Checkpoint(Checkpointed<RealDisk>, Duration),
    Grown(GrowResult<RealDisk>),
    LogRemoved((PathBuf, io::Result<()>)),
    Copied(Box<Copied>),
    Compacted(Box<Compacted<RealDisk>>),
}

/// The job queues of the I/O threads.
#[derive(Clone, Debug)]
pub(crate) struct IoThreads {
    blocks: Arc<Queue<BlockJob<RealDisk>>>,
    bulk: Arc<Queue<BulkJob<RealDisk>>>,
    cache: Arc<Queue<RangeWriteJob<RealDisk>>>,
    segment_writes: Sender<SegmentWrite>,
    background: Sender<BackgroundJob>,
    slow: Sender<SlowJob>,
    pub(crate) compactor: Compactor,
}

/// Writes to segment files that no producer waits for.
#[derive(Debug)]
enum SegmentWrite {
    Ranges(RangeWriteJob<RealDisk>),
    Repair(Repair<RealFile>, oneshot::Sender<io::Result<()>>),
}

#[derive(Debug)]
enum BackgroundJob {
    Checkpoint(Box<CheckpointJob<RealDisk>>),
    Grow(GrowJob<RealDisk>),
}

/// Jobs that can take a long time.
#[derive(Debug)]
enum SlowJob {
    Remove(Vec<PathBuf>),
    RemoveLog(LogRemoval<RealDisk>),
    Copy(Box<CopyJob<RealDisk>>),
}

impl IoThreads {
    /// Starts the threads for journal blocks and bulk jobs, and five for the other jobs.
    /// They live as long as the process.
    pub(crate) fn start(done: &UnboundedSender<IoCompletion>) -> io::Result<Self> {
        let write_block = |job: BlockJob<RealDisk>| {
            let started = Instant::now();
            let block = job.perform();
            let written = Instant::now();
            IoCompletion::Block(block, BlockTimes { started, written })
        };
        let blocks = Queue::start("journal", BLOCKS_IN_FLIGHT_MAX, write_block, done)?;
        let write_bulk = |job: BulkJob<RealDisk>| IoCompletion::Bulk(job.perform());
        let bulk = Queue::start("bulk", BULK_JOBS_MAX, write_bulk, done)?;
        let write_cache = |job: RangeWriteJob<RealDisk>| IoCompletion::Ranges(job.perform());
        let cache = Queue::start("cache", 1, write_cache, done)?;
        let segment_writes = start_segment_writer(done.clone())?;

        let slow = start_slow(done.clone())?;
        let compactor = Compactor::start(done.clone())?;
        let (background, background_jobs) = channel();
        let done = done.clone();
        thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || {
                for job in background_jobs {
                    let finished = match job {
                        BackgroundJob::Checkpoint(job) => {
                            let started = Instant::now();
                            let checkpointed = job.perform();
                            IoCompletion::Checkpoint(checkpointed, started.elapsed())
                        }
                        BackgroundJob::Grow(job) => IoCompletion::Grown(job.perform()),
                    };
                    if done.send(finished).is_err() {
                        return;
                    }
                }
            })?;
        Ok(Self {
            blocks,
            bulk,
            cache,
            segment_writes,
            background,
            slow,
            compactor,
        })
    }

    pub(crate) fn write_block(&self, write: BlockJob<RealDisk>) {
        self.compactor.on_block(write.size().0);
        self.blocks.put(write);
    }

    pub(crate) fn write_bulk(&self, job: BulkJob<RealDisk>) {
        self.compactor.on_block(job.bytes());
        self.bulk.put(job);
    }

    pub(crate) fn write_ranges(&self, job: RangeWriteJob<RealDisk>) {
        if job.is_caching() {
            return self.cache.put(job);
        }
        self.segment_writes
            .send(SegmentWrite::Ranges(job))
            .expect("the segments thread lives as long as this handle");
    }

    pub(crate) async fn repair(&self, job: Repair<RealFile>) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.segment_writes
            .send(SegmentWrite::Repair(job, done))
            .expect("the segments thread lives as long as this handle");
        result.await.map_err(io::Error::other)?
    }

    pub(crate) fn checkpoint(&self, job: CheckpointJob<RealDisk>) {
        let job = BackgroundJob::Checkpoint(Box::new(job));
        self.background
            .send(job)
            .expect("the checkpoint thread lives as long as this handle");
    }

    pub(crate) fn remove(&self, paths: Vec<PathBuf>) {
        self.slow
            .send(SlowJob::Remove(paths))
            .expect("the thread for slow work lives as long as this handle");
    }

    pub(crate) fn remove_log(&self, removal: LogRemoval<RealDisk>) {
        self.slow
            .send(SlowJob::RemoveLog(removal))
            .expect("the thread for slow work lives as long as this handle");
    }

    pub(crate) fn copy(&self, job: CopyJob<RealDisk>) {
        self.slow
            .send(SlowJob::Copy(Box::new(job)))
            .expect("the thread for slow work lives as long as this handle");
    }

    pub(crate) fn compact(&self, job: Box<CompactJob<RealDisk>>) {
        self.compactor.compact(job);
    }

    pub(crate) fn grow(&self, job: GrowJob<RealDisk>) {
        let job = BackgroundJob::Grow(job);
        self.background
            .send(job)
            .expect("the checkpoint thread lives as long as this handle");
    }
}

/// Segment writes have their own thread, so that a checkpoint's sync does not delay them.
fn start_segment_writer(done: UnboundedSender<IoCompletion>) -> io::Result<Sender<SegmentWrite>> {
    let (segment_writes, jobs) = channel();
    thread::Builder::new()
        .name("segments".to_owned())
        .spawn(move || {
            for job in jobs {
                match job {
                    SegmentWrite::Ranges(job) => {
                        if done.send(IoCompletion::Ranges(job.perform())).is_err() {
                            return;
                        }
                    }
                    SegmentWrite::Repair(job, repaired) => drop(repaired.send(job.perform())),
                }
            }
        })?;
    Ok(segment_writes)
}

/// Removals and copies have their own thread, because they are slow for large files and must not
/// delay a checkpoint.
fn start_slow(done: UnboundedSender<IoCompletion>) -> io::Result<Sender<SlowJob>> {
    let (slow, jobs) = channel();
    thread::Builder::new()
        .name("slow".to_owned())
        .spawn(move || {
            for job in jobs {
                let finished = match job {
                    SlowJob::Remove(paths) => {
                        remove_all(&paths);
                        continue;
                    }
                    SlowJob::RemoveLog(removal) => IoCompletion::LogRemoved(removal.perform()),
                    SlowJob::Copy(job) => IoCompletion::Copied(Box::new(job.perform())),
                };
                if done.send(finished).is_err() {
                    return;
                }
            }
        })?;
    Ok(slow)
}

fn remove_all(paths: &[PathBuf]) {
    for path in paths {
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "failed to delete an obsolete file");
            }
            Ok(()) | Err(_) => {}
        }
    }
}

/// A job queue for several threads. A channel behind a mutex would wake a second thread for each
/// job, only for it to block again.
#[derive(Debug)]
struct Queue<J> {
    name: &'static str,
    threads_max: usize,
    perform: fn(J) -> IoCompletion,
    done: UnboundedSender<IoCompletion>,
    jobs: Mutex<VecDeque<J>>,
    arrived: Condvar,
    threads: AtomicUsize,
    /// The jobs that are queued or running.
    unfinished: AtomicUsize,
}

impl<J: Send + 'static> Queue<J> {
    /// Starts up to two threads. The others start when a job needs them, so that most nodes never
    /// have them.
    fn start(
        name: &'static str,
        threads_max: usize,
        perform: fn(J) -> IoCompletion,
        done: &UnboundedSender<IoCompletion>,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self {
            name,
            threads_max,
            perform,
            done: done.clone(),
            jobs: Mutex::default(),
            arrived: Condvar::new(),
            threads: AtomicUsize::new(0),
            unfinished: AtomicUsize::new(0),
        });
        (0..threads_max.min(2)).try_for_each(|_| queue.add_thread())?;
        Ok(queue)
    }

    fn add_thread(self: &Arc<Self>) -> io::Result<()> {
        let queue = Arc::clone(self);
        thread::Builder::new()
            .name(self.name.to_owned())
            .spawn(move || {
                loop {
                    let finished = (queue.perform)(queue.take());
                    queue.unfinished.fetch_sub(1, Ordering::Relaxed);
                    if queue.done.send(finished).is_err() {
                        return;
                    }
                }
            })?;
        self.threads.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<J>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn put(self: &Arc<Self>, job: J) {
        let unfinished = self.unfinished.fetch_add(1, Ordering::Relaxed) + 1;
        self.lock().push_back(job);
        self.arrived.notify_one();
        if self.threads.load(Ordering::Relaxed) < unfinished.min(self.threads_max) {
            // Without another thread, the job waits for a running one.
            let _waits = self.add_thread();
        }
    }

    fn take(&self) -> J {
        let mut jobs = self.lock();
        loop {
            match jobs.pop_front() {
                Some(job) => return job,
                None => {
                    jobs = self
                        .arrived
                        .wait(jobs)
                        .unwrap_or_else(PoisonError::into_inner);
                }
            }
        }
    }
}
