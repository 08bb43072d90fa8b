//! `thalweg-flow sql`.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::Producer;
use thalweg_model::batch::NewRecord;

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record};
use crate::harness::{Process, Workspace, wait_until};
use crate::totals::{Totals, script};

fn shell(broker: &Broker, workspace: &Workspace, options: &str, sql: &str) -> Process {
    let arguments = format!("sql -b {} {options} -e", broker.address);
    Process::spawn(workspace.command(&arguments).arg(sql))
}

#[test]
fn a_topic_is_a_table_of_its_json_fields_in_every_format() {
    let (broker, workspace) = (
        Broker::start(),
        Workspace::new("\u{feff}-- a; b\r\nselect 1 AS one;\r\n\r\nSELECT nope;\r\nSELECT 3"),
    );
    broker.produce(
        "web.clicks",
        &[
            r#"{"userId":"007","n":1,"geo":{"city":"東京"}}"#,
            r#"{"userId":"a,\"b\u001b","n":2.5}"#,
            "not JSON",
        ],
    );
    broker.send(batches(
        "web.clicks",
        0,
        [NewRecord {
            key: Some(b"\xff\0"),
            value: None,
            ..record("")
        }],
    ));
    let run = |options, sql| shell(&broker, &workspace, options, sql).succeeds();
    let sql = "SELECT userId, n, geo.city AS city FROM `web.clicks` WHERE _offset < 2";
    assert_eq!(
        run("-o csv", sql),
        "userId,n,city\n007,1.0,東京\n\"a,\"\"b\u{1b}\",2.5,\n"
    );
    assert_eq!(
        run("", sql).lines().collect::<Vec<_>>(),
        [
            "userId     |   n | city",
            "-----------+-----+-----",
            "007        | 1.0 | 東京",
            r#"a,"b\u{1b} | 2.5 | NULL"#,
            "(2 rows)"
        ]
    );
    assert_eq!(
        run("-o json", r#"SELECT _key, _value, _timestamp FROM topics."web.clicks" WHERE _offset > 1 AND _partition = 0 AND _timestamp >= '2023-11-14'"#).lines().collect::<Vec<_>>(),
        [
            r#"{"_key":null,"_value":"not JSON","_timestamp":"2023-11-14 22:13:20+00:00"}"#,
            r#"{"_key":"\\xff00","_value":null,"_timestamp":"2023-11-14 22:13:20+00:00"}"#
        ]
    );
    assert_eq!(
        run(
            "-o json",
            "SELECT n, geo FROM `web.clicks` WHERE _offset IN (0, 3)"
        ),
        "{\"n\":1.0,\"geo\":{\"city\": \"東京\"}}\n{\"n\":null,\"geo\":null}\n"
    );
    shell(&broker, &workspace, "", "SELECT n FROM `web.clicks`")
        .fails_with("offset 2: the record is not a JSON object");
    assert!(
        run("-o csv", "SHOW TABLES; DESCRIBE `web.clicks`")
            .starts_with("schema,name\ntopics,web.clicks\nname,type,key\nuserId,STRING,")
    );

    let mut script = shell(&broker, &workspace, "-o csv -f job.sql", "SELECT 4");
    script.exit_code();
    assert_eq!(script.stdout(), "one\n1\n");
    script.fails_with("job.sql:4: ");
    shell(
        &broker,
        &workspace,
        "--query-memory 16MB",
        "SELECT value FROM range(100000000) ORDER BY value % 7",
    )
    .fails_with("--query-memory");
}

#[test]
fn declared_tables_give_flinks_results_while_records_arrive() {
    let broker = Broker::start();
    broker.produce("t", &[r#"{"v":1}"#, r#"{"v":2}"#]);
    let workspace = Workspace::new(&broker.table("t", "v INT, w AS v * 2", EARLIEST));
    let run = |sql| shell(&broker, &workspace, "-o csv -f job.sql", sql);
    assert_eq!(run("SELECT w FROM t LIMIT 2").succeeds(), "w\n2\n4\n");
    assert_eq!(
        run("DESCRIBE t").succeeds(),
        "name,type,key\nv,INT,\"\"\nw,INT,\"\"\n"
    );
    // Flink's average of integers is an integer.
    let bounded = "SET 'execution.runtime-mode' = 'batch'; SELECT AVG(v) AS a FROM t /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
    assert_eq!(run(bounded).succeeds(), "a\n1\n");
    run("INSERT INTO t SELECT 1").fails_with("`run` or `deploy`");

    let unbounded = run("SELECT SUM(v) AS s FROM t");
    wait_until("the stored records are summed", || {
        unbounded.stdout() == "op,s\n+I,1\n-U,1\n+U,3\n"
    });
    broker.produce("t", &[r#"{"v":4}"#]);
    wait_until("the new one is added", || {
        unbounded.stdout().ends_with("-U,3\n+U,7\n")
    });
    unbounded.signal("INT");
    unbounded.fails_with("canceled");
}

#[test]
fn the_tables_of_a_job_hold_its_current_committed_rows() {
    let broker = Broker::start();
    broker.produce(
        "events",
        &[
            r#"{"k":"a"}"#,
            r#"{"k":"b"}"#,
            r#"{"k":"a"}"#,
            r#"{"k":"c"}"#,
        ],
    );
    broker.create("counts", 3);
    let script = broker.table("events", "k STRING", &format!("{EARLIEST}{BOUNDED}"))
        + &broker.upsert_table(
            "singles",
            "k STRING, n BIGINT",
            ", 'properties.ssl.key.password' = 'hunter2'",
        )
        + &broker
            .table("counts", "n BIGINT", ", 'sink.partitioner' = 'round-robin'")
            .replace("'json'", "'debezium-json'")
        + &broker
            .table("copies", "r ROW<k STRING NOT NULL>", "")
            .replace("'json'", "'avro'")
        + "INSERT INTO singles SELECT k, COUNT(*) FROM events GROUP BY k HAVING COUNT(*) = 1;
           INSERT INTO counts SELECT COUNT(*) FROM events GROUP BY k;
           INSERT INTO copies SELECT ROW(k) FROM events;";
    let workspace = Workspace::new(&script);
    workspace.run().succeeds();
    // This also waits for the markers of the last transaction.
    let records = ["singles", "counts", "copies"].map(|topic| broker.values(topic).len());
    assert_eq!(records, [4, 5, 4]);
    assert!(
        !broker
            .values("_flow-job-changelog")
            .concat()
            .contains("hunter2")
    );
    broker.runtime.block_on(async {
        let mut producer = Producer::transactional(
            Arc::clone(&broker.client),
            "other",
            Duration::from_secs(600),
        )
        .await
        .unwrap();
        let row = || {
            batches(
                "singles",
                0,
                [NewRecord {
                    key: Some(br#"{"k":"x"}"#),
                    ..record(r#"{"k":"x","n":1}"#)
                }],
            )
        };
        producer.send(row()).await.unwrap();
        producer.abort().await.unwrap();
        producer.send(row()).await.unwrap();
    });

    let run = |sql| shell(&broker, &workspace, "-o csv", sql);
    for (sql, expected) in [
        ("SELECT * FROM singles", "k,n\nb,1\nc,1\n"),
        (
            "SELECT k FROM job.singles WHERE k IN ('c', 'a', 'c')",
            "k\nc\n",
        ),
        ("SELECT COUNT(*) FROM topics.singles", "COUNT(*)\n4\n"),
        ("SELECT n FROM counts ORDER BY n", "n\n1\n1\n2\n"),
        (
            "SELECT COUNT(*) AS n FROM copies WHERE r['k'] = 'a'",
            "n\n2\n",
        ),
        (
            "SELECT a.k FROM singles a JOIN singles b ON a.k < b.k",
            "k\nb\n",
        ),
    ] {
        assert_eq!(run(sql).succeeds(), expected, "{sql}");
    }
    run("SELECT * FROM `_flow-job-changelog`").fails_with("does not exist");
    workspace.flow("run job.sql --name twin").succeeds();
    run("SELECT * FROM singles").fails_with(r#""twin"."singles""#);
}

#[test]
fn an_upsert_table_outlives_retention_and_added_partitions() {
    let broker = Broker::start();
    let mut totals = Totals::new(&broker, 30);
    broker.delete("totals");
    let script = script(&broker).replace(
        "GROUP BY k",
        "GROUP BY k HAVING COUNT(*) < 3 OR MIN(v) < 20",
    );
    let workspace = Workspace::new(&script);
    for round in 1..=3 {
        totals.feed(&broker, 30);
        let job = workspace.run();
        wait_until("the job has committed all input", || {
            broker.committed("thalweg-flow-job") == round * 30
        });
        job.stops();
        // From the next start on, many keys hash to another partition.
        broker.admin("topic add-partitions totals --by 1 --yes");
    }
    let configs = broker
        .runtime
        .block_on(broker.client.topic_configs("totals"));
    assert_eq!(configs.unwrap()["cleanup.policy"], "compact");
    // It waits for the last transaction's markers.
    broker.values("totals");
    let sql = "SELECT n, COUNT(*) AS rows FROM totals GROUP BY n";
    assert_eq!(
        shell(&broker, &workspace, "-o csv", sql).succeeds(),
        "n,rows\n3,20\n"
    );
}
