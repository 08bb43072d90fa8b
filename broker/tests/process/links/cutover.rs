//! A migration over a cluster link: plan, mirroring, promotion and rollback.

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::messages::OffsetFetchRequest;

use super::{
    await_drained, await_topic, cli_error, commit, create, produce, records, refresh_link, status,
};
use crate::commands::{cli, run, run_ok, single_node};
use crate::harness::{Broker, batch, eventually};
use crate::transactions::producer::{Producer, TXN_V2};

const SHARED_PRODUCER: Option<ProducerStamp> = Some(ProducerStamp {
    id: ProducerId(5_000),
    epoch: ProducerEpoch(0),
    base_sequence: 0,
});

/// The offset, leader epoch and metadata that a group has committed for its one partition.
pub(super) fn committed(broker: &Broker, group: &str) -> Option<(i64, i32, String)> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        ..OffsetFetchRequest::default()
    };
    let found = broker
        .connect()
        .call(&request, 7)
        .unwrap()
        .topics
        .pop()?
        .partitions
        .pop()?;
    Some((
        found.committed_offset,
        found.committed_leader_epoch,
        found.metadata?.into(),
    ))
}

fn transact(producer: &mut Producer, value: &str, commits: Option<bool>) {
    assert!(eventually(|| producer.write("t", 0, value).unwrap().0 == 0));
    if let Some(commits) = commits {
        assert_eq!(producer.end(commits).unwrap(), 0);
    }
}

fn transactional(broker: &Broker) -> Producer {
    let mut producer = Producer::new(broker.connect(), "id", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    producer
}

#[test]
fn offsets_groups_and_transactions_move_and_come_back() {
    let ((source, _source_data), (mirror, data)) = (single_node(), single_node());
    cli(&source, "topic create t expired -c retention.ms=-1");
    produce(&source, "t", "a=0\nb=1\nc=2\n");
    produce(&source, "expired", "a=0\nb=1\n");
    cli(&source, "topic delete-records t --before-offset 1 --yes");
    cli(&source, "topic delete-records expired --all --yes");
    assert_eq!(
        source
            .connect()
            .produce("t", 0, batch(&[b"3".to_vec()], SHARED_PRODUCER))
            .unwrap(),
        (0, 3)
    );
    let mut producer = transactional(&source);
    transact(&mut producer, "aborted", Some(false));
    transact(&mut producer, "open", None);
    commit(&source, "g", "t", 2);

    let plan = cli(
        &mirror,
        &format!("link plan --source 127.0.0.1:{}", source.port),
    );
    assert!(
        plan.contains("topic\tt\tworks\t1 partitions; 6 offsets; has open")
            && plan.contains("group\tg\tworks"),
        "{plan}"
    );
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    assert!(cli(&mirror, "topic describe t").contains("retention.ms"));
    assert!(cli_error(&mirror, "produce t -v early").contains("is a mirror of link 'l'"));
    let mut early = transactional(&mirror);
    assert_eq!(
        (
            early.add_partitions("t", &[0]).unwrap(),
            early.end(false).unwrap(),
            early.init().unwrap()
        ),
        (0, 0, 0)
    );
    assert!(cli_error(&mirror, "link delete l --yes").contains("are not promoted"));
    let unsafe_cutover = cli_error(&mirror, "link promote l");
    assert!(
        unsafe_cutover.contains("1 open transactions") && !unsafe_cutover.contains("--force"),
        "{unsafe_cutover}"
    );
    assert_eq!(producer.end(true).unwrap(), 0);
    commit(&source, "g", "t", 3);
    cli(&mirror, "link promote l --wait");
    assert_eq!(committed(&mirror, "g"), Some((3, -1, "note".to_owned())));
    assert_eq!(
        records(&mirror, "t"),
        ["0@1:b=1", "0@2:c=2", "0@3:=3", "0@6:=open"]
    );
    assert_eq!(cli(&mirror, "link verify l").matches("equal").count(), 2);

    mirror.kill();
    let mirror = Broker::start_with(data.path(), &["transaction.state.log.num.partitions=1"]);
    for _retry in 0..2 {
        assert_eq!(
            mirror
                .connect()
                .produce("t", 0, batch(&[b"8".to_vec()], SHARED_PRODUCER))
                .unwrap(),
            (0, 8)
        );
    }
    assert!(mirror.connect().init_producer_id().unwrap() > 5_000);
    produce(&mirror, "expired", "c=2\n");
    assert_eq!(records(&mirror, "expired"), ["0@2:c=2"]);
    let mut producer = transactional(&mirror);
    transact(&mut producer, "aborted", Some(false));
    transact(&mut producer, "11", Some(true));
    commit(&mirror, "g", "t", 11);
    assert_eq!(
        cli(&mirror, "link rollback l"),
        "expired\t0\t2\t1\nt\t0\t8\t2\n"
    );
    assert_eq!(
        cli(&mirror, "link rollback l"),
        "expired\t0\t2\t0\nt\t0\t8\t0\n"
    );
    assert_eq!(records(&source, "t")[4..], ["0@8:=8", "0@9:=11"]);
    assert_eq!(committed(&source, "g").unwrap().0, 9);
    produce(&source, "t", "late=1\n");
    assert!(cli_error(&mirror, "link rollback l").contains("has changed at the source"));
    cli(&mirror, "link delete l --yes");
    let kept = [
        "0@11:=11",
        "0@1:b=1",
        "0@2:c=2",
        "0@3:=3",
        "0@6:=open",
        "0@8:=8",
    ];
    assert_eq!(records(&mirror, "t"), kept);
}

#[test]
fn a_forced_promotion_aborts_open_transactions() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    transact(&mut transactional(&source), "open", None);
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    cli(&mirror, "link pause l");
    source.kill();
    assert!(cli_error(&mirror, "link promote l").contains("the link is paused"));
    let forced = run(&mirror, &["link", "promote", "l", "--force", "--yes"], b"");
    assert!(
        forced.stderr.contains("open transactions are aborted") && forced.code == Some(0),
        "{}",
        forced.stderr
    );
    produce(&mirror, "t", "b=3\n");
    assert_eq!(records(&mirror, "t"), ["0@0:a=0", "0@3:b=3"]);
}

