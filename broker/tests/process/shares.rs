//! Share groups at the protocol level: each record goes to one member and is redelivered unless
//! accepted, and acceptances are durable.

use anyhow::{Result, ensure};
use bytes::Bytes;
use thalweg_model::Uuid;
use thalweg_model::batch::StoredBatch;
use thalweg_wire::Str;
use thalweg_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use thalweg_wire::messages::create_partitions_request::CreatePartitionsTopic;
use thalweg_wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use thalweg_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use thalweg_wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::{
    AlterShareGroupOffsetsRequest, CreatePartitionsRequest, DeleteGroupsRequest,
    DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    ListGroupsRequest, MetadataRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest, share_acknowledge_request,
};

use crate::harness::{Broker, Client, batch, eventually};
use crate::trio::TestCluster;
use crate::trio_routing::create_on;

pub(crate) const GROUP: &str = "sharers";
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;

const NON_EMPTY_GROUP: i16 = 68;
const INVALID_RECORD_STATE: i16 = 121;
const SESSION_NOT_FOUND: i16 = 122;
const INVALID_SESSION_EPOCH: i16 = 123;

/// A member's session with the leader of a topic's partition.
pub(crate) struct ShareConsumer {
    client: Client,
    group: String,
    member: &'static str,
    topic: Uuid,
    partition: i32,
    epoch: i32,
}

/// A record's offset, delivery count and value.
type Delivery = (i64, i16, String);

impl ShareConsumer {
    pub(crate) fn new(port: u16, group: &str, member: &'static str, topic: Uuid) -> Self {
        Self::over(Client::connect(port).unwrap(), group, member, topic)
    }

    pub(crate) fn over(client: Client, group: &str, member: &'static str, topic: Uuid) -> Self {
        Self {
            client,
            group: group.to_owned(),
            member,
            topic,
            partition: 0,
            epoch: 0,
        }
    }

    /// Acquires up to two records, waiting at most `max_wait_ms`.
    pub(crate) fn fetch(&mut self, max_wait_ms: i32) -> Vec<Delivery> {
        self.try_fetch(max_wait_ms).unwrap()
    }

    pub(crate) fn try_fetch(&mut self, max_wait_ms: i32) -> Result<Vec<Delivery>> {
        let request = ShareFetchRequest {
            group_id: Some(Str::from(&*self.group)),
            member_id: Some(Str::from(self.member)),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 2,
            batch_size: 2,
            share_acquire_mode: 1,
            topics: vec![FetchTopic {
                topic_id: self.topic,
                partitions: vec![FetchPartition {
                    partition_index: self.partition,
                    ..FetchPartition::default()
                }],
            }],
            ..ShareFetchRequest::default()
        };

        self.epoch += 1;
        let response = self.client.call(&request, 2)?;
        ensure!(response.error_code == 0, "{response:?}");
        let Some(topic) = response.responses.first() else {
            return Ok(Vec::new());
        };

        let found = &topic.partitions[0];
        ensure!(found.error_code == 0, "{found:?}");
        let values = values(found.records.clone());
        let acquired = found.acquired_records.iter().flat_map(|of| {
            let values = values.iter();
            let values = values.filter(|(at, _)| (of.first_offset..=of.last_offset).contains(at));
            values.map(|(at, value)| (*at, of.delivery_count, value.clone()))
        });
        Ok(acquired.collect())
    }

    /// Acknowledges a range of offsets. Returns the session's and the partition's error codes.
    pub(crate) fn acknowledge(&mut self, first: i64, last: i64, ack_type: i8) -> (i16, i16) {
        self.try_acknowledge(first, last, ack_type).unwrap()
    }

