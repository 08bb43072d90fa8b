//! The cached state of one share-partition: acquiring, acknowledging and releasing records, and
//! storing the result.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_coordinator::MemberId;
use thalweg_coordinator::share::{
    Acknowledgement, AcquireRequest, Acquired, DeadLetter, ScannedRange, ShareKey, SharePartition,
};
use thalweg_log::GroupId as LogId;
use thalweg_model::backoff::Backoff;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Tick, Timestamp, Uuid};
use thalweg_replica::{Isolation, Marks, OffsetTarget};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Shares;
use super::sessions::{SessionKey, SessionRequest};
use super::stored::Epochs;
use crate::cluster::TopicRoute;
use crate::config::shares::{ShareOffsetReset, ShareSettings};
use crate::errors;
use crate::limits::SHARE_FETCH_BYTES_MAX;
use crate::net::ConnectionId;
use crate::records::read::cursor::Cursor;
use crate::records::read::is_private;
use crate::task::{pause, spawn_local};

/// How many reads of the log one request may make while they find no record to deliver.
const READS_MAX: usize = 16;

/// The most dead letters in one write.
const DEAD_LETTERS_MAX: usize = 4_000;

/// How long an acknowledgement waits for its dead letters.
const DEAD_LETTER_WAIT: Duration = Duration::from_secs(2);

/// The pause after a failed write of dead letters doubles between these bounds.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The leader's copy of the state of one share-partition.
#[derive(Debug, Default)]
pub(super) struct CachedPartition {
    /// None before the first request, and after a failed write.
    loaded: Mutex<Option<Loaded>>,
    /// Allows one write at a time, which carries all changes that are pending when it starts.
    writing: Mutex<()>,
}

impl CachedPartition {
    /// Whether members hold records. It is also true while another task has the state locked.
    pub(super) fn is_held(&self) -> bool {
        let loaded = self.loaded.try_lock();
        loaded.map_or(true, |loaded| {
            let loaded = loaded.as_ref();
            loaded.is_some_and(|loaded| loaded.partition.next_lock_expiry().is_some())
        })
    }
}

#[derive(Debug)]
struct Loaded {
    /// Distinguishes this load from earlier ones of the same share-partition.
    generation: u64,
    log: LogId,
    epochs: Epochs,
    partition: SharePartition,
    /// Whether a task is writing dead letters.
    is_archiving: bool,
}

/// A member that fetches records.
#[derive(Debug)]
pub(crate) struct Acquirer<'a> {
    pub(crate) settings: &'a ShareSettings,
    pub(crate) want: AcquireRequest<'a>,
    pub(crate) bytes_max: usize,
    pub(crate) session: &'a SessionKey,
}

/// The records that a member has acquired.
#[derive(Debug, Default)]
pub(crate) struct Acquisition {
    pub(crate) records: Bytes,
    pub(crate) acquired: Vec<Acquired>,
    /// If there were none, the log, the offset and the isolation level at which to wait for more.
    pub(crate) awaited: Option<(LogId, i64, Isolation)>,
    /// When the next lock of another member expires.
    pub(crate) unlock: Option<Tick>,
}

impl Shares {
    /// Updates a share session and returns its partitions. A closing session has none.
    pub(crate) fn open_share_session(
        &self,
        key: &SessionKey,
        request: SessionRequest,
        connection: ConnectionId,
    ) -> Result<Vec<(Uuid, i32)>, ErrorCode> {
        let sessions_max = self.config.share_sessions_max();
        let mut sessions = self.sessions.borrow_mut();
        sessions.open(key, request, connection, sessions_max)
    }

    /// Ends a member's session, and releases its records.
    pub(crate) async fn end_share_session(self: &Rc<Self>, key: SessionKey) {
        self.sessions.borrow_mut().end(&key);
        Rc::clone(self).release_shared(key).await;
    }

    /// Releases all records that a member holds.
    pub(super) async fn release_shared(self: Rc<Self>, (group, member): SessionKey) {
        let settings = self.share_settings(group.as_str());
        for key in self.cached_keys_of(&group) {
            let Some(entry) = self.existing_entry(&key) else {
                continue;
            };
            let mut slot = entry.loaded.lock().await;
            let released = slot.as_mut().and_then(|loaded| {
                loaded
                    .partition
                    .keep_dead_letters(settings.has_dead_letters);
                let had_some = loaded.partition.release(&member, &settings.rules);
                self.start_archiving(&key, loaded);
                had_some.then_some(loaded.generation)
            });
            drop(slot);
            if let Some(generation) = released {
                self.changed.notify_waiters();
                // If this write fails, the next leader only has lower delivery counts.
                let _uncounted = self.store_shared(&key, generation).await;
            }
            drop(entry);
            self.evict_if_unused(&key);
            pause().await;
        }
    }

