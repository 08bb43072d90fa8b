//! What SQL tools ask of the PostgreSQL listener. The text files have the responses of PostgreSQL 15
//! for the same tables.

use std::path::PathBuf;
use std::process::Command;

use crate::broker::Broker;
use crate::connectors::installed;
use crate::harness::{Workspace, wait_until};
use crate::serving::{psql, url};

/// Runs `test` with the listener's URL.
fn with_tables(test: impl FnOnce(&str)) {
    let broker = Broker::start();
    let workspace = Workspace::new(&format!(
        "CREATE TABLE revenue (total DECIMAL(10, 2), `day` DATE, shop STRING, PRIMARY KEY (shop, `day`) NOT ENFORCED)
            WITH ('connector' = 'upsert-kafka', 'topic' = 'revenue', 'properties.bootstrap.servers' = '{}',
                'key.format' = 'json', 'value.format' = 'json');
        {}
        INSERT INTO revenue VALUES (1.5, DATE '2026-01-02', 'east');
        INSERT INTO visits VALUES (1, TIMESTAMP '2026-01-02 00:00:00');",
        broker.address,
        broker.table("visits", "n BIGINT NOT NULL, `at` TIMESTAMP(6)", ""),
    ));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    flow("deploy job.sql").succeeds();
    let worker = flow("worker");
    wait_until("the job has committed", || {
        !broker.values("revenue").is_empty()
    });
    test(&url(&worker, "postgresql"));
}

#[test]
fn statements_get_the_responses_of_postgresql() {
    with_tables(|url| {
        for case in include_str!("statements.txt").split("\n\n") {
            let (sql, expected) = case.split_once('\n').unwrap();
            let rows = psql(url, sql).succeeds();
            assert_eq!(rows.trim_end(), expected.trim_end(), "{sql}");
        }

        // A query that cannot be planned must not claim that there is no key.
        let unsupported = "SELECT conname, pg_get_triggerdef(oid) FROM pg_constraint WHERE contype";
        let of_keys = psql(url, &format!("{unsupported} IN ('p', 'u')"));
        of_keys.fails_with("pg_get_triggerdef");
        let of_others = psql(url, &format!("{unsupported} IN ('c', 'f')"));
        assert_eq!(of_others.succeeds(), "");
    });
}

/// Finds the driver's own jar, since Java's compiler would index all others on its class path.
fn driver() -> PathBuf {
    let jars = std::fs::read_dir(installed("iceberg/jars"))
        .into_iter()
        .flatten();
    jars.map(Result::unwrap)
        .find(|jar| jar.file_name().to_string_lossy().starts_with("postgresql-"))
        .expect("`scripts/setup.sh iceberg` installs the driver")
        .path()
}

/// The driver is the one that `scripts/setup.sh iceberg` installs. `JDBC_CLASSPATH` chooses another.
#[test]
fn jdbc_finds_tables_columns_and_keys() {
    let jars = std::env::var_os("JDBC_CLASSPATH").map_or_else(driver, PathBuf::from);
    with_tables(|url| {
        let address = url.split(['/', '@']).find(|it| it.starts_with("127."));
        let url = format!(
            "jdbc:postgresql://{}/thalweg?user=thalweg",
            address.unwrap()
        );
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
        java.arg("-cp").arg(jars);
        java.args(["tests/process/sql_tools/Catalog.java", &url]);
        // A debug build plans these queries for so long that the usual time limit would be a race.
        let output = java
            .output()
            .expect("`scripts/setup.sh iceberg` installs Java");
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            include_str!("catalog.txt")
        );
    });
}
