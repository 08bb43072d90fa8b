//! Any number of threads gives the rows, errors, watermarks and counters of one. `FLOW_SEEDS` sets
//! the number of seeds.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use fastrand::Rng;
use flow_engine::{CHUNK_ROWS, Encoded, Engine, EngineError, Prepared};
use flow_model::{Kind, Row};

use crate::job::{Job, row};

const QUERIES: &[&str] = &[
    "SELECT k, v * 2, pt FROM a WHERE v % 3 > 0",
    "SELECT k, x FROM a CROSS JOIN UNNEST(ARRAY[v, k]) AS t (x) WHERE x > 2",
    "SELECT k FROM a WHERE v < 5 UNION ALL SELECT v FROM a UNION ALL SELECT k + 1 FROM b",
    "SELECT v, CURRENT_WATERMARK(ts) FROM a WHERE k > 3",
    "SELECT k, v FROM a WHERE ts > CURRENT_WATERMARK(ts)",
    "SELECT k, SUM(v) + 1 FROM a WHERE v > 1 GROUP BY k",
    "SELECT k, window_end, SUM(v) FROM TUMBLE(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND) GROUP BY k, window_start, window_end",
    "SELECT k, window_end FROM HOP(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '2' SECOND)",
    "SELECT k, COUNT(*) FROM tight GROUP BY k, SESSION(ts, INTERVAL '0.3' SECOND)",
    "SELECT k, COUNT(*) FROM a GROUP BY k, TUMBLE(pt, INTERVAL '1' SECOND)",
    "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) FROM tight",
    "SELECT x.v, y.v FROM a x JOIN a y ON x.k = y.k AND x.v = y.v AND x.ts = y.ts",
    "SELECT a.v, b.v FROM a LEFT JOIN b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '0.5' SECOND",
    "SELECT a.v, u.v FROM a LEFT JOIN u FOR SYSTEM_TIME AS OF a.ts ON a.k = u.k",
    "INSERT INTO upserts SELECT v, k FROM u",
    "INSERT INTO upserts SELECT m % 7, COUNT(*) FROM (SELECT SUM(v) AS m FROM a GROUP BY k) GROUP BY m % 7",
    "EXECUTE STATEMENT SET BEGIN INSERT INTO plain SELECT k, v FROM a WHERE v > 4; INSERT INTO upserts SELECT k, MAX(v) FROM a GROUP BY k; END",
    "EXECUTE STATEMENT SET BEGIN INSERT INTO upserts SELECT k, v FROM u WHERE v > 4; INSERT INTO upserts SELECT k, -v FROM u WHERE v <= 4; END",
];

/// A job whose sinks get the rows that its threads have "encoded" by boxing them.
struct Threaded {
    job: Job,
    sinks: Vec<Vec<Row>>,
    /// How many rows were prepared and how many were encoded.
    shared: [usize; 2],
    /// The rows encoded since the last round. Operators count prepared rows only when they are pushed.
    newly_encoded: Arc<AtomicU64>,
    /// The most rows that one operator has emitted, or the threads have encoded, in one round.
    round_rows_max: u64,
}

impl Threaded {
    fn new(query: &str, threads: usize) -> Self {
        let mut job = Job::new(&format!("CREATE TABLE plain (k INT, v INT); {query}"));
        job.restart(threads);
        let sinks = vec![Vec::new(); job.plan.sinks.len()];
        let newly_encoded = Arc::new(AtomicU64::new(0));
        let make = || {
            let count = Arc::clone(&newly_encoded);
            Some(Box::new(move |rows: Vec<Row>| {
                count.fetch_add(rows.len() as u64, Relaxed);
                Box::new(rows) as Encoded
            }) as _)
        };
        for sink in 0..sinks.len() {
            job.engine.encode_with(sink, &make);
        }
        Self {
            job,
            sinks,
            shared: [0; 2],
            newly_encoded,
            round_rows_max: 0,
        }
    }

