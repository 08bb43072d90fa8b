//! Benchmarks the work of three shard threads for single batches of 1 kB on 999 partitions.
//!
//! The three nodes run on one thread and a virtual clock, so every run does the same work, and
//! Callgrind can count it. The figure covers the state machines and the frames between nodes. It
//! leaves out the disk's jobs, the sockets and the Kafka protocol.
//!
//! Run with `cargo bench -p thalweg-cluster --bench raft_round [-- BATCHES]`. To count
//! instructions, run that program under `valgrind --tool=callgrind --toggle-collect='*measured*'`.
#![expect(clippy::unwrap_used, reason = "a bench stops at the first error")]
#![expect(clippy::print_stdout, reason = "a bench prints what it measured")]
#![expect(clippy::disallowed_methods, reason = "a bench reads the clock")]

use std::mem::take;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use thalweg_cluster::peer::{Incoming, ReplicaFrame};
use thalweg_log::disk::RealDisk;
use thalweg_log::journal::JournalOptions;
use thalweg_log::limits::MANIFEST_BYTES_MIN;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord};
use thalweg_model::{BrokerId, Now, PartitionIndex, ReplicaId, Tick, Timestamp, Uuid};
use thalweg_replica::{Acks, Effect, Origin, PartitionSpec, Shard, ShardConfig, Ticket};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const NODES: u8 = 3;
const PARTITIONS: u16 = 999;
const BATCHES_PER_REQUEST: u32 = 37;

/// A message and a write each take one turn.
const TURN_MICROSECONDS: u64 = 1_000;

const ELECTION_TURNS: usize = 1_000;

/// Passes the result of a job to its shard.
type JobResult = Box<dyn FnOnce(&mut Shard<RealDisk>)>;

struct Node {
    shard: Shard<RealDisk>,
    /// The partitions that this node leads, in the order in which they get batches.
    led: Vec<GroupId>,
    /// The bytes that each node has sent to this one.
    received: [BytesMut; NODES as usize],
    spare_effects: Vec<Effect<RealDisk>>,
    /// The effects that other threads would perform.
    jobs: Vec<Effect<RealDisk>>,
    results: Vec<JobResult>,
    in_flight: u32,
    acknowledged: u64,
}

fn now(turn: u64) -> Now {
    Now {
        tick: Tick(turn * TURN_MICROSECONDS),
        wall: Timestamp(1_000_000),
    }
}

fn batch() -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord {
        timestamp: now(0).wall,
        key: None,
        value: Some(&[7; 1_000]),
        headers: &[],
    });
    builder.finish().unwrap()
}

impl Node {
    fn open(home: &Path, id: u8) -> Self {
        let config = ShardConfig {
            dir: home.join(id.to_string()),
            directory: Uuid::from_bytes([id + 1; 16]),
            seed: id.into(),
            journal: JournalOptions::default(),
            manifest_bytes_min: MANIFEST_BYTES_MIN,
        };
        std::fs::create_dir_all(&config.dir).unwrap();
        let mut shard = Shard::open(RealDisk::default(), config, now(0)).unwrap();
        shard.allow_write_behind(512 << 20);
        shard.serve_only_from_leaders();

        let mut led = Vec::new();
        for partition in 0..PARTITIONS {
            let nodes = (0..NODES).map(|at| (partition + u16::from(at)) % u16::from(NODES));
            let voters = (1..)
                .map(ReplicaId)
                .zip(nodes.map(|it| BrokerId(it.into())));
            let voters: Vec<_> = voters.collect();
            let own = voters.iter().find(|(_, node)| node.0 == i32::from(id));
            let replica = own.unwrap().0;
            let spec = PartitionSpec {
                topic: Uuid::from_bytes([9; 16]),
                topic_name: "keyed".to_owned(),
                partition: PartitionIndex(partition.into()),
                replica,
                voters,
                config: LogConfig::default(),
                min_insync_replicas: 2,
            };
            let group = shard.add(spec, now(0));
            led.extend((replica == ReplicaId(1)).then_some(group));
        }
        Self {
            shard,
            led,
            received: Default::default(),
            spare_effects: Vec::new(),
            jobs: Vec::new(),
            results: Vec::new(),
            in_flight: 0,
            acknowledged: 0,
        }
    }

    /// The next request of the node's client, once the last one is acknowledged.
    fn next_request(&mut self) -> Vec<(GroupId, CheckedBatch)> {
        if self.in_flight > 0 {
            return Vec::new();
        }
        self.in_flight = BATCHES_PER_REQUEST;
        self.led.rotate_left(BATCHES_PER_REQUEST as usize);
        let groups = self.led.iter().take(BATCHES_PER_REQUEST as usize);
        groups.map(|&group| (group, batch())).collect()
    }

