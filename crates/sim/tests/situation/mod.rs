//! The search for a seed whose run reaches a situation.
//!
//! Any change to a shard's messages or I/O jobs gives a seed another run. So a test names the
//! situation that it needs, and its recorded seeds only say where the search begins.

/// The number of seeds that a search may run after the recorded ones. Finding a rare situation again
/// can take thousands.
fn further_seeds_max() -> u64 {
    std::env::var("THALWEG_FURTHER_SEEDS").map_or(100, |count| count.parse().unwrap())
}

/// Runs all recorded seeds, and then the seeds after the last one until the situation is reached.
///
/// `reaches` runs a seed, and must panic on a violation, so that no later run hides a failure.
#[track_caller]
#[expect(clippy::print_stdout, reason = "a test's output names the new seed")]
pub(crate) fn search(
    situation: &str,
    recorded: impl IntoIterator<Item = u64>,
    mut reaches: impl FnMut(u64) -> bool,
) {
    let (mut is_reached, mut last) = (false, 0);
    for seed in recorded {
        is_reached |= reaches(seed);
        last = seed;
    }
    if is_reached {
        return;
    }

    let end = last + further_seeds_max();
    let Some(seed) = (last + 1..=end).find(|&seed| reaches(seed)) else {
        panic!("no seed from {last} to {end} reaches the situation: {situation}");
    };
    println!("record seed {seed} to shorten the search from {last} for the situation: {situation}");
}