    /// Returns the row that has last advanced the watermark.
    fn push(
        &mut self,
        table: &str,
        rows: &[Row],
        rng: &mut Rng,
    ) -> Result<Option<usize>, EngineError> {
        let mut sources = self.job.plan.sources.iter();
        let Some(source) = sources.position(|it| it.table.name == table) else {
            return Ok(None);
        };
        let (engine, now_ms) = (&mut self.job.engine, self.job.now_ms);
        if engine.crew().size() == 1 {
            engine.push(source, "0", rows.to_vec(), now_ms)?;
            return Ok(engine.leading_row(source));
        }

        let emitted =
            |engine: &Engine| Vec::from_iter(engine.operators().iter().map(|it| it.rows_out));
        let mut before = emitted(engine);
        let mut chunks = if engine.can_prepare(source) && rng.u8(..4) > 0 {
            let (tasks, size) = (rows.chunks(rng.usize(1..400)).collect(), rng.usize(1..200));
            let decoders = &mut vec![(); engine.crew().size()];
            let (_, chunks) =
                engine.prepare((source, now_ms), decoders, tasks, |(), rows, emit| {
                    rows.chunks(size).for_each(|rows| emit(rows.to_vec()));
                });
            self.shared[0] += rows.len();
            chunks.into()
        } else {
            VecDeque::from_iter(Prepared::waiting(rows.to_vec()))
        };
        let (mut done, mut leading_row) = (0, None);
        let take_encoded = || self.newly_encoded.swap(0, Relaxed);
        while !chunks.is_empty() {
            let ahead = take_encoded();
            let pushed = engine.push_prepared((source, now_ms), "0", &mut chunks);
            let count = pushed.map_err(|error| EngineError {
                row: error.row.map(|row| done + row),
                ..error
            })?;
            leading_row = engine
                .leading_row(source)
                .map(|row| done + row)
                .or(leading_row);
            done += count;
            self.round_rows_max = self.round_rows_max.max(ahead).max(take_encoded());
            for (before, after) in before.iter_mut().zip(emitted(engine)) {
                let rows = after - std::mem::replace(before, after);
                self.round_rows_max = self.round_rows_max.max(rows);
            }
        }
        assert_eq!(done, rows.len());
        Ok(leading_row)
    }

    fn end_epoch(&mut self) {
        let engine = &mut self.job.engine;
        engine.finish_epoch(self.job.now_ms).unwrap();
        for (index, sink) in self.sinks.iter_mut().enumerate() {
            for (count, rows) in engine.take_encoded(index) {
                let rows = *rows.downcast::<Vec<Row>>().unwrap();
                assert_eq!(rows.len(), count);
                self.shared[1] += count;
                sink.extend(rows);
            }
            sink.extend(engine.take_output(index));
        }
    }

    fn counters(&self) -> Vec<(u64, u64, u64, Option<i64>)> {
        let operators = self.job.engine.operators().into_iter();
        Vec::from_iter(operators.map(|it| (it.rows_in, it.rows_out, it.late_rows, it.watermark)))
    }
}

/// Batches on both sides of the sizes from which threads share them. Some rows are late.
fn batch(table: &str, step: i64, rng: &mut Rng) -> Vec<Row> {
    let count = if rng.bool() { 700 } else { rng.i64(1..300) };
    let make = |index| Row {
        kind: if table == "u" && rng.u8(..4) == 0 {
            Kind::Delete
        } else {
            Kind::Insert
        },
        ..row(
            rng.i64(0..200),
            rng.i64(0..10),
            step * 3_000 + index * 3_000 / count + rng.i64(0..1_200),
        )
    };
    (0..count).map(make).collect()
}

