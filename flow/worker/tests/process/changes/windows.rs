//! Changes of jobs with event time. The value of a sale is also its time, in seconds.

use super::stage::{REPLAYS, Stage};
use crate::broker::BOUNDED;
use crate::harness::wait_until;

const COUNTS: &str = "SELECT k, COUNT(*) FROM TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '1' MINUTE) GROUP BY k, window_start, window_end";
const DELAYED: &str = "ts - INTERVAL '1' SECOND";
const GUARDED: &str = "CASE WHEN v < 4000000000 THEN ts - INTERVAL '1' SECOND END";

fn sales(stage: &Stage) -> String {
    let columns = format!("v BIGINT, ts AS TO_TIMESTAMP_LTZ(v, 0), WATERMARK FOR ts AS {DELAYED}");
    stage
        .sales()
        .replace("v INT", &columns)
        .replace(BOUNDED, ", 'scan.watermark.emit.strategy' = 'on-event'")
}

/// Runs a script until the job has read so many records, and returns its log.
#[track_caller]
fn run(stage: &Stage, flags: &str, script: &str, records: i64) -> String {
    let mut job = stage.start(&format!("run {flags}"), script);
    wait_until("the job runs", || {
        assert!(job.is_running());
        ["commits to", "resumes from"]
            .iter()
            .any(|it| job.stderr().contains(it))
    });
    stage.has_read(records);
    job.signal("TERM");
    assert_eq!(job.exit_code(), Some(0));
    job.stderr()
}

#[test]
fn rebuilt_windows_are_written_once_and_whole_whatever_the_new_delay() {
    let stage = Stage::new();
    let script = sales(&stage) + &stage.appends("minutes", COUNTS);
    stage.sell("c:70");
    run(&stage, "", &script, 4);
    assert_eq!(stage.rows("minutes"), "a:2 b:1");

    stage.sell("c:71 d:130");
    let patient = script
        .replace("COUNT(*)", "SUM(v)")
        .replace("'1' SECOND", "'50' SECOND");
    run(&stage, "", &patient, 6);
    assert_eq!(stage.rows("minutes"), "a:2 b:1");
    stage.sell("d:131 e:190");
    run(&stage, "", &script.replace("COUNT(*)", "MIN(v)"), 8);
    assert_eq!(stage.rows("minutes"), "a:2 b:1 c:70 d:130");

    stage.sell("e:1 f:290");
    let renamed = patient
        .replace("SUM(v)", "MIN(v)")
        .replace(" sales", " orders");
    assert!(!run(&stage, "", &renamed, 10).contains(REPLAYS));
    assert_eq!(stage.rows("minutes"), "a:2 b:1 c:70 d:130 e:190");
}

#[test]
fn an_edit_of_windows_at_the_first_start_after_an_earlier_release_is_rebuilt_as_advised() {
    let stage = Stage::new();
    let script = |rest| sales(&stage) + &stage.upserts("minutes", &format!("{COUNTS} {rest}"));
    stage.sell("c:70");
    run(&stage, "", &script(""), 4);
    stage.forget_lineage();
    stage.sell("c:71 d:130");
    let edited = script("HAVING COUNT(*) > 1");
    assert!(run(&stage, "", &edited, 6).contains("if you have edited"));
    run(&stage, "--rebuild", &edited, 6);
    assert_eq!(stage.rows("minutes"), "a:2 c:2");
}

#[test]
fn other_windows_or_another_zone_need_a_new_append_only_sink() {
    let stage = Stage::new();
    let script = sales(&stage) + &stage.appends("minutes", COUNTS);
    stage.sell("c:70");
    run(&stage, "", &script, 4);
    let moved = format!("SET 'table.local-time-zone' = 'America/New_York'; {script}");
    for edited in [&moved, &script.replace("'1' MINUTE", "'2' MINUTE")] {
        stage.refuses(
            "",
            edited,
            &[
                "`minutes` is append-only",
                "a new topic or table gets all results",
            ],
        );
    }
    stage.sell("c:71 d:130");
    run(
        &stage,
        "--allow-drop",
        &moved.replace("minutes", "eastern"),
        6,
    );
    assert_eq!(
        [stage.rows("minutes"), stage.rows("eastern")],
        ["a:2 b:1", "a:2 b:1 c:2"]
    );
}

