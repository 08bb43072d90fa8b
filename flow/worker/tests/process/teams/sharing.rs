//! READ on a table's topic gives each user, pool and tool the same rows and notices.

use super::cluster::{Cluster, GUEST, TEAMS};
use crate::harness::wait_until;

#[test]
fn read_on_its_topic_is_enough_for_a_table() {
    let cluster = Cluster::start();
    let (broker, sum) = (&cluster.broker, "SELECT sum(v) AS v FROM sales_totals");
    let becomes = |user, pool, sql: &str, rows: &str| {
        wait_until(sql, || cluster.psql(user, pool, sql) == rows)
    };
    broker.produce("sales_events", &[r#"{"k":"tea","v":5}"#]);
    cluster.workspace.write(
        "totals.sql",
        "CREATE TABLE sales_totals (k STRING PRIMARY KEY NOT ENFORCED, v BIGINT)
        WITH ('connector' = 'upsert-kafka', 'topic' = 'sales_totals', 'key.format' = 'json', 'value.format' = 'json');
        INSERT INTO sales_totals SELECT k, CAST(sum(v) AS BIGINT) FROM sales_events GROUP BY k",
    );
    assert!(cluster.deploy_totals(TEAMS[0]).ends_with("deployed\n"));
    becomes("ann", "sales", sum, "5\n");
    broker.produce("sales_events", &[r#"{"k":"tea","v":7}"#]);
    becomes("ann", "sales", sum, "12\n");

    for user in [GUEST, "bob", "hr-worker"] {
        broker.admin(&format!("acl allow {user} read --topic sales_totals"));
    }
    for pool in ["sales", "hr"] {
        assert_eq!(cluster.psql(GUEST, pool, sum), "12\n");
    }
    assert_eq!(cluster.shell(GUEST, "default", sum), "v\n12\n");
    assert!(
        cluster
            .console("bob", "hr", &sum.replace("sum(v)", "'=' || sum(v)"))
            .contains("=12")
    );
    assert_eq!(
        cluster.psql(
            "bob",
            "hr",
            &format!("CREATE MATERIALIZED VIEW hr_sum AS {sum}")
        ),
        "CREATE MATERIALIZED VIEW\n"
    );

    broker.admin(&format!("acl deny {GUEST} all --topic sales_totals"));
    broker.admin(&format!("acl allow {GUEST} read --topic hr_sum"));
    cluster.flow("ann", "sales", "pause totals");
    assert_eq!(
        cluster.shell(GUEST, "default", "SELECT v FROM hr_sum"),
        "v\n12\n"
    );
    let notices = cluster.responses.lock().unwrap().pop().unwrap();
    assert!(
        notices.contains("an upstream job is paused or stopped") && !notices.contains("sales"),
        "{notices}"
    );
    cluster.shell("bob", "default", "SELECT v FROM hr_sum");
    let notices = cluster.responses.lock().unwrap().pop().unwrap();
    assert!(
        notices.contains("job 'totals' of pool 'sales' is paused or stopped"),
        "{notices}"
    );
    let definitions = "SELECT matviewname, definition FROM pg_matviews";
    assert_eq!(cluster.psql(GUEST, "hr", definitions), "hr_sum|\n");
    assert_eq!(
        cluster.psql("bob", "hr", definitions),
        format!("hr_sum|{sum}\n")
    );

    // A reader changes nothing, and a plain view gives no right on its table.
    let create = "CREATE TABLE hr_t (k INT PRIMARY KEY, n INT); INSERT INTO hr_t VALUES (1, 1); UPDATE hr_t SET n = 2; CREATE VIEW hr_v AS SELECT n FROM hr_t";
    assert!(
        cluster
            .psql("bob", "hr", create)
            .ends_with("UPDATE 1\nCREATE VIEW\n")
    );
    for topic in ["hr_v", "_flow.hr.tables", "hr_t"] {
        let response = cluster.psql(GUEST, "hr", "SELECT * FROM hr_v");
        assert!(
            response.starts_with("failed") && response.contains(topic),
            "{response}"
        );
        broker.admin(&format!("acl allow {GUEST} read --topic {topic}"));
        cluster.psql(GUEST, "hr", "SHOW TABLES");
    }
    for sql in [
        "UPDATE hr_t SET n = 3",
        "DELETE FROM hr_t",
        "ALTER TABLE hr_t ADD m INT",
        "CREATE OR REPLACE VIEW hr_v AS SELECT k FROM hr_t",
        "DROP VIEW hr_v",
    ] {
        assert!(cluster.psql(GUEST, "hr", sql).contains("42501"), "{sql}");
        assert!(
            cluster.shell(GUEST, "hr", sql).starts_with("failed"),
            "{sql}"
        );
    }
    assert_eq!(
        cluster.shell(
            GUEST,
            "hr",
            "CREATE TEMPORARY VIEW own AS SELECT n FROM hr_v; SELECT * FROM own"
        ),
        "n\n2\n"
    );
    let same_name = "CREATE TEMPORARY VIEW hr_v AS SELECT k FROM hr_t; SELECT * FROM hr_v";
    assert_eq!(cluster.shell(GUEST, "hr", same_name), "k\n1\n");
}

#[test]
fn the_entries_of_a_table_have_the_acls_of_its_records() {
    let broker = crate::broker::Broker::start_from(
        None,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS",
    );
    let topics = [
        ("hidden", "describe,describe-configs,alter-configs"),
        ("own", "read,write"),
        ("read", "read"),
    ];
    for (topic, rights) in topics {
        broker.create(topic, 1);
        broker.admin(&format!("acl allow alice {rights} --topic {topic}"));
    }
    let login = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "alice"),
        ("sasl.password", "secret"),
    ];
    let alice = flow_state::cluster::ClusterConfig {
        bootstrap: thalweg_client::parse_bootstrap(&broker.sasl_address).unwrap(),
        properties: login
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    };
    let for_all = |key: &str, value: &str| {
        topics
            .map(|it| (it.0.to_owned(), [(key.to_owned(), value.to_owned())].into()))
            .into()
    };
    broker.runtime.block_on(async {
        let alice = alice.connect().await.unwrap().client;
        broker
            .client
            .set_table_entries(&for_all("state", "{}"))
            .await
            .unwrap();
        assert_eq!(
            alice
                .set_table_entries(&for_all("inputs", "hidden,own,read"))
                .await
                .unwrap(),
            ["own"]
        );
        assert!(
            alice
                .set_table_entries(&for_all("retention.ms", "1"))
                .await
                .unwrap()
                .is_empty()
        );
        for (topic, shown) in [
            (None, "own read"),
            (Some("own"), "own read"),
            (Some("hidden"), ""),
        ] {
            assert_eq!(
                Vec::from_iter(alice.table_entries(topic).await.unwrap().into_keys()).join(" "),
                shown
            );
        }
    });
}
