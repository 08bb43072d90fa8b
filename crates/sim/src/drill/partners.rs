//! Drills with fixed steps, in which one of two replicas has no sighting of its partner's node.
//!
//! A node sends its position only after it has saved its history. That usually takes a fraction of a
//! second, in which the two may commit records and be shut down. Here the partner can never save.

use thalweg_metadata::record::Role;
use thalweg_model::BrokerId;

use super::{Drill, DrillOutcome};
use crate::node::SaveFaults;
use crate::violation::Violation;

const CONTROLLER: BrokerId = BrokerId(1);
const SURVIVOR: BrokerId = BrokerId(2);
const PARTNER: BrokerId = BrokerId(3);

/// The partner stays down after a clean shutdown, and the other replica continues alone.
#[must_use]
pub fn restart_without_unsighted_partner(seed: u64) -> DrillOutcome {
    prepare(seed).perform(|drill| {
        shut_down(drill)?;
        drill.start(&[CONTROLLER, SURVIVOR].into())?;
        drill.await_state("one of two replicas continues", |it| {
            it.leaderless().is_empty()
        })?;
        drill.write()?;
        drill.start(&drill.all())?;
        drill.repair()
    })
}

/// The other replica is restored from a copy and the controller is reverted, so that only the partner
/// has the last record. With `is_stopped`, the backups are of stopped nodes.
#[must_use]
pub fn restore_without_unsighted_partner(seed: u64, is_stopped: bool) -> DrillOutcome {
    prepare(seed).perform(|drill| {
        if is_stopped {
            shut_down(drill)?;
        }
        drill.back_up(CONTROLLER);
        drill.back_up(SURVIVOR);
        drill.start(&drill.all())?;
        drill.await_state("both replicas continue", |it| it.leaderless().is_empty())?;
        drill.write()?;

        shut_down(drill)?;
        drill.restore(CONTROLLER, false);
        drill.restore(SURVIVOR, true);
        // The second start follows a clean shutdown, whatever the backup shows.
        for _ in 0..2 {
            drill.start(&[CONTROLLER, SURVIVOR].into())?;
            drill.await_state("the copy serves", |it| it.serving().contains(&SURVIVOR))?;
            drill.pass(15_000)?;
            if drill.leaderless() != drill.partitions[1..] {
                return Err(drill.stuck("a copy waits for its partner"));
            }
            drill.stop(SURVIVOR, true)?;
        }
        drill.start(&drill.all())?;
        drill.repair()
    })
}

fn prepare(seed: u64) -> Drill {
    let roles = vec![Role::Controller, Role::Broker, Role::Broker];
    let mut drill = Drill::new(seed, roles, true);
    drill.world.node(PARTNER).set_save_faults(SaveFaults {
        delay_ms_max: 0,
        failure_percent: 100,
    });
    drill
}

/// The controller stops first, so that neither replica gets a grant.
fn shut_down(drill: &mut Drill) -> Result<(), Violation> {
    [CONTROLLER, SURVIVOR, PARTNER]
        .into_iter()
        .try_for_each(|id| drill.stop(id, true))
}
