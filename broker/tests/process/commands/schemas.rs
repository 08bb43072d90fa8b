//! `thalweg schema`, and `produce` and `consume` with schemas.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{CommandOutput, run, single_node};
use crate::certificates::{borrowed, file, presenting};
use crate::harness::Broker;
use crate::http::{send, url};
use crate::secure;
use crate::trio::free_port;

const ORDER: &str = r#"{"type":"record","name":"Order","doc":"für Köln","fields":[{"name":"id","type":"long"},{"name":"item","type":["null","Item"]}]}"#;
const ITEM: &str = r#"{"type":"enum","name":"Item","symbols":["TEA"]}"#;

/// Runs a command line with the broker's registry.
fn command(broker: &Broker, line: &str, input: &str) -> CommandOutput {
    let registry = format!("--registry={}", url(broker, ""));
    let args: Vec<_> = line.split(' ').chain([registry.as_str()]).collect();
    run(broker, &args, input.as_bytes())
}

impl CommandOutput {
    fn succeeds(self) -> String {
        assert_eq!(self.code, Some(0), "{}", self.stderr);
        self.stdout
    }

    fn json(self) -> Value {
        serde_json::from_str(&self.succeeds()).unwrap()
    }

    fn fails_with(self, text: &str) -> String {
        assert!(
            self.code == Some(1) && self.stderr.contains(text),
            "{}",
            self.stderr
        );
        self.stdout
    }
}

fn register_order(broker: &Broker) {
    command(broker, "schema register shop/item -", ITEM).succeeds();
    command(broker, "schema register t-value - -r Item=shop/item", ORDER).succeeds();
}

#[test]
fn schemas_are_administered() {
    let (broker, data) = single_node();
    let schema = |line: &str, input| command(&broker, &format!("schema {line}"), input);
    register_order(&broker);
    assert_eq!(
        schema("list", "").succeeds(),
        "shop/item\t1\t1\tAVRO\t-\nt-value\t1\t2\tAVRO\tItem=shop/item@1\n"
    );
    assert_eq!(schema("get --id 1", "").succeeds(), format!("{ITEM}\n"));
    assert_eq!(
        schema("get t-value -o json", "").json()["references"][0]["version"],
        1
    );

    let path = data.path().join("Order.JSON");
    let register = |path: &Path, bytes: Vec<u8>| {
        std::fs::write(path, bytes).unwrap();
        schema(
            &format!(
                "register t-value {} -r Item=shop/item@1 -o json",
                path.display()
            ),
            "",
        )
    };
    let wide = format!("\u{feff}{ORDER}\r\n")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(register(&path, wide).json()["id"], 2);
    let latin = ORDER.chars().map(|it| u8::try_from(it).unwrap()).collect();
    register(&path, latin).fails_with("save the file as UTF-8");
    schema("register t-value - -t protobuf", "\n").fails_with("empty");
    schema("register t-value -", "1").fails_with("--type");

    let verdict = schema("check t-value - -t AVRO -o json", "\"int\"").fails_with("cannot read");
    assert!(verdict.contains("\"compatible\": false"), "{verdict}");
    assert_eq!(
        schema("compatibility t-value --set none", "").succeeds(),
        "compatibility\tNONE\n"
    );
    schema("check t-value - -t avro", "\"int\"").succeeds();
    assert_eq!(
        schema("compatibility t-value --reset -o json", "").json(),
        json!({"subject": "t-value", "compatibility": "BACKWARD"})
    );
    schema("mode --set readonly", "").succeeds();
    schema("register other -", ITEM).fails_with("read-only");
    schema("mode --reset", "").succeeds();

    schema("delete shop/item --yes", "").fails_with("refer");
    schema("delete .. --version 1 --yes", "").fails_with("cannot be the name");
    schema("delete t-value --version 1 --yes", "").succeeds();
    assert_eq!(
        schema("describe t-value --deleted -o json", "").json()[0]["deleted"],
        true
    );
    assert_eq!(
        schema("delete t-value --permanent --yes -o json", "").json()["versions"],
        json!([1])
    );
    schema("get --id 2", "").fails_with("not found");
    run(&broker, &["schema", "list"], b"").fails_with("--registry URL");
}

