//! Forwarding to the core of records from a real client, from transactions, from compacted topics
//! and with wrong timestamps.

use std::fs;
use std::process::Command;

use thalweg_model::batch::{BatchBuilder, BatchHeader, BatchOptions, NewRecord};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};

use super::{await_cause, await_drained, edge, listed, produce};
use crate::commands::{cli, run_ok, single_node};
use crate::harness::{Broker, eventually};
use crate::moving_clock::moving_clock;
use crate::transactions::producer::{Producer, TXN_V2};
use crate::trio::free_port;

fn kcat(broker: &Broker, line: &str) -> String {
    let mut command = Command::new("kcat");
    // `-m` also limits the start and the commit of a transaction, by default to five seconds.
    command.args(["-b", &format!("127.0.0.1:{}", broker.port), "-m", "60"]);
    let output = command.args(line.split(' ')).output();
    let output = output.expect("this test needs kcat; run `scripts/setup.sh test`");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn kcat_produces_at_the_edge_and_consumes_at_the_core() {
    let ((core, _data), data) = (single_node(), tempfile::tempdir().unwrap());
    let node = edge(&data.path().join("edge"), core.port, &[]);
    let lines: String = (0..5000).map(|at| format!("{at}\n")).collect();
    let file = data.path().join("lines");
    fs::write(&file, &lines).unwrap();
    for options in ["-X enable.idempotence=true", "-X transactional.id=x"] {
        let file = file.display();
        kcat(
            &node,
            &format!("-P -t t -z zstd -X batch.num.messages=100 {options} -l {file}"),
        );
    }
    let count = || core.connect().read_all("e.t", 0).map_or(0, |all| all.len());
    assert!(eventually(|| count() >= 10_000));
    let read = kcat(&core, "-G g -X auto.offset.reset=earliest -e -q e.t");
    assert_eq!(read, lines.repeat(2));
}

#[test]
fn only_committed_records_arrive_and_without_their_producer() {
    let ((core, _data), data) = (single_node(), tempfile::tempdir().unwrap());
    let settings = ["transaction.state.log.num.partitions=1"];
    let node = edge(data.path(), core.port, &settings);
    node.connect().create_topic("t").unwrap();
    let mut producer = Producer::new(node.connect(), "x", TXN_V2);

    assert_eq!(producer.init().unwrap(), 0);
    for (value, commits) in [("a", true), ("b", false), ("c", true), ("d", false)] {
        assert!(eventually(|| producer.write("t", 0, value).unwrap().0 == 0));
        assert_eq!(producer.end(commits).unwrap(), 0);
    }
    assert!(eventually(|| node
        .connect()
        .fetch("t", 0, 0)
        .unwrap()
        .responses[0]
        .partitions[0]
        .last_stable_offset
        == 8));
    await_drained(&node);

    drop(node);
    let node = edge(data.path(), core.port, &settings);
    produce(&node, "t", "e\n");
    await_drained(&node);
    assert_eq!(listed(&core, "e.t"), "0:a 4:c 8:e");
    let fetched = core.connect().fetch("e.t", 0, 0).unwrap();
    let first = fetched.responses[0].partitions[0].records.as_deref();
    let header = BatchHeader::decode(first.unwrap());
    assert_eq!(header.unwrap().producer(), None);
}

#[test]
fn compaction_waits_until_records_are_forwarded() {
    let ([data, core_data], port) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), free_port());
    let settings = ["log.cleaner.backoff.ms=20", "thalweg.edge.topics=t"];
    let node = edge(data.path(), port, &settings);
    for topic in ["t", "local"] {
        let configs = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
        cli(&node, &format!("topic create {topic} {configs}"));
        for line in ["k=1\n", "k=2\n", "k=3\n"] {
            run_ok(
                &node,
                &["produce", topic, "--key-separator", "="],
                line.as_bytes(),
            );
        }
    }
    assert!(eventually(|| listed(&node, "local") == "1:2 2:3"));
    let core = Broker::start_on(core_data.path(), port, &[]).unwrap();
    await_drained(&node);
    assert_eq!(listed(&core, "e.t"), "0:1 1:2 2:3");
    assert!(cli(&core, "topic describe e.t").contains("compact"));

    cli(&core, "config set topic e.t max.message.bytes=100");
    let large = format!("k={}\n", "x".repeat(100));
    run_ok(
        &node,
        &["produce", "t", "--key-separator", "="],
        large.as_bytes(),
    );
    await_cause(&node, "raise max.message.bytes");
    assert!(eventually(|| !listed(&node, "t").starts_with("0:1")));
}

#[test]
fn retention_at_the_core_counts_from_the_arrival() {
    let [data, core_data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (port, offset_file) = (free_port(), core_data.path().join("moved"));
    let core_data = core_data.path().join("core");
    let mut command = Broker::command(&core_data, port, &["log.retention.check.interval.ms=20"]);
    command.env("LD_PRELOAD", moving_clock(offset_file.parent().unwrap()));
    command.env("MOVED_SECONDS_FILE", &offset_file);
    let core = Broker::await_ready(command, &core_data, port).unwrap();
    let settings = ["log.message.timestamp.after.max.ms=9223372036854775807"];
    let node = edge(data.path(), port, &settings);
    let write = |broker: &Broker, topic, time: i64| {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(&NewRecord {
            timestamp: Timestamp(time),
            key: None,
            value: Some(b"v"),
            headers: &[],
        });
        let batch = builder
            .finish()
            .unwrap()
            .assign(Offset::ZERO, LeaderEpoch::ZERO);
        let mut client = broker.connect();
        client.create_topic(topic).unwrap();
        assert_eq!(
            client.produce(topic, 0, batch.bytes().clone()).unwrap().0,
            0
        );
    };
    let has = |topic| {
        core.connect()
            .read_some(topic, 0, 0)
            .is_ok_and(|all| !all.is_empty())
    };

    write(&node, "past", 1000);
    write(&node, "future", 4_000_000_000_000);
    assert!(eventually(|| has("e.past") && has("e.future")));
    write(&core, "own", 1000);
    assert!(eventually(|| !has("own")));
    let time = |topic| kcat(&core, &format!("-C -t {topic} -c 1 -q -f %T"));
    assert_eq!(
        [time("e.past"), time("e.future")],
        ["1000", "4000000000000"]
    );

    fs::write(&offset_file, (8 * 86_400).to_string()).unwrap();
    assert!(eventually(|| !has("e.past") && !has("e.future")));
}
