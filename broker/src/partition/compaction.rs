//! Compaction in the background: when it is looked for, and a thread of its own that takes the steps at the pace that is allowed.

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
use super::io_threads::Done;
use crate::config::compaction::CompactionSettings;

/// Has the partition that needs it most compacted, every `log.cleaner.backoff.ms`.
pub(crate) async fn compact(partitions: Rc<Partitions>, current: impl Fn() -> CompactionSettings) {
    loop {
        let settings = current();
        tokio::time::sleep(settings.backoff).await;
        let settings = current();
        partitions.io.compactor.set_pace(settings.bytes_per_second);
        if settings.is_on {
            let now = partitions.clock.now();
            partitions.with_shard(|shard| shard.compact(now, settings.key_bytes_max));
            partitions.carry_out();
        }
    }
}

/// The way to the thread that compacts.
#[derive(Clone, Debug)]
pub(crate) struct Compactor {
    jobs: Sender<Box<CompactJob<RealDisk>>>,
    room: Arc<Room>,
}

impl Compactor {
    /// Starts the thread, which lives as long as the process.
    pub(super) fn start(done: UnboundedSender<Done>) -> io::Result<Self> {
        let (jobs, waiting) = channel::<Box<CompactJob<RealDisk>>>();
        let room = Arc::new(Room::default());
        let mut pace = Pace::new(Arc::clone(&room));
        thread::Builder::new()
            .name("compaction".to_owned())
            .spawn(move || {
                for job in waiting {
                    let compacted = job.perform(&mut |bytes| pace.spend(bytes));
                    if done.send(Done::Compacted(Box::new(compacted))).is_err() {
                        return;
                    }
                }
            })?;
        Ok(Self { jobs, room })
    }

    pub(super) fn compact(&self, job: Box<CompactJob<RealDisk>>) {
        self.jobs
            .send(job)
            .expect("the compaction thread lives as long as this handle");
    }