#[test]
fn a_watermark_in_the_future_is_explained_and_set_back() {
    for (remedy, expected) in [
        ("--set-watermark 1970-01-01T00:01", "a:2 b:1 c:1"),
        ("--rewind 1700000000001", "a:2 b:1 c:2"),
    ] {
        let stage = Stage::new();
        let script = sales(&stage)
            + &stage.upserts("minutes", COUNTS)
            + &stage.upserts("totals", "SELECT 'all', COUNT(*) FROM sales");
        stage.send("sales", 1_700_000_000_001, "z:4070908801");
        run(&stage, "", &script, 4);
        stage.sell("c:70");
        let guarded = script.replace(DELAYED, GUARDED);
        let log = run(&stage, "", &guarded, 5);
        for text in [
            "1 dropped as late",
            "is at 2099-01-01T00:00:00.000Z, set by sales-0 offset 3",
            remedy.split(' ').next().unwrap(),
        ] {
            assert!(log.contains(text), "{log}");
        }
        stage.sell("c:71 d:130");
        run(&stage, remedy, &guarded, 7);
        assert_eq!(
            [stage.rows("minutes"), stage.rows("totals")],
            [expected, "all:7"]
        );
    }
}

#[test]
fn state_that_remembers_later_rows_is_rebuilt_with_its_watermark() {
    let stage = Stage::empty();
    let script = sales(&stage)
        + &stage.upserts(
            "recent",
            "SELECT k, SUM(v) OVER (ORDER BY ts ROWS 1 PRECEDING) FROM sales",
        );
    stage.sell("a:10 z:4070908801 z:4070908901 b:70");
    run(&stage, "", &script, 4);
    let (guarded, flag) = (
        script.replace(DELAYED, GUARDED),
        "--set-watermark 1970-01-01T00:01",
    );
    stage.refuses(flag, &guarded, &["Add --rebuild"]);
    stage.sell("c:80 d:90");
    run(&stage, &format!("{flag} --rebuild"), &guarded, 6);
    assert_eq!(stage.rows("recent"), "a:10 b:80 c:150");
}

#[test]
fn a_longer_delay_is_replayed_only_if_rows_were_late() {
    let stage = Stage::new();
    let script = |seconds| {
        (sales(&stage) + &stage.upserts("minutes", COUNTS))
            .replace("'1' SECOND", &format!("'{seconds}' SECOND"))
    };
    run(&stage, "", &script(1), 3);
    stage.sell("c:70 a:59");
    assert!(!run(&stage, "", &script(2), 5).contains(REPLAYS));
    assert_eq!(stage.rows("minutes"), "a:2 b:1");
    run(&stage, "", &script(20), 5);
    assert_eq!(stage.rows("minutes"), "a:3 b:1");
}

#[test]
fn a_new_filter_applies_to_open_windows_if_the_input_is_there() {
    let stage = Stage::new();
    let script = |minimum| {
        sales(&stage)
            + &stage.appends(
                "minutes",
                &COUNTS.replace("GROUP", &format!("WHERE v > {minimum} GROUP")),
            )
    };
    run(&stage, "", &script(0), 3);
    stage.sell("c:70");
    run(&stage, "", &script(10), 4);
    stage.expire("sales", 1);
    stage.sell("c:71 c:90 d:130");
    assert!(run(&stage, "", &script(80), 7).contains("applies to new rows only"));
    assert_eq!(stage.rows("minutes"), "a:1 c:2");
}

#[test]
fn the_history_of_a_new_source_enters_closed_windows() {
    let stage = Stage::new();
    stage.sell("c:70");
    stage.send("returns", 1, "a:30 c:80");
    let script = |rows| {
        format!(
            "{} {} CREATE VIEW moves AS {rows}; {}",
            sales(&stage),
            sales(&stage).replace("sales", "returns"),
            stage.upserts("minutes", &COUNTS.replace("sales", "moves"))
        )
    };
    run(&stage, "", &script("SELECT * FROM sales"), 4);
    run(
        &stage,
        "",
        &script("SELECT * FROM sales UNION ALL SELECT * FROM returns"),
        6,
    );
    assert_eq!(stage.rows("minutes"), "a:3 b:1");
}

#[test]
fn an_edit_follows_the_windows_that_the_previous_script_has_yet_to_write() {
    let stage = Stage::new();
    let script = sales(&stage) + &stage.appends("minutes", COUNTS);
    let edited = script.replace("COUNT(*)", "SUM(v)");
    run(&stage, "", &script, 3);
    crate::handover::interrupt_windows(&stage.broker);
    stage.refuses("", &edited, &["let its previous script run"]);
    stage.sell("c:70");
    run(&stage, "", &script, 4);
    stage.sell("d:130");
    run(&stage, "", &edited, 5);
    assert_eq!(stage.rows("minutes"), "a:2 b:1 c:70");
}
