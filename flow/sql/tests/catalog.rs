//! Scripts that use the tables of a catalog: their rules, and seeded fuzzing.
#![cfg(test)]

use std::sync::Arc;

use flow_model::{Changelog, DataType, Options, Zone};
use flow_plan::{Plan, Table};
use flow_sql::{Access, Catalog, InCluster, LookupError, Outcome, Session};

const COLUMNS: &str = "(k INT, v BIGINT, s STRING, ts TIMESTAMP(3), WATERMARK FOR ts AS ts)";

/// A cluster with the one table `t`, and connectors that accept everything.
struct Cluster;

impl Catalog for Cluster {
    fn table(&self, _: Option<&str>, name: &str, _: Access) -> Result<Option<String>, LookupError> {
        Ok((name == "t").then(|| format!("CREATE TABLE t {COLUMNS}")))
    }

    fn registry(&self) -> Result<Option<String>, String> {
        Ok(None)
    }
}

impl flow_sql::Connectors for Cluster {
    fn source(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Append)
    }

    fn sink(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Retract)
    }

    fn metadata(&self, _: &Options, _: &str, _: bool) -> Result<DataType, String> {
        Ok(DataType::String)
    }
}

fn plan(script: &str) -> Result<Plan, Vec<flow_sql::SqlError>> {
    let cluster = InCluster {
        catalog: Arc::new(Cluster),
        result_table: None,
    };
    flow_sql::plan(script, Zone::UTC, &Cluster, None, Some(cluster))
}

#[test]
fn a_statement_that_reads_a_declared_table_keeps_flinks_types() {
    let declared = format!(
        "CREATE TABLE d {COLUMNS}; CREATE VIEW of_d AS SELECT * FROM d; CREATE VIEW of_t AS SELECT * FROM t;"
    );
    let windows = "DESCRIPTOR(ts), INTERVAL '1' DAY)";
    let exact = DataType::Decimal(38, 20);
    for (from, expected) in [
        ("d", DataType::Int),
        ("of_d", DataType::Int),
        (&format!("TUMBLE(d, {windows}"), DataType::Int),
        ("(SELECT d.k FROM t, d)", DataType::Int),
        ("(WITH t AS (SELECT 1 AS k) SELECT k FROM t)", DataType::Int),
        (
            "(WITH t AS (SELECT k FROM t) SELECT k FROM t)",
            exact.clone(),
        ),
        (&format!("TUMBLE(TABLE t, {windows}"), exact.clone()),
        ("of_t", exact.clone()),
        ("topics.\"t\"", exact.clone()),
    ] {
        let plan = plan(&format!("{declared} SELECT AVG(k) FROM {from}")).unwrap();
        assert_eq!(plan.sinks[0].table.columns[0].data_type, expected, "{from}");
    }
}

#[test]
fn no_row_is_late_for_a_job_that_a_query_could_run() {
    let join = "SELECT a.k FROM t a JOIN t b ON a.k = b.k AND a.ts BETWEEN b.ts AND b.ts + INTERVAL '1' HOUR";
    let window = "SELECT window_end FROM TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' DAY) GROUP BY window_start, window_end";
    for script in [format!("{join}; {window}"), format!("{window}; {join}")] {
        let plan = plan(&script).unwrap();
        let mut watermarks = Vec::from_iter(plan.sources.iter().map(|it| it.has_watermark));
        watermarks.sort_unstable();
        assert_eq!(watermarks, [false, true], "{script}");
    }
}

#[test]
fn only_what_the_engine_for_queries_lacks_becomes_a_stream() {
    let mut session = Session::new(Zone::UTC, &Cluster).with_catalog(Arc::new(Cluster));
    for (sql, is_stream) in [
        ("SELECT k FROM t /*+ OPTIONS('a' = 'b') */", true),
        ("SELECT HOUR(ts) FROM t", true),
        ("SELECT k AS hour, 'md5(' FROM t", false),
        (
            "WITH month (m) AS (SELECT k FROM t) SELECT * FROM month",
            false,
        ),
        ("SELECT * FROM (SELECT k FROM t) split (n)", false),
        ("SELECT INTERVAL '1' SECOND(3) FROM t", false),
    ] {
        let outcome = session.execute(sql).unwrap();
        assert_eq!(!matches!(outcome, Outcome::Undeclared), is_stream, "{sql}");
    }
}

