//! The schema registry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::{Reply, curl, get, send, url};
use crate::commands::{cli, single_node};
use crate::harness::{Broker, env_number, eventually_within};
use crate::trio::{COMBINED, TestCluster};

fn body(schema: &Value) -> String {
    json!({"schema": schema.to_string()}).to_string()
}

fn register(broker: &Broker, subject: &str, schema: &Value) -> Reply {
    send(
        broker,
        &format!("POST /subjects/{subject}/versions"),
        &body(schema),
        &[],
    )
}

#[test]
fn schemas_are_registered_checked_and_deleted() {
    let (broker, _data) = single_node();
    assert_eq!(get(&broker, "/subjects").ok(), json!([]));
    assert!(!cli(&broker, "topic list --internal").contains("_schemas"));
    let first = register(&broker, "a%2Fb", &json!({"type": "int"})).ok();
    assert_eq!(
        (&first["id"], &first["subject"]),
        (&json!(1), &json!("a/b"))
    );

    register(&broker, "a%2Fb", &json!("string")).assert(409, "cannot read");
    register(&broker, "a%2Fb", &json!("text")).assert(422, "42201");
    register(&broker, "a%2Fb", &json!("x".repeat(3 << 20))).assert(413, "exceeds");

    let guid = first["guid"].as_str().unwrap();
    assert_eq!(
        get(&broker, &format!("/schemas/guids/{guid}")).ok()["schema"],
        "\"int\""
    );
    get(&broker, "/subjects/a%2Fb/versions/0").assert(422, "42202");
    send(&broker, "DELETE /subjects/a%2Fb", "", &[]).ok();
    get(&broker, "/subjects/a%2Fb/versions/latest").assert(404, "40401");
    assert_eq!(get(&broker, "/subjects?deleted=True").ok(), json!(["a/b"]));
    assert_eq!(get(&broker, "/schemas/ids/1/schema").ok(), "int");
    send(&broker, "DELETE /subjects/a%2Fb?permanent=true", "", &[]).ok();
    get(&broker, "/schemas/ids/1").assert(404, "40403");
    let (data, _) = broker.kill();
    assert_eq!(
        register(&Broker::start(&data), "c", &json!("long")).ok()["id"],
        2
    );
}

#[test]
fn repeated_lookups_follow_every_change() {
    let (broker, _data) = single_node();
    let int = json!("int");
    let look_up = |query: &str| {
        send(
            &broker,
            &format!("POST /subjects/s{query}"),
            &body(&int),
            &[],
        )
    };
    let first = || get(&broker, "/subjects/s/versions/1?deleted=true").ok();
    register(&broker, "s", &int).ok();
    let stored = look_up("").ok();
    assert_eq!(look_up("").ok(), stored);
    assert_eq!(first(), stored);
    assert_eq!(get(&broker, "/schemas/ids/1").ok(), stored);

    send(&broker, "DELETE /subjects/s", "", &[]).ok();
    assert_eq!(look_up("?deleted=true").ok()["deleted"], true);
    look_up("").assert(404, "40401");
    assert_eq!(first()["deleted"], true);

    send(&broker, "DELETE /subjects/s?permanent=true", "", &[]).ok();
    register(&broker, "s", &json!("string")).ok();
    look_up("?deleted=true").assert(404, "40403");
    assert_eq!(first()["schema"], "\"string\"");
}

#[test]
fn foreign_schemas_topic_is_read_only_until_taken_over() {
    let (broker, _data) = single_node();
    cli(
        &broker,
        "topic create _schemas --partitions 1 --config cleanup.policy=compact",
    );
    let record = json!({
        "key": r#"{"keytype":"SCHEMA","subject":"s","version":3,"magic":1}"#,
        "value": {"subject": "s", "version": 3, "id": 41, "schema": "\"int\"", "deleted": false},
    });
    send(
        &broker,
        "POST /api/v1/topics/_schemas/records",
        &record.to_string(),
        &[],
    )
    .ok();
    assert_eq!(register(&broker, "s", &json!("int")).ok()["id"], 41);
    register(&broker, "s", &json!("long")).assert(422, "another program");
    send(
        &broker,
        "PUT /mode?force=true",
        r#"{"mode":"READWRITE"}"#,
        &[],
    )
    .ok();
    let next = register(&broker, "s", &json!("long")).ok();
    assert_eq!((&next["id"], &next["version"]), (&json!(42), &json!(4)));

    // A restored backup brings an old seal, whose sequence the partition has passed.
    let seal = json!({
        "key": r#"{"keytype":"THALWEG_SEAL","magic":0}"#,
        "value": {"nextSequence": 2, "offset": 1, "token": "", "highestIds": {}},
    });
    send(
        &broker,
        "POST /api/v1/topics/_schemas/records",
        &seal.to_string(),
        &[],
    )
    .ok();
    send(
        &broker,
        "PUT /mode?force=true",
        r#"{"mode":"READWRITE"}"#,
        &[],
    )
    .ok();
    assert_eq!(register(&broker, "s", &json!("double")).ok()["id"], 43);
}

