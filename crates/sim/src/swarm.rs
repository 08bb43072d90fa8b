//! Swarm testing: each seed draws its own sizes, rates and kinds of faults.
//!
//! Every kind of fault is enabled in about half of the seeds, so that some seeds have only one.

use std::time::Duration;

use thalweg_log::disk::Thresholds;
use thalweg_log::journal::JournalOptions;
use thalweg_log::{CompactionConfig, LogConfig, TieringConfig};
use thalweg_metadata::record::Role;
use thalweg_model::BrokerId;
use thalweg_replica::CacheLimits;
use thalweg_replica::limits::TAIL_BYTES_MAX;

use crate::Random;
use crate::network::Network;
use crate::node::TierSettings;
use crate::thresholds;
use crate::workload::Workload;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub(crate) struct Swarm {
    pub(crate) nodes: u64,
    /// The roles of the first nodes. The others are both broker and controller.
    pub(crate) roles: Vec<Role>,
    pub(crate) partitions_max: usize,
    pub(crate) idempotent_producers: u64,
    pub(crate) plain_producers: u64,
    pub(crate) leader_ack_producers: u64,
    pub(crate) consumers: u64,
    pub(crate) deletes_records: bool,
    pub(crate) deletes_topics: bool,
    /// The length of the phase with load and faults.
    pub(crate) work_us: u64,
    pub(crate) value_bytes_max: u64,
    pub(crate) pause_us: u64,
    /// The maximum latency of a disk write.
    pub(crate) disk_us_max: u64,
    /// The share of writes that take a hundred times as long.
    pub(crate) stalls_per_mille: u64,
    /// The maximum latency between a client and a node.
    pub(crate) net_us_max: u64,
    /// The clients' request timeout.
    pub(crate) call_timeout_us: u64,
    /// The share of client requests and responses that are lost.
    pub(crate) calls_lost_percent: u64,
    pub(crate) kills: bool,
    pub(crate) power_losses: bool,
    /// A node occasionally crashes right after granting its vote.
    pub(crate) crashes_after_vote: bool,
    /// Now and then all nodes lose power at once.
    pub(crate) blackouts: bool,
    /// The power fails in the middle of handling an event, or during recovery.
    pub(crate) power_cuts: bool,
    pub(crate) checkpoints: bool,
    /// The share of finished jobs after which a checkpoint begins before the next group commit.
    pub(crate) early_checkpoints_percent: u64,
    /// A checkpoint that the simulator starts also has the journal erased.
    pub(crate) erases: bool,
    pub(crate) network: Network,
    /// Links between nodes are cut for a while.
    pub(crate) net_cuts: bool,
    /// The maximum clock skew and drift.
    pub(crate) clock_offset_ms_max: u64,
    pub(crate) clock_drift_per_mille_max: u64,
    /// Mean time between faults.
    pub(crate) fault_every_us: u64,
    /// Disks are lost with all their data.
    pub(crate) disk_losses: bool,
    /// Partitions are reassigned.
    pub(crate) reassignments: bool,
    /// Disks are full for a while.
    pub(crate) full_disks: bool,
    /// How many times faster than simulation time the nodes' clocks run, so that elections come
    /// sooner.
    pub(crate) clock_speedup: u64,
    /// Faults target leaders.
    pub(crate) leader_faults: bool,
    /// Replicas are isolated while the others delete old segments.
    pub(crate) lagging_replicas: bool,
    /// Occasionally the power fails and the leader loses its disk right after a membership change.
    pub(crate) crashes_after_reassignment: bool,
    /// Each node has its own consumers, which fetch from it whether or not it leads.
    pub(crate) pinned_consumers: bool,
    /// The number of consumer groups, each with `members` members.
    pub(crate) groups: u8,
    pub(crate) members: u8,
    /// The partition count of the offsets topic.
    pub(crate) offsets_partitions: u8,
    /// The number of clients that create and delete topics through the controller. With 0, there is
    /// no metadata log.
    pub(crate) operators: u8,
    /// Faults begin only after all nodes have joined, not during discovery.
    pub(crate) forms_first: bool,
    /// New topics have two replicas.
    pub(crate) pairs: bool,
    /// Topics have one to three replicas, a partition may be lost with its only one, and the ISR is
    /// checked.
    pub(crate) production: bool,
    /// The run is a drill, which has correct clocks and checks of its own.
    pub(crate) is_drill: bool,
    /// Nodes report slow syncs at every other start, so that their journal blocks overlap.
    pub(crate) slow_syncs: bool,
    /// Nodes are restarted from older copies of their disks.
    pub(crate) stale_disks: bool,
    /// Disks hang, or are short of space, for many seconds.
    pub(crate) degraded_disks: bool,
    /// Bits flip in segments, sidecars and journals.
    pub(crate) flips: bool,
    /// The controller holds unclean elections, and partitions lose their quorums for long enough.
    pub(crate) unclean: bool,
    /// The controller runs the balancer.
    pub(crate) balances: bool,
    /// The rack of each node; none if nodes have no racks.
    pub(crate) racks: Vec<u64>,
    /// Processes are paused for a while.
    pub(crate) pauses: bool,
    /// Nodes are busy for a while.
    pub(crate) busy_nodes: bool,
    /// Bytes per second that a leader reads for replicas that are behind.
    pub(crate) throttle: Option<u64>,
    pub(crate) tiering: Option<TierSettings>,
    /// The share of bucket requests that fail.
    pub(crate) bucket_faults_percent: u64,
    pub(crate) log: LogConfig,
    pub(crate) journal: JournalOptions,
    pub(crate) thresholds: Thresholds,
    /// The size of the tail cache.
    pub(crate) tail_bytes_max: usize,
    /// Set if user topics have write caching.
    pub(crate) cache_limits: Option<CacheLimits>,
    /// Whether the nodes leave a commit index to an append that they expect.
    pub(crate) serves_only_from_leaders: bool,
}

