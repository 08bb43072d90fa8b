//! Transforms on topics with schemas: the checks when they are set, and a registry on another node.

use serde_json::{Value, json};
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};

use crate::commands::{cli, run, run_failing, run_ok, single_node};
use crate::harness::{Broker, batch, eventually};
use crate::http::{get, send};
use crate::trio::{BROKER, CONTROLLER, TestCluster};
use crate::views::create_view;

const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_RECORD: i16 = 87;

pub(crate) const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "n", "type": "long"}, {"name": "card", "type": "string"}]}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message Order { int64 n = 1; string card = 2; } message Other {}"#;
const JSON: &str = r#"{"type": "object", "additionalProperties": false,
    "properties": {"n": {"type": "integer"}, "card": {"type": "string"}}}"#;

fn register(broker: &Broker, topic: &str, format: &str, schema: &str) {
    let body = json!({"schemaType": format, "schema": schema}).to_string();
    send(
        broker,
        &format!("POST /subjects/{topic}-value/versions"),
        &body,
        &[],
    )
    .ok();
}

/// Creates a topic with one partition on each of these brokers.
fn create_on(broker: &Broker, topic: &str, brokers: &[i32]) {
    let assignments = (0..)
        .zip(brokers)
        .map(|(partition_index, id)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![*id],
        });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: Vec::new(),
        }],
        timeout_ms: 10_000,
        validate_only: false,
    };
    assert!(eventually(|| broker
        .connect()
        .call(&request, 7)
        .unwrap()
        .topics[0]
        .error_code
        == 0));
}

fn status(broker: &Broker, topic: &str) -> Value {
    let described = cli(broker, &format!("topic describe {topic} -o json"));
    serde_json::from_str::<Value>(&described).unwrap()[0]["transforms"][0].take()
}

fn counts(status: &Value) -> [u64; 4] {
    ["read", "passed", "filtered", "failed"].map(|name| status[name].as_u64().unwrap())
}

#[test]
fn a_step_keeps_the_schema_or_is_refused_when_it_is_set() {
    let (broker, _data) = single_node();
    for (topic, schema) in [("AVRO", AVRO), ("PROTOBUF", PROTOBUF), ("JSON", JSON)] {
        register(&broker, topic, topic, schema);
        let input = b"{\"n\":7,\"card\":\"4111\"}\n{\"n\":1,\"card\":\"5500\"}";
        run_ok(
            &broker,
            &["produce", topic, "--value-schema", "topic"],
            input,
        );
        let view = format!("{topic}-view");
        let source = format!("view.source={topic}");

        for steps in [
            "mask-json(field: n)",
            "jq(filter: 'select(.n > 3) | {id: .n}')",
            "xml-json",
        ] {
            let (on_read, on_write) = (
                format!("view.transforms={steps}"),
                format!("produce.transforms={steps}"),
            );
            for command in [
                &[
                    "topic", "create", &view, "--config", &source, "--config", &on_read,
                ][..],
                &["topic", "alter", topic, "--set", &on_write],
            ] {
                let error = run(&broker, command, b"").stderr;
                assert!(error.contains("'.FIELD = 0'"), "{command:?}: {error}");
            }
        }

        let steps =
            r#"regex-filter(regex: '"card":"4') | jq(filter: '.n = 0') | mask-json(field: card)"#;
        create_view(&mut broker.connect(), &view, topic, steps);
        let decoded = cli(
            &broker,
            &format!("consume {view} --from-beginning --decode"),
        );
        assert_eq!(decoded, "{\"n\":0,\"card\":\"***\"}\n", "{topic}");
    }
}

#[test]
fn a_schema_that_is_registered_later_rejects_what_does_not_fit() {
    let (broker, _data) = single_node();
    cli(
        &broker,
        "topic create t --config produce.transforms=jq(filter:.card)",
    );
    let mut client = broker.connect();
    let mut assert_rejected = |expected: &str| {
        let records = batch(&[b"\0\0\0\0\x01\x0e\0".to_vec()], None);
        assert!(eventually(|| client
            .produce("t", 0, records.clone())
            .unwrap()
            .0
            == INVALID_RECORD));
        let shown = cli(&broker, "topic describe t");
        assert!(shown.contains(expected), "{shown}");
    };
    assert_rejected("not in the cluster's schema registry");
    register(&broker, "t", "AVRO", AVRO);
    assert_rejected("does not fit schema 1");
    assert_eq!(counts(&status(&broker, "t")), [2, 0, 0, 2]);
}

