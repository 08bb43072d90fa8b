//! The Kafka source and sink against Apache Kafka.

use thalweg_model::batch::{NewRecord, Record};

use super::rig::{Counterpart, Rig, installed, numbered};
use crate::broker::{Broker, batches, record, text};
use crate::harness::wait_until;

const ROUND: usize = 300;

impl Counterpart for Broker {
    fn feed(&mut self, rig: &Rig, round: usize) {
        let values = numbered(round, ROUND);
        let records = values.iter().zip(0..).map(|(value, index)| NewRecord {
            key: (index % 2 == 0).then_some(value.as_bytes()),
            value: (index % 10 != 0).then_some(value.as_bytes()),
            headers: &[(b"h", Some(b"v"))],
            ..record(value)
        });
        rig.broker.send(batches("out", round as i32 % 2, records));
    }

    fn progress(&mut self, rig: &Rig) -> usize {
        rig.broker.values("back").len()
    }

    /// Kafka takes many seconds to start, so only a campaign kills it.
    fn crash(&mut self) {
        if std::env::var_os("FLOW_KILLS").is_some() {
            self.restart();
        }
    }
}

#[test]
fn records_go_to_kafka_and_back_exactly_once_and_unchanged() {
    let mut kafka = Broker::start_from(
        Some(installed("kafka-jars/*").into()),
        "num.partitions=3\nlog.retention.ms=-1",
    );
    let mut rig = Rig::new();
    rig.broker.create("out", 2);
    let login = "{security.protocol: SASL_PLAINTEXT, sasl.mechanism: PLAIN, sasl.username: alice, sasl.password: secret, compression.type: lz4}";
    let sink = format!(
        "kafka: {{url: '{}', topic: copy, create-topic: true, options: {login}}}",
        kafka.sasl_address
    );
    rig.file("sink", ["kafka-sink", "out"], "", &sink);
    rig.broker.create("back", 1);
    rig.file(
        "source",
        ["kafka-source", "back"],
        "",
        &format!("kafka: {{url: '{}', topic: copy, group: g}}", kafka.address),
    );
    let (_running, rounds) = rig.disturb(&["sink", "source"], &mut kafka);

    let all = |topic| {
        let mut records = rig.broker.read(topic, |record: Record<'_>| {
            let headers: Vec<_> = record.headers.map(|header| text(header.value)).collect();
            (
                record.key.map(<[u8]>::to_vec),
                text(record.value),
                record.timestamp.0,
                headers,
            )
        });
        records.sort();
        records
    };
    rig.values("back", rounds * ROUND);
    assert!(all("back") == all("out"));
    wait_until("the group shows progress", || kafka.committed("g") > 0);

    rig.file(
        "loop",
        ["kafka-source", "back"],
        "",
        &format!("kafka: {{url: '{}'}}", rig.broker.address),
    );
    rig.spawn("loop")
        .fails_with("would copy topic 'back' into itself");
}

#[cfg(feature = "query")]
#[test]
fn a_query_of_another_pool_waits_while_kafka_has_the_empty_topic_of_a_replaced_view() {
    use super::gate::Gate;
    use crate::harness::{Process, Workspace};

    let kafka = Broker::start_from(Some(installed("kafka-jars/*").into()), "");
    let ((_registry, http), workspace) = (crate::registry::start(""), Workspace::new(""));
    // The job registers the new columns between creating its topic and filling it.
    let gate = Gate::before(
        http.rsplit(':').next().unwrap().parse().unwrap(),
        "held_column",
    );
    for (name, address) in [
        ("default", format!("127.0.0.1:{}", gate.port)),
        ("other", http),
    ] {
        let servers = &kafka.address;
        let lines = format!("bootstrap.servers={servers}\nschema.registry.url=http://{address}");
        workspace.write(name, lines);
    }
    let sql = |pool: &str, statements: &str| {
        let arguments = format!("sql --pool {pool} --command-config {pool} -o csv -e");
        Process::spawn(workspace.command(&arguments).arg(statements))
    };
    let worker = workspace.flow("worker --command-config default");
    wait_until("the worker is ready", || {
        worker.stderr().contains("is ready")
    });
    let create = "CREATE TABLE t (k INT); INSERT INTO t VALUES (1), (1), (2);
        CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM t GROUP BY k";
    sql("default", create).succeeds();
    let topic_id = || {
        let found = kafka.runtime.block_on(kafka.client.find_topic("v"));
        found.unwrap().unwrap().id
    };
    let first = topic_id();

    let replace = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k AS held_column FROM t";
    let statement = sql("default", replace);
    gate.wait();
    assert_ne!(topic_id(), first);
    let query = sql("other", "SELECT count(*) AS n FROM v");
    // Unless it waits, it ends before these, which start later.
    for _ in 0..2 {
        sql("other", "SELECT count(*) FROM t").succeeds();
    }
    gate.open();
    assert_eq!(query.succeeds(), "n\n3\n");
    statement.succeeds();
}
