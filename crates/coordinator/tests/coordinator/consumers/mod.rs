//! Tests consumer groups, with and without classic members, under failed appends, lost responses
//! and coordinator failovers.

mod classic;
mod migration;

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;
use proptest::test_runner::Config;
use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, ConsumerHeartbeat, ConsumerReply, GroupFilter, GroupState,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, Reply, Topics,
};
use thalweg_coordinator::runtime::{AppendFailure, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::{
    Append, Effects, Generation, GroupConfig, GroupId, GroupShard, MemberId, ShardLoader, TopicName,
};
use thalweg_model::{ErrorCode, Now, PartitionIndex, Tick, Timestamp, Uuid};

use classic::ClassicClient;

/// Topics `a` and `b`, with this many partitions.
struct TestTopics([i32; 2]);

impl Topics for TestTopics {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        let index = ["a", "b"]
            .iter()
            .position(|known| *known == name.as_str())?;
        Some((
            Uuid::from_bytes([u8::try_from(index).unwrap() + 1; 16]),
            self.0[index],
        ))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        vec!["a".into(), "b".into()]
    }
}

#[derive(Debug, Default)]
struct Client {
    id: MemberId,
    epoch: i32,
    owned: Partitions,
    waiting: Option<ReplyToken>,
    /// Whether the next heartbeat includes all fields, because a response was lost.
    sends_full_request: bool,
    last_response_ms: u64,
    /// Set if it speaks the classic protocol.
    classic: Option<ClassicClient>,
}

struct Harness {
    shard: Option<GroupShard>,
    topics: TestTopics,
    log: Vec<Record>,
    in_flight: VecDeque<Append>,
    responses: BTreeMap<ReplyToken, Reply>,
    clients: Vec<Client>,
    tokens: u64,
    now_ms: u64,
    assignment_interval_ms: u64,
}

fn group() -> GroupId {
    "g".into()
}

impl Client {
    /// Drops the response that the client is waiting for.
    fn lose_response(&mut self) {
        if self.waiting.take().is_some() {
            self.sends_full_request = true;
            if let Some(classic) = &mut self.classic {
                classic.rejoin();
            }
        }
    }

    fn reset(&mut self) {
        self.owned.clear();
        self.epoch = 0;
        self.waiting = None;
        if let Some(classic) = &mut self.classic {
            classic.rejoin();
        }
    }
}

impl Harness {
    fn new() -> Self {
        let mut harness = Self {
            shard: None,
            topics: TestTopics([5, 3]),
            log: Vec::new(),
            in_flight: VecDeque::new(),
            responses: BTreeMap::new(),
            clients: Vec::new(),
            tokens: 0,
            now_ms: 1,
            assignment_interval_ms: 0,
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

    /// Loads a new coordinator from the committed log.
    fn fail_over(&mut self) {
        let mut loader = ShardLoader::default();
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(Some(&key), value.as_deref()).unwrap();
            assert_eq!(
                read.as_ref(),
                Some(record),
                "the record survives a round trip"
            );
            loader.replay(record);
        }
        let (shard, effects) = loader.finish(self.now(), GroupConfig::default());
        self.shard = Some(shard);
        self.in_flight.clear();
        self.apply_effects(effects);
        for client in &mut self.clients {
            client.lose_response();
        }
    }

    fn apply_effects(&mut self, effects: Effects) {
        self.in_flight.extend(effects.appends);
        self.responses.extend(effects.replies);
    }

    fn shard(&mut self) -> &mut GroupShard {
        self.shard.as_mut().unwrap()
    }

    fn settle(&mut self, fails: bool) {
        while !self.in_flight.is_empty() {
            self.settle_one(fails);
        }
        self.deliver_responses();
    }

    /// Commits or fails the oldest append.
    fn settle_one(&mut self, fails: bool) {
        let now = self.now();
        if let Some(append) = self.in_flight.pop_front() {
            let effects = if fails {
                self.shard()
                    .failed(now, append.id, AppendFailure::NotEnoughReplicas)
            } else {
                self.log.extend(append.records.iter().cloned());
                self.shard().committed(now, append.id)
            };
            self.apply_effects(effects);
        }
        self.deliver_responses();
    }

    fn send(&mut self, heartbeat: &ConsumerHeartbeat) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        let now = self.now();
        let shard = self.shard.as_mut().unwrap();
        let effects = shard.consumer_heartbeat(
            now,
            token,
            heartbeat,
            &self.topics,
            self.assignment_interval_ms,
        );
        self.apply_effects(effects);
        token
    }

