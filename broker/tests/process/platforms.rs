//! The portable implementation beside that for Linux, and what else a laptop needs.

use std::collections::BTreeSet;
use std::fs;
use std::sync::OnceLock;

use thalweg_testkit::{Node, Output};
use thalweg_wire::messages::MetadataRequest;

use crate::harness::{Broker, Client, SOCKET_TIMEOUT, batch, next_port};

/// The values of `THALWEG_PLATFORM`.
pub(crate) const PLATFORMS: [&str; 2] = ["linux", "portable"];

/// Nextest runs each test in a process of its own. A cluster starts its nodes from other threads.
static NEEDS_LINUX: OnceLock<()> = OnceLock::new();

/// Gives this test's brokers the implementation for Linux, because it observes or breaks its calls.
pub(crate) fn use_linux_calls() {
    NEEDS_LINUX.get_or_init(|| ());
}

/// Returns the implementation that this test's brokers use.
pub(crate) fn chosen() -> &'static str {
    let is_portable = std::env::var_os("THALWEG_PLATFORM").is_some_and(|it| it == "portable");
    PLATFORMS[usize::from(is_portable && NEEDS_LINUX.get().is_none())]
}

#[test]
fn each_implementation_continues_in_the_directory_of_the_other() {
    let (data, port) = (tempfile::tempdir().unwrap(), next_port());
    let mut written = Vec::new();
    for (platform, round) in PLATFORMS.into_iter().cycle().zip(0..5) {
        let mut command = Broker::command(data.path(), port, &[]);
        command.env("THALWEG_PLATFORM", platform);
        let mut broker = Broker::await_ready(command, data.path(), port).unwrap();
        let mut client = broker.connect();
        client.create_topic("t").unwrap();
        // The first goes through the journal, and the second straight to its segment.
        for bytes in [10, 900_000] {
            let values = [vec![round; bytes]];
            let produced = client.produce("t", 0, batch(&values, None));
            assert_eq!(produced.unwrap().0, 0);
            written.extend(values);
        }
        let read = client.read_all("t", 0).unwrap();
        assert!(
            read.iter().map(|(_, value)| value).eq(&written),
            "round {round}"
        );
        // The other rounds end with SIGKILL.
        if round < 2 {
            assert!(broker.terminate().success());
        }
    }
}

#[test]
fn topics_that_differ_in_case_get_directories_that_differ_in_more() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(data.path());
    let mut client = broker.connect();
    for topic in ["orders", "Orders"] {
        client.create_topic(topic).unwrap();
        let produced = client.produce(topic, 0, batch(&[topic.into()], None));
        assert_eq!(produced.unwrap().0, 0);
    }
    broker.terminate();
    let entries = fs::read_dir(&data).unwrap();
    let names = entries.map(|it| it.unwrap().file_name().to_string_lossy().to_lowercase());
    let names = BTreeSet::from_iter(names.filter(|name| name.starts_with("orders")));
    assert_eq!(names.len(), 2, "{names:?}");
}

#[test]
fn port_0_is_advertised_as_the_port_that_the_node_got() {
    let data = tempfile::tempdir().unwrap();
    for (advertised, host) in [
        (None, "127.0.0.1"),
        (
            Some("advertised.listeners=plaintext://localhost:0"),
            "localhost",
        ),
        (Some("advertised.listeners=auto"), "127.0.0.1"),
    ] {
        let mut settings = vec![
            "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
            "controller.listener.names=CONTROLLER",
        ];
        settings.extend(advertised);
        let output = tempfile::NamedTempFile::new().unwrap();
        let mut command = Broker::command(data.path(), 0, &settings);
        let mut node = Node::spawn(&mut command, Output::File(output.path())).unwrap();
        node.wait_for_banner(SOCKET_TIMEOUT).unwrap();
        let log = fs::read_to_string(&output).unwrap();
        let line = log
            .lines()
            .find_map(|line| line.strip_suffix(" (PLAINTEXT)"))
            .unwrap();
        let port: u16 = line.rsplit(':').next().unwrap().parse().unwrap();

        let mut client = Client::connect(port).unwrap();
        let found = &client
            .call(&MetadataRequest::default(), 12)
            .unwrap()
            .brokers[0];
        assert_eq!((&*found.host, found.port), (host, i32::from(port)));
    }
}
