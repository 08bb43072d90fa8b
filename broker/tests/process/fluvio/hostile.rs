//! Malformed requests and idle connections on the Fluvio listeners.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_wire::fluvio::admin::{CreateHead, List, Typed};
use thalweg_wire::fluvio::api::{admin_key, data_key};
use thalweg_wire::fluvio::data::{
    Invocation, Produce, ProducePartition, ProduceTopic, StreamFetch,
};
use thalweg_wire::fluvio::objects::TopicSpec;
use thalweg_wire::fluvio::{ErrorCode, encode};

use super::{ADMIN_VERSION, DATA_VERSION, Fluvio, frame, records, start, values};
use crate::harness::{SOCKET_TIMEOUT, eventually};

#[test]
fn hostile_frames_close_only_their_connection() {
    let dir = TempDir::new().unwrap();
    let (mut broker, admin, data) = start(&dir);
    let is_closed = |port, frame: &[u8]| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(SOCKET_TIMEOUT)).unwrap();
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
    let mut before = 0;
    assert!(eventually(|| {
        std::thread::sleep(Duration::from_millis(100));
        std::mem::replace(&mut before, broker.resident_kib()) == before
    }));

    for port in [admin, data] {
        assert!(is_closed(port, &(-1_i32).to_be_bytes()), "negative length");
        assert!(is_closed(port, &i32::MAX.to_be_bytes()), "huge length");
        assert!(is_closed(port, &[0, 0, 0, 2, 1, 1]), "half a header");
        assert!(is_closed(port, list), "a list too long, or unknown here");
    }

    assert!(broker.resident_kib() < before + (4 << 10));
    assert!(broker.is_running());
    assert_eq!(Fluvio::connect(admin).create_topic("t"), ErrorCode::None);
}

#[test]
fn wrong_lengths_anywhere_in_a_request_close_only_its_connection() {
    let dir = TempDir::new().unwrap();
    let (mut broker, admin, data) = start(&dir);
    assert_eq!(Fluvio::connect(admin).create_topic("t"), ErrorCode::None);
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
        (data, frame(data_key::PRODUCE, DATA_VERSION, 1, &produce)),
        (
            data,
            frame(data_key::STREAM_FETCH, DATA_VERSION, 1, &stream),
        ),
        (admin, frame(admin_key::LIST, ADMIN_VERSION, 1, &list)),
        (admin, frame(admin_key::CREATE, ADMIN_VERSION, 1, &create)),
    ];

    let before = broker.resident_kib();
    for (port, request) in &requests {
        for at in 0..request.len() - 4 {
            for length in [-1_i32, i32::MAX] {
                let mut request = request.clone();
                request[at..at + 4].copy_from_slice(&length.to_be_bytes());
                let mut stream = TcpStream::connect(("127.0.0.1", *port)).unwrap();
                stream.set_read_timeout(Some(SOCKET_TIMEOUT)).unwrap();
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
            client.send(admin_key::WATCH, ADMIN_VERSION, &watch(label));
            client.receive_response::<Typed>(ADMIN_VERSION).unwrap();
        }
        client
    };

    // One-time costs of the first clients, such as paging in the program, are not measured.
    let _first: Vec<_> = (0..20).map(|_| open()).collect();
    // The HTTP thread builds its routes after the start, which takes memory too.
    crate::metrics::http_request(&broker, "GET /livez HTTP/1.0\r\n\r\n");

    let before = broker.resident_kib();
    let clients: Vec<_> = (0..300).map(|_| open()).collect();
    let each = (broker.resident_kib() - before) / 300;
    assert!(each < 24, "{each} KiB for each client");
    let ticks = broker.cpu_ticks();
    std::thread::sleep(Duration::from_secs(1));
    assert!(broker.cpu_ticks() - ticks <= 2);
    drop(clients);
}