    fn heartbeat(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.waiting.is_some() {
            return;
        }
        if client.classic.is_some() {
            return self.step_classic(index);
        }

        let sends_full_request = client.sends_full_request || client.epoch == 0;
        let heartbeat = ConsumerHeartbeat {
            group: group(),
            member: client.id.clone(),
            epoch: client.epoch,
            rebalance_timeout_ms: sends_full_request.then_some(60_000),
            topics: sends_full_request.then(|| ["a".into(), "b".into()].into()),
            owned: Some(client.owned.clone()),
            ..ConsumerHeartbeat::default()
        };

        let token = self.send(&heartbeat);
        let client = &mut self.clients[index];
        client.waiting = Some(token);
        client.sends_full_request = false;
        self.deliver_responses();
    }

    fn deliver_responses(&mut self) {
        let now = self.now_ms;
        for client in &mut self.clients {
            let reply = client
                .waiting
                .and_then(|token| self.responses.remove(&token));
            let Some(reply) = reply else {
                continue;
            };
            client.waiting = None;
            client.last_response_ms = now;
            let Reply::Consumer(reply) = reply else {
                client.on_classic_response(reply, &self.topics);
                continue;
            };
            match reply.error {
                Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    client.owned.clear();
                    client.epoch = 0;
                }
                Some(_) => client.sends_full_request = true,
                None => {
                    client.epoch = reply.epoch;
                    if let Some(assignment) = reply.assignment {
                        client.owned = assignment;
                    }
                }
            }
        }

        self.check_owners();
    }

    /// Asserts that no partition has two owners.
    fn check_owners(&self) {
        let mut seen = BTreeMap::new();
        for client in &self.clients {
            for (topic, partitions) in &client.owned {
                for partition in partitions {
                    let other = seen.insert((*topic, *partition), &client.id);
                    assert_eq!(other, None, "{topic} {partition} {}", client.id);
                }
            }
        }
    }

    fn advance_time(&mut self, millis: u64) {
        self.now_ms += millis;
        let now = self.now();
        let effects = self.shard().on_tick(now, now.wall);
        self.apply_effects(effects);
        // A client that gets no response for a long time drops its partitions.
        let now = self.now_ms;
        for client in &mut self.clients {
            if now - client.last_response_ms > 30_000 {
                client.reset();
            }
        }
    }

    fn add_client(&mut self) {
        self.tokens += 1;
        self.clients.push(Client {
            id: format!("m{}", self.tokens).into(),
            last_response_ms: self.now_ms,
            ..Client::default()
        });
    }

    fn add_classic_client(&mut self, is_cooperative: bool) {
        self.clients.push(Client {
            last_response_ms: self.now_ms,
            classic: Some(ClassicClient::new(is_cooperative)),
            ..Client::default()
        });
    }

    fn leave(&mut self, index: usize) {
        let client = self.clients.remove(index);
        if client.classic.is_some() {
            self.leave_classic(client.id);
        } else if client.epoch > 0 {
            let heartbeat = ConsumerHeartbeat {
                group: group(),
                member: client.id,
                epoch: -1,
                ..ConsumerHeartbeat::default()
            };
            self.send(&heartbeat);
        }
    }

    fn commit(&mut self, request: &OffsetCommitRequest) -> ErrorCode {
        let (now, token) = (self.now(), ReplyToken(1_000));
        let effects = self.shard().commit_offsets(now, token, request);
        self.apply_effects(effects);
        self.settle(false);
        let Some(Reply::OffsetCommit(reply)) = self.responses.remove(&token) else {
            panic!("no response");
        };
        reply.topics[0].partitions[0].error
    }

    fn state(&mut self) -> Option<GroupState> {
        let listed = self.shard().list(&GroupFilter::default());
        listed.first().map(|group| group.state)
    }
}

