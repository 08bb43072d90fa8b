//! The destination of a sink equals its table, whatever becomes of that table or of the sink.

use super::cdc_copies::Shop;
use super::mysql::{Flavor, MySql};
use super::postgres::{Connection, Postgres};
use super::rig::{Rig, duckdb, logs, output};
use crate::broker::{batches, record};
use crate::harness::wait_until;

/// A captured table, a keyed view and an append-only view, with the columns that are compared.
const TABLES: [(&str, &[&str]); 3] = [
    ("sales", &["id", "shop"]),
    ("latest", &["shop", "n"]),
    ("big", &["n"]),
];
const SCHEMA: &str = "CREATE TABLE sales (id bigint PRIMARY KEY, shop varchar(9), cents numeric(10, 2));
    CREATE TABLE latest (shop varchar(9) PRIMARY KEY, n numeric(30, 4)); CREATE TABLE big (n numeric(30, 4))";
const KEYED_BY_N: &str =
    "DROP TABLE latest; CREATE TABLE latest (shop varchar(9), n bigint PRIMARY KEY, more int)";

/// A system that holds copies of tables.
pub(crate) trait Target {
    /// Deploys the sink `copy-TABLE`.
    fn deploy(&self, shop: &Shop, table: &str);
    /// Returns the rows of a copy, with `|` between their values, unless it cannot be read now.
    fn rows(&self, table: &str, columns: &[&str]) -> Option<Vec<String>>;
    /// Runs DDL, and returns false if the target needs none.
    fn alter(&self, _statements: &str) -> bool {
        false
    }
}

#[track_caller]
fn shows(target: &dyn Target, (table, columns): (&str, &[&str]), expected: &str) {
    let plain = |value: &str| {
        value
            .parse()
            .map_or(value.to_owned(), |it: f64| it.to_string())
    };
    let mut last = None;
    wait_until(&format!("the copy of {table} has '{expected}'"), || {
        let rows = target.rows(table, columns).map(|rows| {
            let mut rows = Vec::from_iter(
                rows.iter()
                    .map(|it| Vec::from_iter(it.split('|').map(plain)).join("|")),
            );
            rows.sort();
            rows.join(" ")
        });
        if std::mem::replace(&mut last, rows) != last {
            eprintln!("{table}: {last:?}");
        }
        last.as_deref() == Some(expected)
    });
}

/// Takes the copies of [`TABLES`] through replacements, wider types and redeployments.
pub(crate) fn cross(shop: &Shop, target: &dyn Target) {
    let all_show = |expected: [&str; 3]| {
        std::iter::zip(TABLES, expected).for_each(|(table, rows)| shows(target, table, rows))
    };
    let replace = |latest: &str, big: &str| {
        for (view, query) in [("latest", latest), ("big", big)] {
            shop.sql(&format!(
                "CREATE OR REPLACE MATERIALIZED VIEW {view} AS SELECT {query}"
            ));
        }
    };
    let deploy = || TABLES.iter().for_each(|it| target.deploy(shop, it.0));
    let delete = || {
        TABLES.iter().for_each(|it| {
            drop(
                shop.rig
                    .flow(&format!("delete copy-{} --yes", it.0))
                    .succeeds(),
            )
        })
    };

    shop.sql("DROP MATERIALIZED VIEW revenue; DROP MATERIALIZED VIEW large");
    replace(
        "shop, max(id) AS n FROM sales GROUP BY shop",
        "n FROM payments WHERE n > 9",
    );
    target.alter(SCHEMA);
    deploy();
    all_show(["1|north 2|north 3|south", "north|2 south|3", "20"]);
    shop.change();
    all_show(["1|north 2|north 4|west", "north|2 west|4", "20 30"]);

    // Other queries.
    replace(
        "shop, max(id) AS n FROM sales WHERE shop <> 'west' GROUP BY shop",
        "n FROM payments WHERE n > 25",
    );
    all_show(["1|north 2|north 4|west", "north|2", "30"]);

    // Wider types, in the database and in the queries.
    shop.server.sql(
        "ALTER TABLE sales ALTER id TYPE bigint; INSERT INTO sales VALUES (5000000000, 'east', 1)",
    );
    let sales = "1|north 2|north 4|west 5000000000|east";
    all_show([sales, "east|5000000000 north|2", "30"]);
    replace(
        "shop, max(id) + 0.5 AS n FROM sales WHERE shop <> 'west' GROUP BY shop",
        "n + 0.25 AS n FROM payments WHERE n > 25",
    );
    all_show([sales, "east|5000000000.5 north|2.5", "30.25"]);

    // New sinks repeat no row, and miss no deletion.
    delete();
    shop.server.sql("DELETE FROM sales WHERE shop = 'east'");
    shop.sql("INSERT INTO payments (n) VALUES (40)");
    deploy();
    all_show(["1|north 2|north 4|west", "north|2.5", "30.25 40.25"]);

    // The views get new topics while they have no sinks.
    delete();
    shop.sql("DROP MATERIALIZED VIEW latest; DROP MATERIALIZED VIEW big");
    replace(
        "shop, max(id) AS n FROM sales WHERE shop = 'west' GROUP BY shop",
        "n FROM payments WHERE n < 25",
    );
    deploy();
    all_show(["1|north 2|north 4|west", "west|4", "1 20"]);

    // Another key, an added column, and a view without rows.
    replace(
        "min(shop) AS shop, id AS n, 1 AS more FROM sales WHERE id < 4 GROUP BY id",
        "n FROM payments WHERE n > 99",
    );
    if target.alter("SELECT 1") {
        shows(target, TABLES[1], "");
        target.alter(KEYED_BY_N);
        shop.rig.flow("resume copy-latest").succeeds();
    }
    all_show(["1|north 2|north 4|west", "north|1 north|2", ""]);

    // The table is captured into a new topic, which never had the deleted row.
    shop.rig.flow("delete shop --yes").succeeds();
    shop.rig.broker.delete("sales");
    shop.server.sql("DELETE FROM sales WHERE id = 1");
    shop.capture();
    all_show(["2|north 4|west", "north|2", ""]);
}