impl Swarm {
    pub(crate) fn draw(random: &mut Random, nodes: u64, workload: Workload) -> Self {
        let mixed = Self::mixed(random, nodes);
        match workload {
            Workload::Mixed => mixed,
            Workload::Contest => mixed.contest(random),
            Workload::Moves => mixed.reassigning(random),
            Workload::Tight => mixed.tight(random),
            Workload::Lag => mixed.lagging(random),
            Workload::Groups => mixed.grouped(random),
            Workload::Compaction => mixed.compacting(random),
            Workload::Pairs => mixed.paired(random),
            Workload::Production => mixed.production(random),
            Workload::Balance => Self {
                balances: true,
                ..mixed.production(random)
            },
            Workload::Bulk => Self::bulk(random, nodes),
            Workload::Large => Self::bulk(random, nodes).with_large_entries(random),
        }
    }

    /// Lowers thresholds, and adds busy nodes to pauses, in every third seed above 1,000. The seeds
    /// that tests and the bug bank name keep their runs.
    pub(crate) fn vary_thresholds(&mut self, seed: u64) {
        const KEPT: [u64; 8] = [
            6_510, 22_854, 40_419, 60_675, 400_506, 401_043, 402_249, 409_491,
        ];
        self.erases = thresholds::erases_journal(seed);
        if seed > 1_000 && seed.is_multiple_of(3) && !KEPT.contains(&seed) {
            let random = &mut Random::new(!seed);
            self.thresholds = thresholds::draw_storage(random);
            self.log = thresholds::draw_log(random, &self.log);
            self.tail_bytes_max >>= random.below(16);
            self.busy_nodes = self.pauses;
            self.slow_syncs = true;
        }
    }

    pub(crate) fn role(&self, node: BrokerId) -> Role {
        let at = usize::try_from(node.0 - 1).unwrap_or(0);
        self.roles.get(at).copied().unwrap_or_default()
    }

