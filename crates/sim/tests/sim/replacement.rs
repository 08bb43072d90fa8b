//! The ISR and the voters while replicas are added and disks are replaced.
//! `THALWEG_REPLACEMENT_SEEDS` runs more seeds.

#[test]
fn isr_is_accurate_and_only_caught_up_replicas_vote() {
    let seeds =
        std::env::var("THALWEG_REPLACEMENT_SEEDS").map_or(9, |seeds| seeds.parse().unwrap());
    for seed in 1..=seeds {
        assert_eq!(thalweg_sim::replace_replicas(seed), Ok(()), "seed {seed}");
    }
}

/// The leader of an idle partition listed the old replica while the new one was empty.
#[test]
fn a_replica_that_is_replaced_leaves_the_isr() {
    for seed in 1..=3 {
        assert_eq!(
            thalweg_sim::replace_idle_follower(seed),
            Ok(()),
            "seed {seed}"
        );
    }
}