#[test]
fn a_compacted_topic_keeps_its_gaps_and_follows_the_source() {
    let source_data = tempfile::tempdir().unwrap();
    let source = Broker::start_with(
        source_data.path(),
        &[
            "log.cleaner.backoff.ms=20",
            "offsets.topic.num.partitions=1",
        ],
    );
    let (mut mirror, data) = single_node();
    cli(
        &source,
        "topic create t -c cleanup.policy=compact -c max.compaction.lag.ms=50",
    );
    for lines in ["a=0\n", "a=1\nb=2\nc=3\n", "d=4\n", "b=5\nd=\n"] {
        produce(&source, "t", lines);
    }
    assert!(eventually(|| records(&source, "t").len() == 4));
    cli(&source, "topic alter t --unset max.compaction.lag.ms");
    create(&mirror, &source, "--exclude skip*");
    await_drained(&mirror, "t");
    let copied = records(&mirror, "t");
    assert_eq!(copied, records(&source, "t"));
    assert!(cli(&mirror, "link verify l").contains("\t3\t0\tequal"));

    // A link notices a local commit when it next has an offset to copy for that group.
    commit(&mirror, "moved", "t", 1);
    commit(&source, "moved", "t", 3);
    commit(&source, "g", "t", 5);
    cli(&source, "topic create new skipped");
    cli(&source, "topic add-partitions t --to 2 --yes");
    cli(&source, "topic alter t --set retention.bytes=12345 --yes");
    refresh_link(&mirror);
    await_drained(&mirror, "new");
    await_topic(&mirror, "t", |topic| {
        topic["partitions"][1]["end_offset"] == 0
    });
    assert!(cli(&mirror, "topic describe t").contains("12345"));
    assert!(!cli(&mirror, "topic list").contains("skipped"));
    assert!(
        cli_error(&mirror, "topic add-partitions t --to 3 --yes")
            .contains("add partitions at the source")
    );
    assert!(eventually(|| committed(&mirror, "g").is_some()
        && status(&mirror)
            .to_string()
            .contains("group 'moved' has joined or committed here")));
    assert_eq!(committed(&mirror, "moved").unwrap().0, 1);
    let early = mirror
        .connect()
        .produce("new", 0, batch(&[Vec::new()], None));
    assert_eq!(early.unwrap().0, ErrorCode::InvalidTopicException.code());

    run_ok(&mirror, &["user", "set", "bob"], b"hunter2\n");
    assert!(mirror.terminate().success());
    let exported = cli(
        &mirror,
        &format!("export t --partition 0 --data {}", data.path().display()),
    );
    assert_eq!(exported.lines().count(), copied.len());
    let data = data.path().to_str().unwrap();
    let export = ["export", "__cluster_metadata", "-p", "0", "--data", data];
    let refused = run(&mirror, &export, b"");
    assert!(refused.stdout.is_empty() && refused.stderr.contains("holds credentials"));
    let dump = format!("debug log {data}/__cluster_metadata-0 --records");
    assert!(cli(&mirror, &dump).contains("ScramSet { user: \"bob\""));
}

#[test]
fn source_group_rewinds_and_deletions_are_mirrored_after_a_restart() {
    let ((source, _source_data), (mirror, data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\nb=1\nc=2\nd=3\n");
    let groups = ["deleted", "moved", "recreated", "rewound"];
    groups
        .iter()
        .for_each(|group| commit(&source, group, "t", 3));
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    let offsets = |mirror: &Broker| groups.map(|group| committed(mirror, group).map(|of| of.0));
    assert!(eventually(|| offsets(&mirror) == [Some(3); 4]));
    // Like Flink, this commits without joining and without an epoch.
    cli(
        &mirror,
        "group reset-offsets moved --topic t --to-offset 4 --execute",
    );

    mirror.kill();
    cli(&source, "group delete deleted recreated --yes");
    groups[1..]
        .iter()
        .for_each(|group| commit(&source, group, "t", 1));
    let mirror = Broker::start_with(data.path(), &["transaction.state.log.num.partitions=1"]);
    await_drained(&mirror, "t");
    assert!(eventually(|| committed(&mirror, "moved").is_some()));
    let mut producer = transactional(&source);
    transact(&mut producer, "open", None);
    assert!(cli_error(&mirror, "link promote l").contains("not safe"));
    assert_eq!(offsets(&mirror)[0], Some(3));
    assert_eq!(producer.end(true).unwrap(), 0);
    assert!(eventually(|| records(&mirror, "t").len() == 5));
    let promoted = run(
        &mirror,
        &["link", "promote", "l", "--wait", "--keep-offsets", "moved"],
        b"",
    );
    assert!(
        promoted
            .stderr
            .contains("group 'deleted', so they are deleted"),
        "{}",
        promoted.stderr
    );
    assert_eq!(promoted.code, Some(0), "{}", promoted.stderr);
    assert_eq!(offsets(&mirror), [None, Some(4), Some(1), Some(1)]);
    assert_eq!(committed(&mirror, "rewound").unwrap().1, -1);
    assert_eq!(
        promoted
            .stderr
            .matches("has joined or committed here")
            .count(),
        1,
        "{}",
        promoted.stderr
    );
}
