//! Tests share group assignment, member validation and coordinator failover.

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
struct TestTopics(i32, u8);

impl Topics for TestTopics {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        (name.as_str() == "t").then_some((Uuid::from_bytes([self.1; 16]), self.0))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        Vec::new()
    }
}

struct Harness {
    shard: GroupShard,
    log: Vec<Record>,
    topics: TestTopics,
    fails: bool,
    now_ms: u64,
}

fn group() -> GroupId {
    "g".into()
}

fn loaded(log: &[Record], now: Now) -> GroupShard {
    let mut loader = ShardLoader::default();
    for record in log {
        let (key, value) = record.encode().unwrap();
        let read = Record::decode(Some(&key), value.as_deref()).unwrap();
        assert_eq!(
            read.as_ref(),
            Some(record),
            "the record survives a round trip"
        );
        loader.replay(record);
    }
    loader.finish(now, GroupConfig::default()).0
}

impl Harness {
    fn new(partitions: i32) -> Self {
        let mut harness = Self {
            shard: loaded(&[], Now::default()),
            log: Vec::new(),
            topics: TestTopics(partitions, 1),
            fails: false,
            now_ms: 0,
        };
        harness.fail_over();
        harness
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(i64::try_from(self.now_ms).unwrap()),
        }
    }

    fn fail_over(&mut self) {
        self.shard = loaded(&self.log, self.now());
    }

    /// Commits or fails the appends, and returns the response.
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

    fn heartbeat(&mut self, member: &str, epoch: i32) -> ShareReply {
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
            .share_heartbeat(now, token, &heartbeat, &self.topics, 0);
        match self.settle(effects) {
            Some(Reply::Share(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    /// Commits an offset as a non-member.
    fn commit(&mut self) -> ErrorCode {
        let commit = CommitPartition {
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
                partitions: vec![commit],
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

fn partition_ids(assignment: Option<&Partitions>) -> Vec<i32> {
    let topics = assignment.unwrap().values();
    topics.flatten().copied().collect()
}

#[test]
fn assignment_covers_every_partition_and_every_member() {
    let mut harness = Harness::new(3);
    let first = harness.heartbeat("a", 0);
    assert_eq!(partition_ids(first.assignment.as_ref()), [0, 1, 2]);
    let second = harness.heartbeat("b", 0);
    assert_eq!(partition_ids(second.assignment.as_ref()), [1]);
    let response = harness.heartbeat("a", first.epoch);
    assert_eq!(partition_ids(response.assignment.as_ref()), [0, 2]);
    assert_eq!(
        harness.heartbeat("a", response.epoch).assignment,
        None,
        "the assignment is unchanged"
    );
    for member in ["c", "d"] {
        harness.heartbeat(member, 0);
    }
    let all = ["a", "b", "c", "d"].map(|member| harness.heartbeat(member, 0).assignment);
    assert_eq!(
        all.map(|entry| partition_ids(entry.as_ref())),
        [[0], [1], [2], [0]]
    );

    // New partitions are assigned by the next heartbeat.
    harness.topics.0 = 5;
    harness.heartbeat("a", 0);
    assert_eq!(
        partition_ids(harness.heartbeat("a", 0).assignment.as_ref()),
        [0, 4]
    );
    let is_added = |harness: &Harness, partition| {
        let topic = Uuid::from_bytes([1; 16]);
        harness.shard.is_added_partition(&group(), topic, partition)
    };
    assert!([3, 4].into_iter().all(|entry| is_added(&harness, entry)));
    assert!((0..3).all(|entry| !is_added(&harness, entry)));

    // A recreated topic has a new id.
    harness.topics.1 = 2;
    harness.heartbeat("a", 0);
    let read = &harness.shard.share_group(&group()).unwrap().read;
    assert!(read.keys().eq([&Uuid::from_bytes([2; 16])]), "{read:?}");

    let before = harness.shard.durable().clone();
    harness.fail_over();
    assert!(
        *harness.shard.durable() == before,
        "replay gives the same state"
    );
    assert_eq!(harness.state(), Some(GroupState::Stable));
}

#[test]
fn silent_members_expire_and_the_empty_group_stays_until_deleted() {
    let mut harness = Harness::new(2);
    let first = harness.heartbeat("a", 0);
    harness.heartbeat("b", 0);
    harness.now_ms += 30_000;
    let first = harness.heartbeat("a", first.epoch);
    harness.now_ms += 30_000;
    let effects = harness.shard.on_tick(harness.now(), harness.now().wall);
    assert!(harness.settle(effects).is_none());
    let alone = harness.heartbeat("a", first.epoch);
    assert_eq!(partition_ids(alone.assignment.as_ref()), [0, 1]);
    assert_eq!(harness.delete(), ErrorCode::NonEmptyGroup);

    assert_eq!(harness.heartbeat("a", -1).error, None);
    assert_eq!(harness.state(), Some(GroupState::Empty));
    harness.fail_over();
    assert_eq!(harness.state(), Some(GroupState::Empty));
    assert_eq!(harness.delete(), ErrorCode::None);
    assert_eq!(harness.state(), None);
    harness.fail_over();
    assert_eq!(harness.state(), None);
    assert_eq!(harness.delete(), ErrorCode::GroupIdNotFound);
}

#[test]
fn heartbeat_fails_for_unknown_members_and_failed_appends() {
    let mut harness = Harness::new(1);
    assert_eq!(
        harness.heartbeat("a", 3).error,
        Some(ErrorCode::GroupIdNotFound)
    );
    assert_eq!(
        harness.heartbeat("", 0).error,
        Some(ErrorCode::InvalidRequest)
    );
    assert_eq!(harness.state(), None);
    harness.fails = true;
    let refused = harness.heartbeat("a", 0).error;
    assert_eq!(refused, Some(ErrorCode::CoordinatorNotAvailable));
    harness.fails = false;
    let member = harness.heartbeat("a", 0);
    assert_eq!(partition_ids(member.assignment.as_ref()), [0]);
    let late = harness.heartbeat("a", member.epoch + 7).error;
    assert_eq!(late, Some(ErrorCode::FencedMemberEpoch));
    assert_eq!(
        harness.heartbeat("b", 1).error,
        Some(ErrorCode::UnknownMemberId)
    );
    assert_eq!(
        harness.commit(),
        ErrorCode::GroupIdNotFound,
        "share groups have no committed offsets"
    );
}
