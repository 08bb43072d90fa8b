//! Unclean elections keep what can be kept.

use thalweg_sim::{
    Outcome, elect_corrupt_replica, elect_damaged_replica, elect_stale_replica,
    flip_bit_of_sole_voter,
};

use crate::situation::search;

fn seeds() -> impl Iterator<Item = u64> {
    1..=std::env::var("THALWEG_ELECTION_SEEDS").map_or(1, |count| count.parse().unwrap())
}

fn assert_passes_with(seed: u64, outcome: &Outcome, text: &str) {
    assert_eq!(outcome.violation, None, "seed {seed}");
    assert_eq!(outcome.partitions_given_up, 0, "seed {seed}");
    assert!(outcome.trace.text().contains(text), "seed {seed}");
}

#[test]
fn discarded_replicas_keep_the_prefix_that_the_leader_shares() {
    for seed in seeds() {
        assert_passes_with(seed, &elect_stale_replica(seed), "keeps its records below");
    }
}

#[test]
fn readable_segments_survive_the_election_of_a_damaged_replica() {
    for (seed, replicas) in seeds().flat_map(|seed| [(seed, 1), (seed, 3)]) {
        assert_passes_with(
            seed,
            &elect_damaged_replica(seed, replicas),
            "salvaged the records",
        );
    }
}

#[test]
fn a_repeated_election_does_not_interrupt_a_salvage() {
    for seed in seeds() {
        let outcome = elect_corrupt_replica(seed);
        assert_passes_with(seed, &outcome, "except for 0 that are lost");
        // Six elections are due before the salvage. One may confirm the replica as it begins to lead.
        assert!(outcome.unclean_elections <= 2, "seed {seed}");
    }
}

/// Such a partition needs an unclean election, so the checks must not expect a leader.
#[test]
fn sole_voter_with_a_flipped_bit_may_leave_its_partition_offline() {
    search("the sole voter cannot be opened", 1..=3, |seed| {
        let outcome = flip_bit_of_sole_voter(seed);
        assert_eq!(outcome.violation, None, "seed {seed}");
        outcome.trace.text().contains("alone, and cannot open it")
    });
}
