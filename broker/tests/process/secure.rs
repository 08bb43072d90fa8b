//! TLS, SASL authentication and ACLs, with the command line as the client.

use std::path::{Path, PathBuf};

use tempfile::tempdir;

use crate::commands::{run_failing, run_ok};
use crate::harness::{Broker, eventually, next_port};

/// The path of a keystore or truststore from the tests of the credentials crate.
pub(crate) fn store(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/credentials/tests/stores");
    folder.join(name)
}

/// Starts a node with a plaintext and a secured listener. Returns it with the secured listener's
/// address.
pub(crate) fn start(data: &Path, protocol: &str, settings: &[&str]) -> (Broker, String) {
    let (plain, protected) = (next_port(), next_port());
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{plain},{protocol}://127.0.0.1:{protected}");
    let all = [&[listeners.as_str()], settings].concat();
    let broker = Broker::start_on(data, plain, &all).unwrap_or_else(|log| panic!("{log}"));
    (broker, format!("127.0.0.1:{protected}"))
}

/// The command that lists topics over TLS, with more client settings.
pub(crate) fn list_over_tls<'a>(address: &'a str, settings: &[&'a str]) -> Vec<&'a str> {
    let settings = ["security.protocol=SSL"].iter().chain(settings);
    let mut args = vec!["topic", "list", "-b", address];
    args.extend(settings.flat_map(|&setting| ["-X", setting]));
    args
}

#[test]
fn a_client_without_tls_is_told_that_the_port_requires_it() {
    let dir = tempdir().unwrap();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let (broker, address) = start(
        dir.path(),
        "SSL",
        &[&keystore, "ssl.keystore.password=secret"],
    );
    let error = run_failing(&broker, &["topic", "list", "-b", &address]);
    assert!(
        error.contains("this port requires TLS") && error.contains("security.protocol=SSL"),
        "{error}"
    );
    let ca = format!("ssl.truststore.location={}", store("node.pem").display());
    run_ok(&broker, &list_over_tls(&address, &[&ca]), b"");
}

#[test]
fn sasl_ssl_users_produce_and_consume_across_a_restart() {
    let dir = tempdir().unwrap();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let settings = [
        keystore.as_str(),
        "ssl.keystore.password=secret",
        "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_bob=\"pw\";",
    ];
    let ca = format!("ssl.ca.location={}", store("node.pem").display());
    let client = |address: &str, credentials: &str, args: &[&str]| {
        let mut all = vec!["-b".to_owned(), address.to_owned()];
        let credentials = credentials.split(' ').map(str::to_owned);
        let settings = ["security.protocol=SASL_SSL".to_owned(), ca.clone()];
        for setting in settings.into_iter().chain(credentials) {
            all.extend(["-X".to_owned(), setting]);
        }
        args.iter()
            .map(|word| (*word).to_owned())
            .chain(all)
            .collect::<Vec<_>>()
    };
    let alice = "sasl.mechanism=SCRAM-SHA-512 sasl.username=alice sasl.password=ä=,1";
    let lines: String = (0..20_000).map(|line| format!("{line:>200}\n")).collect();

    let (mut broker, address) = start(dir.path(), "SASL_SSL", &settings);
    run_ok(&broker, &["user", "set", "alice"], "ä=,1\n".as_bytes());
    let produce = client(&address, alice, &["produce", "orders"]);
    let produce: Vec<_> = produce.iter().map(String::as_str).collect();
    run_ok(&broker, &produce, lines.as_bytes());
    for (credentials, reason) in [
        (alice.replace("ä=,1", "a=,1"), "Invalid user credentials"),
        (alice.replace("alice", "nobody"), "Invalid user credentials"),
        (
            "sasl.mechanism=PLAIN sasl.username=bob sasl.password=px".to_owned(),
            "Invalid username or password",
        ),
        (
            "sasl.mechanism=SCRAM-SHA-256 sasl.username=alice sasl.password=x".to_owned(),
            "UNSUPPORTED_SASL_MECHANISM",
        ),
    ] {
        let list = client(&address, &credentials, &["topic", "list"]);
        let list: Vec<_> = list.iter().map(String::as_str).collect();
        let error = run_failing(&broker, &list);
        assert!(error.contains(reason), "{error}");
    }
    assert!(broker.terminate().success());
    drop(broker);

    // Records on disk take another code path than those just written.
    let (broker, address) = start(dir.path(), "SASL_SSL", &settings);
    let bob = "sasl.mechanism=PLAIN sasl.username=bob sasl.password=pw";
    for credentials in [alice, bob] {
        let consume = client(
            &address,
            credentials,
            &["consume", "orders", "--from-beginning"],
        );
        let consume: Vec<_> = consume.iter().map(String::as_str).collect();
        assert!(run_ok(&broker, &consume, b"") == lines, "{credentials}");
    }
    run_ok(&broker, &["user", "remove", "alice", "--yes"], b"");
    let list = client(&address, alice, &["topic", "list"]);
    let list: Vec<_> = list.iter().map(String::as_str).collect();
    run_failing(&broker, &list);
}

#[test]
fn certificate_is_reloaded_without_a_restart() {
    let dir = tempdir().unwrap();
    let keystore = dir.path().join("keystore");
    std::fs::copy(store("new.p12"), &keystore).unwrap();
    let location = format!("ssl.keystore.location={}", keystore.display());
    let settings = [
        location.as_str(),
        "ssl.keystore.password=secret",
        "ssl.key.password=other1",
    ];
    let (broker, address) = start(&dir.path().join("data"), "SSL", &settings);
    let ca = format!("ssl.truststore.location={}", store("node.pem").display());
    let list = list_over_tls(&address, &[&ca]);
    run_ok(&broker, &list, b"");

    // An invalid keystore is ignored.
    std::fs::write(&keystore, "half of a file").unwrap();
    assert!(eventually(|| broker.log().contains(
        "TLS certificate reload failed; keeping the previous certificate"
    )));
    run_ok(&broker, &list, b"");
    std::fs::copy(store("key.jks"), &keystore).unwrap();
    assert!(eventually(|| {
        broker
            .log()
            .contains("TLS certificate reloaded for new connections")
    }));
    let error = run_failing(&broker, &list);
    assert!(error.contains("certificate"), "{error}");
}

#[test]
fn required_client_certificate_is_verified_and_mapped_to_a_principal() {
    let dir = tempdir().unwrap();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let truststore = format!("ssl.truststore.location={}", store("trust.jks").display());
    let settings = [
        keystore.as_str(),
        "ssl.keystore.password=secret",
        truststore.as_str(),
        "ssl.truststore.password=secret",
        "ssl.client.auth=required",
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "super.users=User:ANONYMOUS",
        "ssl.principal.mapping.rules=RULE:CN=(.*),O=Example/$1/U",
    ];

    let (broker, address) = start(dir.path(), "SSL", &settings);
    let ca = format!("ssl.ca.location={}", store("node.pem").display());
    let plain = list_over_tls(&address, &[&ca]);
    run_failing(&broker, &plain);

    // The truststore contains this self-signed certificate.
    let own = format!("ssl.keystore.location={}", store("encrypted.pem").display());
    let with_certificate = [&plain[..], &["-X", &own, "-X", "ssl.key.password=other1"]].concat();
    run_ok(&broker, &["topic", "create", "orders"], b"");
    assert_eq!(run_ok(&broker, &with_certificate, b""), "");
    run_ok(
        &broker,
        &["acl", "allow", "NODE", "describe", "--topic", "orders"],
        b"",
    );
    assert!(
        run_ok(&broker, &with_certificate, b"").contains("orders"),
        "the certificate maps to a principal"
    );

    // Another self-signed certificate is not trusted.
    let other = format!("ssl.keystore.location={}", store("key.jks").display());
    let password = "ssl.keystore.password=secret";
    let unknown = [
        &plain[..],
        &[
            "-X",
            &other,
            "-X",
            password,
            "-X",
            "ssl.key.password=other1",
        ],
    ];
    run_failing(&broker, &unknown.concat());
}

#[test]
fn acls_are_enforced_across_a_restart() {
    let dir = tempdir().unwrap();
    let settings = [
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_admin=a user_alice=b;",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
    ];
    let as_user = |address: &str, user: &str, password: &str, args: &str| {
        let credentials = format!(
            "-b {address} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username={user} -X sasl.password={password}"
        );
        let args = args
            .split(' ')
            .chain(credentials.split(' '))
            .map(str::to_owned);
        args.collect::<Vec<_>>()
    };
    let alice = |address: &str, args: &str| as_user(address, "alice", "b", args);
    let admin = |address: &str, args: &str| as_user(address, "admin", "a", args);
    let args = |args: &[String]| args.join(" ");
    let done = |broker: &Broker, all: &[String], input: &[u8]| {
        let all: Vec<_> = all.iter().map(String::as_str).collect();
        run_ok(broker, &all, input)
    };
    let refused = |broker: &Broker, all: &[String]| {
        let split: Vec<_> = all.iter().map(String::as_str).collect();
        let error = run_failing(broker, &split);
        assert!(
            error.contains("AUTHORIZATION_FAILED"),
            "{}: {error}",
            args(all)
        );
    };

    let (mut broker, address) = start(dir.path(), "SASL_PLAINTEXT", &settings);
    refused(&broker, &alice(&address, "topic create orders"));
    refused(&broker, &alice(&address, "acl allow alice all --topic *"));
    done(&broker, &admin(&address, "topic create orders secret"), b"");
    done(
        &broker,
        &admin(&address, "acl allow alice read,write --topic or --prefix"),
        b"",
    );
    done(
        &broker,
        &admin(&address, "acl allow alice read --group *"),
        b"",
    );
    done(&broker, &alice(&address, "produce orders"), b"one\n");
    refused(&broker, &alice(&address, "produce secret --value two"));
    assert!(broker.terminate().success());
    drop(broker);

    let (broker, address) = start(dir.path(), "SASL_PLAINTEXT", &settings);
    let consume = alice(&address, "consume orders --from-beginning");
    assert_eq!(done(&broker, &consume, b""), "one\n");
    let seen = done(&broker, &alice(&address, "topic list -o json"), b"");
    assert!(
        seen.contains("orders") && !seen.contains("secret"),
        "{seen}"
    );
    // Clients of the plaintext listener are anonymous, and no ACL allows them anything.
    refused(
        &broker,
        &["produce", "orders", "--value", "two"].map(str::to_owned),
    );
    let acls = done(
        &broker,
        &admin(&address, "acl list --user alice -o json"),
        b"",
    );
    assert_eq!(acls.matches("ALLOW").count(), 3, "{acls}");
    let prefixed = done(&broker, &admin(&address, "acl list --prefix -o json"), b"");
    assert_eq!(prefixed.matches("ALLOW").count(), 2, "{prefixed}");
    done(
        &broker,
        &admin(&address, "acl deny alice write --topic orders"),
        b"",
    );
    refused(&broker, &alice(&address, "produce orders --value two"));
    assert_eq!(done(&broker, &consume, b""), "one\n");
    done(
        &broker,
        &admin(&address, "acl remove --user alice --yes"),
        b"",
    );
    refused(&broker, &consume);
}

#[test]
fn a_dynamic_change_of_tls_settings_is_refused_and_the_static_one_applies() {
    let dir = tempdir().unwrap();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let truststore = format!("ssl.truststore.location={}", store("node.pem").display());
    let mut settings = vec![
        keystore.as_str(),
        "ssl.keystore.password=secret",
        &truststore,
    ];
    let (broker, address) = start(dir.path(), "SSL", &settings);
    let set = |setting: &str| {
        let (key, value) = setting.split_once('=').unwrap();
        broker.connect().set_config(4, "1", key, value)
    };
    let required = "listener.name.ssl.ssl.client.auth=required";
    for setting in [required, "ssl.enabled.protocols=TLSv1.3"] {
        assert_eq!(
            set(setting),
            thalweg_model::ErrorCode::InvalidRequest.code()
        );
    }
    // This is how Kafka's users reload a keystore.
    assert_eq!(set(&format!("listener.name.ssl.{keystore}")), 0);
    let ca = format!("ssl.ca.location={}", store("node.pem").display());
    run_ok(&broker, &list_over_tls(&address, &[&ca]), b"");

    broker.kill();
    settings.push(required);
    let (broker, address) = start(dir.path(), "SSL", &settings);
    run_failing(&broker, &list_over_tls(&address, &[&ca]));
}
