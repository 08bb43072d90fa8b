//! Health, quotas, transactions and views.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{fails, prints, run, single_node};
use crate::harness::{Broker, becomes, signal};
use crate::transactions::producer::{Producer, SECOND};
use crate::trio::{Trio, free_port};

fn document(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&prints(broker, &format!("{line} -o json"))).unwrap()
}

fn await_unhealthy(broker: &Broker, expected: &Value) {
    let mut report = Value::Null;
    let is_reached = becomes(|| {
        let ended = run(broker, &["cluster", "health", "-o", "json"], b"");
        report = serde_json::from_str(&ended.out).unwrap_or_default();
        ended.code == Some(1)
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
    prints(&broker, "topic create t -c min.insync.replicas=2");
    prints(&broker, "produce t -v accepted");
    assert_eq!(document(&broker, "cluster health")["healthy"], true);
}

#[test]
fn the_wait_for_health_includes_every_brokers_listener() {
    let data = tempfile::tempdir().unwrap();
    let closed = format!("127.0.0.1:{}", free_port());
    let advertised = format!("advertised.listeners=PLAINTEXT://{closed}");
    let broker = Broker::start_with(data.path(), &[&advertised]);
    let expected = format!("broker 1: cannot reach {closed}");
    fails(&broker, "cluster health --wait --timeout 3", &expected);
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
    fn first(trio: &Trio) -> &Broker {
        trio.running[0].as_ref().unwrap()
    }
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    prints(first(&trio), "cluster health --wait");
    prints(first(&trio), "topic create loose -r 3");
    prints(
        first(&trio),
        "topic create strict -r 3 -c min.insync.replicas=3",
    );
    trio.await_topic("strict");
    assert_eq!(
        document(first(&trio), "cluster health --wait")["brokers_up"],
        json!([1, 2, 3])
    );
    trio.kill(2);
    await_unhealthy(
        first(&trio),
        &json!({
            "nodes_down": [3],
            "quorum_voters": [1, 2, 3],
            "leaderless_partitions": [],
            "under_replicated_partitions": ["loose-0", "strict-0"],
            "under_min_isr_partitions": ["strict-0"],
        }),
    );
    let overview = rpk_health(first(&trio), &[]);
    for line in [
        "Healthy: false",
        "All nodes: [1, 2, 3]",
        "Nodes down: [3]",
        "Under-replicated partitions (2): [loose-0, strict-0]",
    ] {
        assert!(overview.contains(line), "{overview}");
    }
    trio.kill(1);
    await_unhealthy(
        first(&trio),
        &json!({"controller": null, "leaderless_partitions": ["loose-0", "strict-0"]}),
    );
    trio.start_missing();
    assert!(rpk_health(first(&trio), &["--exit-when-healthy"]).contains("Healthy: true"));
    assert!(
        prints(first(&trio), "cluster health --wait --timeout 2m").starts_with("healthy\tyes\n")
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
    prints(
        &broker,
        "quota set --user alice producer_byte_rate=1MiB consumer_byte_rate=2000",
    );
    prints(
        &broker,
        "quota set --user User:alice --client-id app producer_byte_rate=3000",
    );
    prints(
        &broker,
        "quota set --client-id <default> consumer_byte_rate=4.0MB/s",
    );
    assert_eq!(
        document(&broker, "quota list --default-client-id"),
        json!([{"entity": [{"type": "client-id", "name": null}], "key": "consumer_byte_rate", "value": 4e6}])
    );
    prints(&broker, "quota delete --user alice consumer_byte_rate");
    let combined = "user=alice,client-id=app\tproducer_byte_rate\t3000\n";
    assert_eq!(
        prints(&broker, "quota list --user alice"),
        format!("user=alice\tproducer_byte_rate\t1048576\n{combined}")
    );
    prints(&broker, "quota delete --user alice");
    fails(
        &broker,
        "quota delete --default-user",
        "user=<default> has no quota",
    );
    fails(&broker, "quota delete", "no quota entity");
    fails(
        &broker,
        "quota set --user a producer_byte_rate=NaN",
        "positive number",
    );
    fails(
        &broker,
        "quota set --user a speed=1",
        "cannot alter the quotas of user=a",
    );
    assert_eq!(
        prints(&broker, "quota list"),
        format!("client-id=<default>\tconsumer_byte_rate\t4000000\n{combined}")
    );
}

const READ_COMMITTED: &str = "consume t --from-beginning --committed";
const ABORT_IN_PARTITION: &str = "transaction abort --topic t -p 0 --start-offset 0";

/// Opens a transaction that hides a later record from `read_committed` consumers.
fn blocking_transaction(broker: &Broker) -> Producer {
    prints(broker, "topic create t");
    let mut producer = Producer::new(broker.connect(), "billing", SECOND);
    assert_eq!(producer.init().unwrap(), 0);
    assert_eq!(producer.write("t", 0, "open").unwrap(), (0, 0));
    prints(broker, "produce t -v later");
    assert_eq!(prints(broker, READ_COMMITTED), "");
    producer
}

#[test]
fn an_ongoing_transaction_is_described_and_aborted_through_its_coordinator() {
    let (broker, _data) = single_node();
    let mut producer = blocking_transaction(&broker);
    prints(&broker, "topic create v -c view.source=t");
    assert!(prints(&broker, "transaction list --state Ongoing").starts_with("billing\tOngoing\t"));
    assert!(
        prints(&broker, "transaction list --state ongoing,PREPARE_ABORT").starts_with("billing\t")
    );
    assert_eq!(prints(&broker, "transaction list --state Empty"), "");
    let described = &document(&broker, "transaction describe billing")[0];
    assert_eq!(described["partitions"], json!({"t": [0]}));
    let open = &document(&broker, "transaction producers t")[0];
    assert_eq!(open["producer_id"], described["producer_id"]);
    assert_eq!(open["transaction_start_offset"], 0);
    assert_eq!(
        prints(&broker, "transaction find-hanging --older-than 0s"),
        ""
    );
    fails(&broker, ABORT_IN_PARTITION, "transaction abort billing");
    fails(
        &broker,
        "transaction abort --topic v -p 0 --start-offset 0",
        "is a view",
    );
    fails(
        &broker,
        "transaction list --state Open",
        "unknown transaction state",
    );
    fails(
        &broker,
        "transaction abort missing",
        "TRANSACTIONAL_ID_NOT_FOUND",
    );

    prints(&broker, "transaction abort billing");
    assert!(becomes(|| prints(&broker, READ_COMMITTED) == "later\n"));
    assert_ne!(producer.end(true).unwrap(), 0);
    fails(&broker, "transaction abort billing", "not Ongoing");
}

#[test]
fn a_hanging_transaction_is_found_and_aborted_in_its_partition() {
    let (mut broker, data) = single_node();
    blocking_transaction(&broker);
    prints(&broker, "topic delete __transaction_state");
    assert!(broker.terminate().success());
    let broker = Broker::start(data.path());
    // The record has no timestamp, so its age counts from 1970.
    assert_eq!(
        prints(&broker, "transaction find-hanging --older-than 9999w"),
        ""
    );
    let hanging = document(&broker, "transaction find-hanging");
    assert_eq!(hanging[0]["transaction_start_offset"], 0, "{hanging}");
    prints(&broker, ABORT_IN_PARTITION);
    assert_eq!(prints(&broker, READ_COMMITTED), "later\n");
    fails(&broker, ABORT_IN_PARTITION, "no open transaction");
}

#[test]
fn views_are_marked_with_their_source() {
    let (broker, _data) = single_node();
    prints(&broker, "topic create t");
    prints(&broker, "topic create v -c view.source=t");
    assert_eq!(prints(&broker, "topic list"), "t\t1\t1\nv\t1\t1\tt\n");
    assert!(prints(&broker, "topic list -o table").contains("VIEW OF"));
    assert!(prints(&broker, "topic describe v").contains("view of\tt\n"));
    for line in ["topic list", "topic describe t v"] {
        let topics = document(&broker, line);
        assert_eq!(
            (topics[0].get("view_of"), &topics[1]["view_of"]),
            (None, &json!("t"))
        );
    }
}
