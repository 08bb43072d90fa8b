//! Clients of Fluvio beside those of Kafka, in the versions that Fluvio 0.18 speaks.

mod tls;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tempfile::TempDir;
use thalweg_model::Timestamp;
use thalweg_wire::fluvio::admin::{CreateHead, List, Status, Typed};
use thalweg_wire::fluvio::api::{RequestHeader, admin_key, data_key};
use thalweg_wire::fluvio::batch::{BatchWriter, ReadRecord, SentBatch, SentRecords};
use thalweg_wire::fluvio::data::{
    ConsumerFilter, ConsumerOffsetUpdated, ConsumerOffsets, FetchConsumerOffsets, FetchOffsets,
    FetchedOffsets, Invocation, LookBack, ModuleSource, OffsetUpdate, Produce, ProducePartition,
    ProduceTopic, Produced, StreamFetch, Streamed, TopicPartitions, UpdateConsumerOffset,
    UpdateOffsets,
};
use thalweg_wire::fluvio::objects::{PartitionCount, Replicas, TopicSpec};
use thalweg_wire::fluvio::{ErrorCode, Field, decode, encode};

use crate::harness::{Broker, batch, next_port};

pub(crate) const ADMIN_VERSION: i16 = 19;
pub(crate) const DATA_VERSION: i16 = 25;

pub(crate) struct Fluvio<S = TcpStream> {
    stream: S,
    correlation: i32,
}

impl Fluvio {
    pub(crate) fn connect(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let patience = Some(Duration::from_secs(60));
        stream.set_read_timeout(patience).unwrap();
        Self {
            stream,
            correlation: 0,
        }
    }

    /// The same connection inside another stream, such as TLS.
    fn wrapped<S>(self, wrap: impl FnOnce(TcpStream) -> S) -> Fluvio<S> {
        Fluvio {
            stream: wrap(self.stream),
            correlation: self.correlation,
        }
    }
}

impl<S: Read + Write> Fluvio<S> {
    fn send(&mut self, api: (u16, i16), request: &impl Field) {
        self.correlation += 1;
        let frame = frame(api, self.correlation, request);
        self.stream.write_all(&frame).unwrap();
    }

    /// The next answer, and the request that it belongs to.
    pub(crate) fn hear<F: Field>(&mut self, version: i16) -> io::Result<(i32, F)> {
        let mut head = [0; 8];
        self.stream.read_exact(&mut head)?;
        let (length, id) = head.split_at(4);
        let number = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().unwrap());
        let mut body = vec![0; usize::try_from(number(length)).unwrap() - 4];
        self.stream.read_exact(&mut body)?;
        Ok((number(id), decode(&body.into(), version).unwrap()))
    }

    pub(crate) fn ask<F: Field>(&mut self, (key, version): (u16, i16), request: &impl Field) -> F {
        self.send((key, version), request);
        let (id, answer) = self.hear(version).unwrap();
        assert_eq!(id, self.correlation);
        answer
    }

    fn create(&mut self, topic: &str) -> ErrorCode {
        let head = CreateHead {
            name: topic.into(),
            ..CreateHead::default()
        };
        let spec = TopicSpec {
            replicas: Replicas::Computed(PartitionCount {
                partitions: 1,
                replication_factor: 1,
                ignore_rack: false,
            }),
            ..TopicSpec::default()
        };
        let request = Typed {
            label: "Topic".into(),
            body: encode(&(head, spec), ADMIN_VERSION).unwrap(),
        };
        let status: Status = self.ask((admin_key::CREATE, ADMIN_VERSION), &request);
        status.error
    }

    /// Appends records; the first one's offset.
    fn produce(&mut self, topic: &str, values: &[&str]) -> i64 {
        let request = produce_request(topic, values);
        let produced: Produced = self.ask((data_key::PRODUCE, DATA_VERSION), &request);
        let partition = &produced.topics[0].partitions[0];
        assert_eq!(partition.error, ErrorCode::None);
        partition.base_offset
    }

    pub(crate) fn stream(&mut self, topic: &str, offset: i64) -> Streamed {
        let request = StreamFetch {
            topic: topic.into(),
            offset,
            bytes_max: 1 << 20,
            consumer: Some("reader".into()),
            ..StreamFetch::default()
        };
        self.ask((data_key::STREAM_FETCH, DATA_VERSION), &request)
    }
}

