//! Write caching (ADR 0074): its workload, its faults, and the check of what may be lost.
//!
//! A record that was readable or acknowledged may be lost only if it was not committed, and a
//! majority of its voters have lost power since it was appended. The partition is then suspended
//! for clients, the oracle forgets those records, and all checks apply again.

use std::collections::{BTreeMap, VecDeque};

use thalweg_model::{BrokerId, LeaderEpoch, Tick, TopicPartition};
use thalweg_replica::CacheLimits;

use crate::node::{Crash, LeaderOffsets};
use crate::oracle::ReplicaContents;
use crate::run::{Outcome, Plan, outcome, populate, serves_only_from_leaders};
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::{Event, World};
use crate::{Random, Workload};

/// The longest time for which disks hang before a strike, so that records are only cached.
const HANG_US_MAX: u64 = 400_000;

/// The longest time for which a strike isolates a node: enough for a restart and an election.
const ISOLATION_US_MAX: u64 = 4_000_000;

/// The result of a run with write caching.
#[derive(Debug)]
pub struct CachingOutcome {
    /// What every run reports.
    pub outcome: Outcome,
    /// Records that were readable before they were synced.
    pub cached: u64,
    /// New leaders that had all records, although some were only cached under their predecessors.
    pub survivals: u64,
    /// New leaders that lacked cached records, because a majority had lost power.
    pub losses: u64,
}

/// Runs a seed of whole nodes whose topics have write caching. The plan's workload is not used.
#[must_use]
pub fn run_with_write_caching(plan: Plan) -> CachingOutcome {
    let mut random = Random::new(plan.seed);
    let mut swarm = draw_swarm(&mut random.split(), plan.nodes);
    swarm.serves_only_from_leaders = serves_only_from_leaders(plan.seed);
    swarm.work_us = swarm.work_us.min(plan.seconds_max * 1_000_000);
    let mut world = World::new(swarm, random, Trace::new(plan.traced));
    populate(&mut world);
    let result = world.run();
    CachingOutcome {
        cached: world.caches.cached,
        survivals: world.caches.survivals,
        losses: world.caches.losses,
        outcome: outcome(world, result),
    }
}

fn draw_swarm(random: &mut Random, nodes: u64) -> Swarm {
    let workload = match random.below(4) {
        _ if nodes == 1 => Workload::Groups,
        0 => Workload::Pairs,
        1 => Workload::Production,
        _ => Workload::Groups,
    };
    let mut swarm = Swarm::draw(random, nodes, workload);
    swarm.value_bytes_max = swarm.value_bytes_max.min(2_000);
    if random.percent(40) {
        swarm = swarm.with_bulk_writes(random);
    }
    if random.percent(20) {
        swarm = swarm.with_large_entries(random);
    }
    if random.percent(40) {
        swarm.thresholds = crate::thresholds::draw_storage(random);
    }

    let window_ms = random.percent(30).then(|| random.between(1, 200));
    let records = random.percent(20).then(|| random.between(2, 30));
    Swarm {
        cache_limits: CacheLimits::of(window_ms, records),
        idempotent_producers: random.between(1, 2),
        leader_ack_producers: random.between(0, 1),
        consumers: 1,
        groups: swarm.groups.min(1),
        pause_us: random.between(5, 40) * 1_000,
        work_us: random.between(6, 12) * 1_000_000,
        fault_every_us: random.between(400, 1_500) * 1_000,
        forms_first: true,
        // The checks of these faults do not model a second cause of lost records.
        stale_disks: false,
        unclean: false,
        ..swarm
    }
}

/// What a strike does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Crash(Crash),
    Isolation,
}

/// What the leaders of a run have shown of their caches.
#[derive(Debug, Default)]
pub(crate) struct Caches {
    tails: BTreeMap<TopicPartition, Tail>,
    /// When each node last lost its power or some of its files.
    lost_at: BTreeMap<BrokerId, Tick>,
    /// When each suspended partition resumes.
    suspended: BTreeMap<TopicPartition, Tick>,
    /// No other fault begins before this time, so that a strike has its whole effect.
    pub(crate) calm_until: Tick,
    cached: u64,
    survivals: u64,
    losses: u64,
}

