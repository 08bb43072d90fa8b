//! Statements that define one name in several processes, of which some are killed.

use std::thread;

use serde_json::json;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use super::keys::outcome;
use crate::broker::{batches, record};
use crate::harness::{Process, Workspace, wait_until};
use crate::serving::{psql, url};

/// A further worker, and the URL of its listener.
fn worker(cluster: &Cluster, workspace: &Workspace) -> (Process, String) {
    let worker = workspace.flow(&format!(
        "worker --postgres-writes on -b {}",
        cluster.broker.address
    ));
    wait_until("the worker is ready", || {
        worker.stderr().contains("is ready")
    });
    let url = url(&worker, "postgresql");
    (worker, url)
}

/// Writes a record of `_flow-tables`, as a process that has died since.
fn leave(cluster: &Cluster, key: &str, value: &serde_json::Value) {
    let value = value.to_string();
    let left = NewRecord {
        key: Some(key.as_bytes()),
        ..record(&value)
    };
    cluster.broker.send(batches("_flow-tables", 0, [left]));
}

#[test]
fn definitions_on_two_workers_act_in_some_serial_order() {
    let (cluster, workspace) = (Cluster::start(""), Workspace::new(""));
    let (_other, url) = worker(&cluster, &workspace);
    let together = |first: &str, second: &str| {
        [cluster.psql(first), psql(&url, second)].map(|mut it| it.exit_code() == Some(0))
    };
    for _ in 0..3 {
        let created = together("CREATE TABLE t (n INT)", "CREATE VIEW t AS SELECT 1 AS n");
        assert_ne!(created[0], created[1]);
        cluster
            .psql(if created[0] {
                "DROP TABLE t"
            } else {
                "DROP VIEW t"
            })
            .succeeds();

        cluster.psql("CREATE TABLE t (n INT)").succeeds();
        assert!(together("ALTER TABLE t ADD COLUMN a TEXT", "DROP TABLE t")[1]);
        assert!(!cluster.has_topic("t") && !cluster.subjects().contains("t-value"));
    }

    cluster.psql("CREATE TABLE t (n TEXT)").succeeds();
    let [has_view, is_dropped] = together(
        "CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t",
        "DROP TABLE t",
    );
    assert_ne!(has_view, is_dropped);

    let created = together(
        "CREATE MATERIALIZED VIEW w AS SELECT 1 AS n",
        "CREATE TABLE w (n INT)",
    );
    assert_ne!(created[0], created[1]);
    cluster.becomes(
        "SELECT count(*) FROM w",
        if created[0] { "1\n" } else { "0\n" },
    );
}

#[test]
fn what_a_killed_create_leaves_does_not_block_its_name() {
    let cluster = Cluster::start("");
    cluster.psql("CREATE TABLE first (n INT)").succeeds();
    leave(
        &cluster,
        "/lock/0",
        &json!({"table": "a", "scope": "Name", "renewals": 0}),
    );
    for name in ["a", "b", "c", "used"] {
        leave(
            &cluster,
            &format!("/new/{name}"),
            &json!({"name": name, "id": "", "subjects": []}),
        );
        cluster.broker.create(name, 1);
    }

    cluster
        .psql("CREATE TABLE a (n INT PRIMARY KEY); INSERT INTO a VALUES (1); DROP TABLE b")
        .succeeds();
    assert!(!cluster.has_topic("b"));
    cluster.view("c", "SELECT n + 1 AS m FROM topics.a");
    cluster.has("c", "2\n");
    cluster.psql("DROP MATERIALIZED VIEW c").succeeds();
    assert!(!cluster.has_topic("c"));

    // A producer may have taken the name since.
    cluster.broker.produce("used", &["{}"]);
    cluster
        .psql("CREATE TABLE used (n INT)")
        .fails_with("exists");
    cluster.psql("DROP TABLE used").fails_with("DROP keeps it");
}

const NAMES: [&str; 3] = ["a", "b", "c"];

fn statement(random: &mut fastrand::Rng) -> String {
    let [name, input] = [(); 2].map(|()| NAMES[random.usize(..NAMES.len())]);
    let (kind, n) = (["INT", "BIGINT", "TEXT"][random.usize(..3)], random.u8(..5));
    match random.u8(..13) {
        0 => format!("CREATE TABLE {name} (n {kind})"),
        1 | 2 => format!("CREATE TABLE {name} (n {kind} PRIMARY KEY)"),
        3 => format!("ALTER TABLE {name} ADD COLUMN c{n} {kind}"),
        4 | 5 => format!("INSERT INTO {name} (n) VALUES ('{n}') ON CONFLICT DO NOTHING"),
        6 => format!("DELETE FROM {name}"),
        7 => format!("CREATE OR REPLACE VIEW {name} AS SELECT n FROM {input}"),
        8 => format!(
            "CREATE OR REPLACE MATERIALIZED VIEW {name} AS SELECT count(*) + {n} AS n FROM {input}"
        ),
        9 => format!(
            "CREATE OR REPLACE MATERIALIZED VIEW {name} AS SELECT n::{kind} AS n FROM {input}"
        ),
        10 => format!("DROP VIEW {name} CASCADE"),
        11 => format!("DROP TABLE {name}"),
        _ => format!("DROP TABLE {name} CASCADE"),
    }
}

/// `FLOW_SEED` and `FLOW_ROUNDS` make a campaign of it.
#[test]
fn random_statements_on_two_workers_with_kills_leave_every_name_usable() {
    let number = |name| std::env::var(name).map_or(1, |it| it.parse::<u64>().unwrap());
    let (cluster, workspace) = (Cluster::start(""), Workspace::new(""));
    let mut random = fastrand::Rng::with_seed(number("FLOW_SEED"));
    for _ in 0..number("FLOW_ROUNDS") {
        let (victim, url) = worker(&cluster, &workspace);
        cluster
            .psql("CREATE TABLE a (n INT PRIMARY KEY); INSERT INTO a VALUES (1)")
            .succeeds();
        cluster.view("b", "SELECT n FROM a");
        let scripts = [(); 4].map(|()| Vec::from_iter((0..10).map(|_| statement(&mut random))));
        let killed_after = random.usize(2..10);
        thread::scope(|scope| {
            for (index, script) in scripts.iter().enumerate() {
                let (url, victim) = ([&cluster.postgres, &url][index % 2], &victim);
                scope.spawn(move || {
                    for (done, sql) in script.iter().enumerate() {
                        if (index, done) == (1, killed_after) {
                            victim.signal("KILL");
                        }
                        eprintln!("{index}: {sql}: {:?}", outcome(url, sql));
                    }
                });
            }
        });

        for name in NAMES {
            let is_view = outcome(
                &cluster.postgres,
                &format!("DROP TABLE IF EXISTS {name} CASCADE"),
            )
            .1
            .contains("use DROP VIEW");
            let kind = if is_view { "VIEW" } else { "TABLE" };
            cluster
                .psql(&format!("DROP {kind} IF EXISTS {name} CASCADE"))
                .succeeds();
        }
        for name in NAMES {
            let script = format!(
                "CREATE TABLE {name} (n DATE PRIMARY KEY); INSERT INTO {name} VALUES ('2026-01-02')"
            );
            cluster.psql(&script).succeeds();
            cluster.has(name, "2026-01-02\n");
            cluster.psql(&format!("DROP TABLE {name}")).succeeds();
        }
    }
}
