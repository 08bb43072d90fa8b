//! Captured tables and their views follow the migrations of their database.

use super::super::Database;
use super::site::Site;
use crate::connectors::mysql::Flavor;

/// Waits until a query of `t` gives what the database does, and so does its view `name`.
#[track_caller]
fn agree(site: &Site, name: &str, query: &str) {
    let (expected, own) = (
        site.database.sql(query),
        query.replace("FROM t", &format!("FROM {}", site.typed("t"))),
    );
    site.gives(&own, &expected);
    site.sql(&format!(
        "CREATE MATERIALIZED VIEW IF NOT EXISTS {name} AS {own}"
    ));
    site.gives(&format!("SELECT * FROM {name} ORDER BY 1"), &expected);
}

fn migrate(database: Database, partitions: i32, steps: &[&str]) {
    let site = Site::start(database);
    site.database
        .sql("CREATE TABLE t (id int PRIMARY KEY, v decimal(6, 1))");
    site.broker.create(&site.topic("t"), partitions);
    site.capture("shop", "shop", "tables: [t], topic-per-table: true");
    let total = "SELECT count(*) AS n FROM t";
    agree(&site, "counted", total);
    site.database
        .sql("INSERT INTO t VALUES (1, 10), (2, 20), (3, 30), (4, 40)");
    let sum = "SELECT count(*) AS n, sum(v) AS v FROM t";
    for step in ["DELETE FROM t WHERE id = 4"].iter().chain(steps) {
        site.database.sql(step);
        agree(&site, "counted", total);
        agree(&site, "total", sum);
        agree(&site, "copied", "SELECT id, v FROM t ORDER BY 1");
    }
    // One view is paused while its column has another name, and the other fails.
    site.flow("pause total").succeeds();
    for (from, to) in [("v", "w"), ("w", "v")] {
        site.database.sql(&format!(
            "ALTER TABLE t RENAME COLUMN {from} TO {to}; UPDATE t SET {to} = {to} + 1 WHERE id = 1"
        ));
        let query = format!("SELECT sum({to}) FROM");
        site.gives(
            &format!("{query} {}", site.typed("t")),
            &site.database.sql(&format!("{query} t")),
        );
    }
    site.flow("resume total").succeeds();
    site.flow("resume copied").succeeds();
    agree(&site, "total", sum);
    agree(&site, "copied", "SELECT id, v FROM t ORDER BY 1");

    let before = site.database.sql(sum);
    site.database
        .sql("ALTER TABLE t RENAME COLUMN id TO num; INSERT INTO t VALUES (9, 90)");
    let after = site.database.sql(sum);
    crate::harness::wait_until("the view follows the renamed key", || {
        let mut query = site.psql("SELECT * FROM total");
        query.exit_code();
        let read = query.stdout() + &query.stderr();
        let is_right = [before.trim(), after.trim()].contains(&read.trim());
        // The table has no topic for a moment while that is replaced.
        let excuses = [
            "table `total` is incomplete",
            "job 'total' is outdated",
            "so table `total`",
            r#"table "total" does not exist"#,
            "topic 'total'",
        ];
        assert!(
            is_right || excuses.iter().any(|it| read.contains(it)),
            "{read}"
        );
        read.trim() == after.trim()
    });
    agree(&site, "total", sum);
    agree(&site, "later", sum);
    crate::harness::wait_until("the view of the former column has a notice", || {
        site.sql("SELECT * FROM copied").contains("is outdated")
    });

    site.database.sql("ALTER TABLE t RENAME TO u");
    crate::harness::wait_until("the view of the missing table has a notice", || {
        site.sql("SELECT * FROM later")
            .contains("has other tables now")
    });
    site.database
        .sql("ALTER TABLE u RENAME TO t; DELETE FROM t WHERE num = 9");
    agree(&site, "later", sum);

    site.flow("pause shop").succeeds();
    assert!(
        site.sql("SELECT * FROM total")
            .contains("job 'shop' is paused")
    );
    site.flow("resume shop").succeeds();
    agree(&site, "later", sum);
    site.database.sql("DROP TABLE t");
    let notice = "job 'shop' was deleted or has other tables now, so table `later` lacks";
    crate::harness::wait_until("the view of the dropped table has a notice", || {
        site.sql("SELECT * FROM later").contains(notice)
    });
}

#[test]
fn views_follow_the_migrations_of_postgres() {
    migrate(
        Database::postgres(""),
        3,
        &[
            "ALTER TABLE t ALTER id TYPE bigint; INSERT INTO t VALUES (3000000000, 1)",
            "ALTER TABLE t ALTER v TYPE numeric(12, 3); INSERT INTO t VALUES (5, 0.125)",
            "ALTER TABLE t RENAME TO u; INSERT INTO u VALUES (6, 6); ALTER TABLE u RENAME TO t",
        ],
    );
}

#[test]
fn views_keep_their_topics_when_a_large_value_arrives_before_they_have_followed() {
    let site = Site::start(Database::postgres(""));
    site.database
        .sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10), (2, 20)");
    site.capture("shop", "shop", "tables: [t], topic-per-table: true");
    let views = [
        ("copied", "SELECT id, v FROM t ORDER BY 1"),
        ("largest", "SELECT max(v) AS v FROM t"),
        (
            "grouped",
            "SELECT count(*) AS n FROM t GROUP BY v ORDER BY 1",
        ),
    ];
    let topic_ids = || {
        views.map(|(name, query)| {
            agree(&site, name, query);
            let found = site
                .broker
                .runtime
                .block_on(site.broker.client.find_topic(name));
            found.unwrap().unwrap().id
        })
    };
    let before = topic_ids();
    for (name, _) in views {
        site.flow(&format!("pause {name}")).succeeds();
    }
    site.database.sql(
        "ALTER TABLE t ALTER id TYPE bigint, ALTER v TYPE bigint; INSERT INTO t VALUES (3000000000, 4000000000);
        UPDATE t SET v = 11 WHERE id = 1; DELETE FROM t WHERE id = 2",
    );
    site.gives(
        &format!("SELECT sum(v) FROM {}", site.typed("t")),
        &site.database.sql("SELECT sum(v) FROM t"),
    );
    for (name, _) in views {
        site.flow(&format!("resume {name}")).succeeds();
    }
    assert_eq!(topic_ids(), before);
}

