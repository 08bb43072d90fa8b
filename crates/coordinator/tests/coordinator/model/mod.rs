//! A model of classic group clients and a fallible log, which checks invariants after every
//! operation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, GroupFilter, GroupState, HeartbeatRequest, JoinReply,
    JoinRequest, LeaveRequest, LeavingMember, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, Protocol, Reply, SyncRequest,
};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::{
    Append, AppendFailure, DeletedTopic, Effects, Generation, GroupConfig, GroupId, GroupShard,
    InstanceId, MemberId, ReplyToken, ShardLoader, TopicName,
};
use thalweg_model::{ErrorCode, Now, PartitionIndex, Tick, Timestamp, Uuid};

const GROUPS: [&str; 2] = ["g", "h"];
const TOPIC: &str = "t";
/// The longest that a request may wait: a rebalance timeout, a sync timeout and some sessions.
const REQUEST_WAIT_MS_MAX: u64 = 1_000_000;

/// One of the clients of a group; the even ones are static members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Client {
    pub(crate) group: usize,
    pub(crate) slot: usize,
}

impl Client {
    fn instance(self) -> Option<InstanceId> {
        self.slot
            .is_multiple_of(2)
            .then(|| InstanceId::from(format!("i{}", self.slot)))
    }
}

/// One operation of a random test.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    Join {
        client: Client,
        preference: usize,
    },
    Sync(Client),
    Heartbeat(Client),
    Leave(Client),
    Commit {
        client: Client,
        partition: i32,
    },
    SimpleCommit {
        group: usize,
        partition: i32,
    },
    StableFetch(usize),
    DeleteOffset {
        group: usize,
        partition: i32,
    },
    DeleteGroup(usize),
    TopicDeleted,
    Tick(u64),
    LogCommits,
    /// The oldest (`true`) or newest (`false`) in-flight append fails.
    LogFails(bool),
    CoordinatorChange,
}

/// A client's view of its membership.
#[derive(Clone, Debug, Default)]
struct Session {
    member: MemberId,
    generation: Generation,
    members_to_assign: Vec<MemberId>,
}

/// The request that a reply token identifies.
#[derive(Clone, Debug)]
enum PendingRequest {
    Join(Client),
    Commit {
        group: GroupId,
        partition: PartitionIndex,
        offset: i64,
    },
    Other,
}

/// A shard with its log and its clients.
pub(crate) struct Harness {
    shard: GroupShard,
    log: Vec<(Bytes, Option<Bytes>)>,
    in_flight: VecDeque<Append>,
    now_ms: u64,
    tokens: u64,
    ids: u16,
    pending: BTreeMap<ReplyToken, PendingRequest>,
    sessions: BTreeMap<Client, Session>,
    issued_ids: BTreeSet<MemberId>,
    /// The newest generation sent to the members of each group.
    newest: BTreeMap<usize, Generation>,
    /// Whether an append failed or may have timed out since the last coordinator change.
    had_append_failure: bool,
}

fn config() -> GroupConfig {
    GroupConfig {
        session_timeout_ms_min: 1,
        initial_rebalance_delay_ms: 500,
        offsets_retention_ms: 20_000,
        offsets_retention_check_interval_ms: 7_000,
        members_max: 3,
        ..GroupConfig::default()
    }
}

fn group_id(group: usize) -> GroupId {
    GROUPS[group].into()
}

impl Harness {
    pub(crate) fn new() -> Self {
        let (shard, _) = ShardLoader::default().finish(Now::default(), config());
        Self {
            shard,
            log: Vec::new(),
            in_flight: VecDeque::new(),
            now_ms: 0,
            tokens: 0,
            ids: 0,
            pending: BTreeMap::new(),
            sessions: BTreeMap::new(),
            issued_ids: BTreeSet::new(),
            newest: BTreeMap::new(),
            had_append_failure: false,
        }
    }