/// The uncommitted end of the log of a partition's newest leader.
#[derive(Debug, Default)]
struct Tail {
    epoch: LeaderEpoch,
    synced: i64,
    readable: i64,
    /// The nodes of the voters when `readable` last rose above `synced`.
    voters: Vec<BrokerId>,
    /// The log end after each append.
    appends: VecDeque<(i64, Tick)>,
    /// Each high watermark above `synced`, by the leader's clock.
    advances: VecDeque<(i64, Tick)>,
}

impl Caches {
    pub(crate) fn note_loss(&mut self, node: BrokerId, now: Tick) {
        self.lost_at.insert(node, now);
    }

    /// Checks that a tail may have lost its records from `kept` on.
    fn check_loss(&self, tail: &Tail, kept: i64) -> Result<(), Violation> {
        let first = tail.appends.iter().find(|&&(end, _)| end > kept);
        let has_lost = |node: &&BrokerId| {
            let times = self.lost_at.get(node).zip(first);
            times.is_some_and(|(lost, (_, appended))| lost >= appended)
        };
        let lost: Vec<_> = tail.voters.iter().filter(has_lost).collect();
        if kept >= tail.synced && 2 * lost.len() > tail.voters.len() {
            return Ok(());
        }
        let rule = "cached records are lost only with the power of a majority";
        let (synced, readable, voters) = (tail.synced, tail.readable, &tail.voters);
        let detail = format!("{kept} of {synced}..{readable}, after {lost:?} of {voters:?}");
        Err(Violation::new(rule, detail))
    }
}

impl Tail {
    /// Returns how many records have become readable without being synced.
    fn advance(
        &mut self,
        offsets: LeaderOffsets,
        limits: CacheLimits,
        (now, clock): (Tick, Tick),
    ) -> Result<u64, Violation> {
        let cached = offsets.readable - self.readable.max(offsets.synced);
        if self
            .appends
            .back()
            .is_none_or(|&(end, _)| end < offsets.log_end)
        {
            self.appends.push_back((offsets.log_end, now));
        }
        if cached > 0 {
            self.advances.push_back((offsets.readable, clock));
            self.voters = offsets.voters;
        }
        (self.synced, self.readable) = (offsets.synced, offsets.readable);
        self.appends.retain(|&(end, _)| end > offsets.synced);
        self.advances.retain(|&(end, _)| end > offsets.synced);

        let times = self.advances.front().zip(self.advances.back());
        let span_ms = times.map_or(0, |((_, first), (_, last))| (last.0 - first.0) / 1_000);
        let records = (self.readable - self.synced).unsigned_abs();
        if span_ms >= limits.window_ms || records >= limits.records {
            let detail = format!("{records} records in {span_ms} ms, with {limits:?}");
            return Err(Violation::new(
                "unsynced records stay within limits",
                detail,
            ));
        }
        if offsets.last_stable > self.synced {
            let detail = format!("{} is above {}", offsets.last_stable, self.synced);
            return Err(Violation::new("read_committed sees synced records", detail));
        }
        Ok(cached.max(0).unsigned_abs())
    }
}

impl World {
    /// Samples a node's leaders, before any of their responses is sent.
    pub(crate) fn check_caches(&mut self, id: BrokerId) -> Result<(), Violation> {
        let Some(limits) = self.swarm.cache_limits.filter(|_| !self.swarm.is_drill) else {
            return Ok(());
        };

        let now = self.schedule.now();
        let caches = &mut self.caches;
        for (partition, _) in caches.suspended.extract_if(.., |_, until| *until <= now) {
            self.catalog.resume(partition);
        }

        let clock = self.node(id).clock(now).tick;
        for (partition, offsets) in self.node(id).leader_offsets() {
            let mut tail = self.caches.tails.remove(&partition).unwrap_or_default();
            let named = |it: Violation| it.at(format_args!("{partition} at {id}"));
            if offsets.epoch > tail.epoch {
                self.succeed(partition, &tail, offsets.log_end)
                    .map_err(named)?;
                tail = Tail {
                    epoch: offsets.epoch,
                    ..Tail::default()
                };
            }
            if offsets.epoch == tail.epoch {
                let cached = tail.advance(offsets, limits, (now, clock));
                self.caches.cached += cached.map_err(named)?;
            }
            self.caches.tails.insert(partition, tail);
        }
        Ok(())
    }