#[derive(Clone, Debug)]
enum Step {
    Heartbeat(usize),
    Settle,
    Fail,
    FailOne,
    Join,
    JoinClassic,
    Leave(usize),
    Crash(usize),
    LoseResponse(usize),
    AdvanceTime(u64),
    Failover,
    AddPartition,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..6_usize).prop_map(Step::Heartbeat),
        8 => Just(Step::Settle),
        1 => Just(Step::Fail),
        1 => Just(Step::FailOne),
        2 => Just(Step::Join),
        2 => Just(Step::JoinClassic),
        1 => (0..6_usize).prop_map(Step::Leave),
        1 => (0..6_usize).prop_map(Step::Crash),
        2 => (0..6_usize).prop_map(Step::LoseResponse),
        3 => (1..9_000_u64).prop_map(Step::AdvanceTime),
        1 => Just(Step::Failover),
        1 => Just(Step::AddPartition),
    ]
}

/// The rebalance protocol of the classic members, if there are any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClassicMode {
    None,
    Eager,
    Cooperative,
}

fn run(steps: Vec<Step>, classic_mode: ClassicMode, last_is_classic: bool) {
    let mut harness = Harness::new();
    harness.assignment_interval_ms = [0, 1_000][steps.len() % 2];
    harness.add_client();

    for step in steps {
        let count = harness.clients.len();
        let index = |index: usize| (count > 0).then(|| index % count);
        match step {
            Step::Heartbeat(client) => index(client)
                .into_iter()
                .for_each(|index| harness.heartbeat(index)),
            Step::Settle => harness.settle(false),
            Step::Fail => harness.settle(true),
            Step::FailOne => harness.settle_one(true),
            Step::Join if count < 6 => harness.add_client(),
            Step::JoinClassic if count < 6 && classic_mode != ClassicMode::None => {
                harness.add_classic_client(classic_mode == ClassicMode::Cooperative);
            }
            Step::Join | Step::JoinClassic => {}
            Step::Leave(client) => index(client)
                .into_iter()
                .for_each(|index| harness.leave(index)),
            Step::Crash(client) => index(client).into_iter().for_each(|index| {
                harness.clients.remove(index);
            }),
            Step::LoseResponse(client) => {
                if let Some(index) = index(client)
                    && let Some(token) = harness.clients[index].waiting
                {
                    harness.responses.remove(&token);
                    harness.clients[index].lose_response();
                }
            }
            Step::AdvanceTime(millis) => harness.advance_time(millis),
            Step::Failover => harness.fail_over(),
            Step::AddPartition => harness.topics.0[1] += 1,
        }
    }

    // Without further faults, the group converges on a balanced assignment, even after crashes.
    if last_is_classic {
        while let Some(index) = harness
            .clients
            .iter()
            .position(|entry| entry.classic.is_none())
        {
            harness.leave(index);
        }
        harness.add_classic_client(classic_mode == ClassicMode::Cooperative);
    } else {
        harness.add_client();
    }
    for _ in 0..40 {
        harness.advance_time(3_000);
        for index in 0..harness.clients.len() {
            harness.heartbeat(index);
            harness.settle(false);
        }
    }

    let count = |client: &Client| {
        client
            .owned
            .values()
            .map(|entry| entry.len())
            .sum::<usize>()
    };
    let counts: Vec<usize> = harness.clients.iter().map(count).collect();
    let all: i32 = harness.topics.0.iter().sum();
    assert_eq!(counts.iter().sum::<usize>(), usize::try_from(all).unwrap());
    assert!(
        counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1,
        "{counts:?}"
    );
    assert_eq!(harness.state(), Some(GroupState::Stable));
    let before = harness.shard().durable().clone();
    harness.fail_over();
    assert!(
        *harness.shard().durable() == before,
        "replay gives the same state"
    );
    while !harness.clients.is_empty() {
        harness.leave(0);
        harness.settle(false);
    }
    assert_eq!(harness.state(), Some(GroupState::Empty));

    // Without committed offsets, an empty group is deleted at the next expiry check.
    harness.advance_time(GroupConfig::default().offsets_retention_check_interval_ms);
    harness.settle(false);
    assert_eq!(harness.state(), None);
    assert_eq!(harness.shard().durable().modern_groups().count(), 0);
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn every_partition_gets_exactly_one_owner(steps in prop::collection::vec(step(), 0..120)) {
        run(steps, ClassicMode::None, false);
    }
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn members_of_both_protocols_share_a_group(
        steps in prop::collection::vec(step(), 0..120),
        classic_mode in prop_oneof![Just(ClassicMode::Eager), Just(ClassicMode::Cooperative)],
        last_is_classic: bool,
    ) {
        run(steps, classic_mode, last_is_classic);
    }
}

