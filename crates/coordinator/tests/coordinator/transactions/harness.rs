//! A test harness: a transaction coordinator with its log, data partitions and a clock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_coordinator::runtime::{Append, AppendFailure, ReplyToken};
use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, EndTransaction, InitProducer, Job, Markers, NamedPartition,
    ProducerIdAndEpoch, Transaction, TransactionConfig, TransactionEffects, TransactionLoader,
    TransactionRecord, TransactionReply, TransactionResult, TransactionShard,
};
use thalweg_model::{
    ErrorCode, LeaderEpoch, Now, PartitionIndex, ProducerEpoch, ProducerId, Tick, Timestamp,
};

use super::partition::Partition;

/// The transaction timeout in these tests.
pub(crate) const TIMEOUT_MS: i32 = 60_000;

pub(crate) struct Harness {
    pub(crate) shard: TransactionShard,
    pub(crate) config: TransactionConfig,
    pub(crate) partitions: BTreeMap<NamedPartition, Partition>,
    log: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) in_flight: VecDeque<Append<TransactionRecord>>,
    pub(crate) markers: VecDeque<Markers>,
    /// The number of outstanding producer id allocations.
    pub(crate) ids_requested: u32,
    pub(crate) responses: BTreeMap<ReplyToken, TransactionReply>,
    pub(crate) now_ms: u64,
    last_token: u64,
    last_producer: i64,
    epoch: i32,
}

pub(crate) fn id_epoch(producer: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
    }
}

pub(crate) fn partition(number: i32) -> NamedPartition {
    NamedPartition {
        topic: "t".into(),
        partition: PartitionIndex(number),
    }
}

impl Harness {
    pub(crate) fn new(level: ClientVersion) -> Self {
        let config = TransactionConfig {
            level,
            id_expiration_ms: 10_000_000,
            ..TransactionConfig::default()
        };
        let epoch = LeaderEpoch::ZERO;
        let (shard, effects) =
            TransactionLoader::default().finish(Now::default(), config.clone(), epoch);
        let mut harness = Self {
            shard,
            config,
            partitions: BTreeMap::new(),
            log: Vec::new(),
            in_flight: VecDeque::new(),
            markers: VecDeque::new(),
            ids_requested: 0,
            responses: BTreeMap::new(),
            now_ms: 0,
            last_token: 0,
            last_producer: 0,
            epoch: 0,
        };
        harness.apply_effects(effects);
        harness
    }

