//! Tests restores from an old copy of a disk, both inside and outside the condition under which ADR
//! 0047 allows a loss.

use thalweg_sim::{
    Outcome, elect_learner_of_restored_voter, give_up_after_blackout, give_up_beside_learner,
    give_up_partner, restore_after_blackout, restore_beside_failing_voter, restore_beside_learner,
    restore_elected_replica, restore_sole_controller, restore_sole_controller_without_witness,
    restore_sole_voter, restore_to_before_registration, return_from_blackout,
    revert_without_witness,
};

use crate::situation::search;

fn assert_keeps_all(outcome: &Outcome) {
    assert_eq!(outcome.violation, None);
    assert_eq!(outcome.partitions_given_up, 0);
    assert!(!outcome.has_unwitnessed_loss);
    assert!(outcome.acknowledged > 50, "{}", outcome.acknowledged);
    assert!(outcome.trace.text().contains("shows a rollback"));
}

/// Seed 400506 once produced this case.
#[test]
fn restored_sole_voter_does_not_lead_with_its_stale_log() {
    for is_copy in [false, true] {
        assert_keeps_all(&restore_sole_voter(1, is_copy));
    }
}

#[test]
fn advised_election_keeps_the_records_of_a_restored_sole_voters_learner() {
    for is_copy in [false, true] {
        let outcome = elect_learner_of_restored_voter(1, is_copy);
        assert_keeps_all(&outcome);
        assert_eq!(outcome.unclean_elections, 1);
        // The checks resume at this note, so the final reads compare every acknowledged batch.
        let resumed = "continues without 0 acknowledged batches";
        assert!(outcome.trace.text().contains(resumed));
    }
}

#[test]
fn restored_sole_controller_awaits_the_statuses_of_brokers_that_have_more() {
    assert_keeps_all(&restore_sole_controller(1, false, 0, 3_000_000));
}

#[test]
fn copy_of_a_sole_controller_awaits_brokers_that_connect_late() {
    assert_keeps_all(&restore_sole_controller(1, true, 2_000_000, 0));
}

/// The replica used to repeat its election with its stale log.
#[test]
fn replica_restored_to_before_its_unclean_election_becomes_a_follower() {
    let outcome = restore_elected_replica(1, false);
    assert_eq!(outcome.unclean_elections, 1);
    assert_keeps_all(&outcome);
}

#[test]
fn copied_files_without_a_witness_wait_for_the_absent_voter() {
    assert_keeps_all(&restore_after_blackout(1, true));
}

#[test]
fn topic_waits_for_the_absent_voter_after_a_blackout() {
    let outcome = return_from_blackout(1);
    assert_eq!(outcome.violation, None);
    assert!(!outcome.has_unwitnessed_loss);
    assert!(outcome.acknowledged > 50, "{}", outcome.acknowledged);
}

#[test]
fn a_reverted_volume_without_any_witness_waits_for_the_absent_voter() {
    assert_keeps_all(&restore_after_blackout(1, false));
}

#[test]
fn a_copy_of_the_only_controller_waits_for_an_absent_broker() {
    assert_keeps_all(&restore_sole_controller_without_witness(1));
}

/// Seed 812000074 once produced this case.
#[test]
fn a_learner_with_more_makes_a_reverted_volume_wait_for_the_absent_voter() {
    assert_keeps_all(&restore_beside_learner(1));
}

/// Seed 781020235 once produced this case.
#[test]
fn a_reverted_volume_waits_for_a_voter_that_has_reported_more_and_failed_again() {
    let outcome = restore_beside_failing_voter(1);
    assert_eq!(outcome.violation, None);
    assert_eq!(outcome.partitions_given_up, 0);
    assert!(!outcome.has_unwitnessed_loss);
    assert!(!outcome.trace.text().contains("shows a rollback"));
}

#[test]
fn giving_up_the_absent_voter_ends_the_wait_that_a_learner_has_caused() {
    let outcome = give_up_beside_learner(1);
    assert_eq!(outcome.violation, None);
    assert_eq!(outcome.partitions_given_up, 0);
    assert!(!outcome.has_unwitnessed_loss);
    assert!(outcome.acknowledged > 50, "{}", outcome.acknowledged);
}

#[test]
fn topic_waits_if_metadata_shows_a_later_registration_of_reverted_node() {
    let outcome = restore_to_before_registration(1);
    assert_eq!(outcome.violation, None);
    assert_eq!(outcome.partitions_given_up, 0);
    assert!(!outcome.trace.text().contains("3 shows a rollback"));
}

#[test]
fn giving_up_a_node_ends_the_wait_without_an_unclean_election() {
    for outcome in [give_up_after_blackout(1), give_up_partner(1)] {
        assert_eq!(outcome.violation, None);
        assert_eq!(outcome.partitions_given_up, 0);
        assert_eq!(outcome.unclean_elections, 0);
        assert!(outcome.acknowledged > 50, "{}", outcome.acknowledged);
    }
}

/// The checks once missed such a loss, because the reverted node served only after a restart.
#[test]
fn a_loss_without_a_witness_is_recognized_after_a_restart() {
    search("a loss has no witness", 1..=4, |seed| {
        let outcome = revert_without_witness(seed);
        assert_eq!(outcome.violation, None, "seed {seed}");
        outcome.has_unwitnessed_loss
    });
}
