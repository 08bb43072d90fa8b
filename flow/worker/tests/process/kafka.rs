//! The options of the Kafka connectors.

use thalweg_client::TopicPartition;
use thalweg_model::Timestamp;
use thalweg_model::batch::{NewRecord, Record};

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record, text, thalweg};
use crate::harness::{Process, Workspace, wait_until};

const VALUES: [&str; 3] = [r#"{"v":0}"#, r#"{"v":1}"#, r#"{"v":2}"#];
const COPY: &str = "INSERT INTO dst SELECT * FROM src;\n";

fn bounded_copy(from: &Broker, to: &Broker, options: &str) -> String {
    from.table("src", "v BIGINT", &format!("{EARLIEST}{BOUNDED}{options}"))
        + &to.table("dst", "v BIGINT", "")
        + COPY
}

fn headers(record: Record<'_>) -> Vec<String> {
    record
        .headers
        .map(|header| format!("{}={}", text(Some(header.key)), text(header.value)))
        .collect()
}

#[test]
fn a_bounded_job_resumes_until_it_is_reset() {
    let broker = Broker::start();
    let workspace = Workspace::new(&bounded_copy(&broker, &broker, ""));
    workspace.run().fails_with("topic 'src' does not exist");
    for value in VALUES {
        broker.produce("src", &[value]);
        workspace.run().succeeds();
    }
    assert_eq!(broker.values("dst"), VALUES);
    workspace.flow("run job.sql --reset").succeeds();
    assert_eq!(broker.values("dst"), VALUES.repeat(2));
}

#[test]
fn startup_and_bounded_modes_select_offsets() {
    let broker = Broker::start();
    broker.create("src", 1);
    broker.send(batches(
        "src",
        0,
        (1..).zip(VALUES).map(|(second, value)| NewRecord {
            timestamp: Timestamp(second * 1000),
            ..record(value)
        }),
    ));
    broker
        .runtime
        .block_on(
            broker
                .client
                .commit_offsets("old", &[(TopicPartition::new("src", 0), 2)].into()),
        )
        .unwrap();
    let query = |options: String| {
        Workspace::new(&(broker.table("src", "v BIGINT", &options) + "SELECT * FROM src;\n"))
    };
    for (options, expected) in [
        (
            format!("{BOUNDED}, 'scan.startup.mode' = 'latest-offset'"),
            "",
        ),
        (
            format!("{BOUNDED}, 'properties.group.id' = 'old'"),
            "+I[2]\n",
        ),
        (
            format!(
                "{BOUNDED}, 'properties.group.id' = 'new', 'properties.auto.offset.reset' = 'earliest'"
            ),
            "+I[0]\n+I[1]\n+I[2]\n",
        ),
        (
            format!(
                "{BOUNDED}, 'scan.startup.mode' = 'timestamp', 'scan.startup.timestamp-millis' = '1500'"
            ),
            "+I[1]\n+I[2]\n",
        ),
        (
            format!(
                "{BOUNDED}, 'scan.startup.mode' = 'specific-offsets', 'scan.startup.specific-offsets' = 'partition:0,offset:2'"
            ),
            "+I[2]\n",
        ),
        (
            format!(
                "{EARLIEST}, 'scan.bounded.mode' = 'timestamp', 'scan.bounded.timestamp-millis' = '2000'"
            ),
            "+I[0]\n",
        ),
    ] {
        assert_eq!(
            query(options.clone()).run().succeeds(),
            expected,
            "{options}"
        );
    }
    query(", 'properties.group.id' = 'new'".to_owned())
        .run()
        .fails_with("group 'new' has no committed offset");
}

#[test]
fn a_bad_record_stops_the_job_unless_there_is_a_dead_letter_topic() {
    let broker = Broker::start();
    broker.produce("src", &[VALUES[0], r#"{"v":"many"}"#, VALUES[1]]);
    Workspace::new(&bounded_copy(&broker, &broker, ""))
        .run()
        .fails_with("topic 'src' partition 0 offset 1: ");
    Workspace::new(&bounded_copy(
        &broker,
        &broker,
        ", 'scan.dead-letter-topic' = 'bad'",
    ))
    .run()
    .succeeds();
    assert_eq!(broker.values("dst"), VALUES[..2]);
    assert_eq!(broker.values("bad"), [r#"{"v":"many"}"#]);
    assert_eq!(
        broker.read("bad", headers)[0][1..],
        ["flow.topic=src", "flow.partition=0", "flow.offset=1"]
    );
}

#[test]
fn keys_headers_and_timestamps_are_columns() {
    let broker = Broker::start();
    broker.create("src", 1);
    broker.create("dst", 1);
    broker.send(batches(
        "src",
        0,
        [NewRecord {
            key: Some(br#"{"v":7}"#),
            headers: &[(b"trace", Some(b"abc"))],
            ..record(VALUES[1])
        }],
    ));
    let columns = "ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', key_v BIGINT, v BIGINT, h MAP<STRING,BYTES> METADATA FROM 'headers', o BIGINT";
    let keyed = ", 'key.format' = 'json', 'key.fields' = 'key_v', 'key.fields-prefix' = 'key_', 'value.fields-include' = 'EXCEPT_KEY'";
    let source = broker.table(
        "src",
        &format!("{columns} METADATA FROM 'offset' VIRTUAL"),
        &format!("{keyed}{EARLIEST}{BOUNDED}"),
    );
    Workspace::new(
        &(source
            + &broker.table(
                "dst",
                columns,
                &format!("{keyed}, 'properties.compression.type' = 'zstd'"),
            )
            + COPY),
    )
    .run()
    .succeeds();
    let written = broker.read("dst", |record| {
        format!(
            "{} {} {} {:?}",
            record.timestamp.0,
            text(record.key),
            text(record.value),
            headers(record)
        )
    });
    assert_eq!(
        written,
        [r#"1700000000000 {"v":7} {"v":1,"o":0} ["trace=abc"]"#]
    );
}

#[test]
fn upsert_tables_carry_tombstones() {
    let broker = Broker::start();
    broker.create("src", 1);
    let insert = NewRecord {
        key: Some(br#"{"k":"a"}"#),
        ..record(r#"{"v":1,"k":"a"}"#)
    };
    broker.send(batches(
        "src",
        0,
        [
            insert,
            NewRecord {
                value: None,
                ..insert
            },
        ],
    ));
    let columns = "v BIGINT, k STRING";
    Workspace::new(
        &(broker.upsert_table("src", columns, BOUNDED)
            + &broker.upsert_table("dst", columns, "")
            + COPY),
    )
    .run()
    .succeeds();
    let read = |topic| broker.read(topic, |record| (text(record.key), text(record.value)));
    assert_eq!(read("dst"), read("src"));
}

#[test]
fn a_deletion_that_finds_no_state_under_a_time_to_live_is_reported() {
    let broker = Broker::start();
    broker.create("src", 1);
    let tombstone = NewRecord {
        key: Some(br#"{"k":"a"}"#),
        value: None,
        ..record("")
    };
    broker.send(batches("src", 0, [tombstone]));

    let source = broker.upsert_table("src", "v BIGINT, k STRING", "");
    let workspace = Workspace::new(&format!(
        "SET 'table.exec.state.ttl' = '1 h'; {source} SELECT SUM(v) FROM src;"
    ));
    let job = workspace.run();
    wait_until("the job warns", || {
        job.stderr().contains("not in the state of its Normalize")
    });
}

#[test]
fn topics_that_appear_later_are_read_from_their_start() {
    let broker = Broker::start();
    broker.produce("src-a", &VALUES[..1]);
    let source = broker.table(
        "src",
        "v BIGINT",
        &format!("{EARLIEST}, 'scan.topic-partition-discovery.interval' = '100 ms'"),
    );
    let workspace = Workspace::new(
        &(source.replace("'topic' = 'src'", "'topic-pattern' = 'src-.*'") + "SELECT * FROM src;\n"),
    );
    let job = workspace.run();
    wait_until("the first topic is read", || job.stdout() == "+I[0]\n");
    broker.produce("src-b", &VALUES[1..]);
    wait_until("the second topic is read", || {
        job.stdout() == "+I[0]\n+I[1]\n+I[2]\n"
    });
}

#[test]
fn deleted_input_is_never_skipped_silently() {
    let broker = Broker::start();
    broker.produce("src", &VALUES[..1]);
    let workspace = Workspace::new(&bounded_copy(&broker, &broker, ""));
    workspace.run().succeeds();
    broker.produce("src", &VALUES[1..]);
    Process::spawn(thalweg().args([
        "-b",
        &broker.address,
        "topic",
        "delete-records",
        "src",
        "--partition",
        "0",
        "--before-offset",
        "2",
        "--yes",
    ]))
    .succeeds();
    workspace
        .run()
        .fails_with("offset 1 of topic 'src' partition 0 is out of range");
    Workspace::new(&bounded_copy(
        &broker,
        &broker,
        ", 'properties.auto.offset.reset' = 'earliest'",
    ))
    .run()
    .succeeds();
    assert_eq!(broker.values("dst"), [VALUES[0], VALUES[2]]);

    broker
        .runtime
        .block_on(broker.client.delete_topic("src"))
        .unwrap();
    wait_until("the topic is gone", || {
        broker
            .runtime
            .block_on(broker.client.find_topic("src"))
            .unwrap()
            .is_none()
    });
    broker.produce("src", &VALUES);
    workspace.run().fails_with("deleted and created again");
}

#[test]
fn a_job_reads_one_cluster_with_sasl_and_writes_another() {
    let (from, to) = (Broker::start(), Broker::start());
    from.produce("src", &VALUES);
    let sasl = r#", 'properties.security.protocol' = 'SASL_PLAINTEXT', 'properties.sasl.mechanism' = 'PLAIN',
        'properties.sasl.jaas.config' = 'org.apache.flink.kafka.shaded.org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";'"#;
    let script = bounded_copy(&from, &to, sasl).replace(&from.address, &from.sasl_address);
    Workspace::new(&script.replace("secret", "wrong"))
        .run()
        .fails_with("SASL_AUTHENTICATION_FAILED");
    Workspace::new(&script).run().succeeds();
    assert_eq!(to.values("dst"), VALUES);
    assert_eq!(from.committed("thalweg-flow-job"), 3);

    // With its state in the source's cluster, the sink is outside the transaction.
    Workspace::new(&script)
        .flow(&format!("run job.sql -b {}", from.sasl_address))
        .succeeds();
    assert_eq!(to.values("dst"), VALUES.repeat(2));
}

#[test]
fn a_tombstone_without_an_event_time_deletes_the_latest_version_of_a_temporal_table() {
    let broker = Broker::start();
    broker.create("rates", 3);
    let rates = [
        None,
        Some(r#"{"k":1,"s":1}"#),
        Some(r#"{"k":1,"s":5}"#),
        None,
        None,
        Some(r#"{"k":1,"s":8}"#),
    ];
    broker.send(batches(
        "rates",
        1,
        rates.map(|value| NewRecord {
            key: Some(br#"{"k":1}"#),
            value: value.map(str::as_bytes),
            ..record("")
        }),
    ));
    broker.produce(
        "orders",
        &[r#"{"k":1,"s":2}"#, r#"{"k":1,"s":7}"#, r#"{"k":1,"s":9}"#],
    );
    let columns = "k INT, s BIGINT, t AS TO_TIMESTAMP_LTZ(s, 0), WATERMARK FOR t AS t";
    let script = broker.upsert_table("rates", columns, BOUNDED)
        + &broker.table("orders", columns, &format!("{EARLIEST}{BOUNDED}"))
        + "SELECT o.s, r.s FROM orders o LEFT JOIN rates FOR SYSTEM_TIME AS OF o.t r ON o.k = r.k;";
    assert_eq!(
        Workspace::new(&script).run().succeeds(),
        "+I[2, 1]\n+I[7, null]\n+I[9, 8]\n"
    );
}

#[test]
fn debezium_envelopes_are_metadata_columns() {
    let broker = Broker::start();
    broker.produce("src", &[
        r#"{"schema":{"type":"struct"},"payload":{"before":{"v":1},"after":{"v":2},"op":"u","ts_ms":1500,"source":{"db":"shop","table":"t","ts_ms":1000,"lsn":7}}}"#,
        r#"{"schema":null,"payload":{"after":{"v":3},"op":"c"}}"#,
    ]);
    let columns = "changed TIMESTAMP(3) METADATA FROM 'value.source.timestamp' VIRTUAL, o BIGINT METADATA FROM 'offset' VIRTUAL,
        db STRING METADATA FROM 'value.source.database' VIRTUAL, v BIGINT, `value.source.table` STRING METADATA VIRTUAL,
        space STRING METADATA FROM 'value.source.schema' VIRTUAL, read_at TIMESTAMP_LTZ(3) METADATA FROM 'value.ingestion-timestamp' VIRTUAL,
        properties MAP<STRING, STRING> METADATA FROM 'value.source.properties' VIRTUAL, s STRING METADATA FROM 'value.schema' VIRTUAL";
    let options = format!("{EARLIEST}{BOUNDED}, 'value.debezium-json.schema-include' = 'true'");
    let source = broker
        .table("src", columns, &options)
        .replace("'json'", "'debezium-json'");
    let rest = r#"t, null, 1970-01-01T00:00:01.500Z, {lsn=7, db=shop, ts_ms=1000, table=t}, {"type":"struct"}]"#;
    assert_eq!(
        Workspace::new(&(source + "SELECT * FROM src;"))
            .run()
            .succeeds(),
        format!(
            "-U[1970-01-01T00:00:01, 0, shop, 1, {rest}\n+U[1970-01-01T00:00:01, 0, shop, 2, {rest}\n+I[null, 1, null, 3, null, null, null, null, null]\n"
        )
    );
}
