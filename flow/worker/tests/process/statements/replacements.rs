//! A replacement that needs a new topic is computed first, and swapped afterwards.

use super::{Cluster, PAYMENTS, REVENUE};
use crate::broker::Broker;
use crate::connectors::gate::Gate;
use crate::harness::{Process, wait_until, watch_until};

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

#[test]
fn a_row_that_its_topic_would_refuse_leaves_the_old_view() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    let replace = "CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT repeat(shop, 300000) AS shop FROM payments";
    cluster
        .psql(replace)
        .fails_with("more than max.message.bytes of its topic allows");
    cluster.becomes("SELECT * FROM revenue ORDER BY 1", "north|700\nsouth|300\n");
    cluster
        .broker
        .admin("topic alter revenue --set max.message.bytes=2000000");
    cluster.psql(replace).succeeds();
    cluster.becomes("SELECT count(*) FROM revenue", "3\n");
}

#[test]
fn a_view_of_generated_rows_is_not_emptied_by_a_replacement() {
    let cluster = Cluster::start("");
    let statement = |columns: &str| {
        cluster.shell(&format!(
            "CREATE TABLE g (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '3');
            CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {columns} FROM g"
        ))
    };
    statement("n").succeeds();
    statement("CAST(n AS STRING) AS n").fails_with("or drop `v` first");
    cluster.becomes("SELECT count(*) FROM v", "3\n");
    cluster.psql("DROP MATERIALIZED VIEW v").succeeds();
    statement("CAST(n AS STRING) AS n").succeeds();
}

#[test]
fn a_view_of_generated_rows_is_not_emptied_when_its_other_input_is_replaced() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    let create = "CREATE TABLE g (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '3');
        CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM (SELECT 1 AS one FROM revenue UNION ALL SELECT 1 FROM g)";
    cluster.shell(create).succeeds();
    cluster.becomes("SELECT n FROM v", "5\n");
    let id = cluster.topic_id("v");

    let replace = format!("CREATE OR REPLACE MATERIALIZED VIEW revenue AS {BY_CENTS}");
    cluster.psql(&replace).fails_with("delete that job first");
    cluster.workspace.write("revenue.sql", replace);
    cluster.flow("deploy revenue.sql --reset --yes").succeeds();
    cluster.becomes_with_notice("SELECT n FROM v", "5\n", "or drop `v` first");
    assert_eq!(cluster.topic_id("v"), id);

    cluster.psql("DROP MATERIALIZED VIEW v").succeeds();
    cluster.shell(create).succeeds();
    cluster.becomes("SELECT n FROM v", "6\n");
}

/// Starts a replacement of `revenue` by these columns, and holds it between creating its topic and filling it.
fn held_replacement(columns: &str) -> (Cluster, Gate, Process) {
    let mut cluster = Cluster::start("");
    // That is when the job registers the new columns.
    let port = cluster.http.rsplit(':').next().unwrap().parse().unwrap();
    let gate = Gate::before(port, "held_column");
    cluster.workspace.write(
        "gate.properties",
        format!("schema.registry.url=http://127.0.0.1:{}", gate.port),
    );
    let next = cluster.flow("worker --postgres-writes on --command-config gate.properties");
    wait_until("the worker is ready", || next.stderr().contains("is ready"));
    cluster.postgres = crate::serving::url(&next, "postgresql");
    std::mem::replace(&mut cluster.worker, next).stops();

    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    let first = cluster.topic_id("revenue");
    let statement = cluster.psql(&format!(
        "CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT {columns} AS held_column FROM payments"
    ));
    gate.wait();
    assert_ne!(cluster.topic_id("revenue"), first);
    (cluster, gate, statement)
}

#[test]
fn a_query_of_any_pool_waits_while_the_new_topic_is_empty() {
    let (cluster, gate, statement) = held_replacement("cents");
    let query = cluster.psql("SELECT count(*) FROM revenue");
    let arguments = format!("sql --pool other -b {} -o csv -e", cluster.broker.address);
    let mut other = cluster.workspace.command(&arguments);
    let other = Process::spawn(other.arg("SELECT count(*) AS n FROM revenue"));
    // A query of any other incomplete table ends after three seconds.
    let began = std::time::Instant::now();
    wait_until("that time has passed", || began.elapsed().as_secs() > 3);
    gate.open();
    assert_eq!(query.succeeds(), "3\n");
    assert_eq!(other.succeeds(), "n\n3\n");
    statement.succeeds();
}