/// A database, with the address of a sink and a function that runs statements.
struct Database<F>(String, F);

impl<F: Fn(&str) -> String> Target for Database<F> {
    fn deploy(&self, shop: &Shop, table: &str) {
        shop.deploy(
            &format!("copy-{table}"),
            "sql-sink",
            table,
            &format!("sql: {{url: '{}'}}", self.0),
        );
    }

    fn rows(&self, table: &str, columns: &[&str]) -> Option<Vec<String>> {
        let rows = self.1(&format!("SELECT {} FROM {table}", columns.join(", ")));
        Some(rows.lines().map(str::to_owned).collect())
    }

    fn alter(&self, statements: &str) -> bool {
        self.1(statements);
        true
    }
}

/// Creates a second database in the shop's server.
fn second_database(shop: &Shop) -> (Connection, String) {
    shop.server.sql("CREATE DATABASE copy");
    (shop.server.connect("copy"), shop.server.url("copy"))
}

#[track_caller]
fn describes(shop: &Shop, job: &str, text: &str) {
    wait_until(&format!("job {job} says '{text}'"), || {
        shop.rig
            .flow(&format!("describe {job}"))
            .succeeds()
            .contains(text)
    });
}

#[test]
fn postgres_equals_each_kind_of_table_through_all_changes() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    let target = Database(url, |it: &str| copy.sql(it));
    null_is_a_key(&shop, &target);
    cross(&shop, &target);
}

#[test]
fn mariadb_equals_each_kind_of_table_through_all_changes() {
    let server = MySql::start(Flavor::MariaDb, "DO 1");
    let (shop, target) = (
        Shop::start(),
        Database(server.url(), |it: &str| server.sql(it)),
    );
    null_is_a_key(&shop, &target);
    cross(&shop, &target);
}

#[test]
fn a_replacement_deletes_only_the_rows_of_the_sink() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    copy.sql(
        "CREATE TABLE revenue (shop text PRIMARY KEY, cents numeric); INSERT INTO revenue VALUES ('theirs', 1);
        CREATE TABLE large (n int, tags text[], made timestamp); INSERT INTO large VALUES (7)",
    );
    let target = Database(url, |it: &str| copy.sql(it));
    for table in ["revenue", "large"] {
        target.deploy(&shop, table);
    }
    copy.shows("SELECT count(*) FROM revenue", "3");
    copy.shows("SELECT count(*) FROM large", "2");

    shop.sql(
        "CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT shop FROM sales WHERE id < 3 GROUP BY shop;
        CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT n FROM payments WHERE n < 9",
    );
    copy.shows("SELECT * FROM revenue ORDER BY 1", "north|\ntheirs|1");
    describes(&shop, "copy-large", "empty it or choose another");
    assert_eq!(copy.sql("SELECT n FROM large ORDER BY 1"), "7\n20");
    copy.sql("DELETE FROM large");
    shop.rig.flow("resume copy-large").succeeds();
    copy.shows("SELECT n FROM large", "1");

    // An emptied destination is filled again by a reset.
    copy.sql("DELETE FROM large");
    target.deploy(&shop, "large");
    shop.rig
        .flow("deploy connector.yaml --reset")
        .fails_with("pass --yes");
    shop.rig
        .flow("deploy connector.yaml --reset --yes")
        .succeeds();
    copy.shows("SELECT n FROM large", "1");
}

