//! The balancer's commands on real nodes: rebalance, drain and maintenance.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::commands::{assert_cli_fails, cli};
use crate::harness::{Broker, batch, eventually};
use crate::metrics::MetricsPage;
use crate::moves::{
    TrackedProducer, await_replicas, cluster_command, create_on, partition, partitions_of, reassign,
};
use crate::roles::quorum;
use crate::shares::coordinator_id;
use crate::trio::{BROKER, COMBINED, TestCluster};

/// Prepares nodes of which the first three form the cluster, and the others join it.
pub(crate) fn growing(nodes: usize, settings: &[&str]) -> TestCluster {
    const SEEDS: &str = "controller.quorum.bootstrap.servers";
    let mut cluster = TestCluster::with_roles(&vec![COMBINED; nodes], SEEDS, |_| String::new());
    for (.., own) in &mut cluster.settings {
        let seeds = own
            .iter_mut()
            .find(|setting| setting.starts_with(SEEDS))
            .unwrap();
        *seeds = Vec::from_iter(seeds.split(',').take(3)).join(",");
        own.extend(settings.iter().map(ToString::to_string));
    }
    cluster
}

fn any_node(cluster: &TestCluster) -> &Broker {
    cluster.running.iter().flatten().next().unwrap()
}

pub(crate) fn balance(cluster: &TestCluster) -> Value {
    serde_json::from_str(&cli(any_node(cluster), "cluster balance -o json")).unwrap()
}

#[track_caller]
pub(crate) fn await_balance(cluster: &TestCluster, condition: impl Fn(&Value) -> bool) {
    assert!(
        eventually(|| condition(&balance(cluster))),
        "{:#}",
        balance(cluster)
    );
}

/// The number of a topic's replicas on each node that has any.
pub(crate) fn replica_counts(cluster: &TestCluster, topic: &str) -> BTreeMap<i32, usize> {
    let mut counts = BTreeMap::new();
    for node in partitions_of(cluster, topic)
        .into_iter()
        .flat_map(|it| it.replica_nodes)
    {
        *counts.entry(node).or_default() += 1;
    }
    counts
}

fn led_by(cluster: &TestCluster, topic: &str, node: i32) -> usize {
    partitions_of(cluster, topic)
        .iter()
        .filter(|it| it.leader_id == node)
        .count()
}

fn configure(cluster: &TestCluster, name: &str, value: &str) -> i16 {
    const BROKER_RESOURCE: i8 = 4;
    any_node(cluster).connect().set_config(
        BROKER_RESOURCE,
        "",
        &format!("thalweg.balancer.{name}"),
        value,
    )
}

#[track_caller]
pub(crate) fn assert_prints(cluster: &TestCluster, line: &str, expected: &str) {
    let output = cluster_command(cluster, &Vec::from_iter(line.split(' ')));
    assert!(
        output.starts_with("exit status: 0") && output.contains(expected),
        "{line}: {output}"
    );
}

#[test]
fn rebalance_spreads_the_replicas_and_leaders_of_every_topic() {
    let mut cluster = growing(4, &[]);
    cluster.start_some(&[0, 1, 2]);
    for topic in ["a", "b", "c"] {
        cli(
            cluster.node(0),
            &format!("topic create {topic} --partitions 4 --replicas 3"),
        );
    }
    cluster.start_missing();
    await_balance(&cluster, |it| it["nodes"][3]["bytes"] == 0);
    assert_eq!(balance(&cluster)["mode"], "repair");

    assert_prints(&cluster, "rebalance --dry-run", "replicas of the topic");
    assert_eq!(replica_counts(&cluster, "a").len(), 3);
    assert_prints(&cluster, "rebalance", "partitions reassigned");
    for topic in ["a", "b", "c"] {
        assert_eq!(
            Vec::from_iter(replica_counts(&cluster, topic).into_values()),
            [3; 4]
        );
    }

    // After a restart, the command has only leaders to elect.
    cluster.running[1].take().unwrap().terminate();
    cluster.start_missing();
    assert_prints(&cluster, "health --wait", "");
    assert_prints(&cluster, "rebalance", "no reassignment is needed");
    for topic in ["a", "b", "c"] {
        assert!(eventually(
            || (1..=4).all(|node| led_by(&cluster, topic, node) == 1)
        ));
    }
}

