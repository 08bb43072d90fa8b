//! Share groups over the wire: each record goes to one member, comes again unless it was accepted, and what was accepted stays so.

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

use crate::harness::{Broker, Client, batch, becomes};
use crate::trio::Trio;
use crate::trio_elsewhere::create_on;

pub(crate) const GROUP: &str = "sharers";
pub(crate) const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

const NON_EMPTY_GROUP: i16 = 68;
const INVALID_RECORD_STATE: i16 = 121;
const SESSION_NOT_FOUND: i16 = 122;
const INVALID_SESSION_EPOCH: i16 = 123;

/// A member's session with the leader of a topic's partition.
pub(crate) struct Sharer {
    client: Client,
    group: String,
    member: &'static str,
    topic: Uuid,
    partition: i32,
    epoch: i32,
}

/// A record's offset, how often it was delivered, and its value.
type Got = (i64, i16, String);

impl Sharer {
    pub(crate) fn new(port: u16, (group, member): (&str, &'static str), topic: Uuid) -> Self {
        Self {
            client: Client::connect(port).unwrap(),
            group: group.to_owned(),
            member,
            topic,
            partition: 0,
            epoch: 0,
        }
    }

    /// Asks for records, and waits a while for some.
    pub(crate) fn fetch(&mut self, max_wait_ms: i32) -> Vec<Got> {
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
        let answer = self.client.ask(&request, 2).unwrap();
        assert_eq!(answer.error_code, 0, "{answer:?}");
        let Some(topic) = answer.responses.first() else {
            return Vec::new();
        };
        let found = &topic.partitions[0];
        assert_eq!(found.error_code, 0, "{found:?}");
        let values = values(found.records.clone());
        let acquired = found.acquired_records.iter().flat_map(|of| {
            let values = values.iter();
            let values = values.filter(|(at, _)| (of.first_offset..=of.last_offset).contains(at));
            values.map(|(at, value)| (*at, of.delivery_count, value.clone()))
        });
        acquired.collect()
    }

    /// Says something of neighbouring records; the session's error and the partition's.
    pub(crate) fn say(&mut self, (first, last): (i64, i64), verdict: i8) -> (i16, i16) {
        let batch = share_acknowledge_request::AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: vec![verdict],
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
        let answer = self.client.ask(&request, 2).unwrap();
        let topic = answer.responses.first();
        let of_partition = topic.map_or(0, |topic| topic.partitions[0].error_code);
        (answer.error_code, of_partition)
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
    client.ask(&request, 12).unwrap().topics[0].topic_id
}

fn write(client: &mut Client, topic: &str, values: &[&str]) {
    let values: Vec<_> = values.iter().map(|of| of.as_bytes().to_vec()).collect();
    let (error, _) = client.produce(topic, 0, batch(&values, None)).unwrap();
    assert_eq!(error, 0);
}

/// A member's heartbeat: its epoch from then on, and the partitions that it is told.
pub(crate) fn heartbeat(client: &mut Client, member: &str, epoch: i32) -> (i32, Option<usize>) {
    let request = ShareGroupHeartbeatRequest {
        group_id: Str::from(GROUP),
        member_id: Str::from(member),
        member_epoch: epoch,
        subscribed_topic_names: (epoch == 0).then(|| vec![Str::from("t")]),
        ..ShareGroupHeartbeatRequest::default()
    };
    let answer = client.ask(&request, 1).unwrap();
    assert_eq!(answer.error_code, 0, "{answer:?}");
    let assigned = answer.assignment.map(|assignment| {
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| topic.partitions.len()).sum()
    });
    (answer.member_epoch, assigned)
}

/// Where the group begins, and how much is left for it.
pub(crate) fn stands(client: &mut Client, group: &str) -> Vec<(i64, i64)> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: Str::from(group),
            topics: None,
        }],
    };
    let answer = client.ask(&request, 1).unwrap();
    let topics = answer.groups[0].topics.iter();
    let partitions = topics.flat_map(|topic| &topic.partitions);
    partitions.map(|of| (of.start_offset, of.lag)).collect()
}

