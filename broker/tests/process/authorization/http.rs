//! The permissions that each HTTP route requires.

use std::collections::BTreeSet;

use serde_json::json;
use thalweg_model::acl::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, QUERIES_TOPIC};

use super::{Permission, SecuredBroker, cluster, group, topic};
use crate::harness::batch;
use crate::http::send;
use crate::module_cache;

/// A route as the OpenAPI document names it, the body (or `?query`, or `@file`) to send, and the
/// required permissions. Each path parameter uses its own name as its value.
pub(super) type Row = (&'static str, &'static str, &'static [Permission]);

const RUN_SQL: Permission = topic(Read, QUERIES_TOPIC);
const READ_JOBS: Permission = topic(Read, "_flow-jobs");
const WRITE_JOBS: Permission = topic(Write, "_flow-jobs");
const READ_STATUS: Permission = topic(Read, "_flow-status");

const ROWS: &[Row] = &[
    (
        "POST /api/v1/topics/{topic}/records",
        r#"{"value":1}"#,
        &[topic(Write, "topic")],
    ),
    (
        "GET /api/v1/topics/{topic}/records",
        "",
        &[topic(Read, "topic")],
    ),
    (
        "GET /api/v1/topics/{topic}/stream",
        "",
        &[topic(Read, "topic")],
    ),
    ("GET /api/v1/openapi.json", "", &[]),
    (
        "GET /api/v1/topics/{topic}/offsets",
        "",
        &[topic(Describe, "topic")],
    ),
    ("GET /api/v1/users/{user}", "", &[cluster(Describe)]),
    ("GET /api/v1/session", "", &[]),
    ("GET /api/v1/sight", "", &[]),
    // These show only what the caller may describe: see
    // `lists_show_only_what_the_caller_may_describe`.
    ("GET /api/v1/cluster", "", &[]),
    ("GET /api/v1/pools", "", &[]),
    ("GET /api/v1/cluster/offsets", "", &[]),
    ("GET /api/v1/topics", "", &[]),
    ("GET /api/v1/groups", "", &[]),
    ("GET /api/v1/cluster/balance", "", &[cluster(Describe)]),
    (
        "POST /api/v1/cluster/rebalance",
        r#"{"dry_run":true}"#,
        &[cluster(Describe)],
    ),
    ("POST /api/v1/cluster/rebalance", "{}", &[cluster(Alter)]),
    ("DELETE /api/v1/cluster/rebalance", "", &[cluster(Alter)]),
    // See also `a_refused_drain_cordons_nothing`.
    (
        "POST /api/v1/brokers/{broker}/drain",
        r#"{"dry_run":true}"#,
        &[cluster(Describe)],
    ),
    (
        "DELETE /api/v1/brokers/{broker}/drain",
        "",
        &[cluster(AlterConfigs)],
    ),
    (
        "POST /api/v1/brokers/{broker}/maintenance",
        "",
        &[cluster(Alter)],
    ),
    (
        "DELETE /api/v1/brokers/{broker}/maintenance",
        "",
        &[cluster(Alter)],
    ),
    ("GET /api/v1/smartmodules", "", &[cluster(Describe)]),
    (
        "GET /api/v1/topics/{topic}",
        "",
        &[topic(Describe, "topic")],
    ),
    (
        "GET /api/v1/topics/{topic}/configs",
        "",
        &[topic(DescribeConfigs, "topic")],
    ),
    (
        "PATCH /api/v1/topics/{topic}/configs",
        r#"{"retention.ms":-1}"#,
        &[topic(AlterConfigs, "topic")],
    ),
    (
        "POST /api/v1/topics/{topic}/delete-records",
        r#"{"before":{"offset":0}}"#,
        &[topic(Delete, "topic")],
    ),
    (
        "GET /api/v1/brokers/{broker}/disks",
        "",
        &[cluster(Describe)],
    ),
    (
        "GET /api/v1/brokers/{broker}/configs",
        "",
        &[cluster(DescribeConfigs)],
    ),
    (
        "PATCH /api/v1/brokers/{broker}/configs",
        r#"{"log.retention.ms":-1}"#,
        &[cluster(AlterConfigs)],
    ),
    (
        "POST /api/v1/groups/{group}/offsets",
        r#"{"offsets":[{"topic":"topic","partition":0,"offset":0}]}"#,
        &[group(Read, "group"), topic(Read, "topic")],
    ),
    (
        "POST /api/v1/groups/{group}/reset",
        r#"{"to":"latest","topic":"topic"}"#,
        &[group(Read, "group"), topic(Read, "topic")],
    ),
    (
        "GET /api/v1/groups/{group}",
        "",
        &[group(Describe, "group")],
    ),
    (
        "DELETE /api/v1/groups/{group}",
        "",
        &[group(Delete, "group")],
    ),
    (
        "PUT /api/v1/jobs/{job}",
        r#"{"sql":"CREATE TABLE copy AS SELECT * FROM t"}"#,
        &[
            topic(Read, "_flow-jobs"),
            topic(Write, "_flow-jobs"),
            topic(Read, "t"),
            topic(Write, "copy"),
            topic(Create, "copy"),
        ],
    ),
    ("POST /api/v1/sql", r#"{"sql":"SHOW TABLES"}"#, &[RUN_SQL]),
    (
        "PUT /api/v1/jobs/{job}",
        r#"{"sql":""}"#,
        &[READ_JOBS, WRITE_JOBS],
    ),
    ("GET /api/v1/jobs", "", &[READ_STATUS]),
    ("GET /api/v1/jobs/{job}", "", &[READ_STATUS]),
    ("GET /api/v1/jobs/{job}/script", "", &[READ_JOBS]),
    ("GET /api/v1/jobs/{job}/plan", "", &[READ_JOBS]),
    (
        "POST /api/v1/jobs/{job}/pause",
        "",
        &[READ_JOBS, WRITE_JOBS, READ_STATUS],
    ),
    (
        "POST /api/v1/jobs/{job}/resume",
        "",
        &[READ_JOBS, WRITE_JOBS],
    ),
    (
        "DELETE /api/v1/jobs/{job}",
        "",
        &[
            READ_JOBS,
            WRITE_JOBS,
            READ_STATUS,
            topic(Write, "_flow-status"),
            topic(Delete, "_flow-job-changelog"),
            group(Delete, "thalweg-flow-job"),
            (Write, ResourceType::TransactionalId, "thalweg-flow-job"),
        ],
    ),
    (
        "PUT /api/v1/users/{user}",
        r#"{"password":"pw"}"#,
        &[cluster(Alter)],
    ),
    ("GET /api/v1/users", "", &[cluster(Describe)]),
    ("DELETE /api/v1/users/{user}", "", &[cluster(Alter)]),
    (
        "POST /api/v1/acls",
        r#"{"principal":"User:bob","operation":"read","resource_type":"topic","resource_name":"t"}"#,
        &[cluster(Alter)],
    ),
    ("GET /api/v1/acls", "", &[cluster(Describe)]),
    (
        "DELETE /api/v1/acls",
        "?principal=User:alice&operation=alter&resource_type=cluster&resource_name=kafka-cluster",
        &[cluster(Alter)],
    ),
    (
        "PUT /api/v1/smartmodules/{module}",
        "@../smartmodule-host/tests/modules/filter.wasm.gz",
        &[cluster(Alter)],
    ),
    (
        "DELETE /api/v1/smartmodules/{module}",
        "",
        &[cluster(Alter)],
    ),
    (
        "DELETE /api/v1/topics/{topic}",
        "",
        &[topic(Delete, "topic")],
    ),
    (
        "POST /api/v1/topics",
        r#"{"name":"topic"}"#,
        &[topic(Create, "topic")],
    ),
];

/// Routes that need no credentials.
const OPEN: &[&str] = &["POST /api/v1/session", "DELETE /api/v1/session"];

fn status(node: &SecuredBroker, (route, body, _): &Row, user: &[&str]) -> u16 {
    let mut options = user.to_vec();
    if route.ends_with("/stream") {
        let upgrade = [
            "Connection: Upgrade, close",
            "Upgrade: websocket",
            "Sec-WebSocket-Version: 13",
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
        ];
        options.extend(
            upgrade
                .into_iter()
                .flat_map(|header| ["-H", header])
                .chain(["--max-time", "2"]),
        );
    }

    let request = route.replace("{broker}", "1").replace(['{', '}'], "");
    if request.starts_with("POST /topics/") {
        options.extend(["-H", "Content-Type: application/vnd.kafka.binary.v2+json"]);
    }
    let (query, body) = match body.chars().next() {
        Some('?') => (*body, ""),
        Some('@') => {
            options.extend(["--data-binary", body]);
            ("", "")
        }
        _ => ("", *body),
    };
    send(&node.broker, &(request + query), body, &options).status
}

#[test]
fn every_route_needs_credentials_and_its_rights() {
    let node = SecuredBroker::start(&[]);
    module_cache::share(&node.broker, &["filter.wasm.gz"]);
    node.create("topic", &[]);
    super::worker::start(&node);
    let document = send(
        &node.broker,
        "GET /api/v1/openapi.json",
        "",
        &["-u", "admin:pw"],
    )
    .ok();

    let listed: BTreeSet<_> = ROWS
        .iter()
        .map(|row| row.0)
        .chain(OPEN.iter().copied())
        .collect();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let route = format!("{} {path}", method.to_uppercase());
            assert!(listed.contains(route.as_str()), "{route} has no row");
        }
    }

    for row @ (route, _, rights) in ROWS.iter().chain(super::registry::ROWS) {
        assert_eq!(status(&node, row, &[]), 401, "{route}");
        let foreign = ["-u", "admin:pw", "-H", "Origin: http://other.example"];
        assert_eq!(status(&node, row, &foreign), 403, "{route}");
        for missing in *rights {
            let others: Vec<_> = rights
                .iter()
                .copied()
                .filter(|right| right != missing)
                .collect();
            node.grant("alice", &others);
            assert_eq!(
                status(&node, row, &["-u", "alice:pw"]),
                403,
                "{route} without {missing:?}"
            );
        }

        node.grant("alice", rights);
        let granted = status(&node, row, &["-u", "alice:pw"]);
        assert!((101..300).contains(&granted), "{route}: {granted}");
    }
}

