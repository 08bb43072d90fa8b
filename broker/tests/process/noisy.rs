//! Busy clients cause no election, and their own requests get the right results.

use std::thread;

use thalweg_model::batch::{ProducerStamp, StoredBatch};
use thalweg_model::compression::Compression;
use thalweg_model::{ProducerEpoch, ProducerId};
use thalweg_wire::Str;
use thalweg_wire::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use thalweg_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use thalweg_wire::messages::create_partitions_request::CreatePartitionsTopic;
use thalweg_wire::messages::create_topics_request::CreatableTopic;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, ConsumerGroupHeartbeatRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    FindCoordinatorRequest, ProduceRequest,
};

use crate::harness::{
    Broker, Client, batch, eventually, fetch_request, produce_request, topic_produce_data,
};
use crate::metrics::{ANY_PORT, MetricsPage};
use crate::moves::partitions_of;
use crate::trio::{COMBINED, TestCluster, create};
use crate::views::create_view;

/// This is more than one slice of a request has, and than one step reconfigures.
const TOPICS: usize = 250;
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const MESSAGE_TOO_LARGE: i16 = 10;

/// The elections and the timeouts of heartbeats on all nodes.
pub(crate) fn disturbances(cluster: &TestCluster) -> [u64; 2] {
    let pages = Vec::from_iter(cluster.running.iter().flatten().map(MetricsPage::scrape));
    ["thalweg_elections_total", "thalweg_peer_timeouts_total"]
        .map(|name| pages.iter().map(|page| page.count(name)).sum())
}

/// Creates topics with one replica in one request.
pub(crate) fn create_topics(broker: &Broker, count: usize, num_partitions: i32) {
    let topic = |number| CreatableTopic {
        name: Str::from(format!("many.{number:03}")),
        num_partitions,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: (0..count).map(topic).collect(),
        timeout_ms: 60_000,
        ..CreateTopicsRequest::default()
    };
    let results = broker.connect().call(&request, 7).unwrap().topics;
    let created = results.iter().map(|it| (&it.name, it.error_code));
    assert!(created.eq(request.topics.iter().map(|it| (&it.name, 0))));
}

/// Four producers pipeline uncompressed batches to a topic that stores them with gzip.
fn produce_for_recompression(leader: &Broker) {
    const BATCHES: u8 = 8;
    const RECORDS: usize = 250;
    let mut client = leader.connect();
    assert_eq!(
        client.set_config(TOPIC_RESOURCE, "t", "compression.type", "gzip"),
        0
    );
    let text = String::from_iter((0..200_u32).map(|number| number.pow(4).to_string()));
    thread::scope(|scope| {
        for producer in 0..4 {
            let (mut client, text) = (leader.connect(), text.as_bytes());
            scope.spawn(move || {
                for number in 0..BATCHES {
                    let values = vec![[&[producer, number], text].concat(); RECORDS];
                    client
                        .send(&produce_request("t", 0, batch(&values, None)), 9)
                        .unwrap();
                }
                for _ in 0..BATCHES {
                    let response = client.receive_response::<ProduceRequest>(9).unwrap();
                    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
                }
            });
        }
    });

    let stored = client.read_all("t", 0).unwrap();
    for producer in 0..4 {
        let own = stored.iter().filter(|(_, value)| value[0] == producer);
        assert!(
            own.map(|(_, value)| value[1])
                .eq((0..BATCHES).flat_map(|number| [number; RECORDS]))
        );
    }
    let mut fetched = client.call(&fetch_request("t", 0, 2), 11).unwrap();
    let first =
        StoredBatch::split_first(fetched.responses[0].partitions[0].records.as_mut().unwrap());
    assert_eq!(
        first.unwrap().header().attributes.compression(),
        Some(Compression::Gzip)
    );
}

