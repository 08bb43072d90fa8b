//! The client crate against a broker.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use thalweg_client::{
    Client, FetchError, Fetcher, FetcherConfig, ProduceError, Producer, Security, TopicPartition,
    parse_bootstrap,
};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, batches, record};
use crate::harness::{wait_until, watch_until};

#[test]
fn only_committed_records_and_offsets_are_visible() {
    let broker = Broker::start();
    broker.create("t", 1);
    let one = |value| batches("t", 0, [record(value)]);
    let offsets = |offset| [(TopicPartition::new("t", 0), offset)].into();
    let start =
        || Producer::transactional(Arc::clone(&broker.client), "id", Duration::from_secs(60));
    let large = "x".repeat(2 << 20);
    broker.runtime.block_on(async {
        let mut first = start().await.unwrap();
        first.send(one("aborted")).await.unwrap();
        assert!(matches!(
            first.send(one(&large)).await,
            Err(ProduceError::Rejected(_))
        ));
        assert!(matches!(
            first.commit().await,
            Err(ProduceError::AbortRequired)
        ));
        first.abort().await.unwrap();

        first.send(one("committed")).await.unwrap();
        first.send_offsets("g", &offsets(1)).await.unwrap();
        first.commit().await.unwrap();

        first.send(one("fenced")).await.unwrap();
        first.send_offsets("g", &offsets(2)).await.unwrap();
        let mut second = start().await.unwrap();
        assert!(matches!(first.commit().await, Err(ProduceError::Fenced(_))));
        assert!(matches!(first.abort().await, Err(ProduceError::Fenced(_))));
        second.send(one("successor")).await.unwrap();
        second.commit().await.unwrap();
    });
    assert_eq!(broker.values("t"), ["committed", "successor"]);
    assert_eq!(broker.committed("g"), 1);
}

#[test]
fn pipelined_batches_arrive_once_and_in_order_across_a_broker_kill() {
    let mut broker = Broker::start();
    broker.create("t", 1);
    let values: Vec<String> = (0..3000).map(|n| format!("{n:1500}")).collect();
    // After a restart, Apache Kafka forgets a producer whose last record has a timestamp older than
    // a day.
    let timestamp = Timestamp(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
    let (client, all) = (
        Arc::clone(&broker.client),
        batches(
            "t",
            0,
            values.iter().map(|value| NewRecord {
                timestamp,
                ..record(value)
            }),
        ),
    );
    let sending = broker
        .runtime
        .spawn(async { Producer::idempotent(client).await?.send(all).await });
    watch_until("records arrive", || !broker.values("t").is_empty());
    broker.restart();
    broker.runtime.block_on(sending).unwrap().unwrap();
    let stored = broker.values("t");
    assert_eq!(stored.len(), values.len());
    assert!(stored == values);
}

#[test]
fn the_fetcher_pauses_seeks_and_reports_an_offset_out_of_range() {
    let broker = Broker::start();
    broker.produce("a", &["0", "1"]);
    broker.produce("b", &["0", "1", "2"]);
    let [a, b] = ["a", "b"].map(|topic| TopicPartition::new(topic, 0));
    let mut fetcher = Fetcher::new(Arc::clone(&broker.client), FetcherConfig::default());
    let poll = |fetcher: &mut Fetcher| -> Vec<_> {
        let polled = broker.runtime.block_on(fetcher.poll()).unwrap();
        polled
            .into_iter()
            .map(|fetched| (fetched.partition, fetched.offset..fetched.next_offset))
            .collect()
    };
    fetcher.seek(a.clone(), 0);
    fetcher.seek(b.clone(), 1);
    fetcher.set_paused(&b, true);
    assert_eq!(poll(&mut fetcher), [(a.clone(), 0..2)]);
    fetcher.set_paused(&b, false);
    assert_eq!(poll(&mut fetcher), [(b, 1..3)]);
    fetcher.seek(a, 9);
    assert!(matches!(
        broker.runtime.block_on(fetcher.poll()),
        Err(FetchError::OutOfRange(_, 9))
    ));
}

#[test]
fn a_bootstrap_server_that_never_responds_does_not_hide_the_next() {
    let broker = Broker::start();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("{},{}", silent.local_addr().unwrap(), broker.address);
    let client = Client::new(
        parse_bootstrap(&servers).unwrap(),
        Duration::from_secs(86_400),
        Security::default(),
    );
    let request = async move { client.metadata(Some(&[]), false).await };
    let request = broker.runtime.spawn(request);
    wait_until("the second server responds", || request.is_finished());
    let metadata = broker.runtime.block_on(request).unwrap().unwrap();
    assert_eq!(metadata.brokers.len(), 1);
}
