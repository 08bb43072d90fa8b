//! Plans and runs views with the dialect of queries, without a broker and with a clock of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use flow_engine::{Engine, Store, StoreError};
use flow_model::dialect::{Dialect, FunctionKind};
use flow_model::time::DAY_MS;
use flow_model::{Changelog, DataType, Kind, Options, Row, Value, Zone};
use flow_plan::{Plan, Table};
use flow_query::Postgres;
use flow_sql::{Access, Catalog, Connectors, InCluster, LookupError};

const HOUR_MS: i64 = 3_600_000;
pub(super) const UNKNOWN_FUNCTIONS: [(&str, &str); 2] = [
    ("SELECT lenght('a') FROM t", "did you mean length?"),
    ("SELECT risk_score(x) FROM t", "CREATE FUNCTION"),
];

/// The functions of queries that no view has, with the reason.
const ONLY_IN_QUERIES: [(&str, &str); 2] = [
    (
        "current_time rand random uuid",
        "the result differs each time",
    ),
    ("union_extract union_tag", "no table has a union"),
];
/// The functions of jobs that queries lack, besides those that make a query run as a job.
const ONLY_IN_JOBS: [(&str, &str); 4] = [
    (
        "and array case extract in item like negate not or similar",
        "it is syntax in queries",
    ),
    ("current_watermark", "it needs event time"),
    (
        "e json regexp",
        "PostgreSQL lacks it, so only Flink's dialect takes it",
    ),
    (
        "localtime overlaps",
        "neither queries nor views have it, but only Flink's dialect",
    ),
];
/// A view has to take each function with one of these.
const ARGUMENTS: &str = "x|s|a|x, x|s, s|s, x|a, x|a, a||s, s, s|x, x, x|a, x, x|x, a|a, s|s, s, x|'day', made|made, 'YYYY'|m|m, 'k'|'k', x|a, x, x, x|x > 1|x, 2|x, 0.5|x, x, 0.5|x, 'Int64'|x, 'k', 'v'|made|'1 day', made|s PLACING s FROM x|s IN s|s::jsonb|s::jsonb, s";

/// `t` is a topic of events, and any other name is a captured table.
struct Cluster;

impl Catalog for Cluster {
    fn table(&self, _: Option<&str>, name: &str, _: Access) -> Result<Option<String>, LookupError> {
        let columns = match name {
            "orders" => {
                "id INT, who STRING, price DECIMAL(38, 20), quantity INT, fee DECIMAL(8, 2), weight DOUBLE, paid BOOLEAN, made TIMESTAMP_LTZ(6), sent TIMESTAMP_LTZ(6), due DATE, doc STRING, tags ARRAY<STRING>, level STRING"
            }
            "trades" => "p INT, P STRING, q INT, data ROW<t INT, T STRING>",
            "people" => "name STRING, city STRING",
            _ => "x INT, made TIMESTAMP_LTZ(6), s STRING, a ARRAY<INT>, m MAP<STRING, INT>",
        };
        let key = if name == "keyed" {
            ", PRIMARY KEY (x) NOT ENFORCED"
        } else {
            ""
        };
        Ok(Some(format!("CREATE TABLE {name} ({columns}{key})")))
    }

    fn registry(&self) -> Result<Option<String>, String> {
        Ok(None)
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&Postgres)
    }
}

impl Connectors for Cluster {
    fn source(&self, table: &Table) -> Result<Changelog, String> {
        Ok(if table.name == "t" {
            Changelog::Append
        } else {
            Changelog::Retract
        })
    }

    fn sink(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Retract)
    }

    fn metadata(&self, _: &Options, key: &str, _: bool) -> Result<DataType, String> {
        Err(key.to_owned())
    }
}

fn plan(query: &str) -> Result<Plan, String> {
    let cluster = InCluster {
        catalog: Arc::new(Cluster),
        result_table: Some("v"),
    };
    flow_sql::plan(query, Zone::UTC, &Cluster, None, Some(cluster))
        .map_err(|it| it[0].message.clone())
}

