//! Background compaction: its schedule, and the throttled thread that performs it.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use thalweg_log::disk::RealDisk;
use thalweg_replica::CompactJob;
use tokio::sync::mpsc::UnboundedSender;

use super::Partitions;
use super::io_threads::IoCompletion;
use crate::config::compaction::CompactionSettings;

/// Starts compacting the dirtiest partition every `log.cleaner.backoff.ms`.
pub(crate) async fn compaction_loop(
    partitions: Rc<Partitions>,
    current: impl Fn() -> CompactionSettings,
) {
    loop {
        let settings = current();
        tokio::time::sleep(settings.backoff).await;
        let settings = current();
        partitions
            .io
            .compactor
            .set_rate_limit(settings.bytes_per_second);
        if settings.is_enabled
            && let Some(now) = partitions.clock.confirmed()
        {
            partitions.with_shard(|shard| shard.compact(now, settings.key_bytes_max));
            partitions.run_effects();
        }
    }
}

/// The handle of the compaction thread.
#[derive(Clone, Debug)]
pub(crate) struct Compactor {
    jobs: Sender<Box<CompactJob<RealDisk>>>,
    shared: Arc<SharedState>,
}

impl Compactor {
    /// Starts the thread, which lives as long as the process.
    pub(super) fn start(done: UnboundedSender<IoCompletion>) -> io::Result<Self> {
        let (jobs, receiver) = channel::<Box<CompactJob<RealDisk>>>();
        let shared = Arc::new(SharedState::default());
        let mut throttle = Throttle::new(Arc::clone(&shared));
        thread::Builder::new()
            .name("compaction".to_owned())
            .spawn(move || {
                for job in receiver {
                    let compacted = job.perform(&mut |bytes| throttle.spend(bytes));
                    if done
                        .send(IoCompletion::Compacted(Box::new(compacted)))
                        .is_err()
                    {
                        return;
                    }
                }
            })?;
        Ok(Self { jobs, shared })
    }

    pub(super) fn compact(&self, job: Box<CompactJob<RealDisk>>) {
        self.jobs
            .send(job)
            .expect("the compaction thread lives as long as this handle");
    }

