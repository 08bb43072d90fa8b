//! Deleted records leave every file of an idle node.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::commands::run_ok;
use crate::harness::{Broker, eventually_within};

fn files_with(text: &str, folder: &Path) -> String {
    let found = Command::new("grep")
        .args(["-rlF", text])
        .arg(folder)
        .output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

#[test]
fn no_file_keeps_a_record_that_was_deleted_compacted_or_expired() {
    let dir = tempfile::tempdir().unwrap();
    let run = |broker: &Broker, line: &str, input: &str| {
        run_ok(broker, &Vec::from_iter(line.split(' ')), input.as_bytes())
    };
    let broker = Broker::start(dir.path());
    for topic in ["deleted", "emptied", "expired", "compacted"] {
        run(&broker, &format!("topic create {topic} --partitions 1"), "");
        run(&broker, &format!("produce {topic} --key k"), "a-secret\n");
    }
    run(&broker, "produce compacted --key k", "harmless\n");
    for line in [
        "topic delete deleted --yes",
        "topic delete-records emptied --all --yes",
        "config set topic expired retention.ms=1 --yes",
        "config set topic compacted cleanup.policy=compact max.compaction.lag.ms=1 --yes",
    ] {
        run(&broker, line, "");
    }
    assert!(files_with("a-secret", dir.path()).contains("journal"));

    // Only the first erasure after a start does not wait for minutes.
    broker.kill();
    let often = [
        "log.retention.check.interval.ms=200",
        "log.cleaner.backoff.ms=100",
    ];
    let broker = Broker::start_with(dir.path(), &often);
    let left = || files_with("a-secret", dir.path());
    let is_erased = eventually_within(Duration::from_secs(90), || {
        std::thread::sleep(Duration::from_millis(200));
        left().is_empty()
    });
    assert!(is_erased, "{}{}", left(), broker.log());

    broker.kill();
    let broker = Broker::start(dir.path());
    assert_eq!(
        run(&broker, "consume compacted --from-beginning -n 1", "").trim(),
        "harmless"
    );
}
