//! Generates the random operations of a power loss run, and applies them to a node.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_log::LogConfig;
use thalweg_log::disk::SimDisk;
use thalweg_log::journal::JournalOptions;
use thalweg_log::limits::INLINE_PRODUCERS_MAX;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, ReplicaId, Timestamp, Uuid,
};
use thalweg_replica::PartitionSpec;

use super::expected::{Expected, InFlight, Sent};
use crate::Random;
use crate::sequential_node::{NOW, SequentialNode};
use crate::thresholds;
use crate::violation::Violation;

const PARTITIONS: usize = 3;

/// The maximum size of an ordinary value, and the size of one that is too large for the journal.
const SMALL_VALUE_BYTES_MAX: u64 = 300;
const LARGE_VALUE_BYTES: u64 = (1 << 20) + 1_000;

/// In every other seed, about half of the batches count as bulk.
const BULK_BYTES_MIN: usize = 350;

/// More than `segment.ms`.
const QUIET_MS: i64 = 8 * 86_400_000;

/// The node under test, its operation generator, and its expected contents.
pub(super) struct Driver {
    pub(super) disk: SimDisk,
    node: SequentialNode,
    random: Random,
    /// A separate generator for choices that were added later, so that existing seeds keep their
    /// sequences.
    extra_random: Random,
    /// The average number of operations between background jobs. With 0, they run at once.
    background_lag: u64,
    /// The share of large batches.
    large_per_mille: u64,
    pub(super) specs: Vec<PartitionSpec>,
    pub(super) expected: Vec<Expected>,
    /// The next sequence number of each producer in each partition.
    sequences: Vec<BTreeMap<i64, i32>>,
    /// The generator for the choices of the seeds that vary thresholds.
    varied_random: Random,
    producers: u64,
    /// The share of batches that follow so long a pause that segments roll by time.
    quiet_percent: u64,
    timestamp: Timestamp,
    incarnations: u64,
    erases: bool,
}

impl Driver {
    pub(super) fn new(seed: u64) -> Result<Self, Violation> {
        let mut random = Random::new(seed);
        let mut disk = SimDisk::new(random.roll());
        let mut specs: Vec<_> = (0..PARTITIONS).map(|index| spec(index, 0)).collect();
        let mut varied_random = Random::new(seed.rotate_left(32));
        let (mut producers, mut quiet_percent) = (1, 0);
        if seed.is_multiple_of(3) {
            let random = &mut varied_random;
            disk = disk.with_thresholds(thresholds::draw_storage(random));
            for spec in &mut specs {
                spec.config = thresholds::draw_log(random, &spec.config);
            }
            producers = random.between(1, 4 * INLINE_PRODUCERS_MAX as u64);
            quiet_percent = random.below(20);
        }

        let mut journal = journal_options();
        if seed.is_multiple_of(2) {
            journal.bulk_bytes_min = Some(BULK_BYTES_MIN);
        }

        let mut node = SequentialNode::open(&disk, journal, &specs)?;
        let mut extra_random = Random::new(!seed);
        let background_lag = if extra_random.percent(50) {
            extra_random.between(3, 40)
        } else {
            0
        };
        if background_lag > 0 {
            node.defer_background();
        }

        Ok(Self {
            disk,
            node,
            random,
            background_lag,
            large_per_mille: if extra_random.percent(20) { 30 } else { 0 },
            extra_random,
            specs,
            expected: vec![Expected::EMPTY; PARTITIONS],
            sequences: vec![BTreeMap::new(); PARTITIONS],
            varied_random,
            producers,
            quiet_percent,
            erases: thresholds::erases_journal(seed),
            timestamp: NOW.wall,
            incarnations: 0,
        })
    }

    pub(super) fn bulk_bytes(&self) -> u64 {
        self.node.bulk_bytes()
    }

    pub(super) fn is_checkpointing(&self) -> bool {
        self.node.is_checkpointing()
    }

