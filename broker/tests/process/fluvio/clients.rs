//! Fluvio clients that produce, consume and use SmartModules.

use std::fs;
use std::path::Path;

use bytes::{Buf, Bytes};
use tempfile::TempDir;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::api::data_key;
use thalweg_wire::fluvio::batch::SentBatch;
use thalweg_wire::fluvio::data::{
    ConsumerFilter, ConsumerOffsetUpdated, ConsumerOffsets, FetchConsumerOffsets, FetchOffsets,
    FetchedOffsets, Invocation, LookBack, ModuleSource, OffsetUpdate, StreamFetch, Streamed,
    TopicPartitions, UpdateConsumerOffset, UpdateOffsets,
};

use super::{DATA_VERSION, Fluvio, start, values};
use crate::harness::batch;

#[test]
fn clients_of_both_protocols_share_a_topic() {
    let dir = TempDir::new().unwrap();
    let (broker, admin, data) = start(&dir);
    let (mut admin, mut fluvio) = (Fluvio::connect(admin), Fluvio::connect(data));
    let mut kafka = broker.connect();
    assert_eq!(admin.create("Orders.v1_EU"), ErrorCode::None);
    assert_eq!(admin.create("Orders.v1_EU"), ErrorCode::TopicAlreadyExists);
    assert_eq!(admin.create("a/b"), ErrorCode::TopicInvalidName);
    assert_eq!(fluvio.produce("Orders.v1_EU", &["one", "two"]), 0);
    let three = batch(&[b"three".to_vec()], None);
    assert_eq!(kafka.produce("Orders.v1_EU", 0, three).unwrap(), (0, 2));
    let read = kafka.read_all("Orders.v1_EU", 0).unwrap();
    let expected = [
        (0, b"one".to_vec()),
        (1, b"two".to_vec()),
        (2, b"three".to_vec()),
    ];
    assert_eq!(read, expected);
    let offsets = FetchOffsets {
        topics: vec![TopicPartitions {
            name: "Orders.v1_EU".into(),
            partitions: vec![0],
        }],
        consumer: None,
    };
    let offsets: FetchedOffsets = fluvio.ask((data_key::FETCH_OFFSETS, DATA_VERSION), &offsets);
    let bounds = &offsets.topics[0].partitions[0];
    assert_eq!((bounds.start, bounds.end), (0, 3));
    let streamed = fluvio.stream("Orders.v1_EU", 1);
    assert_eq!(values(&streamed), ["two", "three"]);
    let stream = fluvio.correlation;
    // The stream goes on when its client has taken what came.
    let taken = UpdateOffsets {
        updates: vec![OffsetUpdate {
            offset: 3,
            stream: streamed.stream,
        }],
    };
    fluvio.send((data_key::UPDATE_OFFSETS, 0), &taken);
    fluvio.hear::<Bytes>(0).unwrap();
    let four = batch(&[b"four".to_vec()], None);
    assert_eq!(kafka.produce("Orders.v1_EU", 0, four).unwrap(), (0, 3));
    let (id, next) = fluvio.hear::<Streamed>(DATA_VERSION).unwrap();
    assert_eq!((id, values(&next)), (stream, vec!["four".to_owned()]));
    // Fluvio's offset is that of the last record read, Kafka's that of the next.
    let update = UpdateConsumerOffset {
        offset: 3,
        stream: streamed.stream,
    };
    let updated: ConsumerOffsetUpdated =
        fluvio.ask((data_key::UPDATE_CONSUMER_OFFSET, DATA_VERSION), &update);
    assert_eq!(updated.error, ErrorCode::None);
    let wanted = FetchConsumerOffsets {
        filter: Some(ConsumerFilter::default()),
    };
    let found: ConsumerOffsets =
        fluvio.ask((data_key::FETCH_CONSUMER_OFFSETS, DATA_VERSION), &wanted);
    let found = &found.consumers[0];
    assert_eq!((found.consumer.as_str(), found.offset), ("reader", 3));
}

