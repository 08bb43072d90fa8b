//! `kafka-delete-records`.

use std::collections::BTreeMap;

use serde::Deserialize;
use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::options::{Known, value};
use super::thrown::{Thrown, logged};
use super::tool::Work;

pub(super) const OPTIONS: &[Known] = &[value("offset-json-file")];

/// The file that the tool is given.
#[derive(Debug, Deserialize)]
struct Deletions {
    partitions: Vec<Deletion>,
}

#[derive(Debug, Deserialize)]
struct Deletion {
    topic: String,
    partition: i32,
    offset: i64,
}

/// Runs the tool.
pub(super) async fn run(work: &mut Work) -> Result<u8, Thrown> {
    let Some(path) = work.options.get("offset-json-file") else {
        let text = "Missing required argument \"[offset-json-file]\"";
        work.session.out.notice_lines(text);
        return Ok(1);
    };
    let text = std::fs::read(path)?;
    let wrong = |error| Thrown::argument(format!("The input string is not a valid JSON: {error}"));
    let asked: Deletions = serde_json::from_slice(&text).map_err(wrong)?;
    let out = &mut work.session.out;
    out.bytes(b"Executing records delete operation\n")?;
    out.flush()?;
    let client = &work.session.client;
    let mut by_topic: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    for Deletion {
        topic,
        partition,
        offset,
    } in asked.partitions
    {
        by_topic.entry(topic).or_default().insert(partition, offset);
    }
    out.bytes(b"Records delete operation completed:\n")?;
    for (topic, offsets) in by_topic {
        let indexes: Vec<i32> = offsets.keys().copied().collect();
        // As with Kafka's tool, a topic that is not there is no error.
        let Ok(leaders) = client.by_leader(&topic, &indexes).await else {
            continue;
        };
        for (leader, indexes) in leaders {
            let partition = |index: &i32| DeleteRecordsPartition {
                partition_index: *index,
                offset: offsets[index],
            };
            let request = DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic {
                    name: topic.as_str().into(),
                    partitions: indexes.iter().map(partition).collect(),
                }],
                timeout_ms: client.timeout_ms(),
            };
            let answer = client.broker(leader).await?.send(&request).await?;
            for result in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                let name = format!("{topic}-{}", result.partition_index);
                let line = match Thrown::of(result.error_code, None) {
                    Ok(()) => format!(
                        "partition: {name}\tlow_watermark: {}\n",
                        result.low_watermark
                    ),
                    Err(thrown) => {
                        let code = thrown
                            .code
                            .map_or("UNKNOWN_SERVER_ERROR", |code| code.name());
                        out.flush()?;
                        out.notice_lines(logged(
                            "ERROR",
                            &format!(
                                "[AdminClient clientId=adminclient-1] DeleteRecords request for topic partition {name} \
                                 failed due to an unexpected error {code}"
                            ),
                            "org.apache.kafka.clients.admin.internals.DeleteRecordsHandler",
                        ));
                        format!("partition: {name}\terror: {thrown}\n")
                    }
                };
                out.bytes(line.as_bytes())?;
            }
        }
    }
    Ok(0)
}
