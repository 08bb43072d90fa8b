//! Members of Kafka Streams beside a log that fails, answers that are lost and coordinators that come and go.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, GroupFilter, GroupState, OffsetCommitRequest, Reply,
    StreamsHeartbeat, StreamsReply, StreamsStatus, Topics,
};
use thalweg_coordinator::runtime::{AppendFailure, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::streams::{InternalTopic, Subtopology, Task, Tasks, Topology};
use thalweg_coordinator::{
    Append, Effects, Generation, GroupConfig, GroupId, GroupShard, MemberId, ShardLoader,
    StreamsConfig, TopicName,
};
use thalweg_model::{ErrorCode, Now, PartitionIndex, Tick, Timestamp, Uuid};

#[derive(Default)]
struct Known(BTreeMap<TopicName, i32>);

impl Topics for Known {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        let length = u8::try_from(name.as_str().len()).unwrap();
        Some((Uuid::from_bytes([length; 16]), *self.0.get(name)?))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        Vec::new()
    }
}

/// Lines become words, which are counted in a store.
fn word_count() -> Topology {
    let internal = |name: &str| InternalTopic {
        name: name.into(),
        ..InternalTopic::default()
    };
    let split = Subtopology {
        id: "0".into(),
        source_topics: vec!["lines".into()],
        repartition_sinks: vec!["words".into()],
        ..Subtopology::default()
    };
    let count = Subtopology {
        id: "1".into(),
        changelogs: vec![internal("store")],
        repartition_sources: vec![internal("words")],
        ..Subtopology::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![split, count],
    }
}

#[derive(Debug, Default)]
struct Client {
    id: MemberId,
    process: Arc<str>,
    epoch: i32,
    owned: Tasks,
    waiting: Option<ReplyToken>,
    heard_ms: u64,
}

struct World {
    shard: GroupShard,
    topics: Known,
    log: Vec<Record>,
    open: VecDeque<Append>,
    answers: BTreeMap<ReplyToken, Reply>,
    clients: Vec<Client>,
    tokens: u64,
    now_ms: u64,
}

fn now(now_ms: u64) -> Now {
    Now {
        tick: Tick(now_ms * 1_000),
        wall: Timestamp(i64::try_from(now_ms).unwrap()),
    }
}

fn group() -> GroupId {
    "g".into()
}

impl World {
    fn new() -> Self {
        let (shard, _) = ShardLoader::new().finish(now(0), GroupConfig::default());
        Self {
            shard,
            topics: Known([("lines".into(), 5)].into()),
            log: Vec::new(),
            open: VecDeque::new(),
            answers: BTreeMap::new(),
            clients: Vec::new(),
            tokens: 0,
            now_ms: 0,
        }
    }

    /// Another coordinator takes over what is committed.
    fn take_over(&mut self) {
        let mut loader = ShardLoader::new();
        for record in &self.log {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(Some(&key), value.as_deref()).unwrap();
            assert_eq!(read.as_ref(), Some(record), "as it was written");
            loader.replay(record);
        }
        let (shard, effects) = loader.finish(now(self.now_ms), GroupConfig::default());
        self.shard = shard;
        self.open.clear();
        self.take(effects);
        for client in &mut self.clients {
            client.waiting = None;
        }
    }

    fn take(&mut self, effects: Effects) {
        self.open.extend(effects.appends);
        self.answers.extend(effects.replies);
    }

    fn settle(&mut self, fails: bool) {
        let now = now(self.now_ms);
        while let Some(append) = self.open.pop_front() {
            let effects = if fails {
                let failure = AppendFailure::NotEnoughReplicas;
                self.shard.failed(now, append.id, failure)
            } else {
                self.log.extend(append.records.iter().cloned());
                self.shard.committed(now, append.id)
            };
            self.take(effects);
        }
        self.hear();
    }