/// The node that keeps a group (0), or what one has read of a partition (2).
pub(crate) fn keeper(client: &mut Client, kind: i8, key: &str) -> i32 {
    let request = FindCoordinatorRequest {
        key_type: kind,
        coordinator_keys: vec![Str::from(key)],
        ..FindCoordinatorRequest::default()
    };
    let mut node = -1;
    let is_found = becomes(|| {
        node = client.ask(&request, 6).unwrap().coordinators[0].node_id;
        node > 0
    });
    assert!(is_found, "nobody keeps {key}");
    node
}

fn got(offset: i64, count: i16, value: &str) -> Got {
    (offset, count, value.to_owned())
}

#[test]
fn what_was_accepted_stays_so_and_all_else_comes_again() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = ["share.coordinator.state.topic.num.partitions=2"];
    let broker = Broker::start_with(dir.path(), &overrides);
    let mut client = broker.connect();
    client.create("t").unwrap();
    let topic = id_of(&mut client, "t");
    assert_eq!(
        client.set((32, GROUP), "share.auto.offset.reset", "earliest"),
        0
    );
    assert!(keeper(&mut client, 0, GROUP) > 0);
    let (epoch, assigned) = heartbeat(&mut client, "a", 0);
    assert_eq!(assigned, Some(1));
    assert_eq!(heartbeat(&mut client, "a", epoch), (epoch, None));
    write(&mut client, "t", &["0", "1", "2", "3", "4"]);

    let mut first = Sharer::new(broker.port, (GROUP, "a"), topic);
    let mut second = Sharer::new(broker.port, (GROUP, "b"), topic);
    assert_eq!(first.fetch(0), [got(0, 1, "0"), got(1, 1, "1")]);
    assert_eq!(second.fetch(0), [got(2, 1, "2"), got(3, 1, "3")]);
    assert_eq!(second.say((0, 0), ACCEPT), (0, INVALID_RECORD_STATE));
    assert_eq!(first.say((0, 0), ACCEPT), (0, 0));
    assert_eq!(first.say((1, 1), RELEASE), (0, 0));
    assert_eq!(second.say((3, 3), ACCEPT), (0, 0));
    assert_eq!(stands(&mut client, GROUP), [(1, 3)]);
    first.epoch += 1;
    assert_eq!(first.say((1, 1), ACCEPT).0, INVALID_SESSION_EPOCH);

    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &overrides).unwrap();
    let mut client = broker.connect();
    let mut second = Sharer::new(port, (GROUP, "b"), topic);
    second.epoch = 1;
    assert_eq!(second.say((2, 2), ACCEPT).0, SESSION_NOT_FOUND);
    second.epoch = 0;
    // What nobody said a word of counts as not delivered.
    assert_eq!(second.fetch(0), [got(1, 2, "1"), got(2, 1, "2")]);
    // A connection that ends leaves its records to those who wait.
    let mut third = Sharer::new(port, (GROUP, "c"), topic);
    assert_eq!(third.fetch(0), [got(4, 1, "4")]);
    drop(second);
    assert_eq!(third.fetch(30_000), [got(1, 3, "1"), got(2, 2, "2")]);
    for offset in [1, 2, 4] {
        assert_eq!(third.say((offset, offset), ACCEPT), (0, 0));
    }
    assert_eq!(stands(&mut client, GROUP), [(5, 0)]);

    let moved = |client: &mut Client, to: i64| {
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
        client.ask(&request, 0).unwrap().error_code
    };
    assert_eq!(moved(&mut client, 3), NON_EMPTY_GROUP);
    assert_eq!(heartbeat(&mut client, "a", -1), (-1, None));
    assert_eq!(moved(&mut client, 3), 0);
    assert_eq!(stands(&mut client, GROUP), [(3, 2)]);
    third.epoch = 0;
    assert_eq!(third.fetch(0), [got(3, 1, "3"), got(4, 1, "4")]);

    // A new session reaches the partition only in its second fetch, while the old session lingers.
    assert_eq!(moved(&mut client, 1), 0);
    let mut fourth = Sharer::new(port, (GROUP, "d"), topic);
    let open = ShareFetchRequest {
        group_id: Some(Str::from(GROUP)),
        member_id: Some(Str::from("d")),
        ..ShareFetchRequest::default()
    };
    assert_eq!(fourth.client.ask(&open, 2).unwrap().error_code, 0);
    fourth.epoch = 1;
    assert_eq!(fourth.fetch(0), [got(1, 1, "1"), got(2, 1, "2")]);

    let forget = DeleteShareGroupOffsetsRequest {
        group_id: Str::from(GROUP),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: Str::from("t"),
        }],
    };
    let forgotten = client.ask(&forget, 0).unwrap();
    assert_eq!(forgotten.responses[0].error_code, 0, "{forgotten:?}");
    assert_eq!(stands(&mut client, GROUP), []);
    let listed = ListGroupsRequest {
        types_filter: vec![Str::from("share")],
        ..ListGroupsRequest::default()
    };
    let listed = |client: &mut Client| client.ask(&listed, 5).unwrap().groups.len();
    assert_eq!(listed(&mut client), 1);
    let delete = DeleteGroupsRequest {
        groups_names: vec![Str::from(GROUP)],
    };
    assert_eq!(client.ask(&delete, 2).unwrap().results[0].error_code, 0);
    assert_eq!(listed(&mut client), 0);
}

