//! What is particular to writing over the PostgreSQL listener.

mod files;

use super::{Cluster, PAYMENTS};
use crate::serving::{psql, python, url};

#[test]
fn writing_is_off_by_default_and_stays_within_the_cluster() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    let server = cluster.flow("serve");
    for sql in [
        "INSERT INTO payments VALUES ('x', 1)",
        "DROP TABLE payments",
        "CREATE TABLE t (n INT)",
    ] {
        psql(&url(&server, "postgresql"), sql).fails_with("--postgres-writes on");
        cluster
            .psql(&format!("BEGIN; {sql}; ROLLBACK"))
            .fails_with("autocommit");
        cluster
            .psql(&format!("SET default_transaction_read_only = on; {sql}"))
            .fails_with("read-only");
    }

    cluster.psql("CREATE TABLE other (n INT)").succeeds();
    let hinted =
        |option: &str| format!("CREATE TABLE t AS SELECT * FROM payments /*+ OPTIONS({option}) */");
    for (sql, refusal) in [
        (
            &*hinted("'scan.dead-letter-topic' = 'other'"),
            "holds table `other`",
        ),
        (&hinted("'topic' = '_flow-jobs'"), "is internal"),
        (
            &hinted("'scan.dead-letter-topic' = '_schemas'"),
            "is internal",
        ),
        (
            &hinted("'properties.group.id' = 'theirs'"),
            "not allowed here",
        ),
        (
            &hinted(&format!(
                "'properties.bootstrap.servers' = '{}', 'scan.startup.mode' = 'earliest-offset'",
                cluster.broker.address
            )),
            "not allowed here",
        ),
        (
            &hinted(&format!(
                "'value.avro-confluent.url' = 'http://{}'",
                cluster.http
            )),
            "not allowed here",
        ),
        (
            "INSERT INTO payments /*+ OPTIONS('topic' = 't') */ VALUES ('x', 1)",
            "or a hint",
        ),
        (
            "CREATE TABLE t WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'csv') AS SELECT * FROM payments",
            "`run` or `deploy`",
        ),
        (
            "CREATE TABLE t (n INT) WITH ('connector' = 'datagen')",
            "without a connector",
        ),
        ("CREATE TABLE \"_flow-t\" (n INT)", "reserved"),
    ] {
        cluster.psql(sql).fails_with(refusal);
    }
    assert!(!cluster.has_topic("t"));
    cluster.becomes("SHOW JOBS; SELECT count(*) FROM payments", "3\n");
}

#[test]
fn psycopg_writes_parameters_of_each_type() {
    let cluster = Cluster::start("");
    python(&["writes", &cluster.postgres]);
}

#[test]
fn a_driver_learns_the_types_of_parameters_from_their_columns() {
    let cluster = Cluster::start("");
    cluster.psql(PAYMENTS).succeeds();
    cluster.broker.runtime.block_on(async {
        let url = format!("{}?user=any", cluster.postgres);
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls)
            .await
            .unwrap();
        tokio::spawn(connection);
        let insert = "INSERT INTO payments (cents, shop) VALUES ($1, $2), (1-$1, '$2')";
        assert_eq!(
            client.execute(insert, &[&-5_i32, &"east"]).await.unwrap(),
            2
        );
    });
    cluster.becomes("SELECT * FROM payments WHERE cents < 9", "east|-5\n$2|6\n");
}
