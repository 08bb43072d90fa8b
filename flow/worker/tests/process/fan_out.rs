//! A job commits in the middle of a record batch whose results or state would not fit in memory.

use thalweg_client::{BatchWriter, TopicPartition};
use thalweg_model::compression::Compression;

use crate::broker::{BOUNDED, Broker, EARLIEST, record};
use crate::harness::Workspace;

/// The orders of each customer. Their notes together take 8 KB, and an epoch has 512 KB of output.
const ORDERS: usize = 8;
const NOTE_BYTES: usize = 1_000;
/// The customers that reach the limits of a read, and those of one more round.
const CUSTOMERS_PER_COMMIT_MAX: usize = 1_000;

fn start_with_orders(keys: usize) -> Broker {
    let (broker, note) = (Broker::start(), "x".repeat(NOTE_BYTES));
    let order = |at| {
        format!(
            r#"{{"k":{},"v":{},"note":"{note}"}}"#,
            at / ORDERS,
            at % ORDERS
        )
    };
    broker.create("src", 1);
    send(&broker, (0..keys * ORDERS).map(order));
    broker
}

fn customer(key: usize, value: usize) -> String {
    format!(r#"{{"k":{key},"v":{value}}}"#)
}

/// Writes batches of up to 256 KB, so thousands of customers share one.
fn send(broker: &Broker, values: impl Iterator<Item = String>) {
    let mut writer = BatchWriter::new(256 << 10);
    for value in values {
        writer.push(&record(&value));
    }
    let batches = writer.finish(Compression::Lz4).unwrap().into_iter();
    broker.send(
        batches
            .map(|it| (TopicPartition::new("src", 0), it))
            .collect(),
    );
}

/// Joins the customers `c` with their orders `o`, and writes to the topic `name`.
fn script(broker: &Broker, name: &str, select: &str, condition: &str) -> String {
    let options = format!("{EARLIEST}{BOUNDED}, 'scan.dead-letter-topic' = '{name}_dead'");
    broker.create(name, 1);
    broker.create(&format!("{name}_dead"), 1);
    broker.table("src", "k INT, v INT, note STRING", &options)
        + &broker.table(name, "c INT, o INT, note STRING", "")
        + &format!(
            "INSERT INTO {name} SELECT {select}
            FROM (SELECT * FROM src WHERE note IS NULL) c JOIN (SELECT * FROM src WHERE note IS NOT NULL) o ON {condition};"
        )
}

/// Returns the most records of one transaction. Commit markers leave gaps between their offsets.
fn largest_commit(broker: &Broker, topic: &str) -> usize {
    let offsets = broker.read(topic, |it| it.offset.value());
    let commits = offsets.chunk_by(|a, b| a + 1 == *b);
    commits.map(<[i64]>::len).max().unwrap()
}

#[test]
fn sudden_matches_are_committed_in_parts_and_exactly_once_across_a_failure() {
    let broker = start_with_orders(1);
    send(&broker, (0..2_000).map(|at| customer(1, at)));
    let copies = |at: usize| [1, 2, 1, 0, 1, 3, 1][at % 7];
    let value = |at| match copies(at) {
        0 => format!("bad {at}"),
        count => format!("[{}]", vec![customer(0, at); count].join(",")),
    };
    // Threads decode the first batch at once, and the larger one chunk by chunk.
    send(&broker, (0..1_500).map(value));
    send(&broker, (1_500..3_600).map(value));

    let note = "x".repeat(NOTE_BYTES);
    let mut expected = Vec::new();
    for at in (0..3_600).flat_map(|at| vec![at; copies(at)]) {
        expected.extend((0..ORDERS).map(|o| format!(r#"{{"c":{at},"o":{o},"note":"{note}"}}"#)));
    }
    let rejected = Vec::from_iter((0..3_600).filter(|at| copies(*at) == 0).map(value));

    for threads in [1, 4] {
        let (name, workspace) = (format!("out{threads}"), Workspace::new(""));
        let run = |divisor: &str| {
            let select = format!("c.v * ({divisor}) / ({divisor}), o.v, o.note");
            workspace.write("job.sql", script(&broker, &name, &select, "c.k = o.k"));
            workspace.flow(&format!(
                "run job.sql --name {name} --threads {threads} --memory 16MB --no-replay"
            ))
        };
        run("c.v - 3500").fails_with(&format!("offset {}:", ORDERS + 2_000 + 3_500));
        run("1").succeeds();

        assert!(broker.values(&name) == expected, "{threads} threads");
        assert_eq!(broker.values(&format!("{name}_dead")), rejected);
        let customers = largest_commit(&broker, &name) / ORDERS;
        assert!(
            customers < CUSTOMERS_PER_COMMIT_MAX,
            "{customers} with {threads} threads"
        );
    }
}

#[test]
fn a_read_that_loads_much_state_ends_so_that_the_cache_can_shrink() {
    let broker = start_with_orders(1_800);
    send(&broker, (0..1_800).map(|key| customer(key, 1)));
    let expected = (0..1_800).map(|key| format!(r#"{{"c":{key},"o":0,"note":"x"}}"#));
    let expected = Vec::from_iter(expected);

    for threads in [1, 4] {
        let name = format!("out{threads}");
        let select = "c.k, o.v, LEFT(o.note, c.v)";
        let workspace = Workspace::new(&script(&broker, &name, select, "c.k = o.k AND o.v < c.v"));
        let arguments = format!("run job.sql --name {name} --threads {threads} --memory 16MB");
        workspace.flow(&arguments).succeeds();

        assert!(broker.values(&name) == expected, "{threads} threads");
        let customers = largest_commit(&broker, &name);
        assert!(
            customers < CUSTOMERS_PER_COMMIT_MAX,
            "{customers} with {threads} threads"
        );
    }
}
