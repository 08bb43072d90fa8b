//! Restarts and failovers change no result of `dedup` and aggregates.
//!
//! `THALWEG_CHAIN_SEEDS` sets how many seeds the property test runs.

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use thalweg_model::random::SplitMix64;
use thalweg_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_smartmodule_host::Allocation;
use thalweg_wire::Str;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_wire::messages::{CreateTopicsRequest, DeleteRecordsRequest, ProduceRequest};

use crate::chains::store;
use crate::harness::{Broker, Client, env_number, eventually, produce_request, topic_produce_data};
use crate::module_cache;
use crate::trio::{TestCluster, free_port};
use crate::views::create_view;

const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;

fn create(client: &mut Client, name: &str, partitions: i32, replicas: i16, chain: &str) {
    let configs = [
        ("produce.transforms", chain),
        ("produce.errors.tolerance", "all"),
        ("retention.ms", "-1"),
    ];
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: Str::from(name),
        value: Some(Str::from(value)),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: replicas,
            configs: configs.into(),
            ..CreatableTopic::default()
        }],
        timeout_ms: 60_000,
        ..CreateTopicsRequest::default()
    };
    let response = client.call(&request, 7).unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

/// A batch of records written `value` or `key=value`, with spaces between them; `-` is a tombstone.
fn batch(records: &str, second: i64, sequence: Option<i32>) -> Bytes {
    let producer = sequence.map(|base_sequence| ProducerStamp {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        base_sequence,
    });

    let mut builder = BatchBuilder::new(BatchOptions {
        producer,
        ..BatchOptions::default()
    });
    for record in records.split(' ') {
        let (key, value) = record
            .split_once('=')
            .map_or((None, record), |(key, value)| (Some(key.as_bytes()), value));
        builder.push(&NewRecord {
            timestamp: Timestamp(second * 1_000),
            key,
            value: (value != "-").then_some(value.as_bytes()),
            headers: &[(b"h", Some(value.as_bytes()))],
        });
    }
    builder
        .finish()
        .unwrap()
        .assign(Offset::ZERO, LeaderEpoch::ZERO)
        .bytes()
        .clone()
}

fn send(client: &mut Client, topic: &str, records: &str) {
    let request = ProduceRequest {
        timeout_ms: 60_000,
        ..produce_request(topic, 0, batch(records, 0, None))
    };
    let response = client.call(&request, 9).unwrap();
    assert_eq!(
        response.responses[0].partition_responses[0].error_code, 0,
        "{response:?}"
    );
}

fn read(client: &mut Client, topic: &str, from: i64) -> Option<String> {
    let records = client.read_from(topic, 0, from).ok()?.into_iter();
    let values = records.map(|(_, value)| {
        if value.is_empty() {
            "-".to_owned()
        } else {
            String::from_utf8(value).unwrap()
        }
    });
    Some(values.collect::<Vec<_>>().join(" "))
}

/// The modules that [`store_modules`] stores.
const MODULES: &[&str] = &["aggregate.wasm.gz", "filter-map.wasm.gz"];

fn store_modules(client: &mut Client) {
    store(client, "sum", "aggregate.wasm.gz");
    store(client, "double", "filter-map.wasm.gz");
}

fn restart(broker: Broker) -> Broker {
    let (data, port) = broker.kill();
    Broker::start_on(&data, port, &[]).unwrap()
}

