//! Slow consumers, long listings and short-lived producers keep a node within `thalweg.memory.bytes`.
//!
//! `THALWEG_MEMORY_SCALE=4` gives 256 MiB, 600 consumers and 50,000 producers.

use std::path::Path;

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::{DescribeConfigsRequest, FetchRequest, ProduceRequest};

use crate::chains;
use crate::commands::cli;
use crate::harness::{Broker, batch, env_number, eventually, fetch_request, produce_request};
use crate::metrics::{ANY_PORT, MetricsPage};
use crate::transactions::producer::{Producer, TXN_V2};
use crate::views::create_view;

fn scale() -> u64 {
    env_number("THALWEG_MEMORY_SCALE", 1)
}

fn start(data: &Path) -> Broker {
    let limit = format!("thalweg.memory.bytes={}", scale() << 26);
    Broker::start_with(data, &[ANY_PORT, &limit])
}

/// Anonymous resident memory, which is what a container is killed for.
fn anonymous_mib(broker: &Broker) -> u64 {
    status_mib(broker, "RssAnon:")
}

fn status_mib(broker: &Broker, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let (_, rest) = status.split_once(field).unwrap();
    rest.split_whitespace()
        .next()
        .unwrap()
        .parse::<u64>()
        .unwrap()
        >> 10
}

#[expect(clippy::print_stdout, reason = "the figures are part of the result")]
fn assert_within_limit(broker: &Broker, before: u64) {
    let now = anonymous_mib(broker);
    println!("{before} MiB before the load, and {now} MiB now");
    assert!(now < before + (scale() << 6));
}

fn to_all(topic: &str, partitions: i32, records: bytes::Bytes) -> ProduceRequest {
    let mut request = produce_request(topic, 0, records);
    let all = &mut request.topic_data[0].partition_data;
    for index in 1..partitions {
        all.push(all[0].clone());
        all.last_mut().unwrap().index = index;
    }
    request
}

#[test]
fn slow_consumers_stay_within_the_limit() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    cli(&broker, "topic create wide --partitions 500");
    let value = vec![b'm'; 24_000];
    let request = to_all("wide", 500, batch(std::slice::from_ref(&value), None));
    broker.connect().call(&request, 9).unwrap();
    create_view(
        &mut broker.connect(),
        "view",
        "wide",
        "regex-filter(regex: ^m)",
    );

    for topic in ["wide", "view"] {
        let mut request = fetch_request(topic, 0, 0);
        (request.max_bytes, request.max_wait_ms) = (50 << 20, 500);
        let all = (0..500).flat_map(|at| fetch_request(topic, at, 0).topics.remove(0).partitions);
        request.topics[0].partitions = all.collect();
        let fetch = || {
            let mut client = broker.connect();
            client.send(&request, 11).unwrap();
            client
        };
        fetch().receive_response::<FetchRequest>(11).unwrap();
        let before = anonymous_mib(&broker);
        let slow: Vec<_> = (0..150 * scale()).map(|_| fetch()).collect();
        for client in &slow {
            client.await_response().unwrap();
        }
        assert_within_limit(&broker, before);
        assert_eq!(
            broker.connect().read_all(topic, 499).unwrap(),
            [(0, value.clone())]
        );

        // Records in files need no memory, so none of their consumers is disconnected.
        for mut client in slow.into_iter().filter(|_| topic == "wide") {
            let response = client.receive_response::<FetchRequest>(11).unwrap();
            let records = response.responses[0].partitions[0].records.as_ref();
            assert!(records.unwrap().len() > value.len());
        }
    }
}

