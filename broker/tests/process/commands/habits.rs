//! The CLI for users who come from Kafka and Redpanda: their option names, `rpk`, and common
//! mistakes.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{assert_cli_fails, cli, run, run_failing, run_ok, single_node};
use crate::harness::Broker;
use crate::trio::free_port;

/// Runs `rpk`. Returns the exit code and the output with collapsed whitespace. `THALWEG_BOOTSTRAP`,
/// which the image sets, points to a closed port.
fn rpk(broker: &Broker, line: &str, input: &str) -> (Option<i32>, String) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .arg0("rpk")
        .args(line.split(' '))
        .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{}", free_port()))
        .env("RPK_BROKERS", format!("127.0.0.1:{}", broker.port))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();

    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    (
        output.status.code(),
        text.split_whitespace().collect::<Vec<_>>().join(" "),
    )
}

#[test]
fn rpk_splits_lists_of_acls_and_reads_whole_json_values() {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    let broker = Broker::start_with(data.path(), &settings);
    let feed = |line: &str, input: &str| {
        let (code, text) = rpk(&broker, line, input);
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    };
    let count = |name: &str| {
        feed("acl list", "")
            .split(' ')
            .filter(|it| it.ends_with(name))
            .count()
    };
    feed(
        "acl create --deny-principal bo,cy --operation read,write --topic=t1,t2",
        "",
    );
    assert_eq!(["bo", "cy", "t1", "t2"].map(count), [4; 4]);
    feed(
        "security acl create --allow-principal di --operation read --topic t1 --resource-pattern-type prefixed",
        "",
    );
    assert_eq!(count("di"), 1);
    feed("acl delete --topic t1 --no-confirm", "");
    assert_eq!(["di", "t1", "t2"].map(count), [0, 0, 4]);
    assert_eq!(
        rpk(&broker, "acl deny bo read --topic t1,t2", "").0,
        Some(1)
    );

    feed(
        "topic produce j --key= -f %v{json}",
        "{\n\"a\": 1\n}\n[2] 3\n",
    );
    assert_eq!(
        feed("topic consume j -o :end -f %K:%v;", ""),
        r#"-1:{ "a": 1 };-1:[2];-1:3;"#
    );
    for (pattern, input) in [("%v{json}", "{\n"), ("%k=%v{json}", "k={\n")] {
        let line = format!("topic produce j -f {pattern}");
        assert_eq!(rpk(&broker, &line, input).0, Some(1), "{pattern}");
    }
}

#[test]
fn the_rpk_commands_of_tutorials_work() {
    let (broker, _data) = single_node();
    let feed = |line: &str, input: &str| {
        let (code, text) = rpk(&broker, line, input);
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    };
    let output = |line: &str| feed(line, "");
    assert_eq!(
        output("topic create chat -p 1 -c retention.ms=60000"),
        "TOPIC STATUS chat OK"
    );
    let (code, text) = rpk(&broker, "topic create chat", "");
    assert!(
        code == Some(1) && text.contains("chat TOPIC_ALREADY_EXISTS"),
        "{text}"
    );
    output("topic create chat --if-not-exists");
    assert_eq!(output("topic list"), "NAME PARTITIONS REPLICAS chat 1 1");

    let produced = feed("topic produce chat -k ann -H url:a=b", "hello\nagain\n");
    assert!(
        produced.contains(". Produced to partition 0 at offset 1 with timestamp "),
        "{produced}"
    );
    let mut first: Value = serde_json::from_str(&output("topic consume chat --num 1")).unwrap();
    assert!(first["timestamp"].take().is_i64());
    let headers = json!([{"key": "url", "value": "a=b"}]);
    assert_eq!(
        first,
        json!({"topic": "chat", "key": "ann", "value": "hello", "headers": headers, "timestamp": null, "partition": 0, "offset": 0})
    );
    assert_eq!(
        output("topic consume chat -o :end -f %o:%v\\n"),
        "0:hello 1:again"
    );
    assert_eq!(output("topic consume chat -o -1 -n 1 -f %v"), "again");
    assert_eq!(rpk(&broker, "topic consume chat -f %v{hex}", "").0, Some(1));

    assert_eq!(output("topic consume chat -g readers -n 1 -f %v"), "hello");
    assert_eq!(output("group list"), "BROKER GROUP STATE 1 readers Empty");
    let group = output("group describe readers");
    assert!(
        group.contains("TOTAL-LAG 1") && group.ends_with("chat 0 1 2 1"),
        "{group}"
    );
    output("group seek readers --to end");
    assert!(output("group describe readers").contains("TOTAL-LAG 0"));

    output("topic alter-config chat --set retention.ms=70000");
    let topic = output("topic describe chat");
    assert!(
        topic.starts_with("SUMMARY ======= NAME chat PARTITIONS 1 REPLICAS 1 CONFIGS"),
        "{topic}"
    );
    assert!(
        topic.contains(" retention.ms 70000 DYNAMIC_TOPIC_CONFIG"),
        "{topic}"
    );
    assert!(output("topic describe chat -p").ends_with(" [1] 0 2"));
    assert_eq!(output("topic delete chat"), "TOPIC STATUS chat OK");
    assert_eq!(rpk(&broker, "topic describe chat", "").0, Some(1));
    for unsupported in ["start", "up", "transform list"] {
        assert_eq!(rpk(&broker, unsupported, "").0, Some(1));
    }
}

