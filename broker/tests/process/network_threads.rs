//! Network threads: a connection behaves the same on one of them as on the shard thread.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rustls::{ClientConnection, StreamOwned};
use tempfile::TempDir;
use thalweg_credentials::keystore;
use thalweg_credentials::tls::{self, ServerVerification};
use thalweg_model::batch::{BatchBuilder, BatchOptions, HEADER_BYTES, NewRecord};
use thalweg_model::compression::Compression;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::messages::{ApiVersionsRequest, ProduceRequest};

use crate::certificates::{borrowed, file, presenting};
use crate::commands::run_failing;
use crate::harness::{
    Broker, SOCKET_TIMEOUT, THREADS, batch, eventually, next_port, produce_request, resealed,
};
use crate::metrics::MetricsPage;
use crate::secure;
use crate::slow::{connect, fetch_all, fetch_all_within, frame, is_closed};
use crate::validation::create;

fn start(threads: usize, settings: &[&str]) -> (TempDir, Broker) {
    let dir = tempfile::tempdir().unwrap();
    let threads = format!("{THREADS}={threads}");
    let broker = Broker::start_with(dir.path(), &[&[&*threads], settings].concat());
    assert_eq!(create(&mut broker.connect(), "t", &[]), 0);
    (dir, broker)
}

fn skip_response(stream: &mut impl Read) {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut body = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
    stream.read_exact(&mut body).unwrap();
}

/// A connection that has fetched, which moves it to a network thread if there are any.
fn fetching_connection(broker: &Broker) -> TcpStream {
    let mut stream = connect(broker);
    stream.write_all(&fetch_all()).unwrap();
    skip_response(&mut stream);
    stream
}

fn connections(broker: &Broker) -> [u64; 3] {
    let page = MetricsPage::scrape(broker);
    [0, 1, 2].map(|at| {
        page.count(&format!(
            "thalweg_network_thread_connections{{thread=\"net-{at}\"}}"
        ))
    })
}

#[test]
fn connections_that_move_records_are_spread_over_the_threads() {
    let (_dir, broker) = start(3, &[]);
    // Clients open a connection for metadata before each one for records.
    let clients = [(); 6].map(|()| {
        let mut other = broker.connect();
        other.create_topic("t").unwrap();
        (other, fetching_connection(&broker))
    });
    assert!(eventually(|| connections(&broker) == [2; 3]));

    let received = || MetricsPage::scrape(&broker).count("thalweg_network_received_bytes_total");
    let before = received();
    let request = frame(&ApiVersionsRequest::default(), 0);
    for (_, mut stream) in clients {
        stream.write_all(&request).unwrap();
        skip_response(&mut stream);
    }
    assert_eq!(
        received() - before,
        6 * u64::try_from(request.len()).unwrap()
    );
    assert!(eventually(|| connections(&broker) == [0; 3]));
    assert!(eventually(|| MetricsPage::scrape(&broker)
        .count("thalweg_connections")
        == 0));
    let page = MetricsPage::scrape(&broker);
    assert!((0.0..=1.0).contains(&page.get("thalweg_shard_utilization_ratio")));
    assert!(page.get("thalweg_thread_cpu_seconds_total{thread=\"shard\"}") > 0.0);
}

#[test]
fn an_invalid_thread_count_stops_the_start() {
    let dir = tempfile::tempdir().unwrap();
    for count in ["-1", "257", "many"] {
        let setting = format!("{THREADS}={count}");
        let Err(log) = Broker::start_on(dir.path(), next_port(), &[&setting]) else {
            panic!("{setting} was accepted");
        };
        assert!(log.contains("use auto or a number from 0 to 256"), "{log}");
    }
}

/// A timestamp, whether there is a key, and the size of the value.
type Record = (i64, bool, usize);

fn build_batch(codec: Compression, records: &[Record]) -> BytesMut {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: codec,
        ..BatchOptions::default()
    });
    for &(timestamp, has_key, size) in records {
        builder.push(&NewRecord {
            timestamp: Timestamp(timestamp),
            key: has_key.then_some(b"k"),
            value: Some(&vec![b'v'; size]),
            headers: &[],
        });
    }
    let stored = builder
        .finish()
        .unwrap()
        .assign(Offset::ZERO, LeaderEpoch::ZERO);
    BytesMut::from(&stored.bytes()[..])
}