    pub(crate) fn rack(&self, node: BrokerId) -> Option<u64> {
        self.racks.get(usize::try_from(node.0 - 1).ok()?).copied()
    }

    /// The nodes that do not have this role.
    pub(crate) fn nodes_without(&self, role: Role) -> Vec<BrokerId> {
        let all = (1..)
            .map(BrokerId)
            .take(usize::try_from(self.nodes).unwrap_or(1));
        all.filter(|&node| self.role(node) != role).collect()
    }

    fn mixed(random: &mut Random, nodes: u64) -> Self {
        // A separate generator for choices that were added later, so that existing seeds keep their
        // sequences.
        let mut extra_random = random.clone().split();
        let large = random.percent(10);
        let segment_bytes = if random.percent(50) { 4_000 } else { 1 << 20 };
        Self {
            nodes,
            roles: Vec::new(),
            partitions_max: usize::try_from(random.between(1, 6)).unwrap_or(1),
            idempotent_producers: random.between(0, 3),
            plain_producers: random.between(1, 3),
            leader_ack_producers: random.between(0, 1),
            consumers: random.between(1, 2),
            deletes_records: random.percent(50),
            deletes_topics: random.percent(50),
            work_us: random.between(2, 12) * 1_000_000,
            value_bytes_max: if large {
                120_000
            } else {
                random.between(10, 2_000)
            },
            pause_us: random.between(1, 100) * 1_000,
            disk_us_max: random.between(1, 20) * 1_000,
            stalls_per_mille: if random.percent(30) {
                random.between(1, 20)
            } else {
                0
            },
            net_us_max: random.between(1, 10) * 1_000,
            call_timeout_us: random.between(3, 30) * 100_000,
            calls_lost_percent: sometimes(random, 10),
            kills: random.percent(50),
            power_losses: random.percent(50),
            crashes_after_vote: random.percent(50),
            blackouts: random.percent(50),
            power_cuts: random.percent(50),
            checkpoints: random.percent(50),
            early_checkpoints_percent: 0,
            erases: false,
            network: network(random),
            net_cuts: random.percent(50),
            clock_offset_ms_max: if random.percent(50) { 3_600_000 } else { 0 },
            clock_drift_per_mille_max: if random.percent(50) { 50 } else { 0 },
            fault_every_us: random.between(100, 3_000) * 1_000,
            disk_losses: nodes >= 3 && extra_random.percent(40),
            reassignments: nodes >= 3 && extra_random.percent(40),
            full_disks: extra_random.percent(30),
            clock_speedup: 1,
            leader_faults: false,
            lagging_replicas: false,
            crashes_after_reassignment: false,
            pinned_consumers: false,
            groups: 0,
            members: 0,
            offsets_partitions: 0,
            operators: 0,
            forms_first: false,
            pairs: false,
            production: false,
            is_drill: false,
            slow_syncs: false,
            stale_disks: false,
            degraded_disks: false,
            flips: false,
            unclean: false,
            balances: false,
            racks: Vec::new(),
            pauses: false,
            busy_nodes: false,
            throttle: None,
            tiering: None,
            bucket_faults_percent: 0,
            log: LogConfig {
                segment_bytes,
                retention_ms: None,
                index_interval_bytes: 500,
                write_behind_bytes: u32::try_from(random.between(0, 8)).unwrap_or(0) << 12,
                ..LogConfig::default()
            },
            journal: journal(random),
            thresholds: Thresholds::DEFAULT,
            tail_bytes_max: TAIL_BYTES_MAX,
            cache_limits: None,
            serves_only_from_leaders: false,
        }
    }

