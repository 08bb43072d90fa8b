//! The CLI commands for health, quotas, transactions and views.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{assert_cli_fails, cli, run, single_node};
use crate::harness::{Broker, eventually, signal};
use crate::transactions::producer::{Producer, TXN_V2};
use crate::trio::{TestCluster, free_port};

fn document(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&cli(broker, &format!("{line} -o json"))).unwrap()
}

fn await_unhealthy(broker: &Broker, expected: &Value) {
    let mut report = Value::Null;
    let is_reached = eventually(|| {
        let output = run(broker, &["cluster", "health", "-o", "json"], b"");
        report = serde_json::from_str(&output.stdout).unwrap_or_default();
        output.code == Some(1)
            && expected
                .as_object()
                .unwrap()
                .iter()
                .all(|(key, value)| report[key] == *value)
    });
    assert!(is_reached, "{report}");
}

/// The output of the emulated `rpk cluster health`, without its alignment.
fn rpk_health(broker: &Broker, options: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .arg0("rpk")
        .args([
            "cluster",
            "health",
            "--brokers",
            &format!("127.0.0.1:{}", broker.port),
        ])
        .args(options)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_minimum_isr_above_the_replication_factor_is_healthy() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t -c min.insync.replicas=2");
    cli(&broker, "produce t -v accepted");
    assert_eq!(document(&broker, "cluster health")["healthy"], true);
}

#[test]
fn the_wait_for_health_includes_every_brokers_listener() {
    let data = tempfile::tempdir().unwrap();
    let closed = format!("127.0.0.1:{}", free_port());
    let advertised = format!("advertised.listeners=PLAINTEXT://{closed}");
    let broker = Broker::start_with(data.path(), &[&advertised]);
    let expected = format!("broker 1: cannot reach {closed}");
    assert_cli_fails(&broker, "cluster health --wait --timeout 3", &expected);
}

#[test]
fn a_stalled_bootstrap_server_does_not_use_up_the_wait_for_health() {
    let (broker, _data) = single_node();
    let stalled = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!(
        "{},127.0.0.1:{}",
        stalled.local_addr().unwrap(),
        broker.port
    );
    let report = document(
        &broker,
        &format!("cluster health --wait --timeout 1h -b {servers}"),
    );
    assert_eq!(report["healthy"], true);
}

#[test]
fn health_follows_the_loss_and_return_of_nodes() {
    fn first(cluster: &TestCluster) -> &Broker {
        cluster.running[0].as_ref().unwrap()
    }

    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    cli(first(&cluster), "cluster health --wait");
    cli(first(&cluster), "topic create loose -r 3");
    cli(
        first(&cluster),
        "topic create strict -r 3 -c min.insync.replicas=3",
    );
    cluster.await_topic("strict");
    assert_eq!(
        document(first(&cluster), "cluster health --wait")["brokers_up"],
        json!([1, 2, 3])
    );

    cluster.kill(2);
    await_unhealthy(
        first(&cluster),
        &json!({
            "nodes_down": [3],
            "quorum_voters": [1, 2, 3],
            "leaderless_partitions": [],
            "under_replicated_partitions": ["loose-0", "strict-0"],
            "under_min_isr_partitions": ["strict-0"],
        }),
    );

    let overview = rpk_health(first(&cluster), &[]);
    for line in [
        "Healthy: false",
        "All nodes: [1, 2, 3]",
        "Nodes down: [3]",
        "Under-replicated partitions (2): [loose-0, strict-0]",
    ] {
        assert!(overview.contains(line), "{overview}");
    }

    cluster.kill(1);
    await_unhealthy(
        first(&cluster),
        &json!({"controller": null, "leaderless_partitions": ["loose-0", "strict-0"]}),
    );

    cluster.start_missing();
    assert!(rpk_health(first(&cluster), &["--exit-when-healthy"]).contains("Healthy: true"));
    assert!(
        cli(first(&cluster), "cluster health --wait --timeout 2m").starts_with("healthy\tyes\n")
    );
}

#[test]
fn watching_health_reports_a_broker_that_starts_later() {
    let (data, port) = (tempfile::tempdir().unwrap(), free_port());
    let health = |options: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command
            .args([
                "cluster",
                "health",
                "-o",
                "json",
                "-b",
                &format!("127.0.0.1:{port}"),
            ])
            .args(options);
        command
    };

    assert_eq!(
        health(&["--wait", "--timeout", "1"])
            .output()
            .unwrap()
            .status
            .code(),
        Some(1)
    );

    let mut watch = health(&["--watch"]).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut reports = lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    assert_eq!(reports.next().unwrap()["healthy"], false);
    let _broker = Broker::start_on(data.path(), port, &[]).unwrap();
    assert!(reports.any(|report| report["healthy"] == true));
    signal(&watch, "TERM");
    assert!(watch.wait().unwrap().success());
}