/// Good and bad batches. Their faults are in the middle, where the header does not show them.
fn samples(codec: Compression) -> Vec<Bytes> {
    const YEAR_2020: i64 = 1_600_000_000_000;
    let good = (YEAR_2020, true, 10);
    let around = |middle| build_batch(codec, &[good, middle, good]);
    let mut flipped = around(good);
    flipped[HEADER_BYTES + 3] ^= 1;
    let mut garbage = around(good);
    garbage[HEADER_BYTES..].fill(0xff);
    // The header's newest timestamp is too old.
    let mut understated = around((YEAR_2020 + 5, true, 10));
    understated[35..43].copy_from_slice(&YEAR_2020.to_be_bytes());
    let middles = [
        good,
        (YEAR_2020, false, 10),
        (1_000, true, 10),
        (10 * YEAR_2020, true, 10),
        (-1, true, 10),
        (YEAR_2020, true, 5_000),
    ];
    let mut all = middles.map(|middle| around(middle).freeze()).to_vec();
    all.extend([flipped.freeze(), resealed(garbage), resealed(understated)]);
    all
}

/// Produces the samples on one connection while the topic's configs change. Returns each response
/// and the stored bytes.
fn verdicts(threads: usize) -> (Vec<String>, Bytes) {
    let (_dir, broker) = start(
        threads,
        &["log.cleaner.enable=false", "log.retention.ms=-1"],
    );
    let (mut client, mut admin) = (broker.connect(), broker.connect());
    let mut verdicts = Vec::new();
    for (key, value) in [
        ("retention.ms", "-1"),
        ("record.validation", "header"),
        ("cleanup.policy", "compact"),
        ("record.validation", "full"),
        ("message.timestamp.before.max.ms", "1000000000000"),
        ("compression.type", "lz4"),
        ("max.message.bytes", "1000"),
    ] {
        assert_eq!(admin.set_config(2, "t", key, value), 0, "{key}");
        for codec in [Compression::Zstd, Compression::None] {
            for sample in samples(codec) {
                let response = client.call(&produce_request("t", 0, sample), 9).unwrap();
                verdicts.push(format!("{:?}", response.responses));
            }
        }
    }

    let mut fetched = client.fetch("t", 0, 0).unwrap();
    let stored = fetched.responses[0].partitions[0].records.take().unwrap();
    (verdicts, stored)
}

#[test]
fn inspection_on_a_network_thread_changes_no_result() {
    let (inline, stored_inline) = verdicts(0);
    let (threaded, stored) = verdicts(3);
    for code in [0, 2, 10, 32, 87] {
        let code = format!("error_code: {code},");
        assert!(inline.iter().any(|it| it.contains(&code)), "{code}");
    }
    for (at, (threaded, inline)) in threaded.iter().zip(&inline).enumerate() {
        assert_eq!(threaded, inline, "request {at}");
    }
    assert!(stored == stored_inline && !stored.is_empty());
}

#[test]
fn requests_sent_before_eof_are_all_applied_in_order() {
    let (_dir, broker) = start(3, &[]);
    let value = |n: usize| format!("{n:1000}").into_bytes();
    let mut stream = connect(&broker);
    let requests = (0..2_000).flat_map(|n| unacknowledged(batch(&[value(n)], None)));
    stream.write_all(&requests.collect::<Vec<_>>()).unwrap();
    stream
        .write_all(&frame(&ApiVersionsRequest::default(), 0))
        .unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    skip_response(&mut stream);
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    let mut client = broker.connect();
    assert!(eventually(|| client
        .read_from("t", 0, 1_999)
        .is_ok_and(|last| last.len() == 1)));
    let values = client.read_all("t", 0).unwrap().into_iter();
    assert!(values.map(|(_, value)| value).eq((0..2_000).map(value)));
}

fn unacknowledged(records: Bytes) -> Vec<u8> {
    let request = ProduceRequest {
        acks: 0,
        ..produce_request("t", 0, records)
    };
    frame(&request, 9)
}

/// Waits for the earlier requests of the connection, which must still be open.
fn await_applied(stream: &mut TcpStream) {
    let request = frame(&ApiVersionsRequest::default(), 0);
    stream.write_all(&request).unwrap();
    skip_response(stream);
}

fn next_offset(broker: &Broker) -> i64 {
    let (code, offset) = broker
        .connect()
        .produce("t", 0, batch(&[Vec::new()], None))
        .unwrap();
    assert_eq!(code, 0);
    offset
}