/// Returns twenty steps of `CASE` below a filter, and a thousand terms that are joined by `OR`.
pub(super) fn long_statements() -> [String; 2] {
    let steps = (0..20).map(|it| {
        format!(
            ", a{} AS (SELECT CASE WHEN x > 1 THEN x - 1 ELSE x END AS x FROM a{it})",
            it + 1
        )
    });
    let terms = Vec::from_iter((10..1010).map(|it| format!("x = {it}")));
    [
        format!(
            "WITH a0 AS (SELECT x FROM t){} SELECT x FROM a20 WHERE x > 1 ORDER BY x LIMIT 5",
            String::from_iter(steps)
        ),
        format!("SELECT x FROM t WHERE {}", terms.join(" OR ")),
    ]
}

#[test]
fn views_take_long_chains_and_give_advice_on_unknown_functions() {
    for query in long_statements() {
        assert!(plan(&query).unwrap().explain().len() < 50_000);
    }
    for (query, advice) in UNKNOWN_FUNCTIONS {
        assert!(plan(query).unwrap_err().contains(advice), "{query}");
    }
}

#[test]
fn a_folded_name_keeps_its_spelling_and_means_no_other_column() {
    for (query, expected) in [
        ("SELECT sum(x) AS X FROM t", "X BIGINT"),
        ("SELECT t.data.T FROM trades t", "T STRING"),
        ("SELECT P AS p FROM trades", "p STRING"),
        ("SELECT X FROM (SELECT x, s AS X FROM t) z", "X STRING"),
    ] {
        let plan = plan(query).unwrap();
        let column = &plan.sinks[0].table.columns[0];
        assert_eq!(format!("{} {}", column.name, column.data_type), expected);
    }
    assert!(
        plan("SELECT P, Q FROM trades")
            .unwrap_err()
            .contains("there is `q`")
    );
    assert!(plan("SELECT P, q FROM trades").is_ok());
}

#[test]
fn a_function_that_only_queries_have_is_listed_with_its_reason() {
    let lacking = Postgres.functions().iter().filter(|(name, kind)| {
        let shapes: &[&str] = match kind {
            FunctionKind::Scalar => &["@ IS NULL FROM t", "made < @ FROM t"],
            FunctionKind::Aggregate => &["@ FROM t GROUP BY x", "@ OVER (ORDER BY x) FROM t"],
            FunctionKind::Window => &["@ OVER (ORDER BY x) FROM t"],
        };
        let fits = |shape: &str, arguments| {
            plan(&format!(
                "SELECT {}",
                shape.replace('@', &format!("{name}({arguments})"))
            ))
            .is_ok()
        };
        !shapes
            .iter()
            .any(|shape| ARGUMENTS.split('|').any(|it| fits(shape, it)))
    });
    let stated = ONLY_IN_QUERIES
        .iter()
        .flat_map(|(names, _)| names.split(' '));
    assert_eq!(
        BTreeSet::from_iter(lacking.map(|it| it.0.as_str())),
        stated.collect()
    );
}

#[test]
fn a_function_that_only_jobs_have_is_listed_with_its_reason() {
    let names = flow_expr::function_names()
        .into_iter()
        .filter(|it| it.starts_with(char::is_alphabetic) && !it.contains(' '));
    let names = names
        .filter(|name| flow_expr::stream_function_names().all(|it| it != *name))
        .map(str::to_lowercase);
    let lacking = BTreeSet::from_iter(names.filter(|it| !Postgres.functions().contains_key(it)));
    let stated = ONLY_IN_JOBS.iter().flat_map(|(names, _)| names.split(' '));
    assert_eq!(lacking, stated.map(str::to_owned).collect());
}

/// `FLOW_SEEDS` is the number of mutations of each statement.
#[test]
fn a_damaged_statement_is_planned_or_refused() {
    assert!(plan("SELECT DISTINCT ON (x) DISTINCT x FROM t").is_err());
    let mut rng = fastrand::Rng::with_seed(1);
    for query in include_str!("everyday/shop.sql")
        .lines()
        .filter(|it| it.starts_with("SELECT"))
    {
        let tokens = Vec::from_iter(query.split_inclusive([' ', '(', ')', ',', '[', ':']));
        for _ in 0..std::env::var("FLOW_SEEDS").map_or(10, |it| it.parse().unwrap()) {
            let mut mutated = tokens.clone();
            mutated[rng.usize(..tokens.len())] = if rng.bool() {
                ""
            } else {
                tokens[rng.usize(..tokens.len())]
            };
            assert_ne!(
                plan(&mutated.concat()).map_or_else(|cause| cause, |it| it.explain()),
                ""
            );
        }
    }
}

