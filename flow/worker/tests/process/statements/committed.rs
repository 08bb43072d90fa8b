//! The topic of a table serves only committed records, also to a `read_uncommitted` consumer.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{FetchError, Fetcher, FetcherConfig, OffsetAt, Producer, TopicPartition};
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{Broker, batches, record, text};

/// Returns the keys that a `read_uncommitted` consumer gets until it has passed `end`. Its fetches are
/// small, so that some have nothing but aborted batches.
fn keys(broker: &Broker, topic: &str, end: i64, reads_every_batch: bool) -> Vec<String> {
    let config = FetcherConfig {
        read_committed: false,
        bytes_max: 10_000,
        partition_bytes_max: 10_000,
    };
    broker.runtime.block_on(async {
        let (mut fetcher, mut keys, mut next) = (
            Fetcher::new(Arc::clone(&broker.client), config),
            Vec::new(),
            0,
        );
        if reads_every_batch {
            fetcher.read_every_batch();
        }
        fetcher.seek(TopicPartition::new(topic, 0), 0);
        while next < end {
            for fetched in fetcher.poll().await.unwrap() {
                next = fetched.next_offset;
                let add = |it: thalweg_model::batch::Record<'_>| {
                    keys.push(text(it.key));
                    Ok::<_, FetchError>(())
                };
                fetched.for_each(add).unwrap();
            }
        }
        keys
    })
}

#[test]
fn aborted_and_open_records_of_a_table_reach_only_a_reader_of_every_batch() {
    let cluster = Cluster::start("");
    let broker = &cluster.broker;
    cluster
        .psql("CREATE TABLE t (n INT) WITH ('value.format' = 'json')")
        .succeeds();
    cluster.view("v", "SELECT n FROM t");
    broker.admin("topic create shown -c view.source=v -c view.transforms=jq(filter:'.')");
    broker.create("plain", 1);

    for (topic, read) in [
        ("v", ["v", "shown"]),
        ("t", ["t", "t"]),
        ("plain", ["plain", "plain"]),
    ] {
        let batches_of = |key: &'static str, count| {
            batches(
                topic,
                0,
                (0..count).map(|_| NewRecord {
                    key: Some(key.as_bytes()),
                    ..record(r#"{"n":1}"#)
                }),
            )
        };
        let end = |at| {
            broker
                .runtime
                .block_on(broker.client.list_offsets(topic, &[0], at))
                .unwrap()[&0]
                .unwrap()
        };
        let (client, timeout) = (Arc::clone(&broker.client), Duration::from_secs(600));
        let mut producer = broker
            .runtime
            .block_on(Producer::transactional(client, topic, timeout))
            .unwrap();
        broker.runtime.block_on(async {
            producer.send(batches_of("aborted", 1500)).await.unwrap();
            let mut other = Producer::idempotent(Arc::clone(&broker.client))
                .await
                .unwrap();
            other.send(batches_of("between", 1)).await.unwrap();
            producer.send(batches_of("aborted", 1500)).await.unwrap();
            producer.abort().await.unwrap();
            producer.send(batches_of("committed", 2)).await.unwrap();
            producer.commit().await.unwrap();
            producer.send(batches_of("open", 1)).await.unwrap();
        });

        let (stable, latest) = (end(OffsetAt::LastStable), end(OffsetAt::Latest));
        for name in read {
            assert_eq!(keys(broker, name, latest, true).len(), 3004, "{name}");
            match topic {
                "plain" => assert_eq!(keys(broker, name, latest, false).len(), 3004),
                _ => assert_eq!(
                    keys(broker, name, stable, false),
                    ["between", "committed", "committed"],
                    "{name}"
                ),
            }
        }
    }
}

#[test]
fn an_insert_with_an_oversized_row_writes_no_row() {
    let cluster = Cluster::start("");
    cluster.psql("CREATE TABLE t (s TEXT)").succeeds();
    cluster
        .broker
        .admin("topic alter t --set max.message.bytes=2000");
    for table in ["t (s)", "topics.t (s)"] {
        let insert = |length| {
            format!("INSERT INTO {table} VALUES ('first'), (repeat('x', {length})), ('last')")
        };
        let count = || {
            cluster
                .psql("SELECT count(*) FROM t")
                .succeeds()
                .trim()
                .parse::<u32>()
                .unwrap()
        };
        let before = count();
        cluster.psql(&insert(3000)).fails_with("MESSAGE_TOO_LARGE");
        assert_eq!(count(), before);
        cluster.psql(&insert(1500)).succeeds();
        assert_eq!(count(), before + 3);
    }
}
