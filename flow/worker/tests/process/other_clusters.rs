//! Tests jobs on shared and third-party clusters: groups with other members, lost records, limits
//! and policies.
//!
//! The test program `zookeeper` has the cases that need Apache Kafka.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use thalweg_client::{GroupConfig, GroupMember, NewTopic, Security, TopicPartition};
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::create_topics_response::CreatableTopicResult;
use thalweg_wire::messages::{
    CreateTopicsRequest, CreateTopicsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use tokio::runtime::Runtime;

use crate::broker::{BOUNDED, Broker, EARLIEST};
use crate::harness::{Process, TIME_LIMIT, Workspace, wait_until};
use crate::mock::{Call, Mock, client};

fn copy(from: &Broker, to: &Broker, source_options: &str, sink_options: &str) -> String {
    from.table("src", "v BIGINT", &format!("{EARLIEST}{source_options}"))
        + &to.table("dst", "v BIGINT", sink_options)
        + "INSERT INTO dst SELECT * FROM src;\n"
}

fn values(numbers: impl IntoIterator<Item = i64>) -> Vec<String> {
    let numbers = numbers.into_iter();
    numbers.map(|v| format!(r#"{{"v":{v}}}"#)).collect()
}

fn produce(broker: &Broker, numbers: std::ops::Range<i64>) {
    let values = values(numbers);
    broker.produce("src", &Vec::from_iter(values.iter().map(String::as_str)));
}

#[track_caller]
fn await_count(job: &mut Process, broker: &Broker, topic: &str, count: usize) {
    wait_until("the records are there", || {
        assert!(job.is_running());
        broker.values(topic).len() >= count
    });
}

#[test]
fn a_group_with_members_keeps_its_offsets() {
    let broker = Broker::start();
    produce(&broker, 0..100);
    let config = GroupConfig {
        group: "billing".to_owned(),
        protocol_type: "consumer",
        protocol_name: "range",
        session_timeout: TIME_LIMIT * 2,
        heartbeat_interval: TIME_LIMIT,
    };
    let mut member = GroupMember::new(Arc::clone(&broker.client), config, TIME_LIMIT);
    broker.runtime.block_on(async {
        while let Err(error) = member.join(Bytes::new()).await {
            assert!(member.recover(&error).is_some(), "{error}");
        }
        member.sync(Default::default()).await.unwrap();
        let offsets = [(TopicPartition::new("src", 0), 10)].into();
        member.commit(&offsets).await.unwrap();
    });

    let workspace = Workspace::new(&copy(
        &broker,
        &broker,
        ", 'properties.group.id' = 'billing'",
        "",
    ));
    workspace.write(
        "sink.yaml",
        format!(
            "meta: {{name: sink, type: kafka-sink, topic: src, consumer: {{id: billing, offset: {{start: beginning}}}}}}\n\
             kafka: {{url: '{}', topic: copy, create-topic: true}}",
            broker.address
        ),
    );
    let sink = workspace.flow(&format!("run sink.yaml -b {}", broker.address));
    let mut jobs = [(workspace.run(), "dst"), (sink, "copy")];
    for (job, topic) in &mut jobs {
        await_count(job, &broker, topic, 100);
        wait_until("the job warns", || {
            job.stderr().contains("group 'billing' has active members")
        });
    }

    // While the application restarts, its group is empty.
    broker.runtime.block_on(member.leave()).unwrap();
    produce(&broker, 100..110);
    for (mut job, topic) in jobs {
        await_count(&mut job, &broker, topic, 110);
        job.stops();
    }
    assert_eq!(broker.committed("billing"), 10);

    // A new run takes over the group that the application has left.
    let mut job = workspace.run();
    wait_until("the group shows the job", || {
        assert!(job.is_running());
        broker.committed("billing") == 110
    });
}

#[test]
fn a_consumer_that_is_no_member_keeps_its_offsets_once_it_commits() {
    let broker = Broker::start();
    let commit = |offset| {
        let offsets = [(TopicPartition::new("src", 0), offset)].into();
        let committed = broker.client.commit_offsets("billing", &offsets);
        broker.runtime.block_on(committed).unwrap();
    };
    produce(&broker, 0..100);
    commit(10);
    let group = ", 'properties.group.id' = 'billing'";
    let workspace = Workspace::new(&copy(&broker, &broker, group, ""));

    // The consumer is silent for so long that the job takes over. Then it repeats its offset.
    let mut job = workspace.run();
    wait_until("the group shows the job", || {
        assert!(job.is_running());
        broker.committed("billing") == 100
    });
    commit(10);
    produce(&broker, 100..110);
    await_count(&mut job, &broker, "dst", 110);
    wait_until("the job warns", || {
        job.stderr().contains("'billing' has another consumer")
    });

    produce(&broker, 110..120);
    await_count(&mut job, &broker, "dst", 120);
    job.stops();
    assert_eq!(broker.committed("billing"), 10);
}

#[test]
fn a_kafka_source_stops_at_deleted_records_unless_it_accepts_gaps() {
    let broker = Broker::start();
    let workspace = Workspace::new("");
    let run = |meta: &str| {
        let source = format!(
            "meta: {{name: source, type: kafka-source, topic: copy{meta}}}\nkafka: {{url: '{}', topic: src}}",
            broker.address
        );
        workspace.write("source.yaml", source);
        workspace.flow(&format!("run source.yaml -b {}", broker.address))
    };
    produce(&broker, 0..10);
    let mut source = run("");
    await_count(&mut source, &broker, "copy", 10);
    source.stops();

    produce(&broker, 10..30);
    broker.admin("topic delete-records src --before-offset 20 --yes");
    run("").fails_with("offset 10 of");
    let mut source = run(", on-gap: continue");
    await_count(&mut source, &broker, "copy", 20);
    assert_eq!(broker.values("copy"), values((0..10).chain(20..30)));
    assert!(source.stderr().contains("may have been deleted unread"));
}

#[test]
fn a_source_that_was_truncated_during_a_stop_is_read_from_the_divergence() {
    let (mut source, home) = (Broker::start(), Broker::start());
    let workspace = Workspace::new(&copy(&source, &home, "", ""));
    workspace.write(
        "source.yaml",
        format!(
            "meta: {{name: source, type: kafka-source, topic: copy}}\nkafka: {{url: '{}', topic: src}}",
            source.address
        ),
    );
    let run_until = |count| {
        let connector = workspace.flow(&format!("run source.yaml -b {}", home.address));
        [(workspace.run(), "dst"), (connector, "copy")].map(|(mut job, topic)| {
            await_count(&mut job, &home, topic, count);
            let log = job.stderr();
            job.stops();
            log
        })
    };

    // The restored log gets a later leader epoch than the lost records had.
    produce(&source, 0..10);
    source.copy_directory("data", "backup");
    produce(&source, 10..20);
    run_until(20);
    source.copy_directory("backup", "data");
    assert_eq!(source.values("src").len(), 10);
    source.stop();
    source.restart();
    produce(&source, 100..115);

    for log in run_until(35) {
        assert!(log.contains("was truncated to offset 10"), "{log}");
    }
    for topic in ["dst", "copy"] {
        assert_eq!(home.values(topic), values((0..20).chain(100..115)));
    }
}

#[test]
fn a_sink_whose_destination_is_ahead_of_its_checkpoint_stops_at_a_truncation() {
    let (mut home, target) = (Broker::start(), Broker::start());
    let workspace = Workspace::new("");
    workspace.write(
        "sink.yaml",
        format!(
            "meta: {{name: sink, type: kafka-sink, topic: src, consumer: {{offset: {{start: beginning}}}}}}\n\
             kafka: {{url: '{}', topic: copy, create-topic: true}}",
            target.address
        ),
    );
    let arguments = format!("run sink.yaml -b {}", home.address);
    let run_until = |count| {
        let mut sink = workspace.flow(&arguments);
        await_count(&mut sink, &target, "copy", count);
        sink.stops();
    };

    produce(&home, 0..10);
    run_until(10);
    home.copy_directory("data", "backup");
    produce(&home, 10..20);
    run_until(20);

    home.copy_directory("backup", "data");
    produce(&home, 100..115);
    workspace
        .flow(&arguments)
        .fails_with("was truncated to offset 10");
    assert_eq!(target.values("copy"), values(0..20));
}

#[test]
fn batches_are_split_when_a_topic_lowers_its_limit() {
    let broker = Broker::start();
    produce(&broker, 0..1);
    let workspace = Workspace::new(&copy(&broker, &broker, "", ""));
    let mut job = workspace.run();
    await_count(&mut job, &broker, "dst", 1);

    broker.admin("topic alter dst --set max.message.bytes=2000");
    produce(&broker, 1..20_000);
    await_count(&mut job, &broker, "dst", 20_000);
    assert!(broker.values("dst") == values(0..20_000));
    assert!(!job.stderr().contains("interrupted"));
}

#[test]
fn the_transaction_timeout_is_that_of_the_sink_within_the_brokers_limit() {
    let mut broker = Broker::start();
    produce(&broker, 0..1);
    let timeout_after_run = |broker: &Broker, wanted: u32| {
        let option = format!(", 'properties.transaction.timeout.ms' = '{wanted}'");
        let workspace = Workspace::new(&copy(broker, broker, BOUNDED, &option));
        workspace.run().succeeds();
        let described = broker.client.describe_transaction("thalweg-flow-job");
        let described = broker.runtime.block_on(described).unwrap();
        described.transaction_timeout_ms
    };
    assert_eq!(timeout_after_run(&broker, 123_000), 123_000);
    assert_eq!(timeout_after_run(&broker, 3_600_000), 900_000);

    broker.set("transaction.max.timeout.ms=500000");
    broker.restart();
    assert_eq!(timeout_after_run(&broker, 3_600_000), 450_000);
}

#[test]
fn a_starting_broker_does_not_make_a_topic_absent() {
    let (mock, requests) = (Mock::bind(), AtomicUsize::new(0));
    let port = mock.port;
    mock.serve(true, move |call| match requests.fetch_add(1, SeqCst) {
        0..2 => call.metadata(&[], &[]),
        2 | 3 => call.metadata(&[port], &[]),
        _ => call.metadata(&[port], &["t"]),
    });

    let (client, runtime) = (client(port, Security::default()), Runtime::new().unwrap());
    assert!(runtime.block_on(client.find_topic("t")).unwrap().is_some());
    assert!(runtime.block_on(client.find_topic("u")).unwrap().is_none());
}

fn created(call: &Call, code: ErrorCode) -> bytes::BytesMut {
    call.respond(&CreateTopicsResponse {
        topics: vec![CreatableTopicResult {
            name: "t".into(),
            error_code: code.code(),
            ..CreatableTopicResult::default()
        }],
        ..CreateTopicsResponse::default()
    })
}

#[test]
fn a_topic_is_created_at_the_controller_within_its_quota_and_policy() {
    let (other, controller) = (Mock::bind(), Mock::bind());
    let ports = [other.port, controller.port];
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let exists = Arc::new(AtomicBool::new(false));
    for (mock, is_controller) in [(other, false), (controller, true)] {
        let (attempts, exists) = (Arc::clone(&attempts), Arc::clone(&exists));
        mock.serve(false, move |call| {
            if call.key() == ApiKey::Metadata {
                return call.metadata(&ports, if exists.load(SeqCst) { &["t"] } else { &[] });
            }
            if !is_controller {
                return created(call, ErrorCode::NotController);
            }

            let configs = call
                .request::<CreateTopicsRequest>()
                .topics
                .remove(0)
                .configs;
            let mut attempts = attempts.lock().unwrap();
            attempts.push(Vec::from_iter(configs.iter().map(|it| it.name.to_string())).join(" "));
            match (attempts.len(), configs.len()) {
                (1, _) => created(call, ErrorCode::ThrottlingQuotaExceeded),
                (_, 2..) => created(call, ErrorCode::PolicyViolation),
                _ => {
                    exists.store(true, SeqCst);
                    created(call, ErrorCode::None)
                }
            }
        });
    }

    let optional = ["segment.bytes", "max.message.bytes"];
    let topic = NewTopic {
        name: "t",
        partitions: None,
        replication_factor: None,
        configs: &[
            ("cleanup.policy", "compact"),
            (optional[0], "67108864"),
            (optional[1], "67108864"),
        ],
    };
    let client = client(ports[0], Security::default());
    let creation = flow_kafka::client::ensure_topic(&client, &topic, &optional);
    Runtime::new().unwrap().block_on(creation).unwrap();
    assert_eq!(
        attempts.lock().unwrap()[1..],
        [
            "cleanup.policy segment.bytes max.message.bytes",
            "cleanup.policy max.message.bytes",
            "cleanup.policy"
        ]
    );
}

#[test]
fn clients_share_a_token_until_a_broker_refuses_it() {
    let provider = tiny_http::Server::http("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}/token", provider.server_addr());
    let issued = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&issued);
    std::thread::spawn(move || {
        for request in provider.incoming_requests() {
            let number = count.fetch_add(1, SeqCst) + 1;
            let body = format!(r#"{{"access_token":"t{number}","expires_in":3600}}"#);
            let response = tiny_http::Response::from_string(body);
            request.respond(response).unwrap();
        }
    });

    let (mock, valid) = (Mock::bind(), Arc::new(AtomicUsize::new(1)));
    let (port, number) = (mock.port, Arc::clone(&valid));
    mock.serve(false, move |call| match call.key() {
        ApiKey::SaslHandshake => call.respond(&SaslHandshakeResponse::default()),
        ApiKey::SaslAuthenticate => {
            let number = number.load(SeqCst);
            let expected = format!("n,,\x01auth=Bearer t{number}\x01logicalCluster=c\x01\x01");
            let is_valid = call.request::<SaslAuthenticateRequest>().auth_bytes == expected;
            call.respond(&SaslAuthenticateResponse {
                error_code: if is_valid {
                    0
                } else {
                    ErrorCode::SaslAuthenticationFailed.code()
                },
                ..SaslAuthenticateResponse::default()
            })
        }
        _ => call.metadata(&[port], &[]),
    });

    let module = r#"OAuthBearerLoginModule required clientId="a" clientSecret="b" extension_logicalCluster="c";"#;
    let settings = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &endpoint),
        ("sasl.jaas.config", module),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let runtime = Runtime::new().unwrap();
    for number in [1, 1, 1, 2, 2] {
        valid.store(number, SeqCst);
        let client = client(port, Security::of(&settings).unwrap());
        runtime.block_on(client.metadata(None, false)).unwrap();
        assert_eq!(issued.load(SeqCst), number);
    }
}

#[test]
fn the_limit_of_open_files_is_raised() {
    let broker = Broker::start();
    produce(&broker, 0..1);
    let workspace = Workspace::new(&copy(&broker, &broker, "", ""));
    let command = workspace.command("run job.sql");
    let line = "echo $$ && ulimit -Sn 200";
    let mut job = Process::spawn(&mut thalweg_testkit::after_shell(line, &command));
    await_count(&mut job, &broker, "dst", 1);

    let limits = std::fs::read_to_string(format!("/proc/{}/limits", job.stdout().trim())).unwrap();
    let (_, numbers) = limits.split_once("Max open files").unwrap();
    let mut numbers = numbers.split_whitespace();
    assert_eq!(numbers.next(), numbers.next());
}
