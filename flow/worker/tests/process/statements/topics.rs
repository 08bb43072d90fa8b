//! The topic of a view suits its consumers: it has keys, and outlasts wider types.

use super::{Cluster, PAYMENTS};

impl Cluster {
    pub(super) fn topic_id(&self, name: &str) -> String {
        let found = self
            .broker
            .runtime
            .block_on(self.broker.client.find_topic(name));
        found.unwrap().unwrap().id.to_string()
    }

    fn is_compacted(&self, name: &str) -> bool {
        let configs = self
            .broker
            .runtime
            .block_on(self.broker.client.topic_configs(name));
        configs.unwrap()["cleanup.policy"] == "compact"
    }

    /// Waits until a view has the rows and the columns of its query.
    #[track_caller]
    pub(super) fn equals(&self, view: &str, query: &str) {
        let sorted = |source: &str| format!("SELECT * FROM {source} t ORDER BY 1");
        let expected = self.psql(&sorted(&format!("({query})"))).succeeds();
        self.becomes(&sorted(view), &expected);
    }
}

#[test]
fn an_updating_view_has_a_key_although_its_select_list_has_none() {
    let cluster = Cluster::start("");
    cluster
        .psql(
            "CREATE TABLE sales (id INT PRIMARY KEY, shop TEXT, cents INT, made TIMESTAMP(3));
            CREATE TABLE visits (shop TEXT);
            INSERT INTO visits VALUES ('a'), ('a'), ('a'), ('c');
            INSERT INTO sales VALUES (1, 'a', 5, '2026-01-01 10:00'), (2, 'b', 5, '2026-01-01 11:00'), (3, NULL, 7, '2026-01-01 11:30')",
        )
        .succeeds();
    // Each query has the number of keys that it may ever use, if those are the keys that it omits.
    let views = [
        ("SELECT sum(cents) AS v FROM sales GROUP BY shop", Some(4)),
        ("SELECT count(*) AS v FROM sales", Some(1)),
        ("SELECT cents AS v FROM sales", Some(4)),
        (
            "SELECT cents AS v FROM sales ORDER BY cents DESC LIMIT 2",
            Some(4),
        ),
        (
            "SELECT sum(cents) AS v FROM TUMBLE(TABLE sales, DESCRIPTOR(made), INTERVAL '1' HOUR) GROUP BY window_start, window_end",
            Some(2),
        ),
        (
            "SELECT TUMBLE_START(made, INTERVAL '1' HOUR) AS start, sum(cents) AS v FROM sales GROUP BY TUMBLE(made, INTERVAL '1' HOUR)",
            Some(2),
        ),
        (
            "SELECT cents AS v FROM visits LEFT JOIN sales USING (shop)",
            None,
        ),
        ("SELECT * FROM v0 UNION ALL SELECT * FROM v6", None),
        ("SELECT * FROM v0 WHERE v > 0", Some(4)),
    ];
    for (at, (query, _)) in views.iter().enumerate() {
        cluster.view(&format!("v{at}"), query);
        cluster.equals(&format!("v{at}"), query);
    }
    cluster
        .psql(
            "UPDATE sales SET cents = cents + 2 WHERE id < 3;
            INSERT INTO sales VALUES (4, 'c', 7, '2026-01-01 10:30');
            UPDATE sales SET cents = 9 WHERE id = 2;
            DELETE FROM sales WHERE id = 1",
        )
        .succeeds();
    for (at, (query, keys_max)) in views.iter().enumerate() {
        let name = format!("v{at}");
        cluster.equals(&name, query);
        assert!(cluster.is_compacted(&name), "{query}");
        let keys = format!("SELECT count(DISTINCT _key) FROM topics.{name}");
        let keys: usize = cluster.psql(&keys).succeeds().trim().parse().unwrap();
        assert!(keys_max.is_none_or(|max| keys <= max), "{query}: {keys}");
    }

    assert_eq!(cluster.shell("SELECT * FROM v1").succeeds(), "v\n3\n");
    cluster.becomes("SELECT v, _partition FROM v1", "3|0\n");
    cluster.psql("SELECT _row_id FROM v0").fails_with("_row_id");
    // Python's deserializer refuses a key without any bytes behind the id of its schema.
    cluster.becomes(
        "SELECT DISTINCT length(_key._row_id) FROM topics.v1",
        "32\n",
    );
    // The same omitted values give other keys in another view, so that nobody can guess them.
    cluster.becomes(
        "SELECT count(*) FROM topics.v2 a JOIN topics.v3 b ON a._key._row_id = b._key._row_id",
        "0\n",
    );
}

#[test]
fn a_view_keeps_its_topic_and_its_keys_when_a_column_gets_a_wider_type() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let query = |key, value| {
        format!("SELECT cents::{key} AS k, sum(cents)::{value} AS v FROM payments GROUP BY 1")
    };
    cluster.view("sums", &query("int", "numeric(6, 1)"));
    cluster.view("total", "SELECT sum(k) AS k, sum(v) AS v FROM sums");
    let ids = ["sums", "total"].map(|it| cluster.topic_id(it));
    cluster.view("sums", &query("bigint", "numeric(12, 3)"));
    cluster
        .psql("INSERT INTO payments VALUES ('east', 300)")
        .succeeds();
    cluster.becomes("SELECT * FROM total", "1000|1300.000\n");
    cluster.becomes(
        "SELECT * FROM sums ORDER BY 1",
        "250|250.000\n300|600.000\n450|450.000\n",
    );
    assert_eq!(ids, ["sums", "total"].map(|it| cluster.topic_id(it)));
    let schemas = cluster.broker.admin(&format!(
        "schema get sums-key --registry http://{}",
        cluster.http
    ));
    assert!(
        schemas.contains("long") && !schemas.contains("\"int\""),
        "{schemas}"
    );
}

#[test]
fn an_append_only_view_keeps_its_records_unless_a_wider_type_changes_them() {
    let cluster = Cluster::start("");
    cluster
        .broker
        .produce("sold", &[r#"{"price":1}"#, r#"{"price":3}"#]);
    cluster.view("doubled", "SELECT price * 2 AS v FROM sold WHERE price > 0");
    cluster.view("halved", "SELECT price / 2 AS v FROM sold");
    let id = cluster.topic_id("doubled");
    cluster.broker.produce("sold", &[r#"{"price":4.5}"#]);
    cluster.becomes("SELECT * FROM doubled", "2\n6\n9\n");
    cluster.becomes("SELECT * FROM halved", "0.5\n1.5\n2.25\n");
    assert_eq!(cluster.topic_id("doubled"), id);
}