    /// A few partitions with constant leader changes, and many producers and consumers.
    fn contest(self, random: &mut Random) -> Self {
        Self {
            partitions_max: usize::try_from(random.between(1, 2)).unwrap_or(1),
            idempotent_producers: random.between(1, 4),
            plain_producers: random.between(0, 2),
            consumers: 1,
            deletes_topics: false,
            work_us: random.between(2, 5) * 1_000_000,
            value_bytes_max: random.between(10, 500),
            pause_us: random.between(1, 10) * 1_000,
            disk_us_max: random.between(1, 15) * 1_000,
            net_us_max: random.between(1, 5) * 1_000,
            call_timeout_us: random.between(1, 5) * 100_000,
            kills: true,
            crashes_after_vote: random.percent(70),
            power_cuts: random.percent(20),
            network: Network {
                delay_us_max: random.between(1, 30) * 1_000,
                loss_percent: sometimes(random, 5),
                late_percent: sometimes(random, 10),
                ..self.network
            },
            net_cuts: true,
            fault_every_us: random.between(50, 400) * 1_000,
            disk_losses: false,
            reassignments: false,
            full_disks: false,
            clock_speedup: 5,
            leader_faults: true,
            pinned_consumers: true,
            ..self
        }
    }

    /// Constant reassignments, and lost disks.
    fn reassigning(self, random: &mut Random) -> Self {
        Self {
            disk_losses: true,
            reassignments: true,
            crashes_after_reassignment: true,
            kills: true,
            blackouts: true,
            pinned_consumers: false,
            fault_every_us: random.between(100, 800) * 1_000,
            disk_us_max: random.between(1, 8) * 1_000,
            ..self.contest(random)
        }
    }

    /// Disks are often full, and sometimes so slow that clients retry before the response arrives.
    fn tight(self, random: &mut Random) -> Self {
        Self {
            partitions_max: usize::try_from(random.between(1, 2)).unwrap_or(1),
            idempotent_producers: random.between(2, 5),
            plain_producers: random.between(0, 2),
            deletes_topics: false,
            work_us: random.between(2, 5) * 1_000_000,
            value_bytes_max: random.between(500, 10_000),
            pause_us: random.between(1, 20) * 1_000,
            disk_us_max: random.between(1, 10) * 1_000,
            stalls_per_mille: random.between(10, 100),
            call_timeout_us: random.between(1, 4) * 100_000,
            kills: true,
            checkpoints: true,
            fault_every_us: random.between(50, 400) * 1_000,
            disk_losses: false,
            reassignments: false,
            full_disks: true,
            ..self
        }
    }

    /// Small segments, the oldest of which are constantly deleted while a replica is isolated.
    fn lagging(self, random: &mut Random) -> Self {
        Self {
            partitions_max: usize::try_from(random.between(1, 3)).unwrap_or(1),
            idempotent_producers: random.between(1, 3),
            plain_producers: random.between(1, 2),
            consumers: 1,
            deletes_records: true,
            deletes_topics: random.percent(20),
            work_us: random.between(3, 6) * 1_000_000,
            value_bytes_max: random.between(100, 1_500),
            pause_us: random.between(1, 20) * 1_000,
            disk_us_max: random.between(1, 5) * 1_000,
            net_us_max: random.between(1, 5) * 1_000,
            call_timeout_us: random.between(2, 10) * 100_000,
            network: Network {
                delay_us_max: random.between(1, 10) * 1_000,
                ..self.network
            },
            kills: true,
            power_cuts: random.percent(20),
            blackouts: random.percent(20),
            checkpoints: true,
            fault_every_us: random.between(50, 300) * 1_000,
            disk_losses: false,
            reassignments: self.nodes >= 3 && random.percent(30),
            full_disks: random.percent(20),
            clock_speedup: 5,
            lagging_replicas: true,
            log: LogConfig {
                segment_bytes: u32::try_from(random.between(4, 40)).unwrap_or(4) * 1_000,
                ..self.log
            },
            ..self
        }
    }

