//! Change events as Debezium itself writes them, and records that a job is told to tolerate.

use std::collections::BTreeMap;

use thalweg_model::batch::NewRecord;

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record, text};
use crate::harness::{Workspace, wait_until};

/// Writes changes of the row with the id 1. Each is an operation, the old row and the new one.
fn send(broker: &Broker, topic: &str, changes: &[(&str, &str, &str)]) {
    let source = r#"{"version":"2.7.0.Final","connector":"postgresql","table":"t"}"#;
    let envelope = |(op, before, after): &(&str, &str, &str)| {
        format!(r#"{{"before":{before},"after":{after},"source":{source},"op":"{op}"}}"#)
    };
    let values: Vec<_> = changes.iter().map(envelope).collect();
    let records = values.iter().map(|value| NewRecord {
        key: Some(br#"{"id":1}"#),
        ..record(value)
    });
    broker.send(batches(topic, 0, records));
}

fn sum(broker: &Broker, topic: &str, key: &str) -> Workspace {
    let columns = format!("id INT {key}, m INT, v INT");
    let table = broker.table(topic, &columns, &format!("{EARLIEST}{BOUNDED}"));
    let table = table.replace("'json'", "'debezium-json'");
    Workspace::new(&format!(
        "{table} SELECT m, SUM(v) FROM {topic} GROUP BY m;"
    ))
}

#[test]
fn a_table_without_a_key_stops_at_an_old_row_that_has_only_its_key() {
    let broker = Broker::start();
    let (row, empty) = (r#"{"id":1,"m":1,"v":10}"#, r#"{"id":1,"m":0,"v":null}"#);
    broker.create("partial", 1);
    send(
        &broker,
        "partial",
        &[("c", "null", row), ("d", empty, "null")],
    );
    sum(&broker, "partial", "")
        .run()
        .fails_with("offset 1: the old row has only its key");

    let output = sum(&broker, "partial", "PRIMARY KEY NOT ENFORCED")
        .run()
        .succeeds();
    assert_eq!(output, "+I[1, 10]\n-D[1, 10]\n");

    broker.create("whole", 1);
    send(
        &broker,
        "whole",
        &[("c", "null", row), ("u", row, empty), ("d", empty, "null")],
    );
    let output = sum(&broker, "whole", "").run().succeeds();
    assert_eq!(output, "+I[1, 10]\n-D[1, 10]\n+I[0, null]\n-D[0, null]\n");
}

#[test]
fn an_old_row_is_whole_if_it_is_of_an_update_or_has_a_column_that_is_not_declared() {
    let broker = Broker::start();
    let (empty, named) = (
        r#"{"id":1,"m":0,"v":0}"#,
        r#"{"id":1,"m":0,"v":0,"name":"a"}"#,
    );
    let row = r#"{"id":1,"m":1,"v":10}"#;
    for (topic, change, end) in [
        ("updated", ("u", empty, row), "+I[1, 10]\n"),
        ("deleted", ("d", named, "null"), ""),
    ] {
        broker.create(topic, 1);
        send(&broker, topic, &[("c", "null", change.1), change]);
        assert_eq!(
            sum(&broker, topic, "").run().succeeds(),
            format!("+I[0, 0]\n-D[0, 0]\n{end}")
        );
    }
}

/// Writes events to the topic `t`. Each has a table, an operation and an id, which is also the value
/// of its row. An empty operation makes a tombstone.
fn send_events(broker: &Broker, events: &[(&str, &str, u8)]) {
    broker.create("t", 1);
    for (table, op, id) in events {
        let side = if *op == "d" { "before" } else { "after" };
        let row = (*op != "t").then(|| serde_json::json!({"id": id, "m": 1, "v": id}));
        let value =
            serde_json::json!({side: row, "source": {"db": "shop", "table": table}, "op": op})
                .to_string();
        let key = format!(r#"{{"id":{id}}}"#);
        let event = NewRecord {
            key: Some(key.as_bytes()),
            value: (!op.is_empty()).then_some(value.as_bytes()),
            ..record("")
        };
        broker.send(batches("t", 0, [event]));
    }
}

/// A job that writes the sum of `t` to the topic `total`, and would skip any bad record.
fn total(broker: &Broker, options: &str) -> Workspace {
    let options = format!(
        ", 'scan.dead-letter-topic' = 'dead', 'value.debezium-json.ignore-parse-errors' = 'true'{options}"
    );
    let source = broker
        .table(
            "t",
            "id INT PRIMARY KEY NOT ENFORCED, m INT, v INT",
            &options,
        )
        .replace("'json'", "'debezium-json'");
    let sink = broker.upsert_table("total", "k INT, v INT", "");
    Workspace::new(&format!(
        "{source}{sink} INSERT INTO total SELECT m, SUM(v) FROM t GROUP BY m"
    ))
}

#[track_caller]
fn reaches(broker: &Broker, workspace: &Workspace, flags: &str, sum: u8) {
    let mut job = workspace.flow(&format!("run job.sql{flags}"));
    wait_until("the sum is right", || {
        assert!(job.is_running());
        broker.values("total").last() == Some(&format!(r#"{{"k":1,"v":{sum}}}"#))
    });
    job.stops();
}

#[test]
fn a_tombstone_deletes_its_row_unless_it_follows_the_deletion() {
    let broker = Broker::start();
    send_events(
        &broker,
        &[
            ("t", "c", 1),
            ("t", "c", 2),
            ("t", "d", 1),
            ("t", "", 1),
            ("t", "", 2),
        ],
    );
    let table = broker.table(
        "t",
        "id INT PRIMARY KEY NOT ENFORCED, v INT",
        &[EARLIEST, BOUNDED].concat(),
    );
    let script = table.replace("'json'", "'debezium-json'") + "SELECT id FROM t";
    assert_eq!(
        Workspace::new(&script).run().succeeds(),
        "+I[1]\n+I[2]\n-D[1]\n-D[2]\n"
    );

    let job = total(&broker, EARLIEST);
    send_events(&broker, &[("t", "c", 4), ("t", "c", 8)]);
    reaches(&broker, &job, "", 12);
    send_events(&broker, &[("t", "", 8)]);
    reaches(&broker, &job, "", 4);
}

#[test]
fn a_second_table_stops_a_job_until_one_is_chosen_but_a_shard_does_not() {
    let broker = Broker::start();
    send_events(&broker, &[("orders_1", "c", 1), ("orders_2", "c", 2)]);
    let job = total(&broker, EARLIEST);
    reaches(&broker, &job, "", 3);
    send_events(
        &broker,
        &[
            ("users", "c", 77),
            ("users", "d", 1),
            ("users", "", 1),
            ("users", "t", 0),
        ],
    );
    job.run()
        .fails_with("has changes of shop.orders_1 and of shop.users");

    send_events(&broker, &[("orders_1", "c", 4)]);
    let options = format!("{EARLIEST}, 'value.debezium-json.table.include' = 'orders_.'");
    reaches(&broker, &total(&broker, &options), "", 7);

    for (table, key) in [("users", br#"{"id":1}"#), ("orders_1", br#"{"id":4}"#)] {
        let names = format!(r#"{{"db":"shop","table":"{table}"}}"#);
        let headers = [(&b"thalweg.source"[..], Some(names.as_bytes()))];
        broker.send(batches(
            "t",
            0,
            [NewRecord {
                key: Some(key),
                value: None,
                headers: &headers,
                ..record("")
            }],
        ));
    }
    reaches(&broker, &total(&broker, &options), "", 3);
}

#[test]
fn a_truncate_deletes_the_rows_while_the_topic_has_them_and_is_never_skipped() {
    let broker = Broker::start();
    let job = total(&broker, EARLIEST);
    send_events(
        &broker,
        &[
            ("t", "c", 1),
            ("t", "c", 2),
            ("t", "d", 1),
            ("t", "t", 0),
            ("t", "c", 4),
        ],
    );
    reaches(&broker, &job, "", 4);
    send_events(&broker, &[("t", "t", 0), ("t", "r", 8)]);
    let keyless = sum(&broker, "t", "").run().succeeds();
    assert!(
        keyless.ends_with("-D[1, 2]\n+I[1, 4]\n-D[1, 4]\n+I[1, 8]\n"),
        "{keyless}"
    );
    if cfg!(feature = "query") {
        let mut query = job.command(&format!("sql -b {} -o csv -e", broker.address));
        assert_eq!(
            crate::harness::Process::spawn(query.arg("SELECT v FROM t")).succeeds(),
            "v\n8\n"
        );
    }
    // A copy stores no keys, so it can find its rows only in the topic.
    let copy = |options: &str, flags: &str| {
        let source = broker.table("t", "id INT PRIMARY KEY NOT ENFORCED, v INT", options);
        let script = source.replace("'json'", "'debezium-json'")
            + &broker.upsert_table("copied", "k INT, v INT", "")
            + "INSERT INTO copied SELECT id, v FROM t";
        job.write("copy.sql", script);
        job.flow(&format!("run copy.sql {flags}"))
    };
    let copies_only = |mut process: crate::harness::Process, id: u8| {
        wait_until("the copy has one row", || {
            assert!(process.is_running());
            let changes = broker.read("copied", |it| (text(it.key), it.value.is_some()));
            let rows = BTreeMap::from_iter(changes).into_iter().filter(|it| it.1);
            rows.map(|it| it.0).eq([format!(r#"{{"k":{id}}}"#)])
        });
        process.stops();
    };
    copies_only(copy(EARLIEST, ""), 8);
    broker.admin("topic delete-records t --partition 0 --before-offset 2 --yes");
    reaches(&broker, &job, "", 8);

    send_events(&broker, &[("t", "t", 0), ("t", "r", 16)]);
    broker.admin("topic delete-records t --partition 0 --before-offset 7 --yes");
    let offsets = "'scan.startup.specific-offsets' = 'partition:0,offset:8'";
    reaches(&broker, &job, "", 16);
    copy(EARLIEST, "").fails_with(offsets);
    let options = format!(", 'scan.startup.mode' = 'specific-offsets', {offsets}");
    copies_only(copy(&options, "--reset --allow-inexact"), 16);
}

#[test]
fn a_used_column_that_our_source_removes_stops_the_job_until_it_is_edited() {
    let broker = Broker::start();
    let (row, source) = (
        r#"{"id":1,"m":1,"v":5}"#,
        r#""source":{"table":"t","has_plain_values":true}"#,
    );
    broker.produce("t", &[&format!(r#"{{"after":{row},{source},"op":"c"}}"#)]);
    let job = total(&broker, EARLIEST);
    reaches(&broker, &job, "", 5);
    broker.produce(
        "t",
        &[
            &format!(r#"{{"before":{row},"after":{{"id":1,"m":1,"w":5}},{source},"op":"u"}}"#),
            &format!(r#"{{"after":{{"id":2,"m":1,"w":2}},{source},"op":"c"}}"#),
        ],
    );
    job.run().fails_with("column `v` was dropped or renamed");

    let script = std::fs::read_to_string(job.path("job.sql")).unwrap();
    job.write(
        "job.sql",
        script
            .replace("m INT, v INT", "m INT, w INT")
            .replace("SUM(v)", "SUM(w)"),
    );
    reaches(&broker, &job, "", 7);
}

#[test]
fn a_column_that_changes_lack_is_named() {
    let broker = Broker::start();
    broker.create("renamed", 1);
    send(
        &broker,
        "renamed",
        &[("c", "null", r#"{"id":1,"m":1,"value":10}"#)],
    );
    let workspace = sum(&broker, "renamed", "");
    let mut job = workspace.run();
    assert_eq!(job.exit_code(), Some(0));
    let log = job.stderr();
    assert!(
        log.contains("partition 0 offset 0: field `v`: the change lacks"),
        "{log}"
    );
}

#[test]
fn what_ignore_parse_errors_drops_is_counted() {
    let broker = Broker::start();
    broker.create("loose", 1);
    broker.produce("loose", &[r#"{"n":1}"#, "{", r#"{"n":"x"}"#, "[1"]);
    let options = format!("{EARLIEST}{BOUNDED}, 'value.json.ignore-parse-errors' = 'true'");
    let workspace =
        Workspace::new(&(broker.table("loose", "n INT", &options) + "SELECT n FROM loose;"));
    let mut job = workspace.run();
    assert_eq!(job.exit_code(), Some(0));
    assert_eq!(job.stdout(), "+I[1]\n+I[null]\n");

    let log = job.stderr();
    assert!(
        log.contains("skipped topic 'loose' partition 0 offset 1: malformed JSON"),
        "{log}"
    );
    assert!(
        log.contains("read NULL in topic 'loose' partition 0 offset 2"),
        "{log}"
    );
    assert!(log.lines().last().unwrap().contains("2 skipped"), "{log}");
}

/// Without materialization, Flink too deletes a key that another row still has.
#[test]
fn mini_batches_keep_the_changes_of_a_sink_with_another_key() {
    let broker = Broker::start();
    broker.produce("t", &[r#"{"g":7}"#, r#"{"g":8}"#, r#"{"g":7}"#]);
    for (setting, deletion) in [("AUTO", None), ("NONE", Some("null"))] {
        let sink = format!("counts_{setting}");
        let tables = broker.table("t", "g INT", &[EARLIEST, BOUNDED].concat())
            + &broker.upsert_table(&sink, "k BIGINT, g INT", "");
        let script = format!(
            "SET 'table.exec.mini-batch.enabled' = 'true';
            SET 'table.exec.sink.upsert-materialize' = '{setting}';
            {tables} INSERT INTO {sink} SELECT COUNT(*), g FROM t GROUP BY g"
        );
        Workspace::new(&script)
            .flow(&format!("run job.sql --name {sink}"))
            .succeeds();

        let mut expected = vec![r#"{"k":1,"g":7}"#, r#"{"k":1,"g":8}"#];
        expected.extend(deletion.into_iter().chain([r#"{"k":2,"g":7}"#]));
        assert_eq!(broker.values(&sink), expected);
    }
}
