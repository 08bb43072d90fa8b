//! Nodes with far more partitions and clients than their hard `ulimit -n` has descriptors.

use std::collections::BTreeMap;

use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, StoredBatch};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_testkit::after_shell;
use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::{CreateTopicsRequest, FetchRequest};

use crate::harness::{
    Broker, Client, eventually, fetch_request, next_port, produce_request, topic_produce_data,
};
use crate::moves::partitions_of;
use crate::trio::{COMBINED, TestCluster};

fn start(data: &std::path::Path, port: u16, settings: &[&str]) -> Broker {
    let command = after_shell("ulimit -n 256", &Broker::command(data, port, settings));
    Broker::await_ready(command, data, port).unwrap_or_else(|log| panic!("{log}"))
}

fn assert_had_enough(broker: &Broker) {
    let log = broker.log();
    assert!(
        !log.contains("Too many open files") && !log.contains("ERROR"),
        "{log}"
    );
}

/// A topic each of whose batches gets a segment of its own.
#[derive(Clone, Copy)]
struct Topic {
    name: &'static str,
    partitions: i32,
    value_bytes: usize,
}

impl Topic {
    fn create(self, client: &mut Client, replication_factor: i16, policy: &str) {
        let configs = [
            ("segment.ms", "1"),
            ("retention.ms", "-1"),
            ("cleanup.policy", policy),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        let configs = configs.map(|(name, value)| CreatableTopicConfig {
            name: Str::from(name),
            value: Some(Str::from(value)),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Str::from(self.name),
                num_partitions: self.partitions,
                replication_factor,
                configs: configs.to_vec(),
                ..CreatableTopic::default()
            }],
            timeout_ms: 60_000,
            ..CreateTopicsRequest::default()
        };
        assert_eq!(client.call(&request, 7).unwrap().topics[0].error_code, 0);
    }

    fn value(self, partition: i32, offset: i64) -> Vec<u8> {
        format!("{partition:05}/{offset:04}")
            .repeat(self.value_bytes / 10)
            .into_bytes()
    }

    /// Appends a record to each of these partitions in one request. Returns those that failed.
    fn try_append(self, client: &mut Client, partitions: &[i32], offset: i64) -> Vec<i32> {
        let data = partitions.iter().flat_map(|&partition| {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(&NewRecord {
                timestamp: Timestamp(1_000 * (offset + 1)),
                key: Some(b"key"),
                value: Some(&self.value(partition, offset)),
                headers: &[],
            });
            let batch = builder
                .finish()
                .unwrap()
                .assign(Offset::ZERO, LeaderEpoch::ZERO);
            topic_produce_data(self.name, partition, batch.bytes().clone()).partition_data
        });
        let mut request = produce_request(self.name, 0, bytes::Bytes::new());
        request.timeout_ms = 60_000;
        request.topic_data[0].partition_data = data.collect();
        let response = client.call(&request, 9).unwrap();
        let results = response.responses[0].partition_responses.iter();
        results
            .filter(|result| result.error_code != 0)
            .map(|result| result.index)
            .collect()
    }

    fn append(self, client: &mut Client, offsets: std::ops::Range<i64>) {
        for offset in offsets {
            let failed = self.try_append(client, &Vec::from_iter(0..self.partitions), offset);
            assert!(failed.is_empty(), "{}: {failed:?}", self.name);
        }
    }

    fn fetch(self, from: impl Iterator<Item = (i32, i64)>) -> FetchRequest {
        let one = |(partition, offset)| {
            fetch_request(self.name, partition, offset)
                .topics
                .remove(0)
                .partitions
        };
        let mut request = fetch_request(self.name, 0, 0);
        request.max_bytes = 50 << 20;
        request.topics[0].partitions = from.flat_map(one).collect();
        request
    }

    /// Reads all partitions together up to `end`, checks each value, and returns their number.
    fn read(self, client: &mut Client, end: i64) -> i64 {
        let mut next: BTreeMap<_, _> = (0..self.partitions)
            .map(|partition| (partition, 0))
            .collect();
        let mut count = 0;
        while !next.is_empty() {
            let before = count;
            let response = client
                .call(&self.fetch(next.clone().into_iter()), 11)
                .unwrap();
            for data in &response.responses[0].partitions {
                assert_eq!(data.error_code, 0, "{}-{}", self.name, data.partition_index);
                let mut bytes = data.records.clone().unwrap_or_default();
                while !bytes.is_empty() {
                    let batch = StoredBatch::split_first(&mut bytes).unwrap();
                    let (unpacked, offset) = (batch.unpack().unwrap(), batch.header().base_offset);
                    let value = unpacked.records().next().unwrap().unwrap().value.unwrap();
                    assert!(value == self.value(data.partition_index, offset));
                    next.insert(data.partition_index, offset + 1);
                    count += 1;
                }
            }
            assert!(count > before, "a fetch makes progress");
            next.retain(|_, next| *next < end);
        }
        count
    }
}

