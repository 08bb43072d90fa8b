//! What a node tells systemd, Kubernetes and log collectors.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use serde_json::Value;

use crate::certificates::{await_log, file};
use crate::commands::cli;
use crate::harness::{Broker, batch, eventually, next_port};
use crate::metrics::http_request;
use crate::moves::{create_on, partition, reassign};
use crate::trio::TestCluster;

#[test]
fn systemd_learns_of_readiness_and_of_a_wrong_setting() {
    let (folder, port) = (tempfile::tempdir().unwrap(), next_port());
    let (data, path) = (folder.path().join("data"), folder.path().join("notify"));
    let socket = UnixDatagram::bind(&path).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let start = |settings: &[&str]| {
        let mut command = Broker::command(&data, port, settings);
        command
            .env("NOTIFY_SOCKET", &path)
            .env("THALWEG_LOG_FORMAT", "json");
        Broker::spawn(command, &data, port)
    };
    assert_eq!(start(&["log.retention.hours=7d"]).wait_for_exit(), Some(78));

    let (broker, mut message) = (start(&[]), [0; 100]);
    let length = socket.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1\nSTATUS=serving");
    broker.signal("HUP");
    await_log(&broker, "SIGHUP is ignored");
    broker.connect().create_topic("t").unwrap();
    let log = broker.log();
    let line = log.lines().find(|line| line.contains("SIGHUP")).unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(line).unwrap()["level"],
        "INFO"
    );
}

#[test]
fn the_two_files_of_a_tls_secret_are_reloaded() {
    for forms in [
        &["ssl.keystore.location=DIR"][..],
        &[
            "config.providers=dir",
            "ssl.keystore.key=${dir:DIR:tls.key}",
            "ssl.keystore.certificate.chain=${dir:DIR:tls.crt}",
        ],
    ] {
        let [secret, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let install = |from, to| {
            std::fs::copy(file(from), secret.path().join("draft")).unwrap();
            std::fs::rename(secret.path().join("draft"), secret.path().join(to)).unwrap();
        };
        install("leaf.key", "tls.key");
        install("server.pem", "tls.crt");
        let settings = Vec::from_iter(
            forms
                .iter()
                .map(|it| it.replace("DIR", secret.path().to_str().unwrap())),
        );
        let (broker, _) = crate::secure::start(
            data.path(),
            "SSL",
            &crate::certificates::borrowed(&settings),
        );
        install("v1-expired.pem", "tls.crt");
        await_log(&broker, "the TLS certificate has expired");
    }
}

/// Three nodes, and a topic on these of them that takes long to copy.
fn with_throttled_topic(brokers: &[i32]) -> TestCluster {
    let nodes = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    create_on(&nodes, "t", brokers);
    let records = batch(&[vec![b'x'; 500_000]], None);
    for _ in 0..20 {
        let produce = || {
            nodes
                .node(nodes.await_leader())
                .connect()
                .produce("t", 0, records.clone())
        };
        assert!(eventually(|| produce().unwrap().0 == 0));
    }
    cli(
        nodes.node(0),
        "topic alter t --set leader.replication.throttled.replicas=*",
    );
    throttle(&nodes, 100_000);
    nodes
}

fn throttle(nodes: &TestCluster, rate: u32) {
    for id in 1..=2 {
        cli(
            nodes.node(0),
            &format!("config set broker {id} leader.replication.throttled.rate={rate}"),
        );
    }
}

#[test]
fn a_node_is_ready_while_a_partition_moves_to_it() {
    let nodes = with_throttled_topic(&[1]);
    assert!(eventually(|| reassign(&nodes, Some(&[1, 3])) == Some(0)));
    let probe = "GET /readyz HTTP/1.1\r\nConnection: close\r\n\r\n";
    assert!(eventually(
        || http_request(nodes.node(2), probe).contains(" 200 ")
    ));
    assert_eq!(partition(&nodes).unwrap().isr_nodes, [1]);
}

#[test]
fn an_empty_node_is_ready_only_when_its_replicas_have_caught_up() {
    let mut nodes = with_throttled_topic(&[1, 2, 3]);
    nodes.lose_disks(&[2]);
    nodes.start_missing();

    let probe = || {
        http_request(
            nodes.node(2),
            "GET /readyz HTTP/1.1\r\nConnection: close\r\n\r\n",
        )
    };
    assert!(eventually(|| {
        let response = probe();
        assert!(response.contains(" 503 "), "{response}");
        response.contains("1 replicas of this node are catching up")
    }));
    throttle(&nodes, 1_000_000_000);
    assert!(eventually(|| probe().contains(" 200 ")));
}

#[test]
fn only_a_browser_is_sent_from_the_root_to_the_console() {
    let (broker, _data) = crate::commands::single_node();
    for (accepted, expected) in [
        ("text/html,application/xhtml+xml", "location: ui"),
        ("text/html, */*", "{}"),
    ] {
        let request = format!(
            "GET / HTTP/1.1\r\nHost: localhost\r\nAccept: {accepted}\r\nConnection: close\r\n\r\n"
        );
        let response = http_request(&broker, &request);
        assert!(response.to_lowercase().contains(expected), "{response}");
    }
}
