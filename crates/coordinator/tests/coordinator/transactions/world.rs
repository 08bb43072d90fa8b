//! A coordinator with its log, its partitions and a clock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_coordinator::runtime::{Append, AppendFailure, ReplyToken};
use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, EndTransaction, Ending, Identity, InitProducer, Job, Markers,
    NamedPartition, Transaction, TransactionConfig, TransactionEffects, TransactionLoader,
    TransactionRecord, TransactionReply, TransactionShard,
};
use thalweg_model::{
    ErrorCode, LeaderEpoch, Now, PartitionIndex, ProducerEpoch, ProducerId, Tick, Timestamp,
};

use super::partition::Partition;

/// What the world's transactions may last at most, in milliseconds.
pub(crate) const TIMEOUT_MS: i32 = 60_000;

pub(crate) struct World {
    pub(crate) shard: TransactionShard,
    pub(crate) config: TransactionConfig,
    pub(crate) partitions: BTreeMap<NamedPartition, Partition>,
    log: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) open: VecDeque<Append<TransactionRecord>>,
    pub(crate) markers: VecDeque<Markers>,
    /// Producer ids that were asked for and not given.
    pub(crate) ids_wanted: u32,
    pub(crate) answers: BTreeMap<ReplyToken, TransactionReply>,
    pub(crate) now_ms: u64,
    last_token: u64,
    last_producer: i64,
    epoch: i32,
}

pub(crate) fn at(producer: i64, epoch: i16) -> Identity {
    Identity {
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

impl World {
    pub(crate) fn new(level: ClientVersion) -> Self {
        let config = TransactionConfig {
            level,
            id_expiration_ms: 10_000_000,
            ..TransactionConfig::default()
        };
        let epoch = LeaderEpoch::ZERO;
        let (shard, effects) =
            TransactionLoader::new().finish(Now::default(), config.clone(), epoch);
        let mut world = Self {
            shard,
            config,
            partitions: BTreeMap::new(),
            log: Vec::new(),
            open: VecDeque::new(),
            markers: VecDeque::new(),
            ids_wanted: 0,
            answers: BTreeMap::new(),
            now_ms: 0,
            last_token: 0,
            last_producer: 0,
            epoch: 0,
        };
        world.take(effects);
        world
    }

    pub(crate) fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(1_000_000 + i64::try_from(self.now_ms).unwrap()),
        }
    }

    pub(crate) fn take(&mut self, effects: TransactionEffects) {
        self.open.extend(effects.appends);
        for (token, reply) in effects.replies {
            let before = self.answers.insert(token, reply);
            assert_eq!(before, None, "a question has one answer");
        }
        for job in effects.jobs {
            match job {
                Job::WriteMarkers(markers) => self.markers.push_back(markers),
                Job::NewProducerId => self.ids_wanted += 1,
            }
        }
    }

    pub(crate) fn init(&mut self, id: &str, identity: Option<Identity>) -> ReplyToken {
        let init = InitProducer {
            id: id.into(),
            timeout_ms: TIMEOUT_MS,
            identity,
        };
        let token = self.token();
        let effects = self.shard.init(self.now(), token, init);
        self.take(effects);
        token
    }

    pub(crate) fn add(
        &mut self,
        (id, identity): (&str, Identity),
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
        self.take(effects);
        token
    }

    pub(crate) fn end(
        &mut self,
        (id, identity): (&str, Identity),
        ending: Ending,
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
        self.take(effects);
        token
    }

    fn token(&mut self) -> ReplyToken {
        self.last_token += 1;
        ReplyToken(self.last_token)
    }

    /// The log commits the oldest open append; whether there was one.
    pub(crate) fn commit(&mut self) -> bool {
        let Some(append) = self.open.pop_front() else {
            return false;
        };
        let encoded = append.records.iter().map(TransactionRecord::encode);
        self.log.extend(encoded.map(Result::unwrap));
        let effects = self.shard.committed(self.now(), append.id);
        self.take(effects);
        true
    }

    /// The log refuses all open appends, as it does when the disk is full.
    pub(crate) fn refuse(&mut self, failure: AppendFailure) {
        for append in std::mem::take(&mut self.open) {
            let effects = self.shard.failed(self.now(), append.id, failure);
            self.take(effects);
        }
    }

    /// The oldest markers reach their partitions; whether there were any.
    pub(crate) fn mark(&mut self) -> bool {
        let Some(markers) = self.markers.pop_front() else {
            return false;
        };
        self.write(&markers);
        let effects = self
            .shard
            .marked(self.now(), &markers.id, markers.end.identity);
        self.take(effects);
        true
    }

    /// The markers reach their partitions, and nobody hears of it.
    pub(crate) fn write(&mut self, markers: &Markers) {
        for partition in &markers.partitions {
            let log = self.partitions.entry(partition.clone()).or_default();
            log.end(markers);
        }
    }

    /// A producer id that was asked for arrives; whether one was.
    pub(crate) fn give_id(&mut self) -> bool {
        if self.ids_wanted == 0 {
            return false;
        }
        self.ids_wanted -= 1;
        self.last_producer += 1;
        let id = Ok(ProducerId(self.last_producer));
        let effects = self.shard.take_producer_id(self.now(), id);
        self.take(effects);
        true
    }

    /// Lets everything happen that needs no time.
    pub(crate) fn settle(&mut self) {
        while self.commit() || self.mark() || self.give_id() {}
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= self.now().tick)
        {
            let effects = self.shard.on_tick(self.now());
            self.take(effects);
        }
    }

    /// What was answered, once everything settled.
    pub(crate) fn answer(&mut self, token: ReplyToken) -> Result<Identity, ErrorCode> {
        self.settle();
        self.answers.remove(&token).expect("a question is answered")
    }

    pub(crate) fn transaction(&self, id: &str) -> &Transaction {
        let known = self.shard.durable().get(id);
        known.expect("the transactional id is known")
    }

    /// Another process coordinates. What was not committed may be so nevertheless.
    pub(crate) fn restart(&mut self, committed_unseen: usize) {
        for append in self.open.drain(..).take(committed_unseen) {
            let encoded = append.records.iter().map(TransactionRecord::encode);
            self.log.extend(encoded.map(Result::unwrap));
        }
        self.markers.clear();
        self.ids_wanted = 0;
        self.epoch += 1;
        let epoch = LeaderEpoch::from_wire(self.epoch).unwrap();
        let (now, config) = (self.now(), self.config.clone());
        let (shard, effects) = self.replay().finish(now, config, epoch);
        let before = std::mem::replace(&mut self.shard, shard);
        for (token, reply) in before.unload(now).replies {
            self.answers.insert(token, reply);
        }
        self.take(effects);
    }

    /// A log that another process wrote says this of a transactional id.
    pub(crate) fn find(&mut self, id: &str, transaction: Transaction) {
        let record = TransactionRecord {
            id: id.into(),
            value: Some(Arc::new(transaction)),
        };
        self.log.push(record.encode().unwrap());
        self.restart(0);
    }

    /// The log as a new process reads it.
    pub(crate) fn replay(&self) -> TransactionLoader {
        let mut loader = TransactionLoader::new();
        for (key, value) in &self.log {
            let record = TransactionRecord::decode(Some(key), value.as_deref());
            loader.replay(&record.unwrap().expect("the log holds transactions"));
        }
        loader
    }

    /// The durable state is what the log folds to.
    pub(crate) fn check_replay(&self) {
        let (replayed, _) =
            self.replay()
                .finish(self.now(), self.config.clone(), LeaderEpoch::ZERO);
        assert_eq!(replayed.durable(), self.shard.durable());
    }
}
