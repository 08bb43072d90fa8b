//! The search for a seed whose run reaches a situation.
//!
//! Any change to a shard's messages or I/O jobs gives a seed another run. So a test names the
//! situation that it needs, and its recorded seeds only say where the search begins.

/// The number of seeds that a search may run after the recorded ones. Finding a rare situation again
/// can take thousands.
fn further_seeds_max() -> u64 {
    let count = std::env::var("THALWEG_FURTHER_SEEDS").ok();
    count.and_then(|count| count.parse().ok()).unwrap_or(100)
}

/// Runs all recorded seeds, and then the seeds after the last one until the situation is reached.
///
/// `reaches` runs a seed, and must panic on a violation, so that no later run hides a failure.
#[track_caller]
pub(crate) fn search(
    situation: &str,
    recorded: impl IntoIterator<Item = u64>,
    reaches: impl FnMut(u64) -> bool,
) {
    search_in_steps(1, situation, recorded, reaches);
}

/// As [`search`], with further seeds that are `step` apart.
#[track_caller]
#[expect(clippy::print_stdout, reason = "a test's output names the new seed")]
pub(crate) fn search_in_steps(
    step: u64,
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

    let count = further_seeds_max();
    let end = last + count * step;
    let mut further = (1..=count).map(|steps| last + steps * step);
    let Some(seed) = further.find(|&seed| reaches(seed)) else {
        panic!("no seed from {last} to {end} reaches the situation: {situation}");
    };
    println!("record seed {seed} to shorten the search from {last} for the situation: {situation}");
}