    fn perform_jobs(&mut self, now: Now) {
        for job in self.jobs.drain(..) {
            self.results.push(match job {
                Effect::WriteBlock(job) => then(job.perform(), Shard::block_written),
                Effect::WriteBulk(job) => then(job.perform(), Shard::bulk_written),
                Effect::WriteStretches(job) => then((job.perform(), now), |shard, (done, now)| {
                    shard.ranges_written(done, now);
                }),
                Effect::Checkpoint(job) => then(job.perform(), Shard::checkpointed),
                Effect::Grow(job) => then(job.perform(), Shard::journal_grown),
                Effect::Copy(job) => then(job.perform(), Shard::copied),
                Effect::Failed(text) | Effect::Warning(text) => panic!("{text}"),
                Effect::Compact(_)
                | Effect::Complete { .. }
                | Effect::Wake(_)
                | Effect::LeaderChanged(_)
                | Effect::Send { .. }
                | Effect::Beat { .. }
                | Effect::InSyncChanged(_)
                | Effect::Remove(_)
                | Effect::RemoveLog(_)
                | Effect::Notice(_) => continue,
            });
        }
    }
}

fn then<T: 'static>(result: T, handle: fn(&mut Shard<RealDisk>, T)) -> JobResult {
    Box::new(move |shard| handle(shard, result))
}

/// Does what the shard thread of a node does in one turn.
fn take_turn(nodes: &mut [Node], id: u8, request: Vec<(GroupId, CheckedBatch)>, now: Now) {
    let node = &mut nodes[usize::from(id)];
    for (from, bytes) in (0..).zip(&mut node.received) {
        while let Ok(frame) = Incoming::take(bytes, usize::MAX).unwrap() {
            let Incoming::Replica(partition, message, _) = frame else {
                panic!("only replicas send frames");
            };
            node.shard.receive(BrokerId(from), partition, message, now);
        }
    }
    for (part, (group, batch)) in (0..).zip(request) {
        let ticket = Ticket { request: 1, part };
        let appended = (node.shard).append(group, batch, Origin::CLIENT, Acks::All, ticket);
        appended.unwrap();
    }
    for result in node.results.drain(..) {
        result(&mut node.shard);
    }
    if node.shard.next_deadline().is_some_and(|at| at <= now.tick) {
        node.shard.tick(now);
    }
    node.shard.flush(now);

    let at = |node: BrokerId| usize::try_from(node.0).unwrap();
    let mut frame = ReplicaFrame::default();
    let mut effects = node.shard.take_effects(take(&mut node.spare_effects));
    for effect in effects.drain(..) {
        if let Effect::Send {
            to,
            partition,
            message,
        } = &effect
        {
            frame.encode(*partition, message);
            let received = &mut nodes[at(*to)].received[usize::from(id)];
            received.extend_from_slice(&frame.head);
            for piece in &frame.body {
                received.extend_from_slice(piece);
            }
        } else if let Effect::Beat { to, life } = effect {
            (nodes[at(to)].shard).on_heartbeat(BrokerId(id.into()), life, now);
        } else if let Effect::Complete { result, .. } = effect {
            result.unwrap();
            nodes[usize::from(id)].in_flight -= 1;
            nodes[usize::from(id)].acknowledged += 1;
        } else {
            nodes[usize::from(id)].jobs.push(effect);
        }
    }
    nodes[usize::from(id)].spare_effects = effects;
}

/// Has at least `wanted` batches acknowledged, and returns their number. `run` runs each turn.
fn produce(
    nodes: &mut [Node],
    turns: &mut impl Iterator<Item = Now>,
    wanted: u64,
    mut run: impl FnMut(&mut dyn FnMut()),
) -> u64 {
    let mut batches = 0;
    while batches < wanted {
        let now = turns.next().unwrap();
        for id in 0..NODES {
            let mut request = nodes[usize::from(id)].next_request();
            run(&mut || take_turn(nodes, id, take(&mut request), now));
            nodes[usize::from(id)].perform_jobs(now);
            batches += take(&mut nodes[usize::from(id)].acknowledged);
        }
    }
    batches
}

/// Callgrind finds this function by its name.
#[inline(never)]
fn measured(work: &mut dyn FnMut()) -> Duration {
    let started = Instant::now();
    work();
    started.elapsed()
}

fn main() {
    let wanted = std::env::args().skip(1).find_map(|arg| arg.parse().ok());
    let wanted: u64 = wanted.unwrap_or(100_000);
    let home = tempfile::tempdir().unwrap();
    let mut nodes: Vec<_> = (0..NODES).map(|id| Node::open(home.path(), id)).collect();

    // All partitions elect their leaders, and get their files with their first records.
    let mut turns = (1..).map(now);
    for now in turns.by_ref().take(ELECTION_TURNS) {
        for id in 0..NODES {
            take_turn(&mut nodes, id, Vec::new(), now);
            nodes[usize::from(id)].perform_jobs(now);
        }
    }
    produce(&mut nodes, &mut turns, 2 * u64::from(PARTITIONS), |work| {
        work();
    });

    let mut elapsed = Duration::ZERO;
    let batches = produce(&mut nodes, &mut turns, wanted, |work| {
        elapsed += measured(work);
    });
    let each = elapsed / u32::try_from(batches).unwrap();
    println!("{batches} batches, {each:?} for each");
}
