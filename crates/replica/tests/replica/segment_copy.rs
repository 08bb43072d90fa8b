//! Tests of segment transfers: requests, retries, timeouts and the concurrency limit.

use bytes::Bytes;
use thalweg_consensus::{Group, GroupConfig, GroupState, HardState, Membership, Message};
use thalweg_log::disk::SimDisk;
use thalweg_log::incoming::FilePosition;
use thalweg_log::journal::JournalOptions;
use thalweg_log::partition::{EntryId, LogState, ProducerBase};
use thalweg_log::{FileKind, LogConfig, SegmentState};
use thalweg_model::{
    BrokerId, LogIndex, Now, Offset, PartitionIndex, ReplicaId, Term, Tick, Timestamp, Uuid,
};
use thalweg_replica::limits::{COPIES_MAX, COPY_IDLE_TICKS_MAX, COPY_TICKS_MAX, RAFT_TICK_MS};
use thalweg_replica::{Effect, PartitionSpec, PeerMessage, Shard, ShardConfig};

const FOLLOWER: ReplicaId = ReplicaId(1);
const LEADER: ReplicaId = ReplicaId(2);

/// Entries of the leader's sealed segment: 5 to 9.
const LAST: LogIndex = LogIndex(9);

fn now(tick: u64) -> Now {
    Now {
        tick: Tick(tick * RAFT_TICK_MS * 1_000),
        wall: Timestamp(1_000_000),
    }
}

fn spec(partition: i32) -> PartitionSpec {
    PartitionSpec {
        topic: Uuid::from_bytes([1; 16]),
        topic_name: "orders".to_owned(),
        partition: PartitionIndex(partition),
        replica: FOLLOWER,
        voters: vec![(FOLLOWER, BrokerId(1)), (LEADER, BrokerId(2))],
        config: LogConfig::default(),
        min_insync_replicas: 1,
    }
}

fn segment() -> SegmentState {
    SegmentState {
        base: Offset::new(40),
        bytes: 500,
        next_offset: Offset::new(45),
        first_index: LogIndex(5),
        entries: 5,
        offsets: 0,
        times: 0,
        aborted: 0,
        max_timestamp: Timestamp(7),
        max_timestamp_at: Offset::new(44),
        first_timestamp: Timestamp(7),
        indexed_timestamp: Timestamp::NONE,
        created: Timestamp(7),
        has_snapshot: false,
        compacted: None,
    }
}

/// The log state in the leader's snapshot.
fn state() -> LogState {
    let entry = |index| EntryId {
        index: LogIndex(index),
        term: Term(1),
    };
    LogState {
        log_start: Offset::new(40),
        next_offset: Offset::new(45),
        before: entry(4),
        last: entry(LAST.0),
        segments: vec![segment()],
        producers: ProducerBase {
            at: Offset::new(45),
            inline: Some(Bytes::new()),
        },
        ..LogState::default()
    }
}

/// A leader whose log begins after entry 4, where a segment ends with entry 9.
fn leader() -> Group {
    let config = GroupConfig {
        replica: LEADER,
        seed: 1,
    };
    let membership = Membership {
        voters: vec![FOLLOWER, LEADER],
        ..Membership::default()
    };
    let hard_state = HardState {
        term: Term(1),
        vote: None,
        commit: LAST,
    };
    let state = GroupState {
        hard_state,
        membership,
        start: (LogIndex(4), Term(1)),
        terms: vec![(LogIndex(5), Term(1))],
        last: LAST,
        ..GroupState::default()
    };

    let mut group = Group::new(config, state);
    group.campaign();
    group
}

struct Node {
    shard: Shard<SimDisk>,
    tick: u64,
    /// Messages for the other replica.
    sent: Vec<(i32, PeerMessage)>,
    removed: usize,
}

