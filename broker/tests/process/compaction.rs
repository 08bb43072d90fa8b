//! Log compaction in a running broker, including kills during compaction.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, StoredBatch};
use thalweg_model::random::SplitMix64;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::{FetchRequest, ListOffsetsRequest};

use crate::commands::run_ok;
use crate::harness::{Broker, Client, env_number, eventually, eventually_within, fetch_request};
use crate::views::create_view;

const TOPIC: &str = "table";

/// A key and its value, or `None` for a tombstone.
type Update = (u64, Option<Vec<u8>>);

pub(crate) fn batch(updates: &[Update]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for (key, value) in updates {
        builder.push(&NewRecord {
            timestamp: Timestamp::NONE,
            key: Some(&key.to_be_bytes()),
            value: value.as_deref(),
            headers: &[],
        });
    }
    let batch = builder.finish().unwrap();
    let stored = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
    stored.bytes().clone()
}

/// Consumes the whole topic, and returns the last offset and value of each key. Asserts that the
/// consumer reaches the high watermark.
fn read_table(client: &mut Client) -> BTreeMap<u64, (i64, Vec<u8>)> {
    read_table_of(client, TOPIC)
}

fn read_table_of(client: &mut Client, topic: &str) -> BTreeMap<u64, (i64, Vec<u8>)> {
    let mut table = BTreeMap::new();
    let mut next = 0;
    loop {
        let response = client.fetch(topic, 0, next).unwrap();
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        let mut bytes = partition.records.clone().unwrap_or_default();
        if bytes.is_empty() {
            assert_eq!(
                next, partition.high_watermark,
                "the position reaches the end"
            );
            return table;
        }
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(&mut bytes).unwrap();
            for record in batch.unpack().unwrap().records() {
                let record = record.unwrap();
                let offset = record.offset.value();
                if offset < next {
                    continue; // A fetch returns whole batches.
                }
                let key = u64::from_be_bytes(record.key.unwrap().try_into().unwrap());
                match record.value {
                    Some(value) => table.insert(key, (offset, value.to_vec())),
                    None => table.remove(&key),
                };
                next = offset + 1;
            }
            next = next.max(batch.header().next_offset().value());
        }
    }
}

/// The total size in bytes of all files below a folder.
pub(crate) fn size(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(data) if data.is_dir() => size(&entry.path()),
        Ok(data) => data.len(),
        Err(_gone) => 0,
    });
    sizes.sum()
}

#[test]
fn fetch_and_the_timestamps_of_older_workers_report_an_expired_tombstone() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        "log.cleanup.policy=compact",
        "log.roll.ms=50",
        "log.cleaner.backoff.ms=50",
        "log.cleaner.min.cleanable.ratio=0.01",
        "log.cleaner.delete.retention.ms=1",
    ];
    let broker = Broker::start_with(dir.path(), &overrides);
    let mut client = broker.connect();
    client.create_topic(TOPIC).unwrap();
    let updates = batch(&[(1, Some(vec![1])), (1, None)]);
    assert_eq!(client.produce(TOPIC, 0, updates).unwrap(), (0, 0));

    let mut request = fetch_request(TOPIC, 0, 0);
    let fetch = |client: &mut Client, request: &FetchRequest| {
        let mut response = client.call(request, 12).unwrap();
        response.responses.remove(0).partitions.remove(0)
    };
    assert_eq!(fetch(&mut client, &request).removals.leader_epoch, -1);
    request.only_removals = true;
    assert!(eventually(|| {
        client
            .produce(TOPIC, 0, batch(&[(2, Some(vec![2]))]))
            .unwrap();
        fetch(&mut client, &request).removals.tombstones_until == 2
    }));
    let data = fetch(&mut client, &request);
    assert_eq!((data.error_code, data.records), (0, Some(Bytes::new())));
    let removals = data.removals;
    assert!(removals.rewritten_until >= 2);
    assert_eq!((removals.unknown_until, removals.keyless_until), (0, 0));

    let lookup = |timestamp| ListOffsetsTopic {
        name: TOPIC.into(),
        partitions: vec![ListOffsetsPartition {
            timestamp,
            ..ListOffsetsPartition::default()
        }],
    };
    let request = ListOffsetsRequest {
        topics: [-1002, -1003, -1004].map(lookup).into(),
        ..ListOffsetsRequest::default()
    };
    let topics = client.call(&request, 7).unwrap().topics;
    let found = topics.iter().map(|it| &it.partitions[0]);
    assert_eq!(
        Vec::from_iter(found.map(|it| (it.leader_epoch, it.offset))),
        [0, 2, 0].map(|offset| (removals.leader_epoch, offset))
    );
}

