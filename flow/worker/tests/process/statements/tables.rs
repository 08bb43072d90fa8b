//! The life of a table.

use super::{Cluster, PAYMENTS, REVENUE};

/// `run` returns the output of statements that must succeed.
fn create_replace_and_drop(run: impl Fn(&Cluster, &str) -> String) {
    let cluster = Cluster::start("");
    let run = |sql: &str| run(&cluster, sql);
    let rows = "SELECT * FROM revenue ORDER BY 1";
    run(&format!(
        "{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}; SELECT * FROM revenue"
    ));
    cluster.becomes(rows, "north|700\nsouth|300\n");
    let jobs = run("SHOW JOBS");
    assert!(
        jobs.contains("revenue") && jobs.contains("running"),
        "{jobs}"
    );

    cluster
        .psql(&format!("CREATE TABLE {REVENUE}"))
        .fails_with("CREATE OR REPLACE changes its table, and DROP TABLE deletes both");
    cluster
        .psql("DROP MATERIALIZED VIEW payments")
        .fails_with("use DROP TABLE");
    let replaced = run("CREATE OR REPLACE TABLE revenue AS SELECT shop, sum(cents) AS cents, count(*) AS n FROM payments GROUP BY shop HAVING sum(cents) > 500;
        SELECT sum(n * cents) FROM revenue");
    assert!(replaced.contains("1400"), "{replaced}");
    cluster.becomes(rows, "north|700|2\n");
    run("INSERT INTO payments (cents, shop) VALUES (201, 'south')");
    cluster.becomes(rows, "north|700|2\nsouth|501|2\n");

    run("DROP MATERIALIZED VIEW revenue; DROP TABLE payments; DROP TABLE IF EXISTS payments");
    for topic in ["revenue", "payments", "_flow-revenue-changelog"] {
        assert!(!cluster.has_topic(topic), "{topic}");
    }
    assert!(!cluster.subjects().contains("-value"));
    assert!(!run("SHOW JOBS").contains("revenue"));
    run(&format!(
        "CREATE TABLE payments (shop INT, cents DOUBLE); INSERT INTO payments VALUES (1, 0.5); CREATE TABLE {REVENUE}"
    ));
    cluster.becomes(rows, "1|0.5\n");
}

#[test]
fn the_shell_creates_replaces_and_drops() {
    create_replace_and_drop(|cluster, sql| cluster.shell(sql).succeeds());
}

#[test]
fn psql_creates_replaces_and_drops() {
    create_replace_and_drop(|cluster, sql| cluster.psql(sql).succeeds());
}

#[test]
fn the_console_creates_replaces_and_drops() {
    create_replace_and_drop(|cluster, sql| {
        let response = cluster.console(sql);
        assert!(response.contains(r#"{"done":"#), "{response}");
        response
    });
}

#[test]
fn a_table_gets_another_key_type_or_kind_only_after_a_drop() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let replace = |query: &str| cluster.psql(&format!("CREATE OR REPLACE TABLE r AS {query}"));
    let (mut expected, mut refusals) = (String::new(), 0);
    for query in [
        "SELECT shop, sum(cents) AS v FROM payments GROUP BY shop",
        "SELECT shop, max(shop) AS v FROM payments GROUP BY shop",
        "SELECT shop, count(*) AS w FROM payments GROUP BY shop",
        "SELECT shop, count(*) AS v FROM payments GROUP BY shop",
        "SELECT cents, count(*) AS v FROM payments GROUP BY cents",
        "SELECT cents, shop FROM payments",
        "SELECT cents, shop FROM payments ORDER BY cents LIMIT 2",
        "SELECT cents, shop, cents * 2 AS twice FROM payments ORDER BY cents LIMIT 1",
        "SELECT count(*) AS n FROM payments",
    ] {
        let mut attempt = replace(query);
        if attempt.exit_code() != Some(0) {
            attempt.fails_with("use DROP TABLE first");
            refusals += 1;
            assert_eq!(
                cluster.psql("SELECT * FROM r ORDER BY 1").succeeds(),
                expected
            );
            cluster.psql("DROP TABLE r").succeeds();
            replace(query).succeeds();
        }
        expected = cluster
            .psql(&format!("SELECT * FROM ({query}) t ORDER BY 1"))
            .succeeds();
        cluster.becomes("SELECT * FROM r ORDER BY 1", &expected);
    }
    assert_eq!(refusals, 6);

    cluster
        .psql("CREATE TABLE reader AS SELECT n + 1 AS m FROM r")
        .succeeds();
    replace("SELECT shop FROM payments").fails_with("under another name");
    replace("SELECT count(*) AS renamed FROM payments")
        .fails_with("job 'reader' depends on column `n`");
    replace("SELECT count(*) AS n, count(*) AS renamed FROM payments WHERE cents > 250").succeeds();
    cluster.becomes("SELECT * FROM reader", "3\n");
    cluster
        .psql("DROP TABLE r")
        .fails_with("first drop that job's table");
    cluster.psql("DROP TABLE reader; DROP TABLE r").succeeds();
    assert!(!cluster.has_topic("r"));
}

#[test]
fn a_replaced_append_only_table_has_only_the_rows_of_its_new_query() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!(
            "{PAYMENTS}; CREATE TABLE r AS SELECT cents FROM payments"
        ))
        .succeeds();
    cluster.becomes("SELECT count(*) FROM r", "3\n");
    cluster
        .psql("INSERT INTO r VALUES (1)")
        .fails_with("the results of job 'r'");
    let second = "TABLE r AS SELECT cents, shop FROM payments WHERE cents > 300";
    let output = cluster.shell(&format!(
        "CREATE OR REPLACE {second}; INSERT INTO payments VALUES ('a', 1), ('b', 999)"
    ));
    output.succeeds();
    cluster.becomes("SELECT * FROM r", "450|north\n999|b\n");
}

