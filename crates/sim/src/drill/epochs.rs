//! Drills with fixed steps, in which no disk remembers a partition's last leader epoch.

use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, LeaderEpoch};

use super::{Drill, DrillOutcome, TOPIC_PREFIX};
use crate::node::{Crash, SaveFaults};
use crate::violation::Violation;

const NODES: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// Two of three volumes are reverted, and each of their nodes is restarted before it can vote. That
/// is because it runs alone, or with `lacks_folders` because its replicas are damaged.
#[must_use]
pub fn restart_reverted_nodes(seed: u64, lacks_folders: bool) -> DrillOutcome {
    let [absent, second, third] = NODES;
    Drill::run(seed, vec![Role::Combined; 3], true, |drill| {
        drill.kill(absent);
        drill.pass(4_000)?;
        drill.back_up(second);
        drill.back_up(third);
        drill.kill(second);
        drill.pass(3_000)?;
        drill.start(&[second].into())?;
        let forgotten = drill.await_epoch()?;

        drill.kill(second);
        drill.kill(third);
        for id in [second, third] {
            drill.restore(id, false);
            if lacks_folders {
                drill.hide_folders(id, TOPIC_PREFIX);
            } else {
                drill.start(&[id].into())?;
                drill.kill(id);
            }
        }
        if lacks_folders {
            drill.start(&drill.all())?;
            drill.pass(5_000)?;
            for id in [second, third] {
                drill.kill(id);
                drill.return_folders(id)?;
            }
        }
        drill.continue_after(forgotten)
    })
}

/// One of two replicas leads alone. It then loses its disk, and the controller loses its grant.
#[must_use]
pub fn lose_sole_voter_and_grant(seed: u64) -> DrillOutcome {
    let [controller, absent, sole_voter] = NODES;
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    Drill::run(seed, roles, true, |drill| {
        drill.back_up(controller);
        drill.kill(absent);
        drill.pass(3_000)?;
        let forgotten = drill.await_epoch()?;

        drill.kill(sole_voter);
        drill.kill(controller);
        drill.wipe(sole_voter);
        drill.restore(controller, false);
        drill.start(&[controller, sole_voter].into())?;
        drill.pass(3_000)?;
        drill.continue_after(forgotten)
    })
}

/// One of two replicas leads alone in a start that it cannot save, and its volume is then reverted.
#[must_use]
pub fn revert_unsaved_sole_voter(seed: u64) -> DrillOutcome {
    let [_, absent, sole_voter] = NODES;
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    Drill::run(seed, roles, true, |drill| {
        drill.kill(sole_voter);
        drill.back_up(sole_voter);
        drill.world.node(sole_voter).set_save_faults(SaveFaults {
            delay_ms_max: 0,
            failure_percent: 100,
        });
        drill.start(&[sole_voter].into())?;
        drill.pass(5_000)?;
        drill.kill(absent);
        drill.pass(3_000)?;
        let forgotten = drill.await_epoch()?;

        drill.kill(sole_voter);
        drill.restore(sole_voter, false);
        let node = drill.world.node(sole_voter);
        node.set_save_faults(SaveFaults::default());
        drill.continue_after(forgotten)
    })
}

/// Two nodes go on without the third. One of them is reverted unnoticed, and goes on with the third.
/// The node that remembers the first history is given up, and returns.
#[must_use]
pub fn return_after_unproven_revert(seed: u64) -> DrillOutcome {
    let [first, reverted, given_up] = NODES;
    Drill::run(seed, vec![Role::Combined; 3], true, |drill| {
        for id in NODES {
            drill.stop(id, true)?;
        }
        drill.back_up(reverted);
        for partner in [given_up, first] {
            drill.start(&[partner, reverted].into())?;
            drill.await_epoch()?;
            drill.write()?;
            drill.pass(10_000)?;
            if partner == given_up {
                drill.stop(partner, true)?;
                drill.stop(reverted, true)?;
                drill.restore(reverted, false);
            }
        }
        drill.give_up(given_up)?;
        drill.start(&drill.all())?;
        drill.repair()
    })
}

impl Drill {
    /// Ends a node's process, so that its volume stays mounted.
    fn kill(&mut self, id: BrokerId) {
        self.crash(id, Crash::Kill, None);
    }

    /// Waits for a leader of the topic with the most replicas, and returns its epoch.
    fn await_epoch(&mut self) -> Result<Option<LeaderEpoch>, Violation> {
        let widest = self.partitions[self.partitions.len() - 1];
        self.await_state("the topic gets a leader", |it| {
            !it.leaderless().contains(&widest)
        })?;
        let nodes = self.world.nodes.iter();
        Ok(nodes
            .filter_map(|it| Some(it.epoch_and_isr_size(widest)?.0))
            .max())
    }

    /// Starts all nodes, which must continue in a later epoch.
    fn continue_after(&mut self, forgotten: Option<LeaderEpoch>) -> Result<(), Violation> {
        self.start(&self.all())?;
        let epoch = self.await_epoch()?;
        if epoch <= forgotten {
            let detail = format!("{epoch:?} follows {forgotten:?}");
            return Err(Violation::new("leader epochs rise", detail));
        }
        self.repair()
    }
}
