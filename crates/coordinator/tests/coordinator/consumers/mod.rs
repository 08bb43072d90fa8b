//! Members of the consumer protocol, alone and with such of the classic one, beside a log that fails, answers that are lost and
//! coordinators that come and go.

mod classic;
mod refusals;

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;
use proptest::test_runner::Config;
use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, ConsumerHeartbeat, ConsumerReply, GroupFilter, GroupState,
    OffsetCommitRequest, OffsetFetchRequest, Reply, Topics,
};
use thalweg_coordinator::runtime::{AppendFailure, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::{
    Append, Effects, Generation, GroupConfig, GroupId, GroupShard, MemberId, ShardLoader, TopicName,
};
use thalweg_model::{ErrorCode, Now, PartitionIndex, Tick, Timestamp, Uuid};

use classic::Classic;

/// Topics `a` and `b`, with this many partitions.
struct Known([i32; 2]);

impl Topics for Known {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        let at = ["a", "b"]
            .iter()
            .position(|known| *known == name.as_str())?;
        Some((
            Uuid::from_bytes([u8::try_from(at).unwrap() + 1; 16]),
            self.0[at],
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
    /// Whether its next heartbeat says all, since an answer was lost.
    says_all: bool,
    heard_ms: u64,
    /// Set if it speaks the classic protocol.
    classic: Option<Classic>,
}

struct World {
    shard: Option<GroupShard>,
    topics: Known,
    log: Vec<Record>,
    open: VecDeque<Append>,
    answers: BTreeMap<ReplyToken, Reply>,
    clients: Vec<Client>,
    tokens: u64,
    now_ms: u64,
}

fn group() -> GroupId {
    "g".into()
}

impl Client {
    /// An answer that it waited for does not come.
    fn lose_answer(&mut self) {
        if self.waiting.take().is_some() {
            self.says_all = true;
            if let Some(classic) = &mut self.classic {
                classic.joins_again();
            }
        }
    }

    fn forget(&mut self) {
        self.owned.clear();
        self.epoch = 0;
        self.waiting = None;
        if let Some(classic) = &mut self.classic {
            classic.joins_again();
        }
    }
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            shard: None,
            topics: Known([5, 3]),
            log: Vec::new(),
            open: VecDeque::new(),
            answers: BTreeMap::new(),
            clients: Vec::new(),
            tokens: 0,
            now_ms: 1,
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

    /// Another coordinator takes over what is committed.
    fn begin(&mut self) {
        let mut loader = ShardLoader::new();
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(Some(&key), value.as_deref()).unwrap();
            assert_eq!(read.as_ref(), Some(record), "as it was written");
            loader.replay(record);
        }
        let (shard, effects) = loader.finish(self.now(), GroupConfig::default());
        self.shard = Some(shard);
        self.open.clear();
        self.take(effects);
        for client in &mut self.clients {
            client.lose_answer();
        }
    }

    fn take(&mut self, effects: Effects) {
        self.open.extend(effects.appends);
        self.answers.extend(effects.replies);
    }

    fn shard(&mut self) -> &mut GroupShard {
        self.shard.as_mut().unwrap()
    }

    fn settle(&mut self, fails: bool) {
        while !self.open.is_empty() {
            self.settle_one(fails);
        }
        self.hear();
    }

    /// The oldest append has its outcome.
    fn settle_one(&mut self, fails: bool) {
        let now = self.now();
        if let Some(append) = self.open.pop_front() {
            let effects = if fails {
                self.shard()
                    .failed(now, append.id, AppendFailure::NotEnoughReplicas)
            } else {
                self.log.extend(append.records.iter().cloned());
                self.shard().committed(now, append.id)
            };
            self.take(effects);
        }
        self.hear();
    }

    fn ask(&mut self, heartbeat: &ConsumerHeartbeat) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        let now = self.now();
        let shard = self.shard.as_mut().unwrap();
        let effects = shard.consumer_heartbeat(now, token, heartbeat, &self.topics);
        self.take(effects);
        token
    }

    fn heartbeat(&mut self, at: usize) {
        let client = &self.clients[at];
        if client.waiting.is_some() {
            return;
        }
        if client.classic.is_some() {
            return self.step_classic(at);
        }
        let says_all = client.says_all || client.epoch == 0;
        let heartbeat = ConsumerHeartbeat {
            group: group(),
            member: client.id.clone(),
            epoch: client.epoch,
            rebalance_timeout_ms: says_all.then_some(60_000),
            topics: says_all.then(|| ["a".into(), "b".into()].into()),
            owned: Some(client.owned.clone()),
            ..ConsumerHeartbeat::default()
        };
        let token = self.ask(&heartbeat);
        let client = &mut self.clients[at];
        client.waiting = Some(token);
        client.says_all = false;
        self.hear();
    }

    fn hear(&mut self) {
        let now = self.now_ms;
        for client in &mut self.clients {
            let reply = client.waiting.and_then(|token| self.answers.remove(&token));
            let Some(reply) = reply else {
                continue;
            };
            client.waiting = None;
            client.heard_ms = now;
            let Reply::Consumer(reply) = reply else {
                client.hear_classic(reply, &self.topics);
                continue;
            };
            match reply.error {
                Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    client.owned.clear();
                    client.epoch = 0;
                }
                Some(_) => client.says_all = true,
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

    /// No partition is read by two.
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

    fn pass(&mut self, millis: u64) {
        self.now_ms += millis;
        let now = self.now();
        let effects = self.shard().on_tick(now);
        self.take(effects);
        // Whoever hears nothing for long takes itself for lost.
        let now = self.now_ms;
        for client in &mut self.clients {
            if now - client.heard_ms > 30_000 {
                client.forget();
            }
        }
    }

    fn come(&mut self) {
        self.tokens += 1;
        self.clients.push(Client {
            id: format!("m{}", self.tokens).into(),
            heard_ms: self.now_ms,
            ..Client::default()
        });
    }

    fn come_classic(&mut self, is_cooperative: bool) {
        self.clients.push(Client {
            heard_ms: self.now_ms,
            classic: Some(Classic::new(is_cooperative)),
            ..Client::default()
        });
    }

    fn leave(&mut self, at: usize) {
        let client = self.clients.remove(at);
        if client.classic.is_some() {
            self.leave_classic(client.id);
        } else if client.epoch > 0 {
            let heartbeat = ConsumerHeartbeat {
                group: group(),
                member: client.id,
                epoch: -1,
                ..ConsumerHeartbeat::default()
            };
            self.ask(&heartbeat);
        }
    }

    fn commit(&mut self, request: &OffsetCommitRequest) -> ErrorCode {
        let (now, token) = (self.now(), ReplyToken(1_000));
        let effects = self.shard().commit_offsets(now, token, request);
        self.take(effects);
        self.settle(false);
        let Some(Reply::OffsetCommit(reply)) = self.answers.remove(&token) else {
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
    Come,
    ComeClassic,
    Leave(usize),
    Vanish(usize),
    LoseAnswer(usize),
    Pass(u64),
    TakeOver,
    Grow,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..6_usize).prop_map(Step::Heartbeat),
        8 => Just(Step::Settle),
        1 => Just(Step::Fail),
        1 => Just(Step::FailOne),
        2 => Just(Step::Come),
        2 => Just(Step::ComeClassic),
        1 => (0..6_usize).prop_map(Step::Leave),
        1 => (0..6_usize).prop_map(Step::Vanish),
        2 => (0..6_usize).prop_map(Step::LoseAnswer),
        3 => (1..9_000_u64).prop_map(Step::Pass),
        1 => Just(Step::TakeOver),
        1 => Just(Step::Grow),
    ]
}

/// Who comes as a member of the classic protocol, if anybody does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Classics {
    None,
    Eager,
    Cooperative,
}

fn run(steps: Vec<Step>, classics: Classics, last_is_classic: bool) {
    let mut world = World::new();
    world.come();
    for step in steps {
        let count = world.clients.len();
        let at = |at: usize| (count > 0).then(|| at % count);
        match step {
            Step::Heartbeat(client) => at(client).into_iter().for_each(|at| world.heartbeat(at)),
            Step::Settle => world.settle(false),
            Step::Fail => world.settle(true),
            Step::FailOne => world.settle_one(true),
            Step::Come if count < 6 => world.come(),
            Step::ComeClassic if count < 6 && classics != Classics::None => {
                world.come_classic(classics == Classics::Cooperative);
            }
            Step::Come | Step::ComeClassic => {}
            Step::Leave(client) => at(client).into_iter().for_each(|at| world.leave(at)),
            Step::Vanish(client) => at(client).into_iter().for_each(|at| {
                world.clients.remove(at);
            }),
            Step::LoseAnswer(client) => {
                if let Some(at) = at(client)
                    && let Some(token) = world.clients[at].waiting
                {
                    world.answers.remove(&token);
                    world.clients[at].lose_answer();
                }
            }
            Step::Pass(millis) => world.pass(millis),
            Step::TakeOver => world.begin(),
            Step::Grow => world.topics.0[1] += 1,
        }
    }
    // Left in peace, everybody gets his share, whoever vanished before.
    if last_is_classic {
        while let Some(at) = world.clients.iter().position(|of| of.classic.is_none()) {
            world.leave(at);
        }
        world.come_classic(classics == Classics::Cooperative);
    } else {
        world.come();
    }
    for _ in 0..40 {
        world.pass(3_000);
        for at in 0..world.clients.len() {
            world.heartbeat(at);
            world.settle(false);
        }
    }
    let count = |client: &Client| client.owned.values().map(|of| of.len()).sum::<usize>();
    let counts: Vec<usize> = world.clients.iter().map(count).collect();
    let all: i32 = world.topics.0.iter().sum();
    assert_eq!(counts.iter().sum::<usize>(), usize::try_from(all).unwrap());
    assert!(
        counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1,
        "{counts:?}"
    );
    assert_eq!(world.state(), Some(GroupState::Stable));
    let before = world.shard().durable().clone();
    world.begin();
    assert!(*world.shard().durable() == before, "as the log has it");
    while !world.clients.is_empty() {
        world.leave(0);
        world.settle(false);
    }
    assert_eq!(world.state(), Some(GroupState::Empty));
    // Without committed offsets, an empty group goes at the next expiry check.
    world.pass(GroupConfig::default().offsets_retention_check_interval_ms);
    world.settle(false);
    assert_eq!(world.state(), None);
    assert_eq!(world.shard().durable().modern_groups().count(), 0);
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_partition_is_read_by_two_and_all_are_read(steps in prop::collection::vec(step(), 0..120)) {
        run(steps, Classics::None, false);
    }
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn members_of_both_protocols_share_a_group(
        steps in prop::collection::vec(step(), 0..120),
        classics in prop_oneof![Just(Classics::Eager), Just(Classics::Cooperative)],
        last_is_classic: bool,
    ) {
        run(steps, classics, last_is_classic);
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
fn only_members_of_now_commit() {
    let mut world = World::new();
    world.come();
    world.heartbeat(0);
    world.settle(false);
    let member = world.clients[0].id.clone();
    for (member, epoch, expected) in [
        (member.clone(), 2, ErrorCode::None),
        (member, 1, ErrorCode::StaleMemberEpoch),
        ("other".into(), 1, ErrorCode::UnknownMemberId),
        (MemberId::default(), -1, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(world.commit(&commit(&member, epoch)), expected);
    }
}

#[test]
fn a_tool_commits_for_a_group_without_members() {
    let mut world = World::new();
    world.come();
    world.heartbeat(0);
    world.settle(false);
    world.leave(0);
    world.settle(false);
    assert_eq!(
        world.commit(&commit(&MemberId::default(), -1)),
        ErrorCode::None
    );
}

#[test]
fn an_empty_group_keeps_its_type_and_its_offsets_expire_from_when_it_became_empty() {
    let retention = GroupConfig::default().offsets_retention_ms.unsigned_abs();
    let mut world = World::new();
    world.come();
    world.heartbeat(0);
    world.settle(false);
    let member = world.clients[0].id.clone();
    assert_eq!(world.commit(&commit(&member, 2)), ErrorCode::None);
    // The member expires long after its last commit.
    for (millis, types) in [
        (2 * retention, &["consumer"][..]),
        (retention - 1, &["consumer"]),
        (retention, &[]),
    ] {
        world.pass(millis);
        world.settle(false);
        let listed = world.shard().list(&GroupFilter::default());
        let listed: Vec<_> = listed.iter().map(|group| group.group_type).collect();
        assert_eq!(listed, types);
        world.begin();
    }
}

#[test]
fn an_earlier_epoch_commits_the_partitions_that_the_member_has_owned_since() {
    let mut world = World::new();
    world.come();
    world.come();
    for at in [0, 1, 0, 0] {
        world.heartbeat(at);
        world.settle(false);
    }
    world.begin();
    let client = &world.clients[0];
    assert_eq!(client.epoch, 3);
    let (topic, owned) = client.owned.first_key_value().unwrap();
    let (owned, mut request) = (owned.clone(), commit(&client.id, 2));
    request.topics[0].id = *topic;
    assert!(owned.len() < 5);
    for partition in 0..5 {
        request.topics[0].partitions[0].partition = PartitionIndex(partition);
        let is_accepted = world.commit(&request) == ErrorCode::None;
        assert_eq!(is_accepted, owned.contains(&partition));
    }
}

#[test]
fn only_members_of_now_read_positions() {
    let mut world = World::new();
    world.come();
    world.heartbeat(0);
    world.settle(false);
    let member = world.clients[0].id.clone();
    for (member, expected) in [
        (Some((member.clone(), 2)), ErrorCode::None),
        (Some((member, 0)), ErrorCode::StaleMemberEpoch),
        (Some(("other".into(), 1)), ErrorCode::UnknownMemberId),
        // Tools and older clients say nothing of themselves.
        (None, ErrorCode::None),
    ] {
        let request = OffsetFetchRequest {
            group: group(),
            member,
            topics: None,
            require_stable: true,
        };
        let (now, token) = (world.now(), ReplyToken(1_000));
        let effects = world.shard().fetch_offsets(now, token, request);
        world.take(effects);
        world.settle(false);
        let Some(Reply::OffsetFetch(reply)) = world.answers.remove(&token) else {
            panic!("no answer");
        };
        assert_eq!(reply.error, expected);
    }
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut world = World::new();
    let mut say = |member: &str, epoch: i32, instance: &str| -> ConsumerReply {
        let token = world.ask(&ConsumerHeartbeat {
            group: group(),
            member: member.into(),
            epoch,
            instance: Some(instance.into()),
            rebalance_timeout_ms: Some(1_000),
            topics: Some(["a".into()].into()),
            owned: Some(Partitions::new()),
            ..ConsumerHeartbeat::default()
        });
        world.settle(false);
        match world.answers.remove(&token) {
            Some(Reply::Consumer(reply)) => reply,
            other => panic!("{other:?}"),
        }
    };
    say("one", 0, "i1");
    say("two", 0, "i2");
    say("one", 1, "i1");
    let had = say("one", 2, "i1").assignment;
    let taken = say("three", 0, "i1");
    assert_eq!(taken.error, Some(ErrorCode::UnreleasedInstanceId));
    assert_eq!(say("one", -2, "i1").epoch, -2);
    let back = say("three", 0, "i1");
    assert_eq!((back.error, back.epoch, back.assignment), (None, 3, had));
    assert_eq!(say("one", 3, "i1").error, Some(ErrorCode::FencedInstanceId));
}

#[test]
fn a_group_changes_its_protocol_one_member_after_the_other() {
    for is_cooperative in [false, true] {
        let mut world = World::new();
        let group_type = |world: &mut World| {
            let listed = world.shard().list(&GroupFilter::default());
            (listed[0].group_type, listed[0].state)
        };
        let all_work = |world: &mut World| {
            for _ in 0..20 {
                world.pass(3_000);
                for at in 0..world.clients.len() {
                    world.heartbeat(at);
                    world.settle(false);
                }
            }
            let owned = world.clients.iter().map(|client| &client.owned);
            let owned = owned.flat_map(|owned| owned.values().map(|of| of.len()));
            assert_eq!(owned.sum::<usize>(), 8);
            assert!(world.clients.iter().all(|client| !client.owned.is_empty()));
        };
        world.come_classic(is_cooperative);
        world.come_classic(is_cooperative);
        all_work(&mut world);
        assert_eq!(group_type(&mut world), ("classic", GroupState::Stable));
        let before = world.clients[0].epoch;
        // The first of the other protocol takes the place of a member; the one that stays has its partitions meanwhile.
        world.leave(1);
        world.come();
        all_work(&mut world);
        assert_eq!(group_type(&mut world), ("consumer", GroupState::Stable));
        assert!(world.clients[0].epoch > before);
        world.leave(0);
        world.come();
        all_work(&mut world);
        assert_eq!(group_type(&mut world), ("consumer", GroupState::Stable));
        // And back.
        world.leave(0);
        world.come_classic(is_cooperative);
        all_work(&mut world);
        assert_eq!(group_type(&mut world), ("consumer", GroupState::Stable));
        let open = world.log.len();
        world.leave(0);
        assert_eq!(world.open.len(), 1, "one batch changes the protocol");
        world.settle(false);
        assert!(world.log.len() > open);
        assert_eq!(group_type(&mut world).0, "classic");
        world.begin();
        world.come_classic(is_cooperative);
        all_work(&mut world);
        assert_eq!(group_type(&mut world), ("classic", GroupState::Stable));
    }
}
