//! `UPDATE`, `DELETE`, `ADD COLUMN`, plain views and metadata columns, beyond what each entrance is
//! tested with.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::Producer;
use thalweg_client::tables::DEFINITION;

use super::{Cluster, PAYMENTS, REVENUE};
use crate::broker::{batches, record};
use crate::connectors::postgres::{Connection, Postgres};
use crate::harness::wait_until;
use crate::serving::{psql, url};

#[test]
fn an_update_keeps_the_values_that_it_does_not_set() {
    let cluster = Cluster::start("");
    let session = Connection::open(&cluster.postgres);
    for (name, format, digits) in [("a", "avro-confluent", 6), ("j", "json", 9)] {
        session.sql(&format!(
            r"CREATE TABLE {name} (p INT METADATA FROM 'partition' VIRTUAL, k TEXT, d DATE, n TINYINT, b BOOLEAN, f FLOAT, g DOUBLE, x DECIMAL(38, 10), y BYTES,
                t TIME(0), s TIMESTAMP({digits}), z TIMESTAMP_LTZ(3), l ARRAY<DECIMAL(4, 1)>, m MAP<STRING, INT>, r ROW<a INT, b ARRAY<STRING>>, PRIMARY KEY (d, k))
                WITH ('value.format' = '{format}', 'partitions' = '3');
            INSERT INTO {name} VALUES ('é', '1969-12-31', 1, true, 0.1, 1e300, 1234567890123456789012345678.0123456789, '\x00ff', '23:59:59',
                '1969-12-31 23:59:59.123456789', '2025-01-01 00:00:00.5+02', ARRAY[1.5, NULL], MAP['a', 1], ROW(1, ARRAY['x']));
            INSERT INTO {name} (k, d, n) VALUES ('', '2025-01-01', 1)"
        ));
        let all = format!("SELECT * FROM {name} ORDER BY k");
        let before = cluster.shell(&all).succeeds();
        let twice = format!(
            "UPDATE {name} SET n = n + 1, k = k; UPDATE {name} SET n = n - 1, b = b, f = f, g = g, x = x, y = y, t = t, z = z, l = l, m = m, r = r"
        );
        assert_eq!(cluster.psql(&twice).succeeds(), "UPDATE 2\nUPDATE 2\n");
        cluster
            .psql(&format!("UPDATE {name} SET n = 128"))
            .fails_with("column `n`");
        assert_eq!(cluster.shell(&all).succeeds(), before);
        assert_eq!(
            cluster
                .psql(&format!("DELETE FROM {name}; {all}"))
                .succeeds(),
            "DELETE 2\n"
        );
    }
}

#[test]
fn concurrent_updates_with_parameters_all_count() {
    let cluster = Cluster::start("");
    cluster.psql(&format!("{PAYMENTS}; CREATE TABLE t (id INT PRIMARY KEY, n BIGINT, last INT); INSERT INTO t VALUES (1, 0, 0)")).succeeds();
    let client = async |number: i32| {
        let url = format!("{}?user=any", cluster.postgres);
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls)
            .await
            .unwrap();
        tokio::spawn(connection);
        for _ in 0..3 {
            let update = "UPDATE t SET n = n + $1, last = $2 WHERE id = $3";
            assert_eq!(
                client
                    .execute(update, &[&2_i64, &number, &1_i32])
                    .await
                    .unwrap(),
                1
            );
        }
        let window = "SELECT count(*) FROM TUMBLE(TABLE payments, DESCRIPTOR(_timestamp), INTERVAL '1' DAY) WHERE shop = $1 GROUP BY window_start, window_end";
        assert_eq!(
            client
                .query_one(window, &[&"south"])
                .await
                .unwrap()
                .get::<_, i64>(0),
            1
        );
    };
    cluster
        .broker
        .runtime
        .block_on(futures::future::join_all((0..4).map(client)));
    assert_eq!(cluster.psql("SELECT n FROM t").succeeds(), "24\n");
}

