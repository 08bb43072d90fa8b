//! Views: read-only topics that serve another topic's records through transforms.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use thalweg_model::batch::StoredBatch;
use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::{CreateTopicsRequest, FetchRequest, StoreSmartModuleRequest};

use crate::commands::{cli, run, single_node};
use crate::harness::{Broker, Client, batch, eventually, fetch_request};
use crate::module_cache;
use crate::transactions::producer::{Producer, TXN_V2};

const INVALID_TOPIC: i16 = 17;
const STORAGE_ERROR: i16 = 56;
const INVALID_RECORD: i16 = 87;

/// Lets a view skip the records that its transforms reject.
pub(crate) fn tolerate_errors(client: &mut Client, view: &str) {
    assert_eq!(
        client.set_config(2, view, "view.errors.tolerance", "all"),
        0
    );
}

pub(crate) fn create_view(client: &mut Client, name: &str, source: &str, transforms: &str) {
    let config = |name: &str, value: &str| CreatableTopicConfig {
        name: Str::from(name),
        value: Some(Str::from(value)),
    };
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(name),
            num_partitions: -1,
            replication_factor: -1,
            configs: vec![
                config("view.source", source),
                config("view.transforms", transforms),
            ],
            ..CreatableTopic::default()
        }],
        timeout_ms: 10_000,
        validate_only: false,
    };
    let response = client.call(&request, 5).unwrap();
    let created = &response.topics[0];
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
}

fn produce(client: &mut Client, topic: &str, values: &[&str]) -> i64 {
    let values: Vec<_> = values
        .iter()
        .map(|value| value.as_bytes().to_vec())
        .collect();
    let (error, base) = client.produce(topic, 0, batch(&values, None)).unwrap();
    assert_eq!(error, 0);
    base
}

fn texts(records: Vec<(i64, Vec<u8>)>) -> Vec<(i64, String)> {
    let records = records.into_iter();
    records
        .map(|(offset, value)| (offset, String::from_utf8(value).unwrap()))
        .collect()
}

fn expected(records: &[(i64, &str)]) -> Vec<(i64, String)> {
    let records = records.iter();
    records
        .map(|(offset, value)| (*offset, (*value).to_owned()))
        .collect()
}

/// The base offset, next offset and record count of each batch in a Fetch response.
fn batches(client: &mut Client, topic: &str, from: i64) -> Vec<(i64, i64, i32)> {
    let response = client.fetch(topic, 0, from).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    let mut bytes = partition.records.clone().unwrap_or_default();
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let batch = StoredBatch::split_first(&mut bytes).unwrap();
        let header = batch.header();
        found.push((
            header.first_offset().value(),
            header.next_offset().value(),
            header.record_count,
        ));
    }
    found
}

#[test]
fn a_view_has_its_sources_offsets_and_no_batch_without_records() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    create_view(
        &mut client,
        "orders-eu",
        "orders",
        "filter-json(field: c, equals: EU)",
    );
    assert_eq!(batches(&mut client, "orders-eu", 0), []);
    let (eu, us) = (r#"{"c":"EU"}"#, r#"{"c":"US"}"#);
    produce(&mut client, "orders", &[us, eu, us]);
    for _ in 0..20 {
        produce(&mut client, "orders", &[us, us]);
    }
    produce(&mut client, "orders", &[eu, eu]);
    produce(&mut client, "orders", &[us]);

    // The last batch's offset range also covers the filtered records after it.
    let all = batches(&mut client, "orders-eu", 0);
    assert_eq!(all, [(0, 3, 1), (43, 46, 2)]);
    // Records before the fetch offset are omitted.
    assert_eq!(batches(&mut client, "orders-eu", 2), [(43, 46, 2)]);
    assert_eq!(batches(&mut client, "orders-eu", 44), [(43, 46, 1)]);
    // A control record covers the filtered records at the end.
    assert_eq!(batches(&mut client, "orders-eu", 45), [(45, 46, 1)]);
    assert_eq!(batches(&mut client, "orders-eu", 46), []);
    let records = client.read_all("orders-eu", 0).unwrap();
    assert_eq!(texts(records), expected(&[(1, eu), (43, eu), (44, eu)]));

    let refused = client.produce("orders-eu", 0, batch(&[b"x".to_vec()], None));
    assert_eq!(refused.unwrap().0, INVALID_TOPIC);
    assert_eq!(
        client.set_config(
            2,
            "orders-eu",
            "view.transforms",
            "filter-json(field: c, equals: US)"
        ),
        0
    );
    assert_eq!(client.read_all("orders-eu", 0).unwrap().len(), 43);
}

/// The batch bytes that a consumer receives up to the offset `records`.
fn bytes_read(client: &mut Client, topic: &str, records: i64) -> usize {
    let (mut next, mut sum) = (0, 0);
    let all = eventually(|| {
        let response = client.fetch(topic, 0, next).unwrap();
        let mut bytes = response.responses[0].partitions[0].records.clone();
        let bytes = bytes.get_or_insert_default();
        sum += bytes.len();
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(bytes).unwrap();
            next = batch.header().next_offset().value();
        }
        next == records
    });
    assert!(all, "{topic} was read up to {next}");
    sum
}

