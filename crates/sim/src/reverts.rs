//! Scripted scenarios in which a node's disk is restored from an old copy at moments that random
//! faults rarely hit (ADR 0047). The seed decides sizes and delays, and there are no other faults.

use std::collections::BTreeSet;

use thalweg_cluster::node_recovery::{Remedy, offline_remedies};
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, Tick};
use thalweg_replica::LogEnd;

use crate::clients::{Operator, Producer, ProducerKind};
use crate::network::Network;
use crate::node::{Crash, SimNode};
use crate::run::{Outcome, outcome};
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::{Event, World};
use crate::{Random, Workload};

const FIRST: BrokerId = BrokerId(1);
const RESTORED: BrokerId = BrokerId(2);
const THIRD: BrokerId = BrokerId(3);
const FOURTH: BrokerId = BrokerId(4);

/// Enough for elections, takeovers and catching up.
const PHASE_US: u64 = 4_000_000;

/// The disk of a running sole voter is copied. Its partner returns, and both acknowledge more. Then
/// both stop together, and the restored node starts first.
#[must_use]
pub fn restore_sole_voter(seed: u64, is_copy: bool) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 2, |world| {
        world.phase(&[THIRD], &[])?;
        if world
            .node(RESTORED)
            .replica_states()
            .sole_voter_of
            .is_empty()
        {
            let rule = "a partition with two replicas continues with one";
            return Err(Violation::new(rule, format!("{RESTORED} is no sole voter")));
        }
        world.node(RESTORED).back_up();
        world.phase(&[], &[THIRD])?;

        world.revert(is_copy);
        world.phase(&[THIRD], &[RESTORED])?;
        world.phase(&[], &[THIRD])
    })
}

/// A sole voter is restored to before its takeover, just after its partner has caught up as a
/// learner. Neither can lead, so the operator holds the unclean election that the controller advises.
#[must_use]
pub fn elect_learner_of_restored_voter(seed: u64, is_copy: bool) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 2, |world| {
        let partition = world.catalog.user_partitions()[0];
        world.node(RESTORED).back_up();
        world.phase(&[THIRD], &[])?;
        world.phase(&[], &[])?;

        let written = world.node(RESTORED).replica_end(partition);
        let written = written.unwrap_or_default().last;
        let has_caught_up = |end: LogEnd| end.is_learner && end.last >= written;
        let deadline = world.schedule.now().0 + PHASE_US;
        world.schedule.after(0, Event::Start(THIRD));
        while !(world.node(THIRD).replica_end(partition)).is_some_and(has_caught_up) {
            if world.schedule.now().0 > deadline {
                let rule = "a demoted replica catches up as a learner";
                return Err(Violation::new(rule, format!("{THIRD} lacks {written:?}")));
            }
            world.step()?;
        }

        // `World::revert` would end the checks of a sole voter's partition.
        world.node(RESTORED).expect_rollback();
        world.stop(RESTORED, Crash::PowerLoss);
        world.node(RESTORED).restore_as(is_copy);
        world.restores += 1;
        let stopped = world.schedule.now();
        world.phase_without_leader(&[RESTORED])?;
        world.phase_without_leader(&[])?;

        let leaderless = [(partition, world.schedule.now().since(stopped))];
        let live = world.view_of(FIRST).live;
        let remedies = offline_remedies(&world.catalog.image, leaderless, &live, &BTreeSet::new());
        if !remedies.keys().eq([&Remedy::Elect]) {
            let rule = "the controller advises an unclean election";
            return Err(Violation::new(rule, format!("{remedies:?}")));
        }
        world.swarm.unclean = true;
        world.phase(&[], &[])?;
        world.swarm.unclean = false;
        world.phase(&[], &[])
    })
}

/// The only controller is restored to before a broker's last registration. It reaches the running
/// brokers after `connect_us`, and gets the statuses that prove the rollback after `status_us`. Its
/// newest disk is then put back.
#[must_use]
pub fn restore_sole_controller(
    seed: u64,
    is_copy: bool,
    connect_us: u64,
    status_us: u64,
) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 2, |world| {
        world.node(FIRST).back_up();
        world.phase(&[THIRD], &[THIRD])?;

        world.node(FIRST).expect_rollback();
        world.stop(FIRST, Crash::PowerLoss);
        world.node(FIRST).swap_with_backup(is_copy);
        world.restores += 1;
        world.network.isolate(FIRST, &[RESTORED, THIRD]);
        world.schedule.after(connect_us, Event::HealNetwork);
        world.network.drops_heartbeats_until = Tick(world.schedule.now().0 + status_us);
        world.phase(&[], &[FIRST])?;
        if !world.node(FIRST).led_partitions().is_empty() {
            let rule = "a restored controller does not lead while its brokers have more";
            return Err(Violation::new(rule, format!("{FIRST} leads")));
        }

        world.stop(FIRST, Crash::PowerLoss);
        world.node(FIRST).swap_with_backup(is_copy);
        world.phase(&[], &[FIRST])
    })
}

