//! One partition and one group: read, given out, taken back, stored.

use std::rc::Rc;

use bytes::Bytes;
use thalweg_coordinator::MemberId;
use thalweg_coordinator::share::{
    Acknowledgement, Acquire, Acquired, Seen, ShareKey, SharePartition,
};
use thalweg_log::GroupId as LogId;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Tick, Timestamp, Uuid};
use thalweg_replica::{Isolation, Marks, OffsetTarget};
use tokio::sync::Mutex;

use super::Shares;
use super::sessions::{SessionKey, Wish};
use super::stored::Epochs;
use crate::cluster::TopicRoute;
use crate::config::shares::{ShareBegin, ShareSettings};
use crate::errors;
use crate::limits::SHARED_BYTES_MAX;
use crate::net::ConnectionId;
use crate::records::read::cursor::Cursor;
use crate::task::spawn_local;

/// How often the log is looked at for one member, where all that was found is nothing for it.
const LOOKS_MAX: usize = 16;

/// What this node knows of a partition and a group.
#[derive(Debug, Default)]
pub(super) struct Place {
    /// None before the first question, and after the state could not be stored.
    loaded: Mutex<Option<Loaded>>,
    /// One writes at a time, for all whose changes are there by then.
    writing: Mutex<()>,
}

impl Place {
    /// Whether members have records, or somebody is here who would know.
    pub(super) fn is_held(&self) -> bool {
        let loaded = self.loaded.try_lock();
        loaded.map_or(true, |loaded| {
            let loaded = loaded.as_ref();
            loaded.is_some_and(|loaded| loaded.partition.next_unlock().is_some())
        })
    }
}

#[derive(Debug)]
struct Loaded {
    /// Tells it from others at the same place.
    life: u64,
    log: LogId,
    epochs: Epochs,
    partition: SharePartition,
}

/// A member that asks for records.
#[derive(Debug)]
pub(crate) struct Taker<'a> {
    pub(crate) settings: &'a ShareSettings,
    pub(crate) want: Acquire<'a>,
    pub(crate) bytes_max: usize,
    pub(crate) session: &'a SessionKey,
}

/// What there was for a member.
#[derive(Debug, Default)]
pub(crate) struct Got {
    pub(crate) records: Bytes,
    pub(crate) acquired: Vec<Acquired>,
    /// Where nothing was: what is to be waited for, and the offset from which there may be more.
    pub(crate) awaited: Option<(LogId, i64)>,
    /// When records come back that others have.
    pub(crate) unlock: Option<Tick>,
}

impl Shares {
    /// Finds out what a member wants to read; a session that ends has nothing more.
    pub(crate) fn open_share_session(
        &self,
        key: &SessionKey,
        wish: Wish,
        connection: ConnectionId,
    ) -> Result<Vec<(Uuid, i32)>, ErrorCode> {
        let sessions_max = self.config.share_sessions_max();
        let mut sessions = self.sessions.borrow_mut();
        sessions.open(key, wish, connection, sessions_max)
    }

    /// Ends a member's session; what it still has is for others.
    pub(crate) async fn end_share_session(self: &Rc<Self>, key: SessionKey) {
        self.sessions.borrow_mut().end(&key);
        Rc::clone(self).release_shared(key).await;
    }

    /// Takes back what a member has.
    pub(super) async fn release_shared(self: Rc<Self>, (group, member): SessionKey) {
        let settings = self.share_settings(group.as_str());
        for key in self.places_of(&group) {
            let Some(place) = self.known_place(&key) else {
                continue;
            };
            let mut slot = place.loaded.lock().await;
            let released = slot.as_mut().and_then(|loaded| {
                let had_some = loaded.partition.release(&member, &settings.rules);
                had_some.then_some(loaded.life)
            });
            drop(slot);
            if let Some(life) = released {
                self.changed.notify_waiters();
                // Where it is not stored, the next leader counts some deliveries less.
                let _uncounted = self.store_shared(&key, life).await;
            }
            drop(place);
            self.give_up(&key);
        }
    }

