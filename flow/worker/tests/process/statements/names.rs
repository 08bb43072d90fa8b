//! The name of a topic means one table, whatever the statement does with it.

use serde_json::json;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{batches, record};

impl Cluster {
    /// Writes records with keys to partition 0. An empty value is a tombstone.
    fn send(&self, topic: &str, records: &[(&str, &str)]) {
        self.broker.create(topic, 1);
        let records = records.iter().map(|(key, value)| NewRecord {
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()).filter(|it| !it.is_empty()),
            ..record("")
        });
        self.broker.send(batches(topic, 0, records));
    }

    fn send_event(&self, topic: &str, id: i32, op: &str, before: Option<i32>, after: Option<i32>) {
        let [before, after] = [before, after].map(|n| n.map(|n| json!({"id": id, "n": n})));
        let event = json!({"before": before, "after": after, "op": op, "source": {"table": "t"}});
        self.send(
            topic,
            &[(&json!({"id": id}).to_string(), &event.to_string())],
        );
    }

    /// Captures three rows, updates them all, and deletes one.
    fn capture(&self, topic: &str) {
        (1..=3).for_each(|id| self.send_event(topic, id, "c", None, Some(id)));
        (1..=3).for_each(|id| self.send_event(topic, id, "u", Some(id), Some(id * 10)));
        self.send_event(topic, 3, "d", Some(30), None);
    }
}

#[test]
fn a_topic_of_changes_is_its_current_rows_in_queries_and_views() {
    let cluster = Cluster::start("");
    cluster.capture("t");
    cluster
        .psql("CREATE VIEW plain AS SELECT count(*) AS n FROM t")
        .succeeds();
    let hinted = "t /*+ OPTIONS('scan.startup.mode' = 'earliest-offset') */";
    for (number, (query, rows)) in [
        ("count(*) FROM t", "2\n"),
        ("count(*), sum(n) FROM t", "2|30\n"),
        ("count(*) FROM public.t", "2\n"),
        ("count(*) FROM typed.t", "2\n"),
        ("count(*) FROM topics.t", "7\n"),
        ("max(_offset) FROM t", "4\n"),
        (&format!("count(*) FROM {hinted}"), "2\n"),
        (
            "count(*) FROM t JOIN topics.t AS e ON e.after.id = t.id",
            "4\n",
        ),
        ("n FROM plain", "2\n"),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(
            cluster.psql(&format!("SELECT {query}")).succeeds(),
            rows,
            "{query}"
        );
        cluster.view(&format!("v{number}"), &format!("SELECT {query}"));
        cluster.has(&format!("v{number}"), rows);
    }
    for statement in ["", "CREATE MATERIALIZED VIEW wrong AS"] {
        cluster
            .psql(&format!("{statement} SELECT op FROM t"))
            .fails_with("op");
    }
    cluster.send_event("t", 2, "d", Some(20), None);
    cluster.becomes("SELECT * FROM v0", "1\n");
}

#[test]
fn a_compacted_topic_is_the_last_record_of_each_key() {
    let cluster = Cluster::start("");
    cluster
        .broker
        .admin("topic create stock --partitions 1 --config cleanup.policy=compact");
    let [five, six, two] = [5, 6, 2].map(|n| json!({"n": n}).to_string());
    cluster.send(
        "stock",
        &[("a", &five), ("b", &six), ("a", &two), ("b", "")],
    );
    cluster.has("(SELECT count(*), sum(n) FROM stock) AS s", "1|2\n");
    cluster.has("(SELECT count(*), sum(n) FROM topics.stock) AS s", "4|13\n");
    cluster.has(
        "(SELECT n, _offset FROM stock WHERE _key = 'a') AS s",
        "2|2\n",
    );
    cluster.view("total", "SELECT sum(n) AS n FROM stock");
    cluster.view("copy", "SELECT * FROM stock");
    cluster.has("total", "2\n");
    cluster.has("copy", "2|a\n");

    cluster
        .psql("INSERT INTO stock (_key, n) VALUES ('c', 10)")
        .succeeds();
    cluster.send("stock", &[("a", "")]);
    cluster.becomes("SELECT * FROM total", "10\n");
    cluster.send("stock", &[("c", r#"{"n":1.5}"#)]);
    cluster.has("(SELECT sum(n) FROM stock) AS s", "1.5\n");
    cluster.becomes("SELECT * FROM total", "1.5\n");
}

#[test]
fn a_stored_view_keeps_its_meaning_until_it_is_replaced() {
    let cluster = Cluster::start("");
    cluster.capture("t");
    let definition = |name: &str| {
        cluster
            .psql(&format!("SHOW CREATE TABLE {name}"))
            .succeeds()
    };
    let watermark = ",\n  WATERMARK FOR `_timestamp` AS `_timestamp` - INTERVAL '5' SECOND\n) WITH";
    let records = definition("topics.t")
        .trim_end()
        .replace("\n) WITH", watermark);
    let tables = json!({"rules": "exact", "registry": "", "read /t": records, "read typed/t": definition("typed.t").trim_end()});
    let window = "SELECT count(*) AS n FROM TUMBLE(TABLE t, DESCRIPTOR(_timestamp), INTERVAL '1' DAY) GROUP BY window_start, window_end";
    let views = [
        ("counted", "SELECT count(*) AS n FROM t", "7\n", "2\n"),
        ("summed", "SELECT sum(n) AS n FROM t", "30\n", "30\n"),
        ("daily", window, "", "2\n"),
    ];
    for (name, query, ..) in views {
        let text = format!("CREATE MATERIALIZED VIEW {name} AS {query}");
        let script = json!({"file": format!("{name}.sql"), "text": text, "zone": "UTC", "bundle": {"tables": tables}});
        let deployment = json!({"script": script, "revision": 1, "is_paused": false});
        cluster.send("_flow-jobs", &[(name, &deployment.to_string())]);
    }
    for (name, query, earlier, now) in views {
        cluster.becomes(&format!("SELECT n FROM {name}"), earlier);
        cluster.view(name, query);
        cluster.has(name, now);
    }
}
