//! The PostgreSQL listener gives PostgreSQL's answer or an error.
//!
//! The test replays a recorded sample of generated queries. With `FLOW_QUERIES=COUNT` it asks a
//! real PostgreSQL instead, from the seed `FLOW_SEED` on, and with `FLOW_QUERIES=record` it writes
//! the sample anew.

mod planning;

use std::process::Command;

use crate::broker::Broker;
use crate::harness::{FREE_QUERY_PORTS, Process, Workspace};
use crate::serving::{psql, url};
use crate::tools;

fn python(script: &str) -> Command {
    let mut command = tools::python();
    command.arg(format!("tests/process/dialect/{script}"));
    command
}

fn campaign(arguments: &[&str]) -> Command {
    let mut command = python("campaign.py");
    command.args(arguments);
    command
}

#[test]
fn generated_queries_get_the_answers_of_postgres() {
    let broker = Broker::start();
    let script = Process::spawn(&mut campaign(&["job", &broker.address])).succeeds();
    let workspace = Workspace::new(&script);
    workspace.run().succeeds();
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");

    let seed = std::env::var("FLOW_SEED").unwrap_or("0".to_owned());
    let mut command = match std::env::var("FLOW_QUERIES").as_deref() {
        Ok("record") => campaign(&["record", &url]),
        Ok(count) => campaign(&["run", &url, count, &seed]),
        Err(_) => campaign(&["replay", &url]),
    };
    assert!(command.status().unwrap().success());
}

/// `FLOW_JOB_QUERIES` is the number of generated queries.
#[test]
fn a_query_that_becomes_a_job_gives_the_same_rows_or_is_refused() {
    let broker = Broker::start();
    let script = Process::spawn(&mut campaign(&["job", &broker.address])).succeeds();
    let workspace = Workspace::new(&script);
    workspace.run().succeeds();
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let variable = |name, default: &str| std::env::var(name).unwrap_or(default.to_owned());

    let mut command = python("jobs.py");
    command.envs(FREE_QUERY_PORTS);
    command.args([env!("CARGO_BIN_EXE_thalweg-flow"), &broker.address]);
    command.arg(url(&server, "postgresql"));
    command.args([
        variable("FLOW_JOB_QUERIES", "100"),
        variable("FLOW_SEED", "0"),
    ]);
    assert!(command.status().unwrap().success());
}

/// `FLOW_STATEMENTS` names a folder of other statements, of which it measures the share that runs.
#[test]
fn everyday_statements_agree_with_postgres_as_queries_and_as_views() {
    let ((broker, _), workspace) = (crate::registry::start(""), Workspace::new(""));
    let worker = workspace.flow(&format!("worker -b {}", broker.address));
    let mut command = python("views.py");
    command.args([
        env!("CARGO_BIN_EXE_thalweg-flow"),
        &broker.address,
        &url(&worker, "postgresql"),
    ]);
    match std::env::var("FLOW_STATEMENTS") {
        Ok(folder) => command.args([&folder, "measure"]),
        Err(_) => command.arg("tests/process/dialect/everyday"),
    };
    assert!(command.status().unwrap().success());
}

