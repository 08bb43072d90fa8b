//! The share coordinator, which stores share partition state in `__share_group_state`.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, Now, Offset, Tick, Uuid};

use super::record::{ShareRecord, ShareUpdate};
use super::snapshots::Snapshots;
use super::state::{ShareChanges, ShareKey, ShareState, StoredShare};
use crate::limits::{SHARE_RECORDS_KEPT_MAX, SHARE_UPDATES_MAX};
use crate::runtime::{
    Append, AppendFailure, AppendId, BatchError, Effects, InFlightAppends, ReplyToken, Table,
};

/// The response to a request: the resulting state, if there is one.
pub type ShareStateReply = Result<Option<Arc<ShareState>>, ErrorCode>;

/// A job to delete the log's obsolete records below this offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune(pub Offset);

/// The result of one step.
pub type ShareStateEffects = Effects<ShareRecord, ShareStateReply, Prune>;

/// The epochs with which a partition leader writes, used for fencing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterEpochs {
    /// The state epoch that the leader read.
    pub epoch: i32,
    /// The leader epoch.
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
    in_flight: InFlightAppends<ShareRecord, (ReplyToken, ShareStateReply)>,
    /// The offset of each state's latest snapshot. Records before the oldest can be pruned.
    snapshots: Snapshots,
    pruned: Offset,
    append_timeout_ms: u64,
}

impl ShareStateLoader {
    /// Replays a committed batch, in log order.
    ///
    /// # Errors
    /// Corrupt data was skipped.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        let mut result = Ok(());
        let offset = batch.header().first_offset();
        ShareRecord::for_each_in_batch(batch, |record| match record {
            Ok(record) => self.replay(record, offset),
            Err(error) => result = Err(error),
        });
        result
    }

    /// Replays a committed record of the batch at an offset.
    pub fn replay(&mut self, record: &ShareRecord, offset: Offset) {
        self.snapshots.apply(record, offset);
        let previous = self.states.get(record.key());
        match apply_record(previous, record) {
            Some(state) => self.states.insert(record.key().clone(), state),
            None => self.states.remove(record.key()),
        };
    }

    /// Finishes loading.
    #[must_use]
    pub fn finish(self, append_timeout_ms: u64) -> ShareStateShard {
        ShareStateShard {
            table: Table::new(self.states),
            in_flight: InFlightAppends::default(),
            snapshots: self.snapshots,
            pruned: Offset::ZERO,
            append_timeout_ms,
        }
    }
}

fn apply_record(
    previous: Option<&Arc<ShareState>>,
    record: &ShareRecord,
) -> Option<Arc<ShareState>> {
    match record {
        ShareRecord::Snapshot(_, state) => state.clone(),
        // An update without a snapshot belongs to a deleted state.
        ShareRecord::Update(_, update) => {
            let previous = previous?;
            let share = previous.share.with_changes(&update.changes);
            Some(Arc::new(ShareState {
                leader_epoch: update.leader_epoch,
                updates: previous.updates + 1,
                share,
                ..(**previous).clone()
            }))
        }
    }
}

