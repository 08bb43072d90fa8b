//! Scripted drills, and a sample of the seeds that `cargo xtask sim --drills` runs.

use thalweg_sim::{
    Histories, LearnerCase, Trimmed, lose_sole_voter_and_grant,
    recover_beside_follower_of_restored, recover_restored_and_intact, restart_reverted_nodes,
    restart_without_unsighted_partner, restore_beside_damaged_partner, restore_beside_former_voter,
    restore_without_unsighted_partner, return_after_unproven_revert,
    return_folders_with_cached_record, return_with_reused_replica_id, revert_beside_learner,
    revert_unsaved_sole_voter, run_drill,
};

use crate::situation::search;

#[test]
fn an_operator_who_follows_the_advice_ends_every_wait_and_keeps_the_protected_records() {
    let mut missing = vec![
        "shuts down",
        "a save fails",
        "shows a rollback",
        "follows PutFilesBack",
        "is given up",
        "follows Elect",
        "are recovered",
        "has recovered the cluster without this node",
        "is quarantined",
    ];
    search(
        "an operator needs these remedies",
        [7, 13, 17, 20, 25],
        |seed| {
            let outcome = run_drill(seed, true).outcome;
            assert_eq!(outcome.violation, None, "seed {seed}");
            missing.retain(|event| !outcome.trace.text().contains(event));
            missing.is_empty()
        },
    );
}

#[test]
fn a_damaged_replica_of_two_is_not_replaced_by_a_restored_one() {
    for (seed, restored_starts_first) in [(1, false), (2, true)] {
        let drill = restore_beside_damaged_partner(seed, restored_starts_first);
        assert_eq!((drill.outcome.violation, drill.unprotected), (None, 0));
    }
}

#[test]
fn a_recovery_elects_the_intact_replica_although_a_restored_one_has_a_later_term() {
    for trimmed in [Trimmed::Neither, Trimmed::Intact, Trimmed::Restored] {
        let trace = trace_of_recovery(Histories {
            has_new_record: false,
            trimmed,
        });
        assert!(!trace.contains("of 2 has diverged from"), "{trimmed:?}");
    }
}

#[test]
fn a_recovery_makes_the_operator_choose_between_two_histories_of_a_topic() {
    for trimmed in [Trimmed::Neither, Trimmed::Intact, Trimmed::Restored] {
        let trace = trace_of_recovery(Histories {
            has_new_record: true,
            trimmed,
        });
        assert!(trace.contains("t5-0 of 2 has diverged from"), "{trimmed:?}");
    }
}

#[test]
fn a_recovery_sees_the_history_of_a_restored_controller_in_its_follower() {
    let outcome = recover_beside_follower_of_restored(1).outcome;
    assert_eq!(outcome.violation, None);
    let refusal = "the metadata of 1 has diverged from {BrokerId(3)}";
    let lines = outcome.trace.text().lines();
    let steps = Vec::from_iter(lines.filter(|line| line.contains("drill: ")));
    assert!(steps.iter().any(|it| it.contains(refusal)), "{steps:#?}");
}

fn trace_of_recovery(histories: Histories) -> String {
    let outcome = recover_restored_and_intact(1, histories).outcome;
    assert_eq!(outcome.violation, None, "{histories:?}");
    outcome.trace.text().to_owned()
}

#[test]
fn a_leader_steps_down_when_its_live_followers_have_lost_their_replicas() {
    let outcome = run_drill(900_000_000, true).outcome;
    assert_eq!(outcome.violation, None);
    assert!(outcome.trace.text().contains("follows Elect"));
}

/// Runs a drill, which must pass and have these events in this order.
fn assert_passes_with(seed: u64, events: &[&str]) {
    let outcome = run_drill(seed, true).outcome;
    let mut rest = outcome.trace.text();
    let steps = rest
        .lines()
        .filter(|it| !it.contains("<-") && !it.contains(" job "));
    assert_eq!(outcome.violation, None, "{:#?}", Vec::from_iter(steps));
    for event in events {
        rest = rest.split_once(event).expect(event).1;
    }
}

#[test]
fn one_of_two_replicas_repeats_no_epoch_of_a_partner_whose_grant_is_lost() {
    assert_eq!(lose_sole_voter_and_grant(1).outcome.violation, None);
}

#[test]
fn one_of_two_replicas_continues_without_a_partner_that_has_sent_no_position() {
    assert_eq!(restart_without_unsighted_partner(1).outcome.violation, None);
}

#[test]
fn a_copy_waits_for_a_partner_that_has_sent_no_position() {
    for is_stopped in [true, false] {
        let outcome = restore_without_unsighted_partner(1, is_stopped).outcome;
        assert_eq!(outcome.violation, None, "is_stopped: {is_stopped}");
    }
}

