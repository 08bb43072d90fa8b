//! Tables and their views keep their rows as they age, or say that they do not.

mod migrations;
mod site;

use super::{Database, Stage};
use crate::broker::{Broker, thalweg};
use crate::connectors::mysql::Flavor;
use crate::connectors::rig::{Rig, logs};
use crate::harness::{Process, Workspace, wait_until};
use site::{Site, becomes};

const COMPACTED: &str = "compact -1 604800000";
const WHOLE: &str = "delete -1 0";
const NO_LONGER_COMPACTED: &str = "delete -1 604800000";
const EXPIRED: &str = "have expired or were deleted";

impl Site {
    fn typed(&self, table: &str) -> String {
        format!(r#"typed."{}""#, self.topic(table))
    }

    /// Waits until `rows` has the count and the sum of a table of the database.
    #[track_caller]
    fn equals(&self, rows: &str, table: &str) {
        let [query, original] =
            [rows, table].map(|it| format!("SELECT count(*), sum(v) FROM {it}"));
        self.gives(&query, &self.database.sql(&original));
    }

    fn create_total(&self, view: &str, rows: &str) -> String {
        self.sql(&format!(
            "CREATE MATERIALIZED VIEW {view} AS SELECT count(*) AS n, sum(v) AS v FROM {rows}"
        ))
    }

    #[track_caller]
    fn has_total(&self, view: &str, table: &str) {
        let expected = self
            .database
            .sql(&format!("SELECT count(*), sum(v) FROM {table}"));
        self.gives(&format!("SELECT n, v FROM {view}"), &expected);
    }

    /// Deploys an `iceberg-sink` for the table `orders`.
    fn create_lake(&self, name: &str) {
        let warehouse = self.workspace.path("warehouse").display().to_string();
        let section = format!(
            "iceberg: {{catalog: {{type: hadoop, warehouse: '{warehouse}'}}, table: db.{name}, format: debezium-json, commit-interval: 500ms}}"
        );
        self.deploy(name, ["iceberg-sink", &self.topic("orders")], &section);
    }

    #[track_caller]
    fn has_lake(&self, name: &str) {
        self.workspace.write("read.sql", format!("CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'hadoop', 'warehouse' = 'warehouse'); SELECT id, v FROM lake.db.{name}"));
        let sorted = |text: String| {
            crate::iceberg::scripts::sorted(text.lines().map(str::to_owned)).join(" ")
        };
        let expected = self
            .database
            .sql("SELECT CONCAT('+I[', id, ', ', v, ']') FROM orders");
        becomes(name, &sorted(expected), || {
            let mut query = self.flow("run read.sql");
            query.exit_code();
            sorted(query.stdout())
        });
    }

    /// Deploys an `sql-sink` from the topic of `orders` to another database of a PostgreSQL server.
    fn create_copy(&self, name: &str) {
        if let Database::Postgres(server) = &self.database {
            server.sql(&format!("CREATE DATABASE {name}"));
            Process::spawn(
                &mut server.psql(name, "CREATE TABLE orders (id int PRIMARY KEY, v int)"),
            )
            .succeeds();
            self.deploy(
                name,
                ["sql-sink", &self.topic("orders")],
                &format!("sql: {{url: '{}'}}", server.url(name)),
            );
        }
    }

    #[track_caller]
    fn has_copy(&self, name: &str) {
        if let Database::Postgres(server) = &self.database {
            let query = "SELECT * FROM orders ORDER BY id";
            becomes(name, &server.sql(query), || {
                Process::spawn(&mut server.psql(name, query)).succeeds()
            });
        }
    }
}

/// `drop_key` follows `ALTER TABLE`, with `$t` for the table's name.
fn age(database: Database, drop_key: &str) {
    const KEYED: [&str; 4] = ["orders", "emptied", "unkeyed", "rekeyed"];
    KEYED.iter().for_each(|it| database.create(it));
    database
        .sql("CREATE TABLE notes (id int, v int); INSERT INTO notes VALUES (1, 5), (1, 5), (2, 6)");
    database.log_old_rows("notes");
    let (mut site, tables) = (Site::start(database), [&KEYED[..], &["notes"]].concat());
    site.capture(
        "shop",
        "shop",
        &format!("tables: [{}], topic-per-table: true", tables.join(", ")),
    );
    let change_all = |site: &Site, sql: &str| {
        site.database.sql(&String::from_iter(
            tables.iter().map(|it| sql.replace("$t", it) + ";"),
        ));
        tables
            .iter()
            .for_each(|it| site.equals(&site.typed(it), it));
    };
    change_all(&site, "INSERT INTO $t VALUES (3, 30), (4, 40)");
    site.has_settings(&site.topic("orders"), COMPACTED);
    site.has_settings(&site.topic("notes"), WHOLE);

    site.create_total("total", &site.typed("orders"));
    site.create_lake("lake");
    site.create_copy("early");
    site.sql("CREATE TABLE payments (shop TEXT, v INT); INSERT INTO payments VALUES ('north', 450), ('south', 3)");
    site.sql("CREATE MATERIALIZED VIEW large AS SELECT shop, v FROM payments WHERE v > 100");
    site.sql("CREATE TABLE larger AS SELECT v FROM large WHERE v > 200");
    let check_readers = |site: &Site, payments: &str| {
        site.has_total("total", "orders");
        site.has_lake("lake");
        site.has_copy("early");
        for rows in ["payments WHERE v > 3", "large", "larger"] {
            site.gives(&format!("SELECT sum(v) FROM {rows}"), payments);
        }
    };
    change_all(
        &site,
        "UPDATE $t SET v = v + 1 WHERE id < 3; DELETE FROM $t WHERE id = 2; UPDATE $t SET id = 5 WHERE id = 3",
    );
    check_readers(&site, "450");

    site.move_to(8);
    site.sql("INSERT INTO payments VALUES ('north', 300)");
    change_all(&site, "INSERT INTO $t VALUES (8, 80)");
    KEYED.iter().for_each(|it| site.await_compaction(it));
    site.create_total("later", &site.typed("orders"));
    site.database.sql(&format!(
        "TRUNCATE emptied; ALTER TABLE unkeyed {}; ALTER TABLE rekeyed {}, ADD PRIMARY KEY (v)",
        drop_key.replace("$t", "unkeyed"),
        drop_key.replace("$t", "rekeyed")
    ));
    change_all(
        &site,
        "INSERT INTO $t VALUES (9, 90); DELETE FROM $t WHERE id = 5",
    );
    site.has_settings(&site.topic("unkeyed"), NO_LONGER_COMPACTED);
    check_readers(&site, "750");

    site.move_to(32);
    change_all(&site, "INSERT INTO $t VALUES (32, 320)");
    site.sql(&format!(
        "CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(v) AS v, max(v) AS top FROM {}",
        site.typed("orders")
    ));
    site.flow("deploy shop.yaml --reset --yes").succeeds();
    site.create_lake("new_lake");
    site.create_copy("late");
    for table in &KEYED[1..] {
        site.create_total(&format!("of_{table}"), &site.typed(table));
    }
    change_all(&site, "UPDATE $t SET v = v + 1 WHERE id IN (1, 9)");
    check_readers(&site, "750");
    site.has_total("later", "orders");
    site.has_lake("new_lake");
    site.has_copy("late");
    KEYED[1..]
        .iter()
        .for_each(|it| site.has_total(&format!("of_{it}"), it));
    site.has_settings(&site.topic("emptied"), COMPACTED);
    let jobs = site.flow("list -o json").succeeds();
    assert!(
        !jobs.contains("\"warnings\"") && !jobs.contains("\"failed\""),
        "{jobs}"
    );
}

#[test]
fn tables_of_postgres_and_their_views_keep_every_row_for_32_days() {
    age(Database::postgres(""), "DROP CONSTRAINT $t_pkey");
}

#[test]
fn tables_of_mysql_and_their_views_keep_every_row_for_32_days() {
    age(Database::mysql(Flavor::MySql, ""), "DROP PRIMARY KEY");
}

#[test]
fn a_new_topic_keeps_what_its_readers_need() {
    let site = Site::start(Database::postgres(""));
    site.database.create("a");
    site.database.create("b");
    site.broker.admin("topic create prepared --partitions 2");
    site.broker
        .admin("topic create chosen -c retention.ms=5000000");
    let cases = [
        ("one", "tables: [a]", COMPACTED),
        ("prepared", "tables: [a]", COMPACTED),
        ("chosen", "tables: [a]", "delete 5000000 0"),
        ("two", "tables: [a, b]", WHOLE),
        ("log", "tables: [a], snapshot: false", WHOLE),
    ];
    for (name, settings, expected) in cases {
        site.capture(name, name, settings);
        site.has_settings(name, expected);
    }
    site.capture(
        "hour",
        "{meta: {name: hour}, retention: {time: 1h}}",
        "tables: [a]",
    );
    site.has_settings("hour", "delete 3600000 0");

    for topic in ["one", "prepared", "chosen", "hour"] {
        site.equals(&format!(r#"typed."{topic}""#), "a");
    }
    site.broker.admin("topic create spread --partitions 2");
    for (view, query, expected) in [
        (
            "longest",
            r#"SELECT op FROM topics."hour" UNION ALL SELECT op FROM topics.chosen"#,
            "delete 5000000 0",
        ),
        ("spread", r#"SELECT op FROM topics."one""#, WHOLE),
    ] {
        site.sql(&format!("CREATE MATERIALIZED VIEW {view} AS {query}"));
        site.has_settings(view, expected);
    }

    // Until the first compaction, a job that needs every event can still be edited.
    for value in ["count(*)", "count(*) + count(DISTINCT op)"] {
        site.sql(&format!(
            r#"CREATE OR REPLACE TABLE counted AS SELECT op, {value} AS n FROM topics."one" GROUP BY op"#
        ));
    }
    site.gives("SELECT n FROM counted", "3");

    // Only its user may change a topic that is compacted, although its table has no key.
    site.database.sql("CREATE TABLE c AS TABLE a");
    site.database.log_old_rows("c");
    site.broker
        .admin("topic create keyless -c cleanup.policy=compact");
    site.capture("keyless", "keyless", "tables: [c]");
    site.follow_advice("keyless", "keyless");
    site.flow("resume keyless").succeeds();
    site.equals("typed.keyless", "c");

    // A second table would have the same keys, whichever connector brings it.
    site.capture("one", "one", "tables: [a, b]");
    site.has_settings("one", NO_LONGER_COMPACTED);
    site.capture("other", "prepared", "tables: [b]");
    site.has_settings("prepared", NO_LONGER_COMPACTED);
}

#[test]
fn a_source_compacts_no_topic_that_it_may_not_alter() {
    let broker = Broker::start_with(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS",
    );
    for acl in [
        "all --topic _flow --prefix",
        "all --transactional-id thalweg-flow-source",
        "all --group thalweg-flow-source",
        "create,write --topic changes --prefix",
        "alter-configs --topic changes.public.b",
    ] {
        broker.admin(&format!("acl allow alice {acl}"));
    }
    let stage = Stage {
        rig: Rig {
            broker,
            workspace: Workspace::new(""),
        },
        database: Database::postgres(""),
        jobs: 0.into(),
    };
    let Stage { rig, database, .. } = &stage;
    database.create("a");
    database.create("b");
    stage.write_source("tables: [a, b], topic-per-table: true");
    let mut source = rig.flow(&format!(
        "run source.yaml -b {} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
         -X sasl.username=alice -X sasl.password=secret",
        rig.broker.sasl_address
    ));
    logs(&mut source, "connector: connected");
    logs(
        &mut source,
        "`thalweg topic alter changes.public.a --set retention.ms=-1",
    );
    for (topic, policy) in [
        ("changes.public.a", "delete"),
        ("changes.public.b", "compact"),
    ] {
        rig.values(topic, 2);
        let configs = rig.broker.client.topic_configs(topic);
        let configs = rig.broker.runtime.block_on(configs).unwrap();
        assert_eq!(
            [&configs["cleanup.policy"], &configs["retention.ms"]],
            [policy, "-1"]
        );
    }

    database.sql("ALTER TABLE a DROP CONSTRAINT a_pkey; INSERT INTO a VALUES (1, 777)");
    wait_until("the row without a key has arrived", || {
        assert!(source.is_running());
        rig.broker
            .values("changes.public.a")
            .concat()
            .contains(r#""v":777"#)
    });
}

#[test]
fn rows_under_a_renamed_key_are_refused_until_the_source_has_read_them_again() {
    rename_key(1);
}

#[test]
fn rows_under_a_renamed_key_are_refused_after_a_truncation_of_several_partitions() {
    rename_key(3);
}

fn rename_key(partitions: i32) {
    let site = Site::start(Database::postgres(""));
    site.broker.create("shop", partitions);
    site.database
        .sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(4, 12), 1");
    site.capture("shop", "shop", "tables: [t], on-unsent-change: warn");
    site.equals("typed.shop", "t");
    for change in ["TRUNCATE t", "INSERT INTO t VALUES (1, 10), (2, 20)"] {
        site.database.sql(change);
        site.equals("typed.shop", "t");
    }
    site.database
        .sql("ALTER TABLE t RENAME id TO num; INSERT INTO t VALUES (3, 30)");
    wait_until("the query is refused", || {
        let mut query = site.psql("SELECT sum(v) FROM typed.shop");
        query.exit_code() != Some(0) && query.stderr().contains("with --reset")
    });
    let total = "SELECT count(*) AS n, sum(v) AS v FROM typed.shop";
    site.workspace.write("stopped.sql", total);
    site.flow("deploy stopped.sql").succeeds();
    wait_until("the readers of a new view are told", || {
        let mut query = site.psql("SELECT v FROM stopped");
        query.exit_code();
        query.stderr().contains("lack a column of its table's key")
    });
    site.capture("shop", "shop", "tables: [t]");
    site.flow("deploy shop.yaml --reset --yes").succeeds();
    site.equals("typed.shop", "t");
    // This saves the wait for its next attempt.
    site.flow("resume stopped").succeeds();
    site.has_total("stopped", "t");
    site.create_total("after_reset", "typed.shop");
    site.has_total("after_reset", "t");

    // The earlier records lack this key too, but the source deletes their rows.
    site.database
        .sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD k serial PRIMARY KEY");
    site.gives("SELECT sum(k), sum(v) FROM typed.shop", "6|60");
    site.create_total("after_deletions", "typed.shop");
    site.has_total("after_deletions", "t");
}

#[test]
fn rows_that_expire_are_reported_and_the_advice_restores_them() {
    let mut site = Site::start(Database::postgres(""));
    let (topic, rows) = (site.topic("orders"), site.typed("orders"));
    site.database.create("orders");
    for name in [&*topic, "large"] {
        site.broker
            .admin(&format!("topic create {name} -c retention.ms=7d"));
    }
    site.capture("shop", "shop", "tables: [orders], topic-per-table: true");
    site.equals(&rows, "orders");
    site.create_total("total", &rows);
    site.has_total("total", "orders");
    site.sql("CREATE TABLE payments (v INT); INSERT INTO payments VALUES (450)");
    site.sql("CREATE MATERIALIZED VIEW large AS SELECT v FROM payments WHERE v > 100");
    site.gives("SELECT v FROM large", "450");
    site.follow_advice("large", "large");

    site.move_to(8);
    site.gives("SELECT v FROM large", "450");
    wait_until("the rows have expired", || {
        let bounds = site
            .broker
            .runtime
            .block_on(site.broker.client.bounds(&topic, &[0]));
        bounds.unwrap()[&0].start > 0
    });
    site.database.sql("INSERT INTO orders VALUES (3, 30)");
    site.has_total("total", "orders");
    for name in [&rows, &format!(r#""{topic}""#)] {
        let notices = site.sql(&format!("SELECT sum(v) FROM {name}"));
        assert!(
            notices.contains(EXPIRED) && notices.contains("--reset"),
            "{notices}"
        );
    }
    site.gives(&format!(r#"SELECT count(*) FROM topics."{topic}""#), "1");
    site.gives("SELECT count(*) FROM day8", "0");
    assert!(site.create_total("later", &rows).contains(EXPIRED));

    site.follow_advice("shop", &topic);
    site.flow("pause shop").succeeds();
    site.database.sql("DELETE FROM orders WHERE id = 1");
    site.flow("deploy shop.yaml --reset --yes").succeeds();
    site.flow("resume shop").succeeds();
    site.equals(&rows, "orders");
    site.sql(&format!(
        "CREATE MATERIALIZED VIEW copied AS SELECT id, v FROM {rows}"
    ));
    site.equals("copied", "orders");
    site.has_total("total", "orders");
    site.has_total("later", "orders");
    wait_until("no job warns", || {
        !site
            .flow("list -o json")
            .succeeds()
            .contains("\"warnings\"")
    });

    site.broker.admin("topic delete-records large --all --yes");
    wait_until("the view's readers are told", || {
        site.sql("SELECT v FROM large").contains(EXPIRED)
    });

    site.flow("pause total").succeeds();
    site.sql("DROP TABLE later");
    let mut deletion = Process::spawn(thalweg().args([
        "-b",
        &site.broker.address,
        "topic",
        "delete",
        &topic,
        "--yes",
    ]));
    assert_eq!(deletion.exit_code(), Some(0));
    let notices = deletion.stderr();
    let jobs = notices
        .lines()
        .filter_map(|it| it.strip_prefix("warning: job '")?.split('\'').next());
    assert_eq!(Vec::from_iter(jobs), ["copied", "shop", "total"]);
}
