//! Clients that are slow, silent or never read. Each uses little memory, is disconnected in time
//! and does not disturb other clients.
//!
//! `THALWEG_IDLE_CONNECTIONS` sets the number of idle connections (default 2,000), and
//! `THALWEG_SLOW_PAIRS` how often a client produces with and then without slow clients (default 1).
//! `cargo xtask bench node/slow-clients` measures that client's latency.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_wire::frame::request_frame;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::{ApiVersionsRequest, FetchRequest};
use thalweg_wire::{Request, Str};

use crate::harness::{
    Broker, Client, SOCKET_TIMEOUT, batch, env_number, eventually, eventually_within,
};

/// A directory in memory if possible, so that the disk does not affect measurements.
fn quick_dir() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .unwrap()
}

pub(crate) fn connect(broker: &Broker) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", broker.port)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(SOCKET_TIMEOUT)).unwrap();
    stream
}

pub(crate) fn frame<R: Request>(request: &R, version: i16) -> Vec<u8> {
    let header = RequestHeader {
        key: R::KEY,
        version,
        correlation_id: 1,
        client_id: Some(Str::from("slow")),
    };
    request_frame(request, &header).unwrap().to_vec()
}

/// A fetch of everything that topic `t` has.
pub(crate) fn fetch_all() -> Vec<u8> {
    fetch_all_within(0)
}

