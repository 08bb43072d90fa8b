//! Checks that a node under load exports the metrics that published dashboards and alert rules
//! query, and those that our own query.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_wire::Str;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::{FindCoordinatorRequest, OffsetCommitRequest};

use crate::harness::{Broker, Client, batch, eventually};
use crate::metrics::{ANY_PORT, MetricsPage, http_request};
use crate::trio::{TestCluster, create};

/// A metric, and the labels that a query selects or groups by. Labels that the scraper adds
/// (`instance`, `namespace`, `pod`) are omitted.
type Query = (&'static str, &'static [&'static str]);

/// Strimzi's dashboard for Kafka, and its alert rules.
const STRIMZI_KAFKA: &[Query] = &[
    ("kafka_server_replicamanager_leadercount", &[]),
    ("kafka_server_replicamanager_partitioncount", &[]),
    ("kafka_server_replicamanager_underreplicatedpartitions", &[]),
    ("kafka_server_replicamanager_underminisrpartitioncount", &[]),
    (
        "kafka_controller_kafkacontroller_activecontrollercount",
        &[],
    ),
    (
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        &[],
    ),
    (
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        &[],
    ),
    (
        "kafka_cluster_partition_replicascount",
        &["topic", "partition"],
    ),
    ("kafka_cluster_partition_atminisr", &["topic"]),
    ("kafka_cluster_partition_underminisr", &["topic"]),
    ("kafka_server_brokertopicmetrics_bytesin_total", &["topic"]),
    ("kafka_server_brokertopicmetrics_bytesout_total", &["topic"]),
    (
        "kafka_server_brokertopicmetrics_messagesin_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        &["topic"],
    ),
    (
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        &[],
    ),
    (
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        &[],
    ),
    ("kafka_server_kafkaserver_linux_disk_write_bytes", &[]),
    ("kafka_server_kafkaserver_linux_disk_read_bytes", &[]),
    (
        "kafka_server_socket_server_metrics_connection_count",
        &["listener"],
    ),
    ("kafka_log_log_size", &["topic", "partition"]),
    ("kafka_log_logmanager_offlinelogdirectorycount", &[]),
    ("process_open_fds", &[]),
];

/// Strimzi's dashboard for the metadata log.
const STRIMZI_KRAFT: &[Query] = &[
    ("kafka_server_raftmetrics_current_state", &["current_state"]),
    ("kafka_server_raftmetrics_current_leader", &[]),
    ("kafka_server_raftmetrics_current_vote", &[]),
    ("kafka_server_raftmetrics_current_epoch", &[]),
    ("kafka_server_raftmetrics_high_watermark", &[]),
    ("kafka_server_raftmetrics_log_end_offset", &[]),
    ("kafka_server_raftmetrics_append_records_rate", &[]),
    ("kafka_server_raftmetrics_fetch_records_rate", &[]),
    ("kafka_server_raftmetrics_commit_latency_avg", &[]),
    ("kafka_server_raftchannelmetrics_incoming_byte_total", &[]),
    ("kafka_server_raftchannelmetrics_outgoing_byte_total", &[]),
    ("kafka_server_raftchannelmetrics_request_total", &[]),
    ("kafka_server_raftchannelmetrics_response_total", &[]),
];

/// Strimzi's dashboard for kafka_exporter, and its alert rules.
const STRIMZI_EXPORTER: &[Query] = &[
    ("kafka_broker_info", &[]),
    ("kafka_topic_partitions", &["topic"]),
    ("kafka_topic_partition_replicas", &["topic"]),
    ("kafka_topic_partition_in_sync_replica", &["topic"]),
    (
        "kafka_topic_partition_under_replicated_partition",
        &["topic", "partition"],
    ),
    ("kafka_topic_partition_leader_is_preferred", &["topic"]),
    (
        "kafka_topic_partition_current_offset",
        &["topic", "partition"],
    ),
    (
        "kafka_topic_partition_oldest_offset",
        &["topic", "partition"],
    ),
    ("kafka_cluster_partition_atminisr", &["topic"]),
    ("kafka_cluster_partition_underminisr", &["topic"]),
    (
        "kafka_consumergroup_current_offset",
        &["consumergroup", "topic", "partition"],
    ),
    (
        "kafka_consumergroup_lag",
        &["consumergroup", "topic", "partition"],
    ),
];

/// Grafana's dashboard 7589 for kafka_exporter.
const GRAFANA_7589: &[Query] = &[
    ("kafka_topic_partition_current_offset", &["topic"]),
    ("kafka_topic_partitions", &["topic"]),
    (
        "kafka_consumergroup_current_offset",
        &["consumergroup", "topic"],
    ),
    ("kafka_consumergroup_lag", &["consumergroup", "topic"]),
];

/// Metrics that these dashboards query and a node cannot export, with the reason from
/// docs/reference/metrics.md.
const NOT_EXPORTED: &[(&str, &[&str])] = &[
    (
        "There is no JVM",
        &[
            "jvm_memory_used_bytes",
            "jvm_gc_collection_seconds_sum",
            "jvm_gc_collection_seconds_count",
            "jvm_threads_current",
        ],
    ),
    (
        "Kubernetes exports them",
        &[
            "container_memory_usage_bytes",
            "container_cpu_usage_seconds_total",
            "container_last_seen",
            "kubelet_volume_stats_available_bytes",
            "kubelet_volume_stats_capacity_bytes",
        ],
    ),
];

/// Commits an offset, retrying until the group has a coordinator.
fn commit(client: &mut Client, group: &str, topic: &str, offset: i64) {
    let find = FindCoordinatorRequest {
        coordinator_keys: vec![Str::from(group)],
        ..FindCoordinatorRequest::default()
    };
    let request = OffsetCommitRequest {
        group_id: Str::from(group),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from(topic),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };

    let committed = eventually(|| {
        client.call(&find, 4).unwrap();
        let response = client.call(&request, 8).unwrap();
        response.topics[0].partitions[0].error_code == 0
    });
    assert!(committed, "{group}");
}

/// Runs `check` against a node while a producer writes to it continuously.
fn under_load(check: impl FnOnce(&Broker, &mut Client)) {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), &[ANY_PORT]);
    let mut client = broker.connect();
    client.create_topic("orders").unwrap();
    let should_stop = AtomicBool::new(false);

    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut client = broker.connect();
            while !should_stop.load(Ordering::Relaxed) {
                let records = batch(&[vec![7; 500], vec![8; 500]], None);
                assert_eq!(client.produce("orders", 0, records).unwrap().0, 0);
            }
        });
        // The writer has to stop after a failed assertion too, or the scope would never end.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            assert!(eventually(
                || client.read_all("orders", 0).unwrap().len() > 20
            ));
            commit(&mut client, "billing", "orders", 3);
            check(&broker, &mut client);
        }));
        should_stop.store(true, Ordering::Relaxed);
        writer.join().unwrap();
        outcome.unwrap_or_else(|panic| resume_unwind(panic));
    });
}

