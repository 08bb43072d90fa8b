//! Ordinary mistakes during a migration, each followed by what its message advises.

use super::cutover::committed;
use super::{await_drained, cli_error, commit, create, produce, records, status};
use crate::commands::{cli, run, run_ok, single_node};
use crate::harness::{Broker, eventually};

/// Returns the notices of a command that succeeds.
fn notices(broker: &Broker, line: &str) -> String {
    let output = run(broker, &Vec::from_iter(line.split(' ')), b"");
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    output.stderr
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn the_lines_of_a_plan_make_the_settings_equal() {
    let changed = [
        "log.retention.hours=-1",
        "num.partitions=6",
        "offsets.retention.minutes=86400",
        "transaction.max.timeout.ms=3600000",
    ];
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let source = Broker::start_with(data[0].path(), &changed);
    let mirror = Broker::start_with(data[1].path(), &[]);
    let plan = format!("link plan --source 127.0.0.1:{}", source.port);
    let advice = notices(&mirror, &plan);
    let mut lines = Vec::from_iter(advice.lines().skip(1));
    lines.sort_unstable();
    assert_eq!(lines, changed);

    mirror.kill();
    let mirror = Broker::start_with(data[1].path(), &lines);
    assert_eq!(cli(&mirror, &plan), "");
}

#[test]
fn a_group_with_two_positions_continues_where_the_user_chooses() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\nb=1\nc=2\nd=3\n");
    produce(&source, "unread", "a=4\n");
    for group in ["billing", "moved", "equal"] {
        commit(&source, group, "t", 1);
    }
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    await_drained(&mirror, "unread");
    assert!(eventually(|| ["billing", "moved"].iter().all(|group| {
        committed(&mirror, group).is_some_and(|it| it.0 == 1)
    })));
    assert_eq!(cli(&mirror, "consume t -g billing -n 3"), "1\n2\n3\n");
    commit(&mirror, "billing", "unread", 1);
    commit(&mirror, "equal", "t", 1);
    commit(&mirror, "moved", "t", 3);
    commit(&mirror, "trial", "t", 4);
    commit(&source, "billing", "t", 2);

    let refusal = cli_error(&mirror, "link promote l --wait");
    assert_has(
        &refusal,
        &[
            "has offset 4 here and offset 2 at the source",
            "has offset 1 here and no offset at the source; this cluster is ahead by 2",
            "--source-offsets 'billing'",
            "--keep-offsets 'moved'",
        ],
    );
    assert_eq!(refusal.matches("two positions").count(), 2, "{refusal}");
    assert!(!refusal.contains("--force"), "{refusal}");
    // A refused promotion changes no group.
    cli_error(&mirror, "link promote l --source-offsets moved");
    let both = "link promote l --source-offsets moved --keep-offsets moved";
    assert_has(&cli_error(&mirror, both), &["both name 'moved'"]);
    let misspelled = "link promote l --source-offsets bills --keep-offsets *";
    assert_has(&cli_error(&mirror, misspelled), &["no group 'bills'"]);

    cli(
        &mirror,
        "link promote l --wait --source-offsets * --keep-offsets moved",
    );
    assert_eq!(
        committed(&mirror, "billing"),
        Some((2, -1, "note".to_owned()))
    );
    assert_eq!(cli(&mirror, "consume t -g billing -n 2"), "2\n3\n");
    assert_eq!(
        cli(&mirror, "consume unread -g billing -n 1 --from-beginning"),
        "4\n"
    );
    assert_eq!(cli(&mirror, "consume t -g moved -n 1"), "3\n");
    assert_eq!(committed(&mirror, "trial").unwrap().0, 4);
}

#[test]
fn force_is_offered_only_when_the_source_does_not_respond() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    commit(&mirror, "tried", "t", 1);
    cli(&mirror, "link pause l");
    let refusal = cli_error(&mirror, "link promote l");
    assert!(
        refusal.contains("link resume l") && !refusal.contains("--force"),
        "{refusal}"
    );

    source.kill();
    cli(&mirror, "link resume l");
    assert_has(
        &cli_error(&mirror, "link promote l"),
        &["only if it is lost for good, --force"],
    );
    assert_has(
        &notices(&mirror, "link promote l --force --yes"),
        &["group 'tried' keeps the offsets"],
    );
}

#[test]
fn late_records_and_what_a_rollback_leaves_are_named_and_can_be_copied() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    commit(&source, "g", "t", 1);
    create(&mirror, &source, "");
    cli(&mirror, "link promote l --wait");
    assert_eq!(notices(&mirror, "link rollback l"), "");

    produce(&source, "t", "late=1\n");
    assert!(eventually(|| status(&mirror)
        .to_string()
        .contains("#late-producers")));
    let from = &status(&mirror)["topics"][0]["partitions"][0]["promoted_offset"];
    let late = cli(
        &source,
        &format!("consume t -p 0 --offset {from} --committed -o json"),
    );
    run_ok(
        &mirror,
        &["produce", "t", "-p", "0", "--json"],
        late.as_bytes(),
    );

    produce(&mirror, "t", "c=2\n");
    produce(&mirror, "new", "a=0\nb=\n");
    commit(&mirror, "g", "t", 0);
    cli(&mirror, "topic alter t --set retention.ms=-1");
    cli(&mirror, "quota set --user ann producer_byte_rate=4242");
    run_ok(&mirror, &["user", "set", "bob"], b"hunter2\n");
    assert_has(
        &notices(&mirror, "link rollback l"),
        &[
            "topic 'new' stays behind with 2 offsets",
            "configs of topic 't' stay behind: retention.ms=-1\n",
            "quotas of user ann stay behind",
            "SCRAM credentials of bob stay behind",
            "group 'g' keeps offset 1",
        ],
    );
    assert_eq!(records(&source, "t"), ["0@0:a=0", "0@1:late=1", "0@2:c=2"]);

    let print = "consume new --from-beginning --committed -o json";
    run_ok(
        &source,
        &["produce", "new", "--json"],
        cli(&mirror, print).as_bytes(),
    );
    assert_eq!(cli(&source, print), cli(&mirror, print));
}

#[test]
fn a_topic_that_was_written_in_both_clusters_can_be_merged() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    commit(&source, "g", "t", 1);
    create(&mirror, &source, "");
    cli(&mirror, "link promote l --wait");
    produce(&source, "t", "late=1\n");
    produce(&mirror, "t", "new=2\n");
    assert_has(
        &cli_error(&mirror, "link rollback l"),
        &["promotion at offset 1", "#late-producers"],
    );

    let new = cli(&mirror, "consume t -p 0 --offset 1 --committed -o json");
    run_ok(
        &source,
        &["produce", "t", "-p", "0", "--json"],
        new.as_bytes(),
    );
    assert_eq!(cli(&source, "consume t -g g -n 2"), "1\n2\n");
    assert_has(
        &notices(&mirror, "link delete l --yes"),
        &["partition 0 from offset 1"],
    );
}
