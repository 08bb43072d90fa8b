//! Queries of topics read only what they need, and return what a full scan would.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use fastrand::Rng;
use thalweg_client::{Batch, NewTopic, Producer, TopicPartition};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, NoTls};

use crate::broker::{Broker, batches, record, text};
use crate::harness::{Process, Workspace, free_port, wait_until};
use crate::serving::url;

const START_MS: i64 = 1_700_000_000_000;
const PARTITIONS: i32 = 3;
/// The first partition has about this many offsets, and the others fewer.
const OFFSETS: i64 = 1500;
const IDS: i64 = 200;

/// A `serve` process with an empty cache, and a connection to it.
struct Session<'a> {
    broker: &'a Broker,
    client: Client,
    _server: Process,
    _workspace: Workspace,
}

/// A value, and whether it is a time in milliseconds.
type Parameter = (i64, bool);

impl<'a> Session<'a> {
    fn start(broker: &'a Broker) -> Self {
        let workspace = Workspace::new("");
        let server = workspace.flow(&format!("serve --console off -b {}", broker.address));
        let url = url(&server, "postgresql").replace("://", "://test@");
        let connect = tokio_postgres::connect(&url, NoTls);
        let (client, connection) = broker.runtime.block_on(connect).unwrap();
        broker.runtime.spawn(connection);
        Self {
            broker,
            client,
            _server: server,
            _workspace: workspace,
        }
    }

    /// All columns of the result must be `bigint`.
    fn query(&self, sql: &str, parameters: &[Parameter]) -> Vec<Vec<Option<i64>>> {
        let typed = |&(value, is_time): &Parameter| -> (Type, Box<dyn ToSql + Sync>) {
            if is_time {
                let time = UNIX_EPOCH + Duration::from_millis(value as u64);
                (Type::TIMESTAMPTZ, Box::new(time))
            } else {
                (Type::INT8, Box::new(value))
            }
        };
        let (types, values): (Vec<_>, Vec<_>) = parameters.iter().map(typed).unzip();
        let rows = self.broker.runtime.block_on(async {
            let statement = self.client.prepare_typed(sql, &types).await?;
            let values = Vec::from_iter(values.iter().map(|value| &**value));
            self.client.query(&statement, &values).await
        });
        let rows = rows.unwrap_or_else(|error| panic!("{sql} with {parameters:?}: {error:?}"));
        let columns = |row: &tokio_postgres::Row| (0..row.len()).map(|at| row.get(at)).collect();
        rows.iter().map(columns).collect()
    }
}

/// A committed record, as a plain consumer reads it.
struct Stored {
    partition: i64,
    offset: i64,
    millis: i64,
    key: String,
    /// None in a tombstone.
    id: Option<i64>,
}

fn stored(broker: &Broker, topic: &str) -> Vec<Stored> {
    broker.read(topic, |record| {
        let key = text(record.key);
        let value: serde_json::Value = serde_json::from_str(&text(record.value)).unwrap();
        Stored {
            partition: key.split_once('-').unwrap().0.parse().unwrap(),
            offset: record.offset.value(),
            millis: record.timestamp.0,
            key,
            id: value["id"].as_i64(),
        }
    })
}

