//! One list of statements has the same results and messages through each entrance.
//!
//! Each paragraph of the list is one request. It has PostgreSQL's rows, unless it ends with its own
//! rows or error.

use serde_json::Value;

use super::Cluster;
use crate::connectors::postgres::Postgres;
use crate::harness::{Process, wait_until};
use crate::tools;

const STATEMENTS: &str = include_str!("entrances.sql");

/// The rows with `|` between their values, or a message without its position.
type Outcome = Result<Vec<String>, String>;
type Entrance = fn(&Cluster, &str) -> Outcome;

fn psql(url: &str, sql: &str) -> Outcome {
    let mut psql = Process::spawn(
        tools::psql()
            .args(["-XAtwq", url, "-c", sql])
            .env("LC_ALL", "C.UTF-8"),
    );
    match psql.exit_code() {
        Some(0) => Ok(psql.stdout().lines().map(str::to_owned).collect()),
        _ => Err(psql
            .stderr()
            .split_once("ERROR:")
            .unwrap()
            .1
            .trim()
            .to_owned()),
    }
}

fn shell(cluster: &Cluster, arguments: [&str; 2]) -> Outcome {
    let command = format!("sql -o json -b {}", cluster.broker.address);
    let mut shell = Process::spawn(cluster.workspace.command(&command).args(arguments));
    if shell.exit_code() != Some(0) {
        return Err(shell
            .stderr()
            .lines()
            .last()
            .unwrap()
            .splitn(3, ": ")
            .last()
            .unwrap()
            .to_owned());
    }
    let row = |line: &str| {
        // The raw text has the scale of a decimal, and the map has the order of the columns.
        let raw: std::collections::BTreeMap<String, &serde_json::value::RawValue> =
            serde_json::from_str(line).ok()?;
        let ordered: serde_json::Map<_, _> = serde_json::from_str(line).ok()?;
        let cells = ordered.iter().map(|(name, it)| {
            if it.is_number() {
                raw[name].get()
            } else {
                it.as_str().unwrap_or_default()
            }
        });
        Some(Vec::from_iter(cells).join("|"))
    };
    Ok(shell.stdout().lines().filter_map(row).collect())
}

fn console(cluster: &Cluster, sql: &str) -> Outcome {
    let mut rows = Vec::new();
    for event in cluster
        .console(sql)
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok())
    {
        if let Some(message) = event["error"]["message"].as_str() {
            return Err(message.to_owned());
        }
        for row in event["rows"].as_array().into_iter().flatten() {
            rows.push(
                Vec::from_iter(
                    row.as_array()
                        .unwrap()
                        .iter()
                        .map(|it| it.as_str().unwrap_or_default()),
                )
                .join("|"),
            );
        }
    }
    Ok(rows)
}

#[test]
fn each_entrance_has_the_results_of_postgresql_or_the_same_message() {
    let (cluster, server) = (
        Cluster::start("num.partitions=1"),
        Postgres::start("SELECT 1"),
    );
    let mut cases = Vec::from_iter(STATEMENTS.trim().split("\n\n").map(|text| {
        if let Some((sql, rows)) = text.split_once("\n-- rows: ") {
            (sql, Ok(rows.split(';').map(str::to_owned).collect()))
        } else if let Some((sql, part)) = text.split_once("\n-- error: ") {
            (sql, Err(part.to_owned()))
        } else {
            let refresh = if text.ends_with("FROM worth") {
                "REFRESH MATERIALIZED VIEW worth;"
            } else {
                ""
            };
            (
                text,
                Ok(psql(&server.url("postgres"), &format!("{refresh}{text}")).unwrap()),
            )
        }
    }));
    let entrances: [(&str, Entrance); 4] = [
        ("psql", |cluster, sql| psql(&cluster.postgres, sql)),
        ("console", console),
        ("shell", |cluster, sql| shell(cluster, ["-e", sql])),
        ("file", |cluster, sql| {
            cluster
                .workspace
                .write("list.sql", sql.replace('\n', "\r\n"));
            shell(cluster, ["-f", "list.sql"])
        }),
    ];
    for (name, run) in entrances {
        let mut wrong = Vec::new();
        for (sql, expected) in &mut cases {
            if sql.ends_with("FROM worth") && wrong.is_empty() {
                wait_until("the view has caught up", || {
                    psql(&cluster.postgres, sql) == *expected
                });
            }
            match (run(&cluster, sql), expected) {
                // The other entrances must have the whole message of the first.
                (Err(message), Err(part)) if name == "psql" && message.contains(&*part) => {
                    *part = message
                }
                (outcome, expected) => wrong.extend(
                    (outcome != *expected).then(|| format!("{sql}\n{outcome:?}, not {expected:?}")),
                ),
            }
        }
        assert!(wrong.is_empty(), "{name}: {}", wrong.join("\n\n"));
    }
}
