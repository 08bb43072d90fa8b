//! How a node responds to requests for a partition whose only replica is on another node.

use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_wire::messages::describe_producers_request::TopicRequest;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use thalweg_wire::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DescribeProducersRequest, FetchRequest,
    FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetForLeaderEpochRequest,
};

use crate::harness::{Client, batch, eventually, produce_request};
use crate::moves::{await_replicas, reassign_through};
use crate::trio::TestCluster;

const UNKNOWN_PARTITION: i16 = 3;
const NOT_LEADER: i16 = 6;

/// Creates a topic with one partition and one replica on `node`. Returns the topic id.
pub(crate) fn create_on(client: &mut Client, topic: &str, node: i32) -> thalweg_model::Uuid {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(topic),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: vec![node],
            }],
            ..CreatableTopic::default()
        }],
        timeout_ms: 10_000,
        ..CreateTopicsRequest::default()
    };
    let response = client.call(&request, 7).unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    response.topics[0].topic_id
}

/// The error codes of the partition-level APIs other than Produce and Fetch.
fn error_codes(client: &mut Client, partition: i32) -> [(&'static str, i16); 4] {
    let offsets = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: Str::from("t"),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition,
                current_leader_epoch: -1,
                timestamp: -1,
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    let offsets = client.call(&offsets, 7).unwrap();
    let epoch = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic {
            topic: Str::from("t"),
            partitions: vec![OffsetForLeaderPartition {
                partition,
                current_leader_epoch: -1,
                leader_epoch: 0,
            }],
        }],
    };
    let epoch = client.call(&epoch, 4).unwrap();
    let delete = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from("t"),
            partitions: vec![DeleteRecordsPartition {
                partition_index: partition,
                offset: -1,
            }],
        }],
        timeout_ms: 10_000,
    };
    let delete = client.call(&delete, 2).unwrap();
    let producers = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: Str::from("t"),
            partition_indexes: vec![partition],
        }],
    };
    let producers = client.call(&producers, 0).unwrap();
    [
        ("offsets", offsets.topics[0].partitions[0].error_code),
        ("epoch", epoch.topics[0].partitions[0].error_code),
        ("delete", delete.topics[0].partitions[0].error_code),
        ("producers", producers.topics[0].partitions[0].error_code),
    ]
}

/// The leader of topic `t`, as the node of this connection knows it.
fn leader_known_to(client: &mut Client) -> i32 {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from("t")),
            ..MetadataRequestTopic::default()
        }]),
        ..MetadataRequest::default()
    };
    client.call(&request, 9).unwrap().topics[0].partitions[0].leader_id
}

#[test]
fn a_moved_leader_applies_to_the_next_produce_request_of_a_busy_connection() {
    let cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let [mut old, mut new] = [0, 1].map(|node| cluster.node(node).connect());
    create_on(&mut old, "t", 1);
    cluster.await_topic("t");
    let produce = |client: &mut Client| {
        let records = batch(&[b"1".to_vec()], None);
        client.produce("t", 0, records).unwrap()
    };
    for offset in 0..3 {
        assert_eq!(produce(&mut old), (0, offset));
        assert_eq!(produce(&mut new).0, NOT_LEADER);
    }

    let mut admin = cluster.node(2).connect();
    assert_eq!(reassign_through(&mut admin, "t", Some(&[2])).unwrap(), 0);
    await_replicas(&cluster, &[2]);
    assert!(eventually(|| leader_known_to(&mut old) == 2));
    assert_eq!(produce(&mut old).0, NOT_LEADER);
    assert!(eventually(|| leader_known_to(&mut new) == 2));
    assert_eq!(produce(&mut new), (0, 3));
}