/// All nodes lose power, and two of them return. Their disks would be the same if one had continued
/// with the third node and been reverted, so the topic waits for that node.
#[must_use]
pub fn return_from_blackout(seed: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        world.phase(&[FIRST, RESTORED, THIRD], &[])?;
        world.phase_without_leader(&[RESTORED, THIRD])?;
        world.phase(&[], &[FIRST])
    })
}

/// All nodes lose power, and the first one is given up. The others continue, also after a second
/// power loss. The first node then returns after all, and is awaited again after a third one.
#[must_use]
pub fn give_up_after_blackout(seed: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        let survivors = [RESTORED, THIRD];
        world.phase(&[FIRST, RESTORED, THIRD], &[])?;
        world.phase_without_leader(&survivors)?;
        // Only one survivor has stored the decision when the power fails again.
        world.give_up(RESTORED, FIRST);
        world.phase_without_leader(&[])?;
        world.phase(&survivors, &survivors)?;
        world.give_up_on(THIRD, FIRST)?;

        world.phase(&[], &[FIRST])?;
        world.phase(&[FIRST, RESTORED, THIRD], &[])?;
        world.phase_without_leader(&survivors)?;
        world.phase(&[], &[FIRST])
    })
}

/// Both replicas of a partition lose power. One is given up, and returns after all.
#[must_use]
pub fn give_up_partner(seed: u64) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 2, |world| {
        world.phase(&[RESTORED, THIRD], &[])?;
        world.phase_without_leader(&[RESTORED])?;
        world.give_up_on(RESTORED, THIRD)?;
        world.phase(&[], &[THIRD])
    })
}

/// All processes are killed, and one disk is copied. That node and a second one acknowledge more,
/// and stop. The restored node then starts with the third one, which has been down all along.
#[must_use]
pub fn restore_after_blackout(seed: u64, is_copy: bool) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        for id in [FIRST, RESTORED, THIRD] {
            world.stop(id, Crash::Kill);
        }
        world.node(RESTORED).back_up();
        world.phase(&[], &[FIRST, RESTORED])?;
        if !world.has_leader() {
            let rule = "a majority continues if its disks have stayed mounted";
            return Err(Violation::new(rule, "the topic has no leader".to_owned()));
        }

        world.revert(is_copy);
        world.stop(FIRST, Crash::PowerLoss);
        world.phase_without_leader(&[RESTORED, THIRD])?;
        world.check_lasting_wait(RESTORED, FIRST)?;
        world.phase(&[], &[FIRST])
    })
}

/// Both brokers and the only controller are stopped, and the controller's disk is copied. It then
/// continues with one broker, and is restored from the copy while that broker is down.
#[must_use]
pub fn restore_sole_controller_without_witness(seed: u64) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 2, |world| {
        world.phase(&[FIRST, RESTORED, THIRD], &[])?;
        world.node(FIRST).back_up();
        world.phase(&[], &[FIRST, RESTORED])?;

        world.node(FIRST).expect_rollback();
        world.phase(&[FIRST, RESTORED], &[])?;
        world.node(FIRST).swap_with_backup(true);
        world.restores += 1;
        world.phase(&[], &[FIRST, THIRD])?;
        world.check_lasting_wait(FIRST, RESTORED)?;

        world.stop(FIRST, Crash::PowerLoss);
        world.node(FIRST).swap_with_backup(true);
        world.phase(&[], &[FIRST, RESTORED])
    })
}

/// As [`restore_after_blackout`], but a broker has copied the metadata that the restored node has
/// forgotten. It was cut off from that node, so it proves no rollback. The restored node is killed
/// while it waits, after which its volume has stayed mounted.
#[must_use]
pub fn restore_beside_learner(seed: u64) -> Outcome {
    run_scenario(seed, quorum_and_broker(), 3, |world| {
        for id in [FIRST, RESTORED, THIRD, FOURTH] {
            world.stop(id, Crash::Kill);
        }
        world.node(RESTORED).back_up();
        world.network.isolate(FOURTH, &[RESTORED]);
        world.phase(&[], &[FIRST, RESTORED, FOURTH])?;

        world.revert(false);
        world.stop(FIRST, Crash::PowerLoss);
        world.phase(&[], &[])?;
        world.network.heal();
        world.phase_without_leader(&[RESTORED, THIRD])?;
        world.check_wait_for_learner(RESTORED)?;
        world.stop(RESTORED, Crash::Kill);
        world.phase_without_leader(&[RESTORED])?;
        world.check_wait_for_learner(RESTORED)?;
        world.phase(&[], &[FIRST])
    })
}