    pub(crate) fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(1_000_000 + i64::try_from(self.now_ms).unwrap()),
        }
    }

    pub(crate) fn apply_effects(&mut self, effects: TransactionEffects) {
        self.in_flight.extend(effects.appends);
        for (token, reply) in effects.replies {
            let before = self.responses.insert(token, reply);
            assert_eq!(before, None, "a request gets one response");
        }
        for job in effects.jobs {
            match job {
                Job::WriteMarkers(markers) => self.markers.push_back(markers),
                Job::NewProducerId => self.ids_requested += 1,
            }
        }
    }

    pub(crate) fn init(&mut self, id: &str, identity: Option<ProducerIdAndEpoch>) -> ReplyToken {
        let init = InitProducer {
            id: id.into(),
            timeout_ms: TIMEOUT_MS,
            identity,
        };
        let token = self.token();
        let effects = self.shard.init(self.now(), token, init);
        self.apply_effects(effects);
        token
    }

    pub(crate) fn add(
        &mut self,
        id: &str,
        identity: ProducerIdAndEpoch,
        partitions: &[i32],
        version: ClientVersion,
    ) -> ReplyToken {
        let add = AddPartitions {
            id: id.into(),
            identity,
            partitions: partitions.iter().map(|&number| partition(number)).collect(),
            version,
        };
        let token = self.token();
        let effects = self.shard.add_partitions(self.now(), token, add);
        self.apply_effects(effects);
        token
    }

    pub(crate) fn end(
        &mut self,
        id: &str,
        identity: ProducerIdAndEpoch,
        ending: TransactionResult,
        version: ClientVersion,
    ) -> ReplyToken {
        let end = EndTransaction {
            id: id.into(),
            identity,
            ending,
            version,
        };
        let token = self.token();
        let effects = self.shard.end(self.now(), token, end);
        self.apply_effects(effects);
        token
    }

    fn token(&mut self) -> ReplyToken {
        self.last_token += 1;
        ReplyToken(self.last_token)
    }

    /// Commits the oldest in-flight append. Returns whether there was one.
    pub(crate) fn commit(&mut self) -> bool {
        let Some(append) = self.in_flight.pop_front() else {
            return false;
        };
        let encoded = append.records.iter().map(TransactionRecord::encode);
        self.log.extend(encoded.map(Result::unwrap));
        let effects = self.shard.committed(self.now(), append.id);
        self.apply_effects(effects);
        true
    }

    /// Fails all in-flight appends, as a full disk would.
    pub(crate) fn fail_appends(&mut self, failure: AppendFailure) {
        for append in std::mem::take(&mut self.in_flight) {
            let effects = self.shard.failed(self.now(), append.id, failure);
            self.apply_effects(effects);
        }
    }

    /// Writes the oldest markers and reports that to the coordinator. Returns whether there were
    /// any.
    pub(crate) fn complete_markers(&mut self) -> bool {
        let Some(markers) = self.markers.pop_front() else {
            return false;
        };
        self.apply_markers(&markers);
        let effects = self
            .shard
            .markers_written(self.now(), &markers.id, markers.end.identity);
        self.apply_effects(effects);
        true
    }

    /// Writes markers to their partitions without reporting to the coordinator.
    pub(crate) fn apply_markers(&mut self, markers: &Markers) {
        for partition in &markers.partitions {
            let log = self.partitions.entry(partition.clone()).or_default();
            log.apply_marker(markers);
        }
    }

    /// Completes one producer id allocation. Returns whether one was outstanding.
    pub(crate) fn allocate_id(&mut self) -> bool {
        if self.ids_requested == 0 {
            return false;
        }
        self.ids_requested -= 1;
        self.last_producer += 1;
        let id = Ok(ProducerId(self.last_producer));
        let effects = self.shard.take_producer_id(self.now(), id);
        self.apply_effects(effects);
        true
    }

    /// Completes all appends and jobs without advancing the clock.
    pub(crate) fn settle(&mut self) {
        while self.commit() || self.complete_markers() || self.allocate_id() {}
    }

    pub(crate) fn advance_time(&mut self, ms: u64) {
        self.now_ms += ms;
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= self.now().tick)
        {
            let effects = self.shard.on_tick(self.now(), self.now().wall);
            self.apply_effects(effects);
        }
    }

    /// Runs until idle and returns a request's response.
    pub(crate) fn response_to(
        &mut self,
        token: ReplyToken,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        self.settle();
        self.responses
            .remove(&token)
            .expect("the request has a response")
    }

    pub(crate) fn transaction(&self, id: &str) -> &Transaction {
        let known = self.shard.durable().get(id);
        known.expect("the transactional id is known")
    }

    /// Fails over to a new coordinator. The first `committed_unreported` in-flight appends reach
    /// the log anyway.
    pub(crate) fn restart(&mut self, committed_unreported: usize) {
        for append in self.in_flight.drain(..).take(committed_unreported) {
            let encoded = append.records.iter().map(TransactionRecord::encode);
            self.log.extend(encoded.map(Result::unwrap));
        }
        self.markers.clear();
        self.ids_requested = 0;
        self.epoch += 1;
        let epoch = LeaderEpoch::from_wire(self.epoch).unwrap();
        let (now, config) = (self.now(), self.config.clone());
        let (shard, effects) = self.replay().finish(now, config, epoch);
        let before = std::mem::replace(&mut self.shard, shard);
        for (token, reply) in before.unload(now).replies {
            self.responses.insert(token, reply);
        }
        self.apply_effects(effects);
    }

    /// Appends a transaction state directly to the log and restarts.
    pub(crate) fn restart_with(&mut self, id: &str, transaction: Transaction) {
        let record = TransactionRecord {
            id: id.into(),
            value: Some(Arc::new(transaction)),
        };
        self.log.push(record.encode().unwrap());
        self.restart(0);
    }

    /// Replays the log into a new loader.
    pub(crate) fn replay(&self) -> TransactionLoader {
        let mut loader = TransactionLoader::default();
        for (key, value) in &self.log {
            let record = TransactionRecord::decode(Some(key), value.as_deref());
            loader.replay(&record.unwrap().expect("the log holds transactions"));
        }
        loader
    }

    /// Asserts that the durable state equals a replay of the log.
    pub(crate) fn check_replay(&self) {
        let (replayed, _) =
            self.replay()
                .finish(self.now(), self.config.clone(), LeaderEpoch::ZERO);
        assert_eq!(replayed.durable(), self.shard.durable());
    }
}
