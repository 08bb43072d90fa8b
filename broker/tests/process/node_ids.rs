//! The ids of nodes that start with `--join` and no id.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use thalweg_wire::messages::MetadataRequest;

use crate::commands::cli;
use crate::harness::{Broker, eventually};
use crate::trio::free_port;

/// The directory and the ports of a node.
struct Machine {
    directory: TempDir,
    clients: u16,
    peers: u16,
}

impl Machine {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            clients: free_port(),
            peers: free_port(),
        }
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn command(&self, seeds: &[&Self], settings: &[&str]) -> Command {
        let listeners = format!(
            "listeners=PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}",
            self.clients, self.peers
        );
        let settings = [&[listeners.as_str()], settings].concat();
        let mut command = Broker::command(&self.data(), self.clients, &settings);
        // As with a host name, a node has to connect to learn that an address is its own.
        for seed in seeds {
            command.args(["--join", &format!("localhost:{}", seed.peers)]);
        }
        command
    }

    fn spawn(&self, seeds: &[&Self], settings: &[&str]) -> Broker {
        Broker::spawn(self.command(seeds, settings), &self.data(), self.clients)
    }

    fn start(&self, seed: &Self) -> Broker {
        Broker::await_ready(self.command(&[seed], &[]), &self.data(), self.clients).unwrap()
    }

    fn stored(&self, key: &str) -> String {
        let text = fs::read_to_string(self.data().join("meta.properties")).unwrap();
        let mut values = text.lines().filter_map(|line| line.split_once('='));
        let (_, value) = values.find(|(name, _)| *name == key).unwrap();
        value.to_owned()
    }
}

fn await_log(node: &Broker, text: &str) {
    assert!(eventually(|| node.log().contains(text)), "{}", node.log());
}

/// Waits until each of these nodes serves, and lists exactly these brokers.
fn await_brokers<const N: usize>(nodes: &[&Broker], expected: [i32; N]) {
    for node in nodes {
        await_log(node, "Kafka Server started");
        let listed = || -> BTreeSet<i32> {
            let response = node.connect().call(&MetadataRequest::default(), 9).unwrap();
            response.brokers.iter().map(|it| it.node_id).collect()
        };
        assert!(eventually(|| listed() == expected.into()), "{:?}", listed());
    }
}

#[test]
fn nodes_that_start_together_get_consecutive_ids() {
    let machines = [(); 4].map(|()| Machine::new());
    let seeds = [&machines[0], &machines[1]];
    let nodes = machines.each_ref().map(|it| it.spawn(&seeds, &[]));
    await_brokers(&nodes.each_ref(), [1001, 1002, 1003, 1004]);
    cli(&nodes[3], "cluster health --wait");
}

#[test]
fn ids_of_stopped_and_removed_nodes_are_not_given_out() {
    let [a, b, c, d, e] = [(); 5].map(|()| Machine::new());
    let (first, second, third) = (a.start(&a), b.start(&a), c.start(&b));
    await_brokers(&[&first, &second], [1001, 1002, 1003]);

    third.kill();
    let fourth = d.start(&b);
    assert_eq!(d.stored("node.id"), "1004");
    let third = c.start(&a);
    assert_eq!(c.stored("node.id"), "1003");

    fourth.kill();
    cli(&first, "cluster remove 1004 --yes");
    let fifth = e.start(&c);
    await_brokers(&[&first, &third, &fifth], [1001, 1002, 1003, 1005]);
}

#[test]
fn a_node_that_is_killed_while_it_joins_starts_again() {
    let [a, b] = [(); 2].map(|()| Machine::new());
    let waiting = b.spawn(&[&a], &[]);
    await_log(&waiting, "waiting for");
    waiting.kill();

    let first = a.start(&a);
    let renamed = b.spawn(&[&a], &[]);
    await_log(&renamed, "this node gets node.id 1002");
    renamed.kill();

    let second = b.start(&a);
    await_brokers(&[&first, &second], [1001, 1002]);
    cli(&second, "cluster health --wait");
}

#[test]
fn an_id_that_was_stored_before_is_kept() {
    let [a, b] = [(); 2].map(|()| Machine::new());
    let waiting = b.spawn(&[&a], &["node.id=15176"]);
    await_log(&waiting, "waiting for");
    waiting.kill();

    let (first, second) = (a.start(&a), b.start(&a));
    await_brokers(&[&first, &second], [1001, 15176]);
}

#[test]
fn chosen_ids_do_not_meet_assigned_ones() {
    let [a, b, c, d] = [(); 4].map(|()| Machine::new());
    let (first, second) = (a.start(&a), b.start(&a));
    let chosen = [
        c.spawn(&[&a], &["node.id=1"]),
        d.spawn(&[&a], &["node.id=2"]),
    ];
    await_brokers(
        &[&first, &second, &chosen[0], &chosen[1]],
        [1, 2, 1001, 1002],
    );
}

#[test]
fn a_node_with_a_lower_id_than_its_seed_founds_no_cluster() {
    let [a, b] = [(); 2].map(|()| Machine::new());
    let second = b.spawn(&[&a], &["node.id=2"]);
    await_log(&second, "waiting for");
    let first = a.spawn(&[&a], &["node.id=7"]);
    await_brokers(&[&first, &second], [2, 7]);
    assert_eq!(a.stored("founding.id"), b.stored("founding.id"));
}

#[test]
fn a_node_with_the_id_of_its_seed_is_told_so_and_joins_with_another() {
    let [a, b, c] = [(); 3].map(|()| Machine::new());
    let first = a.start(&a);
    let twin = b.spawn(&[&a], &["node.id=1001"]);
    await_log(&twin, "it cannot connect to localhost:");
    await_log(&twin, "two running nodes have node.id 1001");
    assert!(!twin.log().contains("unreachable"), "{}", twin.log());
    twin.kill();

    let second = c.spawn(&[&a], &["node.id=2"]);
    await_brokers(&[&first, &second], [2, 1001]);
}
