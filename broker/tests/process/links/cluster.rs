//! A link in a cluster whose controller is a node of its own.

use super::{await_drained, await_topic, commit, create, produce, records, refusal};
use crate::commands::{prints, single_node};
use crate::trio::{BROKER, CONTROLLER, Trio};

#[test]
fn a_throttled_copy_continues_after_its_leader_is_killed() {
    let (source, _data) = single_node();
    prints(&source, "topic create t --partitions 2");
    for _ in 0..4 {
        produce(
            &source,
            "t",
            &["a=", &"x".repeat(20_000), "\nb=y\nc=y\nd=y\n"].concat(),
        );
    }
    commit(&source, "g", "t", 1);
    let mut nodes = Trio::start_roles(&[BROKER, BROKER, CONTROLLER]);
    nodes.kill(1);
    let error = refusal(
        nodes.node(0),
        &format!("link create l --source 127.0.0.1:{}", source.port),
    );
    assert!(
        error.contains("node 2 is down or has an earlier release"),
        "{error}"
    );
    nodes.start_missing();

    create(nodes.node(0), &source, "--throttle 1");
    await_topic(nodes.node(0), "t", |topic| {
        topic["lag"]
            .as_i64()
            .is_some_and(|lag| (1..16).contains(&lag))
    });
    assert!(refusal(nodes.node(0), "link promote l").contains("at the source"));
    nodes.kill(1);
    nodes.start_missing();
    prints(nodes.node(0), "link alter l --throttle 0");
    await_drained(nodes.node(0), "t");
    prints(nodes.node(0), "link promote l --wait");
    assert_eq!(records(nodes.node(1), "t"), records(&source, "t"));
    assert!(prints(nodes.node(1), "group list").contains('g'));
}
