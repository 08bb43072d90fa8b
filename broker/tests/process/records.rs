//! Edge cases of Produce, Fetch and DeleteRecords, each of which must behave as in Apache Kafka.

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_model::compression::Compression;
use thalweg_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::Str;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use thalweg_wire::messages::{
    DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse,
    OffsetForLeaderEpochRequest, ProduceRequest,
};

use crate::harness::{
    Broker, Client, batch, eventually, fetch_request, produce_request, topic_produce_data,
};
use crate::metrics::{ANY_PORT, MetricsPage};

const OUT_OF_ORDER_SEQUENCE: i16 = 45;
const UNKNOWN_TOPIC: i16 = 3;
const INVALID_REQUEST: i16 = 42;

fn sent_by(producer: i64, sequence: i32) -> Option<ProducerStamp> {
    Some(ProducerStamp {
        id: ProducerId(producer),
        epoch: ProducerEpoch(0),
        base_sequence: sequence,
    })
}

fn one(value: &str, producer: Option<ProducerStamp>) -> Bytes {
    batch(&[value.as_bytes().to_vec()], producer)
}

fn delete_topic(client: &mut Client, topic: &str) {
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(topic)],
        timeout_ms: 10_000,
        ..DeleteTopicsRequest::default()
    };
    let response = client.call(&request, 4).unwrap();
    assert_eq!(response.responses[0].error_code, 0);
}

#[test]
fn delete_records_does_not_also_apply_retention() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("events").unwrap();
    for year in 0..3 {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(&NewRecord {
            // The turn of the millennium.
            timestamp: Timestamp(946_684_800_000 + year),
            key: None,
            value: Some(b"event"),
            headers: &[],
        });
        let batch = builder.finish().unwrap();
        let batch = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
        let batch = batch.bytes().clone();
        assert_eq!(client.produce("events", 0, batch).unwrap(), (0, year));
    }

    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from("events"),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: 1,
            }],
        }],
        timeout_ms: 10_000,
    };
    let response = client.call(&request, 2).unwrap();
    let result = &response.topics[0].partitions[0];
    assert_eq!((result.error_code, result.low_watermark), (0, 1));
    let left = client.read_from("events", 0, 1).unwrap();
    assert_eq!(left.len(), 2, "records 1 and 2 were not to be deleted");
}

#[test]
fn idempotent_producer_continues_in_a_recreated_topic() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("again").unwrap();
    let producer = client.init_producer_id().unwrap();
    let send = |client: &mut Client, sequence| {
        client.produce("again", 0, one("v", sent_by(producer, sequence)))
    };
    assert_eq!(send(&mut client, 0).unwrap(), (0, 0));
    assert_eq!(send(&mut client, 1).unwrap(), (0, 1));
    delete_topic(&mut client, "again");
    client.create_topic("again").unwrap();
    assert_eq!(send(&mut client, 2).unwrap(), (0, 0));
    assert_eq!(send(&mut client, 3).unwrap(), (0, 1));
    assert_eq!(send(&mut client, 5).unwrap().0, OUT_OF_ORDER_SEQUENCE);
}

#[test]
fn a_batch_does_not_overtake_one_that_was_refused() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    let producer = client.init_producer_id().unwrap();
    let send = |client: &mut Client, sequence| {
        client.produce("late", 0, one("v", sent_by(producer, sequence)))
    };
    assert_eq!(send(&mut client, 10).unwrap().0, UNKNOWN_TOPIC);
    client.create_topic("late").unwrap();
    assert_eq!(send(&mut client, 11).unwrap().0, OUT_OF_ORDER_SEQUENCE);
    assert_eq!(send(&mut client, 10).unwrap(), (0, 0));
    assert_eq!(send(&mut client, 11).unwrap(), (0, 1));
}

#[test]
fn produce_timeout_does_not_apply_to_the_local_write() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("hasty").unwrap();
    for round in 0..20 {
        for acks in [-1, 1] {
            let request = ProduceRequest {
                acks,
                timeout_ms: 0,
                topic_data: vec![topic_produce_data("hasty", 0, one("v", None))],
                ..ProduceRequest::default()
            };
            let response = client.call(&request, 9).unwrap();
            let result = &response.responses[0].partition_responses[0];
            assert_eq!(result.error_code, 0, "round {round}, acks {acks}");
        }
    }
}

