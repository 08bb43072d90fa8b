//! Transform chains on produce (`produce.transforms`), which run before records are appended.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_model::batch::{ProducerStamp, StoredBatch};
use thalweg_model::{ProducerEpoch, ProducerId};
use thalweg_wire::Str;
use thalweg_wire::messages::StoreSmartModuleRequest;
use thalweg_wire::messages::produce_response::PartitionProduceResponse;

use crate::harness::{Broker, Client, batch, produce_request};
use crate::module_cache;

const TOPIC: i8 = 2;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;
const MESSAGE_TOO_LARGE: i16 = 10;
const RECORD_LIST_TOO_LARGE: i16 = 18;
const INVALID_RECORD: i16 = 87;

const EU: &str = "filter-json(field: c, equals: EU)";

fn json(country: &str, number: usize) -> String {
    format!(r#"{{"c":"{country}","n":{number}}}"#)
}

fn topic(client: &mut Client, name: &str, settings: &[(&str, &str)]) {
    client.create_topic(name).unwrap();
    for (key, value) in settings {
        assert_eq!(
            client.set_config(TOPIC, name, key, value),
            0,
            "{key}={value}"
        );
    }
}

pub(crate) fn store(client: &mut Client, name: &str, file: &str) {
    let modules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../smartmodule-host/tests/modules");
    let store = StoreSmartModuleRequest {
        name: Str::from(name),
        module: fs::read(modules.join(file)).unwrap().into(),
        ..StoreSmartModuleRequest::default()
    };
    let stored = client.call(&store, 0).unwrap();
    assert_eq!(stored.error_code, 0, "{:?}", stored.error_message);
}

pub(crate) fn records<T: AsRef<str>>(values: &[T], producer: Option<(i64, i32)>) -> Bytes {
    let values = values
        .iter()
        .map(|value| value.as_ref().as_bytes().to_vec());
    let producer = producer.map(|(id, sequence)| ProducerStamp {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        base_sequence: sequence,
    });
    batch(&values.collect::<Vec<_>>(), producer)
}

/// Produces to partition 0 and returns that partition's response.
fn send(client: &mut Client, topic: &str, records: Bytes) -> PartitionProduceResponse {
    let request = produce_request(topic, 0, records);
    let response = client.call(&request, 9).unwrap();
    response.responses[0].partition_responses[0].clone()
}

fn values(client: &mut Client, topic: &str) -> Vec<(i64, String)> {
    let records = client.read_all(topic, 0).unwrap().into_iter();
    let text = |value| String::from_utf8(value).unwrap();
    records
        .map(|(offset, value)| (offset, text(value)))
        .collect()
}

#[test]
fn filter_is_transparent_to_an_idempotent_producer_across_kill_nine() {
    let dir = TempDir::new().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut client = broker.connect();
    topic(&mut client, "orders", &[("produce.transforms", EU)]);
    let producer = client.init_producer_id().unwrap();

    let mut expected = Vec::new();
    // The filter drops every third batch entirely and a part of the others. Each batch is sent
    // twice.
    for round in 0..40_usize {
        let first = i32::try_from(round * 5).unwrap();
        let country = |at: usize| {
            if round % 3 == 0 || at == 2 {
                "US"
            } else {
                "EU"
            }
        };
        let sent: Vec<_> = (0..5).map(|at| json(country(at), round * 5 + at)).collect();
        expected.extend(sent.iter().filter(|value| value.contains("EU")).cloned());
        if round % 10 == 7 {
            let (data, port) = broker.kill();
            broker = Broker::start_on(&data, port, &[]).unwrap();
            client = broker.connect();
        }

        for _ in 0..2 {
            let sent = records(&sent, Some((producer, first)));
            let mut response = send(&mut client, "orders", sent.clone());
            if response.error_code == NOT_ENOUGH_REPLICAS {
                // After a restart, the broker cannot know whether an earlier batch is still in
                // flight.
                assert_eq!(round % 10, 7, "{response:?}");
                response = send(&mut client, "orders", sent);
            }
            assert_eq!(response.error_code, 0, "{round}: {response:?}");
            assert_eq!(
                response.base_offset, -1,
                "a filtered batch has no base offset"
            );
        }
    }

    let found = values(&mut client, "orders");
    let offsets: Vec<_> = found.iter().map(|(offset, _)| *offset).collect();
    assert_eq!(
        offsets,
        (0..i64::try_from(expected.len()).unwrap()).collect::<Vec<_>>()
    );
    let found: Vec<_> = found.into_iter().map(|(_, value)| value).collect();
    assert_eq!(found, expected);
    let gap = send(
        &mut client,
        "orders",
        records(&["{}"], Some((producer, 300))),
    );
    assert_eq!(gap.error_code, OUT_OF_ORDER);

    // The producer's sequence continues after the chain is removed.
    let last = json("US", 0);
    send(
        &mut client,
        "orders",
        records(&[&last], Some((producer, 200))),
    );
    assert_eq!(
        client.set_config(TOPIC, "orders", "produce.transforms", ""),
        0
    );
    let whole = send(
        &mut client,
        "orders",
        records(&[&last], Some((producer, 201))),
    );
    assert_eq!(
        (whole.error_code, whole.base_offset),
        (0, offsets.len().try_into().unwrap())
    );
}

#[test]
fn rejected_record_returns_the_module_error_or_is_dead_lettered() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    client.create_topic("refused").unwrap();
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    let sent = ["EU 1", "refuse", "EU 3"];

    let response = send(&mut client, "orders", records(&sent, None));
    assert_eq!(response.error_code, INVALID_RECORD);
    let record_error = &response.record_errors[0];
    assert_eq!(record_error.batch_index, 1);
    let reason = record_error.batch_index_error_message.as_deref();
    assert_eq!(reason, Some("SmartModule eu: no such country"));
    assert_eq!(values(&mut client, "orders"), []);
    let tolerance = "produce.errors.tolerance";
    assert_eq!(client.set_config(TOPIC, "orders", tolerance, "all"), 0);
    assert_eq!(
        send(&mut client, "orders", records(&sent, None)).error_code,
        0
    );
    assert_eq!(values(&mut client, "refused"), []);
    let queue = "produce.errors.deadletterqueue.topic.name";
    assert_ne!(client.set_config(TOPIC, "orders", queue, "nowhere"), 0);
    assert_eq!(client.set_config(TOPIC, "orders", queue, "refused"), 0);
    assert_eq!(
        send(&mut client, "orders", records(&sent, None)).error_code,
        0
    );
    let stored = |value: &str, offset| (offset, value.to_owned());
    let expected = [("EU 1", 0), ("EU 3", 1), ("EU 1", 2), ("EU 3", 3)];
    let expected = expected.map(|(value, offset)| stored(value, offset));
    assert_eq!(values(&mut client, "orders"), expected);
    assert_eq!(values(&mut client, "refused"), [stored("refuse", 0)]);
    let response = client.fetch("refused", 0, 0).unwrap();

    let mut bytes = response.responses[0].partitions[0].records.clone().unwrap();
    let letter = StoredBatch::split_first(&mut bytes).unwrap();
    let letter = letter.unpack().unwrap();
    let headers = letter.records().next().unwrap().unwrap().headers;
    let headers = headers.map(|header| {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        (text(header.key), text(header.value.unwrap()))
    });
    let expected = [
        ("topic", "orders"),
        ("partition", "0"),
        ("stage", "eu"),
        ("exception.message", "no such country"),
    ];
    let expected =
        expected.map(|(name, value)| (format!("__connect.errors.{name}"), value.to_owned()));
    assert_eq!(headers.collect::<Vec<_>>(), expected);
}