fn commit(member: &MemberId, epoch: i32) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group: group(),
        generation: Generation(epoch),
        member: member.clone(),
        instance: None,
        retention_ms: None,
        topics: vec![CommitTopic {
            name: "a".into(),
            id: Uuid::NIL,
            partitions: vec![CommitPartition {
                partition: PartitionIndex(0),
                offset: 1,
                leader_epoch: None,
                metadata: None,
            }],
        }],
        api_version: 9,
    }
}

#[test]
fn commit_requires_the_current_member_epoch() {
    let mut harness = Harness::new();
    harness.add_client();
    harness.heartbeat(0);
    harness.settle(false);
    let member = harness.clients[0].id.clone();
    for (member, epoch, expected) in [
        (member.clone(), 2, ErrorCode::None),
        (member, 1, ErrorCode::StaleMemberEpoch),
        ("other".into(), 1, ErrorCode::UnknownMemberId),
        (MemberId::default(), -1, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(harness.commit(&commit(&member, epoch)), expected);
    }
}

#[test]
fn a_tool_commits_for_a_group_without_members() {
    let mut harness = Harness::new();
    harness.add_client();
    harness.heartbeat(0);
    harness.settle(false);
    harness.leave(0);
    harness.settle(false);
    assert_eq!(
        harness.commit(&commit(&MemberId::default(), -1)),
        ErrorCode::None
    );
}

#[test]
fn empty_group_keeps_its_type_and_expires_offsets_from_becoming_empty() {
    let retention = GroupConfig::default().offsets_retention_ms.unsigned_abs();
    let mut harness = Harness::new();
    harness.add_client();
    harness.heartbeat(0);
    harness.settle(false);
    let member = harness.clients[0].id.clone();
    assert_eq!(harness.commit(&commit(&member, 2)), ErrorCode::None);

    // The member expires long after its last commit.
    for (millis, types) in [
        (2 * retention, &["consumer"][..]),
        (retention - 1, &["consumer"]),
        (retention, &[]),
    ] {
        harness.advance_time(millis);
        harness.settle(false);
        let listed = harness.shard().list(&GroupFilter::default());
        let listed: Vec<_> = listed.iter().map(|group| group.group_type).collect();
        assert_eq!(listed, types);
        harness.fail_over();
    }
}

#[test]
fn earlier_epoch_can_commit_partitions_owned_since_then() {
    let mut harness = Harness::new();
    harness.add_client();
    harness.add_client();
    for index in [0, 1, 0, 0] {
        harness.heartbeat(index);
        harness.settle(false);
    }

    harness.fail_over();
    let client = &harness.clients[0];
    assert_eq!(client.epoch, 3);
    let (topic, owned) = client.owned.first_key_value().unwrap();
    let (owned, mut request) = (owned.clone(), commit(&client.id, 2));
    request.topics[0].id = *topic;
    assert!(owned.len() < 5);
    for partition in 0..5 {
        request.topics[0].partitions[0].partition = PartitionIndex(partition);
        let is_accepted = harness.commit(&request) == ErrorCode::None;
        assert_eq!(is_accepted, owned.contains(&partition));
    }
}

#[test]
fn offset_fetch_validates_the_member_epoch() {
    let mut harness = Harness::new();
    harness.add_client();
    harness.heartbeat(0);
    harness.settle(false);
    let member = harness.clients[0].id.clone();

    for (member, expected) in [
        (Some((member.clone(), 2)), ErrorCode::None),
        (Some((member, 0)), ErrorCode::StaleMemberEpoch),
        (Some(("other".into(), 1)), ErrorCode::UnknownMemberId),
        // Tools and older clients send no member id.
        (None, ErrorCode::None),
    ] {
        let request = OffsetFetchRequest {
            group: group(),
            member,
            topics: None,
            require_stable: true,
        };
        let (now, token) = (harness.now(), ReplyToken(1_000));
        let effects = harness.shard().fetch_offsets(now, token, request);
        harness.apply_effects(effects);
        harness.settle(false);
        let Some(Reply::OffsetFetch(reply)) = harness.responses.remove(&token) else {
            panic!("no response");
        };
        assert_eq!(reply.error, expected);
    }
}

#[test]
fn static_member_rejoins_with_its_assignment() {
    let mut harness = Harness::new();
    let mut heartbeat = |member: &str, epoch: i32, instance: &str| -> ConsumerReply {
        let token = harness.send(&ConsumerHeartbeat {
            group: group(),
            member: member.into(),
            epoch,
            instance: Some(instance.into()),
            rebalance_timeout_ms: Some(1_000),
            topics: Some(["a".into()].into()),
            owned: Some(Partitions::new()),
            ..ConsumerHeartbeat::default()
        });
        harness.settle(false);
        match harness.responses.remove(&token) {
            Some(Reply::Consumer(reply)) => reply,
            other => panic!("{other:?}"),
        }
    };

    heartbeat("one", 0, "i1");
    heartbeat("two", 0, "i2");
    heartbeat("one", 1, "i1");
    let previous = heartbeat("one", 2, "i1").assignment;
    let taken = heartbeat("three", 0, "i1");
    assert_eq!(taken.error, Some(ErrorCode::UnreleasedInstanceId));

    assert_eq!(heartbeat("one", -2, "i1").epoch, -2);
    let rejoined = heartbeat("three", 0, "i1");
    assert_eq!(
        (rejoined.error, rejoined.epoch, rejoined.assignment),
        (None, 3, previous)
    );
    assert_eq!(
        heartbeat("one", 3, "i1").error,
        Some(ErrorCode::FencedInstanceId)
    );
}

#[test]
fn group_upgrades_and_downgrades_in_a_rolling_migration() {
    for is_cooperative in [false, true] {
        let mut harness = Harness::new();
        let group_type = |harness: &mut Harness| {
            let listed = harness.shard().list(&GroupFilter::default());
            (listed[0].group_type, listed[0].state)
        };
        let converge = |harness: &mut Harness| {
            for _ in 0..20 {
                harness.advance_time(3_000);
                for index in 0..harness.clients.len() {
                    harness.heartbeat(index);
                    harness.settle(false);
                }
            }
            let owned = harness.clients.iter().map(|client| &client.owned);
            let owned = owned.flat_map(|owned| owned.values().map(|entry| entry.len()));
            assert_eq!(owned.sum::<usize>(), 8);
            assert!(
                harness
                    .clients
                    .iter()
                    .all(|client| !client.owned.is_empty())
            );
        };

        harness.add_classic_client(is_cooperative);
        harness.add_classic_client(is_cooperative);
        converge(&mut harness);
        assert_eq!(group_type(&mut harness), ("classic", GroupState::Stable));
        let before = harness.clients[0].epoch;

        // Replace one member with a consumer protocol member. The other keeps consuming.
        harness.leave(1);
        harness.add_client();
        converge(&mut harness);
        assert_eq!(group_type(&mut harness), ("consumer", GroupState::Stable));
        assert!(harness.clients[0].epoch > before);
        harness.leave(0);
        harness.add_client();
        converge(&mut harness);
        assert_eq!(group_type(&mut harness), ("consumer", GroupState::Stable));

        // Migrate back to the classic protocol.
        harness.leave(0);
        harness.add_classic_client(is_cooperative);
        converge(&mut harness);
        assert_eq!(group_type(&mut harness), ("consumer", GroupState::Stable));

        let log_len = harness.log.len();
        harness.leave(0);
        assert_eq!(harness.in_flight.len(), 1, "one batch changes the protocol");
        harness.settle(false);
        assert!(harness.log.len() > log_len);
        assert_eq!(group_type(&mut harness).0, "classic");

        harness.fail_over();
        harness.add_classic_client(is_cooperative);
        converge(&mut harness);
        assert_eq!(group_type(&mut harness), ("classic", GroupState::Stable));
    }
}

/// A group whose member subscribes to `a` by regex, and has committed offsets of `a` and `c`.
fn regex_subscriber_with_offsets() -> Harness {
    let mut harness = Harness::new();
    harness.send(&ConsumerHeartbeat {
        group: group(),
        member: "m".into(),
        rebalance_timeout_ms: Some(1_000),
        session_timeout_ms: Some(1 << 40),
        pattern: Some("a|b".into()),
        owned: Some(Partitions::new()),
        ..ConsumerHeartbeat::default()
    });
    harness.settle(false);
    for topic in ["a", "c"] {
        let mut request = commit(&"m".into(), 2);
        request.topics[0].name = topic.into();
        assert_eq!(harness.commit(&request), ErrorCode::None);
    }
    harness
}

#[test]
fn offset_delete_refuses_a_topic_subscribed_by_regex() {
    let delete = |harness: &mut Harness, topic: &str| {
        let request = OffsetDeleteRequest {
            group: group(),
            topics: vec![(topic.into(), vec![PartitionIndex(0)])],
        };
        let (now, token) = (harness.now(), ReplyToken(1_000));
        let effects = harness.shard().delete_offsets(now, token, &request);
        harness.apply_effects(effects);
        harness.settle(false);
        let Some(Reply::OffsetDelete(reply)) = harness.responses.remove(&token) else {
            panic!("no response");
        };
        reply.topics[0].partitions[0].error
    };

    let mut harness = regex_subscriber_with_offsets();
    assert_eq!(delete(&mut harness, "a"), ErrorCode::GroupSubscribedToTopic);
    assert_eq!(delete(&mut harness, "c"), ErrorCode::None);
    harness.fail_over();
    assert_eq!(delete(&mut harness, "a"), ErrorCode::GroupSubscribedToTopic);
}

#[test]
fn active_group_expires_only_offsets_of_unsubscribed_topics() {
    let retention = GroupConfig::default().offsets_retention_ms.unsigned_abs();
    let mut harness = regex_subscriber_with_offsets();
    for (millis, expected) in [(retention - 1, [true, true]), (retention, [true, false])] {
        harness.advance_time(millis);
        harness.settle(false);
        let durable = harness.shard().durable();
        let is_kept = |topic: &str| {
            durable
                .offset(&group(), &topic.into(), PartitionIndex(0))
                .is_some()
        };
        assert_eq!(["a", "c"].map(is_kept), expected);
        assert_eq!(harness.state(), Some(GroupState::Stable));
    }
}