/// The labels of a sample.
fn labels(sample: &str) -> BTreeSet<&str> {
    let pairs = sample.split_once('{').map_or("", |(_, labels)| labels);
    pairs
        .split("\",")
        .filter_map(|pair| Some(pair.split_once('=')?.0))
        .collect()
}

fn is_found(page: &MetricsPage, (name, wanted): (&str, &[&str])) -> bool {
    page.0.keys().any(|sample| {
        let found = labels(sample);
        sample.split('{').next() == Some(name) && wanted.iter().all(|label| found.contains(label))
    })
}

#[test]
fn metrics_of_published_dashboards_are_exported() {
    under_load(|broker, _| {
        let page = MetricsPage::scrape(broker);
        for query in [STRIMZI_KAFKA, STRIMZI_KRAFT, STRIMZI_EXPORTER, GRAFANA_7589].concat() {
            assert!(is_found(&page, query), "{query:?}");
        }
        let manual = read("docs/reference/metrics.md");
        for (reason, names) in NOT_EXPORTED {
            assert!(manual.contains(reason), "{reason}");
            for name in *names {
                assert!(!is_found(&page, (name, &[])), "{name} is there");
                assert!(manual.contains(name), "{name}");
            }
        }
    });
}

#[test]
fn kafka_named_metrics_have_correct_values() {
    under_load(|broker, client| {
        let written = |page: &MetricsPage| {
            page.count("kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"}")
        };
        let (before, read) = (
            written(&MetricsPage::scrape(broker)),
            client.read_all("orders", 0).unwrap(),
        );
        let page = MetricsPage::scrape(broker);
        let read = u64::try_from(read.len()).unwrap();
        assert!(before <= read && read <= written(&page), "{before} {read}");

        let of = |name: &str| page.count(&format!("{name}{{topic=\"orders\",partition=\"0\"}}"));
        // The metrics are sampled one after another while records arrive.
        let end = of("kafka_topic_partition_current_offset");
        assert!(end >= read && of("kafka_log_log_logendoffset") >= end);
        assert!(of("kafka_log_log_size") > end * 500);
        let group_labels = "{consumergroup=\"billing\",topic=\"orders\",partition=\"0\"}";
        let committed = page.count(&format!("kafka_consumergroup_current_offset{group_labels}"));
        assert_eq!(committed, 3);
        let lag = page.count(&format!("kafka_consumergroup_lag{group_labels}"));
        assert!(lag >= end - 3, "{lag} {end}");
        let sum = "kafka_consumergroup_lag_sum{consumergroup=\"billing\",topic=\"orders\"}";
        assert_eq!(page.count(sum), lag);

        assert_eq!(
            page.count("kafka_consumergroup_members{consumergroup=\"billing\"}"),
            0
        );
        assert_eq!(page.count("kafka_topic_partitions{topic=\"orders\"}"), 1);
        for (name, expected) in [
            ("kafka_brokers", 1),
            ("kafka_controller_kafkacontroller_activecontrollercount", 1),
            ("kafka_controller_kafkacontroller_offlinepartitionscount", 0),
            ("kafka_server_replicamanager_underreplicatedpartitions", 0),
            ("kafka_server_raftmetrics_current_vote", 1),
            ("kafka_server_raftchannelmetrics_request_total", 0),
            ("thalweg_metrics_left_out{kind=\"partitions\"}", 0),
        ] {
            assert_eq!(page.count(name), expected, "{name}");
        }

        let connections = "kafka_server_socket_server_metrics_connection_count\
            {listener=\"PLAINTEXT\",networkProcessor=\"0\"}";
        assert_eq!(page.count(connections), 2);
        let idle = page.get("kafka_network_socketserver_networkprocessoravgidle_percent");
        assert!((0.0..=1.0).contains(&idle), "{idle}");
    });
}