#[test]
fn a_node_waits_for_the_registry_and_all_nodes_are_counted() {
    let mut cluster = TestCluster::start_roles(&[BROKER, BROKER, BROKER, CONTROLLER]);
    for (topic, brokers) in [("_schemas", &[3][..]), ("t", &[1, 2]), ("source", &[1])] {
        create_on(cluster.node(0), topic, brokers);
    }
    cluster.await_topic("source");
    let filter = "transforms=filter-json(field:n,equals:7)";
    for command in [
        "topic alter _schemas --set cleanup.policy=compact",
        &format!("topic alter t --set produce.errors.tolerance=all --set produce.{filter}"),
        &format!(
            "topic create view --config view.source=source --config view.errors.tolerance=all --config view.{filter}"
        ),
    ] {
        cli(cluster.node(0), command);
    }
    cluster.await_topic("view");
    register(cluster.node(2), "t", "AVRO", AVRO);
    let values = [
        b"\0\0\0\0\x01\x0e\0",
        b"\0\0\0\0\x01\x02\0",
        b"\0\0\0\0\x09\x0e\0",
    ]
    .map(|it| it.to_vec());
    let produce = |broker: &Broker, topic, partition, expected| {
        let mut client = broker.connect();
        assert!(eventually(|| {
            let (error, _) = client
                .produce(topic, partition, batch(&values, None))
                .unwrap();
            assert!(error != 0 || expected == 0, "the batch was acknowledged");
            error == expected
        }));
    };
    produce(cluster.node(1), "t", 1, 0);
    produce(cluster.node(0), "source", 0, 0);

    // The first node has never read the registry, whose only replica is now down.
    cluster.kill(2);
    produce(cluster.node(0), "t", 0, NOT_ENOUGH_REPLICAS);
    // Five failures of a module would stop the view.
    for _ in 0..6 {
        assert!(cluster.node(0).connect().read_all("view", 0).is_err());
    }

    cluster.start_missing();
    produce(cluster.node(0), "t", 0, 0);
    for (node, topic, partition) in [(0, "t", 0), (1, "t", 1), (0, "view", 0)] {
        let mut client = cluster.node(node).connect();
        assert!(eventually(|| client
            .read_all(topic, partition)
            .is_ok_and(|it| it == [(0, values[0].clone())])));
    }
    assert!(eventually(
        || counts(&status(cluster.node(2), "t")) == [6, 2, 2, 2]
    ));
    let over_http = || get(cluster.node(1), "/api/v1/topics/t").ok();
    assert!(eventually(
        || counts(&over_http()["transforms"][0]) == [6, 2, 2, 2]
    ));

    // The dedicated controller has a broker try the step.
    let alter = [
        "topic",
        "alter",
        "t",
        "--set",
        "produce.transforms=mask-json(field: n)",
    ];
    let error = run(cluster.node(0), &alter, b"").stderr;
    assert!(error.contains("does not fit schema 1"), "{error}");
}

