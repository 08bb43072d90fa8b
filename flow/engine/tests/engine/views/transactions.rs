//! Random transactions, after each of which a view equals what SQLite gives for its query.

use fastrand::Rng;
use flow_engine::InputState;
use flow_model::Value;
use rusqlite::Connection;

use super::{NUMBERS, View};
use crate::job::Job;

/// `t` and `events` grow beyond one step of an operator. Only `b` can be NULL.
const QUERIES: &str = "
SELECT id, a + b FROM t WHERE b > 0
SELECT b, count(*), sum(a), min(a), count(DISTINCT a) FROM t GROUP BY b
SELECT t.id, u.a FROM t JOIN u ON t.b = u.id
SELECT t.b, u.b FROM t FULL JOIN u ON t.b = u.b
SELECT t.id, u.id FROM t FULL JOIN u ON t.b = u.b AND t.a > u.a
SELECT t.b, u.a FROM t LEFT JOIN u ON t.b < u.b
SELECT e.id, u.a FROM u RIGHT JOIN events e ON e.b = u.id
SELECT id FROM t WHERE b IN (SELECT b FROM u)
SELECT b FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.b = t.b AND u.a > t.b * 9)
SELECT id FROM t WHERE b NOT IN (SELECT b FROM u WHERE id < 2)
SELECT id FROM u WHERE EXISTS (SELECT 1 FROM t WHERE t.b = u.b AND t.a > u.a + 9)
SELECT count(*) FROM t WHERE a > (SELECT avg(a) FROM t)
SELECT id FROM t WHERE a = (SELECT max(a) FROM t x WHERE x.b = t.b)
SELECT id, (SELECT a FROM u WHERE u.id = 1) FROM t
SELECT x.a, y.a, count(*) FROM u x, u y, t WHERE t.b = y.id AND t.a = x.a GROUP BY 1, 2
SELECT t.id, u.id FROM t, u WHERE (t.b = u.id AND t.a < 5) OR (u.id = t.b AND u.a > 9)
SELECT a, rank() OVER (ORDER BY count(*) DESC) FROM t GROUP BY a
SELECT a, 1000 * count(*) / (1 + max(count(*)) OVER ()) FROM t GROUP BY a
SELECT id, sum(a) OVER () FROM t
SELECT b, max(a) OVER (PARTITION BY b) FROM t
SELECT id, sum(b) OVER (ORDER BY a), count(*) OVER (ORDER BY b NULLS FIRST) FROM t
SELECT id, min(a) OVER (ORDER BY id / 2) FROM t
SELECT a, dense_rank() OVER (PARTITION BY b ORDER BY a) FROM events
SELECT id, lag(a, 2) OVER (ORDER BY a, id), lead(b) OVER (ORDER BY id DESC) FROM t
SELECT a, lead(a) OVER (ORDER BY a) FROM t
SELECT id, max(a) OVER (ORDER BY id ROWS 2 PRECEDING), sum(b) OVER (PARTITION BY a ORDER BY id ROWS 1 PRECEDING) FROM t
SELECT * FROM (SELECT id, rank() OVER (PARTITION BY b ORDER BY a) AS n FROM t) x WHERE n <= 3
SELECT * FROM (SELECT b, a, row_number() OVER (PARTITION BY b ORDER BY a) AS n FROM t) x WHERE n <= 2
SELECT id FROM t ORDER BY a DESC, id LIMIT 300
SELECT t.id, u.a FROM t JOIN u ON t.b = u.id ORDER BY u.a, t.id LIMIT 3 OFFSET 1
SELECT a FROM t WHERE id < 9 EXCEPT SELECT a FROM u";

fn result(database: &Connection, query: &str) -> String {
    let mut statement = database.prepare(query).unwrap();
    let width = statement.column_count();
    let rows = statement.query_map([], |row| {
        let cell = |at| {
            row.get_unwrap::<_, Option<i64>>(at)
                .map_or("null".to_owned(), |it| it.to_string())
        };
        Ok(Vec::from_iter((0..width).map(cell)).join(","))
    });
    let mut rows = Vec::from_iter(rows.unwrap().map(Result::unwrap));
    rows.sort();
    rows.join(" ")
}

/// Sometimes evicts or restarts.
fn disturb(job: &mut Job, rng: &mut Rng, input: InputState) {
    match rng.u8(..24) {
        0 => job.evict_some(rng),
        1 => {
            job.slice_bytes = 1 << rng.u8(12..20);
            job.restart(rng.usize(1..3));
            job.engine.set_input(input);
        }
        _ => {}
    }
}

fn check(query: &str, seed: u64) {
    let (mut view, rng) = (View::new(NUMBERS, query), &mut Rng::with_seed(seed));
    let database = Connection::open_in_memory().unwrap();
    for table in ["t", "u", "events"] {
        let create = format!("CREATE TABLE {table} (id INT PRIMARY KEY, {NUMBERS})");
        database.execute_batch(&create).unwrap();
    }
    let (large, mut events) = (rng.usize(..3) * 5, 0..);
    for commit in 0..16 {
        let input = if commit == 0 {
            InputState::Backfill
        } else {
            InputState::InTransaction
        };
        view.job.engine.set_input(input);
        let before = view.rows();
        for step in 0..if commit == large { 500 } else { rng.i64(1..8) } {
            let (table, id) = match rng.u8(..if commit == large { 50 } else { 3 }) {
                0 => ("u", rng.i64(..).rem_euclid(4)),
                _ if query.contains("events") => ("events", events.next().unwrap()),
                _ if commit == large => ("t", step),
                _ => ("t", rng.i64(0..if commit < large { 8 } else { 500 })),
            };
            let b = if table != "u" && rng.u8(..4) > 0 {
                1
            } else {
                rng.i64(0..4)
            };
            let (a, b) = (rng.i64(0..20), Some(b).filter(|it| *it < 3));
            if table != "events" && rng.u8(..5) == 0 {
                view.set(table, id, &[]);
                database
                    .execute(&format!("DELETE FROM {table} WHERE id = ?"), [id])
                    .unwrap();
            } else {
                view.set(table, id, &[a.into(), Value::from(b)]);
                database
                    .execute(
                        &format!("REPLACE INTO {table} VALUES (?, ?, ?)"),
                        (id, a, b),
                    )
                    .unwrap();
            }
            if step < 8 || step % 16 == 0 {
                disturb(&mut view.job, rng, input);
            }
        }
        view.job.end_epoch();
        assert!(commit == 0 || view.rows() == before, "{query}, seed {seed}");
        if rng.u8(..4) == 0 {
            // The next transaction arrives when this one is half settled, as after a restart.
            view.job.engine.set_input(InputState::CaughtUp);
            view.job.end_epoch();
            continue;
        }
        let rows = view.commit_with(|job| disturb(job, rng, InputState::CaughtUp));
        assert_eq!(
            rows,
            result(&database, query),
            "{query}, seed {seed}, commit {commit}"
        );
    }
}

/// `FLOW_VIEW_SEEDS` is the number of runs of each query.
#[test]
fn a_view_changes_only_to_the_result_of_its_query_after_a_transaction() {
    let runs = std::env::var("FLOW_VIEW_SEEDS").map_or(1, |it| it.parse().unwrap());
    for (query, seed) in QUERIES.repeat(runs).trim().lines().zip(0..) {
        check(query, seed);
    }
}
