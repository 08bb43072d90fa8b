//! Tests transactional offset commits, also against a simple reference model of the log.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;
use proptest::test_runner::Config;
use thalweg_coordinator::messages::{
    CommitPartition, CommitTopic, FetchTopic, FetchedPartition, OffsetCommitRequest,
    OffsetFetchRequest, Reply,
};
use thalweg_coordinator::runtime::{AppendFailure, BatchKind, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::transaction::{
    ClientVersion, ProducerIdAndEpoch, TransactionEnd, TransactionResult,
};
use thalweg_coordinator::{
    Append, Effects, Generation, GroupConfig, GroupShard, MemberId, ShardLoader,
};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp, StoredBatch};
use thalweg_model::{
    ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Tick,
    Timestamp, Uuid,
};

struct Harness {
    shard: GroupShard,
    log: Vec<StoredBatch>,
    in_flight: VecDeque<Append>,
    responses: BTreeMap<ReplyToken, Reply>,
    tokens: u64,
    now_ms: u64,
}

fn identity(producer: i64) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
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
    let kind = u8::from(end.ending == TransactionResult::Commit);
    builder.push(&NewRecord {
        timestamp: Timestamp(0),
        key: Some(&[0, 0, 0, kind]),
        value: Some(&[0; 6]),
        headers: &[],
    });
    let batch = builder.finish().unwrap();
    batch.assign(Offset::ZERO, LeaderEpoch::ZERO)
}

impl Harness {
    fn new() -> Self {
        let config = GroupConfig {
            offsets_retention_ms: 1_000,
            offsets_retention_check_interval_ms: 100,
            ..GroupConfig::default()
        };
        let (shard, _) = ShardLoader::default().finish(Now::default(), config);
        Self {
            shard,
            log: Vec::new(),
            in_flight: VecDeque::new(),
            responses: BTreeMap::new(),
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

    fn apply_effects(&mut self, effects: Effects) {
        self.in_flight.extend(effects.appends);
        self.responses.extend(effects.replies);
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
                let producer = identity(producer);
                self.shard
                    .commit_offsets_in_transaction(now, token, &request, producer)
            }
            None => self.shard.commit_offsets(now, token, &request),
        };
        self.apply_effects(effects);
    }

    fn end(&mut self, producer: i64, ending: TransactionResult) -> ReplyToken {
        let end = TransactionEnd {
            identity: identity(producer),
            ending,
            coordinator_epoch: 0,
            version: ClientVersion::First,
        };
        let (now, token) = (self.now(), self.token());
        let effects = self.shard.end_transaction(now, token, end);
        self.apply_effects(effects);
        token
    }

    /// Commits all in-flight appends, and checks that replay gives the same state.
    fn settle(&mut self) {
        while let Some(append) = self.in_flight.pop_front() {
            let at = self.now().wall;
            self.log.push(match append.form {
                BatchKind::Marker(end) => marker(&end),
                BatchKind::InTransaction(producer) => {
                    let batch = Record::to_transactional_batch(&append.records, producer, at);
                    batch.unwrap().assign(Offset::ZERO, LeaderEpoch::ZERO)
                }
                BatchKind::Plain => {
                    let batch = Record::to_batch(&append.records, at);
                    batch.unwrap().assign(Offset::ZERO, LeaderEpoch::ZERO)
                }
            });
            let effects = self.shard.committed(self.now(), append.id);
            self.apply_effects(effects);
        }

        let mut loader = ShardLoader::default();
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
        self.apply_effects(effects);
        self.settle();
        let Some(Reply::OffsetFetch(reply)) = self.responses.remove(&token) else {
            panic!("expected an OffsetFetch response");
        };
        reply.topics[0].partitions[0].clone()
    }

    fn committed_offset(&mut self, partition: i32) -> Option<i64> {
        self.settle();
        let read = self.read(partition, false);
        read.committed.map(|committed| committed.offset)
    }
}

