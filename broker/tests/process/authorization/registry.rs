//! The permissions that each route of the schema registry and of the REST Proxy requires.

use thalweg_model::acl::Operation::{AlterConfigs, Delete, Describe, DescribeConfigs, Write};

use super::http::Row;
use super::{Permission, SecuredBroker, cluster, topic};
use crate::http::send;

const INT: &str = r#"{"schema":"\"int\""}"#;
const RECORDS: &str = r#"{"records":[{"value":"YQ=="}]}"#;
const DESCRIBE: &[Permission] = &[topic(Describe, "topic")];
const CONFIGURE: &[Permission] = &[topic(AlterConfigs, "topic")];
const GLOBAL: &[Permission] = &[cluster(AlterConfigs)];

/// Later rows need what earlier ones have written.
#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    ("POST /subjects/topic-value/versions", INT, &[topic(Write, "topic")]),
    ("POST /subjects/topic-value", INT, DESCRIBE),
    ("POST /compatibility/subjects/topic-value/versions", INT, DESCRIBE),
    ("POST /compatibility/subjects/topic-value/versions/1", INT, DESCRIBE),
    ("GET /subjects/topic-value/versions", "", DESCRIBE),
    ("GET /subjects/topic-value/versions/1", "", DESCRIBE),
    ("GET /subjects/topic-value/versions/1/schema", "", DESCRIBE),
    ("GET /subjects/topic-value/versions/1/referencedby", "", DESCRIBE),
    ("GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32", "", DESCRIBE),
    ("GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32/ids", "", DESCRIBE),
    ("GET /schemas/ids/1", "", DESCRIBE),
    ("GET /schemas/ids/1/schema", "", DESCRIBE),
    ("GET /schemas/ids/1/subjects", "", DESCRIBE),
    ("GET /schemas/ids/1/versions", "", DESCRIBE),
    ("GET /contexts/:.:/subjects/topic-value/versions/", "", DESCRIBE),
    ("PUT /contexts/.context/config", r#"{"compatibility":"FULL"}"#, GLOBAL),
    ("GET /", "", &[]),
    ("GET /schemas", "", &[]),
    ("GET /schemas/types", "", &[]),
    ("GET /subjects", "", &[]),
    ("GET /contexts", "", &[]),
    ("DELETE /contexts/.empty", "", GLOBAL),
    ("GET /v1/metadata/id", "", &[]),
    ("GET /v1/metadata/version", "", &[]),
    ("POST /subjects/topic-key/versions", r#"{"schema":"\"int\"","metadata":{}}"#, &[topic(Write, "topic")]),
    ("GET /subjects/topic-key/metadata", "", DESCRIBE),
    ("PUT /config/alias", r#"{"alias":"topic-key"}"#, &[topic(AlterConfigs, "alias"), topic(Describe, "topic")]),
    ("GET /subjects/alias/versions/1", "", &[topic(Describe, "alias"), topic(Describe, "topic")]),
    ("POST /subjects/alias/versions", INT, &[topic(Write, "alias"), topic(Write, "topic")]),
    ("GET /brokers", "", &[]),
    ("GET /topics", "", &[]),
    ("GET /topics/topic", "", &[topic(Describe, "topic"), topic(DescribeConfigs, "topic")]),
    ("GET /topics/topic/partitions", "", DESCRIBE),
    ("GET /topics/topic/partitions/0", "", DESCRIBE),
    ("GET /topics/topic/partitions/0/offsets", "", DESCRIBE),
    ("POST /topics/topic", RECORDS, &[topic(Write, "topic")]),
    ("POST /topics/topic/partitions/0", RECORDS, &[topic(Write, "topic")]),
    ("PUT /config", r#"{"compatibility":"FULL"}"#, GLOBAL),
    ("PUT /config/:.context:", r#"{"compatibility":"FULL"}"#, GLOBAL),
    ("GET /config", "", &[]),
    ("DELETE /config/", "", GLOBAL),
    ("PUT /config/topic-key", r#"{"compatibility":"FULL"}"#, CONFIGURE),
    ("GET /config/topic-key", "", DESCRIBE),
    ("DELETE /config/topic-key", "", CONFIGURE),
    ("PUT /mode", r#"{"mode":"READWRITE"}"#, GLOBAL),
    ("GET /mode", "", &[]),
    ("DELETE /mode", "", GLOBAL),
    ("PUT /mode/topic", r#"{"mode":"READONLY"}"#, CONFIGURE),
    ("PUT /mode/topic", r#"{"mode":"import"}"#, &[topic(AlterConfigs, "topic"), cluster(AlterConfigs)]),
    ("GET /mode/topic", "", DESCRIBE),
    ("DELETE /mode/topic", "", CONFIGURE),
    ("DELETE /subjects/topic-value/versions/1", "", &[topic(Delete, "topic")]),
    ("DELETE /subjects/topic-value?permanent=true", "", &[topic(Delete, "topic")]),
];

#[test]
fn lists_and_references_reveal_no_other_subject() {
    let node = SecuredBroker::start(&[]);
    let call = |user, request: &str, body: &str| send(&node.broker, request, body, &["-u", user]);
    call("admin:pw", "POST /subjects/:.secret:secret/versions", INT).ok();
    call("admin:pw", "POST /subjects/secret/versions", INT).ok();
    node.grant("alice", &[topic(Write, "open")]);
    call("alice:pw", "POST /subjects/open/versions", INT).ok();
    node.create("secret", &[]);
    for path in [
        "topics",
        "schemas",
        "subjects",
        "contexts",
        "schemas/ids/1",
        "schemas/ids/1/subjects",
        "schemas/ids/1/versions",
    ] {
        let shown = call("alice:pw", &format!("GET /{path}"), "").ok();
        assert!(!shown.to_string().contains("secret"), "{shown}");
    }
    let referring =
        r#"{"schema":"\"int\"","references":[{"name":"n","subject":"secret","version":1}]}"#;
    call("alice:pw", "POST /subjects/open/versions", referring).assert(403, "Describe");

    call(
        "admin:pw",
        "POST /subjects/secret/versions",
        &INT.replace("int", "long"),
    )
    .ok();
    for schema in ["secret", "2"] {
        let route = format!("POST /api/v1/topics/open/records?value_schema={schema}");
        call("alice:pw", &route, r#"{"value":1}"#).assert(403, "Describe");
    }

    let avro = [
        "-u",
        "alice:pw",
        "-H",
        "Content-Type: application/vnd.kafka.avro.v2+json",
    ];
    let proxy = |topic, schema| {
        let body = format!(r#"{{{schema},"records":[{{"value":1}}]}}"#);
        send(&node.broker, &format!("POST /topics/{topic}"), &body, &avro)
    };
    proxy("open", r#""value_schema_id":2"#).assert(403, "Describe");
    proxy("secret", r#""value_schema":"\"int\"""#).assert(403, "Write");
    call("admin:pw", "GET /subjects/secret-value/versions", "").assert(404, "40401");
}

/// These routes are not in the OpenAPI document, so their paths come from the source, and their
/// methods from the server.
#[test]
fn every_route_has_a_row() {
    let node = SecuredBroker::start(&[]);
    let source = concat!(
        include_str!("../../../../crates/api/src/registry/mod.rs"),
        include_str!("../../../../crates/api/src/records/rest_proxy/mod.rs"),
    );
    let paths: Vec<_> = source
        .split('"')
        .skip(1)
        .filter(|it| it.starts_with('/'))
        .collect();
    assert_eq!(paths.len(), source.matches(".route(").count());
    for path in paths {
        let head = send(
            &node.broker,
            &format!("OPTIONS {path}"),
            "",
            &["-u", "admin:pw"],
        )
        .head;
        let allowed = head
            .lines()
            .find_map(|it| it.strip_prefix("Allow: "))
            .unwrap();
        let wanted: Vec<_> = path.trim_end_matches('/').split('/').collect();
        for method in allowed.split(',').filter(|it| *it != "HEAD") {
            let is_listed = ROWS
                .iter()
                .filter_map(|row| row.0.strip_prefix(method))
                .any(|own| {
                    let own: Vec<_> = own.trim().trim_end_matches('/').split('/').collect();
                    own.len() == wanted.len()
                        && own
                            .iter()
                            .zip(&wanted)
                            .all(|(a, b)| a == b || b.starts_with('{'))
                });
            assert!(is_listed, "{method} {path} has no row");
        }
    }
}