#[test]
fn requests_that_complete_together_wait_for_the_disk() {
    let request = unacknowledged(batch(&[vec![7; 8 << 20]], None));
    let (head, last) = request.split_at(request.len() - 1);
    for threads in [0, 3] {
        let (_dir, broker) = start(threads, &["message.max.bytes=10000000"]);
        let mut streams = [(); 20].map(|()| fetching_connection(&broker));
        for part in [head, last] {
            streams
                .iter_mut()
                .for_each(|it| it.write_all(part).unwrap());
        }
        streams.iter_mut().for_each(await_applied);
        assert_eq!(next_offset(&broker), 20, "{threads} threads");
    }
}

#[test]
fn a_huge_request_that_is_still_arriving_delays_no_other_producer() {
    let request = unacknowledged(batch(&[vec![7; 60 << 20]], None));
    for threads in [0, 1] {
        let (_dir, broker) = start(threads, &["message.max.bytes=100000000"]);
        let mut huge = fetching_connection(&broker);
        let (head, last) = request.split_at(request.len() - 1);
        let mut others = 0;
        for part in head.chunks(8 << 20) {
            huge.write_all(part).unwrap();
            assert_eq!(next_offset(&broker), others);
            others += 1;
        }
        huge.write_all(last).unwrap();
        await_applied(&mut huge);
        assert_eq!(next_offset(&broker), others + 1, "{threads} threads");
    }
}

#[test]
fn requests_that_take_several_turns_to_inspect_are_all_applied() {
    let (_dir, broker) = start(1, &["log.retention.ms=-1"]);
    let request = unacknowledged(build_batch(Compression::Zstd, &[(1, true, 900_000); 8]).freeze());
    let mut stream = fetching_connection(&broker);
    // The thread inspects a topic once the connection has written to it.
    stream.write_all(&request).unwrap();
    await_applied(&mut stream);
    stream.write_all(&request.repeat(99)).unwrap();
    stream
        .write_all(&frame(&ApiVersionsRequest::default(), 0))
        .unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    skip_response(&mut stream);
    assert_eq!(next_offset(&broker), 800);
}

#[test]
fn the_thread_count_cannot_be_changed_at_run_time() {
    let (_dir, broker) = start(3, &[]);
    assert!(broker.log().contains("using 3 network threads"));
    let setting = format!("{THREADS}=1");
    let error = run_failing(&broker, &["config", "set", "broker", "1", &setting]);
    assert!(
        error.contains("cannot be changed while the broker runs"),
        "{error}"
    );
}

#[test]
fn timeouts_and_limits_hold_on_a_network_thread() {
    let (_dir, broker) = start(3, &["connections.max.idle.ms=1500"]);
    let mut streams = [
        &[][..],
        &[0, 0],
        &i32::MAX.to_be_bytes(),
        &[0xff; 4],
        &[0; 4096],
    ]
    .map(|bytes| {
        let mut stream = fetching_connection(&broker);
        stream.write_all(bytes).unwrap();
        stream
    });

    assert!(eventually(|| streams.iter_mut().all(is_closed)));
    for cause in [
        "timed out receiving a request after 2 bytes",
        "announces 2147483647 bytes",
        "announces -1 bytes",
        "malformed request header",
    ] {
        assert!(
            eventually(|| broker.log().contains(cause)),
            "{cause}: {}",
            broker.log()
        );
    }
    assert!(
        MetricsPage::scrape(&broker).count("thalweg_connections_ended_total{reason=\"idle\"}") >= 1
    );
}

#[test]
fn large_requests_that_fill_the_budget_together_all_complete_within_it() {
    const MIB: u64 = 1 << 20;
    let request = frame(&produce_request("t", 0, vec![0; 70 << 20].into()), 9);
    let (head, rest) = request.split_at(60 << 20);
    for threads in [0, 3] {
        let (_dir, broker) = start(threads, &[]);
        let held = || MetricsPage::scrape(&broker).count("thalweg_large_requests_bytes");
        let mut streams = [(); 7].map(|()| fetching_connection(&broker));
        let is_full = std::sync::OnceLock::new();
        thread::scope(|scope| {
            for stream in &mut streams {
                scope.spawn(|| {
                    stream.write_all(head).unwrap();
                    is_full.wait();
                    stream.write_all(rest).unwrap();
                    skip_response(stream);
                });
            }
            let has_filled = eventually(|| held() >= 256 * MIB);
            let peak = (0..20).map(|_| held()).max().unwrap();
            is_full.set(()).unwrap();
            assert!(has_filled);
            assert!(
                peak < 360 * MIB,
                "{peak} bytes of 420 MiB with {threads} threads"
            );
        });
        // The connections are still open.
        assert!(eventually(|| held() == 0), "{} bytes", held());
    }
}

