//! When a source topic diverges from its mirror, the link stops that topic and no other.

use std::process::Command;

use super::{
    await_cause, await_drained, cli_error, create, produce, records, refresh_link, status,
};
use crate::commands::{cli, single_node};
use crate::harness::{Broker, eventually};

#[test]
fn a_truncated_or_recreated_topic_fails_and_keeps_its_records() {
    let ((mut source, source_data), (mirror, _data)) = (single_node(), single_node());
    let topics = ["intact", "recreated", "regrown", "truncated"];
    for topic in topics {
        produce(&source, topic, "a=0\n");
    }
    assert!(source.terminate().success());
    let (backup, port) = (tempfile::tempdir().unwrap(), source.port);
    let copied = Command::new("cp")
        .arg("-aT")
        .args([source_data.path(), backup.path()])
        .status();
    assert!(copied.unwrap().success());
    let source = Broker::start_on(source_data.path(), port, &[]).unwrap();
    for topic in &topics[2..] {
        produce(&source, topic, "b=1\nc=2\n");
    }
    create(&mirror, &source, "");
    topics
        .iter()
        .for_each(|topic| await_drained(&mirror, topic));

    cli(&mirror, "link pause l");
    source.kill();
    let source = Broker::start_on(backup.path(), port, &[]).unwrap();
    cli(&source, "topic delete recreated --yes");
    for topic in &topics[..3] {
        produce(&source, topic, "x=1\ny=2\nz=3\n");
    }
    cli(&mirror, "link resume l");
    await_cause(&mirror, "recreated", "failed", "deleted and created again");
    await_cause(&mirror, "regrown", "failed", "other records at offset 2");
    await_cause(&mirror, "truncated", "failed", "no longer has offset 2");
    await_drained(&mirror, "intact");
    assert_eq!(
        topics.map(|topic| records(&mirror, topic).len()),
        [4, 1, 3, 3]
    );
    assert!(cli_error(&mirror, "link promote l").contains("topic 'truncated' has failed"));
    assert!(cli_error(&mirror, "link verify l --topic regrown").contains("1 partitions differ"));
    assert!(cli_error(&mirror, "link verify l --topic truncated").contains("1 partitions differ"));
    cli_error(&mirror, "topic delete-records intact --all --yes");
    assert_eq!(records(&mirror, "intact").len(), 4);
    #[cfg(feature = "http-api")]
    for (family, labels, value) in [
        ("partitions", r#"truncated",state="failed"#, 1),
        ("partitions", r#"intact",state="mirroring"#, 1),
        ("partitions", r#"intact",state="failed"#, 0),
        ("lag_records", "intact", 0),
        ("lag_bytes", "intact", 0),
        ("copied_records_total", "intact", 4),
        ("errors_total", "truncated", 1),
    ] {
        let page = crate::http::get(&mirror, "/metrics").body;
        let line = format!("thalweg_link_{family}{{link=\"l\",topic=\"{labels}\"}} {value}\n");
        assert!(page.contains(&line), "{line}{page}");
    }

    cli(&mirror, "topic delete regrown --yes");
    refresh_link(&mirror);
    await_drained(&mirror, "regrown");
    assert_eq!(records(&mirror, "regrown"), records(&source, "regrown"));
    cli(&mirror, "link delete l --delete-topics --yes");
    assert_eq!(cli(&mirror, "topic list"), "");
}

#[test]
fn a_link_is_refused_where_it_would_overwrite_a_topic() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    produce(&mirror, "t", "b=0\n");
    for (command, port, reason) in [
        ("plan", source.port, "cannot be mirrored"),
        ("create l", source.port, "already has the topic 't'"),
        ("create l", mirror.port, "has this cluster's id"),
    ] {
        let error = cli_error(
            &mirror,
            &format!("link {command} --source 127.0.0.1:{port}"),
        );
        assert!(error.contains(reason), "{error}");
    }
    assert!(cli_error(&mirror, "link status l").contains("link 'l' does not exist"));
}

#[test]
fn a_pattern_that_selects_nothing_is_reported() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\n");
    let options = "--topic t* --topic t.* --group .*";
    let plan = format!("link plan --source 127.0.0.1:{} {options}", source.port);
    let warns = |text: String| {
        assert!(!text.contains("'t*'"), "{text}");
        text.contains("no topic at the source matches 't.*'")
            && text.contains("no group at the source matches '.*'")
    };
    assert!(warns(cli(&mirror, &plan)));
    create(&mirror, &source, options);
    assert!(eventually(|| warns(status(&mirror).to_string())));
}

#[test]
fn offsets_deleted_at_the_source_before_mirroring_are_reported() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    produce(&source, "t", "a=0\nb=1\nc=2\n");
    cli(&source, "topic delete-records t --before-offset 2 --yes");
    create(&mirror, &source, "");
    await_drained(&mirror, "t");
    assert!(!status(&mirror)["notices"].to_string().contains("lacks"));

    cli(&mirror, "link pause l");
    status(&mirror);
    produce(&source, "t", &"d=3\n".repeat(5));
    cli(&source, "topic delete-records t --before-offset 7 --yes");
    cli(&mirror, "link resume l");
    await_drained(&mirror, "t");
    assert_eq!(records(&mirror, "t"), ["0@7:d=3"]);
    let notices = status(&mirror)["notices"].to_string();
    assert!(notices.contains("topic 't' lacks 4 offsets"), "{notices}");
    assert!(eventually(|| mirror
        .log()
        .contains("deleted 4 offsets from 3 on")));
}
