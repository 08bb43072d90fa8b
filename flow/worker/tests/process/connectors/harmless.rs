//! A source does no harm to its database, which here is PostgreSQL 18.

use super::postgres::Postgres;
use super::rig::Rig;
use crate::harness::{Workspace, wait_until};

const OWN: &str =
    "SELECT (SELECT count(*) FROM pg_replication_slots), (SELECT count(*) FROM pg_publication)";

fn source(rig: &Rig, server: &Postgres, keys: &str) {
    let section = format!("postgres: {{url: '{}', {keys}}}", server.url("postgres"));
    rig.file("shop", ["postgres-source", "shop"], "", &section);
}

#[test]
fn all_problems_are_reported_before_a_table_is_published() {
    let rig = Rig::new();
    let server = Postgres::start_newest(
        "",
        "CREATE TABLE a (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) VIRTUAL); ALTER TABLE a REPLICA IDENTITY FULL;
        CREATE TABLE p (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) VIRTUAL) PARTITION BY HASH (id);
        CREATE TABLE p0 PARTITION OF p FOR VALUES WITH (MODULUS 1, REMAINDER 0); ALTER TABLE p0 REPLICA IDENTITY FULL;
        CREATE TABLE b (id int); INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)",
    );
    source(&rig, &server, "tables: [a, b, c, p]");
    let mut refused = rig.spawn("shop");
    assert_eq!(refused.exit_code(), Some(1));
    for problem in [
        "table a has REPLICA IDENTITY FULL",
        "table p0 has",
        "table b needs a primary key",
        "\"c\" does not exist",
    ] {
        assert!(refused.stderr().contains(problem), "{problem}");
    }
    let table = format!(
        "CREATE TABLE a (id INT PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'postgres-cdc', 'hostname' = '127.0.0.1', 'port' = '{}',
            'username' = 'postgres', 'password' = '', 'database-name' = 'postgres', 'schema-name' = 'public', 'table-name' = 'a');
        SELECT * FROM a",
        server.0.port
    );
    rig.workspace.write("job.sql", table);
    rig.spawn("job.sql").fails_with("virtual generated column");
    assert_eq!(server.sql(OWN), "0|0");
    server.sql("UPDATE a SET id = 2; DELETE FROM b");

    server.sql("ALTER TABLE a REPLICA IDENTITY DEFAULT");
    source(&rig, &server, "tables: [a]");
    let _source = rig.run("shop");
    server.sql("UPDATE a SET id = 3");
    assert!(rig.values("shop", 1)[0].contains(r#""after":{"id":2}"#));
}

#[test]
fn a_generated_column_that_comes_later_blocks_no_updates_for_long() {
    let rig = Rig::new();
    let server = Postgres::start_newest(
        "",
        "CREATE TABLE t (id int PRIMARY KEY, n int, kept int GENERATED ALWAYS AS (n + 1) STORED);
        ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1)",
    );
    source(&rig, &server, "tables: [t]");
    let running = rig.run("shop");
    rig.values("shop", 1);
    // pg_upgrade leaves the publication like this.
    server.sql("ALTER PUBLICATION thalweg_shop SET (publish_generated_columns = none)");
    server.shows("SELECT pubgencols FROM pg_publication", "s");
    server.sql("UPDATE t SET n = 2");

    server.sql("ALTER TABLE t ADD twice int GENERATED ALWAYS AS (n * 2)");
    running.fails_with("REPLICA IDENTITY DEFAULT");
    server.sql("UPDATE t SET n = 70");
    server.sql("ALTER TABLE t REPLICA IDENTITY DEFAULT");
    let _source = rig.run("shop");
    wait_until("the update that was not published arrives", || {
        rig.broker.values("shop").concat().contains(r#""n":70"#)
    });
}

#[test]
fn deleting_a_source_drops_its_slot_and_only_its_own_publication() {
    let rig = Rig::new();
    let server = Postgres::start_newest(
        "",
        "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION theirs FOR TABLE t",
    );
    let _worker = rig.flow("worker");
    let own_url = format!(
        "postgres: {{url: '{}', tables: [t]}}",
        server
            .url("postgres")
            .replace('@', ":${{ secrets.PASSWORD }}@")
    );
    for (keys, running) in [
        ("tables: [t]", "1|2"),
        ("publication: theirs", "1|1"),
        ("", "1|2"),
    ] {
        match keys {
            "" => rig.file("shop", ["postgres-source", "other"], "", &own_url),
            _ => source(&rig, &server, keys),
        }
        rig.flow("deploy shop.yaml").succeeds();
        server.shows(OWN, running);
        // This command lacks the secret, so it has to ask the worker.
        let printed = rig
            .workspace
            .flow(&format!("delete shop -b {} --yes", rig.broker.address))
            .succeeds();
        assert_eq!(printed, "job 'shop' deleted\n");
        assert_eq!(server.sql(OWN), "0|1");
    }
}

#[test]
fn an_excluded_column_never_reaches_the_topic() {
    let rig = Rig::new();
    let server = Postgres::start_newest(
        "",
        "CREATE TABLE users (id int PRIMARY KEY, password text, name text); ALTER TABLE users REPLICA IDENTITY FULL;
        CREATE TABLE admins (PRIMARY KEY (id)) INHERITS (users);
        INSERT INTO users VALUES (1, 'hidden', 'a'); INSERT INTO admins VALUES (2, 'hidden', 'b')",
    );
    for (column, cause) in [
        ("users.pasword", "no captured table has"),
        ("users.id", "is in the key"),
    ] {
        source(
            &rig,
            &server,
            &format!("tables: [users], exclude-columns: [{column}]"),
        );
        rig.flow("run shop.yaml --reset").fails_with(cause);
        assert_eq!(server.sql(OWN), "0|0");
    }
    source(
        &rig,
        &server,
        "tables: [users], exclude-columns: [public.users.password]",
    );
    let running = rig.flow("run shop.yaml --reset");
    rig.values("shop", 2);
    server.sql("UPDATE users SET password = 'hidden too', name = 'changed'");
    assert!(rig.values("shop", 4)[3].contains(r#""name":"changed"}"#));

    server.sql("ALTER TABLE users RENAME password TO secret; UPDATE users SET name = 'again'");
    running.fails_with("If it was renamed or dropped");
    let all = rig.broker.values("shop").concat();
    assert!(
        !all.contains("hidden") && !all.contains("password"),
        "{all}"
    );
}

#[test]
fn the_console_deletes_a_source_only_together_with_its_slot() {
    let (broker, address) = crate::registry::start("");
    let rig = Rig {
        broker,
        workspace: Workspace::new(""),
    };
    let mut server = Postgres::start_newest(
        "",
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)",
    );
    let _worker = rig.flow("worker");
    source(&rig, &server, "tables: [t]");
    rig.flow("deploy shop.yaml").succeeds();
    rig.values("shop", 1);
    rig.flow("pause shop").succeeds();
    let url = format!("http://{address}/api/v1/jobs/shop");
    let delete = || crate::http::request("DELETE", &url, &[crate::http::JSON], "").unwrap();

    server.0.kill();
    let (status, message) = delete();
    assert!(
        status == 503 && message.contains("was not deleted"),
        "{status} {message}"
    );
    server.restart();
    assert_eq!(server.sql(OWN), "1|1");
    assert_eq!(delete(), (204, String::new()));
    assert_eq!(server.sql(OWN), "0|0");
}

#[test]
fn a_source_with_transforms_starts_over_only_in_a_new_topic() {
    let rig = Rig::new();
    let server = Postgres::start_newest(
        "",
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)",
    );
    let section = format!(
        "postgres: {{url: '{}', tables: [t]}}\ntransforms: [{{uses: jq, with: {{filter: .after}}}}]",
        server.url("postgres")
    );
    rig.file("shop", ["postgres-source", "shop"], "", &section);
    let running = rig.run("shop");
    rig.values("shop", 2);
    running.stops();

    server.sql("DELETE FROM t WHERE id = 1");
    rig.flow("run shop.yaml --reset")
        .fails_with("delete the topic");
    assert_eq!(rig.broker.values("shop").len(), 2);
    rig.broker.delete("shop");
    let _source = rig.run("shop");
    assert_eq!(rig.values("shop", 1), [r#"{"id":2}"#]);
}