    fn ask(&mut self, heartbeat: &StreamsHeartbeat) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        let now = now(self.now_ms);
        let effects = self
            .shard
            .streams_heartbeat(now, token, heartbeat, &self.topics);
        self.take(effects);
        token
    }

    fn answer(&mut self, heartbeat: &StreamsHeartbeat) -> StreamsReply {
        let token = self.ask(heartbeat);
        self.settle(false);
        match self.answers.remove(&token) {
            Some(Reply::Streams(reply)) => *reply,
            other => panic!("{other:?}"),
        }
    }

    fn come(&mut self, process: usize) {
        self.tokens += 1;
        self.clients.push(Client {
            id: format!("m{}", self.tokens).into(),
            process: process.to_string().into(),
            heard_ms: self.now_ms,
            ..Client::default()
        });
    }

    fn heartbeat(&mut self, at: usize) {
        let client = &self.clients[at];
        if client.waiting.is_some() {
            return;
        }
        let heartbeat = StreamsHeartbeat {
            owned: Some(client.owned.clone()),
            ..heartbeat(&client.id, &client.process, client.epoch)
        };
        let token = self.ask(&heartbeat);
        self.clients[at].waiting = Some(token);
        self.hear();
    }

    fn hear(&mut self) {
        for client in &mut self.clients {
            let answer = client.waiting.and_then(|token| self.answers.remove(&token));
            let Some(Reply::Streams(reply)) = answer else {
                continue;
            };
            client.waiting = None;
            client.heard_ms = self.now_ms;
            match reply.error {
                Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    client.owned = Tasks::default();
                    client.epoch = 0;
                }
                // What made the group did not reach the log.
                Some(ErrorCode::GroupIdNotFound) => client.epoch = 0,
                Some(_) => {}
                None => {
                    client.epoch = reply.epoch;
                    client.owned = reply.assignment.unwrap_or_else(|| client.owned.clone());
                }
            }
            for topic in reply.missing {
                self.topics.0.insert(topic.name, topic.partitions);
            }
        }
        self.check_owners();
    }

    /// No task is run by two, and no process has a task twice.
    fn check_owners(&self) {
        let mut active = BTreeSet::new();
        let mut states = BTreeSet::new();
        for client in &self.clients {
            let owned = &client.owned;
            for task in &owned.active {
                assert!(active.insert(task), "{task:?} {}", client.id);
            }
            for task in owned.active.iter().chain(&owned.standby) {
                let is_new = states.insert((&client.process, task));
                assert!(is_new, "{task:?} {} {}", client.id, client.process);
            }
        }
    }

    fn pass(&mut self, millis: u64) {
        self.now_ms += millis;
        let effects = self.shard.on_tick(now(self.now_ms));
        self.take(effects);
        // Whoever hears nothing for long takes itself for lost.
        for client in &mut self.clients {
            if self.now_ms - client.heard_ms > 30_000 {
                client.owned = Tasks::default();
                client.epoch = 0;
                client.waiting = None;
            }
        }
    }

    fn leave(&mut self, at: usize) {
        let client = self.clients.remove(at);
        if client.epoch > 0 {
            self.ask(&heartbeat(&client.id, &client.process, -1));
        }
    }

    fn state(&self) -> Option<GroupState> {
        let listed = self.shard.list(&GroupFilter::default());
        listed.first().map(|group| group.state)
    }
}

fn heartbeat(member: &MemberId, process: &str, epoch: i32) -> StreamsHeartbeat {
    StreamsHeartbeat {
        group: group(),
        member: member.clone(),
        epoch,
        rebalance_timeout_ms: Some(60_000),
        topology: (epoch == 0).then(word_count),
        process: Some(process.into()),
        config: StreamsConfig {
            standby_replicas: 1,
            initial_rebalance_delay_ms: 0,
            ..StreamsConfig::default()
        },
        ..StreamsHeartbeat::default()
    }
}

