//! In a topic of several tables, compaction can drop the record of one for that of another.

use serde_json::json;

use super::jobs::QUERIES;
use super::{Changes, event, key};
use crate::broker::{BOUNDED, text};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::logs;
use crate::harness::wait_until;

const ONLY_T: &str = ", 'value.debezium-json.table.include' = 'public.t'";
const SHARED: &str = "its tables share keys";

#[test]
fn a_change_that_another_table_has_replaced_stops_a_job_and_a_sink() {
    let mut changes = Changes::new(true, 1);
    changes.set("cleanup.policy=compact");
    changes.sqlite("plain", "CREATE TABLE w (j int PRIMARY KEY)");
    changes.put(0, 1, 777);
    changes.put(0, 1, 1);
    let mut other_key = event("w", "c", 0, 0);
    other_key["after"] = json!({"j": 1});
    changes.send(0, r#"{"j":1}"#, Some(other_key));
    changes.compact(0, 0, "777");
    changes.give_with(ONLY_T, &QUERIES[..1], &[(1, 1)]);
    changes.copies(&[(1, 1)]);

    changes.put(0, 1, 777);
    changes.send(0, &key(1), Some(event("u", "c", 1, 5)));
    changes.compact(0, 0, "777");
    let options = [BOUNDED, ONLY_T].concat();
    for (query, sink) in [(0, "plain"), (0, "plain"), (1, "new")] {
        changes
            .start(QUERIES[query], &options, "")
            .fails_with(SHARED);
        changes.copy(sink, "", "").fails_with(SHARED);
    }
    #[cfg(all(feature = "query", feature = "iceberg"))]
    for _ in 0..2 {
        changes
            .start_iceberg(", source-table: public.t")
            .fails_with(SHARED);
    }

    changes.switch_topic();
    changes.put(0, 1, 777);
    changes
        .start(QUERIES[0], &options, " --reset --allow-inexact")
        .succeeds();
    assert_eq!(changes.rows("sums"), [(1, 777)].into());
    changes.copies_again("1");
}

#[test]
fn our_source_marks_shared_keys_so_that_a_table_without_any_record_left_is_noticed() {
    let changes = Changes::new(true, 1);
    let (rig, broker) = (&changes.rig, &changes.rig.broker);
    let server = Postgres::start(
        "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE TABLE u (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, 777)",
    );
    let section = format!(
        "postgres: {{url: '{}', tables: [t, u]}}",
        server.url("postgres")
    );
    rig.file("source", ["postgres-source", "t"], "", &section);
    let source = rig.run("source");
    rig.values("t", 1);
    source.stops();

    let source = rig.run("source");
    server.sql("INSERT INTO u VALUES (1, 5), (2, 0)");
    changes.set("cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0");
    wait_until("the row of t is compacted", || {
        server.sql("UPDATE u SET v = 0 WHERE k = 2");
        let values = broker.read("t", |it| text(it.value));
        values.iter().all(|it| !it.contains(r#""v":777"#))
    });
    source.stops();
    changes.copy("new", "", "").fails_with(SHARED);

    // A reset cannot tell from this topic that a consumer has the row of t.
    server.sql("DELETE FROM t");
    let _source = rig.flow("run source.yaml --reset");
    wait_until("the source empties t", || {
        let keys = broker.read("t", |it| text(it.key));
        keys.iter().any(|it| it == r#"{"__truncated":"public.t"}"#)
    });
}

#[test]
fn a_table_that_has_joined_the_topic_after_its_compaction_stops_no_consumer() {
    let changes = Changes::new(true, 1);
    let (rig, broker) = (&changes.rig, &changes.rig.broker);
    let server = Postgres::start(
        "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE TABLE u (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, 777)",
    );
    let section = format!(
        "postgres: {{url: '{}', tables: [t, u]}}",
        server.url("postgres")
    );
    rig.file("source", ["postgres-source", "t"], "", &section);
    let _source = rig.run("source");
    rig.values("t", 1);
    let has = |text| broker.values("t").iter().any(|it| it.contains(text));
    changes.set("cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0");
    wait_until("the first row is compacted", || {
        server.sql("UPDATE t SET v = 2; UPDATE t SET v = 1");
        !has(r#""v":777"#)
    });
    changes.set("cleanup.policy=delete");
    server.sql("INSERT INTO u VALUES (1, 5)");
    wait_until("the second table is captured", || has(r#""v":5"#));

    changes.give_with(ONLY_T, &QUERIES[..1], &[(1, 1)]);
    changes.copies(&[(1, 1)]);
    assert_eq!(changes.sqlite("plain", "SELECT * FROM u"), "1|5");
    changes.set("cleanup.policy=compact --set min.compaction.lag.ms=9000000000000");
    logs(&mut changes.copy("keyed", "", ""), "the sink's keys agree");
    #[cfg(all(feature = "query", feature = "iceberg"))]
    {
        logs(
            &mut changes.start_iceberg(", source-table: public.t"),
            "the table's keys agree",
        );
        assert_eq!(changes.iceberg_rows(), [(1, 1)].into());
    }
}
