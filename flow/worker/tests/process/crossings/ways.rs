//! A broker with all its listeners, and the ways to write and read its topics.

use std::process::Command;

use serde_json::{Value as Json, json};
use thalweg_model::batch::NewRecord;
use thalweg_wire::fluvio::Pairs;
use thalweg_wire::fluvio::data::{Invocation, ModuleSource};

use super::encodings::{Encoding, Order, Value};
use super::fluvio;
use crate::broker::{Broker, batches, record, text};
use crate::harness::{Process, Workspace, free_port, wait_until};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Kafka,
    Fluvio,
    Http,
    CommandLine,
    Sql,
}

pub(super) const WAYS: [Way; 5] = [
    Way::Kafka,
    Way::Fluvio,
    Way::Http,
    Way::CommandLine,
    Way::Sql,
];

pub(super) struct Rig {
    pub(super) broker: Broker,
    workspace: Workspace,
    http_port: u16,
    fluvio_port: u16,
}

fn parse(text: &str) -> Json {
    serde_json::from_str(text).unwrap()
}

fn value_of(record: &Json) -> Option<String> {
    record["value"].as_str().map(str::to_owned)
}

fn orders(values: &[Value]) -> impl Iterator<Item = Order> {
    values.iter().filter_map(|value| match value {
        Value::Order(order) => Some(*order),
        Value::Tombstone | Value::Malformed => None,
    })
}

impl Rig {
    pub(super) fn start() -> Self {
        let [http_port, fluvio_port, admin_port] = [(); 3].map(|()| free_port());
        let settings = format!(
            "log.retention.ms=-1
            thalweg.metrics.listener=127.0.0.1:{http_port}
            thalweg.fluvio.admin.listener=127.0.0.1:{admin_port}
            thalweg.fluvio.data.listener=127.0.0.1:{fluvio_port}"
        );
        let rig = Self {
            broker: Broker::start_from(None, &settings),
            workspace: Workspace::new(""),
            http_port,
            fluvio_port,
        };
        rig.http("PUT", "config", Some(json!({"compatibility": "NONE"})));
        rig
    }

    fn http(&self, method: &str, path: &str, body: Option<Json>) -> String {
        let mut curl = Command::new("curl");
        curl.args([
            "-sSf",
            "--noproxy",
            "*",
            "--retry",
            "5",
            "-u",
            "alice:secret",
            "-X",
            method,
        ]);
        curl.arg(format!("http://127.0.0.1:{}/{path}", self.http_port));
        if let Some(body) = body {
            curl.args([
                "-H",
                "Content-Type: application/json",
                "-d",
                &body.to_string(),
            ]);
        }
        Process::spawn(&mut curl).succeeds()
    }

    pub(super) fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    fn insert(&self, topic: &str, format: &str, columns: &str, rows: impl Iterator<Item = String>) {
        let (file, rows) = (
            format!("write_{topic}.sql"),
            Vec::from_iter(rows).join(", "),
        );
        self.workspace.write(&file, format!(
            "CREATE TABLE t ({columns}) WITH ('connector' = 'kafka', 'topic' = '{topic}', 'format' = '{format}');
            INSERT INTO t VALUES {rows}"
        ));
        self.flow(&format!("run {file}")).succeeds();
    }

    pub(super) fn create(&self, topic: &str, configs: &Json) {
        self.http(
            "POST",
            "api/v1/topics",
            Some(json!({"name": topic, "configs": configs})),
        );
    }

    /// Returns the bytes that precede each payload.
    pub(super) fn register(&self, topic: &str, encoding: &Encoding) -> String {
        let Some((schema_type, schema)) = encoding.schema else {
            return String::new();
        };
        let body = json!({"schemaType": schema_type, "schema": schema});
        let response = self.http(
            "POST",
            &format!("subjects/{topic}-value/versions"),
            Some(body),
        );
        format!(
            "\0\0\0\0{}",
            char::from(parse(&response)["id"].as_u64().unwrap() as u8)
        )
    }

