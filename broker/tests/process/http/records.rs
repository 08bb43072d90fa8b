//! Producing and consuming over HTTP.

use std::net::TcpStream;

use serde_json::{Value, json};

use super::{Reply, curl, get, send, url};
use crate::commands::{cli, run_ok, single_node};
use crate::harness::Broker;
use crate::moves::create_on;
use crate::trio::{COMBINED, TestCluster};

const RECORDS: &str = "/api/v1/topics/t/records";

fn post(broker: &Broker, path: &str, media_type: &str, body: &[u8]) -> Reply {
    curl(
        &url(broker, path),
        &["-H", &format!("Content-Type: {media_type}")],
        Some(body),
    )
}

fn read(broker: &Broker, query: &str) -> Value {
    get(broker, &format!("{RECORDS}?{query}")).ok()
}

fn values(page: &Value) -> Vec<&str> {
    let records = page["records"].as_array().unwrap().iter();
    records
        .map(|record| record["value"].as_str().unwrap_or("-"))
        .collect()
}

fn after(page: &Value) -> String {
    format!("cursor={}", page["cursor"].as_str().unwrap())
}

#[test]
fn every_form_of_body_is_stored_exactly() {
    let (broker, _data) = single_node();
    let json = r#"[{"key":"k","value":{"id": 9007199254740993},"headers":[{"name":"h","value":"1"}],"timestamp":5},{"key":"k","value":null}]"#;
    let produced = post(&broker, RECORDS, "application/json", json.as_bytes()).ok();
    assert_eq!(produced["offsets"][1]["offset"], 1);
    let lines = "\u{feff}{\"value\":\"é\"}\r\n\r\n{\"value_base64\":\"/w==\"}\r\n";
    post(&broker, RECORDS, "application/x-ndjson", lines.as_bytes()).ok();
    post(&broker, RECORDS, "text/plain", b"a\nb").ok();
    post(
        &broker,
        &format!("{RECORDS}?raw=true"),
        "application/json",
        b"[1]",
    )
    .ok();

    let produced = post(
        &broker,
        "/topics/t",
        "application/vnd.kafka.json.v2+json",
        br#"{"records":[{"value":"s"}]}"#,
    )
    .ok();
    assert_eq!(
        produced["offsets"],
        json!([{"partition":0,"offset":6,"error_code":null,"error":null}])
    );

    let page = read(&broker, "");
    assert_eq!(
        values(&page),
        [
            r#"{"id": 9007199254740993}"#,
            "-",
            "é",
            "-",
            "a\nb",
            "[1]",
            r#""s""#
        ]
    );
    assert_eq!(
        page["records"][0]["headers"],
        json!([{"name":"h","value":"1"}])
    );
    assert_eq!(page["records"][3]["value_base64"], "/w==");
    assert_eq!(values(&read(&broker, "time=6&limit=1")), ["-"]);
    assert_eq!(
        values(&read(&broker, "offset=-2&truncate=2")),
        ["[1", "\"s"]
    );
    assert_eq!(values(&read(&broker, "search=%C3%A9")), ["é"]);
}