#[test]
fn metrics_of_our_own_dashboard_and_alerts_are_exported() {
    under_load(|broker, client| {
        let refused = client.produce("nothing", 0, batch(&[vec![1]], None));
        assert_eq!(refused.unwrap().0, 3);
        let page = MetricsPage::scrape(broker);
        for file in [
            "alerts.yml",
            "grafana/thalweg.json",
            "grafana/jobs-and-links.json",
        ] {
            let text = read(&format!("docker/observe/{file}"));
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let ours = |word: &&str| {
                let prefixes = ["thalweg_", "kafka_", "process_"];
                prefixes.iter().any(|prefix| word.starts_with(prefix))
            };
            let queried: BTreeSet<&str> = words.filter(ours).collect();
            assert!(queried.len() > 8, "{file}: {queried:?}");
            for name in queried {
                // This node has no worker, link or certificate, so the reference stands in for them.
                let exists = match name.split('_').nth(1) {
                    Some("flow") => {
                        read("docs/reference/flow/workers.md").contains(&format!("`{name}`"))
                    }
                    Some("link" | "certificate") => {
                        read("docs/reference/metrics.md").contains(&format!("`{name}{{"))
                    }
                    _ => is_found(&page, (name, &[])),
                };
                assert!(exists, "{file} queries {name}");
            }
        }
    });
}

/// Dashboards sum the values of all nodes.
#[test]
fn cluster_wide_metrics_are_reported_by_one_node_only() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    create(&mut cluster.running[0].as_ref().unwrap().connect());
    let leader = cluster.running[cluster.await_leader()].as_ref().unwrap();
    let records = batch(&[vec![1], vec![2], vec![3]], None);
    assert_eq!(leader.connect().produce("t", 0, records).unwrap().0, 0);
    let values = |name: &str| -> Vec<f64> {
        let nodes = cluster.running.iter().flatten();
        nodes
            .filter_map(|node| MetricsPage::scrape(node).0.get(name).copied())
            .collect()
    };
    let partition = "{topic=\"t\",partition=\"0\"}";
    let end = format!("kafka_topic_partition_current_offset{partition}");
    let replicas = format!("kafka_topic_partition_replicas{partition}");
    for (name, expected) in [
        ("kafka_brokers", 3.0),
        ("kafka_topic_partitions{topic=\"t\"}", 1.0),
        (end.as_str(), 3.0),
        (replicas.as_str(), 3.0),
    ] {
        let is_reported_once = eventually(|| values(name) == [expected]);
        assert!(is_reported_once, "{name}: {:?}", values(name));
    }

    // The controller exchanges metadata log messages with the other nodes. A node that joined after
    // the election has not voted.
    let controller = values("kafka_server_raftmetrics_current_leader")[0];
    let votes = values("kafka_server_raftmetrics_current_vote");
    assert!(votes.contains(&controller), "{votes:?}");
    let is_expected = |vote: &f64| [controller, -1.0].contains(vote);
    assert!(votes.iter().all(is_expected), "{votes:?}");
    for number in ["request", "response", "outgoing_byte", "incoming_byte"] {
        let name = format!("kafka_server_raftchannelmetrics_{number}_total");
        let are_counted = eventually(|| values(&name).iter().all(|&count| count > 0.0));
        assert!(are_counted, "{name}: {:?}", values(&name));
    }
    assert!(
        values("kafka_server_raftmetrics_commit_latency_avg")
            .iter()
            .any(|&time| time > 0.0)
    );

    // Every replica has a log.
    let end = format!("kafka_log_log_logendoffset{partition}");
    assert!(
        eventually(|| values(&end) == [3.0; 3]),
        "{:?}",
        values(&end)
    );

    let get = |node: &Broker, path| http_request(node, &format!("GET {path} HTTP/1.1\r\n\r\n"));
    cluster.kill(1);
    cluster.kill(2);
    let last = cluster.running[0].as_ref().unwrap();
    assert!(eventually(
        || get(last, "/readyz").ends_with("partitions have no leader\n")
    ));
    assert!(get(last, "/livez").starts_with("HTTP/1.1 200 OK"));
}

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    fs::read_to_string(root.join(path)).unwrap()
}
