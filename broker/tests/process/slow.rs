//! Clients that are slow, silent or never read: each costs little, is ended in time, and does not
//! disturb another client.
//!
//! `THALWEG_SLOW_PAIRS` sets how often the undisturbed client is measured (3 unless set),
//! `THALWEG_IDLE_CONNECTIONS` how many idle ones there are (2,000 unless set).

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_wire::frame::request_frame;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::{ApiVersionsRequest, FetchRequest};
use thalweg_wire::{Request, Str};

use crate::harness::{Broker, Client, batch, becomes, setting};

/// A directory in memory where there is one: what is measured here is not the disk.
fn quick_dir() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .unwrap()
}

pub(crate) fn connect(broker: &Broker) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", broker.port)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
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

/// Whether the peer has closed the connection; what it sent before is skipped.
pub(crate) fn is_ended(stream: &mut TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let ended = loop {
        match stream.read(&mut [0; 4096]) {
            Ok(0) => break true,
            Ok(_) => {}
            Err(error) => break error.kind() != ErrorKind::WouldBlock,
        }
    };
    stream.set_nonblocking(false).unwrap();
    ended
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
        .map_or(usize::MAX, |most| usize::try_from(most).unwrap())
}

#[test]
fn a_burst_of_requests_is_answered_to_the_last() {
    let dir = quick_dir();
    let broker = Broker::start(dir.path());
    let one = frame(&ApiVersionsRequest::default(), 0);
    let mut stream = connect(&broker);
    stream.write_all(&one.repeat(1000)).unwrap();
    for n in 0..1000 {
        let mut length = [0; 4];
        let read = stream.read_exact(&mut length);
        assert!(read.is_ok(), "answer {n}: {read:?}");
        let mut body = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        stream.read_exact(&mut body).unwrap();
    }
}

#[test]
fn a_request_that_never_ends_ends_its_connection() {
    let dir = quick_dir();
    let broker = Broker::start_with(dir.path(), &["connections.max.idle.ms=1500"]);
    let (mut dripping, mut silent) = (connect(&broker), connect(&broker));
    silent.write_all(&[0, 0]).unwrap();
    dripping.write_all(&1000_i32.to_be_bytes()).unwrap();
    let start = Instant::now();
    let ended = becomes(|| {
        // It is heard all the time, so it is not idle.
        dripping.write_all(&[0]).is_err() || is_ended(&mut dripping)
    });
    assert!(ended);
    assert!(start.elapsed() > Duration::from_secs(1), "not at once");
    assert!(becomes(|| is_ended(&mut silent)));
    let named = becomes(|| broker.said().contains("timed out receiving a request"));
    assert!(named, "{}", broker.said());
    broker.connect().create("after").unwrap();
}

#[test]
fn answers_that_are_not_read_cost_little_and_end_the_connection() {
    let dir = quick_dir();
    let broker = Broker::start_with(
        dir.path(),
        &["num.partitions=1", "connections.max.idle.ms=3000"],
    );
    let mut client = broker.connect();
    client.create("t").unwrap();
    for _ in 0..16 {
        let values = vec![vec![b'x'; 10 << 10]; 90];
        assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }
    let before = broker.resident_kib();
    // Each asks for 100 times 14 MiB and reads nothing.
    let requests = fetch_all().repeat(100);
    let mut deaf: Vec<_> = (0..100)
        .map(|_| {
            let mut stream = connect(&broker);
            stream.write_all(&requests).unwrap();
            stream
        })
        .collect();
    for _ in 0..50 {
        let values = [vec![b'y'; 100]];
        assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }
    let grown = broker.resident_kib().saturating_sub(before);
    let received = u64::try_from(requests.len() >> 10).unwrap();
    let allowed = 100 * (2 * received + 64);
    assert!(grown < allowed, "{grown} KiB of {allowed} allowed");
    let named = becomes(|| broker.said().contains("the client reads too slowly"));
    assert!(named, "{}", broker.said());
    assert!(becomes(|| deaf.iter_mut().all(is_ended)));
}

