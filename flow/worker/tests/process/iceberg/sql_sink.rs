//! `INSERT` into Iceberg tables.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::lake::Lake;
use super::scripts::{Scripts, sorted};
use crate::broker::{BOUNDED, Broker, EARLIEST};
use crate::connectors::rig::{PASSWORD, logs, produce};
use crate::harness::wait_until;

const ROUND: usize = 200;

fn input(broker: &Broker, options: &str) -> String {
    let table = broker.table("in", "n INT", &format!("{EARLIEST}{options}"));
    table.replace("CREATE TABLE", "CREATE TEMPORARY TABLE")
}

fn outboxes(broker: &Broker) -> Vec<String> {
    let topics = broker.runtime.block_on(broker.client.all_topics()).unwrap();
    topics
        .iter()
        .map(|it| it.name.clone())
        .filter(|it| it.contains("-outbox."))
        .collect()
}

#[test]
fn every_type_is_written_and_read_back() {
    let (lake, broker) = (Lake::local(), Broker::start());
    let scripts = Scripts::new(&lake.properties());
    let table = format!(
        "CREATE TEMPORARY TABLE kinds (a BOOLEAN, b TINYINT, c BIGINT NOT NULL, d FLOAT,
            e DECIMAL(22, 2), f STRING, g BYTES, h DATE, i TIME, j TIMESTAMP(6), k TIMESTAMP_LTZ(3),
            l ARRAY<INT>, m MAP<STRING, DOUBLE>, `n o` ROW<x INT, y ARRAY<STRING>>)
        PARTITIONED BY (h) WITH ('connector' = 'iceberg', 'catalog-name' = 'any', {});",
        scripts.options
    );
    let insert = "INSERT INTO kinds SELECT TRUE, CAST(-128 AS TINYINT), 1, 1.5,
            -12345678901234567890.12, 'é', x'00ff',
            DATE '1969-12-31', TIME '01:02:03', TIMESTAMP '1969-12-31 23:59:59.999999',
            TO_TIMESTAMP_LTZ(1500, 3), ARRAY[1, NULL], MAP['k', 0.5], ROW(7, ARRAY['z']);
        INSERT INTO kinds (c) VALUES (2)";
    scripts
        .job(&broker, &format!("{table} {insert}"))
        .succeeds();

    let duckdb = lake.python("show(duck('db.kinds', 'FROM t WHERE h < make_date(1970, 1, 1)'))");
    let expected = "True|-128|1|1.5|-12345678901234567890.12|é|b'\\x00\\xff'|1969-12-31|01:02:03|\
        1969-12-31 23:59:59.999999|1970-01-01 00:00:01.500000+00:00|[1, None]|{'k': 0.5}|\
        {'x': 7, 'y': ['z']}";
    assert_eq!(duckdb, expected);

    let (query, _) = insert
        .trim_start_matches("INSERT INTO kinds")
        .split_once(';')
        .unwrap();
    let expected = scripts.rows(query);
    assert_eq!(
        scripts.rows(&format!("{table} SELECT * FROM kinds WHERE a")),
        expected
    );
    assert_eq!(
        scripts.rows("SELECT * FROM lake.db.kinds WHERE a"),
        expected
    );
    assert_eq!(
        scripts.rows("SELECT c, `n o`.x FROM kinds"),
        ["1, 7", "2, null"]
    );
    assert_eq!(scripts.rows("SELECT 0 FROM kinds"), ["0", "0"]);
}

#[test]
fn appends_and_upserts_are_exactly_once_under_kills() {
    let (mut lake, mut broker) = (Lake::on_s3(), Broker::start());
    let scripts = Scripts::new(&lake.properties());
    broker.create("in", 1);
    let script = input(&broker, "")
        + "SET 'execution.checkpointing.interval' = '50 ms';
        CREATE TABLE numbers AS SELECT n FROM `in`;
        CREATE TABLE sums (k INT PRIMARY KEY NOT ENFORCED, total INT);
        INSERT INTO sums SELECT n % 37, SUM(n) FROM `in` GROUP BY n % 37 HAVING SUM(n) % 3 > 0";

    let kills = std::env::var("FLOW_KILLS").map_or(4, |text| text.parse().unwrap());
    let mut job = scripts.job(&broker, &script);
    for round in 0..=kills {
        produce(&broker, round * 2, ROUND);
        wait_until("the job has read its input", || {
            assert!(job.is_running());
            broker.committed("thalweg-flow-job") == ((round * 2 + 1) * ROUND) as i64
        });
        if round == kills {
            break;
        }

        produce(&broker, round * 2 + 1, ROUND);
        std::thread::sleep(Duration::from_millis(fastrand::u64(..600)));
        match round % 4 {
            0 => lake.minio.as_mut().unwrap().0.restart(),
            1 => lake.catalog.restart(),
            2 => broker.restart(),
            _ => {
                drop(job);
                scripts.workspace.wipe_state();
                job = scripts.job(&broker, &script);
            }
        }
    }
    assert!(!job.stderr().contains(PASSWORD));
    job.stops();

    let (numbers, mut sums) = (0..(kills * 2 + 1) * ROUND, BTreeMap::new());
    numbers
        .clone()
        .for_each(|n| *sums.entry(n % 37).or_insert(0) += n);
    sums.retain(|_, total| *total % 3 > 0);
    let sums = sorted(sums.iter().map(|(key, total)| format!("{key}|{total}")));
    assert!(lake.rows("db.numbers") == sorted(numbers.map(|n| n.to_string())));
    assert_eq!(lake.rows("db.sums"), sums);
    assert_eq!(
        scripts.rows("SELECT CAST(k AS STRING) || '|' || CAST(total AS STRING) FROM sums"),
        sums
    );
}

