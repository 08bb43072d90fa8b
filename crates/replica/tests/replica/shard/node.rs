//! A node with one shard of single-voter partitions over a disk that can lose power.

use std::collections::BTreeMap;

use thalweg_log::disk::{DiskFile, SimDisk};
use thalweg_log::journal::JournalOptions;
use thalweg_log::partition::LogRemoval;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{
    BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp, StoredBatch,
};
use thalweg_model::{
    BrokerId, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, ReplicaId, Tick, Timestamp,
    Uuid,
};
use thalweg_replica::{
    Acks, AppendError, Appended, Effect, Isolation, Origin, PartitionSpec, Piece, ReadRequest,
    Shard, ShardConfig, Ticket, WaiterId,
};

pub(crate) const NOW: Now = Now {
    tick: Tick(1_000),
    wall: Timestamp(1_000_000),
};

/// A shard and the state of its shell.
pub(crate) struct Node {
    pub(crate) disk: SimDisk,
    pub(crate) shard: Shard<SimDisk>,
    pub(crate) results: BTreeMap<Ticket, Result<Appended, AppendError>>,
    pub(crate) woken: Vec<WaiterId>,
    pub(crate) notices: Vec<String>,
    pub(crate) removals: Vec<LogRemoval<SimDisk>>,
    pub(crate) next: u64,
}

pub(crate) fn config() -> ShardConfig {
    ShardConfig {
        dir: "/data".into(),
        directory: Uuid::from_bytes([9; 16]),
        seed: 7,
        journal: JournalOptions::default(),
        manifest_bytes_min: 4_000,
    }
}

impl Node {
    pub(crate) fn new(disk: SimDisk) -> Self {
        let shard = Shard::open(disk.clone(), config(), NOW).unwrap();
        Self {
            disk,
            shard,
            results: BTreeMap::new(),
            woken: Vec::new(),
            notices: Vec::new(),
            removals: Vec::new(),
            next: 0,
        }
    }

    pub(crate) fn add(&mut self, name: &str) -> GroupId {
        let group = self.shard.add(spec(name), NOW);
        self.settle();
        group
    }

    /// Adds a partition with this write-behind limit.
    pub(crate) fn add_with(&mut self, name: &str, write_behind_bytes: u32) -> GroupId {
        let mut spec = spec(name);
        spec.config.write_behind_bytes = write_behind_bytes;
        let group = self.shard.add(spec, NOW);
        self.settle();
        group
    }

    pub(crate) fn add_unbuffered(&mut self, name: &str) -> GroupId {
        self.add_with(name, 0)
    }

    /// The node after a checkpoint that the disk had no room for, another one, and a power cut.
    pub(crate) fn checkpointed_without_room_first(mut self) -> Self {
        for free in [Some(0), None] {
            self.disk.set_free_bytes(free);
            self.shard.start_checkpoint();
            self.settle();
        }
        self.disk.crash(1);
        Self::new(self.disk)
    }

    /// Performs one round of effects, but only collects the log removals.
    pub(crate) fn perform_except_removals(&mut self) {
        self.shard.flush(NOW);
        for effect in self.shard.take_effects(Vec::new()) {
            if let Effect::RemoveLog(removal) = effect {
                self.removals.push(removal);
            } else {
                self.perform(effect);
            }
        }
    }

