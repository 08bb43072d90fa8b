//! Clusters from the settings that Strimzi, Bitnami's chart, Apache's compose examples and compose
//! files with ZooKeeper produce.

mod cluster;
#[cfg(feature = "http-api")]
mod redpanda;
mod replication_tls;

use std::fs;
use std::process::Command;

use self::cluster::{COMBINED, Client, Cluster, DEDICATED, tool};
use crate::certificates::{await_log, file, presenting};
use crate::secure::store;

const APACHE: &str = include_str!("apache.env");
const STRIMZI: &str = include_str!("strimzi.properties");
const ZOOKEEPER: &str = include_str!("zookeeper.env");

fn sasl(mechanism: &str, user: &str, password: &str) -> Client {
    Client::new("@CLIENT@", &["security.protocol=SASL_SSL"]).with(vec![
        format!("sasl.mechanism={mechanism}"),
        format!("sasl.username={user}"),
        format!("sasl.password={password}"),
    ])
}

fn trusting_node() -> Vec<String> {
    vec![format!("ssl.ca.location={}", store("node.pem").display())]
}

/// A client with a certificate that the brokers of `apache.env` accept.
fn apache_client() -> Client {
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let settings = [
        "security.protocol=SSL",
        &keystore,
        "ssl.keystore.password=secret",
    ];
    Client::new("@CLIENT@", &settings).with(trusting_node())
}

#[test]
fn strimzi_settings_form_a_secured_cluster() {
    for roles in [COMBINED, DEDICATED] {
        let mut cluster = Cluster::prepare(roles);
        cluster.secret("rack.id", "zone-a\n");
        for (name, source) in [
            ("pod/pod.crt", "server.pem"),
            ("pod/pod.key", "leaf.key"),
            ("trust-bundle/cluster-ca.crt", "ca.pem"),
        ] {
            cluster.secret(name, &fs::read_to_string(file(source)).unwrap());
        }
        for node in 0..roles.len() {
            let properties = format!("-c={}", cluster.properties(STRIMZI, node).display());
            let words = [
                "format",
                "-t=q1Sh-9_ISia_zwGINzRvyQ",
                "-r=4.3-IV0",
                &properties,
                "-g",
            ];
            let formatted = tool("kafka-storage.sh").args(words).output().unwrap();
            assert!(formatted.status.success(), "{formatted:?}");
        }
        let mount = "config.providers.strimzisecrets.param.mount.path";
        let error = cluster.start_node(0, STRIMZI, "").err().unwrap();
        assert!(
            error.contains("KubernetesSecretConfigProvider cannot be loaded")
                && error.contains(mount),
            "{error}"
        );
        cluster.start(&format!("{mount}=@SECRETS@\n{STRIMZI}"), "");
        for class in ["CruiseControlMetricsReporter", "StaticQuotaCallback"] {
            await_log(
                cluster.nodes.last().unwrap(),
                &format!("{class} cannot be loaded"),
            );
        }

        let tls = |listener, name| {
            Client::new(listener, &["security.protocol=SSL"]).with(presenting(name))
        };
        let operator = tls("@INTERNAL@", "server");
        cluster.run_ok(&operator, "user set bob", "secret\n");
        let trust = vec![format!("ssl.ca.location={}", file("ca.pem").display())];
        for (user, topic, client) in [
            (
                "bob",
                "bobs",
                sasl("SCRAM-SHA-512", "bob", "secret").with(trust),
            ),
            ("CN=alice", "alices", tls("@EXTERNAL@", "ca-flag")),
        ] {
            for resource in ["topic", "group"] {
                let allow = format!("acl allow User:{user} all --{resource} {topic}");
                cluster.run_ok(&operator, &allow, "");
            }
            cluster.assert_serves(&client, topic);
            cluster.assert_refuses(&client, "topic create other", "AUTHORIZATION_FAILED");
        }
    }
}

