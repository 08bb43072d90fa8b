//! Errors, spellings and seeded fuzzing of scripts, and the support table of the manual.
#![cfg(test)]

use flow_model::{Changelog, DataType, Options, Zone};
use flow_plan::{AGGREGATES, Plan, Table};

struct Any;

impl flow_sql::Connectors for Any {
    fn source(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Append)
    }

    fn has_lookups(&self, _: &Table) -> bool {
        true
    }

    fn sink(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Retract)
    }

    fn metadata(&self, _: &Options, _: &str, _: bool) -> Result<DataType, String> {
        Ok(DataType::String)
    }
}

/// No function can be loaded.
impl flow_sql::Functions for Any {
    fn define(&self, _: &flow_sql::FunctionDefinition) -> Result<flow_sql::FunctionBody, String> {
        Err("no code".to_owned())
    }

    fn bind(&self, _: &flow_sql::FlinkCall<'_>) -> Result<Option<flow_sql::BoundFunction>, String> {
        Ok(None)
    }
}

/// The script starts on line 2.
fn plan(script: &str) -> Result<Plan, Vec<String>> {
    let table = "\u{feff}CREATE TABLE t (k INT PRIMARY KEY NOT ENFORCED, v INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts);\r\n";
    flow_sql::plan(
        &format!("{table}{script}"),
        Zone::UTC,
        &Any,
        Some(&Any),
        None,
    )
    .map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

#[test]
fn each_bad_statement_is_reported_with_line_and_column() {
    let script = "CREATE FUNCTION f AS 'a.B' LANGUAGE C;\nSELECT * FROM t MATCH_RECOGNIZE (x);\nSELECT K FROM t;\nSET 'table.exec.unheard-of' = '1 h';\nCREATE TABLE s WITH ('password' 'secret')";
    assert_eq!(
        plan(script).unwrap_err(),
        [
            "2:37: expected JAVA or SCALA or PYTHON, found C",
            "3:34: expected PATTERN, found x",
            "4:8: column `K` does not exist; names are case-sensitive, and there is `k`",
            "5:1: the setting 'table.exec.unheard-of' is not supported",
            "6:33: expected =, found a string",
        ]
    );
}

#[test]
fn all_unsupported_clauses_and_functions_of_a_statement_are_reported() {
    let script = "SELECT mask(k), UPPER(geo(v)), NTILE(4) OVER (ORDER BY ts)
FROM t MATCH_RECOGNIZE (ALL ROWS PER MATCH DEFINE a AS v > LAST(v))
GROUP BY ROLLUP (k) EXCEPT SELECT CAST(score(v) AS MAP<INT, DECIMAL(3)>) FROM t";
    assert_eq!(
        plan(script).unwrap_err(),
        [
            "2:8: function MASK is not supported",
            "2:23: function GEO is not supported",
            "2:32: function NTILE is not supported",
            "3:25: ALL ROWS PER MATCH is not supported",
            "4:40: function SCORE is not supported",
        ]
    );
}

#[test]
fn a_result_of_unknown_type_suits_every_place_and_hides_no_other_error() {
    let with_function = |script| plan(&format!("CREATE FUNCTION f AS 'a.B'; {script}"));
    for script in [
        "INSERT INTO t SELECT f(k).a[1].b * 2, -f(v), f(ts) + INTERVAL '1' DAY FROM t WHERE f(k)",
        "SELECT UPPER(f(k)), ROUND(AVG(f(v)), 2) FROM t GROUP BY f(k) HAVING SUM(f(v)) > 1",
        "SELECT k, f(v) + 1 FROM t GROUP BY k HAVING f(ts)",
        "SELECT a, w.b FROM t, LATERAL TABLE(f(k)) w JOIN t u ON u.k = w.c",
        "INSERT INTO t SELECT k, w.* FROM t LEFT JOIN LATERAL TABLE(f(k)) w ON TRUE",
        "SELECT a || b FROM t, UNNEST(f(k)) AS w(a, b) UNION SELECT 'x'",
        "CREATE TABLE s (v INT, e AS f(v), WATERMARK FOR e AS e - INTERVAL '1' SECOND);
         SELECT COUNT(*) FROM s GROUP BY TUMBLE(e, INTERVAL '1' DAY)",
    ] {
        with_function(script).expect(script);
    }
    for (script, error) in [
        ("SELECT f(w) FROM t", "column `w` does not exist"),
        ("SELECT g(f(v)) FROM t", "function G is not supported"),
        ("SELECT b FROM t, LATERAL TABLE(f(k)) w(a)", "column `b`"),
        ("INSERT INTO t SELECT f(k), ts, ts FROM t", "cannot assign"),
        ("SELECT f(ts), v FROM t GROUP BY k", "column `v` is neither"),
        (
            "DROP FUNCTION f; SELECT f(1)",
            "function F is not supported",
        ),
        ("CREATE FUNCTION F AS 'a.C'", "exists already"),
    ] {
        let errors = with_function(script).unwrap_err();
        assert!(errors[0].contains(error), "{script}: {errors:?}");
    }
}

#[test]
fn naming_the_default_character_set_changes_nothing() {
    let explain = |clause: &str| {
        let script = format!(
            "CREATE TABLE s (a VARCHAR(9) {clause} NOT NULL);
            INSERT INTO s SELECT CAST(v AS CHAR(2) {clause}) FROM t"
        );
        plan(&script).map(|plan| plan.explain())
    };
    assert_eq!(
        explain("CHARACTER SET `UTF-16LE`").unwrap(),
        explain("").unwrap()
    );
    let errors = explain("CHARACTER SET LATIN1").unwrap_err();
    assert!(errors[0].contains("only CHARACTER SET"), "{errors:?}");
}

#[test]
fn reset_without_a_key_removes_all_earlier_settings() {
    let script = "SET 'pipeline.name' = 'a'; SET 'table.local-time-zone' = 'Asia/Tokyo';
        CREATE VIEW w AS SELECT 1; RESET; SET 'parallelism.default' = '2'; SELECT * FROM w";
    let settings = plan(script).unwrap().settings;
    assert_eq!((settings.name, settings.zone), (None, Zone::UTC));
    assert_eq!(settings.parallelism, Some(2));
    assert_eq!(flow_sql::outline(script).pipeline_name, None);

    let excerpt = flow_sql::Excerpt {
        sink: 0,
        tables: &[],
        last_window_end: None,
    };
    let for_flink = excerpt.statements(script).unwrap();
    assert_eq!(
        Vec::from_iter(for_flink.iter().map(|(_, text)| text.as_str())),
        [
            "CREATE VIEW w AS SELECT 1",
            "SET 'parallelism.default' = '2'",
            "SELECT * FROM w"
        ]
    );

    let errors = plan(&format!("{script}; RESET")).unwrap_err();
    assert!(errors[0].contains("RESET needs a key"), "{errors:?}");
}

#[test]
fn a_statement_that_is_not_parsed_in_full_does_not_take_in_the_next_one() {
    for (first, error) in [
        (
            "SET a.dir = file:///tmp/a;",
            "2:13: put this value in quotes",
        ),
        (
            "SET 'a.dir' = 'b'",
            "3:1: expected the end of the statement",
        ),
        ("SET a.dir = b", "3:1: expected the end of the statement"),
        ("SHOW TABLES", "3:1: expected the end of the statement"),
    ] {
        let errors = plan(&format!("{first}\nSELECT 1; SELECT 2")).unwrap_err();
        assert!(errors[0].starts_with(error), "{errors:?}");
    }
    let script = "SET pipeline.name = my-job.1 -- why\n; SELECT 1";
    assert!(plan(script).is_ok());
    assert_eq!(flow_sql::outline(script).pipeline_name.unwrap(), "my-job.1");
}

#[test]
fn explain_neither_drops_nor_runs_an_insert() {
    let insert = "INSERT INTO t SELECT * FROM t";
    let explain = |script: &str| plan(&format!("{script}; SELECT k FROM t")).map(|it| it.explain());
    let expected = explain("SHOW TABLES").unwrap();
    for skipped in [
        "EXPLAIN SELECT CAST('a' AS VARCHAR CHARACTER SET `UTF-16LE`)".to_owned(),
        format!("EXPLAIN PLAN FOR\n{insert}"),
        format!("EXPLAIN STATEMENT SET BEGIN\n{insert}; END"),
    ] {
        assert_eq!(explain(&skipped).unwrap(), expected);
    }

    assert_eq!(
        explain(&format!("EXPLAIN SELECT 1\n{insert}")).unwrap_err(),
        ["3:1: expected the end of the statement, found INSERT"]
    );
    assert_eq!(
        explain("EXPLAIN SELECT 1\nSET 'table.local-time-zone' = 'UTC'").unwrap_err(),
        ["3:1: expected the end of the statement, found SET"]
    );
    let set = format!("EXPLAIN STATEMENT SET BEGIN {insert};\n{insert}; END");
    assert_eq!(
        explain(&set).unwrap_err(),
        ["3:1: EXPLAIN of a statement set with several statements is not supported"]
    );
}

#[test]
fn quit_ends_a_script() {
    let explain = |script| plan(script).map(|it| it.explain());
    for script in ["SELECT k FROM t; QUIT;", "SELECT k FROM t; exit"] {
        assert_eq!(
            explain(script).unwrap(),
            explain("SELECT k FROM t").unwrap()
        );
    }
    assert_eq!(
        explain("QUIT; SELECT k FROM t").unwrap_err(),
        ["2:7: Flink never runs what follows QUIT or EXIT"]
    );
}

#[test]
fn patterns_that_flink_lacks_are_refused() {
    for (clauses, error) in [
        ("PATTERN (A | B)", "alternatives"),
        ("PATTERN ((A B)+ C)", "not to a group"),
        ("PATTERN (A B+)", "greedy"),
        ("PATTERN (A*? B?)", "not optional"),
        ("PATTERN (A B A)", "twice"),
        ("PATTERN (A{3,2} B)", "upper bound"),
        ("PATTERN (A) WITHIN INTERVAL '1' MONTH", "WITHIN takes"),
        (
            "MEASURES SUM(A.v + B.v) AS s PATTERN (A B)",
            "one pattern variable",
        ),
        ("MEASURES NEXT(A.v) AS n PATTERN (A)", "outside the match"),
    ] {
        let clause = format!("MATCH_RECOGNIZE (ORDER BY ts {clauses} DEFINE A AS TRUE)");
        let errors = plan(&format!("SELECT * FROM t {clause}")).unwrap_err();
        assert!(errors[0].contains(error), "{clauses}: {errors:?}");
    }
}

#[test]
fn what_would_give_other_results_than_flink_is_refused() {
    for (script, error) in [
        (
            "SELECT (SELECT MAX(v) FROM t s WHERE s.k < t.k) FROM t",
            "only by =",
        ),
        (
            "SELECT k FROM t WHERE EXISTS (SELECT MAX(v) FROM t s WHERE s.k = t.v)",
            "must be scalar or LATERAL",
        ),
        (
            "SELECT (SELECT COUNT(*) FROM t s WHERE s.k = t.v HAVING COUNT(*) > 1) FROM t",
            "have no HAVING",
        ),
        (
            "SELECT k FROM t WHERE 1 IN (SELECT RANK() OVER (ORDER BY v) FROM t s WHERE s.k = t.v)",
            "OVER is not supported in a correlated subquery",
        ),
        (
            "SELECT /*+ STATE_TTL('s' = '1d') */ COUNT(*) FROM t",
            "STATE_TTL names `s`",
        ),
        (
            "SELECT GROUPING(v) FROM t GROUP BY ROLLUP (k)",
            "GROUPING takes expressions of GROUP BY",
        ),
        (
            "SELECT LISTAGG(CAST(v AS STRING)) FROM t GROUP BY HOP(ts, INTERVAL '1' SECOND, INTERVAL '1' HOUR)",
            "copied into 3600 windows",
        ),
        (
            "CREATE CATALOG c WITH ('type' = 'paimon')",
            "catalogs of type 'paimon' are not supported",
        ),
        ("USE other", "database `other` does not exist"),
        (
            "CREATE DATABASE d; USE d; SELECT * FROM t",
            "table or view `d.t` does not exist",
        ),
        (
            "CREATE DATABASE d; CREATE TABLE d.s LIKE t; DROP DATABASE d",
            "add CASCADE",
        ),
        ("ALTER TABLE t ADD v INT", "column `v` exists already"),
    ] {
        let errors = plan(script).unwrap_err();
        assert!(errors[0].contains(error), "{script}: {errors:?}");
    }
}

#[test]
fn nothing_supported_is_reported_beside_a_syntax_error() {
    let paths = std::fs::read_dir("../flink/cases")
        .unwrap()
        .map(|entry| entry.unwrap().path());
    for case in paths.filter(|path| path.extension().unwrap() == "sql") {
        for (_, statement) in flow_sql::split(&std::fs::read_to_string(case).unwrap()).unwrap() {
            let errors = plan(&format!("oops {statement}")).unwrap_err();
            assert!(
                errors.iter().all(|error| !error.contains("not supported")),
                "{errors:?}"
            );
        }
    }
}

#[test]
fn case_comments_and_line_ends_do_not_change_a_plan() {
    let explain = |script| plan(script).unwrap().explain();
    assert_eq!(
        explain("select `k`, /* a; */ sum(v) -- it's;\r\nfrom t where v<-1 group by k;;"),
        explain("SELECT k, SUM(v) FROM t WHERE v < -1 GROUP BY k")
    );
}

#[test]
fn a_statement_set_is_split_off_whole() {
    let set = "EXECUTE STATEMENT SET BEGIN\nINSERT INTO a SELECT 1;\nINSERT INTO b SELECT 2;\nEND";
    assert_eq!(
        Vec::from_iter(
            flow_sql::split(&format!("SET 'é' = ';'; {set};"))
                .unwrap()
                .into_iter()
                .map(|it| it.1)
        ),
        ["SET 'é' = ';'", set]
    );
}

#[test]
fn state_keeps_its_name_when_a_filter_is_added_and_changes_its_schema_with_its_meaning() {
    let state = |script| {
        plan(script)
            .unwrap()
            .states()
            .into_iter()
            .map(|state| (state.name, state.schema))
            .next()
            .unwrap()
    };
    let stored = (
        "query/Aggregate(k)".to_owned(),
        "key [k], Sum(v) of (k INT, v INT)".to_owned(),
    );
    assert_eq!(state("SELECT k, SUM(v) FROM t GROUP BY k"), stored);
    assert_eq!(
        state("SELECT k, SUM(v) + 1 FROM t WHERE v > 0 GROUP BY k"),
        stored
    );
    assert_ne!(state("SELECT k, SUM(v * 2) FROM t GROUP BY k"), stored);
    assert_ne!(state("VALUES (1)"), state("VALUES (2)"));
    assert_ne!(
        state("SELECT SUM(v) FROM t GROUP BY TUMBLE(ts, INTERVAL '1' HOUR)"),
        state("SELECT SUM(v) FROM t GROUP BY TUMBLE(ts, INTERVAL '2' HOUR)")
    );
}

#[test]
fn state_changes_with_aliased_expressions_filters_on_updates_and_join_intervals() {
    for script in [
        "SELECT SUM(x) FROM (SELECT v * ? AS x FROM t)",
        "SELECT COUNT(*) FROM (SELECT k + ? AS x FROM t) WHERE x > 0 GROUP BY x",
        "SELECT SUM(v) FROM (SELECT v FROM t UNION ALL SELECT v * ? FROM t)",
        "SELECT SUM(n) FROM (SELECT COUNT(*) AS n FROM t GROUP BY v) WHERE n > ?",
        "SELECT a.k FROM t a, t b WHERE a.v = b.v AND a.ts BETWEEN b.ts AND b.ts + INTERVAL '?' HOUR",
    ] {
        let states = |number| plan(&script.replace('?', number)).unwrap().states();
        assert_eq!(states("2"), states("2"), "{script}");
        assert_ne!(states("2"), states("3"), "{script}");
    }
}

#[test]
fn reordered_branches_do_not_exchange_their_state() {
    let states = |a, b| {
        plan(&format!(
            "SELECT SUM(v) FROM t WHERE k = {a} UNION ALL SELECT SUM(v) FROM t WHERE k = {b}"
        ))
        .unwrap()
        .states()
    };
    assert_ne!(states(1, 2), states(2, 1));
}

#[test]
fn mutated_scripts_give_a_plan_or_an_error() {
    let prelude = std::fs::read_to_string("../flink/prelude.sql").unwrap();
    let cases = std::fs::read_dir("../flink/cases")
        .unwrap()
        .chain(std::fs::read_dir("../flink/functions").unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().unwrap() == "sql");
    for case in cases {
        let (script, mut rng) = (
            std::fs::read_to_string(case).unwrap(),
            fastrand::Rng::with_seed(3),
        );
        let tokens: Vec<_> = script.split_inclusive([' ', '(', ')']).collect();
        for _ in 0..std::env::var("FLOW_SEEDS").map_or(10, |count| count.parse().unwrap()) {
            let mut mutated = tokens.clone();
            mutated[rng.usize(..tokens.len())] = if rng.bool() {
                ""
            } else {
                tokens[rng.usize(..tokens.len())]
            };
            match plan(&format!("{prelude}{}", mutated.concat())) {
                Ok(plan) => assert!(plan.explain().contains("Sink")),
                Err(errors) => assert!(errors.iter().all(|error| !error.starts_with("0:"))),
            }
        }
    }
}

const FEATURES: &[(&str, &str)] = &[
    (
        "`LIKE`, views, `WITH`, `CREATE TABLE … AS`",
        "CREATE TABLE s LIKE t; CREATE VIEW w AS WITH x AS (SELECT * FROM s) SELECT * FROM x; CREATE TABLE y AS SELECT * FROM w",
    ),
    (
        "Statement sets, `OPTIONS` hints",
        "EXECUTE STATEMENT SET BEGIN INSERT INTO t SELECT * FROM t /*+ OPTIONS('a'='b') */; END",
    ),
    (
        "`VALUES`, `UNNEST`, `UNION [ALL]`",
        "SELECT x FROM t, UNNEST(ARRAY[k]) AS u(x) UNION VALUES (1)",
    ),
    (
        "Aggregates with `DISTINCT` and `FILTER`",
        "SELECT COUNT(DISTINCT v) FILTER (WHERE k > 0) FROM t",
    ),
    (
        "Window table functions",
        "SELECT * FROM TABLE(CUMULATE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' HOUR, INTERVAL '1' DAY))",
    ),
    (
        "Group windows",
        "SELECT COUNT(*) FROM t GROUP BY SESSION(ts, INTERVAL '1' HOUR)",
    ),
    (
        "Deduplication, top-N, `QUALIFY`",
        "SELECT * FROM t QUALIFY ROW_NUMBER() OVER (ORDER BY v) <= 3",
    ),
    (
        "`OVER`",
        "SELECT SUM(v) OVER w, LAG(v) OVER w FROM t WINDOW w AS (ORDER BY ts)",
    ),
    (
        "Inner, outer and interval joins",
        "SELECT * FROM t FULL JOIN t s ON t.k = s.k AND t.ts BETWEEN s.ts AND s.ts + INTERVAL '1' HOUR",
    ),
    (
        "Temporal joins on event time",
        "SELECT * FROM t JOIN t FOR SYSTEM_TIME AS OF t.ts s ON t.v = s.k",
    ),
    ("`EXISTS`, `[NOT] IN`, scalar and `LATERAL` subqueries",
        "SELECT (SELECT MAX(v) FROM t) FROM t, LATERAL (SELECT v AS w FROM t s WHERE s.v = t.k LIMIT 2)
        WHERE k NOT IN (SELECT v FROM t) AND EXISTS (SELECT 1 FROM t s WHERE s.k = t.v)",
    ),
    ("`INTERSECT [ALL]`, `EXCEPT [ALL]`", "SELECT k FROM t EXCEPT SELECT v FROM t"),
    ("`GROUPING SETS`, `ROLLUP`, `CUBE`, `GROUPING`", "SELECT k, GROUPING(k) FROM t GROUP BY ROLLUP (k)"),
    ("`STATE_TTL` hints", "SELECT /*+ STATE_TTL('t'='1d') */ COUNT(*) FROM t"),
    ("Databases, catalogs in memory, `ALTER TABLE`", "CREATE DATABASE d; ALTER TABLE t RENAME TO d.t; USE d; SELECT * FROM t"),
    ("Static partitions", "CREATE TABLE s (p INT, v INT) PARTITIONED BY (p); INSERT INTO s PARTITION (p = 1) SELECT v FROM t"),
    ("Other catalogs, except those of [Iceberg](iceberg-sql.md)", "CREATE CATALOG c WITH ('type' = 'paimon'); SELECT 1"),
    ("[Lookup joins](sql-connectors.md#jdbc) with `jdbc` tables, `LOOKUP` hints", "SELECT /*+ LOOKUP('table'='t', 'async'='true') */ * FROM (SELECT v, PROCTIME() AS p FROM t) a JOIN t FOR SYSTEM_TIME AS OF a.p ON a.v = t.k"),
    (
        "[`MATCH_RECOGNIZE`](patterns.md)",
        "SELECT * FROM t MATCH_RECOGNIZE (ORDER BY ts MEASURES a.v AS v PATTERN (a) DEFINE a AS TRUE)",
    ),
    (
        "[Scalar and table functions in Java or PyFlink, aggregate functions in Java](java-and-pyflink.md)",
        "CREATE FUNCTION f AS 'a.B'; SELECT f(1)",
    ),
    ("`INSERT OVERWRITE`","INSERT OVERWRITE t SELECT * FROM t",
    ),
];

#[test]
fn a_lookup_hint_gives_retries_to_the_table_that_it_names() {
    let retries = |options: &str| {
        let planned = plan(&format!(
            "SELECT /*+ LOOKUP({options}) */ * FROM (SELECT v, PROCTIME() AS p FROM t) a
            JOIN t FOR SYSTEM_TIME AS OF a.p x ON a.v = x.k JOIN t FOR SYSTEM_TIME AS OF a.p y ON a.v = y.k"
        ));
        let retry =
            |(_, lookup): (_, &flow_plan::Lookup)| lookup.retry.map(|it| (it.delay_ms, it.count));
        planned.map(|plan| Vec::from_iter(plan.lookups().map(retry)))
    };
    let retry = "'retry-predicate'='lookup_miss', 'retry-strategy'='fixed_delay', 'fixed-delay'='5s', 'max-attempts'='3'";
    assert_eq!(
        retries(&format!("'table'='y', {retry}")),
        Ok(vec![None, Some((5_000, 3))])
    );
    assert_eq!(
        retries(&format!("'table'='t', {retry}")),
        Ok(vec![Some((5_000, 3)); 2])
    );
    let tuning = "'table'='x', 'async'='true', 'output-mode'='allow_unordered', 'capacity'='9', 'timeout'='1s', 'shuffle'='true'";
    assert_eq!(retries(tuning), Ok(vec![None; 2]));
    for (options, cause) in [
        ("'table'='z'", "`z` is no table or alias"),
        ("'async'='true'", "'table'"),
        ("'table'='x', 'max-attempts'='3'", "'retry-predicate'"),
        ("'table'='x', 'asynk'='true'", "'asynk' is unknown"),
    ] {
        let errors = retries(options).unwrap_err();
        assert!(errors[0].contains(cause), "{errors:?}");
    }
}

#[test]
fn the_support_table_is_current() {
    let (path, marker) = (
        "../../docs/reference/flow/flink-sql.md",
        "<!-- Generated by `FLOW_REWRITE=1 scripts/flow.sh test support_table`. -->\n",
    );
    let rows: String = FEATURES
        .iter()
        .map(|(name, script)| {
            format!(
                "| {name} | {} |\n",
                if plan(script).is_ok() { "yes" } else { "no" }
            )
        })
        .collect();
    let list = |names: Vec<&str>| {
        names
            .chunks(8)
            .map(|line| format!("`{}`", line.join("`, `")))
            .collect::<Vec<_>>()
            .join(",\n")
    };
    let (aggregates, functions) = (
        list(AGGREGATES.iter().map(|(name, _)| *name).collect()),
        list(flow_expr::function_names()),
    );
    let page = std::fs::read_to_string(path).unwrap();
    let expected = format!(
        "{}{marker}\n| feature | supported |\n|---|---|\n{rows}\nAggregates: {aggregates}.\n\nFunctions and operators: {functions}.\n",
        page.split_once(marker).unwrap().0
    );
    if std::env::var_os("FLOW_REWRITE").is_some() {
        std::fs::write(path, &expected).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), expected);
}

#[test]
fn operands_that_double_at_each_level_are_refused() {
    let query = |level: &str, depth| {
        let term = (0..depth).fold("v > 0".to_owned(), |inner, _| level.replace('@', &inner));
        plan(&format!("SELECT {term} FROM t"))
    };
    for level in [
        "(@) BETWEEN FALSE AND TRUE",
        "TRUE NOT BETWEEN SYMMETRIC (@) AND TRUE",
        "CASE @ WHEN TRUE THEN v > 1 WHEN FALSE THEN v > 2 END",
    ] {
        assert!(query(level, 3).is_ok(), "{level}");
        let errors = query(level, 30).err().unwrap();
        assert!(errors[0].contains("the query is too large"), "{errors:?}");
    }
}
