//! Simulates an operator who trusts the ISR: a partition grows from one replica to three under a
//! throttle, and then each node in turn gets an empty disk as soon as the ISR is full. After every
//! step, the ISR and the voters are checked against the replicas' logs.

use std::collections::{BTreeMap, VecDeque};

use thalweg_cluster::reassignment::OBSOLETE_GRACE_MS;
use thalweg_log::disk::SimDisk;
use thalweg_log::journal::JournalOptions;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::{
    BrokerId, Now, PartitionIndex, ReplicaId, Tick, Timestamp, TopicPartition, Uuid,
};
use thalweg_replica::{
    Acks, Effect, Origin, PartitionSpec, PeerMessage, Shard, ShardConfig, Ticket,
};

use crate::Random;
use crate::violation::Violation;

const PARTITION: TopicPartition = TopicPartition {
    topic: Uuid::from_bytes([1; 16]),
    partition: PartitionIndex(0),
};
const NODES: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// A message takes one step.
const STEP_MS: u64 = 10;

/// The maximum number of steps to wait for a condition.
const STEPS_MAX: u64 = 12_000;

/// The size of the batches produced before the reassignment.
const BATCH_BYTES: u16 = 10_000;

enum Packet {
    Message(Box<PeerMessage>),
    Heartbeat(u64),
}

struct Cluster {
    random: Random,
    now: Now,
    shards: BTreeMap<BrokerId, Shard<SimDisk>>,
    network: VecDeque<(BrokerId, BrokerId, Packet)>,
    /// All replicas ever assigned. The target set is each node's last one.
    replicas: Vec<(ReplicaId, BrokerId)>,
    /// Bytes per second.
    throttle: u64,
    /// Chance of a small write in each step.
    load_percent: u64,
    acknowledged: u64,
    /// The number of acknowledged records when the newest replica was assigned.
    backlog: u64,
}

/// Runs one seed.
///
/// # Errors
/// The first violated invariant.
pub fn replace_replicas(seed: u64) -> Result<(), Violation> {
    let mut cluster = Cluster::with_three_replicas(seed)?;
    let mut order = NODES;
    order.rotate_left(usize::try_from(seed % 3).unwrap_or_default());
    for node in order {
        if cluster.random.percent(50) {
            cluster.pause()?;
        }
        cluster.stop(node);
        cluster.pause()?;
        cluster.start_empty(node)?;
        // The controller takes a while to notice the new disk.
        cluster.pause()?;
        cluster.assign(&[node]);
        cluster.run_until("a full ISR", Cluster::is_isr_full)?;
    }

    cluster.backlog = cluster.acknowledged;
    cluster.run_until("every acknowledged record on every node", |cluster| {
        cluster
            .target_replicas()
            .into_iter()
            .all(|id| cluster.has_backlog(id))
    })
}

/// Replaces a damaged follower of an idle partition. Its node keeps running, so neither a lost
/// connection nor any lag shows that the old replica is gone.
///
/// # Errors
/// The first violated invariant.
pub fn replace_idle_follower(seed: u64) -> Result<(), Violation> {
    let mut cluster = Cluster::with_three_replicas(seed)?;
    cluster.load_percent = 0;
    cluster.pause()?;

    let node = NODES[2];
    let successor = cluster.next_replica(node);
    cluster.announce_target();
    (0..OBSOLETE_GRACE_MS / STEP_MS).try_for_each(|_| cluster.step())?;
    cluster.remove_replica(node);
    cluster.step()?;
    cluster.pause()?;

    cluster.create_replica(successor, node);
    cluster.announce_target();
    cluster.run_until("the new replica in a full ISR", |cluster| {
        cluster.is_isr_full() && cluster.isr().contains(&successor)
    })
}

fn spec(
    partition: TopicPartition,
    replica: ReplicaId,
    voters: Vec<(ReplicaId, BrokerId)>,
) -> PartitionSpec {
    PartitionSpec {
        topic: partition.topic,
        topic_name: "t".to_owned(),
        partition: partition.partition,
        replica,
        voters,
        config: LogConfig::default(),
        min_insync_replicas: 1,
    }
}

