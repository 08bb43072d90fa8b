//! The query listeners, with psql, psycopg and Polars.

use std::net::TcpListener;

use crate::broker::{Broker, batches, record};
use crate::harness::{Process, Workspace, wait_until};
use crate::tools;
use crate::totals::{Totals, script};

pub(crate) fn url(server: &Process, scheme: &str) -> String {
    let find = || {
        server
            .stderr()
            .split_whitespace()
            .find(|word| word.starts_with(&format!("{scheme}://")))
            .map(str::to_owned)
    };
    wait_until("the listener is open", || find().is_some());
    find().unwrap()
}

pub(crate) fn psql(url: &str, sql: &str) -> Process {
    Process::spawn(
        tools::psql()
            .args(["-XAtw", url, "-c", sql])
            .env("LC_ALL", "C.UTF-8"),
    )
}

/// Runs one function of `query_clients.py`.
pub(crate) fn python(arguments: &[&str]) {
    Process::spawn(
        tools::python()
            .arg("tests/process/query_clients.py")
            .args(arguments)
            .env("no_proxy", "*"),
    )
    .succeeds();
}

#[test]
fn psql_follows_a_running_job_and_cannot_write() {
    let broker = Broker::start();
    let (workspace, mut totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let job = workspace.run();
    let url = url(&job, "postgresql");
    for expected in ["2|26\n", "4|132\n"] {
        totals.feed(&broker, 40);
        totals.verify(&broker);
        assert_eq!(
            psql(&url, "SELECT n, total FROM totals WHERE k = '3'").succeeds(),
            expected
        );
    }
    for (sql, expected) in [
        (
            r"\dt",
            "public|totals|table|thalweg\ntopics|events|table|thalweg\n",
        ),
        (r"\di", "public|totals_pkey|index|thalweg|totals\n"),
        (r"\l+", "thalweg|thalweg|UTF8|C|C||libc|||pg_default|\n"),
        (r"\l", "thalweg|thalweg|UTF8|C|C||libc|\n"),
        (r"\copy (SELECT k, NULL, 'a,b' FROM totals WHERE k = '3') TO STDOUT CSV", "3,,\"a,b\"\n"),
        (r"\dn", "public|thalweg\ntopics|thalweg\n"),
        (
            r"\d totals",
            "k|text||not null|\nn|bigint|||\ntotal|bigint|||\n",
        ),
        (
            "SELECT column_name FROM information_schema.columns WHERE table_schema = 'public'",
            "k\nn\ntotal\n",
        ),
        // How asyncpg resets a pooled connection.
        (
            "SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL;",
            "\nCLOSE CURSOR ALL\nUNLISTEN\nRESET\n",
        ),
        // What JDBC's DatabaseMetaData reads.
        (
            "SELECT attname, typname, description, pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_class c
                JOIN pg_catalog.pg_attribute ON attrelid = c.oid JOIN pg_catalog.pg_type t ON atttypid = t.oid
                LEFT JOIN pg_catalog.pg_attrdef ON adrelid = c.oid
                LEFT JOIN pg_catalog.pg_description ON objoid = c.oid AND classoid = 'pg_class'::regclass
                JOIN pg_catalog.pg_namespace n ON relnamespace = n.oid WHERE nspname = 'public' AND relkind = 'r' ORDER BY attnum",
            "k|text||\nn|int8||\ntotal|int8||\n",
        ),
        (
            "SELECT rolname, relacl, current_setting('default_transaction_isolation') FROM pg_catalog.pg_class
                JOIN pg_catalog.pg_roles r ON relowner = r.oid WHERE relname = 'events'",
            "thalweg|{thalweg=r/thalweg}|read committed\n",
        ),
        // SQLAlchemy and JDBC look types up so.
        (
            "SELECT DISTINCT (SELECT y.typname FROM pg_catalog.pg_type y WHERE y.oid = a.atttypid)
                FROM pg_catalog.pg_attribute a WHERE attname = 'total'",
            "int8\n",
        ),
        (
            "SELECT datname, (current_schemas(true))[2] FROM pg_catalog.pg_database WHERE datallowconn",
            "thalweg|public\n",
        ),
        (
            "BEGIN; SET application_name = 'x'; SHOW application_name; COMMIT",
            "BEGIN\nSET\nx\nCOMMIT\n",
        ),
    ] {
        assert_eq!(psql(&url, sql).succeeds(), expected, "{sql}");
    }
    for (sql, message) in [
        ("COPY totals TO 'out.csv'", "COPY is not supported"),
        (
            "EXPLAIN ANALYZE INSERT INTO totals SELECT * FROM totals",
            "EXPLAIN is not supported",
        ),
        ("SELECT * INTO other FROM totals", "SELECT INTO"),
        (
            "CREATE EXTERNAL TABLE f (a TEXT) STORED AS TEXTFILE LOCATION 'job.sql'",
            "CREATE EXTERNAL TABLE is not supported",
        ),
        (&broker.table("t", "v INT", ""), "without a connector"),
        ("DELETE FROM totals", "read-only"),
        ("SELECT * FROM 'job.sql'", "does not exist"),
        ("SET datafusion.runtime.memory_limit = '9G'", "no setting"),
        (&format!("SELECT 1{}", "+1".repeat(9000)), "nested"),
        ("SET statement_timeout = 'soon'", "soon"),
    ] {
        psql(&url, sql).fails_with(message);
    }
    job.stops();
    assert_eq!(
        std::fs::read_dir(workspace.path("")).unwrap().count(),
        2,
        "only the script and the state remain"
    );
}

#[test]
fn psycopg_and_polars_read_every_type_from_a_worker() {
    let broker = Broker::start();
    let columns = "k STRING, b BOOLEAN, i INT, f DOUBLE, d DECIMAL(38, 2), y BYTES, dt DATE, t TIME, ts TIMESTAMP(3), tz TIMESTAMP_LTZ(3), a ARRAY<STRING>, r ROW<n INT>, m MAP<STRING, INT>";
    let insert = r#"INSERT INTO things SELECT 'é', TRUE, 7, 0.5e0, -123456789012345678901234567890000000.05, x'00ff', DATE '1999-12-31', TIME '01:02:03',
        TIMESTAMP '2024-02-29 10:00:00.123', TO_TIMESTAMP_LTZ(1000, 3), ARRAY['a, "b"', NULL], ROW(1), MAP['x', 2];"#;
    let workspace = Workspace::new(&(broker.upsert_table("things", columns, "") + insert));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    flow("deploy job.sql").succeeds();
    let worker = flow("worker");
    wait_until("the job has committed", || {
        !broker.values("things").is_empty()
    });
    python(&["postgres", &url(&worker, "postgresql")]);
    python(&["catalogs", &url(&worker, "postgresql")]);
    python(&["time_zones", &url(&worker, "postgresql")]);
    python(&["protocol", &url(&worker, "postgresql")]);
    python(&["arrow", &url(&worker, "http")]);
}

#[test]
fn a_limit_ends_before_a_record_that_widens_its_column() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    broker.create("t", 1);
    broker.send(batches(
        "t",
        0,
        (0..9000).map(|offset| {
            record(if offset == 6000 {
                r#"{"v":0.5}"#
            } else {
                r#"{"v":1}"#
            })
        }),
    ));
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    assert_eq!(
        psql(&url, "SELECT v FROM t WHERE v > 0 LIMIT 1").succeeds(),
        "1\n"
    );
    psql(&url, "SELECT v FROM t").fails_with("offset 6000: field `v`");
    assert_eq!(
        psql(&url, "SELECT v FROM t").succeeds().lines().nth(6000),
        Some("0.5")
    );
    // Without rows so far, a query starts over by itself.
    workspace.write("job.sql", "SELECT SUM(v) AS s FROM t");
    assert_eq!(
        workspace
            .flow(&format!("sql -f job.sql -o csv -b {}", broker.address))
            .succeeds(),
        "s\n8999.5\n"
    );
    broker.delete("t");
    wait_until("the topic is gone", || {
        psql(&url, "SHOW TABLES").succeeds().is_empty()
    });
    broker.produce("t", &[r#"{"v":2}"#]);
    assert_eq!(psql(&url, "SELECT SUM(v) FROM t").succeeds(), "2\n");
}

#[test]
fn numbers_outside_the_sample_or_not_finite_keep_their_order() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    broker.create("t", 1);
    let value = |id| match id {
        3000 => r#"{"a":9,"b":{"c":9},"s":"9","x":NaN}"#,
        3001 => r#"{"a":100,"b":{"c":100},"s":"100","x":-Infinity}"#,
        _ => r#"{"a":null,"b":{"c":null},"s":null,"x":1}"#,
    };
    let send =
        |ids: std::ops::Range<i32>| broker.send(batches("t", 0, ids.map(|it| record(value(it)))));
    let flow = |command: &str, statement: &str| {
        workspace.write("job.sql", statement);
        workspace.flow(&format!("{command} -b {}", broker.address))
    };
    let view = |result: &str| {
        let input = "t /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
        flow(
            "run job.sql",
            &format!("CREATE TABLE v AS SELECT {result} FROM {input}"),
        )
    };
    send(0..3000);
    let refusal = "field `a` of topic 't' had only NULLs";
    view("max(a) AS a").fails_with(refusal);
    view("array_agg(x ORDER BY a) AS a").fails_with(refusal);
    view("count(*) FILTER (WHERE (b).c > '5') AS n").fails_with("field `b.c` of topic 't'");
    let streamed = "SELECT max(a) FROM t /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
    flow("sql -f job.sql", streamed).fails_with(refusal);
    let declared = "CREATE TABLE d (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '1')";
    let joined = format!("{declared}; CREATE TABLE j AS SELECT max(a) AS a FROM t, d");
    flow("run job.sql --name j", &joined).fails_with(refusal);
    flow("sql -f job.sql", &format!("{declared}; {streamed}, d")).fails_with(refusal);
    let bounded = "/*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
    for declaration in [
        format!("{declared}; CREATE TEMPORARY VIEW s AS SELECT a FROM t {bounded}, d"),
        "CREATE TEMPORARY VIEW s AS SELECT a FROM t".to_owned(),
        "CREATE TABLE s WITH ('scan.bounded.mode' = 'latest-offset') LIKE t".to_owned(),
    ] {
        let script = format!("{declaration}; SELECT max(a) FROM s");
        flow("sql -f job.sql", &script).fails_with(refusal);
    }
    // Neither a cast nor a declared type is a guess.
    let own = "CREATE TABLE own (a STRING, x DOUBLE) WITH ('connector' = 'kafka', 'topic' = 't',
        'format' = 'json', 'scan.bounded.mode' = 'latest-offset')";
    let copy = "CREATE TABLE copy (y AS CAST(a AS VARCHAR)) LIKE t";
    for (field, tables) in [
        ("CAST(a AS VARCHAR)", format!("t {bounded}")),
        ("(b).c::text", format!("t {bounded}")),
        ("z::varchar", format!("(SELECT a AS z FROM t {bounded}) s")),
        ("y", format!("copy {bounded}")),
        ("CAST(a AS VARCHAR)", format!("t {bounded}, d")),
        (
            "own.a",
            format!("own, (SELECT count(a) FROM t {bounded}) n"),
        ),
    ] {
        let query = format!("SELECT coalesce(max({field}), 'none') AS a FROM {tables}");
        let script = format!("{declared}; {own}; {copy}; {query}");
        let found = flow("sql -f job.sql -o csv", &script).succeeds();
        assert!(found.ends_with("none\n"), "{query}: {found}");
    }
    let casts = "max(CAST(a AS BIGINT)) AS a, max(CAST(s AS VARCHAR)) AS s";
    view(casts).succeeds();
    let unordered = "CREATE TABLE u AS SELECT string_agg(s, ',' ORDER BY x) AS s
        FROM t /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
    flow("run job.sql --name u", unordered).succeeds();
    send(3000..6000);
    view(casts).succeeds();
    // The job keeps the type through an edit.
    view("max(a) AS a, max(CAST(s AS VARCHAR)) AS s").fails_with(refusal);
    let all = flow("sql -f job.sql -o csv", "SELECT _offset, a FROM t").succeeds();
    assert_eq!(all.lines().nth(3002), Some("3001,100"));

    // The same holds for the rows in Debezium's events.
    broker.create("d", 1);
    let events = Vec::from_iter((0..6000).map(|it| {
        let after = value(it).replace("NaN", "0").replace("-Infinity", "0");
        format!(r#"{{"before":null,"after":{after},"op":"c","source":{{}}}}"#)
    }));
    broker.send(batches("d", 0, events[..3000].iter().map(|it| record(it))));
    flow(
        "run job.sql --name w",
        "CREATE TABLE w AS SELECT max(a) AS a FROM typed.d",
    )
    .fails_with("field `a` of topic 'd'");
    broker.send(batches("d", 0, events[3000..].iter().map(|it| record(it))));

    for (query, expected) in [
        ("SELECT a || '/' || s AS r FROM v", "100/9"),
        ("SELECT max(a) AS r FROM t", "100"),
        ("SELECT max(a) AS r FROM typed.d", "100"),
        ("SELECT count(s) AS r FROM t WHERE a > '50'", "1"),
        ("SELECT min((b).c) AS r FROM t", "9"),
        ("SELECT max(s) AS r FROM t", "9"),
        ("SELECT s AS r FROM t ORDER BY x LIMIT 1", "100"),
        ("SELECT s AS r FROM t WHERE x > 1", "9"),
    ] {
        let found = flow("sql -f job.sql -o csv", query).succeeds();
        assert_eq!(found, format!("r\n{expected}\n"), "{query}");
    }
}

#[test]
fn a_query_that_has_returned_rows_never_compares_later_numbers_as_text() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    broker.create("t", 1);
    let padding = "x".repeat(300);
    let values = Vec::from_iter((0..22_000).map(|id| {
        let a = if id == 20_000 { "100" } else { "null" };
        format!(r#"{{"id":{id},"a":{a},"b":{{"c":{a},"d":"x"}},"p":"{padding}"}}"#)
    }));
    for part in values.chunks(1000) {
        broker.send(batches("t", 0, part.iter().map(|it| record(it))));
    }
    let query = |sql: &str| {
        workspace.write("query.sql", sql);
        workspace.flow(&format!("sql -f query.sql -o csv -b {}", broker.address))
    };
    let filtered = |test: &str| format!("SELECT id FROM t WHERE id < 10000 OR {test}");
    for (sql, field) in [
        (filtered("a > '5'"), "a"),
        (filtered("(b).c > '5'"), "b.c"),
        (filtered("greatest(a, '5') <> '5'"), "a"),
        (
            "SELECT id FROM (SELECT id, b AS z FROM t) s WHERE id < 10000 OR (z).c > '5'".into(),
            "b.c",
        ),
        (
            "SELECT 1 FROM (SELECT id, p FROM t WHERE false UNION ALL SELECT id, a FROM t) s WHERE id < 10000 OR p > '5'".into(),
            "a",
        ),
    ] {
        query(&sql).fails_with(&format!("field `{field}` has numbers"));
    }
    for test in [
        "CAST(a AS BIGINT) > 5",
        "(b).c::double precision > 5",
        "a IS NOT NULL",
    ] {
        let rows = query(&filtered(test)).succeeds();
        assert!(rows.ends_with("\n9999\n20000\n"), "{test}");
    }
    for columns in ["*", "id, a AS z, a::text AS y, (b).c"] {
        let all = query(&format!("SELECT {columns} FROM t WHERE (b).d = 'x'")).succeeds();
        assert!(all.lines().nth(20_001).unwrap().starts_with("20000,100,"));
    }

    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let (url, sql) = (url(&server, "postgresql"), filtered("a > '5'"));
    psql(&url, &sql).fails_with("repeat the query in this session");
    assert!(psql(&url, &sql).succeeds().ends_with("\n9999\n20000\n"));
}

#[test]
fn the_newest_records_and_single_values_are_found_without_parsing_the_rest() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    broker.create("t", 2);
    // A query that parsed this record would fail, or start over with a wider type.
    let value = |id| match id {
        2500 => r#"{"id":2500,"v":"text"}"#.to_owned(),
        _ => format!(r#"{{"id":{id},"v":1}}"#),
    };
    let values = Vec::from_iter((0..5000).map(value));
    broker.send(batches("t", 0, values.iter().map(|it| record(it))));
    broker.send(batches("t", 1, values[..3].iter().map(|it| record(it))));
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    for (sql, expected) in [
        (
            "SELECT id, v + 1 FROM t ORDER BY _offset DESC LIMIT 2 OFFSET 1",
            "4998|2\n4997|2\n",
        ),
        ("SELECT _partition, v + 1 FROM t WHERE id = 2", "0|2\n1|2\n"),
        (
            "SELECT sum(v) FROM t WHERE id BETWEEN 2501 AND 2510",
            "10\n",
        ),
    ] {
        assert_eq!(psql(&url, sql).succeeds(), expected, "{sql}");
    }
}

#[test]
fn listeners_skip_taken_ports_and_enforce_tls_and_passwords() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    let serve = |options: &str| workspace.flow(&format!("serve -b {} {options}", broker.address));
    let certificate = workspace.certificate();
    let (tls, users) = (
        "--query-cert cert.pem --query-key key.pem",
        "--query-users users",
    );
    workspace.write("users", "\u{feff}# Analysts\r\nann = s3:c=r\r\n");
    serve(&format!("--postgres 0.0.0.0:0 {tls}")).fails_with("not a loopback address");
    serve(&format!("--arrow 0.0.0.0:0 {users}")).fails_with("not a loopback address");
    // No machine has this address, so the process gets as far as binding it.
    serve("--postgres 192.0.2.1:0").fails_with("not a loopback address");
    serve("--postgres 192.0.2.1:0 --query-unprotected").fails_with("cannot listen on 192.0.2.1");
    // The server takes the second port of the range, which another test must not have reserved.
    let first = thalweg_testkit::free_ports([0, 1]).unwrap();
    let taken = TcpListener::bind(("127.0.0.1", first)).unwrap();
    let address = taken.local_addr().unwrap();
    serve(&format!("--postgres {address}")).fails_with("cannot listen");
    let server = serve(&format!("--postgres {address}-{} {tls} {users}", first + 1));
    python(&[
        "secured",
        &url(&server, "postgresql"),
        &url(&server, "https"),
        &certificate,
    ]);
    for listener in ["PostgreSQL", "Arrow"] {
        let log = server.stderr();
        let mut failures = log.lines().filter(|line| line.contains(listener));
        assert!(failures.any(|line| line.contains(r#"login of user "bob" from 127.0.0.1"#)));
        assert!(!log.contains("s3:c=r"));
    }
}

#[test]
fn the_shell_edits_remembers_and_cancels_on_a_terminal() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    python(&[
        "terminal",
        env!("CARGO_BIN_EXE_thalweg-flow"),
        &broker.address,
        workspace.path("").to_str().unwrap(),
    ]);
}