    /// Performs effects in order until there are none.
    pub(crate) fn settle(&mut self) {
        loop {
            self.shard.flush(NOW);
            let effects = self.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                self.perform(effect);
            }
        }
    }

    pub(crate) fn perform(&mut self, effect: Effect<SimDisk>) {
        match effect {
            Effect::WriteBlock(write) => self.shard.block_written(write.perform()),
            Effect::Checkpoint(job) => self.shard.checkpointed(job.perform()),
            Effect::Grow(job) => self.shard.journal_grown(job.perform()),
            Effect::Complete { ticket, result } => {
                assert!(
                    self.results.insert(ticket, result).is_none(),
                    "a ticket completes once"
                );
            }
            Effect::WriteBulk(job) => self.shard.bulk_written(job.perform()),
            Effect::WriteStretches(job) => self.shard.ranges_written(job.perform(), NOW),
            Effect::RemoveLog(removal) => self.shard.log_removed(removal.perform()),
            Effect::Wake(waiter) => self.woken.push(waiter),
            Effect::Failed(reason) => panic!("{reason}"),
            Effect::Notice(text) | Effect::Warning(text) => self.notices.push(text),
            Effect::LeaderChanged(_) | Effect::InSyncChanged(_) | Effect::Remove(_) => {}
            Effect::Beat { .. } => panic!("unexpected heartbeat"),
            Effect::Send { message, .. } => panic!("unexpected message {message:?}"),
            Effect::Copy(job) => panic!("unexpected copy job: {job:?}"),
            Effect::Compact(job) => {
                let results = job.perform(&mut |_| ());
                self.shard.compacted(results, NOW);
            }
        }
    }

    pub(crate) fn append(&mut self, group: GroupId, batch: CheckedBatch) -> Ticket {
        self.append_from(Origin::CLIENT, group, batch)
    }

    pub(crate) fn append_from(
        &mut self,
        from: Origin,
        group: GroupId,
        batch: CheckedBatch,
    ) -> Ticket {
        self.next += 1;
        let ticket = Ticket {
            request: self.next,
            part: 0,
        };
        if let Err(error) = self.shard.append(group, batch, from, Acks::All, ticket) {
            self.results.insert(ticket, Err(error));
        }
        ticket
    }

    pub(crate) fn base(&self, ticket: Ticket) -> i64 {
        self.results[&ticket].as_ref().unwrap().base.value()
    }

    pub(crate) fn values(&mut self, group: GroupId) -> Vec<String> {
        let mut values = Vec::new();
        let mut from = Offset::ZERO;
        loop {
            let request = ReadRequest {
                group,
                from,
                bytes_max: 4_000,
                at_least_one: true,
                isolation: Isolation::Uncommitted,
                epoch: None,
                from_files: false,
            };
            let read = self.shard.read(&request).unwrap();
            if read.pieces.is_empty() {
                assert_eq!(from, read.marks.high_watermark);
                return values;
            }
            for batch in read.pieces.into_iter().flat_map(batches) {
                from = batch.header().next_offset();
                for record in batch.unpack().unwrap().records() {
                    let value = record.unwrap().value.unwrap().to_vec();
                    values.push(String::from_utf8(value).unwrap());
                }
            }
        }
    }
}

pub(crate) fn batches(piece: Piece<SimDisk>) -> Vec<StoredBatch> {
    let mut bytes = match piece {
        Piece::Bytes(bytes) => bytes,
        Piece::Extent(extent) => {
            let mut bytes = vec![0; usize::try_from(extent.length).unwrap()];
            extent
                .file
                .read_exact_at(&mut bytes, extent.position)
                .unwrap();
            bytes.into()
        }
    };
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        batches.push(StoredBatch::split_first(&mut bytes).unwrap());
    }
    batches
}

pub(crate) fn spec(name: &str) -> PartitionSpec {
    let mut id = [1; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    PartitionSpec {
        topic: Uuid::from_bytes(id),
        topic_name: name.to_owned(),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: vec![(ReplicaId(1), BrokerId(1))],
        config: LogConfig::default(),
        min_insync_replicas: 1,
    }
}

pub(crate) fn batch(values: &[&str]) -> CheckedBatch {
    produced(values, None)
}

pub(crate) fn produced(values: &[&str], producer: Option<ProducerStamp>) -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer,
        ..BatchOptions::default()
    });
    for value in values {
        builder.push(&NewRecord {
            timestamp: NOW.wall,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        });
    }
    builder.finish().unwrap()
}

pub(crate) fn sequence(base_sequence: i32) -> Option<ProducerStamp> {
    Some(ProducerStamp {
        id: ProducerId(5),
        epoch: ProducerEpoch(0),
        base_sequence,
    })
}
