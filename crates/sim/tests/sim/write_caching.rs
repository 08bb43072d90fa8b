//! A sample of the seeds that `cargo xtask sim --write-caching` runs.

use thalweg_sim::{Plan, Workload, run_with_write_caching};

use crate::situation::search;

#[test]
fn cached_records_are_lost_only_with_the_power_of_a_majority() {
    let (mut survivals, mut losses) = (0, 0);
    search("caches survive and are lost", [1, 2, 3, 6], |seed| {
        let result = run_with_write_caching(Plan {
            seed,
            nodes: if seed == 1 { 1 } else { 3 },
            workload: Workload::Groups,
            seconds_max: 6,
            traced: false,
        });
        assert_eq!(result.outcome.violation, None, "seed {seed}");
        assert!(result.cached > 0, "seed {seed} caches nothing");
        survivals += result.survivals;
        losses += result.losses;
        survivals > 0 && losses > 0
    });
}
