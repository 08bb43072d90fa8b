//! Errors that are retracted, and exact numbers. The expected values are those of PostgreSQL 15.

use flow_engine::InputState;
use flow_model::{DataType, SourceType, Value, exact};

use super::{Cluster, NUMBERS, View};
use crate::job::{Job, row};

#[test]
fn an_error_lasts_as_long_as_a_committed_row_causes_it() {
    for (query, before, cause, after) in [
        (
            "SELECT id, 100 / a FROM t",
            "1,10",
            "division by zero",
            "1,25 2,5",
        ),
        (
            "SELECT id FROM t WHERE 100 / a > 6",
            "1",
            "division by zero",
            "1",
        ),
        ("SELECT sum(100 / a) FROM t", "10", "division by zero", "30"),
        (
            "SELECT 100 / min(a), count(*) FROM t",
            "10,1",
            "division by zero",
            "25,2",
        ),
        (
            "SELECT count(*) FROM t, t u WHERE t.a / u.a > 0",
            "1",
            "division by zero",
            "3",
        ),
        (
            "SELECT sum(2147483647 - a + 1) FROM t",
            "2147483638",
            "out of range",
            "4294967272",
        ),
        (
            "SELECT id, (SELECT a FROM t WHERE a <> 4) FROM t",
            "1,10",
            "more than one row",
            "1,20 2,20",
        ),
        (
            "SELECT x FROM t, UNNEST(ARRAY[100 / a]) u (x)",
            "10",
            "division by zero",
            "25 5",
        ),
    ] {
        let mut view = View::new(NUMBERS, query);
        view.job.engine.set_input(InputState::InTransaction);
        view.set("t", 1, &[Value::Int(0)]);
        view.job.restart(1);
        view.set("t", 1, &[Value::Int(10)]);
        assert_eq!(view.commit(), before, "{query}");
        assert_eq!(view.job.engine.blocking_error(), None, "{query}");

        view.set("t", 1, &[Value::Int(0)]);
        view.set("t", 2, &[Value::Int(20)]);
        for threads in [2, 1] {
            assert_eq!(view.commit(), before, "{query}");
            let error = view.job.engine.blocking_error().expect(query);
            assert!(error.contains(cause), "{query}: {error}");
            view.job.restart(threads);
        }
        view.set("t", 1, &[Value::Int(4)]);
        assert_eq!(view.commit(), after, "{query}");
        assert_eq!(view.job.engine.blocking_error(), None, "{query}");
    }
}

#[test]
fn an_update_is_not_seen_as_a_deletion_first() {
    let mut view = View::new(NUMBERS, "SELECT count(*), sum(a) / sum(b) FROM t");
    assert_eq!(view.commit(), "0,null");
    view.set("t", 1, &[40, 10].map(Value::Int));
    view.set("t", 2, &[0, 0].map(Value::Int));
    assert_eq!(view.commit(), "2,4");
    view.set("t", 1, &[40, 20].map(Value::Int));
    assert_eq!(view.commit(), "2,2");
}

#[test]
fn a_retracted_double_leaves_no_trace() {
    for query in [
        "SELECT sum(x), avg(x), max(x) FROM t",
        "SELECT DISTINCT sum(x) OVER (), avg(x) OVER (), max(x) OVER () FROM t",
    ] {
        let mut view = View::new("x DOUBLE", query);
        view.set("t", 2, &[2.0.into()]);
        for (outlier, shown) in [
            (1e20, "1.0E20,5.0E19,1.0E20"),
            (f64::NAN, "NaN,NaN,NaN"),
            (f64::NEG_INFINITY, "-Infinity,-Infinity,2.0"),
            (5e-324, "2.0,1.0,2.0"),
        ] {
            view.set("t", 1, &[outlier.into()]);
            assert_eq!(view.commit(), shown, "{query}");
            view.job.restart(1);
            view.set("t", 1, &[1.0.into()]);
            assert_eq!(view.commit(), "3.0,1.5,2.0", "{query}");
        }
    }
}

#[test]
fn a_sum_of_doubles_that_overflows_is_an_error() {
    let mut view = View::new("x DOUBLE", "SELECT sum(x) FROM t");
    let mut advised = View::new("x DOUBLE", "SELECT sum(x / 2) FROM t");
    for view in [&mut view, &mut advised] {
        view.set("t", 1, &[1e308.into()]);
        view.set("t", 2, &[1e308.into()]);
    }
    assert_eq!((&*view.commit(), &*advised.commit()), ("", "1.0E308"));
    let error = view.job.engine.blocking_error().unwrap();
    assert!(error.contains("divide its terms"), "{error}");
    view.job.restart(1);
    view.set("t", 2, &[]);
    assert_eq!(view.commit(), "1.0E308");
}