    pub(crate) fn try_acknowledge(
        &mut self,
        first: i64,
        last: i64,
        ack_type: i8,
    ) -> Result<(i16, i16)> {
        let batch = share_acknowledge_request::AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: vec![ack_type],
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(Str::from(&*self.group)),
            member_id: Some(Str::from(self.member)),
            share_session_epoch: self.epoch,
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic,
                partitions: vec![AcknowledgePartition {
                    acknowledgement_batches: vec![batch],
                    ..AcknowledgePartition::default()
                }],
            }],
            ..ShareAcknowledgeRequest::default()
        };

        self.epoch += 1;
        let response = self.client.call(&request, 2)?;
        let topic = response.responses.first();
        let of_partition = topic.map_or(0, |topic| topic.partitions[0].error_code);
        Ok((response.error_code, of_partition))
    }
}

fn values(mut records: Bytes) -> Vec<(i64, String)> {
    let mut values = Vec::new();
    while !records.is_empty() {
        let batch = StoredBatch::split_first(&mut records).unwrap();
        for record in batch.unpack().unwrap().records() {
            let record = record.unwrap();
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            values.push((record.offset.value(), value));
        }
    }
    values
}

pub(crate) fn id_of(client: &mut Client, topic: &str) -> Uuid {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from(topic)),
            ..MetadataRequestTopic::default()
        }]),
        ..MetadataRequest::default()
    };
    client.call(&request, 12).unwrap().topics[0].topic_id
}

pub(crate) fn write(client: &mut Client, topic: &str, values: &[&str]) {
    let values: Vec<_> = values.iter().map(|of| of.as_bytes().to_vec()).collect();
    let (error, _) = client.produce(topic, 0, batch(&values, None)).unwrap();
    assert_eq!(error, 0);
}

/// Sends a heartbeat. Returns the new member epoch and, if the response has an assignment, its
/// number of partitions.
pub(crate) fn heartbeat(client: &mut Client, member: &str, epoch: i32) -> (i32, Option<usize>) {
    let request = ShareGroupHeartbeatRequest {
        group_id: Str::from(GROUP),
        member_id: Str::from(member),
        member_epoch: epoch,
        subscribed_topic_names: (epoch == 0).then(|| vec![Str::from("t")]),
        ..ShareGroupHeartbeatRequest::default()
    };
    let response = client.call(&request, 1).unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
    let assigned = response.assignment.map(|assignment| {
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| topic.partitions.len()).sum()
    });
    (response.member_epoch, assigned)
}

/// The group's start offset and lag for each partition.
pub(crate) fn start_offsets_and_lag(client: &mut Client, group: &str) -> Vec<(i64, i64)> {
    try_start_offsets_and_lag(client, group).unwrap()
}

pub(crate) fn try_start_offsets_and_lag(
    client: &mut Client,
    group: &str,
) -> Result<Vec<(i64, i64)>> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: Str::from(group),
            topics: None,
        }],
    };
    let response = client.call(&request, 1)?;
    let topics = response.groups[0].topics.iter();
    let partitions = topics.flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|of| (of.start_offset, of.lag)).collect())
}

/// The node id of the group coordinator (key type 0) or the share coordinator (2) for a key.
pub(crate) fn coordinator_id(client: &mut Client, key_type: i8, key: &str) -> i32 {
    let request = FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![Str::from(key)],
        ..FindCoordinatorRequest::default()
    };
    let mut node = -1;
    let is_found = eventually(|| {
        node = client.call(&request, 6).unwrap().coordinators[0].node_id;
        node > 0
    });
    assert!(is_found, "no coordinator for {key}");
    node
}

fn delivery(offset: i64, count: i16, value: &str) -> Delivery {
    (offset, count, value.to_owned())
}

