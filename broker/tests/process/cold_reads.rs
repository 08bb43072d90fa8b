//! Consumers that are behind read from the page cache, or from the disk with read-ahead.

use std::fs::{self, File};
use std::path::Path;
use std::thread;

use rustix::fs::{Advice, fadvise};
use thalweg_model::batch::StoredBatch;

use crate::harness::{Broker, Client, THREADS, batch, eventually, fetch_request};

/// More than the threads that read ahead for one response.
pub(crate) const PARTITIONS: i32 = 5;
const RECORD_BYTES: usize = 70_000;

fn value(partition: i32, offset: i64) -> Vec<u8> {
    let unit = format!("{partition}:{offset:07} ").into_bytes();
    unit.repeat(RECORD_BYTES / unit.len())
}

pub(crate) fn append(client: &mut Client, offset: i64) {
    for partition in 0..PARTITIONS {
        let records = batch(&[value(partition, offset)], None);
        assert_eq!(
            client.produce("t", partition, records).unwrap(),
            (0, offset)
        );
    }
}

pub(crate) fn evict(data: &Path) {
    for partition in 0..PARTITIONS {
        for entry in fs::read_dir(data.join(format!("t-{partition}"))).unwrap() {
            let file = File::open(entry.unwrap().path()).unwrap();
            file.sync_all().unwrap();
            fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        }
    }
}

/// Fetches from all partitions, checks the records and advances the offsets.
pub(crate) fn fetch(client: &mut Client, offsets: &mut [i64], records_max: usize) {
    let mut request = fetch_request("t", 0, 0);
    request.max_bytes = 16 << 20;
    let partitions = (0..).zip(&*offsets).map(|(partition, &offset)| {
        let mut wanted = request.topics[0].partitions[0].clone();
        (wanted.partition, wanted.fetch_offset) = (partition, offset);
        wanted.partition_max_bytes = i32::try_from(records_max * (RECORD_BYTES + 100)).unwrap();
        wanted
    });
    request.topics[0].partitions = partitions.collect();
    let mut response = client.call(&request, 11).unwrap();
    for found in response.responses.remove(0).partitions {
        assert_eq!(found.error_code, 0);
        let offset = &mut offsets[usize::try_from(found.partition_index).unwrap()];
        let mut bytes = found.records.unwrap_or_default();
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(&mut bytes).unwrap();
            for record in batch.unpack().unwrap().records() {
                let expected = value(found.partition_index, *offset);
                assert!(record.unwrap().value.unwrap() == expected, "at {offset}");
                *offset += 1;
            }
        }
    }
}

#[test]
fn consumers_catch_up_from_disk_across_a_restart() {
    // The last 95 records of each partition fill the tail cache.
    const END: i64 = 140;
    for threads in [0, 1] {
        // The system's temporary folder may be in memory.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let settings = [
            &*format!("{THREADS}={threads}"),
            &*format!("num.partitions={PARTITIONS}"),
        ];
        let mut broker = Broker::start_with(dir.path(), &settings);
        let mut producer = broker.connect();
        producer.create_topic("t").unwrap();
        (0..20).for_each(|offset| append(&mut producer, offset));
        // Records from before a restart are verified when they are read.
        assert!(broker.terminate().success());
        let broker = Broker::start_with(dir.path(), &settings);
        let mut producer = broker.connect();
        (20..END).for_each(|offset| append(&mut producer, offset));
        evict(dir.path());
        let before = broker.io_counter("read_bytes");
        // Two concurrent consumers need more read-ahead threads than are allowed.
        thread::scope(|scope| {
            for mut consumer in [broker.connect(), broker.connect()] {
                scope.spawn(move || {
                    let mut offsets = [0; PARTITIONS as usize];
                    let mut sizes = [3, 1, 8].into_iter().cycle();
                    while offsets != [END; PARTITIONS as usize] {
                        fetch(&mut consumer, &mut offsets, sizes.next().unwrap());
                    }
                });
            }
        });
        assert!(broker.io_counter("read_bytes") - before > 40 * PARTITIONS as usize * RECORD_BYTES);
    }
}

/// A broker whose topic has one record in each partition.
fn start_with_first_records() -> (tempfile::TempDir, Broker, Client) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let settings = [
        &*format!("num.partitions={PARTITIONS}"),
        // The scrubber would read from the disk too.
        "thalweg.scrub.bytes.per.second=0",
    ];
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    append(&mut client, 0);
    (dir, broker, client)
}

/// The bytes read from disk while a consumer catches up on 70 MB, of which the tail cache holds 32
/// MiB.
fn disk_reads_of_catching_up(has_fetched_before: bool) -> usize {
    const END: i64 = 200;
    let (_dir, broker, mut client) = start_with_first_records();
    let mut offsets = [0; PARTITIONS as usize];
    if has_fetched_before {
        fetch(&mut client, &mut offsets, 1);
    }

    (1..END).for_each(|offset| append(&mut client, offset));
    let before = broker.io_counter("read_bytes");
    while offsets != [END; PARTITIONS as usize] {
        fetch(&mut client, &mut offsets, 8);
    }
    broker.io_counter("read_bytes") - before
}

#[test]
fn new_consumers_and_those_that_have_fallen_behind_read_from_memory() {
    for has_fetched_before in [false, true] {
        // The kernel may reclaim clean pages at any time. Records that were never cached come from
        // the disk in every run.
        let mut reads = (0..4).map(|_| disk_reads_of_catching_up(has_fetched_before));
        assert!(reads.any(|read| read < 4 << 20), "all runs read the disk");
    }
}

#[test]
fn a_consumer_at_the_log_end_gets_written_records_by_sendfile() {
    // Write-behind holds up to 640 KiB, depending on the log's phase, so 14 of these are written.
    const END: i64 = 24;
    crate::platforms::use_linux_calls();
    let (_dir, broker, mut client) = start_with_first_records();
    fetch(&mut client, &mut [0; PARTITIONS as usize], 1);
    (1..END).for_each(|offset| append(&mut client, offset));

    // All records are in the tail cache. The counters include `sendfile`, but not `recv`.
    let mut file_reads = |records_max: u8| {
        let counters = || ["rchar", "syscr"].map(|name| broker.io_counter(name));
        let (before, mut offsets) = (counters(), [0; PARTITIONS as usize]);
        fetch(&mut client, &mut offsets, records_max.into());
        assert_eq!(offsets, [i64::from(records_max); PARTITIONS as usize]);
        let after = counters();
        [0, 1].map(|at| (after[at] - before[at]) / PARTITIONS as usize)
    };
    assert!(eventually(|| {
        let [bytes, calls] = file_reads(14);
        bytes / RECORD_BYTES == 14 && calls < 16
    }));
    assert!(
        file_reads(1)[0] < RECORD_BYTES,
        "short reads are from memory"
    );
    // This one is partly from the write-behind buffer.
    file_reads(24);
}
