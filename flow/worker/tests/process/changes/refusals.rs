//! Edits that cannot be exact are refused before anything changes, and each remedy works.

use std::sync::Arc;

use thalweg_client::Producer;
use thalweg_model::batch::NewRecord;

use super::stage::{LARGE_SUMS, SUM, SUM_AND_COUNT, Stage};
use crate::broker::{batches, record};
use crate::harness::TIME_LIMIT;

#[test]
fn without_the_input_the_user_chooses_what_the_state_starts_from() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    stage.expire("sales", 1);
    let texts = [
        "sales-0 no longer has its records before offset 1",
        "--allow-inexact",
        "--no-replay",
    ];
    let filtered = stage.totals(&SUM.replace("GROUP", "WHERE v < 9 GROUP"));
    stage.refuses("", &filtered, &texts);
    stage.sell("a:1 a:9");
    stage.run("--no-replay", &filtered);
    assert_eq!(stage.rows("totals"), "a:31 b:5");

    stage.refuses("", &stage.totals(SUM_AND_COUNT), &texts);
    stage.sell("a:2");
    assert!(
        stage
            .run("--no-replay", &stage.totals(SUM_AND_COUNT))
            .contains("--rebuild corrects them")
    );
    assert_eq!(stage.rows("totals"), "a:2:1 b:5");
    stage.run("--rebuild --allow-inexact", &stage.totals(SUM_AND_COUNT));
    assert_eq!(stage.rows("totals"), "a:32:4 b:5:1");
}

#[test]
fn a_compacted_topic_serves_as_a_table_but_not_as_a_log() {
    let stage = Stage::new();
    let count = |query| {
        stage
            .upserts("totals", "")
            .split("INSERT")
            .next()
            .unwrap()
            .replace(
                "'json');",
                "'json', 'scan.bounded.mode' = 'latest-offset');",
            )
            + &stage.upserts("counts", query)
    };
    stage.run("", &stage.totals(SUM));
    stage.run(
        "--name reader",
        &count("SELECT 'all', COUNT(*) FROM totals"),
    );
    stage.run("--name reader", &count("SELECT 'all', SUM(v) FROM totals"));
    assert_eq!(stage.rows("counts"), "all:35");

    stage
        .broker
        .admin("topic alter sales --set cleanup.policy=compact");
    stage.refuses(
        "",
        &stage.totals(LARGE_SUMS),
        &["topic 'sales' is compacted", "--allow-inexact"],
    );
    stage.run("--allow-inexact", &stage.totals(LARGE_SUMS));
    assert_eq!(stage.rows("totals"), "a:30");
}

#[test]
fn results_that_depend_on_the_time_of_a_run_are_not_replayed_unasked() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    let windows = stage
        .totals(&format!("{SUM}, TUMBLE(p, INTERVAL '1' DAY)"))
        .replace("v INT", "v INT, p AS PROCTIME()");
    stage.refuses("", &windows, &["depends on processing time"]);
    let random = stage.totals(&SUM.replace("GROUP", "WHERE v > 6 + RAND() GROUP"));
    stage.refuses(
        "",
        &random,
        &[
            "depends on the current time or random values",
            "--allow-inexact",
        ],
    );
    stage.run("--allow-inexact", &random);
    assert_eq!(stage.rows("totals"), "a:30");
}

#[test]
fn generated_rows_are_not_replayed_unasked() {
    let stage = Stage::empty();
    let script = |function| {
        "CREATE TABLE numbers (v INT) WITH ('connector' = 'datagen', 'fields.v.kind' = 'sequence', 'fields.v.start' = '1', 'fields.v.end' = '4');".to_owned()
            + &stage.upserts("totals", &format!("SELECT 'all', {function}(v) FROM numbers"))
    };
    stage.run("", &script("SUM"));
    stage.refuses(
        "",
        &script("MAX"),
        &["`numbers` cannot give the rows again", "--allow-inexact"],
    );
    stage.run("--allow-inexact", &script("MAX"));
    assert_eq!(stage.rows("totals"), "all:4");
}

