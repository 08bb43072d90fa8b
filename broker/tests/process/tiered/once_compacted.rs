//! Tiering of a topic in which compaction has left gaps.

use tempfile::TempDir;

use super::{
    EARLIEST, EARLIEST_LOCAL, TOPIC, create, eventually, fill, offset_at, settings, value,
};
use crate::bucket::Bucket;
use crate::certificates::borrowed;
use crate::compaction::batch;
use crate::harness::Broker;

#[test]
fn every_offset_of_a_once_compacted_topic_is_readable_from_the_bucket() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let mut settings = settings(&bucket);
    settings.push("log.cleaner.backoff.ms=50".to_owned());
    let broker = Broker::start_with(dir.path(), &borrowed(&settings));
    let mut client = broker.connect();
    let configs = [
        ("internal.segment.bytes", "10000"),
        ("min.cleanable.dirty.ratio", "0.001"),
    ];
    assert_eq!(create(&mut client, &configs), 0);
    // Gaps fall at the start, in the middle and at the end of segments, and cover whole ones.
    let survives = |at: i64| at >= 99 || at % 4 == 1 && !(30..70).contains(&at);
    for at in 0..120_i64 {
        let key = if survives(at) { at.unsigned_abs() } else { 99 };
        let records = batch(&[(key, Some(value(at)))]);
        assert_eq!(client.produce(TOPIC, 0, records).unwrap(), (0, at));
    }
    let expected = |from, to| {
        Vec::from_iter(
            (from..to)
                .filter(|&at| survives(at))
                .map(|at| (at, value(at))),
        )
    };
    assert_eq!(client.set_config(2, TOPIC, "cleanup.policy", "compact"), 0);
    assert!(eventually(
        || client.read_all(TOPIC, 0).unwrap() == expected(0, 120)
    ));

    for (name, value) in [
        ("cleanup.policy", "delete"),
        ("remote.storage.enable", "true"),
        ("local.retention.bytes", "1"),
    ] {
        assert_eq!(client.set_config(2, TOPIC, name, value), 0);
    }
    fill(&mut client, 120, 160);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) >= 120));
    assert_eq!(offset_at(&mut client, EARLIEST), 0);
    for from in 0..120 {
        assert!(
            client.read_from(TOPIC, 0, from).unwrap() == expected(from, 160),
            "{from}"
        );
    }
}
