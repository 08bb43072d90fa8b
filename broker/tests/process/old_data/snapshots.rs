//! Nodes start from a snapshot of the metadata log.

use crate::commands::run_ok;
use crate::harness::{Broker, eventually};
use crate::trio::TestCluster;

/// Writes enough records to the metadata log for a snapshot.
pub(crate) fn grow_metadata_log(broker: &Broker) {
    for round in 0..7 {
        let names: Vec<_> = (0..100).map(|n| format!("{round}-{n:0200}")).collect();
        for command in ["topic create", "topic delete --yes"] {
            let words: Vec<_> = command
                .split(' ')
                .chain(names.iter().map(String::as_str))
                .collect();
            run_ok(broker, &words, b"");
        }
    }
}

#[test]
fn wiped_and_restarted_nodes_load_a_snapshot() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let first = cluster.running[0].as_ref().unwrap();
    run_ok(first, &["topic", "create", "t", "-r", "3"], b"");
    run_ok(first, &["produce", "t"], b"kept\n");
    grow_metadata_log(first);
    assert!(eventually(|| cluster
        .running
        .iter()
        .flatten()
        .any(|node| node.log().contains("starts with the snapshot"))));

    cluster.kill(2);
    std::fs::remove_dir_all(&cluster.settings[2].0).unwrap();
    cluster.start_missing();
    cluster.await_topic("t");
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_missing();
    assert_eq!(cluster.records(), ["kept"]);
}
