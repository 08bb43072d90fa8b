//! One watermark that passes a whole backfill releases it in slices.

use fastrand::Rng;
use flow_engine::Activity;
use flow_model::{Kind, Row, Value};

use crate::job::{Job, row};

const SLICE_BYTES: usize = 64 << 10;

/// Holds the watermark back with an empty partition while the rows are read.
fn backfill(query: &str, threads: usize, slice_bytes: usize) -> Job {
    let mut job = Job::new(query);
    job.slice_bytes = slice_bytes;
    job.restart(threads);
    for source in 0..job.plan.sources.len() {
        job.engine.set_partition(source, "empty", Activity::Active);
    }
    job.push("u", &[row(0, 7, 0), row(1, 8, 0)]);
    job.push(
        "a",
        &Vec::from_iter((0..3_000).map(|step| row(step % 2, step, step * 100))),
    );
    job.flush();
    job.engine.evict(0);
    job
}

#[test]
fn slices_have_bounded_memory_and_survive_evictions_and_restarts() {
    for query in [
        "SELECT v, COUNT(*) FROM a GROUP BY v, TUMBLE(ts, INTERVAL '1' HOUR)",
        "SELECT k, SUM(v) FROM a GROUP BY k, HOP(ts, INTERVAL '0.2' SECOND, INTERVAL '0.6' SECOND)",
        "SELECT k, SUM(v) FROM a GROUP BY k, SESSION(ts, INTERVAL '0.1' SECOND)",
        "SELECT a.v, u.v FROM a JOIN u FOR SYSTEM_TIME AS OF a.ts ON a.k = u.k",
        "SELECT SUM(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) FROM a",
        "SELECT v FROM a ORDER BY ts",
        "SELECT SUM(n) FROM (SELECT TUMBLE_ROWTIME(ts, INTERVAL '0.1' SECOND) t, SUM(v) n FROM a GROUP BY TUMBLE(ts, INTERVAL '0.1' SECOND))
        GROUP BY TUMBLE(t, INTERVAL '0.3' SECOND)",
    ] {
        let expected = backfill(query, 1, usize::MAX).finish();
        assert!(expected.len() >= 1_000, "{query}");
        for threads in [1, 3] {
            let (mut job, mut rows) = (backfill(query, threads, SLICE_BYTES), Vec::new());
            for slice in 0.. {
                if slice == 3 {
                    job.restart(threads);
                }
                (0..job.plan.sources.len()).for_each(|source| job.engine.finish_source(source));
                job.engine.resume(0).unwrap();
                assert!(job.engine.cache_bytes() < 20 * SLICE_BYTES, "{query}");

                let part = job.take();
                assert!(part.len() <= 2 * SLICE_BYTES / 512, "{query}: {} rows", part.len());
                rows.extend(part);
                if !job.engine.is_releasing() {
                    break;
                }
                job.flush();
                job.engine.evict(0);
            }
            assert_eq!(rows, expected, "{query}");
        }
    }
}

