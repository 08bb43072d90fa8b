//! Topics and the tables of jobs, used by name in queries and jobs.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use thalweg_client::http::Method;
use thalweg_client::sql::{Request, Tunnel};
use thalweg_client::{Client, NewTopic, Security, parse_bootstrap};
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, batches, record, text};
use crate::harness::{Process, Workspace, wait_until};
use crate::tools;

/// A broker without an HTTP listener, and a directory.
struct Cluster {
    broker: Broker,
    workspace: Workspace,
}

impl Cluster {
    fn start() -> Self {
        Self::of(Broker::start_from(None, ""))
    }

    fn of(broker: Broker) -> Self {
        let workspace = Workspace::new("");
        Self { broker, workspace }
    }

    fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    fn sql(&self, sql: &str) -> Process {
        let arguments = format!("sql -b {} -o csv -e", self.broker.address);
        Process::spawn(self.workspace.command(&arguments).arg(sql))
    }

    #[track_caller]
    fn becomes(&self, sql: &str, expected: &str) {
        let mut last = String::new();
        wait_until(&format!("{sql} gives {expected:?}"), || {
            let mut query = self.sql(sql);
            query.exit_code();
            let seen = query.stdout() + &query.stderr();
            if std::mem::replace(&mut last, seen) != last {
                eprintln!("{last}");
            }
            last == expected
        });
    }

    fn registry(
        &self,
        method: Method,
        path: &[&str],
        body: Option<serde_json::Value>,
    ) -> serde_json::Value {
        let call = self
            .broker
            .client
            .call_registry(method, path, &[], body.as_ref());
        self.broker.runtime.block_on(call).unwrap()
    }

    /// The prefix of records with this schema.
    fn register(&self, subject: &str, schema_type: &str, schema: &str) -> Vec<u8> {
        let body = json!({"schemaType": schema_type, "schema": schema});
        let id = &self.registry(Method::POST, &["subjects", subject, "versions"], Some(body))["id"];
        [&[0][..], &(id.as_i64().unwrap() as i32).to_be_bytes()].concat()
    }

    fn send(&self, topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.broker.create(topic, 1);
        self.broker.send(batches(
            topic,
            0,
            [NewRecord {
                key,
                value,
                ..record("")
            }],
        ));
    }
}

fn order_schema(more: &str) -> String {
    format!(
        r#"{{"type": "record", "name": "Order", "fields": [{{"name": "product", "type": ["null", "string"]}},
            {{"name": "quantity", "type": "int"}}{more}]}}"#
    )
}

/// Tea, 2,147,483,647 times.
const MUCH_TEA: &[u8] = b"\x02\x06tea\xfe\xff\xff\xff\x0f";
/// No product, 3 times.
const NOTHING: &[u8] = b"\x00\x06";

#[test]
fn the_records_of_confluents_serializers_have_the_columns_of_their_schemas() {
    read_confluents_records("write");
}

#[test]
fn schema_ids_in_headers_are_read_like_prefixes() {
    read_confluents_records("headers");
}

