//! Named snapshots of a job.

use super::stage::{SUM, SUM_AND_COUNT, Stage};
use crate::broker::BOUNDED;

#[test]
fn a_job_goes_back_to_a_savepoint_without_the_input_before_it() {
    let stage = Stage::new();
    let script = |query| stage.totals(query) + &stage.changes("changes", query);
    stage
        .flow("savepoint create job good")
        .fails_with("has stored nothing");
    stage.run("", &script(SUM));
    stage.flow("savepoint create job good").succeeds();
    stage
        .flow("savepoint create job good")
        .fails_with("savepoint delete job good");
    stage.expire("sales", 3);
    stage.sell("a:1 c:2");
    stage.run("--allow-inexact", &script(SUM_AND_COUNT));
    assert_eq!(stage.rows("totals"), "a:1:1 c:2:1");

    stage.refuses(
        "--from-savepoint bad",
        &script(SUM),
        &["savepoint list job"],
    );
    stage.refuses(
        "--from-savepoint good",
        &script(SUM_AND_COUNT),
        &["does not have state", "the queries that the job had then"],
    );
    stage.refuses(
        "--rewind 0",
        &script(SUM),
        &["--from-savepoint and --set-watermark need no replay"],
    );
    stage.run("--from-savepoint good", &script(SUM));
    assert_eq!(
        [stage.rows("totals"), stage.rows("changes")],
        ["a:31 b:5 c:2"; 2]
    );

    stage.expire("sales", 4);
    stage.refuses(
        "--from-savepoint good",
        &script(SUM),
        &[
            "no longer has its records before offset 4",
            "auto.offset.reset",
        ],
    );
    let skipping = script(SUM).replace(
        BOUNDED,
        &format!("{BOUNDED}, 'properties.auto.offset.reset' = 'earliest'"),
    );
    stage.run("--from-savepoint good --allow-inexact", &skipping);
    assert_eq!(
        [stage.rows("totals"), stage.rows("changes")],
        ["a:30 b:5 c:2"; 2]
    );

    stage.flow("delete job --yes").succeeds();
    assert!(stage.flow("savepoint list job").succeeds().contains("good"));
    stage.flow("savepoint delete job good --yes").succeeds();
    assert!(!stage.flow("savepoint list job").succeeds().contains("good"));
}

#[test]
fn another_job_starts_from_the_savepoint_of_a_busy_one() {
    let stage = Stage::new();
    let script = |suffix: &str| {
        stage.sales()
            + &stage.upserts(&format!("totals{suffix}"), SUM)
            + &stage.changes(&format!("changes{suffix}"), SUM)
    };
    let first = stage.start("run", &script("").replace(BOUNDED, ""));
    stage.has_read(3);
    let (mut taking, mut total) = (stage.flow("savepoint create job busy"), 30);
    while taking.is_running() {
        stage.sell("a:1");
        total += 1;
    }
    taking.succeeds();
    stage.expire("sales", 3);

    stage.run("--name second --from-savepoint job/busy", &script("2"));
    for topic in ["totals", "changes", "totals2", "changes2"] {
        stage.becomes(topic, &format!("a:{total} b:5"));
    }
    // The first record of each copy is from the savepoint, and both are of the same commit.
    let saved = |topic| {
        stage.broker.values(topic)[0]
            .parse::<serde_json::Value>()
            .unwrap()
    };
    assert_eq!(saved("totals2"), saved("changes2")["after"]);
    assert!(!first.stderr().contains("interrupted"));
}

#[test]
fn two_sinks_of_one_query_get_their_own_rows_back() {
    let stage = Stage::new();
    stage.broker.create("totals", 1);
    let script = stage.totals(SUM) + &stage.upserts("archive", SUM);
    stage.run("", &script);
    stage.expire("totals", 2);
    stage.flow("savepoint create job s").succeeds();
    stage
        .flow("savepoint create job s")
        .fails_with("savepoint delete job s");
    stage.flow("savepoint delete job s --yes").succeeds();
    stage.flow("savepoint create job s").succeeds();
    stage.run("--from-savepoint s", &script);
    assert_eq!(stage.rows("archive"), "a:30 b:5");
}

#[test]
fn the_advice_in_a_pool_spares_the_savepoint_of_the_default_pool() {
    let stage = Stage::new();
    let script = stage.totals(SUM);
    let namesake = stage.sales() + &stage.upserts("others", SUM);
    for (pool, script) in [("", &script), ("--pool sales", &namesake)] {
        stage.run(pool, script);
        let create = format!("savepoint create job s {pool}");
        stage.flow(&create).succeeds();
    }

    let mut refused = stage.flow("savepoint create job s --pool sales");
    assert_eq!(refused.exit_code(), Some(1));
    let message = refused.stderr();
    let (_, advice) = message.split_once("`thalweg-flow ").unwrap();
    let advice = advice.split('`').next().unwrap();
    stage.flow(advice).fails_with("pass --yes");
    stage.flow(&format!("{advice} --yes")).succeeds();
    stage.flow("savepoint create job s --pool sales").succeeds();

    stage.sell("a:1");
    stage.run("", &script);
    stage.expire("sales", 3);
    stage.run("--from-savepoint s", &script);
    assert_eq!(stage.rows("totals"), "a:31 b:5");
}

#[test]
fn a_job_of_an_earlier_release_is_saved_after_one_start() {
    let stage = Stage::new();
    let script = stage.totals(SUM);
    stage.run("", &script);
    stage.forget_lineage();
    stage
        .flow("savepoint create job s")
        .fails_with("start job 'job' first");
    stage.run("", &script);
    stage.flow("savepoint create job s").succeeds();

    stage.expire("sales", 3);
    stage.sell("a:1");
    let second = script.replace("'totals'", "'second'");
    stage.run("--name second --from-savepoint job/s", &second);
    assert_eq!(stage.rows("second"), "a:31 b:5");
}