#[test]
fn batch_with_slow_validation_keeps_its_order() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("patient").unwrap();
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::Zstd,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp::NONE,
        key: None,
        value: Some(&vec![0; 100 << 20]),
        headers: &[],
    });
    let long = builder.finish().unwrap();
    let long = long.assign(Offset::ZERO, LeaderEpoch::ZERO);
    let long = produce_request("patient", 0, long.bytes().clone());
    let short = produce_request("patient", 0, one("v", None));
    for first in [0, 2] {
        let (long, short) = client.call_pipelined(&long, 9, &short, 9).unwrap();
        let results = [long, short].map(|response| {
            let result = &response.responses[0].partition_responses[0];
            (result.error_code, result.base_offset)
        });
        assert_eq!(results, [(0, first), (0, first + 1)]);
    }
}

#[test]
fn single_batch_may_exceed_the_write_backlog_limit() {
    let dir = TempDir::new().unwrap();
    let large = "log.segment.bytes=209715200";
    let broker = Broker::start_with(dir.path(), &["message.max.bytes=104857600", large]);
    let mut client = broker.connect();
    client.create_topic("large").unwrap();
    let value = vec![7; 90_000_000];
    let sent = produce_request("large", 0, batch(std::slice::from_ref(&value), None));
    let response = client.call(&sent, 9).unwrap();
    let result = &response.responses[0].partition_responses[0];
    assert_eq!((result.error_code, result.base_offset), (0, 0));
    let read = client.read_some("large", 0, 0).unwrap();
    assert!(read == [(0, value)], "it comes back as it was sent");
}

/// Fetches a partition from offset 0 with a long maximum wait. Returns the number of bytes.
fn fetch_with(client: &mut Client, topic: &str, bytes_min: i32, bytes_max: i32) -> usize {
    let request = FetchRequest {
        // A fetch that waits this long exceeds the timeout of the socket.
        max_wait_ms: 600_000,
        min_bytes: bytes_min,
        max_bytes: bytes_max,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: Str::from(topic),
            partitions: vec![FetchPartition {
                partition: 0,
                fetch_offset: 0,
                current_leader_epoch: -1,
                partition_max_bytes: bytes_max,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };

    let response = client.call(&request, 11);
    let response = response.expect("a fetch does not wait while records are available");
    let records = &response.responses[0].partitions[0].records;
    records.as_ref().map_or(0, Bytes::len)
}

#[test]
fn a_fetch_with_an_unknown_topic_waits_only_if_it_has_other_partitions() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let (mut producer, mut consumer) = (broker.connect(), broker.connect());
    producer.create_topic("kept").unwrap();
    let records = batch(&[vec![7]], None);
    assert_eq!(producer.produce("kept", 0, records.clone()).unwrap().0, 0);
    let alone = FetchRequest {
        max_wait_ms: 600_000,
        ..fetch_request("gone", 0, 0)
    };
    let mut mixed = alone.clone();
    mixed.topics.extend(fetch_request("kept", 0, 1).topics);
    let found = |response: FetchResponse| {
        let partitions = response.responses.into_iter().flat_map(|it| it.partitions);
        Vec::from_iter(partitions.map(|it| (it.error_code, it.records.map_or(0, |it| it.len()))))
    };

    consumer.send(&mixed, 11).unwrap();
    assert_eq!(
        found(producer.call(&alone, 11).unwrap()),
        [(UNKNOWN_TOPIC, 0)]
    );
    assert_eq!(producer.produce("kept", 0, records.clone()).unwrap().0, 0);
    let response = consumer.receive_response::<FetchRequest>(11).unwrap();
    assert_eq!(found(response), [(UNKNOWN_TOPIC, 0), (0, records.len())]);
}

#[test]
fn a_fetch_session_reads_only_the_partitions_that_have_changed() {
    const PARTITIONS: i32 = 200;
    const READS: &str = "kafka_server_brokertopicmetrics_totalfetchrequests_total";
    let dir = TempDir::new().unwrap();
    let broker = Broker::start_with(
        dir.path(),
        &[ANY_PORT, &format!("num.partitions={PARTITIONS}")],
    );
    let (mut producer, mut consumer) = (broker.connect(), broker.connect());
    producer.create_topic("wide").unwrap();
    let topic = |partition, offset| fetch_request("wide", partition, offset).topics;
    let mut request = FetchRequest {
        session_epoch: 0,
        topics: (0..PARTITIONS).flat_map(|it| topic(it, 0)).collect(),
        ..fetch_request("wide", 0, 0)
    };
    assert!(eventually(|| {
        let response = consumer.call(&request, 11).unwrap();
        request.session_id = response.session_id;
        response.responses[0]
            .partitions
            .iter()
            .all(|it| it.error_code == 0)
    }));
    (request.topics, request.max_wait_ms) = (Vec::new(), 600_000);

    let mut reads = Vec::new();
    for partition in (0..PARTITIONS).step_by(10) {
        request.session_epoch += 1;
        consumer.send(&request, 11).unwrap();
        let records = batch(&[vec![7]], None);
        let size = records.len();
        assert_eq!(producer.produce("wide", partition, records).unwrap().0, 0);
        let response = consumer.receive_response::<FetchRequest>(11).unwrap();
        let found = response.responses[0].partitions.iter();
        let found = found.map(|it| (it.partition_index, it.records.as_ref().map(Bytes::len)));
        assert_eq!(Vec::from_iter(found), [(partition, Some(size))]);
        request.topics = topic(partition, 1);
        reads.push(MetricsPage::scrape(&broker).count(&format!("{READS}{{topic=\"wide\"}}")));
    }
    // A fetch reads the partition that the client has moved and the one with the new record, except
    // when the session is refreshed.
    assert_eq!(reads.windows(2).map(|it| it[1] - it[0]).min(), Some(2));
}

#[test]
fn fetch_does_not_wait_for_min_bytes_that_cannot_fit() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    for topic in ["one-segment", "segments"] {
        client.create_topic(topic).unwrap();
        if topic == "segments" {
            let small = client.set_config(2, topic, "segment.bytes", "1048576");
            assert_eq!(small, 0);
        }
        for _ in 0..30 {
            let records = batch(&[vec![7; 100_000]], None);
            assert_eq!(client.produce(topic, 0, records).unwrap().0, 0);
        }
        // Ten batches have a little more than a million bytes, nine a little less.
        let read = fetch_with(&mut client, topic, 1_000_000, 1_000_000);
        assert!((900_000..1_000_000).contains(&read), "{read}");
        // The batches that fit do not reach `min_bytes`, and most are in closed segments.
        if topic == "segments" {
            let read = fetch_with(&mut client, topic, 2_500_000, 2_500_000);
            assert!(read >= 900_000, "{read}");
        }
    }
}

