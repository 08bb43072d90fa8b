//! A join stores insert-only rows in packs, which changes neither its results nor their order.

use crate::job::{Job, row};

const JOIN: &str = "SELECT a.k, a.v, b.v FROM a JOIN b ON a.k = b.k";
/// Rows that can expire get entries of their own, as all rows do in job format 1.
const UNPACKED: &str = "SET 'table.exec.state.ttl' = '1 d';";

#[test]
fn the_rows_of_a_key_and_an_epoch_share_an_entry() {
    let mut job = Job::new(JOIN);
    for epoch in 0..3 {
        job.push(
            "a",
            &Vec::from_iter((0..1_000).map(|v| row(v % 10, epoch * 1_000 + v, 0))),
        );
        assert_eq!(job.flush() as i64, 10 * (epoch + 1));
    }
}

#[test]
fn repeated_rows_do_not_make_the_state_grow() {
    let mut job = Job::new(JOIN);
    let mut size_after = |rounds| {
        for _ in 0..rounds {
            job.push("a", &Vec::from_iter((0..2_000).map(|v| row(v, v, 0))));
            job.flush();
        }
        job.stored().values().map(Vec::len).sum::<usize>()
    };
    assert_eq!(size_after(3), size_after(20));

    job.push("b", &[row(7, 1, 0)]);
    assert_eq!(job.finish(), ["+I[7, 7, 1]"; 23]);
}

#[test]
fn packs_mix_with_other_entries_across_evictions_restarts_and_upgrades() {
    for (kind, seed) in ["JOIN", "LEFT JOIN", "RIGHT JOIN"]
        .iter()
        .cycle()
        .zip(0..12)
    {
        let mut rng = fastrand::Rng::with_seed(seed);
        let packed = JOIN.replace("JOIN", kind) + " AND a.v <> b.v";
        let unpacked = format!("{UNPACKED}{packed}");
        let (mut job, mut reference) = (Job::new(&packed), Job::new(&unpacked));
        for _ in 0..60 {
            let table = ["a", "b"][rng.usize(..2)];
            let rows =
                Vec::from_iter((0..rng.u8(..12)).map(|_| row(rng.i64(0..3), rng.i64(0..40), 0)));
            job.push(table, &rows);
            reference.push(table, &rows);
            match rng.u8(..10) {
                0 => job.restart(rng.usize(1..4)),
                1 => job.upgrade(if rng.u8(..3) > 0 { &packed } else { &unpacked }),
                2 | 3 => {
                    job.flush();
                    job.engine.evict(0);
                }
                4 | 5 => job.end_epoch(),
                _ => {}
            }
        }
        assert_eq!(job.finish(), reference.finish(), "seed {seed}");
    }
}

#[test]
fn an_error_names_the_lowest_partner_that_fails() {
    let mut job = Job::new(&format!(
        "{JOIN} AND CAST('x' || CAST(a.v + b.v AS STRING) AS INT) > 0"
    ));
    job.push("a", &[row(1, 8, 0), row(1, 7, 0), row(1, 9, 0)]);
    let error = job.engine.push(1, "0", vec![row(1, 0, 0)], 0).unwrap_err();
    assert!(error.message.contains("'x7'"), "{error}");
}
