//! `thalweg link rollback`, after either cluster has deleted, compacted or diverged.

use std::collections::BTreeMap;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, StoredBatch};
use thalweg_model::compression::{Compression, Level};
use thalweg_model::random::SplitMix64;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::messages::OffsetFetchRequest;

use super::{await_drained, await_topic, cli_error, commit, create, produce, records};
use crate::commands::{cli, run, single_node};
use crate::harness::{Broker, batch, eventually};
use crate::transactions::producer::{Producer, TXN_V2};

struct Pair {
    source: Broker,
    mirror: Broker,
    _data: [TempDir; 2],
}

impl Pair {
    fn start() -> Self {
        let ((source, source_data), data) = (single_node(), tempfile::tempdir().unwrap());
        let settings = [
            "log.cleaner.backoff.ms=20",
            "offsets.topic.num.partitions=1",
        ];
        Self {
            source,
            mirror: Broker::start_with(data.path(), &settings),
            _data: [source_data, data],
        }
    }

    fn promote(&self) {
        create(&self.mirror, &self.source, "");
        cli(&self.mirror, "link promote l --wait");
    }

    /// The rows and the notices of a rollback that succeeds.
    fn roll_back(&self, options: &str) -> (String, String) {
        let line = format!("link rollback l {options}");
        let output = run(&self.mirror, &Vec::from_iter(line.split_whitespace()), b"");
        assert_eq!(output.code, Some(0), "{}", output.stderr);
        (output.stdout, output.stderr)
    }

    fn assert_refused(&self, options: &str, cause: &str) {
        let error = cli_error(&self.mirror, format!("link rollback l {options}").trim());
        assert!(error.contains(cause), "{error}");
    }

    /// Writes the key `filler` to the mirror's `t` until compaction has removed all records with
    /// this text.
    fn compact_away(&self, text: &str) {
        let eager = "--set max.compaction.lag.ms=20 --set delete.retention.ms=1";
        cli(&self.mirror, &format!("topic alter t {eager} --yes"));
        assert!(eventually(|| {
            produce(&self.mirror, "t", "filler=x\n");
            !records(&self.mirror, "t")
                .iter()
                .any(|of| of.contains(text))
        }));
    }
}

/// The last value of each key of `t` that is not deleted.
fn table(broker: &Broker) -> Vec<String> {
    let all = cli(broker, "consume t --from-beginning -f %k=%v\\n");
    let last: BTreeMap<_, _> = all.lines().filter_map(|of| of.split_once('=')).collect();
    let live = last.into_iter().filter(|(_, value)| !value.is_empty());
    live.map(|(key, value)| format!("{key}={value}")).collect()
}

fn committed(broker: &Broker, group: &str) -> i64 {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        ..OffsetFetchRequest::default()
    };
    broker.connect().call(&request, 7).unwrap().topics[0].partitions[0].committed_offset
}

#[test]
fn missing_mirror_records_are_reported_before_anything_is_written() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    for topic in ["a", "t"] {
        produce(source, topic, "k=0\n");
    }
    pair.promote();
    produce(mirror, "a", "k=1\n");
    produce(mirror, "t", "k=1\nk=2\nk=3\nk=4\n");
    cli(mirror, "topic delete-records t --before-offset 3 --yes");
    commit(mirror, "g", "t", 4);
    pair.assert_refused("", "'t' partition 0 no longer has offsets 1 to 2");
    assert_eq!(records(source, "a"), ["0@0:k=0"]);

    let (rows, notices) = pair.roll_back("--allow-missing-records");
    assert_eq!(rows, "a\t0\t1\t1\nt\t0\t1\t2\n");
    assert!(notices.contains("offsets 1 to 2"), "{notices}");
    assert_eq!(records(source, "t"), ["0@0:k=0", "0@1:k=3", "0@2:k=4"]);
    assert_eq!(committed(source, "g"), 2);
    assert!(!cli(source, "group list").contains("rollback"));

    // Records that are already copied back may be deleted in both clusters.
    for broker in [source, mirror] {
        cli(broker, "topic delete-records t --all --yes");
    }
    produce(mirror, "t", "k=5\n");
    let expected = ("a\t0\t1\t0\nt\t0\t1\t1\n".to_owned(), String::new());
    assert_eq!(pair.roll_back(""), expected);
    assert_eq!(records(source, "t"), ["0@3:k=5"]);
}

