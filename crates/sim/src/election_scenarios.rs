//! Scripted unclean elections that must keep records (ADR 0036). The seed decides sizes, delays,
//! and the moments at which nodes lose power while they take over a log.

use thalweg_metadata::record::Role;
use thalweg_model::BrokerId;

use crate::node::Crash;
use crate::reverts::run_scenario;
use crate::run::Outcome;
use crate::violation::Violation;
use crate::world::{Event, World};

const ROLES: [Role; 4] = [Role::Controller, Role::Broker, Role::Broker, Role::Broker];
const BROKERS: [BrokerId; 3] = [BrokerId(2), BrokerId(3), BrokerId(4)];

/// A replica that is behind is elected. The others return with committed records that it lacks.
#[must_use]
pub fn elect_stale_replica(seed: u64) -> Outcome {
    run_scenario(seed, ROLES.into(), 3, |world| {
        let (stale, others) = BROKERS.split_at(1);
        world.phase(stale, &[])?;
        world.phase(others, stale)?;
        world.await_election()?;
        world.phase(&[], &[])?;
        world.start_through_power_losses(others)
    })
}

/// Every replica loses its newest segment, so that none can be opened.
#[must_use]
pub fn elect_damaged_replica(seed: u64, replicas: u64) -> Outcome {
    run_scenario(seed, ROLES.into(), replicas, |world| {
        for _ in 0..3 {
            world.phase(&[], &[])?;
        }
        let partition = world.catalog.user_partitions()[0];
        let nodes = world.catalog.nodes_of(partition);
        world.phase(&nodes, &[])?;
        for &node in &nodes {
            let left = world.node(node).lose_newest_segment(partition);
            world
                .elections
                .salvageable
                .extend(left.map(|left| (node, left)));
        }
        world.phase(&[], &nodes)?;
        world.await_election()?;
        world.lose_power_soon(&nodes)?;
        world.start_through_power_losses(&nodes)
    })
}

/// The only surviving replica is marked as corrupt. Elections repeat while its node waits to remove
/// it, before the salvage.
#[must_use]
pub fn elect_corrupt_replica(seed: u64) -> Outcome {
    run_scenario(seed, ROLES.into(), 3, |world| {
        let partition = world.catalog.user_partitions()[0];
        let (survivor, others) = (BROKERS[0], &BROKERS[1..]);
        world.phase(others, &[])?;
        let contents = world.node(survivor).suspect_damage(partition);
        world
            .elections
            .salvageable
            .extend(contents.map(|all| (survivor, all)));
        world.swarm.unclean = true;
        for _ in 0..3 {
            world.phase(&[], &[])?;
        }
        world.swarm.unclean = false;
        world.phase(&[], others)?;
        world.phase(&[], &[])
    })
}

/// One of two replicas takes over. A bit of it flips, and its next start cannot open it. A flip
/// alone rarely has that effect, so it loses its newest segment too.
#[must_use]
pub fn flip_bit_of_sole_voter(seed: u64) -> Outcome {
    run_scenario(seed, ROLES[..3].into(), 2, |world| {
        let partition = world.catalog.user_partitions()[0];
        let (sole_voter, partner) = (BROKERS[0], BROKERS[1]);
        world.phase(&[], &[])?;
        world.phase(&[], &[])?;
        world.phase(&[partner], &[])?;
        let target = world.node(sole_voter).flip_target(partition);
        world.stop(sole_voter, Crash::Kill);
        let node = world.node(sole_voter);
        node.lose_newest_segment(partition);
        // A try fails if it picks a kind of file that is gone or empty.
        let flipped = target.and_then(|it| (0..100).find_map(|_| node.flip_in_replica(&it)));
        world.flips += u64::from(flipped.is_some());
        world.phase(&[], &[sole_voter, partner])
    })
}

impl World {
    fn await_election(&mut self) -> Result<(), Violation> {
        let deadline = self.schedule.now().after_ms(10_000);
        self.swarm.unclean = true;
        while self.elections.count == 0 && self.schedule.now() < deadline {
            self.step()?;
        }
        self.swarm.unclean = false;
        Ok(())
    }

    fn lose_power_soon(&mut self, nodes: &[BrokerId]) -> Result<(), Violation> {
        let delay_us = self.random.below(1_200_000);
        self.run_until(self.schedule.now().0 + delay_us)?;
        for &node in nodes {
            self.stop(node, Crash::PowerLoss);
        }
        Ok(())
    }

    fn start_through_power_losses(&mut self, nodes: &[BrokerId]) -> Result<(), Violation> {
        for _ in 0..3 {
            for &node in nodes {
                self.schedule.after(0, Event::Start(node));
            }
            self.lose_power_soon(nodes)?;
        }
        self.phase(&[], nodes)?;
        self.swarm.unclean = true;
        self.phase(&[], &[])
    }
}