#[test]
fn a_refused_drain_cordons_nothing() {
    let node = SecuredBroker::start(&[]);
    let call = |request: &str, body: &str| send(&node.broker, request, body, &["-u", "alice:pw"]);
    for (rights, status, cause) in [
        (&[Describe, AlterConfigs][..], 403, "needs ALTER and"),
        (&[Alter], 403, "ALTER_CONFIGS on the cluster"),
        (&[Alter, AlterConfigs], 409, "add a broker first"),
    ] {
        node.grant(
            "alice",
            &Vec::from_iter(rights.iter().copied().map(cluster)),
        );
        call("POST /api/v1/brokers/1/drain", "{}").assert(status, cause);
        let balance = call("GET /api/v1/cluster/balance", "").ok();
        assert_eq!(balance["nodes"][0]["cordoned"], false);
    }
    call("POST /api/v1/brokers/7/drain", "{}").assert(404, "broker 7 does not exist");
    call("POST /api/v1/cluster/rebalance", r#"{"replicas":2}"#).assert(400, "only 1 of the");
}

#[test]
fn lists_show_only_what_the_caller_may_describe() {
    let node = SecuredBroker::start(&[]);
    let call =
        |user, request: &str, body: &str| send(&node.broker, request, body, &["-u", user]).ok();
    for name in ["open", "secret"] {
        node.create(name, &[]);
    }
    for name in ["open", "secret"] {
        let reset = format!("POST /api/v1/groups/{name}/reset");
        call("admin:pw", &reset, r#"{"to":"latest","topic":"secret"}"#);
    }
    let transforms = ("view.transforms", "mask-json(field: card)");
    node.create("view", &[("view.source", "secret"), transforms]);
    node.grant(
        "alice",
        &[
            topic(Describe, "open"),
            topic(Describe, "view"),
            group(Describe, "open"),
        ],
    );
    for (list, total) in [
        ("topics", 2),
        ("topics?views=true", 0),
        ("topics?sort=-records", 2),
        ("groups", 1),
        ("groups?sort=lag", 1),
        ("groups?topic=secret", 0),
    ] {
        let shown = call("alice:pw", &format!("GET /api/v1/{list}"), "");
        assert_eq!(shown["total"], total, "{list}");
        assert!(!shown.to_string().contains("secret"), "{shown}");
    }
    assert_eq!(call("alice:pw", "GET /api/v1/cluster", "")["topics"], 2);
    let offsets = call("alice:pw", "GET /api/v1/cluster/offsets", "");
    assert_eq!(offsets["topics"], json!({"open": 0}));
    node.grant("alice", &[cluster(Describe), topic(Describe, "open")]);
    let disks = call("alice:pw", "GET /api/v1/brokers/1/disks", "");
    assert_eq!(
        disks["topics"],
        json!([{"name": "open", "replicas": 1, "bytes": 0}])
    );

    node.create(QUERIES_TOPIC, &[]);
    super::worker::start(&node);
    node.grant(
        "alice",
        &[RUN_SQL, topic(Read, "open"), topic(Describe, "secret")],
    );
    let readable = call("alice:pw", "POST /api/v1/sql", r#"{"sql":""}"#);
    assert_eq!(readable, json!({"rows": [[QUERIES_TOPIC, "open"]]}));
}

#[cfg(feature = "jq")]
#[test]
fn the_reader_of_a_view_gets_its_schema_but_not_what_errors_quote() {
    let node = SecuredBroker::start(&[]);
    let call = |user, request: &str, body: &str| send(&node.broker, request, body, &["-u", user]);
    let schema = json!({"schema": crate::schema_steps::AVRO}).to_string();
    call("admin:pw", "POST /subjects/secret-value/versions", &schema).ok();
    let record = json!({"value": "\0\0\0\0\x01\x0e\x0ehunter2"}).to_string();
    node.create("secret", &[]);
    node.create(
        "view",
        &[
            ("view.source", "secret"),
            // The errors of a step that may hide a field quote nothing to anyone.
            ("view.transforms", "jq(filter: 'select(.card | error)')"),
            ("view.errors.tolerance", "all"),
        ],
    );
    call("admin:pw", "POST /api/v1/topics/secret/records", &record).ok();
    call(
        "admin:pw",
        "GET /api/v1/topics/view/records?offset=earliest",
        "",
    )
    .ok();

    call("alice:pw", "GET /schemas/ids/1", "").assert(403, "not authorized");
    node.grant(
        "alice",
        &[topic(Read, "view"), topic(DescribeConfigs, "view")],
    );
    for route in [
        "GET /schemas/ids/1",
        "GET /subjects/view-value/versions/latest",
    ] {
        assert_eq!(call("alice:pw", route, "").ok()["id"], 1);
    }
    call("alice:pw", "GET /subjects/secret-value/versions/1", "").assert(403, "not authorized");
    // A worker decides by this list whether a user's query may use the schema.
    assert_eq!(
        call("admin:pw", "GET /schemas/ids/1/subjects", "").ok(),
        json!(["secret-value", "view-value"])
    );
    for (user, sees_error) in [("admin:pw", true), ("alice:pw", false)] {
        let shown = call(user, "GET /api/v1/topics/view", "").ok();
        assert_eq!(shown["transforms"][0]["failed"], 1);
        assert_eq!(shown.to_string().contains("hunter2"), sees_error, "{shown}");
    }

    // The transforms of another topic cannot read with the schema, until it is that topic's too.
    node.create("own", &[("produce.transforms", "mask-json(field: card)")]);
    let produce = || call("admin:pw", "POST /api/v1/topics/own/records", &record);
    assert!(
        produce()
            .body
            .contains("register it under the subject own-value")
    );
    call("admin:pw", "POST /subjects/own-value/versions", &schema).ok();
    produce().ok();
    let page = call(
        "admin:pw",
        "GET /api/v1/topics/own/records?offset=earliest",
        "",
    )
    .ok();
    assert_eq!(page["records"][0]["value"], "\0\0\0\0\x01\x0e\x06***");
}

#[test]
fn job_status_hides_the_script_and_denied_deletion_changes_nothing() {
    let node = SecuredBroker::start(&[]);
    super::worker::start(&node);
    let call = |user, request: &str, body: &str| send(&node.broker, request, body, &["-u", user]);
    let put = |topic: &str, key: &str, value: serde_json::Value| {
        let record = json!({"key": key, "value": value}).to_string();
        call(
            "admin:pw",
            &format!("POST /api/v1/topics/{topic}/records"),
            &record,
        )
        .ok();
    };
    // The records are those of release 0.3.0.
    let script = json!({"file": "j.sql", "text": "hunter2", "zone": "UTC", "bundle": {"variables": [["A", "hunter2"]]}});
    put(
        "_flow-jobs",
        "j",
        json!({"script": script, "revision": 7, "is_paused": false}),
    );
    node.create("_flow-status", &[]);
    let report = json!({"worker": "w", "revision": 7, "reported_at_ms": 1, "phase": "failed", "error": "bad", "sources": [{"lag": 0}]});
    put("_flow-status", "j", report);
    put(
        "_flow-status",
        "killed/run",
        json!({"reported_at_ms": 1, "phase": "running"}),
    );
    put("_flow-jobs", "damaged", json!(1));
    for name in [
        "_flow-j-changelog",
        "_flow-j-outbox.1",
        "_flow-j-state.totals",
        "_flow-j-reset",
        "_flow.team.j-changelog",
        "_flow-j-state.s.t",
        "_flow-j-state.x-changelog",
    ] {
        node.create(name, &[]);
    }

    node.grant("alice", &[READ_STATUS]);
    let list = call("alice:pw", "GET /api/v1/jobs", "").ok();
    assert_eq!(list["total"], 1);
    let job = call("alice:pw", "GET /api/v1/jobs/j", "").ok();
    assert_eq!(
        (&job["state"], &job["lag"]),
        (&json!("failed"), &json!(null))
    );
    assert_eq!(job["report"]["sources"], json!([{"lag": null}]));
    assert!(!format!("{list}{job}").contains("hunter2"));

    node.grant(
        "alice",
        &[
            READ_JOBS,
            WRITE_JOBS,
            READ_STATUS,
            topic(Write, "_flow-status"),
        ],
    );
    call("alice:pw", "DELETE /api/v1/jobs/j", "").assert(403, "DELETE on topic");
    assert_eq!(call("alice:pw", "GET /api/v1/jobs/j", "").ok(), job);
    call("alice:pw", "POST /api/v1/jobs/j/pause", "").assert(204, "");
    let job = call("alice:pw", "GET /api/v1/jobs/j", "").ok();
    assert_eq!(
        (&job["state"], &job["history"][0]["by"]),
        (&json!("paused"), &json!("User:alice"))
    );
    let stored = call(
        "admin:pw",
        "GET /api/v1/topics/_flow-jobs/records?offset=-1",
        "",
    )
    .ok();
    let stored: serde_json::Value =
        serde_json::from_str(stored["records"][0]["value"].as_str().unwrap()).unwrap();
    assert_eq!(
        (&stored["script"], &stored["revision"]),
        (&script, &json!(7))
    );

    let exists =
        |name: &str| call("admin:pw", &format!("GET /api/v1/topics/{name}"), "").status == 200;
    call("alice:pw", "DELETE /api/v1/jobs/j?keep_state=true", "").assert(204, "");
    call("alice:pw", "GET /api/v1/jobs/j", "").assert(404, "");
    assert!(exists("_flow-j-changelog"));
    call("admin:pw", "DELETE /api/v1/jobs/j", "").assert(204, "");
    assert!(!exists("_flow-j-changelog") && !exists("_flow-j-state.s.t"));
    assert!(!exists("_flow-j-outbox.1") && !exists("_flow-j-reset"));
    assert!(exists("_flow.team.j-changelog"), "it is another pool's");
    assert!(exists("_flow-j-state.x-changelog"), "it is another job's");
    call("admin:pw", "DELETE /api/v1/jobs/j", "").assert(404, "not deployed");
    call("admin:pw", "POST /api/v1/jobs/damaged/resume", "").assert(404, "");
    call("admin:pw", "DELETE /api/v1/jobs/damaged", "").assert(204, "");
}

#[test]
fn sql_and_its_topic_need_an_acl_even_with_allow_everyone() {
    let node = SecuredBroker::start(&["allow.everyone.if.no.acl.found=true"]);
    node.create(QUERIES_TOPIC, &[]);
    let hello = batch(&[b"x".to_vec()], None);
    let (code, _) = node
        .connect("alice")
        .produce(QUERIES_TOPIC, 0, hello)
        .unwrap();
    assert_eq!(code, ErrorCode::TopicAuthorizationFailed.code());
    send(
        &node.broker,
        "POST /api/v1/sql",
        r#"{"sql":""}"#,
        &["-u", "alice:pw"],
    )
    .assert(403, "READ on topic '_flow-queries'");
}

#[test]
fn worker_and_registry_topics_need_an_acl_even_with_allow_everyone() {
    let node = SecuredBroker::start(&["allow.everyone.if.no.acl.found=true"]);
    for name in [
        "_flow-jobs",
        "_flow-status",
        "_flow-j-changelog",
        "_flow-j-outbox.1",
        "_flow-j-state.totals",
        "_flow.team.jobs",
        "_schemas",
    ] {
        node.create(name, &[]);
        let produced = node
            .connect("alice")
            .produce(name, 0, batch(&[b"x".to_vec()], None));
        assert_eq!(
            produced.unwrap().0,
            ErrorCode::TopicAuthorizationFailed.code(),
            "{name}"
        );
        let read = format!("GET /api/v1/topics/{name}/records");
        send(&node.broker, &read, "", &["-u", "alice:pw"]).assert(403, "");
        let delete = format!("DELETE /api/v1/topics/{name}");
        send(&node.broker, &delete, "", &["-u", "alice:pw"]).assert(403, "");
    }
    let create = |name: &str| {
        let topic = json!({"name": name}).to_string();
        send(
            &node.broker,
            "POST /api/v1/topics",
            &topic,
            &["-u", "alice:pw"],
        )
        .status
    };
    assert_eq!(
        [
            "_flow-k-changelog",
            ".flow-k-changelog",
            "_flow.team.status",
            "_flow_team_status"
        ]
        .map(create),
        [403; 4]
    );
    assert!(
        ["mine", "_flow_rates"]
            .into_iter()
            .all(|name| create(name) < 300)
    );
    for (group, status) in [("_flow.team.workers", 403), ("other", 404)] {
        let delete = format!("DELETE /api/v1/groups/{group}");
        send(&node.broker, &delete, "", &["-u", "alice:pw"]).assert(status, "");
    }
    node.grant("alice", &[cluster(Create)]);
    assert!(create("_flow-k-changelog") < 300);

    send(
        &node.broker,
        "PUT /api/v1/jobs/j",
        r#"{"sql":""}"#,
        &["-u", "alice:pw"],
    )
    .assert(403, "_flow-jobs");
}

#[test]
fn the_acls_of_a_topic_apply_to_its_subjects_in_every_context() {
    let node = SecuredBroker::start(&["allow.everyone.if.no.acl.found=true"]);
    node.grant("admin", &[topic(Write, "vault")]);
    let register = |user, topic: &str| {
        let request = format!("POST /subjects/:.team:{topic}-value/versions");
        send(
            &node.broker,
            &request,
            r#"{"schema":"\"int\""}"#,
            &["-u", user],
        )
        .status
    };
    assert_eq!(register("admin:pw", "vault"), 200);
    assert_eq!(register("alice:pw", "vault"), 403);
    let read = "GET /subjects/:.team:vault-value/versions/1";
    send(&node.broker, read, "", &["-u", "alice:pw"]).assert(403, "'vault'");

    node.grant("alice", &[topic(Write, "vault")]);
    assert_eq!(register("alice:pw", "vault"), 200);
}

#[test]
fn metrics_on_an_added_listener_need_describe_on_the_cluster() {
    let address = format!("http://127.0.0.1:{}", crate::trio::free_port());
    let node = SecuredBroker::start(&[&format!("thalweg.http.listeners={address}")]);
    let get = |path: &str, options: &[&str]| {
        crate::http::curl(&format!("{address}{path}"), options, None)
    };
    get("/livez", &[]).assert(200, "alive");
    get("/metrics", &[]).assert(401, "credentials are required");
    get("/metrics", &["-u", "alice:pw"]).assert(403, "DESCRIBE on the cluster");
    node.grant("alice", &[cluster(Describe)]);
    get("/metrics", &["-u", "alice:pw"]).assert(200, "# TYPE");
    crate::http::get(&node.broker, "/metrics").assert(200, "# TYPE");
}

#[test]
fn topic_acl_filter_matches_literal_prefixed_and_wildcard_patterns() {
    let node = SecuredBroker::start(&[]);
    let call = |request, body: &str| send(&node.broker, request, body, &["-u", "admin:pw"]).ok();
    for (user, kind, name, pattern) in [
        ("a", "topic", "orders", "literal"),
        ("b", "topic", "ord", "prefixed"),
        ("c", "topic", "*", "literal"),
        ("d", "topic", "ord", "literal"),
        ("f", "group", "orders", "literal"),
    ] {
        let acl = json!({"principal": format!("User:{user}"), "operation": "read",
            "resource_type": kind, "resource_name": name, "pattern_type": pattern});
        call("POST /api/v1/acls", &acl.to_string());
    }
    for (principal, pattern) in [
        ("User:e", "prefixed"),
        ("User:e ", "literal"),
        ("user:e", "literal"),
    ] {
        let acl = json!({"principal": principal, "operation": "read", "permission": "deny",
            "resource_type": "topic", "resource_name": "*", "pattern_type": pattern});
        send(
            &node.broker,
            "POST /api/v1/acls",
            &acl.to_string(),
            &["-u", "admin:pw"],
        )
        .assert(400, "would match no");
    }
    let found = call("GET /api/v1/acls?topic=orders&sort=-principal", "");
    let found = found["items"].as_array().unwrap().iter();
    let principals: Vec<_> = found.map(|it| it["principal"].as_str().unwrap()).collect();
    assert_eq!(principals, ["User:c", "User:b", "User:a"]);
}

#[test]
fn a_script_that_an_old_worker_has_checked_is_not_deployed() {
    let node = SecuredBroker::start(&[]);
    super::worker::start(&node);
    let call = |request: &str, body: &str| send(&node.broker, request, body, &["-u", "admin:pw"]);
    let deploy = |sql: &str| call("PUT /api/v1/jobs/job", &json!({"sql": sql}).to_string());
    deploy(super::worker::UNPLANNED).assert(502, "older than 0.6.0; stop it");
    assert_eq!(call("GET /api/v1/jobs", "").ok()["total"], 0);

    assert_eq!(deploy("SELECT 6").status, 204);
    assert_eq!(call("GET /api/v1/jobs", "").ok()["total"], 1);
}