/// Times rise with the position, but some are far off. The values have a field that is named like
/// metadata.
fn random_records(
    rng: &mut Rng,
    topic: &str,
    partition: i32,
    positions: Range<i64>,
) -> Vec<(TopicPartition, Batch)> {
    let fields = |position: i64| {
        let millis = match rng.u8(..50) {
            0 => rng.i64(0..OFFSETS),
            _ => (position + rng.i64(-20..20)).max(0),
        };
        // Compaction leaves little of the stretches with few keys.
        let key = match position / 200 % 2 {
            0 => position,
            _ => rng.i64(0..10),
        };
        let (id, padding) = (rng.i64(0..IDS), "x".repeat(200));
        let value = format!(r#"{{"id":{id},"_offset":{id},"padding":"{padding}"}}"#);
        let value = (rng.u8(..10) > 0).then_some(value);
        (millis, format!("{partition}-{key}"), value)
    };
    let fields = Vec::from_iter(positions.map(fields));
    let records = fields.iter().map(|(millis, key, value)| NewRecord {
        timestamp: Timestamp(START_MS + millis),
        key: Some(key.as_bytes()),
        value: value.as_ref().map(String::as_bytes),
        headers: &[],
    });
    batches(topic, partition, records)
}

async fn transactional(broker: &Broker, id: &str) -> Producer {
    let timeout = Duration::from_secs(900);
    let producer = Producer::transactional(Arc::clone(&broker.client), id, timeout);
    producer.await.unwrap()
}

/// Commits some transactions and aborts others, among them the last one of each partition.
fn fill(broker: &Broker, topic: &str, rng: &mut Rng) {
    broker.runtime.block_on(async {
        let mut producer = transactional(broker, topic).await;
        for partition in 0..PARTITIONS {
            let (mut position, end) = (0, OFFSETS - 400 * i64::from(partition).pow(2) / 2);
            while position < end {
                let length = *rng.choice(&[1, 3, 30, 100, 200]).unwrap();
                let records = random_records(rng, topic, partition, position..position + length);
                producer.send(records).await.unwrap();
                position += length;
                if position >= end || rng.u8(..4) == 0 {
                    producer.abort().await.unwrap();
                } else {
                    producer.commit().await.unwrap();
                }
            }
        }
    });
}

/// SQL, and its truth for each record.
type Condition = (String, Vec<Option<bool>>);

struct Generator<'a> {
    rng: &'a mut Rng,
    records: &'a [Stored],
    parameters: Vec<Parameter>,
}