    pub(crate) fn share_settings(&self, group: &str) -> ShareSettings {
        self.config.share_group(&self.cluster.image(), group)
    }

    /// Acquires records of a partition for a member.
    pub(crate) async fn acquire_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        acquirer: &Acquirer<'_>,
    ) -> Result<Acquisition, ErrorCode> {
        let rules = &acquirer.settings.rules;
        // Partitions that do not exist must not accumulate entries.
        self.shared_log(key)?;
        let entry = self.entry(key);
        let mut slot = entry.loaded.lock().await;

        // The group's offsets may have been reset while an older session kept this state loaded.
        let is_checked = self.sessions.borrow().is_checked(acquirer.session, key);
        if !is_checked && let Some(loaded) = &*slot {
            let state = self.describe_share_state(key).await?;
            if state.is_none_or(|state| state.epoch != loaded.epochs.state) {
                *slot = None;
            }
        }
        self.sessions
            .borrow_mut()
            .mark_checked(acquirer.session, key);

        let (loaded, route) = self.load_shared(key, &mut slot, acquirer.settings).await?;
        let marks = self.share_marks(loaded.log)?;
        let partition = &mut loaded.partition;
        partition.update_log_start_offset(marks.log_start.value());
        if partition.expire(self.clock.tick(), rules) {
            self.start_archiving(key, loaded);
            let (shares, key, generation) = (Rc::clone(self), key.clone(), loaded.generation);
            spawn_local(async move {
                let _uncounted = shares.store_shared(&key, generation).await;
            });
        }

        let partition = &mut loaded.partition;
        let isolation = self.reader.isolation(&route, acquirer.settings.isolation);
        let mut acquisition = Acquisition::default();
        for _ in 0..READS_MAX {
            let Some(from) = partition.next_read(rules) else {
                break;
            };
            acquisition.awaited = Some((loaded.log, from, isolation));
            let end = readable(&marks, isolation);
            if from >= end {
                break;
            }
            let (seen, batches) = read_batches(self, &route, key, from..end, acquirer).await?;
            if seen.next <= from {
                break;
            }
            let now = self.clock.tick();
            acquisition.acquired = partition.acquire(now, rules, &acquirer.want, &seen);
            if let (Some(first), Some(last)) =
                (acquisition.acquired.first(), acquisition.acquired.last())
            {
                acquisition.records = records(&batches, first.first, last.last);
                return Ok(acquisition);
            }
        }
        acquisition.unlock = partition.next_lock_expiry();
        Ok(acquisition)
    }

    /// Applies a member's acknowledgements, and returns once they are stored.
    pub(crate) async fn acknowledge_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        member: &MemberId,
        settings: &ShareSettings,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), ErrorCode> {
        let Some(entry) = self.existing_entry(key) else {
            // No member holds records here. If another node is the leader, report that instead.
            self.shared_log(key)?;
            return Err(ErrorCode::InvalidRecordState);
        };
        let mut slot = entry.loaded.lock().await;
        let (loaded, _) = self.load_shared(key, &mut slot, settings).await?;
        let partition = &mut loaded.partition;
        let before = partition.next_read(&settings.rules);
        let now = self.clock.tick();
        let acknowledged = partition.acknowledge(now, &settings.rules, member, acknowledgements);
        let is_new = partition.next_read(&settings.rules) != before;
        // Locks may have expired even if the acknowledgements are refused.
        let archiving = self.start_archiving(key, loaded);
        acknowledged?;

        let generation = loaded.generation;
        drop(slot);
        if is_new {
            self.changed.notify_waiters();
        }
        self.store_shared(key, generation).await?;
        if let Some(archiving) = archiving {
            let _goes_on_in_the_background = timeout(DEAD_LETTER_WAIT, archiving).await;
        }
        Ok(())
    }

    /// Starts the task that writes dead letters, if there are any and it is not running.
    fn start_archiving(
        self: &Rc<Self>,
        key: &ShareKey,
        loaded: &mut Loaded,
    ) -> Option<JoinHandle<()>> {
        if loaded.is_archiving || loaded.partition.dead_letters().next().is_none() {
            return None;
        }
        loaded.is_archiving = true;
        // The task's reference keeps the entry in the cache.
        let task = Rc::clone(self).archive(key.clone(), self.entry(key), loaded.generation);
        Some(spawn_local(task))
    }

    /// Archives records only after their dead letters are committed, so a crash loses neither.
    async fn archive(self: Rc<Self>, key: ShareKey, entry: Rc<CachedPartition>, generation: u64) {
        let mut pause = RETRY_PAUSE_MIN;
        while let Some(letters) = self.next_dead_letters(&key, &entry, generation).await {
            let written = match self.write_dead_letters(&key, &letters).await {
                Ok(written) => written,
                Err(error) => {
                    tracing::warn!(group = %key.group, topic = %key.topic, partition = key.partition, %error,
                    "cannot write dead letters; their records stay in flight");
                    sleep(pause).await;
                    pause = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX).after(pause);
                    continue;
                }
            };

            pause = RETRY_PAUSE_MIN;
            if let Some(loaded) = entry.loaded.lock().await.as_mut()
                && loaded.generation == generation
            {
                loaded.partition.archive(&letters[..written]);
            }
            self.changed.notify_waiters();
            let _redelivered_if_it_fails = self.store_shared(&key, generation).await;
        }
        drop(entry);
        self.evict_if_unused(&key);
    }

    /// `None` ends the task: nothing is left, or this state is no longer the leader's.
    async fn next_dead_letters(
        &self,
        key: &ShareKey,
        entry: &CachedPartition,
        generation: u64,
    ) -> Option<Vec<DeadLetter>> {
        let mut slot = entry.loaded.lock().await;
        let loaded = slot
            .as_mut()
            .filter(|loaded| loaded.generation == generation)?;
        let is_leader = self
            .shared_log(key)
            .is_ok_and(|(_, _, leader)| leader == loaded.epochs.leader);
        if !is_leader {
            *slot = None;
            return None;
        }

        if let Ok(marks) = self.share_marks(loaded.log) {
            loaded
                .partition
                .update_log_start_offset(marks.log_start.value());
        }
        let letters: Vec<_> = loaded
            .partition
            .dead_letters()
            .take(DEAD_LETTERS_MAX)
            .collect();
        loaded.is_archiving = !letters.is_empty();
        loaded.is_archiving.then_some(letters)
    }

    /// Whether a waiting fetch should read again.
    pub(crate) fn has_more_to_share(&self, log: LogId, from: i64, isolation: Isolation) -> bool {
        let marks = self.partitions.synced_marks(log);
        // A leader change also ends the wait.
        marks.map_or(true, |marks| readable(&marks, isolation) > from)
    }

    /// Share groups get only synced records. Their state is synced, and has no leader epochs by
    /// which it could notice that a power loss has given an offset to another record.
    fn share_marks(&self, log: LogId) -> Result<Marks, ErrorCode> {
        let marks = self.partitions.synced_marks(log);
        marks.map_err(|error| errors::access(&error))
    }

    /// The route, log and leader epoch of a share-partition that this node leads.
    fn shared_log(
        &self,
        key: &ShareKey,
    ) -> Result<(Rc<TopicRoute>, LogId, LeaderEpoch), ErrorCode> {
        let route = self.cluster.route_by_id(key.topic);
        let route = route.ok_or(ErrorCode::UnknownTopicId)?;
        let log = route.local_group(key.partition)?;
        let leader = self.partitions.leader_epoch(log);
        let leader = leader.ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok((route, log, leader))
    }

    /// Loads the state, unless it was already loaded in the current leader epoch.
    async fn load_shared<'p>(
        self: &Rc<Self>,
        key: &ShareKey,
        slot: &'p mut Option<Loaded>,
        settings: &ShareSettings,
    ) -> Result<(&'p mut Loaded, Rc<TopicRoute>), ErrorCode> {
        let (route, log, leader) = self.shared_log(key)?;
        let is_current = |loaded: &Loaded| loaded.log == log && loaded.epochs.leader == leader;
        if !slot.as_ref().is_some_and(is_current) {
            *slot = None;
            *slot = Some(self.read_shared(key, log, leader, settings).await?);
        }
        let loaded = slot.as_mut().expect("it was loaded just now");
        loaded
            .partition
            .keep_dead_letters(settings.has_dead_letters);
        Ok((loaded, route))
    }

    async fn read_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        log: LogId,
        leader: LeaderEpoch,
        settings: &ShareSettings,
    ) -> Result<Loaded, ErrorCode> {
        let state = match self.read_share_state(key, leader).await? {
            Some(state) if state.share.start >= 0 => state,
            Some(_) | None => {
                let mut begin = settings.offset_reset;
                if begin != ShareOffsetReset::Earliest && self.came_later(key).await? {
                    begin = ShareOffsetReset::Earliest;
                }
                let first = self.first_share(log, begin, settings.isolation).await?;
                self.begin_share(key, leader, first).await?
            }
        };

        let epochs = Epochs {
            state: state.epoch,
            leader,
        };
        let partition = SharePartition::load(state.share.start, &state.share.delivered);
        let generation = self.generations.get() + 1;
        self.generations.set(generation);
        Ok(Loaded {
            generation,
            log,
            epochs,
            partition,
            is_archiving: false,
        })
    }

    /// The start offset for a group that has never read this partition.
    async fn first_share(
        self: &Rc<Self>,
        log: LogId,
        begin: ShareOffsetReset,
        isolation: Isolation,
    ) -> Result<i64, ErrorCode> {
        let marks = self.share_marks(log)?;
        let end = readable(&marks, isolation);
        let back = match begin {
            ShareOffsetReset::Latest => return Ok(end),
            ShareOffsetReset::Earliest => return Ok(marks.log_start.value()),
            ShareOffsetReset::ByDuration(back) => {
                i64::try_from(back.as_millis()).unwrap_or(i64::MAX)
            }
        };
        let since = Timestamp(self.clock.now().wall.0.saturating_sub(back).max(0));
        let target = OffsetTarget::Timestamp(since);
        let found = self.reader.find_offset(log, target, isolation, None).await;
        let found = found.map_err(|error| error.code())?;
        Ok(found.map_or(end, |found| found.offset.value()))
    }

    /// Stores the pending changes. The write has its own task, because it may carry the changes of
    /// other requests and must outlive this one.
    async fn store_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        generation: u64,
    ) -> Result<(), ErrorCode> {
        let (shares, key) = (Rc::clone(self), key.clone());
        let stored = spawn_local(async move { shares.write_shared(&key, generation).await });
        // The task is cancelled only when the node shuts down.
        stored.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
    }

    async fn write_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        generation: u64,
    ) -> Result<(), ErrorCode> {
        let entry = self.entry(key);
        let write_guard = entry.writing.lock().await;
        let mut slot = entry.loaded.lock().await;
        let loaded = slot
            .as_mut()
            .filter(|loaded| loaded.generation == generation);
        // An earlier write has failed, and has discarded these changes.
        let loaded = loaded.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let Some(changes) = loaded.partition.take_changes() else {
            return Ok(());
        };
        let epochs = loaded.epochs;
        drop(slot);

        let stored = self.write_share_state(key, epochs, &changes).await;
        if let Err(error) = stored {
            tracing::warn!(group = %key.group, topic = %key.topic, partition = key.partition, %error,
                "failed to write share group state");
            let mut slot = entry.loaded.lock().await;
            slot.take_if(|loaded| loaded.generation == generation);
        }
        drop(write_guard);
        stored
    }
}