#[test]
fn the_replication_factor_of_one_topic_is_raised_and_lowered() {
    let mut cluster = growing(3, &[]);
    cluster.start_missing();
    let node = cluster.node(0);
    cli(node, "topic create one other --partitions 3 --replicas 1");
    cli(node, "produce one --value kept");
    let total = |topic| replica_counts(&cluster, topic).into_values().sum::<usize>();
    for (options, refusal, expected) in [
        ("4", Some("too few brokers"), 3),
        ("3 --set min.insync.replicas=3", None, 9),
        ("2", Some("add --set min.insync.replicas=2"), 9),
        ("2 --set min.insync.replicas=2", None, 6),
    ] {
        let line = format!("topic alter one --replicas {options} --yes");
        match refusal {
            Some(text) => assert_cli_fails(node, &line, text),
            None => drop(cli(node, &line)),
        }
        assert!(eventually(|| total("one") == expected), "{line}");
    }
    assert_eq!(total("other"), 3);
    assert_eq!(
        cli(node, "consume one --from-beginning --count 1"),
        "kept\n"
    );
}

#[test]
fn internal_topic_that_was_spread_over_two_nodes_gets_three_replicas() {
    const OFFSETS: &str = "__consumer_offsets";
    let roles = [COMBINED, BROKER, BROKER];
    let mut cluster =
        TestCluster::with_roles(&roles, "controller.quorum.voters", |id| format!("{id}@"));
    cluster.start_one(0);
    coordinator_id(&mut cluster.node(0).connect(), 0, "group");
    cluster.start_one(1);
    assert_prints(&cluster, "rebalance", "1 partition reassigned");
    assert_eq!(replica_counts(&cluster, OFFSETS), [(1, 1), (2, 1)].into());

    cluster.start_one(2);
    let counts = || replica_counts(&cluster, OFFSETS);
    let everywhere = [(1, 2), (2, 2), (3, 2)].into();
    assert!(eventually(|| counts() == everywhere), "{:?}", counts());
}