#[test]
fn consumers_of_a_table_with_aborted_records_stay_within_the_limit() {
    const TABLE: i8 = 84;
    let data = tempfile::tempdir().unwrap();
    let mut broker = start(data.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let definition = r#"{"table":{"own_topic_id":"x"}}"#;
    assert_eq!(client.set_config(TABLE, "t", "definition", definition), 0);
    let mut producer = Producer::new(broker.connect(), "worker", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    let mut committed = Vec::new();
    for is_committed in [false, true, true, false, false, true, false, true] {
        let value = "m".repeat(900_000);
        let (error, offset) = producer.write("t", 0, &value).unwrap();
        assert_eq!((error, producer.end(is_committed).unwrap()), (0, 0));
        committed.extend(is_committed.then_some(offset));
    }
    let is_exact = |broker: &Broker| {
        let records = broker.connect().read_all("t", 0).unwrap_or_default();
        let rows = records.iter().filter(|(_, value)| value.len() == 900_000);
        rows.map(|(offset, _)| offset).eq(&committed)
    };
    assert!(eventually(|| is_exact(&broker)));

    // After a restart, the records are only in files.
    assert!(broker.terminate().success());
    let broker = start(data.path());
    assert!(eventually(|| is_exact(&broker)));
    let before = anonymous_mib(&broker);
    let mut slow: Vec<_> = (0..60 * scale()).map(|_| broker.connect()).collect();
    for client in &mut slow {
        client.send(&fetch_request("t", 0, 0), 11).unwrap();
    }
    for client in &slow {
        client.await_response().unwrap();
    }
    assert_within_limit(&broker, before);
    for mut client in slow {
        let response = client.receive_response::<FetchRequest>(11).unwrap();
        let records = response.responses[0].partitions[0].records.as_ref();
        assert_eq!(records.unwrap().len() / 900_000, committed.len());
    }
}

#[test]
fn stored_requests_behind_a_long_poll_stay_within_the_limit() {
    const REQUESTS: i64 = 50;
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    cli(&broker, "topic create t --partitions 3");
    cli(&broker, "topic create empty");
    let request = to_all("t", 3, batch(&[vec![b'm'; 900_000]], None));
    let mut client = broker.connect();
    client.call(&request, 9).unwrap();
    let before = anonymous_mib(&broker);

    let mut poll = fetch_request("empty", 0, 0);
    poll.max_wait_ms = 600_000;
    client.send(&poll, 11).unwrap();
    (0..REQUESTS).for_each(|_| client.send(&request, 9).unwrap());
    let mut reader = broker.connect();
    assert!(eventually(|| reader
        .read_some("t", 2, REQUESTS)
        .is_ok_and(|it| it.len() == 1)));
    assert_within_limit(&broker, before);
}

#[test]
fn a_burst_of_long_listings_stays_within_the_limit() {
    const RESOURCES: usize = 400;
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    cli(&broker, "topic create t");
    let topic = DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: vec![topic; RESOURCES],
        ..DescribeConfigsRequest::default()
    };
    let before = status_mib(&broker, "VmHWM:");
    std::thread::scope(|scope| {
        for _ in 0..30 * scale() {
            let (mut client, request) = (broker.connect(), &request);
            scope.spawn(move || {
                let results = client.call(request, 4).unwrap().results;
                let described = results.iter().filter(|it| it.configs.len() > 25);
                assert_eq!(described.count(), RESOURCES);
            });
        }
    });
    let growth = status_mib(&broker, "VmHWM:") - before;
    assert!(growth < scale() << 6, "{growth} MiB");
}

#[test]
fn short_lived_producers_stay_within_the_limit_across_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    cli(&broker, "topic create busy --partitions 24");
    cli(&broker, "topic create quiet --partitions 1");
    let (before, mut client) = (anonymous_mib(&broker), broker.connect());
    let records = |id| {
        let stamp = ProducerStamp {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        };
        batch(&[b"v".to_vec()], Some(stamp))
    };

    let (mut accepted, mut refused) = (0, 0);
    for round in 0..i64::try_from(125 * scale() * scale()).unwrap() {
        for id in 25 * round..25 * (round + 1) {
            client.send(&to_all("busy", 24, records(id)), 9).unwrap();
        }
        for _ in 0..25 {
            let response = client.receive_response::<ProduceRequest>(9).unwrap();
            match ErrorCode::from_code(response.responses[0].partition_responses[0].error_code) {
                Some(ErrorCode::None) => accepted += 1,
                Some(ErrorCode::NotEnoughReplicas) => refused += 1,
                other => panic!("{other:?}"),
            }
        }
    }
    assert_within_limit(&broker, before);
    assert!(accepted > 1_900 && refused > 0, "{accepted} and {refused}");
    assert!(
        MetricsPage::scrape(&broker).count("thalweg_producer_batches_refused_total") >= refused
    );
    assert!(eventually(|| broker
        .log()
        .contains("too many producer ids, and busy-")));

    broker.kill();
    let broker = start(data.path());
    assert_within_limit(&broker, before);
    let mut client = broker.connect();
    assert_eq!(
        client.produce("busy", 0, records(1)).unwrap(),
        (0, 1),
        "a retry is recognized"
    );
    assert_eq!(client.read_all("busy", 0).unwrap().len(), accepted);
    assert_eq!(
        client.produce("quiet", 0, records(1 << 40)).unwrap(),
        (0, 0)
    );
}

#[test]
fn topics_with_transforms_refuse_new_producers_like_plain_ones() {
    const TOPIC: i8 = 2;
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    cli(&broker, "topic create busy --partitions 100");
    let mut client = broker.connect();
    let topics = ["plain", "stateless", "stateful"];
    let records =
        |id, sequence| chains::records(&[format!("{id} {sequence}")], Some((id, sequence)));
    for (topic, chain) in topics
        .iter()
        .zip(["", "regex-filter(regex: .)", "dedup(count: 9)"])
    {
        cli(&broker, &format!("topic create {topic} --partitions 1"));
        assert_eq!(
            client.set_config(TOPIC, topic, "produce.transforms", chain),
            0
        );
        assert_eq!(client.produce(topic, 0, records(0, 0)).unwrap(), (0, 0));
    }

    let limit = MetricsPage::scrape(&broker).count("thalweg_producer_ids_limit");
    let limit = i64::try_from(limit).unwrap();
    for id in 0..=limit / 100 {
        client
            .call(&to_all("busy", 100, records(id, 0)), 9)
            .unwrap();
    }

    // The reserve of a partition is less than this. The requests are pipelined, so that a chain
    // gets many of them in one job.
    let producers = 1..limit / 4 / 100 + 10;
    let refused = ErrorCode::NotEnoughReplicas.code();
    let stored = topics.map(|topic| {
        for id in producers.clone() {
            client
                .send(&produce_request(topic, 0, records(id, 0)), 9)
                .unwrap();
        }
        for _ in producers.clone() {
            client.receive_response::<ProduceRequest>(9).unwrap();
        }
        let stored = client.read_all(topic, 0).unwrap().len();
        let mut write = |id, sequence| client.produce(topic, 0, records(id, sequence)).unwrap();
        assert_eq!(write(producers.end, 0).0, refused, "{topic}");
        assert_eq!(write(1, 0), (0, 1), "a retry in {topic}");
        assert_eq!(write(1, 1), (0, stored.try_into().unwrap()), "{topic}");
        stored
    });
    assert_eq!(stored, [stored[0]; 3]);
}
