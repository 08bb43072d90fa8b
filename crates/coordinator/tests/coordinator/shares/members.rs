//! Members of a share group: who reads what, who is refused, and what a new coordinator knows of them.

use std::collections::BTreeSet;

use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, DeletedGroup, GroupFilter, GroupState, OffsetCommitRequest,
    Reply, ShareHeartbeat, ShareReply, Topics,
};
use thalweg_coordinator::runtime::{AppendFailure, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::{
    Effects, Generation, GroupConfig, GroupId, GroupShard, MemberId, ShardLoader, TopicName,
};
use thalweg_model::{ErrorCode, Now, PartitionIndex, Tick, Timestamp, Uuid};

/// One topic with this many partitions, and the bytes of its id.
struct Known(i32, u8);

impl Topics for Known {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        (name.as_str() == "t").then_some((Uuid::from_bytes([self.1; 16]), self.0))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        Vec::new()
    }
}

struct World {
    shard: GroupShard,
    log: Vec<Record>,
    topics: Known,
    fails: bool,
    now_ms: u64,
}

fn group() -> GroupId {
    "g".into()
}

fn loaded(log: &[Record], now: Now) -> GroupShard {
    let mut loader = ShardLoader::new();
    for record in log {
        let (key, value) = record.encode().unwrap();
        let read = Record::decode(Some(&key), value.as_deref()).unwrap();
        assert_eq!(read.as_ref(), Some(record), "as it was written");
        loader.replay(record);
    }
    loader.finish(now, GroupConfig::default()).0
}

