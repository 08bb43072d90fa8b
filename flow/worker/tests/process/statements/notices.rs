//! A table that is not complete has a notice, and the producer of one topic gives no other table one.

use std::sync::Arc;

use flow_kafka::client::CommitStamp;
use serde_json::{Value, json};
use thalweg_client::Producer;
use thalweg_client::tables::{DEFINITION, STATE};
use thalweg_model::batch::NewRecord;
use tokio_postgres::SimpleQueryMessage;

use super::{Cluster, PAYMENTS, REVENUE};
use crate::broker::{batches, record};
use crate::connectors::postgres::Postgres;
use crate::harness::{Process, TIME_LIMIT, wait_until, watch_until};
use crate::serving::url;

impl Cluster {
    fn entry(&self, topic: &str, key: &str) -> Value {
        let entries = self
            .broker
            .runtime
            .block_on(self.broker.client.table_entries(Some(topic)));
        entries.unwrap()[topic][key].parse().unwrap()
    }

    fn set_entry(&self, topic: &str, key: &str, value: &Value) {
        let entries = [(
            topic.to_owned(),
            [(key.to_owned(), value.to_string())].into(),
        )]
        .into();
        let stored = self
            .broker
            .runtime
            .block_on(self.broker.client.set_table_entries(&entries));
        assert_eq!(stored.unwrap(), [topic]);
    }
}

#[test]
fn a_deployed_table_never_passes_for_empty() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    cluster
        .workspace
        .write("job.sql", format!("CREATE TABLE {REVENUE}"));
    let (count, notice) = (
        "SELECT count(*) FROM revenue",
        "table `revenue` is incomplete",
    );
    let await_rows = || {
        watch_until("the table has its rows", || {
            let mut query = cluster.psql(count);
            query.exit_code();
            let read = query.stdout() + &query.stderr();
            let excuses = [notice, "job 'job' is paused", "does not exist"];
            assert!(
                read == "2\n" || excuses.iter().any(|it| read.contains(it)),
                "{read}"
            );
            read == "2\n"
        })
    };
    cluster.flow("deploy job.sql").succeeds();
    await_rows();

    // A reset of a paused job leaves its new topic without a worker.
    cluster.flow("pause job").succeeds();
    cluster.flow("deploy job.sql --reset --yes").succeeds();
    assert!(cluster.entry("revenue", STATE)["caveats"]["incomplete"].is_string());
    cluster.becomes_with_notice(count, "0\n", notice);
    let arrow = url(&cluster.worker, "http");
    let query = format!("{}/query", arrow.trim_end_matches("/query"));
    let stream = crate::http::succeeds("POST", &query, &[], count);
    assert!(stream.contains("thalweg.notices") && stream.contains(notice));
    cluster.flow("resume job").succeeds();
    await_rows();

    // This topic was created for the table, and its pool has no worker.
    cluster.broker.create("shops", 2);
    cluster.workspace.write(
        "other.sql",
        "CREATE TABLE shops AS SELECT shop FROM payments",
    );
    cluster.flow("deploy other.sql --pool idle").succeeds();
    let mut shell = cluster
        .workspace
        .command(&format!("sql --pool idle -b {} -e", cluster.broker.address));
    let mut query = Process::spawn(shell.arg("SELECT * FROM shops"));
    assert_eq!(query.exit_code(), Some(0));
    assert!(query.stderr().contains("job 'other' has not caught up"));
    let of_other_pool = "job 'other' of pool 'idle' has not caught up";
    cluster.becomes_with_notice("SELECT count(*) FROM shops", "0\n", of_other_pool);
}

