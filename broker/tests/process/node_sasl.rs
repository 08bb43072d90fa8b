//! SASL on the controller listener, and the users of `kafka-storage format --add-scram`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;

use tempfile::tempdir;

use crate::certificates::{await_log, borrowed, presenting};
use crate::commands::{run, run_ok};
use crate::harness::{Broker, eventually};
use crate::secure::start;
use crate::trio::{TestCluster, free_port};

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

fn prepare(settings: impl Fn(usize) -> Vec<String>) -> TestCluster {
    let mut cluster = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    for (index, (_, _, own)) in cluster.settings.iter_mut().enumerate() {
        own.extend(settings(index + 1));
    }
    cluster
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
fn start_fourth(cluster: &TestCluster, more: &[String]) -> Broker {
    let (data, _, mut settings) = cluster.settings[0].clone();
    let (port, controller) = (free_port(), free_port());
    settings.extend([
        "node.id=4".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
    ]);
    settings.extend_from_slice(more);
    Broker::start_no_wait(&data.with_file_name("4"), port, &borrowed(&settings))
}

fn first(cluster: &TestCluster) -> &Broker {
    cluster.running[0].as_ref().unwrap()
}

/// A replicated record survives a kill of all nodes.
fn assert_replicates(cluster: &mut TestCluster) {
    cluster.start_missing();
    run_ok(
        first(cluster),
        &["topic", "create", "t", "--replicas", "3"],
        b"",
    );
    run_ok(first(cluster), &["produce", "t"], b"one\n");
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_missing();
    assert_eq!(cluster.records(), ["one"]);
}

#[test]
fn nodes_authenticate_with_each_mechanism_and_reject_other_credentials() {
    for (protocol, mechanism) in [
        ("SASL_PLAINTEXT", "PLAIN"),
        ("SASL_PLAINTEXT", "SCRAM-SHA-256"),
        ("SASL_SSL", "SCRAM-SHA-512"),
    ] {
        let mut cluster = prepare(|_| {
            [
                sasl(protocol, mechanism, ("controller", "pw")),
                presenting("server-auth"),
            ]
            .concat()
        });
        assert_replicates(&mut cluster);
        for credentials in [("controller", "hunter2"), ("nobody", "pw")] {
            let stranger = start_fourth(&cluster, &sasl(protocol, mechanism, credentials));
            await_log(
                &stranger,
                &format!(
                    "{mechanism} as user {}: Authentication failed",
                    credentials.0
                ),
            );
            await_log(first(&cluster), "Authentication failed");
            let log = stranger.log() + &first(&cluster).log();
            assert!(
                !log.contains("hunter2") && !log.contains("node 4 is connected"),
                "{log}"
            );
        }
    }
}

#[test]
fn a_node_with_another_protocol_or_mechanism_is_refused() {
    let mut cluster = prepare(|_| sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")));
    cluster.start_missing();
    let other = start_fourth(
        &cluster,
        &sasl("SASL_PLAINTEXT", "SCRAM-SHA-256", ("controller", "pw")),
    );
    await_log(&other, "not in sasl.enabled.mechanisms");
    drop(other);
    let _plaintext = start_fourth(&cluster, &sasl("PLAINTEXT", "PLAIN", ("controller", "pw")));
    await_log(first(&cluster), "the peer did not start with SASL");
}

#[test]
fn a_new_node_needs_cluster_action() {
    let access = [AUTHORIZER, "super.users=User:ANONYMOUS;User:controller"].map(str::to_owned);
    let mut cluster = prepare(|_| {
        [
            sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")),
            access.to_vec(),
        ]
        .concat()
    });
    cluster.start_missing();
    let alice = start_fourth(&cluster, &sasl("SASL_PLAINTEXT", "PLAIN", ("alice", "pw")));
    await_log(&alice, "is not authorized: User:alice lacks ClusterAction");
    assert!(!alice.log().contains("is connected"), "{}", alice.log());
    run_ok(
        first(&cluster),
        &["acl", "allow", "alice", "cluster-action", "--cluster"],
        b"",
    );
    await_log(&alice, "Kafka Server started");
}

#[test]
fn members_stay_without_cluster_action_but_are_bound_to_their_users() {
    let mut cluster = prepare(|_| sasl("SASL_PLAINTEXT", "PLAIN", ("controller", "pw")));
    cluster.start_missing();
    (0..3).for_each(|node| cluster.kill(node));
    for (_, _, settings) in &mut cluster.settings {
        settings.extend([AUTHORIZER, "super.users=User:ANONYMOUS"].map(str::to_owned));
    }
    cluster.start_missing();
    await_log(
        first(&cluster),
        "node 3 is accepted only as an existing member",
    );
    cluster.kill(2);
    let (data, port, mut settings) = cluster.settings[2].clone();
    settings.extend(sasl("SASL_PLAINTEXT", "PLAIN", ("alice", "pw")));
    let _alice = Broker::start_no_wait(&data, port, &borrowed(&settings));
    await_log(
        first(&cluster),
        "node 3 is not authorized: User:alice lacks",
    );
}

#[test]
fn nodes_with_their_own_scram_users_form_a_cluster_after_format() {
    let mut cluster = prepare(|id| {
        sasl(
            "SASL_PLAINTEXT",
            "SCRAM-SHA-512",
            (&format!("node{id}"), &format!("pw{id}")),
        )
    });
    let users = [1, 2, 3, 4].map(|id| format!("SCRAM-SHA-512=[name=node{id},password=pw{id}]"));
    for (id, (data, _, _)) in (1..).zip(&cluster.settings) {
        assert!(format(data, id, &borrowed(&users)).status.success());
    }
    assert_replicates(&mut cluster);

    // The file still has this user, and the cluster does not.
    run_ok(first(&cluster), &["user", "remove", "node4", "--yes"], b"");
    for node in cluster.running.iter().flatten() {
        assert!(eventually(
            || !run_ok(node, &["user", "list"], b"").contains("node4")
        ));
    }
    let removed = start_fourth(
        &cluster,
        &sasl("SASL_PLAINTEXT", "SCRAM-SHA-512", ("node4", "pw4")),
    );
    await_log(&removed, "as user node4: Authentication failed");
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
    run_ok(&broker, &["user", "remove", "admin", "--yes"], b"");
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
    await_log(&broker, "the controller listener stays closed");
    await_log(&broker, "this node has no credentials");
    assert!(TcpStream::connect(("127.0.0.1", controller)).is_err());
}

#[test]
fn bitnami_variables_give_nodes_and_clients_their_credentials() {
    let cluster = prepare(|_| {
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
    let error = start(&cluster.settings[0], "hunter2").err().unwrap();
    assert!(
        error.contains("1 passwords for 2 users") && !error.contains("hunter2"),
        "{error}"
    );

    let nodes: Vec<_> = thread::scope(|scope| {
        let starting = cluster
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
            let output = run(node, &line.split(' ').collect::<Vec<_>>(), b"");
            assert_eq!(
                output.code == Some(0),
                is_right,
                "{mechanism}: {}",
                output.stderr
            );
        }
    }
}