/// The offset up to which a group may read.
fn readable(marks: &Marks, isolation: Isolation) -> i64 {
    match isolation {
        Isolation::Committed => marks.last_stable.value(),
        Isolation::Uncommitted => marks.high_watermark.value(),
    }
}

async fn read_batches(
    shares: &Rc<Shares>,
    route: &Rc<TopicRoute>,
    key: &ShareKey,
    Range { start: from, end }: Range<i64>,
    acquirer: &Acquirer<'_>,
) -> Result<(ScannedRange, Vec<StoredBatch>), ErrorCode> {
    if is_private(route) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let isolation = shares.reader.isolation(route, acquirer.settings.isolation);
    let mut cursor = Cursor::new(route, key.partition, Offset::new(from), isolation)?;
    let bytes_max = acquirer.bytes_max.min(SHARE_FETCH_BYTES_MAX);
    let batches = cursor.read(&shares.reader, bytes_max).await;
    let mut batches = batches.map_err(|error| error.code())?;
    batches.retain(|batch| batch.header().first_offset().value() < end);
    let ends = batches.iter().map(|batch| {
        let header = batch.header();
        (header.first_offset().value(), header.last_offset().value())
    });
    let seen = ScannedRange {
        from,
        next: cursor.next().value().min(end),
        batches: ends.collect(),
    };
    Ok((seen, batches))
}

/// The batches that have records between two offsets.
fn records(batches: &[StoredBatch], first: i64, last: i64) -> Bytes {
    let has = |batch: &&StoredBatch| {
        let header = batch.header();
        header.last_offset().value() >= first && header.first_offset().value() <= last
    };
    let given: Vec<StoredBatch> = batches.iter().filter(has).cloned().collect();
    match &given[..] {
        [one] => one.bytes().clone(),
        several => StoredBatch::concat(several).0,
    }
}
