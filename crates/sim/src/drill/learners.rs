//! A drill in which a learner has a record that a reverted voter has forgotten, while the only other
//! voter with that record is down.

use thalweg_cluster::rollback::HoldCause;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, TopicPartition};

use super::{Drill, DrillOutcome};
use crate::node::Crash;
use crate::violation::Violation;

/// The variants of [`revert_beside_learner`].
#[derive(Clone, Copy, Debug)]
pub struct LearnerCase {
    /// The learner is the target of a reassignment, and not a broker's replica of the metadata log.
    pub is_of_topic: bool,
    /// No witness proves the rollback, and the reverted node finds the learner only after 15 s.
    pub is_cut_off: bool,
    /// The absent voter never returns.
    pub is_voter_lost: bool,
}

/// The reverted voter starts with one that lags. The record must survive, whether the absent voter
/// returns or the operator follows the advice.
#[must_use]
pub fn revert_beside_learner(seed: u64, case: LearnerCase) -> DrillOutcome {
    let roles = if case.is_of_topic {
        [vec![Role::Controller], vec![Role::Broker; 4]].concat()
    } else {
        [vec![Role::Combined; 3], vec![Role::Broker]].concat()
    };
    Drill::run(seed, roles, true, |drill| {
        let partition = drill.partitions[if case.is_of_topic { 2 } else { 0 }];
        let [leader, reverted, lagging, learner] = drill.ranks_in(partition);
        // The reverted node needs a controller to learn of a topic's learner.
        let late = if case.is_of_topic {
            BrokerId(1)
        } else {
            learner
        };

        drill.stop(lagging, true)?;
        drill.pass(4_000)?;
        if case.is_cut_off {
            drill.world.network.isolate(reverted, &[late, learner]);
        }
        drill.back_up(reverted);
        drill.write()?;
        let number = drill.last_number;
        drill.pass(500)?;
        if case.is_of_topic {
            drill.copy_to_learner(partition, [leader, reverted, lagging, learner])?;
        }
        drill.crash(leader, Crash::PowerLoss, None);
        drill.crash(reverted, Crash::PowerLoss, None);
        drill.restore(reverted, false);
        drill.pass(1_000)?;

        if case.is_cut_off {
            drill.world.network.reconnect_all();
            drill.world.network.isolate(reverted, &[late]);
        }
        drill.start(&[reverted, lagging].into())?;
        drill.pass(15_000)?;
        drill.world.network.reconnect_all();
        drill.pass(5_000)?;
        let cause = drill
            .world
            .node(reverted)
            .recovery()
            .map(|it| it.guard().cause());
        let expected = if case.is_cut_off {
            HoldCause::LearnerAhead(learner)
        } else {
            HoldCause::RolledBack
        };
        if cause != Some(expected) {
            return Err(drill.stuck("a reverted voter names the learner that has more"));
        }

        if case.is_voter_lost {
            drill.lost = [leader].into();
        }
        // The plan of `thalweg cluster give-up` advises this.
        if case.is_voter_lost && case.is_cut_off {
            drill.recover(&drill.all() - &drill.lost)?;
        }
        drill.repair()?;
        for id in [reverted, lagging, learner] {
            let numbers = drill.world.node(id).numbers();
            if !(numbers.get(&partition)).is_some_and(|it| it.contains(&number)) {
                let rule = "a record survives on a running learner";
                return Err(Violation::new(rule, format!("{id} lacks record {number}")));
            }
        }
        Ok(())
    })
}

impl Drill {
    /// The leader, the two followers, and the broker that has no voter.
    fn ranks_in(&mut self, partition: TopicPartition) -> [BrokerId; 4] {
        let mut brokers = self.world.swarm.nodes_without(Role::Controller);
        brokers.sort_by_key(|&id| {
            let end = self.world.node(id).replica_end(partition);
            end.map_or((true, true), |it| (!it.votes(), !it.leads))
        });
        brokers.try_into().expect("there are four brokers")
    }

    /// Adds a replica on the last node, and stops the time before it is promoted.
    fn copy_to_learner(
        &mut self,
        partition: TopicPartition,
        nodes @ [leader, .., learner]: [BrokerId; 4],
    ) -> Result<(), Violation> {
        let world = &mut self.world;
        let now = world.schedule.now();
        let written = world
            .node(leader)
            .replica_end(partition)
            .unwrap_or_default();
        (world.node(BrokerId(1))).move_partition(partition, &nodes, now);
        while !(world.node(learner).replica_end(partition))
            .is_some_and(|end| end.is_learner && end.last >= written.last)
        {
            if world.schedule.now() > now.after_ms(10_000) {
                return Err(self.stuck("a new replica catches up as a learner"));
            }
            world.step()?;
        }
        Ok(())
    }
}
