//! SASL on the controller listener, and the users of `kafka-storage format --add-scram`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;

use tempfile::tempdir;

use crate::certificates::{borrowed, logs, presenting};
use crate::commands::{done, run};
use crate::harness::{Broker, becomes};
use crate::secure::start;
use crate::trio::{Trio, free_port};

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The settings of a node with these credentials, in the form that Helm charts generate.
fn sasl(protocol: &str, mechanism: &str, (user, password): (&str, &str)) -> Vec<String> {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule required user_controller=\"pw\" user_alice=\"pw\"",
        _ => "scram.ScramLoginModule required",
    };
    vec![
        format!("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:{protocol}"),
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
        format!("sasl.mechanism.controller.protocol={mechanism}"),
        format!("listener.name.controller.sasl.enabled.mechanisms={mechanism}"),
        format!(
            "listener.name.controller.{}.sasl.jaas.config=org.apache.kafka.common.security.{module} username=\"{user}\" password=\"{password}\";",
            mechanism.to_lowercase()
        ),
    ]
}

fn prepare(settings: impl Fn(usize) -> Vec<String>) -> Trio {
    let mut trio = Trio::prepare("controller.quorum.voters", |id| format!("{id}@"));
    for (index, (_, _, own)) in trio.settings.iter_mut().enumerate() {
        own.extend(settings(index + 1));
    }
    trio
}

fn format(data: &Path, node: usize, users: &[&str]) -> Output {
    let config = data.with_extension("properties");
    fs::write(
        &config,
        format!("node.id={node}\nlog.dirs={}\n", data.display()),
    )
    .unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command
        .arg0("kafka-storage.sh")
        .args(["format", "-t", "q1Sh-9_ISia_zwGINzRvyQ", "-c"])
        .arg(config);
    command.args(users.iter().flat_map(|user| ["--add-scram", user]));
    command.output().unwrap()
}

/// Starts a fourth node, which may never get ready.
fn fourth(trio: &Trio, more: &[String]) -> Broker {
    let (data, _, mut settings) = trio.settings[0].clone();
    let (port, controller) = (free_port(), free_port());
    settings.extend([
        "node.id=4".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
    ]);
    settings.extend_from_slice(more);
    Broker::begin(&data.with_file_name("4"), port, &borrowed(&settings))
}

fn first(trio: &Trio) -> &Broker {
    trio.running[0].as_ref().unwrap()
}

/// A replicated record survives a kill of all nodes.
fn replicates(trio: &mut Trio) {
    trio.start_missing();
    done(
        first(trio),
        &["topic", "create", "t", "--replicas", "3"],
        b"",
    );
    done(first(trio), &["produce", "t"], b"one\n");
    (0..3).for_each(|node| trio.kill(node));
    trio.start_missing();
    assert_eq!(trio.records(), ["one"]);
}

#[test]
fn nodes_authenticate_with_each_mechanism_and_reject_other_credentials() {
    for (protocol, mechanism) in [
        ("SASL_PLAINTEXT", "PLAIN"),
        ("SASL_PLAINTEXT", "SCRAM-SHA-256"),
        ("SASL_SSL", "SCRAM-SHA-512"),
    ] {
        let mut trio = prepare(|_| {
            [
                sasl(protocol, mechanism, ("controller", "pw")),
                presenting("server-auth"),
            ]
            .concat()
        });
        replicates(&mut trio);
        for credentials in [("controller", "hunter2"), ("nobody", "pw")] {
            let stranger = fourth(&trio, &sasl(protocol, mechanism, credentials));
            logs(
                &stranger,
                &format!(
                    "{mechanism} as user {}: Authentication failed",
                    credentials.0
                ),
            );
            logs(first(&trio), "Authentication failed");
            let said = stranger.said() + &first(&trio).said();
            assert!(
                !said.contains("hunter2") && !said.contains("node 4 is connected"),
                "{said}"
            );
        }
    }
}

