//! Views whose windows are updated, beside the same views with a watermark.

use fastrand::Rng;

use crate::backfills::{BOUNDED, ask};
use crate::broker::{Broker, Message};
use crate::digest::hash;
use crate::job::flow;
use crate::{Result, figures};

const TABLE: &str = "CREATE TABLE clicks (page INT, visitor INT, cents INT, at TIMESTAMP(3)) WITH ('value.format' = 'json', 'partitions' = '4')";
const TIMED: &str =
    "CREATE TABLE timed (WATERMARK FOR at AS at - INTERVAL '5' SECOND) LIKE clicks;";
/// The name of each case, its key and its windows.
const CASES: [[&str; 3]; 4] = [
    [
        "tumbling",
        "page",
        "TUMBLE(TABLE t, DESCRIPTOR(at), INTERVAL '1' MINUTE)",
    ],
    [
        "hopping",
        "page",
        "HOP(TABLE t, DESCRIPTOR(at), INTERVAL '1' MINUTE, INTERVAL '5' MINUTE)",
    ],
    [
        "cumulating",
        "page",
        "CUMULATE(TABLE t, DESCRIPTOR(at), INTERVAL '1' MINUTE, INTERVAL '10' MINUTE)",
    ],
    [
        "session",
        "visitor",
        "SESSION(TABLE t PARTITION BY visitor, DESCRIPTOR(at), INTERVAL '30' SECOND)",
    ],
];

/// There are a thousand in each second. A visitor stays for about a minute, and makes twenty.
fn click(number: u64) -> Message {
    let rng = &mut Rng::with_seed(hash(number));
    let (page, visitor, cents) = (
        rng.u32(..1000),
        number / 20 + rng.u64(..3000),
        rng.u32(..10_000),
    );
    let (seconds, millis) = (number / 1000, number % 1000);
    let (day, hour, minute, second) = (
        1 + seconds / 86_400,
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60,
    );
    let at = format!("2026-01-{day:02} {hour:02}:{minute:02}:{second:02}.{millis:03}");
    (
        number,
        format!(r#"{{"page":{page},"visitor":{visitor},"cents":{cents},"at":"{at}"}}"#),
    )
}

/// Measures each kind of window in both ways, and compares their rows.
pub(crate) fn measure(broker: &Broker, records: u64) -> Result {
    ask(broker, TABLE)?;
    broker.writer("clicks")?.write((0..records).map(click))?;
    for [case, key, windows] in CASES {
        let mut results = Vec::new();
        for (variant, declaration, table) in
            [("watermark", TIMED, "timed"), ("updating", "", "clicks")]
        {
            let view = format!("{case}_{variant}");
            let script = format!(
                "{declaration} CREATE TEMPORARY VIEW t AS SELECT * FROM {table} {BOUNDED};
                CREATE TABLE {view} AS SELECT window_start, window_end, {key}, count(*) AS clicks, sum(cents) AS cents
                FROM {windows} GROUP BY window_start, window_end, {key}"
            );
            std::fs::write(broker.directory.path().join("view.sql"), script)?;
            let usage = flow(broker, &["run", "view.sql", "--name", &view])?.finish()?;
            let measured = [
                ("cpu_seconds", usage.cpu_seconds),
                ("peak_mebibytes", usage.peak_mib),
            ];
            figures::of_variant(variant, case, &measured);
            results.push(ask(broker, &format!("SELECT * FROM {view}"))?);
        }
        if results[0] != results[1] {
            return Err(format!("the two views with {case} windows differ").into());
        }
    }
    Ok(())
}
