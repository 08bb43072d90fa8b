//! Tests streams groups under failed appends, lost responses and coordinator failovers.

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
struct TestTopics(BTreeMap<TopicName, i32>);

impl Topics for TestTopics {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        let length = u8::try_from(name.as_str().len()).unwrap();
        Some((Uuid::from_bytes([length; 16]), *self.0.get(name)?))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        Vec::new()
    }
}

/// A word count topology with one repartition topic and one store.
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
    last_response_ms: u64,
}

struct Harness {
    shard: GroupShard,
    topics: TestTopics,
    log: Vec<Record>,
    in_flight: VecDeque<Append>,
    responses: BTreeMap<ReplyToken, Reply>,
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

impl Harness {
    fn new() -> Self {
        let (shard, _) = ShardLoader::default().finish(now(0), GroupConfig::default());
        Self {
            shard,
            topics: TestTopics([("lines".into(), 5)].into()),
            log: Vec::new(),
            in_flight: VecDeque::new(),
            responses: BTreeMap::new(),
            clients: Vec::new(),
            tokens: 0,
            now_ms: 0,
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
        let (shard, effects) = loader.finish(now(self.now_ms), GroupConfig::default());
        self.shard = shard;
        self.in_flight.clear();
        self.apply_effects(effects);
        for client in &mut self.clients {
            client.waiting = None;
        }
    }

    fn apply_effects(&mut self, effects: Effects) {
        self.in_flight.extend(effects.appends);
        self.responses.extend(effects.replies);
    }

    fn settle(&mut self, fails: bool) {
        let now = now(self.now_ms);
        while let Some(append) = self.in_flight.pop_front() {
            let effects = if fails {
                let failure = AppendFailure::NotEnoughReplicas;
                self.shard.failed(now, append.id, failure)
            } else {
                self.log.extend(append.records.iter().cloned());
                self.shard.committed(now, append.id)
            };
            self.apply_effects(effects);
        }
        self.deliver_responses();
    }

    fn send(&mut self, heartbeat: &StreamsHeartbeat) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        let now = now(self.now_ms);
        let effects = self
            .shard
            .streams_heartbeat(now, token, heartbeat, &self.topics);
        self.apply_effects(effects);
        token
    }

    fn response_to(&mut self, heartbeat: &StreamsHeartbeat) -> StreamsReply {
        let token = self.send(heartbeat);
        self.settle(false);
        match self.responses.remove(&token) {
            Some(Reply::Streams(reply)) => *reply,
            other => panic!("{other:?}"),
        }
    }

    fn add_client(&mut self, process: usize) {
        self.tokens += 1;
        self.clients.push(Client {
            id: format!("m{}", self.tokens).into(),
            process: process.to_string().into(),
            last_response_ms: self.now_ms,
            ..Client::default()
        });
    }

    fn heartbeat(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.waiting.is_some() {
            return;
        }
        let heartbeat = StreamsHeartbeat {
            owned: Some(client.owned.clone()),
            ..heartbeat(&client.id, &client.process, client.epoch)
        };
        let token = self.send(&heartbeat);
        self.clients[index].waiting = Some(token);
        self.deliver_responses();
    }