    pub(crate) fn run(&mut self, op: &Op) {
        match op {
            Op::Join { client, preference } => self.join(*client, *preference),
            Op::Sync(client) => self.sync(*client),
            Op::Heartbeat(client) => self.heartbeat(*client),
            Op::Leave(client) => self.leave(*client),
            Op::Commit { client, partition } => {
                let session = self.session(*client);
                self.commit(client.group, *partition, &session);
            }
            Op::SimpleCommit { group, partition } => {
                let non_member = Session {
                    generation: Generation::NONE,
                    ..Session::default()
                };
                self.commit(*group, *partition, &non_member);
            }
            Op::StableFetch(group) => self.fetch(*group),
            Op::DeleteOffset { group, partition } => self.delete_offset(*group, *partition),
            Op::DeleteGroup(group) => {
                let token = self.register(PendingRequest::Other);
                let ids = [group_id(*group)];
                let effects = self.shard.delete_groups(self.now(), token, &ids);
                self.apply(effects);
            }
            Op::TopicDeleted => {
                let topic = DeletedTopic {
                    name: TOPIC.into(),
                    id: Uuid::NIL,
                };
                let effects = self.shard.topics_deleted(self.now(), &[topic]);
                self.apply(effects);
            }
            Op::Tick(millis) => self.tick(*millis),
            Op::LogCommits => self.log_commits(),
            Op::LogFails(first) => self.log_fails(*first),
            Op::CoordinatorChange => self.change_coordinator(),
        }

        self.check();
    }

    /// Runs until idle, then checks that every request got a response and that compaction is
    /// harmless.
    pub(crate) fn finish(&mut self) {
        while !self.in_flight.is_empty() {
            self.log_commits();
        }
        self.tick(REQUEST_WAIT_MS_MAX);
        assert!(
            self.pending.is_empty(),
            "no request is left pending: {:?}",
            self.pending
        );
        self.check();
        for end in 0..=self.log.len() {
            assert_eq!(
                self.shard.durable(),
                self.loaded(&self.compacted(end)).durable(),
                "compaction up to {end} changes nothing"
            );
        }
    }

