//! The MQTT and NATS sources.

use std::collections::BTreeSet;
use std::process::Command;

use async_nats::jetstream::{self, stream};

use super::postgres::Postgres;
use super::rig::{self, Counterpart, DEAD_LETTERS, PASSWORD, Rig, Server, logs, numbered, output};
use crate::harness::wait_until;

const ROUND: usize = 200;

struct Mosquitto(Server, Postgres);

impl Mosquitto {
    fn publish(&self, topic: &str, lines: &[String]) {
        self.0.directory.write("lines", lines.join("\n") + "\n");
        let script = format!(
            "mosquitto_pub -h 127.0.0.1 -p {} -u app -P {PASSWORD} -t {topic} -q 1 -l <lines",
            self.0.port
        );
        output(
            Command::new("sh")
                .args(["-c", &script])
                .current_dir(self.0.directory.path("")),
        );
    }
}

impl Counterpart for Mosquitto {
    fn feed(&mut self, _: &Rig, round: usize) {
        self.publish("a/b", &numbered(round, ROUND));
    }

    fn progress(&mut self, _: &Rig) -> usize {
        self.1.sql("SELECT count(*) FROM numbers").parse().unwrap()
    }

    fn crash(&mut self) {
        self.0.restart();
        self.1.restart();
    }
}