#[test]
fn long_chains_are_planned_and_unknown_functions_get_advice() {
    let broker = Broker::start();
    broker.produce("t", &[r#"{"x":30,"data":{"t":null,"T":2}}"#, r#"{"x":5}"#]);
    let workspace = Workspace::new("");
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    for (sql, expected) in planning::long_statements().iter().zip(["10\n", "30\n"]) {
        assert_eq!(psql(&url, sql).succeeds(), expected);
    }
    let pairs = Vec::from_iter((0..101).map(|it| format!("({it}, {it})"))).join(", ");
    let sql = format!(
        "SELECT (NULL::int, x) IN ({pairs}), t.data.T FROM t t WHERE data IS NOT NULL AND (x, x) IN ({pairs})"
    );
    assert_eq!(psql(&url, &sql).succeeds(), "|2\n");
    for (sql, cause) in planning::UNKNOWN_FUNCTIONS {
        psql(&url, sql).fails_with(cause);
    }
    psql(
        &url,
        "SELECT (SELECT u.x FROM t u WHERE u.x % 5 = t.x % 5) FROM t",
    )
    .fails_with("more than one row");
}

/// PostgreSQL refuses these, so it cannot be asked.
#[test]
fn queries_that_only_datafusion_answers_keep_working() {
    let broker = Broker::start();
    let workspace =
        Workspace::new("SELECT 'a'::char(3) AS c, '[1]'::json AS j, 1 / 4.0 AS q, 1e40 AS big");
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    let table = "WITH t (i, s) AS (VALUES (1, '2024-03-01T23:00:00-02:00'), (2, NULL), (2, NULL))";
    for (sql, expected) in [
        ("SELECT i + 1 AS x FROM t ORDER BY x * -1", "3\n3\n2\n"),
        ("SELECT DISTINCT i + 1 AS x FROM t ORDER BY -x", "3\n2\n"),
        (
            "SELECT count(*) AS n FROM t GROUP BY i ORDER BY -n",
            "2\n1\n",
        ),
        (
            "SELECT date_trunc('day', s), extract(hour FROM s), lpad(i, 3, '0') FROM t WHERE i = 1",
            "2024-03-02 00:00:00|1|001\n",
        ),
        (
            "SELECT 86400::timestamp, DATE '1970-01-03'::int, INTERVAL '1' WEEK AS w, INTERVAL 2 DAY",
            "1970-01-02 00:00:00|2|7 days|2 days\n",
        ),
        (
            "SELECT nvl(NULL::float8, 1.5), isnan(1 / 3.0), array_max([1.5, 2.25]), array_sum([1, 2.5])",
            "1.5|f|2.25|3.5\n",
        ),
        (
            r"SELECT decode('dGU', 'base64'), 'é' ~ '\p{L}', regexp_instr('aB', 'b', 1, 1, 'i')",
            "\\x7465|t|2\n",
        ),
        (
            "SELECT quantile_cont(i, 0.5) OVER (ORDER BY i ROWS 1 PRECEDING) FROM t",
            "1\n1.5\n2\n",
        ),
        ("SELECT sum(value) FROM range(1 + 3)", "6\n"),
        ("SELECT sum(value) FROM generate_series(3)", "6\n"),
        ("SELECT array_length(generate_series(1, 3), 1)", "3\n"),
    ] {
        let answer = psql(&url, &format!("{table} {sql}")).succeeds();
        assert_eq!(answer, expected, "{sql}");
    }

    let shell = workspace.flow(&format!("sql -f job.sql -o json -b {}", broker.address));
    assert_eq!(
        shell.succeeds().trim_end(),
        r#"{"c":"a  ","j":"[1]","q":0.25,"big":1e40}"#
    );
}

/// PostgreSQL 15 gives `{ab,""}`, `<ab>` and twice `t` for the four that are refused.
#[test]
fn other_groups_and_other_blanks_than_those_of_postgres_are_refused() {
    let broker = Broker::start();
    let workspace = Workspace::new("");
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    for (sql, cause) in [
        ("regexp_match('ab', '(a|ab)(b?)')", "not its longest"),
        (
            r"regexp_replace('ab', '(a|ab)(b?)', '<\1>')",
            "not its longest",
        ),
        (
            "v = 'a'::char(2) FROM (SELECT 'a '::varchar AS v) t",
            "varchar",
        ),
        ("coalesce('a '::varchar, 'b') = 'a'::char(2)", "varchar"),
    ] {
        let mut query = psql(&url, &format!("SELECT {sql}"));
        assert_ne!(query.exit_code(), Some(0), "{sql}");
        assert!(query.stderr().contains(cause), "{}", query.stderr());
    }

    let sql = r"SELECT regexp_match('x.tar.gz', '^(.*?)(\.tar|\.zip)(\.gz)?$'),
        regexp_replace('ab', '(a|ab)(b?)', 'x'), 'a '::varchar = 'a'::char(2)";
    assert_eq!(psql(&url, sql).succeeds(), "{x,.tar,.gz}|x|t\n");

    let rows = "(VALUES (1, 9), (3, 10)) t (id, n)";
    for (sql, refused, cause, advised, expected) in [
        (
            "count(*) FROM (SELECT id % 2 AS ID, 1 AS x, 2 AS @ FROM # GROUP BY ID) z",
            "X",
            "double quotes",
            "\"X\"",
            "2\n",
        ),
        (
            "DISTINCT ON (id % 2) id FROM # ORDER BY id % 2, n::text::@",
            "jsonb",
            "to text",
            "jsonb::text",
            "3\n",
        ),
        (
            "count(*) FROM @) z",
            "(VALUES (5)) a (k), LATERAL (SELECT DISTINCT n > 0 FROM # WHERE id < k",
            "a join with DISTINCT",
            "(SELECT DISTINCT k, n > 0 FROM (VALUES (5)) a (k) JOIN # ON id < k",
            "1\n",
        ),
        (
            "@ ORDER BY 1",
            "(SELECT count(*) FROM (VALUES (2), (4)) a (k) WHERE k < id) FROM #",
            "as a join",
            "count(k) FROM # LEFT JOIN (VALUES (2), (4)) a (k) ON k < id GROUP BY id",
            "0\n1\n",
        ),
        (
            "@ GROUP BY ROLLUP (1) ORDER BY 1",
            "1, count(*) + 1 FROM #",
            "a column of a subquery",
            "k, count(*) + 1 FROM (SELECT 1 AS k FROM #) z",
            "1|3\n|3\n",
        ),
        (
            "@ = b FROM (SELECT (1, 2) AS a, (1, NULL::int) AS b) z",
            "greatest(a, b)",
            "CASE",
            "CASE WHEN a > b THEN a ELSE b END",
            "t\n",
        ),
    ] {
        let ask = |part| {
            psql(
                &url,
                &format!("SELECT {}", sql.replace('@', part).replace('#', rows)),
            )
        };
        ask(refused).fails_with(cause);
        assert_eq!(ask(advised).succeeds(), expected);
    }

    // The advice gives the rows that PostgreSQL has for the refused form.
    let tables =
        "WITH a AS (SELECT 1 AS k, 2.0 AS j), b AS (SELECT 1.0 AS k, 2 AS j), c AS (SELECT 3 AS k)";
    for (refused, advised, expected) in [
        (
            "k, j FROM a JOIN b USING (k, j)",
            "b.k, a.j FROM a JOIN b ON a.k = b.k AND a.j = b.j",
            "1.0|2.0\n",
        ),
        (
            "k, j FROM a RIGHT JOIN (c JOIN c d USING (k)) USING (k)",
            "c.k, j FROM a RIGHT JOIN (c JOIN c d USING (k)) ON a.k = c.k",
            "3|\n",
        ),
    ] {
        psql(&url, &format!("{tables} SELECT {refused}")).fails_with("rather than ON");
        assert_eq!(
            psql(&url, &format!("{tables} SELECT {advised}")).succeeds(),
            expected
        );
    }
}

/// PostgreSQL 15 gives NULL, four rows, `1,2`, NULL and `{{1,2}}` for those that are refused.
#[test]
fn the_elements_of_an_array_with_several_dimensions_are_refused() {
    let broker = Broker::start();
    let workspace = Workspace::new("");
    let server = workspace.flow(&format!("serve -b {}", broker.address));
    let url = url(&server, "postgresql");
    for sql in [
        "(ARRAY[[1, 2], [3, 4]])[1]",
        "unnest(a) FROM (SELECT ARRAY[[1, 2], [3, 4]] AS a) t",
        "array_to_string(ARRAY[ARRAY[1, 2]], ',')",
        "(array_agg(ARRAY[1, 2]))[1]",
        "ARRAY[[1, 2]]::text",
    ] {
        let mut query = psql(&url, &format!("SELECT {sql}"));
        assert_ne!(query.exit_code(), Some(0), "{sql}");
        let said = query.stderr();
        assert!(said.contains("several dimensions"), "{sql}: {said}");
    }

    let sql = "SELECT cardinality(a), array_dims(a) FROM (SELECT ARRAY[[1, 2], [3, 4]] AS a) t";
    assert_eq!(psql(&url, sql).succeeds(), "4|[1:2][1:2]\n");
}
