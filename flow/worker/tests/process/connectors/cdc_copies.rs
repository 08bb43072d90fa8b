//! With only its required options, a sink holds the table in its topic.

use super::postgres::Postgres;
use super::rig::Rig;
use crate::harness::{Process, Workspace, wait_until};

/// A cluster with a registry and a worker, which captures the table `sales` of a database. It has a keyed
/// view `revenue`, and an append-only view `large` of the table `payments`.
pub(crate) struct Shop {
    _worker: Process,
    pub(crate) rig: Rig,
    pub(crate) server: Postgres,
}

impl Shop {
    pub(crate) fn start() -> Self {
        let server = Postgres::start(
            "CREATE TABLE sales (id int PRIMARY KEY, shop text, cents numeric(10, 2));
            INSERT INTO sales VALUES (1, 'north', 1.5), (2, 'north', 2), (3, 'south', 4)",
        );
        let rig = Rig {
            broker: crate::registry::start("log.cleaner.backoff.ms=100").0,
            workspace: Workspace::new(""),
        };
        let shop = Self {
            _worker: rig.flow("worker"),
            rig,
            server,
        };
        shop.capture();
        shop.rig.values("sales", 3);
        shop.sql(
            "CREATE MATERIALIZED VIEW revenue AS SELECT shop, sum(cents) AS cents FROM sales GROUP BY shop;
            CREATE TABLE payments (n INT, tags TEXT[], made TIMESTAMP(3));
            INSERT INTO payments VALUES (1, NULL, NULL), (20, ARRAY['a \"b', NULL], '2026-01-01 10:00');
            CREATE MATERIALIZED VIEW large AS SELECT * FROM payments WHERE n > 9",
        );
        // The topic of the view gets a second version of a row.
        shop.server.sql("UPDATE sales SET cents = 3 WHERE id = 2");
        wait_until("the view has followed", || {
            shop.sql("SELECT max(cents) FROM revenue").contains("4.5")
        });
        shop
    }

    /// Deploys the source.
    pub(crate) fn capture(&self) {
        let section = format!(
            "postgres: {{url: '{}', tables: [sales]}}",
            self.server.url("postgres")
        );
        self.deploy("shop", "postgres-source", "sales", &section);
    }

    #[track_caller]
    pub(crate) fn sql(&self, statements: &str) -> String {
        let arguments = format!("sql -b {} -o csv -e", self.rig.broker.address);
        Process::spawn(self.rig.workspace.command(&arguments).arg(statements)).succeeds()
    }

    #[track_caller]
    pub(crate) fn deploy(&self, name: &str, kind: &str, topic: &str, section: &str) {
        let file = format!("meta: {{name: {name}, type: {kind}, topic: {topic}}}\n{section}");
        self.rig.workspace.write("connector.yaml", file);
        self.rig.flow("deploy connector.yaml").succeeds();
    }

    /// Leaves `1|north|1.5`, `2|north|3` and `4|west|7` in `sales`, and adds the payment 30.
    pub(crate) fn change(&self) {
        self.server
            .sql("DELETE FROM sales WHERE id = 3; INSERT INTO sales VALUES (4, 'west', 7)");
        self.sql("INSERT INTO payments (n) VALUES (30)");
    }
}

#[test]
fn a_database_equals_a_captured_table_a_keyed_view_and_an_append_only_view() {
    let shop = Shop::start();
    shop.server.sql("CREATE DATABASE copy");
    let copy = shop.server.connect("copy");
    copy.sql(
        "CREATE TABLE sales (id int PRIMARY KEY, shop text, cents numeric); CREATE TABLE revenue (shop text PRIMARY KEY, cents numeric, n int);
        CREATE TABLE large (n int CHECK (n < 30), tags text[], made timestamp)",
    );
    let section = format!("sql: {{url: '{}'}}", shop.server.url("copy"));
    for table in ["sales", "revenue", "large"] {
        shop.deploy(&format!("copy-{table}"), "sql-sink", table, &section);
    }
    copy.shows("SELECT count(*) FROM sales", "3");
    copy.shows(
        "SELECT shop, cents FROM revenue ORDER BY 1",
        "north|4.50\nsouth|4.00",
    );
    copy.shows(
        "SELECT n, tags[1], tags[2] IS NULL, made FROM large",
        "20|a \"b|t|2026-01-01 10:00:00",
    );

    shop.change();
    copy.shows("SELECT id FROM sales ORDER BY 1", "1\n2\n4");
    copy.shows(
        "SELECT shop, cents FROM revenue ORDER BY 1",
        "north|4.50\nwest|7.00",
    );
    let mut status = String::new();
    wait_until(
        "the sink stops at the row that its destination refuses",
        || {
            status = shop.rig.flow("describe copy-large").succeeds();
            status.contains("change the destination")
        },
    );
    assert!(!status.contains("on-error"), "{status}");
    copy.sql("ALTER TABLE large DROP CONSTRAINT large_n_check");
    shop.rig.flow("resume copy-large").succeeds();
    copy.shows("SELECT n FROM large ORDER BY 1", "20\n30");

    shop.sql("CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT shop, sum(cents) AS cents, count(*) AS n FROM sales WHERE id < 4 GROUP BY shop");
    copy.shows("SELECT * FROM revenue", "north|4.50|2");
}

#[test]
fn the_name_of_a_parent_table_is_refused_because_its_topic_lacks_the_children() {
    let rig = Rig::new();
    let server = Postgres::start(
        "CREATE TABLE parent (id int PRIMARY KEY, n int); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent);
        INSERT INTO parent VALUES (1, 1); INSERT INTO child VALUES (2, 10)",
    );
    let section = format!(
        "postgres: {{url: '{}', tables: [parent], topic-per-table: true}}",
        server.url("postgres")
    );
    rig.file("db", ["postgres-source", "db"], "", &section);
    let _source = rig.run("db");
    rig.values("db.public.child", 1);
    let sum = |rows: &str| {
        let mut command = rig
            .workspace
            .command(&format!("sql -b {} -o csv -e", rig.broker.address));
        Process::spawn(command.arg(format!("SELECT sum(n) AS n FROM {rows}")))
    };
    sum(r#""db.public.parent""#).fails_with("UNION ALL adds the topics of its children");
    let both = r#"(SELECT n FROM typed."db.public.parent" UNION ALL SELECT n FROM "db.public.child") AS t"#;
    assert_eq!(sum(both).succeeds(), "n\n11\n");
}