#[test]
fn the_rows_of_other_writers_are_not_deleted_unasked() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    let foreign = NewRecord {
        key: Some(br#"{"k":"z"}"#),
        ..record(r#"{"k":"z","v":0}"#)
    };
    stage.broker.send(batches("totals", 0, [foreign]));
    assert!(
        stage
            .run("", &stage.totals(LARGE_SUMS))
            .contains("--rebuild --other-rows delete")
    );
    assert_eq!(stage.rows("totals"), "a:30 z:0");

    stage.run(
        "--name other",
        &stage.totals("SELECT 'y', COUNT(*) FROM sales"),
    );
    stage.refuses(
        "",
        &stage.totals(SUM),
        &["job 'other' writes `totals` too", "--other-rows keep"],
    );
    stage.run("--other-rows keep", &stage.totals(SUM));
    assert_eq!(stage.rows("totals"), "a:30 b:5 y:3 z:0");
    // The keys stay the same, so there is nothing to delete.
    stage.run("", &stage.totals(SUM_AND_COUNT));
    assert_eq!(stage.rows("totals"), "a:30:2 b:5:1 y:3 z:0");
    stage.run(
        "--rebuild --other-rows delete",
        &stage.totals(SUM_AND_COUNT),
    );
    assert_eq!(stage.rows("totals"), "a:30:2 b:5:1");
}

#[test]
fn a_sink_that_cannot_be_corrected_is_replaced_by_a_new_one() {
    let stage = Stage::new();
    let script = |changes, query| stage.totals(SUM) + &stage.changes(changes, query);
    stage.run("", &script("changes", SUM));
    stage.expire("changes", 1);
    stage.refuses(
        "",
        &script("changes", LARGE_SUMS),
        &[
            "changes-0 no longer has its records",
            "write to a new topic",
        ],
    );
    stage.run("", &script("changes2", LARGE_SUMS));
    assert_eq!(stage.rows("changes2"), "a:30");

    let rekeyed = script("changes2", LARGE_SUMS).replace("KEY (k)", "KEY (k, v)");
    stage.refuses(
        "",
        &rekeyed,
        &[
            "the primary key of `totals` has changed",
            "write to a new topic",
        ],
    );
    stage.run("", &rekeyed.replace("totals", "pairs"));
    assert_eq!(stage.rows("pairs"), "a:30 b:5");
}

#[test]
fn statements_with_different_columns_for_one_topic_must_agree() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    let second = stage
        .upserts("more", "SELECT 'all', SUM(v), COUNT(*) FROM sales")
        .replace("'more'", "'totals'");
    stage.refuses(
        "",
        &(stage.totals(SUM) + &second),
        &["let them all insert into `totals`"],
    );
    stage.run(
        "",
        &(stage.totals(SUM) + "INSERT INTO totals SELECT 'all', SUM(v) FROM sales"),
    );
    assert_eq!(stage.rows("totals"), "a:30 all:35 b:5");
}