#[test]
fn a_reverted_sole_voter_repeats_no_epoch_of_a_start_that_it_could_not_save() {
    // The seed decides whether the survey is complete before the node has registered.
    for seed in 1..=8 {
        let outcome = revert_unsaved_sole_voter(seed).outcome;
        assert_eq!(outcome.violation, None, "seed {seed}");
    }
    assert_passes_with(770_004_229, &["a save fails"]);
}

#[test]
fn a_sole_voter_whose_grant_is_lost_keeps_its_records_for_the_operator() {
    for (seed, cause) in [
        (710_001_156, "1 is restored"),
        (710_000_113, "3 is given up"),
    ] {
        let (takeover, lost) = ("replicas take over", "the grant of 3");
        let kept = ["3 notes: t2-0 has diverged", "t2-0 is quarantined"];
        assert_passes_with(seed, &[takeover, cause, lost, takeover, kept[0], kept[1]]);
    }
}

#[test]
fn a_given_up_node_is_not_elected_after_a_revert_that_no_witness_has_proven() {
    // Random skips would give the first history the higher term in these seeds.
    for seed in [5, 8] {
        let outcome = return_after_unproven_revert(seed).outcome;
        assert_eq!(outcome.violation, None, "seed {seed}");
        let has = |event| outcome.trace.text().contains(event);
        let is_overruled = has("3 restarts itself: this node was given up");
        assert!(is_overruled && !has("follows ChooseHistory"), "seed {seed}");
    }
}

#[test]
fn a_recovery_reuses_no_replica_id_of_the_history_that_it_discards() {
    let seeds = [750_001_260, 750_001_413, 750_001_527];
    search("a recovery chooses a history", seeds, |seed| {
        let outcome = run_drill(seed, true).outcome;
        assert_eq!(outcome.violation, None, "seed {seed}");
        let choice = outcome.trace.text().split_once("follows ChooseHistory");
        choice.is_some_and(|(_, rest)| rest.contains("are recovered"))
    });
}

#[test]
fn a_diverged_replica_with_a_reused_id_costs_no_other_node_its_replica() {
    for seed in 1..=2 {
        let outcome = return_with_reused_replica_id(seed, false).outcome;
        assert_eq!(outcome.violation, None, "{}", outcome.trace.text());
    }
}

#[test]
fn a_damaged_replica_with_a_reused_id_costs_no_other_node_its_replica() {
    for seed in 1..=2 {
        let outcome = return_with_reused_replica_id(seed, true).outcome;
        assert_eq!(outcome.violation, None, "{}", outcome.trace.text());
    }
}

#[test]
fn the_cached_record_of_a_damaged_replica_is_lost_only_with_the_power() {
    search("a power loss costs a cached record", [2], |half| {
        let [killed, powerless] = [false, true].map(|loses_power| {
            let result = return_folders_with_cached_record(2 * half, loses_power);
            assert_eq!(result.outcome.violation, None, "seed {}", 2 * half);
            result.unprotected
        });
        powerless > killed
    });
}

#[test]
fn a_replica_that_has_lost_its_cache_continues_without_a_damaged_partner() {
    assert_passes_with(710_001_108, &["t* of 3 vanish", "2 notes: 1 replicas take"]);
}

#[test]
fn reverted_replicas_repeat_no_epoch_if_they_restart_before_they_vote() {
    for lacks_folders in [false, true] {
        let outcome = restart_reverted_nodes(1, lacks_folders).outcome;
        assert_eq!(outcome.violation, None, "{lacks_folders}");
    }
}

#[test]
fn a_learners_record_survives_the_revert_of_a_voter() {
    for bits in (0..8).chain([10, 14, 15]) {
        let case = LearnerCase {
            is_copy: bits & 8 > 0,
            is_of_topic: bits & 1 > 0,
            is_cut_off: bits & 2 > 0,
            is_voter_lost: bits & 4 > 0,
        };
        let outcome = revert_beside_learner(1, case).outcome;
        assert_eq!(outcome.violation, None, "{case:?}");
    }
}

/// Seed 800006939 once produced this case.
#[test]
fn a_restored_sole_voter_does_not_trust_a_former_voter() {
    let outcome = restore_beside_former_voter(1).outcome;
    assert_eq!(outcome.violation, None);
    assert!(outcome.trace.text().contains("follows Elect"));
}

#[test]
fn a_sole_voter_that_was_given_up_before_it_had_a_record_rejoins() {
    let events = [
        "2 is the sole voter",
        "2 is given up",
        "the grant of 2",
        "2 notes: t2-0 has diverged",
    ];
    assert_passes_with(851_002_142, &events);
}
