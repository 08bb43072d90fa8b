//! Malformed and hostile requests. Each gets a Kafka error code or a closed connection, memory
//! stays bounded and other clients are unaffected.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::harness::{Broker, Client, SOCKET_TIMEOUT, batch, resealed, topic_produce_data};
use bytes::{BufMut, Bytes, BytesMut};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::compression::Compression;
use thalweg_model::random::SplitMix64;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::frame::request_frame;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::{MetadataRequest, ProduceRequest};
use thalweg_wire::{ApiKey, Str};

const CORRUPT_MESSAGE: i16 = 2;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_TIMESTAMP: i16 = 32;
const UNSUPPORTED_COMPRESSION: i16 = 76;
const INVALID_RECORD: i16 = 87;

fn start() -> (tempfile::TempDir, Broker) {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    broker.connect().create_topic("t").unwrap();
    (dir, broker)
}

/// Whether the broker closes the connection without responding.
fn is_closed(port: u16, bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(SOCKET_TIMEOUT)).unwrap();
    // The peer may close before it has read everything.
    let _refused = stream.write_all(bytes);
    match stream.read(&mut [0; 64]) {
        Ok(0) => true,
        Ok(_) => false,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

fn framed(length: i32, body: &[u8]) -> Vec<u8> {
    let mut bytes = length.to_be_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes
}

fn request(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut message = BytesMut::new();
    message.put_i16(key);
    message.put_i16(version);
    message.put_i32(7);
    message.put_i16(-1);
    message.put_slice(body);
    framed(i32::try_from(message.len()).unwrap(), &message)
}

#[test]
fn impossible_frames_close_the_connection() {
    let (_dir, mut broker) = start();
    let port = broker.port;
    assert!(is_closed(port, &framed(-1, b"")), "negative length");
    assert!(is_closed(port, &framed(i32::MAX, b"")), "huge length");
    assert!(is_closed(port, &framed(0, b"")), "no header");
    assert!(is_closed(port, &framed(3, b"abc")), "half a header");
    assert!(is_closed(port, &request(999, 0, b"")), "unknown API");
    assert!(is_closed(port, &request(-1, 0, b"")), "negative API");
    assert!(is_closed(port, &request(3, 99, b"")), "unknown version");
    assert!(
        is_closed(port, &request(0, 2, b"")),
        "produce of a version that is only announced"
    );

    // Metadata v12 with a compact array of 2^31-3 topics: 8 bytes that would allocate 150 GB.
    assert!(
        is_closed(port, &request(3, 12, b"\0\xfe\xff\xff\xff\x07\0\0")),
        "array bomb"
    );
    assert!(
        is_closed(port, &request(3, 1, &i32::MAX.to_be_bytes())),
        "wide array bomb"
    );

    assert!(broker.is_running());
    broker.connect().create_topic("after").unwrap();
}

#[test]
fn unknown_api_versions_version_gets_a_version_zero_response() {
    let (_dir, broker) = start();
    let mut client = broker.connect();
    client.send_raw(&request(18, 99, b"\0")).unwrap();
    let response = client.receive_frame().unwrap();
    assert_eq!(response[..4], 7_i32.to_be_bytes());
    assert_eq!(response[4..6], 35_i16.to_be_bytes(), "UNSUPPORTED_VERSION");
    assert_eq!(
        response[6..10],
        1_i32.to_be_bytes(),
        "one range: this API's"
    );
}

/// Modifies a valid batch and recomputes its checksum.
fn altered(change: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut bytes = BytesMut::from(&batch(&[b"one".to_vec(), b"two".to_vec()], None)[..]);
    change(&mut bytes);
    resealed(bytes)
}

#[test]
fn bad_batches_get_kafkas_codes_and_leave_nothing_behind() {
    let (_dir, broker) = start();
    let mut client = broker.connect();
    let mut code = |records: Bytes| client.produce("t", 0, records).unwrap().0;
    let good = batch(&[b"one".to_vec()], None);
    assert_eq!(code(Bytes::new()), INVALID_RECORD, "no batch");
    assert_eq!(code(good.slice(..40)), CORRUPT_MESSAGE, "half a header");
    assert_eq!(
        code(good.slice(..good.len() - 1)),
        CORRUPT_MESSAGE,
        "cut off"
    );

    let mut flipped = BytesMut::from(&good[..]);
    flipped[70] ^= 1;
    assert_eq!(code(flipped.freeze()), CORRUPT_MESSAGE, "checksum");
    let twice = [&good[..], &good[..]].concat();
    assert_eq!(code(twice.into()), INVALID_RECORD, "two batches");
    assert_eq!(code(altered(|b| b[16] = 1)), INVALID_RECORD, "old format");
    assert_eq!(
        code(altered(|b| b[57..61].fill(0xff))),
        INVALID_RECORD,
        "negative count"
    );
    assert_eq!(
        code(altered(|b| b[57..61].copy_from_slice(&9_i32.to_be_bytes()))),
        INVALID_RECORD
    );
    assert_eq!(
        code(altered(|b| b[23..27].fill(0x7f))),
        INVALID_RECORD,
        "last offset delta"
    );
    assert_eq!(
        code(altered(|b| b[61] = 0x7e)),
        INVALID_RECORD,
        "record longer than the batch"
    );
    assert_eq!(
        code(altered(|b| b[64] = 0x08)),
        INVALID_RECORD,
        "offset delta out of order"
    );
    assert_eq!(
        code(altered(|b| b[22] |= 0x07)),
        UNSUPPORTED_COMPRESSION,
        "no such codec"
    );
    assert_eq!(
        code(altered(|b| b[22] |= 0x20)),
        INVALID_RECORD,
        "control batch"
    );
    assert_eq!(
        code(altered(|b| b[22] |= 0x03)),
        INVALID_RECORD,
        "plain bytes called lz4"
    );
    let future = altered(|b| b[27..35].copy_from_slice(&(1_i64 << 60).to_be_bytes()));
    assert_eq!(code(future), INVALID_TIMESTAMP);
    assert_eq!(code(batch(&[vec![b'x'; 2 << 20]], None)), MESSAGE_TOO_LARGE);

    assert_eq!(code(good), 0);
    assert_eq!(client.read_all("t", 0).unwrap(), [(0, b"one".to_vec())]);
}

#[test]
fn a_decompression_bomb_costs_no_memory() {
    let (_dir, broker) = start();
    let mut client = broker.connect();
    client
        .produce("t", 0, batch(&[b"warm".to_vec()], None))
        .unwrap();

    let before = broker.resident_kib();
    for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
        let bomb = codec
            .compress(&vec![0; 64 << 20], Default::default())
            .unwrap();
        assert!(bomb.len() < 900_000, "it passes the limit for batches");
        let records = altered(|b| {
            b.truncate(61);
            b[22] |= u8::try_from(codec.id()).unwrap();
            b.put_slice(&bomb);
        });
        assert_eq!(
            client.produce("t", 0, records).unwrap().0,
            INVALID_RECORD,
            "{codec:?}"
        );
    }

    let grown = broker.resident_kib().saturating_sub(before);
    assert!(grown < 24 << 10, "{grown} KiB more for three bombs");
}