#[test]
fn a_restart_changes_no_result() {
    let cases = [
        ("sum", "1 2 k=-", "1", "1 3 - 4"),
        ("sum | double", "1 2 3", "1", "2 6 12 14"),
        ("sum | filter-key(equals: show)", "1 2", "show=1", "4"),
        ("dedup(count: 9)", "k=1 j=1 k=-", "k=2 j=2", "1 1 - 2"),
        (
            "dedup(count: 9) | mask-json(field: c)",
            r#"{"c":1}"#,
            r#"{"c":1} {"c":2}"#,
            r#"{"c":"***"} {"c":"***"}"#,
        ),
        ("dedup(count: 9) | sum", "k=bad j=1", "k=2 j=5", "1 3"),
    ];

    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, MODULES);
    store_modules(&mut client);
    for (topic, (chain, before, ..)) in cases.iter().enumerate() {
        create(&mut client, &topic.to_string(), 1, 1, chain);
        send(&mut client, &topic.to_string(), before);
    }

    // Without stored state, as after an upgrade, a chain begins with the partition's records.
    create(&mut client, "seeded", 1, 1, "");
    send(&mut client, "seeded", "40 k=-");
    assert_eq!(
        client.set_config(2, "seeded", "produce.transforms", "sum"),
        0
    );
    let broker = restart(broker);
    let mut client = broker.connect();
    for (topic, (chain, _, after, expected)) in cases.iter().enumerate() {
        send(&mut client, &topic.to_string(), after);
        assert_eq!(
            read(&mut client, &topic.to_string(), 0).unwrap(),
            *expected,
            "{chain}"
        );
    }

    send(&mut client, "seeded", "2");
    assert_eq!(read(&mut client, "seeded", 0).unwrap(), "40 - 42");
}

/// Sends an idempotent producer's batch, again while it is postponed, and returns the error code.
fn send_at(client: &mut Client, topic: &str, sequence: i32, records: &str) -> i16 {
    let request = ProduceRequest {
        timeout_ms: 60_000,
        ..produce_request(topic, 0, batch(records, 0, Some(sequence)))
    };
    let mut error = NOT_ENOUGH_REPLICAS;
    eventually(|| {
        error = client.call(&request, 9).unwrap().responses[0].partition_responses[0].error_code;
        error != NOT_ENOUGH_REPLICAS
    });
    error
}

#[test]
fn overtaken_batch_is_refused_before_and_after_a_restart() {
    const SHOWN_SUM: &str = "sum | filter-key(equals: show)";
    // The topic, its chain, the overtaking and the overtaken batch, and the final records.
    let cases = [
        (
            "filter",
            "filter-key(equals: show)",
            "show=1",
            "show=2",
            "1 4",
        ),
        ("dedup", "dedup(count: 9)", "1", "show=2", "1 4"),
        ("only-changes-state", SHOWN_SUM, "show=1", "2", "1 5"),
        ("behind-filtered", SHOWN_SUM, "1", "show=2", "5"),
    ];

    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, MODULES);
    store_modules(&mut client);
    for (topic, chain, early, late, _) in cases {
        create(&mut client, topic, 1, 1, chain);
        assert_eq!(send_at(&mut client, topic, 1, early), 0, "{topic}");
        assert_eq!(
            send_at(&mut client, topic, 0, late),
            OUT_OF_ORDER,
            "{topic}"
        );
    }

    let broker = restart(broker);
    let mut client = broker.connect();
    for (topic, _, _, late, expected) in cases {
        assert_eq!(
            send_at(&mut client, topic, 0, late),
            OUT_OF_ORDER,
            "{topic}"
        );
        assert_eq!(send_at(&mut client, topic, 2, "show=4"), 0, "{topic}");
        assert_eq!(read(&mut client, topic, 0).unwrap(), expected, "{topic}");
    }
}

#[test]
fn five_batches_in_flight_are_retried_after_restarts_and_count_once() {
    let in_flight = ["1", "1", "show=2", "3", "show=4"];
    let cases = [
        ("filter", "filter-key(equals: show)", "2 4 5"),
        ("dedup", "dedup(count: 1)", "1 2 3 4"),
        ("sum", "sum | filter-key(equals: show)", "4 11 16"),
    ];

    let dir = TempDir::new().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut client = broker.connect();
    module_cache::share(&broker, MODULES);
    store_modules(&mut client);
    for (topic, chain, _) in cases {
        create(&mut client, topic, 1, 1, chain);
    }

    // The second round recovers the state from updates, and the third from a snapshot.
    for round in 0..3 {
        for (topic, ..) in cases {
            for (sequence, records) in (0..).zip(in_flight) {
                let error = send_at(&mut client, topic, sequence, records);
                assert_eq!(error, 0, "{topic}, round {round}, batch {sequence}");
            }
        }
        broker = restart(broker);
        client = broker.connect();
    }

    for (topic, _, expected) in cases {
        assert_eq!(send_at(&mut client, topic, 5, "show=5"), 0, "{topic}");
        assert_eq!(read(&mut client, topic, 0).unwrap(), expected, "{topic}");
    }
}

