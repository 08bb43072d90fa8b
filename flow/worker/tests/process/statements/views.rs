//! Views follow their inputs, and say when they are not current.

use thalweg_client::tables::{DEFINITION, STATE};

use super::{Cluster, PAYMENTS, REVENUE};
use crate::harness::wait_until;

impl Cluster {
    #[track_caller]
    pub(super) fn view(&self, name: &str, query: &str) {
        self.psql(&format!(
            "CREATE OR REPLACE MATERIALIZED VIEW {name} AS {query}"
        ))
        .succeeds();
    }

    #[track_caller]
    pub(super) fn has(&self, view: &str, rows: &str) {
        assert_eq!(self.psql(&format!("SELECT * FROM {view}")).succeeds(), rows);
    }
}

#[test]
fn a_replaced_view_rebuilds_the_views_on_top_and_cascade_drops_them() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    cluster.view(
        "net",
        "SELECT shop, sum(cents * 0.5) AS v FROM payments GROUP BY shop",
    );
    cluster.view("total", "SELECT sum(v) AS v, count(*) AS n FROM net");
    cluster.view("twice", "SELECT v * 2 AS v, n FROM total");
    cluster.has("twice", "1000.0|2\n");

    let taxed = "SELECT shop, sum(cents * 0.5 * 1.25) AS v FROM payments GROUP BY shop";
    cluster
        .psql("CREATE OR REPLACE TABLE net AS SELECT shop, max(shop) AS v FROM payments GROUP BY shop")
        .fails_with("the type of column `v` of `net` would change");
    cluster.view("net", taxed);
    cluster.has("twice", "1250.000|2\n");
    cluster.view("net", &taxed.replace("shop", "cents"));
    cluster.has("twice", "1250.000|3\n");
    cluster
        .psql("CREATE OR REPLACE MATERIALIZED VIEW net AS SELECT shop FROM payments")
        .fails_with("job 'total' depends on column `v`");
    cluster
        .psql("CREATE OR REPLACE MATERIALIZED VIEW net AS SELECT n, sum(v) AS v FROM twice GROUP BY n")
        .fails_with("`twice`, which is computed from its own table");
    cluster
        .psql("INSERT INTO payments VALUES ('east', 4)")
        .succeeds();
    cluster.becomes("SELECT * FROM twice", "1255.000|4\n");

    cluster.flow("pause net").succeeds();
    cluster.becomes_with_notice("SELECT n FROM twice", "4\n", "job 'net' is paused");

    let copy = cluster
        .broker
        .upsert_table("copied", "k BIGINT, n BIGINT", "")
        + "INSERT INTO copied SELECT n, count(*) FROM twice GROUP BY n";
    cluster.workspace.write("copy.sql", copy);
    cluster.flow("deploy copy.sql").succeeds();
    cluster
        .psql(&format!(
            "CREATE OR REPLACE MATERIALIZED VIEW net AS {taxed}"
        ))
        .fails_with("job 'copy' could not follow");
    cluster
        .psql("DROP TABLE payments CASCADE")
        .fails_with("job 'copy' uses topic 'twice'");
    cluster.has("twice", "1255.000|4\n");
    cluster.flow("delete copy --yes").succeeds();
    cluster.psql("DROP TABLE payments CASCADE").succeeds();
    for topic in ["payments", "net", "total", "twice"] {
        assert!(!cluster.has_topic(topic), "{topic}");
    }
    assert_eq!(cluster.psql("SHOW JOBS").succeeds(), "");
}