#[test]
fn client_id_with_invalid_utf8_is_accepted() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    // ApiVersions 0 of a client that calls itself "Zähler", in Latin-1.
    let request = b"\0\x12\0\0\0\0\0\x07\0\x06Z\xe4hler";
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    client.send_raw(&[&length[..], request].concat()).unwrap();
    let response = client.receive_frame().unwrap();
    assert_eq!(
        response[..6],
        *b"\0\0\0\x07\0\0",
        "the correlation id and no error"
    );
    client.create_topic("still-there").unwrap();
}

#[test]
fn dynamic_broker_retention_of_zero_is_rejected() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    for resource in ["", "1"] {
        let refused = client.set_config(4, resource, "log.retention.ms", "0");
        assert_eq!(refused, INVALID_REQUEST);
    }
    assert_eq!(client.set_config(4, "", "log.retention.ms", "-1"), 0);
}

#[test]
fn leader_epochs_begin_at_0() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("new").unwrap();
    assert_eq!(client.produce("new", 0, one("v", None)).unwrap(), (0, 0));

    let end_of = |client: &mut Client, epoch| {
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: Str::from("new"),
                partitions: vec![OffsetForLeaderPartition {
                    partition: 0,
                    current_leader_epoch: -1,
                    leader_epoch: epoch,
                }],
            }],
        };
        let response = client.call(&request, 4).unwrap();
        let result = &response.topics[0].partitions[0];
        (result.error_code, result.leader_epoch, result.end_offset)
    };

    assert_eq!(end_of(&mut client, 0), (0, 0, 1));
    let (data, _) = broker.kill();
    let broker = Broker::start(&data);
    let mut client = broker.connect();
    assert_eq!(client.produce("new", 0, one("w", None)).unwrap(), (0, 1));
    assert_eq!(
        end_of(&mut client, 0),
        (0, 0, 1),
        "the first epoch ended with the first process"
    );
}
