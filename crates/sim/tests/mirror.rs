//! Mirrored appends and promotion under crashes. `THALWEG_MIRROR_SEEDS` runs more seeds.

#[test]
fn a_mirror_keeps_the_offsets_and_forgets_the_producers() {
    let seeds = std::env::var("THALWEG_MIRROR_SEEDS").map_or(10, |seeds| seeds.parse().unwrap());
    let (mut copies, mut aborted) = (0, 0);
    for seed in 1..=seeds {
        let outcome = thalweg_sim::mirror_and_promote(seed);
        let outcome = outcome.unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        copies += outcome.copies;
        aborted += outcome.aborted;
    }
    assert!(copies > 0, "no follower copied a segment");
    assert!(aborted > 0, "no promotion found an open transaction");
}
