//! Nodes that run but cannot reach each other. None of them is advised or accepted as lost.

use std::fs;
use std::net::TcpListener;

use crate::certificates::file;
use crate::commands::{assert_cli_fails, cli, run};
use crate::harness::{Broker, eventually, next_port};
use crate::metrics::MetricsPage;
use crate::moves::create_on;
use crate::rollback::start_no_wait;
use crate::trio::TestCluster;

const VOTERS: &str = "controller.quorum.voters";

/// Waits until health reports all these texts. It must not advise a command that can lose data.
fn await_safe_advice(node: &Broker, texts: &[&str]) {
    let mut health = String::new();
    let is_reported = eventually(|| {
        let output = run(node, &["cluster", "health"], b"");
        health = output.stdout + &output.stderr;
        texts.iter().all(|text| health.contains(text))
    });
    assert!(is_reported, "{health}");
    assert!(
        !health.contains("give-up") && !health.contains("thalweg recover"),
        "{health}"
    );
}

/// Restarts a node with other ports for some of the voters.
fn redirect(nodes: &mut TestCluster, node: usize, ports: &[(usize, u16)]) {
    let settings = &mut nodes.settings[node].2;
    let setting = settings
        .iter_mut()
        .find(|it| it.starts_with(VOTERS))
        .unwrap();
    let mut voters: Vec<_> = setting[VOTERS.len() + 1..]
        .split(',')
        .map(str::to_owned)
        .collect();
    for &(id, port) in ports {
        voters[id - 1] = format!("{id}@127.0.0.1:{port}");
    }
    *setting = format!("{VOTERS}={}", voters.join(","));
    nodes.running[node].take().unwrap().terminate();
    start_no_wait(nodes, node);
}

#[test]
fn expired_certificates_are_named_and_replacing_them_heals_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let (keystore, draft) = (folder.path().join("node.pem"), folder.path().join("draft"));
    let install = |certificate| {
        let parts = ["leaf.key", certificate].map(|name| fs::read(file(name)).unwrap());
        fs::write(&draft, parts.concat()).unwrap();
        fs::rename(&draft, &keystore).unwrap();
    };
    install("server.pem");
    let mut nodes = TestCluster::prepare(VOTERS, |id| format!("{id}@"));
    for (_, _, settings) in &mut nodes.settings {
        settings.extend([
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL".to_owned(),
            format!("ssl.keystore.location={}", keystore.display()),
            format!("ssl.truststore.location={}", file("ca.pem").display()),
        ]);
    }
    nodes.start_missing();
    create_on(&nodes, "t", &[1, 2, 3]);
    cli(nodes.node(0), "produce t -v before");
    let is_valid = |node| {
        let page = MetricsPage::scrape(node);
        page.get(r#"thalweg_certificate_expiry_timestamp_seconds{listener="controller",certificate="own"}"#)
            > page.get("process_start_time_seconds")
    };
    assert!(is_valid(nodes.node(0)));

    install("ca-flag-expired.pem");
    let expired = |id| format!("certificate of the controller listener of node {id} expired at");
    await_safe_advice(nodes.node(0), &[&expired(1), &expired(2), &expired(3)]);
    assert!(!is_valid(nodes.node(0)));
    assert_cli_fails(nodes.node(0), "cluster health", "");

    redirect(&mut nodes, 2, &[]);
    await_safe_advice(
        nodes.node(2),
        &[&expired(3), "cannot reach node 1, which is running"],
    );
    assert_cli_fails(
        nodes.node(2),
        "cluster give-up 1 2 --yes",
        "node 1 is running",
    );

    install("server.pem");
    assert!(eventually(|| run(
        nodes.node(2),
        &["cluster", "health"],
        b""
    )
    .code
        == Some(0)));
    assert_eq!(nodes.records(), ["before"]);
}

#[test]
fn another_security_protocol_is_named_and_correcting_it_heals_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let keystore = folder.path().join("node.pem");
    let parts = ["leaf.key", "server.pem"].map(|name| fs::read(file(name)).unwrap());
    fs::write(&keystore, parts.concat()).unwrap();
    let mut nodes = TestCluster::start(VOTERS, |id| format!("{id}@"));
    create_on(&nodes, "t", &[1, 2, 3]);
    cli(nodes.node(0), "produce t -v before");

    let plain = nodes.settings[2].2.clone();
    nodes.settings[2].2.extend([
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL".to_owned(),
        format!("ssl.keystore.location={}", keystore.display()),
        format!("ssl.truststore.location={}", file("ca.pem").display()),
    ]);
    redirect(&mut nodes, 2, &[]);
    await_safe_advice(
        nodes.node(0),
        &["cannot reach node 3, which is running", "security protocol"],
    );
    assert_cli_fails(
        nodes.node(0),
        "cluster give-up 3 --yes",
        "node 3 is running",
    );

    nodes.settings[2].2 = plain;
    redirect(&mut nodes, 2, &[]);
    cli(nodes.node(0), "cluster health --wait --timeout 2m");
    assert_eq!(nodes.records(), ["before"]);
}

#[test]
fn a_node_can_be_given_up_once_nothing_listens_at_its_address() {
    let mut nodes = TestCluster::start(VOTERS, |id| format!("{id}@"));
    let voters = nodes.settings[0].2.iter().find(|it| it.starts_with(VOTERS));
    let address = voters.unwrap().rsplit_once('@').unwrap().1.to_owned();
    nodes.kill(2);
    let silent = TcpListener::bind(address).unwrap();
    await_safe_advice(nodes.node(0), &["cannot reach node 3, which is running"]);
    let command = "cluster give-up 3 --yes";
    assert_cli_fails(
        nodes.node(0),
        command,
        "first stop the process at its address",
    );
    drop(silent);
    cli(nodes.node(0), command);
}

#[test]
fn a_node_whose_peers_dial_an_old_address_says_so() {
    let mut nodes = TestCluster::start(VOTERS, |id| format!("{id}@"));
    let (_, port, settings) = &mut nodes.settings[2];
    let moved = next_port();
    settings.push(format!(
        "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{moved}"
    ));
    redirect(&mut nodes, 2, &[]);
    let cause = "these peers have not connected to it: node 1, node 2. They dial 127.0.0.1:";
    assert!(
        eventually(|| nodes.node(2).log().contains(cause)),
        "{}",
        nodes.node(2).log()
    );
    assert!(!nodes.any_logged("thalweg recover"));
    assert_cli_fails(
        nodes.node(0),
        "cluster give-up 3 --yes",
        "node 3 is running",
    );
}

#[test]
fn clients_find_a_leader_that_their_bootstrap_server_cannot_reach() {
    let mut nodes = TestCluster::start(VOTERS, |id| format!("{id}@"));
    create_on(&nodes, "t", &[2]);
    // Only node 1 keeps the real addresses of the others.
    let closed = [(2, next_port()), (3, next_port())];
    for node in [2, 1] {
        redirect(&mut nodes, node, &closed);
        assert!(eventually(|| run(
            nodes.node(node),
            &["topic", "list"],
            b""
        )
        .code
            == Some(0)));
    }
    await_safe_advice(
        nodes.node(2),
        &["node 3 cannot reach node 2, which is running"],
    );
    cli(nodes.node(2), "produce t -v across");
    assert_eq!(nodes.records(), ["across"]);

    nodes.kill(1);
    let leader = || nodes.node(2).connect().leader_and_epoch("t");
    assert!(eventually(
        || leader().is_none_or(|(leader, _)| leader == -1)
    ));
}
