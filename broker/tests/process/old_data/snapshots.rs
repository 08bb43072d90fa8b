//! Nodes start from a snapshot of the metadata log.

use crate::commands::done;
use crate::harness::becomes;
use crate::trio::Trio;

#[test]
fn wiped_and_restarted_nodes_load_a_snapshot() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let first = trio.running[0].as_ref().unwrap();
    done(first, &["topic", "create", "t", "-r", "3"], b"");
    done(first, &["produce", "t"], b"kept\n");
    for round in 0..7 {
        let names: Vec<_> = (0..100).map(|n| format!("{round}-{n:0200}")).collect();
        for verb in ["create", "delete"] {
            let words: Vec<_> = ["topic", verb]
                .into_iter()
                .chain(names.iter().map(String::as_str))
                .collect();
            done(first, &words, b"");
        }
    }
    assert!(becomes(|| trio
        .running
        .iter()
        .flatten()
        .any(|node| node.said().contains("starts with the snapshot"))));
    trio.kill(2);
    std::fs::remove_dir_all(&trio.settings[2].0).unwrap();
    trio.start_missing();
    trio.await_topic("t");
    (0..3).for_each(|node| trio.kill(node));
    trio.start_missing();
    assert_eq!(trio.records(), ["kept"]);
}