impl Node {
    fn new() -> Self {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: Uuid::from_bytes([9; 16]),
            seed: 7,
            journal: JournalOptions::default(),
            manifest_bytes_min: 4_000,
        };
        Self {
            shard: Shard::open(SimDisk::new(1), config, now(1)).unwrap(),
            tick: 1,
            sent: Vec::new(),
            removed: 0,
        }
    }

    fn settle(&mut self) {
        loop {
            self.shard.flush(now(self.tick));
            let effects = self.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::WriteBlock(job) => self.shard.block_written(job.perform()),
                    Effect::RemoveLog(removal) => {
                        self.removed += 1;
                        self.shard.log_removed(removal.perform());
                    }
                    Effect::Send {
                        partition, message, ..
                    } => self.sent.push((partition.partition.0, message)),
                    Effect::Failed(reason) => panic!("{reason}"),
                    Effect::WriteBulk(job) => self.shard.bulk_written(job.perform()),
                    Effect::WriteStretches(_)
                    | Effect::Beat { .. }
                    | Effect::InSyncChanged(_)
                    | Effect::Checkpoint(_)
                    | Effect::Grow(_)
                    | Effect::Copy(_)
                    | Effect::Compact(_)
                    | Effect::Complete { .. }
                    | Effect::Wake(_)
                    | Effect::LeaderChanged(_)
                    | Effect::Remove(_)
                    | Effect::Notice(_)
                    | Effect::Warning(_) => {}
                }
            }
        }
    }

    fn receive(&mut self, partition: i32, message: Message) {
        let partition = spec(partition).topic_partition();
        let message = PeerMessage::Raft(message);
        self.shard
            .receive(BrokerId(2), partition, message, now(self.tick));
        self.settle();
    }

    fn tick(&mut self) {
        self.tick += 1;
        self.shard.tick(now(self.tick));
        self.settle();
    }

    /// Exchanges messages with a leader until it has sent a snapshot.
    fn receive_snapshot(&mut self, partition: i32) -> Message {
        let mut leader = leader();
        let mut snapshot = None;
        for _ in 0..40 {
            let work = leader.work();
            if let Some(ready) = work.ready {
                leader.persisted(ready);
            }
            if work.wants_beginning {
                let mut bytes = Vec::new();
                state().encode(&mut bytes);
                leader.offer_snapshot((LAST, Term(1)), bytes.into());
            }
            for message in [work.messages, work.messages_after_persist].concat() {
                if message.is_snapshot() {
                    snapshot = Some(message.clone());
                }
                self.receive(partition, message);
            }
            for (target, message) in std::mem::take(&mut self.sent) {
                match message {
                    PeerMessage::Raft(message) => leader.step(message).unwrap(),
                    PeerMessage::FileRequest(_)
                    | PeerMessage::FilePart(_)
                    | PeerMessage::Rest(_) => {
                        self.sent.push((target, message));
                    }
                }
            }
            if let Some(snapshot) = snapshot {
                return snapshot;
            }
            leader.tick(|_| false);
        }
        panic!("the leader sent no snapshot");
    }

    /// Takes the file requests that were sent, with their partitions.
    fn take_requests(&mut self) -> Vec<(i32, FilePosition)> {
        let sent = std::mem::take(&mut self.sent).into_iter();
        sent.filter_map(|(partition, message)| match message {
            PeerMessage::FileRequest(request) => Some((partition, request.place)),
            PeerMessage::Raft(_) | PeerMessage::FilePart(_) | PeerMessage::Rest(_) => None,
        })
        .collect()
    }
}

fn first_part() -> FilePosition {
    FilePosition {
        segment: segment(),
        kind: FileKind::Entries,
        position: 0,
    }
}

#[test]
fn missing_part_is_requested_again_until_the_transfer_times_out() {
    let mut node = Node::new();
    node.shard.add(spec(0), now(1));
    node.settle();
    let snapshot = node.receive_snapshot(0);
    assert_eq!(node.take_requests(), [(0, first_part())]);

    for _ in 1..COPY_TICKS_MAX {
        node.tick();
        assert_eq!(node.take_requests(), []);
    }
    node.tick();
    assert_eq!(node.take_requests(), [(0, first_part())]);

    for _ in COPY_TICKS_MAX..COPY_IDLE_TICKS_MAX {
        assert_eq!(node.removed, 0);
        node.tick();
    }
    assert_eq!(node.removed, 1);
    node.take_requests();
    node.tick();
    assert_eq!(node.take_requests(), []);

    // Another snapshot message restarts the transfer.
    node.receive(0, snapshot);
    assert_eq!(node.take_requests(), [(0, first_part())]);
}

#[test]
fn concurrent_transfers_are_limited() {
    let mut node = Node::new();
    let count = i32::try_from(COPIES_MAX).unwrap() + 1;
    for partition in 0..count {
        node.shard.add(spec(partition), now(1));
        node.settle();
        node.receive_snapshot(partition);
    }
    let requests = node.take_requests();
    assert_eq!(requests.len(), COPIES_MAX);
    assert!(requests.iter().all(|&(partition, _)| partition < count - 1));
}