/// `FLOW_SEEDS` is the number of mutations of each statement.
#[test]
fn a_damaged_change_or_stored_type_is_parsed_or_refused() {
    let others = [
        "varchar(12)",
        "bpchar(padded to 3)",
        "enum('a','it''s')",
        r#"{"a": [1.50e2, "\u00e9", null], "a": {}}"#,
    ];
    let texts = include_str!("../statements/entrances.sql")
        .lines()
        .chain(others);
    let mut rng = fastrand::Rng::with_seed(1);
    let session = flow_sql::Session::new(Zone::UTC, &Cluster).with_catalog(Arc::new(Cluster));
    for text in texts.filter(|it| !it.is_empty() && !it.starts_with("--")) {
        let pieces = Vec::from_iter(text.split_inclusive(|it: char| !it.is_alphanumeric()));
        for _ in 0..std::env::var("FLOW_SEEDS").map_or(20, |it| it.parse().unwrap()) {
            let mut mutated = pieces.clone();
            for _ in 0..rng.usize(1..3) {
                let choices = ["", "é", "\n", pieces[rng.usize(..pieces.len())]];
                mutated[rng.usize(..pieces.len())] = choices[rng.usize(..choices.len())];
            }
            let text = mutated.concat();
            let errors = [
                session
                    .clone()
                    .command(&text, &[])
                    .err()
                    .map(|it| it.message),
                flow_query::Modification::parse(&text)
                    .err()
                    .map(|it| it.to_string()),
                flow_model::jsonb::key(&text).err(),
            ];
            assert!(errors.iter().flatten().all(|it| !it.is_empty()), "{text}");
            assert!(
                flow_sql::defining_queries(&text)
                    .iter()
                    .all(|it| text.contains(&it.query))
            );
            if let Some(known) = flow_model::SourceType::parse(&text) {
                assert_eq!(
                    flow_model::SourceType::parse(&known.to_string()),
                    Some(known)
                );
            }
            let _ = (
                flow_sql::Length::parse(&text),
                flow_sql::stays_in_cluster(&text),
                session.shown_view(&text),
            );
        }
    }
}

#[derive(Default)]
struct Memory(Mutex<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Store for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().unwrap().get(key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.0
            .lock()
            .unwrap()
            .range(from.to_vec()..to.to_vec())
            .all(|(key, value)| visit(key, value));
        Ok(())
    }
}

/// Restarts a view with these rows, and returns its changes up to and including the time `now`.
fn commit(plan: &Arc<Plan>, store: &Arc<Memory>, rows: Vec<Row>, now: i64) -> Vec<Row> {
    let mut engine = Engine::new(plan.clone(), store.clone(), 1, 0).unwrap();
    engine.push(0, "0", rows, now + 1).unwrap();
    let changes = engine.finish_epoch(now + 1).unwrap();
    assert!(engine.is_settled() && engine.blocking_error().is_none());
    let mut stored = store.0.lock().unwrap();
    for (key, value) in changes.iter() {
        stored.remove(key);
        stored.extend(value.map(|it| (key.to_vec(), it.to_vec())));
    }
    engine.take_output(0)
}

#[test]
fn a_function_loses_digits_only_if_its_tiny_result_is_kept() {
    for (expression, is_told) in [
        ("exp(x * -1.0)", true),
        ("exp(x * -0.14)", true),
        ("exp(-300.0)", true),
        ("exp(x * -0.01)", false),
        ("exp(x * -1.0) > 0", false),
        ("round(exp(x * -1.0), 9)", false),
        ("CAST(exp(x * -1.0) AS numeric(9, 2))", false),
        ("exp(-x::double precision)", false),
    ] {
        let plan = Arc::new(plan(&format!("SELECT {expression} FROM t")).unwrap());
        let mut engine = Engine::new(plan, Arc::new(Memory::default()), 1, 0).unwrap();
        let mut values = vec![Value::Null; 5];
        values[0] = 300_i64.into();
        engine.push(0, "0", vec![Row::insert(values)], 0).unwrap();
        engine.finish_epoch(0).unwrap();
        assert_eq!(engine.take_output(0).len(), 1, "{expression}");
        assert_eq!(engine.has_lost_digits(), is_told, "{expression}");
    }
}