#[test]
fn a_replacement_whose_query_fails_leaves_the_old_rows() {
    let cluster = Cluster::start("");
    cluster.psql(&format!("{PAYMENTS}; CREATE MATERIALIZED VIEW {REVENUE}; CREATE TABLE copies AS SELECT cents FROM payments")).succeeds();
    for replacement in [
        "MATERIALIZED VIEW revenue AS SELECT cents, sum(1 / (cents - 300)) AS n FROM payments GROUP BY cents",
        "TABLE copies AS SELECT 1 / (cents - 300) AS cents FROM payments",
    ] {
        cluster
            .psql(&format!("CREATE OR REPLACE {replacement}"))
            .fails_with("keeps its query and its rows");
    }
    cluster
        .psql("INSERT INTO payments VALUES ('south', 1)")
        .succeeds();
    cluster.becomes("SELECT * FROM revenue ORDER BY 1", "north|700\nsouth|301\n");
    cluster.becomes("SELECT sum(cents) FROM copies", "1001\n");
}

#[test]
fn a_replaced_view_equals_its_query_or_stays_as_it_was() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let replace =
        |query: &str| cluster.psql(&format!("CREATE OR REPLACE MATERIALIZED VIEW r AS {query}"));
    replace("SELECT cents FROM payments WHERE cents > 300").succeeds();
    cluster.becomes("SELECT * FROM r", "450\n");
    let small = "SELECT cents, shop FROM payments WHERE cents < 300";

    replace(small).succeeds();
    cluster.becomes("SELECT * FROM r", "250|north\n");

    cluster
        .broker
        .admin("topic delete-records payments --all --yes");
    replace("SELECT shop, count(*) AS n FROM payments GROUP BY shop")
        .fails_with("no longer has its records");
    cluster
        .psql("INSERT INTO payments VALUES ('east', 1)")
        .succeeds();
    cluster.becomes("SELECT * FROM r", "250|north\n1|east\n");
    cluster.psql("DROP MATERIALIZED VIEW r CASCADE").succeeds();
}