#[test]
fn a_compacted_topic_keeps_its_last_values_through_kill_nine() {
    let rounds = env_number("THALWEG_COMPACTION_ROUNDS", 5);
    let mut rng = SplitMix64(env_number("THALWEG_COMPACTION_SEED", 1));
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        "num.partitions=1",
        "log.cleanup.policy=compact",
        "log.segment.bytes=1048576",
        "log.cleaner.backoff.ms=50",
        "log.cleaner.min.cleanable.ratio=0.01",
        "log.cleaner.delete.retention.ms=100",
        // Slow enough for a kill to interrupt compaction.
        "log.cleaner.io.max.bytes.per.second=20000000",
    ];
    let mut broker = Broker::start_with(dir.path(), &overrides);
    broker.connect().create_topic(TOPIC).unwrap();
    let mut expected: BTreeMap<u64, (i64, Vec<u8>)> = BTreeMap::new();

    for round in 0..rounds {
        let mut client = broker.connect();
        for n in 0..150 {
            let updates: Vec<Update> = (0..40)
                .map(|k| {
                    let value = format!("{round}/{n}/{k} {}", "x".repeat(500)).into_bytes();
                    (rng.below(200), (rng.below(10) > 0).then_some(value))
                })
                .collect();
            let (code, base) = client.produce(TOPIC, 0, batch(&updates)).unwrap();
            assert_eq!(code, 0);
            for (offset, (key, value)) in (base..).zip(updates) {
                match value {
                    Some(value) => expected.insert(key, (offset, value)),
                    None => expected.remove(&key),
                };
            }
        }

        assert_eq!(read_table(&mut client), expected, "round {round}");
        std::thread::sleep(Duration::from_millis(rng.below(400)));
        let (data, _port) = broker.kill();
        broker = Broker::start_with(&data, &overrides);
        assert_eq!(
            read_table(&mut broker.connect()),
            expected,
            "after round {round}"
        );
    }

    let written = 150 * 40 * 500 * rounds;
    let folder = dir.path().join(format!("{TOPIC}-0"));
    let limit = Duration::from_secs(90);
    assert!(
        eventually_within(limit, || size(&folder) < written / 5),
        "{} of {written} bytes are left: {}",
        size(&folder),
        broker.log()
    );
    assert_eq!(read_table(&mut broker.connect()), expected, "in the end");
}

#[test]
fn idle_topic_is_compacted_in_time_and_describe_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), &["log.cleaner.backoff.ms=100"]);
    let create = ["topic", "create", TOPIC, "--partitions", "1"];
    let settings = ["--config", "cleanup.policy=compact"];
    run_ok(&broker, &[&create[..], &settings].concat(), b"");

    let mut client = broker.connect();
    for n in 0..20_u8 {
        let (code, _) = client
            .produce(TOPIC, 0, batch(&[(7, Some(vec![n; 1000]))]))
            .unwrap();
        assert_eq!(code, 0);
    }

    let describe = || {
        let text = run_ok(&broker, &["topic", "describe", TOPIC, "-o", "json"], b"");
        let topics: serde_json::Value = serde_json::from_str(&text).unwrap();
        topics[0]["compaction"][0].clone()
    };
    let first = describe();
    assert_eq!(first["last_compacted"], serde_json::Value::Null, "{first}");
    assert!(first["dirty_bytes"].as_i64() > Some(20_000), "{first}");

    assert_eq!(
        client.set_config(2, TOPIC, "max.compaction.lag.ms", "1000"),
        0
    );
    let is_compacted = || !describe()["last_compacted"].is_null();
    assert!(
        eventually_within(Duration::from_secs(30), is_compacted),
        "{}",
        broker.log()
    );

    let last = describe();
    assert_eq!(last["compacted_to"], 20, "{last}");
    assert_eq!(last["dirty_bytes"], 0, "{last}");
    assert!(last["reclaimed_bytes"].as_i64() > Some(18_000), "{last}");
    assert_eq!(read_table(&mut client)[&7], (19, vec![19; 1000]));
}

#[test]
fn a_view_does_not_serve_a_cached_record_after_its_tombstone_has_expired() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        "num.partitions=1",
        "log.cleanup.policy=compact",
        "log.segment.bytes=1048576",
        "log.cleaner.backoff.ms=50",
        "log.cleaner.min.cleanable.ratio=0",
        "log.cleaner.delete.retention.ms=1",
    ];
    let broker = Broker::start_with(dir.path(), &overrides);
    let mut client = broker.connect();
    client.create_topic(TOPIC).unwrap();
    create_view(
        &mut client,
        "view",
        TOPIC,
        "filter-key(contains:none,not:true)",
    );
    let write = |client: &mut Client, update: Update| {
        assert_eq!(client.produce(TOPIC, 0, batch(&[update])).unwrap().0, 0);
    };
    write(&mut client, (1, Some(b"deleted".to_vec())));
    assert!(read_table_of(&mut client, "view").contains_key(&1));

    write(&mut client, (1, None));
    assert!(eventually_within(Duration::from_secs(90), || {
        write(&mut client, (2, Some(vec![b'x'; 300_000])));
        let response = client.fetch(TOPIC, 0, 0).unwrap();
        let mut bytes = response.responses[0].partitions[0].records.clone().unwrap();
        let first = StoredBatch::split_first(&mut bytes).unwrap();
        first.header().first_offset().value() > 1
    }));
    assert_eq!(
        Vec::from_iter(read_table_of(&mut client, "view").into_keys()),
        [2]
    );
}