/// The values are those of PostgreSQL 15. Queries refuse most of these, so `everyday` cannot have them.
#[test]
fn rare_shapes_have_the_values_of_postgres_or_are_refused_with_a_form_that_has() {
    let values = |query: &str| {
        let row = |x: i64| Row {
            kind: Kind::Insert,
            values: vec![x.into(), Value::Null, Value::Null, Value::Null, Value::Null],
        };
        let rows = commit(
            &Arc::new(plan(query).unwrap()),
            &Arc::default(),
            vec![row(1), row(2)],
            0,
        );
        let mut values = Vec::from_iter(rows.iter().map(|it| it.values[0].as_int()));
        values.sort_unstable();
        values
    };
    assert_eq!(
        values("SELECT x0 FROM (SELECT x, -x AS x, 7 AS x0 FROM t) z"),
        [7, 7]
    );
    assert_eq!(
        values("SELECT coalesce((SELECT count(*) FROM t u WHERE u.x = t.x OFFSET 1), 7) FROM t"),
        [7, 7]
    );

    for (query, refused, cause, advised, expected) in [
        (
            "SELECT @ FROM t WINDOW w AS (ORDER BY x)",
            "lag(x, x, 7) OVER w",
            "with CASE",
            "CASE x WHEN 1 THEN lag(x, 1, 7) OVER w ELSE lag(x, 2, 7) OVER w END",
            [7, 7],
        ),
        (
            "SELECT count(*) + 1, @ GROUP BY ROLLUP (2)",
            "1 FROM t",
            "a column of a subquery",
            "k FROM (SELECT 1 AS k FROM t) z",
            [3, 3],
        ),
        (
            "SELECT n FROM t, LATERAL (SELECT count(*) AS n FROM t u WHERE u.x = t.x + 5 @) z",
            "GROUP BY ROLLUP (s)",
            "of its own",
            "",
            [0, 0],
        ),
        (
            "SELECT @",
            "DISTINCT ON (s) generate_series(1, 2) FROM t",
            "in FROM",
            "n FROM (SELECT DISTINCT ON (s) s FROM t) z, generate_series(1, 2) n",
            [1, 2],
        ),
    ] {
        let said = plan(&query.replace('@', refused)).unwrap_err();
        assert!(said.contains(cause), "{said}");
        assert_eq!(values(&query.replace('@', advised)), expected, "{advised}");
    }
}

#[test]
fn a_row_crosses_a_bound_again_when_the_calendar_steps_back() {
    let millis = |text| {
        flow_model::time::parse_short_timestamp(text)
            .unwrap()
            .millis
    };
    for (zone, condition, made, start, hours, crossings) in [
        (
            "UTC",
            "@ > now() - interval '1 month'",
            "2025-02-28 12:10:00",
            "2025-03-28 00:00:00",
            100,
            7,
        ),
        (
            "UTC",
            "now() + interval '1 year' >= @",
            "2025-02-28 12:10:00",
            "2024-02-28 00:00:00",
            50,
            3,
        ),
        (
            "Europe/Paris",
            "@ > now() - interval '1 month'",
            "2025-02-28 01:40:00",
            "2025-03-27 20:00:00",
            100,
            7,
        ),
        (
            "Europe/Paris",
            "@ > now() - interval '1 day'",
            "2025-10-25 00:20:00",
            "2025-10-25 22:00:00",
            6,
            3,
        ),
        (
            "UTC",
            "@::timestamp < now() AT TIME ZONE 'Europe/Paris'",
            "2025-10-26 02:20:00",
            "2025-10-25 22:00:00",
            6,
            3,
        ),
    ] {
        let query = format!(
            "SET 'table.local-time-zone' = '{zone}'; SELECT x FROM t WHERE {}",
            condition.replace('@', "made")
        );
        let (plan, store) = (Arc::new(plan(&query).unwrap()), Arc::default());
        let (sql, made) = (
            condition.replace('@', "c0").replace("now()", "c1"),
            Value::millis(millis(made)),
        );
        let types = [DataType::TimestampLtz(6), DataType::TimestampLtz(6)];
        let (_, holds) = Postgres
            .compile(&sql, &types, Zone::parse(zone).unwrap())
            .unwrap();
        let mut rows = vec![Row::insert(vec![
            1_i64.into(),
            made.clone(),
            Value::Null,
            Value::Null,
            Value::Null,
        ])];
        let (mut is_shown, mut results) = (false, Vec::new());
        for now in (0..hours * 4).map(|it| millis(start) + it * HOUR_MS / 4) {
            for change in commit(&plan, &store, std::mem::take(&mut rows), now) {
                is_shown = change.kind.adds();
            }
            let expected = holds(&[&[made.clone(), Value::millis(now)]], &mut false).unwrap();
            assert_eq!(is_shown, expected.is_true(), "{query} at {now}");
            results.push(is_shown);
        }
        results.dedup();
        assert_eq!(results.len() - 1, crossings, "{query}");
    }
}

