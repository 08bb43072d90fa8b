//! Directories in the formats that only some features lead to.

use std::fs;

use tempfile::TempDir;

use super::{KEEP_ALL, dump, fill, stored, tar, unpack};
use crate::commands::run_ok;
use crate::harness::{Broker, eventually};
use crate::metrics::{ANY_PORT, MetricsPage};

/// Commands, and what each prints of the stored data.
const CONTENT: [(&str, &str); 3] = [
    ("consume kept --from-beginning -n 2", "one\ntwo\n"),
    ("user list", "alice"),
    ("quota list", "producer_byte_rate"),
];

fn cli(broker: &Broker, line: &str, input: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    run_ok(broker, &words, input.as_bytes())
}

/// A metadata snapshot needs format 3, and a link format 4.
fn record(release: &str) {
    let [dir, source] = [(); 2].map(|()| TempDir::new().unwrap());
    let keep = |broker: Broker, format| {
        broker.kill();
        let archive = stored(&format!("{release}-format-{format}"), "tar.gz");
        tar(&["--sparse", "-czf"], &archive, dir.path());
    };

    let broker = Broker::start_with(dir.path(), KEEP_ALL);
    cli(&broker, "topic create kept", "");
    cli(&broker, "produce kept", "one\ntwo\n");
    cli(&broker, "user set alice", "secret\n");
    cli(&broker, "quota set --user alice producer_byte_rate=1MB", "");
    super::snapshots::grow_metadata_log(&broker);
    assert!(eventually(|| broker
        .log()
        .contains("starts with the snapshot")));
    keep(broker, 3);

    let source = Broker::start(source.path());
    cli(&source, "topic create linked -c retention.ms=-1", "");
    cli(&source, "produce linked", "three\n");
    let broker = Broker::start_with(dir.path(), KEEP_ALL);
    cli(
        &broker,
        &format!("link create old --source 127.0.0.1:{}", source.port),
        "",
    );
    assert!(eventually(
        || cli(&broker, "topic list", "").contains("linked")
    ));
    // A link that still ran would dial a port of another test.
    cli(&broker, "link promote old --wait", "");
    keep(broker, 4);
}

#[test]
fn directories_with_a_metadata_snapshot_and_a_link_open_intact() {
    if let Ok(release) = std::env::var("THALWEG_KEEP_DATA") {
        record(&release);
    }
    for format in [3, 4] {
        let dir = TempDir::new().unwrap();
        unpack(&format!("0.4.0-format-{format}"), dir.path());
        let broker = Broker::start_with(dir.path(), KEEP_ALL);
        let linked = [
            ("consume linked --from-beginning -n 1", "three\n"),
            ("link status old", "linked"),
        ];
        for (line, expected) in CONTENT.iter().chain(linked.iter().filter(|_| format == 4)) {
            let printed = cli(&broker, line, "");
            assert!(printed.contains(expected), "{line}: {printed}");
        }
        cli(&broker, "produce kept", "four\n");
        let all = cli(&broker, "consume kept --from-beginning -n 3", "");
        assert_eq!(all, "one\ntwo\nfour\n");
    }
}

/// Leaves a full directory as a kill does when the last record is only in the write cache.
fn record_cached(release: &str) {
    let [dir, before] = [(); 2].map(|()| TempDir::new().unwrap());
    let [archive, dumped] =
        ["tar.gz", "txt"].map(|end| stored(&format!("{release}-format-5"), end));
    let settings = [KEEP_ALL, &[ANY_PORT]].concat();
    let mut broker = Broker::start_with(dir.path(), &settings);
    fill::first_half(&mut broker.connect());
    assert!(broker.terminate().success());
    let broker = Broker::start_with(dir.path(), &settings);
    fill::second_half(&mut broker.connect());
    cli(&broker, "topic create kept -c write.caching=true", "");
    assert!(eventually(|| {
        cli(&broker, "produce kept", "synced\n");
        MetricsPage::scrape(&broker).count("thalweg_write_cache_batches_total") > 0
    }));
    cli(&broker, "topic create later", "");
    tar(&["--sparse", "-czf"], &archive, dir.path());
    tar(&["-xzf"], &archive, before.path());

    cli(&broker, "produce kept", "cached\n");
    let [from, to] = [&dir, &before].map(|dir| dir.path().join("write-cache"));
    fs::copy(from, to).unwrap();
    fs::write(dumped, dump::of(&mut broker.connect())).unwrap();
    tar(&["--sparse", "-czf"], &archive, before.path());
}

#[test]
fn directory_with_a_write_cache_opens_intact() {
    if let Ok(release) = std::env::var("THALWEG_KEEP_DATA") {
        record_cached(&release);
    }
    for name in ["0.5.0-format-5", "0.6.0-format-5"] {
        let dir = TempDir::new().unwrap();
        unpack(name, dir.path());
        let broker = Broker::start_with(dir.path(), KEEP_ALL);
        let records = broker.connect().read_all("kept", 0).unwrap();
        let (last, earlier) = records.split_last().unwrap();
        assert_eq!(last.1, b"cached");
        assert!(!earlier.is_empty() && earlier.iter().all(|(_, value)| value == b"synced"));
    }
}