    /// Performs the next random operation.
    pub(super) fn run_operation(&mut self) -> Result<InFlight, Violation> {
        if self.erases {
            self.node.schedule_erasure();
        }
        if self.background_lag > 0 && self.extra_random.below(self.background_lag) == 0 {
            self.node.run_background_job()?;
        }

        let index = usize::try_from(self.random.below(3)).unwrap_or(0);
        let partition = self.specs[index].topic_partition();
        Ok(match self.random.below(100) {
            0..88 => {
                let bytes = self.build_batch(index);
                let appended = self.node.append(partition, &bytes)?;
                let expected = &mut self.expected[index];
                if appended != Offset::new(expected.next) {
                    let detail = format!("{appended} instead of {}", expected.next);
                    return Err(Violation::new("offsets are dense", detail));
                }
                let sent = Sent::new(bytes.clone());
                let next = expected.next + sent.records;
                expected.batches.insert(expected.next, sent);
                expected.next = next;
                InFlight::Append(index, bytes)
            }
            88..96 => {
                let expected = &mut self.expected[index];
                let span = u64::try_from(expected.next - expected.log_start).unwrap_or(0);
                let by = i64::try_from(self.random.below(span + 1)).unwrap_or(0);
                let up_to = expected.log_start + by;
                self.node.delete_records(partition, Offset::new(up_to))?;
                expected.log_start = up_to;
                // The deletion becomes durable with the next checkpoint; until then the records may
                // reappear.
                self.node.checkpoint()?;
                expected
                    .batches
                    .retain(|&base, sent| base + sent.records > up_to);
                InFlight::Delete(index, up_to)
            }
            96..98 => {
                self.node.checkpoint()?;
                InFlight::Nothing
            }
            _ => {
                self.incarnations += 1;
                self.specs[index].topic = spec(index, self.incarnations).topic;
                self.expected[index] = Expected::EMPTY;
                self.sequences[index].clear();
                self.node.replace(partition, &self.specs[index])?;
                InFlight::Remove(index)
            }
        })
    }

    fn build_batch(&mut self, index: usize) -> Bytes {
        let records = self.random.between(1, 3);
        let mut length = self.random.between(1, SMALL_VALUE_BYTES_MAX);
        if self.extra_random.below(1_000) < self.large_per_mille {
            length = LARGE_VALUE_BYTES;
        }

        if self.varied_random.percent(self.quiet_percent) {
            self.timestamp.0 += QUIET_MS;
        }
        let producer = 7 + i64::try_from(self.varied_random.below(self.producers)).unwrap_or(0);
        let sequence = self.sequences[index].entry(producer).or_default();

        let length = usize::try_from(length).unwrap_or(1);
        let mut builder = BatchBuilder::new(BatchOptions {
            producer: Some(ProducerStamp {
                id: ProducerId(producer),
                epoch: ProducerEpoch(0),
                base_sequence: *sequence,
            }),
            ..BatchOptions::default()
        });

        let value = vec![u8::try_from(self.random.below(256)).unwrap_or(0); length];
        for _ in 0..records {
            builder.push(&NewRecord {
                timestamp: self.timestamp,
                key: None,
                value: Some(&value),
                headers: &[],
            });
        }

        *sequence += i32::try_from(records).unwrap_or(0);
        let batch = builder
            .finish()
            .expect("an uncompressed batch needs no codec");
        let stored = batch.assign(Offset::ZERO, LeaderEpoch::default());
        stored.bytes().clone()
    }
}

pub(crate) fn journal_options() -> JournalOptions {
    JournalOptions {
        chunk_bytes: 32 << 10,
        ring_bytes_max: 512 << 10,
        block_bytes_max: 24 << 10,
        block_bytes_target: 16 << 10,
        checkpoint_bytes: 32 << 10,
        ..JournalOptions::default()
    }
}

fn spec(index: usize, incarnation: u64) -> PartitionSpec {
    let mut topic = [0; 16];
    topic[0] = u8::try_from(index).expect("there are few");
    topic[8..].copy_from_slice(&incarnation.to_be_bytes());
    PartitionSpec {
        topic: Uuid::from_bytes(topic),
        topic_name: format!("topic{index}"),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: vec![(ReplicaId(1), thalweg_model::BrokerId(1))],
        config: LogConfig {
            // One partition's segments are long enough for range writes that bypass the page cache.
            segment_bytes: if index == 0 { 40_000 } else { 2_000 },
            write_behind_bytes: 4 << 10,
            index_interval_bytes: 300,
            retention_ms: None,
            ..LogConfig::default()
        },
        min_insync_replicas: 1,
    }
}
