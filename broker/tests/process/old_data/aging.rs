//! Restarts with the clock 8, 32 and 400 days ahead: whatever can expire is gone, and everything
//! else remains.

use std::path::{Path, PathBuf};
use std::{fs, thread};

use thalweg_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use thalweg_wire::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, ListGroupsRequest,
    ListTransactionsRequest,
};

use super::{KEEP_ALL, dump, objects, stored, unpack};
use crate::commands::run_ok;
use crate::harness::{Broker, eventually};
use crate::moving_clock::moving_clock;
use crate::trio::{TestCluster, free_port};

pub(super) type Settings = (PathBuf, u16, Vec<String>);

const SETTINGS: &[&str] = &[
    crate::authorization::AUTHORIZER,
    "super.users=User:ANONYMOUS",
    "log.retention.check.interval.ms=100",
    "offsets.retention.check.interval.ms=100",
    "transaction.remove.expired.transaction.cleanup.interval.ms=100",
    "transaction.state.log.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];

fn start(nodes: &[Settings], day: u64, scratch: &Path) -> Vec<Broker> {
    let (library, offset_file) = (moving_clock(scratch), scratch.join("moved"));
    fs::write(&offset_file, (day * 86_400).to_string()).unwrap();
    thread::scope(|scope| {
        let mut starting = Vec::new();
        for (data, port, own) in nodes {
            let settings: Vec<_> = own
                .iter()
                .map(String::as_str)
                .chain(SETTINGS.iter().copied())
                .collect();
            let mut command = Broker::command(data, *port, &settings);
            command
                .env("LD_PRELOAD", &library)
                .env("MOVED_SECONDS_FILE", &offset_file);
            starting.push(scope.spawn(move || Broker::await_ready(command, data, *port).unwrap()));
        }
        starting
            .into_iter()
            .map(|node| node.join().unwrap())
            .collect()
    })
}

pub(super) fn cli(node: &Broker, line: &str, input: &str) -> String {
    run_ok(node, &line.split(' ').collect::<Vec<_>>(), input.as_bytes())
}

/// Whether `consume` with these arguments eventually prints exactly `expected`.
pub(super) fn reads(node: &Broker, arguments: &str, expected: &str) -> bool {
    let line = format!("consume {arguments} --from-beginning");
    eventually(|| {
        let read = crate::commands::run(node, &line.split(' ').collect::<Vec<_>>(), b"");
        read.code == Some(0) && read.stdout == expected
    })
}

fn fill(nodes: &[Broker], sasl: u16) {
    let node = &nodes[0];
    for (topic, config) in [
        ("week", "cleanup.policy=delete"),
        ("month", "retention.ms=2592000000"),
        ("forever", "retention.ms=-1"),
        ("table", "cleanup.policy=compact"),
    ] {
        cli(
            node,
            &format!("topic create {topic} -r {} -c {config}", nodes.len()),
            "",
        );
        cli(node, &format!("produce {topic} -k k -v value"), "");
    }
    crate::views::create_view(
        &mut node.connect(),
        "shown",
        "forever",
        "filter-key(equals: k)",
    );

    cli(node, "user set alice --iterations 4096", "secret\n");
    cli(node, "acl allow alice read --topic forever", "");
    cli(node, "consume forever -g billing --from-beginning -n 1", "");

    let entries = vec![EntryData {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some("alice".into()),
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".into(),
            value: 1e6,
            remove: false,
        }],
    }];
    node.connect()
        .call(
            &AlterClientQuotasRequest {
                entries,
                validate_only: false,
            },
            1,
        )
        .unwrap();

    objects::fill(nodes, sasl);
}

/// The number of groups and transactional ids, once the coordinators have loaded them.
fn count_groups_and_transactions(node: &Broker) -> Option<usize> {
    let groups = node
        .connect()
        .call(&ListGroupsRequest::default(), 4)
        .unwrap();
    let ids = node
        .connect()
        .call(&ListTransactionsRequest::default(), 0)
        .unwrap();
    (groups.error_code == 0 && ids.error_code == 0)
        .then_some(groups.groups.len() + ids.transaction_states.len())
}

/// `sasl` is the SASL port of a cluster that also holds what [`objects::fill`] stores.
fn check(settings: &[Settings], sasl: Option<u16>, days: &[u64], scratch: &Path) {
    for &day in days {
        let mut nodes = start(settings, day, scratch);
        let node = &nodes[0];
        for (topic, is_kept) in [
            ("week", day < 7),
            ("month", day < 30),
            ("forever", true),
            ("table", true),
            ("shown", true),
        ] {
            let expected = if is_kept { "value\n" } else { "" };
            assert!(reads(node, topic, expected), "{topic} on day {day}");
        }
        if let Some(sasl) = sasl {
            objects::check(&nodes, sasl, day);
        }
        let expected = Some(sasl.map_or(0, |_| objects::groups(day)) + if day < 7 { 2 } else { 0 });
        assert!(
            eventually(|| nodes
                .iter()
                .map(count_groups_and_transactions)
                .sum::<Option<usize>>()
                == expected),
            "day {day}"
        );
        assert!(cli(node, "user list", "").contains("alice"));
        assert!(cli(node, "acl list", "").contains("alice"));
        let quotas = node
            .connect()
            .call(&DescribeClientQuotasRequest::default(), 1)
            .unwrap();
        assert_eq!(quotas.entries.unwrap().len(), 1);
        if let [alone] = &mut nodes[..] {
            assert!(alone.terminate().success());
        }
    }
}

#[test]
fn one_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut settings = [(dir.path().join("data"), free_port(), Vec::new())];
    let sasl = objects::add_sasl(&mut settings[0]);
    fill(&start(&settings, 0, dir.path()), sasl);
    if let Ok(name) = std::env::var("THALWEG_KEEP_DATA") {
        super::tar(
            &["-czf"],
            &stored(&format!("{name}-objects"), "tar.gz"),
            &settings[0].0,
        );
    }
    check(&settings, Some(sasl), &[6, 8, 32, 400], dir.path());
}

#[test]
fn three_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    let sasl: Vec<_> = cluster.settings.iter_mut().map(objects::add_sasl).collect();
    fill(&start(&cluster.settings, 0, dir.path()), sasl[0]);
    check(
        &cluster.settings,
        Some(sasl[0]),
        &[6, 8, 32, 400],
        dir.path(),
    );
}

#[test]
fn a_directory_of_format_2() {
    let (dir, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    unpack("0.2.0-objects", dir.path());
    // The fixture ages in real time, so only days after the last expiry have a fixed result.
    check(
        &[(dir.path().into(), free_port(), Vec::new())],
        None,
        &[400, 432, 800],
        scratch.path(),
    );
}

#[test]
fn a_directory_of_format_1() {
    let (dir, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    unpack("0.1.0-killed", dir.path());
    let expected = fs::read_to_string(stored("0.1.0-killed", "txt")).unwrap();
    let settings = [(
        dir.path().into(),
        free_port(),
        KEEP_ALL.iter().map(ToString::to_string).collect(),
    )];

    for day in [8, 32, 400] {
        let mut nodes = start(&settings, day, scratch.path());
        let node = &mut nodes[0];
        // An expiring record shows when retention has run.
        cli(node, "topic create probe -c retention.ms=1", "");
        cli(node, "produce probe -v value", "");
        assert!(eventually(|| node.log().contains("of probe-0")));
        cli(node, "topic delete probe --yes", "");
        let found = dump::of(&mut node.connect());
        assert!(found == expected, "{}", dump::difference(&expected, &found));
        assert!(node.terminate().success());
    }
}