#[test]
fn a_client_brings_its_smart_modules_along() {
    let dir = TempDir::new().unwrap();
    let (_broker, admin, data) = start(&dir);
    assert_eq!(Fluvio::connect(admin).create("t"), ErrorCode::None);
    let mut fluvio = Fluvio::connect(data);
    fluvio.produce("t", &["1 US", "2 EU", "3 US", "4 EU", "5 US"]);
    let modules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../smartmodule-host/tests/modules");
    let invocation = |name: &str| Invocation {
        source: ModuleSource::AdHoc(fs::read(modules.join(name)).unwrap().into()),
        ..Invocation::default()
    };
    let mut stream = |topic: &str, invocation: Invocation| {
        let request = StreamFetch {
            topic: topic.into(),
            bytes_max: 1 << 20,
            modules: vec![invocation],
            ..StreamFetch::default()
        };
        fluvio.ask::<Streamed>((data_key::STREAM_FETCH, DATA_VERSION), &request)
    };
    let eu = stream("t", invocation("filter.wasm.gz"));
    assert_eq!(values(&eu), ["2 EU", "4 EU"]);
    // Each unbroken run of records is a batch of its own, and all offsets are covered.
    let mut bytes = eu.records;
    let mut covered = Vec::new();
    while !bytes.is_empty() {
        let (base, last) = (bytes.slice(..8).get_i64(), bytes.slice(23..).get_i32());
        covered.push((base, base + i64::from(last)));
        SentBatch::split_first(&mut bytes).unwrap();
    }
    assert_eq!(covered, [(0, 0), (1, 2), (3, 4)]);
    let refused = stream("t", invocation("filter-map.wasm.gz"));
    assert!(matches!(
        refused.error,
        ErrorCode::SmartModuleInvalid { .. }
    ));
    assert_eq!(Fluvio::connect(admin).create("numbers"), ErrorCode::None);
    Fluvio::connect(data).produce("numbers", &["1", "7", "3", "8"]);
    let highest = |last| Invocation {
        look_back: Some(LookBack { last, age: None }),
        ..invocation("look-back.wasm.gz")
    };
    // It lets numbers pass that are higher than all it has seen: here one record, then two.
    assert_eq!(values(&stream("numbers", highest(1))), [""; 0]);
    Fluvio::connect(data).produce("numbers", &["2"]);
    assert_eq!(values(&stream("numbers", highest(1))), ["7", "8"]);
}

#[test]
fn a_killed_node_has_what_fluvios_clients_were_told() {
    let dir = TempDir::new().unwrap();
    let (broker, admin, data) = start(&dir);
    assert_eq!(Fluvio::connect(admin).create("t"), ErrorCode::None);
    let mut fluvio = Fluvio::connect(data);
    for number in 0..20 {
        assert_eq!(fluvio.produce("t", &[&number.to_string()]), number);
    }
    drop(broker.kill());
    let (_broker, _, data) = start(&dir);
    let mut fluvio = Fluvio::connect(data);
    assert_eq!(values(&fluvio.stream("t", 18)), ["18", "19"]);
}

#[test]
fn no_record_of_a_partly_deduplicated_batch_is_told_the_offset_of_another() {
    let dir = TempDir::new().unwrap();
    let (broker, _, port) = start(&dir);
    let mut kafka = broker.connect();
    kafka.create("t").unwrap();
    assert_eq!(
        kafka.set((2, "t"), "produce.transforms", "dedup(count: 9)"),
        0
    );
    let mut data = Fluvio::connect(port);
    // All records have the same key: one of the first batch is stored, and none of the second.
    for _ in 0..2 {
        assert!(data.produce("t", &["a", "b", "c"]) + 2 < 0);
    }
    assert_eq!(
        kafka.set((2, "t"), "produce.transforms", "filter-key(exists: true)"),
        0
    );
    assert_eq!(data.produce("t", &["d", "e"]), 1);
}