#[test]
fn less_common_routes_and_parameters_match_confluent() {
    let (broker, _data) = single_node();
    let post =
        |path: &str, body: Value| send(&broker, &format!("POST {path}"), &body.to_string(), &[]);
    let part = json!({"type": "fixed", "name": "P", "size": 1});
    let guid = register(&broker, "part", &part).ok()["guid"].clone();
    let references = json!([{"name": "P", "subject": "part", "version": 1}]);
    post(
        "/subjects/s/versions",
        json!({"schema": r#"["P"]"#, "references": references}),
    )
    .ok();
    for app in ["1", "2"] {
        post(
            "/subjects/s/versions",
            json!({"metadata": {"properties": {"app": app, "a": "b"}}}),
        )
        .ok();
    }
    register(&broker, ":.c:only", &part).ok();
    send(&broker, "PUT /config/old", r#"{"alias":"s"}"#, &[]).ok();
    let ids = format!("/schemas/guids/{}/ids", guid.as_str().unwrap());

    for (path, pointer, expected) in [
        ("/schemas/ids/2/schema?format=resolved", "", json!([part])),
        ("/schemas/ids/1?fetchMaxId=true", "/maxId", json!(4)),
        (
            "/subjects/s/metadata?key=app&value=1&key=a&value=b",
            "/version",
            json!(2),
        ),
        ("/subjects/old/versions", "", json!([1, 2, 3])),
        ("/subjects/only/versions/1", "/subject", json!(":.c:only")),
        ("/subjects?subjectPrefix=", "", json!(["part", "s"])),
        ("/contexts?contextPrefix=.c", "", json!([".c"])),
        (
            &ids,
            "",
            json!([{"context": ".", "id": 1}, {"context": ".c", "id": 1}]),
        ),
        (
            "/v1/metadata/version",
            "/version",
            json!(env!("CARGO_PKG_VERSION")),
        ),
        (
            "/v1/metadata/id",
            "/scope/clusters/kafka-cluster",
            get(&broker, "/api/v1/cluster").ok()["id"].clone(),
        ),
    ] {
        assert_eq!(
            get(&broker, path).ok().pointer(pointer),
            Some(&expected),
            "{path}"
        );
    }

    assert!(get(&broker, "/subjects/s/versions/1").ok()["ts"].as_i64() > Some(0));
    get(&broker, "/subjects/s/metadata?key=app&value=3").assert(404, "40403");
    let check = "/compatibility/subjects/s/versions/latest";
    post(check, json!({"schema": "{"})).assert(422, "42201");
    post(&format!("{check}?verbose=true"), json!({"schema": "{"}))
        .assert(200, r#""is_compatible":false"#);
    post("/subjects/s/versions", json!({"schemaTagsToAdd": [{}]})).assert(422, "not supported");
    send(
        &broker,
        "PUT /config/s",
        r#"{"defaultMetadata":{"tags":[]}}"#,
        &[],
    )
    .assert(400, "tags");
    send(&broker, "DELETE /contexts/.c", "", &[]).assert(422, "42211");
    send(&broker, "DELETE /contexts/.d", "", &[]).assert(204, "");

    send(&broker, "DELETE /subjects/s", "", &[]).ok();
    send(&broker, "DELETE /subjects/part", "", &[]).ok();
    let referrers = |query| {
        get(
            &broker,
            &format!("/subjects/part/versions/1/referencedby{query}"),
        )
        .ok()
    };
    assert_eq!(referrers(""), json!([]));
    assert_eq!(referrers("?deleted=true"), json!([2, 3, 4]));
}

#[test]
fn paths_may_end_with_a_slash_or_begin_with_a_context() {
    let (broker, _data) = single_node();
    let post = |path: &str, schema| {
        send(&broker, &format!("POST {path}"), &body(&json!(schema)), &[]).ok()
    };
    assert_eq!(post("/subjects/s/versions/", "int")["id"], 1);
    assert_eq!(
        post("/contexts/.x/subjects/s/versions", "string")["subject"],
        ":.x:s"
    );
    assert_eq!(
        post("/contexts/.x/compatibility/subjects/s/versions/1", "bytes")["is_compatible"],
        true
    );
    send(
        &broker,
        "PUT /contexts/.x/mode",
        r#"{"mode":"READONLY"}"#,
        &[],
    )
    .ok();

    for (path, expected) in [
        ("/", json!({})),
        ("/subjects/", json!([":.x:s", "s"])),
        ("/contexts/", json!([".", ".x"])),
        ("/mode/", json!({"mode": "READWRITE"})),
        ("/mode/:.x:", json!({"mode": "READONLY"})),
        ("/contexts/.x/subjects", json!([":.x:s"])),
        ("/contexts/:.:/subjects", json!(["s"])),
        ("/contexts/.x/schemas/ids/1/schema", json!("string")),
        (
            "/contexts/x/schemas/ids/1/schema?subject=s",
            json!("string"),
        ),
        (
            "/contexts/.x/subjects/%3A.%3As/versions/1/schema",
            json!("int"),
        ),
    ] {
        assert_eq!(get(&broker, path).ok(), expected, "{path}");
    }
    for (path, expected) in [
        ("/schemas", &["s"][..]),
        ("/schemas?subjectPrefix=:*:", &[":.x:s", "s"]),
        ("/contexts/.x/schemas", &[":.x:s"]),
    ] {
        let schemas = get(&broker, path).ok();
        let subjects = schemas.as_array().unwrap().iter().map(|it| &it["subject"]);
        assert_eq!(Vec::from_iter(subjects), expected, "{path}");
    }
}

#[test]
fn three_nodes_under_kills_never_give_an_id_twice() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    let addresses = |nodes: &TestCluster| [0, 1, 2].map(|node| url(nodes.node(node), ""));
    let schema = |size: usize| json!({"type": "fixed", "name": "F", "size": size});
    let (next_size, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let mut assigned = BTreeMap::new();

    for round in 0..env_number("THALWEG_REGISTRY_KILLS", 1) {
        let should_stop = AtomicBool::new(false);
        let work = |address: String| {
            let mut ids = Vec::new();
            while !should_stop.load(Ordering::Relaxed) {
                let size = next_size.fetch_add(1, Ordering::Relaxed);
                let reply = curl(
                    &format!("{address}/subjects/s{size}/versions"),
                    &[],
                    Some(body(&schema(size)).as_bytes()),
                );
                match reply.status {
                    0 => break,
                    200 => {
                        ids.push((reply.ok()["id"].as_i64().unwrap(), size));
                        done.fetch_add(1, Ordering::Relaxed);
                    }
                    status => assert!(status >= 500, "{reply:?}"),
                }
            }
            ids
        };
        let progresses = || {
            let goal = done.load(Ordering::Relaxed) + 15;
            eventually_within(std::time::Duration::from_secs(60), || {
                done.load(Ordering::Relaxed) >= goal
            })
        };

        std::thread::scope(|scope| {
            let workers = addresses(&nodes).map(|address| scope.spawn(|| work(address)));
            let before = progresses();
            nodes.kill(usize::try_from(round % 3).unwrap());
            let after = progresses();
            should_stop.store(true, Ordering::Relaxed);
            for (id, size) in workers.into_iter().flat_map(|it| it.join().unwrap()) {
                assert_eq!(assigned.insert(id, size), None, "id {id}");
            }
            assert!(before && after, "registrations stall");
        });
        nodes.start_missing();
    }
    for node in 0..3 {
        let all = get(nodes.node(node), "/schemas").ok();
        let all = all.as_array().unwrap();
        let stored: BTreeMap<_, _> = all
            .iter()
            .map(|it| (it["id"].as_i64().unwrap(), &it["subject"]))
            .collect();
        assert_eq!(stored.len(), all.len());
        for (id, size) in &assigned {
            assert_eq!(*stored[id], format!("s{size}"));
        }
    }
}

#[test]
fn a_serialized_schema_has_the_guid_by_which_consumers_find_it() {
    let (broker, _data) = single_node();
    let body = json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message M { string a = 1; }"});
    let request = |request: &str, body: &str| {
        send(&broker, &format!("{request}?format=serialized"), body, &[]).ok()
    };
    for version in [
        request("POST /subjects/s/versions", &body.to_string()),
        request("POST /subjects/s", &body.to_string()),
        request("GET /subjects/s/versions/latest", ""),
        request("GET /schemas/ids/1", ""),
    ] {
        assert!(!version["schema"].as_str().unwrap().contains("message"));
        let guid = version["guid"].as_str().unwrap();
        get(&broker, &format!("/schemas/guids/{guid}")).assert(200, "message M");
    }
}

#[test]
fn metadata_and_rules_that_clients_cannot_read_are_refused() {
    let (broker, _data) = single_node();
    let register = |member: &str, value: Value| {
        let body = json!({"schema": "\"int\"", member: value}).to_string();
        send(&broker, "POST /subjects/s/versions", &body, &[])
    };
    register("metadata", json!({"tags": ["a"]})).assert(400, "metadata.tags");
    register("metadata", json!({"properties": {"a": []}})).assert(400, "metadata.properties");
    register("metadata", json!([])).assert(400, "must be an object");
    register("ruleSet", json!({"domainRules": ["a"]})).assert(400, "ruleSet.domainRules");
    assert_eq!(get(&broker, "/subjects").ok(), json!([]));
    register(
        "metadata",
        json!({"tags": {"f": ["PII"]}, "properties": {"owner": "a"}}),
    )
    .ok();
}
