//! Quotas of all types: validation, throttle times and refusals.

use std::time::{Duration, Instant};

use thalweg_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use thalweg_wire::messages::create_partitions_request::CreatePartitionsTopic;
use thalweg_wire::messages::create_topics_request::CreatableTopic;
use thalweg_wire::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    MetadataRequest,
};

use crate::commands::{run_failing, run_ok, single_node};
use crate::harness::{Broker, Client, batch, eventually, fetch_request, produce_request};
use crate::trio::TestCluster;

const QUOTA_EXCEEDED: i16 = 89;

fn quota(broker: &Broker, line: &str) -> String {
    let args: Vec<_> = ["quota"].into_iter().chain(line.split(' ')).collect();
    run_ok(broker, &args, b"")
}

/// The error code of each topic, and the throttle time.
fn create(client: &mut Client, topics: &[(&str, i32)], version: i16) -> (Vec<i16>, i32) {
    let topic = |&(name, num_partitions): &(&str, i32)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: topics.iter().map(topic).collect(),
        ..CreateTopicsRequest::default()
    };

    let response = client.call(&request, version).unwrap();
    let code = |name: &str| {
        response
            .topics
            .iter()
            .find(|topic| *topic.name == *name)
            .unwrap()
            .error_code
    };
    (
        topics.iter().map(|(name, _)| code(name)).collect(),
        response.throttle_time_ms,
    )
}

#[test]
fn each_quota_type_is_stored_only_for_valid_entities() {
    let (broker, dir) = single_node();
    quota(
        &broker,
        "set --user a producer_byte_rate=1MB consumer_byte_rate=2MB request_percentage=55 controller_mutation_rate=0.5",
    );
    quota(&broker, "set --ip 10.0.0.7 connection_creation_rate=20");
    for (line, cause) in [
        (
            "--user a connection_creation_rate=1",
            "Invalid configuration key",
        ),
        (
            "--default-ip request_percentage=1",
            "Invalid configuration key",
        ),
        ("--default-ip connection_creation_rate=1.5", "fractional"),
        (
            "--default-ip connection_creation_rate=3000000000",
            "too large",
        ),
        ("--ip gateway connection_creation_rate=1", "not a valid IP"),
        (
            "--user a request_percentage=1 request_percentage=2",
            "Duplicate quota key",
        ),
    ] {
        let args: Vec<_> = ["quota", "set"]
            .into_iter()
            .chain(line.split(' '))
            .collect();
        let error = run_failing(&broker, &args);
        assert!(error.contains(cause), "{line}: {error}");
    }

    drop(broker);
    let broker = Broker::start(dir.path());
    let listed = quota(&broker, "list");
    for expected in ["ip=10.0.0.7", "request_percentage", "55", "0.5"] {
        assert!(listed.contains(expected), "{listed}");
    }
    quota(&broker, "delete --ip 10.0.0.7 --yes");
    assert!(!quota(&broker, "list").contains("ip="));
}

#[test]
fn request_quota_sets_throttle_time_in_every_response() {
    let (broker, _data) = single_node();
    broker.connect().create_topic("t").unwrap();

    // Every request exceeds this, and the wait is capped at one window.
    quota(&broker, "set --client-id test request_percentage=0.000001");
    let produce = produce_request("t", 0, batch(&[b"one".to_vec()], None));
    let produced = broker.connect().call(&produce, 9).unwrap();
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    let fetched = broker
        .connect()
        .call(&fetch_request("t", 0, 0), 11)
        .unwrap();
    assert!(
        fetched.responses[0].partitions[0]
            .records
            .as_ref()
            .is_some_and(|records| !records.is_empty())
    );
    let metadata = broker
        .connect()
        .call(&MetadataRequest::default(), 9)
        .unwrap();

    assert_eq!(
        [
            produced.throttle_time_ms,
            fetched.throttle_time_ms,
            metadata.throttle_time_ms
        ],
        [1_000; 3]
    );

    quota(&broker, "delete --client-id test --yes");
    assert_eq!(
        broker.connect().call(&produce, 9).unwrap().throttle_time_ms,
        0
    );
}

