//! Queries and views of captured values, beside the same statements in their PostgreSQL.

use super::Cluster;
use crate::broker::{batches, record};
use crate::connectors::postgres::{Connection, Postgres};
use crate::harness::wait_until;

const SCHEMA: &str = "CREATE EXTENSION citext;
CREATE TYPE urgency AS ENUM ('low', 'medium', 'high');
CREATE TABLE t (id int PRIMARY KEY, c char(6), d char(4), e urgency, m citext, i interval, s text, n numeric(20, 2), u numeric, f float8);
INSERT INTO t VALUES
  (1, 'paid', 'new', 'low', 'Ann', '1 day', 'paid', 4.19, 1.5, 1.5),
  (2, 'new', 'paid', 'high', 'ann', '24 hours', 'ann', 0.07, 0.001, 2),
  (3, 'paid', 'x', 'medium', 'Bob', '-1 mon 2 days -00:00:01.5', 'paid ', 12345.67, 300, 0.25),
  (4, 'x', 'x', 'high', 'al', '100 hours', 'x', -3, 7, -1),
  (5, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)";
const CAPTURED: &str = r#"WITH t AS (SELECT * FROM typed."shop.public.t")"#;

const QUERIES: &str = "
SELECT id, c, length(c), c || '!' AS a, concat(c, '!'), c LIKE 'paid' AS b, c ILIKE 'PAID' AS g, c = s AS h FROM t WHERE c = 'paid'
SELECT id, c IN ('x', 'new ') AS a, c > 'new' AS b, nullif(c, 'x'), CASE c WHEN 'new' THEN 1 END AS g FROM t
SELECT a.id, b.id AS other FROM t a JOIN t b ON a.c = b.d
SELECT count(*) FROM t GROUP BY coalesce(c, 'paid')
SELECT count(*) FROM (SELECT c FROM t UNION SELECT d FROM t) x
SELECT min(e) AS a, max(e) AS b, max(c) AS g, min(m) AS h, max(m) AS j, min(i) AS k, max(i) AS l FROM t
SELECT e, count(*) FROM t WHERE e > 'low' GROUP BY e HAVING max(e) BETWEEN 'medium' AND 'high'
SELECT id, e FROM t ORDER BY coalesce(e, 'low') DESC, id LIMIT 3
SELECT id, rank() OVER (ORDER BY e) AS a, rank() OVER (ORDER BY m) AS b, count(*) OVER (PARTITION BY i) AS g FROM t
SELECT id FROM t a WHERE EXISTS (SELECT 1 FROM t b WHERE b.c = a.c AND b.e > a.e) OR e >= (SELECT max(e) FROM t)
SELECT id, m = 'ANN' AS a, m = s AS b, m LIKE 'A%' AS g, m::text = 'ann' AS h, m < 'B' AS j FROM t
SELECT lower(m), count(*) FROM t GROUP BY m
SELECT count(DISTINCT m) AS a, count(DISTINCT i) AS b, count(DISTINCT e) AS g FROM t
SELECT count(*) FROM (SELECT DISTINCT m, i FROM t) x
SELECT a.id, b.id AS other FROM t a JOIN t b USING (m, i)
SELECT id FROM t WHERE m IN (SELECT m FROM t WHERE id = 2) AND c NOT IN (SELECT d FROM t WHERE id = 1)
SELECT id, i, i > '2 days' AS a, i = INTERVAL '1 day' AS b FROM t
SELECT id, greatest(e::text, 'j'), trim(c) AS a, position('a' IN c) AS b, m = 'ANN'::text AS g FROM t
SELECT id, (SELECT max(e) FROM t b WHERE b.m = a.m) AS x, (SELECT count(*) FROM t b WHERE b.c = a.d) AS y FROM t a
SELECT avg(n) AS a, avg(id) AS b, sum(n) / count(*) AS g, round(100 * avg(n), 3) AS h, coalesce(avg(n), sum(n)) AS j, sum(f) FROM t
SELECT id, n / 7 AS a, u * u - n AS b, round(u / 3, 9) AS g, round(n / sum(n) OVER (), 15) AS h FROM t
SELECT a.id FROM t a JOIN (SELECT sum(n) AS v FROM t GROUP BY id) b ON a.n / 1.0001 = b.v
SELECT id, exp(-u) > 0 AS a, 0 < u / 1e12 * (u / 1e12) AS b, u * 1e-12 * 1e-12 = 0.0 AS g FROM t
SELECT round(sum(n * exp(-u)), 9) AS a, round(max(1 / (1 + exp(-u))), 9) AS b FROM t WHERE exp(-u) < 2
SELECT id, round(100 / n, 6) FROM t";

