//! With only its required options, the sink holds the table in its topic.

use super::{catalog, send, sink_file};
use crate::connectors::cdc_copies::Shop;
use crate::connectors::held_tables::{Target, cross};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::Rig;
use crate::harness::{Process, Workspace, wait_until};
use crate::iceberg::scripts::Scripts;

#[track_caller]
fn shows(rig: &Rig, query: &str, expected: &[&str]) {
    let (scripts, mut last) = (Scripts::new(&catalog(rig)), Vec::new());
    let table = query.rsplit(' ').next().unwrap();
    wait_until(&format!("{query} gives {expected:?}"), || {
        if rig
            .workspace
            .path(&format!("lake/db/{table}/metadata/version-hint.text"))
            .exists()
        {
            let rows = scripts.rows(query);
            if std::mem::replace(&mut last, rows) != last {
                eprintln!("{last:?}");
            }
        }
        last == expected
    });
}

#[test]
fn a_table_equals_its_view_through_a_replacement_and_a_wider_type() {
    let shop = Shop::start();
    let rig = &shop.rig;
    let deploy = |name: &str, topic: &str, format: &str| {
        sink_file(
            rig,
            catalog(rig),
            [name, topic],
            "",
            &format!("format: {format}"),
        );
        rig.flow(&format!("deploy {name}.yaml")).succeeds();
    };
    deploy("captured", "sales", "debezium-json");
    deploy("keyed", "revenue", "avro");
    deploy("appended", "large", "avro");
    shows(
        rig,
        "SELECT shop, cents FROM keyed",
        &["north, 4.50", "south, 4.00"],
    );

    shop.change();
    shop.server.sql("INSERT INTO sales VALUES (5, NULL, 1)");
    shows(rig, "SELECT id FROM captured", &["1", "2", "4", "5"]);
    shows(rig, "SELECT n FROM appended", &["20", "30"]);
    shows(
        rig,
        "SELECT shop, cents FROM keyed",
        &["north, 4.50", "null, 1.00", "west, 7.00"],
    );
    shop.server.sql("DELETE FROM sales WHERE id = 5");
    shows(
        rig,
        "SELECT shop, cents FROM keyed",
        &["north, 4.50", "west, 7.00"],
    );

    shop.sql(
        "CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT id % 2 AS odd, sum(cents * 0.125) AS cents FROM sales GROUP BY 1;
        CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT * FROM payments WHERE n > 99",
    );
    // A query fails if the column is widened between its planning and its scan.
    let scripts = Scripts::new(&catalog(rig));
    wait_until("the column is wider", || {
        let mut query = scripts.flow("run", "SELECT cents FROM keyed");
        query.exit_code() == Some(0) && query.stdout().contains("0.18750")
    });
    shows(
        rig,
        "SELECT odd, cents FROM keyed",
        &["0, 1.25000", "1, 0.18750"],
    );
    shows(rig, "SELECT n FROM appended", &[]);
    shop.server.sql("DELETE FROM sales WHERE id = 1");
    shop.sql("INSERT INTO payments (n) VALUES (100)");
    shows(rig, "SELECT odd, cents FROM keyed", &["0, 1.25000"]);
    shows(rig, "SELECT n FROM appended", &["100"]);

    shop.sql("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM payments");
    deploy("total_copy", "total", "avro");
    shows(rig, "SELECT n FROM total_copy", &["4"]);
    shop.sql("INSERT INTO payments (n) VALUES (2)");
    shows(rig, "SELECT n FROM total_copy", &["5"]);
}

#[test]
fn a_retyped_column_and_its_rows_come_in_one_commit() {
    let shop = Shop::start();
    let rig = &shop.rig;
    sink_file(rig, catalog(rig), ["t", "revenue"], "", "format: avro");
    rig.flow("deploy t.yaml").succeeds();
    shows(rig, "SELECT shop FROM t", &["north", "south"]);
    shop.sql("CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT upper(shop) AS shop, min(shop) AS cents FROM sales GROUP BY 1");
    shows(rig, "SELECT shop FROM t", &["NORTH", "SOUTH"]);
    shop.change();
    shows(rig, "SELECT cents FROM t", &["north", "west"]);

    for file in std::fs::read_dir(rig.workspace.path("lake/db/t/metadata")).unwrap() {
        let path = file.unwrap().path();
        if path.to_string_lossy().ends_with(".metadata.json") {
            let table: serde_json::Value =
                serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
            let snapshots = table["snapshots"].as_array().into_iter().flatten();
            for current in snapshots.filter(|it| it["snapshot-id"] == table["current-snapshot-id"])
            {
                assert_eq!(current["schema-id"], table["current-schema-id"], "{path:?}");
            }
        }
    }
}