/// The controller loses its followers, and a broker copies entries that are never committed. The
/// followers return after the controller has failed. They cannot tell that from
/// [`restore_beside_learner`], so they wait until the operator gives the controller up.
#[must_use]
pub fn give_up_beside_learner(seed: u64) -> Outcome {
    run_scenario(seed, quorum_and_broker(), 3, |world| {
        let controller = world.view_of(FIRST).controller;
        let mut followers = vec![FIRST, RESTORED, THIRD];
        let at = followers.iter().position(|&id| Some(id) == controller);
        let controller = followers.remove(at.unwrap_or_default());
        for &id in &followers {
            world.stop(id, Crash::PowerLoss);
        }
        let now = world.schedule.now();
        world.node(controller).create_topic("uncommitted", 1, now);
        world.phase(&[], &[])?;

        world.phase(&[controller], &[])?;
        world.phase_without_leader(&followers)?;
        world.check_wait_for_learner(followers[0])?;
        world.give_up(followers[1], controller);
        world.give_up_on(followers[0], controller)?;
        world.phase(&[], &[controller])
    })
}

/// A volume is reverted to a moment after which the first node has saved no sighting of it. That
/// node reports its longer logs, but fails again before it can lead, because its disk hangs.
#[must_use]
pub fn restore_beside_failing_voter(seed: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        world.phase(&[THIRD], &[])?;
        world.node(RESTORED).back_up();
        world.node(FIRST).back_up();
        world.phase(&[], &[])?;

        world.revert(false);
        world.stop(FIRST, Crash::PowerLoss);
        world.node(FIRST).restore_history();
        world.phase(&[], &[FIRST])?;
        world.hung = [(FIRST, Tick(world.schedule.now().0 + 2 * PHASE_US))].into();
        world.phase(&[], &[RESTORED, THIRD])?;
        world.stop(FIRST, Crash::PowerLoss);
        world.phase_without_leader(&[])?;
        world.phase(&[], &[FIRST])
    })
}

fn quorum_and_broker() -> Vec<Role> {
    [Role::Combined, Role::Combined, Role::Combined, Role::Broker].into()
}

/// A disk is copied while the first node is down. The copied node restarts and continues with that
/// one. Only the third node's metadata log has the restart, because its history was not saved.
#[must_use]
pub fn restore_to_before_registration(seed: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        world.phase(&[FIRST], &[])?;
        world.node(RESTORED).back_up();
        world.node(THIRD).back_up();
        world.phase(&[], &[FIRST])?;
        world.phase(&[RESTORED], &[RESTORED])?;
        world.phase(&[THIRD], &[])?;
        world.node(THIRD).restore_history();
        world.node(THIRD).expect_rollback();

        world.revert(false);
        world.stop(FIRST, Crash::PowerLoss);
        world.phase_without_leader(&[RESTORED, THIRD])?;
        world.phase(&[], &[FIRST])
    })
}

/// A replica is elected uncleanly, and a second one joins it while the third is still down. The
/// elected one is then restored to before the election.
#[must_use]
pub fn restore_elected_replica(seed: u64, is_copy: bool) -> Outcome {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker, Role::Broker];
    run_scenario(seed, roles, 3, |world| {
        world.node(RESTORED).back_up();
        world.swarm.unclean = true;
        world.phase(&[THIRD, FOURTH], &[])?;
        world.swarm.unclean = false;
        world.phase(&[], &[THIRD])?;
        world.phase(&[], &[])?;

        world.revert(is_copy);
        world.phase(&[], &[RESTORED])?;
        world.phase(&[], &[FOURTH])
    })
}

/// A node is cut off when another is backed up. That one is reverted, and reaches only the first, so
/// no witness knows what the third has committed with it. It restarts once more at a random moment.
#[must_use]
pub fn revert_without_witness(seed: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], 3, |world| {
        world.node(RESTORED).back_up();
        world.network.isolate(THIRD, &[FIRST, RESTORED]);
        world.phase(&[], &[])?;

        world.stop(FIRST, Crash::PowerLoss);
        world.revert(false);
        // The last status of the stopped node would prove the rollback, so it must not arrive.
        world.phase(&[], &[])?;
        world.network.reconnect_all();
        world.schedule.after(0, Event::Start(RESTORED));
        let delay_us = world.random.below(PHASE_US);
        world.run_until(world.schedule.now().0 + delay_us)?;
        world.stop(RESTORED, Crash::Kill);
        for _ in 0..4 {
            world.phase(&[], &[RESTORED])?;
        }
        world.phase(&[], &[FIRST])
    })
}