/// `action` is that of `serializers.py`.
fn read_confluents_records(action: &str) {
    let (broker, address) = crate::registry::start("");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/serializers.py");
    let mut python = tools::python();
    let arguments = [
        script,
        action,
        &broker.address,
        &format!("http://{address}"),
    ];
    Process::spawn(python.env("no_proxy", "*").args(arguments)).succeeds();
    let decoded = broker.admin(&format!(
        "consume avro --from-beginning --decode --registry http://{address}"
    ));
    assert!(decoded.contains(r#""id":9223372036854775807"#), "{decoded}");
    let cluster = Cluster::of(broker);
    let _worker = cluster.flow("worker");

    // The first record has an older schema, and gets the alias and the defaults of the latest.
    let avro = "_key,id,price,state,at,city\na,1,-0.05,NEW,,\nb,9223372036854775807,12.30,PAID,1969-12-31 23:59:59.123456+00:00,é\n";
    let proto =
        "_key,id,note,state,cents,size\na,0,,NEW,,\nb,9223372036854775807,\"\",PAID,-7,-2\n";
    for (name, columns, expected) in [
        (
            "avro",
            "_key, id, price, state, at, places[1]['city'] AS city",
            avro,
        ),
        (
            "proto",
            "_key, id, note, state, total.cents AS cents, sizes[2] AS size",
            proto,
        ),
    ] {
        let query = format!("SELECT {columns} FROM {name}");
        assert_eq!(cluster.sql(&query).succeeds(), expected);
        cluster
            .sql(&format!("CREATE TABLE {name}_copy AS {query}"))
            .succeeds();
        cluster.becomes(&format!("SELECT * FROM {name}_copy"), expected);
    }
    let value = cluster
        .sql("SELECT _value FROM proto WHERE _key = 'a'")
        .succeeds();
    assert!(value.contains(r#"""state"":""NEW"""#), "{value}");
}

#[test]
fn types_that_sql_lacks_lose_nothing() {
    let cluster = Cluster::start();
    let list = r#"{"type": "record", "name": "L", "fields": [{"name": "v", "type": ["null", "int", "string"]}, {"name": "next", "type": ["null", "L"]}]}"#;
    let message = r#"syntax = "proto3"; import "google/protobuf/wrappers.proto";
        message M { uint64 big = 1; google.protobuf.Int32Value wrapped = 2; M next = 3; }"#;
    let object = r##"{"type": "object", "definitions": {"n": {"type": ["null", "integer"]}},
        "properties": {"n": {"$ref": "#/definitions/n"}, "any": {}, "m": {"type": "object", "additionalProperties": {"type": "number"}}}}"##;
    let union = r#"{"type": "record", "name": "R", "fields": [{"name": "u", "type": [
        {"type": "record", "name": "A", "fields": [{"name": "x", "type": "int"}, {"name": "y", "type": "string", "default": "of A"}]},
        {"type": "record", "name": "B", "fields": [{"name": "x", "type": "string"}]}]}]}"#;
    for (topic, schema_type, schema, payload, query, expected) in [
        (
            "a",
            "AVRO",
            list,
            &b"\x02\x0e\x02\x04\x02x\x00"[..],
            "v, next",
            r#"7,"{""v"":""x"",""next"":null}""#,
        ),
        (
            "p",
            "PROTOBUF",
            message,
            b"\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x12\x02\x08\x05\x1a\x02\x08\x01",
            "big, wrapped, next",
            r#"18446744073709551615,5,"{""big"":""1""}""#,
        ),
        (
            "j",
            "JSON",
            object,
            br#"{"n": 2.0, "any": [1], "m": {"k": 0.5}}"#,
            r#"n, "any", m['k']"#,
            "2,[1],0.5",
        ),
        ("u", "AVRO", union, b"\x00\x0e\x02y", "u.x, u.y", "7,y"),
        ("v", "AVRO", union, b"\x02\x02x", "u.x, u.y", "x,"),
        (
            "e",
            "PROTOBUF",
            "syntax = \"proto3\"; message M { enum E { A = 0; } E e = 1; repeated int32 r = 2; }",
            b"\x00\x08\x07",
            "e, cardinality(r)",
            "7,0",
        ),
    ] {
        let value = [
            &cluster.register(&format!("{topic}-value"), schema_type, schema),
            payload,
        ]
        .concat();
        cluster.send(topic, None, Some(&value));
        let output = cluster
            .sql(&format!("SELECT {query} FROM {topic}"))
            .succeeds();
        assert_eq!(output.lines().nth(1), Some(expected), "{topic}");
    }

    let messages = r#"syntax = "proto3"; message D { int32 x = 1; repeated int32 y = 2; } message F { string x = 1; bool y = 2; }"#;
    let prefix = cluster.register("two-value", "PROTOBUF", messages);
    for payload in [&b"\x00\x08\x07\x12\x02\x01\x02"[..], b"\x02\x02\x0a\x01x"] {
        cluster.send("two", None, Some(&[&prefix, payload].concat()));
    }
    assert_eq!(
        cluster.sql("SELECT x, y FROM two").succeeds(),
        "x,y\n7,\"[1,2]\"\nx,false\n"
    );

    // A copy has no subject, and binary data may only look as if it had an id.
    let prefix = cluster.register("orders-value", "AVRO", &order_schema(""));
    cluster.send("copy", None, Some(&[&prefix, NOTHING].concat()));
    cluster.send("binary", None, Some(&[&prefix, &b"\x09"[..]].concat()));
    assert_eq!(
        cluster.sql("SELECT quantity FROM copy").succeeds(),
        "quantity\n3\n"
    );
    assert!(
        cluster
            .sql("SELECT * FROM binary")
            .succeeds()
            .starts_with("_key,_value,")
    );

    // One bad record is named, and does not hide the others from a query that needs no field.
    cluster.send("orders", None, Some(&[&prefix, NOTHING].concat()));
    cluster.send("orders", None, Some(b"oops"));
    cluster
        .sql("SELECT quantity FROM orders")
        .fails_with("offset 1");
    assert_eq!(
        cluster
            .sql("SELECT _value FROM orders WHERE _offset = 1")
            .succeeds(),
        "_value\noops\n"
    );
}