/// These records are well-formed; only their size is unusual.
#[test]
fn a_large_record_that_compresses_well_is_taken_up_to_its_limit() {
    let (_dir, broker) = start();
    let mut client = broker.connect();
    let compressed = |codec, value_bytes| {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: codec,
            ..BatchOptions::default()
        });
        for _ in 0..2 {
            builder.push(&NewRecord {
                timestamp: Timestamp::NONE,
                key: None,
                value: Some(&vec![0; value_bytes]),
                headers: &[],
            });
        }
        let batch = builder.finish().unwrap();
        let stored = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
        stored.bytes().clone()
    };

    let mut send = |records| client.produce("t", 0, records).unwrap().0;
    assert_eq!(send(batch(&[b"warm".to_vec()], None)), 0);
    let before = broker.resident_kib();
    for codec in [Compression::Gzip, Compression::Lz4, Compression::Zstd] {
        assert_eq!(send(compressed(codec, 70 << 20)), 0, "{codec:?}");
    }
    let grown = broker.resident_kib().saturating_sub(before);
    assert!(grown < 24 << 10, "{grown} KiB more for three batches");
    let limit = "max.decompressed.message.bytes";
    assert_eq!(broker.connect().set_config(2, "t", limit, "1000"), 0);
    assert_eq!(send(compressed(Compression::Zstd, 1_000)), INVALID_RECORD);
    assert_eq!(
        send(compressed(Compression::Zstd, 900)),
        0,
        "each is small enough"
    );
    assert_eq!(
        send(compressed(Compression::None, 1_000)),
        0,
        "it is not compressed"
    );
}