#[test]
fn an_update_waits_for_acknowledged_rows_that_queries_do_not_see_yet() {
    let cluster = Cluster::start("num.partitions=1");
    let (runtime, client) = (&cluster.broker.runtime, Arc::clone(&cluster.broker.client));
    cluster
        .psql("CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH ('value.format' = 'json')")
        .succeeds();
    let opening = Producer::transactional(client, "other", Duration::from_secs(600));
    let mut producer = runtime.block_on(opening).unwrap();
    let mut row = record(r#"{"id":2,"n":0}"#);
    row.key = Some(br#"{"id":2}"#);
    runtime
        .block_on(producer.send(batches("t", 0, [row])))
        .unwrap();
    let mut row = record(r#"{"id":1,"n":1}"#);
    row.key = Some(br#"{"id":1}"#);
    cluster.broker.send(batches("t", 0, [row]));

    let update = cluster.psql("UPDATE t SET n = n + 1");
    for _ in 0..5 {
        assert_eq!(cluster.psql("SELECT * FROM t").succeeds(), "");
    }
    runtime.block_on(producer.abort()).unwrap();
    assert_eq!(update.succeeds(), "UPDATE 1\n");
    cluster.becomes("SELECT * FROM t", "1|2\n");
}

#[test]
fn psql_lists_views_and_their_readers_get_the_notices_of_their_tables() {
    let cluster = Cluster::start("");
    let query = "SELECT shop FROM revenue ORDER BY cents";
    cluster
        .psql(&format!(
            "{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}; CREATE VIEW shops AS {query}"
        ))
        .succeeds();
    for (sql, expected) in [
        (r"\dm", "public|revenue|materialized view|thalweg"),
        (r"\dv", "public|shops|view|thalweg"),
        (r"\dt", "public|payments|table|thalweg"),
        (r"\d+ shops", "shop|text||||plain|"),
        ("SELECT pg_get_viewdef('shops'::regclass, true)", query),
        (
            "SHOW CREATE VIEW shops",
            &format!(r#"CREATE VIEW "shops" ("shop") AS {query}"#),
        ),
    ] {
        assert_eq!(cluster.psql(sql).succeeds().trim(), expected);
    }
    cluster
        .psql("CREATE MATERIALIZED VIEW top AS SELECT shop FROM shops")
        .succeeds();
    cluster.psql("CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT shop, count(*) AS cents FROM top GROUP BY shop").fails_with("its own table");
    cluster.flow("pause revenue").succeeds();
    cluster.becomes_with_notice(
        "SELECT * FROM shops",
        "south\nnorth\n",
        "job 'revenue' is paused",
    );
}

#[test]
fn a_view_follows_metadata_and_gets_an_added_column_when_it_is_replaced() {
    let cluster = Cluster::start("num.partitions=1");
    let view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT _offset AS o, * FROM t";
    cluster
        .psql(&format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1), (2, 2); {view};
        ALTER TABLE t ADD note TEXT; UPDATE t SET note = 'x' WHERE id = 1"
    ))
        .succeeds();
    // The commit of the INSERT has the offset 2.
    cluster.becomes("SELECT * FROM v ORDER BY id", "3|1|1\n1|2|2\n");
    cluster.psql(view).succeeds();
    for from in ["v", "(SELECT _offset AS o, * FROM t) q"] {
        cluster.becomes(
            &format!("SELECT * FROM {from} ORDER BY id"),
            "3|1|1|x\n1|2|2|\n",
        );
    }
}

#[test]
fn the_metadata_of_a_captured_row_is_that_of_its_last_event() {
    let cluster = Cluster::start("");
    let send = |id: i32, op: &str, v: i32| {
        let key = format!(r#"{{"id":{id}}}"#);
        let value = format!(r#"{{"op":"{op}","before":null,"after":{{"id":{id},"v":{v}}}}}"#);
        let mut event = record(&value);
        event.key = Some(key.as_bytes());
        cluster.broker.send(batches("t", 0, [event]));
    };
    cluster.broker.create("t", 1);
    send(1, "c", 1);
    send(2, "c", 2);
    let query = "SELECT sum(_offset) AS o, sum(v) AS v FROM t";
    cluster
        .psql(&format!("CREATE MATERIALIZED VIEW m AS {query}"))
        .succeeds();
    send(2, "u", 5);
    cluster.becomes(&format!("{query}; SELECT * FROM m"), "2|6\n2|6\n");
}

#[test]
fn a_job_reads_the_current_rows_through_a_plain_view() {
    let cluster = Cluster::start("");
    cluster.broker.create("t", 1);
    for (op, v) in [("c", 1), ("u", 5)] {
        let value = format!(r#"{{"op":"{op}","before":null,"after":{{"id":1,"v":{v}}}}}"#);
        let mut event = record(&value);
        event.key = Some(br#"{"id":1}"#);
        cluster.broker.send(batches("t", 0, [event]));
    }
    cluster.psql("CREATE VIEW whole AS SELECT * FROM t; CREATE VIEW counted AS SELECT count(*) AS n FROM t").succeeds();
    let create = |query: &str| cluster.psql(&format!("CREATE MATERIALIZED VIEW m AS {query}"));
    let sum = "SELECT sum(v) AS total FROM whole";
    assert_eq!(
        cluster.psql("SELECT n, v FROM counted, t").succeeds(),
        "1|5\n"
    );
    let script = format!("CREATE VIEW whole AS SELECT * FROM t; CREATE TABLE own AS {sum}");
    cluster.shell(&script).succeeds();
    cluster.becomes("SELECT * FROM own", "5\n");
    create(sum).succeeds();
    cluster.becomes("SELECT * FROM m", "5\n");
}

#[test]
fn the_updates_of_three_processes_all_count() {
    let cluster = Cluster::start("num.partitions=2");
    cluster.psql("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (4, 0)").succeeds();
    let [other, third] = [(); 2].map(|()| cluster.flow("serve --postgres-writes on"));
    let updates = "UPDATE t SET n = n + 1 WHERE id > 1;".repeat(4);
    let clients = [
        psql(&url(&other, "postgresql"), &updates),
        cluster.psql(&updates),
        psql(&url(&third, "postgresql"), &updates),
    ];
    for client in clients {
        assert_eq!(client.succeeds(), "UPDATE 3\n".repeat(4));
    }
    cluster.becomes("SELECT n FROM t ORDER BY id", "0\n12\n12\n12\n");
}

#[test]
fn tables_and_plain_views_have_the_values_of_postgresql_or_refuse() {
    let (cluster, server) = (Cluster::start(""), Postgres::start("SELECT 1"));
    let (ours, theirs) = (
        Connection::open(&cluster.postgres),
        server.connect("postgres"),
    );
    let views = "SELECT * FROM unmatched UNION ALL SELECT * FROM joined UNION ALL SELECT * FROM kinds UNION ALL SELECT * FROM late";
    let script = format!("CREATE TABLE a (id INT PRIMARY KEY, k INT, s VARCHAR(3), n NUMERIC, z TIMESTAMPTZ(3), t TIME(3))
        CREATE TABLE b (r INT)
        INSERT INTO a VALUES (1, 1, 'é     ', 1.5, '2025-01-01 20:00:00.9996+00', '10:00:00.25'::time), (2, 2, 'b', 20, '2025-01-01 10:00+00', NULL)
        INSERT INTO b VALUES (1)
        CREATE VIEW unmatched AS SELECT id FROM a WHERE NOT EXISTS (SELECT 1 FROM b WHERE r = k)
        CREATE VIEW joined AS SELECT k + 10 AS id FROM a JOIN b ON r = id
        CREATE VIEW kinds AS SELECT count(*) + 20 AS id FROM (SELECT DISTINCT * FROM b) d
        SET TIME ZONE 'Asia/Tokyo'
        CREATE VIEW late AS SELECT id + 30 AS id FROM a WHERE z > '2025-01-02' AND z::date <= DATE '2025-01-02' AND z - interval '1 second' IN (SELECT z FROM a UNION SELECT '2025-01-02 05:00') AND z IN (SELECT g FROM generate_series(TIMESTAMPTZ '2025-01-02 05:00:01', '2025-01-03', '1 day') g)
        SET TIME ZONE 'UTC'
        ALTER TABLE b ADD k INT
        ALTER TABLE a ADD tags VARCHAR(2)[]
        INSERT INTO b VALUES (1, 1)
        {views} ORDER BY 1
        CREATE MATERIALIZED VIEW m AS {views}
        SELECT * FROM m ORDER BY 1
        UPDATE a SET s = 'long'::varchar(3), t = date_trunc('milliseconds', z + interval '0.0015 seconds')::time WHERE id = 2
        SELECT s, z, t, trim_scale(n)::text, round(n / 3, 2) || '' FROM a ORDER BY id
        SELECT n, n * 3, ARRAY[n], (SELECT sum(n) FROM a) FROM a UNION ALL SELECT 1, 2, NULL, 3 ORDER BY 1
        CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n, coalesce(sum(k * 1.50) FILTER (WHERE k > 2), 0) AS fee FROM a
        SELECT n, round(fee, 2)::text, trim_scale(fee)::text FROM total
        CREATE TABLE c (n NUMERIC(30, 18), s TEXT PRIMARY KEY, f DOUBLE PRECISION)
        INSERT INTO c VALUES (3.3 / 3, regexp_substr('a1', '\\ya'), 1e-10 / 4e12), (-1, 1.50::text, 3.3 / 3)
        SELECT * FROM c ORDER BY n
        CREATE TABLE d (id INT PRIMARY KEY, n NUMERIC, fixed NUMERIC(38, 18))
        INSERT INTO d VALUES (1, CAST(0.1234567890123456789 AS NUMERIC(38, 18)), 0.1234567890123456789), (2, 1.5, 0)
        UPDATE d SET n = CAST(-0.1234567890123456789 AS NUMERIC(38, 18)), fixed = 0.9876543210987654321 WHERE id = 2
        SELECT * FROM d ORDER BY id
        INSERT INTO d VALUES (4, 1e-9 * 1e-9, 1e-12 * 1e-12), (5, CAST(1e-12 * 1e-12 AS NUMERIC(38, 18)) + 1, 0)
        UPDATE d SET n = n / 3, fixed = n * 1e-24 WHERE id = 1
        SELECT id, round(n, 18), fixed FROM d WHERE id IN (1, 4, 5) ORDER BY id
        INSERT INTO d VALUES (6, CAST(1e-12 * 1e-12 AS NUMERIC(38, 18)), round(1e-12 * 1e-12, 18) * 2), (7, 1e-12::float8 * 1e-12 * 1e12, 1e-12 * 1e-12 + 1)
        SELECT id, round(n, 18), fixed FROM d WHERE id > 5 ORDER BY id
        CREATE TABLE lists (id INT PRIMARY KEY, n NUMERIC[], fixed NUMERIC(38, 18)[])
        INSERT INTO lists VALUES (1, ARRAY[1.5, 1e-9 * 1e-9, NULL], ARRAY[1e-12 * 1e-12]), (2, ARRAY[2], NULL), (3, NULL, NULL)
        UPDATE lists SET n = ARRAY[n[1] * 2, CAST(1e-12 * 1e-12 AS NUMERIC(38, 18))], fixed = ARRAY[n[1] * 1e-24] WHERE id = 1
        UPDATE lists SET n = '{{2.5}}' WHERE id = 2
        UPDATE lists SET n = n, fixed = fixed
        SELECT id, round(n[1], 2), round(n[2], 2), fixed FROM lists ORDER BY id
        SELECT string_agg(s, ',' ORDER BY n) FROM a");
    for sql in script.lines() {
        assert_eq!(ours.sql(sql), theirs.sql(sql), "{sql}");
    }
    for (sql, cause) in [
        (
            "INSERT INTO a (id, s) VALUES (3, 'a'), (4, 'lo' || 'ng')",
            "too long",
        ),
        ("UPDATE a SET s = 'long'", "too long"),
        ("UPDATE a SET tags = ARRAY['abc']", "too long"),
        (
            "INSERT INTO a (id, t) VALUES (3, '10:00:00.0001')",
            "holds 3 places",
        ),
        (
            "UPDATE a SET t = (z + interval '0.0015 seconds')::time",
            "holds 3 places",
        ),
        (
            "INSERT INTO d VALUES (3, 0.1234567890123456789, 0)",
            "cast it to NUMERIC(38, 18)",
        ),
        (
            "INSERT INTO d VALUES (3, '1e-19'::numeric, 0)",
            "holds 18 places",
        ),
        (
            "UPDATE d SET n = -0.1234567890123456789",
            "cast it to NUMERIC(38, 18)",
        ),
        ("UPDATE d SET n = '1e-19'::numeric", "holds 18 places"),
        ("UPDATE d SET n = n * 1e-12 * 1e-12", "holds 18 places"),
        (
            "INSERT INTO d VALUES (3, 1e-12 * 1e-12, 0)",
            "holds 18 places",
        ),
        (
            "INSERT INTO d VALUES (3, (1e-15 / 3)::numeric, 0)",
            "holds 18 places",
        ),
        (
            "INSERT INTO d VALUES (3, 0, 1e-15 / 3e6 * 1e12)",
            "round() the step",
        ),
        (
            "INSERT INTO d VALUES (3, 0, (1e-12 * 1e-12)::numeric * 1e12)",
            "round() the step",
        ),
        (
            "INSERT INTO lists VALUES (4, ARRAY[1.5, 1e-12 * 1e-12], NULL)",
            "holds 18 places",
        ),
        (
            "INSERT INTO lists VALUES (4, ARRAY[1e-15 / 3]::numeric[], NULL)",
            "holds 18 places",
        ),
        (
            "UPDATE lists SET n = ARRAY[1, n[1] * 1e-24]",
            "holds 18 places",
        ),
        ("SELECT md5((id, k)::text) FROM a", "concat_ws"),
        ("SELECT n::text FROM a", "trim_scale"),
        ("SELECT '$' || fee FROM total", "trim_scale"),
        (
            "CREATE TABLE texts AS SELECT fee::text FROM total",
            "trim_scale",
        ),
        (
            "SELECT (n + 1)::text FROM a GROUP BY ROLLUP (n + 1)",
            "trim_scale",
        ),
        (
            "SELECT concat(x) FROM (SELECT avg(n) AS x FROM a) q",
            "trim_scale",
        ),
        (
            "SELECT array_to_string(array_agg(coalesce(n, 0)), ',') FROM a",
            "trim_scale",
        ),
        ("SELECT '$' || (SELECT max(n) FROM a)", "trim_scale"),
        (
            "CREATE TABLE texts AS SELECT array_agg(n)::text FROM a",
            "trim_scale",
        ),
    ] {
        cluster.psql(sql).fails_with(cause);
    }
    assert_eq!(ours.sql("SELECT count(*) FROM a"), "2");
    let job =
        "INSERT INTO c (n, s) SELECT avg(n), concat('job', NULL) FROM (VALUES (1), (2)) v (n)";
    cluster.workspace.write("constants.sql", job);
    cluster.flow("deploy constants.sql").succeeds();
    cluster.becomes("SELECT s FROM c WHERE n = 1.5", "job\n");
    let job = "CREATE TABLE drawn AS SELECT uuid() AS id, rand() AS r, CAST(2.7 AS INT) AS n";
    cluster.workspace.write("drawn.sql", job);
    cluster.flow("deploy drawn.sql").succeeds();
    cluster.becomes("SELECT length(id), r < 1, n FROM drawn", "36|t|3\n");
    let declaration = ours.sql("SHOW CREATE TABLE a");
    cluster
        .shell(&format!("{declaration}; EXPLAIN SELECT s FROM a"))
        .succeeds();
}

#[test]
fn a_view_that_cannot_be_stored_is_refused_and_works_as_a_temporary_one() {
    let cluster = Cluster::start("");
    let tables =
        "CREATE TABLE t (n INT); INSERT INTO t VALUES (1); CREATE VIEW v AS SELECT n FROM t";
    cluster.shell(tables).succeeds();
    let script = "CREATE VIEW v AS SELECT n + 1 AS n FROM t; SELECT * FROM v";
    cluster.shell(script).fails_with("CREATE TEMPORARY VIEW");
    let temporary = cluster.shell(&script.replace("VIEW", "TEMPORARY VIEW"));
    assert_eq!(temporary.succeeds().lines().last(), Some("2"));
    cluster
        .shell("DROP TABLE t")
        .fails_with("view `v` reads `t`");
    assert_eq!(cluster.psql("SELECT * FROM v").succeeds(), "1\n");
}

#[test]
fn the_definitions_of_three_processes_all_count_or_are_refused() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)")
        .succeeds();
    let others = [(); 2].map(|()| cluster.flow("serve --postgres-writes on"));
    let urls = [
        url(&others[0], "postgresql"),
        url(&others[1], "postgresql"),
        cluster.postgres.clone(),
    ];
    let at_once =
        |sql: &str| [0, 1, 2].map(|at| psql(&urls[at], &sql.replace('#', &at.to_string())));

    for client in
        at_once("ALTER TABLE t ADD a# INT; ALTER TABLE t ADD b# INT; ALTER TABLE t ADD c# INT")
    {
        client.succeeds();
    }
    // The definition that is stored with the topic, and the latest schema, have all columns too.
    let entries = cluster.broker.client.table_entries(Some("t"));
    let entries = cluster.broker.runtime.block_on(entries).unwrap();
    assert_eq!(entries["t"][DEFINITION].matches("nullable").count(), 10);
    for table in ["t", "topics.t"] {
        cluster.becomes(
            &format!("SELECT id, a0, a1, a2, b0, b1, b2, c0, c1, c2 FROM {table}"),
            "1|||||||||\n",
        );
    }

    let winners = |sql: &str| {
        let mut clients = at_once(sql);
        Vec::from_iter((0..3).filter(|at| clients[*at].exit_code() == Some(0)))
    };
    assert_eq!(winners("ALTER TABLE t ADD same INT").len(), 1);
    let created = winners("CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE id <> 1#");
    assert_eq!(created.len(), 1);
    let definition = cluster.psql("SHOW CREATE VIEW m").succeeds();
    assert!(
        definition.contains(&format!("<> 1{}", created[0])),
        "{definition}"
    );

    // While no worker starts its job, a statement waits, and another one overtakes it.
    let view =
        |start: &str, n: u8| format!("{start} MATERIALIZED VIEW o AS SELECT id, {n} AS n FROM t");
    cluster.worker.signal("STOP");
    let first = psql(&urls[0], &view("CREATE", 5));
    wait_until("the job is deployed", || {
        first.stderr().contains("deployed")
    });
    let second = psql(&urls[1], &view("CREATE OR REPLACE", 6));
    first.fails_with("repeat it with OR REPLACE");
    cluster.worker.signal("CONT");
    second.succeeds();
    cluster.becomes("SELECT * FROM o", "1|6\n");
    cluster.psql(&view("CREATE OR REPLACE", 5)).succeeds();
    cluster.becomes("SELECT * FROM o", "1|5\n");
}

#[test]
fn a_char_column_is_padded_and_compares_without_its_blanks() {
    let (cluster, server) = (
        Cluster::start("num.partitions=1"),
        Postgres::start("SELECT 1"),
    );
    let (ours, theirs) = (
        Connection::open(&cluster.postgres),
        server.connect("postgres"),
    );
    let agree = |sql: &str| assert_eq!(ours.sql(sql), theirs.sql(sql), "{sql}");
    let create = "CREATE TABLE t (k CHAR(3) PRIMARY KEY, c CHAR(5), n INT)";
    ours.sql(&format!("{create} WITH ('value.format' = 'json')"));
    theirs.sql(create);
    agree("INSERT INTO t VALUES ('a', 'paid', 1), ('b ', 'new   ', 2), ('a b', NULL, 4)");
    agree("ALTER TABLE t ADD one CHAR, ADD list CHAR(2)[]");
    agree("UPDATE t SET one = 'x ', list = ARRAY['y', NULL] WHERE c = 'new'");
    agree(
        "SELECT *, c LIKE 'paid' AS a, octet_length(c), concat(c, k), c || k AS b FROM t ORDER BY k",
    );
    agree(
        "SELECT data_type FROM information_schema.columns WHERE table_name = 't' AND column_name = 'c'",
    );

    // A producer does not pad its values.
    let mut row = record(r#"{"k":"p","c":"paid","n":8}"#);
    row.key = Some(br#"{"k":"p"}"#);
    cluster.broker.send(batches("t", 0, [row]));
    theirs.sql("INSERT INTO t VALUES ('p', 'paid', 8)");
    let queries = [
        "SELECT c::text AS a, sum(n) AS n FROM t GROUP BY c",
        "SELECT k::text AS a, n FROM t WHERE k = 'a' OR k = 'p ' OR c < 'paid'",
        "SELECT a.n AS a, b.n FROM t a JOIN t b USING (c)",
    ];
    for (at, query) in queries.iter().enumerate() {
        ours.sql(&format!("CREATE MATERIALIZED VIEW v{at} AS {query}"));
    }
    for change in [
        "SELECT 1",
        "UPDATE t SET n = n * 10, k = k WHERE k <> 'b'",
        "DELETE FROM t WHERE k = 'p'",
    ] {
        agree(change);
        for key in ["a", "p", "p  "] {
            agree(&format!(
                "SELECT n FROM t WHERE k = '{key}' ORDER BY n LIMIT 1"
            ));
        }
        for (at, query) in queries.iter().enumerate() {
            let query = format!("{query} ORDER BY 1, 2");
            agree(&query);
            cluster.becomes(
                &format!("SELECT * FROM v{at} ORDER BY 1, 2"),
                &(theirs.sql(&query) + "\n"),
            );
        }
    }

    agree("CREATE TABLE copies (n INT PRIMARY KEY, s TEXT, c CHAR(4), k CHAR(6))");
    let copy = "INSERT INTO copies SELECT n, c AS s, c, k FROM t";
    theirs.sql(copy);
    cluster.workspace.write("copy.sql", copy);
    cluster.flow("deploy copy.sql").succeeds();
    let all = "SELECT s, c, k, n FROM copies ORDER BY n";
    cluster.becomes(all, &(theirs.sql(all) + "\n"));
}
