//! A change applies to the very next request of a connection that is already busy, on any thread.
//! Responses that several connections share show each only what it may see.

use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use thalweg_wire::messages::{AlterClientQuotasRequest, MetadataRequest, MetadataResponse};

use super::{SecuredBroker, create_request, topic};
use crate::harness::{Client, THREADS, batch, produce_request};

/// The error code and the throttle time for a record of 20 kB.
fn produce(client: &mut Client) -> (i16, i32) {
    let request = produce_request("t", 0, batch(&[vec![7; 20_000]], None));
    let response = client.call(&request, 9).unwrap();
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, response.throttle_time_ms)
}

fn set_quota(secured: &SecuredBroker, key: &str, value: f64) {
    let entries = vec![EntryData {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some("alice".into()),
        }],
        ops: vec![OpData {
            key: key.into(),
            value,
            remove: false,
        }],
    }];
    let request = AlterClientQuotasRequest {
        entries,
        validate_only: false,
    };
    assert_eq!(secured.call("admin", &request, 1).entries[0].error_code, 0);
}

#[test]
fn a_revoked_right_and_a_new_quota_apply_to_the_next_produce_request() {
    // Each quota is exceeded by one request: 10 kB or 1 µs are allowed at once.
    for (threads, key, value) in [
        (0, "producer_byte_rate", 1_000.0),
        (3, "producer_byte_rate", 1_000.0),
        (3, "request_percentage", 0.000_01),
    ] {
        let secured = SecuredBroker::start(&[&format!("{THREADS}={threads}")]);
        secured.create("t", &[]);
        let mut alice = secured.connect("alice");
        for _ in 0..2 {
            secured.grant("alice", &[topic(Operation::Write, "t")]);
            assert_eq!([(); 3].map(|()| produce(&mut alice)), [(0, 0); 3]);
            secured.grant("alice", &[topic(Operation::Describe, "t")]);
            let denied = ErrorCode::TopicAuthorizationFailed.code();
            assert_eq!(produce(&mut alice), (denied, 0));
        }

        secured.grant("alice", &[topic(Operation::Write, "t")]);
        set_quota(&secured, key, value);
        let (code, throttle_ms) = produce(&mut alice);
        assert!(code == 0 && throttle_ms >= 1_000, "{key}: {throttle_ms}");
        let stored = secured.connect("admin").read_all("t", 0).unwrap();
        assert_eq!(stored.len(), 7);
    }
}

/// The names and the numbers of partitions, without the internal topics.
fn layout(response: &MetadataResponse) -> Vec<(&str, usize)> {
    let topics = response.topics.iter().filter(|topic| !topic.is_internal);
    let mut layout: Vec<_> = topics
        .map(|topic| (topic.name.as_deref().unwrap(), topic.partitions.len()))
        .collect();
    layout.sort_unstable();
    layout
}

#[test]
fn a_burst_of_metadata_requests_gives_each_client_its_own_current_response() {
    let secured = SecuredBroker::start(&["num.partitions=100"]);
    secured.create("open", &[]);
    secured.create("secret", &[]);
    secured.grant("alice", &[topic(Operation::Describe, "open")]);
    let all = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let kinds = [("admin", 12), ("alice", 12), ("admin", 4), ("alice", 4)];
    let mut clients: Vec<_> = (0..24)
        .map(|at| (kinds[at % 4], secured.connect(kinds[at % 4].0), at))
        .collect();
    // Give the requests different correlation ids.
    for ((_, version), client, at) in &mut clients {
        for _ in 0..*at / 4 {
            client.call(&MetadataRequest::default(), *version).unwrap();
        }
    }
    let mut creator = secured.connect("admin");

    // All requests have arrived when the broker continues, so that they can share snapshots.
    secured.broker.signal("STOP");
    for ((_, version), client, _) in &mut clients {
        client.send(&all, *version).unwrap();
    }
    creator.send(&all, 12).unwrap();
    secured.broker.signal("CONT");
    for ((user, version), client, at) in &mut clients {
        let frame = client.receive_frame().unwrap();
        let decoded = thalweg_wire::frame::decode_response::<MetadataResponse>(&frame, *version);
        let (header, response) = decoded.unwrap();
        let earlier_requests = 2 + i32::try_from(*at / 4).unwrap();
        assert_eq!(header.correlation_id, earlier_requests + 1);
        let expected = [("open", 100), ("secret", 100)];
        let visible = if *user == "admin" { 2 } else { 1 };
        assert_eq!(layout(&response), expected[..visible], "{user}");
        assert_eq!(response.brokers.len(), 1);
    }

    creator.receive_response::<MetadataRequest>(12).unwrap();
    let mut create = create_request("third", &[]);
    create.topics[0].num_partitions = 1;
    let (_, response) = creator.call_pipelined(&create, 7, &all, 12).unwrap();
    assert_eq!(layout(&response).last(), Some(&("third", 1)));
}