#[test]
fn a_wider_number_is_followed_unless_the_input_has_expired() {
    let cluster = Cluster::start("");
    let broker = &cluster.broker;
    for topic in ["sold", "aged"] {
        broker.produce(topic, &[r#"{"price":10}"#, r#"{"price":20}"#]);
        cluster
            .psql(&format!(
                "CREATE TABLE of_{topic} AS SELECT sum(price) AS v FROM {topic}"
            ))
            .succeeds();
    }
    cluster.view("twice", "SELECT v * 2 AS v FROM of_sold");
    cluster
        .psql("CREATE TABLE prices AS SELECT price FROM sold")
        .succeeds();
    broker.admin("topic delete-records aged --all --yes");

    // The fraction is at neither end of the topic.
    let zeros = vec![r#"{"price":0}"#; 1100];
    broker.produce(
        "sold",
        &[&zeros[..], &[r#"{"price":9.25}"#], &zeros].concat(),
    );
    broker.produce("aged", &[r#"{"price":9.25}"#]);
    cluster.becomes("SELECT v FROM twice", "78.5\n");
    cluster.becomes("SELECT count(*), sum(price) FROM prices", "2203|39.25\n");
    cluster.becomes_with_notice(
        "SELECT v FROM of_aged",
        "30\n",
        "keeps its rows because it cannot follow",
    );
}

#[test]
fn records_that_were_set_aside_have_a_notice_after_a_restart_and_down_the_chain() {
    let cluster = Cluster::start("");
    cluster.broker.produce("sold", &[r#"{"price":10}"#]);
    cluster.view(
        "total",
        "SELECT sum(price) AS v FROM sold /*+ OPTIONS('scan.dead-letter-topic' = 'bad') */",
    );
    cluster.view("twice", "SELECT v * 2 AS v FROM total");
    cluster
        .broker
        .produce("sold", &[r#"{"price":"ten"}"#, r#"{"price":1}"#]);
    let notice = "job 'total' has set bad records aside, so table `twice` may lack rows";
    cluster.becomes_with_notice("SELECT v FROM twice", "22\n", notice);
    cluster.flow("pause total").succeeds();
    cluster.flow("resume total").succeeds();
    cluster.broker.produce("sold", &[r#"{"price":1}"#]);
    cluster.becomes_with_notice("SELECT v FROM twice", "24\n", notice);
}

#[test]
fn a_definition_with_a_wrong_topic_id_makes_no_view_start_over() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!("{PAYMENTS}; CREATE TABLE {REVENUE}"))
        .succeeds();
    cluster.view("total", "SELECT sum(cents) AS v FROM revenue");
    let client = &cluster.broker.client;
    cluster.broker.runtime.block_on(async {
        let mut entries = client.table_entries(Some("revenue")).await.unwrap();
        let text = entries
            .get_mut("revenue")
            .unwrap()
            .get_mut(DEFINITION)
            .unwrap();
        assert!(text.contains("own_topic_id"));
        *text = text.replace(r#""own_topic_id":""#, r#""own_topic_id":"x"#);
        client.set_table_entries(&entries).await.unwrap();
        let is_replaced = flow_runtime::change::has_replaced_input(client, "total");
        assert!(!is_replaced.await.unwrap());
    });
}

#[test]
fn the_tables_of_an_earlier_release_get_their_definitions_although_no_job_runs() {
    let cluster = Cluster::start("");
    cluster
        .psql(&format!(
            "{PAYMENTS}; CREATE TABLE {REVENUE}; INSERT INTO payments VALUES ('south', 1)"
        ))
        .succeeds();
    cluster.becomes("SELECT sum(cents) FROM revenue", "1001\n");
    cluster.flow("pause revenue").succeeds();
    let broker = &cluster.broker;
    let removed = [DEFINITION, STATE].map(|key| (key.to_owned(), String::new()));
    let entries = ["payments", "revenue"]
        .map(|it| (it.to_owned(), removed.clone().into()))
        .into();
    assert_eq!(
        broker
            .runtime
            .block_on(broker.client.set_table_entries(&entries))
            .unwrap()
            .len(),
        2
    );
    cluster.becomes_with_notice("SELECT sum(cents) FROM revenue", "1001\n", "is paused");

    let _worker = cluster.flow("worker");
    let stored = || {
        broker
            .runtime
            .block_on(broker.client.table_entries(None))
            .unwrap()
    };
    wait_until("both tables are described", || stored().len() == 2);
    let mut other_pool = cluster
        .workspace
        .command(&format!("sql --pool other -b {} -o csv -e", broker.address));
    assert_eq!(
        crate::harness::Process::spawn(other_pool.arg("SELECT sum(cents) AS v FROM revenue"))
            .succeeds(),
        "v\n1001\n"
    );

    broker.admin("topic alter revenue --set cleanup.policy=delete");
    assert!(
        cluster
            .flow("describe revenue")
            .succeeds()
            .contains("topic 'revenue' will expire")
    );
    broker.delete("revenue");
    broker.create("revenue", 1);
    assert_eq!(Vec::from_iter(stored().into_keys()), ["payments"]);
}

#[test]
fn a_new_view_whose_query_fails_has_a_notice_from_its_first_read() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let mut creation = cluster.psql(
        "CREATE MATERIALIZED VIEW broken AS SELECT shop, 10 / (count(*) - 1) AS v FROM payments GROUP BY shop",
    );
    assert_eq!(creation.exit_code(), Some(0));
    assert!(creation.stderr().contains("division by zero"));
    let mut query = cluster.psql("SELECT * FROM broken");
    assert_eq!(query.exit_code(), Some(0));
    assert!(query.stderr().contains("job 'broken'"));
}

#[test]
fn an_idle_window_says_what_it_waits_for() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE clicks (made TIMESTAMP(3), WATERMARK FOR made AS made); INSERT INTO clicks VALUES ('2026-01-01 10:00')")
        .succeeds();
    cluster.view("counts", "SELECT window_start, count(*) AS n FROM TUMBLE(TABLE clicks, DESCRIPTOR(made), INTERVAL '5' SECOND) GROUP BY window_start, window_end");
    wait_until("the partition is idle", || {
        cluster
            .flow("describe counts")
            .succeeds()
            .contains("a later record")
    });
}

#[test]
fn a_view_of_the_last_hour_follows_the_clock_through_a_restart_and_an_edit() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE visits (id INT, made TIMESTAMPTZ)")
        .succeeds();
    let add = |id: i32, age: &str| {
        let time = cluster
            .psql(&format!("SELECT now() - interval '{age}'"))
            .succeeds();
        cluster
            .psql(&format!(
                "INSERT INTO visits VALUES ({id}, '{}')",
                time.trim()
            ))
            .succeeds();
    };
    add(1, "10 minutes");
    add(10, "90 minutes");
    let query =
        "SELECT sum(id) AS ids FROM visits WHERE made BETWEEN now() - interval '1 hour' AND now()";
    cluster.view("recent", query);
    cluster.has("recent", "1\n");

    // One row leaves before the other enters.
    add(100, "59 minutes 57 seconds");
    add(1_000, "-3 seconds");
    cluster.flow("pause recent").succeeds();
    cluster.flow("resume recent").succeeds();
    cluster.becomes("SELECT * FROM recent", "1001\n");

    add(10_000, "119 minutes 57 seconds");
    add(100_000, "-3 seconds");
    cluster.view("recent", &query.replace("1 hour", "2 hours"));
    cluster.becomes("SELECT * FROM recent", "101111\n");
}
