//! Connection profiles, client properties files and shell completion.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use tempfile::tempdir;

use super::{CommandOutput, run_failing, run_ok};
use crate::harness::Broker;
use crate::secure::{start, store};

const THALWEG: &str = env!("CARGO_BIN_EXE_thalweg");

/// Runs a shell line as a user with this home directory and no other variables.
fn shell(home: &Path, line: &str) -> CommandOutput {
    let output = Command::new("bash")
        .args([
            "-c",
            &format!("thalweg() {{ \"$0\" \"$@\"; }}; {line}"),
            THALWEG,
        ])
        .env_clear()
        .env("HOME", home)
        .current_dir(home)
        .output()
        .unwrap();
    CommandOutput {
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
        code: output.status.code(),
    }
}

fn succeeds(home: &Path, line: &str) -> String {
    let output = shell(home, line);
    assert_eq!(output.code, Some(0), "{line}: {}", output.stderr);
    output.stdout
}

#[test]
fn options_and_variables_take_precedence_over_the_current_profile() {
    let home = tempdir().unwrap();
    let home = home.path();
    let brokers = ["a", "b"].map(|name| {
        let broker = Broker::start(&home.join(name));
        run_ok(&broker, &["topic", "create", name], b"");
        succeeds(
            home,
            &format!("thalweg profile create {name} -b 127.0.0.1:{}", broker.port),
        );
        broker
    });
    let [a, b] = brokers
        .each_ref()
        .map(|broker| format!("127.0.0.1:{}", broker.port));

    assert_eq!(
        succeeds(home, "thalweg profile list"),
        format!("a\tno\t{a}\nb\tyes\t{b}\n")
    );

    for (command, topic) in [
        ("thalweg", "b"),
        ("thalweg --profile a", "a"),
        ("THALWEG_PROFILE=a thalweg", "a"),
        ("THALWEG_PROFILE=a thalweg --profile b", "b"),
        (
            &format!("THALWEG_PROFILE=b THALWEG_BOOTSTRAP={a} thalweg"),
            "a",
        ),
        (&format!("THALWEG_BOOTSTRAP={a} thalweg --profile b"), "b"),
        (&format!("thalweg --profile b -b {a}"), "a"),
        (&format!("thalweg -X bootstrap.servers={a}"), "a"),
        (
            &format!("THALWEG_BOOTSTRAP={b} thalweg -X brokers={a}"),
            "a",
        ),
        (
            &format!("thalweg --command-config <(echo bootstrap.servers={a})"),
            "a",
        ),
        (
            &format!(
                "THALWEG_BOOTSTRAP={b} thalweg --command-config <(echo bootstrap.servers={a})"
            ),
            "b",
        ),
        (
            &format!(
                "echo metadata.broker.list={a} >file; THALWEG_PROFILE= THALWEG_CONFIG=file thalweg"
            ),
            "a",
        ),
        ("THALWEG_CONFIG=file thalweg", "b"),
        ("thalweg profile use a && thalweg", "a"),
        (&format!("thalweg profile set -b {b} && thalweg"), "b"),
    ] {
        assert_eq!(
            succeeds(home, &format!("{command} topic list")),
            format!("{topic}\t1\t1\n"),
            "{command}"
        );
    }

    for (command, error) in [
        (
            format!("profile create a -b {a}").as_str(),
            "already exists",
        ),
        (
            &format!("profile create ../c -b {a}"),
            "invalid profile name",
        ),
        ("profile create c", "needs bootstrap.servers"),
        ("profile set bootstrap.servers=127.0.0.1:x", "invalid port"),
        ("profile use c", "profile 'c' does not exist"),
        ("--profile c topic list", "profile 'c' does not exist"),
        (
            "--profile b topic describe missing",
            "`thalweg --profile b topic list`",
        ),
        ("topic describe missing", "profile: a"),
        (
            "--command-config file topic describe missing",
            "`thalweg --command-config file topic list`",
        ),
        (
            "-X user=alice topic describe missing",
            "ignoring the property 'user'",
        ),
    ] {
        let output = shell(home, &format!("thalweg {command}"));
        assert!(
            output.code != Some(0) && output.stderr.contains(error),
            "{command}: {}",
            output.stderr
        );
    }

    assert_eq!(
        succeeds(
            home,
            "thalweg profile delete a --yes && thalweg profile list"
        ),
        format!("b\tno\t{b}\n")
    );
}

