//! Batches, epochs, evictions, restarts and threads change no output. `FLOW_SEEDS` sets the number
//! of seeds.

use flow_model::{Kind, Row};

use crate::job::{Job, row};

const UNBOUNDED_STATE: &[&str] = &[
    "SELECT k, COUNT(DISTINCT v), SUM(v), MAX(v) FROM a GROUP BY k",
    "SELECT v, MIN(k), MAX(k), COUNT(DISTINCT k % 2), LISTAGG(CAST(k AS STRING)) FROM u GROUP BY v",
    "SELECT k, v, ROW_NUMBER() OVER (PARTITION BY k ORDER BY v DESC) AS n FROM a QUALIFY n <= 3",
    "SELECT k, v, ROW_NUMBER() OVER (ORDER BY v) AS n FROM u QUALIFY n <= 3",
    "SELECT k, v FROM u ORDER BY v DESC LIMIT 2",
    "SELECT k, v FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts) = 1",
    "SELECT k, v FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) = 1",
    "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) FROM a",
    "SELECT a.k, a.v, u.v FROM a FULL JOIN u ON a.k = u.k AND a.v < u.v",
    "SELECT x.k, y.k FROM u x LEFT JOIN u y ON x.v = y.k",
    "SELECT a.v, u.v FROM a LEFT JOIN u FOR SYSTEM_TIME AS OF a.ts ON a.k = u.k",
    "INSERT INTO upserts SELECT v, k FROM u",
    "INSERT INTO upserts SELECT ROW_NUMBER() OVER (ORDER BY v) AS n, k FROM u QUALIFY n <= 3",
    "SELECT k FROM a UNION ALL VALUES (-1), (-2)",
    "SELECT k, v FROM a WHERE v IN (SELECT v FROM u WHERE u.k <> a.k)",
    "SELECT k, v FROM u WHERE NOT EXISTS (SELECT 1 FROM u s WHERE s.k = u.v)",
    "SELECT k, COUNT(DISTINCT k % 3) OVER (ORDER BY v DESC), RANK() OVER (ORDER BY v) FROM u",
    "SELECT k, LEAD(v) OVER (ORDER BY v), MAX(v) OVER (ORDER BY k ROWS 2 PRECEDING) FROM u",
    "SELECT v, SUM(v) OVER (PARTITION BY k ORDER BY v) FROM a",
    "SELECT k, v FROM a WHERE v % 3 IN (SELECT v FROM u)",
    "SELECT v FROM a EXCEPT ALL SELECT v FROM u",
    "SELECT v FROM a ORDER BY ts",
];

/// These leave no state behind.
const BOUNDED_STATE: &[&str] = &[
    "SELECT k, window_end, COUNT(DISTINCT v) FROM CUMULATE(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '4' SECOND) GROUP BY k, window_start, window_end",
    "SELECT k, window_end, SUM(v) FROM CUMULATE(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '4' SECOND) GROUP BY k, window_start, window_end",
    "SELECT k, window_end, COUNT(DISTINCT v) FROM HOP(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '3' SECOND) GROUP BY k, window_start, window_end",
    "SELECT k, SUM(v) FROM a GROUP BY k, HOP(ts, INTERVAL '1' SECOND, INTERVAL '3' SECOND)",
    "SELECT k, COUNT(DISTINCT v) FROM a GROUP BY k, SESSION(ts, INTERVAL '1' SECOND)",
    "SELECT k, SUM(v) FROM (SELECT * FROM a UNION ALL SELECT * FROM b) GROUP BY k, SESSION(ts, INTERVAL '1' SECOND)",
    "SELECT k, v FROM TUMBLE(TABLE a, DESCRIPTOR(ts), INTERVAL '2' SECOND) QUALIFY ROW_NUMBER() OVER (PARTITION BY window_start, window_end ORDER BY v) <= 2",
    "SELECT k, MIN(v) OVER (PARTITION BY k ORDER BY ts RANGE INTERVAL '2' SECOND PRECEDING) FROM a",
    "SELECT a.v, b.v FROM a FULL JOIN b ON a.k = b.k AND a.ts BETWEEN b.ts - INTERVAL '1' SECOND AND b.ts + INTERVAL '2' SECOND",
];

/// Runs of rows for one table each, some of them late.
fn input(rng: &mut fastrand::Rng) -> Vec<(&'static str, Vec<Row>)> {
    let run = |step: i64| {
        let table = ["a", "b", "u"][rng.usize(..3)];
        let rows = (0..8).map(|_| Row {
            kind: if table == "u" && rng.u8(..4) == 0 {
                Kind::Delete
            } else {
                Kind::Insert
            },
            ..row(
                rng.i64(0..8),
                rng.i64(0..10),
                step * 400 + rng.i64(0..25) * 100,
            )
        });
        (table, rows.collect())
    };
    (0..50).map(run).collect()
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    0..std::env::var("FLOW_SEEDS").map_or(default, |count| count.parse().unwrap())
}

