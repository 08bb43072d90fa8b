//! `thalweg apply`.

use super::{cli, run, run_ok};
use crate::harness::Broker;

const FILE: &str = r#"topics:
  - name: orders-eu
    configs: {view.source: orders, view.transforms: "filter-key(prefix: eu)"}
  - name: orders
    partitions: 3
    configs:
      retention.ms: 7d
users:
  - name: "shop: #1"
    password: ${env:PATH}
acls:
  - {user: "shop: #1", allow: [read, Write], topic: orders, prefix: true}
  - {user: "*", deny: [alter], cluster: true, host: 10.0.0.1}
quotas:
  - {user: <default>, client-id: 007, limits: {producer_byte_rate: 1MiB}}
"#;

const EXPORTED: &str = r#"topics:
  - name: "orders"
    partitions: 3
    replicas: 1
    configs:
      retention.ms: "604800000"
  - name: "orders-eu"
    configs:
      view.source: "orders"
      view.transforms: "filter-key(prefix: eu)"
users:
  - name: "shop: #1"
acls:
  - {user: "*", deny: [alter], cluster: true, host: "10.0.0.1"}
  - {user: "shop: #1", allow: [read], topic: "orders", prefix: true}
  - {user: "shop: #1", allow: [write], topic: "orders", prefix: true}
quotas:
  - {user: "<default>", client-id: "007", limits: {producer_byte_rate: 1048576}}
"#;

const EMPTY: &str = "topics: []\nusers: []\nacls: []\nquotas: []\n";
const PRUNE: [&str; 4] = ["apply", "-", "--prune", "topics,configs,users,acls,quotas"];

fn start() -> (Broker, tempfile::TempDir) {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    (Broker::start_with(data.path(), &settings), data)
}

#[test]
fn a_file_is_applied_exported_changed_and_pruned() {
    let (broker, _data) = start();
    let state = || cli(&broker, "apply --export");
    let from_windows = format!(
        "\u{feff}{}",
        FILE.replace(" 3", " \"3\"").replace('\n', "\r\n")
    );
    for file in [FILE, &from_windows] {
        let plan = run_ok(&broker, &["apply", "-", "--dry-run"], file.as_bytes());
        assert_eq!(state(), EMPTY);
        assert_eq!(run_ok(&broker, &["apply", "-"], file.as_bytes()), plan);
        assert!(
            plan.contains("set password") && !plan.contains("/bin"),
            "{plan}"
        );
        assert_eq!(state(), EXPORTED);

        for (args, file) in [(&PRUNE[..], EXPORTED), (&PRUNE[..2], EMPTY)] {
            let notices = run(&broker, args, file.as_bytes()).stderr;
            assert!(notices.contains("already matches"), "{notices}");
        }
        let changed = EXPORTED
            .replace(" 3", " 4")
            .replace("retention.ms", "segment.ms");
        let changed = changed.replace("write", "describe").replace("1048576", "5");
        run_ok(&broker, &PRUNE, changed.as_bytes());
        assert_eq!(state(), changed);
        let error = run(&broker, &PRUNE, b"users: []").stderr;
        assert!(error.contains("write `topics: []`"), "{error}");
        run_ok(&broker, &PRUNE, EMPTY.as_bytes());
    }
}

#[test]
fn pruning_spares_the_own_user_and_topics_in_use() {
    let (broker, _data) = start();
    let before = b"topics: [{name: _flow-status, partitions: 1}, {name: totals}, {name: refused}, {name: table}, {name: unused}]
users: [{name: admin, password: '${env:PATH}'}, {name: unused, password: '${env:PATH}'}]";
    let after = b"users: []
topics: [{name: orders, configs: {produce.errors.deadletterqueue.topic.name: refused}}]";
    for login in [
        "sasl.username=admin",
        r#"sasl.jaas.config=x.ScramLoginModule required username="admin";"#,
    ] {
        run_ok(&broker, &["apply", "-"], before);
        let kind = thalweg_client::tables::RESOURCE_TYPE;
        assert_eq!(
            broker
                .connect()
                .set_config(kind, "table", "definition", "{}"),
            0
        );
        let report = br#"{"reported_at_ms":0,"topics":["totals"]}"#;
        run_ok(
            &broker,
            &["produce", "_flow-status", "--key", "sum"],
            report,
        );
        run_ok(
            &broker,
            &["-X", login, "apply", "-", "--prune", "topics,users"],
            after,
        );
        let state = cli(&broker, "apply --export");
        let names = state.lines().filter_map(|it| it.strip_prefix("  - name: "));
        assert_eq!(
            Vec::from_iter(names.map(|it| it.trim_matches('"'))),
            ["orders", "refused", "table", "totals", "admin"]
        );
    }
}

#[test]
fn a_file_with_an_error_changes_nothing_and_names_its_line() {
    let (broker, _data) = start();
    for (right, wrong, line) in [
        ("partitions", "partition", 5),
        (" 3", " 2.5", 5),
        ("7d", "soon", 4),
        ("orders-eu", "orders", 4),
        ("${env:PATH}", "hunter2", 10),
        ("PATH", "THALWEG_UNSET", 10),
        ("filter-key(prefix", "filter-key(prefx", 2),
        ("Write", "wirte", 12),
        ("cluster: true", "cluster: true, prefix: true", 13),
        ("cluster: true", "cluster: true, group: g", 13),
        ("producer_byte_rate: 1MiB", "producer_rate: 5", 15),
    ] {
        let output = run(
            &broker,
            &["apply", "-"],
            FILE.replace(right, wrong).as_bytes(),
        );
        let error = output.stderr;
        assert!(
            output.code == Some(1) && error.contains(&format!("line {line}")),
            "{wrong}: {error}"
        );
        assert!(!error.contains("hunter2"));
        assert_eq!(cli(&broker, "apply --export"), EMPTY, "{wrong}");
    }
}