#[test]
fn the_status_shows_that_a_table_is_unavailable() {
    let (mut lake, broker) = (Lake::local(), Broker::start());
    let scripts = Scripts::new(&lake.properties());
    let shows = |is_expected: fn(&Value) -> bool| {
        wait_until("the status has the table", || {
            let describe = format!("-b {} describe job -o json", broker.address);
            let json = scripts.workspace.flow(&describe).succeeds();
            is_expected(&json.parse::<Value>().unwrap()["tables"][0])
        });
    };
    let is_current =
        |it: &Value| it["lag"] == 0 && it["error"].is_null() && it["committed_at_ms"].is_i64();

    produce(&broker, 0, 1);
    let script = input(&broker, "")
        + "SET 'execution.checkpointing.interval' = '50 ms'; CREATE TABLE t AS SELECT n FROM `in`";
    let job = scripts.job(&broker, &script);
    wait_until("the job has committed", || {
        broker.committed("thalweg-flow-job") == 1
    });
    shows(is_current);

    lake.catalog.kill();
    produce(&broker, 1, 1);
    shows(|it| it["lag"].is_null() && it["error"].is_string());
    lake.catalog.restart();
    shows(is_current);
    job.stops();
    assert_eq!(scripts.rows("SELECT n FROM t"), ["0", "1"]);
}

#[test]
fn rows_in_the_outbox_survive_an_upgrade_and_a_table_is_dropped_once() {
    let (scripts, broker) = (Scripts::in_directory(), Broker::start());
    scripts.rows("CREATE TABLE t AS SELECT 'old' AS word");
    let script = |columns: &str, options: &str| {
        format!(
            "{} SET 'execution.checkpointing.interval' = '1 h';
            DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT {columns} FROM `in`",
            input(&broker, options)
        )
    };
    let run = |round: usize, columns| {
        produce(&broker, round, 1);
        let job = scripts.job(&broker, &script(columns, ""));
        wait_until("the job has committed", || {
            broker.committed("thalweg-flow-job") > round as i64
        });
        job
    };

    let explanation = scripts.flow("explain", &script("n", "")).succeeds();
    assert!(explanation.contains("would drop `lake.db.t` with the rows that Flink has written"));
    assert!(explanation.contains("a job with Iceberg tables cannot be handed over"));

    run(0, "n").stops();
    drop(run(1, "n"));
    assert_eq!(scripts.rows("SELECT * FROM t"), ["0"]);
    let delete = format!("-b {} delete job --yes", broker.address);
    crate::harness::Workspace::new("")
        .flow(&delete)
        .fails_with("wait for their Iceberg table; let it run");
    scripts
        .flow(
            &format!("-b {} run --reset", broker.address),
            &script("n", ""),
        )
        .fails_with("was not reset, because rows that it has committed wait");
    let printing = format!(
        "{} CREATE TEMPORARY TABLE p (n INT) WITH ('connector' = 'blackhole'); INSERT INTO p SELECT CAST(n AS INT) FROM `in`",
        input(&broker, "")
    );
    scripts
        .flow(
            &format!("-b {} run --allow-drop --no-replay", broker.address),
            &printing,
        )
        .fails_with("was not changed, because rows that it has committed wait");
    run(2, "'new' AS word, n").stops();
    assert_eq!(
        scripts.rows("SELECT * FROM t"),
        ["0, null", "1, null", "2, new"]
    );
    let [outbox] = &outboxes(&broker)[..] else {
        panic!("one sink has one outbox")
    };
    let bounds = broker
        .runtime
        .block_on(broker.client.bounds(outbox, &[0]))
        .unwrap();
    assert_eq!(bounds[&0].start, bounds[&0].end);

    scripts.rows("CREATE OR REPLACE TABLE t AS SELECT 9 AS n");
    scripts
        .job(&broker, &script("n", ""))
        .fails_with("was dropped with the rows");
    scripts
        .flow(
            &format!("-b {} run --reset", broker.address),
            &script("n", BOUNDED),
        )
        .succeeds();
    assert_eq!(scripts.rows("SELECT * FROM t"), ["0", "1", "2"]);

    broker.delete(outbox);
    scripts
        .job(&broker, &script("n", ""))
        .fails_with("the table may lack its rows");
}