/// Evictions follow each other closely, so that keys survive some and not others. The filter is
/// anything from useless to exact, and the store lags behind between evictions.
#[test]
fn a_tiny_cache_with_aborts_gives_the_results_and_the_state_of_an_unbounded_one() {
    const JOINS: [&str; 3] = [
        "SELECT a.v, b.v FROM a JOIN b ON a.k = b.k AND a.v = b.v",
        "SELECT a.v, u.k FROM a JOIN u ON a.k = u.v",
        "SELECT k, v, COUNT(*) FROM (SELECT v AS k, k % 3 AS v FROM u) GROUP BY k, v",
    ];
    for seed in seeds(3) {
        for query in UNBOUNDED_STATE.iter().chain(BOUNDED_STATE).chain(&JOINS) {
            let rng = &mut fastrand::Rng::with_seed(seed);
            let (mut calm, mut tiny) = (Job::new(query), Job::new(query));
            let input = input(rng);
            let batches = input.iter().flat_map(|(table, rows)| {
                calm.push(table, rows);
                rows.chunks(rng.usize(1..8)).map(|rows| (*table, rows))
            });
            let batches = Vec::from_iter(batches);

            // The numbers of batches and of results that are committed.
            let (mut next, mut committed) = (0, (0, 0));
            while let Some((table, rows)) = batches.get(next) {
                tiny.engine.filter_keys_in(8 << rng.u8(..10));
                tiny.push(table, rows);
                next += 1;
                match rng.u8(..40) {
                    0 => {
                        tiny.abort(rng.usize(1..4));
                        tiny.engine.preload(1 << rng.u8(..22)).unwrap();
                        tiny.output.truncate(committed.1);
                        next = committed.0;
                    }
                    1..20 => {
                        tiny.evict_some(rng);
                        committed = (next, tiny.output.len());
                    }
                    20..30 => {
                        tiny.end_epoch();
                        tiny.pack_some(rng);
                    }
                    _ => {}
                }
            }
            assert_eq!(tiny.finish(), calm.finish(), "seed {seed}: {query}");
            // Packs depend on the epochs.
            if !query.contains(" JOIN ") {
                assert_eq!(tiny.stored(), calm.stored(), "seed {seed}: {query}");
            }
            tiny.evict_some(rng);
            tiny.engine.evict(0);
            assert_eq!(tiny.engine.cache_bytes(), 0, "seed {seed}: {query}");
        }
    }
}

#[test]
fn output_does_not_depend_on_how_a_job_is_run() {
    for seed in seeds(5) {
        for query in UNBOUNDED_STATE.iter().chain(BOUNDED_STATE) {
            let (mut rng, mut calm, mut disturbed) = (
                fastrand::Rng::with_seed(seed),
                Job::new(query),
                Job::new(query),
            );
            for (table, rows) in input(&mut rng) {
                calm.push(table, &rows);
                for rows in rows.chunks(rng.usize(1..8)) {
                    disturbed.push(table, rows);
                    match rng.u8(..12) {
                        0 => {
                            disturbed.restart(rng.usize(1..5));
                            disturbed.engine.preload(1 << rng.u8(..22)).unwrap();
                        }
                        1 => disturbed.evict_some(&mut rng),
                        2..7 => disturbed.end_epoch(),
                        _ => {}
                    }
                }
            }
            let expected = calm.finish();
            assert!(!expected.is_empty(), "seed {seed}: {query}");
            assert_eq!(disturbed.finish(), expected, "seed {seed}: {query}");
            assert_eq!(
                disturbed.flush(),
                if BOUNDED_STATE.contains(query) {
                    0
                } else {
                    calm.flush()
                },
                "seed {seed}: {query}"
            );
        }
    }
}

#[test]
fn large_batches_on_threads_and_pages_of_stored_timers_keep_the_order() {
    let mut job = Job::new("SELECT k, SUM(v) FROM a GROUP BY k, TUMBLE(ts, INTERVAL '1' HOUR)");
    for threads in [3, 2] {
        job.restart(threads);
        job.push("a", &(0..10_000).map(|k| row(k, 2, 0)).collect::<Vec<_>>());
    }
    assert_eq!(
        job.finish(),
        (0..10_000)
            .map(|k| format!("+I[{k}, 4]"))
            .collect::<Vec<_>>()
    );
}