#[test]
fn results_and_their_order_are_the_same_with_any_slices_and_threads() {
    for query in [
        "SELECT k, SUM(v) FROM a GROUP BY k, TUMBLE(ts, INTERVAL '2' SECOND)",
        "SELECT k, SUM(v) FROM periodic GROUP BY k, TUMBLE(ts, INTERVAL '2' SECOND)",
        "SELECT k, SUM(v) FROM a GROUP BY k, HOP(ts, INTERVAL '1' SECOND, INTERVAL '3' SECOND)",
        "SELECT k, SUM(v) FROM CUMULATE(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '4' SECOND) GROUP BY k, window_start, window_end",
        "SELECT k, SUM(v) FROM a GROUP BY k, SESSION(ts, INTERVAL '0.5' SECOND)",
        "SELECT k, SUM(v) FROM tight GROUP BY k, SESSION(ts, INTERVAL '0.5' SECOND)",
        "SELECT k, v, window_end FROM SESSION(TABLE tight PARTITION BY k, DESCRIPTOR(ts), INTERVAL '0.5' SECOND)",
        "SET 'table.exec.emit.late-fire.enabled' = 'true'; SET 'table.exec.emit.late-fire.delay' = '0s';
        SET 'table.exec.emit.allow-lateness' = '1s';
        SELECT k, SUM(v) FROM a GROUP BY k, TUMBLE(ts, INTERVAL '2' SECOND)",
        "SELECT k, v FROM TUMBLE(TABLE a, DESCRIPTOR(ts), INTERVAL '2' SECOND)
        QUALIFY ROW_NUMBER() OVER (PARTITION BY k, window_start, window_end ORDER BY v) = 1",
        "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) FROM a",
        "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts) FROM tight",
        "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts RANGE INTERVAL '0.2' SECOND PRECEDING) FROM a",
        "SELECT k, COUNT(*) FROM (SELECT a.k, a.ts FROM a LEFT JOIN b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '0.3' SECOND)
        GROUP BY k, TUMBLE(ts, INTERVAL '1' SECOND)",
        "SELECT k, COUNT(*) FROM (
            SELECT k, ts FROM a UNION ALL SELECT k, ts FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY v ORDER BY ts) = 1
        ) GROUP BY k, TUMBLE(ts, INTERVAL '1' SECOND)",
        "SELECT k, SUM(n) FROM (
            SELECT k, TUMBLE_ROWTIME(ts, INTERVAL '0.2' SECOND) t, COUNT(*) n FROM a GROUP BY k, TUMBLE(ts, INTERVAL '0.2' SECOND)
        ) GROUP BY k, SESSION(t, INTERVAL '0.2' SECOND)",
        "SELECT k, SUM(n) OVER (PARTITION BY k ORDER BY t ROWS 2 PRECEDING) FROM (
            SELECT k, HOP_ROWTIME(ts, INTERVAL '0.2' SECOND, INTERVAL '1' SECOND) t, COUNT(*) n
            FROM a GROUP BY k, HOP(ts, INTERVAL '0.2' SECOND, INTERVAL '1' SECOND)
        )",
        "SET 'table.exec.emit.early-fire.enabled' = 'true'; SET 'table.exec.emit.early-fire.delay' = '500 ms';
        SELECT k, SUM(v) FROM a GROUP BY k, TUMBLE(ts, INTERVAL '2' SECOND)",
        "SELECT a.k, LAST_VALUE(COALESCE(b.v, -1)) FROM a LEFT JOIN b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '0.3' SECOND
        GROUP BY a.k",
        "SELECT x.v, y.v FROM TUMBLE(TABLE a, DESCRIPTOR(ts), INTERVAL '0.5' SECOND) x FULL JOIN TUMBLE(TABLE b, DESCRIPTOR(ts), INTERVAL '0.5' SECOND) y
        ON x.k = y.k AND x.window_start = y.window_start AND x.window_end = y.window_end",
        "SELECT a.v, b.v FROM a JOIN b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '0.3' SECOND",
        "SELECT k, CURRENT_WATERMARK(t) FROM (
            SELECT k, TUMBLE_ROWTIME(ts, INTERVAL '0.2' SECOND) t FROM a GROUP BY k, TUMBLE(ts, INTERVAL '0.2' SECOND)
        )",
        "SELECT x.k, b.v FROM (
            SELECT k, TUMBLE_ROWTIME(ts, INTERVAL '0.2' SECOND) t FROM a GROUP BY k, TUMBLE(ts, INTERVAL '0.2' SECOND)
        ) x JOIN b ON x.k = b.k AND b.ts BETWEEN x.t AND x.t + INTERVAL '0.3' SECOND
            AND b.ts > CURRENT_WATERMARK(x.t) + INTERVAL '0.3' SECOND",
        "SELECT * FROM (
            SELECT k, TUMBLE_ROWTIME(ts, INTERVAL '0.2' SECOND) t FROM a GROUP BY k, TUMBLE(ts, INTERVAL '0.2' SECOND)
        ) MATCH_RECOGNIZE (
            PARTITION BY k ORDER BY t MEASURES x.t AS found PATTERN (x)
            DEFINE x AS MOD(x.k + EXTRACT(MILLISECOND FROM CURRENT_WATERMARK(x.t)), 3) > 0
        )",
        "SELECT v FROM a ORDER BY ts",
        "SELECT a.v, b.v FROM a FULL JOIN b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '0.3' SECOND",
        "SELECT a.v, u.v FROM a JOIN u FOR SYSTEM_TIME AS OF a.ts ON a.k = u.k",
        "SELECT * FROM a MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES x.v AS xv, y.v AS yv
        AFTER MATCH SKIP PAST LAST ROW PATTERN (x y) DEFINE y AS y.v > x.v)",
    ] {
        let [expected, sliced @ ..] = [(1, usize::MAX), (1, 1), (3, 2_000), (2, 30_000)].map(|(threads, bytes)| {
            let (mut job, mut rng) = (Job::new(query), Rng::with_seed(1));
            job.slice_bytes = bytes;
            job.restart(threads);
            for step in 0..8 {
                for table in ["a", "b", "u", "tight", "periodic"] {
                    let make = |at: i64| {
                        let delay = if rng.u8(..10) == 0 { rng.i64(0..40) } else { 0 };
                        // Some watermarks lie just before, or at, the last millisecond of a window.
                        let time = (step * 30 + at / 3 - delay) * 100 - rng.i64(0..3);
                        row(rng.i64(0..12), rng.i64(0..1_000), time)
                    };
                    let rows = Vec::from_iter((0..90).map(make));
                    job.now_ms += 300;
                    job.push(table, &rows);
                }
            }
            let rows = job.finish();
            let operators = job.engine.operators().into_iter();
            (rows, operators.map(|it| it.late_rows).sum::<u64>())
        });
        assert!(expected.0.len() > 50, "{query}");
        for (variant, actual) in sliced.iter().enumerate() {
            let differs = (actual.0.iter().zip(&expected.0)).position(|(a, b)| a != b);
            assert!(*actual == expected, "{query}: {variant} at row {differs:?}");
        }
    }
}