#[test]
fn a_stored_sum_of_bigints_is_a_numeric_for_the_next_view() {
    let whole = [("n".to_owned(), "numeric(whole)".to_owned())];
    let of_sums = |query| {
        let options =
            ", 'source-type.n' = 'numeric(whole)', 'source-type.id' = 'numeric(whole)'".to_owned();
        let cluster = Cluster {
            options,
            ..Cluster::new("n BIGINT, b BIGINT")
        };
        cluster.plan(query).unwrap()
    };
    for query in [
        "SELECT sum(b) AS n, count(*) FROM t",
        "SELECT sum(n) AS n FROM t",
        "SELECT n, b FROM t",
    ] {
        let plan = of_sums(query);
        assert_eq!(plan.source_types("v"), whole, "{query}");
        assert_eq!(plan.sinks[0].table.columns[0].data_type, DataType::BigInt);
    }
    let plan = of_sums("SELECT id, round(n / 2, 1), b / 2 FROM t");
    assert_eq!(plan.sinks[0].table.primary_key, [0]);
    let mut view = View::of_plan(plan);
    view.set("t", 1, &[3, 3].map(Value::Int));
    assert_eq!(view.commit(), "1,1.5,1");
}

#[test]
fn a_table_of_constants_has_the_meaning_of_its_query() {
    let query = "SELECT round(avg(n), 1) FROM (VALUES (1), (2)) t (n)";
    assert_eq!(View::new(NUMBERS, query).commit(), "1.5");
    assert!(Cluster::new(NUMBERS).plan("SELECT now() AS made").is_ok());
}

#[test]
fn an_exact_sum_is_rounded_once() {
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..5_000 {
        let (first, outlier) = (rng.u64(..) >> rng.u8(..14), f64::from_bits(rng.u64(..)));
        let [a, b] = [first, first ^ (rng.u64(..) & !(0x1f << 58))].map(f64::from_bits);
        let terms = [(a, 1), (outlier, 1), (b, 1), (outlier, -1)].into_iter();
        let sum = terms.fold(Value::Null, |sum, (term, weight)| {
            exact::add(&sum, &term.into(), weight)
        });
        assert_eq!(
            format!("{:e}", exact::to_double(&sum)),
            format!("{:e}", a + b)
        );
    }
}

#[test]
fn both_zeros_are_one_key_and_each_is_retracted() {
    let query = "SELECT t.x, count(*) FROM t JOIN t u ON t.x = u.x GROUP BY t.x";
    let mut view = View::new("x DOUBLE", query);
    view.set("t", 1, &[0.0.into()]);
    view.set("t", 2, &[0.0.into()]);
    view.set("t", 2, &[(-0.0).into()]);
    assert_eq!(view.commit(), "0.0,4");
    view.set("t", 2, &[]);
    assert_eq!(view.commit(), "0.0,1");
}

#[test]
fn decimals_are_exact_again_after_an_overflow() {
    let mut view = View::new("x DECIMAL(38, 2)", "SELECT sum(x), avg(x) FROM t");
    let mut advised = View::new("x DECIMAL(38, 2)", "SELECT avg(x::double precision) FROM t");
    for id in 0..3 {
        for view in [&mut view, &mut advised] {
            view.set("t", id, &[Value::Decimal(8 * 10_i128.pow(37))]);
        }
    }
    assert_eq!((&*view.commit(), &*advised.commit()), ("", "8.0E35"));
    assert!(
        view.job
            .engine
            .blocking_error()
            .unwrap()
            .contains("double precision")
    );
    for (id, cents) in (0..).zip([419, 419, 420]) {
        view.set("t", id, &[Value::Decimal(cents)]);
    }
    assert_eq!(view.commit(), "12.58,4.19333333333333330000");
}

#[test]
fn a_view_tells_when_its_places_leave_too_little_of_a_number() {
    // The column has 20 places, so the exponent 8 gives 1e-12.
    for (query, exponent, is_told) in [
        ("SELECT x * x FROM t", 8, true),
        ("SELECT x * x FROM t", 10, false),
        ("SELECT x / 3000 FROM t", 8, true),
        ("SELECT x / 1000 FROM t", 8, false),
        ("SELECT x / 3 FROM t", 8, false),
        ("SELECT sum(x * x) FROM t", 8, true),
        (
            "SELECT id FROM (SELECT id, x * x AS y FROM t) z WHERE y > 0",
            8,
            true,
        ),
        (
            "SELECT a.id FROM t a JOIN t b ON a.id = b.id AND a.x * b.x > 0",
            8,
            true,
        ),
        ("SELECT avg(x) FROM t", 0, true),
        ("SELECT avg(x) FROM t", 20, false),
        ("SELECT x::double precision * x FROM t", 8, false),
        ("SELECT CAST(x * x + x AS DECIMAL(9, 2)) FROM t", 8, false),
        ("SELECT CAST(x * x AS INT) FROM t", 8, false),
        ("SELECT CAST(x * x AS NUMERIC) FROM t", 8, true),
        ("SELECT CAST(x * x * 1000 AS DECIMAL(9, 2)) FROM t", 8, true),
    ] {
        for threads in [1, 3] {
            let mut view = View::new("x DECIMAL(38, 20)", query);
            view.job.abort(threads);
            for (id, digits) in (0..).zip([10_i128.pow(exponent), 0, 0]) {
                view.set("t", id, &[Value::Decimal(digits)]);
            }
            view.commit();
            let engine = &view.job.engine;
            assert_eq!(engine.blocking_error(), None, "{query}");
            assert_eq!(engine.has_lost_digits(), is_told, "{query} {exponent}");
        }
    }
}

