//! Tests that bulk records are written to the disk only once, in their segment and not also in the
//! journal (ADR 0056).

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};

use crate::harness::{
    Broker, Client, IO_URING, batch, eventually, produce_request, topic_produce_data,
};
use crate::metrics::{ANY_PORT, MetricsPage};

pub(crate) const PARTITIONS: i32 = 16;
pub(crate) const REQUESTS: i64 = 12;

/// The bytes that the journal references instead of storing.
fn bulk_bytes(broker: &Broker) -> u64 {
    MetricsPage::scrape(broker).count("thalweg_journal_bulk_bytes_total")
}

fn value(partition: i32, offset: i64, bytes: usize) -> Vec<u8> {
    let unit = format!("{partition:02}:{offset:06} ").into_bytes();
    unit.repeat(bytes / unit.len())
}

/// One request with a record for each partition.
pub(crate) fn append(client: &mut Client, offset: i64, bytes: usize) {
    let records = |partition| batch(&[value(partition, offset, bytes)], None);
    let mut request = produce_request("t", 0, records(0));
    let others =
        (1..PARTITIONS).flat_map(|at| topic_produce_data("t", at, records(at)).partition_data);
    request.topic_data[0].partition_data.extend(others);
    let response = client.call(&request, 9).unwrap();
    for partition in &response.responses[0].partition_responses {
        assert_eq!((partition.error_code, partition.base_offset), (0, offset));
    }
}

/// Produces, waits until disk writes reach `min_percent` of the produced bytes, kills the node and
/// reads everything back. Returns the measured percentage.
fn written_percent(settings: &[&str], record_bytes: usize, min_percent: usize) -> usize {
    // The system's temporary folder may be in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let partitions = format!("num.partitions={PARTITIONS}");
    let checkpoints = "log.retention.check.interval.ms=2000";
    let settings = [&[ANY_PORT, &partitions, checkpoints], settings].concat();
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    append(&mut client, 0, 100);
    assert_eq!(bulk_bytes(&broker), 0, "small batches are in the journal");

    let before = broker.io_counter("write_bytes");
    (1..=REQUESTS).for_each(|offset| append(&mut client, offset, record_bytes));
    let records = usize::try_from(REQUESTS * i64::from(PARTITIONS)).unwrap();
    let percent = || (broker.io_counter("write_bytes") - before) * 100 / (records * record_bytes);
    // A second copy is written after the response.
    assert!(eventually(|| percent() >= min_percent), "{} %", percent());
    let percent = percent();

    let (data, _) = broker.kill();
    let broker = Broker::start_with(&data, &settings);
    assert_appended(&broker, record_bytes);
    percent
}

/// Asserts that each partition has the records of all requests, from offset 1 on.
pub(crate) fn assert_appended(broker: &Broker, record_bytes: usize) {
    for partition in 0..PARTITIONS {
        let found = broker.connect().read_from("t", partition, 1).unwrap();
        let expected = (1..=REQUESTS).map(|at| (at, value(partition, at, record_bytes)));
        assert!(found.into_iter().eq(expected), "partition {partition}");
    }
}

#[test]
fn bulk_records_on_16_partitions_are_written_once() {
    crate::platforms::use_linux_calls();
    for setting in IO_URING {
        let percent = written_percent(&[setting], 200_000, 100);
        assert!(percent <= 130, "{setting}: {percent} %");
    }
}

/// The bytes of files that the shard thread, which is the main thread, has made dirty.
fn shard_writes(broker: &Broker) -> String {
    let pid = broker.pid();
    let counters = fs::read_to_string(format!("/proc/{pid}/task/{pid}/io")).unwrap();
    let line = counters.lines().find(|it| it.starts_with("write_bytes"));
    line.unwrap().to_owned()
}

/// Keeps reads from updating the access times of the files that are later created in `dir`. On ext4
/// without a journal, the kernel counts such an update as a block that the reader has written.
fn disable_access_times(dir: &Path) {
    let dir = fs::File::open(dir).unwrap();
    // Not every file system has this flag, but ext4 does.
    if let Ok(flags) = ioctl_getflags(&dir) {
        let _unsupported = ioctl_setflags(&dir, flags | IFlags::NOATIME);
    }
}

#[test]
fn the_shard_thread_writes_neither_records_nor_checkpoints() {
    for mode in ["log.write.caching=false", "log.write.caching=true"] {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        disable_access_times(dir.path());
        let partitions = format!("num.partitions={PARTITIONS}");
        let checkpoints = "log.retention.check.interval.ms=200";
        let broker = Broker::start_with(dir.path(), &[ANY_PORT, &partitions, checkpoints, mode]);
        let mut client = broker.connect();
        client.create_topic("t").unwrap();
        let mut offsets = 0..;
        let mut load = || {
            for bytes in [100, 20_000, 200_000, 100, 300_000, 70_000] {
                append(&mut client, offsets.next().unwrap(), bytes);
            }
            let done = || MetricsPage::scrape(&broker).count("thalweg_checkpoint_seconds_count");
            let before = done();
            assert!(eventually(|| done() >= before + 2));
            client.read_all("t", 0).unwrap().len()
        };
        // The first round creates the files.
        assert_eq!(load(), 6);
        let before = (shard_writes(&broker), broker.io_counter("write_bytes"));
        assert_eq!((load(), load()), (12, 18));
        assert!(broker.io_counter("write_bytes") > before.1 + 18_000_000);
        assert_eq!(shard_writes(&broker), before.0, "{mode}");
    }
}

#[test]
fn without_bulk_writes_records_are_written_twice() {
    let percent = written_percent(&["thalweg.disk.bulk.bytes.min=0"], 200_000, 190);
    assert!(percent >= 190, "{percent} %");
}

#[test]
fn a_clean_shutdown_frees_preallocated_space() {
    crate::platforms::use_linux_calls();
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut broker = Broker::start_with(dir.path(), &[&format!("num.partitions={PARTITIONS}")]);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    // The eighth record begins a preallocated range, which ends at 1.75 MiB.
    (0..8).for_each(|offset| append(&mut client, offset, 200_000));
    let surplus = || {
        let file = fs::metadata(dir.path().join("t-0/00000000000000000000.log")).unwrap();
        (file.blocks() * 512).saturating_sub(file.len())
    };
    assert!(surplus() > 200_000, "{}", surplus());
    assert!(broker.terminate().success());
    assert!(surplus() < 70_000, "{}", surplus());
}
