//! A replacement that needs a new topic is computed first, and swapped afterwards.

use super::{Cluster, PAYMENTS, REVENUE};
use crate::harness::watch_until;

const BY_CENTS: &str = "SELECT cents, count(*) AS n FROM payments GROUP BY cents";

#[test]
fn a_replacement_that_fails_is_withdrawn_and_the_old_view_goes_on() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!(
            "CREATE TABLE payments (shop TEXT PRIMARY KEY, cents INT); INSERT INTO payments VALUES ('north', 0);
            CREATE MATERIALIZED VIEW {REVENUE}"
        ))
        .succeeds();
    let id = cluster.topic_id("revenue");
    // The first would get a new topic, and the second a repair.
    for query in [
        "SELECT cents, sum(1 / cents) AS n FROM payments GROUP BY cents",
        "SELECT shop, sum(1 / cents) AS cents FROM payments GROUP BY shop",
    ] {
        cluster
            .psql(&format!(
                "CREATE OR REPLACE MATERIALIZED VIEW revenue AS {query}"
            ))
            .fails_with("keeps its query and its rows");
        cluster.has("revenue", "north|0\n");
    }
    // Neither query would fail any longer.
    cluster.psql("UPDATE payments SET cents = 5").succeeds();
    let cluster = cluster.restarted();
    cluster
        .psql("INSERT INTO payments VALUES ('south', 7)")
        .succeeds();
    cluster.becomes("SELECT * FROM revenue ORDER BY 1", "north|5\nsouth|7\n");
    assert_eq!(cluster.topic_id("revenue"), id);
}

#[test]
fn a_replacement_is_computed_once_and_before_its_topic_is_deleted() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    cluster.view("revenue", BY_CENTS);
    assert!(
        cluster
            .worker
            .stderr()
            .contains("continues an earlier replay")
    );
    cluster.becomes("SELECT count(*) FROM topics.revenue", "3\n");
    cluster
        .psql("INSERT INTO payments VALUES ('east', 300)")
        .succeeds();
    cluster.equals("revenue", BY_CENTS);
    assert!(!cluster.has_topic("_flow-revenue-reset"));
}

#[test]
fn the_next_worker_completes_a_replacement_that_was_killed() {
    let mut cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    let first = cluster.topic_id("revenue");
    let statement = cluster.psql(&format!(
        "CREATE OR REPLACE MATERIALIZED VIEW revenue AS {BY_CENTS}"
    ));
    watch_until("the old state is discarded", || {
        cluster
            .worker
            .stderr()
            .contains("continues an earlier replay")
    });
    cluster.worker.signal("KILL");
    cluster.worker.exit_code();
    drop(statement);
    let cluster = Cluster::with_worker(cluster.broker, cluster.workspace, cluster.http);
    cluster.equals("revenue", BY_CENTS);
    assert_ne!(cluster.topic_id("revenue"), first);
    cluster.view("revenue", "SELECT shop FROM payments");
    cluster.equals("revenue", "SELECT shop FROM payments");
    cluster.psql("DROP MATERIALIZED VIEW revenue").succeeds();
    assert!(!cluster.has_topic("revenue"));
}