/// Runs the steps while a producer writes to one topic, and then the checks of every run.
pub(crate) fn run_scenario(
    seed: u64,
    roles: Vec<Role>,
    replicas: u64,
    steps: impl FnOnce(&mut World) -> Result<(), Violation>,
) -> Outcome {
    let mut random = Random::new(seed);
    let nodes = u64::try_from(roles.len()).expect("there are few");
    let swarm = Swarm {
        roles,
        racks: Vec::new(),
        network: Network::default(),
        tiering: None,
        throttle: None,
        stalls_per_mille: 0,
        calls_lost_percent: 0,
        clock_speedup: 1,
        crashes_after_vote: false,
        unclean: false,
        ..Swarm::draw(&mut random.split(), nodes, Workload::Production)
    };

    let mut world = World::new(swarm, random, Trace::new(true));
    let result = world.create_topic(replicas).and_then(|()| {
        steps(&mut world)?;
        world.run_final_checks()?;
        world.recorder.check()
    });

    outcome(world, result)
}

impl World {
    fn create_topic(&mut self, replicas: u64) -> Result<(), Violation> {
        self.schedule_starts();
        self.run_until(PHASE_US)?;
        // The pause is so long that the operator acts only once.
        self.add_client(Box::new(Operator::new(0, replicas..=replicas, 1 << 40)));
        let producer = Producer::new(1, ProducerKind::Idempotent, 1, 100, 100_000);
        self.add_client(Box::new(producer));
        self.phase(&[], &[])
    }

    /// Some nodes lose power and others start, and time passes.
    pub(crate) fn phase(
        &mut self,
        stopping: &[BrokerId],
        starting: &[BrokerId],
    ) -> Result<(), Violation> {
        for &id in stopping {
            self.stop(id, Crash::PowerLoss);
        }
        for &id in starting {
            self.schedule.after(0, Event::Start(id));
        }
        self.run_until(self.schedule.now().0 + PHASE_US)
    }

    /// Starts nodes, and checks that the topic stays leaderless.
    fn phase_without_leader(&mut self, starting: &[BrokerId]) -> Result<(), Violation> {
        for &id in starting {
            self.schedule.after(0, Event::Start(id));
        }

        let end_us = self.schedule.now().0 + 4 * PHASE_US;
        while self.schedule.now().0 < end_us {
            self.step()?;
            if self.has_leader() {
                let rule = "a partition waits for the voter that may have more";
                return Err(Violation::new(rule, "the topic has a leader".to_owned()));
            }
        }
        Ok(())
    }

    /// Makes a survivor give up a node, and checks that the topic then gets a leader.
    fn give_up_on(&mut self, survivor: BrokerId, lost: BrokerId) -> Result<(), Violation> {
        self.give_up(survivor, lost);
        self.run_until(self.schedule.now().0 + 2 * PHASE_US)?;
        if self.has_leader() {
            return Ok(());
        }
        let rule = "no partition waits for a node that is given up";
        Err(Violation::new(rule, "the topic has no leader".to_owned()))
    }

    /// Checks that the metadata quorum still waits for an absent node minutes later.
    fn check_lasting_wait(&mut self, id: BrokerId, absent: BrokerId) -> Result<(), Violation> {
        self.run_until(self.schedule.now().0 + 150_000_000)?;
        let view = self.view_of(id);
        let awaited = (self.node(id).recovery()).map(|it| it.awaited_absent(&view));
        if view.controller.is_none() && awaited == Some([absent].into()) {
            return Ok(());
        }
        let rule = "no time ends the wait for a node that may have more";
        Err(Violation::new(rule, format!("{id} awaits {awaited:?}")))
    }

    /// Checks that a node tells the operator to start or give up a voter.
    fn check_wait_for_learner(&mut self, id: BrokerId) -> Result<(), Violation> {
        let view = self.view_of(id);
        let found = (self.node(id).recovery()).map(|it| it.awaited_absent(&view));
        if view.controller.is_none() && found == Some(&view.voters - &view.live) {
            return Ok(());
        }
        let rule = "a learner's longer log makes the metadata quorum await the absent voter";
        Err(Violation::new(rule, format!("{id} awaits {found:?}")))
    }

    fn has_leader(&self) -> bool {
        let mut led = self.nodes.iter().flat_map(SimNode::led_partitions);
        led.any(|(partition, _)| self.catalog.user_partitions().contains(&partition))
    }

    fn revert(&mut self, is_copy: bool) {
        self.begin_rollback(RESTORED);
        self.stop(RESTORED, Crash::PowerLoss);
        self.node(RESTORED).restore_as(is_copy);
        self.restores += 1;
    }
}
