//! A sample of `cargo xtask sim --balancer` and `--workload balance`.

use thalweg_sim::{Plan, Workload, check_balancer, run};

use crate::situation::search;

#[test]
fn balancer_has_its_properties_in_random_clusters() {
    let check =
        |seed| check_balancer(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let moves: usize = (1..=12).map(check).sum();
    assert!(moves > 500, "only {moves} moves");
}

#[test]
fn moves_of_the_balancer_lose_no_acknowledged_record() {
    let mut moves = 0;
    search("the balancer makes four moves", 1..=3, |seed| {
        let outcome = run(Plan {
            seed,
            nodes: 5,
            workload: Workload::Balance,
            seconds_max: 6,
            traced: false,
        });
        assert!(
            outcome.violation.is_none(),
            "seed {seed}: {:?}",
            outcome.violation
        );
        moves += outcome.balancer_moves;
        moves > 3
    });
}

/// A node was restored to before its unclean election, and the discarded replicas released it. It
/// repeated the election with an empty log, although a new replica had later records.
#[test]
fn restored_replica_waits_for_the_replicas_of_its_unclean_election() {
    search(
        "a run has a restore and an unclean election",
        [1031],
        |seed| {
            let outcome = run(Plan {
                seed,
                nodes: 5,
                workload: Workload::Balance,
                seconds_max: Plan::WITHOUT_END,
                traced: false,
            });
            assert_eq!(outcome.violation, None, "seed {seed}");
            outcome.restores > 0 && outcome.unclean_elections > 0
        },
    );
}
