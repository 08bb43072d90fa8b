//! Memory exhaustion: a broker under a limit returns errors or exits with a message, and loses no
//! acknowledged record.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, thread};

use crate::harness::{
    Broker, Client, batch, eventually, next_port, produce_request, topic_produce_data,
};

/// Address space limits in KiB, on top of the size of the executable. With the smallest ones the
/// broker cannot start.
const LIMITS_KIB: [u64; 5] = [11_000, 41_000, 81_000, 161_000, 361_000];

/// The KiB of address space that map the executable.
fn program_kib(broker: &Broker) -> u64 {
    let process = Path::new("/proc").join(broker.pid().to_string());
    let program = fs::read_link(process.join("exe")).unwrap();
    let program = program.display().to_string();
    let maps = fs::read_to_string(process.join("maps")).unwrap();
    let bytes = maps.lines().filter(|line| line.ends_with(&program));
    let bytes = bytes.map(|line| {
        let (range, _) = line.split_once(' ').unwrap();
        let (from, to) = range.split_once('-').unwrap();
        let [from, to] = [from, to].map(|at| u64::from_str_radix(at, 16).unwrap());
        to - from
    });
    bytes.sum::<u64>() / 1024
}

/// Writes up to 30 large batches, and stops at the first that is not acknowledged.
fn write(port: u16, partition: i32) -> BTreeMap<i64, Vec<u8>> {
    let mut acked = BTreeMap::new();
    let Ok(mut client) = Client::connect(port) else {
        return acked;
    };
    for n in 0..30 {
        let values: Vec<_> = (0..40)
            .map(|k| format!("{partition}/{n}/{k} {}", "m".repeat(20_000)).into_bytes())
            .collect();
        match client.produce("t", partition, batch(&values, None)) {
            Ok((0, base)) => acked.extend((base..).zip(values)),
            // The broker refused the batch or has exited.
            Ok(_) | Err(_) => return acked,
        }
        // Fetching takes memory too. The broker may have exited, so errors are ignored.
        let _gone = client.read_some("t", partition, 0);
    }
    acked
}

#[test]
fn running_out_of_memory_loses_no_acknowledged_record() {
    let mut exits = 0;
    for limit in LIMITS_KIB {
        let dir = tempfile::tempdir().unwrap();
        let broker = Broker::start_with(dir.path(), &["num.partitions=4"]);
        broker.connect().create_topic("t").unwrap();
        let limit = program_kib(&broker) + limit;

        let (data, port) = broker.kill();
        // Printing a backtrace takes memory too.
        let line = format!("export RUST_BACKTRACE=1; ulimit -v {limit}");
        let limited = Broker::start_limited(&data, port, &line);
        let acked = match limited {
            Err(log) => {
                exits += 1;
                assert!(
                    log.contains("memory") || log.contains("thread"),
                    "{limit}: {log}"
                );
                Vec::new()
            }
            Ok(mut broker) => {
                let acked: Vec<_> = thread::scope(|scope| {
                    let writers = [0, 1, 2, 3].map(|p| scope.spawn(move || write(port, p)));
                    writers.into_iter().map(|w| w.join().unwrap()).collect()
                });
                // The broker may be exiting just now.
                eventually(|| !broker.is_running() || Client::connect(port).is_ok());
                if !broker.is_running() {
                    exits += 1;
                    let is_logged = eventually(|| broker.log().contains("memory"));
                    assert!(
                        is_logged,
                        "{limit}: the log gives the reason for the exit: {}",
                        broker.log()
                    );
                }
                acked
            }
        };

        let records: usize = acked.iter().map(BTreeMap::len).sum();
        println!("{limit} KiB: {records} records acknowledged, {exits} ended so far");
        let broker = Broker::start_on(&data, port, &[]).unwrap();
        for (partition, acked) in (0..).zip(acked) {
            let found: BTreeMap<_, _> = broker
                .connect()
                .read_all("t", partition)
                .unwrap()
                .into_iter()
                .collect();
            for (offset, value) in &acked {
                assert!(
                    found.get(offset) == Some(value),
                    "{limit}: {partition}/{offset}"
                );
            }
        }
    }
}

#[test]
fn large_requests_take_turns_under_a_memory_limit() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_limited(dir.path(), next_port(), "ulimit -d 524288").unwrap();
    broker.connect().create_topic("t").unwrap();

    // Each request has 45 MB, of which the topic that exists gets one.
    let records = batch(&[vec![b'm'; 900_000]], None);
    let mut request = produce_request("t", 0, records.clone());
    let others =
        (0..49).map(|number| topic_produce_data(&format!("other{number}"), 0, records.clone()));
    request.topic_data.extend(others);
    thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| {
                let response = broker.connect().call(&request, 9).unwrap();
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            });
        }
    });
    assert_eq!(broker.connect().read_all("t", 0).unwrap().len(), 10);
}