#[test]
fn accepted_records_stay_accepted_and_others_are_redelivered() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = ["share.coordinator.state.topic.num.partitions=2"];
    let broker = Broker::start_with(dir.path(), &overrides);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let topic = id_of(&mut client, "t");
    assert_eq!(
        client.set_config(32, GROUP, "share.auto.offset.reset", "earliest"),
        0
    );
    assert!(coordinator_id(&mut client, 0, GROUP) > 0);
    let (epoch, assigned) = heartbeat(&mut client, "a", 0);
    assert_eq!(assigned, Some(1));
    assert_eq!(heartbeat(&mut client, "a", epoch), (epoch, None));
    write(&mut client, "t", &["0", "1", "2", "3", "4"]);

    let mut first = ShareConsumer::new(broker.port, GROUP, "a", topic);
    let mut second = ShareConsumer::new(broker.port, GROUP, "b", topic);
    assert_eq!(first.fetch(0), [delivery(0, 1, "0"), delivery(1, 1, "1")]);
    assert_eq!(second.fetch(0), [delivery(2, 1, "2"), delivery(3, 1, "3")]);
    assert_eq!(second.acknowledge(0, 0, ACCEPT), (0, INVALID_RECORD_STATE));
    assert_eq!(first.acknowledge(0, 0, ACCEPT), (0, 0));
    assert_eq!(first.acknowledge(1, 1, RELEASE), (0, 0));
    assert_eq!(second.acknowledge(3, 3, ACCEPT), (0, 0));
    assert_eq!(start_offsets_and_lag(&mut client, GROUP), [(1, 3)]);
    first.epoch += 1;
    assert_eq!(first.acknowledge(1, 1, ACCEPT).0, INVALID_SESSION_EPOCH);

    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &overrides).unwrap();
    let mut client = broker.connect();
    let mut second = ShareConsumer::new(port, GROUP, "b", topic);
    second.epoch = 1;
    assert_eq!(second.acknowledge(2, 2, ACCEPT).0, SESSION_NOT_FOUND);
    second.epoch = 0;
    // After a restart, a delivery that was never acknowledged does not count.
    assert_eq!(second.fetch(0), [delivery(1, 2, "1"), delivery(2, 1, "2")]);
    // Closing a connection releases its records to other members.
    let mut third = ShareConsumer::new(port, GROUP, "c", topic);
    assert_eq!(third.fetch(0), [delivery(4, 1, "4")]);
    drop(second);
    assert_eq!(
        third.fetch(30_000),
        [delivery(1, 3, "1"), delivery(2, 2, "2")]
    );
    for offset in [1, 2, 4] {
        assert_eq!(third.acknowledge(offset, offset, ACCEPT), (0, 0));
    }
    assert_eq!(start_offsets_and_lag(&mut client, GROUP), [(5, 0)]);

    let alter_offset = |client: &mut Client, to: i64| {
        let request = AlterShareGroupOffsetsRequest {
            group_id: Str::from(GROUP),
            topics: vec![AlterShareGroupOffsetsRequestTopic {
                topic_name: Str::from("t"),
                partitions: vec![AlterShareGroupOffsetsRequestPartition {
                    start_offset: to,
                    ..AlterShareGroupOffsetsRequestPartition::default()
                }],
            }],
        };
        client.call(&request, 0).unwrap().error_code
    };
    assert_eq!(alter_offset(&mut client, 3), NON_EMPTY_GROUP);
    assert_eq!(heartbeat(&mut client, "a", -1), (-1, None));
    assert_eq!(alter_offset(&mut client, 3), 0);
    assert_eq!(start_offsets_and_lag(&mut client, GROUP), [(3, 2)]);
    third.epoch = 0;
    assert_eq!(third.fetch(0), [delivery(3, 1, "3"), delivery(4, 1, "4")]);

    // A new session reaches the partition only in its second fetch, while the old session lingers.
    assert_eq!(alter_offset(&mut client, 1), 0);
    let mut fourth = ShareConsumer::new(port, GROUP, "d", topic);
    let open = ShareFetchRequest {
        group_id: Some(Str::from(GROUP)),
        member_id: Some(Str::from("d")),
        ..ShareFetchRequest::default()
    };
    assert_eq!(fourth.client.call(&open, 2).unwrap().error_code, 0);
    fourth.epoch = 1;
    assert_eq!(fourth.fetch(0), [delivery(1, 1, "1"), delivery(2, 1, "2")]);

    let forget = DeleteShareGroupOffsetsRequest {
        group_id: Str::from(GROUP),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: Str::from("t"),
        }],
    };
    let forgotten = client.call(&forget, 0).unwrap();
    assert_eq!(forgotten.responses[0].error_code, 0, "{forgotten:?}");
    assert_eq!(start_offsets_and_lag(&mut client, GROUP), []);
    let listed = ListGroupsRequest {
        types_filter: vec![Str::from("share")],
        ..ListGroupsRequest::default()
    };
    let listed = |client: &mut Client| client.call(&listed, 5).unwrap().groups.len();
    assert_eq!(listed(&mut client), 1);
    let delete = DeleteGroupsRequest {
        groups_names: vec![Str::from(GROUP)],
    };
    assert_eq!(client.call(&delete, 2).unwrap().results[0].error_code, 0);
    assert_eq!(listed(&mut client), 0);
}