#[test]
fn a_node_with_another_protocol_or_mechanism_is_refused() {
    let mut trio = prepare(|_| sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")));
    trio.start_missing();
    let other = fourth(
        &trio,
        &sasl("SASL_PLAINTEXT", "SCRAM-SHA-256", ("controller", "pw")),
    );
    logs(&other, "not in sasl.enabled.mechanisms");
    drop(other);
    let _plaintext = fourth(&trio, &sasl("PLAINTEXT", "PLAIN", ("controller", "pw")));
    logs(first(&trio), "the peer did not start with SASL");
}

#[test]
fn a_new_node_needs_cluster_action() {
    let access = [AUTHORIZER, "super.users=User:ANONYMOUS;User:controller"].map(str::to_owned);
    let mut trio = prepare(|_| {
        [
            sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")),
            access.to_vec(),
        ]
        .concat()
    });
    trio.start_missing();
    let alice = fourth(&trio, &sasl("SASL_PLAINTEXT", "PLAIN", ("alice", "pw")));
    logs(&alice, "is not authorized: User:alice lacks ClusterAction");
    assert!(!alice.said().contains("is connected"), "{}", alice.said());
    done(
        first(&trio),
        &["acl", "allow", "alice", "cluster-action", "--cluster"],
        b"",
    );
    logs(&alice, "Kafka Server started");
}

#[test]
fn members_stay_without_cluster_action_but_are_bound_to_their_users() {
    let mut trio = prepare(|_| sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")));
    trio.start_missing();
    (0..3).for_each(|node| trio.kill(node));
    for (_, _, settings) in &mut trio.settings {
        settings.extend([AUTHORIZER, "super.users=User:ANONYMOUS"].map(str::to_owned));
    }
    trio.start_missing();
    logs(
        first(&trio),
        "node 3 is accepted only as an existing member",
    );
    trio.kill(2);
    let (data, port, mut settings) = trio.settings[2].clone();
    settings.extend(sasl("SASL_PLAINTEXT", "PLAIN", ("alice", "pw")));
    let _alice = Broker::begin(&data, port, &borrowed(&settings));
    logs(first(&trio), "node 3 is not authorized: User:alice lacks");
}

#[test]
fn nodes_with_their_own_scram_users_form_a_cluster_after_format() {
    let mut trio = prepare(|id| {
        sasl(
            "SASL_PLAINTEXT",
            "SCRAM-SHA-512",
            (&format!("node{id}"), &format!("pw{id}")),
        )
    });
    let users = [1, 2, 3, 4].map(|id| format!("SCRAM-SHA-512=[name=node{id},password=pw{id}]"));
    for (id, (data, _, _)) in (1..).zip(&trio.settings) {
        assert!(format(data, id, &borrowed(&users)).status.success());
    }
    replicates(&mut trio);
    // The file still has this user, and the cluster does not.
    done(first(&trio), &["user", "remove", "node4"], b"");
    for node in trio.running.iter().flatten() {
        assert!(becomes(
            || !done(node, &["user", "list"], b"").contains("node4")
        ));
    }
    let removed = fourth(
        &trio,
        &sasl("SASL_PLAINTEXT", "SCRAM-SHA-512", ("node4", "pw4")),
    );
    logs(&removed, "as user node4: Authentication failed");
}

#[test]
fn add_scram_creates_the_first_users_once() {
    let folder = tempdir().unwrap();
    let data = folder.path().join("data");
    let invalid = format(&data, 1, &["SCRAM-SHA-256=[name=a,password=x,hunter2]"]);
    let error = String::from_utf8(invalid.stderr).unwrap();
    assert!(
        error.contains("--add-scram number 1") && !error.contains("hunter2"),
        "{error}"
    );
    assert!(!invalid.status.success() && !data.exists());
    assert!(
        format(
            &data,
            1,
            &["SCRAM-SHA-256=[name=\"admin\",password=\"hunter2\"]"]
        )
        .status
        .success()
    );
    let mode = fs::metadata(data.join("initial-users"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0);

    let authenticates = |broker: &Broker, address: &str| {
        let line = format!(
            "topic list -b {address} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=admin -X sasl.password=hunter2"
        );
        run(broker, &line.split(' ').collect::<Vec<_>>(), b"").code == Some(0)
    };
    let settings = ["sasl.enabled.mechanisms=SCRAM-SHA-256"];
    let (broker, address) = start(&data, "SASL_PLAINTEXT", &settings);
    assert!(authenticates(&broker, &address));
    done(&broker, &["user", "remove", "admin"], b"");
    drop(broker);
    let (broker, address) = start(&data, "SASL_PLAINTEXT", &settings);
    assert!(!authenticates(&broker, &address));
}

#[test]
fn a_single_node_without_credentials_keeps_its_controller_listener_closed() {
    let data = tempdir().unwrap();
    let (port, controller) = (free_port(), free_port());
    let mut settings = sasl("SASL_PLAINTEXT", "PLAIN", ("", ""));
    settings.extend([
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers=127.0.0.1:{controller}"),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
    ]);
    let broker = Broker::start_on(data.path(), port, &borrowed(&settings)).unwrap();
    logs(&broker, "the controller listener stays closed");
    logs(&broker, "this node has no credentials");
    assert!(TcpStream::connect(("127.0.0.1", controller)).is_err());
}

#[test]
fn bitnami_variables_give_nodes_and_clients_their_credentials() {
    let trio = prepare(|_| {
        vec![
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"
                .to_owned(),
        ]
    });
    let start = |(data, port, settings): &(PathBuf, u16, Vec<String>), passwords: &str| {
        let mut command = Broker::command(data, *port, &borrowed(settings));
        command.envs([
            ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
            ("KAFKA_CONTROLLER_USER", "controller_user"),
            ("KAFKA_CONTROLLER_PASSWORD", "a \"b\\;"),
            ("KAFKA_CLIENT_USERS", "alice,bob"),
            ("KAFKA_CLIENT_PASSWORDS", passwords),
        ]);
        Broker::await_ready(command, data, *port)
    };
    let error = start(&trio.settings[0], "hunter2").err().unwrap();
    assert!(
        error.contains("1 passwords for 2 users") && !error.contains("hunter2"),
        "{error}"
    );
    let nodes: Vec<_> = thread::scope(|scope| {
        let starting = trio
            .settings
            .iter()
            .map(|node| scope.spawn(move || start(node, "one,t\"wo").unwrap()));
        let starting: Vec<_> = starting.collect();
        starting
            .into_iter()
            .map(|node| node.join().unwrap())
            .collect()
    });
    for (node, mechanism) in nodes
        .iter()
        .zip(["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
    {
        for (password, is_right) in [("t\"wo", true), ("one", false)] {
            let line = format!(
                "topic list -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism={mechanism} -X sasl.username=bob -X sasl.password={password}"
            );
            let ended = run(node, &line.split(' ').collect::<Vec<_>>(), b"");
            assert_eq!(
                ended.code == Some(0),
                is_right,
                "{mechanism}: {}",
                ended.err
            );
        }
    }
}