    /// Returns when all values are acknowledged.
    pub(super) fn write(
        &self,
        way: Way,
        topic: &str,
        encoding: &Encoding,
        prefix: &str,
        values: &[Value],
    ) {
        let encode = |value: &Value| Some(format!("{prefix}{}", encoding.payload(*value)?));
        let encoded = Vec::from_iter(values.iter().map(encode));
        let as_json = encoded
            .iter()
            .map(|value| json!({"key": "k", "value": value}));
        match way {
            Way::Kafka => {
                let records = encoded.iter().map(|value| NewRecord {
                    key: Some(b"k"),
                    value: value.as_deref().map(str::as_bytes),
                    ..record("")
                });
                self.broker.send(batches(topic, 0, records));
            }
            Way::Fluvio => fluvio::write(self.fluvio_port, topic, &encoded, Vec::new()),
            Way::Http => {
                self.http(
                    "POST",
                    &format!("api/v1/topics/{topic}/records"),
                    Some(as_json.collect()),
                );
            }
            Way::CommandLine => {
                self.workspace.write(
                    "input",
                    Vec::from_iter(as_json.map(|it| it.to_string())).join("\n"),
                );
                let file = self.workspace.path("input");
                self.broker
                    .admin(&format!("produce {topic} --json --file {}", file.display()));
            }
            Way::Sql if encoding.sql_format == "raw" => {
                let hex =
                    |value: &str| String::from_iter(value.bytes().map(|it| format!("{it:02x}")));
                let rows = encoded
                    .iter()
                    .flatten()
                    .map(|it| format!("(x'{}')", hex(it)));
                self.insert(topic, "raw", "v BYTES", rows);
            }
            Way::Sql => {
                let rows =
                    orders(values).map(|it| format!("({}, '{}', '{}')", it.n, it.product, it.card));
                let columns = "n INT NOT NULL, product STRING NOT NULL, card STRING NOT NULL";
                self.insert(topic, encoding.sql_format, columns, rows);
            }
        }
    }

    fn fetch(&self, topic: &str) -> Vec<Option<String>> {
        self.broker
            .read(topic, |record| record.value.map(|it| text(Some(it))))
    }

    /// Reads pages until there are at least `count` values, and a page is empty.
    fn poll(&self, topic: &str, count: usize) -> Vec<Option<String>> {
        let (mut values, mut from) = (Vec::new(), "offset=earliest".to_owned());
        wait_until("the pages have all records", || {
            let page = parse(&self.http(
                "GET",
                &format!("api/v1/topics/{topic}/records?{from}"),
                None,
            ));
            let records = page["records"].as_array().unwrap();
            values.extend(records.iter().map(value_of));
            from = format!("cursor={}", page["cursor"].as_str().unwrap());
            records.is_empty() && values.len() >= count
        });
        values
    }

    fn consume(&self, arguments: &str) -> Vec<Option<String>> {
        let output = self
            .broker
            .admin(&format!("consume {arguments} --from-beginning -o json"));
        output.lines().map(|line| value_of(&parse(line))).collect()
    }

    pub(super) fn assert_read(
        &self,
        way: Way,
        topic: &str,
        encoding: &Encoding,
        expected: &[Value],
    ) {
        let found = match way {
            Way::Kafka => self.fetch(topic),
            Way::Fluvio => fluvio::read(self.fluvio_port, topic, Vec::new()),
            Way::Http => self.poll(topic, expected.len()),
            Way::CommandLine => self.consume(topic),
            Way::Sql => return self.assert_rows(topic, expected),
        };
        encoding.assert_same(&found, expected, &format!("{way:?} reads {topic}"));
    }

    fn assert_rows(&self, topic: &str, expected: &[Value]) {
        let select = |columns: &str| {
            let query = format!("SELECT _offset, {columns} FROM {topic} ORDER BY _offset");
            let arguments = format!("sql -b {} -o csv -e", self.broker.address);
            Process::spawn(self.workspace.command(&arguments).arg(query))
        };
        wait_until("the worker serves the topic", || {
            select("_key").exit_code() == Some(0)
        });
        // A malformed record stops a query of its fields, or makes them NULL if it has no schema.
        // `_value` shows it.
        let has_malformed = expected.contains(&Value::Malformed);
        let query = select(if has_malformed {
            "_value"
        } else {
            "n, product, card"
        });
        let output = query.succeeds().replace('"', "");
        let rows = Vec::from_iter(
            output
                .lines()
                .skip(1)
                .map(|it| it.split_once(',').unwrap().1),
        );
        assert_eq!(rows.len(), expected.len(), "{topic}: {output}");
        for (row, value) in rows.into_iter().zip(expected) {
            let is_right = match value {
                Value::Order(Order { n, product, card }) => match has_malformed {
                    true => row == format!("{{n:{n},product:{product},card:{card}}}"),
                    false => row == format!("{n},{product},{card}"),
                },
                Value::Tombstone => row.trim_matches(',').is_empty(),
                Value::Malformed => !row.is_empty(),
            };
            assert!(is_right, "{topic}: {row}");
        }
    }