#[test]
fn without_a_url_schemas_go_over_the_kafka_connection() {
    let (broker, _data) = single_node();
    let plain =
        |line: &str, input: &str| run(&broker, &Vec::from_iter(line.split(' ')), input.as_bytes());
    plain("schema register item - --type avro", ITEM).succeeds();
    plain("schema register t-value - -r Item=item", ORDER).succeeds();
    assert!(plain("schema get t-value", "").succeeds().contains("Köln"));
    let order = "{\"id\":7,\"item\":null}\n";
    plain("produce t --value-schema topic", order).succeeds();
    assert_eq!(
        plain("consume t --from-beginning --decode", "").succeeds(),
        order
    );
    plain("produce u --value-schema topic", order).fails_with("not found");
    plain("schema list", "").fails_with("its URL is not configured");

    let list = |options: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_thalweg"))
            .args(["schema", "list"])
            .args(options)
            .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{}", broker.port))
            .env("THALWEG_REGISTRY", url(&broker, ""))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert!(list(&[]).contains("t-value"));
    // The variable belongs to the cluster of the environment, and an option may name another.
    assert_eq!(list(&["-b", &format!("127.0.0.1:{}", broker.port)]), "");
}

#[test]
fn records_are_encoded_and_decoded() {
    let (broker, _data) = single_node();
    let call = |line: &str, input| command(&broker, line, input);
    call("produce t --value-schema topic", "").fails_with("Subject 't-value' not found");
    register_order(&broker);
    call("schema register t-key - -t avro", "\"string\"").succeeds();
    let lines = "a|{\"id\":9007199254740993,\"item\":\"TEA\"}\nb|\nc|{\"id\":1.5}\nd|{\"id\":1}\n";
    let produce = "produce t --key-separator | --tombstones --key-schema topic --value-schema 2";
    call(produce, lines).fails_with("record 3: the value does not match schema 2");
    call(
        "produce t --value-schema none",
        "plain\n\0\0\0\0\x09\n\0\0\0\0\x02\x02\n",
    )
    .succeeds();
    let route = "POST /api/v1/topics/t/records?value_schema=t-value@1&key_schema=topic";
    send(
        &broker,
        route,
        r#"[{"value":{"id":2}},{"value":{"id":"x"}}]"#,
        &[],
    )
    .assert(422, "record 2: the value");
    send(&broker, route, r#"{"key":"e","value":"{\"id\":-1}"}"#, &[]).ok();

    let read = call(
        "consume t --from-beginning --decode=key,value -f %k=%v;",
        "",
    );
    for notice in [
        "offset 2 of",
        "no schema id",
        "schema 9: Schema not found",
        "schema 2: item: a number is cut off",
    ] {
        assert!(read.stderr.contains(notice), "{}", read.stderr);
    }
    assert_eq!(
        read.fails_with("3 records could not be decoded"),
        r#""a"={"id":9007199254740993,"item":"TEA"};"b"=;"e"={"id":-1,"item":null};"#
    );

    // Without the registry, a group commits nothing.
    let closed = format!("--registry=http://127.0.0.1:{}", free_port());
    let args = [
        "consume",
        "t",
        "-g",
        "g",
        "--from-beginning",
        "-n",
        "1",
        "--decode",
        &closed,
    ];
    run(&broker, &args, b"").fails_with("cannot use the schema registry");
    let wrong_path = format!("--registry={}", url(&broker, "/nothing"));
    let wrong = [&args[..8], &[wrong_path.as_str()]].concat();
    run(&broker, &wrong, b"").fails_with("not that of a schema registry");
    assert!(call(&args[..8].join(" "), "").succeeds().contains("TEA"));
}

#[test]
fn the_registry_gets_the_tls_settings_and_the_credentials_of_the_brokers() {
    let (data, port) = (tempfile::tempdir().unwrap(), free_port());
    let mut settings = presenting("ip-san");
    settings.extend([
        format!("thalweg.http.listeners=https://127.0.0.1:{port}"),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;"
            .to_owned(),
    ]);

    let (broker, address) = secure::start(data.path(), "SASL_SSL", &borrowed(&settings));
    let (properties, ca) = (data.path().join("client.properties"), file("ca.pem"));
    let text = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=bob\nsasl.password=pw\nssl.ca.location={}\n\
         schema.registry.url=https://127.0.0.1:{port}",
        ca.display()
    );
    std::fs::write(&properties, text).unwrap();
    let list = |more: &[&str]| {
        let args = [
            "schema",
            "list",
            "-b",
            &address,
            "--command-config",
            properties.to_str().unwrap(),
        ];
        run(&broker, &[&args, more].concat(), b"")
    };

    list(&[]).succeeds();
    list(&["-X", "basic.auth.user.info=bob:wrong"]).fails_with("invalid credentials");
}
