//! Positions that count when a transaction is committed, beside a plain reading of the log.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;
use proptest::test_runner::Config;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, FetchTopic, FetchedPartition, OffsetCommitRequest,
    OffsetFetchRequest, Reply,
};
use thalweg_coordinator::runtime::{AppendFailure, Form, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::transaction::{ClientVersion, Ending, Identity, TransactionEnd};
use thalweg_coordinator::{
    Append, Effects, Generation, GroupConfig, GroupShard, MemberId, ShardLoader,
};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp, StoredBatch};
use thalweg_model::{
    ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Tick,
    Timestamp, Uuid,
};

struct World {
    shard: GroupShard,
    log: Vec<StoredBatch>,
    open: VecDeque<Append>,
    answers: BTreeMap<ReplyToken, Reply>,
    tokens: u64,
    now_ms: u64,
}

fn who(producer: i64) -> Identity {
    Identity {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
    }
}

fn marker(end: &TransactionEnd) -> StoredBatch {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: Some(ProducerStamp {
            id: end.identity.producer,
            epoch: end.identity.epoch,
            base_sequence: -1,
        }),
        transactional: true,
        control: true,
        ..BatchOptions::default()
    });
    let kind = u8::from(end.ending == Ending::Commit);
    builder.push(&NewRecord {
        timestamp: Timestamp(0),
        key: Some(&[0, 0, 0, kind]),
        value: Some(&[0; 6]),
        headers: &[],
    });
    let batch = builder.finish().unwrap();
    batch.assign(Offset::ZERO, LeaderEpoch::ZERO)
}

impl World {
    fn new() -> Self {
        let config = GroupConfig {
            offsets_retention_ms: 1_000,
            offsets_retention_check_interval_ms: 100,
            ..GroupConfig::default()
        };
        let (shard, _) = ShardLoader::new().finish(Now::default(), config);
        Self {
            shard,
            log: Vec::new(),
            open: VecDeque::new(),
            answers: BTreeMap::new(),
            tokens: 0,
            now_ms: 0,
        }
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(i64::try_from(self.now_ms).unwrap()),
        }
    }

    fn take(&mut self, effects: Effects) {
        self.open.extend(effects.appends);
        self.answers.extend(effects.replies);
    }

    fn token(&mut self) -> ReplyToken {
        self.tokens += 1;
        ReplyToken(self.tokens)
    }

    fn commit(&mut self, partition: i32, offset: i64, producer: Option<i64>) {
        let request = OffsetCommitRequest {
            group: "g".into(),
            generation: Generation::NONE,
            member: MemberId::default(),
            instance: None,
            retention_ms: None,
            topics: vec![CommitTopic {
                name: "t".into(),
                id: Uuid::NIL,
                partitions: vec![CommitPartition {
                    partition: PartitionIndex(partition),
                    offset,
                    leader_epoch: None,
                    metadata: None,
                }],
            }],
            api_version: 8,
        };
        let (now, token) = (self.now(), self.token());
        let effects = match producer {
            Some(producer) => {
                let producer = who(producer);
                self.shard
                    .commit_offsets_in_transaction(now, token, &request, producer)
            }
            None => self.shard.commit_offsets(now, token, &request),
        };
        self.take(effects);
    }

    fn end(&mut self, producer: i64, ending: Ending) -> ReplyToken {
        let end = TransactionEnd {
            identity: who(producer),
            ending,
            coordinator_epoch: 0,
            version: ClientVersion::First,
        };
        let (now, token) = (self.now(), self.token());
        let effects = self.shard.end_transaction(now, token, end);
        self.take(effects);
        token
    }

    /// The log takes everything that is open.
    fn settle(&mut self) {
        while let Some(append) = self.open.pop_front() {
            let at = self.now().wall;
            self.log.push(match append.form {
                Form::Marker(end) => marker(&end),
                Form::InTransaction(producer) => {
                    let batch = Record::to_transactional_batch(&append.records, producer, at);
                    batch.unwrap().assign(Offset::ZERO, LeaderEpoch::ZERO)
                }
                Form::Plain => {
                    let batch = Record::to_batch(&append.records, at);
                    batch.unwrap().assign(Offset::ZERO, LeaderEpoch::ZERO)
                }
            });
            let effects = self.shard.committed(self.now(), append.id);
            self.take(effects);
        }
        let mut loader = ShardLoader::new();
        for batch in &self.log {
            loader.replay_batch(batch).unwrap();
        }
        let (replayed, _) = loader.finish(self.now(), GroupConfig::default());
        assert_eq!(replayed.durable(), self.shard.durable());
    }

    fn read(&mut self, partition: i32, require_stable: bool) -> FetchedPartition {
        let request = OffsetFetchRequest {
            group: "g".into(),
            member: None,
            topics: Some(vec![FetchTopic {
                name: "t".into(),
                id: Uuid::NIL,
                partitions: vec![PartitionIndex(partition)],
            }]),
            require_stable,
        };
        let (now, token) = (self.now(), self.token());
        let effects = self.shard.fetch_offsets(now, token, request);
        self.take(effects);
        self.settle();
        let Some(Reply::OffsetFetch(reply)) = self.answers.remove(&token) else {
            panic!("a read is answered");
        };
        reply.topics[0].partitions[0].clone()
    }

    fn position(&mut self, partition: i32) -> Option<i64> {
        self.settle();
        let read = self.read(partition, false);
        read.committed.map(|committed| committed.offset)
    }
}

