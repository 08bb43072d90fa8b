//! Every listener of a secured node, with an anonymous user and with one who has been removed.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use tempfile::tempdir;

use super::secured::{INTER_BROKER, cluster, controller_address, login, ok_as, run_as};
use crate::certificates::file;
use crate::harness::Broker;
use crate::http::{curl, url};
use crate::metrics::ANY_PORT;
use crate::trio::{COMBINED, TestCluster, free_port};

const SECRET_NAMES: [&str; 2] = ["cards", "billing"];

/// A node with a topic, a group and the user `ann`. Returns it with its HTTPS address.
fn start(protocol: &str) -> (TestCluster, String) {
    let https = format!("https://127.0.0.1:{}", free_port());
    let listeners = format!("thalweg.http.listeners={https}");
    let mut more = vec![INTER_BROKER, "group.initial.rebalance.delay.ms=0"];
    more.extend(protocol.ends_with("_SSL").then_some(&*listeners));
    let mut cluster = cluster(&[COMBINED], protocol, &more);
    cluster.start_missing();
    let (node, admin) = (cluster.node(0), login(protocol, "admin"));
    ok_as(node, &admin, "user set ann", "pw\n");
    ok_as(node, &admin, "produce cards", "one\n");
    ok_as(
        node,
        &admin,
        "consume cards --from-beginning --group billing -n 1",
        "",
    );
    (cluster, https)
}

fn names_in(page: &str) -> [bool; 2] {
    SECRET_NAMES.map(|name| page.contains(name))
}

#[test]
fn no_listener_serves_an_anonymous_or_a_removed_user() {
    let (cluster, _) = start("SASL_PLAINTEXT");
    let (node, controller) = (cluster.node(0), controller_address(&cluster, 0));
    let serves = |user: Option<&str>| {
        let login = user
            .map(|it| login("SASL_PLAINTEXT", it))
            .unwrap_or_default();
        let kafka = |line: &str| run_as(node, &login, line, "pw\n").code == Some(0);
        let basic = user.map(|it| format!("-u{it}:pw"));
        let http = |path| curl(&url(node, path), &Vec::from_iter(basic.as_deref()), None);
        [
            ("Kafka", kafka("topic list --timeout 3s")),
            (
                "controller",
                kafka(&format!("user set eve -b {controller} --timeout 3s")),
            ),
            ("API", http("/api/v1/topics").status == 200),
            ("registry", http("/subjects").status == 200),
            ("REST proxy", http("/topics").status == 200),
            ("metrics", names_in(&http("/metrics").body) != [false; 2]),
        ]
    };

    assert!(
        serves(Some("ann")).iter().all(|it| it.1),
        "{:?}",
        serves(Some("ann"))
    );
    ok_as(
        node,
        &login("SASL_PLAINTEXT", "admin"),
        "user remove ann --yes",
        "",
    );
    for user in [None, Some("ann")] {
        let served = serves(user);
        assert!(served.iter().all(|it| !it.1), "{user:?}: {served:?}");
    }

    let page = curl(&url(node, "/metrics"), &[], None);
    page.assert(200, "\nthalweg_metrics_withheld 1\n");
    page.assert(200, "\nthalweg_requests_total{api=\"Produce\"} 1\n");
    curl(&url(node, "/readyz"), &[], None).assert(200, "ready");
}