    /// Constant compaction while a replica is isolated. No batch is stored twice, because
    /// compaction would remove the first copy.
    fn compacting(self, random: &mut Random) -> Self {
        let lagging = self.lagging(random);
        Self {
            plain_producers: 0,
            leader_ack_producers: 0,
            deletes_records: random.percent(30),
            // Each pass writes the whole log anew.
            work_us: random.between(2, 3) * 1_000_000,
            groups: 1,
            members: 2,
            offsets_partitions: 1,
            log: LogConfig {
                compaction: Some(CompactionConfig {
                    delete_retention_ms: random.between(0, 2_000),
                    min_dirty_permille: u32::try_from(random.between(100, 500)).unwrap_or(500),
                    ..CompactionConfig::default()
                }),
                ..lagging.log.clone()
            },
            ..lagging
        }
    }

    /// Partitions with two replicas, whose nodes fail in turn while clients write to them and read
    /// from each.
    fn paired(self, random: &mut Random) -> Self {
        Self {
            pairs: true,
            idempotent_producers: random.between(1, 3),
            consumers: 1,
            pinned_consumers: true,
            groups: 0,
            members: 0,
            offsets_partitions: 0,
            operators: 1,
            value_bytes_max: random.between(10, 500),
            call_timeout_us: random.between(1, 5) * 100_000,
            crashes_after_reassignment: false,
            forms_first: true,
            ..self.grouped(random)
        }
    }

    /// Another workload whose group commits count as bulk, with the checkpoints and the segments
    /// that this needs.
    fn bulk(random: &mut Random, nodes: u64) -> Self {
        let mut others = vec![Workload::Mixed, Workload::Tight, Workload::Compaction];
        if nodes > 1 {
            // Only these truncate logs, and replace them.
            others.extend([Workload::Contest; 3]);
            others.extend([Workload::Moves, Workload::Lag, Workload::Pairs]);
            others.extend([Workload::Production; 2]);
        }

        let workload = random.pick(&others).copied().unwrap_or(Workload::Mixed);
        Self::draw(random, nodes, workload).with_bulk_writes(random)
    }

    pub(crate) fn with_bulk_writes(self, random: &mut Random) -> Self {
        let threshold = if random.percent(50) {
            1
        } else {
            random.between(1, 2 * self.value_bytes_max)
        };

        let factor = u32::try_from(random.between(1, 8)).unwrap_or(1);
        Self {
            power_losses: true,
            checkpoints: true,
            log: LogConfig {
                segment_bytes: self.log.segment_bytes * factor,
                ..self.log.clone()
            },
            journal: JournalOptions {
                bulk_bytes_min: usize::try_from(threshold).ok(),
                ..self.journal
            },
            ..self
        }
    }

    /// Entries of the usual sizes take the path of those above 1 MiB, also in segments that are new
    /// or were truncated.
    pub(crate) fn with_large_entries(self, random: &mut Random) -> Self {
        let max = random.between(1, 2 * self.value_bytes_max);
        Self {
            early_checkpoints_percent: sometimes(random, 10),
            journal: JournalOptions {
                inline_bytes_max: usize::try_from(max).unwrap_or(1),
                bulk_bytes_min: self.journal.bulk_bytes_min.filter(|_| random.percent(50)),
                ..self.journal
            },
            ..self
        }
    }

    /// Small segments in topics of any replication factor, which live long enough to be tiered,
    /// moved and restored.
    fn production(self, random: &mut Random) -> Self {
        let paired = self.paired(random);
        let tiering = TierSettings {
            local: TieringConfig {
                local_retention_ms: None,
                local_retention_bytes: Some(random.between(1, 8_000)),
            },
            interval: Duration::from_millis(100 * paired.clock_speedup),
        };

        let production = Self {
            production: true,
            stale_disks: random.percent(50),
            disk_losses: random.percent(50),
            reassignments: random.percent(60),
            pauses: random.percent(50),
            throttle: random.percent(50).then(|| random.between(10, 200) * 1_000),
            tiering: random.percent(70).then_some(tiering),
            bucket_faults_percent: sometimes(random, 30),
            pinned_consumers: random.percent(30),
            work_us: random.between(6, 14) * 1_000_000,
            pause_us: random.between(5, 40) * 1_000,
            fault_every_us: random.between(150, 1_000) * 1_000,
            log: LogConfig {
                segment_bytes: u32::try_from(random.between(3, 10)).unwrap_or(3) * 1_000,
                ..paired.log.clone()
            },
            roles: roles(random, paired.nodes),
            degraded_disks: random.percent(40),
            flips: random.percent(40),
            unclean: random.percent(25),
            racks: racks(random, paired.nodes),
            ..paired
        };

        Self {
            // The checks of the bucket assume that no committed list is ever lost.
            tiering: production.tiering.filter(|_| !production.unclean),
            ..production
        }
    }

