//! A cluster link in a cluster with a dedicated controller.

use super::{await_drained, await_topic, cli_error, commit, create, produce, records};
use crate::commands::{cli, single_node};
use crate::trio::{BROKER, CONTROLLER, TestCluster};

#[test]
fn a_throttled_copy_continues_after_its_leader_is_killed() {
    let (source, _data) = single_node();
    cli(&source, "topic create t --partitions 2");
    for _ in 0..4 {
        produce(
            &source,
            "t",
            &["a=", &"x".repeat(20_000), "\nb=y\nc=y\nd=y\n"].concat(),
        );
    }
    commit(&source, "g", "t", 1);
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, CONTROLLER]);
    nodes.kill(1);
    create(nodes.node(0), &source, "--throttle 1");
    nodes.start_missing();

    await_topic(nodes.node(0), "t", |topic| {
        topic["lag"]
            .as_i64()
            .is_some_and(|lag| (1..16).contains(&lag))
    });
    assert!(cli_error(nodes.node(0), "link promote l").contains("at the source"));
    nodes.kill(1);
    nodes.start_missing();
    cli(nodes.node(0), "link alter l --throttle 0");
    await_drained(nodes.node(0), "t");
    cli(nodes.node(0), "link promote l --wait");
    assert_eq!(records(nodes.node(1), "t"), records(&source, "t"));
    assert!(cli(nodes.node(1), "group list").contains('g'));
}