#[test]
fn rows_that_others_add_to_a_copy_are_never_deleted() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    copy.sql("CREATE TABLE revenue (shop text PRIMARY KEY, cents numeric); CREATE TABLE large (n int, tags text[], made timestamp)");
    let target = Database(url, |it: &str| copy.sql(it));
    for table in ["revenue", "large"] {
        target.deploy(&shop, table);
    }
    copy.shows("SELECT count(*) FROM revenue", "2");
    copy.shows("SELECT n FROM large", "20");
    copy.sql("INSERT INTO revenue VALUES ('theirs', 1); INSERT INTO large VALUES (7)");

    shop.rig.flow("delete copy-revenue --yes").succeeds();
    shop.sql("DROP MATERIALIZED VIEW revenue; CREATE MATERIALIZED VIEW revenue AS SELECT shop FROM sales WHERE id < 3 GROUP BY shop");
    shop.sql("CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT n FROM payments WHERE n < 9");
    target.deploy(&shop, "revenue");
    for (table, before, after) in [("revenue", "3", "1"), ("large", "2", "1")] {
        let count = format!("SELECT count(*) FROM {table}");
        describes(
            &shop,
            &format!("copy-{table}"),
            "empty it or choose another",
        );
        assert_eq!(copy.sql(&count), before);
        copy.sql(&format!("DELETE FROM {table}"));
        shop.rig.flow(&format!("resume copy-{table}")).succeeds();
        copy.shows(&count, after);
    }
}

#[test]
fn another_destination_gets_all_rows_and_no_rounded_ones() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    copy.sql("CREATE TABLE revenue (shop text PRIMARY KEY, cents numeric(9, 2)); CREATE TABLE large (n int, tags text[], made timestamp);
        CREATE TABLE revenue2 (LIKE revenue INCLUDING ALL); CREATE TABLE large2 (LIKE large); INSERT INTO large2 VALUES (7)");
    for (suffix, large) in [("", "20"), ("2", "7\n20"), ("", "20")] {
        for table in ["revenue", "large"] {
            shop.deploy(
                &format!("copy-{table}"),
                "sql-sink",
                table,
                &format!("sql: {{url: '{url}', table: {table}{suffix}}}"),
            );
        }
        copy.shows(&format!("SELECT count(*) FROM revenue{suffix}"), "2");
        copy.shows(&format!("SELECT n FROM large{suffix} ORDER BY 1"), large);
    }
    shop.sql("INSERT INTO payments (n) VALUES (40)");
    copy.shows("SELECT n FROM large ORDER BY 1", "20\n40");

    shop.sql("CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT shop, count(*) + 0.125 AS cents FROM sales GROUP BY shop");
    describes(&shop, "copy-revenue", "give the column a larger scale");
    copy.sql("ALTER TABLE revenue ALTER cents TYPE numeric(9, 3)");
    shop.rig.flow("resume copy-revenue").succeeds();
    copy.shows(
        "SELECT * FROM revenue ORDER BY 1",
        "north|2.125\nsouth|1.125",
    );
}

#[test]
fn views_that_select_no_key_are_copied() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    copy.sql("CREATE TABLE total (n int, _row_id varchar(32) UNIQUE); CREATE TABLE hourly (window_start timestamp UNIQUE, n int); CREATE TABLE sizes (n int)");
    shop.sql(
        "CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM payments;
        CREATE MATERIALIZED VIEW sizes AS SELECT count(*) AS n FROM sales GROUP BY shop;
        CREATE MATERIALIZED VIEW hourly AS SELECT window_start, count(*) AS n
        FROM TUMBLE(TABLE payments, DESCRIPTOR(made), INTERVAL '1' HOUR) GROUP BY window_start, window_end",
    );
    let target = Database(url, |it: &str| copy.sql(it));
    for table in ["total", "sizes", "hourly"] {
        target.deploy(&shop, table);
    }
    copy.shows("SELECT n FROM total", "2");
    describes(
        &shop,
        "copy-sizes",
        r#"ALTER TABLE "sizes" ADD COLUMN _row_id varchar(32) UNIQUE"#,
    );
    copy.sql(r#"ALTER TABLE "sizes" ADD COLUMN _row_id varchar(32) UNIQUE"#);
    copy.shows("SELECT n FROM sizes ORDER BY 1", "1\n2");

    shop.sql("INSERT INTO payments (n, made) VALUES (3, '2026-01-01 10:30')");
    shop.server.sql("INSERT INTO sales VALUES (4, 'south', 1)");
    copy.shows("SELECT n FROM total", "3");
    copy.shows("SELECT n FROM sizes", "2\n2");
    copy.shows(
        "SELECT * FROM hourly ORDER BY 1",
        "2026-01-01 10:00:00|2\n|1",
    );
}