/// A request for thousands of partitions takes several steps, and the next one stays behind it.
fn produce_wide_then_narrow(leader: &Broker) {
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    const UNKNOWN_TOPICS: usize = 2_500;
    let values = [b"wide".to_vec(), b"narrow".to_vec()];
    let records = batch(&values[..1], None);
    let mut wide = produce_request("t", 0, records.clone());
    let unknown = |number| topic_produce_data(&format!("unknown.{number}"), 0, records.clone());
    wide.topic_data.extend((0..UNKNOWN_TOPICS).map(unknown));
    let narrow = produce_request("t", 0, batch(&values[1..], None));

    let mut client = leader.connect();
    client.send(&wide, 9).unwrap();
    client.send(&narrow, 9).unwrap();
    for (offset, refused) in [(0, UNKNOWN_TOPICS), (1, 0)] {
        let response = client.receive_response::<ProduceRequest>(9).unwrap();
        let parts = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses);
        let results = Vec::from_iter(parts.map(|it| (it.error_code, it.base_offset)));
        assert_eq!(results[0], (0, offset));
        assert_eq!(
            results[1..],
            vec![(UNKNOWN_TOPIC_OR_PARTITION, -1); refused]
        );
    }
    let stored = client.read_all("t", 0).unwrap();
    assert_eq!(Vec::from_iter(stored.iter().map(|it| &it.1[..])), values);
}

/// A request for very many groups is decoded, handled and encoded in separate steps.
fn find_many_coordinators(broker: &Broker) {
    let request = FindCoordinatorRequest {
        coordinator_keys: (0..21_000).map(|it| Str::from(format!("g{it}"))).collect(),
        ..FindCoordinatorRequest::default()
    };
    let found = broker.connect().call(&request, 4).unwrap().coordinators;
    assert!(found.iter().map(|it| &it.key).eq(&request.coordinator_keys));
}

/// Members join by a pattern, each on its own connection, until they share all topics evenly.
fn form_group(cluster: &TestCluster) {
    const MEMBERS: usize = 50;
    let find = FindCoordinatorRequest {
        key: Str::from("g"),
        ..FindCoordinatorRequest::default()
    };
    let coordinator = || cluster.node(0).connect().call(&find, 3).unwrap().node_id;
    assert!(eventually(|| coordinator() > 0));
    let coordinator = cluster.node(usize::try_from(coordinator() - 1).unwrap());
    let member = |number: usize| {
        // A member that owns nothing has nothing to revoke.
        let request = ConsumerGroupHeartbeatRequest {
            group_id: Str::from("g"),
            member_id: Str::from(number.to_string()),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(Str::from("many.*")),
            topic_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        (coordinator.connect(), request)
    };
    let mut members = Vec::from_iter((0..MEMBERS).map(member));
    assert!(eventually(|| {
        for (client, request) in &mut members {
            client.send(request, 1).unwrap();
        }
        let assigned = members.iter_mut().map(|(client, request)| {
            let response = client
                .receive_response::<ConsumerGroupHeartbeatRequest>(1)
                .unwrap();
            request.member_epoch = response.member_epoch;
            response
                .assignment
                .map_or(0, |it| it.topic_partitions.len())
        });
        Vec::from_iter(assigned) == [TOPICS / MEMBERS; MEMBERS]
    }));
}

/// Many connections ask for the configs of many topics at once. The first response is so large that
/// another thread encodes it.
fn describe_in_a_burst(broker: &Broker) {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: Str::from("t"),
        configuration_keys: None,
    };
    let sent = [800].into_iter().chain([40; 40]).map(|count| {
        let request = DescribeConfigsRequest {
            resources: vec![resource.clone(); count],
            ..DescribeConfigsRequest::default()
        };
        let mut client = broker.connect();
        client.send(&request, 4).unwrap();
        (client, count)
    });
    for (mut client, count) in Vec::from_iter(sent) {
        let results = client
            .receive_response::<DescribeConfigsRequest>(4)
            .unwrap()
            .results;
        assert_eq!(
            results.iter().filter(|it| it.configs.len() > 25).count(),
            count
        );
    }
}

#[test]
fn busy_clients_cause_no_election_and_no_duplicate() {
    let cluster = TestCluster::start_roles(&[COMBINED; 3]);
    create(&mut cluster.node(0).connect());
    let leader = cluster.node(cluster.await_leader());
    let before = disturbances(&cluster);

    create_topics(leader, TOPICS, 1);
    produce_wide_then_narrow(leader);
    produce_for_recompression(leader);
    form_group(&cluster);
    find_many_coordinators(leader);
    describe_in_a_burst(leader);
    assert_eq!(disturbances(&cluster), before);
    assert!(
        MetricsPage::scrape(leader)
            .get("thalweg_shard_stall_cpu_seconds{cause=\"DescribeConfigs\"}")
            > 0.0
    );
}