#[test]
fn quotas_are_set_listed_and_deleted_by_entity() {
    let (broker, _data) = single_node();
    cli(
        &broker,
        "quota set --user alice producer_byte_rate=1MiB consumer_byte_rate=2000",
    );
    cli(
        &broker,
        "quota set --user User:alice --client-id app producer_byte_rate=3000",
    );
    cli(
        &broker,
        "quota set --client-id <default> consumer_byte_rate=4.0MB/s",
    );
    assert_eq!(
        document(&broker, "quota list --default-client-id"),
        json!([{"entity": [{"type": "client-id", "name": null}], "key": "consumer_byte_rate", "value": 4e6}])
    );

    cli(
        &broker,
        "quota delete --user alice consumer_byte_rate --yes",
    );
    let combined = "user=alice,client-id=app\tproducer_byte_rate\t3000\n";
    assert_eq!(
        cli(&broker, "quota list --user alice"),
        format!("user=alice\tproducer_byte_rate\t1048576\n{combined}")
    );

    cli(&broker, "quota delete --user alice --yes");
    assert_cli_fails(
        &broker,
        "quota delete --default-user",
        "user=<default> has no quota",
    );
    assert_cli_fails(&broker, "quota delete", "no quota entity");
    assert_cli_fails(
        &broker,
        "quota set --user a producer_byte_rate=NaN",
        "positive number",
    );
    assert_cli_fails(
        &broker,
        "quota set --user a speed=1",
        "cannot alter the quotas of user=a",
    );
    assert_eq!(
        cli(&broker, "quota list"),
        format!("client-id=<default>\tconsumer_byte_rate\t4000000\n{combined}")
    );
}

const READ_COMMITTED: &str = "consume t --from-beginning --committed";
const ABORT_IN_PARTITION: &str = "transaction abort --topic t -p 0 --start-offset 0 --yes";

/// Opens a transaction that hides a later record from `read_committed` consumers.
fn blocking_transaction(broker: &Broker) -> Producer {
    cli(broker, "topic create t");
    let mut producer = Producer::new(broker.connect(), "billing", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    assert_eq!(producer.write("t", 0, "open").unwrap(), (0, 0));
    cli(broker, "produce t -v later");
    assert_eq!(cli(broker, READ_COMMITTED), "");
    producer
}

#[test]
fn an_ongoing_transaction_is_described_and_aborted_through_its_coordinator() {
    let (broker, _data) = single_node();
    let mut producer = blocking_transaction(&broker);
    cli(&broker, "topic create v -c view.source=t");
    assert!(cli(&broker, "transaction list --state Ongoing").starts_with("billing\tOngoing\t"));
    assert!(
        cli(&broker, "transaction list --state ongoing,PREPARE_ABORT").starts_with("billing\t")
    );
    assert_eq!(cli(&broker, "transaction list --state Empty"), "");
    let described = &document(&broker, "transaction describe billing")[0];
    assert_eq!(described["partitions"], json!({"t": [0]}));
    let open = &document(&broker, "transaction producers t")[0];
    assert_eq!(open["producer_id"], described["producer_id"]);
    assert_eq!(open["transaction_start_offset"], 0);
    assert_eq!(cli(&broker, "transaction find-hanging --older-than 0s"), "");
    assert_cli_fails(&broker, ABORT_IN_PARTITION, "transaction abort billing");
    assert_cli_fails(
        &broker,
        "transaction abort --topic v -p 0 --start-offset 0 --yes",
        "is a view",
    );
    assert_cli_fails(
        &broker,
        "transaction list --state Open",
        "unknown transaction state",
    );
    assert_cli_fails(
        &broker,
        "transaction abort missing --yes",
        "TRANSACTIONAL_ID_NOT_FOUND",
    );

    cli(&broker, "transaction abort billing --yes");
    assert!(eventually(|| cli(&broker, READ_COMMITTED) == "later\n"));
    assert_ne!(producer.end(true).unwrap(), 0);
    assert_cli_fails(&broker, "transaction abort billing --yes", "not Ongoing");
}

#[test]
fn a_hanging_transaction_is_found_and_aborted_in_its_partition() {
    let (mut broker, data) = single_node();
    blocking_transaction(&broker);
    cli(&broker, "topic delete __transaction_state --yes");
    assert!(broker.terminate().success());
    let broker = Broker::start(data.path());
    // The record has no timestamp, so its age counts from 1970.
    assert_eq!(
        cli(&broker, "transaction find-hanging --older-than 9999w"),
        ""
    );
    let hanging = document(&broker, "transaction find-hanging");
    assert_eq!(hanging[0]["transaction_start_offset"], 0, "{hanging}");
    cli(&broker, ABORT_IN_PARTITION);
    assert_eq!(cli(&broker, READ_COMMITTED), "later\n");
    assert_cli_fails(&broker, ABORT_IN_PARTITION, "no open transaction");
}

#[test]
fn views_are_marked_with_their_source() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    cli(&broker, "topic create v -c view.source=t");
    assert_eq!(cli(&broker, "topic list"), "t\t1\t1\nv\t1\t1\tt\n");
    assert!(cli(&broker, "topic list -o table").contains("VIEW OF"));
    assert!(cli(&broker, "topic describe v").contains("view of\tt\n"));
    for line in ["topic list", "topic describe t v"] {
        let topics = document(&broker, line);
        assert_eq!(
            (topics[0].get("view_of"), &topics[1]["view_of"]),
            (None, &json!("t"))
        );
    }
}

#[test]
fn a_smartmodule_is_described_as_json() {
    let (broker, _data) = single_node();
    let file = "../smartmodule-host/tests/modules/filter.wasm.gz";
    crate::module_cache::share(&broker, &["filter.wasm.gz"]);
    let create = format!("--timeout 300s smartmodule create f --wasm-file {file}");
    cli(&broker, &create);
    assert_eq!(document(&broker, "smartmodule describe f")[0]["name"], "f");
}
