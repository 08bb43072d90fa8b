//! Scans of `jdbc` tables, and how they continue after a failure.

use super::mysql::{Flavor, MySql};
use super::postgres::Postgres;
use super::rig::Rig;
use crate::harness::Workspace;

/// The text keys sort differently by their bytes and by MySQL's collation.
const SCHEMA: &str = "CREATE TABLE digits (d int); INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
    CREATE TABLE keyed (w varchar(9), id bigint, n int, v varchar(9), PRIMARY KEY (w, id));
    INSERT INTO keyed SELECT CASE WHEN n < 3000 THEN 'a' WHEN n < 6000 THEN 'B' ELSE 'c' END, 9007199254740992 + n, n, '1'
        FROM (SELECT a.d * 1000 + b.d * 100 + c.d * 10 + d.d AS n FROM digits a, digits b, digits c, digits d) AS numbers;
    CREATE VIEW unkeyed AS SELECT n, v FROM keyed ORDER BY n LIMIT 10000";

#[test]
fn postgres_is_scanned_exactly_once() {
    let server = Postgres::start(SCHEMA);
    is_scanned_exactly_once(&server.url("postgres"), &|sql| server.sql(sql));
}

#[test]
fn mysql_is_scanned_exactly_once() {
    for flavor in [Flavor::MySql, Flavor::MariaDb] {
        let server = MySql::start(flavor, SCHEMA);
        is_scanned_exactly_once(&server.url(), &|sql| server.sql(sql));
    }
}

fn is_scanned_exactly_once(url: &str, sql: &dyn Fn(&str) -> String) {
    let table = |name: &str, options: &str| {
        format!(
            "CREATE TABLE t (unused INT, n INT, v STRING) WITH ('connector' = 'jdbc', 'url' = 'jdbc:{url}', 'table-name' = '{name}'{options});"
        )
    };
    let bounds = ", 'scan.partition.column' = 'n', 'scan.partition.num' = '4', 'scan.partition.lower-bound' = '10', 'scan.partition.upper-bound' = '19'";
    let script =
        table("keyed", bounds) + "SET 'execution.runtime-mode' = 'batch'; SELECT COUNT(*) FROM t";
    assert_eq!(Workspace::new(&script).run().succeeds(), "+I[10]\n");

    for name in ["keyed", "unkeyed"] {
        // The output fills several epochs before the job meets the bad row.
        let rig = Rig::new();
        let script = table(name, "")
            + &rig.broker.table("copy", "n INT, padding STRING", "")
            + "SET 'thalweg.memory' = '16mb'; INSERT INTO copy SELECT n * CAST(v AS INT), REPEAT('x', 200) FROM t";
        rig.workspace.write("job.sql", script);
        sql("UPDATE keyed SET v = 'bad' WHERE n = 9000");
        rig.workspace.run().fails_with("a row of table `t`");
        rig.values("copy", 1);

        sql("UPDATE keyed SET v = '1' WHERE n = 9000");
        if name == "unkeyed" {
            sql("UPDATE keyed SET v = '2' WHERE n = 0");
            rig.workspace
                .run()
                .fails_with("the rows have changed since the job read a part");
            sql("UPDATE keyed SET v = '1' WHERE n = 0");
        }
        for _ in 0..2 {
            rig.workspace.wipe_state();
            rig.workspace.run().succeeds();
        }

        let number = |text: &String| {
            text.split([':', ','])
                .nth(1)
                .unwrap()
                .parse::<i32>()
                .unwrap()
        };
        let mut numbers = Vec::from_iter(rig.values("copy", 10_000).iter().map(number));
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..10_000), "{name}");
    }
}