#[test]
fn a_query_takes_the_name_of_a_dropped_table_and_a_failed_change_is_replaced() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE revenue (n INT)"))
        .succeeds();
    let replace = |value| {
        cluster.psql(&format!(
            "CREATE OR REPLACE TABLE {}",
            REVENUE.replace("(cents)", value)
        ))
    };
    replace("(cents)").fails_with("or use DROP TABLE first");
    cluster.psql("DROP TABLE revenue").succeeds();
    replace("(cents)").succeeds();
    cluster.becomes("SELECT sum(cents) FROM revenue", "1000\n");
    replace("(1 / (cents - 300))").fails_with("keeps its query and its rows");
    replace("(cents / 10)").succeeds();
    cluster.becomes("SELECT sum(cents) FROM revenue", "100\n");
}

#[test]
fn drop_deletes_only_what_sql_has_created() {
    let cluster = Cluster::start("");
    let (broker, kept) = (&cluster.broker, "so DROP keeps it");
    cluster.psql(PAYMENTS).succeeds();

    cluster.psql("CREATE TABLE reused (n INT)").succeeds();
    broker.delete("reused");
    for topic in ["theirs", "reused"] {
        broker.produce(topic, &[r#"{"n":1}"#]);
        cluster
            .psql(&format!("CREATE TABLE IF NOT EXISTS {topic} (n INT)"))
            .succeeds();
        cluster
            .psql(&format!("CREATE OR REPLACE TABLE {topic} (n INT)"))
            .fails_with("exists");
        cluster
            .psql(&format!(
                "CREATE OR REPLACE TABLE {topic} AS SELECT shop FROM payments"
            ))
            .fails_with("has records");
        cluster
            .psql(&format!("DROP TABLE IF EXISTS {topic}"))
            .fails_with(kept);
        assert_eq!(broker.values(topic), [r#"{"n":1}"#]);
    }
    cluster
        .psql(r#"DROP TABLE "_flow-jobs""#)
        .fails_with("does not exist");
    cluster.psql("DROP TABLE _schemas").fails_with(kept);

    broker.create("prepared", 2);
    cluster
        .psql("CREATE TABLE prepared AS SELECT cents FROM payments")
        .succeeds();
    cluster.becomes("SELECT sum(cents) FROM prepared", "1000\n");
    cluster
        .psql("CREATE OR REPLACE TABLE prepared AS SELECT count(*) FROM payments")
        .fails_with("cannot replace those in its topic");
    assert!(
        cluster
            .shell("DROP TABLE prepared")
            .succeeds()
            .contains(kept)
    );
    assert_eq!(broker.values("prepared").len(), 3);

    cluster.workspace.write("s.avsc", r#"{"type": "record", "name": "record", "namespace": "org.apache.flink.avro.generated", "fields": []}"#);
    broker.admin(&format!(
        "schema register early-value {} --registry http://{}",
        cluster.workspace.path("s.avsc").display(),
        cluster.http
    ));
    cluster
        .psql("CREATE TABLE early (n INT); DROP TABLE early")
        .succeeds();
    assert!(cluster.subjects().contains("early-value"));

    let script = broker.table("sink", "cents INT", "")
        + "INSERT INTO sink SELECT cents FROM payments; CREATE TABLE part AS SELECT cents FROM payments";
    cluster.workspace.write("both.sql", script);
    cluster.flow("deploy both.sql").succeeds();
    cluster.becomes("SELECT sum(cents) FROM part", "1000\n");
    for (sql, refusal) in [
        ("DROP TABLE sink", "which DROP leaves alone"),
        ("DROP TABLE topics.part", "which DROP leaves alone"),
        ("DROP TABLE part", "several outputs"),
        ("DROP TABLE payments", "`thalweg-flow delete both`"),
        (
            "CREATE OR REPLACE TABLE part AS SELECT shop FROM payments",
            "several outputs",
        ),
        (
            "CREATE OR REPLACE TABLE \"both\" AS SELECT shop FROM payments",
            "job 'both' exists, and has not created a table `both`; choose another name",
        ),
    ] {
        cluster.psql(sql).fails_with(refusal);
    }
    cluster
        .psql("CREATE OR REPLACE TABLE shops AS SELECT shop FROM payments")
        .succeeds();
    cluster.becomes("SELECT count(*) FROM shops", "3\n");
    cluster.psql("DROP TABLE shops").succeeds();
    cluster.flow("delete both --yes").succeeds();
    cluster.psql("DROP TABLE sink").fails_with(kept);
    cluster
        .psql("DROP TABLE part; DROP TABLE public.payments")
        .succeeds();
    assert!(!cluster.has_topic("part") && !cluster.has_topic("payments"));
}

#[test]
fn a_new_table_keeps_its_key_its_constraints_and_its_watermark() {
    let cluster = Cluster::start("");
    let created = cluster.psql("CREATE TABLE users (id SMALLINT PRIMARY KEY, name TEXT NOT NULL, debt NUMERIC(4, 2)) WITH ('partitions' = '3');
        INSERT INTO users VALUES (1, 'a;b', 1), (2, 'it''s', NULL);
        INSERT INTO users VALUES (1, 'c', '0.125') ON CONFLICT (id) DO UPDATE SET (name, debt) = (excluded.name, excluded.debt)");
    assert_eq!(created.succeeds(), "CREATE TABLE\nINSERT 0 2\nINSERT 0 1\n");
    for (row, cause) in [
        ("70000, 'x', 1", "out of range"),
        ("3, NULL, 1", "NULL"),
        ("3, 'x', 100", "out of range"),
        ("'three', 'x', 1", "three"),
        ("3, 'x'", "takes 3"),
    ] {
        cluster
            .psql(&format!(
                "INSERT INTO users VALUES (4, 'valid', 1), ({row})"
            ))
            .fails_with(cause);
    }
    cluster.becomes("SELECT * FROM users ORDER BY id", "1|c|0.13\n2|it's|\n");

    cluster.psql("CREATE TABLE clicks (page STRING, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '1' MINUTE) WITH ('value.format' = 'json');
        INSERT INTO clicks VALUES ('a', '2026-01-01 10:00'), ('b', '2026-01-01T10:59:59.5'), ('c', '2026-01-01 11:02:00');
        CREATE TABLE hourly AS SELECT window_start, count(*) AS n FROM TUMBLE(TABLE clicks, DESCRIPTOR(ts), INTERVAL '1' HOUR) GROUP BY window_start, window_end").succeeds();
    cluster.becomes("SELECT * FROM hourly", "2026-01-01 10:00:00|2\n");

    cluster.workspace.write(
        "fill.sql",
        "INSERT INTO users SELECT CAST(2 AS SMALLINT), page, 0 FROM clicks",
    );
    cluster.flow("deploy fill.sql").succeeds();
    cluster.becomes("SELECT name FROM users ORDER BY id", "c\nc\n");
}

#[test]
fn a_number_that_its_column_would_change_needs_a_cast() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE t (n INT, f REAL, d DOUBLE)")
        .succeeds();
    for row in [
        "9.99, 0, 0",
        "-1e-1, 0, 0",
        "0, 16777217, 0",
        "0, 1e39, 0",
        "0, '1e-60', 0",
        "0, 0, 9007199254740993",
    ] {
        cluster
            .psql(&format!("INSERT INTO t VALUES ({row})"))
            .fails_with("write CAST(");
    }
    cluster
        .psql("INSERT INTO t VALUES (CAST(9.99 AS INT), 0.5, 0.1), (2.0, 0.0, 3)")
        .succeeds();
    cluster.becomes("SELECT * FROM t ORDER BY n", "2|0|3\n10|0.5|0.1\n");
}

#[test]
fn the_shell_inserts_into_topics_and_declared_tables_and_keeps_templates_to_itself() {
    let cluster = Cluster::start("");
    cluster.shell("CREATE TABLE template (n INT);
        CREATE TABLE t WITH ('connector' = 'kafka', 'topic' = 'numbers', 'format' = 'json') LIKE template;
        INSERT INTO t VALUES (1); DROP TABLE t;
        INSERT INTO numbers VALUES (2); INSERT INTO numbers (_key, n) VALUES ('k', 3)").succeeds();
    assert!(!cluster.has_topic("template"));
    cluster.shell("CREATE TABLE kept (n INT); DROP TABLE IF EXISTS kept; CREATE TABLE kept (n INT) WITH ('connector' = 'datagen')").succeeds();
    assert!(cluster.has_topic("kept"));
    cluster
        .shell("CREATE TABLE times (t TIME(3)) WITH ('format' = 'json')")
        .fails_with("whole seconds");
    cluster.becomes("SELECT _key, n FROM numbers", "|1\n|2\nk|3\n");
}

#[test]
fn the_earlier_records_of_a_table_are_read_with_its_wider_types() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let versions = [
        [
            "TINYINT",
            "TINYINT",
            "SMALLINT",
            "INT",
            "FLOAT",
            "DECIMAL(10, 2)",
        ],
        [
            "SMALLINT",
            "BIGINT",
            "INT",
            "BIGINT",
            "DOUBLE",
            "DECIMAL(30, 2)",
        ],
    ];
    let ids = versions.map(|types| {
        let columns = types
            .iter()
            .enumerate()
            .map(|(at, it)| format!(", CAST(-count(*) AS {it}) AS c{at}"));
        cluster
            .shell(&format!(
                "CREATE OR REPLACE TABLE counts AS SELECT shop{} FROM payments GROUP BY shop",
                String::from_iter(columns)
            ))
            .succeeds();
        cluster.becomes(
            "SELECT * FROM counts ORDER BY 1",
            "north|-2|-2|-2|-2|-2|-2.00\nsouth|-1|-1|-1|-1|-1|-1.00\n",
        );
        let broker = &cluster.broker;
        broker
            .runtime
            .block_on(broker.client.find_topic("counts"))
            .unwrap()
            .unwrap()
            .id
    });
    assert_eq!(ids[0], ids[1]);
    // A job decodes every record of the table, and so also those with the earlier schema.
    cluster.shell("CREATE TABLE total AS SELECT CAST(sum(c0 + c1 + c2 + c3 + c4 + c5) AS INT) AS n FROM counts").succeeds();
    cluster.becomes("SELECT n FROM total", "-18\n");
}

#[test]
fn a_name_that_is_taken_or_ambiguous_is_resolved_as_advised() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE r (n INT)"))
        .succeeds();
    for (job, n) in [("first", 1), ("second", 2)] {
        let table = cluster
            .broker
            .table(job, "n INT", "")
            .replace(&format!("TABLE {job}"), "TABLE numbers");
        cluster.workspace.write(
            "job.sql",
            format!("{table} INSERT INTO numbers VALUES ({n})"),
        );
        cluster
            .flow(&format!("run job.sql --name {job}"))
            .succeeds();
    }
    let deploy = |table| {
        cluster
            .workspace
            .write("r.sql", format!("CREATE TABLE r AS SELECT n FROM {table}"));
        cluster.flow("deploy r.sql")
    };
    deploy("numbers").fails_with("`second`.`numbers`");
    deploy("`second`.`numbers`").fails_with("use DROP TABLE first");
    cluster.psql("DROP TABLE r").succeeds();
    deploy("`second`.`numbers`").succeeds();
    cluster.becomes("SELECT * FROM r", "2\n");
}