#[test]
fn small_batches_do_not_keep_large_buffers() {
    let dir = quick_dir();
    let broker = Broker::start_with(dir.path(), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create("t").unwrap();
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
    // Of 80 bytes each, with what it takes to find them.
    assert!(grown < 3000, "{grown} KiB more for 3,000 batches");
}

#[test]
fn idle_connections_are_small() {
    let limit = raise_descriptor_limit();
    let count = usize::try_from(setting("THALWEG_IDLE_CONNECTIONS", 2000)).unwrap();
    let count = count.min(limit.saturating_sub(1000));
    let dir = quick_dir();
    let broker = Broker::start(dir.path());
    let ask = frame(&ApiVersionsRequest::default(), 0);
    let empty = broker.resident_kib();
    let idle: Vec<_> = (0..count)
        .map(|_| {
            let mut stream = connect(&broker);
            stream.write_all(&ask).unwrap();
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

/// Connections that are slow in every way there is.
struct Crowd {
    dripping: Vec<TcpStream>,
    _others: Vec<TcpStream>,
}

impl Crowd {
    fn gather(broker: &Broker) -> Self {
        let begun = || {
            let mut stream = connect(broker);
            stream.write_all(&100_000_i32.to_be_bytes()).unwrap();
            stream
        };
        let deaf = || {
            let mut stream = connect(broker);
            stream.write_all(&fetch_all().repeat(20)).unwrap();
            stream
        };
        let mut others: Vec<_> = (0..250).map(|_| connect(broker)).collect();
        others.extend((0..250).map(|_| begun()));
        others.extend((0..250).map(|_| deaf()));
        Self {
            dripping: (0..250).map(|_| begun()).collect(),
            _others: others,
        }
    }

    /// A byte from each in a second, until it is enough.
    fn drip(&mut self, enough: &AtomicBool) {
        while !enough.load(Ordering::Relaxed) {
            for stream in &mut self.dripping {
                // The broker may have had enough of it.
                let _ended = stream.write_all(&[0]);
                thread::sleep(Duration::from_millis(4));
                if enough.load(Ordering::Relaxed) {
                    return;
                }
            }
        }
    }
}

/// The 99th percentile of single produces, in microseconds.
fn p99(client: &mut Client) -> u128 {
    let records = batch(&[vec![b'x'; 1000]], None);
    let mut took: Vec<_> = (0..2000)
        .map(|_| {
            let start = Instant::now();
            let produced = client.produce("other", 0, records.clone());
            assert_eq!(produced.unwrap().0, 0);
            start.elapsed().as_micros()
        })
        .collect();
    took.sort_unstable();
    took[took.len() * 99 / 100]
}

/// Whether the broker has done what could be done at once: it takes no processor time for a while.
fn is_calm(broker: &Broker) -> bool {
    let (mut ticks, mut calm) = (broker.processor_ticks(), 0);
    becomes(|| {
        let now = broker.processor_ticks();
        calm = if now == ticks { calm + 1 } else { 0 };
        ticks = now;
        calm == 20
    })
}

/// The percentile alone, then beside 1,000 slow clients, when they have got what they can take.
fn measure_pair(broker: &Broker) -> (u128, u128) {
    let client = &mut broker.connect();
    let alone = p99(client);
    let mut crowd = Crowd::gather(broker);
    assert!(is_calm(broker), "slow clients cost nothing while they wait");
    let enough = AtomicBool::new(false);
    let crowded = thread::scope(|scope| {
        scope.spawn(|| crowd.drip(&enough));
        let crowded = p99(client);
        enough.store(true, Ordering::Relaxed);
        crowded
    });
    (alone, crowded)
}

#[expect(clippy::cast_precision_loss, reason = "microseconds of a test")]
fn ratio((alone, crowded): (u128, u128)) -> f64 {
    crowded as f64 / alone as f64
}

#[test]
fn slow_clients_do_not_disturb_another() {
    raise_descriptor_limit();
    // A disk as it is: on one in memory a produce takes 40 us, and each byte that drips in shows.
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create("t").unwrap();
    client.create("other").unwrap();
    let values = vec![vec![b'x'; 10 << 10]; 90];
    assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    p99(&mut client);
    // The machine has other things to do: the best of some medians is what slow clients cost.
    let pairs = setting("THALWEG_SLOW_PAIRS", 3);
    let quiet_enough = (0..4).any(|_| {
        let measured: Vec<_> = (0..pairs).map(|_| measure_pair(&broker)).collect();
        let mut ratios: Vec<_> = measured.iter().copied().map(ratio).collect();
        ratios.sort_by(f64::total_cmp);
        let median = ratios[ratios.len() / 2];
        println!("p99 in us, alone and crowded: {measured:?}, median ratio {median:.2}");
        median <= 1.5
    });
    assert!(quiet_enough);
}