#[test]
fn a_scan_that_begins_after_the_notices_reads_no_incomplete_table() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    let (runtime, total) = (&cluster.broker.runtime, "SELECT count(*) FROM revenue");
    cluster.becomes(total, "2\n");
    let url = format!("{}?user=any", cluster.postgres);
    let connecting = tokio_postgres::connect(&url, tokio_postgres::NoTls);
    let (client, connection) = runtime.block_on(connecting).unwrap();
    runtime.spawn(connection);

    // The second step of such a cursor reads nothing until it is fetched.
    let declare = |name: &str, first: &str, second: &str| {
        let sql = format!(
            "DECLARE {name} CURSOR WITH HOLD FOR WITH RECURSIVE r (k, n) AS (SELECT 0, a FROM ({first}) s (a)
             UNION ALL SELECT k + 1, b FROM r, ({second}) t (b) WHERE k = 0) SELECT n FROM r"
        );
        runtime.block_on(client.execute(&sql, &[])).unwrap();
    };
    let fetch = |name: &str| -> Result<Vec<String>, tokio_postgres::Error> {
        let messages = runtime.block_on(client.simple_query(&format!("FETCH ALL FROM {name}")))?;
        let values = messages.iter().filter_map(|it| match it {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        });
        Ok(values.collect())
    };

    // All scans of a table see one commit, although another query has seen the next.
    let insert = |k: u8| {
        let key = format!(r#"{{"k":{k}}}"#);
        let value = format!(r#"{{"before":null,"after":{{"k":{k},"cents":1000}},"op":"c"}}"#);
        for (topic, key) in [("keyed", Some(key.as_bytes())), ("keyless", None)] {
            cluster.broker.send(batches(
                topic,
                0,
                [NewRecord {
                    key,
                    ..record(&value)
                }],
            ));
        }
    };
    cluster.broker.create("keyed", 1);
    cluster.broker.create("keyless", 1);
    insert(1);
    let sum = |rows: &str| format!("SELECT sum(cents)::bigint FROM {rows}");
    let scans = [
        ("revenue", "revenue.revenue"),
        ("payments", "payments"),
        ("topics.payments", "topics.payments"),
        ("typed.keyed", "typed.keyed"),
        ("typed.keyless", "typed.keyless WHERE k > 0"),
    ];
    for (at, (first, second)) in scans.into_iter().enumerate() {
        declare(&format!("twice{at}"), &sum(first), &sum(second));
    }
    declare("late", "SELECT 0::bigint", &sum("revenue"));
    insert(2);
    cluster
        .psql("INSERT INTO payments VALUES ('north', 1000)")
        .succeeds();
    for (at, (_, second)) in scans.into_iter().enumerate() {
        cluster.becomes(&sum(second), "2000\n");
        assert_eq!(
            fetch(&format!("twice{at}")).unwrap(),
            ["1000"; 2],
            "{second}"
        );
    }
    assert_eq!(fetch("late").unwrap(), ["0", "2000"]);

    // Records expire between the notices and the scan.
    declare("expired", "SELECT 0::bigint", &sum("typed.keyed"));
    cluster
        .broker
        .admin("topic delete-records keyed --before-offset 1 --yes");
    assert_eq!(
        fetch("expired").unwrap_err().code().unwrap().code(),
        "40001"
    );
    cluster.becomes_with_notice(&sum("typed.keyed"), "1000\n", "have expired");

    for name in ["paused", "emptied"] {
        declare(name, "SELECT 0::bigint", total);
    }
    cluster.flow("pause revenue").succeeds();
    assert_eq!(fetch("paused").unwrap(), ["0", "2"]);

    // A query waits for the backfill of `waiting` while `revenue` gets a second notice, which another
    // query sees first.
    let state = cluster.entry("revenue", STATE);
    let mut worse = state.clone();
    worse["caveats"]["has_set_aside"] = true.into();
    let backfill = serde_json::json!({"at_ms": i64::MAX, "caveats": {"incomplete": "backfill"}});
    cluster.broker.create("waiting", 1);
    declare("untold", "SELECT 0::bigint", total);
    wait_until("the state changes within the wait", || {
        cluster.set_entry("revenue", STATE, &state);
        cluster.set_entry("waiting", STATE, &backfill);
        let mut query = cluster.psql(&format!("SELECT ({total}) + count(*) FROM waiting"));
        cluster.becomes_with_notice(total, "2\n", "is paused");
        cluster.set_entry("revenue", STATE, &worse);
        cluster.becomes_with_notice(total, "2\n", "has set bad records aside");
        cluster.set_entry("waiting", STATE, &Value::Null);
        assert_eq!((query.exit_code(), &*query.stdout()), (Some(0), "2\n"));
        let notices = query.stderr();
        let is_in_time = !notices.contains("`waiting`");
        assert!(
            !is_in_time || notices.contains("has set bad records aside"),
            "{notices}"
        );
        is_in_time
    });
    assert_eq!(fetch("untold").unwrap_err().code().unwrap().code(), "40001");
    cluster.set_entry("revenue", STATE, &state);

    let script = format!("CREATE TABLE {REVENUE}");
    cluster.workspace.write("revenue.sql", script);
    cluster.flow("deploy revenue.sql --reset --yes").succeeds();
    let error = fetch("emptied").unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!(error.code().code(), "40001");
    assert!(error.message().ends_with("repeat the query"), "{error}");
    cluster.becomes_with_notice(total, "0\n", "table `revenue` is incomplete");
    cluster.flow("resume revenue").succeeds();
    cluster.becomes(total, "2\n");
}

#[test]
fn a_table_without_a_stored_state_does_not_pass_for_current() {
    let (cluster, server) = (
        Cluster::start(""),
        Postgres::start("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (7)"),
    );
    let read = |pool: &str, sql: &str| {
        let shell = format!("sql{pool} -b {} -o csv -e", cluster.broker.address);
        let mut query = Process::spawn(cluster.workspace.command(&shell).arg(sql));
        assert_eq!(query.exit_code(), Some(0));
        (query.stdout(), query.stderr())
    };

    // A job of release 0.5.0 has only a definition, and another pool does not get its reports.
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    cluster.flow("pause revenue").succeeds();
    cluster.set_entry("revenue", STATE, &Value::Null);
    let total = || read(" --pool other", "SELECT sum(cents) AS v FROM revenue");
    let (rows, notices) = total();
    assert_eq!(rows, "v\n1000\n");
    assert!(notices.contains("has not stored its state"), "{notices}");
    cluster.flow("resume revenue").succeeds();
    wait_until("the notice ends", || {
        total() == (rows.clone(), String::new())
    });

    // This source fails before it opens its topic.
    let deploy = |name: &str, database: &str| {
        let source = format!(
            "meta: {{name: {name}, type: postgres-source, topic: {name}}}\n\
             postgres: {{url: '{}', tables: [t]}}",
            server.url(database)
        );
        cluster.workspace.write("source.yaml", source);
        cluster.flow("deploy source.yaml").succeeds();
    };
    cluster.broker.create("broken", 1);
    deploy("broken", "missing");
    cluster.becomes_with_notice("SELECT count(*) FROM broken", "0\n", "job 'broken'");

    // Apache Kafka stores no entries, and the name of a captured topic also means its rows.
    deploy("shop", "postgres");
    cluster.becomes("SELECT id FROM shop", "7\n");
    let views = "CREATE MATERIALIZED VIEW ids AS SELECT sum(id) AS v FROM shop;
        CREATE MATERIALIZED VIEW cents AS SELECT sum(cents) AS v FROM revenue";
    cluster.psql(views).succeeds();
    cluster.flow("pause shop").succeeds();
    for key in [DEFINITION, STATE] {
        cluster.set_entry("shop", key, &Value::Null);
    }
    let (rows, notices) = read("", "SELECT id FROM shop");
    assert_eq!(rows, "id\n7\n");
    assert!(notices.contains("job 'shop' is paused"), "{notices}");

    // A worker marks the tables of such jobs at its start, for every reader of the views on top.
    cluster.flow("pause revenue").succeeds();
    cluster.set_entry("revenue", STATE, &Value::Null);
    let _upgraded = cluster.flow("worker --state-dir second");
    let read_in_pool = |view: &str| read("", &format!("SELECT v FROM {view}"));
    for (view, job, rows) in [("ids", "shop", "v\n7\n"), ("cents", "revenue", "v\n1000\n")] {
        let read = || read(" --pool other", &format!("SELECT v FROM {view}"));
        let notice = format!("job '{job}' of pool 'default' has not stored its state");
        wait_until("the view has the notice", || read().1.contains(&notice));
        let (_, notices) = read_in_pool(view);
        assert!(
            notices.contains(&format!("job '{job}' is paused")),
            "{notices}"
        );
        cluster.flow(&format!("resume {job}")).succeeds();
        wait_until("the notice ends", || {
            read() == (rows.to_owned(), String::new())
        });
    }
}

#[test]
fn a_reader_that_cannot_rule_out_half_a_commit_is_told() {
    let cluster = Cluster::start("");
    let (broker, runtime) = (&cluster.broker, &cluster.broker.runtime);
    broker.create("revenue", 3);
    broker.admin("topic alter revenue --set cleanup.policy=compact");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    let total = "SELECT sum(cents) AS v FROM revenue";
    cluster.becomes(total, "1000\n");
    let notices_in = |pool: &str| {
        let shell = format!("sql --pool {pool} -b {} -o csv -e", broker.address);
        let mut query = Process::spawn(cluster.workspace.command(&shell).arg(total));
        assert_eq!(
            (query.exit_code(), &*query.stdout()),
            (Some(0), "v\n1000\n")
        );
        query.stderr()
    };

    // The offsets look as if one partition lacked the marker of a commit. Only the job's pool knows better.
    let bounds = runtime
        .block_on(broker.client.bounds("revenue", &[0, 1, 2]))
        .unwrap();
    let (empty, _) = bounds.into_iter().find(|it| it.1.end == 0).unwrap();
    let producer = Producer::transactional(Arc::clone(&broker.client), "open", TIME_LIMIT * 2);
    let mut producer = runtime.block_on(producer).unwrap();
    let row = NewRecord {
        key: Some(b"{}"),
        ..record("{}")
    };
    runtime
        .block_on(producer.send(batches("revenue", empty, [row])))
        .unwrap();
    wait_until("the coordinator answers", || {
        notices_in("default").is_empty()
    });
    assert!(notices_in("other").contains("may show a part of it"));
    runtime.block_on(producer.abort()).unwrap();
    wait_until("the notice ends", || notices_in("other").is_empty());
}

#[test]
fn readers_are_told_before_a_commit_leaves_out_a_bad_record() {
    let cluster = Cluster::start("");
    let hint = "payments /*+ OPTIONS('scan.dead-letter-topic' = 'rejected') */";
    let revenue = REVENUE.replace("payments", hint);
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {revenue}"))
        .succeeds();
    let has_set_aside = || cluster.entry("revenue", STATE)["caveats"]["has_set_aside"] == true;
    assert!(!has_set_aside());
    cluster.broker.produce("payments", &["text"]);
    watch_until("the record is set aside", || {
        !cluster.broker.values("rejected").is_empty()
    });
    assert!(has_set_aside());
}

#[test]
fn a_job_has_stopped_when_pause_or_delete_returns() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    cluster.flow("pause revenue").succeeds();
    for (command, activity) in [("pause", "stopped"), ("delete --yes", "retired")] {
        cluster.flow("resume revenue").succeeds();
        watch_until("the job is claimed", || {
            cluster.entry("revenue", STATE)["activity"] == "running"
        });
        wait_until("the job is reported", || {
            cluster.psql("SHOW JOBS").succeeds().contains("running")
        });
        cluster.flow(&format!("{command} revenue")).succeeds();
        assert_eq!(cluster.entry("revenue", STATE)["activity"], activity);
    }
}