#[test]
fn offset_takes_effect_when_its_transaction_commits() {
    let mut harness = Harness::new();
    harness.commit(0, 1, None);
    harness.commit(0, 5, Some(7));
    assert_eq!(harness.committed_offset(0), Some(1));
    assert!(harness.read(0, true).is_unstable);
    assert!(!harness.read(1, true).is_unstable);

    // KAFKA-17507: the offset must be readable once the marker is acknowledged.
    let end = harness.end(7, TransactionResult::Commit);
    assert!(!harness.responses.contains_key(&end));
    harness.settle();
    let ended = Reply::TransactionEnded(ErrorCode::None);
    assert_eq!(harness.responses.remove(&end), Some(ended));
    assert_eq!(harness.committed_offset(0), Some(5));
    assert!(!harness.read(0, true).is_unstable);
    harness.commit(0, 9, Some(7));
    harness.end(7, TransactionResult::Abort);
    assert_eq!(harness.committed_offset(0), Some(5));
}

#[test]
fn failed_transactional_append_commits_no_offset() {
    let mut harness = Harness::new();
    harness.commit(0, 5, Some(7));
    let append = harness.in_flight.pop_front().unwrap();
    let failed = harness
        .shard
        .failed(harness.now(), append.id, AppendFailure::Fenced);
    let Reply::OffsetCommit(reply) = &failed.replies[0].1 else {
        panic!("expected an OffsetCommit response");
    };
    let fenced = ErrorCode::InvalidProducerEpoch;
    assert_eq!(reply.topics[0].partitions[0].error, fenced);
    harness.end(7, TransactionResult::Commit);
    assert_eq!(harness.committed_offset(0), None);
}

#[test]
fn offset_with_a_pending_transactional_commit_does_not_expire() {
    let mut harness = Harness::new();
    harness.commit(0, 1, None);
    harness.commit(0, 5, Some(7));
    harness.settle();
    for _ in 0..30 {
        harness.now_ms += 100;
        let effects = harness.shard.on_tick(harness.now(), harness.now().wall);
        harness.apply_effects(effects);
        harness.settle();
    }
    assert_eq!(harness.committed_offset(0), Some(1));
    let (now, token) = (harness.now(), harness.token());
    let effects = harness.shard.delete_groups(now, token, &["g".into()]);
    harness.apply_effects(effects);
    harness.settle();

    // The commit does not bring back a deleted offset.
    harness.end(7, TransactionResult::Commit);
    assert_eq!(harness.committed_offset(0), None);
}

#[derive(Clone, Copy, Debug)]
enum Op {
    Commit(i32, Option<i64>),
    End(i64, bool),
}

/// Kafka's semantics: each offset remembers its record's place in the log, and the later one wins.
fn reference_offsets(ops: &[Op]) -> BTreeMap<i32, usize> {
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
            3 => (0..2_i32, prop::option::weighted(0.7, 0..3_i64)).prop_map(|(at, producer)| Op::Commit(at, producer)),
            2 => (0..3_i64, any::<bool>()).prop_map(|(producer, commit)| Op::End(producer, commit)),
        ], 1..30),
    ) {
        let mut harness = Harness::new();
        // Start with committed offsets, so that one remains after an abort.
        let first = [Op::Commit(0, None), Op::Commit(1, None)];
        let ops: Vec<_> = first.into_iter().chain(ops).collect();
        for (at, op) in ops.iter().enumerate() {
            match op {
                Op::Commit(partition, producer) => {
                    harness.commit(*partition, i64::try_from(at).unwrap(), *producer);
                }
                Op::End(producer, true) => drop(harness.end(*producer, TransactionResult::Commit)),
                Op::End(producer, false) => drop(harness.end(*producer, TransactionResult::Abort)),
            }
        }
        for (partition, at) in reference_offsets(&ops) {
            prop_assert_eq!(harness.committed_offset(partition), Some(i64::try_from(at).unwrap()));
        }
    }
}
