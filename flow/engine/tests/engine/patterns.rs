//! `MATCH_RECOGNIZE`: when it emits, what it stores, and when it stops.

use crate::job::{Job, row};

fn recognize(clauses: &str) -> Job {
    Job::new(&format!(
        "SELECT * FROM tight MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts {clauses})"
    ))
}

#[test]
fn a_long_streak_has_the_state_of_a_short_one() {
    let mut job = recognize(
        "MEASURES COUNT(*) AS n AFTER MATCH SKIP PAST LAST ROW PATTERN (A B+ C)
         DEFINE B AS v > LAST(v, 1)",
    );
    job.push("tight", &Vec::from_iter((0..12_000).map(|n| row(1, n, n))));
    assert!(job.stored().values().map(Vec::len).sum::<usize>() < 200);

    job.restart(1);
    job.push("tight", &[row(1, 0, 11_999)]);
    assert_eq!(job.take(), ["+I[1, 12001]"]);
    assert_eq!(job.flush(), 0);
}

#[test]
fn a_match_waits_for_an_earlier_one_until_that_expires() {
    let mut job = recognize(
        "MEASURES A.v AS v, MATCH_ROWTIME() AS t PATTERN (A B*? C) WITHIN INTERVAL '5' SECOND
         DEFINE C AS C.v = A.v",
    );
    job.push(
        "tight",
        &[
            row(1, 7, 1_000),
            row(1, 8, 2_000),
            row(1, 8, 3_000),
            row(2, 0, 5_999),
        ],
    );
    assert_eq!(job.take(), [""; 0]);

    job.restart(2);
    job.push("tight", &[row(2, 1, 6_000)]);
    assert_eq!(job.take(), ["+I[1, 8, 1970-01-01T00:00:06]"]);
}

#[test]
fn within_follows_the_clock_in_processing_time() {
    let mut job = Job::new(
        "SELECT * FROM a MATCH_RECOGNIZE (ORDER BY pt MEASURES A.v AS v PATTERN (A B)
         WITHIN INTERVAL '1' SECOND DEFINE A AS TRUE)",
    );
    for now_ms in [0, 1_000, 1_999] {
        job.now_ms = now_ms;
        job.push("a", &[row(0, now_ms, 0)]);
    }
    assert_eq!(job.take(), ["+I[1000]"]);
    job.now_ms = 3_000;
    assert_eq!(job.flush(), 0);
}

#[test]
fn a_measure_cannot_fail_for_rows_that_match_nothing() {
    let mut job = recognize("MEASURES SUM(6 / A.v) AS s PATTERN (A B) DEFINE B AS v = 9");
    job.push("tight", &[row(1, 0, 1), row(1, 2, 2), row(1, 9, 3)]);
    assert_eq!(job.take(), ["+I[1, 3]"]);
}

#[test]
fn what_has_no_result_or_no_bound_stops_the_job() {
    for (clauses, cause) in [
        ("AFTER MATCH SKIP TO A PATTERN (A B)", "the first row"),
        ("AFTER MATCH SKIP TO Z PATTERN (A Z? B)", "has no row"),
        ("MEASURES SUM(1 / v) AS s PATTERN (A)", "zero"),
        (
            "PATTERN (A B*? C*? D*? E*? F*? G*? Z)",
            "more than 10000 unfinished",
        ),
    ] {
        let mut job = recognize(&format!("{clauses} DEFINE Z AS v < 0"));
        let rows = (0..30).map(|time| row(1, 0, time)).collect();
        let error = job.engine.push(0, "0", rows, 0).unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
}