#[test]
fn a_position_counts_when_its_transaction_is_committed() {
    let mut world = World::new();
    world.commit(0, 1, None);
    world.commit(0, 5, Some(7));
    assert_eq!(world.position(0), Some(1));
    assert!(world.read(0, true).is_unstable);
    assert!(!world.read(1, true).is_unstable);
    // KAFKA-17507: who hears of the end can read the position.
    let end = world.end(7, Ending::Commit);
    assert!(!world.answers.contains_key(&end));
    world.settle();
    let ended = Reply::TransactionEnded(ErrorCode::None);
    assert_eq!(world.answers.remove(&end), Some(ended));
    assert_eq!(world.position(0), Some(5));
    assert!(!world.read(0, true).is_unstable);
    world.commit(0, 9, Some(7));
    world.end(7, Ending::Abort);
    assert_eq!(world.position(0), Some(5));
}

#[test]
fn a_position_that_the_log_refuses_is_none() {
    let mut world = World::new();
    world.commit(0, 5, Some(7));
    let append = world.open.pop_front().unwrap();
    let failed = world
        .shard
        .failed(world.now(), append.id, AppendFailure::Fenced);
    let Reply::OffsetCommit(reply) = &failed.replies[0].1 else {
        panic!("a commit is answered");
    };
    let fenced = ErrorCode::InvalidProducerEpoch;
    assert_eq!(reply.topics[0].partitions[0].error, fenced);
    world.end(7, Ending::Commit);
    assert_eq!(world.position(0), None);
}

#[test]
fn what_a_transaction_may_move_does_not_age() {
    let mut world = World::new();
    world.commit(0, 1, None);
    world.commit(0, 5, Some(7));
    world.settle();
    for _ in 0..30 {
        world.now_ms += 100;
        let effects = world.shard.on_tick(world.now());
        world.take(effects);
        world.settle();
    }
    assert_eq!(world.position(0), Some(1));
    let (now, token) = (world.now(), world.token());
    let effects = world.shard.delete_groups(now, token, &["g".into()]);
    world.take(effects);
    world.settle();
    // What was deleted does not come back.
    world.end(7, Ending::Commit);
    assert_eq!(world.position(0), None);
}

#[derive(Clone, Copy, Debug)]
enum Op {
    Commit(i32, Option<i64>),
    End(i64, bool),
}

/// The log as Kafka reads it: positions remember where their records are, and the later one wins.
fn by_hand(ops: &[Op]) -> BTreeMap<i32, usize> {
    let mut committed: BTreeMap<i32, usize> = BTreeMap::new();
    let mut open: BTreeMap<i64, BTreeMap<i32, usize>> = BTreeMap::new();
    for (at, op) in ops.iter().enumerate() {
        match op {
            Op::Commit(partition, None) => drop(committed.insert(*partition, at)),
            Op::Commit(partition, Some(producer)) => {
                open.entry(*producer).or_default().insert(*partition, at);
            }
            Op::End(producer, commit) => {
                for (partition, at) in open.remove(producer).unwrap_or_default() {
                    let known = committed.entry(partition).or_default();
                    if *commit && at >= *known {
                        *known = at;
                    }
                }
            }
        }
    }
    committed
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn the_later_record_wins_whichever_transaction_ends_first(
        ops in prop::collection::vec(prop_oneof![
            3 => (0..2_i32, prop::option::weighted(0.7, 0..3_i64)).prop_map(|(at, who)| Op::Commit(at, who)),
            2 => (0..3_i64, any::<bool>()).prop_map(|(who, commit)| Op::End(who, commit)),
        ], 1..30),
    ) {
        let mut world = World::new();
        // Something is there from the beginning, so that an abort leaves a position.
        let first = [Op::Commit(0, None), Op::Commit(1, None)];
        let ops: Vec<_> = first.into_iter().chain(ops).collect();
        for (at, op) in ops.iter().enumerate() {
            match op {
                Op::Commit(partition, producer) => {
                    world.commit(*partition, i64::try_from(at).unwrap(), *producer);
                }
                Op::End(producer, true) => drop(world.end(*producer, Ending::Commit)),
                Op::End(producer, false) => drop(world.end(*producer, Ending::Abort)),
            }
        }
        for (partition, at) in by_hand(&ops) {
            prop_assert_eq!(world.position(partition), Some(i64::try_from(at).unwrap()));
        }
    }
}