/// Sorts the rows, and drops the zeros at the end of fractions, of which a view can have more.
fn comparable(rows: &str) -> Vec<String> {
    let cell = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    let row = |line: &str| Vec::from_iter(line.split('|').map(cell)).join("|");
    let mut rows = Vec::from_iter(rows.lines().map(row));
    rows.sort();
    rows
}

#[test]
fn captured_values_keep_their_meaning_in_queries_and_views() {
    let (cluster, server) = (Cluster::start(""), Postgres::start(SCHEMA));
    let source = format!(
        "meta: {{name: shop, type: postgres-source, topic: shop}}\n\
         postgres: {{url: '{}', tables: [t], topic-per-table: true}}",
        server.url("postgres")
    );
    cluster.workspace.write("shop.yaml", &source);
    cluster.flow("deploy shop.yaml").succeeds();
    cluster.becomes(&format!("{CAPTURED} SELECT count(*) FROM t"), "5\n");
    let (theirs, ours) = (
        server.connect("postgres"),
        Connection::open(&cluster.postgres),
    );
    let (queries, mut script) = (Vec::from_iter(QUERIES.trim().lines()), String::new());
    for (number, query) in queries.iter().enumerate() {
        let answer = ours.sql(&format!("{CAPTURED} {query}"));
        assert_eq!(
            comparable(&answer),
            comparable(&theirs.sql(query)),
            "{query}"
        );
        script += &format!("CREATE TABLE v{number} AS {CAPTURED} {query};\n");
    }
    for start in ["", "CREATE MATERIALIZED VIEW refused AS"] {
        let mut refused = cluster.psql(&format!(
            "{start} {CAPTURED} SELECT greatest(e, 'low') FROM t"
        ));
        assert_ne!(refused.exit_code(), Some(0));
        assert!(
            refused.stderr().contains("cast the column to text"),
            "{}",
            refused.stderr()
        );
    }

    cluster.workspace.write("views.sql", &script);
    cluster.flow("deploy views.sql").succeeds();
    // One of the job's views sums exp(-300), which has no digit in the places of a view.
    let advice = "cast the operands to double precision";
    cluster.becomes_with_notice("SELECT max(e) FROM v6", "high\n", advice);
    let await_views = || {
        for (number, query) in queries.iter().enumerate() {
            let expected = comparable(&theirs.sql(query));
            wait_until(&format!("the view of `{query}` has {expected:?}"), || {
                comparable(&ours.sql(&format!("SELECT * FROM v{number}"))) == expected
            });
        }
    };
    await_views();

    // The notice follows the replay of each new version.
    let count_positive = |weight: &str| {
        let query = format!("SELECT count(*) FROM (SELECT {weight} AS w FROM t) x WHERE w > 0");
        let view = format!("CREATE OR REPLACE MATERIALIZED VIEW positive AS {CAPTURED} {query}");
        cluster.psql(&view).succeeds();
        format!("{}\n", theirs.sql(&query))
    };
    let (read, advised) = ("SELECT * FROM positive", "exp(-u::double precision)");
    cluster.becomes(read, &count_positive(advised));
    let expected = count_positive("exp(-u)");
    cluster.becomes_with_notice(read, "3\n", advice);
    count_positive(advised);
    cluster.becomes(read, &expected);

    let is_told = || {
        let mut query = cluster.psql(&format!("SELECT * FROM v{}", queries.len() - 1));
        query.exit_code();
        query.stderr().contains("division by zero")
    };
    theirs.sql("UPDATE t SET n = (id - 1) * 1e15, f = 1e20 WHERE id < 3");
    wait_until("readers are told of the bad value", is_told);
    theirs.sql("UPDATE t SET n = 4, f = 1, m = 'Bob', e = 'medium' WHERE id < 3; DELETE FROM t WHERE id = 2");
    await_views();
    wait_until("the notice is gone", || !is_told());

    // The new row loses no digits, so the restarted job has the notice from its state.
    drop(ours);
    let cluster = cluster.restarted();
    theirs.sql("INSERT INTO t (id, c) VALUES (6, 'paid')");
    cluster.becomes_with_notice("SELECT id FROM v0 ORDER BY id", "1\n3\n6\n", advice);
}