#[test]
fn mutated_statements_give_a_plan_or_an_error() {
    let scripts = [
        "CREATE TABLE r AS SELECT \"s\", sum ( v ) / count ( * ) , avg ( k :: numeric ) AS a FROM t WHERE s ILIKE 'a%' GROUP BY 1 ORDER BY a DESC LIMIT 3",
        "SELECT * , split_part ( s , ',' , 1 ) , greatest ( k , 1.5 ) , date_trunc ( 'day' , ts ) + INTERVAL '2 days' FROM t ; SHOW CREATE TABLE t",
        "CREATE VIEW w AS SELECT round ( v , 1 ) , left ( s , 2 ) , strpos ( s , 'a' ) , extract ( dow FROM ts ) , - k % 2 FROM t ; INSERT INTO t SELECT * FROM t",
        "CREATE TABLE r ( PRIMARY KEY ( k ) ) WITH ( 'format' = 'json' ) AS SELECT k , CASE WHEN v > '1' THEN log ( v ) END FROM t WHERE k IN ( 1 , 2 )",
    ];
    let words = Vec::from_iter(scripts.iter().flat_map(|it| it.split(' ')).chain([""; 40]));
    let mut rng = fastrand::Rng::with_seed(5);
    for script in scripts {
        plan(script).unwrap();
        for _ in 0..std::env::var("FLOW_SEEDS").map_or(500, |count| count.parse().unwrap()) {
            let mut tokens = Vec::from_iter(script.split(' '));
            for _ in 0..rng.usize(1..4) {
                let at = rng.usize(..tokens.len());
                tokens[at] = words[rng.usize(..words.len())];
            }
            let mutated = tokens.join(" ");
            match plan(&mutated) {
                Ok(plan) => assert!(plan.explain().contains("Sink"), "{mutated}"),
                Err(errors) => assert!(errors.iter().all(|it| it.position.line > 0), "{mutated}"),
            }
        }
    }
}

#[test]
fn what_is_unsupported_is_named_and_no_mutation_of_it_panics() {
    let cases = [
        ("create unique index i on t ( k )", "CREATE UNIQUE INDEX"),
        ("DROP SCHEMA s", "DROP SCHEMA"),
        ("GRANT SELECT ON t TO ann", "GRANT"),
        ("REFRESH MATERIALIZED VIEW v", "REFRESH MATERIALIZED VIEW"),
        (
            "ALTER TABLE t ADD COLUMN IF NOT EXISTS a INT , ADD ( b TEXT DEFAULT 'x' )",
            "DEFAULT",
        ),
        ("ALTER TABLE t ADD a INT NOT NULL", "ADD"),
        (
            "ALTER TABLE IF EXISTS t RENAME TO u",
            "ALTER TABLE … RENAME",
        ),
        ("ALTER VIEW v AS SELECT k FROM t", "ALTER VIEW"),
        ("CREATE TABLE u ( a INT REFERENCES t )", "REFERENCES"),
        (
            "CREATE TABLE u ( a TEXT , CONSTRAINT c CHECK ( a > '' ) )",
            "CHECK",
        ),
        (
            "INSERT INTO t VALUES ( 1 ) ON DUPLICATE KEY UPDATE k = 1",
            "ON DUPLICATE KEY",
        ),
        ("DROP VIEW a , b", "DROP of several tables"),
    ];
    let mut session = Session::new(Zone::UTC, &Cluster).with_catalog(Arc::new(Cluster));
    let (words, mut rng) = (
        Vec::from_iter(cases.iter().flat_map(|it| it.0.split(' '))),
        fastrand::Rng::with_seed(1),
    );
    for (sql, name) in cases {
        let message = session.command(sql, &[]).err().expect(sql).message;
        assert!(
            message.starts_with(&format!("{name} is not supported")),
            "{sql}: {message}"
        );
        for _ in 0..200 {
            let mutated = sql.split(' ').map(|it| {
                if rng.u8(..5) == 0 {
                    words[rng.usize(..words.len())]
                } else {
                    it
                }
            });
            drop(session.command(&Vec::from_iter(mutated).join(" "), &[]));
        }
    }
}