    /// Changes how much may be read and written in a second.
    pub(crate) fn set_rate_limit(&self, bytes_per_second: u64) {
        let allowed = &self.shared.bytes_per_second;
        allowed.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Reports a journal write, which compaction should not delay.
    pub(super) fn on_block(&self, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.shared.blocks.fetch_add(1, Ordering::Relaxed);
        self.shared.block_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The rate limit and the journal's activity, shared with the compaction thread.
#[derive(Debug)]
struct SharedState {
    /// `log.cleaner.io.max.bytes.per.second`.
    bytes_per_second: AtomicU64,
    /// Blocks that went to the journal, and their bytes.
    blocks: AtomicU64,
    block_bytes: AtomicU64,
}

impl Default for SharedState {
    fn default() -> Self {
        Self {
            bytes_per_second: AtomicU64::new(u64::MAX),
            blocks: AtomicU64::new(0),
            block_bytes: AtomicU64::new(0),
        }
    }
}

/// Spreads reads and writes over time.
struct Throttle {
    shared: Arc<SharedState>,
    since: Instant,
    spent: u64,
    /// Blocks and their bytes at `since`.
    journal: (u64, u64),
    /// The rate limit in bytes per second while producers write; `None` while they do not.
    contended_rate: Option<u64>,
    /// When compaction resumed after being idle. `last` is when it last did I/O.
    busy_from: Instant,
    last: Instant,
}

/// The accounting window. Unused budget does not carry over, so there are no bursts.
const THROTTLE_WINDOW: Duration = Duration::from_millis(250);

/// This many journal blocks in a window mean that producers are writing. A config change makes only
/// one or two.
const CONTENTION_BLOCKS_MIN: u64 = 5;

/// The initial limit in bytes per second while producers write. At this rate their tail latency is
/// the same as without compaction.
const CONTENDED_RATE_INITIAL: u64 = 25_000_000;

/// The limit doubles at this interval, so that the compaction of large topics finishes.
const RATE_DOUBLING_INTERVAL: Duration = Duration::from_secs(60);

/// How often the limit doubles: 200 MB/s leave a core idle four fifths of the time.
const DOUBLINGS_MAX: u32 = 3;

/// The idle time after which the limit returns to its initial value.
const IDLE_RESET: Duration = Duration::from_secs(10);

/// Compaction I/O per produced byte: a pass reads it twice and writes it once, and does the same
/// for one existing byte.
const IO_AMPLIFICATION: u128 = 6;

impl Throttle {
    #[expect(
        clippy::disallowed_methods,
        reason = "a thread of the shell that sleeps"
    )]
    fn new(shared: Arc<SharedState>) -> Self {
        let journal = shared.journal();
        let now = Instant::now();
        Self {
            shared,
            since: now,
            spent: 0,
            journal,
            contended_rate: None,
            busy_from: now,
            last: now,
        }
    }

    fn spend(&mut self, bytes: u64) {
        self.spent += bytes;
        let elapsed = self.since.elapsed();
        let now = self.since + elapsed;
        if now.duration_since(self.last) >= IDLE_RESET {
            self.busy_from = now;
        }
        self.last = now;
        if self.contended_rate.is_none() && self.measure_contended_rate().is_some() {
            // I/O from before the producers started does not count against the limit.
            self.start_window(Some(self.ramped_rate()));
            return;
        }

        let allowed = self.shared.bytes_per_second.load(Ordering::Relaxed);
        let allowed = allowed.min(self.contended_rate.unwrap_or(u64::MAX));
        let required = Duration::from_nanos(
            u64::try_from(u128::from(self.spent) * 1_000_000_000 / u128::from(allowed))
                .unwrap_or(u64::MAX),
        );
        if let Some(early) = required
            .checked_sub(elapsed)
            .filter(|early| !early.is_zero())
        {
            thread::sleep(early.min(Duration::from_secs(1)));
        }

        if elapsed.max(required) >= THROTTLE_WINDOW {
            self.start_window(self.measure_contended_rate());
        }
    }

    fn start_window(&mut self, contended_rate: Option<u64>) {
        *self = Self {
            contended_rate,
            busy_from: self.busy_from,
            ..Self::new(Arc::clone(&self.shared))
        };
    }

    /// The initial limit after the doublings that are due.
    fn ramped_rate(&self) -> u64 {
        let doublings =
            self.last.duration_since(self.busy_from).as_secs() / RATE_DOUBLING_INTERVAL.as_secs();
        CONTENDED_RATE_INITIAL << doublings.min(u64::from(DOUBLINGS_MAX))
    }

    /// The rate limit that follows from the journal writes in this window; `None` if no producers
    /// wrote.
    fn measure_contended_rate(&self) -> Option<u64> {
        let (blocks, bytes) = self.shared.journal();
        if blocks - self.journal.0 < CONTENTION_BLOCKS_MIN {
            return None;
        }
        let written = u128::from(bytes - self.journal.1) * IO_AMPLIFICATION * 1000;
        let per_second = written / self.since.elapsed().as_millis().max(1);
        let keep_up_rate = u64::try_from(per_second).unwrap_or(u64::MAX);
        Some(keep_up_rate.max(self.ramped_rate()))
    }
}

impl SharedState {
    fn journal(&self) -> (u64, u64) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        (read(&self.blocks), read(&self.block_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(shared: &SharedState, bytes: u64) {
        shared.blocks.fetch_add(1, Ordering::Relaxed);
        shared.block_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Does this many megabytes of I/O, and returns the elapsed time.
    fn spend(throttle: &mut Throttle, megabytes: u32) -> Duration {
        let started = throttle.since;
        for _ in 0..megabytes {
            throttle.spend(1_000_000);
        }
        started.elapsed()
    }

    #[test]
    fn io_is_limited_to_the_configured_rate() {
        let shared = Arc::new(SharedState::default());
        let mut throttle = Throttle::new(Arc::clone(&shared));
        throttle.spend(u64::MAX / 2);
        shared.bytes_per_second.store(10_000_000, Ordering::Relaxed);
        let mut throttle = Throttle::new(shared);
        let elapsed = spend(&mut throttle, 2);
        assert!(elapsed >= Duration::from_millis(190), "{elapsed:?}");
    }

    #[test]
    fn compaction_slows_down_only_while_producers_write() {
        let shared = Arc::new(SharedState::default());
        let mut throttle = Throttle::new(Arc::clone(&shared));
        block(&shared, 4096);
        throttle.spend(1);
        assert_eq!(throttle.contended_rate, None, "settings were changed");
        for _ in 0..CONTENTION_BLOCKS_MIN {
            block(&shared, 4096);
        }
        throttle.spend(1);
        assert_eq!(throttle.contended_rate, Some(CONTENDED_RATE_INITIAL));
        let elapsed = spend(&mut throttle, 6);
        assert!(elapsed >= Duration::from_millis(235), "{elapsed:?}");
        spend(&mut throttle, 1);
        assert_eq!(throttle.contended_rate, None);
    }

    #[test]
    fn rate_doubles_each_minute_and_resets_when_idle() {
        let mut throttle = Throttle::new(Arc::new(SharedState::default()));
        let started = throttle.busy_from;
        for (seconds, times) in [(59, 1), (60, 2), (125, 4), (180, 8), (100_000, 8)] {
            throttle.last = started + Duration::from_secs(seconds);
            assert_eq!(throttle.ramped_rate(), times * CONTENDED_RATE_INITIAL);
        }
        throttle.busy_from = started.checked_sub(2 * RATE_DOUBLING_INTERVAL).unwrap();
        throttle.last = started.checked_sub(IDLE_RESET).unwrap();
        throttle.spend(1);
        assert_eq!(throttle.ramped_rate(), CONTENDED_RATE_INITIAL);
    }

    #[test]
    fn compaction_keeps_up_with_produce_rate() {
        let shared = Arc::new(SharedState::default());
        let mut throttle = Throttle::new(Arc::clone(&shared));
        throttle.contended_rate = Some(CONTENDED_RATE_INITIAL);
        for _ in 0..CONTENTION_BLOCKS_MIN {
            block(&shared, 10 << 30);
        }
        while throttle.contended_rate == Some(CONTENDED_RATE_INITIAL) {
            throttle.spend(1_000_000);
        }
        assert!(throttle.contended_rate > Some(CONTENDED_RATE_INITIAL));
    }
}