#[test]
fn mutations_over_the_quota_are_rejected_on_every_node() {
    let cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let nodes: Vec<_> = cluster.running.iter().flatten().collect();
    quota(
        nodes[0],
        "set --client-id test controller_mutation_rate=0.001",
    );

    // An invalid topic does not count, and the first valid one may exceed the burst.
    let (codes, wait) = create(
        &mut nodes[0].connect(),
        &[("in valid", 9), ("a", 2), ("b", 1)],
        7,
    );
    assert_eq!(codes, [17, 0, QUOTA_EXCEEDED]);
    assert!(wait > 1_000_000, "{wait}");
    for node in &nodes {
        assert_eq!(
            create(&mut node.connect(), &[("b", 1)], 7).0,
            [QUOTA_EXCEEDED]
        );
        let grow = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: "a".into(),
                count: 3,
                assignments: None,
            }],
            ..CreatePartitionsRequest::default()
        };
        assert_eq!(
            node.connect().call(&grow, 3).unwrap().results[0].error_code,
            QUOTA_EXCEEDED
        );
        let delete = DeleteTopicsRequest {
            topic_names: vec!["a".into()],
            ..DeleteTopicsRequest::default()
        };
        assert_eq!(
            node.connect().call(&delete, 5).unwrap().responses[0].error_code,
            QUOTA_EXCEEDED
        );
    }

    // An older version cannot be refused, and waits longer instead.
    let (codes, longer) = create(&mut nodes[1].connect(), &[("b", 1)], 5);
    assert!(codes == [0] && longer > wait, "{codes:?} {longer}");
    run_ok(nodes[0], &["topic", "delete", "a", "--yes"], b"");
}

#[test]
fn automatic_topic_creation_counts_as_mutations() {
    let (broker, _data) = single_node();
    quota(
        &broker,
        "set --client-id test controller_mutation_rate=0.001",
    );
    let mut client = broker.connect();
    client.send_create_topic("t").unwrap();
    assert!(
        client
            .receive_response::<MetadataRequest>(9)
            .unwrap()
            .throttle_time_ms
            > 0
    );
}

#[test]
fn connection_rate_quota_closes_new_connections_and_keeps_open_ones() {
    let dir = tempfile::tempdir().unwrap();
    // A burst of one connection.
    let broker = Broker::start_with(dir.path(), &["quota.window.num=2"]);
    let is_served = |client: &mut Client| client.call(&MetadataRequest::default(), 9).is_ok();
    let mut open = broker.connect();
    assert!(is_served(&mut open));
    quota(&broker, "set --ip 127.0.0.1 connection_creation_rate=1");
    assert!(eventually(|| !is_served(&mut broker.connect())));
    assert!(is_served(&mut open));
    assert!(eventually(|| is_served(&mut broker.connect())));
}

#[test]
fn producer_over_its_byte_rate_is_throttled() {
    let (broker, _data) = single_node();
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let quota = AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: vec![EntityData {
                entity_type: "client-id".into(),
                entity_name: None,
            }],
            ops: vec![OpData {
                key: "producer_byte_rate".into(),
                value: 1_000.0,
                remove: false,
            }],
        }],
        validate_only: false,
    };
    let altered = client.call(&quota, 1).unwrap();
    assert_eq!(altered.entries[0].error_code, 0);
    let started = Instant::now();
    let small = produce_request("t", 0, batch(&[vec![1; 1_000]], None));
    assert_eq!(client.call(&small, 9).unwrap().throttle_time_ms, 0);

    // The batch that exceeds the quota is accepted, and its response is not delayed.
    let large = produce_request("t", 0, batch(&[vec![1; 10_000]], None));
    let sent_at = Instant::now();
    let response = client.call(&large, 9).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    let wait = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap());
    // The quota refills while a slow disk delays the small batch.
    assert!(
        wait + started.elapsed() >= Duration::from_millis(500),
        "{wait:?}"
    );
    assert!(wait < Duration::from_millis(2_500), "{wait:?}");

    // The wait begins when the broker reads the request, not when the batch is synced.
    client.call(&MetadataRequest::default(), 9).unwrap();
    assert!(sent_at.elapsed() >= wait);

    // Other connections are served during a wait that is longer than their timeout.
    let huge = produce_request("t", 0, batch(&[vec![1; 500_000]], None));
    assert!(client.call(&huge, 9).unwrap().throttle_time_ms > 400_000);
    broker
        .connect()
        .call(&MetadataRequest::default(), 9)
        .unwrap();
}