#[test]
fn a_group_reads_partitions_that_come_later_from_their_beginning() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create("t").unwrap();
    let topic = id_of(&mut client, "t");
    write(&mut client, "t", &["before"]);
    assert!(keeper(&mut client, 0, GROUP) > 0);
    let (epoch, _) = heartbeat(&mut client, "a", 0);
    let mut first = Sharer::new(broker.port, (GROUP, "a"), topic);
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
    assert_eq!(client.ask(&grow, 3).unwrap().results[0].error_code, 0);
    assert!(becomes(|| {
        let written = client.produce("t", 1, batch(&[b"late".to_vec()], None));
        written.unwrap().0 == 0
    }));
    assert!(becomes(|| heartbeat(&mut client, "a", epoch).1 == Some(2)));
    let mut second = Sharer::new(broker.port, (GROUP, "a"), topic);
    second.partition = 1;
    assert_eq!(second.fetch(30_000), [got(0, 1, "late")]);
}

#[test]
fn a_group_is_kept_by_another_node_than_the_one_that_leads_its_partition() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut client = trio.running[0].as_ref().unwrap().connect();
    let topic = create_on(&mut client, "t", 3);
    trio.await_topic("t");
    let groups = (0..).map(|number| format!("group {number}"));
    let group = { groups }.find(|group| keeper(&mut client, 2, &format!("{group}:{topic}:0")) != 3);
    let group = group.unwrap();
    let port = trio.running[2].as_ref().unwrap().port;
    let mut there = Client::connect(port).unwrap();
    // Who sets it knows it then.
    let begin = "share.auto.offset.reset";
    assert_eq!(there.set((32, &group), begin, "earliest"), 0);
    assert!(becomes(|| {
        let written = there.produce("t", 0, batch(&[b"0".to_vec()], None));
        written.unwrap().0 == 0
    }));
    write(&mut there, "t", &["1", "2"]);
    let mut member = Sharer::new(port, (&group, "a"), topic);
    assert_eq!(member.fetch(30_000), [got(0, 1, "0"), got(1, 1, "1")]);
    assert_eq!(member.say((0, 0), ACCEPT), (0, 0));
    trio.kill(2);
    trio.start_one(2);
    let mut member = Sharer::new(port, (&group, "a"), topic);
    assert!(becomes(|| {
        let heard = Client::connect(port)
            .unwrap()
            .produce("t", 0, batch(&[b"3".to_vec()], None));
        heard.unwrap().0 == 0
    }));
    assert_eq!(member.fetch(30_000), [got(1, 1, "1"), got(2, 1, "2")]);
}
