//! The search sinks against OpenSearch, and against a mock for an overloaded cluster.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::{Value, json};

use super::gate::Gate;
use super::rig::{self, Counterpart, DEAD_LETTERS, PASSWORD, Rig, Server, logs, output};
use crate::broker::{BOUNDED, EARLIEST, batches, record};
use crate::harness::{TIME_LIMIT, Workspace, free_port, wait_until};

const ROUND: usize = 100;

fn table(
    port: u16,
    connector: &str,
    [name, index]: [&str; 2],
    columns: &str,
    options: &str,
) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = '{connector}', 'hosts' = 'http://127.0.0.1:{port}', 'index' = '{index}'{options});\n"
    )
}

struct OpenSearch {
    server: Server,
    outages: usize,
}

impl OpenSearch {
    fn start() -> Self {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/opensearch.sh");
        let script = format!("exec {script} search $PORT -XX:TieredStopAtLevel=1");
        let search = Self {
            server: Server::start(&script, "KILL"),
            outages: 0,
        };
        search.wait();
        search
    }

    fn wait(&self) {
        wait_until("OpenSearch is ready", || {
            self.request("GET", "_cluster/health?wait_for_status=yellow")["timed_out"] == false
        });
    }

    fn request(&self, method: &str, path: &str) -> Value {
        self.send(method, path, "")
    }

    fn send(&self, method: &str, path: &str, body: &str) -> Value {
        let url = format!("http://127.0.0.1:{}/{path}", self.server.port);
        serde_json::from_str(&output(Command::new("curl").args([
            "-sS",
            "--noproxy",
            "*",
            "-X",
            method,
            "-H",
            "Content-Type: application/json",
            "-d",
            body,
            &url,
        ])))
        .unwrap()
    }

    /// The documents of the indexes with this prefix, by `index/id`.
    fn documents(&self, prefix: &str) -> Value {
        let mut found = Value::Null;
        // A search fails while the shard of a new index is starting.
        wait_until("OpenSearch can search", || {
            self.request("POST", &format!("{prefix}*/_refresh"));
            found = self.request("GET", &format!("{prefix}*/_search?size=100"));
            found["error"].is_null()
        });
        let hits = found["hits"]["hits"].as_array().unwrap().iter();
        hits.map(|hit| {
            (
                ["_index", "_id"]
                    .map(|key| hit[key].as_str().unwrap())
                    .join("/"),
                hit["_source"].clone(),
            )
        })
        .collect()
    }

    fn count(&self, prefix: &str) -> usize {
        self.request("POST", &format!("{prefix}*/_refresh"));
        self.request("GET", &format!("{prefix}*/_count"))["count"]
            .as_u64()
            .unwrap_or(0) as usize
    }

    fn section(&self, keys: &str) -> String {
        format!(
            "{{hosts: ['http://127.0.0.1:{}'], backoff-min: 50ms, backoff-max: 1s, {keys}}}",
            self.server.port
        )
    }
}

impl Counterpart for OpenSearch {
    fn feed(&mut self, rig: &Rig, round: usize) {
        rig::produce(&rig.broker, round, ROUND);
    }

    fn progress(&mut self, _: &Rig) -> usize {
        self.count("numbers")
    }

    /// Starting takes long, so most outages only close the indexes.
    fn crash(&mut self) {
        self.outages += 1;
        if self.outages.is_multiple_of(4) {
            self.server.restart();
        } else {
            self.request("POST", "numbers*,counts*/_close");
            self.request("POST", "numbers*,counts*/_open");
        }
        self.wait();
    }
}

#[cfg(feature = "query")]
impl super::held_tables::Target for OpenSearch {
    fn deploy(&self, shop: &super::cdc_copies::Shop, table: &str) {
        let section = format!(
            "opensearch: {{hosts: ['http://127.0.0.1:{}'], index: {table}}}",
            self.server.port
        );
        shop.deploy(&format!("copy-{table}"), "opensearch-sink", table, &section);
    }

    fn rows(&self, table: &str, columns: &[&str]) -> Option<Vec<String>> {
        self.request("POST", &format!("{table}/_refresh"));
        let found = self.request("GET", &format!("{table}/_search?size=100"));
        let row = |hit: &Value| {
            Vec::from_iter(
                columns
                    .iter()
                    .map(|it| hit["_source"][it].to_string().replace('"', "")),
            )
            .join("|")
        };
        Some(found["hits"]["hits"].as_array()?.iter().map(row).collect())
    }
}