#[test]
fn a_tombstone_does_not_overtake_the_rows_that_wait_for_its_version() {
    let mut job = Job::new("SELECT a.v, u.v FROM a JOIN u FOR SYSTEM_TIME AS OF a.ts ON a.k = u.k");
    job.slice_bytes = 1;
    job.restart(1);
    job.push("u", &[row(0, 7, 10), row(1, 0, 100_000)]);
    job.push("a", &[row(0, 1, 20), row(0, 2, 30), row(2, 0, 100_000)]);
    assert!(job.engine.is_releasing());
    let values = vec![Value::Int(0), Value::Null, Value::Null];
    job.push(
        "u",
        &[Row {
            kind: Kind::Delete,
            values,
        }],
    );
    assert_eq!(job.finish(), ["+I[1, 7]", "+I[2, 7]"]);
}

#[test]
fn a_periodic_watermark_can_wait_for_the_end_of_a_read() {
    let mut job =
        Job::new("SELECT k, COUNT(*) FROM periodic GROUP BY k, TUMBLE(ts, INTERVAL '1' SECOND)");
    job.engine.advance_between_reads();
    job.push("periodic", &[row(0, 0, 0), row(0, 0, 5_000)]);
    job.now_ms += 1_000;
    job.push("periodic", &[row(0, 0, 0)]);
    job.engine.resume(job.now_ms).unwrap();
    job.push("periodic", &[row(0, 0, 0)]);
    assert_eq!(job.take(), ["+I[0, 2]"]);
}

#[test]
fn rows_that_an_idle_input_is_still_releasing_are_not_late_behind_a_union() {
    let mut job = Job::new(
        "SELECT COUNT(*) FROM (
            SELECT ts FROM b UNION ALL SELECT ts FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY v ORDER BY ts) = 1
        ) GROUP BY TUMBLE(ts, INTERVAL '1' HOUR)",
    );
    job.slice_bytes = SLICE_BYTES;
    job.restart(1);
    let a = job
        .plan
        .sources
        .iter()
        .position(|source| source.table.name == "a")
        .unwrap();
    job.engine.set_partition(a, "empty", Activity::Active);
    job.push("a", &Vec::from_iter((0..1_000).map(|v| row(0, v, v))));
    job.push("a", &[row(0, 0, 7_200_000)]);
    job.push("b", &[row(0, 0, 7_200_000)]);
    for partition in ["0", "empty"] {
        job.engine.set_partition(a, partition, Activity::Idle);
    }

    job.engine.resume(0).unwrap();
    while job.engine.is_releasing() {
        job.engine.resume(0).unwrap();
    }
    assert_eq!(job.take(), ["+I[1000]"]);
}