#[test]
fn no_task_runs_twice_and_all_run() {
    let mut seed = 11_u64;
    let mut roll = |sides: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap() % sides
    };
    for _ in 0..60 {
        let mut world = World::new();
        world.come(0);
        for _ in 0..roll(120) {
            let count = world.clients.len();
            let at = roll(count.max(1));
            match roll(32) {
                0..12 if count > 0 => world.heartbeat(at),
                12..20 => world.settle(false),
                20 => world.settle(true),
                21 | 22 if count < 6 => world.come(roll(3)),
                23 if count > 0 => world.leave(at),
                24 if count > 0 => drop(world.clients.remove(at)),
                25 | 26 if count > 0 => world.clients[at].waiting = None,
                27..30 => world.pass(u64::try_from(roll(9_000)).unwrap()),
                30 => world.take_over(),
                _ => {}
            }
        }
        // Left in peace, everybody gets his share, whoever vanished before.
        world.come(9);
        for _ in 0..40 {
            world.pass(3_000);
            for at in 0..world.clients.len() {
                world.heartbeat(at);
                world.settle(false);
            }
        }
        let active = world.clients.iter().map(|client| client.owned.active.len());
        assert_eq!(active.clone().sum::<usize>(), 10);
        assert!(active.clone().max().unwrap() - active.min().unwrap() <= 1);
        let processes: BTreeSet<_> = world.clients.iter().map(|client| &client.process).collect();
        let copies = world
            .clients
            .iter()
            .map(|client| client.owned.standby.len());
        let wanted = if processes.len() > 1 { 5 } else { 0 };
        assert_eq!(copies.sum::<usize>(), wanted, "a copy of each count");
        assert_eq!(world.state(), Some(GroupState::Stable));
        let before = world.shard.durable().clone();
        world.take_over();
        assert!(*world.shard.durable() == before, "as the log has it");
        while !world.clients.is_empty() {
            world.leave(0);
            world.settle(false);
        }
        // Tools find its topics in it, until somebody deletes it.
        assert_eq!(world.state(), Some(GroupState::Empty));
        let topology = world.shard.streams(&group()).unwrap().topology.clone();
        assert_eq!(topology, Some(word_count()));
        let deleted = world
            .shard
            .delete_groups(now(world.now_ms), ReplyToken(0), &[group()]);
        world.take(deleted);
        world.settle(false);
        assert_eq!(world.state(), None);
        assert_eq!(world.shard.durable().modern_groups().count(), 0);
    }
}

#[test]
fn what_is_wrong_is_said() {
    let mut world = World::new();
    let joins = heartbeat(&"a".into(), "p", 0);
    let statuses = |reply: &StreamsReply| -> Vec<StreamsStatus> {
        reply.statuses.iter().map(|(status, _)| *status).collect()
    };
    world.topics.0.clear();
    let missing = world.answer(&joins);
    assert_eq!(statuses(&missing), [StreamsStatus::MissingSourceTopics]);
    assert_eq!(world.state(), Some(GroupState::NotReady));
    world.topics.0.insert("lines".into(), 3);
    let missing = world.answer(&joins);
    let names: Vec<&str> = missing.missing.iter().map(|of| of.name.as_str()).collect();
    assert_eq!(names, ["store", "words"]);
    world.topics.0.insert("words".into(), 3);
    world.topics.0.insert("store".into(), 2);
    world.now_ms += 2_000;
    let wrong = world.answer(&joins);
    let expected = [StreamsStatus::IncorrectlyPartitionedTopics];
    assert_eq!(statuses(&wrong), expected);
    let mut other = joins.clone();
    other.member = "b".into();
    other.topology.as_mut().unwrap().subtopologies.pop();
    assert_eq!(world.answer(&other).error, Some(ErrorCode::InvalidRequest));
    world.topics.0.insert("store".into(), 3);
    world.now_ms += 2_000;
    let runs = world.answer(&joins);
    assert_eq!(runs.assignment.unwrap().active.len(), 6);
    let stops = StreamsHeartbeat {
        shuts_down: true,
        ..heartbeat(&"a".into(), "p", runs.epoch)
    };
    world.answer(&stops);
    let other = world.answer(&heartbeat(&"c".into(), "q", 0));
    assert!(statuses(&other).contains(&StreamsStatus::ShutdownApplication));
}

