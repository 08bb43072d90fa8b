//! `confluent.value.schema.validation` and related configs.

use serde_json::json;
use thalweg_model::ErrorCode;

use super::limits::produce_compressed;
use super::send;
use crate::commands::{cli, run, run_ok, single_node};
use crate::harness::{Broker, batch, eventually, produce_request};
use crate::moves::create_on;
use crate::trio::{COMBINED, TestCluster};

const VALIDATION: &str = "confluent.value.schema.validation";
const ACCEPTED: (ErrorCode, Vec<i32>) = (ErrorCode::None, Vec::new());

/// Registers a schema, and returns the wire format prefix of its records.
fn register(broker: &Broker, subject: &str, format: &str, text: &str) -> Vec<u8> {
    let body = json!({"schemaType": format, "schema": text}).to_string();
    let reply = send(
        broker,
        &format!("POST /subjects/{subject}/versions"),
        &body,
        &[],
    )
    .ok();
    vec![
        0,
        0,
        0,
        0,
        reply["id"].as_u64().unwrap().try_into().unwrap(),
    ]
}

/// The error, and the indexes of the invalid records.
fn produce(broker: &Broker, topic: &str, values: &[&[u8]]) -> (ErrorCode, Vec<i32>) {
    let values: Vec<_> = values.iter().map(|it| it.to_vec()).collect();
    let response = broker
        .connect()
        .call(&produce_request(topic, 0, batch(&values, None)), 9)
        .unwrap();
    let result = &response.responses[0].partition_responses[0];
    let indexes = result.record_errors.iter().map(|it| it.batch_index);
    (
        ErrorCode::from_code(result.error_code).unwrap(),
        indexes.collect(),
    )
}

fn invalid(indexes: &[i32]) -> (ErrorCode, Vec<i32>) {
    (ErrorCode::InvalidRecord, indexes.to_vec())
}

#[test]
fn records_need_a_schema_of_their_subject() {
    let (broker, _data) = single_node();
    cli(
        &broker,
        &format!("topic create t --config {VALIDATION}=true --config record.validation=header"),
    );
    assert_eq!(produce(&broker, "t", &[b"\0\0\0\0\x01"]), invalid(&[0]));
    let own = register(&broker, "t-value", "AVRO", "\"int\"");
    let other = register(
        &broker,
        "n.R",
        "AVRO",
        r#"{"type":"record","name":"n.R","fields":[]}"#,
    );
    assert_eq!(
        produce(&broker, "t", &[&own, b"text", &own, &other, b""]),
        invalid(&[1, 3, 4])
    );
    assert_eq!(produce(&broker, "t", &[&own]), ACCEPTED);

    // Further cases: compressed batches, including those too large to decompress on the shard
    // thread; tombstones; HTTP; a GUID in a header.
    let large = |prefix: &[u8]| produce_compressed(&broker, &[prefix, &vec![0; 9 << 20]].concat());
    assert_eq!(
        (large(&own), large(&other)),
        (0, ErrorCode::InvalidRecord.code())
    );
    run_ok(&broker, &["produce", "t", "--tombstones"], b"\n");
    let refused = run(
        &broker,
        &["produce", "t", "-z", "gzip", "--value-schema", "none"],
        b"text\n",
    );
    assert!(
        refused.stderr.contains("the value is invalid"),
        "{}",
        refused.stderr
    );
    let post = |record: &str| send(&broker, "POST /api/v1/topics/t/records", record, &[]);
    post(r#"{"value":"text"}"#).assert(422, "record 0 of the batch");
    post(r#"{"value":"2","headers":[{"name":"__value_schema_id","value_base64":"Ae9STqG5HnMXPZOK3jbB2zI="}]}"#).ok();

    let set = |name, value| broker.connect().set_config(2, "t", name, value);
    let strategy = "confluent.value.subject.name.strategy";
    assert_eq!(set(strategy, "Other"), ErrorCode::InvalidConfig.code());
    assert_eq!(
        set(
            strategy,
            "io.confluent.kafka.serializers.subject.RecordNameStrategy"
        ),
        0
    );
    assert_eq!(produce(&broker, "t", &[&other, &own]), invalid(&[1]));
    assert_eq!(set(strategy, "TopicRecordNameStrategy"), 0);
    let file = "package p; message A {} message B {}";
    let prefix = register(&broker, "t-p.B", "PROTOBUF", file);
    let [a, b] = [&b"\0"[..], b"\x02\x02"].map(|indexes| [&prefix, indexes].concat());
    assert_eq!(produce(&broker, "t", &[&b, &a, &other]), invalid(&[1, 2]));
    register(&broker, "t-p.A", "PROTOBUF", file);
    assert_eq!(produce(&broker, "t", &[&b, &a]), ACCEPTED);

    assert_eq!(
        (
            set(VALIDATION, "false"),
            set("confluent.key.schema.validation", "true")
        ),
        (0, 0)
    );
    post(r#"{"value":"text"}"#).ok();
    post(r#"{"key":"text","value":null}"#).assert(422, "the key is invalid");
}

#[test]
fn node_without_http_sees_new_schemas_immediately_and_after_restart() {
    let mut nodes = TestCluster::with_roles(&[COMBINED; 3], "controller.quorum.voters", |id| {
        format!("{id}@")
    });
    nodes.settings[2]
        .2
        .push("thalweg.metrics.listener=".to_owned());
    nodes.start_missing();
    assert!(nodes.node(2).metrics.is_none());
    create_on(&nodes, "t", &[3]);
    assert_eq!(
        nodes
            .node(2)
            .connect()
            .set_config(2, "t", VALIDATION, "true"),
        0
    );
    assert!(eventually(
        || produce(nodes.node(2), "t", &[b"text"]) == invalid(&[0])
    ));

    let mut newest = Vec::new();
    for round in 0..10 {
        newest = register(
            nodes.node(round % 2),
            "t-value",
            "JSON",
            &json!({"title": round.to_string()}).to_string(),
        );
        assert_eq!(produce(nodes.node(2), "t", &[&newest]), ACCEPTED);
    }

    nodes.kill(2);
    nodes.start_missing();
    assert!(eventually(|| {
        let result = produce(nodes.node(2), "t", &[&newest]);
        assert_ne!(result.0, ErrorCode::InvalidRecord);
        result == ACCEPTED
    }));
}

#[test]
fn without_the_registry_known_schemas_pass_and_others_are_retried() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "_schemas", &[1]);
    create_on(&nodes, "t", &[3]);
    assert_eq!(
        nodes
            .node(0)
            .connect()
            .set_config(2, "_schemas", "cleanup.policy", "compact"),
        0
    );
    assert_eq!(
        nodes
            .node(2)
            .connect()
            .set_config(2, "t", VALIDATION, "true"),
        0
    );
    let known = register(nodes.node(0), "t-value", "AVRO", "\"int\"");
    assert!(eventually(
        || produce(nodes.node(2), "t", &[&known, b""]) == invalid(&[1])
    ));

    nodes.kill(0);
    assert_eq!(
        produce(nodes.node(2), "t", &[b"\0\0\0\0\x02"]),
        (ErrorCode::NotEnoughReplicas, vec![])
    );
    assert_eq!(produce(nodes.node(2), "t", &[&known]), ACCEPTED);
}