#[test]
fn a_repartition_topic_may_lack_what_its_application_has_processed() {
    let (pair, topic) = (Pair::start(), "app-counts-repartition");
    produce(&pair.source, topic, "k=0\n");
    pair.promote();
    produce(&pair.mirror, topic, "k=1\nk=2\nk=3\n");
    let purge = format!("topic delete-records {topic} --before-offset 3 --yes");
    cli(&pair.mirror, &purge);
    commit(&pair.mirror, "other", topic, 3);
    commit(&pair.mirror, "app", topic, 2);
    pair.assert_refused("", "no longer has offsets 1 to 2");
    commit(&pair.mirror, "app", topic, 3);
    let (_, notices) = pair.roll_back("");
    assert!(notices.contains("Streams has processed them"), "{notices}");
    assert_eq!(records(&pair.source, topic), ["0@0:k=0", "0@1:k=3"]);
    assert_eq!(committed(&pair.source, "app"), 1);
}

#[test]
fn after_forced_promotion_only_later_keys_count_as_deleted() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    cli(source, "topic create t -c cleanup.policy=compact");
    produce(source, "t", "early=0\n");
    create(mirror, source, "");
    await_drained(mirror, "t");
    cli(mirror, "link pause l");
    cli(mirror, "link promote l --force --yes");
    produce(mirror, "t", "late=1\n");
    pair.roll_back("");
    produce(mirror, "t", "early=\nlate=\n");
    pair.compact_away("early");
    pair.compact_away("late");
    let (_, notices) = pair.roll_back("");
    assert!(notices.contains("keeps 1 key at the source"), "{notices}");
    assert_eq!(table(source), ["early=0", "filler=x"]);
}

#[test]
fn compacted_tombstone_deletes_its_key_but_retention_does_not() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    cli(source, "topic create t -c cleanup.policy=compact,delete");
    produce(source, "t", "expired=0\n");
    produce(source, "t", "gone=1\nkept=2\n");
    pair.promote();
    cli(mirror, "topic delete-records t --before-offset 1 --yes");
    produce(mirror, "t", "gone=\n");
    pair.compact_away("gone");
    let (_, notices) = pair.roll_back("");
    assert!(notices.contains("wrote 1 tombstone "), "{notices}");
    assert_eq!(table(source), ["expired=0", "filler=x", "kept=2"]);
    assert!(notices.contains("configs of topic 't' stay"), "{notices}");
    cli(
        mirror,
        "topic alter t --unset max.compaction.lag.ms --unset delete.retention.ms",
    );
    let expected = ("t\t0\t3\t0\n".to_owned(), String::new());
    assert_eq!(pair.roll_back(""), expected);
}

#[test]
fn runs_continue_after_compaction_until_another_producer_writes() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    let configs = "-c cleanup.policy=compact -c max.message.bytes=1000";
    cli(source, &format!("topic create t {configs}"));
    produce(source, "t", "k=0\n");
    pair.promote();
    produce(mirror, "t", "k=1\nj=1\n");
    assert_eq!(pair.roll_back("").0, "t\t0\t1\t2\n");
    produce(mirror, "t", "k=2\nj=\n");
    pair.compact_away("j=");
    pair.roll_back("");
    assert_eq!(table(source), ["filler=x", "k=2"]);

    // A record that the source refuses interrupts the run in the middle of a write.
    cli(mirror, "topic alter t --unset max.compaction.lag.ms");
    cli(mirror, "topic alter t --set max.message.bytes=9000");
    produce(mirror, "t", &format!("k=3\nlarge={}\n", "x".repeat(2000)));
    pair.assert_refused("", "MESSAGE_TOO_LARGE");
    assert_eq!(table(source), ["filler=x", "k=3"]);
    produce(mirror, "t", "k=4\nlarge=small\n");
    pair.compact_away("k=3");
    let (_, notices) = pair.roll_back("");
    assert!(notices.contains("may be copied twice"), "{notices}");
    assert_eq!(table(source), ["filler=x", "k=4", "large=small"]);

    // The copy of a later value would hide this one.
    produce(source, "t", "k=foreign\n");
    produce(mirror, "t", "k=5\n");
    pair.assert_refused("", "a producer has written to the source");
}

#[test]
fn an_interrupted_write_is_completed_without_duplicates() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    cli(source, "topic create t -c max.message.bytes=1000");
    pair.promote();
    cli(mirror, "topic alter t --set max.message.bytes=9000");
    produce(
        mirror,
        "t",
        &format!("a=0\nb=1\nc={}\nd=3\n", "x".repeat(2000)),
    );
    commit(mirror, "g", "t", 1);
    pair.assert_refused("", "MESSAGE_TOO_LARGE");
    cli(source, "topic alter t --set max.message.bytes=9000");
    assert_eq!(pair.roll_back("").0, "t\t0\t0\t2\n");
    assert_eq!(records(source, "t"), records(mirror, "t"));
    assert_eq!(committed(source, "g"), 1);
}