#[test]
fn threads_give_the_rows_watermarks_and_counters_of_one() {
    let mut shared = [0; 2];
    for seed in 0..std::env::var("FLOW_SEEDS").map_or(2, |count| count.parse().unwrap()) {
        for (query, number) in QUERIES.iter().zip(0..) {
            let rng = &mut Rng::with_seed(seed * 100 + number);
            let [mut one, mut many] = [1, rng.usize(2..6)].map(|it| Threaded::new(query, it));
            for step in 0..4 {
                for table in ["a", "b", "u", "tight"] {
                    let rows = batch(table, step, rng);
                    let leading = [&mut one, &mut many].map(|it| {
                        it.job.now_ms += 300;
                        it.push(table, &rows, rng).unwrap()
                    });
                    assert_eq!(leading[0], leading[1], "seed {seed}: {query}");
                    assert_eq!(many.counters(), one.counters(), "seed {seed}: {query}");
                }
                if rng.bool() {
                    one.end_epoch();
                    many.end_epoch();
                }
            }
            for it in [&mut one, &mut many] {
                (0..it.job.plan.sources.len()).for_each(|at| it.job.engine.finish_source(at));
                it.end_epoch();
            }
            assert!(!one.sinks[0].is_empty(), "seed {seed}: {query}");
            assert!(many.sinks == one.sinks, "seed {seed}: {query}");
            assert_eq!(one.shared, [0; 2]);
            shared = [0, 1].map(|at| shared[at] + many.shared[at]);
        }
    }
    assert!(shared.iter().all(|rows| *rows > 10_000), "{shared:?}");
}

/// Pushes rows with 1, 2 and 4 threads and slices of 64 KiB, and compares the results. Returns the
/// most rows that an operator has emitted in one round.
fn largest_round(query: &str, table: &str, rows: &[Row]) -> u64 {
    largest_round_after(query, table, &[], rows)
}

/// The same for a job that has read some `earlier` rows, whose rounds do not count.
fn largest_round_after(query: &str, table: &str, earlier: &[Row], rows: &[Row]) -> u64 {
    let [one, two, four] = [1, 2, 4].map(|threads| {
        let mut it = Threaded::new(query, threads);
        it.job.engine.release_in_slices(64 << 10);
        let rng = &mut Rng::with_seed(1);
        if !earlier.is_empty() {
            it.push(table, earlier, rng).unwrap();
            it.round_rows_max = 0;
        }
        for rows in rows.chunks(1_000) {
            it.push(table, rows, rng).unwrap();
        }
        it.end_epoch();
        it
    });
    for many in [&two, &four] {
        assert!(
            !one.sinks[0].is_empty() && many.sinks == one.sinks,
            "{query}"
        );
        assert_eq!(many.counters(), one.counters(), "{query}");
    }
    two.round_rows_max.max(four.round_rows_max)
}

#[test]
fn a_round_is_bounded_by_the_rows_that_it_makes() {
    let rows = Vec::from_iter((0..2_000).map(|at| row(at % 50, 29, at)));
    let elements = "CROSS JOIN UNNEST(SPLIT(REPEAT('x,', v), ',')) AS t (x)";
    let queries = [
        ("a", format!("SELECT k, x FROM a {elements}")),
        (
            "a",
            format!("SELECT k FROM a {elements} WHERE x = '' AND k < v"),
        ),
        (
            "a",
            format!("SELECT k, MIN(x) FROM a {elements} GROUP BY k"),
        ),
        (
            "a",
            format!(
                "SELECT k, x FROM (SELECT k, ts, MAX(v) AS v FROM a GROUP BY k, ts) {elements}"
            ),
        ),
        ("keyless", format!("SELECT k, x FROM keyless {elements}")),
    ];
    for (table, query) in queries {
        // One push makes at least 20,000 rows.
        let largest = largest_round(&query, table, &rows);
        assert!(largest < 4_000, "{largest} rows: {query}");
    }
    let largest = largest_round("SELECT REPEAT('x', v * 100) FROM a", "a", &rows);
    assert!(largest < 100, "{largest} rows of 2,900 bytes");
}