fn produce_request(topic: &str, values: &[&str]) -> Produce {
    Produce {
        acks: -1,
        timeout_ms: 10_000,
        topics: vec![ProduceTopic {
            name: topic.into(),
            partitions: vec![ProducePartition {
                index: 0,
                records: records(values),
            }],
        }],
        ..Produce::default()
    }
}

fn frame((key, version): (u16, i16), correlation_id: i32, request: &impl Field) -> Vec<u8> {
    let header = RequestHeader {
        key,
        version,
        correlation_id,
        client_id: "test".into(),
    };
    let head = encode(&header, version).unwrap();
    let body = encode(request, version).unwrap();
    let length = u32::try_from(head.len() + body.len()).unwrap();
    [&length.to_be_bytes()[..], &head, &body].concat()
}

pub(crate) fn records(values: &[&str]) -> Bytes {
    let mut writer = BatchWriter::new(0);
    for (offset, value) in (0..).zip(values) {
        writer.push(&ReadRecord {
            offset,
            timestamp: Timestamp(1_700_000_000_000 + offset),
            key: Some(b"key"),
            value: value.as_bytes(),
        });
    }
    writer.finish()
}

/// A broker with both doors, and their ports.
fn start(dir: &TempDir) -> (Broker, u16, u16) {
    let (admin, data) = (next_port(), next_port());
    let admin_listener = format!("thalweg.fluvio.admin.listener=127.0.0.1:{admin}");
    let data_listener = format!("thalweg.fluvio.data.listener=127.0.0.1:{data}");
    let broker = Broker::start_with(dir.path(), &[&admin_listener, &data_listener]);
    (broker, admin, data)
}

fn values(streamed: &Streamed) -> Vec<String> {
    let mut records = streamed.records.clone();
    let mut values = Vec::new();
    while !records.is_empty() {
        let batch = SentBatch::split_first(&mut records).unwrap();
        for record in SentRecords::new(&batch.records, batch.base_timestamp).unwrap() {
            values.push(String::from_utf8(record.unwrap().value.to_vec()).unwrap());
        }
    }
    values
}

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
fn hostile_frames_cost_their_connection_only() {
    let dir = TempDir::new().unwrap();
    let (mut broker, admin, data) = start(&dir);
    let is_closed = |port, frame: &[u8]| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let patience = Some(Duration::from_secs(10));
        stream.set_read_timeout(patience).unwrap();
        // The peer may close before it has read everything.
        let _refused = stream.write_all(frame);
        match stream.read(&mut [0; 64]) {
            Ok(read) => read == 0,
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    };
    // The header of a request for the topics' watch, and a list that announces 2^31 - 1 names.
    let list =
        b"\0\0\0\x1e\x03\xeb\0\x13\0\0\0\x01\0\0\0\x05Topic\0\0\0\x09\x7f\xff\xff\xff\0\0\0\0\0";
    let before = broker.resident_kib();
    for port in [admin, data] {
        assert!(is_closed(port, &(-1_i32).to_be_bytes()), "negative length");
        assert!(is_closed(port, &i32::MAX.to_be_bytes()), "huge length");
        assert!(is_closed(port, &[0, 0, 0, 2, 1, 1]), "half a header");
        assert!(is_closed(port, list), "a list too long, or unknown here");
    }
    assert!(broker.resident_kib() < before + (4 << 10));
    assert!(broker.is_running());
    assert_eq!(Fluvio::connect(admin).create("t"), ErrorCode::None);
}

