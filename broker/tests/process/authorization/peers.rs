//! The controller listener, where the truststore also has a client's certificate.

use std::fs;

use super::AUTHORIZER;
use crate::commands::done;
use crate::harness::{Broker, becomes};
use crate::secure::store;
use crate::trio::{Trio, free_port};

const NODE: &str = "User:CN=node,O=Example";
const ALICE_REFUSED: &str = "is not authorized: User:CN=alice lacks ClusterAction";

fn keystore(name: &str) -> String {
    format!("ssl.keystore.location={}", store(name).display())
}

fn configure(trio: &mut Trio, more: &[&str]) {
    for (_, _, settings) in &mut trio.settings {
        settings.extend(more.iter().map(ToString::to_string));
    }
}

fn prepare() -> Trio {
    let mut trio = Trio::prepare("controller.quorum.voters", |id| format!("{id}@"));
    let trusted = ["node.pem", "alice.pem"].map(|name| fs::read_to_string(store(name)).unwrap());
    configure(
        &mut trio,
        &[
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
            &keystore("new.p12"),
            "ssl.keystore.password=secret",
            &format!("ssl.truststore.certificates={}", trusted.concat()),
        ],
    );
    trio
}

fn start_as_alice(trio: &Trio, index: usize) -> Broker {
    let (data, port, settings) = &trio.settings[index];
    let alice = keystore("alice.pem");
    let settings: Vec<_> = settings
        .iter()
        .chain([&alice])
        .map(String::as_str)
        .collect();
    Broker::begin(data, *port, &settings)
}

fn logs(node: &Broker, text: &str) {
    assert!(
        becomes(|| node.said().contains(text)),
        "{text}: {}",
        node.said()
    );
}

/// Alice's node is refused until it has ClusterAction, and then it starts.
fn needs_cluster_action(member: &Broker, alice: &Broker) {
    logs(alice, ALICE_REFUSED);
    logs(member, ALICE_REFUSED);
    assert!(!alice.said().contains("is connected"), "{}", alice.said());
    done(
        member,
        &[
            "acl",
            "allow",
            "User:CN=alice",
            "cluster-action",
            "--cluster",
        ],
        b"",
    );
    logs(alice, "Kafka Server started");
}

#[test]
fn a_new_node_needs_cluster_action() {
    let mut trio = prepare();
    configure(
        &mut trio,
        &[AUTHORIZER, &format!("super.users=User:ANONYMOUS;{NODE}")],
    );
    trio.start_missing();
    let (data, _, mut settings) = trio.settings[0].clone();
    let (port, controller) = (free_port(), free_port());
    settings.extend([
        "node.id=4".to_owned(),
        // It has no ACLs yet, and no other reason to trust the members than their addresses.
        "super.users=User:ANONYMOUS".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
    ]);
    trio.settings
        .push((data.with_file_name("4"), port, settings));
    needs_cluster_action(trio.running[0].as_ref().unwrap(), &start_as_alice(&trio, 3));
}

#[test]
fn members_stay_without_cluster_action_but_are_bound_to_their_principals() {
    let mut trio = prepare();
    trio.start_missing();
    (0..3).for_each(|node| trio.kill(node));
    configure(&mut trio, &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    trio.start_missing();
    for node in trio.running.iter().flatten().take(2) {
        logs(node, "node 3 is connected");
        logs(node, "node 3 is accepted only as an existing member");
        logs(
            node,
            &format!("`thalweg acl allow '{NODE}' cluster-action --cluster`"),
        );
    }
    (0..3).for_each(|node| trio.kill(node));
    trio.running[2] = Some(start_as_alice(&trio, 2));
    trio.start_missing();
    needs_cluster_action(
        trio.running[0].as_ref().unwrap(),
        trio.running[2].as_ref().unwrap(),
    );
}