/// While the first rows find no matches, only the limit of rows bounds a round, and the timing of the
/// threads decides whether one reaches it. So those rounds have a test of their own below.
#[test]
fn a_round_of_a_join_is_bounded_by_its_matches() {
    let rows = Vec::from_iter((0..2_000).map(|at| row(at % 50, 29, at)));
    let query = "SELECT x.ts, y.ts FROM a x JOIN a y ON x.k = y.k";
    // The second half makes 60,000 rows.
    let largest = largest_round_after(query, "a", &rows[..1_000], &rows[1_000..]);
    assert!(largest < 1_000, "{largest} rows");
}

#[test]
fn threads_stop_when_the_rows_of_a_read_suddenly_multiply() {
    let rows = Vec::from_iter((0..2_000).map(|at| row(at, at / 1_000 * 29, at)));
    let query = "SELECT k FROM a CROSS JOIN UNNEST(SPLIT(REPEAT('x,', v), ',')) AS t (x)";
    // Each thread finishes the rows that it has begun.
    assert!(largest_round(query, "a", &rows) <= 4 * CHUNK_ROWS as u64 * 30 + 1_000);
}

#[test]
fn a_round_stays_small_when_a_join_suddenly_finds_matches() {
    let mut it = Threaded::new("SELECT a.v, b.v FROM a JOIN b ON a.k = b.k", 4);
    it.job.engine.release_in_slices(8 << 20);
    for (table, key, count) in [("b", 0, 10), ("a", 1, 500), ("a", 0, 4_000)] {
        let rows = Vec::from_iter((0..count).map(|at| row(key, at, 0)));
        it.push(table, &rows, &mut Rng::with_seed(1)).unwrap();
    }
    it.end_epoch();
    assert_eq!(it.sinks[0].len(), 40_000);
    assert!(it.round_rows_max < 5 * CHUNK_ROWS as u64 * 10);
}

#[test]
fn prepared_rows_that_are_dropped_are_neither_counted_nor_written() {
    let rows = Vec::from_iter((0..500).map(|at| row(at, at, at)));
    let [mut plain, mut repeated] = [1, 2].map(|threads| Threaded::new(QUERIES[0], threads));
    let tasks = vec![rows.clone()];
    drop((repeated.job.engine).prepare((0, 0), &mut [(); 2], tasks, |(), rows, emit| emit(rows)));
    for it in [&mut plain, &mut repeated] {
        it.push("a", &rows, &mut Rng::with_seed(1)).unwrap();
        it.end_epoch();
    }
    assert_eq!(repeated.sinks[0].len(), 333);
    assert_eq!(repeated.counters(), plain.counters());
}

#[test]
fn an_array_is_not_counted_for_each_of_its_elements() {
    let rows = Vec::from_iter((0..200).map(|at| row(at, 99, at)));
    let query = "SELECT k, x FROM (SELECT k, SPLIT(REPEAT('x,', v), ',') AS parts FROM a)
        CROSS JOIN UNNEST(parts) AS t (x)";
    let mut it = Threaded::new(query, 2);
    it.job.engine.release_in_slices(1 << 20);
    it.push("a", &rows[..100], &mut Rng::with_seed(1)).unwrap();
    let mut chunks = VecDeque::from_iter(Prepared::waiting(rows[100..].to_vec()));
    let taken = it.job.engine.push_prepared((0, 0), "0", &mut chunks);
    assert!(taken.as_ref().unwrap() > &10, "{taken:?}");
}

#[test]
fn rows_are_late_also_while_a_release_is_unfinished() {
    let query =
        "SELECT k, window_end, SUM(v) FROM TUMBLE(TABLE tight, DESCRIPTOR(ts), INTERVAL '1' SECOND)
        GROUP BY k, window_start, window_end";
    // The first window takes several slices. The row at 1,500 is behind the watermark of 2,500.
    let mut first = Vec::from_iter((0..1_000).map(|k| row(k, 1, 0)));
    first.push(row(0, 1, 1_200));
    let second = [row(0, 1, 2_500), row(0, 100, 1_500), row(0, 1, 2_600)];
    let [one, two] = [1, 2].map(|threads| {
        let mut it = Threaded::new(query, threads);
        it.job.engine.release_in_slices(64 << 10);
        it.push("tight", &first, &mut Rng::with_seed(1)).unwrap();
        assert!(it.job.engine.is_releasing());
        it.push("tight", &second, &mut Rng::with_seed(1)).unwrap();
        it.job.engine.finish_source(0);
        while it.job.engine.is_releasing() {
            it.job.engine.resume(it.job.now_ms).unwrap();
        }
        it.end_epoch();
        it
    });
    let late: u64 = two.counters().iter().map(|it| it.2).sum();
    assert_eq!(late, 1);
    assert!(two.sinks == one.sinks);
}

