//! Keeps what the leaders of partitions know of share groups, in `__share_group_state`.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, Now, Offset, Tick, Uuid};

use super::record::{ShareRecord, ShareUpdate};
use super::snapshots::Snapshots;
use super::state::{ShareChanges, ShareKey, ShareState, StoredShare};
use crate::limits::{SHARE_RECORDS_KEPT_MAX, SHARE_UPDATES_MAX};
use crate::runtime::{
    Append, AppendFailure, AppendId, BatchError, Effects, OpenAppends, ReplyToken, Table,
};

/// The answer to a question: the state as it is then, if there is one.
pub type ShareStateReply = Result<Option<Arc<ShareState>>, ErrorCode>;

/// Nobody needs the log's records below this offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune(pub Offset);

/// The result of one step.
pub type ShareStateEffects = Effects<ShareRecord, ShareStateReply, Prune>;

/// Who writes, and what it goes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// Epoch of the state that it has read.
    pub epoch: i32,
    /// Epoch in which it leads the partition.
    pub leader_epoch: i32,
}

/// A coordinator that is still reading its log.
#[derive(Debug, Default)]
pub struct ShareStateLoader {
    states: BTreeMap<ShareKey, Arc<ShareState>>,
    snapshots: Snapshots,
}

/// Keeps the states of one partition of `__share_group_state`, as its leader.
#[derive(Debug)]
pub struct ShareStateShard {
    table: Table<ShareKey, Arc<ShareState>>,
    open: OpenAppends<ShareRecord, (ReplyToken, ShareStateReply)>,
    /// Where the newest snapshot of each state is: what is before all of them can go.
    snapshots: Snapshots,
    pruned: Offset,
    append_timeout_ms: u64,
}

impl ShareStateLoader {
    /// Takes up a committed batch, in log order.
    ///
    /// # Errors
    /// What was passed over because it is damaged.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        let mut damaged = Ok(());
        let at = batch.header().first_offset();
        ShareRecord::each_in_batch(batch, |record| match record {
            Ok(record) => self.replay(record, at),
            Err(error) => damaged = Err(error),
        });
        damaged
    }

    /// Takes up a committed record of the batch at an offset.
    pub fn replay(&mut self, record: &ShareRecord, at: Offset) {
        self.snapshots.apply(record, at);
        let before = self.states.get(record.key());
        match after(before, record) {
            Some(state) => self.states.insert(record.key().clone(), state),
            None => self.states.remove(record.key()),
        };
    }

    /// The log is read.
    #[must_use]
    pub fn finish(self, append_timeout_ms: u64) -> ShareStateShard {
        ShareStateShard {
            table: Table::new(self.states),
            open: OpenAppends::default(),
            snapshots: self.snapshots,
            pruned: Offset::ZERO,
            append_timeout_ms,
        }
    }
}

/// The state that a record leaves.
fn after(before: Option<&Arc<ShareState>>, record: &ShareRecord) -> Option<Arc<ShareState>> {
    match record {
        ShareRecord::Snapshot(_, state) => state.clone(),
        // An update of nothing is one of a state that was deleted.
        ShareRecord::Update(_, update) => {
            let before = before?;
            let share = before.share.with(&update.changes);
            Some(Arc::new(ShareState {
                leader_epoch: update.leader_epoch,
                updates: before.updates + 1,
                share,
                ..(**before).clone()
            }))
        }
    }
}

