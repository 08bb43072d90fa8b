//! Jobs on several threads write what one thread writes.

use thalweg_client::{BatchWriter, TopicPartition};
use thalweg_model::compression::Compression;

use crate::broker::{BOUNDED, Broker, EARLIEST, record, text};
use crate::harness::Workspace;

const RECORDS: usize = 12_000;
const COLUMNS: &str = "k BIGINT, v BIGINT";

fn good(at: usize) -> String {
    format!(r#"{{"k":{},"v":{at}}}"#, at * 7 % 500)
}

/// Fills one partition with batches of a few records and of thousands, compressed or not.
fn fill(broker: &Broker, value: impl Fn(usize) -> String) {
    broker.create("src", 1);
    let (mut rng, mut batches) = (fastrand::Rng::with_seed(1), Vec::new());
    for (part, bytes) in [300, 1 << 20, 4_000, 40_000].into_iter().enumerate() {
        let mut writer = BatchWriter::new(bytes);
        for at in part * RECORDS / 4..(part + 1) * RECORDS / 4 {
            writer.push(&record(&value(at)));
        }
        let compression = [Compression::None, Compression::Lz4][rng.usize(..2)];
        batches.extend(writer.finish(compression).unwrap());
    }
    let partition = || TopicPartition::new("src", 0);
    broker.send(batches.into_iter().map(|it| (partition(), it)).collect());
}

#[test]
fn results_and_dead_letters_keep_their_order() {
    let broker = Broker::start();
    fill(&broker, |at| match at % 997 {
        5 => format!("bad {at}"),
        6 => format!("[{},{}]", good(at), good(at + 1)),
        _ => good(at),
    });
    let run = |threads: usize, memory: &str| {
        let [copy, sums, dead] = ["copy", "sums", "dead"].map(|it| format!("{it}{threads}"));
        [&copy, &sums, &dead]
            .into_iter()
            .for_each(|it| broker.create(it, 1));
        let options = format!(
            "{BOUNDED}, 'scan.dead-letter-topic' = '{dead}', 'scan.startup.mode' = 'specific-offsets',
            'scan.startup.specific-offsets' = 'partition:0,offset:3'"
        );
        let script = broker.table("src", COLUMNS, &options)
            + &broker.table(&copy, &format!("{COLUMNS}, headers MAP<STRING, BYTES> METADATA"), "")
            + &broker.upsert_table(&sums, COLUMNS, "")
            + &format!(
                "EXECUTE STATEMENT SET BEGIN
                INSERT INTO {copy} SELECT k, v + 1, MAP['v', ENCODE(CAST(v AS STRING), 'UTF-8')] FROM src WHERE k % 5 > 0;
                INSERT INTO {sums} SELECT k, SUM(v) FROM src GROUP BY k;
                END;"
            );
        let workspace = Workspace::new(&script);
        let arguments =
            format!("run job.sql --name job{threads} --threads {threads} --memory {memory}");
        workspace.flow(&arguments).succeeds();
        [copy, sums, dead].map(|topic| {
            broker.read(&topic, |it| {
                let headers = Vec::from_iter(it.headers.map(|header| text(header.value)));
                (text(it.key), text(it.value), headers)
            })
        })
    };
    let one = run(1, "512MB");
    assert_eq!([one[1].len(), one[2].len()], [RECORDS - 3, 13]);
    assert_eq!(one[0][0].1, r#"{"k":21,"v":4}"#);
    // The small limit has no room for the rows of the largest batch.
    for (threads, memory) in [(2, "512MB"), (3, "16MB"), (5, "512MB")] {
        assert!(run(threads, memory) == one, "{threads} threads");
    }
}

#[test]
fn a_failure_on_a_thread_names_its_record_and_commits_nothing_behind_it() {
    let broker = Broker::start();
    fill(&broker, |at| match at {
        9_000 | 9_900 => "bad".to_owned(),
        _ => good(at),
    });
    broker.create("dst", 1);
    let script = |options: &str, divisor: &str| {
        broker.table("src", COLUMNS, &format!("{EARLIEST}{BOUNDED}{options}"))
            + &broker.table("dst", COLUMNS, "")
            + &format!("INSERT INTO dst SELECT k, v * ({divisor}) / ({divisor}) FROM src;")
    };
    let expected = Vec::from_iter(
        (0..RECORDS)
            .filter(|at| ![9_000, 9_900].contains(at))
            .map(good),
    );
    let workspace = Workspace::new("");
    let run = |script: String| {
        workspace.write("job.sql", script);
        workspace.flow("run job.sql --threads 3 --no-replay")
    };
    for (divisor, offset) in [("v - 5000", 5_000), ("1", 9_000)] {
        run(script("", divisor)).fails_with(&format!("offset {offset}:"));
        let written = broker.values("dst");
        assert!(written.len() <= offset && expected.starts_with(&written));
    }
    run(script(", 'scan.dead-letter-topic' = 'dead'", "1")).succeeds();
    assert!(broker.values("dst") == expected);
}
