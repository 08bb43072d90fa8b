//! `redpanda start` with a bootstrap file that turns authentication on.

use std::process::{Command, Stdio};

use super::cluster::tool;
use crate::harness::{Broker, METRICS_DEFAULT};
use crate::http::curl;
use crate::trio::free_port;

const BOOTSTRAP: &str = "superusers:\n  - root\nenable_sasl: true\nadmin_api_require_auth: true\n";

#[test]
fn a_bootstrap_file_secures_the_kafka_and_http_listeners() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name).display().to_string();
    std::fs::write(path(".bootstrap.yaml"), BOOTSTRAP).unwrap();
    std::fs::write(path("redpanda.yaml"), "").unwrap();
    std::fs::write(path("value"), "one").unwrap();
    let [kafka, registry, proxy] = [(); 3].map(|()| free_port());
    let mut command = tool("redpanda");
    command
        .args(["start", "--config", &path("redpanda.yaml")])
        .arg(format!("--kafka-addr=external://127.0.0.1:{kafka}"))
        .arg(format!("--schema-registry-addr=127.0.0.1:{registry}"))
        .arg(format!("--pandaproxy-addr=127.0.0.1:{proxy}"))
        .envs([METRICS_DEFAULT, ("RP_BOOTSTRAP_USER", "root:secret")])
        .env("KAFKA_LOG_DIRS", path("data"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let _broker = Broker::await_ready(command, directory.path(), kafka).unwrap();

    let kcat = |user: Option<&str>, args: &[&str]| {
        let mut kcat = Command::new("kcat");
        kcat.args(["-q", "-b", &format!("127.0.0.1:{kafka}"), "-t", "orders"]);
        if let Some(user) = user {
            kcat.args([
                "-Xsecurity.protocol=SASL_PLAINTEXT",
                "-Xsasl.mechanism=SCRAM-SHA-256",
            ]);
            kcat.args([&format!("-Xsasl.username={user}"), "-Xsasl.password=secret"]);
        }
        let output = kcat.args(args).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    };
    kcat(Some("root"), &["-P", &path("value")]).unwrap();
    assert_eq!(kcat(Some("root"), &["-C", "-e"]).unwrap(), "one\n");
    kcat(None, &["-L", "-m1"]).unwrap_err();

    let users = format!("http://127.0.0.1:{registry}/api/v1/users/guest");
    let put = ["-XPUT", "--json", r#"{"password":"secret"}"#];
    assert_eq!(curl(&users, &put, None).status, 401);
    let created = curl(&users, &[&put[..], &["-u", "root:secret"]].concat(), None);
    assert_eq!(created.status, 204);
    let refused = kcat(Some("guest"), &["-C", "-e"]).unwrap_err();
    assert!(refused.contains("authorization failed"), "{refused}");
}
