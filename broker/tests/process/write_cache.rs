//! A killed node has an acknowledged record only in its write cache, and cannot start as usual.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::commands::cli;
use crate::harness::{Broker, eventually, next_port};
use crate::restore_drill::copy;
use crate::transactions::reader::try_read_committed;

/// Returns a data directory under `root`, and the acknowledged records of its topic `t`. The first
/// is only in a segment, and the last only in the cache.
fn killed_node(root: &TempDir) -> (PathBuf, Vec<(i64, Vec<u8>)>) {
    let [data, unsynced] = ["data", "unsynced"].map(|name| root.path().join(name));
    let mut broker = Broker::start(&data);
    cli(&broker, "topic create t -c write.caching=true");
    cli(&broker, "produce t --value first");
    assert!(broker.terminate().success());

    let broker = Broker::start(&data);
    let records = || broker.connect().read_all("t", 0).unwrap();
    let is_synced = || {
        let synced = try_read_committed(&mut broker.connect(), "t", 0);
        synced.is_ok_and(|synced| synced.len() == records().len())
    };
    // The copy gets the last record's entry in the cache, but not its sync. A node does not cache
    // right after its start.
    let mut attempts = 0..;
    assert!(eventually(|| {
        assert!(eventually(is_synced));
        let _absent = fs::remove_dir_all(&unsynced);
        broker.signal("STOP");
        assert!(eventually(|| broker.is_stopped()));
        copy(&data, &unsynced);
        broker.signal("CONT");

        let value = format!("record-{}", attempts.next().unwrap());
        cli(&broker, &format!("produce t --value {value}"));
        let cache = fs::read(data.join("write-cache")).unwrap_or_default();
        String::from_utf8_lossy(&cache).contains(&value)
    }));
    let records = records();
    broker.kill();
    fs::copy(data.join("write-cache"), unsynced.join("write-cache")).unwrap();
    (unsynced, records)
}

#[test]
fn an_inaccessible_cache_stops_the_start_and_loses_nothing() {
    let root = TempDir::new().unwrap();
    let (data, records) = killed_node(&root);
    let (cache, away) = (data.join("write-cache"), root.path().join("away"));
    // Root may read any file, but not a directory.
    fs::rename(&cache, &away).unwrap();
    fs::create_dir(&cache).unwrap();
    let log = Broker::start_on(&data, next_port(), &[]).err();
    let log = log.expect("the start fails");
    assert!(log.contains("write-cache: cannot restore"), "{log}");
    assert!(log.contains("remove the cause and start again"), "{log}");

    fs::remove_dir(&cache).unwrap();
    fs::rename(away, cache).unwrap();
    let broker = Broker::start(&data);
    assert_eq!(broker.connect().read_all("t", 0).unwrap(), records);
}

#[test]
fn a_salvage_includes_the_cached_records() {
    let root = TempDir::new().unwrap();
    let (data, records) = killed_node(&root);
    fs::remove_dir_all(data.join("t-0")).unwrap();
    let broker = Broker::start(&data);
    cli(&broker, "cluster elect --unclean --topic t --yes");
    let read = || broker.connect().read_from("t", 0, 1);
    assert!(eventually(|| read().is_ok()));
    assert_eq!(read().unwrap(), records[1..]);
}

#[test]
fn after_a_shutdown_a_salvage_does_not_need_the_cache() {
    let root = TempDir::new().unwrap();
    let (data, records) = killed_node(&root);
    assert!(Broker::start(&data).terminate().success());
    let cache = data.join("write-cache");
    let _absent = fs::remove_file(&cache);
    fs::create_dir(cache).unwrap();
    fs::rename(data.join("t-0"), data.join("t-0.old")).unwrap();

    let broker = Broker::start(&data);
    cli(&broker, "cluster elect --unclean --topic t --yes");
    let read = || broker.connect().read_all("t", 0);
    assert!(eventually(|| read().is_ok()));
    assert_eq!(read().unwrap(), records);
}