impl ShareStateShard {
    /// The leader of a partition begins: older ones can write no more.
    pub fn read(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, leader_epoch): (&ShareKey, i32),
    ) -> ShareStateEffects {
        let Some(state) = self.table.newest(key).map(Arc::clone) else {
            return self.answer(key, token, Ok(None));
        };
        if leader_epoch < state.leader_epoch {
            return self.answer(key, token, Err(ErrorCode::FencedLeaderEpoch));
        }
        if leader_epoch == state.leader_epoch {
            return self.answer(key, token, Ok(Some(state)));
        }
        let changes = ShareChanges {
            start: state.share.start,
            over: state.share.over,
            delivered: Vec::new(),
        };
        self.change(now, token, key, (&state, leader_epoch, &changes))
    }

    /// The leader of a partition begins that the group never read. Where it did, the leader hears what there is.
    pub fn begin(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, leader_epoch): (&ShareKey, i32),
        start: i64,
    ) -> ShareStateEffects {
        // A state imported from Kafka has the start offset -1 until its first fetch.
        let before = self.table.newest(key);
        if before.is_some_and(|state| state.share.start >= 0 || leader_epoch < state.leader_epoch) {
            return self.read(now, token, (key, leader_epoch));
        }
        let writer = Writer {
            epoch: before.map_or(0, |state| state.epoch),
            leader_epoch,
        };
        let share = StoredShare {
            start,
            ..StoredShare::default()
        };
        self.set(now, token, key, Some((writer, share)))
    }

    /// Takes up what changed, from whoever leads the partition.
    pub fn write(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        (writer, changes): (Writer, &ShareChanges),
    ) -> ShareStateEffects {
        let Some(state) = self.table.newest(key).map(Arc::clone) else {
            // The group was deleted, or has forgotten the topic.
            return self.answer(key, token, Err(ErrorCode::FencedStateEpoch));
        };
        if writer.leader_epoch < state.leader_epoch {
            return self.answer(key, token, Err(ErrorCode::FencedLeaderEpoch));
        }
        if writer.epoch != state.epoch {
            return self.answer(key, token, Err(ErrorCode::FencedStateEpoch));
        }
        self.change(now, token, key, (&state, writer.leader_epoch, changes))
    }

    /// Lets a group go on elsewhere. Whoever leads the partition has to read the state again.
    pub fn reset(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, start): (&ShareKey, i64),
    ) -> ShareStateEffects {
        let before = self.table.newest(key);
        let writer = Writer {
            epoch: before.map_or(0, |state| state.epoch + 1),
            leader_epoch: before.map_or(-1, |state| state.leader_epoch),
        };
        let share = StoredShare {
            start,
            ..StoredShare::default()
        };
        self.set(now, token, key, Some((writer, share)))
    }

    /// Forgets a state.
    pub fn delete(&mut self, now: Now, token: ReplyToken, key: &ShareKey) -> ShareStateEffects {
        if self.table.newest(key).is_none() {
            return self.answer(key, token, Ok(None));
        }
        self.set(now, token, key, None)
    }

    /// Says what is stored.
    pub fn look(&mut self, token: ReplyToken, key: &ShareKey) -> ShareStateEffects {
        let state = self.table.newest(key).map(Arc::clone);
        self.answer(key, token, Ok(state))
    }

    /// Forgets what groups have read of topics that are gone.
    pub fn forget_topics(&mut self, now: Now, is_gone: impl Fn(Uuid) -> bool) -> ShareStateEffects {
        let states = self.table.committed().keys();
        let gone: Vec<ShareKey> = states.filter(|key| is_gone(key.topic)).cloned().collect();
        let mut effects = ShareStateEffects::default();
        for key in gone {
            if self.table.newest(&key).is_some() {
                let forgotten = self.append(now, None, ShareRecord::Snapshot(key, None));
                effects.appends.extend(forgotten.appends);
            }
        }
        effects
    }

    /// A committed state.
    #[must_use]
    pub fn state(&self, key: &ShareKey) -> Option<&Arc<ShareState>> {
        self.table.committed().get(key)
    }

    /// The committed states: what a replay of the log gives.
    #[must_use]
    pub fn durable(&self) -> &BTreeMap<ShareKey, Arc<ShareState>> {
        self.table.committed()
    }

    /// The oldest open append is committed, as the batch at `base`.
    ///
    /// # Panics
    /// If an older append is open.
    pub fn committed(&mut self, now: Now, id: AppendId, base: Offset) -> ShareStateEffects {
        let append = self.open.commit(id);
        for record in &*append.records {
            self.table.commit(id, record.key());
            self.snapshots.apply(record, base);
        }
        let mut effects = self.prune(now, base);
        effects.replies.extend(append.parked);
        effects
    }

    /// An append did not reach the log and never will.
    ///
    /// # Panics
    /// If it has an outcome already.
    pub fn failed(&mut self, id: AppendId, failure: AppendFailure) -> ShareStateEffects {
        let append = self.open.fail(id);
        for record in &*append.records {
            self.table.fail(id, record.key());
        }
        refuse(append.parked, failure)
    }

    /// When [`Self::on_tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        self.open.next_deadline()
    }

    /// Refuses what waited too long for the log. The records may be committed still, so they stay.
    pub fn on_tick(&mut self, now: Now) -> ShareStateEffects {
        let mut parked = Vec::new();
        self.open
            .each_overdue(now.tick, |append| parked.append(&mut append.parked));
        refuse(parked, AppendFailure::TimedOut)
    }

    /// This node does not lead the partition any more: everyone who waits is sent away.
    pub fn unload(mut self) -> ShareStateEffects {
        let parked = self.open.abandon().into_iter().flat_map(|of| of.parked);
        refuse(parked.collect(), AppendFailure::NotLeader)
    }

    /// Answers when all that it rests on is committed.
    fn answer(
        &mut self,
        key: &ShareKey,
        token: ReplyToken,
        reply: ShareStateReply,
    ) -> ShareStateEffects {
        let mut effects = ShareStateEffects::default();
        match self.table.open_append(key) {
            Some(append) => effects.replies.extend(self.park(append, (token, reply))),
            None => effects.replies.push((token, reply)),
        }
        effects
    }

    /// Lets an answer wait for an append; gives a refusal back if that one is overdue already.
    fn park(
        &mut self,
        append: AppendId,
        parked: (ReplyToken, ShareStateReply),
    ) -> Option<(ReplyToken, ShareStateReply)> {
        let late = self.open.park(append, parked).err();
        late.map(|(token, _)| (token, Err(AppendFailure::TimedOut.code())))
    }

    /// Writes an update, or a snapshot where there were enough of those.
    fn change(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        (state, leader_epoch, changes): (&Arc<ShareState>, i32, &ShareChanges),
    ) -> ShareStateEffects {
        if state.updates >= SHARE_UPDATES_MAX {
            let writer = Writer {
                epoch: state.epoch,
                leader_epoch,
            };
            let share = state.share.with(changes);
            return self.set(now, token, key, Some((writer, share)));
        }
        let update = ShareUpdate {
            snapshot: state.snapshot,
            leader_epoch,
            changes: changes.clone(),
        };
        self.append(now, Some(token), ShareRecord::Update(key.clone(), update))
    }

    /// Writes a snapshot, or that there is nothing more.
    fn set(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        state: Option<(Writer, StoredShare)>,
    ) -> ShareStateEffects {
        let before = self.table.newest(key);
        let state = state.map(|(writer, share)| {
            Arc::new(ShareState {
                epoch: writer.epoch,
                leader_epoch: writer.leader_epoch,
                snapshot: before.map_or(0, |state| state.snapshot + 1),
                updates: 0,
                created_at: before.map_or(now.wall, |state| state.created_at),
                written_at: now.wall,
                share,
            })
        });
        self.append(now, Some(token), ShareRecord::Snapshot(key.clone(), state))
    }

    fn append(
        &mut self,
        now: Now,
        token: Option<ReplyToken>,
        record: ShareRecord,
    ) -> ShareStateEffects {
        let state = after(self.table.newest(record.key()), &record);
        let deadline = now.tick.after_ms(self.append_timeout_ms);
        let append: Append<ShareRecord> = self.open.open(vec![record], (), deadline);
        let key = append.records[0].key();
        self.table.write(append.id, key, state.clone());
        let mut effects = ShareStateEffects::default();
        if let Some(token) = token {
            let late = self.park(append.id, (token, Ok(state)));
            effects.replies.extend(late);
        }
        effects.appends.push(append);
        effects
    }

    /// Lets go of what no state needs. One that nobody writes is written again, so that it does not hold the log.
    fn prune(&mut self, now: Now, end: Offset) -> ShareStateEffects {
        let (key, at) = match self.snapshots.oldest() {
            Some((at, key)) => (Some(key.clone()), *at),
            None => (None, end),
        };
        let mut effects = ShareStateEffects::default();
        if at.value() - self.pruned.value() > SHARE_RECORDS_KEPT_MAX {
            self.pruned = at;
            effects.jobs.push(Prune(at));
        }
        // Live snapshots do not count, or many states would be rewritten in an endless cycle.
        let live = i64::try_from(self.snapshots.len()).unwrap_or(i64::MAX);
        if end.value() - at.value() > SHARE_RECORDS_KEPT_MAX.saturating_add(live.saturating_mul(2))
            && let Some(key) = key
            && self.table.open_append(&key).is_none()
            && let Some(state) = self.table.newest(&key)
        {
            let state = Arc::new(ShareState {
                snapshot: state.snapshot + 1,
                updates: 0,
                written_at: now.wall,
                ..(**state).clone()
            });
            let again = self.append(now, None, ShareRecord::Snapshot(key, Some(state)));
            effects.appends.extend(again.appends);
        }
        effects
    }
}

fn refuse(parked: Vec<(ReplyToken, ShareStateReply)>, failure: AppendFailure) -> ShareStateEffects {
    let refused = parked.into_iter();
    let refused = refused.map(|(token, _)| (token, Err(failure.code())));
    ShareStateEffects {
        replies: refused.collect(),
        ..ShareStateEffects::default()
    }
}