#[test]
fn removing_a_user_closes_the_connection_of_a_waiting_consumer() {
    let (cluster, _) = start("SASL_PLAINTEXT");
    let (node, admin) = (cluster.node(0), login("SASL_PLAINTEXT", "admin"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.args(["consume", "cards", "--from-beginning", "--follow", "-b"]);
    command
        .arg(format!("127.0.0.1:{}", node.port))
        .args(login("SASL_PLAINTEXT", "ann"));
    let mut consumer = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "one");

    ok_as(node, &admin, "user set ann", "rotated\n");
    ok_as(node, &admin, "produce cards", "two\n");
    assert_eq!(lines.next().unwrap(), "two");

    ok_as(node, &admin, "user remove ann --yes", "");
    ok_as(node, &admin, "produce cards", "secret\n");
    assert_eq!(lines.next(), None);
    assert!(!consumer.wait().unwrap().success());
}

#[test]
fn a_connected_producer_writes_nothing_after_its_user_is_removed() {
    let (cluster, _) = start("SASL_PLAINTEXT");
    let (node, admin) = (cluster.node(0), login("SASL_PLAINTEXT", "admin"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command
        .args(["produce", "cards", "-b"])
        .arg(format!("127.0.0.1:{}", node.port))
        .args(login("SASL_PLAINTEXT", "ann"));
    let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"two\n").unwrap();
    ok_as(
        node,
        &admin,
        "consume cards --from-beginning --follow -n 2",
        "",
    );

    ok_as(node, &admin, "user remove ann --yes", "");
    input.write_all(b"forbidden\n").unwrap();
    drop(input);
    assert!(!producer.wait().unwrap().success());
    let stored = ok_as(node, &admin, "consume cards --from-beginning", "");
    assert_eq!(stored, "one\ntwo\n");
}

#[test]
fn http_takes_no_password_without_tls_if_no_kafka_listener_does() {
    let (cluster, https) = start("SASL_SSL");
    let (node, ca) = (cluster.node(0), file("ca.pem").display().to_string());
    for (path, options) in [
        ("/subjects", &["-uann:pw"][..]),
        ("/subjects", &[]),
        ("/metrics", &["-uann:pw"]),
        (
            "/api/v1/session",
            &[
                "-HContent-Type: application/json",
                r#"-d{"username":"ann","password":"pw"}"#,
            ],
        ),
    ] {
        let reply = curl(&url(node, path), options, None);
        reply.assert(403, "thalweg.http.listeners=https://");
        assert!(!reply.head.to_lowercase().contains("www-authenticate"));
    }

    let page = curl(
        &format!("{https}/metrics"),
        &["-uann:pw", "--cacert", &ca],
        None,
    );
    page.assert(200, "\nthalweg_metrics_withheld 0\n");
    assert_eq!(names_in(&page.body), [true; 2]);
}

#[test]
fn an_open_broker_ignores_credentials() {
    let data = tempdir().unwrap();
    let broker = Broker::start_with(data.path(), &[ANY_PORT]);
    for header in [
        "-u:",
        "-uany:thing",
        "-HAuthorization: Bearer x",
        "-HAuthorization: other",
    ] {
        curl(&url(&broker, "/subjects"), &[header], None).assert(200, "[]");
    }
}

#[test]
fn the_fluvio_listeners_of_a_secured_node_need_certificates_or_acls() {
    let admin = free_port();
    let listeners = [("admin", admin), ("data", free_port())]
        .map(|(name, port)| format!("thalweg.fluvio.{name}.listener=127.0.0.1:{port}"));
    let start = |more: &[&str]| {
        let more = [&[INTER_BROKER, &listeners[0], &listeners[1]], more].concat();
        let cluster = cluster(&[COMBINED], "SASL_SSL", &more);
        let (data, port, settings) = &cluster.settings[0];
        let node = Broker::start_on(data, *port, &crate::certificates::borrowed(settings));
        node.map(|node| (node, cluster))
    };
    let certificates = [
        "thalweg.fluvio.security.protocol=SSL",
        "listener.name.fluvio.ssl.client.auth=required",
    ];
    let refusal = start(&[]).err().unwrap();
    assert!(
        certificates.iter().all(|it| refusal.contains(it)),
        "{refusal}"
    );
    drop(start(&certificates).unwrap());

    let _running = start(&[super::secured::AUTHORIZER, "super.users=User:admin"]).unwrap();
    assert_eq!(
        crate::fluvio::Fluvio::connect(admin).create_topic("t"),
        thalweg_wire::fluvio::ErrorCode::PermissionDenied
    );
}