#[test]
fn jq_reads_a_union_with_or_without_its_branch_and_keeps_the_branch() {
    let (broker, _data) = single_node();
    let refund = AVRO.replace("Order", "Refund");
    let schema = format!(
        r#"{{"type": "record", "name": "All", "fields": [
        {{"name": "u", "type": ["null", "string", "int", "long"]}},
        {{"name": "long", "type": ["string", "long"]}},
        {{"name": "e", "type": [{AVRO}, {refund}]}},
        {{"name": "all", "type": {{"type": "array", "items": ["Order", "Refund"]}}}}]}}"#
    );
    register(&broker, "t", "AVRO", &schema);
    let rest = r#""long":{"long":3},"e":{"Refund":{"n":1,"card":"41"}},"all":[{"Refund":{"n":2,"card":"55"}}]}"#;
    let [text, number] =
        [r#"{"string":"x"}"#, r#"{"long":7}"#].map(|u| format!("{{\"u\":{u},{rest}\n"));
    let both = format!("{text}{number}");
    run_ok(&broker, &["produce", "t"], both.as_bytes());
    let consume = |filter: &str| {
        let steps = format!("jq(filter: '{filter}')");
        let view = format!("v{}", filter.bytes().map(u32::from).sum::<u32>());
        create_view(&mut broker.connect(), &view, "t", &steps);
        cli(
            &broker,
            &format!("consume {view} --from-beginning --decode"),
        )
    };

    for (filter, expected) in [
        (r#"select(.u != "x")"#, number.clone()),
        ("select(.u == 7 and .long > 0)", number.clone()),
        ("select(.u.long == 7 and .long == 3)", number.clone()),
        (r#"select(.u.string != "x")"#, number),
        (
            r#"if getpath(["e", "Refund"]) then setpath(["e", "Refund", "card"]; "*") else . end"#,
            both.replace("41", "*"),
        ),
        (r#"select(.u | type == "string")"#, text),
        ("(.u | numbers) += 1", both.replace('7', "8")),
        (r#".e.card = "*""#, both.replace("41", "*")),
        (
            r#"(.all[].Refund | objects).card = "*""#,
            both.replace("55", "*"),
        ),
    ] {
        assert_eq!(consume(filter), expected, "{filter}");
    }
    let ambiguous = r#"produce.transforms=jq(filter: '.all = [{n: 3, card: "*"}]')"#;
    let error = run(&broker, &["topic", "alter", "t", "--set", ambiguous], b"").stderr;
    assert!(error.contains("name the branch in the path"), "{error}");
}

#[test]
fn jq_rejects_an_envelope_whose_payload_it_would_miss() {
    let (broker, _data) = single_node();
    let config =
        r#"produce.transforms=jq(filter: 'with_entries(select(.key | test("card") | not))')"#;
    run_ok(&broker, &["topic", "create", "t", "--config", config], b"");
    run_ok(&broker, &["produce", "t"], br#"{"n":1,"card":"41"}"#);
    let error = run(
        &broker,
        &["produce", "t"],
        br#"{"schema":{},"payload":{"card":"41"}}"#,
    )
    .stderr;
    assert!(error.contains("begin the paths with .payload"), "{error}");
    assert_eq!(cli(&broker, "consume t --from-beginning"), "{\"n\":1}\n");
}

#[test]
fn a_hidden_field_stays_hidden_through_a_rename() {
    let (broker, _data) = single_node();
    send(&broker, "PUT /config", r#"{"compatibility": "NONE"}"#, &[]).ok();
    let renamed = AVRO.replace(r#""card""#, r#""pan", "aliases": ["card"]"#);
    for (format, first, second, is_followed) in [
        ("AVRO", AVRO, renamed, true),
        ("PROTOBUF", PROTOBUF, PROTOBUF.replace("card", "pan"), true),
        ("JSON", JSON, JSON.replace("card", "pan"), false),
    ] {
        for (name, steps, passes) in [
            ("mask", "mask-json(field: card)", is_followed),
            ("jq", r#"jq(filter: '.card |= ""')"#, false),
            ("keep", "keep-json(fields: n)", true),
        ] {
            let topic = format!("{format}-{name}");
            register(&broker, &topic, format, first);
            let misspelled = format!(
                "produce.transforms={}",
                steps.replace("card", "crad").replace(": n)", ": crad)")
            );
            let error = run_failing(
                &broker,
                &["topic", "create", &topic, "--config", &misspelled],
            );
            assert!(error.contains("the nearest is card"), "{topic}: {error}");
            let config = format!("produce.transforms={steps}");
            run_ok(
                &broker,
                &["topic", "create", &topic, "--config", &config],
                b"",
            );

            let produce = ["produce", &topic, "--value-schema", "topic"];
            run_ok(&broker, &produce, br#"{"n":1,"card":"secret"}"#);
            register(&broker, &topic, format, &second);
            let output = run(&broker, &produce, br#"{"n":2,"pan":"secret"}"#);
            assert_eq!(output.code == Some(0), passes, "{topic}: {}", output.stderr);
            let stored = cli(
                &broker,
                &format!("consume {topic} --from-beginning --decode"),
            );
            assert_eq!(stored.lines().count(), 1 + usize::from(passes), "{topic}");
            let told = stored + &cli(&broker, &format!("topic describe {topic}"));
            assert!(!told.contains("secret"), "{told}");
        }
    }
    assert!(!broker.log().contains("secret"));
}

#[test]
fn a_view_reads_the_records_from_before_its_field_was_added() {
    let (broker, _data) = single_node();
    let email = r#"}, {"name": "email", "type": "string", "default": ""}]}"#;
    for (schema, record) in [
        (AVRO.to_owned(), r#"{"n":1,"card":"a"}"#),
        (
            AVRO.replace("}]}", email),
            r#"{"n":2,"card":"b","email":"secret"}"#,
        ),
    ] {
        register(&broker, "t", "AVRO", &schema);
        run_ok(
            &broker,
            &["produce", "t", "--value-schema", "topic"],
            record.as_bytes(),
        );
        // The node now has this version in its cache, without the later one.
        create_view(
            &mut broker.connect(),
            &format!("v{}", record.len()),
            "t",
            "mask-json(field: card)",
        );
        cli(
            &broker,
            &format!("consume v{} --from-beginning", record.len()),
        );
    }
    create_view(&mut broker.connect(), "v", "t", "mask-json(field: email)");
    let expected = "{\"n\":1,\"card\":\"a\"}\n{\"n\":2,\"card\":\"b\",\"email\":\"***\"}\n";
    assert_eq!(
        cli(&broker, "consume v --from-beginning --decode"),
        expected
    );
}
