//! A table that is not complete has a notice, and the producer of one topic gives no other table one.

use std::sync::Arc;

use flow_kafka::client::CommitStamp;
use serde_json::Value;
use thalweg_client::Producer;
use thalweg_client::tables::{DEFINITION, STATE};
use thalweg_model::batch::NewRecord;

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
    cluster.flow("deploy job.sql --reset").succeeds();
    assert!(cluster.entry("revenue", STATE)["caveats"]["incomplete"].is_string());
    cluster.becomes_with_notice(count, "0\n", notice);
    let agent = ureq::Agent::config_builder()
        .proxy(None)
        .build()
        .new_agent();
    let arrow = url(&cluster.worker, "http");
    let response = agent
        .post(format!("{}/query", arrow.trim_end_matches("/query")))
        .send(count);
    let stream = response.unwrap().body_mut().read_to_vec().unwrap();
    let stream = String::from_utf8_lossy(&stream);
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
}

#[test]
fn a_job_has_stopped_when_pause_or_delete_returns() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    cluster.flow("pause revenue").succeeds();
    for (command, activity) in [("pause", "stopped"), ("delete", "retired")] {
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
        let (name, stamp) = CommitStamp { source: 1, number }.header();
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
