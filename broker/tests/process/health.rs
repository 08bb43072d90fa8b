//! The cluster reports its nodes and replica placement accurately.

use std::collections::BTreeSet;

use thalweg_wire::messages::MetadataRequest;

use crate::harness::{Broker, Client, SOCKET_TIMEOUT, eventually};
use crate::http::get;
use crate::moves::{
    assert_health_fails, await_replicas, cluster_command, connect_any, create_on, partition,
};
use crate::trio::{BROKER, COMBINED, TestCluster};

fn listed(client: &mut Client) -> BTreeSet<i32> {
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let brokers = client.call(&request, 9).unwrap().brokers;
    brokers.iter().map(|broker| broker.node_id).collect()
}

#[test]
fn a_new_node_serves_as_soon_as_it_is_listed() {
    let roles = [COMBINED, BROKER, BROKER, BROKER];
    let mut nodes =
        TestCluster::with_roles(&roles, "controller.quorum.voters", |id| format!("{id}@"));
    nodes.start_one(0);
    let mut first = connect_any(&nodes);

    for (id, node) in (2..).zip(1..roles.len()) {
        let (data, port, settings) = &nodes.settings[node];
        let settings: Vec<_> = settings.iter().map(String::as_str).collect();
        nodes.running[node] = Some(Broker::start_no_wait(data, *port, &settings));

        // A node registers only some milliseconds before it serves, so this loop does not pause.
        let started = std::time::Instant::now();
        while !listed(&mut first).contains(&id) {
            assert!(started.elapsed() < SOCKET_TIMEOUT, "{id} is not listed");
        }
        assert!(listed(&mut Client::connect(*port).unwrap()).contains(&id));
    }
}

#[test]
fn rack_violation_is_reported_until_a_rebalance_repairs_it() {
    let mut cluster = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    for ((.., settings), rack) in cluster.settings.iter_mut().zip(["a", "a", "b"]) {
        settings.push(format!("broker.rack={rack}"));
        settings.push("thalweg.balancer.mode=off".to_owned());
    }
    cluster.start_missing();
    create_on(&cluster, "t", &[1, 2]);
    await_replicas(&cluster, &[1, 2]);

    let problem = "1 partitions are in fewer racks than they could be";
    assert_health_fails(&cluster, problem);
    get(cluster.node(0), "/api/v1/cluster").assert(200, problem);
    let is_on_controller =
        |path, text| (0..3).any(|node| get(cluster.node(node), path).body.contains(text));
    assert!(is_on_controller("/readyz", problem));
    assert!(is_on_controller(
        "/metrics",
        "thalweg_problems{kind=\"rack_violation\"} 1"
    ));

    // A balancer that runs reports the pinned partition itself.
    for (mode, status) in [("repair", "exit status: 0"), ("off", "exit status: 1")] {
        assert_eq!(
            cluster
                .node(0)
                .connect()
                .set_config(4, "", "thalweg.balancer.mode", mode),
            0
        );
        assert!(eventually(
            || cluster_command(&cluster, &["health"]).starts_with(status)
        ));
    }

    let moved = cluster_command(&cluster, &["rebalance"]);
    assert!(
        eventually(|| cluster_command(&cluster, &["health"]).starts_with("exit status: 0")),
        "{moved}"
    );
    assert!(partition(&cluster).unwrap().replica_nodes.contains(&3));
}
