//! Watermarks, the wall clock and the time to live.

use flow_engine::Activity;

use crate::job::{Job, row};

const DAY: i64 = 86_400_000;
const NOTHING: [&str; 0] = [];

#[test]
fn a_window_waits_for_every_active_partition_and_then_drops_late_rows() {
    let mut job = Job::new("SELECT SUM(v) FROM a GROUP BY TUMBLE(ts, INTERVAL '10' SECOND)");
    job.engine.set_partition(0, "1", Activity::Active);
    job.push("a", &[row(0, 1, 0), row(0, 2, 10_999), row(0, 4, 9_999)]);
    assert_eq!(job.take(), NOTHING);
    job.engine.set_partition(0, "1", Activity::Idle);
    assert_eq!(job.take(), ["+I[5]"]);
    job.restart(1);
    job.push("a", &[row(0, 8, 9_999)]);
    assert_eq!(job.finish(), ["+I[2]"]);
    assert_eq!(
        job.engine
            .operators()
            .iter()
            .map(|operator| operator.late_rows)
            .sum::<u64>(),
        1
    );
}

#[test]
fn a_window_closed_beside_an_idle_table_stays_closed_after_a_restart() {
    let mut job = Job::new(
        "SELECT SUM(v) FROM (SELECT * FROM a UNION ALL SELECT * FROM b) GROUP BY TUMBLE(ts, INTERVAL '10' SECOND)",
    );
    job.engine.set_partition(1, "0", Activity::Idle);
    job.push("a", &[row(0, 1, 0), row(0, 2, 15_000)]);
    assert_eq!(job.take(), ["+I[1]"]);
    job.restart(1);
    job.push("b", &[row(0, 4, 0)]);
    assert_eq!(job.finish(), ["+I[2]"]);
}

#[test]
fn a_processing_time_window_closes_without_input() {
    let mut job = Job::new("SELECT SUM(v) FROM a GROUP BY TUMBLE(pt, INTERVAL '1' SECOND)");
    job.now_ms = 999;
    job.push("a", &[row(0, 1, 0)]);
    job.restart(2);
    job.push("a", &[row(0, 2, 0)]);
    assert_eq!(job.take(), NOTHING);
    job.now_ms = 1_000;
    assert_eq!(job.take(), ["+I[3]"]);
}

#[test]
fn a_group_expires_after_its_last_change() {
    let mut job = Job::new(
        "SET 'table.exec.state.ttl' = '7 d'; INSERT INTO upserts SELECT CAST(k AS BIGINT), COUNT(DISTINCT v) FROM a GROUP BY CAST(k AS BIGINT)",
    );
    for day in [0, 6, 12, 19] {
        job.now_ms = day * DAY;
        job.push("a", &[row(1, day, 0)]);
        job.restart(2);
    }
    assert_eq!(job.take(), ["+I[1, 1]", "+U[1, 2]", "+U[1, 3]", "+I[1, 1]"]);
    job.now_ms = 400 * DAY;
    assert_eq!(job.flush(), 0);
}

#[test]
fn the_rows_of_a_join_expire_one_by_one() {
    let mut job =
        Job::new("SET 'table.exec.state.ttl' = '7 d'; SELECT a.v, b.v FROM a JOIN b ON a.k = b.k");
    for (table, day) in [("a", 0), ("a", 5), ("b", 7)] {
        job.now_ms = day * DAY;
        job.push(table, &[row(1, day, 0)]);
    }
    assert_eq!(job.take(), ["+I[5, 7]"]);
    job.now_ms = 400 * DAY;
    assert_eq!(job.flush(), 0);
}

#[test]
fn constant_rows_do_not_expire_and_come_again() {
    let mut job = Job::new("SET 'table.exec.state.ttl' = '1 d'; VALUES (1)");
    job.restart(1);
    job.now_ms = 8 * DAY;
    assert_eq!(job.finish(), ["+I[1]"]);
}
