//! TLS and logins, with the command line as the client.

use std::path::{Path, PathBuf};

use tempfile::tempdir;

use crate::commands::{done, refused};
use crate::harness::{Broker, becomes, next_port};

/// A store of the credentials' own tests.
pub(crate) fn store(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/credentials/tests/stores");
    folder.join(name)
}

/// A node with a plain listener and a protected one; the address of that.
pub(crate) fn start(data: &Path, protocol: &str, settings: &[&str]) -> (Broker, String) {
    loop {
        let (plain, protected) = (next_port(), next_port());
        let listeners =
            format!("listeners=PLAINTEXT://127.0.0.1:{plain},{protocol}://127.0.0.1:{protected}");
        let all = [&[listeners.as_str()], settings].concat();
        match Broker::start_on(data, plain, &all) {
            Ok(broker) => return (broker, format!("127.0.0.1:{protected}")),
            Err(said) => assert!(said.contains("Address already in use"), "{said}"),
        }
    }
}

/// The command that lists topics over TLS, with more client settings.
pub(crate) fn list_over_tls<'a>(address: &'a str, settings: &[&'a str]) -> Vec<&'a str> {
    let settings = ["security.protocol=SSL"].iter().chain(settings);
    let mut words = vec!["topic", "list", "-b", address];
    words.extend(settings.flat_map(|&setting| ["-X", setting]));
    words
}

#[test]
fn users_write_and_read_through_tls_also_after_a_restart() {
    let dir = tempdir().unwrap();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let settings = [
        keystore.as_str(),
        "ssl.keystore.password=secret",
        "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_bob=\"pw\";",
    ];
    let ca = format!("ssl.ca.location={}", store("node.pem").display());
    let client = |address: &str, login: &str, words: &[&str]| {
        let mut all = vec!["-b".to_owned(), address.to_owned()];
        let login = login.split(' ').map(str::to_owned);
        let settings = ["security.protocol=SASL_SSL".to_owned(), ca.clone()];
        for setting in settings.into_iter().chain(login) {
            all.extend(["-X".to_owned(), setting]);
        }
        words
            .iter()
            .map(|word| (*word).to_owned())
            .chain(all)
            .collect::<Vec<_>>()
    };
    let alice = "sasl.mechanism=SCRAM-SHA-512 sasl.username=alice sasl.password=ä=,1";
    let lines: String = (0..20_000).map(|line| format!("{line:>200}\n")).collect();

    let (mut broker, address) = start(dir.path(), "SASL_SSL", &settings);
    done(&broker, &["user", "set", "alice"], "ä=,1\n".as_bytes());
    let produce = client(&address, alice, &["produce", "orders"]);
    let produce: Vec<_> = produce.iter().map(String::as_str).collect();
    done(&broker, &produce, lines.as_bytes());
    for (login, why) in [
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
        let list = client(&address, &login, &["topic", "list"]);
        let list: Vec<_> = list.iter().map(String::as_str).collect();
        let said = refused(&broker, &list);
        assert!(said.contains(why), "{said}");
    }
    assert!(broker.terminate().success());
    drop(broker);

    // What is on the disk goes another way than what was just written.
    let (broker, address) = start(dir.path(), "SASL_SSL", &settings);
    let bob = "sasl.mechanism=PLAIN sasl.username=bob sasl.password=pw";
    for login in [alice, bob] {
        let consume = client(&address, login, &["consume", "orders", "--from-beginning"]);
        let consume: Vec<_> = consume.iter().map(String::as_str).collect();
        assert!(done(&broker, &consume, b"") == lines, "{login}");
    }
    done(&broker, &["user", "remove", "alice"], b"");
    let list = client(&address, alice, &["topic", "list"]);
    let list: Vec<_> = list.iter().map(String::as_str).collect();
    refused(&broker, &list);
}

#[test]
fn a_new_certificate_is_taken_without_a_restart() {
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
    done(&broker, &list, b"");
    // One that does not fit changes nothing.
    std::fs::write(&keystore, "half of a file").unwrap();
    assert!(becomes(|| broker.said().contains(
        "TLS certificate reload failed; keeping the previous certificate"
    )));
    done(&broker, &list, b"");
    std::fs::copy(store("key.jks"), &keystore).unwrap();
    assert!(becomes(|| {
        broker
            .said()
            .contains("TLS certificate reloaded for new connections")
    }));
    let said = refused(&broker, &list);
    assert!(said.contains("certificate"), "{said}");
}

#[test]
fn clients_show_a_certificate_where_they_have_to() {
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
    refused(&broker, &plain);
    // The truststore has this very certificate, which signed itself.
    let own = format!("ssl.keystore.location={}", store("encrypted.pem").display());
    let shown = [&plain[..], &["-X", &own, "-X", "ssl.key.password=other1"]].concat();
    done(&broker, &["topic", "create", "orders"], b"");
    assert_eq!(done(&broker, &shown, b""), "");
    done(
        &broker,
        &["acl", "allow", "NODE", "describe", "--topic", "orders"],
        b"",
    );
    assert!(
        done(&broker, &shown, b"").contains("orders"),
        "it has a name"
    );
    // Another one that signed itself is nobody.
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
    refused(&broker, &unknown.concat());
}

#[test]
fn users_do_what_rules_allow_also_after_a_restart() {
    let dir = tempdir().unwrap();
    let settings = [
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_admin=a user_alice=b;",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
    ];
    let logged_in = |address: &str, user: &str, password: &str, words: &str| {
        let login = format!(
            "-b {address} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username={user} -X sasl.password={password}"
        );
        let words = words.split(' ').chain(login.split(' ')).map(str::to_owned);
        words.collect::<Vec<_>>()
    };
    let alice = |address: &str, words: &str| logged_in(address, "alice", "b", words);
    let admin = |address: &str, words: &str| logged_in(address, "admin", "a", words);
    let words = |words: &[String]| words.join(" ");
    let done = |broker: &Broker, all: &[String], input: &[u8]| {
        let all: Vec<_> = all.iter().map(String::as_str).collect();
        done(broker, &all, input)
    };
    let refused = |broker: &Broker, all: &[String]| {
        let split: Vec<_> = all.iter().map(String::as_str).collect();
        let said = refused(broker, &split);
        assert!(
            said.contains("AUTHORIZATION_FAILED"),
            "{}: {said}",
            words(all)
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
    // Nobody logs in at the plain listener, and nobody has rules for such.
    refused(
        &broker,
        &["produce", "orders", "--value", "two"].map(str::to_owned),
    );
    let rules = done(
        &broker,
        &admin(&address, "acl list --user alice -o json"),
        b"",
    );
    assert_eq!(rules.matches("ALLOW").count(), 3, "{rules}");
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
