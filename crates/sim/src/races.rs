//! Storage races whose windows are so short that random faults need hundreds of seeds to hit them.
//!
//! Each scenario steers three loaded nodes into its window by their states, so it still gets there
//! after a change of timing. The power then fails, and the usual final checks follow.

use std::ops::Range;

use thalweg_log::LogConfig;
use thalweg_model::{BrokerId, LeaderEpoch, Offset, Tick, TopicPartition};

use crate::network::Network;
use crate::node::Crash;
use crate::run::{Outcome, outcome, populate};
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::World;
use crate::{Random, Workload};

const NODES: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// A scenario fails if it has not reached its window by this time.
const DEADLINE: Tick = Tick(30_000_000);

/// This is enough for a checkpoint. A full journal would start one after another.
const OVERTAKING_JOBS_MAX: usize = 20;

/// The moment at which the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Race {
    /// A checkpoint has succeeded after one that found the disk full, with no write between them.
    FailedCheckpoint,
    /// A checkpoint has overtaken the last journal block of a removed replica.
    Removal,
    /// A deposed leader has truncated its log amid checkpoints.
    Truncation,
    /// A follower has installed a snapshot, which no checkpoint has captured yet.
    Snapshot,
}

/// Runs one seed of a race.
#[must_use]
pub fn run_race(race: Race, seed: u64) -> Outcome {
    let mut random = Random::new(seed);
    let swarm = draw_swarm(&mut random.split(), race);
    let mut world = World::new(swarm, random, Trace::new(false));
    populate(&mut world);
    let partition = world.catalog.partitions()[0];
    let mut scenario = Scenario { world, partition };
    let result = scenario.run(race);
    outcome(scenario.world, result)
}

fn draw_swarm(random: &mut Random, race: Race) -> Swarm {
    let mut swarm = Swarm::draw(random, NODES.len() as u64, Workload::Lag);
    // The scenario decides when a checkpoint begins.
    swarm.journal.checkpoint_bytes = swarm.journal.ring_bytes_max;
    // Only a block with large entries needs a replica's files.
    if race == Race::Removal || random.percent(50) {
        swarm.journal.inline_bytes_max = 1;
    }
    Swarm {
        partitions_max: 1,
        deletes_records: race == Race::Snapshot,
        deletes_topics: false,
        reassignments: false,
        stalls_per_mille: 0,
        calls_lost_percent: 0,
        crashes_after_vote: false,
        power_cuts: false,
        network: Network {
            delay_us_max: swarm.network.delay_us_max,
            ..Network::default()
        },
        log: LogConfig {
            segment_bytes: 4_000,
            ..swarm.log.clone()
        },
        ..swarm
    }
}

/// A cluster with one partition.
struct Scenario {
    world: World,
    partition: TopicPartition,
}

impl Scenario {
    fn run(&mut self, race: Race) -> Result<(), Violation> {
        self.world.schedule_starts();
        let leader = loop {
            self.pass(50)?;
            if self.world.oracle.acknowledged_count() >= 20
                && let Some(leader) = self.world.random_leader()
            {
                break leader;
            }
        };
        match race {
            Race::FailedCheckpoint => self.retry_checkpoints()?,
            Race::Removal => self.remove_before_blocks()?,
            Race::Truncation => self.truncate_amid_checkpoints(leader)?,
            Race::Snapshot => self.install_snapshot(leader)?,
        }
        for id in NODES {
            self.world.crash_and_restart(id, Crash::PowerLoss);
        }
        self.world.run_final_checks()?;
        self.world.recorder.check()
    }

    fn retry_checkpoints(&mut self) -> Result<(), Violation> {
        self.world.ending = true;
        self.pass(300)?;
        for id in NODES {
            for free_bytes in [Some(0), None] {
                self.world.node(id).checkpoint(false);
                self.world.node(id).disk().set_free_bytes(free_bytes);
                self.overtake_journal(id)?;
            }
        }
        Ok(())
    }

    fn remove_before_blocks(&mut self) -> Result<(), Violation> {
        self.world.hung = NODES.map(|id| (id, DEADLINE)).into();
        self.pass(50)?;
        self.world.catalog.delete(self.partition);
        self.world.broadcast_metadata()?;
        for id in NODES {
            self.world.node(id).checkpoint(false);
            self.overtake_journal(id)?;
            self.write_blocks(id);
            self.world.process_outputs(id)?;
        }
        Ok(())
    }

    fn truncate_amid_checkpoints(&mut self, leader: BrokerId) -> Result<(), Violation> {
        self.world.network.isolate(leader, &NODES);
        while self.world.random_leader().is_none_or(|id| id == leader) {
            self.pass(100)?;
        }
        let last = self.offsets(leader).end - 1;
        let epoch = self.epoch_at(leader, last);

        // From here on, only this loop performs the node's I/O.
        self.world.hung.insert(leader, DEADLINE);
        self.world.network.reconnect_all();
        while self.offsets(leader).end == last + 1 && self.epoch_at(leader, last) == epoch {
            self.pass(2)?;
            self.write_blocks(leader);
            if self.world.random.percent(70) {
                self.world.node(leader).checkpoint(false);
            }
            self.overtake_journal(leader)?;
        }
        Ok(())
    }

    fn install_snapshot(&mut self, lagging: BrokerId) -> Result<(), Violation> {
        self.world.network.isolate(lagging, &NODES);
        for id in NODES.into_iter().filter(|&id| id != lagging) {
            // The deleted records must fill whole segments.
            while self.offsets(id).start < self.offsets(lagging).end + 200 {
                self.pass(50)?;
            }
            let now = self.world.schedule.now();
            self.world.node(id).apply_retention(now);
        }

        // The clients would delete segments faster than the follower copies them.
        self.world.ending = true;
        self.pass(100)?;
        let end = self.offsets(lagging).end;
        self.world.network.reconnect_all();
        while self.offsets(lagging).start <= end {
            self.pass(2)?;
        }
        let millis = self.world.random.below(100);
        self.pass(millis)
    }

    fn pass(&mut self, millis: u64) -> Result<(), Violation> {
        let until = self.world.schedule.now().after_ms(millis);
        if until > DEADLINE {
            let detail = format!("the logs are {:?}", NODES.map(|id| self.offsets(id)));
            return Err(Violation::new("a race reaches its window", detail));
        }
        self.world.run_until(until.0)
    }

    /// Completes a node's journal blocks, without the group commit that would follow.
    fn write_blocks(&mut self, id: BrokerId) {
        let (now, node) = (self.world.schedule.now(), self.world.node(id));
        while let Some(job) = node.next_job(true) {
            node.perform(job, now);
        }
    }

    /// Completes a node's I/O except its journal blocks.
    fn overtake_journal(&mut self, id: BrokerId) -> Result<(), Violation> {
        let now = self.world.schedule.now();
        for _ in 0..OVERTAKING_JOBS_MAX {
            self.world.process_outputs(id)?;
            let Some(job) = self.world.node(id).next_job(false) else {
                break;
            };
            self.world.node(id).perform(job, now);
        }
        self.world.process_outputs(id)
    }

    fn offsets(&self, id: BrokerId) -> Range<u64> {
        let gauges = self.world.nodes[World::index(id)].served_gauges(self.partition);
        gauges.map_or(0..0, |gauges| gauges.log_start..gauges.log_end)
    }

    fn epoch_at(&self, id: BrokerId, offset: u64) -> Option<LeaderEpoch> {
        let shard = self.world.nodes[World::index(id)].shard()?;
        let (group, _) = shard.local_replica(self.partition)?;
        shard.epoch_of_record(group, Offset::new(offset.cast_signed()))
    }
}
