//! Three replicas of one partition on disks that lose power, with a network that loses messages.

use thalweg_log::disk::{Disk, SimDisk};
use thalweg_log::journal::JournalOptions;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::{
    BrokerId, Now, PartitionIndex, ReplicaId, Tick, Timestamp, TopicPartition, Uuid,
};
use thalweg_replica::{AppendError, Appended, CopyJob, Effect, PartitionSpec, Shard, ShardConfig};

use crate::{Random, Violation};

const PARTITION: TopicPartition = TopicPartition {
    topic: Uuid::from_bytes([2; 16]),
    partition: PartitionIndex(0),
};

pub(super) struct Node {
    id: BrokerId,
    disk: SimDisk,
    pub(super) running: Option<(Shard<SimDisk>, GroupId)>,
    /// Effects that are not performed yet. A crash drops them.
    effects: Vec<Effect<SimDisk>>,
    is_isolated: bool,
}

pub(super) struct Nodes {
    random: Random,
    config: LogConfig,
    pub(super) now: Now,
    pub(super) all: Vec<Node>,
    pub(super) has_faults: bool,
    /// Outcomes of appends, with the numbers of their requests.
    pub(super) completed: Vec<(u64, Result<Appended, AppendError>)>,
    pub(super) copies: u64,
}

impl Nodes {
    pub(super) fn new(mut random: Random, config: LogConfig) -> Self {
        let node = |id| Node {
            id: BrokerId(id),
            disk: SimDisk::new(random.roll()),
            running: None,
            effects: Vec::new(),
            is_isolated: false,
        };

        Self {
            all: (1..=3).map(node).collect(),
            random,
            config,
            now: Now {
                tick: Tick(0),
                wall: Timestamp(1_000_000),
            },
            has_faults: true,
            completed: Vec::new(),
            copies: 0,
        }
    }

    /// One of the replicas that consider themselves leader.
    pub(super) fn leader(&mut self) -> Option<(&mut Shard<SimDisk>, GroupId)> {
        let running = self.all.iter_mut().filter_map(|node| node.running.as_mut());
        let mut leaders: Vec<_> = running
            .filter(|(shard, group)| shard.is_serving(*group))
            .collect();
        if self.random.percent(50) {
            leaders.reverse();
        }
        leaders.pop().map(|(shard, group)| (shard, *group))
    }

    pub(super) fn step(&mut self) -> Result<(), Violation> {
        self.now.tick = self.now.tick.after_ms(20);
        for index in 0..self.all.len() {
            match self.random.below(400) {
                0 | 1 if self.has_faults => self.crash(index),
                2 if self.has_faults => self.all[index].is_isolated = true,
                3..8 => self.all[index].is_isolated = false,
                8..16 if self.all[index].running.is_none() => self.start(index)?,
                _ => self.step_node(index)?,
            }
        }
        Ok(())
    }

    pub(super) fn crash(&mut self, index: usize) {
        let node = &mut self.all[index];
        node.effects.clear();
        node.running = None;
        node.disk.crash(self.random.roll());
        let id = node.id;
        for (shard, _) in self.all.iter_mut().filter_map(|node| node.running.as_mut()) {
            shard.on_connection_lost(id, self.now);
        }
    }

    fn start(&mut self, index: usize) -> Result<(), Violation> {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: PARTITION.topic,
            seed: self.random.roll(),
            journal: JournalOptions {
                chunk_bytes: 256 << 10,
                ring_bytes_max: 2 << 20,
                block_bytes_max: 128 << 10,
                block_bytes_target: 64 << 10,
                ..JournalOptions::default()
            },
            manifest_bytes_min: 4_000,
        };

        let voters: Vec<_> = (1..)
            .map(ReplicaId)
            .zip(self.all.iter().map(|node| node.id))
            .collect();
        let node = &mut self.all[index];
        let opened = Shard::open(node.disk.clone(), config, self.now);
        let mut shard = opened
            .map_err(|error| Violation::new("a mirror opens after a crash", error.to_string()))?;

        let spec = PartitionSpec {
            topic: PARTITION.topic,
            topic_name: "mirror".to_owned(),
            partition: PARTITION.partition,
            replica: voters[index].0,
            voters,
            config: self.config.clone(),
            min_insync_replicas: 1,
        };

        let group = shard.add(spec, self.now);
        node.running = Some((shard, group));
        Ok(())
    }

    fn step_node(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.all[index];
        let Some((shard, _)) = &mut node.running else {
            return Ok(());
        };
        shard.tick(self.now);
        match self.random.below(60) {
            0 => shard.start_checkpoint(),
            1 => crate::node::retain_all(shard, self.now),
            2 => shard.compact(self.now, 4 << 10),
            _ => {}
        }
        shard.flush(self.now);
        for effect in std::mem::replace(&mut node.effects, shard.take_effects(Vec::new())) {
            self.perform(index, effect)?;
        }
        Ok(())
    }

    fn reachable(&mut self, from: usize, to: BrokerId) -> Option<&mut Shard<SimDisk>> {
        let is_lost = self.all[from].is_isolated || (self.has_faults && self.random.percent(1));
        let node = self
            .all
            .iter_mut()
            .find(|node| node.id == to && !node.is_isolated && !is_lost)?;
        node.running.as_mut().map(|(shard, _)| shard)
    }

    fn perform(&mut self, index: usize, effect: Effect<SimDisk>) -> Result<(), Violation> {
        let (node, now) = (&mut self.all[index], self.now);
        let (from, (shard, _)) = (node.id, node.running.as_mut().expect("the node is running"));

        match effect {
            Effect::Send {
                to,
                partition,
                message,
            } => {
                if let Some(other) = self.reachable(index, to) {
                    other.receive(from, partition, message, now);
                }
            }
            Effect::Beat {
                to,
                life: incarnation,
            } => {
                if let Some(other) = self.reachable(index, to) {
                    other.on_heartbeat(from, incarnation, now);
                }
            }
            Effect::Complete { ticket, result } => self.completed.push((ticket.request, result)),
            Effect::Copy(job) => {
                self.copies += u64::from(matches!(job, CopyJob::Read(_)));
                shard.copied(job.perform());
            }
            Effect::Compact(job) => shard.compacted(job.perform(&mut |_| ()), now),
            Effect::Checkpoint(job) => shard.checkpointed(job.perform()),
            Effect::WriteBlock(job) => shard.block_written(job.perform()),
            Effect::Grow(job) => shard.journal_grown(job.perform()),
            Effect::WriteBulk(job) => shard.bulk_written(job.perform()),
            Effect::WriteStretches(job) => shard.ranges_written(job.perform(), self.now),
            Effect::RemoveLog(removal) => shard.log_removed(removal.perform()),
            Effect::Remove(paths) => {
                for path in paths {
                    let _gone = node.disk.remove_file(&path);
                }
            }
            Effect::Failed(reason) | Effect::Warning(reason) => {
                return Err(Violation::new(
                    "a mirror's entries and segments are accepted",
                    reason,
                ));
            }
            Effect::Wake(_)
            | Effect::LeaderChanged(_)
            | Effect::InSyncChanged(_)
            | Effect::Notice(_) => {}
        }

        Ok(())
    }
}
