//! Jobs run through restarts, a producer quota and an unclean election.

use std::ops::Range;

use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};

use crate::broker::{Broker, EARLIEST, batches, record};
use crate::cluster::{ZooKeeper, await_count, command};
use crate::harness::{Process, Workspace, wait_until};
use crate::totals::{Totals, script};

#[test]
fn a_job_runs_through_restarts_a_quota_and_an_unclean_election() {
    let zookeeper = ZooKeeper::start();
    let mut first = zookeeper.broker(1, "");
    restarts(&mut first);
    quota(&first);

    // The internal topics and these are on the first broker, which keeps running.
    for topic in ["running", "stopped", "copied"] {
        first.create(topic, 1);
    }
    let [second, third] = [2, 3].map(|id| zookeeper.broker(id, ""));
    second.admin("topic create elsewhere");
    wait_until("the second broker knows the topic", || {
        let found = second.client.find_topic("elsewhere");
        second.runtime.block_on(found).unwrap().is_some()
    });
    second.admin("topic add-partitions elsewhere --to 2 --yes");
    second.admin("topic delete elsewhere --yes");
    unclean_election(&first, second, third);
}

/// A lone broker that starts lists no brokers at first, and then no topics.
fn restarts(broker: &mut Broker) {
    let mut totals = Totals::new(broker, 20);
    let workspace = Workspace::new(&script(broker));
    let source = format!(
        "meta: {{name: source, type: kafka-source, topic: back}}\nkafka: {{url: '{}', topic: events}}",
        broker.address
    );
    workspace.write("source.yaml", source);
    let mut job = workspace.run();
    let mut connector = workspace.flow(&format!("run source.yaml -b {}", broker.address));
    let mut consumer = command(
        broker,
        "--timeout 120s consume events --from-beginning --follow",
    );

    for round in 1..=3 {
        if round > 1 {
            broker.stop();
            broker.restart();
        }
        totals.feed(broker, 100);
        totals.verify(broker);
        await_count(&mut connector, broker, "back", round * 100);
        wait_until("the consumer has printed them", || {
            assert!(job.is_running() && consumer.is_running());
            consumer.stdout().lines().count() == round * 100
        });
    }
    assert_eq!(broker.values("back").len(), 300);
}

/// The backlog takes three times as long as a transaction may.
fn quota(broker: &Broker) {
    const RECORDS: usize = 6000;

    broker.create("wide", 12);
    broker.create("throttled", 12);
    let mut values: Vec<_> = (0..RECORDS)
        .map(|n| format!(r#"{{"v":"{n:01000}"}}"#))
        .collect();
    for (partition, part) in (0..).zip(values.chunks(RECORDS.div_ceil(12))) {
        broker.send(batches("wide", partition, part.iter().map(|it| record(it))));
    }
    broker.admin("quota set --client-id thalweg-flow producer_byte_rate=100000");

    let timeout = ", 'properties.transaction.timeout.ms' = '20000'";
    let workspace = Workspace::new(
        &(broker.table("wide", "v STRING", EARLIEST)
            + &broker.table("throttled", "v STRING", timeout)
            + "INSERT INTO throttled SELECT * FROM wide;\n"),
    );
    let job = workspace.flow("run job.sql --name quota");
    for part in 1..=4 {
        wait_until("the job makes progress", || {
            assert!(!job.stderr().contains("interrupted"));
            broker.committed("thalweg-flow-quota") >= (RECORDS * part / 4) as i64
        });
    }
    assert!(job.stderr().contains("a producer quota throttles"));
    job.stops();

    let mut copied = broker.values("throttled");
    copied.sort();
    values.sort();
    assert!(copied == values);
    broker.admin("quota delete --client-id thalweg-flow producer_byte_rate");
}

fn values(numbers: impl Iterator<Item = i64>) -> Vec<String> {
    numbers.map(|v| format!(r#"{{"v":{v}}}"#)).collect()
}

fn produce(broker: &Broker, numbers: Range<i64>) {
    let values = values(numbers);
    broker.send(batches("src", 0, values.iter().map(|value| record(value))));
}

/// The follower misses 30 records, is elected, and gets 15 others before the readers fetch again.
/// Then the first leader is elected again, with a log that is longer than what they have read.
fn unclean_election(first: &Broker, mut leader: Broker, mut follower: Broker) {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "src".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: vec![2, 3],
            }],
            configs: vec![CreatableTopicConfig {
                name: "unclean.leader.election.enable".into(),
                value: Some("true".into()),
            }],
        }],
        timeout_ms: 60_000,
        validate_only: false,
    };
    let response = leader.runtime.block_on(leader.client.send(&request));
    assert_eq!(response.unwrap().topics[0].error_code, 0);
    produce(first, 0..10);

    // The jobs know only a broker that is not the controller, and create their changelogs.
    let workspace = Workspace::new("");
    for name in ["running", "stopped"] {
        let script = follower.table("src", "v BIGINT", EARLIEST)
            + &follower.table(name, "v BIGINT", "")
            + &format!("INSERT INTO {name} SELECT * FROM src;\n");
        workspace.write(&format!("{name}.sql"), script);
    }
    let source = format!(
        "meta: {{name: copied, type: kafka-source, topic: copied}}\nkafka: {{url: '{}', topic: src}}",
        first.address
    );
    workspace.write("copied.yaml", source);
    let mut running = workspace.flow("run running.sql");
    let mut stopped = workspace.flow("run stopped.sql");
    let mut copied = workspace.flow(&format!("run copied.yaml -b {}", first.address));
    let consumer = command(
        first,
        "--timeout 120s consume src --from-beginning --follow",
    );
    let await_consumer = |count| {
        wait_until("the consumer has printed them", || {
            consumer.stdout().lines().count() >= count
        });
    };
    await_count(&mut running, first, "running", 10);
    await_count(&mut stopped, first, "stopped", 10);
    await_count(&mut copied, first, "copied", 10);

    follower.stop();
    produce(first, 10..20);
    await_count(&mut running, first, "running", 20);
    await_count(&mut stopped, first, "stopped", 20);
    await_count(&mut copied, first, "copied", 20);
    await_consumer(20);
    stopped.stops();
    let frozen = [&running, &copied, &consumer];
    frozen.iter().for_each(|process| process.signal("STOP"));

    // A fetch that was already waiting must not bring them these records.
    leader.stop();
    leader.restart();
    produce(first, 20..40);

    leader.stop();
    follower.restart();
    produce(first, 100..115);
    assert_eq!(first.values("src"), values((0..10).chain(100..115)));
    frozen.iter().for_each(|process| process.signal("CONT"));

    let verify = |jobs: [&mut Process; 3], expected: &[String]| {
        for (job, topic) in jobs.into_iter().zip(["running", "stopped", "copied"]) {
            await_count(job, first, topic, expected.len());
            assert_eq!(first.values(topic), expected);
            assert!(job.stderr().contains("was truncated to offset 10"));
        }
        await_consumer(expected.len());
        assert_eq!(Vec::from_iter(consumer.stdout().lines()), expected);
    };
    let mut expected = values((0..20).chain(100..115));
    let mut stopped = workspace.flow("run stopped.sql");
    verify([&mut running, &mut stopped, &mut copied], &expected);

    stopped.stops();
    follower.stop();
    leader.restart();
    assert_eq!(first.values("src"), values(0..40));
    follower.restart();
    expected.extend(values(10..40));
    let mut stopped = workspace.flow("run stopped.sql");
    verify([&mut running, &mut stopped, &mut copied], &expected);
}