#[test]
fn a_changed_default_reaches_the_last_of_many_topics() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    create_topics(&broker, TOPICS, 1);
    let mut client = broker.connect();
    assert_eq!(
        client.set_config(BROKER_RESOURCE, "", "message.max.bytes", "500"),
        0
    );
    let (last, records) = (format!("many.{}", TOPICS - 1), batch(&[vec![0; 600]], None));
    assert!(eventually(|| client
        .produce(&last, 0, records.clone())
        .unwrap()
        .0
        == MESSAGE_TOO_LARGE));
}

#[test]
fn a_topic_of_several_steps_is_created_and_deleted_completely() {
    const PARTITIONS: i32 = 600;
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start_with(dir.path(), &[ANY_PORT]);
    let replicas = || MetricsPage::scrape(&broker).count("thalweg_partitions");
    let before = replicas();
    let mut client = broker.connect();
    create_topics(&broker, 1, PARTITIONS);
    create_view(
        &mut client,
        "view",
        "many.000",
        "filter-json(field: c, equals: EU)",
    );
    assert_eq!(replicas(), before + 600);

    // The view follows the partitions that later steps add to its source.
    let grow = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: Str::from("many.000"),
            count: 2 * PARTITIONS,
            assignments: None,
        }],
        timeout_ms: 60_000,
        ..CreatePartitionsRequest::default()
    };
    assert_eq!(client.call(&grow, 3).unwrap().results[0].error_code, 0);
    assert_eq!(replicas(), before + 1_200);
    let value = br#"{"c":"EU"}"#.to_vec();
    for partition in [0, 255, 256, PARTITIONS, 2 * PARTITIONS - 1] {
        let records = batch(std::slice::from_ref(&value), None);
        assert_eq!(
            client.produce("many.000", partition, records).unwrap(),
            (0, 0)
        );
        assert_eq!(
            client.read_all("view", partition).unwrap(),
            [(0, value.clone())]
        );
    }

    let delete = DeleteTopicsRequest {
        topic_names: vec![Str::from("view"), Str::from("many.000")],
        timeout_ms: 60_000,
        ..DeleteTopicsRequest::default()
    };
    let deleted = client.call(&delete, 5).unwrap().responses;
    assert!(deleted.iter().all(|it| it.error_code == 0), "{deleted:?}");
    assert!(eventually(|| replicas() == before));
    assert!(broker.terminate().success());
}

#[test]
fn a_request_that_configures_many_topics_applies_to_each() {
    const INVALID_REQUEST: i16 = 42;
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    create_topics(&broker, TOPICS, 1);
    let mut client = broker.connect();
    let resource = |number| AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: Str::from(format!("many.{:03}", number % TOPICS)),
        configs: vec![AlterableConfig {
            name: Str::from("max.message.bytes"),
            value: Some(Str::from("500")),
        }],
    };
    // The second request names the first topic again at its end.
    for (count, refused) in [(TOPICS, vec![]), (TOPICS + 1, vec![0, TOPICS])] {
        let request = AlterConfigsRequest {
            resources: (0..count).map(resource).collect(),
            validate_only: false,
        };
        let responses = client.call(&request, 2).unwrap().responses;
        let code = |at| {
            if refused.contains(&at) {
                INVALID_REQUEST
            } else {
                0
            }
        };
        assert_eq!(
            Vec::from_iter(
                responses
                    .into_iter()
                    .map(|it| (it.resource_name, it.error_code))
            ),
            Vec::from_iter((0..count).map(|at| (resource(at).resource_name, code(at))))
        );
        for topic in &request.resources {
            let written = client.produce(&topic.resource_name, 0, batch(&[vec![0; 600]], None));
            assert_eq!(written.unwrap().0, MESSAGE_TOO_LARGE);
        }
    }
}