#[test]
fn a_job_keeps_the_columns_of_a_table_that_it_has_looked_up() {
    let (scripts, broker) = (Scripts::in_directory(), Broker::start());
    scripts.rows(
        "CREATE TABLE t (k INT PRIMARY KEY NOT ENFORCED, n INT) WITH ('write.upsert.enabled' = 'true');
        INSERT INTO t VALUES (0, 9)",
    );
    let script = input(&broker, "") + "INSERT INTO t SELECT 0, n FROM `in`";
    for round in 0..2 {
        produce(&broker, round, 2);
        let mut job = scripts.job(&broker, &script);
        logs(&mut job, "-changelog");
        wait_until("the job has committed", || {
            broker.committed("thalweg-flow-job") == round as i64 * 2 + 2
        });
        job.stops();
        scripts.rows("CREATE TABLE t (k INT PRIMARY KEY NOT ENFORCED, more INT); INSERT INTO t VALUES (1, 5)");
    }
    assert_eq!(
        scripts.rows("SELECT * FROM t"),
        ["0, 3, null", "1, null, 5"]
    );

    let without_key = "CREATE TABLE t (k INT); INSERT INTO t VALUES (1)";
    scripts
        .flow("run", without_key)
        .fails_with("declare its PRIMARY KEY");
}

#[test]
fn only_drop_table_drops_a_table() {
    let scripts = Scripts::in_directory();
    for statement in ["DROP TABLE", "DROP VIEW", "DROP TEMPORARY TABLE"] {
        scripts.rows(&format!(
            "{statement} IF EXISTS t; CREATE TABLE t AS SELECT 1 AS n"
        ));
    }
    scripts
        .flow("check", "DROP TABLE t; CREATE TABLE t AS SELECT 2 AS n")
        .succeeds();
    scripts.rows(
        "DROP TABLE IF EXISTS copy; CREATE TABLE copy LIKE t; INSERT INTO copy SELECT * FROM t",
    );
    assert_eq!(scripts.rows("SELECT * FROM copy"), ["1", "1", "1"]);
}

#[test]
fn an_option_that_iceberg_does_not_read_gets_a_warning() {
    let scripts = Scripts::new(
        &[
            ("catalog-type", "hadoop".into()),
            ("warehouse", "warehouse".into()),
            ("rest-catalog.realm", "r".into()),
        ]
        .into(),
    );
    let mut job = scripts.flow("run", "CREATE TABLE t AS SELECT 7 AS n");
    assert_eq!(job.exit_code(), Some(0), "{}", job.stderr());
    assert!(job.stderr().contains("'rest-catalog.realm' has no effect"));
    assert_eq!(scripts.rows("SELECT * FROM t"), ["7"]);
}

#[test]
fn a_table_keeps_its_comments_partitions_and_metrics_modes() {
    let lake = Lake::local();
    let scripts = Scripts::new(&lake.properties());
    scripts.rows(
        "CREATE TABLE t (plain STRING COMMENT 'it''s', whole STRING, cut STRING, hidden STRING, p INT)
        COMMENT 'about' PARTITIONED BY (p) WITH (
          'write.metadata.metrics.default' = 'counts',
          'write.metadata.metrics.column.whole' = 'full',
          'write.metadata.metrics.column.cut' = 'truncate(2)',
          'write.metadata.metrics.column.hidden' = 'none');
        INSERT INTO t VALUES ('a', 'more than sixteen characters', 'abc', 'secret', 1)",
    );
    let found = lake.python(
        "table = catalog.load_table('db.t')
(task,) = table.scan().plan_files()
print(table.properties['comment'], [it.doc for it in table.schema().fields][:2])
print(sorted(task.file.value_counts), sorted(task.file.upper_bounds.items()))",
    );
    assert_eq!(
        found,
        "about [\"it's\", None]\n[1, 2, 3, 5] [(2, b'more than sixteen characters'), (3, b'ac')]"
    );

    scripts.rows(
        "INSERT INTO t PARTITION (p = 2) SELECT 'a', 'b', 'c', 'd';
        CREATE TABLE copy LIKE t; INSERT INTO copy VALUES ('a', 'b', 'c', 'd', 3)",
    );
    assert_eq!(scripts.rows("SELECT p FROM t"), ["1", "2"]);
    let names = "print([it.name for it in catalog.load_table('db.copy').spec().fields])";
    assert_eq!(lake.python(names), "['p']");
}