    /// Consumer groups and producers, while coordinators crash or lose leadership.
    fn grouped(self, random: &mut Random) -> Self {
        let few = |random: &mut Random, max| u8::try_from(random.between(1, max)).unwrap_or(1);
        Self {
            partitions_max: usize::try_from(random.between(1, 2)).unwrap_or(1),
            idempotent_producers: random.between(0, 1),
            plain_producers: 1,
            leader_ack_producers: 0,
            consumers: 0,
            groups: few(random, 3),
            members: few(random, 4),
            offsets_partitions: few(random, 2),
            operators: few(random, 2),
            work_us: random.between(2, 8) * 1_000_000,
            pause_us: random.between(1, 50) * 1_000,
            disk_us_max: random.between(1, 10) * 1_000,
            net_us_max: random.between(1, 5) * 1_000,
            call_timeout_us: random.between(2, 30) * 100_000,
            kills: true,
            fault_every_us: random.between(50, 800) * 1_000,
            crashes_after_reassignment: self.reassignments && random.percent(50),
            // With slow clocks, a group would hardly ever rebalance.
            clock_speedup: random.between(1, 5),
            leader_faults: random.percent(60),
            forms_first: random.percent(75),
            ..self
        }
    }
}

/// In half of the seeds one or three nodes vote, each of which may be controller-only, and the
/// others are broker-only.
fn roles(random: &mut Random, nodes: u64) -> Vec<Role> {
    if random.percent(50) {
        return Vec::new();
    }
    let voters = if nodes >= 3 && random.percent(70) {
        3
    } else {
        1
    };
    let role = |node| match node {
        _ if node > voters => Role::Broker,
        // The last node is always a broker.
        _ if node < nodes && random.percent(60) => Role::Controller,
        _ => Role::Combined,
    };
    (1..=nodes).map(role).collect()
}

/// In half of the seeds the nodes are in two or three racks, of any sizes.
fn racks(random: &mut Random, nodes: u64) -> Vec<u64> {
    if random.percent(50) {
        return Vec::new();
    }
    let count = random.between(2, 3);
    let mut racks: Vec<_> = (0..nodes).map(|node| node % count).collect();
    for rack in racks.iter_mut().skip(3) {
        *rack = random.below(count);
    }
    let first = usize::try_from(random.below(nodes)).unwrap_or(0);
    racks.rotate_left(first);
    racks
}

fn network(random: &mut Random) -> Network {
    let mut percent = |max| {
        if random.percent(50) {
            random.between(0, max)
        } else {
            0
        }
    };
    let (loss_percent, duplicate_percent) = (percent(20), percent(30));
    Network {
        loss_percent,
        duplicate_percent,
        delay_us_max: random.between(1, 50) * 1_000,
        ..Network::default()
    }
}

fn journal(random: &mut Random) -> JournalOptions {
    JournalOptions {
        chunk_bytes: 2 << 20,
        ring_bytes_max: 8 << 20,
        checkpoint_bytes: random.between(1, 64) << 16,
        ..JournalOptions::default()
    }
}

/// A rate from 1 to `max` in half of the seeds, and 0 in the others.
fn sometimes(random: &mut Random, max: u64) -> u64 {
    if random.percent(50) {
        random.between(1, max)
    } else {
        0
    }
}