fn zstd(value: &[u8], level: Level) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::Zstd,
        level,
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp::NONE,
        key: None,
        value: Some(value),
        headers: &[],
    });
    let stored = builder.finish().unwrap();
    stored
        .assign(Offset::ZERO, LeaderEpoch::ZERO)
        .bytes()
        .clone()
}

/// The codec of each record of `t`.
fn codecs(broker: &Broker) -> Vec<Compression> {
    let mut response = broker.connect().fetch("t", 0, 0).unwrap();
    let mut bytes = response.responses[0].partitions[0].records.take().unwrap();
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let header = *StoredBatch::split_first(&mut bytes).unwrap().header();
        all.extend((0..header.record_count).map(|_| header.attributes.compression().unwrap()));
    }
    all
}

#[test]
fn batches_keep_their_codecs_and_fit_the_source_size_limit() {
    let (pair, mut rng) = (Pair::start(), SplitMix64(1));
    let words = (0..4000).map(|_| format!("word{} ", rng.below(100)));
    let text = words.collect::<String>().into_bytes();
    let tight = zstd(&text, Level::Exact(19));
    let limit = tight.len();
    assert!(zstd(&text, Level::Default).len() > limit);
    let create = format!("topic create t -c max.message.bytes={limit}");
    cli(&pair.source, &create);

    pair.promote();
    let mut batches = vec![batch(&[vec![b'x'; limit / 5]], None); 10];
    batches.extend([
        zstd(&vec![b'y'; limit * 10], Level::Default),
        batch(&[b"plain".to_vec()], None),
        tight,
    ]);
    for batch in batches {
        assert_eq!(pair.mirror.connect().produce("t", 0, batch).unwrap().0, 0);
    }

    assert_eq!(pair.roll_back("").0, "t\t0\t0\t13\n");
    assert_eq!(records(&pair.source, "t"), records(&pair.mirror, "t"));
    assert_eq!(codecs(&pair.source), codecs(&pair.mirror));
}

#[test]
fn a_forced_promotion_is_rolled_back_if_the_source_aborts_too() {
    let pair = Pair::start();
    let (source, mirror) = (&pair.source, &pair.mirror);
    let topics = ["aborted", "committed", "uncopied"];
    let mut producers = topics.map(|topic| {
        produce(source, topic, "k=0\n");
        let mut producer = Producer::new(source.connect(), topic, TXN_V2);
        assert_eq!(producer.init().unwrap(), 0);
        assert!(eventually(
            || producer.write(topic, 0, "open").unwrap().0 == 0
        ));
        producer
    });
    create(mirror, source, "");
    for topic in topics {
        await_drained(mirror, topic);
    }
    cli(mirror, "link pause l");
    cli(mirror, "link promote l --force --yes");
    for topic in topics {
        await_topic(mirror, topic, |of| of["state"] == "promoted");
        produce(mirror, topic, "k=3\n");
    }
    commit(mirror, "g", "aborted", 4);
    pair.assert_refused("", "has an open transaction at the source from offset 1");

    // This record gets the offset that the abort marker has on the mirror.
    produce(source, "uncopied", "k=2\n");
    for (producer, commits) in producers.iter_mut().zip([false, true, false]) {
        assert_eq!(producer.end(commits).unwrap(), 0);
    }
    for (topic, cause) in [
        ("committed", "has committed the transaction from offset 1"),
        (
            "uncopied",
            "its record at offset 2 is missing on this cluster",
        ),
    ] {
        // Markers follow the response to EndTxn.
        let line = format!("link rollback l --topic {topic}");
        assert!(
            eventually(|| cli_error(mirror, &line).contains(cause)),
            "{topic}"
        );
    }
    let line = ["link", "rollback", "l", "--topic", "aborted"];
    assert!(eventually(|| run(mirror, &line, b"").code == Some(0)));
    assert_eq!(records(source, "aborted"), ["0@0:k=0", "0@3:k=3"]);
    assert_eq!(committed(source, "g"), 4);
}

#[test]
fn a_source_topic_that_was_created_again_is_left_alone() {
    let pair = Pair::start();
    let (source, create) = (&pair.source, "topic create t -c cleanup.policy=compact");
    cli(source, create);
    produce(source, "t", "a=0\nb=1\n");
    pair.promote();
    produce(&pair.mirror, "t", "c=2\n");
    cli(source, "topic delete t --yes");
    cli(source, create);
    produce(source, "t", "x=0\n");
    pair.assert_refused("", "it ends at offset 1, before 2");
    produce(source, "t", "y=1\n");
    pair.assert_refused("", "it has another record at offset 1");
}