#[test]
fn kafka_style_options_work() {
    let (broker, _data) = single_node();
    cli(
        &broker,
        "topics --create --topic t --partitions 2 --replication-factor 1",
    );
    let produce = "produce --topic t --property parse.key=true --property key.separator=:";
    run_ok(&broker, &produce.split(' ').collect::<Vec<_>>(), b"k:v\n");
    let consume = "consume --topic t --from-beginning --max-messages 1 --property print.key=true";
    assert_eq!(cli(&broker, consume), "k\tv\n");
    cli(&broker, "user create ann -p secret");
    assert!(cli(&broker, "user list").contains("ann"));
    cli(&broker, "user delete ann --yes");
    assert_eq!(cli(&broker, "user list"), "");
}

#[test]
fn the_api_versions_tool_succeeds_although_an_advertised_address_is_closed() {
    let data = tempfile::tempdir().unwrap();
    let closed = format!("127.0.0.1:{}", free_port());
    let advertised = format!("advertised.listeners=PLAINTEXT://{closed}");
    let broker = Broker::start_with(data.path(), &[&advertised]);
    let line = format!(
        "kafka-broker-api-versions --bootstrap-server 127.0.0.1:{}",
        broker.port
    );
    let expected = format!("{closed} (id: 1 rack: null isFenced: false) -> ERROR: ");
    assert!(cli(&broker, &line).starts_with(&expected));
}

#[test]
fn common_mistakes_get_specific_advice() {
    let (broker, _data) = single_node();
    let error = run_failing(&broker, &["topic", "create", "my topic"]);
    assert!(
        error.contains("try: choose another name") && !error.contains("read-only"),
        "{error}"
    );
    assert_cli_fails(
        &broker,
        "topic create t -c cleanup.policy=compacted",
        "try: correct the config",
    );
    assert_cli_fails(
        &broker,
        "topic list -X security.protocol=SSL",
        "change security.protocol",
    );

    let notices = |line: &str| run(&broker, &line.split(' ').collect::<Vec<_>>(), b"").stderr;
    assert!(
        notices("topic create t -c preallocate=true").contains("preallocate for compatibility")
    );
    let changed = notices("config set topic t file.delete.delay.ms=1000 retention.ms=60000");
    assert!(
        changed.contains("stores file.delete.delay.ms for compatibility"),
        "{changed}"
    );
    assert!(!notices("config delete topic t file.delete.delay.ms").contains("warning"));

    run_ok(&broker, &["produce", "t"], b"plain\n");
    assert_eq!(notices("consume t --from-beginning"), "");
    run_ok(
        &broker,
        &["produce", "t", "--encoding", "bytes"],
        b"\0\0\0\0\x07\x02a\n",
    );
    assert!(notices("consume t --from-beginning").contains("schema 7: --decode"));
}

#[test]
fn an_http_port_is_recognized_at_the_first_response() {
    let (broker, _data) = single_node();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("topic list -b {}", server.local_addr().unwrap());
    // A second attempt would find the port closed.
    let responder = std::thread::spawn(move || {
        let (mut stream, _) = server.accept().unwrap();
        drop(server);
        stream.read_exact(&mut [0]).unwrap();
        stream
            .write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            .unwrap();
        stream
    });
    assert_cli_fails(&broker, &line, "why: this port serves HTTP");
    responder.join().unwrap();
}

#[test]
fn the_format_of_rpk_says_when_it_replaces_bytes() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    run_ok(
        &broker,
        &["produce", "t", "--json"],
        br#"{"value_base64": "/w=="}"#,
    );
    let shown = run(
        &broker,
        &["consume", "t", "--from-beginning", "--output=rpk"],
        b"",
    );
    assert!(shown.stderr.contains("consume -o json"), "{}", shown.stderr);
    assert!(
        cli(&broker, "consume t --from-beginning -o json").contains(r#""value_base64":"/w==""#)
    );
}