/// As [`fetch_all`], but waits for the first record.
pub(crate) fn fetch_all_within(max_wait_ms: i32) -> Vec<u8> {
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 64 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: Str::from("t"),
            partitions: vec![FetchPartition {
                partition: 0,
                current_leader_epoch: -1,
                partition_max_bytes: 64 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    frame(&request, 11)
}

/// Whether the broker has closed the connection. Discards any pending data.
pub(crate) fn is_closed(stream: &mut TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let closed = loop {
        match stream.read(&mut [0; 4096]) {
            Ok(0) => break true,
            Ok(_) => {}
            Err(error) => break error.kind() != ErrorKind::WouldBlock,
        }
    };
    stream.set_nonblocking(false).unwrap();
    closed
}

fn raise_descriptor_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    setrlimit(Resource::Nofile, raised).unwrap();
    limit
        .maximum
        .map_or(usize::MAX, |max| usize::try_from(max).unwrap())
}

#[test]
fn every_request_of_a_burst_gets_a_response() {
    let dir = quick_dir();
    let broker = Broker::start(dir.path());
    let one = frame(&ApiVersionsRequest::default(), 0);
    let mut stream = connect(&broker);
    stream.write_all(&one.repeat(1000)).unwrap();
    for n in 0..1000 {
        let mut length = [0; 4];
        let read = stream.read_exact(&mut length);
        assert!(read.is_ok(), "response {n}: {read:?}");
        let mut body = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        stream.read_exact(&mut body).unwrap();
    }
}

#[test]
fn incomplete_request_times_out_and_closes_its_connection() {
    let dir = quick_dir();
    let broker = Broker::start_with(dir.path(), &["connections.max.idle.ms=1500"]);
    let start = Instant::now();
    let (mut dripping, mut silent) = (connect(&broker), connect(&broker));
    silent.write_all(&[0, 0]).unwrap();
    dripping.write_all(&1000_i32.to_be_bytes()).unwrap();
    let closed = eventually(|| {
        // This connection keeps sending bytes, so it is never idle.
        dripping.write_all(&[0]).is_err() || is_closed(&mut dripping)
    });
    assert!(closed);
    assert!(start.elapsed() > Duration::from_secs(1), "not at once");
    assert!(eventually(|| is_closed(&mut silent)));
    let is_logged = eventually(|| broker.log().contains("timed out receiving a request"));
    assert!(is_logged, "{}", broker.log());
    broker.connect().create_topic("after").unwrap();
}

#[test]
fn unread_responses_use_little_memory_and_close_the_connection() {
    let dir = quick_dir();
    let broker = Broker::start_with(
        dir.path(),
        &["num.partitions=1", "connections.max.idle.ms=3000"],
    );
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    for _ in 0..16 {
        let values = vec![vec![b'x'; 10 << 10]; 90];
        assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }

    let before = broker.resident_kib();
    // Each connection requests 14 MiB 100 times and reads nothing.
    let requests = fetch_all().repeat(100);
    let mut non_reading: Vec<_> = (0..100)
        .map(|_| {
            let mut stream = connect(&broker);
            stream.write_all(&requests).unwrap();
            stream
        })
        .collect();

    // The first connection may have been idle for too long.
    let mut client = broker.connect();
    for _ in 0..50 {
        let values = [vec![b'y'; 100]];
        assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }

    let grown = broker.resident_kib().saturating_sub(before);
    let received = u64::try_from(requests.len() >> 10).unwrap();
    let allowed = 100 * (2 * received + 64);
    assert!(grown < allowed, "{grown} KiB of {allowed} allowed");
    let timeouts = || broker.log().matches("the client reads too slowly").count();
    let is_logged = eventually(|| timeouts() == non_reading.len());
    assert!(is_logged, "{}", broker.log());
    // A socket needs several polls to receive what the kernel has queued, so each poll reads all.
    assert!(eventually(|| {
        non_reading.retain_mut(|stream| !is_closed(stream));
        non_reading.is_empty()
    }));
}

#[test]
fn small_batches_do_not_keep_large_buffers() {
    let dir = quick_dir();
    let broker = Broker::start_with(dir.path(), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let small = batch(&[vec![b'x'; 10]], None);
    let grow = |client: &mut Client| {
        for _ in 0..3000 {
            assert_eq!(client.produce("t", 0, small.clone()).unwrap().0, 0);
        }
    };
    grow(&mut client);
    let before = broker.resident_kib();
    grow(&mut client);
    let grown = broker.resident_kib().saturating_sub(before);
    // Each batch takes 80 bytes, plus its index entry.
    assert!(grown < 3000, "{grown} KiB more for 3,000 batches");
}

#[test]
fn idle_connections_are_small() {
    let limit = raise_descriptor_limit();
    let count = usize::try_from(env_number("THALWEG_IDLE_CONNECTIONS", 2000)).unwrap();
    let count = count.min(limit.saturating_sub(1000));
    let dir = quick_dir();
    let broker = Broker::start(dir.path());
    let request = frame(&ApiVersionsRequest::default(), 0);
    let empty = broker.resident_kib();
    let idle: Vec<_> = (0..count)
        .map(|_| {
            let mut stream = connect(&broker);
            stream.write_all(&request).unwrap();
            assert!(stream.read(&mut [0; 4096]).unwrap() > 4);
            stream
        })
        .collect();

    let resident = broker.resident_kib();
    println!("{count} idle connections: {resident} KiB resident, {empty} KiB without");
    let of_ten_thousand = empty + (resident - empty) * 10_000 / u64::try_from(count).unwrap();
    assert!(of_ten_thousand < 200 * 1024, "{of_ten_thousand} KiB");
    drop(idle);
}

/// 1,000 connections that are idle, stalled in a request, trickling bytes or not reading.
struct SlowClients {
    dripping: Vec<TcpStream>,
    _others: Vec<TcpStream>,
}

impl SlowClients {
    fn open(broker: &Broker) -> Self {
        let stalled = || {
            let mut stream = connect(broker);
            stream.write_all(&100_000_i32.to_be_bytes()).unwrap();
            stream
        };
        let non_reading = || {
            let mut stream = connect(broker);
            stream.write_all(&fetch_all().repeat(20)).unwrap();
            stream
        };
        let mut others: Vec<_> = (0..250).map(|_| connect(broker)).collect();
        others.extend((0..250).map(|_| stalled()));
        others.extend((0..250).map(|_| non_reading()));
        Self {
            dripping: (0..250).map(|_| stalled()).collect(),
            _others: others,
        }
    }
}

/// Waits until the broker uses no CPU time for a while.
fn await_idle(broker: &Broker) -> bool {
    // Filling the buffers of all sockets takes seconds of CPU time.
    eventually_within(Duration::from_secs(300), || {
        let ticks = broker.cpu_ticks();
        thread::sleep(Duration::from_millis(200));
        broker.cpu_ticks() == ticks
    })
}

#[test]
fn slow_clients_do_not_disturb_another() {
    raise_descriptor_limit();
    let dir = quick_dir();
    let broker = Broker::start_with(dir.path(), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    client.create_topic("other").unwrap();
    let values = vec![vec![b'x'; 10 << 10]; 90];
    assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);

    let records = batch(&[vec![b'x'; 1000]], None);
    let mut offset = 0;
    let mut produce = || {
        let produced = client.produce("other", 0, records.clone());
        assert_eq!(produced.unwrap(), (0, offset));
        offset += 1;
    };
    for _ in 0..env_number("THALWEG_SLOW_PAIRS", 1) {
        let mut slow_clients = SlowClients::open(&broker);
        assert!(
            await_idle(&broker),
            "slow clients cost nothing while they wait"
        );
        for stream in &mut slow_clients.dripping {
            stream.write_all(&[0]).unwrap();
            produce();
        }
        assert!(
            !slow_clients.dripping.iter_mut().any(is_closed),
            "the producer is served before the slow clients time out"
        );
        drop(slow_clients);
        produce();
    }
}
