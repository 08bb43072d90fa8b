//! A name is refused if the records of its topic do not tell the current rows.

use super::Cluster;

#[test]
fn events_without_keys_give_the_same_rows_to_all_queries_and_views_or_none() {
    let cluster = Cluster::start("");
    let inserts = [
        r#"{"before":null,"after":{"id":1,"v":10},"op":"c"}"#,
        r#"{"before":null,"after":{"id":2,"v":20},"op":"c"}"#,
        r#"{"before":null,"after":{"id":3,"v":30},"op":"c"}"#,
    ];
    for (topic, change, expected) in [
        (
            "whole",
            r#"{"before":{"id":1,"v":10},"after":null,"op":"d"}"#,
            Some(["2\n", "2|50\n"]),
        ),
        (
            "partial",
            r#"{"before":{"id":1,"v":null},"after":null,"op":"d"}"#,
            None,
        ),
        (
            "unknown",
            r#"{"before":{"id":9,"v":90},"after":null,"op":"d"}"#,
            None,
        ),
        (
            "no_old_row",
            r#"{"before":null,"after":{"id":1,"v":11},"op":"u"}"#,
            None,
        ),
    ] {
        cluster
            .broker
            .produce(topic, &[&inserts[..], &[change]].concat());
        for (at, list) in ["count(*)", "count(*), sum(v)"].into_iter().enumerate() {
            let query = cluster.psql(&format!("SELECT {list} FROM {topic}"));
            match expected {
                Some(rows) => assert_eq!(query.succeeds(), rows[at]),
                None => query.fails_with("REPLICA IDENTITY FULL"),
            }
        }
        cluster.becomes(&format!("SELECT count(*) FROM topics.{topic}"), "4\n");

        cluster.view(
            &format!("{topic}_count"),
            &format!("SELECT count(*) AS n FROM {topic}"),
        );
        match expected {
            Some(rows) => cluster.has(&format!("{topic}_count"), rows[0]),
            None => {
                let state = cluster.flow(&format!("describe {topic}_count")).succeeds();
                assert!(
                    state.contains("failed") && state.contains("REPLICA IDENTITY FULL"),
                    "{state}"
                );
            }
        }
    }
}

#[test]
fn a_filtering_view_of_a_compacted_topic_is_no_table() {
    let cluster = Cluster::start("");
    let broker = &cluster.broker;
    broker.admin("topic create users --config cleanup.policy=compact");
    for value in [
        r#"{"plan":"paid","card":"1"}"#,
        r#"{"plan":"free","card":"1"}"#,
    ] {
        broker.admin(&format!("produce users --key ann --value {value}"));
    }
    for (view, steps) in [
        ("paid", "regex-filter(regex:paid)"),
        ("masked", "mask-json(field:card)"),
    ] {
        broker.admin(&format!(
            "topic create {view} --config view.source=users --config view.transforms={steps}"
        ));
    }
    cluster.becomes("SELECT plan, card FROM masked", "free|***\n");
    for statement in ["", "CREATE MATERIALIZED VIEW v AS "] {
        cluster
            .psql(&format!("{statement}SELECT plan FROM paid"))
            .fails_with(r#"topics."paid""#);
    }
    cluster.becomes("SELECT plan FROM topics.paid", "paid\n");
    cluster.becomes("SELECT count(*) FROM users WHERE plan = 'paid'", "0\n");
}

#[test]
fn a_filter_of_changes_is_no_typed_table() {
    let cluster = Cluster::start("");
    cluster.broker.produce(
        "t",
        &[
            r#"{"before":null,"after":{"id":1},"op":"c"}"#,
            r#"{"before":{"id":1},"after":null,"op":"d"}"#,
        ],
    );
    cluster.broker.admin("topic create added --config view.source=t --config view.transforms=filter-json(field:op,equals:c)");
    for start in ["", "CREATE MATERIALIZED VIEW v AS"] {
        cluster
            .psql(&format!("{start} SELECT count(*) AS n FROM typed.added"))
            .fails_with("can leave out the update of a row");
    }
    cluster.becomes("SELECT count(*) FROM topics.added", "1\n");
    cluster.becomes("SELECT count(*) FROM typed.t", "0\n");
}