#[test]
fn a_bad_body_stores_nothing() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    let json = |body: &str| post(&broker, RECORDS, "application/json", body.as_bytes());
    json(r#"[{"value":1},{"id":2}]"#).assert(400, "record 2: it has no value");
    json(r#"[{"value":1},{"value":2,"partition":1}]"#).assert(404, "no partition 1");
    json(&"[".repeat(1 << 20)).assert(400, "EOF");
    json(&format!("[{}1]", r#"{"value":1},"#.repeat(100_001))).assert(413, "at most 100000");
    let keyed = format!("{RECORDS}?raw=true&key={}", "k".repeat(10_000));
    post(
        &broker,
        &keyed,
        "application/x-ndjson",
        &b"1\n".repeat(2_000),
    )
    .assert(413, "keys");

    post(&broker, RECORDS, "text/plain", &vec![b'a'; 2 << 20]).assert(413, "MESSAGE_TOO_LARGE");
    send(
        &broker,
        &format!("POST {RECORDS}"),
        "{}",
        &["-H", "Content-Length: 99999999"],
    )
    .assert(413, "exceeds");

    get(&broker, &format!("{RECORDS}?cursor=x")).assert(400, "cursor");
    get(&broker, &format!("{RECORDS}?ofset=1")).assert(400, "unknown field");
    get(&broker, "/api/v1/topics/other/records").assert(404, "other");
    assert_eq!(values(&read(&broker, "")), [""; 0]);
}

#[test]
fn cursors_return_every_record_once() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t -p 3");
    let records =
        (0..20).map(|number| json!({"key": number.to_string(), "value": number.to_string()}));
    send(
        &broker,
        &format!("POST {RECORDS}"),
        &Value::from_iter(records).to_string(),
        &[],
    )
    .ok();
    let partition_of_key = |page: Value| page["records"][0]["partition"].clone();
    run_ok(&broker, &["produce", "t", "-k", "17"], b"by-kafka\n");
    assert_eq!(
        partition_of_key(read(&broker, "search=by-kafka")),
        partition_of_key(read(&broker, "search=17"))
    );
    let (mut page, mut seen) = (read(&broker, "limit=4"), Vec::new());
    while !values(&page).is_empty() {
        seen.extend(
            values(&page)
                .into_iter()
                .filter_map(|value| value.parse::<i32>().ok()),
        );
        page = read(&broker, &format!("limit=4&{}", after(&page)));
    }
    seen.sort_unstable();
    assert_eq!((seen, &page["end"]), (Vec::from_iter(0..20), &json!(true)));

    cli(&broker, "topic add-partitions t --to 4 --yes");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| read(&broker, &format!("wait=60000&{}", after(&page))));
        run_ok(&broker, &["produce", "t", "--partition", "3"], b"new\n");
        assert_eq!(values(&waiting.join().unwrap()), ["new"]);
    });
    cli(&broker, "topic delete t --yes");
    cli(&broker, "topic create t -p 4");
    get(&broker, &format!("{RECORDS}?{}", after(&page))).assert(410, "created again");
}

#[test]
fn a_websocket_on_any_node_follows_a_failover() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "t", &[1, 2, 3]);
    let leader = nodes.await_leader();
    let other = (leader + 1) % 3;
    let address = nodes.node(other).metrics.clone().unwrap();

    let stream = TcpStream::connect(&address).unwrap();
    let (mut socket, _) =
        tungstenite::client(format!("ws://{address}/api/v1/topics/t/stream"), stream).unwrap();
    let mut next = || loop {
        let page: Value = serde_json::from_str(socket.read().unwrap().to_text().unwrap()).unwrap();
        if let Some(value) = values(&page).first() {
            return (*value).to_owned();
        }
    };

    post(nodes.node(other), RECORDS, "text/plain", b"before").ok();
    assert_eq!(next(), "before");
    nodes.kill(leader);
    post(nodes.node(other), RECORDS, "text/plain", b"after").ok();
    assert_eq!(next(), "after");
}

#[test]
fn a_search_passes_binary_records_on_request_and_ends_at_an_offset() {
    let (broker, _data) = single_node();
    let records = json!([{"value": "hit"}, {"value": "miss"}, {"value": "\0id"}, {"value_base64": "/w=="}, {"value": "hit 2"}]);
    send(
        &broker,
        &format!("POST {RECORDS}"),
        &records.to_string(),
        &[],
    )
    .ok();
    assert_eq!(values(&read(&broker, "search=hit")), ["hit", "hit 2"]);
    let first = read(&broker, "search=hit&binary=true&until=4&limit=2");
    assert_eq!(values(&first), ["hit", "\0id"]);
    assert_eq!(first["end"], false);
    let rest = read(
        &broker,
        &format!("search=hit&binary=true&until=4&{}", after(&first)),
    );
    assert_eq!(values(&rest), ["-"]);
    assert_eq!(rest["end"], true);
    assert_eq!(values(&read(&broker, &after(&rest))), ["hit 2"]);

    send(
        &broker,
        "POST /api/v1/topics",
        r#"{"name":"two","partitions":2}"#,
        &[],
    )
    .ok();
    get(&broker, "/api/v1/topics/two/records?until=1").assert(400, "one partition");
}