impl ShareStateShard {
    /// Reads the state for a partition leader, and fences older leader epochs.
    pub fn read(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, leader_epoch): (&ShareKey, i32),
    ) -> ShareStateEffects {
        let Some(state) = self.table.latest(key).map(Arc::clone) else {
            return self.respond(key, token, Ok(None));
        };
        if leader_epoch < state.leader_epoch {
            return self.respond(key, token, Err(ErrorCode::FencedLeaderEpoch));
        }
        if leader_epoch == state.leader_epoch {
            return self.respond(key, token, Ok(Some(state)));
        }
        let changes = ShareChanges {
            start: state.share.start,
            over: state.share.over,
            delivered: Vec::new(),
        };
        self.write_update(now, token, key, &state, leader_epoch, &changes)
    }

    /// Initializes the state of a partition that the group has never consumed. Otherwise acts like
    /// [`Self::read`].
    pub fn initialize(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, leader_epoch): (&ShareKey, i32),
        start: i64,
    ) -> ShareStateEffects {
        // A state imported from Kafka has the start offset -1 until its first fetch.
        let previous = self.table.latest(key);
        if previous.is_some_and(|state| state.share.start >= 0 || leader_epoch < state.leader_epoch)
        {
            return self.read(now, token, (key, leader_epoch));
        }
        let writer = WriterEpochs {
            epoch: previous.map_or(0, |state| state.epoch),
            leader_epoch,
        };
        let share = StoredShare {
            start,
            ..StoredShare::default()
        };
        self.write_snapshot(now, token, key, Some((writer, share)))
    }

    /// Stores changes from the partition leader.
    pub fn write(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        (writer, changes): (WriterEpochs, &ShareChanges),
    ) -> ShareStateEffects {
        let Some(state) = self.table.latest(key).map(Arc::clone) else {
            // The group, or its state for this topic, was deleted.
            return self.respond(key, token, Err(ErrorCode::FencedStateEpoch));
        };
        if writer.leader_epoch < state.leader_epoch {
            return self.respond(key, token, Err(ErrorCode::FencedLeaderEpoch));
        }
        if writer.epoch != state.epoch {
            return self.respond(key, token, Err(ErrorCode::FencedStateEpoch));
        }
        self.write_update(now, token, key, &state, writer.leader_epoch, changes)
    }

    /// Resets the start offset and bumps the state epoch, so the partition leader must reload the
    /// state.
    pub fn reset(
        &mut self,
        now: Now,
        token: ReplyToken,
        (key, start): (&ShareKey, i64),
    ) -> ShareStateEffects {
        let previous = self.table.latest(key);
        let writer = WriterEpochs {
            epoch: previous.map_or(0, |state| state.epoch + 1),
            leader_epoch: previous.map_or(-1, |state| state.leader_epoch),
        };
        let share = StoredShare {
            start,
            ..StoredShare::default()
        };
        self.write_snapshot(now, token, key, Some((writer, share)))
    }

    /// Deletes a state.
    pub fn delete(&mut self, now: Now, token: ReplyToken, key: &ShareKey) -> ShareStateEffects {
        if self.table.latest(key).is_none() {
            return self.respond(key, token, Ok(None));
        }
        self.write_snapshot(now, token, key, None)
    }

    /// Returns the stored state without fencing any leader.
    pub fn describe(&mut self, token: ReplyToken, key: &ShareKey) -> ShareStateEffects {
        let state = self.table.latest(key).map(Arc::clone);
        self.respond(key, token, Ok(state))
    }

    /// Deletes the states of deleted topics.
    pub fn delete_topics(
        &mut self,
        now: Now,
        is_deleted: impl Fn(Uuid) -> bool,
    ) -> ShareStateEffects {
        let states = self.table.committed().keys();
        let deleted: Vec<ShareKey> = states
            .filter(|key| is_deleted(key.topic))
            .cloned()
            .collect();
        let mut effects = ShareStateEffects::default();
        for key in deleted {
            if self.table.latest(&key).is_some() {
                let tombstoned = self.append(now, None, ShareRecord::Snapshot(key, None));
                effects.appends.extend(tombstoned.appends);
            }
        }
        effects
    }

    /// The committed states, equal to a replay of the log.
    #[must_use]
    pub fn durable(&self) -> &BTreeMap<ShareKey, Arc<ShareState>> {
        self.table.committed()
    }

    /// Handles the commit of the oldest in-flight append, as the batch at `base`.
    ///
    /// # Panics
    /// If an older append is still in flight.
    pub fn committed(&mut self, now: Now, id: AppendId, base: Offset) -> ShareStateEffects {
        let append = self.in_flight.commit(id);
        for record in &*append.records {
            self.table.commit(id, record.key());
            self.snapshots.apply(record, base);
        }
        let mut effects = self.prune(now, base);
        effects.replies.extend(append.parked);
        effects
    }

    /// Handles an append that did not reach the log and never will.
    ///
    /// # Panics
    /// If its result was already reported.
    pub fn failed(&mut self, id: AppendId, failure: AppendFailure) -> ShareStateEffects {
        let append = self.in_flight.fail(id);
        for record in &*append.records {
            self.table.fail(id, record.key());
        }
        fail_parked(append.parked, failure)
    }

    /// When [`Self::on_tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        self.in_flight.next_deadline()
    }

    /// Fails requests whose append has timed out. The append stays in flight, because it may still
    /// commit.
    pub fn on_tick(&mut self, now: Now) -> ShareStateEffects {
        let mut parked = Vec::new();
        self.in_flight
            .for_each_timed_out(now.tick, |append| parked.append(&mut append.parked));
        fail_parked(parked, AppendFailure::TimedOut)
    }

    /// Fails all pending requests after this broker has lost leadership of the partition.
    pub fn unload(mut self) -> ShareStateEffects {
        let parked = self
            .in_flight
            .abandon()
            .into_iter()
            .flat_map(|append| append.parked);
        fail_parked(parked.collect(), AppendFailure::NotLeader)
    }

    /// Responds once the key's latest write is committed.
    fn respond(
        &mut self,
        key: &ShareKey,
        token: ReplyToken,
        reply: ShareStateReply,
    ) -> ShareStateEffects {
        let mut effects = ShareStateEffects::default();
        match self.table.in_flight_append(key) {
            Some(append) => effects.replies.extend(self.park(append, (token, reply))),
            None => effects.replies.push((token, reply)),
        }
        effects
    }

    /// Parks a response on an append. Returns an error response if the append has already timed
    /// out.
    fn park(
        &mut self,
        append: AppendId,
        parked: (ReplyToken, ShareStateReply),
    ) -> Option<(ReplyToken, ShareStateReply)> {
        let timed_out = self.in_flight.park(append, parked).err();
        timed_out.map(|(token, _)| (token, Err(AppendFailure::TimedOut.code())))
    }

    /// Writes an update, or a snapshot after `SHARE_UPDATES_MAX` updates.
    fn write_update(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        state: &Arc<ShareState>,
        leader_epoch: i32,
        changes: &ShareChanges,
    ) -> ShareStateEffects {
        if state.updates >= SHARE_UPDATES_MAX {
            let writer = WriterEpochs {
                epoch: state.epoch,
                leader_epoch,
            };
            let share = state.share.with_changes(changes);
            return self.write_snapshot(now, token, key, Some((writer, share)));
        }
        let update = ShareUpdate {
            snapshot: state.snapshot,
            leader_epoch,
            changes: changes.clone(),
        };
        self.append(now, Some(token), ShareRecord::Update(key.clone(), update))
    }

    /// Writes a snapshot, or a tombstone if `state` is `None`.
    fn write_snapshot(
        &mut self,
        now: Now,
        token: ReplyToken,
        key: &ShareKey,
        state: Option<(WriterEpochs, StoredShare)>,
    ) -> ShareStateEffects {
        let previous = self.table.latest(key);
        let state = state.map(|(writer, share)| {
            Arc::new(ShareState {
                epoch: writer.epoch,
                leader_epoch: writer.leader_epoch,
                snapshot: previous.map_or(0, |state| state.snapshot + 1),
                updates: 0,
                created_at: previous.map_or(now.wall, |state| state.created_at),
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
        let state = apply_record(self.table.latest(record.key()), &record);
        let deadline = now.tick.after_ms(self.append_timeout_ms);
        let append: Append<ShareRecord> = self.in_flight.start(vec![record], (), deadline);
        let key = append.records[0].key();
        self.table.write(append.id, key, state.clone());
        let mut effects = ShareStateEffects::default();
        if let Some(token) = token {
            let timed_out = self.park(append.id, (token, Ok(state)));
            effects.replies.extend(timed_out);
        }
        effects.appends.push(append);
        effects
    }

    /// Prunes obsolete records. An idle state's snapshot is rewritten, so that it does not block
    /// pruning.
    fn prune(&mut self, now: Now, end: Offset) -> ShareStateEffects {
        let (key, offset) = match self.snapshots.oldest() {
            Some((offset, key)) => (Some(key.clone()), *offset),
            None => (None, end),
        };

        let mut effects = ShareStateEffects::default();
        if offset.value() - self.pruned.value() > SHARE_RECORDS_KEPT_MAX {
            self.pruned = offset;
            effects.jobs.push(Prune(offset));
        }

        // Live snapshots do not count, or many states would be rewritten in an endless cycle.
        let live = i64::try_from(self.snapshots.len()).unwrap_or(i64::MAX);
        if end.value() - offset.value()
            > SHARE_RECORDS_KEPT_MAX.saturating_add(live.saturating_mul(2))
            && let Some(key) = key
            && self.table.in_flight_append(&key).is_none()
            && let Some(state) = self.table.latest(&key)
        {
            let state = Arc::new(ShareState {
                snapshot: state.snapshot + 1,
                updates: 0,
                written_at: now.wall,
                ..(**state).clone()
            });
            let rewritten = self.append(now, None, ShareRecord::Snapshot(key, Some(state)));
            effects.appends.extend(rewritten.appends);
        }

        effects
    }
}

fn fail_parked(
    parked: Vec<(ReplyToken, ShareStateReply)>,
    failure: AppendFailure,
) -> ShareStateEffects {
    let failed = parked.into_iter();
    let failed = failed.map(|(token, _)| (token, Err(failure.code())));
    ShareStateEffects {
        replies: failed.collect(),
        ..ShareStateEffects::default()
    }
}
