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
const PRUNE: [&str; 5] = [
    "apply",
    "-",
    "--prune",
    "topics,configs,users,acls,quotas",
    "--yes",
];

/// A file that owns the whole cluster.
fn owning_all(file: &str) -> Vec<u8> {
    format!("scope: {{topics: ['*'], users: ['*'], acls: ['*'], quotas: ['*']}}\n{file}")
        .into_bytes()
}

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
            let notices = run(&broker, args, &owning_all(file)).stderr;
            assert!(notices.contains("already matches"), "{notices}");
        }
        let changed = EXPORTED
            .replace(" 3", " 4")
            .replace("retention.ms", "segment.ms");
        let changed = changed.replace("write", "describe").replace("1048576", "5");
        run_ok(&broker, &PRUNE, &owning_all(&changed));
        assert_eq!(state(), changed);
        let error = run(&broker, &PRUNE, b"users: []").stderr;
        assert!(error.contains("write `topics: []`"), "{error}");
        run_ok(&broker, &PRUNE, &owning_all(EMPTY));
    }
}

#[test]
fn pruning_spares_the_own_user_and_topics_in_use() {
    let (broker, _data) = start();
    let before = b"topics: [{name: _flow-status, partitions: 1}, {name: totals}, {name: refused}, {name: table}, {name: unused}]
users: [{name: admin, password: '${env:PATH}'}, {name: unused, password: '${env:PATH}'}]";
    let after = "users: []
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
            &[
                "-X",
                login,
                "apply",
                "-",
                "--prune",
                "topics,users",
                "--yes",
            ],
            &owning_all(after),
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
        ("topic: orders, prefix: true", "topic: 'orders.*'", 12),
        ("10.0.0.1", "localhost", 13),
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

#[test]
fn pruning_needs_a_scope_and_a_confirmation_and_deletes_nothing_outside() {
    let (broker, _data) = start();
    let others = "topics:
  - {name: app-totals-changelog}
  - {name: connect-offsets}
  - {name: shop-orders, configs: {leader.replication.throttled.replicas: '*', segment.ms: 1d}}
  - {name: shop-old}
users: [{name: billing, password: '${env:PATH}'}, {name: shop-old, password: '${env:PATH}'}]
acls: [{user: billing, deny: [read], topic: shop-orders}, {user: shop-old, allow: [read], topic: shop-orders}]
quotas: [{user: billing, limits: {producer_byte_rate: 5}}, {user: shop-old, limits: {producer_byte_rate: 5}}]";
    run_ok(&broker, &["apply", "-"], others.as_bytes());
    let before = cli(&broker, "apply --export");
    let lists = "topics: [{name: shop-orders}]\nusers: []\nacls: []\nquotas: []\n";
    let file = format!(
        "scope: {{topics: [shop-*], users: [shop-*], acls: [shop-*], quotas: [shop-*]}}\n{lists}"
    );
    for (args, file, remedy) in [
        (&PRUNE[..], lists, "scope: {topics:"),
        (&PRUNE[..4], &file, "--yes"),
    ] {
        let refused = run(&broker, args, file.as_bytes());
        assert!(
            refused.code == Some(1) && refused.stderr.contains(remedy),
            "{}",
            refused.stderr
        );
        assert_eq!(cli(&broker, "apply --export"), before);
    }

    run_ok(&broker, &PRUNE, file.as_bytes());
    let after = cli(&broker, "apply --export");
    assert!(
        !after.contains("shop-old") && !after.contains("segment.ms"),
        "{after}"
    );
    assert_eq!(after.matches("billing").count(), 3, "{after}");
    assert!(
        after.contains("app-totals-changelog") && after.contains("connect-offsets"),
        "{after}"
    );
    assert!(cli(&broker, "topic describe shop-orders").contains("throttled.replicas"));
}

#[test]
fn one_run_converges_and_its_plan_has_the_old_and_the_new_values() {
    let (broker, _data) = start();
    let file = "topics:
  - {name: a-view, configs: {view.source: b, view.errors.tolerance: all}}
  - {name: b, partitions: 2, configs: {produce.errors.deadletterqueue.topic.name: c, min.cleanable.dirty.ratio: 0}}
  - {name: c, configs: {produce.errors.deadletterqueue.topic.name: b, cleanup.policy: 'compact, delete', preallocate: 'FALSE'}}";
    let plan = run_ok(&broker, &["apply", "-"], file.as_bytes());
    assert!(
        plan.contains("b: partitions: 2; min.cleanable.dirty.ratio: 0"),
        "{plan}"
    );
    let exported = cli(&broker, "apply --export");
    let (empty, _empty_data) = start();
    run_ok(&empty, &["apply", "-"], exported.as_bytes());
    for (broker, file) in [(&broker, file), (&empty, &exported)] {
        let again = run(broker, &["apply", "-"], file.as_bytes());
        assert!(again.stderr.contains("already matches"), "{}", again.stdout);
    }

    let changed = file
        .replace("ratio: 0", "ratio: 0.25, retention.ms: 1s")
        .replace("partitions: 2", "partitions: 3");
    let plan = run_ok(&broker, &["apply", "-", "--dry-run"], changed.as_bytes());
    for change in [
        "2 -> 3",
        "ratio: 0.0 -> 0.25",
        "retention.ms: 604800000 (default) -> 1000",
    ] {
        assert!(plan.contains(change), "{plan}");
    }
    let unconfirmed = run(&broker, &["apply", "-"], changed.as_bytes());
    assert!(
        unconfirmed.stderr.contains("pass --yes"),
        "{}",
        unconfirmed.stderr
    );
}