#[test]
fn one_statement_is_a_job_with_a_topic_and_a_schema() {
    let cluster = Cluster::start();
    let prefix = cluster.register("orders-value", "AVRO", &order_schema(""));
    cluster.broker.create("orders", 1);
    let _worker = cluster.flow("worker");
    let query = "SELECT product, sum(quantity), count(*) FROM orders GROUP BY product";
    let create = format!("CREATE TABLE totals AS {query}");
    assert!(
        cluster
            .sql(&create)
            .succeeds()
            .contains("job 'totals' deployed")
    );
    cluster
        .sql("CREATE TABLE overall AS SELECT count(*), avg(quantity) FROM orders")
        .succeeds();
    cluster.becomes("SELECT * FROM overall", "count,avg\n0,\n");
    cluster.becomes(
        "SELECT * FROM topics.totals",
        "product,sum,count,_key,_value,_timestamp,_partition,_offset,_headers\n",
    );

    for payload in [MUCH_TEA, MUCH_TEA, NOTHING] {
        cluster.send("orders", None, Some(&[&prefix, payload].concat()));
    }
    cluster.send("orders", Some(b"gone"), None);
    let rows = ",3,2\ntea,4294967294,2\n";
    let asked = cluster
        .sql(&format!("{query} ORDER BY product NULLS FIRST"))
        .succeeds();
    assert_eq!(asked.split_once('\n').unwrap().1, rows);
    cluster.becomes(
        "SELECT * FROM totals",
        &format!("product,sum,count\n{rows}"),
    );
    let configs = cluster
        .broker
        .runtime
        .block_on(cluster.broker.client.topic_configs("totals"));
    assert_eq!(configs.unwrap()["cleanup.policy"], "compact");

    // A job reads the current rows of another's table, and a bare query is stored under the job's
    // name.
    cluster.workspace.write(
        "most.sql",
        "SELECT max(`sum`) AS most, min(`count`) FROM totals;",
    );
    cluster
        .workspace
        .write("twice.sql", "SELECT `count` * 2 AS n FROM overall.overall;");
    cluster.flow("deploy most.sql").succeeds();
    cluster.flow("deploy twice.sql").succeeds();
    cluster.send("orders", None, Some(&[&prefix, NOTHING].concat()));
    cluster.becomes("SELECT * FROM most", "most,min\n4294967294,2\n");
    cluster.becomes("SELECT * FROM twice", "n\n10\n");

    cluster.sql(&create).fails_with("job 'totals' exists");
    cluster
        .sql("DROP TABLE totals")
        .fails_with("job 'most' uses topic 'totals'");
    cluster
        .sql("DROP TABLE IF EXISTS orders")
        .fails_with("so DROP keeps it");
    cluster
        .sql(&create.replace("TABLE", "TABLE IF NOT EXISTS"))
        .succeeds();
    for (script, cause) in [
        (create.as_str(), "job 'totals' writes topic 'totals'"),
        (
            "CREATE TABLE orders AS SELECT 1 AS one",
            "topic 'orders' exists and has records",
        ),
        (
            "INSERT INTO totals SELECT 'x', 1, 1",
            "the results of job 'totals'",
        ),
        (
            "SELECT now() - _timestamp FROM orders",
            "1:8: a view can use the current time only in a comparison",
        ),
        (
            "SELECT quantity # 1\nFROM orders",
            "do not have this operator",
        ),
        ("SELECT * FROM `_flow-jobs`", "does not exist"),
        (
            "CREATE TABLE r WITH ('value.format' = 'avro-confluent') AS SELECT quantity AS `a b` FROM orders",
            "a name may have only letters",
        ),
        ("CREATE TABLE __r AS SELECT 1 AS one", "is reserved"),
        (
            "CREATE TABLE orders WITH ('topic' = 'elsewhere') AS SELECT 1 AS one",
            "it would hide topic 'orders'",
        ),
        (
            "CREATE TABLE totals WITH ('topic' = 'elsewhere') AS SELECT 1 AS one",
            "job 'totals' has a table of this name",
        ),
    ] {
        cluster.workspace.write("other.sql", script);
        cluster.flow("deploy other.sql").fails_with(cause);
    }
}