#[test]
fn bitnami_chart_settings_form_a_secured_cluster() {
    for roles in [COMBINED, DEDICATED] {
        let mut cluster = Cluster::prepare(roles);
        cluster.secret("client-passwords", "client-secret");
        cluster.secret("inter-broker-password", "broker-secret");
        cluster.secret("controller-password", "controller-secret");
        cluster.start(
            include_str!("bitnami.properties"),
            include_str!("bitnami.env"),
        );
        for mechanism in ["PLAIN", "SCRAM-SHA-256"] {
            let client = |password| sasl(mechanism, "user1", password).with(trusting_node());
            cluster.assert_serves(&client("client-secret"), mechanism);
            cluster.assert_refuses(&client("wrong"), "topic list", "Invalid user");
        }
    }
}

#[test]
fn apache_compose_settings_form_a_secured_cluster() {
    for roles in [COMBINED, DEDICATED] {
        let mut cluster = Cluster::prepare(roles);
        cluster.secret("store-password", "secret\n");
        let mut variables = APACHE.to_owned();
        // Its dedicated controllers have no keystore.
        if roles == DEDICATED {
            let error = cluster.start_node(3, "", APACHE).err().unwrap();
            assert!(
                error.contains("thalweg.controller.network.trusted=true"),
                "{error}"
            );
            variables.push_str("KAFKA_THALWEG_CONTROLLER_NETWORK_TRUSTED=true\n");
        }
        cluster.start("", &variables);
        let client = || Client::new("@CLIENT@", &["security.protocol=SSL"]).with(trusting_node());
        cluster.assert_serves(&apache_client(), "orders");
        cluster.assert_refuses(&client(), "topic list", "ertificate");
    }
}

#[test]
fn tls_options_of_the_jvm_are_refused_and_the_named_settings_apply() {
    let mut cluster = Cluster::prepare(COMBINED);
    cluster.secret("store-password", "secret\n");
    let base = APACHE.replace("AUTH=required", "AUTH=none");
    let suite = "TLS_AES_256_GCM_SHA384";
    let suites = format!("{suite},TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384");
    let mut remedied = base.clone();
    for (option, setting, value) in [
        ("protocols", "ssl.enabled.protocols", "TLSv1.3"),
        ("cipherSuites", "ssl.cipher.suites", suites.as_str()),
    ] {
        let variables = format!("{base}KAFKA_OPTS=-Djdk.tls.server.{option}={value}");
        let error = cluster.start_node(0, "", &variables).err().unwrap();
        assert!(error.contains(option) && error.contains(setting), "{error}");
        let name = setting.replace('.', "_").to_uppercase();
        remedied.extend(["KAFKA_", &name, "=", value, "\n"]);
    }

    cluster.start("", &remedied);
    cluster.assert_serves(&apache_client(), "orders");
    let address = cluster.render("127.0.0.1:@CLIENT@", 0);
    let connects = |offer: &[&str]| {
        let mut openssl = Command::new("openssl");
        openssl.args(["s_client", "-connect", &address]).args(offer);
        openssl.output().unwrap().status.success()
    };
    assert!(connects(&["-tls1_3", "-ciphersuites", suite]));
    assert!(!connects(&[
        "-tls1_3",
        "-ciphersuites",
        "TLS_AES_128_GCM_SHA256"
    ]));
    assert!(!connects(&["-tls1_2"]));
}

#[test]
fn brokers_for_zookeeper_name_the_setting_that_makes_them_one_cluster() {
    let mut cluster = Cluster::prepare(COMBINED);
    let error = cluster.start_node(0, "", ZOOKEEPER).err().unwrap();
    assert!(error.contains("KAFKA_CONTROLLER_QUORUM_VOTERS"), "{error}");
    cluster.start(
        "",
        &format!("{ZOOKEEPER}KAFKA_CONTROLLER_QUORUM_VOTERS=@VOTERS@"),
    );
    cluster.assert_serves(&Client::new("@CLIENT@", &[]), "orders");

    let alone = Cluster::prepare(COMBINED);
    let broker = alone.start_node(0, "", &ZOOKEEPER.replace("FACTOR=3", "FACTOR=1"));
    await_log(&broker.unwrap(), "this broker forms a cluster of its own");
}