#[test]
fn overtaken_batch_of_rejected_records_is_dead_lettered() {
    let cases = [
        ("stateless", "mask-json(field: c)"),
        ("stateful", "dedup(count: 9) | mask-json(field: c)"),
    ];

    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    create(&mut client, "refused", 1, 1, "");
    for (topic, chain) in cases {
        create(&mut client, topic, 1, 1, chain);
        let queue = "produce.errors.deadletterqueue.topic.name";
        assert_eq!(client.set_config(2, topic, queue, "refused"), 0);
        assert_eq!(send_at(&mut client, topic, 1, "{}"), 0, "{topic}");
    }

    let broker = restart(broker);
    let mut client = broker.connect();
    for (topic, _) in cases {
        assert_eq!(send_at(&mut client, topic, 0, "bad"), 0, "{topic}");
        assert_eq!(send_at(&mut client, topic, 2, "[]"), 0, "{topic}");
        assert_eq!(read(&mut client, topic, 0).unwrap(), "{} []", "{topic}");
    }
    // A value that cannot be masked is left out of its dead letter.
    assert_eq!(
        client.read_all("refused", 0).unwrap(),
        [(0, Vec::new()), (1, Vec::new())]
    );
}

#[test]
fn a_large_window_outlives_its_records_and_several_snapshots() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(dir.path());
    let mut client = broker.connect();
    create(&mut client, "t", 1, 1, "dedup(count: 15000)");
    let values: Vec<_> = (0..24_000).map(|value| value.to_string()).collect();
    for values in values.chunks(3_000) {
        send(&mut client, "t", &values.join(" "));
    }

    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from("t"),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: -1,
            }],
        }],
        timeout_ms: 60_000,
    };
    assert_eq!(
        client.call(&request, 2).unwrap().topics[0].partitions[0].low_watermark,
        24_000
    );

    let broker = restart(broker);
    let mut client = broker.connect();
    send(&mut client, "t", "23999 9000 8999");
    assert_eq!(read(&mut client, "t", 24_000).unwrap(), "8999");
}

#[test]
fn modules_and_dedup_run_on_a_thousand_partitions_with_any_address_space() {
    for (limit, allocation) in [
        ("true", Allocation::Pooled),
        ("ulimit -v 67108864", Allocation::OnDemand),
    ] {
        let dir = TempDir::new().unwrap();
        let broker = Broker::start_limited(dir.path(), free_port(), limit).unwrap();
        let mut client = broker.connect();
        module_cache::share(&broker, &[]);
        module_cache::precompile("filter-map.wasm.gz", allocation);
        module_cache::precompile("look-back.wasm.gz", allocation);
        store(&mut client, "double", "filter-map.wasm.gz");
        store(&mut client, "rising", "look-back.wasm.gz");
        create(
            &mut client,
            "t",
            1_000,
            1,
            "double | rising(look-back: 1) | dedup(count: 9)",
        );
        let mut topic = topic_produce_data("t", 0, Bytes::new());
        topic.partition_data = (0..1_000)
            .flat_map(|partition| {
                topic_produce_data("t", partition, batch("k=1 k=2", 0, None)).partition_data
            })
            .collect();
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 80_000,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };
        for partition in &client.call(&request, 9).unwrap().responses[0].partition_responses {
            assert_eq!(partition.error_code, 0, "{limit}: {partition:?}");
        }
        create_view(&mut client, "view", "t", "double");
        assert_eq!(client.read_all("view", 999).unwrap(), [(0, b"4".to_vec())]);
    }
}

fn pick<'a>(rng: &mut SplitMix64, choices: &[&'a str]) -> &'a str {
    choices[usize::try_from(rng.below(choices.len().try_into().unwrap())).unwrap()]
}

fn random_chain(rng: &mut SplitMix64) -> String {
    let stateful = [
        "sum",
        "sum",
        "dedup(count: 2)",
        "dedup(count: 7)",
        "dedup(age: 2s)",
    ];
    let stateless = [
        "double",
        "mask-json(field: c)",
        "filter-key(exists: true)",
        "filter-header(header: h, equals: 2, not: true)",
        "filter-json(field: c, equals: 1, not: true)",
    ];
    let any = [stateful, stateless].concat();
    let mut steps: Vec<_> = (0..rng.below(2)).map(|_| pick(rng, &any)).collect();
    steps.push(pick(rng, &stateful));
    steps.extend((0..rng.below(3)).map(|_| pick(rng, &any)));
    steps.join(" | ")
}

