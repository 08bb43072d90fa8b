//! The backfills of views over captured tables, beside the same statements as queries.

use std::process::Command;
use std::time::Duration;

use crate::broker::Broker;
use crate::connectors::Postgres;
use crate::job::{flow, template};
use crate::process::Process;
use crate::{Result, figures, server};

const TABLES: [&str; 8] = [
    "sale", "nation", "supplier", "customer", "part", "supply", "orders", "line",
];
const VIEW_MEMORY: &str = "256MB";
/// A query cannot spill, so it gets what it needs.
const QUERY_MEMORY: &str = "4GB";
/// With this hint, a view's job ends after its backfill.
pub(crate) const BOUNDED: &str = "/*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// Returns the rows of a query as sorted lines of CSV.
pub(crate) fn ask(broker: &Broker, sql: &str) -> Result<Vec<String>> {
    let mut shell = Command::new(&broker.worker);
    shell.args([
        "sql",
        "-o",
        "csv",
        "--query-memory",
        QUERY_MEMORY,
        "-b",
        &broker.address,
        "-e",
        sql,
    ]);
    Ok(sorted(
        server::output(shell.current_dir(&broker.directory))?
            .lines()
            .skip(1),
    ))
}

pub(crate) fn sorted<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut lines = Vec::from_iter(lines.map(|it| it.replace('|', ",")));
    lines.sort();
    lines
}

/// Copies tables to the topics that start with `source`, and returns the running connector.
pub(crate) fn capture(
    broker: &Broker,
    database: &Postgres,
    source: &str,
    tables: &[&str],
) -> Result<Process> {
    let file = format!(
        "meta: {{name: {source}, type: postgres-source, topic: {source}}}\n\
         postgres: {{url: '{}', tables: {tables:?}, topic-per-table: true}}",
        database.url
    );
    std::fs::write(broker.directory.path().join("source.yaml"), file)?;
    let job = flow(broker, &["run", "source.yaml"])?;
    for table in tables {
        let count = database.sql(&format!("SELECT count(*) FROM {table}"))?;
        let sql = format!(r#"SELECT count(*) FROM typed."{source}.public.{table}""#);
        while !ask(broker, &sql).is_ok_and(|it| it == [count.as_str()]) {
            if job.peak_mib().is_none() {
                return job.fail("the source has ended");
            }
            std::thread::sleep(POLL_PAUSE);
        }
    }
    Ok(job)
}

/// Makes a query read the captured tables.
fn over_topics(query: &str, source: &str, hint: &str) -> String {
    let is_read = |table: &&str| query.split([' ', ',', '\n', ')']).any(|it| it == *table);
    let step =
        |table| format!(r#"{table} AS (SELECT * FROM typed."{source}.public.{table}" {hint})"#);
    let steps = Vec::from_iter(TABLES.into_iter().filter(is_read).map(step));
    format!("WITH {} {query}", steps.join(", "))
}

/// Measures each statement at each size, and compares each view with PostgreSQL's result.
pub(crate) fn measure(broker: &Broker, sizes: &[u64]) -> Result {
    let (database, cases) = (Postgres::start(broker)?, template(&["backfills"])?);
    for rows in sizes {
        let source = format!("shop{rows}");
        database.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public")?;
        database.sql(&template(&["backfill-tables"])?.replace("{rows}", &rows.to_string()))?;
        capture(broker, &database, &source, &TABLES)?.stop()?;
        for (name, query) in cases.split("-- ").filter_map(|it| it.split_once('\n')) {
            let query = query.trim_end().trim_end_matches(';');
            let view = format!("{source}_{}", name.replace(' ', "_"));
            let script = format!(
                "CREATE TABLE {view} AS {}",
                over_topics(query, &source, BOUNDED)
            );
            std::fs::write(broker.directory.path().join("view.sql"), script)?;
            let asked = over_topics(query, &source, "");
            for (variant, arguments) in [
                (
                    "query",
                    &[
                        "sql",
                        "-o",
                        "csv",
                        "--query-memory",
                        QUERY_MEMORY,
                        "-e",
                        &asked,
                    ][..],
                ),
                (
                    "view",
                    &["run", "view.sql", "--name", &view, "--memory", VIEW_MEMORY],
                ),
            ] {
                let usage = flow(broker, arguments)?.finish()?;
                let measured = [
                    ("cpu_seconds", usage.cpu_seconds),
                    ("peak_mebibytes", usage.peak_mib),
                ];
                figures::of_variant(variant, &format!("{name}, {rows} rows"), &measured);
            }
            if ask(broker, &format!("SELECT * FROM {view}"))?
                != sorted(database.sql(query)?.lines())
            {
                return Err(format!("view {view} differs from PostgreSQL's result").into());
            }
        }
    }
    database.process.stop().map(drop)
}
