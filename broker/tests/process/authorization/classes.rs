//! Settings that name custom Java security classes, which Thalweg cannot run.

use crate::harness::{Broker, eventually};
use crate::old_data::{KEEP_ALL, unpack};
use crate::trio::free_port;

const ACCEPT: &str = "thalweg.ignore.security.classes=true";
const POLICY: &str = "create.topic.policy.class.name=com.example.Custom";

#[test]
fn a_new_node_refuses_a_custom_class_unless_the_risk_is_accepted() {
    let data = tempfile::tempdir().unwrap();
    let refusal = |setting: &str| {
        Broker::start_on(data.path(), free_port(), &[setting])
            .err()
            .unwrap()
    };

    for key in [
        "alter.config.policy.class.name",
        "create.topic.policy.class.name",
        "principal.builder.class",
        "listener.name.plaintext.principal.builder.class",
        "sasl.server.callback.handler.class",
        "listener.name.sasl_ssl.plain.sasl.server.callback.handler.class",
        "security.providers",
        "ssl.engine.factory.class",
    ] {
        let log = refusal(&format!("{key}=com.example.Custom"));
        assert!(log.contains(key) && log.contains(ACCEPT), "{log}");
    }

    let default = "principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    Broker::start_with(data.path(), &[default]).kill();
    assert!(refusal(POLICY).contains(ACCEPT));

    let broker = Broker::start_with(data.path(), &[POLICY, ACCEPT]);
    assert!(eventually(|| broker.log().contains("com.example.Custom")));
}

#[test]
fn an_old_directory_needs_the_same_acceptance() {
    let data = tempfile::tempdir().unwrap();
    unpack("0.1.0-clean", data.path());
    let refusal = Broker::start_on(data.path(), free_port(), &[POLICY]).err();
    assert!(refusal.unwrap().contains(ACCEPT));

    let broker = Broker::start_with(data.path(), &[KEEP_ALL, &[POLICY, ACCEPT]].concat());
    assert!(!broker.connect().read_all("counted", 0).unwrap().is_empty());
}