impl Cluster {
    fn with_three_replicas(seed: u64) -> Result<Self, Violation> {
        let mut random = Random::new(seed);
        let mut cluster = Self {
            throttle: u64::from(BATCH_BYTES) * random.between(1, 4),
            random,
            now: Now {
                tick: Tick(0),
                wall: Timestamp(1_000_000),
            },
            shards: BTreeMap::new(),
            network: VecDeque::new(),
            replicas: Vec::new(),
            load_percent: 0,
            acknowledged: 0,
            backlog: 0,
        };

        for node in NODES {
            cluster.start_empty(node)?;
        }

        cluster.assign(&NODES[..1]);
        cluster.run_until("a leader", |cluster| cluster.leader().is_some())?;
        for batch in 0..cluster.random.between(8, 20) {
            cluster.produce(BATCH_BYTES);
            cluster.run_until("an acknowledgement", |cluster| cluster.acknowledged > batch)?;
        }

        cluster.load_percent = cluster.random.below(3);
        cluster.assign(&NODES[1..]);
        cluster.run_until("a full ISR", Self::is_isr_full)?;
        Ok(cluster)
    }

    fn start_empty(&mut self, node: BrokerId) -> Result<(), Violation> {
        let seed = self.random.roll();
        let config = ShardConfig {
            dir: "/data".into(),
            directory: Uuid::from_bytes([9; 16]),
            seed,
            journal: JournalOptions::default(),
            manifest_bytes_min: 4_000,
        };
        let mut shard = Shard::open(SimDisk::new(seed), config, self.now)
            .map_err(|error| Violation::new("an empty node starts", error.to_string()))?;
        shard.set_throttle_rate(Some(self.throttle));

        // A stand-in for the metadata log: nodes that share a partition exchange heartbeats.
        let shared = TopicPartition {
            partition: PartitionIndex(1),
            ..PARTITION
        };
        shard.add(
            spec(
                shared,
                ReplicaId(9),
                (1..)
                    .map(ReplicaId)
                    .zip(NODES)
                    .filter(|(_, other)| *other != node)
                    .collect(),
            ),
            self.now,
        );

        self.shards.insert(node, shard);
        Ok(())
    }

    fn stop(&mut self, node: BrokerId) {
        self.shards.remove(&node);
        self.network
            .retain(|(from, to, _)| ![*from, *to].contains(&node));
        for shard in self.shards.values_mut() {
            shard.on_connection_lost(node, self.now);
        }
    }

    /// Gives these nodes new replicas.
    fn assign(&mut self, nodes: &[BrokerId]) {
        for &node in nodes {
            let id = self.next_replica(node);
            self.create_replica(id, node);
        }
        self.announce_target();
    }

    fn next_replica(&mut self, node: BrokerId) -> ReplicaId {
        self.backlog = self.acknowledged;
        let id = ReplicaId(self.replicas.last().map_or(1, |(last, _)| last.0 + 1));
        self.replicas.push((id, node));
        id
    }

    fn create_replica(&mut self, id: ReplicaId, node: BrokerId) {
        let shard = self.shards.get_mut(&node).expect("it was started");
        let group = shard.add(spec(PARTITION, id, self.replicas[..1].to_vec()), self.now);
        shard.set_throttled(group, true);
    }

    fn remove_replica(&mut self, node: BrokerId) {
        let shard = self.shards.get_mut(&node).expect("it was started");
        let (group, _) = shard.local_replica(PARTITION).expect("it was assigned");
        shard.remove(group);
    }

    fn announce_target(&mut self) {
        let target = self.target_replicas();
        for shard in self.shards.values_mut() {
            if let Some((group, _)) = shard.local_replica(PARTITION) {
                shard.reassign(group, &target, &self.replicas);
            }
        }
    }

    fn target_replicas(&self) -> Vec<ReplicaId> {
        let newest: BTreeMap<_, _> = self.replicas.iter().map(|&(id, node)| (node, id)).collect();
        newest.into_values().collect()
    }

    fn leader(&self) -> Option<(BrokerId, GroupId)> {
        self.shards.iter().find_map(|(&node, shard)| {
            let (group, _) = shard.local_replica(PARTITION)?;
            shard.is_serving(group).then_some((node, group))
        })
    }

    fn isr(&self) -> &[ReplicaId] {
        self.leader()
            .and_then(|(node, group)| self.shards[&node].in_sync(group))
            .unwrap_or_default()
    }

    fn is_isr_full(&self) -> bool {
        self.isr().len() == NODES.len()
    }

    fn log_end(&self, replica: ReplicaId) -> Option<u64> {
        self.shards.values().find_map(|shard| {
            let (group, _) = shard
                .local_replica(PARTITION)
                .filter(|(_, id)| *id == replica)?;
            Some(shard.replica_gauges(group)?.log_end)
        })
    }

    fn has_backlog(&self, replica: ReplicaId) -> bool {
        self.log_end(replica) >= Some(self.backlog)
    }

