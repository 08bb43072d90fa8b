//! The rights of the console's users, and the plan that it shows.

use std::sync::Arc;

use serde_json::{Value, json};
use thalweg_client::sql::Tunnel;

use super::{Cluster, PAYMENTS, REVENUE};
use crate::broker::Broker;
use crate::harness::wait_until;

const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS";

#[test]
fn each_statement_needs_the_users_own_acls() {
    let cluster = Cluster::start(ACLS);
    let allow = |acl: &str| cluster.broker.admin(&format!("acl allow alice {acl}"));
    let run = |sql: &str| cluster.request(true, "POST", "sql", &json!({"sql": sql}));
    allow("read --topic _flow-queries");
    cluster.psql(PAYMENTS).succeeds();
    cluster.psql("CREATE TABLE a (k INT PRIMARY KEY, n INT); CREATE TABLE b (k INT PRIMARY KEY); CREATE TABLE c (k INT); CREATE VIEW v AS SELECT k FROM c").succeeds();

    // A statement is refused until the last of its ACLs is there.
    let create = format!("CREATE TABLE {REVENUE}");
    let regroup =
        "DROP TABLE revenue; CREATE TABLE revenue AS SELECT sum(cents) AS cents FROM payments";
    let steps: [(&str, &[&str]); 13] = [
        (
            "CREATE TABLE mine (n INT)",
            &["create --topic mine", "write --topic mine"],
        ),
        (
            "UPDATE a SET n = (SELECT max(k) FROM b)",
            &["read --topic a", "write --topic a", "read --topic b"],
        ),
        ("DELETE FROM b", &["write --topic b"]),
        ("ALTER TABLE a ADD m INT", &["alter --topic a"]),
        ("SELECT * FROM v", &["read --topic v", "read --topic c"]),
        (
            "CREATE OR REPLACE VIEW v AS SELECT k FROM a",
            &["create --topic v", "write --topic v", "delete --topic v"],
        ),
        ("SELECT k FROM v", &[]),
        ("DROP TABLE mine", &["delete --topic mine"]),
        (
            "INSERT INTO payments VALUES ('east', 5)",
            &["read --topic payments", "write --topic payments"],
        ),
        (
            &create,
            &[
                "read,write --topic _flow-jobs",
                "write --topic revenue",
                "create --topic revenue",
            ],
        ),
        ("SHOW JOBS", &["read --topic _flow-status"]),
        (
            regroup,
            &[
                "delete --topic revenue",
                "write --topic _flow-status",
                "delete --topic _flow-revenue-changelog",
                "delete --group thalweg-flow-revenue",
                "write --transactional-id thalweg-flow-revenue",
            ],
        ),
        ("SELECT * FROM revenue", &["read --topic revenue"]),
    ];
    for (sql, acls) in steps {
        for acl in acls {
            let (response, resource) = (run(sql), acl.rsplit(' ').next().unwrap());
            let last = response.trim_end().lines().last().unwrap();
            assert!(
                last.starts_with(r#"{"error":"#) && last.contains(resource),
                "{sql} without {acl}: {response}"
            );
            allow(acl);
        }
        let response = run(sql);
        assert!(response.contains(r#"{"done":"#), "{sql}: {response}");
    }
    cluster.becomes("SELECT * FROM revenue", "1005\n");
    assert!(run("CREATE TABLE mine (n INT); SELECT * FROM mine").contains("does not exist"));
}

#[test]
fn a_job_needs_the_users_acls_however_it_names_the_cluster() {
    let (cluster, other) = (Cluster::start(ACLS), Broker::start());
    let admin = |line: &str| cluster.broker.admin(line);
    admin("acl allow alice read,write --topic _flow-jobs");
    admin("acl allow alice read --topic _flow-queries");
    let put = |sql: &str| {
        cluster.request(
            true,
            "PUT",
            "jobs/job",
            &json!({"sql": sql, "dry_run": true}),
        )
    };
    let script = |servers: &str, topic: &str, insert: &str| {
        format!(
            "CREATE TABLE t (n INT) WITH ('connector' = 'kafka', {topic}, 'format' = 'json',
                'properties.bootstrap.servers' = '{servers}', 'scan.startup.mode' = 'earliest-offset');
            CREATE TABLE void (n INT) WITH ('connector' = 'blackhole'); INSERT INTO {insert}"
        )
    };
    let (read, write) = ("void SELECT * FROM t", "t VALUES (1)");
    let own = cluster.broker.address.clone();
    let alias = own.replace("127.0.0.1", "localhost");
    assert_ne!(alias, own);
    let connector = |kind: &str, topics: &str| {
        format!(
            "apiVersion: 0.1.0\nmeta:\n  name: job\n  type: {kind}\n  {topics}\nhttp:\n  endpoint: http://{}/\n",
            cluster.http
        )
    };

    for (sql, right, topic) in [
        (script(&own, "'topic' = 'a'", read), "READ", "a"),
        (script(&own, "'topic' = 'b'", write), "WRITE", "b"),
        (script(&alias, "'topic' = 'c'", write), "WRITE", "c"),
        (connector("http-sink", "topic: d"), "READ", "d"),
        (connector("http-source", "topic: e"), "WRITE", "e"),
        (
            connector("http-sink", "topic: d\n  dead-letter-topic: f"),
            "WRITE",
            "f",
        ),
    ] {
        admin(&format!("topic create {topic}"));
        let response = put(&sql);
        assert!(
            response.contains(&format!("needs {right} on topic '{topic}'")),
            "{sql}: {response}"
        );
        admin(&format!(
            "acl allow alice {} --topic {topic}",
            right.to_lowercase()
        ));
        assert!(put(&sql).contains("would be deployed"), "{sql}");
    }

    // The check itself must not send a file of the worker to the servers of a table.
    let token = "'topic' = 'a', 'properties.sasl.oauthbearer.token.endpoint.url' = 'file:/proc/self/environ'";
    let response = put(&script(&other.address, token, read));
    assert!(response.contains("credentials of the worker"), "{response}");

    let pattern = script(&own, "'topic-pattern' = 'team-.*'", read);
    assert!(put(&pattern).contains("needs READ on topic 'team-*'"));
    admin("acl allow alice read --topic team- --prefix");
    assert!(put(&pattern).contains("would be deployed"));
    admin("topic create team-pay");
    admin("acl deny alice read --topic team-pay");
    assert!(put(&pattern).contains("needs READ on topic 'team-pay'"));

    let elsewhere = script(&other.address, "'topic' = 'team-pay'", write);
    assert!(put(&elsewhere).contains("would be deployed"));
}

#[test]
fn statements_that_grow_exponentially_are_refused() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let doubled = |step: &str, count: usize| {
        let steps =
            (0..count).map(|n| format!("a{} AS ({})", n + 1, step.replace('@', &format!("a{n}"))));
        let steps = Vec::from_iter(steps).join(", ");
        format!(
            "WITH a0 AS (SELECT cents FROM payments), {steps} SELECT sum(cents) AS total FROM a{count}"
        )
    };
    for (step, total) in [
        (
            "SELECT cents FROM @ UNION ALL SELECT cents FROM @",
            "8000\n",
        ),
        (
            "SELECT x.cents FROM @ x JOIN @ y ON x.cents = y.cents",
            "1000\n",
        ),
        (
            "SELECT cents FROM @ WHERE cents IN (SELECT cents FROM @)",
            "1000\n",
        ),
    ] {
        let query = doubled(step, 40);
        for sql in [format!("CREATE TABLE large AS {query}"), query] {
            let response = cluster.console(&sql);
            assert!(
                response.contains("the query is too large"),
                "{sql}: {response}"
            );
        }
        cluster.becomes(&doubled(step, 3), total);
    }

    let sums = "SELECT cents + cents AS cents FROM @";
    let rows = doubled("SELECT ROW(cents, cents) AS cents FROM @", 40).replace("sum(", "count(");
    for sql in [
        format!("CREATE TABLE large AS {rows}"),
        rows,
        doubled(sums, 40) + " WHERE cents > 0",
    ] {
        let response = cluster.console(&sql);
        assert!(
            response.contains("the query is too large"),
            "{sql}: {response}"
        );
    }
    cluster.becomes(&(doubled(sums, 3) + " WHERE cents > 0"), "8000\n");
}

#[test]
fn a_change_is_planned_before_it_is_deployed_and_drops_no_state_unasked() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let put = |body: Value| cluster.request(false, "PUT", "jobs/job", &body);
    let first = format!("CREATE TABLE {REVENUE}; CREATE TABLE n AS SELECT count(*) FROM payments");
    assert_eq!(put(json!({"sql": first})), "");
    let rows = "SELECT * FROM revenue ORDER BY shop";
    cluster.becomes(rows, "north|700\nsouth|300\n");

    let second = format!("CREATE TABLE {}", REVENUE.replace("sum", "count"));
    let text = put(json!({"sql": second, "replace": true, "dry_run": true}));
    let plan: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(plan["requires"], json!(["allow-drop"]), "{text}");
    assert!(
        text.contains("\"rebuild ") && text.contains("\"drop "),
        "{text}"
    );
    assert!(put(json!({"sql": second, "replace": true})).contains("cannot be changed"));
    cluster
        .psql("INSERT INTO payments VALUES ('south', 1)")
        .succeeds();
    cluster.becomes(rows, "north|700\nsouth|301\n");

    assert_eq!(
        put(json!({"sql": second, "replace": true, "accept": plan["requires"]})),
        ""
    );
    cluster.becomes(rows, "north|2\nsouth|2\n");
}