#[test]
fn the_option_format_is_only_a_table_property() {
    let scripts = Scripts::in_directory();
    scripts.rows("CREATE TABLE t WITH ('format' = 'parquet') AS SELECT 7 AS n");
    assert_eq!(scripts.rows("SELECT * FROM t"), ["7"]);
}

#[test]
fn a_stream_gets_a_warning_unless_it_says_where_it_starts() {
    let scripts = Scripts::in_directory();
    for (more, is_warned) in [("", true), (", 'start-snapshot-id' = '1'", false)] {
        let script = format!(
            "CREATE TABLE t (n INT); SELECT * FROM t /*+ OPTIONS('streaming' = 'true'{more}) */"
        );
        let mut check = scripts.flow("check", &script);
        assert_eq!(check.exit_code(), Some(0), "{}", check.stderr());
        assert_eq!(check.stderr().contains("starts with all rows"), is_warned);
    }
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    let scripts = Scripts::in_directory();
    for (options, message) in [
        ("'warehouse' = 'w'", "the default type 'hive'"),
        ("'catalog-type' = 'glue'", "type 'glue'"),
        (
            "'catalog-type' = 'hadoop', 'warehouse' = 'hdfs:///w'",
            "file system 'hdfs'",
        ),
        (
            "'catalog-type' = 'hadoop', 'warehouse' = 'w', 's3.sse.type' = 'custom'",
            "server-side encryption must be of the type",
        ),
        (
            "'catalog-type' = 'hadoop', 'warehouse' = 'w', 'tokn' = 'x'",
            "'tokn'",
        ),
        (
            "'catalog-type' = 'jdbc', 'uri' = 'jdbc:derby:x'",
            "expected jdbc:postgresql:",
        ),
    ] {
        let statement = format!("CREATE CATALOG other WITH ('type' = 'iceberg', {options})");
        scripts.flow("check", &statement).fails_with(message);
    }

    for (statements, message) in [
        ("SELECT * FROM `..`.t", "cannot be part of the name"),
        ("DROP TABLE t; SELECT 1", "only if it creates it again"),
        ("SELECT * FROM t; DROP TABLE t", "an earlier statement uses"),
        ("DROP DATABASE other", "DROP DATABASE is not supported"),
        ("ALTER TABLE t ADD m INT", "ALTER is not supported"),
        (
            "INSERT INTO t SELECT MAX(n) FROM t",
            "give it a PRIMARY KEY",
        ),
        (
            "INSERT INTO t VALUES (1); SELECT * FROM t",
            "a second script",
        ),
        (
            "INSERT INTO t /*+ OPTIONS('upsert-enabled' = 'true') */ VALUES (1)",
            "need a PRIMARY KEY",
        ),
        (
            "INSERT INTO t /*+ OPTIONS('branch' = 'audit') */ VALUES (1)",
            "option 'branch'",
        ),
        (
            "SELECT * FROM t /*+ OPTIONS('start-snapshot-timestamp' = '1') */",
            "needs 'streaming'",
        ),
        (
            "SELECT * FROM t /*+ OPTIONS('tag' = 'a', 'streaming' = 'true') */",
            "exclude 'streaming'",
        ),
    ] {
        scripts
            .flow("check", &format!("CREATE TABLE t (n INT); {statements}"))
            .fails_with(message);
    }
    let limited = "CREATE TABLE t (n INT); SET 'connector.iceberg.limit' = '1'; SELECT * FROM t";
    scripts.flow("check", limited).fails_with("'limit'");
    assert!(!scripts.workspace.path("warehouse").exists());
}

#[test]
fn check_warns_of_a_missing_warehouse_and_refuses_a_missing_table() {
    let (scripts, query) = (Scripts::in_directory(), "SELECT * FROM missing");
    let verdict = scripts.flow("check", query).succeeds();
    assert!(
        verdict.starts_with("warning: ") && verdict.contains("warehouse does not exist"),
        "{verdict}"
    );
    scripts
        .flow("run", query)
        .fails_with("warehouse does not exist");

    std::fs::create_dir(scripts.workspace.path("warehouse")).unwrap();
    scripts
        .flow("check", query)
        .fails_with("`lake.db.missing` does not exist");
}