impl Generator<'_> {
    fn constant(&mut self, value: i64, is_time: bool) -> String {
        if self.rng.u8(..3) == 0 {
            self.parameters.push((value, is_time));
            format!("${}", self.parameters.len())
        } else if is_time {
            let millis = value - START_MS;
            format!("(TIMESTAMPTZ '2023-11-14 22:13:20Z' + INTERVAL '{millis} milliseconds')")
        } else {
            format!("({value})")
        }
    }

    fn comparison(&mut self) -> Condition {
        type Read = fn(&Stored) -> Option<i64>;
        let columns: [(&str, Read); 6] = [
            ("_partition", |it| Some(it.partition)),
            ("_offset", |it| Some(it.offset)),
            ("_offset", |it| Some(it.offset)),
            ("_timestamp", |it| Some(it.millis)),
            ("id", |it| it.id),
            ("(id + _offset) % 97", |it| Some((it.id? + it.offset) % 97)),
        ];
        let (column, read) = columns[self.rng.usize(..columns.len())];
        // Constants are at or beside the values of records, where a wrong bound shows.
        let values = [(); 5].map(|()| {
            let near = read(self.rng.choice(self.records).unwrap());
            near.unwrap_or(0) + self.rng.i64(-1..=1)
        });
        let (a, b) = (values[0], values[1]);
        let (operator, operands) = [
            ("=", 1),
            ("<>", 1),
            ("<", 1),
            ("<=", 1),
            (">", 1),
            (">=", 1),
            ("BETWEEN", 2),
            ("IN", 2),
            ("IN", 5),
        ][self.rng.usize(..9)];
        let values = &values[..operands];
        let constant = |value: &i64| self.constant(*value, column == "_timestamp");
        let constants = Vec::from_iter(values.iter().map(constant));
        let right = match operator {
            "IN" => format!("({})", constants.join(", ")),
            _ => constants.join(" AND "),
        };
        let holds = |value: i64| match operator {
            "<>" => value != a,
            "<" => value < a,
            "<=" => value <= a,
            ">" => value > a,
            ">=" => value >= a,
            "BETWEEN" => (a..=b).contains(&value),
            _ => values.contains(&value),
        };
        let truths = self.records.iter().map(|it| read(it).map(holds));
        (format!("{column} {operator} {right}"), truths.collect())
    }

    fn keys(&mut self) -> Condition {
        let keys = [(); 4].map(|()| &self.rng.choice(self.records).unwrap().key);
        let keys = &keys[..self.rng.usize(1..=4)];
        let listed = Vec::from_iter(keys.iter().map(|key| format!("'{key}'")));
        let truths = self.records.iter().map(|it| Some(keys.contains(&&it.key)));
        (format!("_key IN ({})", listed.join(", ")), truths.collect())
    }

    fn condition(&mut self, depth: u8) -> Condition {
        let choice = if depth == 0 { 0 } else { self.rng.u8(..7) };
        if choice < 2 {
            return match self.rng.u8(..8) {
                0 => self.keys(),
                _ => self.comparison(),
            };
        }
        let (left, truths) = self.condition(depth - 1);
        if choice == 2 {
            let negated = truths.into_iter().map(|truth| truth.map(|it| !it));
            return (format!("NOT ({left})"), negated.collect());
        }

        let (right, others) = self.condition(depth - 1);
        let (operator, decisive) = [("AND", false), ("OR", true)][usize::from(choice % 2)];
        let combine = |(a, b): (Option<bool>, Option<bool>)| match [a, b].contains(&Some(decisive))
        {
            true => Some(decisive),
            false => a.and(b),
        };
        let truths = truths.into_iter().zip(others).map(combine);
        (format!("({left}) {operator} ({right})"), truths.collect())
    }

    /// A query, and the rows that it must return.
    fn query(&mut self, topic: &str) -> (String, Vec<Vec<Option<i64>>>) {
        let (mut filter, truths) = match self.rng.u8(..8) {
            0 => ("true".to_owned(), vec![Some(true); self.records.len()]),
            _ => self.condition(3),
        };
        let passing = self.records.iter().zip(truths);
        let passing = passing.filter_map(|(record, truth)| truth?.then_some(record));
        let mut rows = Vec::from_iter(passing);
        // Only the query itself can apply these.
        match self.rng.u8(..12) {
            0 => filter = format!("({filter}) AND id + random() < 20"),
            1 => {
                filter =
                    format!("({filter}) AND id < (SELECT count(*) FROM generate_series(1, 20))")
            }
            _ => {}
        }
        if filter.contains("random") || filter.contains("SELECT") {
            rows.retain(|it| it.id.is_some_and(|id| id < 20));
        }

        let mut sql =
            format!("SELECT _partition::bigint AS p, _offset AS o, id FROM {topic} WHERE {filter}");
        if self.rng.u8(..3) > 0 {
            let (direction, sign) = [("ASC", 1), ("DESC", -1)][self.rng.usize(..2)];
            let (limit, skip) = (
                *self.rng.choice(&[1, 5, 40, 700]).unwrap(),
                self.rng.usize(..3),
            );
            sql = match self.rng.bool() {
                true => format!("{sql} ORDER BY _offset {direction}, _partition"),
                false => format!("SELECT * FROM ({sql}) AS s ORDER BY o {direction}, p"),
            };
            sql += &format!(" LIMIT {limit} OFFSET {skip}");
            rows.sort_by_key(|it| (sign * it.offset, it.partition));
            rows = rows.into_iter().skip(skip).take(limit).collect();

            if self.rng.u8(..4) == 0 {
                // This filter comes after the limit.
                sql = format!("SELECT * FROM ({sql}) AS l WHERE p = 1 ORDER BY o {direction}");
                rows.retain(|it| it.partition == 1);
            }
        }
        let columns = |it: &Stored| vec![Some(it.partition), Some(it.offset), it.id];
        (sql, rows.into_iter().map(columns).collect())
    }
}