#[test]
fn an_insert_tells_when_a_numeric_without_a_scale_keeps_too_little() {
    let (plain, fixed) = ("x DECIMAL(38, 18)", "x DECIMAL(30, 18)");
    for (column, value, is_told) in [
        (plain, "x * x", true),
        (plain, "x / 10000000", true),
        (plain, "x::double precision * x", true),
        (plain, "x / 1000", false),
        (plain, "(x + 1) / 3", false),
        (plain, "CAST(x * x AS DECIMAL(38, 18))", false),
        // The product itself is rounded to 20 places, before the column rounds it.
        (fixed, "x * x", true),
        (fixed, "x / 10000000", false),
    ] {
        let script = format!("INSERT INTO u SELECT id, {value} FROM t");
        let mut view = View::of_plan(Cluster::new(column).plan_script(&script).expect(value));
        // This is 1e-12.
        view.set("t", 1, &[Value::Decimal(1_000_000)]);
        assert!(view.commit().starts_with("1,"), "{column}: {value}");
        let has_lost_digits = view.job.engine.has_lost_digits();
        assert_eq!(has_lost_digits, is_told, "{column}: {value}");
    }
}

#[test]
fn nan_is_not_distinct_from_itself() {
    let query = "SELECT count(*) FROM t WHERE x IS DISTINCT FROM y";
    let nan = || Value::Double(f64::NAN);
    for (y, expected) in [(nan(), "0"), (Value::Double(1.0), "1"), (Value::Null, "1")] {
        let mut view = View::new("x DOUBLE, y DOUBLE", query);
        view.set("t", 1, &[nan(), y]);
        assert_eq!(view.commit(), expected);
    }
}

#[test]
fn flinks_rounding_is_no_loss() {
    let mut job = Job::new("SELECT CAST(v AS DECIMAL(38, 20)) / 3000000000000000000 FROM a");
    job.push("a", &[row(1, 1, 0)]);
    assert_eq!(job.finish().len(), 1);
    assert!(!job.engine.has_lost_digits());
}

#[test]
fn equal_jsonb_has_one_key() {
    let groups: [&[&str]; 6] = [
        &[
            r#"{"a": 10, "b": ["é"]}"#,
            r#" {"b":["\u00e9"],"a":1,"a":0.1e2}"#,
        ],
        &["0", "-0.00", "0e5"],
        &["0.05", "5e-2", "0.0500"],
        &["-0.05"],
        &["0.5"],
        &[r#""0.5""#],
    ];
    let key = |text: &&str| flow_model::jsonb::key(text).unwrap();
    for (a, b) in groups.iter().flat_map(|a| groups.map(|b| (*a, b))) {
        assert!(
            a.iter().all(|it| (key(it) == key(&b[0])) == (a == b)),
            "{a:?} {b:?}"
        );
    }
    for bad in [
        "",
        "{",
        "1e99999999999",
        &("[".repeat(999) + &"]".repeat(999)),
    ] {
        assert!(flow_model::jsonb::key(bad).is_err());
    }
}

#[test]
fn any_source_type_and_any_interval_is_read_or_refused() {
    let parts = [
        "'",
        ",",
        ")",
        "é",
        " ",
        " ",
        ":",
        "-",
        "1",
        "99999999999999",
        ".5",
        "e9",
        "years",
        "day",
    ];
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..500 {
        let mut text =
            || String::from_iter((0..rng.u8(..7)).map(|_| parts[rng.usize(..parts.len())]));
        let labels = SourceType::Enum(vec![text(), text()]);
        assert_eq!(SourceType::parse(&labels.to_string()), Some(labels));
        assert!(SourceType::parse(&format!("enum({})", text())).is_some());

        let cluster = Cluster {
            options: ", 'source-type.x' = 'interval'".to_owned(),
            ..Cluster::new("x STRING")
        };
        match cluster.plan(&format!(
            "SELECT x FROM t WHERE x > '{}'",
            text().replace('\'', "")
        )) {
            Ok(plan) => assert_eq!(
                plan.source_types("v"),
                [("x".to_owned(), "interval".to_owned())]
            ),
            Err(cause) => assert!(cause.contains("is not an interval"), "{cause}"),
        }
    }
}
