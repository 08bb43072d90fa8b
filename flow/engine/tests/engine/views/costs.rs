//! The work and the memory of backfills, measured by counters.

use flow_engine::InputState;
use flow_model::{Row, Value};

use super::{NUMBERS, View};
use crate::job::Job;

const SLICE_BYTES: usize = 32 << 10;
/// A slice and a few steps of an operator, which is much less than the larger state.
const CACHE_BYTES_MAX: usize = 200 << 10;

fn evict(job: &mut Job) {
    assert!(
        job.engine.cache_bytes() < CACHE_BYTES_MAX,
        "{}",
        job.plan.explain()
    );
    job.flush();
    job.engine.evict(0);
}

/// Returns the entries that the operators have touched, and the rows that they have emitted.
fn work(query: &str, rows: i64, input: InputState) -> u64 {
    let mut view = View::new(NUMBERS, query);
    view.job.engine.release_in_slices(SLICE_BYTES);
    view.job.engine.set_input(input);
    let row = |id| {
        Row::insert(
            [id, id * 7_919 % rows, id % (rows / 4)]
                .map(Value::Int)
                .into(),
        )
    };
    for batch in Vec::from_iter((0..rows).map(row)).chunks(50) {
        view.job.push("t", batch);
        evict(&mut view.job);
        while view.job.engine.is_releasing() {
            view.job.engine.resume(0).unwrap();
            evict(&mut view.job);
        }
    }
    assert_ne!(view.commit_with(evict), "");
    view.job
        .engine
        .operators()
        .iter()
        .map(|it| it.entry_accesses + it.rows_out)
        .sum()
}

#[test]
fn a_backfill_takes_linear_work_and_bounded_memory() {
    for query in [
        "SELECT b, 1.0 * sum(a) / sum(sum(a)) OVER () FROM t GROUP BY 1",
        "SELECT b, rank() OVER (ORDER BY sum(a) DESC) FROM t GROUP BY 1",
        "SELECT id, sum(a) OVER (ORDER BY a) FROM t",
        "SELECT count(*) FROM t WHERE a > (SELECT avg(a) FROM t)",
        "SELECT count(*) FROM t WHERE a NOT IN (SELECT b FROM t)",
        "SELECT count(*) FROM t, t u WHERE (t.a = u.id AND t.b < 5) OR (u.id = t.a AND u.b > 9)",
        "SELECT count(*) FROM t x, t y, t WHERE t.a = x.id AND t.b = y.id",
    ] {
        let [small, large] = [500, 2_000].map(|rows| work(query, rows, InputState::Backfill));
        assert!(large < small * 5, "{query}: {small}, {large}");
    }
}

#[test]
fn a_job_that_is_behind_settles_a_costly_view_less_often() {
    let query = "SELECT id, rank() OVER (ORDER BY a) FROM t";
    let [once, behind] =
        [InputState::Backfill, InputState::Behind].map(|it| work(query, 2_000, it));
    assert!(once < behind && behind < once * 5, "{once}, {behind}");
}