#[test]
fn rounds_keep_the_halves_of_an_update_together() {
    let mut rows = Vec::from_iter((0..50).map(|k| row(k, 0, 0)));
    for at in 0..475 {
        for (kind, v) in [
            (Kind::UpdateBefore, at / 50),
            (Kind::UpdateAfter, at / 50 + 1),
        ] {
            rows.push(Row {
                kind,
                ..row(at % 50, v, 0)
            });
        }
    }
    for width in [100, 300, 700] {
        let query = format!(
            "CREATE TABLE texts (k INT PRIMARY KEY NOT ENFORCED, v STRING);
            INSERT INTO texts SELECT k, REPEAT('x', v * {width}) FROM cdc"
        );
        largest_round(&query, "cdc", &rows);
    }
}

#[test]
fn threads_settle_each_folded_update_once() {
    let query = "SET 'table.exec.mini-batch.enabled' = 'true';
        INSERT INTO upserts SELECT k, SUM(v) FROM a GROUP BY k";
    let rows = Vec::from_iter((0..3_000).map(|at| row(at % 1_500, at, 0)));
    let [one, many] = [1, 3].map(|threads| {
        let mut it = Threaded::new(query, threads);
        for _ in 0..2 {
            it.push("a", &rows, &mut Rng::with_seed(1)).unwrap();
            it.end_epoch();
        }
        it.sinks[0].sort_by_key(|row| row.values[0].as_int());
        it.sinks.remove(0)
    });
    assert_eq!(one.len(), 3_000);
    assert!(many == one);
}

#[test]
fn an_error_on_any_thread_names_the_first_row_that_fails() {
    for query in [
        "SELECT k / v FROM a",
        "SELECT k, SUM(1 / v) FROM a GROUP BY k",
        "SELECT k / MIN(v) FROM a GROUP BY k",
        "SELECT x.k FROM a x JOIN a y ON x.k = y.k AND x.k / x.v >= y.v",
    ] {
        for seed in 0..4 {
            let rng = &mut Rng::with_seed(seed);
            let first = rng.i64(0..1_000);
            let value = |at| i64::from(at < first || (at - first) % 301 > 0);
            let rows = Vec::from_iter((0..2_000).map(|at| row(at, value(at), 0)));
            let [one, many] = [1, rng.usize(2..6)].map(|threads| {
                Threaded::new(query, threads)
                    .push("a", &rows, rng)
                    .unwrap_err()
            });
            assert_eq!(one.row, Some(first as usize), "seed {seed}: {query}");
            assert_eq!(many, one, "seed {seed}: {query}");
        }
    }
}

#[test]
fn a_panic_of_a_helper_reaches_the_job_and_gives_no_output() {
    let mut it = Threaded::new("SELECT k FROM a", 3);
    // Each thread holds one task until all have one.
    let all = std::sync::Barrier::new(3);
    let prepared = catch_unwind(AssertUnwindSafe(|| {
        let engine = &mut it.job.engine;
        engine.prepare((0, 0), &mut [0, 1, 2], vec![(); 3], |thread, (), emit| {
            all.wait();
            emit(vec![row(1, 1, 0)]);
            assert_ne!(*thread, 2);
        });
    }));
    assert!(prepared.is_err());
    assert!(it.job.engine.take_encoded(0).is_empty() && it.job.engine.take_output(0).is_empty());
}
