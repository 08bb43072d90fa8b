//! The storage races lose nothing, so whatever the bug bank finds in them is its injected defect.

use thalweg_sim::{Race, run_race};

#[test]
fn a_power_loss_in_a_storage_race_loses_nothing() {
    for race in [
        Race::FailedCheckpoint,
        Race::Removal,
        Race::Truncation,
        Race::Snapshot,
    ] {
        for seed in 1..=2 {
            assert_eq!(run_race(race, seed).violation, None, "{race:?} {seed}");
        }
    }
}