    /// A new leader begins to serve, with the records below `kept`.
    fn succeed(
        &mut self,
        partition: TopicPartition,
        tail: &Tail,
        kept: i64,
    ) -> Result<(), Violation> {
        if kept >= tail.readable || !self.catalog.user_partitions().contains(&partition) {
            self.caches.survivals += u64::from(tail.readable > tail.synced);
            return Ok(());
        }
        self.caches.check_loss(tail, kept)?;
        self.caches.losses += 1;

        let now = self.schedule.now();
        self.trace.note(now, || {
            format!("{partition} has lost the cached records from {kept} on")
        });
        let contents = ReplicaContents {
            start: kept,
            batches: BTreeMap::new(),
        };
        self.oracle.keep_only(partition, &contents);
        self.recorder.exclude(partition);
        self.catalog.suspend(partition);
        // By then every client has received its responses or timed out, and has run another step.
        let until = Tick(now.0 + self.swarm.call_timeout_us + 300_000);
        self.caches.suspended.insert(partition, until);
        Ok(())
    }

    /// Makes all disks hang, so that records are only cached, and schedules a strike for that time.
    pub(crate) fn plan_strike(&mut self, all: &[BrokerId]) {
        let Some(leader) = self.random_leader() else {
            return;
        };
        let others: Vec<_> = all.iter().copied().filter(|&id| id != leader).collect();
        let lagging = self.random.pick(&others).copied();
        let ahead = others.into_iter().filter(|&id| Some(id) != lagging);

        let (power_loss, kill) = (Fate::Crash(Crash::PowerLoss), Fate::Crash(Crash::Kill));
        let (of_leader, of_ahead, of_lagging) = match self.random.below(8) {
            0 | 1 => (power_loss, power_loss, Some(power_loss)),
            2 => (kill, kill, Some(kill)),
            3 => (kill, power_loss, None),
            4 => (power_loss, kill, None),
            5 => (power_loss, Fate::Isolation, None),
            _ => (Fate::Isolation, power_loss, None),
        };
        let mut fates = vec![(leader, of_leader)];
        fates.extend(ahead.map(|id| (id, of_ahead)));
        fates.extend(lagging.zip(of_lagging));

        let (now, delay) = (self.schedule.now(), self.random.below(HANG_US_MAX));
        self.trace.note(now, || {
            format!("all disks hang for {delay} us, and {lagging:?} lags, before {fates:?}")
        });
        if let Some(lagging) = lagging {
            self.network.cut(leader, lagging);
        }
        let until = Tick(now.0 + delay + 1);
        self.hung.extend(all.iter().map(|&id| (id, until)));
        self.schedule.after(delay, Event::Strike(fates));
    }

    pub(crate) fn strike(&mut self, fates: &[(BrokerId, Fate)]) {
        if self.healed {
            return;
        }
        let all: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        self.network.reconnect_all();
        for &(id, fate) in fates {
            match fate {
                Fate::Crash(crash) => self.crash_and_restart(id, crash),
                Fate::Isolation => self.network.isolate(id, &all),
            }
        }
        if fates.iter().any(|&(_, fate)| fate == Fate::Isolation) {
            let delay = self.random.between(ISOLATION_US_MAX / 2, ISOLATION_US_MAX);
            self.schedule.after(delay, Event::HealNetwork);
            if self.random.percent(70) {
                self.caches.calm_until = Tick(self.schedule.now().0 + delay);
            }
        }
    }
}