#[test]
fn a_profile_keeps_its_credentials_private() {
    let home = tempdir().unwrap();
    let home = home.path();
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let settings = [
        &keystore,
        "ssl.keystore.password=secret",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
    ];
    let (broker, address) = start(&home.join("data"), "SASL_SSL", &settings);
    run_ok(&broker, &["user", "set", "alice"], "hunter2=ä\n".as_bytes());
    fs::copy(store("node.pem"), home.join("ca.pem")).unwrap();
    let properties = r#"security.protocol SASL_SSL
        ssl.truststore.location=ca.pem
        sasl.mechanism=SCRAM-SHA-256
        sasl.jaas.config=ScramLoginModule required \
            username\=\"alice\"\npassword=\"hunter2=\u00e4\";"#;
    fs::write(home.join("client"), properties).unwrap();
    let shown = succeeds(
        home,
        &format!(
            "exec 2>&1; umask 0; thalweg profile create p -b {address} --command-config client -X pasword=hunter2 \
         && thalweg profile show && thalweg profile show p -o json && thalweg profile list -o json"
        ),
    );
    assert!(
        shown.contains("sasl.jaas.config\t(hidden)") && !shown.contains("hunter2"),
        "{shown}"
    );
    let file = fs::metadata(home.join(".config/thalweg/profiles/p.properties")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    succeeds(home, "cd / && thalweg topic create t");
    let wrong = shell(home, "thalweg topic list -X sasl.password=wrong").stderr;
    assert!(wrong.contains("SASL authentication failed"), "{wrong}");

    // With the profile's TLS and SASL, these would fail on the plaintext listener.
    let plain = format!("127.0.0.1:{}", broker.port);
    assert_eq!(
        succeeds(home, &format!("thalweg -b {plain} topic list")),
        "t\t1\t1\n"
    );
    symlink(THALWEG, home.join("kafka-topics")).unwrap();
    assert_eq!(
        succeeds(
            home,
            &format!("THALWEG_PROFILE=p ./kafka-topics --bootstrap-server {plain} --list")
        ),
        "t\n"
    );
}

#[test]
fn the_lines_of_a_key_without_continuations_are_not_printed() {
    let home = tempdir().unwrap();
    let key =
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMG\n-----END PRIVATE KEY-----";
    fs::write(home.path().join("client"), key).unwrap();
    let shown = succeeds(
        home.path(),
        "exec 2>&1; thalweg profile create p -b 127.0.0.1:1 --command-config client \
         && thalweg profile show && thalweg profile show -o json",
    );
    assert!(
        shown.contains("ignoring the property '(hidden)'") && !shown.contains("MIGH"),
        "{shown}"
    );
}

#[test]
fn inline_keys_and_certificates_authenticate_a_client() {
    let dir = tempdir().unwrap();
    let settings = [
        &format!("ssl.keystore.location={}", store("new.p12").display()),
        &format!("ssl.truststore.location={}", store("trust.jks").display()),
        "ssl.keystore.password=secret",
        "ssl.truststore.password=secret",
        "ssl.client.auth=required",
    ];
    let (broker, address) = start(&dir.path().join("data"), "SSL", &settings);
    let file = dir.path().join("client.properties");
    let list = [
        "topic",
        "list",
        "-b",
        &address,
        "--command-config",
        file.to_str().unwrap(),
    ];

    let identity = fs::read_to_string(store("encrypted.pem")).unwrap();
    let (key, chain) = identity.split_at(identity.find("-----BEGIN CERTIFICATE").unwrap());
    let ca = fs::read_to_string(store("node.pem")).unwrap();
    for line_break in ["\\n", " \\\n  ", "\\\n"] {
        let [key, chain, ca] =
            [key, chain, &ca].map(|pem| pem.lines().collect::<Vec<_>>().join(line_break));
        let text = format!(
            "security.protocol=SSL\nssl.key.password=other1\nssl.truststore.certificates={ca}\nssl.keystore.key={key}\n"
        );
        fs::write(&file, &text).unwrap();
        assert!(run_failing(&broker, &list).contains("must be set together"));
        fs::write(
            &file,
            format!("{text}ssl.keystore.certificate.chain={chain}"),
        )
        .unwrap();
        run_ok(&broker, &list, b"");
        let librdkafka = format!(
            "security.protocol=ssl\nenable.ssl.certificate.verification=true\nssl.key.password=other1\n\
             ssl.ca.pem={ca}\nssl.key.pem={key}\nssl.certificate.pem={chain}"
        );
        fs::write(&file, librdkafka).unwrap();
        run_ok(&broker, &list, b"");
    }
}

#[test]
fn bash_completes_commands_and_options() {
    let home = tempdir().unwrap();
    for (command, prefix, expected) in [
        ("cluster", "hea", "health\n"),
        ("consume", "--from", "--from-beginning\n"),
    ] {
        let line = format!(
            "eval \"$(thalweg completion bash)\"; COMP_WORDS=(thalweg {command} {prefix}); COMP_CWORD=2; \
             _thalweg thalweg {prefix} {command}; echo \"${{COMPREPLY[@]}}\""
        );
        assert_eq!(succeeds(home.path(), &line), expected);
    }
    for other in ["zsh", "fish", "elvish", "powershell"] {
        assert!(
            succeeds(home.path(), &format!("thalweg completion {other}")).contains("find-hanging")
        );
    }
}