#[test]
fn wrong_node_returns_the_current_leader() {
    let cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let [other, leader] =
        [&cluster.running[0], &cluster.running[2]].map(|node| node.as_ref().unwrap());
    let mut client = other.connect();
    let id = create_on(&mut client, "t", 3);
    cluster.await_topic("t");
    let port = i32::from(leader.port);

    let mut produce = produce_request("t", 0, batch(&[b"1".to_vec()], None));
    let response = client.call(&produce, 10).unwrap();
    let refused = &response.responses[0].partition_responses[0];
    assert_eq!(refused.error_code, NOT_LEADER);
    assert_eq!(refused.current_leader.leader_id, 3);
    assert!(refused.current_leader.leader_epoch >= 0);
    let endpoint = &response.node_endpoints[0];
    assert_eq!(
        (endpoint.node_id, &*endpoint.host, endpoint.port),
        (3, "127.0.0.1", port)
    );
    produce.topic_data[0].partition_data[0].index = 1;
    let response = client.call(&produce, 10).unwrap();
    let refused = &response.responses[0].partition_responses[0];
    assert_eq!(refused.error_code, UNKNOWN_PARTITION);
    assert!(response.node_endpoints.is_empty());

    let fetch = FetchRequest {
        max_wait_ms: 10_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic_id: id,
            partitions: [0, 1].map(fetch_partition).into(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let response = client.call(&fetch, 16).unwrap();
    let [refused, unknown] = &response.responses[0].partitions[..] else {
        panic!("{response:?}");
    };
    assert_eq!(refused.error_code, NOT_LEADER);
    assert_eq!(refused.current_leader.leader_id, 3);
    assert_eq!(unknown.error_code, UNKNOWN_PARTITION);
    assert_eq!(unknown.current_leader.leader_id, -1);
    let endpoint = &response.node_endpoints[0];
    assert_eq!(
        (endpoint.node_id, &*endpoint.host, endpoint.port),
        (3, "127.0.0.1", port)
    );

    for (api, error) in error_codes(&mut client, 0) {
        assert_eq!(error, NOT_LEADER, "{api}");
    }
    for (api, error) in error_codes(&mut client, 1) {
        assert_eq!(error, UNKNOWN_PARTITION, "{api}");
    }
    for (api, error) in error_codes(&mut leader.connect(), 0) {
        assert_eq!(error, 0, "{api} at the leader");
    }
}

fn fetch_partition(partition: i32) -> FetchPartition {
    FetchPartition {
        partition,
        current_leader_epoch: -1,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    }
}

/// The group's coordinator, once there is one.
fn coordinator(client: &mut Client, group: &str) -> i32 {
    let request = FindCoordinatorRequest {
        key: Str::from(group),
        ..FindCoordinatorRequest::default()
    };
    let mut found = -1;
    let is_found = eventually(|| {
        let response = client.call(&request, 3).unwrap();
        found = response.node_id;
        response.error_code == 0
    });
    assert!(is_found, "no coordinator for {group}");
    found
}

#[test]
fn coordinator_accepts_offsets_for_partitions_on_other_nodes() {
    let cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut any = cluster.running[0].as_ref().unwrap().connect();
    let node = coordinator(&mut any, "g");
    create_on(&mut any, "t", node % 3 + 1);
    let index = usize::try_from(node - 1).unwrap();
    let mut client = cluster.running[index].as_ref().unwrap().connect();

    let commit_partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: 7,
        committed_leader_epoch: -1,
        ..OffsetCommitRequestPartition::default()
    };
    let commit = OffsetCommitRequest {
        group_id: Str::from("g"),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: [0, 1].map(commit_partition).into(),
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };
    let response = client.call(&commit, 8).unwrap();
    let errors = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors: Vec<_> = errors
        .map(|of| (of.partition_index, of.error_code))
        .collect();
    errors.sort_unstable();
    assert_eq!(errors, [(0, 0), (1, UNKNOWN_PARTITION)]);

    let delete = OffsetDeleteRequest {
        group_id: Str::from("g"),
        topics: vec![OffsetDeleteRequestTopic {
            name: Str::from("t"),
            partitions: [0, 1]
                .map(|partition_index| OffsetDeleteRequestPartition { partition_index })
                .into(),
        }],
    };
    let response = client.call(&delete, 0).unwrap();
    assert_eq!(response.error_code, 0);
    let errors = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors: Vec<_> = errors
        .map(|of| (of.partition_index, of.error_code))
        .collect();
    errors.sort_unstable();
    assert_eq!(errors, [(0, 0), (1, UNKNOWN_PARTITION)]);
}