    fn deliver_responses(&mut self) {
        for client in &mut self.clients {
            let response = client
                .waiting
                .and_then(|token| self.responses.remove(&token));
            let Some(Reply::Streams(reply)) = response else {
                continue;
            };
            client.waiting = None;
            client.last_response_ms = self.now_ms;
            match reply.error {
                Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    client.owned = Tasks::default();
                    client.epoch = 0;
                }
                // The append that created the group failed.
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

    /// Asserts that no task is active on two members or present twice in one process.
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

    fn advance_time(&mut self, millis: u64) {
        self.now_ms += millis;
        let effects = self.shard.on_tick(now(self.now_ms), now(self.now_ms).wall);
        self.apply_effects(effects);
        // A client that gets no response for a long time drops its tasks.
        for client in &mut self.clients {
            if self.now_ms - client.last_response_ms > 30_000 {
                client.owned = Tasks::default();
                client.epoch = 0;
                client.waiting = None;
            }
        }
    }

    fn leave(&mut self, index: usize) {
        let client = self.clients.remove(index);
        if client.epoch > 0 {
            self.send(&heartbeat(&client.id, &client.process, -1));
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
fn every_task_becomes_active_on_exactly_one_member() {
    let mut seed = 11_u64;
    let mut random_below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap() % bound
    };
    for _ in 0..60 {
        let mut harness = Harness::new();
        harness.add_client(0);
        for _ in 0..random_below(120) {
            let count = harness.clients.len();
            let index = random_below(count.max(1));
            match random_below(32) {
                0..12 if count > 0 => harness.heartbeat(index),
                12..20 => harness.settle(false),
                20 => harness.settle(true),
                21 | 22 if count < 6 => harness.add_client(random_below(3)),
                23 if count > 0 => harness.leave(index),
                24 if count > 0 => drop(harness.clients.remove(index)),
                25 | 26 if count > 0 => harness.clients[index].waiting = None,
                27..30 => harness.advance_time(u64::try_from(random_below(9_000)).unwrap()),
                30 => harness.fail_over(),
                _ => {}
            }
        }

        // Without further faults, the group converges on a balanced assignment, even after crashes.
        harness.add_client(9);
        for _ in 0..40 {
            harness.advance_time(3_000);
            for index in 0..harness.clients.len() {
                harness.heartbeat(index);
                harness.settle(false);
            }
        }

        let active = harness
            .clients
            .iter()
            .map(|client| client.owned.active.len());
        assert_eq!(active.clone().sum::<usize>(), 10);
        assert!(active.clone().max().unwrap() - active.min().unwrap() <= 1);
        let processes: BTreeSet<_> = harness
            .clients
            .iter()
            .map(|client| &client.process)
            .collect();
        let standbys = harness
            .clients
            .iter()
            .map(|client| client.owned.standby.len());
        let expected = if processes.len() > 1 { 5 } else { 0 };
        assert_eq!(
            standbys.sum::<usize>(),
            expected,
            "one standby per stateful task"
        );
        assert_eq!(harness.state(), Some(GroupState::Stable));

        let before = harness.shard.durable().clone();
        harness.fail_over();
        assert!(
            *harness.shard.durable() == before,
            "replay gives the same state"
        );
        while !harness.clients.is_empty() {
            harness.leave(0);
            harness.settle(false);
        }

        // The empty group keeps its topology for tools until it is deleted.
        assert_eq!(harness.state(), Some(GroupState::Empty));
        let topology = harness
            .shard
            .streams_group(&group())
            .unwrap()
            .topology
            .clone();
        assert_eq!(topology, Some(word_count()));
        let deleted = harness
            .shard
            .delete_groups(now(harness.now_ms), ReplyToken(0), &[group()]);
        harness.apply_effects(deleted);
        harness.settle(false);
        assert_eq!(harness.state(), None);
        assert_eq!(harness.shard.durable().modern_groups().count(), 0);
    }
}

#[test]
fn heartbeat_statuses_report_topic_problems_and_shutdown() {
    let mut harness = Harness::new();
    let join = heartbeat(&"a".into(), "p", 0);
    let statuses = |reply: &StreamsReply| -> Vec<StreamsStatus> {
        reply.statuses.iter().map(|(status, _)| *status).collect()
    };

    harness.topics.0.clear();
    let missing = harness.response_to(&join);
    assert_eq!(statuses(&missing), [StreamsStatus::MissingSourceTopics]);
    assert_eq!(harness.state(), Some(GroupState::NotReady));

    harness.topics.0.insert("lines".into(), 3);
    let missing = harness.response_to(&join);
    let names: Vec<&str> = missing
        .missing
        .iter()
        .map(|topic| topic.name.as_str())
        .collect();
    assert_eq!(names, ["store", "words"]);

    harness.topics.0.insert("words".into(), 3);
    harness.topics.0.insert("store".into(), 2);
    harness.now_ms += 2_000;
    let wrong = harness.response_to(&join);
    let expected = [StreamsStatus::IncorrectlyPartitionedTopics];
    assert_eq!(statuses(&wrong), expected);

    let mut other = join.clone();
    other.member = "b".into();
    other.topology.as_mut().unwrap().subtopologies.pop();
    assert_eq!(
        harness.response_to(&other).error,
        Some(ErrorCode::InvalidRequest)
    );

    harness.topics.0.insert("store".into(), 3);
    harness.now_ms += 2_000;
    let ready = harness.response_to(&join);
    assert_eq!(ready.assignment.unwrap().active.len(), 6);

    let shutdown = StreamsHeartbeat {
        shuts_down: true,
        ..heartbeat(&"a".into(), "p", ready.epoch)
    };
    harness.response_to(&shutdown);
    let other = harness.response_to(&heartbeat(&"c".into(), "q", 0));
    assert!(statuses(&other).contains(&StreamsStatus::ShutdownApplication));
}

#[test]
fn earlier_epoch_can_commit_tasks_owned_since_then() {
    let mut harness = Harness::new();
    harness.topics.0 = [("lines", 1), ("words", 1), ("store", 1)]
        .map(|(name, count)| (name.into(), count))
        .into();
    let first = harness.response_to(&heartbeat(&"a".into(), "p", 0));
    let task: Task = ("0".into(), 0);
    let initial = first.assignment.unwrap();
    assert!(initial.active.contains(&task));

    // A second member joins, which bumps the group epoch.
    harness.now_ms += 2_000;
    harness.response_to(&heartbeat(&"b".into(), "q", 0));
    let mut next = heartbeat(&"a".into(), "p", first.epoch);
    next.owned = Some(initial);
    let keeps = harness.response_to(&next).assignment.unwrap();
    next.owned = Some(keeps.clone());
    let later = harness.response_to(&next);
    assert!(later.epoch > first.epoch, "{later:?}");
    let kept = keeps.active.first().unwrap().0.clone();
    let (kept, revoked) = if &*kept == "0" {
        ("lines", "words")
    } else {
        ("words", "lines")
    };

    let epoch = first.epoch;
    for (member, epoch, topic, expected) in [
        ("a", later.epoch, kept, ErrorCode::None),
        ("a", epoch, kept, ErrorCode::None),
        ("a", epoch, revoked, ErrorCode::StaleMemberEpoch),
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
        let effects = harness
            .shard
            .commit_offsets(now(harness.now_ms), token, &commit);
        harness.apply_effects(effects);
        harness.settle(false);
        let Some(Reply::OffsetCommit(reply)) = harness.responses.remove(&token) else {
            panic!("no response");
        };
        let error = reply.topics[0].partitions[0].error;
        assert_eq!(error, expected, "{member} {epoch} {topic}");
    }
}

#[test]
fn static_member_rejoins_with_its_assignment() {
    let mut harness = Harness::new();
    let mut send_heartbeat = |member: &str, epoch: i32, instance: &str| {
        let mut heartbeat = heartbeat(&member.into(), member, epoch);
        heartbeat.instance = Some(instance.into());
        let reply = harness.response_to(&heartbeat);
        for topic in &reply.missing {
            harness
                .topics
                .0
                .insert(topic.name.clone(), topic.partitions);
        }
        harness.now_ms += 2_000;
        reply
    };

    send_heartbeat("one", 0, "i1");
    let initial = send_heartbeat("one", 0, "i1");
    let taken = send_heartbeat("two", 0, "i1");
    assert_eq!(taken.error, Some(ErrorCode::UnreleasedInstanceId));
    assert_eq!(send_heartbeat("one", -2, "i1").epoch, -2);
    let rejoined = send_heartbeat("two", 0, "i1");
    assert_eq!(
        (rejoined.error, rejoined.assignment),
        (None, initial.assignment)
    );
    let fenced = send_heartbeat("one", initial.epoch, "i1");
    assert_eq!(fenced.error, Some(ErrorCode::FencedInstanceId));
    assert!(harness.shard.progress(&group(), &"one".into()).is_none());
    assert!(harness.shard.progress(&group(), &"two".into()).is_some());
}
