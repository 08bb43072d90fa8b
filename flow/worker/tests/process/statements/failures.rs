//! A record that stops a job, what each program says about it, and the remedies that they name.

use super::{Cluster, PAYMENTS, REVENUE};
use crate::broker::thalweg;
use crate::connectors::postgres::Postgres;
use crate::harness::{Process, wait_until};

fn stderr(mut process: Process, exit_code: i32) -> String {
    assert_eq!(process.exit_code(), Some(exit_code));
    process.stderr()
}

/// Returns the rest of the line after `start`.
fn after<'a>(text: &'a str, start: &str) -> &'a str {
    text.split_once(start)
        .expect(text)
        .1
        .lines()
        .next()
        .unwrap()
}

#[test]
fn a_record_without_its_schema_is_reported_and_the_advice_continues() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    let rows = "SELECT * FROM revenue ORDER BY shop";
    cluster.becomes(rows, "north|700\nsouth|300\n");

    let produce = |arguments: &[&str]| {
        let value = r#"{"shop": "south", "cents": 5}"#;
        stderr(
            Process::spawn(
                thalweg()
                    .args(["-b", &cluster.broker.address, "produce", "--value", value])
                    .args(arguments),
            ),
            0,
        )
    };
    assert!(!produce(&["payments", "--value-schema", "none"]).contains("Warning"));
    assert!(!produce(&["payments"]).contains("Warning"));
    assert!(!produce(&["plain"]).contains("Warning"));

    let failed = "job 'revenue' has failed, so table `revenue` has not been updated since 2";
    wait_until("psql shows a notice", || {
        stderr(cluster.psql(rows), 0).contains(failed)
    });
    for sql in [
        rows,
        "SELECT * FROM topics.revenue",
        "SELECT md5(shop), TYPEOF(shop) FROM revenue",
    ] {
        assert!(stderr(cluster.shell(sql), 0).contains(failed), "{sql}");
        assert!(cluster.console(sql).contains(failed), "{sql}");
    }
    assert!(
        cluster
            .psql("SHOW JOBS")
            .succeeds()
            .starts_with("revenue|failed|2")
    );

    let error = stderr(cluster.psql("SELECT * FROM payments"), 1);
    let others = after(&error, "This reads the other records: ");
    assert_eq!(cluster.psql(others).succeeds().lines().count(), 4);
    cluster.becomes(&format!("SELECT sum(cents) FROM ({others}) t"), "1005\n");

    let notice = stderr(cluster.psql(rows), 0);
    let hinted = REVENUE.replace("payments", after(&notice, "SELECT … FROM "));
    cluster
        .psql(&format!("CREATE OR REPLACE TABLE {hinted}"))
        .succeeds();
    cluster.becomes_with_notice(rows, "north|700\nsouth|305\n", "has set bad records aside");
    assert_eq!(cluster.broker.values("payments_rejected").len(), 1);

    cluster.flow("pause revenue").succeeds();
    assert!(stderr(cluster.shell(rows), 0).contains("job 'revenue' is paused"));

    cluster.flow("resume revenue").succeeds();
    wait_until("the job runs", || {
        cluster.psql("SHOW JOBS").succeeds().contains("running")
    });
    cluster.worker.signal("KILL");
    wait_until("the loss is noticed", || {
        stderr(cluster.shell(rows), 0).contains("has lost its worker")
    });
}

#[test]
fn the_table_of_a_failed_run_has_a_notice() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    cluster
        .workspace
        .write("job.sql", format!("CREATE TABLE {REVENUE}"));
    let job = cluster.flow("run job.sql");
    let total = "SELECT sum(cents) FROM revenue";
    cluster.becomes(total, "1000\n");
    wait_until("the job is listed", || {
        cluster.psql("SHOW JOBS").succeeds().contains("running")
    });
    cluster
        .psql("DROP TABLE payments")
        .fails_with("job 'job' uses topic 'payments'");
    cluster.broker.produce("payments", &["text"]);
    job.fails_with("offset 3");
    assert!(stderr(cluster.shell(total), 0).contains("job 'job' has failed"));
}

#[test]
fn a_status_names_the_record_and_quotes_none_of_its_values() {
    let cluster = Cluster::start("");
    cluster.broker.produce("cards", &[r#"{"card":"7","n":1}"#]);
    let views = [
        ("cast", "SELECT card::int AS v FROM cards", true),
        ("decoded", "SELECT n FROM cards", true),
        ("blocked", "SELECT max(card)::int AS v FROM cards", false),
    ];
    for (name, query, _) in views {
        cluster.view(&format!("v_{name}"), query);
    }
    cluster.view("replaced", "SELECT card FROM cards");
    cluster.broker.produce(
        "cards",
        &[r#"{"card":"x'Ann 4111111111111111","n":"Ann 4111111111111111"}"#],
    );
    for (name, _, has_offset) in views {
        wait_until("the job has an error", || {
            let text = cluster.flow(&format!("describe v_{name}")).succeeds();
            text.contains(if has_offset {
                "offset 1"
            } else {
                "invalid input"
            })
        });
    }
    cluster
        .psql("CREATE OR REPLACE MATERIALIZED VIEW replaced AS SELECT card::int AS v FROM cards")
        .fails_with("offset 1");
    let server = Postgres::start("CREATE TABLE copy (card int)");
    let sink = format!(
        "meta: {{name: sink, type: sql-sink, topic: replaced}}\nsql: {{url: '{}', table: copy}}",
        server.url("postgres")
    );
    cluster.workspace.write("sink.yaml", sink);
    cluster.flow("deploy sink.yaml").succeeds();
    wait_until("the sink has an error", || {
        cluster
            .flow("describe sink")
            .succeeds()
            .contains("invalid input")
    });
    for report in cluster.broker.values("_flow-status") {
        assert!(
            !report.contains("Ann") && !report.contains("411111111"),
            "{report}"
        );
    }
    assert!(cluster.worker.stderr().contains("Ann 4111111111111111"));
}

#[test]
fn a_status_lacks_the_text_that_a_function_throws() {
    let cluster = Cluster::start("");
    cluster.broker.produce("users", &[r#"{"name":"Ann Lee"}"#]);
    cluster.workspace.write(
        "checked.sql",
        "CREATE FUNCTION known(name STRING) RETURNS STRING LANGUAGE JAVASCRIPT AS $$
            function known(name) { throw new Error('unknown user ' + name); }
        $$;
        CREATE TABLE checked AS SELECT known(name) AS name FROM users",
    );
    cluster.flow("deploy checked.sql").succeeds();
    wait_until("the job has an error", || {
        let text = cluster.flow("describe checked").succeeds();
        text.contains("offset 0") && text.contains("function known: …")
    });
    assert!(
        !cluster
            .broker
            .values("_flow-status")
            .concat()
            .contains("Ann")
    );
    wait_until("the worker has logged the cause", || {
        cluster.worker.stderr().contains("unknown user Ann Lee")
    });
}