#[test]
fn rows_enter_and_leave_a_view_as_time_passes_and_leave_no_state() {
    type Holds = fn(i64, i64) -> bool;
    let conditions: [(&str, Holds); 9] = [
        (
            "(extract(epoch FROM now() - made) * 1000)::int < 3600000",
            |made, now| now - made < HOUR_MS,
        ),
        (
            "extract(epoch FROM now() - made)::numeric(9, 3) < 3600",
            |made, now| now - made < HOUR_MS,
        ),
        ("(current_date - made::date) * 86400000 < 1", |made, now| {
            now / DAY_MS <= made / DAY_MS
        }),
        (
            "extract(epoch FROM made) - 2000000000 > extract(epoch FROM now())::int",
            |_, _| false,
        ),
        ("made > now() - interval '1 hour'", |made, now| {
            made > now - HOUR_MS
        }),
        (
            "made BETWEEN now() - interval '2 hours' AND now()",
            |made, now| (now - 2 * HOUR_MS..=now).contains(&made),
        ),
        ("extract(epoch FROM now() - made) / 60 < 30", |made, now| {
            now - made < HOUR_MS / 2
        }),
        ("made::date = current_date", |made, now| {
            made / DAY_MS == now / DAY_MS
        }),
        ("made >= date_trunc('hour', now()) OR x < 0", |made, now| {
            made >= now - now % HOUR_MS
        }),
    ];
    let start = 21_000 * DAY_MS - 3 * HOUR_MS;
    for ((condition, holds), table) in conditions
        .into_iter()
        .flat_map(|it| [(it, "t"), (it, "keyed")])
    {
        let plan = Arc::new(plan(&format!("SELECT x FROM {table} WHERE {condition}")).unwrap());
        let (store, mut rows, mut shown) = (Arc::default(), BTreeMap::new(), BTreeSet::new());
        for step in 0..60 {
            // The clock stops just before, at and just after each half of an hour.
            let now = start + step / 3 * HOUR_MS / 2 + step % 3 - 1 + step / 59 * 2 * DAY_MS;
            let (id, made) = (
                if table == "t" { step } else { step % 11 },
                start + (step * 7 % 16 - 4) * HOUR_MS / 2,
            );
            let mut row = Row::insert(vec![
                id.into(),
                Value::millis(made),
                Value::Null,
                Value::Null,
                Value::Null,
            ]);
            if step < 24 && table != "t" && step % 5 == 0 {
                row.kind = Kind::Delete;
                rows.remove(&id);
            } else if step < 24 {
                rows.insert(id, made);
            }
            for change in commit(
                &plan,
                &store,
                Vec::from_iter((step < 24).then_some(row)),
                now,
            ) {
                let id = change.values[0].as_int();
                assert!(if change.kind.adds() {
                    shown.insert(id)
                } else {
                    shown.remove(&id)
                });
            }
            let expected = rows.iter().filter(|it| holds(*it.1, now)).map(|it| *it.0);
            assert_eq!(
                shown,
                expected.collect(),
                "{condition} on {table} at {step}"
            );
        }
        // Each operator stores its size, and a table's current rows are kept for their updates.
        let kept = if table == "t" { 0 } else { rows.len() };
        assert!(
            store.0.lock().unwrap().len() <= kept + plan.states().len(),
            "{condition}"
        );
    }
}