/// Returns the number of rows in each snapshot of table `t`, and the present type of a column.
fn history(rig: &Rig, column: &str) -> Option<(Vec<usize>, serde_json::Value)> {
    let folder = rig.workspace.path("lake/db/t/metadata");
    let version = std::fs::read_to_string(folder.join("version-hint.text")).ok()?;
    let text = std::fs::read(folder.join(format!("v{}.metadata.json", version.trim()))).ok()?;
    let table: serde_json::Value = serde_json::from_slice(&text).ok()?;
    let mut snapshots = table["snapshots"].as_array()?.clone();
    snapshots.sort_by_key(|it| it["sequence-number"].as_i64());
    let counts = Vec::from_iter(snapshots.iter().map(|it| {
        let total = |key: &str| {
            it["summary"][key]
                .as_str()
                .unwrap()
                .parse::<usize>()
                .unwrap()
        };
        total("total-records") - total("total-position-deletes")
    }));
    let mut schemas = table["schemas"].as_array()?.iter();
    let schema = schemas.find(|it| it["schema-id"] == table["current-schema-id"])?;
    let mut columns = schema["fields"].as_array()?.iter();
    Some((
        counts,
        columns.find(|it| it["name"] == column)?["type"].clone(),
    ))
}

#[test]
fn a_table_that_is_written_again_has_all_rows_in_each_snapshot() {
    const ROWS: usize = 3000;
    let rig = &Rig {
        broker: crate::registry::start("num.partitions=3").0,
        workspace: Workspace::new(""),
    };
    let _worker = rig.flow("worker");
    let rows = Vec::from_iter((0..ROWS).map(|id| format!(r#"{{"id":{id}}}"#)));
    let rows = Vec::from_iter(rows.iter().map(String::as_str));
    rig.broker.produce("ids", &rows);
    sink_file(rig, catalog(rig), ["t", "v"], "", "format: avro");
    let look = || history(rig, "n");

    // The second version keeps the topic, and the third gets a new one.
    let mut sink = None;
    for (kind, stored) in [("bigint", "long"), ("float8", "double"), ("text", "string")] {
        let mut shell = rig
            .workspace
            .command(&format!("sql -b {} -e", rig.broker.address));
        Process::spawn(shell.arg(format!(
            "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, count(*)::{kind} AS n FROM ids GROUP BY id"
        )))
        .succeeds();
        sink.get_or_insert_with(|| rig.flow("deploy t.yaml").succeeds());
        wait_until(&format!("the column is a {stored}"), || {
            look().is_some_and(|(counts, found)| found == stored && counts.last() == Some(&ROWS))
        });
    }
    let (counts, _) = look().unwrap();
    let mut later = counts.iter().skip_while(|it| **it < ROWS);
    assert!(later.all(|it| *it == ROWS), "{counts:?}");
    shows(rig, "SELECT DISTINCT n FROM t", &["1"]);
}

#[test]
fn a_captured_table_beyond_the_memory_replaces_its_earlier_rows_in_one_commit() {
    // A sink with 16 MiB stages 2 MiB of rows. The WAL lacks `large` unless an update changes it.
    let server = Postgres::start(
        "CREATE TABLE wide (id int PRIMARY KEY, n int, large text);
        ALTER TABLE wide ALTER large SET STORAGE EXTERNAL;
        INSERT INTO wide SELECT id, 0, repeat('x', 20000) FROM generate_series(1, 300) id",
    );
    let rig = &Rig::new();
    let source = format!(
        "postgres: {{url: '{}', tables: [wide]}}",
        server.url("postgres")
    );
    rig.file("source", ["postgres-source", "wide"], "", &source);
    sink_file(
        rig,
        catalog(rig),
        ["t", "wide"],
        "",
        "format: debezium-json",
    );
    let has_rows = |rows: usize| {
        wait_until(&format!("the table has {rows} rows"), || {
            history(rig, "id").is_some_and(|(counts, _)| counts.last() == Some(&rows))
        });
    };
    let source = rig.run("source");
    rig.values("wide", 300);
    let sink = rig.flow("run t.yaml --memory 16MB");
    has_rows(300);
    sink.stops();
    source.stops();
    let earlier = history(rig, "id").unwrap().0.len();
    assert!(earlier > 1, "the rows must exceed the memory");

    rig.broker.delete("wide");
    server.sql("DELETE FROM wide WHERE id = 300");
    let _source = rig.flow("run source.yaml --reset");
    rig.values("wide", 299);
    // These rows have left the memory when the sink reads their changes.
    server.sql("DELETE FROM wide WHERE id = 3; UPDATE wide SET id = 400 WHERE id = 2; UPDATE wide SET n = 7 WHERE id = 1");
    wait_until("the topic has the changes", || {
        let values = rig.broker.values("wide");
        values.iter().any(|it| it.contains(r#""n":7"#))
    });
    let _sink = rig.flow("run t.yaml --memory 16MB");
    has_rows(298);
    assert_eq!(history(rig, "id").unwrap().0[earlier..], [298]);
    shows(
        rig,
        "SELECT DISTINCT n, CHAR_LENGTH(`large`) FROM t",
        &["0, 20000", "7, 20000"],
    );
}

/// The tables of a catalog.
struct Lake(Scripts);

impl Target for Lake {
    fn deploy(&self, shop: &Shop, table: &str) {
        let format = if table == "sales" {
            "debezium-json"
        } else {
            "avro"
        };
        sink_file(
            &shop.rig,
            catalog(&shop.rig),
            [table, table],
            "",
            &format!("format: {format}"),
        );
        shop.rig
            .flow(&format!("deploy {table}.yaml --name copy-{table}"))
            .succeeds();
    }

    fn rows(&self, table: &str, columns: &[&str]) -> Option<Vec<String>> {
        let mut query = self.0.flow(
            "run",
            &format!("SELECT {} FROM {table}", columns.join(", ")),
        );
        let row = |line: &str| {
            line.trim_start_matches("+I[")
                .trim_end_matches(']')
                .replace(", ", "|")
        };
        (query.exit_code() == Some(0)).then(|| query.stdout().lines().map(row).collect())
    }
}

#[test]
fn iceberg_equals_each_kind_of_table_through_all_changes() {
    let shop = Shop::start();
    cross(&shop, &Lake(Scripts::new(&catalog(&shop.rig))));
}

#[test]
fn a_renamed_sink_does_not_write_its_topic_again() {
    let rig = Rig::new();
    rig.broker.produce("in", &[r#"{"n":1}"#]);
    sink_file(&rig, catalog(&rig), ["t", "in"], "", "format: json");
    rig.drain("t", 1);
    rig.broker.produce("in", &[r#"{"n":2}"#]);
    rig.flow("run t.yaml --name renamed").fails_with("job 't' has written topic 'in' to table db.t, so this job would repeat its rows; give it that name");
    rig.drain("t", 2);
    shows(&rig, "SELECT n FROM t", &["1", "2"]);
}

#[test]
fn a_compacted_topic_without_a_definition_needs_its_key() {
    let rig = Rig::new();
    rig.broker
        .admin("topic create in --partitions 1 --config cleanup.policy=compact");
    for value in [r#"{"k":"a","n":1}"#, r#"{"k":"a","n":2}"#] {
        send(&rig, "in", b"a", Some(value.as_bytes()));
    }
    sink_file(&rig, catalog(&rig), ["t", "in"], "", "format: json");
    rig.spawn("t")
        .fails_with("name their key's columns in `key`");
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        "",
        "format: json, key: [k]",
    );
    let _sink = rig.run("t");
    shows(&rig, "SELECT n FROM t", &["2"]);
}
