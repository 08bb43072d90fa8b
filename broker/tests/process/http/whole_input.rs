//! Input is kept or refused, alike over HTTP and on the command line.

use serde_json::{Value, json};

use super::{Reply, curl, get, send, url};
use crate::commands::{assert_cli_fails, cli, run, run_ok, single_node};
use crate::harness::Broker;

fn post(broker: &Broker, topic: &str, query: &str, body: &str) -> Reply {
    send(
        broker,
        &format!("POST /api/v1/topics/{topic}/records{query}"),
        body,
        &[],
    )
}

fn stored(broker: &Broker, topic: &str) -> Value {
    get(broker, &format!("/api/v1/topics/{topic}/records")).ok()["records"].clone()
}

#[test]
fn a_record_that_would_lose_a_member_is_refused() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    let reading = r#"{"sensor":"a","value":21.5}"#;
    for (record, cause) in [
        (reading, "`sensor` would be lost"),
        (r#"{"topic":"a","value":1}"#, "`topic` would be lost"),
        (r#"{"offset":3,"value":1}"#, "`offset` would be lost"),
        (r#"{"value_format":"hex","value":"00"}"#, "would be lost"),
        (r#"{"value":1,"value":2}"#, "duplicate"),
        (r#"{"value":1,"value_base64":"YQ=="}"#, "both"),
        (r#"{"value":1,"headers":[{"name":"a","val":"1"}]}"#, "`val`"),
        (
            r#"{"value":1,"headers":[{"name":"a","key":"b"}]}"#,
            "duplicate",
        ),
        (
            r#"{"value":1,"headers":[{"name":"a","value":"1","value_base64":"YQ=="}]}"#,
            "both",
        ),
        (
            r#"{"partition":0,"offset":0,"value":1,"payload":2}"#,
            "`payload`",
        ),
        (
            r#"{"partition":0,"offset":0,"value":"a","value_bytes":9}"#,
            "was cut",
        ),
        (
            r#"{"partition":0,"offset":0,"value":"x","value_format":"hex"}"#,
            "format hex",
        ),
        (
            r#"{"partition":0,"offset":0,"value":"ff","value_format":"Hex"}"#,
            "is unknown",
        ),
    ] {
        post(&broker, "t", "", record).assert(400, cause);
        let output = run(&broker, &["produce", "t", "--json"], record.as_bytes());
        assert_eq!(output.code, Some(1), "{record}");
        let proxy = ["-H", "Content-Type: application/vnd.kafka.json.v2+json"];
        send(
            &broker,
            "POST /topics/t",
            &format!(r#"{{"records":[{record}]}}"#),
            &proxy,
        )
        .assert(400, "field");
    }
    let table = run(
        &broker,
        &["produce", "t", "--csv"],
        b"value,value_base64\nb,YQ==\n",
    );
    assert!(table.stderr.contains("would be lost"), "{}", table.stderr);
    // These are a euro sign in Windows-1252, Latin-1, and UTF-8 that is mixed with it.
    for text in [&b"\x80"[..], b"\xe4", b"\xc3\xa4\xe4"] {
        let (body, json) = (
            [b"{\"value\":\"", text, b"\"}"].concat(),
            ["-H", "Content-Type: application/json"],
        );
        curl(
            &url(&broker, "/api/v1/topics/t/records"),
            &json,
            Some(&body),
        )
        .assert(400, "UTF-8");
    }
    assert_eq!(stored(&broker, "t"), json!([]));

    post(&broker, "t", "?raw=true", reading).ok();
    run_ok(
        &broker,
        &["produce", "t", "--whole", "-H", "h= 1 "],
        reading.as_bytes(),
    );
    let records = stored(&broker, "t");
    assert_eq!([&records[0]["value"], &records[1]["value"]], [reading; 2]);
    assert_eq!(records[1]["headers"][0]["value"], " 1 ");
}

#[test]
fn printed_records_are_produced_again_as_they_are() {
    let (broker, _data) = single_node();
    let original = json!([
        {"timestamp": 5, "key": " k", "value": "{\"a\":\n1.10}", "headers": [{"name": "h", "value": "1"}]},
        {"timestamp": 6, "key_base64": "/////g==", "value_base64": "/wA=", "headers": [{"name": "h", "value_base64": "/g=="}]},
        {"timestamp": 7, "key": "", "value": null},
    ]);
    post(&broker, "t", "", &original.to_string()).ok();
    let expected = stored(&broker, "t");
    let printed = |options: &str| {
        let lines = cli(&broker, &format!("consume t --from-beginning {options}"));
        format!("[{}]", lines.trim().replace('\n', ","))
    };
    let exported = json!([expected[0], {
        "partition": 0, "offset": 1, "timestamp": 6, "key": -2, "key_format": "Int32", "value": "ff 00", "value_format": "hex",
        "headers": [{"name": "h", "value": "fe", "value_format": "hex"}],
    }]);

    for (tool, text, count) in [
        ("api", expected.to_string(), 3),
        ("consume", printed("-o json"), 3),
        ("console", exported.to_string(), 2),
        ("rpk", printed("-o rpk-line -n 1"), 1),
    ] {
        let topics = ["http", "cli"].map(|way| format!("{tool}-{way}"));
        post(&broker, &topics[0], "", &text).ok();
        run_ok(&broker, &["produce", &topics[1], "--json"], text.as_bytes());
        for topic in topics {
            assert_eq!(
                stored(&broker, &topic),
                json!(expected.as_array().unwrap()[..count]),
                "{topic}"
            );
        }
    }
}

#[test]
fn keys_and_values_get_the_schemas_of_their_topic_or_are_refused() {
    let (broker, _data) = single_node();
    for (part, field) in [("key", "shop"), ("value", "city")] {
        let schema =
            json!({"type": "record", "name": part, "fields": [{"name": field, "type": "string"}]});
        let body = json!({"schema": schema.to_string()}).to_string();
        send(
            &broker,
            &format!("POST /subjects/t-{part}/versions"),
            &body,
            &[],
        )
        .ok();
    }
    let (key, value) = (r#"{"shop":"south"}"#, r#"{"city":"Ulm"}"#);
    for (options, part) in [
        (format!("-k south -v {value} --value-schema topic"), "key"),
        ("-k south --value= --tombstones".to_owned(), "key"),
        (format!("-k {key} -v Ulm"), "value"),
    ] {
        let advice = format!("schema get t-{part}");
        assert_cli_fails(&broker, &format!("produce t {options}"), &advice);
    }
    let plain_key = json!({"key": "south", "value": value}).to_string();
    post(&broker, "t", "?value_schema=topic", &plain_key).assert(422, "the key does not match");

    cli(&broker, &format!("produce t -k {key} -v {value}"));
    let encoded = cli(&broker, "consume t --from-beginning -o json");
    let decoded = cli(&broker, "consume t --from-beginning -o json --decode");
    let exported = format!(
        r#"{{"partition":0,"offset":0,"key":{key},"key_format":"Avro 1","value":{value},"value_format":"Avro 2"}}"#
    );
    for (text, query) in [
        (encoded, ""),
        (decoded.clone(), ""),
        (decoded, "?value_schema=topic"),
        (exported, ""),
    ] {
        post(&broker, "t", query, &text).ok();
        let mut args = vec!["produce", "t", "--json"];
        args.extend((!query.is_empty()).then_some("--value-schema=topic"));
        run_ok(&broker, &args, text.as_bytes());
    }
    let read = cli(
        &broker,
        "consume t --from-beginning --decode=key,value -f %k%v",
    );
    assert_eq!(read, [key, value].concat().repeat(9));

    post(
        &broker,
        "t",
        "?value_schema=topic&key_schema=none",
        &plain_key,
    )
    .ok();
    cli(
        &broker,
        &format!("produce t -k south -v {value} --key-schema none"),
    );
    let printed = cli(&broker, "consume t --offset 10 -o json");
    let warning = run(&broker, &["produce", "t", "--json"], printed.as_bytes()).stderr;
    assert!(warning.contains("pass --key-schema topic"), "{warning}");
    assert_eq!(
        cli(&broker, "consume t --offset 9 --decode -f %k%v"),
        ["south", value].concat().repeat(3)
    );
}

#[test]
fn an_export_with_a_schema_header_and_a_malformed_value_is_restored() {
    let (broker, _data) = single_node();
    let body = json!({"schema": "\"long\""}).to_string();
    send(&broker, "POST /subjects/t-value/versions", &body, &[]).ok();
    let header =
        json!({"name": "__value_schema_id", "value": "00 00 00 00 01", "value_format": "hex"});
    let exported = json!([
        {"partition": 0, "offset": 0, "value": 7, "value_format": "Avro 1", "headers": [header]},
        {"partition": 0, "offset": 1, "value": "malformed"},
    ]);
    let exported = exported.to_string();
    post(&broker, "t", "", &exported).ok();
    run_ok(&broker, &["produce", "t", "--json"], exported.as_bytes());
    assert_eq!(
        cli(&broker, "consume t --from-beginning -f %H:%v;"),
        "0:\0\0\0\0\x01\x0e;0:malformed;".repeat(2)
    );
}

#[test]
fn a_decoded_read_is_posted_again_with_its_own_schemas_and_messages() {
    let (broker, _data) = single_node();
    let proto = "syntax = \"proto3\"; message A { int32 a = 1; } message B { string b = 1; }";
    for (subject, body) in [
        ("text", json!({"schema": r#"["null","string"]"#})),
        ("choice", json!({"schema": r#"["int","double","bytes"]"#})),
        ("two", json!({"schemaType": "PROTOBUF", "schema": proto})),
    ] {
        let request = format!("POST /subjects/{subject}/versions");
        send(&broker, &request, &body.to_string(), &[]).ok();
    }
    for (query, value) in [
        ("?value_schema=text", "null"),
        ("?value_schema=text", r#""null""#),
        ("?value_schema=choice", r#"{"double":5}"#),
        ("?value_schema=choice", r#"{"bytes":"abc"}"#),
        ("?value_schema=two&value_message=B", r#"{"b":"x"}"#),
        ("", "\0\0\0\0\tunknown"),
    ] {
        post(&broker, "t", query, &json!({"value": value}).to_string()).ok();
    }

    let read = |path: &str| get(&broker, &format!("/api/v1/topics/{path}")).ok()["records"].take();
    let decoded = read("t/records?decode=both");
    assert_eq!(decoded[2]["value_json"], r#"{"double":5.0}"#);
    assert_eq!(decoded[4]["value_format"], "Protobuf B 3");
    assert!(decoded[5]["value_error"].is_string(), "{decoded}");
    assert_eq!(read("t/records?decode=value&search=double")[0]["offset"], 2);

    post(&broker, "copy", "?create=false", &decoded.to_string()).assert(404, "does not exist");
    post(&broker, "copy", "", &decoded.to_string()).ok();
    assert_eq!(read("copy/records"), read("t/records"));
}

#[test]
fn a_registry_that_cannot_be_asked_is_named_in_a_warning() {
    let (broker, _data) = single_node();
    let (right, wrong) = (url(&broker, ""), url(&broker, "/wrong"));
    for (registry, warnings) in [(right.as_str(), 0), (wrong.as_str(), 1), ("ftp://", 1)] {
        let notices = run(&broker, &["produce", "t", "--registry", registry], b"a").stderr;
        assert_eq!(
            notices.matches("are not known").count(),
            warnings,
            "{notices}"
        );
    }
    assert_eq!(cli(&broker, "consume t --from-beginning"), "a\na\na\n");
}

#[test]
fn a_schema_that_the_user_cannot_read_stops_only_records_that_need_it() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(
        data.path(),
        &[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found=true",
        ],
    );
    let part = r#"{"type":"enum","name":"part","symbols":["A"]}"#;
    let register = |subject: &str, schema: &str, options: &[&str]| {
        let args = [&["schema", "register", subject, "-", "-t", "avro"], options].concat();
        run_ok(&broker, &args, schema.as_bytes());
    };
    register("part", part, &[]);
    register(
        "t-value",
        r#"{"type":"array","items":"part"}"#,
        &["--reference", "part=part@1"],
    );
    cli(&broker, "produce t -v []");
    cli(&broker, "acl allow ann read --topic part");

    assert_cli_fails(&broker, "produce t -v []", "--value-schema none");
    let printed = cli(&broker, "consume t --from-beginning -o json");
    run_ok(&broker, &["produce", "t", "--json"], printed.as_bytes());
    cli(
        &broker,
        "produce t -v [] --key-schema none --value-schema none",
    );
    assert_eq!(
        cli(&broker, "consume t --from-beginning"),
        "\0\0\0\0\x02\0\n\0\0\0\0\x02\0\n[]\n"
    );
}

#[test]
fn decoded_records_keep_their_versions_and_unknown_fields_wherever_they_are_produced() {
    let (broker, _data) = single_node();
    for fields in ["string a = 1;", "string a = 1; int32 b = 2; M inner = 3;"] {
        let schema = format!("syntax = \"proto3\"; message M {{ {fields} }}");
        let body = json!({"schemaType": "PROTOBUF", "schema": schema}).to_string();
        send(&broker, "POST /subjects/t-value/versions", &body, &[]).ok();
    }
    // The last one has the field 9 in its inner message.
    let values = [
        "\0\0\0\0\x01\0\n\x01x",
        "\0\0\0\0\x02\0\x10\x07",
        "\0\0\0\0\x02\0\x1a\x02\x48\x05",
    ];
    let records = json!(values.map(|it| json!({"value": it})));
    post(&broker, "t", "", &records.to_string()).ok();

    let read = send(
        &broker,
        "GET /api/v1/topics/t/records?decode=value",
        "",
        &[],
    )
    .ok();
    let of_api = Vec::from_iter(
        read["records"]
            .as_array()
            .unwrap()
            .iter()
            .map(ToString::to_string),
    );
    let of_consumer = cli(
        &broker,
        "consume t --from-beginning -o json --decode --count 3",
    );
    let mut expected = values.to_vec();
    for lines in [of_api.join("\n"), of_consumer.clone()] {
        let array = format!("[{}]", lines.trim().replace('\n', ","));
        post(&broker, "t", "", &array).ok();
        run_ok(&broker, &["produce", "t", "--json"], lines.as_bytes());
        expected.extend(values.repeat(2));
    }
    let stored = |topic| cli(&broker, &format!("consume {topic} --from-beginning -f %v"));
    assert_eq!(stored("t"), expected.concat());

    // A key that was not decoded stays as it is.
    for (subject, schema) in [("k-key", r#""string""#), ("k-value", r#""long""#)] {
        let body = json!({"schema": schema}).to_string();
        send(
            &broker,
            &format!("POST /subjects/{subject}/versions"),
            &body,
            &[],
        )
        .ok();
    }
    let line = r#"{"partition":0,"offset":0,"key":"plain","value":null,"value_json":"1","value_format":"Avro 4"}"#;
    post(&broker, "k", "", line).ok();
    run_ok(&broker, &["produce", "k", "--json"], line.as_bytes());
    let copies = cli(&broker, "consume k --from-beginning -f %k%v");
    assert_eq!(copies, "plain\0\0\0\0\x04\x02".repeat(2));

    // A topic without a subject gets the JSON that the consumer was asked for.
    let first = of_consumer.lines().next().unwrap();
    run_ok(&broker, &["produce", "plain", "--json"], first.as_bytes());
    post(&broker, "plain", "", first).ok();
    assert_eq!(stored("plain"), r#"{"a":"x"}"#.repeat(2));
}