#[test]
fn a_job_that_starts_over_replaces_the_rows_of_its_own_topic_only() {
    let cluster = Cluster::start();
    let records = [r#"{"a":1,"b":"x"}"#, r#"{"a":2,"b":"y"}"#];
    cluster.broker.produce("src", &records);
    let (runtime, client) = (&cluster.broker.runtime, &cluster.broker.client);
    let prepared = NewTopic {
        name: "c",
        partitions: Some(3),
        replication_factor: None,
        configs: &[("retention.bytes", "123456789")],
    };
    runtime.block_on(client.ensure_topic(&prepared)).unwrap();
    let _worker = cluster.flow("worker");

    // The columns and the kind of the topic change too.
    for (query, rows, policy) in [
        ("SELECT a, b FROM src", "a,b\n1,x\n2,y\n", "delete"),
        ("SELECT a, b FROM src WHERE a > 1", "a,b\n2,y\n", "delete"),
        (
            "SELECT b AS a, count(*) FROM src GROUP BY b",
            "a,count\nx,1\ny,1\n",
            "compact",
        ),
        (
            "SELECT b AS a, count(*) FROM src WHERE b = 'x' GROUP BY b",
            "a,count\nx,1\n",
            "compact",
        ),
        ("SELECT a FROM src", "a\n1\n2\n", "delete"),
    ] {
        let script = format!("CREATE TABLE c AS {query}");
        cluster.workspace.write("c.sql", &script);
        cluster.flow("deploy --reset --yes c.sql").succeeds();
        cluster.becomes("SELECT * FROM c ORDER BY a", rows);
        let configs = runtime.block_on(client.topic_configs("c")).unwrap();
        assert_eq!(configs["cleanup.policy"], policy);
        assert_eq!(configs["retention.bytes"], "123456789");
        let topic = runtime.block_on(client.find_topic("c")).unwrap();
        assert_eq!(topic.unwrap().partitions.len(), 3);
    }
    let plan = cluster.flow("deploy --reset --dry-run c.sql").succeeds();
    assert!(plan.contains("clear   topic 'c'"), "{plan}");
    assert_eq!(
        cluster.sql("SELECT sum(a) AS s FROM c").succeeds(),
        "s\n3\n"
    );

    for number in ["1", "2"] {
        let script = format!("CREATE TABLE once AS SELECT {number} AS n");
        cluster.workspace.write("once.sql", &script);
        cluster.flow("run --reset once.sql").succeeds();
        let rows = cluster.sql("SELECT * FROM once").succeeds();
        assert_eq!(rows, format!("n\n{number}\n"));
    }

    // Neither the job's input is deleted, nor a topic that has taken the name of its table.
    let refined = "CREATE TABLE once AS SELECT n + 1 AS n FROM once";
    cluster.workspace.write("refined.sql", refined);
    let refused = cluster.flow("run --reset --name once refined.sql");
    refused.fails_with("the job reads topic 'once' too");
    cluster.broker.delete("once");
    cluster.broker.produce("once", &["of another producer"]);
    let refused = cluster.flow("run --reset once.sql");
    refused.fails_with("topic 'once' exists and has records");
    assert_eq!(cluster.broker.values("once"), ["of another producer"]);

    // A topic that the job has only shared with others is not its own.
    let shared = "CREATE TABLE out (a INT) WITH ('connector' = 'kafka', 'topic' = 'src', 'format' = 'json'); INSERT INTO out VALUES (3)";
    cluster.workspace.write("shared.sql", shared);
    cluster.flow("run shared.sql").succeeds();
    let owned = "CREATE TABLE src AS SELECT 4 AS a";
    cluster.workspace.write("shared.sql", owned);
    let refused = cluster.flow("run --reset shared.sql");
    refused.fails_with("topic 'src' exists and has records");
    assert_eq!(cluster.broker.values("src").len(), 3);
}

#[test]
fn a_copy_has_every_value_of_its_topic() {
    let cluster = Cluster::start();
    let event = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp at = 1; }"#;
    let prefix = cluster.register("nanos-value", "PROTOBUF", event);
    let payload = b"\x00\x0a\x04\x08\x01\x10\x07";
    cluster.send("nanos", None, Some(&[&prefix[..], payload].concat()));
    let reserved = r#"{"type": "record", "name": "R", "fields": [{"name": "_timestamp", "type": "int"}, {"name": "_key_", "type": "int"}]}"#;
    let prefix = cluster.register("named-value", "AVRO", reserved);
    cluster.send("named", None, Some(&[&prefix[..], b"\x0a\x0c"].concat()));
    let broker = &cluster.broker;
    broker.produce("text", &["plain"]);
    broker.produce("odd", &[r#"{"user-id":1,"_value":2}"#]);
    broker.produce("mixed", &[r#"{"a":9007199254740993}"#, r#"{"a":0.5}"#]);

    let _worker = cluster.flow("worker");
    for (topic, query, rows) in [
        ("nanos", "extract(year FROM at) AS y", "y\n1970\n"),
        ("named", "_timestamp_, _key__", "_timestamp_,_key__\n5,6\n"),
        ("text", "_value", "_value\nplain\n"),
        ("odd", r#""user-id", _value_"#, "user-id,_value_\n1,2\n"),
        ("mixed", "a", "a\n9007199254740993\n0.5\n"),
    ] {
        let asked = cluster.sql(&format!("SELECT {query} FROM {topic}"));
        assert_eq!(asked.succeeds(), rows);
        let create = format!("CREATE TABLE {topic}_copy AS SELECT * FROM {topic}");
        cluster.sql(&create).succeeds();
        cluster.becomes(&format!("SELECT {query} FROM {topic}_copy"), rows);
    }
    let stored = broker.values("nanos_copy");
    assert_eq!(stored, [r#"{"at":"1970-01-01 00:00:01.000000007Z"}"#]);
}

fn remove_definition(cluster: &Cluster, topic: &str) {
    let (broker, removed) = (
        &cluster.broker,
        [("definition".to_owned(), String::new())].into(),
    );
    broker
        .runtime
        .block_on(
            broker
                .client
                .set_table_entries(&[(topic.to_owned(), removed)].into()),
        )
        .unwrap();
}

#[test]
fn a_declared_table_without_its_definition_is_not_read_as_its_records() {
    let cluster = Cluster::start();
    cluster.broker.produce("src", &[r#"{"g":1}"#, r#"{"g":2}"#]);
    let _worker = cluster.flow("worker");
    let script = "CREATE TABLE c (g BIGINT, n BIGINT, PRIMARY KEY (g) NOT ENFORCED)
        WITH ('connector' = 'upsert-kafka', 'topic' = 'c', 'key.format' = 'json', 'value.format' = 'json');
        INSERT INTO c SELECT g, count(*) FROM src GROUP BY g";
    cluster.workspace.write("c.sql", script);
    cluster.flow("deploy c.sql").succeeds();
    cluster.becomes("SELECT sum(n) AS n FROM c", "n\n2\n");
    cluster.broker.produce("src", &[r#"{"g":2}"#]);
    cluster.becomes("SELECT sum(n) AS n FROM c", "n\n3\n");

    // A mirror has the records, but neither the job nor the definition.
    cluster.flow("delete c --yes").succeeds();
    remove_definition(&cluster, "c");
    cluster
        .sql("SELECT sum(n) FROM c")
        .fails_with("holds the changes of a table");
    let changes = cluster.sql("SELECT max(n) AS n FROM topics.c");
    assert_eq!(changes.succeeds(), "n\n2\n");
}

#[test]
fn a_table_is_never_confused_with_a_part_or_the_history_of_its_rows() {
    let cluster = Cluster::start();
    cluster.broker.produce("src", &[r#"{"g":1}"#, r#"{"g":2}"#]);
    let _worker = cluster.flow("worker");
    let script = "CREATE TABLE c AS SELECT g, count(*) AS n FROM src GROUP BY g";
    cluster.workspace.write("c.sql", script);
    cluster.flow("deploy c.sql").succeeds();
    cluster.becomes("SELECT sum(n) AS n FROM c", "n\n2\n");

    cluster.flow("pause c").succeeds();
    cluster.broker.delete("c");
    cluster.sql("SELECT * FROM c").fails_with("does not exist");
    cluster.flow("resume c").succeeds();
    wait_until("the job fails", || {
        let state = cluster.flow("describe c").succeeds();
        state.contains("topic 'c' was deleted")
    });
    cluster.flow("deploy --reset --yes c.sql").succeeds();
    cluster.becomes("SELECT sum(n) AS n FROM c", "n\n2\n");
    cluster.broker.produce("src", &[r#"{"g":2}"#]);
    cluster.becomes("SELECT sum(n) AS n FROM c", "n\n3\n");

    cluster.flow("delete c --yes").succeeds();
    let mut total = cluster.sql("SELECT sum(n) AS n FROM c");
    assert_eq!((total.exit_code(), &*total.stdout()), (Some(0), "n\n3\n"));
    assert!(total.stderr().contains("job 'c' was deleted"));
    // Other brokers have no definition.
    remove_definition(&cluster, "c");
    for sql in ["SELECT sum(n) FROM c", "CREATE TABLE d AS SELECT n FROM c"] {
        cluster.sql(sql).fails_with("holds the changes of a table");
    }
    let changes = cluster.sql("SELECT max(n) AS n FROM topics.c");
    assert_eq!(changes.succeeds(), "n\n2\n");
}

#[test]
fn views_hints_and_zones_mean_the_same_in_both_engines() {
    let cluster = Cluster::start();
    let values = [r#"{"w":1.75}"#, r#"{"w":2.5}"#, r#"{"w":-0.5}"#];
    let timed = |(value, seconds): (&'static str, i64)| NewRecord {
        timestamp: thalweg_model::Timestamp(1_700_000_000_000 + seconds * 1_000),
        ..record(value)
    };
    cluster.broker.create("o", 1);
    for pair in values.into_iter().zip([0, 7_200, 1]) {
        cluster.broker.send(batches("o", 0, [timed(pair)]));
    }
    let run = |sql: &str| cluster.sql(sql).succeeds();
    let view = "CREATE TEMPORARY VIEW v AS SELECT * FROM o;";
    let hinted = "o /*+ OPTIONS('scan.startup.mode' = 'earliest-offset') */";
    let items = "CAST(w AS INT) AS i, round(w) + 1 AS r, count(*) OVER (ORDER BY _timestamp) AS c";
    let rows = "i,r,c\n2,3.0,1\n0,1.0,2\n2,3.0,3\n";
    for from in ["o", "v", hinted] {
        let sql = format!("{view} SELECT {items} FROM {from} ORDER BY c");
        assert_eq!(run(&sql), rows, "{from}");
    }
    for from in ["v", hinted] {
        let sql = format!("{view} SELECT length(substring(_value, 0, 3)) AS n FROM {from}");
        assert_eq!(run(&sql), "n\n2\n2\n2\n", "{from}");
    }

    // A query of the records that exist finds none of them late.
    let windows = "CREATE VIEW hours AS SELECT window_start, count(*) AS n, stddev_pop(w) AS s
        FROM TUMBLE(TABLE v, DESCRIPTOR(_timestamp), INTERVAL '1' HOUR) GROUP BY window_start, window_end;";
    let sql = format!("{view} {windows} SELECT sum(n) AS n, max(s) AS s FROM hours");
    assert_eq!(run(&sql), "n,s\n3,1.125\n");

    let _worker = cluster.flow("worker");
    run(&format!("{view} CREATE TABLE j AS SELECT {items} FROM v"));
    cluster.becomes("SELECT * FROM j ORDER BY c", rows);
    let query = "SELECT CAST(_timestamp AS DATE) AS d, extract(hour FROM _timestamp) AS h FROM o WHERE _offset = 0";
    for (name, zone, rows) in [
        ("east", "Asia/Tokyo", "d,h\n2023-11-15,7\n"),
        ("west", "GMT-03:00", "d,h\n2023-11-14,19\n"),
    ] {
        let setting = format!("SET 'table.local-time-zone' = '{zone}';");
        assert_eq!(run(&format!("{setting} {query}")), rows);
        run(&format!("{setting} CREATE TABLE {name} AS {query}"));
        cluster.becomes(&format!("SELECT * FROM {name}"), rows);
    }
}

#[test]
fn brokers_that_cannot_be_reached_for_a_schema_are_an_outage() {
    let mut cluster = Cluster::start();
    let bootstrap = parse_bootstrap(&cluster.broker.address).unwrap();
    let client = Client::new(bootstrap, Duration::from_secs(1), Security::default());
    cluster.broker.stop();
    let call = client.call_registry(Method::GET, &["schemas", "ids", "1"], &[], None);
    let error = cluster.broker.runtime.block_on(call).unwrap_err();
    assert!(error.is_transient, "{error}");
}

#[test]
fn the_shell_says_so_if_no_worker_starts_the_job_of_a_table() {
    let cluster = Cluster::start();
    let said = cluster.sql("CREATE TABLE t AS SELECT 1 AS n").succeeds();
    assert!(said.contains("until a worker has started it"), "{said}");
}

#[test]
fn arrays_are_joined_alike_in_queries_and_jobs() {
    let cluster = Cluster::start();
    let records = [r#"{"id":1,"tags":["a","b"]}"#, r#"{"id":2,"tags":[]}"#];
    cluster.broker.produce("o", &records);
    let rows = "id,tag\n1,a\n1,b\n";
    let query = "SELECT id, tag FROM o CROSS JOIN UNNEST(tags) AS x(tag)";
    for sql in [
        query,
        "SELECT id, tag FROM o, unnest(o.tags) AS x(tag)",
        "SELECT id, unnest(tags) AS tag FROM o",
    ] {
        assert_eq!(cluster.sql(sql).succeeds(), rows, "{sql}");
    }
    let script = format!("CREATE TABLE flat AS {query}");
    cluster.workspace.write("flat.sql", &script);
    let _job = cluster.flow("run flat.sql");
    cluster.becomes("SELECT * FROM flat ORDER BY tag", rows);

    let in_capitals = cluster.sql("SELECT ID AS id FROM o").succeeds();
    assert_eq!(in_capitals, cluster.sql("SELECT id FROM o").succeeds());
    cluster.sql("SELECT idd FROM o").fails_with("o.id");
}

#[test]
fn a_job_keeps_its_columns_when_the_schema_changes() {
    let cluster = Cluster::start();
    let first = cluster.register("orders-value", "AVRO", &order_schema(""));
    cluster.send("orders", Some(b"\xff"), Some(&[&first, NOTHING].concat()));
    cluster.workspace.write(
        "deployed.sql",
        "CREATE TABLE deployed AS SELECT * FROM orders",
    );
    cluster
        .workspace
        .write("here.sql", "CREATE TABLE here AS SELECT * FROM orders");
    let run_both = |expected: &str| {
        let (worker, job) = (cluster.flow("worker"), cluster.flow("run here.sql"));
        cluster.becomes("SELECT * FROM deployed", expected);
        cluster.becomes("SELECT * FROM here", expected);
        worker.stops();
        job.stops();
    };
    cluster.flow("deploy deployed.sql").succeeds();
    run_both("product,quantity,_key\n,3,\\xff\n");
    assert_eq!(
        cluster.broker.read("here", |it| it.key.unwrap().to_vec()),
        [[0xff]]
    );

    let more = r#", {"name": "note", "type": "string", "default": "none"}"#;
    let second = cluster.register("orders-value", "AVRO", &order_schema(more));
    cluster.send("orders", None, Some(&[&second, NOTHING, b"\x02n"].concat()));
    assert!(
        cluster
            .flow("deploy deployed.sql")
            .succeeds()
            .contains("unchanged")
    );
    run_both("product,quantity,_key\n,3,\\xff\n,3,\n");

    // A script that names the new field gets it.
    let script = "CREATE TABLE deployed AS SELECT product, quantity, _key, note FROM orders";
    cluster.workspace.write("deployed.sql", script);
    assert!(
        cluster
            .flow("deploy deployed.sql")
            .succeeds()
            .contains("upgraded")
    );
    cluster.send("orders", None, Some(&[&first, NOTHING].concat()));
    let _worker = cluster.flow("worker");
    cluster.becomes(
        "SELECT quantity, note FROM deployed",
        "quantity,note\n3,\n3,\n3,none\n",
    );
}

#[test]
fn a_job_on_sampled_json_stops_at_a_value_that_its_column_would_change() {
    let cluster = Cluster::of(Broker::start());
    cluster.broker.produce(
        "clicks",
        &[r#"{"n":1}"#, "", "null", r#"{"n":2.0e0,"x":1}"#],
    );
    cluster.broker.produce("whole", &[r#"{"n":1}"#]);
    let script = "CREATE TABLE seen AS SELECT count(*), sum(n) FROM clicks; CREATE TABLE sums AS SELECT sum(n) FROM whole";
    cluster.workspace.write("job.sql", script);
    let job = cluster.flow("run job.sql");
    cluster.becomes(
        "SELECT a.*, b.sum AS whole FROM seen a, sums b",
        "count,sum,whole\n4,3.0,1\n",
    );
    cluster.broker.produce("whole", &[r#"{"n":2.5}"#]);
    job.fails_with("field `n`: its value is not BIGINT");
}

#[test]
fn the_shell_applies_hints_windows_and_declarations_to_topics() {
    let cluster = Cluster::of(Broker::start());
    cluster
        .broker
        .produce("t", &[r#"{"v":1}"#, r#"{"v":2}"#, r#"{"v":4}"#]);
    let run = |sql: &str| cluster.sql(sql).succeeds();
    let hint = "/*+ OPTIONS('scan.startup.mode' = 'specific-offsets', 'scan.startup.specific-offsets' = 'partition:0,offset:1') */";
    assert_eq!(
        run(&format!("SELECT v FROM t {hint} ORDER BY v DESC")),
        "v\n4\n2\n"
    );
    assert_eq!(
        run(&format!("SELECT avg(v + 1) / 8 AS a FROM t {hint}")),
        "a\n0.5\n"
    );
    let windows = "SELECT window_start, sum(v) FROM TUMBLE(TABLE t, DESCRIPTOR(_timestamp), INTERVAL '1' HOUR) GROUP BY window_start, window_end";
    assert_eq!(run(windows), "window_start,sum\n2023-11-14 22:00:00,7\n");

    // What SHOW CREATE TABLE prints is a declaration, and a declared table hides the topic.
    let shown = Process::spawn(
        cluster
            .workspace
            .command(&format!("sql -b {} -e", cluster.broker.address))
            .arg("SHOW CREATE TABLE t"),
    )
    .succeeds();
    let declared = shown.replace("`v` BIGINT", "`v` STRING");
    assert_eq!(
        run(&format!("{declared} SELECT v || '!' AS v FROM t LIMIT 1")),
        "v\n1!\n"
    );
    let own =
        "CREATE TABLE t (v DOUBLE) WITH ('connector' = 'kafka', 'topic' = 't', 'format' = 'json')";
    assert_eq!(run(&format!("{own}; SELECT * FROM t LIMIT 1")), "v\n1.0\n");
    assert!(run(&format!("{own}; SHOW CREATE TABLE t")).contains("v DOUBLE"));
    let derived = "CREATE TABLE u (w AS v * 10) LIKE t; SELECT w FROM u LIMIT 1";
    assert_eq!(run(derived), "w\n10\n");
    let incomplete = "CREATE TABLE u (v INT) WITH ('connector' = 'kafka'); SELECT * FROM u";
    cluster
        .sql(incomplete)
        .fails_with("'topic', 'value.format' are required");

    cluster.broker.produce("more", &[r#"{"v":0}"#]);
    cluster
        .workspace
        .write("job.sql", "INSERT INTO more SELECT * FROM t WHERE v > 1");
    let _job = cluster.flow("run job.sql");
    wait_until("the rows are copied", || {
        cluster.broker.values("more") == [r#"{"v":0}"#, r#"{"v":2}"#, r#"{"v":4}"#]
    });
    // It is still a topic, and not a table of that job.
    assert_eq!(run("SELECT v FROM more WHERE _offset = 0"), "v\n0\n");
}

#[test]
fn the_ids_of_another_registry_are_not_looked_up_in_that_of_the_cluster() {
    let (cluster, (_other, address)) = (Cluster::start(), crate::registry::start(""));
    cluster.register("unrelated-value", "AVRO", &order_schema(""));
    let option = format!("-X schema.registry.url=http://{address}");
    cluster
        .workspace
        .write("job.sql", "CREATE TABLE one AS SELECT 7 AS quantity");
    cluster.flow(&format!("run job.sql {option}")).succeeds();
    cluster.broker.values("one");

    cluster
        .sql("SELECT * FROM one")
        .fails_with("-X schema.registry.url=URL");
    cluster.workspace.write("query.sql", "SELECT * FROM one");
    let output = cluster
        .flow(&format!("sql -o csv -f query.sql {option}"))
        .succeeds();
    assert_eq!(output, "quantity\n7\n");
}

#[test]
fn the_console_shows_and_plans_only_what_its_user_may_read() {
    let cluster = Cluster::start();
    let prefix = cluster.register("vault-value", "AVRO", &order_schema(""));
    for topic in ["vault", "own"] {
        cluster.send(topic, None, Some(&[&prefix, MUCH_TEA].concat()));
    }
    let _server = cluster.flow("serve");
    let ask = |request: Request| {
        let (runtime, mut tunnel) = (&cluster.broker.runtime, None);
        wait_until("the server responds", || {
            tunnel = runtime
                .block_on(Tunnel::connect(
                    Arc::clone(&cluster.broker.client),
                    &thalweg_client::Pool::default(),
                ))
                .ok();
            tunnel.is_some()
        });
        let (mut tunnel, mut response) = (tunnel.unwrap(), Vec::new());
        runtime.block_on(async {
            tunnel
                .send(serde_json::to_vec(&request).unwrap())
                .await
                .unwrap();
            while let Some(line) = tunnel.receive().await.unwrap() {
                // A broker that closes the tunnel has refused the rights.
                let asks = line.starts_with(br#"{"authorize":"#);
                response.extend(line);
                if asks {
                    return tunnel.close().await;
                }
            }
        });
        text(Some(&response))
    };

    let hinted = "SELECT * FROM own /*+ OPTIONS('topic' = 'vault') */";
    for sql in [
        "SELECT * FROM vault",
        "SELECT * FROM own",
        "DESCRIBE vault",
        "SHOW CREATE TABLE vault",
        "SHOW CREATE TABLE own",
        "SELECT *, md5('') FROM topics.vault",
        "CREATE TABLE v LIKE vault; DESCRIBE v",
        hinted,
    ] {
        for readable in [&["own"][..], &["own", "vault"]] {
            let response = ask(Request::Query {
                sql: sql.to_owned(),
                zone: "UTC".to_owned(),
                readable: readable.iter().map(|name| (*name).to_owned()).collect(),
                options: Default::default(),
            });
            assert_eq!(
                response.contains("quantity"),
                readable.len() == 2,
                "{sql}: {response}"
            );
        }
    }

    let plan = |sql: &str| {
        ask(Request::Plan {
            sql: sql.to_owned(),
            zone: "UTC".to_owned(),
            name: "j".to_owned(),
            readable: ["own".to_owned()].into(),
            options: Default::default(),
        })
    };
    assert!(plan("SELECT * FROM vault").contains("does not exist"));
    // The worker asks for READ (3), WRITE (4) and CREATE (5) on these topics (2).
    let planned = plan(hinted);
    assert!(
        planned.contains(r#""needs":[[3,2,"vault"],[4,2,"j"],[5,2,"j"]]"#),
        "{planned}"
    );
    assert!(!planned.contains("quantity"), "{planned}");
    let planned = plan(
        "CREATE TABLE r WITH ('value.avro-confluent.subject' = 'other-value') AS SELECT _offset FROM own /*+ OPTIONS('scan.dead-letter-topic' = 'dead') */",
    );
    assert!(
        planned.contains(
            r#"[4,2,"dead"],[5,2,"dead"],[4,2,"other"],[5,2,"other"],[4,2,"r"],[5,2,"r"]]"#
        ),
        "{planned}"
    );
}