#[test]
fn a_replicated_topic_of_several_steps_can_be_created_again_at_once() {
    const PARTITIONS: i32 = 300;
    let cluster = TestCluster::start_roles(&[COMBINED; 3]);
    let mut clients = [0, 1, 2].map(|node| cluster.node(node).connect());
    let create = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from("wide"),
            num_partitions: PARTITIONS,
            replication_factor: 3,
            ..CreatableTopic::default()
        }],
        timeout_ms: 60_000,
        ..CreateTopicsRequest::default()
    };
    let delete = DeleteTopicsRequest {
        topic_names: vec![Str::from("wide")],
        timeout_ms: 60_000,
        ..DeleteTopicsRequest::default()
    };
    for round in 0..2 {
        assert_eq!(clients[0].call(&create, 7).unwrap().topics[0].error_code, 0);
        let stamp = ProducerStamp {
            id: ProducerId(clients[0].init_producer_id().unwrap()),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        };
        let records = batch(&[vec![round]], Some(stamp));
        for partition in [PARTITIONS - 1, 256, 255, 0] {
            let stored = |client: &mut Client| {
                let written = client.produce("wide", partition, records.clone()).unwrap();
                client
                    .read_all("wide", partition)
                    .ok()
                    .filter(|_| written.0 == 0)
            };
            let mut found = None;
            assert!(eventually(|| {
                found = clients.iter_mut().find_map(stored);
                found.is_some()
            }));
            assert_eq!(found.unwrap(), [(0, vec![round])]);
        }
        assert_eq!(
            clients[0].call(&delete, 5).unwrap().responses[0].error_code,
            0
        );
    }
}

#[test]
fn one_request_reassigns_many_partitions_with_their_records() {
    const PARTITIONS: i32 = 260;
    const INVALID_REQUEST: i16 = 42;
    let cluster = TestCluster::start_roles(&[COMBINED; 3]);
    let mut clients = [0, 1, 2].map(|node| cluster.node(node).connect());
    create_topics(cluster.node(0), 1, PARTITIONS);
    let sample = [0, 255, 256, PARTITIONS - 1];
    for partition in sample {
        let records = batch(&[partition.to_be_bytes().to_vec()], None);
        let writes = |client: &mut Client| {
            let written = client.produce("many.000", partition, records.clone());
            written.unwrap().0 == 0
        };
        assert!(eventually(|| clients.iter_mut().any(writes)));
    }

    // The second request names the first partition again at its end.
    for count in [PARTITIONS, PARTITIONS + 1] {
        let to_last_node = |at| ReassignablePartition {
            partition_index: at % PARTITIONS,
            replicas: Some(vec![3]),
        };
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: Str::from("many.000"),
                partitions: (0..count).map(to_last_node).collect(),
            }],
            ..AlterPartitionReassignmentsRequest::default()
        };
        let response = clients[0].call(&request, 0).unwrap();
        let results = response.responses.iter().flat_map(|it| &it.partitions);
        let code = |at| if at < PARTITIONS { 0 } else { INVALID_REQUEST };
        assert_eq!(
            Vec::from_iter(results.map(|it| (it.partition_index, it.error_code))),
            Vec::from_iter((0..count).map(|at| (at % PARTITIONS, code(at))))
        );
    }
    assert!(eventually(|| {
        let partitions = partitions_of(&cluster, "many.000");
        let moved = partitions.iter().filter(|it| it.replica_nodes == [3]);
        moved.map(|it| it.partition_index).eq(0..PARTITIONS)
    }));
    for partition in sample {
        let written = [(0, partition.to_be_bytes().to_vec())];
        assert!(eventually(|| clients[2]
            .read_all("many.000", partition)
            .is_ok_and(|it| it == written)));
    }
}

#[test]
fn one_request_deletes_many_topics_and_their_views() {
    const COUNT: usize = 520;
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    // The second round can create its topics only if the first has deleted them.
    for view in [None, Some("view")] {
        create_topics(&broker, COUNT, 1);
        let mut topic_names =
            Vec::from_iter((0..COUNT).map(|at| Str::from(format!("many.{at:03}"))));
        if let Some(view) = view {
            create_view(&mut client, view, "many.000", "regex-filter(regex: a)");
            topic_names.push(Str::from(view));
        }
        let request = DeleteTopicsRequest {
            topic_names,
            timeout_ms: 60_000,
            ..DeleteTopicsRequest::default()
        };
        let responses = client.call(&request, 5).unwrap().responses;
        assert_eq!(
            Vec::from_iter(responses.into_iter().map(|it| (it.name, it.error_code))),
            Vec::from_iter(request.topic_names.into_iter().map(|name| (Some(name), 0)))
        );
    }
}