/// `LAST_VALUE` keeps the partial results of windows from being merged.
#[test]
fn merged_windows_give_the_results_of_separate_ones() {
    for windows in [
        "HOP(TABLE a, DESCRIPTOR(ts), INTERVAL '0.2' SECOND, INTERVAL '0.6' SECOND)",
        "HOP(TABLE a, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '4' SECOND, INTERVAL '0.3' SECOND)",
        "CUMULATE(TABLE a, DESCRIPTOR(ts), INTERVAL '0.5' SECOND, INTERVAL '3' SECOND, INTERVAL '0.2' SECOND)",
        "SESSION(TABLE a PARTITION BY k, DESCRIPTOR(ts), INTERVAL '0.7' SECOND)",
    ] {
        for seed in 0..5 {
            let [merged, separate] = ["", "HAVING LAST_VALUE(v) >= 0"].map(|having| {
                let results = "COUNT(*), MAX(v), AVG(v * 1.5), SUM(v) FILTER (WHERE v > 6), MIN(NULLIF(v, 3))";
                let keys = "window_end, k, window_time, window_start";
                let query = format!("SELECT {keys}, {results} FROM {windows} GROUP BY {keys} {having}");
                let mut job = Job::new(&query);
                let plan = job.plan.explain();
                assert_eq!(plan.contains("in panes") || plan.contains("in sessions"), having.is_empty(), "{plan}");
                let step = |(_, mut rows): (&str, Vec<Row>)| {
                    rows.retain(|row| row.kind.adds()); job.push("a", &rows); job.take() };
                let mut steps: Vec<_> = input(&mut fastrand::Rng::with_seed(seed)).into_iter().map(step).collect();
                steps.push(job.finish());
                steps.iter_mut().for_each(|rows| rows.sort());
                steps
            });
            assert_eq!(merged, separate, "seed {seed}: {windows}");
        }
    }
}

#[test]
fn a_sliding_result_equals_those_of_separate_windows() {
    let query = "SELECT k, window_end, COUNT(DISTINCT v), MAX(v), AVG(DISTINCT v * 1.5) FROM
        HOP(TABLE a, DESCRIPTOR(ts), INTERVAL '0.3' SECOND, INTERVAL '1.5' SECOND, INTERVAL '0.1' SECOND) GROUP BY k, window_start, window_end";
    for seed in 0..5 {
        let (mut sliding, mut separate) = (Job::new(query), Job::new(query));
        separate.plan = sliding.plan.earlier.clone().unwrap().into();
        separate.restart(1);
        assert!(
            sliding.plan.explain().contains("sliding")
                && separate.plan.explain().contains("Windows(")
        );

        let results = [&mut sliding, &mut separate].map(|job| {
            for (_, mut rows) in input(&mut fastrand::Rng::with_seed(seed)) {
                rows.retain(|row| row.kind.adds());
                job.push("a", &rows);
            }
            let mut rows = job.finish();
            rows.sort();
            rows
        });
        assert_eq!(results[0], results[1], "seed {seed}");
    }
}

/// Keys with hundreds of entries, and epochs in which most entries come and go.
#[test]
fn long_epochs_and_large_keys_are_stored_completely() {
    let mut rng = fastrand::Rng::with_seed(1);
    let rows: Vec<_> = (0..4_000)
        .map(|step| row(rng.i64(0..300), rng.i64(0..1_000), step * 20))
        .collect();
    for query in [
        "SELECT MIN(v), MAX(v), COUNT(DISTINCT v) FROM u",
        "SELECT v, MIN(k) FROM u GROUP BY v",
        "SELECT MIN(v) OVER (ORDER BY ts RANGE INTERVAL '2' SECOND PRECEDING) FROM a",
        "SELECT v, COUNT(*) FROM a GROUP BY v, SESSION(ts, INTERVAL '1' SECOND)",
        "SELECT k % 2, SUM(DISTINCT v) FROM a GROUP BY k % 2, SESSION(ts, INTERVAL '0.15' SECOND)",
    ] {
        let (mut calm, mut disturbed) = (Job::new(query), Job::new(query));
        for rows in rows.chunks(1_500) {
            for table in ["a", "u"] {
                calm.push(table, rows);
                disturbed.push(table, rows);
            }
            disturbed.restart(1);
        }
        assert_eq!(disturbed.finish(), calm.finish(), "{query}");
        assert_eq!(disturbed.flush(), calm.flush(), "{query}");
    }
}

#[test]
fn keys_below_at_and_above_the_highest_evicted_one_keep_their_state() {
    let query = "SELECT k, COUNT(*), COUNT(DISTINCT v) FROM a GROUP BY k";
    let (mut rng, mut calm, mut disturbed) = (
        fastrand::Rng::with_seed(1),
        Job::new(query),
        Job::new(query),
    );
    for step in 0..300 {
        let rows = [(); 2].map(|()| row(step / 4 + rng.i64(0..4), rng.i64(0..3), 0));
        calm.push("a", &rows);
        disturbed.push("a", &rows);
        disturbed.flush();
        disturbed.engine.evict(0);
    }
    assert_eq!(disturbed.finish(), calm.finish());
}

#[test]
fn an_upsert_sink_gets_a_tombstone_only_when_a_key_disappears() {
    // The planner does not know that `k + 0` is unique.
    for (key, update) in [("k", "+U[1, 4]"), ("k + 0", "+I[1, 4]")] {
        let mut job = Job::new(&format!(
            "INSERT INTO upserts SELECT {key}, SUM(v) FROM a GROUP BY k HAVING SUM(v) < 5"
        ));
        job.push("a", &vec![row(1, 2, 0); 3]);
        assert_eq!(job.take(), ["+I[1, 2]", update, "-D[1, 4]"]);
    }
}