/// Checks a cluster in which `t-0` has three replicas in sync and a fourth that is being added.
fn assert_move_is_no_fault(cluster: &TestCluster) {
    assert_prints(cluster, "health --wait", "reassigning partitions\tt-0");
    assert_prints(cluster, "info", "under-replicated\t0\nreassigning\t1");
    let leader = cluster.node(cluster.await_leader());
    let metrics = MetricsPage::scrape(leader);
    assert_eq!(
        metrics.count("kafka_server_replicamanager_underreplicatedpartitions"),
        0
    );
    assert_eq!(
        metrics.count("kafka_server_replicamanager_reassigningpartitions"),
        1
    );
    #[cfg(feature = "http-api")]
    for (path, text) in [
        ("cluster", r#""healthy":true"#),
        ("cluster", r#""reassigning_partitions":1"#),
        ("topics/t", r#""under_replicated_partitions":0"#),
        ("topics/t", r#""adding":[4]"#),
    ] {
        crate::http::get(leader, &format!("/api/v1/{path}")).assert(200, text);
    }
}

#[test]
fn throttled_drain_outlasts_its_command_and_its_controller() {
    let mut cluster = growing(
        4,
        &[
            "thalweg.balancer.bytes.per.second=1024",
            "thalweg.balancer.mode=off",
        ],
    );
    cluster.start_some(&[0, 1, 2]);
    create_on(&cluster, "t", &[1, 2, 3]);
    let values = vec![vec![b'x'; 1_000]; 4];
    for _ in 0..200 {
        let mut leader = cluster.node(cluster.await_leader()).connect();
        assert_eq!(leader.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }
    // The newest records are sent from memory, which is not throttled.
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_missing();
    assert_prints(&cluster, "health --wait", "");

    assert_prints(&cluster, "drain 3 --no-wait", "draining node");
    await_balance(&cluster, |it| {
        it["moves"][0]["copied_bytes"].as_u64() > Some(0)
            && it["time_left_ms"].as_u64() > Some(60_000)
    });
    assert_move_is_no_fault(&cluster);
    let controller = usize::try_from(quorum(cluster.node(0)).leader_id - 1).unwrap();
    assert_eq!(
        MetricsPage::scrape(cluster.node(controller)).count("thalweg_balancer_moves"),
        1
    );
    cluster.kill(controller);
    cluster.start_missing();
    await_balance(&cluster, |it| {
        it["nodes"][2]["state"] == "draining" && it["moves_left"] == 1
    });

    assert_eq!(configure(&cluster, "bytes.per.second", "100000000"), 0);
    await_replicas(&cluster, &[1, 2, 4]);
    await_balance(&cluster, |it| it["nodes"][2]["state"] == "cordoned");
    assert_eq!(cluster.records().len(), 800);
}

#[test]
fn dead_node_is_replaced_except_during_a_users_reassignment() {
    let mut cluster = growing(4, &["thalweg.balancer.interval.ms=200"]);
    cluster.start_some(&[0, 1, 2]);
    cluster.start_missing();
    create_on(&cluster, "t", &[1, 2, 3]);
    create_on(&cluster, "other", &[4, 1, 2]);
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 5);
    cluster.kill(3);
    assert!(eventually(
        || reassign(&cluster, Some(&[1, 2, 4])) == Some(0)
    ));
    await_balance(&cluster, |it| {
        it["stalls"].to_string().contains("node 4 is down")
    });

    for (name, value) in [("dead.node.ms", "soon"), ("mode", "on"), ("mdoe", "off")] {
        assert_ne!(configure(&cluster, name, value), 0, "{name}");
    }
    assert_eq!(configure(&cluster, "dead.node.ms", "3000"), 0);
    assert!(eventually(|| partitions_of(&cluster, "other")[0]
        .replica_nodes
        == [3, 1, 2]));
    await_balance(&cluster, |it| {
        it["stalls"]
            .to_string()
            .contains("that the balancer did not start")
    });
    assert_eq!(partition(&cluster).unwrap().replica_nodes, [1, 2, 4, 3]);

    assert_eq!(reassign(&cluster, None), Some(0));
    assert_prints(&cluster, "drain 4", "is drained");
    assert_prints(&cluster, "remove 4 --yes", "removed");
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn placed_replicas_move_only_off_a_dead_node_or_on_request() {
    let mut cluster = growing(4, &["thalweg.balancer.interval.ms=200"]);
    for ((.., settings), rack) in cluster.settings.iter_mut().zip(["a", "a", "b", "c"]) {
        settings.push(format!("broker.rack={rack}"));
    }
    cluster.start_some(&[0, 1, 2]);
    cluster.start_missing();
    cli(
        cluster.node(0),
        "topic create t --partitions 1 --replicas 3",
    );
    assert_eq!(reassign(&cluster, Some(&[1, 2, 3])), Some(0));
    create_on(&cluster, "zonal", &[2, 1]);
    create_on(&cluster, "spread", &[1, 4]);
    let replicas =
        |cluster: &TestCluster, topic| partitions_of(cluster, topic)[0].replica_nodes.clone();
    let assert_kept = |cluster: &TestCluster| {
        await_balance(cluster, |it| {
            it["stalls"].to_string().contains("2 partitions, such as") && it["moves_left"] == 0
        });
        await_replicas(cluster, &[1, 2, 3]);
        assert_eq!(replicas(cluster, "zonal"), [2, 1]);
    };
    assert_kept(&cluster);
    (0..4).for_each(|node| cluster.kill(node));
    cluster.start_missing();
    assert_kept(&cluster);

    assert_eq!(configure(&cluster, "dead.node.ms", "3000"), 0);
    cluster.kill(3);
    assert!(eventually(|| replicas(&cluster, "spread") == [1, 3]));
    assert!(cluster.any_logged("moving spread-0 from [1, 4] to [1, 3] (dead node"));
    assert_kept(&cluster);

    cluster.start_missing();
    await_balance(&cluster, |it| it["nodes"][3]["state"] == "up");
    assert_prints(&cluster, "rebalance --replicas 1", "reassigned");
    assert_prints(&cluster, "health --wait", "");
}

#[test]
fn node_in_maintenance_leads_only_what_no_other_can() {
    let mut cluster = growing(3, &["leader.imbalance.check.interval.seconds=1"]);
    cluster.start_missing();
    create_on(&cluster, "t", &[2, 1, 3]);
    create_on(&cluster, "single", &[2]);
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 5);

    assert_prints(
        &cluster,
        "maintenance 2 --wait",
        "1 partitions have no replica to spare",
    );
    assert!(eventually(|| cluster
        .leader()
        .is_some_and(|leader| leader != 1)));
    assert_eq!(led_by(&cluster, "single", 2), 1);
    assert_cli_fails(
        cluster.node(0),
        "cluster maintenance 3 --wait",
        "Node 2 is in maintenance",
    );

    cluster.kill(1);
    written.write(&cluster, 5);
    cluster.start_missing();
    await_replicas(&cluster, &[2, 1, 3]);
    assert_ne!(crate::moves_failures::elect(&cluster), 0);
    await_balance(&cluster, |it| it["nodes"][1]["state"] == "maintenance");
    assert_prints(&cluster, "maintenance 2 --undo", "not in maintenance");
    assert!(eventually(|| cluster.leader() == Some(1)));

    assert_prints(
        &cluster,
        "maintenance 3 --until-restart --wait",
        "can be stopped",
    );
    cluster.kill(2);
    cluster.start_missing();
    await_balance(&cluster, |it| it["nodes"][2]["state"] == "up");

    cluster.kill(2);
    await_balance(&cluster, |it| it["nodes"][2]["state"] == "down");
    assert_cli_fails(
        cluster.node(0),
        "cluster maintenance 2",
        "too few replicas in sync",
    );
    assert_cli_fails(
        cluster.node(0),
        "cluster maintenance 9",
        "not currently registered",
    );
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn replicas_and_voters_are_spread_over_hosts_so_that_one_can_be_lost() {
    const HOSTS: [&str; 6] = ["a", "a", "a", "b", "b", "c"];
    let mut cluster = growing(6, &["thalweg.balancer.interval.ms=200"]);
    for ((.., settings), host) in cluster.settings.iter_mut().zip(HOSTS) {
        settings.push(format!("broker.rack={host}"));
    }
    let hosts_of = |nodes: &[i32]| {
        let host = |&node: &i32| HOSTS[usize::try_from(node - 1).unwrap()];
        let mut hosts = Vec::from_iter(nodes.iter().map(host));
        hosts.sort_unstable();
        hosts.concat()
    };
    let is_spread = |cluster: &TestCluster, topic| {
        let partitions = partitions_of(cluster, topic);
        let mut all = partitions.iter();
        !partitions.is_empty()
            && all.all(|it| it.leader_id > 0 && hosts_of(&it.replica_nodes) == "abc")
    };

    // The first host starts alone, and has all voters and replicas.
    cluster.start_some(&[0, 1, 2]);
    let mut written = TrackedProducer::with_new_topic(&cluster);
    written.write(&cluster, 3);
    cluster.start_missing();
    assert_prints(&cluster, "health --wait", "");
    assert!(eventually(|| is_spread(&cluster, "t")));
    let voters = quorum(cluster.node(0)).current_voters;
    let voters = Vec::from_iter(voters.iter().map(|it| it.replica_id));
    assert_eq!(hosts_of(&voters), "aabbc");

    assert_eq!(configure(&cluster, "dead.node.ms", "3000"), 0);
    (0..3).for_each(|node| cluster.kill(node));
    written.write(&cluster, 3);
    await_balance(&cluster, |it| {
        it["stalls"].to_string().contains("start a node in rack a")
    });
    cli(
        cluster.node(3),
        "topic create u --partitions 3 --replicas 3",
    );
    cli(cluster.node(3), "topic add-partitions u --to 6 --yes");
    assert!(eventually(|| partitions_of(&cluster, "u").len() == 6));
    for topic in ["t", "u"] {
        assert!(eventually(|| is_spread(&cluster, topic)), "{topic}");
    }

    assert_prints(&cluster, "drain 1 2 3", "drained");
    assert_eq!(hosts_of(&partition(&cluster).unwrap().replica_nodes), "bbc");
    assert_eq!(cluster.records(), written.values);
}