#[test]
fn the_entries_of_one_topic_change_no_other_table() {
    let (cluster, server) = (
        Cluster::start(""),
        Postgres::start("CREATE TABLE t (id int PRIMARY KEY)"),
    );
    let source = format!(
        "meta: {{name: shop, type: postgres-source, topic: shop}}\n\
         postgres: {{url: '{}', tables: [t], topic-per-table: true}}",
        server.url("postgres")
    );
    cluster.workspace.write("shop.yaml", source);
    cluster.flow("deploy shop.yaml").succeeds();
    let count = r#"SELECT count(*) FROM typed."shop.public.t""#;
    cluster.becomes(count, "0\n");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();

    let restart_with_state_in = |job: &str, own: &str, topic: &str| {
        cluster.flow(&format!("pause {job}")).succeeds();
        let mut state = cluster.entry(own, STATE);
        state["caveats"]["has_set_aside"] = true.into();
        cluster.broker.create(topic, 1);
        cluster.set_entry(topic, STATE, &state);
        cluster.flow(&format!("resume {job}")).succeeds();
    };
    restart_with_state_in("shop", "shop.public.t", "shop.a");
    restart_with_state_in("revenue", "revenue", "a");
    server.sql("INSERT INTO t VALUES (1)");
    cluster.becomes(count, "1\n");
    cluster.becomes("SELECT sum(cents) FROM revenue", "1000\n");

    let mut definition = cluster.entry("revenue", DEFINITION);
    definition["table"]["options"]["topic"] = "a".into();
    cluster.set_entry("a", DEFINITION, &definition);
    assert_eq!(
        cluster
            .shell("SELECT sum(cents) AS v FROM revenue")
            .succeeds(),
        "v\n1000\n"
    );

    restart_with_state_in("shop", "shop.public.t", "shop.public.t");
    server.sql("INSERT INTO t VALUES (2)");
    cluster.becomes_with_notice(count, "2\n", "job 'shop' has set bad records aside");
}