#[test]
fn failing_module_is_stopped_and_affects_only_its_own_topic() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    client.create_topic("others").unwrap();
    let mut messages = Vec::new();
    for value in ["panic", "spin", "grow", "spin", "panic", "EU"] {
        let response = send(&mut client, "orders", records(&["EU", value], None));
        assert_eq!(response.error_code, INVALID_RECORD, "{value}");
        messages.push(response.error_message.unwrap().to_string());
        assert_eq!(
            send(&mut client, "others", records(&["x"], None)).error_code,
            0
        );
    }

    assert_eq!(messages[0], "record 1: SmartModule eu panicked");
    assert!(
        messages[1].contains("eu ran for too long"),
        "{}",
        messages[1]
    );
    assert!(
        messages[2].contains("more than 32 MiB of memory"),
        "{}",
        messages[2]
    );
    let stopped = "produce.transforms of orders: its modules failed 5 times within a minute, last with: record 1: SmartModule eu panicked";
    assert!(messages[5].starts_with(stopped), "{}", messages[5]);
    let other = "eu | filter-key(exists: false)";
    assert_eq!(
        client.set_config(TOPIC, "orders", "produce.transforms", other),
        0
    );
    assert_eq!(
        send(&mut client, "orders", records(&["EU"], None)).error_code,
        0
    );
    assert_eq!(values(&mut client, "others").len(), 6);
}