    /// The log with everything before `end` compacted and its tombstones removed.
    fn compacted(&self, end: usize) -> Vec<(Bytes, Option<Bytes>)> {
        let (old, new) = self.log.split_at(end);
        let is_last = |at: usize| old[at + 1..].iter().all(|(key, _)| *key != old[at].0);
        let kept = (0..end).filter(|at| is_last(*at) && old[*at].1.is_some());
        kept.map(|at| old[at].clone())
            .chain(new.iter().cloned())
            .collect()
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(i64::try_from(self.now_ms).unwrap()),
        }
    }

    fn register(&mut self, pending: PendingRequest) -> ReplyToken {
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        self.pending.insert(token, pending);
        token
    }

    fn session(&self, client: Client) -> Session {
        self.sessions.get(&client).cloned().unwrap_or_default()
    }

    fn join(&mut self, client: Client, preference: usize) {
        self.ids += 1;
        let mut entropy = [0; 16];
        entropy[..2].copy_from_slice(&self.ids.to_be_bytes());
        let protocols = [&["a", "b"][..], &["b", "a"], &["b"]][preference];
        let protocols = protocols.iter().map(|name| Protocol {
            name: (*name).into(),
            // A subscription to the topic `t`.
            metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"),
        });
        let request = JoinRequest {
            group: group_id(client.group),
            member: self.session(client).member,
            instance: client.instance(),
            protocol_type: "consumer".into(),
            protocols: protocols.collect(),
            session_timeout_ms: 3_000,
            rebalance_timeout_ms: 2_000,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            api_version: if client.slot < 2 { 9 } else { 3 },
            entropy,
        };

        let token = self.register(PendingRequest::Join(client));
        let effects = self.shard.join(self.now(), token, &request, &());
        self.apply(effects);
    }

    fn sync(&mut self, client: Client) {
        let session = self.session(client);
        let assignments = session.members_to_assign.iter().map(|member| {
            let part = Bytes::from(member.as_str().to_owned());
            (member.clone(), part)
        });
        let request = SyncRequest {
            group: group_id(client.group),
            member: session.member,
            instance: client.instance(),
            generation: session.generation,
            protocol_type: None,
            protocol_name: None,
            assignments: assignments.collect(),
        };
        let token = self.register(PendingRequest::Other);
        let effects = self.shard.sync(self.now(), token, &request, &());
        self.apply(effects);
    }

    fn heartbeat(&mut self, client: Client) {
        let session = self.session(client);
        let request = HeartbeatRequest {
            group: group_id(client.group),
            member: session.member,
            instance: client.instance(),
            generation: session.generation,
        };
        if self.shard.heartbeat(self.now(), &request, &()).is_ok() {
            self.assert_newest(client.group, session.generation);
        }
    }

    fn leave(&mut self, client: Client) {
        let request = LeaveRequest {
            group: group_id(client.group),
            members: vec![LeavingMember {
                member: self.session(client).member,
                instance: client.instance(),
            }],
        };
        let token = self.register(PendingRequest::Other);
        let effects = self.shard.leave(self.now(), token, &request, &());
        self.sessions.remove(&client);
        self.apply(effects);
    }

    fn commit(&mut self, group: usize, partition: i32, session: &Session) {
        let partition = PartitionIndex(partition);
        let offset = i64::try_from(self.tokens).unwrap();
        let request = OffsetCommitRequest {
            group: group_id(group),
            generation: session.generation,
            member: session.member.clone(),
            instance: None,
            retention_ms: None,
            topics: vec![CommitTopic {
                name: TOPIC.into(),
                id: Uuid::NIL,
                partitions: vec![CommitPartition {
                    partition,
                    offset,
                    leader_epoch: None,
                    metadata: None,
                }],
            }],
            api_version: 9,
        };

        let token = self.register(PendingRequest::Commit {
            group: group_id(group),
            partition,
            offset,
        });
        let effects = self.shard.commit_offsets(self.now(), token, &request);
        if !effects.appends.is_empty() && session.generation >= Generation(0) {
            self.assert_newest(group, session.generation);
        }
        self.apply(effects);
    }

    fn fetch(&mut self, group: usize) {
        let request = OffsetFetchRequest {
            group: group_id(group),
            member: None,
            topics: None,
            require_stable: true,
        };
        let token = self.register(PendingRequest::Other);
        let effects = self.shard.fetch_offsets(self.now(), token, request);
        self.apply(effects);
    }

    fn delete_offset(&mut self, group: usize, partition: i32) {
        let request = OffsetDeleteRequest {
            group: group_id(group),
            topics: vec![(TopicName::from(TOPIC), vec![PartitionIndex(partition)])],
        };
        let token = self.register(PendingRequest::Other);
        let effects = self.shard.delete_offsets(self.now(), token, &request);
        self.apply(effects);
    }

    fn tick(&mut self, millis: u64) {
        let end = self.now_ms + millis;
        while let Some(due) = self.shard.next_deadline() {
            let due = due.0.div_ceil(1_000);
            if due > end {
                break;
            }
            self.now_ms = self.now_ms.max(due);
            // An append timeout counts as a failure.
            self.had_append_failure |= !self.in_flight.is_empty();
            let effects = self.shard.on_tick(self.now(), self.now().wall);
            self.apply(effects);
        }
        self.now_ms = end;
    }

    fn log_commits(&mut self) {
        let Some(append) = self.in_flight.pop_front() else {
            return;
        };
        for record in &*append.records {
            self.log.push(record.encode().unwrap());
        }
        let effects = self.shard.committed(self.now(), append.id);
        self.apply(effects);
    }

    fn log_fails(&mut self, first: bool) {
        let append = if first {
            self.in_flight.pop_front()
        } else {
            self.in_flight.pop_back()
        };
        let Some(append) = append else {
            return;
        };
        self.had_append_failure = true;
        let failure = AppendFailure::NotEnoughReplicas;
        let effects = self.shard.failed(self.now(), append.id, failure);
        self.apply(effects);
    }

    fn change_coordinator(&mut self) {
        let successor = self.replayed();
        let before = std::mem::replace(&mut self.shard, successor);
        self.in_flight.clear();
        self.apply(before.unload(self.now()));
        assert!(
            self.pending.is_empty(),
            "unloading fails all pending requests: {:?}",
            self.pending
        );
        self.had_append_failure = false;
        self.newest.clear();
        for (group, _) in GROUPS.iter().enumerate() {
            if let Some(stored) = self.shard.durable().group(&group_id(group)) {
                self.newest.insert(group, stored.generation);
            }
        }
    }

    fn replayed(&self) -> GroupShard {
        self.loaded(&self.log)
    }

    fn loaded(&self, log: &[(Bytes, Option<Bytes>)]) -> GroupShard {
        let mut loader = ShardLoader::default();
        for (key, value) in log {
            loader.replay(
                &Record::decode(Some(key), value.as_deref())
                    .unwrap()
                    .unwrap(),
            );
        }
        loader.finish(self.now(), config()).0
    }

    fn apply(&mut self, effects: Effects) {
        for append in effects.appends {
            for record in &*append.records {
                self.track_deletion(record);
            }
            self.in_flight.push_back(append);
        }
        for (token, reply) in effects.replies {
            let pending = self
                .pending
                .remove(&token)
                .expect("a token gets one response");
            self.on_response(&pending, &reply);
        }
    }

    /// A recreated group restarts its generations; old members are fenced by their member ids.
    fn track_deletion(&mut self, record: &Record) {
        if let Record::Group { group, value: None } = record {
            let position = GROUPS.iter().position(|name| *name == group.as_str());
            self.newest.remove(&position.unwrap());
        }
    }

    fn on_response(&mut self, pending: &PendingRequest, reply: &Reply) {
        if let (PendingRequest::Join(client), Reply::Join(reply)) = (pending, reply) {
            self.on_join_response(*client, reply);
        }
        if let (
            PendingRequest::Commit {
                group,
                partition,
                offset,
            },
            Reply::OffsetCommit(reply),
        ) = (pending, reply)
            && reply.topics[0].partitions[0].error == ErrorCode::None
        {
            let stored = self.shard.durable();
            let stored = stored.offset(group, &TOPIC.into(), *partition);
            let stored = stored.map(|stored| stored.offset);
            assert_eq!(stored, Some(*offset), "an acknowledged commit is stored");
        }
    }

    fn on_join_response(&mut self, client: Client, reply: &JoinReply) {
        if reply.error == ErrorCode::None {
            let newest = self.newest.entry(client.group).or_default();
            assert!(reply.generation >= *newest, "generations only grow");
            *newest = reply.generation;
            let session = Session {
                member: reply.member.clone(),
                generation: reply.generation,
                members_to_assign: reply.members.iter().map(|m| m.member.clone()).collect(),
            };
            self.sessions.insert(client, session);
        } else if reply.error == ErrorCode::MemberIdRequired {
            let is_new = self.issued_ids.insert(reply.member.clone());
            assert!(is_new, "member ids are unique");
            let session = Session {
                member: reply.member.clone(),
                ..Session::default()
            };
            self.sessions.insert(client, session);
        } else {
            self.sessions.remove(&client);
        }
    }

    fn assert_newest(&self, group: usize, generation: Generation) {
        let newest = self.newest.get(&group).copied().unwrap_or_default();
        assert!(generation >= newest, "old generations are fenced");
    }

    fn check(&self) {
        let replayed = self.replayed();
        assert_eq!(
            self.shard.durable(),
            replayed.durable(),
            "durable state is the replay of the log"
        );

        if self.had_append_failure || !self.in_flight.is_empty() {
            return;
        }
        // Without failures, an idle group looks the same after a failover.
        for listing in self.shard.list(&GroupFilter::default()) {
            let known = self.shard.durable().group(&listing.group).is_some();
            // As in Kafka, an absent static member remains when others fill the group. The next
            // coordinator then starts with a rebalance, as if the size limit had been lowered.
            let members = self.shard.describe(&listing.group).members.len();
            let is_oversized = members > config().members_max;
            if known
                && !is_oversized
                && matches!(listing.state, GroupState::Stable | GroupState::Empty)
            {
                assert_eq!(
                    self.shard.describe(&listing.group),
                    replayed.describe(&listing.group)
                );
            }
        }
    }
}
