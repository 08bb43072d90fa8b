//! What is stored of a partition that a group reads: by whoever leads it now, and for whoever leads it next.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_coordinator::runtime::{Append, ReplyToken};
use thalweg_coordinator::share::{
    Delivered, DeliveryState, Prune, ShareChanges, ShareKey, ShareRecord, ShareState,
    ShareStateEffects, ShareStateLoader, ShareStateReply, ShareStateShard, Writer,
};
use thalweg_model::{ErrorCode, Now, Offset, Uuid};

const TOKEN: ReplyToken = ReplyToken(1);

struct World {
    shard: ShareStateShard,
    log: Vec<ShareRecord>,
    pruned: i64,
}

fn key(partition: i32) -> ShareKey {
    ShareKey {
        group: "g".into(),
        topic: Uuid::from_bytes([1; 16]),
        partition,
    }
}

fn writer(epoch: i32, leader_epoch: i32) -> Writer {
    Writer {
        epoch,
        leader_epoch,
    }
}

/// The record at an offset is accepted; those below a start are over.
fn accepted(start: i64, at: i64) -> ShareChanges {
    ShareChanges {
        start,
        over: 1,
        delivered: vec![Delivered {
            first: at,
            last: at,
            state: DeliveryState::Acknowledged,
            count: 1,
        }],
    }
}

impl World {
    fn new() -> Self {
        Self {
            shard: ShareStateLoader::default().finish(1_000),
            log: Vec::new(),
            pruned: 0,
        }
    }

    /// Lets the log take what there is; the answer.
    fn settle(&mut self, effects: ShareStateEffects) -> Option<ShareStateReply> {
        let mut replies = effects.replies;
        let mut appends: Vec<Append<ShareRecord>> = effects.appends;
        while !appends.is_empty() {
            for append in std::mem::take(&mut appends) {
                let base = Offset::new(i64::try_from(self.log.len()).unwrap());
                self.log.extend(append.records.iter().cloned());
                let effects = self.shard.committed(Now::default(), append.id, base);
                replies.extend(effects.replies);
                appends.extend(effects.appends);
                for Prune(up_to) in effects.jobs {
                    self.pruned = up_to.value();
                }
            }
        }
        replies.pop().map(|(_, reply)| reply)
    }

    fn write(&mut self, partition: i32, writer: Writer, changes: &ShareChanges) -> ShareStateReply {
        let key = key(partition);
        let written = self
            .shard
            .write(Now::default(), TOKEN, &key, (writer, changes));
        self.settle(written).unwrap()
    }

    fn begin(&mut self, partition: i32, leader_epoch: i32, start: i64) -> ShareStateReply {
        let key = (&key(partition), leader_epoch);
        let begun = self.shard.begin(Now::default(), TOKEN, key, start);
        self.settle(begun).unwrap()
    }

    fn read(&mut self, leader_epoch: i32) -> ShareStateReply {
        let read = self
            .shard
            .read(Now::default(), TOKEN, (&key(0), leader_epoch));
        self.settle(read).unwrap()
    }

    /// What another coordinator finds, of what is left of the log.
    fn replayed(&self) -> BTreeMap<ShareKey, Arc<ShareState>> {
        let mut loader = ShareStateLoader::default();
        for (at, record) in (0..).zip(&self.log) {
            if at < self.pruned {
                continue;
            }
            let (key, value) = record.encode().unwrap();
            let read = ShareRecord::decode(Some(&key), value.as_deref()).unwrap();
            assert_eq!(read.as_ref(), Some(record), "as it was written");
            loader.replay(record, Offset::new(at));
        }
        loader.finish(1_000).durable().clone()
    }
}

#[test]
fn a_leader_that_was_replaced_writes_no_more() {
    let mut world = World::new();
    assert_eq!(world.read(4), Ok(None));
    let nothing = world.write(0, writer(0, 4), &accepted(0, 2));
    assert_eq!(nothing, Err(ErrorCode::FencedStateEpoch));
    world.begin(0, 4, 0).unwrap();
    // Whoever did not hear the answer, or comes a moment later, finds what is there.
    let begun = world.begin(0, 4, 3).unwrap().unwrap();
    assert_eq!(begun.share.start, 0);
    world.write(0, writer(0, 4), &accepted(0, 2)).unwrap();
    let read = world.read(5).unwrap().unwrap();
    assert_eq!(read.share.delivered, accepted(0, 2).delivered);
    let late = world.write(0, writer(0, 4), &accepted(3, 4));
    assert_eq!(late, Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(world.read(4), Err(ErrorCode::FencedLeaderEpoch));
    // Nor does one that has not heard that the group was moved.
    let moved = world.shard.reset(Now::default(), TOKEN, (&key(0), 7));
    let moved = world.settle(moved).unwrap().unwrap().unwrap();
    assert_eq!((moved.epoch, moved.share.start), (1, 7));
    let late = world.write(0, writer(0, 5), &accepted(3, 4));
    assert_eq!(late, Err(ErrorCode::FencedStateEpoch));
    world.write(0, writer(1, 5), &accepted(7, 9)).unwrap();
    assert_eq!(world.replayed(), *world.shard.durable());
    let deleted = world.shard.delete(Now::default(), TOKEN, &key(0));
    assert_eq!(world.settle(deleted), Some(Ok(None)));
    assert_eq!(world.read(5), Ok(None));
    assert_eq!(world.replayed(), BTreeMap::new());
    let late = world.write(0, writer(1, 5), &accepted(9, 10));
    assert_eq!(
        late,
        Err(ErrorCode::FencedStateEpoch),
        "it does not come back"
    );
}

#[test]
fn the_log_stays_short_and_whole() {
    let mut world = World::new();
    // A group that reads no more, beside one that does.
    world.begin(1, 0, 0).unwrap();
    world.begin(0, 0, 0).unwrap();
    for at in 0..45_000 {
        world.write(0, writer(0, 0), &accepted(at, at + 1)).unwrap();
    }
    assert!(world.pruned > 0, "nothing was let go");
    let left = i64::try_from(world.log.len()).unwrap() - world.pruned;
    assert!(left < 42_000, "{left} records are left");
    assert_eq!(world.replayed(), *world.shard.durable());
    let topic = key(0).topic;
    let forgotten = world.shard.forget_topics(Now::default(), |of| of == topic);
    assert_eq!(world.settle(forgotten), None);
    assert_eq!(world.replayed(), BTreeMap::new());
}

#[test]
fn many_idle_states_are_not_rewritten_endlessly() {
    let state = World::new().begin(0, 0, 0).unwrap();
    let (mut loader, count) = (ShareStateLoader::default(), 25_000);
    for partition in 0..count {
        let snapshot = ShareRecord::Snapshot(key(partition), state.clone());
        loader.replay(&snapshot, Offset::new(partition.into()));
    }
    let (mut shard, now) = (loader.finish(1_000), Now::default());
    let reset = shard.reset(now, TOKEN, (&key(0), 1));
    let effects = shard.committed(now, reset.appends[0].id, Offset::new(count.into()));
    assert_eq!(effects.appends.len(), 0);
}

#[test]
fn an_uninitialized_start_offset_is_set_by_the_current_leader() {
    let mut world = World::new();
    world.begin(0, 4, -1).unwrap();
    assert_eq!(world.begin(0, 3, 5), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(world.begin(0, 4, 7).unwrap().unwrap().share.start, 7);
    assert_eq!(world.replayed(), *world.shard.durable());
}