#[test]
fn views_follow_the_migrations_of_mysql() {
    migrate(
        Database::mysql(Flavor::MySql, ""),
        1,
        &["ALTER TABLE t MODIFY id bigint; INSERT INTO t VALUES (3000000000, 1)"],
    );
}

#[test]
fn a_view_has_a_notice_until_it_compares_as_its_column_does() {
    let site = Site::start(Database::postgres(""));
    site.database.sql(
        "CREATE EXTENSION citext; CREATE TABLE t (id int PRIMARY KEY, c text);
        INSERT INTO t VALUES (1, 'a'), (2, 'A'), (3, 'A')",
    );
    site.capture("shop", "shop", "tables: [t], topic-per-table: true");
    let count = "SELECT count(*) AS n FROM t WHERE c = 'a'";
    agree(&site, "counted", count);
    // Only the second change rewrites the rows. The old comparisons would give 2, and then 0.
    for (id, data_type) in [(4, "citext"), (5, "char(3)")] {
        let before = site.database.sql(count);
        site.database.sql(&format!(
            "BEGIN; ALTER TABLE t ALTER c TYPE {data_type}; INSERT INTO t VALUES ({id}, 'a'); COMMIT"
        ));
        let after = site.database.sql(count);
        crate::harness::wait_until("the view follows the type", || {
            let mut query = site.psql("SELECT * FROM counted");
            query.exit_code();
            let (read, is_told) = (query.stdout(), !query.stderr().is_empty());
            let is_right = [before.trim(), after.trim()].contains(&read.trim());
            assert!(is_right || is_told, "{data_type}: {read}");
            !is_told && read.trim() == after.trim()
        });
    }
}

#[test]
fn values_keep_the_meaning_that_they_have_in_postgres() {
    let site = Site::start(Database::postgres(""));
    site.database.sql("CREATE TYPE level AS ENUM ('low', 'it''s', 'high'); CREATE DOMAIN code AS char(6);
        CREATE TABLE t (id int PRIMARY KEY, status code, lvl level, took interval, ts timestamp, tz timestamptz, d date);
        INSERT INTO t VALUES (1, 'paid', 'low', '9 days', 'infinity', 'infinity', 'infinity'), (2, 'paid', 'high', '10 days', '2024-01-31', NULL, '2024-01-31'),
            (3, 'open', 'low', '1 hour', '-infinity', '-infinity', '-infinity')");
    site.capture("shop", "shop", "tables: [t], topic-per-table: true");
    let greatest =
        "SELECT max(lvl) AS lvl, max(took) AS took, max(ts) AS ts FROM t WHERE status = 'paid'";
    agree(&site, "greatest_values", greatest);
    agree(&site, "times", "SELECT id, lvl, tz, d, ts + INTERVAL '1' DAY AS later, CAST(ts AS date) AS dated, date_trunc('month', ts) AS cut, ts = 'infinity' AS is_open,
        d > DATE '9999-12-31' AS is_far, EXTRACT(YEAR FROM NULLIF(NULLIF(ts, 'infinity'), '-infinity')) AS y FROM t ORDER BY 1");
    site.gives("SELECT max(lvl) FROM times", "high");
    site.psql("SELECT later - cut FROM times")
        .fails_with("NULLIF(x, 'infinity')");

    site.database.sql("ALTER TYPE level ADD VALUE 'acute'");
    site.database.sql("UPDATE t SET lvl = 'acute' WHERE id = 1");
    agree(&site, "greatest_values", greatest);
    site.gives("SELECT max(lvl) FROM times", "acute");
}

#[test]
fn times_keep_the_meaning_that_they_have_in_mysql() {
    let site = Site::start(Database::mysql(Flavor::MySql, ""));
    site.database.sql("CREATE TABLE t (id int PRIMARY KEY, v time(3), w time);
        INSERT INTO t VALUES (1, '08:00', '08:00'), (2, '10:00:00.25', '20:00'), (4, '100:00', '100:00'), (8, '-00:00:00.5', '-02:00'), (16, '-01:00', '-01:00')");
    site.capture("shop", "shop", "tables: [t], topic-per-table: true");
    let queries = [
        "SELECT sum(id) AS ids, min(w) AS a, max(w) AS b FROM t WHERE v < '9:00' OR v = '10:00:00.25'",
        "SELECT id, rank() OVER (ORDER BY v) AS place, w FROM t ORDER BY 1",
        "SELECT sum(id) AS ids FROM t WHERE w BETWEEN TIME '07:00:00' AND TIME '21:00:00' OR v = w",
    ];
    for change in [
        "SELECT 1",
        "UPDATE t SET v = '-838:00:00' WHERE id = 4; DELETE FROM t WHERE id = 8",
    ] {
        site.database.sql(change);
        for (at, query) in queries.iter().enumerate() {
            agree(&site, &format!("v{at}"), query);
        }
    }
    site.gives("SELECT w::time FROM v1 WHERE id = 2", "20:00:00");
}