#[test]
fn retractions_of_rows_that_the_input_lacks_are_left_out_on_request() {
    let stage = Stage::empty();
    stage.broker.produce(
        "sales",
        &[r#"{"op":"u","before":{"k":"a","v":1},"after":{"k":"a","v":2}}"#],
    );
    let script = |filter| {
        stage.sales().replace("'json'", "'debezium-json'")
            + &stage.changes("copies", &format!("SELECT k, v FROM sales {filter}"))
    };
    stage.run("", &script("WHERE v > 2"));
    stage.refuses(
        "",
        &script(""),
        &["retracts 1 rows of `copies`", "--allow-inexact"],
    );
    stage.run("--allow-inexact", &script(""));
    assert_eq!(stage.rows("copies"), "a:2");
}

#[test]
fn an_append_only_sink_does_not_get_its_topic_again_through_another_scan() {
    let stage = Stage::new();
    let script = |rest: &str| {
        stage.totals(SUM) + &stage.appends("copies", &format!("SELECT k, v FROM sales {rest}"))
    };
    stage.run("", &script(""));
    stage.send("returns", 1, "r:1");
    let option = "'scan.dead-letter-topic' = 'bad'";
    for edited in [
        script(&format!("/*+ OPTIONS({option}) */")),
        script("").replace("'sales'", "'sales;returns'"),
    ] {
        stage.refuses(
            "--allow-drop",
            &edited,
            &["from other offsets", "WITH clause", "UNION ALL"],
        );
    }
    let united = script("UNION ALL SELECT k, v FROM returns")
        .replace("'sales'", &format!("'sales', {option}"));
    stage.run("", &(stage.sales().replace("sales", "returns") + &united));
    assert_eq!(stage.rows("copies"), "a:10 a:20 b:5 r:1");
}

#[test]
fn the_transactions_of_another_producer_are_not_deleted_unasked() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    // The consent to one deletion does not cover what the producer writes afterwards.
    for flag in ["", "--reset"] {
        stage.broker.runtime.block_on(async {
            let client = Arc::clone(&stage.broker.client);
            let mut producer = Producer::transactional(client, "other", TIME_LIMIT)
                .await
                .unwrap();
            let foreign = NewRecord {
                key: Some(br#"{"k":"z"}"#),
                ..record(r#"{"k":"z","v":0}"#)
            };
            producer
                .send(batches("totals", 0, [foreign]))
                .await
                .unwrap();
            producer.commit().await.unwrap();
        });
        stage.becomes("totals", "a:30 b:5 z:0");
        stage.refuses(
            flag,
            &stage.totals(LARGE_SUMS),
            &["transactions of another producer", "--other-rows delete"],
        );
        assert_eq!(stage.rows("totals"), "a:30 b:5 z:0");
        stage.run(
            &format!("{flag} --other-rows delete"),
            &stage.totals(LARGE_SUMS),
        );
        assert_eq!(stage.rows("totals"), "a:30");
        stage.run("", &stage.totals(SUM));
    }
}

#[test]
fn a_sink_without_transactions_loses_only_the_keys_of_its_job() {
    let stage = Stage::new();
    let script = |query| {
        stage.totals(query).replace(
            "'totals'",
            "'totals', 'sink.delivery-guarantee' = 'at-least-once'",
        )
    };
    stage.run("", &script(SUM));
    stage.run("", &script(LARGE_SUMS));
    let foreign = NewRecord {
        key: Some(br#"{"k":"z"}"#),
        ..record(r#"{"k":"z","v":0}"#)
    };
    stage.broker.send(batches("totals", 0, [foreign]));
    stage.refuses(
        "",
        &script(SUM),
        &["records of a producer that the job has not recorded"],
    );
    assert_eq!(stage.rows("totals"), "a:30 z:0");
}

#[test]
fn a_topic_that_a_pattern_has_matched_for_a_while_is_missed() {
    let stage = Stage::new();
    let script = |query| {
        stage
            .totals(query)
            .replace("'topic' = 'sales'", "'topic-pattern' = 'sales.*'")
    };
    stage.run("", &script(SUM));
    stage.send("sales2", 1, "a:1");
    stage.run("", &script(SUM));
    stage.broker.delete("sales2");
    for flag in ["", "--reset"] {
        stage.refuses(
            flag,
            &script(LARGE_SUMS),
            &["sales2-0, which the job has read", "--allow-inexact"],
        );
    }
    assert_eq!(stage.rows("totals"), "a:31 b:5");
    stage.run("--allow-inexact", &script(SUM_AND_COUNT));
    assert_eq!(stage.rows("totals"), "a:30:2 b:5:1");
}

#[test]
fn a_takeover_is_completed_or_reset_before_an_edit() {
    for is_reset in [false, true] {
        let stage = Stage::new();
        stage.send("returns", 1, "r:1");
        let totals = stage
            .totals(SUM)
            .replace("'sales'", "'sales', 'properties.group.id' = 'g'");
        stage.run("--name flink", &totals);
        stage.flow("delete flink --yes").succeeds();
        let script = format!(
            "SET 'execution.checkpointing.interval' = '100 ms'; SET 'python.executable' = 'python3';
            CREATE FUNCTION gate(v INT) RETURNS INT LANGUAGE PYTHON AS $$\ndef gate(v):\n    return open('{}') and v\n$$; {}",
            stage.workspace.path("open").display(),
            totals.replace("SUM(v)", "SUM(gate(v))")
        );
        stage
            .start("run --take-over --allow-inexact", &script)
            .fails_with("FileNotFoundError");
        stage.workspace.write("open", "");
        stage.sell("a:1");
        if is_reset {
            let edited = script
                + &stage.sales().replace("sales", "returns")
                + &stage.appends("copies", "SELECT * FROM returns");
            stage
                .start("run", &edited)
                .fails_with("before the end of the takeover; --reset");
            stage.run("--reset", &edited);
            assert_eq!(
                [stage.rows("totals"), stage.rows("copies")],
                ["a:31 b:5", "r:1"]
            );
        } else {
            let edited = script.replace("SUM(", "2 * SUM(");
            stage.refuses(
                "",
                &edited,
                &[
                    "with the same script first",
                    "--python names the interpreter",
                ],
            );
            stage.run("--python python3", &script);
            stage.run("", &edited);
            assert_eq!(stage.rows("totals"), "a:62 b:10");
        }
    }
}
