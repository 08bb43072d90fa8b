//! What it costs that state leaves the cache, in reads of the store.

use crate::job::{Job, row};

const QUERIES: [&str; 3] = [
    "SELECT k, COUNT(*) FROM a GROUP BY k",
    "SELECT COUNT(DISTINCT k) FROM a",
    "SELECT a.k, b.v FROM a JOIN b ON a.k / 100 = b.k",
];

/// Pushes 300 keys that no other round has, between those of all others. Returns the number of
/// reads.
fn round(job: &mut Job, number: i64) -> u64 {
    let before = job.store_reads();
    job.push(
        "a",
        &Vec::from_iter((0..300).map(|at| row(at * 100 + 99 - number, 0, 0))),
    );
    let reads = job.store_reads() - before;
    job.flush();
    job.engine.evict(0);
    reads
}

#[test]
fn new_keys_and_entries_cost_no_read() {
    for query in QUERIES {
        let mut job = Job::new(query);
        job.engine.filter_keys_in(1 << 16);
        let reads: u64 = (0..10).map(|number| round(&mut job, number)).sum();
        assert!(reads < 100, "{reads}: {query}");
    }
}

#[test]
fn the_keys_of_an_earlier_run_join_the_filter_bit_by_bit() {
    for query in QUERIES {
        let (mut job, mut calm) = (Job::new(query), Job::new(query));
        (0..10).for_each(|number| _ = round(&mut job, number));
        job.restart(1);
        job.engine.filter_keys_in(1 << 16);
        let reads = Vec::from_iter((10..16).map(|number| round(&mut job, number)));
        // The join loads the earlier rows of its keys, so its first eviction is large enough for
        // all.
        let slow = usize::from(!query.contains("JOIN"));
        assert!(reads[slow] >= 300 && reads[5] < 30, "{reads:?}: {query}");

        // They are still found.
        (0..16).for_each(|number| _ = round(&mut job, number));
        for at in 0..32 {
            let rows = (0..300).map(|key| row(key * 100 + 99 - at % 16, 0, 0));
            calm.push("a", &Vec::from_iter(rows));
        }
        for job in [&mut job, &mut calm] {
            job.push("b", &[row(99, 1, 0), row(190, 2, 0)]);
        }
        assert_eq!(job.finish(), calm.finish(), "{query}");
    }
}

const BY_KEY: [&str; 2] = [
    "SELECT k, COUNT(*) FROM a GROUP BY k",
    "SELECT a.k, b.v FROM a JOIN b ON a.k = b.k",
];

fn push_keys(job: &mut Job, table: &str, keys: std::ops::Range<i64>, value: i64) {
    job.push(table, &Vec::from_iter(keys.map(|key| row(key, value, 0))));
}

#[test]
fn hot_keys_stay_while_cold_ones_pass_through() {
    for query in BY_KEY {
        let (mut job, mut reads) = (Job::new(query), 0);
        job.engine.filter_keys_in(1 << 16);
        push_keys(&mut job, "b", 0..20, 0);
        for round in 1..10 {
            for part in 0..4 {
                let (before, first) = (job.store_reads(), round * 1_000 + part * 200);
                push_keys(&mut job, "a", 0..20, first);
                reads += job.store_reads() - before;
                push_keys(&mut job, "a", first..first + 200, 0);
            }
            job.flush();
            job.engine.evict(job.engine.cache_bytes() / 2);
        }
        assert_eq!(reads, 0, "{query}");
    }
}

#[test]
fn packed_keys_take_about_their_stored_size_and_cost_no_read() {
    const KEYS: i64 = 6000;
    for query in BY_KEY {
        let (mut job, mut calm) = (Job::new(query), Job::new(query));
        let reads = job.store_reads();
        for (value, table) in (0..).zip(["a", "b", "a"]) {
            for job in [&mut job, &mut calm] {
                push_keys(job, table, 0..KEYS, value);
                job.end_epoch();
            }
            job.engine.pack(0);
        }
        let stored: u64 = job.engine.operators().iter().map(|it| it.state_bytes).sum();
        let [stored, packed, hot] = [
            stored as usize,
            job.engine.cache_bytes(),
            calm.engine.cache_bytes(),
        ]
        .map(|it| it / KEYS as usize);
        eprintln!("bytes for each key: {stored} stored, {packed} packed, {hot} hot");
        assert!(packed < stored + 30, "{query}");
        assert_eq!(job.store_reads(), reads, "{query}");
        assert_eq!(job.stored(), calm.stored(), "{query}");
        assert_eq!(job.finish(), calm.finish(), "{query}");
    }
}

#[test]
fn the_misses_of_a_batch_are_read_together() {
    for query in BY_KEY {
        let (mut job, mut calm) = (Job::new(query), Job::new(query));
        job.engine.filter_keys_in(1 << 16);
        for job in [&mut job, &mut calm] {
            push_keys(job, "a", 0..300, 0);
            push_keys(job, "b", 0..300, 0);
        }
        job.flush();
        job.engine.evict(0);

        let (single, all) = (job.single_reads(), job.store_reads());
        let rows = Vec::from_iter((0..500).map(|at| row(at * 7 % 300, at + 1, 0)));
        job.push("a", &rows);
        calm.push("a", &rows);
        let (single, all) = (job.single_reads() - single, job.store_reads() - all);
        assert!(
            single < 5 && all == single + 300,
            "{single} of {all}: {query}"
        );
        assert_eq!(job.finish(), calm.finish(), "{query}");
    }
}

/// All rows have one key, whose entries leave the cache after every ten rows.
#[test]
fn a_key_beyond_the_cache_is_not_loaded_whole() {
    let ranked = |function: &str, table: &str, columns: &str| {
        format!(
            "SELECT {columns} FROM (SELECT k, {function}() OVER (ORDER BY v DESC) AS n FROM {table}) WHERE n <= 3"
        )
    };
    let queries = [
        "SELECT k FROM a WHERE EXISTS (SELECT 1 FROM u WHERE u.ts = a.ts)",
        "SELECT k, SUM(v) OVER (ORDER BY k) FROM a",
        "SELECT k, LAG(k) OVER (ORDER BY v) FROM a",
        "SELECT k, LEAD(k) OVER (ORDER BY v) FROM a",
        "SELECT MIN(v), MAX(v), FIRST_VALUE(v), LAST_VALUE(v) FROM u",
        &ranked("RANK", "a", "k, n"),
        &ranked("ROW_NUMBER", "u", "k, n"),
        &ranked("ROW_NUMBER", "u", "k"),
    ];
    let rows = Vec::from_iter((0..3000).map(|k| row(k, k * 7919 % 3000, 0)));
    for query in queries {
        let (mut job, mut calm) = (Job::new(query), Job::new(query));
        for rows in rows.chunks(10) {
            for table in ["a", "u"] {
                job.push(table, rows);
                calm.push(table, rows);
            }
            calm.end_epoch();
            job.flush();
            job.engine.evict(0);
        }
        assert_eq!(job.finish(), calm.finish(), "{query}");
        // Loading one list of the key whole would take 150 entries for each row.
        let per_row = job.scanned_entries() / 3000;
        assert!(
            job.scanned_entries() > 0 && per_row < 50,
            "{per_row}: {query}"
        );
    }
}