#[test]
fn slices_do_not_split_the_sessions_of_a_later_operator() {
    let query = "SELECT k, SUM(n) FROM (
        SELECT k, TUMBLE_ROWTIME(ts, INTERVAL '0.2' SECOND) t, COUNT(*) n FROM a GROUP BY k, TUMBLE(ts, INTERVAL '0.2' SECOND)
    ) GROUP BY k, SESSION(t, INTERVAL '0.2' SECOND)";
    let rows = backfill(query, 1, SLICE_BYTES).finish();
    assert_eq!(rows, ["+I[0, 1500]", "+I[1, 1500]"]);
}

#[test]
fn a_punctual_pair_does_not_overtake_the_padded_rows_of_an_outer_join() {
    let mut job = Job::new(
        "SELECT l.k, r.v FROM (SELECT * FROM a WHERE v = 1) l LEFT JOIN (SELECT * FROM a WHERE v = 2) r
        ON l.k = r.k AND r.ts BETWEEN l.ts AND l.ts + INTERVAL '1' SECOND",
    );
    job.slice_bytes = 1;
    job.restart(1);
    let early = [row(0, 1, 0), row(1, 1, 0), row(0, 0, 60_000)];
    job.push(
        "a",
        &[&early[..], &[row(1, 1, 61_000), row(1, 2, 61_000)]].concat(),
    );
    assert_eq!(job.finish(), ["+I[0, null]", "+I[1, null]", "+I[1, 2]"]);
}

#[test]
fn threads_release_in_slices_in_the_middle_of_a_push() {
    let cumulated = "SELECT k, COUNT(*) FROM CUMULATE(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '5' MINUTE)
        GROUP BY k, window_start, window_end";
    let tumbled = "SELECT v, COUNT(*) FROM a GROUP BY v, TUMBLE(ts, INTERVAL '1' SECOND)";
    for (query, results) in [(cumulated, 3_300), (tumbled, 3_001)] {
        let mut job = Job::new(query);
        job.slice_bytes = SLICE_BYTES;
        job.restart(2);
        job.push("a", &Vec::from_iter((0..3_000).map(|v| row(v % 10, v, 0))));
        job.push("a", &[row(0, 0, 3_600_000), row(0, 0, 3_600_001)]);
        let first = job.take().len();
        assert!(first <= 2 * SLICE_BYTES / 512, "{query}: {first} rows");
        assert_eq!(first + job.finish().len(), results, "{query}");
    }
}

#[test]
fn the_wall_clock_closes_a_window_behind_the_rows_of_both_inputs() {
    let counts = "(SELECT k, window_start, window_end, COUNT(*) n
        FROM TUMBLE(TABLE a, DESCRIPTOR(pt), INTERVAL '1' SECOND) GROUP BY k, window_start, window_end)";
    let sums = counts.replace("COUNT(*)", "SUM(v)");
    for threads in [1, 2] {
        let mut job = Job::new(&format!(
            "SELECT x.k, x.n, y.n FROM {counts} x JOIN {sums} y
            ON x.k = y.k AND x.window_start = y.window_start AND x.window_end = y.window_end"
        ));
        job.restart(threads);
        job.push("a", &[row(1, 5, 0), row(1, 6, 0)]);
        job.now_ms += 2_000;
        assert_eq!(job.take(), ["+I[1, 2, 11]"], "{threads} threads");
    }
}

#[test]
fn a_filter_on_the_watermark_keeps_the_results_of_a_release_across_a_restart() {
    let mut job = Job::new(
        "SELECT v FROM (
            SELECT v, TUMBLE_ROWTIME(ts, INTERVAL '1' SECOND) t FROM periodic GROUP BY v, TUMBLE(ts, INTERVAL '1' SECOND)
        ) WHERE t > CURRENT_WATERMARK(t)",
    );
    job.slice_bytes = 1;
    job.restart(1);
    for rows in [
        Vec::from_iter((0..10).map(|v| row(0, v, 0))),
        vec![row(0, 0, 5_000)],
    ] {
        job.push("periodic", &rows);
        job.now_ms += 1_000;
        job.end_epoch();
    }
    job.restart(1);
    assert_eq!(job.take().len(), 10);
}