#[test]
fn wrong_lengths_anywhere_in_a_request_cost_its_connection_only() {
    let dir = TempDir::new().unwrap();
    let (mut broker, admin, data) = start(&dir);
    assert_eq!(Fluvio::connect(admin).create("t"), ErrorCode::None);
    let produced = ProducePartition {
        index: 0,
        records: records(&["one", "two"]),
    };
    let produce = Produce {
        acks: -1,
        timeout_ms: 1_000,
        topics: vec![ProduceTopic {
            name: "t".into(),
            partitions: vec![produced],
        }],
        modules: vec![Invocation::default()],
        ..Produce::default()
    };
    let stream = StreamFetch {
        topic: "t".into(),
        bytes_max: 1 << 20,
        modules: vec![Invocation::default()],
        consumer: Some("reader".into()),
        ..StreamFetch::default()
    };
    let typed = |label: &str, body: Bytes| Typed {
        label: label.into(),
        body,
    };
    let list = typed("Topic", encode(&List::default(), ADMIN_VERSION).unwrap());
    let spec = (CreateHead::default(), TopicSpec::default());
    let create = typed("Topic", encode(&spec, ADMIN_VERSION).unwrap());
    let requests = [
        (data, frame((data_key::PRODUCE, DATA_VERSION), 1, &produce)),
        (
            data,
            frame((data_key::STREAM_FETCH, DATA_VERSION), 1, &stream),
        ),
        (admin, frame((admin_key::LIST, ADMIN_VERSION), 1, &list)),
        (admin, frame((admin_key::CREATE, ADMIN_VERSION), 1, &create)),
    ];
    let before = broker.resident_kib();
    for (port, request) in &requests {
        for at in 0..request.len() - 4 {
            for length in [-1_i32, i32::MAX] {
                let mut request = request.clone();
                request[at..at + 4].copy_from_slice(&length.to_be_bytes());
                let mut stream = TcpStream::connect(("127.0.0.1", *port)).unwrap();
                stream
                    .set_read_timeout(Some(Duration::from_secs(10)))
                    .unwrap();
                // The peer may close before it has read everything.
                let _refused = stream.write_all(&request);
                let _closed = stream.shutdown(Shutdown::Write);
                match stream.read_to_end(&mut Vec::new()) {
                    Ok(_) => {}
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
                }
            }
        }
    }
    assert!(broker.resident_kib() < before + (16 << 10));
    assert!(broker.is_running());
    let after = Fluvio::connect(data).produce("t", &["three"]);
    assert_eq!(values(&Fluvio::connect(data).stream("t", after)), ["three"]);
}

#[test]
fn idle_clients_cost_next_to_nothing() {
    let dir = TempDir::new().unwrap();
    let (broker, admin, _) = start(&dir);
    let watch = |label: &str| Typed {
        label: label.into(),
        body: vec![0; 9].into(),
    };
    let open = || {
        let mut client = Fluvio::connect(admin);
        for label in ["SPU", "Partition", "Topic"] {
            client.send((admin_key::WATCH, ADMIN_VERSION), &watch(label));
            client.hear::<Typed>(ADMIN_VERSION).unwrap();
        }
        client
    };
    let _first = open();
    // The HTTP thread builds its routes after the start, which takes memory too.
    crate::metrics::ask(&broker, "GET /livez HTTP/1.0\r\n\r\n");
    let before = broker.resident_kib();
    let clients: Vec<_> = (0..300).map(|_| open()).collect();
    let each = (broker.resident_kib() - before) / 300;
    assert!(each < 24, "{each} KiB for each client");
    let ticks = broker.processor_ticks();
    std::thread::sleep(Duration::from_secs(1));
    assert!(broker.processor_ticks() - ticks <= 2);
    drop(clients);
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

#[test]
fn schema_validation_applies_to_fluvio_clients() {
    let dir = TempDir::new().unwrap();
    let (broker, admin, data) = start(&dir);
    assert_eq!(Fluvio::connect(admin).create("t"), ErrorCode::None);
    let setting = "confluent.value.schema.validation";
    assert_eq!(broker.connect().set((2, "t"), setting, "true"), 0);
    let schema = r#"{"schema":"\"null\""}"#;
    crate::http::send(&broker, "POST /subjects/t-value/versions", schema, &[]).ok();
    let mut fluvio = Fluvio::connect(data);
    let request = produce_request("t", &["text"]);
    let produced: Produced = fluvio.ask((data_key::PRODUCE, DATA_VERSION), &request);
    let error = format!("{:?}", produced.topics[0].partitions[0].error);
    assert!(error.contains("no schema id"), "{error}");
    assert_eq!(fluvio.produce("t", &["\0\0\0\0\x01"]), 0);
}