#[test]
fn one_percent_filter_sends_at_most_two_percent_of_bytes() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    let value = |country: &str| format!(r#"{{"c":"{country}","more":"{}"}}"#, "x".repeat(100));
    let (eu, us) = (value("EU"), value("US"));
    let mut values = vec![&*us; 100];
    values[99] = &eu;
    for _ in 0..100 {
        produce(&mut client, "orders", &values);
    }
    let filter = "filter-json(field: c, equals: EU)";
    create_view(&mut client, "orders-eu", "orders", filter);
    let all = bytes_read(&mut client, "orders", 10_000);
    let passed = bytes_read(&mut client, "orders-eu", 10_000);
    assert!(passed * 50 <= all, "{passed} of {all} bytes");
}

#[test]
fn a_fetch_takes_no_further_partition_once_its_response_is_full() {
    let data = TempDir::new().unwrap();
    let broker = Broker::start(data.path());
    cli(&broker, "topic create wide --partitions 8");
    let (mut client, value) = (broker.connect(), vec![b'm'; 10_000]);
    let records = batch(std::slice::from_ref(&value), None);
    for partition in 0..8 {
        let produced = client.produce("wide", partition, records.clone());
        assert_eq!(produced.unwrap(), (0, 0));
    }
    create_view(&mut client, "view", "wide", "regex-filter(regex: ^m)");

    let mut request = fetch_request("view", 0, 0);
    let all = (0..8).flat_map(|at| fetch_request("view", at, 0).topics.remove(0).partitions);
    request.topics[0].partitions = all.collect();
    let mut consume = |request: &mut FetchRequest| {
        let response = client.call(request, 11).unwrap();
        let mut served = Vec::new();
        for (at, found) in response.responses[0].partitions.iter().enumerate() {
            assert_eq!((found.error_code, found.high_watermark), (0, 1));
            if found.records.as_ref().is_some_and(|it| !it.is_empty()) {
                request.topics[0].partitions[at].fetch_offset = 1;
                served.push(at);
            }
        }
        served
    };
    let three_batches = i32::try_from(3 * records.len()).unwrap();
    request.max_bytes = 1;
    assert_eq!(consume(&mut request), [0], "the first batch always fits");
    // A full response does not wait for more.
    (request.min_bytes, request.max_wait_ms) = (1 << 20, i32::MAX);
    request.max_bytes = three_batches;
    assert_eq!(consume(&mut request), [1, 2, 3]);
    assert_eq!(consume(&mut request), [4, 5, 6]);
    request.min_bytes = 1;
    assert_eq!(consume(&mut request), [7]);
}

/// Stores the module `eu`, which lets values with "EU" pass.
pub(crate) fn store_filter(client: &mut Client) {
    let modules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../smartmodule-host/tests/modules");
    let store = StoreSmartModuleRequest {
        name: Str::from("eu"),
        module: fs::read(modules.join("filter.wasm.gz")).unwrap().into(),
        ..StoreSmartModuleRequest::default()
    };
    let stored = client.call(&store, 0).unwrap();
    assert_eq!(stored.error_code, 0, "{:?}", stored.error_message);
    assert_eq!(stored.kind.as_str(), "filter");
}

#[test]
fn a_module_for_wasi_prints_to_the_log_and_is_repeatable_in_a_view() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    module_cache::share(&broker, &["wasi/system.wasm.gz"]);
    crate::chains::store(&mut client, "system", "wasi/system.wasm.gz");
    create_view(&mut client, "view", "t", "system");
    produce(&mut client, "t", &["hello", "random", "random", "time"]);
    let shown = client.read_all("view", 0).unwrap();
    assert_eq!((shown.len(), &shown[0].1[..]), (4, &b"hello"[..]));
    assert_ne!(shown[1].1, shown[2].1);
    let printed = "SmartModule system printed: hello";
    assert!(eventually(|| broker.log().contains(printed)));

    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    assert_eq!(broker.connect().read_all("view", 0).unwrap(), shown);
}

#[test]
fn result_of_an_abandoned_fetch_is_reused() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store_filter(&mut client);
    create_view(&mut client, "orders-eu", "orders", "eu");
    tolerate_errors(&mut client, "orders-eu");
    produce(&mut client, "orders", &["EU 1", "refuse", "EU 3"]);
    let mut disconnecting = broker.connect();
    let request = fetch_request("orders-eu", 0, 0);
    disconnecting.send(&request, 11).unwrap();
    drop(disconnecting);
    let evaluations = || broker.log().matches("no such country").count();
    assert!(eventually(|| evaluations() == 1), "{}", broker.log());
    let shown = expected(&[(0, "EU 1"), (2, "EU 3")]);
    assert_eq!(texts(client.read_all("orders-eu", 0).unwrap()), shown);
    assert_eq!(evaluations(), 1, "the transform runs only once");
}

