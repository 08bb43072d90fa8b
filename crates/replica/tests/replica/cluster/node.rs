//! A test cluster of three shards in virtual time: a message takes 1 ms and a write 2 ms.

use std::collections::{BTreeMap, VecDeque};

use thalweg_log::disk::{SimDisk, Thresholds};
use thalweg_log::journal::JournalOptions;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord};
use thalweg_model::{
    BrokerId, Now, Offset, PartitionIndex, ReplicaId, Tick, Timestamp, TopicPartition, Uuid,
};
use thalweg_replica::{
    Acks, AppendError, Appended, BlockJob, Effect, Origin, PartitionSpec, PeerMessage, Shard,
    ShardConfig, Ticket,
};

const NET_MS: u64 = 1;
const DISK_MS: u64 = 2;

pub(crate) fn now(ms: u64) -> Now {
    Now {
        tick: Tick(ms * 1_000),
        wall: Timestamp(1_000_000 + i64::try_from(ms).unwrap()),
    }
}

pub(crate) fn spec(partition: i32, node: usize, min_insync_replicas: usize) -> PartitionSpec {
    let voters = [1, 2, 3].map(|id| (ReplicaId(id), BrokerId(i32::try_from(id).unwrap())));
    PartitionSpec {
        topic: Uuid::from_bytes([1; 16]),
        topic_name: "orders".to_owned(),
        partition: PartitionIndex(partition),
        replica: voters[node].0,
        voters: voters.to_vec(),
        config: LogConfig::default(),
        min_insync_replicas,
    }
}

pub(crate) fn batch(value: &str) -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord {
        timestamp: Timestamp(1_000_000),
        key: None,
        value: Some(value.as_bytes()),
        headers: &[],
    });
    builder.finish().unwrap()
}

fn open(disk: &SimDisk, seed: u64, ms: u64) -> Shard<SimDisk> {
    let config = ShardConfig {
        dir: "/data".into(),
        directory: Uuid::from_bytes([9; 16]),
        seed,
        journal: JournalOptions {
            chunk_bytes: 256 << 10,
            chunks_initial: 4,
            block_bytes_max: 256 << 10,
            block_bytes_target: 128 << 10,
            ..JournalOptions::default()
        },
        manifest_bytes_min: 4_000,
    };
    Shard::open(disk.clone(), config, now(ms)).unwrap()
}

#[derive(Debug)]
pub(crate) enum NetworkEvent {
    Message(TopicPartition, Box<PeerMessage>),
    Heartbeat(u64),
    Reset,
}