/// Returns the worker's response to a request, and allows all that it asks for.
fn ask(broker: &Broker, request: &Value) -> String {
    let mut tunnel = None;
    wait_until("a worker responds", || {
        let pool = thalweg_client::Pool::default();
        let connecting = Tunnel::connect(Arc::clone(&broker.client), &pool);
        tunnel = broker.runtime.block_on(connecting).ok();
        tunnel.is_some()
    });
    let (mut tunnel, mut response) = (tunnel.unwrap(), Vec::new());
    broker.runtime.block_on(async {
        tunnel.send(request.to_string().into_bytes()).await.unwrap();
        while let Some(line) = tunnel.receive().await.unwrap() {
            if line.starts_with(br#"{"authorize":"#) {
                tunnel.send(br#""allowed""#.to_vec()).await.unwrap();
            }
            response.extend(line);
        }
    });
    String::from_utf8(response).unwrap()
}

#[test]
fn the_requests_of_a_broker_of_0_6_0_are_served_and_those_of_0_4_0_refused() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let ask = |kind: &str, sql: &str, extensions: Option<Value>| {
        let mut fields =
            json!({"sql": sql, "zone": "UTC", "name": "job", "readable": ["payments"]});
        if let Some(extensions) = extensions {
            fields["extensions"] = extensions;
        }
        let response = ask(&cluster.broker, &json!({kind: fields}));
        Vec::from_iter(response.lines().map(|it| it.parse::<Value>().unwrap()))
    };
    let (insert, script) = (
        "INSERT INTO payments VALUES ('south', 1)",
        format!("CREATE TABLE {REVENUE}"),
    );
    for (kind, sql) in [("query", insert), ("plan", &script), ("check", &script)] {
        let refusal = ask(kind, sql, None)[0]["error"]["message"].to_string();
        assert!(refusal.contains("upgrade the brokers if they are older than 0.6.0"));
    }

    let lines = ask(
        "query",
        insert,
        Some(json!({"authorizes": true, "user": null})),
    );
    assert_eq!(lines[0]["authorize"]["needs"], json!([[4, 2, "payments"]]));
    assert_eq!(
        lines[1..],
        [
            json!({"completed": "INSERT 0 1"}),
            json!({"done": {"truncated": false}})
        ]
    );
    let extensions =
        json!({"authorizes": true, "plans": true, "dry_run": false, "accept": [], "user": null});
    let lines = ask("plan", &script, Some(extensions));
    assert_eq!(lines[0]["authorize"]["action"], "DeployJob");
    assert_eq!(lines[1]["plan"]["requires"], json!([]));
    assert_eq!(lines[1]["deployment"]["script"]["text"], script);
    assert_eq!(
        lines[2..],
        [json!({"checked": {"exists": false, "zone": "UTC", "is_paused": false}})]
    );

    // The refused insertion has written nothing.
    assert_eq!(
        cluster.request(false, "PUT", "jobs/job", &json!({"sql": script})),
        ""
    );
    cluster.becomes(
        "SELECT * FROM revenue ORDER BY shop",
        "north|700\nsouth|301\n",
    );
}

#[cfg(feature = "iceberg")]
#[test]
fn a_job_of_the_console_declares_its_iceberg_table_as_advised() {
    let cluster = Cluster::start("");
    let catalog = "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'hadoop', 'warehouse' = 'lake');";
    let declared = format!("{catalog} CREATE TABLE IF NOT EXISTS lake.db.t (n INT);");
    cluster.workspace.write(
        "fill.sql",
        format!("{declared} INSERT INTO lake.db.t VALUES (7)"),
    );
    cluster.flow("run fill.sql").succeeds();
    let put = |tables: &str| {
        let sql = format!("{tables} CREATE TABLE r AS SELECT n FROM lake.db.t");
        cluster.request(false, "PUT", "jobs/job", &json!({"sql": sql}))
    };
    let refusal = put(catalog);
    assert!(refusal.contains("declare the table"), "{refusal}");
    assert_eq!(put(&declared), "");
    cluster.becomes("SELECT * FROM r", "7\n");
}
