//! Drills with fixed steps, for cases that once lost records.

use thalweg_metadata::record::Role;
use thalweg_model::BrokerId;

use super::{Drill, DrillOutcome, TOPIC_PREFIX};
use crate::violation::Violation;

const CONTROLLER: BrokerId = BrokerId(1);
const RESTORED: BrokerId = BrokerId(2);
const INTACT: BrokerId = BrokerId(3);

fn controller_and_brokers(count: usize) -> Vec<Role> {
    [vec![Role::Controller], vec![Role::Broker; count]].concat()
}

/// One of two replicas is restored, and the other starts without its folder, which later returns.
#[must_use]
pub fn restore_beside_damaged_partner(seed: u64, restored_starts_first: bool) -> DrillOutcome {
    Drill::run(seed, controller_and_brokers(2), true, |drill| {
        drill.back_up(RESTORED);
        drill.write()?;
        drill.pass(1_000)?;
        drill.stop(RESTORED, false)?;
        drill.stop(INTACT, false)?;
        drill.restore(RESTORED, true);
        drill.hide_folders(INTACT, TOPIC_PREFIX);

        let first = if restored_starts_first {
            RESTORED
        } else {
            INTACT
        };
        drill.start(&[first].into())?;
        drill.start(&drill.all())?;
        drill.pass(4_000)?;
        drill.return_folders(INTACT)?;
        drill.repair()
    })
}

/// Three of five replicas continue without a record, because one of them was restored. The cluster
/// is then recovered from that one, which has the latest term, and from one that has the record.
#[must_use]
pub fn recover_restored_and_intact(seed: u64, has_new_records: bool) -> DrillOutcome {
    let [fourth, fifth, sixth] = [4, 5, 6].map(BrokerId);
    Drill::run(seed, controller_and_brokers(5), true, |drill| {
        drill.back_up(RESTORED);
        drill.stop(fifth, true)?;
        drill.stop(sixth, true)?;
        drill.pass(2_000)?;
        drill.write()?;
        let number = drill.last_number;
        drill.pass(2_500)?;
        for id in [RESTORED, INTACT, fourth] {
            drill.stop(id, false)?;
        }

        drill.restore(RESTORED, true);
        drill.start(&[RESTORED, fifth, sixth].into())?;
        drill.give_up(INTACT)?;
        drill.give_up(fourth)?;
        let widest = drill.partitions[drill.partitions.len() - 1];
        drill.await_state("a majority continues", |it| {
            !it.leaderless().contains(&widest)
        })?;
        if has_new_records {
            drill.write()?;
        }

        drill.lost = [fourth, fifth, sixth].into();
        drill.recover([CONTROLLER, RESTORED, INTACT].into())?;
        drill.repair()?;
        for id in [RESTORED, INTACT] {
            if !drill
                .world
                .node(id)
                .readable_numbers(widest)
                .contains(&number)
            {
                let detail = format!("{id} lacks record {number}");
                return Err(Violation::new(
                    "a recovery keeps the records of its survivors",
                    detail,
                ));
            }
        }
        Ok(())
    })
}
