//! A job commits in the middle of a record batch whose results or state would not fit in memory.

use serde_json::{Value, json};
use thalweg_client::{BatchWriter, TopicPartition};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;

use crate::broker::{BOUNDED, Broker, EARLIEST, record, text};
use crate::harness::{Process, Workspace, wait_until};

/// The orders of each customer. Their notes together take 8 KB, and an epoch has 512 KB of output.
const ORDERS: usize = 8;
const NOTE_BYTES: usize = 1_000;
/// The customers that reach the limits of a read, and those of one more round.
const CUSTOMERS_PER_COMMIT_MAX: usize = 1_000;
/// About 256 rows with this note end a read.
const WIDE_NOTE: &str = "CAST(k AS STRING) || REPEAT('x', 4096)";
const WIDE_COLUMNS: &str = "k INT, v INT, note STRING";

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

/// Returns the results of customers who each match all orders.
fn all_matches(customers: usize) -> Vec<String> {
    let note = "x".repeat(NOTE_BYTES);
    let pairs = (0..customers).flat_map(|c| (0..ORDERS).map(move |o| (c, o)));
    Vec::from_iter(pairs.map(|(c, o)| format!(r#"{{"c":{c},"o":{o},"note":"{note}"}}"#)))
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
fn threads_do_not_enlarge_the_commits_of_a_join_over_a_file() {
    let (broker, note) = (Broker::start(), "x".repeat(NOTE_BYTES));
    let orders = (0..ORDERS).map(|o| format!(r#"{{"k":0,"v":{o},"note":"{note}"}}"#));
    let lines = Vec::from_iter(orders.chain((0..3_000).map(|at| customer(0, at))));
    let expected = all_matches(3_000);

    let largest_commits = [1, 4].map(|threads| {
        let name = format!("out{threads}");
        broker.create(&name, 1);
        let workspace = Workspace::new(&format!(
            "CREATE TABLE src ({WIDE_COLUMNS}) WITH ('connector' = 'filesystem', 'path' = 'rows.json', 'format' = 'json');
            {}
            INSERT INTO {name} SELECT c.v, o.v, o.note
            FROM (SELECT * FROM src WHERE note IS NULL) c JOIN (SELECT * FROM src WHERE note IS NOT NULL) o ON c.k = o.k;",
            broker.table(&name, "c INT, o INT, note STRING", "")
        ));
        workspace.write("rows.json", lines.join("\n"));
        let arguments = format!("run job.sql --name {name} --threads {threads} --memory 256MB");
        workspace.flow(&arguments).succeeds();

        assert!(broker.values(&name) == expected, "{threads} threads");
        largest_commit(&broker, &name) / ORDERS
    });
    // About 1,000 customers fill an epoch, and one more read has 512.
    assert!(
        largest_commits.iter().all(|customers| *customers < 1_600),
        "{largest_commits:?}"
    );
}

#[test]
fn sudden_matches_of_a_lookup_are_committed_in_parts() {
    let (broker, note) = (Broker::start(), "x".repeat(NOTE_BYTES));
    broker.create("src", 1);
    send(&broker, (0..2_000).map(|at| customer(1, at)));
    send(&broker, (0..1_800).map(|at| customer(0, at)));
    let orders = String::from_iter((0..ORDERS).map(|o| format!("0,{o},{note}\n")));
    let expected = all_matches(1_800);

    for threads in [1, 4] {
        let name = format!("out{threads}");
        broker.create(&name, 1);
        let workspace = Workspace::new(&format!(
            "{}{}
            CREATE TABLE orders ({WIDE_COLUMNS}) WITH ('connector.type' = 'filesystem', 'connector.path' = 'orders.csv', 'format.type' = 'csv');
            INSERT INTO {name} SELECT c.v, o.v, o.note FROM src c JOIN orders FOR SYSTEM_TIME AS OF c.p o ON c.k = o.k;",
            broker.table("src", "k INT, v INT, p AS PROCTIME()", &format!("{EARLIEST}{BOUNDED}")),
            broker.table(&name, "c INT, o INT, note STRING", "")
        ));
        workspace.write("orders.csv", &orders);
        let arguments = format!("run job.sql --name {name} --threads {threads} --memory 16MB");
        workspace.flow(&arguments).succeeds();

        assert!(broker.values(&name) == expected, "{threads} threads");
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

/// Writes keys with their values or tombstones as one batch, `seconds` after the usual timestamp.
fn send_changes(
    broker: &Broker,
    seconds: i64,
    changes: impl IntoIterator<Item = (usize, Option<String>)>,
) {
    let mut writer = BatchWriter::new(usize::MAX);
    for (key, value) in changes {
        writer.push(&NewRecord {
            timestamp: Timestamp(record("").timestamp.0 + 1_000 * seconds),
            key: Some(json!({"k": key}).to_string().as_bytes()),
            value: value.as_deref().map(str::as_bytes),
            headers: &[],
        });
    }
    let batch = writer.finish(Compression::Lz4).unwrap().remove(0);
    broker.send(vec![(TopicPartition::new("src", 0), batch)]);
}

/// Lets the cleaner work on the source, and writes numbered fillers so that its segments roll.
fn compact_until(
    broker: &Broker,
    filler: impl Fn(usize) -> (usize, Option<String>),
    is_done: impl Fn() -> bool,
) {
    broker.admin(
        "topic alter src --set cleanup.policy=compact --set segment.ms=100 \
         --set min.cleanable.dirty.ratio=0 --set delete.retention.ms=1",
    );
    let mut count = 0;
    wait_until("the topic is compacted", || {
        count += 1;
        send_changes(broker, count as i64, [filler(count)]);
        is_done()
    });
}

fn start_job(workspace: &Workspace, threads: usize, script: &str) -> Process {
    workspace.write("job.sql", script);
    workspace.flow(&format!(
        "run job.sql --name job{threads} --threads {threads} --memory 16MB"
    ))
}

/// Returns the number at a JSON pointer in a key or a value.
fn number(bytes: Option<&[u8]>, pointer: &str) -> Option<usize> {
    let value: Value = text(bytes).parse().unwrap();
    Some(value.pointer(pointer)?.as_u64()? as usize)
}

#[track_caller]
fn assert_reads_ended_early(broker: &Broker, topic: &str) {
    let rows = largest_commit(broker, topic);
    assert!(rows < CUSTOMERS_PER_COMMIT_MAX, "{rows} in {topic}");
}

#[test]
fn reads_that_end_among_debezium_events_pass_each_change_once() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    let (mut events, mut expected) = (Vec::new(), Vec::new());
    for k in 0..300 {
        let [a, b, c] = [0, 1, 2].map(|at| Some(3 * k + at));
        let event = |op: &str, before: Option<usize>, after: Option<usize>| {
            let [before, after] = [before, after].map(|it| it.map(|v| json!({"k": k, "v": v})));
            let event = json!({"before": before, "after": after, "op": op});
            (k, Some(event.to_string()))
        };
        // With five records for each key, successive reads end at different kinds of record.
        events.extend([event("c", None, a), event("u", a, b), event("d", b, None)]);
        events.extend([(k, None), event("c", None, c)]);
        expected.extend([[None, a], [a, None], [None, b], [b, None], [None, c]]);
    }
    broker.create("src", 1);
    send_changes(&broker, 0, events);

    for threads in [1, 4] {
        let name = format!("out{threads}");
        broker.create(&name, 1);
        // A primary key would hide a repeated change.
        let tables = broker.table("src", "k INT, v INT", &[EARLIEST, BOUNDED].concat())
            + &broker.table(&name, WIDE_COLUMNS, "");
        let script = tables.replace("'json'", "'debezium-json'")
            + &format!("INSERT INTO {name} SELECT k, v, {WIDE_NOTE} FROM src;");
        let mut job = start_job(&workspace, threads, &script);
        assert_eq!(job.exit_code(), Some(0));
        assert!(!job.stderr().contains("a tombstone follows no deletion"));

        let sides = ["/before/v", "/after/v"];
        let changes = broker.read(&name, |it| sides.map(|side| number(it.value, side)));
        assert_eq!(changes, expected, "{threads} threads");
        assert_reads_ended_early(&broker, &name);
    }
}

#[test]
fn a_job_that_restarts_within_a_compacted_batch_copies_each_row_once_and_repairs_a_deletion() {
    let broker = Broker::start_with("log.cleaner.backoff.ms=100");
    let workspace = Workspace::new("");
    let run = |threads: usize, options: &str| {
        let name = format!("out{threads}");
        broker.create(&name, 1);
        let script = broker.upsert_table("src", "k INT, v INT", &[BOUNDED, options].concat())
            + &broker.upsert_table(&name, WIDE_COLUMNS, "")
            + &format!("INSERT INTO {name} SELECT k, v, {WIDE_NOTE} FROM src;");
        start_job(&workspace, threads, &script)
    };
    let (filler, stale, bad) = (0, 3, 2_000);
    let put = |k: usize| match k == bad {
        true => (k, Some("bad".to_owned())),
        false => (k, Some(customer(k, k))),
    };
    broker.create("src", 1);
    send_changes(&broker, 0, [put(stale)]);
    for threads in [1, 4] {
        run(threads, "").succeeds();
    }

    // Each key is at the offset of its number. Every third one vanishes with its tombstone.
    let (deleted, kept): (Vec<usize>, Vec<usize>) = (1..=2_400).partition(|k| k % 3 == 0);
    send_changes(&broker, 0, (1..=2_400).map(put));
    send_changes(&broker, 0, deleted.into_iter().map(|k| (k, None)));
    let has_no_tombstones = || !broker.read("src", |it| it.value.is_none()).contains(&true);
    compact_until(&broker, |_| put(filler), has_no_tombstones);
    let copied = [stale].into_iter().chain(kept).filter(|k| *k != bad);
    let expected = Vec::from_iter(copied.map(|k| (k, Some(k))).chain([(stale, None)]));

    for threads in [1, 4] {
        run(threads, "").fails_with(&format!("offset {bad}:"));
        run(threads, ", 'scan.dead-letter-topic' = 'dead'").succeeds();

        let name = format!("out{threads}");
        let mut changes = broker.read(&name, |it| {
            (number(it.key, "/k").unwrap(), number(it.value, "/v"))
        });
        changes.retain(|(k, _)| *k != filler);
        assert_eq!(changes, expected, "{threads} threads");
        assert_reads_ended_early(&broker, &name);
    }
    assert_eq!(broker.values("dead"), ["bad"; 2]);
}

#[test]
fn a_table_without_a_key_stops_only_if_compaction_has_removed_the_unread_part_of_a_batch() {
    let (bad, count) = (1_000, 1_200);
    for removed in [5, 1_100] {
        let broker = Broker::start_with("log.cleaner.backoff.ms=100");
        let workspace = Workspace::new("");
        let run = |options: &str| {
            let source = broker.table(
                "src",
                "k INT, v INT",
                &[EARLIEST, BOUNDED, options].concat(),
            );
            let tables = source + &broker.table("out1", WIDE_COLUMNS, "");
            let script = tables.replace("'json'", "'debezium-json'")
                + &format!("INSERT INTO out1 SELECT k, v, {WIDE_NOTE} FROM src;");
            start_job(&workspace, 1, &script)
        };
        let event = |at: usize| {
            let k = at + usize::from(at == removed);
            let event = json!({"before": null, "after": {"k": k, "v": at}, "op": "c"});
            match at == bad {
                true => (k, Some("bad".to_owned())),
                false => (k, Some(event.to_string())),
            }
        };
        broker.create("src", 1);
        broker.create("out1", 1);
        send_changes(&broker, 0, (0..count).map(event));
        run("").fails_with(&format!("offset {bad}:"));
        let offsets = || broker.read("src", |it| it.offset.value() as usize);
        compact_until(
            &broker,
            |at| event(count + at),
            || !offsets().contains(&removed),
        );

        let resumed = run(", 'scan.dead-letter-topic' = 'dead'");
        if removed > bad {
            resumed.fails_with("Declare the PRIMARY KEY");
            continue;
        }
        resumed.succeeds();
        let mut values = broker.read("out1", |it| number(it.value, "/after/v").unwrap());
        values.retain(|at| *at < count);
        assert_eq!(values, Vec::from_iter((0..count).filter(|at| *at != bad)));
    }
}

#[test]
fn a_replay_whose_reads_end_early_stops_within_the_batch_where_the_job_goes_on() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    broker.create("src", 1);
    send(&broker, (0..2_000).map(|at| customer(at, at)));
    let expected = Vec::from_iter((0..2_000).map(Some));
    let source = broker.table("src", "k INT, v INT", &[EARLIEST, BOUNDED].concat());
    let insert = |name: &str, query: &str| {
        broker.create(name, 1);
        broker.table(name, WIDE_COLUMNS, "") + &format!("INSERT INTO {name} {query};")
    };
    let copy = |value: &str| format!("SELECT k, {value}, {WIDE_NOTE} FROM src");
    let join = format!(
        "SELECT k, v, REPEAT({WIDE_NOTE}, 2) FROM (SELECT a.k, b.v FROM src a JOIN src b ON a.k = b.k) j"
    );

    for threads in [1, 4] {
        let (old, new) = (format!("old{threads}"), format!("new{threads}"));
        let failing = source.clone() + &insert(&old, &copy("v * (v - 1900) / (v - 1900)"));
        start_job(&workspace, threads, &failing).fails_with("offset 1900:");
        // No topic shows the reads of a replay. They end at 4 MB, which is 512 rows of the join.
        let replayed = broker.values(&old).len();
        assert!((1_024..=1_900).contains(&replayed), "{replayed} in {old}");

        let edited = source.clone() + &insert(&old, &copy("v")) + &insert(&new, &join);
        let mut job = start_job(&workspace, threads, &edited);
        assert_eq!(job.exit_code(), Some(0));
        assert!(job.stderr().contains("replays its input"));
        for name in [&old, &new] {
            let values = broker.read(name, |it| number(it.value, "/v"));
            assert_eq!(values, expected, "{name}");
        }
    }
}

#[test]
fn a_read_of_a_file_spills_its_matches_and_loses_them_with_a_failure() {
    let (broker, note) = (Broker::start(), "x".repeat(NOTE_BYTES));
    let orders = (0..ORDERS).map(|o| format!(r#"{{"k":0,"v":{o},"note":"{note}"}}"#));
    let lines = Vec::from_iter(orders.chain((0..500).map(|at| customer(0, at))));
    let workspace = Workspace::new("");
    workspace.write("rows.json", lines.join("\n"));
    broker.create("matches", 1);
    let run = |divisor: &str| {
        workspace.write("job.sql", format!(
            "CREATE TABLE src ({WIDE_COLUMNS}) WITH ('connector' = 'filesystem', 'path' = 'rows.json', 'format' = 'json');
            {}
            INSERT INTO matches SELECT c.v * ({divisor}) / ({divisor}), o.v, o.note
            FROM (SELECT * FROM src WHERE note IS NULL) c JOIN (SELECT * FROM src WHERE note IS NOT NULL) o ON c.k = o.k;",
            broker.table("matches", "c INT, o INT, note STRING", "")
        ));
        workspace.flow("run job.sql --memory 16MB --no-replay")
    };

    run("c.v - 490").fails_with(&format!("line {}:", ORDERS + 491));
    let bounds = broker
        .runtime
        .block_on(broker.client.bounds("matches", &[0]));
    assert!(
        bounds.unwrap()[&0].end > 0,
        "the results have left memory within the read"
    );
    assert!(broker.values("matches").is_empty());

    run("1").succeeds();
    assert!(broker.values("matches") == all_matches(500));
}