/// Gives a view a group whose key is NULL, changes it, and removes it.
fn null_is_a_key(shop: &Shop, target: &dyn Target) {
    target.alter("CREATE TABLE sizes (shop varchar(9) UNIQUE, n int)");
    shop.sql("CREATE MATERIALIZED VIEW sizes AS SELECT shop, count(*) AS n FROM sales WHERE id > 6 GROUP BY shop");
    target.deploy(shop, "sizes");
    for (change, rows) in [
        ("INSERT INTO sales (id) VALUES (7)", "1"),
        ("INSERT INTO sales (id) VALUES (8)", "2"),
        ("DELETE FROM sales WHERE id > 6", ""),
    ] {
        shop.server.sql(change);
        shows(target, ("sizes", &["n"]), rows);
    }
}

#[test]
fn a_new_sink_deletes_the_rows_whose_tombstones_have_expired() {
    let shop = Shop::start();
    let (copy, url) = second_database(&shop);
    copy.sql("CREATE TABLE revenue (shop text PRIMARY KEY, cents numeric)");
    let target = Database(url, |it: &str| copy.sql(it));
    copy.sql("CREATE TABLE sales (id int PRIMARY KEY, shop text, cents numeric)");
    let broker = &shop.rig.broker;
    for (table, count) in [("revenue", "2"), ("sales", "3")] {
        target.deploy(&shop, table);
        copy.shows(&format!("SELECT count(*) FROM {table}"), count);
        shop.rig
            .flow(&format!("delete copy-{table} --yes"))
            .succeeds();
    }
    let expire = |topic: &str| {
        broker.admin(&format!("topic alter {topic} --yes --set segment.ms=100 --set min.cleanable.dirty.ratio=0 --set delete.retention.ms=1 --set min.compaction.lag.ms=0"))
    };
    expire("revenue");
    shop.server.sql("DELETE FROM sales WHERE shop = 'south'");
    wait_until("the tombstone has expired", || {
        shop.server.sql("UPDATE sales SET cents = cents + 1");
        !broker
            .read("revenue", |it| crate::broker::text(it.key))
            .concat()
            .contains("south")
    });
    target.deploy(&shop, "revenue");
    copy.shows("SELECT shop FROM revenue", "north");

    // A sink never empties the destination of a captured table.
    expire("sales");
    wait_until("the tombstone of the sale has expired", || {
        shop.server.sql("UPDATE sales SET cents = cents + 1");
        let keys = broker.read("sales", |it| crate::broker::text(it.key));
        !keys.concat().contains(r#""id":3"#)
    });
    target.deploy(&shop, "sales");
    describes(&shop, "copy-sales", "whose tombstones have expired");
    copy.sql("DELETE FROM sales");
    shop.rig.flow("resume copy-sales").succeeds();
    copy.shows("SELECT id FROM sales ORDER BY 1", "1\n2");
}

#[test]
fn a_compacted_topic_of_json_rows_is_copied_by_its_keys() {
    let rig = Rig::new();
    rig.broker
        .admin("topic create stock --partitions 1 --config cleanup.policy=compact");
    let schema = "CREATE TABLE stock (sku text PRIMARY KEY, n int CHECK (n < 9), note text)";
    let server = Postgres::start(schema);
    output(&mut duckdb(&rig.workspace, "copy.db", schema));
    let send = |key: &str, value: Option<&str>| {
        let mut row = record("");
        (row.key, row.value) = (Some(key.as_bytes()), value.map(str::as_bytes));
        rig.broker.send(batches("stock", 0, [row]));
    };
    let file = |name: &str, kind: &str, section: &str| {
        rig.workspace.write(
            &format!("{name}.yaml"),
            format!("meta: {{name: {name}, type: {kind}, topic: stock}}\n{section}"),
        );
    };
    file(
        "copy",
        "sql-sink",
        &format!("sql: {{url: '{}'}}", server.url("postgres")),
    );
    file("duck", "duckdb-sink", "duckdb: {url: copy.db}");
    let mut sink = rig.run("copy");

    send("a", Some(r#"{"n":1,"note":"old"}"#));
    send("b", Some(r#"{"sku":"b","n":2}"#));
    server.shows("SELECT count(*) FROM stock", "2");
    send("a", Some(r#"{"n":3}"#));
    send("b", None);
    send(r#"{"sku":"c"}"#, Some(r#"{"n":4,"note":"new"}"#));
    let (query, rows) = (
        "SELECT sku, n, coalesce(note, '-') FROM stock ORDER BY 1",
        "a|3|-\nc|4|new",
    );
    server.shows(query, rows);
    rig.drain("duck", 5);
    assert_eq!(output(&mut duckdb(&rig.workspace, "copy.db", query)), rows);

    send("d", Some(r#"{"n":9}"#));
    logs(&mut sink, "change the destination");
    assert!(!sink.stderr().contains("on-error"));
}
