//! Money moves between two tables, so each commit of a job that copies both has the same total.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_kafka::client::CommitStamp;
use serde_json::{Value, json};
use thalweg_client::Producer;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, EARLIEST, batches, record, text};
use crate::connectors::mysql::{Flavor, MySql};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::Rig;
use crate::harness::{Process, TIME_LIMIT, Workspace, wait_until};

const SCHEMA: &str = "CREATE TABLE a (k int PRIMARY KEY, v int); CREATE TABLE b (k int PRIMARY KEY, v int);
    INSERT INTO a VALUES (1, 0), (2, 0), (3, 0); INSERT INTO b SELECT * FROM a;
    CREATE TABLE digits (n int); INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)";
/// With the job's padding, its 4,000 rows take eight times the output of an epoch.
const LARGE: &str = "BEGIN;
    INSERT INTO a SELECT 10 + w.n * 1000 + x.n * 100 + y.n * 10 + z.n, 1 FROM digits w, digits x, digits y, digits z WHERE w.n < 4;
    UPDATE b SET v = v - 4000 WHERE k = 1; COMMIT;";

fn start_copy(rig: &Rig, prefix: &str) -> Process {
    let sources = ["a", "b"].map(|name| {
        let table = rig
            .broker
            .table(name, "k INT PRIMARY KEY NOT ENFORCED, v INT", EARLIEST);
        table
            .replace("'json'", "'debezium-json'")
            .replace("'topic' = '", &format!("'topic' = '{prefix}"))
    });
    rig.broker.create("copied", 1);
    let sink = rig
        .broker
        .upsert_table("copied", "k INT, v INT, padding STRING", "");
    let query = "SELECT k, SUM(v), REPEAT('x', 1000) FROM (SELECT k, v FROM a UNION ALL SELECT -k, v FROM b) GROUP BY k";
    rig.workspace.write(
        "job.sql",
        format!("{}{sink} INSERT INTO copied {query}", sources.concat()),
    );
    rig.flow("run job.sql --memory 16MB")
}

/// Waits until the copy has so many rows, and asserts the total of each commit. Commit markers
/// leave gaps between the offsets.
#[track_caller]
fn reaches(broker: &Broker, job: &mut Process, count: usize) {
    wait_until(&format!("the copy has {count} rows"), || {
        assert!(job.is_running());
        let records = broker.read("copied", |it| {
            (
                it.offset.value(),
                text(it.key),
                text(it.value).parse::<Value>().unwrap()["v"].as_i64(),
            )
        });
        let (mut rows, mut total) = (BTreeMap::new(), 0);
        for commit in records.chunk_by(|a, b| a.0 + 1 == b.0) {
            assert_eq!(total, 0, "the commit before offset {}", commit[0].0);
            rows.extend(commit.iter().map(|it| (&it.1, it.2)));
            total = rows.values().flatten().sum::<i64>();
        }
        // The reading can end within the last commit.
        rows.values().flatten().count() == count && total == 0
    });
}

fn transfers(count: usize) -> String {
    let transfer = |at| {
        format!(
            "BEGIN; UPDATE a SET v = v + {at} WHERE k = {}; UPDATE b SET v = v - {at} WHERE k = {}; COMMIT;",
            at % 3 + 1,
            at % 2 + 1
        )
    };
    (1..=count).map(transfer).collect()
}

fn commits_whole_transactions(kind: &str, url: &str, prefix: &str, sql: impl Fn(&str) -> String) {
    let rig = Rig {
        broker: Broker::start_with("num.partitions=3"),
        workspace: Workspace::new(""),
    };
    let section = format!("{kind}: {{url: '{url}', tables: [a, b], topic-per-table: true}}");
    rig.file("source", [&format!("{kind}-source"), "shop"], "", &section);
    let _source = rig.run("source");
    let mut job = start_copy(&rig, prefix);
    reaches(&rig.broker, &mut job, 6);

    sql(&[&transfers(100), LARGE, &transfers(100)].concat());
    reaches(&rig.broker, &mut job, 4_006);

    // The source reads one table again, while transactions change both.
    sql("ALTER TABLE b ADD COLUMN added int DEFAULT 7");
    sql(&transfers(100));
    drop(job);
    sql("BEGIN; UPDATE b SET v = v + 4000 WHERE k = 2; DELETE FROM a WHERE k > 3; COMMIT");
    reaches(&rig.broker, &mut start_copy(&rig, prefix), 6);
}

#[test]
fn a_job_commits_whole_transactions_of_postgres() {
    let server = Postgres::start(SCHEMA);
    commits_whole_transactions("postgres", &server.url("postgres"), "shop.public.", |it| {
        server.sql(it)
    });
}

#[test]
fn a_job_commits_whole_transactions_of_mysql() {
    let server = MySql::start(Flavor::MySql, SCHEMA);
    commits_whole_transactions("mysql", &server.url(), "shop.shop.", |it| server.sql(it));
}

#[test]
fn a_job_waits_for_the_rest_of_a_commit_but_not_for_a_later_one() {
    let rig = Rig::new();
    let (broker, runtime) = (&rig.broker, &rig.broker.runtime);
    // Each topic has a producer of its own, so that the test decides when its marker arrives.
    let [mut a, mut b] = ["a", "b"].map(|topic| {
        broker.create(topic, 1);
        runtime
            .block_on(Producer::transactional(
                Arc::clone(&broker.client),
                topic,
                TIME_LIMIT * 2,
            ))
            .unwrap()
    });
    let send = |producer: &mut Producer, topic, number: u64, v: i64| {
        let (name, stamp) = CommitStamp {
            source: 1,
            number,
            is_in_snapshot: false,
        }
        .header();
        let value = json!({"after": {"k": number, "v": v}, "op": "c"}).to_string();
        let change = NewRecord {
            headers: &[(&name, stamp.as_deref())],
            ..record(&value)
        };
        runtime
            .block_on(producer.send(batches(topic, 0, [change])))
            .unwrap();
    };
    let commit = |producer: &mut Producer| runtime.block_on(producer.commit()).unwrap();

    send(&mut a, "a", 1, 0);
    commit(&mut a);
    send(&mut b, "b", 3, -5);
    let mut job = start_copy(&rig, "");
    reaches(broker, &mut job, 1);
    send(&mut a, "a", 2, 0);
    commit(&mut a);
    reaches(broker, &mut job, 2);

    send(&mut a, "a", 3, 5);
    commit(&mut a);
    wait_until("the job reports that it waits", || {
        let mut status = rig.flow("describe job -o json");
        status.exit_code() == Some(0) && status.stdout().contains("a large transaction")
    });
    job.stops();
    commit(&mut b);
    reaches(broker, &mut start_copy(&rig, ""), 4);
}
