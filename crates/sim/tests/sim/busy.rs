//! A busy node keeps its leaderships, and a hung one loses them.

use thalweg_sim::keep_busy_leaders;

#[test]
fn only_a_hung_node_loses_its_leaderships() {
    for (seed, replicas) in [(1, 3), (2, 3), (3, 2)] {
        assert_eq!(
            keep_busy_leaders(seed, replicas).violation,
            None,
            "seed {seed}"
        );
    }
}