#[test]
fn positions_count_since_a_member_has_the_task() {
    let mut world = World::new();
    world.topics.0 = [("lines", 1), ("words", 1), ("store", 1)]
        .map(|(name, count)| (name.into(), count))
        .into();
    let first = world.answer(&heartbeat(&"a".into(), "p", 0));
    let task: Task = ("0".into(), 0);
    let has = first.assignment.unwrap();
    assert!(has.active.contains(&task));
    // Another one comes, and the group goes on to its next epoch.
    world.now_ms += 2_000;
    world.answer(&heartbeat(&"b".into(), "q", 0));
    let mut next = heartbeat(&"a".into(), "p", first.epoch);
    next.owned = Some(has);
    let keeps = world.answer(&next).assignment.unwrap();
    next.owned = Some(keeps.clone());
    let later = world.answer(&next);
    assert!(later.epoch > first.epoch, "{later:?}");
    let kept = keeps.active.first().unwrap().0.clone();
    let (kept, given_up) = if &*kept == "0" {
        ("lines", "words")
    } else {
        ("words", "lines")
    };
    let epoch = first.epoch;
    for (member, epoch, topic, expected) in [
        ("a", later.epoch, kept, ErrorCode::None),
        ("a", epoch, kept, ErrorCode::None),
        ("a", epoch, given_up, ErrorCode::StaleMemberEpoch),
        ("a", later.epoch + 1, kept, ErrorCode::StaleMemberEpoch),
        ("c", epoch, kept, ErrorCode::UnknownMemberId),
        ("", -1, kept, ErrorCode::UnknownMemberId),
    ] {
        let commit = OffsetCommitRequest {
            group: group(),
            generation: Generation(epoch),
            member: member.into(),
            instance: None,
            retention_ms: None,
            topics: vec![CommitTopic {
                name: topic.into(),
                id: Uuid::NIL,
                partitions: vec![CommitPartition {
                    partition: PartitionIndex(0),
                    offset: 1,
                    leader_epoch: None,
                    metadata: None,
                }],
            }],
            api_version: 9,
        };
        let token = ReplyToken(1_000);
        let effects = world
            .shard
            .commit_offsets(now(world.now_ms), token, &commit);
        world.take(effects);
        world.settle(false);
        let Some(Reply::OffsetCommit(reply)) = world.answers.remove(&token) else {
            panic!("no answer");
        };
        let error = reply.topics[0].partitions[0].error;
        assert_eq!(error, expected, "{member} {epoch} {topic}");
    }
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut world = World::new();
    let mut say = |member: &str, epoch: i32, instance: &str| {
        let mut heartbeat = heartbeat(&member.into(), member, epoch);
        heartbeat.instance = Some(instance.into());
        let reply = world.answer(&heartbeat);
        for topic in &reply.missing {
            world.topics.0.insert(topic.name.clone(), topic.partitions);
        }
        world.now_ms += 2_000;
        reply
    };
    say("one", 0, "i1");
    let has = say("one", 0, "i1");
    let taken = say("two", 0, "i1");
    assert_eq!(taken.error, Some(ErrorCode::UnreleasedInstanceId));
    assert_eq!(say("one", -2, "i1").epoch, -2);
    let back = say("two", 0, "i1");
    assert_eq!((back.error, back.assignment), (None, has.assignment));
    let fenced = say("one", has.epoch, "i1");
    assert_eq!(fenced.error, Some(ErrorCode::FencedInstanceId));
}