#[test]
fn queued_complete_requests_stay_within_the_memory_budget() {
    // It waits for the Fetch before it.
    let mut request = frame(&ApiVersionsRequest::default(), 0);
    request.resize(4 + (90 << 20), 0);
    request[..4].copy_from_slice(&(90_i32 << 20).to_be_bytes());
    for threads in [0, 3] {
        let (_dir, broker) = start(threads, &[]);
        let mut streams = [(); 4].map(|()| fetching_connection(&broker));
        for stream in &mut streams {
            stream.write_all(&fetch_all_within(600_000)).unwrap();
        }
        let [waiting @ .., last] = &mut streams;
        for stream in waiting {
            stream.write_all(&request).unwrap();
        }
        let held = || MetricsPage::scrape(&broker).count("thalweg_large_requests_bytes") >> 20;
        assert!(eventually(|| held() == 269), "{} MiB", held());

        last.set_write_timeout(Some(Duration::from_millis(100)))
            .unwrap();
        let mut rest = &request[..];
        while let Ok(written @ 1..) = last.write(rest) {
            rest = &rest[written..];
        }
        assert!(
            !rest.is_empty() && held() < 300,
            "{} MiB with {threads} threads",
            held()
        );

        let record = produce_request("t", 0, batch(&[b"v".to_vec()], None));
        broker.connect().call(&record, 9).unwrap();
        last.set_write_timeout(Some(SOCKET_TIMEOUT)).unwrap();
        last.write_all(rest).unwrap();
        assert!(eventually(|| held() == 0), "{} MiB", held());
    }
}

#[test]
fn close_notify_is_returned_while_the_socket_stays_open() {
    let dir = tempfile::tempdir().unwrap();
    let (_broker, address) = secure::start(dir.path(), "SSL", &borrowed(&presenting("server")));
    let trusted = keystore::trusted(&std::fs::read(file("ca.pem")).unwrap(), None).unwrap();
    let config = tls::client(
        ServerVerification {
            trusted,
            by_name: true,
        },
        None,
    )
    .unwrap();

    let versions = frame(&ApiVersionsRequest::default(), 0);
    // Fetch moves the connection to a network thread.
    for first in [&versions, &fetch_all()] {
        for last_requests in [0, 1, 2_000] {
            let socket = TcpStream::connect(&address).unwrap();
            socket.set_read_timeout(Some(SOCKET_TIMEOUT)).unwrap();
            let session = ClientConnection::new(config.clone(), "localhost".try_into().unwrap());
            let mut stream = StreamOwned::new(session.unwrap(), socket);
            stream.write_all(first).unwrap();
            skip_response(&mut stream);
            // They leave in one write with close_notify.
            stream
                .conn
                .writer()
                .write_all(&versions.repeat(last_requests))
                .unwrap();
            stream.conn.send_close_notify();
            for _ in 0..last_requests {
                skip_response(&mut stream);
            }
            assert_eq!(
                stream.read(&mut [0]).unwrap(),
                0,
                "after {last_requests} requests"
            );
        }
    }
}

#[test]
fn busy_client_does_not_starve_others() {
    let (_dir, broker) = start(3, &[]);
    let request = frame(&ApiVersionsRequest::default(), 0);
    let many = request.repeat(10_000);
    for mut busy in [connect(&broker), fetching_connection(&broker)] {
        let (mut other, control) = (connect(&broker), busy.try_clone().unwrap());
        thread::scope(|scope| {
            scope.spawn(|| while (&control).write_all(&many).is_ok() {});
            skip_response(&mut busy);
            scope.spawn(|| std::io::copy(&mut busy, &mut std::io::sink()));
            let received = other
                .write_all(&request)
                .and_then(|()| other.read(&mut [0]));
            control.shutdown(Shutdown::Both).unwrap();
            assert_eq!(received.unwrap(), 1);
        });
    }
}

#[test]
fn thread_count_is_bounded_only_by_the_hard_file_limit() {
    let dir = tempfile::tempdir().unwrap();
    let start = |limit| {
        let line = format!("ulimit {limit}; set -- \"$@\" --override {THREADS}=40");
        Broker::start_limited(dir.path(), next_port(), &line)
    };
    let log = start("-n 256").err().unwrap();
    assert!(log.contains("allows 16 threads, not 40"), "{log}");
    let broker = start("-Sn 128").unwrap();
    let last = "thalweg_network_thread_connections{thread=\"net-39\"}";
    assert_eq!(MetricsPage::scrape(&broker).count(last), 0);
}