/// Compares random queries with a scan of all `records`.
fn compare(broker: &Broker, topic: &str, records: &[Stored], rng: &mut Rng) {
    let queries = std::env::var("FLOW_SCAN_QUERIES").map_or(150, |it| it.parse().unwrap());
    let (mut session, mut with_rows) = (Session::start(broker), 0);
    for number in 1..=queries {
        // Without its cache, a process fetches from the middle of batches and transactions.
        if number % 25 == 0 {
            session = Session::start(broker);
        }
        let mut generator = Generator {
            rng,
            records,
            parameters: Vec::new(),
        };
        let (sql, expected) = generator.query(topic);
        let parameters = generator.parameters;
        assert_eq!(
            session.query(&sql, &parameters),
            expected,
            "{sql} with {parameters:?}"
        );
        with_rows += usize::from(!expected.is_empty());
    }
    assert!(with_rows > queries / 2, "only {with_rows} queries had rows");

    // A column of the query may have the name of the metadata.
    let renamed = format!("SELECT id AS _offset FROM {topic} WHERE id IS NOT NULL");
    let sql =
        format!("SELECT * FROM ({renamed}) AS s WHERE _offset < 50 ORDER BY _offset DESC LIMIT 9");
    let mut ids = Vec::from_iter(records.iter().filter_map(|it| it.id.filter(|id| *id < 50)));
    ids.sort_unstable();
    let expected = ids.iter().rev().take(9).map(|id| vec![Some(*id)]);
    assert_eq!(session.query(&sql, &[]), Vec::from_iter(expected));
}

fn seeded() -> Rng {
    let seed = std::env::var("FLOW_SCAN_SEED").map_or(1, |it| it.parse().unwrap());
    Rng::with_seed(seed)
}

#[test]
fn narrowed_scans_equal_full_ones_among_aborted_open_and_deleted_records() {
    let (broker, rng) = (Broker::start(), &mut seeded());
    broker.create("t", PARTITIONS + 1);
    fill(&broker, "t", rng);
    let mut records = stored(&broker, "t");
    broker.admin("topic delete-records t --partition 1 --before-offset 137 --yes");
    records.retain(|it| it.partition != 1 || it.offset >= 137);

    // An open transaction hides what follows it, also records with times that no others have.
    let mut open = broker.runtime.block_on(transactional(&broker, "open"));
    let hidden = random_records(rng, "t", 2, OFFSETS..OFFSETS + 50);
    broker.runtime.block_on(open.send(hidden)).unwrap();
    broker.send(random_records(rng, "t", 2, OFFSETS..OFFSETS + 900));
    compare(&broker, "t", &records, rng);
}