#[test]
fn announced_bytes_are_not_allocated() {
    let (_dir, broker) = start();
    let before = broker.resident_kib();
    let connections: Vec<_> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(("127.0.0.1", broker.port)).unwrap();
            stream
                .write_all(&framed(100 << 20, &vec![0; 64 << 10]))
                .unwrap();
            stream
        })
        .collect();

    let mut client = broker.connect();
    for _ in 0..50 {
        assert_eq!(
            client
                .produce("t", 0, batch(&[b"x".to_vec()], None))
                .unwrap()
                .0,
            0
        );
    }

    let grown = broker.resident_kib().saturating_sub(before);
    // Twice the bytes received and 64 KiB for each connection.
    let allowed = 200 * (2 * 64 + 64);
    assert!(
        grown < allowed,
        "{grown} KiB for 200 x 64 KiB received, {allowed} allowed"
    );
    drop(connections);
}

#[test]
fn a_batch_does_not_hold_the_rest_of_its_request() {
    let (_dir, broker) = start();
    let mut client = broker.connect();
    let kept = batch(&[vec![b'k'; 17 << 10]], None);
    let refused = batch(&[vec![b'r'; 1 << 20]], None);
    let before = broker.resident_kib();

    for _ in 0..200 {
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![
                topic_produce_data("t", 0, kept.clone()),
                topic_produce_data("not there", 0, refused.clone()),
            ],
            ..ProduceRequest::default()
        };
        client.call(&request, 9).unwrap();
    }

    let grown = broker.resident_kib().saturating_sub(before);
    assert!(grown < 64 << 10, "{grown} KiB more for 3.4 MiB of records");
}

#[test]
fn mutated_requests_never_stop_the_broker() {
    let (_dir, mut broker) = start();
    let header = |key: ApiKey, version| RequestHeader {
        key,
        version,
        correlation_id: 1,
        client_id: Some(Str::from("mutant")),
    };
    let metadata =
        request_frame(&MetadataRequest::default(), &header(ApiKey::Metadata, 12)).unwrap();
    let mut rng = SplitMix64(11);

    for _ in 0..400 {
        let mut bytes = metadata.to_vec();
        bytes.extend((0..rng.below(60)).map(|_| u8::try_from(rng.below(256)).unwrap()));
        let length = i32::try_from(bytes.len() - 4).unwrap();
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        let keys = ApiKey::ALL;
        let key = keys[usize::try_from(rng.below(u64::try_from(keys.len()).unwrap())).unwrap()];
        let spec = key.spec();
        let span = u64::try_from(spec.max_version - spec.min_version + 1).unwrap();
        let version = spec.min_version + i16::try_from(rng.below(span)).unwrap();
        bytes[4..6].copy_from_slice(&key.code().to_be_bytes());
        bytes[6..8].copy_from_slice(&version.to_be_bytes());

        for _ in 0..rng.below(6) {
            let at =
                12 + usize::try_from(rng.below(u64::try_from(bytes.len() - 12).unwrap())).unwrap();
            bytes[at] = u8::try_from(rng.below(256)).unwrap();
        }

        let mut stream = TcpStream::connect(("127.0.0.1", broker.port)).unwrap();
        // The broker must keep running, whatever happens to this connection.
        let _closed = stream.write_all(&bytes);
    }

    assert!(broker.is_running());
    let mut client = Client::connect(broker.port).unwrap();
    assert_eq!(
        client
            .produce("t", 0, batch(&[b"x".to_vec()], None))
            .unwrap()
            .0,
        0
    );
}
