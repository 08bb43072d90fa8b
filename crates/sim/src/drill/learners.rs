//! Drills in which a learner has a record that a restored voter has forgotten.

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
    /// The files are copied back, and not reverted with their volume.
    pub is_copy: bool,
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
            drill.copy_to_learner(partition, &[leader, reverted, lagging, learner])?;
        }
        drill.crash(leader, Crash::PowerLoss, None);
        drill.crash(reverted, Crash::PowerLoss, None);
        drill.restore(reverted, case.is_copy);
        drill.pass(1_000)?;

        if case.is_cut_off {
            drill.world.network.reconnect_all();
            drill.world.network.isolate(reverted, &[late]);
        }
        drill.start(&[reverted, lagging].into())?;
        drill.pass(15_000)?;
        drill.world.network.reconnect_all();
        drill.pass(5_000)?;
        let guard = drill.world.node(reverted).recovery().map(|it| it.guard());
        if guard.and_then(|it| it.learner_ahead()) != case.is_cut_off.then_some(learner) {
            return Err(drill.stuck("a reverted voter names the learner that has more"));
        }

        if case.is_voter_lost {
            drill.lost = [leader].into();
        }
        // Health and the plan of `thalweg cluster give-up` advise this.
        if case.is_voter_lost && case.is_cut_off {
            drill.recover(&drill.all() - &drill.lost)?;
        }
        drill.repair()?;
        drill.check_record(partition, number, &[reverted, lagging, learner])
    })
}

/// One of two replicas leads alone, and a third node copies its log as a learner. It is then restored,
/// and starts with its former partner, which has missed its own demotion and still reports a vote.
#[must_use]
pub fn restore_beside_former_voter(seed: u64) -> DrillOutcome {
    let roles = [vec![Role::Controller], vec![Role::Broker; 4]].concat();
    Drill::run(seed, roles, true, |drill| {
        let pair = drill.partitions[1];
        let [restored, former, learner, _] = drill.ranks_in(pair);
        drill.back_up(restored);
        drill.stop(former, true)?;
        drill.pass(4_000)?;
        drill.write()?;
        let number = drill.last_number;
        drill.copy_to_learner(pair, &[restored, former, learner])?;

        drill.crash(restored, Crash::PowerLoss, None);
        drill.restore(restored, false);
        drill.start(&[restored, former].into())?;
        drill.repair()?;
        drill.check_record(pair, number, &[restored, former, learner])
    })
}

impl Drill {
    fn check_record(
        &mut self,
        partition: TopicPartition,
        number: u64,
        nodes: &[BrokerId],
    ) -> Result<(), Violation> {
        for &id in nodes {
            let numbers = self.world.node(id).numbers();
            if !(numbers.get(&partition)).is_some_and(|it| it.contains(&number)) {
                let rule = "a record survives on a running learner";
                return Err(Violation::new(rule, format!("{id} lacks record {number}")));
            }
        }
        Ok(())
    }

    /// The leader, the followers, and then the brokers that have no voter.
    fn ranks_in(&mut self, partition: TopicPartition) -> [BrokerId; 4] {
        let mut brokers = self.world.swarm.nodes_without(Role::Controller);
        brokers.sort_by_key(|&id| {
            let end = self.world.node(id).replica_end(partition);
            end.map_or((true, true), |it| (!it.votes(), !it.leads))
        });
        brokers.try_into().expect("there are four brokers")
    }

    /// Moves the partition to these nodes, of which the first leads it and the last is new. Stops the
    /// time before that learner is promoted.
    fn copy_to_learner(
        &mut self,
        partition: TopicPartition,
        nodes: &[BrokerId],
    ) -> Result<(), Violation> {
        let (leader, learner) = (nodes[0], nodes[nodes.len() - 1]);
        let world = &mut self.world;
        let now = world.schedule.now();
        let written = world
            .node(leader)
            .replica_end(partition)
            .unwrap_or_default();
        (world.node(BrokerId(1))).move_partition(partition, nodes, now);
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