#[test]
fn a_view_that_is_behind_a_snapshot_of_several_commits_says_so() {
    let cluster = Cluster::start("");
    let (broker, runtime) = (&cluster.broker, &cluster.broker.runtime);
    broker.create("t", 3);
    // Each row has a producer of its own, so that the test decides when it is committed.
    let send = |k: u8, partition, number| {
        let (name, stamp) = CommitStamp {
            source: 1,
            number,
            is_in_snapshot: true,
        }
        .header();
        let key = format!(r#"{{"k":{k}}}"#);
        let value = format!(r#"{{"before":null,"after":{key},"op":"r","ts_ms":1}}"#);
        let event = NewRecord {
            key: Some(key.as_bytes()),
            headers: &[(&name, stamp.as_deref())],
            ..record(&value)
        };
        let producer = Producer::transactional(Arc::clone(&broker.client), &key, TIME_LIMIT * 2);
        let mut producer = runtime.block_on(producer).unwrap();
        runtime
            .block_on(producer.send(batches("t", partition, [event])))
            .unwrap();
        producer
    };
    let commit = |mut producer: Producer| runtime.block_on(producer.commit()).unwrap();
    commit(send(1, 0, 1));
    cluster
        .psql("CREATE MATERIALIZED VIEW total AS SELECT sum(k) AS n FROM typed.t")
        .succeeds();

    // The view reads a row of commit 2 when commit 3 is behind it, and cannot go on.
    let (first, last) = (send(2, 0, 2), send(3, 1, 2));
    commit(send(4, 0, 3));
    commit(send(5, 2, 2));
    cluster.becomes_with_notice("SELECT n FROM total", "1\n", "a large transaction");
    commit(first);
    wait_until("the row is read", || {
        let status = cluster.flow("describe total -o json").succeeds();
        status.replace(' ', "").contains(r#""rows_in":3"#)
    });
    cluster.flow("pause total").succeeds();
    cluster.becomes_with_notice("SELECT n FROM total", "1\n", "it is catching up with");
    commit(last);
    cluster.flow("resume total").succeeds();
    cluster.becomes("SELECT n FROM total", "15\n");
}

#[test]
fn a_view_stays_incomplete_until_it_has_read_what_completes_its_input() {
    let cluster = Cluster::start("");
    let (broker, runtime) = (&cluster.broker, &cluster.broker.runtime);
    let commit = |topic, number: u64, is_in_snapshot| {
        let (name, stamp) = CommitStamp {
            source: 1,
            number,
            is_in_snapshot,
        }
        .header();
        let key = format!(r#"{{"k":{number}}}"#);
        let value = format!(r#"{{"before":null,"after":{key},"op":"c"}}"#);
        let event = NewRecord {
            key: Some(key.as_bytes()),
            headers: &[(&name, stamp.as_deref())],
            ..record(&value)
        };
        runtime.block_on(async {
            let producer = Producer::transactional(Arc::clone(&broker.client), &key, TIME_LIMIT);
            let mut producer = producer.await.unwrap();
            producer.send(batches(topic, 0, [event])).await.unwrap();
            producer.commit().await.unwrap();
        });
    };
    let announce = |incomplete: Option<&str>| {
        let mut state = cluster.entry("total", STATE);
        state["writer"] = json!({"pool": "other", "job": "source"});
        state["caveats"] = json!({"incomplete": incomplete});
        cluster.set_entry("b", STATE, &state);
    };
    for (topic, number) in [("a", 1), ("b", 2)] {
        broker.create(topic, 1);
        commit(topic, number, false);
    }
    cluster
        .psql("CREATE MATERIALIZED VIEW total AS SELECT sum(a.k * b.k) AS n FROM typed.a, typed.b")
        .succeeds();

    // One table changes while the source has yet to read the other again.
    announce(Some("it is reading"));
    commit("a", 3, true);
    cluster.becomes_with_notice(
        "SELECT n FROM total",
        "8\n",
        "job 'total' has not caught up",
    );
    let doubled = "CREATE TABLE doubled AS SELECT 2 * sum(n) AS n FROM total";
    cluster.workspace.write("doubled.sql", doubled);
    cluster.flow("deploy doubled.sql").succeeds();
    cluster.becomes_with_notice(
        "SELECT n FROM doubled",
        "16\n",
        "job 'doubled' has not caught up",
    );

    cluster.worker.signal("STOP");
    commit("b", 4, false);
    announce(None);
    for view in ["total", "doubled"] {
        assert!(cluster.entry(view, STATE)["caveats"]["incomplete"].is_string());
    }
    cluster.worker.signal("CONT");
    cluster.becomes("SELECT n FROM doubled", "48\n");
}