#[test]
fn a_view_that_takes_numbers_for_text_tells_its_readers_until_it_casts_them() {
    let (cluster, notice) = (Cluster::start(""), "takes numbers for text");
    cluster.broker.create("t", 1);
    let send = |cluster: &Cluster, id: u32, a: &str, c: &str| {
        let value = format!(r#"{{"id":{id},"a":{a},"b":[{{"c":{c},"d":"7"}}]}}"#);
        cluster.broker.send(batches("t", 0, [record(&value)]));
    };
    send(&cluster, 1, "null", "null");
    for (name, query) in [
        ("plain", "SELECT id, a FROM t"),
        ("above", "SELECT max(a) AS a FROM plain"),
        ("nested", "SELECT id, b FROM t"),
        ("spellings", "SELECT count(DISTINCT a) FROM t"),
        ("pairs", "SELECT id FROM t WHERE (a, id) > ('50', 0)"),
        (
            "casts",
            "SELECT sum(round(a::numeric, 1)) AS s, count(a), max(b[1].d) FROM t WHERE a IS NOT NULL",
        ),
        ("picked", "SELECT (SELECT a FROM t WHERE id = 3) AS a"),
        (
            "matched",
            "SELECT * FROM timed MATCH_RECOGNIZE (ORDER BY _timestamp MEASURES P.id AS id PATTERN (P) DEFINE P AS P.a > '99')",
        ),
    ] {
        let timed = match name {
            "matched" => {
                "CREATE TABLE timed (WATERMARK FOR _timestamp AS _timestamp - INTERVAL '5' SECOND) LIKE t;"
            }
            _ => "",
        };
        let statement = format!("{timed} CREATE MATERIALIZED VIEW {name} AS {query}");
        cluster.psql(&statement).succeeds();
    }
    let stream = |(others, test): (&str, &str)| {
        cluster.shell(&format!(
            "CREATE TABLE d (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '1');
            SELECT 'row' || CAST(id AS VARCHAR) AS r FROM t /*+ OPTIONS('scan.bounded.mode' = 'unbounded') */{others}
            WHERE id = 1 OR {test} LIMIT 2"
        ))
    };
    let pairs = ("", "(a, id) > ('50', 0)");
    let mut streams = [pairs, ("", "a::bigint > 50"), (", d", "a = '100'")].map(stream);
    for query in &streams {
        wait_until("the query runs", || query.stdout().contains("row1"));
    }
    send(&cluster, 2, "9", r#""Nan""#);
    send(&cluster, 3, "100", "null");
    let expected = [("row2", true), ("row3", false), ("row3", true)];
    for (query, (row, is_told)) in streams.iter_mut().zip(expected) {
        assert_eq!(query.exit_code(), Some(0));
        assert!(query.stdout().contains(row));
        assert_eq!(query.stderr().contains(notice), is_told);
    }
    drop(streams);
    let mut repeated = stream(pairs);
    assert_eq!(repeated.exit_code(), Some(0));
    assert!(repeated.stdout().contains("row3") && !repeated.stderr().contains(notice));
    drop(repeated);
    cluster.becomes("SELECT count(*) FROM nested", "3\n");
    cluster.becomes_with_notice("SELECT a FROM above", "9\n", notice);
    cluster.becomes_with_notice("SELECT a FROM picked", "100\n", notice);

    cluster.becomes_with_notice("SELECT * FROM spellings", "2\n", notice);
    cluster.becomes_with_notice("SELECT * FROM pairs", "2\n", notice);
    cluster.becomes_with_notice("SELECT count(*) FROM matched", "0\n", notice);
    cluster.becomes("SELECT * FROM casts", "109.0|2|7\n");
    let again = "DROP MATERIALIZED VIEW pairs;
        CREATE MATERIALIZED VIEW pairs AS SELECT id FROM t WHERE (a, id) > ('50', 0)";
    cluster.psql(again).succeeds();
    cluster.becomes("SELECT * FROM pairs", "3\n");

    let cluster = cluster.restarted();
    send(&cluster, 4, "null", "5");
    // An array of objects is `jsonb`, in which a number stays one.
    cluster.becomes("SELECT b->0->'c' FROM nested WHERE id = 4", "5\n");
    cluster.becomes_with_notice("SELECT count(*), max(a) FROM plain", "4|9\n", notice);

    let query = "SELECT id, CAST(a AS BIGINT) AS a FROM t";
    let statement = format!("CREATE OR REPLACE MATERIALIZED VIEW plain AS {query}");
    cluster.psql(&statement).succeeds();
    cluster.becomes("SELECT count(*), max(a) FROM plain", "4|100\n");
    cluster.becomes("SELECT a FROM above", "100\n");

    let query = "SELECT (SELECT CAST(a AS VARCHAR) FROM t WHERE id = 3) AS a";
    let statement = format!("CREATE OR REPLACE MATERIALIZED VIEW picked AS {query}");
    cluster.psql(&statement).succeeds();
    cluster.becomes("SELECT a FROM picked", "100\n");
}

#[test]
fn a_savepoint_passes_on_the_notice_of_lost_digits() {
    let (cluster, notice) = (Cluster::start(""), "has rounded a tiny decimal");
    cluster
        .psql("CREATE TABLE t (n NUMERIC); INSERT INTO t VALUES (0.000000000001)")
        .succeeds();
    let stream = |value: &str| {
        format!(
            "SELECT {value} AS v FROM t /*+ OPTIONS('scan.startup.mode' = 'earliest-offset') */ LIMIT 1"
        )
    };
    for (value, is_told) in [("n * n", true), ("n::double precision * n", false)] {
        let query = stream(value);
        for mut client in [cluster.shell(&query), cluster.psql(&query)] {
            assert_eq!(
                (client.exit_code(), client.stderr().contains(notice)),
                (Some(0), is_told)
            );
        }
        let events = cluster.console(&query);
        assert_eq!(events.contains(notice), is_told, "{events}");
        assert!(events.contains("\"rows\"") && !events.contains("\"error\""));
    }
    let deploy = |value: &str, flags: &str| {
        let script = format!("CREATE TABLE sums AS SELECT count(*) AS c, sum({value}) AS v FROM t");
        cluster.workspace.write("job.sql", script);
        cluster.flow(&format!("deploy job.sql {flags}")).succeeds();
    };
    deploy("n * n", "");
    cluster.becomes_with_notice("SELECT c FROM sums", "1\n", notice);
    cluster.flow("savepoint create job s").succeeds();

    deploy("n / 1", "--reset --yes");
    cluster.becomes("SELECT c FROM sums", "1\n");

    // The only row that the job reads again loses no digits.
    cluster.psql("INSERT INTO t VALUES (1)").succeeds();
    deploy("n * n", "--from-savepoint s --allow-drop");
    cluster.becomes_with_notice("SELECT c FROM sums", "2\n", notice);

    // A job cannot tell the readers of a table that others write too.
    cluster.psql("CREATE TABLE squares (n NUMERIC)").succeeds();
    let script = "INSERT INTO squares SELECT n * n FROM t";
    cluster.workspace.write("square.sql", script);
    cluster.flow("deploy square.sql").succeeds();
    wait_until("the job has a warning", || {
        let jobs = cluster.psql("SHOW JOBS").succeeds();
        let mut lines = jobs.lines();
        lines.any(|it| it.starts_with("square") && it.contains(notice))
    });
}

#[test]
fn a_value_that_no_longer_exists_stops_neither_a_query_nor_a_view() {
    let cluster = Cluster::start("");
    let server = Postgres::start(
        "CREATE TABLE t (id int PRIMARY KEY, n numeric(6, 2));
         INSERT INTO t VALUES (1, 'NaN'), (2, 'NaN'), (3, 1.25);
         CREATE TABLE log (n numeric(6, 2)); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log VALUES (1)",
    );
    let source = format!(
        "meta: {{name: shop, type: postgres-source, topic: shop}}\n\
         postgres: {{url: '{}', tables: [t], topic-per-table: true}}",
        server.url("postgres")
    );
    cluster.workspace.write("shop.yaml", &source);
    cluster.flow("deploy shop.yaml").succeeds();
    cluster.becomes(&format!("{CAPTURED} SELECT count(*) FROM t"), "3\n");
    let total = format!("{CAPTURED} SELECT sum(n) AS v, count(*) AS c FROM t");
    cluster.psql(&total).fails_with("is not a valid DECIMAL");

    let theirs = server.connect("postgres");
    theirs.sql("UPDATE t SET n = 2.5 WHERE id = 1; DELETE FROM t WHERE id = 2");
    cluster.becomes(&total, "3.75|2\n");
    cluster
        .psql(&format!("CREATE MATERIALIZED VIEW total AS {total}"))
        .succeeds();
    cluster.becomes("SELECT * FROM total", "3.75|2\n");

    theirs.sql("UPDATE t SET n = 'NaN'; UPDATE t SET n = id");
    cluster.becomes("SELECT * FROM total", "4.00|2\n");
    theirs.sql("UPDATE t SET n = 'NaN' WHERE id = 1; INSERT INTO t VALUES (4, 'NaN')");
    cluster.becomes_with_notice(
        "SELECT * FROM total",
        "4.00|2\n",
        "Correct or delete that row",
    );
    theirs.sql("UPDATE t SET n = 1.25 WHERE id = 1; DELETE FROM t WHERE id = 4");
    cluster.becomes("SELECT * FROM total", "4.25|2\n");

    theirs.sql("ALTER TABLE t ALTER n TYPE int");
    cluster.becomes(&total, "4|2\n");
    cluster.becomes("SELECT * FROM total", "4|2\n");

    // Without a key, no record supersedes the bad one, so the errors advise a new topic.
    let capture = |name: &str, rows: &str| {
        cluster.workspace.write(
            "log.yaml",
            source.replace("shop", name).replace("[t]", "[log]"),
        );
        cluster.flow("deploy log.yaml").succeeds();
        let query = format!(r#"SELECT sum(n) AS v FROM typed."{name}.public.log""#);
        cluster.becomes(&query, rows);
        cluster
            .psql(&format!(
                "CREATE OR REPLACE MATERIALIZED VIEW logged AS {query}"
            ))
            .succeeds();
        cluster.becomes("SELECT * FROM logged", rows);
        query
    };
    let (query, advice) = (
        capture("first", "1.00\n"),
        "capture the table into a new topic",
    );
    theirs.sql("UPDATE log SET n = 'NaN'; UPDATE log SET n = 2");
    cluster.becomes_with_notice("SELECT * FROM logged", "1.00\n", advice);
    cluster.psql(&query).fails_with(advice);
    capture("second", "2.00\n");
}

#[test]
fn a_captured_numeric_has_its_own_scale_in_a_query() {
    let cluster = Cluster::start("");
    let server = Postgres::start(
        "CREATE TABLE t (id numeric PRIMARY KEY, u numeric, list numeric[]);
         INSERT INTO t VALUES (1, 9.99, '{1.50,2}'), (2, 10.50, '{NULL}'), (3, 10.5, NULL), (4, 200, '{}'), (5, NULL, NULL)",
    );
    let source = format!(
        "meta: {{name: shop, type: postgres-source, topic: shop}}\n\
         postgres: {{url: '{}', tables: [t], topic-per-table: true}}",
        server.url("postgres")
    );
    cluster.workspace.write("shop.yaml", &source);
    cluster.flow("deploy shop.yaml").succeeds();
    cluster.becomes(&format!("{CAPTURED} SELECT count(*) FROM t"), "5\n");
    let (theirs, ours) = (
        server.connect("postgres"),
        Connection::open(&cluster.postgres),
    );
    let printed = "SELECT id, u, '$' || u AS a, u * 2 AS b, (u / 3)::text AS c FROM t WHERE u > 9.99 ORDER BY u DESC, id LIMIT 3";
    for query in [
        printed,
        "SELECT list, list::text, list[1], 1.5 = ANY (list) FROM t ORDER BY id",
        "SELECT sum(u), avg(u), min(u), count(DISTINCT u), sum(u * u), stddev(u) FROM t",
        "SELECT count(*), sum(u) OVER (ORDER BY u RANGE 1 PRECEDING) > 11 FROM t WHERE u IN (9.990, 200) GROUP BY u ORDER BY u",
        "SELECT a.id, b.id FROM t a JOIN t b ON a.u = b.u OR a.id * 100 = b.u ORDER BY 1, 2",
        "SELECT u FROM t WHERE id = 2",
        "SELECT count(DISTINCT (k, u)) FROM (SELECT 1 AS k, u FROM t) x",
        "SELECT id FROM t WHERE (id, u) IN (SELECT id + 1, u FROM t)",
        "SELECT id FROM t WHERE (id, u) IN (SELECT id, 10.500 FROM t) ORDER BY id",
        "SELECT id FROM t WHERE (id, id) IN (SELECT id, u - 8.5 FROM t) ORDER BY id",
    ] {
        assert_eq!(
            ours.sql(&format!("{CAPTURED} {query}")),
            theirs.sql(query),
            "{query}"
        );
    }
    let shown = cluster.shell(&format!("{CAPTURED} {printed}")).succeeds();
    assert_eq!(
        shown.replace(',', "|"),
        format!("id|u|a|b|c\n{}\n", theirs.sql(printed))
    );
    let with_offset = r#"SELECT u FROM typed."shop.public.t" WHERE _offset >= 0 AND id = 2"#;
    assert_eq!(ours.sql(with_offset), "10.50");

    // A view has one scale for its column, and shows no zeros that its values may not have had.
    ours.sql(&format!(
        "CREATE MATERIALIZED VIEW v AS {CAPTURED} SELECT id, u FROM t"
    ));
    cluster.becomes(
        "SELECT u FROM v WHERE id < 5 ORDER BY id",
        "9.99\n10.5\n10.5\n200\n",
    );
}

#[test]
fn captured_types_are_refused_where_they_differ_from_text() {
    const ID: &str = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    let upper = ID.to_uppercase();
    let server = Postgres::start(&format!(
        "CREATE TYPE loose AS (n numeric);
        CREATE DOMAIN amount AS numeric; CREATE DOMAIN price AS numeric(4, 2);
        CREATE TYPE fixed AS (n numeric(4, 2), s text);
        CREATE TABLE t (id uuid PRIMARY KEY, s text, c char(3), v varchar, ip inet, opens timetz,
            r numrange, l loose, f fixed, i int4range, z tstzrange, b bit(2), a amount[], p price[]);
        INSERT INTO t VALUES ('{ID}', '{upper}', 'a', 'a ', '10.0.0.1', '10:00+02',
            '[1.0,2)', '(1.0)', '(1,a)', '[1,2]', '[2020-01-01,)', '10', '{{1.0}}', '{{1}}')"
    ));
    let cluster = Cluster::start("");
    let source = format!(
        "meta: {{name: shop, type: postgres-source, topic: shop}}\n\
         postgres: {{url: '{}', tables: [t], topic-per-table: true}}",
        server.url("postgres")
    );
    cluster.workspace.write("shop.yaml", &source);
    cluster.flow("deploy shop.yaml").succeeds();
    cluster.becomes(&format!("{CAPTURED} SELECT count(*) FROM t"), "1\n");
    let run = |sql: String| cluster.psql(&sql);
    // A view passes the types on to its readers.
    run(format!(
        "CREATE TABLE u AS {CAPTURED} SELECT id AS k, s, c, v, ip, opens, r, l, f, i, z, b, a, p FROM t"
    ))
    .succeeds();

    let count = "SELECT count(*) FROM u WHERE";
    for test in [
        "k = '@'",
        "k IN ('@', '@')",
        "(k, 1) IN (('@', 1))",
        "k = ANY ('{@}')",
    ] {
        for start in ["", "CREATE TABLE refused AS"] {
            run(format!("{start} {count} {}", test.replace('@', &upper))).fails_with(ID);
        }
    }
    for test in [
        "opens = '10:00+02'",
        "opens IN ('10:00+02', '11:00+02')",
        "(opens, 1) IN (('10:00+02', 1))",
        "opens = ANY ('{10:00+02}')",
        "nullif(opens, '10:00+02') IS NULL",
        "'10:00+02' IN (SELECT opens FROM u)",
        "ip <> '10.0.0.1/32'",
    ] {
        for start in ["", "CREATE TABLE refused AS"] {
            run(format!("{start} {count} {test}")).fails_with("cast the column to text");
        }
    }
    for query in [
        "SELECT count(DISTINCT r) AS n FROM u",
        "SELECT count(*) AS n FROM u GROUP BY l",
        "SELECT count(*) AS n FROM u GROUP BY ROLLUP (r)",
        "SELECT DISTINCT r FROM u",
        "SELECT DISTINCT a FROM u",
        "SELECT max(p) AS p FROM u",
        "SELECT r FROM u INTERSECT ALL SELECT r FROM u",
        "SELECT x.k FROM u x JOIN u y ON x.r = y.r",
    ] {
        for start in ["", "CREATE TABLE refused AS"] {
            run(format!("{start} {query}")).fails_with("cast the column to text");
        }
    }
    let grouped =
        "SELECT count(*) AS n FROM (SELECT DISTINCT r::text AS t, ip, f, i, z, b, p FROM u) d";
    run(format!("CREATE TABLE grouped AS {grouped}")).succeeds();
    cluster.becomes(grouped, "1\n");
    cluster.becomes("SELECT n FROM grouped", "1\n");
    for (at, test) in ["c = v", "c IN (SELECT v FROM u)"].iter().enumerate() {
        run(format!("{count} {test}")).fails_with("rtrim");
        cluster
            .workspace
            .write(&format!("w{at}.sql"), format!("{count} {test}"));
        cluster.flow(&format!("deploy w{at}.sql")).succeeds();
        wait_until("readers are told of the blank", || {
            let mut query = run(format!("SELECT * FROM w{at}"));
            query.exit_code();
            query.stderr().contains("rtrim")
        });
    }

    let advised = format!(
        "{count} k = '{ID}' AND k::text <> '{upper}' AND s = '{upper}' AND c = rtrim(v) AND c::text <> v::text \
         AND ip = '10.0.0.1' AND opens::text = '10:00:00+02'"
    );
    run(format!("CREATE TABLE advised AS {advised}")).succeeds();
    assert_eq!(run(advised).succeeds(), "1\n");
    cluster.becomes("SELECT * FROM advised", "1\n");
}
