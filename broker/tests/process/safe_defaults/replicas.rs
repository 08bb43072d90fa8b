//! Topics whose creators name no replication factor.

use thalweg_wire::messages::MetadataRequest;

use crate::commands::{cli, run_ok};
use crate::harness::{Broker, eventually};
use crate::trio::{COMBINED, TestCluster};

/// The number of in-sync replicas of a topic's first partition.
fn in_sync(node: &Broker, name: &str) -> usize {
    let request = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let topics = node.connect().call(&request, 9).unwrap().topics;
    let topic = topics.iter().find(|it| it.name.as_deref() == Some(name));
    topic.map_or(0, |it| it.partitions[0].isr_nodes.len())
}

fn lines() -> Vec<String> {
    (0..100).map(|number| number.to_string()).collect()
}

#[test]
fn a_new_topic_survives_the_loss_of_its_leaders_disk() {
    let mut cluster = TestCluster::start_roles(&[COMBINED; 3]);
    run_ok(
        cluster.node(0),
        &["produce", "t"],
        lines().join("\n").as_bytes(),
    );
    let leader = cluster.await_leader();
    cluster.lose_disks(&[leader]);
    assert_eq!(cluster.records(), lines());
}

#[test]
fn a_topic_is_created_and_written_while_a_node_is_down() {
    for nodes in [3, 2] {
        let mut cluster = TestCluster::start_roles(&vec![COMBINED; nodes]);
        let request = MetadataRequest::default();
        let controller = cluster
            .node(0)
            .connect()
            .call(&request, 9)
            .unwrap()
            .controller_id;
        let controller = usize::try_from(controller - 1).unwrap();
        cluster.kill((controller + 1) % nodes);

        run_ok(cluster.node(controller), &["produce", "t"], b"one\n");
        cluster.start_missing();
        assert!(eventually(
            || in_sync(cluster.node(controller), "t") == nodes
        ));
        assert_eq!(cluster.records(), ["one"]);
    }
}

#[test]
fn a_topic_grows_with_its_cluster_unless_its_factor_was_named() {
    let key = "controller.quorum.bootstrap.servers";
    let mut cluster = TestCluster::prepare(key, |_| String::new());
    for (_, _, settings) in &mut cluster.settings {
        let seeds = settings.iter_mut().find(|it| it.starts_with(key)).unwrap();
        seeds.truncate(seeds.find(',').unwrap());
    }
    cluster.start_one(0);
    cli(cluster.node(0), "topic create single --replicas 1");
    run_ok(
        cluster.node(0),
        &["produce", "t"],
        lines().join("\n").as_bytes(),
    );

    cluster.start_missing();
    assert!(eventually(|| in_sync(cluster.node(0), "t") == 3));
    assert_eq!(in_sync(cluster.node(0), "single"), 1);
    cli(cluster.node(1), "cluster health --wait");
    cluster.lose_disks(&[0]);
    assert_eq!(cluster.records(), lines());
}