    pub(crate) fn share_settings(&self, group: &str) -> ShareSettings {
        self.config.share_group(&self.cluster.image(), group)
    }

    /// Gives records of a partition to a member.
    pub(crate) async fn take_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        taker: &Taker<'_>,
    ) -> Result<Got, ErrorCode> {
        let rules = &taker.settings.rules;
        // Partitions that do not exist must not accumulate entries.
        self.shared_log(key)?;
        let place = self.place(key);
        let mut slot = place.loaded.lock().await;
        // The group's offsets may have been reset while an older session kept this state loaded.
        let is_checked = self.sessions.borrow().is_checked(taker.session, key);
        if !is_checked && let Some(loaded) = &*slot {
            let state = self.look_at_share(key).await?;
            if state.is_none_or(|state| state.epoch != loaded.epochs.state) {
                *slot = None;
            }
        }
        self.sessions.borrow_mut().mark_checked(taker.session, key);
        let (loaded, route) = self.load_shared(key, &mut slot, taker.settings).await?;
        let marks = self.share_marks(loaded.log)?;
        let partition = &mut loaded.partition;
        partition.log_starts_at(marks.log_start.value());
        if partition.expire(self.clock.tick(), rules) {
            let (shares, key, life) = (Rc::clone(self), key.clone(), loaded.life);
            spawn_local(async move {
                let _uncounted = shares.store_shared(&key, life).await;
            });
        }
        let mut got = Got::default();
        for _ in 0..LOOKS_MAX {
            let Some(from) = partition.next_read(rules) else {
                break;
            };
            got.awaited = Some((loaded.log, from));
            if from >= readable(&marks, taker.settings.isolation) {
                break;
            }
            let (seen, batches) = look(self, &route, key, from, taker).await?;
            if seen.next <= from {
                break;
            }
            let now = self.clock.tick();
            got.acquired = partition.acquire(now, rules, &taker.want, &seen);
            if let (Some(first), Some(last)) = (got.acquired.first(), got.acquired.last()) {
                got.records = records(&batches, first.first, last.last);
                return Ok(got);
            }
        }
        got.unlock = partition.next_unlock();
        Ok(got)
    }

    /// Takes a member's word for records that it has; answered when that is stored.
    pub(crate) async fn acknowledge_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        member: &MemberId,
        (settings, words): (&ShareSettings, &[Acknowledgement]),
    ) -> Result<(), ErrorCode> {
        let Some(place) = self.known_place(key) else {
            // Nobody has records of it; where somebody else leads it, its members want to hear that.
            self.shared_log(key)?;
            return Err(ErrorCode::InvalidRecordState);
        };
        let mut slot = place.loaded.lock().await;
        let (loaded, _) = self.load_shared(key, &mut slot, settings).await?;
        let partition = &mut loaded.partition;
        let before = partition.next_read(&settings.rules);
        let now = self.clock.tick();
        partition.acknowledge(now, &settings.rules, member, words)?;
        let is_new = partition.next_read(&settings.rules) != before;
        let life = loaded.life;
        drop(slot);
        if is_new {
            self.changed.notify_waiters();
        }
        self.store_shared(key, life).await
    }

    /// Whether there is something to read behind an offset where nothing was.
    pub(crate) fn has_more_to_share(
        &self,
        (log, from): (LogId, i64),
        isolation: Isolation,
    ) -> bool {
        let marks = self.partitions.marks(log, None);
        // A change of leader is news, too.
        marks.map_or(true, |marks| readable(&marks, isolation) > from)
    }

    fn share_marks(&self, log: LogId) -> Result<Marks, ErrorCode> {
        let marks = self.partitions.marks(log, None);
        marks.map_err(|error| errors::access(&error))
    }

    /// The log behind a place, led here, and in which epoch.
    fn shared_log(
        &self,
        key: &ShareKey,
    ) -> Result<(Rc<TopicRoute>, LogId, LeaderEpoch), ErrorCode> {
        let route = self.cluster.route_by_id(key.topic);
        let route = route.ok_or(ErrorCode::UnknownTopicId)?;
        let log = route.asked(key.partition)?;
        let leader = self.partitions.leader_epoch(log);
        let leader = leader.ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok((route, log, leader))
    }

    /// Brings a place up to who leads the partition.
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
            *slot = Some(self.read_shared(key, (log, leader), settings).await?);
        }
        let loaded = slot.as_mut();
        Ok((loaded.expect("it was loaded just now"), route))
    }

    async fn read_shared(
        self: &Rc<Self>,
        key: &ShareKey,
        (log, leader): (LogId, LeaderEpoch),
        settings: &ShareSettings,
    ) -> Result<Loaded, ErrorCode> {
        let state = match self.read_share_state(key, leader).await? {
            Some(state) if state.share.start >= 0 => state,
            Some(_) | None => {
                let mut begin = settings.begin;
                if begin != ShareBegin::Earliest && self.came_later(key).await? {
                    begin = ShareBegin::Earliest;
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
        let life = self.lives.get() + 1;
        self.lives.set(life);
        Ok(Loaded {
            life,
            log,
            epochs,
            partition,
        })
    }

    /// Where a group begins that never read this partition.
    async fn first_share(
        self: &Rc<Self>,
        log: LogId,
        begin: ShareBegin,
        isolation: Isolation,
    ) -> Result<i64, ErrorCode> {
        let marks = self.share_marks(log)?;
        let end = readable(&marks, isolation);
        let back = match begin {
            ShareBegin::Latest => return Ok(end),
            ShareBegin::Earliest => return Ok(marks.log_start.value()),
            ShareBegin::Before(back) => i64::try_from(back.as_millis()).unwrap_or(i64::MAX),
        };
        let since = Timestamp(self.clock.now().wall.0.saturating_sub(back).max(0));
        let target = OffsetTarget::Timestamp(since);
        let found = self.reader.find_offset(log, target, isolation, None).await;
        let found = found.map_err(|error| error.code())?;
        Ok(found.map_or(end, |found| found.offset.value()))
    }

    /// Stores what changed in a place, or waits for who does. It goes on if whoever waits is gone: there may be others.
    async fn store_shared(self: &Rc<Self>, key: &ShareKey, life: u64) -> Result<(), ErrorCode> {
        let (shares, key) = (Rc::clone(self), key.clone());
        let stored = spawn_local(async move { shares.write_shared(&key, life).await });
        // It ends without an answer only with the node.
        stored.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
    }

    async fn write_shared(self: &Rc<Self>, key: &ShareKey, life: u64) -> Result<(), ErrorCode> {
        let place = self.place(key);
        let turn = place.writing.lock().await;
        let mut slot = place.loaded.lock().await;
        let loaded = slot.as_mut().filter(|loaded| loaded.life == life);
        // What could not be stored is not kept.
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
            let mut slot = place.loaded.lock().await;
            slot.take_if(|loaded| loaded.life == life);
        }
        drop(turn);
        stored
    }
}

/// The end of what a group may see.
fn readable(marks: &Marks, isolation: Isolation) -> i64 {
    match isolation {
        Isolation::Committed => marks.last_stable.value(),
        Isolation::Uncommitted => marks.high_watermark.value(),
    }
}

async fn look(
    shares: &Rc<Shares>,
    route: &Rc<TopicRoute>,
    key: &ShareKey,
    from: i64,
    taker: &Taker<'_>,
) -> Result<(Seen, Vec<StoredBatch>), ErrorCode> {
    let isolation = taker.settings.isolation;
    let mut cursor = Cursor::new(route, key.partition, Offset::new(from), isolation)?;
    let bytes_max = taker.bytes_max.min(SHARED_BYTES_MAX);
    let batches = cursor.read(&shares.reader, bytes_max).await;
    let batches = batches.map_err(|error| error.code())?;
    let ends = batches.iter().map(|batch| {
        let header = batch.header();
        (header.first_offset().value(), header.last_offset().value())
    });
    let seen = Seen {
        from,
        next: cursor.next().value(),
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