#[test]
fn mqtt_messages_reach_postgres_at_least_once_and_rows_match_the_topic() {
    let settings = "listener $PORT 127.0.0.1\nuser $(id -un)\npassword_file passwords\npersistence true\nmax_queued_messages 0";
    let script = format!(
        "mosquitto_passwd -b -c passwords app {PASSWORD}; echo \"{settings}\" >conf; exec mosquitto -c conf"
    );
    // Mosquitto saves its sessions only at a clean stop and every half hour.
    let mut other = Mosquitto(
        Server::start(&script, "TERM"),
        Postgres::start("CREATE TABLE numbers (n int)"),
    );
    let (mut rig, port) = (Rig::new(), other.0.port);
    let mqtt = |password| {
        format!(
            "mqtt: {{url: 'mqtt://app:{password}@127.0.0.1:{port}', topic: a/+, payload_output_type: json}}"
        )
    };
    rig.file("wrong", ["mqtt-source", "in"], "", &mqtt("wrong"));
    rig.spawn("wrong")
        .fails_with("refused the connection: NotAuthorized");

    rig.file(
        "source",
        ["mqtt-source", "in"],
        DEAD_LETTERS,
        &mqtt("${{ secrets.PASSWORD }}"),
    );
    let sql = format!(
        "sql: {{url: '{}'}}\n{}",
        other.1.url("postgres"),
        rig::insert_number("payload.n")
    );
    rig.file("sink", ["sql-sink", "in"], "", &sql);
    let (mut running, rounds) = rig.disturb(&["source", "sink"], &mut other);
    other.1.shows(
        "SELECT count(DISTINCT n) FROM numbers",
        &(rounds * ROUND).to_string(),
    );
    other.publish("a/b", &["{broken".to_owned()]);
    assert_eq!(rig.values("dead", 1), ["{broken"]);
    assert!(rig.dead_letters()[0].starts_with("a message of MQTT topic \"a/b\": invalid JSON"));
    running.remove(0).stops();

    let values = rig.broker.values("in");
    assert_eq!(values[0], r#"{"mqtt_topic":"a/b","payload":{"n":0}}"#);
    other
        .1
        .shows("SELECT count(*) FROM numbers", &values.len().to_string());

    // The session must forget the old filter.
    let changed = mqtt("${{ secrets.PASSWORD }}").replace("a/+", "c");
    rig.file("source", ["mqtt-source", "in"], DEAD_LETTERS, &changed);
    let _source = rig.run("source");
    other.publish("a/b", &["{old".to_owned()]);
    other.publish("c", &["{new".to_owned()]);
    assert_eq!(rig.values("dead", 2), ["{broken", "{new"]);
}

struct Nats(Server);

impl Nats {
    fn with<T>(&self, rig: &Rig, work: impl AsyncFnOnce(async_nats::Client) -> T) -> T {
        rig.broker.runtime.block_on(async {
            let options = async_nats::ConnectOptions::with_token(PASSWORD.to_owned());
            work(
                options
                    .connect(format!("127.0.0.1:{}", self.0.port))
                    .await
                    .unwrap(),
            )
            .await
        })
    }
}

impl Counterpart for Nats {
    fn feed(&mut self, rig: &Rig, round: usize) {
        self.with(rig, async |client| {
            let (context, mut acknowledgements) = (jetstream::new(client), Vec::new());
            for value in numbered(round, ROUND) {
                acknowledgements.push(context.publish("kept.a", value.into()).await.unwrap());
            }
            for acknowledgement in acknowledgements {
                acknowledgement.await.unwrap();
            }
        });
    }

    fn progress(&mut self, rig: &Rig) -> usize {
        rig.broker.values("kept").len()
    }

    fn crash(&mut self) {
        self.0.restart();
    }
}

#[test]
fn nats_subjects_are_read_and_streams_exactly_once() {
    let (mut rig, mut nats) = (Rig::new(), Nats::start());
    let host = format!(
        "host: 'nats://${{{{ secrets.PASSWORD }}}}@127.0.0.1:{}'",
        nats.0.port
    );
    rig.file(
        "core",
        ["nats-source", "core"],
        "",
        &format!("nats: {{{host}, subject: live.*}}"),
    );
    let section =
        format!("nats: {{{host}, subject: kept.*, stream: s, payload_output_type: json}}");
    rig.file("stream", ["nats-source", "kept"], "", &section);
    rig.spawn("stream").fails_with("stream 's' does not exist");
    let core = rig.run("core");
    nats.with(&rig, async |client| {
        client
            .publish_with_reply("live.a", "back", "hi".into())
            .await
            .unwrap();
        let config = stream::Config {
            name: "s".to_owned(),
            subjects: vec!["kept.*".to_owned()],
            ..Default::default()
        };
        jetstream::new(client).create_stream(config).await.unwrap();
    });
    let expected = r#"{"nats_subject":"live.a","nats_reply":"back","nats_data":[104,105]}"#;
    assert_eq!(rig.values("core", 1), [expected]);
    core.stops();

    let (_running, rounds) = rig.disturb(&["stream"], &mut nats);
    let distinct = || BTreeSet::from_iter(rig.broker.values("kept")).len();
    wait_until("all messages are there", || distinct() == rounds * ROUND);
    let wrap =
        |data| format!(r#"{{"nats_subject":"kept.a","nats_reply":null,"nats_data":{data}}}"#);
    let expected = numbered(0, rounds * ROUND).into_iter().map(wrap);
    assert!(expected.eq(rig.broker.values("kept")));
}

const CONTINUE: &str = ", on-gap: continue";

#[test]
fn mqtt_repeats_no_retained_message_and_stops_at_a_lost_session() {
    let settings = "listener $PORT 127.0.0.1\nuser $(id -un)\nallow_anonymous true";
    let script = format!("echo \"{settings}\" >conf; exec mosquitto -c conf");
    let (rig, mut server) = (Rig::new(), Server::start(&script, "TERM"));
    let port = server.port.to_string();
    let publish = |arguments: &str| {
        let target = ["-h", "127.0.0.1", "-p", &port, "-t", "a", "-q", "1"];
        output(
            Command::new("mosquitto_pub")
                .args(target)
                .args(arguments.split(' ')),
        )
    };
    let section =
        format!("mqtt: {{url: 'mqtt://127.0.0.1:{port}', topic: a, payload_output_type: json}}");
    let wrap = |payload| format!(r#"{{"mqtt_topic":"a","payload":{payload}}}"#);
    rig.file("source", ["mqtt-source", "in"], "", &section);

    publish("-r -m 1");
    let source = rig.run("source");
    publish("-m 2");
    rig.values("in", 2);
    source.stops();
    publish("-m 3");
    let source = rig.run("source");
    publish("-r -n");
    assert_eq!(rig.values("in", 4), ["1", "2", "3", "null"].map(wrap));
    source.stops();

    // The first attempt creates an empty session, which must not hide the loss from the second.
    server.restart();
    for _ in 0..2 {
        rig.spawn("source").fails_with("no longer has the session");
    }
    rig.file("source", ["mqtt-source", "in"], CONTINUE, &section);
    let mut source = rig.run("source");
    logs(&mut source, "no longer has the session");
    publish("-m 4");
    assert_eq!(rig.values("in", 5)[4], wrap("4"));
}

#[test]
fn mqtt_names_the_messages_that_overflow_the_queue_of_its_session() {
    let settings = "listener $PORT 127.0.0.1\nuser $(id -un)\nallow_anonymous true\nmax_queued_messages 10\nsys_interval 1";
    let script = format!("echo \"{settings}\" >conf; exec mosquitto -c conf");
    let (rig, server) = (Rig::new(), Server::start(&script, "TERM"));
    let publish = |count: usize| {
        let script = format!(
            "seq {count} | mosquitto_pub -h 127.0.0.1 -p {} -t a -q 1 -l",
            server.port
        );
        output(Command::new("sh").args(["-c", &script]));
    };
    let configure = |settings: &str| {
        let url = format!("mqtt://127.0.0.1:{}", server.port);
        let section = format!("mqtt: {{url: '{url}', topic: a{settings}}}");
        rig.file("source", ["mqtt-source", "in"], "", &section);
    };

    configure("");
    let mut source = rig.run("source");
    logs(&mut source, "drops others without telling its client");
    logs(&mut source, "watches the count of messages");
    publish(1);
    rig.values("in", 1);
    source.stops();

    publish(30);
    rig.spawn("source").fails_with("set `on_dropped: warn`");
    configure(", on_dropped: warn");
    let mut source = rig.run("source");
    logs(&mut source, "`on_dropped: gap` would stop");
    let values = rig.values("in", 10);
    assert!(values.iter().all(|it| it.contains(r#""mqtt_topic":"a""#)));
}

impl Nats {
    fn start() -> Self {
        let script =
            format!("exec nats-server -a 127.0.0.1 -p $PORT -js -sd data --auth {PASSWORD}");
        Self(Server::start(&script, "KILL"))
    }

    /// Creates a stream of the subjects `NAME.*`, and returns the section that reads `filter` of
    /// it.
    fn stream(&self, rig: &Rig, name: &str, filter: &str, config: stream::Config) -> String {
        let config = stream::Config {
            name: name.to_owned(),
            subjects: vec![format!("{name}.*")],
            ..config
        };
        self.with(rig, async |client| {
            jetstream::new(client).create_stream(config).await.unwrap()
        });
        let host = format!(
            "nats://${{{{ secrets.PASSWORD }}}}@127.0.0.1:{}",
            self.0.port
        );
        format!(
            "nats: {{host: '{host}', subject: {name}.{filter}, stream: {name}, payload_output_type: json}}"
        )
    }

    fn publish(&self, rig: &Rig, subject: &str, numbers: std::ops::Range<u32>) {
        self.with(rig, async |client| {
            let context = jetstream::new(client);
            for number in numbers {
                let sent = context.publish(subject.to_owned(), number.to_string().into());
                sent.await.unwrap().await.unwrap();
            }
        });
    }
}

/// The payloads in a topic, once there are at least `count`.
fn numbers(rig: &Rig, topic: &str, count: usize) -> Vec<u64> {
    let data = |value: &String| {
        serde_json::from_str::<serde_json::Value>(value).unwrap()["nats_data"].as_u64()
    };
    rig.values(topic, count).iter().filter_map(data).collect()
}

#[test]
fn nats_stops_when_the_limits_of_a_stream_have_deleted_unread_messages() {
    let (rig, nats) = (Rig::new(), Nats::start());
    for (name, filter, max_messages, max_messages_per_subject) in [
        ("all", "*", 10, 0),
        ("some", "a", 10, 0),
        ("keys", "*", 0, 10),
        ("key", "a", 0, 10),
    ] {
        let config = stream::Config {
            max_messages,
            max_messages_per_subject,
            ..Default::default()
        };
        let (section, subject) = (nats.stream(&rig, name, filter, config), format!("{name}.a"));
        rig.file(name, ["nats-source", name], "", &section);
        nats.publish(&rig, &format!("{name}.b"), 0..1);
        nats.publish(&rig, &subject, 1..5);
        let (source, first) = (rig.run(name), u64::from(filter == "a"));
        rig.values(name, 5 - first as usize);
        source.stops();

        nats.publish(&rig, &subject, 5..50);
        rig.spawn(name)
            .fails_with("has deleted 35 unread messages (sequence 6 to 40)");
        rig.file(name, ["nats-source", name], CONTINUE, &section);
        let mut source = rig.run(name);
        logs(&mut source, "warning: stream");
        let expected = Vec::from_iter((first..5).chain(40..50));
        assert_eq!(numbers(&rig, name, expected.len()), expected);
    }
}

#[test]
fn nats_streams_that_need_acknowledgements_are_read_exactly_once() {
    let (rig, nats) = (Rig::new(), Nats::start());
    for (name, retention) in [
        ("interest", stream::RetentionPolicy::Interest),
        ("queue", stream::RetentionPolicy::WorkQueue),
    ] {
        let section = nats.stream(
            &rig,
            name,
            "*",
            stream::Config {
                retention,
                ..Default::default()
            },
        );
        let subject = format!("{name}.a");
        rig.file(name, ["nats-source", name], "", &section);
        let source = rig.run(name);
        nats.publish(&rig, &subject, 0..5);
        rig.values(name, 5);
        source.stops();

        // These are delivered and never acknowledged, as to a connector that is killed.
        nats.publish(&rig, &subject, 5..50);
        nats.with(&rig, async |client| {
            let stream = jetstream::new(client).get_stream(name).await.unwrap();
            let consumer = stream.get_consumer(&format!("thalweg-flow-{name}")).await;
            let consumer: jetstream::consumer::PullConsumer = consumer.unwrap();
            let batch = consumer.fetch().max_messages(10).messages().await.unwrap();
            assert_eq!(futures::StreamExt::count(batch).await, 10);
        });
        let _source = rig.run(name);
        assert_eq!(numbers(&rig, name, 50), Vec::from_iter(0..50));
        wait_until("the server has the acknowledgements", || {
            nats.with(&rig, async |client| {
                let stream = jetstream::new(client).get_stream(name).await.unwrap();
                stream.cached_info().state.messages <= 15
            })
        });
    }
}

impl Nats {
    fn delete(&self, rig: &Rig, name: &str, sequence: u64) {
        self.with(rig, async |client| {
            let stream = jetstream::new(client).get_stream(name).await.unwrap();
            assert!(stream.delete_message(sequence).await.unwrap());
        });
    }
}

#[test]
fn nats_stops_when_an_unread_message_is_deleted_while_it_runs() {
    let (rig, nats) = (Rig::new(), Nats::start());
    let section = nats.stream(&rig, "s", "a", stream::Config::default());
    rig.file("source", ["nats-source", "in"], "", &section);
    nats.publish(&rig, "s.a", 0..3);
    nats.delete(&rig, "s", 2);
    let source = rig.run("source");
    assert_eq!(numbers(&rig, "in", 2), [0, 2]);

    // The server sends a few hundred messages ahead.
    source.signal("STOP");
    nats.publish(&rig, "s.b", 0..1);
    nats.publish(&rig, "s.a", 3..700);
    nats.delete(&rig, "s", 690);
    source.signal("CONT");
    source.fails_with("has deleted 1 unread messages (sequence 690 to 690)");
}

#[test]
fn nats_stops_when_a_message_of_its_backlog_is_deleted() {
    let (rig, nats) = (Rig::new(), Nats::start());
    for (name, filter, retention) in [
        ("all", "*", stream::RetentionPolicy::Limits),
        ("some", "a", stream::RetentionPolicy::Limits),
        ("queue", "*", stream::RetentionPolicy::WorkQueue),
    ] {
        let config = stream::Config {
            retention,
            ..Default::default()
        };
        let (section, subject) = (nats.stream(&rig, name, filter, config), format!("{name}.a"));
        nats.publish(&rig, &subject, 0..1);
        nats.with(&rig, async |client| {
            let context = jetstream::new(client);
            let sent = context.publish(subject.clone(), "{".into());
            sent.await.unwrap().await.unwrap();
        });
        nats.publish(&rig, &subject, 2..5);
        rig.file(name, ["nats-source", name], "", &section);
        rig.spawn(name).fails_with("invalid JSON");

        nats.delete(&rig, name, 4);
        rig.file(name, ["nats-source", name], ", on-error: skip", &section);
        rig.spawn(name).fails_with("has deleted 1 unread messages");
    }
}

#[test]
fn nats_refuses_a_part_of_a_stream_in_which_it_could_miss_a_purge() {
    let (rig, nats) = (Rig::new(), Nats::start());
    let create = |name, is_protected| {
        let config = stream::Config {
            retention: stream::RetentionPolicy::WorkQueue,
            deny_delete: is_protected,
            deny_purge: is_protected,
            ..Default::default()
        };
        let section = nats.stream(&rig, name, "a", config);
        rig.file(name, ["nats-source", name], "", &section);
        nats.publish(&rig, &format!("{name}.b"), 0..1);
        nats.publish(&rig, &format!("{name}.a"), 1..3);
        section
    };

    create("protected", true);
    let source = rig.run("protected");
    assert_eq!(numbers(&rig, "protected", 2), [1, 2]);
    assert!(!source.stderr().contains("warning"));

    let section = create("open", false);
    rig.spawn("open")
        .fails_with("`deny_purge` and `deny_delete` on the stream rule that out");

    // Where the loss is accepted, one that shows in the number of pending messages is still named.
    nats.with(&rig, async |client| {
        let context = jetstream::new(client);
        let sent = context.publish("open.a", "{".into()).await;
        sent.unwrap().await.unwrap();
    });
    nats.publish(&rig, "open.a", 4..7);
    rig.file("open", ["nats-source", "open"], CONTINUE, &section);
    rig.spawn("open").fails_with("invalid JSON");
    nats.delete(&rig, "open", 6);
    let skipping = format!("{CONTINUE}, on-error: skip");
    rig.file("open", ["nats-source", "open"], &skipping, &section);
    let mut source = rig.run("open");
    logs(&mut source, "has deleted 1 unread messages");
    assert_eq!(numbers(&rig, "open", 4), [1, 2, 4, 6]);
}
