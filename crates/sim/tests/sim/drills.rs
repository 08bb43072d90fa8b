//! Scripted drills, and a sample of the seeds that `cargo xtask sim --drills` runs.

use thalweg_sim::{recover_restored_and_intact, restore_beside_damaged_partner};

#[test]
fn a_damaged_replica_of_two_is_not_replaced_by_a_restored_one() {
    for (seed, restored_starts_first) in [(1, false), (2, true)] {
        let drill = restore_beside_damaged_partner(seed, restored_starts_first);
        assert_eq!((drill.outcome.violation, drill.unprotected), (None, 0));
    }
}

#[test]
fn a_recovery_elects_the_intact_replica_although_a_restored_one_has_a_later_term() {
    let outcome = recover_restored_and_intact(1, false).outcome;
    assert_eq!(outcome.violation, None);
    assert!(!outcome.trace.text().contains("of 2 has diverged from"));
}

#[test]
fn a_recovery_makes_the_operator_choose_between_two_histories_of_a_topic() {
    let outcome = recover_restored_and_intact(1, true).outcome;
    assert_eq!(outcome.violation, None);
    assert!(outcome.trace.text().contains("t5-0 of 2 has diverged from"));
}