#[test]
fn added_partitions_are_consumed_from_their_start() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let topic = id_of(&mut client, "t");
    write(&mut client, "t", &["before"]);
    assert!(coordinator_id(&mut client, 0, GROUP) > 0);
    let (epoch, _) = heartbeat(&mut client, "a", 0);
    let mut first = ShareConsumer::new(broker.port, GROUP, "a", topic);
    assert_eq!(first.fetch(0), []);
    let grow = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: Str::from("t"),
            count: 2,
            assignments: None,
        }],
        timeout_ms: 10_000,
        ..CreatePartitionsRequest::default()
    };

    assert_eq!(client.call(&grow, 3).unwrap().results[0].error_code, 0);
    assert!(eventually(|| {
        let written = client.produce("t", 1, batch(&[b"late".to_vec()], None));
        written.unwrap().0 == 0
    }));
    assert!(eventually(
        || heartbeat(&mut client, "a", epoch).1 == Some(2)
    ));
    let mut second = ShareConsumer::new(broker.port, GROUP, "a", topic);
    second.partition = 1;
    assert_eq!(second.fetch(30_000), [delivery(0, 1, "late")]);
}

#[test]
fn share_coordinator_may_differ_from_the_partition_leader() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut client = cluster.running[0].as_ref().unwrap().connect();
    let topic = create_on(&mut client, "t", 3);
    cluster.await_topic("t");
    let groups = (0..).map(|number| format!("group {number}"));
    let group =
        { groups }.find(|group| coordinator_id(&mut client, 2, &format!("{group}:{topic}:0")) != 3);
    let group = group.unwrap();
    let port = cluster.running[2].as_ref().unwrap().port;
    let mut leader = Client::connect(port).unwrap();

    // Set the config through the leader, so that it applies there at once.
    let reset_key = "share.auto.offset.reset";
    assert_eq!(leader.set_config(32, &group, reset_key, "earliest"), 0);
    assert!(eventually(|| {
        let written = leader.produce("t", 0, batch(&[b"0".to_vec()], None));
        written.unwrap().0 == 0
    }));
    write(&mut leader, "t", &["1", "2"]);
    let mut member = ShareConsumer::new(port, &group, "a", topic);
    assert_eq!(
        member.fetch(30_000),
        [delivery(0, 1, "0"), delivery(1, 1, "1")]
    );
    assert_eq!(member.acknowledge(0, 0, ACCEPT), (0, 0));
    cluster.kill(2);
    cluster.start_one(2);

    let mut member = ShareConsumer::new(port, &group, "a", topic);
    assert!(eventually(|| {
        let produced =
            Client::connect(port)
                .unwrap()
                .produce("t", 0, batch(&[b"3".to_vec()], None));
        produced.unwrap().0 == 0
    }));
    assert_eq!(
        member.fetch(30_000),
        [delivery(1, 1, "1"), delivery(2, 1, "2")]
    );
}