pub(crate) struct Node {
    pub(crate) shard: Shard<SimDisk>,
    pub(crate) disk: SimDisk,
    pub(crate) is_up: bool,
    writes: VecDeque<(u64, BlockJob<SimDisk>)>,
    /// How long a write takes.
    pub(crate) disk_ms: u64,
    /// How long its replicas' messages take.
    pub(crate) send_ms: u64,
    /// Journal blocks until a checkpoint begins, before the shard's next flush.
    pub(crate) blocks_to_checkpoint: usize,
    pub(crate) results: BTreeMap<Ticket, Result<Appended, AppendError>>,
    pub(crate) notices: Vec<String>,
    /// How many messages and heartbeats it sent.
    pub(crate) messages: usize,
    pub(crate) heartbeats: usize,
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) ms: u64,
    pub(crate) drops_heartbeats: bool,
    network: VecDeque<(u64, usize, usize, NetworkEvent)>,
    next_ticket: u64,
    /// Pairs of sender and receiver whose messages are dropped.
    pub(crate) blocked_links: Vec<(usize, usize)>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::with_producers_max([Thresholds::DEFAULT.producers_max; 3])
    }

    /// Takes each node's limit of producer states.
    pub(crate) fn with_producers_max(limits: [usize; 3]) -> Self {
        let nodes = (0..).zip(limits).map(|(at, producers_max)| {
            let disk = SimDisk::new(at).with_thresholds(Thresholds {
                producers_max,
                ..Thresholds::DEFAULT
            });
            Node {
                shard: open(&disk, 7 + at, 0),
                disk,
                is_up: true,
                writes: VecDeque::new(),
                disk_ms: DISK_MS,
                send_ms: NET_MS,
                blocks_to_checkpoint: 0,
                results: BTreeMap::new(),
                notices: Vec::new(),
                messages: 0,
                heartbeats: 0,
            }
        });
        Self {
            nodes: nodes.collect(),
            ms: 0,
            drops_heartbeats: false,
            network: VecDeque::new(),
            next_ticket: 0,
            blocked_links: Vec::new(),
        }
    }

    /// Creates a partition on all nodes, 5 ms apart.
    pub(crate) fn add(&mut self, partition: i32, min_insync_replicas: usize) -> GroupId {
        let mut group = GroupId(0);
        for at in 0..3 {
            let spec = spec(partition, at, min_insync_replicas);
            group = self.nodes[at].shard.add(spec, now(self.ms));
            self.run(5);
        }
        group
    }

    /// Advances the time by `ms`.
    pub(crate) fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.ms += 1;
            let due: VecDeque<_>;
            (due, self.network) = self.network.drain(..).partition(|it| it.0 <= self.ms);
            for (_, from, to, event) in due {
                self.deliver(from, to, event);
            }
            for at in 0..3 {
                self.step_node(at);
            }
        }
    }

    /// Runs until the condition holds, and returns the elapsed milliseconds.
    pub(crate) fn run_until(
        &mut self,
        description: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> u64 {
        let start_ms = self.ms;
        while !condition(self) {
            assert!(self.ms < start_ms + 20_000, "{description}: not after 20 s");
            self.run(1);
        }
        self.ms - start_ms
    }

    fn deliver(&mut self, from: usize, to: usize, event: NetworkEvent) {
        let is_blocked = self.blocked_links.contains(&(from, to));
        if !self.nodes[to].is_up || is_blocked {
            return;
        }
        let from = BrokerId(i32::try_from(from).unwrap() + 1);
        let (shard, now) = (&mut self.nodes[to].shard, now(self.ms));
        match event {
            NetworkEvent::Message(partition, message) => {
                shard.receive(from, partition, *message, now);
            }
            NetworkEvent::Heartbeat(_) if self.drops_heartbeats => {}
            NetworkEvent::Heartbeat(incarnation) => shard.on_heartbeat(from, incarnation, now),
            NetworkEvent::Reset => shard.on_connection_lost(from, now),
        }
    }

    fn step_node(&mut self, at: usize) {
        let (ms, node) = (self.ms, &mut self.nodes[at]);
        if !node.is_up {
            return;
        }

        let now = now(ms);
        if node
            .shard
            .next_deadline()
            .is_some_and(|next| next <= now.tick)
        {
            node.shard.tick(now);
        }

        while node.writes.front().is_some_and(|(end, _)| *end <= ms) {
            let (_, job) = node.writes.pop_front().unwrap();
            node.shard.block_written(job.perform());
            if node.blocks_to_checkpoint == 1 {
                node.shard.start_checkpoint();
            }
            node.blocks_to_checkpoint = node.blocks_to_checkpoint.saturating_sub(1);
        }

        loop {
            node.shard.flush(now);
            let effects = node.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return;
            }

            for effect in effects {
                match effect {
                    Effect::WriteBlock(job) => node.writes.push_back((ms + node.disk_ms, job)),
                    Effect::Copy(job) => node.shard.copied(job.perform()),
                    Effect::WriteBulk(job) => node.shard.bulk_written(job.perform()),
                    Effect::WriteStretches(job) => node.shard.ranges_written(job.perform(), now),
                    Effect::Complete { ticket, result } => {
                        node.results.insert(ticket, result);
                    }
                    Effect::Send {
                        to,
                        partition,
                        message,
                    } => {
                        node.messages += 1;
                        let to = usize::try_from(to.0).unwrap() - 1;
                        let event = NetworkEvent::Message(partition, Box::new(message));
                        self.network.push_back((ms + node.send_ms, at, to, event));
                    }
                    Effect::Beat {
                        to,
                        life: incarnation,
                    } => {
                        node.heartbeats += 1;
                        let to = usize::try_from(to.0).unwrap() - 1;
                        self.network.push_back((
                            ms + NET_MS,
                            at,
                            to,
                            NetworkEvent::Heartbeat(incarnation),
                        ));
                    }
                    Effect::Failed(reason) => panic!("{reason}"),
                    Effect::Notice(text) | Effect::Warning(text) => node.notices.push(text),
                    Effect::Checkpoint(job) => node.shard.checkpointed(job.perform()),
                    Effect::Grow(_)
                    | Effect::Wake(_)
                    | Effect::Compact(_)
                    | Effect::LeaderChanged(_)
                    | Effect::InSyncChanged(_)
                    | Effect::Remove(_)
                    | Effect::RemoveLog(_) => {}
                }
            }
        }
    }

    /// Kills a node. With `with_reset` the others see broken connections; otherwise its heartbeats
    /// time out.
    pub(crate) fn kill(&mut self, at: usize, with_reset: bool) {
        self.nodes[at].is_up = false;
        for to in (0..3).filter(|&to| to != at && with_reset) {
            self.network
                .push_back((self.ms + NET_MS, at, to, NetworkEvent::Reset));
        }
    }

    /// Pauses a node's process. The messages that it was sending arrive when it resumes.
    pub(crate) fn pause(&mut self, at: usize, ms: u64) {
        let unsent;
        (unsent, self.network) = self.network.drain(..).partition(|it| it.1 == at);
        self.nodes[at].is_up = false;
        self.run(ms);
        self.nodes[at].is_up = true;
        self.network.extend(unsent);
    }

    /// Cuts a node's power, and starts it again.
    pub(crate) fn restart(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.disk = node.disk.fork();
        node.disk.crash(self.ms);
        node.writes.clear();
        node.shard = open(&node.disk, self.ms, self.ms);
    }

    /// The live node that serves the partition.
    pub(crate) fn leader(&self, group: GroupId) -> Option<usize> {
        (0..3).find(|&at| self.nodes[at].is_up && self.nodes[at].shard.is_serving(group))
    }

    pub(crate) fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket {
            request: self.next_ticket,
            part: 0,
        }
    }

    /// Appends on a node. `outcome` returns the result once it completes.
    pub(crate) fn append(&mut self, at: usize, group: GroupId, value: &str) -> Ticket {
        let ticket = self.ticket();
        let shard = &mut self.nodes[at].shard;
        let result = shard.append(group, batch(value), Origin::CLIENT, Acks::All, ticket);
        if let Err(error) = result {
            self.nodes[at].results.insert(ticket, Err(error));
        }
        ticket
    }

    pub(crate) fn outcome(&self, at: usize, ticket: Ticket) -> Option<Result<Offset, AppendError>> {
        let outcome = self.nodes[at].results.get(&ticket)?.clone();
        Some(outcome.map(|appended| appended.base))
    }
}