    /// The values that a sink with these steps copies from a topic with one record.
    pub(super) fn copy_through(&self, topic: &str, steps: &str) -> Vec<Option<String>> {
        let (copy, address) = (format!("{topic}_copy"), &self.broker.address);
        self.broker.create(&copy, 1);
        self.workspace.write("copy.yaml", [
            format!("meta: {{name: {copy}, type: kafka-sink, topic: {topic}, consumer: {{offset: {{start: beginning}}}}}}"),
            format!("kafka: {{url: '{address}', topic: {copy}}}"),
            format!("transforms: {steps}"),
        ].join("\n"));
        let mut sink = self.flow("run copy.yaml");
        wait_until("the sink has copied the record", || {
            !sink.is_running() || !self.fetch(&copy).is_empty()
        });
        self.fetch(&copy)
    }

    /// Checks the chains that the command line, Fluvio clients and connectors bring along.
    pub(super) fn assert_own_filters_drop_coffee(
        &self,
        topic: &str,
        encoding: &Encoding,
        expected: &[Value],
    ) {
        let found = self.consume(&format!(
            "{topic} --transforms filter-json(field:product,equals:coffee,not:true)"
        ));
        encoding.assert_same(&found, expected, "consume --transforms");

        let parameters = [("field", "product"), ("equals", "coffee"), ("not", "true")];
        let filter = vec![Invocation {
            source: ModuleSource::Named("filter-json".into()),
            parameters: Pairs(
                parameters
                    .map(|(name, value)| (name.into(), value.into()))
                    .into(),
            ),
            ..Invocation::default()
        }];
        let found = fluvio::read(self.fluvio_port, topic, filter.clone());
        encoding.assert_same(&found, expected, "a Fluvio consumer's filter");

        let copy = format!("{topic}_copy");
        self.broker.create(&copy, 1);
        fluvio::write(self.fluvio_port, &copy, &self.fetch(topic), filter);
        let without_tombstones = Vec::from_iter(orders(expected).map(Value::Order));
        encoding.assert_same(
            &self.fetch(&copy),
            &without_tombstones,
            "a Fluvio producer's filter",
        );

        let (sunk, address) = (format!("{topic}_sunk"), &self.broker.address);
        self.workspace.write("sink.yaml", [
            &format!("meta: {{name: {sunk}, type: kafka-sink, topic: {topic}, consumer: {{offset: {{start: beginning}}}}}}"),
            &format!("kafka: {{url: '{address}', topic: {sunk}, create-topic: true}}"),
            "transforms:",
            r#"- {uses: regex-filter, with: {regex: '"card":'}}"#,
            "- {uses: filter-json, with: {field: product, equals: coffee, not: 'true'}}",
        ].join("\n"));
        let mut sink = self.flow("run sink.yaml");
        wait_until("the sink has copied the records", || {
            !sink.is_running() || self.fetch(&sunk).len() >= expected.len()
        });
        encoding.assert_same(&self.fetch(&sunk), expected, "a connector's filter");
    }

    /// Checks the records that were read, passed, filtered and failed, wherever they are shown.
    pub(super) fn assert_counts(&self, topic: &str, kind: &str, expected: [usize; 4]) {
        let described = parse(
            &self
                .broker
                .admin(&format!("topic describe {topic} -o json")),
        );
        let over_http = parse(&self.http("GET", &format!("api/v1/topics/{topic}"), None));
        assert_eq!(described[0]["transforms"], over_http["transforms"]);
        let mut transforms = over_http["transforms"].as_array().unwrap().iter();
        let status = transforms.find(|it| it["kind"] == kind).unwrap();
        assert_eq!(status["last_error"].is_string(), expected[3] > 0);

        let metrics = self.http("GET", "metrics", None);
        for (name, count) in ["read", "passed", "filtered", "failed"]
            .iter()
            .zip(expected)
        {
            assert_eq!(status[name], count, "{topic}: {status}");
            let line = format!(
                r#"thalweg_transform_records_{name}_total{{topic="{topic}",kind="{kind}"}} {count}"#
            );
            assert!(metrics.lines().any(|it| it == line), "{line}");
        }
    }
}
