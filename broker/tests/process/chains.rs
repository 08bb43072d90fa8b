//! Chains on produce: what topics do with records before they take them.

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

use crate::harness::{Broker, Client, batch, produced_request};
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
    client.create(name).unwrap();
    for (key, value) in settings {
        assert_eq!(client.set((TOPIC, name), key, value), 0, "{key}={value}");
    }
}

pub(crate) fn store(client: &mut Client, name: &str, file: &str) {
    let modules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../smartmodule-host/tests/modules");
    let store = StoreSmartModuleRequest {
        name: Str::from(name),
        module: fs::read(modules.join(file)).unwrap().into(),
        ..StoreSmartModuleRequest::default()
    };
    let stored = client.ask(&store, 0).unwrap();
    assert_eq!(stored.error_code, 0, "{:?}", stored.error_message);
}

fn records<T: AsRef<str>>(values: &[T], producer: Option<(i64, i32)>) -> Bytes {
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

/// The answer for one partition.
fn send(client: &mut Client, topic: &str, records: Bytes) -> PartitionProduceResponse {
    let request = produced_request(topic, 0, records);
    let response = client.ask(&request, 9).unwrap();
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
fn an_idempotent_producer_notices_nothing_of_a_filter_even_through_kill_nine() {
    let dir = TempDir::new().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut client = broker.connect();
    topic(&mut client, "orders", &[("produce.transforms", EU)]);
    let producer = client.new_producer().unwrap();
    let mut expected = Vec::new();
    // Of every third batch nothing is left, of the others a part; each comes twice.
    for round in 0..40_usize {
        let first = i32::try_from(round * 5).unwrap();
        let of = |at: usize| {
            if round % 3 == 0 || at == 2 {
                "US"
            } else {
                "EU"
            }
        };
        let sent: Vec<_> = (0..5).map(|at| json(of(at), round * 5 + at)).collect();
        expected.extend(sent.iter().filter(|value| value.contains("EU")).cloned());
        if round % 10 == 7 {
            let (data, port) = broker.kill();
            broker = Broker::start_on(&data, port, &[]).unwrap();
            client = broker.connect();
        }
        for _ in 0..2 {
            let sent = records(&sent, Some((producer, first)));
            let mut answer = send(&mut client, "orders", sent.clone());
            if answer.error_code == NOT_ENOUGH_REPLICAS {
                // Whoever was away does not know whether an earlier one is under way.
                assert_eq!(round % 10, 7, "{answer:?}");
                answer = send(&mut client, "orders", sent);
            }
            assert_eq!(answer.error_code, 0, "{round}: {answer:?}");
            assert_eq!(answer.base_offset, -1, "others have the next offsets");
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
    // Without the chain the producer goes on all the same.
    let last = json("US", 0);
    send(
        &mut client,
        "orders",
        records(&[&last], Some((producer, 200))),
    );
    assert_eq!(client.set((TOPIC, "orders"), "produce.transforms", ""), 0);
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
fn a_refused_record_fails_with_the_modules_words_or_goes_where_the_topic_says() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    client.create("refused").unwrap();
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    let sent = ["EU 1", "refuse", "EU 3"];
    let answer = send(&mut client, "orders", records(&sent, None));
    assert_eq!(answer.error_code, INVALID_RECORD);
    let at_fault = &answer.record_errors[0];
    assert_eq!(at_fault.batch_index, 1);
    let why = at_fault.batch_index_error_message.as_deref();
    assert_eq!(why, Some("SmartModule eu: no such country"));
    assert_eq!(values(&mut client, "orders"), []);
    let tolerance = "produce.errors.tolerance";
    assert_eq!(client.set((TOPIC, "orders"), tolerance, "all"), 0);
    assert_eq!(
        send(&mut client, "orders", records(&sent, None)).error_code,
        0
    );
    assert_eq!(values(&mut client, "refused"), []);
    let queue = "produce.errors.deadletterqueue.topic.name";
    assert_ne!(client.set((TOPIC, "orders"), queue, "nowhere"), 0);
    assert_eq!(client.set((TOPIC, "orders"), queue, "refused"), 0);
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
    let said = [
        ("topic", "orders"),
        ("partition", "0"),
        ("stage", "eu"),
        ("exception.message", "no such country"),
    ];
    let said = said.map(|(name, value)| (format!("__connect.errors.{name}"), value.to_owned()));
    assert_eq!(headers.collect::<Vec<_>>(), said);
}

#[test]
fn a_bad_module_costs_its_own_topic_and_stops() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    client.create("others").unwrap();
    let mut said = Vec::new();
    for value in ["panic", "spin", "grow", "spin", "panic", "EU"] {
        let answer = send(&mut client, "orders", records(&["EU", value], None));
        assert_eq!(answer.error_code, INVALID_RECORD, "{value}");
        said.push(answer.error_message.unwrap().to_string());
        assert_eq!(
            send(&mut client, "others", records(&["x"], None)).error_code,
            0
        );
    }
    assert_eq!(said[0], "record 1: SmartModule eu panicked");
    assert!(said[1].contains("eu ran for too long"), "{}", said[1]);
    assert!(
        said[2].contains("more than 32 MiB of memory"),
        "{}",
        said[2]
    );
    let stopped = "produce.transforms of orders: its modules failed 5 times within a minute, last with: record 1: SmartModule eu panicked";
    assert!(said[5].starts_with(stopped), "{}", said[5]);
    let other = "eu | filter-key(exists: false)";
    assert_eq!(
        client.set((TOPIC, "orders"), "produce.transforms", other),
        0
    );
    assert_eq!(
        send(&mut client, "orders", records(&["EU"], None)).error_code,
        0
    );
    assert_eq!(values(&mut client, "others").len(), 6);
}

#[test]
fn a_module_that_went_to_a_limit_rests_wherever_it_is_used() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut client, "eu", "filter.wasm.gz");
    topic(&mut client, "orders", &[("produce.transforms", "eu")]);
    topic(&mut client, "payments", &[("produce.transforms", "eu")]);
    let refused = send(&mut client, "orders", records(&["spin"], None));
    assert_eq!(refused.error_code, INVALID_RECORD);
    let begun = Instant::now();
    let passed = send(&mut client, "payments", records(&["EU"], None));
    assert_eq!(passed.error_code, 0);
    assert!(begun.elapsed() >= Duration::from_millis(250));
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
    // What was refused was not there: the good record of that batch passes when it is sent again.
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
fn a_batch_that_grows_is_told_which_setting_it_outgrew() {
    // The path of the data is one that only holds where the broker was started.
    let dir = TempDir::new().unwrap();
    let broker = Broker::start_in(dir.path(), Path::new("data"));
    let mut client = broker.connect();
    // It puts offset and time in front of the key.
    store(&mut client, "map", "map.wasm.gz");
    let sent = vec!["x".repeat(100); 9_500];
    assert!(records(&sent, None).len() < 1 << 20);
    topic(&mut client, "grown", &[("produce.transforms", "map")]);
    for (setting, limit, error) in [
        ("max.message.bytes", "1048576", MESSAGE_TOO_LARGE),
        ("segment.bytes", "1048576", RECORD_LIST_TOO_LARGE),
    ] {
        assert_eq!(client.set((TOPIC, "grown"), setting, limit), 0);
        let answer = send(&mut client, "grown", records(&sent, None));
        let said = answer.error_message.unwrap_or_default().to_string();
        assert_eq!(answer.error_code, error, "{said}");
        assert!(said.ends_with(&format!("{setting} is {limit}.")), "{said}");
        assert_eq!(client.set((TOPIC, "grown"), setting, "4000000"), 0);
    }
    let answer = send(&mut client, "grown", records(&sent, None));
    assert_eq!(answer.error_code, 0, "{answer:?}");
    assert_eq!(values(&mut client, "grown").len(), sent.len());
}

#[test]
fn dead_letters_are_masked() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, &["aggregate.wasm.gz"]);
    store(&mut client, "sum", "aggregate.wasm.gz");
    client.create("refused").unwrap();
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