#[test]
fn module_that_hit_a_limit_is_throttled_on_every_topic() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    topic(&mut client, "payments", &[("produce.transforms", "eu")]);
    let refused = send(&mut client, "orders", records(&["spin"], None));
    assert_eq!(refused.error_code, INVALID_RECORD);
    let started = Instant::now();
    let passed = send(&mut client, "payments", records(&["EU"], None));
    assert_eq!(passed.error_code, 0);
    assert!(started.elapsed() >= Duration::from_millis(250));
}

#[test]
fn repeated_records_are_dropped_before_and_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    let chain = "dedup(count: 3) | mask-json(field: card)";
    topic(&mut client, "orders", &[("produce.transforms", chain)]);
    let good = |name: &str| format!(r#"{{"id":"{name}"}}"#);
    let sent = |client: &mut Client, values: &[String]| {
        send(client, "orders", records(values, None)).error_code
    };

    assert_eq!(sent(&mut client, &[good("a"), good("b"), good("a")]), 0);
    // A rejected batch leaves no dedup state, so its valid record passes when it is sent again.
    assert_eq!(
        sent(&mut client, &[good("c"), "not JSON".to_owned()]),
        INVALID_RECORD
    );
    assert_eq!(sent(&mut client, &[good("c")]), 0);
    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    let mut client = broker.connect();
    assert_eq!(sent(&mut client, &[good("b"), good("d"), good("a")]), 0);
    let found = values(&mut client, "orders").into_iter();
    let expected = ["a", "b", "c", "d", "a"].map(good);
    assert_eq!(found.map(|(_, value)| value).collect::<Vec<_>>(), expected);
}

#[test]
fn error_for_a_grown_batch_names_the_exceeded_setting() {
    // The data directory is relative to the broker's working directory.
    let dir = TempDir::new().unwrap();
    let broker = Broker::start_in(dir.path(), Path::new("data"));
    let mut client = broker.connect();
    // This module prefixes the key with the offset and the timestamp.
    store(&mut client, "map", "map.wasm.gz");
    let sent = vec!["x".repeat(100); 9_500];
    assert!(records(&sent, None).len() < 1 << 20);
    topic(&mut client, "grown", &[("produce.transforms", "map")]);

    for (setting, limit, error) in [
        ("max.message.bytes", "1048576", MESSAGE_TOO_LARGE),
        ("segment.bytes", "1048576", RECORD_LIST_TOO_LARGE),
    ] {
        assert_eq!(client.set_config(TOPIC, "grown", setting, limit), 0);
        let response = send(&mut client, "grown", records(&sent, None));
        let message = response.error_message.unwrap_or_default().to_string();
        assert_eq!(response.error_code, error, "{message}");
        assert!(
            message.ends_with(&format!("{setting} is {limit}.")),
            "{message}"
        );
        assert_eq!(client.set_config(TOPIC, "grown", setting, "4000000"), 0);
    }

    let response = send(&mut client, "grown", records(&sent, None));
    assert_eq!(response.error_code, 0, "{response:?}");
    assert_eq!(values(&mut client, "grown").len(), sent.len());
}

#[test]
fn dead_letters_are_masked() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["aggregate.wasm.gz"]);
    store(&mut client, "sum", "aggregate.wasm.gz");
    client.create_topic("refused").unwrap();
    topic(
        &mut client,
        "t",
        &[
            ("produce.transforms", "mask-json(field: $.card) | sum"),
            ("produce.errors.deadletterqueue.topic.name", "refused"),
        ],
    );

    assert_eq!(
        send(&mut client, "t", records(&[r#"{"card":"4111"}"#], None)).error_code,
        0
    );
    assert_eq!(
        values(&mut client, "refused"),
        [(0, r#"{"card":"***"}"#.to_owned())]
    );
}
