//! The controller listener of a cluster whose clients all need a login.

use super::secured::{AUTHORIZER, INTER_BROKER, cluster, controller_address, login, ok_as, run_as};
use crate::certificates::{await_log, borrowed};
use crate::harness::{Broker, eventually};
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster, free_port};

const SASL: &str = "SASL_PLAINTEXT";
const ACLS: [&str; 2] = [AUTHORIZER, "super.users=User:admin"];

fn assert_replicates(cluster: &mut TestCluster, protocol: &str) {
    cluster.start_missing();
    let (last, admin) = (
        cluster.node(cluster.running.len() - 1),
        login(protocol, "admin"),
    );
    ok_as(last, &admin, "produce t", "one\n");
    assert_eq!(
        ok_as(last, &admin, "consume t --from-beginning", ""),
        "one\n"
    );
    ok_as(last, &admin, "cluster health --wait", "");
}

/// Neither a node nor an admin client gets in without credentials.
fn assert_refuses_strangers(cluster: &TestCluster) {
    let (target, own) = (controller_address(cluster, 0), free_port());
    let port = free_port();
    let settings = [
        "node.id=9".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{own}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers={target}"),
    ];
    let data = cluster.settings[0].0.with_file_name("9");
    let stranger = Broker::start_no_wait(&data, port, &borrowed(&settings));
    await_log(cluster.node(0), "a connection to the peer port was refused");
    assert!(
        !stranger.log().contains("is connected"),
        "{}",
        stranger.log()
    );

    let line = format!("user set eve -b {target} --timeout 3s");
    assert_ne!(run_as(cluster.node(0), &[], &line, "pw\n").code, Some(0));
}

/// The settings in the message of a node that refuses to start. The last one declares trust.
fn advised_lines(cluster: &TestCluster, node: usize) -> Vec<String> {
    let (data, port, settings) = &cluster.settings[node];
    let log = Broker::start_on(data, *port, &borrowed(settings))
        .err()
        .unwrap();
    let (_, advice) = log.split_once("give every node these lines").expect(&log);
    let lines = advice
        .lines()
        .map(str::trim)
        .filter(|line| line.contains('='));
    lines.map(str::to_owned).collect()
}

fn add_settings(cluster: &mut TestCluster, lines: &[String]) {
    for (_, _, settings) in &mut cluster.settings {
        settings.extend_from_slice(lines);
    }
}

#[test]
fn nodes_sign_in_with_the_credentials_for_traffic_between_brokers() {
    for (protocol, more) in [
        (SASL, [&ACLS[..], &[INTER_BROKER]].concat()),
        ("SASL_SSL", vec![INTER_BROKER]),
        ("SSL", Vec::new()),
    ] {
        let mut cluster = cluster(&[COMBINED; 3], protocol, &more);
        assert_replicates(&mut cluster, protocol);
        assert_refuses_strangers(&cluster);
    }
}

#[test]
fn nodes_without_such_credentials_name_the_lines_that_secure_them() {
    for (roles, more) in [
        ([COMBINED; 3], ACLS.to_vec()),
        ([CONTROLLER, BROKER, BROKER], vec![INTER_BROKER]),
    ] {
        let mut cluster = cluster(&roles, SASL, &more);
        let mut lines = advised_lines(&cluster, 2);
        lines.pop();
        add_settings(&mut cluster, &lines);
        assert_replicates(&mut cluster, SASL);
        assert_refuses_strangers(&cluster);
    }
}

#[test]
fn a_trusted_network_needs_no_credentials_and_can_be_secured_later() {
    let mut cluster = cluster(&[COMBINED; 3], SASL, &ACLS);
    let trust = advised_lines(&cluster, 0).pop().unwrap();
    assert_eq!(trust, "thalweg.controller.network.trusted=true");
    add_settings(&mut cluster, &[trust]);
    assert_replicates(&mut cluster, SASL);

    for node in &mut cluster.running {
        assert!(node.take().unwrap().terminate().success());
    }
    let secured = ["thalweg.controller.network.trusted=false", INTER_BROKER];
    add_settings(&mut cluster, &secured.map(str::to_owned));
    cluster.start_missing();
    let admin = login(SASL, "admin");
    assert_eq!(
        ok_as(cluster.node(0), &admin, "consume t --from-beginning", ""),
        "one\n"
    );
    assert_refuses_strangers(&cluster);
}

#[test]
fn a_single_node_needs_no_credentials_and_keeps_its_controller_listener_closed() {
    let mut cluster = cluster(&[COMBINED], SASL, &[]);
    assert_replicates(&mut cluster, SASL);
    std::net::TcpStream::connect(controller_address(&cluster, 0)).unwrap_err();
}

#[test]
fn a_first_node_whose_settings_name_no_others_is_not_taken_for_a_single_one() {
    let mut cluster = cluster(&[COMBINED; 2], SASL, &[INTER_BROKER]);
    let first = format!(
        "controller.quorum.voters=1@{}",
        controller_address(&cluster, 0)
    );
    add_settings(&mut cluster, &[first]);
    assert_replicates(&mut cluster, SASL);

    cluster.kill(0);
    cluster.settings[0].2.retain(|it| it != INTER_BROKER);
    assert_eq!(
        advised_lines(&cluster, 0).pop().unwrap(),
        "thalweg.controller.network.trusted=true"
    );
}

/// Each disk is given the mount id of another boot, as after a power loss of its machine.
#[test]
fn a_stored_user_gives_up_a_node_after_a_power_loss_of_all_nodes() {
    let users = [AUTHORIZER, "super.users=User:admin;User:root", INTER_BROKER];
    let mut cluster = cluster(&[COMBINED; 3], SASL, &users);
    assert_replicates(&mut cluster, SASL);
    ok_as(
        cluster.node(0),
        &login(SASL, "admin"),
        "user set root",
        "pw\n",
    );
    let root = login(SASL, "root");
    for node in cluster.running.iter().flatten() {
        assert!(eventually(
            || run_as(node, &root, "topic list", "").code == Some(0)
        ));
    }
    cluster
        .running
        .iter()
        .flatten()
        .for_each(|node| node.signal("STOP"));
    for node in 0..3 {
        cluster.kill(node);
        crate::rollback::reboot(&cluster.settings[node].0);
    }

    for node in 0..2 {
        let (data, port, settings) = &cluster.settings[node];
        cluster.running[node] = Some(Broker::start_no_wait(data, *port, &borrowed(settings)));
    }
    await_log(cluster.node(0), "It waits without a time limit");
    let both = format!(
        "-b 127.0.0.1:{},127.0.0.1:{}",
        cluster.node(0).port,
        cluster.node(1).port
    );
    let give_up = format!("cluster give-up 3 --yes {both}");
    assert!(eventually(|| run_as(cluster.node(0), &root, &give_up, "")
        .code
        == Some(0)));
    let read = || run_as(cluster.node(0), &root, "consume t --from-beginning", "").stdout;
    assert!(eventually(|| read() == "one\n"));
}