#[test]
fn the_next_worker_fills_the_topic_after_a_kill_just_after_the_swap() {
    let (mut cluster, gate, statement) = held_replacement("cents");
    cluster.worker.signal("KILL");
    cluster.worker.exit_code();
    drop(statement);
    gate.open();
    let query = cluster.shell("SELECT sum(held_column) AS n FROM revenue");
    let cluster = Cluster::with_worker(cluster.broker, cluster.workspace, cluster.http);
    assert_eq!(query.succeeds(), "n\n1000\n");
    cluster
        .psql("INSERT INTO payments VALUES ('south', 1)")
        .succeeds();
    cluster.equals("revenue", "SELECT cents AS held_column FROM payments");
    cluster.psql("DROP MATERIALIZED VIEW revenue").succeeds();
    assert!(!cluster.has_topic("revenue"));
}

#[test]
fn a_node_that_has_missed_the_swap_does_not_show_an_empty_table() {
    // Two clusters stand for two nodes. One has the old view, and names the other as its leader.
    let mut lagging = Cluster::start("");
    lagging
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    lagging.becomes("SELECT count(*) FROM revenue", "2\n");
    lagging.worker.signal("TERM");
    lagging.worker.exit_code();
    let leader = Broker::start();
    leader.create("revenue", 1);
    leader.create("_flow-revenue-changelog", 1);
    for name in ["tables", "jobs", "status"] {
        lagging.broker.delete(&format!("_flow-{name}"));
    }
    lagging.broker.set(&format!(
        "advertised.listeners=PLAINTEXT://{},SASL_PLAINTEXT://{}",
        leader.address, leader.sasl_address
    ));
    lagging.broker.restart();
    lagging
        .shell("SELECT count(*) FROM revenue")
        .fails_with("repeat the query");
}

#[test]
fn a_user_who_may_not_write_a_view_resets_it_in_two_steps() {
    let cluster = Cluster::start(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS",
    );
    for acl in [
        "allow alice all --topic *",
        "allow alice all --group *",
        "allow alice all --transactional-id *",
        "deny alice write --topic revenue",
    ] {
        cluster.broker.admin(&format!("acl {acl}"));
    }
    cluster
        .psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}"))
        .succeeds();
    let first = cluster.topic_id("revenue");
    cluster.workspace.write(
        "alice",
        r#"security.protocol=SASL_PLAINTEXT
        sasl.mechanism=PLAIN
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";"#,
    );
    cluster.workspace.write(
        "revenue.sql",
        format!("CREATE MATERIALIZED VIEW revenue AS {BY_CENTS}"),
    );
    let reset = format!(
        "deploy revenue.sql --reset --yes --command-config alice -b {}",
        cluster.broker.sasl_address
    );
    cluster.workspace.flow(&reset).succeeds();
    assert_ne!(cluster.topic_id("revenue"), first);
    cluster.equals("revenue", BY_CENTS);
    cluster.psql("DROP MATERIALIZED VIEW revenue").succeeds();
    assert!(!cluster.has_topic("revenue"));
}

#[test]
fn a_replacement_that_fails_after_the_swap_gives_way_to_the_old_rows() {
    let (cluster, gate, statement) = held_replacement("repeat(shop, 2000)");
    // The rows have passed their trial.
    cluster
        .broker
        .admin("topic alter revenue --set max.message.bytes=5000");
    let arguments = format!("sql --pool other -b {} -o csv -e", cluster.broker.address);
    let mut other = cluster.workspace.command(&arguments);
    let other = Process::spawn(other.arg("SELECT count(*) AS n FROM revenue"));
    gate.open();
    statement.fails_with("keeps its query and its rows");
    assert_eq!(other.succeeds(), "n\n2\n");
    cluster
        .psql("INSERT INTO payments VALUES ('south', 1)")
        .succeeds();
    cluster.becomes("SELECT * FROM revenue ORDER BY 1", "north|700\nsouth|301\n");
}

#[test]
fn an_integer_becomes_a_decimal_in_place_only_in_json() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    for (view, options, stays) in [
        ("in_json", "WITH ('value.format' = 'json')", true),
        ("in_avro", "", false),
    ] {
        let ids = [("int", "1000\n"), ("numeric(12, 2)", "1000.00\n")].map(|(kind, total)| {
            let statement = format!(
                "CREATE OR REPLACE MATERIALIZED VIEW {view} {options} AS SELECT shop, sum(cents)::{kind} AS v FROM payments GROUP BY shop"
            );
            cluster.psql(&statement).succeeds();
            cluster.becomes(&format!("SELECT sum(v) FROM {view}"), total);
            cluster.topic_id(view)
        });
        assert_eq!(ids[0] == ids[1], stays, "{view}");
    }
}
