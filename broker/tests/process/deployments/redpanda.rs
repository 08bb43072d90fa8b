//! `redpanda start` with files that turn authentication or TLS on.

use std::path::Path;
use std::process::{Command, Stdio};

use super::cluster::tool;
use crate::harness::{Broker, METRICS_DEFAULT};
use crate::http::curl;
use crate::secure::store;
use crate::trio::free_port;

const BOOTSTRAP: &str = "superusers:\n  - root\nenable_sasl: true\nadmin_api_require_auth: true\n";
const TLS: &str = "\
redpanda:
  kafka_api_tls:
    - {name: external, enabled: true, cert_file: node.crt, key_file: node.key}
schema_registry:
  schema_registry_api_tls:
    - {enabled: true, cert_file: node.crt, key_file: node.key}
";

/// Starts a node whose `redpanda.yaml` has this text.
fn start(
    directory: &Path,
    text: &str,
    registry: u16,
    variables: &[(&str, &str)],
) -> Result<Broker, String> {
    let config = directory.join("redpanda.yaml");
    std::fs::write(&config, text).unwrap();
    let [kafka, proxy] = [(); 2].map(|()| free_port());
    let mut command = tool("redpanda");
    command
        .args(["start", "--config"])
        .arg(config)
        .arg(format!("--kafka-addr=external://127.0.0.1:{kafka}"))
        .arg(format!("--schema-registry-addr=127.0.0.1:{registry}"))
        .arg(format!("--pandaproxy-addr=127.0.0.1:{proxy}"))
        .envs(variables.iter().copied().chain([METRICS_DEFAULT]))
        .env("KAFKA_LOG_DIRS", directory.join("data"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Broker::await_ready(command, directory, kafka)
}

/// Runs kcat on one topic, with these client settings.
fn kcat(broker: &Broker, settings: &[String], args: &[&str]) -> Result<String, String> {
    let mut kcat = Command::new("kcat");
    kcat.args([
        "-q",
        "-m60",
        "-b",
        &format!("127.0.0.1:{}", broker.port),
        "-t",
        "orders",
    ]);
    kcat.args(settings.iter().map(|setting| format!("-X{setting}")));
    let output = kcat.args(args).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() {
        Ok(text)
    } else {
        Err(text)
    }
}

/// Asserts that a client is served with these settings, and not without them.
fn assert_requires(broker: &Broker, settings: &[String]) {
    let value = broker.data.join("value");
    std::fs::write(&value, "one").unwrap();
    kcat(broker, settings, &["-P", value.to_str().unwrap()]).unwrap();
    assert_eq!(kcat(broker, settings, &["-C", "-e"]).unwrap(), "one\n");
    kcat(broker, &[], &["-L", "-m1"]).unwrap_err();
}

#[test]
fn a_bootstrap_file_secures_the_kafka_and_http_listeners() {
    let (directory, registry) = (tempfile::tempdir().unwrap(), free_port());
    std::fs::write(directory.path().join(".bootstrap.yaml"), BOOTSTRAP).unwrap();
    let variables = [("RP_BOOTSTRAP_USER", "root:secret")];
    let broker = start(directory.path(), "", registry, &variables).unwrap();
    let user = |name: &str| {
        [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=SCRAM-SHA-256",
            &format!("sasl.username={name}"),
            "sasl.password=secret",
        ]
        .map(str::to_owned)
    };
    assert_requires(&broker, &user("root"));

    let users = format!("http://127.0.0.1:{registry}/api/v1/users/guest");
    let put = ["-XPUT", "--json", r#"{"password":"secret"}"#];
    assert_eq!(curl(&users, &put, None).status, 401);
    let created = curl(&users, &[&put[..], &["-u", "root:secret"]].concat(), None);
    assert_eq!(created.status, 204);
    let refused = kcat(&broker, &user("guest"), &["-C", "-e"]).unwrap_err();
    assert!(refused.contains("authorization failed"), "{refused}");
}

#[test]
fn tls_properties_are_refused_and_the_named_variables_apply() {
    let (directory, registry) = (tempfile::tempdir().unwrap(), free_port());
    let https = format!("https://127.0.0.1:{registry}");
    let [keystore, ca] = ["new.p12", "node.pem"].map(|name| store(name).display().to_string());
    let mut variables = vec![
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "external:SSL"),
        ("KAFKA_THALWEG_HTTP_LISTENERS", https.as_str()),
        ("KAFKA_SSL_KEYSTORE_LOCATION", keystore.as_str()),
    ];
    let error = start(directory.path(), TLS, registry, &[]).err().unwrap();
    assert!(
        variables.iter().all(|(name, _)| error.contains(name)),
        "{error}"
    );

    variables.push(("KAFKA_SSL_KEYSTORE_PASSWORD", "secret"));
    let remedied = TLS.replace("enabled: true, ", "");
    let broker = start(directory.path(), &remedied, registry, &variables).unwrap();
    assert_requires(
        &broker,
        &[
            "security.protocol=SSL".to_owned(),
            format!("ssl.ca.location={ca}"),
        ],
    );
    let subjects = format!("{https}/subjects");
    assert_eq!(curl(&subjects, &["--cacert", &ca], None).body.trim(), "[]");
    assert_ne!(
        curl(&subjects.replace("https", "http"), &[], None).status,
        200
    );
}