#[cfg(feature = "query")]
#[test]
fn opensearch_equals_each_kind_of_table_through_all_changes() {
    use super::held_tables::{Target, cross};

    let (search, shop) = (OpenSearch::start(), super::cdc_copies::Shop::start());
    cross(&shop, &search);

    // A source without stored rows passes a TRUNCATE on.
    shop.server
        .sql("CREATE TABLE emptied (id int PRIMARY KEY); INSERT INTO emptied VALUES (1), (2)");
    let section = format!(
        "postgres: {{url: '{}', tables: [emptied], on-unsent-change: stop}}",
        shop.server.url("postgres")
    );
    shop.deploy("emptied", "postgres-source", "emptied", &section);
    shop.rig.values("emptied", 2);
    search.deploy(&shop, "emptied");
    let shows = |ids: &[&str]| {
        wait_until("the index has the rows", || {
            search.rows("emptied", &["id"]).is_some_and(|it| it == ids)
        })
    };
    shows(&["1", "2"]);
    shop.server
        .sql("INSERT INTO emptied VALUES (3); TRUNCATE emptied; INSERT INTO emptied VALUES (2)");
    shows(&["2"]);
    assert!(
        shop.rig
            .broker
            .values("emptied")
            .concat()
            .contains(r#""op":"t""#)
    );
    shop.server.sql("TRUNCATE emptied");
    shows(&[]);
}

/// The parts share one server.
#[test]
fn opensearch_gets_the_right_documents() {
    let mut search = OpenSearch::start();
    ids_and_indexes_are_those_of_flink(&search);
    a_refused_document_is_named(&search);
    keys_and_tombstones_change_documents(&search);
    a_full_cluster_is_retried(&search);
    a_data_stream_gets_each_record_once(&search);
    a_frozen_predecessor_changes_nothing(&search);
    folded_changes_give_the_same_documents(&search);
    kills_lose_and_repeat_nothing(&mut search);
}

#[test]
fn opensearch_documents_follow_an_edit_or_the_remedy_removes_them() {
    let (search, rig) = (OpenSearch::start(), Rig::new());
    rig.broker.produce("t", &[r#"{"n":1}"#, r#"{"n":2}"#]);
    let run = |flags: &str, query: &str| {
        let columns = "k INT PRIMARY KEY NOT ENFORCED, v INT";
        let script = rig
            .broker
            .table("t", "n INT", &format!("{EARLIEST}{BOUNDED}"))
            + &table(search.server.port, "opensearch", ["o", "o"], columns, "");
        rig.workspace
            .write("job.sql", format!("{script} INSERT INTO o {query}"));
        rig.flow(&format!("run job.sql {flags}"))
    };
    run("", "SELECT n, n FROM t").succeeds();
    run("", "SELECT n, 2 * n FROM t").succeeds();

    let filtered = "SELECT n, 3 * n FROM t WHERE n > 1";
    run("", filtered).fails_with("--other-rows keep leaves them");
    let mut kept = run("--other-rows keep", filtered);
    assert_eq!(kept.exit_code(), Some(0));
    assert!(
        kept.stderr()
            .contains("emptied before --rebuild --other-rows keep")
    );
    assert_eq!(
        search.documents("o"),
        json!({"o/1": {"k": 1, "v": 2}, "o/2": {"k": 2, "v": 6}})
    );
    search.request("DELETE", "o");
    run("--rebuild --other-rows keep", filtered).succeeds();
    assert_eq!(search.documents("o"), json!({"o/2": {"k": 2, "v": 6}}));
}

#[test]
#[cfg(feature = "query")]
fn opensearch_indexes_equal_a_captured_table_and_views() {
    let (search, shop) = (OpenSearch::start(), super::cdc_copies::Shop::start());
    for table in ["sales", "revenue", "large"] {
        let section = format!("opensearch: {}", search.section(&format!("index: {table}")));
        shop.deploy(&format!("copy-{table}"), "opensearch-sink", table, &section);
    }
    shop.change();
    for (index, member, expected) in [
        ("sales", "id", "1 2 4"),
        ("revenue", "cents", "4.5 7.0"),
        ("large", "n", "20 30"),
    ] {
        wait_until(&format!("index {index} has {expected}"), || {
            let documents = search.documents(index);
            let values = documents
                .as_object()
                .into_iter()
                .flatten()
                .map(|(_, it)| it[member].to_string());
            let mut values = Vec::from_iter(values);
            values.sort();
            values.join(" ") == expected
        });
    }
}

fn ids_and_indexes_are_those_of_flink(search: &OpenSearch) {
    let port = search.server.port;
    let all = "s STRING, b BOOLEAN, n DECIMAL(20, 10), f FLOAT, x DOUBLE, d DATE, t TIME, ts TIMESTAMP(3), i TIMESTAMP_LTZ(3),
        PRIMARY KEY (s, b, n, f, x, d, t, ts, i) NOT ENFORCED";
    let keyed = |columns| format!("k INT PRIMARY KEY NOT ENFORCED, {columns}");
    let script = table(
        port,
        "elasticsearch-7",
        ["ids", "ids-{i|yyyy.MM.dd}"],
        all,
        "",
    ) + &table(port, "opensearch", ["a", "doc-merged"], &keyed("a INT"), "")
        + &table(
            port,
            "opensearch",
            ["b", "doc-merged"],
            &keyed("b ARRAY<INT>"),
            "",
        )
        + &table(
            port,
            "elasticsearch-8",
            ["eight", "doc-8"],
            &keyed("t TIMESTAMP(3), i TIMESTAMP_LTZ(3)"),
            "",
        )
        + &table(
            port,
            "opensearch",
            ["routed", "doc-{v}"],
            &keyed("v STRING"),
            "",
        )
        + r#"SET 'table.local-time-zone' = 'America/New_York';
        CREATE TABLE changes (k INT PRIMARY KEY NOT ENFORCED, v STRING) WITH ('connector' = 'filesystem', 'path' = 'changes', 'format' = 'debezium-json');
        INSERT INTO ids VALUES ('a/"é', TRUE, 0.00000001, 0.1, 1E10, DATE '1970-01-02', TIME '01:00:00', TIMESTAMP '1970-01-01 00:01:00', TO_TIMESTAMP_LTZ(1500, 3));
        INSERT INTO a VALUES (1, 2); INSERT INTO b VALUES (1, ARRAY[3]);
        INSERT INTO eight VALUES (1, TIMESTAMP '2026-01-02 03:04:05.678', TO_TIMESTAMP_LTZ(1500, 3));
        INSERT INTO routed SELECT * FROM changes"#;
    let workspace = Workspace::new(&script);
    // The deletion does not say which index its row is in.
    workspace.write(
        "changes",
        r#"{"op":"c","after":{"k":1,"v":"x"}}
        {"op":"c","after":{"k":2,"v":"x"}}
        {"op":"d","before":{"k":1}}"#,
    );
    workspace.run().succeeds();

    // This id is the result of Flink's KeyExtractor.
    let id = "ids-1969.12.31/a/\"é_true_0.0000000100_0.1_1.0E10_1970-01-02_01:00_1970-01-01T00:01_1970-01-01T00:00:01.500";
    assert_eq!(search.documents("ids")[id]["ts"], "1970-01-01 00:01:00");
    let expected = json!({
        "doc-merged/1": {"k": 1, "a": 2, "b": [3]},
        "doc-8/1": {"k": 1, "t": "2026-01-02 03:04:05", "i": 1.5},
        "doc-x/2": {"k": 2, "v": "x"},
    });
    assert_eq!(search.documents("doc"), expected);
}

fn a_refused_document_is_named(search: &OpenSearch) {
    let workspace = |options| {
        let table = table(
            search.server.port,
            "opensearch",
            ["t", "doc-merged"],
            "a STRING",
            options,
        );
        Workspace::new(&(table + "INSERT INTO t VALUES ('word'), ('5')"))
    };
    let lenient = workspace(", 'failure-handler' = 'ignore'");
    let mut job = lenient.run();
    logs(&mut job, "ignored documents so far: 1;");
    job.succeeds();
    assert_eq!(search.count("doc-merged"), 2);

    workspace("")
        .run()
        .fails_with("mapper_parsing_exception: failed to parse field [a]");
}

fn keys_and_tombstones_change_documents(search: &OpenSearch) {
    let rig = Rig::new();
    let changes = [
        ("a", Some(r#"{"n":1,"old":true}"#)),
        ("b", Some(r#"{"n":2}"#)),
        ("c", Some(r#"{"n":"word"}"#)),
        ("d", Some("[1]")),
        ("a", Some("{\n\"n\": 3\n}")),
        ("b", None),
        ("missing", None),
    ];
    let records = changes.map(|(key, value)| {
        let mut record = record("");
        (record.key, record.value) = (Some(key.as_bytes()), value.map(str::as_bytes));
        record
    });
    rig.broker.create("in", 1);
    rig.broker.send(batches("in", 0, records));

    let section = format!("elasticsearch: {}", search.section("index: keyed, id: key"));
    rig.file("sink", ["elasticsearch-sink", "in"], DEAD_LETTERS, &section);
    rig.drain("sink", 7);
    assert_eq!(search.documents("keyed"), json!({"keyed/a": {"n": 3}}));
    assert_eq!(rig.broker.values("dead"), [r#"{"n":"word"}"#, "[1]"]);
}

fn a_full_cluster_is_retried(search: &OpenSearch) {
    let limit = |shards: Option<u8>| {
        let settings = json!({"persistent": {"cluster.max_shards_per_node": shards}});
        search.send("PUT", "_cluster/settings", &settings.to_string());
    };
    let rig = Rig::new();
    rig::produce(&rig.broker, 0, 20);
    let section = format!("elasticsearch: {}", search.section("index: overflow"));
    rig.file(
        "sink",
        ["elasticsearch-sink", "in"],
        ", on-error: skip",
        &section,
    );

    // Release 0.4.0 skips these records, so the test of upgrades must not give it this run.
    rig.workspace.note_run("sink.yaml");
    limit(Some(1));
    let mut sink = rig.spawn("sink");
    logs(&mut sink, "validation_exception");
    limit(None);
    wait_until("the index has all documents", || {
        search.count("overflow") == 20
    });
}

fn a_data_stream_gets_each_record_once(search: &OpenSearch) {
    let template = json!({"index_patterns": ["logs-*"], "data_stream": {}});
    search.send("PUT", "_index_template/logs", &template.to_string());
    let rig = Rig::new();
    let record = r#"{"@timestamp":"2026-01-01T00:00:00Z"}"#;
    rig.broker.produce("in", &[record, record]);
    let section = format!("opensearch: {}", search.section("index: logs-app"));
    // The second connector repeats the documents of the first.
    for name in ["first", "second"] {
        rig.file(name, ["opensearch-sink", "in"], "", &section);
        rig.workspace.note_run(&format!("{name}.yaml"));
        rig.drain(name, 2);
        assert_eq!(search.count("logs-app"), 2);
    }

    let script = |key| {
        let columns = format!("`@timestamp` STRING{key}");
        table(
            search.server.port,
            "opensearch",
            ["logs", "logs-app"],
            &columns,
            "",
        ) + "INSERT INTO logs VALUES ('2026-01-02');"
    };
    rig.workspace.note_run("job.sql");
    rig.workspace
        .write("job.sql", script(" PRIMARY KEY NOT ENFORCED"));
    rig.workspace.run().fails_with("write without keys");
    rig.workspace.write("job.sql", script(""));
    rig.workspace.run().succeeds();
    assert_eq!(search.count("logs-app"), 3);
}

/// Sends a record for each key to the topic `t`. An empty value makes a tombstone.
fn upsert(rig: &Rig, changes: &[(u8, &str)]) {
    let texts = Vec::from_iter(changes.iter().map(|(k, v)| {
        (
            k.to_string(),
            (!v.is_empty()).then(|| json!({"k": k, "v": v}).to_string()),
        )
    }));
    let records = texts.iter().map(|(key, value)| {
        let mut record = record("");
        (record.key, record.value) = (Some(key.as_bytes()), value.as_deref().map(str::as_bytes));
        record
    });
    rig.broker.send(batches("t", 0, records));
}

fn a_frozen_predecessor_changes_nothing(search: &OpenSearch) {
    let created = search.send(
        "PUT",
        "bare",
        r#"{"mappings":{"_source":{"enabled":false}}}"#,
    );
    assert_eq!(created["acknowledged"], true);

    for [file, index] in [
        ["job.sql", "table"],
        ["job.yaml", "file"],
        ["job.yaml", "bare"],
    ] {
        let (rig, gate) = (Rig::new(), Gate::before(search.server.port, "stale"));
        let start = |port| {
            let columns = "k INT PRIMARY KEY NOT ENFORCED, v STRING";
            let script = table(port, "opensearch", ["o", index], columns, "")
                + &format!(
                    "CREATE TABLE t ({columns}) WITH ('connector' = 'upsert-kafka', 'topic' = 't',
                    'key.format' = 'csv', 'value.format' = 'json');
                INSERT INTO o SELECT * FROM t"
                );
            rig.workspace.write("job.sql", script);
            let section = format!(
                "opensearch: {{hosts: ['http://127.0.0.1:{port}'], index: {index}, id: key}}"
            );
            rig.file("job", ["opensearch-sink", "t"], "", &section);
            rig.flow(&format!("run {file} --state-dir {port}"))
        };
        let commits = |end| {
            wait_until("all is written", || {
                rig.broker.committed("thalweg-flow-job") == end
            })
        };
        rig.broker.create("t", 1);
        upsert(&rig, &[(1, "old"), (2, "old"), (3, "old"), (4, "old")]);
        let predecessor = start(gate.port);
        commits(4);
        upsert(
            &rig,
            &[1, 2, 3, 4, 5, 6].map(|k| (k, if k == 4 { "" } else { "stale" })),
        );
        gate.wait();

        upsert(
            &rig,
            &[
                (1, "new"),
                (2, "old"),
                (3, ""),
                (4, "new"),
                (5, "new"),
                (6, ""),
            ],
        );
        let _successor = start(search.server.port);
        commits(16);
        gate.open();
        wait_until("the document that was created late is named", || {
            let log = predecessor.stderr();
            let mut warnings = log.lines().filter(|line| line.contains("now deletes"));
            warnings.any(|line| line.contains(r#""_id":"6""#))
        });
        predecessor.fails_with("fenced");

        let expected = [(1, "new"), (2, "old"), (4, "new"), (5, "new")];
        assert_eq!(search.count(index), expected.len());
        for (k, v) in expected {
            let query = format!("{index}/_count?q=_id:{k}+AND+k:{k}+AND+v:{v}");
            assert_eq!(search.request("GET", &query)["count"], 1, "{query}");
        }
    }
}

/// A job without a cluster has no successor, and sends each change as it is.
fn folded_changes_give_the_same_documents(search: &OpenSearch) {
    let (rig, mut random) = (Rig::new(), fastrand::Rng::with_seed(1));
    let changes = (0..400).map(|n| {
        let map = (random.u8(..5) > 0).then(|| json!({random.char('a'..='e'): n}));
        let row = json!({"k": random.u8(..40), "m": map});
        let change = match random.u8(..6) {
            0 => json!({"op": "d", "before": row}),
            _ => json!({"op": "c", "after": row}),
        };
        change.to_string() + "\n"
    });
    // The cluster refuses the second of these, since `a` is a number.
    let refused = r#"{"op":"c","after":{"k":99,"m":{"a":1}}}
        {"op":"c","after":{"k":99,"m":{"a.x":1}}}"#;
    rig.workspace
        .write("changes", String::from_iter(changes) + refused);

    let columns = "k INT PRIMARY KEY NOT ENFORCED, m MAP<STRING, INT>";
    let options = ", 'sink.bulk-flush.max-actions' = '150', 'failure-handler' = 'ignore'";
    let script = table(search.server.port, "opensearch", ["o", "folded"], columns, options) + &format!(
        "CREATE TABLE t ({columns}) WITH ('connector' = 'filesystem', 'path' = 'changes', 'format' = 'debezium-json');
        INSERT INTO o SELECT * FROM t");
    rig.workspace.write("job.sql", script);
    let [plain, folded] = [String::new(), format!("-b {}", rig.broker.address)].map(|flag| {
        search.request("DELETE", "folded");
        rig.workspace
            .flow(&format!("run job.sql {flag}"))
            .succeeds();
        search.documents("folded")
    });
    assert_eq!(folded["folded/99"], json!({"k": 99, "m": {"a": 1}}));
    assert_eq!(folded, plain);
}

fn kills_lose_and_repeat_nothing(search: &mut OpenSearch) {
    let (mut rig, columns) = (Rig::new(), "k INT PRIMARY KEY NOT ENFORCED, c BIGINT");
    let script = rig
        .broker
        .table("numbers", "n INT", EARLIEST)
        .replace("= 'numbers'", "= 'in'")
        + &table(
            search.server.port,
            "opensearch",
            ["counts", "counts"],
            columns,
            "",
        )
        + "INSERT INTO counts SELECT * FROM (SELECT n % 10 AS k, COUNT(*) AS c FROM numbers GROUP BY n % 10) WHERE c < 15 OR k = 0";
    rig.workspace.write("job.sql", script);
    rig.file(
        "sink",
        ["opensearch-sink", "in"],
        "",
        &format!("opensearch: {}", search.section("index: numbers")),
    );
    rig.broker.create("in", 1);

    let (_running, rounds) = rig.disturb(&["job.sql", "sink"], search);
    for group in ["thalweg-flow-job", "thalweg-flow-sink"] {
        wait_until("all is written", || {
            rig.broker.committed(group) == (rounds * ROUND) as i64
        });
    }
    assert_eq!(search.count("numbers"), rounds * ROUND);
    assert_eq!(
        search.documents("counts"),
        json!({"counts/0": {"k": 0, "c": rounds * ROUND / 10}})
    );
}

/// Applies the actions of a bulk request, but is too busy for one in eight.
fn apply_most(
    body: &str,
    documents: &mut BTreeMap<String, Value>,
    random: &mut fastrand::Rng,
) -> Value {
    let mut lines = body.lines().map(|line| line.parse::<Value>().unwrap());
    let mut items = Vec::new();
    while let Some(action) = lines.next() {
        let (id, change) = (
            action["update"]["_id"].as_str().unwrap(),
            lines.next().unwrap(),
        );
        let status = if random.u8(..8) == 0 { 429 } else { 200 };
        if status == 200 {
            documents.insert(id.to_owned(), change["doc"]["n"].clone());
        }
        items.push(json!({"update": {"status": status}}));
    }
    json!({ "items": items })
}

#[test]
fn retries_keep_the_order_of_each_document() {
    let (port, closed_port) = (free_port(), free_port());
    let server = tiny_http::Server::http(("127.0.0.1", port)).unwrap();
    let options = ", 'username' = 'a', 'password' = 'b', 'connection.path-prefix' = '/v1', 'sink.bulk-flush.backoff.delay' = '1ms'";
    let script = table(port, "opensearch", ["t", "t"], "k INT PRIMARY KEY NOT ENFORCED, n INT", options)
        .replace("'http", &format!("'http://127.0.0.1:{closed_port};http"))
        + "CREATE TABLE s (n INT) WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence', 'fields.n.start' = '0', 'fields.n.end' = '299');
        INSERT INTO t SELECT n / 10, n FROM s";

    let (mut documents, mut random) = (BTreeMap::new(), fastrand::Rng::with_seed(1));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while let Some(mut request) = server.recv_timeout(TIME_LIMIT).unwrap() {
                assert!(request.url().starts_with("/v1/_bulk?"));
                assert!(request.headers().iter().any(|it| it.value == "Basic YTpi"));
                let body = std::io::read_to_string(request.as_reader()).unwrap();
                let response = apply_most(&body, &mut documents, &mut random).to_string();
                request
                    .respond(tiny_http::Response::from_string(response))
                    .unwrap();
            }
        });
        Workspace::new(&script).run().succeeds();
        server.unblock();
    });
    assert_eq!(
        documents,
        (0..30)
            .map(|k| (k.to_string(), json!(k * 10 + 9)))
            .collect()
    );
}

#[test]
fn mistakes_are_named_without_the_password() {
    let (port, insert) = (free_port(), "INSERT INTO t VALUES ('a')");
    for (index, statement, message) in [
        ("a-{x}", insert, "the table has no column `x`"),
        ("a-}k{", insert, "at most one {column}"),
        ("a-{k|yyyy}", insert, "a pattern needs a date or a time"),
        ("a", "SELECT * FROM t", "can only be written"),
        ("a", "INSERT INTO t VALUES ('')", "must have 1 to 512 bytes"),
        ("a", insert, "Connection refused"),
    ] {
        let options = ", 'sink.bulk-flush.backoff.strategy' = 'DISABLED'";
        let table = table(
            port,
            "opensearch",
            ["t", index],
            "k STRING PRIMARY KEY NOT ENFORCED",
            options,
        );
        let workspace =
            Workspace::new(&(table.replace("//", &format!("//a:{PASSWORD}@")) + statement));
        logs(&mut workspace.run(), message);
    }
}

#[test]
fn a_table_that_cannot_take_updates_says_what_to_change() {
    for (columns, index, advice) in [
        ("n INT", "i", "give it a PRIMARY KEY"),
        (
            "n INT PRIMARY KEY NOT ENFORCED",
            "i-{now()|yyyy}",
            "remove now() from 'index'",
        ),
    ] {
        let sink = table(free_port(), "elasticsearch-7", ["t", index], columns, "");
        let script = sink + "INSERT INTO t SELECT MAX(n) FROM (VALUES (1), (2)) v(n)";
        Workspace::new(&script)
            .flow("check job.sql")
            .fails_with(advice);
    }
}