#[test]
fn a_node_serves_thousands_of_partitions_with_256_descriptors() {
    let topic = |name, partitions, value_bytes| Topic {
        name,
        partitions,
        value_bytes,
    };
    let (wide, large) = (topic("wide", 2_000, 100), topic("large", 300, 70_000));
    let (long, compacted) = (topic("long", 1, 100), topic("compacted", 20, 100));
    let check = |client: &mut Client| {
        for (topic, end) in [(wide, 2), (large, 1), (long, 300)] {
            assert_eq!(topic.read(client, end), i64::from(topic.partitions) * end);
        }
    };

    let (dir, port) = (tempfile::tempdir().unwrap(), next_port());
    let settings = ["log.cleaner.backoff.ms=20"];
    let broker = start(dir.path(), port, &settings);
    let client = &mut broker.connect();
    for (topic, end) in [(wide, 2), (large, 1), (long, 300)] {
        topic.create(client, 1, "delete");
        topic.append(client, 0..end);
    }
    check(client);
    assert_had_enough(&broker);
    broker.kill();

    // Consumers that do not read their responses hold files, and idle clients all other descriptors.
    let mut broker = start(dir.path(), port, &settings);
    let client = &mut broker.connect();
    let mut others: Vec<_> = (0..300).map(|_| broker.connect()).collect();
    for stalled in &mut others[..3] {
        stalled
            .send(
                &large.fetch((0..large.partitions).map(|partition| (partition, 0))),
                11,
            )
            .unwrap();
    }
    assert!(eventually(|| broker
        .log()
        .contains("connection limit reached")));
    check(client);
    compacted.create(client, 1, "compact");
    compacted.append(client, 0..5);
    assert!(eventually(
        || compacted.read(client, 5) == 2 * i64::from(compacted.partitions)
    ));
    assert!(broker.terminate().success());
    assert_had_enough(&broker);

    let broker = start(dir.path(), port, &settings);
    check(&mut broker.connect());
    assert_had_enough(&broker);
}

#[test]
fn a_follower_catches_up_on_more_partitions_than_any_node_has_descriptors() {
    let mut cluster = TestCluster::with_roles(&[COMBINED; 3], "controller.quorum.voters", |id| {
        format!("{id}@")
    });
    let start_missing = |cluster: &mut TestCluster| {
        let nodes = cluster.running.iter_mut().zip(&cluster.settings);
        std::thread::scope(|scope| {
            for (running, (data, port, settings)) in nodes.filter(|(running, _)| running.is_none())
            {
                let settings: Vec<_> = settings.iter().map(String::as_str).collect();
                scope.spawn(move || *running = Some(start(data, *port, &settings)));
            }
        });
    };
    let is_in_sync = |cluster: &TestCluster| {
        let partitions = partitions_of(cluster, "t");
        !partitions.is_empty()
            && partitions
                .iter()
                .all(|partition| partition.isr_nodes.len() == 3)
    };
    let topic = Topic {
        name: "t",
        partitions: 400,
        value_bytes: 100,
    };
    let append = |cluster: &TestCluster| {
        let mut left = Vec::from_iter(0..topic.partitions);
        let mut nodes = cluster.running.iter().flatten().cycle();
        assert!(eventually(|| {
            left = topic.try_append(&mut nodes.next().unwrap().connect(), &left, 0);
            left.is_empty()
        }));
    };

    start_missing(&mut cluster);
    topic.create(&mut cluster.node(0).connect(), 3, "delete");
    assert!(eventually(|| is_in_sync(&cluster)));
    cluster.kill(2);
    append(&cluster);
    // After a restart, the leaders have the records only in their files.
    for node in 0..2 {
        let mut broker = cluster.running[node].take().unwrap();
        assert!(broker.terminate().success());
        assert_had_enough(&broker);
    }
    start_missing(&mut cluster);
    assert!(eventually(|| is_in_sync(&cluster)));

    // A write now needs the node that was behind.
    assert_had_enough(cluster.node(0));
    cluster.kill(0);
    append(&cluster);
    cluster.running.iter().flatten().for_each(assert_had_enough);
}