#[test]
fn narrowed_scans_equal_full_ones_in_a_compacted_topic() {
    let (broker, rng) = (
        Broker::start_with("log.cleaner.backoff.ms=100"),
        &mut seeded(),
    );
    let topic = NewTopic {
        name: "t",
        partitions: Some(PARTITIONS),
        replication_factor: None,
        configs: &[
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
            ("segment.ms", "600000"),
        ],
    };
    let created = broker.client.ensure_topic(&topic);
    broker.runtime.block_on(created).unwrap();
    fill(&broker, "t", rng);
    // The markers of transactions have the present time, so only a later record is sure to start a
    // segment.
    let later = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 + 1_800_000;
    for partition in 0..PARTITIONS {
        let key = format!("{partition}-last");
        let last = NewRecord {
            timestamp: Timestamp(later),
            key: Some(key.as_bytes()),
            ..record(r#"{"id":1}"#)
        };
        broker.send(batches("t", partition, [last]));
    }

    let mut records = Vec::new();
    wait_until("each key has one record", || {
        records = stored(&broker, "t");
        BTreeSet::from_iter(records.iter().map(|it| &it.key)).len() == records.len()
    });
    compare(&broker, "topics.t", &records, rng);
}

#[test]
fn a_query_fetches_about_as_many_records_as_it_needs() {
    const RECORDS: i64 = 50_000;
    let metrics = format!("127.0.0.1:{}", free_port());
    let broker = Broker::start_from(None, &format!("thalweg.metrics.listener={metrics}"));
    broker.create("t", 2);
    let value = |id| format!(r#"{{"id":{id:5},"padding":"{:100}"}}"#, "");
    let values = Vec::from_iter((0..RECORDS).map(value));
    let mut bytes = 0;
    for partition in 0..2 {
        let records = values.iter().zip(0..).map(|(value, offset)| NewRecord {
            timestamp: Timestamp(START_MS + offset),
            ..record(value)
        });
        let batches = batches("t", partition, records);
        bytes += batches.iter().map(|(_, it)| it.size() as i64).sum::<i64>();
        broker.send(batches);
    }
    // All records have about the same size.
    let fetched = || {
        let page = crate::http::get(&format!("http://{metrics}/metrics"));
        let name = r#"kafka_server_brokertopicmetrics_bytesout_total{topic="t"} "#;
        let sent = page.lines().find_map(|line| line.strip_prefix(name));
        sent.unwrap().parse::<i64>().unwrap() * 2 * RECORDS / bytes
    };

    let parameters = [(0, false), (30_000, false), (START_MS + 48_000, true)];
    for (clauses, rows, needed) in [
        ("WHERE id = 77", 2, 100_000),
        ("WHERE _timestamp < $3", 96_000, 100_000),
        ("WHERE _partition > $1", 50_000, 50_000),
        ("WHERE _partition <> 1 AND _offset = $2", 1, 1),
        ("WHERE _offset IN (9000, 20000, $2, 40000)", 8, 8),
        (
            "WHERE _offset BETWEEN 9000 AND 9099 OR _offset > 49899",
            400,
            400,
        ),
        (
            "WHERE _partition = 0 AND _offset = 9000 OR _partition = 1 AND _offset = $2",
            2,
            2,
        ),
        ("WHERE _timestamp >= $3", 4000, 4000),
        (
            "WHERE _timestamp >= $3 AND _partition = 0 OR _offset = $2",
            2002,
            2002,
        ),
        ("WHERE _timestamp > now()", 0, 0),
        ("ORDER BY _offset DESC LIMIT 5", 5, 5),
        ("ORDER BY _offset LIMIT 5", 5, 5),
        ("WHERE _offset < $2 ORDER BY _offset DESC LIMIT 5", 5, 5),
        ("WHERE _offset > $2 ORDER BY _offset LIMIT 5", 5, 5),
        ("WHERE id % 200 = 0 ORDER BY _offset DESC LIMIT 6", 6, 1200),
    ] {
        let session = Session::start(&broker);
        // The first query samples both ends of the topic.
        session.query("SELECT id FROM t LIMIT 0", &[]);
        let before = fetched();
        let used = (1..=3).rfind(|it| clauses.contains(&format!("${it}")));
        let sql = format!("SELECT count(id) FROM (SELECT id FROM t {clauses}) AS s");
        let result = session.query(&sql, &parameters[..used.unwrap_or(0)]);
        assert_eq!(result, [[Some(rows)]], "{clauses}");

        // A small response has about 500 records, and so has the sample of one end of a partition.
        let count = fetched() - before;
        assert!(
            (needed - 5000..=needed + 5000).contains(&count),
            "{clauses}: {count}"
        );
    }
}

#[test]
fn a_long_scan_keeps_the_order_and_the_values_of_its_records() {
    let broker = Broker::start();
    broker.create("long", 20);
    let value = |id: i64| match id % 4 {
        0 => format!(r#"{{"id":{id},"name":"é{id}","half":{id}.5}}"#),
        1 => format!(r#"{{"half":{id}.5,"name":"\n{id}","id":{id}}}"#),
        2 => format!(r#"{{"id": {id}}}"#),
        _ => "null".to_owned(),
    };
    // Each partition is a chunk, and the later ones are decoded ahead.
    for partition in 0..20 {
        let values = Vec::from_iter((0..50).map(|at| value(i64::from(partition) * 50 + at)));
        broker.send(batches(
            "long",
            partition,
            values.iter().map(|it| record(it)),
        ));
    }
    let sql = "SELECT _offset, id, substr(name, 2)::bigint, (half - 0.5)::bigint FROM long";
    let row = |id: i64| {
        let [key, other] = [3, 2].map(|kinds| (id % 4 < kinds).then_some(id));
        vec![Some(id % 50), key, other, other]
    };
    assert_eq!(
        Session::start(&broker).query(sql, &[]),
        Vec::from_iter((0..1000).map(row))
    );
}