#[test]
fn module_survives_restart_and_its_failures_stop_only_its_view() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store_filter(&mut client);
    create_view(&mut client, "orders-eu", "orders", "eu");
    tolerate_errors(&mut client, "orders-eu");
    create_view(&mut client, "orders-all", "orders", "");
    produce(&mut client, "orders", &["EU 1", "panic", "US 2", "EU 3"]);
    let shown = expected(&[(0, "EU 1"), (3, "EU 3")]);
    assert_eq!(texts(client.read_all("orders-eu", 0).unwrap()), shown);

    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    let mut client = broker.connect();
    assert_eq!(texts(client.read_all("orders-eu", 0).unwrap()), shown);
    produce(&mut client, "orders", &["spin"; 8]);
    let stopped = client.fetch("orders-eu", 0, 4).unwrap();
    assert_eq!(stopped.responses[0].partitions[0].error_code, STORAGE_ERROR);
    assert!(broker.log().contains("SmartModule eu"), "{}", broker.log());
    assert_eq!(client.read_all("orders-all", 0).unwrap().len(), 12);
    assert_eq!(client.read_all("orders", 0).unwrap().len(), 12);
}

#[test]
fn readers_reach_the_end_of_a_view_that_ends_in_filtered_records() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    create_view(
        &mut client,
        "some",
        "orders",
        "filter-json(field: c, equals: 1)",
    );
    produce(&mut client, "orders", &["{}", "{}", "{}"]);
    let mut request = fetch_request("some", 0, 1);
    let response = client.call(&request, 11).unwrap();
    let partition = &response.responses[0].partitions[0];
    let marker = StoredBatch::split_first(&mut partition.records.clone().unwrap()).unwrap();
    assert!(marker.header().attributes.is_control());
    assert_eq!(
        (
            marker.header().next_offset().value(),
            partition.high_watermark
        ),
        (3, 3)
    );
    let response = client.call(&request, 10).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!(
        (
            partition.records.clone().unwrap_or_default().len(),
            partition.high_watermark
        ),
        (0, 1)
    );

    // A long poll completes at the next matching record, not at a filtered one.
    request.max_wait_ms = 60_000;
    let mut waiting = broker.connect();
    waiting.send(&request, 11).unwrap();
    produce(&mut client, "orders", &["{}"]);
    let offset = produce(&mut client, "orders", &[r#"{"c":1}"#]);
    let response = waiting.receive_response::<FetchRequest>(11).unwrap();
    let mut records = response.responses[0].partitions[0].records.clone().unwrap();
    assert_eq!(
        StoredBatch::split_first(&mut records)
            .unwrap()
            .header()
            .base_offset,
        offset
    );
}

#[test]
fn a_reader_stops_at_a_rejected_record_until_the_view_tolerates_errors() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    create_view(&mut client, "v", "t", "jq(filter: '.n += 1 | del(.card)')");
    let (good, bad) = (r#"{"n":1}"#, r#"{"n":"4111","card":"4111"}"#);
    produce(&mut client, "t", &[good]);
    produce(&mut client, "t", &[good, bad, good, bad]);
    produce(&mut client, "t", &[good]);

    assert_eq!(batches(&mut client, "v", 1), [(1, 2, 1)]);
    // A reader that seeks past the record continues up to the next one.
    assert_eq!(batches(&mut client, "v", 3), [(1, 4, 1)]);
    assert_eq!(batches(&mut client, "v", 5), [(5, 6, 1)]);
    for offset in [2, 4] {
        let response = client.fetch("v", 0, offset).unwrap();
        assert_eq!(
            response.responses[0].partitions[0].error_code,
            INVALID_RECORD
        );
    }
    let stopped = run(&broker, &["consume", "v", "--from-beginning"], b"");
    assert_eq!((stopped.code, stopped.stdout.lines().count()), (Some(1), 2));
    assert!(
        stopped.stderr.contains("topic describe"),
        "{}",
        stopped.stderr
    );
    let described = cli(&broker, "topic describe v");
    assert!(
        described.contains("offset 2") && described.contains("view.errors.tolerance=all"),
        "{described}"
    );

    tolerate_errors(&mut client, "v");
    assert_eq!(
        cli(&broker, "consume v --from-beginning"),
        "{\"n\":2}\n".repeat(4)
    );
    let told = described + &broker.log();
    assert!(!told.contains("\"4111"), "{told}");
}

#[test]
fn a_rejected_record_of_an_aborted_transaction_stops_no_committed_reader() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    create_view(&mut broker.connect(), "v", "t", "mask-json(field: card)");
    let mut producer = Producer::new(broker.connect(), "billing", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    assert_eq!(producer.write("t", 0, "aborted").unwrap(), (0, 0));
    assert_eq!(producer.end(false).unwrap(), 0);
    cli(&broker, "produce t -v {}");
    for topic in ["t", "v"] {
        assert!(eventually(|| cli(
            &broker,
            &format!("consume {topic} --from-beginning")
        ) == "{}\n"));
    }
    assert_eq!(
        cli(&broker, "consume t --from-beginning --uncommitted"),
        "aborted\n{}\n"
    );
}