    /// Changes how much may be read and written in a second.
    pub(crate) fn set_pace(&self, bytes_per_second: u64) {
        let allowed = &self.room.bytes_per_second;
        allowed.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Somebody waits for a block of the journal.
    pub(super) fn on_block(&self, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.room.blocks.fetch_add(1, Ordering::Relaxed);
        self.room.block_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// What the compaction thread has to know of its surroundings.
#[derive(Debug)]
struct Room {
    /// `log.cleaner.io.max.bytes.per.second`.
    bytes_per_second: AtomicU64,
    /// Blocks that went to the journal, and their bytes.
    blocks: AtomicU64,
    block_bytes: AtomicU64,
}

impl Default for Room {
    fn default() -> Self {
        Self {
            bytes_per_second: AtomicU64::new(u64::MAX),
            blocks: AtomicU64::new(0),
            block_bytes: AtomicU64::new(0),
        }
    }
}

/// Spreads reads and writes over time.
struct Pace {
    room: Arc<Room>,
    since: Instant,
    spent: u64,
    /// Blocks and their bytes at `since`.
    journal: (u64, u64),
    /// Most bytes in a second beside those who write; none if nobody does.
    beside_others: Option<u64>,
    /// When there was something to compact after a rest, and when the last bytes were spent.
    busy_from: Instant,
    last: Instant,
}

/// How long bytes are counted together: what was saved is not spent all at once later.
const PACE_TIME: Duration = Duration::from_millis(250);

/// Blocks in that time from which on somebody writes: a change of settings is one or two.
const OTHERS_FROM_BLOCKS: u64 = 5;

/// What may be read and written in a second beside others at first: their slowest records take as long as without compaction.
const BESIDE_OTHERS: u64 = 25_000_000;

/// After each of these, twice as much may be, so that large topics come to an end.
const PATIENCE: Duration = Duration::from_secs(60);

/// How often that is done: 200 MB a second leave a processor free for four fifths of the time.
const DOUBLED_MAX: u32 = 3;

/// A rest after which compaction is gentle again.
const REST: Duration = Duration::from_secs(10);

/// For each byte that others write: a pass reads it twice and writes it once, and one that is there already as often.
const FOR_EACH_WRITTEN: u128 = 6;

impl Pace {
    #[expect(
        clippy::disallowed_methods,
        reason = "a thread of the shell that sleeps"
    )]
    fn new(room: Arc<Room>) -> Self {
        let journal = room.journal();
        let now = Instant::now();
        Self {
            room,
            since: now,
            spent: 0,
            journal,
            beside_others: None,
            busy_from: now,
            last: now,
        }
    }

    fn spend(&mut self, bytes: u64) {
        self.spent += bytes;
        let passed = self.since.elapsed();
        let now = self.since + passed;
        if now.duration_since(self.last) >= REST {
            self.busy_from = now;
        }
        self.last = now;
        if self.beside_others.is_none() && self.others().is_some() {
            // What was spent before they came is not held against it.
            self.begin_again(Some(self.gentle()));
            return;
        }
        let allowed = self.room.bytes_per_second.load(Ordering::Relaxed);
        let allowed = allowed.min(self.beside_others.unwrap_or(u64::MAX));
        let earned = Duration::from_nanos(
            u64::try_from(u128::from(self.spent) * 1_000_000_000 / u128::from(allowed))
                .unwrap_or(u64::MAX),
        );
        if let Some(early) = earned.checked_sub(passed).filter(|early| !early.is_zero()) {
            thread::sleep(early.min(Duration::from_secs(1)));
        }
        if passed.max(earned) >= PACE_TIME {
            self.begin_again(self.others());
        }
    }

    fn begin_again(&mut self, beside_others: Option<u64>) {
        *self = Self {
            beside_others,
            busy_from: self.busy_from,
            ..Self::new(Arc::clone(&self.room))
        };
    }

    /// What may be spent beside others by now.
    fn gentle(&self) -> u64 {
        let doubled = self.last.duration_since(self.busy_from).as_secs() / PATIENCE.as_secs();
        BESIDE_OTHERS << doubled.min(u64::from(DOUBLED_MAX))
    }

    /// Most bytes in a second beside those who wrote since `since`; none if nobody did.
    fn others(&self) -> Option<u64> {
        let (blocks, bytes) = self.room.journal();
        if blocks - self.journal.0 < OTHERS_FROM_BLOCKS {
            return None;
        }
        let written = u128::from(bytes - self.journal.1) * FOR_EACH_WRITTEN * 1000;
        let per_second = written / self.since.elapsed().as_millis().max(1);
        let keeps_up = u64::try_from(per_second).unwrap_or(u64::MAX);
        Some(keeps_up.max(self.gentle()))
    }
}

impl Room {
    fn journal(&self) -> (u64, u64) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        (read(&self.blocks), read(&self.block_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(room: &Room, bytes: u64) {
        room.blocks.fetch_add(1, Ordering::Relaxed);
        room.block_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Spends so many megabytes.
    fn spend(pace: &mut Pace, megabytes: u32) -> Duration {
        let begun = pace.since;
        for _ in 0..megabytes {
            pace.spend(1_000_000);
        }
        begun.elapsed()
    }

    #[test]
    fn bytes_take_the_time_that_they_are_allowed() {
        let room = Arc::new(Room::default());
        let mut pace = Pace::new(Arc::clone(&room));
        pace.spend(u64::MAX / 2);
        room.bytes_per_second.store(10_000_000, Ordering::Relaxed);
        let mut pace = Pace::new(room);
        let took = spend(&mut pace, 2);
        assert!(took >= Duration::from_millis(190), "{took:?}");
    }

    #[test]
    fn who_writes_gets_most_of_the_disk_until_nobody_does() {
        let room = Arc::new(Room::default());
        let mut pace = Pace::new(Arc::clone(&room));
        block(&room, 4096);
        pace.spend(1);
        assert_eq!(pace.beside_others, None, "settings were changed");
        for _ in 0..OTHERS_FROM_BLOCKS {
            block(&room, 4096);
        }
        pace.spend(1);
        assert_eq!(pace.beside_others, Some(BESIDE_OTHERS));
        let took = spend(&mut pace, 6);
        assert!(took >= Duration::from_millis(235), "{took:?}");
        spend(&mut pace, 1);
        assert_eq!(pace.beside_others, None);
    }

    #[test]
    fn much_to_compact_goes_faster_from_minute_to_minute_until_a_rest() {
        let mut pace = Pace::new(Arc::new(Room::default()));
        let begun = pace.busy_from;
        for (seconds, times) in [(59, 1), (60, 2), (125, 4), (180, 8), (100_000, 8)] {
            pace.last = begun + Duration::from_secs(seconds);
            assert_eq!(pace.gentle(), times * BESIDE_OTHERS);
        }
        pace.busy_from = begun.checked_sub(2 * PATIENCE).unwrap();
        pace.last = begun.checked_sub(REST).unwrap();
        pace.spend(1);
        assert_eq!(pace.gentle(), BESIDE_OTHERS);
    }

    #[test]
    fn compaction_keeps_up_with_what_is_written() {
        let room = Arc::new(Room::default());
        let mut pace = Pace::new(Arc::clone(&room));
        pace.beside_others = Some(BESIDE_OTHERS);
        for _ in 0..OTHERS_FROM_BLOCKS {
            block(&room, 10 << 30);
        }
        while pace.beside_others == Some(BESIDE_OTHERS) {
            pace.spend(1_000_000);
        }
        assert!(pace.beside_others > Some(BESIDE_OTHERS));
    }
}