    fn produce(&mut self, bytes: u16) {
        let Some((node, group)) = self.leader() else {
            return;
        };
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(&NewRecord {
            timestamp: self.now.wall,
            key: None,
            value: Some(&vec![7; bytes.into()]),
            headers: &[],
        });
        let batch = builder.finish().expect("no codec is involved");
        let ticket = Ticket {
            request: self.now.tick.0,
            part: 0,
        };
        let shard = self.shards.get_mut(&node).expect("it leads");
        // Only acknowledged batches count.
        let _refused = shard.append(group, batch, Origin::CLIENT, Acks::All, ticket);
    }

    fn pause(&mut self) -> Result<(), Violation> {
        (0..self.random.below(300)).try_for_each(|_| self.step())
    }

    fn run_until(
        &mut self,
        goal: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<(), Violation> {
        for _ in 0..STEPS_MAX {
            self.step()?;
            if condition(self) {
                return Ok(());
            }
        }
        Err(Violation::new(
            "a replacement ends",
            format!("waited in vain for {goal}; the ISR is {:?}", self.isr()),
        ))
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now.tick = self.now.tick.after_ms(STEP_MS);
        if self.random.percent(self.load_percent) {
            self.produce(1);
        }
        for (from, to, packet) in std::mem::take(&mut self.network) {
            match (self.shards.get_mut(&to), packet) {
                (Some(shard), Packet::Message(message)) => {
                    shard.receive(from, PARTITION, *message, self.now);
                }
                (Some(shard), Packet::Heartbeat(incarnation)) => {
                    shard.on_heartbeat(from, incarnation, self.now);
                }
                (None, _) => {}
            }
        }
        for node in NODES {
            self.step_node(node)?;
        }
        self.check()
    }

    fn check(&self) -> Result<(), Violation> {
        let violation = |rule, id| {
            Violation::new(
                rule,
                format!(
                    "{id:?} has {:?} of {} records",
                    self.log_end(id),
                    self.backlog
                ),
            )
        };

        if let Some(&id) = self.isr().iter().find(|&&id| self.log_end(id).is_none()) {
            return Err(violation("a replica in the ISR exists", id));
        }

        let voters = self
            .leader()
            .and_then(|(node, group)| self.shards[&node].voters(group));
        if let Some(&(newest, _)) = self.replicas.last()
            && self.log_end(newest).is_some_and(|end| end < self.backlog)
            && voters
                .iter()
                .flatten()
                .chain(self.isr())
                .any(|&id| id == newest)
        {
            return Err(violation(
                "a replica votes only once it has caught up",
                newest,
            ));
        }

        Ok(())
    }

    fn step_node(&mut self, node: BrokerId) -> Result<(), Violation> {
        let Some(shard) = self.shards.get_mut(&node) else {
            return Ok(());
        };

        shard.tick(self.now);
        loop {
            shard.flush(self.now);
            let effects = shard.take_effects(Vec::new());
            if effects.is_empty() {
                return Ok(());
            }

            for effect in effects {
                match effect {
                    Effect::Send {
                        to,
                        partition: PARTITION,
                        message,
                    } => self
                        .network
                        .push_back((node, to, Packet::Message(Box::new(message)))),
                    Effect::Beat {
                        to,
                        life: incarnation,
                    } => {
                        self.network
                            .push_back((node, to, Packet::Heartbeat(incarnation)));
                    }
                    Effect::Complete { result, .. } => {
                        self.acknowledged += u64::from(result.is_ok());
                    }
                    Effect::WriteBlock(job) => shard.block_written(job.perform()),
                    Effect::WriteBulk(job) => shard.bulk_written(job.perform()),
                    Effect::WriteStretches(job) => shard.ranges_written(job.perform(), self.now),
                    Effect::Checkpoint(job) => shard.checkpointed(job.perform()),
                    Effect::Grow(job) => shard.journal_grown(job.perform()),
                    Effect::Copy(job) => shard.copied(job.perform()),
                    Effect::Failed(reason) => {
                        return Err(Violation::new(
                            "a healthy disk does not fail a node",
                            reason,
                        ));
                    }
                    Effect::Send { .. }
                    | Effect::Compact(_)
                    | Effect::Remove(_)
                    | Effect::RemoveLog(_)
                    | Effect::Wake(_)
                    | Effect::LeaderChanged(_)
                    | Effect::InSyncChanged(_)
                    | Effect::Notice(_)
                    | Effect::Warning(_) => {}
                }
            }
        }
    }
}