fn random_batch(rng: &mut SplitMix64, round: i32) -> Bytes {
    let records = [(); 2].map(|()| {
        [
            pick(rng, &["", "", "a=", "b=", "c="]),
            pick(
                rng,
                &["1", "2", "3", "5", "-", "bad", r#"{"c":1}"#, r#"{"c":2}"#],
            ),
        ]
        .concat()
    });
    batch(&records.join(" "), round.into(), Some(2 * round))
}

/// Tries the running nodes until one has a result.
fn at_leader<T>(cluster: &TestCluster, request: impl Fn(&mut Client) -> Option<T>) -> T {
    let mut result = None;
    eventually(|| {
        result = cluster
            .running
            .iter()
            .flatten()
            .find_map(|node| request(&mut node.connect()));
        result.is_some()
    });
    result.expect("a leader responds")
}

fn deliver(cluster: &TestCluster, topic: &str, batch: &Bytes) {
    at_leader(cluster, |client| {
        client
            .produce(topic, 0, batch.clone())
            .ok()
            .filter(|(error, _)| *error == 0)
    });
}

#[test]
fn restarts_and_failovers_never_change_the_output_of_a_chain() {
    const CHAINS: usize = 12;
    const ROUNDS: i32 = 10;

    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    for node in cluster.running.iter().flatten() {
        module_cache::share(node, MODULES);
    }
    store_modules(&mut cluster.running[0].as_ref().unwrap().connect());
    for seed in 0..env_number("THALWEG_CHAIN_SEEDS", 1) {
        let mut rng = SplitMix64(seed);
        let chains = [(); CHAINS].map(|()| random_chain(&mut rng));
        let rounds: Vec<_> = (0..ROUNDS)
            .map(|round| [(); CHAINS].map(|()| random_batch(&mut rng, round)))
            .collect();

        let [baseline, with_faults] = [false, true].map(|has_faults| {
            let topics: Vec<_> = (0..CHAINS)
                .map(|chain| format!("{seed}-{chain}-{has_faults}"))
                .collect();
            for (topic, chain) in topics.iter().zip(&chains) {
                create(
                    &mut cluster.running[0].as_ref().unwrap().connect(),
                    topic,
                    1,
                    3,
                    chain,
                );
            }
            for batches in &rounds {
                if has_faults && rng.below(2) == 0 {
                    kill_in_flight(&mut cluster, &mut rng, &topics, batches);
                }
                for (topic, batch) in topics.iter().zip(batches) {
                    deliver(&cluster, topic, batch);
                }
                cluster.start_missing();
            }
            topics
                .iter()
                .map(|topic| at_leader(&cluster, |client| read(client, topic, 0)))
                .collect::<Vec<_>>()
        });

        assert!(baseline.iter().any(|output| !output.is_empty()));
        for (at, chain) in chains.iter().enumerate() {
            assert_eq!(with_faults[at], baseline[at], "seed {seed}: {chain}");
        }
    }
}

/// Kills one node, or restarts all, while batches are in flight, so that the producer does not
/// learn their outcome.
fn kill_in_flight(
    cluster: &mut TestCluster,
    rng: &mut SplitMix64,
    topics: &[String],
    batches: &[Bytes],
) {
    let mut connections = Vec::new();
    for (topic, batch) in topics.iter().zip(batches) {
        for node in cluster.running.iter().flatten() {
            let mut client = node.connect();
            client
                .send(&produce_request(topic, 0, batch.clone()), 9)
                .unwrap();
            connections.push(client);
        }
        if rng.below(4) == 0 {
            deliver(cluster, topic, batch);
        }
    }

    match usize::try_from(rng.below(4)).unwrap() {
        3 => {
            (0..3).for_each(|node| cluster.kill(node));
            cluster.start_missing();
        }
        node => cluster.kill(node),
    }
}
