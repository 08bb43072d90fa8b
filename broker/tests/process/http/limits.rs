//! Requests that are too large, too deep or too slow.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::compression::Compression;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};

use super::{get, send};
use crate::commands::{cli, single_node};
use crate::harness::Broker;

const RECORDS: &str = "POST /api/v1/topics/t/records";
const REGISTER: &str = "POST /subjects/s/versions";

fn status_kib(broker: &Broker, key: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let line = status.lines().find(|line| line.starts_with(key)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// CPU time of the thread that serves the probes, and of the process.
fn ticks(broker: &Broker) -> [u64; 2] {
    let threads = std::fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let mut stats =
        threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("stat")).ok());
    let stat = stats.find(|it| it.contains("(http)")).unwrap();
    let own = stat
        .split(' ')
        .skip(13)
        .take(2)
        .map(|it| it.parse::<u64>().unwrap());
    [own.sum(), broker.cpu_ticks()]
}

/// Produces one value to the topic `t` with zstd, and returns the error code.
pub(super) fn produce_compressed(broker: &Broker, value: &[u8]) -> i16 {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::Zstd,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp::NONE,
        key: None,
        value: Some(value),
        headers: &[],
    });
    let batch = builder
        .finish()
        .unwrap()
        .assign(Offset::ZERO, LeaderEpoch::ZERO);
    broker
        .connect()
        .produce("t", 0, batch.bytes().clone())
        .unwrap()
        .0
}

fn schema(format: &str, text: &str) -> String {
    json!({"schemaType": format, "schema": text}).to_string()
}

#[test]
fn oversized_and_deep_requests_are_refused_within_bounded_memory() {
    let (broker, _data) = single_node();
    let deep = |open: &str, close: &str| open.repeat(20_000) + &close.repeat(20_000);
    let (huge, many) = (
        "x".repeat(17 << 20),
        format!("[{}{{}}]", "{},".repeat(2_000_000)),
    );
    let plain: &[&str] = &[];
    let chunked: &[&str] = &["-H", "Transfer-Encoding: chunked"];
    let proxy: &[&str] = &["-H", "Content-Type: application/vnd.kafka.json.v2+json"];

    get(&broker, "/subjects").ok();
    let before = status_kib(&broker, "VmRSS:");
    for (request, body, options, status, text) in [
        (RECORDS, &huge, plain, 413, "exceeds"),
        (RECORDS, &huge, chunked, 413, "exceeds"),
        (RECORDS, &many, plain, 413, "100000 records"),
        (
            "POST /topics/t",
            &format!("{{\"records\":{many}}}"),
            proxy,
            413,
            "100000 records",
        ),
        (RECORDS, &deep("[", "]"), plain, 400, "record 1"),
        (
            "POST /api/v1/topics",
            &deep("{\"configs\":", "}"),
            plain,
            400,
            "invalid JSON",
        ),
        (
            REGISTER,
            &deep("{\"metadata\":", "}"),
            plain,
            422,
            "recursion",
        ),
        (
            REGISTER,
            &schema("AVRO", &deep("[", "]")),
            plain,
            422,
            "nested deeper",
        ),
        (
            REGISTER,
            &schema("JSON", &deep("{\"allOf\":[", "]}")),
            plain,
            422,
            "nested deeper",
        ),
        (
            REGISTER,
            &schema("PROTOBUF", &deep("message M{", "}")),
            plain,
            422,
            "nested deeper",
        ),
        (
            REGISTER,
            &schema("AVRO", &" ".repeat(3 << 19)),
            plain,
            422,
            "exceeds",
        ),
    ] {
        send(&broker, request, body, options).assert(status, text);
    }

    let grown = status_kib(&broker, "VmHWM:") - before;
    assert!(grown < 96 << 10, "{grown} KiB");
}

/// Most HTTP libraries read the response only after they have sent the whole request.
#[test]
fn a_client_that_sends_all_of_a_refused_body_gets_the_response() {
    let (broker, _data) = single_node();
    let body = vec![b'x'; 40 << 20];
    let mut stream = TcpStream::connect(broker.metrics.as_ref().unwrap()).unwrap();
    let length = format!("Content-Length: {}", body.len());
    let head = format!("{RECORDS} HTTP/1.1\r\nHost: localhost\r\n{length}\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    stream.write_all(&body).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(response.contains("exceeds 16777216 bytes"), "{response}");
}

#[test]
fn idle_uploads_block_no_other_client() {
    let (broker, _data) = single_node();
    let heads = ["Transfer-Encoding: chunked", "Content-Length: 16777216"];
    let begin = |head| {
        let mut stream = TcpStream::connect(broker.metrics.as_ref().unwrap()).unwrap();
        write!(
            stream,
            "{RECORDS} HTTP/1.1\r\nHost: localhost\r\n{head}\r\n\r\n1\r\nx\r\n"
        )
        .unwrap();
        stream
    };

    let idle: Vec<_> = heads.repeat(8).into_iter().map(begin).collect();
    get(&broker, "/subjects").ok();
    send(
        &broker,
        &format!("{RECORDS}?raw=true"),
        &"x".repeat(500_000),
        &[],
    )
    .ok();

    for stream in idle {
        stream.set_nonblocking(true).unwrap();
        assert!(
            stream.peek(&mut [0]).is_err(),
            "the upload had to time out first"
        );
    }
}

#[test]
fn decompression_is_limited_and_heavy_work_stays_off_the_probe_thread() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    for size in [1, 60 << 20, 65 << 20] {
        assert_eq!(produce_compressed(&broker, &vec![b'x'; size]), 0);
    }

    let before = ticks(&broker);
    let page = get(&broker, "/api/v1/topics/t/records?truncate=1").ok();
    assert_eq!(page["records"][1]["value_bytes"], 60 << 20);
    let rest = format!(
        "/api/v1/topics/t/records?cursor={}",
        page["cursor"].as_str().unwrap()
    );
    get(&broker, &rest).assert(413, "offset 2");
    let numbers = format!("[{}0]", "0,".repeat(500_000));
    send(
        &broker,
        "POST /api/v1/topics",
        &format!("{{\"configs\":{{}},\"x\":{numbers}}}"),
        &[],
    )
    .assert(400, "");
    send(
        &broker,
        REGISTER,
        &format!("{{\"metadata\":{numbers}}}"),
        &[],
    )
    .assert(400, "metadata must be an object");
    send(&broker, RECORDS, &numbers, &[]).assert(413, "records");
    let after = ticks(&broker);
    let [own, all] = [0, 1].map(|at| after[at] - before[at]);
    assert!(own * 4 <= all + 4, "{own} of {all} ticks");
}
