//! What transactions and groups of other systems were seen to do wrong, by name, with the power going at every moment.

use thalweg_sim::play_anomaly;

/// Plays a scenario at every moment; it has to have enough of them to say something.
fn everywhere(anomaly: u64) {
    match play_anomaly(anomaly).expect("it has a scenario") {
        Ok(moments) => assert!(moments > 10, "only {moments} moments"),
        Err(violation) => panic!("{violation}"),
    }
}

#[test]
fn a9_a_record_that_is_sent_again_is_there_once() {
    everywhere(9);
}

#[test]
fn a10_nobody_reads_what_was_aborted() {
    everywhere(10);
}

#[test]
fn a11_a_decision_is_told_as_it_was_taken() {
    everywhere(11);
}

#[test]
fn a12_a_late_marker_does_not_end_the_next_transaction() {
    everywhere(12);
}

#[test]
fn a13_a_producer_that_went_away_holds_nobody_up() {
    everywhere(13);
}

#[test]
fn a14_a_commit_counts_in_every_epoch() {
    everywhere(14);
}

#[test]
fn a19_what_is_copied_was_decided_before() {
    everywhere(19);
}

#[test]
fn a21_positions_survive_restarts_and_compaction() {
    everywhere(21);
}

#[test]
fn a22_a_deleted_group_stays_deleted() {
    everywhere(22);
}

#[test]
fn a23_an_earlier_generation_commits_nothing() {
    everywhere(23);
}

#[test]
fn a24_a_search_by_time_finds_nothing_undecided() {
    everywhere(24);
}

#[test]
fn a28_compaction_may_end_at_any_moment() {
    everywhere(28);
}