impl World {
    fn new(partitions: i32) -> Self {
        let mut world = Self {
            shard: loaded(&[], Now::default()),
            log: Vec::new(),
            topics: Known(partitions, 1),
            fails: false,
            now_ms: 0,
        };
        world.begin();
        world
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(i64::try_from(self.now_ms).unwrap()),
        }
    }

    fn begin(&mut self) {
        self.shard = loaded(&self.log, self.now());
    }

    /// Lets the log take what there is, or refuse it; the answer.
    fn settle(&mut self, effects: Effects) -> Option<Reply> {
        let now = self.now();
        let mut replies = effects.replies;
        for append in effects.appends {
            let effects = if self.fails {
                let failure = AppendFailure::NotEnoughReplicas;
                self.shard.failed(now, append.id, failure)
            } else {
                self.log.extend(append.records.iter().cloned());
                self.shard.committed(now, append.id)
            };
            replies.extend(effects.replies);
        }
        replies.pop().map(|(_, reply)| reply)
    }

    fn say(&mut self, member: &str, epoch: i32) -> ShareReply {
        let heartbeat = ShareHeartbeat {
            group: group(),
            member: member.into(),
            epoch,
            topics: (epoch == 0).then(|| BTreeSet::from(["t".into()])),
            ..ShareHeartbeat::default()
        };
        let (now, token) = (self.now(), ReplyToken(1));
        let effects = self
            .shard
            .share_heartbeat(now, token, &heartbeat, &self.topics);
        match self.settle(effects) {
            Some(Reply::Share(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    /// Somebody outside of the group commits a position.
    fn commit(&mut self) -> ErrorCode {
        let position = CommitPartition {
            partition: PartitionIndex(0),
            offset: 1,
            leader_epoch: None,
            metadata: None,
        };
        let request = OffsetCommitRequest {
            group: group(),
            generation: Generation::NONE,
            member: MemberId::default(),
            instance: None,
            retention_ms: None,
            topics: vec![CommitTopic {
                name: "t".into(),
                id: Uuid::NIL,
                partitions: vec![position],
            }],
            api_version: 9,
        };
        let effects = self
            .shard
            .commit_offsets(self.now(), ReplyToken(1), &request);
        match self.settle(effects) {
            Some(Reply::OffsetCommit(reply)) => reply.topics[0].partitions[0].error,
            other => panic!("{other:?}"),
        }
    }

    fn state(&self) -> Option<GroupState> {
        let listed = self.shard.list(&GroupFilter::default());
        listed.first().map(|group| group.state)
    }

    fn delete(&mut self) -> ErrorCode {
        let effects = self
            .shard
            .delete_groups(self.now(), ReplyToken(1), &[group()]);
        match self.settle(effects) {
            Some(Reply::DeleteGroups(deleted)) => {
                let [DeletedGroup { error, .. }] = deleted[..] else {
                    panic!("{deleted:?}");
                };
                error
            }
            other => panic!("{other:?}"),
        }
    }
}

fn numbers(assignment: Option<&Partitions>) -> Vec<i32> {
    let topics = assignment.unwrap().values();
    topics.flatten().copied().collect()
}

#[test]
fn each_partition_has_a_reader_and_each_member_something_to_read() {
    let mut world = World::new(3);
    let first = world.say("a", 0);
    assert_eq!(numbers(first.assignment.as_ref()), [0, 1, 2]);
    let second = world.say("b", 0);
    assert_eq!(numbers(second.assignment.as_ref()), [1]);
    let told = world.say("a", first.epoch);
    assert_eq!(numbers(told.assignment.as_ref()), [0, 2]);
    assert_eq!(
        world.say("a", told.epoch).assignment,
        None,
        "nothing is new"
    );
    for member in ["c", "d"] {
        world.say(member, 0);
    }
    let all = ["a", "b", "c", "d"].map(|member| world.say(member, 0).assignment);
    assert_eq!(all.map(|of| numbers(of.as_ref())), [[0], [1], [2], [0]]);
    // A topic that grows has new readers by the next heartbeat.
    world.topics.0 = 5;
    world.say("a", 0);
    assert_eq!(numbers(world.say("a", 0).assignment.as_ref()), [0, 4]);
    let came_later = |world: &World, partition| {
        let topic = Uuid::from_bytes([1; 16]);
        world.shard.came_later(&group(), topic, partition)
    };
    assert!([3, 4].into_iter().all(|of| came_later(&world, of)));
    assert!((0..3).all(|of| !came_later(&world, of)));
    // One that was deleted and made again is another one.
    world.topics.1 = 2;
    world.say("a", 0);
    let read = &world.shard.sharers(&group()).unwrap().read;
    assert!(read.keys().eq([&Uuid::from_bytes([2; 16])]), "{read:?}");

    let before = world.shard.durable().clone();
    world.begin();
    assert!(*world.shard.durable() == before, "as the log has it");
    assert_eq!(world.state(), Some(GroupState::Stable));
}

#[test]
fn members_that_are_not_heard_of_go_and_the_group_stays_until_it_is_deleted() {
    let mut world = World::new(2);
    let first = world.say("a", 0);
    world.say("b", 0);
    world.now_ms += 30_000;
    let first = world.say("a", first.epoch);
    world.now_ms += 30_000;
    let effects = world.shard.on_tick(world.now());
    assert!(world.settle(effects).is_none());
    let alone = world.say("a", first.epoch);
    assert_eq!(numbers(alone.assignment.as_ref()), [0, 1]);
    assert_eq!(world.delete(), ErrorCode::NonEmptyGroup);
    assert_eq!(world.say("a", -1).error, None);
    assert_eq!(world.state(), Some(GroupState::Empty));
    world.begin();
    assert_eq!(world.state(), Some(GroupState::Empty));
    assert_eq!(world.delete(), ErrorCode::None);
    assert_eq!(world.state(), None);
    world.begin();
    assert_eq!(world.state(), None);
    assert_eq!(world.delete(), ErrorCode::GroupIdNotFound);
}

#[test]
fn who_is_no_member_is_refused_and_so_is_everybody_whose_record_is_lost() {
    let mut world = World::new(1);
    assert_eq!(world.say("a", 3).error, Some(ErrorCode::GroupIdNotFound));
    assert_eq!(world.say("", 0).error, Some(ErrorCode::InvalidRequest));
    assert_eq!(world.state(), None);
    world.fails = true;
    let refused = world.say("a", 0).error;
    assert_eq!(refused, Some(ErrorCode::CoordinatorNotAvailable));
    world.fails = false;
    let member = world.say("a", 0);
    assert_eq!(numbers(member.assignment.as_ref()), [0]);
    let late = world.say("a", member.epoch + 7).error;
    assert_eq!(late, Some(ErrorCode::FencedMemberEpoch));
    assert_eq!(world.say("b", 1).error, Some(ErrorCode::UnknownMemberId));
    assert_eq!(
        world.commit(),
        ErrorCode::GroupIdNotFound,
        "it has no positions"
    );
}
